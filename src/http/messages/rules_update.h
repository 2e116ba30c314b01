/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and changes the cluster's retention rules and legal holds (struct retention_rules), for rules.c and holds.c.
 *
 * Slot 0 has the authoritative version. A change reads it there, proposes the next revision, and starts again if
 * another request has changed it first. It then sends a copy to every other slot. If that fails, the leader of slot
 * 0 does it later (node/upkeep/rule_copies.c). Thread: the request's. */
#ifndef HTTP_RULES_UPDATE_H
#define HTTP_RULES_UPDATE_H

#include "http/request/slot_scan.h"

/* Must be the first member of req->state. The caller sets `decide` and `done`. */
struct rules_update {
    struct slot_scan scan;      /* for the caller; must be the first member */
    struct retention_rules all; /* as read from slot 0; in the request's arena */
    /* Runs after each read of `all`. It replies, starts the scan, or calls rules_update_propose,
     * rules_update_send_copies or rules_update_dry_run. */
    request_handler *decide;
    request_handler *done; /* runs when all slots have `all`, or a later revision */

    /* For rules_update_dry_run: */
    struct msg_rules_query query;
    struct msg_rules counted;              /* the sums of all slots; without `rules` */
    uint8_t next_id[CHANNEL_ID_MAX_BYTES]; /* holds counted.next.id */
};

/* Reads update->all from slot 0, and then runs update->decide. This function and the following ones reply with an
 * error if a slot fails. */
void rules_update_begin(struct request *req);
/* Asks slot 0 to store the rules and holds in update->all, which the caller has changed, as the next revision, and then
 * calls rules_update_send_copies. If another request has changed the rules first, reads them again and runs
 * update->decide again. */
void rules_update_propose(struct request *req);
/* Sends update->all to the slots other than 0, and then runs update->done. Call it directly for the retry of a
 * change that slot 0 has, but other slots may lack. */
void rules_update_send_copies(struct request *req);
/* Makes a dry run: asks all slots what they would delete, adds that up in update->counted, and runs next. The
 * strings of the query must live as long as the request. */
void rules_update_dry_run(struct request *req, const struct msg_rules_query *query, request_handler *next);

#endif
