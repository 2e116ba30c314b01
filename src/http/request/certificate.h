/* SPDX-License-Identifier: Apache-2.0 */
/* Issues the certificate of erasure for a delete or a delete job (src/certificate). Thread: the request's.
 *
 * Terms: A certificate of erasure is a document in which nodes sign that deleted messages are purged, that is, gone
 * from all files. Each signer adds a statement. The delete record is the item of the delete log that describes a
 * delete. A delete job deletes messages in many channels, and goes on after its request was answered. */
#ifndef HTTP_REQUEST_CERTIFICATE_H
#define HTTP_REQUEST_CERTIFICATE_H

#include "http/request/confirmations.h"

/* Collects the signed statements of the nodes about the delete or job req->name, and replies with the certificate.
 * The caller must have checked that all slots concerned have recorded the purge. record is the delete's record, or
 * NULL for a job. confirmations says which consumers have processed the deletes. Both must live as long as the request.
 * Uses req->state. */
void certificate_reply(struct request *req, const struct msg_delete_record *record,
                       const struct confirmations *confirmations);

#endif
