/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP routes with which a client audits deletes. They report how far each replica has got with one delete, return
 * the certificate of a delete, and list past deletes as JSON or CSV. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "http/request/access.h"
#include "http/request/certificate.h"
#include "http/request/confirmations.h"
#include "http/request/cursor.h"
#include "http/messages/delete_reply.h"
#include "http/messages/handlers.h"
#include "text/jwrite.h"
#include "http/request/reply.h"
#include "text/times.h"
#include "http/request/slot_scan.h"
#include "sys/clock.h"
#include "text/number.h"

/* ---- state of one delete --------------------------------------------------------------------- */
enum status_wait { WAIT_NONE, WAIT_APPLIED, WAIT_PURGED, WAIT_CONFIRMED };

/* A request for the status or the certificate of a delete. It works in rounds. A round reads the delete's record and
 * proof (read_record), then the consumers, and then asks the replicas unless the proof says that all have purged. With
 * `wait`, rounds repeat until the awaited state is reached. */
struct status_state {
    uint64_t log_index;
    bool is_certificate; /* reply with the certificate */
    enum status_wait wait_for;
    uint64_t until_ms, pause_ms; /* the monotonic time at which the wait ends, and the pause before the next round */
    struct msg_delete_record record;
    struct msg_proof proof; /* only this decides whether the delete is applied or purged everywhere */
    struct confirmations confirmations;
    struct node_admin *replica_reports; /* in the arena; what the replicas have said, if the proof does not tell */
    bool has_asked_replicas;            /* in this round: a second read of the proof must not ask them again */
};

enum { FIRST_PAUSE_MS = 20, LONGEST_PAUSE_MS = 250 };

enum delete_state { UNKNOWN, PENDING, APPLIED, PURGED };

/* Returns whether a replica has reported that it has purged the delete. */
static bool has_purged(const struct node_admin_item *item, const struct status_state *state)
{
    return item->purged[purge_scope_of(state->record.origin.erases)] >= state->log_index;
}

/* Returns how far one replica has come with the delete. item is the slot leader's report on that replica. */
static enum delete_state replica_state_of(const struct node_admin_item *item, const struct status_state *state)
{
    if (has_purged(item, state))
        return PURGED;
    if (item->unheard) /* it has never replied to the leader */
        return UNKNOWN;

    bool has_applied = item->applied >= state->log_index || state->proof.is_applied;
    if (!has_applied)
        return PENDING;

    /* APPLIED tells the client "applied, but not purged yet". A replica that did not answer this time may have purged
     * meanwhile, so its state is unknown. */
    return item->is_silent ? UNKNOWN : APPLIED;
}

/* Writes one item of `replicas`. blocked_by says what keeps the replica from purging; "": nothing. */
static void write_replica(struct buf *out, node_id node, enum delete_state state, const char *blocked_by)
{
    static const char *const names[] = {"unknown", "pending", "applied", "purged"};
    jwrite_comma(out);
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "node", node);
    jwrite_member_text(out, "state", names[state]);

    jwrite_key(out, "blocked_by");
    buf_put_u8(out, '[');
    if (state != PURGED && blocked_by[0] != '\0')
        jwrite_string(out, bytes_of_string(blocked_by));
    buf_append_string(out, "]}");
}

/* Writes the state of the delete on each replica, and what the proof says about all of them. */
static void write_replicas(struct buf *out, const struct status_state *state)
{
    const struct msg_proof *proof = &state->proof;
    jwrite_key(out, "replicas");
    buf_put_u8(out, '[');
    if (proof->is_purged) { /* the proof lists the replicas that the slot had when the purge was proven */
        for (uint32_t i = 0; i < proof->replicas.count; i++)
            write_replica(out, proof->replicas.ids[i], PURGED, /* blocked_by */ "");
    } else {
        for (uint32_t i = 0; i < state->replica_reports->items_count; i++) {
            const struct node_admin_item *item = &state->replica_reports->items[i];
            write_replica(out, item->node, replica_state_of(item, state), /* blocked_by */ item->skipped_reason);
        }
    }
    buf_put_u8(out, ']');

    jwrite_member_bool(out, "applied_everywhere", proof->is_applied);
    jwrite_member_bool(out, "purged_everywhere", proof->is_purged);
    if (proof->is_purged)
        jwrite_member_u64(out, "purged_at", proof->purged_ms);
    else
        jwrite_member_null(out, "purged_at");
}

/* Replies with the status of a delete: what it has deleted, how far each replica is, and which consumers have confirmed
 * it. */
static void reply_status(struct request *req, const struct status_state *state)
{
    const struct msg_delete_record *record = &state->record;
    struct buf *out = &req->out;
    buf_printf(out, "{\"delete_id\":\"%u-%" PRIu64 "\"", req->slot, state->log_index);
    jwrite_member_u64(out, "channel_type", record->channel.type);
    jwrite_member_string(out, "channel_id", record->channel.id);
    delete_reply_write_ranges(out, "ranges", record->ranges, record->ranges_count);
    if (delete_is_edit(&record->origin))
        jwrite_member_u64(out, "replaced_version", record->origin.replaced_version);
    jwrite_member_u64(out, "deleted_count", record->deleted_count);
    jwrite_member_u64(out, "deleted_at", record->deleted_at_ms);
    jwrite_member_u64(out, "slot", req->slot);
    jwrite_member_u64(out, "log_index", state->log_index);

    write_replicas(out, state);
    confirmations_write(out, &state->confirmations);
    buf_put_u8(out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* Refuses a request for a certificate, because the proof does not have the purge yet. The error names each node that
 * has not purged the delete, with its reason: "the purge waits for node 2 (node_down), node 3 (not purged yet)". */
static void refuse_certificate(struct request *req, const struct status_state *state)
{
    struct buf nodes = BUF_INIT;
    struct why why;
    for (uint32_t i = 0; i < state->replica_reports->items_count; i++) {
        const struct node_admin_item *item = &state->replica_reports->items[i];
        if (!has_purged(item, state))
            buf_printf(&nodes, "%snode %u (%s)", nodes.len == 0 ? "waits for " : ", ", (unsigned)item->node,
                       item->skipped_reason[0] != '\0' ? item->skipped_reason : "not purged yet");
    }

    why_set(&why, ERR_CONFLICT, "the purge %s", nodes.len == 0 ? "is not recorded yet" : buf_string(&nodes));
    buf_done(&nodes);
    reply_problem(req, ERR_CONFLICT, &why);
}

/* Returns whether the client waits for a state that the delete has not reached yet. */
static bool must_wait(const struct status_state *state)
{
    switch (state->wait_for) {
    case WAIT_APPLIED:
        return !state->proof.is_applied;
    case WAIT_PURGED:
        return !state->proof.is_purged ||
               (state->is_certificate && !confirmations_allow_certificate(&state->confirmations));
    case WAIT_CONFIRMED:
        return !state->confirmations.is_confirmed;
    case WAIT_NONE:
        break;
    }
    return false;
}

static void read_record(struct request *req);

/* Ends a round. If the delete has not reached the state that the client waits for, and there is time left, the next
 * round begins after a pause. Otherwise replies with what the client has asked for: the status or the certificate. */
static void reply_or_wait(struct request *req)
{
    struct status_state *state = req->state;
    uint64_t now_ms = clock_mono_ms();
    state->has_asked_replicas = false; /* the next round asks them again */

    state->pause_ms = MIN(MAX(state->pause_ms * 3 / 2, FIRST_PAUSE_MS), LONGEST_PAUSE_MS);

    if (must_wait(state) && now_ms < state->until_ms && !http_is_stopping(req->http))
        request_wait_until(req, MIN(now_ms + state->pause_ms, state->until_ms), read_record);
    else if (!state->is_certificate)
        reply_status(req, state);
    else if (state->proof.is_purged)
        certificate_reply(req, &(struct certificate_subject){.id = req->name, .record = &state->record}, /* count */ 1,
                          &state->confirmations);
    else
        refuse_certificate(req, state);
}

/* Returns whether the replicas' reports are ahead of state->proof: all replicas have purged the delete, or all have
 * applied it, and the proof does not say so yet. Requires that state->proof.is_purged is false. */
static bool is_proof_outdated(const struct status_state *state)
{
    bool all_applied = true, all_purged = true;
    for (uint32_t i = 0; i < state->replica_reports->items_count; i++) {
        all_applied &= state->replica_reports->items[i].applied >= state->log_index;
        all_purged &= has_purged(&state->replica_reports->items[i], state);
    }
    return all_purged || (all_applied && !state->proof.is_applied);
}

/* The last step of a round. Runs when the slot's leader has asked the replicas how far they have applied and purged.
 * Keeps their reports for the reply. Then ends the round, or first reads the proof again if it is out of date. */
static void on_replicas_answered(struct request *req)
{
    struct status_state *state = req->state;
    if (reply_calls_error(req))
        return;

    *state->replica_reports = *req->call.admin; /* the call's result: one item for each replica */
    node_call_free_result(&req->call);
    state->has_asked_replicas = true;

    /* If the leader finds that all replicas have applied or purged the delete, it records that in the proof before it
     * answers. state->proof was read earlier and is then out of date, so read the record and the proof again. */
    if (is_proof_outdated(state))
        read_record(req);
    else
        reply_or_wait(req);
}

/* Continues a request for the status of a delete, after the list of consumers has been read from slot 0. Works out
 * which consumers have confirmed the delete. Then, if necessary, asks the replicas whether they have applied and purged
 * the delete. */
static void on_consumers_read(struct request *req)
{
    struct status_state *state = req->state;

    const struct confirmable this_delete = {.selection =
                                                selection_of_record(state->record.channel, state->record.trace),
                                            .indexes = &state->log_index,
                                            .indexes_to_save = &state->log_index,
                                            .first_slot = req->slot,
                                            .slots_count = 1};

    /* Without slot 0, a status says that the consumers are unknown. A certificate may have to wait for a backup. */
    struct why why = {.err = OK};
    if (confirmations_compute(req, &this_delete, /* count */ 1, &state->confirmations, &why) != OK &&
        state->is_certificate) {
        reply_problem(req, why.err, &why);
        return;
    }

    /* Do not ask the replicas if the proof already says that all have purged the delete.
     *
     * Also do not ask them twice in a round. This function runs a second time if on_replicas_answered reads the proof
     * again. */
    if (state->proof.is_purged || state->has_asked_replicas) {
        reply_or_wait(req);
    } else {
        /* The client may wait for the delete longer than a request's timeout, so give this call a fresh timeout. */
        req->timeout_start_ms = clock_mono_ms();
        request_prepare_call(req, &req->call, NODE_CALL_REPLICAS, req->slot);
        req->call.replicas.delete_index = state->log_index;
        request_wait_calls(req, &req->call, 1, on_replicas_answered);
    }
}

/* Returns whether the caller may see this delete. Normally, its token must allow the channel. But the record of a
 * forgotten channel has no name to compare with a token's prefix. Like a job, such a delete is visible to the token
 * that has requested it, which may still need the certificate. */
static bool may_see_delete(struct request *req, const struct msg_delete_record *record)
{
    if (access_check_channel(req, record->channel, /* why */ NULL) == OK)
        return true;

    /* No token has requested an expiry, although a token can have the same name as its operator, "retention". */
    bool is_own =
        !delete_is_by_retention(&record->origin) && delete_is_by(&record->origin, bytes_of_string(req->caller.name));
    bool is_forgotten = record->channel.id.len == 0;
    return is_forgotten && is_own;
}

/* Runs when the delete's record and proof were read. Checks the caller's access, and continues with the consumers. */
static void on_record_read(struct request *req)
{
    struct status_state *state = req->state;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    reply_set_applied_header(req, req->call.applied_index);
    struct msg_answer answer;
    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    state->record = answer.record;
    state->proof = answer.proof;

    /* A token without access to the channel must not learn that the delete exists. So it gets the same error as for
     * an unknown id (msg_get_delete). */
    if (err == OK && !may_see_delete(req, &state->record))
        err = why_set(&why, ERR_NOT_FOUND, "no delete has the id %u-%" PRIu64, req->slot, state->log_index);

    if (err != OK)
        reply_problem(req, err, &why);
    else
        confirmations_read_consumers(req, on_consumers_read);
}

/* Starts reading the record of the delete and its proof. Each round begins here. */
static void read_record(struct request *req)
{
    const struct status_state *state = req->state;
    req->timeout_start_ms = clock_mono_ms(); /* the wait may be longer than a request's timeout */
    request_free_answers(req);               /* of the last round */
    if (req->queries_count == 0)
        request_ask(req, MSG_QUERY_DELETE)->number = state->log_index;
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, on_record_read);
}

/* Parses the delete id "<slot>-<log_index>" of the path. */
static enum err read_delete_id(struct request *req, struct status_state *state, struct why *why)
{
    uint64_t slot;
    if (!number_parse_pair(req->name, HTTP_MAX_INTEGER, &slot, &state->log_index))
        return why_set(why, ERR_BAD_PARAMETER, "the delete id must have the form <slot>-<index>");
    if (slot >= node_slot_count(http_node(req->http)) || state->log_index == 0)
        return why_set(why, ERR_NOT_FOUND, "unknown delete id");
    req->slot = (uint32_t)slot;
    return OK;
}

/* Reads the optional URL parameters in "wait_for=purged&wait=30s": the state to wait for, and the longest time to wait.
 * `wait` without `wait_for` is an error. */
static enum err read_wait(struct request *req, struct status_state *state, struct why *why)
{
    static const char *const names[] = {
        [WAIT_APPLIED] = "applied", [WAIT_PURGED] = "purged", [WAIT_CONFIRMED] = "confirmed"};
    struct bytes text;
    bool has_wait_for = query_find(&req->query, "wait_for", &text);
    for (int i = WAIT_APPLIED; has_wait_for && i <= WAIT_CONFIRMED; i++)
        if (bytes_is_equal(text, bytes_of_string(names[i])))
            state->wait_for = (enum status_wait)i;
    if (has_wait_for && state->wait_for == WAIT_NONE)
        return why_set(why, ERR_BAD_PARAMETER, "'wait_for' must be 'applied', 'purged' or 'confirmed'");

    return confirmations_parse_wait(req, /* needs_wait_for */ true, &state->until_ms, why);
}

/* Starts a request for the status of a delete or, with is_certificate, for its certificate.
 *
 * A request for a certificate always waits for the purge, and for the copies outside the cluster. */
static void start_status(struct request *req, bool is_certificate)
{
    struct why why = {.err = OK};
    struct status_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->is_certificate = is_certificate;
    state->wait_for = is_certificate ? WAIT_PURGED : WAIT_NONE;
    state->replica_reports = arena_zero(&req->arena, sizeof(*state->replica_reports));

    enum err err = read_delete_id(req, state, &why);
    if (err == OK && is_certificate)
        err = confirmations_parse_wait(req, /* needs_wait_for */ false, &state->until_ms, &why);
    else if (err == OK)
        err = read_wait(req, state, &why);

    if (err == OK)
        read_record(req);
    else
        reply_problem(req, err, &why);
}

void delete_status_run(struct request *req)
{
    start_status(req, /* is_certificate */ false);
}

void delete_certificate_run(struct request *req)
{
    start_status(req, /* is_certificate */ true);
}

/* ---- lists of deletes ------------------------------------------------------------------------ */
struct list_state {
    struct slot_scan scan; /* must be the first member */
    struct msg_deletes_query query;
    struct selection channels; /* only records of these channels are listed */
    bool is_one_channel, is_one_slot;
    uint64_t floor, scope;
};

/* The meaning of cursor.numbers: the next page begins in this slot, after this log index. */
enum { CURSOR_SLOT, CURSOR_SINCE_INDEX };

static void write_record(struct buf *out, const struct msg_delete_record *record)
{
    const struct range *ranges = record->ranges;
    uint32_t count = record->ranges_count;
    buf_put_u8(out, '{');
    jwrite_key(out, "delete_id");
    buf_printf(out, "\"%u-%" PRIu64 "\"", record->slot, record->log_index);
    jwrite_member_u64(out, "channel_type", record->channel.type);
    jwrite_member_string(out, "channel_id", record->channel.id);

    /* The records of a forgotten channel have no name, and identify it by a number instead. `forgets` is true in the
     * record that has removed the channel. */
    if (record->channel.id.len == 0) {
        jwrite_member_u64(out, "channel_number", record->trace.number);
        jwrite_member_bool(out, "forgets", record->trace.is_last);
    }

    jwrite_member_u64(out, "start_seq", ranges[0].start);
    jwrite_member_u64(out, "end_seq", ranges[count - 1].end);
    delete_reply_write_ranges(out, "ranges", ranges, count);
    if (delete_is_edit(&record->origin))
        jwrite_member_u64(out, "replaced_version", record->origin.replaced_version);

    jwrite_member_u64(out, "deleted_count", record->deleted_count);
    jwrite_member_u64(out, "already_deleted_count", record->already_deleted);
    jwrite_member_bool(out, "erase", record->origin.erases);
    jwrite_member_u64(out, "deleted_at", record->deleted_at_ms);
    jwrite_member_u64(out, "slot", record->slot);
    jwrite_member_u64(out, "log_index", record->log_index);

    jwrite_texts(out, delete_origin_given(&record->origin)); /* operator and reason */
    jwrite_member_string(out, "request_id", record->origin.request_id);
    /* If one request was split into several deletes, each but the first has the log index of the one before it. */
    if (record->origin.previous_index != 0)
        jwrite_member_u64(out, "previous_index", record->origin.previous_index);
    buf_put_u8(out, '}');
}

/* Writes a comma and a string, quoted as in RFC 4180. A string that a spreadsheet would run as a formula is prefixed
 * with an apostrophe. */
static void write_csv_text(struct buf *out, struct bytes text)
{
    buf_append_string(out, ",\"");
    if (text.len > 0 && strchr("=+-@", text.data[0]) != NULL)
        buf_put_u8(out, '\'');

    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '"')
            buf_put_u8(out, '"');
        buf_put_u8(out, text.data[i]);
    }
    buf_put_u8(out, '"');
}

/* Writes the first line of a list in CSV: the names of the columns. */
static void write_csv_header(struct buf *out)
{
    struct fields given = delete_origin_given(NULL); /* describes the columns "operator" and "reason" */
    buf_append_string(out, "delete_id,channel_type,channel_id,ranges,deleted_count,deleted_at,log_index");
    for (uint32_t i = 0; i < given.count; i++)
        buf_printf(out, ",%s", given.table[i].name);
    buf_append_string(out, ",replaced_version\r\n");
}

/* Writes a delete record as one line, with the columns of write_csv_header. */
static void write_csv_record(struct buf *out, const struct msg_delete_record *record)
{
    buf_printf(out, "%u-%" PRIu64 ",%u", record->slot, record->log_index, record->channel.type);
    write_csv_text(out, record->channel.id);

    buf_put_u8(out, ',');
    for (uint32_t i = 0; i < record->ranges_count; i++)
        buf_printf(out, "%s%" PRIu64 "-%" PRIu64, i == 0 ? "" : " ", record->ranges[i].start, record->ranges[i].end);

    buf_printf(out, ",%" PRIu64 ",%" PRIu64 ",%" PRIu64, record->deleted_count, record->deleted_at_ms,
               record->log_index);

    struct fields given = delete_origin_given(&record->origin); /* operator and reason */
    for (uint32_t i = 0; i < given.count; i++)
        write_csv_text(out, *fields_bytes(given, i));

    buf_put_u8(out, ',');
    if (delete_is_edit(&record->origin))
        jwrite_u64(out, record->origin.replaced_version);
    buf_append_string(out, "\r\n");
}

static void write_item(struct request *req, const struct msg_delete_record *record)
{
    if (req->accepts == MEDIA_CSV) {
        write_csv_record(&req->out, record);
    } else {
        jwrite_comma(&req->out);
        write_record(&req->out, record);
    }
}

/* Builds the query for the next records of a slot. The scan's current slot, scan->slot, continues after the log index
 * since_index. That index means nothing in the logs of later slots, so they are read from their beginning. */
static void ask_records(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct list_state *state = (const struct list_state *)scan;
    *ret = (struct msg_query){.kind = MSG_QUERY_DELETES, .deletes = state->query};
    ret->deletes.slot = slot;

    /* The slot applies all filters. Otherwise the end of a page would depend on records that the caller may not see. */
    ret->deletes.channel_type = state->channels.channel_type;
    ret->deletes.channel_prefix = state->channels.channel_prefix;
    ret->deletes.limit = limit;
    if (slot != scan->slot)
        ret->deletes.since_index = 0;
}

/* Runs when scan->slot has answered. Writes its records, and notes where the list
 * continues. */
static enum err write_slot_records(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct list_state *state = (struct list_state *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err != OK) {
        arena_done(&arena);
        return err;
    }

    struct msg_deletes found = answer.deletes;

    /* The slot may have returned more records than fit: several slots are asked at once, and the earlier ones have
     * filled part of the page since. Leave the extra records for the next page. */
    if (found.count > scan->items_left) {
        found.count = (uint32_t)scan->items_left;
        found.more = true;
        found.next_index = found.records[found.count - 1].log_index;
    }

    for (uint32_t i = 0; i < found.count; i++)
        write_item(req, &found.records[i]);
    scan->items_left -= found.count;
    arena_done(&arena);

    /* Remember the floor for the end of the reply, and the log index after which the list continues. */
    state->floor = found.floor;
    state->query.since_index = found.more ? found.next_index : 0; /* 0: start of the next slot */
    scan->has_more_items = found.more;

    /* Each slot has its own applied index, so a list of several slots has no single value for this header. */
    if (state->is_one_slot)
        reply_set_applied_header(req, found.applied_index);
    return OK;
}

/* Runs when the page is full or all slots were read. Sends the page, with the cursor of the next one. */
static void finish_list(struct request *req)
{
    struct list_state *state = req->state;
    struct cursor next = {.scope = state->scope};
    next.numbers[CURSOR_SLOT] = state->scan.slot;
    next.numbers[CURSOR_SINCE_INDEX] = state->query.since_index;

    if (req->accepts == MEDIA_JSON) {
        buf_put_u8(&req->out, ']');
        jwrite_member_u64_if_known(&req->out, "floor", state->is_one_slot, state->floor); /* null for several slots */
    }
    slot_scan_reply(req, &state->scan, &next);
}

/* Parses the URL parameters of a request that lists deletes, except those that select channels or slots. */
static enum err read_filters(struct request *req, struct list_state *state, struct why *why)
{
    struct msg_deletes_query *query = &state->query;

    /* The records of expiries and edits are hidden by default. But a filter by operator or reason shows them by
     * default, because a client that asks for operator=retention wants exactly the records of expired messages. So
     * does `erase`, because an edit can be an erasure. */
    enum err err = query_bool(&req->query, "erase", &query->only_erasures, why);
    bool includes_automatic =
        query_has(&req->query, "operator") || query_has(&req->query, "reason") || query->only_erasures;
    if (err == OK)
        err = slot_scan_parse(req, &state->scan, why); /* `limit` and `consistency` */
    if (err == OK)
        err = query_bool(&req->query, "include_automatic", &includes_automatic, why);
    query->only_requested = !includes_automatic;

    if (err == OK)
        err = query_number(&req->query, "since_index", 0, HTTP_MAX_INTEGER, &query->since_index, why);
    if (err == OK)
        err = query_period(&req->query, node_time_ms(http_node(req->http)), &query->since_ms, &query->until_ms, why);
    if (err == OK)
        err = query_text(&req->query, "operator", DELETE_TEXT_MAX_BYTES, &query->operator_name, why);
    if (err == OK)
        err = query_text(&req->query, "reason", DELETE_TEXT_MAX_BYTES, &query->reason, why);
    return err;
}

/* Reads the parameters that choose channels into state->channels, and checks the caller's access to them. If they name
 * a single channel, also sets req->channel and req->slot, as if that channel were in the URL path. */
static enum err read_channel_filter(struct request *req, struct list_state *state, struct why *why)
{
    struct selection *channels = &state->channels;
    uint64_t type = 0;
    bool has_type = query_has(&req->query, "channel_type");
    bool has_id = query_find(&req->query, "channel_id", &channels->channel_id);
    bool has_prefix = query_has(&req->query, "channel_prefix");
    if (has_id && has_prefix)
        return why_set(why, ERR_BAD_PARAMETER, "'channel_id' and 'channel_prefix' cannot be used together");
    if (has_id && !has_type)
        return why_set(why, ERR_BAD_PARAMETER, "'channel_id' needs 'channel_type'");

    enum err err = query_number(&req->query, "channel_type", 0, UINT8_MAX, &type, why);
    if (err == OK)
        err = query_text(&req->query, "channel_prefix", CHANNEL_ID_MAX_BYTES, &channels->channel_prefix, why);
    channels->channel_type = type_filter_of(has_type ? (int)type : CHANNEL_TYPE_ANY);
    if (err == OK)
        err = access_check_selection(req, channels, why);
    if (err != OK || !has_id)
        return err;

    /* An id and a type name a single channel, so only its slot has to be read. */
    req->channel = (struct channel){(uint8_t)type, channels->channel_id};
    err = channel_check(req->channel, why);
    if (err != OK)
        return err;
    req->slot = channel_slot(req->channel, node_slot_count(http_node(req->http)));
    state->is_one_channel = true;
    return OK;
}

/* Chooses the slots whose delete records are listed. If the request names a channel, only that channel's slot is read.
 * Otherwise the URL parameter `slot` selects one slot, and the default is all slots. */
static enum err set_slots(struct request *req, struct list_state *state, struct why *why)
{
    uint32_t slots = node_slot_count(http_node(req->http));
    uint64_t slot = UINT64_MAX; /* UINT64_MAX: not given */
    enum err err = query_number(&req->query, "slot", 0, slots - 1, &slot, why);
    if (err != OK)
        return err;

    if (state->is_one_channel) {
        if (slot != UINT64_MAX && slot != req->slot)
            return why_set(why, ERR_BAD_PARAMETER, "the channel is in slot %u, but 'slot' is %u", req->slot,
                           (unsigned)slot);
        slot = req->slot;
        state->query.channel = &req->channel;
    }

    state->is_one_slot = slot != UINT64_MAX;
    if (!state->is_one_slot && query_has(&req->query, "since_index"))
        return why_set(why, ERR_BAD_PARAMETER,
                       "'since_index' is only allowed with 'slot', because each slot has its own log");
    state->scan.slot = state->is_one_slot ? (uint32_t)slot : 0;
    state->scan.end_slot = state->is_one_slot ? (uint32_t)slot + 1 : slots;
    return OK;
}

/* Sets state->scope, and continues the list at the parameter `cursor`, if there is one. */
static enum err read_cursor(struct request *req, struct list_state *state, struct why *why)
{
    struct bytes text;
    struct cursor cursor;
    if (state->is_one_channel)
        state->scope = cursor_scope("deletes", req->channel, /* other parameters */ BYTES_NONE);
    else
        state->scope = cursor_scope_of_selection("deletes", &state->channels);

    /* A cursor from the list of one slot must not be valid for another list, so add the slot's number to the scope.
     * Without the + 1, the list of slot 0 would have the same scope as the list of all slots. */
    if (state->is_one_slot)
        state->scope += state->scan.slot + 1;

    if (!query_find(&req->query, "cursor", &text))
        return OK;
    if (query_has(&req->query, "since_index"))
        return why_set(why, ERR_BAD_PARAMETER, "'since_index' and 'cursor' cannot be combined");

    enum err err = cursor_parse(text, state->scope, &req->arena, &cursor, why);
    if (err != OK)
        return err;
    if (cursor.numbers[CURSOR_SLOT] < state->scan.slot || cursor.numbers[CURSOR_SLOT] >= state->scan.end_slot)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' belongs to another list");

    state->scan.slot = (uint32_t)cursor.numbers[CURSOR_SLOT];
    state->query.since_index = cursor.numbers[CURSOR_SINCE_INDEX];
    return OK;
}

/* Starts a list of deletes. If the URL path names a channel, that is in req->channel. */
static void start_list(struct request *req, bool is_channel_in_path)
{
    struct why why = {.err = OK};
    struct list_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->scan.build_query = ask_records;
    state->scan.visit = write_slot_records;
    state->scan.finish = finish_list;
    state->is_one_channel = is_channel_in_path;

    enum err err = read_filters(req, state, &why);
    if (err == OK && !is_channel_in_path)
        err = read_channel_filter(req, state, &why);
    if (err == OK)
        err = set_slots(req, state, &why);
    if (err == OK)
        err = read_cursor(req, state, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    if (req->accepts == MEDIA_JSON)
        buf_append_string(&req->out, "{\"deletes\":[");
    else if (req->accepts == MEDIA_CSV)
        write_csv_header(&req->out);
    slot_scan_start(req);
}

/* Handles GET .../deletes, for the channel in the path. */
void channel_deletes_run(struct request *req)
{
    start_list(req, /* is_channel_in_path */ true);
}

/* Handles GET /v1/deletes. */
void deletes_run(struct request *req)
{
    start_list(req, /* is_channel_in_path */ false);
}
