/* SPDX-License-Identifier: Apache-2.0 */
/* The slots that restored nodes bring to a new cluster. 'lethed restore' writes all slots into a data directory, or one
 * part of them (struct cluster_part). The node is blank like an empty one, and names its part in each handshake.
 *
 * A cluster begins only if its nodes bring no slot, or each slot exactly once from the same restore. Each slot then has
 * the node that brought it as its only voter, until reconfigure.c has added the other replicas. */
#include "node/members/state.h"
#include "wire/config.h"

const struct cluster_part *node_part(const struct node *node)
{
    return &node->membership->part;
}

enum err parts_boot(struct node *node, struct why *why)
{
    struct store_value value;
    struct bytes row;
    store_value_init(&value);
    enum err err = store_get_slot_value(node->store, /* snapshot */ NULL, /* slot */ 0, STORE_SLOT_PART, &value, &row);
    if (err == OK) {
        struct codec codec = codec_reader(row, /* arena */ NULL);
        cluster_part_fields(&codec, &node->membership->part);
        err = codec_is_done(&codec) ? OK : ERR_BAD_FORMAT;
    }
    store_value_done(&value);
    node->is_restored = node->membership->part.count > 0;

    if (err == OK || err == ERR_NOT_FOUND)
        return OK;
    return why_set(why, err, "cannot read which slots were restored: %s", err_sentence(err));
}

/* Returns the part that a node of 'cluster.members' brings, according to its last handshake. */
static const struct cluster_part *part_of(const struct node *node, const struct node_member *member)
{
    static const struct cluster_part none;
    if (member->id == node->options.id)
        return &node->membership->part;

    const struct peer *peer = node_find_peer(node, member->id);
    return peer == NULL ? &none : &notes_of(node, peer)->part;
}

const struct cluster_part *parts_find_any(const struct node *node)
{
    for (uint32_t i = 0; i < node->options.members_count; i++)
        if (part_of(node, &node->options.members[i])->count > 0)
            return part_of(node, &node->options.members[i]);
    return NULL;
}

/* Checks that two nodes bring different parts of one restore. */
static enum err check_pair(const struct node *node, const struct node_member *a, const struct node_member *b,
                           struct why *why)
{
    const struct cluster_part *x = part_of(node, a), *y = part_of(node, b);
    const char *fault = NULL;
    if (x->count == 0 || y->count == 0)
        return OK;

    if (x->count != y->count)
        fault = "of different numbers of parts: restore one of them again";
    else if (x->fingerprint != y->fingerprint || !cluster_identity_is_same(&x->source, &y->source))
        fault = "from different sources or flags: restore one of them again";
    else if (x->number == y->number)
        fault = "which are the same slots: start one of them empty, or restore another part on it";
    else
        return OK;
    return why_set(why, ERR_CONFLICT,
                   "no cluster begins: node %.30s has the restored part %u/%u and node %.30s %u/%u, %s", a->name,
                   x->number, x->count, b->name, y->number, y->count, fault);
}

/* Returns the node of 'cluster.members' that brings the slot, or NULL. */
static const struct node_member *find_bringer(const struct node *node, slot_id slot)
{
    for (uint32_t i = 0; i < node->options.members_count; i++)
        if (cluster_part_has_slot(part_of(node, &node->options.members[i]), slot))
            return &node->options.members[i];
    return NULL;
}

/* Checks that some node brings each of `count` parts. Part n begins with slot n - 1. */
static enum err check_complete(const struct node *node, uint32_t count, struct why *why)
{
    struct buf missing = BUF_INIT;
    for (uint32_t number = 1; number <= count; number++)
        if (find_bringer(node, number - 1) == NULL)
            buf_printf(&missing, "%s%u/%u", missing.len == 0 ? "" : ", ", number, count);

    enum err err = OK;
    if (missing.len > 0) {
        err = why_set(why, ERR_CONFLICT,
                      "no cluster begins: no node of 'cluster.members' has the restored part %.100s: list its node, "
                      "or restore it on an empty one",
                      buf_string(&missing));
    }
    buf_done(&missing);
    return err;
}

enum err parts_check(const struct node *node, struct why *why)
{
    const struct node_member *members = node->options.members;
    for (uint32_t i = 0; i < node->options.members_count; i++) {
        for (uint32_t k = i + 1; k < node->options.members_count; k++) {
            enum err err = check_pair(node, &members[i], &members[k], why);
            if (err != OK)
                return err;
        }
    }

    const struct cluster_part *any = parts_find_any(node);
    return any == NULL ? OK : check_complete(node, any->count, why);
}

void parts_place(const struct node *node, struct members *first)
{
    for (slot_id slot = 0; slot < first->replica_sets_count; slot++) {
        const struct node_member *bringer = find_bringer(node, slot);
        assert(bringer != NULL);
        first->replica_sets[slot] = (struct members_replica_set){.count = 1, .ids = {bringer->id}};
    }
}

void parts_put_configs(const struct node *node, struct store_batch *batch)
{
    struct buf config = BUF_INIT;
    wire_config_encode(&config, &(struct raft_config){.voters_count = 1, .voters = {node->options.id}});
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        struct raft_pos base = node->groups[slot].base;
        if (cluster_part_has_slot(&node->membership->part, slot))
            store_put_config(batch, slot, base.index, base.term, buf_bytes(&config));
    }
    buf_done(&config);
}
