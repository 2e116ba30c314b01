/* SPDX-License-Identifier: Apache-2.0 */
/* Builds and parses the keys of rows. */
#include "store/layout.h"

#include <string.h>

#include "base/buf.h"
#include "base/delete_origin.h"

/* The byte that distinguishes the kinds of rows in a family: the first byte of the key in `slots`, the third in
 * `delete_log`, `indexes` and `users`. */
enum { SLOTS_CONFIG = 1, SLOTS_VALUE = 2, SLOTS_APPLIED = KEY_APPLIED_FIRST };
enum { DELETE_LOG_RECORD = 1, DELETE_LOG_INDEX = 2, DELETE_LOG_BLOCK = 3 };
enum { INDEXES_EDIT = 1, INDEXES_TTL = 2 };
enum { USERS_PROOF = 0, USERS_JOB = 1, USERS_CHANNEL = 2, USERS_JOB_INDEX = 3 };

static void add_u8(struct store_key *key, uint8_t value)
{
    key->data[key->len++] = value;
}

static void add_be16(struct store_key *key, uint32_t value)
{
    assert(value <= UINT16_MAX);
    add_u8(key, (uint8_t)(value >> 8));
    add_u8(key, (uint8_t)value);
}

static void add_be64(struct store_key *key, uint64_t value)
{
    uint64_t big = __builtin_bswap64(value);
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
    big = value;
#endif
    memcpy(key->data + key->len, &big, sizeof(big));
    key->len += sizeof(big);
}

static void add_bytes(struct store_key *key, struct bytes bytes)
{
    if (bytes.len > 0)
        memcpy(key->data + key->len, bytes.data, bytes.len);
    key->len += (uint32_t)bytes.len;
}

/* Appends a channel's name: its type, its id, and 0x00. */
static void add_channel(struct store_key *key, struct channel channel)
{
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);
    add_u8(key, channel.type);
    add_bytes(key, channel.id);
    add_u8(key, 0);
}

static void begin_with_text(struct store_key *key, const char *text)
{
    key->len = 0;
    add_bytes(key, bytes_of_string(text));
}

void key_identity(struct store_key *ret)
{
    begin_with_text(ret, "identity");
}

void key_boot(struct store_key *ret)
{
    begin_with_text(ret, "boot");
}

void key_batch_marker(struct store_key *ret, uint64_t number)
{
    begin_with_text(ret, "batch");
    add_be64(ret, number);
}

bool key_batch_marker_parse(struct bytes key, uint64_t *ret_number)
{
    struct bytes prefix = bytes_of_string("batch");
    struct reader reader = reader_of(key);
    bool has_prefix = bytes_is_equal(reader_bytes(&reader, prefix.len), prefix);
    *ret_number = reader_be64(&reader);
    return has_prefix && reader_is_done(&reader);
}

void key_peer(struct store_key *ret, uint64_t node_id)
{
    assert(node_id > 0 && node_id <= UINT16_MAX);
    begin_with_text(ret, "peer");
    add_be16(ret, (uint32_t)node_id);
}

void key_applied(struct store_key *ret, uint32_t slot)
{
    ret->len = 0;
    add_u8(ret, SLOTS_APPLIED);
    add_be16(ret, slot);
}

void key_slot_value(struct store_key *ret, uint32_t slot, uint8_t which)
{
    ret->len = 0;
    add_u8(ret, SLOTS_VALUE);
    add_be16(ret, slot);
    add_u8(ret, which);
}

void key_config(struct store_key *ret, uint32_t slot, uint64_t index)
{
    ret->len = 0;
    add_u8(ret, SLOTS_CONFIG);
    add_be16(ret, slot);
    add_be64(ret, index);
}

/* Parses the number in the last 8 bytes of a key. Returns false unless the key has exactly len bytes. */
static bool parse_last_be64(struct bytes key, size_t len, uint64_t *ret)
{
    if (key.len != len)
        return false;
    struct reader reader = reader_of(bytes_of(key.data + len - 8, 8));
    *ret = reader_be64(&reader);
    return true;
}

bool key_config_parse(struct bytes key, uint64_t *ret_index)
{
    /* The key is: u8 kind, be16 slot, be64 log index. */
    return parse_last_be64(key, 1 + 2 + 8, ret_index);
}

void key_slot(struct store_key *ret, uint32_t slot)
{
    ret->len = 0;
    add_be16(ret, slot);
}

void key_channel(struct store_key *ret, uint32_t slot, struct channel channel)
{
    ret->len = 0;
    add_be16(ret, slot);
    add_channel(ret, channel);
}

void key_channel_seq(struct store_key *ret, uint32_t slot, struct channel channel, uint64_t seq)
{
    key_channel(ret, slot, channel);
    add_be64(ret, seq);
}

void key_channel_prefix(struct store_key *ret, uint32_t slot, uint32_t type, struct bytes prefix)
{
    assert(prefix.len <= CHANNEL_ID_MAX_BYTES);
    ret->len = 0;
    add_be16(ret, slot);
    add_u8(ret, (uint8_t)type);
    add_bytes(ret, prefix);
}

bool key_channel_parse(struct bytes key, uint32_t *ret_slot, struct channel *ret_channel)
{
    /* The key is: be16 slot, u8 type, id, 0x00. */
    if (key.len < 2 + 1 + 1 || key.len > 2 + 1 + CHANNEL_ID_MAX_BYTES + 1 || key.data[key.len - 1] != 0)
        return false;

    *ret_slot = (uint32_t)key.data[0] << 8 | key.data[1];
    ret_channel->type = key.data[2];
    ret_channel->id = bytes_of(key.data + 3, key.len - 4);
    return true;
}

bool key_channel_seq_parse(struct bytes key, uint32_t *ret_slot, struct channel *ret_channel, uint64_t *ret_seq)
{
    /* The key is that of the channel, followed by the be64 seq. */
    if (key.len < 8 || !key_channel_parse(bytes_of(key.data, key.len - 8), ret_slot, ret_channel))
        return false;
    return parse_last_be64(key, key.len, ret_seq);
}

void key_delete_record(struct store_key *ret, uint32_t slot, uint64_t log_index)
{
    ret->len = 0;
    add_be16(ret, slot);
    add_u8(ret, DELETE_LOG_RECORD);
    add_be64(ret, log_index);
}

bool key_delete_record_parse(struct bytes key, uint64_t *ret_log_index)
{
    /* The key is: be16 slot, u8 kind, be64 log index. */
    return parse_last_be64(key, 2 + 1 + 8, ret_log_index);
}

void key_delete_index(struct store_key *ret, uint32_t slot, struct channel channel, uint64_t log_index)
{
    ret->len = 0;
    add_be16(ret, slot);
    add_u8(ret, DELETE_LOG_INDEX);
    add_channel(ret, channel);
    add_be64(ret, log_index);
}

bool key_delete_index_parse(struct bytes key, uint64_t *ret_log_index)
{
    /* The shortest key is: be16 slot, u8 kind, a name with an empty id (u8 type, 0x00), be64 log index. */
    return key.len >= 2 + 1 + 2 + 8 && parse_last_be64(key, key.len, ret_log_index);
}

void key_delete_blocks(struct store_key *ret, uint32_t slot)
{
    key_slot(ret, slot);
    add_u8(ret, DELETE_LOG_BLOCK);
}

void key_delete_block(struct store_key *ret, uint32_t slot, struct channel channel, uint8_t level, uint64_t start,
                      uint64_t log_index)
{
    key_delete_blocks(ret, slot);
    add_channel(ret, channel);
    add_u8(ret, level);
    add_be64(ret, start);
    add_be64(ret, log_index);
}

void key_edits(struct store_key *ret, uint32_t slot)
{
    key_slot(ret, slot);
    add_u8(ret, INDEXES_EDIT);
}

void key_edit(struct store_key *ret, uint32_t slot, struct channel channel, uint64_t seq)
{
    key_edits(ret, slot);
    add_channel(ret, channel);
    add_be64(ret, seq);
}

bool key_edit_parse(struct bytes key, struct channel *ret_channel, uint64_t *ret_seq)
{
    /* The key is: be16 slot, u8 kind, channel, be64 seq. A message's key is the same without the kind, so its channel
     * begins one byte earlier. Drop the first byte, and reuse the parser for messages. The slot that it returns is then
     * meaningless. */
    uint32_t unused_slot;
    return key.len > 0 &&
           key_channel_seq_parse(bytes_of(key.data + 1, key.len - 1), &unused_slot, ret_channel, ret_seq);
}

void key_ttls(struct store_key *ret, uint32_t slot, const struct channel *channel)
{
    key_slot(ret, slot);
    add_u8(ret, INDEXES_TTL);
    if (channel != NULL)
        add_channel(ret, *channel);
}

void key_ttl(struct store_key *ret, uint32_t slot, struct channel channel, uint64_t expires_ms, uint64_t seq)
{
    key_ttls(ret, slot, &channel);
    add_be64(ret, expires_ms);
    add_be64(ret, seq);
}

bool key_ttl_parse(struct bytes key, uint64_t *ret_expires_ms, uint64_t *ret_seq)
{
    /* The shortest key is: be16 slot, u8 kind, a name with an empty id (u8 type, 0x00), be64 time of expiry, be64
     * seq. */
    return key.len >= 2 + 1 + 2 + 8 + 8 && parse_last_be64(key, key.len, ret_seq) &&
           parse_last_be64(bytes_of(key.data, key.len - 8), key.len - 8, ret_expires_ms);
}

bool key_ttl_parse_channel(struct bytes key, struct channel *ret_channel)
{
    /* Without its last 8 bytes, the seq, the key has the same form as a key in the index of edits: slot, kind, name
     * and one number. That number is the time of expiry here. */
    uint64_t expires_ms;
    return key.len > 8 && key_edit_parse(bytes_of(key.data, key.len - 8), ret_channel, &expires_ms);
}

void key_dedup_generation(struct store_key *ret, uint32_t slot, uint64_t generation)
{
    ret->len = 0;
    add_be16(ret, slot);
    add_be64(ret, generation);
}

void key_dedup_channel(struct store_key *ret, uint32_t slot, uint64_t generation, struct channel channel)
{
    key_dedup_generation(ret, slot, generation);
    add_channel(ret, channel);
}

void key_dedup(struct store_key *ret, uint32_t slot, uint64_t generation, struct channel channel, struct hash128 id)
{
    key_dedup_channel(ret, slot, generation, channel);
    add_be64(ret, id.high);
    add_be64(ret, id.low);
}

bool key_dedup_parse(struct bytes key, uint64_t *ret_generation, struct channel *ret_channel, struct hash128 *ret_id)
{
    /* The key is: be16 slot, be64 generation, u8 type, channel id, 0x00, and the 16 bytes of the dedup id. */
    struct reader reader = reader_of(key);
    (void)reader_be16(&reader); /* the slot */
    *ret_generation = reader_be64(&reader);
    ret_channel->type = reader_u8(&reader);
    if (reader.failed)
        return false;

    /* The channel id ends at the first 0x00. */
    const uint8_t *end = memchr(reader.at, 0, reader_left(&reader));
    if (end == NULL || end - reader.at > CHANNEL_ID_MAX_BYTES)
        return false;
    ret_channel->id = reader_bytes(&reader, (size_t)(end - reader.at));
    (void)reader_u8(&reader); /* the 0x00 */

    ret_id->high = reader_be64(&reader);
    ret_id->low = reader_be64(&reader);
    return reader_is_done(&reader);
}

void key_proof(struct store_key *ret, uint32_t slot, uint8_t scope, uint64_t purged)
{
    ret->len = 0;
    add_be16(ret, slot);
    add_u8(ret, USERS_PROOF);
    add_u8(ret, scope);
    add_be64(ret, purged);
}

bool key_proof_parse(struct bytes key, uint8_t *ret_scope, uint64_t *ret_purged)
{
    /* The key is: be16 slot, u8 kind, u8 scope, be64 log index. */
    if (key.len <= 3 || key.data[2] != USERS_PROOF || key.data[3] >= PURGE_SCOPES)
        return false;
    *ret_scope = key.data[3];
    return parse_last_be64(key, 2 + 1 + 1 + 8, ret_purged);
}

void key_delete_job(struct store_key *ret, uint32_t slot, uint64_t log_index)
{
    ret->len = 0;
    add_be16(ret, slot);
    add_u8(ret, USERS_JOB);
    add_be64(ret, log_index);
}

bool key_delete_job_parse(struct bytes key, uint64_t *ret_log_index)
{
    /* The key is: be16 slot, u8 kind, be64 log index. */
    return key.len > 2 && key.data[2] == USERS_JOB && parse_last_be64(key, 2 + 1 + 8, ret_log_index);
}

void key_user(struct store_key *ret, uint32_t slot, struct bytes from_uid)
{
    assert(from_uid.len <= KEY_NAMES_MAX_BYTES);
    ret->len = 0;
    add_be16(ret, slot);
    add_u8(ret, USERS_CHANNEL); /* the kind of row */

    if (from_uid.len == 0)
        return; /* the prefix of all users */
    add_be16(ret, (uint32_t)from_uid.len);
    add_bytes(ret, from_uid);
}

void key_user_channel(struct store_key *ret, uint32_t slot, struct bytes from_uid, struct channel channel)
{
    assert(from_uid.len > 0);
    key_user(ret, slot, from_uid);
    add_channel(ret, channel);
}

bool key_user_channel_parse(struct bytes key, struct bytes *ret_from_uid, struct channel *ret_channel)
{
    /* The key is: be16 slot, u8 kind of row, be16 length of from_uid, from_uid, u8 channel type, channel id, 0x00. */
    struct reader reader = reader_of(key);
    (void)reader_be16(&reader); /* the slot */
    if (reader_u8(&reader) != USERS_CHANNEL)
        return false;

    *ret_from_uid = reader_bytes(&reader, reader_be16(&reader));
    ret_channel->type = reader_u8(&reader);
    if (reader.failed || ret_from_uid->len == 0 || reader_left(&reader) < 2) /* 2: the shortest id, and 0x00 */
        return false;

    /* The rest is the channel id, and the 0x00 that ends it. */
    ret_channel->id = reader_bytes(&reader, reader_left(&reader) - 1);
    if (ret_from_uid->len > KEY_NAMES_MAX_BYTES || ret_channel->id.len > CHANNEL_ID_MAX_BYTES)
        return false;
    return reader_u8(&reader) == 0 && memchr(ret_channel->id.data, 0, ret_channel->id.len) == NULL;
}

void key_job_index(struct store_key *ret, uint32_t slot, uint8_t index)
{
    ret->len = 0;
    add_be16(ret, slot);
    add_u8(ret, USERS_JOB_INDEX);
    add_u8(ret, index);
}

void key_mark(struct store_key *ret, struct hash128 id)
{
    key_job_index(ret, /* slot */ 0, /* no index has this number */ 0);
    add_be64(ret, id.high);
    add_be64(ret, id.low);
}

bool key_mark_parse(struct bytes key, struct hash128 *ret_id)
{
    struct reader reader = reader_of(key);
    if (reader_be16(&reader) != 0 || reader_u8(&reader) != USERS_JOB_INDEX || reader_u8(&reader) != 0)
        return false;
    ret_id->high = reader_be64(&reader);
    ret_id->low = reader_be64(&reader);
    return reader_is_done(&reader);
}

void key_job_entry(struct store_key *ret, uint32_t slot, uint8_t index, struct bytes name, uint64_t number,
                   uint64_t log_index)
{
    assert(name.len <= KEY_NAMES_MAX_BYTES);
    key_job_index(ret, slot, index);
    add_bytes(ret, name);
    add_u8(ret, 0);
    add_be64(ret, number);
    add_be64(ret, log_index);
}

bool key_job_entry_parse(struct bytes key, struct bytes *ret_name, uint64_t *ret_number, uint64_t *ret_log_index)
{
    /* The key is: be16 slot, u8 kind, u8 index, name, 0x00, be64 number, be64 log index. */
    enum { BEFORE_NAME = 2 + 1 + 1, AFTER_NAME = 1 + 8 + 8 };
    if (key.len < BEFORE_NAME + AFTER_NAME)
        return false;
    *ret_name = bytes_of(key.data + BEFORE_NAME, key.len - BEFORE_NAME - AFTER_NAME);
    return parse_last_be64(bytes_of(key.data, key.len - 8), key.len - 8, ret_number) &&
           parse_last_be64(key, key.len, ret_log_index);
}

void key_just_after(struct store_key *key)
{
    /* No key sorts between a key and the same key followed by 0x00. */
    add_u8(key, 0);
}

void key_end_of_prefix(struct store_key *key)
{
    /* Increment the last byte. 0xff cannot be incremented, so drop such bytes first: 01 02 ff becomes 01 03. */
    while (key->len > 0 && key->data[key->len - 1] == 0xff)
        key->len--;
    assert(key->len > 0);
    key->data[key->len - 1]++;
}
