/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the commands for open messages: GROW adds text, CLOSE ends the message, and LAPSE abandons it.
 *
 * Each writes the message's row again, as an edit does (edit.c). So deletes, purges, installs and backups need no rule
 * for open messages. But growth destroys no text, and therefore has no delete record, and is allowed under a hold.
 *
 * The lease is in the channel's row (msg/open.h), so a GROW without text leaves the message's row alone. An abandoned
 * message gets a ttl that has already ended: reads hide it, and expiry deletes it, unless a hold keeps it.
 *
 * The first case that applies gives the result of a GROW or a CLOSE:
 * 1. SEQ_NOT_FOUND, SEQ_DELETED or MESSAGE_CLOSED if there is no open message.
 * 2. MESSAGE_CLOSED if the lease has ended. The command then abandons the message, so that this result is final.
 * 3. OFFSET_MISMATCH if the text leaves a gap, or differs from what the message has at that place.
 * 4. USER_BLOCKED if the command brings new text, and the sender is blocked.
 * 5. The command takes effect. A GROW whose text is all there already is a duplicate. */
#include <string.h>

#include "msg/apply/expiry.h"
#include "msg/apply/users.h"
#include "msg/open.h"

static uint64_t lease_end_ms(const struct entry *entry, const struct message_body *message)
{
    return entry->command->time_ms + message->lease_s * UINT64_C(1000);
}

enum err grow_look_up_begin(struct msg *msg, const struct head *head, const struct message_body *message,
                            enum err *ret_refusal, struct why *why)
{
    *ret_refusal = open_count(head->row.open) >= CHANNEL_OPEN_MAX ? ERR_CONFLICT : OK;
    if (message->question_seq > head->last_seq)
        *ret_refusal = ERR_SEQ_NOT_FOUND;
    if (*ret_refusal != OK || message->question_seq == 0)
        return OK;

    enum err err = head->deleted_batch_no == msg->batch_no ? msg_apply_flush(msg, why) : OK;
    if (err != OK)
        return err;
    err = rows_find_deleted_range(head_rows(msg, head), message->question_seq, &(struct row_deleted){0});
    if (err == OK)
        *ret_refusal = ERR_SEQ_DELETED;
    else if (err != ERR_NOT_FOUND)
        return why_set(why, err, "cannot read a deleted range of slot %u", head->slot);
    return OK;
}

void grow_begin(struct msg *msg, struct slot *slot, const struct entry *entry, struct head *head,
                const struct message_body *message)
{
    open_put(&head->row.open, (struct open_message){.seq = head->last_seq,
                                                    .question_seq = message->question_seq,
                                                    .until_ms = lease_end_ms(entry, message)});
    head_put_row(msg, slot, head, entry->index);
    expiry_request_check(msg, slot->id, head->channel);
}

/* Takes the message off the list of open ones, and returns its body with the new state. The caller stores that. */
static struct message_body end_lease(struct msg *msg, struct slot *slot, const struct entry *entry,
                                     const struct edit_target *target, enum message_state state)
{
    struct head *head = target->head;
    head_begin_change(msg, slot, head);
    open_remove(&head->row.open, target->seq);
    head->row.closed_index = entry->index;

    struct row_message row = target->row;
    row.body.state = (uint8_t)state;
    row.body.lease_s = 0;
    row.body.question_seq = 0;
    if (state == MESSAGE_ABANDONED) {
        row.body.expire_s = 1;
        expiry_add_ttl(msg, slot, head, target->seq, &row);
    }
    return row.body;
}

static void put_closed(struct msg *msg, struct slot *slot, const struct entry *entry, const struct edit_target *target,
                       const struct message_body *body)
{
    edit_put_body(msg, slot, entry, target, body);
    recent_add_growth(msg->recent, slot->id, entry->index, target->head->channel, target->seq, /* closes */ true);
}

static void abandon(struct msg *msg, struct slot *slot, const struct entry *entry, const struct edit_target *target)
{
    const struct message_body body = end_lease(msg, slot, entry, target, MESSAGE_ABANDONED);
    put_closed(msg, slot, entry, target, &body);
}

/* Returns whether the command's text fits the message's, and sets *ret_new to the part of it that is new. */
static bool fits(const struct command *command, struct bytes text, struct bytes *ret_new)
{
    const struct command_grow *grow = &command->grow;
    *ret_new = grow->text;
    if (grow->form != GROW_AT_OFFSET)
        return grow->form != GROW_WRAPS || grow->offset == text.len;
    if (grow->offset > text.len)
        return false;

    size_t old_len = MIN(grow->text.len, text.len - grow->offset);
    if (old_len > 0 && memcmp(text.data + grow->offset, grow->text.data, old_len) != 0)
        return false;
    if (old_len > 0)
        *ret_new = bytes_of(grow->text.data + old_len, grow->text.len - old_len);

    /* Only the retry of an append can end before the message does. */
    bool may_be_retry = command->kind == COMMAND_GROW && grow->text.len > 0;
    return may_be_retry || grow->offset + grow->text.len >= text.len;
}

static struct bytes joined(struct arena *arena, struct bytes text, struct bytes added)
{
    if (text.len == 0 || added.len == 0)
        return text.len == 0 ? added : text;
    uint8_t *all = arena_alloc(arena, text.len + added.len);
    memcpy(mempcpy(all, text.data, text.len), added.data, added.len);
    return bytes_of(all, text.len + added.len);
}

static void add_text(struct msg *msg, struct slot *slot, const struct entry *entry, struct edit_target *target,
                     struct open_message item, struct bytes added)
{
    struct head *head = target->head;
    struct message_body body = target->row.body;
    body.payload = joined(&msg->arena, body.payload, added);
    target->result.length = body.payload.len;
    target->result.duplicate = added.len == 0 && entry->command->grow.text.len > 0;

    item.until_ms = lease_end_ms(entry, &body);
    item.grown_index = added.len > 0 ? entry->index : item.grown_index;
    head_begin_change(msg, slot, head);
    open_put(&head->row.open, item);
    if (added.len == 0) {
        head_put_row(msg, slot, head, entry->index);
        return;
    }
    edit_put_body(msg, slot, entry, target, &body);
    recent_add_growth(msg->recent, slot->id, entry->index, head->channel, target->seq, /* closes */ false);
}

static void close_message(struct msg *msg, struct slot *slot, const struct entry *entry, struct edit_target *target,
                          struct bytes added)
{
    const struct command_grow *grow = &entry->command->grow;
    struct message_body body = end_lease(msg, slot, entry, target, grow->state);
    if (grow->form == GROW_AT_OFFSET) {
        body.payload = joined(&msg->arena, body.payload, added);
    } else if (grow->form != GROW_NOTHING) {
        body.payload = grow->text;
        body.payload_encoding = grow->payload_encoding;
        memcpy(body.salt, grow->salt, sizeof(body.salt));
    }

    if (grow->form == GROW_REPLACES)
        edit_replace(msg, slot, entry, target, body, &grow->origin);
    else
        put_closed(msg, slot, entry, target, &body);
    target->result.length = body.payload.len;
}

/* Carries out a GROW or a CLOSE on a message that exists, and returns the error for its result. */
static enum err grow_or_refuse(struct msg *msg, struct slot *slot, const struct entry *entry,
                               struct edit_target *target)
{
    const struct message_body *body = &target->row.body;
    struct open_message item;
    struct bytes added;
    if (!open_find(target->head->row.open, target->seq, &item))
        return ERR_MESSAGE_CLOSED;
    if (item.until_ms < entry->command->time_ms) {
        abandon(msg, slot, entry, target);
        return ERR_MESSAGE_CLOSED;
    }

    target->result.length = body->payload.len;
    if (!fits(entry->command, body->payload, &added))
        return ERR_OFFSET_MISMATCH;
    if ((added.len > 0 || entry->command->grow.form == GROW_REPLACES) && user_is_blocked(slot, body->from_uid))
        return ERR_USER_BLOCKED;

    if (entry->command->kind == COMMAND_GROW)
        add_text(msg, slot, entry, target, item, added);
    else
        close_message(msg, slot, entry, target, added);
    return OK;
}

static void lapse(struct msg *msg, struct slot *slot, const struct entry *entry, const struct edit_target *target)
{
    struct open_message item;
    if (target->result.err == OK && open_find(target->head->row.open, target->seq, &item) &&
        item.until_ms == entry->command->lapse.until_ms)
        abandon(msg, slot, entry, target);
}

static enum err look_up(struct msg *msg, struct slot *slot, const struct command *command, struct edit_target *ret,
                        struct why *why)
{
    if (command->kind == COMMAND_LAPSE)
        return edit_look_up(msg, slot, command->lapse.channel, command->lapse.seq, ret, why);
    return edit_look_up(msg, slot, command->grow.channel, command->grow.seq, ret, why);
}

enum err grow_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct edit_target target;
    enum err err = look_up(msg, slot, entry->command, &target, why);
    if (err != OK)
        return err;
    if (entry->command->kind == COMMAND_LAPSE) {
        lapse(msg, slot, entry, &target);
        return OK;
    }

    enum err refusal = target.result.err != OK ? target.result.err : grow_or_refuse(msg, slot, entry, &target);
    target.result.err = refusal;
    /* Refused text is in the Raft log, and may never be followed by a delete. */
    if (refusal != OK)
        store_put_purge_marker(msg->batch, slot->id, STORE_SLOT_REMAINS,
                               (struct row_purge_marker){entry->index, entry->command->time_ms});
    if (entry->result != NULL)
        entry->result->edited = target.result;
    return OK;
}

enum err grow_check(struct msg *reader, struct slot *slot, const struct command *command, struct bytes *ret_sender,
                    struct why *why)
{
    struct edit_target target;
    enum err err = look_up(reader, slot, command, &target, why);
    bool brings_text = command->kind != COMMAND_LAPSE && command->grow.text.len > 0;
    *ret_sender = brings_text && target.row.body.state == MESSAGE_OPEN ? target.row.body.from_uid : BYTES_NONE;
    return err;
}
