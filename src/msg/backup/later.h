/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg/backup: what later.c has learned from the later backups, for filter.c.
 * Thread: as msg/backup.h. */
#ifndef MSG_BACKUP_LATER_H
#define MSG_BACKUP_LATER_H

#include "msg/backup/rows.h"
#include "msg/marks.h"

/* What the delete records say about one channel, which its number identifies. */
struct channel_history {
    struct channel_history *next;
    uint64_t number;
    uint8_t type;
    struct ranges erased;      /* the seqs that erasures have named */
    uint64_t forget_index;     /* of the record that has removed the channel; 0: none is known */
    uint64_t forgotten_at_seq; /* the last seq of that record */
};

struct later_job {
    struct later_job *next;
    struct row_delete_job row; /* its newest version */
    uint64_t source_index;     /* of the newest source that has it */
    /* From a version of the row that still had all names; `withheld` is not 0 if there was none. */
    struct selection selection;
    bool is_in_result; /* filter.c has written a row of this job */
};

/* The last seq of a forgotten name (store/forgotten.h). */
struct forgotten_name {
    struct forgotten_name *next;
    struct channel pseudonym;
    uint64_t last_seq;
};

/* One later backup of a slot. */
struct later_source {
    struct msg_catalog *catalog; /* owned */
    struct floor floor;
    bool has_name_key;
    uint64_t name_key;
    struct map *user_rows;  /* owned; user_key_of -> row_user_channel.log_index, in the arena of the catalog */
    struct later_job *jobs; /* in that arena too */
};

/* All later backups of the current slot. */
struct later_slot {
    struct later_source *current, *newest; /* owned; NULL: none. The newest has a whole catalog */
    struct ranges covered;                 /* the log indexes whose changes a whole catalog has */
    uint64_t all_jobs_index;               /* of the newest source that leaves out no job; 0: there is none */

    struct arena arena; /* owned; the values of the maps below, which are owned too */
    struct channel_history *histories;
    struct map *histories_by_number;
    struct map *erasing_edits; /* edit_key_of -> the log index of the last edit of that message that was an erasure */
    struct later_job *jobs;
    struct map *jobs_by_index;
    struct forgotten_name *forgotten;
    struct map *forgotten_by_id;
};

struct msg_later {
    struct store *marks;       /* borrowed */
    struct store_batch *batch; /* owned */
    struct map *marked_jobs;   /* owned; a set: the ids of the jobs whose marks are in `marks` */
    struct later_slot slot;
};

struct user_key {
    uint8_t data[1 + CHANNEL_ID_MAX_BYTES + 1 + MESSAGE_FROM_UID_MAX_BYTES];
};
/* Returns the map key of a user in a channel. The result points into *space. */
struct bytes user_key_of(struct channel channel, struct bytes from_uid, struct user_key *space);

/* Returns the log index of the last edit of a message that was an erasure; 0: none. */
uint64_t later_erasing_edit_index(const struct later_slot *slot, uint64_t channel_number, uint64_t seq);
/* Notes that a forgotten name has used the seqs up to last_seq. */
void later_raise_forgotten(struct later_slot *slot, struct channel pseudonym, uint64_t last_seq);
/* Takes the names of a job from another version of its row, if only that has them. */
void later_learn_names(struct later_slot *slot, struct later_job *job, const struct selection *selection);

#endif
