/* SPDX-License-Identifier: Apache-2.0 */
/* What the frames of a backup (src/backup) say about the rows of a slot (src/msg/backup.h). Thread: any. */
#ifndef WIRE_BACKUP_ROWS_H
#define WIRE_BACKUP_ROWS_H

#include <stdint.h>

/* Says which rows of which slot the backup has. */
struct backup_scope {
    uint32_t slot, slot_count;
    uint64_t index; /* of the last log entry that the rows reflect */
    uint64_t since; /* the messages that were neither stored nor edited after this log index are left out; 0: none is */
};

/* The totals of those rows. */
struct backup_counts {
    uint64_t messages, channels;
    uint64_t hash; /* the sum of the hashes of the encoded rows */
};

#endif
