/* SPDX-License-Identifier: Apache-2.0 */
/* Sends one request to all nodes that hold a slot, and collects their answers. Each node gets its own part of the call,
 * a copy with priv.is_part set, and the original call ends when all parts have ended. A call that asks whether a delete
 * is purged also goes to the nodes that may have held the slot before. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/calls/state.h"
#include "node/limits.h"
#include "wire/config.h"

struct fan {
    struct node_call *call;
    struct group *group;
    fan_out_done *on_all;
    struct node_admin *admin; /* owned until on_all: the answers so far */
    uint32_t references;      /* unfinished parts, plus 1 while parts are being started */
    uint32_t free_items;      /* items of admin that are still free for nodes that are not members of the slot */
};

struct fan_part {
    struct node_call call;
    struct fan *fan;
    node_id to;
    bool is_member; /* `to` is a member of the slot, not a former replica */
};

static void fan_unref(struct fan *fan)
{
    assert(fan->references > 0);
    if (--fan->references > 0)
        return;

    if (fan->on_all != NULL) {
        fan->on_all(fan->group, fan->call, fan->admin);
    } else {
        fan->call->admin = fan->admin;
        waiter_finish(fan->group->node, fan->call, OK, NULL);
    }
    free(fan);
}

static void add_item(struct fan *fan, const struct node_admin_item *item)
{
    assert(fan->admin->items_count < ARRAY_LEN(fan->admin->items));
    fan->admin->items[fan->admin->items_count++] = *item;
}

/* A client has asked whether a delete is purged everywhere, and `item` is the answer of a former replica. Adds the item
 * to the result if that node's files may still have the deleted messages. The result may lack room for all such nodes.
 * But it has room for at least one, which is enough to show that the purge is not complete. */
static void add_former_item(struct fan *fan, struct node_admin_item item)
{
    raft_index delete_index = fan->call->replicas.delete_index;
    bool has_purged = item.purged[PURGE_ALL] >= delete_index;
    bool has_no_rows = strcmp(item.skipped_reason, NODE_NO_REPLICA) == 0;
    if (has_purged || has_no_rows || fan->free_items == 0)
        return;

    /* The client takes item.applied < delete_index to mean that the node can still return the deleted messages. A node
     * that has left the slot will never apply the delete, but it serves no reads of the slot either. So report the
     * delete as applied if the node confirms that it has left. Do the same if it has not answered (unheard), because
     * the Raft configuration here shows that it has left. The delete still counts as not purged. */
    if (item.unheard || strcmp(item.skipped_reason, NODE_FORMER_REPLICA) == 0)
        item.applied = delete_index;

    add_item(fan, &item);
    fan->free_items--;
}

/* Returns the word with which the API explains that a node's part has failed with err. */
static const char *skipped_reason_of(enum err err)
{
    if (err == ERR_OUTCOME_UNKNOWN)
        return "no_answer";
    if (err == ERR_CLOSED || err == ERR_STOPPING || err == ERR_STARTING)
        return "node_down";
    return err_slug(err);
}

/* Called when a part has ended: adds the node's answer, or the reason why there is none, to the result of the
 * original call. */
static void part_done(struct node_call *call, void *arg)
{
    struct fan_part *part = arg;
    struct fan *fan = part->fan;

    /* A node answers with a single item, about itself. If there is no answer, the item is marked as unheard. */
    struct node_admin_item item = {.unheard = true};
    if (call->err == OK && call->admin != NULL && call->admin->items_count > 0)
        item = call->admin->items[0];
    else
        (void)snprintf(item.skipped_reason, sizeof(item.skipped_reason), "%s", skipped_reason_of(call->err));
    item.node = part->to;
    item.is_former = !part->is_member;

    if (part->is_member)
        add_item(fan, &item);
    else
        add_former_item(fan, item);

    free(call->admin);
    fan_unref(fan);
    free(part);
}

/* Returns whether it is worth sending a part to this node. Only the leader hears from all members regularly; a
 * follower can only rule out nodes whose link broke. */
static bool may_be_up(const struct group *group, node_id id)
{
    const struct peer *peer = node_find_peer(group->node, id);
    if (peer == NULL)
        return false;
    if (group->role == RAFT_LEADER)
        return node_peer_is_up(group->node, id);
    return !peer->is_link_broken;
}

/* Starts the part of the call for the node `to`, which may be this node. is_member is false for a former replica. */
static void start_part(struct group *group, struct fan *fan, node_id to, bool is_member)
{
    struct node *node = group->node;
    struct fan_part *part = alloc_zero(sizeof(*part));
    fan->references++;
    part->fan = fan;
    part->to = to;
    part->is_member = is_member;

    struct node_call *call = &part->call;
    call->kind = fan->call->kind;
    call->slot = group->slot;
    call->priv.is_part = true;
    call->request_id = fan->call->request_id; /* borrowed: fan->call ends after all its parts */
    call->trace_id = fan->call->trace_id;
    if (call->kind == NODE_CALL_COMPACT) {
        call->compact = fan->call->compact;
    } else if (call->kind == NODE_CALL_REPLICAS) {
        call->replicas = fan->call->replicas;
    } else {
        assert(call->kind == NODE_CALL_CHECK);
        call->check = fan->call->check;
    }

    /* Parts time out before the original call, so that it can still report the other members' answers. */
    call->deadline_ms =
        fan->call->deadline_ms > NODE_ADMIN_MARGIN_MS ? fan->call->deadline_ms - NODE_ADMIN_MARGIN_MS : 0;
    call->priv.started_us = node_now_us(node);

    /* A request for the status of the replicas has a shorter deadline, so that a silent member delays it only
     * briefly. */
    uint64_t replicas_deadline_ms = call->priv.started_us / 1000 + NODE_REPLICAS_WAIT_MS;
    if (call->kind == NODE_CALL_REPLICAS && !call->replicas.is_patient && replicas_deadline_ms < call->deadline_ms)
        call->deadline_ms = replicas_deadline_ms;

    call->on_done = part_done;
    call->arg = part;
    waiter_open(node, call);

    /* This node runs its own part directly. A part that cannot be sent ends at once, as if the link had closed. */
    if (to == node->options.id)
        route_dispatch(group, call);
    else if (!may_be_up(group, to) || !forward_call(group, call, to))
        waiter_finish(node, call, ERR_CLOSED, /* text */ NULL);
}

void fan_out(struct group *group, struct node_call *call, fan_out_done *on_all)
{
    struct fan *fan = alloc_zero(sizeof(*fan));
    fan->call = call;
    fan->group = group;
    fan->on_all = on_all;
    fan->admin = alloc_zero(sizeof(*fan->admin));
    fan->references = 1; /* so that parts that end at once cannot free the fan before all have started */
    waiter_pend(group->node, call);

    node_id members[GROUP_NODES_MAX];
    uint8_t count = group_list_nodes(group, members);

    fan->free_items = ARRAY_LEN(fan->admin->items) - count;
    for (uint32_t i = 0; i < count; i++)
        start_part(group, fan, members[i], /* is_member */ true);

    /* To prove that a delete is purged, also ask the nodes that may have held the slot before. */
    bool is_about_delete = call->kind == NODE_CALL_REPLICAS && call->replicas.delete_index != 0;
    for (uint32_t i = 0; is_about_delete && i < group->node->peers_count; i++) {
        node_id id = group->node->peers[i].member.id;
        if (!wire_ids_have(members, count, id) && group->node->may_be_former_replica(group, id))
            start_part(group, fan, id, /* is_member */ false);
    }

    fan_unref(fan);
}
