/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the data directory of a new cluster of one node, from backups (restore) or from the data directories that
 * remain after the loss of a majority (recover). The sources are not changed.
 *
 * For each slot:
 *   - Copies the state from the source with the newest complete copy, and checks its rows, counts and digest.
 *   - Applies the entries of that source's log after its applied index, committed or not, because clients may have
 *     received a reply for them. A recovery takes them from a source without a complete copy, if its log is newer.
 *   - Applies the deletes of the journal (journal.h).
 *   - Raises the last seq of each channel by a margin, so that no seq is used twice. The skipped seqs do not count as
 *     deleted. Channels that no source knows will begin above the margin too.
 *   - Begins an empty Raft log 2^28 above the highest known index, so that no message id is used twice.
 *
 * The new directory has a new cluster identity, so nodes of the old cluster are refused.
 * Thread: one at a time. */
#ifndef RESCUE_RESCUE_H
#define RESCUE_RESCUE_H

#include "base/why.h"
#include "raft/types.h"
#include "store/backup.h"
#include "store/store.h"
#include "wire/identity.h"
#include "wire/members.h"

enum {
    RESCUE_SOURCES_MAX = 64,
    RESCUE_NODES_MAX = 64,
    RESCUE_BASE_GAP = 1 << 28 /* number of skipped indexes */
};
#define RESCUE_MARGIN 1000000ull /* default margin, in seqs */

/* ---- sources --------------------------------------------------------------------------------------- */

/* State of a slot in a source. */
struct rescue_slot {
    struct row_applied applied;
    uint64_t last_delete;                    /* log index of its newest delete record; 0: none */
    uint64_t log_base, log_base_term;        /* its log begins after this entry */
    uint64_t log_index, log_term, hard_term; /* end of its log; highest term it knew */
    const char *state;                       /* "ok", "empty" (no data), "incomplete" (an install was in progress, the
                        * replica was quarantined, or its rows end before its log begins),
                        * "suspect" (its log lost acknowledged entries),
                        * "moved" (to other nodes), "removed" (the node was removed from the cluster),
                        * "outdated" (an old copy of the data directory, beside other sources) */
    bool has_lost_log;                       /* it cannot vote, because its log has lost something or may have */
    struct raft_config config;               /* the newest known configuration; empty if there is none, or "moved" */
};

/* Whether the log of a ends with a higher (term, index) than that of b. */
static inline bool rescue_is_newer(const struct rescue_slot *a, const struct rescue_slot *b)
{
    return a->log_term > b->log_term || (a->log_term == b->log_term && a->log_index > b->log_index);
}

struct rescue_source {
    char *dir; /* owned */
    bool is_backup;
    struct store *store; /* owned */
    struct msg *msg;     /* owned */
    struct store_identity identity;
    struct cluster_identity cluster;
    uint64_t created_ms;        /* for a backup */
    struct rescue_slot *slots;  /* owned; identity.slot_count */
    struct members table;       /* owned; the newest member table that it has; revision 0: none */
    struct backup_slot *listed; /* owned; the slots in the manifest of a backup, else NULL */
    bool is_removed;            /* the node was removed, by this source or another one */
    bool is_outdated;           /* it is an old copy of its node's data, by this source or another one */
};

/* Opens data directories of stopped nodes, or backups, and reads their state. On success, the
 * caller must call rescue_close.
 * Errors: ERR_BAD_PARAMETER  different clusters or slot counts, or two sources of one node
 *         ERR_LOCKED         a node is running with one of them
 *         ERR_NOT_FOUND, ERR_CORRUPT, ERR_WRONG_FORMAT, ERR_LOG_TOO_SHORT, ERR_DISK_FAILED */
MUST_USE enum err rescue_open(const char *const *dirs, uint32_t count, struct rescue_source **ret_sources,
                              struct why *why);
/* The same for open stores, for tests. rescue_close closes the stores. On failure, they are closed at once. */
MUST_USE enum err rescue_open_stores(struct store *const *stores, uint32_t count, struct rescue_source **ret_sources,
                                     struct why *why);
void rescue_close(struct rescue_source *sources, uint32_t count);
/* Returns the source with the highest (term, index) in the slot's log among those with a
 * complete copy, or -1. */
int rescue_best(const struct rescue_source *sources, uint32_t count, uint32_t slot);
/* Whether sources have rows of the slot, but by the newest member table it is moving to them or has moved away. The rows
 * may then lack any writes and deletes. They can also be up to date. False proves nothing: a replica can lag, and the
 * table does not show all earlier moves. */
bool rescue_may_be_stale(const struct rescue_source *sources, uint32_t count, uint32_t slot);
/* The first source that has the identity of a cluster, which an empty data directory has not; else the first one. */
const struct rescue_source *rescue_first_member(const struct rescue_source *sources, uint32_t count);
/* The source with the newest member table; NULL if none has one. */
const struct rescue_source *rescue_newest_table(const struct rescue_source *sources, uint32_t count);
/* ERR_BAD_PARAMETER: a source belongs to a node that was removed from the cluster, or it is an old copy and not the
 * only source. It must not be used. */
MUST_USE enum err rescue_refuse_removed(const struct rescue_source *sources, uint32_t count, struct why *why);

/* Prints a table as text, or one JSON object. */
void rescue_print_survey(const struct rescue_source *sources, uint32_t count, struct buf *out);
void rescue_print_survey_json(const struct rescue_source *sources, uint32_t count, struct buf *out);

/* ---- new data directory ---------------------------------------------------------------------------- */

struct rescue_options {
    const struct rescue_source *sources; /* borrowed */
    uint32_t sources_count;
    const char *data_dir; /* the new directory; must not exist, or be empty except for lost+found */
    node_id node_id;
    /* Addresses of the new node for its member table. The first one is required if a source has a table. */
    const char *address, *http_address;
    const char *const *journals; /* files */
    uint32_t journals_count;
    bool needs_journal; /* for a restore: without a journal, all deletes since the backup are
                         * unknown */
    /* A slot whose rows may be stale has no source, unless a recovery has the first of these, or a restore the second. */
    bool accept_resurrection;  /* continue although deletes are missing in the journal */
    bool accept_missing_slots; /* slots without a source become empty */
    uint64_t seq_margin;       /* > 0 */
    uint64_t now_ms, incarnation;
    struct cluster_identity cluster; /* new */
    const char *cause;               /* "restore", "recovery": for the report */
    const char *reason;              /* given by the operator, for the report; may be "" */
};

struct rescue_slot_report {
    int source;                        /* -1: no source */
    int log_source;                    /* whose log continues the state of `source`; usually the same */
    uint64_t applied, entries;         /* copied up to this index; number of log entries applied
                                        * afterwards */
    uint64_t deletes;                  /* deletes of the journal that were applied */
    uint64_t first_edit;               /* log index of the first of these that was an edit; 0: none */
    uint64_t log_end;                  /* that log is applied up to this index */
    uint64_t dropped;                  /* messages in intact log entries after that: they are not applied */
    uint64_t channels, base_index;     /* number of raised channels; index before the first entry
                                        * of the new log */
    uint64_t unknown_min, unknown_max; /* number of missing deletes; UINT64_MAX: unknown */
    bool may_be_stale;                 /* rescue_may_be_stale, whether the rows are used or not */
    bool is_short;                     /* the journal ends before the source */
};

struct rescue_report {
    struct rescue_slot_report *slots; /* owned */
    uint32_t slots_count, slots_with_gaps;
    uint32_t slots_missing, slots_stale; /* without a source; those of them with rows that may be stale */
    uint32_t slots_with_loss;            /* they lack entries that a source has acknowledged, or may have */
    uint64_t deletes, entries, dropped, channels, unknown_min, unknown_max, journal_records;
    uint32_t backups,
        unknown_catalogs;     /* of the old cluster that the new node knows; nodes whose backups it does not */
    uint64_t seq_base;        /* new channels begin above this seq */
    uint64_t journal_last_ms; /* of the newest record; 0: none */
};
void rescue_report_done(struct rescue_report *report);
void rescue_print_report(const struct rescue_options *options, const struct rescue_report *report,
                         struct buf *out); /* one JSON object */

/* Creates or fills the data directory. After a failure it is as before, or why says that it must be emptied.
 * The caller owns *ret_report, also after
 * ERR_CONFLICT and ERR_UNREADY.
 * Errors: ERR_BAD_PARAMETER  invalid ids or directory
 *         ERR_CONFLICT       deletes are missing and would be undone; see accept_resurrection
 *         ERR_CORRUPT        rows of a source, or the journal, are damaged
 *         ERR_UNREADY        no source has a complete copy of a slot that was in use */
MUST_USE enum err rescue_build(const struct rescue_options *options, struct rescue_report *ret_report, struct why *why);
/* The main part of rescue_build: fills an empty store. journal is sorted. Errors as above. */
struct journal;
MUST_USE enum err rescue_fill(const struct rescue_options *options, const struct journal *journal, struct store *store,
                              struct rescue_report *ret_report, struct why *why);

/* ---- lost majority ----------------------------------------------------------------------------------- */

/* Checks the list of lost nodes before a recovery. Together with the sources, it must name every node of the cluster,
 * and some slot must have lost its majority. Replicas whose log has lost something do not count, and neither do
 * those that would vote for no complete copy. So `lost` may be empty.
 * Errors: ERR_BAD_PARAMETER  a node is missing in `lost`, or is not lost; why names it
 *         ERR_CONFLICT       every slot still has a majority: there is nothing to recover */
MUST_USE enum err rescue_check_lost(const struct rescue_source *sources, uint32_t count, const node_id *lost,
                                    uint32_t lost_count, struct why *why);

#endif
