/* SPDX-License-Identifier: Apache-2.0 */
/* ETags of channels and messages, and the If-Match conditions of writes.
 *
 * The ETag of a channel consists of the last seq and the number of deletes and edits, so every write changes it. A
 * write with If-Match therefore succeeds only if the client has seen the current state. */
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

/* Sets req->etag, the ETag of the reply, to that of the channel. */
void etag_set_channel(struct request *req, const struct msg_channel *channel);
/* Sets the channel's ETag for the reply to a send; result is that of its last message. For a retry this is the ETag
 * of the original send, so it does not match if the channel has got later messages. */
void etag_set_sent(struct request *req, const struct etag *if_match, const struct msg_append_result *result);
/* Sets the ETag of a message, which changes with every edit. is_raw: the reply is the bare payload, not JSON. */
void etag_set_message(struct request *req, const struct msg_message *message, bool is_raw);
/* Returns whether If-Match allows an edit of this version of the message. It does if it is absent, "*", the
 * message's ETag, or, for a message that was never edited, the ETag that its send returned. */
bool etag_matches_message(const struct request *req, const struct msg_message *message);
/* Makes a send conditional on its If-Match header, parsed as etag. Sets the preconditions in `part`, the part of the
 * command that has the channel's new messages.
 *
 * Errors: ERR_BAD_PARAMETER if the client also gave expected_last_seq, and the ETag has another last seq */
MUST_USE enum err etag_add_condition(const struct etag *etag, struct command_part *part, struct why *why);
/* Returns the flags that the APPEND of a send with this If-Match needs. */
uint16_t etag_append_flags(const struct request *req, const struct etag *etag);
/* Parses If-Match. Without that header, ret->kind is ETAG_NONE.
 * Errors: ERR_BAD_PARAMETER  it is not a single ETag of a channel, nor "*" */
MUST_USE enum err etag_parse_if_match(const struct request *req, struct etag *ret, struct why *why);
/* Compares the state of a channel with If-Match. Errors: ERR_SEQ_MISMATCH, ERR_CHANNEL_EMPTY */
MUST_USE enum err etag_check(const struct etag *etag, const struct msg_channel *channel, struct why *why);
/* Sets why for a channel that does not match If-Match. Returns ERR_SEQ_MISMATCH. */
enum err etag_mismatch(uint64_t last_seq, struct why *why);
/* Mixes into the hash for an ETag what changes while a message is open. A complete message leaves it as it is. */
uint64_t etag_add_growth(uint64_t hash, const struct msg_message *message);

#endif
