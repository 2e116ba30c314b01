/* SPDX-License-Identifier: Apache-2.0 */
/* certificate get, keys and verify. */
#include "probe.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "certificate/certificate.h"
#include "ctl/deletes/summary.h"
#include "sys/file.h"

#define VALID "tests/fuzz/corpus/certificate/valid"
#define VALID_JOB "tests/fuzz/corpus/certificate/valid_job"
#define SALT "00112233445566778899aabbccddeeff" /* of that job */
#define CLUSTER "0123456789abcdef"
#define KEY "MCowBQYDK2VwAyEAIQXB8vodMD/qasB+OhJLdujqUzUdaLvc7n173irZhkY="

START_TEST(get_does_not_format_the_certificate)
{
    struct probe probe = {.rows = {{"GET /v1/deletes/3-7/certificate ", "{ \"a\":\n1}"}}};
    ck_assert_int_eq(PROBE(&probe, "certificate", "get", "3-7", "-o", "json"), CTL_OK);
    ck_assert_str_eq(probe.out, "{ \"a\":\n1}");
    struct probe of_job = {.rows = {{"GET /v1/jobs/delete-17/certificate ", "{}"}}};
    ck_assert_int_eq(PROBE(&of_job, "certificate", "get", "delete-17"), CTL_OK);
    ck_assert_str_eq(of_job.out, "{}");
}
END_TEST

START_TEST(keys_are_those_that_nodes_report)
{
    struct probe probe = {.rows = {{"GET /v1/cluster", "{\"identity\":\"" CLUSTER "\",\"replica_count\":3,"
                                                       "\"nodes\":[{\"id\":1,\"name\":\"db1\","
                                                       "\"report\":{\"certificate_key\":\"" KEY "\"}},{\"id\":2}],"
                                                       "\"unreachable\":[{\"node\":2,\"detail\":\"no answer\"}]}"}}};
    ck_assert_int_eq(PROBE(&probe, "certificate", "keys"), CTL_UNREACHABLE);
    ck_assert(probe_said(&probe, "CLUSTER           REPLICAS  NODE  KEY  "));
    ck_assert(probe_said(&probe, "  NAME\n" CLUSTER "  2         1     " KEY "  db1\n"));
    ck_assert(probe_told(&probe, "node 2 is left out: no answer"));
}
END_TEST

/* Runs `certificate verify` with a file of keys. In lines, C is the cluster, and X, Y, Z are the keys of its nodes. */
static int verify(struct probe *probe, const char *lines)
{
    struct buf document = BUF_INIT, keys = BUF_INIT;
    struct certificate found;
    struct arena arena;
    arena_init(&arena);
    ck_assert_int_eq(file_read(VALID, CERTIFICATE_MAX_BYTES, &document, NULL), OK);
    ck_assert_int_eq(certificate_verify(buf_bytes(&document), &arena, &found, NULL), OK);
    ck_assert_uint_eq(found.parts_count, 3);
    for (const char *at = lines; *at != '\0'; at++) {
        char text[CERTIFICATE_KEY_TEXT_SIZE] = {*at};
        if (*at >= 'X' && *at <= 'Z')
            certificate_key_format(found.parts[*at - 'X'].public_key, text);
        buf_append_string(&keys, *at == 'C' ? CLUSTER : text);
    }
    char *folder = unit_temp_dir(), path[4096];
    snprintf(path, sizeof(path), "%s/keys", folder);
    free(folder);
    ck_assert_int_eq(file_write_atomic(path, buf_bytes(&keys), 0600, NULL), OK);
    arena_done(&arena);
    buf_done(&document);
    buf_done(&keys);
    return PROBE(probe, "certificate", "verify", VALID, "--keys", path);
}

START_TEST(verify_compares_the_keys)
{
    struct probe probe = {.rows = {{NULL}}};
    ck_assert_int_eq(verify(&probe, "a heading\nC  1  1  X\nC 5 2 Z\nC 3 2 Y\nother 5 1 X\nC 3 3 Z"), CTL_OK);
    ck_assert(probe_said(&probe, "VALID: 101 messages were erased from all nodes.\n\n"
                                 "Channel:     2/room-1\n"
                                 "What:        100 messages, and 1 deleted before; seq 1-100 205\n"));
    static const struct {
        const char *lines, *error;
    } rows[] = {
        {"", "it has no key of the certificate's cluster"},
        {"other 3 1 X\nother 3 2 Y\nother 3 3 Z\n", "it has no key of the certificate's cluster"},
        {"C 3 1 X\nC 3 2 Y\nother 3 3 Z\n", "it lacks the key that signed for node 3"},
        {"C 3 1 X\nC 3 2 Y\nC 3 3 Y\n", "it lacks the key that signed for node 3"},
        {"C 3 1 X\nC 3 2 Y\nC 3 3Z\n", "it lacks the key that signed for node 3"},
        {"C 3 1 X\nC 3 2 Y\nC 3 3 Zx\n", "it lacks the key that signed for node 3"},
        {"C 3 1 X\nC 3 2 Y\nC 3 4 Z\n", "it lacks the key that signed for node 3"},
        {"C 3 1 X\nC 6 2 Y\nC 3 3 Z\n", "the cluster has 6 replicas, and a majority must sign, but only 3 did"}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        ck_assert_int_eq(verify(&probe, rows[i].lines), CTL_REFUSED);
        ck_assert(probe_told(&probe, rows[i].error));
        ck_assert(probe_told(&probe, "do not trust this certificate"));
        ck_assert(probe_said(&probe, "NOT VALID") && !probe_said(&probe, "erased"));
    }
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID), CTL_UNPROVEN);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", "LICENSE"), CTL_REFUSED);
    ck_assert(probe_told(&probe, "LICENSE: not a certificate: "));
}
END_TEST

/* Whoever runs a node can empty its volume, and so get a second key with a new id. */
START_TEST(the_keys_of_one_name_count_once)
{
    struct probe probe = {.rows = {{NULL}}};
    ck_assert_int_eq(verify(&probe, "C 3 1 X db1\nC 3 2 Y db1\nC 3 3 Z db1\n"), CTL_REFUSED);
    ck_assert(probe_told(&probe, "a majority must sign, but only 1 did"));
    ck_assert_int_eq(verify(&probe, "C 5 1 X db1\nC 5 2 Y db2\nC 5 3 Z db1\n"), CTL_REFUSED);
    ck_assert_int_eq(verify(&probe, "C 3 1 X db1\nC 3 2 Y db2\nC 3 3 Z db1\n"), CTL_OK);
    ck_assert_int_eq(verify(&probe, "C 5 9 " KEY " db1\nC 5 1 X db1\nC 5 2 Y db2\nC 5 3 Z db3\n"), CTL_OK);
}
END_TEST

START_TEST(keys_and_salt_may_have_windows_line_ends)
{
    struct probe probe = {.rows = {{NULL}}};
    ck_assert_int_eq(verify(&probe, "C 3 1 X\r\nC 3 2 Y db2\r\nC 3 3 Z db3\r\n"), CTL_OK);
    ck_assert_int_eq(verify(&probe, "C 3 1 X db1\r\nC 3 2 Y db1\nC 3 3 Z db1\n"), CTL_REFUSED);
    struct buf document = BUF_INIT;
    char *folder = unit_temp_dir(), path[4096], salt_path[4096];
    snprintf(path, sizeof(path), "%s/job", folder);
    snprintf(salt_path, sizeof(salt_path), "%s/job.salt", folder);
    free(folder);
    ck_assert_int_eq(file_read(VALID_JOB, CERTIFICATE_MAX_BYTES, &document, NULL), OK);
    ck_assert_int_eq(file_write_atomic(path, buf_bytes(&document), 0600, NULL), OK);
    ck_assert_int_eq(file_write_atomic(salt_path, bytes_of_string(SALT "\r\n"), 0600, NULL), OK);
    buf_done(&document);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", path, "--from-uid", "ann"), CTL_UNPROVEN);
    ck_assert(probe_said(&probe, "Whose:       ann\n"));
}
END_TEST

START_TEST(the_summary_says_that_one_node_counts_the_consumers)
{
    struct buf document = BUF_INIT, out = BUF_INIT;
    struct certificate found;
    struct arena arena;
    arena_init(&arena);
    ck_assert_int_eq(file_read(VALID, CERTIFICATE_MAX_BYTES, &document, NULL), OK);
    ck_assert_int_eq(certificate_verify(buf_bytes(&document), &arena, &found, NULL), OK);
    found.issuer = 2;
    found.consumers_confirmed = 7;
    found.consumers_pending = 0;
    summary_append_consumers(&found, &out);
    ck_assert_str_eq(buf_string(&out),
                     "\nOnly node 2 states this:\n"
                     "- Consumers that say that they have deleted their copies: 7. No node can check that.\n");
    arena_done(&arena);
    buf_done(&document);
    buf_done(&out);
}
END_TEST

START_TEST(verify_says_what_a_job_has_deleted)
{
    struct probe probe = {.rows = {{NULL}}};
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB), CTL_UNPROVEN);
    ck_assert_msg(
        probe_said(
            &probe,
            "UNPROVEN: the certificate says that 2,514 messages were erased from all nodes, but its keys were not "
            "checked.\n\n"
            "Whose:       users whom the certificate does not name; check a name with --from-uid\n"
            "What:        2,514 messages: all that were stored before the job began at 2025-06-15 15:06:40.098 UTC\n"
            "Where:       all channels of type 0 whose id begins with room-; those that became empty were removed\n"
            "Job:         delete-0123456789abcdef\n"
            "Asked by:    anna\n"
            "Reason:      GDPR request 17\n"
            "Deleted:     2025-06-15 15:06:43.002 UTC\n"
            "Gone by:     2025-06-15 15:07:40.002 UTC, from the files of 3 nodes\n\n"
            "What remains:\n"
            "- Backups that began before the delete can have the messages.\n"),
        "%s", probe.out);
    ck_assert(probe_said(&probe, "- The disks of removed nodes") && !probe_said(&probe, "MCowBQ"));
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, "--verbose"), CTL_UNPROVEN);
    ck_assert(probe_said(&probe, "MCowBQ") && probe_said(&probe, "node 9 was removed"));
}
END_TEST

START_TEST(verify_checks_the_names_of_a_job)
{
    struct probe probe = {.rows = {{NULL}}};
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, "--salt", SALT, "--from-uid", "ann"),
                     CTL_UNPROVEN);
    ck_assert(probe_said(&probe, "Whose:       ann\n"));
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, "--salt", SALT, "--from-uid", "anne"),
                     CTL_REFUSED);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, "--salt", "00", "--from-uid", "ann"),
                     CTL_REFUSED);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, "--salt", SALT), CTL_REFUSED);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID, "--salt", SALT, "--from-uid", "ann"), CTL_REFUSED);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, "--from-uid", "ann"), CTL_USAGE);
}
END_TEST

Suite *suite_certificate(void)
{
    return UNIT_SUITE("certificate", 30, get_does_not_format_the_certificate, keys_are_those_that_nodes_report,
                      verify_compares_the_keys, the_keys_of_one_name_count_once,
                      keys_and_salt_may_have_windows_line_ends, the_summary_says_that_one_node_counts_the_consumers,
                      verify_says_what_a_job_has_deleted, verify_checks_the_names_of_a_job);
}
