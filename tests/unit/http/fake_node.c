/* SPDX-License-Identifier: Apache-2.0 */
#include "fake_node.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/buf.h"
#include "base/map.h"
#include "certificate/certificate.h"
#include "fake_changes.h"
#include "node/jobs/jobs.h"
#include "node/report.h"
#include "sys/clock.h"
#include "sys/thread.h"
#include "unit.h"
#include "wire/command.h"

struct stored {
    struct msg_message message; /* strings are owned, in the channel's arena */
    uint64_t log_index;
};

struct fake_channel {
    struct channel name;
    struct arena arena;
    struct stored *messages;
    uint64_t count, capacity, deletes;
    struct ranges deleted;
};

/* The channels of a slot, sorted by name. */
struct fake_slot {
    struct fake_channel **channels;
    uint32_t count, capacity;
};

struct fake_record {
    struct msg_delete_record record;
    struct fake_record *next;
};

struct fake_job {
    struct msg_delete_job part; /* of one slot */
    struct fake_job *next;
};

struct node {
    atomic_bool is_slow;
    atomic_uint_fast64_t client_sent_bytes, client_received_bytes;
    struct mutex lock;
    struct cond wake;
    struct thread loop;
    bool ends;
    struct list calls;
    struct map *channels;
    struct fake_slot slots[FAKE_SLOTS];
    struct arena arena;
    struct fake_record *records;  /* newest first */
    struct fake_job *delete_jobs; /* likewise */
    uint64_t log_index, commands, refused_early;
    uint64_t started; /* calls */
    uint64_t listed;  /* channels */
    enum err fails[NODE_CALL_KINDS], slot_fails[FAKE_SLOTS], refuses;
    node_id fail_leader;
    struct outside outside;
    bool has_purged_deletes;
    struct consumer_state consumer; /* without a name: none */
    uint32_t delay_ms;
    raft_index follower_applied;
    _Atomic uint64_t pending_deletes;
    raft_index proven_applied; /* as a NODE_CALL_REPLICAS call has recorded it */
    bool is_follower_silent;
    uint32_t slots_full, slots_replaying;
    atomic_uint_fast64_t published_applied;
    node_listener *on_notification;
    void *on_notification_arg;
    node_id slot_leader;  /* counter of every slot */
    atomic_bool is_stale; /* node_is_current returns false */
    node_id elsewhere;    /* node that reads for this one; 0: none */
    struct jobs *jobs;
    uint32_t job_looks;
    uint32_t delete_parts; /* 0: deletes are not cut */
    bool forgets, holds, is_cut_off;
    uint32_t held;
    struct cond released;
};

static struct bytes key_of(struct channel channel, uint8_t text[CHANNEL_ID_MAX_BYTES + 1])
{
    text[0] = channel.type;
    memcpy(text + 1, channel.id.data, channel.id.len);
    return bytes_of(text, channel.id.len + 1);
}

static struct fake_channel *find(struct node *node, struct channel channel)
{
    uint8_t text[CHANNEL_ID_MAX_BYTES + 1];
    return map_find(node->channels, key_of(channel, text));
}

static int compare_names(struct channel a, struct channel b)
{
    if (a.type != b.type)
        return a.type < b.type ? -1 : 1;
    return bytes_compare(a.id, b.id);
}

/* Returns the position of the slot's first channel that does not sort before `name`. */
static uint32_t position_of(const struct fake_slot *slot, struct channel name)
{
    uint32_t low = 0, high = slot->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (compare_names(slot->channels[middle]->name, name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void add_to_slot(struct fake_slot *slot, struct fake_channel *channel)
{
    uint32_t at = position_of(slot, channel->name);
    slot->channels = alloc_grow(slot->channels, slot->count, &slot->capacity, sizeof(*slot->channels));
    memmove(&slot->channels[at + 1], &slot->channels[at], (slot->count - at) * sizeof(*slot->channels));
    slot->channels[at] = channel;
    slot->count++;
}

static struct fake_channel *get_or_make(struct node *node, struct channel channel)
{
    uint8_t text[CHANNEL_ID_MAX_BYTES + 1];
    struct fake_channel *found = find(node, channel);
    if (found != NULL)
        return found;
    found = alloc_zero(sizeof(*found));
    arena_init(&found->arena);
    ranges_init(&found->deleted);
    found->name = (struct channel){channel.type, arena_copy(&node->arena, channel.id)};
    map_put(node->channels, key_of(channel, text), found);
    add_to_slot(&node->slots[channel_slot(channel, FAKE_SLOTS)], found);
    return found;
}

static uint64_t count_deleted(const struct fake_channel *channel)
{
    uint64_t ret = 0;
    for (uint64_t seq = 1; seq <= channel->count; seq++)
        ret += ranges_has(&channel->deleted, seq);
    return ret;
}

static uint64_t first_seq(const struct fake_channel *channel)
{
    for (uint64_t seq = 1; seq <= channel->count; seq++)
        if (!ranges_has(&channel->deleted, seq))
            return seq;
    return 0;
}

/* ---- commands --------------------------------------------------------------------------------- */
static struct stored *find_client_msg_no(struct fake_channel *channel, const struct message_body *message)
{
    for (uint64_t i = 0; i < channel->count; i++) {
        const struct msg_message *stored = &channel->messages[i].message;
        if (bytes_is_equal(stored->body.client_msg_no, message->client_msg_no) &&
            bytes_is_equal(stored->body.from_uid, message->from_uid))
            return &channel->messages[i];
    }
    return NULL;
}

static void append_one(struct node *node, struct fake_channel *channel, const struct message_body *from, uint32_t slot,
                       uint32_t position, struct msg_append_result *ret)
{
    struct stored *same = from->client_msg_no.len == 0 ? NULL : find_client_msg_no(channel, from);
    if (same == NULL) {
        if (channel->count == channel->capacity) {
            channel->capacity = channel->capacity * 2 + 16;
            channel->messages = alloc_resize(channel->messages, channel->capacity, sizeof(*channel->messages));
        }
        same = &channel->messages[channel->count++];
        *same = (struct stored){.message = {.seq = channel->count,
                                            .message_id = message_id_of(slot, node->log_index, position),
                                            .timestamp_ms = clock_wall_ms(),
                                            .body.from_uid = arena_copy(&channel->arena, from->from_uid),
                                            .body.client_msg_no = arena_copy(&channel->arena, from->client_msg_no),
                                            .body.payload = arena_copy(&channel->arena, from->payload),
                                            .body.payload_encoding = from->payload_encoding},
                                .log_index = node->log_index};
    } else if (!bytes_is_equal(same->message.body.payload, from->payload)) {
        ret->err = ERR_CLIENT_MSG_NO_REUSED;
        return;
    } else {
        ret->duplicate = true;
        ret->deleted = ranges_has(&channel->deleted, same->message.seq);
    }
    ret->seq = same->message.seq;
    ret->message_id = same->message.message_id;
    ret->timestamp_ms = same->message.timestamp_ms;
    ret->log_index = same->log_index;
    ret->last_seq = channel->count;
}

static void append_part(struct node *node, const struct command_part *part, uint32_t slot, struct msg_result *result)
{
    struct fake_channel *channel = get_or_make(node, part->channel);
    bool holds = (!part->has_expected_last_seq || part->expected_last_seq == channel->count) &&
                 (!part->has_expected_delete_version || part->expected_delete_version == channel->deletes);
    for (uint32_t i = 0; i < part->messages_count; i++) {
        struct msg_append_result *ret = &result->appends[result->appends_count];
        memset(ret, 0, sizeof(*ret));
        ret->last_seq = channel->count;
        if (holds)
            append_one(node, channel, &part->messages[i], slot, result->appends_count, ret);
        else
            ret->err = ERR_SEQ_MISMATCH;
        result->appends_count++;
    }
}

static void fill_deleted(struct fake_channel *channel, const struct range *ranges, uint32_t count, struct arena *arena,
                         struct msg_delete_result *ret)
{
    memset(ret, 0, sizeof(*ret));
    ret->logged = count > 0;
    ret->ranges = (const struct range *)(const void *)arena_copy(arena, bytes_of(ranges, count * sizeof(*ranges))).data;
    ret->ranges_count = count;
    ret->last_seq = channel == NULL ? 0 : channel->count;
    ret->deleted_at_ms = clock_wall_ms();
    if (count == 0) {
        ret->first_seq = channel == NULL ? 0 : first_seq(channel);
        return;
    }
    ret->start_seq = ranges[0].start;
    ret->end_seq = ranges[count - 1].end;
    for (uint32_t i = 0; i < count; i++) {
        for (uint64_t seq = ranges[i].start; seq <= ranges[i].end; seq++)
            if (ranges_has(&channel->deleted, seq))
                ret->already_deleted++;
            else
                ret->deleted_count++;
    }
    ret->first_seq = first_seq(channel);
}

static void delete_(struct node *node, struct command_delete *command, uint16_t flags, uint32_t slot,
                    struct msg_result *result)
{
    if (node->delete_parts > 0) {
        command->ranges_count = 1;
        if (--node->delete_parts == 0)
            node->fails[NODE_CALL_COMMAND] = ERR_QUEUE_FULL;
    }
    struct fake_channel *channel = get_or_make(node, command->channel);
    struct range *last = (struct range *)&command->ranges[command->ranges_count - 1];
    if ((flags & COMMAND_CLAMP) != 0 && last->start <= channel->count)
        last->end = MIN(last->end, channel->count);
    for (uint32_t i = 0; i < command->ranges_count; i++) {
        if (command->ranges[i].end > channel->count || node->forgets) {
            result->deleted.err = (flags & COMMAND_CLAMP) != 0 ? OK : ERR_END_BEYOND_LAST;
            return;
        }
    }
    fill_deleted(channel, command->ranges, command->ranges_count, &result->arena, &result->deleted);
    for (uint32_t i = 0; i < command->ranges_count; i++)
        ranges_add(&channel->deleted, command->ranges[i].start, command->ranges[i].end);
    channel->deletes++;
    result->deleted.first_seq = first_seq(channel);
    struct fake_record *record = arena_zero(&node->arena, sizeof(*record));
    struct msg_delete_record *to = &record->record;
    to->slot = slot;
    to->log_index = node->log_index;
    to->deleted_at_ms = result->deleted.deleted_at_ms;
    to->channel = channel->name;
    to->ranges = (const struct range *)(const void *)arena_copy(
                     &node->arena, bytes_of(command->ranges, command->ranges_count * sizeof(struct range)))
                     .data;
    to->ranges_count = command->ranges_count;
    to->deleted_count = result->deleted.deleted_count;
    to->already_deleted = result->deleted.already_deleted;
    to->origin.operator_name = arena_copy(&node->arena, command->origin.operator_name);
    to->origin.reason = arena_copy(&node->arena, command->origin.reason);
    to->origin.request_id = arena_copy(&node->arena, command->origin.request_id);
    record->next = node->records;
    node->records = record;
}

/* The job deletes nothing: it stays as it is until it is cancelled. */
static void delete_job(struct node *node, const struct command_delete_job *command, uint32_t slot)
{
    for (struct fake_job *at = node->delete_jobs; at != NULL; at = at->next) {
        struct msg_delete_job *part = &at->part;
        if (command->step == DELETE_JOB_CANCEL && part->slot == slot && bytes_is_equal(part->job, command->job)) {
            part->state = 2;
            part->ended_ms = clock_wall_ms();
            selection_withhold(&part->selection);
            part->blocks = false;
        } else if (command->step == DELETE_JOB_UNBLOCK && part->slot == slot &&
                   bytes_is_equal(part->selection.from_uid, command->selection.from_uid)) {
            part->blocks = false;
        }
    }
    if (command->step != DELETE_JOB_BEGIN)
        return;
    struct fake_job *job = arena_zero(&node->arena, sizeof(*job));
    job->part =
        (struct msg_delete_job){.slot = slot,
                                .log_index = node->log_index,
                                .job = arena_copy(&node->arena, command->job),
                                .selection.from_uid = arena_copy(&node->arena, command->selection.from_uid),
                                .blocks = command->blocks,
                                .erases = command->erases,
                                .origin.operator_name = arena_copy(&node->arena, command->origin.operator_name),
                                .origin.reason = arena_copy(&node->arena, command->origin.reason),
                                .selection.before_ms = command->selection.before_ms,
                                .selection.channel_type = command->selection.channel_type,
                                .selection.channel_prefix = arena_copy(&node->arena, command->selection.channel_prefix),
                                .began_ms = clock_wall_ms()};
    job->next = node->delete_jobs;
    node->delete_jobs = job;
}

static void apply(struct node *node, struct node_call *call)
{
    struct arena arena;
    struct command command;
    arena_init(&arena);
    enum err err = command_decode(blob_bytes(call->command), &arena, &command, &call->why);
    assert(err == OK);
    node->log_index++;
    node->commands++;
    struct msg_result *result = msg_result_new(command.kind);
    result->slot = call->slot;
    result->log_index = node->log_index;
    if (command.kind == COMMAND_APPEND) {
        uint32_t count = 0;
        for (uint32_t i = 0; i < command.append.parts_count; i++)
            count += command.append.parts[i].messages_count;
        result->appends = arena_alloc(&result->arena, count * sizeof(*result->appends));
        for (uint32_t i = 0; i < command.append.parts_count; i++)
            append_part(node, &command.append.parts[i], call->slot, result);
        assert(result->appends_count == count);
    } else if (command.kind == COMMAND_DELETE) {
        delete_(node, &command.delete_, command.flags, call->slot, result);
    } else if (command.kind == COMMAND_DELETE_JOB) {
        delete_job(node, &command.delete_job, call->slot);
    }
    result->has_set_rules = command.kind == COMMAND_RULES;
    call->result = result;
    arena_done(&arena);
}

/* ---- calls ------------------------------------------------------------------------------------ */
/* Answers of admin requests: node 1 is this one, node 2 the follower, if there is one. */
static struct node_admin *new_admin(struct node *node, const struct node_call *call)
{
    struct node_admin *admin = alloc_zero(sizeof(*admin));
    admin->items_count = node->follower_applied == 0 ? 1 : 2;
    for (uint32_t i = 0; i < admin->items_count; i++) {
        struct node_admin_item *item = &admin->items[i];
        item->node = i + 1;
        item->applied = i == 0 ? node->log_index : node->follower_applied;
        item->is_silent = i == 1 && node->is_follower_silent;
        item->first_before = 1;
        item->first_after = call->kind != NODE_CALL_COMPACT || call->compact.through_index == 0
                                ? item->applied
                                : call->compact.through_index;
        if (i == 1 && call->kind == NODE_CALL_COMPACT)
            snprintf(item->skipped_reason, sizeof(item->skipped_reason), "transfer");
    }
    if (call->kind == NODE_CALL_REPLICAS)
        node->proven_applied = admin->items[admin->items_count - 1].applied;
    admin->floor_before = 1;
    bool force_floor = call->kind == NODE_CALL_COLLECT && call->collect.force_floor;
    admin->floor_after = force_floor ? node->log_index : 1;
    admin->removed = force_floor;
    admin->held_by_count = !force_floor && node->follower_applied != 0;
    admin->held_by[0] = 2;
    admin->has_slot = call->kind == NODE_CALL_SLOT;
    admin->slot = (struct node_slot){.slot = call->slot,
                                     .leader = node->slot_leader,
                                     .replicas_count = 1,
                                     .replicas = {{.node = 7, .state = NODE_DOWN, .lag = 77}}};
    return admin;
}

/* Another node, which has one job and starts one when requested. */
static struct blob *answer_of_owner(const struct node_call *call)
{
    struct node_job_item item = {.result = "ok", .family = "messages", .before_bytes = 10, .after_bytes = 5};
    struct node_job job = {.id = "3-1-1",
                           .kind = NODE_JOB_COMPACTION,
                           .state = NODE_JOB_RUNNING,
                           .slot = -1,
                           .progress = NODE_JOB_PROGRESS_MAX / 4,
                           .created_ms = 1000,
                           .started_ms = 2000,
                           .items = &item,
                           .items_count = 1};
    struct bytes question = blob_bytes(call->command);
    struct buf out = BUF_INIT;
    if (question.data[0] == NODE_QUESTION_CANCEL)
        job.state = NODE_JOB_CANCELLED;
    if (question.data[0] == NODE_QUESTION_REPORT)
        node_report_encode(&out, &(struct node_report){.jobs = &job, .jobs_count = 1});
    else if (question.data[0] == NODE_QUESTION_GET || question.data[0] == NODE_QUESTION_CANCEL)
        jobs_encode(&out, &job);
    else
        buf_append_string(&out, job.id);
    struct blob *ret = blob_copy(buf_bytes(&out));
    buf_done(&out);
    return ret;
}

static void answer(struct node *node, struct node_call *call)
{
    mutex_lock(&node->lock);
    uint32_t delay_ms = node->delay_ms;
    mutex_unlock(&node->lock);
    if (delay_ms > 0)
        usleep(delay_ms * 1000);
    mutex_lock(&node->lock);
    call->err = node->fails[call->kind] != OK ? node->fails[call->kind] : node->slot_fails[call->slot];
    call->leader = 1;
    if (call->err != OK) {
        call->leader = node->fail_leader;
        why_set(&call->why, call->err, "told to fail");
    } else if (call->kind == NODE_CALL_COMMAND) {
        apply(node, call);
    } else if (call->kind == NODE_CALL_READ && node->is_cut_off && call->read.consistency != NODE_LOCAL) {
        call->err = why_set(&call->why, ERR_NO_LEADER, "this node is cut off");
    } else if (call->kind == NODE_CALL_READ && node->elsewhere != 0 &&
               (call->read.consistency == NODE_LOCAL || call->read.queries_count == 0)) {
        call->err = why_set(&call->why, ERR_UNREADY, "this replica is being brought up to date");
    } else if (call->kind == NODE_CALL_READ && call->read.min_index > node->log_index) {
        call->err = why_set(&call->why, ERR_TOO_STALE, "'min_index' %llu is ahead of %llu",
                            (unsigned long long)call->read.min_index, (unsigned long long)node->log_index);
    } else if (call->kind == NODE_CALL_MEMBER || call->kind == NODE_CALL_PLACEMENT) {
        call->answer = fake_placement();
    } else if (call->kind == NODE_CALL_QUESTION) {
        call->answer = answer_of_owner(call);
    } else if (call->kind != NODE_CALL_READ && call->kind != NODE_CALL_TRANSFER && call->kind != NODE_CALL_FULL_SYNC) {
        call->admin = new_admin(node, call);
    }
    call->applied_index = node->log_index;
    call->served_by = 1;
    if (call->kind == NODE_CALL_READ && call->err == OK && node->elsewhere != 0) {
        call->answer = blob_copy(bytes_of_string("read elsewhere"));
        call->served_by = node->elsewhere;
    }
    blob_unref(call->command);
    call->command = NULL;
    atomic_store(&node->published_applied, node->log_index);
    mutex_unlock(&node->lock);
    fake_node_end_call(call);
    mutex_lock(&node->lock);
    struct node_notification notifications[FAKE_SLOTS];
    for (uint32_t i = 0; i < FAKE_SLOTS; i++)
        notifications[i] = (struct node_notification){.slot = i, .through = atomic_load(&node->published_applied)};
    if (node->on_notification != NULL)
        node->on_notification(node->on_notification_arg, notifications, FAKE_SLOTS);
    mutex_unlock(&node->lock);
}

static void run_loop(void *arg)
{
    struct node *node = arg;
    mutex_lock(&node->lock);
    while (!node->ends) {
        struct list *item = list_first(&node->calls);
        if (item == NULL) {
            cond_wait(&node->wake, &node->lock);
            continue;
        }
        list_remove(item);
        mutex_unlock(&node->lock);
        answer(node, CONTAINER_OF(item, struct node_call, priv.link));
        mutex_lock(&node->lock);
    }
    mutex_unlock(&node->lock);
}

enum err node_call_start(struct node *node, struct node_call *call, struct why *why)
{
    mutex_lock(&node->lock);
    enum err err = call->is_abandoned != NULL && call->is_abandoned(call->arg) ? ERR_BAD_REQUEST : node->refuses;
    if (err == OK) {
        list_init(&call->priv.link);
        list_append(&node->calls, &call->priv.link);
        cond_signal(&node->wake);
        node->started++;
    }
    mutex_unlock(&node->lock);
    if (err != OK) {
        blob_unref(call->command);
        call->command = NULL;
        return why_set(why, err, "told to refuse");
    }
    return OK;
}

bool node_refuses_command(struct node *node)
{
    mutex_lock(&node->lock);
    bool refuses = node->refuses == ERR_QUEUE_FULL;
    node->refused_early += refuses;
    mutex_unlock(&node->lock);
    return refuses;
}

/* ---- reads ------------------------------------------------------------------------------------- */
static struct msg_message copy_message(const struct msg_message *from, struct arena *arena)
{
    struct msg_message ret = *from;
    ret.body.from_uid = arena_copy(arena, from->body.from_uid);
    ret.body.client_msg_no = arena_copy(arena, from->body.client_msg_no);
    ret.body.payload = arena_copy(arena, from->body.payload);
    return ret;
}

static bool in_time(const struct msg_page_query *query, const struct msg_message *message)
{
    return (query->since_ms == 0 || message->timestamp_ms >= query->since_ms) &&
           (query->until_ms == 0 || message->timestamp_ms < query->until_ms);
}

static void fill_page(struct fake_channel *channel, const struct msg_page_query *query, struct arena *arena,
                      struct msg_page *ret)
{
    uint64_t from = query->from_seq == 0 ? 1 : query->from_seq;
    uint64_t to = query->to_seq == 0 || query->to_seq > channel->count ? channel->count : query->to_seq;
    struct msg_message *messages = arena_alloc(arena, (query->limit + 1) * sizeof(*messages));
    struct ranges holes;
    ranges_init(&holes);
    if (query->newest) {
        uint64_t seen = 0;
        from = to + 1;
        while (from > 1 && seen < query->limit)
            seen += !ranges_has(&channel->deleted, --from);
        for (uint64_t below = from; below > 1 && ret->next_seq == 0;)
            if (!ranges_has(&channel->deleted, --below))
                ret->next_seq = below;
        ret->more = ret->next_seq != 0;
    }
    uint64_t seq = query->descending ? to : from, bytes = 0;
    while (seq >= from && seq <= to && seq > 0) {
        if (ranges_has(&channel->deleted, seq)) {
            ranges_add(&holes, seq, seq);
        } else if (in_time(query, &channel->messages[seq - 1].message)) {
            if (ret->messages_count == query->limit || (query->max_bytes != 0 && bytes >= query->max_bytes)) {
                ret->more = true;
                ret->next_seq = seq;
                break;
            }
            bytes += channel->messages[seq - 1].message.body.payload.len;
            messages[ret->messages_count++] = copy_message(&channel->messages[seq - 1].message, arena);
        }
        seq = query->descending ? seq - 1 : seq + 1;
    }
    ret->messages = messages;
    ret->deleted =
        (const struct range *)(const void *)arena_copy(arena, bytes_of(holes.items, holes.count * sizeof(*holes.items)))
            .data;
    ret->deleted_count = (uint32_t)holes.count;
    ranges_done(&holes);
}

static enum err get_page(struct node *node, const struct msg_page_query *query, struct arena *arena,
                         struct msg_page *ret, struct why *why)
{
    (void)why;
    memset(ret, 0, sizeof(*ret));
    mutex_lock(&node->lock);
    struct fake_channel *channel = find(node, query->channel);
    ret->applied_index = node->log_index;
    if (channel != NULL) {
        ret->last_seq = channel->count;
        ret->first_seq = first_seq(channel);
        fill_page(channel, query, arena, ret);
    }
    mutex_unlock(&node->lock);
    return OK;
}

static enum err get_message(struct node *node, struct channel name, uint64_t seq, struct arena *arena,
                            struct msg_message *ret, uint64_t *ret_delete_index, uint64_t *ret_applied_index,
                            struct why *why)
{
    enum err err = OK;
    mutex_lock(&node->lock);
    struct fake_channel *channel = find(node, name);
    *ret_applied_index = node->log_index;
    if (channel == NULL || seq > channel->count) {
        err = why_set(why, ERR_SEQ_NOT_FOUND, "there is no message %llu", (unsigned long long)seq);
    } else if (ranges_has(&channel->deleted, seq)) {
        err = why_set(why, ERR_SEQ_DELETED, "message %llu was deleted", (unsigned long long)seq);
        for (struct fake_record *record = node->records; record != NULL; record = record->next) {
            if (!channel_is_equal(record->record.channel, name))
                continue;
            for (uint32_t i = 0; i < record->record.ranges_count; i++)
                if (record->record.ranges[i].start <= seq && record->record.ranges[i].end >= seq)
                    *ret_delete_index = record->record.log_index;
        }
    } else {
        *ret = copy_message(&channel->messages[seq - 1].message, arena);
    }
    mutex_unlock(&node->lock);
    return err;
}

static enum err get_seqs(struct node *node, struct channel name, const uint64_t *seqs, uint32_t seqs_count,
                         struct arena *arena, struct msg_page *ret, struct why *why)
{
    struct msg_message *messages = arena_alloc(arena, seqs_count * sizeof(*messages));
    struct msg_page_query query = {.channel = name, .limit = 1, .from_seq = 1, .to_seq = 1};
    enum err err = get_page(node, &query, arena, ret, why);
    if (err != OK)
        return err;
    ret->messages_count = ret->deleted_count = 0;
    for (uint32_t i = 0; i < seqs_count; i++) {
        uint64_t delete_index, applied_index;
        if (get_message(node, name, seqs[i], arena, &messages[ret->messages_count], &delete_index, &applied_index,
                        NULL) == OK)
            ret->messages_count++;
    }
    ret->messages = messages;
    ret->more = false;
    ret->next_seq = 0;
    return OK;
}

static enum err page_of_client_msg_no(struct node *node, struct channel name, struct bytes client_msg_no,
                                      struct bytes from_uid, struct arena *arena, struct msg_page *ret, struct why *why)
{
    struct message_body key = {.client_msg_no = client_msg_no, .from_uid = from_uid};
    uint64_t seq = 0;
    mutex_lock(&node->lock);
    struct fake_channel *channel = find(node, name);
    struct stored *found = channel == NULL ? NULL : find_client_msg_no(channel, &key);
    if (found != NULL)
        seq = found->message.seq;
    mutex_unlock(&node->lock);
    return get_seqs(node, name, &seq, seq == 0 ? 0 : 1, arena, ret, why);
}

static void fill_channel(struct node *node, struct fake_channel *channel, struct arena *arena, struct msg_channel *ret)
{
    memset(ret, 0, sizeof(*ret));
    ret->applied_index = node->log_index;
    if (channel == NULL)
        return;
    ret->channel = (struct channel){channel->name.type, arena_copy(arena, channel->name.id)};
    ret->slot = channel_slot(channel->name, FAKE_SLOTS);
    ret->first_seq = first_seq(channel);
    ret->last_seq = channel->count;
    ret->deleted_count = count_deleted(channel);
    ret->message_count = channel->count - ret->deleted_count;
    ret->delete_version = channel->deletes;
}

static enum err get_channel(struct node *node, struct channel name, struct arena *arena, struct msg_channel *ret,
                            struct why *why)
{
    (void)why;
    mutex_lock(&node->lock);
    fill_channel(node, find(node, name), arena, ret);
    mutex_unlock(&node->lock);
    return OK;
}

static bool is_wanted(const struct msg_channels_query *query, const struct fake_channel *channel)
{
    return (query->type < 0 || channel->name.type == query->type) &&
           bytes_has_prefix(channel->name.id, query->prefix) &&
           (query->after.id.len == 0 || compare_names(channel->name, query->after) > 0);
}

static enum err list_channels(struct node *node, const struct msg_channels_query *query, struct arena *arena,
                              struct msg_channels *ret, struct why *why)
{
    (void)why;
    memset(ret, 0, sizeof(*ret));
    mutex_lock(&node->lock);
    const struct fake_slot *slot = &node->slots[query->slot];
    struct msg_channel *found = arena_alloc(arena, (MIN(slot->count, query->limit) + 1) * sizeof(*found));
    for (uint32_t i = query->after.id.len == 0 ? 0 : position_of(slot, query->after); i < slot->count; i++) {
        if (!is_wanted(query, slot->channels[i]))
            continue;
        ret->more = ret->count == query->limit;
        if (ret->more)
            break;
        fill_channel(node, slot->channels[i], arena, &found[ret->count++]);
    }
    node->listed += ret->count;
    mutex_unlock(&node->lock);
    ret->channels = found;
    return OK;
}

void fake_node_add_channel(struct node *node, struct channel channel)
{
    mutex_lock(&node->lock);
    get_or_make(node, channel);
    mutex_unlock(&node->lock);
}

uint64_t fake_node_take_listed(struct node *node)
{
    mutex_lock(&node->lock);
    uint64_t ret = node->listed;
    node->listed = 0;
    mutex_unlock(&node->lock);
    return ret;
}

static enum err list_deletes(struct node *node, const struct msg_deletes_query *query, struct arena *arena,
                             struct msg_deletes *ret, struct why *why)
{
    (void)why;
    uint32_t count = 0, skip;
    memset(ret, 0, sizeof(*ret));
    mutex_lock(&node->lock);
    for (struct fake_record *record = node->records; record != NULL; record = record->next)
        count++;
    struct msg_delete_record *found = arena_alloc(arena, (count + 1) * sizeof(*found));
    skip = count;
    for (struct fake_record *record = node->records; record != NULL; record = record->next) {
        const struct msg_delete_record *from = &record->record;
        if (from->slot == query->slot && from->log_index > query->since_index &&
            (query->channel == NULL || channel_is_equal(*query->channel, from->channel)) &&
            (query->reason.len == 0 || bytes_is_equal(query->reason, from->origin.reason)))
            found[--skip] = *from;
    }
    ret->applied_index = node->log_index;
    mutex_unlock(&node->lock);
    ret->records = found + skip;
    ret->count = count - skip;
    ret->more = ret->count > query->limit;
    if (ret->more)
        ret->count = query->limit;
    return OK;
}

static enum err get_delete(struct node *node, uint32_t slot, uint64_t log_index, struct arena *arena,
                           struct msg_delete_record *ret, struct why *why)
{
    (void)arena;
    enum err err = why_set(why, ERR_NOT_FOUND, "there is no delete with this id");
    mutex_lock(&node->lock);
    for (struct fake_record *record = node->records; record != NULL; record = record->next) {
        if (record->record.slot == slot && record->record.log_index == log_index) {
            *ret = record->record;
            err = OK;
        }
    }
    mutex_unlock(&node->lock);
    return err;
}

static enum err resolve(struct fake_channel *channel, const struct msg_delete_request *request, struct ranges *ranges,
                        struct why *why)
{
    uint64_t last = channel == NULL ? 0 : channel->count, end = 0;
    if (request->form == MSG_DELETE_RANGES) {
        for (uint32_t i = 0; i < request->ranges_count; i++) {
            struct range range = request->ranges[i];
            if (range.end > last && !request->clamp)
                return why_set(why, ERR_END_BEYOND_LAST, "the last message is %llu", (unsigned long long)last);
            range.end = range.end > last ? last : range.end;
            if (range.start <= range.end)
                ranges_add(ranges, range.start, range.end);
        }
        return OK;
    }
    if (request->form == MSG_DELETE_KEEP)
        end = last > request->keep ? last - request->keep : 0;
    else
        while (end < last && channel->messages[end].message.timestamp_ms < request->before_ms)
            end++;
    if (end > 0)
        ranges_add(ranges, 1, end);
    return OK;
}

static enum err preview_delete(struct node *node, const struct msg_delete_request *request, struct arena *arena,
                               struct msg_delete_result *ret, uint64_t *ret_applied_index, struct why *why)
{
    struct ranges ranges;
    ranges_init(&ranges);
    mutex_lock(&node->lock);
    struct fake_channel *channel = find(node, request->channel);
    enum err err = resolve(channel, request, &ranges, why);
    if (err == OK)
        fill_deleted(channel, ranges.items, (uint32_t)ranges.count, arena, ret);
    *ret_applied_index = node->log_index;
    mutex_unlock(&node->lock);
    ranges_done(&ranges);
    return err;
}

/* ---- metrics --------------------------------------------------------------------------------- */
void node_get_cluster(struct node *node, struct node_cluster *ret)
{
    memset(ret, 0, sizeof(*ret));
    mutex_lock(&node->lock);
    snprintf(ret->cluster_id, sizeof(ret->cluster_id), "fake");
    ret->self = 1;
    ret->slots_total = FAKE_SLOTS;
    ret->slots_with_leader = FAKE_SLOTS;
    ret->slots_full = node->slots_full;
    ret->slots_replaying = node->slots_replaying;
    ret->revision = 3; /* as in fake_placement */
    ret->peers_count = node->follower_applied == 0 ? 1 : 2;
    for (uint32_t i = 0; i < ret->peers_count; i++) {
        struct node_peer *peer = &ret->peers[i];
        peer->id = i + 1;
        peer->self = i == 0;
        peer->up = true;
        snprintf(peer->http_address, sizeof(peer->http_address), "127.0.0.1:%u", 7000 + i + 1);
        peer->slots = FAKE_SLOTS;
    }
    mutex_unlock(&node->lock);
}

uint64_t node_lag_threshold(const struct node *node)
{
    (void)node;
    return 1000;
}

uint64_t node_kept_from_ms(const struct node *node)
{
    (void)node;
    return 0;
}

uint32_t node_slot_count(const struct node *node)
{
    (void)node;
    return FAKE_SLOTS;
}

uint32_t node_feature_level(const struct node *node)
{
    (void)node;
    return 4;
}

bool node_level_is_reached(const struct node *node, uint32_t level)
{
    return level <= node_feature_level(node);
}

void node_count_traffic(struct node *node, uint64_t sent_bytes, uint64_t received_bytes)
{
    node->client_sent_bytes += sent_bytes;
    node->client_received_bytes += received_bytes;
}

bool node_is_avoided(const struct node *node)
{
    (void)node;
    return false;
}

const char *node_cause_slug(enum node_cause cause)
{
    static const char *const slugs[NODE_CAUSES] = {"a", "b", "c", "d", "e", "f", "g", "h"};
    return slugs[cause];
}

node_id node_self(const struct node *node)
{
    (void)node;
    return 1;
}

/* Made at the first call; never freed. */
const struct certificate_key *node_key(const struct node *node)
{
    static struct certificate_key *key;
    (void)node;
    if (key == NULL) {
        char path[4096];
        char *folder = unit_temp_dir();
        snprintf(path, sizeof(path), "%s/key", folder);
        enum err err = certificate_key_open(path, &key, NULL);
        assert(err == OK);
        free(folder);
    }
    return key;
}

uint64_t node_time_ms(const struct node *node)
{
    (void)node;
    return clock_wall_ms();
}

uint64_t node_trusted_ms(const struct node *node)
{
    return node_time_ms(node);
}

struct hiding node_hiding(const struct node *node)
{
    return (struct hiding){.now_ms = node_time_ms(node)};
}

uint64_t node_ago_ms(const struct node *node, uint64_t age_ms)
{
    return node_time_ms(node) - age_ms;
}

bool node_try_get_slot(struct node *node, uint32_t slot, struct node_slot *ret)
{
    memset(ret, 0, sizeof(*ret));
    mutex_lock(&node->lock);
    ret->slot = slot;
    ret->leader = node->slot_leader;
    ret->applied_index = ret->commit_index = ret->last_index = node->log_index;
    ret->digest_index = node->log_index;
    ret->has_counts = !node->holds;
    if (node->holds)
        ret->digest_index++; /* the store may be ahead of the node's view of the slot */
    ret->voters[0] = 1;
    ret->voters[1] = 2; /* except in slot 3 */
    ret->voters_count = node->follower_applied == 0 || slot == 3 ? 1 : 2;
    ret->replicas_count = node->follower_applied == 0 ? 1 : 2;
    ret->replicas[0] =
        (struct node_replica){.node = 1, .leader = true, .state = NODE_REPLICATE, .applied_index = node->log_index};
    ret->replicas[1] =
        (struct node_replica){.node = 2, .state = NODE_REPLICATE, .applied_index = node->follower_applied};
    if (node->pending_deletes > 0) {
        ret->delete_log_count = node->pending_deletes;
        ret->replicas[ret->replicas_count++] = (struct node_replica){.node = 3, .state = NODE_DOWN};
    }
    mutex_unlock(&node->lock);
    return slot < FAKE_SLOTS;
}

/* Moves every second slot to node 2, if there is one. */
void node_plan_leaders(struct node *node, struct arena *arena, struct node_leader_plan *ret)
{
    *ret =
        (struct node_leader_plan){.nodes_count = 1, .nodes = {{.node = 1, .before = FAKE_SLOTS, .after = FAKE_SLOTS}}};
    mutex_lock(&node->lock);
    if (node->follower_applied != 0) {
        ret->nodes[ret->nodes_count++] = (struct node_leader_count){.node = 2};
        ret->moves = arena_alloc(arena, FAKE_SLOTS * sizeof(*ret->moves));
    }
    for (uint32_t i = 0; i < FAKE_SLOTS && ret->nodes_count == 2; i += 2) {
        ret->moves[ret->moves_count++] = (struct node_leader_move){.slot = i, .from = 1, .to = 2};
        ret->nodes[0].after--;
        ret->nodes[1].after++;
    }
    mutex_unlock(&node->lock);
}

enum err node_count_deletes(struct node *node, uint32_t slot, raft_index applied, uint64_t max, bool may_wait,
                            uint64_t *ret_count, uint64_t *ret_oldest_ms, struct why *why)
{
    (void)slot;
    (void)applied;
    (void)may_wait;
    (void)why;
    uint64_t pending = node->pending_deletes;
    *ret_count = MIN(pending, max);
    *ret_oldest_ms = *ret_count > 0 ? 1 : 0;
    return OK;
}

uint32_t node_get_alarms(struct node *node, struct node_alarm ret[NODE_ALARM_KINDS])
{
    ret[0] = (struct node_alarm){.kind = NODE_ALARM_SLOW_DISK};
    return atomic_load(&node->is_slow);
}

void fake_node_set_slow(struct node *node, bool is_slow)
{
    atomic_store(&node->is_slow, is_slow);
}

const char *node_alarm_slug(enum node_alarm_kind kind)
{
    static const char *const slugs[] = {
#define X(symbol, slug, is_kept) slug,
        NODE_ALARM_TABLE(X)
#undef X
    };
    return slugs[kind];
}

void node_get_overdue(struct node *node, struct node_overdue ret[NODE_WORKS])
{
    (void)node;
    memset(ret, 0, NODE_WORKS * sizeof(*ret));
}

void node_get_metrics(struct node *node, struct node_metrics *ret)
{
    memset(ret, 0, sizeof(*ret));
    ret->client_sent_bytes = node->client_sent_bytes;
    ret->client_received_bytes = node->client_received_bytes;
}

/* ---- creation and end ------------------------------------------------------------------------ */
struct node *fake_node_new(void)
{
    struct node *node = alloc_zero(sizeof(*node));
    mutex_init(&node->lock);
    cond_init(&node->wake);
    cond_init(&node->released);
    list_init(&node->calls);
    node->channels = map_new();
    node->slot_leader = 1;
    node->jobs = jobs_new(1, 7);
    arena_init(&node->arena);
    enum err err = thread_start(&node->loop, "fake-loop", run_loop, node);
    assert(err == OK);
    return node;
}

static void free_channel(void *value)
{
    struct fake_channel *channel = value;
    arena_done(&channel->arena);
    ranges_done(&channel->deleted);
    free(channel->messages);
    free(channel);
}

void fake_node_free(struct node *node)
{
    mutex_lock(&node->lock);
    node->ends = true;
    cond_signal(&node->wake);
    mutex_unlock(&node->lock);
    thread_join(&node->loop);
    map_free(node->channels, free_channel);
    for (uint32_t slot = 0; slot < FAKE_SLOTS; slot++)
        free(node->slots[slot].channels);
    jobs_free(node->jobs);
    arena_done(&node->arena);
    mutex_done(&node->lock);
    cond_done(&node->wake);
    cond_done(&node->released);
    free(node);
}

void fake_node_fail(struct node *node, enum node_call_kind kind, enum err err, node_id leader)
{
    mutex_lock(&node->lock);
    node->fails[kind] = err;
    node->fail_leader = leader;
    mutex_unlock(&node->lock);
}

void fake_node_cut_off(struct node *node)
{
    mutex_lock(&node->lock);
    node->is_cut_off = true;
    mutex_unlock(&node->lock);
}

void fake_node_fail_slot(struct node *node, uint32_t slot, enum err err)
{
    mutex_lock(&node->lock);
    node->slot_fails[slot] = err;
    mutex_unlock(&node->lock);
}

void fake_node_forget_before_deletes(struct node *node)
{
    mutex_lock(&node->lock);
    node->forgets = true;
    mutex_unlock(&node->lock);
}

void fake_node_cut_deletes(struct node *node, uint32_t parts)
{
    mutex_lock(&node->lock);
    node->delete_parts = parts;
    mutex_unlock(&node->lock);
}

uint64_t fake_node_refused_early(struct node *node)
{
    mutex_lock(&node->lock);
    uint64_t ret = node->refused_early;
    mutex_unlock(&node->lock);
    return ret;
}

void fake_node_refuse(struct node *node, enum err err)
{
    mutex_lock(&node->lock);
    node->refuses = err;
    mutex_unlock(&node->lock);
}

void fake_node_delay(struct node *node, uint32_t delay_ms)
{
    mutex_lock(&node->lock);
    node->delay_ms = delay_ms;
    mutex_unlock(&node->lock);
}

void fake_node_set_follower(struct node *node, raft_index applied_index)
{
    mutex_lock(&node->lock);
    node->follower_applied = applied_index;
    mutex_unlock(&node->lock);
}

void fake_node_set_pending_deletes(struct node *node, uint64_t count)
{
    node->pending_deletes = count;
}

void fake_node_silence_follower(struct node *node)
{
    mutex_lock(&node->lock);
    node->is_follower_silent = true;
    mutex_unlock(&node->lock);
}

void fake_node_set_slot_leader(struct node *node, node_id leader)
{
    mutex_lock(&node->lock);
    node->slot_leader = leader;
    mutex_unlock(&node->lock);
}

void fake_node_set_replaying(struct node *node, uint32_t slots)
{
    mutex_lock(&node->lock);
    node->slots_replaying = slots;
    mutex_unlock(&node->lock);
}

void fake_node_set_full(struct node *node, uint32_t slots)
{
    mutex_lock(&node->lock);
    node->slots_full = slots;
    mutex_unlock(&node->lock);
}

void fake_node_set_outside(struct node *node, struct outside outside)
{
    mutex_lock(&node->lock);
    node->outside = outside;
    mutex_unlock(&node->lock);
}

void fake_node_purge_deletes(struct node *node)
{
    mutex_lock(&node->lock);
    node->has_purged_deletes = true;
    mutex_unlock(&node->lock);
}

void fake_node_set_consumer(struct node *node, const struct consumer_state *consumer)
{
    mutex_lock(&node->lock);
    node->consumer = *consumer;
    mutex_unlock(&node->lock);
}

uint64_t fake_node_started(struct node *node)
{
    mutex_lock(&node->lock);
    uint64_t started = node->started;
    mutex_unlock(&node->lock);
    return started;
}

uint64_t fake_node_commands(struct node *node)
{
    mutex_lock(&node->lock);
    uint64_t commands = node->commands;
    mutex_unlock(&node->lock);
    return commands;
}

const char *node_catchup_reason_slug(enum node_catchup_reason reason)
{
    static const char *const slugs[] = {
#define X(symbol, slug) slug,
        NODE_CATCHUP_REASON_TABLE(X)
#undef X
    };
    return slugs[reason];
}

const char *node_catchup_mode_slug(enum node_catchup_mode mode)
{
    static const char *const slugs[] = {"log", "delta", "full"};
    return slugs[mode];
}

uint64_t node_applied_index(struct node *node, uint32_t slot)
{
    return slot < FAKE_SLOTS ? atomic_load(&node->published_applied) : 0;
}

bool node_is_current(struct node *node, uint32_t slot)
{
    return slot < FAKE_SLOTS && !atomic_load(&node->is_stale);
}

void fake_node_set_stale(struct node *node, bool is_stale)
{
    atomic_store(&node->is_stale, is_stale);
}

bool node_lacks_leader(struct node *node, uint32_t slot)
{
    mutex_lock(&node->lock);
    bool lacks = slot < FAKE_SLOTS && node->slot_leader == 0;
    mutex_unlock(&node->lock);
    return lacks;
}

bool node_visit_changed(struct node *node, struct node_notification notification, msg_on_changed *on_changed, void *arg)
{
    (void)node, (void)notification, (void)on_changed, (void)arg;
    return false;
}

void node_subscribe(struct node *node, uint32_t slot, uint64_t until_ms)
{
    (void)node, (void)slot, (void)until_ms;
}

bool node_has_changed(struct node *node, uint32_t slot, uint64_t channel, uint64_t index)
{
    (void)channel;
    return node_applied_index(node, slot) > index;
}

void node_set_listener(struct node *node, node_listener *on_notification, void *arg)
{
    mutex_lock(&node->lock);
    node->on_notification = on_notification;
    node->on_notification_arg = arg;
    mutex_unlock(&node->lock);
}

/* ---- jobs of this node; a check is done when it is looked at for the second time ------------- */
enum err node_start_check(struct node *node, int64_t slot, char *ret_id, struct why *why)
{
    if (slot >= FAKE_SLOTS)
        return why_set(why, ERR_NOT_FOUND, "there is no slot %lld", (long long)slot);
    enum err err = jobs_add(node->jobs, NODE_JOB_CHECK, slot, 1, 1000, ret_id, why);
    if (err == OK)
        node->job_looks = 0;
    return err;
}

enum err node_start_compaction(struct node *node, const char *family, char *ret_id, struct why *why)
{
    if (family != NULL && strcmp(family, "messages") != 0)
        return why_set(why, ERR_BAD_PARAMETER, "there is no family '%s'", family);
    return jobs_add(node->jobs, NODE_JOB_COMPACTION, -1, 1, 1000, ret_id, why);
}

static void go_on(struct node *node, const char *id)
{
    char begun[NODE_JOB_ID_BYTES];
    int64_t slot;
    if (jobs_begin(node->jobs, NODE_JOB_CHECK, 1000, begun, &slot)) {
        static const struct node_job_item items[] = {
            {.slot = 0, .result = "ok"},
            {.slot = 0, .node = 1, .result = "ok"},
            {.slot = 1, .result = "diverged"},
            {.slot = 1, .node = 1, .result = "ok"},
            {.slot = 1, .node = 2, .result = "diverged", .reason = "the rows do not add up"}};
        for (size_t i = 0; i < sizeof(items) / sizeof(items[0]); i++)
            jobs_add_item(node->jobs, begun, &items[i]);
    } else if (++node->job_looks > 1) {
        jobs_end(node->jobs, id, NODE_JOB_DONE, NULL, 3000);
    }
}

enum err node_get_job(struct node *node, struct bytes id, struct arena *arena, struct node_job *ret, struct why *why)
{
    if (jobs_get(node->jobs, id, 2000, arena, ret)) {
        go_on(node, ret->id);
        return jobs_get(node->jobs, id, 2000, arena, ret) ? OK : ERR_NOT_FOUND;
    }
    jobs_why_absent(node->jobs, id, why);
    return ERR_NOT_FOUND;
}

uint32_t node_list_jobs(struct node *node, struct arena *arena, struct node_job **ret)
{
    return jobs_list(node->jobs, 2000, arena, ret);
}

enum err node_cancel_job(struct node *node, struct bytes id, struct why *why)
{
    return jobs_cancel(node->jobs, id, 2000, why);
}

/* ---- users ----------------------------------------------------------------------------------- */
/* The first channel of the slot at or after `from`. */
static struct fake_channel *channel_from(struct node *node, uint32_t slot, struct channel from)
{
    uint32_t at = position_of(&node->slots[slot], from);
    return at < node->slots[slot].count ? node->slots[slot].channels[at] : NULL;
}

/* An answer has at most two messages, so that every test continues after answers. */
static enum err get_user(struct node *node, const struct msg_selection_query *query, struct arena *arena,
                         struct msg_selected *ret)
{
    enum { ANSWER_MESSAGES = 2 };
    struct channel name = query->next;
    uint64_t seq = query->next.id.len == 0 ? 1 : query->next_seq;
    struct msg_selected_channel *found = arena_zero(arena, ANSWER_MESSAGES * sizeof(*found));
    uint32_t count = 0;
    memset(ret, 0, sizeof(*ret));
    mutex_lock(&node->lock);
    struct fake_channel *channel;
    while (!ret->more && (channel = channel_from(node, query->slot, name)) != NULL) {
        struct msg_message *messages = arena_alloc(arena, ANSWER_MESSAGES * sizeof(*messages));
        struct msg_selected_channel one = {.messages = messages};
        one.channel = (struct channel){channel->name.type, arena_copy(arena, channel->name.id)};
        bool is_selected = type_filter_matches(query->selection.channel_type, channel->name.type) &&
                           bytes_has_prefix(channel->name.id, query->selection.channel_prefix);
        for (; is_selected && seq <= channel->count && !ret->more; seq++) {
            const struct msg_message *message = &channel->messages[seq - 1].message;
            if (!bytes_is_equal(message->body.from_uid, query->selection.from_uid) ||
                ranges_has(&channel->deleted, seq) ||
                (query->selection.before_ms != 0 && message->timestamp_ms >= query->selection.before_ms))
                continue;
            messages[one.count++] = copy_message(message, arena);
            one.bytes += message->body.payload.len;
            ret->more = ++count == ANSWER_MESSAGES;
        }
        if (one.count > 0)
            found[ret->channels_count++] = one;
        ret->next = one.channel;
        ret->next_seq = seq;
        uint8_t *after = arena_zero(arena, one.channel.id.len + 1); /* the next possible name */
        memcpy(after, one.channel.id.data, one.channel.id.len);
        name = (struct channel){one.channel.type, bytes_of(after, one.channel.id.len + 1)};
        seq = 1;
    }
    for (struct fake_job *at = node->delete_jobs; at != NULL; at = at->next)
        ret->is_blocked |= at->part.slot == query->slot && at->part.blocks &&
                           bytes_is_equal(at->part.selection.from_uid, query->selection.from_uid);
    mutex_unlock(&node->lock);
    ret->channels = found;
    return OK;
}

static bool is_listed(const struct msg_jobs_query *query, const struct msg_delete_job *part)
{
    if (query->list == MSG_JOBS_WITH_IDS)
        return bytes_is_equal(part->job, query->ids[0]);
    return msg_job_sort_key_is_below(msg_job_sort_key_of(query->list, part), query->below);
}

/* Every list has all jobs, and a query by ids may have only one. */
void fake_node_finish_jobs(struct node *node)
{
    mutex_lock(&node->lock);
    for (struct fake_job *at = node->delete_jobs; at != NULL; at = at->next) {
        at->part.state = DELETE_JOB_DONE;
        at->part.ended_index = node->log_index + 1;
        at->part.is_applied_everywhere = at->part.is_purged_everywhere = true;
    }
    mutex_unlock(&node->lock);
}

static enum err list_delete_jobs(struct node *node, const struct msg_jobs_query *query, struct arena *arena,
                                 struct msg_delete_jobs *ret)
{
    struct msg_delete_job *items = arena_alloc(arena, MSG_JOBS_PAGE_MAX * sizeof(*items));
    assert(query->ids_count <= 1);
    mutex_lock(&node->lock);
    *ret = (struct msg_delete_jobs){.items = items};
    for (struct fake_job *at = node->delete_jobs; at != NULL && ret->count < MSG_JOBS_PAGE_MAX; at = at->next)
        if (at->part.slot == query->slot && is_listed(query, &at->part))
            items[ret->count++] = at->part;
    mutex_unlock(&node->lock);
    return OK;
}

/* ---- queries --------------------------------------------------------------------------------- */
static enum err ask(struct node *node, const struct msg_query *query, struct arena *arena, struct msg_answer *ret,
                    struct why *why)
{
    switch ((enum msg_query_kind)query->kind) {
    case MSG_QUERY_PAGE:
        return get_page(node, &query->page, arena, &ret->page, why);
    case MSG_QUERY_SEQS:
        return get_seqs(node, query->channel, query->seqs, query->seqs_count, arena, &ret->page, why);
    case MSG_QUERY_CLIENT_MSG_NO:
        return page_of_client_msg_no(node, query->channel, query->names[0], query->from_uid, arena, &ret->page, why);
    case MSG_QUERY_MESSAGE:
        return get_message(node, query->channel, query->number, arena, &ret->message, &ret->delete_index,
                           &ret->applied_index, why);
    case MSG_QUERY_CHANNEL:
        return get_channel(node, query->channel, arena, &ret->channel, why);
    case MSG_QUERY_CHANNELS:
        return list_channels(node, &query->channels, arena, &ret->channels, why);
    case MSG_QUERY_DELETES:
        return list_deletes(node, &query->deletes, arena, &ret->deletes, why);
    case MSG_QUERY_DELETE:
        ret->proof.is_applied = query->number <= node->proven_applied;
        ret->proof.is_purged = node->has_purged_deletes;
        return get_delete(node, query->slot, query->number, arena, &ret->record, why);
    case MSG_QUERY_PREVIEW:
        return preview_delete(node, &query->preview, arena, &ret->preview, &ret->applied_index, why);
    case MSG_QUERY_SELECTED:
        return get_user(node, &query->selected, arena, &ret->selected);
    case MSG_QUERY_DELETE_JOBS:
        return list_delete_jobs(node, &query->jobs, arena, &ret->delete_jobs);
    case MSG_QUERY_BLOCKS:
        ret->blocks = (struct msg_blocks){0};
        return OK;
    case MSG_QUERY_CHANGES:
        ret->changes.applied_index = atomic_load(&node->published_applied);
        return fake_changes(ask, node, &query->changes, arena, &ret->changes, why);
    case MSG_QUERY_FEED:
        return why_set(why, ERR_NOT_SUPPORTED, "the fake node has no feed");
    case MSG_QUERY_PLACES: /* no channel has anything to search */
        return OK;
    case MSG_QUERY_SEARCH:
        break;
    case MSG_QUERY_CONSUMERS:
        ret->consumers = (struct consumers){.items = &node->consumer, .count = node->consumer.stated.name.len > 0};
        ret->consumers.outside = node->outside;
        return OK;
    case MSG_QUERY_LAGS:
        ret->lags =
            (struct msg_lags){arena_zero(arena, CONSUMERS_MAX * sizeof(uint64_t)), query->lags.count, node->log_index};
        return OK;
    case MSG_QUERY_ERASED:
    case MSG_QUERY_ERASED_BY_JOB:
        ret->erased = bytes_of(arena_zero(arena, query->erased.count), query->erased.count);
        return OK;
    case MSG_QUERY_MARKS:
    case MSG_QUERY_RULES: /* it has none, and accepts every change */
        return OK;
    case MSG_QUERY_KINDS:
        break;
    }
    abort();
}

static enum err ask_store(struct node *node, const struct msg_query *query, struct arena *arena, struct msg_answer *ret,
                          struct why *why)
{
    memset(ret, 0, sizeof(*ret));
    ret->err = ask(node, query, arena, ret, why);
    ret->applied_index = atomic_load(&node->published_applied);
    return ret->err;
}

static void wait_if_held(struct node *node)
{
    mutex_lock(&node->lock);
    node->held++;
    while (node->holds)
        cond_wait(&node->released, &node->lock);
    node->held--;
    mutex_unlock(&node->lock);
}

void fake_node_hold(struct node *node, bool holds)
{
    mutex_lock(&node->lock);
    node->holds = holds;
    cond_broadcast(&node->released);
    mutex_unlock(&node->lock);
}

uint32_t fake_node_held(struct node *node)
{
    mutex_lock(&node->lock);
    uint32_t held = node->held;
    mutex_unlock(&node->lock);
    return held;
}

static enum err ask_replica(struct node *node, const struct msg_query *query, struct arena *arena,
                            struct msg_answer *ret, struct why *why)
{
    mutex_lock(&node->lock);
    bool is_fit = node->elsewhere == 0;
    mutex_unlock(&node->lock);
    if (is_fit)
        return ask_store(node, query, arena, ret, why);
    *ret = (struct msg_answer){.err = ERR_UNREADY};
    return why_set(why, ERR_UNREADY, "this replica is being brought up to date");
}

enum err node_try_ask(struct node *node, const struct msg_query *query, struct arena *arena, struct msg_answer *ret,
                      struct why *why)
{
    mutex_lock(&node->lock);
    bool holds = node->holds;
    mutex_unlock(&node->lock);
    if (!holds)
        return ask_replica(node, query, arena, ret, why);
    *ret = (struct msg_answer){.err = ERR_WOULD_WAIT};
    return why_set(why, ERR_WOULD_WAIT, "not in memory");
}

bool node_get_slot(struct node *node, uint32_t slot, struct node_slot *ret)
{
    wait_if_held(node);
    return node_try_get_slot(node, slot, ret);
}

enum err node_ask(struct node *node, const struct msg_query *query, struct arena *arena, struct msg_answer *ret,
                  struct why *why)
{
    wait_if_held(node);
    return ask_replica(node, query, arena, ret, why);
}

enum err node_answer(struct node *node, const struct node_call *call, uint32_t at, struct arena *arena,
                     struct msg_answer *ret, struct why *why)
{
    if (call->err != OK || at >= call->read.queries_count)
        abort();
    return call->answer == NULL ? node_ask(node, &call->read.queries[at], arena, ret, why)
                                : ask_store(node, &call->read.queries[at], arena, ret, why);
}

void fake_node_read_elsewhere(struct node *node, node_id id)
{
    mutex_lock(&node->lock);
    node->elsewhere = id;
    mutex_unlock(&node->lock);
}

/* This node has no store. tests/system/api and the cluster test `restore` take backups. */
enum err node_open_backup(struct node *node, struct backup_head *head, struct msg_backup **ret, struct why *why)
{
    (void)node;
    (void)head;
    (void)ret;
    return why_set(why, ERR_UNREADY, "no store");
}

enum err node_read_backup(struct node *node, uint32_t slot, struct msg_backup *backup, struct bytes *ret_rows,
                          bool *ret_is_last, struct why *why)
{
    (void)slot;
    (void)backup;
    (void)ret_rows;
    (void)ret_is_last;
    return node_open_backup(node, NULL, NULL, why);
}
