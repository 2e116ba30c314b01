/* SPDX-License-Identifier: Apache-2.0 */
/* Implements marks.h. The ids and the forms are stored, and must not change. */
#include "msg/marks.h"

#include <string.h>

#include "base/map.h"

enum { ROOTS_CACHED_MAX = 4096 };

/* A *form* says which parts of a channel a condition tests. Bit 0: the type. The other bits: 0 for the whole id, and
 * N + 1 for a prefix of N bytes. */
enum { FORM_TYPE = 1, FORM_ALL_CHANNELS = 2 };

static uint32_t form_of(const struct selection *selection)
{
    uint32_t name = selection->channel_id.len > 0 ? 0 : (uint32_t)selection->channel_prefix.len + 1;
    return name << 1 | (type_filter_is_set(selection->channel_type) ? FORM_TYPE : 0);
}

/* Returns the id of the user's mark with this form that would cover the channel. from_uid is empty for "anyone". */
static struct hash128 id_of(uint64_t key, struct bytes from_uid, uint32_t form, struct channel channel)
{
    if ((form & FORM_TYPE) == 0)
        channel.type = 0;
    if (form >> 1 != 0)
        channel.id.len = MIN(channel.id.len, (form >> 1) - 1);

    uint8_t salt[10] = {[8] = (uint8_t)form, (uint8_t)(form >> 8)};
    for (size_t i = 0; i < sizeof(key); i++)
        salt[i] = (uint8_t)(key >> 8 * i);
    struct hash128 id = row_dedup_id(channel, from_uid, bytes_of(salt, sizeof(salt))); /* SHA-256 */
    id.high = MAX(id.high, 1u);                                                        /* 0 is for keys */
    return id;
}

struct marks marks_of_erasure(const struct selection *selection, uint64_t began_ms, uint64_t key, struct arena *arena)
{
    uint64_t last_ms = selection->before_ms == 0 ? began_ms : MIN(began_ms, selection->before_ms - 1);
    if (!selection_leaves_marks(selection) || selection->since_ms > last_ms)
        return (struct marks){0};

    uint32_t form = form_of(selection), users_count = MAX(selection_count_users(selection), 1u), count = 0;
    const struct channel channel = {(uint8_t)type_filter_get(selection->channel_type),
                                    selection->channel_id.len > 0 ? selection->channel_id : selection->channel_prefix};
    struct mark *marks = arena_zero(arena, (size_t)2 * users_count * sizeof(*marks));
    struct bytes users = selection->from_uid, name = BYTES_NONE;
    for (uint32_t i = 0; i < users_count; i++) {
        (void)selection_next_user(&users, &name);
        marks[count++] =
            (struct mark){id_of(key, name, form, channel), {{selection->since_ms, last_ms}}, .times_count = 1};
        if (form != FORM_ALL_CHANNELS) {
            marks[count].id = id_of(key, name, FORM_ALL_CHANNELS, channel);
            marks[count++].forms[form / 8] = (uint8_t)(1 << form % 8);
        }
    }
    return (struct marks){marks, count};
}

/* ---- reading ---------------------------------------------------------------------------------- */

static bool add_key(void *arg, const struct row_mark *row)
{
    struct marks_reader *reader = arg;
    if (!mark_is_key(&row->mark) || reader->keys_count == MARK_KEYS_MAX)
        return false;
    reader->keys[reader->keys_count++] = row->mark.id.low;
    return true;
}

enum err marks_reader_init(struct marks_reader *ret, struct store *store, const struct store_snapshot *snapshot,
                           struct why *why)
{
    *ret = (struct marks_reader){.store = store, .snapshot = snapshot, .roots = map_new()};
    arena_init(&ret->arena);
    enum err err = store_visit_marks(store, snapshot, (struct hash128){0}, add_key, ret);
    return err == OK ? OK : why_set(why, err, "cannot read the marks of erasures");
}

void marks_reader_done(struct marks_reader *reader)
{
    map_free(reader->roots, NULL);
    arena_done(&reader->arena);
}

/* Reads a mark. One that does not exist is all zero. */
static enum err read_mark(const struct marks_reader *reader, struct hash128 id, struct row_mark *ret)
{
    enum err err = store_get_mark(reader->store, reader->snapshot, id, ret);
    if (err == ERR_NOT_FOUND)
        *ret = (struct row_mark){0};
    if (err == OK && ret->log_index <= reader->after_index)
        ret->mark.times_count = 0;
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Finds the root of a user. *ret is valid until the next call, and NULL if the user has no marks. */
static enum err find_root(struct marks_reader *reader, uint64_t key, struct bytes from_uid, const struct mark **ret)
{
    uint8_t space[sizeof(key) + MESSAGE_FROM_UID_MAX_BYTES];
    assert(from_uid.len <= MESSAGE_FROM_UID_MAX_BYTES);
    memcpy(space, &key, sizeof(key));
    if (from_uid.len > 0)
        memcpy(space + sizeof(key), from_uid.data, from_uid.len);
    struct bytes name = bytes_of(space, sizeof(key) + from_uid.len);

    void *cached = map_find(reader->roots, name), *none = reader;
    if (cached == NULL) {
        struct row_mark row;
        enum err err = read_mark(reader, id_of(key, from_uid, FORM_ALL_CHANNELS, (struct channel){0}), &row);
        if (err != OK)
            return err;
        if (map_count(reader->roots) == ROOTS_CACHED_MAX) {
            map_free(reader->roots, NULL);
            reader->roots = map_new();
            arena_clear(&reader->arena);
        }
        cached =
            row.log_index == 0 ? none : memcpy(arena_alloc(&reader->arena, sizeof(row)), &row.mark, sizeof(row.mark));
        map_put(reader->roots, name, cached);
    }
    *ret = cached == none ? NULL : cached;
    return OK;
}

/* A message without a time may have been written at any time. */
static bool has_time(const struct mark *mark, uint64_t time_ms)
{
    for (uint32_t i = 0; i < mark->times_count; i++)
        if (time_ms == 0 || (mark->times[i].start <= time_ms && time_ms <= mark->times[i].end))
            return true;
    return false;
}

/* Finds out whether the marks of one user, or of "anyone", under one key cover the message. */
static enum err user_covers(struct marks_reader *reader, uint64_t key, struct bytes from_uid,
                            const struct msg_written *message, bool *ret)
{
    const struct mark *root = NULL;
    enum err err = find_root(reader, key, from_uid, &root);
    *ret = root != NULL && has_time(root, message->time_ms);

    uint32_t forms_end = 2 * ((uint32_t)message->channel.id.len + 2); /* longer prefixes cannot match */
    for (uint32_t form = 0; err == OK && root != NULL && !*ret && form < forms_end; form++) {
        struct row_mark row;
        if ((root->forms[form / 8] & 1 << form % 8) == 0)
            continue;
        err = read_mark(reader, id_of(key, from_uid, form, message->channel), &row);
        *ret = err == OK && has_time(&row.mark, message->time_ms);
    }
    return err;
}

enum err marks_cover(struct marks_reader *reader, const struct msg_written *message, enum msg_erased *ret,
                     struct why *why)
{
    bool by_channel = false, by_sender = false;
    enum err err = OK;
    assert(message->channel.id.len <= CHANNEL_ID_MAX_BYTES);
    for (uint32_t i = 0; err == OK && !by_channel && i < reader->keys_count; i++) {
        err = user_covers(reader, reader->keys[i], BYTES_NONE, message, &by_channel);
        if (err == OK && !by_sender && message->from_uid.len > 0)
            err = user_covers(reader, reader->keys[i], message->from_uid, message, &by_sender);
    }

    *ret = by_sender ? MSG_ERASED_SENDER : MSG_NOT_ERASED;
    if (by_channel)
        *ret = MSG_ERASED_CHANNEL;
    return err == OK ? OK : why_set(why, err, "cannot read the marks of erasures");
}
