/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of marks (base/mark.h). Only slot 0 has them, and none is ever removed. Thread: as store.h. */
#ifndef STORE_MARKS_H
#define STORE_MARKS_H

#include "store/store.h"

void store_put_mark(struct store_batch *batch, const struct row_mark *row);
/* Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_DISK_FAILED, ERR_WOULD_WAIT */
MUST_USE enum err store_get_mark(struct store *store, const struct store_snapshot *snapshot, struct hash128 id,
                                 struct row_mark *ret);

/* Returns false only if the store has no mark whose id.high is this hash, in any snapshot. It reads only memory, after
 * store_load_mark_filter has succeeded once; before that, it returns true. */
bool store_may_have_mark(const struct store *store, uint64_t hash);
/* Reads all marks for store_may_have_mark, unless that was done before. Errors: those of store_visit_marks */
MUST_USE enum err store_load_mark_filter(struct store *store);

typedef bool store_mark_visitor(void *arg, const struct row_mark *row); /* returns false to stop */
/* Calls visit for the marks from the id `first` on, in the order of their ids. So the keys come first.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED, ERR_WOULD_WAIT */
MUST_USE enum err store_visit_marks(struct store *store, const struct store_snapshot *snapshot, struct hash128 first,
                                    store_mark_visitor *visit, void *arg);

#endif
