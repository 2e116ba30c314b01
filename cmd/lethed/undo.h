/* SPDX-License-Identifier: Apache-2.0 */
/* The undo of `lethed restore`: collects the ids from the command line, and prints the result. Thread: one. */
#ifndef LETHED_UNDO_H
#define LETHED_UNDO_H

#include "restore/restore.h"

/* A zeroed struct has no ids. undo_ids_done frees the members. */
struct undo_ids {
    struct msg_delete_id *deletes;
    struct bytes *jobs;
    uint32_t deletes_count, deletes_capacity, jobs_count, jobs_capacity;
};

/* Adds the id of a delete, such as 3-17, or of a job. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err undo_ids_add(struct undo_ids *ids, struct bytes id, struct why *why);
/* Adds the ids of a file, which may be a pipe. Each line is an id, or a delete record in JSON. The file must have at
 * least one. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err undo_ids_add_file(struct undo_ids *ids, const char *path, struct why *why);
bool undo_ids_is_empty(const struct undo_ids *ids);
struct msg_undo undo_ids_get(const struct undo_ids *ids); /* valid until `ids` changes */
void undo_ids_done(struct undo_ids *ids);

/* Prints how many messages are back, and for each channel which are not, and why. */
void undo_print(const struct restore_report *report);

#endif
