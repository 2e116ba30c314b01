/* SPDX-License-Identifier: Apache-2.0 */
/* Sends with original times and seqs, and the results that they must have (I16 to I18, I35). */
#include <string.h>

#include "node_clients.h"

enum { HOLE_SEQS = 2 };

static bool has_word(const struct words *words, const char *option, const char *word)
{
    return words_option(words, option) != NULL && strcmp(words_option(words, option), word) == 0;
}

void op_plan_import(struct op *op, const struct words *words)
{
    static const struct witness_channel none;
    struct world *world = op->clients->world;
    const struct witness_channel *channel =
        witness_channel(world->sim->witness, op->slot, (struct channel){2, bytes_of_string(op->channel)});
    channel = channel == NULL ? &none : channel;
    op->seq = has_word(words, "seq", "next") ? channel->last_seq + 1 : words_number(words, "seq", 0);
    op->holes = op->seq == 0 ? 0 : words_number(words, "holes", 0);
    op->import_count = op->seq != 0 ? 0 : words_number(words, "mark", 0);
    op->adjusts_times = words_number(words, "adjust", 0) != 0;
    if (has_word(words, "age", "last"))
        op->time_ms = channel->last_timestamp_ms != 0 ? channel->last_timestamp_ms : world_true_ms(world) - 1000000;
    else if (words_option(words, "age") != NULL || words_option(words, "ahead") != NULL)
        op->time_ms = world_true_ms(world) - words_number(words, "age", 0) + words_number(words, "ahead", 0);
}

/* Every third message is one millisecond later. */
const struct command_original *op_originals(const struct op *op, struct message_body *messages,
                                            struct command_original *space)
{
    uint64_t seq = op->seq;
    for (uint32_t i = 0; i < op->count; i++) {
        space[i] = (struct command_original){.timestamp_ms = op->time_ms == 0 ? 0 : op->time_ms + i / 3, .seq = seq};
        if (op->import_count != 0)
            space[i].import_position = (struct import_position){space[i].timestamp_ms, op->import_count + i};
        space[i].may_be_raised = op->import_count != 0 && op->adjusts_times;
        if (i < 64 && (op->holes >> i & 1) != 0) {
            space[i].end_seq = seq += HOLE_SEQS - 1;
            messages[i].payload = messages[i].from_uid = messages[i].client_msg_no = BYTES_NONE;
        }
        seq += seq != 0;
    }
    return op->seq == 0 && op->time_ms == 0 && op->import_count == 0 ? NULL : space;
}

static struct msg_append_result result_of_hole(const struct witness_channel *channel,
                                               const struct command_original *hole)
{
    for (uint64_t seq = hole->seq; seq <= MIN(hole->end_seq, channel->last_seq); seq++)
        if (channel->messages[seq - 1].delete_index == 0)
            return (struct msg_append_result){.err = ERR_SEQ_TAKEN};
    return (struct msg_append_result){.seq = hole->end_seq, .duplicate = hole->end_seq <= channel->last_seq};
}

static struct msg_append_result result_of_used(const struct witness_channel *channel, uint64_t index,
                                               const struct message_body *message,
                                               const struct command_original *original)
{
    const struct witness_message *first = &channel->messages[original->seq - 1];
    if (first->forget_index != 0 && (original->end_seq == 0 || witness_last_seq(channel, index) == 0))
        return (struct msg_append_result){.err = ERR_SEQ_SKIPPED};
    if (original->end_seq != 0)
        return result_of_hole(channel, original);
    if (first->delete_index != 0 && original->timestamp_ms > channel->last_timestamp_ms)
        return (struct msg_append_result){.err = ERR_SEQ_TAKEN};
    if (first->delete_index != 0)
        return (struct msg_append_result){.seq = original->seq, .duplicate = true, .deleted = true};
    const struct witness_text text = witness_text(first, UINT64_MAX);
    if ((text.version == 1 && !original->is_withheld && !bytes_is_equal(text.payload, message->payload)) ||
        first->ttl_ms != message->expire_s * UINT64_C(1000) || !bytes_is_equal(first->from_uid, message->from_uid) ||
        !bytes_is_equal(first->client_msg_no, message->client_msg_no) ||
        (original->timestamp_ms != 0 && original->timestamp_ms != first->timestamp_ms))
        return (struct msg_append_result){.err = ERR_SEQ_TAKEN};
    return (struct msg_append_result){.seq = original->seq,
                                      .message_id = first->id,
                                      .timestamp_ms = first->timestamp_ms,
                                      .log_index = first->append_index,
                                      .duplicate = true};
}

static bool position_refuses(const struct witness_channel *channel, uint64_t index, uint64_t time_ms,
                             struct import_position position, struct msg_append_result *ret)
{
    if (position.time_ms > time_ms)
        ret->err = ERR_TIMESTAMP_IN_FUTURE;
    else if (channel->last_seq != 0 && witness_last_seq(channel, index) == 0)
        ret->err = ERR_SEQ_SKIPPED;
    else
        ret->duplicate = !import_position_is_after(position, channel->import_position);
    return ret->err != OK || ret->duplicate;
}

bool witness_import_skips(const struct witness_channel *channel, uint64_t index,
                          const struct command_original *original)
{
    if (original->seq != 0) {
        const struct witness_message *first =
            original->seq <= channel->last_seq ? &channel->messages[original->seq - 1] : NULL;
        return first != NULL && (first->delete_index != 0 || witness_text(first, UINT64_MAX).version > 1);
    }
    struct msg_append_result result = {0};
    return original->import_position.count != 0 &&
           position_refuses(channel, index, UINT64_MAX, original->import_position, &result);
}

/* The seqs of a command ascend, so none was used by the same command. */
bool witness_seq_is_used(const struct witness_channel *channel, uint64_t index, uint64_t time_ms,
                         const struct message_body *message, const struct command_original *original, enum err *refusal,
                         struct msg_append_result *ret)
{
    struct msg_append_result result = {0};
    if (original->seq == 0)
        return original->import_position.count != 0 &&
               position_refuses(channel, index, time_ms, original->import_position, ret);
    if (original->seq <= channel->last_seq)
        result = result_of_used(channel, index, message, original);
    *refusal = *refusal == OK ? result.err : *refusal;
    *ret = result.duplicate || result.err != OK ? result : (struct msg_append_result){.err = *refusal};
    return ret->duplicate || ret->err != OK;
}

bool witness_refuses_original(const struct witness_channel *channel, const struct command_original *original,
                              uint64_t time_ms, struct msg_append_result *ret)
{
    if (original->seq > channel->last_seq + 1)
        ret->err = ERR_SEQ_MISMATCH;
    else if (original->timestamp_ms > time_ms)
        ret->err = ERR_TIMESTAMP_IN_FUTURE;
    else if (!original->may_be_raised && original->timestamp_ms != 0 &&
             original->timestamp_ms < channel->last_timestamp_ms)
        ret->err = ERR_TIMESTAMP_TOO_EARLY;
    return ret->err != OK;
}
