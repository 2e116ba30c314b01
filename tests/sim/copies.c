/* SPDX-License-Identifier: Apache-2.0 */
#include "copies.h"

#include "node/erasure/erasure.h"
#include "node/state/node_state.h"

static uint64_t set_of(const node_id *ids, uint32_t count)
{
    uint64_t ret = 0;
    for (uint32_t i = 0; i < count; i++)
        ret |= 1ull << ids[i];
    return ret;
}

static uint64_t staying_members(const struct members *table)
{
    uint64_t ret = 0;
    for (uint32_t i = 0; i < table->rows_count; i++)
        if (table->rows[i].state == MEMBERS_ACTIVE || table->rows[i].state == MEMBERS_DRAINING)
            ret |= 1ull << table->rows[i].id;
    return ret;
}

/* The certificate that a node would collect from its members for a slot now, without its signatures. */
struct signing {
    uint64_t signers;
    uint32_t voters;             /* the highest number that they state */
    const struct members *table; /* the newest that they have */
};

static struct signing signing_of(const struct machine *machine, slot_id slot)
{
    struct signing ret = {0};
    for (node_id id = 1; id <= machine->world->nodes; id++) {
        const struct node *node = world_node(machine->world, id);
        if (!machine_is_live(&machine->world->machines[id]) || node_find_peer(machine->node, id) == NULL ||
            !cluster_identity_is_same(node_identity(node), node_identity(machine->node)))
            continue;
        uint32_t voters = attest_count_voters(&node->groups[slot]);
        if (voters == 0)
            continue;
        ret.signers |= 1ull << node->options.id;
        ret.voters = MAX(ret.voters, voters);
        if (ret.table == NULL || node_members(node)->revision > ret.table->revision)
            ret.table = node_members(node);
    }
    return ret;
}

bool is_certifiable(const struct machine *machine, slot_id slot)
{
    struct signing signing = signing_of(machine, slot);
    return (uint32_t)__builtin_popcountll(signing.signers) > signing.voters / 2;
}

/* I122: step 7 of docs/guides/check-a-certificate.md, with the keys that are saved at the end of the change. */
static void check_certificate(const struct copies *copies, struct machine *machine, slot_id slot)
{
    struct signing signing = signing_of(machine, slot);
    uint32_t signers_count = (uint32_t)__builtin_popcountll(signing.signers);
    if (signers_count <= signing.voters / 2)
        return;

    uint32_t members_count = (uint32_t)__builtin_popcountll(staying_members(signing.table));
    uint32_t replicas = MIN(members_count, (uint32_t)signing.table->replica_count);
    if (signers_count <= replicas / 2)
        world_fail(machine->world, "I122: %u of %u replicas would sign for slot %u", signers_count, replicas, slot);
    if ((signing.signers & ~copies->saved_keys) != 0)
        world_fail(machine->world, "I122: a node whose key may never be saved would sign for slot %u", slot);
}

/* I123 */
static void check_status(struct copies *copies, struct machine *machine, slot_id slot)
{
    const struct members *table = node_members(machine->node);
    struct raft_status status;
    node_group_status(machine->node, slot, &status);
    copies->ever_voters[slot] |= set_of(status.config.voters, status.config.voters_count);
    if (table->revision == 0) /* the voters with which the slot has begun */
        copies->ever_voters[slot] |= set_of(table->replica_sets[slot].ids, table->replica_sets[slot].count);

    struct node_slot view;
    if (node_get_slot_without_counts(machine->node, slot, &view) &&
        (set_of(view.voters, view.voters_count) & ~copies->ever_voters[slot]) != 0)
        world_fail(machine->world, "I123: node %llu counts a copy of slot %u that has never existed", LLU(machine->id),
                   slot);
}

void check_copies(struct copies *copies, struct machine *machine)
{
    if (!machine_is_live(machine) || cluster_identity_is_none(node_identity(machine->node)))
        return;

    for (node_id id = 1; id <= machine->world->nodes; id++) {
        const struct node *node = world_node(machine->world, id);
        if (node != NULL && !cluster_identity_is_none(node_identity(node)) &&
            node_members(node)->operation.state != MEMBERS_OPERATION_RUNNING)
            copies->saved_keys |= staying_members(node_members(node));
    }

    assert(machine->world->slots <= ARRAY_LEN(copies->ever_voters));
    for (slot_id slot = 0; slot < machine->world->slots; slot++) {
        check_status(copies, machine, slot);
        check_certificate(copies, machine, slot);
    }
}
