/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

#include "base/job_names.h"

static const struct example {
    const char *users, *prefix, *token_prefix;
    bool has_token;
    const char *operator_name, *reason;
    const char *stored_operator, *shown_operator, *stored_reason, *stored_token_prefix;
} examples[] = {
    {"ann", "", "", false, "alice", "for anna", "alice", "alice", "for anna", ""},
    {"ann\nbob", "", "", false, "ann", "bob, ann and ann's bob", "*", "*", "*, * and *'s *", ""},
    {"ann", "acme/", "acme/", true, "acme:ann", "ann of acme", "acme:*", "acme:*", "* of acme", "acme/"},
    {"ann", "acme/ann/", "acme/ann/", true, "app-ann", "", "app-ann", "*", "", ""},
    {"7", "home/smith/", "", true, "ops", "home/smith, ticket 77", "ops", "ops", "*, ticket 77", ""},
    {"*", "", "", false, "", "* *", "", "", "* *", ""},
};

static void expect_text(struct bytes text, const char *expected)
{
    ck_assert_msg(bytes_is_equal(text, bytes_of_string(expected)), "'%.*s' is not '%s'", (int)text.len,
                  (const char *)text.data, expected);
}

START_TEST(an_ended_job_shows_no_name)
{
    for (const struct example *one = examples; one < examples + ARRAY_LEN(examples); one++) {
        struct arena arena;
        arena_init(&arena);
        const struct selection request = {.from_uid = bytes_of_string(one->users),
                                          .channel_prefix = bytes_of_string(one->prefix),
                                          .token_prefix = bytes_of_string(one->token_prefix)};
        struct selection job = request;
        struct delete_origin origin = {.operator_name = bytes_of_string(one->operator_name),
                                       .reason = bytes_of_string(one->reason)};
        job_names_hide(&request, /* own_prefix */ BYTES_NONE, one->has_token, &job, &origin, &arena);
        selection_withhold(&job);

        expect_text(job.channel_prefix, "");
        expect_text(job.token_prefix, one->stored_token_prefix);
        expect_text(origin.operator_name, one->stored_operator);
        expect_text(job_names_shown_origin(&job, origin).operator_name, one->shown_operator);
        expect_text(origin.reason, one->stored_reason);
        arena_done(&arena);
    }
}
END_TEST

/* Replicas of 0.2.0 must compute the same row. */
START_TEST(a_job_below_level_3_keeps_its_prefix)
{
    struct selection job = {.channel_prefix = bytes_of_string("acme/")};
    selection_withhold(&job);
    expect_text(job.channel_prefix, "acme/");
}
END_TEST

Suite *suite_job_names(void)
{
    return UNIT_SUITE("job_names", 10, an_ended_job_shows_no_name, a_job_below_level_3_keeps_its_prefix);
}
