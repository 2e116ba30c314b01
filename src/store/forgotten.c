/* SPDX-License-Identifier: Apache-2.0 */
/* Computes pseudonyms, and reads the rows of forgotten names (forgotten.h). */
#include "store/forgotten.h"

#include "store/internal.h"

struct channel pseudonym_of(struct channel channel, uint64_t key, struct pseudonym *space)
{
    /* The key takes the place of the sender. No dedup row has this id, because its client_msg_no would be empty. */
    uint8_t encoded[sizeof(key)];
    for (size_t i = 0; i < sizeof(key); i++)
        encoded[i] = (uint8_t)(key >> 8 * i);
    struct hash128 hash = row_dedup_id(channel, bytes_of(encoded, sizeof(encoded)), BYTES_NONE);
    space->id[0] = PSEUDONYM_MARK;
    hash128_hex(hash, space->id + 1);
    return (struct channel){0, bytes_of(space->id, sizeof(space->id) - 1)};
}

enum err store_get_forgotten(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                             struct channel pseudonym, struct forgotten *ret)
{
    struct store_key key;
    struct buf raw = BUF_INIT;
    struct row_deleted row = {0};
    key_channel_seq(&key, slot, pseudonym, 1);
    enum err err =
        store->engine->ops->get(store->engine, store_engine_snapshot(snapshot), STORE_DELETED, key_bytes(&key), &raw);
    if (err == OK)
        err = record_deleted_decode(key_bytes(&key), buf_bytes(&raw), &row);
    buf_done(&raw);
    *ret = (struct forgotten){row.end, .is_sealed = row.at_end.bytes != 0};
    return err == ERR_NOT_FOUND ? OK : err;
}
