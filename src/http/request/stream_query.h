/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the next part of a stream from this node's store, without a call. If this node cannot read its store, each part
 * is read with a READ call, which another node answers. If its replica is not current (node_is_current), a READ call
 * first brings it up to date, or fails. */
#ifndef HTTP_STREAM_QUERY_H
#define HTTP_STREAM_QUERY_H

#include "http/request/request.h"

enum { STREAM_QUERIES_MAX = 2 };

struct stream_query {
    bool may_forward; /* false: read only from this node's store */
    /* true: the READ calls are linearizable. false: they just read at the leader, which is only correct if the stream
     * began with a linearizable read. It then only has to avoid data that the leader has not applied */
    bool is_linearizable;
    struct msg_query queries[STREAM_QUERIES_MAX];
    uint32_t queries_count;
    struct msg_answer answers[STREAM_QUERIES_MAX]; /* valid until the stream's `more` returns */
    bool needs_read_call; /* parts are read with READ calls, not directly from this node's store */
    bool is_calling;      /* such a call is running */
    node_id served_by;    /* the node whose store was read last */
};

/* Reads the data for the next part of a stream: runs reads->queries, and stores the results in reads->answers.
 *
 * If the read has to wait for a READ call or for the disk, sets *ret_waits. The stream's `more` function must then
 * return STREAM_WAITS. The server runs `more` again after the wait, and `more` must call this function again.
 * Errors: those of the queries and of a READ */
MUST_USE enum err stream_query_read(struct request *req, struct stream_query *reads, bool *ret_waits, struct why *why);

#endif
