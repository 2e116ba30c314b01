/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the options with which rocks.c opens RocksDB. Only the files of the RocksDB engine include this header. */
#ifndef STORE_ROCKS_OPTIONS_H
#define STORE_ROCKS_OPTIONS_H

#include <rocksdb/c.h>

#include "store/store.h"

enum { ROCKS_XXH3_CHECKSUM = 4, ROCKS_TABLE_FORMAT = 5 }; /* rocks_table.c depends on both */

/* The column families of the database. Variables of this type are named `cf`. */
enum rocks_column_family {
    ROCKS_DEFAULT,    /* all families except the delete log */
    ROCKS_DELETE_LOG, /* STORE_DELETE_LOG */
    ROCKS_COLUMN_FAMILIES
};
extern const char *const rocks_column_family_names[ROCKS_COLUMN_FAMILIES];

/* The sizes of levels and tables. RocksDB can change them while it runs; see rocks_levels.c. */
struct rocks_levels {
    uint64_t base_bytes;    /* the limit of the level below level 0 */
    uint64_t table_bytes;   /* the size of the tables below level 0 */
    uint64_t overlap_bytes; /* a new table ends when it overlaps this much of the next level */
};

/* The size of tables in a small store, and how many tables of the next level one may overlap while writes are many. */
enum { ROCKS_TABLE_LEAST_BYTES = 1 << 20, ROCKS_WRITE_OVERLAP_TABLES = 4 };

struct rocks_options {
    rocksdb_cache_t *cache;                                    /* owned */
    rocksdb_options_t *db;                                     /* owned */
    rocksdb_options_t *column_families[ROCKS_COLUMN_FAMILIES]; /* owned */
    struct rocks_levels levels_for_writes;                     /* the sizes with which ROCKS_DEFAULT is opened */
};

/* Creates the block cache and the options. Automatic compactions are off until rocks_space.c switches them on.
 * Errors: ERR_DISK_FAILED  RocksDB refuses an option */
MUST_USE enum err rocks_options_init(struct rocks_options *ret, const struct store_options *options, struct why *why);
/* Adjusts the options for opening the database on a nearly full disk. Normally RocksDB begins by writing the rows of
 * its write-ahead log to new tables. With these options it keeps the log instead. wal_bytes is the size of the log.
 * Errors: ERR_DISK_FAILED  RocksDB refuses an option */
MUST_USE enum err rocks_options_keep_wal(struct rocks_options *options, uint64_t wal_bytes, struct why *why);
void rocks_options_done(struct rocks_options *options); /* options may be all zero */

#endif
