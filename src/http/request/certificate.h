/* SPDX-License-Identifier: Apache-2.0 */
/* Issues the certificate of a delete or a delete job (src/certificate). Thread: the request's. */
#ifndef HTTP_REQUEST_CERTIFICATE_H
#define HTTP_REQUEST_CERTIFICATE_H

#include "http/request/confirmations.h"

/* Collects the statements of the nodes about req->name, and replies with the certificate. The caller has read that all
 * slots concerned have recorded the purge. record is that of a delete, and NULL for a job. It and confirmations must live
 * as long as the request. Uses req->state. */
void certificate_reply(struct request *req, const struct msg_delete_record *record,
                       const struct confirmations *confirmations);

#endif
