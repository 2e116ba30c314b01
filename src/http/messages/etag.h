/* SPDX-License-Identifier: Apache-2.0 */
/* The ETag of a channel. It consists of the last seq and the number of deletes and edits, so every
 * write changes it. A write with If-Match succeeds only if the client has seen the current state. */
#ifndef HTTP_ETAG_H
#define HTTP_ETAG_H

#include "http/request/request.h"

enum etag_kind {
    ETAG_NONE, /* no If-Match */
    ETAG_ANY,  /* "*": the channel must have had a message */
    ETAG_EXACT
};

struct etag {
    enum etag_kind kind;
    uint64_t last_seq, delete_version; /* for ETAG_EXACT */
};

void etag_set_channel(struct request *req, const struct msg_channel *channel);
/* Reads If-Match. Errors: ERR_BAD_PARAMETER  it is not a single ETag of a channel, nor "*" */
MUST_USE enum err etag_read(const struct request *req, struct etag *ret, struct why *why);
/* Compares the state of a channel with If-Match. Errors: ERR_SEQ_MISMATCH */
MUST_USE enum err etag_check(const struct etag *etag, const struct msg_channel *channel, struct why *why);
/* Sets why for a channel that is not in the state of the ETag. Returns ERR_SEQ_MISMATCH. */
enum err etag_mismatch(uint64_t last_seq, struct why *why);

#endif
