/* SPDX-License-Identifier: Apache-2.0 */
/* /v1/admin/holds: lists, sets and lifts legal holds (base/hold.h), which msg/apply/holds.c enforces. A hold never
 * changes, because a narrower filter would lift a part of it.
 *
 * Holds are stored together with the retention rules (rules_update.h). */
#include <string.h>

#include "http/messages/handlers.h"
#include "http/messages/rules_update.h"
#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/request/limits.h"
#include "http/request/reply.h"
#include "sys/log.h"
#include "text/jwrite.h"

struct holds_state {
    struct rules_update update; /* must be the first member */
    struct hold hold;           /* the hold to set, or the one that is lifted; no name: there is none to lift */
    bool is_dry_run;

    /* for the list */
    uint64_t oldest_revision; /* among the slots that could be read */
    bool has_unreadable_slot;

    /* for the dry run of setting a hold */
    uint64_t channels, messages, bytes;
    struct channel last_read; /* the last channel that was read in the current slot; its id points to last_read_id */
    uint8_t last_read_id[CHANNEL_ID_MAX_BYTES];
};

/* Allocates the request's state. decide runs when the holds have been read from slot 0. */
static struct holds_state *new_state(struct request *req, request_handler *decide)
{
    struct holds_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->update.decide = decide;
    return state;
}

/* Starts `scan` with linearizable reads. */
static void start_scan(struct request *req, struct slot_scan scan)
{
    struct holds_state *state = req->state;
    scan.consistency = NODE_LINEARIZABLE;
    state->update.scan = scan;
    slot_scan_start(req);
}

static void write_string_or_null(struct buf *out, const char *name, struct bytes text)
{
    if (text.len > 0)
        jwrite_member_string(out, name, text);
    else
        jwrite_member_null(out, name);
}

/* Writes a hold as a JSON object, without the closing brace. */
static void begin_hold_object(struct buf *out, const struct hold *hold)
{
    buf_put_u8(out, '{');
    jwrite_member_string(out, "name", hold->name);
    jwrite_member_u64_if_known(out, "channel_type", type_filter_is_set(hold->channel_type),
                               (uint64_t)type_filter_get(hold->channel_type));
    write_string_or_null(out, "channel_prefix", hold->channel_prefix);
    write_string_or_null(out, "channel_id", hold->channel_id);
    jwrite_member_string(out, "reason", hold->reason);
    write_string_or_null(out, "operator", hold->operator_name);
    jwrite_member_u64(out, "set_at", hold->set_ms);
}

static void close_object_and_reply(struct request *req)
{
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* ---- the list --------------------------------------------------------------------------------- */

/* Builds the query for a slot's copy of the rules and holds, of which only the revision is needed. */
static void ask_revision(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    (void)scan;
    (void)limit;
    *ret = (struct msg_query){.kind = MSG_QUERY_RULES, .slot = slot};
}

/* Called with each slot's copy of the list, to find the oldest revision. A slot that cannot be read is only noted, and
 * does not fail the request. */
static enum err track_oldest_revision(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct holds_state *state = (struct holds_state *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    if (slot_scan_call(scan)->err == OK && slot_scan_answer(req, scan, &arena, &answer, why) == OK)
        state->oldest_revision = MIN(state->oldest_revision, answer.rules.rules.revision);
    else
        state->has_unreadable_slot = true;
    arena_done(&arena);
    return OK;
}

/* Replies to a GET with all holds. For each, "complete" says whether it has reached every slot. It is null (unknown) if
 * all slots that answered have the hold, but some slot did not answer. */
static void reply_list(struct request *req)
{
    const struct holds_state *state = req->state;
    const struct holds *holds = &state->update.all.holds;
    buf_append_string(&req->out, "{\"holds\":[");
    for (uint32_t i = 0; i < holds->count; i++) {
        /* A hold's revision is that of the first list that had it. A slot with an older list lacks the hold. */
        bool is_missing_in_a_slot = holds->items[i].revision > state->oldest_revision;
        jwrite_comma(&req->out);
        begin_hold_object(&req->out, &holds->items[i]);
        if (state->has_unreadable_slot && !is_missing_in_a_slot)
            jwrite_member_null(&req->out, "complete");
        else
            jwrite_member_bool(&req->out, "complete", !is_missing_in_a_slot);
        buf_put_u8(&req->out, '}');
    }
    buf_put_u8(&req->out, ']');
    close_object_and_reply(req);
}

/* Continues a GET after the holds were read from slot 0. Asks every slot for the revision of its copy, and then
 * replies. */
static void read_revisions(struct request *req)
{
    struct holds_state *state = req->state;
    state->oldest_revision = state->update.all.revision;
    if (state->update.all.holds.count == 0) {
        reply_list(req);
        return;
    }

    start_scan(req, (struct slot_scan){.end_slot = node_slot_count(http_node(req->http)),
                                       .items_left = 1,
                                       .build_query = ask_revision,
                                       .visit = track_oldest_revision,
                                       .finish = reply_list,
                                       .visits_failed_slots = true});
}

/* Handles GET /v1/admin/holds. */
void holds_run(struct request *req)
{
    new_state(req, read_revisions);
    rules_update_begin(req);
}

/* ---- the dry run ------------------------------------------------------------------------------ */

/* For the dry run of a PUT, builds the query for a slot's channels that the hold may cover. The query cannot name an
 * exact id, so it uses the id as a prefix, and add_covered_channels filters again. */
static void ask_channels(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct holds_state *state = (const struct holds_state *)scan;
    const struct hold *hold = &state->hold;
    *ret = (struct msg_query){.kind = MSG_QUERY_CHANNELS,
                              .channels = {.slot = slot,
                                           .type = type_filter_get(hold->channel_type),
                                           .prefix = hold->channel_id.len > 0 ? hold->channel_id : hold->channel_prefix,
                                           .limit = limit}};

    if (slot == scan->slot)
        ret->channels.after = state->last_read;
}

/* Adds the matching channels of one page, `found`, to the counts, and notes where the next page begins. */
static void add_covered_channels(struct holds_state *state, const struct msg_channels *found)
{
    struct selection filter = hold_filter(&state->hold);
    for (uint32_t i = 0; i < found->count; i++) {
        const struct msg_channel *channel = &found->channels[i];
        if (!selection_has_channel(&filter, channel->channel))
            continue;
        state->channels++;
        state->messages += channel->message_count;
        state->bytes += channel->bytes;
    }

    /* The last channel's id is copied, because the caller frees the page. */
    state->update.scan.has_more_items = found->more;
    state->last_read = (struct channel){0};
    if (found->more) {
        struct channel last = found->channels[found->count - 1].channel;
        memcpy(state->last_read_id, last.id.data, last.id.len);
        state->last_read = (struct channel){last.type, bytes_of(state->last_read_id, last.id.len)};
    }
}

/* Runs in the dry run of a PUT when scan->slot has answered with some channels. Counts those that the hold would
 * cover. */
static enum err count_slot_channels(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK)
        add_covered_channels((struct holds_state *)scan, &answer.channels);
    arena_done(&arena);
    return err;
}

/* Ends the dry run of a PUT when all slots were read: replies with the hold, and with what it would cover. */
static void reply_covered_counts(struct request *req)
{
    const struct holds_state *state = req->state;
    begin_hold_object(&req->out, &state->hold);
    jwrite_member_bool(&req->out, "dry_run", true);
    jwrite_member_u64(&req->out, "channel_count", state->channels);
    jwrite_member_u64(&req->out, "message_count", state->messages);
    jwrite_member_u64(&req->out, "bytes", state->bytes);
    close_object_and_reply(req);
}

/* Starts the dry run of setting a hold: counts the channels and messages that it would cover. */
static void count_covered(struct request *req)
{
    start_scan(req, (struct slot_scan){.end_slot = node_slot_count(http_node(req->http)),
                                       .items_left = HTTP_ITEMS_PER_QUERY, /* channels in one query; never decreases */
                                       .build_query = ask_channels,
                                       .visit = count_slot_channels,
                                       .finish = reply_covered_counts,
                                       .is_unbounded = true});
}

/* ---- changes ---------------------------------------------------------------------------------- */

/* Adds the kind of the hold's filter and the reason to the request's line in the audit log. The id or prefix of the
 * channels stays out, because no erasure reaches that log. */
static void set_audit_fields(struct request *req, const struct hold *hold, struct bytes reason, bool is_dry_run)
{
    struct buf fields = BUF_INIT;
    if (type_filter_is_set(hold->channel_type))
        buf_printf(&fields, " channel_type=%d", type_filter_get(hold->channel_type));
    if (hold->channel_id.len > 0 || hold->channel_prefix.len > 0)
        buf_printf(&fields, " selects_by=%s", hold->channel_id.len > 0 ? "channel_id" : "channel_prefix");
    if (reason.len > 0)
        buf_printf(&fields, " reason=%s", LOG_QUOTED(arena_string(&req->arena, reason)));
    if (is_dry_run)
        buf_append_string(&fields, " dry_run=true");

    req->audit_fields = arena_string(&req->arena, buf_bytes(&fields));
    buf_done(&fields);
}

/* Returns whether `hold` has the filter and the reason of `old`, as the retry of a PUT does. */
static bool is_same_hold(const struct hold *old, const struct hold *hold)
{
    return old->channel_type.encoded == hold->channel_type.encoded &&
           bytes_is_equal(old->channel_prefix, hold->channel_prefix) &&
           bytes_is_equal(old->channel_id, hold->channel_id) && bytes_is_equal(old->reason, hold->reason);
}

/* Continues a PUT after the holds were read from slot 0: refuses it, makes the dry run, or adds the hold to the list
 * and sends that to the slots. */
static void set_hold(struct request *req)
{
    struct holds_state *state = req->state;
    struct holds *holds = &state->update.all.holds;
    struct why why = {.err = OK};
    bool exists;
    uint32_t at = holds_find(holds, req->name, &exists);
    if (exists && !is_same_hold(&holds->items[at], &state->hold))
        why_set(&why, ERR_CONFLICT,
                "the hold '%.*s' exists with another filter or reason, and a hold cannot be changed: use another name",
                (int)req->name.len, (const char *)req->name.data);
    else if (!exists && holds->count == HOLDS_MAX)
        why_set(&why, ERR_CONFLICT, "there are %d holds, and no more are allowed: replace some by one for a prefix",
                HOLDS_MAX);

    if (why.err != OK) {
        reply_problem(req, why.err, &why);
    } else if (state->is_dry_run) {
        count_covered(req);
    } else if (exists) {
        /* Slot 0 has the hold, but other slots may still lack it. A new revision also stops an earlier request that is
         * still on its way to lift the hold. */
        state->hold = holds->items[at]; /* the reply shows the original time and operator */
        rules_update_propose(req);
    } else {
        /* The hold records the first revision of the list that has it, which is the one proposed here. */
        state->hold.revision = state->update.all.revision + 1;
        *holds = holds_with(holds, &state->hold, request_scratch(req));
        rules_update_propose(req);
    }
}

/* Replies to a PUT when all slots have the hold. */
static void reply_after_set(struct request *req)
{
    const struct holds_state *state = req->state;
    begin_hold_object(&req->out, &state->hold);
    jwrite_member_bool(&req->out, "complete", true);
    close_object_and_reply(req);
}

/* Parses the body of a PUT into state->hold and state->is_dry_run. */
static enum err read_body(struct request *req, struct holds_state *state, struct why *why)
{
    struct hold *hold = &state->hold;
    const struct jvalue *body = NULL;
    bool is_all = false;
    enum err err = json_fields_parse(req, &body, why);
    if (err == OK)
        err = json_fields_channel_type(body, &hold->channel_type, why);
    if (err == OK)
        err = json_fields_name(body, "channel_prefix", &hold->channel_prefix, why);
    if (err == OK)
        err = json_fields_name(body, "channel_id", &hold->channel_id, why);
    if (err == OK)
        err = json_fields_bool(body, "all", &is_all, why);
    if (err == OK)
        err = json_fields_string(body, "reason", DELETE_TEXT_MAX_BYTES, &hold->reason, why);
    if (err == OK)
        err = json_fields_bool(body, "dry_run", &state->is_dry_run, why);
    if (err != OK)
        return err;

    /* The body needs either a filter or "all":true, but not both. So a client that forgets the filter does not put all
     * channels on hold by accident. */
    struct selection filter = hold_filter(hold);
    bool has_filter = fields_present(selection_fields(&filter)) != 0;
    if (is_all == has_filter)
        return why_set(why, ERR_BAD_PARAMETER,
                       "the body must have either \"all\":true, or at least one of 'channel_type', 'channel_id' and "
                       "'channel_prefix'");

    hold->name = req->name;
    hold->operator_name = req->caller.name == NULL ? BYTES_NONE : bytes_of_string(req->caller.name);
    hold->set_ms = node_time_ms(http_node(req->http));
    return hold_check(hold, why);
}

/* Handles the PUT of a hold. Parses it and starts reading the existing holds, after which set_hold continues. */
void hold_put_run(struct request *req)
{
    struct why why = {.err = OK};
    struct holds_state *state = new_state(req, set_hold);
    state->update.done = reply_after_set;

    enum err err = read_body(req, state, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    set_audit_fields(req, &state->hold, state->hold.reason, state->is_dry_run);
    rules_update_begin(req);
}

/* Replies to the dry run of lifting a hold. A hold also keeps messages from expiring, so the reply counts the messages
 * that would expire without it, and their channels. */
static void reply_expiring_counts(struct request *req)
{
    const struct holds_state *state = req->state;
    begin_hold_object(&req->out, &state->hold);
    jwrite_member_bool(&req->out, "dry_run", true);
    jwrite_member_u64(&req->out, "channel_count", state->update.counted.channels);
    jwrite_member_u64(&req->out, "message_count", state->update.counted.messages);
    close_object_and_reply(req);
}

/* Continues a DELETE after the list of holds was read from slot 0. Removes the hold, and has all slots store the new
 * list. A dry run instead counts the messages that the limits on age and size would delete without the hold. */
static void lift_hold(struct request *req)
{
    struct holds_state *state = req->state;
    struct holds *holds = &state->update.all.holds;
    bool exists;
    uint32_t at = holds_find(holds, req->name, &exists);
    state->hold = exists ? holds->items[at] : (struct hold){0}; /* for reply_after_lift; empty means 404 */

    if (!exists) {
        /* The reply will be 404, which must mean that no slot has the hold. But an earlier DELETE may have failed after
         * it removed the hold from slot 0 only. So first copy slot 0's list to the others, even in a dry run. */
        rules_update_send_copies(req);
    } else if (state->is_dry_run) {
        rules_update_dry_run(req, &(struct msg_rules_query){.hold_to_lift = state->hold.name}, reply_expiring_counts);
    } else {
        *holds = holds_without(holds, at, request_scratch(req));
        rules_update_propose(req);
    }
}

/* Ends a DELETE, once no slot has the hold any more. Replies with the hold that was lifted. */
static void reply_after_lift(struct request *req)
{
    const struct holds_state *state = req->state;
    if (state->hold.name.len > 0) {
        begin_hold_object(&req->out, &state->hold);
        close_object_and_reply(req);
        return;
    }

    struct why why;
    why_set(&why, ERR_NOT_FOUND, "there is no hold '%.*s'", (int)req->name.len, (const char *)req->name.data);
    reply_problem(req, ERR_NOT_FOUND, &why);
}

/* Handles the DELETE of a hold. Checks the parameters and starts reading the holds, after which lift_hold continues. */
void hold_delete_run(struct request *req)
{
    struct why why = {.err = OK};
    struct bytes reason = BYTES_NONE;
    struct holds_state *state = new_state(req, lift_hold);
    state->update.done = reply_after_lift;

    enum err err = hold_check_name(req->name, &why);
    if (err == OK)
        err = query_bool(&req->query, "dry_run", &state->is_dry_run, &why);
    if (err == OK)
        err = query_text(&req->query, "reason", DELETE_TEXT_MAX_BYTES, &reason, &why);
    if (err == OK && reason.len == 0 && !state->is_dry_run)
        err = why_set(&why, ERR_BAD_PARAMETER, "lifting a hold needs a 'reason'");
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* A DELETE names no filter, so the audit log gets an empty one. */
    set_audit_fields(req, &(struct hold){0}, reason, state->is_dry_run);
    rules_update_begin(req);
}
