/* SPDX-License-Identifier: Apache-2.0 */
/* Opens and closes the store. Opening checks that the data directory belongs to this node, and has lost nothing that
 * the node has acknowledged. Also has the store's statistics and maintenance.
 *
 * A new data directory is created in this order: an empty database, the promise file, and then the identity and the
 * start counter in one synced write. So a database without an identity was not completely created, and is created
 * again unless the promise file has promises. In all other cases a missing part means that data was lost or mixed
 * up, and store_open fails with an error that says what to do. */
#include "store/store.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "store/rocks_manifest.h"
#include "sys/clock.h"
#include "sys/failpoint.h"
#include "sys/file.h"
#include "sys/random.h"

const char *const engine_family_names[STORE_FAMILIES] = {
    [STORE_DEFAULT] = "default",   [STORE_SLOTS] = "slots",     [STORE_MESSAGES] = "messages",
    [STORE_CHANNELS] = "channels", [STORE_DELETED] = "deleted", [STORE_DELETE_LOG] = "delete_log",
    [STORE_INDEXES] = "indexes",   [STORE_DEDUP] = "dedup",     [STORE_USERS] = "users"};

void store_options_init(struct store_options *options)
{
    *options = (struct store_options){.block_cache_bytes = STORE_BLOCK_CACHE_BYTES,
                                      .memtable_bytes = STORE_MEMTABLE_BYTES,
                                      .max_background_jobs = STORE_THREADS,
                                      .boot_id = clock_boot_id()};
}

static enum err check_options(const struct store_options *options, struct why *why)
{
    size_t len = options->cluster_id == NULL ? 0 : strlen(options->cluster_id);
    if (options->read_only && options->cluster_id == NULL)
        return OK; /* the caller wants to read the store of any cluster and node, so it gives no identity */

    if (len == 0 || len > 64)
        return why_set(why, ERR_BAD_CONFIG, "cluster id of %zu bytes is not within 1 and 64", len);
    if (options->node_id == 0 || options->node_id > UINT16_MAX)
        return why_set(why, ERR_BAD_CONFIG, "node id %" PRIu64 " is not within 1 and 65535", options->node_id);
    if (options->slot_count == 0 || options->slot_count > SLOTS_MAX)
        return why_set(why, ERR_BAD_CONFIG, "slot count %u is not within 1 and %d", options->slot_count, SLOTS_MAX);

    return OK;
}

/* ---- identity ----------------------------------------------------------------------------------- */
static enum err read_raw_row(struct store *store, enum store_family family, const struct store_key *key,
                             struct buf *raw)
{
    return store->engine->ops->get(store->engine, /* snapshot */ NULL, family, key_bytes(key), raw);
}

/* Sets `why` for a failed read of `what`, which store_open needs, and returns the error to report. A wrong checksum
 * becomes ERR_LOG_TOO_SHORT, the code for any loss of data that is found at a start. */
static enum err explain_read_failure(struct why *why, enum err err, const char *what)
{
    if (err == ERR_CORRUPT)
        return why_set(why, ERR_LOG_TOO_SHORT, "%s is damaged; " STORE_RESYNC_TEXT, what);
    if (err == ERR_WRONG_FORMAT)
        return why_set(why, err,
                       "%s has a format that this version does not know: run the version that wrote "
                       "it",
                       what);
    return why_set(why, err, "%s cannot be read", what);
}

static enum err decode_identity(struct bytes key, struct bytes value, struct store_identity *ret, struct why *why)
{
    enum err err = record_identity_decode(key, value, ret);
    if (err == ERR_WRONG_FORMAT)
        return why_set(why, err, "the data has format %u, this version knows %d: run the version that wrote it",
                       ret->format, STORE_FORMAT);
    return err == OK ? OK : explain_read_failure(why, err, "the identity of this data");
}

/* Reads store->identity. Returns ERR_NOT_FOUND if the database has no identity. */
static enum err read_identity(struct store *store, struct why *why)
{
    struct store_key key;
    struct buf raw = BUF_INIT;
    key_identity(&key);

    enum err err = read_raw_row(store, STORE_DEFAULT, &key, &raw);
    if (err == OK)
        err = decode_identity(key_bytes(&key), buf_bytes(&raw), &store->identity, why);
    else if (err != ERR_NOT_FOUND)
        err = explain_read_failure(why, err, "the identity of this data");

    buf_done(&raw);
    return err;
}

/* Checks that the cluster and the slot count in the data directory match the configuration. The node id is not
 * compared, because options->node_id applies only to a new directory. */
static enum err check_identity(const struct store_identity *found, const struct store_options *options, struct why *why)
{
    if (options->read_only && options->cluster_id == NULL)
        return OK; /* the caller wants to read the store of any cluster */

    if (strcmp(found->cluster_id, options->cluster_id) != 0)
        return why_set(why, ERR_WRONG_IDENTITY,
                       "the data belongs to cluster '%s', but 'cluster.name' is '%s': correct it, "
                       "or use another data directory",
                       found->cluster_id, options->cluster_id);

    if (found->slot_count != options->slot_count)
        return why_set(why, ERR_WRONG_IDENTITY,
                       "the data has %u slots, but 'cluster.slot_count' is %u, which cannot be "
                       "changed later: correct it",
                       found->slot_count, options->slot_count);

    return OK;
}

/* Reads the start counter and the nonces of the last starts into store->identity. */
static enum err read_start_counter(struct store *store, struct why *why)
{
    struct store_key key;
    struct buf raw = BUF_INIT;
    key_boot(&key);

    enum err err = read_raw_row(store, STORE_DEFAULT, &key, &raw);
    if (err == OK)
        err = record_boot_decode(key_bytes(&key), buf_bytes(&raw), &store->identity);
    buf_done(&raw);

    if (err == ERR_NOT_FOUND) /* the start counter is written with the identity, so it must exist */
        err = ERR_CORRUPT;
    return err == OK ? OK : explain_read_failure(why, err, "the boot number");
}

static void add_start_to_identity(struct store_identity *identity, const uint8_t nonce[STORE_NONCE_BYTES])
{
    static const uint8_t zeros[STORE_NONCE_BYTES];

    /* A full list drops its oldest nonce. */
    if (identity->starts_count < STORE_STARTS_MAX)
        identity->starts_count++;
    memmove(identity->starts[1], identity->starts[0], (size_t)(identity->starts_count - 1) * STORE_NONCE_BYTES);

    memcpy(identity->starts[0], nonce, STORE_NONCE_BYTES);
    if (memcmp(nonce, zeros, sizeof(zeros)) == 0)
        random_fill(identity->starts[0], STORE_NONCE_BYTES);

    identity->boot++;
}

/* Increments the start counter, and writes it with the nonce of this start. If this start has created the database, the
 * identity goes into the same write. */
static enum err write_start_counter(struct store *store, const uint8_t nonce[STORE_NONCE_BYTES], struct why *why)
{
    struct store_key key;
    struct store_batch *batch = store_batch_new(store);

    if (store->identity.created) {
        key_identity(&key);
        record_identity_encode(&batch->value, key_bytes(&key), &store->identity);
        store_batch_put(batch, STORE_DEFAULT, &key);
    }

    key_boot(&key);
    add_start_to_identity(&store->identity, nonce);
    record_boot_encode(&batch->value, key_bytes(&key), &store->identity);
    store_batch_put(batch, STORE_DEFAULT, &key);

    enum err err = store_write(store, batch, /* sync */ true, why);
    store_batch_free(batch);
    return err;
}

void store_put_node_id(struct store_batch *batch, struct store *store, uint64_t node_id)
{
    struct store_key key;
    assert(node_id > 0 && node_id <= UINT16_MAX);
    store->identity.node_id = node_id;

    key_identity(&key);
    record_identity_encode(&batch->value, key_bytes(&key), &store->identity);
    store_batch_put(batch, STORE_DEFAULT, &key);
}

/* ---- promises ----------------------------------------------------------------------------------- */
static bool promises_nothing(const struct promise_row *row)
{
    return row->term == 0 && row->vote == 0 && row->last_index == 0 && row->last_term == 0;
}

/* Returns whether the Raft state on disk, and the last entry of the Raft log, are behind the promise. A lost term or
 * vote also counts, because the node could vote twice. */
static bool is_behind(const struct promise_row *promised, const struct raftlog_state *state, uint64_t last_index,
                      uint64_t last_term)
{
    if (state->term < promised->term)
        return true;
    if (state->term == promised->term && promised->vote != 0 && state->vote != promised->vote)
        return true;
    if (last_term != promised->last_term)
        return last_term < promised->last_term;
    return last_index < promised->last_index;
}

enum err store_check_promise(struct store *store, uint32_t slot, struct why *why)
{
    struct promise_row promised;
    struct raftlog_state state = {0};
    uint64_t last_index, last_term;

    promise_get(store->promise, slot, &promised);
    if (promises_nothing(&promised))
        return OK;

    /* A slot without a stored term and vote is compared with zeros. */
    enum err err = store_get_hard_state(store, slot, &state);
    if (err == OK || err == ERR_NOT_FOUND)
        err = store_log_last(store, slot, &last_index, &last_term);
    if (err != OK)
        return explain_read_failure(why, err, "the Raft log");

    if (is_behind(&promised, &state, last_index, last_term))
        return why_set(why, ERR_LOG_TOO_SHORT,
                       "slot %u: term %" PRIu64 ", log end (%" PRIu64 ", %" PRIu64 "); promised: term %" PRIu64
                       ", (%" PRIu64 ", %" PRIu64 "). Writes were lost; " STORE_RESYNC_TEXT,
                       slot, state.term, last_index, last_term, promised.term, promised.last_index, promised.last_term);
    return OK;
}

static enum err check_promises(struct store *store, struct why *why)
{
    enum err err = OK;
    for (uint32_t slot = 0; err == OK && slot < store->identity.slot_count; slot++)
        err = store_check_promise(store, slot, why);
    return err;
}

/* Finds out whether the Raft log of any slot is behind its promise, or damaged. Fails only if the disk cannot be
 * read. */
static enum err detect_slot_behind(struct store *store, bool *ret_is_any_behind, struct why *why)
{
    struct why check_why = {0};
    enum err err = check_promises(store, &check_why);
    *ret_is_any_behind = err != OK;
    return err == ERR_DISK_FAILED ? why_set(why, err, "%s", check_why.text) : OK;
}

/* Decides at a start whether the Raft log may have lost acknowledged data without the promise file showing it. Such a
 * loss could be in any slot, so *ret_is_suspect applies to all slots. It is true in two cases:
 * - The promise file or the Raft log is missing, so that the two cannot be compared.
 * - A power cut may have lost the newest promises, and there is also a sign that the Raft log has lost data. */
static enum err detect_hidden_loss(struct store *store, uint64_t boot_id, bool *ret_is_suspect, struct why *why)
{
    *ret_is_suspect = store->promise == NULL || store->log == NULL;
    if (*ret_is_suspect)
        return OK;

    /* No promise was lost if the machine has not rebooted, because the page cache keeps unsynced writes. Nor was one
     * lost if the node has stopped cleanly, because it syncs the file then. */
    struct promise_cover cover = promise_get_cover(store->promise);
    bool is_same_boot = boot_id != 0 && cover.boot_id == boot_id;
    bool has_stopped_cleanly = cover.file_offset == COVER_WHOLE_LOG;
    if (is_same_boot || has_stopped_cleanly)
        return OK;

    /* There may have been a power cut. The promises are then complete only up to cover.file_offset. The log itself is
     * the only record of what was acknowledged after that file offset. So look for signs that this part of the log is
     * damaged or gone. */
    struct raftlog_file_offsets offsets = {0};
    raftlog_get_file_offsets(store->log, &offsets);
    bool is_damaged_after_cover = offsets.damaged_to > cover.file_offset;
    bool ends_before_cover = offsets.end < cover.file_offset;
    *ret_is_suspect = is_damaged_after_cover || ends_before_cover;
    if (*ret_is_suspect)
        return OK;

    /* The last sign is a slot that is behind its promise. If the log has lost a promised entry, it may also have lost
     * later entries, whose promises were not yet synced. This sign is ignored if a slot was already behind at the
     * previous start (was_behind), because an old loss says nothing about this power cut. */
    return cover.was_behind ? OK : detect_slot_behind(store, ret_is_suspect, why);
}

enum err store_get_suspect(struct store *store, uint32_t slot, bool *ret)
{
    struct store_value value;
    struct bytes bytes;

    store_value_init(&value);
    enum err err = store_get_slot_value(store, /* snapshot */ NULL, slot, STORE_SLOT_SUSPECT, &value, &bytes);
    store_value_done(&value);

    /* store_open stores the mark STORE_SLOT_SUSPECT for each suspect slot, so finding the mark (OK) means yes. A
     * read-only open cannot store marks, and only sets store->is_suspect. */
    *ret = err == OK || (store->read_only && store->is_suspect);
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err store_get_promises_lost(struct store *store, uint32_t slot, bool *ret)
{
    struct store_value value;
    struct bytes bytes;

    store_value_init(&value);
    enum err err = store_get_slot_value(store, /* snapshot */ NULL, slot, STORE_SLOT_SUSPECT, &value, &bytes);

    *ret = err == OK && bytes.len == 1 && bytes.data[0] == STORE_SUSPECT_ALL;

    store_value_done(&value);
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Returns whether the promise file is missing, or the slot is still marked because it was missing at an earlier start.
 * If that mark cannot be read, it assumes the worst. */
static bool has_lost_all_promises(struct store *store, uint32_t slot)
{
    if (store->promise == NULL)
        return true;

    bool was_lost = false;
    enum err err = store_get_promises_lost(store, slot, &was_lost);
    return err != OK || was_lost;
}

/* Called at startup if this node may have lost data that it has acknowledged, and cannot tell in which slots. Stores a
 * mark for every slot, which makes the slot wait for a full install. */
static enum err mark_all_slots_suspect(struct store *store, struct why *why)
{
    struct store_batch *batch = store_batch_new(store);
    for (uint32_t slot = 0; slot < store->identity.slot_count; slot++) {
        uint8_t mark = has_lost_all_promises(store, slot) ? STORE_SUSPECT_ALL : STORE_SUSPECT_END;
        store_put_slot_value(batch, slot, STORE_SLOT_SUSPECT, bytes_of(&mark, 1));
    }

    enum err err = store_write(store, batch, /* sync */ true, why);
    store_batch_free(batch);
    return err;
}

/* Returns whether an entry comes after the promised log position: by its term, then by its index, as in Raft. */
static bool is_after_promise(const struct raftlog_entry *entry, const struct promise_row *promised)
{
    if (entry->term != promised->last_term)
        return entry->term > promised->last_term;
    return entry->index > promised->last_index;
}

/* Raises the slot's promise, in memory, to the term, vote and last entry that its Raft log has. After a crash, the log
 * can be ahead of the promise file. A promise is never lowered, because that would hide a loss in the log. */
static enum err raise_promise(struct store *store, uint32_t slot, struct why *why)
{
    struct promise_row promised;
    struct raftlog_state log_state;
    struct raftlog_entry last_entry;
    struct store_value value;

    promise_get(store->promise, slot, &promised);
    raftlog_get_state(store->log, slot, &log_state);

    /* Copy the log's term and vote if the term is newer, or if it is the same and the promise has no vote yet. */
    bool may_add_vote = log_state.term == promised.term && promised.vote == 0;
    if (log_state.term > promised.term || may_add_vote) {
        promised.term = log_state.term;
        promised.vote = log_state.vote;
    }

    /* Copy the index and term of the log's last entry, if it is newer than the promised one. If the log is empty or its
     * last entry is damaged, the promised entry stays. Only a failure of the disk is an error. */
    store_value_init(&value);
    enum err err = store_get_entry(store, slot, store_log_end(store, slot), &value, &last_entry);
    store_value_done(&value);
    if (err == OK && is_after_promise(&last_entry, &promised)) {
        promised.last_term = last_entry.term;
        promised.last_index = last_entry.index;
    }

    promise_set(store->promise, slot, &promised);
    return err == ERR_DISK_FAILED ? why_set(why, err, "cannot read the Raft log of slot %u", slot) : OK;
}

/* At a start, brings the promise file up to date with the whole Raft log, and then writes a cover that says so. The
 * Raft log must already be synced. */
static enum err catch_up_promise_file(struct store *store, const struct store_options *options, struct why *why)
{
    struct raftlog_file_offsets offsets;
    enum err err = OK;
    for (uint32_t slot = 0; err == OK && slot < store->identity.slot_count; slot++)
        err = raise_promise(store, slot, why);
    if (err == OK)
        err = promise_write(store->promise, why);
    if (err == OK)
        err = promise_sync(store->promise, why);
    if (err != OK)
        return err;

    /* The cover may claim only promises that are durable, so it is written after their sync. */
    raftlog_get_file_offsets(store->log, &offsets);
    struct promise_cover cover = {.boot_id = options->boot_id, .file_offset = offsets.synced};

    /* With accept_short_log, the store opens even if a slot's Raft log lacks entries that were promised. Record in the
     * cover whether that is so now. Otherwise a start after a later power cut would blame the missing entries on that
     * power cut, and needlessly mark all slots as suspect (detect_hidden_loss). */
    if (options->accept_short_log)
        err = detect_slot_behind(store, &cover.was_behind, why);
    if (err == OK)
        err = promise_write_cover(store->promise, cover, why);

    /* Sync the promise file again, to make the cover durable. Call the engine directly, because promise_sync does
     * nothing if no promise was written since the last sync. */
    return err == OK ? store->engine->ops->sync_promise(store->engine, why) : err;
}

enum err store_sync_promises(struct store *store, bool is_last, struct why *why)
{
    struct raftlog_file_offsets offsets;
    struct promise_cover cover = promise_get_cover(store->promise);
    raftlog_get_file_offsets(store->log, &offsets);

    /* The caller has written the promises for all that the Raft log has synced, so the cover can advance to there.
     * Before a clean stop, it gets the special value COVER_WHOLE_LOG instead. */
    uint64_t new_offset = is_last ? COVER_WHOLE_LOG : offsets.synced;

    enum err err = promise_sync(store->promise, why);
    if (err != OK || new_offset == cover.file_offset)
        return err;

    /* The promises up to new_offset are durable now, so the cover may say so. Only with is_last is the file synced
     * again, because that cover tells the next start that this run has stopped cleanly. */
    cover.file_offset = new_offset;
    err = promise_write_cover(store->promise, cover, why);
    return err == OK && is_last ? store->engine->ops->sync_promise(store->engine, why) : err;
}

/* ---- the write-ahead log ------------------------------------------------------------------------ */
/* Checks that last_batch is not before the last batch that was synced, whose number is in the promise file. Later
 * batches may be missing, as after a power cut: nothing relies on them, and the Raft log still has their entries.
 * `promise` is NULL if that file is missing. */
static enum err check_last_batch(uint64_t last_batch, struct promise *promise, struct why *why)
{
    uint64_t synced_batch = promise == NULL ? 0 : promise_get_synced_batch(promise);
    if (last_batch < synced_batch)
        return why_set(why, ERR_LOG_TOO_SHORT,
                       STORE_LOST_WAL_TEXT "it ends at batch %" PRIu64 ", but %" PRIu64
                                           " was synced; " STORE_RESYNC_TEXT,
                       last_batch, synced_batch);
    return OK;
}

/* Checks that the open database has all batches up to the last one that was synced. */
static enum err check_batches(struct store *store, struct why *why)
{
    uint64_t last_batch;
    enum err err = store->engine->ops->read_last_batch(store->engine, &last_batch, why);
    return err == OK ? check_last_batch(last_batch, store->promise, why) : err;
}

/* Checks that the tables, and the log that the cut keeps, have all batches that were synced. Say the log has the
 * batches 1-7 and 9. If only 1-7 were synced, it may be cut after 7. If 8 was synced too, the check fails. */
static enum err check_cut(const struct rocks_wal_cut *cut, struct promise *promise, struct why *why)
{
    if (promise == NULL && cut->has_hole) /* nothing tells whether the bytes after it were synced */
        return why_set(why, ERR_LOG_TOO_SHORT,
                       STORE_LOST_WAL_TEXT "it has a hole, and the promise file is missing; " STORE_RESYNC_TEXT);

    uint64_t last_batch;
    enum err err = rocks_common_last_batch(cut->last_batches, &last_batch, why);
    return err == OK ? check_last_batch(last_batch, promise, why) : err;
}

/* The work of prepare_wal. Opens the tables of the database and store->promise; the caller closes both. */
static enum err check_and_cut_wal(struct store *store, const struct store_options *options, bool *ret_is_intact,
                                  struct why *why)
{
    struct engine *engine = store->engine;
    struct store_options read_only_options = *options;
    read_only_options.read_only = true;
    rocks_of(engine)->ignores_wal = true;
    bool has_promise_file = engine->ops->has_promise(engine);

    /* Without a promise file, a failure of this open is not reported (see below), so it must not set `why`. */
    enum err err = engine->ops->open(engine, &read_only_options, /* create */ false, has_promise_file ? why : NULL);

    /* The promise file is created after the database. So if the open fails and that file is missing, a crash may just
     * have interrupted the creation. Return OK then, and leave the decision to the open for writing that follows. */
    if (err != OK)
        return has_promise_file ? err : OK;

    /* promise_open uses the identity to check that the file belongs to this database. The identity is in no table
     * before the first flush. The open for writing makes that check then. */
    const struct store_identity *identity = read_identity(store, /* why */ NULL) == OK ? &store->identity : NULL;
    if (has_promise_file)
        err = promise_open(engine, identity, &store->promise, why);

    struct rocks_wal_cut cut = {0};
    if (err == OK)
        err = rocks_plan_cut(rocks_of(engine), &cut, why);
    if (err == OK)
        err = check_cut(&cut, store->promise, why);
    if (err == OK && cut.removes_bytes)
        err = rocks_make_cut(&cut, why);

    *ret_is_intact = cut.files.count > 0 && !cut.removes_bytes; /* RocksDB always keeps at least one file */
    rocks_wal_cut_done(&cut);
    return err;
}

/* Checks that the write-ahead log has lost no synced batch, and cuts it off at a hole that a power cut has left among
 * the unsynced batches. Does nothing if there is no database yet.
 *
 * Call it before the database is opened for writing. Such an open moves the rows of the log to tables and deletes the
 * log, so it would be too late to cut the log, or for an operator to put a missing log file back.
 *
 * A damaged or missing log is no error if no synced batch is lost, for example because all are in tables already.
 * *ret_is_intact is then set to false, so that the node can log a warning. The caller initializes it to true. */
static enum err prepare_wal(const struct store_options *options, bool *ret_is_intact, struct why *why)
{
    /* Take the lock, so that no other process changes the files during the check. Fail only if another process holds
     * it. After any other error, continue without the lock: a copy of a data directory may have no lock file. */
    int lock_fd = -1;
    if (store_lock(options->dir, &lock_fd, why) == ERR_LOCKED)
        return ERR_LOCKED;

    /* A temporary store, with only what check_and_cut_wal needs. */
    struct store store = {.engine = rocks_new(options->dir)};
    enum err err =
        store.engine->ops->has_database(store.engine) ? check_and_cut_wal(&store, options, ret_is_intact, why) : OK;

    promise_close(store.promise);
    store.engine->ops->close(store.engine);
    if (lock_fd >= 0)
        (void)close(lock_fd);
    return err;
}

bool store_has_damaged_wal(const struct store *store)
{
    return store->has_damaged_wal;
}

/* ---- open --------------------------------------------------------------------------------------- */
char *store_path_in(const char *dir, const char *name)
{
    struct buf buf = BUF_INIT;
    buf_printf(&buf, "%s/%s", dir, name);
    char *path = alloc_string(buf_string(&buf));
    buf_done(&buf);
    return path;
}

enum err store_lock(const char *dir, int *ret_fd, struct why *why)
{
    int fd;
    char *path = store_path_in(dir, "db/LOCK");
    enum err err = file_open(path, O_RDWR, 0, &fd, why);
    free(path);
    if (err != OK)
        return err;

    /* RocksDB takes the same kind of lock: a write lock on the whole file (length 0), without waiting. */
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    if (fcntl(fd, F_SETLK, &lock) != 0) {
        (void)close(fd);
        return why_set(why, ERR_LOCKED, "another process uses '%s': stop it first", dir);
    }
    *ret_fd = fd;
    return OK;
}

static enum err load_applied(struct store *store, struct why *why)
{
    uint32_t slots = store->identity.slot_count;
    enum err err = OK;

    store->applied = alloc_array(slots, sizeof(*store->applied));
    for (uint32_t slot = 0; err == OK && slot < slots; slot++)
        err = store_get_applied(store, /* snapshot */ NULL, slot, &store->applied[slot]);
    return err == OK ? OK : explain_read_failure(why, err, "an applied position");
}

/* Used to recognize a database of another program. Returns true if the family STORE_DEFAULT has a row, or if reading
 * fails. The first such row that Lethe writes is the identity, so a database of Lethe without an identity has none. */
static bool has_row_in_default_family(struct store *store)
{
    static const uint8_t above_all_keys[] = {0xff, 0xff, 0xff};
    const struct engine_ops *ops = store->engine->ops;
    struct engine_iter *iter = ops->iter_new(store->engine, /* snapshot */ NULL, STORE_DEFAULT, bytes_of_string(""),
                                             bytes_of(above_all_keys, sizeof(above_all_keys)), /* is_scan */ false);

    /* Skip the batch markers: the engine adds these rows itself, to number its writes. */
    ops->iter_first(iter);
    while (iter->valid && key_batch_marker_parse(iter->key, /* batch number, unused */ &(uint64_t){0}))
        ops->iter_next(iter);

    bool has_row = iter->valid;
    return ops->iter_close(iter) != OK || has_row;
}

/* Checks that a database without an identity may be created again. A promise file without promises is left from an
 * interrupted creation, and is harmless. A promise file with promises means that data was lost. */
static enum err check_nothing_promised(struct engine *engine, struct why *why)
{
    struct promise *promise;
    if (!engine->ops->has_promise(engine))
        return OK;

    enum err err = promise_open(engine, /* identity */ NULL, &promise, why);
    if (err != OK)
        return err;
    bool is_empty = promise_is_empty(promise);
    promise_close(promise);

    if (is_empty)
        return OK;
    return why_set(why, ERR_LOG_TOO_SHORT,
                   "the disk has lost data: the database is empty, but the promise file is "
                   "not; " STORE_RESYNC_TEXT);
}

/* Sets store->identity from the options and creates the promise file, for a database that is new or was not
 * completely created. write_start_counter stores the identity later. */
static enum err create_identity(struct store *store, const struct store_options *options, struct why *why)
{
    /* A database without an identity is not completely created. Only a caller that may create a database may
     * complete it. */
    if (!options->create || options->read_only)
        return why_set(why, ERR_NOT_FOUND, "creating the database was interrupted");
    if (has_row_in_default_family(store))
        return why_set(why, ERR_WRONG_FORMAT, "the database was not created by Lethe");

    store->identity = (struct store_identity){.format = STORE_FORMAT,
                                              .node_id = options->node_id,
                                              .incarnation = options->new_incarnation,
                                              .slot_count = options->slot_count,
                                              .created = true};
    memcpy(store->identity.cluster_id, options->cluster_id, strlen(options->cluster_id));

    enum err err = check_nothing_promised(store->engine, why);
    if (err != OK)
        return err;

    /* Create the promise file before the identity is stored. A crash then cannot leave an identity without the file.
     * So if a later start finds only the identity, it knows that the file was lost. */
    FAILPOINT("store.empty");
    err = promise_create(store->engine, &store->identity, why);
    FAILPOINT("store.promise_made");
    return err;
}

/* Fills store->identity. If the database has no identity, makes a new one. Otherwise reads and checks the stored one,
 * and then does two more things:
 * - It updates options->accept_short_log.
 * - It fails if the promise file is missing, unless accept_short_log allows that. */
static enum err load_or_create_identity(struct store *store, struct store_options *options, struct why *why)
{
    struct engine *engine = store->engine;
    enum err err = read_identity(store, why);
    if (err == ERR_NOT_FOUND)
        return create_identity(store, options, why);

    if (err == OK)
        err = check_identity(&store->identity, options, why);
    if (err == OK)
        err = read_start_counter(store, why);
    if (err != OK)
        return err;

    if (options->has_peers != NULL)
        options->accept_short_log = options->has_peers(store, /* otherwise */ options->accept_short_log);

    /* The promise file is created before the identity, so a missing one was lost. If losses are acceptable,
     * record_start later marks all slots as suspect, and creates a new file. */
    if (!engine->ops->has_promise(engine) && !options->accept_short_log)
        return why_set(why, ERR_LOG_TOO_SHORT,
                       "the promise file of '%s' is missing: put it back, or, " STORE_RESYNC_TEXT, engine->name);
    return OK;
}

/* Opens the database, or creates it if there is none and the options allow that. */
static enum err open_engine(struct engine *engine, const struct store_options *options, struct why *why)
{
    bool has_database = engine->ops->has_database(engine);

    /* The promise file is created after the database, so it can exist alone only if the database was lost. */
    if (!has_database && engine->ops->has_promise(engine))
        return why_set(why, ERR_LOG_TOO_SHORT,
                       "the disk has lost data: there is a promise file, but no database; " STORE_RESYNC_TEXT);
    if (!has_database && (!options->create || options->read_only))
        return why_set(why, ERR_NOT_FOUND, "there is no database in '%s'", engine->name);

    return engine->ops->open(engine, options, /* create */ !has_database, why);
}

/* Does the writes of a start, after all checks have passed: marks suspect slots, replaces a missing promise file,
 * counts the start, and brings the promise file up to date. */
static enum err record_start(struct store *store, const struct store_options *options, struct why *why)
{
    enum err err = OK;

    /* accept_short_log says that other nodes have the data. Without them, a marked slot would wait forever. */
    if (options->accept_short_log && store->is_suspect)
        err = mark_all_slots_suspect(store, why);

    /* Replace a missing promise file only after the slots are marked. In the other order, a crash in between would
     * leave a new promise file and no marks, and the next start would not notice the loss. */
    if (err == OK && store->promise == NULL) {
        err = promise_create(store->engine, &store->identity, why);
        if (err == OK)
            err = promise_open(store->engine, &store->identity, &store->promise, why);
    }

    /* Delete the files that the Raft log does not use, such as damaged ones. This is safe only now: if the start had
     * failed a check, a repair might have needed them. */
    if (err == OK)
        err = raftlog_delete_stray_files(store->log, why);
    if (err != OK)
        return err;

    FAILPOINT("store.boot");
    err = write_start_counter(store, options->start_nonce, why);
    FAILPOINT("store.booted");
    return err == OK ? catch_up_promise_file(store, options, why) : err;
}

/* Opens the parts of the store in order: the database, the promise file and the Raft log. Checks that they have lost
 * nothing, and then records the start. Stops at the first error; the caller then closes the store. */
static enum err open_all(struct store *store, const struct store_options *given, struct why *why)
{
    /* load_or_create_identity updates accept_short_log, so work on a copy of the options. */
    struct store_options copy = *given, *options = &copy;
    enum err err = check_options(options, why);
    if (err == OK)
        err = open_engine(store->engine, options, why);
    if (err == OK)
        err = load_or_create_identity(store, options, why);

    /* At this point, the promise file can be missing only with accept_short_log. store->promise then stays NULL. */
    if (err == OK && store->engine->ops->has_promise(store->engine)) {
        err = promise_open(store->engine, &store->identity, &store->promise, why);
        /* ERR_LOG_TOO_SHORT here means that the promise file is damaged. A caller that only reads, and that accepts
         * lost data (accept_short_log), continues without the file. */
        if (err == ERR_LOG_TOO_SHORT && options->read_only && options->accept_short_log)
            err = OK;
    }

    /* Check that the database still has every batch that was synced. A read-only open skips this, so that a restore can
     * read what is left. */
    if (err == OK && !options->read_only)
        err = check_batches(store, why);

    if (err == OK)
        err = load_applied(store, why);
    if (err == OK)
        err = store_open_log(store, options, why);

    bool refuses_short_log = !options->read_only && !options->accept_short_log;
    if (err == OK && refuses_short_log)
        err = check_promises(store, why);

    /* Look for losses that the promise file cannot show. A store that was created just now has none. */
    if (err == OK && !store->identity.created)
        err = detect_hidden_loss(store, options->boot_id, &store->is_suspect, why);

    if (err != OK || options->read_only)
        return err;
    return record_start(store, options, why);
}

enum err store_open(const struct store_options *options, struct store **ret_store, struct why *why)
{
    if (options->dir == NULL)
        return why_set(why, ERR_BAD_CONFIG, "no data directory is configured");

    /* A restore that has not ended may have moved only some of its files into the directory. */
    char *path = store_path_in(options->dir, STORE_UNFINISHED);
    bool is_unfinished = file_is_there(path);
    free(path);
    if (is_unfinished)
        return why_set(why, ERR_BAD_CONFIG,
                       "a restore into '%s' has not ended. If it was interrupted, "
                       "move the directory aside and run it again",
                       options->dir);

    if (!options->read_only) /* a close does it too, but a crash does not */
        rocks_make_manifest_portable(options->dir);

    bool is_wal_intact = true;
    enum err err = options->read_only ? OK : prepare_wal(options, &is_wal_intact, why);
    if (err == OK)
        err = store_open_on(rocks_new(options->dir), options, ret_store, why);
    if (err == OK)
        (*ret_store)->has_damaged_wal = !is_wal_intact;
    return err;
}

enum err store_open_on(struct engine *engine, const struct store_options *options, struct store **ret_store,
                       struct why *why)
{
    struct store *store = alloc_zero(sizeof(*store));
    mutex_init(&store->applied_lock);
    store->engine = engine;
    store->table_tombstones_max = MAX(options->block_cache_bytes / TOMBSTONE_BYTES, TOMBSTONES_MAX);

    enum err err = open_all(store, options, why);
    if (err != OK) {
        store_close(store);
        return err;
    }
    store->read_only = options->read_only;

    /* RocksDB would flush by itself at 1/4 of memtable_bytes, but without checking that the file fits on the disk. So
     * store_is_flush_due asks the node to flush a little earlier, at 3/16. */
    store->flush_threshold_bytes = options->memtable_bytes / 16 * 3;

    /* Normally no rows are unflushed at this point, because RocksDB flushes when it opens. But on a nearly full disk,
     * the rows of the previous run stay in the write-ahead log. So start the count at the size of that log. */
    struct store_stats stats = {0};
    engine->ops->stats(engine, /* visits_files */ true, &stats);
    atomic_store(&store->unflushed_bytes, stats.wal_bytes);

    *ret_store = store;
    return OK;
}

void store_close(struct store *store)
{
    if (store == NULL)
        return;

    /* Iterators and snapshots point into the engine, so the caller must have released them. */
    assert(atomic_load(&store->open_iters) == 0);
    assert(atomic_load(&store->open_snapshots) == 0);

    promise_close(store->promise);
    raftlog_close(store->log);
    store->engine->ops->close(store->engine);
    mutex_done(&store->applied_lock);
    free(store->applied);
    free(store);
}

const struct store_identity *store_identity(const struct store *store)
{
    return &store->identity;
}

struct promise *store_promise(struct store *store)
{
    return store->promise;
}

/* ---- statistics and maintenance ----------------------------------------------------------------- */
void store_forget_cached(struct store *store)
{
    store->engine->ops->forget_cached(store->engine);
}

void store_keep_free(struct store *store, uint64_t bytes)
{
    atomic_store(&store->engine->reserve_bytes, bytes);
}

void store_stats(struct store *store, struct store_stats *ret)
{
    *ret = (struct store_stats){0};
    store->engine->ops->stats(store->engine, /* visits_files */ true, ret);
    ret->snapshots = (uint64_t)atomic_load(&store->open_snapshots);
    ret->raft_log_bytes = store->log == NULL ? 0 : raftlog_bytes(store->log);
    ret->writes = atomic_load(&store->writes);
    ret->synced_writes = atomic_load(&store->synced_writes);
    ret->written_bytes = atomic_load(&store->written_bytes);
    ret->range_tombstones_in_memtables = atomic_load(&store->tombstones);
}

struct store_sizes store_get_sizes(struct store *store)
{
    struct store_stats stats = {0};
    store->engine->ops->stats(store->engine, /* visits_files */ false, &stats);
    return (struct store_sizes){.live_sst_bytes = stats.live_sst_bytes,
                                .written_bytes = atomic_load(&store->written_bytes),
                                .disk_free_bytes = stats.disk_free_bytes,
                                .disk_total_bytes = stats.disk_total_bytes};
}

const char *store_family_name(enum store_family family)
{
    assert(family < STORE_FAMILIES);
    return engine_family_names[family];
}

uint64_t store_family_bytes(struct store *store, enum store_family family)
{
    return store->engine->ops->family_bytes(store->engine, family);
}

enum err store_compact(struct store *store, enum store_family family, bool *ret_is_cut_short, struct why *why)
{
    enum err err = OK;
    /* Another thread may set is_compacting_over (store_stop_compacting) before or during the compaction. So the flag
     * is read both before and after it. */
    if (!atomic_load(&store->is_compacting_over))
        err = store->engine->ops->compact(store->engine, family, why);
    *ret_is_cut_short = atomic_load(&store->is_compacting_over);
    return err;
}

enum err store_purge(struct store *store, struct store_purge *purge, const char **ret_kept, struct why *why)
{
    /* After store_stop_compacting, nothing is done. *ret_kept must then name a reason, because NULL would mean that
     * the purge is complete. */
    *ret_kept = "compaction";
    if (atomic_load(&store->is_compacting_over))
        return OK;

    return store->engine->ops->purge(store->engine, purge, ret_kept, why);
}

void store_stop_compacting(struct store *store)
{
    if (!atomic_exchange(&store->is_compacting_over, true))
        store->engine->ops->stop_compacting(store->engine);
}

enum err store_flush(struct store *store, struct why *why)
{
    /* A flush is triggered by the bytes, or by the range tombstones, that were written since the last flush. Reset both
     * counts first, so that writes during this flush count towards the next one. */
    atomic_store(&store->unflushed_bytes, 0);
    atomic_store(&store->tombstones, 0);

    /* The index of the Raft log shares a memory budget with the cache of the engine. The engine resizes that cache at
     * each flush, so tell it the current size of the index. */
    if (store->log != NULL)
        atomic_store(&store->engine->index_bytes, raftlog_index_bytes(store->log));
    return store->engine->ops->flush(store->engine, /* wait */ true, why);
}

bool store_has_space(struct store *store, uint64_t bytes)
{
    return store->engine->ops->has_space(store->engine, bytes);
}

enum err store_preallocate(struct store *store, uint64_t bytes, uint64_t *ret_bytes, struct why *why)
{
    /* Space in one log is of no use without space in the other. */
    enum err wal_err = store->engine->ops->preallocate(store->engine, bytes, ret_bytes, why);
    enum err err = *ret_bytes == 0 ? OK : raftlog_preallocate(store->log, *ret_bytes, ret_bytes, why);
    return err == OK ? wal_err : err;
}

bool store_is_flush_due(const struct store *store)
{
    return atomic_load(&store->unflushed_bytes) >= store->flush_threshold_bytes;
}

bool store_has_damage(struct store *store)
{
    return store->engine->ops->has_damage(store->engine);
}

void store_take_file_reads(struct store *store, uint64_t *ret_count, uint64_t *ret_total_us)
{
    *ret_count = atomic_exchange(&store->engine->file_reads, 0);
    *ret_total_us = atomic_exchange(&store->engine->file_reads_us, 0);
}

bool store_is_backlogged(struct store *store)
{
    return store->engine->ops->is_backlogged(store->engine);
}

enum err store_poll(struct store *store, struct why *why)
{
    struct space_wait wait = {0};
    enum err err;
    do
        err = store->engine->ops->poll(store->engine, why);
    while (store_should_retry(store, &wait, &err, why));
    return err;
}

bool store_take_error(struct store *store, struct why *ret)
{
    return store->engine->ops->take_error(store->engine, ret);
}
