/* SPDX-License-Identifier: Apache-2.0 */
/* Draws histories with every command, takes full and differential backups and directories at random moments, and restores
 * from random choices of them. Some restores get a damaged file. The last result
 * then continues as the next cluster, and is restored again.
 *
 * The model is the state machine itself. The result must be its state where the newest source ends, without the messages
 * that no source covers. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "past.h"

enum { CHANNELS = 7, USERS = 3, STEPS = 260, SOURCES_MAX = 12, SENDS_MAX = 4000, RESTORES = 8, EPOCHS = 3 };

/* A stored message with a client_msg_no. */
struct send {
    struct channel channel;
    struct message_body body;
    uint64_t seq, stored_index;
    bool is_stored_twice; /* a retry came after its dedup row had expired */
};

/* A delete or an edit that has a record. */
struct removal {
    struct channel channel;
    struct range seqs;
    uint64_t index;
};

struct run {
    struct rng rng;
    struct past *past;
    struct arena arena;
    struct channel channels[CHANNELS];
    uint64_t used_seq[CHANNELS]; /* the highest one of this cluster and of those before it */
    struct send sends[SENDS_MAX];
    uint32_t sends_count;
    struct removal removals[SENDS_MAX];
    uint32_t removals_count;
    struct command broadcast; /* a command for all slots, which has reached the first `reached` of them */
    uint32_t reached, serial;
    struct source sources[SOURCES_MAX];
    uint32_t sources_count;
};

/* How often the restores have met the cases that the test is about. */
static struct {
    uint32_t complete, lossy, outdated, without_old_records;
} met;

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

/* Notes the last entry of the channel's slot, and returns its index. */
static uint64_t note_removal(struct run *run, struct channel channel, struct range seqs)
{
    uint64_t index = run->past->logs[slot_of(channel)].last.index;
    run->removals[run->removals_count++] = (struct removal){channel, seqs, index};
    return index;
}

/* request: empty for an expiry. previous_index: of the first part of the request, or 0. Returns the index of the record,
 * or 0 if there is none. */
static uint64_t delete_part(struct run *run, struct channel channel, struct range seqs, struct bytes request,
                            uint64_t previous_index)
{
    const struct delete_origin origin = {request, bytes_of_string(request.len > 0 ? "op" : DELETE_OPERATOR_RETENTION),
                                         .reason = bytes_of_string("why"), .previous_index = previous_index};
    struct msg_result result =
        past_apply(run->past, slot_of(channel),
                   (struct command){COMMAND_DELETE, COMMAND_CLAMP | (one_in(run, 4) ? COMMAND_ERASE : 0),
                                    .delete_ = {channel, &seqs, 1, .origin = origin}});
    seqs.end = result.deleted.end_seq;
    return result.deleted.logged ? note_removal(run, channel, seqs) : 0;
}

static void delete_range(struct run *run, struct channel channel, struct range seqs, struct bytes request)
{
    (void)delete_part(run, channel, seqs, request, 0);
}

static const struct msg_message *any_message(struct run *run, uint32_t c)
{
    struct msg_page page = state_page(&run->past->now, run->channels[c], &run->arena);
    return page.messages_count == 0 ? NULL : &page.messages[rng_below(&run->rng, page.messages_count)];
}

static void draw_delete(struct run *run, uint32_t c)
{
    const struct msg_message *message = any_message(run, c);
    if (message == NULL)
        return;
    struct bytes request = one_in(run, 3) ? BYTES_NONE : bytes_of_string("request");
    uint64_t start = message->seq - rng_below(&run->rng, MIN(message->seq, 3)); /* it may overlap an earlier delete */
    struct range seqs = {start, message->seq + rng_below(&run->rng, 3)};
    uint64_t index = delete_part(run, run->channels[c], seqs, request, 0);
    if (request.len > 0 && one_in(run, 3))
        (void)delete_part(run, run->channels[c], (struct range){seqs.end + 2, seqs.end + 3}, request, index);
}

static void draw_edit(struct run *run, uint32_t c)
{
    const struct msg_message *message = any_message(run, c);
    if (message == NULL)
        return;
    const struct command_edit edit = {run->channels[c], message->seq, message_version(&message->body),
                                      .payload = past_text(run->past, "edited text %u", run->serial++)};
    if (past_apply(run->past, slot_of(edit.channel), (struct command){COMMAND_EDIT, .edit = edit}).edited.err == OK)
        (void)note_removal(run, edit.channel, (struct range){edit.seq, edit.seq});
}

/* Forgets a channel if it is empty. job: empty if no job does that. */
static void forget(struct run *run, struct channel channel, struct bytes job)
{
    const struct msg_forgets_query query = {slot_of(channel), selection_of_channel(channel), .below_index = UINT64_MAX};
    struct range all = {1, state_page(&run->past->now, channel, &run->arena).last_seq};
    struct msg_forgets plan;
    ck_assert_ok(msg_plan_forgets(run->past->now.msg, &query, &run->arena, &plan, why));
    for (uint32_t i = 0; i < plan.count; i++) {
        struct command command = {COMMAND_FORGET, .forget = plan.commands[i]};
        command.forget.origin.request_id = job;
        if (past_apply(run->past, query.slot, command).deleted.logged)
            (void)note_removal(run, channel, all);
    }
}

static void draw_forget(struct run *run, uint32_t c)
{
    delete_range(run, run->channels[c], (struct range){1, INT64_MAX}, bytes_of_string("request"));
    forget(run, run->channels[c], BYTES_NONE);
}

static void draw_limits(struct run *run, uint32_t c)
{
    const struct command_set_retention limits = {run->channels[c],
                                                 .limits.own.max_messages = rng_below(&run->rng, 3) * 1000};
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
        {COMMAND_RAISE_FLOOR, .raise_floor.floor = last - rng_below(&run->rng, MIN(last, 120))},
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
        if (slot_of(*channel) == slot && page.messages_count > 0 && one_in(run, 2))
            forget(run, *channel, job->job);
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

static struct source new_source(struct run *run)
{
    const struct source *full = NULL;
    if (one_in(run, 4))
        return (struct source){.kind = DIRECTORY};
    for (const struct source *source = run->sources; source < run->sources + run->sources_count; source++)
        if (source->kind == FULL && source->slots_done == SLOTS && !one_in(run, 3))
            full = source;
    return past_begin_backup(full);
}

/* Begins a source, or adds a slot to a backup. */
static void draw_source(struct run *run, uint32_t c)
{
    struct source *source = run->sources;
    (void)c;
    while (source < run->sources + run->sources_count && (source->slots_done == SLOTS || one_in(run, 4)))
        source++;
    if (source == run->sources + SOURCES_MAX)
        return;
    if (source == run->sources + run->sources_count) {
        *source = new_source(run);
        run->sources_count++;
    }
    if (source->kind == DIRECTORY)
        draw_directory(run, source);
    else
        past_add_slot(run->past, source, one_in(run, 10));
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

/* A source of a slot has the messages that were stored or edited in (since, pos.index]. */
struct offer {
    uint64_t since;
    struct raft_pos pos, first; /* as in struct holding */
    bool is_directory, has_stale;
};

struct expected_slot {
    struct offer offers[SOURCES_MAX];
    uint32_t offers_count;
    const struct offer *decider; /* NULL: the slot has no source */
    uint64_t decided;            /* the last log index of the decider that the cluster has committed */
    bool is_exact;               /* no stale entry and no repeated slot that is newer than the decider takes part */
    bool has_base;               /* the sources cover all log indexes */
    struct raft_pos damaged;     /* the position of a damaged source; zero: none */
};

struct expected {
    const struct source *sources[SOURCES_MAX];
    uint32_t sources_count;
    struct source damaged; /* a copy of one of the sources with a flipped bit, or zero */
    struct expected_slot slots[SLOTS];
    struct state decider, result;
    struct memrestore restore;
};

static bool is_newer(struct raft_pos a, struct raft_pos b)
{
    return a.term != b.term ? a.term > b.term : a.index > b.index;
}

static void choose_sources(struct run *run, struct expected *want)
{
    uint64_t rarity = rng_between(&run->rng, 1, 4);
    for (uint32_t i = 0, first = (uint32_t)rng_below(&run->rng, run->sources_count); i < run->sources_count; i++)
        if (i == 0 || one_in(run, rarity))
            want->sources[want->sources_count++] = &run->sources[(first + i) % run->sources_count];
}

/* Flips a bit in one slot of a backup, before its END frame, so that all its rows are lost. */
static void draw_damage(struct run *run, struct expected *want)
{
    uint32_t slot = (uint32_t)rng_below(&run->rng, SLOTS);
    const struct source **source = &want->sources[rng_below(&run->rng, want->sources_count)];
    const struct holding *holding = &(*source)->slots[slot];
    bool is_repeated = holding->start != (slot == 0 ? 0 : holding[-1].end);
    if ((*source)->kind == DIRECTORY || is_repeated)
        return;

    want->damaged = **source;
    want->damaged.bytes = (struct buf)BUF_INIT;
    buf_append_bytes(&want->damaged.bytes, buf_bytes(&(*source)->bytes));
    size_t end = holding->end - 4;
    while (memcmp(want->damaged.bytes.data + end, "LSNP", 4) != 0)
        end--;
    want->damaged.bytes.data[rng_between(&run->rng, holding->start, end - 1)] ^= 1 << rng_below(&run->rng, 8);
    want->damaged.slots[slot].is_whole = false;
    want->slots[slot].damaged = holding->last;
    *source = &want->damaged;
}

/* Of the directories, only the one with the newest log counts. Returns false if it is unclear how much of that log does. */
static bool add_directory(const struct run *run, const struct expected *want, uint32_t slot, struct expected_slot *ret)
{
    struct holding newest = {0};
    uint64_t term = 0;
    for (uint32_t i = 0; i < want->sources_count; i++) {
        const struct holding *holding = &want->sources[i]->slots[slot];
        bool knows_more = !is_newer(newest.last, holding->last) && holding->committed > newest.committed;
        if (want->sources[i]->kind != DIRECTORY)
            term = MAX(term, holding->is_whole ? holding->first.term : 0);
        else if (holding->is_whole && (is_newer(holding->last, newest.last) || knows_more))
            newest = *holding;
    }
    bool is_cut = term > newest.last.term;
    if (!newest.is_whole)
        return true;

    struct raft_pos end = is_cut ? past_pos(run->past, slot, newest.committed) : newest.last;
    ret->offers[ret->offers_count++] = (struct offer){0, end, end, true, !is_cut && newest.stale.len > 0};
    return is_cut ||
           ret->damaged.term <= newest.last.term; /* the damage may or may not have hit the term of that file */
}

static void expect_slot(const struct run *run, struct expected *want, uint32_t slot)
{
    struct expected_slot *ret = &want->slots[slot];
    for (uint32_t i = 0; i < want->sources_count; i++) {
        const struct holding *holding = &want->sources[i]->slots[slot];
        if (want->sources[i]->kind != DIRECTORY && holding->is_whole)
            ret->offers[ret->offers_count++] =
                (struct offer){holding->since, holding->last, holding->first, false, false};
    }
    bool is_clear = add_directory(run, want, slot, ret);
    for (const struct offer *offer = ret->offers; offer < ret->offers + ret->offers_count; offer++)
        if (ret->decider == NULL || is_newer(offer->first, ret->decider->first))
            ret->decider = offer;
    if (ret->decider == NULL)
        return;
    ret->decided = ret->decider->pos.index - ret->decider->has_stale;
    ret->is_exact = is_clear && !ret->decider->has_stale;
    uint64_t covered = 0;
    for (uint32_t round = 0; round < ret->offers_count; round++)
        for (const struct offer *offer = ret->offers; offer < ret->offers + ret->offers_count; offer++) {
            bool is_rival = offer != ret->decider && !is_newer(ret->decider->first, offer->first) &&
                            is_newer(ret->decider->pos, offer->pos); /* either may be read first */
            ret->is_exact &= !is_newer(offer->pos, ret->decider->pos) && !is_rival;
            if (offer->since <= covered)
                covered = MAX(covered, offer->pos.index);
        }
    ret->has_base = covered >= ret->decided;
}

static bool is_covered(const struct expected_slot *slot, uint64_t index)
{
    for (const struct offer *offer = slot->offers; offer < slot->offers + slot->offers_count; offer++)
        if (offer->since < index && index <= offer->pos.index)
            return true;
    return false;
}

/* Returns the log index at which a message of the state was stored or last edited. */
static uint64_t version_index(const struct state *state, struct channel channel, uint64_t seq)
{
    struct store_value value;
    struct row_message row;
    store_value_init(&value);
    ck_assert_int_eq(store_get_message(state->store, NULL, slot_of(channel), channel, seq, &value, &row), OK);
    store_value_done(&value);
    return MAX(row.edit.log_index, message_id_log_index(row.message_id));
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
    ck_assert_ok(msg_get_channel(state->msg, channel, (struct hiding){0}, &run->arena, &ret, why));
    return ret;
}

static void check_message(const struct msg_page *got, const struct msg_message *model)
{
    const struct msg_message *one = find_seq(got, model->seq);
    ck_assert_msg(one != NULL, "seq %" PRIu64 " is missing", model->seq);
    ck_assert(one->message_id == model->message_id && one->timestamp_ms == model->timestamp_ms);
    ck_assert(one->body.edits == model->body.edits && bytes_is_equal(one->body.payload, model->body.payload));
}

/* ---- the result -------------------------------------------------------------------------------------- */

static uint64_t listed_as_lost(const struct restore_report *report, struct channel channel)
{
    for (uint32_t i = 0; i < report->lost_count; i++)
        if (channel_is_equal(report->lost[i].channel, channel))
            return report->lost[i].count;
    return 0;
}

/* Without an exact model: the result has no message that was gone where any of its backups ends. */
static void check_deleted_stay_deleted(struct run *run, const struct expected *want, struct channel channel)
{
    const struct expected_slot *slot = &want->slots[slot_of(channel)];
    struct msg_page got = state_page(&want->result, channel, &run->arena);
    uint64_t known = 0;
    for (const struct offer *offer = slot->offers; offer < slot->offers + slot->offers_count; offer++)
        known = MAX(known, offer->is_directory ? 0 : offer->pos.index);
    for (const struct removal *one = run->removals; one < run->removals + run->removals_count; one++)
        if (channel_is_equal(one->channel, channel) && one->index <= known)
            for (const struct msg_message *at = got.messages; at < got.messages + got.messages_count; at++)
                ck_assert(at->seq < one->seqs.start || at->seq > one->seqs.end ||
                          version_index(&want->result, channel, at->seq) >= one->index);
}

static void check_channel(struct run *run, struct expected *want, struct channel channel)
{
    uint32_t slot = slot_of(channel), kept = 0;
    struct msg_page decided = state_page(&want->decider, channel, &run->arena);
    struct msg_page got = state_page(&want->result, channel, &run->arena);
    uint64_t bytes = 0;
    for (const struct msg_message *one = decided.messages; one < decided.messages + decided.messages_count; one++) {
        if (!is_covered(&want->slots[slot], version_index(&want->decider, channel, one->seq)))
            continue;
        check_message(&got, one);
        kept++;
        bytes += one->body.payload.len;
    }
    ck_assert_uint_eq(got.messages_count, kept);
    ck_assert_uint_eq(listed_as_lost(&want->restore.report, channel), decided.messages_count - kept);

    struct msg_channel figures = figures_of(run, &want->result, channel),
                       model = figures_of(run, &want->decider, channel);
    ck_assert_uint_eq(figures.bytes, bytes);
    ck_assert_uint_eq(figures.deleted_count, model.deleted_count);
    ck_assert_uint_eq(figures.created_ms, model.created_ms);
    ck_assert_uint_eq(figures.limits.own.max_messages, model.limits.own.max_messages);
    ck_assert(state_has_text(&want->result, slot, channel.id) == state_has_text(&want->decider, slot, channel.id));
}

/* The sum of the hashes of the rows of users and of the consumers. With has_all, also of the delete records and of the dedup
 * rows. */
static struct hash128 sum_of_state(const struct state *state, uint32_t slot, bool has_all)
{
    struct hash128 sum = {0};
    struct store_iter *iter = store_iter_user_channels(state->store, NULL, slot, BYTES_NONE, (struct channel){0});
    for (struct bytes user; store_iter_next(iter);) {
        const struct row_user_channel *row = store_iter_user_channel_row(iter, &user);
        sum = hash128_add(sum, row_user_channel_hash(slot, store_iter_channel(iter), user, row));
    }
    ck_assert_int_eq(store_iter_done(iter), OK);
    iter = store_iter_delete_log(state->store, NULL, slot, NULL, 0, UINT64_MAX);
    while (has_all && store_iter_next(iter))
        sum = hash128_add(sum, row_delete_record_hash(slot, store_iter_delete_record(iter)));
    ck_assert_int_eq(store_iter_done(iter), OK);
    iter = store_iter_dedup(state->store, NULL, slot);
    while (has_all && store_iter_next(iter)) {
        uint64_t generation;
        struct hash128 id;
        const struct row_dedup *row = store_iter_dedup_row(iter, &generation, &id);
        sum = hash128_add(sum, row_dedup_hash(slot, generation, store_iter_channel(iter), id, row));
    }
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
        if (want->slots[slot].decider == NULL || known.count == 0)
            continue;
        blocks &= known.items[0].blocks;
        is_cancelled |= known.items[0].state == DELETE_JOB_CANCELLED;
        runs |= known.items[0].state == DELETE_JOB_RUNNING;
    }
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        struct msg_delete_jobs known = jobs_of(run, &want->decider, slot, id),
                               got = jobs_of(run, &want->result, slot, id);
        bool was_done =
            want->slots[slot].decider != NULL && known.count == 1 && known.items[0].state == DELETE_JOB_DONE;
        if (got.count == 0 && known.count == 0 && run->past->logs[slot].base.index > 0)
            continue; /* the job can be of the earlier cluster, and too old: see an_old_job_does_not_begin_again */
        ck_assert_msg(got.count == 1, "slot %u lacks a job", slot);
        const struct msg_delete_job *job = &got.items[0];
        ck_assert(job->blocks == blocks);
        ck_assert((job->selection.from_uid.len > 0) == (job->state == DELETE_JOB_RUNNING || blocks));
        ck_assert((job->state == DELETE_JOB_DONE) == was_done);
        ck_assert(was_done || !(runs || is_cancelled) || (job->state == DELETE_JOB_CANCELLED) == is_cancelled);
    }
}

/* The restore claims no time at which it lacks an entry, and says so if damage has cost the slot its newest source. */
static void check_time(const struct run *run, const struct expected *want, uint32_t slot)
{
    const struct restore_report *report = &want->restore.report;
    const struct expected_slot *expected = &want->slots[slot];
    const struct past_log *log = &run->past->logs[slot];
    uint64_t known_ms = report->known_ms;
    bool is_outdated = false;
    for (uint32_t i = 0; i < report->outdated_count; i++)
        if (report->outdated[i].slot == slot) {
            known_ms = report->outdated[i].known_ms;
            is_outdated = true;
        }
    ck_assert(is_outdated || !is_newer(expected->damaged, expected->decider->pos));
    ck_assert(!is_outdated || expected->damaged.index != 0);
    met.outdated += is_outdated;
    if (expected->decided < log->last.index) /* the first entry that it does not know */
        ck_assert_uint_le(known_ms, log->entries[expected->decided - log->base.index].time_ms);
}

static void check_jobs_and_rules(struct run *run, const struct expected *want)
{
    uint64_t revision = 0;
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        if (want->slots[slot].decider == NULL)
            continue;
        revision = MAX(revision, rules_of(run, &want->decider, slot).revision);
        struct msg_delete_jobs jobs = jobs_of(run, &want->decider, slot, BYTES_NONE);
        for (uint32_t i = 0; i < jobs.count && want->restore.report.without_old_records.count == 0; i++)
            check_job(run, want, jobs.items[i].job);
    }
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_eq(rules_of(run, &want->result, slot).revision, revision);
}

static void check_slot(struct run *run, struct expected *want, uint32_t slot)
{
    const struct expected_slot *expected = &want->slots[slot];
    ck_assert(ranges_has(&want->restore.report.empty_slots, slot) == (expected->decider == NULL));
    for (uint32_t c = slot; c < CHANNELS; c += SLOTS) {
        check_deleted_stay_deleted(run, want, run->channels[c]);
        if (expected->is_exact)
            check_channel(run, want, run->channels[c]);
    }
    if (!expected->is_exact)
        return;
    check_time(run, want, slot);

    /* Unless the restore says otherwise, it has all old records. */
    bool is_short = ranges_has(&want->restore.report.without_old_records, slot);
    ck_assert(!is_short || !expected->has_base);
    met.without_old_records += is_short;
    ck_assert(
        hash128_is_equal(sum_of_state(&want->result, slot, !is_short), sum_of_state(&want->decider, slot, !is_short)));
}

/* A retry stores a message again only if its dedup row has expired, or if the message is lost. */
static void check_retry(const struct expected *want, const struct send *send)
{
    const struct expected_slot *slot = &want->slots[slot_of(send->channel)];
    if (send->is_stored_twice || send->stored_index > slot->decided || !slot->is_exact)
        return;
    struct msg_append_result model = state_send(&want->decider, send->channel, send->body);
    struct msg_append_result got = state_send(&want->result, send->channel, send->body);
    ck_assert(got.err == OK || got.err == ERR_USER_BLOCKED);
    if (model.duplicate && (model.deleted || model.edited || is_covered(slot, send->stored_index)))
        ck_assert_msg(got.duplicate && got.seq == send->seq, "a retry is stored again");
    else
        ck_assert_msg(!got.duplicate, "a retry is not stored");
}

static void check_new_messages(const struct run *run, const struct expected *want)
{
    for (uint32_t c = 0; c < CHANNELS; c++) {
        uint32_t slot = slot_of(run->channels[c]);
        struct msg_append_result got = state_send(&want->result, run->channels[c], (struct message_body){0});
        bool is_in_margin = run->past->logs[slot].base.index == 0; /* otherwise each forget adds the old base */
        ck_assert_msg(got.seq > run->used_seq[c] || !is_in_margin, "seq %" PRIu64 " is used again", got.seq);
        ck_assert(got.log_index > run->past->logs[slot].last.index || want->slots[slot].decider == NULL);
    }
}

static void check_result(struct run *run, struct expected *want)
{
    const struct restore_report *report = &want->restore.report;
    const char *warnings = buf_string(&want->restore.warnings);
    bool is_exact = true;
    ck_assert_ptr_null(strstr(warnings, "is not used"));
    ck_assert((strstr(warnings, "is damaged") != NULL) == (want->damaged.bytes.len > 0));
    want->result = state_open(memdisk_clone(want->restore.disk));
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        check_slot(run, want, slot);
        is_exact &= want->slots[slot].is_exact || want->slots[slot].decider == NULL;
    }
    if (is_exact)
        check_jobs_and_rules(run, want);
    for (uint32_t i = 0; i < run->sends_count; i++)
        check_retry(want, &run->sends[i]);
    check_new_messages(run, want);
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        struct msg_check check;
        ck_assert_ok(msg_recompute(want->result.msg, slot, &check, why));
        ck_assert_msg(check.is_consistent && hash128_is_equal(check.stored, check.recomputed), "%s",
                      check.inconsistency);
    }
    met.complete += !restore_has_losses(report);
    met.lossy += report->lost_count > 0;
    state_close(&want->result);
}

/* Returns the restored disk. */
static struct memdisk *check_restore(struct run *run)
{
    struct expected *want = arena_zero(&run->arena, sizeof(*want));
    uint64_t decided[SLOTS];
    choose_sources(run, want);
    if (one_in(run, 4))
        draw_damage(run, want);
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        expect_slot(run, want, slot);
        decided[slot] = want->slots[slot].decided;
    }
    want->decider = past_state_at(run->past, decided);
    enum err err = past_restore(run->past, want->sources, want->sources_count, &want->restore);
    ck_assert_msg(err == OK, "%s", want->restore.why.text);
    check_result(run, want);
    if (one_in(run, 4))
        past_compare_parts(run->past, want->sources, want->sources_count, &run->rng);

    struct memdisk *ret = memdisk_clone(want->restore.disk);
    state_close(&want->decider);
    source_done(&want->damaged);
    memrestore_done(&want->restore);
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
        run->sends_count = run->removals_count = run->sources_count = run->reached = 0;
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
        if (restored == NULL) /* the next cluster is a new one */
            memset(run->used_seq, 0, sizeof(run->used_seq));
        cluster.began_ms = run->past->time_ms;
        past_free(run->past);
    }
    memdisk_free(restored);
    arena_done(&run->arena);
    free(run);
}

START_TEST(restores_match_the_model)
{
    enum { SEEDS = 30 };
    const char *only = getenv("SEED");
    if (only != NULL)
        run_seed(strtoull(only, NULL, 10));
    for (uint64_t seed = 1; only == NULL && seed <= unit_rounds(SEEDS); seed++)
        run_seed(seed);
    bool has_met_all = met.complete > 0 && met.lossy > 0 && met.outdated > 0 && met.without_old_records > 0;
    bool is_full_run = only == NULL && unit_rounds(SEEDS) >= SEEDS; /* a shorter one may miss a rare case */
    ck_assert_msg(!is_full_run || has_met_all, "the histories leave out a case");
}
END_TEST

Suite *suite_model(void)
{
    return UNIT_SUITE("model", 120, restores_match_the_model);
}
