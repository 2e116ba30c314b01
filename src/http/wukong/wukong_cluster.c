/* SPDX-License-Identifier: Apache-2.0 */
/* WuKongIM's routes about the cluster, with the fields that apply to Lethe. */
#include <stdlib.h>
#include <string.h>

#include "http/request/json_fields.h"
#include "http/wukong/handlers.h"
#include "text/jtree.h"
#include "http/request/reply.h"
#include "http/wukong/wukong.h"

void wukong_health_run(struct request *req)
{
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    struct why why = {.err = OK};
    node_get_cluster(http_node(req->http), cluster);
    if (!cluster->serving || cluster->draining) {
        enum err err = cluster->draining ? ERR_DRAINING : ERR_STARTING;
        why_set(&why, err, "this node is not ready; see GET /readyz?verbose");
        reply_problem(req, err, &why);
        return;
    }
    reply_json_take(req, 200, JTREE_OBJECT({"status", jtree_text("ok")}));
}

static void reply_list_take(struct request *req, uint64_t total, json_t *data)
{
    reply_json_take(req, 200, JTREE_OBJECT({"total", jtree_u64(total)}, {"data", data}));
}

void wukong_nodes_run(struct request *req)
{
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    json_t *data = json_array();
    node_get_cluster(http_node(req->http), cluster);
    for (uint32_t i = 0; i < cluster->peers_count; i++) {
        const struct node_peer *peer = &cluster->peers[i];
        json_t *json =
            JTREE_OBJECT({"id", jtree_u64(peer->id)}, {"cluster_addr", jtree_text(peer->address)},
                         {"api_server_addr", jtree_text(peer->http_address)}, {"online", jtree_u64(peer->up)},
                         {"slot_count", jtree_u64(peer->slots)}, {"slot_leader_count", jtree_u64(peer->leaders)},
                         {"app_version", jtree_text(peer->version)});
        json_array_append_new(data, json);
    }
    reply_list_take(req, cluster->peers_count, data);
}

static json_t *slot_json(const struct node_slot *slot)
{
    return JTREE_OBJECT({"id", jtree_u64(slot->slot)}, {"leader_id", jtree_u64(slot->leader)},
                        {"term", jtree_u64(slot->term)}, {"replicas", jtree_u64s(slot->voters, slot->voters_count)},
                        {"log_index", jtree_u64(slot->last_index)});
}

void wukong_slots_run(struct request *req)
{
    struct node *node = http_node(req->http);
    struct node_slot *slot = arena_alloc(&req->arena, sizeof(*slot));
    json_t *data = json_array();
    for (uint32_t i = 0; i < node_slot_count(node); i++)
        if (node_try_get_slot(node, i, slot))
            json_array_append_new(data, slot_json(slot));
    reply_list_take(req, node_slot_count(node), data);
}

static void replicas_read(struct request *req)
{
    if (reply_calls_error(req))
        return;
    struct node_admin *members = req->call.admin;
    json_t *data = json_array();
    for (uint32_t i = 0; i < members->items_count; i++) {
        const struct node_admin_item *item = &members->items[i];
        json_t *json = JTREE_OBJECT({"replica_id", jtree_u64(item->node)}, {"leader_id", jtree_u64(req->call.leader)},
                                    {"role_format", jtree_text(item->node == req->call.leader ? "leader" : "follower")},
                                    {"running", jtree_u64(strcmp(item->skipped_reason, "node_down") != 0)},
                                    {"applied_index", jtree_known(!item->unheard, item->applied)});
        json_array_append_new(data, json);
    }
    reply_list_take(req, members->items_count, data);
    free(members);
}

void wukong_replicas_run(struct request *req)
{
    request_prepare_call(req, &req->call, NODE_CALL_REPLICAS, req->slot);
    request_wait_calls(req, &req->call, 1, replicas_read);
}

/* ---- POST /cluster/slots/{slot}/migrate -------------------------------------------------------------- */
static void migrate_done(struct request *req)
{
    if (reply_calls_error(req))
        return;
    reply_json_take(req, 200, JTREE_OBJECT({"status", jtree_u64(200)}));
}

/* Replicas cannot be moved with this route, only the leadership. */
static enum err read_migration(struct request *req, uint64_t *ret_to, struct why *why)
{
    const struct jvalue *object = NULL;
    uint64_t from = 0;
    enum err err = wukong_parse(req, &object, why);
    if (err == OK)
        err = json_fields_number(object, "migrate_from", 0, UINT16_MAX, &from, NULL, why);
    if (err == OK)
        err = json_fields_number(object, "migrate_to", 0, UINT16_MAX, ret_to, NULL, why);
    if (err != OK)
        return err;
    if (from == 0 || *ret_to == 0 || from == *ret_to)
        return why_set(why, ERR_BAD_PARAMETER, "'migrate_from' and 'migrate_to' must be two different nodes");
    struct node_slot *slot = arena_alloc(&req->arena, sizeof(*slot));
    if (node_try_get_slot(http_node(req->http), req->slot, slot) && slot->leader == 0)
        return why_set(why, ERR_NO_LEADER, "slot %u has no leader at the moment", req->slot);
    if (slot->leader != from)
        return why_set(why, ERR_CONFLICT,
                       "node %llu does not lead slot %u, node %u does; this route only moves the leadership",
                       (unsigned long long)from, req->slot, (unsigned)slot->leader);
    return OK;
}

void wukong_migrate_run(struct request *req)
{
    struct why why = {.err = OK};
    uint64_t to = 0;
    enum err err = read_migration(req, &to, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    request_prepare_call(req, &req->call, NODE_CALL_TRANSFER, req->slot);
    req->call.transfer.to = to;
    request_wait_calls(req, &req->call, 1, migrate_done);
}
