/* SPDX-License-Identifier: Apache-2.0 */
/* Erasures that leave marks, and the imports that heed them (I131). The clients do what src/http does, but read the
 * marks from the replica of their own node, however old it is. The slots must refuse what that lets through. */
#include "base/delete_job.h"
#include "memdisk_internal.h"
#include "node_clients.h"

/* ---- the model -------------------------------------------------------------------------------- */
static bool is_marked_by(const struct witness_job *job, uint64_t last_ms, const struct msg_written *written)
{
    struct witness_job at_any_index = *job;
    at_any_index.fence = UINT64_MAX;

    /* A message without a time may have been written at any time that the job selects. */
    const struct witness_message message = {.from_uid = written->from_uid,
                                            .timestamp_ms =
                                                written->time_ms != 0 ? written->time_ms : job->selection.since_ms};
    bool is_of_person = job->selection.from_uid.len > 0;
    return job->has_marks && is_of_person && message.timestamp_ms <= last_ms &&
           witness_job_covers(&at_any_index, written->channel, &message);
}

static uint64_t tag_of(const struct witness_job *job)
{
    return mark_tag_of(job_id_hash(job->id), job->began_ms);
}

/* Returns the time up to which the marks of a job cover, at this index of slot 0. */
static uint64_t marked_ms(const struct witness_job *job, uint64_t index)
{
    uint64_t ret = job->began_ms;
    for (const struct witness_extension *one = job->extensions; one != NULL; one = one->next)
        if (one->index <= index)
            ret = MAX(ret, one->last_ms);
    return ret;
}

/* Whether a job that has begun in the slot by this index covers the message, unless slot 0 has voided its marks by
 * void_index. Extensions count only for slot 0's own answers: no slot refuses an import that one has overtaken. */
static bool is_marked(struct witness *witness, slot_id slot, uint64_t index, uint64_t void_index,
                      const struct msg_written *written)
{
    for (size_t i = 0; i < witness->slots[slot].jobs_count; i++) {
        const struct witness_job *job = &witness->slots[slot].jobs[i];
        uint64_t last_ms = void_index == UINT64_MAX ? job->began_ms : marked_ms(job, void_index);
        if (job->fence > index || !is_marked_by(job, last_ms, written))
            continue;
        uint64_t voided = witness_job(witness, /* slot */ 0, job->id)->void_index;
        if (voided == 0 || voided > void_index)
            return true;
    }
    return false;
}

static bool is_held_somewhere(struct witness *witness, struct bytes id)
{
    for (slot_id slot = 0; slot < witness->world->slots; slot++) {
        const struct witness_job *part = witness_job(witness, slot, id);
        if (part != NULL && part->has_ended && !part->is_done)
            return true;
    }
    return false;
}

void witness_apply_marks(struct witness *witness, uint64_t index, struct marks marks)
{
    for (size_t j = 0; j < witness->slots[0].jobs_count; j++) {
        struct witness_job *job = &witness->slots[0].jobs[j];
        for (const struct mark *mark = marks.items; mark < marks.items + marks.count; mark++) {
            if (!job->has_marks || mark->id.low != tag_of(job))
                continue;
            if (mark->id.high == MARK_EXTENSION) {
                struct witness_extension *extension = arena_alloc(&witness->arena, sizeof(*extension));
                *extension = (struct witness_extension){index, mark->times.end, job->extensions};
                job->extensions = extension;
                tally_add(&witness->world->sim->events, "MARKS_EXTENDED", 1);
            } else if (job->void_index == 0) {
                job->void_index = index;
            }
        }
        if (job->void_index == index && !is_held_somewhere(witness, job->id))
            world_fail(witness->world, "I131: entry %llu voids the marks of an erasure that can be certified",
                       LLU(index));
        tally_add(&witness->world->sim->events, "MARKS_VOIDED", job->void_index == index);
    }
}

bool witness_is_overtaken(struct witness *witness, slot_id slot, const struct command_append *append)
{
    const struct command_part *part = append->parts;
    bool is_from_the_past = false, is_overtaken = false;
    for (uint32_t m = 0; part->originals != NULL && m < part->messages_count; m++)
        is_from_the_past |= command_original_may_be_erased(&part->originals[m]);
    for (size_t i = 0; is_from_the_past && i < witness->slots[slot].jobs_count; i++)
        is_overtaken |= witness->slots[slot].jobs[i].marks_index > append->marks_index;
    tally_add(&witness->world->sim->events, "IMPORT_OVERTAKEN", is_overtaken);
    return is_overtaken;
}

void witness_check_unmarked(struct witness *witness, slot_id slot, uint64_t index, struct channel channel,
                            const struct message_body *message, const struct command_original *original)
{
    const struct msg_written written = {channel, message->from_uid, .time_ms = original->timestamp_ms};
    if (command_original_may_be_erased(original) && is_marked(witness, slot, index, UINT64_MAX, &written))
        world_fail(witness->world, "I131: entry %llu imports a message that an earlier erasure covers", LLU(index));
}

/* ---- the clients ------------------------------------------------------------------------------ */
static uint32_t marked_jobs_count(const struct witness *witness)
{
    uint32_t ret = 0;
    for (size_t i = 0; i < witness->slots[0].jobs_count; i++)
        ret += witness->slots[0].jobs[i].has_marks;
    return ret;
}

bool op_meets_mark(struct op *op, struct machine *machine, struct command *command)
{
    struct world *world = op->clients->world;
    struct witness *witness = world->sim->witness;
    const struct command_part *part = command->append.parts;
    if (part->originals == NULL || marked_jobs_count(witness) == 0 || !machine_is_live(machine) ||
        machine->disk->reads_fail || machine->history->is_damaged)
        return false;

    struct arena arena;
    struct msg_answer answer;
    bool ret = false;
    uint32_t count = 0;
    arena_init(&arena);
    struct msg_written *written = arena_alloc(&arena, part->messages_count * sizeof(*written));
    for (uint32_t m = 0; m < part->messages_count; m++)
        if (command_original_may_be_erased(&part->originals[m]))
            written[count++] = (struct msg_written){part->channel, part->messages[m].from_uid,
                                                    .time_ms = part->originals[m].timestamp_ms};

    const struct msg_query query = {.kind = MSG_QUERY_ERASED, .erased = {written, .count = count}};
    if (node_ask(machine->node, &query, &arena, &answer, NULL) == OK && answer.applied_index != 0) {
        command->flags |= COMMAND_MARKED;
        command->append.marks_index = answer.applied_index;
        for (uint32_t i = 0; i < count; i++) {
            bool is_erased = answer.erased.data[i] != MSG_NOT_ERASED;
            if (is_erased != is_marked(witness, /* slot */ 0, answer.applied_index, answer.applied_index, &written[i]))
                world_fail(world, "I131: the marks of node %llu differ from the erasures", LLU(machine->id));
            ret |= is_erased;
        }
    }
    arena_done(&arena);
    tally_add(&world->sim->events, "IMPORT_ERASED", ret);
    return ret;
}

void op_spread_marked_job(struct op *op)
{
    static const struct words no_options;
    struct world *world = op->clients->world;
    struct machine *machine = &world->machines[op->node];
    if (op->call.result->job.is_busy || !machine_is_live(machine))
        return;

    op->marked_job->delete_job.marks_index = op->call.result->log_index;
    for (slot_id slot = 1; slot < world->slots; slot++)
        (void)clients_command(op->clients, machine, &no_options, slot, op->marked_job);
}

enum step clients_marked_job(struct clients *clients, struct machine *machine, const struct words *words,
                             const struct command_delete_job *job)
{
    struct arena *arena = &clients->world->sim->witness->arena;
    struct command *command = arena_alloc(arena, sizeof(*command));
    *command = (struct command){.kind = COMMAND_DELETE_JOB, .flags = COMMAND_MARKED, .delete_job = *job};
    command->delete_job.job = arena_copy(arena, job->job);
    fields_keep(arena, selection_fields(&command->delete_job.selection));

    enum step step = clients_command(clients, machine, words, /* slot */ 0, command);
    clients->ops[clients->count - 1]->marked_job = command;
    return step;
}
