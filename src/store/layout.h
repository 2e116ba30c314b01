/* SPDX-License-Identifier: Apache-2.0 */
/* Encoding of keys. README.md describes the format. Numbers are big-endian, so that keys sort by number. A
 * channel id is terminated by 0x00, which ids cannot contain, so that no key of a channel is a prefix
 * of the keys of another one. Thread: any. */
#ifndef STORE_LAYOUT_H
#define STORE_LAYOUT_H

#include "base/channel.h"
#include "base/hash.h"

enum { KEY_NAMES_MAX_BYTES = 1024 /* the longest from_uid in a key */ };
enum { KEY_MAX_BYTES = 2 + 8 + 1 + CHANNEL_ID_MAX_BYTES + 1 + 2 + KEY_NAMES_MAX_BYTES + 1 };

struct store_key {
    uint32_t len;
    uint8_t data[KEY_MAX_BYTES];
};

static inline struct bytes key_bytes(const struct store_key *key)
{
    return bytes_of(key->data, key->len);
}

/* Each key_* function builds a key in *ret, and each key_*_parse function returns false for a malformed key.
 *
 * Keys of STORE_DEFAULT. */
void key_identity(struct store_key *ret);
void key_boot(struct store_key *ret);
void key_batch_marker(struct store_key *ret, uint64_t number); /* see rocks_wal.c */
bool key_batch_marker_parse(struct bytes key, uint64_t *ret_number);
void key_peer(struct store_key *ret, uint64_t node_id);

/* Keys of STORE_SLOTS. */
/* KEY_APPLIED_FIRST is the first byte of the keys of applied positions. It sorts them last in the family, so that they
 * can share a block of a table only with other applied positions and with messages. An install replaces both kinds of
 * rows, so it can repair such a block if it is damaged. */
enum { KEY_APPLIED_FIRST = 3 };
void key_applied(struct store_key *ret, uint32_t slot);
/* `which` is an enum store_slot_key. */
void key_slot_value(struct store_key *ret, uint32_t slot, uint8_t which);
/* Key of the Raft configuration in the entry with this log index. */
void key_config(struct store_key *ret, uint32_t slot, uint64_t index);
bool key_config_parse(struct bytes key, uint64_t *ret_index);

/* Prefix of all keys of the slot in STORE_MESSAGES and each later family. */
void key_slot(struct store_key *ret, uint32_t slot);

/* Keys of STORE_CHANNELS; with a seq, of STORE_MESSAGES; with the first seq of a range, of STORE_DELETED. */
void key_channel(struct store_key *ret, uint32_t slot, struct channel channel);
void key_channel_seq(struct store_key *ret, uint32_t slot, struct channel channel, uint64_t seq);
/* Prefix of the keys of all channels of this type whose ids begin with prefix. */
void key_channel_prefix(struct store_key *ret, uint32_t slot, uint32_t type, struct bytes prefix);
bool key_channel_parse(struct bytes key, uint32_t *ret_slot, struct channel *ret_channel);
bool key_channel_seq_parse(struct bytes key, uint32_t *ret_slot, struct channel *ret_channel, uint64_t *ret_seq);

/* Keys of STORE_DELETE_LOG. */
void key_delete_record(struct store_key *ret, uint32_t slot, uint64_t log_index);
bool key_delete_record_parse(struct bytes key, uint64_t *ret_log_index);
/* Key in the index from channels to their delete records. */
void key_delete_index(struct store_key *ret, uint32_t slot, struct channel channel, uint64_t log_index);
bool key_delete_index_parse(struct bytes key, uint64_t *ret_log_index);
void key_delete_blocks(struct store_key *ret, uint32_t slot); /* prefix of the index from seqs to delete records */
/* Key in the index from seqs to records (delete_log.c). key_delete_index_parse extracts log_index from it. */
void key_delete_block(struct store_key *ret, uint32_t slot, struct channel channel, uint8_t level, uint64_t start,
                      uint64_t log_index);

/* Keys of STORE_INDEXES. */
void key_edits(struct store_key *ret, uint32_t slot); /* prefix of the index of edited messages */
/* Key in the index of edited messages. */
void key_edit(struct store_key *ret, uint32_t slot, struct channel channel, uint64_t seq);
bool key_edit_parse(struct bytes key, struct channel *ret_channel, uint64_t *ret_seq);
/* Key in the index of the messages that have a time to live (ttl.h). */
void key_ttl(struct store_key *ret, uint32_t slot, struct channel channel, uint64_t expires_ms, uint64_t seq);
/* Prefix of the channel's keys in the ttl index. If channel is NULL, the prefix of the slot's whole ttl index. */
void key_ttls(struct store_key *ret, uint32_t slot, const struct channel *channel);
bool key_ttl_parse(struct bytes key, uint64_t *ret_expires_ms, uint64_t *ret_seq);
bool key_ttl_parse_channel(struct bytes key, struct channel *ret_channel);

/* Keys of STORE_DEDUP. */
void key_dedup(struct store_key *ret, uint32_t slot, uint64_t generation, struct channel channel, struct hash128 id);
/* The next two build prefixes: of a channel's keys in one generation, and of all keys of the generation. */
void key_dedup_channel(struct store_key *ret, uint32_t slot, uint64_t generation, struct channel channel);
void key_dedup_generation(struct store_key *ret, uint32_t slot, uint64_t generation);

/* *ret_id is the send's row_dedup_id. ret_channel->id points into `key`. */
bool key_dedup_parse(struct bytes key, uint64_t *ret_generation, struct channel *ret_channel, struct hash128 *ret_id);

/* Keys of STORE_USERS. In a proof, `purged` is the log index up to which all nodes have purged the slot. */
void key_proof(struct store_key *ret, uint32_t slot, uint8_t scope, uint64_t purged); /* scope: enum purge_scope */
bool key_proof_parse(struct bytes key, uint8_t *ret_scope, uint64_t *ret_purged);
/* Marks are in slot 0, between the user rows and the first index of jobs. */
void key_mark(struct store_key *ret, struct hash128 id);
bool key_mark_parse(struct bytes key, struct hash128 *ret_id);
void key_delete_job(struct store_key *ret, uint32_t slot, uint64_t log_index);
bool key_delete_job_parse(struct bytes key, uint64_t *ret_log_index);
void key_user_channel(struct store_key *ret, uint32_t slot, struct bytes from_uid, struct channel channel);
/* Builds the prefix of the keys that list the channels in which the user `from_uid` has written. If from_uid is empty,
 * builds the prefix that all users share. */
void key_user(struct store_key *ret, uint32_t slot, struct bytes from_uid);

/* *ret_from_uid and ret_channel->id point into `key`. */
bool key_user_channel_parse(struct bytes key, struct bytes *ret_from_uid, struct channel *ret_channel);
/* The prefix of one index of jobs (enum job_index), and an entry in it. An index that is not ordered by a name or by
 * a number has an empty name or the number 0. The indexes follow the slot's other rows. */
void key_job_index(struct store_key *ret, uint32_t slot, uint8_t index);
void key_job_entry(struct store_key *ret, uint32_t slot, uint8_t index, struct bytes name, uint64_t number,
                   uint64_t log_index);
bool key_job_entry_parse(struct bytes key, struct bytes *ret_name, uint64_t *ret_number, uint64_t *ret_log_index);

/* Replaces key by the smallest key that sorts after it, for use as an exclusive bound. */
void key_just_after(struct store_key *key);
/* Replaces key by the smallest key above all keys with this prefix, which must not be all 0xff. */
void key_end_of_prefix(struct store_key *key);

#endif
