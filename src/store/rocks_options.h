/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the options with which rocks.c opens RocksDB. Only the files of the RocksDB engine include this header. */
#ifndef STORE_ROCKS_OPTIONS_H
#define STORE_ROCKS_OPTIONS_H

#include <rocksdb/c.h>

#include "store/store.h"

struct rocks_options {
    rocksdb_cache_t *cache; /* owned */
    rocksdb_options_t *db;  /* owned */
};

/* Creates the block cache and the options. Automatic compactions are off until rocks_space.c switches them on.
 * Errors: ERR_DISK_FAILED  RocksDB refuses an option */
MUST_USE enum err rocks_options_init(struct rocks_options *ret, const struct store_options *options, struct why *why);
void rocks_options_done(struct rocks_options *options); /* options may be all zero */

#endif
