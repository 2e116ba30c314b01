/* SPDX-License-Identifier: Apache-2.0 */
/* Messages are deleted only in the channel that has the number of the trace. An earlier journal can have lines with
 * the name of a channel that began after the backup; they create it, empty and with another number. The short hash is
 * enough to find such a channel, because forgetting the wrong one loses no message.
 *
 * The short hash must also do for a channel that the end of the source's log has created. If that entry was never
 * committed, the channel had another number in the old cluster. */
#include "rescue/forgotten.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "wire/command.h"

enum { CREATED_BY_JOURNAL, CREATED_BY_LOG }; /* no channel has these numbers */

struct named {
    const struct named *earlier; /* with the same key */
    struct channel channel;
    uint64_t index; /* CREATED_BY_JOURNAL: of the line */
};

struct users {
    struct bytes *names;
    uint32_t count, capacity;
};

struct forgotten {
    struct msg *msg;     /* borrowed */
    struct store *store; /* borrowed */
    uint32_t slot;
    struct arena arena;
    struct map *channels; /* owned; number and short hash -> struct named in arena. NULL: no line needs it */
    struct map *ended;    /* owned; numbers and short hashes of the channels that lines have forgotten */
    struct map *users;    /* owned; channel -> struct users in arena. NULL: not read yet. A restore adds no such rows */
};

static void add(struct forgotten *forgotten, uint64_t number, struct channel channel, uint64_t index)
{
    const uint64_t key[] = {number, channel_short_hash(channel)};
    struct named *named = arena_alloc(&forgotten->arena, sizeof(*named));
    *named = (struct named){.channel = {channel.type, arena_copy(&forgotten->arena, channel.id)}, .index = index};
    named->earlier = map_put(forgotten->channels, bytes_of(key, sizeof(key)), named);
}

static const struct named *find(const struct forgotten *forgotten, uint64_t number, uint32_t hash)
{
    const uint64_t key[] = {number, hash};
    return MUTANT(restore_without_traces) ? NULL : map_find(forgotten->channels, bytes_of(key, sizeof(key)));
}

static bool has_traces(const struct journal *journal, uint32_t slot)
{
    uint32_t from = 0, to = 0;
    journal_slot(journal, slot, &from, &to);
    while (from < to && journal->records[from].trace.number == 0)
        from++;
    return from < to;
}

enum err forgotten_open(struct msg *msg, struct store *store, const struct journal *journal, uint32_t slot,
                        uint64_t applied, struct forgotten **ret, struct why *why)
{
    struct forgotten *forgotten = *ret = alloc_zero(sizeof(*forgotten));
    forgotten->msg = msg;
    forgotten->store = store;
    forgotten->slot = slot;
    forgotten->ended = map_new();
    arena_init(&forgotten->arena);
    if (!has_traces(journal, slot))
        return OK;
    forgotten->channels = map_new();
    enum err err = msg_apply_flush(msg, why);
    if (err != OK)
        return err;
    struct store_iter *iter = store_iter_channels(store, NULL, slot, -1, BYTES_NONE, (struct channel){0});
    while (store_iter_next(iter)) {
        uint64_t number = store_iter_channel_row(iter)->number;
        add(forgotten, number, store_iter_channel(iter), 0);
        if (message_id_log_index(number) > applied && !MUTANT(restore_trusts_tail_numbers))
            add(forgotten, CREATED_BY_LOG, store_iter_channel(iter), 0);
    }
    err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot list the channels of slot %u", slot);
}

void forgotten_free(struct forgotten *forgotten)
{
    if (forgotten == NULL)
        return;
    map_free(forgotten->channels, NULL);
    map_free(forgotten->ended, NULL);
    map_free(forgotten->users, NULL);
    arena_done(&forgotten->arena);
    free(forgotten);
}

struct channel forgotten_channel_of(const struct forgotten *forgotten, const struct journal_record *record)
{
    if (record->channel.id.len > 0)
        return record->channel;
    const struct named *found = find(forgotten, record->trace.number, record->trace.hash);
    found = found != NULL ? found : find(forgotten, CREATED_BY_LOG, record->trace.hash);
    return found != NULL ? found->channel : (struct channel){0};
}

bool forgotten_has_ended(const struct forgotten *forgotten, struct channel channel, uint64_t number)
{
    const uint64_t key[] = {number, channel_short_hash(channel)};
    return map_find(forgotten->ended, bytes_of(key, sizeof(key))) != NULL && !MUTANT(restore_revives_limits);
}

static struct users *users_of(struct forgotten *forgotten, struct channel channel)
{
    struct buf key = BUF_INIT;
    buf_put_u8(&key, channel.type);
    buf_append_bytes(&key, channel.id);
    struct users *users = map_find(forgotten->users, buf_bytes(&key));
    if (users == NULL) {
        users = arena_zero(&forgotten->arena, sizeof(*users));
        map_put(forgotten->users, buf_bytes(&key), users);
    }
    buf_done(&key);
    return users;
}

static enum err read_users(struct forgotten *forgotten, struct why *why)
{
    struct store_iter *iter =
        store_iter_user_channels(forgotten->store, NULL, forgotten->slot, BYTES_NONE, (struct channel){0});
    forgotten->users = map_new();
    while (store_iter_next(iter)) {
        struct bytes from_uid;
        (void)store_iter_user_channel_row(iter, &from_uid);
        struct users *users = users_of(forgotten, store_iter_channel(iter));
        if (users->count == users->capacity) {
            users->capacity = MAX(users->capacity, 1); /* begins small: most channels have two users */
            users->names =
                arena_grow(&forgotten->arena, users->names, users->count, &users->capacity, sizeof(*users->names));
        }
        users->names[users->count++] = arena_copy(&forgotten->arena, from_uid);
    }
    enum err err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot read the users of slot %u", forgotten->slot);
}

enum err forgotten_forget(struct forgotten *forgotten, struct channel channel, uint64_t term, struct why *why)
{
    enum err err = msg_apply_flush(forgotten->msg, why);
    if (err == OK && forgotten->users == NULL)
        err = read_users(forgotten, why);
    if (err != OK)
        return err;
    const struct users *users = users_of(forgotten, channel);
    const struct command_forget command = {
        .channel = channel, .planned_at = UINT64_MAX, .users = users->names, .users_count = users->count};
    return msg_replay_forget(forgotten->msg, forgotten->slot, term, &command, why);
}

/* Forgets each channel that lines have named since the one of the trace began, and that has its short hash. */
static enum err forget_named(struct forgotten *forgotten, const struct journal_record *record, uint64_t term,
                             struct why *why)
{
    enum err err = OK;
    const struct named *named = find(forgotten, CREATED_BY_JOURNAL, record->trace.hash);
    while (err == OK && named != NULL && named->index >= message_id_log_index(record->trace.number)) {
        if (named->channel.type == record->channel.type)
            err = forgotten_forget(forgotten, named->channel, term, why);
        named = MUTANT(restore_forgets_one_name) ? NULL : named->earlier;
    }
    return err;
}

enum err forgotten_repeat(struct forgotten *forgotten, const struct journal_record *record, uint64_t index,
                          uint64_t term, struct why *why)
{
    if (record->channel.id.len > 0) {
        if (forgotten->channels != NULL)
            add(forgotten, CREATED_BY_JOURNAL, record->channel, record->log_index);
        return OK;
    }
    enum err err = OK;
    struct channel channel = forgotten_channel_of(forgotten, record);
    if (channel.id.len == 0) {
        struct row_delete_record row = {.log_index = index,
                                        .deleted_at_ms = record->deleted_at_ms,
                                        .channel = record->channel,
                                        .ranges = record->ranges,
                                        .ranges_count = record->ranges_count,
                                        .deleted_count = record->deleted_count,
                                        .already_deleted = record->already_deleted,
                                        .origin = record->origin,
                                        .trace = record->trace};
        err = msg_replay_trace(forgotten->msg, forgotten->slot, term, &row, why);
    }
    if (err != OK || !record->trace.is_last)
        return err;
    const uint64_t key[] = {record->trace.number, record->trace.hash};
    map_put(forgotten->ended, bytes_of(key, sizeof(key)), forgotten);
    return channel.id.len > 0 ? forgotten_forget(forgotten, channel, term, why)
                              : forget_named(forgotten, record, term, why);
}
