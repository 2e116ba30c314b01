/* SPDX-License-Identifier: Apache-2.0 */
/* Probes a node before it is added to the cluster. A *probe* connects to an address only to read the identity of the
 * node there. So the operator learns at once of a wrong address, cluster or name, a data directory that is not empty,
 * or a build that is too old.
 *
 * Nodes are also probed before they are added automatically: when a single node grows into a cluster (grow.c), and when
 * a node returns with an empty disk (replace.c). Each probe has a number, by which node_found finds out who sent it. */
#include <string.h>

#include "node/calls/calls.h"
#include "node/members/state.h"

bool probe_start(struct node *node, struct node_call *call, const struct node_member_change *change)
{
    uint64_t number = ++node->membership->probes_count;
    if (!node->world.probe(node->world.arg, number, change->address))
        return false;
    call->priv.id = number;
    waiter_pend(node, call);
    return true;
}

enum err probe_check(const struct node *node, const char *name, const char *address, const struct node_found *found,
                     struct why *why)
{
    const char *cluster_name = store_identity(node->store)->cluster_id;
    uint32_t level = node->membership->table.feature_level;

    if (!found->is_answered) {
        return why_set(why, ERR_CONFLICT,
                       "no node answers at '%.100s' (%s): start node %s first, and check its address", address,
                       found->text, name);
    }

    if (strcmp(found->cluster_id, cluster_name) != 0) {
        return why_set(why, ERR_CONFLICT,
                       "the node at '%.100s' belongs to cluster '%s', not to '%s': correct its "
                       "'cluster.name'",
                       address, found->cluster_id, cluster_name);
    }

    if (strcmp(found->name, name) != 0) {
        return why_set(why, ERR_CONFLICT, "node %s is at '%.100s', not node %s: correct 'name' or 'address'",
                       found->name, address, name);
    }

    if (!found->speaks || found->feature_level < level) {
        return why_set(why, ERR_CONFLICT,
                       "node %s supports feature level %u%s, and the cluster uses level %u: start it with "
                       "the build of the other nodes",
                       name, found->feature_level, found->speaks ? "" : " and another protocol", level);
    }

    if (found->slot_count != node->groups_count) {
        return why_set(why, ERR_CONFLICT,
                       "node %s has %u slots, the cluster has %u: give it the cluster's "
                       "'cluster.slot_count', and move its data directory aside",
                       name, found->slot_count, node->groups_count);
    }

    if (!cluster_identity_is_none(&found->identity)) {
        return why_set(why, ERR_CONFLICT,
                       "node %s has data of another cluster, %s: to add it, stop it, move its data directory "
                       "aside, list the present members in its 'cluster.members', and start it",
                       name, cluster_identity_text(&found->identity).text);
    }

    if (found->part.count > 0) {
        return why_set(why, ERR_CONFLICT,
                       "node %s has restored data, which can only begin a new cluster: to add it, stop it, move its "
                       "data directory aside, and start it",
                       name);
    }
    return OK;
}

void node_found(struct node *node, uint64_t number, const struct node_found *found)
{
    ASSERT_THREAD(&node->loop);

    /* If the probe was sent for an operator's request to add a node, that call waits under the probe's number. */
    struct node_call *call = waiter_find_pending(node, NODE_CALL_MEMBER, number);
    struct node_member_change change;
    struct why why = {0};

    /* The answer arrives between two turns of the loop, so the time of the last turn is out of date. */
    node->now_ms = node_now_us(node) / 1000;

    node->world.wake(node->world.arg);

    if (grow_handle_probe(node, number, found) || replace_handle_probe(node, number, found))
        return;

    /* Otherwise the probe was for a call. `call` is NULL if it has ended meanwhile, for example by a timeout.
     * Its command is valid, because member_change has decoded it before the probe. */
    if (call == NULL || !placement_read_change(blob_bytes(call->command), &change))
        return;

    list_remove(&call->priv.link);
    enum err err = probe_check(node, change.name, change.address, found, &why);
    if (err != OK) {
        waiter_finish(node, call, err, why.text);
        return;
    }
    /* Handle the request again from the start, because the member table may have changed during the probe. */
    change_continue(&node->groups[0], call, found->zone);
}
