/* SPDX-License-Identifier: Apache-2.0 */
/* What a send needs of grow.c. Thread: the request's. */
#ifndef HTTP_GROW_H
#define HTTP_GROW_H

#include "base/message.h"
#include "http/request/request.h"

/* Stops the open message `seq` of the request's channel, with the payload of `message`. Runs `next` when the message is
 * no longer open, for whatever reason, and otherwise replies with an error. */
void grow_stop_by_send(struct request *req, uint64_t seq, const struct message_body *message, request_handler *next);

#endif
