/* SPDX-License-Identifier: Apache-2.0 */
/* Binary forms of queries, their answers and the results of commands. Nodes exchange them in calls
 * (wire/call.h).
 *
 * Decoders accept any bytes: they check every value and allocate no more than the bytes can describe.
 * Slices of decoded values borrow from the input; arrays are in the arena. Thread: any. */
#ifndef MSG_REMOTE_H
#define MSG_REMOTE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/why.h"
#include "msg/types.h"

/* Appends the queries to buf: at least one, and at most MSG_QUERIES_MAX. Their values must be within the limits of
 * msg/types.h. */
void msg_encode_queries(struct buf *buf, const struct msg_query *queries, uint32_t count);
/* Decodes queries. Does not modify *ret on failure.
 * Errors: ERR_BAD_FORMAT       malformed
 *         ERR_NOT_SUPPORTED    a kind of query that this version does not know */
MUST_USE enum err msg_decode_queries(struct bytes bytes, struct arena *arena, const struct msg_query **ret,
                                     uint32_t *ret_count, struct why *why);

/* Appends the answer to a query of this kind. Its text is cut to 256 bytes. */
void msg_encode_answer(struct buf *buf, uint8_t kind, const struct msg_answer *answer);
/* Decodes the answer to a query of this kind. Does not modify *ret on failure. Errors: ERR_BAD_FORMAT */
MUST_USE enum err msg_decode_answer(struct bytes bytes, uint8_t kind, struct arena *arena, struct msg_answer *ret,
                                    struct why *why);

/* Appends the result of a client's command. members_err and members_revision are not encoded. */
void msg_encode_result(struct buf *buf, const struct msg_result *result);
/* Returns NULL if the bytes are malformed. The caller frees the result with msg_result_free(). */
struct msg_result *msg_decode_result(struct bytes bytes);

struct codec;
/* Writes or reads a position inside another format. */
void msg_position_fields(struct codec *codec, struct msg_position *position);

#endif
