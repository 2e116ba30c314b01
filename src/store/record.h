/* SPDX-License-Identifier: Apache-2.0 */
/* Encoding of values. README.md describes the format.
 *
 * record_x_encode replaces the contents of value. Rows returned by record_x_decode refer to value.
 * Errors of record_x_decode: ERR_CORRUPT (checksum or fields), ERR_WRONG_FORMAT (unknown version)
 * Thread: any. */
#ifndef STORE_RECORD_H
#define STORE_RECORD_H

#include "base/buf.h"
#include "store/layout.h"
#include "store/store.h"

enum { RECORD_VERSION = 1, RECORD_CRC_BYTES = 4 };

/* Verifies the checksum and version of a value, and sets *ret to a reader of the fields between them. */
MUST_USE enum err record_open(enum store_family family, struct bytes key, struct bytes value, struct reader *ret);
/* Appends the checksum to an encoded value. */
void record_seal(struct buf *value, enum store_family family, struct bytes key);

void record_identity_encode(struct buf *value, struct bytes key, const struct store_identity *row);
/* Errors: ERR_WRONG_FORMAT  the data has another STORE_FORMAT; only ret->format is valid */
MUST_USE enum err record_identity_decode(struct bytes key, struct bytes value, struct store_identity *ret);
/* Encodes identity->boot and identity->starts, which change at every start and so have their own row. */
void record_boot_encode(struct buf *value, struct bytes key, const struct store_identity *identity);
MUST_USE enum err record_boot_decode(struct bytes key, struct bytes value, struct store_identity *ret);
void record_peer_encode(struct buf *value, struct bytes key, const struct row_peer *row);
MUST_USE enum err record_peer_decode(struct bytes key, struct bytes value, struct row_peer *ret);

void record_applied_encode(struct buf *value, struct bytes key, const struct row_applied *row);
MUST_USE enum err record_applied_decode(struct bytes key, struct bytes value, struct row_applied *ret);
/* An opaque value is bytes that the store does not interpret. It gets the version and the checksum like any other. */
void record_opaque_encode(struct buf *value, enum store_family family, struct bytes key, struct bytes opaque);
MUST_USE enum err record_opaque_decode(enum store_family family, struct bytes key, struct bytes value,
                                       struct bytes *ret);
void record_config_encode(struct buf *value, struct bytes key, uint64_t term, struct bytes config);
MUST_USE enum err record_config_decode(struct bytes key, struct bytes value, uint64_t *ret_term,
                                       struct bytes *ret_config);

void record_message_encode(struct buf *value, struct bytes key, uint32_t slot, const struct row_message *row);
MUST_USE enum err record_message_decode(struct bytes key, struct bytes value, struct row_message *ret);
void record_edit_encode(struct buf *value, struct bytes key, const struct row_edit *row);
MUST_USE enum err record_edit_decode(struct bytes key, struct bytes value, struct row_edit *ret);
void record_channel_encode(struct buf *value, struct bytes key, const struct row_channel *row);
MUST_USE enum err record_channel_decode(struct bytes key, struct bytes value, struct row_channel *ret);
void record_deleted_encode(struct buf *value, struct bytes key, const struct row_deleted *row);
MUST_USE enum err record_deleted_decode(struct bytes key, struct bytes value, struct row_deleted *ret);
void record_delete_record_encode(struct buf *value, struct bytes key, const struct row_delete_record *row);
/* `ranges` provides the memory that ret->ranges points to. */
MUST_USE enum err record_delete_record_decode(struct bytes key, struct bytes value, struct buf *ranges,
                                              struct row_delete_record *ret);
void record_dedup_encode(struct buf *value, struct bytes key, const struct row_dedup *row);
MUST_USE enum err record_dedup_decode(struct bytes key, struct bytes value, struct row_dedup *ret);
void record_user_channel_encode(struct buf *value, struct bytes key, const struct row_user_channel *row);
MUST_USE enum err record_user_channel_decode(struct bytes key, struct bytes value, struct row_user_channel *ret);
void record_proof_encode(struct buf *value, struct bytes key, const struct row_proof *row);
MUST_USE enum err record_proof_decode(struct bytes key, struct bytes value, struct row_proof *ret);
void record_mark_encode(struct buf *value, struct bytes key, const struct row_mark *row);
MUST_USE enum err record_mark_decode(struct bytes key, struct bytes value, struct row_mark *ret);
void record_delete_job_encode(struct buf *value, struct bytes key, const struct row_delete_job *row);
MUST_USE enum err record_delete_job_decode(struct bytes key, struct bytes value, struct row_delete_job *ret);

#endif
