/* SPDX-License-Identifier: Apache-2.0 */
/* Majorities. */
#include <string.h>

#include "base/check.h"
#include "base/rng.h"
#include "raft/quorum.h"
#include "suites.h"

enum { IDS = RAFT_MEMBERS_MAX + 1 };
enum { NO = -1, SILENT, YES };

static const node_id all_voters[RAFT_MEMBERS_MAX] = {1, 2, 3, 4, 5, 6, 7};

struct known {
    uint64_t index[IDS]; /* by voter id; 0: unknown */
    int ballot[IDS];
};

static uint64_t index_of(const void *arg, node_id voter)
{
    return ((const struct known *)arg)->index[voter];
}

static int ballot_of(const void *arg, node_id voter)
{
    return ((const struct known *)arg)->ballot[voter];
}

/* acked[0] is the index of voter 1. */
static struct known known_indexes(const uint64_t acked[RAFT_MEMBERS_MAX])
{
    struct known ret = {{0}, {0}};
    memcpy(&ret.index[1], acked, RAFT_MEMBERS_MAX * sizeof(*acked));
    return ret;
}

/* One letter for each voter, from voter 1 on: y for yes, n for no, _ for no answer yet. */
static struct known known_ballots(const char *ballots)
{
    struct known ret = {{0}, {0}};
    for (size_t i = 0; ballots[i] != '\0'; i++)
        ret.ballot[i + 1] = ballots[i] == 'y' ? YES : ballots[i] == 'n' ? NO : SILENT;
    return ret;
}

/* The voters are 1 to count. */
static const struct {
    uint8_t count;
    uint64_t acked[RAFT_MEMBERS_MAX], commit;
} commits[] = {
    {0, {0}, UINT64_MAX},
    {1, {0}, 0},
    {1, {12}, 12},
    {2, {0, 0}, 0},
    {2, {12, 0}, 0},
    {2, {12, 5}, 5},
    {2, {12, 12}, 12},
    {3, {0, 0, 0}, 0},
    {3, {12, 0, 0}, 0},
    {3, {12, 5, 0}, 5},
    {3, {12, 5, 6}, 6},
    {3, {12, 12, 5}, 12},
    {3, {100, 101, 103}, 101},
    {3, {101, 100, 103}, 101},
    {3, {101, 101, 101}, 101},
    {4, {100, 101, 0, 0}, 0},
    {4, {100, 101, 102, 0}, 100},
    {4, {100, 101, 102, 103}, 101},
    {5, {100, 101, 0, 0, 0}, 0},
    {5, {101, 104, 103, 103, 0}, 103},
    {5, {101, 102, 103, 103, 0}, 102},
    {6, {1, 2, 3, 4, 5, 6}, 3},
    {7, {101, 103, 103, 104, 0, 0, 0}, 101},
    {7, {1, 2, 3, 4, 5, 6, 7}, 4},
    {7, {9, 9, 9, 9, 1, 1, 1}, 9},
};

START_TEST(an_index_is_committed_when_a_majority_has_it)
{
    for (size_t i = 0; i < ARRAY_LEN(commits); i++) {
        struct known known = known_indexes(commits[i].acked);

        ck_assert_uint_eq(quorum_majority_index(all_voters, commits[i].count, index_of, &known), commits[i].commit);
    }
}
END_TEST

static const struct {
    const char *ballots;
    enum quorum_vote vote;
} votes[] = {
    {"", QUORUM_WON},         {"_", QUORUM_PENDING},       {"n", QUORUM_LOST},
    {"y", QUORUM_WON},        {"__", QUORUM_PENDING},      {"n_", QUORUM_LOST},
    {"y_", QUORUM_PENDING},   {"ny", QUORUM_LOST},         {"yy", QUORUM_WON},
    {"nn", QUORUM_LOST},      {"___", QUORUM_PENDING},     {"n__", QUORUM_PENDING},
    {"y__", QUORUM_PENDING},  {"nn_", QUORUM_LOST},        {"yn_", QUORUM_PENDING},
    {"yy_", QUORUM_WON},      {"yyn", QUORUM_WON},         {"ynn", QUORUM_LOST},
    {"yyyy", QUORUM_WON},     {"yynn", QUORUM_LOST},       {"yyn_", QUORUM_PENDING},
    {"yyyn", QUORUM_WON},     {"yynny", QUORUM_WON},       {"yynn_", QUORUM_PENDING},
    {"nnnyy", QUORUM_LOST},   {"yyy____", QUORUM_PENDING}, {"yyyy___", QUORUM_WON},
    {"nnnn___", QUORUM_LOST}, {"yyynnn_", QUORUM_PENDING}, {"yyynnnn", QUORUM_LOST},
};

START_TEST(a_vote_ends_when_a_majority_is_reached_or_impossible)
{
    for (size_t i = 0; i < ARRAY_LEN(votes); i++) {
        struct known known = known_ballots(votes[i].ballots);
        uint8_t count = (uint8_t)strlen(votes[i].ballots);

        ck_assert_int_eq(quorum_majority_vote(all_voters, count, ballot_of, &known), votes[i].vote);
    }
}
END_TEST

static struct raft_config joint_of(const char *now, const char *old)
{
    struct raft_config ret = {.voters_count = 0};
    for (; *now != '\0'; now++)
        ret.voters[ret.voters_count++] = (node_id)(*now - '0');
    for (; *old != '\0'; old++)
        ret.voters_old[ret.voters_old_count++] = (node_id)(*old - '0');
    return ret;
}

static const struct {
    const char *now, *old;
    uint64_t acked[RAFT_MEMBERS_MAX], commit;
} joint_commits[] = {
    {"123", "", {100, 101, 99}, 100},
    {"1", "2", {5, 0}, 0},
    {"1", "2", {5, 9}, 5},
    {"1", "12", {9, 4}, 4},
    {"12", "1", {9, 4}, 4},
    {"12", "34", {50, 45, 100, 101}, 45},
    {"12", "34", {0, 0, 100, 101}, 0},
    {"123", "123", {50, 45, 40}, 45},
    {"123", "456", {1, 2, 3, 9, 9, 9}, 2},
    {"123", "345", {0, 0, 9, 9, 9}, 0},
    {"1234", "34567", {5, 6, 9, 9, 8, 8, 1}, 6},
    {"123", "234", {9, 8, 8, 1}, 8},
    {"1234567", "1", {2, 9, 9, 9, 9, 9, 9}, 2},
};

START_TEST(a_joint_commit_needs_both_majorities)
{
    for (size_t i = 0; i < ARRAY_LEN(joint_commits); i++) {
        struct raft_config config = joint_of(joint_commits[i].now, joint_commits[i].old);
        struct known known = known_indexes(joint_commits[i].acked);

        ck_assert_uint_eq(quorum_index(&config, index_of, &known), joint_commits[i].commit);
    }
}
END_TEST

static const struct {
    const char *now, *old, *ballots;
    enum quorum_vote vote;
} joint_votes[] = {
    {"12", "34", "yyyy", QUORUM_WON},     {"12", "34", "yy__", QUORUM_PENDING},   {"12", "34", "yyn_", QUORUM_LOST},
    {"12", "34", "n_yy", QUORUM_LOST},    {"123", "234", "yy__", QUORUM_PENDING}, {"123", "234", "yyy_", QUORUM_WON},
    {"123", "234", "nn__", QUORUM_LOST},  {"123", "234", "__nn", QUORUM_LOST},    {"1", "2", "y_", QUORUM_PENDING},
    {"1", "2", "yy", QUORUM_WON},         {"1", "2", "yn", QUORUM_LOST},          {"123", "", "yyn", QUORUM_WON},
    {"123", "456", "yy_yy_", QUORUM_WON}, {"123", "456", "yy_ynn", QUORUM_LOST},
};

START_TEST(a_joint_vote_needs_both_majorities)
{
    for (size_t i = 0; i < ARRAY_LEN(joint_votes); i++) {
        struct raft_config config = joint_of(joint_votes[i].now, joint_votes[i].old);
        struct known known = known_ballots(joint_votes[i].ballots);

        ck_assert_int_eq(quorum_vote(&config, ballot_of, &known), joint_votes[i].vote);
    }
}
END_TEST

START_TEST(a_configuration_without_voters_decides_nothing)
{
    const struct raft_config empty = {.voters_count = 0};
    const struct known known = {{0}, {0}};

    ck_assert_int_eq(quorum_vote(&empty, ballot_of, &known), QUORUM_PENDING);
    ck_assert_uint_eq(quorum_index(&empty, index_of, &known), 0);
}
END_TEST

/* ---- random cases ----------------------------------------------------------------------------- */
enum { RANDOM_INDEXES = 12 };

static unsigned count_at(const node_id *ids, uint8_t count, const struct known *known, uint64_t at)
{
    unsigned ret = 0;
    for (uint8_t i = 0; i < count; i++)
        ret += known->index[ids[i]] >= at;
    return ret;
}

/* Tries each index, from the highest one down. */
static uint64_t naive_index(const struct raft_config *c, const struct known *known)
{
    for (uint64_t at = RANDOM_INDEXES; at > 0; at--) {
        bool now = 2 * count_at(c->voters, c->voters_count, known, at) > c->voters_count;
        bool old = c->voters_old_count == 0 ||
                   2 * count_at(c->voters_old, c->voters_old_count, known, at) > c->voters_old_count;
        if (now && old)
            return at;
    }
    return 0;
}

/* Whether the vote is won if all silent voters give the answer `silent`. */
static bool can_win(const node_id *ids, uint8_t count, const struct known *known, int silent)
{
    unsigned yes = 0;
    for (uint8_t i = 0; i < count; i++)
        yes += (known->ballot[ids[i]] == SILENT ? silent : known->ballot[ids[i]]) == YES;
    return count == 0 || 2 * yes > count;
}

/* A result must be final: missing votes cannot change it. */
static enum quorum_vote naive_vote(const struct raft_config *c, const struct known *known)
{
    bool sure =
        can_win(c->voters, c->voters_count, known, NO) && can_win(c->voters_old, c->voters_old_count, known, NO);
    bool possible =
        can_win(c->voters, c->voters_count, known, YES) && can_win(c->voters_old, c->voters_old_count, known, YES);
    return sure ? QUORUM_WON : possible ? QUORUM_PENDING : QUORUM_LOST;
}

START_TEST(random_cases_match_a_simple_count)
{
    enum { CASES = 50000 };
    struct rng rng = rng_of(20140801);
    for (int round = 0; round < CASES; round++) {
        struct raft_config config = {.voters_count = 0};
        struct known known = {{0}, {0}};
        bool joint = rng_below(&rng, 2);
        for (node_id id = 1; id <= RAFT_MEMBERS_MAX; id++) {
            if (rng_below(&rng, 2))
                config.voters[config.voters_count++] = id;
            if (joint && rng_below(&rng, 2))
                config.voters_old[config.voters_old_count++] = id;
            known.index[id] = rng_below(&rng, RANDOM_INDEXES);
            known.ballot[id] = NO + (int)rng_below(&rng, YES - NO + 1);
        }
        if (config.voters_count == 0)
            config.voters[config.voters_count++] = 1;

        ck_assert_uint_eq(quorum_index(&config, index_of, &known), naive_index(&config, &known));
        ck_assert_int_eq(quorum_vote(&config, ballot_of, &known), naive_vote(&config, &known));
    }
}
END_TEST

Suite *suite_quorum(void)
{
    return UNIT_SUITE("quorum", 20, an_index_is_committed_when_a_majority_has_it,
                      a_vote_ends_when_a_majority_is_reached_or_impossible, a_joint_commit_needs_both_majorities,
                      a_joint_vote_needs_both_majorities, a_configuration_without_voters_decides_nothing,
                      random_cases_match_a_simple_count);
}
