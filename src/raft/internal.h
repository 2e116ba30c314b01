/* SPDX-License-Identifier: Apache-2.0 */
/* struct raft, and the functions that the files of the module share. Private to src/raft and its unit tests. A function
 * name begins with the name of its file. */
#ifndef RAFT_INTERNAL_H
#define RAFT_INTERNAL_H

#include "base/rng.h"
#include "raft/log.h"
#include "raft/progress.h"
#include "raft/quorum.h"
#include "raft/raft.h"

enum { RAFT_READS_MAX = 65536, RAFT_BALLOTS_MAX = 2 * RAFT_MEMBERS_MAX };

struct ballot {
    node_id voter;
    int answer; /* 1: granted; -1: refused */
};

struct read_wait { /* a linearizable read that waits on the leader for a majority */
    node_id from;
    uint64_t from_boot; /* start counter of the node that requested the read */
    uint64_t tag;
};

struct read_forward { /* on a follower: a read that was forwarded to the leader */
    uint64_t number, tag, tick;
};

/* The state of linearizable reads (read.c). */
struct raft_reads {
    uint64_t last_number;          /* last number used for a round or a forwarded read */
    uint64_t round_number;         /* number of the running round */
    raft_index round_index;        /* commit index at the start of the running round */
    struct read_wait *running;     /* owned; the reads that the running round will answer */
    struct read_wait *gathering;   /* owned; reads for the next round */
    struct read_forward *forwards; /* owned, ascending by number */
    uint32_t running_count, gathering_count, forwards_count;
    uint32_t running_capacity, gathering_capacity, forwards_capacity;
};

/* The content of one update. A group has two outboxes: it fills one while the driver still uses the arrays of the
 * other. */
struct outbox {
    struct raft_entry *entries;
    struct raft_packet *packets;
    struct raft_read_done *reads;
    struct raft_need *installs;
    uint32_t entries_count, packets_count, reads_count, installs_count;
    uint32_t entries_capacity, packets_capacity, reads_capacity, installs_capacity;
    struct raft_config own_config; /* configuration of a CONFIG entry created here */
    raft_index truncate_from;
    bool install_begins, install_ends; /* `install` begins, or has succeeded, with this update */
    struct raft_install install;
};

struct raft {
    struct raft_options options;
    node_id self;
    struct rng rng;

    /* The hard state. */
    raft_term term;
    node_id vote;
    raft_index commit;
    bool hard_dirty;         /* term or vote must be written */
    uint64_t hard_state_seq; /* ticket of the last write of term and vote */
    /* the last ticket that was issued, and the last that is durable */
    uint64_t seq, durable_seq;

    enum raft_role role;
    node_id leader;
    uint64_t leader_boot; /* start counter of the leader */
    bool role_changed, leader_changed, config_changed;

    struct raft_log log;
    struct raft_config_at *configs; /* owned, ascending; the last one is the current one */
    uint32_t configs_count, configs_capacity;
    raft_index verified; /* this log is known to equal the leader's up to this index */
    raft_index applied;  /* the last applied entry */
    raft_index handed;   /* the last entry that an update has listed for the driver to apply */

    /* The current time in ticks. In the other *_tick fields, 0 means never. */
    uint64_t tick;
    uint64_t leader_tick; /* when this node last heard from a leader, or was the leader */
    /* These measure how stale a local read can be. up_to_date_tick is the last time at which the applied state is known
     * to have included every committed entry. A heartbeat has shown that awaited_index covers all entries committed
     * at awaited_tick, so up_to_date_tick advances to awaited_tick once that index is applied. A leader computes the
     * value on demand (state_up_to_date_tick). */
    uint64_t up_to_date_tick, awaited_tick;
    raft_index awaited_index;
    uint32_t election_elapsed, election_timeout;
    uint32_t election_doublings;   /* of a candidate's timeout, since the last leader (election_tick) */
    uint64_t gives_way_until_tick; /* before it, the timer starts no campaign: another node has got a pre-vote */
    uint32_t pinned_timeout;       /* election timeout that a test has set; 0: random */
    uint32_t heartbeat_elapsed, installs_elapsed, check_elapsed;

    /* The number of the running election or pre-vote. Replies must repeat it. */
    uint64_t campaign;
    bool campaign_transfer; /* the leader has asked for this election */
    struct ballot ballots[RAFT_BALLOTS_MAX];
    uint32_t ballots_count;

    /* State that only a leader has. */
    struct progress *peers; /* owned; all other members */
    uint32_t peers_count;
    bool replicate_wanted; /* the next raft_take_update checks each peer for APPENDs to send */
    bool owes_commit;      /* with options.lazy_commit: some follower was not sent the newest commit index */
    bool must_send_commit; /* the next update sends the newest commit index */
    /* The next update lists the peers that need an install. */
    bool installs_due;
    node_id transfer_to; /* the target of the running transfer of leadership; 0: none */
    uint32_t transfer_elapsed;
    bool take_over_sent;
    /* While this node is quarantined and knows no leader: how many pre-votes it has refused because the candidate's
     * log was older than its own, and the last such candidate. See must_campaign_quarantined in election.c. */
    uint32_t refused_prevotes_count;
    node_id last_refused_candidate;
    bool leaving; /* this leader steps down at the end of the transfer, even if the transfer fails */

    struct raft_reads reads;

    /* Conditions that keep this node from leading or voting. */
    enum raft_may_lead may_lead;
    bool quarantined, amnesia, suspect;
    struct raft_pos promised; /* in amnesia: the lost entry that this node had acknowledged, and must store again */
    uint32_t disk_free_mb;
    bool installing;
    struct raft_install install; /* the running install */
    /* an update has reported `install` to the driver; false from a restart until the next offer */
    bool driver_knows_install;
    uint64_t install_last_session; /* highest session accepted in install_last_term */
    raft_term install_last_term;

    struct outbox out[2];
    uint8_t filling; /* which element of `out` collects the next update */
};

/* ---- out.c: updates ----------------------------------------------------------------------- */
/* Adds a packet to the next update, and fills in the fields that all packets have. By default it is sent once the
 * term and the vote are durable. The pointer is valid until the next packet is added. */
struct raft_packet *out_packet(struct raft *raft, uint8_t kind, node_id to);
/* Adds a reply to the next update. The reply repeats the start counter and the number of the request, and has flags
 * for the state of this node. The caller fills in the rest. */
struct raft_packet *out_reply(struct raft *raft, uint8_t kind, const struct raft_packet *request);
uint16_t out_unfit_flags(const struct raft *raft); /* RAFT_AMNESIA, RAFT_DAMAGED and RAFT_UNABLE, for replies */
void out_entry(struct raft *raft, const struct raft_entry *entry);
void out_truncate(struct raft *raft, raft_index from);
void out_read_result(struct raft *raft, uint64_t tag, raft_index index, enum err err);
/* Lists the peer in the next update as needing an install. */
void out_install_need(struct raft *raft, const struct progress *p);
void out_free_arrays(struct outbox *out);
/* Returns the ticket after which the term, the vote and the entries up to index are durable. */
uint64_t out_ticket_of(const struct raft *raft, raft_index index);

/* ---- state.c: changes of role ---------------------------------------------------------------- */
void state_set_leader(struct raft *raft, node_id leader);
void state_set_vote(struct raft *raft, node_id vote);
void state_become_follower(struct raft *raft, raft_term term, node_id leader);
void state_become_candidate(struct raft *raft, bool is_prevote);
void state_become_leader(struct raft *raft);
void state_reset_timer(struct raft *raft);
/* Records that a packet of the leader has arrived: follows its sender, and resets the election timer. */
void state_hear_leader(struct raft *raft, const struct raft_packet *packet);
/* Whether this node leads, or has heard from the leader within the shortest election timeout. */
bool state_leader_is_fresh(const struct raft *raft);
/* Returns the last tick at which the applied state included every entry committed in the group; 0: unknown. */
uint64_t state_up_to_date_tick(const struct raft *raft);
/* Uses the commit index of a heartbeat to advance raft->up_to_date_tick, now or once that index is applied. */
void state_hear_commit(struct raft *raft, const struct raft_packet *heartbeat);
void state_applied(struct raft *raft); /* call it after raft->applied has increased */
void state_set_commit(struct raft *raft, raft_index commit);
void state_try_end_amnesia(struct raft *raft);

/* ---- election.c ------------------------------------------------------------------------------ */
/* Whether this node may campaign now: it is a voter, is willing to lead, is healthy, and its whole log is durable. */
bool election_is_fit(const struct raft *raft);
/* Starts a pre-vote or an election, if this node may campaign. transfer: the leader has asked for the election. */
void election_start(struct raft *raft, bool pre, bool transfer);
void election_tick(struct raft *raft);
void election_count_own_vote(struct raft *raft); /* call it when the hard state is durable */
void election_check_quorum(struct raft *raft);
/* Counts one voter's answer. When the result is decided, moves on to the election, the leadership, or back to
 * follower. */
void election_count(struct raft *raft, node_id voter, bool yes);

/* ---- replicate.c ------------------------------------------------------------------------------ */
void replicate_all(struct raft *raft); /* adds packets for all peers to the update */
void replicate_heartbeats(struct raft *raft);
void replicate_tick(struct raft *raft);
bool replicate_advance_commit(struct raft *raft); /* leaves a change of the members to member_after_commit */
/* Appends entries to the leader's log, and sets their terms and indexes. */
void replicate_append(struct raft *raft, struct raft_entry *entries, uint32_t count);
/* Stops sending entries to the peer, and asks the driver for an install. */
void replicate_need_install(struct raft *raft, struct progress *p, bool must_be_full);
/* Returns the index up to which a voter counts towards a commit: its last durable entry, or 0 if it has lost
 * entries. */
uint64_t replicate_match(const struct raft *raft, node_id voter);
bool replicate_has_own_term_commit(const struct raft *raft);
/* Returns the last tick at which a majority was known to follow this leader. That is the current tick while a
 * majority answers heartbeats. */
uint64_t replicate_confirmed_tick(const struct raft *raft);

/* ---- member.c ---------------------------------------------------------------------------------- */
const struct raft_config *member_config(const struct raft *raft);
struct raft_pos member_config_pos(const struct raft *raft);
bool member_is_voter(const struct raft_config *config, node_id id);
bool member_is_learner(const struct raft_config *config, node_id id);
bool member_is_member(const struct raft_config *config, node_id id);
bool member_is_joint(const struct raft_config *config);
bool member_is_valid(const struct raft_config *config);
/* Computes the first configuration of a change from `from` to target. It is joint if more than one voter changes. */
void member_enter_config(const struct raft_config *from, const struct raft_config *target,
                         struct raft_config *ret_config);
/* Computes the configuration that ends a joint one. */
void member_leave_joint(const struct raft_config *joint, struct raft_config *ret_config);
/* Records the configuration of a new CONFIG entry. It takes effect at once. */
void member_push_config(struct raft *raft, struct raft_pos pos, const struct raft_config *config);
/* Drops the configurations of the entries from `from` on, which are being removed from the log. */
void member_truncate(struct raft *raft, raft_index from);
void member_compact(struct raft *raft, raft_index to);
void member_install(struct raft *raft, const struct raft_install *install);
void member_rebuild_peers(struct raft *raft); /* updates the peers after a change of the configuration */
/* On a leader, after the current configuration is committed: proposes the end of a joint configuration, or hands
 * over the leadership if this node is no longer a voter. */
void member_after_commit(struct raft *raft);
bool member_can_change(const struct raft *raft); /* whether the leader may begin a change of the configuration */
struct progress *member_peer(const struct raft *raft, node_id id); /* NULL: none */

/* ---- read.c ------------------------------------------------------------------------------------- */
void read_advance(struct raft *raft); /* ends the running round if it is confirmed, and starts the next one */
/* Fails the reads that wait on this node, which has lost the leadership. */
void read_refuse_all(struct raft *raft);
/* Fails the reads that this follower has sent to a leader which it no longer follows. */
void read_refuse_forwards(struct raft *raft);
void read_tick(struct raft *raft);
void read_free_arrays(struct raft *raft);

/* ---- transfer.c ---------------------------------------------------------------------------------- */
/* Sends TAKE_OVER if a transfer is running and its target has the whole log. */
void transfer_advance(struct raft *raft);
void transfer_note_progress(struct raft *raft, const struct progress *p); /* the peer's match has grown */
/* Called on each tick of a leader. During a transfer, repeats TAKE_OVER once per heartbeat interval, and gives up
 * after an election timeout. Otherwise starts a transfer if this node leads only as a last resort. */
void transfer_tick(struct raft *raft);
/* Gives up the transfer, so that this node accepts proposals again. Does nothing if this node is leaving. */
void transfer_cancel(struct raft *raft);
void transfer_leave(struct raft *raft);                  /* transfers to any suitable voter, then steps down */
void transfer_leave_to(struct raft *raft, node_id heir); /* transfers to heir, then steps down */
bool transfer_may_lead(const struct progress *p);

/* ---- install.c -------------------------------------------------------------------------------------- */
/* Adds the peers that need an install, and can get one now, to the next update. */
void install_list_needs(struct raft *raft);
void install_send_offer(struct raft *raft, struct progress *p);
void install_succeed(struct raft *raft, struct progress *p, raft_index target_index);
/* Ends the peer's install as failed, and sets the time of the next attempt. */
void install_fail(struct raft *raft, struct progress *p);

/* ---- recv_*.c: packets --------------------------------------------------------------------------------- */
/* Each of these functions handles one kind of packet, and returns OK or ERR_IGNORED. */
enum err recv_append(struct raft *raft, const struct raft_packet *packet);
enum err recv_append_reply(struct raft *raft, const struct raft_packet *packet);
enum err recv_heartbeat(struct raft *raft, const struct raft_packet *packet);
enum err recv_heartbeat_reply(struct raft *raft, const struct raft_packet *packet);
enum err recv_vote(struct raft *raft, const struct raft_packet *packet);
enum err recv_vote_reply(struct raft *raft, const struct raft_packet *packet);
enum err recv_install(struct raft *raft, const struct raft_packet *packet);
enum err recv_install_reply(struct raft *raft, const struct raft_packet *packet);
enum err recv_take_over(struct raft *raft, const struct raft_packet *packet);
enum err recv_read(struct raft *raft, const struct raft_packet *packet);
enum err recv_read_reply(struct raft *raft, const struct raft_packet *packet);
/* On a leader: updates the sender's progress from the fields that all replies have, and returns that progress.
 * Returns NULL if the reply must be ignored. */
struct progress *recv_from_peer(struct raft *raft, const struct raft_packet *packet);

#endif
