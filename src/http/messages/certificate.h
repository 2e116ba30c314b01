/* SPDX-License-Identifier: Apache-2.0 */
/* Replies with the certificate of a delete: a document in which every replica has signed that it has purged the
 * delete (src/certificate). Used by delete_log.c. Thread: the request's. */
#ifndef HTTP_CERTIFICATE_H
#define HTTP_CERTIFICATE_H

#include "certificate/certificate.h"
#include "http/request/confirmations.h"

/* Parses the parameter `wait` of a request for a certificate. Returns false if it has replied with an error. */
bool certificate_read_wait(struct request *req);
/* Replies with the certificate, or with an error that names the nodes that have not purged the delete. If the client's
 * `wait` is not over yet, runs the request again after a pause instead of sending that error. members has each
 * replica's state and signature, from a NODE_CALL_REPLICAS call for the delete's log index. */
void certificate_reply(struct request *req, const struct msg_delete_record *record,
                       const struct confirmations *confirmations, const struct node_admin *members);

#endif
