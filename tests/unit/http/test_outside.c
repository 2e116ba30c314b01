/* SPDX-License-Identifier: Apache-2.0 */
/* Certificates wait for the copies outside the cluster: for a backup of the schedule, and for old data to go. */
#include <stdio.h>
#include <string.h>

#include "client.h"
#include "fake_node.h"
#include "http/http.h"
#include "suites.h"

#define JSON "Content-Type: application/json\r\n"

enum { CLUSTER = 7 }; /* of the fake node */

static struct client client;
static struct node *node;
static struct http *http;
static char delete_path[96], job_path[96];

/* Writes the path of what the last reply names in the member that begins with `member`. */
static void take_path(const char *folder, const char *member, char ret[static 96])
{
    const char *id = strstr(client.body, member);
    ck_assert_ptr_nonnull(id);
    id += strlen(member);
    (void)snprintf(ret, 96, "%s/%.*s", folder, (int)strcspn(id, "\""), id);
}

/* Makes a delete outside slot 0, and a job. Both are purged. */
static void start(void)
{
    struct http_options options;
    struct why why;
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    client_set_options(&options);
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
    client_open(&client, http_address(http));

    ck_assert_int_eq(client_ask(&client, "POST", "/v1/channels/2/a/messages", JSON, "{\"payload\":\"hi\"}"), 201);
    ck_assert_int_eq(client_ask(&client, "DELETE", "/v1/channels/2/a/messages/1?erase=1", NULL, NULL), 200);
    take_path("/v1/deletes", "\"delete_id\":\"", delete_path);
    ck_assert_int_eq(client_ask(&client, "POST", "/v1/messages:delete", JSON, "{\"from_uid\":\"ann\",\"erase\":true}"),
                     202);
    take_path("/v1/jobs", "\"id\":\"", job_path);
    fake_node_finish_jobs(node);
    fake_node_purge_deletes(node);
}

static void stop(void)
{
    client_close(&client);
    http_stop(http, 1000);
    fake_node_free(node);
}

/* Sets a schedule whose backups have all slots up to this log index. */
static void set_schedule(uint64_t cluster, uint64_t index)
{
    static uint64_t indexes[FAKE_SLOTS];
    for (uint32_t slot = 0; slot < FAKE_SLOTS; slot++)
        indexes[slot] = index;
    fake_node_set_outside(node, (struct outside){.has_schedule = true, .saved = {cluster, indexes, FAKE_SLOTS}});
}

static void assert_status(const char *path, const char *text)
{
    ck_assert_int_eq(client_ask(&client, "GET", path, NULL, NULL), 200);
    ck_assert_msg(strstr(client.body, text) != NULL, "%s", client.body);
}

static void assert_no_certificate(const char *path, int status, const char *text)
{
    char target[128];
    (void)snprintf(target, sizeof(target), "%s/certificate", path);
    ck_assert_int_eq(client_ask(&client, "GET", target, NULL, NULL), status);
    ck_assert_msg(strstr(client.body, text) != NULL, "%s", client.body);
}

START_TEST(a_certificate_waits_for_a_backup)
{
    start();
    assert_status(job_path, "\"backups\":null");
    set_schedule(CLUSTER, 1);
    assert_no_certificate(delete_path, 409, "lethectl backup end-schedule");
    assert_no_certificate(job_path, 409, "lethectl backup end-schedule");

    set_schedule(CLUSTER, 1000);
    assert_status(delete_path, "\"saved\":true");
    assert_status(job_path, "\"saved\":true");
    stop();
}
END_TEST

START_TEST(a_backup_must_have_the_end_of_a_job)
{
    start();
    uint64_t last_index = node_applied_index(node, 0); /* the job has begun before it, and ends after it */
    set_schedule(CLUSTER, last_index);
    assert_status(job_path, "\"saved\":false");
    set_schedule(CLUSTER, last_index + 1);
    assert_status(job_path, "\"saved\":true");
    stop();
}
END_TEST

START_TEST(a_backup_from_before_a_restore_releases_nothing)
{
    start();
    set_schedule(CLUSTER + 1, 1000);
    assert_status(delete_path, "\"saved\":false,\"last_saved_at\":null");
    stop();
}
END_TEST

START_TEST(a_certificate_waits_for_old_data)
{
    start();
    fake_node_set_outside(node, (struct outside){.has_old_data = true});
    assert_status(delete_path, "\"old_data_remains\":true");
    assert_no_certificate(delete_path, 409, "restore --erase-old");
    assert_no_certificate(job_path, 409, "restore --erase-old");
    stop();
}
END_TEST

START_TEST(there_is_no_certificate_without_slot_0)
{
    start();
    fake_node_fail_slot(node, 0, ERR_NO_LEADER);
    assert_status(delete_path, "\"old_data_remains\":null");
    assert_no_certificate(delete_path, 503, "slot 0");
    stop();
}
END_TEST

START_TEST(a_slow_backup_takes_nothing_back)
{
    struct arena arena;
    struct outside outside = {0};
    const struct outside_change newer = {OUTSIDE_SAVED, .saved = {CLUSTER, (uint64_t[]){9, 5}, 2}};
    const struct outside_change slow = {OUTSIDE_SAVED, .saved = {CLUSTER, (uint64_t[]){3, 8}, 2}};
    const struct outside_change restored = {OUTSIDE_SAVED, .saved = {CLUSTER + 1, (uint64_t[]){1, 1}, 2}};
    arena_init(&arena);

    outside_apply(&outside, &newer, 1, &arena);
    ck_assert(outside_is_empty(&outside)); /* a run that ends late does not revive a schedule */
    outside_apply(&outside, &(struct outside_change){OUTSIDE_START_SCHEDULE, .kept_days = 7}, 2, &arena);
    ck_assert_uint_eq(outside_saved_index(&outside, CLUSTER, 0), 0);

    outside_apply(&outside, &(struct outside_change){OUTSIDE_START_SCHEDULE, .kept_days = 9, .place = 1}, 2, &arena);
    outside_apply(&outside, &(struct outside_change){OUTSIDE_SAVED, .saved = newer.saved, .place = 1}, 2, &arena);
    ck_assert(outside.kept_days == 7 && outside_saved_index(&outside, CLUSTER, 0) == 0); /* that was another place */

    outside_apply(&outside, &newer, 3, &arena);
    outside_apply(&outside, &slow, 4, &arena);
    ck_assert(outside_saved_index(&outside, CLUSTER, 0) == 9 && outside_saved_index(&outside, CLUSTER, 1) == 8);
    outside_apply(&outside, &restored, 5, &arena);
    ck_assert_uint_eq(outside_saved_index(&outside, CLUSTER + 1, 0), 1);

    outside.has_old_data = true;
    outside_apply(&outside, &(struct outside_change){.step = OUTSIDE_END_SCHEDULE}, 6, &arena);
    ck_assert_uint_eq(outside_released_index(&outside, CLUSTER, 0), 0);
    arena_done(&arena);
}
END_TEST

START_TEST(stamps_rise_and_belong_to_one_cluster)
{
    struct arena arena;
    struct outside outside = {0};
    struct outside_change issue = {OUTSIDE_ISSUE_STAMP, .kept_days = 7, .saved.cluster = CLUSTER};
    struct outside_change saved = {OUTSIDE_SAVED_STAMPED, .saved = {CLUSTER, (uint64_t[]){9}, 1}, .stamp = 102};
    arena_init(&arena);

    outside_apply(&outside, &issue, 100, &arena);
    outside_apply(&outside, &issue, 50, &arena); /* the clock has gone back */
    ck_assert_uint_eq(outside_stamps(&outside, CLUSTER).issued, 101);
    outside_apply(&outside, &saved, 51, &arena); /* of a run from before the cluster was set back */
    ck_assert_uint_eq(outside_saved_index(&outside, CLUSTER, 0), 0);

    saved.stamp = 101;
    outside_apply(&outside, &saved, 52, &arena);
    ck_assert(outside_saved_index(&outside, CLUSTER, 0) == 9 && outside_stamps(&outside, CLUSTER).saved == 101);

    ck_assert_uint_eq(outside_stamps(&outside, CLUSTER + 1).issued, 0);
    issue.saved.cluster = CLUSTER + 1;
    outside_apply(&outside, &issue, 200, &arena);
    ck_assert(outside_stamps(&outside, CLUSTER + 1).issued == 200 && outside_stamps(&outside, CLUSTER + 1).saved == 0);
    arena_done(&arena);
}
END_TEST

Suite *suite_outside(void)
{
    return UNIT_SUITE("outside", 60, a_certificate_waits_for_a_backup, a_backup_must_have_the_end_of_a_job,
                      a_backup_from_before_a_restore_releases_nothing, a_certificate_waits_for_old_data,
                      there_is_no_certificate_without_slot_0, a_slow_backup_takes_nothing_back,
                      stamps_rise_and_belong_to_one_cluster);
}
