/* SPDX-License-Identifier: Apache-2.0 */
/* GET /v1/admin/snapshot?saved=IDENTITY: a client reports that it has saved a complete backup. No node can know that
 * by itself: the slots may come from different nodes, and the client may fail to write them. */
#include "http/cluster/handlers.h"
#include "http/request/reply.h"

static void reply_when_stored(struct request *req, enum node_backup_kind kind, void (*again)(struct request *req))
{
    if (node_last_backup_ms(http_node(req->http), kind) >= req->number) {
        reply_send(req, 204, MEDIA_NONE);
    } else if (!request_wait_seen(req, again)) {
        struct why why;
        why_set(&why, ERR_BUSY, "the time of the backup is not stored yet: retry");
        reply_problem(req, why.err, &why);
    }
}

static void await_any(struct request *req)
{
    reply_when_stored(req, NODE_BACKUP_ANY, await_any);
}

static void await_full(struct request *req)
{
    reply_when_stored(req, NODE_BACKUP_FULL, await_full);
}

static enum err check_identity(struct request *req, struct why *why)
{
    struct bytes identity = BYTES_NONE;
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    enum err err = query_text(&req->query, "saved", NODE_IDENTITY_SIZE - 1, &identity, why);
    if (err != OK)
        return err;
    node_get_cluster(http_node(req->http), cluster);
    if (cluster->rejection != OK)
        return why_set(why, cluster->rejection, "%s", err_sentence(cluster->rejection));
    if (cluster->identity[0] == '\0')
        return why_set(why, ERR_UNREADY, "this node belongs to no cluster yet");
    if (!bytes_is_equal(identity, bytes_of_string(cluster->identity)))
        return why_set(why, ERR_CONFLICT, "'saved' must be the identity of this cluster, %s", cluster->identity);
    return OK;
}

void backup_saved_run(struct request *req)
{
    struct why why = {.err = OK};
    bool is_full = false;
    if (query_bool(&req->query, "full", &is_full, &why) != OK || check_identity(req, &why) != OK) {
        reply_problem(req, why.err, &why);
        return;
    }

    req->number = node_record_backup(http_node(req->http), is_full ? NODE_BACKUP_FULL : NODE_BACKUP_ANY);
    if (is_full)
        await_full(req);
    else
        await_any(req);
}
