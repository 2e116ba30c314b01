/* SPDX-License-Identifier: Apache-2.0 */
/* Draws histories with every command, takes backups, journals and directories at random moments, and restores from random
 * choices of them. The last result then continues as the next cluster, and is restored again.
 *
 * The model is the state machine itself, at two points of the log: `supplier`, where the newest source with messages ends,
 * and `decider`, where the newest source ends. A restored message must be the same in both. All else is the decider's. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "past.h"

enum { CHANNELS = 7, USERS = 3, STEPS = 260, SOURCES_MAX = 12, SENDS_MAX = 4000, RESTORES = 6, EPOCHS = 2 };

/* A stored message with a client_msg_no. */
struct send {
    struct channel channel;
    struct message_body body;
    uint64_t seq, stored_index;
    uint64_t requested_index; /* of the first request that deleted or edited it; 0: none */
    bool is_stored_twice;     /* a retry came after its dedup row had expired */
};

struct run {
    struct rng rng;
    struct past *past;
    struct arena arena;
    struct channel channels[CHANNELS];
    uint64_t used_seq[CHANNELS]; /* the highest one of this cluster and of those before it */
    struct send sends[SENDS_MAX];
    uint32_t sends_count;
    struct command broadcast; /* a command for all slots, which has reached the first `reached` of them */
    uint32_t reached, serial;
    struct source sources[SOURCES_MAX];
    uint32_t sources_count;
};

static bool one_in(struct run *run, uint64_t n)
{
    return rng_below(&run->rng, n) == 0;
}

static struct bytes user_of(struct run *run, uint64_t number)
{
    return past_text(run->past, "user-%u.", (unsigned)number);
}

static struct msg_delete_jobs jobs_of(struct run *run, const struct state *state, uint32_t slot, struct bytes id)
{
    struct msg_delete_jobs ret;
    const struct msg_jobs_query query = {slot, id.len > 0 ? MSG_JOBS_WITH_IDS : MSG_JOBS_NEWEST, &id, .ids_count = 1,
                                         .below = {UINT64_MAX, 0}};
    ck_assert_ok(msg_list_delete_jobs(state->msg, &query, &run->arena, &ret, why));
    ck_assert(!ret.more);
    return ret;
}

static struct retention_rules rules_of(struct run *run, const struct state *state, uint32_t slot)
{
    struct msg_rules ret;
    ck_assert_ok(msg_get_rules(state->msg, slot, NULL, &run->arena, &ret, why));
    return ret.rules;
}

/* ---- commands ---------------------------------------------------------------------------------------- */

static struct msg_append_result append(struct run *run, uint32_t c, const struct message_body *body,
                                       const struct command_original *original)
{
    const struct command_part part = {run->channels[c], .messages = body, .originals = original, .messages_count = 1};
    struct msg_result result =
        past_apply(run->past, slot_of(part.channel), (struct command){COMMAND_APPEND, .append = {&part, 1}});
    run->used_seq[c] = MAX(run->used_seq[c], result.appends[0].last_seq);
    return result.appends[0];
}

static void draw_send(struct run *run, uint32_t c)
{
    struct message_body body = {.payload = past_text(run->past, "text %u", run->serial++),
                                .from_uid = user_of(run, rng_below(&run->rng, USERS)),
                                .expire_s = one_in(run, 5) ? 3600 : 0};
    if (!one_in(run, 3))
        body.client_msg_no = past_text(run->past, "no %u", run->serial);
    struct msg_append_result result = append(run, c, &body, NULL);
    if (result.err == OK && body.client_msg_no.len > 0)
        run->sends[run->sends_count++] =
            (struct send){run->channels[c], body, result.seq, .stored_index = result.log_index};
}

static void draw_retry(struct run *run, uint32_t c)
{
    struct send *send = run->sends_count == 0 ? NULL : &run->sends[rng_below(&run->rng, run->sends_count)];
    if (send != NULL && channel_is_equal(send->channel, run->channels[c]))
        send->is_stored_twice |= !append(run, c, &send->body, NULL).duplicate;
}

/* An import leaves a hole of deleted or of skipped seqs. */
static void draw_hole(struct run *run, uint32_t c)
{
    uint64_t last = state_page(&run->past->now, run->channels[c], &run->arena).last_seq;
    const struct command_original hole = {.seq = last + 1, .end_seq = last + 3, .is_skipped = one_in(run, 2)};
    (void)append(run, c, &(struct message_body){0}, &hole);
}

static void note_request(struct run *run, struct channel channel, struct range seqs)
{
    for (struct send *send = run->sends; send < run->sends + run->sends_count; send++)
        if (channel_is_equal(send->channel, channel) && send->seq >= seqs.start && send->seq <= seqs.end &&
            send->requested_index == 0)
            send->requested_index = run->past->logs[slot_of(channel)].last.index;
}

/* request: empty for an expiry. */
static void delete_range(struct run *run, struct channel channel, struct range seqs, struct bytes request)
{
    const struct delete_origin origin = {request, bytes_of_string(request.len > 0 ? "op" : DELETE_OPERATOR_RETENTION),
                                         .reason = bytes_of_string("why")};
    (void)past_apply(run->past, slot_of(channel),
                     (struct command){COMMAND_DELETE, COMMAND_CLAMP | (one_in(run, 4) ? COMMAND_ERASE : 0),
                                      .delete_ = {channel, &seqs, 1, .origin = origin}});
    if (request.len > 0)
        note_request(run, channel, seqs);
}

static const struct msg_message *any_message(struct run *run, uint32_t c)
{
    struct msg_page page = state_page(&run->past->now, run->channels[c], &run->arena);
    return page.messages_count == 0 ? NULL : &page.messages[rng_below(&run->rng, page.messages_count)];
}

static void draw_delete(struct run *run, uint32_t c)
{
    const struct msg_message *message = any_message(run, c);
    if (message != NULL)
        delete_range(run, run->channels[c], (struct range){message->seq, message->seq + rng_below(&run->rng, 3)},
                     one_in(run, 3) ? BYTES_NONE : bytes_of_string("request"));
}

static void draw_edit(struct run *run, uint32_t c)
{
    const struct msg_message *message = any_message(run, c);
    if (message == NULL)
        return;
    const struct command_edit edit = {run->channels[c], message->seq, message_version(&message->body),
                                      .payload = past_text(run->past, "edited text %u", run->serial++)};
    if (past_apply(run->past, slot_of(edit.channel), (struct command){COMMAND_EDIT, .edit = edit}).edited.err == OK)
        note_request(run, edit.channel, (struct range){edit.seq, edit.seq});
}

static void draw_forget(struct run *run, uint32_t c)
{
    struct channel channel = run->channels[c];
    const struct msg_forgets_query query = {slot_of(channel), selection_of_channel(channel), .below_index = UINT64_MAX};
    struct msg_forgets plan;
    delete_range(run, channel, (struct range){1, INT64_MAX}, bytes_of_string("request"));
    ck_assert_ok(msg_plan_forgets(run->past->now.msg, &query, &run->arena, &plan, why));
    for (uint32_t i = 0; i < plan.count; i++)
        (void)past_apply(run->past, query.slot, (struct command){COMMAND_FORGET, .forget = plan.commands[i]});
}

static void draw_limits(struct run *run, uint32_t c)
{
    const struct command_set_retention limits = {run->channels[c], .max_messages = rng_below(&run->rng, 3) * 1000};
    (void)past_apply(run->past, slot_of(limits.channel),
                     (struct command){COMMAND_SET_RETENTION, .set_retention = limits});
}

/* The commands that concern a whole slot. */
static void draw_upkeep(struct run *run, uint32_t c)
{
    uint32_t slot = slot_of(run->channels[c]);
    uint64_t last = run->past->logs[slot].last.index;
    const struct command_ttl ttl = {run->channels[c], 1, 1};
    struct members table = {.replica_count = 1};
    struct buf encoded = BUF_INIT;
    members_insert(&table, 1)->state = MEMBERS_ACTIVE;
    members_encode(&encoded, &table);
    const struct command commands[] = {
        {COMMAND_DEDUP_GENERATION, .dedup_generation.window_ms = 8000},
        {COMMAND_RAISE_FLOOR, .raise_floor.floor = last - rng_below(&run->rng, MIN(last, 20))},
        {COMMAND_CHECK, .check.id = 1},
        {COMMAND_DROP_TTLS, .drop_ttls = {&ttl, 1}},
        {COMMAND_CONSUMER, .consumer = {.stated.name = past_text(run->past, "c%u", c),
                                        .action = one_in(run, 3) ? CONSUMER_REMOVE : CONSUMER_CREATE}},
        {COMMAND_MEMBERS, .members = {0, buf_bytes(&encoded)}}};
    struct command command = commands[rng_below(&run->rng, ARRAY_LEN(commands))];
    (void)past_apply(run->past, command.kind == COMMAND_CONSUMER || command.kind == COMMAND_MEMBERS ? 0 : slot,
                     command);
    members_done(&table);
    buf_done(&encoded);
}

static struct command new_broadcast(struct run *run)
{
    struct msg_delete_jobs jobs = jobs_of(run, &run->past->now, 0, BYTES_NONE);
    struct command ret = {COMMAND_DELETE_JOB, .delete_job.step = DELETE_JOB_BEGIN};
    struct command_delete_job *job = &ret.delete_job;
    job->selection.from_uid = user_of(run, rng_below(&run->rng, USERS));
    if (one_in(run, 4)) {
        struct retention_rule *rule = arena_alloc(&run->past->arena, sizeof(*rule));
        *rule = (struct retention_rule){bytes_of_string("rule"), .limits.max_messages = 1000 + run->serial++};
        uint64_t revision = rules_of(run, &run->past->now, 0).revision + 1;
        return (struct command){COMMAND_RULES, .rules = {{revision, .items = rule, .count = 1}, .is_copy = true}};
    } else if (one_in(run, 3)) {
        job->step = DELETE_JOB_UNBLOCK;
    } else if (one_in(run, 4) && jobs.count > 0) {
        *job = (struct command_delete_job){DELETE_JOB_CANCEL,
                                           .job = arena_copy(&run->past->arena, jobs.items[jobs.count - 1].job)};
    } else {
        job->job = past_text(run->past, "job %u", run->serial++);
        job->blocks = one_in(run, 2);
    }
    return ret;
}

/* Jobs, blocks and rules reach one slot after another. */
static void draw_broadcast(struct run *run, uint32_t c)
{
    (void)c;
    if (run->reached == 0)
        run->broadcast = new_broadcast(run);
    (void)past_apply(run->past, run->reached, run->broadcast);
    run->reached = (run->reached + 1) % SLOTS;
}

/* Carries out the oldest running job of a slot. */
static void draw_job(struct run *run, uint32_t c)
{
    uint32_t slot = slot_of(run->channels[c]);
    struct msg_delete_jobs jobs = jobs_of(run, &run->past->now, slot, BYTES_NONE);
    const struct msg_delete_job *job = jobs.items;
    while (job < jobs.items + jobs.count && job->state != DELETE_JOB_RUNNING)
        job++;
    if (job == jobs.items + jobs.count)
        return;
    for (const struct channel *channel = run->channels; channel < run->channels + CHANNELS; channel++) {
        struct msg_page page = state_page(&run->past->now, *channel, &run->arena);
        for (const struct msg_message *one = page.messages; one < page.messages + page.messages_count; one++)
            if (slot_of(*channel) == slot && bytes_is_equal(one->body.from_uid, job->selection.from_uid) &&
                message_id_log_index(one->message_id) < job->log_index)
                delete_range(run, *channel, (struct range){one->seq, one->seq}, job->job);
    }
    (void)past_apply(run->past, slot,
                     (struct command){COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_END, .job = job->job}});
}

static void draw_election(struct run *run, uint32_t c)
{
    past_new_term(run->past, slot_of(run->channels[c]));
}

/* ---- sources ----------------------------------------------------------------------------------------- */

/* The node has stored a send that the next leader replaces. */
static void add_stale_entry(struct run *run, uint32_t slot, struct holding *holding)
{
    const struct message_body body = {.payload = bytes_of_string("stale"), .from_uid = bytes_of_string("ghost")};
    const struct command_part part = {run->channels[slot], .messages = &body, .messages_count = 1};
    struct blob *command =
        command_encode(&(struct command){COMMAND_APPEND, 0, run->past->time_ms, .append = {&part, 1}});
    holding->stale = arena_copy(&run->past->arena, blob_bytes(command));
    holding->last = run->past->logs[slot].last;
    holding->last.index++;
    blob_unref(command);
    past_new_term(run->past, slot);
}

static void draw_directory(struct run *run, struct source *directory)
{
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        const struct past_log *log = &run->past->logs[slot];
        struct holding *holding = &directory->slots[slot];
        uint64_t last = one_in(run, 3) ? rng_between(&run->rng, log->base.index + 1, log->last.index) : log->last.index;
        holding->is_whole = !one_in(run, 6);
        holding->last = past_pos(run->past, slot, last);
        holding->committed = last - rng_below(&run->rng, MIN(last - log->base.index, 4));
        holding->applied = rng_between(&run->rng, log->base.index, holding->committed);
        if (one_in(run, 3))
            add_stale_entry(run, slot, holding);
    }
    past_make_directory(run->past, directory);
    directory->slots_done = SLOTS;
}

/* Begins a source, or adds a slot to a snapshot. */
static void draw_source(struct run *run, uint32_t c)
{
    struct source *source = run->sources;
    (void)c;
    while (source < run->sources + run->sources_count && (source->slots_done == SLOTS || one_in(run, 4)))
        source++;
    if (source == run->sources + SOURCES_MAX)
        return;
    if (source == run->sources + run->sources_count)
        run->sources[run->sources_count++] = (struct source){.kind = rng_below(&run->rng, 3)};
    if (source->kind == DIRECTORY)
        draw_directory(run, source);
    else
        past_add_slot(run->past, source, one_in(run, 5));
}

static void draw_history(struct run *run)
{
    static const struct {
        unsigned weight;
        void (*draw)(struct run *run, uint32_t channel);
    } kinds[] = {{40, draw_send}, {3, draw_retry},      {1, draw_hole},     {9, draw_delete},
                 {6, draw_edit},  {3, draw_forget},     {3, draw_limits},   {7, draw_upkeep},
                 {5, draw_job},   {10, draw_broadcast}, {2, draw_election}, {11, draw_source}};
    for (unsigned step = 0; step < STEPS; step++) {
        uint64_t drawn = rng_below(&run->rng, 100), kind = 0;
        for (; drawn >= kinds[kind].weight; kind++)
            drawn -= kinds[kind].weight;
        kinds[kind].draw(run, (uint32_t)rng_below(&run->rng, CHANNELS));
        arena_clear(&run->arena);
    }
    for (struct source *source = run->sources; source < run->sources + run->sources_count; source++)
        while (source->slots_done < SLOTS)
            past_add_slot(run->past, source, false);
}

/* ---- what a restore must give -------------------------------------------------------------------------- */

struct expected {
    uint64_t supplied[SLOTS], decided[SLOTS]; /* log indexes */
    bool has_messages[SLOTS], has_source[SLOTS], has_stale[SLOTS];
    struct state supplier, decider, result;
};

static bool is_newer(struct raft_pos a, struct raft_pos b)
{
    return a.term != b.term ? a.term > b.term : a.index > b.index;
}

static void expect_slot(const struct run *run, const struct source *const *chosen, uint32_t count, uint32_t slot,
                        struct expected *ret)
{
    struct holding newest[3] = {{0}};
    for (uint32_t i = 0; i < count; i++) {
        const struct holding *holding = &chosen[i]->slots[slot], *best = &newest[chosen[i]->kind];
        if (holding->is_whole && (is_newer(holding->last, best->last) ||
                                  (!is_newer(best->last, holding->last) && holding->committed > best->committed)))
            newest[chosen[i]->kind] = *holding;
    }
    struct holding supplier = newest[DIRECTORY];
    if (supplier.is_whole && newest[JOURNAL].last.term > supplier.last.term)
        supplier = (struct holding){true, .last = past_pos(run->past, slot, supplier.committed)};
    if (!is_newer(supplier.last, newest[BACKUP].last))
        supplier = newest[BACKUP];
    ret->has_messages[slot] = supplier.is_whole;
    ret->has_source[slot] = supplier.is_whole || newest[JOURNAL].is_whole;
    ret->has_stale[slot] = supplier.stale.len > 0;
    ret->supplied[slot] = supplier.last.index - ret->has_stale[slot];
    ret->decided[slot] = MAX(ret->supplied[slot], newest[JOURNAL].last.index);
}

static const struct msg_message *find_seq(const struct msg_page *page, uint64_t seq)
{
    for (uint32_t i = 0; i < page->messages_count; i++)
        if (page->messages[i].seq == seq)
            return &page->messages[i];
    return NULL;
}

static struct msg_channel figures_of(struct run *run, const struct state *state, struct channel channel)
{
    struct msg_channel ret;
    ck_assert_ok(msg_get_channel(state->msg, channel, &run->arena, &ret, why));
    return ret;
}

static void check_channel(struct run *run, const struct expected *want, struct channel channel)
{
    uint32_t slot = slot_of(channel), kept = 0, replaced = 0;
    struct msg_page supplied = state_page(&want->supplier, channel, &run->arena);
    struct msg_page decided = state_page(&want->decider, channel, &run->arena);
    struct msg_page got = state_page(&want->result, channel, &run->arena);
    uint64_t bytes = 0;
    for (uint32_t i = 0; want->has_messages[slot] && i < supplied.messages_count; i++) {
        const struct msg_message *old = &supplied.messages[i], *new = find_seq(&decided, old->seq);
        replaced += new != NULL &&new->body.edits != old->body.edits;
        if (new == NULL || new->body.edits != old->body.edits)
            continue;
        const struct msg_message *one = find_seq(&got, old->seq);
        ck_assert_msg(one != NULL, "seq %" PRIu64 " is missing", old->seq);
        ck_assert(one->message_id == old->message_id && one->timestamp_ms == old->timestamp_ms);
        ck_assert(one->body.edits == old->body.edits && bytes_is_equal(one->body.payload, old->body.payload));
        kept++;
        bytes += one->body.payload.len;
    }
    if (want->has_stale[slot] && channel_is_equal(channel, run->channels[slot])) {
        ck_assert_uint_eq(got.messages_count, kept + 1);
        return;
    }
    ck_assert_msg(got.messages_count == kept, "%u messages instead of %u", got.messages_count, kept);
    if (!want->has_source[slot])
        return;
    struct msg_channel figures = figures_of(run, &want->result, channel),
                       model = figures_of(run, &want->decider, channel);
    ck_assert_uint_eq(figures.bytes, bytes);
    ck_assert_uint_eq(figures.deleted_count, model.deleted_count + replaced);
    ck_assert_uint_eq(figures.created_ms, model.created_ms);
    ck_assert_uint_eq(figures.retention_max_messages, model.retention_max_messages);
    ck_assert(state_has_text(&want->result, slot, channel.id) == state_has_text(&want->decider, slot, channel.id));
}

/* The sum of the hashes of the rows of users, of the records of requested deletes, and of the consumers. */
static struct hash128 sum_of_state(const struct state *state, uint32_t slot)
{
    struct hash128 sum = {0};
    struct store_iter *iter = store_iter_user_channels(state->store, NULL, slot, BYTES_NONE, (struct channel){0});
    for (struct bytes user; store_iter_next(iter);) {
        const struct row_user_channel *row = store_iter_user_channel_row(iter, &user);
        sum = hash128_add(sum, row_user_channel_hash(slot, store_iter_channel(iter), user, row));
    }
    ck_assert_int_eq(store_iter_done(iter), OK);
    iter = store_iter_delete_log(state->store, NULL, slot, NULL, 0, UINT64_MAX);
    while (store_iter_next(iter))
        if (store_iter_delete_record(iter)->origin.request_id.len > 0)
            sum = hash128_add(sum, row_delete_record_hash(slot, store_iter_delete_record(iter)));
    ck_assert_int_eq(store_iter_done(iter), OK);
    struct store_value value;
    struct bytes consumers;
    store_value_init(&value);
    if (store_get_slot_value(state->store, NULL, slot, STORE_SLOT_CONSUMERS, &value, &consumers) == OK)
        sum = hash128_add(sum, hash128_of(consumers, 0));
    store_value_done(&value);
    return sum;
}

/* A job of any slot is in all slots, and blocks only if no slot has seen the end of its block. */
static void check_job(struct run *run, const struct expected *want, struct bytes id)
{
    bool blocks = true, is_cancelled = false, runs = false;
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        struct msg_delete_jobs known = jobs_of(run, &want->decider, slot, id);
        if (!want->has_source[slot] || known.count == 0)
            continue;
        blocks &= known.items[0].blocks;
        is_cancelled |= known.items[0].state == DELETE_JOB_CANCELLED;
        runs |= known.items[0].state == DELETE_JOB_RUNNING;
    }
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        struct msg_delete_jobs known = jobs_of(run, &want->decider, slot, id),
                               got = jobs_of(run, &want->result, slot, id);
        bool was_done = want->has_source[slot] && known.count == 1 && known.items[0].state == DELETE_JOB_DONE;
        if (got.count == 0 && known.count == 0 && run->past->logs[slot].base.index > 0)
            continue; /* the job can be of the earlier cluster, and too old: see an_old_job_does_not_begin_again */
        ck_assert_msg(got.count == 1, "slot %u lacks a job", slot);
        const struct msg_delete_job *job = &got.items[0];
        ck_assert(job->blocks == blocks && (job->state == DELETE_JOB_DONE) == was_done);
        ck_assert(was_done || !(runs || is_cancelled) || (job->state == DELETE_JOB_CANCELLED) == is_cancelled);
        ck_assert((job->selection.from_uid.len > 0) == (job->state == DELETE_JOB_RUNNING || blocks));
    }
}

static void check_slots(struct run *run, const struct expected *want, const struct restore_plan *plan)
{
    uint64_t revision = 0;
    uint32_t missing = 0;
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        const struct past_log *log = &run->past->logs[slot];
        missing += !want->has_messages[slot];
        if (!want->has_source[slot])
            continue;
        revision = MAX(revision, rules_of(run, &want->decider, slot).revision);
        ck_assert(want->has_stale[slot] ||
                  hash128_is_equal(sum_of_state(&want->result, slot), sum_of_state(&want->decider, slot)));
        struct msg_delete_jobs jobs = jobs_of(run, &want->decider, slot, BYTES_NONE);
        for (uint32_t i = 0; i < jobs.count; i++)
            check_job(run, want, jobs.items[i].job);
        if (want->has_messages[slot] &&
            want->decided[slot] < log->last.index) /* the first entry that it does not know */
            ck_assert_uint_le(plan->known.deletes_ms, log->entries[want->decided[slot] - log->base.index].time_ms);
        if (want->has_messages[slot] && want->supplied[slot] < log->last.index)
            ck_assert_uint_le(plan->known.messages_ms, log->entries[want->supplied[slot] - log->base.index].time_ms);
    }
    ck_assert_uint_eq(plan->missing_count, missing);
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_eq(rules_of(run, &want->result, slot).revision, revision);
}

/* A retry stores a message again only if its dedup row has expired, or if the message is lost. The retry of an expired
 * message that no source had may do either. */
static void check_retry(const struct expected *want, const struct send *send)
{
    uint32_t slot = slot_of(send->channel);
    if (send->is_stored_twice || send->stored_index > want->decided[slot] || !want->has_source[slot])
        return;
    struct msg_append_result model = state_send(&want->decider, send->channel, send->body);
    struct msg_append_result got = state_send(&want->result, send->channel, send->body);
    bool was_supplied = want->has_messages[slot] && send->stored_index <= want->supplied[slot];
    bool was_requested = send->requested_index != 0 && send->requested_index <= want->decided[slot];
    ck_assert(got.err == OK || got.err == ERR_USER_BLOCKED);
    if (model.duplicate && (was_supplied || was_requested))
        ck_assert_msg(got.duplicate && got.seq == send->seq && got.deleted >= model.deleted, "a retry is stored again");
    else if (!model.duplicate || !model.deleted)
        ck_assert_msg(!got.duplicate, "a retry is not stored");
}

static void check_new_messages(const struct run *run, const struct expected *want)
{
    for (uint32_t c = 0; c < CHANNELS; c++) {
        uint32_t slot = slot_of(run->channels[c]);
        struct msg_append_result got = state_send(&want->result, run->channels[c], (struct message_body){0});
        bool is_in_margin = run->past->logs[slot].base.index == 0; /* otherwise each forget adds the old base */
        ck_assert_msg(got.seq > run->used_seq[c] || !is_in_margin, "seq %" PRIu64 " is used again", got.seq);
        ck_assert(got.log_index > run->past->logs[slot].last.index || !want->has_source[slot]);
    }
}

/* Returns the restored disk. */
static struct memdisk *check_restore(struct run *run)
{
    const struct source *chosen[SOURCES_MAX];
    struct expected want;
    struct memrestore restore;
    uint32_t count = (uint32_t)rng_between(&run->rng, 1, 4);
    for (uint32_t i = 0; i < count; i++) {
        chosen[i] = &run->sources[rng_below(&run->rng, run->sources_count)];
        for (uint32_t k = 0; k < i; k++)
            count = chosen[k] == chosen[i] ? i : count;
    }
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        expect_slot(run, chosen, count, slot, &want);
    ck_assert_msg(past_restore(run->past, chosen, count, &restore) == OK, "%s", restore.why.text);
    ck_assert_ptr_null(strstr(buf_string(&restore.warnings), "is not used"));
    ck_assert_ptr_null(strstr(buf_string(&restore.warnings), "damaged"));
    want.supplier = past_state_at(run->past, want.supplied);
    want.decider = past_state_at(run->past, want.decided);
    want.result = state_open(memdisk_clone(restore.disk));
    for (uint32_t c = 0; c < CHANNELS; c++)
        check_channel(run, &want, run->channels[c]);
    check_slots(run, &want, &restore.plan);
    for (uint32_t i = 0; i < run->sends_count; i++)
        check_retry(&want, &run->sends[i]);
    check_new_messages(run, &want);
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        struct msg_check check;
        ck_assert_ok(msg_recompute(want.result.msg, slot, &check, why));
        ck_assert_msg(check.is_consistent && hash128_is_equal(check.stored, check.recomputed), "%s",
                      check.inconsistency);
    }
    struct memdisk *ret = memdisk_clone(restore.disk);
    state_close(&want.supplier);
    state_close(&want.decider);
    state_close(&want.result);
    memrestore_done(&restore);
    arena_clear(&run->arena);
    return ret;
}

static void run_seed(uint64_t seed)
{
    struct run *run = alloc_zero(sizeof(*run));
    struct memdisk *restored = NULL;
    struct cluster_identity cluster = {{1}, .began_ms = 1000};
    run->rng = rng_of(seed);
    arena_init(&run->arena);
    for (int epoch = 0; epoch < EPOCHS; epoch++, cluster.id[0]++) {
        run->past = past_new(restored, cluster);
        run->sends_count = run->sources_count = run->reached = 0;
        for (uint32_t c = 0; c < CHANNELS; c++)
            run->channels[c] =
                past_channel(run->past, (const char[]){'r', 'o', 'o', 'm', (char)('a' + c), 0}, c % SLOTS);
        draw_history(run);
        restored = NULL;
        for (int i = 0; i < RESTORES && run->sources_count > 0; i++) {
            memdisk_free(restored);
            restored = check_restore(run);
        }
        for (uint32_t i = 0; i < run->sources_count; i++)
            source_done(&run->sources[i]);
        cluster.began_ms = run->past->time_ms;
        past_free(run->past);
    }
    memdisk_free(restored);
    arena_done(&run->arena);
    free(run);
}

START_TEST(restores_match_the_model)
{
    const char *only = getenv("SEED");
    if (only != NULL)
        run_seed(strtoull(only, NULL, 10));
    for (uint64_t seed = 1; only == NULL && seed <= unit_rounds(30); seed++)
        run_seed(seed);
}
END_TEST

Suite *suite_model(void)
{
    return UNIT_SUITE("model", 120, restores_match_the_model);
}
