/* SPDX-License-Identifier: Apache-2.0 */
/* POST /v1/admin/backup:confirm: a client reports that it has saved a complete backup, so that the cluster's status and
 * metrics can show when the last backup was made. No node can know that by itself: the client may download the data
 * from several nodes, and may fail to write it.
 *
 * The node records when the backup ended, and the reply waits until that time is on disk. A full backup counts as
 * NODE_BACKUP_FULL and as NODE_BACKUP_ANY, a differential one only as the latter. */
#include "http/cluster/handlers.h"
#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"

/* Replies with 204 if the time of the backup, which is in req->number, is on disk. Otherwise polls: runs the handler
 * `again` after a short delay. Gives up with an error after two seconds, or if the server stops. */
static void reply_when_stored(struct request *req, enum node_backup_kind kind, void (*again)(struct request *req))
{
    if (node_last_backup_ms(http_node(req->http), kind) >= req->number) {
        reply_send(req, 204, MEDIA_NONE);
    } else if (!request_poll_again(req, again)) {
        struct why why;
        why_set(&why, ERR_BUSY, "the time of the backup is not stored yet: retry");
        reply_problem(req, why.err, &why);
    }
}

/* This function and the next are the `again` of reply_when_stored. There is one for each kind, because a handler
 * gets no other argument than the request. */
static void await_any_backup_stored(struct request *req)
{
    reply_when_stored(req, NODE_BACKUP_ANY, await_any_backup_stored);
}

static void await_full_backup_stored(struct request *req)
{
    reply_when_stored(req, NODE_BACKUP_FULL, await_full_backup_stored);
}

/* Checks that the cluster_id in the body is that of this cluster, so that the backup of another cluster does not
 * count. */
static enum err check_cluster_id(struct request *req, const struct jvalue *body, struct why *why)
{
    struct bytes identity = BYTES_NONE;
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    enum err err = json_fields_name(body, "cluster_id", &identity, why);
    if (err != OK)
        return err;
    if (identity.len == 0)
        return why_set(why, ERR_BAD_PARAMETER, "'cluster_id' is needed: the id of the cluster in the backup");

    /* Only an accepted member can speak for the cluster. `rejection` says why this node is not accepted, for example
     * because it was removed. */
    node_get_cluster(http_node(req->http), cluster);
    if (cluster->rejection != OK)
        return why_set(why, cluster->rejection, "%s", err_sentence(cluster->rejection));
    if (cluster->identity[0] == '\0')
        return why_set(why, ERR_UNREADY, "this node belongs to no cluster yet");
    if (!bytes_is_equal(identity, bytes_of_string(cluster->identity)))
        return why_set(why, ERR_CONFLICT, "'cluster_id' must be the id of this cluster, %s", cluster->identity);
    return OK;
}

/* Handles POST /v1/admin/backup:confirm: records the end of the backup, unless a later one is known. */
void backup_confirm_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    bool is_full = false;
    uint64_t ended_ms = UINT64_MAX; /* now */

    /* Only a client that may download a backup may confirm one. That takes the roles admin and read, and the route has
     * checked only admin. */
    enum err err = access_check_role(req, ROLE_READ, &why);
    if (err == OK)
        err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_bool(body, "full", &is_full, &why);
    if (err == OK)
        err = json_fields_number(body, "ended_at", 1, INT64_MAX, &ended_ms, /* ret_has */ NULL, &why);
    if (err == OK)
        err = check_cluster_id(req, body, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    req->number = node_record_backup(http_node(req->http), is_full ? NODE_BACKUP_FULL : NODE_BACKUP_ANY, ended_ms);
    if (is_full)
        await_full_backup_stored(req);
    else
        await_any_backup_stored(req);
}
