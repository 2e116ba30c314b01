/* SPDX-License-Identifier: Apache-2.0 */
/* Asks slot 0 which messages of a request an erasure covers (msg/marks.h), before any of them is sent to its slot. So
 * neither their texts nor their senders reach a file. Only messages from the past are asked about: those with a
 * timestamp, a seq or an import position. Thread: the request's. */
#ifndef HTTP_ERASED_H
#define HTTP_ERASED_H

#include "http/messages/message_input.h"

struct erased_check {
    struct message_input *items;
    uint32_t count;
    request_handler *next;
    /* The rest is private. */
    struct msg_query query;
    uint64_t marks_index; /* 0: the marks were not read */
};

/* Sets `erased` of each item, and then runs check->next. An erased message that is no import also gets ERR_ERASED. If
 * slot 0 cannot answer, this replies with the error instead. req->state must point to `check`. */
void erased_check_start(struct request *req, struct erased_check *check);
/* Turns the erased messages that have a seq into holes, so that later messages keep their seqs. If all messages of a
 * channel are erased, and its name is that of the erased person, it leaves the channel out, also its holes. */
void erased_check_make_holes(const struct erased_check *check);
/* Notes in an APPEND of the checked items when the marks were read. The slot refuses it if an erasure has begun since. */
void erased_check_stamp(const struct erased_check *check, struct command *append);

#endif
