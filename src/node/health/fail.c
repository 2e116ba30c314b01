/* SPDX-License-Identifier: Apache-2.0 */
/* Stops a node that cannot continue, and reports damaged rows. node_fail replaces the send functions of struct
 * node_world with functions that do nothing, so that no packet or reply leaves during the rest of the turn. */
#include "node/health/alarm.h"
#include "node/health/fail.h"
#include "node/state/node_state.h"

static bool mute_send(void *arg, node_id to, enum node_priority priority, const struct raft_packet *packet)
{
    (void)arg, (void)to, (void)priority, (void)packet;
    return false;
}

static bool mute_request(void *arg, node_id to, const struct call_request *request)
{
    (void)arg, (void)to, (void)request;
    return false;
}

static bool mute_response(void *arg, node_id to, const struct call_response *response)
{
    (void)arg, (void)to, (void)response;
    return false;
}

static bool mute_frame(void *arg, node_id to, uint8_t kind, struct bytes body)
{
    (void)arg, (void)to, (void)kind, (void)body;
    return false;
}

static void node_mute(struct node_world *world)
{
    world->send = mute_send;
    world->send_request = mute_request;
    world->send_response = mute_response;
    world->send_frame = mute_frame;
}

void node_fail(struct node *node, enum err err, const char *text)
{
    if (node->is_failed)
        return;
    node->is_failed = true;
    node_mute(&node->world);

    /* The alarm for damaged data must outlast the process. Save it now, because the disk thread will get no further
     * batch. */
    if (err == ERR_CORRUPT || (err == ERR_REOPEN && store_has_damage(node->store))) {
        alarm_raise(node, NODE_ALARM_CORRUPT, "%s", text);
        alarm_save_if_changed(node);
    }

    node->world.fatal(node->world.arg, err, text);
}

void damage_found(struct node *node, slot_id slot)
{
    alarm_raise(node, NODE_ALARM_CORRUPT, "slot %u: a row failed its checksum when it was read", slot);

    /* Have the loop check the slot (checks/). It looks at the slots' flags only if has_damage is set. */
    if (slot < node->groups_count) {
        atomic_fetch_add(&node->groups[slot].damage_reports, 1);
        atomic_store(&node->groups[slot].is_damaged, true);
        atomic_store(&node->has_damage, true);
        node->world.wake(node->world.arg);
    }
}
