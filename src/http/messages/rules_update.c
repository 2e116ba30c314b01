/* SPDX-License-Identifier: Apache-2.0 */
/* Changes the retention rules or the legal holds in slot 0, and copies them to all other slots (rules_update.h). */
#include "http/messages/rules_update.h"

#include <string.h>

#include "http/request/reply.h"
#include "http/request/slot_commands.h"
#include "sys/clock.h"

/* Runs when slot 0 was read. Stores its rules in update->all, and lets the caller of rules_update_begin continue. */
static void continue_after_read(struct request *req)
{
    struct rules_update *update = req->state;
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    update->all = answer.rules.rules;
    update->decide(req);
}

/* Reads the rules from slot 0, with the query that rules_update_begin has added. */
static void read_rules(struct request *req)
{
    /* Free the rules of an attempt that has lost against another request. */
    request_free_answers(req);
    arena_done(request_scratch(req));

    request_prepare_read(req, &req->call, /* slot */ 0, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, continue_after_read);
}

void rules_update_begin(struct request *req)
{
    request_ask(req, MSG_QUERY_RULES)->slot = 0;
    req->is_long = true; /* the following handlers may wait for the disk */
    read_rules(req);
}

void rules_update_send_copies(struct request *req)
{
    const struct rules_update *update = req->state;
    if (update->all.revision == 0) { /* there never was a rule or a hold */
        update->done(req);
        return;
    }

    struct command *copy = arena_alloc(&req->arena, sizeof(*copy));
    *copy = (struct command){.kind = COMMAND_RULES, .rules = {update->all, .is_copy = true}};
    slot_commands_send(req, copy, /* first_slot */ 1, update->done);
}

/* Continues after slot 0 has applied the proposal. If another request has changed the rules first, starts again. But a
 * late request ends, because the other one may have been meant to replace it. */
static void continue_after_proposal(struct request *req)
{
    if (reply_calls_error(req))
        return;

    bool is_accepted = req->call.result->has_set_rules;
    node_call_free_result(&req->call);
    if (is_accepted) {
        rules_update_send_copies(req);
    } else if (clock_mono_ms() - req->started_us / 1000 <= NODE_LATE_MS) {
        read_rules(req);
    } else {
        struct why why;
        reply_problem(req, why_set(&why, ERR_BUSY, "a later request has changed the rules or holds: check, and retry"),
                      &why);
    }
}

void rules_update_propose(struct request *req)
{
    struct rules_update *update = req->state;
    update->all.revision++;
    const struct command command = {.kind = COMMAND_RULES, .rules.rules = update->all};

    struct why why = {.err = OK};
    enum err err = slot_commands_reserve(req, &command, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    request_prepare_command(req, &req->call, /* slot */ 0, command_encode(&command));
    request_wait_calls(req, &req->call, 1, continue_after_proposal);
}

/* ---- dry runs --------------------------------------------------------------------------------- */

/* Callback of the dry run's scan. Sets *ret to the query that counts what the change would delete in `slot`. */
static void build_count_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct rules_update *update = (const struct rules_update *)scan;
    (void)limit; /* the answer is a count */
    *ret = (struct msg_query){.kind = MSG_QUERY_RULES, .slot = slot, .rules = update->query};

    /* A large slot takes several queries, so the slot that is being counted (scan->slot) continues where its previous
     * answer stopped. */
    if (slot == scan->slot) {
        ret->rules.after = update->counted.next;
        ret->rules.ttl_sort_key = update->counted.ttl_sort_key;
    }
}

/* Adds one answer of a slot to the sums in update->counted. */
static enum err add_count(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct rules_update *update = (struct rules_update *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK) {
        update->counted.messages += answer.rules.messages;
        update->counted.held_messages += answer.rules.held_messages;
        update->counted.channels += answer.rules.channels;

        /* An answer may cover only a part of the slot. Save where it has stopped: `next` is the last channel examined,
         * and ttl_sort_key says where to continue if that channel is unfinished. If the id is empty, the slot is done.
         *
         * The id's bytes are freed with `arena` below, so keep a copy in update->next_id. */
        struct channel next = answer.rules.next;
        update->counted.next = (struct channel){next.type, bytes_of(update->next_id, next.id.len)};
        update->counted.ttl_sort_key = answer.rules.ttl_sort_key;
        scan->has_more_items = next.id.len > 0;
        if (scan->has_more_items)
            memcpy(update->next_id, next.id.data, next.id.len);
    }
    arena_done(&arena);
    return err;
}

void rules_update_dry_run(struct request *req, const struct msg_rules_query *query, request_handler *next)
{
    struct rules_update *update = req->state;
    update->query = *query;
    update->scan = (struct slot_scan){.end_slot = node_slot_count(http_node(req->http)),
                                      .consistency = NODE_LINEARIZABLE,
                                      .items_left = 1,
                                      .build_query = build_count_query,
                                      .visit = add_count,
                                      .finish = next,
                                      .is_unbounded = true};
    slot_scan_start(req);
}
