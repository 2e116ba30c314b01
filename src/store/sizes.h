/* SPDX-License-Identifier: Apache-2.0 */
/* The part of store_stats that tells how full the disk is. store_stats lists all files of the database, which takes too
 * long for a thread that writes depend on. Thread: any */
#ifndef STORE_SIZES_H
#define STORE_SIZES_H

#include "store/store.h"

/* The members have the meaning of those in struct store_stats. */
struct store_sizes {
    uint64_t live_sst_bytes, written_bytes;
    uint64_t disk_free_bytes, disk_total_bytes;
};
struct store_sizes store_get_sizes(struct store *store);

#endif
