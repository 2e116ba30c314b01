/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps erased text from returning to the disk through the Raft log. A command that appends messages is written to
 * the log before it is applied, so even the text of a refused message would reach the disk. The leader therefore
 * first takes a message's payload out of the command (*withholds* it) in three cases:
 * - The sender is blocked, whatever else is wrong with the request.
 * - An import will skip the message, for example because it was deleted here (original_must_be_withheld).
 * - An erasure has overtaken the import, which will be refused as a whole (marks.c).
 *
 * The message stays in the command, with a short number as a *stand-in* for its payload, and gets its result when the
 * command is applied, like any other. By then the reason may be gone, for example because the block was lifted.
 * append.c then refuses the whole command, and the client sends it again.
 *
 * Thread: any, with a reader (needed.c). */
#include <stdio.h>
#include <string.h>

#include "msg/apply/marks.h"
#include "msg/apply/state.h"

struct withholding {
    struct msg *reader; /* NULL: no rows are read */
    struct blocks *blocks;
    struct slot slot;
    struct arena *arena;
    struct map *stand_ins; /* owned; maps a payload to its stand-in. NULL until the first payload is withheld */
    uint32_t stand_ins_count;
    bool is_overtaken;
};

/* Returns the stand-in for a payload: a number, as text. Equal payloads of a command get the same number, so the
 * payloads "a", "b", "a" become "0", "1", "0".
 *
 * An append compares the payloads of messages that have the same client_msg_no, and reports an error if they differ.
 * With these numbers, the comparison has the same result as with the real payloads. */
static struct bytes stand_in_for(struct withholding *state, struct bytes payload)
{
    if (state->stand_ins == NULL)
        state->stand_ins = map_new();
    char *number = map_find(state->stand_ins, payload);
    if (number == NULL) {
        enum { NUMBER_BYTES = 12 };
        number = arena_alloc(state->arena, NUMBER_BYTES);
        (void)snprintf(number, NUMBER_BYTES, "%u", state->stand_ins_count++);
        map_put(state->stand_ins, payload, number);
    }
    return bytes_of_string(number);
}

/* Returns what the log gets in place of `message`: the fields that decide its result, and its random salt. A field
 * that is not named here is withheld. */
static struct message_body withheld_message(struct withholding *state, const struct message_body *message,
                                            bool keeps_sender)
{
    struct message_body kept = {
        .payload = stand_in_for(state, message->payload), .expire_s = message->expire_s, .edits = message->edits};
    kept.state = message->state;
    if (message->state == MESSAGE_OPEN) {
        kept.lease_s = message->lease_s;
        kept.question_seq = message->question_seq;
        kept.payload_encoding = PAYLOAD_UTF8;
    }
    memcpy(kept.salt, message->salt, sizeof(kept.salt));
    if (keeps_sender) {
        kept.from_uid = message->from_uid;
        kept.client_msg_no = message->client_msg_no;
    }
    return kept;
}

/* Replaces the part's read-only arrays of messages and originals with copies in arena, and returns the copies for
 * changing. A part without originals gets zeroed ones. */
static void make_part_writable(struct arena *arena, struct command_part *part, struct message_body **ret_messages,
                               struct command_original **ret_originals)
{
    *ret_messages = arena_alloc(arena, part->messages_count * sizeof(**ret_messages));
    *ret_originals = arena_alloc(arena, part->messages_count * sizeof(**ret_originals));
    for (uint32_t m = 0; m < part->messages_count; m++) {
        (*ret_messages)[m] = part->messages[m];
        (*ret_originals)[m] = *original_of(part, m);
    }
    part->messages = *ret_messages;
    part->originals = *ret_originals;
}

/* Withholds the payload of each message of `part` that will not be stored. Either its sender is blocked, or an import
 * will skip it, for example because the channel has deleted it before.
 *
 * After a read error, a message counts as not skipped. The error is reported when the command is applied. */
static void withhold_part(struct withholding *state, struct command_part *part)
{
    struct message_body *messages = NULL;
    struct command_original *originals = NULL;
    struct head *head = NULL;
    uint64_t seq_base = 0;
    bool has_head = false;

    /* A part that arrives with originals is an import. Whether it skips a message depends on what the channel already
     * has, so read the channel's head and its seq base. There is no reader if the append is no import, or if the slot's
     * state could not be read. */
    if (state->reader != NULL && part->originals != NULL)
        has_head = append_look_up_channel(state->reader, &state->slot, part->channel, &head, &seq_base, NULL) == OK;

    for (uint32_t m = 0; m < part->messages_count; m++) {
        const struct command_original *original = original_of(part, m);
        struct original_found found = {0};
        bool is_hole = original->end_seq != 0;
        bool is_skipped = state->is_overtaken && !is_hole;
        if (has_head && !is_hole && !is_skipped) {
            enum err err = original_look_up(state->reader, head, seq_base, &part->messages[m], original, &found, NULL);
            is_skipped = err == OK && original_must_be_withheld(&state->slot, head, seq_base, original, &found);
        }
        if (!is_skipped && !blocks_has(state->blocks, state->slot.id, part->messages[m].from_uid))
            continue;

        /* A part that is no import gets zeroed originals here, only to carry is_withheld. */
        if (messages == NULL)
            make_part_writable(state->arena, part, &messages, &originals);

        /* If an import repeats a message that was erased here, the sender and the client_msg_no must stay out of the
         * log too. If the message was only edited here, keep both fields: the import compares them with the stored
         * message to recognize the duplicate. */
        bool keeps_sender = !is_skipped || found.result.edited;
        messages[m] = withheld_message(state, &messages[m], keeps_sender);
        originals[m].is_withheld = true;
    }
}

bool withhold_payloads(struct msg *reader, struct blocks *blocks, uint32_t slot, struct command_append *append,
                       struct arena *arena)
{
    /* Without a reader the append is no import, so only a block could be a reason to withhold. */
    if (reader == NULL && blocks_is_empty(blocks))
        return false;

    /* The slot's state is needed to predict which messages an import will skip. If that cannot be read, state.reader
     * stays NULL, and only the payloads of blocked senders are withheld. */
    struct withholding state = {.blocks = blocks, .slot = slot_for_reading(slot), .arena = arena};
    if (reader != NULL && slot_read_state(reader->store, reader->snapshot, slot, &state.slot.state, NULL) == OK)
        state.reader = reader;
    state.is_overtaken = state.reader != NULL && marks_were_read_too_early(&state.slot.state, append);

    /* The decoded command is read-only, so change a copy of its parts. */
    struct command_part *parts = arena_alloc(arena, append->parts_count * sizeof(*parts));
    memcpy(parts, append->parts, append->parts_count * sizeof(*parts));
    append->parts = parts;

    for (uint32_t p = 0; p < append->parts_count; p++)
        withhold_part(&state, &parts[p]);
    map_free(state.stand_ins, NULL);
    return state.stand_ins_count > 0;
}
