/* SPDX-License-Identifier: Apache-2.0 */
/* A full disk never damages a store. One process lets flushes, a compaction and changes of options overlap, each of
 * which also writes a MANIFEST, while one of RocksDB's calls fails. Another process then opens the store as a node
 * does, and looks for all that was acknowledged. That is repeated for each call.
 *
 * The threads of RocksDB do not survive a fork, so the test's own process opens no store. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include "planted.h"
#include "refusing_disk.h"
#include "store/internal.h"
#include "store/rocks.h"

enum {
    SLOT = 1,
    MEMTABLE_BYTES = 8 << 20,
    AT_ONCE = 16,      /* trials; they mostly wait, because RocksDB pauses for a second after an error */
    CALLS_MAX = 1000,  /* of one kind of thread */
    OVERTAKE_MS = 100, /* the time that a later flush gets to end before an earlier one */
    RESUME_MS = 300    /* the time that RocksDB gets to resume. It tries at once, and again after five seconds */
};

#define ROOM channel_of(2, "room")

/* It is in memory that the processes share. */
struct trial {
    struct refusal refusal;
    struct refused refused;
    struct fixture fixture;
    uint64_t acknowledged; /* the number of the last batch that store_write has made durable */
    pid_t process;
};

/* Batch n has rows for both column families: it adds the messages 2n - 1 and 2n, and deletes the message 2n - 2. */
static enum err write_batch(struct trial *trial)
{
    struct fixture *f = &trial->fixture;
    uint64_t n = trial->acknowledged + 1;
    for (uint64_t seq = 2 * n - 1; seq <= 2 * n; seq++) {
        char text[64];
        struct row_message row = message_of(seq, text);
        store_put_message(f->batch, SLOT, ROOM, seq, &row);
    }
    if (n > 1) {
        struct range range = {2 * n - 2, 2 * n - 2};
        const struct row_delete_record record = {
            .log_index = n, .channel = ROOM, .ranges = &range, .ranges_count = 1, .deleted_count = 1};
        store_remove_messages(f->batch, SLOT, ROOM, range.start, range.end);
        store_put_delete_record(f->batch, SLOT, &record);
    }

    enum err err = store_write(f->store, f->batch, /* sync */ true, &f->why);
    if (err == OK)
        trial->acknowledged = n;
    return err;
}

/* ---- the process that meets the full disk ----------------------------------------------------- */

/* Only a lack of space may follow from a lack of space. */
static bool succeeds(struct trial *trial, enum err err)
{
    ck_assert_msg(err == OK || err == ERR_DISK_FULL, "%s: %s", err_slug(err), trial->fixture.why.text);
    return err == OK;
}

static bool has_refused(const struct trial *trial)
{
    return *(const volatile char *)trial->refused.text != '\0';
}

/* Holds a compaction and a flush in their tables, and begins a second flush meanwhile. */
static void overlap(struct trial *trial)
{
    struct fixture *f = &trial->fixture;
    struct engine *engine = f->store->engine;
    refusing_disk_hold(WRITER_COMPACTION);
    set_option(f, "level0_file_num_compaction_trigger", "2");
    unit_wait_for(refusing_disk_is_holding(WRITER_COMPACTION) || has_refused(trial));

    refusing_disk_hold(WRITER_FLUSH);
    for (int flush = 0; flush < 2 && !has_refused(trial); flush++)
        if (succeeds(trial, write_batch(trial)) && succeeds(trial, rocks_flush(engine, /* wait */ false, &f->why)))
            unit_wait_for(refusing_disk_is_holding(WRITER_FLUSH) || has_refused(trial));

    int overtake_ms = trial->refusal.call == HELD_CALL ? 10 * OVERTAKE_MS : OVERTAKE_MS;
    for (int ms = 0; ms < overtake_ms && !has_refused(trial); ms += 10)
        usleep(10000);
    refusing_disk_release();
}

/* A compaction that lacks space is tried again and again. */
static bool has_settled(const struct trial *trial)
{
    struct rocks *rocks = rocks_of(trial->fixture.store->engine);
    return rocks_property(rocks, "rocksdb.num-running-flushes") == 0 &&
           (has_refused(trial) || rocks_property(rocks, "rocksdb.num-running-compactions") == 0);
}

static void meet_full_disk(struct trial *trial)
{
    struct fixture *f = &trial->fixture;
    assert_ok(fixture_try(f));
    for (int table = 0; table < 2; table++) {
        assert_ok(write_batch(trial));
        assert_ok(store_flush(f->store, &f->why));
    }

    refusing_disk_plan(trial->refusal, &trial->refused);
    overlap(trial);
    (void)succeeds(trial, store_flush(f->store, &f->why));
    unit_wait_for(has_settled(trial));

    /* RocksDB removes files when it resumes, after each job, and when it closes. */
    for (int ms = 0; ms < RESUME_MS && !succeeds(trial, store_poll(f->store, &f->why)); ms += 10)
        usleep(10000);
    if (succeeds(trial, write_batch(trial)))
        (void)succeeds(trial, store_compact(f->store, STORE_MESSAGES, &(bool){false}, &f->why));
    (void)succeeds(trial, write_batch(trial));
    fixture_close(f);

    /* A start writes tables and a MANIFEST too. */
    (void)succeeds(trial, fixture_try(f));
    fixture_close(f);
}

/* ---- the next start --------------------------------------------------------------------------- */

static void start_again(struct trial *trial)
{
    struct fixture *f = &trial->fixture;
    f->options.create = false;
    ck_assert_msg(store_remove_leftovers(f->dir, &f->why) == OK && fixture_try(f) == OK, "%s", f->why.text);

    /* A batch that was refused may be there, but only as a whole. */
    uint64_t batches = 1;
    struct store_iter *records = store_iter_delete_log(f->store, NULL, SLOT, NULL, 1, UINT64_MAX);
    while (store_iter_next(records))
        ck_assert_uint_eq(store_iter_delete_record(records)->log_index, ++batches);
    assert_ok(store_iter_done(records));
    ck_assert_uint_ge(batches, trial->acknowledged);

    struct buf seqs = BUF_INIT;
    for (unsigned n = 1; n <= batches; n++)
        buf_printf(&seqs, "%u,", 2 * n - 1);
    buf_printf(&seqs, "%u", 2 * (unsigned)batches);
    ck_assert_str_eq(seqs_of(store_iter_messages(f->store, NULL, SLOT, ROOM, 1, UINT32_MAX, false)), buf_string(&seqs));
    buf_done(&seqs);

    trial->acknowledged = batches;
    assert_ok(write_batch(trial));
    fixture_close(f);
}

/* ---- the trials ------------------------------------------------------------------------------- */

/* Runs a step of each trial, all at once and each in a process of its own. */
static void run_step(void (*step)(struct trial *), struct trial *trials)
{
    for (struct trial *trial = trials; trial < trials + AT_ONCE; trial++) {
        pid_t process = fork();
        ck_assert_int_ge(process, 0);
        if (process == 0) {
            step(trial);
            _exit(0);
        }
        trial->process = process;
    }

    const struct trial *failed = NULL;
    for (const struct trial *trial = trials; trial < trials + AT_ONCE; trial++) {
        int status;
        ck_assert_int_eq(waitpid(trial->process, &status, 0), trial->process);
        if (status != 0 && failed == NULL)
            failed = trial;
    }
    ck_assert_msg(failed == NULL, "after call %u (%s), %s has failed; its last error: %s", failed->refusal.call,
                  failed->refused.text, step == start_again ? "the start" : "the store", failed->fixture.why.text);
}

/* Refuses the write that is held, and then each call of refusal.writer in turn. */
static void refuse_each_call(struct refusal refusal)
{
    struct trial *trials =
        mmap(NULL, AT_ONCE * sizeof(*trials), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ck_assert_ptr_ne(trials, MAP_FAILED);

    struct fixture fixtures[AT_ONCE];
    for (int i = 0; i < AT_ONCE; i++) {
        fixture_prepare(&fixtures[i], ON_ROCKS);
        fixtures[i].options.memtable_bytes = MEMTABLE_BYTES;
    }

    unsigned tables = 0, manifests = 0;
    for (bool has_more = true; has_more;) {
        ck_assert_uint_lt(refusal.call, CALLS_MAX);
        for (int i = 0; i < AT_ONCE; i++, refusal.call++)
            trials[i] = (struct trial){.refusal = refusal, .fixture = fixtures[i]};
        run_step(meet_full_disk, trials);
        run_step(start_again, trials);

        for (struct trial *trial = trials; trial < trials + AT_ONCE; trial++) {
            tables += strstr(trial->refused.text, ".sst") != NULL;
            manifests += strstr(trial->refused.text, "MANIFEST") != NULL;
            assert_ok(file_remove_tree(trial->fixture.dir, &trial->fixture.why));
        }
        has_more = has_refused(&trials[AT_ONCE - 2]) || has_refused(&trials[AT_ONCE - 1]); /* counts vary */
    }

    ck_assert_msg(manifests > 0 && tables > 0, "no call for a MANIFEST, or none for a table, has failed");
    for (int i = 0; i < AT_ONCE; i++)
        fixture_done(&fixtures[i]);
    ck_assert_int_eq(munmap(trials, AT_ONCE * sizeof(*trials)), 0);
}

START_TEST(a_store_survives_each_call_that_lacks_space_once)
{
    refuse_each_call((struct refusal){.writer = (enum writer)_i, .error = ENOSPC});
}
END_TEST

START_TEST(a_store_survives_a_disk_that_stays_full_from_each_call)
{
    refuse_each_call((struct refusal){.writer = (enum writer)_i, .error = ENOSPC, .period = 1});
}
END_TEST

/* The later failures meet RocksDB while it resumes. */
START_TEST(a_store_survives_a_disk_that_fills_again_and_again)
{
    refuse_each_call((struct refusal){.writer = (enum writer)_i, .error = ENOSPC, .period = 11});
}
END_TEST

START_TEST(a_store_survives_each_call_that_exceeds_a_quota)
{
    refuse_each_call((struct refusal){.writer = (enum writer)_i, .error = EDQUOT});
}
END_TEST

Suite *suite_each_write(void)
{
    Suite *ret = suite_create("each_write");
    if (unit_rounds(100) < 100) /* the short runs leave these out; CI runs the first in a step of its own */
        return ret;

    TCase *tcase = tcase_create("each_write");
    tcase_set_timeout(tcase, 300);
    tcase_add_loop_test(tcase, a_store_survives_each_call_that_lacks_space_once, 0, WRITERS);
    tcase_add_loop_test(tcase, a_store_survives_a_disk_that_stays_full_from_each_call, 0, WRITERS);
    tcase_add_loop_test(tcase, a_store_survives_each_call_that_exceeds_a_quota, 0, WRITERS);
    tcase_add_loop_test(tcase, a_store_survives_a_disk_that_fills_again_and_again, 0, WRITERS);
    suite_add_tcase(ret, tcase);
    return ret;
}
