/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes an operator's request to change the nodes of the cluster, and the answer to it, so that both can
 * be sent between nodes. The answer says which data must move, or how much has moved. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/codec.h"
#include "node/members/placement.h"
#include "wire/config.h"
#include "wire/limits.h"

static_assert((int)NODE_OPERATION_CANCELLED == (int)MEMBERS_OPERATION_CANCELLED &&
                  (int)NODE_OPERATION_RUNNING == (int)MEMBERS_OPERATION_RUNNING,
              "states of an operation");
static_assert((int)NODE_OPERATIONS_EARLIER_MAX == (int)MEMBERS_EARLIER_MAX, "earlier operations that are kept");
static_assert((int)NODE_PLACED_LEAVING == (int)MEMBERS_LEAVING && (int)NODE_PLACED_DRAINING == (int)MEMBERS_DRAINING,
              "states of a member");

/* ---- changes ------------------------------------------------------------------------------------- */

static void change_fields(struct codec *codec, struct node_member_change *change)
{
    uint8_t what = (uint8_t)change->what;
    codec_u8(codec, &what, NODE_MEMBER_CHANGE_KINDS - 1);
    if (codec_is_reading(codec))
        change->what = (enum node_member_what)what;
    codec_bool(codec, &change->dry_run);
    codec_u64(codec, &change->id, WIRE_NODE_ID_MAX);

    /* The id 0 means "let the cluster choose one", which is valid only for adding a node. */
    codec_check(codec, change->id > 0 || change->what == NODE_MEMBER_ADD);
    codec_u64(codec, &change->replaces, WIRE_NODE_ID_MAX);
    CODEC_NUMBERS(codec, &change->revision);
    codec_u8(codec, &change->replica_count, RAFT_MEMBERS_MAX);
    codec_string(codec, change->address, sizeof(change->address));
    codec_string(codec, change->name, sizeof(change->name));
}

struct blob *node_member_encode(const struct node_member_change *change)
{
    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);

    /* A writer only reads the struct, so casting away const is safe. */
    change_fields(&codec, (struct node_member_change *)change);

    struct blob *ret = blob_copy(buf_bytes(&buf));
    buf_done(&buf);
    return ret;
}

bool placement_read_change(struct bytes bytes, struct node_member_change *ret)
{
    struct codec codec = codec_reader(bytes, NULL);
    change_fields(&codec, ret);
    return codec_is_done(&codec);
}

/* ---- placements: from the tables of members -------------------------------------------------------- */

static uint32_t count_slots(const struct members *table, node_id id)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < table->replica_sets_count; i++)
        ret += members_has(&table->replica_sets[i], id);
    return ret;
}

/* Returns the slot's replica set, or an empty set if the table does not have the slot yet. */
static const struct members_replica_set *replica_set_or_empty(const struct members *table, uint32_t slot)
{
    static const struct members_replica_set nowhere;
    return slot < table->replica_sets_count ? &table->replica_sets[slot] : &nowhere;
}

/* Adds to the placement the members that are not removed, each with its number of slots before and after the change. */
static void add_nodes(struct node_placement *ret, const struct members *from, const struct members *to)
{
    for (uint32_t i = 0; i < to->rows_count; i++) {
        const struct members_row *row = &to->rows[i];
        if (row->state == MEMBERS_REMOVED)
            continue;
        struct node_placed *node = &ret->nodes[ret->nodes_count++];
        *node = (struct node_placed){.id = row->id,
                                     .state = row->state,
                                     .slots_before = count_slots(from, row->id),
                                     .slots_after = count_slots(to, row->id)};
        static_assert(sizeof(node->zone) == sizeof(row->zone), "a zone is copied as a whole");
        memcpy(node->zone, row->zone, sizeof(node->zone));
        memcpy(node->name, row->name, sizeof(node->name));
    }
}

/* Adds to the placement the slots whose nodes differ between the two tables. */
static void add_moves(struct node_placement *ret, const struct members *from, const struct members *to)
{
    for (uint32_t i = 0; i < to->replica_sets_count; i++) {
        const struct members_replica_set *old = replica_set_or_empty(from, i), *new = &to->replica_sets[i];
        if (!placement_is_equal(old, new)) {
            struct node_move *move = &ret->moves[ret->moves_count++];
            *move = (struct node_move){.slot = i, .from_count = old->count, .to_count = new->count};
            memcpy(move->from, old->ids, sizeof(move->from));
            memcpy(move->to, new->ids, sizeof(move->to));
        }
    }
}

/* Returns the lowest number of replicas that any slot has on nodes that are up. */
static uint8_t count_fewest_up(const struct members *table, const struct placement_down *down)
{
    uint8_t ret = table->replica_count;
    for (const struct members_replica_set *replica_set = table->replica_sets;
         replica_set < table->replica_sets + table->replica_sets_count; replica_set++) {
        uint8_t up = 0;
        for (uint8_t i = 0; i < replica_set->count; i++)
            up += !placement_is_down(down, replica_set->ids[i]);
        ret = MIN(ret, up);
    }
    return ret;
}

/* Converts an operation of the member table to its form in a placement. `moves` is the number of slots that it must
 * bring up to date, and moves_settled how many of them are done. */
static struct node_operation operation_of(const struct members_operation *operation, uint32_t moves,
                                          uint32_t moves_settled)
{
    return (struct node_operation){.state = operation->state,
                                   .what = operation->what,
                                   .revision = operation->revision,
                                   .node = operation->node,
                                   .replaced = operation->replaced,
                                   .started_ms = operation->started_ms,
                                   .ended_ms = operation->ended_ms,
                                   .moves = moves,
                                   .moves_settled = moves_settled};
}

/* Builds the answer to the operator: the plan for changing the table `from` into `to`, or the progress of the last
 * operation if both are the same table. `progress` has the current counts of slots, and the nodes that are down. The
 * caller frees the result. */
static struct node_placement *placement_of(const struct members *from, const struct members *to,
                                           const struct placement_progress *progress)
{
    struct node_placement *ret = alloc_zero(sizeof(*ret) + to->replica_sets_count * sizeof(ret->moves[0]));
    ret->revision = to->revision;
    ret->replica_count = to->replica_count;
    ret->replicas_up = from == to ? (uint8_t)progress->replicas_up : count_fewest_up(to, &progress->down);
    ret->feature_level = to->feature_level;
    ret->slots = progress->slots;
    add_nodes(ret, progress->present != NULL ? progress->present : from, to);
    add_moves(ret, from, to);

    /* Count the settled slots. No slot has moved yet if the change is only planned (from != to), or if the table has
     * never changed (revision 0). Then exactly the slots that need no move are settled. */
    bool is_before_any_move = from != to || to->revision == 0;
    ret->settled = is_before_any_move ? progress->slots - ret->moves_count : progress->settled;

    /* Report the latest operation, with the number of slots that it must move, and how many of them are done. */
    ret->operation = operation_of(&to->operation, to->operation.moves_count, progress->moves_settled);

    /* The table also has a history of earlier operations, but no longer knows which slots they moved. So report the
     * counts of the whole cluster as the progress of each. */
    ret->earlier_count = to->earlier_count;
    for (uint32_t i = 0; i < to->earlier_count; i++)
        ret->earlier[i] = operation_of(&to->earlier[i], progress->slots, progress->settled);
    return ret;
}

/* ---- placements: their binary form ------------------------------------------------------------------ */

static void node_fields(struct codec *codec, struct node_placed *node)
{
    codec_u64(codec, &node->id, WIRE_NODE_ID_MAX);
    codec_string(codec, node->name, sizeof(node->name));
    codec_u8(codec, &node->state, UINT8_MAX);
    codec_string(codec, node->zone, sizeof(node->zone));
    codec_u32(codec, &node->slots_before, SLOTS_MAX);
    codec_u32(codec, &node->slots_after, SLOTS_MAX);
}

static void operation_fields(struct codec *codec, struct node_operation *operation)
{
    codec_u8(codec, &operation->state, NODE_OPERATION_CANCELLED);
    codec_u8(codec, &operation->what, NODE_MEMBER_CHANGE_KINDS - 1);
    CODEC_NUMBERS(codec, &operation->revision, &operation->node, &operation->replaced, &operation->started_ms,
                  &operation->ended_ms);
    codec_u32(codec, &operation->moves, SLOTS_MAX);
    codec_u32(codec, &operation->moves_settled, SLOTS_MAX);
}

static void move_fields(struct codec *codec, struct node_move *move)
{
    codec_u32(codec, &move->slot, SLOTS_MAX - 1);
    wire_ids_fields(codec, move->from, &move->from_count);
    wire_ids_fields(codec, move->to, &move->to_count);
}

/* Writes or reads all fields of a placement except its array of moves, which the caller handles. */
static void placement_fields(struct codec *codec, struct node_placement *placement)
{
    CODEC_NUMBERS(codec, &placement->revision);
    codec_u8(codec, &placement->replica_count, UINT8_MAX);
    codec_u8(codec, &placement->replicas_up, RAFT_MEMBERS_MAX);
    codec_u32(codec, &placement->feature_level, UINT32_MAX);
    codec_u32(codec, &placement->slots, SLOTS_MAX);
    codec_u32(codec, &placement->settled, SLOTS_MAX);
    codec_count(codec, &placement->nodes_count, NODE_MEMBERS_MAX);
    for (uint32_t i = 0; i < placement->nodes_count; i++)
        node_fields(codec, &placement->nodes[i]);
    operation_fields(codec, &placement->operation);
    codec_count(codec, &placement->earlier_count, NODE_OPERATIONS_EARLIER_MAX);
    for (uint32_t i = 0; i < placement->earlier_count; i++)
        operation_fields(codec, &placement->earlier[i]);
    codec_count(codec, &placement->moves_count, SLOTS_MAX);
}

struct blob *placement_encode(const struct members *from, const struct members *to,
                              const struct placement_progress *progress)
{
    struct node_placement *placement = placement_of(from, to, progress);
    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);
    placement_fields(&codec, placement);
    for (uint32_t i = 0; i < placement->moves_count; i++)
        move_fields(&codec, &placement->moves[i]);

    struct blob *ret = blob_copy(buf_bytes(&buf));
    buf_done(&buf);
    free(placement);
    return ret;
}

struct node_placement *node_placement_decode(struct bytes answer)
{
    struct node_placement *ret = alloc_zero(sizeof(*ret));
    struct codec codec = codec_reader(answer, /* arena */ NULL);
    placement_fields(&codec, ret);

    /* The moves are an array at the end of the struct. Their number is known only now, so make room for them. */
    ret = alloc_resize(ret, 1, sizeof(*ret) + ret->moves_count * sizeof(ret->moves[0]));
    for (uint32_t i = 0; i < ret->moves_count; i++)
        move_fields(&codec, &ret->moves[i]);

    if (codec_is_done(&codec))
        return ret;
    free(ret);
    return NULL;
}
