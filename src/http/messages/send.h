/* SPDX-License-Identifier: Apache-2.0 */
/* The steps of a send, for answer.c. Thread: the request's. */
#ifndef HTTP_SEND_H
#define HTTP_SEND_H

#include "http/messages/erased.h"
#include "http/messages/etag.h"

struct send {
    struct erased_check erased; /* must be the first member */
    struct message_input item;
    struct etag if_match;
    /* Runs when the command is applied, whether or not it has stored the message. */
    void (*on_result)(struct request *req, const struct msg_append_result *result);
};

/* Submits send->item. req->state must point to `send`. Replies by itself if no command is applied. */
void send_submit(struct request *req, struct send *send);
/* Replies with the result, or with its error. */
void send_reply(struct request *req, const struct msg_append_result *result);

#endif
