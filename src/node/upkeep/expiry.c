/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes expired messages (../README.md, "How messages expire"). The deletes have the operator name "retention".
 *
 * The leader keeps a schedule in memory: a heap of the channels that are due within AHEAD_MS. A background thread
 * checks the channels that are due, and returns the commands to propose and each channel's next due time. One such
 * background task, for at most STEP_CHANNELS due channels of one slot, is called a step. The state machine reports
 * changes that make a channel due earlier (msg_take_due).
 *
 * A scan checks all channels of a slot, over many steps, to fill the schedule. It runs in four cases: the node has
 * become leader; the rules have changed; the expiry time has gone back; or a channel that was left out of the
 * schedule, being more than AHEAD_MS ahead, will soon be due. Otherwise only the rows of due channels are read.
 *
 * The memory of the schedules is limited (has_room). A channel that does not fit is left to a scan, which begins when
 * the channel is due, but at least OVERFLOW_PAUSE_MS after the previous scan.
 *
 * Steps go round the slots. A slot gets its next step only when its commands are applied, so the speed of the cluster
 * sets the pace. After PROPOSALS_BEFORE_WAIT proposals, all slots wait for the latest slot's commands, for at most a
 * second.
 *
 * A channel is checked at most once a second, however busy it is. Exception: if a check leaves work undone, the channel
 * keeps its old due time. So it is checked again at once, and the metrics show how late the work is. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/heap.h"
#include "base/map.h"
#include "msg/retention.h"
#include "node/calls/calls.h"
#include "node/disk/background.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/state/clock.h"
#include "node/upkeep/state.h"
#include "wire/command.h"

enum {
    AHEAD_MS = 3600000,                     /* the schedule has the channels that are due within this time */
    SCAN_EARLY_MS = 600000,                 /* a scan begins this long before the first unscheduled channel is due */
    DAMAGE_RETRY_MS = 10000,                /* delay before damaged rows are read again */
    REFUSAL_PAUSE_MS = NODE_SECOND_MS / 10, /* a slot pauses this long after a refused command */
    BACK_MS = 2000,                         /* if the time goes back by more than this, the schedules are rebuilt */
    OVERFLOW_PAUSE_MS = 10000,              /* between two scans for channels that did not fit into the schedule */
    STEP_CHANNELS = 256,                    /* the most due channels in one step */
    PROPOSALS_BEFORE_WAIT = 256             /* after this many commands, expiry waits for them to be applied */
};

/* A channel in the schedule. While a step checks the channel, the item is in the map but not in the heap. */
struct scheduled_channel {
    struct heap_node node;
    bool is_in_heap;
    uint64_t ttl_from_ms; /* no row in the channel's ttl index expires earlier */
    uint32_t key_len;
    uint8_t key[]; /* type and id */
};

/* The expiry schedule of one slot. Times are expiry times, unless they are marked as monotonic. */
struct schedule {
    raft_term term;           /* the leader's term in which the schedule was built; 0: the schedule is empty */
    struct map *items;        /* owned: struct scheduled_channel, by key_of */
    struct heap due;          /* the items by due time */
    uint64_t bytes;           /* of the items */
    uint64_t overflow_due_ms; /* earliest due time of the channels for which there was no room */

    /* earliest due time of the channels left out of the schedule; the next scan begins SCAN_EARLY_MS before it */
    uint64_t unscheduled_due_ms;
    /* the value that unscheduled_due_ms had when the running scan began; MSG_NEVER: no scan is running */
    uint64_t running_scan_due_ms;
    uint64_t scanned_ms;       /* time of the latest step of a scan; if no scan is running, the end of the last one */
    struct channel scan_after; /* the running scan continues after this channel; its id is owned */

    struct raft_pos proposed; /* log position of the last proposed command */
    /* Both monotonic. proposed_ms: when the last command was proposed. paused_until_ms: no step begins before it. */
    uint64_t proposed_ms, paused_until_ms;
    /* why ("damaged" or "undecided") and since when expiry is blocked, for the report of overdue work */
    struct owed blocked;
    uint64_t damage_ms; /* monotonic: when a step last found damaged rows */
};

struct expiry {
    struct schedule *slots;        /* owned */
    uint64_t bytes;                /* of all schedules */
    uint64_t expiry_ms;            /* expiry time of this turn of the loop */
    uint64_t stamp_ms;             /* cluster time of this turn */
    slot_id current_slot;          /* the slot that was last offered a step */
    bool may_have_work;            /* a slot may have something to do now */
    uint32_t proposals_since_wait; /* commands proposed since expiry last waited for its commands to be applied */

    struct node_background_task task;
    /* While is_step_running, the background thread owns the fields below.
     * is_step_obsolete: the step's schedule was discarded. */
    bool is_step_running, is_step_obsolete;
    struct msg_expired_query query;
    struct arena arena;
    struct msg_expired found;
    enum err err;
    struct why why;
};

/* ---- the schedule ---------------------------------------------------------------------------- */

static struct schedule *schedule_of(const struct group *group)
{
    return &group->node->upkeep->expiry->slots[group->slot];
}

/* Discards the schedule. Keeps only the note of what blocks expiry, so that overdue work is still reported. */
static void schedule_discard(struct expiry *expiry, struct schedule *schedule)
{
    expiry->bytes -= schedule->bytes;
    heap_done(&schedule->due);
    map_free(schedule->items, free);
    free((void *)schedule->scan_after.id.data);
    *schedule = (struct schedule){.blocked = schedule->blocked, .damage_ms = schedule->damage_ms};
}

/* Returns the channel's key in the map, its type and id. The key is stored in `space`. */
static struct bytes key_of(struct channel channel, uint8_t space[static 1 + CHANNEL_ID_MAX_BYTES])
{
    space[0] = channel.type;
    memcpy(space + 1, channel.id.data, channel.id.len);
    return bytes_of(space, 1 + channel.id.len);
}

static void remove_from_heap(struct schedule *schedule, struct scheduled_channel *item)
{
    if (item->is_in_heap)
        heap_remove(&schedule->due, &item->node);
    item->is_in_heap = false;
}

/* Returns about how much memory an item takes, with its share of the map and the heap. */
static uint64_t item_bytes(struct bytes key)
{
    return 128 + 2 * key.len;
}

/* Whether the slot's schedule may take another channel. The slots share buffer_bytes, and each can get a half of its
 * equal part whatever the others use. Channels that are due now get twice the room, so that later ones cannot keep them
 * out. */
static bool has_room(const struct group *group, bool is_due)
{
    const struct node *node = group->node;
    uint64_t max_bytes = node->options.buffer_bytes * (is_due ? 2 : 1);
    return node->upkeep->expiry->bytes < max_bytes || schedule_of(group)->bytes < max_bytes / 2 / node->groups_count;
}

/* Schedules the channel for due->due_ms, but not before earliest_ms. If it is already scheduled earlier, it keeps that
 * time. */
static void schedule_add(struct group *group, const struct msg_due *due, uint64_t earliest_ms, uint64_t expiry_ms)
{
    struct schedule *schedule = schedule_of(group);
    uint8_t space[1 + CHANNEL_ID_MAX_BYTES];
    struct bytes key = key_of(due->channel, space);
    struct scheduled_channel *item = map_find(schedule->items, key);
    uint64_t due_ms = MAX(due->due_ms, earliest_ms);

    /* The channel's ttls are indexed by time of expiry, and the next check reads that index from item->ttl_from_ms on.
     * If `due` reports an earlier expiry, the check must begin there, or it would miss that message. A new item needs
     * no such update, because it begins at 0. */
    if (item != NULL)
        item->ttl_from_ms = MIN(item->ttl_from_ms, due->ttl_from_ms);

    if (due_ms > expiry_ms + AHEAD_MS) {
        schedule->unscheduled_due_ms = MIN(schedule->unscheduled_due_ms, due_ms);
        return;
    }

    if (item == NULL && !has_room(group, /* is_due */ due_ms <= expiry_ms + MSG_AGAIN_MS)) {
        schedule->overflow_due_ms = MIN(schedule->overflow_due_ms, due_ms);
        return;
    }

    if (item == NULL) {
        schedule->bytes += item_bytes(key);
        group->node->upkeep->expiry->bytes += item_bytes(key);
        item = alloc_zero(sizeof(*item) + key.len);
        item->key_len = (uint32_t)key.len;
        memcpy(item->key, key.data, key.len);
        map_put(schedule->items, key, item);
    }

    if (item->is_in_heap && item->node.key <= due_ms) /* the heap key is the due time */
        return;
    remove_from_heap(schedule, item);
    item->is_in_heap = true;
    heap_push(&schedule->due, &item->node, due_ms);
}

/* Frees the item of a channel that a step has checked, unless the channel has a new due time, and so is in the heap
 * again. */
static void free_item_if_unscheduled(struct group *group, struct channel channel)
{
    struct schedule *schedule = schedule_of(group);
    uint8_t space[1 + CHANNEL_ID_MAX_BYTES];
    struct bytes key = key_of(channel, space);
    const struct scheduled_channel *item = map_find(schedule->items, key);
    if (item != NULL && !item->is_in_heap) {
        free(map_remove(schedule->items, key));
        schedule->bytes -= item_bytes(key);
        group->node->upkeep->expiry->bytes -= item_bytes(key);
    }
}

static uint64_t heap_first_ms(const struct heap *heap)
{
    return heap_peek(heap) == NULL ? MSG_NEVER : heap_peek(heap)->key;
}

/* Returns the earliest time at which a channel is due. That includes the channels that only the next scan
 * (unscheduled_due_ms) or the running one (running_scan_due_ms) will find. */
static uint64_t first_due_ms(const struct schedule *schedule)
{
    uint64_t left_out_ms = MIN(schedule->unscheduled_due_ms, schedule->overflow_due_ms);
    return MIN(heap_first_ms(&schedule->due), MIN(left_out_ms, schedule->running_scan_due_ms));
}

/* Callback for msg_take_due: schedules a channel that an applied command has made due earlier. If the channel id is
 * empty, the slot's retention rules have changed, and a scan is requested instead.
 *
 * Does nothing if the slot has no schedule (term 0), because a new schedule begins with a scan of all channels. */
static void on_due_earlier(void *arg, uint32_t slot, const struct msg_due *due)
{
    struct node *node = arg;
    struct expiry *expiry = node->upkeep->expiry;
    struct schedule *schedule = &expiry->slots[slot];
    uint64_t expiry_ms = expiry->expiry_ms;
    if (schedule->term == 0)
        return;

    /* Under new rules, any channel outside the schedule may be due now. Recording that makes begin_scan_if_due start a
     * scan. */
    if (due->channel.id.len > 0)
        schedule_add(&node->groups[slot], due, expiry_ms + MSG_AGAIN_MS, expiry_ms);
    else
        schedule->unscheduled_due_ms = MIN(schedule->unscheduled_due_ms, expiry_ms);
}

/* ---- background thread ----------------------------------------------------------------------- */

/* Drops those commands of a checked channel that need a damaged row and would halt the slot. If there are any, marks
 * the channel as damaged. */
static enum err drop_damaged_commands(const struct group *group, struct msg_expired_channel *item, struct why *why)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < item->commands_count; i++) {
        enum err err = upkeep_check_command(group, &item->commands[i], why);
        if (err == OK)
            item->commands[kept++] = item->commands[i];
        else if (err == ERR_CORRUPT)
            item->is_damaged = true;
        else
            return err;
    }
    item->commands_count = kept;
    return OK;
}

/* Finds the expired messages of the channels in the query, and checks the commands for them. Thread: background */
static void step_run(struct node_background_task *task)
{
    struct expiry *expiry = CONTAINER_OF(task, struct expiry, task);
    struct msg_expired *found = &expiry->found;
    expiry->err = msg_find_expired(task->node->msg, &expiry->query, &expiry->arena, found, &expiry->why);
    for (uint32_t i = 0; expiry->err == OK && i < found->count; i++)
        expiry->err = drop_damaged_commands(&task->node->groups[expiry->query.slot], &found->channels[i], &expiry->why);
}

/* ---- the result of a step -------------------------------------------------------------------- */

/* Whether this node can propose the slot's expiry: it leads the slot, and the slot's rows can be relied on. */
static bool leads_healthy_slot(const struct group *group)
{
    return group->role == RAFT_LEADER && !group->is_undecided && !replica_is_halted(group);
}

/* Proposes a command of a step, and returns whether it was accepted. A refusal pauses the slot for REFUSAL_PAUSE_MS.
 * During the pause this function returns false without trying, so the step's remaining commands are not proposed
 * either. */
static bool propose(struct group *group, const struct command *command)
{
    struct schedule *schedule = schedule_of(group);
    struct node *node = group->node;
    struct raft_pos pos;
    if (node->now_ms < schedule->paused_until_ms)
        return false;

    if (!leads_healthy_slot(group) || route_propose_own(group, command, &pos) != OK) {
        schedule->paused_until_ms = node->now_ms + REFUSAL_PAUSE_MS;
        return false;
    }

    schedule->proposed = pos;
    schedule->proposed_ms = node->now_ms;
    node->upkeep->expiry->proposals_since_wait++;
    return true;
}

static void report_damage(struct group *group)
{
    struct schedule *schedule = schedule_of(group);
    schedule->damage_ms = group->node->now_ms;
    owed_set(&schedule->blocked, group->node->now_ms, "damaged");

    /* While the replica's rows are being replaced by an install, they are incomplete. That is no damage. */
    if (replica_is_complete(group))
        damage_found(group->node, group->slot);
}

/* Proposes the commands that a step has found for one channel, and schedules the channel again. old_due_ms is the time
 * at which it was due. */
static void propose_and_reschedule(struct group *group, const struct msg_expired_channel *checked, uint64_t old_due_ms,
                                   uint64_t expiry_ms)
{
    struct msg_due due = checked->due;

    /* A damaged channel that yields no command is read again only after a pause. */
    if (checked->is_damaged) {
        report_damage(group);
        if (checked->commands_count == 0)
            due.due_ms = expiry_ms + DAMAGE_RETRY_MS;
    }

    /* If a command is refused, the channel keeps its old due time, so that it is still due in the slot's next step. */
    for (uint32_t i = 0; i < checked->commands_count; i++)
        if (!propose(group, &checked->commands[i]))
            due.due_ms = old_due_ms;

    /* Put the channel back into the heap if it is due within AHEAD_MS, and otherwise free its item. If the step has
     * left work undone, due.due_ms can be far in the past. It is raised to old_due_ms, so that the metrics measure the
     * delay from the time for which the channel was scheduled. */
    schedule_add(group, &due, /* earliest_ms */ old_due_ms, expiry_ms);
    free_item_if_unscheduled(group, due.channel);
}

/* After a step of a scan, records after which channel the scan continues, or that it has ended. */
static void advance_scan(struct group *group, const struct msg_expired *found, uint64_t expiry_ms)
{
    struct schedule *schedule = schedule_of(group);
    struct bytes resume_after_id = found->next.id;

    /* If the step has skipped damaged rows, scan again at rescan_ms. A scan begins SCAN_EARLY_MS before the first
     * channel outside the schedule is due. So pretend that such a channel is due SCAN_EARLY_MS after rescan_ms. */
    if (found->has_damage) {
        report_damage(group);
        uint64_t rescan_ms = expiry_ms + DAMAGE_RETRY_MS;
        schedule->unscheduled_due_ms = MIN(schedule->unscheduled_due_ms, rescan_ms + SCAN_EARLY_MS);
    }

    /* Replace the scan's position. Copy the id, because *found is freed at the end of the step. */
    free((void *)schedule->scan_after.id.data);
    schedule->scan_after = (struct channel){0};
    if (resume_after_id.len > 0)
        schedule->scan_after = (struct channel){
            found->next.type, bytes_of(alloc_copy(resume_after_id.data, resume_after_id.len), resume_after_id.len)};
    else
        schedule->running_scan_due_ms = MSG_NEVER; /* no channel is left: the scan has ended */

    schedule->scanned_ms = expiry_ms;
}

/* Acts on the result of a step: proposes its commands, and schedules its channels again. */
static void use_step_result(struct group *group)
{
    struct node *node = group->node;
    struct expiry *expiry = node->upkeep->expiry;
    const struct msg_expired *found = &expiry->found;
    uint64_t expiry_ms = expiry->expiry_ms;

    /* Propose to remove the rows that deleted messages have left in the ttl index. */
    bool are_drops_proposed = true;
    if (found->drops.count > 0)
        are_drops_proposed = propose(group, &(struct command){.kind = COMMAND_DROP_TTLS, .drop_ttls = found->drops});

    /* expiry->query, the input of the step, lists the channels that were due. found->channels begins with the same
     * channels in the same order. Any further channels come from a scan. They had no due time, so they count as due
     * now. */
    for (uint32_t i = 0; i < found->count; i++) {
        bool was_due = i < expiry->query.count;
        uint64_t old_due_ms = was_due ? expiry->query.channels[i].due_ms : expiry_ms;
        propose_and_reschedule(group, &found->channels[i], old_due_ms, expiry_ms);
    }

    /* If the removal of the stale rows could not be proposed, make their channels due now, to try again. */
    for (uint32_t i = 0; !are_drops_proposed && i < found->drops.count; i++)
        schedule_add(group, &(struct msg_due){.channel = found->drops.rows[i].channel}, /* earliest_ms */ expiry_ms,
                     expiry_ms);

    if (expiry->query.scans)
        advance_scan(group, found, expiry_ms);
}

/* Returns whether the error of a step must stop the node. A disk failure always does, and damaged rows never do. Other
 * errors do so only if this node is still the leader of a healthy slot. If it is not, the error can be harmless: its
 * rows may have been replaced by an install while the step read them. */
static bool is_fatal(const struct group *group, enum err err)
{
    if (err == OK || err == ERR_CORRUPT)
        return false;
    return err == ERR_DISK_FAILED || leads_healthy_slot(group);
}

static void step_done(struct node_background_task *task)
{
    struct expiry *expiry = CONTAINER_OF(task, struct expiry, task);
    struct node *node = task->node;
    struct group *group = &node->groups[expiry->query.slot];
    struct schedule *schedule = schedule_of(group);
    expiry->is_step_running = false;

    if (is_fatal(group, expiry->err)) {
        node_fail(node, expiry->err, expiry->why.text);
    } else if (expiry->is_step_obsolete || schedule->term != group->term || !leads_healthy_slot(group)) {
        /* Drop the result: the schedule was discarded during the step, or this node no longer leads a healthy slot. */
        schedule_discard(expiry, schedule);
    } else if (expiry->err == OK) {
        use_step_result(group);
    } else {
        /* ERR_CORRUPT: rows that every step needs, such as the retention rules, are damaged. The step's channels are no
         * longer in the heap, so build a new schedule, after a pause. */
        report_damage(group);
        schedule_discard(expiry, schedule);
        schedule->paused_until_ms = node->now_ms + DAMAGE_RETRY_MS;
    }

    arena_clear(&expiry->arena);
}

static void step_forget(struct node_background_task *task)
{
    CONTAINER_OF(task, struct expiry, task)->is_step_running = false;
}

/* ---- the next step --------------------------------------------------------------------------- */

/* Returns whether the slot waits for the commands of its last step to be applied. */
static bool waits_for_apply(const struct group *group)
{
    const struct schedule *schedule = schedule_of(group);
    return leads_healthy_slot(group) && schedule->term == group->term && group->applied < schedule->proposed.index;
}

/* Moves up to STEP_CHANNELS due channels from the heap into expiry->query, the input of the next step. Their items are
 * not freed: they stay in the map schedule->items while the step runs. */
static void move_due_to_query(struct expiry *expiry, struct schedule *schedule)
{
    struct heap *heap = &schedule->due;
    struct msg_expired_query *query = &expiry->query;
    struct msg_due *channels = arena_alloc(&expiry->arena, MIN(heap->count, STEP_CHANNELS) * sizeof(*channels));
    query->channels = channels;

    while (query->count < STEP_CHANNELS && heap_first_ms(heap) <= query->now_ms) {
        struct scheduled_channel *item = CONTAINER_OF(heap_peek(heap), struct scheduled_channel, node);
        /* item->key is the channel's type in one byte, followed by its id. */
        struct bytes id = arena_copy(&expiry->arena, bytes_of(item->key + 1, item->key_len - 1));
        channels[query->count++] = (struct msg_due){
            .channel = {.type = item->key[0], .id = id}, .due_ms = item->node.key, .ttl_from_ms = item->ttl_from_ms};

        /* The step looks for messages that expire at ttl_from_ms or later, and returns where the next search should
         * begin. schedule_add stores that time only if it is below item->ttl_from_ms. So reset the field to the highest
         * value, or every search would begin at the same old time. */
        item->ttl_from_ms = MSG_NEVER;
        remove_from_heap(schedule, item);
    }
}

/* Gives a new leader an empty schedule. It does not know when its channels are due, so it assumes that some are due
 * now, which makes a scan begin. */
static void schedule_restart(struct expiry *expiry, struct schedule *schedule, raft_term term, uint64_t expiry_ms)
{
    schedule_discard(expiry, schedule);
    schedule->term = term;
    schedule->items = map_new();
    schedule->overflow_due_ms = MSG_NEVER;
    schedule->unscheduled_due_ms = expiry_ms;
    schedule->running_scan_due_ms = MSG_NEVER;
}

/* Begins a scan if none is running, and a channel outside the schedule will soon be due. */
static void begin_scan_if_due(struct schedule *schedule, uint64_t expiry_ms)
{
    bool is_scanning = schedule->running_scan_due_ms != MSG_NEVER;
    if (!is_scanning && MAX(schedule->overflow_due_ms, schedule->scanned_ms + OVERFLOW_PAUSE_MS) <= expiry_ms) {
        schedule->unscheduled_due_ms = MIN(schedule->unscheduled_due_ms, schedule->overflow_due_ms);
        schedule->overflow_due_ms = MSG_NEVER;
    }
    if (is_scanning || schedule->unscheduled_due_ms > expiry_ms + SCAN_EARLY_MS)
        return;

    /* The scan visits all channels, and so computes unscheduled_due_ms afresh from those that it leaves out. The old
     * value is kept until the scan ends, so that the metrics can show if the scan is late. */
    schedule->running_scan_due_ms = schedule->unscheduled_due_ms;
    schedule->unscheduled_due_ms = MSG_NEVER;
}

/* Starts a step for the slot in the background. Returns false if the slot has nothing to do now. */
static bool begin_step(struct group *group)
{
    struct node *node = group->node;
    struct expiry *expiry = node->upkeep->expiry;
    struct schedule *schedule = schedule_of(group);
    uint64_t expiry_ms = expiry->expiry_ms;
    if (!leads_healthy_slot(group) || node->now_ms < schedule->paused_until_ms || waits_for_apply(group))
        return false;

    /* Build a new schedule if there is none, or if it dates from an earlier Raft term. */
    if (schedule->term != group->term)
        schedule_restart(expiry, schedule, group->term, expiry_ms);
    begin_scan_if_due(schedule, expiry_ms);

    bool is_scanning = schedule->running_scan_due_ms != MSG_NEVER;
    if (!is_scanning && heap_first_ms(&schedule->due) > expiry_ms)
        return false;

    /* The step checks the due channels, and during a scan also the next few channels after scan_after. The query gets a
     * copy of scan_after's id, because the schedule may be discarded while the step runs. */
    expiry->query = (struct msg_expired_query){.slot = group->slot,
                                               .now_ms = expiry_ms,
                                               .scans = is_scanning,
                                               .hiding = node_hiding(node),
                                               .spares_by_age = !time_is_confirmed(node)};
    expiry->query.after =
        (struct channel){schedule->scan_after.type, arena_copy(&expiry->arena, schedule->scan_after.id)};
    move_due_to_query(expiry, schedule);

    expiry->is_step_running = true;
    expiry->is_step_obsolete = false;
    background_submit(node, &expiry->task);
    return true;
}

static void discard_slot(struct expiry *expiry, slot_id slot)
{
    schedule_discard(expiry, &expiry->slots[slot]);
    if (expiry->is_step_running && expiry->query.slot == slot)
        expiry->is_step_obsolete = true;
}

/* Reads the time. If it has gone back, discards all schedules: their due times now lie too far ahead, and messages may
 * have timestamps in the future. */
static void update_time(struct node *node)
{
    struct expiry *expiry = node->upkeep->expiry;
    uint64_t expiry_ms = time_of_expiry_ms(node), stamp_ms = node_time_ms(node);
    if (expiry_ms + BACK_MS < expiry->expiry_ms || stamp_ms + BACK_MS < expiry->stamp_ms)
        for (uint32_t i = 0; i < node->groups_count; i++)
            discard_slot(expiry, i);
    expiry->expiry_ms = expiry_ms;
    expiry->stamp_ms = stamp_ms;
}

/* Returns whether the slot waits for commands that it has proposed within the last second. */
static bool waits_for_recent_apply(const struct group *group)
{
    return waits_for_apply(group) && group->node->now_ms - schedule_of(group)->proposed_ms < NODE_SECOND_MS;
}

void expiry_turn(struct node *node)
{
    struct expiry *expiry = node->upkeep->expiry;

    update_time(node);
    msg_take_due(node->msg, on_due_earlier, node);

    if (!expiry->may_have_work || expiry->is_step_running)
        return;
    if (node->is_failed || node->has_begun_drain || !time_is_known(node))
        return;

    /* Limit the commands in flight. current_slot is the slot of the latest step. */
    if (expiry->proposals_since_wait >= PROPOSALS_BEFORE_WAIT) {
        if (waits_for_recent_apply(&node->groups[expiry->current_slot]))
            return;
        expiry->proposals_since_wait = 0;
    }

    /* Start a step for the next slot that has work. If none has, look again in the next turn only if a slot waits for
     * its commands to be applied, because it may have more work then. */
    bool is_any_slot_waiting = false;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        expiry->current_slot = (expiry->current_slot + 1) % node->groups_count;
        struct group *group = &node->groups[expiry->current_slot];
        if (begin_step(group))
            return;
        is_any_slot_waiting |= waits_for_recent_apply(group);
    }
    expiry->may_have_work = is_any_slot_waiting; /* expiry_each_second sets it again */
}

/* Once a second: discards the schedules that this node can no longer carry out, notes what blocks expiry, and lets
 * expiry_turn look for work again. */
void expiry_each_second(struct node *node)
{
    struct expiry *expiry = node->upkeep->expiry;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        struct schedule *schedule = &expiry->slots[i];
        bool is_leader = group->role == RAFT_LEADER;

        if (schedule->term != 0 && (!leads_healthy_slot(group) || schedule->term != group->term))
            discard_slot(expiry, i);

        /* The metrics show why a leader cannot delete expired messages. Set that reason, or clear it (NULL).
         *
         * report_damage also sets a reason, whenever a step reads a damaged row. The read is retried every
         * DAMAGE_RETRY_MS, so a leader clears the reason only if no damage was reported for twice that time. */
        if (is_leader && !leads_healthy_slot(group))
            owed_set(&schedule->blocked, node->now_ms, group->is_undecided ? "undecided" : "damaged");
        else if (!is_leader || node->now_ms - schedule->damage_ms > 2 * DAMAGE_RETRY_MS)
            owed_set(&schedule->blocked, node->now_ms, NULL);
    }

    expiry->may_have_work = true;
}

/* For the metrics: reports how late expiry is in a slot that this node leads, and what it waits for. */
void expiry_offer(const struct group *group, struct node_metrics *ret)
{
    const struct schedule *schedule = schedule_of(group);
    const struct node *node = group->node;
    int32_t slot = (int32_t)group->slot;
    const struct expiry *expiry = node->upkeep->expiry;
    uint64_t expiry_ms = time_of_expiry_ms(node);

    overdue_offer_owed(ret, NODE_WORK_EXPIRY, slot, &schedule->blocked, node->now_ms);

    /* Nothing is deleted by age while the time is not confirmed. That problem has its own alarm. */
    if (!time_is_confirmed(node))
        return;

    /* This node has just become the slot's leader, and knows no due times until the slot's first step. The node runs
     * one step at a time, so the slot may be waiting for another step to end. Report how long that step has run. */
    if (schedule->term != group->term) {
        if (expiry->is_step_running && leads_healthy_slot(group))
            overdue_offer(ret, NODE_WORK_EXPIRY, slot, (int64_t)expiry_ms - (int64_t)expiry->query.now_ms,
                          /* blocked_by */ NULL);
        return;
    }

    /* Report the channel that has been due the longest. Those of a running step are not in the heap, but in its query,
     * with the earliest first. */
    uint64_t due_ms = first_due_ms(schedule);
    if (expiry->is_step_running && expiry->query.slot == group->slot && expiry->query.count > 0)
        due_ms = MIN(due_ms, expiry->query.channels[0].due_ms);
    if (due_ms < expiry_ms)
        overdue_offer(ret, NODE_WORK_EXPIRY, slot, (int64_t)(expiry_ms - due_ms),
                      waits_for_apply(group) ? "not_applied" : NULL);
}

struct expiry *expiry_new(uint32_t slots)
{
    struct expiry *expiry = alloc_zero(sizeof(*expiry));
    expiry->slots = alloc_array(slots, sizeof(*expiry->slots));
    expiry->may_have_work = true;
    expiry->task = (struct node_background_task){
        .worker = NODE_BACKGROUND_CATCHUP, .run = step_run, .done = step_done, .forget = step_forget};
    arena_init(&expiry->arena);
    return expiry;
}

void expiry_free(struct expiry *expiry, uint32_t slots)
{
    for (uint32_t i = 0; i < slots; i++)
        schedule_discard(expiry, &expiry->slots[i]);
    arena_done(&expiry->arena);
    free(expiry->slots);
    free(expiry);
}
