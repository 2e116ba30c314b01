/* SPDX-License-Identifier: Apache-2.0 */
/* Maintains the index of users, which lets a delete job find the channels with messages of a user.
 *
 * The first message of a user in a channel writes the user row. Two caches spare later messages the lookup:
 * `user_filter` has hashes of the (channel, user) pairs whose row exists and is not idle, and `known_users` has the
 * rows that were read or written since the last flush. A third cache, in ahead.c, has pairs that have no row. A message
 * clears the mark of an idle row (senders.c).
 *
 * A job (jobs.c) covers the messages of the log entries before its BEGIN command. While it runs, the next message of
 * one of its users in a channel writes the user row again, with a higher log index. So END can remove exactly the rows
 * of the channels in which the user has written nothing since BEGIN. Every slot runs the same jobs, so the slots share
 * one copy of a job's users. */
#include "msg/apply/users.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "msg/apply/senders.h"
#include "wire/limits.h"

enum {
    /* hashes per set of user_filter. With 1, collisions would evict a third of the pairs of a full cache */
    SET_WAYS = 8,
    JOB_USER_HASHES = 1 << 16, /* the length of msg->job_user_counts */
    /* the slot, the channel's type, the length of its id, the id, and the user; see pair_hash */
    PAIR_KEY_MAX_BYTES = 4 + 1 + 1 + CHANNEL_ID_MAX_BYTES + MESSAGE_FROM_UID_MAX_BYTES
};

/* A cache of hashes, divided into sets of SET_WAYS cells. A hash can only be in one set. */
struct user_filter {
    uint64_t key;               /* secret, so that a client cannot make two pairs with the same hash */
    atomic_uint_fast64_t epoch; /* part of the hash seed, so raising it empties the cache */
    uint64_t sets_count;
    atomic_uint_fast64_t sets[][SET_WAYS]; /* the low halves of the hashes; the high half selects the set */
};

/* What a running job selects. */
struct user_job {
    uint64_t log_index, before_ms;
    struct interned *users;    /* a reference, in msg->job_users. Empty: the job selects the messages of all senders */
    struct interned *channels; /* a reference, in msg->job_channels: the channel's id, or else the prefix */
    struct type_filter channel_type;
    bool has_channel_id;
};

/* A user row that was read or written lately, or the fact that there is none. */
struct known_user {
    struct known_user *next;
    struct hash128 hash;
    bool exists;
    struct row_user_channel row;
};

struct user_filter *user_filter_new(const struct store *store, uint64_t bytes)
{
    struct user_filter *filter;
    uint64_t sets_count = MAX(bytes / sizeof(*filter->sets), (uint64_t)1);
    filter = alloc_zero(sizeof(*filter) + sets_count * sizeof(*filter->sets));
    filter->sets_count = sets_count;
    memcpy(&filter->key, store_identity(store)->starts[0], sizeof(filter->key));
    return filter;
}

/* ---- rows that are known to exist ------------------------------------------------------------- */

/* Returns the hash that is the key of a (channel, user) pair in the caches. */
static struct hash128 pair_hash(const struct msg *msg, uint32_t slot, struct channel channel, struct bytes from_uid)
{
    uint8_t key[PAIR_KEY_MAX_BYTES];
    size_t len = 0;
    memcpy(key, &slot, sizeof(slot));
    len += sizeof(slot);
    key[len++] = channel.type;
    key[len++] = (uint8_t)channel.id.len;
    memcpy(key + len, channel.id.data, channel.id.len);
    len += channel.id.len;
    if (from_uid.len > 0) /* a message need not have a sender */
        memcpy(key + len, from_uid.data, from_uid.len);
    len += from_uid.len;

    const struct user_filter *filter = msg->user_filter;
    uint64_t seed = filter == NULL ? 0 : filter->key + atomic_load(&filter->epoch);
    return hash128_of(bytes_of(key, len), seed);
}

static atomic_uint_fast64_t *set_of(const struct msg *msg, struct hash128 hash)
{
    return msg->user_filter->sets[hash.high % msg->user_filter->sets_count];
}

/* Whether the filter knows that the pair with this hash has a user row that is not idle. */
static bool filter_has(const struct msg *msg, struct hash128 hash)
{
    /* 0 marks a free cell, so such a hash is never found. */
    if (msg->user_filter == NULL || hash.low == 0)
        return false;
    const atomic_uint_fast64_t *set = set_of(msg, hash);
    for (int i = 0; i < SET_WAYS; i++)
        if (atomic_load(&set[i]) == hash.low)
            return true;
    return false;
}

/* Adds a hash at the front of its set, and evicts the oldest one. */
static void filter_add(struct msg *msg, struct hash128 hash)
{
    if (msg->user_filter == NULL || filter_has(msg, hash))
        return;
    atomic_uint_fast64_t *set = set_of(msg, hash);
    for (int i = SET_WAYS - 1; i > 0; i--)
        atomic_store_explicit(&set[i], atomic_load(&set[i - 1]), memory_order_release);
    atomic_store(&set[0], hash.low);
}

static void filter_remove(struct msg *msg, struct hash128 hash)
{
    if (msg->user_filter == NULL)
        return;
    atomic_uint_fast64_t *set = set_of(msg, hash);
    for (int i = 0; i < SET_WAYS; i++)
        if (atomic_load(&set[i]) == hash.low)
            atomic_store(&set[i], 0);
}

void users_clear_caches(struct msg *msg)
{
    /* A new epoch changes the hash of every pair, which empties the filter without visiting it. */
    if (msg->user_filter != NULL)
        atomic_fetch_add(&msg->user_filter->epoch, 1);
    map_free(msg->known_users, NULL);
    msg->known_users = NULL;
    msg->last_known = NULL;
    arena_clear(&msg->users_arena);
}

void users_trim_cache(struct msg *msg)
{
    msg->handled_head = NULL; /* a new entry begins: forget which channel and user were handled last */

    /* A read of the store would miss a user row that is still in the open batch, so known_users must keep it. */
    bool batch_has_user_rows = msg->users_written_batch_no == msg->batch_no;
    if (msg->known_users == NULL || batch_has_user_rows)
        return;

    /* The store has all known rows, so the cache can go. The filter remembers the pairs whose row exists. It must not
     * get an idle row, because the user's next message has to read that row and clear its mark. */
    for (const struct known_user *at = msg->last_known; at != NULL; at = at->next)
        if (at->exists && !at->row.is_idle)
            filter_add(msg, at->hash);

    map_free(msg->known_users, NULL);
    msg->known_users = NULL;
    msg->last_known = NULL;
    arena_clear(&msg->users_arena);
}

void users_uncache_pair(struct msg *msg, uint32_t slot, struct channel channel, struct bytes from_uid)
{
    /* known_users may have the pair too, and would later put it back into the filter. So first let users_trim_cache
     * move all its pairs to the filter. None stays behind, because the caller has written the open batch. */
    users_trim_cache(msg);
    assert(msg->known_users == NULL);

    filter_remove(msg, pair_hash(msg, slot, channel, from_uid));
    msg->users_uncached_batch_no = msg->batch_no; /* the next lookup must write the open batch */
}

static struct bytes hash_key(const struct hash128 *hash)
{
    return bytes_of(hash, sizeof(*hash));
}

static struct known_user *find_known(const struct msg *msg, struct hash128 hash)
{
    return msg->known_users == NULL ? NULL : map_find(msg->known_users, hash_key(&hash));
}

/* Adds a (channel, user) pair to the cache known_users, under its pair_hash. The new element has `exists` false until
 * the caller fills it. All elements are also linked in a list, so that users_trim_cache can visit them. */
static struct known_user *add_known(struct msg *msg, struct hash128 hash)
{
    struct known_user *known = arena_zero(&msg->users_arena, sizeof(*known));
    known->hash = hash;
    known->next = msg->last_known;
    msg->last_known = known;

    if (msg->known_users == NULL)
        msg->known_users = map_new();
    map_put(msg->known_users, hash_key(&hash), known);
    return known;
}

/* ---- messages --------------------------------------------------------------------------------- */

bool user_is_blocked(const struct slot *slot, struct bytes from_uid)
{
    return slot->blocks != NULL && blocks_has(slot->blocks, slot->id, from_uid);
}

/* Returns the counter for the hash of from_uid: how many user names of running jobs have that hash. If it is 0, no
 * running job selects this user. */
static uint32_t *job_user_counter(const struct msg *msg, struct bytes from_uid)
{
    return &msg->job_user_counts[hash64_of(from_uid, msg->ids_key) % JOB_USER_HASHES];
}

/* Returns the log index at which the newest running job that selects this user began; 0: there is no such job. */
static uint64_t running_job_index(const struct msg *msg, const struct slot *slot, struct bytes from_uid)
{
    /* Most senders have no job. The counts tell that without a search. */
    if (slot->user_jobs_count == 0 || *job_user_counter(msg, from_uid) == 0)
        return 0;

    for (uint32_t i = slot->user_jobs_count; i-- > 0;)
        if (selection_has_user(slot->user_jobs[i].users->bytes, from_uid))
            return slot->user_jobs[i].log_index;
    return 0;
}

/* Returns whether the last pair that this entry has handled is the same user and channel, whose row then needs no
 * change. That is common, and saves computing the hash. */
static bool was_just_handled(const struct msg *msg, const struct head *head, struct bytes from_uid)
{
    return msg->handled_head == head && bytes_is_equal(msg->handled_user, from_uid);
}

static void set_just_handled(struct msg *msg, const struct head *head, struct bytes from_uid)
{
    msg->handled_head = head;
    msg->handled_user = from_uid;
}

/* Returns the sender's bit in head->senders[word]. pair_hash would not do, because its key changes. */
static uint64_t sender_bit(const struct msg *msg, struct bytes from_uid, int word)
{
    return 1ull << (hash64_of(from_uid, msg->ids_key) >> 6 * word) % 64;
}

static bool may_have_row(const struct msg *msg, const struct head *head, struct bytes from_uid)
{
    return !head->knows_senders || ((head->senders[0] & sender_bit(msg, from_uid, 0)) != 0 &&
                                    (head->senders[1] & sender_bit(msg, from_uid, 1)) != 0);
}

enum err user_look_up(struct msg *msg, struct slot *slot, const struct head *head, struct bytes from_uid,
                      struct why *why)
{
    /* A message without a sender has no user row, and a new channel has none yet. Consecutive messages of one user in
     * one channel need only one lookup. */
    if (from_uid.len == 0 || !head->exists || was_just_handled(msg, head, from_uid))
        return OK;

    /* A hit in user_filter means that the row exists, which is usually all that matters. The exception is a sender
     * whose messages a job is deleting. That job may remove the user rows that are older than the job, so
     * user_update_row needs the row's log index, which the filter does not have. */
    struct hash128 hash = pair_hash(msg, slot->id, head->channel, from_uid);
    if (running_job_index(msg, slot, from_uid) == 0 && filter_has(msg, hash)) {
        set_just_handled(msg, head, from_uid); /* user_update_row has nothing to write */
        return OK;
    }
    if (find_known(msg, hash) != NULL)
        return OK;

    /* The two numbers are equal if the open batch may have changed user rows without caching the changes, for example
     * by removing rows. Write the batch first, or the read below could return an outdated row. */
    enum err err = OK;
    if (msg->users_uncached_batch_no == msg->batch_no)
        err = msg_apply_flush(msg, why);
    if (err != OK)
        return err;

    struct row_user_channel row = {0};
    if (!may_have_row(msg, head, from_uid) || absent_has(msg, hash))
        err = ERR_NOT_FOUND;
    else
        err = store_get_user_channel(msg->store, msg->snapshot, slot->id, from_uid, head->channel, &row);
    if (err != OK && err != ERR_NOT_FOUND)
        return why_set(why, err, "cannot read a row of a user in slot %u", slot->id);
    if (err == ERR_NOT_FOUND)
        absent_add(msg, hash);

    /* Keep what was found for user_update_row, which must not read the store. */
    struct known_user *known = add_known(msg, hash);
    known->exists = err == OK;
    known->row = row;
    return OK;
}

void user_update_row(struct msg *msg, struct slot *slot, struct head *head, struct bytes from_uid, uint64_t seq,
                     uint64_t index)
{
    if (from_uid.len == 0 || was_just_handled(msg, head, from_uid))
        return;
    set_just_handled(msg, head, from_uid);

    uint64_t job_begin_index = running_job_index(msg, slot, from_uid);
    struct hash128 hash = pair_hash(msg, slot->id, head->channel, from_uid);
    struct known_user *known = find_known(msg, hash);
    if (known == NULL) {
        /* The usual case: the filter says that the row exists and is not idle, and no job will remove it. */
        if (job_begin_index == 0 && filter_has(msg, hash))
            return;
        /* user_look_up has cached nothing, which happens only for a new channel. A new channel has no user rows, so
         * cache the row as not existing yet. */
        known = add_known(msg, hash);
    }

    /* Write the row if it is missing or idle, or if a running job would remove it. When a job ends, it removes its
     * users' rows that are older than the job. But this new message survives the job, and later jobs need the row to
     * find the message. */
    bool has_lasting_row = known->exists && known->row.log_index >= job_begin_index;
    if (has_lasting_row && !known->row.is_idle)
        return;

    assert_in_tests(user_row_changed_index(&known->row) <= index);
    if (known->exists)
        slot_digest_sub(slot, row_user_channel_hash(slot->id, head->channel, from_uid, &known->row));
    else
        known->row = (struct row_user_channel){.first_seq = seq};

    head->senders[0] |= sender_bit(msg, from_uid, 0);
    head->senders[1] |= sender_bit(msg, from_uid, 1);
    absent_remove(msg, hash);
    assert_in_tests(!absent_has(msg, hash));
    known->exists = true;

    /* Give the row this entry's log index, which makes it newer than any running job. If the row was merely idle, its
     * log index must not change: ended jobs refer to rows by an id that contains the log index (user_row_id). */
    if (!has_lasting_row)
        known->row.log_index = index;
    if (known->row.is_idle) {
        known->row.is_idle = false;
        known->row.idle_index = index;
    }

    slot_digest_add(slot, row_user_channel_hash(slot->id, head->channel, from_uid, &known->row));
    store_put_user_channel(msg->batch, slot->id, from_uid, head->channel, &known->row);
    msg->users_written_batch_no = msg->batch_no; /* makes users_trim_cache keep the row until this batch is written */
}

/* ---- jobs ------------------------------------------------------------------------------------- */

/* Updates msg->job_user_counts. Call it when a list of users has entered msg->job_users (step 1), and before it
 * leaves (step -1). */
static void update_job_user_counts(struct msg *msg, struct bytes users, int step)
{
    if (msg->job_user_counts == NULL)
        msg->job_user_counts = alloc_array(JOB_USER_HASHES, sizeof(*msg->job_user_counts));

    for (struct bytes name; selection_next_user(&users, &name);)
        *job_user_counter(msg, name) += (uint32_t)step;
}

void users_begin_job(struct msg *msg, struct slot *slot, const struct row_delete_job *row)
{
    const struct selection *selection = &row->selection;
    bool has_channel_id = selection->channel_id.len > 0;
    struct interned *users = intern_add(&msg->job_users, selection->from_uid);
    struct interned *channels =
        intern_add(&msg->job_channels, has_channel_id ? selection->channel_id : selection->channel_prefix);

    /* The slots share the list, so only the first of them counts its names. */
    if (users->references == 1)
        update_job_user_counts(msg, users->bytes, 1);
    atomic_store(&msg->job_users_bytes, msg->job_users.bytes);

    slot->user_jobs =
        alloc_grow(slot->user_jobs, slot->user_jobs_count, &slot->user_jobs_capacity, sizeof(*slot->user_jobs));
    slot->user_jobs[slot->user_jobs_count++] = (struct user_job){
        row->log_index, selection->before_ms, users, channels, selection->channel_type, has_channel_id};
}

bool running_job_selects(const struct slot *slot, const struct command_part *part, uint64_t time_ms)
{
    for (uint32_t i = 0; i < slot->user_jobs_count; i++) {
        const struct user_job *job = &slot->user_jobs[i];
        struct selection selection = {.channel_type = job->channel_type};
        *(job->has_channel_id ? &selection.channel_id : &selection.channel_prefix) = job->channels->bytes;
        if ((job->before_ms != 0 && job->before_ms <= time_ms) || !selection_has_channel(&selection, part->channel))
            continue;

        for (uint32_t m = 0; m < part->messages_count; m++)
            if (job->users->bytes.len == 0 || selection_has_user(job->users->bytes, part->messages[m].from_uid))
                return true;
    }
    return false;
}

/* Releases one slot's references to the names of a job. */
static void drop_names(struct msg *msg, const struct user_job *job)
{
    struct interned *users = job->users;
    intern_drop(&msg->job_channels, job->channels);

    /* The names were counted once for all slots, so only the last slot subtracts them. */
    if (users->references == 1)
        update_job_user_counts(msg, users->bytes, -1);
    intern_drop(&msg->job_users, users);
    atomic_store(&msg->job_users_bytes, msg->job_users.bytes);
}

void users_end_job(struct msg *msg, struct slot *slot, uint64_t log_index)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < slot->user_jobs_count; i++)
        if (slot->user_jobs[i].log_index == log_index)
            drop_names(msg, &slot->user_jobs[i]);
        else
            slot->user_jobs[kept++] = slot->user_jobs[i];
    slot->user_jobs_count = kept;
}

void users_free_jobs(struct msg *msg, struct slot *slot)
{
    for (uint32_t i = 0; i < slot->user_jobs_count; i++)
        drop_names(msg, &slot->user_jobs[i]);
    free(slot->user_jobs);
}

/* Adds the row at which `iter` stands to `rows`, if it is selected. */
static void examine_row(struct arena *arena, const struct selection *selection, struct bytes from_uid,
                        struct store_iter *iter, struct user_rows *rows)
{
    struct channel channel = store_iter_channel(iter);
    channel.id = arena_copy(arena, channel.id);
    rows->last = (struct user_row){from_uid, channel, *store_iter_user_channel_row(iter, &(struct bytes){0})};
    if (!selection_has_channel(selection, channel))
        return;

    if (rows->count == rows->capacity)
        rows->items = arena_grow(arena, rows->items, rows->count, &rows->capacity, sizeof(*rows->items));
    rows->items[rows->count++] = rows->last;
}

enum err user_rows_read(struct job_lookup lookup, const struct selection *selection, const struct user_row *after,
                        struct user_rows *ret, struct why *why)
{
    struct store_users users;
    uint32_t examined = 0;
    *ret = (struct user_rows){0};

    enum err err =
        store_find_users(lookup.store, lookup.snapshot, lookup.slot, selection->from_uid, after->from_uid, &users);
    for (uint32_t i = 0; err == OK && !ret->has_more && i < users.count; i++) {
        struct bytes name = users.names[i];
        struct channel from = bytes_is_equal(name, after->from_uid) ? after->channel : (struct channel){0};
        struct store_iter *iter = store_iter_user_channels(lookup.store, lookup.snapshot, lookup.slot, name, from);
        while (!ret->has_more && store_iter_next(iter)) {
            examine_row(lookup.arena, selection, name, iter, ret);
            ret->has_more = ++examined == WORK_JOB_USER_ROWS;
        }
        err = store_iter_done(iter);
    }
    return err == OK ? OK : why_set(why, err, "cannot read the channels of a user in slot %u", lookup.slot);
}

void user_rows_remove(struct msg *msg, struct slot *slot, const struct entry *entry, const struct user_rows *rows,
                      uint64_t begin_index)
{
    bool has_removed = false, keeps_named = (entry->command->flags & COMMAND_KEEPS_NAMED) != 0;
    for (uint32_t i = 0; i < rows->count; i++) {
        const struct user_row *one = &rows->items[i];
        if (one->row.log_index >= begin_index || (keeps_named && sender_is_in_id(one->channel, one->from_uid)))
            continue;

        slot_digest_sub(slot, row_user_channel_hash(slot->id, one->channel, one->from_uid, &one->row));
        store_remove_user_channel(msg->batch, slot->id, one->from_uid, one->channel);
        has_removed = true;
    }

    /* The keys of removed rows have user names, and stay in the files until a purge. */
    if (has_removed)
        store_put_purge_marker(msg->batch, slot->id, STORE_SLOT_NAMES_REMOVED,
                               (struct row_purge_marker){entry->index, entry->command->time_ms});
}
