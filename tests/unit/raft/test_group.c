/* SPDX-License-Identifier: Apache-2.0 */
/* Groups of several nodes. Time passes only in group_tick. */
#include <string.h>

#include "group.h"
#include "suites.h"

enum {
    HEARTBEAT_TICKS = 3, /* these two are the defaults of raft_options_init */
    ELECTION_TICKS = 15,
    TIMEOUT_MAX_TICKS = 2 * ELECTION_TICKS, /* every election timeout is shorter */
    FEW_HEARTBEATS_TICKS = 3 * HEARTBEAT_TICKS,
    FAILOVER_TICKS = TIMEOUT_MAX_TICKS + FEW_HEARTBEATS_TICKS, /* enough if the first election succeeds */
    LONG_TICKS = 10 * TIMEOUT_MAX_TICKS,
};

enum {
    NOBODY = 0,
    FIRST_TERM = 1,
    EMPTY_ENTRY = 1, /* a new leader appends one */
    ENTRY_BYTES = 10,
    DISK_FREE_MB = 100,
    READ_TAG = 40,
};

static struct group group;

static struct raft *raft_of(node_id id)
{
    return group.nodes[id].raft;
}

static struct raft_status status_of(node_id id)
{
    struct raft_status ret;
    raft_status(raft_of(id), &ret);
    return ret;
}

/* What the leader knows of a peer. */
static struct raft_progress_status progress_of(node_id leader, node_id peer)
{
    struct raft_status status = status_of(leader);
    for (uint32_t i = 0; i < status.peers_count; i++)
        if (status.peers[i].peer == peer)
            return status.peers[i];
    ck_abort_msg("the leader has no such peer");
    return (struct raft_progress_status){0};
}

/* Starts the voters, from node 1 on, and after them spare nodes that are not members yet. */
static void start_with_spares(int voters, int spares)
{
    group_init(&group, voters + spares, voters);
    ck_assert_uint_eq(group.options.heartbeat_ticks, HEARTBEAT_TICKS);
    ck_assert_uint_eq(group.options.election_ticks, ELECTION_TICKS);
}

static void start(int voters)
{
    start_with_spares(voters, /* spares */ 0);
}

/* The node also gets the current group.options. */
static void restart(node_id id)
{
    group_stop(&group, id);
    group_start(&group, id);
}

static void elect(node_id id)
{
    ck_assert_uint_eq(group_elect(&group, id), id);
}

static void start_three_led_by_1(void)
{
    start(/* voters */ 3);
    elect(1);
}

static enum err propose_bytes(node_id id, uint32_t bytes)
{
    return group_propose(&group, id, bytes, /* count */ 1);
}

static void propose(node_id leader, uint32_t count)
{
    ck_assert_int_eq(group_propose(&group, leader, ENTRY_BYTES, count), OK);
}

static void replicate(node_id leader, uint32_t count)
{
    propose(leader, count);
    group_settle(&group);
}

/* The nodes 1 to last_id follow this leader, and have applied its whole log. */
static void assert_in_step(node_id leader, node_id last_id)
{
    raft_index last = group_last(&group, leader);
    for (node_id id = 1; id <= last_id; id++) {
        struct raft_status status = status_of(id);
        ck_assert_uint_eq(status.last.index, last);
        ck_assert_uint_eq(status.commit, last);
        ck_assert_uint_eq(status.applied, last);
        ck_assert_uint_eq(status.leader, leader);
        ck_assert_uint_eq(group.nodes[id].applied, last);
    }
}

/* Each digit is a node. */
static struct raft_config config_of(const char *voters, const char *learners)
{
    struct raft_config ret;
    memset(&ret, 0, sizeof(ret));
    for (; *voters != '\0'; voters++)
        ret.voters[ret.voters_count++] = (node_id)(*voters - '0');
    for (; *learners != '\0'; learners++)
        ret.learners[ret.learners_count++] = (node_id)(*learners - '0');
    return ret;
}

static void assert_config(node_id id, const char *voters, const char *learners)
{
    struct raft_config want = config_of(voters, learners);
    struct raft_status status = status_of(id);
    ck_assert_mem_eq(&status.config, &want, sizeof(want));
    ck_assert(!status.config_pending);
}

static enum err change(node_id id, const char *voters, const char *learners)
{
    struct raft_config target = config_of(voters, learners);
    enum err ret = raft_change_config(raft_of(id), &target);
    raft_check(raft_of(id));
    return ret;
}

static void change_and_settle(node_id leader, const char *voters, const char *learners)
{
    ck_assert_int_eq(change(leader, voters, learners), OK);
    group_settle(&group);
}

/* ---- elections -------------------------------------------------------------------------------- */
START_TEST(a_timeout_elects_a_leader_that_stays)
{
    enum { VOTERS = 5 };
    start(VOTERS);

    group_tick(&group, 2 * TIMEOUT_MAX_TICKS);
    node_id leader = group_leader(&group);
    ck_assert_uint_ne(leader, NOBODY);
    assert_in_step(leader, VOTERS);

    raft_term term = status_of(leader).term;
    group_tick(&group, LONG_TICKS);
    ck_assert_uint_eq(group_leader(&group), leader);
    ck_assert_uint_eq(status_of(leader).term, term);
    group_done(&group);
}
END_TEST

START_TEST(a_leader_that_was_cut_off_returns)
{
    enum { LOST_ENTRIES = 7, NEW_ENTRIES = 3 };
    start_three_led_by_1();

    /* Without a majority it steps down (CheckQuorum), and the others go on. */
    group.cut[1] = true;
    propose(1, LOST_ENTRIES);
    group_tick(&group, 2 * TIMEOUT_MAX_TICKS + FEW_HEARTBEATS_TICKS);
    node_id leader = group_leader(&group);
    ck_assert_uint_ne(leader, 1);
    ck_assert_uint_ne(leader, NOBODY);
    ck_assert_int_eq(raft_role(raft_of(1)), RAFT_CANDIDATE_PRE);
    replicate(leader, NEW_ENTRIES);

    /* Its return causes no election (PreVote), and its own entries are overwritten. */
    raft_term term = status_of(leader).term;
    group.cut[1] = false;
    group_tick(&group, 2 * FEW_HEARTBEATS_TICKS);
    ck_assert_uint_eq(group_leader(&group), leader);
    ck_assert_uint_eq(status_of(leader).term, term);
    assert_in_step(leader, 3);
    group_done(&group);
}
END_TEST

START_TEST(a_forgotten_leader_is_replaced_before_any_timeout)
{
    start_three_led_by_1();

    group_stop(&group, 1);
    raft_forget_leader(raft_of(2));
    raft_forget_leader(raft_of(3));
    group_tick(&group, ELECTION_TICKS - 1);

    ck_assert_uint_ne(group_leader(&group), NOBODY);
    group_done(&group);
}
END_TEST

START_TEST(a_pinned_timeout_ends_at_its_tick)
{
    enum { EARLY_TICKS = 20, LATE_TICKS = 40 };
    start(/* voters */ 3);
    raft_pin_timeout(raft_of(1), LATE_TICKS);
    raft_pin_timeout(raft_of(2), EARLY_TICKS);
    raft_pin_timeout(raft_of(3), LATE_TICKS);

    group_tick(&group, EARLY_TICKS - 1);
    ck_assert_uint_eq(group_leader(&group), NOBODY);
    group_tick(&group, 1);
    ck_assert_uint_eq(group_leader(&group), 2);

    /* The pin also holds for later timeouts. */
    group.cut[2] = true;
    group_tick(&group, LATE_TICKS - 1);
    ck_assert_uint_eq(raft_current_term(raft_of(1)), FIRST_TERM);

    /* Without the pin, the current timeout stays, and the next one is random. */
    raft_pin_timeout(raft_of(3), /* random */ 0);
    raft_tick(raft_of(3), TIMEOUT_MAX_TICKS);
    group_settle(&group);
    ck_assert_uint_ne(group_leader(&group), 2);
    group_done(&group);
}
END_TEST

START_TEST(a_restart_of_all_nodes_keeps_what_was_committed)
{
    enum { ENTRIES = 10 };
    start_three_led_by_1();
    replicate(1, ENTRIES);

    for (node_id id = 1; id <= 3; id++)
        restart(id);

    /* Even without a leader, each node knows that its applied entries are committed. */
    for (node_id id = 1; id <= 3; id++)
        ck_assert_uint_eq(status_of(id).commit, EMPTY_ENTRY + ENTRIES);

    group_tick(&group, 2 * TIMEOUT_MAX_TICKS);
    node_id leader = group_leader(&group);
    ck_assert_uint_ne(leader, NOBODY);
    ck_assert_uint_gt(status_of(leader).term, FIRST_TERM);
    assert_in_step(leader, 3);
    group_done(&group);
}
END_TEST

/* ---- replication ------------------------------------------------------------------------------ */
START_TEST(entries_reach_all_nodes)
{
    enum { BATCHES = 100, BATCH_ENTRIES = 10 };
    start_three_led_by_1();

    for (int i = 0; i < BATCHES; i++)
        replicate(1, BATCH_ENTRIES);

    ck_assert_uint_eq(group_last(&group, 1), EMPTY_ENTRY + BATCHES * BATCH_ENTRIES);
    assert_in_step(1, 3);
    group_done(&group);
}
END_TEST

START_TEST(a_long_stream_of_entries_reaches_all_nodes)
{
    enum { BATCHES = 1000, BATCH_ENTRIES = 64, BYTES = 512 };
    start_three_led_by_1();
    group.check = false; /* it would take most of the time */

    for (int i = 0; i < BATCHES; i++) {
        ck_assert_int_eq(group_propose(&group, 1, BYTES, BATCH_ENTRIES), OK);
        group_settle(&group);
    }
    ck_assert_uint_eq(group_last(&group, 1), EMPTY_ENTRY + BATCHES * BATCH_ENTRIES);
    assert_in_step(1, 3);

    group_tick(&group, LONG_TICKS);
    assert_in_step(1, 3);
    group_done(&group);
}
END_TEST

START_TEST(a_follower_refuses_proposals)
{
    start_three_led_by_1();

    ck_assert_int_eq(propose_bytes(2, ENTRY_BYTES), ERR_NOT_LEADER);
    group_done(&group);
}
END_TEST

START_TEST(an_idle_group_writes_nothing)
{
    start_three_led_by_1();
    replicate(1, /* count */ 10);
    uint64_t leader_writes = group.nodes[1].tickets, follower_writes = group.nodes[2].tickets;

    group_tick(&group, LONG_TICKS);

    ck_assert_uint_eq(group.nodes[1].tickets, leader_writes);
    ck_assert_uint_eq(group.nodes[2].tickets, follower_writes);
    group_done(&group);
}
END_TEST

/* A probe would limit the peer to one packet at a time. */
START_TEST(a_peer_that_has_not_restarted_is_not_probed_again)
{
    start_three_led_by_1();

    raft_tick(raft_of(1), HEARTBEAT_TICKS);

    while (group_settle_once(&group))
        ck_assert_int_eq(progress_of(1, 2).state, RAFT_REPLICATE);
    group_done(&group);
}
END_TEST

enum { UNCOMMITTED_MAX_BYTES = 1000, ENTRY_MAX_BYTES = 5 * UNCOMMITTED_MAX_BYTES };

static void start_with_small_limits(void)
{
    start(/* voters */ 3);
    group.options.uncommitted_max_bytes = UNCOMMITTED_MAX_BYTES;
    group.options.entry_max_bytes = ENTRY_MAX_BYTES;
    restart(1);
    elect(1);
}

START_TEST(too_large_an_entry_is_refused)
{
    start_with_small_limits();

    ck_assert_int_eq(propose_bytes(1, ENTRY_MAX_BYTES + 1), ERR_TOO_LARGE);
    group_done(&group);
}
END_TEST

START_TEST(uncommitted_bytes_are_limited)
{
    enum { LARGE_BYTES = 4 * UNCOMMITTED_MAX_BYTES };
    start_with_small_limits();

    /* A single entry may exceed the limit, but then nothing more is accepted. */
    ck_assert_int_eq(propose_bytes(1, LARGE_BYTES), OK);
    ck_assert_int_eq(propose_bytes(1, 1), ERR_BUSY);
    ck_assert_uint_eq(status_of(1).uncommitted_bytes, LARGE_BYTES);

    /* After its commit there is room for exactly the limit. */
    group_settle(&group);
    ck_assert_uint_eq(status_of(1).uncommitted_bytes, 0);
    ck_assert_int_eq(group_propose(&group, 1, UNCOMMITTED_MAX_BYTES / 2, /* count */ 2), OK);
    ck_assert_int_eq(propose_bytes(1, 1), ERR_BUSY);
    group_done(&group);
}
END_TEST

static bool has_backlog_after_restart(node_id id)
{
    restart(id);
    group_tick(&group, 3 * TIMEOUT_MAX_TICKS);
    return raft_has_backlog(raft_of(id));
}

START_TEST(a_leader_that_does_not_apply_gets_a_backlog)
{
    enum { UNAPPLIED_MAX_BYTES = 1000 };
    start(/* voters */ 3);
    group.options.unapplied_max_bytes = UNAPPLIED_MAX_BYTES;
    restart(1);
    elect(1);
    group.nodes[1].is_stalled = true;
    ck_assert_int_eq(group_propose(&group, 1, (UNAPPLIED_MAX_BYTES - 1) / 3, /* count */ 3), OK);
    group_settle(&group);

    /* The last byte counts only when it is committed. */
    ck_assert_int_eq(propose_bytes(1, 1), OK);
    ck_assert(!raft_has_backlog(raft_of(1)));
    group_settle(&group);
    ck_assert(raft_has_backlog(raft_of(1)));

    /* The leader can still propose its own commands. */
    ck_assert_int_eq(propose_bytes(1, 1), OK);
    group_settle(&group);

    /* Entries that are only on the disk count too, until they are applied. */
    ck_assert(has_backlog_after_restart(1));
    group.nodes[1].is_stalled = false;
    ck_assert(!has_backlog_after_restart(1));
    group_done(&group);
}
END_TEST

/* The leader does not know the sizes of applied entries, and so sends one packet of them after the other. */
START_TEST(a_follower_gets_many_applied_entries)
{
    enum { BATCHES = 200, BATCH_ENTRIES = 50, BYTES = 5000, ENTRIES = BATCHES * BATCH_ENTRIES };
    start_three_led_by_1();
    group.cut[3] = true;
    for (int i = 0; i < BATCHES; i++) {
        ck_assert_int_eq(group_propose(&group, 1, BYTES, BATCH_ENTRIES), OK);
        group_settle(&group);
    }

    group.cut[3] = false;
    group_tick(&group, FEW_HEARTBEATS_TICKS);

    ck_assert_uint_eq(group_last(&group, 3), EMPTY_ENTRY + ENTRIES);
    assert_in_step(1, 3);
    struct raft_progress_status progress = progress_of(1, 3);
    ck_assert_uint_eq(progress.inflight_packets, 0);
    ck_assert_uint_eq(progress.inflight_bytes, 0);
    ck_assert_uint_le(progress.round_ticks, FEW_HEARTBEATS_TICKS);
    group_done(&group);
}
END_TEST

/* Runs in small steps, because amnesia lasts for only a few packets. */
static bool enters_amnesia_soon(node_id id, node_id leader)
{
    enum { ROUNDS_PER_TICK = 3 };
    bool ret = false;
    for (int tick = 0; tick < 4 * HEARTBEAT_TICKS; tick++) {
        raft_tick(raft_of(leader), 1);
        for (int round = 0; round < ROUNDS_PER_TICK && !ret; round++) {
            group_settle_once(&group);
            ret = status_of(id).amnesia;
        }
    }
    return ret;
}

/* R19: such a node does not vote or count until it has the entries again. */
START_TEST(the_leader_detects_a_peer_that_lost_entries)
{
    enum { ENTRIES = 20, KEPT_ENTRIES = 10 };
    start(/* voters */ 3);
    group.options.append_max_entries = 2; /* the recovery must take several packets */
    restart(1);
    elect(1);
    replicate(1, ENTRIES);

    /* The disk of node 3 loses entries and the promise file, so the node cannot notice the loss. */
    group_stop(&group, 3);
    group.nodes[3].log_count = KEPT_ENTRIES;
    group.nodes[3].applied = group.nodes[3].commit = KEPT_ENTRIES;
    group_start(&group, 3);
    ck_assert(!status_of(3).amnesia);

    group.cut[2] = true;
    ck_assert(enters_amnesia_soon(3, /* leader */ 1));

    group.cut[2] = false;
    group_settle(&group);
    group_tick(&group, FAILOVER_TICKS);
    node_id leader = group_leader(&group);
    replicate(leader, /* count */ 1);
    ck_assert(!status_of(3).amnesia);
    assert_in_step(leader, 3);
    group_done(&group);
}
END_TEST

/* ---- reads ------------------------------------------------------------------------------------ */
/* The node has got one answer, and it is the expected one. */
static void assert_read(node_id id, uint64_t tag, enum err err)
{
    ck_assert_uint_eq(group.nodes[id].reads, 1);
    ck_assert_uint_eq(group.nodes[id].read.tag, tag);
    ck_assert_int_eq(group.nodes[id].read.err, err);
}

START_TEST(a_read_needs_a_leader)
{
    start(/* voters */ 3);

    ck_assert_int_eq(raft_read(raft_of(2), READ_TAG), ERR_NO_LEADER);
    group_done(&group);
}
END_TEST

START_TEST(a_read_on_any_node_gets_the_commit_index)
{
    enum { ENTRIES = 5 };
    start_three_led_by_1();
    replicate(1, ENTRIES);

    for (node_id id = 1; id <= 3; id++) {
        ck_assert_int_eq(raft_read(raft_of(id), READ_TAG + id), OK);
        group_settle(&group);

        assert_read(id, READ_TAG + id, OK);
        ck_assert_uint_eq(group.nodes[id].read.index, EMPTY_ENTRY + ENTRIES);
    }
    group_done(&group);
}
END_TEST

START_TEST(reads_fail_if_the_leader_is_cut_off)
{
    enum { LEADER_TAG = 50, FOLLOWER_TAG };
    start_three_led_by_1();

    /* The answers of a majority to an earlier read must not confirm a later one. */
    ck_assert_int_eq(raft_read(raft_of(1), READ_TAG), OK);
    group_settle(&group);
    assert_read(1, READ_TAG, OK);
    group.nodes[1].reads = 0;

    group.cut[1] = true;
    ck_assert_int_eq(raft_read(raft_of(1), LEADER_TAG), OK);
    ck_assert_int_eq(raft_read(raft_of(2), FOLLOWER_TAG), OK);
    group_settle(&group);
    ck_assert_uint_eq(group.nodes[1].reads, 0);

    /* The leader steps down, and the follower gives it up. */
    group_tick(&group, TIMEOUT_MAX_TICKS + 1);
    assert_read(1, LEADER_TAG, ERR_NO_LEADER);
    assert_read(2, FOLLOWER_TAG, ERR_NO_LEADER);
    group_done(&group);
}
END_TEST

START_TEST(a_single_voter_commits_and_reads_alone)
{
    enum { ENTRIES = 5 };
    start(/* voters */ 1);
    elect(1);

    replicate(1, ENTRIES);
    ck_assert_uint_eq(group.nodes[1].applied, EMPTY_ENTRY + ENTRIES);

    ck_assert_int_eq(raft_read(raft_of(1), READ_TAG), OK);
    group_settle(&group);
    ck_assert_uint_eq(group.nodes[1].read.index, EMPTY_ENTRY + ENTRIES);
    group_done(&group);
}
END_TEST

static void start_single_voter_with_learner(void)
{
    start_with_spares(/* voters */ 1, /* spares */ 1);
    group.options.lazy_commit = true;
    restart(1);
    elect(1);
    change_and_settle(1, "1", "2");
    group_tick(&group, HEARTBEAT_TICKS);
}

START_TEST(a_read_of_a_single_voter_costs_no_packet)
{
    struct raft_update update;
    start_single_voter_with_learner();
    raft_send_commit(raft_of(1));
    group_settle(&group);

    ck_assert_int_eq(raft_read(raft_of(1), READ_TAG), OK);
    raft_take_update(raft_of(1), &update);

    ck_assert_uint_eq(update.reads_count, 1);
    ck_assert_uint_eq(update.packets_count, 0);
    group_done(&group);
}
END_TEST

START_TEST(a_read_of_a_learner_brings_it_the_commit_index)
{
    start_single_voter_with_learner();
    replicate(1, /* count */ 1);
    raft_index last = group_last(&group, 1);
    ck_assert_uint_lt(status_of(2).commit, last);

    ck_assert_int_eq(raft_read(raft_of(2), READ_TAG), OK);
    group_settle(&group);

    assert_read(2, READ_TAG, OK);
    ck_assert_uint_eq(group.nodes[2].read.index, last);
    ck_assert_uint_eq(group.nodes[2].applied, last);
    group_done(&group);
}
END_TEST

/* ---- transfers of the leadership -------------------------------------------------------------- */
START_TEST(only_the_leader_transfers_and_only_to_another_member)
{
    enum { STRANGER = 4 };
    start_with_spares(/* voters */ 3, /* spares */ 1);
    elect(1);

    ck_assert_int_eq(raft_transfer(raft_of(1), STRANGER), ERR_IGNORED);
    ck_assert_int_eq(raft_transfer(raft_of(1), 1), ERR_IGNORED);
    ck_assert_int_eq(raft_transfer(raft_of(2), 3), ERR_NOT_LEADER);
    group_done(&group);
}
END_TEST

START_TEST(a_transfer_replaces_an_active_leader)
{
    start_three_led_by_1();
    raft_term term = status_of(1).term;
    propose(1, /* count */ 5); /* the target must first get these */

    ck_assert_int_eq(raft_transfer(raft_of(1), 3), OK);
    ck_assert_int_eq(raft_transfer(raft_of(1), 2), ERR_TRANSFERRING);
    ck_assert_int_eq(propose_bytes(1, ENTRY_BYTES), ERR_TRANSFERRING);

    group_settle(&group);
    ck_assert_uint_eq(group_leader(&group), 3);
    ck_assert_uint_eq(status_of(3).term, term + 1);
    assert_in_step(3, 3);
    group_done(&group);
}
END_TEST

START_TEST(a_transfer_to_an_unreachable_node_times_out)
{
    start_three_led_by_1();
    group.cut[2] = true;

    ck_assert_int_eq(raft_transfer(raft_of(1), 2), OK);
    group_tick(&group, ELECTION_TICKS - 1);
    ck_assert_int_eq(propose_bytes(1, ENTRY_BYTES), ERR_TRANSFERRING);

    group_tick(&group, 1);
    ck_assert_int_eq(propose_bytes(1, ENTRY_BYTES), OK);
    group_done(&group);
}
END_TEST

START_TEST(a_leader_that_may_not_lead_transfers)
{
    start_three_led_by_1();

    raft_may_lead(raft_of(1), RAFT_LEAD_NO, DISK_FREE_MB);
    group_settle(&group);
    node_id heir = group_leader(&group);
    ck_assert_uint_ne(heir, 1);
    ck_assert_uint_ne(heir, NOBODY);

    /* In the next election it does not campaign, but it votes. */
    node_id third = heir == 2 ? 3 : 2;
    group_stop(&group, heir);
    group_tick(&group, 3 * TIMEOUT_MAX_TICKS);
    ck_assert_int_eq(raft_role(raft_of(1)), RAFT_FOLLOWER);
    ck_assert_uint_eq(group_leader(&group), third);
    group_done(&group);
}
END_TEST

START_TEST(a_leaving_leader_replaces_a_target_that_has_become_unwilling)
{
    start_three_led_by_1();
    raft_may_lead(raft_of(2), RAFT_LEAD_NO, DISK_FREE_MB);
    ck_assert_int_eq(raft_transfer(raft_of(1), 2), OK); /* node 1 does not know it yet */
    raft_may_lead(raft_of(1), RAFT_LEAD_NO, DISK_FREE_MB);
    for (int i = 0; i < ELECTION_TICKS / 2; i++)
        group_tick(&group, 1);
    ck_assert_uint_eq(group_leader(&group), 3);
    group_done(&group);
}
END_TEST

START_TEST(the_last_choice_campaigns_after_the_others)
{
    start_three_led_by_1();
    raft_may_lead(raft_of(2), RAFT_LEAD_LAST, DISK_FREE_MB);
    raft_pin_timeout(raft_of(2), ELECTION_TICKS);
    raft_pin_timeout(raft_of(3), TIMEOUT_MAX_TICKS - 1);

    /* Node 2 has the shortest timeout, and knows that the leader has ended. Node 3 has the longest, but wins. */
    group_stop(&group, 1);
    raft_forget_leader(raft_of(2));
    for (int i = 0; i <= FAILOVER_TICKS; i++) {
        group_tick(&group, 1);
        ck_assert_int_eq(raft_role(raft_of(2)), RAFT_FOLLOWER);
    }
    ck_assert_uint_eq(group_leader(&group), 3);

    /* If no other node can lead, node 2 does, and it stays. */
    raft_may_lead(raft_of(3), RAFT_LEAD_NO, DISK_FREE_MB);
    group_tick(&group, FAILOVER_TICKS);
    for (int i = 0; i < 2 * TIMEOUT_MAX_TICKS; i++) {
        group_tick(&group, 1);
        ck_assert_uint_eq(group_leader(&group), 2);
    }
    group_done(&group);
}
END_TEST

/* ---- changes of the members ------------------------------------------------------------------- */
START_TEST(a_change_needs_the_leader_and_other_valid_members)
{
    start_three_led_by_1();

    ck_assert_int_eq(change(2, "12", ""), ERR_NOT_LEADER);
    ck_assert_int_eq(change(1, "", ""), ERR_BAD_PARAMETER);
    ck_assert_int_eq(change(1, "123", ""), ERR_IGNORED);
    group_done(&group);
}
END_TEST

START_TEST(a_node_learns_then_votes_then_leaves)
{
    start_with_spares(/* voters */ 3, /* spares */ 2);
    elect(1);

    ck_assert_int_eq(change(1, "123", "4"), OK);
    ck_assert_int_eq(change(1, "123", "45"), ERR_CONFIG_PENDING);
    group_settle(&group);
    assert_config(4, "123", "4");

    change_and_settle(1, "1234", "");
    assert_config(4, "1234", "");
    assert_in_step(1, 4);

    change_and_settle(1, "123", "");
    ck_assert_uint_eq(status_of(1).peers_count, 2);

    /* The removed node causes no election. */
    raft_term term = status_of(1).term;
    group_tick(&group, LONG_TICKS);
    ck_assert_uint_eq(group_leader(&group), 1);
    ck_assert_uint_eq(status_of(1).term, term);
    group_done(&group);
}
END_TEST

START_TEST(a_single_voter_adds_a_second_one)
{
    start_with_spares(/* voters */ 1, /* spares */ 1);
    elect(1);
    replicate(1, /* count */ 5);

    change_and_settle(1, "12", "");

    assert_in_step(1, 2);
    group_done(&group);
}
END_TEST

START_TEST(a_joint_configuration_ends_once)
{
    enum { CONFIG_ENTRIES = 2 }; /* the joint configuration, and the final one */
    start_with_spares(/* voters */ 3, /* spares */ 3);
    elect(1);
    replicate(1, /* count */ 20);
    raft_index before = group_last(&group, 1);

    /* Node 2 becomes a learner, 3 is removed, and 4 is added. */
    ck_assert_int_eq(change(1, "14", "2"), OK);
    ck_assert_uint_eq(status_of(1).config.voters_old_count, 3);
    ck_assert_uint_eq(status_of(1).config.learners_next_count, 1);
    ck_assert_int_eq(change(1, "1456", ""), ERR_CONFIG_PENDING);

    group_settle(&group);
    ck_assert_uint_eq(group_last(&group, 1), before + CONFIG_ENTRIES);
    assert_config(1, "14", "2");
    assert_config(4, "14", "2");
    assert_config(2, "14", "2");

    group_tick(&group, LONG_TICKS);
    ck_assert_uint_eq(group_last(&group, 1), before + CONFIG_ENTRIES);
    group_done(&group);
}
END_TEST

START_TEST(a_leader_that_is_replaced_steps_down)
{
    start_with_spares(/* voters */ 3, /* spares */ 3);
    elect(1);

    change_and_settle(1, "456", "");
    group_tick(&group, FAILOVER_TICKS);

    node_id leader = group_leader(&group);
    ck_assert_uint_ge(leader, 4);
    assert_config(leader, "456", "");
    ck_assert_int_eq(raft_role(raft_of(1)), RAFT_FOLLOWER);

    /* The new voters work without it. */
    replicate(leader, /* count */ 3);
    for (node_id id = 4; id <= 6; id++)
        ck_assert_uint_eq(group.nodes[id].applied, group_last(&group, leader));
    group_done(&group);
}
END_TEST

START_TEST(a_leaving_leader_steps_down_if_its_heir_is_removed)
{
    start_with_spares(/* voters */ 3, /* spares */ 1);
    elect(1);

    /* Node 2 is still a voter of the joint configuration when it becomes the target. */
    group.cut[2] = true;
    ck_assert_int_eq(change(1, "134", ""), OK);
    ck_assert_int_eq(raft_transfer(raft_of(1), 2), OK);
    raft_may_lead(raft_of(1), RAFT_LEAD_NO, DISK_FREE_MB);
    group_settle(&group);
    assert_config(1, "134", "");

    group_tick(&group, 3 * TIMEOUT_MAX_TICKS);
    ck_assert_int_eq(raft_role(raft_of(1)), RAFT_FOLLOWER);
    ck_assert_uint_ge(group_leader(&group), 3);
    group_done(&group);
}
END_TEST

/* Only the removed leader has all entries, so only it can win an election, although its own configuration, which is not
 * committed, does not contain it. */
START_TEST(a_removed_leader_can_still_win_an_election)
{
    start(/* voters */ 2);
    elect(1);

    /* It removes itself while it is cut off, and then steps down for lack of a majority. */
    group.cut[2] = true;
    ck_assert_int_eq(change(1, "2", ""), OK);
    group_tick(&group, FAILOVER_TICKS);
    ck_assert_int_ne(raft_role(raft_of(1)), RAFT_LEADER);

    /* It wins again, commits its removal, and hands over. */
    group.cut[2] = false;
    group_tick(&group, 4 * TIMEOUT_MAX_TICKS);
    ck_assert_uint_eq(group_leader(&group), 2);
    assert_config(2, "2", "");

    replicate(2, /* count */ 1);
    ck_assert_uint_eq(status_of(2).commit, group_last(&group, 2));
    group_done(&group);
}
END_TEST

/* A quarantined node does not campaign, so the group would have no leader. */
START_TEST(a_leader_without_a_vote_stays_while_all_voters_are_quarantined)
{
    start(/* voters */ 2);
    elect(1);
    raft_quarantine(raft_of(2), true);

    change_and_settle(1, "2", "1");
    group_tick(&group, LONG_TICKS);
    ck_assert_uint_eq(group_leader(&group), 1);

    /* When the voter is healthy again, the next commit hands over. */
    raft_quarantine(raft_of(2), false);
    replicate(1, /* count */ 1);
    ck_assert_uint_eq(group_leader(&group), 2);
    group_done(&group);
}
END_TEST

/* ---- installs --------------------------------------------------------------------------------- */
/* Compacts the log up to the applied index. */
static void compact(node_id id)
{
    struct group_node *node = &group.nodes[id];
    raft_index to = node->applied;
    uint32_t gone = (uint32_t)(to - node->base.index);
    struct raft_status status = status_of(id);

    node->base = (struct raft_pos){raft_term_at(node->raft, to), to};
    node->base_config = (struct raft_config_at){status.config_pos, status.config};
    node->log_count -= gone;
    memmove(node->log, node->log + gone, node->log_count * sizeof(*node->log));

    raft_compacted(node->raft, to);
    raft_check(node->raft);
}

START_TEST(an_install_catches_up_a_follower)
{
    start_with_spares(/* voters */ 3, /* spares */ 1);
    elect(1);

    /* Node 3 misses entries and a change of the members, and the leader compacts them. */
    group.cut[3] = true;
    replicate(1, /* count */ 50);
    change_and_settle(1, "1234", "");
    compact(1);

    /* The leader keeps asking its driver for an install. */
    group.cut[3] = false;
    group.installs = false;
    group_tick(&group, FEW_HEARTBEATS_TICKS);
    ck_assert_int_eq(progress_of(1, 3).state, RAFT_PROGRESS_DELTA);

    /* The install also brings the configuration. */
    group.installs = true;
    group_tick(&group, FEW_HEARTBEATS_TICKS);
    ck_assert_int_eq(progress_of(1, 3).state, RAFT_REPLICATE);
    assert_in_step(1, 4);
    assert_config(3, "1234", "");

    replicate(1, /* count */ 5);
    assert_in_step(1, 4);
    group_done(&group);
}
END_TEST

/* Node 1 offers a full install of what it has applied. */
static void offer_install(node_id to, uint64_t session)
{
    struct raft_status status = status_of(1);
    const struct raft_install install = {.session = session,
                                         .kind = RAFT_FULL,
                                         .target = {raft_term_at(raft_of(1), status.applied), status.applied},
                                         .config_pos = status.config_pos,
                                         .config = status.config};
    raft_install_offer(raft_of(1), to, &install);
}

/* The driver takes a while to prepare an offer. Meanwhile the peer can have caught up. */
START_TEST(an_install_that_is_not_needed_is_not_offered)
{
    start_three_led_by_1();

    offer_install(3, /* session */ 1);

    ck_assert_int_eq(progress_of(1, 3).state, RAFT_REPLICATE);
    ck_assert(!raft_has_update(raft_of(1)));
    group_done(&group);
}
END_TEST

START_TEST(a_second_offer_does_not_replace_a_running_install)
{
    enum { RUNNING = 1, SECOND };
    start_three_led_by_1();
    ck_assert_int_eq(raft_order_install(raft_of(1), 3), OK);
    offer_install(3, RUNNING);

    offer_install(3, SECOND);

    ck_assert_uint_eq(progress_of(1, 3).install_session, RUNNING);
    group_done(&group);
}
END_TEST

START_TEST(a_quarantined_node_neither_reads_nor_campaigns)
{
    start_three_led_by_1();

    raft_quarantine(raft_of(3), true);

    ck_assert_int_eq(raft_read(raft_of(3), READ_TAG), ERR_UNREADY);
    raft_campaign(raft_of(3));
    ck_assert_int_eq(raft_role(raft_of(3)), RAFT_FOLLOWER);
    group_done(&group);
}
END_TEST

START_TEST(a_quarantined_node_counts_until_others_allow_its_install)
{
    enum { ENTRIES = 10, LAST = EMPTY_ENTRY + 2 * ENTRIES };
    start_three_led_by_1();
    replicate(1, ENTRIES);
    raft_quarantine(raft_of(3), true);

    /* It still acknowledges entries. */
    group.cut[2] = true;
    replicate(1, ENTRIES);
    ck_assert_uint_eq(group.nodes[1].applied, LAST);

    /* Without node 3 there is no majority with all committed entries, so its install must wait for node 2. */
    group.cut[2] = false;
    ck_assert_int_eq(raft_order_install(raft_of(1), 3), ERR_BUSY);
    group_tick(&group, HEARTBEAT_TICKS);
    ck_assert_int_eq(raft_order_install(raft_of(1), 3), OK);

    group_tick(&group, FEW_HEARTBEATS_TICKS);
    ck_assert(!status_of(3).quarantined);
    ck_assert_uint_eq(group.nodes[3].base.index, LAST);
    assert_in_step(1, 3);
    group_done(&group);
}
END_TEST

START_TEST(a_quarantined_node_leads_only_to_hand_over_its_log)
{
    enum { ENTRIES = 5 };
    start_three_led_by_1();

    /* Of the nodes that remain, only the quarantined one has the last entries. */
    group.cut[2] = true;
    replicate(1, ENTRIES);
    raft_quarantine(raft_of(3), true);
    group_stop(&group, 1);
    group.cut[2] = false;

    group_tick(&group, LONG_TICKS);

    ck_assert_uint_eq(group_leader(&group), 2);
    ck_assert_uint_gt(group.nodes[2].applied, EMPTY_ENTRY + ENTRIES);
    group_done(&group);
}
END_TEST

Suite *suite_group(void)
{
    return UNIT_SUITE(
        "group", 60, a_timeout_elects_a_leader_that_stays, a_leader_that_was_cut_off_returns,
        a_forgotten_leader_is_replaced_before_any_timeout, a_pinned_timeout_ends_at_its_tick,
        a_restart_of_all_nodes_keeps_what_was_committed, entries_reach_all_nodes,
        a_long_stream_of_entries_reaches_all_nodes, a_follower_refuses_proposals, an_idle_group_writes_nothing,
        a_peer_that_has_not_restarted_is_not_probed_again, too_large_an_entry_is_refused, uncommitted_bytes_are_limited,
        a_leader_that_does_not_apply_gets_a_backlog, a_follower_gets_many_applied_entries,
        the_leader_detects_a_peer_that_lost_entries, a_read_needs_a_leader, a_read_on_any_node_gets_the_commit_index,
        reads_fail_if_the_leader_is_cut_off, a_single_voter_commits_and_reads_alone,
        a_read_of_a_single_voter_costs_no_packet, a_read_of_a_learner_brings_it_the_commit_index,
        only_the_leader_transfers_and_only_to_another_member, a_transfer_replaces_an_active_leader,
        a_transfer_to_an_unreachable_node_times_out, a_leader_that_may_not_lead_transfers,
        the_last_choice_campaigns_after_the_others, a_leaving_leader_replaces_a_target_that_has_become_unwilling,
        a_change_needs_the_leader_and_other_valid_members, a_node_learns_then_votes_then_leaves,
        a_single_voter_adds_a_second_one, a_joint_configuration_ends_once, a_leader_that_is_replaced_steps_down,
        a_leaving_leader_steps_down_if_its_heir_is_removed, a_removed_leader_can_still_win_an_election,
        a_leader_without_a_vote_stays_while_all_voters_are_quarantined, an_install_catches_up_a_follower,
        an_install_that_is_not_needed_is_not_offered, a_second_offer_does_not_replace_a_running_install,
        a_quarantined_node_neither_reads_nor_campaigns, a_quarantined_node_counts_until_others_allow_its_install,
        a_quarantined_node_leads_only_to_hand_over_its_log);
}
