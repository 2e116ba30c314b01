/* SPDX-License-Identifier: Apache-2.0 */
/* Values of rows. The first byte chooses the kind, the rest is the value: unchanged, and again
 * with a correct checksum. Accepted values are equal after encoding and decoding. */
#include "tests/fuzz/fuzz.h"

#include <stdlib.h>

#include "store/record.h"

static void demand(bool holds)
{
    if (!holds)
        abort();
}

/* Decodes value, which belongs to key. If that succeeds, encodes the row again into ret. */
typedef enum err prober(struct bytes key, struct bytes value, struct buf *ret);

static enum err probe_identity(struct bytes key, struct bytes value, struct buf *ret)
{
    struct store_identity row;
    enum err err = record_identity_decode(key, value, &row);
    if (err == OK)
        record_identity_encode(ret, key, &row);
    return err;
}

static enum err probe_boot(struct bytes key, struct bytes value, struct buf *ret)
{
    struct store_identity row;
    enum err err = record_boot_decode(key, value, &row);
    if (err == OK)
        record_boot_encode(ret, key, &row);
    return err;
}

static enum err probe_peer(struct bytes key, struct bytes value, struct buf *ret)
{
    struct row_peer row;
    enum err err = record_peer_decode(key, value, &row);
    if (err == OK)
        record_peer_encode(ret, key, &row);
    return err;
}

static enum err probe_applied(struct bytes key, struct bytes value, struct buf *ret)
{
    struct row_applied row;
    enum err err = record_applied_decode(key, value, &row);
    if (err == OK)
        record_applied_encode(ret, key, &row);
    return err;
}

static enum err probe_config(struct bytes key, struct bytes value, struct buf *ret)
{
    uint64_t term;
    struct bytes config;
    enum err err = record_config_decode(key, value, &term, &config);
    if (err == OK)
        record_config_encode(ret, key, term, config);
    return err;
}

static enum err probe_message(struct bytes key, struct bytes value, struct buf *ret)
{
    struct row_message row;
    enum err err = record_message_decode(key, value, &row);
    if (err == OK)
        record_message_encode(ret, key, 3, &row);
    return err;
}

static enum err probe_channel(struct bytes key, struct bytes value, struct buf *ret)
{
    struct row_channel row;
    enum err err = record_channel_decode(key, value, &row);
    if (err == OK)
        record_channel_encode(ret, key, &row);
    return err;
}

static enum err probe_deleted(struct bytes key, struct bytes value, struct buf *ret)
{
    struct row_deleted row;
    enum err err = record_deleted_decode(key, value, &row);
    if (err == OK)
        record_deleted_encode(ret, key, &row);
    return err;
}

static enum err probe_delete_record(struct bytes key, struct bytes value, struct buf *ret)
{
    struct row_delete_record row;
    struct buf ranges = BUF_INIT;
    enum err err = record_delete_record_decode(key, value, &ranges, &row);
    if (err == OK)
        record_delete_record_encode(ret, key, &row);
    buf_done(&ranges);
    return err;
}

static enum err probe_dedup(struct bytes key, struct bytes value, struct buf *ret)
{
    struct row_dedup row;
    enum err err = record_dedup_decode(key, value, &row);
    if (err == OK)
        record_dedup_encode(ret, key, &row);
    return err;
}

static enum err probe_user_channel(struct bytes key, struct bytes value, struct buf *ret)
{
    struct row_user_channel row;
    enum err err = record_user_channel_decode(key, value, &row);
    if (err == OK)
        record_user_channel_encode(ret, key, &row);
    return err;
}

static enum err probe_delete_job(struct bytes key, struct bytes value, struct buf *ret)
{
    struct row_delete_job row;
    enum err err = record_delete_job_decode(key, value, &row);
    if (err == OK)
        record_delete_job_encode(ret, key, &row);
    return err;
}

static const struct {
    enum store_family family;
    prober *probe;
} kinds[] = {
    {STORE_DEFAULT, probe_identity}, {STORE_DEFAULT, probe_boot},       {STORE_DEFAULT, probe_peer},
    {STORE_SLOTS, probe_applied},    {STORE_SLOTS, probe_config},       {STORE_MESSAGES, probe_message},
    {STORE_CHANNELS, probe_channel}, {STORE_DELETED, probe_deleted},    {STORE_DELETE_LOG, probe_delete_record},
    {STORE_DEDUP, probe_dedup},      {STORE_USERS, probe_user_channel}, {STORE_USERS, probe_delete_job},
};

static void key_of(struct store_key *ret, unsigned kind)
{
    struct channel channel = {2, bytes_of_string("room")};
    if (kinds[kind].probe == probe_delete_record)
        key_delete_record(ret, 3, 7);
    else if (kinds[kind].probe == probe_delete_job)
        key_delete_job(ret, 3, 7);
    else
        key_channel_seq(ret, 3, channel, 7);
}

static void probe(unsigned kind, struct bytes value)
{
    struct store_key key;
    struct buf again = BUF_INIT, third = BUF_INIT;
    key_of(&key, kind);
    enum err err = kinds[kind].probe(key_bytes(&key), value, &again);
    demand(err == OK || err == ERR_CORRUPT || err == ERR_WRONG_FORMAT);
    if (err == OK) {
        demand(again.len <= value.len); /* the encoding may not grow */
        demand(kinds[kind].probe(key_bytes(&key), buf_bytes(&again), &third) == OK);
        demand(bytes_is_equal(buf_bytes(&again), buf_bytes(&third)));
    }
    buf_done(&again);
    buf_done(&third);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    unsigned kind = data[0] % (sizeof(kinds) / sizeof(kinds[0]));
    struct buf sealed = BUF_INIT;
    struct store_key key;
    key_of(&key, kind);
    probe(kind, bytes_of(data + 1, size - 1));
    buf_append(&sealed, data + 1, size - 1);
    record_seal(&sealed, kinds[kind].family, key_bytes(&key));
    probe(kind, buf_bytes(&sealed));
    buf_done(&sealed);
    return 0;
}
