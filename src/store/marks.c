/* SPDX-License-Identifier: Apache-2.0 */
/* Writes and reads marks (marks.h). */
#include "store/marks.h"

#include "store/internal.h"

void store_put_mark(struct store_batch *batch, const struct row_mark *row)
{
    struct store_key key;
    key_mark(&key, row->mark.id);
    record_mark_encode(&batch->value, key_bytes(&key), row);
    store_batch_put(batch, STORE_USERS, &key);
}

enum err store_get_mark(struct store *store, const struct store_snapshot *snapshot, struct hash128 id,
                        struct row_mark *ret)
{
    struct store_key key;
    struct buf raw = BUF_INIT;
    key_mark(&key, id);
    enum err err =
        store->engine->ops->get(store->engine, store_engine_snapshot(snapshot), STORE_USERS, key_bytes(&key), &raw);
    if (err == OK)
        err = record_mark_decode(key_bytes(&key), buf_bytes(&raw), ret);
    buf_done(&raw);
    return err;
}

enum err store_visit_marks(struct store *store, const struct store_snapshot *snapshot, struct hash128 first,
                           store_mark_visitor *visit, void *arg)
{
    const struct engine_ops *ops = store->engine->ops;
    struct store_key lower, upper;
    key_mark(&lower, first);
    key_mark(&upper, (struct hash128){UINT64_MAX, UINT64_MAX});
    key_just_after(&upper);

    struct engine_iter *iter = ops->iter_new(store->engine, store_engine_snapshot(snapshot), STORE_USERS,
                                             key_bytes(&lower), key_bytes(&upper), /* is_scan */ false);
    enum err err = OK;
    for (ops->iter_first(iter); iter->valid; ops->iter_next(iter)) {
        struct row_mark row;
        err = record_mark_decode(iter->key, iter->value, &row);
        if (err != OK || !visit(arg, &row))
            break;
    }

    enum err close_err = ops->iter_close(iter);
    return err == OK ? close_err : err;
}

static bool add_to_filter(void *store, const struct row_mark *row)
{
    store_filter_mark(store, row->mark.id.high);
    return true;
}

enum err store_load_mark_filter(struct store *store)
{
    if (atomic_load(&store->has_mark_filter))
        return OK;
    enum err err = store_visit_marks(store, /* snapshot */ NULL, (struct hash128){0}, add_to_filter, store);
    if (err == OK)
        atomic_store(&store->has_mark_filter, true);
    return err;
}
