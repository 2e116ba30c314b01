/* SPDX-License-Identifier: Apache-2.0 */
/* A request that deletes the messages of a selector: its body, and the one or two jobs that it begins. selected.c has
 * the functions. Thread: the request's. */
#ifndef HTTP_DELETION_H
#define HTTP_DELETION_H

#include "certificate/certificate.h"
#include "http/messages/selected_count.h"
#include "wire/command.h"

/* req->state must begin with it. */
struct deletion {
    struct count_state count; /* must be the first member */
    struct selector selector;
    /* The job for the selector's conditions and, in a case, that for the own channels; by PROOF_USER and so on */
    struct command commands[PROOF_CERTIFICATES_MAX];
    struct bytes job_ids[PROOF_CERTIFICATES_MAX];
    uint32_t jobs_count;
    const char *salt; /* in the arena; the names in the selector are hashed with it */
    bool has_client_salt, dry_run;
    bool counts_first; /* set by the caller: fill in `count` before the jobs begin, if that is quick */

    uint32_t beginning;        /* the job that is being begun */
    bool is_repeated;          /* an earlier request has begun one of them */
    bool has_sent;             /* this one has sent one to the slots */
    const struct why *refusal; /* for stray characters in a name, or NULL */
    request_handler *next;
};

/* Reads the body into the zeroed *deletion, and gives the jobs their ids. With is_erasure, `erase` is true by default.
 * Errors: ERR_BAD_PARAMETER, ERR_FORBIDDEN, ERR_CONFLICT, and those of selector_of_body */
MUST_USE enum err deletion_read(struct request *req, struct deletion *deletion, bool is_erasure, struct why *why);
/* Begins the jobs in all slots that lack them, and then runs `next`, or replies with an error. */
void deletion_begin(struct request *req, request_handler *next);

#endif
