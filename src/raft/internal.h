/* SPDX-License-Identifier: Apache-2.0 */
/* struct raft, and functions shared by the files of the module. Private to src/raft and its unit tests. Function names
 * begin with the name of their file. recv_x handles one kind of packet, and returns OK or ERR_IGNORED. */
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
    int yes; /* 1, or -1 */
};

struct read_wait { /* on the leader */
    node_id from;
    uint64_t from_boot; /* of a follower's READ */
    uint64_t tag;
};

struct read_forward { /* on a follower: a request to the leader */
    uint64_t number, tag, tick;
};

struct reads {
    uint64_t number;               /* last number used for a round or a forwarded read */
    uint64_t round_number;         /* of the running round */
    raft_index round_index;        /* commit index at its start */
    struct read_wait *running;     /* owned */
    struct read_wait *gathering;   /* owned; reads for the next round */
    struct read_forward *forwards; /* owned, ascending by number */
    uint32_t running_count, gathering_count, forwards_count;
    uint32_t running_capacity, gathering_capacity, forwards_capacity;
};

/* Content of the next update. There are two, as the driver still uses the arrays of the last one. */
struct outbox {
    struct raft_entry *entries;
    struct raft_packet *packets;
    struct raft_read_done *reads;
    struct raft_need *installs;
    uint32_t entries_count, packets_count, reads_count, installs_count;
    uint32_t entries_capacity, packets_capacity, reads_capacity, installs_capacity;
    struct raft_config own_config; /* configuration of a CONFIG entry created here */
    raft_index truncate_from;
    bool install_in, installed;
    struct raft_install install;
};

struct raft {
    struct raft_options options;
    node_id self;
    struct rng rng;

    /* hard state */
    raft_term term;
    node_id vote;
    raft_index commit;
    bool hard_dirty;   /* term or vote must be written */
    uint64_t hard_seq; /* ticket of term and vote */
    uint64_t seq, durable_seq;

    uint8_t role; /* enum raft_role */
    node_id leader;
    uint64_t leader_boot; /* its start counter */
    bool role_changed, leader_changed, config_changed;

    struct raft_log log;
    struct raft_config_at *configs; /* owned, ascending; the last one is the current one */
    uint32_t configs_count, configs_capacity;
    raft_index verified; /* the log equals the leader's up to here */
    raft_index applied, durable_applied, handed;

    /* time, in ticks; 0: never */
    uint64_t tick;
    uint64_t leader_tick; /* when it last heard a leader, or was one */
    /* state.c: when the applied state was last known to be current, and the tick at which it will have been when
     * awaited_index is applied. The leader computes current_tick when it is needed. */
    uint64_t current_tick, awaited_tick;
    raft_index awaited_index;
    uint32_t election_elapsed, election_timeout;
    uint32_t pinned_timeout; /* 0: random */
    uint32_t heartbeat_elapsed, installs_elapsed, check_elapsed;

    /* a campaign */
    uint64_t campaign;
    bool campaign_transfer;
    struct ballot ballots[RAFT_BALLOTS_MAX];
    uint32_t ballots_count;

    /* leader */
    struct progress *peers; /* owned; all other members */
    uint32_t peers_count;
    bool replicate_wanted; /* something may have to leave: decided when the update is taken */
    bool owes_commit;      /* lazy_commit: some follower was not told of the newest commit */
    bool tells_commit;     /* the next update tells it */
    bool installs_due;
    node_id transfer_to;
    uint32_t transfer_elapsed;
    bool take_over_sent;
    /* While quarantined and without a leader: pre-votes that were refused for a short log, and who asked last */
    uint32_t refusals;
    node_id refused;
    bool leaving; /* step down at the end of the transfer */

    struct reads reads;

    /* unfit states */
    enum raft_may_lead may_lead;
    bool quarantined, amnesia, suspect;
    struct raft_pos promised; /* amnesia ends when this entry is durable again */
    uint32_t disk_free_mb;
    bool installing;
    struct raft_install install;   /* the running install */
    bool install_is_told;          /* the driver knows it; false after a start, until the leader offers it again */
    uint64_t install_last_session; /* highest session accepted in install_last_term */
    raft_term install_last_term;

    struct outbox out[2];
    uint8_t filling; /* index in out, for the next update */
};

/* ---- out.c: updates ----------------------------------------------------------------------- */
struct raft_packet *out_packet(struct raft *raft, uint8_t kind, node_id to);
/* Creates a reply, with start counter and number of the request, and the state of this node as flags. */
struct raft_packet *out_reply(struct raft *raft, uint8_t kind, const struct raft_packet *request);
uint16_t out_unfit_flags(const struct raft *raft); /* RAFT_AMNESIA, RAFT_DAMAGED and RAFT_UNABLE, for replies */
void out_entry(struct raft *raft, const struct raft_entry *entry);
void out_truncate(struct raft *raft, raft_index from);
void out_read(struct raft *raft, uint64_t tag, raft_index index, enum err err);
void out_need(struct raft *raft, const struct progress *p);
void out_done(struct outbox *out);
/* Ticket after which term, vote and the entries up to index are durable. */
uint64_t out_ticket_of(const struct raft *raft, raft_index index);

/* ---- state.c: changes of role ---------------------------------------------------------------- */
void state_set_leader(struct raft *raft, node_id leader);
void state_set_vote(struct raft *raft, node_id vote);
void state_become_follower(struct raft *raft, raft_term term, node_id leader);
void state_become_candidate(struct raft *raft, bool pre);
void state_become_leader(struct raft *raft);
void state_reset_timer(struct raft *raft);
/* Call it for each packet of the leader. */
void state_hear_leader(struct raft *raft, const struct raft_packet *packet);
bool state_leader_is_fresh(const struct raft *raft);
/* The last tick at which the applied state had everything that was committed anywhere; 0: unknown. */
uint64_t state_current_tick(const struct raft *raft);
void state_hear_commit(struct raft *raft, const struct raft_packet *heartbeat);
void state_applied(struct raft *raft); /* raft->applied has increased */
void state_set_commit(struct raft *raft, raft_index commit);
void state_check_amnesia(struct raft *raft);

/* ---- election.c ------------------------------------------------------------------------------ */
bool election_is_fit(const struct raft *raft);
void election_start(struct raft *raft, bool pre, bool transfer);
void election_tick(struct raft *raft);
void election_own_vote(struct raft *raft); /* call it when the hard state is durable */
void election_check_quorum(struct raft *raft);
void election_count(struct raft *raft, node_id voter, bool yes);

/* ---- replicate.c ------------------------------------------------------------------------------ */
void replicate_all(struct raft *raft); /* adds packets for all peers to the update */
void replicate_heartbeats(struct raft *raft);
void replicate_tick(struct raft *raft);
bool replicate_advance_commit(struct raft *raft);
/* Appends to the log of the leader, and sets the positions. */
void replicate_append(struct raft *raft, struct raft_entry *entries, uint32_t count);
void replicate_need_install(struct raft *raft, struct progress *p, bool ordered);
/* Index up to which a voter counts for a commit: durable entries only, 0 in amnesia. */
uint64_t replicate_match(const struct raft *raft, node_id voter);
bool replicate_has_own_term_commit(const struct raft *raft);
/* The last tick at which a majority followed this leader: now, if it answers heartbeats. */
uint64_t replicate_confirmed_tick(const struct raft *raft);

/* ---- member.c ---------------------------------------------------------------------------------- */
const struct raft_config *member_config(const struct raft *raft);
struct raft_pos member_config_pos(const struct raft *raft);
bool member_is_voter(const struct raft_config *config, node_id id);
bool member_is_learner(const struct raft_config *config, node_id id);
bool member_is_member(const struct raft_config *config, node_id id);
bool member_is_joint(const struct raft_config *config);
bool member_is_valid(const struct raft_config *config);
/* First configuration of a change from `from` to target: joint, if more than one voter changes. */
void member_enter(const struct raft_config *from, const struct raft_config *target, struct raft_config *ret_config);
void member_leave(const struct raft_config *joint, struct raft_config *ret_config);
void member_push(struct raft *raft, struct raft_pos pos, const struct raft_config *config);
void member_truncate(struct raft *raft, raft_index from);
void member_compact(struct raft *raft, raft_index to);
void member_install(struct raft *raft, const struct raft_install *install);
void member_rebuild_peers(struct raft *raft); /* updates the peers after a change of the configuration */
void member_after_commit(struct raft *raft);  /* leaves a joint configuration; a removed leader transfers */
struct progress *member_peer(const struct raft *raft, node_id id); /* NULL: none */

/* ---- read.c ------------------------------------------------------------------------------------- */
void read_advance(struct raft *raft); /* ends the running round if it is confirmed, and starts the next one */
void read_refuse_all(struct raft *raft);
void read_refuse_forwards(struct raft *raft);
void read_tick(struct raft *raft);
void read_done_all(struct raft *raft);

/* ---- transfer.c ---------------------------------------------------------------------------------- */
void transfer_advance(struct raft *raft);
void transfer_tick(struct raft *raft);
void transfer_end(struct raft *raft);
void transfer_leave(struct raft *raft); /* transfers to any suitable voter, then steps down */
void transfer_leave_to(struct raft *raft, node_id heir);
bool transfer_may_lead(const struct progress *p);

/* ---- install.c -------------------------------------------------------------------------------------- */
void install_list(struct raft *raft);
void install_send(struct raft *raft, struct progress *p);
void install_settle(struct raft *raft, struct progress *p, raft_index at);
void install_fail(struct raft *raft, struct progress *p);

/* ---- recv_*.c: packets --------------------------------------------------------------------------------- */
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
/* Handles the fields that all replies have, and returns the peer. NULL: ignore the reply. */
struct progress *recv_from_peer(struct raft *raft, const struct raft_packet *packet);

#endif
