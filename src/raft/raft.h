/* SPDX-License-Identifier: Apache-2.0 */
/* Raft for one group. README.md says what the driver must do.
 *
 * Comments refer to the sections of Ongaro's thesis ("thesis 3.5") and to the safety rules in README.md ("R2"). One
 * thread owns a group. */
#ifndef RAFT_RAFT_H
#define RAFT_RAFT_H

#include "base/check.h"
#include "base/err.h"
#include "raft/types.h"

struct raft;

enum raft_role { RAFT_FOLLOWER, RAFT_CANDIDATE_PRE, RAFT_CANDIDATE, RAFT_LEADER };

enum raft_may_lead {
    RAFT_LEAD_NO,
    RAFT_LEAD_YES,
    RAFT_LEAD_LAST, /* last resort: campaigns later than other nodes, and yields to any voter that can lead */
};

struct raft_options {
    slot_id slot;
    node_id self;
    uint64_t boot;                  /* start counter of this node; must be durable before the first packet */
    uint64_t seed;                  /* hash(node, slot, boot) */
    uint32_t heartbeat_ticks;       /* default 3 */
    uint32_t election_ticks;        /* default 15: timeouts are then random, from 15 to 29 */
    uint32_t append_max_bytes;      /* default 256 KiB: soft limit of one APPEND */
    uint32_t append_max_entries;    /* default 1024 */
    uint32_t inflight_max_packets;  /* default 64, per peer */
    uint64_t inflight_max_bytes;    /* default 4 MiB, per peer */
    uint64_t uncommitted_max_bytes; /* default 8 MiB; a proposal beyond it gets ERR_BUSY */
    uint32_t entry_max_bytes;       /* default 8 MiB; a larger entry gets ERR_TOO_LARGE */
    uint64_t apply_max_bytes;       /* default 4 MiB: limit of the entries that the driver is applying */
    /* default 64 MiB: a follower refuses appends at this much committed, unapplied data */
    uint64_t unapplied_max_bytes;
    uint32_t unapplied_max_entries; /* default 100000: the same limit as a number of entries */
    uint32_t disk_low_mb;           /* default 1024: less free space counts as low (raft_is_disk_low) */
    /* Default false. If true, a new commit index is sent with the next entries or heartbeat, or after
     * raft_send_commit, instead of in a packet of its own. */
    bool lazy_commit;
};

/* Sets the defaults in the comments above. */
void raft_options_init(struct raft_options *options, slot_id slot, node_id self, uint64_t boot);

/* A run of consecutive log entries that have the same term. */
struct raft_trail_run {
    raft_term term;
    raft_index first; /* first index with this term */
};

struct raft_config_at {
    struct raft_pos pos;
    struct raft_config config;
};

/* State of the group on disk. Arrays are borrowed for the call of raft_new. */
struct raft_boot {
    raft_term term; /* stored hard state */
    node_id vote;
    raft_index commit;
    struct raft_pos base;               /* entry before the first one in the log; (0, 0): none */
    raft_index last;                    /* last index in the log; base.index if it is empty */
    const struct raft_trail_run *trail; /* terms of the entries above base, ascending */
    uint32_t trail_count;
    const uint32_t *sizes;                /* payload sizes of the entries above max(applied, base) */
    raft_index applied;                   /* durably applied index */
    const struct raft_config_at *configs; /* ascending; the first is the configuration in effect at base */
    uint32_t configs_count;
    struct raft_install install; /* an unfinished install; kind NONE: none */
    /* From the promise file: the highest term, vote and log position that this node has acknowledged. A node whose disk
     * has less must not vote (R19). 0: none. */
    raft_term promised_term;
    node_id promised_vote;
    struct raft_pos promised_last;
    bool suspect_log; /* the log is damaged: the node is in amnesia until a full install */
    /* The rows are damaged. Until a full install, the replica serves no reads, and leads only to send its log to a
     * healthy replica. */
    bool quarantined;
};

enum raft_update_flag {
    RAFT_UPDATE_HARD_STATE = 1,
    RAFT_UPDATE_ENTRIES = 2,
    RAFT_UPDATE_SYNC = 4, /* the update's write needs an fsync */
    RAFT_UPDATE_ROLE = 8,
    RAFT_UPDATE_CONFIG = 16,
    /* Begin the install `install_in`: store the install marker, then fetch the rows. If the stored marker has the same
     * session, continue after the last row that was stored. */
    RAFT_UPDATE_INSTALL_IN = 32,
    RAFT_UPDATE_INSTALLED = 64, /* an install has finished: base, config and applied are new */
    RAFT_UPDATE_LEADER = 128    /* the known leader changed */
};

struct raft_read_done {
    uint64_t tag;
    raft_index index; /* answer the read when this index is applied */
    enum err err;     /* OK or ERR_NO_LEADER */
};

/* A peer that needs an install, because the log no longer has its next entry. */
struct raft_need {
    node_id peer;
    raft_index applied; /* the peer's applied index */
    uint64_t session;   /* session of an unfinished install of the peer; 0: none */
    bool ordered;       /* the peer needs a full install; a delta is not enough */
};

/* The work that the driver must do. Its arrays are valid until the group's next raft_take_update. */
struct raft_update {
    uint32_t flags; /* enum raft_update_flag */
    uint64_t seq;   /* ticket of this write; 0: nothing to write */
    raft_term term;
    node_id vote;
    raft_index commit;
    /* For the promise file: the last entry of the log, or in amnesia the acknowledged entry that the log lacks. */
    struct raft_pos promised;
    raft_index truncate_from; /* if not 0: delete entries from here on, before writing new ones */
    const struct raft_entry *entries;
    const struct raft_packet *packets;
    const struct raft_read_done *reads;
    const struct raft_need *installs;
    uint32_t entries_count, packets_count, reads_count, installs_count;
    raft_index apply_from, apply_to; /* entries to apply; from > to: none */
    struct raft_install install_in;
    enum raft_role role;
    node_id leader;
};

enum raft_progress_state { RAFT_PROBE, RAFT_REPLICATE, RAFT_PROGRESS_DELTA, RAFT_PROGRESS_FULL };

struct raft_progress_status {
    node_id peer;
    enum raft_progress_state state;
    bool active; /* the peer sent something within the last election timeout */
    bool learner;
    bool unheard; /* the peer has not replied to this leader yet: match and applied are unknown */
    raft_index match, next, applied;
    uint32_t inflight_packets;
    uint64_t inflight_bytes;
    uint32_t silent_ticks;  /* since the last packet from the peer */
    bool has_reported_disk; /* the peer has replied, so disk_free_mb is known */
    uint32_t disk_free_mb;
    /* How long the peer last took to get all entries that the leader had (a catch-up round, thesis 4.2.1).
     * UINT32_MAX: not measured yet. */
    uint32_t round_ticks;
    bool amnesia;             /* the peer has lost entries, and does not count towards a majority */
    bool damaged;             /* the peer is quarantined: it counts towards a majority, but cannot lead */
    bool may_lead;            /* the peer is a healthy voter and willing to lead, so raft_transfer accepts it */
    uint64_t install_session; /* of the running install; 0: none */
};

/* A copy of the state of a group, from raft_status. struct raft in internal.h describes the fields of the same name. */
struct raft_status {
    slot_id slot;
    node_id self, leader, vote;
    raft_term term;
    enum raft_role role;
    bool amnesia, installing, quarantined, may_lead, transferring, read_ready;
    raft_index commit, applied, verified;
    raft_index durable; /* highest durable log index */
    struct raft_pos base, last;
    uint64_t seq, durable_seq; /* last ticket, last durable ticket */
    struct raft_config config; /* the latest configuration in the log */
    struct raft_pos config_pos;
    bool config_pending;
    uint64_t uncommitted_bytes;
    /* Ticks since the applied state last included every entry committed in the group; UINT64_MAX: unknown. */
    uint64_t stale_ticks;
    struct raft_install install;
    uint32_t peers_count; /* only on the leader; other elements of peers are not set */
    struct raft_progress_status peers[4 * RAFT_MEMBERS_MAX];
};

/* Creates a group from its state on disk. Borrows both arguments for the call. */
struct raft *raft_new(const struct raft_options *options, const struct raft_boot *boot);
void raft_free(struct raft *raft);

/* Whether raft_take_update would return any work. */
bool raft_has_update(const struct raft *raft);
/* Returns the work that has accumulated since the last update. The driver must carry out each update completely, and
 * in order. */
void raft_take_update(struct raft *raft, struct raft_update *ret_update);
/* Copies the state of the group, for reports and for the driver's decisions. */
void raft_status(const struct raft *raft, struct raft_status *ret);
enum raft_role raft_role(const struct raft *raft);
raft_term raft_current_term(const struct raft *raft);
bool raft_is_fit(const struct raft *raft);               /* neither in amnesia nor quarantined */
bool raft_is_voter(const struct raft *raft, node_id id); /* in a joint configuration: of the old or the new voters */
/* Whether this node leads, and no majority of the voters has disk_low_mb free. */
bool raft_is_disk_low(const struct raft *raft);
/* Whether this node leads, and cannot commit without a peer that has less than full_mb free. */
bool raft_needs_full_disk(const struct raft *raft, uint32_t full_mb);
/* On a leader, returns the last index that all recently active peers have. On other nodes, returns the last index of
 * the log. */
raft_index raft_shared_index(const struct raft *raft);
/* Term of an entry; 0 if it is not in the log. */
raft_term raft_term_at(const struct raft *raft, raft_index index);
/* For tests: asserts the invariants of the group. */
void raft_check(const struct raft *raft);

/* ---- events ----
 * An event that returns an error changes nothing. The errors are ERR_NOT_LEADER, ERR_NO_LEADER, ERR_UNREADY (a read
 * during an install, in amnesia or quarantined), ERR_BUSY, ERR_TOO_LARGE, ERR_TRANSFERRING, ERR_CONFIG_PENDING,
 * ERR_BAD_PARAMETER and ERR_IGNORED (nothing to do, or a packet of another group, start or term). */
void raft_tick(struct raft *raft, unsigned ticks);
/* Reports ticks during which the group did not run, for example because the machine was suspended. They do not count
 * towards timeouts, but they do add to stale_ticks. */
void raft_slept(struct raft *raft, uint64_t ticks);
void raft_campaign(struct raft *raft); /* starts an election now */
void raft_forget_leader(
    struct raft *raft); /* reports that the leader's process has ended, so an election starts soon */
/* For tests: sets the election timeout; 0: random again. */
void raft_pin_timeout(struct raft *raft, uint32_t ticks);
/* Reports that packets to the peer were dropped. The leader probes the peer again, and cancels a transfer of
 * leadership to it unless the leader must step down. */
void raft_unreachable(struct raft *raft, node_id peer);
/* The link to the peer is up again. A leader sends heartbeats now, so that the peer does not wait for the next ones. */
void raft_reachable(struct raft *raft, node_id peer);
/* Handles a packet from another node. Its entries and payloads must stay valid until the next raft_take_update.
 * Returns ERR_IGNORED if the packet is dropped. */
enum err raft_receive(struct raft *raft, const struct raft_packet *packet);
/* Appends DATA or EMPTY entries, and sets their terms and indexes. Payloads must stay valid until the next
 * raft_take_update. Sets *ret_first to the position of the first entry.
 * Errors: ERR_NOT_LEADER, ERR_TRANSFERRING, ERR_TOO_LARGE, ERR_BUSY; ERR_IGNORED if count is 0 */
enum err raft_propose(struct raft *raft, struct raft_entry *entries, uint32_t count, struct raft_pos *ret_first);
/* Whether the committed but unapplied entries have reached unapplied_max_bytes. A leader that applies slowly keeps
 * committing as long as its followers are fast, so the driver must check this and refuse client commands.
 * raft_propose does not check it. */
bool raft_has_backlog(const struct raft *raft);
uint64_t raft_backlog_bytes(const struct raft *raft); /* the size of those entries */
/* Requests a linearizable read, in any role. A later update lists the result in `reads`, with this tag. */
enum err raft_read(struct raft *raft, uint64_t tag);
/* Starts to transfer the leadership to a voter. Proposals are refused until the transfer ends. Returns ERR_IGNORED
 * if that node cannot lead. */
enum err raft_transfer(struct raft *raft, node_id to);
/* Starts a change to the voters and learners of target, which must not be a joint configuration. Only one change
 * runs at a time.
 * Errors: ERR_NOT_LEADER; ERR_BAD_PARAMETER; ERR_TRANSFERRING during a transfer of the leadership; ERR_CONFIG_PENDING
 * if an earlier change may still be running; ERR_IGNORED if target has the current members */
enum err raft_change_config(struct raft *raft, const struct raft_config *target);
/* Call this on the leader to have all of a peer's rows replaced by a full install. Errors:
 * - ERR_NOT_LEADER.
 * - ERR_IGNORED: the peer is not a member, or its install is already running.
 * - ERR_BUSY: without the peer, no majority of the voters has all committed entries. This is always so if the peer is
 *   one of two voters. In that case, make it a learner first, unless it is quarantined and no change can begin. */
enum err raft_order_install(struct raft *raft, node_id peer);
void raft_persisted(struct raft *raft, uint64_t seq); /* all tickets up to seq are durable */
/* Reports that the entries up to index are applied. Ignored during an install, which replaces the state. */
void raft_applied(struct raft *raft, raft_index index);
/* Reports that the log now begins after `to`. The driver may remove only entries whose effects are on disk (R12). */
void raft_compacted(struct raft *raft, raft_index to);
/* With lazy_commit: whether the latest commit index was not sent to the followers yet. raft_send_commit sends it with
 * the next update. */
bool raft_owes_commit(const struct raft *raft);
void raft_send_commit(struct raft *raft);
/* Reports which entries the driver has put into an APPEND: `count` entries that end at `last`. This module does not
 * know the sizes of applied entries. So after an APPEND with such entries, it sends the peer no further APPEND until
 * the driver reports the size here. count is 0 if the entries after `last` could not be read. */
void raft_filled(struct raft *raft, node_id to, raft_index last, uint32_t count, uint32_t bytes);
/* Sets whether this node is willing to lead, and its free disk space. With RAFT_LEAD_NO a leader transfers the
 * leadership, or steps down. The target of a transfer first completes its campaign. */
void raft_may_lead(struct raft *raft, enum raft_may_lead may_lead, uint32_t disk_free_mb);
void raft_set_disk_low(struct raft *raft, uint32_t disk_low_mb);
/* Sets whether the rows of this replica are damaged. A leader with damaged rows gives up the leadership. */
void raft_quarantine(struct raft *raft, bool yes);
/* Offers an install to a peer listed in update.installs. Ignored if the peer no longer needs an install, or if one
 * is running. install_session in the status of the peer shows whether the offer was made. */
void raft_install_offer(struct raft *raft, node_id to, const struct raft_install *install);
/* On the leader, reports that the driver could not send the install. The peer is tried again after a delay. */
void raft_install_failed(struct raft *raft, node_id to, uint64_t session);
/* On the receiver, reports the end of an install. ok means that all rows have arrived and match the digest; the next
 * update then has RAFT_UPDATE_INSTALLED. */
void raft_install_received(struct raft *raft, uint64_t session, bool ok);

#endif
