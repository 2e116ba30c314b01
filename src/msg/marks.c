/* SPDX-License-Identifier: Apache-2.0 */
/* Implements marks.h. The ids and the forms are stored, and must not change. */
#include "msg/marks.h"

#include <string.h>

#include "base/map.h"

enum { ROOTS_CACHED_MAX = 4096 };

/* These stand for "anyone": in a person's own channels, and in others. No user has such a name. */
static const struct bytes anyone_in_case = {(const uint8_t *)"\1", 1}, anyone_else = {(const uint8_t *)"\2", 1};

/* A *form* says which parts of a channel a condition tests. Bit 0: the type. The other bits: 0 for the whole id, and
 * N + 1 for a prefix of N bytes. */
enum { FORM_TYPE = 1, FORM_ALL_CHANNELS = 2 };

static uint32_t form_of(const struct selection *selection)
{
    uint32_t name = selection->channel_id.len > 0 ? 0 : (uint32_t)selection->channel_prefix.len + 1;
    return name << 1 | (type_filter_is_set(selection->channel_type) ? FORM_TYPE : 0);
}

/* Returns the id of the head of the user's marks with this form that would cover the channel. */
static struct hash128 head_id_of(uint64_t key, struct bytes from_uid, uint32_t form, struct channel channel)
{
    if ((form & FORM_TYPE) == 0)
        channel.type = 0;
    if (form >> 1 != 0)
        channel.id.len = MIN(channel.id.len, (form >> 1) - 1);

    uint8_t salt[10] = {[8] = (uint8_t)form, (uint8_t)(form >> 8)};
    for (size_t i = 0; i < sizeof(key); i++)
        salt[i] = (uint8_t)(key >> 8 * i);
    struct hash128 hash = row_dedup_id(channel, from_uid, bytes_of(salt, sizeof(salt))); /* SHA-256 */
    return (struct hash128){.high = MAX(hash.high, (uint64_t)MARK_FIRST_HASH)};
}

struct marks marks_of_erasure(const struct row_delete_job *job, uint64_t key, struct arena *arena)
{
    const struct selection *selection = &job->selection;
    uint64_t last_ms = selection->before_ms == 0 ? job->began_ms : MIN(job->began_ms, selection->before_ms - 1);
    if (!selection_leaves_marks(selection) || selection->since_ms > last_ms)
        return (struct marks){0};

    uint32_t form = form_of(selection), count = 0;
    const struct channel channel = {(uint8_t)type_filter_get(selection->channel_type),
                                    selection->channel_id.len > 0 ? selection->channel_id : selection->channel_prefix};
    struct bytes users = selection->from_uid, name;
    if (users.len == 0)
        users = selection->case_id.len > 0 ? anyone_in_case : anyone_else;

    struct mark *marks = arena_zero(arena, (size_t)3 * MAX(selection_count_users(selection), 1u) * sizeof(*marks));
    while (selection_next_user(&users, &name)) {
        marks[count].id = head_id_of(key, name, FORM_ALL_CHANNELS, channel);
        marks[count++].forms[form / 8] = (uint8_t)(1 << form % 8);

        struct hash128 id = head_id_of(key, name, form, channel);
        if (form != FORM_ALL_CHANNELS)
            marks[count++].id = id;
        id.low = mark_tag_of(job_id_hash(job->job), job->began_ms);
        marks[count++] = (struct mark){.id = id, .times = {selection->since_ms, last_ms}};
    }
    return (struct marks){marks, count};
}

/* ---- reading ---------------------------------------------------------------------------------- */

static bool add_key(void *arg, const struct row_mark *row)
{
    struct marks_reader *reader = arg;
    if (row->mark.id.high != MARK_KEY || reader->keys_count == MARK_KEYS_MAX)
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
    enum err err = ERR_NOT_FOUND;
    if (store_may_have_mark(reader->store, id.high))
        err = store_get_mark(reader->store, reader->snapshot, id, ret);
    if (err == ERR_NOT_FOUND)
        *ret = (struct row_mark){0};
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
        enum err err = read_mark(reader, head_id_of(key, from_uid, FORM_ALL_CHANNELS, (struct channel){0}), &row);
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

enum err marks_are_void(const struct marks_reader *reader, uint64_t tag, bool *ret)
{
    struct row_mark row;
    enum err err = read_mark(reader, (struct hash128){.high = MARK_VOID, .low = tag}, &row);
    *ret = err == OK && row.log_index != 0;
    return err;
}

/* A search among the marks of one head. */
struct mark_search {
    const struct marks_reader *reader;
    uint64_t hash, time_ms;
    bool is_covered;
    enum err err;
};

/* A message without a time may have been written at any time. */
static bool has_time(const struct mark_search *search, const struct row_mark *row)
{
    const struct range times = row->mark.times;
    return row->log_index > search->reader->after_index &&
           (search->time_ms == 0 || (times.start <= search->time_ms && search->time_ms <= times.end));
}

static bool test_mark(void *arg, const struct row_mark *row)
{
    struct mark_search *search = arg;
    const struct mark *mark = &row->mark;
    if (mark->id.high != search->hash)
        return false;

    if (mark->id.low == 0)
        return true;

    /* A mark ends when its job began, unless the job has an earlier `before`. That one can erase nothing newer. */
    if (search->reader->job_hash != 0) {
        search->is_covered = mark->id.low == mark_tag_of(search->reader->job_hash, mark->times.end);
        return !search->is_covered;
    }

    struct row_mark extension = {0};
    if (search->time_ms > mark->times.end)
        search->err =
            read_mark(search->reader, (struct hash128){.high = MARK_EXTENSION, .low = mark->id.low}, &extension);
    if (search->err != OK || !(has_time(search, row) || has_time(search, &extension)))
        return search->err == OK;

    bool is_void = false;
    if (mark->id.low != search->reader->heeded_tag)
        search->err = marks_are_void(search->reader, mark->id.low, &is_void);
    search->is_covered = search->err == OK && !is_void;
    return search->err == OK && is_void;
}

/* Finds out whether the marks of one user with one form cover the message. */
static enum err form_covers(const struct marks_reader *reader, struct hash128 head_id, uint64_t time_ms, bool *ret)
{
    /* The lookup of the head costs much less than the search. */
    struct row_mark head;
    struct mark_search search = {.reader = reader, .hash = head_id.high, .time_ms = time_ms};
    enum err err = read_mark(reader, head_id, &head);
    if (err == OK && head.log_index != 0)
        err = store_visit_marks(reader->store, reader->snapshot, head_id, test_mark, &search);
    *ret = search.is_covered;
    return err == OK ? search.err : err;
}

/* Finds out whether the marks of one user, or of "anyone", under one key cover the message. */
static enum err user_covers(struct marks_reader *reader, uint64_t key, struct bytes from_uid,
                            const struct msg_written *message, bool *ret)
{
    const struct mark *root = NULL;
    enum err err = find_root(reader, key, from_uid, &root);
    *ret = false;

    /* All own prefixes share one root, which soon has every length. But each of them ends with a separator. */
    const struct bytes id = message->channel.id;
    bool is_own = from_uid.data == anyone_in_case.data;
    uint32_t forms_end = 2 * ((uint32_t)id.len + 2); /* longer prefixes cannot match */
    for (uint32_t form = 0; err == OK && root != NULL && !*ret && form < forms_end; form++) {
        if ((root->forms[form / 8] & 1 << form % 8) == 0)
            continue;
        if (is_own && form >> 1 > 1 && selection_is_in_word(id, (form >> 1) - 2))
            continue;

        struct hash128 head_id = head_id_of(key, from_uid, form, message->channel);
        if (store_may_have_mark(reader->store, head_id.high))
            err = form_covers(reader, head_id, message->time_ms, ret);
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
        err = user_covers(reader, reader->keys[i], anyone_in_case, message, &by_channel);
        if (err == OK && !by_channel && message->was_here)
            err = user_covers(reader, reader->keys[i], anyone_else, message, &by_channel);
        if (err == OK && !by_sender && message->from_uid.len > 0)
            err = user_covers(reader, reader->keys[i], message->from_uid, message, &by_sender);
    }

    *ret = by_sender ? MSG_ERASED_SENDER : MSG_NOT_ERASED;
    if (by_channel)
        *ret = MSG_ERASED_CHANNEL;
    return err == OK ? OK : why_set(why, err, "cannot read the marks of erasures");
}
