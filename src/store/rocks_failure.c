/* SPDX-License-Identifier: Apache-2.0 */
/* Decides what follows from a write of RocksDB that has failed.
 *
 *   the write that has failed        what RocksDB does                     what the store does
 *   a compaction, with ENOSPC        tries it again                        nothing
 *   a flush or MANIFEST, with ENOSPC refuses writes until a flush works    ERR_DISK_FULL until then
 *   one of these, with EDQUOT        refuses writes for good               ERR_DISK_FULL, then ERR_REOPEN
 *   the write-ahead log, with either may resume, even in the same file     ERR_DISK_FULL, then ERR_REOPEN
 *   a compaction, at a damaged table refuses writes for good               ERR_REOPEN, once there is space to note it
 *   any, with another error          refuses writes for good               ERR_DISK_FAILED
 *
 * Reads work in all these states. The store does not predict whether RocksDB will resume: it asks for a new open if the
 * disk has had space for a while, and writes still fail. */
#include <stdlib.h>
#include <string.h>

#include "store/internal.h"
#include "store/rocks.h"
#include "sys/clock.h"

enum { RESUME_MS = 10000 }; /* RocksDB tries to resume every 5 s */

static bool is_over_quota(const char *error)
{
    return strstr(error, "Disk quota exceeded") != NULL;
}

bool rocks_is_lack_of_space(const char *error)
{
    return strstr(error, "No space left on device") != NULL || is_over_quota(error);
}

/* Whether the error is that of a flush or compaction. A write that fails with it has not reached the write-ahead log. */
static bool is_from_background(const char *error)
{
    const char *name = strrchr(error, '/');
    return name != NULL &&
           (strstr(name, ".sst") != NULL || strstr(name, "MANIFEST-") != NULL || strstr(name, ".dbtmp") != NULL);
}

/* ---- failures that last ------------------------------------------------------------------------- */

void rocks_fail(struct rocks *rocks, enum err err, const char *text)
{
    struct rocks_failure *failure = &rocks->failure;
    mutex_lock(&failure->lock);
    if (!atomic_load(&failure->is_final)) {
        (void)why_set(&failure->why, err, "%s", text);
        atomic_store(&failure->is_final, true);
    }
    mutex_unlock(&failure->lock);
}

enum err rocks_check_failure(const struct rocks *rocks, struct why *why)
{
    if (!atomic_load(&rocks->failure.is_final))
        return OK;
    return why_set(why, rocks->failure.why.err, "%s", rocks->failure.why.text);
}

static enum err code_of_write_error(struct rocks *rocks, const char *error)
{
    if (rocks_is_lack_of_space(error))
        return ERR_DISK_FULL;
    return rocks_prepare_reopen(rocks, error);
}

enum err rocks_convert_write_error(struct rocks *rocks, char *error, struct why *why)
{
    enum err err = why_set(why, code_of_write_error(rocks, error), "%s", error);
    if (err == ERR_DISK_FULL) {
        atomic_store(&rocks->failure.is_over_quota, is_over_quota(error));
        atomic_store(&rocks->failure.is_stopped, true);
    }

    /* Nobody knows what a failed write or sync has left in the write-ahead log, so no batch may follow it there. */
    if (err != ERR_DISK_FULL || !is_from_background(error))
        rocks_fail(rocks, err, error);
    rocksdb_free(error);
    return err;
}

/* ---- errors that no caller gets ----------------------------------------------------------------- */

void rocks_note_error(struct rocks *rocks, const char *text)
{
    struct rocks_failure *failure = &rocks->failure;
    mutex_lock(&failure->lock);
    if (failure->unreported.err == OK)
        (void)why_set(&failure->unreported, ERR_IO, "%s", text);
    mutex_unlock(&failure->lock);
}

bool rocks_take_error(struct engine *engine, struct why *ret)
{
    struct rocks_failure *failure = &rocks_of(engine)->failure;
    mutex_lock(&failure->lock);
    *ret = failure->unreported;
    failure->unreported.err = OK;
    mutex_unlock(&failure->lock);
    return ret->err != OK;
}

/* ---- flushes and compactions -------------------------------------------------------------------- */

/* The C API shows the error that has stopped RocksDB only as the result of a write. This one changes nothing. */
static enum err try_empty_write(struct rocks *rocks, struct why *why)
{
    char *error = NULL;
    rocksdb_writebatch_t *nothing = rocksdb_writebatch_create();
    rocksdb_writeoptions_t *options = rocksdb_writeoptions_create();
    rocksdb_writeoptions_disable_WAL(options, 1);
    rocksdb_write(rocks->db, options, nothing, &error);
    rocksdb_writeoptions_destroy(options);
    rocksdb_writebatch_destroy(nothing);
    return error == NULL ? OK : rocks_convert_write_error(rocks, error, why);
}

enum err rocks_poll(struct engine *engine, struct why *why)
{
    struct rocks *rocks = rocks_of(engine);
    (void)rocks_save_damage(rocks); /* the disk may have been full when the damage was found */

    uint64_t errors = rocks_background_errors(rocks); /* RocksDB counts an error after it has acted on it */
    enum err err = rocks_check_failure(rocks, why);
    if (err == OK && (errors > 0 || atomic_load(&rocks->failure.is_stopped)))
        err = try_empty_write(rocks, why);
    if (err != OK)
        return err;

    /* Every other failure stops all writes. RocksDB has no text for this one. */
    if (atomic_exchange(&rocks->failure.seen_errors, errors) < errors)
        rocks_note_error(rocks, "a flush or compaction has lacked disk space");
    atomic_store(&rocks->failure.is_stopped, false);
    return OK;
}

enum err rocks_check_compactions(struct rocks *rocks, uint64_t errors_before, struct why *why)
{
    if (rocks_background_errors(rocks) == errors_before)
        return OK;
    enum err err = rocks_poll(&rocks->engine, why);
    return err == OK ? rocks_fail_no_space(why) : err;
}

/* ---- opening again ------------------------------------------------------------------------------ */

/* The free space of a file system says nothing about the quota of a user. */
static enum err try_to_allocate(const struct rocks *rocks, uint64_t bytes, struct why *why)
{
    char *path = store_path_in(rocks->db_dir, "space-test");
    enum err err = file_reserve(path, bytes, why);
    if (err == OK)
        err = file_remove_tree(path, why);
    free(path);
    return err;
}

enum err rocks_check_wait(struct engine *engine, uint64_t *spacious_since_ms, struct why *why)
{
    /* An open writes the rows in memory to tables. Compactions follow, and one that meets the quota would stop all
     * writes again. */
    struct rocks *rocks = rocks_of(engine);
    uint64_t bytes = 2 * rocks_flush_bytes(rocks) + STORE_START_FREE_BYTES;
    if (atomic_load(&rocks->failure.is_over_quota))
        bytes += rocks_compaction_bytes(rocks);

    uint64_t now_ms = clock_mono_ms();
    if (*spacious_since_ms == 0 || rocks_free_bytes(rocks) < bytes)
        *spacious_since_ms = now_ms;
    if (now_ms - *spacious_since_ms < RESUME_MS)
        return OK;

    /* RocksDB repeats its first error, so only this write shows if the disk has failed meanwhile. */
    struct why cause;
    *spacious_since_ms = now_ms;
    enum err err = try_to_allocate(rocks, bytes, &cause);
    if (err == ERR_DISK_FULL)
        return OK;
    if (err != OK)
        return why_set(why, ERR_DISK_FAILED, "%s", cause.text);

    (void)why_wrap(why, "the disk has space again, but RocksDB has not resumed after this error");
    return why->err = ERR_REOPEN;
}
