/* SPDX-License-Identifier: Apache-2.0 */
/* certificate get, keys and verify. */
#include "probe.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "certificate/certificate.h"
#include "ctl/deletes/summary.h"
#include "sys/file.h"

#define VALID "tests/fuzz/corpus/certificate/valid"
#define VALID_JOB "tests/fuzz/corpus/certificate/valid_job"
#define FORGED "tests/system/certificates/stored/total-date.json"
#define SALT "00112233445566778899aabbccddeeff" /* of that job */
#define LIMITS "--channel-type=0", "--channel-prefix=room-"
#define CLUSTER "0123456789abcdef"
#define KEY "MCowBQYDK2VwAyEAIQXB8vodMD/qasB+OhJLdujqUzUdaLvc7n173irZhkY="

START_TEST(get_does_not_format_the_certificate)
{
    struct probe probe = {.rows = {{"GET /v1/deletes/3-7/certificate ", "{ \"a\":\n1}"}}};
    ck_assert_int_eq(PROBE(&probe, "certificate", "get", "3-7", "-o", "json"), CTL_OK);
    ck_assert_str_eq(probe.out, "{ \"a\":\n1}");
    struct probe of_job = {.rows = {{"GET /v1/erasures/delete-17/certificate ", "{}"}}};
    ck_assert_int_eq(PROBE(&of_job, "certificate", "get", "delete-17"), CTL_OK);
    ck_assert_str_eq(of_job.out, "{}");
}
END_TEST

START_TEST(keys_are_those_that_nodes_report)
{
    struct probe probe = {.rows = {{"GET /v1/cluster", "{\"cluster_id\":\"" CLUSTER "\",\"replica_count\":3,"
                                                       "\"nodes\":[{\"id\":1,\"name\":\"db1\","
                                                       "\"report\":{\"certificate_key\":\"" KEY "\"}},{\"id\":2}],"
                                                       "\"unreachable\":[{\"node\":2,\"detail\":\"no answer\"}]}"}}};
    ck_assert_int_eq(PROBE(&probe, "key", "list"), CTL_UNREACHABLE);
    ck_assert(probe_said(&probe, "CLUSTER           REPLICAS  NODE  KEY  "));
    ck_assert(probe_said(&probe, "  NAME\n" CLUSTER "  2         1     " KEY "  db1\n"));
    ck_assert(probe_told(&probe, "node 2 is left out: no answer"));

    /* A node that has just been replaced can still be in the member table of the node that is asked. */
    struct probe replaced = {.rows = {{"GET /v1/cluster", "{\"cluster_id\":\"" CLUSTER "\",\"replica_count\":3,"
                                                          "\"nodes\":[{\"id\":2,\"leaving\":true}],"
                                                          "\"unreachable\":[{\"node\":2,\"detail\":\"no answer\"}]}"}}};
    ck_assert_int_eq(PROBE(&replaced, "key", "list"), CTL_OK);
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
        bool is_word = !isalnum(at[1]) && (at == lines || isspace(at[-1]));
        if (*at >= 'X' && *at <= 'Z' && is_word)
            certificate_key_format(found.parts[*at - 'X'].public_key, text);
        buf_append_string(&keys, *at == 'C' && is_word ? CLUSTER : text);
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
    ck_assert_int_eq(verify(&probe, "a heading\nC  1  1  X a\nC 5 2 Z c\nC 3 2 Y b\nother 9 1 X\nC 3 3 Z c"), CTL_OK);
    ck_assert(probe_said(&probe, "VALID: 100 messages were erased from all nodes.\n\n"
                                 "Channel:     2/room-1\n"
                                 "What:        100 messages, and 1 seq deleted before or never used; seq 1-100 205\n"));
    static const struct {
        const char *lines, *missing;
    } rows[] = {
        {"", "the file of keys is empty"},
        {"other 3 1 X a\nother 3 2 Y b\nother 3 3 Z c\n", "no line of the keys begins with the certificate's cluster"},
        {"C 3 1 X a\nC 3 2 Y b\nother 3 3 Z c\n", "the key that signed for node 3 is not saved"},
        {"C 3 1 X a\nC 3 2 Y b\nC 3 3 Y c\n", "the key that signed for node 3 is not saved"},
        {"C 3 1 X a\nC 3 2 Y b\nC 3 4 Z c\n", "the key that signed for node 3 is not saved"},
        {"C 3 1 X a\nC 3 2 Y b\nC 3 3 Z c\nC 7 3Z c\n", "line 4 of the keys is damaged"},
        {"C 3 1 X a\nC 3 2 Y b\nC 3 3 Z c\nC 7 3 Z\n", "line 4 of the keys is damaged"},
        {"C 6 1 X a\nC 6 2 Y b\nC 6 3 Z c\n", "the cluster has had 6 replicas, and only 3 signed.\n"},
        {"C 3 1 X a\nC 6 2 Y b\nC 3 3 Z c\n", "and only 3 signed. That was enough while it had 3: "}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        ck_assert_int_eq(verify(&probe, rows[i].lines), CTL_UNPROVEN);
        ck_assert_msg(probe_said(&probe, rows[i].missing), "%s", probe.out);
        ck_assert(probe_said(&probe, "CANNOT BE CHECKED: ") && !probe_said(&probe, "erased"));
    }
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID), CTL_UNPROVEN);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", "LICENSE"), CTL_UNPROVEN);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", FORGED), CTL_REFUSED);
    ck_assert(probe_said(&probe, "FORGED: 'total' does not follow"));
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", FORGED, "-o", "json"), CTL_REFUSED);
    ck_assert(probe_said(&probe, "\"forged\""));
}
END_TEST

/* Whoever runs a node can empty its volume, and so get a second key with a new id. */
START_TEST(the_keys_of_one_name_count_once)
{
    struct probe probe = {.rows = {{NULL}}};
    ck_assert_int_eq(verify(&probe, "C 3 1 X db1\nC 3 2 Y db1\nC 3 3 Z db1\n"), CTL_UNPROVEN);
    ck_assert(probe_said(&probe, "and only 1 signed"));
    ck_assert_int_eq(verify(&probe, "C 5 1 X db1\nC 5 2 Y db2\nC 5 3 Z db1\n"), CTL_UNPROVEN);
    ck_assert_int_eq(verify(&probe, "C 1 1 X -\nC 5 1 X db1\nC 5 2 Y db2\nC 5 3 Z db1\n"), CTL_UNPROVEN);
    ck_assert_int_eq(verify(&probe, "C 3 1 X db1\nC 3 2 Y db2\nC 3 3 Z db1\n"), CTL_OK);
    ck_assert_int_eq(verify(&probe, "C 5 9 " KEY " db1\nC 5 1 X db1\nC 5 2 Y db2\nC 5 3 Z db3\n"), CTL_OK);
}
END_TEST

START_TEST(keys_and_salt_may_have_windows_line_ends)
{
    struct probe probe = {.rows = {{NULL}}};
    ck_assert_int_eq(verify(&probe, "C 3 1 X db1\r\nC 3 2 Y db2\r\nC 3 3 Z db3\r\n"), CTL_OK);
    ck_assert_int_eq(verify(&probe, "C 3 1 X db1\r\nC 3 2 Y db1\nC 3 3 Z db1\n"), CTL_UNPROVEN);
    struct buf document = BUF_INIT;
    char *folder = unit_temp_dir(), path[4096], salt_path[4096];
    snprintf(path, sizeof(path), "%s/job", folder);
    snprintf(salt_path, sizeof(salt_path), "%s/job.salt", folder);
    free(folder);
    ck_assert_int_eq(file_read(VALID_JOB, CERTIFICATE_MAX_BYTES, &document, NULL), OK);
    ck_assert_int_eq(file_write_atomic(path, buf_bytes(&document), 0600, NULL), OK);
    ck_assert_int_eq(file_write_atomic(salt_path, bytes_of_string(SALT "\r\n"), 0600, NULL), OK);
    buf_done(&document);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", path, LIMITS, "--from-uid", "ann"), CTL_UNPROVEN);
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
    summary_append_consumers(&(struct certificate_proof){.certificates = {found}, .count = 1}, &out);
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
            "CANNOT BE CHECKED: anyone can make such signatures; give the keys of the cluster with --keys.\n"
            "The certificate says that 2,514 messages were erased from all nodes.\n\n"
            "Whose:       users whom the certificate does not name; check a name with --from-uid\n"
            "What:        2,514 messages: all that were stored before the job began at 2025-06-15 15:06:40.098 UTC\n"
            "Where:       all channels of type 0 whose id begins with room-; those that became empty were removed\n"
            "Job:         delete-0123456789abcdef\n"
            "Asked by:    anna\n"
            "Reason:      GDPR request 17\n"
            "Deleted:     2025-06-15 15:06:43.002 UTC\n"
            "Gone by:     2025-06-15 15:07:40.002 UTC, from the files of 3 nodes\n\n"
            "What remains:\n"
            "- Backups that began before the job ended can have the messages.\n"),
        "%s", probe.out);
    ck_assert(probe_said(&probe, "- The disks of removed nodes") && !probe_said(&probe, "MCowBQ"));
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, "--verbose"), CTL_UNPROVEN);
    ck_assert(probe_said(&probe, "MCowBQ") && probe_said(&probe, "node 9 was removed"));
}
END_TEST

START_TEST(verify_checks_the_names_of_a_job)
{
    struct probe probe = {.rows = {{NULL}}};
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, LIMITS, "--salt", SALT, "--from-uid", "ann"),
                     CTL_UNPROVEN);
    ck_assert(probe_said(&probe, "Whose:       ann\n"));
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, LIMITS, "--salt", SALT, "--from-uid", "anne"),
                     CTL_REFUSED);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, "--salt", SALT, "--from-uid", "M\xfcller"),
                     CTL_USAGE);
    ck_assert_int_eq(PROBE(&probe, "erase", "M\xfcller", "--dry-run"), CTL_USAGE);
    const char *hides_user = SALT "\nfrom_uid=ann";
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, "--salt", hides_user), CTL_USAGE);
    ck_assert_int_eq(
        PROBE(&probe, "certificate", "verify", VALID_JOB, "--salt", SALT, "--from-uid", "eve", "--from-uid", "ann"),
        CTL_USAGE);
    ck_assert_int_eq(PROBE(&probe, "certificate", "verify", VALID_JOB, LIMITS, "--salt", SALT), CTL_REFUSED);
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
