/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the functions of apply/marks.c. Thread: as state.h. */
#ifndef MSG_APPLY_MARKS_H
#define MSG_APPLY_MARKS_H

#include "msg/apply/jobs.h"

/* The rows of marks that an entry will write. */
struct mark_changes {
    struct mark_change {
        struct row_mark old; /* log_index 0: the mark is new */
        struct mark mark;
    } *items;
    uint32_t count;
    bool has_new_key;
    uint64_t new_key;
};

/* Makes the reads for the marks of an erasure. There are no changes outside slot 0, or if the marks exist already. */
MUST_USE enum err marks_plan_erasure(struct job_lookup lookup, const struct row_delete_job *job,
                                     struct mark_changes *ret, struct why *why);
void marks_write(struct msg *msg, struct slot *slot, const struct entry *entry, const struct mark_changes *changes);

/* Applies MARKS. */
MUST_USE enum err marks_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* Reads the rows that marks_apply would read. */
MUST_USE enum err marks_check(struct msg *reader, const struct command *command, struct why *why);

/* Whether the append has a message from the past, and has not been compared with the marks of the slot's erasures. */
bool marks_were_read_too_early(const struct slot_state *state, const struct command_append *append);

#endif
