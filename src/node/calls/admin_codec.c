/* SPDX-License-Identifier: Apache-2.0 */
/* When a node forwards an admin call to another node, such as a slot's leader, this file converts the call and its
 * result to bytes and back.
 *
 * An *admin call* is any call to a node except a command or a read: a request of an operator, or of another node. */
#include "node/calls/admin_codec.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/blob.h"
#include "base/codec.h"
#include "msg/remote.h"
#include "raft/raft.h"
#include "wire/limits.h"

/* Commands and reads are no admin calls, so they are malformed here. */
static void argument_fields(struct codec *codec, struct node_call *call)
{
    switch (call->kind) {
    case NODE_CALL_TRANSFER:
        CODEC_NUMBERS(codec, &call->transfer.to);
        break;
    case NODE_CALL_COMPACT:
        CODEC_NUMBERS(codec, &call->compact.through_index, &call->compact.keep);
        break;
    case NODE_CALL_FULL_SYNC:
        CODEC_NUMBERS(codec, &call->full_sync.node);
        break;
    case NODE_CALL_COLLECT:
        codec_bool(codec, &call->collect.force_floor);
        break;
    case NODE_CALL_REPLICAS:
        CODEC_NUMBERS(codec, &call->replicas.delete_index);
        break;
    case NODE_CALL_CHECK:
        CODEC_NUMBERS(codec, &call->check.index, &call->check.term);
        break;
    case NODE_CALL_GONE:
        CODEC_NUMBERS(codec, &call->gone.node);
        break;
    case NODE_CALL_SLOT:
    case NODE_CALL_MEMBER:
    case NODE_CALL_PLACEMENT:
    case NODE_CALL_ANNOUNCE:
    case NODE_CALL_QUESTION:
        /* These have no arguments, or carry them in call->command, which the caller encodes. */
        break;
    case NODE_CALL_COMMAND:
    case NODE_CALL_READ:
    case NODE_CALL_KINDS:
        codec_check(codec, /* is_valid */ false);
    }
}

/* In an admin call, `command` is an optional block of further data, which is already encoded. */
static void request_fields(struct codec *codec, struct node_call *call)
{
    uint8_t kind = (uint8_t)call->kind;
    bool has_command = call->command != NULL;
    struct bytes command = has_command ? blob_bytes(call->command) : BYTES_NONE;

    codec_u8(codec, &kind, NODE_CALL_KINDS - 1);
    if (codec_is_reading(codec))
        call->kind = (enum node_call_kind)kind;
    argument_fields(codec, call);

    codec_bool(codec, &call->priv.is_part);
    codec_bool(codec, &has_command);
    codec_block(codec, &command, SIZE_MAX);

    /* Copy the command only if the whole request is valid, so that the caller has nothing to free after an error. */
    if (codec_is_reading(codec))
        call->command = has_command && codec_is_done(codec) ? blob_copy(command) : NULL;
}

void admin_encode_request(struct buf *buf, const struct node_call *call)
{
    struct codec codec = codec_writer(buf);
    request_fields(&codec, (struct node_call *)call);
}

bool admin_decode_request(struct bytes bytes, struct node_call *call)
{
    struct codec codec = codec_reader(bytes, NULL);
    request_fields(&codec, call);
    return codec_is_done(&codec);
}

static void replica_fields(struct codec *codec, struct node_replica *replica)
{
    codec_bool(codec, &replica->leader);
    codec_bool(codec, &replica->learner);
    codec_bool(codec, &replica->unheard);
    codec_bool(codec, &replica->is_needed);
    codec_u8(codec, &replica->state, /* max */ NODE_DOWN);
    codec_u8(codec, &replica->checked, /* max */ NODE_DIVERGED);
    CODEC_NUMBERS(codec, &replica->node, &replica->checked_index, &replica->match_index, &replica->applied_index,
                  &replica->lag, &replica->transfer_bytes, &replica->transfer_rows, &replica->transfer_total_bytes,
                  &replica->transfer_eta_ms);
}

/* Only the fields that /v1/slots and /v1/cluster need are sent. The others arrive as zero. */
static void slot_fields(struct codec *codec, struct node_slot *slot)
{
    codec_u32(codec, &slot->slot, SLOTS_MAX - 1);
    codec_u8(codec, &slot->role, /* max */ RAFT_LEADER);
    codec_u8(codec, &slot->state, REPLICA_STATES - 1);

    codec_bool(codec, &slot->holds);
    codec_bool(codec, &slot->has_counts);
    codec_bool(codec, &slot->amnesia);
    codec_bool(codec, &slot->installing);
    codec_bool(codec, &slot->quarantined);
    codec_bool(codec, &slot->diverged);
    codec_bool(codec, &slot->undecided);
    codec_bool(codec, &slot->refuses_appends);
    codec_bool(codec, &slot->under_replicated);

    CODEC_NUMBERS(codec, &slot->leader, &slot->term, &slot->commit_index, &slot->applied_index, &slot->first_index,
                  &slot->last_index, &slot->log_count, &slot->log_bytes, &slot->delete_log_floor,
                  &slot->delete_log_count, &slot->channels, &slot->digest_index);
    codec_hash(codec, &slot->digest);

    codec_count(codec, &slot->replicas_count, ARRAY_LEN(slot->replicas));
    for (uint32_t i = 0; i < slot->replicas_count; i++)
        replica_fields(codec, &slot->replicas[i]);
}

static void item_fields(struct codec *codec, struct node_admin_item *item)
{
    CODEC_NUMBERS(codec, &item->node, &item->first_before, &item->first_after, &item->applied, &item->purged[PURGE_ALL],
                  &item->purged[PURGE_ERASURES]);
    codec_bool(codec, &item->is_silent);
    codec_bool(codec, &item->unheard);
    codec_u8(codec, &item->checked, /* max */ NODE_DIVERGED);
    codec_hash(codec, &item->digest);
    codec_string(codec, item->skipped_reason, sizeof(item->skipped_reason));
}

/* All fields are sent, also those that the kind of the call does not use. */
static void admin_fields(struct codec *codec, struct node_admin *admin)
{
    /* The result of a COLLECT call. */
    CODEC_NUMBERS(codec, &admin->floor_before, &admin->floor_after, &admin->removed);

    codec_count(codec, &admin->held_by_count, ARRAY_LEN(admin->held_by));
    for (uint32_t i = 0; i < admin->held_by_count; i++)
        codec_u64(codec, &admin->held_by[i], WIRE_NODE_ID_MAX);

    /* The result of a call to all replicas of a slot: one item for each node. */
    codec_count(codec, &admin->items_count, ARRAY_LEN(admin->items));
    for (uint32_t i = 0; i < admin->items_count; i++)
        item_fields(codec, &admin->items[i]);

    /* The result of a SLOT call. */
    codec_bool(codec, &admin->has_slot);
    if (admin->has_slot)
        slot_fields(codec, &admin->slot);
}

static void admin_encode(struct buf *buf, const struct node_admin *admin)
{
    struct codec codec = codec_writer(buf);
    admin_fields(&codec, (struct node_admin *)admin);
}

/* Returns the decoded result, which the caller frees, or NULL if the bytes are malformed. */
static struct node_admin *admin_decode(struct bytes bytes)
{
    struct node_admin *admin = alloc_zero(sizeof(*admin));
    struct codec codec = codec_reader(bytes, NULL);
    admin_fields(&codec, admin);
    if (codec_is_done(&codec))
        return admin;
    free(admin);
    return NULL;
}

/* ---- the result of a call of any kind -------------------------------------------------------- */

/* Returns whether the result of a call of this kind is a struct node_admin, in call->admin. */
static bool has_admin_result(enum node_call_kind kind)
{
    return kind == NODE_CALL_COMPACT || kind == NODE_CALL_COLLECT || kind == NODE_CALL_REPLICAS ||
           kind == NODE_CALL_SLOT || kind == NODE_CALL_CHECK;
}

void node_call_encode_result(struct buf *buf, const struct node_call *call)
{
    if (call->answer == NULL) /* answer, result and admin share a union, so this tests all three */
        return;
    if (call->kind == NODE_CALL_COMMAND)
        msg_encode_result(buf, call->result);
    else if (has_admin_result(call->kind))
        admin_encode(buf, call->admin);
    else
        buf_append_bytes(buf, blob_bytes(call->answer));
}

bool node_call_decode_result(struct bytes bytes, struct node_call *call)
{
    if (call->kind == NODE_CALL_COMMAND) {
        call->result = msg_decode_result(bytes);
        return call->result != NULL;
    }
    if (has_admin_result(call->kind)) {
        call->admin = admin_decode(bytes);
        return call->admin != NULL;
    }

    /* TRANSFER and FULL_SYNC have no result. For all other kinds, the caller decodes the bytes. */
    if (call->kind != NODE_CALL_TRANSFER && call->kind != NODE_CALL_FULL_SYNC)
        call->answer = blob_copy(bytes);
    return true;
}

void node_call_free_result(struct node_call *call)
{
    if (call->kind == NODE_CALL_COMMAND)
        msg_result_free(call->result);
    else if (has_admin_result(call->kind))
        free(call->admin);
    else
        blob_unref(call->answer);
    call->answer = NULL; /* also clears result and admin, which share a union with it */
}
