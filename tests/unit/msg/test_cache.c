/* SPDX-License-Identifier: Apache-2.0 */
/* The cache of the newest messages: what fills it, and each way in which an entry ends. test_history.c compares it with
 * the rows in random histories. */
#include <pthread.h>
#include <string.h>

#include "cached.h"
#include "msg/install.h"
#include "rig.h"
#include "unit.h"

Suite *suite_cache(void);

enum { PAGE = 50 };
static const struct msg_page_query newest_page = {.limit = PAGE, .newest = true};

static struct view open_view(struct rig *rig, const char *name)
{
    struct view view;
    rig_flush(rig);
    ck_assert_ok(view_open(rig->msg, channel_of(name), &view, why));
    return view;
}

/* Reads the newest page in the snapshot of the view, and closes it. */
static struct msg_page read_and_close(struct rig *rig, struct view *view)
{
    struct msg_page page;
    ck_assert_ok(view_get_page(view, &newest_page, &rig->arena, &page, why));
    view_close(view);
    return page;
}

static struct msg_page read_newest(struct rig *rig, const char *name)
{
    struct view view = open_view(rig, name);
    return read_and_close(rig, &view);
}

static uint64_t store_reads_of_a_page(struct rig *rig, const char *name)
{
    rig_flush(rig);
    uint64_t before = store_thread_reads();
    ck_assert_uint_gt(read_newest(rig, name).messages_count, 0);
    return store_thread_reads() - before;
}

/* Searches the memory of the channel's entry, even if no snapshot may use it. */
static bool is_cached(struct rig *rig, const char *name, const char *text)
{
    struct head_version any = {atomic_load(&rig->msg->heads_epoch), UINT64_MAX};
    struct newest_copy newest = head_share_newest(rig->msg, rig_slot(channel_of(name)), channel_of(name), any);
    bool ret = newest.blob != NULL && memmem(newest.blob->data, newest.used_bytes, text, strlen(text)) != NULL;
    newest_clear(&newest);
    return ret;
}

/* Starts again with empty caches. As on a node, an entry opens the slot. */
static void restart(struct rig *rig, const char *name)
{
    rig_flush(rig);
    rig_reopen(rig);
    uint32_t number = 0;
    rig_fill(rig, rig_next_channel(rig, rig_slot(channel_of(name)), "other", &number), 1);
}

static void open_with_secret(struct rig *rig)
{
    rig_open_memory(rig);
    rig_fill(rig, "room", 1);
    (void)rig_append(rig, "room", message_of("secret", ""));
    (void)rig_append(rig, "room", message_of("kept", ""));
    ck_assert(is_cached(rig, "room", "secret"));
}

START_TEST(writes_and_reads_fill_the_cache)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, "room", 3 * PAGE);
    (void)rig_delete(&rig, "room", 3 * PAGE - 1, 3 * PAGE - 1);
    rig_fill(&rig, "room", 1);
    ck_assert_uint_eq(store_reads_of_a_page(&rig, "room"), 0);

    restart(&rig, "room");
    ck_assert_uint_gt(store_reads_of_a_page(&rig, "room"), 0);
    ck_assert_uint_eq(store_reads_of_a_page(&rig, "room"), 0);

    /* The next send continues the head and the messages that the read has loaded. */
    uint64_t misses = msg_cache_stats(rig.msg).misses;
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("next", "")).seq, 3 * PAGE + 2);
    ck_assert_uint_eq(msg_cache_stats(rig.msg).misses, misses);
    ck_assert_uint_eq(store_reads_of_a_page(&rig, "room"), 0);
    ck_assert_uint_eq(msg_cache_stats(rig.msg).page_hits, 2);
    ck_assert_uint_eq(msg_cache_stats(rig.msg).page_misses, 1);
    rig_close(&rig);
}
END_TEST

START_TEST(the_cache_stays_within_its_limit)
{
    enum { CHANNELS = 100 };
    struct rig rig = {0};
    uint32_t number = 0;
    rig_open_memory(&rig);
    for (int i = 0; i < CHANNELS; i++) {
        const char *name = rig_next_channel(&rig, 0, "room", &number);
        rig_fill(&rig, name, PAGE);
        ck_assert_uint_eq(read_newest(&rig, name).messages_count, PAGE);
        ck_assert_uint_le(msg_cache_stats(rig.msg).newest_bytes, msg_cache_stats(rig.msg).newest_limit_bytes);
    }
    ck_assert_uint_gt(msg_cache_stats(rig.msg).newest_bytes, msg_cache_stats(rig.msg).newest_limit_bytes / 2);
    rig_close(&rig);
}
END_TEST

START_TEST(a_delete_takes_the_text_out_of_the_cache)
{
    struct rig rig = {0};
    open_with_secret(&rig);
    (void)rig_delete(&rig, "room", 2, 2);
    ck_assert(!is_cached(&rig, "room", "secret"));
    ck_assert(is_cached(&rig, "room", "kept"));
    rig_close(&rig);
}
END_TEST

START_TEST(an_edit_takes_the_old_text_out_of_the_cache)
{
    struct rig rig = {0};
    open_with_secret(&rig);
    ck_assert_int_eq(rig_edit(&rig, "room", 2, 1, "public").err, OK);
    ck_assert(!is_cached(&rig, "room", "secret"));
    ck_assert_str_eq(rig_text(&rig, read_newest(&rig, "room").messages[1].body.payload), "public");
    ck_assert_uint_eq(store_reads_of_a_page(&rig, "room"), 0);
    rig_close(&rig);
}
END_TEST

START_TEST(a_read_puts_an_edited_text_into_the_cache)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_fill(&rig, "room", NEWEST_ITEMS_MAX - 1); /* the cache has more than the page */
    ck_assert_int_eq(rig_edit(&rig, "room", NEWEST_ITEMS_MAX - 1, 1, "public").err, OK);
    ck_assert_uint_gt(store_reads_of_a_page(&rig, "room"), 0);
    ck_assert_uint_eq(store_reads_of_a_page(&rig, "room"), 0);
    rig_close(&rig);
}
END_TEST

START_TEST(a_removed_replica_leaves_nothing_in_the_cache)
{
    struct rig rig = {0};
    uint32_t slot = rig_slot(channel_of("room"));
    open_with_secret(&rig);
    restart(&rig, "room");
    (void)read_newest(&rig, "room");
    ck_assert(is_cached(&rig, "room", "secret"));
    struct view slow = open_view(&rig, "room");

    struct store_batch *batch = store_batch_new(rig.store);
    ck_assert_ok(msg_drop(rig.msg, slot, bytes_of_string("removed"), batch, why));
    ck_assert_uint_eq(msg_cache_stats(rig.msg).newest_bytes, 0);
    ck_assert_ok(store_write(rig.store, batch, /* sync */ true, why));
    store_batch_free(batch);

    ck_assert_uint_eq(read_and_close(&rig, &slow).messages_count, 3);
    ck_assert_uint_eq(msg_cache_stats(rig.msg).newest_bytes, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(a_slow_reader_cannot_bring_back_a_deleted_message)
{
    struct rig rig = {0};
    open_with_secret(&rig);
    struct view slow = open_view(&rig, "room");
    (void)rig_delete(&rig, "room", 2, 2);
    ck_assert_uint_eq(read_and_close(&rig, &slow).messages_count, 3);

    ck_assert(!is_cached(&rig, "room", "secret"));
    ck_assert_uint_eq(read_newest(&rig, "room").messages_count, 2);
    rig_close(&rig);
}
END_TEST

/* Its head would make the channel use a seq twice. */
START_TEST(a_slow_reader_cannot_bring_back_an_evicted_head)
{
    enum { OTHER_CHANNELS = 8 };
    struct rig rig = {.cache_channels = 2};
    uint32_t number = 0;
    open_with_secret(&rig);
    struct view slow = open_view(&rig, "room");
    rig_fill(&rig, "room", 1);
    for (int i = 0; i < OTHER_CHANNELS; i++)
        rig_fill(&rig, rig_next_channel(&rig, rig_slot(channel_of("room")), "other", &number), 1);
    ck_assert(!is_cached(&rig, "room", "secret"));

    ck_assert_uint_eq(read_and_close(&rig, &slow).last_seq, 3);
    ck_assert_uint_eq(rig_append(&rig, "room", message_of("next", "")).seq, 5);
    rig_close(&rig);
}
END_TEST

static const char *const busy_rooms[] = {"a", "b", "c", "d", "e", "f"};

struct busy_reader {
    struct msg *msg;
    atomic_bool *is_done;
    struct rng rng;
    const char *difference;
};

static void *compare_until_done(void *arg)
{
    struct busy_reader *reader = arg;
    while (reader->difference == NULL && !atomic_load(reader->is_done)) {
        struct channel channel = channel_of(busy_rooms[rng_below(&reader->rng, ARRAY_LEN(busy_rooms))]);
        struct view view;
        if (view_open_slot(reader->msg, rig_slot(channel), &view, NULL) != OK) {
            reader->difference = "the applied index, which cannot be read";
            break;
        }
        reader->difference = cached_compare(&view, channel, &reader->rng).difference;
        view_close(&view);
    }
    return NULL;
}

START_TEST(readers_in_other_threads_get_what_the_rows_have)
{
    enum { COMMANDS = 3000 };
    struct rig rig = {.cache_channels = 3, .flush_each = true};
    struct rng rng = rng_of(1);
    uint64_t last_seqs[ARRAY_LEN(busy_rooms)] = {0};
    atomic_bool is_done = false;
    rig_open_rocks(&rig);
    struct busy_reader readers[] = {{rig.msg, &is_done, rng_of(2), NULL}, {rig.msg, &is_done, rng_of(3), NULL}};
    pthread_t threads[ARRAY_LEN(readers)];
    for (size_t i = 0; i < ARRAY_LEN(readers); i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, compare_until_done, &readers[i]), 0);

    for (int i = 0; i < COMMANDS; i++) {
        uint64_t room = rng_below(&rng, ARRAY_LEN(busy_rooms)), kind = rng_below(&rng, 8);
        uint64_t seq = last_seqs[room] - MIN(last_seqs[room], rng_below(&rng, PAGE));
        if (kind == 0 && seq > 0)
            (void)rig_delete(&rig, busy_rooms[room], seq, seq);
        else if (kind == 1 && seq > 0)
            (void)rig_edit(&rig, busy_rooms[room], seq, 1, "edited");
        else
            ck_assert_uint_eq(rig_append(&rig, busy_rooms[room], message_of("text", "")).seq, ++last_seqs[room]);
        rig_clear(&rig);
    }

    atomic_store(&is_done, true);
    for (size_t i = 0; i < ARRAY_LEN(readers); i++) {
        ck_assert_int_eq(pthread_join(threads[i], NULL), 0);
        ck_assert_msg(readers[i].difference == NULL, "the cache and the rows differ in %s", readers[i].difference);
    }
    rig_close(&rig);
}
END_TEST

Suite *suite_cache(void)
{
    return UNIT_SUITE("cache", 60, writes_and_reads_fill_the_cache, the_cache_stays_within_its_limit,
                      a_delete_takes_the_text_out_of_the_cache, an_edit_takes_the_old_text_out_of_the_cache,
                      a_read_puts_an_edited_text_into_the_cache, a_removed_replica_leaves_nothing_in_the_cache,
                      a_slow_reader_cannot_bring_back_a_deleted_message,
                      a_slow_reader_cannot_bring_back_an_evicted_head, readers_in_other_threads_get_what_the_rows_have);
}
