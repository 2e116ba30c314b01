/* SPDX-License-Identifier: Apache-2.0 */
/* The names of senders who have no message left in a channel (I110, I111, I112). The rules are stated here again, in
 * terms of the model's messages, and without the code of src/msg/apply/senders.c. */
#include <string.h>

#include "msg/jobs.h"
#include "msg/msg.h"
#include "node_expect.h"
#include "node_witness.h"

/* The values of a slot in the store of one node. Returns false if they cannot be read. */
static bool read_slot(struct machine *machine, slot_id slot, uint64_t *ret_purged, uint64_t *ret_floor)
{
    struct msg_unproven unproven;
    struct msg_slot_state state;
    if (msg_find_unproven(machine->msg, slot, &unproven) != OK ||
        msg_get_slot_state(machine->msg, slot, &state, NULL) != OK)
        return false;

    *ret_purged = unproven.proven.purged;
    *ret_floor = state.floor;
    return true;
}

/* Whether the node's delete log has a record of the channel in this range of log indexes, or cannot tell. */
static bool has_record(struct machine *machine, slot_id slot, struct channel channel, uint64_t from, uint64_t to)
{
    struct store_iter *iter = store_iter_delete_log(machine->store, NULL, slot, &channel, from, to);
    bool is_found = store_iter_next(iter);
    return store_iter_done(iter) != OK || is_found;
}

/* Whether a FORGET or a job has removed the row that this message had, at any index that the model has reached. */
static bool is_erased(const struct witness_slot *slot, struct channel channel, const struct witness_message *message)
{
    for (size_t i = 0; i < slot->jobs_count; i++) {
        const struct witness_job *job = &slot->jobs[i];
        bool removes_rows = job->is_done && job->selection.from_uid.len > 0 && !selection_has_times(&job->selection);
        if (removes_rows && witness_job_covers(job, channel, message))
            return true;
    }
    return message->forget_index != 0;
}

/* ---- I110: no row goes too early --------------------------------------------------------------- */

static void check_message(struct machine *machine, slot_id slot, const struct witness_channel *channel, uint64_t seq,
                          uint64_t applied, uint64_t purged)
{
    const struct witness_message *message = &channel->messages[seq - 1];
    if (message->is_hole || message->from_uid.len == 0 || message->append_index > applied)
        return;

    struct row_user_channel row = {0};
    enum err err = store_get_user_channel(machine->store, NULL, slot, message->from_uid, channel->name, &row);
    if (err != OK && err != ERR_NOT_FOUND)
        return;

    const uint64_t deleted = message->delete_index <= applied ? message->delete_index : 0;
    const char *fault = NULL;
    if (err == OK && row.first_seq <= seq) {
        if (row.is_idle && (deleted == 0 || deleted > row.idle_index))
            fault = "was marked as idle before the delete";
    } else if (deleted == 0) {
        fault = "is gone, and the message is not";
    } else if (deleted > purged && !is_erased(&machine->world->sim->witness->slots[slot], channel->name, message)) {
        fault = "is gone before all nodes have purged the delete";
    }

    if (fault != NULL)
        world_fail(machine->world, "I110: node %llu: the user row of message %llu of channel %.*s %s", LLU(machine->id),
                   LLU(seq), (int)channel->name.id.len, (const char *)channel->name.id.data, fault);
}

void check_senders(struct machine *machine, slot_id slot)
{
    const struct witness_slot *model = &machine->world->sim->witness->slots[slot];
    struct row_applied applied;
    uint64_t purged, floor;
    if (store_get_applied(machine->store, NULL, slot, &applied) != OK || !read_slot(machine, slot, &purged, &floor))
        return;

    for (uint32_t c = 0; c < model->channels_count; c++)
        for (uint64_t seq = 1; seq <= model->channels[c].last_seq; seq++)
            check_message(machine, slot, &model->channels[c], seq, applied.index, purged);
}

bool has_dropped_senders(struct machine *machine, slot_id slot)
{
    struct store_value value;
    struct bytes bytes = BYTES_NONE;
    store_value_init(&value);
    enum err err = store_get_slot_value(machine->store, NULL, slot, STORE_SLOT_SENDERS_DROPPED, &value, &bytes);
    struct reader reader = reader_of(bytes);
    uint64_t index = err == OK ? reader_le64(&reader) : 0;
    store_value_done(&value);

    struct slot_history *history = &machine->history->slots[slot];
    bool is_new = index > history->senders_dropped;
    history->senders_dropped = index;
    if (is_new)
        tally_add(&machine->world->sim->events, "SENDERS_DROPPED", 1);
    return is_new;
}

/* ---- I111: a row that is due goes -------------------------------------------------------------- */

static bool has_message(const struct witness_channel *channel, struct bytes user)
{
    for (uint64_t i = 0; i < channel->last_seq; i++)
        if (channel->messages[i].delete_index == 0 && bytes_is_equal(channel->messages[i].from_uid, user))
            return true;
    return false;
}

bool has_late_sender(struct world *world, slot_id slot)
{
    enum { DEADLINE_MOST_MS = 60000 }; /* with a longer one, the simulator does not wait for two sweeps */
    node_id leader = world_leader(world, slot);
    if (leader == 0 || world->options.node.erase_deadline_ms > DEADLINE_MOST_MS)
        return false;

    struct machine *machine = &world->machines[leader];
    uint64_t purged, floor;
    if (machine_has_damage(machine, false) || !read_slot(machine, slot, &purged, &floor))
        return false;

    bool is_late = false;
    struct store_iter *iter = store_iter_user_channels(machine->store, NULL, slot, BYTES_NONE, (struct channel){0});
    while (!is_late && store_iter_next(iter)) {
        struct bytes user;
        const struct row_user_channel *row = store_iter_user_channel_row(iter, &user);
        const struct channel name = store_iter_channel(iter);
        if (witness_is_held(&world->sim->witness->slots[slot], name) ||
            has_message(witness_channel(world->sim->witness, slot, name), user))
            continue;

        /* I89 makes sure that the purge of the deletes is proven. */
        is_late = !row->is_idle || (MIN(row->idle_index, floor) <= purged &&
                                    !has_record(machine, slot, name, purged + 1, row->idle_index));
    }
    return store_iter_done(iter) == OK && is_late;
}

/* ---- I112: an erased name does not return to the log ------------------------------------------- */

void witness_apply_drop_senders(struct witness *witness, slot_id slot, const struct command_drop_senders *command)
{
    const struct witness_channel *channel = witness_channel(witness, slot, command->channel);
    for (uint32_t i = 0; i < command->users_count; i++) {
        const struct bytes user = command->users[i];
        bool is_known = false;
        for (uint64_t at = 0; channel != NULL && !is_known && at < channel->last_seq; at++)
            is_known = bytes_is_equal(channel->messages[at].from_uid, user) &&
                       !is_erased(&witness->slots[slot], channel->name, &channel->messages[at]);

        if (!is_known)
            world_fail(witness->world, "I112: the log of slot %u names %.*s after the erasure", slot, (int)user.len,
                       (const char *)user.data);
    }
    tally_add(&witness->world->sim->events, "SENDERS_NAMED", 1);
}

/* ---- scenarios --------------------------------------------------------------------------------- */

enum step expect_sender(struct world *world, struct machine *machine, const struct words *words)
{
    if (words->words_count != 6)
        return STEP_UNKNOWN;

    const struct channel channel = {.type = 2, .id = bytes_of_string(words->word[3])};
    struct row_user_channel row;
    enum err err = store_get_user_channel(machine->store, NULL, channel_slot(channel, world->slots),
                                          bytes_of_string(words->word[4]), channel, &row);
    const char *state = "none";
    if (err == OK)
        state = row.is_idle ? "idle" : "active";
    else if (err != ERR_NOT_FOUND)
        state = err_slug(err);
    return strcmp(state, words->word[5]) == 0 ? STEP_OK : step_fail(world, "the sender is %s", state);
}
