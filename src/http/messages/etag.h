/* SPDX-License-Identifier: Apache-2.0 */
/* The ETag of a channel. It consists of the last seq and the number of deletes and edits, so every
 * write changes it. A write with If-Match succeeds only if the client has seen the current state. */
#ifndef HTTP_ETAG_H
#define HTTP_ETAG_H

#include "http/request/request.h"
#include "wire/command.h"

enum etag_kind {
    ETAG_NONE, /* no If-Match */
    ETAG_ANY,  /* "*": the channel must have a message now */
    ETAG_EXACT
};

struct etag {
    enum etag_kind kind;
    uint64_t last_seq, delete_version; /* for ETAG_EXACT */
};

void etag_set_channel(struct request *req, const struct msg_channel *channel);
/* For the reply to a send, whose last message has this result. If that is a retry, the ETag does not match a channel
 * that has got later messages. */
void etag_set_sent(struct request *req, const struct etag *if_match, const struct msg_append_result *result);
/* The ETag of a message changes with its edits. is_raw: of its payload alone. */
void etag_set_message(struct request *req, const struct msg_message *message, bool is_raw);
/* Whether If-Match names this version of the message: by its ETag, or by that of its send if it was never edited. */
bool etag_matches_message(const struct request *req, const struct msg_message *message);
/* Adds If-Match to the conditions of a send. Errors: ERR_BAD_PARAMETER  it contradicts expected_last_seq */
MUST_USE enum err etag_add_condition(const struct etag *etag, struct command_part *part, struct why *why);
/* Reads If-Match. Errors: ERR_BAD_PARAMETER  it is not a single ETag of a channel, nor "*" */
MUST_USE enum err etag_read(const struct request *req, struct etag *ret, struct why *why);
/* Compares the state of a channel with If-Match. Errors: ERR_SEQ_MISMATCH, ERR_CHANNEL_EMPTY */
MUST_USE enum err etag_check(const struct etag *etag, const struct msg_channel *channel, struct why *why);
/* Sets why for a channel that is not in the state of the ETag. Returns ERR_SEQ_MISMATCH. */
enum err etag_mismatch(uint64_t last_seq, struct why *why);

#endif
