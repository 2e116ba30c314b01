/* SPDX-License-Identifier: Apache-2.0 */
/* Restores older backups with later ones. Random histories of erasures and of ordinary deletes are compared with a
 * model of each message; the cases after them are about later backups that cannot show what was erased. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "past.h"
#include "store/marks.h"

enum { CHANNELS = 6, USERS = 4, STEPS = 150, BACKUPS_MAX = 6, EDITS_MAX = 8 };

struct message {
    struct channel channel;
    struct bytes user;
    uint64_t seq, time_ms;
    uint64_t deleted_index,
        erased_index; /* of the first delete, and of the first erasure that names its seq; 0: none */
    struct version {
        uint64_t index;
        struct bytes text;
        bool erases; /* the edit that has stored it */
    } versions[EDITS_MAX];
    uint32_t versions_count;
};

struct job {
    struct command_delete_job begin;
    bool has_marks;
    uint64_t begin_index[SLOTS], end_index[SLOTS]; /* 0: not yet */
};

struct run {
    struct rng rng;
    struct past *past;
    struct arena arena;
    struct channel channels[CHANNELS];
    struct message messages[STEPS];
    struct job jobs[STEPS];
    struct source backups[BACKUPS_MAX];
    uint32_t messages_count, jobs_count, backups_count, serial;
    uint64_t used_seq[CHANNELS];
    bool has_marks;       /* new erasures get them */
    bool may_be_in_doubt; /* an erasure has no marks, slot 0 may have dropped its job, or a name was forgotten twice */
    bool was_forgotten[CHANNELS];
    uint64_t floor[SLOTS];
};

static struct {
    uint64_t returned, erased, found_nothing, maybe_erased, unknown, names;
} met;

static bool one_in(struct run *run, uint64_t n)
{
    return rng_below(&run->rng, n) == 0;
}

static struct bytes user_of(struct run *run, uint32_t number)
{
    return past_text(run->past, "user-%u.", number);
}

static uint64_t last_index(const struct run *run, uint32_t slot)
{
    return run->past->logs[slot].last.index;
}

static struct run *run_new(uint64_t seed, bool has_marks)
{
    struct run *run = alloc_zero(sizeof(*run));
    run->rng = rng_of(seed);
    run->past = past_new(NULL, (struct cluster_identity){{1}, .began_ms = 1000});
    run->has_marks = has_marks;
    arena_init(&run->arena);
    for (uint32_t c = 0; c < CHANNELS; c++)
        run->channels[c] =
            past_channel(run->past, (const char[]){'t', (char)('0' + c / SLOTS), (char)('a' + c), 0}, c % SLOTS);
    return run;
}

static void run_free(struct run *run)
{
    for (uint32_t i = 0; i < run->backups_count; i++)
        source_done(&run->backups[i]);
    past_free(run->past);
    arena_done(&run->arena);
    free(run);
}

/* ---- the history ------------------------------------------------------------------------------------- */

static struct msg_append_result append(struct run *run, uint32_t c, const struct message_body *body,
                                       const struct command_original *original)
{
    const struct command_part part = {run->channels[c], .messages = body, .originals = original, .messages_count = 1};
    struct msg_append_result ret =
        past_apply(run->past, c % SLOTS, (struct command){COMMAND_APPEND, .append = {&part, 1, UINT64_MAX}}).appends[0];
    run->used_seq[c] = MAX(run->used_seq[c], ret.last_seq);
    return ret;
}

static struct message *send_as(struct run *run, uint32_t c, uint32_t user)
{
    struct bytes text = past_text(run->past, "text %u.", run->serial++);
    const struct message_body body = {.payload = text, .from_uid = user_of(run, user), .client_msg_no = text};
    struct msg_append_result result = append(run, c, &body, NULL);
    if (result.err != OK)
        return NULL;
    run->messages[run->messages_count] = (struct message){
        run->channels[c], body.from_uid, result.seq, result.timestamp_ms, .versions = {{result.log_index, text}}, 1};
    return &run->messages[run->messages_count++];
}

/* Notes that the last entry of the channel's slot has deleted these seqs. */
static void note_delete(struct run *run, struct channel channel, struct range seqs, bool erases)
{
    for (struct message *one = run->messages; one < run->messages + run->messages_count; one++) {
        if (!channel_is_equal(one->channel, channel) || one->seq < seqs.start || one->seq > seqs.end)
            continue;
        if (one->deleted_index == 0)
            one->deleted_index = last_index(run, slot_of(channel));
        if (one->erased_index == 0 && erases)
            one->erased_index = last_index(run, slot_of(channel));
    }
}

static void delete_seqs(struct run *run, struct channel channel, struct range seqs, bool erases)
{
    const struct delete_origin origin = {bytes_of_string("request"), .erases = erases};
    const struct command command = {COMMAND_DELETE, COMMAND_CLAMP, .delete_ = {channel, &seqs, 1, .origin = origin}};
    if (past_apply(run->past, slot_of(channel), command).deleted.logged)
        note_delete(run, channel, seqs, erases);
}

static void edit(struct run *run, struct message *message, bool erases)
{
    const struct command_edit command = {message->channel, message->seq, message->versions_count,
                                         .payload = past_text(run->past, "edited %u.", run->serial++)};
    uint32_t slot = slot_of(message->channel);
    if (past_apply(run->past, slot, (struct command){COMMAND_EDIT, erases ? COMMAND_ERASE : 0, .edit = command})
            .edited.err == OK)
        message->versions[message->versions_count++] = (struct version){last_index(run, slot), command.payload, erases};
}

static void forget_if_empty(struct run *run, uint32_t c, bool erases)
{
    const struct msg_forgets_query query = {c % SLOTS, selection_of_channel(run->channels[c]),
                                            .below_index = UINT64_MAX};
    struct msg_forgets plan;
    ck_assert_ok(msg_plan_forgets(run->past->now.msg, &query, &run->arena, &plan, why));
    for (uint32_t i = 0; i < plan.count; i++) {
        struct command command = {COMMAND_FORGET, .forget = plan.commands[i]};
        command.forget.origin = (struct delete_origin){bytes_of_string("request"), .erases = erases};
        command.forget.name_key = 7 + run->serial++;
        if (!past_apply(run->past, query.slot, command).deleted.logged)
            continue;
        note_delete(run, run->channels[c], (struct range){1, INT64_MAX}, erases);
        run->may_be_in_doubt |= run->was_forgotten[c];
        run->was_forgotten[c] = true;
    }
}

static bool selects(const struct job *job, const struct message *message)
{
    const struct selection *selection = &job->begin.selection;
    return message->versions[0].index < job->begin_index[slot_of(message->channel)] &&
           selection_has_channel(selection, message->channel) && message->time_ms >= selection->since_ms &&
           (selection->before_ms == 0 || message->time_ms < selection->before_ms) &&
           (selection->from_uid.len == 0 || selection_has_user(selection->from_uid, message->user));
}

static struct job *begin_job(struct run *run, struct selection selection, bool erases, bool blocks)
{
    struct job *job = &run->jobs[run->jobs_count++];
    *job = (struct job){{DELETE_JOB_BEGIN, .job = past_text(run->past, "job %u", run->serial++), .selection = selection,
                         .blocks = blocks, .erases = erases, .began_ms = run->past->time_ms},
                        .has_marks = erases && run->has_marks && selection_leaves_marks(&selection)};
    run->may_be_in_doubt |= erases && !run->has_marks;
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        (void)past_apply(
            run->past, slot,
            (struct command){COMMAND_DELETE_JOB, job->has_marks ? COMMAND_MARKED : 0, .delete_job = job->begin});
        job->begin_index[slot] = last_index(run, slot);
    }
    return job;
}

static void finish_job_in(struct run *run, struct job *job, uint32_t slot)
{
    const struct selection *selection = &job->begin.selection;
    if (job->end_index[slot] != 0)
        return;
    for (const struct message *one = run->messages; one < run->messages + run->messages_count; one++)
        if (slot_of(one->channel) == slot && one->deleted_index == 0 && selects(job, one))
            delete_seqs(run, one->channel, (struct range){one->seq, one->seq}, job->begin.erases);
    for (uint32_t c = slot; selection->forget_channels && c < CHANNELS; c += SLOTS)
        if (selection_has_channel(selection, run->channels[c]))
            forget_if_empty(run, c, job->begin.erases);
    (void)past_apply(run->past, slot,
                     (struct command){COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_END, .job = job->begin.job}});
    job->end_index[slot] = last_index(run, slot);
}

static void finish_job(struct run *run, struct job *job)
{
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        finish_job_in(run, job, slot);
}

static void erase_user(struct run *run, uint32_t user)
{
    finish_job(
        run, begin_job(run, (struct selection){.from_uid = user_of(run, user)}, /* erases */ true, /* blocks */ false));
}

static struct source *take_backup(struct run *run, const struct source *full)
{
    run->backups[run->backups_count] = past_backup(run->past, full);
    return &run->backups[run->backups_count++];
}

static void raise_floor(struct run *run, uint32_t slot, uint64_t floor)
{
    (void)past_apply(run->past, slot, (struct command){COMMAND_RAISE_FLOOR, .raise_floor.floor = floor});
    run->floor[slot] = MAX(run->floor[slot], floor);
    run->may_be_in_doubt |= slot == 0;
}

static void draw_job(struct run *run, uint32_t c)
{
    struct selection selection = {0};
    bool has_user = !one_in(run, 4);
    if (has_user)
        selection.from_uid = user_of(run, (uint32_t)rng_below(&run->rng, USERS));
    if (!has_user || one_in(run, 3)) {
        bool is_prefix = one_in(run, 2);
        selection.channel_prefix = bytes_of(run->channels[c].id.data, is_prefix ? 2 : 0);
        selection.channel_id = is_prefix ? BYTES_NONE : run->channels[c].id;
    }
    if (one_in(run, 5))
        selection.before_ms = rng_between(&run->rng, 1001, run->past->time_ms);
    else if (one_in(run, 5))
        selection.since_ms = rng_between(&run->rng, 1001, run->past->time_ms);
    else
        selection.forget_channels = one_in(run, 3);

    bool is_whole_user =
        has_user && !selection_has_times(&selection) && selection.channel_id.len + selection.channel_prefix.len == 0;
    struct job *job = begin_job(run, selection, /* erases */ !one_in(run, 3), is_whole_user && one_in(run, 3));
    if (!one_in(run, 3))
        finish_job(run, job);
}

static void draw_backup(struct run *run)
{
    const struct source *full = NULL;
    for (const struct source *one = run->backups; one < run->backups + run->backups_count; one++)
        full = one->kind == FULL ? one : full;
    (void)take_backup(run, one_in(run, 3) ? NULL : full);
}

static void draw_step(struct run *run)
{
    uint32_t c = (uint32_t)rng_below(&run->rng, CHANNELS), user = (uint32_t)rng_below(&run->rng, USERS);
    struct message *message = &run->messages[rng_below(&run->rng, MAX(run->messages_count, 1u))];
    uint64_t drawn = run->messages_count == 0 ? 0 : rng_below(&run->rng, 100);
    if (drawn < 58) {
        (void)send_as(run, c, user);
    } else if (drawn < 68) {
        struct range seqs = {message->seq, message->seq + rng_below(&run->rng, 3)};
        delete_seqs(run, message->channel, seqs, one_in(run, 3));
    } else if (drawn < 76 && message->versions_count < EDITS_MAX) {
        edit(run, message, one_in(run, 3));
    } else if (drawn < 81) { /* a mistake */
        delete_seqs(run, run->channels[c], (struct range){1, INT64_MAX}, /* erases */ false);
        if (one_in(run, 2))
            forget_if_empty(run, c, /* erases */ false);
    } else if (drawn < 87) {
        draw_job(run, c);
    } else if (drawn < 92 && run->jobs_count > 0) {
        finish_job_in(run, &run->jobs[rng_below(&run->rng, run->jobs_count)], c % SLOTS);
    } else if (drawn < 94) {
        const struct command_delete_job unblock = {DELETE_JOB_UNBLOCK, .selection.from_uid = user_of(run, user)};
        for (uint32_t slot = 0; slot < SLOTS; slot++)
            (void)past_apply(run->past, slot, (struct command){COMMAND_DELETE_JOB, .delete_job = unblock});
    } else if (drawn < 95) { /* more seqs than the margin of the restore skips */
        const struct command_original hole = {.seq = run->used_seq[c] + 1, .end_seq = run->used_seq[c] + 2 * MARGIN};
        (void)append(run, c, &(struct message_body){0}, &hole);
    } else if (drawn < 96) {
        raise_floor(run, c % SLOTS, rng_below(&run->rng, last_index(run, c % SLOTS)));
    } else if (run->backups_count < BACKUPS_MAX - 1) {
        draw_backup(run);
    }
}

/* ---- the result -------------------------------------------------------------------------------------- */

static const struct msg_message *find(struct run *run, const struct state *state, const struct message *message)
{
    struct msg_page page = state_page(state, message->channel, &run->arena);
    for (uint32_t i = 0; i < page.messages_count; i++)
        if (page.messages[i].seq == message->seq)
            return &page.messages[i];
    return NULL;
}

static const struct version *version_at(const struct message *message, uint64_t index)
{
    const struct version *ret = message->versions;
    while (ret + 1 < message->versions + message->versions_count && ret[1].index <= index)
        ret++;
    return ret;
}

/* Whether an erasure so far covers this version of a message. */
static bool is_erased(const struct run *run, const struct message *message, const struct version *version)
{
    bool ret = message->erased_index != 0;
    for (const struct version *later = version + 1; later < message->versions + message->versions_count; later++)
        ret |= later->erases;
    for (const struct job *job = run->jobs; job < run->jobs + run->jobs_count; job++)
        ret |= job->begin.erases && selects(job, message);
    return ret;
}

static void check_messages(struct run *run, const struct source *older, const struct state *result,
                           const struct msg_left_out *left_out)
{
    uint64_t missing = 0, others = 0;
    bool has_floor_passed = false;
    for (const struct message *one = run->messages; one < run->messages + run->messages_count; one++) {
        uint32_t slot = slot_of(one->channel);
        uint64_t index = older->slots[slot].last.index;
        const struct version *version = version_at(one, index);
        const struct msg_message *got = find(run, result, one);
        bool was_there = one->versions[0].index <= index && (one->deleted_index == 0 || one->deleted_index > index);
        bool erased = is_erased(run, one, version);
        has_floor_passed |= run->floor[slot] > index;

        ck_assert_msg(got == NULL || (was_there && !erased), "'%.*s' is back", (int)version->text.len,
                      (const char *)version->text.data);
        ck_assert(got == NULL ? !state_has_text(result, slot, version->text)
                              : bytes_is_equal(got->body.payload, version->text));
        bool is_gone = one->deleted_index != 0 || version != version_at(one, UINT64_MAX);
        ck_assert_msg(got != NULL || !was_there || erased || is_gone, "a message of the newest backup is missing");
        missing += got == NULL && was_there;
        others += got == NULL && was_there && !erased;
        met.returned += got != NULL && is_gone;
        met.found_nothing += was_there && erased && one->deleted_index != 0 && one->erased_index == 0;
    }

    ck_assert_uint_eq(missing, left_out->erased + left_out->maybe_erased + left_out->unknown);
    ck_assert_uint_le(others, left_out->maybe_erased + left_out->unknown);
    ck_assert(left_out->maybe_erased == 0 || run->may_be_in_doubt);
    ck_assert(left_out->unknown == 0 || has_floor_passed);
    met.erased += left_out->erased;
    met.maybe_erased += left_out->maybe_erased;
    met.unknown += left_out->unknown;
}

/* A name that the cluster no longer has is in the result only with a message. */
static void check_name(struct run *run, const struct state *result, uint32_t slot, struct bytes name)
{
    bool is_needed = state_has_text(&run->past->now, slot, name);

    /* A job that runs in one slot begins again in those that have dropped its row. */
    for (const struct job *job = run->jobs; job < run->jobs + run->jobs_count; job++)
        for (uint32_t other = 0; other < SLOTS && job->end_index[slot] <= run->floor[slot]; other++)
            is_needed |= job->end_index[other] == 0 && (bytes_is_equal(job->begin.selection.from_uid, name) ||
                                                        bytes_is_equal(job->begin.selection.channel_id, name));
    for (const struct message *one = run->messages; one < run->messages + run->messages_count; one++)
        if (slot_of(one->channel) == slot && (bytes_is_equal(one->user, name) || bytes_is_equal(one->channel.id, name)))
            is_needed = is_needed || find(run, result, one) != NULL;
    ck_assert_msg(is_needed || !state_has_text(result, slot, name), "slot %u has the name '%.*s'", slot, (int)name.len,
                  (const char *)name.data);
    met.names += !is_needed;
}

static bool add_mark_hash(void *sum, const struct row_mark *row)
{
    *(struct hash128 *)sum = hash128_add(*(struct hash128 *)sum, row_mark_hash(row));
    return true;
}

static struct hash128 sum_of_marks(const struct state *state)
{
    struct hash128 sum = {0};
    ck_assert_int_eq(store_visit_marks(state->store, NULL, (struct hash128){0}, add_mark_hash, &sum), OK);
    return sum;
}

/* The blocks are those of the cluster, no seq or id is used twice, and no retry stores a message that was left out. */
static void check_new_messages(struct run *run, const struct source *older, const struct state *result)
{
    struct state now = state_open(memdisk_clone(run->past->now.disk));
    for (const struct message *one = run->messages; one < run->messages + run->messages_count; one++) {
        const struct message_body retry = {
            .payload = one->versions[0].text, .from_uid = one->user, .client_msg_no = one->versions[0].text};
        if (one->versions[0].index <= older->slots[slot_of(one->channel)].last.index)
            ck_assert_msg(state_send(result, one->channel, retry).duplicate, "a retry is stored");
    }
    for (uint32_t i = 0; i < CHANNELS * USERS; i++) {
        const struct message_body body = {.from_uid = user_of(run, i / CHANNELS)};
        struct msg_append_result got = state_send(result, run->channels[i % CHANNELS], body);
        ck_assert_int_eq(got.err, state_send(&now, run->channels[i % CHANNELS], body).err);
        ck_assert_msg(got.err != OK || got.seq > run->used_seq[i % CHANNELS], "a seq is used again");
    }
    state_close(&now);
}

/* Chooses the sources as 'backup fetch --before' does. */
static uint32_t fetch(struct run *run, uint32_t older, const struct source **ret)
{
    uint32_t count = 0;
    for (int is_later = 0; is_later <= 1; is_later++) {
        uint32_t first = is_later ? older + 1 : 0, newest = is_later ? run->backups_count - 1 : older;
        for (uint32_t i = newest + 1; i-- > first;) {
            run->backups[i].is_later = is_later;
            if (i == newest || run->backups[i].kind == FULL)
                ret[count++] = &run->backups[i];
            if (run->backups[i].kind == FULL)
                break;
        }
    }
    return count;
}

static void check_restore(struct run *run, uint32_t older)
{
    const struct source *sources[BACKUPS_MAX];
    uint32_t count = fetch(run, older, sources);
    struct memrestore restore;
    enum err err = past_restore(run->past, sources, count, &restore);
    ck_assert_msg(err == OK, "%s", restore.why.text);
    ck_assert(restore_has_losses(&restore.report) == (restore.report.left_out.unknown > 0));

    struct state result = state_open(memdisk_clone(restore.disk));
    check_messages(run, &run->backups[older], &result, &restore.report.left_out);
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        for (uint32_t user = 0; user < USERS; user++)
            check_name(run, &result, slot, user_of(run, user));
        for (uint32_t c = 0; c < CHANNELS; c++)
            check_name(run, &result, slot, run->channels[c].id);
    }
    ck_assert(hash128_is_equal(sum_of_marks(&result), sum_of_marks(&run->past->now)));
    check_new_messages(run, &run->backups[older], &result);
    if (one_in(run, 4))
        past_compare_parts(run->past, sources, count, &run->rng);
    state_close(&result);
    memrestore_done(&restore);
    arena_clear(&run->arena);
}

static void run_seed(uint64_t seed)
{
    struct run *run = run_new(seed, /* has_marks */ seed % 2 == 0);
    for (uint32_t step = 0; step < STEPS; step++) {
        run->has_marks |= step == STEPS / 2 && seed % 4 == 1; /* an upgrade is finalized */
        draw_step(run);
    }
    draw_backup(run);
    for (uint32_t older = 0; older + 1 < run->backups_count; older++)
        check_restore(run, older);
    run_free(run);
}

START_TEST(older_backups_lack_the_later_erasures_and_nothing_else)
{
    enum { SEEDS = 60 };
    const char *only = getenv("SEED");
    if (only != NULL)
        run_seed(strtoull(only, NULL, 10));
    for (uint64_t seed = 1; only == NULL && seed <= unit_rounds(SEEDS); seed++)
        run_seed(seed);
    bool has_met_all = met.returned > 0 && met.erased > 0 && met.found_nothing > 0 && met.maybe_erased > 0 &&
                       met.unknown > 0 && met.names > 0;
    ck_assert_msg(only != NULL || unit_rounds(SEEDS) < SEEDS || has_met_all, "the histories leave out a case");
}
END_TEST

/* ---- cases ------------------------------------------------------------------------------------------- */

enum { ANN, BOB, ROOM = 1 }; /* ROOM is in slot 1, which has no marks of its own */

/* Ann and Bob write, a backup is made, and a mistake empties the room. */
static struct run *after_a_mistake(bool has_marks)
{
    struct run *run = run_new(1, has_marks);
    (void)send_as(run, ROOM, ANN);
    (void)send_as(run, ROOM, BOB);
    (void)take_backup(run, NULL);
    delete_seqs(run, run->channels[ROOM], (struct range){1, 2}, /* erases */ false);
    return run;
}

static struct source *take_later(struct run *run, const struct source *full)
{
    struct source *ret = take_backup(run, full);
    ret->is_later = true;
    return ret;
}

/* Restores from all backups of the run, and from `more` unless it is NULL. `shown` has a digit for each message that
 * the result must have: its number in the run. */
static struct memrestore restore_all(struct run *run, const struct source *more, bool with_erased, const char *shown)
{
    const struct source *sources[BACKUPS_MAX + 1] = {more};
    uint32_t count = more != NULL;
    for (uint32_t i = 0; i < run->backups_count; i++)
        sources[count++] = &run->backups[i];
    struct memrestore ret;
    const struct restore_options options = {.part = 1, .parts_count = 1, .with_erased = with_erased};
    ck_assert_int_eq(past_restore_with(run->past, sources, count, options, /* late_ms */ 0, &ret), OK);

    struct state result = state_open(memdisk_clone(ret.disk));
    for (uint32_t i = 0; i < run->messages_count; i++)
        ck_assert_msg((find(run, &result, &run->messages[i]) != NULL) == (strchr(shown, (int)('0' + i)) != NULL),
                      "message %u, expected '%s'", i, shown);
    state_close(&result);
    return ret;
}

static void expect_and_free(struct run *run, const char *shown, struct msg_left_out left_out, bool has_losses)
{
    struct memrestore restore = restore_all(run, /* more */ NULL, /* with_erased */ false, shown);
    ck_assert_uint_eq(restore.report.left_out.erased, left_out.erased);
    ck_assert_uint_eq(restore.report.left_out.maybe_erased, left_out.maybe_erased);
    ck_assert_uint_eq(restore.report.left_out.unknown, left_out.unknown);
    ck_assert(restore_has_losses(&restore.report) == has_losses);
    memrestore_done(&restore);
    run_free(run);
}

START_TEST(an_erasure_without_marks_spares_those_who_are_known_to_be_others)
{
    for (int has_marks = 0; has_marks <= 1; has_marks++) {
        struct run *run = after_a_mistake(has_marks);
        erase_user(run, ANN);
        (void)take_later(run, &run->backups[0]);
        expect_and_free(run, "1", (struct msg_left_out){.erased = has_marks, .maybe_erased = !has_marks}, false);
    }
}
END_TEST

START_TEST(void_marks_still_tell_whose_deleted_messages_a_job_has_selected)
{
    struct run *run = after_a_mistake(/* has_marks */ true);
    erase_user(run, ANN);
    const struct command_delete_job *job = &run->jobs[0].begin;
    const struct mark tag = {.id = {.high = MARK_VOID, .low = mark_tag_of(job_id_hash(job->job), job->began_ms)}};
    (void)past_apply(run->past, 0, (struct command){COMMAND_MARKS, .marks = {&tag, 1}});
    (void)take_later(run, &run->backups[0]);
    expect_and_free(run, "1", (struct msg_left_out){.erased = 1}, false);
}
END_TEST

START_TEST(a_job_that_began_after_slot_0_was_read_has_no_marks_yet)
{
    struct run *run = after_a_mistake(/* has_marks */ true);
    struct source *later = &run->backups[run->backups_count++];
    *later = past_begin_backup(&run->backups[0]);
    later->is_later = true;
    past_add_slot(run->past, later, /* is_broken */ false);
    erase_user(run, ANN);
    while (later->slots_done < SLOTS)
        past_add_slot(run->past, later, /* is_broken */ false);
    expect_and_free(run, "1", (struct msg_left_out){.maybe_erased = 1}, false);
}
END_TEST

START_TEST(an_erasure_covers_a_message_whose_clock_was_ahead)
{
    struct run *run = run_new(1, /* has_marks */ true);
    run->past->time_ms += 60000;
    (void)send_as(run, ROOM, ANN);
    run->past->time_ms -= 60000;
    (void)take_backup(run, NULL);
    delete_seqs(run, run->channels[ROOM], (struct range){1, 1}, /* erases */ false);
    erase_user(run, ANN);
    (void)take_later(run, NULL);
    expect_and_free(run, "", (struct msg_left_out){.erased = 1}, false);
}
END_TEST

START_TEST(after_a_gap_only_what_the_newest_backup_has_is_restored)
{
    struct run *run = run_new(1, /* has_marks */ true);
    (void)send_as(run, ROOM, ANN);
    (void)send_as(run, ROOM, BOB);
    (void)take_backup(run, NULL);
    delete_seqs(run, run->channels[ROOM], (struct range){1, 1}, /* erases */ true);
    struct source missing = past_backup(run->past, NULL);
    (void)take_later(run, &missing);
    source_done(&missing);
    expect_and_free(run, "1", (struct msg_left_out){.unknown = 1}, true);
}
END_TEST

START_TEST(a_slot_is_left_out_if_its_newest_later_backup_is_damaged)
{
    for (int i = 0; i < 4; i++) {
        bool is_in_begin_frame = i % 2 == 0, is_newest = i < 2;
        struct run *run = after_a_mistake(/* has_marks */ true);
        struct source *earlier = take_later(run, &run->backups[0]);
        delete_seqs(run, run->channels[ROOM], (struct range){1, 1}, /* erases */ true);
        struct source *newest = take_later(run, &run->backups[0]), *damaged = is_newest ? newest : earlier;
        const struct holding *slot = &damaged->slots[ROOM];
        damaged->bytes.data[is_in_begin_frame ? slot->start + 8 : (slot->start + slot->end) / 2 + 40] ^= 1;
        if (is_newest)
            expect_and_free(run, "", (struct msg_left_out){.unknown = 2}, true);
        else
            expect_and_free(run, "1", (struct msg_left_out){.erased = 1}, false);
    }
}
END_TEST

/* Bob's erasure was cancelled before the older backup, so his message must stay. */
START_TEST(the_marks_of_a_damaged_backup_count_in_the_slot_that_it_has_lost)
{
    struct run *run = run_new(1, /* has_marks */ true);
    (void)send_as(run, ROOM, ANN);
    (void)send_as(run, ROOM, BOB);
    const struct job *job = begin_job(run, (struct selection){.from_uid = user_of(run, BOB)}, /* erases */ true, false);
    const struct command cancel = {COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_CANCEL, .job = job->begin.job}};
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        (void)past_apply(run->past, slot, cancel);
    (void)take_backup(run, NULL);
    erase_user(run, ANN);
    struct source *newest = take_backup(run, &run->backups[0]);
    newest->bytes.data[newest->slots[ROOM].start + 8] ^= 1;

    struct memrestore all = restore_all(run, /* more */ NULL, /* with_erased */ true, "01");
    memrestore_done(&all);
    expect_and_free(run, "1", (struct msg_left_out){.erased = 1}, true);
}
END_TEST

/* The job that runs in the later backup was cancelled afterwards. */
START_TEST(a_data_directory_that_is_newer_than_the_later_backups_decides)
{
    struct run *run = after_a_mistake(/* has_marks */ true);
    (void)send_as(run, ROOM, ANN);
    const struct job *job = begin_job(run, (struct selection){.from_uid = user_of(run, ANN)}, /* erases */ true, false);
    (void)take_later(run, &run->backups[0]);
    const struct command cancel = {COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_CANCEL, .job = job->begin.job}};
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        (void)past_apply(run->past, slot, cancel);
    (void)send_as(run, ROOM + SLOTS, BOB);

    struct source directory = past_directory(run->past);
    struct memrestore restore = restore_all(run, &directory, /* with_erased */ false, "23");
    ck_assert(!restore_has_losses(&restore.report));
    memrestore_done(&restore);
    source_done(&directory);
    run_free(run);
}
END_TEST

START_TEST(a_later_backup_of_another_cluster_is_refused)
{
    struct run *run = after_a_mistake(/* has_marks */ true);
    run->past->cluster.id[0]++;
    const struct source *sources[] = {&run->backups[0], take_later(run, NULL)};
    struct memrestore restore;
    ck_assert_int_eq(past_restore(run->past, sources, ARRAY_LEN(sources), &restore), ERR_WRONG_IDENTITY);
    memrestore_done(&restore);
    run_free(run);
}
END_TEST

Suite *suite_erasures(void)
{
    return UNIT_SUITE(
        "erasures", 120, older_backups_lack_the_later_erasures_and_nothing_else,
        an_erasure_without_marks_spares_those_who_are_known_to_be_others,
        void_marks_still_tell_whose_deleted_messages_a_job_has_selected,
        a_job_that_began_after_slot_0_was_read_has_no_marks_yet, an_erasure_covers_a_message_whose_clock_was_ahead,
        after_a_gap_only_what_the_newest_backup_has_is_restored,
        a_slot_is_left_out_if_its_newest_later_backup_is_damaged,
        the_marks_of_a_damaged_backup_count_in_the_slot_that_it_has_lost,
        a_data_directory_that_is_newer_than_the_later_backups_decides, a_later_backup_of_another_cluster_is_refused);
}
