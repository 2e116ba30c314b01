/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes the position of a reader (msg/changes.h) as an opaque string: base64url of its numbers, a short hash of
 * the channel and a checksum. The string does not contain the channel's name. It is not signed, because a forged
 * position harms only the client that made it. Thread: any. */
#ifndef HTTP_POSITION_H
#define HTTP_POSITION_H

#include "base/buf.h"
#include "base/why.h"
#include "node/node.h"

enum { POSITION_MAX_BYTES = 96 }; /* of the string */

/* Encodes a position in this channel as base64url text for a client, and appends it to buf. position->history must not
 * be 0. */
void position_append(struct buf *buf, struct channel channel, const struct msg_position *whole);
/* Decodes a position of this channel. Errors: ERR_BAD_POSITION if the text is not a position, or belongs to another
 * channel */
MUST_USE enum err position_parse(struct bytes text, struct channel channel, struct msg_position *ret, struct why *why);
/* Returns the error, if any, that the store found in the client's position when it looked for the changes since
 * then. The read must have been linearizable, or have waited for the position's log index; otherwise a valid
 * position could seem to be ahead.
 * Errors: ERR_UNKNOWN_HISTORY the position is from before a restore; ERR_BAD_POSITION it is ahead of the slot */
MUST_USE enum err position_check(const struct msg_change *change, struct why *why);

#endif
