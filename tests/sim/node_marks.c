/* SPDX-License-Identifier: Apache-2.0 */
/* Erasures that leave marks, and the imports that heed them (I131). The clients do what src/http does, but read the
 * marks from the replica of their own node, however old it is. The slots must refuse what that lets through. */
#include "memdisk_internal.h"
#include "node_clients.h"

/* ---- the model -------------------------------------------------------------------------------- */
static bool is_marked_by(const struct witness_job *job, const struct msg_written *written)
{
    struct witness_job at_any_index = *job;
    at_any_index.fence = UINT64_MAX;

    /* A message without a time may have been written at any time that the job selects. */
    const struct witness_message message = {.from_uid = written->from_uid,
                                            .timestamp_ms =
                                                written->time_ms != 0 ? written->time_ms : job->selection.since_ms};
    return job->has_marks && message.timestamp_ms <= job->began_ms &&
           witness_job_covers(&at_any_index, written->channel, &message);
}

/* Whether a job that has begun in the slot by this index covers the message. */
static bool is_marked(const struct witness_slot *slot, uint64_t index, const struct msg_written *written)
{
    for (size_t i = 0; i < slot->jobs_count; i++)
        if (slot->jobs[i].fence <= index && is_marked_by(&slot->jobs[i], written))
            return true;
    return false;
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
    const struct msg_written written = {channel, message->from_uid, original->timestamp_ms};
    if (command_original_may_be_erased(original) && is_marked(&witness->slots[slot], index, &written))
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
    const struct witness *witness = world->sim->witness;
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
            written[count++] =
                (struct msg_written){part->channel, part->messages[m].from_uid, part->originals[m].timestamp_ms};

    const struct msg_query query = {.kind = MSG_QUERY_ERASED, .erased = {written, count}};
    if (node_ask(machine->node, &query, &arena, &answer, NULL) == OK && answer.applied_index != 0) {
        command->flags |= COMMAND_MARKED;
        command->append.marks_index = answer.applied_index;
        for (uint32_t i = 0; i < count; i++) {
            bool is_erased = answer.erased.data[i] != MSG_NOT_ERASED;
            bool may_be_joined = is_erased && marked_jobs_count(witness) > MARK_TIMES_MAX;
            if (is_erased != is_marked(&witness->slots[0], answer.applied_index, &written[i]) && !may_be_joined)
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
