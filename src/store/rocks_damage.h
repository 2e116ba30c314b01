/* SPDX-License-Identifier: Apache-2.0 */
/* Blocks of RocksDB's tables that fail their checksum. RocksDB names such a block in the text of
 * the error. A compaction that meets one stops all writes until the database is opened again, and
 * would meet it again. So the blocks are listed in a file next to the database, which is then
 * opened without compactions. Only the files of the engine include this. Thread: any. */
#ifndef STORE_ROCKS_DAMAGE_H
#define STORE_ROCKS_DAMAGE_H

#include <stdatomic.h>

#include "base/why.h"
#include "store/store.h"
#include "sys/thread.h"

enum { DAMAGED_BLOCKS_MAX = 64 };

struct damaged_block {
    uint64_t table, offset, size;
    uint32_t met_slot; /* as in struct store_damage */
    bool is_cut;       /* it has no rows now, and stays in the list until its table is gone */
};

struct rocks_damage {
    struct mutex lock;
    char *database, *list; /* owned: the folder of the tables, the path of the file */
    bool is_read_only;     /* the file is never written */
    bool is_untested;      /* as in struct store_damage; constant once the database is open */
    struct damaged_block blocks[DAMAGED_BLOCKS_MAX];
    atomic_uint count; /* written under the lock */
    /* Some block is cut. RocksDB crashes when rocksdb_get reads a block without rows; iterators can read it. */
    atomic_bool has_cut;
};

void rocks_damage_init(struct rocks_damage *damage, const char *dir, const char *database);
void rocks_damage_done(struct rocks_damage *damage);
/* Reads the list of an earlier run. */
MUST_USE enum err rocks_damage_load(struct rocks_damage *damage, struct why *why);
/* Sets is_untested. Call it after the database was opened. */
void rocks_damage_check_version(struct rocks_damage *damage);
/* Adds the block that the error of a read or write names.
 * met_slot: the slot whose rows were read, or STORE_ALL_SLOTS. */
enum rocks_noted {
    ROCKS_NO_BLOCK, /* the error names none, or the list is full */
    ROCKS_NEW,
    ROCKS_KNOWN,
    ROCKS_NOT_SAVED /* the list could not be written */
};
enum rocks_noted rocks_damage_note(struct rocks_damage *damage, const char *error, uint32_t met_slot);
/* Returns the first damaged block. False: there is none. */
bool rocks_damage_get(struct rocks_damage *damage, struct store_damage *ret);
/* Replaces the block by an empty one, in place. A block that is intact now is left as it is.
 * Errors: ERR_DISK_FAILED */
MUST_USE enum err rocks_damage_cut(struct rocks_damage *damage, const struct store_damage *block, struct why *why);

#endif
