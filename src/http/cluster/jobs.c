/* SPDX-License-Identifier: Apache-2.0 */
/* The routes below /v1/jobs. The form of a job's id selects its provider (job_view.h), which finds the job; this file
 * checks the role and writes the JSON. */
#include "http/cluster/jobs.h"

#include <string.h>

#include "http/cluster/handlers.h"
#include "http/cluster/job_view.h"
#include "http/cluster/node_operations.h"
#include "http/cluster/delete_jobs.h"
#include "http/cluster/reports.h"
#include "http/request/access.h"
#include "http/request/cursor.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "text/number.h"

struct provider {
    bool needs_admin; /* if false, the role delete is enough to see and cancel the jobs */
    job_handler *show, *cancel;
    job_lister *list;
};

/* In the order in which jobs are listed. The deletes come before the operations, because listing the operations waits
 * until the request's timeout if slot 0 has no leader. */
enum { PROVIDER_DELETES, PROVIDER_OPERATIONS, PROVIDER_NODE, PROVIDERS };
static const struct provider providers[PROVIDERS] = {
    [PROVIDER_DELETES] = {/* needs_admin */ false, delete_jobs_show, delete_jobs_cancel, delete_jobs_list},
    [PROVIDER_OPERATIONS] = {/* needs_admin */ true, node_operations_show, node_operations_cancel,
                             node_operations_list},
    [PROVIDER_NODE] = {/* needs_admin */ true, node_jobs_show, node_jobs_cancel, node_jobs_list}};

/* Returns the rest of id after the prefix; empty if id does not have the prefix. */
static struct bytes after_prefix(struct bytes id, const char *prefix)
{
    size_t len = strlen(prefix);
    bool has_prefix = id.len > len && memcmp(id.data, prefix, len) == 0;
    return has_prefix ? bytes_of(id.data + len, id.len - len) : BYTES_NONE;
}

bool jobs_is_delete_job_id(struct bytes id)
{
    static const char digits[] = "0123456789abcdef";
    struct bytes hex = after_prefix(id, DELETE_JOBS_PREFIX);
    if (hex.len != DELETE_JOBS_DIGITS)
        return false;

    for (size_t i = 0; i < hex.len; i++)
        if (memchr(digits, hex.data[i], strlen(digits)) == NULL)
            return false;
    return true;
}

/* Returns the provider for an id of the form "delete-<hex digits>", "members-<revision>" or
 * "<node>-<start>-<number>". Any other id goes to PROVIDER_NODE, which reports that there is no such job.
 * *ret_number gets the revision or the node in the id, or 0. */
static const struct provider *provider_of_id(struct bytes id, uint64_t *ret_number)
{
    *ret_number = node_job_owner(id); /* 0 unless id has the third form */
    if (number_parse(after_prefix(id, NODE_OPERATION_PREFIX), UINT64_MAX, ret_number))
        return &providers[PROVIDER_OPERATIONS];
    return &providers[jobs_is_delete_job_id(id) ? PROVIDER_DELETES : PROVIDER_NODE];
}

/* ---- JSON ------------------------------------------------------------------------------------ */

/* Returns a job as JSON, without its items: first the members that all jobs have, and then those of its kind, which are
 * in job->details. Frees job->details. */
static json_t *summary_json(const struct job_view *job)
{
    /* The progress is rounded down, so an unfinished job never shows 1.000. */
    uint64_t thousandths = job->done * 1000 / job->total;
    bool has_detail = job->detail != NULL && job->detail[0] != '\0';
    bool has_ended = job->state != NODE_JOB_QUEUED && job->state != NODE_JOB_RUNNING;
    bool is_cancellable = job->cancel == JOB_CANCEL_ALLOWED || (job->cancel == JOB_CANCEL_UNTIL_ENDED && !has_ended);

    json_t *json = JTREE_OBJECT(
        {"id", jtree_text(job->id)}, {"kind", jtree_text(job->kind)},
        {"state", jtree_text(node_job_state_slug(job->state))}, {"node", jtree_nonzero(job->node)},
        {"slot", jtree_u64_if_known(job->slot >= 0, (uint64_t)job->slot)},
        {"progress", jtree_real((double)thousandths / 1000, /* decimals */ 3)}, {"eta_ms", jtree_nonzero(job->eta_ms)},
        {"cancellable", json_boolean(is_cancellable)}, {"created_at", jtree_nonzero(job->created_ms)},
        {"started_at", jtree_nonzero(job->started_ms)}, {"ended_at", jtree_nonzero(job->ended_ms)},
        {"detail", has_detail ? jtree_text(job->detail) : NULL}, {"item_count", jtree_u64(job->items_count)});
    if (job->details != NULL)
        json_object_update_new(json, job->details);
    return json;
}

/* Returns one element of a job's "items", and advances *next_index past the entries of job->items that it has used.
 *
 * job->items is flat: the result of a whole slot has node 0, and the results of that slot's nodes follow it. So (slot
 * 7, node 0), (slot 7, node 1), (slot 7, node 2) become one element with two "nodes". The entry with node 0 may be
 * missing. A family is a single entry, without a slot or nodes. */
static json_t *next_item_json(const struct job_view *job, uint32_t *next_index)
{
    const struct node_job_item *item = &job->items[*next_index];
    bool has_own_result = item->node == 0, is_family = item->family != NULL;
    if (has_own_result)
        ++*next_index;

    json_t *nodes = json_array();
    for (; *next_index < job->items_len; ++*next_index) {
        const struct node_job_item *node_item = &job->items[*next_index];
        if (node_item->slot != item->slot || node_item->node == 0)
            break;
        json_array_append_new(nodes, JTREE_OBJECT({"node", jtree_u64(node_item->node)},
                                                  {"result", jtree_text(node_item->result)},
                                                  {"reason", jtree_nonempty(node_item->reason)}));
    }

    return JTREE_OBJECT({"slot", jtree_u64_if_known(!is_family, item->slot)},
                        {"family", is_family ? jtree_text(item->family) : NULL},
                        {"result", has_own_result ? jtree_text(item->result) : NULL},
                        {"reason", has_own_result ? jtree_nonempty(item->reason) : NULL},
                        {"bytes_before", is_family ? jtree_u64(item->before_bytes) : NULL},
                        {"bytes_after", is_family ? jtree_u64(item->after_bytes) : NULL}, {"nodes", nodes});
}

/* A job can have 65,536 items. To save memory, they are written one by one and not built as one JSON tree. */
void job_reply(struct request *req, const struct job_view *job)
{
    json_t *json = summary_json(job);
    json_object_set_new(json, "left_out_count", jtree_u64(job->items_left_out)); /* items that did not fit */
    jtree_append_take(&req->out, json);
    req->out.len--; /* removes the closing brace, so that "items" can be added to the object */

    buf_append_string(&req->out, ",\"items\":[");
    for (uint32_t next_index = 0; next_index < job->items_len;)
        jtree_append_take(&req->out, next_item_json(job, &next_index)); /* also writes the comma between items */
    buf_append_string(&req->out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

/* ---- the list -------------------------------------------------------------------------------- */

bool job_list_selects(const struct job_list *list, const struct job_view *job)
{
    if (list->filter == JOB_FILTER_OPEN)
        return job_is_open(job);
    return list->filter == JOB_FILTER_NONE || job->state == list->state;
}

bool job_list_add(struct request *req, struct job_list *list, const struct job_view *job)
{
    if (!job_list_selects(list, job)) {
        json_decref(job->details);
        return false;
    }
    jtree_append_take(&req->out, summary_json(job));
    return true;
}

void job_list_continue(struct request *req, struct job_list *list)
{
    /* The next provider adds its jobs, and then calls this function again. */
    if (list->next_provider < list->providers_count) {
        providers[list->next_provider++].list(req, list);
        return;
    }

    /* All providers have run, so close the array of jobs. If there are more delete jobs, their provider has set
     * list->resume_below to the sort key at which the next page begins. */
    buf_printf(&req->out, "],\"more\":%s,\"next_cursor\":", list->has_more ? "true" : "false");
    if (list->has_more) {
        buf_put_u8(&req->out, '"');
        cursor_append(&req->out,
                      &(struct cursor){list->scope, .numbers = {list->resume_below.major, list->resume_below.minor}});
        buf_put_u8(&req->out, '"');
    } else {
        buf_append_string(&req->out, "null");
    }

    /* The list may be incomplete. "unknown" has the error text of a provider that could not get its jobs, and
     * "unreachable" has the nodes that were needed for their jobs but gave no answer. */
    buf_append_string(&req->out, ",\"unknown\":");
    jtree_append_take(&req->out, jtree_nonempty(list->incomplete_reason));
    buf_append_string(&req->out, ",\"unreachable\":");
    jtree_append_take(&req->out, list->reports != NULL ? reports_unreachable_json(list->reports) : json_array());

    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* Sets the list's filter from the query parameter `state`, which is "open" or the name of a state. */
static enum err parse_state_filter(struct bytes text, struct job_list *list, struct why *why)
{
    if (bytes_is_equal(text, bytes_of_string("open"))) {
        list->filter = JOB_FILTER_OPEN;
        return OK;
    }

    list->filter = JOB_FILTER_STATE;
    for (list->state = NODE_JOB_QUEUED; list->state < NODE_JOB_STATES; list->state++)
        if (bytes_is_equal(text, bytes_of_string(node_job_state_slug(list->state))))
            return OK;
    return why_set(why, ERR_BAD_PARAMETER,
                   "'state' must be 'open', 'queued', 'running', 'done', 'held', 'failed' or 'cancelled'");
}

/* Parses the query parameters of GET /v1/jobs, and chooses the providers to ask. */
static enum err parse_list_query(struct request *req, struct job_list *list, struct why *why)
{
    struct bytes state = BYTES_NONE, cursor_text;
    struct cursor cursor;
    uint64_t limit = HTTP_LIST_DEFAULT_ITEMS;
    enum err err = query_number(&req->query, "limit", 1, HTTP_LIST_MAX_ITEMS, &limit, why);
    if (err == OK && query_find(&req->query, "state", &state))
        err = parse_state_filter(state, list, why);
    if (err != OK)
        return err;
    list->limit = (uint32_t)limit;

    /* A cursor is valid only for the same `state`. */
    list->scope = cursor_scope("jobs", /* no channel */ (struct channel){0}, state);

    /* The first page begins at the top; a cursor replaces this value. */
    list->resume_below = (struct msg_job_sort_key){UINT64_MAX, UINT64_MAX};

    /* By default only the delete jobs are listed, which every caller may see. */
    list->providers_count = PROVIDER_DELETES + 1;

    /* Without a cursor, this is the first page. There an admin also gets all jobs of the other providers, which are too
     * few to need pages. */
    if (!query_find(&req->query, "cursor", &cursor_text)) {
        if (access_check_role(req, ROLE_ADMIN, /* why */ NULL) == OK)
            list->providers_count = PROVIDERS;
        return OK;
    }

    err = cursor_parse(cursor_text, list->scope, &req->arena, &cursor, why);
    if (err == OK)
        list->resume_below = (struct msg_job_sort_key){cursor.numbers[0], cursor.numbers[1]};
    return err;
}

/* GET /v1/jobs: begins the JSON of the list, to which each provider then adds its jobs. */
void jobs_run(struct request *req)
{
    struct why why = {.err = OK};
    struct job_list *list = arena_zero(&req->arena, sizeof(*list));
    list->add = job_list_add;
    list->next = job_list_continue;
    enum err err = parse_list_query(req, list, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    buf_append_string(&req->out, "{\"jobs\":[");
    job_list_continue(req, list);
}

/* ---- one job --------------------------------------------------------------------------------- */

/* Shows or cancels the job that the path names, if the caller's role allows it. */
static void show_or_cancel(struct request *req, bool cancels)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL; /* must be an object or absent; no members are defined */

    uint64_t number_in_id = 0;
    const struct provider *provider = provider_of_id(req->name, &number_in_id);

    enum err err = cancels ? json_fields_parse(req, &body, &why) : OK;
    if (err == OK && provider->needs_admin)
        err = access_check_role(req, ROLE_ADMIN, &why);

    /* Only the provider of deletes can wait for a job. */
    bool wants_wait = query_has(&req->query, "wait") || query_has(&req->query, "wait_for");
    if (err == OK && wants_wait && provider != &providers[PROVIDER_DELETES])
        err = why_set(&why, ERR_BAD_PARAMETER, "'wait' and 'wait_for' are only allowed for jobs that delete messages");

    if (err != OK)
        reply_problem(req, err, &why);
    else if (cancels)
        provider->cancel(req, number_in_id);
    else
        provider->show(req, number_in_id);
}

/* GET /v1/jobs/{job_id} */
void job_run(struct request *req)
{
    show_or_cancel(req, /* cancels */ false);
}

/* POST /v1/jobs/{job_id}:cancel */
void job_cancel_run(struct request *req)
{
    show_or_cancel(req, /* cancels */ true);
}

void jobs_set_location(struct request *req, const char *id)
{
    struct buf location = BUF_INIT;
    buf_printf(&location, "/v1/jobs/%s", id);
    reply_header(req, "Location", arena_string(&req->arena, buf_bytes(&location)));
    buf_done(&location);
}

void jobs_reply_accepted(struct request *req, const char *id)
{
    jobs_set_location(req, id);
    reply_json_take(req, 202, JTREE_OBJECT({"id", jtree_text(id)}));
}
