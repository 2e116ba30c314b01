/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and writes retention limits as JSON. Shared by the limits of a channel (retention.c) and by rules (rules.c).
 * Thread: the request's. */
#ifndef HTTP_RETENTION_LIMITS_H
#define HTTP_RETENTION_LIMITS_H

#include "base/retention.h"
#include "http/request/request.h"
#include "text/jvalue.h"

/* Reads the limits from a body. A limit that is absent or null stays 0. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err retention_limits_read(const struct jvalue *body, struct retention *ret, struct why *why);
/* Writes the limits into the object that is open in out. Only a rule has max_idle. */
void retention_limits_write(struct buf *out, const struct retention *limits, bool is_rule);
/* Writes a channel's own limits, and those in force with their sources, into the object that is open in out. */
void retention_limits_write_channel(struct request *req, struct buf *out, const struct msg_channel *channel);

#endif
