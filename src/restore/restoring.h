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
    uint64_t first_index;                /* of its slot 0; 0: unknown */
};

/* How recent a source is for one slot: its last log entry, and the time before which it has every acknowledged
 * write. */
struct version {
    struct raft_pos pos;
    uint64_t known_ms;
};

/* Returns how recent a file is for the slot at which its reader stands. */
static inline struct version version_of(const struct file *file)
{
    const struct backup_head *head = &file->state->head;
    return (struct version){{.term = head->term, .index = head->index}, head->known_ms};
}

/* An *attempt*: the frames of a file from one BEGIN frame on, and how they have ended. A file can have several at one
 * slot, if its download was interrupted. Only the last can be complete. */
struct slot_attempt {
    struct version version; /* this and `since` are from its BEGIN frame */
    uint64_t since;
    bool feeds_merge; /* false: its rows are skipped */
    bool has_end_frame;
    struct backup_counts counts; /* from the END frame */
    bool has_damaged_rows;       /* the frames were intact, but their rows were not */
    bool is_interrupted;         /* the slot begins again after it */
    bool can_decide;             /* it is not interrupted, and has given its whole catalog to the merge */
};

/* What the later backups have given for a slot. */
struct later_versions {
    bool has_catalog;      /* in any of them */
    struct version newest; /* of those with a whole catalog */
    /* Of those without: the newest position, and the latest time of those whose position is lost. */
    struct version damaged;
    struct raft_pos highest; /* the highest term and the highest index of all */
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
    struct file later_files[RESTORE_SOURCES_MAX];
    uint32_t later_files_count;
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
    struct msg_later *later;           /* owned; NULL with options.with_erased */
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

/* ---- later.c --------------------------------------------------------------------------------------- */
/* Passes the slot fill->restore->slot of the later backups to fill->later. Errors: as restore_fill */
MUST_USE enum err read_later_backups(struct fill *fill, struct later_versions *ret, struct why *why);
/* Whether a damaged later backup may know an erasure that neither the others nor the deciding source know. */
bool later_may_hide_erasure(const struct later_versions *later, struct version deciding);

/* ---- slot.c ---------------------------------------------------------------------------------------- */
/* Reads one attempt from a backup file, and stops after the next valid BEGIN frame or at the end of the file. Passes
 * the rows to `take` if attempt->feeds_merge is set. Records in `attempt` whether it has its END frame, and the
 * counts in that frame. Its BEGIN frame has been read before the call. Damage is no error: it is noted in `attempt`
 * and file->damage. */
MUST_USE enum err read_frames(struct restore *restore, struct file *file, struct slot_attempt *attempt,
                              rows_taker *take, void *arg, struct why *why);
/* Puts the name of the source before the text of an error, and returns err. A failed write of the result is not the
 * source's fault, and is left alone. */
enum err blame_if_source_fault(const struct restore_source *source, enum err err, struct why *why);
/* Builds the slot fill->restore->slot from its sources, and adds the result to the report, to the fingerprint and
 * to fill->spread. A slot of another part is built in a scratch store, and then discarded.
 *
 * *ret_jobs_known_ms gets the result of time_for_missed_jobs, for msg_spread_write, or 0 if the slot has no source.
 *
 * Errors: as restore_fill */
MUST_USE enum err fill_slot(struct fill *fill, uint64_t *ret_jobs_known_ms, struct why *why);

#endif
