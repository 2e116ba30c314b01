/* SPDX-License-Identifier: Apache-2.0 */
/* Issues the certificate of erasure for a delete or a delete job (src/certificate). Thread: the request's. */
#ifndef HTTP_REQUEST_CERTIFICATE_H
#define HTTP_REQUEST_CERTIFICATE_H

#include "http/request/confirmations.h"

/* Collects the signed statements of the nodes about the delete or job req->name, and replies with the certificate.
 * The caller must have checked that all slots concerned have recorded the purge. record is the delete's record, or
 * NULL for a job. confirmations says which consumers have processed the deletes. Both must live as long as the request.
 * The reply is 409 unless confirmations_allow_certificate. Uses req->state. */
void certificate_reply(struct request *req, const struct msg_delete_record *record,
                       const struct confirmations *confirmations);

#endif
