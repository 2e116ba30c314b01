/* SPDX-License-Identifier: Apache-2.0 */
/* Sends installs.
 *
 * A session takes one snapshot of the store, at the applied index T, its target. The log after T is kept, so that the
 * peer can continue from there.
 *
 * The peer pulls the data: each FETCH names the next chunk that it wants, the cursor where that chunk begins, and
 * how many chunks may be in flight. A repeated FETCH means that the chunk was lost, so the session rewinds to that
 * cursor, unless the link is slow and still sending. A background thread reads the chunks, one at a time per
 * session.
 *
 * Sending all chunks is not yet success. A session succeeds when the Raft core no longer tracks it and the peer's match
 * index is at least T. It fails if the peer is silent for 10 s or gets no further for an hour, if the disk has no space
 * for the log that it keeps (sender_unpin), before it makes a purge late (node_snapshot_max_ms), and on errors of the
 * store.
 * The peer then receives STOP, and the core tries again later. The rate of writes sets no limit, because the next
 * session would meet the same one.
 *
 * An install is *ordered* if it must be a full one whatever the peer's state, as sender_order_install or the core can
 * demand. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/catchup/state.h"
#include "node/disk/background.h"
#include "node/disk/rates.h"
#include "node/health/alarm.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "wire/config.h"
#include "wire/frame.h"

enum { SESSION_COUNTER_BITS = 24, SESSION_BOOT_BITS = 24 };

enum session_state {
    SESSION_OPENING, /* the background thread takes the snapshot */
    SESSION_OFFERED, /* the peer has fetched nothing yet */
    SESSION_STREAMING,
    SESSION_ENDED /* to be freed when its background task is done */
};

struct session {
    struct list link; /* in catchup->sessions */
    struct group *group;
    node_id peer;
    enum session_state state;
    enum node_catchup_reason reason;
    raft_term term;
    raft_index peer_applied_index; /* when the session began */
    bool is_full_ordered;          /* the Raft core demands a full install, see sender_order_install */
    struct raft_install install;

    bool is_task_running; /* while set, the background thread owns the fields from task to why */
    struct node_background_task task;
    struct msg_install_sender *reader; /* owned */
    struct msg_install_sender_info info;
    struct msg_install_sender_estimate estimate;
    struct buf cursor;      /* where chunk next_chunk begins. The task only reads these two, so the loop may too */
    struct buf next_cursor; /* where chunk next_chunk ends */
    struct buf frame;       /* the chunk, encoded */
    struct chunk_end end;   /* valid if has_read_all */
    uint64_t next_chunk;    /* number of the chunk that is read next */
    uint32_t frame_rows;
    bool has_read_all; /* no chunk is left */
    enum err err;
    struct why why;

    bool has_lost_link;      /* the link broke: chunks that were sent may be lost */
    bool has_received_fetch; /* a FETCH has arrived; last_requested_chunk is the chunk number of the last one */
    uint64_t last_requested_chunk;
    uint64_t chunk_limit; /* chunks before this number may be sent */
    bool must_seek;       /* restart at chunk seek_chunk, which begins at seek_cursor */
    uint64_t seek_chunk;
    struct buf seek_cursor;
    uint64_t bytes, rows, started_ms, heard_ms;
    uint64_t advanced_ms; /* when the peer last asked for a later chunk */
};

/* After an install, the peer needs the entries that were written meanwhile, which can be many. The log keeps them for
 * as long as the peer gets closer to its end. */
struct replay {
    struct list link; /* in catchup->replays */
    struct group *group;
    node_id peer;
    raft_index after_index; /* the target of the install */
    uint64_t least_lag;     /* the fewest entries that the peer has lacked so far */
    uint64_t advanced_ms;   /* when least_lag last fell */
};

static const char *const reason_names[NODE_CATCHUP_REASONS] = {
#define X(symbol, slug) slug,
    NODE_CATCHUP_REASON_TABLE(X)
#undef X
};
static const char *const mode_names[NODE_CATCHUP_MODES] = {"log", "delta", "full"};

const char *node_catchup_reason_slug(enum node_catchup_reason reason)
{
    return reason_names[reason];
}

const char *node_catchup_mode_slug(enum node_catchup_mode mode)
{
    return mode_names[mode];
}

static enum node_catchup_mode session_mode(const struct session *session)
{
    return session->install.kind == RAFT_FULL ? NODE_BY_FULL : NODE_BY_DELTA;
}

static void session_free(struct session *session)
{
    assert(!session->is_task_running);
    session->group->node->catchup->was_session_freed = true;
    list_remove(&session->link);
    msg_install_sender_close(session->reader);
    buf_done(&session->cursor);
    buf_done(&session->next_cursor);
    buf_done(&session->frame);
    buf_done(&session->seek_cursor);
    free(session);
}

/* Ends the session. If its background task is running, the task's done function frees it. */
static void session_close(struct session *session)
{
    session->state = SESSION_ENDED;
    group_mark_stats_stale(session->group);
    if (!session->is_task_running)
        session_free(session);
}

static void replay_free(struct replay *replay)
{
    list_remove(&replay->link);
    free(replay);
}

/* Sends an encoded chunk, without the frame header at its start, because send_frame adds its own. Returns false if
 * the chunk was certainly not sent. */
static bool send_body(struct node *node, node_id to, struct buf *frame)
{
    struct bytes body = bytes_of(frame->data + FRAME_HEADER_BYTES, frame->len - FRAME_HEADER_BYTES);
    return node->world.send_frame(node->world.arg, to, FRAME_INSTALL, body);
}

void catchup_send_chunk(struct node *node, node_id to, const struct chunk *chunk)
{
    struct buf frame = BUF_INIT;
    chunk_encode(&frame, chunk);
    if (!send_body(node, to, &frame))
        STAT_ADD(node, packets_dropped_total, 1); /* the peer fetches it again */
    buf_done(&frame);
}

/* Tells the peer that the install with the id `session` cannot continue, because of `err`. */
static void send_stop(struct node *node, node_id to, slot_id slot, uint64_t session, raft_term term, enum err err)
{
    struct chunk chunk = {.kind = CHUNK_STOP, .slot = slot, .session = session, .term = term, .stop = err};
    catchup_send_chunk(node, to, &chunk);
}

/* Tells the peer that all rows are sent. The END chunk has what the peer needs to verify them, and the Raft
 * configuration at the target. */
static void send_end(struct session *session)
{
    struct chunk chunk = {.kind = CHUNK_END,
                          .slot = session->group->slot,
                          .session = session->install.session,
                          .term = session->term,
                          .end = session->end};
    FAILPOINT("sender.end");
    chunk.end.number = session->next_chunk;
    chunk.end.config_pos = session->install.config_pos;
    chunk.end.config = session->install.config;
    catchup_send_chunk(session->group->node, session->peer, &chunk);
}

/* ---- the end of a session -------------------------------------------------------------------- */

/* Ends a session that has failed, and tells the peer and the Raft core. A session that is still taking its snapshot
 * (SESSION_OPENING) ends silently, because neither knows of it yet. May free the session. */
static void session_fail(struct session *session, enum err err, const char *text)
{
    assert(session->state != SESSION_ENDED);
    struct group *group = session->group;
    struct node *node = group->node;

    if (session->state != SESSION_OPENING) {
        log_warn("node", "catch-up failed",
                 "slot=%u peer=%" PRIu64 " mode=%s session=%" PRIx64 " bytes=%" PRIu64 " rows=%" PRIu64 " why=%s",
                 group->slot, session->peer, mode_names[session_mode(session)], session->install.session,
                 session->bytes, session->rows, LOG_QUOTED(text));
        STAT_ADD(node, catchup_failed_total, 1);
        send_stop(node, session->peer, group->slot, session->install.session, session->term, err);
        raft_install_failed(group->raft, session->peer, session->install.session);
        group_mark_dirty(group);
    }
    session_close(session);
}

/* Ends a session whose peer has reached the target, and counts and logs the success. */
static void session_succeed(struct session *session)
{
    assert(session->state == SESSION_OFFERED || session->state == SESSION_STREAMING);
    struct group *group = session->group;
    struct node *node = group->node;
    enum node_catchup_mode mode = session_mode(session);
    FAILPOINT("sender.done");

    uint64_t took_ms = node->now_ms - session->started_ms;
    log_info("node", "catch-up ended: the peer continues by log",
             "slot=%u peer=%" PRIu64 " mode=%s reason=%s target=%" PRIu64 " bytes=%" PRIu64 " rows=%" PRIu64
             " ms=%" PRIu64,
             group->slot, session->peer, mode_names[mode], reason_names[session->reason], session->install.target.index,
             session->bytes, session->rows, took_ms);
    atomic_fetch_add_explicit(&node->stats.catchups[mode][session->reason], 1, memory_order_relaxed);

    struct replay *replay = alloc_zero(sizeof(*replay));
    *replay = (struct replay){.group = group,
                              .peer = session->peer,
                              .after_index = session->install.target.index,
                              .least_lag = group->last.index - session->install.target.index,
                              .advanced_ms = node->now_ms};
    list_init(&replay->link);
    list_append(&node->catchup->replays, &replay->link);

    session_close(session);
}

static void end_sessions(struct group *group, enum err err, const char *text)
{
    struct node *node = group->node;
    LIST_EACH (item, &node->catchup->sessions) {
        struct session *session = CONTAINER_OF(item, struct session, link);
        if (session->group == group && session->state != SESSION_ENDED)
            session_fail(session, err, text);
    }
}

/* Whether this replica may send installs. A replica whose rows were found to be wrong remains leader until it has
 * transferred the slot, but those rows must not be copied. */
static bool may_send(const struct group *group)
{
    return group->role == RAFT_LEADER && replica_may(group, REPLICA_LEAD);
}

void sender_end_obsolete_sessions(struct group *group)
{
    struct node *node = group->node;
    if (list_is_empty(&node->catchup->sessions))
        return;
    if (!may_send(group)) {
        end_sessions(group, ERR_NOT_LEADER, "this node no longer leads the slot");
        return;
    }

    struct raft_status status;
    raft_status(group->raft, &status);
    LIST_EACH (item, &node->catchup->sessions) {
        struct session *session = CONTAINER_OF(item, struct session, link);
        if (session->group != group || session->state == SESSION_ENDED)
            continue;

        const struct raft_progress_status *peer = group_find_progress(&status, session->peer);
        if (status.term != session->term || peer == NULL) {
            session_fail(session, ERR_NOT_LEADER, "the term changed, or the peer left the slot");
            continue;
        }

        /* The session goes on if it is not offered yet, or if the core still tracks it. */
        if (session->state == SESSION_OPENING || peer->install_session == session->install.session)
            continue;

        /* The core is done with the install. It has succeeded if the peer's log now matches up to the target. */
        if (peer->match >= session->install.target.index)
            session_succeed(session);
        else
            session_fail(session, ERR_CONFLICT, "the peer refused it, or had another state at its end");
    }
}

/* ---- the start of a session ------------------------------------------------------------------ */

static struct session *session_find(struct node *node, slot_id slot, node_id peer)
{
    for (struct list *item = node->catchup->sessions.next; item != &node->catchup->sessions; item = item->next) {
        struct session *session = CONTAINER_OF(item, struct session, link);
        if (session->group->slot == slot && session->peer == peer)
            return session;
    }
    return NULL;
}

static void session_task_dropped(struct node_background_task *task)
{
    struct session *session = CONTAINER_OF(task, struct session, task);

    session->is_task_running = false;
}

/* Chooses between a delta and a full install, from the estimate of their sizes, and records the reason for the
 * metrics. */
static void choose_install_kind(struct session *session)
{
    const struct msg_install_sender_estimate *estimate = &session->estimate;
    session->install.kind = RAFT_FULL;
    if (session->is_full_ordered)
        return;

    /* A delta needs the records of all deletes that the peer has missed, and must save at least half of the bytes. */
    if (!estimate->delta_possible) {
        session->reason = NODE_WHY_FLOOR;
    } else if (estimate->delta_bytes >= estimate->full_bytes / 2) {
        session->reason = NODE_WHY_SIZE;
    } else {
        session->reason = NODE_WHY_BEHIND;
        session->install.kind = RAFT_DELTA;
    }
}

/* The first task of a session: takes the snapshot, and chooses the kind of install. Leaves the result in
 * session->err. Thread: background */
static void take_snapshot_run(struct node_background_task *task)
{
    struct session *session = CONTAINER_OF(task, struct session, task);
    assert(session->reader == NULL);
    struct msg *msg = task->node->msg;
    session->err = msg_install_sender_open(msg, session->group->slot, &session->reader, &session->why);
    if (session->err != OK)
        return;

    FAILPOINT("sender.open");
    msg_install_sender_info(session->reader, &session->info);
    session->err =
        msg_install_sender_estimate(session->reader, session->peer_applied_index, &session->estimate, &session->why);
    if (session->err != OK)
        return;

    choose_install_kind(session);
    bool is_delta = session->install.kind == RAFT_DELTA;
    session->install.base = is_delta ? session->peer_applied_index : 0;
    session->err = msg_install_sender_start(session->reader, is_delta ? MSG_INSTALL_DELTA : MSG_INSTALL_FULL,
                                            session->install.base, &session->why);
}

/* Sets the install's Raft configuration to the newest stored one at or before the target. It is committed, because
 * the target is applied. Returns ERR_NOT_FOUND if there is none. */
static enum err load_target_config(struct session *session, struct why *why)
{
    struct group *group = session->group;
    struct raft_install *install = &session->install;
    struct store_iter *iter = store_iter_configs(group->node->store, group->slot);
    enum err config_err = ERR_NOT_FOUND;

    /* The configurations come in ascending order of their log index (store_iter_number), so the last match wins. */
    while (store_iter_next(iter)) {
        struct raft_pos pos = {.index = store_iter_number(iter)};
        struct bytes encoded = store_iter_config(iter, &pos.term);
        if (pos.index <= install->target.index) {
            config_err = wire_config_decode(encoded, &install->config, why);
            install->config_pos = pos;
        }
    }
    enum err err = store_iter_done(iter);
    return err != OK ? err : config_err;
}

/* Returns a new session id, made of the node's id, its start counter, and a count of its sessions. The id must be
 * unique across nodes and restarts: the peer stores it, and resumes its unfinished copy if it is offered the same
 * id. */
static uint64_t next_session_id(struct node *node)
{
    node->catchup->started_count++;
    uint64_t counter = node->catchup->started_count & ((1u << SESSION_COUNTER_BITS) - 1);
    uint64_t boot = store_identity(node->store)->boot & ((1u << SESSION_BOOT_BITS) - 1);
    return node->options.id << (SESSION_COUNTER_BITS + SESSION_BOOT_BITS) | boot << SESSION_COUNTER_BITS | counter;
}

/* Passes the install to the Raft core, which offers it to the peer. Returns false if the install cannot be offered, or
 * if the core no longer wants it. */
static bool session_offer(struct session *session)
{
    struct group *group = session->group;
    struct node *node = group->node;
    assert(group->role == RAFT_LEADER && session->term == raft_current_term(group->raft));

    session->install.session = next_session_id(node);
    session->install.target =
        (struct raft_pos){.term = session->info.applied_term, .index = session->info.applied_index};

    /* The offer names the last applied entry, and the slot's members at that entry. So it cannot be made if nothing is
     * applied yet, or if the members cannot be read. */
    struct why why = {0};
    if (session->info.applied_index == 0 || load_target_config(session, &why) != OK) {
        log_error("node", "cannot offer a catch-up", "slot=%u detail=%s", group->slot, LOG_QUOTED(why.text));
        return false;
    }

    FAILPOINT("sender.offer");
    raft_install_offer(group->raft, session->peer, &session->install);
    group_mark_dirty(group);

    /* The core silently ignores an offer that it no longer wants. Only the peer's status shows that. */
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_progress_status *peer = group_find_progress(&status, session->peer);
    return peer != NULL && peer->install_session == session->install.session;
}

/* If the session's task has met a damaged row, reports that, so that the slot's replicas are checked. Also raises an
 * alarm if no other node has a copy of the slot. */
static void session_report_if_corrupt(struct session *session)
{
    struct group *group = session->group;
    if (session->err != ERR_CORRUPT)
        return;
    damage_found(group->node, group->slot);
    if (group_has_only_copy(group)) {
        group->is_uncopyable = true;
        alarm_raise(group->node, NODE_ALARM_CORRUPT,
                    "slot %u cannot be copied to node %" PRIu64 ", and no other node has it: %s", group->slot,
                    session->peer, session->why.text);
    }
}

/* Offers the install to the peer. Closes the session instead if the snapshot has failed, or if the session has ended or
 * this node has lost its leadership meanwhile. */
static void take_snapshot_done(struct node_background_task *task)
{
    struct session *session = CONTAINER_OF(task, struct session, task);
    struct group *group = session->group;
    struct node *node = group->node;
    assert(session->is_task_running);
    session->is_task_running = false;

    /* Report an error. The session is closed below, even if the whole node has failed. */
    if (session->err == ERR_DISK_FAILED)
        node_fail(node, session->err, session->why.text);
    if (session->err != OK) {
        log_error("node", "cannot read the state of a slot for a catch-up", "slot=%u detail=%s", group->slot,
                  LOG_QUOTED(session->why.text));
        session_report_if_corrupt(session);
    }

    bool has_failed = session->err != OK || node->is_failed;
    bool still_leads = group->role == RAFT_LEADER && raft_current_term(group->raft) == session->term;
    bool may_offer = !has_failed && still_leads && session->state != SESSION_ENDED;
    if (!may_offer || !session_offer(session)) {
        session_close(session);
        return;
    }

    session->state = SESSION_OFFERED;
    node->catchup->on_offer(group, session->peer);
    session->heard_ms = node->now_ms; /* starts the timeout for the first FETCH */

    /* For the log and the metrics, record why a full install was ordered. If sender_order_install was called for this
     * peer, use the reason that it was given. Otherwise the core has ordered it, as happens after a failed delta. */
    if (session->is_full_ordered) {
        const struct slot_catchup *catchup = catchup_of(group);
        bool has_recorded_reason = catchup->ordered_peer == session->peer;
        session->reason = has_recorded_reason ? catchup->ordered_reason : NODE_WHY_REFUSED;
    }

    log_info("node", "catch-up started",
             "slot=%u peer=%" PRIu64 " mode=%s reason=%s session=%" PRIx64 " from=%" PRIu64 " target=%" PRIu64
             " floor=%" PRIu64 " about_bytes=%" PRIu64,
             group->slot, session->peer, mode_names[session_mode(session)], reason_names[session->reason],
             session->install.session, session->peer_applied_index, session->install.target.index, session->info.floor,
             session->install.kind == RAFT_FULL ? session->estimate.full_bytes : session->estimate.delta_bytes);
    group_mark_stats_stale(group);
}

static uint32_t count_sessions(const struct node *node)
{
    uint32_t count = 0;
    for (struct list *item = node->catchup->sessions.next; item != &node->catchup->sessions; item = item->next)
        count++;
    return count;
}

static bool can_start_session(const struct node *node)
{
    return count_sessions(node) < NODE_CATCHUP_OUT_MAX;
}

/* Whether the peer seems to be down. A session for it would only keep other peers waiting. */
static bool peer_is_silent(struct group *group, node_id peer)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_progress_status *progress = group_find_progress(&status, peer);

    for (uint32_t i = 0; i < group->node->peers_count; i++)
        if (group->node->peers[i].member.id == peer && group->node->peers[i].is_link_broken)
            return true;

    if (progress == NULL || !progress->active)
        return true;
    uint64_t silent_ms = progress->silent_ticks * (uint64_t)group->node->options.tick_ms;
    return silent_ms > NODE_PEER_SILENT_MS;
}

/* Queues the peer's install until another session has ended. Without the queue, the install would have to wait until
 * the Raft core requests it again, at a later heartbeat. */
static void queue_need(struct group *group, const struct raft_need *need)
{
    struct catchup *catchup = group->node->catchup;
    for (uint32_t i = 0; i < catchup->waiting_count; i++) {
        const struct waiting_need *other = &catchup->waiting[i];
        if (other->slot == group->slot && other->need.peer == need->peer)
            return;
    }

    /* If the queue is full, drop the need. The core repeats it. */
    if (catchup->waiting_count < NODE_CATCHUP_NEEDS_MAX) {
        catchup->waiting[catchup->waiting_count++] =
            (struct waiting_need){.slot = group->slot, .term = raft_current_term(group->raft), .need = *need};
    }
}

void sender_run(struct node *node)
{
    struct catchup *catchup = node->catchup;
    while (catchup->was_session_freed && catchup->waiting_count > 0 && can_start_session(node)) {
        struct waiting_need next = catchup->waiting[0];
        catchup->waiting_count--;
        memmove(catchup->waiting, catchup->waiting + 1, catchup->waiting_count * sizeof(next));

        struct group *group = node_group(node, next.slot);

        /* A need from an earlier term is out of date, and is dropped. */
        if (group->role == RAFT_LEADER && raft_current_term(group->raft) == next.term)
            sender_start_or_queue(group, &next.need);
    }
    catchup->was_session_freed = false;
}

void sender_start_or_queue(struct group *group, const struct raft_need *need)
{
    struct node *node = group->node;
    if (!may_send(group) || node->is_ending)
        return;

    /* Ignore the need if the peer already has a session, or seems to be down. The core reports it again if it
     * persists. */
    bool has_session = session_find(node, group->slot, need->peer) != NULL;
    if (has_session || peer_is_silent(group, need->peer))
        return;

    if (!can_start_session(node)) {
        queue_need(group, need);
        return;
    }

    /* The zeroed state is SESSION_OPENING. */
    struct session *session = alloc_zero(sizeof(*session));
    session->group = group;
    session->peer = need->peer;
    session->term = raft_current_term(group->raft);
    session->peer_applied_index = need->applied;
    session->is_full_ordered = need->ordered;
    session->started_ms = session->heard_ms = session->advanced_ms = node->now_ms;
    list_init(&session->link);
    list_append(&node->catchup->sessions, &session->link);

    session->task.run = take_snapshot_run;
    session->task.done = take_snapshot_done;
    session->task.forget = session_task_dropped;
    session->is_task_running = true;
    background_submit(node, &session->task);
}

enum err sender_order_install(struct group *group, node_id peer, enum node_catchup_reason reason)
{
    enum err err = raft_order_install(group->raft, peer);
    if (err == OK) {
        catchup_of(group)->ordered_peer = peer;
        catchup_of(group)->ordered_reason = reason;
        group_mark_dirty(group);
    }
    return err;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

/* Reads and encodes the chunk with the number session->next_chunk into session->frame. After the last chunk, also
 * prepares the END in session->end. Leaves the result in session->err. Thread: background */
static void read_chunk_run(struct node_background_task *task)
{
    struct session *session = CONTAINER_OF(task, struct session, task);
    assert(session->reader != NULL);
    struct chunk_out out;
    FAILPOINT("sender.chunk");
    chunk_out_init(&out, session->group->slot, session->install.session, session->term, session->next_chunk);
    buf_clear(&session->frame);
    buf_clear(&session->next_cursor);
    session->err = msg_install_sender_next(
        session->reader, buf_bytes(&session->cursor), task->node->options.catchup_chunk_rows,
        /* max_bytes: the default */ 0, &out, &session->next_cursor, &session->has_read_all, &session->why);

    if (session->err == OK) {
        session->frame_rows = out.head.rows.count;
        chunk_out_end(&out, buf_bytes(&session->next_cursor), &session->frame);
    }
    if (session->err == OK && session->has_read_all)
        session->err =
            msg_install_sender_end(session->reader, buf_bytes(&session->next_cursor), &session->end, &session->why);
    chunk_out_done(&out);
    if (session->err == OK && FAILPOINT_FAILS("sender.failed"))
        session->err = why_set(&session->why, ERR_DISK_FAILED, "failed by failpoint");
}

static void start_next_chunk(struct session *session);

/* Sends the chunk that it has read, and then starts to read the next one, or sends END after the last. A read error
 * fails the session, and a disk failure stops the node. */
static void read_chunk_done(struct node_background_task *task)
{
    struct session *session = CONTAINER_OF(task, struct session, task);
    struct node *node = session->group->node;
    assert(session->is_task_running);
    session->is_task_running = false;

    if (session->state == SESSION_ENDED) {
        session_free(session);
        return;
    }
    if (session->err == ERR_DISK_FAILED) {
        node_fail(node, session->err, session->why.text);
        return; /* sender_free frees the session when the node stops */
    }

    /* While the task ran, the peer has asked to continue at another position. So the result of the task is not needed,
     * whether it is a chunk or an error. */
    if (session->must_seek) {
        start_next_chunk(session);
        return;
    }

    if (session->err != OK) {
        session_report_if_corrupt(session);
        session_fail(session, session->err, session->why.text);
        return;
    }

    if (!send_body(node, session->peer, &session->frame))
        STAT_ADD(node, packets_dropped_total, 1); /* the peer fetches it again */
    node->catchup->tokens -= (int64_t)session->frame.len;
    session->bytes += session->frame.len;
    session->rows += session->frame_rows;
    STAT_ADD(node, catchup_sent_bytes_total, session->frame.len);

    /* The next chunk begins where this one ends. Swapping the buffers avoids a copy. */
    struct buf cursor = session->cursor;
    session->cursor = session->next_cursor;
    session->next_cursor = cursor;
    session->next_chunk++;

    if (session->has_read_all)
        send_end(session);
    group_mark_stats_stale(session->group);
    start_next_chunk(session);
}

/* Starts the task that reads the next chunk, if one is left, and the peer and the rate limit allow it. */
static void start_next_chunk(struct session *session)
{
    struct node *node = session->group->node;
    if (session->is_task_running || session->state != SESSION_STREAMING)
        return;

    if (session->must_seek) {
        session->must_seek = false;
        session->has_read_all = false;
        session->next_chunk = session->seek_chunk;
        buf_clear(&session->cursor);
        buf_append_bytes(&session->cursor, buf_bytes(&session->seek_cursor));
    }

    if (session->has_read_all || node->is_ending)
        return;
    bool is_allowed_by_peer = session->next_chunk < session->chunk_limit;
    bool is_within_rate = node->catchup->tokens > 0;
    if (!is_allowed_by_peer || !is_within_rate)
        return; /* the next FETCH or sender_tick tries again */

    session->task.run = read_chunk_run;
    session->task.done = read_chunk_done;
    session->is_task_running = true;
    background_submit(node, &session->task);
}

/* Whether the link to the peer is still sending. On a slow link, a chunk can take longer than the peer waits before
 * it repeats its FETCH. Resending the chunk each time would keep the link from ever reaching the next one. */
static bool link_is_sending(const struct session *session)
{
    const struct node_world *world = &session->group->node->world;
    return world->is_sending(world->arg, session->peer);
}

/* Handles a FETCH, with which the peer asks for up to fetch->credits chunks, beginning with the chunk fetch->number.
 * Normally the session just reads on. If a chunk was lost, it goes back to the peer's position. */
static void session_handle_fetch(struct session *session, const struct chunk_fetch *fetch)
{
    /* A new FETCH has a higher number than the one before: after writing chunk 4, the peer asks for 5. If it
     * asks for 5 again, that chunk has not arrived. After a broken link, any FETCH counts as such a repeat, because the
     * chunks that were under way may be lost. */
    bool is_repeat =
        session->has_received_fetch && (fetch->number <= session->last_requested_chunk || session->has_lost_link);
    bool is_in_transit = is_repeat && !session->has_lost_link && link_is_sending(session);

    if (fetch->number > session->last_requested_chunk)
        session->advanced_ms = session->group->node->now_ms;
    session->last_requested_chunk = fetch->number;
    session->chunk_limit = fetch->number + fetch->credits;
    session->has_received_fetch = true;
    session->has_lost_link = false;

    if (is_in_transit)
        return;

    /* The peer asks for the chunk after the last one, so it lacks only the END. */
    bool has_sent_all = !session->is_task_running && session->has_read_all;
    if (has_sent_all && fetch->number == session->next_chunk) {
        send_end(session);
        return;
    }

    /* The peer asks for the chunk that is being read. To begin again at each repeat would never finish a slow read. */
    bool is_next = fetch->number == session->next_chunk && bytes_is_equal(fetch->cursor, buf_bytes(&session->cursor));
    if (is_next && session->is_task_running)
        return;

    /* In three cases, the session must move to the peer's cursor before it reads on. start_next_chunk does the seek.
     * - A chunk was lost, and must be read again.
     * - The peer is ahead: for example, the session went back for chunks that seemed lost, but they did arrive.
     * - The session is at the first row, but the peer has some rows already, as its non-empty cursor shows. */
    bool is_peer_ahead = fetch->number > session->next_chunk;
    bool peer_resumes_copy = session->next_chunk == 0 && fetch->cursor.len != 0;
    if (is_repeat || is_peer_ahead || peer_resumes_copy) {
        session->must_seek = true;
        session->seek_chunk = fetch->number;
        buf_clear(&session->seek_cursor);
        buf_append_bytes(&session->seek_cursor, fetch->cursor);
    }
    start_next_chunk(session);
}

static bool session_accepts(const struct session *session, const struct chunk *chunk)
{
    bool is_same = session->install.session == chunk->session && session->term == chunk->term;
    return is_same && session->state != SESSION_ENDED;
}

void sender_handle_fetch(struct node *node, node_id from, const struct chunk *chunk)
{
    struct session *session = session_find(node, chunk->slot, from);
    bool is_keep_alive = chunk->fetch.credits == 0;
    if (session == NULL || !session_accepts(session, chunk)) {
        if (!is_keep_alive) /* the peer may have all chunks, and can then finish alone */
            send_stop(node, from, chunk->slot, chunk->session, chunk->term, ERR_NOT_FOUND);
        return;
    }

    session->heard_ms = node->now_ms;
    if (is_keep_alive)
        return;
    session->state = SESSION_STREAMING;
    session_handle_fetch(session, &chunk->fetch);
}

/* ---- limits ---------------------------------------------------------------------------------- */

/* Adds to catchup->tokens, the number of bytes that all sessions together may send now, at the rate of
 * rate_of_copies. At most a quarter of a second's worth can accumulate, which limits bursts. */
static void refill_tokens(struct node *node)
{
    struct catchup *catchup = node->catchup;
    uint64_t rate = rate_of_copies(node);
    uint64_t passed_ms = node->now_ms - catchup->refilled_ms;
    catchup->refilled_ms = node->now_ms;
    int64_t tokens_max = (int64_t)(rate / 4) + 1; /* never 0, or nothing could be sent */

    /* Count at most one second: that fills the bucket anyway, and refilled_ms is 0 at the first call. */
    passed_ms = MIN(passed_ms, 1000);
    catchup->tokens += (int64_t)(rate * passed_ms / 1000);
    catchup->tokens = MIN(catchup->tokens, tokens_max);
}

/* Frees the replay if its peer has stopped getting closer: it has caught up, or is down, or is slower than the
 * writes. */
static void replay_tick(struct replay *replay)
{
    uint64_t now_ms = replay->group->node->now_ms;
    struct raft_status status;
    raft_status(replay->group->raft, &status);
    const struct raft_progress_status *peer = group_find_progress(&status, replay->peer);

    if (peer != NULL && status.last.index - peer->match < replay->least_lag) {
        replay->least_lag = status.last.index - peer->match;
        replay->advanced_ms = now_ms;
    }
    if (now_ms - replay->advanced_ms >= NODE_CATCHUP_KEEP_MS)
        replay_free(replay);
}

void sender_tick(struct node *node)
{
    LIST_EACH (item, &node->catchup->replays)
        replay_tick(CONTAINER_OF(item, struct replay, link));

    refill_tokens(node);
    LIST_EACH (item, &node->catchup->sessions) {
        struct session *session = CONTAINER_OF(item, struct session, link);
        if (session->state == SESSION_ENDED || session->state == SESSION_OPENING)
            continue;
        if (node->now_ms - session->heard_ms > NODE_CATCHUP_IDLE_MS)
            session_fail(session, ERR_TIMEOUT, "the peer fetched nothing for too long");
        else if (node->now_ms - session->advanced_ms > NODE_CATCHUP_STALL_MS)
            session_fail(session, ERR_TIMEOUT, "the peer got no further for too long");
        else if (node->now_ms - session->started_ms > node_snapshot_max_ms(node->options.erase_deadline_ms))
            session_fail(session, ERR_TIMEOUT, "it took too long: purges would miss erasure.deadline");
        else
            start_next_chunk(session);
    }
}

void sender_on_link_broken(struct node *node, node_id peer)
{
    for (struct list *item = node->catchup->sessions.next; item != &node->catchup->sessions; item = item->next) {
        struct session *session = CONTAINER_OF(item, struct session, link);
        if (session->peer == peer)
            session->has_lost_link = true;
    }
}

void sender_free(struct node *node)
{
    for (struct list *item = list_first(&node->catchup->sessions); item != NULL;
         item = list_first(&node->catchup->sessions)) {
        session_free(CONTAINER_OF(item, struct session, link));
    }
    LIST_EACH (item, &node->catchup->replays)
        replay_free(CONTAINER_OF(item, struct replay, link));
}

/* Returns the index after which the session needs the slot's log, or UINT64_MAX if it needs none of it. */
static raft_index session_pinned_index(const struct session *session, const struct group *group)
{
    if (session->group != group || session->state == SESSION_ENDED)
        return UINT64_MAX;

    /* The target of an opening session is not known yet, so it keeps the whole log. */
    return session->state == SESSION_OPENING ? group->base.index : session->install.target.index;
}

raft_index sender_pinned_index(const struct group *group)
{
    const struct node *node = group->node;
    raft_index pin = UINT64_MAX;
    LIST_EACH (item, &node->catchup->sessions)
        pin = MIN(pin, session_pinned_index(CONTAINER_OF(item, struct session, link), group));

    LIST_EACH (item, &node->catchup->replays) {
        const struct replay *replay = CONTAINER_OF(item, struct replay, link);
        if (replay->group == group)
            pin = MIN(pin, replay->after_index);
    }
    return pin;
}

void sender_unpin(struct group *group, raft_index to, const char *text)
{
    struct catchup *catchup = group->node->catchup;
    LIST_EACH (item, &catchup->sessions) {
        struct session *session = CONTAINER_OF(item, struct session, link);
        if (session_pinned_index(session, group) < to)
            session_fail(session, ERR_TIMEOUT, text);
    }

    LIST_EACH (item, &catchup->replays) {
        struct replay *replay = CONTAINER_OF(item, struct replay, link);
        if (replay->group == group && replay->after_index < to)
            replay_free(replay);
    }
}

/* ---- what clients see ------------------------------------------------------------------------ */

void sender_get_progress(const struct group *group, struct node_replica *ret)
{
    const struct session *session = session_find(group->node, group->slot, ret->node);
    if (session == NULL || session->state == SESSION_OPENING || session->state == SESSION_ENDED)
        return;

    bool is_full = session->install.kind == RAFT_FULL;
    uint64_t total = is_full ? session->estimate.full_bytes : session->estimate.delta_bytes;
    uint64_t passed_ms = group->node->now_ms - session->started_ms;
    ret->transfer_bytes = session->bytes;
    ret->transfer_rows = session->rows;

    /* The total is only an estimate, which the sent bytes may exceed. The remaining time assumes the speed so far. */
    ret->transfer_total_bytes = MAX(total, session->bytes);
    if (session->bytes > 0)
        ret->transfer_eta_ms = (ret->transfer_total_bytes - session->bytes) * passed_ms / session->bytes;
}
