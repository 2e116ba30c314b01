/* SPDX-License-Identifier: Apache-2.0 */
/* store_purge after random deletes, in a store with tiny tables in all levels, while other threads write and read. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "planted.h"
#include "store/internal.h"
#include "store/jobs.h"
#include "store/rocks.h"

enum { SLOTS = 16, LEVELS = 7, PURGES = 20, SECRETS_PER_PURGE = 4, SECRETS = PURGES * SECRETS_PER_PURGE };
static_assert((int)SECRETS <= (int)MESSAGES, "struct planted holds the secrets");

/* Where a secret is, and how it is removed. */
enum kind { REMOVED_PAYLOAD, PAYLOAD_IN_RANGE, REPLACED_PAYLOAD, NAME_OF_ROOM, NAME_OF_USER, KINDS };

struct secret {
    enum kind kind;
    uint32_t slot;
    char room[16];
    uint8_t text[PAYLOAD_BYTES];
};

static struct channel room_of(const struct secret *secret)
{
    if (secret->kind == NAME_OF_ROOM)
        return (struct channel){2, bytes_of(secret->text, PAYLOAD_BYTES)};
    return channel_of(2, secret->room);
}

static void put_payload(struct fixture *f, const struct secret *secret, struct bytes payload)
{
    char text[64];
    struct row_message row = message_of(1, text);
    row.body.payload = payload;
    store_put_message(f->batch, secret->slot, room_of(secret), 1, &row);
}

static void put_secret(struct fixture *f, struct rng *rng, struct secret *ret)
{
    ret->kind = (enum kind)(rng_next(rng) % KINDS);
    ret->slot = (uint32_t)(rng_next(rng) % SLOTS);
    snprintf(ret->room, sizeof(ret->room), "%08x", (unsigned)rng_next(rng));
    for (int i = 0; i < PAYLOAD_BYTES; i++)
        ret->text[i] = (uint8_t)(rng_next(rng) | 1);
    struct bytes text = bytes_of(ret->text, PAYLOAD_BYTES);
    if (ret->kind == NAME_OF_USER)
        store_put_user_channel(f->batch, ret->slot, text, room_of(ret),
                               &(struct row_user_channel){.log_index = 1, .first_seq = 1});
    else
        put_payload(f, ret, text);
}

static void remove_secret(struct fixture *f, const struct secret *secret, struct store_purge *purge)
{
    struct range seqs = {1, secret->kind == PAYLOAD_IN_RANGE || secret->kind == NAME_OF_ROOM ? MESSAGES : 1};
    if (secret->kind == NAME_OF_USER) {
        store_remove_user_channel(f->batch, secret->slot, bytes_of(secret->text, PAYLOAD_BYTES), room_of(secret));
        store_purge_add_names(purge, secret->slot);
        return;
    }
    if (secret->kind == REPLACED_PAYLOAD)
        put_payload(f, secret, TEXT("edited"));
    else
        store_remove_messages(f->batch, secret->slot, room_of(secret), seqs.start, seqs.end);

    /* Half of the payloads are purged as spots, also those under a range tombstone. A name must leave the tombstones. */
    if (secret->kind != NAME_OF_ROOM && secret->slot % 2 == 0)
        store_purge_add_spot(purge, secret->slot, room_of(secret), (struct range){1, 1});
    else
        store_purge_add_messages(purge, secret->slot, room_of(secret), seqs);
}

struct traffic {
    struct fixture own; /* shares the store, but not the batch */
    struct rng rng;
    struct thread thread;
    atomic_bool must_end;
};

/* Writes, deletes and flushes. One snapshot or two are open at all times, and an iterator at most times. */
static void run_traffic(void *arg)
{
    struct traffic *traffic = arg;
    struct fixture *f = &traffic->own;
    struct store_snapshot *older = store_snapshot_new(f->store);
    while (!atomic_load(&traffic->must_end)) {
        struct secret other;
        uint32_t slot = (uint32_t)(rng_next(&traffic->rng) % SLOTS);
        struct store_iter *iter = store_iter_slot_messages(f->store, NULL, slot);
        put_secret(f, &traffic->rng, &other);
        store_remove_messages(f->batch, slot, channel_of(2, other.room), 2, MESSAGES);
        write_noise(f, &traffic->rng, 4);
        assert_ok(store_flush(f->store, &f->why));
        assert_ok(store_iter_done(iter));
        struct store_snapshot *newer = store_snapshot_new(f->store);
        store_snapshot_free(f->store, older);
        older = newer;
        usleep(10000);
    }
    store_snapshot_free(f->store, older);
}

static void make_levels_tiny(struct fixture *f)
{
    set_option(f, "max_bytes_for_level_base", "32000");
    set_option(f, "max_bytes_for_level_multiplier", "2");
    set_option(f, "target_file_size_base", "16000");
    set_option(f, "target_file_size_multiplier", "1");
    set_option(f, "max_compaction_bytes", "64000");
    set_option(f, "level0_file_num_compaction_trigger", "2");
}

static bool has_tables_in_all_levels(struct fixture *f)
{
    for (int level = 0; level < LEVELS; level++)
        if (count_tables(f, level) == 0)
            return false;
    return true;
}

static bool is_purged(struct fixture *f, struct store_purge *purge)
{
    const char *kept;
    atomic_store(&rocks_of(f->store->engine)->bytes_since_purge, 1 << 30); /* so the purge keeps the sizes */
    assert_ok(store_purge(f->store, purge, &kept, &f->why));
    return kept == NULL;
}

START_TEST(no_level_keeps_a_purged_secret)
{
    struct fixture f;
    struct secret secrets[SECRETS];
    struct planted removed;
    struct rng rng = rng_of((uint64_t)_i + 1);
    fixture_open(&f, ON_ROCKS);
    make_levels_tiny(&f);
    for (int i = 0; i < SECRETS; i++) { /* so they are of all ages */
        put_secret(&f, &rng, &secrets[i]);
        write_noise(&f, &rng, 12);
        if (i % 2 == 1)
            assert_ok(store_flush(f.store, &f.why));
    }
    struct traffic traffic = {.own = {.store = f.store, .batch = store_batch_new(f.store)},
                              .rng = rng_of(rng_next(&rng))};
    assert_ok(thread_start(&traffic.thread, "traffic", run_traffic, &traffic));
    unit_wait_for(has_tables_in_all_levels(&f)); /* the traffic fills them */
    for (int round = 0; round < PURGES; round++) {
        struct store_purge purge = {.takes_steps = round % 2 == 1};
        memset(&removed, 0, sizeof(removed));
        for (int i = 0; i < SECRETS_PER_PURGE; i++) {
            const struct secret *secret = &secrets[(i + 1) * PURGES - 1 - round];
            memcpy(removed.payloads[i * (MESSAGES / SECRETS_PER_PURGE)], secret->text, PAYLOAD_BYTES);
            remove_secret(&f, secret, &purge);
            write_noise(&f, &rng, (uint32_t)(rng_next(&rng) % 16));
            if (rng_next(&rng) % 2 == 0)
                assert_ok(store_flush(f.store, &f.why));
        }
        unit_wait_for(is_purged(&f, &purge));
        ck_assert_msg(count_some_left(&f, &removed, MESSAGES / SECRETS_PER_PURGE) == 0, "in round %d", round);
        store_purge_done(&purge);
    }
    atomic_store(&traffic.must_end, true);
    thread_join(&traffic.thread);
    store_batch_free(traffic.own.batch);
    fixture_done(&f);
}
END_TEST

Suite *suite_purge_random(void)
{
    Suite *suite = suite_create("purge_random");
    TCase *tests = tcase_create("purge_random");
    tcase_add_loop_test(tests, no_level_keeps_a_purged_secret, 0, (int)unit_rounds(1));
    tcase_set_timeout(tests, 120);
    suite_add_tcase(suite, tests);
    return suite;
}
