/* SPDX-License-Identifier: Apache-2.0 */
/* Binary form of the operators' calls that a node forwards to another one (CALL_ADMIN of
 * wire/call.h), and of their answers. Pure. Thread: any. */
#ifndef NODE_ADMIN_CODEC_H
#define NODE_ADMIN_CODEC_H

#include "base/buf.h"
#include "node/node.h"

void admin_encode_request(struct buf *buf, const struct node_call *call);
/* Sets kind, command and the parameters of call. Returns false if the bytes are malformed. */
bool admin_decode_request(struct bytes bytes, struct node_call *call);
/* The result of a call that has ended, also of a COMMAND; nothing if it has none. */
void admin_encode_result(struct buf *buf, const struct node_call *call);
bool admin_decode_result(struct bytes bytes, struct node_call *call); /* false: malformed */

#endif
