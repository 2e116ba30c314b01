/* SPDX-License-Identifier: Apache-2.0 */
/* A replica returns after its log entries were removed on the others: it gets a delta or a full
 * copy, also when nodes crash or links break meanwhile. */
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "helpers.h"
#include "node/catchup/catchup.h"
#include "node/checks/state.h"
#include "node/disk/disk.h"
#include "node/erasure/erasure.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "wire/chunk.h"
#include "wire/frame.h"

Suite *suite_catchup(void);

enum {
    NODES = 3,
    SLOT = 0,          /* the only one */
    KEPT_ENTRIES = 8,  /* in a short Raft log */
    SMALL_CHUNK = 3,   /* rows; an install then has many chunks */
    LARGER_CHUNK = 10, /* rows */
    LOSE_UNSYNCED = 0  /* for world_crash: a power cut */
};

/* Simulated times. */
enum {
    ONE_TICK_MS = 100,
    MINUTE_MS = 60 * 1000,
    HOUR_MS = 60 * MINUTE_MS,
    SETTLE_MS = 2 * NODE_LAZY_SYNC_MS,                      /* all replicas have applied and synced all entries */
    SHORTEN_MS = NODE_PEER_SILENT_MS + 3 * NODE_SECOND_MS,  /* the log no longer waits for a member that is down */
    OFFER_MS = NODE_SECOND_MS,                              /* a replica that has returned has begun its install */
    INSTALL_MS = 3 * NODE_CATCHUP_REFETCH_MS,               /* it has ended, even if chunks were lost */
    NEXT_INSTALL_MS = NODE_CATCHUP_IDLE_MS + 5 * OFFER_MS,  /* a session has failed, and the next one has ended */
    COMPARE_MS = (NODE_DIGEST_ROUNDS + 1) * NODE_SECOND_MS, /* the replicas have compared their digests */
    ELECTION_MS = 6000                                      /* the others have replaced a leader that is gone */
};

/* ---- lost frames ------------------------------------------------------------------------------ */

enum { ALL_CHUNKS = -1 };

/* Watches the frames of installs, and loses some. */
struct tap {
    int chunks_left;  /* number of ROWS frames that are still delivered, or ALL_CHUNKS */
    bool stops_all;   /* afterwards all frames of the session are lost, including FETCH */
    struct buf first; /* body of the first ROWS frame */
    node_id first_from;
    int seen;             /* ROWS frames, also lost ones */
    uint64_t last_number; /* of the last of them */
};

static bool tap_drop(const struct parcel *parcel, void *arg)
{
    struct tap *tap = arg;
    if (parcel->kind != PARCEL_INSTALL)
        return false;

    struct chunk chunk;
    ck_assert_int_eq(chunk_decode(parcel_body(parcel), &chunk, NULL), OK);
    bool is_rows = chunk.kind == CHUNK_ROWS;
    if (is_rows && tap->first.len == 0) {
        buf_append_bytes(&tap->first, parcel_body(parcel));
        tap->first_from = parcel->from;
    }
    if (is_rows) {
        tap->seen++;
        tap->last_number = chunk.rows.number;
    }

    if (tap->chunks_left == 0)
        return tap->stops_all || is_rows || chunk.kind == CHUNK_END;
    if (is_rows && tap->chunks_left != ALL_CHUNKS)
        tap->chunks_left--;
    return false;
}

/* ---- three nodes ------------------------------------------------------------------------------ */

struct rig {
    struct world *world;
    node_id leader; /* the first one */
    node_id peer;   /* the follower that has to catch up */
    node_id third;  /* the other follower */
    struct tap tap;
};

/* The options of nodes that keep only a few log entries. */
static struct world_options short_log(uint64_t seed)
{
    struct world_options options;
    world_options_init(&options, NODES, seed);
    options.node.log_keep_applied = options.node.log_min_keep = KEPT_ENTRIES;
    options.node.log_keep_hours = 0;
    return options;
}

static struct rig *rig_of(const struct world_options *options)
{
    struct rig *rig = alloc_zero(sizeof(*rig));
    rig->world = test_world_of(options, &rig->leader);
    rig->peer = node_after(rig->leader, NODES);
    rig->third = third_node(rig->leader, rig->peer);
    rig->tap.chunks_left = ALL_CHUNKS;
    world_drop_if(rig->world, tap_drop, &rig->tap);
    return rig;
}

struct setup {
    uint64_t seed;
    uint32_t chunk_rows; /* 0: the default */
    bool has_long_log;   /* as by default; it keeps all entries of a test */
};

static struct rig *rig_new(struct setup setup)
{
    struct world_options options = short_log(setup.seed);
    if (setup.has_long_log)
        world_options_init(&options, NODES, setup.seed);
    options.node.catchup_chunk_rows = setup.chunk_rows;
    return rig_of(&options);
}

static void rig_free(struct rig *rig)
{
    world_free(rig->world);
    buf_done(&rig->tap.first);
    free(rig);
}

static void run(struct rig *rig, uint64_t ms)
{
    world_run(rig->world, ms);
}

static struct machine *machine_of(struct rig *rig, node_id id)
{
    return &rig->world->machines[id];
}

static void lose_chunks_after(struct rig *rig, int delivered)
{
    rig->tap.chunks_left = delivered;
}

static void deliver_all_chunks(struct rig *rig)
{
    rig->tap.chunks_left = ALL_CHUNKS;
}

/* ---- what clients and operators do ------------------------------------------------------------ */

static void send_many(struct rig *rig, int count)
{
    for (int i = 0; i < count; i++)
        (void)test_send(rig->world, rig->leader, "some payload that is worth a row of its own");
}

/* Returns the log index of the delete. */
static raft_index delete_range(struct rig *rig, uint64_t first_seq, uint64_t last_seq)
{
    return test_commit(rig->world, rig->leader, SLOT, test_delete("c", first_seq, last_seq));
}

/* Makes an operator's call at node `at`, and waits for its answer. Free that with test_call_done. */
static struct test_call order(struct rig *rig, node_id at, struct node_call what)
{
    /* A compaction has to wait for members that are down. */
    uint64_t wait_ms = what.kind == NODE_CALL_COMPACT ? TEST_CALL_MS : TEST_QUICK_MS;
    struct test_call call = {.call = what};
    ck_assert_int_eq(test_call_start(rig->world, at, &call, TEST_CALL_MS), OK);
    test_wait(rig->world, &call, wait_ms);
    return call;
}

/* The same for a call that must succeed. */
static struct test_call order_ok(struct rig *rig, node_id at, struct node_call what)
{
    struct test_call call = order(rig, at, what);
    ck_assert_msg(call.call.err == OK, "%s: %s", err_slug(call.call.err), call.call.why.text);
    return call;
}

/* The same if only the error matters. */
static enum err try_order(struct rig *rig, node_id at, struct node_call what)
{
    struct test_call call = order(rig, at, what);
    enum err err = call.call.err;
    test_call_done(&call);
    return err;
}

static const struct node_call COMPACT = {.kind = NODE_CALL_COMPACT};
static const struct node_call COLLECT = {.kind = NODE_CALL_COLLECT};
static const struct node_call COLLECT_BY_FORCE = {.kind = NODE_CALL_COLLECT, .collect.force_floor = true};
static const struct node_call ASK_REPLICAS = {.kind = NODE_CALL_REPLICAS};

static struct node_call full_sync_of(node_id id)
{
    return (struct node_call){.kind = NODE_CALL_FULL_SYNC, .full_sync.node = id};
}

static enum err transfer(struct rig *rig, node_id from, node_id to)
{
    enum { TRANSFER_MS = 2000 };
    struct test_call call;
    ck_assert_int_eq(test_call_transfer(rig->world, from, &call, SLOT, to, TRANSFER_MS), OK);
    test_wait(rig->world, &call, TRANSFER_MS + TEST_QUICK_MS);
    enum err err = call.call.err;
    test_call_done(&call);
    return err;
}

/* ---- what they see ---------------------------------------------------------------------------- */

static struct node_metrics metrics_of(struct rig *rig, node_id id)
{
    return test_metrics(rig->world, id);
}

static struct node_slot view_of(struct rig *rig, node_id id)
{
    struct node_slot view;
    ck_assert(node_get_slot(world_node(rig->world, id), SLOT, &view));
    return view;
}

static struct node_replica replica_in(const struct node_slot *view, node_id id)
{
    for (uint32_t i = 0; i < view->replicas_count; i++)
        if (view->replicas[i].node == id)
            return view->replicas[i];
    ck_abort_msg("node %d has no replica", (int)id);
}

/* What the leader reports about a replica. */
static struct node_replica replica_of(struct rig *rig, node_id id)
{
    struct node_slot view = view_of(rig, rig->leader);
    return replica_in(&view, id);
}

static const struct node_admin_item *answer_of(const struct test_call *call, node_id id)
{
    for (uint32_t i = 0; i < call->call.admin->items_count; i++)
        if (call->call.admin->items[i].node == id)
            return &call->call.admin->items[i];
    ck_abort_msg("node %d is not in the answer", (int)id);
}

/* Counts the catch-ups that have succeeded, on all nodes. */
static uint64_t catchups(struct rig *rig, enum node_catchup_mode mode)
{
    uint64_t ret = 0;
    for (node_id id = 1; id <= NODES; id++) {
        if (world_node(rig->world, id) == NULL)
            continue;
        struct node_metrics metrics = metrics_of(rig, id);
        for (int reason = 0; reason < NODE_CATCHUP_REASONS; reason++)
            ret += metrics.catchups[mode][reason];
    }
    return ret;
}

static uint64_t failed_sessions(struct rig *rig)
{
    return metrics_of(rig, rig->leader).catchup_failed_total;
}

/* All replicas have the same digest at the same index, and their rows match it. */
static void expect_equal(struct rig *rig)
{
    struct msg_slot_state first = test_state(rig->world, 1);
    for (node_id id = 1; id <= NODES; id++) {
        struct msg_slot_state state = test_state(rig->world, id);
        ck_assert_uint_eq(state.applied_index, first.applied_index);
        ck_assert(hash128_is_equal(state.digest, first.digest));
        ck_assert_uint_eq(state.floor, first.floor);

        struct msg_check check;
        struct why why = {0};
        enum err err = msg_recompute(node_msg(world_node(rig->world, id)), SLOT, &check, &why);
        ck_assert_msg(err == OK, "%s", why.text);
        ck_assert_msg(hash128_is_equal(check.stored, check.recomputed), "node %d", (int)id);
        ck_assert_msg(check.is_consistent, "node %d: %s", (int)id, check.inconsistency);
    }
}

/* The node refuses at once to read its own rows. */
static void expect_no_local_read(struct rig *rig, node_id id)
{
    struct test_call call;
    ck_assert_int_eq(test_call_read(rig->world, id, &call, SLOT, NODE_LOCAL, /* min_index */ 0, TEST_QUICK_MS), OK);
    world_settle(rig->world, NULL);
    ck_assert_int_eq(call.call.err, ERR_UNREADY);
    test_call_done(&call);
}

/* ---- a peer that is behind -------------------------------------------------------------------- */

/* Numbers of messages. */
struct outage {
    int shared; /* the peer has them. With many more of these than it has missed, it gets a delta */
    int missed;
};

static const struct outage SHORT_OUTAGE = {.shared = 60, .missed = 20};
enum { MISSED_DELETES = 2 };

/* The peer goes down. It misses a delete of messages that it has, new messages, and a delete of two of these. Then the
 * others remove these entries from their logs. Returns the number of messages that are left. */
static uint32_t leave_behind(struct rig *rig, struct outage outage)
{
    uint64_t shared = (uint64_t)outage.shared;
    send_many(rig, outage.shared);
    run(rig, SETTLE_MS);

    world_crash(rig->world, rig->peer, MEMDISK_KEEP_ALL);
    (void)delete_range(rig, 2, shared / 2);
    send_many(rig, outage.missed);
    (void)delete_range(rig, shared + 2, shared + 3);
    run(rig, SHORTEN_MS);

    int deleted = (outage.shared / 2 - 1) + 2;
    return (uint32_t)(outage.shared + outage.missed - deleted);
}

enum { MISSED_SENDS = 100 };

/* The same without deletes. */
static void miss_sends(struct rig *rig)
{
    world_crash(rig->world, rig->peer, MEMDISK_KEEP_ALL);
    send_many(rig, MISSED_SENDS);
    run(rig, SHORTEN_MS);
}

/* The peer returns, and gets only the first chunks of its install. */
static void begin_stalled_install(struct rig *rig, int delivered)
{
    lose_chunks_after(rig, delivered);
    test_start(rig->world, rig->peer);
    run(rig, OFFER_MS);
    ck_assert(view_of(rig, rig->peer).installing);
}

/* Hands the peer a frame of an install. */
static void deliver_to_peer(struct rig *rig, node_id from, const struct buf *frame)
{
    struct node *peer = world_node(rig->world, rig->peer);
    ck_assert_int_eq(node_receive_frame(peer, from, FRAME_INSTALL, buf_bytes(frame), NULL), OK);
}

static void expect_chunk_refused(struct rig *rig, node_id from, const struct buf *frame)
{
    uint64_t refused = metrics_of(rig, rig->peer).refused_chunks_total;
    deliver_to_peer(rig, from, frame);
    ck_assert_uint_eq(metrics_of(rig, rig->peer).refused_chunks_total, refused + 1);
}

/* ---- delta or full copy ----------------------------------------------------------------------- */

START_TEST(a_node_that_was_down_shows_no_deleted_message)
{
    enum { SHARED = 1000, FIRST_DELETED = 100, LAST_DELETED = 200, MISSED = 30 };
    struct rig *rig = rig_new((struct setup){.seed = 7});
    send_many(rig, SHARED);
    run(rig, SETTLE_MS);

    /* The peer misses two deletes: one of messages that it has, and one of all that are sent meanwhile. */
    world_crash(rig->world, rig->peer, MEMDISK_KEEP_ALL);
    raft_index delete_index = delete_range(rig, FIRST_DELETED, LAST_DELETED);
    send_many(rig, MISSED);
    (void)delete_range(rig, SHARED + 1, SHARED + MISSED);
    run(rig, SHORTEN_MS);
    ck_assert_uint_gt(view_of(rig, rig->leader).first_index, delete_index);

    test_start(rig->world, rig->peer);
    run(rig, INSTALL_MS);

    ck_assert_uint_eq(test_count(rig->world, rig->peer), SHARED - (LAST_DELETED - FIRST_DELETED + 1));
    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(catchups(rig, NODE_BY_FULL), 0);
    ck_assert_uint_eq(metrics_of(rig, rig->peer).recoveries_total, 1);
    ck_assert_uint_eq(metrics_of(rig, rig->peer).full_syncs_total, 0);
    ck_assert_uint_eq(replica_of(rig, rig->peer).lag, 0);
    ck_assert_uint_eq(replica_of(rig, rig->third).lag, 0);
    rig_free(rig);
}
END_TEST

START_TEST(a_replica_continues_by_log_after_a_delta_and_a_restart)
{
    enum { LATER = 3 };
    struct rig *rig = rig_new((struct setup){.seed = 7});
    uint32_t messages = leave_behind(rig, SHORT_OUTAGE);
    test_start(rig->world, rig->peer);
    run(rig, INSTALL_MS);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 1);

    send_many(rig, LATER);
    run(rig, NODE_SECOND_MS);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), messages + LATER);

    world_crash(rig->world, rig->peer, MEMDISK_KEEP_ALL);
    test_start(rig->world, rig->peer);
    run(rig, SETTLE_MS);
    expect_equal(rig);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), messages + LATER);
    rig_free(rig);
}
END_TEST

START_TEST(a_replica_applies_its_log_before_it_gets_rows)
{
    enum { SHARED = 300, MISSED = 3, QUIET_MS = 3 * NODE_SECOND_MS };
    struct rig *rig = rig_new((struct setup){.seed = 7, .has_long_log = true});
    struct machine *peer = machine_of(rig, rig->peer);
    run(rig, QUIET_MS); /* a node syncs rows several times after its start, and then every ten seconds */

    /* A power cut takes the peer's rows, which were not synced. Its log still has their entries. */
    peer->is_background_stalled = true; /* or a flush would save the rows */
    send_many(rig, SHARED);
    run(rig, QUIET_MS);
    world_crash(rig->world, rig->peer, LOSE_UNSYNCED);
    peer->is_background_stalled = false;

    /* It misses a delete, which leaves the log of the others. */
    raft_index delete_index = delete_range(rig, SHARED / 3, 2 * SHARED / 3);
    send_many(rig, MISSED);
    ck_assert_int_eq(try_order(rig, rig->leader, COMPACT), OK);
    run(rig, NODE_SECOND_MS);
    ck_assert_uint_gt(view_of(rig, rig->leader).first_index, delete_index);

    /* It returns, and is slow to apply its log. */
    test_start(rig->world, rig->peer);
    ck_assert_uint_lt(test_state(rig->world, rig->peer).applied_index, SHARED);
    peer->is_disk_stalled = true;
    run(rig, OFFER_MS);
    peer->is_disk_stalled = false;
    run(rig, INSTALL_MS);

    /* A delta from its few rows would have been so large that it had got a full copy. */
    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_FULL), 0);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 1);
    rig_free(rig);
}
END_TEST

START_TEST(an_install_discards_uncommitted_entries_beyond_its_target)
{
    enum { UNCOMMITTED = 60, COMMITTED = 20, LATER = 3 };
    static struct test_call calls[UNCOMMITTED];
    struct rig *rig = rig_new((struct setup){.seed = 7});
    node_id old_leader = rig->leader;
    run(rig, SETTLE_MS);

    /* The leader is cut off, and appends entries that nobody gets. */
    world_cut(rig->world, old_leader, /* to all */ 0, true);
    world_cut(rig->world, /* from all */ 0, old_leader, true);
    for (int i = 0; i < UNCOMMITTED; i++) {
        struct blob *command = test_append("c", "lost", NULL);
        ck_assert_int_eq(test_call_command(rig->world, old_leader, &calls[i], SLOT, command, TEST_CALL_MS), OK);
    }
    run(rig, ELECTION_MS);

    /* The next leader commits fewer entries, and shortens its log. */
    rig->leader = world_leader(rig->world, SLOT);
    send_many(rig, COMMITTED);
    run(rig, SHORTEN_MS);
    ck_assert_uint_gt(view_of(rig, old_leader).last_index, view_of(rig, rig->leader).last_index + LATER);

    world_cut(rig->world, 0, 0, /* is_cut */ false);
    run(rig, INSTALL_MS);
    ck_assert_uint_eq(metrics_of(rig, old_leader).recoveries_total, 1);

    /* New entries take the log indexes of the lost ones. */
    send_many(rig, LATER);
    run(rig, SETTLE_MS);
    expect_equal(rig);
    ck_assert_uint_eq(test_count(rig->world, old_leader), COMMITTED + LATER);

    for (int i = 0; i < UNCOMMITTED; i++)
        test_call_done(&calls[i]);
    rig_free(rig);
}
END_TEST

START_TEST(a_replica_catches_up_while_appends_continue)
{
    enum { OUTAGES = 4, SENDS = 100, SEND_EVERY_MS = 20, AFTERWARDS_MS = 1500 };
    struct rig *rig = rig_new((struct setup){.seed = 18, .chunk_rows = SMALL_CHUNK});

    for (int outage = 0; outage < OUTAGES; outage++) {
        (void)leave_behind(rig, (struct outage){.shared = 30, .missed = 15});

        test_start(rig->world, rig->peer);
        for (int i = 0; i < SENDS; i++) {
            (void)test_send(rig->world, rig->leader, "continues");
            run(rig, SEND_EVERY_MS);
        }
        run(rig, AFTERWARDS_MS);

        expect_equal(rig);
    }

    /* The log is kept for a while after an install, so it may be enough for the next outage. */
    ck_assert_uint_ge(catchups(rig, NODE_BY_DELTA) + catchups(rig, NODE_BY_FULL), OUTAGES / 2);
    rig_free(rig);
}
END_TEST

/* ---- the floor of the delete log -------------------------------------------------------------- */

START_TEST(a_replica_below_the_floor_gets_a_full_install)
{
    enum { SHARED = 100 };
    struct rig *rig = rig_new((struct setup){.seed = 8});
    uint32_t messages = leave_behind(rig, (struct outage){.shared = SHARED, .missed = 20});

    /* An operator removes the records of the deletes that the peer has missed. */
    struct test_call call = order_ok(rig, rig->third, COLLECT_BY_FORCE);
    ck_assert_uint_eq(call.call.admin->floor_before, 0);
    ck_assert_uint_gt(call.call.admin->floor_after, SHARED);
    test_call_done(&call);

    test_start(rig->world, rig->peer);
    run(rig, INSTALL_MS);

    expect_equal(rig);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), messages);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 0);
    ck_assert_uint_eq(catchups(rig, NODE_BY_FULL), 1);
    ck_assert_uint_eq(metrics_of(rig, rig->leader).catchups[NODE_BY_FULL][NODE_WHY_FLOOR], 1);
    ck_assert_uint_eq(metrics_of(rig, rig->peer).full_syncs_total, 1);
    rig_free(rig);
}
END_TEST

/* Age alone removes no records, unlike gc_grace in Cassandra. */
START_TEST(delete_records_stay_until_every_member_has_applied_them)
{
    struct world_options options = short_log(/* seed */ 9);
    options.node.delete_log_retention_ms = NODE_SECOND_MS;
    struct rig *rig = rig_of(&options);
    (void)leave_behind(rig, SHORT_OUTAGE);

    /* The records are long past their retention. */
    run(rig, 6 * NODE_COLLECT_INTERVAL_MS);
    ck_assert_uint_eq(test_state(rig->world, rig->leader).floor, 0);
    ck_assert_uint_eq(test_state(rig->world, rig->leader).delete_log_count, MISSED_DELETES);

    /* An operator who asks for their removal learns who holds them. */
    struct test_call call = order_ok(rig, rig->leader, COLLECT);
    ck_assert_uint_eq(call.call.admin->floor_after, 0);
    ck_assert_uint_eq(call.call.admin->held_by_count, 1);
    ck_assert_uint_eq(call.call.admin->held_by[0], rig->peer);
    test_call_done(&call);

    /* The peer gets them in a delta, and then they go. */
    test_start(rig->world, rig->peer);
    run(rig, 3 * NODE_COLLECT_INTERVAL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(catchups(rig, NODE_BY_FULL), 0);
    ck_assert_uint_gt(test_state(rig->world, rig->peer).floor, SHORT_OUTAGE.shared);
    ck_assert_uint_eq(test_state(rig->world, rig->peer).delete_log_count, 0);
    rig_free(rig);
}
END_TEST

START_TEST(too_many_delete_records_raise_the_floor)
{
    enum { MAX_RECORDS = 4, MORE_DELETES = 10, FIRST_SEQ = 40 };
    struct world_options options = short_log(/* seed */ 10);
    options.node.delete_log_max_records = MAX_RECORDS;
    struct rig *rig = rig_of(&options);
    (void)leave_behind(rig, SHORT_OUTAGE);

    for (uint64_t seq = FIRST_SEQ; seq < FIRST_SEQ + MORE_DELETES; seq++)
        (void)delete_range(rig, seq, seq);
    run(rig, NODE_COLLECT_INTERVAL_MS + SHORTEN_MS);

    /* The oldest records are removed, although the peer needs them. */
    ck_assert_uint_eq(test_state(rig->world, rig->leader).above_floor_count, MAX_RECORDS);
    ck_assert_uint_gt(test_state(rig->world, rig->leader).floor, SHORT_OUTAGE.shared);

    /* So it gets a full copy. */
    test_start(rig->world, rig->peer);
    run(rig, INSTALL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_FULL), 1);
    rig_free(rig);
}
END_TEST

/* ---- an operator's orders --------------------------------------------------------------------- */

enum { LOGGED_SENDS = 50 };

static struct rig *rig_with_long_log(void)
{
    struct rig *rig = rig_new((struct setup){.seed = 7, .has_long_log = true});
    send_many(rig, LOGGED_SENDS);
    run(rig, ONE_TICK_MS); /* all have applied the last one */
    return rig;
}

START_TEST(an_operator_compacts_the_log)
{
    struct rig *rig = rig_with_long_log();

    struct test_call call = order_ok(rig, rig->peer, COMPACT);

    ck_assert_uint_eq(call.call.admin->items_count, NODES);
    for (node_id id = 1; id <= NODES; id++) {
        const struct node_admin_item *answer = answer_of(&call, id);
        ck_assert_uint_eq(answer->first_before, 1);
        ck_assert_uint_gt(answer->first_after, LOGGED_SENDS);
        ck_assert_uint_le(answer->first_after, answer->applied + 1);
        ck_assert_str_eq(answer->skipped_reason, "");
    }
    test_call_done(&call);
    rig_free(rig);
}
END_TEST

START_TEST(a_second_compaction_has_nothing_to_do)
{
    struct rig *rig = rig_with_long_log();
    ck_assert_int_eq(try_order(rig, rig->peer, COMPACT), OK);

    struct test_call call = order_ok(rig, rig->peer, COMPACT);

    ck_assert_str_eq(call.call.admin->items[0].skipped_reason, "nothing_to_do");
    test_call_done(&call);
    rig_free(rig);
}
END_TEST

START_TEST(a_compaction_leaves_a_node_that_is_down_behind)
{
    enum { MISSED = 20, KEEP = 5 };
    struct rig *rig = rig_with_long_log();
    world_crash(rig->world, rig->peer, MEMDISK_KEEP_ALL);
    send_many(rig, MISSED);
    run(rig, NODE_PEER_SILENT_MS + NODE_SECOND_MS);
    raft_index applied = view_of(rig, rig->leader).applied_index;

    struct test_call call =
        order_ok(rig, rig->leader, (struct node_call){.kind = NODE_CALL_COMPACT, .compact.keep = KEEP});
    ck_assert_str_eq(answer_of(&call, rig->peer)->skipped_reason, "node_down");
    ck_assert_uint_eq(answer_of(&call, rig->leader)->first_after, applied - KEEP + 1);
    test_call_done(&call);

    test_start(rig->world, rig->peer);
    run(rig, INSTALL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 1);
    rig_free(rig);
}
END_TEST

static struct rig *rig_with_messages(struct setup setup)
{
    enum { MESSAGES = 40 };
    struct rig *rig = rig_new(setup);
    send_many(rig, MESSAGES);
    run(rig, SETTLE_MS);
    return rig;
}

START_TEST(an_operator_requests_a_full_install)
{
    struct rig *rig = rig_with_messages((struct setup){.seed = 11, .chunk_rows = SMALL_CHUNK});

    /* The peer has a row that no other replica has. */
    struct store *store = node_store(world_node(rig->world, rig->peer));
    struct store_batch *batch = store_batch_new(store);
    struct row_message row = {.message_id = 1, .timestamp_ms = 1, .body.payload = bytes_of_string("z")};
    store_put_message(batch, SLOT, test_channel("foreign"), /* seq */ 1, &row);
    ck_assert_int_eq(store_write(store, batch, /* sync */ false, NULL), OK);
    store_batch_free(batch);

    ck_assert_int_eq(try_order(rig, rig->peer, full_sync_of(rig->peer)), OK);
    run(rig, INSTALL_MS);

    expect_equal(rig);
    ck_assert_uint_eq(metrics_of(rig, rig->leader).catchups[NODE_BY_FULL][NODE_WHY_OPERATOR], 1);
    ck_assert_uint_eq(memdisk_rows(machine_of(rig, rig->peer)->disk, STORE_MESSAGES),
                      memdisk_rows(machine_of(rig, rig->leader)->disk, STORE_MESSAGES));
    rig_free(rig);
}
END_TEST

START_TEST(only_a_follower_can_get_a_full_install)
{
    enum { NO_MEMBER = 9 };
    struct rig *rig = rig_with_messages((struct setup){.seed = 11});

    ck_assert_int_eq(try_order(rig, rig->peer, full_sync_of(rig->leader)), ERR_CONFLICT);
    ck_assert_int_eq(try_order(rig, rig->leader, full_sync_of(NO_MEMBER)), ERR_NOT_FOUND);
    rig_free(rig);
}
END_TEST

/* ---- installs and the purge ------------------------------------------------------------------- */

static struct store_batch *open_stopped_store(struct machine *machine)
{
    ck_assert_int_eq(machine_open_store(machine, /* accept_short_log */ false, NULL), OK);
    return store_batch_new(machine->store);
}

static void write_and_close_store(struct machine *machine, struct store_batch *batch)
{
    ck_assert_int_eq(store_write(machine->store, batch, /* sync */ true, NULL), OK);
    store_batch_free(batch);
    store_close(machine->store);
    machine->store = NULL;
}

/* A full copy may have deleted messages that were purged here before. */
START_TEST(a_replica_with_older_rows_purges_them_again)
{
    enum { LATER_INDEX = 1000000 };
    struct rig *rig = rig_with_messages((struct setup){.seed = 12});

    /* The peer has purged its files up to an index that the leader has not reached. */
    world_stop(rig->world, rig->peer);
    struct store_batch *batch = open_stopped_store(machine_of(rig, rig->peer));
    store_put_purged(batch, SLOT, STORE_SLOT_PURGED, (struct row_purge_marker){.log_index = LATER_INDEX, .time_ms = 1});
    write_and_close_store(machine_of(rig, rig->peer), batch);
    test_start(rig->world, rig->peer);
    run(rig, SETTLE_MS);

    ck_assert_int_eq(try_order(rig, rig->peer, full_sync_of(rig->peer)), OK);
    run(rig, INSTALL_MS);

    expect_equal(rig);
    struct test_call call = order_ok(rig, rig->leader, ASK_REPLICAS);
    for (node_id id = 1; id <= NODES; id++)
        ck_assert_uint_lt(answer_of(&call, id)->purged[PURGE_ERASURES], LATER_INDEX);
    test_call_done(&call);
    rig_free(rig);
}
END_TEST

/* The replica cannot purge before the copy has ended, and must not hide that. */
START_TEST(a_copy_that_stalls_makes_purge_and_repair_overdue)
{
    enum { MESSAGES = 40, PURGE_DEADLINE_MS = 10 * MINUTE_MS, REPAIR_DEADLINE_MS = HOUR_MS };
    struct world_options options;
    world_options_init(&options, NODES, /* seed */ 11);
    options.node.erase_deadline_ms = PURGE_DEADLINE_MS;
    struct rig *rig = rig_of(&options);
    send_many(rig, MESSAGES);
    (void)delete_range(rig, 1, 1);
    run(rig, SETTLE_MS);

    /* The peer begins a copy, gets no chunk, and is then alone beyond both deadlines. */
    lose_chunks_after(rig, 0);
    ck_assert_int_eq(try_order(rig, rig->peer, full_sync_of(rig->peer)), OK);
    run(rig, INSTALL_MS);
    world_stop(rig->world, rig->leader);
    world_stop(rig->world, rig->third);
    run(rig, REPAIR_DEADLINE_MS + MINUTE_MS);
    test_start(rig->world, rig->leader);
    test_start(rig->world, rig->third);

    struct node_metrics stalled = metrics_of(rig, rig->peer);
    ck_assert_pstr_eq(stalled.overdue[NODE_WORK_PURGE].blocked_by, "installing");
    ck_assert_uint_gt(stalled.overdue[NODE_WORK_REPAIR].ms, 0);

    deliver_all_chunks(rig);
    run(rig, NODE_PURGE_UNDATED_MS);

    struct node_metrics repaired = metrics_of(rig, rig->peer);
    ck_assert_uint_eq(repaired.overdue[NODE_WORK_PURGE].ms, 0);
    ck_assert_uint_eq(repaired.overdue[NODE_WORK_REPAIR].ms, 0);
    rig_free(rig);
}
END_TEST

/* ---- slow and full disks ---------------------------------------------------------------------- */

/* The peer returns to a leader whose background tasks each take this long. */
static void return_to_slow_leader(struct rig *rig, uint64_t task_ms)
{
    enum { ENOUGH_TASKS = 20 };
    struct machine *leader = machine_of(rig, rig->leader);
    leader->is_background_stalled = true;
    test_start(rig->world, rig->peer);
    for (int task = 0; task < ENOUGH_TASKS; task++) {
        run(rig, task_ms);
        (void)machine_background(leader);
    }
}

/* The peer returns, and the leader runs one background task after the other until it has sent the first chunk. Its
 * further tasks are stalled. */
static void return_until_first_chunk(struct rig *rig)
{
    enum { ENOUGH_TASKS = 100 };
    struct machine *leader = machine_of(rig, rig->leader);
    leader->is_background_stalled = true;
    test_start(rig->world, rig->peer);
    for (int task = 0; task < ENOUGH_TASKS && rig->tap.seen == 0; task++) {
        run(rig, ONE_TICK_MS);
        (void)machine_background(leader);
    }
    ck_assert_int_eq(rig->tap.seen, 1);
}

START_TEST(a_chunk_that_is_slow_to_read_is_sent)
{
    struct rig *rig = rig_new((struct setup){.seed = 7});
    miss_sends(rig);

    /* The peer repeats its FETCH during each read. */
    return_to_slow_leader(rig, 2 * NODE_CATCHUP_REFETCH_MS);

    ck_assert_uint_gt(metrics_of(rig, rig->leader).catchup_sent_bytes_total, 0);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), MISSED_SENDS);
    rig_free(rig);
}
END_TEST

START_TEST(a_snapshot_that_is_slow_to_take_is_sent)
{
    struct rig *rig = rig_new((struct setup){.seed = 7});
    miss_sends(rig);
    run(rig, NODE_CATCHUP_IDLE_MS); /* ends the session that began before the leader knew that the peer is down */

    /* The peer fetches nothing during the snapshot, because it has no offer yet. That is not the silence which ends a
     * session. */
    return_to_slow_leader(rig, NODE_CATCHUP_IDLE_MS + NODE_SECOND_MS);

    ck_assert_uint_eq(metrics_of(rig, rig->peer).recoveries_total, 1);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), MISSED_SENDS);
    rig_free(rig);
}
END_TEST

START_TEST(a_lost_chunk_is_sent_before_the_one_that_is_being_read)
{
    enum { ENOUGH_TASKS = 10 };
    struct rig *rig = rig_new((struct setup){.seed = 7, .chunk_rows = LARGER_CHUNK});
    miss_sends(rig);

    /* Chunk 0 is lost. The peer asks for it again while the leader reads chunk 1. */
    lose_chunks_after(rig, 0);
    return_until_first_chunk(rig);
    run(rig, 2 * NODE_CATCHUP_REFETCH_MS);

    for (int task = 0; task < ENOUGH_TASKS && rig->tap.seen == 1; task++)
        (void)machine_background(machine_of(rig, rig->leader));

    /* The peer would have to refuse any other. */
    ck_assert_int_eq(rig->tap.seen, 2);
    ck_assert_uint_eq(rig->tap.last_number, 0);
    rig_free(rig);
}
END_TEST

/* The session has a snapshot, which blocks the leader's purges. */
START_TEST(a_receiver_whose_read_hangs_loses_its_session)
{
    struct rig *rig = rig_new((struct setup){.seed = 7, .chunk_rows = LARGER_CHUNK});
    send_many(rig, 5 * MISSED_SENDS); /* with so much in common the leader sends a delta, whose chunks are prefetched */
    run(rig, SETTLE_MS);
    miss_sends(rig);

    /* The prefetch for the first chunk does not end. */
    test_start(rig->world, rig->peer);
    machine_of(rig, rig->peer)->are_reads_stalled = true;
    run(rig, NODE_READ_HUNG_MS + 2 * NODE_CATCHUP_IDLE_MS);

    ck_assert_uint_gt(metrics_of(rig, rig->leader).catchup_sent_bytes_total, 0);
    ck_assert_uint_gt(failed_sessions(rig), 0);

    machine_of(rig, rig->peer)->are_reads_stalled = false;
    run(rig, 6 * NODE_CATCHUP_IDLE_MS);
    expect_equal(rig);
    rig_free(rig);
}
END_TEST

START_TEST(a_chunk_that_is_slow_to_merge_ends_neither_node_nor_session)
{
    enum { ONE_READ = 2 }; /* the counter rises when a read begins, and when it ends */
    struct rig *rig = rig_new((struct setup){.seed = 7, .chunk_rows = LARGER_CHUNK});
    struct machine *peer = machine_of(rig, rig->peer);
    miss_sends(rig);
    return_until_first_chunk(rig);
    machine_of(rig, rig->leader)->is_background_stalled = false;

    /* The peer's disk batch takes longer than a disk may hang, but reads a row each second. */
    peer->is_disk_stalled = true;
    for (int ms = 0; ms < 2 * NODE_DISK_STUCK_MS; ms += NODE_SECOND_MS) {
        atomic_fetch_add(&peer->node->disk->batch_reads, ONE_READ);
        run(rig, NODE_SECOND_MS);
        ck_assert_int_eq(peer->fatal, OK);
    }
    ck_assert_uint_eq(failed_sessions(rig), 0);

    peer->is_disk_stalled = false;
    run(rig, INSTALL_MS);
    expect_equal(rig);
    rig_free(rig);
}
END_TEST

/* Only damaged chunks make the receiver give up. A full copy in place of the delta would need even more space. */
START_TEST(a_delta_waits_for_space_on_the_receivers_disk)
{
    struct rig *rig = rig_new((struct setup){.seed = 12, .chunk_rows = SMALL_CHUNK});
    struct memdisk *disk = machine_of(rig, rig->peer)->disk;
    uint64_t free_bytes = memdisk_free_bytes(disk);
    (void)leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 2);
    uint64_t rows = view_of(rig, rig->peer).install_rows;

    /* The disk fills up, so the peer can write no further chunk. */
    memdisk_set_free(disk, rig->world->options.node.disk_hard_free_bytes / 4);
    deliver_all_chunks(rig);
    run(rig, 2 * NODE_CATCHUP_IDLE_MS);

    ck_assert_uint_gt(metrics_of(rig, rig->peer).refused_chunks_total, 0);
    ck_assert_uint_eq(failed_sessions(rig), 0);
    ck_assert_uint_eq(view_of(rig, rig->peer).install_rows, rows);

    memdisk_set_free(disk, free_bytes);
    run(rig, INSTALL_MS);

    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(catchups(rig, NODE_BY_FULL), 0);
    rig_free(rig);
}
END_TEST

/* ---- crashes and bad links -------------------------------------------------------------------- */

enum { CRASH_CHUNKS = 8, CRASH_CASES = CRASH_CHUNKS * 2 * 2 * 2 };

START_TEST(an_install_survives_a_crash_at_each_chunk)
{
    enum { LATER = 3 };
    int delivered = _i % CRASH_CHUNKS, variant = _i / CRASH_CHUNKS;
    bool is_sender_hit = variant & 1, is_full_copy = variant & 2, is_power_cut = variant & 4;
    struct rig *rig = rig_new((struct setup){.seed = 100 + (uint64_t)_i, .chunk_rows = SMALL_CHUNK});
    uint32_t messages = leave_behind(rig, SHORT_OUTAGE);
    if (is_full_copy)
        ck_assert_int_eq(try_order(rig, rig->leader, COLLECT_BY_FORCE), OK);

    rig->tap.stops_all = true;
    begin_stalled_install(rig, delivered);
    run(rig, NODE_SECOND_MS);
    ck_assert_int_ge(rig->tap.seen, delivered);
    struct raft_status status;
    ck_assert(node_group_status(world_node(rig->world, rig->peer), SLOT, &status));
    ck_assert(status.installing);

    node_id victim = is_sender_hit ? rig->leader : rig->peer;
    world_crash(rig->world, victim, is_power_cut ? LOSE_UNSYNCED : MEMDISK_KEEP_ALL);
    run(rig, NODE_SECOND_MS);
    deliver_all_chunks(rig);
    test_start(rig->world, victim);
    ck_assert_uint_ne(world_elect(rig->world, SLOT), 0);
    run(rig, NEXT_INSTALL_MS);

    expect_equal(rig);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), messages);
    ck_assert(!view_of(rig, rig->peer).installing);

    /* The peer continues by log. */
    rig->leader = world_leader(rig->world, SLOT);
    send_many(rig, LATER);
    run(rig, NODE_SECOND_MS);
    expect_equal(rig);
    rig_free(rig);
}
END_TEST

START_TEST(lost_chunks_are_sent_again)
{
    struct rig *rig = rig_new((struct setup){.seed = 12, .chunk_rows = SMALL_CHUNK});
    (void)leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 2);
    run(rig, 2 * NODE_CATCHUP_REFETCH_MS);
    ck_assert(view_of(rig, rig->peer).installing);
    ck_assert_uint_gt(view_of(rig, rig->peer).install_rows, 0);

    deliver_all_chunks(rig);
    run(rig, INSTALL_MS);

    /* The same session has continued. */
    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(failed_sessions(rig), 0);
    rig_free(rig);
}
END_TEST

START_TEST(chunks_on_a_slow_link_are_sent_once)
{
    enum { CHUNKS = 3, FRAME_MS = NODE_CATCHUP_IDLE_MS + 2 * NODE_SECOND_MS };
    struct rig *rig = rig_new((struct setup){.seed = 21, .chunk_rows = LARGER_CHUNK});
    (void)leave_behind(rig, SHORT_OUTAGE);

    /* A chunk takes longer than the receiver waits before it asks again, and longer than the sender waits for a
     * frame. */
    rig->world->slow_installs_ms = FRAME_MS;
    test_start(rig->world, rig->peer);
    run(rig, FRAME_MS - NODE_SECOND_MS);
    ck_assert(view_of(rig, rig->peer).installing);
    run(rig, (CHUNKS + 2) * FRAME_MS); /* END takes as long */

    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(failed_sessions(rig), 0);
    ck_assert_int_eq(rig->tap.seen, CHUNKS);
    rig_free(rig);
}
END_TEST

START_TEST(an_install_that_meets_a_limit_fails)
{
    struct rig *rig = rig_new((struct setup){.seed = 16, .chunk_rows = SMALL_CHUNK});
    uint32_t messages = leave_behind(rig, SHORT_OUTAGE);

    /* The sender hears nothing, for a little less than its limit. */
    rig->tap.stops_all = true;
    begin_stalled_install(rig, /* delivered */ 2);
    run(rig, NODE_CATCHUP_IDLE_MS - OFFER_MS - NODE_SECOND_MS);
    ck_assert(view_of(rig, rig->peer).installing);
    ck_assert_uint_eq(failed_sessions(rig), 0);

    /* The limit passes. FETCH is still lost, but the sender's STOP is delivered. */
    rig->tap.stops_all = false;
    world_cut(rig->world, rig->peer, rig->leader, /* is_cut */ true);
    run(rig, 4 * NODE_SECOND_MS);

    /* The peer does not take its rows for complete. */
    ck_assert_uint_ge(failed_sessions(rig), 1);
    ck_assert(view_of(rig, rig->peer).installing);
    expect_no_local_read(rig, rig->peer);

    /* The next install succeeds. */
    world_cut(rig->world, 0, 0, /* is_cut */ false);
    deliver_all_chunks(rig);
    ck_assert_uint_ne(world_elect(rig->world, SLOT), 0);
    run(rig, 2 * NEXT_INSTALL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), messages);
    rig_free(rig);
}
END_TEST

START_TEST(an_install_survives_a_change_of_leader)
{
    struct rig *rig = rig_new((struct setup){.seed = 14, .chunk_rows = SMALL_CHUNK});
    uint32_t messages = leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 2);

    /* The other follower can take over, but the peer cannot while it receives a copy. */
    ck_assert_int_eq(transfer(rig, rig->leader, rig->third), OK);
    ck_assert_int_ne(transfer(rig, rig->third, rig->peer), OK);

    /* The link recovers, and a chunk from the old leader arrives late. */
    deliver_all_chunks(rig);
    run(rig, NODE_CATCHUP_REFETCH_MS);
    expect_chunk_refused(rig, rig->tap.first_from, &rig->tap.first);

    run(rig, NEXT_INSTALL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), messages);
    rig_free(rig);
}
END_TEST

START_TEST(a_chunk_of_an_ended_install_is_refused)
{
    struct rig *rig = rig_new((struct setup){.seed = 15, .chunk_rows = SMALL_CHUNK});
    uint32_t messages = leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 0);
    struct buf late_chunk = rig->tap.first;
    rig->tap.first = (struct buf)BUF_INIT;
    ck_assert_uint_gt(late_chunk.len, 0);

    /* The leader crashes. The next one begins another session, whose chunks are lost too. */
    world_crash(rig->world, rig->leader, MEMDISK_KEEP_ALL);
    run(rig, ELECTION_MS);
    test_start(rig->world, rig->leader);
    ck_assert_uint_ne(world_elect(rig->world, SLOT), 0);
    run(rig, OFFER_MS + INSTALL_MS);
    ck_assert_uint_gt(rig->tap.first.len, 0);
    ck_assert(view_of(rig, rig->peer).installing);
    uint64_t rows = view_of(rig, rig->peer).install_rows;

    /* The old chunk has the number that the peer expects. It is refused from the old sender and from the new one. */
    expect_chunk_refused(rig, rig->leader, &late_chunk);
    expect_chunk_refused(rig, rig->tap.first_from, &late_chunk);
    run(rig, ONE_TICK_MS);
    ck_assert_uint_eq(view_of(rig, rig->peer).install_rows, rows);

    deliver_all_chunks(rig);
    run(rig, NEXT_INSTALL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), messages);
    buf_done(&late_chunk);
    rig_free(rig);
}
END_TEST

START_TEST(a_chunk_with_a_flipped_bit_is_refused)
{
    struct rig *rig = rig_new((struct setup){.seed = 15, .chunk_rows = SMALL_CHUNK});
    uint32_t messages = leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 0);

    struct buf *chunk = &rig->tap.first;
    chunk->data[chunk->len - 1] ^= 1;
    expect_chunk_refused(rig, rig->leader, chunk);

    deliver_all_chunks(rig);
    run(rig, INSTALL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), messages);
    rig_free(rig);
}
END_TEST

/* Drops the END frames of an install, and keeps the body of the first one in the buffer `arg`. */
static bool take_end(const struct parcel *parcel, void *arg)
{
    struct buf *end = arg;
    if (parcel->kind != PARCEL_INSTALL || parcel_body(parcel).data[0] != CHUNK_END)
        return false;
    if (end->len == 0)
        buf_append_bytes(end, parcel_body(parcel));
    return true;
}

/* A receiver that is not idle afterwards would never remove its replica when the slot moves away. */
START_TEST(a_repeated_end_of_an_install_leaves_no_work)
{
    struct rig *rig = rig_new((struct setup){.seed = 15, .chunk_rows = SMALL_CHUNK});
    struct machine *peer = machine_of(rig, rig->peer);
    (void)leave_behind(rig, SHORT_OUTAGE);

    /* The peer has all rows, and lacks only the END. */
    struct buf end = BUF_INIT;
    world_drop_if(rig->world, take_end, &end);
    test_start(rig->world, rig->peer);
    run(rig, 2 * OFFER_MS);
    ck_assert_uint_gt(end.len, 0);
    ck_assert(view_of(rig, rig->peer).installing);

    /* END comes before each of its turns, so also between the check of the rows and the end of the install. */
    do {
        deliver_to_peer(rig, rig->leader, &end);
        machine_turn(peer);
    } while (machine_disk(peer, /* is_lost */ false));
    run(rig, INSTALL_MS);

    expect_equal(rig);
    ck_assert_uint_eq(metrics_of(rig, rig->peer).recoveries_total, 1);
    ck_assert(receiver_is_idle(node_group(peer->node, SLOT)));
    rig_free(rig);
    buf_done(&end);
}
END_TEST

/* ---- a busy slot ------------------------------------------------------------------------------ */

enum { LOG_MAX_BYTES = 2000, SENDS_PER_LOG = 20 /* these fill more than LOG_MAX_BYTES */ };

/* The peer has begun a delta, whose chunks do not arrive. Meanwhile the log has grown far beyond its limit. */
static struct rig *rig_with_busy_install(void)
{
    static struct raft_options limits;
    raft_options_init(&limits, SLOT, /* self */ 1, /* boot */ 1);
    limits.append_max_entries = limits.inflight_max_packets = 1;

    struct world_options options = short_log(/* seed */ 13);
    options.node.catchup_chunk_rows = SMALL_CHUNK;
    options.node.log_max_bytes = LOG_MAX_BYTES;
    options.limits = &limits;
    struct rig *rig = rig_of(&options);
    (void)leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 2);

    send_many(rig, 10 * SENDS_PER_LOG);
    run(rig, SHORTEN_MS);
    ck_assert_uint_gt(view_of(rig, rig->leader).log_bytes, 10 * LOG_MAX_BYTES);
    return rig;
}

static void expect_one_install(struct rig *rig)
{
    expect_equal(rig);
    ck_assert_uint_eq(failed_sessions(rig), 0);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA) + catchups(rig, NODE_BY_FULL), 1);
}

static void expect_short_log(struct rig *rig)
{
    ck_assert_uint_le(view_of(rig, rig->leader).log_bytes, LOG_MAX_BYTES);
}

/* Ends the install. The peer then gets only a few entries in a second. */
static void end_install_on_slow_link(struct rig *rig)
{
    rig->world->weather.delay_ms = 2 * ONE_TICK_MS;
    deliver_all_chunks(rig);
    for (int tick = 0; catchups(rig, NODE_BY_DELTA) == 0; tick++) {
        ck_assert_int_lt(tick, MINUTE_MS / ONE_TICK_MS);
        run(rig, ONE_TICK_MS);
    }
}

START_TEST(the_log_is_kept_until_a_replica_has_caught_up)
{
    struct rig *rig = rig_with_busy_install();

    end_install_on_slow_link(rig);
    run(rig, NODE_CATCHUP_KEEP_MS + SHORTEN_MS);
    ck_assert_uint_lt(view_of(rig, rig->peer).applied_index + SENDS_PER_LOG, view_of(rig, rig->leader).applied_index);

    run(rig, 2 * MINUTE_MS);
    expect_one_install(rig);
    expect_short_log(rig);
    rig_free(rig);
}
END_TEST

START_TEST(the_log_is_not_kept_for_a_replica_that_gets_no_closer)
{
    struct rig *rig = rig_with_busy_install();
    end_install_on_slow_link(rig);

    world_crash(rig->world, rig->peer, MEMDISK_KEEP_ALL);
    run(rig, NODE_CATCHUP_KEEP_MS + SHORTEN_MS);

    expect_short_log(rig);
    rig_free(rig);
}
END_TEST

START_TEST(a_low_disk_ends_an_install_that_keeps_a_large_log)
{
    struct rig *rig = rig_with_busy_install();
    uint64_t low_bytes = rig->world->options.node.disk_soft_free_bytes * 3 / 4;

    /* The other disk is low first, so that the slot keeps its leader. */
    memdisk_set_free(machine_of(rig, rig->third)->disk, low_bytes);
    run(rig, SHORTEN_MS);
    ck_assert_uint_eq(failed_sessions(rig), 0);
    memdisk_set_free(machine_of(rig, rig->leader)->disk, low_bytes);
    run(rig, SHORTEN_MS);

    ck_assert_uint_eq(view_of(rig, rig->leader).leader, rig->leader);
    ck_assert_uint_eq(failed_sessions(rig), 1);
    expect_short_log(rig);

    /* The next install keeps only a short log, and may go on. */
    run(rig, NEXT_INSTALL_MS);
    deliver_all_chunks(rig);
    run(rig, INSTALL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(failed_sessions(rig), 1);
    rig_free(rig);
}
END_TEST

START_TEST(an_install_may_take_hours_but_not_stall)
{
    struct rig *rig = rig_new((struct setup){.seed = 13, .chunk_rows = SMALL_CHUNK});
    (void)leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 2);

    run(rig, 2 * MINUTE_MS);
    lose_chunks_after(rig, 1);
    run(rig, NODE_CATCHUP_STALL_MS - MINUTE_MS);
    ck_assert_uint_eq(failed_sessions(rig), 0);

    run(rig, 2 * MINUTE_MS);
    ck_assert_uint_eq(failed_sessions(rig), 1);
    rig_free(rig);
}
END_TEST

START_TEST(an_install_ends_before_it_makes_a_purge_late)
{
    enum { INSTALL_MAX_MS = NODE_CATCHUP_STALL_MS + MINUTE_MS };
    struct world_options options = short_log(/* seed */ 13);
    options.node.catchup_chunk_rows = SMALL_CHUNK;
    options.node.erase_deadline_ms = 4 * INSTALL_MAX_MS;
    struct rig *rig = rig_of(&options);
    (void)leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 2);

    /* The peer gets further after five minutes, so it never stalls for an hour. */
    run(rig, 5 * MINUTE_MS);
    lose_chunks_after(rig, 1);
    run(rig, INSTALL_MAX_MS - 6 * MINUTE_MS);
    ck_assert_uint_eq(failed_sessions(rig), 0);

    run(rig, 2 * MINUTE_MS);
    ck_assert_uint_eq(failed_sessions(rig), 1);
    rig_free(rig);
}
END_TEST

/* ---- clients during an install ---------------------------------------------------------------- */

START_TEST(writes_continue_during_an_install)
{
    enum { LATER = 60, FIRST_DELETED = 40, LAST_DELETED = 100 };
    struct rig *rig = rig_new((struct setup){.seed = 13, .chunk_rows = SMALL_CHUNK});
    (void)leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 2);
    raft_index target = view_of(rig, rig->leader).applied_index;

    /* The peer will need the entries after the target, so the log keeps them. */
    send_many(rig, LATER);
    (void)delete_range(rig, FIRST_DELETED, LAST_DELETED);
    (void)delete_range(rig, 1, 1);
    run(rig, SETTLE_MS);
    ck_assert_uint_le(view_of(rig, rig->leader).first_index, target + 1);
    ck_assert_int_eq(replica_of(rig, rig->peer).state, NODE_DELTA);

    /* Not even an operator removes them. */
    struct test_call call = order_ok(rig, rig->leader, COMPACT);
    ck_assert_str_eq(answer_of(&call, rig->leader)->skipped_reason, "transfer");
    ck_assert_uint_le(answer_of(&call, rig->leader)->first_after, target + 1);
    ck_assert_str_eq(answer_of(&call, rig->peer)->skipped_reason, "installing");
    test_call_done(&call);

    /* So one install is enough. Of the first half of the shared messages, none is left. */
    deliver_all_chunks(rig);
    run(rig, INSTALL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(catchups(rig, NODE_BY_FULL), 0);
    int sent = SHORT_OUTAGE.shared + SHORT_OUTAGE.missed + LATER;
    int deleted = SHORT_OUTAGE.shared / 2 + (LAST_DELETED - FIRST_DELETED + 1);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), sent - deleted);

    /* Afterwards the log is shortened again. */
    run(rig, NODE_CATCHUP_KEEP_MS + SHORTEN_MS);
    ck_assert_uint_gt(view_of(rig, rig->leader).first_index, target + 1);
    rig_free(rig);
}
END_TEST

/* Asks the peer whether a client may read. Free the answer with test_call_done. */
static struct test_call ask_to_read(struct rig *rig, enum node_consistency consistency)
{
    struct test_call call;
    ck_assert_int_eq(test_call_read(rig->world, rig->peer, &call, SLOT, consistency, /* min_index */ 0, TEST_QUICK_MS),
                     OK);
    test_wait(rig->world, &call, TEST_QUICK_MS + ONE_TICK_MS);
    return call;
}

/* Reads the peer's rows, as a client does whose read was already accepted. */
static enum err read_page(struct rig *rig)
{
    struct arena arena;
    struct msg_page page;
    struct msg_page_query query = {.channel = test_channel("c"), .limit = 10};
    arena_init(&arena);
    enum err err = test_page(world_node(rig->world, rig->peer), &query, &arena, &page);
    arena_done(&arena);
    return err;
}

START_TEST(a_replica_serves_no_reads_during_an_install)
{
    static const enum node_consistency all[] = {NODE_LINEARIZABLE, NODE_LEADER, NODE_LOCAL};
    struct rig *rig = rig_new((struct setup){.seed = 17, .chunk_rows = SMALL_CHUNK});
    (void)leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 2);

    for (size_t i = 0; i < ARRAY_LEN(all); i++) {
        struct test_call refused = ask_to_read(rig, all[i]);
        ck_assert_int_eq(refused.call.err, ERR_UNREADY);
        ck_assert_uint_gt(refused.call.retry_after_ms, 0);
        test_call_done(&refused);
    }
    ck_assert_int_eq(read_page(rig), ERR_UNREADY);

    deliver_all_chunks(rig);
    run(rig, INSTALL_MS);

    ck_assert_int_eq(read_page(rig), OK);
    struct test_call accepted = ask_to_read(rig, NODE_LINEARIZABLE);
    ck_assert_int_eq(accepted.call.err, OK);
    test_call_done(&accepted);
    expect_equal(rig);
    rig_free(rig);
}
END_TEST

START_TEST(a_replica_forwards_writes_during_an_install)
{
    struct rig *rig = rig_new((struct setup){.seed = 17, .chunk_rows = SMALL_CHUNK});
    uint32_t messages = leave_behind(rig, SHORT_OUTAGE);
    begin_stalled_install(rig, /* delivered */ 2);

    (void)test_send(rig->world, rig->peer, "forwarded");

    deliver_all_chunks(rig);
    run(rig, INSTALL_MS);
    expect_equal(rig);
    ck_assert_uint_eq(test_count(rig->world, rig->peer), messages + 1);
    rig_free(rig);
}
END_TEST

START_TEST(the_leader_estimates_how_long_an_install_still_takes)
{
    enum { PASSED_MS = 3 * NODE_SECOND_MS };
    struct rig *rig = rig_with_messages((struct setup){.seed = 7, .chunk_rows = SMALL_CHUNK});

    /* A copy gets no further than its first chunks. */
    rig->tap.stops_all = true;
    lose_chunks_after(rig, 1);
    ck_assert_int_eq(try_order(rig, rig->leader, full_sync_of(rig->peer)), OK);
    run(rig, PASSED_MS);

    struct node_replica peer = replica_of(rig, rig->peer);
    ck_assert_uint_gt(peer.transfer_bytes, 0);
    ck_assert_uint_gt(peer.transfer_total_bytes, peer.transfer_bytes);

    /* The rest is expected to go at the same speed. The status is not quite up to date. */
    uint64_t left_bytes = peer.transfer_total_bytes - peer.transfer_bytes;
    ck_assert_uint_ge(peer.transfer_eta_ms, left_bytes * (PASSED_MS / 2) / peer.transfer_bytes);
    ck_assert_uint_le(peer.transfer_eta_ms, left_bytes * PASSED_MS / peer.transfer_bytes);
    rig_free(rig);
}
END_TEST

/* ---- digests ---------------------------------------------------------------------------------- */

static struct rig *rig_with_compared_replicas(uint64_t seed)
{
    enum { MESSAGES = 30 };
    struct rig *rig = rig_new((struct setup){.seed = seed});
    send_many(rig, MESSAGES);
    run(rig, COMPARE_MS);
    return rig;
}

/* Restarts the node with another state at the same index: a row is missing, and the digest differs. */
static void restart_with_other_state(struct rig *rig, node_id id)
{
    enum { LOST_SEQ = 5 };
    struct machine *machine = machine_of(rig, id);
    world_crash(rig->world, id, MEMDISK_KEEP_ALL);

    struct store_batch *batch = open_stopped_store(machine);
    struct row_applied applied;
    ck_assert_int_eq(store_get_applied(machine->store, /* snapshot */ NULL, SLOT, &applied), OK);
    applied.digest.low ^= 1;
    store_remove_messages(batch, SLOT, test_channel("c"), LOST_SEQ, LOST_SEQ);
    store_put_applied(batch, SLOT, &applied);
    write_and_close_store(machine, batch);

    test_start(rig->world, id);
}

/* The peer is found to differ. It gets no chunk, so it cannot be repaired yet. */
static struct rig *rig_with_diverged_peer(void)
{
    enum { LATER = 3 };
    struct rig *rig = rig_with_compared_replicas(/* seed */ 20);
    lose_chunks_after(rig, 0);
    restart_with_other_state(rig, rig->peer);
    send_many(rig, LATER);
    run(rig, OFFER_MS + COMPARE_MS);
    return rig;
}

START_TEST(equal_replicas_are_reported_as_checked)
{
    struct rig *rig = rig_with_compared_replicas(/* seed */ 20);

    for (node_id id = 1; id <= NODES; id++) {
        ck_assert_uint_eq(metrics_of(rig, id).digests_different_total, 0);
        ck_assert_int_eq(replica_of(rig, id).checked, NODE_CHECKED_OK);
    }
    rig_free(rig);
}
END_TEST

START_TEST(a_replica_that_differs_from_the_majority_is_repaired)
{
    enum { LATER = 3 };
    struct rig *rig = rig_with_diverged_peer();

    /* The difference is reported. The peer serves no reads, but the slot still accepts appends. */
    ck_assert_int_ne(replica_of(rig, rig->peer).checked, NODE_CHECKED_OK);
    ck_assert_uint_ge(metrics_of(rig, rig->leader).digests_different_total, 1);
    ck_assert(view_of(rig, rig->peer).diverged);
    expect_no_local_read(rig, rig->peer);
    send_many(rig, LATER);

    deliver_all_chunks(rig);
    run(rig, INSTALL_MS);

    expect_equal(rig);
    ck_assert(!view_of(rig, rig->peer).diverged);
    ck_assert(!view_of(rig, rig->peer).quarantined);
    ck_assert_uint_eq(metrics_of(rig, rig->leader).catchups[NODE_BY_FULL][NODE_WHY_DIVERGED], 1);

    run(rig, NODE_DIGEST_ROUNDS * NODE_SECOND_MS);
    ck_assert_int_eq(replica_of(rig, rig->peer).checked, NODE_CHECKED_OK);
    rig_free(rig);
}
END_TEST

START_TEST(the_alarm_of_a_replica_that_differs_can_be_cleared_after_its_repair)
{
    struct rig *rig = rig_with_diverged_peer();
    struct node *peer = world_node(rig->world, rig->peer);
    struct node_alarm alarm;

    /* Only the peer has the alarm. */
    ck_assert(!test_alarm(rig->world, rig->leader, NODE_ALARM_DIVERGED, &alarm));
    ck_assert(test_alarm(rig->world, rig->peer, NODE_ALARM_DIVERGED, &alarm));
    ck_assert(alarm.active);
    ck_assert_uint_eq(alarm.slots_count, 1);
    ck_assert_int_eq(node_clear_alarm(peer, NODE_ALARM_DIVERGED, NULL), ERR_CONFLICT);

    deliver_all_chunks(rig);
    run(rig, INSTALL_MS);

    /* It stays until an operator has seen it. */
    ck_assert(test_alarm(rig->world, rig->peer, NODE_ALARM_DIVERGED, &alarm));
    ck_assert(!alarm.active);
    ck_assert_int_eq(node_clear_alarm(peer, NODE_ALARM_DIVERGED, NULL), OK);
    ck_assert(!test_alarm(rig->world, rig->peer, NODE_ALARM_DIVERGED, &alarm));
    rig_free(rig);
}
END_TEST

START_TEST(a_leader_that_differs_hands_over)
{
    struct rig *rig = rig_with_compared_replicas(/* seed */ 21);
    lose_chunks_after(rig, 0);
    restart_with_other_state(rig, rig->leader);

    /* It tries to lead again. */
    ck_assert_uint_ne(world_elect(rig->world, SLOT), 0);
    raft_campaign(node_group_raft(world_node(rig->world, rig->leader), SLOT));
    node_group_touch(world_node(rig->world, rig->leader), SLOT);
    run(rig, ELECTION_MS + COMPARE_MS);
    ck_assert_uint_ne(world_elect(rig->world, SLOT), rig->leader);

    /* The next leader repairs it. */
    deliver_all_chunks(rig);
    run(rig, NODE_CATCHUP_IDLE_MS);
    expect_equal(rig);
    ck_assert_uint_eq(catchups(rig, NODE_BY_FULL), 1);
    rig_free(rig);
}
END_TEST

static bool drop_take_over(const struct parcel *parcel, void *tap)
{
    return parcel->kind == RAFT_TAKE_OVER || tap_drop(parcel, tap);
}

static void quarantine(struct rig *rig, node_id id)
{
    digest_quarantine_damaged(node_group(world_node(rig->world, id), SLOT), "a test");
}

START_TEST(a_quarantined_leader_sends_no_rows)
{
    enum { STEP_MS = 10 };
    struct rig *rig = rig_new((struct setup){.seed = 25, .chunk_rows = SMALL_CHUNK});
    (void)leave_behind(rig, (struct outage){.shared = 100, .missed = 30});
    world_drop_if(rig->world, drop_take_over, &rig->tap); /* so that a handover takes long */

    /* The leader finds its rows wrong just before the peer asks again for lost chunks. */
    lose_chunks_after(rig, 1);
    test_start(rig->world, rig->peer);
    while (rig->tap.seen == 0)
        run(rig, STEP_MS);
    run(rig, NODE_CATCHUP_REFETCH_MS - ONE_TICK_MS);
    quarantine(rig, rig->leader);
    rig->tap.seen = 0;
    run(rig, 4 * ONE_TICK_MS);

    ck_assert_uint_eq(world_leader(rig->world, SLOT), rig->leader);
    ck_assert_int_eq(view_of(rig, rig->leader).state, REPLICA_QUARANTINED);
    ck_assert_int_eq(rig->tap.seen, 0);

    /* The next leader brings both up to date. */
    deliver_all_chunks(rig);
    run(rig, 2 * NODE_CATCHUP_IDLE_MS);
    ck_assert_int_eq(view_of(rig, rig->leader).state, REPLICA_NORMAL);
    expect_equal(rig);
    rig_free(rig);
}
END_TEST

START_TEST(a_quarantine_outlasts_a_delta)
{
    struct rig *rig = rig_new((struct setup){.seed = 26, .chunk_rows = SMALL_CHUNK});
    (void)leave_behind(rig, (struct outage){.shared = 300, .missed = 15});
    begin_stalled_install(rig, /* delivered */ 1);
    struct raft_status status;
    raft_status(node_group_raft(world_node(rig->world, rig->peer), SLOT), &status);
    ck_assert(status.installing);
    ck_assert_int_eq(status.install.kind, RAFT_DELTA);

    quarantine(rig, rig->peer);
    deliver_all_chunks(rig);
    run(rig, 2 * NODE_CATCHUP_IDLE_MS);

    /* A delta keeps the old rows, so only a full copy repairs them. */
    ck_assert_uint_eq(catchups(rig, NODE_BY_FULL), 1);
    ck_assert_int_eq(view_of(rig, rig->peer).state, REPLICA_NORMAL);
    expect_equal(rig);
    rig_free(rig);
}
END_TEST

/* ---- the status of the replicas --------------------------------------------------------------- */

/* Asks node `at` how many of the replicas have applied this index. */
static uint32_t count_applied(struct rig *rig, node_id at, raft_index index)
{
    struct test_call call = order_ok(rig, at, ASK_REPLICAS);
    ck_assert_uint_eq(call.call.admin->items_count, NODES);

    uint32_t applied = 0;
    for (node_id id = 1; id <= NODES; id++)
        applied += answer_of(&call, id)->applied >= index;
    test_call_done(&call);
    return applied;
}

/* The peer has missed so many comparisons of digests that its last result no longer counts. */
static void take_peer_down(struct rig *rig)
{
    world_crash(rig->world, rig->peer, MEMDISK_KEEP_ALL);
    run(rig, NODE_PEER_SILENT_MS + COMPARE_MS);
}

START_TEST(every_node_knows_at_once_who_has_applied_a_delete)
{
    struct rig *rig = rig_with_compared_replicas(/* seed */ 24);

    raft_index index = delete_range(rig, 1, 3);
    ck_assert_uint_ge(count_applied(rig, rig->leader, index), 1);

    /* The rows are not durable yet, and the followers have not reported to the leader. */
    run(rig, 5 * NODE_COMMIT_REPORT_MS);
    for (node_id id = 1; id <= NODES; id++)
        ck_assert_uint_eq(count_applied(rig, id, index), NODES);
    rig_free(rig);
}
END_TEST

START_TEST(a_replica_that_is_down_is_reported_as_unchecked)
{
    struct rig *rig = rig_with_compared_replicas(/* seed */ 22);
    ck_assert_int_eq(replica_of(rig, rig->peer).checked, NODE_CHECKED_OK);

    take_peer_down(rig);

    ck_assert_int_eq(replica_of(rig, rig->peer).checked, NODE_UNCHECKED);
    ck_assert_int_eq(replica_of(rig, rig->third).checked, NODE_CHECKED_OK);
    ck_assert_int_eq(replica_of(rig, rig->leader).checked, NODE_CHECKED_OK);
    rig_free(rig);
}
END_TEST

START_TEST(a_replica_that_missed_one_delete_gets_it_from_the_log)
{
    struct rig *rig = rig_with_compared_replicas(/* seed */ 22);
    take_peer_down(rig);
    raft_index index = delete_range(rig, 1, 3);
    run(rig, SETTLE_MS);
    ck_assert_uint_eq(count_applied(rig, rig->leader, index), NODES - 1);
    ck_assert_uint_eq(count_applied(rig, rig->third, index), NODES - 1);

    test_start(rig->world, rig->peer);
    run(rig, INSTALL_MS);

    ck_assert_uint_eq(catchups(rig, NODE_BY_LOG), 1);
    ck_assert_uint_eq(catchups(rig, NODE_BY_DELTA), 0);
    ck_assert_uint_eq(count_applied(rig, rig->leader, index), NODES);
    rig_free(rig);
}
END_TEST

START_TEST(a_follower_asks_the_leader_for_the_status_of_the_replicas)
{
    struct rig *rig = rig_with_compared_replicas(/* seed */ 22);
    take_peer_down(rig);
    (void)delete_range(rig, 1, 3);
    run(rig, SETTLE_MS);
    ck_assert_uint_lt(view_of(rig, rig->third).replicas_count, NODES);

    struct test_call call = order_ok(rig, rig->third, (struct node_call){.kind = NODE_CALL_SLOT});

    ck_assert(call.call.admin->has_slot);
    const struct node_slot *told = &call.call.admin->slot;
    ck_assert_uint_eq(told->replicas_count, NODES);
    ck_assert_int_eq(replica_in(told, rig->peer).state, NODE_DOWN);
    ck_assert(replica_in(told, rig->leader).leader);

    struct node_slot of_leader = view_of(rig, rig->leader);
    ck_assert_uint_eq(told->last_index, of_leader.last_index);
    ck_assert_uint_eq(told->delete_log_count, of_leader.delete_log_count);
    ck_assert(hash128_is_equal(told->digest, of_leader.digest));
    ck_assert_uint_eq(told->digest_index, of_leader.digest_index);
    for (uint32_t i = 0; i < NODES; i++) {
        ck_assert_uint_eq(told->replicas[i].match_index, of_leader.replicas[i].match_index);
        ck_assert_uint_eq(told->replicas[i].lag, of_leader.replicas[i].lag);
        ck_assert_int_eq(told->replicas[i].checked, of_leader.replicas[i].checked);
    }
    test_call_done(&call);
    rig_free(rig);
}
END_TEST

/* ---- random faults ---------------------------------------------------------------------------- */

static bool one_in(struct rng *rng, uint64_t n)
{
    return rng_below(rng, n) == 0;
}

/* Loses some frames of installs and digests, but no Raft packets. */
static bool random_drop(const struct parcel *parcel, void *rng)
{
    return parcel->kind >= PARCEL_INSTALL && one_in(rng, 10);
}

/* About half of the calls are sends, and a quarter are deletes. The others are an operator's. */
static struct node_call draw_call(struct rng *rng, node_id leader)
{
    enum { SEQS = 30, RANGE_MAX = 6, MESSAGE_NUMBERS = 1000 };
    static const char *const channels[] = {"c", "d", "e"};
    const char *channel = channels[rng_below(rng, ARRAY_LEN(channels))];
    uint64_t what = rng_below(rng, 12);

    if (what < 3) {
        uint64_t start = 1 + rng_below(rng, SEQS);
        uint64_t end = start + rng_below(rng, RANGE_MAX);
        return (struct node_call){.kind = NODE_CALL_COMMAND, .command = test_delete(channel, start, end)};
    }
    if (what == 3)
        return COMPACT;
    if (what == 4)
        return one_in(rng, 4) ? COLLECT_BY_FORCE : COLLECT;
    if (what == 5 && one_in(rng, 4))
        return full_sync_of(node_after(leader, NODES));

    char number[24];
    (void)snprintf(number, sizeof(number), "n%u", (unsigned)rng_below(rng, MESSAGE_NUMBERS));
    struct blob *append = test_append(channel, "x", one_in(rng, 2) ? number : NULL);
    return (struct node_call){.kind = NODE_CALL_COMMAND, .command = append};
}

/* The call may fail, but must be answered by its deadline. */
static void random_call(struct world *world, struct rng *rng, node_id leader)
{
    enum { DEADLINE_MS = 2000 };
    struct test_call call = {.call = draw_call(rng, leader)};
    ck_assert_int_eq(test_call_start(world, leader, &call, DEADLINE_MS), OK);
    test_wait(world, &call, DEADLINE_MS + ONE_TICK_MS);
    test_call_done(&call);
}

static void heal_links_and_disks(struct world *world)
{
    world_cut(world, 0, 0, /* is_cut */ false);
    for (node_id id = 1; id <= NODES; id++) {
        world->machines[id].is_disk_stalled = false;
        world->machines[id].is_background_stalled = false;
    }
}

static void random_fault(struct world *world, struct rng *rng)
{
    enum { SURVIVING_BATCHES = 3, PAUSE_MAX_MS = 1500 };
    node_id id = 1 + rng_below(rng, NODES);
    switch (rng_below(rng, 12)) {
    case 0:
        if (world_node(world, id) != NULL)
            world_crash(world, id, one_in(rng, 2) ? MEMDISK_KEEP_ALL : (int64_t)rng_below(rng, SURVIVING_BATCHES));
        break;
    case 1:
    case 2:
        if (world_node(world, id) == NULL)
            test_start(world, id);
        break;
    case 3: {
        bool is_cut = one_in(rng, 2);
        world_cut(world, id, 1 + rng_below(rng, NODES), is_cut);
        break;
    }
    case 4:
    case 5:
        heal_links_and_disks(world);
        break;
    case 6:
        world->machines[id].is_disk_stalled = one_in(rng, 2);
        break;
    case 7:
        world->machines[id].is_background_stalled = one_in(rng, 2);
        break;
    default:
        world_run(world, rng_below(rng, PAUSE_MAX_MS));
        break;
    }
}

/* A node may stop by itself only because its disk was stalled for too long. */
static void end_failed_processes(struct world *world)
{
    for (node_id id = 1; id <= NODES; id++) {
        if (world->machines[id].fatal != OK && world_node(world, id) != NULL) {
            ck_assert_int_eq(world->machines[id].fatal, ERR_DISK_FAILED);
            world_crash(world, id, MEMDISK_KEEP_ALL);
        }
    }
}

static void start_stopped_nodes(struct world *world)
{
    for (node_id id = 1; id <= NODES; id++)
        if (world_node(world, id) == NULL)
            test_start(world, id);
}

START_TEST(replicas_are_equal_after_random_faults)
{
    enum { FIRST_SEED = 1000, FAULTS = 200, CALLS_PER_FAULT = 3 };
    uint64_t seed = FIRST_SEED + (uint64_t)_i;
    struct rng rng = rng_of(seed), drops = rng_of((uint64_t)_i);

    /* The nodes keep so little that most outages need an install. */
    struct world_options options = short_log(seed);
    options.node.delete_log_max_records = 4;
    options.node.delete_log_retention_ms = 2 * NODE_COLLECT_INTERVAL_MS;
    options.node.dedup_window_ms = 4 * NODE_COLLECT_INTERVAL_MS;
    options.node.catchup_chunk_rows = SMALL_CHUNK;
    struct world *world = world_new(&options);
    start_stopped_nodes(world);

    /* Clients go on among crashes, cut links, lost frames and stalled disks. */
    world_drop_if(world, random_drop, &drops);
    for (int fault = 0; fault < FAULTS; fault++) {
        random_fault(world, &rng);
        end_failed_processes(world);
        node_id leader = world_leader(world, SLOT);
        for (int i = 0; leader != 0 && i < CALLS_PER_FAULT && world->machines[leader].fatal == OK; i++)
            random_call(world, &rng, leader);
    }

    world_drop_if(world, NULL, NULL);
    heal_links_and_disks(world);
    end_failed_processes(world);
    start_stopped_nodes(world);
    ck_assert_uint_ne(world_elect(world, SLOT), 0);
    world_run(world, MINUTE_MS);

    /* They are equal, and no repair was needed for that. */
    expect_equal(&(struct rig){.world = world});
    for (node_id id = 1; id <= NODES; id++)
        ck_assert_uint_eq(test_metrics(world, id).digests_different_total, 0);
    world_free(world);
}
END_TEST

Suite *suite_catchup(void)
{
    Suite *suite = UNIT_SUITE(
        "catchup", 60, a_node_that_was_down_shows_no_deleted_message,
        a_replica_continues_by_log_after_a_delta_and_a_restart, a_replica_applies_its_log_before_it_gets_rows,
        an_install_discards_uncommitted_entries_beyond_its_target, a_replica_catches_up_while_appends_continue,
        a_replica_below_the_floor_gets_a_full_install, delete_records_stay_until_every_member_has_applied_them,
        too_many_delete_records_raise_the_floor, an_operator_compacts_the_log, a_second_compaction_has_nothing_to_do,
        a_compaction_leaves_a_node_that_is_down_behind, an_operator_requests_a_full_install,
        only_a_follower_can_get_a_full_install, a_replica_with_older_rows_purges_them_again,
        a_copy_that_stalls_makes_purge_and_repair_overdue, a_chunk_that_is_slow_to_read_is_sent,
        a_snapshot_that_is_slow_to_take_is_sent, a_lost_chunk_is_sent_before_the_one_that_is_being_read,
        a_receiver_whose_read_hangs_loses_its_session, a_chunk_that_is_slow_to_merge_ends_neither_node_nor_session,
        a_delta_waits_for_space_on_the_receivers_disk, lost_chunks_are_sent_again, chunks_on_a_slow_link_are_sent_once,
        an_install_that_meets_a_limit_fails, an_install_survives_a_change_of_leader,
        a_chunk_of_an_ended_install_is_refused, a_chunk_with_a_flipped_bit_is_refused,
        a_repeated_end_of_an_install_leaves_no_work, the_log_is_kept_until_a_replica_has_caught_up,
        the_log_is_not_kept_for_a_replica_that_gets_no_closer, a_low_disk_ends_an_install_that_keeps_a_large_log,
        an_install_may_take_hours_but_not_stall, an_install_ends_before_it_makes_a_purge_late,
        writes_continue_during_an_install, a_replica_serves_no_reads_during_an_install,
        a_replica_forwards_writes_during_an_install, the_leader_estimates_how_long_an_install_still_takes,
        equal_replicas_are_reported_as_checked, a_replica_that_differs_from_the_majority_is_repaired,
        the_alarm_of_a_replica_that_differs_can_be_cleared_after_its_repair, a_leader_that_differs_hands_over,
        a_quarantined_leader_sends_no_rows, a_quarantine_outlasts_a_delta,
        every_node_knows_at_once_who_has_applied_a_delete, a_replica_that_is_down_is_reported_as_unchecked,
        a_replica_that_missed_one_delete_gets_it_from_the_log,
        a_follower_asks_the_leader_for_the_status_of_the_replicas);
    TCase *loops = tcase_create("loops");
    tcase_set_timeout(loops, 120);
    tcase_add_loop_test(loops, an_install_survives_a_crash_at_each_chunk, 0, CRASH_CASES);
    tcase_add_loop_test(loops, replicas_are_equal_after_random_faults, 0, (int)unit_rounds(20));
    suite_add_tcase(suite, loops);
    return suite;
}
