/* SPDX-License-Identifier: Apache-2.0 */
/* GET /v1/cluster and the routes below /v1/slots: the nodes and slots as this node or the slots' leaders see them.
 * Also the transfer of a slot's leadership, and the check whether this node can be stopped safely. */
#include <stdlib.h>
#include <string.h>

#include "certificate/certificate.h"
#include "http/request/json_fields.h"
#include "http/cluster/handlers.h"
#include "http/cluster/metrics.h"
#include "http/cluster/reports.h"
#include "text/jtree.h"
#include "http/request/reply.h"
#include "sys/clock.h"

static struct node_cluster *get_cluster(struct request *req)
{
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    node_get_cluster(http_node(req->http), cluster);
    return cluster;
}

static const char *peer_state(const struct node_peer *peer)
{
    if (peer->draining)
        return "draining";
    return peer->up || peer->self ? "up" : "down";
}

static json_t *peer_json(const struct node_peer *peer)
{
    bool is_refused = peer->refusal[0] != '\0' && !peer->up;
    bool had_contact = peer->last_contact_ms != NODE_UNKNOWN;
    return JTREE_OBJECT({"id", jtree_u64(peer->id)}, {"name", jtree_text(peer->name)},
                        {"state", jtree_text(peer_state(peer))}, {"self", json_boolean(peer->self)},
                        {"address", jtree_text(peer->address)}, {"http_address", jtree_text(peer->http_address)},
                        {"slot_count", jtree_u64(peer->slots)}, {"leader_count", jtree_u64(peer->leaders)},
                        {"version", jtree_nonempty(peer->version)},
                        {"feature_level", jtree_nonzero(peer->feature_level)}, {"leaving", json_boolean(peer->leaving)},
                        {"zone", jtree_text(peer->zone)}, {"refused", is_refused ? jtree_text(peer->refusal) : NULL},
                        {"last_contact_ms", jtree_known(had_contact, peer->last_contact_ms)});
}

static json_t *peers_json(const struct node_cluster *cluster)
{
    json_t *peers = json_array();
    for (uint32_t i = 0; i < cluster->peers_count; i++)
        json_array_append_new(peers, peer_json(&cluster->peers[i]));
    return peers;
}

/* Returns when the last backup of this kind ended, or JSON null if there is none. The result includes the age, so
 * that clients do not depend on their own clocks. */
static json_t *last_backup_json(const struct node *node, enum node_backup_kind kind)
{
    uint64_t ended_ms = node_last_backup_ms(node, kind), now_ms = node_time_ms(node);
    if (ended_ms == 0)
        return json_null();
    return JTREE_OBJECT({"ended_at", jtree_u64(ended_ms)}, {"age_ms", jtree_u64(now_ms - MIN(ended_ms, now_ms))});
}

static json_t *cluster_json(struct request *req, const struct node_cluster *cluster)
{
    struct node_copies copies = node_get_copies(http_node(req->http));
    return JTREE_OBJECT(
        {"cluster_name", jtree_text(cluster->cluster_id)}, {"cluster_id", jtree_nonempty(cluster->identity)},
        {"replica_count", jtree_u64(cluster->replica_count)}, {"nodes", peers_json(cluster)},
        {"copies", JTREE_OBJECT({"up_count", jtree_u64(copies.up)}, {"wanted_count", jtree_u64(copies.wanted)})},
        {"last_backup", last_backup_json(http_node(req->http), NODE_BACKUP_ANY)},
        {"last_full_backup", last_backup_json(http_node(req->http), NODE_BACKUP_FULL)},
        {"slot_count", jtree_u64(cluster->slots_total)}, {"led_slot_count", jtree_u64(cluster->slots_with_leader)},
        {"degraded_slot_count", jtree_u64(cluster->slots_degraded)},
        {"feature_level", jtree_u64(cluster->feature_level)}, {"served_by", jtree_u64(cluster->self)},
        {"version", jtree_text(LETHE_VERSION)});
}

static json_t *report_json(const struct node_report *report)
{
    char key[CERTIFICATE_KEY_TEXT_SIZE];
    bool is_ready = report->readiness.err == OK;
    certificate_key_format(report->public_key, key);
    return JTREE_OBJECT({"ready", json_boolean(is_ready)},
                        {"detail", is_ready ? NULL : jtree_text(report->readiness.text)},
                        {"certificate_key", jtree_text(key)});
}

static void send_with_reports(struct request *req, const struct reports *reports)
{
    json_t *root = cluster_json(req, reports->cluster), *nodes = json_object_get(root, "nodes");

    for (uint32_t i = 0; i < reports->count; i++)
        if (reports->nodes[i].failure == NULL)
            json_object_set_new(json_array_get(nodes, i), "report", report_json(&reports->nodes[i].report));

    json_object_set_new(root, "unreachable", reports_unreachable_json(reports));
    reply_json_take(req, 200, root);
}

void cluster_run(struct request *req)
{
    struct why why = {.err = OK};
    bool wants_reports = false;
    if (query_bool(&req->query, "reports", &wants_reports, &why) != OK)
        reply_problem(req, why.err, &why);
    else if (wants_reports)
        reports_collect(req, send_with_reports, NULL);
    else
        reply_json_take(req, 200, cluster_json(req, get_cluster(req)));
}

/* ---- slots ---------------------------------------------------------------------------------------- */
static json_t *transfer_json(const struct node_replica *replica)
{
    return JTREE_OBJECT({"bytes", jtree_u64(replica->transfer_bytes)}, {"row_count", jtree_u64(replica->transfer_rows)},
                        {"total_bytes", jtree_u64(replica->transfer_total_bytes)},
                        {"eta_ms", jtree_nonzero(replica->transfer_eta_ms)});
}

static const char *role_of(const struct node_replica *replica)
{
    if (replica->leader)
        return "leader";
    return replica->learner ? "learner" : "follower";
}

static json_t *replica_json(const struct node_replica *replica)
{
    static const char *const states[] = {[NODE_PROBE] = "probe",
                                         [NODE_REPLICATE] = "replicate",
                                         [NODE_DELTA] = "delta",
                                         [NODE_FULL] = "full",
                                         [NODE_DOWN] = "down"};
    static const char *const checked[] = {
        [NODE_UNCHECKED] = "unchecked", [NODE_CHECKED_OK] = "ok", [NODE_DIVERGED] = "diverged"};
    assert(replica->state < ARRAY_LEN(states) && replica->checked < ARRAY_LEN(checked));

    bool has_transfer = replica->state == NODE_DELTA || replica->state == NODE_FULL;
    return JTREE_OBJECT(
        {"node", jtree_u64(replica->node)}, {"role", jtree_text(role_of(replica))},
        {"match_index", jtree_known(!replica->unheard, replica->match_index)},
        {"applied_index", jtree_known(!replica->unheard, replica->applied_index)},
        {"state", jtree_text(states[replica->state])}, {"lag_count", jtree_known(!replica->unheard, replica->lag)},
        {"checked", jtree_text(checked[replica->checked])}, {"checked_index", jtree_nonzero(replica->checked_index)},
        {"transfer", has_transfer ? transfer_json(replica) : NULL});
}

/* Returns a slot as JSON. is_local is true for /v1/slots/{slot}/local. `whose` says which node supplied the data:
 * "leader" or "local". */
static json_t *slot_json(const struct node_slot *slot, bool is_local, const char *whose)
{
    char digest[HASH128_HEX_SIZE];
    hash128_hex(slot->digest, digest);
    /* A digest is only meaningful with the index of the state that it was computed from. */
    bool is_of_digest = is_local && slot->has_counts;

    json_t *replicas = json_array();
    for (uint32_t i = 0; i < slot->replicas_count; i++)
        json_array_append_new(replicas, replica_json(&slot->replicas[i]));

    return JTREE_OBJECT({"slot", jtree_u64(slot->slot)}, {"leader", jtree_u64(slot->leader)},
                        {"term", jtree_u64(slot->term)}, {"commit_index", jtree_u64(slot->commit_index)},
                        {"applied_index", jtree_u64(is_of_digest ? slot->digest_index : slot->applied_index)},
                        {"first_index", jtree_u64(slot->first_index)}, {"last_index", jtree_u64(slot->last_index)},
                        {"log_count", jtree_u64(slot->log_count)}, {"log_bytes", jtree_u64(slot->log_bytes)},
                        {"delete_log_floor", jtree_known(slot->has_counts, slot->delete_log_floor)},
                        {"delete_log_count", jtree_known(slot->has_counts, slot->delete_log_count)},
                        {"digest", slot->has_counts ? jtree_text(digest) : json_null()},
                        {"digest_index", jtree_known(slot->has_counts, slot->digest_index)},
                        {"channel_count", jtree_known(slot->has_counts, slot->channels)},
                        {"replica_state", jtree_text(node_slot_state_slug(slot))},
                        {"undecided", json_boolean(slot->undecided)}, {"degraded", json_boolean(slot->degraded)},
                        {"view", jtree_text(whose)}, {"replicas", replicas});
}

/* Copies this node's view of a slot. Waits for the disk only on a disk-read thread (is_long). Returns false if there
 * is no such slot. */
static bool get_slot(struct request *req, uint32_t number, struct node_slot *ret)
{
    memset(ret, 0, sizeof(*ret));
    if (req->is_long)
        return node_get_slot(http_node(req->http), number, ret);
    return node_try_get_slot(http_node(req->http), number, ret);
}

/* If the slot's stored counters (channels, delete log, digest) were not cached, schedules `again` on a thread that may
 * wait for the disk, and returns true. */
static bool retry_on_read_thread(struct request *req, const struct node_slot *slot, request_handler *again)
{
    if (slot->has_counts || req->is_long || metrics_is_disk_slow(req))
        return false;

    req->is_long = true;
    request_yield(req, again);
    return true;
}

/* Only the leader of a slot knows the state of all replicas. Slots are therefore requested from their leaders,
 * SLOTS_AT_ONCE at a time. During a leadership transfer, the call waits for the next leader. If a leader does not
 * answer within SLOT_VIEW_WAIT_MS, this node's own view is returned, with "view": "local". */
enum { SLOTS_AT_ONCE = 64, SLOT_VIEW_WAIT_MS = 1000 };

/* A walk over all slots, which calls on_slot for each of them and then on_end. */
struct slots_state {
    struct node_call *calls; /* in arena; those of the current group of slots */
    uint32_t at, end;        /* slots that are not visited yet */
    uint32_t group_end;      /* the current group has the slots from `at` to group_end - 1 */
    struct node_slot *slot;  /* buffer for one slot */
    void (*on_slot)(struct request *req, const struct node_slot *slot, bool is_leaders);
    request_handler *on_end;
    request_handler *on_safe; /* on_safe, unsafe and is_unknown are for slots_check_stop */
    struct why unsafe;
    bool is_unknown;
    bool shows_counts; /* on_slot needs the counters that are read from the store */
};

static bool is_led_here(const struct request *req, const struct node_slot *slot)
{
    return slot->leader == node_self(http_node(req->http));
}

static bool has_leader(const struct node_slot *slot)
{
    return slot->leader != 0 || slot->in_handover;
}

/* Prepares a call that asks the slot's leader for its view of the slot. */
static void prepare_view(struct request *req, struct node_call *call, uint32_t slot)
{
    request_prepare_call(req, call, NODE_CALL_SLOT, slot);
    uint64_t soon_ms = clock_mono_ms() + SLOT_VIEW_WAIT_MS;
    if (soon_ms < call->deadline_ms)
        call->deadline_ms = soon_ms;
}

/* Copies the leader's view to *slot, and frees the call's result. Returns false, and leaves *slot unchanged, if the
 * call did not return a view. */
static bool take_view(const struct node_call *call, struct node_slot *slot)
{
    bool has = call->err == OK && call->admin != NULL && call->admin->has_slot;
    if (has)
        *slot = call->admin->slot;
    free(call->admin);
    return has;
}

/* Calls on_slot for each slot from state->at to group_end - 1. calls has one call per slot with a leader, in ascending
 * order. */
static void visit_group(struct request *req, struct slots_state *state, const struct node_call *calls, uint32_t count)
{
    uint32_t next = 0;
    for (; state->at < state->group_end; state->at++) {
        if (!get_slot(req, state->at, state->slot))
            continue;

        /* The leader's view replaces the local one, if it has arrived. */
        bool is_leaders = false;
        if (next < count && calls[next].slot == state->at) {
            is_leaders = take_view(&calls[next], state->slot);
            next++;
        }
        state->on_slot(req, state->slot, is_leaders || is_led_here(req, state->slot));
    }
}

static void continue_slots(struct request *req);

static void slots_answered(struct request *req)
{
    visit_group(req, req->state, req->calls, req->calls_count);
    continue_slots(req);
}

static void slots_end(struct request *req)
{
    buf_append_string(&req->out, "],\"more\":false}");
    reply_send(req, 200, MEDIA_JSON);
}

/* Continues the walk with the next group of slots, or ends it. */
static void continue_slots(struct request *req)
{
    struct slots_state *state = req->state;
    while (state->at < state->end) {
        if (request_should_yield(req)) {
            request_yield(req, continue_slots);
            return;
        }

        /* Gather the next group. Only a slot with a leader gets a call. */
        uint32_t count = 0;
        struct node_call *calls = state->calls;
        state->group_end = state->at;
        for (; state->group_end < state->end && count < SLOTS_AT_ONCE; state->group_end++) {
            if (!get_slot(req, state->group_end, state->slot))
                continue;
            if (state->shows_counts && retry_on_read_thread(req, state->slot, continue_slots))
                return;
            if (has_leader(state->slot))
                prepare_view(req, &calls[count++], state->group_end);
        }

        if (count > 0) {
            request_wait_calls(req, calls, count, slots_answered);
            return;
        }

        /* No slot of the group has a leader, so there is nothing to wait for. */
        visit_group(req, state, NULL, 0);
    }

    state->on_end(req);
}

static struct slots_state *slots_begin(struct request *req)
{
    struct slots_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->slot = arena_alloc(&req->arena, sizeof(*state->slot));
    state->end = node_slot_count(http_node(req->http));
    state->calls = arena_alloc(&req->arena, MIN(state->end, SLOTS_AT_ONCE) * sizeof(*state->calls));
    return state;
}

/* Writes each slot as text right away, because a JSON tree of all slots would take about ten times the memory of its
 * text. */
static void list_slot(struct request *req, const struct node_slot *slot, bool is_leaders)
{
    jtree_append_take(&req->out, slot_json(slot, false, is_leaders ? "leader" : "local"));
}

void slots_run(struct request *req)
{
    struct slots_state *state = slots_begin(req);
    state->on_slot = list_slot;
    state->shows_counts = true;
    state->on_end = slots_end;

    buf_append_string(&req->out, "{\"slots\":[");
    continue_slots(req);
}

/* Records in state->unsafe the first slot that needs this node for its majority, or that may need it. */
static void judge_stop(struct request *req, const struct node_slot *slot, bool is_leaders)
{
    struct slots_state *state = req->state;
    bool is_needed = false, has_unheard = false;
    for (uint32_t i = 0; i < slot->replicas_count; i++) {
        const struct node_replica *replica = &slot->replicas[i];
        is_needed |= replica->node == node_self(http_node(req->http)) && replica->is_needed;
        has_unheard |= replica->unheard && replica->state != NODE_DOWN;
    }

    if (state->unsafe.err != OK) /* an earlier slot has already given a reason */
        return;
    if (is_leaders && !is_needed) /* only the leader's view can show that the slot does not need this node */
        return;

    /* A replica that has not answered its leader yet may still turn out to be up to date. */
    state->is_unknown = !is_leaders || has_unheard;
    why_set(&state->unsafe, ERR_NEEDS_MAINTENANCE,
            state->is_unknown ? "it is not known whether slot %u needs this node"
                              : "slot %u would lose its majority without this node",
            slot->slot);
}

static void stop_judge_again(struct request *req)
{
    struct slots_state *state = req->state;
    state->at = 0;
    state->unsafe.err = OK;
    continue_slots(req);
}

/* Ends slots_check_stop. If the result is unknown, retries for a moment: a new leader needs time to hear from its
 * replicas. */
static void stop_judged(struct request *req)
{
    struct slots_state *state = req->state;
    if (state->unsafe.err == OK) {
        state->on_safe(req);
        return;
    }

    if (state->is_unknown && request_wait_seen(req, stop_judge_again))
        return;
    reply_problem(req, state->unsafe.err, &state->unsafe);
}

void slots_check_stop(struct request *req, request_handler *on_safe)
{
    struct slots_state *state = slots_begin(req);
    state->on_slot = judge_stop;
    state->on_end = stop_judged;
    state->on_safe = on_safe;
    continue_slots(req);
}

static void send_slot(struct request *req, const struct node_slot *slot, bool is_local, const char *whose)
{
    reply_set_applied(req, is_local ? slot->digest_index : slot->applied_index);
    reply_json_take(req, 200, slot_json(slot, is_local, whose));
}

static void slot_answered(struct request *req)
{
    struct node_slot *slot = req->state;
    bool is_leaders = take_view(&req->call, slot);
    send_slot(req, slot, false, is_leaders ? "leader" : "local");
}

/* Replies with the slot req->slot: as this node sees it if is_local, and otherwise as its leader does, if possible. */
static void one_slot(struct request *req, bool is_local)
{
    struct node_slot *slot = req->state = arena_alloc(&req->arena, sizeof(*slot));
    if (!get_slot(req, req->slot, slot)) {
        struct why why;
        why_set(&why, ERR_NOT_FOUND, "this node has no replica of slot %u", req->slot);
        reply_problem(req, ERR_NOT_FOUND, &why);
        return;
    }
    if (retry_on_read_thread(req, slot, is_local ? slot_local_run : slot_run))
        return;

    if (is_local) {
        send_slot(req, slot, true, "local");
    } else if (is_led_here(req, slot)) {
        send_slot(req, slot, false, "leader");
    } else if (has_leader(slot)) {
        prepare_view(req, &req->call, req->slot);
        request_wait_calls(req, &req->call, 1, slot_answered);
    } else {
        send_slot(req, slot, false, "local");
    }
}

void slot_run(struct request *req)
{
    one_slot(req, false);
}

void slot_local_run(struct request *req)
{
    one_slot(req, true);
}

/* ---- transfer of leadership ------------------------------------------------------------------ */
static void transfer_done(struct request *req)
{
    struct node_slot *slot = req->state;
    if (reply_calls_error(req))
        return;

    /* Wait a moment until this node knows the new leader too, so that the client's next request finds it. */
    bool is_behind = get_slot(req, req->slot, slot) && slot->leader != req->call.leader;
    if (is_behind && request_wait_seen(req, transfer_done))
        return;

    reply_json_take(req, 200, JTREE_OBJECT({"slot", jtree_u64(req->slot)}, {"leader", jtree_u64(req->call.leader)}));
}

void transfer_leader_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    uint64_t to = 0;
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_number(body, "to", 1, UINT16_MAX, &to, NULL, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    request_prepare_call(req, &req->call, NODE_CALL_TRANSFER, req->slot);
    req->call.transfer.to = (node_id)to;
    req->state = arena_alloc(&req->arena, sizeof(struct node_slot));
    request_wait_calls(req, &req->call, 1, transfer_done);
}
