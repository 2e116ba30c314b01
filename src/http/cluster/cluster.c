/* SPDX-License-Identifier: Apache-2.0 */
/* GET /v1/cluster and the routes below /v1/slots: the nodes and slots as this node or the slots' leaders see them.
 * Also the transfer of a slot's leadership, and the check whether this node can be stopped safely.
 *
 * A *view* is what one node knows about a slot (struct node_slot); only the leader's view has the state of all
 * replicas. Its *counts* (has_counts) are the values that come from the store, such as the digest, and so may need the
 * disk. */
#include <stdlib.h>
#include <string.h>

#include "certificate/certificate.h"
#include "http/request/json_fields.h"
#include "http/cluster/handlers.h"
#include "http/cluster/metrics.h"
#include "http/cluster/reports.h"
#include "http/cluster/summary.h"
#include "text/jtree.h"
#include "http/request/reply.h"
#include "sys/clock.h"

/* Returns a copy of what this node knows about the cluster, in the request's arena. */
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

/* Returns one node of the cluster as JSON. `refused` appears only for a node that is down because its handshake with
 * this node is refused. */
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
                        {"last_contact_ms", jtree_u64_if_known(had_contact, peer->last_contact_ms)});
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

static json_t *schedule_json(const struct node *node, const struct node_cluster *cluster)
{
    uint64_t changed_ms = cluster->schedule_changed_ms, now_ms = node_time_ms(node);
    if (changed_ms == 0)
        return json_null();
    return JTREE_OBJECT({"idle_ms", jtree_u64(now_ms - MIN(changed_ms, now_ms))});
}

/* Returns the reply of GET /v1/cluster, without the reports. "cluster_name" is the configured name, and "cluster_id" is
 * a random id. "copies" says how many replicas are up in the slot that has the fewest, and how many it should have. */
static json_t *cluster_json(struct request *req, const struct node_cluster *cluster)
{
    struct node_copies copies = node_get_copies(http_node(req->http));
    return JTREE_OBJECT(
        {"cluster_name", jtree_text(cluster->cluster_id)}, {"cluster_id", jtree_nonempty(cluster->identity)},
        {"replica_count", jtree_u64(cluster->replica_count)}, {"nodes", peers_json(cluster)},
        {"copies", JTREE_OBJECT({"up_count", jtree_u64(copies.up)}, {"wanted_count", jtree_u64(copies.wanted)})},
        {"last_backup", last_backup_json(http_node(req->http), NODE_BACKUP_ANY)},
        {"last_full_backup", last_backup_json(http_node(req->http), NODE_BACKUP_FULL)},
        {"backup_schedule", schedule_json(http_node(req->http), cluster)},
        {"old_data_remains", json_boolean(cluster->has_old_data)}, {"slot_count", jtree_u64(cluster->slots_total)},
        {"led_slot_count", jtree_u64(cluster->slots_with_leader)},
        {"under_replicated_slot_count", jtree_u64(cluster->slots_under_replicated)},
        {"feature_level", jtree_u64(cluster->feature_level)}, {"served_by", jtree_u64(cluster->self)},
        {"version", jtree_text(LETHE_VERSION)});
}

/* Returns the part of a node's report that GET /v1/cluster shows: whether the node is ready, and the public key for
 * its certificates of erasure. */
static json_t *report_json(const struct node_report *report)
{
    char key[CERTIFICATE_KEY_TEXT_SIZE];
    bool is_ready = report->readiness.err == OK;
    certificate_key_format(report->public_key, key);
    return JTREE_OBJECT({"ready", json_boolean(is_ready)},
                        {"detail", is_ready ? NULL : jtree_text(report->readiness.text)},
                        {"certificate_key", jtree_text(key)});
}

/* ---- slots ---------------------------------------------------------------------------------------- */

static json_t *copy_progress_json(const struct node_replica *replica)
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

/* Returns a replica as JSON. Its indexes and lag are null if it has not answered the current leader yet. */
static json_t *replica_json(const struct node_slot *slot, const struct node_replica *replica)
{
    static const char *const states[] = {[NODE_PROBE] = "probe",
                                         [NODE_REPLICATE] = "replicate",
                                         [NODE_DELTA] = "delta",
                                         [NODE_FULL] = "full",
                                         [NODE_DOWN] = "down"};
    static const char *const checked[] = {
        [NODE_UNCHECKED] = "unchecked", [NODE_CHECKED_OK] = "ok", [NODE_DIVERGED] = "diverged"};
    assert(replica->state < ARRAY_LEN(states) && replica->checked < ARRAY_LEN(checked));

    /* In these two states the replica receives a copy of the slot's changed rows, or of all rows. */
    bool has_transfer = replica->state == NODE_DELTA || replica->state == NODE_FULL;
    return JTREE_OBJECT({"node", jtree_u64(replica->node)}, {"role", jtree_text(role_of(replica))},
                        {"match_index", jtree_u64_if_known(!replica->unheard, replica->match_index)},
                        {"applied_index", jtree_u64_if_known(!replica->unheard, replica->applied_index)},
                        {"state", jtree_text(states[replica->state])},
                        {"lag_count", jtree_u64_if_known(node_is_lag_known(slot, replica), replica->lag)},
                        {"checked", jtree_text(checked[replica->checked])},
                        {"checked_index", jtree_nonzero(replica->checked_index)},
                        {"transfer", has_transfer ? copy_progress_json(replica) : NULL});
}

/* Returns the applied log index that a reply shows: normally the slot's current one. GET /v1/slots/{slot}/local
 * (is_local_route) instead shows the index at which its digest was computed, if it has a digest, because digests can be
 * compared only at the same index. */
static uint64_t shown_applied_index(const struct node_slot *slot, bool is_local_route)
{
    return is_local_route && slot->has_counts ? slot->digest_index : slot->applied_index;
}

/* Returns a view of a slot as JSON. `view_name` tells the client whose view it is: "leader", or "local" for this
 * node's. The counts are null if the view lacks them. */
static json_t *slot_json(const struct node_slot *slot, bool is_local_route, const char *view_name)
{
    char digest[HASH128_HEX_SIZE];
    hash128_hex(slot->digest, digest);

    json_t *replicas = json_array();
    for (uint32_t i = 0; i < slot->replicas_count; i++)
        json_array_append_new(replicas, replica_json(slot, &slot->replicas[i]));

    return JTREE_OBJECT({"slot", jtree_u64(slot->slot)}, {"leader", jtree_u64(slot->leader)},
                        {"term", jtree_u64(slot->term)}, {"commit_index", jtree_u64(slot->commit_index)},
                        {"applied_index", jtree_u64(shown_applied_index(slot, is_local_route))},
                        {"first_index", jtree_u64(slot->first_index)}, {"last_index", jtree_u64(slot->last_index)},
                        {"log_count", jtree_u64(slot->log_count)}, {"log_bytes", jtree_u64(slot->log_bytes)},
                        {"delete_log_floor", jtree_u64_if_known(slot->has_counts, slot->delete_log_floor)},
                        {"delete_log_count", jtree_u64_if_known(slot->has_counts, slot->delete_log_count)},
                        {"digest", slot->has_counts ? jtree_text(digest) : json_null()},
                        {"digest_index", jtree_u64_if_known(slot->has_counts, slot->digest_index)},
                        {"channel_count", jtree_u64_if_known(slot->has_counts, slot->channels)},
                        {"replica_state", jtree_text(node_slot_state_slug(slot))},
                        {"undecided", json_boolean(slot->undecided)},
                        {"under_replicated", json_boolean(slot->under_replicated)}, {"view", jtree_text(view_name)},
                        {"replicas", replicas});
}

/* Copies this node's view of a slot. Unless req->is_long is set, it does not wait for the disk, and may leave the
 * counts out. Returns false if there is no such slot. */
static bool copy_local_view_if_slot_exists(struct request *req, uint32_t number, struct node_slot *ret)
{
    memset(ret, 0, sizeof(*ret));
    if (req->is_long)
        return node_get_slot(http_node(req->http), number, ret);
    return node_try_get_slot(http_node(req->http), number, ret);
}

/* If the view lacks its counts because they were not in memory, schedules the handler `again` on a thread that may
 * wait for the disk, and returns true. Returns false if the request is on such a thread already, or the disk is
 * slow. */
static bool retry_if_counts_need_disk(struct request *req, const struct node_slot *slot, request_handler *again)
{
    if (slot->has_counts || req->is_long || metrics_is_disk_slow(req))
        return false;

    req->is_long = true;
    request_yield(req, again);
    return true;
}

/* The views are requested from their leaders, SLOTS_AT_ONCE at a time. If a leader does not answer within
 * SLOT_VIEW_WAIT_MS, this node's own view is returned, with "view": "local". */
enum { SLOTS_AT_ONCE = 64, SLOT_VIEW_WAIT_MS = 1000 };

/* A walk over all slots, which calls on_slot for each of them and then on_end. */
struct slot_walk {
    struct node_call *calls;         /* in arena; those of the current round of slots */
    uint32_t next_slot, slots_count; /* the slots from next_slot on are not visited yet */
    uint32_t round_end;              /* the current round has the slots from `next_slot` to round_end - 1 */
    struct node_slot *view;          /* buffer for the view of one slot */
    void (*on_slot)(struct request *req, const struct node_slot *slot, bool is_leader_view);
    request_handler *on_end;
    /* For cluster_run; in arena: */
    const struct reports *reports;
    struct slot_census *census;
    /* For slots_check_stop: */
    request_handler *on_safe;
    struct why refusal;        /* why this node must not stop; err OK: no slot has given a reason */
    bool is_refusal_uncertain; /* the reason is only that a slot's state is not known */
    bool needs_counts;         /* on_slot needs the counts of each slot; set only by slots_run */
};

static bool is_led_here(const struct request *req, const struct node_slot *slot)
{
    return slot->leader == node_self(http_node(req->http));
}

/* Returns whether the slot has a leader that can be asked. During a transfer of leadership it counts as having one,
 * because a call waits for the next leader. */
static bool has_leader_to_ask(const struct node_slot *slot)
{
    return slot->leader != 0 || slot->in_handover;
}

/* Prepares a call that asks the slot's leader for its view of the slot, and waits at most SLOT_VIEW_WAIT_MS. */
static void prepare_view_call(struct request *req, struct node_call *call, uint32_t slot)
{
    request_prepare_call(req, call, NODE_CALL_SLOT, slot);
    uint64_t soon_ms = clock_mono_ms() + SLOT_VIEW_WAIT_MS;
    if (soon_ms < call->deadline_ms)
        call->deadline_ms = soon_ms;
}

/* Copies the leader's view to *slot, and frees the call's result. Returns false, and leaves *slot unchanged, if the
 * call did not return a view. */
static bool copy_view_and_free_result(const struct node_call *call, struct node_slot *slot)
{
    bool has_view = call->err == OK && call->admin != NULL && call->admin->has_slot;
    if (has_view)
        *slot = call->admin->slot;
    free(call->admin);
    return has_view;
}

/* Calls walk->on_slot for each slot of the current round. It passes the leader's view if the leader has answered, and
 * otherwise this node's view. `calls` has the finished requests to the leaders, in the order of the slots. A slot
 * without a leader has no call. */
static void visit_round(struct request *req, struct slot_walk *walk, const struct node_call *calls, uint32_t count)
{
    uint32_t next_call = 0;
    for (; walk->next_slot < walk->round_end; walk->next_slot++) {
        if (!copy_local_view_if_slot_exists(req, walk->next_slot, walk->view))
            continue;

        bool is_leader_view = false;
        if (next_call < count && calls[next_call].slot == walk->next_slot) {
            is_leader_view = copy_view_and_free_result(&calls[next_call], walk->view);
            next_call++;
        }

        /* If this node is the leader, its own view is the leader's view, even if the call has failed. */
        walk->on_slot(req, walk->view, is_leader_view || is_led_here(req, walk->view));
    }
}

static void continue_walk(struct request *req);

static void on_round_answered(struct request *req)
{
    visit_round(req, req->state, req->calls, req->calls_count);
    continue_walk(req);
}

/* Ends GET /v1/slots after the last slot: closes the JSON that slots_run has begun, and replies. */
static void finish_slot_list(struct request *req)
{
    buf_append_string(&req->out, "],\"more\":false}");
    reply_send(req, 200, MEDIA_JSON);
}

/* Asks the leaders of the next round of slots for their views. When they have answered, on_round_answered visits these
 * slots and calls this function again. After the last slot, runs walk->on_end. */
static void continue_walk(struct request *req)
{
    struct slot_walk *walk = req->state;
    while (walk->next_slot < walk->slots_count) {
        if (request_should_yield(req)) {
            request_yield(req, continue_walk);
            return;
        }

        /* Gather the next round. Only a slot with a leader gets a call. */
        uint32_t calls_count = 0;
        struct node_call *calls = walk->calls;
        walk->round_end = walk->next_slot;
        for (; walk->round_end < walk->slots_count && calls_count < SLOTS_AT_ONCE; walk->round_end++) {
            if (!copy_local_view_if_slot_exists(req, walk->round_end, walk->view))
                continue;

            /* If the reply needs counts that are not in memory, run this function again on a thread that may read the
             * disk. It can gather the round anew, because the calls are only prepared here, and not yet sent. */
            if (walk->needs_counts && retry_if_counts_need_disk(req, walk->view, continue_walk))
                return;
            if (has_leader_to_ask(walk->view))
                prepare_view_call(req, &calls[calls_count++], walk->round_end);
        }

        if (calls_count > 0) {
            request_wait_calls(req, calls, calls_count, on_round_answered);
            return;
        }

        /* No slot of the round has a leader, so there is nothing to wait for. */
        visit_round(req, walk, /* calls */ NULL, /* count */ 0);
    }

    walk->on_end(req);
}

/* Sets req->state to a new walk over all slots. The caller sets its callbacks, and starts it with continue_walk. */
static struct slot_walk *new_walk(struct request *req)
{
    struct slot_walk *walk = req->state = arena_zero(&req->arena, sizeof(*walk));
    walk->view = arena_alloc(&req->arena, sizeof(*walk->view));
    walk->slots_count = node_slot_count(http_node(req->http));
    walk->calls = arena_alloc(&req->arena, MIN(walk->slots_count, SLOTS_AT_ONCE) * sizeof(*walk->calls));
    return walk;
}

/* Appends one slot to the reply of GET /v1/slots. It writes the text right away, because a JSON tree of all slots would
 * take about ten times as much memory. */
static void append_slot(struct request *req, const struct node_slot *slot, bool is_leader_view)
{
    jtree_append_take(&req->out, slot_json(slot, /* is_local_route */ false, is_leader_view ? "leader" : "local"));
}

/* GET /v1/slots */
void slots_run(struct request *req)
{
    struct slot_walk *walk = new_walk(req);
    walk->on_slot = append_slot;
    walk->needs_counts = true;
    walk->on_end = finish_slot_list;

    buf_append_string(&req->out, "{\"slots\":[");
    continue_walk(req);
}

/* Runs when all slots have been counted. Replies with the cluster and its health, and adds each report to its node. The
 * reports are in the same order as the nodes. */
static void reply_with_reports(struct request *req)
{
    const struct slot_walk *walk = req->state;
    const struct reports *reports = walk->reports;
    json_t *root = cluster_json(req, reports->cluster), *nodes = json_object_get(root, "nodes");

    for (uint32_t i = 0; i < reports->count; i++)
        if (reports->nodes[i].failure == NULL)
            json_object_set_new(json_array_get(nodes, i), "report", report_json(&reports->nodes[i].report));

    json_object_set_new(root, "unreachable", reports_unreachable_json(reports));
    json_object_set_new(root, "health", summary_of_cluster(walk->census, reports));
    reply_json_take(req, 200, root);
}

static void count_slot(struct request *req, const struct node_slot *slot, bool is_leader_view)
{
    const struct slot_walk *walk = req->state;
    summary_count_slot(walk->census, walk->reports, slot, is_leader_view);
}

static void on_reports_collected(struct request *req, const struct reports *reports)
{
    struct slot_walk *walk = new_walk(req);
    walk->reports = reports;
    walk->census = arena_zero(&req->arena, sizeof(*walk->census));
    walk->on_slot = count_slot;
    walk->on_end = reply_with_reports;
    continue_walk(req);
}

/* GET /v1/cluster. Only if the parameter `reports` is set, it asks all nodes, and then the leaders of the slots. */
void cluster_run(struct request *req)
{
    struct why why = {.err = OK};
    bool wants_reports = false;
    if (query_bool(&req->query, "reports", &wants_reports, &why) != OK)
        reply_problem(req, why.err, &why);
    else if (wants_reports)
        reports_collect(req, on_reports_collected, /* arg */ NULL);
    else
        reply_json_take(req, 200, cluster_json(req, get_cluster(req)));
}

/* Called for each slot by the walk that checks whether this node can be stopped safely. A slot allows that only if its
 * leader says that it keeps a majority of up-to-date replicas without this node. Otherwise this function puts the
 * reason into walk->refusal. */
static void check_slot_needs_node(struct request *req, const struct node_slot *slot, bool is_leader_view)
{
    struct slot_walk *walk = req->state;
    bool majority_needs_this_node = false, has_unheard_replica = false;
    for (uint32_t i = 0; i < slot->replicas_count; i++) {
        const struct node_replica *replica = &slot->replicas[i];
        majority_needs_this_node |= (replica->node == node_self(http_node(req->http))) && replica->is_needed;
        has_unheard_replica |= replica->unheard && replica->state != NODE_DOWN;
    }

    if (walk->refusal.err != OK) /* an earlier slot has already given a reason */
        return;
    if (is_leader_view && !majority_needs_this_node)
        return;

    /* The stop is refused. In two cases the cause may be only a lack of information: the leader has not answered, or it
     * is newly elected and has not heard from a replica that may well be up to date (has_unheard_replica). */
    walk->is_refusal_uncertain = !is_leader_view || has_unheard_replica;
    why_set(&walk->refusal, ERR_NEEDS_MAINTENANCE,
            walk->is_refusal_uncertain ? "it is not known whether slot %u needs this node"
                                       : "slot %u would lose its majority without this node",
            slot->slot);
}

static void repeat_stop_check(struct request *req)
{
    struct slot_walk *walk = req->state;
    walk->next_slot = 0;
    walk->refusal.err = OK;
    continue_walk(req);
}

/* Runs when every slot was checked for whether it needs this node. If none does, the node is safe to stop, and the
 * request continues with walk->on_safe. Otherwise replies with the reason. */
static void finish_stop_check(struct request *req)
{
    struct slot_walk *walk = req->state;
    if (walk->refusal.err == OK) {
        walk->on_safe(req);
        return;
    }

    /* A new leader needs time to hear from its replicas. So while the result is unknown, repeat the check for a moment
     * before refusing. */
    if (walk->is_refusal_uncertain && request_poll_again(req, repeat_stop_check))
        return;
    reply_problem(req, walk->refusal.err, &walk->refusal);
}

void slots_check_stop(struct request *req, request_handler *on_safe)
{
    struct slot_walk *walk = new_walk(req);
    walk->on_slot = check_slot_needs_node;
    walk->on_end = finish_stop_check;
    walk->on_safe = on_safe;
    continue_walk(req);
}

/* Replies with one slot, and sets the header Lethe-Applied-Index. is_local_route and view_name are as for slot_json. */
static void reply_with_slot(struct request *req, const struct node_slot *slot, bool is_local_route,
                            const char *view_name)
{
    reply_set_applied_header(req, shown_applied_index(slot, is_local_route));
    reply_json_take(req, 200, slot_json(slot, is_local_route, view_name));
}

/* Runs when the call for the leader's view of one slot has ended. If it has failed, replies with this node's view,
 * which show_slot has left in req->state. */
static void on_view_answered(struct request *req)
{
    struct node_slot *slot = req->state;
    bool is_leader_view = copy_view_and_free_result(&req->call, slot);
    reply_with_slot(req, slot, /* is_local_route */ false, is_leader_view ? "leader" : "local");
}

/* Replies to GET /v1/slots/{slot} with the leader's view of the slot, or with this node's view if there is no leader to
 * ask. is_local_route is set for GET /v1/slots/{slot}/local, which always shows this node's view. */
static void show_slot(struct request *req, bool is_local_route)
{
    struct node_slot *slot = req->state = arena_alloc(&req->arena, sizeof(*slot));
    if (!copy_local_view_if_slot_exists(req, req->slot, slot)) {
        struct why why;
        why_set(&why, ERR_NOT_FOUND, "this node has no replica of slot %u", req->slot);
        reply_problem(req, ERR_NOT_FOUND, &why);
        return;
    }

    if (retry_if_counts_need_disk(req, slot, is_local_route ? slot_local_run : slot_run))
        return;

    if (is_local_route) {
        reply_with_slot(req, slot, /* is_local_route */ true, "local");
    } else if (is_led_here(req, slot)) {
        reply_with_slot(req, slot, /* is_local_route */ false, "leader");
    } else if (has_leader_to_ask(slot)) {
        prepare_view_call(req, &req->call, req->slot);
        request_wait_calls(req, &req->call, 1, on_view_answered);
    } else {
        /* There is no leader to ask. Fall back on this node's view. */
        reply_with_slot(req, slot, /* is_local_route */ false, "local");
    }
}

/* GET /v1/slots/{slot} */
void slot_run(struct request *req)
{
    show_slot(req, /* is_local_route */ false);
}

/* GET /v1/slots/{slot}/local */
void slot_local_run(struct request *req)
{
    show_slot(req, /* is_local_route */ true);
}

/* ---- transfer of leadership ------------------------------------------------------------------ */

/* Runs when the call that transfers the leadership has ended. Replies with the new leader, or with the error. */
static void on_leader_transferred(struct request *req)
{
    struct node_slot *slot = req->state;
    if (reply_calls_error(req))
        return;

    /* req->call.leader is the new leader. Wait until this node knows it too, so that the client's next request finds
     * it. The wait runs this function again after a short delay. After two seconds it gives up, and the reply is sent
     * anyway. */
    bool is_behind = copy_local_view_if_slot_exists(req, req->slot, slot) && slot->leader != req->call.leader;
    if (is_behind && request_poll_again(req, on_leader_transferred))
        return;

    reply_json_take(req, 200, JTREE_OBJECT({"slot", jtree_u64(req->slot)}, {"leader", jtree_u64(req->call.leader)}));
}

/* POST /v1/admin/slots/{slot}:transfer-leader: hands the slot's leadership to the node `to`. Without `to`, the
 * current leader chooses its successor. */
void transfer_leader_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    uint64_t to = 0; /* stays 0 if not given */
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_number(body, "to", 1, CLUSTER_NODE_ID_MAX, &to, /* ret_has */ NULL, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    request_prepare_call(req, &req->call, NODE_CALL_TRANSFER, req->slot);
    req->call.transfer.to = (node_id)to;
    req->state = arena_alloc(&req->arena, sizeof(struct node_slot)); /* a buffer for on_leader_transferred */
    request_wait_calls(req, &req->call, 1, on_leader_transferred);
}
