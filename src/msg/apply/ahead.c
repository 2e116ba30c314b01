/* SPDX-License-Identifier: Apache-2.0 */
/* Lookups before a command is applied, in the caches that apply uses.
 *
 * Heads and the rows of users have caches of their own. Most other lookups of an append find nothing: `absent` remembers
 * the ids of such dedup rows and rows of users, so that apply does not look again. Invariant: a row that is in `absent`
 * is neither in the store nor in the open batch. An id may replace another one at any time. */
#include <stdlib.h>

#include "msg/apply/users.h"

enum { ABSENT_PLACES = 1 << 15 }; /* 512 KiB */

static struct hash128 *place_of(const struct msg *msg, struct hash128 id)
{
    return &msg->absent[id.low % ABSENT_PLACES];
}

bool absent_has(const struct msg *msg, struct hash128 id)
{
    return msg->absent != NULL && hash128_is_equal(*place_of(msg, id), id);
}

void absent_add(struct msg *msg, struct hash128 id)
{
    if (!msg->is_ahead)
        return;
    if (msg->absent == NULL)
        msg->absent = alloc_array(ABSENT_PLACES, sizeof(*msg->absent));
    *place_of(msg, id) = id;
}

void absent_remove(struct msg *msg, struct hash128 id)
{
    if (absent_has(msg, id) && !MUTANT(absent_after_write))
        *place_of(msg, id) = (struct hash128){0};
}

void absent_forget(struct msg *msg)
{
    free(msg->absent);
    msg->absent = NULL;
}

static void add_missing(struct msg_missing *missing, struct msg_missing_message message)
{
    missing->messages = alloc_grow(missing->messages, missing->count, &missing->capacity, sizeof(message));
    missing->messages[missing->count++] = message;
}

/* Continues after a lookup that would wait, so that all of them can be repeated at the same time. */
static enum err look_at_append(struct msg *msg, struct slot *slot, const struct command_append *append,
                               struct msg_missing *missing, struct why *why)
{
    users_begin_entry(msg);
    for (uint32_t p = 0; p < append->parts_count; p++) {
        const struct command_part *part = &append->parts[p];
        struct head *head;
        uint64_t seq_base;
        enum err head_err = append_look_up_channel(msg, slot, part->channel, &head, &seq_base, why);
        for (uint32_t m = 0; m < part->messages_count; m++) {
            struct dedup_hit hit;
            struct original_found found = {0};
            enum err err = head_err;
            if (err == OK && part->originals != NULL)
                err = original_look_up(msg, head, seq_base, &part->messages[m], &part->originals[m], &found, why);
            if (err == OK && found.result.seq == 0) /* a seq that is used needs no other row */
                err = append_look_up_message(msg, slot, head, &part->messages[m], &hit, why);
            if (err == ERR_WOULD_WAIT)
                add_missing(missing, (struct msg_missing_message){p, m, head_err == OK && part->originals == NULL});
            else if (err != OK)
                return err;
        }
    }
    return OK;
}

static enum err look_at_command(struct msg *msg, uint32_t id, struct bytes encoded, struct msg_missing *missing,
                                struct why *why)
{
    struct slot *slot;
    struct command command;
    enum err err = slot_open(msg, id, &slot, why);
    if (err != OK || encoded.len == 0)
        return err;
    if (command_kind_of(encoded) != COMMAND_APPEND)
        return msg_check_needed(msg, id, encoded, why);
    arena_clear(&msg->arena);
    err = command_decode(encoded, &msg->arena, &command, why);
    if (err != OK)
        return err;
    msg->is_ahead = true;
    err = look_at_append(msg, slot, &command.append, missing, why);
    msg->is_ahead = false;
    return err == OK ? heads_trim(msg, why) : err;
}

enum err msg_look_ahead(struct msg *msg, uint32_t slot, struct bytes encoded, struct msg_missing *ret, struct why *why)
{
    assert(msg->touched_count == 0);
    ret->count = 0;
    bool was_forbidden = store_forbid_waiting(true);
    enum err err = look_at_command(msg, slot, encoded, ret, why);
    bool would_wait = store_would_have_waited();
    store_forbid_waiting(was_forbidden);
    if (!would_wait || err == ERR_DISK_FAILED)
        return err;
    if (err != OK)
        ret->count = 0; /* the list is not complete */
    return ERR_WOULD_WAIT;
}
