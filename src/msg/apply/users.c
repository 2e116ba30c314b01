/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The index of users, and the jobs that delete the messages that match a selector. The index has a "user row" for
 * each pair of a user and a channel in which that user has written.
 *
 * The first message of a user in a channel writes the user row. Two caches spare later messages the lookup:
 * `user_filter` has hashes of the (channel, user) pairs whose row exists, and `known_users` has the rows that were read
 * or written since the last flush.
 *
 * A job covers the messages of the log entries before its BEGIN command. While it runs, the next message of one of its
 * users in a channel writes the user row again, with a higher log index. So END can remove exactly the rows of the
 * channels in which the user has written nothing since BEGIN. The leader proposes END when every member has applied all
 * deletes of the job. END also removes the user's name from the job's own row, unless the user stays blocked.
 */
#include "msg/apply/users.h"

#include <stdlib.h>
#include <string.h>

#include "wire/limits.h"

enum {
    /* hashes per set of user_filter. With 1, collisions would evict a third of the pairs of a full cache */
    SET_WAYS = 8,
    KEY_BYTES = 4 + 1 + 1 + CHANNEL_ID_MAX_BYTES + MESSAGE_FROM_UID_MAX_BYTES
};

struct user_filter {
    uint64_t key;               /* secret, so that a client cannot make two pairs with the same hash */
    atomic_uint_fast64_t epoch; /* part of the hash seed, so raising it empties the cache */
    uint64_t sets_count;
    atomic_uint_fast64_t sets[][SET_WAYS]; /* the low halves of the hashes; the high half selects the set */
};

/* The running jobs that delete the messages of one user. */
struct subject {
    uint32_t running_count;
    uint64_t running[]; /* log indexes of the running jobs, ascending */
};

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
    const struct user_filter *filter = msg->user_filter;
    uint64_t seed = filter == NULL ? 0 : filter->key + atomic_load(&filter->epoch);
    return hash128_of(bytes_of(key, len), seed);
}

static atomic_uint_fast64_t *set_of(const struct msg *msg, struct hash128 hash)
{
    return msg->user_filter->sets[hash.high % msg->user_filter->sets_count];
}

static bool filter_has(const struct msg *msg, struct hash128 hash)
{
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

void users_forget(struct msg *msg)
{
    if (msg->user_filter != NULL)
        atomic_fetch_add(&msg->user_filter->epoch, 1);
    map_free(msg->known_users, NULL);
    msg->known_users = NULL;
    msg->last_known = NULL;
    arena_clear(&msg->users_arena);
}

void users_begin_entry(struct msg *msg)
{
    msg->settled_head = NULL;
    if (msg->known_users == NULL || msg->users_batch_no == msg->batch_no)
        return; /* keep known_users while it has rows that are not in the store yet */
    for (const struct known_user *at = msg->last_known; at != NULL; at = at->next)
        if (at->exists)
            filter_add(msg, at->hash);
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
    return slot->jobs != NULL && job_index_blocks(slot->jobs, slot->id, from_uid);
}

/* Returns the log index of the user's latest running job; 0: none. */
static uint64_t last_job_index(const struct slot *slot, struct bytes from_uid)
{
    const struct subject *subject = subject_of(slot, from_uid);
    return subject == NULL || subject->running_count == 0 ? 0 : subject->running[subject->running_count - 1];
}

/*
 * Returns whether this entry has just handled the same user and channel. That is common, and saves computing the hash.
 */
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
    if (from_uid.len == 0 || !head->exists || is_settled(msg, head, from_uid))
        return OK;
    struct hash128 hash = pair_hash(msg, slot->id, head->channel, from_uid);
    if (last_job_index(slot, from_uid) == 0 && filter_has(msg, hash)) {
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
    uint64_t last_job = last_job_index(slot, from_uid);
    struct hash128 hash = pair_hash(msg, slot->id, head->channel, from_uid);
    struct known_user *known = find_known(msg, hash);
    if ((known == NULL && last_job == 0 && filter_has(msg, hash)) ||
        (known != NULL && known->exists && known->row.log_index >= last_job)) {
        return;
    }
    known = known == NULL ? add_known(msg, hash) : known; /* user_look_up adds no known_user for a new channel */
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

void delete_job_keep(struct arena *arena, struct row_delete_job *row)
{
    row->job = arena_copy(arena, row->job);
    fields_keep(arena, delete_origin_fields(&row->origin));
    fields_keep(arena, selection_fields(&row->selection));
}

enum err delete_job_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot, uint64_t log_index,
                         struct arena *arena, struct row_delete_job *ret, struct why *why)
{
    struct store_value value;
    store_value_init(&value);
    enum err err = store_get_delete_job(store, snapshot, slot, log_index, &value, ret);
    if (err == OK)
        delete_job_keep(arena, ret);
    store_value_done(&value);
    return err == OK ? OK : why_set(why, err, "cannot read a delete job of slot %u", slot);
}

enum err delete_jobs_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                          struct arena *arena, struct job_rows *ret, struct why *why)
{
    uint32_t capacity = 0;
    *ret = (struct job_rows){0};
    struct store_iter *iter = store_iter_delete_jobs(store, snapshot, slot);
    while (store_iter_next(iter)) {
        if (ret->count == capacity)
            ret->rows = arena_grow(arena, ret->rows, ret->count, &capacity, sizeof(*ret->rows));
        struct row_delete_job *row = &ret->rows[ret->count++];
        *row = *store_iter_delete_job(iter);
        delete_job_keep(arena, row);
    }
    enum err err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot read the delete jobs of slot %u", slot);
}

enum err delete_jobs_find(const struct msg *msg, const struct store_snapshot *snapshot, uint32_t slot,
                          struct job_filter filter, struct arena *arena, struct job_rows *ret, struct why *why)
{
    uint32_t count;
    const uint64_t *indexes = job_index_select(msg->jobs, slot, filter, arena, &count);
    struct job_rows all = {arena_alloc(arena, count * sizeof(*all.rows) + 1), 0};
    enum err err = indexes == NULL ? delete_jobs_read(msg->store, snapshot, slot, arena, &all, why) : OK;
    for (uint32_t i = 0; err == OK && i < count; i++) {
        err = delete_job_read(msg->store, snapshot, slot, indexes[i], arena, &all.rows[all.count], why);
        all.count += err == OK;
        if (err == ERR_NOT_FOUND) /* the index can be ahead of a snapshot */
            err = snapshot != NULL ? OK : why_set(why, ERR_CORRUPT, "slot %u has lost the row of a delete job", slot);
    }
    *ret = (struct job_rows){all.rows, 0};
    for (uint32_t i = 0; i < all.count; i++)
        if (job_filter_has(filter, &all.rows[i]))
            ret->rows[ret->count++] = all.rows[i];
    return err;
}

static void enter_name(struct map **names, struct bytes name, uint64_t log_index)
{
    *names = *names == NULL ? map_new() : *names;
    struct subject *old = map_find(*names, name);
    size_t size = sizeof(*old) + (old == NULL ? 1 : old->running_count + 1) * sizeof(*old->running);
    struct subject *subject = old == NULL ? alloc_zero(size) : alloc_resize(old, 1, size);
    map_put(*names, name, subject);
    subject->running[subject->running_count++] = log_index;
}

static void release_name(struct map *names, struct bytes name, uint64_t log_index)
{
    struct subject *subject = map_find(names, name);
    if (subject == NULL)
        return; /* already released: a job's row from another node may list a name twice */
    uint32_t kept = 0;
    for (uint32_t i = 0; i < subject->running_count; i++)
        if (subject->running[i] != log_index)
            subject->running[kept++] = subject->running[i];
    subject->running_count = kept;
    if (kept == 0)
        free(map_remove(names, name));
}

/* Adds a running job to slot->subjects. Call it in the order in which the jobs began. */
static void enter_subjects(struct slot *slot, const struct row_delete_job *row)
{
    for (struct bytes users = row->selection.from_uid, name; selection_next_user(&users, &name);)
        enter_name(&slot->subjects, name, row->log_index);
}

/* Removes a job from slot->subjects. `row` must still have the names of the users. */
static void release_subjects(struct slot *slot, const struct row_delete_job *row)
{
    for (struct bytes users = row->selection.from_uid, name; selection_next_user(&users, &name);)
        release_name(slot->subjects, name, row->log_index);
}

enum err users_load(struct msg *msg, struct slot *slot, struct why *why)
{
    slot->jobs = msg->jobs;
    struct store_iter *iter = store_iter_delete_jobs(msg->store, NULL, slot->id);
    while (store_iter_next(iter)) {
        const struct row_delete_job *row = store_iter_delete_job(iter);
        job_index_put(msg->jobs, slot->id, NULL, row);
        if (row->state == DELETE_JOB_RUNNING)
            enter_subjects(slot, row);
    }
    enum err err = store_iter_done(iter);
    if (err == OK)
        job_index_complete(msg->jobs, slot->id);
    return err == OK ? OK : why_set(why, err, "cannot read the delete jobs of slot %u", slot->id);
}

enum err user_channels_remove(struct store *store, struct store_batch *batch, uint32_t slot,
                              const struct row_delete_job *row, struct hash128 *ret_gone, struct why *why)
{
    *ret_gone = (struct hash128){0};
    if (row->selection.before_ms != 0)
        return OK; /* the users may have later messages in these channels */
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

/* Writes a job's row to the open batch, and updates the digest and the job index. old: NULL for a new job. */
static void put_changed(struct msg *msg, struct slot *slot, const struct row_delete_job *old,
                        const struct row_delete_job *row)
{
    if (old != NULL)
        slot_sub(slot, row_delete_job_hash(slot->id, old));
    slot_add(slot, row_delete_job_hash(slot->id, row));
    store_put_delete_job(msg->batch, slot->id, row);
    job_index_put(msg->jobs, slot->id, old, row);
}

/* Decides whether the operator of a BEGIN command may have another job. */
static enum job_outcome check_limits(struct msg *msg, const struct slot *slot, const struct command *command)
{
    if ((command->flags & COMMAND_LIMITED) == 0)
        return JOB_ACCEPTED;
    struct job_counts own = job_index_count(msg->jobs, slot->id, command->delete_job.origin.operator_name);
    int factor = slot->id == 0 ? 1 : LIMITED_JOBS_ELSEWHERE_FACTOR;
    return own.kept >= factor * LIMITED_KEPT_JOBS_MAX         ? JOB_TOO_MANY_KEPT
           : own.running >= factor * LIMITED_RUNNING_JOBS_MAX ? JOB_TOO_MANY_RUNNING
                                                              : JOB_ACCEPTED;
}

static void begin(struct msg *msg, struct slot *slot, const struct entry *entry)
{
    const struct command_delete_job *command = &entry->command->delete_job;
    if (job_index_find(msg->jobs, slot->id, command->job) != 0)
        return; /* a repeated command */
    enum job_outcome outcome = check_limits(msg, slot, entry->command);
    if (entry->result != NULL)
        entry->result->job_outcome = outcome;
    if (outcome != JOB_ACCEPTED)
        return;
    struct row_delete_job row = {.log_index = entry->index,
                                 .changed_index = entry->index,
                                 .job = command->job,
                                 .selection = command->selection,
                                 .blocks = command->blocks,
                                 .has_blocked = command->blocks,
                                 .erases = command->erases,
                                 .origin = command->origin,
                                 .began_ms = entry->command->time_ms};
    put_changed(msg, slot, NULL, &row);
    enter_subjects(slot, &row);
}

void delete_job_withhold(struct row_delete_job *row)
{
    struct bytes from_uid = row->selection.from_uid;
    selection_withhold(&row->selection);
    if (row->blocks)
        row->selection.from_uid = from_uid;
}

/* The state of a job after each command but BEGIN. A job ends once, and then keeps its state: an END can be repeated,
 * and a CANCEL can arrive after the job has finished in this slot. */
static const uint8_t next_states[DELETE_JOB_STATES][DELETE_JOB_UNBLOCK + 1] = {
    [DELETE_JOB_RUNNING] = {[DELETE_JOB_END] = DELETE_JOB_DONE,
                            [DELETE_JOB_CANCEL] = DELETE_JOB_CANCELLED,
                            [DELETE_JOB_UNBLOCK] = DELETE_JOB_RUNNING},
    [DELETE_JOB_DONE] = {[DELETE_JOB_END] = DELETE_JOB_DONE,
                         [DELETE_JOB_CANCEL] = DELETE_JOB_DONE,
                         [DELETE_JOB_UNBLOCK] = DELETE_JOB_DONE},
    [DELETE_JOB_CANCELLED] = {[DELETE_JOB_END] = DELETE_JOB_CANCELLED,
                              [DELETE_JOB_CANCEL] = DELETE_JOB_CANCELLED,
                              [DELETE_JOB_UNBLOCK] = DELETE_JOB_CANCELLED},
};

/* Ends a job. `row` already has its final state, and still has its names. */
static enum err end(struct msg *msg, struct slot *slot, const struct entry *entry, struct row_delete_job *row,
                    struct why *why)
{
    const struct command_delete_job *command = &entry->command->delete_job;
    if (row->state == DELETE_JOB_DONE) {
        struct hash128 gone;
        enum err err = user_channels_remove(msg->store, msg->batch, slot->id, row, &gone, why);
        if (err != OK) {
            store_batch_clear(msg->batch); /* the batch has only this entry's changes */
            return err;
        }
        slot_sub(slot, gone);
    }
    row->ended_index = entry->index;
    row->ended_ms = entry->command->time_ms;
    row->deletes = command->deletes;
    row->messages = command->messages;
    row->last_index = command->last_index;
    release_subjects(slot, row);
    /* For an erase, purge even if the job has deleted nothing in this slot: messages that the users had deleted
     * themselves may still be in the files. */
    if (row->erases)
        slot_put_index(msg, slot, STORE_SLOT_ERASE, &slot->state.erase, entry->index);
    return OK;
}

/* Applies END, CANCEL or UNBLOCK to one job. The last two lift its block in every state. */
static enum err change_job(struct msg *msg, struct slot *slot, const struct entry *entry,
                           const struct row_delete_job *old, struct why *why)
{
    uint8_t step = entry->command->delete_job.step;
    struct row_delete_job row = *old;
    row.state = next_states[old->state][step];
    row.blocks = old->blocks && step == DELETE_JOB_END;
    if (row.state == old->state && row.blocks == old->blocks)
        return OK;
    enum err err = row.state == old->state ? OK : end(msg, slot, entry, &row, why);
    if (err != OK)
        return err;
    row.changed_index = entry->index;
    if (row.state != DELETE_JOB_RUNNING)
        delete_job_withhold(&row);
    put_changed(msg, slot, old, &row);
    return OK;
}

struct job_filter delete_job_filter(const struct command_delete_job *command)
{
    return command->step == DELETE_JOB_UNBLOCK
               ? (struct job_filter){.kind = JOBS_BLOCKING, .name = command->selection.from_uid}
               : (struct job_filter){.kind = JOBS_WITH_ID, .name = command->job};
}

static enum err change(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    const struct command_delete_job *command = &entry->command->delete_job;
    struct job_rows jobs;
    enum err err = delete_jobs_find(msg, NULL, slot->id, delete_job_filter(command), &msg->arena, &jobs, why);
    for (uint32_t i = 0; err == OK && i < jobs.count; i++)
        err = change_job(msg, slot, entry, &jobs.rows[i], why);
    return err;
}

enum err delete_job_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    enum err err = msg_apply_flush(msg, why); /* the rows to read may be in the open batch */
    if (err != OK)
        return err;
    if (entry->command->delete_job.step == DELETE_JOB_BEGIN)
        begin(msg, slot, entry);
    else
        err = change(msg, slot, entry, why);
    if (err == OK) {
        /* The command leaves names in the Raft log or in old rows, and has no delete record. So schedule a purge. */
        store_put_purge_marker(msg->batch, slot->id, STORE_SLOT_REMAINS,
                               (struct row_purge_marker){entry->index, entry->command->time_ms});
        users_forget(msg);
        msg->users_removed_batch_no = msg->batch_no;
    }
    return err;
}

struct hash128 delete_jobs_collect(struct store_batch *batch, uint32_t slot, uint64_t floor,
                                   const struct job_rows *jobs, struct job_index *index)
{
    struct hash128 gone = {0};
    for (uint32_t i = 0; i < jobs->count; i++) {
        const struct row_delete_job *row = &jobs->rows[i];
        if (row->state != DELETE_JOB_RUNNING && !row->blocks && row->changed_index <= floor) {
            gone = hash128_add(gone, row_delete_job_hash(slot, row));
            store_remove_delete_job(batch, slot, row->log_index);
            if (index != NULL)
                job_index_remove(index, slot, row);
        }
    }
    return gone;
}

static int compare_log_index(const void *log_index, const void *row)
{
    uint64_t one = *(const uint64_t *)log_index, other = ((const struct row_delete_job *)row)->log_index;
    return one < other ? -1 : one > other;
}

void delete_jobs_count(struct msg *msg, const struct slot *slot, const struct job_rows *jobs,
                       const struct row_delete_record *record, struct map *counted)
{
    uint64_t log_index = job_index_find(msg->jobs, slot->id, record->origin.request_id);
    const struct row_delete_job *old =
        log_index == 0 ? NULL : bsearch(&log_index, jobs->rows, jobs->count, sizeof(*old), compare_log_index);
    if (old == NULL || old->state != DELETE_JOB_RUNNING || record->trace.is_last ||
        record->log_index <= delete_job_counted(old->log_index, old->last_index))
        return;
    struct row_delete_job *row = map_find_u64(counted, old->log_index);
    if (row == NULL) {
        row = arena_alloc(&msg->arena, sizeof(*row));
        *row = *old;
        map_put_u64(counted, old->log_index, row);
    }
    row->deletes++;
    row->messages += record->deleted_count;
    row->last_index = record->log_index;
}

void delete_jobs_put_counts(struct msg *msg, struct slot *slot, const struct job_rows *jobs, const struct map *counted,
                            uint64_t index)
{
    for (uint32_t i = 0; i < jobs->count; i++) {
        struct row_delete_job *row = map_find_u64(counted, jobs->rows[i].log_index);
        if (row != NULL) {
            row->changed_index = index;
            put_changed(msg, slot, &jobs->rows[i], row);
        }
    }
}
