/* SPDX-License-Identifier: Apache-2.0 */
/* Open messages: their writers, and their model. No text follows the delete of its message in the log (I160), and no
 * lease ends early (I161). */
#include <stdio.h>
#include <string.h>

#include "node_clients.h"
#include "node_witness.h"
#include "wire/level.h"

uint8_t witness_state(const struct witness_message *message)
{
    return message->delete_index != 0 ? MESSAGE_COMPLETE : witness_text(message, UINT64_MAX).state;
}

/* ---- the writer -------------------------------------------------------------------------------- */
/* Returns the seq of the newest open message, or of the one that is so many before it. Without one, any seq. */
static uint64_t choose_seq(const struct witness_channel *channel, uint64_t skipped)
{
    uint64_t ret = channel == NULL ? 1 : MAX(channel->last_seq, 1);
    for (uint64_t seq = channel == NULL ? 0 : channel->last_seq; seq > 0; seq--) {
        if (witness_state(&channel->messages[seq - 1]) != MESSAGE_OPEN)
            continue;
        ret = seq;
        if (skipped-- == 0)
            break;
    }
    return ret;
}

static uint8_t index_of(const char *word, const char *const words[4])
{
    uint8_t ret = 0;
    while (word != NULL && ret < 4 && strcmp(words[ret], word) != 0)
        ret++;
    return ret;
}

enum step clients_grow(struct clients *clients, struct machine *machine, const struct words *words)
{
    static const char *const states[] = {"complete", "", "stopped", "abandoned"};
    static const char *const forms[] = {"text", "nothing", "wraps", "replaces"};
    if (words->words_count < 3)
        return STEP_UNKNOWN;
    if (!machine_is_live(machine) || !node_level_is_reached(machine->node, WIRE_LEVEL_3))
        return STEP_NOTHING;

    const struct channel name = {2, bytes_of_string(words->word[2])};
    slot_id slot = channel_slot(name, clients->world->slots);
    const struct witness_channel *channel = witness_channel(clients->world->sim->witness, slot, name);
    uint64_t seq = words_number(words, "seq", choose_seq(channel, words_number(words, "skip", 0)));
    struct bytes now = BYTES_NONE;
    if (channel != NULL && seq <= channel->last_seq)
        now = witness_text(&channel->messages[seq - 1], UINT64_MAX).payload;

    struct command command = {words_option(words, "close") != NULL ? COMMAND_CLOSE : COMMAND_GROW,
                              .grow = {name, seq, .form = index_of(words_option(words, "form"), forms),
                                       .state = index_of(words_option(words, "close"), states),
                                       .payload_encoding = PAYLOAD_UTF8, .salt = {1}}};
    uint64_t again = command.grow.form == GROW_WRAPS ? now.len : MIN(words_number(words, "again", 0), now.len);
    struct buf text = BUF_INIT;
    if (again > 0)
        buf_append(&text, now.data + now.len - again, again);
    for (uint64_t i = words_number(words, "size", 5); i > 0; i--)
        buf_put_u8(&text, (uint8_t)('A' + (clients->count + i) % 26));
    command.grow.offset = now.len - (command.grow.form == GROW_WRAPS ? 0 : again) + words_number(words, "gap", 0);
    command.grow.text = command.grow.form == GROW_NOTHING ? BYTES_NONE : buf_bytes(&text);

    enum step step = STEP_UNKNOWN;
    if (command_check(&command, NULL) == OK)
        step = clients_start(clients, machine, words, OP_GROW, slot, &command);
    buf_done(&text);
    return step;
}

/* ---- the model --------------------------------------------------------------------------------- */
enum err witness_refuses_begin(const struct witness_channel *channel, uint64_t index,
                               const struct message_body *message)
{
    if (message->question_seq > witness_last_seq(channel, index))
        return ERR_SEQ_NOT_FOUND;
    bool is_deleted = message->question_seq != 0 && channel->messages[message->question_seq - 1].delete_index != 0;
    return is_deleted ? ERR_SEQ_DELETED : OK;
}

static void abandon(struct witness *witness, struct witness_channel *channel, struct witness_message *message,
                    uint64_t index)
{
    struct bytes text = witness_text(message, index).payload;
    witness_add_text(witness, message, (struct witness_text){index, 1, .payload = text, .state = MESSAGE_ABANDONED});
    message->ttl_ms = 1000;
    channel->row_index = index;
    tally_add(&witness->world->sim->events, "LAPSED", 1);
}

static void apply_lapse(struct witness *witness, slot_id slot, uint64_t index, const struct command *command)
{
    struct witness_channel *channel = witness_channel(witness, slot, command->lapse.channel);
    struct witness_message *message = &channel->messages[command->lapse.seq - 1];
    if (witness_state(message) != MESSAGE_OPEN || message->until_ms != command->lapse.until_ms)
        return;
    if (message->until_ms > command->time_ms + CLOCK_ERROR_MS && !witness->world->sim->has_wrong_stamps)
        world_fail(witness->world, "I161: the lease of message %llu ends early", LLU(command->lapse.seq));
    abandon(witness, channel, message, index);
}

/* Sets *ret to the payload after the command. False: the command does not fit the text. */
static bool make_text(const struct command *command, struct bytes now, struct buf *ret)
{
    const struct command_grow *grow = &command->grow;
    if (grow->form != GROW_AT_OFFSET) {
        buf_append_bytes(ret, grow->form == GROW_NOTHING ? now : grow->text);
        return grow->form != GROW_WRAPS || grow->offset == now.len;
    }

    buf_append_bytes(ret, now);
    for (size_t i = 0; grow->offset <= now.len && i < grow->text.len; i++) {
        if (grow->offset + i == ret->len)
            buf_put_u8(ret, grow->text.data[i]);
        if (ret->data[grow->offset + i] != grow->text.data[i])
            return false;
    }
    bool is_retry = command->kind == COMMAND_GROW && grow->text.len > 0 && grow->offset + grow->text.len < now.len;
    return is_retry || grow->offset + grow->text.len == ret->len;
}

/* Returns the result for an open message whose lease lasts. */
static struct msg_edit_result grow(struct witness *witness, slot_id slot, struct witness_message *message,
                                   uint64_t index, const struct command *command, struct buf *text)
{
    struct bytes now = witness_text(message, index).payload;
    bool closes = command->kind == COMMAND_CLOSE, replaces = command->grow.form == GROW_REPLACES;
    if (!make_text(command, now, text))
        return (struct msg_edit_result){ERR_OFFSET_MISMATCH, .length = now.len};
    bool has_new_text = command->grow.form == GROW_AT_OFFSET ? text->len > now.len : command->grow.text.len > 0;
    if ((has_new_text || replaces) && witness_is_blocked(witness, slot, message->from_uid))
        return (struct msg_edit_result){ERR_USER_BLOCKED, .length = now.len};

    message->until_ms = command->time_ms + message->lease_ms;
    if (closes || has_new_text)
        witness_add_text(witness, message,
                         (struct witness_text){index, 1 + replaces,
                                               replaces ? MAX(command->time_ms, message->timestamp_ms) : 0,
                                               buf_bytes(text), .state = closes ? command->grow.state : MESSAGE_OPEN});
    if (witness_state(message) == MESSAGE_ABANDONED)
        message->ttl_ms = 1000;
    tally_add(&witness->world->sim->events, closes ? "CLOSED" : "GROWN", 1);
    return (struct msg_edit_result){.duplicate = !closes && !has_new_text && command->grow.text.len > 0,
                                    .length = text->len};
}

bool witness_apply_grow(struct witness *witness, slot_id slot, uint64_t index, const struct command *command)
{
    if (command->kind == COMMAND_LAPSE) {
        apply_lapse(witness, slot, index, command);
        return false;
    }

    struct witness_channel *channel = witness_channel(witness, slot, command->grow.channel);
    struct msg_edit_result *result = &witness_at(witness, slot, index)->edited;
    uint64_t seq = command->grow.seq;
    if (seq > witness_last_seq(channel, index) || channel->messages[seq - 1].delete_index != 0) {
        world_fail(witness->world, "I160: entry %llu has text for message %llu, which is gone", LLU(index), LLU(seq));
        return false;
    }

    struct witness_message *message = &channel->messages[seq - 1];
    if (witness_state(message) == MESSAGE_OPEN && message->until_ms < command->time_ms)
        abandon(witness, channel, message, index);
    *result = (struct msg_edit_result){.err = ERR_MESSAGE_CLOSED};
    if (witness_state(message) != MESSAGE_OPEN)
        return false;

    struct buf text = BUF_INIT;
    *result = grow(witness, slot, message, index, command, &text);
    buf_done(&text);
    tally_add(&witness->world->sim->events, "GROW_REFUSED", result->err != OK);
    if (result->err == OK)
        channel->row_index = index;
    return result->err == OK && command->grow.form == GROW_REPLACES;
}
