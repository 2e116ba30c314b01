/* SPDX-License-Identifier: Apache-2.0 */
/* POST /v1/admin/backup:confirm: a client reports that it has saved a complete backup, so that the cluster's status and
 * metrics can show when the last backup was made. No node can know that by itself: the client may download the data
 * from several nodes, and may fail to write it.
 *
 * The node records when the backup ended, and the reply waits until that time is on disk. A full backup counts as
 * NODE_BACKUP_FULL and as NODE_BACKUP_ANY, a differential one only as the latter. */
#include "http/cluster/handlers.h"
#include "http/cluster/outside.h"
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

/* What a request has said about its backup, in req->state. */
struct confirmed_backup {
    bool is_full;
    uint64_t ended_ms;
};

static void record_time(struct request *req)
{
    const struct confirmed_backup *backup = req->state;
    enum node_backup_kind kind = backup->is_full ? NODE_BACKUP_FULL : NODE_BACKUP_ANY;
    req->number = node_record_backup(http_node(req->http), kind, backup->ended_ms);
    if (backup->is_full)
        await_full_backup_stored(req);
    else
        await_any_backup_stored(req);
}

static void on_coverage_recorded(struct request *req)
{
    if (reply_calls_error(req))
        return;
    node_call_free_result(&req->call);
    record_time(req);
}

/* Reads `list`, the member schedule_indexes. */
static enum err parse_coverage(struct request *req, const struct jvalue *list, struct saved_slots *ret, struct why *why)
{
    const struct node *node = http_node(req->http);
    uint32_t count = 0, slot_count = node_slot_count(node);
    uint64_t *indexes = arena_alloc(&req->arena, slot_count * sizeof(*indexes));
    if (list->kind == JVALUE_ARRAY && list->count == slot_count)
        for (const struct jvalue *item = list->first; item != NULL && item->is_integer && item->integer >= 0;
             item = item->next)
            indexes[count++] = (uint64_t)item->integer;

    if (count != slot_count)
        return why_set(why, ERR_BAD_PARAMETER, "'schedule_indexes' must be a list of %u log indexes, one for each slot",
                       slot_count);
    *ret = (struct saved_slots){.cluster = node_history(node), .indexes = indexes, .slots_count = slot_count};
    return OK;
}

/* Handles POST /v1/admin/backup:confirm: records the end of the backup, unless a later one is known. For a backup of
 * the schedule, slot 0 first records what it covers. */
void backup_confirm_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    struct outside_change change = {.step = OUTSIDE_SAVED};
    struct confirmed_backup *backup = req->state = arena_alloc(&req->arena, sizeof(*backup));
    *backup = (struct confirmed_backup){.ended_ms = UINT64_MAX /* now */};

    /* Only a client that may download a backup may confirm one. That takes the roles admin and read, and the route has
     * checked only admin. */
    enum err err = access_check_role(req, ROLE_READ, &why);
    if (err == OK)
        err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_bool(body, "full", &backup->is_full, &why);
    if (err == OK)
        err = json_fields_number(body, "ended_at", 1, INT64_MAX, &backup->ended_ms, /* ret_has */ NULL, &why);
    if (err == OK)
        err = outside_check_cluster_id(req, body, &why);
    if (err == OK)
        err = outside_parse_place(body, &change.place, &why);
    if (err == OK)
        err = json_fields_number(body, "stamp", 0, INT64_MAX, &change.stamp, /* ret_has */ NULL, &why);
    if (change.stamp != 0)
        change.step = OUTSIDE_SAVED_STAMPED;

    const struct jvalue *indexes = json_fields_find(body, "schedule_indexes");
    if (err == OK && indexes != NULL)
        err = parse_coverage(req, indexes, &change.saved, &why);

    if (err != OK)
        reply_problem(req, err, &why);
    else if (indexes != NULL)
        outside_send(req, &change, on_coverage_recorded);
    else
        record_time(req);
}
