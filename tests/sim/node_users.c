/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs that delete the messages of a selection (I49, I50).
 *
 *   erase-user N ann [block=1] [erase=1]   begins a job in every slot, through node N. Users: ann, ann+bob or all.
 *       [type=T] [id=a | prefix=a] [age=MS]   Further conditions; age: only messages that much older than the newest
 *       [since=MS]                         only messages that are at most that much older than the newest
 *       [forget=1]                         forget_channels
 *       [marks=1]                          with erase=1: it leaves marks, and so begins in slot 0 first
 *   unblock N ann                          the user may send again
 */
#include <stdio.h>
#include <string.h>

#include "base/alloc.h"
#include "node_clients.h"
#include "node_expect.h"
#include "node_witness.h"
#include "wire/level.h"

static enum step in_all_slots(struct world *world, const struct words *words, const struct command_delete_job *command)
{
    struct machine *machine = NULL;
    uint64_t id = 0;
    if (words->words_count < 3 || !word_to_number(words->word[1], &id))
        return STEP_UNKNOWN;
    machine = world_machine(world, id);
    if (machine == NULL)
        return STEP_UNKNOWN;
    if (!machine_is_live(machine))
        return STEP_NOTHING;

    /* As in src/http, a job has the same began_ms in all slots. */
    struct command_delete_job dated = *command;
    if (dated.step == DELETE_JOB_BEGIN)
        dated.began_ms = node_time_ms(machine->node) + words_number(words, "ahead", 0);
    dated.selection.has_level_3 = dated.step == DELETE_JOB_BEGIN && node_level_is_reached(machine->node, WIRE_LEVEL_3);
    bool has_marks = words_number(words, "marks", 0) != 0 && dated.erases && selection_leaves_marks(&dated.selection) &&
                     node_level_is_reached(machine->node, WIRE_LEVEL_2);
    if (has_marks)
        (void)clients_marked_job(world->sim->clients, machine, words, &dated);
    for (slot_id slot = 0; !has_marks && slot < MIN(world->slots, words_number(words, "slots", world->slots)); slot++)
        (void)clients_user(world->sim->clients, machine, words, slot, &dated);
    machine_turn(machine);
    return STEP_OK;
}

static struct bytes option_bytes(const struct words *words, const char *key)
{
    const char *value = words_option(words, key);
    return value == NULL ? BYTES_NONE : bytes_of_string(value);
}

/* The time of the newest message. */
static uint64_t newest_ms(const struct world *world)
{
    uint64_t ret = 0;
    for (slot_id slot = 0; slot < world->slots; slot++) {
        const struct witness_slot *at = &world->sim->witness->slots[slot];
        for (uint32_t i = 0; i < at->channels_count; i++)
            ret = MAX(ret, at->channels[i].last_timestamp_ms);
    }
    return ret;
}

/* Returns the time that an option puts before the newest message, or 0 if it is not given. */
static uint64_t time_of_age(const struct world *world, const struct words *words, const char *key)
{
    uint64_t age_ms = words_number(words, key, 0);
    return words_option(words, key) == NULL ? 0 : MAX(newest_ms(world), age_ms + 1) - age_ms;
}

static enum step begin_job(struct world *world, const struct words *words)
{
    char id[32];
    (void)snprintf(id, sizeof(id), "delete-%u", world->sim->clients->count);
    const char *users = words->words_count > 2 ? words->word[2] : "ann";
    struct command command = {.kind = COMMAND_DELETE_JOB,
                              .delete_job = {.step = DELETE_JOB_BEGIN,
                                             .job = bytes_of_string(id),
                                             .blocks = words_number(words, "block", 0) != 0,
                                             .erases = words_number(words, "erase", 0) != 0}};
    command.delete_job.selection = (struct selection){
        .from_uid = bytes_of_string(strcmp(users, "all") == 0       ? ""
                                    : strcmp(users, "ann+bob") == 0 ? "ann\nbob"
                                                                    : users),
        .channel_type = type_filter_of(words_option(words, "type") == NULL ? CHANNEL_TYPE_ANY
                                                                           : (int)words_number(words, "type", 0)),
        .forget_channels = words_number(words, "forget", 0) != 0,
        .channel_id = option_bytes(words, "id"),
        .channel_prefix = option_bytes(words, "prefix"),
        .since_ms = time_of_age(world, words, "since"),
        .before_ms = time_of_age(world, words, "age")};
    if (words_option(words, "ago") != NULL)
        command.delete_job.selection.before_ms = world_true_ms(world) - words_number(words, "ago", 0);
    return command_check(&command, NULL) == OK ? in_all_slots(world, words, &command.delete_job) : STEP_UNKNOWN;
}

enum step verb_erase_user(struct world *world, const struct words *words)
{
    enum step step = STEP_OK;
    for (uint64_t i = 0; step == STEP_OK && i < words_number(words, "count", 1); i++)
        step = begin_job(world, words);
    return step;
}

enum step verb_unblock(struct world *world, const struct words *words)
{
    const struct command_delete_job command = {.step = DELETE_JOB_UNBLOCK,
                                               .selection.from_uid =
                                                   bytes_of_string(words->words_count > 2 ? words->word[2] : "ann")};
    return in_all_slots(world, words, &command);
}

/* ---- the model -------------------------------------------------------------------------------- */
struct witness_job *witness_job(struct witness *witness, slot_id slot, struct bytes id)
{
    struct witness_slot *at = &witness->slots[slot];
    for (size_t i = 0; i < at->jobs_count; i++)
        if (bytes_is_equal(at->jobs[i].id, id))
            return &at->jobs[i];
    return NULL;
}

bool witness_is_blocked(const struct witness *witness, slot_id slot, struct bytes user)
{
    const struct witness_slot *at = &witness->slots[slot];
    for (size_t i = 0; i < at->jobs_count; i++)
        if (at->jobs[i].blocks && bytes_is_equal(at->jobs[i].user, user))
            return true;
    return false;
}

static void begin(struct witness *witness, slot_id slot, uint64_t index, const struct command *whole)
{
    const struct command_delete_job *command = &whole->delete_job;
    bool has_marks = (whole->flags & COMMAND_MARKED) != 0;
    struct witness_slot *at = &witness->slots[slot];
    if (witness_job(witness, slot, command->job) != NULL)
        return;
    if (at->jobs_count == at->jobs_capacity) {
        at->jobs_capacity = at->jobs_capacity * 2 + 8;
        at->jobs = alloc_resize(at->jobs, at->jobs_capacity, sizeof(*at->jobs));
    }
    at->jobs[at->jobs_count++] =
        (struct witness_job){.id = arena_copy(&witness->arena, command->job),
                             .user = arena_copy(&witness->arena, command->selection.from_uid),
                             .selection = command->selection,
                             .fence = index,
                             .blocks = command->blocks,
                             .erases = command->erases,
                             .has_marks = has_marks,
                             .began_ms = command->began_ms,
                             .marks_index = has_marks && slot == 0 ? index : command->marks_index};
    fields_keep(&witness->arena, selection_fields(&at->jobs[at->jobs_count - 1].selection));
}

/* It does not use base/selection.c, which it checks. */
bool witness_job_covers(const struct witness_job *job, struct channel channel, const struct witness_message *message)
{
    const struct selection *is = &job->selection;
    bool has_user = is->from_uid.len == 0;
    for (size_t start = 0, end = 0; end <= is->from_uid.len && !has_user; end++) {
        if (end == is->from_uid.len || is->from_uid.data[end] == '\n') {
            has_user = bytes_is_equal(message->from_uid, bytes_of(is->from_uid.data + start, end - start));
            start = end + 1;
        }
    }
    return has_user && message->append_index < job->fence && message->timestamp_ms >= is->since_ms &&
           (is->before_ms == 0 || message->timestamp_ms < is->before_ms) &&
           type_filter_matches(is->channel_type, channel.type) &&
           (is->channel_id.len == 0 || bytes_is_equal(channel.id, is->channel_id)) &&
           bytes_has_prefix(channel.id, is->channel_prefix);
}

/* Whether a node may have taken the timestamp for one in the future. */
static bool may_be_misdated(const struct witness_job *job, const struct witness_message *message)
{
    return job->selection.has_level_3 &&
           message->timestamp_ms >= MIN(message->sent_ms, job->began_ms) + MESSAGE_AHEAD_MS - CLOCK_ERROR_MS;
}

static bool covers_at(const struct witness_job *job, struct channel channel, struct witness_message message,
                      uint64_t time_ms)
{
    message.timestamp_ms = time_ms;
    return witness_job_covers(job, channel, &message);
}

bool witness_job_may_delete(const struct witness *witness, const struct witness_job *job, struct channel channel,
                            const struct witness_message *message)
{
    if (witness_job_covers(job, channel, message))
        return true;

    /* If the cluster has believed a wrong clock, it cannot know the true time. */
    const struct sim *sim = witness->world->sim;
    bool knows_time = !sim->is_wrong_believed && !sim->has_skewed_stamps;
    uint64_t earliest_ms = MAX(knows_time ? message->sent_ms - CLOCK_ERROR_MS : 0, job->selection.since_ms);
    return may_be_misdated(job, message) && covers_at(job, channel, *message, earliest_ms);
}

bool witness_job_must_delete(const struct witness_job *job, struct channel channel,
                             const struct witness_message *message)
{
    bool is_too_old = job->selection.since_ms != 0 && may_be_misdated(job, message) &&
                      MIN(message->sent_ms, job->began_ms) < job->selection.since_ms + CLOCK_ERROR_MS;
    return witness_job_covers(job, channel, message) && !is_too_old;
}

/* I49: when a job ends, no message that it covers is left. */
static void check_gone(struct witness *witness, slot_id slot, const struct witness_job *job)
{
    const struct witness_slot *at = &witness->slots[slot];
    for (uint32_t c = 0; c < at->channels_count; c++) {
        const struct witness_channel *channel = &at->channels[c];
        for (uint64_t seq = 1; seq <= channel->last_seq; seq++) {
            const struct witness_message *message = &channel->messages[seq - 1];
            if (message->delete_index == 0 && witness_job_must_delete(job, channel->name, message))
                world_fail(witness->world, "I49: a job has ended, but message %llu of channel %.*s is left", LLU(seq),
                           (int)channel->name.id.len, (const char *)channel->name.id.data);
        }
    }
}

static void end(struct witness *witness, slot_id slot, uint64_t index, struct witness_job *job)
{
    job->has_ended = true;
    if (job->erases)
        witness_add_erasure(witness, slot,
                            (struct witness_erasure){index, .job = (size_t)(job - witness->slots[slot].jobs)});
}

static bool has_misdated(const struct witness_slot *slot, const struct witness_job *job)
{
    for (const struct witness_channel *channel = slot->channels; channel < slot->channels + slot->channels_count;
         channel++)
        for (uint64_t i = 0; i < channel->last_seq; i++)
            if (may_be_misdated(job, &channel->messages[i]))
                return selection_has_times(&job->selection);
    return false;
}

void witness_apply_job(struct witness *witness, slot_id slot, uint64_t index, const struct command *whole)
{
    const struct command_delete_job *command = &whole->delete_job;
    struct witness_slot *at = &witness->slots[slot];
    struct witness_job *job = witness_job(witness, slot, command->job);
    switch ((enum delete_job_step)command->step) {
    case DELETE_JOB_BEGIN:
        begin(witness, slot, index, whole);
        break;
    case DELETE_JOB_END:
        if (job != NULL && !job->has_ended) {
            check_gone(witness, slot, job);
            end(witness, slot, index, job);
            job->is_done = true;
            tally_add(&witness->world->sim->events, "USER_DELETED", 1);
        }
        break;
    case DELETE_JOB_END_HELD:
        if (job != NULL && !job->has_ended) {
            witness_check_held_job(witness, slot, job, command->held_messages);
            end(witness, slot, index, job);
        }
        break;
    case DELETE_JOB_CANCEL: /* only a leader sends it, for messages whose time is not known */
        if (job != NULL && !job->has_ended) {
            if (!has_misdated(at, job))
                world_fail(witness->world, "I49: a job is cancelled, although all timestamps are right");
            job->has_ended = true;
            job->blocks = false;
        }
        break;
    case DELETE_JOB_SPREAD:
        break;
    case DELETE_JOB_UNBLOCK:
        for (size_t i = 0; i < at->jobs_count; i++)
            at->jobs[i].blocks &= !bytes_is_equal(at->jobs[i].user, command->selection.from_uid);
        break;
    }
}

/* ---- I50: every job ends ------------------------------------------------------------------------ */
bool has_late_user_job(struct world *world, slot_id slot)
{
    const struct witness_slot *at = &world->sim->witness->slots[slot];
    for (size_t i = 0; i < at->jobs_count; i++)
        if (!at->jobs[i].has_ended)
            return true;
    return false;
}
