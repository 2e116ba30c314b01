/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes the admin calls that a node forwards to another node (CALL_ADMIN in wire/call.h), and their
 * results. The functions do no I/O. Thread: any. */
#ifndef NODE_ADMIN_CODEC_H
#define NODE_ADMIN_CODEC_H

#include "base/buf.h"
#include "node/node.h"

void admin_encode_request(struct buf *buf, const struct node_call *call);
/* Sets kind, command and the parameters of call. Returns false if the bytes are malformed. */
bool admin_decode_request(struct bytes bytes, struct node_call *call);
/* Appends the result of a finished call of any kind, including COMMAND. Appends nothing if the call has no result. */
void node_call_encode_result(struct buf *buf, const struct node_call *call);
/* Sets the result of call, whose kind says how to decode the bytes. Returns false if they are malformed. */
bool node_call_decode_result(struct bytes bytes, struct node_call *call);

#endif
