/* SPDX-License-Identifier: Apache-2.0 */
/* Issues the certificate of erasure for a delete, a delete job, or the two jobs of a case (src/certificate).
 * Thread: the request's. */
#ifndef HTTP_REQUEST_CERTIFICATE_H
#define HTTP_REQUEST_CERTIFICATE_H

#include "http/request/confirmations.h"

/* A delete or a job. The caller must have checked that all slots concerned have recorded its purge. */
struct certificate_subject {
    struct bytes id;                        /* lives until the certificate is issued */
    const struct msg_delete_record *record; /* likewise; NULL for a job */
    uint32_t consumers_confirmed, consumers_pending;
    uint32_t part; /* only for certificate_reply: its place among the deletes of the confirmations */
};

/* `failure` is NULL if req->out has the certificate. Otherwise it is valid during the call, and has
 * ERR_CONFLICT if nodes are still joining, or ERR_BUSY if too few have answered. */
typedef void certificate_issued(struct request *req, const struct why *failure);

/* Collects the signed statements of the nodes about one subject, or about the two jobs of a case, in the order of
 * PROOF_USER and PROOF_OWN_CHANNELS. Then runs `next` with the caller's req->state. */
void certificate_issue(struct request *req, const struct certificate_subject *subjects, uint32_t count,
                       certificate_issued *next);
/* Like certificate_issue, but counts the consumers in `confirmations`, and replies. The reply is 409 unless
 * confirmations_allow_certificate. */
void certificate_reply(struct request *req, struct certificate_subject *subjects, uint32_t count,
                       const struct confirmations *confirmations);

#endif
