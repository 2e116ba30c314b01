/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that compare replicas row by row, the repair of damaged rows, and the jobs that run them. */
#include <stdio.h>
#include <string.h>

#include "helpers.h"
#include "node/catchup/state.h"
#include "node/disk/rates.h"
#include "node/jobs/jobs.h"
#include "node/report.h"
#include "wire/frame.h"

Suite *suite_check(void);

static struct world *three(uint64_t seed, uint64_t interval_ms, node_id *ret_leader)
{
    struct world_options options;
    world_options_init(&options, 3, seed);
    options.node.check_interval_ms = interval_ms;
    struct world *world = test_world_of(&options, ret_leader);
    for (int i = 0; i < 30; i++)
        (void)test_send(world, *ret_leader, "a payload that is worth a row");
    world_run(world, 2000);
    return world;
}

static void rot_while_down(struct world *world, node_id id)
{
    world_stop(world, id);
    ck_assert(machine_lose_row(&world->machines[id], 0, test_channel("c"), 5));
    test_start(world, id);
    ck_assert_uint_ne(world_elect(world, 0), 0);
    world_run(world, 4000);
}

static struct node_slot view_of(struct world *world, node_id id)
{
    struct node_slot view;
    ck_assert(node_get_slot(world_node(world, id), 0, &view));
    return view;
}

static void start_check(struct world *world, node_id id, char *ret_job)
{
    struct why why = {0};
    enum err err = node_start_check(world_node(world, id), -1, ret_job, &why);
    ck_assert_msg(err == OK, "%s", why.text);
}

/* Returns a copy of the job. Its items are in arena. */
static struct node_job job_of(struct world *world, node_id id, const char *name, struct arena *arena)
{
    struct node_job job;
    struct why why = {0};
    enum err err = node_get_job(world_node(world, id), bytes_of_string(name), arena, &job, &why);
    ck_assert_msg(err == OK, "%s", why.text);
    return job;
}

/* The result of an ended check for a member, or for the slot (node 0). */
static const struct node_job_item *item_of(const struct node_job *job, node_id node)
{
    for (uint32_t i = 0; i < job->items_count; i++)
        if (job->items[i].node == node)
            return &job->items[i];
    ck_abort_msg("no item of node %d", (int)node);
    return NULL;
}

#define ck_result(job, member, wanted)                                                                                 \
    ck_assert_msg(strcmp(item_of(job, member)->result, wanted) == 0, "node %d is %s (%s), not %s", (int)(member),      \
                  item_of(job, member)->result, item_of(job, member)->reason, wanted)

static struct node_job check(struct world *world, node_id id, uint64_t ms, struct arena *arena)
{
    char name[NODE_JOB_ID_BYTES];
    start_check(world, id, name);
    world_run(world, ms);
    struct node_job job = job_of(world, id, name, arena);
    ck_assert_msg(job.state == NODE_JOB_DONE, "%s at %u", node_job_state_slug(job.state), job.progress);
    ck_assert_uint_eq(job.progress, NODE_JOB_PROGRESS_MAX);
    ck_assert_uint_ge(job.ended_ms, job.started_ms);
    return job;
}

START_TEST(a_check_of_equal_replicas_reports_ok)
{
    node_id leader;
    struct world *world = three(1, 0, &leader);
    struct arena arena;
    arena_init(&arena);
    for (node_id id = 1; id <= 3; id++) { /* any node accepts the request */
        struct node_job job = check(world, id, 500, &arena);
        ck_assert_uint_eq(job.items_count, 4);
        ck_assert_uint_eq(job.items[0].node, 0);
        for (node_id member = 0; member <= 3; member++)
            ck_result(&job, member, "ok");
    }
    struct node_metrics metrics;
    node_get_metrics(world_node(world, leader), &metrics);
    ck_assert_uint_eq(metrics.checks_ok_total, 3);
    ck_assert_uint_eq(metrics.checks_diverged_total + metrics.checks_unchecked_total, 0);
    arena_done(&arena);
    world_free(world);
}
END_TEST

/* The stored digest is right, but a row is damaged. Only a check finds this. */
START_TEST(a_check_finds_and_repairs_damaged_rows)
{
    node_id leader;
    struct world *world = three(2, 0, &leader);
    node_id bad = node_after(leader, 3), healthy_follower = third_node(leader, bad);
    struct arena arena;
    arena_init(&arena);
    rot_while_down(world, bad);
    ck_assert(!view_of(world, bad).diverged);
    struct node_job job = check(world, healthy_follower, 8000, &arena);
    ck_result(&job, 0, "diverged");
    ck_result(&job, bad, "diverged");
    ck_assert_uint_gt(strlen(item_of(&job, bad)->reason), 0);
    ck_result(&job, leader, "ok");
    ck_result(&job, healthy_follower, "ok");
    ck_assert_uint_eq(test_count(world, bad), 30);
    ck_assert(!view_of(world, bad).diverged);
    ck_assert(!view_of(world, bad).quarantined);
    job = check(world, bad, 500, &arena);
    ck_result(&job, 0, "ok");
    arena_done(&arena);
    struct node_alarm alarm;
    ck_assert(test_alarm(world, bad, NODE_ALARM_CORRUPT, &alarm));
    ck_assert_ptr_nonnull(strstr(alarm.detail, "slot 0: a check found damaged rows"));
    ck_assert(!test_alarm(world, leader, NODE_ALARM_CORRUPT, &alarm));
    world_free(world);
}
END_TEST

START_TEST(a_leader_with_damaged_rows_hands_over)
{
    node_id leader;
    struct world *world = three(3, 0, &leader);
    struct arena arena;
    arena_init(&arena);
    world_stop(world, leader);
    ck_assert(machine_lose_row(&world->machines[leader], 0, test_channel("c"), 5));
    test_start(world, leader);
    node_id now = world_elect(world, 0);
    world_run(world, 4000);
    struct test_call call;
    if (now != leader) {
        ck_assert_int_eq(test_call_transfer(world, now, &call, 0, leader, 5000), OK);
        test_wait(world, &call, 3000);
        ck_assert_int_eq(call.call.err, OK);
        test_call_done(&call);
        world_run(world, 1000);
    }
    ck_assert_uint_eq(world_leader(world, 0), leader);
    struct node_job job = check(world, leader, 12000, &arena);
    ck_result(&job, 0, "diverged");
    ck_result(&job, leader, "diverged");
    ck_assert_uint_ne(world_leader(world, 0), leader);
    ck_assert_uint_ne(world_leader(world, 0), 0);
    ck_assert_uint_eq(test_count(world, leader), 30);
    ck_assert(!view_of(world, leader).quarantined);
    job = check(world, leader, 500, &arena);
    ck_result(&job, 0, "ok");
    arena_done(&arena);
    world_free(world);
}
END_TEST

static bool drop_installs(const struct parcel *parcel, void *arg)
{
    return parcel->kind == PARCEL_INSTALL && *(bool *)arg;
}

/* The leader that found the damage stops before the repair. The next leader learns of it. */
START_TEST(a_new_leader_repairs_what_the_old_one_found)
{
    node_id leader;
    struct world *world = three(4, 0, &leader);
    node_id bad = node_after(leader, 3);
    struct arena arena;
    arena_init(&arena);
    rot_while_down(world, bad);
    leader = world_leader(world, 0);
    ck_assert_uint_ne(leader, bad);
    bool drops = true;
    world_drop_if(world, drop_installs, &drops);
    struct node_job job = check(world, leader, 2000, &arena);
    ck_result(&job, bad, "diverged");
    ck_assert(view_of(world, bad).quarantined);
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    drops = false;
    world_run(world, 5000);
    test_start(world, leader);
    world_run(world, 15000);
    ck_assert(!view_of(world, bad).quarantined);
    ck_assert_uint_eq(test_count(world, bad), 30);
    arena_done(&arena);
    world_free(world);
}
END_TEST

static bool drop_frames(const struct parcel *parcel, void *arg)
{
    return parcel->kind >= PARCEL_INSTALL && *(bool *)arg;
}

START_TEST(quarantine_survives_a_restart)
{
    node_id leader;
    struct world *world = three(11, 0, &leader);
    node_id bad = node_after(leader, 3);
    struct arena arena;
    arena_init(&arena);
    rot_while_down(world, bad);
    bool drops = true;
    world_drop_if(world, drop_installs, &drops);
    struct node_job job = check(world, world_leader(world, 0), 2000, &arena);
    ck_result(&job, bad, "diverged");
    ck_assert(view_of(world, bad).quarantined);
    world_crash(world, bad, 0);
    world_drop_if(world, drop_frames, &drops);
    test_start(world, bad);
    struct test_call call;
    for (int i = 0; i < 2; i++) { /* at once, and while it follows the leader */
        ck_assert(view_of(world, bad).quarantined);
        ck_assert(view_of(world, bad).diverged);
        ck_assert_int_eq(test_call_read(world, bad, &call, 0, NODE_LOCAL, 0, 500), OK);
        world_settle(world, NULL);
        ck_assert_int_eq(call.call.err, ERR_UNREADY);
        test_call_done(&call);
        world_run(world, 3000);
    }
    ck_assert_uint_ne(world_leader(world, 0), bad);
    drops = false;
    world_run(world, 15000);
    ck_assert(!view_of(world, bad).quarantined);
    ck_assert_uint_eq(test_count(world, bad), 30);
    world_crash(world, bad, MEMDISK_KEEP_ALL); /* this time it does not return */
    test_start(world, bad);
    ck_assert(!view_of(world, bad).quarantined);
    world_run(world, 3000);
    ck_assert_uint_eq(test_count(world, bad), 30);
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(a_node_that_is_down_is_reported_as_unchecked)
{
    node_id leader;
    struct world *world = three(5, 0, &leader);
    node_id away = node_after(leader, 3);
    struct arena arena;
    arena_init(&arena);
    world_crash(world, away, MEMDISK_KEEP_ALL);
    world_run(world, 3000);
    struct node_job job = check(world, leader, 3000, &arena);
    ck_result(&job, 0, "unchecked");
    ck_result(&job, away, "unchecked");
    ck_assert_str_eq(item_of(&job, away)->reason, "node_down");
    ck_result(&job, leader, "ok");
    struct node_metrics metrics;
    node_get_metrics(world_node(world, leader), &metrics);
    ck_assert_uint_eq(metrics.checks_unchecked_total, 1);
    ck_assert_uint_eq(metrics.checks_ok_total, 0);
    arena_done(&arena);
    world_free(world);
}
END_TEST

/* The check must not report "unchecked" and continue. */
START_TEST(a_failed_read_during_a_check_stops_the_node)
{
    node_id leader;
    struct world *world = three(6, 0, &leader);
    node_id victim = node_after(leader, 3);
    char name[NODE_JOB_ID_BYTES];
    world->machines[victim].is_background_stalled = true;
    start_check(world, leader, name);
    world_run(world, 500);
    ck_assert_int_eq(world->machines[victim].fatal, OK);
    memdisk_fail_read(world->machines[victim].disk, 1);
    world->machines[victim].is_background_stalled = false;
    world_settle(world, NULL);
    ck_assert_int_eq(world->machines[victim].fatal, ERR_DISK_FAILED);
    ck_assert_int_eq(world->machines[leader].fatal, OK);
    world_free(world);
}
END_TEST

/* The member receives the check, but does not apply the command in time. */
START_TEST(a_replica_that_is_behind_is_reported_as_unchecked)
{
    node_id leader;
    struct world *world = three(6, 0, &leader);
    node_id slow = node_after(leader, 3);
    struct arena arena;
    arena_init(&arena);
    world->machines[slow].is_disk_stalled = true;
    struct node_job job = check(world, leader, 15000, &arena);
    ck_result(&job, slow, "unchecked");
    ck_assert_str_eq(item_of(&job, slow)->reason, "behind");
    ck_result(&job, 0, "unchecked");
    world->machines[slow].is_disk_stalled = false;
    world_run(world, 15000);
    job = check(world, leader, 3000, &arena);
    ck_result(&job, 0, "ok");
    arena_done(&arena);
    world_free(world);
}
END_TEST

/* The leader of the slot stops while the members read their rows. Another leader repeats the
 * check. */
START_TEST(a_check_survives_the_loss_of_a_leader)
{
    node_id leader;
    struct world *world = three(7, 0, &leader);
    node_id asked = node_after(leader, 3);
    struct arena arena;
    arena_init(&arena);
    char name[NODE_JOB_ID_BYTES];
    world->machines[asked].is_background_stalled = true;
    start_check(world, asked, name);
    world_run(world, 300);
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    world_report_gone(world, leader);
    world_run(world, 200);
    world->machines[asked].is_background_stalled = false;
    world_run(world, 3000);
    test_start(world, leader);
    world_run(world, 12000);
    struct node_job job = job_of(world, asked, name, &arena);
    ck_assert_int_eq(job.state, NODE_JOB_DONE);
    ck_assert_str_ne(item_of(&job, 0)->result, "diverged");
    ck_result(&job, asked, "ok");
    arena_done(&arena);
    world_free(world);
}
END_TEST

/* Each snapshot delays purges. */
START_TEST(a_check_holds_one_snapshot)
{
    struct world_options options;
    world_options_init(&options, 1, 1);
    options.node.slot_count = 8;
    struct world *world = test_world_of(&options, NULL);
    char name[NODE_JOB_ID_BYTES];
    world_run(world, 2000);
    world->machines[1].is_background_stalled = true;
    start_check(world, 1, name);
    world_run(world, 500);
    ck_assert_uint_eq(test_metrics(world, 1).snapshots, 1);

    struct arena arena;
    arena_init(&arena);
    world->machines[1].is_background_stalled = false;
    world_run(world, 3000);
    ck_assert_int_eq(job_of(world, 1, name, &arena).state, NODE_JOB_DONE);
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(one_check_runs_at_a_time_and_can_be_cancelled)
{
    node_id leader;
    struct world *world = three(8, 0, &leader);
    struct node *node = world_node(world, leader);
    struct arena arena;
    arena_init(&arena);
    char name[NODE_JOB_ID_BYTES], other[NODE_JOB_ID_BYTES];
    struct why why = {0};
    world->machines[leader].is_background_stalled = true;
    start_check(world, leader, name);
    world_run(world, 200);
    struct node_job job = job_of(world, leader, name, &arena);
    ck_assert_int_eq(job.state, NODE_JOB_RUNNING);
    ck_assert_uint_eq(job.progress, 0);
    ck_assert_int_eq(node_start_check(node, -1, other, &why), ERR_CONFLICT);
    ck_assert(strstr(why.text, name) != NULL);
    ck_assert_int_eq(node_start_check(node, 1, other, &why), ERR_NOT_FOUND);
    ck_assert_int_eq(node_cancel_job(node, bytes_of_string(name), &why), OK);
    ck_assert_int_eq(node_cancel_job(node, bytes_of_string(name), &why), ERR_CONFLICT);
    ck_assert_int_eq(node_cancel_job(node, bytes_of_string("9-1-1"), &why), ERR_NOT_FOUND);
    ck_assert(strstr(why.text, "node 9") != NULL);
    start_check(world, leader, other); /* waits for the check that the first leader began */
    world->machines[leader].is_background_stalled = false;
    world_run(world, 3000);
    job = job_of(world, leader, name, &arena);
    ck_assert_int_eq(job.state, NODE_JOB_CANCELLED);
    ck_assert_uint_eq(job.items_count, 0);
    job = job_of(world, leader, other, &arena);
    ck_assert_int_eq(job.state, NODE_JOB_DONE);
    ck_result(&job, 0, "ok");
    struct node_job *list;
    ck_assert_uint_eq(node_list_jobs(node, &arena, &list), 2);
    ck_assert_str_eq(list[0].id, other);
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(a_node_can_stop_during_a_check)
{
    node_id leader;
    struct world *world = three(9, 0, &leader);
    char name[NODE_JOB_ID_BYTES];
    node_id stalled_follower = node_after(leader, 3);
    world->machines[stalled_follower].is_background_stalled = true;
    start_check(world, leader, name);
    world_run(world, 200);
    uint64_t began_ms = world->now_us / 1000;
    world_stop(world, leader);
    ck_assert_uint_lt(world->now_us / 1000 - began_ms, 3000);
    world_free(world);
}
END_TEST

START_TEST(checks_run_periodically)
{
    node_id leader;
    struct world *world = three(10, 20000, &leader);
    struct arena arena;
    arena_init(&arena);
    world_run(world, 45000);
    struct node_job *list;
    uint32_t count = node_list_jobs(world_node(world, leader), &arena, &list);
    ck_assert_uint_eq(count, 2);
    struct node_job job = job_of(world, leader, list[0].id, &arena);
    ck_assert_int_eq(job.state, NODE_JOB_DONE);
    ck_result(&job, 0, "ok");
    node_id other = node_after(leader, 3); /* leads no slot */
    ck_assert_uint_eq(node_list_jobs(world_node(world, other), &arena, &list), 0);
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(the_job_table_keeps_a_bounded_number_of_jobs)
{
    struct jobs *jobs = jobs_new(3, 5);
    char id[NODE_JOB_ID_BYTES], first[NODE_JOB_ID_BYTES];
    struct arena arena;
    struct node_job job;
    int64_t slot;
    arena_init(&arena);
    for (int i = 0; i < NODE_JOBS_MAX + 2; i++) {
        ck_assert_int_eq(jobs_add(jobs, NODE_JOB_CHECK, 4, 8, 1000, id, NULL), OK);
        if (i == 0)
            memcpy(first, id, sizeof(first));
        ck_assert_int_eq(jobs_add(jobs, NODE_JOB_CHECK, 4, 8, 1000, id, NULL), ERR_CONFLICT);
        ck_assert(jobs_begin(jobs, NODE_JOB_CHECK, 2000, id, &slot));
        ck_assert(!jobs_begin(jobs, NODE_JOB_CHECK, 2000, id, &slot));
        ck_assert_int_eq(slot, 4);
        jobs_set_progress(jobs, id, 2);
        ck_assert(jobs_get(jobs, bytes_of_string(id), 3000, &arena, &job));
        ck_assert_uint_eq(job.progress, NODE_JOB_PROGRESS_MAX / 4);
        ck_assert_uint_eq(job.eta_ms, 3000);
        jobs_set_progress(jobs, id, 9); /* more than the real number: ignored */
        jobs_end(jobs, id, NODE_JOB_FAILED, "for a reason", 4000);
        jobs_add_item(jobs, id, &(struct node_job_item){.result = "late"});
        ck_assert(jobs_get(jobs, bytes_of_string(id), 9000, &arena, &job));
        ck_assert_int_eq(job.state, NODE_JOB_FAILED);
        ck_assert_uint_eq(job.items_count, 0);
        ck_assert_uint_eq(job.progress, NODE_JOB_PROGRESS_MAX / 4);
        ck_assert_str_eq(job.text, "for a reason");
    }
    struct why why = {0};
    struct node_job *list;
    ck_assert_uint_eq(jobs_list(jobs, 9000, &arena, &list), NODE_JOBS_MAX);
    ck_assert(!jobs_get(jobs, bytes_of_string(first), 9000, &arena, &job));
    jobs_why_absent(jobs, bytes_of_string(first), &why);
    ck_assert(strstr(why.text, "3-5-3") != NULL);
    arena_done(&arena);
    jobs_free(jobs);
}
END_TEST

/* ---- compactions -------------------------------------------------------------------------------- */

/* Families are compacted one after the other, a cancellation takes effect between two of
 * them, and a job for one family has one item. */
START_TEST(a_compaction_job_handles_one_family_after_the_other)
{
    struct world *world = test_world(1, NULL);
    struct node *node = world_node(world, 1);
    char id[NODE_JOB_ID_BYTES], other[NODE_JOB_ID_BYTES];
    struct arena arena;
    struct why why;
    arena_init(&arena);
    ck_assert_int_eq(node_start_compaction(node, "nonsense", id, &why), ERR_BAD_PARAMETER);
    ck_assert_ptr_nonnull(strstr(why.text, "delete_log"));
    ck_assert_int_eq(node_start_compaction(node, NULL, id, &why), OK);
    ck_assert_int_eq(node_start_compaction(node, NULL, other, &why), ERR_CONFLICT);
    world_run(world, 100);
    struct node_job job = job_of(world, 1, id, &arena);
    ck_assert_int_eq(job.state, NODE_JOB_DONE);
    ck_assert_uint_eq(job.items_count, STORE_FAMILIES);
    ck_assert_str_eq(job.items[2].family, "messages");

    world->machines[1].is_background_stalled = true;
    ck_assert_int_eq(node_start_compaction(node, NULL, id, &why), OK);
    world_run(world, 100);
    ck_assert_int_eq(job_of(world, 1, id, &arena).state, NODE_JOB_RUNNING);
    ck_assert_int_eq(node_cancel_job(node, bytes_of_string(id), &why), OK);
    world->machines[1].is_background_stalled = false;
    world_run(world, 100);
    job = job_of(world, 1, id, &arena);
    ck_assert_int_eq(job.state, NODE_JOB_CANCELLED);
    ck_assert_uint_eq(job.items_count, 0);

    ck_assert_int_eq(node_start_compaction(node, "dedup", id, &why), OK);
    world_run(world, 100);
    job = job_of(world, 1, id, &arena);
    ck_assert_int_eq(job.state, NODE_JOB_DONE);
    ck_assert_uint_eq(job.items_count, 1);
    ck_assert_str_eq(job.items[0].family, "dedup");

    /* A job is cancelled while it is queued. The loop looks for it just when another thread has added the next job, and
     * has not yet left node_start_compaction. That job must not get the family of the first. */
    ck_assert_int_eq(node_start_compaction(node, "dedup", other, &why), OK);
    ck_assert_int_eq(node_cancel_job(node, bytes_of_string(other), &why), OK);
    ck_assert_int_eq(jobs_add(node->job_table, NODE_JOB_COMPACTION, STORE_MESSAGES, 1, node_time_ms(node), id, &why),
                     OK);
    world_run(world, 100);
    job = job_of(world, 1, id, &arena);
    ck_assert_uint_eq(job.items_count, 1);
    ck_assert_str_eq(job.items[0].family, "messages");
    ck_assert_int_eq(job.slot, JOBS_NO_SLOT);
    arena_done(&arena);
    world_free(world);
}
END_TEST

/* ---- jobs of other nodes ------------------------------------------------------------------------ */

static struct test_call ask(struct world *world, node_id id, node_id to, enum node_question what, const char *text)
{
    struct test_call call;
    ck_assert_int_eq(test_call_job(world, id, &call, to, what, text, 3000), OK);
    test_wait(world, &call, 4000);
    return call;
}

static void expect_err(struct test_call call, enum err err, const char *words)
{
    ck_assert_int_eq(call.call.err, err);
    ck_assert_msg(strstr(call.call.why.text, words) != NULL, "%s", call.call.why.text);
    ck_assert_ptr_null(call.call.answer);
    test_call_done(&call);
}

/* The leader is not involved. */
START_TEST(any_node_starts_shows_and_cancels_a_job)
{
    node_id leader = 0;
    struct world *world = test_world(3, &leader);
    node_id owner = node_after(leader, 3), other = node_after(owner, 3);
    struct arena arena;
    arena_init(&arena);
    world->machines[owner].is_background_stalled = true;
    struct test_call call = ask(world, other, owner, NODE_QUESTION_COMPACT, "dedup");
    ck_assert_int_eq(call.call.err, OK);
    char id[NODE_JOB_ID_BYTES];
    (void)snprintf(id, sizeof(id), "%.*s", (int)call.call.answer->len, (const char *)blob_bytes(call.call.answer).data);
    test_call_done(&call);
    ck_assert_uint_eq(node_job_owner(bytes_of_string(id)), owner);

    struct node_job job, own;
    call = ask(world, other, owner, NODE_QUESTION_GET, id);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert(node_job_answer_decode(blob_bytes(call.call.answer), &arena, &job));
    ck_assert_int_eq(job.state, NODE_JOB_RUNNING);
    test_call_done(&call);
    expect_err(ask(world, other, owner, NODE_QUESTION_COMPACT, ""), ERR_CONFLICT, id);
    expect_err(ask(world, other, owner, NODE_QUESTION_COMPACT, "nonsense"), ERR_BAD_PARAMETER, "delete_log");
    world->machines[owner].is_background_stalled = false;
    world_run(world, 200);
    call = ask(world, other, owner, NODE_QUESTION_GET, id);
    ck_assert_int_eq(call.call.err, OK);
    own = job_of(world, owner, id, &arena);
    ck_assert(node_job_answer_decode(blob_bytes(call.call.answer), &arena, &job));
    ck_assert_str_eq(job.id, own.id);
    ck_assert_int_eq(job.state, NODE_JOB_DONE);
    ck_assert_int_eq(job.kind, NODE_JOB_COMPACTION);
    ck_assert_int_eq(job.slot, own.slot);
    ck_assert_uint_eq(job.created_ms, own.created_ms);
    ck_assert_uint_eq(job.ended_ms, own.ended_ms);
    ck_assert_uint_eq(job.progress, NODE_JOB_PROGRESS_MAX);
    ck_assert_uint_eq(job.items_count, 1);
    ck_assert_str_eq(job.items[0].family, "dedup");
    ck_assert_str_eq(job.items[0].result, "ok");
    /* Truncated data is refused at any length. */
    struct bytes answer = blob_bytes(call.call.answer);
    for (size_t len = 0; len < answer.len; len++)
        ck_assert(!node_job_answer_decode(bytes_of(answer.data, len), &arena, &job));
    test_call_done(&call);
    /* The report of a node has its jobs and alarms. */
    struct node_report report, at_owner;
    node_set_stale_credentials(world->machines[owner].node, "old files");
    call = ask(world, other, owner, NODE_QUESTION_REPORT, "");
    answer = blob_bytes(call.call.answer);
    for (size_t len = 0; len < answer.len; len++)
        ck_assert(!node_report_decode(bytes_of(answer.data, len), &arena, &report));
    ck_assert(node_report_decode(answer, &arena, &report));
    node_get_report(world->machines[owner].node, &arena, &at_owner);
    ck_assert_int_eq(report.readiness.err, at_owner.readiness.err);
    ck_assert_str_eq(report.readiness.text, at_owner.readiness.text);
    ck_assert_uint_eq(report.jobs_count, 1);
    ck_assert_uint_eq(report.alarms_count, 1);
    ck_assert_str_eq(report.jobs[0].id, id);
    ck_assert_str_eq(report.alarms[0].detail, "old files");
    test_call_done(&call);
    expect_err(ask(world, other, owner, NODE_QUESTION_CLEAR_ALARM, "stale_credentials"), ERR_CONFLICT, "old files");
    expect_err(ask(world, other, owner, NODE_QUESTION_CLEAR_ALARM, "nonsense"), ERR_NOT_FOUND, "unknown kind");
    expect_err(ask(world, other, owner, NODE_QUESTION_CANCEL, id), ERR_CONFLICT, "has ended");
    expect_err(ask(world, other, owner, NODE_QUESTION_GET, "1-1-99"), ERR_NOT_FOUND, "1-1-99");
    expect_err(ask(world, other, 9, NODE_QUESTION_GET, "9-1-1"), ERR_NOT_FOUND, "no node 9");
    world_crash(world, owner, MEMDISK_KEEP_ALL);
    world_report_gone(world, owner);
    world_run(world, 3000);
    call = ask(world, other, owner, NODE_QUESTION_GET, id);
    ck_assert_int_ne(call.call.err, OK); /* after its deadline, or because there is no link */
    test_call_done(&call);
    arena_done(&arena);
    world_free(world);
}
END_TEST

/* Answers of other nodes are shown to clients, so they must be complete and within bounds. */
static bool is_taken(const struct node_job *job)
{
    struct arena arena;
    struct buf buf = BUF_INIT;
    struct node_job again;
    arena_init(&arena);
    jobs_encode(&buf, job);
    bool ret = node_job_answer_decode(buf_bytes(&buf), &arena, &again);
    buf_done(&buf);
    arena_done(&arena);
    return ret;
}

START_TEST(invalid_answers_about_jobs_are_refused)
{
    struct node_job_item item = {.slot = 3, .node = 2, .result = "ok", .family = "dedup"};
    struct node_job job = {.id = "1-1-1", .kind = NODE_JOB_COMPACTION, .items = &item, .items_count = 1};
    ck_assert(is_taken(&job));
    item.family = NULL; /* unknown family */
    ck_assert(!is_taken(&job));
    job.kind = NODE_JOB_CHECK;
    ck_assert(is_taken(&job));
    item.slot = SLOTS_MAX;
    ck_assert(!is_taken(&job));
    item.slot = 3;
    item.node = 65536;
    ck_assert(!is_taken(&job));
    item.node = 2;
    job.progress = NODE_JOB_PROGRESS_MAX + 1;
    ck_assert(!is_taken(&job));
}
END_TEST

START_TEST(a_job_id_names_its_node)
{
    static const struct {
        const char *id;
        node_id owner;
    } rows[] = {{"3-1-7", 3}, {"65535-1-1", 65535}, {"65536-1-1", 0}, {"", 0},        {"3", 0},
                {"-1-1", 0},  {"members-3", 0},     {"03x-1", 0},     {"9999999-", 0}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        ck_assert_uint_eq(node_job_owner(bytes_of_string(rows[i].id)), rows[i].owner);
}
END_TEST

START_TEST(rates_let_the_work_end_in_time)
{
    const uint64_t hour_s = 3600, day_s = 24 * hour_s;
    for (uint64_t bytes = 1; bytes < (uint64_t)1 << 52; bytes *= 3) {
        uint64_t rows = 4 * bytes;
        ck_assert_uint_le(rows / rate_for_check(bytes, 0), day_s);
        ck_assert_uint_le(rows / rate_for_check(bytes, hour_s * 1000), hour_s);
        ck_assert_uint_le(rows / rate_for_copy(bytes, 4096), day_s);
        ck_assert_uint_le(rows / 8 / (rate_for_copy(bytes, 8) / 2), hour_s); /* one of two sessions */
    }
    ck_assert_uint_eq(rate_for_check(1 << 30, 0), 8 << 20);
    ck_assert_uint_eq(rate_for_copy(0, 0), 32 << 20);
    ck_assert_uint_eq(rate_for_check((uint64_t)1 << 40, 0) >> 20, 48);
    ck_assert_uint_eq(rate_for_copy((uint64_t)1 << 40, 64) >> 20, 48);
}
END_TEST

START_TEST(checks_and_copies_follow_the_size_of_the_store)
{
    static char payload[100000];
    node_id leader;
    struct arena arena;
    struct world *world = three(21, 0, &leader);
    struct machine *small = &world->machines[1], *large = &world->machines[2];
    arena_init(&arena);
    memset(payload, 'x', sizeof(payload) - 1);
    for (int i = 0; i < 3; i++)
        (void)test_send(world, leader, payload);
    memdisk_set_table_bytes(large->disk, (uint64_t)1 << 40);
    world_run(world, 5000);
    ck_assert_int_eq(check(world, leader, 3000, &arena).state, NODE_JOB_DONE);
    ck_assert_uint_gt(large->paused_us, 0);
    ck_assert_uint_eq(small->paused_us / large->paused_us, 6); /* 8 and 48 MiB/s */
    /* What a sender may send at once is a quarter of its rate. */
    ck_assert_int_eq(world_node(world, 1)->catchup->tokens, (32 << 20) / 4 + 1);
    ck_assert_int_gt(world_node(world, 2)->catchup->tokens, (48 << 20) / 4);
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(a_check_does_not_pause_while_a_purge_waits_for_snapshots)
{
    enum { MESSAGES = 3, PURGE_MS = 5000, CHECK_MS = 3000 };
    static char payload[100000]; /* so large that a check pauses to keep its rate */
    memset(payload, 'x', sizeof(payload) - 1);
    node_id leader;
    struct world *world = three(/* seed */ 21, /* interval_ms */ 0, &leader);
    struct machine *waiting = &world->machines[1], *purged = &world->machines[2];
    for (int i = 0; i < MESSAGES; i++)
        (void)test_send(world, leader, payload);

    /* On one node a snapshot holds up the purge of an erasure. It stands for the snapshot of an earlier slot of the
     * check, because simulated pauses take no time. */
    struct store_snapshot *snapshot = store_snapshot_new(waiting->store);
    (void)test_commit(world, leader, /* slot */ 0, test_erase("c", /* seq */ 1));
    world_run(world, PURGE_MS);

    struct arena arena;
    arena_init(&arena);
    ck_assert_int_eq(check(world, leader, CHECK_MS, &arena).state, NODE_JOB_DONE);

    ck_assert_uint_eq(waiting->paused_us, 0);
    ck_assert_uint_gt(purged->paused_us, 0);
    store_snapshot_free(waiting->store, snapshot);
    arena_done(&arena);
    world_free(world);
}
END_TEST

static uint64_t count_checks(struct world *world)
{
    uint64_t ret = 0;
    for (node_id id = 1; id <= 3; id++) {
        struct node_metrics metrics;
        node_get_metrics(world_node(world, id), &metrics);
        ret += metrics.checks_ok_total;
    }
    return ret;
}

/* The nodes have started at different times, and none leads the slot when an interval since its start ends. */
START_TEST(a_slot_whose_leader_changes_is_checked_once_in_each_interval)
{
    enum { INTERVAL_MS = 60000, ROUNDS = 5 };
    node_id leader;
    struct world *world = three(9, INTERVAL_MS, &leader);
    for (int i = 0; i < 3 * (ROUNDS + 1); i++) {
        node_id next = (node_id)i % 3 + 1;
        if (i < 3) {
            world_stop(world, next);
            test_start(world, next);
        }
        world_run(world, INTERVAL_MS / 6);
        struct test_call call; /* to the node whose interval has just begun */
        ck_assert_int_eq(test_call_transfer(world, next, &call, 0, next, 5000), OK);
        world_run(world, INTERVAL_MS / 6);
        test_call_done(&call);
    }
    ck_assert_uint_ge(count_checks(world), ROUNDS - 1);
    ck_assert_uint_le(count_checks(world), ROUNDS + 1);
    world_free(world);
}
END_TEST

Suite *suite_check(void)
{
    return UNIT_SUITE(
        "check", 120, a_compaction_job_handles_one_family_after_the_other, any_node_starts_shows_and_cancels_a_job,
        a_job_id_names_its_node, invalid_answers_about_jobs_are_refused, a_check_of_equal_replicas_reports_ok,
        a_check_finds_and_repairs_damaged_rows, a_leader_with_damaged_rows_hands_over,
        a_new_leader_repairs_what_the_old_one_found, quarantine_survives_a_restart,
        a_node_that_is_down_is_reported_as_unchecked, a_failed_read_during_a_check_stops_the_node,
        a_replica_that_is_behind_is_reported_as_unchecked, a_check_survives_the_loss_of_a_leader,
        a_check_holds_one_snapshot, one_check_runs_at_a_time_and_can_be_cancelled, a_node_can_stop_during_a_check,
        rates_let_the_work_end_in_time, a_check_does_not_pause_while_a_purge_waits_for_snapshots,
        checks_and_copies_follow_the_size_of_the_store, checks_run_periodically,
        a_slot_whose_leader_changes_is_checked_once_in_each_interval, the_job_table_keeps_a_bounded_number_of_jobs);
}
