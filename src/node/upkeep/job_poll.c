/* SPDX-License-Identifier: Apache-2.0 */
/* Decides when the rows that describe an old delete job may be removed. Each slot has one such row, and the job's
 * certificate is built from all of them. So no slot may remove its row while any slot still awaits the job.
 *
 * A *poll* asks all slots, one after the other, with linearizable reads. One poll serves all slots that this node
 * leads, and runs only if one of them has an old job. Each slot lists the jobs that it awaits, and the result is the
 * set of them all. A slot awaits every job of the last days, so the poll asks only for those that began no later than
 * the old jobs, or than the other jobs of their cases. A job has the same start time (began_ms) in all slots. If one
 * job of a case is awaited, both are.
 *
 * The result says nothing about jobs that begin after a slot has answered. So a poll covers only the jobs that were
 * already old when the poll began. For these jobs, the result never expires.
 *
 * Nothing is stored. After a restart or a change of leader, jobs stay until a poll covers them. While any slot does not
 * answer, the poll does not end. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "msg/jobs.h"
#include "node/calls/calls.h"
#include "node/upkeep/state.h"

enum {
    CALL_MS = 5000,             /* the time limit of one read */
    PAUSE_FACTOR = 20,          /* the pause after a poll is this many times as long as its successful reads */
    COUNTED_READ_MAX_MS = 1000, /* a longer read has stalled, which is no sign of load */
    PAUSE_MAX_MS = 1800000
};

/* Which jobs of one slot each poll covers: the ended jobs whose last change is at or before the given log index. */
struct polled_jobs {
    raft_index for_next_poll;
    raft_index in_running_poll;
    raft_index in_last_poll;  /* the last complete one */
    uint64_t latest_start_ms; /* no job up to for_next_poll began later */
};

struct job_poll {
    struct node *node;
    struct polled_jobs *slots; /* owned */
    struct map *awaited;       /* owned; the result of the last complete poll, as in msg_kept_query */
    bool is_wanted;            /* a slot needs another poll */
    uint64_t pause_until_ms;

    /* The running poll. */
    bool is_running;
    slot_id asked_slot;                 /* the first slot that has not answered */
    struct owed answer_wait;            /* since when that slot has been asked */
    struct msg_job_sort_key first_page; /* where the list of each slot begins */
    struct msg_job_sort_key next_page;  /* where that of asked_slot continues */
    struct map *awaited_so_far;         /* owned; includes the answers so far */
    uint64_t spent_ms;                  /* how long they have taken */

    /* The read of one page: a call, then a background task, which owns next_page, awaited_so_far and both results. */
    bool is_reading;
    bool is_answered, has_more;
    uint64_t asked_ms;
    struct msg_query query;
    struct node_call call;
    struct node_background_task background;
};

static void ask_slot(struct job_poll *poll);

static void begin_poll(struct job_poll *poll)
{
    /* Each slot has asked about its old jobs up to the log index for_next_poll (job_poll_request). Freeze that index
     * for this poll. The slot may raise it meanwhile, but the answers collected by then may not include the added
     * jobs. */
    uint64_t latest_start_ms = 0;
    for (slot_id slot = 0; slot < poll->node->groups_count; slot++) {
        poll->slots[slot].in_running_poll = poll->slots[slot].for_next_poll;
        latest_start_ms = MAX(latest_start_ms, poll->slots[slot].latest_start_ms);
    }

    latest_start_ms += query_proven_keep_ms(poll->node); /* a retry can begin the second job of a case much later */

    poll->is_wanted = false;
    poll->is_running = true;
    poll->asked_slot = 0;
    poll->first_page = poll->next_page = (struct msg_job_sort_key){latest_start_ms, UINT64_MAX};
    poll->awaited_so_far = map_new();
    poll->spent_ms = 0;
}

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

    map_free(poll->awaited, NULL);
    poll->awaited = poll->awaited_so_far;
    poll->awaited_so_far = NULL;
    poll->is_running = false;

    /* Pause in proportion to the time that the reads took, so that polls cause little load. */
    poll->pause_until_ms = node->now_ms + MIN(poll->spent_ms * PAUSE_FACTOR, (uint64_t)PAUSE_MAX_MS);
}

/* Adds one page of the jobs that poll->asked_slot awaits to poll->awaited_so_far. Thread: background */
static void read_awaited_jobs(struct node_background_task *background)
{
    struct job_poll *poll = CONTAINER_OF(background, struct job_poll, background);
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);

    const struct msg_delete_jobs *page = &answer.delete_jobs;
    enum err err = node_answer(poll->node, &poll->call, /* query index */ 0, &arena, &answer, /* why */ NULL);
    poll->has_more = err == OK && page->more;
    poll->is_answered = err == OK && (!poll->has_more || msg_job_sort_key_is_below(page->last, poll->next_page));
    if (poll->is_answered) {
        for (uint32_t i = 0; i < page->count; i++) {
            map_put_u64(poll->awaited_so_far, job_id_hash(page->items[i].job), /* any value but NULL */ poll);
            map_put_u64(poll->awaited_so_far, job_case_hash(&page->items[i].selection), poll);
        }
        poll->next_page = poll->has_more ? page->last : poll->first_page;
    }
    arena_done(&arena);
}

static void release_read(struct node_background_task *background)
{
    struct job_poll *poll = CONTAINER_OF(background, struct job_poll, background);
    node_call_free_result(&poll->call);
    poll->is_reading = false;
}

/* If the read has failed, job_poll_each_second repeats it. */
static void read_done(struct node_background_task *background)
{
    struct job_poll *poll = CONTAINER_OF(background, struct job_poll, background);
    release_read(background);
    if (!poll->is_answered)
        return;

    poll->answer_wait.blocked_by = NULL; /* the metrics stop showing a delay for this slot */
    poll->spent_ms += MIN(poll->node->now_ms - poll->asked_ms, (uint64_t)COUNTED_READ_MAX_MS);
    if (!poll->has_more)
        poll->asked_slot++;
    if (poll->asked_slot == poll->node->groups_count)
        end_poll(poll);
    else
        ask_slot(poll);
}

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

static void ask_slot(struct job_poll *poll)
{
    struct node *node = poll->node;

    const struct copies_progress copies = copies_get_progress(node, poll->asked_slot);
    poll->query = (struct msg_query){.kind = MSG_QUERY_DELETE_JOBS,
                                     .jobs = {.slot = poll->asked_slot,
                                              .list = MSG_JOBS_AWAITED,
                                              .has_released_index = copies.released_index != UINT64_MAX,
                                              .released_index = copies.released_index,
                                              .below = poll->next_page}};
    poll->call =
        (struct node_call){.kind = NODE_CALL_READ,
                           .slot = poll->asked_slot,
                           .deadline_ms = node->now_ms + CALL_MS,
                           .on_done = on_call_done,
                           .arg = poll,
                           .read = {.consistency = NODE_LINEARIZABLE, .queries = &poll->query, .queries_count = 1}};

    owed_set(&poll->answer_wait, node->now_ms, "replica_behind");
    poll->asked_ms = node->now_ms;
    poll->is_reading = true;
    if (node_submit(node, &poll->call, /* why */ NULL) != OK)
        poll->is_reading = false;
}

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

enum err job_poll_request(const struct group *group, raft_index floor, raft_index last_old)
{
    struct job_poll *poll = group->node->upkeep->job_poll;
    struct polled_jobs *jobs = &poll->slots[group->slot];
    uint64_t latest_start_ms;
    enum err err = msg_find_latest_job_start(group->node->msg, group->slot, floor, last_old, &latest_start_ms);
    if (err != OK)
        return err;

    jobs->for_next_poll = last_old;
    jobs->latest_start_ms = latest_start_ms;
    poll->is_wanted = true;
    return OK;
}

enum err job_poll_find_kept(const struct group *group, raft_index floor, raft_index max_index, raft_index *ret)
{
    const struct job_poll *poll = group->node->upkeep->job_poll;
    const struct msg_kept_query query = {.slot = group->slot,
                                         .floor = floor,
                                         .max_index = max_index,
                                         .polled_index = poll->slots[group->slot].in_last_poll,
                                         .awaited_ids = poll->awaited};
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
    map_free(poll->awaited, NULL);
    map_free(poll->awaited_so_far, NULL);
    free(poll->slots);
    free(poll);
}
