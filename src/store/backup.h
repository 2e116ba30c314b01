/* SPDX-License-Identifier: Apache-2.0 */
/* Backups of a store. Each is a directory with a copy of the database and a manifest, which describes the node
 * and the position of each slot.
 *
 *   DIR/ID/manifest  written last, replaced atomically
 *   DIR/ID/db/       the copy, made by store_checkpoint
 *   DIR/.part-ID     an incomplete backup
 *   DIR/.gone-ID     a removed backup; backup_sweep deletes both
 *
 * DIR is the directory of one node (backup_dir_of). Even there, only backups whose manifest names this node are removed.
 *
 * A backup contains messages that were deleted after it was made, and may contain data of earlier deletes
 * in its files. Protect it like the data directory, and remove it when it is no longer needed.
 * Thread: any; one writer per DIR. */
#ifndef STORE_BACKUP_H
#define STORE_BACKUP_H

#include "store/store.h"

enum {
    BACKUP_ID_MAX_BYTES = 64,
    BACKUP_DAMAGE_BYTES = 192,
    BACKUP_MANIFEST_MAX_BYTES = 512 * 1024,
    BACKUPS_MAX = 256 /* per DIR, in a list */
};

enum backup_slot_state {
    BACKUP_SLOT_WHOLE,      /* or never used */
    BACKUP_SLOT_INCOMPLETE, /* installing or in quarantine: cannot be restored */
    BACKUP_SLOT_MOVED,      /* the slot moved to other nodes, and its data was removed here */
    BACKUP_SLOT_STATES      /* one more than the last */
};

struct backup_slot {
    struct row_applied applied;              /* position of the copy */
    uint64_t last_delete;                    /* log index of the newest delete record; 0: none */
    uint64_t log_index, log_term, hard_term; /* last entry; current term */
    uint8_t state;                           /* enum backup_slot_state */
};

struct backup_manifest {
    char id[BACKUP_ID_MAX_BYTES + 1];
    struct store_identity identity; /* without created */
    uint64_t created_ms;
    uint64_t verified_ms;             /* 0: never */
    uint64_t bytes;                   /* of all files */
    char damage[BACKUP_DAMAGE_BYTES]; /* found by the last verification; "": none */
    struct backup_slot *slots;        /* owned; identity.slot_count */
};
void backup_manifest_done(struct backup_manifest *manifest);

/* Appends the manifest to buf. */
void backup_manifest_encode(const struct backup_manifest *manifest, struct buf *buf);
/* Errors: ERR_CORRUPT       damaged, truncated or invalid
 *         ERR_WRONG_FORMAT  unknown version */
MUST_USE enum err backup_manifest_decode(struct bytes bytes, struct backup_manifest *ret, struct why *why);

/* An id has 1 to 64 characters of a-z A-Z 0-9 . _ - and does not begin with a dot.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err backup_check_id(struct bytes id, struct why *why);

/* Returns the directory for the backups of a node; the caller frees it. shared: a directory that other nodes, clusters
 * and programs may use too, in which the node has a folder of its own. NULL or "": a folder in data_dir. */
char *backup_dir_of(const char *data_dir, const char *shared, const struct store_identity *owner);

/* Copies the database and writes the manifest. On success the caller frees *ret with backup_manifest_done.
 * Errors: ERR_CONFLICT  a backup with this id exists
 *         as store_checkpoint; call backup_sweep to delete the incomplete backup */
MUST_USE enum err backup_make(struct store *store, const char *dir, const char *id, uint64_t created_ms,
                              struct backup_manifest *ret, struct why *why);
/* Replaces the manifest, for example after a verification. */
MUST_USE enum err backup_write_manifest(const char *dir, const struct backup_manifest *manifest, struct why *why);
/* path: the directory of a backup. Errors: ERR_NOT_FOUND, and as backup_manifest_decode */
MUST_USE enum err backup_read_manifest(const char *path, struct backup_manifest *ret, struct why *why);
/* Reads the position of a slot. */
MUST_USE enum err backup_read_slot(struct store *store, uint32_t slot, struct backup_slot *ret, struct why *why);
/* Opens the copy read-only. The caller closes it with store_close. */
MUST_USE enum err backup_open(const char *path, struct store **ret_store, struct why *why);

struct backup_list {
    struct backup_manifest *items; /* owned; oldest first; without slots. A backup that cannot be
                                    * read has only id and damage */
    uint32_t count, left_out;      /* above BACKUPS_MAX */
};
/* Lists the backups of the owner, and folders whose manifest cannot be read. The list is empty if dir does not exist. */
MUST_USE enum err backup_list(const char *dir, const struct store_identity *owner, struct backup_list *ret,
                              struct why *why);
void backup_list_done(struct backup_list *list);

/* Whether dir has the folder of a complete backup, or that of a removed one. */
bool backup_has_files(const char *dir, const char *id);
/* Reads the manifest of a backup that the owner made. On success the caller frees *ret with backup_manifest_done.
 * Errors: ERR_NOT_FOUND  there is none, or another node made it
 *         as backup_manifest_decode */
MUST_USE enum err backup_read_own(const char *dir, const char *id, const struct store_identity *owner,
                                  struct backup_manifest *ret, struct why *why);
/* Marks a backup of the owner as removed. backup_sweep deletes its files.
 * Errors: ERR_NOT_FOUND  as backup_read_own
 *         ERR_CONFLICT   its manifest cannot be read, so it is unknown who made it */
MUST_USE enum err backup_remove(const char *dir, const char *id, const struct store_identity *owner, struct why *why);
/* Deletes the files of the incomplete or removed backup with this id, durably. OK: there are none now. */
MUST_USE enum err backup_sweep_one(const char *dir, const char *id, struct why *why);
/* Deletes the files of all incomplete and removed backups. Continues after an error, and returns the first. */
MUST_USE enum err backup_sweep(const char *dir, struct why *why);

#endif
