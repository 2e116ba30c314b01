/* SPDX-License-Identifier: Apache-2.0 */
/* Detects replicas whose data differs from that of the others, and has them repaired. Only digests of the same index
 * can be compared.
 *
 * Once a second the leader sends its newest state (index and digest) to the others, as a *question*. This begins a
 * *round*. Under load, replicas apply entries in different batches, and rarely stop at the same index. So each replica
 * also records its state at multiples of NODE_DIGEST_STRIDE, and the leader sends the newest of those. A follower
 * answers from the states it has recorded. If it has not applied that index yet, it ends a batch of entries exactly
 * there, and answers then. If it is past the index and has no record of it, it answers "unknown".
 *
 * The digest that a majority of the voters has is right. Every member with a different digest gets the leader's
 * *verdict* that it is wrong, and a full install. A leader that is itself in the minority quarantines itself and steps
 * down, and the next leader orders the install. Learners do not count for the majority, because they could not replace
 * a quarantined leader. While no digest has a majority, the slot is undecided, and refuses appends.
 *
 * A member that lags by more than a second cannot answer before the next round begins. So the leader *holds* one round
 * open until every member that is up has answered it, and then holds the next one that begins. A member that owes this
 * answer gets the same question again instead of a new one, because a follower keeps only its newest question.
 *
 * A member that does not answer is unchecked, not ok. */
#include <string.h>

#include "base/alloc.h"
#include "node/catchup/catchup.h"
#include "node/checks/state.h"
#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/limits.h"
#include "sys/log.h"
#include "wire/frame.h"

/* The open rounds. They are the same one while all members answer within a second. */
enum round { ROUND_NEWEST, ROUND_HELD, ROUNDS };

struct answer {
    bool is_given;
    struct hash128 digest;
};

/* The leader's record of another member. */
struct member_record {
    node_id peer;
    bool is_voter;
    struct answer answers[ROUNDS];
    bool is_awaited;        /* the held round stays open for this member */
    bool is_repair_ordered; /* the member was quarantined in this round */
    uint32_t silent_rounds; /* rounds without an answer */
    enum node_checked last_result;
    raft_index index;       /* log index of the last answer */
    raft_index equal_index; /* log index of the last answer that had the right digest; 0: none since an install */
    bool was_behind;        /* the member was down or far behind, and has not caught up yet */
    bool had_install;       /* an install is part of the member's current catch-up */
    bool is_being_replaced; /* an install began in this round, so an answer may describe the old rows */
};

/* The last states (log index and digest) that this replica has reached by applying entries. */
struct digest_ring {
    struct row_applied states[NODE_DIGESTS_KEPT];
    uint32_t count, next_at; /* next_at: where the next state goes */
};

struct comparison {
    struct digest_ring recent;   /* after each apply */
    struct digest_ring strides;  /* at multiples of NODE_DIGEST_STRIDE */
    struct row_applied answered; /* of the last answer, for a repeated question or a late verdict; index 0: none */

    /* follower: the leader's question about an index that is not applied yet; index 0: none */
    struct wire_digest deferred_question;
    node_id deferred_question_from;

    /* leader */
    struct row_applied asked[ROUNDS]; /* the leader's state, as sent in the question; index 0: none */
    raft_term term;                   /* of this round */
    struct member_record records[RAFT_MEMBERS_MAX * 2];
    uint32_t records_count;
    bool self_is_voter;
    enum node_checked self_last_result; /* this replica's last result, at self_index */
    raft_index self_index;
    bool has_quarantined_self; /* the leader found itself in the minority in this round */
};

static struct comparison *comparison_of(struct group *group)
{
    struct slot_checks *checks = checks_of(group);
    if (checks->comparison == NULL)
        checks->comparison = alloc_zero(sizeof(*checks->comparison));
    return checks->comparison;
}

static void ring_add(struct digest_ring *ring, const struct row_applied *state)
{
    ring->states[ring->next_at] = *state;
    ring->next_at = (ring->next_at + 1) % NODE_DIGESTS_KEPT;
    if (ring->count < NODE_DIGESTS_KEPT)
        ring->count++;
}

static const struct row_applied *ring_newest(const struct digest_ring *ring)
{
    if (ring->count == 0)
        return NULL;
    return &ring->states[(ring->next_at + NODE_DIGESTS_KEPT - 1) % NODE_DIGESTS_KEPT];
}

static const struct row_applied *ring_find(const struct digest_ring *ring, raft_index index)
{
    for (uint32_t i = 0; i < ring->count; i++)
        if (ring->states[i].index == index)
            return &ring->states[i];
    return NULL;
}

/* Returns the state that this replica has recorded for the log index, or NULL. */
static const struct row_applied *find_state(const struct comparison *comparison, raft_index index)
{
    if (index != 0 && comparison->answered.index == index)
        return &comparison->answered;
    const struct row_applied *state = ring_find(&comparison->recent, index);
    return state == NULL ? ring_find(&comparison->strides, index) : state;
}

/* Sends questions, answers or verdicts to another node in one frame, which may be lost. */
static void send_digests(struct node *node, node_id to, const struct wire_digest *digests, uint32_t count)
{
    struct buf frame = BUF_INIT;
    digest_encode(&frame, digests, count);

    /* digest_encode writes a frame header, but send_frame adds its own. */
    struct bytes body = bytes_of(frame.data + FRAME_HEADER_BYTES, frame.len - FRAME_HEADER_BYTES);
    if (!node->world.send_frame(node->world.arg, to, FRAME_DIGESTS, body))
        STAT_ADD(node, packets_dropped_total, 1); /* the next round asks again */
    buf_done(&frame);
}

/* Answers the leader's question with `local`, this replica's state at the index of the question. If `local` is NULL,
 * the answer is "unknown". */
static void send_answer(struct group *group, node_id to, const struct wire_digest *question,
                        const struct row_applied *local)
{
    struct wire_digest answer = {.slot = group->slot, .index = question->index};
    if (local == NULL) {
        answer.verdict = DIGEST_UNKNOWN;
    } else {
        answer.digest = local->digest;
        answer.verdict = hash128_is_equal(local->digest, question->digest) ? DIGEST_EQUAL : DIGEST_DIFFERENT;
    }
    send_digests(group->node, to, &answer, 1);
}

/* As send_answer, for a state that this replica has really had. */
static void answer_with_state(struct group *group, node_id to, const struct wire_digest *question,
                              const struct row_applied *local)
{
    if (local != NULL)
        comparison_of(group)->answered = *local;
    send_answer(group, to, question, local);
}

/* ---- every replica records its states -------------------------------------------------------- */

void digest_on_applied(struct group *group, const struct row_applied *state)
{
    struct comparison *comparison = comparison_of(group);
    ring_add(&comparison->recent, state);
    if (state->index % NODE_DIGEST_STRIDE == 0)
        ring_add(&comparison->strides, state);

    /* The leader may have asked about an index before this replica had applied it. Answer once that index is reached.
     * An index of 0 means that no question waits. */
    struct wire_digest deferred_question = comparison->deferred_question;
    if (deferred_question.index != 0 && state->index >= deferred_question.index) {
        comparison->deferred_question.index = 0;
        answer_with_state(group, comparison->deferred_question_from, &deferred_question,
                          find_state(comparison, deferred_question.index));
    }
}

raft_index digest_choose_batch_end(const struct group *group, raft_index from, raft_index to)
{
    assert(from > 0 && from <= to);
    const struct comparison *comparison = checks_of(group)->comparison;
    if (group_is_alone(group))
        return to;

    /* All replicas record their digest at the multiples of the stride, so a batch must not run past one. With a
     * stride of 1024, the batch for the entries [1000, 1100] ends at 1024. */
    raft_index next_multiple = (from + NODE_DIGEST_STRIDE - 1) / NODE_DIGEST_STRIDE * NODE_DIGEST_STRIDE;
    raft_index last_index = MIN(next_multiple, to);

    /* Stop earlier if the leader's question waits for an index in this batch. */
    if (comparison != NULL && comparison->deferred_question.index >= from)
        last_index = MIN(last_index, comparison->deferred_question.index);
    return last_index;
}

void digest_discard_states(struct group *group)
{
    struct comparison *comparison = checks_of(group)->comparison;
    if (comparison != NULL) {
        comparison->recent = comparison->strides = (struct digest_ring){0};
        comparison->answered.index = comparison->deferred_question.index = 0;
    }
}

/* ---- the leader begins a round --------------------------------------------------------------- */

/* Returns the leader's record of the member `peer`, which may not have answered yet. NULL if there is no record. */
static struct member_record *find_record(struct comparison *comparison, node_id peer)
{
    for (uint32_t i = 0; i < comparison->records_count; i++)
        if (comparison->records[i].peer == peer)
            return &comparison->records[i];
    return NULL;
}

/* Takes a member out of the held round, whose result would be out of date for it. */
static void leave_held_round(struct member_record *record)
{
    record->is_awaited = record->answers[ROUND_HELD].is_given = false;
}

void digest_on_install_offered(struct group *group, node_id peer)
{
    struct comparison *comparison = checks_of(group)->comparison;
    struct member_record *record = comparison == NULL ? NULL : find_record(comparison, peer);
    if (record != NULL) {
        record->had_install = record->is_being_replaced = true;
        record->equal_index = 0;
        leave_held_round(record);
    }
}

/* Keeps the metric that counts how often a member catches up from the Raft log alone, without an install. The leader
 * calls this for each member in each round. `peer` is Raft's view of the member, and last_index is the end of the
 * leader's log. */
static void count_catchup_by_log(struct group *group, struct member_record *member,
                                 const struct raft_progress_status *peer, raft_index last_index)
{
    struct node *node = group->node;
    uint64_t lag = last_index - peer->match;

    /* A catch-up begins when the member misses entries while it is down, or lags far. */
    bool misses_entries = !peer->active && lag > 0;
    if (misses_entries || lag > node->options.replica_lag_threshold)
        member->was_behind = true;

    /* digest_on_install_offered sets had_install for every install, also for one that repairs wrong rows of a member
     * that is not behind. Clear the flag in that case. Otherwise the member's next catch-up would seem to have needed
     * an install, and would not be counted. */
    if (!member->was_behind && lag == 0)
        member->had_install = false;

    /* The catch-up ends when the member has the whole log again. */
    bool is_up_to_date = peer->state == RAFT_REPLICATE && peer->active && lag == 0;
    if (!member->was_behind || !is_up_to_date)
        return;

    if (!member->had_install) {
        atomic_fetch_add_explicit(&node->stats.catchups[NODE_BY_LOG][NODE_WHY_BEHIND], 1, memory_order_relaxed);
        log_info("node", "catch-up ended: the log was enough", "slot=%u peer=%" PRIu64 " mode=log match=%" PRIu64,
                 group->slot, peer->peer, peer->match);
    }
    member->was_behind = member->had_install = false;
}

/* Prepares comparison->records for a new round: one record for each other current member of the slot, marked as not
 * having answered. A member keeps its last_result, which says whether its digest was right when last compared. */
static void reset_records(struct group *group, const struct raft_status *status)
{
    struct comparison *comparison = comparison_of(group);
    struct member_record new_records[ARRAY_LEN(comparison->records)];
    uint32_t count = 0;
    for (uint32_t i = 0; i < status->peers_count && count < ARRAY_LEN(new_records); i++) {
        const struct member_record *previous = find_record(comparison, status->peers[i].peer);
        new_records[count] = previous == NULL ? (struct member_record){.peer = status->peers[i].peer} : *previous;
        struct member_record *record = &new_records[count++];

        record->is_voter = raft_is_voter(group->raft, record->peer);
        record->answers[ROUND_NEWEST].is_given = record->is_repair_ordered = record->is_being_replaced = false;
        count_catchup_by_log(group, record, &status->peers[i], status->last.index);

        /* The last result expires if the member is down, receives an install, or has not answered for several
         * rounds. */
        bool is_away = !status->peers[i].active || status->peers[i].install_session != 0;
        record->silent_rounds++;
        if (record->silent_rounds > NODE_DIGEST_ROUNDS || is_away)
            record->last_result = NODE_UNCHECKED;

        /* To Raft, a member that is only slow can look inactive. */
        bool is_down = !status->peers[i].active && !node_peer_is_up(group->node, record->peer);
        if (is_down || status->peers[i].install_session != 0)
            record->is_awaited = false;
    }

    memcpy(comparison->records, new_records, count * sizeof(new_records[0]));
    comparison->records_count = count;
    comparison->self_is_voter = raft_is_voter(group->raft, status->self);
}

/* Whether a majority of the voters has this digest in the round. The leader counts with the digest that it has sent. */
static bool has_majority(const struct comparison *comparison, enum round round, struct hash128 digest)
{
    uint32_t voters = comparison->self_is_voter;
    uint32_t agreeing = comparison->self_is_voter && hash128_is_equal(comparison->asked[round].digest, digest);
    for (uint32_t i = 0; i < comparison->records_count; i++) {
        const struct member_record *record = &comparison->records[i];
        const struct answer *answer = &record->answers[round];
        voters += record->is_voter;
        agreeing += record->is_voter && answer->is_given && hash128_is_equal(answer->digest, digest);
    }
    return agreeing * 2 > voters;
}

/* Sets *ret to the digest that a majority of the voters has in the round. Returns false if there is none. */
static bool find_majority(const struct comparison *comparison, enum round round, struct hash128 *ret)
{
    if (has_majority(comparison, round, comparison->asked[round].digest)) {
        *ret = comparison->asked[round].digest;
        return true;
    }
    for (uint32_t i = 0; i < comparison->records_count; i++) {
        const struct answer *answer = &comparison->records[i].answers[round];
        if (answer->is_given && has_majority(comparison, round, answer->digest)) {
            *ret = answer->digest;
            return true;
        }
    }
    return false;
}

/* Called by the leader at the end of a round. If the digests differ and none has a majority, nobody knows whose rows
 * are right, so the slot is undecided until a later round finds a majority. */
static void mark_undecided_if_split(struct group *group)
{
    assert(group->role == RAFT_LEADER);
    const struct comparison *comparison = comparison_of(group);
    const struct row_applied *asked = &comparison->asked[ROUND_NEWEST];
    struct hash128 right_digest;
    bool is_split = false;
    for (uint32_t i = 0; i < comparison->records_count; i++) {
        const struct answer *answer = &comparison->records[i].answers[ROUND_NEWEST];
        is_split |= answer->is_given && !hash128_is_equal(answer->digest, asked->digest);
    }

    if (!is_split || find_majority(comparison, ROUND_NEWEST, &right_digest) || group->is_undecided)
        return;

    group->is_undecided = true;
    alarm_raise(group->node, NODE_ALARM_DIVERGED,
                "slot %u: replicas differ at index %" PRIu64 " and no state has a majority", group->slot, asked->index);
    log_error("node", "replicas differ, and no majority of them is equal: refusing appends", "slot=%u index=%" PRIu64,
              group->slot, asked->index);
}

static bool is_any_awaited(const struct comparison *comparison)
{
    for (uint32_t i = 0; i < comparison->records_count; i++)
        if (comparison->records[i].is_awaited)
            return true;
    return false;
}

static void hold_newest_round(struct comparison *comparison)
{
    comparison->asked[ROUND_HELD] = comparison->asked[ROUND_NEWEST];
    for (uint32_t i = 0; i < comparison->records_count; i++) {
        comparison->records[i].answers[ROUND_HELD].is_given = false;
        comparison->records[i].is_awaited = true;
    }
}

static struct wire_digest question_of(const struct group *group, enum round round)
{
    const struct row_applied *asked = &checks_of(group)->comparison->asked[round];
    return (struct wire_digest){
        .slot = group->slot, .verdict = DIGEST_FROM_LEADER, .index = asked->index, .digest = asked->digest};
}

/* Ends the previous round, and begins a new one. Returns false if this node cannot compare the slot now. */
static bool begin_round(struct group *group)
{
    struct node *node = group->node;
    if (group->role != RAFT_LEADER || group_is_alone(group) || group->applied == 0)
        return false;

    struct comparison *comparison = comparison_of(group);
    struct raft_status status;
    raft_status(group->raft, &status);
    struct row_applied local;
    store_last_applied(node->store, group->slot, &local);

    /* If this node was elected again since its last round, the results of that round are out of date. */
    if (comparison->term != status.term) {
        comparison->records_count = 0;
        comparison->asked[ROUND_NEWEST].index = comparison->asked[ROUND_HELD].index = 0;
        comparison->self_last_result = NODE_UNCHECKED;
        group->is_undecided = false;
    }

    /* Evaluate the answers of the previous round, before reset_records clears them for the new one. */
    mark_undecided_if_split(group);
    reset_records(group, &status);
    comparison->term = status.term;

    /* Choose the state to ask about. In an idle slot, all replicas stop at the same index, so the last applied state
     * (`local`) will do. In a busy slot, only the multiples of NODE_DIGEST_STRIDE are recorded by all replicas. So
     * prefer the newest multiple, if the slot has passed one since the previous question. For a slow member, that is
     * the previous held one. */
    bool will_hold = !is_any_awaited(comparison);
    const struct row_applied *at_stride = ring_newest(&comparison->strides);
    if (at_stride != NULL && at_stride->index > comparison->asked[will_hold ? ROUND_HELD : ROUND_NEWEST].index)
        local = *at_stride;

    comparison->asked[ROUND_NEWEST] = local;
    comparison->has_quarantined_self = false;
    if (will_hold)
        hold_newest_round(comparison);
    return true;
}

void digest_each_second(struct node *node)
{
    struct checks *checks = node->checks;
    uint32_t slots_count = MIN(node->groups_count, NODE_DIGEST_GROUPS);
    struct group *begun[NODE_DIGEST_GROUPS];
    uint32_t count = 0;

    /* Only slots_count slots begin a round in each second, so they take turns. */
    for (uint32_t i = 0; i < slots_count && !node->is_failed; i++) {
        struct group *group = &node->groups[checks->next_digest_slot];
        checks->next_digest_slot = (checks->next_digest_slot + 1) % node->groups_count;
        if (begin_round(group))
            begun[count++] = group;
        group_mark_stats_stale(group);
    }

    /* Every other node gets a question for each of these slots, in one frame. Answers from nodes that are not members
     * of a slot are ignored later. */
    for (uint32_t p = 0; p < node->peers_count && count > 0; p++) {
        node_id peer = node->peers[p].member.id;
        if (peer == node->options.id)
            continue;

        struct wire_digest questions[NODE_DIGEST_GROUPS];
        for (uint32_t i = 0; i < count; i++) {
            const struct member_record *record = find_record(comparison_of(begun[i]), peer);
            bool owes_answer = record != NULL && record->is_awaited;
            questions[i] = question_of(begun[i], owes_answer ? ROUND_HELD : ROUND_NEWEST);
        }
        send_digests(node, peer, questions, count);
    }
}

/* ---- the leader compares --------------------------------------------------------------------- */

/* Tells another member that its digest at `index` is wrong, so that it quarantines itself, and orders a full install
 * for it. */
static void quarantine_member(struct group *group, struct member_record *record, raft_index index,
                              struct hash128 right_digest)
{
    assert(group->role == RAFT_LEADER);
    assert(record->peer != group->node->options.id);
    struct node *node = group->node;
    record->is_repair_ordered = true;
    leave_held_round(record);
    if (record->last_result != NODE_DIVERGED) {
        record->last_result = NODE_DIVERGED;
        log_error("node", "a replica has diverged from the majority: replacing it with a full copy",
                  "slot=%u peer=%" PRIu64 " index=%" PRIu64, group->slot, record->peer, index);
    }

    struct wire_digest verdict = {
        .slot = group->slot, .verdict = DIGEST_DIFFERENT, .index = index, .digest = right_digest};
    send_digests(node, record->peer, &verdict, 1);
    (void)sender_order_install(group, record->peer, NODE_WHY_DIVERGED); /* if refused, the next round tries again */
}

/* Takes this replica out of service, across restarts, until an install has replaced its rows. */
static void quarantine_local_replica(struct group *group)
{
    static const uint8_t mark = 1;
    store_put_slot_value(disk_write_batch(group->node), group->slot, STORE_SLOT_QUARANTINE, bytes_of(&mark, 1));
    disk_want_sync(group->node);

    atomic_store(&group->is_diverged, true);
    raft_quarantine(group->raft, true);
    if (group->state == REPLICA_NORMAL)
        replica_enter(group, REPLICA_QUARANTINED);
    else if (group->state == REPLICA_HALTED)
        replica_enter(group, REPLICA_DAMAGED);

    /* End the installs that this replica sends, because they would copy wrong rows. */
    sender_end_obsolete_sessions(group);

    group_mark_dirty(group);
    group_mark_stats_stale(group);
}

/* Quarantines the leader's own replica, whose digest at `index` differs from the majority's. */
static void quarantine_as_leader(struct group *group, raft_index index)
{
    assert(group->role == RAFT_LEADER);
    log_error("node", "this replica has diverged from the majority: handing its leadership to another node",
              "slot=%u index=%" PRIu64, group->slot, index);
    comparison_of(group)->self_last_result = NODE_DIVERGED;
    alarm_raise(group->node, NODE_ALARM_DIVERGED,
                "slot %u: this replica led and differs from a majority at index %" PRIu64, group->slot, index);
    quarantine_local_replica(group);
}

void digest_quarantine_damaged(struct group *group, const char *detail)
{
    if (atomic_load(&group->is_diverged))
        return;
    log_error("node", "rows of this replica are damaged: it refuses requests until a full copy replaces it",
              "slot=%u applied=%" PRIu64 " detail=%s", group->slot, group->applied, LOG_QUOTED(detail));
    alarm_raise(group->node, NODE_ALARM_CORRUPT, "slot %u: %s", group->slot, detail);
    alarm_raise(group->node, NODE_ALARM_DIVERGED, "slot %u: this replica has damaged rows and waits for a full copy",
                group->slot);
    comparison_of(group)->self_last_result = NODE_DIVERGED;
    quarantine_local_replica(group);
}

void digest_quarantine_member(struct group *group, node_id member, raft_index index, struct hash128 right_digest)
{
    /* quarantine_member needs the leader's record of the member, and a new leader has no records yet. begin_round is
     * called only because it creates them, so its question is not sent. The leader has no record of itself, and needs
     * none. */
    struct member_record *record = find_record(comparison_of(group), member);
    if (record == NULL && begin_round(group))
        record = find_record(comparison_of(group), member);

    if (member == group->node->options.id)
        quarantine_as_leader(group, index);
    else if (record != NULL) /* NULL: the member has left the slot */
        quarantine_member(group, record, index, right_digest);
}

/* Tells the jobs and the proofs how far the replicas are known to be equal. The leader's digest at `index` must have a
 * majority. */
static void publish_equal_indexes(struct group *group, raft_index index)
{
    const struct comparison *comparison = comparison_of(group);
    raft_index lowest = index;
    for (uint32_t i = 0; i < comparison->records_count; i++)
        lowest = MIN(lowest, comparison->records[i].equal_index);
    group->majority_equal_index = MAX(group->majority_equal_index, index);
    group->all_equal_index = MAX(group->all_equal_index, lowest);
}

/* Judges the round with the answers so far, once a digest has a majority. Records the result of each replica that
 * has answered, and quarantines those that differ. Called after each answer. */
static void judge_round(struct group *group, enum round round)
{
    struct comparison *comparison = comparison_of(group);
    const struct row_applied *asked = &comparison->asked[round];
    struct hash128 right_digest = {0};
    if (!find_majority(comparison, round, &right_digest))
        return;

    if (round == ROUND_NEWEST) /* the held round may be older than the split */
        group->is_undecided = false;

    /* The leader itself is wrong, so it cannot repair anyone. It quarantines itself, once per round, and leaves all
     * repairs to the next leader. */
    if (!hash128_is_equal(asked->digest, right_digest)) {
        if (!comparison->has_quarantined_self) {
            comparison->has_quarantined_self = true;
            quarantine_as_leader(group, asked->index);
        }
        return;
    }

    comparison->self_last_result = NODE_CHECKED_OK;
    comparison->self_index = MAX(comparison->self_index, asked->index);
    for (uint32_t i = 0; i < comparison->records_count; i++) {
        struct member_record *record = &comparison->records[i];
        if (!record->answers[round].is_given)
            continue;
        if (hash128_is_equal(record->answers[round].digest, right_digest)) {
            record->last_result = NODE_CHECKED_OK;
            record->equal_index = MAX(record->equal_index, asked->index);
        } else if (!record->is_repair_ordered) {
            quarantine_member(group, record, asked->index, right_digest);
        }
    }
    publish_equal_indexes(group, asked->index);
}

/* Returns the bitwise complement. A quarantined replica answers with the complement of the leader's digest, so that
 * the leader can tell its answer from a real digest. */
static struct hash128 inverse_of(struct hash128 digest)
{
    return (struct hash128){~digest.low, ~digest.high};
}

/* If a member's answer says that it is quarantined (inverse_of), orders a full install for it and returns true.
 *
 * The member is known to be wrong, so no majority has to confirm that. Waiting for a majority could block the repair
 * for ever, if other members have left since the quarantine began. */
static bool repair_if_quarantined(struct group *group, struct member_record *record,
                                  const struct row_applied *leader_state, const struct wire_digest *received)
{
    if (!hash128_is_equal(received->digest, inverse_of(leader_state->digest)))
        return false;

    /* The inverted digest stays out of record->answers. There it would count in the search for a majority, as if it
     * were the member's real digest. */
    STAT_ADD(group->node, digests_different_total, 1);
    record->index = received->index;
    record->silent_rounds = 0;
    if (!record->is_repair_ordered)
        quarantine_member(group, record, leader_state->index, leader_state->digest);
    group_mark_stats_stale(group);
    return true;
}

static void receive_answer(struct group *group, node_id from, const struct wire_digest *received)
{
    struct node *node = group->node;
    struct comparison *comparison = comparison_of(group);
    struct member_record *record = find_record(comparison, from);
    bool still_leads = group->role == RAFT_LEADER && comparison->term == raft_current_term(group->raft);

    /* Ignore a sender that is no member (it has no record). Also ignore the answer if an install for the member began
     * in this round, because the digest may still be that of the old rows. */
    if (!still_leads || record == NULL || record->is_being_replaced)
        return;

    /* Only a member's first answer to an open round counts. */
    const bool is_for[ROUNDS] = {[ROUND_NEWEST] = received->index == comparison->asked[ROUND_NEWEST].index &&
                                                  !record->answers[ROUND_NEWEST].is_given,
                                 [ROUND_HELD] =
                                     received->index == comparison->asked[ROUND_HELD].index && record->is_awaited};
    if (!is_for[ROUND_NEWEST] && !is_for[ROUND_HELD])
        return;
    const struct row_applied *asked = &comparison->asked[is_for[ROUND_HELD] ? ROUND_HELD : ROUND_NEWEST];
    if (is_for[ROUND_HELD])
        record->is_awaited = false;

    if (received->verdict == DIGEST_UNKNOWN) {
        STAT_ADD(node, digests_unknown_total, 1);
        return;
    }
    if (repair_if_quarantined(group, record, asked, received))
        return;

    bool is_equal = hash128_is_equal(received->digest, asked->digest);
    STAT_ADD(node, digests_equal_total, is_equal);
    STAT_ADD(node, digests_different_total, !is_equal);
    const struct answer answer = {.is_given = true, .digest = received->digest};
    record->index = received->index;
    record->silent_rounds = 0;

    /* The newest round comes last, so that its result stands. */
    if (is_for[ROUND_HELD]) {
        record->answers[ROUND_HELD] = answer;
        judge_round(group, ROUND_HELD);
    }
    if (is_for[ROUND_NEWEST]) {
        record->answers[ROUND_NEWEST] = answer;
        judge_round(group, ROUND_NEWEST);
    }
    group_mark_stats_stale(group);
}

/* ---- the followers --------------------------------------------------------------------------- */

/* Quarantines this replica when the leader reports that the replica's digest is wrong. `verdict` has a log index and
 * the right digest for that index. The report is ignored unless it comes from the current leader, and this replica has
 * indeed recorded a different digest or damaged rows at that index. */
static void receive_verdict(struct group *group, node_id from, const struct wire_digest *verdict)
{
    const struct comparison *comparison = checks_of(group)->comparison;
    const struct row_applied *local = comparison == NULL ? NULL : find_state(comparison, verdict->index);
    bool has_other_digest = local != NULL && !hash128_is_equal(local->digest, verdict->digest);

    /* The leader can also base a verdict on a check (check_slot.c). So the result of this replica's last check counts
     * as confirmation too. */
    bool is_confirmed = has_other_digest || check_disagrees(group, verdict->index, verdict->digest);
    if (group->leader != from || !is_confirmed)
        return;
    if (group->state == REPLICA_INSTALLING) /* the wrong rows are being replaced already */
        return;

    if (!atomic_load(&group->is_diverged)) {
        log_error("node",
                  "this replica has diverged from the majority: it refuses requests until a full "
                  "copy replaces it",
                  "slot=%u index=%" PRIu64, group->slot, verdict->index);
        alarm_raise(group->node, NODE_ALARM_DIVERGED, "slot %u: this replica differs from a majority at index %" PRIu64,
                    group->slot, verdict->index);
    }
    quarantine_local_replica(group);
}

static void receive_question(struct group *group, node_id from, const struct wire_digest *question)
{
    struct comparison *comparison = comparison_of(group);

    /* A quarantined replica normally says so in its answer, and the leader then sends it a full install. But an install
     * does not repair a damaged RocksDB file. A node with such a file would be quarantined again, and get one install
     * after another. So for a while after each install, that node does not tell the leader of a quarantine. */
    bool hides_quarantine = group->is_diverged && group->node->has_damaged_table &&
                            group->node->now_ms < checks_of(group)->hide_quarantine_until_ms;

    /* After a full copy, is_diverged stays set until the last rows are synced. To report that would cause another
     * copy. */
    bool is_copied = group->state == REPLICA_FINISHING || group->state == REPLICA_NORMAL;
    bool awaits_sync = group->is_diverged && is_copied && !group_is_quarantined(group);
    bool is_being_replaced = group->state == REPLICA_INSTALLING || awaits_sync;

    /* Answer "unknown" if the sender is not the leader, the rows are being replaced, or the quarantine is hidden. */
    if (group->leader != from || is_being_replaced || hides_quarantine) {
        send_answer(group, from, question, /* local: unknown */ NULL);
        return;
    }

    if (atomic_load(&group->is_diverged)) {
        /* Report the quarantine (inverse_of). The replica's own digest could look right: it is computed as rows are
         * written, so it does not show later damage on the disk. */
        struct row_applied quarantine_sign = {.digest = inverse_of(question->digest)};
        send_answer(group, from, question, &quarantine_sign);
        return;
    }

    /* The normal case: this replica has recorded its digest when it applied the index. */
    const struct row_applied *local = find_state(comparison, question->index);
    struct row_applied stored;
    store_last_applied(group->node->store, group->slot, &stored);

    /* Right after a restart or an install, even the last applied index has no record. But the store has its digest, so
     * record it now. */
    if (local == NULL && question->index == group->applied && stored.index == question->index) {
        digest_on_applied(group, &stored);
        local = &stored;
    }

    /* Keep a question about an index that is not applied yet: digest_on_applied answers it when the replica gets there.
     * A halted replica skips the entries up to `applying`. */
    if (local == NULL && question->index > (replica_is_halted(group) ? group->applying : group->applied)) {
        comparison->deferred_question = *question;
        comparison->deferred_question_from = from;
        return;
    }

    answer_with_state(group, from, question, local);
}

void digest_receive(struct node *node, node_id from, const struct wire_digest *digests, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (digests[i].slot >= node->groups_count)
            continue;
        struct group *group = &node->groups[digests[i].slot];

        /* DIGEST_FROM_LEADER marks a question. Anything else that reaches a leader is a follower's answer. If
         * DIGEST_DIFFERENT reaches a follower, it is the leader's verdict that the follower is wrong. */
        if (digests[i].verdict == DIGEST_FROM_LEADER)
            receive_question(group, from, &digests[i]);
        else if (group->role == RAFT_LEADER)
            receive_answer(group, from, &digests[i]);
        else if (digests[i].verdict == DIGEST_DIFFERENT)
            receive_verdict(group, from, &digests[i]);
    }
}

/* ---- what clients see ------------------------------------------------------------------------ */

enum node_checked digest_last_result(const struct group *group, node_id peer, raft_index *ret_index)
{
    struct comparison *comparison = checks_of(group)->comparison;
    *ret_index = 0;
    if (comparison == NULL)
        return NODE_UNCHECKED;
    if (peer == group->node->options.id) {
        *ret_index = comparison->self_index;
        return comparison->self_last_result;
    }
    const struct member_record *record = find_record(comparison, peer);
    if (record == NULL)
        return NODE_UNCHECKED;
    *ret_index = record->index;
    return record->last_result;
}
