/* SPDX-License-Identifier: Apache-2.0 */
/* Carries out the jobs that delete the messages of a selection, such as all messages of a user, in the slots that this
 * node leads. In each slot, a job begins and ends with a DELETE_JOB command (BEGIN and END).
 *
 * A *scan* is one pass of a job over all channels of its slot. It consists of *steps*. In each step, a background
 * thread finds the next messages or channels, the loop proposes ordinary commands for them, and the slot waits until
 * these are applied. A job scans again and again until a scan finds nothing, and then enters its next state: from
 * DELETING to FORGETTING if it must also forget the emptied channels, then to CONFIRMING, in which another replica
 * makes the scan (witness.h), to CLEAN (its END is due) and ENDING. An erasure without a witness waits in CONFIRMING
 * for a check of the slot's rows instead (upkeep/self_check.h). A scan skips the channels that are under a legal
 * hold. If the last scan of a state has left work undone for that reason, the job ends with the result "held". If it has met
 * messages that may or may not be in its period (msg/query/future.c), the job deletes all others, and is cancelled.
 *
 * The node runs one step at a time. A scan skips damaged rows, and its job does not end until they are repaired. All
 * progress is kept in memory: a new leader reads the running jobs from the store, and begins each again, but finds only
 * what is left. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/hash.h"
#include "base/intern.h"
#include "base/list.h"
#include "msg/jobs.h"
#include "node/calls/calls.h"
#include "node/disk/background.h"
#include "node/erasure/erasure.h"
#include "node/health/fail.h"
#include "node/health/overdue.h"
#include "node/jobs/delete_job.h"
#include "node/jobs/extension.h"
#include "node/jobs/witness.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "node/upkeep/self_check.h"
#include "node/upkeep/upkeep.h"
#include "sys/log.h"
#include "wire/command.h"
#include "wire/level.h"

/* The most END commands that may be proposed but not yet applied, for all slots together. Without this limit, a
 * backlog of jobs would end at once, and delay sends. */
enum { ENDS_MAX = 256 };

/* A job passes through these states in order. It is freed when its last END is applied. */
enum job_state {
    JOB_DELETING,   /* its scans find messages, and propose DELETE */
    JOB_FORGETTING, /* only with wants_forget: its scans find empty channels, and propose FORGET */
    JOB_CONFIRMING, /* another replica scans. If it finds anything, the job is DELETING again */
    JOB_CLEAN,      /* nothing is left; its END is due */
    JOB_ENDING,     /* its END is proposed */
};

/* The FORGET commands that a job has found. Finding them is expensive, so the job keeps them, and proposes some in
 * each step. */
struct forget_plan {
    struct arena arena;
    struct msg_forgets forgets;
    uint32_t step_start, step_end; /* the current step has the commands in [step_start, step_end) */
};

/* What legal holds have kept a job from removing. */
struct left_behind {
    uint64_t messages;
    bool has_empty_channel; /* which the job would have forgotten */
};

/* The progress of a job's current scan. */
struct scan {
    struct channel next_channel; /* the next step begins here; its id is owned. Empty id: at the first channel */
    uint64_t next_seq;
    bool has_found;  /* some step has found messages or channels */
    bool has_damage; /* some step has skipped damaged rows */
    bool has_undated;
    struct left_behind held;
};

/* A running job in a slot that this node leads. */
struct running_job {
    struct list link; /* in led_slot.searching or led_slot.clean */
    enum job_state state;
    struct bytes id;               /* owned */
    struct interned *users;        /* the from_uid of the selection; a reference, in delete_jobs_work.users */
    uint64_t operator_hash;        /* of the name of its operator */
    bool wants_forget;             /* it has forget_channels, or erases all that its users wrote */
    struct led_slot *witnessed_in; /* the slot whose witness is asked about the job; NULL: none */
    raft_index begin_index;        /* the log index of its BEGIN */
    uint64_t began_ms;
    uint64_t marked_ms; /* an extension covers the times up to this one; 0: it has sent none */
    bool needs_marks;   /* the next step waits for led_slot.extension */
    /* It erases, and may have messages in this slot. Without a witness, the rows must then pass a check after
     * confirming_index, which was applied when CONFIRMING began. */
    bool wants_check;
    raft_index confirming_index;

    struct scan scan;
    struct forget_plan *plan;  /* FORGETTING: owned; NULL if it is used up, or while the lookup owns it */
    raft_index searched_index; /* applied when FORGETTING began. Its scans may have missed what later entries emptied */
    uint64_t damage_retry_ms;  /* if damaged rows hold the job up, its next step waits until this time; else 0 */
    bool has_undated;          /* its last scan for messages has left some that may be in its period */
    bool is_disputed;          /* the witness has found something, and no scan of this node has since */

    uint64_t deletes, messages, last_delete_index; /* after DELETING: the totals for its END */
    struct left_behind held;                       /* what its last scans have passed */
    struct selection end_after; /* where its last END has stopped; from_uid and channel_id are owned */
    raft_index end_index;       /* the log index of that END */
};

/* The jobs of one slot, and the state of its steps. Valid while this node leads the slot. */
struct led_slot {
    struct list searching;          /* owned jobs that are not yet CLEAN, oldest first */
    struct list clean;              /* owned jobs that are CLEAN or ENDING */
    raft_term listed_term;          /* the term in which this node last read the jobs from the store; 0: never */
    bool are_jobs_stale;            /* the two lists may be stale although listed_term is current: read them again */
    bool has_deferred_ends;         /* more jobs are ready to end, but ENDS_MAX was reached */
    uint64_t last_operator_hash;    /* the operator_hash of the job that has made the last step */
    raft_index last_proposed_index; /* the index of the last command that a step has proposed */
    uint64_t proposed_ms;           /* and its time */
    uint64_t retry_ms;              /* after an error or a refused command, no step begins before this time */

    struct witness witness;
    struct running_job *witnessed; /* the job that it is asked about; NULL: none, or the job has ended */
    uint64_t witness_retry_ms;     /* after a question without an answer, the next one waits until this time */

    struct extension extension;
    uint64_t extension_retry_ms; /* likewise after an extension that has failed */
};

enum lookup_kind {
    LOOKUP_NONE,
    LOOKUP_LIST_JOBS,
    LOOKUP_FIND_MESSAGES,
    LOOKUP_FIND_CHANNELS,
    LOOKUP_ASK_WITNESS,
    LOOKUP_KINDS
};

/* A *lookup*: the part of a step that reads the store. A background thread owns this struct, except `job`, until
 * lookup_done. */
struct lookup {
    struct node_background_task background;
    enum lookup_kind kind; /* LOOKUP_NONE: no step is running */
    slot_id slot;
    raft_term term;
    struct arena arena; /* for the results */
    enum err err;
    struct why why;

    /* LIST_JOBS */
    /* The slot's applied index when the lookup began. Jobs that begin after it are added by delete_job_changed. */
    raft_index applied_at_start;
    struct msg_delete_jobs listed;

    /* FIND_MESSAGES, FIND_CHANNELS, ASK_WITNESS */
    struct running_job *job;          /* NULL if the job has ended meanwhile. Thread: loop */
    struct msg_selection_query query; /* its below_index is the job's begin_index */
    struct msg_delete_job stored_job; /* the job's row */
    struct msg_selected found;        /* FIND_MESSAGES; without the held channels */
    uint64_t held_messages;           /* FIND_MESSAGES: the selected messages in those */
    uint64_t latest_ms;               /* FIND_MESSAGES: the latest time in `found` that marks must cover; 0: none */
    struct forget_plan *plan;         /* FIND_CHANNELS; owned */
};

struct delete_jobs_work {
    struct led_slot *slots; /* owned; one for each slot */
    slot_id next_slot;      /* the slot that is served next */
    bool may_have_work;     /* some slot may have work; if false, the slots are checked again in the next second */
    /* Propose the ENDs that are due. Normally set once a second, so that many ENDs share one write of the log. */
    bool is_end_batch_due;
    uint64_t passed_checks; /* self_check_count_passed in the last turn */
    struct lookup lookup;
    struct intern_pool users; /* every slot runs the same jobs, so they share the names */
};

static struct led_slot *led_slot_of(const struct group *group)
{
    return &group->node->delete_jobs->slots[group->slot];
}

/* ---- the jobs of a slot ------------------------------------------------------------------------ */

static struct running_job *job_at(struct list *link)
{
    return CONTAINER_OF(link, struct running_job, link);
}

/* Returns a copy on the heap, whose data the caller frees. */
static struct bytes copy_of(struct bytes bytes)
{
    return bytes.len == 0 ? BYTES_NONE : bytes_of(alloc_copy(bytes.data, bytes.len), bytes.len);
}

/* Returns a new job, which the caller adds to a list. begin_index is the log index of its BEGIN. The names of its users
 * are shared with the same job in the other slots. */
static struct running_job *job_new(const struct group *group, struct bytes id, const struct selection *selection,
                                   bool erases, const struct delete_origin *origin, raft_index begin_index,
                                   uint64_t began_ms)
{
    bool erases_users = erases && selection->from_uid.len > 0 && !selection_has_times(selection);
    const struct channel only = {.id = selection->channel_id};
    bool is_elsewhere = only.id.len > 0 && channel_slot(only, group->node->groups_count) != group->slot;

    struct running_job *job = alloc_zero(sizeof(*job));
    *job = (struct running_job){.state = JOB_DELETING,
                                .id = copy_of(id),
                                .users = intern_add(&group->node->delete_jobs->users, selection->from_uid),
                                .wants_forget = selection->forget_channels || erases_users,
                                .operator_hash = hash128_of(delete_token_name(origin), 0).low,
                                .begin_index = begin_index,
                                .began_ms = began_ms,
                                .wants_check = erases && !is_elsewhere};
    return job;
}

static void plan_free(struct forget_plan **plan)
{
    if (*plan != NULL)
        arena_done(&(*plan)->arena);
    free(*plan);
    *plan = NULL;
}

/* Takes the job out of its list, and frees it. If a lookup is running for the job, its result will be ignored. */
static void job_free(struct delete_jobs_work *work, struct running_job *job)
{
    if (work->lookup.job == job)
        work->lookup.job = NULL;
    if (job->witnessed_in != NULL)
        job->witnessed_in->witnessed = NULL;
    list_remove(&job->link);
    free((void *)job->id.data);
    intern_drop(&work->users, job->users);
    free((void *)job->scan.next_channel.id.data);
    free((void *)job->end_after.from_uid.data);
    free((void *)job->end_after.channel_id.data);
    plan_free(&job->plan);
    free(job);
}

/* Frees the jobs of a list that began at the log index `through` or earlier. */
static void free_jobs_through_index(struct delete_jobs_work *work, struct list *jobs, raft_index through)
{
    for (struct list *at = jobs->next, *next; at != jobs; at = next) {
        next = at->next;
        if (job_at(at)->begin_index <= through)
            job_free(work, job_at(at));
    }
}

/* Frees the job with this id, and returns whether the list had it. Jobs tend to end in order, so the search is
 * usually short. */
static bool free_job_with_id(struct delete_jobs_work *work, struct list *jobs, struct bytes id)
{
    for (struct list *at = jobs->next; at != jobs; at = at->next) {
        if (bytes_is_equal(job_at(at)->id, id)) {
            job_free(work, job_at(at));
            return true;
        }
    }
    return false;
}

/* Records where the job's next step begins. If the scan has more to read (has_more), that is the message next_seq of
 * the channel `next`. Otherwise the scan is over, and *scan is zeroed, so that a new one begins at the first channel.
 *
 * Returns true if the job can enter its next state: the scan is over, and none of its steps has found work or skipped
 * a damaged row. */
static bool advance_scan(struct scan *scan, bool has_more, struct channel next, uint64_t next_seq)
{
    bool is_finished = !has_more && !scan->has_found && !scan->has_damage;

    free((void *)scan->next_channel.id.data);
    if (has_more) {
        scan->next_channel = (struct channel){next.type, copy_of(next.id)};
        scan->next_seq = next_seq;
    } else {
        *scan = (struct scan){0};
    }

    return is_finished;
}

static bool is_held(const struct running_job *job)
{
    return job->held.messages > 0 || job->held.has_empty_channel;
}

/* Moves a job to its next state, after a scan that has found nothing. */
static void enter_next_state(struct group *group, struct running_job *job)
{
    assert(job->state < JOB_CLEAN);
    assert(job->damage_retry_ms == 0); /* the scan has skipped no damaged row */
    assert(job->plan == NULL);

    if (job->state == JOB_DELETING && job->wants_forget) {
        job->state = JOB_FORGETTING;
        job->searched_index = group->applied;
        return;
    }

    /* A held job needs no witness: it gets no certificate, and keeps its user rows. */
    if (job->state != JOB_CONFIRMING && !is_held(job)) {
        job->state = JOB_CONFIRMING;
        job->confirming_index = group->applied;
        if (witness_exists(group) || job->wants_check)
            return;
    }

    job->state = JOB_CLEAN;
    list_remove(&job->link);
    list_append(&led_slot_of(group)->clean, &job->link);

    /* The slots take turns, one finished job each. This slot has had its turn. */
    group->node->delete_jobs->next_slot = (group->slot + 1) % group->node->groups_count;
}

/* Proposes a command of a step, and notes its log index, for which the slot's next step waits. If that fails, pauses
 * the slot and returns false; the next scan finds the rest. */
static bool propose(struct group *group, struct command *command)
{
    assert(group->role == RAFT_LEADER);
    struct led_slot *slot = led_slot_of(group);
    struct raft_pos pos;
    if (route_propose_own(group, command, &pos) != OK) {
        slot->retry_ms = group->node->now_ms + NODE_SECOND_MS;
        return false;
    }

    slot->last_proposed_index = pos.index;
    slot->proposed_ms = group->node->now_ms;
    return true;
}

/* ---- the lookups: *_run runs on a background thread, and *_done on the loop -------------------- */

static enum err list_jobs_run(const struct group *group, struct lookup *lookup)
{
    lookup->listed = (struct msg_delete_jobs){0};
    const struct msg_jobs_query query = {.slot = lookup->slot, .list = MSG_JOBS_RUNNING};
    return msg_list_delete_jobs(group->node->msg, &query, &lookup->arena, &lookup->listed, &lookup->why);
}

/* Called on the loop when a lookup has read the slot's running jobs from the store. Replaces the jobs in memory by
 * those in lookup->listed.
 *
 * A job may have begun while the lookup ran, at a log index above lookup->applied_at_start. delete_job_changed has
 * already put such a job in memory, so it is neither freed nor added here. */
static void list_jobs_done(struct group *group, struct lookup *lookup)
{
    struct delete_jobs_work *work = group->node->delete_jobs;
    struct led_slot *slot = led_slot_of(group);
    free_jobs_through_index(work, &slot->searching, lookup->applied_at_start);
    free_jobs_through_index(work, &slot->clean, lookup->applied_at_start);

    /* The list is ordered oldest first, so the listed jobs go in front of those that have remained. */
    struct list *first_newer = slot->searching.next;
    for (uint32_t i = 0; i < lookup->listed.count; i++) {
        const struct msg_delete_job *row = &lookup->listed.items[i];
        if (row->log_index > lookup->applied_at_start)
            continue;
        struct running_job *job =
            job_new(group, row->job, &row->selection, row->erases, &row->origin, row->log_index, row->began_ms);
        list_append(first_newer, &job->link);
    }
}

/* Reads the job into lookup->stored_job, and copies its selection to lookup->query. Every step does this first, because
 * only the store has the whole selection. With wants_totals, also counts what the job has deleted so far.
 *
 * Errors: ERR_NOT_FOUND if the job is not running, and those of the store */
static enum err read_job(const struct group *group, struct lookup *lookup, bool wants_totals)
{
    /* A job is stored under the log index of its BEGIN. The query has that index as its upper bound, because a job
     * deletes only what was written before it began. */
    raft_index begin_index = lookup->query.below_index;
    enum err err = msg_get_running_job(group->node->msg, lookup->slot, begin_index, wants_totals, &lookup->arena,
                                       &lookup->stored_job, &lookup->why);
    if (err != OK)
        return err;

    lookup->query.selection = lookup->stored_job.selection;

    /* Complete the origin, which the step copies into each of its commands. */
    lookup->stored_job.origin.request_id = lookup->stored_job.job;
    lookup->stored_job.origin.erases = lookup->stored_job.erases;
    return OK;
}

/* Removes from lookup->found the channels whose deletes would meet a damaged row, and so would halt the replica. Sets
 * found->has_damage if there are any, which keeps the job from ending without them. */
static enum err skip_damaged(const struct group *group, struct lookup *lookup)
{
    struct msg_selected *found = &lookup->found;
    struct msg_selected_channel *kept = arena_alloc(&lookup->arena, found->channels_count * sizeof(*kept));
    uint32_t count = 0;

    for (uint32_t i = 0; i < found->channels_count; i++) {
        const struct msg_selected_channel *one = &found->channels[i];
        enum err err = upkeep_check_delete(group, one->channel, one->ranges, one->ranges_count, &lookup->why);
        if (err == OK)
            kept[count++] = *one;
        else if (err == ERR_CORRUPT)
            found->has_damage = true;
        else
            return err;
    }

    found->channels = kept;
    found->channels_count = count;
    return OK;
}

/* Removes the channels that are under a legal hold from lookup->found, and counts their selected messages. */
static void skip_held(struct lookup *lookup)
{
    struct msg_selected *found = &lookup->found;
    struct msg_selected_channel *kept = arena_alloc(&lookup->arena, found->channels_count * sizeof(*kept));
    uint32_t count = 0;

    for (uint32_t i = 0; i < found->channels_count; i++)
        if (found->channels[i].is_held)
            lookup->held_messages += found->channels[i].count;
        else
            kept[count++] = found->channels[i];

    found->channels = kept;
    found->channels_count = count;
}

/* Finds the next messages of the job that can be deleted now: not those of held channels, or with damaged rows. */
static enum err find_messages_run(const struct group *group, struct lookup *lookup)
{
    lookup->found = (struct msg_selected){0};
    lookup->held_messages = lookup->latest_ms = 0;

    enum err err = read_job(group, lookup, /* wants_totals */ false);
    if (err == OK)
        err = msg_get_selected(group->node->msg, &lookup->query, &lookup->arena, &lookup->found, &lookup->why);
    if (err != OK)
        return err;

    skip_held(lookup);
    err = skip_damaged(group, lookup);

    const struct selection *selection = &lookup->query.selection;
    if (err == OK && lookup->stored_job.erases && selection->has_level_3 && selection_leaves_marks(selection))
        err = msg_find_latest_time(group->node->msg, lookup->slot, &lookup->found, &lookup->latest_ms, &lookup->why);

    /* If this is the last step of the scan and has found nothing, the job may be finished. Its END will then need the
     * totals of what it has deleted. */
    if (err == OK && lookup->found.channels_count == 0 && !lookup->found.more)
        err = read_job(group, lookup, /* wants_totals */ true);
    return err;
}

/* Proposes a DELETE for each channel that the lookup has found. Stops at the first one that is refused. */
static void propose_deletes(struct group *group, const struct lookup *lookup)
{
    const struct running_job *job = lookup->job;
    const struct msg_selected *found = &lookup->found;

    /* If the job erases, its END normally starts the purge. But the END is far off if the job has
     * forget_channels, or must wait for a check or for the repair of damaged rows. In those cases the scan's last
     * DELETE gets the flag COMMAND_ERASE, which starts a purge too. */
    bool is_end_far = lookup->stored_job.selection.forget_channels || job->scan.has_damage || !witness_exists(group);
    bool purges_after_scan = lookup->stored_job.erases && is_end_far;
    for (uint32_t i = 0; i < found->channels_count; i++) {
        const struct msg_selected_channel *channel = &found->channels[i];
        assert(!channel->is_held);
        bool is_last_of_scan = !found->more && i + 1 == found->channels_count;
        struct command command = {.kind = COMMAND_DELETE,
                                  .flags = purges_after_scan && is_last_of_scan ? COMMAND_ERASE : 0,
                                  .delete_ = {.channel = channel->channel,
                                              .ranges = channel->ranges,
                                              .ranges_count = channel->ranges_count,
                                              .origin = lookup->stored_job.origin}};
        if (!propose(group, &command))
            break;
    }
}

static void marks_extended(struct group *group, const struct extension *extension, bool is_stored)
{
    struct led_slot *slot = led_slot_of(group);
    slot->extension_retry_ms = is_stored ? 0 : group->node->now_ms + NODE_SECOND_MS;
    group->node->delete_jobs->may_have_work = true;

    /* A job is stored in the slot's log, so no other one ever has its begin_index. */
    LIST_EACH (at, &slot->searching) {
        struct running_job *job = job_at(at);
        if (is_stored && job->begin_index == extension->begin_index)
            job->marked_ms = MAX(job->marked_ms, extension->last_ms);
    }
}

/* Proposes the deletes that a step has found, and advances the scan. If a whole scan has found nothing to delete, the
 * job enters its next state. */
static void find_messages_done(struct group *group, struct lookup *lookup)
{
    struct running_job *job = lookup->job;
    const struct msg_selected *found = &lookup->found;
    assert(job->state == JOB_DELETING);
    assert(lookup->query.below_index == job->begin_index); /* a job deletes only messages from before its BEGIN */

    /* No message is deleted before the marks cover it, so no leader can miss one. The step is then repeated. */
    struct extension *extension = &led_slot_of(group)->extension;
    job->needs_marks = lookup->latest_ms > MAX(job->marked_ms, lookup->stored_job.began_ms);
    if (job->needs_marks) {
        if (!extension_is_open(extension))
            extension_send(extension, group, &lookup->stored_job, lookup->latest_ms, marks_extended);
        return;
    }

    if (found->has_damage)
        damage_found(group->node, group->slot);
    job->scan.has_damage |= found->has_damage;

    propose_deletes(group, lookup);
    job->scan.has_found |= found->channels_count > 0;
    job->is_disputed &= found->channels_count == 0;

    /* Count the messages that this scan has skipped because of a legal hold. The job's END reports the count of the
     * final scan. job->scan is zeroed when a scan ends, so job->held keeps a copy. */
    job->scan.held.messages += lookup->held_messages;
    job->held.messages = job->scan.held.messages;
    job->scan.has_undated |= found->has_undated;
    job->has_undated = job->scan.has_undated;

    /* If the scan ends here and has skipped damaged rows, delay the next scan, to give the repair some time. */
    if (!found->more)
        job->damage_retry_ms = job->scan.has_damage ? group->node->now_ms + NODE_SECOND_MS : 0;

    /* If this step completes a scan that has found neither messages nor damage, the background thread has also read
     * the job's totals into lookup->stored_job. Keep them for the END command. */
    bool is_all_deleted = advance_scan(&job->scan, found->more, found->next, found->next_seq);
    if (is_all_deleted) {
        job->deletes = lookup->stored_job.deletes;
        job->messages = lookup->stored_job.messages;
        job->last_delete_index = lookup->stored_job.last_index;
        enter_next_state(group, job);
    }
}

/* Prepares a step of a job that forgets channels. Makes a plan unless the job has one, and takes its next commands for
 * this step. Checks that they need no damaged row, because applying such a command would halt the replica. */
static enum err find_channels_run(const struct group *group, struct lookup *lookup)
{
    enum err err = read_job(group, lookup, /* wants_totals */ false);
    if (err != OK)
        return err;

    struct forget_plan *plan = lookup->plan;
    if (plan == NULL) {
        const struct msg_forgets_query query = {.slot = lookup->slot,
                                                .selection = lookup->query.selection,
                                                .below_index = lookup->query.below_index,
                                                .after = lookup->query.next}; /* where the scan has got to */
        plan = lookup->plan = alloc_zero(sizeof(*plan));
        arena_init(&plan->arena);
        err = msg_plan_forgets(group->node->msg, &query, &plan->arena, &plan->forgets, &lookup->why);
    }

    /* Choose this step's commands: those after the previous step's, or the first ones of a new plan. If planning has
     * failed, no command is checked, and lookup_clear later frees the plan. */
    plan->step_start = plan->step_end;
    plan->step_end = MIN(plan->step_start + NODE_JOB_STEP_FORGETS, plan->forgets.count);
    for (uint32_t i = plan->step_start; err == OK && i < plan->step_end; i++) {
        const struct command command = {.kind = COMMAND_FORGET, .forget = plan->forgets.commands[i]};
        err = upkeep_check_command(group, &command, &lookup->why);
    }
    return err;
}

/* Proposes this step's part of the FORGET commands in lookup->plan, which remove empty channels. Stops at the first
 * command that is refused. */
static void propose_forgets(struct group *group, const struct lookup *lookup)
{
    const struct msg_forgets *forgets = &lookup->plan->forgets;

    for (uint32_t i = lookup->plan->step_start; i < lookup->plan->step_end; i++) {
        /* In an erasure with forget_channels, the last command of the scan gets COMMAND_ERASE, which starts a purge. */
        bool purges_after_scan = lookup->stored_job.erases && lookup->stored_job.selection.forget_channels;
        bool is_last_of_scan = !forgets->more && i + 1 == forgets->count;
        struct command command = {.kind = COMMAND_FORGET,
                                  .flags = purges_after_scan && is_last_of_scan ? COMMAND_ERASE : 0,
                                  .forget = forgets->commands[i]};

        command.forget.origin = lookup->stored_job.origin;

        /* Once FORGET has removed a channel's name, the name can no longer tell which consumers to wait for. To avoid
         * waiting for all of them, the command saves two hints:
         * - token_prefix: how the name began, such as "eu-" if the operator's access token is limited to "eu-...". It
         *   is left out if it would reveal the whole name.
         * - foreign_consumers: the consumers whose prefixes match none of the job's channels. */
        if (command_may_keep_prefix(command.forget.channel, lookup->stored_job.selection.token_prefix))
            command.forget.token_prefix = lookup->stored_job.selection.token_prefix;
        command.forget.foreign_consumers = lookup->stored_job.selection.foreign_consumers;

        /* The store replaces the channel's name by a keyed hash (store/forgotten.h). The key is random but must be
         * the same on all replicas, so the leader chooses it. Only the key of a slot's first FORGET is used. */
        command.forget.name_key = group->node->world.random_u64(group->node->world.arg);

        if (!propose(group, &command))
            break;
    }
}

/* Proposes a step's share of the FORGET commands in lookup->plan.
 *
 * The scan goes on to further channels only when the plan is used up. If a whole scan has found nothing to forget, the
 * job enters its next state. */
static void find_channels_done(struct group *group, struct lookup *lookup)
{
    struct running_job *job = lookup->job;
    const struct msg_forgets *forgets = &lookup->plan->forgets;
    assert(job->state == JOB_FORGETTING);
    assert(job->wants_forget);
    assert(lookup->plan->step_end <= forgets->count);

    propose_forgets(group, lookup);
    job->scan.has_found |= forgets->count > 0;
    job->is_disputed &= forgets->count == 0;

    /* The job's END command must say whether a legal hold has kept the last scan from forgetting an empty channel.
     * job->scan is already zeroed by then, so copy the flag to job->held. */
    job->scan.held.has_empty_channel |= forgets->has_held;
    job->held.has_empty_channel = job->scan.held.has_empty_channel;
    job->damage_retry_ms = 0; /* the step has met no damaged row */

    /* If the plan has commands left, the job takes it over for its next step. */
    if (lookup->plan->step_end < forgets->count) {
        job->plan = lookup->plan;
        lookup->plan = NULL;
        return;
    }

    /* The plan is used up, and lookup_clear will free it. The next plan begins after the channel forgets->last. */
    bool is_all_forgotten = advance_scan(&job->scan, forgets->more, forgets->last, /* next_seq */ 0);
    if (is_all_forgotten)
        enter_next_state(group, job);
}

/* Begins the job again, because the witness has found something. That may have become due since this node's scans, as
 * when a hold was lifted. If they find nothing again, one of the two replicas has lost a row, and a check repairs
 * it. */
static void begin_again(struct group *group, struct running_job *job)
{
    (void)advance_scan(&job->scan, /* has_more */ false, (struct channel){0}, /* next_seq */ 0);
    job->state = JOB_DELETING;
    if (job->is_disputed) {
        damage_found(group->node, group->slot);
        job->damage_retry_ms = group->node->now_ms + NODE_SECOND_MS;
    }
    job->is_disputed = true;
}

static void witness_answered(struct group *group, enum witness_answer answer, const struct msg_selected *found)
{
    struct led_slot *slot = led_slot_of(group);
    struct running_job *job = slot->witnessed;
    group->node->delete_jobs->may_have_work = true;
    if (job == NULL)
        return;

    assert(job->state == JOB_CONFIRMING);
    slot->witnessed = NULL;
    job->witnessed_in = NULL;
    slot->witness_retry_ms = answer == WITNESS_NONE ? group->node->now_ms + NODE_SECOND_MS : 0;
    if (answer == WITNESS_LEFTOVER)
        begin_again(group, job);
    else if (answer == WITNESS_CLEAN && advance_scan(&job->scan, found->more, found->next, found->next_seq))
        enter_next_state(group, job);
}

static enum err ask_witness_run(const struct group *group, struct lookup *lookup)
{
    return read_job(group, lookup, /* wants_totals */ false);
}

/* Whether a CONFIRMING job waits for a check of the slot's rows. Asks for that check if so. */
static bool waits_for_check(struct group *group, const struct running_job *job)
{
    return job->wants_check && !witness_exists(group) && !self_check_has_passed(group, job->confirming_index);
}

/* Sends the step to the witness. The node goes on with other steps meanwhile. */
static void ask_witness_done(struct group *group, struct lookup *lookup)
{
    struct led_slot *slot = led_slot_of(group);
    struct running_job *job = slot->witnessed = lookup->job;
    job->witnessed_in = slot;
    job->damage_retry_ms = 0; /* the step has met no damaged row */
    lookup->query.searched_index = job->searched_index;
    if (witness_exists(group))
        witness_ask(&slot->witness, group, &lookup->query, job->wants_forget, witness_answered);
    else
        witness_answered(group, waits_for_check(group, job) ? WITNESS_NONE : WITNESS_CLEAN, &(struct msg_selected){0});
}

static const struct {
    enum err (*run)(const struct group *group, struct lookup *lookup);
    void (*done)(struct group *group,
                 struct lookup *lookup); /* only if `run` has succeeded and its result still applies */
} lookup_handlers[LOOKUP_KINDS] = {
    [LOOKUP_LIST_JOBS] = {list_jobs_run, list_jobs_done},
    [LOOKUP_FIND_MESSAGES] = {find_messages_run, find_messages_done},
    [LOOKUP_FIND_CHANNELS] = {find_channels_run, find_channels_done},
    [LOOKUP_ASK_WITNESS] = {ask_witness_run, ask_witness_done},
};

/* Runs the `run` function for the kind of the lookup. Thread: background */
static void lookup_run(struct node_background_task *background)
{
    struct lookup *lookup = CONTAINER_OF(background, struct lookup, background);
    lookup->err = lookup_handlers[lookup->kind].run(&background->node->groups[lookup->slot], lookup);
}

/* Makes the lookup ready for the next step. Also called if the node stops before the lookup has run. */
static void lookup_clear(struct node_background_task *background)
{
    struct lookup *lookup = CONTAINER_OF(background, struct lookup, background);
    lookup->kind = LOOKUP_NONE;
    lookup->job = NULL;
    plan_free(&lookup->plan);
    arena_clear(&lookup->arena);
}

/* What the loop does with a lookup that has run. */
enum lookup_outcome {
    LOOKUP_USABLE,          /* uses its result */
    LOOKUP_OBSOLETE,        /* ignores it: its job has ended meanwhile */
    LOOKUP_JOB_GONE,        /* frees its job, which has no running row: it has ended, or its BEGIN was refused */
    LOOKUP_JOB_DAMAGED,     /* pauses its job, which has met a damaged row; the other jobs of the slot continue */
    LOOKUP_SLOT_UNREADABLE, /* pauses the slot, whose rows are damaged or incomplete, and then lists its jobs again */
    LOOKUP_OLD_TERM,        /* lists the jobs again when this node next leads the slot */
    LOOKUP_FAILED,          /* stops the node */
};

/* There are two kinds of lookups: a listing reads the slot's running jobs from the store, and a search finds the next
 * messages or channels that lookup->job must remove. */
static enum lookup_outcome outcome_of(const struct group *group, const struct lookup *lookup)
{
    bool is_listing = lookup->kind == LOOKUP_LIST_JOBS;

    /* While the replica is being replaced or removed, the lookup may have read incomplete rows, whatever its error
     * says. */
    if (!replica_is_complete(group))
        return LOOKUP_SLOT_UNREADABLE;

    if (lookup->err == ERR_CORRUPT)
        return lookup->job != NULL ? LOOKUP_JOB_DAMAGED : LOOKUP_SLOT_UNREADABLE;

    /* A search begins by reading its job from the store. */
    bool is_job_gone = !is_listing && lookup->err == ERR_NOT_FOUND;
    if (lookup->err != OK && !is_job_gone)
        return LOOKUP_FAILED;

    if (group->role != RAFT_LEADER || group->term != lookup->term)
        return LOOKUP_OLD_TERM;

    if (!is_listing && lookup->job == NULL)
        return LOOKUP_OBSOLETE;
    return is_job_gone ? LOOKUP_JOB_GONE : LOOKUP_USABLE;
}

static void lookup_done(struct node_background_task *background)
{
    struct lookup *lookup = CONTAINER_OF(background, struct lookup, background);
    struct node *node = background->node;
    struct group *group = &node->groups[lookup->slot];
    struct led_slot *slot = led_slot_of(group);

    if (lookup->err == ERR_CORRUPT)
        damage_found(node, group->slot);

    switch (outcome_of(group, lookup)) {
    case LOOKUP_USABLE:
        lookup_handlers[lookup->kind].done(group, lookup);
        break;
    case LOOKUP_OBSOLETE:
        break;
    case LOOKUP_JOB_GONE:
        job_free(node->delete_jobs, lookup->job);
        break;
    case LOOKUP_JOB_DAMAGED:
        lookup->job->damage_retry_ms = node->now_ms + NODE_SECOND_MS;
        break;
    case LOOKUP_SLOT_UNREADABLE:
        slot->retry_ms = node->now_ms + NODE_SECOND_MS;
        slot->are_jobs_stale = true;
        break;
    case LOOKUP_OLD_TERM:
        slot->are_jobs_stale = true;
        break;
    case LOOKUP_FAILED:
        node_fail(node, lookup->err, lookup->why.text);
        break;
    }

    node->delete_jobs->may_have_work = true;
    lookup_clear(background);
}

/* Hands the lookup to a background thread, which calls lookup_run. Notes the term and the applied index, so that the
 * loop can tell afterwards what has changed meanwhile. */
static void start_lookup(struct group *group, struct lookup *lookup, enum lookup_kind kind)
{
    assert(lookup->kind == LOOKUP_NONE); /* one step at a time */
    lookup->kind = kind;
    lookup->slot = group->slot;
    lookup->term = group->term;
    lookup->applied_at_start = group->applied;
    background_submit(group->node, &lookup->background);
}

/* Begins a step of the job, from where the scan has got to. */
static void start_step(struct group *group, struct lookup *lookup, struct running_job *job)
{
    assert(group->applied >= led_slot_of(group)->last_proposed_index); /* else it would find the same messages again */
    assert(lookup->plan == NULL);
    /* Copy the channel id, because the job can be freed while the lookup runs. */
    struct channel next = {job->scan.next_channel.type, arena_copy(&lookup->arena, job->scan.next_channel.id)};
    lookup->query = (struct msg_selection_query){.slot = group->slot,
                                                 .wants = MSG_SELECTED_RANGES,
                                                 .skips_damaged = true,
                                                 .rows_max = NODE_JOB_STEP_ROWS, /* to read */
                                                 .limit = NODE_JOB_STEP_DELETES, /* messages to return */
                                                 .below_index = job->begin_index,
                                                 .next = next,
                                                 .next_seq = job->scan.next_seq,
                                                 .hiding = node_hiding(group->node)};

    /* job->plan has the FORGET commands that an earlier step has found but not yet proposed, or is NULL. The lookup
     * owns the plan while it runs. */
    lookup->job = job;
    lookup->plan = job->plan;
    job->plan = NULL;
    static const enum lookup_kind kinds[] = {[JOB_DELETING] = LOOKUP_FIND_MESSAGES,
                                             [JOB_FORGETTING] = LOOKUP_FIND_CHANNELS,
                                             [JOB_CONFIRMING] = LOOKUP_ASK_WITNESS};
    start_lookup(group, lookup, kinds[job->state]);
}

/* ---- ending jobs ------------------------------------------------------------------------------- */

/* Whether this node may propose commands for the slot's jobs. A new leader may not know yet that a job has ended. So it
 * waits until it has applied an entry of its own term, and with it all earlier entries. */
static bool may_propose(const struct group *group)
{
    if (group->role != RAFT_LEADER || group->is_undecided)
        return false;
    if (group->node->now_ms < led_slot_of(group)->retry_ms)
        return false;
    return raft_term_at(group->raft, group->applied) == raft_current_term(group->raft);
}

/* Whether the slot's jobs must be read from the store: they were not read in this term, or may have changed unseen. */
static bool must_list_jobs(const struct group *group)
{
    return led_slot_of(group)->are_jobs_stale || led_slot_of(group)->listed_term != group->term;
}

/* Whether two lists of users (selection.from_uid) have a name in common. Both are sorted. */
static bool share_a_user(struct bytes these, struct bytes those)
{
    struct bytes one, other;
    bool has_both = selection_next_user(&these, &one) && selection_next_user(&those, &other);

    while (has_both && !bytes_is_equal(one, other))
        if (bytes_compare(one, other) < 0)
            has_both = selection_next_user(&these, &one);
        else
            has_both = selection_next_user(&those, &other);
    return has_both;
}

/* Whether the END of `job` must wait. An END removes the user rows of the job's users. Another job with one of these
 * users may still need those rows, to find the channels that it must forget. */
static bool are_user_rows_needed(const struct led_slot *slot, const struct running_job *job)
{
    for (struct list *at = slot->searching.next; at != &slot->searching; at = at->next)
        if (job_at(at)->wants_forget && share_a_user(job->users->bytes, job_at(at)->users->bytes))
            return true;
    return false;
}

/* Proposes the END of a job. If a legal hold has kept anything from being removed, the job ends as held. */
static enum err propose_end(struct group *group, const struct running_job *job)
{
    assert(job->state == JOB_CLEAN);
    assert(led_slot_of(group)->listed_term == group->term); /* jobs from an earlier term may be out of date */

    struct command command = {.kind = COMMAND_DELETE_JOB,
                              .delete_job = {.step = is_held(job) ? DELETE_JOB_END_HELD : DELETE_JOB_END,
                                             .job = job->id,
                                             .selection = job->end_after,
                                             .deletes = job->deletes,
                                             .messages = job->messages,
                                             .last_index = job->last_delete_index,
                                             .held_messages = job->held.messages}};
    if (!job->wants_forget && node_level_is_reached(group->node, WIRE_LEVEL_2))
        command.flags = COMMAND_KEEPS_NAMED;
    if (job->has_undated) {
        log_warn("node", "a delete job is cancelled for messages with timestamps of a wrong clock, see its dry run",
                 "slot=%u", group->slot);
        command = (struct command){.kind = COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_CANCEL, job->id}};
    }
    return route_propose_own(group, &command, &(struct raft_pos){0});
}

/* Proposes the END of the slot's jobs that have nothing left to do. Each slot may have only an equal share of ENDS_MAX
 * in flight. */
static void end_clean_jobs(struct group *group, const struct lookup *lookup)
{
    struct led_slot *slot = led_slot_of(group);
    uint32_t ending_count = 0, ending_max = MAX(ENDS_MAX / group->node->groups_count, 1);
    bool is_listing = lookup->kind == LOOKUP_LIST_JOBS && lookup->slot == group->slot;
    slot->has_deferred_ends = false;

    /* If the slot's jobs must be read from the store again, or are being read now, the jobs in memory may be out of
     * date. End none of them until that read has finished. */
    if (must_list_jobs(group) || is_listing || !may_propose(group))
        return;

    for (struct list *at = slot->clean.next; at != &slot->clean; at = at->next) {
        struct running_job *job = job_at(at);
        if (ending_count == ending_max) {
            slot->has_deferred_ends = true;
            return;
        }

        if (job->state == JOB_CLEAN) {
            /* A leader that has lost a user row stops an END later than the others, which would then skip a row. */
            bool is_last_part_compared = group_is_only_voter(group) || job->end_index <= group->majority_equal_index;
            if (are_user_rows_needed(slot, job) || !is_last_part_compared)
                continue;
            if (propose_end(group, job) != OK)
                return; /* the job stays CLEAN, so the next call tries again */
            job->state = JOB_ENDING;
        }

        ending_count++;
    }
}

/* ---- entry points ------------------------------------------------------------------------------ */

/* Returns the job that makes the slot's next step, or NULL. Operators take turns, in the order of the hashes of their
 * names, each with its oldest job. A job that waits for a repair, a check, its marks or the witness is skipped. */
static struct running_job *choose_job(struct group *group, uint64_t now_ms)
{
    const struct led_slot *slot = led_slot_of(group);
    struct running_job *ret = NULL;
    uint64_t nearest = 0;
    bool may_ask_witness = !witness_is_asked(&slot->witness) && now_ms >= slot->witness_retry_ms;
    bool may_extend_marks = !extension_is_open(&slot->extension) && now_ms >= slot->extension_retry_ms;
    for (struct list *at = slot->searching.next; at != &slot->searching; at = at->next) {
        struct running_job *job = job_at(at);
        if (job->state == JOB_CONFIRMING && (!may_ask_witness || waits_for_check(group, job)))
            continue;
        if (job->needs_marks && !may_extend_marks)
            continue;

        /* The next operator is the one with the next higher hash, wrapping around. If the last hash was 5, then 6 has
         * the distance 0, and 5 itself the largest. Among equals the first in the list wins, which is the oldest. */
        uint64_t distance = job->operator_hash - slot->last_operator_hash - 1;
        if (now_ms >= job->damage_retry_ms && (ret == NULL || distance < nearest)) {
            ret = job;
            nearest = distance;
        }
    }
    return ret;
}

/* Starts the slot's next lookup: the listing of its jobs if that is needed, or else a step of one job.
 *
 * The node runs only one lookup at a time, so the caller tries the slots in turn. Returns true if the caller must stop
 * at this slot, because the slot has started a lookup or is briefly waiting to start one. */
static bool start_next_lookup(struct group *group, struct lookup *lookup)
{
    struct led_slot *slot = led_slot_of(group);
    uint64_t now_ms = group->node->now_ms;
    if (slot->listed_term != group->term) {
        /* There was an election since the jobs were listed. Another leader may have ended them, so drop them all. */
        free_jobs_through_index(group->node->delete_jobs, &slot->searching, /* all */ UINT64_MAX);
        free_jobs_through_index(group->node->delete_jobs, &slot->clean, /* all */ UINT64_MAX);
    }

    if (!may_propose(group))
        return false;

    if (must_list_jobs(group)) {
        /* Mark the jobs as listed in advance. If the lookup fails, lookup_done sets are_jobs_stale again. */
        slot->listed_term = group->term;
        slot->are_jobs_stale = false;
        slot->last_proposed_index = 0; /* the jobs begin again, and wait for no earlier step */
        start_lookup(group, lookup, LOOKUP_LIST_JOBS);
        return true;
    }

    /* The next step waits until the commands of the last one are applied, or it would find the same messages again.
     * For the first second the other slots wait too, so that the node has few deletes in flight. After that, they go
     * ahead of this slow slot. */
    if (group->applied < slot->last_proposed_index)
        return now_ms - slot->proposed_ms < NODE_SECOND_MS;

    struct running_job *job = choose_job(group, now_ms);
    if (job == NULL)
        return false;
    slot->last_operator_hash = job->operator_hash;
    start_step(group, lookup, job);
    return true;
}

/* Tries the slots in rotation, from work->next_slot on, until one starts a lookup or is about to. Returns false if none
 * does. next_slot stays at that slot, so that its job continues at the next call. */
static bool serve_next_slot(struct node *node, struct delete_jobs_work *work)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        if (start_next_lookup(&node->groups[work->next_slot], &work->lookup))
            return true;
        work->next_slot = (work->next_slot + 1) % node->groups_count;
    }
    return false;
}

void delete_jobs_turn(struct node *node)
{
    struct delete_jobs_work *work = node->delete_jobs;

    work->may_have_work |= work->passed_checks != self_check_count_passed(node);
    work->passed_checks = self_check_count_passed(node);
    if (!work->may_have_work || work->lookup.kind != LOOKUP_NONE || node->has_begun_drain || node->is_failed)
        return;

    work->may_have_work = serve_next_slot(node, work);

    /* A batch of ENDs is due about once a second, or as soon as no slot has other work. */
    if (work->is_end_batch_due || !work->may_have_work)
        for (uint32_t i = 0; i < node->groups_count; i++)
            end_clean_jobs(&node->groups[i], &work->lookup);
    work->is_end_batch_due = false;
}

void delete_jobs_each_second(struct node *node)
{
    node->delete_jobs->may_have_work = node->delete_jobs->is_end_batch_due = true;
}

/* Returns what keeps a job from going on, for the report of overdue work, or NULL. */
static const char *blocker_of(const struct group *group, const struct running_job *job)
{
    if (replica_is_halted(group) || job->damage_retry_ms != 0)
        return "damaged";
    if (job->state == JOB_CONFIRMING && !witness_exists(group) && self_check_knows_of_damage(group))
        return "damaged";
    if (job->needs_marks && led_slot_of(group)->extension_retry_ms != 0)
        return "replica_behind";
    if (job->state == JOB_CONFIRMING && led_slot_of(group)->witness_retry_ms != 0)
        return "replica_behind";
    return group->is_undecided ? "undecided" : NULL;
}

static void offer_overdue(const struct group *group, const struct list *jobs, struct node_metrics *ret)
{
    for (struct list *at = jobs->next; at != jobs; at = at->next) {
        const struct running_job *job = job_at(at);
        overdue_offer(ret, NODE_WORK_JOB, (int32_t)group->slot, (int64_t)(node_time_ms(group->node) - job->began_ms),
                      blocker_of(group, job));
    }
}

void delete_jobs_get_overdue(const struct group *group, struct node_metrics *ret)
{
    const struct led_slot *slot = led_slot_of(group);
    if (slot->listed_term == group->term) {
        offer_overdue(group, &slot->clean, ret);
        offer_overdue(group, &slot->searching, ret);
    }
}

static bool ends_job(enum delete_job_step step)
{
    return step == DELETE_JOB_END || step == DELETE_JOB_END_HELD || step == DELETE_JOB_CANCEL;
}

/* Makes the next END of a job due, after one that has removed only a part of its user rows. */
static void continue_end(struct group *group, raft_index index, struct bytes id, const struct msg_job_result *result)
{
    LIST_EACH (at, &led_slot_of(group)->clean) {
        struct running_job *job = job_at(at);
        if (!bytes_is_equal(job->id, id))
            continue;

        free((void *)job->end_after.from_uid.data);
        free((void *)job->end_after.channel_id.data);
        job->end_after = (struct selection){.from_uid = copy_of(result->last_user),
                                            .channel_type = type_filter_of(result->last_channel.type),
                                            .channel_id = copy_of(result->last_channel.id)};
        job->end_index = index;
        job->state = JOB_CLEAN;
    }
}

void delete_job_changed(struct group *group, raft_index index, const struct blob *encoded,
                        const struct msg_result *result)
{
    assert(index <= group->applied);
    struct delete_jobs_work *work = group->node->delete_jobs;
    struct led_slot *slot = led_slot_of(group);

    /* The command may be a BEGIN, which brings new work. Or it may be an END, which makes room for the ENDs that were
     * deferred because too many were in flight (ENDS_MAX). Have the next turn check for both. */
    work->may_have_work = true;
    work->is_end_batch_due |= slot->has_deferred_ends;

    /* An END can make a purge due, so have erasure/purge.c look at the slot again. */
    purge_request_reread(group);

    /* The slot's lists of jobs can be updated in place only if the command is at hand, and if they were read from
     * the store in the current Raft term. Otherwise have them read again. */
    struct command command;
    bool can_update = slot->listed_term == group->term && encoded != NULL;
    if (!can_update || command_decode(blob_bytes(encoded), &group->node->scratch, &command, /* why */ NULL) != OK) {
        slot->are_jobs_stale = true;
        return;
    }

    const struct command_delete_job *change = &command.delete_job;
    if (change->step == DELETE_JOB_BEGIN) {
        struct running_job *job =
            job_new(group, change->job, &change->selection, change->erases, &change->origin, index, command.time_ms);
        list_append(&slot->searching, &job->link);
    } else if (result->is_unfinished) {
        continue_end(group, index, change->job, &result->job);
    } else if (ends_job(change->step)) {
        /* A job that has finished its work is in the list `clean`. A cancelled job may still be in `searching`. */
        if (!free_job_with_id(work, &slot->clean, change->job))
            (void)free_job_with_id(work, &slot->searching, change->job);
    }
}

struct delete_jobs_work *delete_jobs_new(uint32_t slots)
{
    struct delete_jobs_work *work = alloc_zero(sizeof(*work));
    work->slots = alloc_array(slots, sizeof(*work->slots));
    for (uint32_t i = 0; i < slots; i++) {
        list_init(&work->slots[i].searching);
        list_init(&work->slots[i].clean);
    }

    arena_init(&work->lookup.arena);

    work->lookup.background = (struct node_background_task){
        .worker = NODE_BACKGROUND_CATCHUP, .run = lookup_run, .done = lookup_done, .forget = lookup_clear};
    return work;
}

void delete_jobs_free(struct delete_jobs_work *work, uint32_t slots)
{
    for (uint32_t i = 0; i < slots; i++) {
        free_jobs_through_index(work, &work->slots[i].searching, /* all */ UINT64_MAX);
        free_jobs_through_index(work, &work->slots[i].clean, /* all */ UINT64_MAX);
    }

    plan_free(&work->lookup.plan);
    arena_done(&work->lookup.arena);
    free(work->slots);
    free(work);
}
