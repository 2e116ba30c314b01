/* SPDX-License-Identifier: Apache-2.0 */
/* Limits of channels by number, size and age, also with clocks that jump. */
#include <stdio.h>

#include "helpers.h"
#include "memdisk_internal.h"
#include "msg/retention.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "sys/log.h"

Suite *suite_retention(void);

enum { MINUTE_MS = 60000, DAY_MS = 24 * 3600 * 1000 };

static void limit_channel(struct world *world, node_id id, const char *name, uint64_t age_ms, uint64_t messages,
                          uint64_t bytes)
{
    struct command command = {
        .kind = COMMAND_SET_RETENTION,
        .set_retention = {.channel = test_channel(name), .limits.own = {age_ms, messages, bytes}}};
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, 0, command_encode(&command), 1000), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
}

static void set_limits(struct world *world, node_id id, uint64_t age_ms, uint64_t messages, uint64_t bytes)
{
    limit_channel(world, id, "c", age_ms, messages, bytes);
}

static void send_to(struct world *world, node_id id, const char *name, int count)
{
    for (int i = 0; i < count; i++) {
        struct test_call call;
        ck_assert_int_eq(test_call_command(world, id, &call, 0, test_append(name, "x", NULL), 1000), OK);
        test_wait(world, &call, 1000);
        ck_assert_int_eq(call.call.err, OK);
        test_call_done(&call);
    }
}

static void delete_seqs(struct world *world, node_id id, uint64_t start, uint64_t end)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, 0, test_delete("c", start, end), 1000), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
}

static struct msg_channel channel_of(struct world *world, node_id id, struct arena *arena)
{
    struct msg_query query = {.kind = MSG_QUERY_CHANNEL, .channel = test_channel("c")};
    struct msg_answer answer;
    ck_assert_int_eq(node_ask(world_node(world, id), &query, arena, &answer, NULL), OK);
    return answer.channel;
}

START_TEST(a_channel_keeps_its_newest_messages)
{
    struct world *world = test_world(1, NULL);
    struct arena arena;
    arena_init(&arena);
    set_limits(world, 1, 0, 10, 0);
    for (int i = 0; i < 25; i++)
        (void)test_send(world, 1, "x");
    delete_seqs(world, 1, 18, 20); /* deleted messages do not count */
    world_run(world, 15000);
    struct msg_channel channel = channel_of(world, 1, &arena);
    ck_assert_uint_eq(channel.message_count, 10);
    ck_assert_uint_eq(channel.first_seq, 13);
    ck_assert_uint_eq(channel.last_seq, 25);
    /* Retention writes one ordinary delete to the log. */
    struct channel name = test_channel("c");
    struct msg_query query = {.kind = MSG_QUERY_DELETES, .deletes = {.channel = &name, .limit = 10}};
    struct msg_answer answer;
    world_run(world, 60000);
    ck_assert_int_eq(node_ask(world_node(world, 1), &query, &arena, &answer, NULL), OK);
    ck_assert_uint_eq(answer.deletes.count, 2);
    ck_assert(bytes_is_equal(answer.deletes.records[1].origin.operator_name, bytes_of_string("retention")));
    ck_assert(bytes_is_equal(answer.deletes.records[1].origin.reason, bytes_of_string("max_messages")));
    ck_assert_uint_eq(answer.deletes.records[1].ranges[0].end, 12);
    set_limits(world, 1, 0, 0, 0);
    for (int i = 0; i < 10; i++)
        (void)test_send(world, 1, "x");
    world_run(world, 30000);
    ck_assert_uint_eq(test_count(world, 1), 20);
    arena_done(&arena);
    world_free(world);
}
END_TEST

/* Compares with a list of sizes: deletes as few of the oldest messages as necessary. */
START_TEST(a_channel_keeps_messages_up_to_a_size)
{
    for (uint64_t seed = 1; seed <= unit_rounds(20); seed++) {
        struct world *world = test_world(1, NULL);
        struct rng rng;
        struct arena arena;
        arena_init(&arena);
        rng = (struct rng){seed};
        uint64_t sizes[41] = {0}, total = 0;
        char text[200];
        memset(text, 'x', sizeof(text));
        for (int i = 1; i <= 40; i++) {
            sizes[i] = 1 + rng_next(&rng) % 150;
            text[sizes[i]] = '\0';
            (void)test_send(world, 1, text);
            text[sizes[i]] = 'x';
        }
        for (int i = 0; i < 4; i++) {
            uint64_t start = 1 + rng_next(&rng) % 36, end = start + rng_next(&rng) % 5;
            delete_seqs(world, 1, start, end);
            for (uint64_t seq = start; seq <= end; seq++)
                sizes[seq] = 0;
        }
        for (int i = 1; i <= 40; i++)
            total += sizes[i];
        uint64_t max = 1 + rng_next(&rng) % total, first = 1;
        set_limits(world, 1, 0, 0, max);
        if (total > max + max / 64)
            for (; total > max; first++)
                total -= sizes[first];
        while (first <= 40 && sizes[first] == 0)
            first++;
        world_run(world, 15000);
        struct msg_channel channel = channel_of(world, 1, &arena);
        ck_assert_msg(channel.bytes == total, "seed %llu", (unsigned long long)seed);
        ck_assert_uint_eq(channel.first_seq, first > 40 ? 0 : first);
        arena_done(&arena);
        world_free(world);
    }
}
END_TEST

START_TEST(a_channel_keeps_messages_up_to_an_age)
{
    struct world *world = test_world(1, NULL);
    set_limits(world, 1, 2 * MINUTE_MS, 0, 0);
    for (int i = 0; i < 4; i++) {
        (void)test_send(world, 1, "x");
        world_run(world, MINUTE_MS / 2);
    }
    ck_assert_uint_eq(test_count(world, 1), 4); /* 120, 90, 60, 30 s old */
    world_run(world, 4000);
    ck_assert_uint_eq(test_count(world, 1), 3);
    world_run(world, 100000);
    ck_assert_uint_eq(test_count(world, 1), 0);
    world_free(world);
}
END_TEST

/* The leader's clock jumps ten days ahead. No message is deleted before its time has really
 * passed. */
START_TEST(a_clock_that_jumps_deletes_nothing)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    set_limits(world, leader, 5 * MINUTE_MS, 0, 0);
    for (int i = 0; i < 30; i++)
        (void)test_send(world, leader, "x");
    world_run(world, 25000);
    world->machines[leader].wall_shift_ms += (int64_t)10 * DAY_MS;
    world_run(world, 2 * MINUTE_MS);
    for (node_id id = 1; id <= 3; id++)
        ck_assert_uint_eq(test_count(world, id), 30);
    /* The clock jumps back. Messages are still deleted only when they are old enough. */
    world->machines[leader].wall_shift_ms += (int64_t)-10 * DAY_MS;
    world_run(world, 2 * MINUTE_MS);
    ck_assert_uint_eq(test_count(world, leader), 30);
    world_run(world, MINUTE_MS);
    for (node_id id = 1; id <= 3; id++) {
        ck_assert_uint_eq(test_count(world, id), 0);
        ck_assert(hash128_is_equal(test_state(world, id).digest, test_state(world, 1).digest));
    }
    world_free(world);
}
END_TEST

START_TEST(many_channels_expire_within_seconds)
{
    enum { CHANNELS = 1000 };
    node_id leader;
    struct world *world = test_world(3, &leader);
    for (int i = 0; i < CHANNELS; i++) {
        char name[16];
        snprintf(name, sizeof(name), "b%d", i);
        limit_channel(world, leader, name, 1000, 0, 0);
        send_to(world, leader, name, 1);
    }
    set_limits(world, leader, 1000, 0, 0); /* the last channel */
    for (uint64_t round = 1; round <= 2; round++) {
        (void)test_send(world, leader, "x");
        world_run(world, 13000);
        ck_assert_uint_eq(test_count(world, leader), 0);
        ck_assert_uint_eq(test_state(world, leader).delete_log_count, CHANNELS + round);
    }
    world_free(world);
}
END_TEST

/* The last message of "a" cannot be read. The delete in "b" would need damaged rows, and stop the slot. */
START_TEST(damaged_channels_do_not_stop_the_expiry_of_others)
{
    struct world *world = test_world(1, NULL);
    limit_channel(world, 1, "a", 0, 2, 0);
    limit_channel(world, 1, "b", 0, 3, 0);
    set_limits(world, 1, 0, 2, 0);
    world_run(world, 2000);
    send_to(world, 1, "a", 5);
    send_to(world, 1, "b", 5);
    send_to(world, 1, "c", 5);
    world_stop(world, 1);                     /* a cached head would spare the check the last message */
    static const uint64_t rows[] = {4, 6, 7}; /* a 5, b 2, b 3 */
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        ck_assert(memdisk_flip(world->machines[1].disk, STORE_MESSAGES, rows[i], 12));
    test_start(world, 1);
    world_run(world, 15000);
    ck_assert_uint_eq(test_count(world, 1), 2);
    ck_assert_uint_eq(test_send(world, 1, "x"), 6);
    struct node_alarm alarm;
    ck_assert(test_alarm(world, 1, NODE_ALARM_CORRUPT, &alarm));
    world_free(world);
}
END_TEST

/* Plans the delete that the limits of "c" ask for. Before it is applied, `sends` messages are sent, and the newest one is
 * deleted. Returns the number of messages in the end. */
static uint32_t count_after_a_race(uint64_t age_ms, uint64_t messages, int sends)
{
    struct world *world = test_world(1, NULL);
    struct msg_expired found;
    struct arena arena;
    arena_init(&arena);
    world->machines[1].is_background_stalled = true;
    set_limits(world, 1, age_ms, messages, 0);
    send_to(world, 1, "c", 5);
    world_run(world, 5000);
    const struct msg_expired_query query = {.now_ms = world_true_ms(world), .scans = true};
    ck_assert_int_eq(msg_find_expired(node_msg(world_node(world, 1)), &query, &arena, &found, NULL), OK);
    ck_assert_uint_eq(found.count, 1);
    send_to(world, 1, "c", sends);
    delete_seqs(world, 1, 5 + (uint64_t)sends, 5 + (uint64_t)sends);
    struct command command = found.channels[0].commands[0];
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, command_encode(&command), 1000), OK);
    test_wait(world, &call, 1000);
    test_call_done(&call);
    uint32_t count = test_count(world, 1);
    arena_done(&arena);
    world_free(world);
    return count;
}

START_TEST(other_deletes_void_an_expiry_only_if_it_would_delete_too_much)
{
    ck_assert_uint_eq(count_after_a_race(1000, 0, 0), 0);
    ck_assert_uint_eq(count_after_a_race(0, 2, 1), 2);
    ck_assert_uint_eq(count_after_a_race(0, 2, 0), 4);
}
END_TEST

START_TEST(a_damaged_channel_row_does_not_stop_the_expiry_of_others)
{
    struct world *world = test_world(1, NULL);
    send_to(world, 1, "a", 1);
    set_limits(world, 1, 0, 2, 0);
    world_run(world, 2000);
    send_to(world, 1, "c", 5);
    ck_assert(memdisk_flip(world->machines[1].disk, STORE_CHANNELS, 0, 12));
    world_run(world, 15000);
    ck_assert_uint_eq(test_count(world, 1), 2);
    world_free(world);
}
END_TEST

static void set_rule(struct world *world, node_id id, struct retention limits)
{
    const struct retention_rule rule = {.name = bytes_of_string("all"), .limits = limits};
    const struct command command = {.kind = COMMAND_RULES, .rules.rules = {.revision = 1, .items = &rule, .count = 1}};
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, 0, command_encode(&command), 1000), OK);
    test_wait(world, &call, 1000);
    ck_assert(call.call.err == OK && call.call.result->has_set_rules);
    test_call_done(&call);
}

/* Channels expire after two hours, beyond the schedule. Returns the reads of the first 30 minutes. */
static uint64_t reads_while_nothing_is_due(int channels)
{
    struct world *world = test_world(1, NULL);
    set_rule(world, 1, (struct retention){.max_age_ms = 120 * MINUTE_MS});
    for (int i = 0; i < channels; i++) {
        char name[16];
        snprintf(name, sizeof(name), "b%d", i);
        send_to(world, 1, name, 1);
    }
    world_run(world, 5000);
    memdisk_set_cache(world->machines[1].disk, UINT32_MAX, 0); /* it counts them */
    world_run(world, 30 * MINUTE_MS);
    uint64_t reads = world->machines[1].disk->reads;
    world_run(world, 90 * MINUTE_MS - 6000);
    ck_assert_uint_eq(test_state(world, 1).delete_log_count, 0);
    world_run(world, 6000);
    ck_assert_uint_eq(test_state(world, 1).delete_log_count, channels);
    world_free(world);
    return reads;
}

START_TEST(channels_cost_nothing_until_they_are_due)
{
    uint64_t few = reads_while_nothing_is_due(1);
    ck_assert_uint_gt(few, 0);
    ck_assert_uint_le(reads_while_nothing_is_due(600), few + 100);
}
END_TEST

START_TEST(scans_find_the_channels_that_do_not_fit_into_the_schedule)
{
    struct world *world = test_world(1, NULL);
    world_node(world, 1)->options.buffer_bytes = 2000; /* for 16 channels */
    set_rule(world, 1, (struct retention){.max_age_ms = MINUTE_MS});
    for (int i = 0; i < 100; i++) {
        char name[16];
        snprintf(name, sizeof(name), "b%d", i);
        send_to(world, 1, name, 1);
        world_run(world, 50);
    }

    world_run(world, 2 * MINUTE_MS);
    ck_assert_uint_eq(test_state(world, 1).delete_log_count, 100);
    world_free(world);
}
END_TEST

START_TEST(an_idle_channel_keeps_its_name)
{
    struct world *world = test_world(1, NULL);
    set_rule(world, 1, (struct retention){.max_idle_ms = 10000});
    for (int i = 0; i < 2; i++) {
        (void)test_send(world, 1, "x");
        world_run(world, MINUTE_MS);
        ck_assert_uint_eq(test_count(world, 1), 0);
        ck_assert_uint_eq(test_state(world, 1).channels_count, 1);
    }
    world_free(world);
}
END_TEST

static void send_with_ttl(struct world *world, uint32_t count, uint32_t ttl_s)
{
    static struct message_body messages[2000];
    for (uint32_t i = 0; i < count; i++)
        messages[i] = (struct message_body){.payload = bytes_of_string("x"), .expire_s = ttl_s};
    const struct command_part part = {.channel = test_channel("c"), .messages = messages, .messages_count = count};
    const struct command command = {.kind = COMMAND_APPEND, .append = {&part, 1}};
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, command_encode(&command), 1000), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
}

/* The world has no delays, so the sends are made while a delete is under way. */
START_TEST(a_busy_channel_has_one_delete_a_second)
{
    for (uint32_t ttl_s = 0; ttl_s <= 1; ttl_s++) {
        struct world *world = test_world(1, NULL);
        set_limits(world, 1, 0, ttl_s == 0 ? 5 : 0, 0);
        world->machines[1].is_background_stalled = true;
        uint64_t began_ms = world_true_ms(world);
        while (world_true_ms(world) < began_ms + 10000) {
            send_with_ttl(world, 1, ttl_s);
            world_run(world, 50);
            (void)machine_background(&world->machines[1]);
        }
        ck_assert_uint_ge(test_state(world, 1).delete_log_count, 3);
        ck_assert_uint_le(test_state(world, 1).delete_log_count, 10);
        world->machines[1].is_background_stalled = false;
        world_free(world);
    }
}
END_TEST

/* Each step comes in time, but does only a part. */
START_TEST(a_backlog_in_one_channel_is_overdue)
{
    struct world *world = test_world(1, NULL);
    struct node_metrics metrics;
    for (int i = 0; i < 3; i++)
        send_with_ttl(world, 2000, 5);
    world_run(world, 2000);
    world->machines[1].is_background_stalled = true;
    for (int i = 0; i < 5; i++) {
        world_run(world, 20000);
        (void)machine_background(&world->machines[1]);
    }
    world_run(world, 2000);
    node_get_metrics(world_node(world, 1), &metrics);
    ck_assert_uint_gt(test_count(world, 1), 0);
    ck_assert_int_gt(metrics.overdue[NODE_WORK_EXPIRY].ms, 0);
    world->machines[1].is_background_stalled = false;
    world_free(world);
}
END_TEST

START_TEST(late_expiry_is_overdue)
{
    struct world *world = test_world(1, NULL);
    struct node_metrics metrics;
    set_rule(world, 1, (struct retention){.max_age_ms = 10000});
    (void)test_send(world, 1, "x");
    world_run(world, 3000);
    for (int is_stalled = 1; is_stalled >= 0; is_stalled--) {
        world->machines[1].is_background_stalled = is_stalled;
        world_run(world, 80000);
        node_get_metrics(world_node(world, 1), &metrics);
        ck_assert_int_eq(metrics.overdue[NODE_WORK_EXPIRY].ms > 0, is_stalled);
    }
    world_free(world);
}
END_TEST

/* ---- a full delete log ----------------------------------------------------------------------- */
enum { KEPT_RECORDS = 10 };

/* Sends a message to each of some channels that keep only one, and waits until the earlier ones have expired. */
static void expire_in_channels(struct world *world, node_id leader, int channels)
{
    for (int i = 0; i < channels; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "room-%d", i);
        send_to(world, leader, name, 1);
    }
    world_run(world, 10000);
}

static void limit_delete_log(struct world *world, node_id nodes)
{
    for (node_id id = 1; id <= nodes; id++)
        world_node(world, id)->options.delete_log_max_records = KEPT_RECORDS;
}

/* Returns the rows that the node's iterators visit in the next minute. */
static uint64_t steps_of_a_minute(struct world *world, node_id id)
{
    uint64_t before = memdisk_steps(world->machines[id].disk);
    world_run(world, MINUTE_MS);
    return memdisk_steps(world->machines[id].disk) - before;
}

START_TEST(the_loop_does_not_pass_removed_delete_records)
{
    enum { NODES = 3, EXPIRIES = 1000, HOUR_MS = 60 * MINUTE_MS };
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    for (node_id id = 1; id <= NODES; id++)
        world_node(world, id)->options.erase_deadline_ms = 2 * NODE_SECOND_MS;

    /* The delete log has many records of expiries, that of a requested delete, and some more of expiries. */
    set_rule(world, leader, (struct retention){.max_messages = 1});
    expire_in_channels(world, leader, EXPIRIES);
    expire_in_channels(world, leader, EXPIRIES);
    send_to(world, leader, "c", /* count */ 1);
    delete_seqs(world, leader, 1, 1);
    expire_in_channels(world, leader, 2 * KEPT_RECORDS);
    world_run(world, MINUTE_MS); /* until all is purged */

    /* A limit removes the old expiries, but not the requested delete. Open snapshots keep their tombstones, as RocksDB
     * does until a compaction. */
    struct store_snapshot *pins[NODES + 1];
    for (node_id id = 1; id <= NODES; id++)
        pins[id] = store_snapshot_new(world->machines[id].store);
    limit_delete_log(world, NODES);
    world_run(world, MINUTE_MS);
    ck_assert_uint_eq(test_state(world, leader).delete_log_count, KEPT_RECORDS + 1);
    ck_assert_uint_lt(steps_of_a_minute(world, leader), EXPIRIES);

    /* A new leader has to pass the tombstones. It leaves that to a background task, and reports if that hangs. */
    node_id next = node_after(leader, NODES);
    world->machines[next].is_background_stalled = true;
    struct test_call call;
    ck_assert_int_eq(test_call_transfer(world, leader, &call, /* slot */ 0, next, TEST_QUICK_MS), OK);
    test_wait_ok(world, &call, TEST_QUICK_MS);
    test_call_done(&call);
    ck_assert_uint_lt(steps_of_a_minute(world, next), EXPIRIES);
    world_run(world, HOUR_MS);
    ck_assert_uint_gt(test_metrics(world, next).overdue[NODE_WORK_DELETE_LOG].ms, 0);

    /* It passes them only once. */
    world->machines[next].is_background_stalled = false;
    world_run(world, MINUTE_MS);
    ck_assert_uint_lt(steps_of_a_minute(world, next), EXPIRIES);

    /* The remaining records still go when they are old. */
    world_node(world, next)->options.delete_log_retention_ms = MINUTE_MS;
    world_run(world, MINUTE_MS);
    ck_assert_uint_eq(test_state(world, next).delete_log_count, 0);

    for (node_id id = 1; id <= NODES; id++)
        store_snapshot_free(world->machines[id].store, pins[id]);
    world_free(world);
}
END_TEST

/* Dropped records do not make a purge come early either. */
START_TEST(retention_with_a_full_delete_log_is_not_logged)
{
    enum { NODES = 3, ROUNDS = 30, CHANNELS = 20 };
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    limit_delete_log(world, NODES);
    set_rule(world, leader, (struct retention){.max_messages = 1});
    expire_in_channels(world, leader, CHANNELS);

    FILE *file = tmpfile();
    ck_assert_ptr_nonnull(file);
    log_set_fd(fileno(file));
    log_set(LOG_LEVEL_INFO, LOG_FORMAT_TEXT);

    /* Each round makes more records than the delete log keeps. */
    for (int round = 0; round < ROUNDS; round++)
        expire_in_channels(world, leader, CHANNELS);
    world_run(world, NODE_COLLECT_INTERVAL_MS);
    log_set_fd(STDERR_FILENO);
    ck_assert_uint_eq(test_state(world, leader).delete_log_count, KEPT_RECORDS);

    /* No node has logged a line. */
    char line[1024];
    rewind(file);
    ck_assert_msg(fgets(line, sizeof(line), file) == NULL, "%s", line);
    ck_assert_int_eq(fclose(file), 0);
    world_free(world);
}
END_TEST

Suite *suite_retention(void)
{
    return UNIT_SUITE("retention", 120, a_channel_keeps_its_newest_messages, a_channel_keeps_messages_up_to_a_size,
                      a_channel_keeps_messages_up_to_an_age, a_clock_that_jumps_deletes_nothing,
                      many_channels_expire_within_seconds, damaged_channels_do_not_stop_the_expiry_of_others,
                      other_deletes_void_an_expiry_only_if_it_would_delete_too_much,
                      a_damaged_channel_row_does_not_stop_the_expiry_of_others,
                      channels_cost_nothing_until_they_are_due, an_idle_channel_keeps_its_name, late_expiry_is_overdue,
                      a_busy_channel_has_one_delete_a_second, a_backlog_in_one_channel_is_overdue,
                      the_loop_does_not_pass_removed_delete_records, retention_with_a_full_delete_log_is_not_logged,
                      scans_find_the_channels_that_do_not_fit_into_the_schedule);
}
