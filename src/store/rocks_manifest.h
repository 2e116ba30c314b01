/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the MANIFEST readable for each RocksDB that the build accepts, so that an upgrade can be undone. */
#ifndef STORE_ROCKS_MANIFEST_H
#define STORE_ROCKS_MANIFEST_H

/* The new MANIFEST before its rename. Its keys contain names, which a purge must erase. So it has a name that RocksDB
 * removes after a crash. RocksDB would keep the number 0, which it takes for that of a MANIFEST in progress. */
#define ROCKS_MANIFEST_TEMPORARY "000001.dbtmp"

/* Replaces the MANIFEST in the data directory, if it has something that RocksDB 7.8 refuses. Does nothing if there is no
 * database, or another process uses it. This process must not have it open. A failure is logged, and changes nothing. */
void rocks_make_manifest_portable(const char *dir);

#endif
