/* SPDX-License-Identifier: Apache-2.0 */
/* Searches, copies, validates and encodes the member table (members.h). src/node/members decides how the table
 * changes. */
#include "wire/members.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/codec.h"
#include "base/utf8.h"
#include "wire/config.h"
#include "wire/limits.h"

void members_done(struct members *members)
{
    free(members->rows);
    free(members->replica_sets);
    members_operation_clear(&members->operation);
    *members = (struct members){0};
}

void members_operation_clear(struct members_operation *operation)
{
    free(operation->rows);
    free(operation->moves);
    *operation = (struct members_operation){0};
}

void members_copy(const struct members *from, struct members *ret)
{
    *ret = *from;

    /* Each array gets one spare element, so that no allocation has the size 0. */
    ret->rows = alloc_array(from->rows_count + 1, sizeof(*ret->rows));
    ret->replica_sets = alloc_array(from->replica_sets_count + 1, sizeof(*ret->replica_sets));
    for (uint32_t i = 0; i < from->rows_count; i++)
        ret->rows[i] = from->rows[i];
    for (uint32_t i = 0; i < from->replica_sets_count; i++)
        ret->replica_sets[i] = from->replica_sets[i];

    /* Of the operations, only the latest has arrays to copy. The earlier ones are kept without rows and moves. */
    const struct members_operation *operation = &from->operation;
    ret->operation.rows = alloc_array(operation->rows_count + 1, sizeof(*operation->rows));
    ret->operation.moves = alloc_array(operation->moves_count + 1, sizeof(*operation->moves));
    for (uint32_t i = 0; i < operation->rows_count; i++)
        ret->operation.rows[i] = operation->rows[i];
    for (uint32_t i = 0; i < operation->moves_count; i++)
        ret->operation.moves[i] = operation->moves[i];
}

struct members_row *members_find(const struct members *members, node_id id)
{
    for (uint32_t i = 0; i < members->rows_count; i++)
        if (members->rows[i].id == id)
            return &members->rows[i];
    return NULL;
}

struct members_row *members_find_named(const struct members *members, const char *name, uint64_t incarnation)
{
    struct members_row *ret = NULL;
    for (uint32_t i = 0; i < members->rows_count; i++) {
        struct members_row *row = &members->rows[i];
        if (!members_is_live(row) || strcmp(row->name, name) != 0)
            continue;
        if (incarnation != 0 && row->incarnation == incarnation)
            return row;

        /* Take the first match, but let a member that is not leaving override it. */
        if (ret == NULL || row->state != MEMBERS_LEAVING)
            ret = row;
    }
    return ret;
}

struct members_row *members_insert(struct members *members, node_id id)
{
    assert(members->rows_count < MEMBERS_ROWS_MAX && members_find(members, id) == NULL);
    members->rows = alloc_resize(members->rows, members->rows_count + 1, sizeof(struct members_row));

    /* Move the rows with higher ids up, to keep the order. */
    uint32_t at = members->rows_count++;
    for (; at > 0 && members->rows[at - 1].id > id; at--)
        members->rows[at] = members->rows[at - 1];
    members->rows[at] = (struct members_row){.id = id};
    return &members->rows[at];
}

bool members_may_move(const struct members *table)
{
    /* After a cancellation, the slots move back to their previous replica sets. The state stays CANCELLED when they
     * have arrived, so the table cannot tell whether they are still moving. */
    if (table->operation.state == MEMBERS_OPERATION_RUNNING || table->operation.state == MEMBERS_OPERATION_CANCELLED)
        return true;
    /* An operation can still be running after a later one has begun. */
    for (uint32_t i = 0; i < table->earlier_count; i++)
        if (table->earlier[i].state == MEMBERS_OPERATION_RUNNING)
            return true;
    return false;
}

bool members_is_live(const struct members_row *row)
{
    return row != NULL && row->state != MEMBERS_REMOVED;
}

bool members_has(const struct members_replica_set *replica_set, node_id id)
{
    return wire_ids_have(replica_set->ids, replica_set->count, id);
}

/* ---- fields ---------------------------------------------------------------------------------- */

/* Writes or reads a string that must be safe to print: valid UTF-8 without control characters. */
static void printable_string_field(struct codec *codec, char *value, size_t size)
{
    codec_string(codec, value, size);
    struct bytes text = bytes_of_string(value);
    codec_check(codec, utf8_is_valid(text) && !utf8_has_control(text));
}

/* The name may be empty, because a node that runs alone needs none. */
static void row_fields(struct codec *codec, struct members_row *row)
{
    codec_u64(codec, &row->id, WIRE_NODE_ID_MAX);
    codec_u8(codec, &row->state, /* max */ MEMBERS_REMOVED);
    CODEC_NUMBERS(codec, &row->incarnation);
    codec_u32(codec, &row->feature_level, UINT32_MAX);

    printable_string_field(codec, row->address, sizeof(row->address));
    printable_string_field(codec, row->http_address, sizeof(row->http_address));
    printable_string_field(codec, row->zone, sizeof(row->zone));

    codec_string(codec, row->name, sizeof(row->name));
    codec_check(codec, row->name[0] == 0 || name_is_valid(bytes_of_string(row->name)));
}

static void replica_set_fields(struct codec *codec, struct members_replica_set *replica_set)
{
    codec_u8(codec, &replica_set->count, RAFT_MEMBERS_MAX);
    for (uint8_t i = 0; i < replica_set->count; i++)
        codec_u64(codec, &replica_set->ids[i], WIRE_NODE_ID_MAX);
}

static void previous_row_fields(struct codec *codec, struct members_was *was)
{
    codec_u64(codec, &was->id, WIRE_NODE_ID_MAX);
    codec_u8(codec, &was->state, /* max */ MEMBERS_LEAVING);
}

static void previous_replica_set_fields(struct codec *codec, struct members_moved *moved)
{
    codec_u32(codec, &moved->slot, SLOTS_MAX - 1);
    replica_set_fields(codec, &moved->from);
}

/* Writes or reads an operation, such as the addition or the replacement of a node. The state MEMBERS_OPERATION_NONE
 * means that there is no operation, so no fields follow it. */
static void operation_fields(struct codec *codec, struct members_operation *operation)
{
    codec_u8(codec, &operation->state, /* max */ MEMBERS_OPERATION_CANCELLED);
    if (operation->state == MEMBERS_OPERATION_NONE)
        return;

    codec_u8(codec, &operation->what, UINT8_MAX);
    CODEC_NUMBERS(codec, &operation->revision);
    codec_u64(codec, &operation->node, WIRE_NODE_ID_MAX);     /* the member that it adds or changes */
    codec_u64(codec, &operation->replaced, WIRE_NODE_ID_MAX); /* the member that `node` replaces, or 0 */
    CODEC_NUMBERS(codec, &operation->started_ms, &operation->ended_ms);

    codec_u8(codec, &operation->replica_count, RAFT_MEMBERS_MAX);
    CODEC_ARRAY(codec, operation->rows, operation->rows_count, MEMBERS_ROWS_MAX, previous_row_fields);
    CODEC_ARRAY(codec, operation->moves, operation->moves_count, SLOTS_MAX, previous_replica_set_fields);
}

/* Writes or reads the whole table, except the version byte before it. */
static void members_fields(struct codec *codec, struct members *members)
{
    codec_u8(codec, &members->replica_count, RAFT_MEMBERS_MAX);
    codec_u32(codec, &members->feature_level, UINT32_MAX);
    CODEC_ARRAY(codec, members->rows, members->rows_count, MEMBERS_ROWS_MAX, row_fields);
    CODEC_ARRAY(codec, members->replica_sets, members->replica_sets_count, SLOTS_MAX, replica_set_fields);

    operation_fields(codec, &members->operation);
    codec_u32(codec, &members->earlier_count, MEMBERS_EARLIER_MAX);
    for (uint32_t i = 0; i < members->earlier_count; i++)
        operation_fields(codec, &members->earlier[i]);
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* Whether the rows have valid states and ascending ids, and the number of live members is within its limits. */
static bool are_rows_valid(const struct members *members)
{
    uint32_t live_count = 0;
    node_id previous_id = 0;
    for (uint32_t i = 0; i < members->rows_count; i++) {
        const struct members_row *row = &members->rows[i];
        if (row->state < MEMBERS_ACTIVE || row->id <= previous_id) /* ACTIVE is the lowest state */
            return false;
        previous_id = row->id;
        live_count += members_is_live(row);
    }
    return live_count > 0 && live_count <= MEMBERS_LIVE_MAX;
}

/* Whether a replica set has at least one node, and only known nodes, in ascending order. */
static bool is_replica_set_valid(const struct members *members, const struct members_replica_set *replica_set)
{
    node_id previous = 0;
    for (uint8_t i = 0; i < replica_set->count; i++) {
        node_id id = replica_set->ids[i];
        if (id <= previous || members_find(members, id) == NULL)
            return false;
        previous = id;
    }
    return replica_set->count > 0;
}

/* Whether the rows and the moves of an operation are in ascending order, and name only known nodes and slots. */
static bool is_operation_valid(const struct members *members, const struct members_operation *operation)
{
    node_id previous = 0;
    for (uint32_t i = 0; i < operation->rows_count; i++) {
        node_id id = operation->rows[i].id;
        if (id <= previous || members_find(members, id) == NULL)
            return false;
        previous = id;
    }

    for (uint32_t i = 0; i < operation->moves_count; i++) {
        const struct members_moved *moved = &operation->moves[i];
        if (i > 0 && moved->slot <= operation->moves[i - 1].slot)
            return false;
        if (moved->slot >= members->replica_sets_count || !is_replica_set_valid(members, &moved->from))
            return false;
    }
    return true;
}

/* Whether the parts of a decoded table are consistent with each other. The codec has checked only the limits of
 * single fields. */
static bool is_table_valid(const struct members *members)
{
    if (members->replica_count == 0 || !are_rows_valid(members) || !is_operation_valid(members, &members->operation))
        return false;

    for (uint32_t i = 0; i < members->replica_sets_count; i++)
        if (!is_replica_set_valid(members, &members->replica_sets[i]))
            return false;

    /* An earlier operation can no longer be cancelled, so it must have no rows or moves to restore. */
    for (uint32_t i = 0; i < members->earlier_count; i++) {
        const struct members_operation *operation = &members->earlier[i];
        if (operation->state == MEMBERS_OPERATION_NONE || operation->rows_count > 0 || operation->moves_count > 0)
            return false;
    }
    return true;
}

void members_encode(struct buf *buf, const struct members *members)
{
    assert(members->rows_count <= MEMBERS_ROWS_MAX && members->replica_sets_count <= SLOTS_MAX);
    buf_put_u8(buf, MEMBERS_VERSION);
    struct codec codec = codec_writer(buf);
    members_fields(&codec, (struct members *)members);
}

enum err members_decode(struct bytes bytes, struct members *ret, struct why *why)
{
    if (bytes.len > 0 && bytes.data[0] != MEMBERS_VERSION)
        return why_set(why, ERR_WRONG_FORMAT, "a member table has version %u, this build knows %d", bytes.data[0],
                       MEMBERS_VERSION);

    /* Decode into an arena, and copy the table only if it is valid. So a failure leaves nothing else to free. */
    struct arena arena;
    arena_init(&arena);
    struct codec codec = codec_reader(bytes, &arena);
    uint8_t version;
    codec_u8(&codec, &version, MEMBERS_VERSION); /* only skips the byte, which was checked above */
    codec_check(&codec, bytes.len <= MEMBERS_MAX_BYTES);
    struct members members = {0};
    members_fields(&codec, &members);

    bool is_valid = codec_is_done(&codec) && is_table_valid(&members);

    /* The result must not point into the arena. Earlier operations have no rows or moves, but the decoder has given
     * them empty arrays in the arena, and members_copy would keep these pointers. */
    for (uint32_t i = 0; i < members.earlier_count; i++) {
        members.earlier[i].rows = NULL;
        members.earlier[i].moves = NULL;
    }

    if (is_valid)
        members_copy(&members, ret);
    arena_done(&arena);
    if (!is_valid)
        return why_set(why, ERR_BAD_FORMAT, "an invalid member table of %zu bytes", bytes.len);
    return OK;
}
