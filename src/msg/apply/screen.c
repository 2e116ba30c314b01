/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps retries of deleted or edited messages, and messages of blocked users, out of the Raft log: while a node has one in its
 * files, it signs no certificate.
 *
 * Such a message stores nothing and does not change the results of the others, except that a blocked user fails an atomic
 * command. So the leader gives it its result at once, and proposes the command without it. */
#include <stdlib.h>

#include "base/alloc.h"
#include "msg/apply/users.h"

#define NO_SOURCE UINT32_MAX

/* As settle_message. *ret stays zero if the message might be stored. A new message needs only the filters of the tables. */
static enum err foresee(const struct msg *msg, struct msg *reader, struct slot *slot, struct channel channel,
                        const struct message_body *message, const struct command_original *original,
                        struct msg_append_result *ret)
{
    struct head any = {.slot = slot->id, .channel = channel, .exists = true, .row.deleted_count = 1};
    struct dedup_hit hit = {0};
    enum err err = message->client_msg_no.len == 0 ? OK : dedup_find(reader, slot, &any, message, &hit, NULL);
    if (original_is_new(original, &hit))
        hit = (struct dedup_hit){0};
    if (hit.reused)
        ret->err = ERR_CLIENT_MSG_NO_REUSED;
    else if (hit.found)
        append_set_duplicate(ret, slot->id, &hit);
    else if (user_is_known_blocked(msg, slot->id, message->from_uid))
        ret->err = ERR_USER_BLOCKED;
    return err;
}

static bool may_be_stored(const struct msg_append_result *result)
{
    return result->err == OK && !result->duplicate;
}

static enum err foresee_part(const struct msg *msg, struct msg *reader, struct slot *slot,
                             const struct command_part *part, struct msg_append_result *ret)
{
    struct msg_append_result refusal = {0};
    struct head *head = NULL;
    uint64_t seq_base = 0;
    enum err err =
        part->originals == NULL ? OK : append_look_up_channel(reader, slot, part->channel, &head, &seq_base, NULL);
    for (uint32_t m = 0; err == OK && m < part->messages_count; m++) {
        const struct command_original *original = original_of(part, m);
        struct original_found found = {0};
        if (head != NULL)
            err = original_look_up(reader, head, seq_base, &part->messages[m], original, &found, NULL);
        if (err != OK || original_is_settled(original, &found, &refusal, &ret[m]))
            continue;
        err = foresee(msg, reader, slot, part->channel, &part->messages[m], original, &ret[m]);
        if (may_be_stored(&ret[m]))
            ret[m] = found.result;
    }
    return err;
}

enum err screen_foresee(const struct msg *msg, struct msg *reader, struct slot *slot,
                        const struct command_append *append, struct msg_result *ret, bool *ret_has_retry)
{
    uint32_t count = 0;
    for (uint32_t p = 0; p < append->parts_count; p++)
        count += append->parts[p].messages_count;
    ret->appends = arena_zero(&ret->arena, count * sizeof(*ret->appends));
    *ret_has_retry = false;
    enum err err = slot_read_state(reader->store, reader->snapshot, slot->id, &slot->state, NULL);
    for (const struct command_part *part = append->parts; part < append->parts + append->parts_count; part++) {
        err = err == OK ? foresee_part(msg, reader, slot, part, &ret->appends[ret->appends_count]) : err;
        for (uint32_t m = 0; m < part->messages_count; m++)
            *ret_has_retry |= append_is_retry(&ret->appends[ret->appends_count++]);
    }
    return err;
}

static bool fails_whole(const struct command *command, const struct msg_result *result)
{
    for (uint32_t i = 0; (command->flags & COMMAND_ATOMIC) != 0 && i < result->appends_count; i++)
        if (result->appends[i].err != OK)
            return true;
    return false;
}

/* Adds what depends on the channels. *ret_stores: a message might still be stored. */
static enum err complete(struct msg *reader, struct slot *slot, const struct command *command,
                         struct msg_result *result, bool *ret_stores)
{
    const struct command_append *append = &command->append;
    struct msg_append_result *one = result->appends;
    bool fails = fails_whole(command, result);
    *ret_stores = false;
    for (const struct command_part *part = append->parts; part < append->parts + append->parts_count; part++) {
        struct head *head;
        enum err err = head_get(reader, slot, part->channel, &head, NULL);
        if (err != OK)
            return err;
        for (uint32_t m = 0; m < part->messages_count; m++, one++) {
            one->last_seq = head->last_seq;
            if (fails && may_be_stored(one))
                one->err = append_is_mismatch(part, head) ? ERR_SEQ_MISMATCH : ERR_BATCH_FAILED;
            *ret_stores |= may_be_stored(one);
        }
    }
    return OK;
}

/* Returns the position of a message of this channel. */
static uint32_t find_channel(const struct command_append *append, struct channel channel)
{
    for (uint32_t p = 0, position = 0; p < append->parts_count; position += append->parts[p++].messages_count)
        if (channel_is_equal(append->parts[p].channel, channel))
            return position;
    return NO_SOURCE;
}

static void find_sources(const struct command_append *all, const struct command_append *rest,
                         struct msg_screened *screened)
{
    struct msg_result *result = screened->result;
    screened->sources = arena_alloc(&result->arena, result->appends_count * sizeof(*screened->sources));
    for (uint32_t p = 0, at = 0, kept = 0; p < all->parts_count; p++)
        for (uint32_t m = 0; m < all->parts[p].messages_count; m++, at++)
            screened->sources[at] =
                append_is_retry(&result->appends[at]) ? find_channel(rest, all->parts[p].channel) : kept++;
}

static void encode_rest(const struct command *command, struct arena *arena, struct msg_screened *screened)
{
    const struct command_append *all = &command->append;
    const struct msg_append_result *one = screened->result->appends;
    struct command_part *parts = arena_alloc(arena, all->parts_count * sizeof(*parts));
    struct message_body *next = arena_alloc(arena, screened->result->appends_count * sizeof(*next));
    struct command rest = *command;
    rest.append = (struct command_append){.parts = parts};
    for (uint32_t p = 0; p < all->parts_count; p++) {
        struct command_part *part = &parts[rest.append.parts_count];
        *part = all->parts[p];
        part->messages = next;
        struct command_original *originals =
            part->originals == NULL ? NULL : arena_alloc(arena, part->messages_count * sizeof(*originals));
        for (uint32_t m = 0; m < all->parts[p].messages_count; m++) {
            if (append_is_retry(one++))
                continue;
            if (originals != NULL)
                originals[next - part->messages] = part->originals[m];
            *next++ = all->parts[p].messages[m];
        }
        part->originals = originals;
        part->messages_count = (uint32_t)(next - part->messages);
        rest.append.parts_count += part->messages_count > 0;
    }
    screened->rest = command_encode(&rest);
    find_sources(all, &rest.append, screened);
}

struct msg_screened *screen_append(const struct msg *msg, struct msg *reader, struct slot *slot,
                                   const struct command *command)
{
    struct msg_result *result = msg_result_new(COMMAND_APPEND);
    bool has_retry, stores;
    bool was_forbidden = store_forbid_waiting(true);
    enum err err = screen_foresee(msg, reader, slot, &command->append, result, &has_retry);
    bool is_known = err == OK && !store_would_have_waited();
    store_forbid_waiting(was_forbidden);
    if (!is_known || !has_retry || complete(reader, slot, command, result, &stores) != OK ||
        (stores && MUTANT(mixed_retries_are_logged))) {
        msg_result_free(result);
        return NULL;
    }
    struct msg_screened *screened = alloc_zero(sizeof(*screened));
    screened->result = result;
    if (stores)
        encode_rest(command, &reader->arena, screened);
    return screened;
}

void msg_screened_add(struct msg_screened *screened, const struct msg_result *of_rest)
{
    struct msg_result *result = screened->result;
    for (uint32_t i = 0; i < result->appends_count; i++) {
        uint32_t source = screened->sources[i];
        assert(source == NO_SOURCE || source < of_rest->appends_count);
        if (!append_is_retry(&result->appends[i]))
            result->appends[i] = of_rest->appends[source];
        else if (source != NO_SOURCE)
            result->appends[i].last_seq = of_rest->appends[source].last_seq;
    }
}

void msg_screened_free(struct msg_screened *screened)
{
    if (screened == NULL)
        return;
    msg_result_free(screened->result);
    blob_unref(screened->rest);
    free(screened);
}
