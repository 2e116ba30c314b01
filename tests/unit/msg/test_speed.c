/* SPDX-License-Identifier: Apache-2.0 */
/* Measures the speed of commands and pages on RocksDB. Prints times and asserts only results and ratios,
 * because machines differ. Times are CPU times of the single thread. Set SPEED_MESSAGES=1000000
 * for a real measurement (default: a short one). */
#include "rig.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/alloc.h"
#include "unit.h"

Suite *suite_speed(void);

#define ROOM "room"

static double cpu_seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec * 1e-9;
}

static double cpu_us_since(double begin_seconds)
{
    return (cpu_seconds() - begin_seconds) * 1e6;
}

/* ---- appends --------------------------------------------------------------------------------------- */
enum { DEFAULT_MESSAGES = 20000, CHANNELS = 100, PAYLOAD_BYTES = 128, FLUSH_EVERY = 500 };

static uint32_t messages_wanted(void)
{
    const char *text = getenv("SPEED_MESSAGES");
    return text != NULL ? (uint32_t)strtoul(text, NULL, 10) : DEFAULT_MESSAGES;
}

struct encoded_append {
    uint32_t slot;
    struct blob *command;
};

static struct encoded_append encode_append(uint32_t number, bool has_client_msg_no)
{
    char name[16], client_msg_no[16], payload[PAYLOAD_BYTES + 1] = "";
    snprintf(name, sizeof(name), "channel-%u", number % CHANNELS);
    snprintf(client_msg_no, sizeof(client_msg_no), "n%u", number);
    memset(payload, 'p', PAYLOAD_BYTES);

    struct message_body message = message_of(payload, has_client_msg_no ? client_msg_no : NULL);
    struct command_part part = {.channel = channel_of(name), .messages = &message, .messages_count = 1};
    struct command command = {.kind = COMMAND_APPEND, .time_ms = 1000 + number, .append = {&part, 1}};
    return (struct encoded_append){rig_slot(part.channel), command_encode(&command)};
}

static void measure_appends(bool has_client_msg_no)
{
    struct rig rig = {0};
    rig_open_rocks(&rig);

    /* Encoding is not part of the measurement. */
    uint32_t count = messages_wanted();
    struct encoded_append *appends = alloc_array(count, sizeof(*appends));
    for (uint32_t i = 0; i < count; i++)
        appends[i] = encode_append(i, has_client_msg_no);

    double begin = cpu_seconds();
    for (uint32_t i = 0; i < count; i++) {
        uint32_t slot = appends[i].slot;
        ck_assert_ok(msg_apply(rig.msg, slot, ++rig.index[slot], /* term */ 1, blob_bytes(appends[i].command),
                               /* ret_result */ NULL, why));
        if ((i + 1) % FLUSH_EVERY == 0)
            rig_flush(&rig);
    }
    rig_flush(&rig);
    printf("speed: %u single appends %s client_msg_no: %.0f/s\n", count, has_client_msg_no ? "with" : "without",
           count / (cpu_seconds() - begin));

    ck_assert_uint_eq(rig.index[0] + rig.index[1], count);
    for (uint32_t i = 0; i < count; i++)
        blob_unref(appends[i].command);
    free(appends);
    rig_close(&rig);
}

START_TEST(speed_of_appends_without_client_msg_no)
{
    measure_appends(/* has_client_msg_no */ false);
}
END_TEST

START_TEST(speed_of_appends_with_client_msg_no)
{
    measure_appends(/* has_client_msg_no */ true);
}
END_TEST

/* ---- pages ----------------------------------------------------------------------------------------- */
enum { PAGED_MESSAGES = 20000, PAGE_MESSAGES = 100 };

/* Reads pages at random seqs, far enough from the ends of the channel to be full. Returns the time of one. */
static double page_us(struct rig *rig, struct rng *rng, bool descending)
{
    enum { PAGES = 2000, MARGIN = 10 * PAGE_MESSAGES, LAST_START = PAGED_MESSAGES - 2 * MARGIN, OPEN_END = 0 };
    double begin = cpu_seconds();
    for (int i = 0; i < PAGES; i++) {
        uint64_t from = descending ? OPEN_END : rng_between(rng, 1, LAST_START);
        uint64_t to = descending ? rng_between(rng, MARGIN, LAST_START) : OPEN_END;
        rig_clear(rig);
        struct msg_page page = rig_page(rig, ROOM, from, to, PAGE_MESSAGES, descending);
        ck_assert_uint_eq(page.messages_count, PAGE_MESSAGES);
    }
    return cpu_us_since(begin) / PAGES;
}

static void measure_pages(struct rig *rig, const char *situation)
{
    struct rng rng = rng_of(3);
    rig_flush(rig);
    printf("speed: a page of %d, up, %s: %.1f us\n", PAGE_MESSAGES, situation,
           page_us(rig, &rng, /* descending */ false));
    printf("speed: a page of %d, down, %s: %.1f us\n", PAGE_MESSAGES, situation,
           page_us(rig, &rng, /* descending */ true));
}

START_TEST(speed_of_pages_before_and_after_deletes)
{
    enum { DELETE_EVERY = 50, DELETE_LENGTH = 10 };
    struct rig rig = {0};
    rig_open_rocks(&rig);
    rig_fill(&rig, ROOM, PAGED_MESSAGES);
    measure_pages(&rig, "nothing deleted");

    for (uint64_t seq = PAGE_MESSAGES; seq < PAGED_MESSAGES - 10 * PAGE_MESSAGES; seq += DELETE_EVERY)
        rig_delete(&rig, ROOM, seq, seq + DELETE_LENGTH - 1);
    measure_pages(&rig, "with deletes");
    rig_close(&rig);
}
END_TEST

/* ---- deletes --------------------------------------------------------------------------------------- */
START_TEST(speed_of_small_and_large_deletes)
{
    enum { SMALL_DELETES = 200, SPACING = 150, LARGE = 10000, MESSAGES = SMALL_DELETES * SPACING + LARGE };
    struct rig rig = {0};
    rig_open_rocks(&rig);
    rig_fill(&rig, ROOM, MESSAGES);
    rig_flush(&rig);

    double begin = cpu_seconds();
    for (uint64_t seq = 1; seq <= SMALL_DELETES * SPACING; seq += SPACING) {
        rig_delete(&rig, ROOM, seq, seq);
        rig_flush(&rig);
    }
    double small_us = cpu_us_since(begin) / SMALL_DELETES;

    begin = cpu_seconds();
    struct msg_delete_result result = rig_delete(&rig, ROOM, MESSAGES - LARGE + 1, MESSAGES);
    rig_flush(&rig);
    double large_us = cpu_us_since(begin);

    printf("speed: a delete of 1: %.1f us, of %d: %.1f us\n", small_us, LARGE, large_us);
    ck_assert_uint_eq(result.deleted_count, LARGE);
    rig_close(&rig);
}
END_TEST

/* Returns the time to read the state of a channel, as retention and the list of channels do. */
static double channel_us(struct rig *rig, const char *name)
{
    enum { READS = 50 };
    double begin = cpu_seconds();
    for (int i = 0; i < READS; i++) {
        struct msg_channel channel;
        ck_assert_ok(msg_get_channel(rig->msg, channel_of(name), (struct hiding){0}, &rig->arena, &channel, why));
    }
    return cpu_us_since(begin) / READS;
}

/* The name is valid until the next call. */
static const char *numbered_room(int number)
{
    static char name[24];
    snprintf(name, sizeof(name), "room-%04d", number);
    return name;
}

static void write_tables(struct rig *rig)
{
    rig_flush(rig);
    ck_assert_ok(store_flush(rig->store, why));
}

/* RocksDB would search for the last message through the removed rows of all channels before this one. */
START_TEST(a_deleted_channel_does_not_cost_by_the_number_of_others)
{
    enum { ROOMS = 900, MESSAGES = 100, SLOWDOWN_MAX = 15 };
    struct rig rig = {0};
    rig_open_rocks(&rig);
    rig_fill(&rig, "a", MESSAGES);
    for (int i = 0; i < ROOMS; i++)
        rig_fill(&rig, numbered_room(i), MESSAGES);
    write_tables(&rig);

    /* The older tables still have the rows of the deleted messages. */
    for (int i = 0; i < ROOMS; i++)
        rig_delete(&rig, numbered_room(i), 1, MESSAGES);
    write_tables(&rig);

    double whole_us = channel_us(&rig, "a");
    double deleted_us = channel_us(&rig, numbered_room(ROOMS - 1));
    printf("speed: a channel: %.1f us, a deleted one behind %d others: %.1f us\n", whole_us, ROOMS, deleted_us);
    ck_assert_double_lt(deleted_us, whole_us * SLOWDOWN_MAX);
    rig_close(&rig);
}
END_TEST

Suite *suite_speed(void)
{
    return UNIT_SUITE("speed", 300, speed_of_appends_without_client_msg_no, speed_of_appends_with_client_msg_no,
                      speed_of_pages_before_and_after_deletes, speed_of_small_and_large_deletes,
                      a_deleted_channel_does_not_cost_by_the_number_of_others);
}
