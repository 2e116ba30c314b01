/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: parses HTTP/1.1 replies, and the fields of JSON results that the load needs.
 * Thread: any. */
#ifndef LOAD_REPLY_H
#define LOAD_REPLY_H

#include "base/buf.h"

enum reply_state { REPLY_NEEDS_MORE, REPLY_COMPLETE, REPLY_BROKEN };

struct reply {
    int status;
    size_t used;       /* length of the reply in the input, in bytes */
    struct bytes body; /* borrowed from the input, or from scratch if chunked */
    bool is_last;      /* the server closes the connection */
    uint32_t retry_after_s;
    /* The headers Lethe-Node, Lethe-Leader and Lethe-Slot-Count; 0: absent or invalid */
    uint64_t node, leader;
    uint32_t slot_count;
};

/* Parses the HTTP reply at the start of `in`. The body of a chunked reply is assembled in scratch. */
enum reply_state reply_parse(struct bytes in, struct buf *scratch, struct reply *ret);

/* The result for one message. reply_next_item parses the result object at *at, and moves *at past it. Missing
 * numbers are 0. It returns false if no complete object follows. */
struct reply_item {
    int status;
    uint64_t seq;
    bool is_duplicate, is_done; /* is_done: the last line of NDJSON */
};
bool reply_next_item(struct bytes text, size_t *at, struct reply_item *ret);
/* Returns the start of the items of {"results":[...]}; 0 for NDJSON. */
size_t reply_items_start(struct bytes text);

#endif
