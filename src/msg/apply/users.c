/* SPDX-License-Identifier: Apache-2.0 */
/* Users: the channels in which each one has written, and jobs that delete the messages of a selection.
 *
 * The first message of a user in a channel writes a row. So that other messages read nothing, `user_marks` has hashes of
 * pairs (channel, user) whose row exists. `known` has the rows that were read or written since the last flush.
 *
 * A job covers the messages of the log entries before its BEGIN command. While it runs, the next message of one of its users
 * in a channel writes the row again, with a higher log index. So END removes exactly the rows of channels in which the
 * user has written nothing since BEGIN. The leader proposes END when every member has applied all deletes of the job
 * (src/node/erasure/user_deletion.c), and then the name of the user is in no row of the job any more. */
#include "msg/apply/users.h"

#include <stdlib.h>
#include <string.h>

#include "wire/limits.h"

enum {
    SET_MARKS = 8, /* places that a pair can have. With one, a third of the pairs would be lost in a full table */
    BLOCK_MARKS = 1 << 17,
    KEY_BYTES = 4 + 1 + 1 + CHANNEL_ID_MAX_BYTES + MESSAGE_FROM_UID_MAX_BYTES
};

struct user_marks {
    uint64_t key;               /* secret, so that a client cannot make two pairs with the same hash */
    atomic_uint_fast64_t epoch; /* a part of each hash. Raising it removes all marks */
    /* For pairs (slot, blocked user), with an epoch for each slot. One may have replaced another. */
    atomic_bool has_blocks;
    atomic_uint_fast64_t block_epochs[SLOTS_MAX], blocks[BLOCK_MARKS];
    uint64_t sets_count;
    atomic_uint_fast64_t sets[][SET_MARKS]; /* one half of each hash; the other one selects the set */
};

/* What running jobs and blocks mean for the messages of a user. */
struct subject {
    uint32_t blocks_count, running_count;
    uint64_t running[]; /* log indexes of the running jobs, ascending */
};

struct known_user {
    struct known_user *next;
    struct hash128 hash;
    bool exists;
    struct row_user_channel row;
};

struct user_marks *user_marks_new(const struct store *store, uint64_t bytes)
{
    struct user_marks *marks;
    uint64_t sets_count = MAX(bytes / sizeof(*marks->sets), (uint64_t)1);
    marks = alloc_zero(sizeof(*marks) + sets_count * sizeof(*marks->sets));
    marks->sets_count = sets_count;
    memcpy(&marks->key, store_identity(store)->starts[0], sizeof(marks->key));
    return marks;
}

/* ---- rows that are known to exist ------------------------------------------------------------- */

static struct hash128 pair_hash(const struct msg *msg, uint32_t slot, struct channel channel, struct bytes from_uid)
{
    uint8_t key[KEY_BYTES];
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
    const struct user_marks *marks = msg->user_marks;
    uint64_t seed = marks == NULL ? 0 : marks->key + atomic_load(&marks->epoch);
    return hash128_of(bytes_of(key, len), seed);
}

static atomic_uint_fast64_t *set_of(const struct msg *msg, struct hash128 hash)
{
    return msg->user_marks->sets[hash.high % msg->user_marks->sets_count];
}

static bool is_marked(const struct msg *msg, struct hash128 hash)
{
    if (msg->user_marks == NULL || hash.low == 0)
        return false;
    const atomic_uint_fast64_t *set = set_of(msg, hash);
    for (int i = 0; i < SET_MARKS; i++)
        if (atomic_load(&set[i]) == hash.low)
            return true;
    return false;
}

/* The new mark is the first of its set, and the oldest one is dropped. */
static void mark(struct msg *msg, struct hash128 hash)
{
    if (msg->user_marks == NULL || is_marked(msg, hash))
        return;
    atomic_uint_fast64_t *set = set_of(msg, hash);
    for (int i = SET_MARKS - 1; i > 0; i--)
        atomic_store_explicit(&set[i], atomic_load(&set[i - 1]), memory_order_release);
    atomic_store(&set[0], hash.low);
}

void users_forget(struct msg *msg)
{
    if (msg->user_marks != NULL)
        atomic_fetch_add(&msg->user_marks->epoch, 1);
    map_free(msg->known_users, NULL);
    msg->known_users = NULL;
    msg->last_known = NULL;
    arena_clear(&msg->users_arena);
}

void users_begin_entry(struct msg *msg)
{
    msg->settled_head = NULL;
    if (msg->known_users == NULL || msg->users_batch_no == msg->batch_no)
        return; /* only `known` has rows of the open batch */
    for (const struct known_user *at = msg->last_known; at != NULL; at = at->next)
        if (at->exists)
            mark(msg, at->hash);
    map_free(msg->known_users, NULL);
    msg->known_users = NULL;
    msg->last_known = NULL;
    arena_clear(&msg->users_arena);
}

static struct bytes hash_key(const struct hash128 *hash)
{
    return bytes_of(hash, sizeof(*hash));
}

static struct known_user *find_known(const struct msg *msg, struct hash128 hash)
{
    return msg->known_users == NULL ? NULL : map_find(msg->known_users, hash_key(&hash));
}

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

static const struct subject *subject_of(const struct slot *slot, struct bytes from_uid)
{
    return slot->subjects == NULL ? NULL : map_find(slot->subjects, from_uid);
}

bool user_is_blocked(const struct slot *slot, struct bytes from_uid)
{
    const struct subject *subject = subject_of(slot, from_uid);
    return subject != NULL && subject->blocks_count > 0;
}

static struct hash128 block_hash(const struct user_marks *marks, uint32_t slot, struct bytes from_uid)
{
    return hash128_of(from_uid, marks->key + atomic_load(&marks->block_epochs[slot]) * SLOTS_MAX + slot);
}

bool users_have_blocks(const struct msg *msg)
{
    return atomic_load(&msg->user_marks->has_blocks);
}

bool user_is_known_blocked(const struct msg *msg, uint32_t slot, struct bytes from_uid)
{
    struct hash128 hash = block_hash(msg->user_marks, slot, from_uid);
    return hash.low != 0 && atomic_load(&msg->user_marks->blocks[hash.high % BLOCK_MARKS]) == hash.low;
}

void users_forget_blocks(struct msg *msg, uint32_t slot)
{
    atomic_fetch_add(&msg->user_marks->block_epochs[slot], 1);
}

/* Sets or removes the mark, as the slot's map says. */
static void mark_block(struct user_marks *marks, const struct slot *slot, struct bytes from_uid)
{
    struct hash128 hash = block_hash(marks, slot->id, from_uid);
    atomic_uint_fast64_t *place = &marks->blocks[hash.high % BLOCK_MARKS];
    if (user_is_blocked(slot, from_uid)) {
        atomic_store(place, hash.low);
        atomic_store(&marks->has_blocks, true);
    } else if (atomic_load(place) == hash.low) {
        atomic_store(place, 0);
    }
}

/* The log index of the user's latest running job; 0: none. */
static uint64_t fence_of(const struct slot *slot, struct bytes from_uid)
{
    const struct subject *subject = subject_of(slot, from_uid);
    return subject == NULL || subject->running_count == 0 || MUTANT(user_row_once)
               ? 0
               : subject->running[subject->running_count - 1];
}

/* Most entries have several messages of one user, or look at one message twice. Then a comparison is enough. */
static bool is_settled(const struct msg *msg, const struct head *head, struct bytes from_uid)
{
    return msg->settled_head == head && bytes_is_equal(msg->settled_user, from_uid);
}

static void set_settled(struct msg *msg, const struct head *head, struct bytes from_uid)
{
    msg->settled_head = head;
    msg->settled_user = from_uid;
}

enum err user_look_up(struct msg *msg, struct slot *slot, const struct head *head, struct bytes from_uid,
                      struct why *why)
{
    if (user_is_blocked(slot, from_uid) && !MUTANT(block_mark_stays_lost))
        mark_block(msg->user_marks, slot, from_uid); /* another pair may have replaced it */
    if (from_uid.len == 0 || !head->exists || is_settled(msg, head, from_uid))
        return OK;
    struct hash128 hash = pair_hash(msg, slot->id, head->channel, from_uid);
    if (fence_of(slot, from_uid) == 0 && is_marked(msg, hash)) {
        set_settled(msg, head, from_uid);
        return OK;
    }
    if (find_known(msg, hash) != NULL)
        return OK;
    enum err err = msg->users_removed_batch_no == msg->batch_no ? msg_apply_flush(msg, why) : OK;
    if (err != OK)
        return err;
    struct row_user_channel row = {0};
    err = absent_has(msg, hash)
              ? ERR_NOT_FOUND
              : store_get_user_channel(msg->store, msg->snapshot, slot->id, from_uid, head->channel, &row);
    if (err != OK && err != ERR_NOT_FOUND)
        return why_set(why, err, "cannot read a row of a user in slot %u", slot->id);
    if (err == ERR_NOT_FOUND)
        absent_add(msg, hash);
    struct known_user *known = add_known(msg, hash);
    known->exists = err == OK;
    known->row = row;
    return OK;
}

void user_wrote(struct msg *msg, struct slot *slot, const struct head *head, struct bytes from_uid, uint64_t seq,
                uint64_t index)
{
    if (from_uid.len == 0 || is_settled(msg, head, from_uid))
        return;
    set_settled(msg, head, from_uid);
    uint64_t fence = fence_of(slot, from_uid);
    struct hash128 hash = pair_hash(msg, slot->id, head->channel, from_uid);
    struct known_user *known = find_known(msg, hash);
    if ((known == NULL && fence == 0 && is_marked(msg, hash)) ||
        (known != NULL && known->exists && known->row.log_index >= fence)) {
        return;
    }
    known = known == NULL ? add_known(msg, hash) : known; /* the channel is new */
    if (known->exists)
        slot_sub(slot, row_user_channel_hash(slot->id, head->channel, from_uid, &known->row));
    else
        known->row = (struct row_user_channel){.first_seq = seq};
    absent_remove(msg, hash);
    known->exists = true;
    known->row.log_index = index;
    slot_add(slot, row_user_channel_hash(slot->id, head->channel, from_uid, &known->row));
    store_put_user_channel(msg->batch, slot->id, from_uid, head->channel, &known->row);
    msg->users_batch_no = msg->batch_no;
}

/* ---- jobs ------------------------------------------------------------------------------------- */

void user_deletion_keep(struct arena *arena, struct row_user_deletion *row)
{
    row->job = arena_copy(arena, row->job);
    fields_keep(arena, delete_origin_fields(&row->origin));
    fields_keep(arena, selection_fields(&row->selection));
}

enum err user_deletion_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                            uint64_t log_index, struct arena *arena, struct row_user_deletion *ret, struct why *why)
{
    struct store_value value;
    store_value_init(&value);
    enum err err = store_get_user_deletion(store, snapshot, slot, log_index, &value, ret);
    if (err == OK)
        user_deletion_keep(arena, ret);
    store_value_done(&value);
    return err == OK ? OK : why_set(why, err, "cannot read a user deletion of slot %u", slot);
}

enum err user_deletions_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                             struct arena *arena, struct user_deletions *ret, struct why *why)
{
    uint32_t capacity = 0;
    *ret = (struct user_deletions){0};
    struct store_iter *iter = store_iter_user_deletions(store, snapshot, slot);
    while (store_iter_next(iter)) {
        if (ret->count == capacity)
            ret->rows = arena_grow(arena, ret->rows, ret->count, &capacity, sizeof(*ret->rows));
        struct row_user_deletion *row = &ret->rows[ret->count++];
        *row = *store_iter_user_deletion(iter);
        user_deletion_keep(arena, row);
    }
    enum err err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot read the user deletions of slot %u", slot);
}

/* Enters a job in the slot's maps. Jobs are entered in the order in which they began. */
static void enter_job(struct msg *msg, struct slot *slot, const struct row_user_deletion *row)
{
    slot->jobs = slot->jobs == NULL ? map_new() : slot->jobs;
    free(map_put(slot->jobs, row->job, alloc_copy(&row->log_index, sizeof(row->log_index))));
    if (row->state != USER_DELETION_RUNNING && !row->blocks)
        return;
    for (struct bytes users = row->selection.from_uid, name; selection_next_user(&users, &name);) {
        slot->subjects = slot->subjects == NULL ? map_new() : slot->subjects;
        struct subject *old = map_find(slot->subjects, name);
        size_t size = sizeof(*old) + (old == NULL ? 1 : old->running_count + 1) * sizeof(*old->running);
        struct subject *subject = old == NULL ? alloc_zero(size) : alloc_resize(old, 1, size);
        map_put(slot->subjects, name, subject);
        subject->blocks_count += row->blocks;
        mark_block(msg->user_marks, slot, name);
        if (row->state == USER_DELETION_RUNNING)
            subject->running[subject->running_count++] = row->log_index;
    }
}

/* A job has ended, or its block has. */
static void release_subjects(struct msg *msg, struct slot *slot, const struct row_user_deletion *old,
                             const struct row_user_deletion *row)
{
    for (struct bytes users = old->selection.from_uid, name; selection_next_user(&users, &name);) {
        struct subject *subject = map_find(slot->subjects, name);
        if (subject == NULL)
            continue; /* a row from another node may repeat a name */
        uint32_t kept = 0;
        for (uint32_t i = 0; i < subject->running_count; i++)
            if (subject->running[i] != row->log_index || row->state == USER_DELETION_RUNNING)
                subject->running[kept++] = subject->running[i];
        subject->running_count = kept;
        subject->blocks_count -= old->blocks && !row->blocks;
        mark_block(msg->user_marks, slot, name);
        if (subject->running_count == 0 && subject->blocks_count == 0)
            free(map_remove(slot->subjects, name));
    }
}

enum err users_load(struct msg *msg, struct slot *slot, struct why *why)
{
    map_free(slot->subjects, free);
    map_free(slot->jobs, free);
    slot->subjects = slot->jobs = NULL;
    users_forget_blocks(msg, slot->id);
    struct store_iter *iter = store_iter_user_deletions(msg->store, NULL, slot->id);
    while (store_iter_next(iter))
        enter_job(msg, slot, store_iter_user_deletion(iter));
    enum err err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot read the user deletions of slot %u", slot->id);
}

enum err user_channels_remove(struct store *store, struct store_batch *batch, uint32_t slot,
                              const struct row_user_deletion *row, struct hash128 *ret_gone, struct why *why)
{
    *ret_gone = (struct hash128){0};
    if (row->selection.before_ms != 0)
        return OK; /* the users have later messages in these channels */
    for (struct bytes users = row->selection.from_uid, name; selection_next_user(&users, &name);) {
        struct store_iter *iter = store_iter_user_channels(store, NULL, slot, name, (struct channel){0});
        while (store_iter_next(iter)) {
            struct bytes from_uid;
            const struct row_user_channel *found = store_iter_user_channel_row(iter, &from_uid);
            struct channel channel = store_iter_channel(iter);
            if (found->log_index < row->log_index && selection_has_channel(&row->selection, channel)) {
                *ret_gone = hash128_add(*ret_gone, row_user_channel_hash(slot, channel, from_uid, found));
                store_remove_user_channel(batch, slot, from_uid, channel);
            }
        }
        enum err err = store_iter_done(iter);
        if (err != OK)
            return why_set(why, err, "cannot read the channels of a user in slot %u", slot);
    }
    return OK;
}

/* The row with its changes is in the open batch and in the digest. */
static void put_changed(struct msg *msg, struct slot *slot, const struct row_user_deletion *old,
                        const struct row_user_deletion *row)
{
    if (old != NULL)
        slot_sub(slot, row_user_deletion_hash(slot->id, old));
    slot_add(slot, row_user_deletion_hash(slot->id, row));
    store_put_user_deletion(msg->batch, slot->id, row);
}

/* Returns the log index at which the job began; NULL if the slot has no such job. */
static const uint64_t *find_job(const struct slot *slot, struct bytes job)
{
    return slot->jobs == NULL ? NULL : map_find(slot->jobs, job);
}

static void begin(struct msg *msg, struct slot *slot, const struct entry *entry)
{
    const struct command_user_deletion *command = &entry->command->user_deletion;
    if (find_job(slot, command->job) != NULL)
        return; /* a repeated command */
    struct row_user_deletion row = {.log_index = entry->index,
                                    .changed_index = entry->index,
                                    .job = command->job,
                                    .selection = command->selection,
                                    .blocks = command->blocks,
                                    .has_blocked = command->blocks,
                                    .erases = command->erases,
                                    .origin = command->origin,
                                    .began_ms = entry->command->time_ms};
    put_changed(msg, slot, NULL, &row);
    enter_job(msg, slot, &row);
}

void user_deletion_withhold(struct row_user_deletion *row)
{
    struct bytes from_uid = row->selection.from_uid;
    selection_withhold(&row->selection);
    if (row->blocks || MUTANT(job_keeps_name))
        row->selection.from_uid = from_uid;
}

static void end_block(struct msg *msg, struct slot *slot, const struct entry *entry, struct row_user_deletion *row)
{
    struct row_user_deletion old = *row;
    row->blocks = false;
    row->changed_index = entry->index;
    if (row->state != USER_DELETION_RUNNING)
        user_deletion_withhold(row);
    put_changed(msg, slot, &old, row);
    release_subjects(msg, slot, &old, row);
}

static enum err end(struct msg *msg, struct slot *slot, const struct entry *entry, struct row_user_deletion *row,
                    struct why *why)
{
    const struct command_user_deletion *command = &entry->command->user_deletion;
    bool is_done = command->step == USER_DELETION_END;
    if (row->state != USER_DELETION_RUNNING) {
        if (row->blocks && !is_done)
            end_block(msg, slot, entry, row); /* other slots were not done, and block no longer */
        return OK;                            /* a repeated command */
    }
    struct row_user_deletion old = *row;
    if (is_done) {
        struct hash128 gone;
        enum err err = user_channels_remove(msg->store, msg->batch, slot->id, row, &gone, why);
        if (err != OK) {
            store_batch_clear(msg->batch); /* nothing else is in it */
            return err;
        }
        slot_sub(slot, gone);
    }
    row->state = is_done ? USER_DELETION_DONE : USER_DELETION_CANCELLED;
    row->changed_index = row->ended_index = entry->index;
    row->ended_ms = entry->command->time_ms;
    row->deletes = command->deletes;
    row->messages = command->messages;
    row->last_index = command->last_index;
    row->blocks = row->blocks && is_done;
    user_deletion_withhold(row);
    put_changed(msg, slot, &old, row);
    release_subjects(msg, slot, &old, row);
    /* Also in a slot where it has deleted nothing: the users may have deleted their messages shortly before. */
    if (row->erases)
        slot_put_index(msg, slot, STORE_SLOT_ERASE, &slot->state.erase, entry->index);
    return OK;
}

static enum err find_and_end(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct row_user_deletion row;
    const uint64_t *log_index = find_job(slot, entry->command->user_deletion.job);
    if (log_index == NULL)
        return OK;
    enum err err = user_deletion_read(msg->store, NULL, slot->id, *log_index, &msg->arena, &row, why);
    if (err == ERR_NOT_FOUND)
        return why_set(why, ERR_CORRUPT, "slot %u has lost the row of a user deletion", slot->id);
    return err == OK ? end(msg, slot, entry, &row, why) : err;
}

static enum err unblock(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct user_deletions deletions;
    enum err err = user_deletions_read(msg->store, NULL, slot->id, &msg->arena, &deletions, why);
    for (uint32_t i = 0; err == OK && i < deletions.count; i++) {
        struct row_user_deletion *row = &deletions.rows[i];
        if (row->blocks && bytes_is_equal(row->selection.from_uid, entry->command->user_deletion.selection.from_uid))
            end_block(msg, slot, entry, row);
    }
    return err;
}

enum err user_deletion_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    enum err err = msg_apply_flush(msg, why); /* what it reads may be in the open batch */
    if (err != OK)
        return err;
    switch ((enum user_deletion_step)entry->command->user_deletion.step) {
    case USER_DELETION_BEGIN:
        begin(msg, slot, entry);
        break;
    case USER_DELETION_END:
    case USER_DELETION_CANCEL:
        err = find_and_end(msg, slot, entry, why);
        break;
    case USER_DELETION_UNBLOCK:
        err = unblock(msg, slot, entry, why);
        break;
    }
    if (err == OK) {
        /* Each step leaves names in the Raft log or in old rows, and no delete record leads to them. */
        if (!MUTANT(job_leaves_no_mark))
            store_put_mark(msg->batch, slot->id, STORE_SLOT_REMAINS,
                           (struct row_mark){entry->index, entry->command->time_ms});
        users_forget(msg);
        msg->users_removed_batch_no = msg->batch_no;
    }
    return err;
}

enum err user_deletions_collect(struct store *store, struct store_batch *batch, uint32_t slot, uint64_t floor,
                                struct map *jobs, struct hash128 *gone, struct why *why)
{
    struct store_iter *iter = store_iter_user_deletions(store, NULL, slot);
    while (store_iter_next(iter)) {
        const struct row_user_deletion *row = store_iter_user_deletion(iter);
        if (row->state != USER_DELETION_RUNNING && !row->blocks && row->changed_index <= floor) {
            *gone = hash128_add(*gone, row_user_deletion_hash(slot, row));
            store_remove_user_deletion(batch, slot, row->log_index);
            if (jobs != NULL)
                free(map_remove(jobs, row->job));
        }
    }
    enum err err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot read the user deletions of slot %u", slot);
}

static int compare_log_index(const void *log_index, const void *row)
{
    uint64_t one = *(const uint64_t *)log_index, other = ((const struct row_user_deletion *)row)->log_index;
    return one < other ? -1 : one > other;
}

void user_deletions_count(struct msg *msg, const struct slot *slot, const struct user_deletions *jobs,
                          const struct row_delete_record *record, struct map *counted)
{
    const uint64_t *log_index = find_job(slot, record->origin.request_id);
    const struct row_user_deletion *old =
        log_index == NULL ? NULL : bsearch(log_index, jobs->rows, jobs->count, sizeof(*old), compare_log_index);
    if (old == NULL || old->state != USER_DELETION_RUNNING || record->trace.is_last ||
        record->log_index <= user_deletion_counted(old->log_index, old->last_index) || MUTANT(floor_drops_counts))
        return;
    struct row_user_deletion *row = map_find_u64(counted, old->log_index);
    if (row == NULL) {
        row = arena_alloc(&msg->arena, sizeof(*row));
        *row = *old;
        map_put_u64(counted, old->log_index, row);
    }
    row->deletes++;
    row->messages += record->deleted_count;
    row->last_index = record->log_index;
}

void user_deletions_put_counts(struct msg *msg, struct slot *slot, const struct user_deletions *jobs,
                               const struct map *counted, uint64_t index)
{
    for (uint32_t i = 0; i < jobs->count; i++) {
        struct row_user_deletion *row = map_find_u64(counted, jobs->rows[i].log_index);
        if (row != NULL) {
            row->changed_index = index;
            put_changed(msg, slot, &jobs->rows[i], row);
        }
    }
}
