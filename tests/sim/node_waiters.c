/* SPDX-License-Identifier: Apache-2.0 */
/* Readers that wait at a node for the channels a to e, as in src/http/server/watch.c (I64). They begin with the first
 * `sync` at the node, and return after its restarts. A reader that is woken reads all that the witness has. */
#include "node_expect.h"
#include "node_witness.h"

enum { CHANNEL_TYPE = 2, WAIT_MS = 5000, WAKE_MS = 10000 };

static struct channel channel_of(int i)
{
    return (struct channel){CHANNEL_TYPE, bytes_of(&"abcde"[i], 1)};
}

static slot_id slot_of(const struct world *world, int i)
{
    return channel_slot(channel_of(i), world->slots);
}

static void wake_channel(void *arg, uint64_t channel, uint64_t index)
{
    struct waiter *waiter = arg;
    waiter->is_woken |= waiter->is_waiting && channel == waiter->channel && index > waiter->index;
}

static void on_notification(void *arg, const struct node_notification *notifications, uint32_t count)
{
    struct machine *machine = arg;
    for (uint32_t n = 0; n < count; n++) {
        for (int i = 0; i < WAITERS; i++) {
            struct waiter *waiter = &machine->history->waiters[i];
            if (slot_of(machine->world, i) != notifications[n].slot)
                continue;
            bool is_listed = node_visit_changed(machine->node, notifications[n], wake_channel, waiter);
            if (!is_listed)
                wake_channel(waiter, waiter->channel, notifications[n].through);
            tally_add(&machine->world->sim->events, is_listed ? "WAITER_REMOTE" : "WAITER_UNLISTED",
                      notifications[n].is_remote && waiter->is_woken);
        }
    }
}

/* A reader waits again one turn after its read, so notifications can come in between. */
void waiters_turn(struct machine *machine)
{
    struct history *history = machine->history;
    if (!history->has_waiters)
        return;
    bool is_new = history->waiters_boot != machine->boots + 1;
    history->waiters_boot = machine->boots + 1;
    if (is_new)
        node_set_listener(machine->node, on_notification, machine);
    for (int i = 0; i < WAITERS; i++) {
        struct waiter *waiter = &history->waiters[i];
        slot_id slot = slot_of(machine->world, i);
        node_subscribe(machine->node, slot, machine_now_ms(machine) + WAIT_MS);
        if (is_new || waiter->is_woken) {
            *waiter = (struct waiter){channel_hash(channel_of(i)),
                                      .index = machine->world->sim->witness->slots[slot].applied};
        } else if (!waiter->is_waiting) {
            waiter->is_waiting = true;
            waiter->is_woken = node_has_changed(machine->node, slot, waiter->channel, waiter->index);
        }
    }
}

static bool has_missed(struct world *world, node_id id, int i)
{
    const struct history *history = world->machines[id].history;
    if (!history->has_waiters || !machine_is_live(&world->machines[id]) || !world_is_member(world, id))
        return false;
    const struct witness_channel *channel = witness_channel(world->sim->witness, slot_of(world, i), channel_of(i));
    for (uint64_t k = 0; channel != NULL && k < channel->last_seq; k++) {
        const struct witness_message *message = &channel->messages[k];
        if (!message->is_hole &&
            MAX(witness_text(message, UINT64_MAX).index, message->delete_index) > history->waiters[i].index)
            return true;
    }
    return false;
}

enum step wait_woken(struct world *world)
{
    for (node_id id = 1; id <= world->nodes; id++) {
        for (int i = 0; i < WAITERS; i++) {
            for (uint64_t waited_ms = 0; has_missed(world, id, i); waited_ms += 100) {
                if (waited_ms >= WAKE_MS)
                    return step_fail(world, "I64: a reader of '%c' at node %llu is not woken", 'a' + i, LLU(id));
                if (!world_run(world, 100))
                    return STEP_FAILED;
            }
        }
    }
    return STEP_OK;
}
