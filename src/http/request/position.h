/* SPDX-License-Identifier: Apache-2.0 */
/* The position of a reader (msg/changes.h) as an opaque string: base64url of its numbers, a short hash of the channel
 * and a checksum. It has no name in it. It is not signed: a false position harms only the reader that made it.
 * Thread: any. */
#ifndef HTTP_POSITION_H
#define HTTP_POSITION_H

#include "base/buf.h"
#include "base/why.h"
#include "node/node.h"

enum { POSITION_MAX_BYTES = 96 }; /* of the string */

/* Appends the string, without quotes. position->history must not be 0. */
void position_append(struct buf *buf, struct channel channel, const struct msg_position *position);
/* Errors: ERR_BAD_POSITION  it is no position, or one of another channel */
MUST_USE enum err position_parse(struct bytes text, struct channel channel, struct msg_position *ret, struct why *why);
/* The error of an answer, after a read that was linearizable or has waited for the position's index.
 * Errors: ERR_UNKNOWN_HISTORY; ERR_BAD_POSITION  it is ahead of the slot */
MUST_USE enum err position_check(const struct msg_change *change, struct why *why);

#endif
