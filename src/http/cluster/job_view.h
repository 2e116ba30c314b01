/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the folder: what clients see of a job, and the providers that make such views. jobs.c has their table.
 * Thread: the request's. */
#ifndef HTTP_JOB_VIEW_H
#define HTTP_JOB_VIEW_H

#include "http/request/request.h"
#include "text/jtree.h"

/* Pointers are borrowed, except details. */
struct job_view {
    const char *id, *kind;
    enum node_job_state state;
    node_id node;                              /* that runs it; 0: it belongs to the cluster */
    int64_t slot;                              /* -1: all */
    uint64_t done, total;                      /* the progress is done / total; total > 0 */
    uint64_t eta_ms;                           /* 0: unknown */
    uint64_t created_ms, started_ms, ended_ms; /* wall clock; 0: not yet */
    const char *detail;                        /* why it failed, or what it waits for; may be NULL or "" */
    json_t *details;                           /* members that only this kind has; may be NULL */
    uint32_t items_count;                      /* also in a list, which shows no items */
    const struct node_job_item *items;
    uint32_t items_shown, items_left_out; /* the length of items; those that did not fit */
};

/* The state of GET /v1/jobs. */
struct job_list {
    uint32_t next;       /* provider */
    bool has_more;       /* a provider has left out old jobs */
    const char *unknown; /* why jobs may be missing; NULL: none is */
};

/* Finishes the request with a job and its items. Frees job->details, as job_list_add does. */
void job_reply(struct request *req, const struct job_view *job);
void job_list_add(struct request *req, const struct job_view *job);
/* Runs the next provider, or finishes the request. */
void job_list_continue(struct request *req, struct job_list *list);

/* Shows or cancels the job req->name, and replies with job_reply or a problem. number: the node or the revision in the
 * id; 0 if it has neither. */
typedef void job_handler(struct request *req, uint64_t number);
/* Calls job_list_add for each job, newest first, and then job_list_continue. May wait, and use req->state. */
typedef void job_lister(struct request *req, struct job_list *list);

job_handler node_jobs_show, node_jobs_cancel, node_operations_show, node_operations_cancel;
job_handler user_jobs_show, user_jobs_cancel;
job_lister node_jobs_list, node_operations_list, user_jobs_list;

#endif
