/* SPDX-License-Identifier: Apache-2.0 */
/* Writes and reads proofs (proofs.h). */
#include "store/proofs.h"

#include "store/internal.h"

void store_put_proof(struct store_batch *batch, uint32_t slot, const struct row_proof *row)
{
    struct store_key key;
    key_proof(&key, slot, row->scope, row->purged);
    record_proof_encode(&batch->value, key_bytes(&key), row);
    store_batch_put(batch, STORE_USERS, &key);
}

void store_remove_proof(struct store_batch *batch, uint32_t slot, const struct row_proof *row)
{
    struct store_key key;
    key_proof(&key, slot, row->scope, row->purged);
    store_batch_remove(batch, STORE_USERS, &key);
}

enum err store_visit_proofs(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                            enum purge_scope scope, uint64_t log_index, store_proof_visitor *visit, void *arg)
{
    const struct engine_ops *ops = store->engine->ops;

    /* A proof's key ends with the index up to which the slot was purged. The proof covers log_index if that index is
     * at least as high. */
    struct store_key lower, upper;
    key_proof(&lower, slot, (uint8_t)scope, log_index);
    key_proof(&upper, slot, (uint8_t)scope, UINT64_MAX);
    key_just_after(&upper);

    struct engine_iter *iter = ops->iter_new(store->engine, store_engine_snapshot(snapshot), STORE_USERS,
                                             key_bytes(&lower), key_bytes(&upper), /* is_scan */ false);
    enum err err = OK;
    for (ops->iter_first(iter); iter->valid; ops->iter_next(iter)) {
        struct row_proof row;
        err = record_proof_decode(iter->key, iter->value, &row);
        if (err != OK || !visit(arg, &row))
            break;
    }

    enum err close_err = ops->iter_close(iter);
    return err == OK ? close_err : err;
}
