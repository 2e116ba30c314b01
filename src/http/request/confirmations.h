/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out which consumers have confirmed that they processed a delete, or all deletes of a job, and whether a
 * backup or old data keeps its certificate back. The status and the certificate of a delete report this.
 * Thread: the request's. */
#ifndef HTTP_CONFIRMATIONS_H
#define HTTP_CONFIRMATIONS_H

#include "http/request/request.h"

struct json_t;

/* The deletes that consumers must confirm. */
struct confirmable {
    struct selection selection; /* the channels of the deletes */
    /* for each slot from first_slot on: the log index that a consumer's cursor must have reached */
    const uint64_t *indexes;
    const uint64_t *indexes_to_save; /* likewise: the log index up to which a backup must have the slot */
    uint32_t first_slot, slots_count;
    bool is_incomplete; /* the job may delete more, so no consumer or backup can know all of it yet */
};

/* The consumers whose filter matches a channel of the deletes, sorted by name. */
struct confirmations {
    struct confirmation {
        char name[CONSUMER_NAME_MAX_BYTES + 1];
        /* Bit i: the consumer must confirm deletes[i] of confirmations_compute, and it has not done so */
        uint8_t concerned, pending;
        bool is_visible; /* the caller's token may see this consumer */
    } items[CONSUMERS_MAX];
    uint32_t count;
    bool is_known;     /* false: slot 0 could not be read */
    bool is_confirmed; /* is_known, and every consumer has confirmed */

    /* The copies outside the cluster (base/outside.h) */
    bool has_schedule, has_old_data;
    bool is_saved;          /* a backup of the schedule knows of the deletes, or there is no schedule */
    uint64_t last_saved_ms; /* 0: the schedule has no backup of this cluster */
    uint32_t kept_days;
};

/* Returns whether no restore by the guides can show the messages, so that they may get a certificate. */
bool confirmations_allow_certificate(const struct confirmations *confirmations);

/* What a certificate waits for, with the cure */
#define CONFIRMATIONS_AWAITS_BACKUP                                                                                    \
    "the next backup of the schedule. If none comes, run or repair 'backup save', or end the schedule with 'lethectl " \
    "backup end-schedule'"
#define CONFIRMATIONS_AWAITS_OLD_DATA                                                                                  \
    "the old data of a restore to be erased. Run 'restore --erase-old', or erase it by hand and run 'lethectl "        \
    "old-data confirm-erased'"

/* Reads the consumers from slot 0 with req->call, and then runs next. */
void confirmations_read_consumers(struct request *req, request_handler *next);
/* Fills *ret with the consumers that must confirm `deletes`, and whether each has done so. count is 2 for the jobs of a
 * case, and otherwise 1. First read the consumers with confirmations_read_consumers, and then call this function in its
 * handler `next`.
 * Errors: those of the read of slot 0. *ret is valid even then, with is_known false */
enum err confirmations_compute(struct request *req, const struct confirmable *deletes, uint32_t count,
                               struct confirmations *ret, struct why *why);
/* For a delete job that begins: sets selection->foreign_consumers (consumers_list_foreign). Call it after
 * confirmations_read_consumers, instead of confirmations_compute. If the consumers could not be read, it lists none. */
void confirmations_set_foreign(struct request *req, struct selection *selection);
/* Returns an object with the members `consumers`, `confirmed_everywhere`, `backups` and `old_data_remains`. */
struct json_t *confirmations_json(const struct confirmations *confirmations);
/* Appends the members of confirmations_json to an open JSON object that already has a member. */
void confirmations_write(struct buf *out, const struct confirmations *confirmations);
/* Parses the query parameter `wait`, which says how long the client wants to wait for the progress of a delete. Sets
 * *ret_until_ms to the monotonic time at which the wait ends. The default is 30 seconds if the query has `wait_for`,
 * and no wait otherwise.
 *
 * A request for a status must also say what to wait for, as in "wait_for=purged&wait=30s", so its handler passes
 * needs_wait_for. A request for a certificate need not, because it waits for all that it needs.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err confirmations_parse_wait(const struct request *req, bool needs_wait_for, uint64_t *ret_until_ms,
                                           struct why *why);

#endif
