/* SPDX-License-Identifier: Apache-2.0 */
/* The certificate of a delete, from the answers of all replicas. */
#ifndef HTTP_CERTIFICATE_H
#define HTTP_CERTIFICATE_H

#include "certificate/certificate.h"
#include "http/request/confirmations.h"

/* Replies with the certificate, or with an error that names the nodes that have not purged the delete. members is the
 * result of NODE_CALL_REPLICAS with the delete's log index. */
void certificate_reply(struct request *req, const struct msg_delete_record *record,
                       const struct confirmations *confirmations, const struct node_admin *members);

#endif
