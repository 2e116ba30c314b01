/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and seals the one row that remains of a forgotten channel (forgotten.h). */
#include "store/forgotten.h"

#include "store/internal.h"

struct channel pseudonym_of(struct channel channel, uint64_t key, struct pseudonym *space)
{
    /* Hash the channel together with the key. This borrows row_dedup_id, which is a SHA-256 hash of a channel and two
     * strings. The first string is the key in little-endian order, and the second is empty. */
    uint8_t encoded[sizeof(key)];
    for (size_t i = 0; i < sizeof(key); i++)
        encoded[i] = (uint8_t)(key >> 8 * i);
    struct hash128 hash = row_dedup_id(channel, bytes_of(encoded, sizeof(encoded)), BYTES_NONE);

    space->id[0] = PSEUDONYM_MARK;
    hash128_hex(hash, space->id + 1);
    return (struct channel){0, bytes_of(space->id, sizeof(space->id) - 1)};
}

struct forgotten forgotten_sealed(struct forgotten forgotten, struct delete_demand demand)
{
    bool is_all_sealed = forgotten.sealed_seq >= forgotten.last_seq;
    bool demands_nothing = demand.last_seq == 0; /* seqs begin at 1 */
    if (is_all_sealed || demands_nothing)
        return forgotten;

    /* Both limits of the seal only rise.
     * - A demand without a time raises sealed_seq, but not beyond the end of the channel: "up to 90" seals 1-70 if the
     *   last seq was 70.
     * - A demand with a time raises only sealed_ms, because its seq would also seal messages after that time. The time
     *   is rounded up to an hour, so that repeated requests seldom change the row. */
    if (demand.before_ms == 0)
        forgotten.sealed_seq = MAX(forgotten.sealed_seq, MIN(demand.last_seq, forgotten.last_seq));
    else
        forgotten.sealed_ms = MAX(forgotten.sealed_ms, delete_demand_rounded(demand).before_ms);
    return forgotten;
}

enum err store_get_forgotten(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                             struct channel pseudonym, struct forgotten *ret)
{
    struct store_key key;
    struct buf raw = BUF_INIT;
    struct row_deleted row = {0};

    /* The row is the deleted range from seq 1 on. */
    key_channel_seq(&key, slot, pseudonym, 1);

    enum err err =
        store->engine->ops->get(store->engine, store_engine_snapshot(snapshot), STORE_DELETED, key_bytes(&key), &raw);
    if (err == OK)
        err = record_deleted_decode(key_bytes(&key), buf_bytes(&raw), &row);
    buf_done(&raw);

    /* If no row was found, `row` is still all zero. */
    *ret = (struct forgotten){.last_seq = row.end, .sealed_seq = row.before_start.bytes, .sealed_ms = row.at_end.bytes};
    return err == ERR_NOT_FOUND ? OK : err;
}
