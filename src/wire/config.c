/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes Raft configurations. config.h describes the format. */
#include "wire/config.h"

#include "base/codec.h"
#include "base/crc.h"
#include "wire/limits.h"

enum { OFFSET_CRC = 1, OFFSET_BODY = 5 };

/* Whether the list is short enough, and has valid node ids in strictly ascending order. */
static bool is_list_valid(const node_id *ids, uint8_t count)
{
    if (count > RAFT_MEMBERS_MAX)
        return false;

    node_id previous_id = 0;
    for (uint8_t i = 0; i < count; i++) {
        if (ids[i] <= previous_id || ids[i] > WIRE_NODE_ID_MAX)
            return false;
        previous_id = ids[i];
    }
    return true;
}

bool wire_config_is_valid(const struct raft_config *config)
{
    return is_list_valid(config->voters, config->voters_count) &&
           is_list_valid(config->voters_old, config->voters_old_count) &&
           is_list_valid(config->learners, config->learners_count) &&
           is_list_valid(config->learners_next, config->learners_next_count);
}

void wire_ids_fields(struct codec *codec, node_id *ids, uint8_t *count)
{
    codec_u8(codec, count, RAFT_MEMBERS_MAX);
    for (uint8_t i = 0; i < *count; i++)
        codec_u64(codec, &ids[i], WIRE_NODE_ID_MAX);
}

static void config_fields(struct codec *codec, struct raft_config *config)
{
    wire_ids_fields(codec, config->voters, &config->voters_count);
    wire_ids_fields(codec, config->voters_old, &config->voters_old_count);
    wire_ids_fields(codec, config->learners, &config->learners_count);
    wire_ids_fields(codec, config->learners_next, &config->learners_next_count);
}

void wire_config_encode(struct buf *buf, const struct raft_config *config)
{
    assert(wire_config_is_valid(config));

    size_t begin = buf->len;
    buf_put_u8(buf, WIRE_CONFIG_VERSION);
    buf_put_le32(buf, 0); /* space for the checksum */
    struct codec codec = codec_writer(buf);
    config_fields(&codec, (struct raft_config *)config);

    /* Fill in the checksum of the lists. */
    size_t body_offset = begin + OFFSET_BODY;
    buf_set_le32(buf, begin + OFFSET_CRC, crc32c(bytes_of(buf->data + body_offset, buf->len - body_offset)));
}

struct blob *wire_config_blob(const struct raft_config *config)
{
    struct buf buf = BUF_INIT;
    wire_config_encode(&buf, config);
    struct blob *ret = blob_copy(buf_bytes(&buf));
    buf_done(&buf);
    return ret;
}

enum err wire_config_decode(struct bytes bytes, struct raft_config *ret, struct why *why)
{
    struct reader reader = reader_of(bytes);
    uint8_t version = reader_u8(&reader);
    uint32_t crc = reader_le32(&reader);
    if (reader.failed)
        return why_set(why, ERR_BAD_FORMAT, "a configuration of %zu bytes is too short", bytes.len);

    if (version != WIRE_CONFIG_VERSION)
        return why_set(why, ERR_WRONG_FORMAT, "a configuration has version %u, this build knows %d", version,
                       WIRE_CONFIG_VERSION);
    if (crc != crc32c(bytes_of(reader.at, reader_left(&reader))))
        return why_set(why, ERR_BAD_FORMAT, "a configuration fails its checksum");

    struct raft_config config = {0};
    struct codec codec = codec_reader(bytes_of(reader.at, reader_left(&reader)), /* arena */ NULL);
    config_fields(&codec, &config);
    if (!codec_is_done(&codec) || !wire_config_is_valid(&config))
        return why_set(why, ERR_BAD_FORMAT, "a configuration has invalid lists");

    *ret = config;
    return OK;
}

bool wire_ids_have(const node_id *ids, uint8_t count, node_id id)
{
    for (uint8_t i = 0; i < count; i++)
        if (ids[i] == id)
            return true;
    return false;
}
