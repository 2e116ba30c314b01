/* SPDX-License-Identifier: Apache-2.0 */
/* The bounds on the work of one log entry. Every replica must apply an entry, and other slots wait meanwhile. So its
 * work must not grow with what clients have stored before. Thread: any, unless noted. */
#ifndef MSG_WORK_H
#define MSG_WORK_H

#include "store/store.h"

/* A command stops when it has reached one of these budgets, and a later command does the rest. All replicas must stop
 * at the same point. So they need the same values, and count only what is in the rows, whatever they have cached. */
enum {
    /* APPEND, DELETE: the payloads of the stored messages that it reads. An APPEND above this stores nothing */
    WORK_PAYLOAD_BYTES = 32 << 20,
    WORK_DELETE_STEPS = 10000,  /* the deleted ranges that it visits, and 10 for each range with messages */
    WORK_DELETE_ROWS = 10000,   /* store_removal_cost of its messages, and the index rows of its record */
    WORK_DELETE_EDITS = 5000,   /* the edited messages that it removes */
    WORK_FLOOR_BYTES = 3 << 20, /* store_delete_record_bytes of the records that it passes */
    WORK_FLOOR_JOBS = 500,      /* the ended jobs that it passes */
    WORK_FLOOR_PROOFS = 2000,   /* the proofs of each scope that it passes */
    WORK_FORGET_STEPS = 2000,   /* the dedup rows and records that it changes, and 1 for each KiB of the records */
    WORK_FORGET_TTLS = 1000,    /* the rows of the ttl index that it removes one by one */
    WORK_JOB_USER_ROWS = 10000  /* the user rows that the end of a job examines */
};

struct msg_work {
    uint64_t rows_read;                   /* lookups, and moves of iterators */
    uint64_t rows_written, bytes_written; /* in the batch; a removal counts too */
};

/* Returns the most work of an entry with this enum command_kind. It follows from the budgets above and the limits of
 * wire/command.h. It assumes that at most WORK_FLOOR_JOBS jobs block the same user; no limited token can block. */
struct msg_work msg_work_bound(uint8_t kind);

struct msg;
/* Returns the highest counts of the entries of this kind that msg has applied. Thread: the disk thread */
struct msg_work msg_work_peak(const struct msg *msg, uint8_t kind);
/* Errors: ERR_TOO_LARGE if msg has applied an entry that exceeded its bound. Thread: the disk thread */
MUST_USE enum err msg_check_work(const struct msg *msg, struct why *why);

#endif
