/* SPDX-License-Identifier: Apache-2.0 */
/* The sweep of a slot (README.md, "How sender names are garbage-collected"). The leader (node/upkeep/sender_sweep.c) runs it
 * step by step, and proposes the DROP_SENDERS commands that it returns.
 *
 * A step reads a few thousand rows at most. No snapshot and no iterator stays open between two steps, so a sweep delays
 * no purge. It may miss what changes while it runs; the next sweep finds that. Free a sweep if an install replaces the
 * rows of its slot.
 *
 * Thread: any, but one at a time for each sweep. */
#ifndef MSG_SWEEP_H
#define MSG_SWEEP_H

#include "base/why.h"
#include "msg/sweep_channels.h"
#include "wire/command.h"

struct msg;
struct msg_sweep;

/* A sweep has this many user rows in memory, or a sixteenth of those of the slot if that is more. */
enum { MSG_SWEEP_WINDOW = 50000 };

struct msg_swept {
    /* The command to propose, unless its users_count is 0. It is valid until the next call for the sweep. */
    struct command_drop_senders command;
    uint64_t applied_index; /* at this log index, the slot had a row for each name in the command */
    bool has_damage;        /* the step has left out a channel, because a row of it is damaged */
    bool is_done;           /* the sweep has ended, and this step has no command */
};

/* What a complete sweep leaves for the next one, if no other sweep and no install has changed the slot in between. */
struct msg_sweep_rest {
    uint64_t index;              /* the channels that have lost a message after this log index, and */
    struct sweep_channels again; /* these, where rows wait for a purge or for the end of a hold */
};

/* Borrows msg. window: MSG_SWEEP_WINDOW, or fewer rows for a test; at least 1. rest NULL: examines all channels. */
struct msg_sweep *msg_sweep_new(struct msg *msg, uint32_t slot, uint32_t window, const struct msg_sweep_rest *rest);
/* Returns what an ended sweep leaves, which the caller frees. */
struct msg_sweep_rest *msg_sweep_copy_rest(const struct msg_sweep *sweep);
void msg_sweep_free(struct msg_sweep *sweep); /* NULL is allowed */
/* Makes one step. Until msg_sweep_confirm is called, the next step reads the rows of the same command again.
 * Errors: ERR_CORRUPT  the index of users or a slot value cannot be read; ERR_DISK_FAILED.
 *         After an error the sweep can only be freed. */
MUST_USE enum err msg_sweep_step(struct msg_sweep *sweep, struct msg_swept *ret, struct why *why);
/* Reports that the command of the last step was proposed. The sweep then drops its users, and goes on to the next. */
void msg_sweep_confirm(struct msg_sweep *sweep);

#endif
