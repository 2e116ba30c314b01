/* SPDX-License-Identifier: Apache-2.0 */
/* Receives an install from the leader. The phases are:
 *
 *   begin    The Raft core has accepted the leader's offer of an install. The slot's pending calls are ended, and
 *            entries that wait to be applied are dropped. The next batch writes the install marker; for a full install
 *            it also removes all state of the slot.
 *   chunks   When the marker is durable, the replica fetches chunk after chunk. The disk thread writes each chunk in
 *            one batch, together with the cursor, and the digest and counts so far.
 *   finish   After the last chunk, the disk thread compares the target, the counts
 *            and the digest with the sender's. If they differ, the install fails, and the leader offers a full one.
 *            Otherwise the core's log continues after the target. The last rows, this new start of the log and the
 *            configuration form the final batch, which is written before any later write of the core.
 *
 * A chunk is used only if its session, term and sender are those that the core accepted, and if it is the next
 * one. After a restart, the install in the marker continues from the stored cursor if the sender still offers that
 * session; otherwise another install begins. The replica is unusable until an install has succeeded.
 *
 * The *sink* (msg/install.h) writes the received rows to the store, and only the disk thread uses it. The loop queues
 * an op (struct sink_op) for each step in the next disk batch, and gets the result later. *Credits* are the number of
 * chunks that the sender may send without waiting for another FETCH. Only one slot at a time gets more than one. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/catchup/state.h"
#include "node/disk/background.h"
#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/limits.h"
#include "node/notifications/notifications.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "wire/config.h"

enum {
    DAMAGED_MAX = 5, /* the install fails after more damaged chunks than this in a row */
    LOG_EVERY_MS = 5000
};

static const char *mode_name(const struct raft_install *install)
{
    return install->kind == RAFT_FULL ? "full" : "delta";
}

enum sink_kind { SINK_BEGIN, SINK_RESUME, SINK_ROWS, SINK_FINISH, SINK_REMOVE };

/* A task for a read thread: loads share number `share` of the stored rows that a chunk of a delta is merged with. */
struct chunk_prefetch {
    struct node_background_task task;
    struct list link;   /* in op->prefetches */
    struct sink_op *op; /* NULL: the op has been freed */
    struct blob *body;  /* owned */
    uint32_t share, shares;
};

/* A task for the disk thread on a slot's sink. A field that is marked with kinds is used only for those. */
struct sink_op {
    struct disk_task task;
    struct group *group;
    enum sink_kind kind;
    uint64_t session;
    struct msg_sink **sink_ptr;   /* catchup->sink of the slot */
    struct raft_install install;  /* BEGIN */
    struct buf marker;            /* BEGIN, REMOVE: the encoded install marker; owned */
    struct blob *body;            /* ROWS: the encoded chunk; owned */
    struct list prefetches;       /* ROWS: struct chunk_prefetch. The task waits until they have ended */
    struct chunk_end end;         /* FINISH */
    receiver_removed *on_removed; /* REMOVE */
    /* results */
    enum err err;
    struct why why;
    struct msg_sink_info info;
    struct buf cursor;         /* owned: info.cursor's bytes */
    struct store_batch *batch; /* FINISH: the final batch; owned */
};

/* ---- disk thread ----------------------------------------------------------------------------- */

static void sink_op_free(struct sink_op *op)
{
    /* Background tasks may still be loading rows into the cache for this op (prefetch_for_delta). Detach them, so that
     * they do not touch the freed op when they end. */
    LIST_EACH (item, &op->prefetches) {
        list_remove(item);
        CONTAINER_OF(item, struct chunk_prefetch, link)->op = NULL;
    }

    buf_done(&op->marker);
    blob_unref(op->body);
    buf_done(&op->cursor);
    store_batch_free(op->batch);
    free(op);
}

/* Begins a new install: replaces the slot's sink, and adds the install marker to batch. */
static enum err sink_begin(struct node *node, struct sink_op *op, struct store_batch *batch)
{
    FAILPOINT("receiver.begin");
    msg_sink_free(*op->sink_ptr);
    *op->sink_ptr = NULL;

    bool is_delta = op->install.kind == RAFT_DELTA;
    struct msg_sink_options options = {.slot = op->group->slot,
                                       .kind = is_delta ? MSG_INSTALL_DELTA : MSG_INSTALL_FULL,
                                       .base = is_delta ? op->install.base : 0,
                                       .target = op->install.target,
                                       .marker = buf_bytes(&op->marker)};
    return msg_sink_begin(node->msg, &options, batch, op->sink_ptr, &op->why);
}

/* Frees the slot's sink, and adds to batch the removal of all the slot's rows, and the marker that records this. */
static enum err sink_remove(struct node *node, struct sink_op *op, struct store_batch *batch)
{
    msg_sink_free(*op->sink_ptr);
    *op->sink_ptr = NULL;
    return msg_drop(node->msg, op->group->slot, buf_bytes(&op->marker), batch, &op->why);
}

/* Verifies the written rows against op->end, the sender's summary of the copy. On success, op->batch has the final
 * batch, and the sink is freed. */
static enum err sink_finish(struct node *node, struct sink_op *op)
{
    assert(*op->sink_ptr != NULL && op->batch == NULL);
    FAILPOINT("receiver.finish");

    op->batch = store_batch_new(node->store);
    enum err err = msg_sink_finish(*op->sink_ptr, &op->end, op->batch, &op->why);
    if (err == OK) {
        msg_sink_free(*op->sink_ptr);
        *op->sink_ptr = NULL;
        return OK;
    }

    store_batch_free(op->batch);
    op->batch = NULL;
    return err;
}

/* Writes the rows of the chunk in op->body to the store, unless the disk is too full. */
static enum err sink_write_rows(struct sink_op *op)
{
    assert(*op->sink_ptr != NULL && op->body != NULL);
    struct chunk chunk;
    FAILPOINT("receiver.rows");
    if (!store_has_space(op->group->node->store, op->body->len))
        return why_set(&op->why, ERR_DISK_FULL, "the copy would leave less than storage.hard_free_bytes free");

    enum err err = chunk_decode(blob_bytes(op->body), &chunk, &op->why);
    if (err == OK)
        err = msg_sink_rows(*op->sink_ptr, &chunk.rows, &op->why);
    FAILPOINT("receiver.wrote");
    return err;
}

/* SINK_BEGIN and SINK_REMOVE add their changes to `batch`; for the other kinds it is NULL. The slot's sink is NULL
 * until an install has begun or resumed, and again after it has finished. */
static enum err run_by_kind(struct node *node, struct sink_op *op, struct store_batch *batch)
{
    switch (op->kind) {
    case SINK_BEGIN:
        return sink_begin(node, op, batch);
    case SINK_RESUME:
        FAILPOINT("receiver.resume");
        msg_sink_free(*op->sink_ptr);
        *op->sink_ptr = NULL;
        return msg_sink_resume(node->msg, op->group->slot, op->sink_ptr, &op->why);
    case SINK_ROWS:
        return *op->sink_ptr == NULL ? ERR_IGNORED : sink_write_rows(op);
    case SINK_FINISH:
        return *op->sink_ptr == NULL ? ERR_IGNORED : sink_finish(node, op);
    case SINK_REMOVE:
        return sink_remove(node, op, batch);
    }
    return ERR_INTERNAL;
}

/* The disk thread's entry point for an op. Returns an error only if the disk has failed, which stops the node. Other
 * errors stay in op->err, for the loop. */
static enum err sink_op_run(struct disk_task *task, struct store_batch *batch, struct why *why)
{
    struct sink_op *op = CONTAINER_OF(task, struct sink_op, task);
    op->err = run_by_kind(op->group->node, op, batch);
    if (op->err == ERR_DISK_FAILED)
        return why_set(why, op->err, "%s", op->why.text);

    /* Report the progress to the loop. The cursor points into the sink, which the loop must not use, so copy it. */
    if (*op->sink_ptr != NULL && op->err == OK) {
        msg_sink_info(*op->sink_ptr, &op->info);
        buf_clear(&op->cursor);
        buf_append_bytes(&op->cursor, op->info.cursor);
    }
    return OK;
}

/* ---- loop: fetching -------------------------------------------------------------------------- */

static void sink_op_done(struct disk_task *task);

static void sink_op_discard(struct disk_task *task)
{
    sink_op_free(CONTAINER_OF(task, struct sink_op, task));
}

/* Creates an op, and adds it to the next disk batch. The disk thread gets it only later, so the caller can still set
 * the fields that this kind of op needs. sink_op_done or sink_op_discard frees the op. */
static struct sink_op *queue_sink_op(struct group *group, enum sink_kind kind)
{
    assert(group->state == (kind == SINK_REMOVE ? REPLICA_REMOVING : REPLICA_INSTALLING));
    assert(catchup_of(group)->receiver.final_batch == NULL); /* no op may follow the final batch */
    struct sink_op *op = alloc_zero(sizeof(*op));
    *op = (struct sink_op){
        .task = {.slot = group->slot, .run = sink_op_run, .done = sink_op_done, .forget = sink_op_discard},
        .group = group,
        .kind = kind,
        .session = catchup_of(group)->receiver.install.session,
        .sink_ptr = &catchup_of(group)->sink};
    list_init(&op->prefetches);

    bool uses_write_batch = kind == SINK_BEGIN || kind == SINK_REMOVE;
    disk_add_task(group->node, uses_write_batch ? NODE_DISK_WRITE : NODE_DISK_INSTALL, &op->task);
    catchup_of(group)->receiver.pending_ops++;
    return op;
}

/* Returns how many chunks the slot may have in flight. The slot takes the extra credits if no other slot holds them.
 * Otherwise it still gets one credit, because with none its sender would time out. */
static uint32_t choose_credits(struct group *group)
{
    struct catchup *catchup = group->node->catchup;
    if (catchup->extra_credits_holder == NULL)
        catchup->extra_credits_holder = group;
    return catchup->extra_credits_holder == group ? NODE_CATCHUP_CREDITS : 1;
}

static void release_extra_credits(struct group *group)
{
    struct catchup *catchup = group->node->catchup;
    if (catchup->extra_credits_holder == group)
        catchup->extra_credits_holder = NULL;
}

/* Asks the sender for more chunks, beginning with the first one that is not written yet. */
static void send_fetch(struct group *group)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    struct node *node = group->node;
    struct chunk chunk = {.kind = CHUNK_FETCH,
                          .slot = group->slot,
                          .session = receiver->install.session,
                          .term = receiver->term,
                          .fetch = {.number = receiver->next_to_write,
                                    .cursor = buf_bytes(&receiver->cursor),
                                    .credits = choose_credits(group)}};

    receiver->last_fetch_ms = node->now_ms;
    catchup_send_chunk(node, receiver->sender, &chunk);
}

/* Keeps the sender's session open while this replica works on its chunks. A new session would begin a delta anew. */
static void keep_session_alive(struct group *group)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    struct node *node = group->node;
    if (node->now_ms - receiver->last_fetch_ms < NODE_CATCHUP_IDLE_MS / 3)
        return;

    /* The session holds a snapshot, which blocks the sender's purges. A disk batch that hangs stops this node, but a
     * prefetch can hang for ever. */
    if (node->disk->is_read_hanging)
        return;

    struct chunk chunk = {
        .kind = CHUNK_FETCH, .slot = group->slot, .session = receiver->install.session, .term = receiver->term};
    receiver->last_fetch_ms = node->now_ms;
    catchup_send_chunk(node, receiver->sender, &chunk);
}

/* Counts and logs a chunk that is dropped. The sender is not told. */
static void drop_chunk(struct group *group, const struct chunk *chunk, node_id from, const char *reason)
{
    STAT_ADD(group->node, refused_chunks_total, 1);
    log_every(LOG_EVERY_MS, LOG_LEVEL_WARN, "node", "refused a chunk of a catch-up",
              "slot=%u peer=%" PRIu64 " session=%" PRIx64 " term=%" PRIu64 " why=%s", group->slot, from, chunk->session,
              chunk->term, LOG_QUOTED(reason));
}

/* Abandons the install, and logs the message `what`. The Raft core reports the failure to the leader, which then
 * offers another install. */
static void receiver_fail(struct group *group, const char *what, const char *detail)
{
    assert(group->state == REPLICA_INSTALLING);
    struct receiver *receiver = &catchup_of(group)->receiver;
    log_error("node", what, "slot=%u peer=%" PRIu64 " mode=%s session=%" PRIx64 " detail=%s", group->slot,
              receiver->sender, mode_name(&receiver->install), receiver->install.session, LOG_QUOTED(detail));

    receiver->has_stopped_fetching = true;
    release_extra_credits(group);
    raft_install_received(group->raft, receiver->install.session, /* ok */ false);
    group_mark_dirty(group);
}

/* ---- the start of an install ----------------------------------------------------------------- */

static void end_calls(struct group *group)
{
    struct node *node = group->node;
    read_redirect_all(group);
    struct node_call *call = waiter_first_command(group);
    while (call != NULL) {
        waiter_finish(node, call, ERR_OUTCOME_UNKNOWN,
                      "this replica's state was replaced before it applied the command");
        call = waiter_first_command(group);
    }
}

void receiver_drop_applies_and_calls(struct group *group)
{
    disk_drop_applies(group);
    end_calls(group);
}

/* Puts the replica into the state `next`, and stops everything that uses the slot's rows, which are about to be
 * replaced or removed. Frees what an earlier install has left in struct receiver; the caller must reset that struct. */
static void stop_using_rows(struct group *group, enum replica_state next)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    replica_enter(group, next);
    disk_drop_applies(group);
    disk_drop_tasks(group);
    end_calls(group);
    release_extra_credits(group);
    store_batch_free(receiver->final_batch);
    buf_done(&receiver->cursor);
}

void receiver_boot(struct group *group, const struct marker *marker)
{
    assert(group->raft == NULL);

    struct receiver *receiver = &catchup_of(group)->receiver;
    receiver->has_marker = true;
    receiver->install = marker->install;
    if (!marker_is_removed(marker)) {
        log_info("node", "found an unfinished catch-up", "slot=%u session=%" PRIx64 " mode=%s", group->slot,
                 marker->install.session, mode_name(&marker->install));
    }
}

void receiver_begin(struct group *group, const struct raft_install *install, node_id from, raft_term term)
{
    assert(install->session != 0 && (install->kind == RAFT_DELTA || install->kind == RAFT_FULL));
    struct receiver *receiver = &catchup_of(group)->receiver;
    struct node *node = group->node;
    FAILPOINT("receiver.accept");

    /* If the stored marker has this session, its rows are partly written, and the copy continues at the stored
     * cursor. */
    bool is_resumed = receiver->has_marker && receiver->install.session == install->session;

    stop_using_rows(group, REPLICA_INSTALLING);
    *receiver = (struct receiver){.has_marker = is_resumed,
                                  .sender = from,
                                  .term = term,
                                  .install = *install,
                                  .started_ms = node->now_ms,
                                  .last_progress_ms = node->now_ms};

    if (is_resumed) {
        (void)queue_sink_op(group, SINK_RESUME);
    } else {
        struct sink_op *op = queue_sink_op(group, SINK_BEGIN);
        op->install = *install;
        marker_encode(&op->marker, &(struct marker){.install = *install, .term = term, .from = from});
    }

    log_info("node", is_resumed ? "catch-up continues after a restart" : "catch-up accepted",
             "slot=%u leader=%" PRIu64 " mode=%s session=%" PRIx64 " from=%" PRIu64 " target=%" PRIu64, group->slot,
             from, mode_name(install), install->session, install->base, install->target.index);
}

void receiver_remove(struct group *group, const struct marker *marker, receiver_removed *on_removed)
{
    assert(receiver_is_idle(group));
    assert(marker_is_removed(marker));
    struct receiver *receiver = &catchup_of(group)->receiver;

    stop_using_rows(group, REPLICA_REMOVING);
    *receiver = (struct receiver){.install = marker->install, .has_marker = true};

    struct sink_op *op = queue_sink_op(group, SINK_REMOVE);
    marker_encode(&op->marker, marker);
    op->on_removed = on_removed;
}

bool receiver_is_idle(const struct group *group)
{
    const struct receiver *receiver = &catchup_of(group)->receiver;
    return receiver->pending_ops == 0 && receiver->final_batch == NULL;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

/* Queues the verification of the copy, once the sender's END chunk has arrived and all chunks before it are written. */
static void receiver_try_finish(struct group *group)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    if (!receiver->has_end || receiver->is_finishing)
        return;
    bool is_all_written = receiver->pending_ops == 0 && receiver->end.number == receiver->next_to_write;
    if (!is_all_written)
        return;

    receiver->is_finishing = true;
    struct sink_op *op = queue_sink_op(group, SINK_FINISH);
    op->end = receiver->end;
}

/* Loads one share of the stored rows that a delta chunk needs into the cache (prefetch_for_delta).
 * Thread: background */
static void prefetch_run(struct node_background_task *task)
{
    const struct chunk_prefetch *prefetch = CONTAINER_OF(task, struct chunk_prefetch, task);
    struct chunk chunk;
    if (chunk_decode(blob_bytes(prefetch->body), &chunk, /* why */ NULL) == OK)
        msg_sink_read_ahead(task->node->msg, &chunk.rows, prefetch->share, prefetch->shares);
}

/* Called when a task of prefetch_for_delta has ended, or is dropped. */
static void prefetch_done(struct node_background_task *task)
{
    struct chunk_prefetch *prefetch = CONTAINER_OF(task, struct chunk_prefetch, task);

    list_remove(&prefetch->link);
    if (prefetch->op != NULL)
        prefetch->op->task.is_held = !list_is_empty(&prefetch->op->prefetches);
    blob_unref(prefetch->body);
    free(prefetch);
}

/* To write a chunk of a delta, the disk thread must read the old version of nearly every row, and it must not wait for
 * those reads. So background tasks first load the old rows into the cache, each task one share of the chunk. The op is
 * held back from the disk thread until the last task has ended (prefetch_done). */
static void prefetch_for_delta(struct sink_op *op, uint32_t rows_count)
{
    uint32_t shares = MIN(rows_count, (uint32_t)NODE_CHUNK_SHARES);
    for (uint32_t i = 0; i < shares; i++) {
        struct chunk_prefetch *prefetch = alloc(sizeof(*prefetch));
        *prefetch = (struct chunk_prefetch){.task = {.worker = NODE_BACKGROUND_READ,
                                                     .run = prefetch_run,
                                                     .done = prefetch_done,
                                                     .forget = prefetch_done},
                                            .op = op,
                                            .body = blob_ref(op->body),
                                            .share = i,
                                            .shares = shares};
        list_append(&op->prefetches, &prefetch->link);
        op->task.is_held = true;
        background_submit(op->group->node, &prefetch->task);
    }
}

/* Queues a chunk of rows for the disk thread, if it is the next one. */
static void receive_rows_chunk(struct group *group, const struct chunk *chunk, node_id from, struct bytes encoded_chunk)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    uint64_t number = chunk->rows.number;
    if (number < receiver->next_to_receive)
        return; /* a duplicate */

    /* Accept only the next chunk. To limit memory, drop even that one if too many wait for the disk thread. */
    if (number > receiver->next_to_receive || receiver->pending_ops > NODE_CATCHUP_CREDITS) {
        drop_chunk(group, chunk, from, "an earlier chunk is missing or not yet written");
        return; /* receiver_tick fetches it again */
    }

    struct sink_op *op = queue_sink_op(group, SINK_ROWS);
    op->body = blob_copy(encoded_chunk);
    if (receiver->install.kind == RAFT_DELTA)
        prefetch_for_delta(op, chunk->rows.count);

    receiver->next_to_receive++;
    receiver->last_progress_ms = group->node->now_ms;
    STAT_ADD(group->node, catchup_received_bytes_total, encoded_chunk.len);
}

/* Handles the sender's END chunk, which says what the result of the install must be. Its number follows that of the
 * last chunk of rows. */
static void receive_end_chunk(struct group *group, const struct chunk *chunk, node_id from)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    const struct chunk_end *end = &chunk->end;
    if (end->target.index != receiver->install.target.index || end->target.term != receiver->install.target.term) {
        drop_chunk(group, chunk, from, "it ends at another target");
        return;
    }

    if (end->number != receiver->next_to_receive)
        return; /* chunks are missing: receiver_tick fetches them */

    receiver->has_end = true;
    receiver->end = *end;
    receiver_try_finish(group);
}

static bool is_receiving(const struct group *group)
{
    const struct receiver *receiver = &catchup_of(group)->receiver;
    return group->state == REPLICA_INSTALLING && receiver->is_marker_durable && !receiver->has_stopped_fetching;
}

static bool is_expected(struct group *group, const struct chunk *chunk, node_id from)
{
    const struct receiver *receiver = &catchup_of(group)->receiver;
    if (!is_receiving(group))
        return false;
    return chunk->session == receiver->install.session && chunk->term == receiver->term &&
           chunk->term == raft_current_term(group->raft) && from == receiver->sender;
}

void receiver_handle_chunk(struct node *node, node_id from, const struct chunk *chunk, struct bytes encoded_chunk)
{
    struct group *group = node_group(node, chunk->slot);
    struct receiver *receiver = &catchup_of(group)->receiver;
    if (!is_expected(group, chunk, from)) {
        drop_chunk(group, chunk, from, "it belongs to another session");
        return;
    }

    /* Once all rows are written, any further chunk is a duplicate. */
    if (receiver->is_finishing)
        return;

    if (chunk->kind == CHUNK_ROWS) {
        receive_rows_chunk(group, chunk, from, encoded_chunk);
    } else if (chunk->kind == CHUNK_END) {
        receive_end_chunk(group, chunk, from);
    } else { /* CHUNK_STOP */
        log_warn("node", "the sender ended the catch-up: waiting for another one",
                 "slot=%u peer=%" PRIu64 " session=%" PRIx64 " error=%s", group->slot, from, chunk->session,
                 err_slug(chunk->stop));
        receiver->has_stopped_fetching = true;
        release_extra_credits(group);
    }
}

/* ---- results of the disk thread -------------------------------------------------------------- */

/* Handles the result of SINK_BEGIN or SINK_RESUME. On success, the marker is stored and the sink is open, so fetching
 * begins. On an error, the install is abandoned. */
static void handle_begin_result(struct group *group, struct sink_op *op)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    if (op->err != OK) {
        receiver_fail(group, "cannot start a catch-up", op->why.text);
        return;
    }

    /* The receiver takes ownership of op->cursor. */
    receiver->is_marker_durable = receiver->has_marker = true;
    receiver->next_to_write = receiver->next_to_receive = op->info.next_number;
    receiver->cursor = op->cursor;
    op->cursor = (struct buf)BUF_INIT;
    receiver->last_progress_ms = group->node->now_ms;

    /* The sender is 0 if the core lost its leader right after it accepted the offer. There is then nobody to fetch
     * from, so wait for the next leader's offer. */
    if (receiver->sender == 0) {
        receiver->has_stopped_fetching = true;
        return;
    }
    send_fetch(group);
}

/* Runs when the disk thread has tried to write a chunk of rows. On success, records the progress, and then finishes the
 * install or fetches more chunks. A chunk that could not be written is fetched again. After too many consecutive
 * damaged chunks, the install fails. */
static void handle_rows_result(struct group *group, struct sink_op *op)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    if (op->err != OK) {
        STAT_ADD(group->node, refused_chunks_total, 1);
        log_every(LOG_EVERY_MS, LOG_LEVEL_WARN, "node", "cannot write a chunk: fetching it again",
                  "slot=%u error=%s detail=%s", group->slot, err_slug(op->err), LOG_QUOTED(op->why.text));

        /* The install cannot finish without this chunk. So forget the sender's END chunk, if it has arrived; the sender
         * repeats it after the rows. */
        receiver->has_end = false;

        /* Go back to expecting the failed chunk, but only once the disk thread has no more chunks queued. For example,
         * if chunk 5 fails while 6 is queued, then 6 fails too, as out of order, and the call for 6 goes back to 5.
         * receiver_tick later notices the lack of progress, and asks the sender for chunk 5 again. */
        if (receiver->pending_ops == 0)
            receiver->next_to_receive = receiver->next_to_write;

        if (op->err == ERR_CORRUPT) {
            receiver->consecutive_damaged_chunks++;
            if (receiver->consecutive_damaged_chunks > DAMAGED_MAX)
                receiver_fail(group, "the rows of a catch-up are damaged", op->why.text);
        }
        return;
    }

    receiver->consecutive_damaged_chunks = 0;
    receiver->next_to_write = op->info.next_number;
    receiver->rows = op->info.rows;
    receiver->bytes = op->info.bytes;

    /* Swap the buffers, so that the op frees the old cursor. */
    struct buf cursor = receiver->cursor;
    receiver->cursor = op->cursor;
    op->cursor = cursor;
    receiver->last_progress_ms = group->node->now_ms;
    group_mark_stats_stale(group);

    if (receiver->has_end)
        receiver_try_finish(group);
    else if (!receiver->has_stopped_fetching)
        send_fetch(group);
}

/* If the rows are verified, keeps the final batch, which is not written yet, and tells the Raft core. The core then
 * ends the install, and receiver_queue_final_batch hands that batch to the disk thread. */
static void handle_finish_result(struct group *group, struct sink_op *op)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    if (op->err != OK) {
        /* The copied rows have failed their verification. After a delta, the leader corrects that with a full copy.
         * After a full copy there is nothing better to try, so mark the rows as wrong, and alert the operator. */
        if (receiver->install.kind == RAFT_FULL) {
            atomic_store(&group->is_diverged, true);
            alarm_raise(group->node, NODE_ALARM_DIVERGED,
                        "slot %u: a full copy ended with another state than its leader's", group->slot);
        }
        receiver_fail(group, "a catch-up ended with another state than its leader's", op->why.text);
        return;
    }

    receiver->final_batch = op->batch;
    op->batch = NULL;
    raft_install_received(group->raft, receiver->install.session, /* ok */ true);
    group_mark_dirty(group);
}

static void handle_op_result(struct group *group, struct sink_op *op)
{
    struct receiver *receiver = &catchup_of(group)->receiver;

    /* SINK_REMOVE removes this node's replica of the slot. It belongs to no install, so has no session to check. */
    if (op->kind == SINK_REMOVE) {
        receiver->pending_ops--;
        op->on_removed(group, op->err, op->why.text);
        return;
    }

    if (group->state != REPLICA_INSTALLING || receiver->install.session != op->session)
        return; /* another install has started meanwhile, and has reset pending_ops */

    receiver->pending_ops--;
    switch (op->kind) {
    case SINK_BEGIN:
    case SINK_RESUME:
        handle_begin_result(group, op);
        return;
    case SINK_ROWS:
        handle_rows_result(group, op);
        return;
    case SINK_FINISH:
        handle_finish_result(group, op);
        return;
    case SINK_REMOVE:
        break;
    }
}

static void sink_op_done(struct disk_task *task)
{
    struct sink_op *op = CONTAINER_OF(task, struct sink_op, task);
    handle_op_result(op->group, op);
    sink_op_free(op);
}

/* ---- the end of an install ------------------------------------------------------------------- */

/* An install brings the Raft configuration that is in effect at its target. Adds this configuration to `batch`, and
 * removes the stored ones that it replaces. keeps_log says that the log entries after the target stay, and so the
 * configurations after the target stay too.
 *
 * Each configuration is stored under its log index. group->config_rows lists these indexes in ascending order. */
static void receiver_put_configs(struct group *group, struct store_batch *batch, bool keeps_log)
{
    const struct raft_install *install = &catchup_of(group)->receiver.install;

    /* Remove the old configurations. If one has the same index as the new one, store_put_config overwrites it
     * instead. */
    uint32_t kept_count = 0;
    for (uint32_t i = 0; i < group->config_rows_count; i++) {
        raft_index index = group->config_rows[i];
        if (keeps_log && index > install->target.index)
            group->config_rows[kept_count++] = index;
        else if (index != install->config_pos.index)
            store_remove_config(batch, group->slot, index);
    }
    group->config_rows_count = kept_count;

    struct buf encoded = BUF_INIT;
    wire_config_encode(&encoded, &install->config);
    store_put_config(batch, group->slot, install->config_pos.index, install->config_pos.term, buf_bytes(&encoded));
    buf_done(&encoded);

    /* The install's configuration is older than those that stay, so its index goes to the front of config_rows. */
    group_add_config_row(group, 0); /* appends a placeholder, only to grow the array */
    memmove(group->config_rows + 1, group->config_rows, kept_count * sizeof(raft_index));
    group->config_rows[0] = install->config_pos.index;
}

/* At the end of an install, the received rows include the effect of all log entries up to the target. The Raft core has
 * already dropped these entries, and has either kept or dropped the later ones. This function makes the same change to
 * the log on disk (by adding to `batch`) and to the group's fields. */
static void receiver_reset_log(struct group *group, struct store_batch *batch)
{
    struct raft_pos target = catchup_of(group)->receiver.install.target;
    struct raft_status status;
    raft_status(group->raft, &status);
    bool keeps_log = status.last.index > target.index;
    assert(status.base.index == target.index); /* the core's log begins after `base` */

    if (keeps_log)
        store_compact_prefix(batch, group->slot, target.index, target.term);
    else
        store_reset_log(batch, group->slot, target.index, target.term);
    receiver_put_configs(group, batch, keeps_log);

    if (keeps_log) {
        tail_evict(&group->tail, target.index);
    } else {
        tail_done(&group->tail);
        group->tail = (struct group_log_tail){0};
    }

    group->base = status.base;
    group->last = status.last;
}

void receiver_queue_final_batch(struct group *group, const struct raft_update *update)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    struct node *node = group->node;
    struct raft_pos target = receiver->install.target;
    FAILPOINT("receiver.installed");
    assert(group->state == REPLICA_INSTALLING && update->install_in.session == receiver->install.session);

    /* Add the new start of the log, and Raft's hard state, to the final batch. */
    struct store_batch *final_batch = receiver->final_batch;
    receiver->final_batch = NULL;
    assert(final_batch != NULL);
    receiver_reset_log(group, final_batch);
    struct raftlog_state hard = {update->term, update->vote, update->commit};
    store_put_hard_state(final_batch, group->slot, &hard);

    /* The batch that all slots share (disk_write_batch) may already hold an older hard state of this slot. The disk
     * thread writes the shared batch after the final batch, so the older state would win. To prevent that, add the new
     * state to the shared batch too. */
    store_put_hard_state(disk_write_batch(node), group->slot, &hard);

    /* The Raft core has already lifted any quarantine if this is a full install, but not if it is a delta. If there is
     * no quarantine now, delete its stored mark. Again use both batches, because the shared one may hold an earlier
     * write of the mark. */
    if (!group_is_quarantined(group)) {
        store_put_slot_value(final_batch, group->slot, STORE_SLOT_QUARANTINE, BYTES_NONE);
        store_put_slot_value(disk_write_batch(node), group->slot, STORE_SLOT_QUARANTINE, BYTES_NONE);
    }

    /* A slot is flagged as suspect at startup if its log may have lost entries. A full install makes up for any such
     * loss, so clear the flag. */
    if (receiver->install.kind == RAFT_FULL)
        store_put_slot_value(final_batch, group->slot, STORE_SLOT_SUSPECT, BYTES_NONE);

    /* From here on, the replica counts as having applied the target. */
    disk_add_installed(node, group->slot, target, final_batch);
    group->applying = group->applied = target.index;
    receiver->has_marker = false;
    replica_enter(group, REPLICA_FINISHING);
    release_extra_credits(group);
    notifications_installed(group);
}

void receiver_on_final_batch_written(struct group *group)
{
    assert(group->state == REPLICA_FINISHING || group->state == REPLICA_INSTALLING);
    if (group->state == REPLICA_FINISHING) /* otherwise the next install has already begun */
        replica_enter(group, group_is_quarantined(group) ? REPLICA_QUARANTINED : REPLICA_NORMAL);
}

void receiver_on_durable(struct group *group, struct raft_pos target)
{
    struct receiver *receiver = &catchup_of(group)->receiver;
    struct node *node = group->node;
    bool is_full = receiver->install.kind == RAFT_FULL;
    FAILPOINT("receiver.durable");

    STAT_ADD(node, recoveries_total, 1);
    STAT_ADD(node, full_syncs_total, is_full);

    /* A full install has replaced all rows and ended any quarantine, so the alarm ends here. After a delta, a
     * quarantine and its alarm continue. */
    atomic_store(&group->is_diverged, group_is_quarantined(group));

    log_info("node", "catch-up done: this replica equals the leader",
             "slot=%u mode=%s session=%" PRIx64 " applied=%" PRIu64 " bytes=%" PRIu64 " rows=%" PRIu64 " ms=%" PRIu64,
             group->slot, is_full ? "full" : "delta", receiver->install.session, target.index, receiver->bytes,
             receiver->rows, node->now_ms - receiver->started_ms);
    group_mark_dirty(group);
    group_mark_stats_stale(group);
}

/* ---- time ------------------------------------------------------------------------------------ */

void receiver_tick(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        struct receiver *receiver = &catchup_of(group)->receiver;
        if (!is_receiving(group))
            continue;

        /* While the disk thread still works on the install, a lack of progress does not mean that a chunk is lost. */
        if (receiver->is_finishing || receiver->pending_ops > 0) {
            keep_session_alive(group);
            continue;
        }

        if (raft_current_term(group->raft) != receiver->term) {
            receiver->has_stopped_fetching = true; /* the sender is no longer the leader */
            release_extra_credits(group);
            continue;
        }

        /* If the install has stalled, fetch again from the first chunk that is not written. The sender then repeats
         * everything from there, including its END chunk. */
        bool is_stalled = node->now_ms - receiver->last_progress_ms >= NODE_CATCHUP_REFETCH_MS;
        bool has_just_fetched = node->now_ms - receiver->last_fetch_ms < NODE_CATCHUP_REFETCH_MS;
        if (is_stalled && !has_just_fetched) {
            receiver->next_to_receive = receiver->next_to_write;
            receiver->has_end = false;
            send_fetch(group);
        }
    }
}

void receiver_free(struct slot_catchup *catchup)
{
    store_batch_free(catchup->receiver.final_batch);
    buf_done(&catchup->receiver.cursor);
    msg_sink_free(catchup->sink);
}

void receiver_get_progress(const struct group *group, uint64_t *ret_bytes, uint64_t *ret_rows)
{
    const struct receiver *receiver = &catchup_of(group)->receiver;
    *ret_bytes = receiver->bytes;
    *ret_rows = receiver->rows;
}
