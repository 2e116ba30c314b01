/* SPDX-License-Identifier: Apache-2.0 */
/* Carries out the jobs that delete the messages of a selection, in the slots that this node leads.
 *
 *   LIST  reads the running jobs of the slot when this node becomes the leader. Later ones are added as they begin.
 *   FIND  reads the next messages that a job covers, from one snapshot. The loop proposes ordinary deletes for them, and
 *         continues when these are applied. When a pass over all channels finds nothing, the messages are gone here.
 *         With forget_channels, passes of the same kind then propose to forget the channels without messages. A plan
 *         for that is expensive and large, so the job keeps it, and proposes a part in each step.
 *   END   When every member has applied what the last pass saw, the leader proposes the end of the job. A member
 *         that is down counts, too: while its Raft log lacks the deletes, the job has not ended. If the job asked for an
 *         immediate purge, the last delete of a pass begins it, also while a member is down, and the end of the job again.
 *         It also waits while another job looks for channels of one of its users to forget: END removes their rows.
 *
 * The slots take turns, each with its oldest job, so the jobs of a backlog end in order. No step reads other jobs.
 *
 * Damaged rows are left out, and the job does not end until they are repaired. A new leader begins with LIST. What was deleted before is not found again. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/list.h"
#include "msg/jobs.h"
#include "node/calls/calls.h"
#include "node/engine/background.h"
#include "node/engine/engine.h"
#include "node/engine/limits.h"
#include "node/engine/overdue.h"
#include "node/erasure/erasure.h"
#include "node/upkeep/upkeep.h"
#include "sys/log.h"
#include "wire/command.h"

/* ENDs of all slots that are proposed and not applied. When a member returns, a whole backlog can end. */
enum { ENDS_MAX = 256 };

struct plan {
    struct arena arena;
    struct msg_forgets forgets;
    uint32_t next, end; /* the commands of this step */
};

/* A running job in a slot that this node leads. */
struct deletion {
    struct list link;
    struct bytes id, users; /* owned; users: from_uid of its selection */
    bool wants_forget;
    raft_index log_index;
    uint64_t began_ms;
    uint64_t deletes, messages, last_index; /* when it is clean */
    struct channel next;                    /* where the pass continues; id owned. No id: from the beginning */
    uint64_t next_seq;
    struct plan *plan;      /* owned; NULL: none is left, or the background thread has it */
    bool has_found;         /* this pass has found messages */
    bool has_damage;        /* this pass has left out damaged rows */
    bool forgets;           /* the messages are gone, and the passes look for channels to forget */
    bool is_ending;         /* its END was proposed */
    raft_index clean_index; /* at which a whole pass has found no messages, and left out none */
    uint64_t retry_ms;      /* the last pass met damage, and the next one waits until then; else 0 */
};

struct led_slot {
    raft_term term;               /* of this node's leadership when the jobs were listed; 0: never */
    bool is_changed;              /* they must be listed again */
    bool has_more_ends;           /* jobs wait only for the ENDs of earlier ones */
    struct list searching, clean; /* of struct deletion, owned; oldest first */
    raft_index waits_for;         /* commands up to this index were proposed, the last one at since_ms */
    uint64_t since_ms;
    uint64_t retry_ms; /* after an error or a refused command: not before this time */
};

struct user_deletions_work {
    struct led_slot *slots; /* owned */
    slot_id next;           /* slot that is looked at next */
    bool is_active;         /* a slot may have something to do now */
    bool is_time_to_end;    /* in a backlog, the jobs of one second end together, with one write of the log */

    struct deletion *item; /* that is being searched; NULL: none, or it has ended meanwhile */
    struct node_background_job job;
    bool is_busy; /* the background thread owns the fields below */
    slot_id slot;
    raft_index log_index; /* FIND: of the job. LIST: the applied index; the loop adds later jobs */
    bool is_list;
    raft_term term;
    struct msg_user_query query;
    struct msg_user_deletion deletion; /* FIND: the job */
    struct arena arena;
    struct msg_user_deletions listed;
    struct msg_user found;
    bool forgets;      /* FIND looks for channels, and fills plan */
    struct plan *plan; /* owned */
    enum err err;
    struct why why;
};

static struct user_deletions_work *work_of(const struct node *node)
{
    return node->user_deletions;
}

static void free_plan(struct plan **plan)
{
    if (*plan != NULL)
        arena_done(&(*plan)->arena);
    free(*plan);
    *plan = NULL;
}

/* ---- background thread ------------------------------------------------------------------------- */

/* Leaves out the deletes that would stop the slot. */
static enum err leave_out_damaged(const struct group *group, struct user_deletions_work *work)
{
    struct msg_user *found = &work->found;
    struct msg_user_channel *kept = arena_alloc(&work->arena, found->channels_count * sizeof(*kept) + 1);
    uint32_t count = 0;
    for (uint32_t i = 0; i < found->channels_count; i++) {
        const struct msg_user_channel *one = &found->channels[i];
        enum err err = upkeep_check_delete(group, one->channel, one->ranges, one->ranges_count, &work->why);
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

static enum err plan_forgets(const struct group *group, struct user_deletions_work *work)
{
    const struct msg_forgets_query query = {.slot = work->slot,
                                            .selection = work->query.selection,
                                            .below_index = work->query.below_index,
                                            .after = work->query.next};
    struct plan *plan = work->plan;
    enum err err = OK;
    if (plan == NULL) {
        plan = work->plan = alloc_zero(sizeof(*plan));
        arena_init(&plan->arena);
        err = msg_plan_forgets(group->node->msg, &query, &plan->arena, &plan->forgets, &work->why);
    }
    plan->next = plan->end;
    plan->end = MIN(plan->next + NODE_USER_FORGETS, plan->forgets.count);
    for (uint32_t i = plan->next; err == OK && i < plan->end; i++) {
        const struct command command = {.kind = COMMAND_FORGET, .forget = plan->forgets.commands[i]};
        err = upkeep_check_command(group, &command, &work->why);
    }
    return err;
}

static void job_run(struct node_background_job *job)
{
    struct user_deletions_work *work = CONTAINER_OF(job, struct user_deletions_work, job);
    struct msg *msg = job->node->msg;
    work->listed = (struct msg_user_deletions){0};
    work->found = (struct msg_user){0};
    if (work->is_list) {
        work->err = msg_list_user_deletions(msg, work->slot, BYTES_NONE, &work->arena, &work->listed, &work->why);
        return;
    }
    work->err = msg_get_running_job(msg, work->slot, work->log_index, false, &work->arena, &work->deletion, &work->why);
    if (work->err != OK)
        return;
    work->query.selection = work->deletion.selection;
    if (work->forgets) {
        work->deletion.origin.request_id = work->deletion.job;
        work->err = plan_forgets(&job->node->groups[work->slot], work);
        return;
    }
    work->err = msg_get_user(msg, &work->query, &work->arena, &work->found, &work->why);
    if (work->err == OK)
        work->err = leave_out_damaged(&job->node->groups[work->slot], work);
    if (work->err == OK && work->found.channels_count == 0 && !work->found.more)
        work->err =
            msg_get_running_job(msg, work->slot, work->log_index, true, &work->arena, &work->deletion, &work->why);
    work->deletion.origin.request_id = work->deletion.job; /* of its deletes */
}

/* ---- loop -------------------------------------------------------------------------------------- */

static struct deletion *item_at(struct list *link)
{
    return CONTAINER_OF(link, struct deletion, link);
}

static struct deletion *new_item(struct bytes id, const struct selection *selection, raft_index log_index,
                                 uint64_t began_ms)
{
    struct deletion *item = alloc_zero(sizeof(*item));
    item->id = bytes_of(alloc_copy(id.data, id.len), id.len);
    if (selection->from_uid.len > 0)
        item->users = bytes_of(alloc_copy(selection->from_uid.data, selection->from_uid.len), selection->from_uid.len);
    item->wants_forget = selection->forget_channels;
    item->log_index = log_index;
    item->began_ms = began_ms;
    return item;
}

static void forget_item(struct user_deletions_work *work, struct deletion *item)
{
    if (work->item == item)
        work->item = NULL;
    list_remove(&item->link);
    free((void *)item->id.data);
    free((void *)item->users.data);
    free((void *)item->next.id.data);
    free_plan(&item->plan);
    free(item);
}

/* Forgets the jobs that began at this index or earlier. */
static void forget_items(struct user_deletions_work *work, struct list *items, raft_index through)
{
    for (struct list *at = items->next, *next; at != items; at = next) {
        next = at->next;
        if (item_at(at)->log_index <= through)
            forget_item(work, item_at(at));
    }
}

static void take_list(struct user_deletions_work *work, struct led_slot *slot)
{
    forget_items(work, &slot->searching, work->log_index);
    forget_items(work, &slot->clean, work->log_index);
    struct list *later = slot->searching.next; /* the listed jobs are inserted before it */
    for (uint32_t i = 0; i < work->listed.count; i++) {
        const struct msg_user_deletion *job = &work->listed.items[i];
        if (job->ended_ms == 0 && job->log_index <= work->log_index)
            list_append(later, &new_item(job->job, &job->selection, job->log_index, job->began_ms)->link);
    }
}

static enum err propose_delete(struct group *group, const struct msg_user_deletion *job,
                               const struct msg_user_channel *channel, bool is_last, struct raft_pos *ret_pos)
{
    struct command command = {.kind = COMMAND_DELETE,
                              .flags = job->erases && is_last ? COMMAND_ERASE : 0,
                              .delete_ = {.channel = channel->channel,
                                          .ranges = channel->ranges,
                                          .ranges_count = channel->ranges_count,
                                          .origin = job->origin}};
    return route_propose_own(group, &command, ret_pos);
}

static void continue_at(struct deletion *item, const struct msg_user *found)
{
    free((void *)item->next.id.data);
    item->next = (struct channel){0};
    if (found->more) {
        struct bytes id = found->next.id;
        item->next = (struct channel){found->next.type, bytes_of(alloc_copy(id.data, id.len), id.len)};
        item->next_seq = found->next_seq;
    }
}

static void set_clean(struct group *group, struct led_slot *slot, struct deletion *item, raft_index index)
{
    item->clean_index = index;
    list_remove(&item->link);
    list_append(&slot->clean, &item->link);
    work_of(group->node)->next = (group->slot + 1) % group->node->groups_count;
}

static void take_found(struct group *group, struct led_slot *slot, struct deletion *item)
{
    struct user_deletions_work *work = work_of(group->node);
    const struct msg_user *found = &work->found;
    if (found->has_damage) {
        item->has_damage = true;
        damage_found(group->node, group->slot);
    }
    for (uint32_t i = 0; i < found->channels_count; i++) {
        struct raft_pos pos;
        bool is_last = !found->more && i + 1 == found->channels_count;
        if (propose_delete(group, &work->deletion, &found->channels[i], is_last, &pos) != OK) {
            item->has_found = true; /* the next pass finds the others */
            slot->retry_ms = group->node->now_ms + NODE_SECOND_MS;
            break;
        }
        slot->waits_for = pos.index;
        slot->since_ms = group->node->now_ms;
    }
    item->has_found |= found->channels_count > 0;
    continue_at(item, found);
    if (found->more)
        return;
    bool is_clean = !item->has_found && (!item->has_damage || MUTANT(job_ends_with_damage));
    item->retry_ms = item->has_damage ? group->node->now_ms + NODE_SECOND_MS : 0;
    item->has_found = item->has_damage = false;
    if (!is_clean)
        return;
    item->deletes = work->deletion.deletes;
    item->messages = work->deletion.messages;
    item->last_index = work->deletion.last_index;
    item->forgets = item->wants_forget;
    if (!item->forgets)
        set_clean(group, slot, item, found->applied_index);
}

static void take_plan(struct group *group, struct led_slot *slot, struct deletion *item)
{
    struct user_deletions_work *work = work_of(group->node);
    const struct msg_user_deletion *job = &work->deletion;
    const struct msg_forgets *plan = &work->plan->forgets;
    for (uint32_t i = work->plan->next; i < work->plan->end; i++) {
        struct raft_pos pos;
        bool erases = job->erases && !plan->more && i + 1 == plan->count;
        struct command command = {
            .kind = COMMAND_FORGET, .flags = erases ? COMMAND_ERASE : 0, .forget = plan->commands[i]};
        command.forget.origin = job->origin;
        if (route_propose_own(group, &command, &pos) != OK) { /* the next pass finds the others */
            slot->retry_ms = group->node->now_ms + NODE_SECOND_MS;
            break;
        }
        slot->waits_for = pos.index;
        slot->since_ms = group->node->now_ms;
    }
    item->has_found |= plan->count > 0;
    item->retry_ms = 0;
    if (work->plan->end < plan->count) {
        item->plan = work->plan;
        work->plan = NULL;
        return;
    }
    continue_at(item, &(struct msg_user){.more = plan->more, .next = plan->last});
    if (plan->more)
        return;
    if (!item->has_found)
        set_clean(group, slot, item, plan->applied_index);
    item->has_found = false;
}

static void job_done(struct node_background_job *job)
{
    struct user_deletions_work *work = CONTAINER_OF(job, struct user_deletions_work, job);
    struct node *node = job->node;
    struct group *group = &node->groups[work->slot];
    struct led_slot *slot = &work->slots[work->slot];
    work->is_busy = false;
    work->is_active = true;
    if (work->err == ERR_CORRUPT || !replica_is_complete(group)) {
        if (work->err == ERR_CORRUPT)
            damage_found(node, group->slot);
        if (work->item != NULL && replica_is_complete(group)) {
            work->item->retry_ms = node->now_ms + NODE_SECOND_MS;
        } else {
            slot->retry_ms = node->now_ms + NODE_SECOND_MS;
            slot->is_changed = true;
        }
    } else if (work->err != OK && (work->err != ERR_NOT_FOUND || work->is_list)) {
        node_fail(node, work->err, work->why.text);
    } else if (group->role != RAFT_LEADER || group->term != work->term) {
        slot->is_changed = true;
    } else if (work->is_list) {
        take_list(work, slot);
    } else if (work->item != NULL && work->err == ERR_NOT_FOUND) {
        forget_item(work, work->item); /* its BEGIN was a repeated one, or it has just ended */
    } else if (work->item != NULL && work->forgets) {
        take_plan(group, slot, work->item);
    } else if (work->item != NULL) {
        take_found(group, slot, work->item);
    }
    work->item = NULL;
    free_plan(&work->plan);
    arena_clear(&work->arena);
}

static void job_forget(struct node_background_job *job)
{
    struct user_deletions_work *work = CONTAINER_OF(job, struct user_deletions_work, job);
    work->is_busy = false;
    free_plan(&work->plan);
}

/* FIND for item; LIST if it is NULL. */
static void submit(struct group *group, struct deletion *item)
{
    struct user_deletions_work *work = work_of(group->node);
    work->slot = group->slot;
    work->item = item;
    work->is_list = item == NULL;
    work->log_index = item == NULL ? group->applied : item->log_index;
    work->term = group->term;
    if (item != NULL) {
        work->forgets = item->forgets;
        work->plan = item->plan;
        item->plan = NULL;
        /* A copy, because the job can end while it is searched. */
        struct channel next = {item->next.type, arena_copy(&work->arena, item->next.id)};
        work->query = (struct msg_user_query){.slot = group->slot,
                                              .wants = MSG_USER_RANGES,
                                              .skips_damaged = !MUTANT(job_blocks_others),
                                              .rows_max = NODE_USER_ROWS,
                                              .limit = NODE_USER_DELETES,
                                              .below_index = item->log_index,
                                              .next = next,
                                              .next_seq = item->next_seq};
    }
    work->is_busy = true;
    background_submit(group->node, &work->job);
}

/* Whether every member of the slot has applied the log up to index. */
static bool is_applied_everywhere(const struct group *group, raft_index index)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    bool ret = group->applied >= index;
    for (uint32_t i = 0; i < status.peers_count; i++)
        ret = ret && status.peers[i].applied >= index;
    return ret || MUTANT(job_ends_early);
}

/* A new leader may still have to apply the end of a job. */
static bool may_work(const struct group *group, const struct led_slot *slot)
{
    return group->role == RAFT_LEADER && !group->is_undecided && group->node->now_ms >= slot->retry_ms &&
           raft_term_at(group->raft, group->applied) == raft_current_term(group->raft);
}

static bool share_a_user(struct bytes these, struct bytes those)
{
    struct bytes one, other;
    bool has_more = selection_next_user(&these, &one) && selection_next_user(&those, &other);
    while (has_more && !bytes_is_equal(one, other))
        has_more =
            bytes_compare(one, other) < 0 ? selection_next_user(&these, &one) : selection_next_user(&those, &other);
    return has_more;
}

/* Whether a job that forgets channels has still to find them by the rows that the end of item would remove. */
static bool are_rows_needed(const struct led_slot *slot, const struct deletion *item)
{
    for (struct list *at = slot->searching.next; at != &slot->searching; at = at->next)
        if (item_at(at)->wants_forget && share_a_user(item->users, item_at(at)->users))
            return !MUTANT(job_ends_before_forget);
    return false;
}

static void end_clean_jobs(struct group *group)
{
    struct user_deletions_work *work = work_of(group->node);
    struct led_slot *slot = &work->slots[group->slot];
    slot->has_more_ends = false;
    bool is_listing = work->is_busy && work->is_list && work->slot == group->slot;
    if (slot->is_changed || slot->term != group->term || is_listing || !may_work(group, slot))
        return;
    uint32_t room = MAX(ENDS_MAX / group->node->groups_count, 1);
    for (struct list *at = slot->clean.next; at != &slot->clean; at = at->next) {
        struct deletion *item = item_at(at);
        struct command command = {.kind = COMMAND_USER_DELETION,
                                  .user_deletion = {.step = USER_DELETION_END,
                                                    .job = item->id,
                                                    .deletes = item->deletes,
                                                    .messages = item->messages,
                                                    .last_index = item->last_index}};
        struct raft_pos pos;
        slot->has_more_ends = room == 0;
        if (room == 0)
            return;
        if (item->is_ending) {
            room--;
            continue;
        }
        if (!is_applied_everywhere(group, item->clean_index))
            return;
        if (are_rows_needed(slot, item))
            continue;
        if (route_propose_own(group, &command, &pos) != OK)
            return;
        item->is_ending = true;
        room--;
    }
}

/* Returns whether the slot has begun to read, or waits for its deletes. The other slots then wait, too, but not long:
 * so few deletes are under way at a time. */
static bool look(struct group *group)
{
    struct user_deletions_work *work = work_of(group->node);
    struct led_slot *slot = &work->slots[group->slot];
    uint64_t now_ms = group->node->now_ms;
    if (!may_work(group, slot))
        return false;
    if (slot->is_changed || slot->term != group->term) {
        slot->term = group->term;
        slot->is_changed = false;
        slot->waits_for = 0;
        submit(group, NULL);
        return true;
    }
    if (group->applied < slot->waits_for)
        return now_ms - slot->since_ms < NODE_SECOND_MS;
    for (struct list *at = slot->searching.next; at != &slot->searching; at = at->next) {
        if (now_ms >= item_at(at)->retry_ms) {
            submit(group, item_at(at));
            return true;
        }
    }
    return false;
}

void user_deletions_turn(struct node *node)
{
    struct user_deletions_work *work = work_of(node);
    if (!work->is_active || work->is_busy || node->was_drained || node->is_failed)
        return;
    uint32_t idle = 0;
    for (; idle < node->groups_count && !look(&node->groups[work->next]); idle++)
        work->next = (work->next + 1) % node->groups_count;
    work->is_active = idle < node->groups_count; /* otherwise until the next second */
    for (uint32_t i = 0; i < node->groups_count && (work->is_time_to_end || !work->is_active); i++)
        end_clean_jobs(&node->groups[i]);
    work->is_time_to_end = false;
}

void user_deletions_second(struct node *node)
{
    work_of(node)->is_active = work_of(node)->is_time_to_end = true;
}

static void offer_overdue(const struct group *group, const struct list *items, struct node_metrics *ret)
{
    for (struct list *at = items->next; at != items; at = at->next) {
        const struct deletion *item = item_at(at);
        const char *blocked_by = replica_is_halted(group) || item->retry_ms != 0 ? "damaged"
                                 : group->is_undecided                           ? "undecided"
                                 : item->clean_index != 0                        ? "replica_behind"
                                                                                 : NULL;
        overdue_offer(ret, NODE_WORK_JOB, (int32_t)group->slot, (int64_t)(node_time_ms(group->node) - item->began_ms),
                      blocked_by);
    }
}

void user_deletions_get_overdue(const struct group *group, struct node_metrics *ret)
{
    const struct led_slot *slot = &work_of(group->node)->slots[group->slot];
    if (slot->term == group->term) {
        offer_overdue(group, &slot->clean, ret);
        offer_overdue(group, &slot->searching, ret);
    }
}

/* Jobs end in their order, so it is nearly always the first item. */
static bool forget_job(struct user_deletions_work *work, struct list *items, struct bytes id)
{
    for (struct list *at = items->next; at != items; at = at->next) {
        if (bytes_is_equal(item_at(at)->id, id)) {
            forget_item(work, item_at(at));
            return true;
        }
    }
    return false;
}

void user_deletion_changed(struct group *group, raft_index index, const struct blob *encoded)
{
    struct user_deletions_work *work = work_of(group->node);
    struct led_slot *slot = &work->slots[group->slot];
    struct command command;
    const struct command_user_deletion *step = &command.user_deletion;
    work->is_active = true;
    work->is_time_to_end |= slot->has_more_ends;
    purge_look(group);
    if (slot->term != group->term || encoded == NULL ||
        command_decode(blob_bytes(encoded), &group->node->scratch, &command, NULL) != OK)
        slot->is_changed = true; /* LIST finds out */
    else if (step->step == USER_DELETION_BEGIN)
        list_append(&slot->searching, &new_item(step->job, &step->selection, index, command.time_ms)->link);
    else if (step->step != USER_DELETION_UNBLOCK && !forget_job(work, &slot->clean, step->job))
        (void)forget_job(work, &slot->searching, step->job);
}

struct user_deletions_work *user_deletions_new(uint32_t slots)
{
    struct user_deletions_work *work = alloc_zero(sizeof(*work));
    work->slots = alloc_array(slots, sizeof(*work->slots));
    for (uint32_t i = 0; i < slots; i++) {
        list_init(&work->slots[i].searching);
        list_init(&work->slots[i].clean);
    }
    arena_init(&work->arena);
    work->job = (struct node_background_job){
        .lane = NODE_BACKGROUND_CATCHUP, .run = job_run, .done = job_done, .forget = job_forget};
    return work;
}

void user_deletions_free(struct user_deletions_work *work, uint32_t slots)
{
    for (uint32_t i = 0; i < slots; i++) {
        forget_items(work, &work->slots[i].searching, UINT64_MAX);
        forget_items(work, &work->slots[i].clean, UINT64_MAX);
    }
    free_plan(&work->plan);
    arena_done(&work->arena);
    free(work->slots);
    free(work);
}
