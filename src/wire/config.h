/* SPDX-License-Identifier: Apache-2.0 */
/* Encoding of a Raft configuration: the payload of CONFIG entries, and a field of installs.
 *
 *   0  u8   version (WIRE_CONFIG_VERSION)
 *   1  le32 crc32c of what follows
 *   5  voters, voters_old, learners, learners_next: each u8 count (at most 7), then varint ids,
 *      ascending
 *
 * Thread: any. */
#ifndef WIRE_CONFIG_H
#define WIRE_CONFIG_H

#include "base/blob.h"
#include "base/buf.h"
#include "base/codec.h"
#include "base/why.h"
#include "raft/types.h"

enum { WIRE_CONFIG_VERSION = 1, WIRE_CONFIG_MAX_BYTES = 5 + 4 * (1 + 3 * RAFT_MEMBERS_MAX) };

/* Appends the encoded configuration to buf. Asserts wire_config_is_valid. */
void wire_config_encode(struct buf *buf, const struct raft_config *config);
/* Returns the encoded configuration as a new blob with one reference. */
struct blob *wire_config_blob(const struct raft_config *config);
/* Decodes and validates a configuration that wire_config_encode has written.
 * Errors: ERR_BAD_FORMAT    damaged or invalid data
 *         ERR_WRONG_FORMAT  unknown version */
MUST_USE enum err wire_config_decode(struct bytes bytes, struct raft_config *ret, struct why *why);

/* Whether each list is ascending, with at most 7 ids from 1 to 65535. */
bool wire_config_is_valid(const struct raft_config *config);

/* Whether `id` is among the first `count` elements of `ids`. */
bool wire_ids_have(const node_id *ids, uint8_t count, node_id id);
/* Encodes or decodes a list of at most RAFT_MEMBERS_MAX node ids (see base/codec.h). */
void wire_ids_fields(struct codec *codec, node_id *ids, uint8_t *count);

#endif
