/* SPDX-License-Identifier: Apache-2.0 */
/* Forwards a read to another node when this node has no usable copy of the data. It also answers the reads that other
 * nodes forward here.
 *
 * The request says what to read (msg/remote.h). It goes to the slot's leader or, if the leader cannot be reached, to
 * another member. The response has the answers, and node_answer returns them as if they had been read here.
 *
 * A read has no effects. So if the link breaks, the leader changes, or the other replica is not readable either,
 * another member is asked, up to three times in all. After that the read is refused; its outcome is never unknown.
 *
 * The receiving node turns the request into a normal READ call with the same consistency, and reads its store on a
 * read thread. A short read of rows in memory is done on the loop instead, because waking a thread and returning from
 * it costs more than that read.
 *
 * All answers of a call must fit into one frame. One page or list always does (MSG_PAGE_MAX_BYTES). */
#include <string.h>

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "msg/remote.h"
#include "node/calls/state.h"
#include "node/disk/background.h"
#include "node/limits.h"
#include "wire/call.h"
#include "wire/level.h"
#include "wire/limits.h"

enum {
    READ_RETRY_MS = 1000,         /* a client whose read is refused should try again after this time */
    QUERY_HOPS_MAX = 3,           /* as in forward.c; the last node asked may take until the deadline */
    BODY_MAX_BYTES = 1024 * 1024, /* fits the largest request, a lookup of 2,001 client_msg_no values in one channel */
    FRAME_RESERVE_BYTES = 64,     /* kept free in a frame, besides the answers */
    SHORT_PAGE_MESSAGES = 100,    /* limits of a page that the loop reads itself */
    SHORT_PAGE_BYTES = 64 * 1024,
    BLOCK_LENGTH_MAX_BYTES = 10 /* the varint that buf_put_block writes before a block */
};

/* ---- requests to other nodes ----------------------------------------------------------------- */

static void refuse(struct group *group, struct node_call *call, enum err err, const char *text)
{
    call->retry_after_ms = READ_RETRY_MS;
    waiter_finish(group->node, call, err, text);
}

/* Sends the read to the node `to`. Returns false if nothing was sent. */
static bool send_read(struct group *group, struct node_call *call, node_id to)
{
    call->priv.asked_ms = group->node->now_ms;
    return forward_call(group, call, to);
}

/* Sends the read to the leader or, failing that, to any member that may be up. Skips the node that last failed to
 * answer this read. Returns whether the read was sent. */
static bool send_to_some_member(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    node_id leader = group_node_to_ask(group);
    if (leader != 0 && leader != call->priv.node_to_avoid && send_read(group, call, leader))
        return true;

    const struct members_replica_set *replica_set = &group->replica_set;
    for (uint8_t i = 0; i < replica_set->count; i++) {
        node_id id = replica_set->ids[i];
        if (id == node->options.id || id == leader || id == call->priv.node_to_avoid)
            continue;

        /* Skip a node whose connection has broken, because that node is probably down. A node that is only silent may
         * be up: followers seldom send packets to each other. */
        const struct peer *peer = node_find_peer(node, id);
        if (peer != NULL && !peer->is_link_broken && send_read(group, call, id))
            return true;
    }
    return false;
}

/* Refuses a read that this node cannot serve, with a text that tells the client why: the replica here is not readable,
 * the node has not joined the cluster, or it has no replica. `forward_failure` says why no other node has answered
 * instead, or is "" if none was asked. */
static void refuse_unready(struct group *group, struct node_call *call, enum err err, const char *forward_failure)
{
    char text[256];
    if (atomic_load(&group->holds)) {
        (void)snprintf(text, sizeof(text), "%s%s", READ_UNREADY_TEXT, forward_failure);
    } else if (group->node->published_identity[0] == 0) {
        (void)snprintf(text, sizeof(text), "node %u is not part of the cluster yet: ask another node",
                       (unsigned)group->node->options.id);
    } else if (group_node_to_ask(group) != 0) {
        (void)snprintf(text, sizeof(text), "node %u holds no replica of slot %u: ask node %u%s",
                       (unsigned)group->node->options.id, group->slot, (unsigned)group_node_to_ask(group),
                       forward_failure);
    } else {
        char down[128];
        peers_list_down(group->node, group->node->now_ms, down, sizeof(down));
        (void)snprintf(text, sizeof(text),
                       "node %u holds no replica of slot %u, and reaches no node that does; nodes that are down: %s",
                       (unsigned)group->node->options.id, group->slot, down);
    }

    refuse(group, call, err, text);
}

void query_forward_or_refuse(struct group *group, struct node_call *call)
{
    node_id leader = group_node_to_ask(group);
    list_remove(&call->priv.link);

    /* Two kinds of reads cannot be forwarded. NODE_LOCAL demands an answer from this node. A call without queries only
     * waits until this node's own store is up to date. */
    bool is_forwardable = call->read.consistency != NODE_LOCAL && call->read.queries_count > 0;

    /* Even if another node reads the rows, this node builds the reply to the client. For that it needs the id of the
     * cluster's history, which is part of every paging cursor. A new node does not know the history yet. */
    bool knows_history = node_history(group->node) != 0;
    if (!is_forwardable || !knows_history) {
        refuse_unready(group, call, ERR_UNREADY, /* forward_failure */ "");
        return;
    }

    if (leader == 0 && atomic_load(&group->holds) && leaderless_wait_if_leader_expected(group, call))
        return;
    if (!send_to_some_member(group, call))
        refuse_unready(group, call, ERR_UNREADY, "; no other member can be reached");
}

void query_encode_request(struct buf *buf, const struct node_call *call, bool has_level_3)
{
    buf_put_u8(buf, (uint8_t)call->read.consistency);
    buf_put_varint(buf, call->read.min_index);

    /* The routes send a selection as the only query of its call. */
    struct msg_query first = call->read.queries[0];
    bool is_too_new = call->read.queries_count == 1 && first.kind == MSG_QUERY_SELECTED &&
                      first.selected.hides_expired && !has_level_3;
    if (is_too_new)
        first.selected.hides_expired = false;
    msg_encode_queries(buf, is_too_new ? &first : call->read.queries, call->read.queries_count);
}

/* Stops waiting for the node that the read was sent to, and records that node so that it is not asked next. */
static void stop_waiting_and_avoid_node(struct node *node, struct node_call *call)
{
    forward_stop_waiting(node, call);
    list_remove(&call->priv.link);
    call->priv.node_to_avoid = call->priv.forwarded_to;
    waiter_set_stage(node, call, WAITER_NEW);
}

void query_ask_another(struct group *group, struct node_call *call, const char *text)
{
    struct node *node = group->node;
    node_id last_asked = call->priv.forwarded_to;
    stop_waiting_and_avoid_node(node, call);
    if (send_to_some_member(group, call))
        return;

    /* No other member can be asked, so wait for the next leader. That may be last_asked, so stop avoiding it. */
    call->priv.node_to_avoid = 0;
    if (leaderless_wait_to_retry(group, call))
        return;

    char forward_failure[160];
    (void)snprintf(forward_failure, sizeof(forward_failure), "; node %u was asked instead: %s", (unsigned)last_asked,
                   text);
    refuse_unready(group, call, ERR_UNREADY, forward_failure);
}

void query_leader_changed(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    node_id leader = group_node_to_ask(group);

    /* Keep waiting if there is no other node to ask, or if the read is already at the new leader. */
    if (leader == 0 || leader == call->priv.forwarded_to)
        return;

    /* A read is sent at most QUERY_HOPS_MAX times. The node that was asked may still answer, so do not spend the last
     * hop here. Keep it for the case that a node fails. */
    bool has_spare_hop = call->priv.hops < QUERY_HOPS_MAX - 1;
    if (!has_spare_hop)
        return;

    /* Give up on the node that was asked, and ask the new leader. If the leader cannot be reached, try the other
     * members. */
    node_id old_target = call->priv.forwarded_to;
    stop_waiting_and_avoid_node(node, call);
    if (!send_read(group, call, leader)) {
        call->priv.forwarded_to = old_target; /* the node that query_ask_another avoids, and names in its error */
        query_ask_another(group, call, "it no longer leads, and the new leader cannot be reached");
    }
}

/* Called at each tick. Sends reads to another member if they have had no response for NODE_QUERY_PATIENCE_MS. Reads
 * with min_index are exempt, because they may rightly wait until that log index is applied. */
void query_tick(struct node *node)
{
    node->calls->queries_loop_us = 0;
    LIST_EACH (item, &node->calls->forwarded) { /* a read that is sent again moves to the end of the list */
        struct node_call *call = CALL_OF(item);
        if (call->kind != NODE_CALL_READ || call->read.min_index != 0)
            continue;

        /* Asking the only replica again would just add to its queue. */
        struct group *group = node_group(node, call->slot);
        bool asks_only_replica = group->replica_set.count == 1 && group->replica_set.ids[0] == call->priv.forwarded_to;
        bool is_overdue = node->now_ms - call->priv.asked_ms >= NODE_QUERY_PATIENCE_MS;
        if (is_overdue && call->priv.hops < QUERY_HOPS_MAX && !asks_only_replica)
            query_ask_another(group, call, "it did not answer");
    }
}

/* Reads the header of a response: how stale the rows may be, in milliseconds, and the number of answers. Returns
 * false if it is malformed, or if there is not one answer for each query of the call. */
static bool read_response_header(struct reader *reader, const struct node_call *call, uint64_t *ret_staleness)
{
    *ret_staleness = reader_varint(reader);
    return reader_varint(reader) == call->read.queries_count && !reader->failed;
}

static void query_answered(struct group *group, struct node_call *call, const struct call_response *response)
{
    struct reader reader = reader_of(response->result);
    if (!read_response_header(&reader, call, &call->read.staleness_ms)) {
        query_ask_another(group, call, "its answer is malformed");
        return;
    }

    call->answer = blob_copy(response->result);
    call->served_by = response->served_by;
    call->applied_index = response->applied_index;
    STAT_ADD(group->node, reads_forwarded_total, 1);
    waiter_finish(group->node, call, OK, NULL);
}

/* Returns whether the error concerns only the node that was asked, so that another member may be able to answer. */
static bool may_succeed_elsewhere(enum err err)
{
    bool does_not_lead = err == ERR_NOT_LEADER || err == ERR_TRANSFERRING;
    bool is_unavailable = err == ERR_UNREADY || err == ERR_STOPPING || err == ERR_STARTING;
    bool has_failed = err == ERR_OUTCOME_UNKNOWN || err_kind(err) == ERR_KIND_BROKEN;
    return does_not_lead || is_unavailable || has_failed || err == ERR_NOT_SUPPORTED;
}

void query_response(struct group *group, struct node_call *call, const struct call_response *response)
{
    struct node *node = group->node;
    enum err err = response->err;
    char text[256];
    (void)snprintf(text, sizeof(text), "%.*s", (int)response->text.len,
                   response->text.len == 0 ? "" : (const char *)response->text.data);
    const char *reason = text[0] == '\0' ? err_sentence(err) : text;

    if (err == OK) {
        query_answered(group, call, response);
        return;
    }

    if (may_succeed_elsewhere(err)) {
        query_ask_another(group, call, reason);
        return;
    }

    /* The slot has no leader, so other members would fail too. Retry the read later. If the call cannot wait any
     * longer, it ends with the error below. */
    if (err == ERR_NO_LEADER) {
        stop_waiting_and_avoid_node(node, call);
        call->priv.node_to_avoid = 0; /* undoes the "avoid" above: the same node may become the leader */
        if (leaderless_wait_to_retry(group, call))
            return;
    }

    waiter_finish(node, call, err, reason);
}

/* Returns whether another node's answer has as many items as the query allows. A CHANGES query lists readers, and gets
 * at most one item for each. A LAGS query gets exactly one item for each element of its list, and a SEARCH query at most
 * one for each of its places. Answers to other kinds of queries are not checked. */
static bool fits_query(const struct msg_answer *answer, const struct msg_query *query)
{
    if (query->kind == MSG_QUERY_CHANGES)
        return answer->changes.count <= query->changes.readers_count;
    if (query->kind == MSG_QUERY_LAGS && answer->err == OK)
        return answer->lags.count == query->lags.count;
    if (query->kind == MSG_QUERY_SEARCH)
        return answer->search.places_count <= query->search.places_count;
    return true;
}

enum err node_answer(struct node *node, const struct node_call *call, uint32_t at, struct arena *arena,
                     struct msg_answer *ret, struct why *why)
{
    assert(call->err == OK && at < call->read.queries_count);
    if (call->answer == NULL)
        return node_ask(node, &call->read.queries[at], arena, ret, why);

    /* Another node did the read. Its response has one block for each query: skip to the block `at`. */
    struct reader reader = reader_of(blob_bytes(call->answer));
    uint64_t unused_staleness_ms;
    bool is_well_formed = read_response_header(&reader, call, &unused_staleness_ms);
    struct bytes block = BYTES_NONE;
    for (uint32_t i = 0; is_well_formed && i <= at; i++) {
        block = reader_block(&reader);
        is_well_formed = !reader.failed;
    }

    const struct msg_query *query = &call->read.queries[at];
    is_well_formed = is_well_formed && msg_decode_answer(block, query->kind, arena, ret, /* why */ NULL) == OK;
    if (!is_well_formed || !fits_query(ret, query)) {
        *ret = (struct msg_answer){.err = ERR_UNREADY};
        return why_set(why, ERR_UNREADY, "node %u sent a malformed answer", (unsigned)call->served_by);
    }

    if (ret->err != OK)
        return why_set(why, ret->err, "%.*s", (int)ret->text.len, (const char *)ret->text.data);
    return OK;
}

/* ---- requests from other nodes --------------------------------------------------------------- */

/* A read that this node carries out for another node, which has sent the request with this id. */
struct remote_read {
    struct node_background_task task;
    struct list waiting_link; /* in calls->queries_waiting */
    struct node_call call;
    struct node *node;
    node_id from;
    uint64_t id;
    struct blob *body;  /* owned: the request */
    struct arena arena; /* owned */
    struct buf encoded; /* owned: the answer */
    enum err err;
    struct why why;
};

static void remote_read_free(struct remote_read *remote)
{
    remote->node->calls->queries_open--;
    remote->node->calls->queries_bytes -= remote->body->len;

    blob_unref(remote->call.answer);
    blob_unref(remote->body);
    arena_done(&remote->arena);
    buf_done(&remote->encoded);
    free(remote);
}

/* Sends a response to the node `to` or, if that fails, tries to send ERR_BUSY in its place. */
static void respond(struct node *node, node_id to, const struct call_response *response)
{
    if (node->world.send_response(node->world.arg, to, response))
        return;
    /* If the link is down, the other node notices that itself. If the send buffer is full, a short error may still
     * fit. */
    STAT_ADD(node, packets_dropped_total, 1);
    struct call_response busy = {
        .id = response->id, .err = ERR_BUSY, .text = bytes_of_string("the link between the nodes is busy")};
    (void)node->world.send_response(node->world.arg, to, &busy);
}

/* Sends the response, with `result` or with remote->err, and frees `remote`. */
static void remote_read_respond(struct remote_read *remote, struct bytes result)
{
    struct node_call *call = &remote->call;
    bool is_ok = remote->err == OK;
    struct call_response response = {.id = remote->id,
                                     .err = remote->err,
                                     .leader = call->leader,
                                     .served_by = call->served_by,
                                     .applied_index = call->applied_index,
                                     .text = is_ok ? BYTES_NONE : bytes_of_string(remote->why.text),
                                     .result = is_ok ? result : BYTES_NONE};

    /* Since the end of its call, the read has waited for its rows. */
    if (call->timing.since_us != 0)
        timing_reassign(&call->timing, TIMING_DISK_READ, UINT64_MAX, node_now_us(remote->node));
    memcpy(response.spent_us, call->timing.spent_us, sizeof(response.spent_us));
    respond(remote->node, remote->from, &response);
    remote_read_free(remote);
}

/* Appends an answer to `block`, without what the other node may not understand yet. */
static void encode_answer(const struct node *node, struct buf *block, uint8_t kind, struct msg_answer *answer)
{
    if (!node_level_is_reached(node, WIRE_LEVEL_3)) {
        answer->page.hidden_count = answer->feed.hidden_index = 0;
        answer->page.hidden = (struct range){0};
    }
    msg_encode_answer(block, kind, answer);
}

/* Reads the answer to one query from this node's store, and appends it to remote->encoded, which may grow to at most
 * max bytes. Returns only errors that fail the whole request. */
static enum err answer_one(struct remote_read *remote, const struct msg_query *query, size_t max)
{
    struct arena scratch;
    struct msg_answer answer;
    struct buf block = BUF_INIT;
    arena_init(&scratch);

    /* If this replica or its disk is at fault, the whole request fails, so that the other node asks elsewhere. */
    enum err err = node_ask(remote->node, query, &scratch, &answer, &remote->why);
    bool fails_request = err == ERR_UNREADY || err_kind(err) == ERR_KIND_BROKEN;
    if (!fails_request)
        err = OK; /* other errors are encoded as the query's answer */

    if (err == OK)
        encode_answer(remote->node, &block, query->kind, &answer);
    if (err == OK && remote->encoded.len + block.len + BLOCK_LENGTH_MAX_BYTES > max) {
        err = why_set(&remote->why, ERR_TOO_LARGE,
                      "the answer is larger than %zu bytes, the limit between nodes: read "
                      "less at a time, or send the request to node %u",
                      max, (unsigned)remote->node->options.id);
    }
    if (err == OK)
        buf_put_block(&remote->encoded, buf_bytes(&block));

    arena_done(&scratch);
    buf_done(&block);
    return err;
}

static void put_response_header(struct remote_read *remote)
{
    buf_put_varint(&remote->encoded, remote->call.read.staleness_ms);
    buf_put_varint(&remote->encoded, remote->call.read.queries_count);
}

/* Answers a query if that takes little time and needs no disk. Returns false otherwise, and after any error. */
static bool try_short_query(struct node *node, struct msg_query query, struct arena *arena, struct msg_answer *ret)
{
    if (query.kind == MSG_QUERY_MESSAGE || query.kind == MSG_QUERY_CHANNEL)
        return node_try_ask(node, &query, arena, ret, NULL) == OK;
    if (query.kind != MSG_QUERY_PAGE || query.page.limit > SHORT_PAGE_MESSAGES)
        return false;

    /* The size of a page is unknown until it is read. So lower its byte limit (0: the maximum) to SHORT_PAGE_BYTES. If
     * more messages follow although the page has fewer than requested, that limit may have cut it short: give up. */
    if (query.page.max_bytes == 0 || query.page.max_bytes > SHORT_PAGE_BYTES)
        query.page.max_bytes = SHORT_PAGE_BYTES;
    if (node_try_ask(node, &query, arena, ret, NULL) != OK)
        return false;
    bool is_cut_short = ret->page.more && ret->page.messages_count != query.page.limit;
    return !is_cut_short;
}

/* Answers on the loop, into remote->encoded, if the read is a single short query. Returns false if a read thread
 * must answer. */
static bool answer_on_loop(struct remote_read *remote)
{
    /* Even a short query can meet a large message. Many of them must not keep the loop from its heartbeats. */
    struct node *node = remote->node;
    bool has_time = node->calls->queries_loop_us < node->options.tick_ms * 1000 / 2;
    if (remote->call.read.queries_count != 1 || !has_time || node->world.is_congested(node->world.arg, remote->from))
        return false;

    const struct msg_query *query = &remote->call.read.queries[0];
    struct msg_answer answer;
    struct arena scratch;
    arena_init(&scratch);
    uint64_t start_us = node_now_us(node);
    bool is_answered = try_short_query(node, *query, &scratch, &answer) && scratch.used <= 4 * SHORT_PAGE_BYTES;

    if (is_answered) {
        struct buf block = BUF_INIT;
        encode_answer(node, &block, query->kind, &answer);
        put_response_header(remote);
        buf_put_block(&remote->encoded, buf_bytes(&block));
        buf_done(&block);
    }

    arena_done(&scratch);
    node->calls->queries_loop_us += node_now_us(node) - start_us;
    return is_answered;
}

/* Answers all queries of a forwarded read from this node's store. Thread: background */
static void remote_read_run(struct node_background_task *task)
{
    struct remote_read *remote = CONTAINER_OF(task, struct remote_read, task);
    const struct node_call *call = &remote->call;

    /* The task may have waited for a read thread so long that the other node has given up. */
    if (node_now_us(remote->node) / 1000 >= call->deadline_ms) {
        remote->err = why_set(&remote->why, ERR_BUSY, "too many reads for other nodes are waiting");
        return;
    }

    size_t max = call_max_body_bytes() - FRAME_RESERVE_BYTES;
    put_response_header(remote);
    for (uint32_t i = 0; i < call->read.queries_count && remote->err == OK; i++)
        remote->err = answer_one(remote, &call->read.queries[i], max);
}

static void remote_read_send_answers(struct node_background_task *task)
{
    struct remote_read *remote = CONTAINER_OF(task, struct remote_read, task);
    STAT_ADD(remote->node, reads_for_others_total, remote->err == OK);
    remote_read_respond(remote, buf_bytes(&remote->encoded));
}

void query_start_waiting(struct node *node)
{
    struct calls *calls = node->calls;
    uint32_t reading_max = background_read_workers(node) / 2;
    LIST_EACH (item, &calls->queries_waiting) {
        struct remote_read *remote = CONTAINER_OF(item, struct remote_read, waiting_link);
        if (calls->queries_reading >= reading_max)
            return;
        bool is_overdue = node->now_ms >= remote->call.deadline_ms; /* remote_read_run then refuses it */
        if (!is_overdue && node->world.is_congested(node->world.arg, remote->from))
            continue;

        list_remove(item);
        calls->queries_reading++;
        background_submit(node, &remote->task);
    }
}

void query_free_waiting(struct node *node)
{
    LIST_EACH (item, &node->calls->queries_waiting)
        remote_read_free(CONTAINER_OF(item, struct remote_read, waiting_link));
}

static void remote_read_done(struct node_background_task *task)
{
    struct node *node = task->node;
    remote_read_send_answers(task);
    node->calls->queries_reading--;
    query_start_waiting(node);
}

static void remote_read_forget(struct node_background_task *task)
{
    remote_read_free(CONTAINER_OF(task, struct remote_read, task));
}

/* Answers a forwarded read whose READ call has ended. */
static void on_read_call_done(struct node_call *call, void *arg)
{
    struct remote_read *remote = arg;
    remote->err = call->err;
    remote->why = call->why;

    /* There is nothing to read if the call was refused, or was forwarded again and has a third node's answer. */
    if (call->err != OK || call->answer != NULL) {
        remote_read_respond(remote, call->answer == NULL ? BYTES_NONE : blob_bytes(call->answer));
        return;
    }

    if (answer_on_loop(remote)) {
        remote_read_send_answers(&remote->task);
        return;
    }

    remote->task = (struct node_background_task){
        .worker = NODE_BACKGROUND_READ, .run = remote_read_run, .done = remote_read_done, .forget = remote_read_forget};
    list_append(&remote->node->calls->queries_waiting, &remote->waiting_link);
    query_start_waiting(remote->node);
}

/* Decodes remote->body, which query_encode_request has written, into remote->call. Checks that all queries are for
 * `slot`. */
static enum err decode_request(struct remote_read *remote, slot_id slot, struct why *why)
{
    struct node_call *call = &remote->call;
    struct bytes body = blob_bytes(remote->body);
    struct reader reader = reader_of(body);
    uint8_t consistency = reader_u8(&reader);
    call->read.min_index = reader_varint(&reader);

    /* NODE_LOCAL is the last consistency level, and such a read is never forwarded. */
    if (reader.failed || consistency >= NODE_LOCAL || slot >= remote->node->groups_count)
        return why_set(why, ERR_BAD_FORMAT, "malformed read request");
    call->read.consistency = (enum node_consistency)consistency;

    struct bytes left = bytes_of(reader.at, reader_left(&reader));
    enum err err = msg_decode_queries(left, &remote->arena, &call->read.queries, &call->read.queries_count, why);
    for (uint32_t i = 0; err == OK && i < call->read.queries_count; i++)
        if (!query_is_of_slot(remote->node, &call->read.queries[i], slot))
            return why_set(why, ERR_BAD_FORMAT, "a query is not for slot %u", slot);
    return err;
}

void query_receive(struct node *node, node_id from, const struct call_request *request)
{
    bool is_full = node->calls->queries_open >= NODE_QUERIES_MAX ||
                   node->calls->queries_bytes + request->body.len > NODE_QUERIES_MAX_BYTES;
    if (is_full || request->body.len > BODY_MAX_BYTES) {
        respond(node, from,
                &(struct call_response){.id = request->id,
                                        .err = ERR_BUSY,
                                        .text = bytes_of_string("too many reads for other nodes are open")});
        return;
    }

    struct remote_read *remote = alloc_zero(sizeof(*remote));
    remote->node = node;
    remote->from = from;
    remote->id = request->id;
    remote->body = blob_copy(request->body);
    arena_init(&remote->arena);
    buf_init(&remote->encoded);
    node->calls->queries_open++;
    node->calls->queries_bytes += remote->body->len;

    struct node_call *call = &remote->call;
    call->kind = NODE_CALL_READ;
    call->slot = request->slot;
    call->deadline_ms = node_now_us(node) / 1000 + request->deadline_ms; /* the request has the time that is left */
    call->priv.hops = request->hops;
    call->priv.is_remote = true;
    call->on_done = on_read_call_done;
    call->arg = remote;

    enum err err = decode_request(remote, request->slot, &remote->why);
    if (err == OK)
        err = node_submit(node, call, &remote->why);
    if (err != OK) {
        remote->err = err;
        remote_read_respond(remote, BYTES_NONE);
    }
}
