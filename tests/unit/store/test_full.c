/* SPDX-License-Identifier: Apache-2.0 */
/* Writes that meet a full disk. The linker lets these tests choose the errors of RocksDB. */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "planted.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "sys/clock.h"

#define NO_SPACE ": No space left on device"
#define IN_TABLE "IO error: While appending to file: /data.log/db/000012.sst"
#define IN_WAL "IO error: While appending to file: /data.sst/db/000011.log"

static const char *_Atomic write_error, *_Atomic options_error; /* NULL: none */
static atomic_bool refuses_allocation;
static atomic_int pauses;

__typeof__(rocksdb_write) __real_rocksdb_write, __wrap_rocksdb_write;
__typeof__(rocksdb_set_options_cf) __real_rocksdb_set_options_cf, __wrap_rocksdb_set_options_cf;
__typeof__(file_allocate_ahead) __real_file_allocate_ahead, __wrap_file_allocate_ahead;

void __wrap_rocksdb_write(rocksdb_t *db, const rocksdb_writeoptions_t *options, rocksdb_writebatch_t *batch,
                          char **ret_error)
{
    const char *error = write_error;
    if (error != NULL)
        *ret_error = strdup(error);
    else
        __real_rocksdb_write(db, options, batch, ret_error);
}

void __wrap_rocksdb_set_options_cf(rocksdb_t *db, rocksdb_column_family_handle_t *handle, int count,
                                   const char *const names[], const char *const values[], char **ret_error)
{
    const char *error = options_error;
    __real_rocksdb_set_options_cf(db, handle, count, names, values, ret_error);
    if (error != NULL && *ret_error == NULL)
        *ret_error = strdup(error);
}

enum err __wrap_file_allocate_ahead(const char *path, uint64_t bytes, uint64_t *ret_end, struct why *why)
{
    if (refuses_allocation)
        return why_set(why, ERR_DISK_FULL, "no space");
    return __real_file_allocate_ahead(path, bytes, ret_end, why);
}

/* A store_pause that frees the space at its third call. `arg` is the fixture. */
static bool free_space_soon(void *arg, const char *text)
{
    struct fixture *f = arg;
    ck_assert_ptr_nonnull(strstr(text, "space"));
    if (++pauses < 3)
        return true;

    write_error = NULL;
    refuses_allocation = false;
    if (f->disk != NULL)
        memdisk_set_free(f->disk, UINT32_MAX);
    return pauses == 3;
}

static void write_after_pauses(struct fixture *f)
{
    pauses = 0;
    store_on_full_disk(free_space_soon, f);
    assert_ok(store_write(f->store, f->batch, true, &f->why));
    store_on_full_disk(NULL, NULL);
    ck_assert_int_eq(pauses, 3);
}

static uint64_t sequence_of(struct fixture *f)
{
    return rocksdb_get_latest_sequence_number(rocks_of(f->store->engine)->db);
}

START_TEST(a_write_waits_until_rocksdb_resumes)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    uint64_t before = sequence_of(&f);
    store_put_current(f.batch, 1, (struct row_current){0});
    fixture_write(&f, true);
    uint64_t changes = sequence_of(&f) - before;

    write_error = IN_TABLE NO_SPACE;
    store_put_current(f.batch, 1, (struct row_current){0});
    write_after_pauses(&f);
    ck_assert_uint_eq(sequence_of(&f), before + 2 * changes); /* the batch has its markers once */
    assert_ok(store_poll(f.store, &f.why));
    fixture_reopen(&f); /* checks that the numbers of the batches have no gap */
    fixture_done(&f);
}
END_TEST

START_TEST(nothing_follows_a_failed_write_in_the_write_ahead_log)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    write_error = IN_WAL ": Disk quota exceeded";
    assert_err(store_write(f.store, f.batch, true, &f.why), ERR_DISK_FULL);
    write_error = NULL;
    assert_err(store_write(f.store, f.batch, true, &f.why), ERR_DISK_FULL);
    assert_err(store_poll(f.store, &f.why), ERR_DISK_FULL);
    ck_assert_ptr_nonnull(strstr(f.why.text, "000011.log"));
    fixture_done(&f);
}
END_TEST

START_TEST(only_lasting_space_asks_for_a_new_open)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    uint64_t since_ms = 0;
    assert_ok(rocks_check_wait(f.store->engine, &since_ms, &f.why));

    fixture_free_bytes = 1 << 20;
    since_ms = clock_mono_ms() - 10000;
    assert_ok(rocks_check_wait(f.store->engine, &since_ms, &f.why));
    fixture_free_bytes = 0;
    assert_ok(rocks_check_wait(f.store->engine, &since_ms, &f.why));
    since_ms -= 10000;
    assert_err(rocks_check_wait(f.store->engine, &since_ms, &f.why), ERR_REOPEN);

    /* An open needs no room for a compaction. */
    fixture_free_bytes = 12 << 20;
    atomic_store(&f.store->engine->reserve_bytes, 64 << 20);
    since_ms -= 10000;
    assert_err(rocks_check_wait(f.store->engine, &since_ms, &f.why), ERR_REOPEN);
    fixture_free_bytes = 0;

    /* The disk fails for another reason. */
    char *path = store_path_in(rocks_of(f.store->engine)->db_dir, "space-test");
    ck_assert_int_eq(mkdir(path, 0700), 0);
    since_ms -= 10000;
    assert_err(rocks_check_wait(f.store->engine, &since_ms, &f.why), ERR_DISK_FAILED);
    free(path);
    fixture_done(&f);
}
END_TEST

START_TEST(another_error_is_not_waited_for)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    write_error = IN_TABLE ": Input/output error";
    store_on_full_disk(free_space_soon, &f);
    assert_err(store_write(f.store, f.batch, true, &f.why), ERR_DISK_FAILED);
    store_on_full_disk(NULL, NULL);
    write_error = NULL;
    assert_err(store_poll(f.store, &f.why), ERR_DISK_FAILED);
    fixture_done(&f);
}
END_TEST

START_TEST(without_preallocated_space_a_write_waits_outside_rocksdb)
{
    struct fixture f;
    uint64_t bytes;
    fixture_open(&f, ON_ROCKS);
    refuses_allocation = true;
    assert_err(store_preallocate(f.store, 1 << 20, &bytes, &f.why), ERR_DISK_FULL);
    ck_assert_uint_eq(bytes, 0);
    store_put_current(f.batch, 1, (struct row_current){0});
    write_after_pauses(&f);
    fixture_done(&f);
}
END_TEST

START_TEST(a_write_waits_for_a_file_of_the_raft_log)
{
    enum { ENTRY_BYTES = 4 << 20 };
    static const uint8_t payload[ENTRY_BYTES];
    struct fixture f;
    fixture_open(&f, ON_MEMORY);
    memdisk_set_space(f.disk, 100000, UINT32_MAX);
    store_put_entry(f.batch, 1, &(struct raftlog_entry){1, 1, 0, bytes_of(payload, sizeof(payload))});
    write_after_pauses(&f);
    fixture_reopen(&f);
    ck_assert_uint_eq(store_log_end(f.store, 1), 1);
    fixture_done(&f);
}
END_TEST

static bool deletes_files(struct rocks *rocks)
{
    mutex_lock(&rocks->space.options_lock);
    bool ret = rocks->space.deletion_holds == 0;
    mutex_unlock(&rocks->space.options_lock);
    return ret && rocks_property(rocks, "rocksdb.is-file-deletions-enabled") == 1;
}

START_TEST(a_change_of_options_without_space_is_repeated)
{
    struct fixture f;
    const char *const name = "disable_auto_compactions", *const value = "false";
    fixture_open(&f, ON_ROCKS);
    struct rocks *rocks = rocks_of(f.store->engine);
    options_error = "IO error: /db/MANIFEST-000009" NO_SPACE;
    mutex_lock(&rocks->space.options_lock);
    ck_assert(rocks_set_options(rocks, ROCKS_DEFAULT, 1, &name, &value));
    mutex_unlock(&rocks->space.options_lock);

    assert_ok(store_poll(f.store, &f.why));
    ck_assert(store_take_error(f.store, &f.why));
    ck_assert_str_eq(f.why.text, options_error);
    ck_assert(!deletes_files(rocks));

    options_error = NULL;
    rocks_update_auto_compactions(rocks);
    ck_assert(deletes_files(rocks));
    fixture_done(&f);
}
END_TEST

START_TEST(a_flush_waits_until_its_table_fits)
{
    struct fixture f;
    struct rng rng = rng_of(1);
    fixture_open(&f, ON_ROCKS);
    write_noise(&f, &rng, 4 << 10);

    fixture_free_bytes = 3 << 20;
    assert_err(store_flush(f.store, &f.why), ERR_DISK_FULL);
    ck_assert_int_eq(count_tables(&f, 0), 0);

    fixture_free_bytes = 0;
    assert_ok(store_flush(f.store, &f.why));
    ck_assert_int_eq(count_tables(&f, 0), 1);
    fixture_done(&f);
}
END_TEST

START_TEST(compactions_and_purges_leave_the_reserve)
{
    enum { RESERVE_BYTES = 64 << 20, SLOT = 3 };
    struct fixture f;
    struct planted gone;
    struct store_purge of_slot = {0};
    const char *kept;
    fixture_open(&f, ON_ROCKS);
    plant(&f, &gone, SLOT);
    assert_ok(store_flush(f.store, &f.why));
    remove_all(&f, SLOT);
    store_purge_add_slot(&of_slot, SLOT);
    store_keep_free(f.store, RESERVE_BYTES);
    unsigned compactions = atomic_load(&manual_compactions);

    fixture_free_bytes = RESERVE_BYTES - 1;
    assert_err(store_compact(f.store, STORE_MESSAGES, &(bool){false}, &f.why), ERR_DISK_FULL);
    assert_err(store_purge(f.store, &of_slot, &kept, &f.why), ERR_DISK_FULL);
    ck_assert_uint_eq(atomic_load(&manual_compactions), compactions);

    fixture_free_bytes = 2 * RESERVE_BYTES;
    assert_ok(store_compact(f.store, STORE_MESSAGES, &(bool){false}, &f.why));
    fixture_free_bytes = 0;
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

static bool allows_compactions(struct rocks *rocks)
{
    rocks_update_auto_compactions(rocks);
    mutex_lock(&rocks->space.options_lock);
    bool ret = rocks->space.is_auto_compaction_on[ROCKS_DEFAULT];
    mutex_unlock(&rocks->space.options_lock);
    return ret;
}

/* Level 0 grows beyond its usual size while compactions are off. The next one then needs space for all of it. */
START_TEST(compactions_resume_only_if_level_0_fits)
{
    enum { MIB = 1 << 20, RESERVE_BYTES = 8 * MIB, LEVEL_0_BYTES = 6 * MIB };
    struct fixture f;
    struct rng rng = rng_of(1);
    struct rocks *rocks = open_without_compactions(&f);
    mutex_lock(&rocks->space.options_lock);
    rocks->options.levels_for_writes.base_bytes = MIB; /* the usual size */
    mutex_unlock(&rocks->space.options_lock);
    write_noise(&f, &rng, LEVEL_0_BYTES >> 10);
    assert_ok(store_flush(f.store, &f.why));

    fixture_free_bytes = RESERVE_BYTES;
    ck_assert(!allows_compactions(rocks));
    fixture_free_bytes = RESERVE_BYTES + LEVEL_0_BYTES - MIB;
    ck_assert(!allows_compactions(rocks));
    fixture_free_bytes = RESERVE_BYTES + LEVEL_0_BYTES + MIB;
    ck_assert(allows_compactions(rocks));

    fixture_free_bytes = 0;
    fixture_done(&f);
}
END_TEST

Suite *suite_full(void)
{
    return UNIT_SUITE("full", 60, a_write_waits_until_rocksdb_resumes,
                      nothing_follows_a_failed_write_in_the_write_ahead_log, only_lasting_space_asks_for_a_new_open,
                      another_error_is_not_waited_for, without_preallocated_space_a_write_waits_outside_rocksdb,
                      a_write_waits_for_a_file_of_the_raft_log, a_change_of_options_without_space_is_repeated,
                      a_flush_waits_until_its_table_fits, compactions_and_purges_leave_the_reserve,
                      compactions_resume_only_if_level_0_fits);
}
