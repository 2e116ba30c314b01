/* SPDX-License-Identifier: Apache-2.0 */
/* Unusual but valid files, and errors with their position. */
#include "load.h"

static void expect_fault(const char *file, const char *place, const char *text)
{
    struct load load = load_with(file, NULL, NULL);
    ck_assert_int_eq(load.err, ERR_BAD_CONFIG);
    ck_assert_msg(strstr(load.why.text, place) != NULL, "'%s' lacks '%s'", load.why.text, place);
    expect_refusal(load, text);
}

START_TEST(test_valid_forms)
{
    static const char *const files[] = {"",
                                        "# nothing\n",
                                        "---\n",
                                        "http:\n",
                                        "http: {listen: '127.0.0.1:9'}\n",
                                        "http.listen: 127.0.0.1:9\n",
                                        "cluster:\n  raft_log_retention: {keep_hours: 1}\n"};
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        struct load load = load_with(files[i], NULL, NULL);
        ck_assert_msg(load.err == OK, "%zu: %s", i, load.why.text);
        config_done(&load.config);
    }
}
END_TEST

START_TEST(test_lists)
{
    struct load load = load_with("cluster:\n  name: c\n  members:\n    - 1@localhost:1\n    - '2@b:2'\n", NULL,
                                 WORDS("--node-name=1"));
    ck_assert_msg(load.err == OK, "%s", load.why.text);
    ck_assert_uint_eq(load.config.cluster_members.count, 2);
    ck_assert_str_eq(load.config.cluster_members.items[1], "2@b:2");
    config_done(&load.config);
    load = load_with("cluster: {name: c, members: '1@localhost:1, 2@b:1,,3@c:1 '}", NULL, WORDS("--node-name=1"));
    ck_assert_uint_eq(load.config.cluster_members.count, 3);
    ck_assert_str_eq(load.config.cluster_members.items[2], "3@c:1");
    config_done(&load.config);
    expect_fault("node: {name: [1, 2]}", ":1:14", "must be a single value");
    expect_fault("cluster: {members: [[a]]}", ":1:21", "only strings");
}
END_TEST

START_TEST(test_errors_with_position)
{
    expect_fault("http:\n  lisen: x\n", "lethe.yaml:2:3: ", "did you mean 'http.listen'?");
    expect_fault("htpp:\n  listen: x\n", ":1:1: ", "unknown option 'htpp'");
    expect_fault("http:\n  threads: many\n", ":2:12: ", "a whole number, not 'many'");
    expect_fault("http: 5\n", ":1:7: ", "'http' is a section");
    expect_fault("node:\n  name: {a: 1}\n", ":2:9: ", "'node.name' must be a single value");
    expect_fault("node:\n  name: 1\n  name: 2\n", ":3:3: ", "'node.name' is given twice");
    expect_fault("node: {name: 1}\nnode.name: 2\n", ":2:1: ", "'node.name' is given twice");
    expect_fault("node: [1]\n", ":1:7: ", "'node' is a section");
    expect_fault("- a\n", ":1:1: ", "must contain sections");
    expect_fault("node: {name: 1}\n---\nnode: {name: 1}\n", ":2:1: ", "more than one document");
    expect_fault("node: &a {id: 1}\n", ":1:7: ", "anchors");
    expect_fault("a: *b\n", ":1:1: ", "unknown option");
    expect_fault("? [a]\n: b\n", ":1:3: ", "a key must be a string");
    expect_fault("node: {name: \"1\\0\"}\n", ":1:14: ", "NUL");
    expect_fault("node: {name: 1\n", ":2:1: ", "did not find");
    expect_fault("\tnode: 1\n", ":1:1: ", "cannot start any token");
}
END_TEST

START_TEST(test_missing_file)
{
    struct load load = load_with(NULL, NULL, WORDS("--config", "/nonexistent/lethe.yaml"));
    ck_assert_int_eq(load.err, ERR_NOT_FOUND);
    ck_assert_ptr_nonnull(strstr(load.why.text, "/nonexistent/lethe.yaml"));
    config_done(&load.config);
}
END_TEST

Suite *suite_yaml(void)
{
    return UNIT_SUITE("yaml", 10, test_valid_forms, test_lists, test_errors_with_position, test_missing_file);
}
