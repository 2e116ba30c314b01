/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the messages that a selector matches (selected_count.h). */
#include "http/messages/selected_count.h"

#include "http/messages/delete_reply.h"
#include "http/messages/handlers.h"
#include "http/messages/unmatched.h"
#include "http/request/access.h"
#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"

/* Callback of the slot scan. Sets *ret to the query that counts the selected messages in `slot`. */
static void build_count_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct count_state *state = (const struct count_state *)scan;
    (void)limit; /* the answer is a count */
    *ret = (struct msg_query){.kind = MSG_QUERY_SELECTED, .slot = slot, .selected = state->walk.query};
    ret->selected.slot = slot;

    /* A large slot takes several queries, so walk.query has the channel and seq at which scan->slot continues. Later
     * slots start at the beginning. */
    if (slot != scan->slot) {
        ret->selected.next = (struct channel){0};
        ret->selected.next_seq = 0;
    }
}

/* Adds the matching messages of one channel to the counts. The first EXAMPLES_MAX channels are also kept, to be shown
 * as examples in the reply. */
static void count_channel(struct request *req, struct count_state *state, const struct msg_selected_channel *found)
{
    if (!selection_walk_takes(&state->walk, found->channel))
        return;
    if (found->is_held) {
        state->held_messages += found->count;
        if (state->dry_run) /* a dry run counts only what the job would delete */
            return;
    }

    /* A channel can span two answers. It is new, and added to walk.channels, only in the first. */
    struct channel channel = found->channel;
    struct pass_counts *pass = state->walk.is_in_own_channels ? &state->own : &state->others;
    bool is_new = selection_walk_count_channel(&state->walk, channel);
    pass->channels += is_new;
    if (is_new && pass->channels <= EXAMPLES_MAX)
        pass->examples[pass->channels - 1] = (struct channel){channel.type, arena_copy(&req->arena, channel.id)};
    pass->messages += found->count;
    state->walk.messages += found->count;
    state->bytes += found->bytes;
}

/* Adds one answer of a slot to the counts. */
static enum err add_counts(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct count_state *state = (struct count_state *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK) {
        const struct msg_selected *found = &answer.selected;
        for (uint32_t i = 0; i < found->channels_count; i++)
            count_channel(req, state, &found->channels[i]);
        state->held_empty_channels += found->held_empty_channels;
        state->is_user_blocked |= found->is_blocked;
        state->does_a_slot_lack_block |= !found->is_blocked && !state->walk.is_in_own_channels;

        scan->has_more_items = found->more;
        selection_walk_advance(&state->walk, found);
    }
    arena_done(&arena);
    return err;
}

/* Writes the member "example_channels": the first few channels that have matching messages. */
static void write_examples(const struct pass_counts *pass, struct buf *out)
{
    jwrite_key(out, "example_channels");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < MIN(pass->channels, EXAMPLES_MAX); i++) {
        buf_append_string(out, i == 0 ? "{" : ",{");
        jwrite_member_u64(out, "channel_type", pass->examples[i].type);
        jwrite_member_string(out, "channel_id", pass->examples[i].id);
        buf_put_u8(out, '}');
    }
    buf_put_u8(out, ']');
}

/* Replies to a count, or to the dry run of a delete, when all slots are counted. */
static void reply_counts(struct request *req)
{
    const struct count_state *state = req->state;
    struct buf *out = &req->out;
    buf_put_u8(out, '{');
    if (state->dry_run)
        jwrite_member_bool(out, "dry_run", true);
    delete_reply_write_times(out, state->walk.query.selection.since_ms, state->walk.query.selection.before_ms);
    jwrite_member_u64(out, "message_count", state->walk.messages);
    jwrite_member_u64(out, "channel_count", state->walk.channels);
    jwrite_member_u64(out, "bytes", state->bytes);
    jwrite_member_u64(out, "held_message_count", state->held_messages);
    if (state->shows_empty_channels)
        jwrite_member_u64(out, "held_empty_channel_count", state->held_empty_channels);
    unmatched_write(&state->selector, out);
    write_examples(&state->others, out);
    if (state->walk.is_in_own_channels) {
        jwrite_key(out, "own_channels");
        buf_put_u8(out, '{');
        jwrite_member_u64(out, "message_count", state->own.messages);
        jwrite_member_u64(out, "channel_count", state->own.channels);
        write_examples(&state->own, out);
        buf_put_u8(out, '}');
    }
    if (state->shows_block)
        jwrite_member_bool(out, "blocked", state->is_user_blocked);
    buf_put_u8(out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* Runs when the scan has ended. Scans the slots again for the user's own channels, unless it was given up. */
static void end_pass(struct request *req)
{
    struct count_state *state = req->state;
    if (state->scan.has_more_items || !selection_walk_enter_own_channels(&state->walk)) {
        state->finish(req);
        return;
    }
    state->scan.slot = 0;
    slot_scan_start(req);
}

/* Sets up the scan that counts the selector's messages in all slots. The caller has zeroed *state, and req->state
 * must begin with it. */
static void prepare_count(struct request *req, struct count_state *state, const struct selector *selector)
{
    state->scan = (struct slot_scan){.end_slot = node_slot_count(http_node(req->http)),
                                     .consistency = NODE_LINEARIZABLE,
                                     .items_left = 1,
                                     .build_query = build_count_query,
                                     .visit = add_counts,
                                     .finish = end_pass,
                                     .is_unbounded = true};
    state->walk.query = (struct msg_selection_query){.selection = selector->selection, .wants = MSG_SELECTED_COUNTS};
    state->walk.own_channels = selector_own_channels(selector);
    req->is_long = true; /* counting reads every message of the matching channels */
}

/* A dry run is refused as its delete would be. */
static void count_after_names(struct request *req)
{
    const struct count_state *state = req->state;
    struct why why = {.err = OK};
    if (state->dry_run && unmatched_check_strays(&state->selector, &why) != OK)
        reply_problem(req, why.err, &why);
    else
        slot_scan_start(req);
}

void selected_count_reply(struct request *req, const struct selector *selector, bool dry_run)
{
    struct count_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    prepare_count(req, state, selector);
    state->finish = reply_counts;
    state->dry_run = dry_run;
    state->walk.query.hides_expired = !dry_run;

    /* If the selector names one user, the reply also says whether that user is blocked. A block concerns all channels,
     * so a limited token does not see it. */
    state->shows_block = selection_count_users(&selector->selection) == 1 && access_is_unlimited(req);

    /* With forget_channels, a delete also removes empty channels, except those that are held. A case does that with
     * the user's own channels. */
    state->walk.own_channels.forget_channels = dry_run && selector->own_prefix.len > 0;
    state->shows_empty_channels = selector->selection.forget_channels || state->walk.own_channels.forget_channels;
    state->selector = *selector;
    unmatched_find(req, &state->selector, /* may_give_up */ false, count_after_names);
}

/* Handles POST /v1/messages:count. */
void selector_count_run(struct request *req)
{
    struct why why = {.err = OK};
    struct selector selector = {0};
    const struct jvalue *body;
    enum err err = selector_of_body(req, &body, &selector, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        selected_count_reply(req, &selector, /* dry_run */ false);
}

/* Adds the next answer to the counts. If the time is up or the slot has failed, ends the scan without an error. */
static enum err add_counts_or_give_up(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct count_state *state = (struct count_state *)scan;
    (void)why;
    state->is_valid = clock_mono_ms() < state->until_ms && add_counts(req, scan, &state->failure) == OK;
    if (!state->is_valid) {
        /* A scan stops early when its page of results is full. Pretend that it is: no room, but more items. */
        scan->items_left = 0;
        scan->has_more_items = true;
    }
    return OK;
}

void selected_count_try(struct request *req, struct count_state *state, const struct selector *selector,
                        uint64_t until_ms, request_handler *next)
{
    const struct slot_scan old_scan = state->scan;
    *state = (struct count_state){.finish = next, .until_ms = until_ms};
    prepare_count(req, state, selector);

    struct slot_scan scan = state->scan;
    scan.visit = add_counts_or_give_up;
    scan.visits_failed_slots = true;
    state->scan = old_scan;
    req->timeout_start_ms = clock_mono_ms();
    slot_scan_restart(req, &state->scan, scan);
}
