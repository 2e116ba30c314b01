/* SPDX-License-Identifier: Apache-2.0 */
/* The certificate of a delete, from the answers of all replicas. */
#ifndef HTTP_CERTIFICATE_H
#define HTTP_CERTIFICATE_H

#include "certificate/certificate.h"
#include "http/request/confirmations.h"

/* Reads `wait` and `timeout` of a request for a certificate. Returns false if it has replied with an error. */
bool certificate_read_wait(struct request *req);
/* Replies with the certificate, or with an error that names the nodes that have not purged the delete. With `wait`, it
 * begins the request again instead. members is the
 * result of NODE_CALL_REPLICAS with the delete's log index. */
void certificate_reply(struct request *req, const struct msg_delete_record *record,
                       const struct confirmations *confirmations, const struct node_admin *members);

#endif
