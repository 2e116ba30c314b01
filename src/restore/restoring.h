/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/restore: the state that its files share. Not thread-safe. */
#ifndef RESTORE_RESTORING_H
#define RESTORE_RESTORING_H

#include "restore/replica.h"
#include "backup/backup.h"

/* A source that is a backup. Between two slots, its reader has just passed a BEGIN frame. That is the frame of the next
 * slot, or of a later one if the file is damaged. */
struct file {
    const struct restore_source *source; /* borrowed */
    struct backup_reader *reader;        /* owned */
    const struct backup_state *state;    /* of the reader */
    struct why damage;                   /* the last damage that was found in the file */
};

struct restore {
    struct restore_options options;
    struct restore_plan plan;
    uint64_t trusted_ms;           /* the time that the new cluster trusts */
    uint32_t feature_level;        /* the highest of the sources so far */
    const char *first_source_name; /* name of the first source, which determines the plan's cluster */
    struct cluster_identity clusters[RESTORE_SOURCES_MAX]; /* of each source */
    bool is_empty[RESTORE_SOURCES_MAX];                    /* the source is a node that has only started empty */
    struct file files[RESTORE_SOURCES_MAX];
    uint32_t files_count;
    bool has_full_backup;
    struct replica *replicas; /* owned; for each slot, the newest usable replica in the data directories */
    /* Owned; for each slot, the last entry of the newest damaged replica; index 0: none. */
    struct raft_pos *newest_damaged_pos;
    enum restore_phase phase;
    uint32_t slot; /* the current slot: the one being read, written or checked */
};

/* The working state of restore_fill. */
struct fill {
    struct restore *restore;
    const struct restore_stores *stores;
    const struct restore_target *target;
    struct restore_report *report;
    struct cluster_part part;          /* its fingerprint covers the slots so far */
    struct msg_spread *spread;         /* owned */
    struct store_purge slots_to_purge; /* slots whose rows were written and then discarded; purged at the end */
};

/* Whether an error of a file's frames or rows is *damage*: it concerns only the slot in which it was found. */
static inline bool is_damage(enum err err)
{
    return err == ERR_CORRUPT || err == ERR_BAD_FORMAT;
}

/* ---- restore.c ------------------------------------------------------------------------------------- */
/* Calls on_progress. Errors: ERR_INTERRUPTED  the callback asks to stop */
MUST_USE enum err report_progress(const struct restore *restore, struct why *why);
/* Checks that this build can read rows with this head, and raises restore->feature_level to their level.
 * Errors: as backup_check_level */
MUST_USE enum err accept_level(struct restore *restore, const struct backup_head *head, struct why *why);
/* Adds the name of the source to an error that comes from its data, and returns err. */
enum err blame(const struct restore_source *source, enum err err, struct why *why);
/* Reports a warning about the current slot of a source, as "'SOURCE': slot N EFFECT: CAUSE". */
void warn_of_damaged_slot(struct restore *restore, const struct restore_source *source, const char *effect,
                          const char *cause);

/* ---- slot.c ---------------------------------------------------------------------------------------- */
/* Builds the slot fill->restore->slot from its sources, and adds the result to the report, to the fingerprint and
 * to fill->spread. A slot of another part is built in a scratch store, and then discarded.
 *
 * *ret_jobs_known_ms gets the result of time_for_missed_jobs, for msg_spread_write, or 0 if the slot has no source.
 *
 * Errors: as restore_fill */
MUST_USE enum err fill_slot(struct fill *fill, uint64_t *ret_jobs_known_ms, struct why *why);

#endif
