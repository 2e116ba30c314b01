/* SPDX-License-Identifier: Apache-2.0 */
/* Measures catch-ups: the speed of a full copy in MB/s, and the size and time of a delta of 1 %
 * compared with it. Sender and sink run in one thread and exchange real frames. Set
 * INSTALL_MESSAGES=1000000 for a real measurement (default: a short one). Times are CPU times of
 * the thread. Only sizes are asserted. */
#include "transfer.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/alloc.h"
#include "unit.h"

Suite *suite_install_speed(void);

enum { SLOT = 0, CHANNELS = 1000, NAME_BYTES = 24, PAYLOAD_BYTES = 1024, BATCH = 100, FLUSH_EVERY = 10000 };
enum { DEFAULT_MESSAGES = 50000, MEMORY_MESSAGES_MAX = 200000 };

static double cpu_seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec * 1e-9;
}

static uint32_t whole_batches(uint32_t messages)
{
    return messages / BATCH * BATCH;
}

static uint32_t messages_wanted(bool rocks)
{
    const char *text = getenv("INSTALL_MESSAGES");
    uint32_t count = whole_batches(text != NULL ? (uint32_t)strtoul(text, NULL, 10) : DEFAULT_MESSAGES);
    return rocks ? count : MIN(count, (uint32_t)MEMORY_MESSAGES_MAX);
}

static void find_channels_of_slot(char names[CHANNELS][NAME_BYTES])
{
    for (uint32_t number = 0, found = 0; found < CHANNELS; number++) {
        snprintf(names[found], NAME_BYTES, "channel-%u", number);
        if (rig_slot(channel_of(names[found])) == SLOT)
            found++;
    }
}

/* Sends messages with random letters, and with the client_msg_no "n<first>" and the following ones. */
static void fill(struct pair *pair, uint32_t first, uint32_t count, bool both)
{
    enum { CHANNEL_STRIDE = 7 }; /* spreads few batches over the channels */
    char names[CHANNELS][NAME_BYTES];
    find_channels_of_slot(names);

    char payload[PAYLOAD_BYTES + 1] = "";
    struct rng rng = rng_of(first + 1);
    for (size_t i = 0; i < PAYLOAD_BYTES; i++)
        payload[i] = (char)rng_between(&rng, 'a', 'z');

    for (uint32_t i = first; i < first + count; i += BATCH) {
        char numbers[BATCH][16];
        struct message_body messages[BATCH];
        for (uint32_t j = 0; j < BATCH; j++) {
            snprintf(numbers[j], sizeof(numbers[j]), "n%u", i + j);
            memcpy(payload, numbers[j], strlen(numbers[j]));
            messages[j] = message_of(payload, numbers[j]);
        }

        struct command_part part = {.channel = channel_of(names[i / BATCH * CHANNEL_STRIDE % CHANNELS]),
                                    .messages = messages,
                                    .messages_count = BATCH};
        pair_apply(pair, SLOT, &(struct command){.kind = COMMAND_APPEND, .append = {&part, 1}}, both);
        if (i % FLUSH_EVERY == 0) {
            rig_flush(&pair->leader);
            rig_flush(&pair->follower);
        }
    }

    rig_sync(&pair->leader);
    rig_sync(&pair->follower);
}

static uint64_t estimate_delta_bytes(struct pair *pair)
{
    struct msg_install_sender *sender;
    struct msg_install_sender_estimate estimate;
    ck_assert_ok(msg_install_sender_open(pair->leader.msg, SLOT, &sender, why));

    double begin = cpu_seconds();
    ck_assert_ok(msg_install_sender_estimate(sender, pair->follower.index[SLOT], &estimate, why));
    printf("install: estimate of %d channels: %.1f ms\n", CHANNELS, (cpu_seconds() - begin) * 1e3);

    msg_install_sender_close(sender);
    return estimate.delta_bytes;
}

struct cost {
    uint64_t bytes;
    double seconds;
};

static struct cost measure_install(struct pair *pair, enum msg_install_kind kind, uint64_t base)
{
    struct transfer transfer;
    double begin = cpu_seconds(), sender_seconds = 0;
    transfer_begin(&transfer, pair, SLOT, kind, base, DEFAULT_CHUNK_LIMIT);
    while (!transfer.done) {
        struct chunk chunk;
        double chunk_begin = cpu_seconds();
        transfer_make(&transfer, &chunk);
        sender_seconds += cpu_seconds() - chunk_begin;
        ck_assert_ok(msg_sink_rows(transfer.sink, &chunk.rows, why));
    }
    transfer_finish(&transfer);
    struct cost cost = {.bytes = transfer.bytes, .seconds = cpu_seconds() - begin};

    double megabytes = (double)cost.bytes * 1e-6;
    printf("install: %s %s: %.1f MB in %.3f s: %.0f MB/s; sender %.3f s, sink %.3f s\n",
           pair->rocks ? "rocksdb" : "memory", kind == MSG_INSTALL_FULL ? "full" : "delta", megabytes, cost.seconds,
           megabytes / cost.seconds, sender_seconds, cost.seconds - sender_seconds);
    fflush(stdout);

    /* Compare recomputed digests, because comparing dumps of so many rows would take too long. */
    struct hash128 digest = rig_check(&pair->leader, SLOT);
    ck_assert(hash128_is_equal(digest, rig_check(&pair->follower, SLOT)));
    return cost;
}

START_TEST(delta_costs_what_was_missed)
{
    enum { BYTES_PER_MILLE_MAX = 15 };
    struct pair pair;
    pair_open(&pair, /* seed */ 1, _i == STORES_ON_ROCKSDB);

    /* The follower misses one message in a hundred. */
    uint32_t count = messages_wanted(pair.rocks), missed = whole_batches(count / 100);
    fill(&pair, /* first */ 0, count - missed, TO_BOTH);
    fill(&pair, /* first */ count, missed, TO_LEADER);

    uint64_t estimated_bytes = estimate_delta_bytes(&pair);
    struct cost delta = measure_install(&pair, MSG_INSTALL_DELTA, pair.follower.index[SLOT]);
    struct cost full = measure_install(&pair, MSG_INSTALL_FULL, WITHOUT_BASE);

    double time_percent = delta.seconds / full.seconds * 100;
    printf("install: delta of 1 %%: %.2f %% of the bytes, %.2f %% of the time\n",
           (double)delta.bytes / (double)full.bytes * 100, time_percent);
    ck_assert_uint_le(delta.bytes * 1000, full.bytes * BYTES_PER_MILLE_MAX);

    /* The estimate is right within a factor of two. */
    ck_assert_uint_gt(estimated_bytes, delta.bytes / 2);
    ck_assert_uint_lt(estimated_bytes, delta.bytes * 2);
    pair_close(&pair);
}
END_TEST

Suite *suite_install_speed(void)
{
    Suite *suite = suite_create("install_speed");
    TCase *both = tcase_create("both engines");
    tcase_set_timeout(both, 900);
    tcase_add_loop_test(both, delta_costs_what_was_missed, STORES_IN_MEMORY, STORES_ON_ROCKSDB + 1);
    suite_add_tcase(suite, both);
    return suite;
}
