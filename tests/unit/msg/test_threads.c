/* SPDX-License-Identifier: Apache-2.0 */
/* Threads read while another thread applies commands. Every page shows a single state, with all
 * messages of a delete or none of them removed. Run it with SANITIZE=thread, too. */
#include "rig.h"

#include <pthread.h>
#include <stdatomic.h>

#include "store/engine.h"
#include "store/internal.h"
#include "unit.h"

Suite *suite_threads(void);

enum { READERS = 2, ROUNDS = 400, BLOCK = 10 };

struct shared {
    struct msg *msg;
    atomic_bool stop;
    atomic_uint pages;
};

/* The writer deletes whole blocks of ten, so a page with a part of a block is wrong. */
static void check_page(const struct msg_page *page)
{
    uint64_t next = 1;
    uint32_t at = 0, hole = 0;
    while (next <= page->last_seq && (at < page->messages_count || hole < page->deleted_count)) {
        if (hole < page->deleted_count && page->deleted[hole].start == next) {
            ck_assert_uint_eq((page->deleted[hole].end - next + 1) % BLOCK, 0);
            next = page->deleted[hole++].end + 1;
        } else {
            ck_assert_uint_lt(at, page->messages_count);
            ck_assert_uint_eq(page->messages[at++].seq, next++);
        }
    }
    ck_assert_uint_eq(next, page->last_seq + 1);
}

static void *read_pages(void *arg)
{
    struct shared *shared = arg;
    struct arena arena;
    arena_init(&arena);
    uint64_t last_seq = 0, applied_index = 0;
    while (!atomic_load(&shared->stop)) {
        struct msg_page_query query = {.channel = channel_of("room"), .limit = 10000};
        struct msg_page page;
        struct msg_channel channel;
        arena_clear(&arena);
        ck_assert_ok(msg_get_page(shared->msg, &query, &arena, &page, why));
        check_page(&page);
        ck_assert_uint_ge(page.last_seq, last_seq);
        ck_assert_uint_ge(page.applied_index, applied_index);
        last_seq = page.last_seq;
        applied_index = page.applied_index;
        ck_assert_ok(msg_get_channel(shared->msg, channel_of("room"), &arena, &channel, why));
        ck_assert_uint_eq(channel.deleted_count % BLOCK, 0);
        ck_assert_uint_eq(channel.message_count + channel.deleted_count, channel.last_seq);
        atomic_fetch_add(&shared->pages, 1);
    }
    arena_done(&arena);
    return NULL;
}

START_TEST(pages_are_consistent_during_writes)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    struct shared shared = {.msg = rig.msg};
    pthread_t threads[READERS];
    for (int i = 0; i < READERS; i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, read_pages, &shared), 0);
    struct rng rng = rng_of(5);
    for (uint64_t round = 0; round < ROUNDS; round++) {
        rig_fill(&rig, "room", BLOCK);
        uint64_t block = rng_below(&rng, round + 1);
        rig_delete(&rig, "room", block * BLOCK + 1, (block + 1) * BLOCK);
        if (rng_below(&rng, 3) == 0)
            rig_flush(&rig);
    }
    rig_flush(&rig);
    while (atomic_load(&shared.pages) < 10)
        sched_yield();
    atomic_store(&shared.stop, true);
    for (int i = 0; i < READERS; i++)
        pthread_join(threads[i], NULL);
    rig_check(&rig, rig_slot(channel_of("room")));
    rig_close(&rig);
}
END_TEST

/* ---- entries that are applied while a command is checked ---------------------------------------- */
static struct rig *racing; /* NULL: no entry is applied */
static const struct engine_ops *memory_ops;

static enum err delete_then_get(struct engine *engine, const struct engine_snapshot *snapshot, enum store_family family,
                                struct bytes key, struct buf *ret)
{
    struct rig *rig = racing;
    if (rig != NULL && family == STORE_MESSAGES) {
        uint64_t seq = key.data[key.len - 1]; /* it is below 256 */
        racing = NULL;                        /* the delete reads rows, too */
        ck_assert_uint_eq(rig_delete(rig, "room", seq, seq).deleted_count, 1);
        rig_flush(rig);
        racing = rig;
    }
    return memory_ops->get(engine, snapshot, family, key, ret);
}

/* The check needs the messages 9 and 11, 19 and 21, and so on. Each is deleted just before it is read. */
START_TEST(a_command_is_checked_in_a_single_state)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, "room", 100);
    rig_flush(&rig);
    struct range ranges[] = {{10, 11}, {20, 21}, {30, 31}, {40, 41}};
    struct command command = {
        .kind = COMMAND_DELETE,
        .delete_ = {.channel = channel_of("room"), .ranges = ranges, .ranges_count = ARRAY_LEN(ranges)}};
    struct blob *blob = command_encode(&command);
    struct engine *engine = rig.store->engine;
    struct engine_ops ops = *engine->ops;
    ops.get = delete_then_get;
    memory_ops = engine->ops;
    engine->ops = &ops;
    racing = &rig;
    ck_assert_ok(msg_check_needed_rows(rig.msg, rig_slot(channel_of("room")), blob_bytes(blob), why));
    engine->ops = memory_ops;
    ck_assert_uint_eq(rig_delete(&rig, "room", 1, 100).already_deleted, 8);
    blob_unref(blob);
    rig_close(&rig);
}
END_TEST

Suite *suite_threads(void)
{
    return UNIT_SUITE("threads", 120, pages_are_consistent_during_writes, a_command_is_checked_in_a_single_state);
}
