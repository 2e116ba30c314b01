/* SPDX-License-Identifier: Apache-2.0 */
/* Threads read while another thread applies commands. Every page shows a single state, with all
 * messages of a delete or none of them removed. Run it with SANITIZE=thread, too. */
#include "rig.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

#include "store/engine.h"
#include "store/internal.h"
#include "unit.h"

Suite *suite_threads(void);

#define ROOM "room"

/* ---- pages that are read while entries are applied ---------------------------------------------- */
enum { READERS = 2, ROUNDS = 400, PAGES_MIN = 10 };
enum { BLOCK = 10 }; /* the writer sends and deletes this many messages at once */

struct shared {
    struct msg *msg;
    atomic_bool stop;
    atomic_uint pages;
};

/* Each seq of the channel is either a message of the page, or in a deleted range of whole blocks. */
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

static void check_counts(struct msg *msg, struct arena *arena)
{
    struct msg_channel channel;
    ck_assert_ok(msg_get_channel(msg, channel_of(ROOM), (struct hiding){0}, arena, &channel, why));
    ck_assert_uint_eq(channel.deleted_count % BLOCK, 0);
    ck_assert_uint_eq(channel.message_count + channel.deleted_count, channel.last_seq);
}

static void *read_pages(void *arg)
{
    struct shared *shared = arg;
    struct arena arena;
    arena_init(&arena);
    uint64_t last_seq = 0, applied_index = 0;

    while (!atomic_load(&shared->stop)) {
        struct msg_page_query query = {.channel = channel_of(ROOM), .limit = MSG_PAGE_MAX_MESSAGES};
        struct msg_page page;
        arena_clear(&arena);
        ck_assert_ok(msg_get_page(shared->msg, &query, &arena, &page, why));
        check_page(&page);

        /* A reader never goes back to an older state. */
        ck_assert_uint_ge(page.last_seq, last_seq);
        ck_assert_uint_ge(page.applied_index, applied_index);
        last_seq = page.last_seq;
        applied_index = page.applied_index;

        check_counts(shared->msg, &arena);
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

    /* While the readers check their pages, each round sends a block and deletes a random one. */
    struct rng rng = rng_of(5);
    for (uint64_t round = 0; round < ROUNDS; round++) {
        rig_fill(&rig, ROOM, BLOCK);
        uint64_t block = rng_below(&rng, round + 1);
        rig_delete(&rig, ROOM, block * BLOCK + 1, (block + 1) * BLOCK);
        if (rng_below(&rng, 3) == 0)
            rig_flush(&rig);
    }
    rig_flush(&rig);

    unit_wait_for(atomic_load(&shared.pages) >= PAGES_MIN);
    atomic_store(&shared.stop, true);
    for (int i = 0; i < READERS; i++)
        pthread_join(threads[i], NULL);

    rig_check(&rig, rig_slot(channel_of(ROOM)));
    rig_close(&rig);
}
END_TEST

/* ---- ids that are found while entries are applied ----------------------------------------------- */
enum { IDS = 1500 }; /* several blocks of id hashes */

struct id_reader {
    struct shared *shared;
    atomic_uint *sent; /* the messages 1 to this seq can be read. Each has its seq as its id */
    struct rng rng;
};

static void *find_ids(void *arg)
{
    struct id_reader *reader = arg;
    struct arena arena;
    arena_init(&arena);

    while (!atomic_load(&reader->shared->stop)) {
        unsigned seq = 1 + (unsigned)rng_below(&reader->rng, atomic_load(reader->sent));
        char id[16];
        struct bytes name = bytes_of(id, (size_t)snprintf(id, sizeof(id), "%u", seq));
        struct msg_query query = {.channel = channel_of(ROOM), .names = &name, .names_count = 1};
        struct msg_page page;
        arena_clear(&arena);
        ck_assert_ok(msg_find_client_msg_no(reader->shared->msg, &query, &arena, &page, why));
        ck_assert_uint_eq(page.messages_count, 1);
        ck_assert_uint_eq(page.messages[0].seq, seq);
        atomic_fetch_add_explicit(&reader->shared->pages, 1, memory_order_relaxed);
    }

    arena_done(&arena);
    return NULL;
}

START_TEST(ids_are_found_during_writes)
{
    enum { FINDS_MIN = 200 };
    struct rig rig = {.flush_each = true};
    rig_open_memory(&rig);
    (void)rig_append(&rig, ROOM, message_of("text", "1"));
    atomic_uint sent = 1;
    struct shared shared = {.msg = rig.msg};
    struct id_reader readers[READERS];
    pthread_t threads[READERS];
    for (unsigned i = 0; i < READERS; i++) {
        readers[i] = (struct id_reader){&shared, &sent, rng_of(i + 1)};
        ck_assert_int_eq(pthread_create(&threads[i], NULL, find_ids, &readers[i]), 0);
    }

    for (unsigned seq = 2; seq <= IDS; seq++) {
        char id[16];
        snprintf(id, sizeof(id), "%u", seq);
        ck_assert_uint_eq(rig_append(&rig, ROOM, message_of("text", id)).seq, seq);
        atomic_store(&sent, seq);
    }

    unit_wait_for(atomic_load(&shared.pages) >= FINDS_MIN);
    atomic_store(&shared.stop, true);
    for (int i = 0; i < READERS; i++)
        pthread_join(threads[i], NULL);
    rig_close(&rig);
}
END_TEST

/* ---- entries that are applied while a command is checked ---------------------------------------- */
static struct rig *racing; /* NULL: no entry is applied */
static const struct engine_ops *memory_ops;

/* Replaces the engine's `get`: each message is deleted just before it is read. */
static enum err delete_then_get(struct engine *engine, const struct engine_snapshot *snapshot, enum store_family family,
                                struct bytes key, struct buf *ret)
{
    struct rig *rig = racing;
    if (rig != NULL && family == STORE_MESSAGES) {
        uint64_t seq = key.data[key.len - 1]; /* it is below 256 */
        racing = NULL;                        /* the delete reads rows, too */
        ck_assert_uint_eq(rig_delete(rig, ROOM, seq, seq).deleted_count, 1);
        rig_flush(rig);
        racing = rig;
    }
    return memory_ops->get(engine, snapshot, family, key, ret);
}

static enum err check_during_deletes(struct rig *rig, const struct command *command)
{
    struct engine *engine = rig->store->engine;
    struct engine_ops ops = *engine->ops;
    ops.get = delete_then_get;
    memory_ops = engine->ops;
    engine->ops = &ops;
    racing = rig;

    struct blob *blob = command_encode(command);
    enum err err = msg_check_needed_rows(rig->msg, rig_slot(channel_of(ROOM)), blob_bytes(blob), &(struct why){0});
    blob_unref(blob);

    engine->ops = memory_ops;
    return err;
}

START_TEST(a_command_is_checked_in_a_single_state)
{
    enum { MESSAGES = 100, READS_PER_RANGE = 2 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, ROOM, MESSAGES);
    rig_flush(&rig);

    /* The check needs the messages 9 and 11, 19 and 21, and so on. It must not take their deletion for damage. */
    struct range ranges[] = {{10, 11}, {20, 21}, {30, 31}, {40, 41}};
    struct command command = {
        .kind = COMMAND_DELETE,
        .delete_ = {.channel = channel_of(ROOM), .ranges = ranges, .ranges_count = ARRAY_LEN(ranges)}};
    ck_assert_int_eq(check_during_deletes(&rig, &command), OK);

    /* These messages were indeed deleted meanwhile. */
    ck_assert_uint_eq(rig_delete(&rig, ROOM, 1, MESSAGES).already_deleted, ARRAY_LEN(ranges) * READS_PER_RANGE);
    rig_close(&rig);
}
END_TEST

Suite *suite_threads(void)
{
    return UNIT_SUITE("threads", 120, pages_are_consistent_during_writes, ids_are_found_during_writes,
                      a_command_is_checked_in_a_single_state);
}
