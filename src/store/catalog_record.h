/* SPDX-License-Identifier: Apache-2.0 */
/* What a node knows about one backup. Its records together are the catalog (node/jobs/catalog.h), which is the slot value
 * STORE_SLOT_BACKUPS. A journal has the catalogs of all nodes, and a restore passes them on. Pure. Thread: any. */
#ifndef STORE_CATALOG_RECORD_H
#define STORE_CATALOG_RECORD_H

#include "store/backup.h"

enum catalog_state {
    CATALOG_MAKING,   /* the copy has begun */
    CATALOG_KEPT,     /* it is complete */
    CATALOG_REMOVED,  /* its files are to be deleted */
    CATALOG_GONE,     /* no node has files of it */
    CATALOG_INHERITED /* a node had its files before a restore. No node deletes them */
};

struct catalog_record {
    char id[BACKUP_ID_MAX_BYTES + 1];
    char *dir;         /* owned; has its folder. "" in the encoded form: the default directory */
    uint8_t state;     /* enum catalog_state */
    uint64_t old_node; /* who made it before a restore; the state is then GONE or INHERITED. 0: this node */
    uint64_t created_ms, verified_ms, bytes;
    char damage[BACKUP_DAMAGE_BYTES];
    bool is_missing;    /* its folder was not found: the volume may not be mounted */
    bool is_unreadable; /* its manifest is, so the folder may be of another node */
    uint64_t removed_ms;
    bool is_downloaded;
    uint64_t download_expire_ms; /* age at which the downloaded copies expire; 0: never */
    /* Owned; for each slot: the backup has no messages of deletes up to this log index. UINT64_MAX: nothing of the slot */
    uint64_t *purged;
    uint64_t *lacks_from; /* owned; for each slot: it has no entry with this log index or a later one. 0: unknown */
};

/* All numbers are 0. Copies dir. */
void catalog_record_init(struct catalog_record *record, const char *dir, uint32_t slot_count);
void catalog_record_done(struct catalog_record *record);
/* Notes a copy that expires at this age; 0: never. The copy that stays longest counts. */
void catalog_record_add_download(struct catalog_record *record, uint64_t expire_ms);
/* Appends the records to out. */
void catalog_records_encode(const struct catalog_record *records, uint32_t count, uint32_t slot_count, struct buf *out);
/* No bytes are no records. Free *ret with catalog_records_free. Returns false, and no records, if the bytes are invalid. */
MUST_USE bool catalog_records_decode(struct bytes bytes, uint32_t slot_count, struct catalog_record **ret,
                                     uint32_t *ret_count);
void catalog_records_free(struct catalog_record *records, uint32_t count);

#endif
