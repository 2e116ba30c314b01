/* SPDX-License-Identifier: Apache-2.0 */
/* Backups of the nodes' stores. Each node has its own; the list is of all nodes. */
#include <inttypes.h>
#include <stdio.h>

#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/cluster/handlers.h"
#include "http/cluster/jobs.h"
#include "sys/log.h"
#include "sys/tar.h"
#include "text/jtree.h"
#include "http/request/reply.h"

static const char *state_slug(const struct node_backup *backup)
{
    static const char *const slugs[] = {[NODE_BACKUP_UNVERIFIED] = "unverified",
                                        [NODE_BACKUP_VERIFIED] = "verified",
                                        [NODE_BACKUP_DAMAGED] = "damaged"};
    return slugs[backup->state];
}

static json_t *backup_json(const struct node_backup *backup)
{
    char incarnation[24];
    snprintf(incarnation, sizeof(incarnation), "%016" PRIx64, backup->incarnation);
    return JTREE_OBJECT({"id", jtree_text(backup->id)}, {"state", jtree_text(state_slug(backup))},
                        {"verified", json_boolean(backup->state == NODE_BACKUP_VERIFIED)},
                        {"node", jtree_u64(backup->node)}, {"cluster_id", jtree_text(backup->cluster_id)},
                        {"incarnation", jtree_text(incarnation)}, {"created_at", jtree_nonzero(backup->created_ms)},
                        {"verified_at", jtree_nonzero(backup->verified_ms)},
                        {"expires_at", jtree_nonzero(backup->expires_ms)}, {"age_ms", jtree_u64(backup->age_ms)},
                        {"bytes", jtree_u64(backup->bytes)}, {"holds_deleted", json_true()},
                        {"path", jtree_text(backup->path)}, {"detail", jtree_nonempty(backup->detail)});
}

/* ---- the list: of all nodes ------------------------------------------------------------------ */

/* Reads a node's list of backups into the arena of the request, and frees the answer. If the node did not answer,
 * call->err is set and the list is empty. */
static struct node_backups take_answer(struct request *req, struct node_call *call)
{
    struct node_backups ret = {.count = 0};
    if (call->err == OK && !node_backups_answer_decode(blob_bytes(call->answer), &req->arena, &ret))
        call->err = why_set(&call->why, ERR_NOT_SUPPORTED, "it runs another version");
    node_call_free_result(call);
    return ret;
}

/* Returns the backups of this node, followed by those of the node of each of req->calls. NULL: why says what failed. */
static const struct node_backups *backups_take(struct request *req, struct why *why)
{
    struct node_backups *ret = arena_zero(&req->arena, (req->calls_count + 1) * sizeof(*ret));
    if (node_list_backups(http_node(req->http), &req->arena, &ret[0], why) != OK)
        ret = NULL;
    for (uint32_t i = 0; i < req->calls_count; i++) {
        struct node_backups backups = take_answer(req, &req->calls[i]);
        if (ret != NULL)
            ret[i + 1] = backups;
    }
    return ret;
}

/* Asks the other nodes for their backups, and then runs next. */
static void backups_ask(struct request *req, request_handler *next)
{
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    node_get_cluster(http_node(req->http), cluster);
    struct node_call *calls = arena_alloc(&req->arena, (cluster->peers_count + 1) * sizeof(*calls));
    uint32_t count = 0;
    for (uint32_t i = 0; i < cluster->peers_count; i++)
        if (!cluster->peers[i].self)
            jobs_prepare_ask(req, &calls[count++], cluster->peers[i].id, NODE_JOB_ASK_BACKUPS, BYTES_NONE);
    if (count == 0)
        request_yield(req, next); /* without calls */
    else
        request_wait_calls(req, calls, count, next);
}

static void show_backups(struct request *req)
{
    struct why why = {.err = OK};
    bool has_more = false;
    const struct node_backups *backups = backups_take(req, &why);
    if (backups == NULL) {
        reply_problem(req, why.err, &why);
        return;
    }
    json_t *list = json_array(), *failed = json_array();
    for (uint32_t i = 0; i <= req->calls_count; i++) {
        for (uint32_t k = 0; k < backups[i].count; k++)
            json_array_append_new(list, backup_json(&backups[i].items[k]));
        has_more |= backups[i].has_more;
    }
    for (uint32_t i = 0; i < req->calls_count; i++) {
        const struct node_call *call = &req->calls[i];
        if (call->err != OK)
            json_array_append_new(
                failed, reply_add_problem(JTREE_OBJECT({"node", jtree_u64(call->job.node)}), call->err, &call->why));
    }
    reply_json_take(req, 200, JTREE_OBJECT({"backups", list}, {"more", json_boolean(has_more)}, {"failed", failed}));
}

void backups_list_run(struct request *req)
{
    backups_ask(req, show_backups);
}

/* ---- other requests -------------------------------------------------------------------------- */

void backup_create_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    struct bytes name = BYTES_NONE;
    bool replaces = false;
    char job[NODE_JOB_ID_BYTES];
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_name(body, "name", &name, &why);
    if (err == OK)
        err = json_fields_bool(body, "replace", &replaces, &why);
    enum node_job_ask ask = replaces ? NODE_JOB_ASK_REPLACE_BACKUPS : NODE_JOB_ASK_BACKUP;
    if (err == OK && jobs_begin_elsewhere(req, body, ask, name, &err, &why))
        return;
    if (err == OK)
        err = node_start_backup(http_node(req->http), name, replaces, job, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        jobs_accept(req, job);
}

void backup_verify_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL; /* must be an object or absent; no members are defined */
    char job[NODE_JOB_ID_BYTES];
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = node_start_verify(http_node(req->http), req->name, job, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        jobs_accept(req, job);
}

void backup_remove_run(struct request *req)
{
    struct why why = {.err = OK};
    enum err err = node_remove_backup(http_node(req->http), req->name, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    reply_json_take(req, 200, JTREE_OBJECT({"id", jtree_bytes(req->name)}, {"removed", json_true()}));
}

/* ---- download: on a worker thread, because it waits for the disk ------------------------------ */

/* A download does not keep a backup from being removed. It breaks instead. */
static enum stream_next download_more(struct request *req)
{
    struct tar_stream *archive = req->stream_state;
    struct why why = {.err = OK};
    if (archive->is_done)
        return STREAM_ENDS;
    if (http_is_stopping(req->http))
        return STREAM_BREAKS;
    if (tar_stream_read(archive, &req->out, &why) == OK)
        return STREAM_WROTE;
    log_warn("http", "cannot read a backup", "why=%s " ORIGIN_FIELDS, LOG_QUOTED(why.text),
             ORIGIN_ARGS(req->id, req->trace));
    return STREAM_BREAKS;
}

static enum err open_archive(struct request *req, struct tar_stream *ret, struct why *why)
{
    struct node_backups backups;
    enum err err = node_list_backups(http_node(req->http), &req->arena, &backups, why);
    if (err != OK)
        return err;
    for (uint32_t i = 0; i < backups.count; i++)
        if (bytes_is_equal(req->name, bytes_of_string(backups.items[i].id)))
            return tar_stream_open(backups.items[i].path, backups.items[i].id, &req->arena, ret, why);
    return why_set(why, ERR_NOT_FOUND, "this node has no such backup: each node has its own backups");
}

static void download_begin(struct request *req)
{
    struct why why = {.err = OK};
    struct tar_stream *archive = arena_alloc(&req->arena, sizeof(*archive));
    enum err err = open_archive(req, archive, &why);
    if (err == OK)
        err = node_note_download(http_node(req->http), req->name, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    req->stream_bytes = archive->bytes;
    request_stream(req, MEDIA_TAR, download_more, archive);
}

void backup_download_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL; /* must be an object or absent; no members are defined */
    /* The role admin alone may not read messages. */
    enum err err = MUTANT(admin_reads_backups) ? OK : access_check_role(req, ROLE_READ, &why);
    if (err == OK)
        err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = request_become_reader(req, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    req->is_long = true;
    request_yield(req, download_begin);
}
