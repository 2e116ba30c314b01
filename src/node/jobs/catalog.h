/* SPDX-License-Identifier: Apache-2.0 */
/* The catalog: what this node knows about its backups. It is kept in the node's store and is not replicated. Requests,
 * metrics and certificates use only the catalog, so they neither wait for the backup volume nor depend on it.
 *
 * A record is stored before its copy begins. It stays until this node has deleted the files, or an administrator has
 * removed a backup whose folder is missing. The record of a downloaded backup also stays until its date of expiry,
 * and so does that of a backup from before a restore.
 *
 * A node that has replaced another one with its name takes over the backups of that one, if it finds them.
 *
 * Private to backup.c. Thread: any holds `lock` to use the records. Only the backup thread adds, moves and drops
 * records, and changes id, dir and created_ms; it may read these without the lock. */
#ifndef NODE_CATALOG_H
#define NODE_CATALOG_H

#include "store/catalog_record.h"
#include "sys/thread.h"

/* A removed member with the name of this node. */
struct catalog_forerunner {
    uint64_t id, incarnation;
    char *dir; /* owned; where it has made backups, if it had the options of this node */
};

struct catalog {
    struct store *store;
    char *default_dir, *_Atomic dir; /* owned; new backups go to dir */
    char *blank_dir;                 /* owned; dir before the node got its id. Other threads may still use it */
    struct mutex lock;               /* never held while a disk is used */
    struct catalog_record *records;  /* owned; oldest first */
    uint32_t count, capacity;
    struct catalog_forerunner *forerunners; /* owned; under lock; none is ever removed */
    uint32_t forerunners_count, forerunners_capacity;
    uint32_t forerunners_searched; /* under lock: the backups of so many have records */
    struct mutex saving;           /* before lock */
    struct buf saved;              /* under saving: what the store has */
};

/* data_dir NULL: the store is in memory, and both directories are NULL. */
void catalog_init(struct catalog *catalog, struct store *store, const char *data_dir, const char *backup_dir);
void catalog_done(struct catalog *catalog);
/* Errors: ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err catalog_load(struct catalog *catalog, struct why *why);
/* Makes all changes durable. The caller does not hold the lock. Thread: not the loop.
 * Errors: ERR_DISK_FULL  nothing was written; otherwise as store_write */
MUST_USE enum err catalog_save(struct catalog *catalog, struct why *why);

/* The caller holds the lock. Appends the encoded records to out. */
void catalog_encode(const struct catalog *catalog, struct buf *out);
/* The caller holds the lock. Appends a record in catalog->dir, with all of `purged` and `lacks_from` 0. Thread: backup. */
struct catalog_record *catalog_add(struct catalog *catalog, const char *id, uint64_t created_ms);
/* The caller holds the lock. Drops a record and moves the later ones down. Thread: backup. */
void catalog_drop(struct catalog *catalog, uint32_t at);
/* Whether an administrator sees the backup in the list, and can name it. */
bool catalog_is_listed(const struct catalog_record *record);
/* The caller holds the lock. Returns the newest listed backup with this id, or NULL. */
struct catalog_record *catalog_find(struct catalog *catalog, struct bytes id);

/* Adds a forerunner. Returns false if it is known already. The caller does not hold the lock. */
bool catalog_add_forerunner(struct catalog *catalog, uint64_t id, uint64_t incarnation, const char *data_dir,
                            const char *backup_dir);
/* As backup_read_own, for this node or a forerunner. The caller does not hold the lock. Thread: backup. */
MUST_USE enum err catalog_read_manifest(struct catalog *catalog, const struct catalog_record *record,
                                        struct backup_manifest *ret, struct why *why);

/* These two use the backup volume. They log what fails, and continue. Thread: backup, while it makes no copy. */
/* Compares the records with the folders, and adds backups of this node and its forerunners that have no record. */
void catalog_look(struct catalog *catalog, uint64_t now_ms);
/* Deletes the files of removed and interrupted backups. */
void catalog_sweep(struct catalog *catalog);

#endif
