/* SPDX-License-Identifier: Apache-2.0 */
/* Decides when the rows that describe an old delete job may be removed. Each slot has one such row, and the job's
 * certificate is built from all of them. So no slot may remove its row while any slot still awaits the job. A slot
 * awaits a job until the purge in that slot is proven, and a client has had time to fetch the certificate.
 *
 * A *poll* asks all slots, one after the other, with linearizable reads. One poll serves all slots that this node
 * leads, and runs only if one of them has an old job. A job has the same start time (began_ms) in all slots. Each slot
 * answers with the earliest and the latest job that it awaits. The result is one period that includes all these start
 * times. So no slot awaits a job that began outside this period.
 *
 * The result says nothing about jobs that begin after a slot has answered. So a poll covers only the jobs that were
 * already old when the poll began. For these jobs, the result never expires.
 *
 * Nothing is stored. After a restart or a change of leader, jobs stay until a poll covers them. While any slot does not
 * answer, the poll does not end. */
#include <stdlib.h>

#include "base/alloc.h"
#include "msg/jobs.h"
#include "node/calls/calls.h"
#include "node/upkeep/state.h"

enum {
    CALL_MS = 5000,        /* the time limit of one read */
    PAUSE_FACTOR = 20,     /* the pause after a poll is this many times as long as its successful reads */
    PAUSE_MAX_MS = 1800000 /* but no longer than this */
};

static const struct msg_period NO_JOBS = {.first_ms = UINT64_MAX, .last_ms = 0};

/* Which jobs of one slot each poll covers: the ended jobs whose last change is at or before the given log index. */
struct polled_jobs {
    raft_index for_next_poll;
    raft_index in_running_poll;
    raft_index in_last_poll; /* the last complete one */
};

struct job_poll {
    struct node *node;
    struct polled_jobs *slots; /* owned */
    struct msg_period awaited; /* the result of the last complete poll */
    bool is_wanted;            /* a slot needs another poll */
    uint64_t pause_until_ms;

    /* The running poll. */
    bool is_running;
    slot_id asked_slot;               /* the first slot that has not answered */
    struct owed answer_wait;          /* since when that slot has been asked */
    struct msg_period awaited_so_far; /* includes the answers so far */
    uint64_t spent_ms;                /* how long they have taken */

    /* The read of asked_slot: first a call, then background work, which owns awaited_so_far and is_answered. */
    bool is_reading, is_answered;
    uint64_t asked_ms;
    struct msg_query query;
    struct node_call call;
    struct node_background_task background;
};

static void ask_slot(struct job_poll *poll);

/* Resets the state for a new poll, which begins with slot 0. The caller then calls ask_slot. */
static void begin_poll(struct job_poll *poll)
{
    /* Each slot has asked about its old jobs up to the log index for_next_poll (job_poll_request). Freeze that index
     * for this poll. The slot may raise it meanwhile, but the answers collected by then may not include the added
     * jobs. */
    for (slot_id slot = 0; slot < poll->node->groups_count; slot++)
        poll->slots[slot].in_running_poll = poll->slots[slot].for_next_poll;

    poll->is_wanted = false;
    poll->is_running = true;
    poll->asked_slot = 0;
    poll->awaited_so_far = NO_JOBS;
    poll->spent_ms = 0;
}

/* Called when all slots have answered. Stores the result, from which each slot decides which old jobs it may remove. */
static void end_poll(struct job_poll *poll)
{
    struct node *node = poll->node;
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        struct polled_jobs *jobs = &poll->slots[slot];

        /* If this poll reaches further than the previous poll, more jobs may now be removable. Let the slot check that
         * without waiting for its next periodic check. */
        if (jobs->in_running_poll > jobs->in_last_poll)
            delete_log_check_soon(&node->groups[slot]);
        jobs->in_last_poll = jobs->in_running_poll;
    }

    poll->awaited = poll->awaited_so_far;
    poll->is_running = false;

    /* Pause in proportion to the time that the reads took, so that polls cause little load. */
    poll->pause_until_ms = node->now_ms + MIN(poll->spent_ms * PAUSE_FACTOR, (uint64_t)PAUSE_MAX_MS);
}

/* Reads which jobs poll->asked_slot awaits, and widens the period poll->awaited_so_far to include the times at which
 * they began. Thread: background */
static void read_awaited_jobs(struct node_background_task *background)
{
    struct job_poll *poll = CONTAINER_OF(background, struct job_poll, background);
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);

    poll->is_answered =
        node_answer(poll->node, &poll->call, /* query index */ 0, &arena, &answer, /* why */ NULL) == OK;
    for (uint32_t i = 0; poll->is_answered && i < answer.delete_jobs.count; i++) {
        poll->awaited_so_far.first_ms = MIN(poll->awaited_so_far.first_ms, answer.delete_jobs.items[i].began_ms);
        poll->awaited_so_far.last_ms = MAX(poll->awaited_so_far.last_ms, answer.delete_jobs.items[i].began_ms);
    }
    arena_done(&arena);
}

/* Frees the call's result, and allows the next read. Also called instead of read_done if the node stops first. */
static void release_read(struct node_background_task *background)
{
    struct job_poll *poll = CONTAINER_OF(background, struct job_poll, background);
    node_call_free_result(&poll->call);
    poll->is_reading = false;
}

/* Called on the node's event loop after read_awaited_jobs has processed the reply of poll->asked_slot. Asks the next
 * slot, or ends the poll after the last one. If the read has failed, job_poll_each_second asks the same slot again. */
static void read_done(struct node_background_task *background)
{
    struct job_poll *poll = CONTAINER_OF(background, struct job_poll, background);
    release_read(background);
    if (!poll->is_answered)
        return;

    poll->answer_wait.blocked_by = NULL; /* the metrics stop showing a delay for this slot */
    poll->spent_ms += poll->node->now_ms - poll->asked_ms;
    poll->asked_slot++;
    if (poll->asked_slot == poll->node->groups_count)
        end_poll(poll);
    else
        ask_slot(poll);
}

/* Called when the call of ask_slot has ended. If it has succeeded, the answer can now be read, from this node's replica
 * or from another node's reply, and a background thread does that. If it has failed, job_poll_each_second asks the slot
 * again. */
static void on_call_done(struct node_call *call, void *arg)
{
    struct job_poll *poll = arg;
    poll->background = (struct node_background_task){
        .worker = NODE_BACKGROUND_READ, .run = read_awaited_jobs, .done = read_done, .forget = release_read};
    if (call->err == OK)
        background_submit(poll->node, &poll->background);
    else
        release_read(&poll->background);
}

/* Starts the read that asks poll->asked_slot which jobs it awaits. on_call_done gets the outcome. If the read cannot
 * be started, job_poll_each_second tries again. */
static void ask_slot(struct job_poll *poll)
{
    struct node *node = poll->node;

    /* The query returns the jobs whose sort key is less than `below`. The highest key excludes no job. */
    poll->query = (struct msg_query){
        .kind = MSG_QUERY_DELETE_JOBS,
        .jobs = {.slot = poll->asked_slot, .list = MSG_JOBS_AWAITED, .below = {UINT64_MAX, UINT64_MAX}}};
    poll->call =
        (struct node_call){.kind = NODE_CALL_READ,
                           .slot = poll->asked_slot,
                           .deadline_ms = node->now_ms + CALL_MS,
                           .on_done = on_call_done,
                           .arg = poll,
                           .read = {.consistency = NODE_LINEARIZABLE, .queries = &poll->query, .queries_count = 1}};

    /* Start timing the wait for this slot. If no answer comes, the metrics show the delay, with "replica_behind" as its
     * cause. */
    owed_set(&poll->answer_wait, node->now_ms, "replica_behind");
    poll->asked_ms = node->now_ms;
    poll->is_reading = true;
    if (node_submit(node, &poll->call, /* why */ NULL) != OK)
        poll->is_reading = false;
}

/* Begins a poll if one is wanted, or repeats a read that has failed. */
void job_poll_each_second(struct node *node)
{
    struct job_poll *poll = node->upkeep->job_poll;

    /* Only leaders remove jobs, so a node that leads no slot needs no result. A running poll continues when the node
     * leads again. */
    if (!upkeep_leads_any(node)) {
        poll->answer_wait.blocked_by = NULL; /* the metrics stop showing a delay for this slot */
        return;
    }

    if (poll->is_wanted && !poll->is_running && node->now_ms >= poll->pause_until_ms) {
        poll->node = node;
        begin_poll(poll);
    }
    if (poll->is_running && !poll->is_reading)
        ask_slot(poll);
}

void job_poll_request(const struct group *group, raft_index last_old)
{
    struct job_poll *poll = group->node->upkeep->job_poll;
    poll->slots[group->slot].for_next_poll = last_old;
    poll->is_wanted = true;
}

enum err job_poll_find_kept(const struct group *group, raft_index floor, raft_index max_index, raft_index *ret)
{
    const struct job_poll *poll = group->node->upkeep->job_poll;
    const struct msg_kept_query query = {.slot = group->slot,
                                         .floor = floor,
                                         .max_index = max_index,
                                         .polled_index = poll->slots[group->slot].in_last_poll,
                                         .awaited_period = poll->awaited};
    return msg_find_kept_job(group->node->msg, &query, ret);
}

/* Reports a slot that does not answer, because it keeps all others from removing their old jobs. */
void job_poll_offer(const struct node *node, struct node_metrics *ret)
{
    const struct job_poll *poll = node->upkeep->job_poll;
    overdue_offer_owed(ret, NODE_WORK_DELETE_LOG, (int32_t)poll->asked_slot, &poll->answer_wait, node->now_ms);
}

struct job_poll *job_poll_new(uint32_t slots)
{
    struct job_poll *poll = alloc_zero(sizeof(*poll));
    poll->slots = alloc_array(slots, sizeof(*poll->slots));
    return poll;
}

void job_poll_free(struct job_poll *poll)
{
    assert(!poll->is_reading);
    free(poll->slots);
    free(poll);
}
