/* SPDX-License-Identifier: Apache-2.0 */
/* The common form in which clients see a job, and the interface of a provider. jobs.c has the table of providers.
 * Private to this directory. Thread: the request's. */
#ifndef HTTP_JOB_VIEW_H
#define HTTP_JOB_VIEW_H

#include "http/request/request.h"
#include "text/jtree.h"

struct reports;

enum { JOB_ALL_SLOTS = -1 }; /* in place of a slot number, for a job that is not about one slot */

/* A job as it is shown to clients. Pointers are borrowed, except details. */
struct job_view {
    const char *id, *kind;
    enum node_job_state state;
    /* Whether clients may cancel the job. The default is UNTIL_ENDED: while it is queued or running. */
    enum { JOB_CANCEL_UNTIL_ENDED, JOB_CANCEL_ALLOWED, JOB_CANCEL_REFUSED } cancel;
    bool awaits_purge_or_confirmation; /* a delete job that counts as open whatever its state */
    bool is_erasure;
    node_id node;                              /* the node that runs the job; 0: it belongs to the whole cluster */
    int64_t slot;                              /* or JOB_ALL_SLOTS */
    uint64_t done, total;                      /* the progress is done / total; total > 0 */
    uint64_t eta_ms;                           /* 0: unknown */
    uint64_t created_ms, started_ms, ended_ms; /* wall clock; 0: not yet */
    const char *detail;                        /* why it failed, or what it waits for; may be NULL or "" */
    json_t *details;                           /* owned; extra JSON members for this kind of job; may be NULL */
    /* An item is the result for one slot, node or family of rows. items_count is the number that clients see as
     * "item_count". It is set even if `items` is not, as in a list of jobs. */
    uint32_t items_count;
    const struct node_job_item *items;
    uint32_t items_len, items_left_out; /* the length of `items`; the number omitted for lack of space */
};

/* The state of a list of jobs: that of GET /v1/jobs, or the jobs of GET /v1/erasures. */
struct job_list {
    enum { JOB_FILTER_NONE, JOB_FILTER_STATE, JOB_FILTER_OPEN } filter;
    enum node_job_state state;     /* for JOB_FILTER_STATE */
    uint32_t next_provider;        /* the first that has not run yet */
    uint32_t providers_count;      /* how many providers are asked, from the first on */
    const char *incomplete_reason; /* why some jobs could not be listed; NULL: all could */
    /* The reports of all nodes, with their own jobs; NULL: the page has no such jobs */
    const struct reports *reports;
    /* Only delete jobs come in pages. The others are few, and all are on the first page. */
    uint32_t limit;
    /* The jobs still to be listed sort below this key. It falls as the page fills, and then becomes the cursor. */
    struct msg_job_sort_key resume_below;
    bool has_more;
    uint64_t scope; /* identifies this list in its cursors, so that a cursor of another list is refused */
    /* The provider of delete jobs passes each job to `add`, and then calls `next`. For GET /v1/jobs, these are
     * job_list_add and job_list_continue. */
    bool (*add)(struct request *req, struct job_list *list, const struct job_view *job);
    void (*next)(struct request *req, struct job_list *list);
};

/* Whether the filter "open" selects the job. */
static inline bool job_is_open(const struct job_view *job)
{
    return job->state == NODE_JOB_QUEUED || job->state == NODE_JOB_RUNNING || job->awaits_purge_or_confirmation;
}

/* Replies with the job and its items. Frees job->details. */
void job_reply(struct request *req, const struct job_view *job);
bool job_list_selects(const struct job_list *list, const struct job_view *job); /* by its filter */
/* Adds a job to the reply if the list's filter selects it. Frees job->details in either case. Returns whether the
 * job was added. */
bool job_list_add(struct request *req, struct job_list *list, const struct job_view *job);
/* Has the next provider add its jobs to the list. After the last provider, completes the JSON and sends the reply. */
void job_list_continue(struct request *req, struct job_list *list);

/* Shows or cancels the job req->name, and replies with job_reply or a problem. number is the node id or the revision
 * that is part of the job id, or 0. */
typedef void job_handler(struct request *req, uint64_t number);
/* Calls job_list_add for each job, newest first, and then job_list_continue. May wait, and use req->state. */
typedef void job_lister(struct request *req, struct job_list *list);

job_handler node_jobs_show, node_jobs_cancel, node_operations_show, node_operations_cancel;
job_handler delete_jobs_show, delete_jobs_cancel;
job_lister node_jobs_list, node_operations_list, delete_jobs_list;

#endif
