/* SPDX-License-Identifier: Apache-2.0 */
/* Configurations. */
#include <string.h>

#include "base/rng.h"
#include "raft/internal.h"
#include "suites.h"

/* "123 l45 o12 n3": voters, learners, old voters, learners to be. */
static struct raft_config config_of(const char *text)
{
    struct raft_config ret;
    memset(&ret, 0, sizeof(ret));
    char part = 'v';
    for (; *text != '\0'; text++) {
        if (*text == 'l' || *text == 'o' || *text == 'n') {
            part = *text;
        } else if (*text != ' ') {
            node_id id = (node_id)(*text - '0');
            if (part == 'v')
                ret.voters[ret.voters_count++] = id;
            else if (part == 'l')
                ret.learners[ret.learners_count++] = id;
            else if (part == 'o')
                ret.voters_old[ret.voters_old_count++] = id;
            else
                ret.learners_next[ret.learners_next_count++] = id;
        }
    }
    return ret;
}

static bool is_equal(const struct raft_config *a, const struct raft_config *b)
{
    return memcmp(a, b, sizeof(*a)) == 0;
}

static const struct {
    const char *name, *from, *target, *entered, *left; /* left NULL: not a joint change */
} changes[] = {
    {"add one", "1", "12", "12", NULL},
    {"remove one", "123", "12", "12", NULL},
    {"add a learner", "1", "1 l2", "1 l2", NULL},
    {"promote", "1 l2", "12", "12", NULL},
    {"demote one", "123", "12 l3", "12 l3", NULL},
    {"many learners at once", "1", "1 l2345", "1 l2345", NULL},
    {"a learner goes", "12 l34", "12 l4", "12 l4", NULL},
    {"add two", "1", "123", "123 o1", "123"},
    {"replace one", "123", "124", "124 o123", "124"},
    {"replace all", "123", "456", "456 o123", "456"},
    {"demote two", "123", "1 l23", "1 o123 n23", "1 l23"},
    {"promote and demote", "12 l3", "13 l2", "13 o12 n2", "13 l2"},
    {"demote two, add a learner", "123", "1 l234", "1 l4 o123 n23", "1 l234"},
    {"one for another, learner stays", "12 l5", "13 l5", "13 l5 o12", "13 l5"},
    {"shrink to one", "12345", "3", "3 o12345", "3"},
};

START_TEST(a_change_of_several_voters_goes_through_a_joint_configuration)
{
    for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
        struct raft_config from = config_of(changes[i].from), target = config_of(changes[i].target);
        struct raft_config want = config_of(changes[i].entered), has;
        bool is_joint = changes[i].left != NULL;

        member_enter_config(&from, &target, &has);
        ck_assert_msg(is_equal(&has, &want), "%s: enters another", changes[i].name);
        ck_assert(member_is_valid(&has));
        ck_assert_int_eq(member_is_joint(&has), is_joint);
        if (!is_joint)
            continue;

        want = config_of(changes[i].left);
        member_leave_joint(&has, &has);
        ck_assert_msg(is_equal(&has, &want), "%s: leaves to another", changes[i].name);
        ck_assert(member_is_valid(&has));
    }
}
END_TEST

static bool is_valid(const char *text)
{
    struct raft_config config = config_of(text);
    return member_is_valid(&config);
}

START_TEST(simple_and_joint_configurations_are_valid)
{
    ck_assert(is_valid("1"));
    ck_assert(is_valid("1234567"));
    ck_assert(is_valid("12 l34"));

    ck_assert(is_valid("13 o12 n2"));
    ck_assert(is_valid("1 l7 o23 n3"));
    ck_assert(is_valid("123 o123"));
}
END_TEST

START_TEST(a_configuration_needs_a_voter)
{
    ck_assert(!is_valid(""));
    ck_assert(!is_valid("l1"));
}
END_TEST

START_TEST(each_list_ascends_from_one)
{
    ck_assert(!is_valid("0"));
    ck_assert(!is_valid("21"));
    ck_assert(!is_valid("11"));

    ck_assert(!is_valid("1 l32"));
    ck_assert(!is_valid("1 o32"));
    ck_assert(!is_valid("1 o23 n32"));

    /* A node that is listed twice would vote twice, or become a learner twice. */
    ck_assert(!is_valid("1 o223"));
    ck_assert(!is_valid("1 o23 n22"));
}
END_TEST

START_TEST(no_node_is_voter_and_learner)
{
    ck_assert(!is_valid("12 l2"));
    ck_assert(!is_valid("13 l2 o12"));
    ck_assert(!is_valid("13 o12 n1"));
}
END_TEST

START_TEST(only_an_old_voter_waits_to_become_a_learner)
{
    ck_assert(!is_valid("1 o2 n3"));
    ck_assert(!is_valid("1 n2"));
}
END_TEST

START_TEST(voters_and_learners_are_limited)
{
    /* The present and the future learners count together. */
    struct raft_config config = config_of("1 l2345 o678 n678");
    ck_assert_uint_eq(config.learners_count + config.learners_next_count, RAFT_MEMBERS_MAX);
    ck_assert(member_is_valid(&config));
    ck_assert(!is_valid("1 l23459 o678 n678"));

    config.voters_count = RAFT_MEMBERS_MAX + 1;
    ck_assert(!member_is_valid(&config));
}
END_TEST

START_TEST(old_and_new_voters_vote_in_a_joint_configuration)
{
    enum { STRANGER = 4, LEARNER = 5 };
    const struct raft_config config = config_of("13 l5 o12 n2");

    for (node_id voter = 1; voter <= 3; voter++) {
        ck_assert(member_is_voter(&config, voter));
        ck_assert(member_is_member(&config, voter));
        ck_assert(!member_is_learner(&config, voter));
    }

    ck_assert(member_is_learner(&config, LEARNER));
    ck_assert(member_is_member(&config, LEARNER));
    ck_assert(!member_is_voter(&config, LEARNER));

    ck_assert(!member_is_member(&config, STRANGER));
}
END_TEST

enum role { AS_VOTER, AS_LEARNER, AS_STRANGER, ROLES };

static struct raft_config random_target(struct rng *rng)
{
    struct raft_config ret;
    memset(&ret, 0, sizeof(ret));
    for (node_id id = 1; id <= RAFT_MEMBERS_MAX; id++) {
        uint64_t role = rng_below(rng, ROLES);
        if (role == AS_VOTER)
            ret.voters[ret.voters_count++] = id;
        else if (role == AS_LEARNER)
            ret.learners[ret.learners_count++] = id;
    }
    if (ret.voters_count == 0) {
        memset(&ret, 0, sizeof(ret));
        ret.voters[ret.voters_count++] = 1;
    }
    return ret;
}

static void set_role_of(struct raft_config *config, node_id id, enum role role)
{
    struct raft_config next;
    memset(&next, 0, sizeof(next));
    for (node_id other = 1; other <= RAFT_MEMBERS_MAX; other++) {
        bool voter = other == id ? role == AS_VOTER : member_is_voter(config, other);
        bool learner = other == id ? role == AS_LEARNER : member_is_learner(config, other);
        if (voter)
            next.voters[next.voters_count++] = other;
        else if (learner)
            next.learners[next.learners_count++] = other;
    }
    *config = next;
}

static enum role role_of(const struct raft_config *config, node_id id)
{
    return member_is_voter(config, id) ? AS_VOTER : member_is_learner(config, id) ? AS_LEARNER : AS_STRANGER;
}

/* Changes one node, which needs no joint configuration. */
static void change_one(struct raft_config *config, node_id id, enum role role)
{
    if (role_of(config, id) == role)
        return;

    struct raft_config target = *config;
    set_role_of(&target, id, role);
    member_enter_config(config, &target, config);

    ck_assert(!member_is_joint(config));
    ck_assert(member_is_valid(config));
}

START_TEST(simple_changes_and_a_joint_one_have_the_same_result)
{
    enum { CHANGES = 1000 };
    struct rng rng = rng_of(4203);
    for (int i = 0; i < CHANGES; i++) {
        struct raft_config from = random_target(&rng), target = random_target(&rng);

        /* The new voters come first, so that there is always one. */
        struct raft_config in_steps = from;
        for (uint8_t k = 0; k < target.voters_count; k++)
            change_one(&in_steps, target.voters[k], AS_VOTER);
        for (node_id id = 1; id <= RAFT_MEMBERS_MAX; id++)
            change_one(&in_steps, id, role_of(&target, id));

        struct raft_config at_once;
        member_enter_config(&from, &target, &at_once);
        ck_assert(member_is_valid(&at_once));
        if (member_is_joint(&at_once))
            member_leave_joint(&at_once, &at_once);

        ck_assert(is_equal(&in_steps, &at_once));
        ck_assert(is_equal(&at_once, &target));
    }
}
END_TEST

Suite *suite_config(void)
{
    return UNIT_SUITE(
        "config", 20, a_change_of_several_voters_goes_through_a_joint_configuration,
        simple_and_joint_configurations_are_valid, a_configuration_needs_a_voter, each_list_ascends_from_one,
        no_node_is_voter_and_learner, only_an_old_voter_waits_to_become_a_learner, voters_and_learners_are_limited,
        old_and_new_voters_vote_in_a_joint_configuration, simple_changes_and_a_joint_one_have_the_same_result);
}
