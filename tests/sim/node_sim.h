/* SPDX-License-Identifier: Apache-2.0 */
/* The simulator of whole nodes (on=node): a world (tests/lib/c/world.h) with clients, a model of
 * the expected state (witness), damaged disks, and an observer that checks the invariants. */
#ifndef SIM_NODE_SIM_H
#define SIM_NODE_SIM_H

#include "copies.h"
#include "language.h"
#include "store/store.h"
#include "tally.h"
#include "world.h"
#include "wire/level.h"

enum { WORLD_SLOTS_MAX = 16 };

/* Promises of a node for one slot. It must remember them after a restart (I7). */
struct told {
    raft_term term, vote_term;
    node_id vote;
    struct raft_pos acked;
    raft_term acked_in; /* the last term in which it acknowledged entries */
};

/* State of a slot on one node, as last seen by the checks. Kept over restarts. */
struct slot_history {
    struct told told;
    uint64_t applied;         /* from the store; reset with the process */
    uint64_t durable_applied; /* after a power cut */
    uint64_t durable_last;    /* of the log */
    raft_term durable_term;
    raft_term led_term;  /* the last one in which it was seen leading, */
    raft_index led_last; /* and the end of its log then */
    raft_term term;      /* from the core */
    raft_index commit;
    uint64_t purged, erased; /* all deletes, and the erasures, are purged up to these log indexes */
    struct purge_report {
        raft_index purged[PURGE_SCOPES], floor;        /* floor: the highest one of the delete log so far */
        struct row_purge_marker earlier[PURGE_SCOPES]; /* one of the purges so far */
    } reported;                                        /* what the node would answer to a client */
    uint64_t senders_dropped;                          /* STORE_SLOT_SENDERS_DROPPED, as last seen */
    bool amnesia, installing, quarantined, transferring;
};

/* A disk that is to fill during a step of its node (node_space.c). */
struct fill {
    bool is_planned, has_begun; /* has_begun: the step */
    unsigned step, turns;       /* turns: that are left after the step has begun */
    uint64_t free_bytes;
};

/* A reader that waits for a channel (node_waiters.c). */
enum { WAITERS = 5 };
struct waiter {
    uint64_t channel; /* channel_hash */
    raft_index index; /* it has read up to here */
    bool is_waiting, is_woken;
};

/* Data of the simulator about a machine. */
struct history {
    bool has_waiters;
    uint64_t waiters_boot; /* 1 + the start of the process at which they wait */
    struct waiter waiters[WAITERS];
    uint64_t stalls, stalls_boot; /* apply_stalls_total, and the start of the process that it belongs to */
    struct slot_history slots[WORLD_SLOTS_MAX];
    struct msg_proven reached[WORLD_SLOTS_MAX]; /* the highest indexes that the node has ever applied and purged */
    uint64_t syncs;                             /* memdisk_syncs at the last look for durable rows */
    unsigned must_end;                  /* turns since a client's read failed, after which the node must stop; 0:
                        * no failure */
    bool is_drained;                    /* refuses calls until its next start */
    uint32_t level_next, level_highest; /* feature levels: of its next build, and the highest so far */
    /* set by node_damage.c: it has a damaged row, or an old copy of its disk */
    bool is_damaged, was_damaged, is_rolled_back, was_wiped;
    bool must_return, has_replaced; /* node_volumes.c: the cluster may need this lost disk; it has got its id */
    bool has_led_alone;             /* it has been the only voter of a slot */
    bool has_bad_block;             /* a block of a table went bad, and its slots are not healed yet */
    bool has_expiry_time;           /* node_time.c: it has one to continue from */
    unsigned turns_without_alarm;
    struct fill fill;
    struct damage *damage;  /* owned; NULL: nothing that can be undone */
    struct disk_copy *copy; /* owned; NULL: none */
};

struct sim {
    struct raft_options limits;
    struct history histories[WORLD_NODES_MAX + 1]; /* by node */
    struct witness *witness;                       /* owned */
    struct readers *readers;                       /* owned */
    struct clients *clients;                       /* owned */
    struct backups *backups;                       /* owned; of node_restore.c. NULL: none */
    uint64_t revision;                             /* of the newest table so far, and values from it: */
    uint32_t level_in_force, replicas;
    uint64_t commands, elections;
    struct copies copies;
    struct tally events; /* for example installs and losses */
    /* Too many wall clocks were wrong to know the time: for stamps, and for deletes by age.
     * Stay set. */
    bool has_wrong_stamps, has_wrong_ages;
    uint64_t wrong_ms;      /* for how long they were, in all */
    uint64_t watched_ms;    /* the true time when that was last counted */
    bool are_clocks_wrong;  /* they were then */
    bool is_wrong_believed; /* an operator has confirmed a wrong time, or a node has begun with one */
    uint64_t reach_ms;      /* the expiry time that a node could have at reach_us */
    uint64_t reach_us;
    uint64_t agreed_us; /* when the wall clocks last differed */
    /* The latest time by which a read can have hidden messages, and the latest one while deletes did not lag */
    uint64_t hiding_ms, settled_ms;
    bool has_skewed_stamps;            /* the boot clock of a member has had the wrong speed */
    bool has_slowed_reads;             /* some node has had slow reads */
    node_id audit_victim;              /* has lost a row, and no check has begun yet; 0: none */
    uint64_t changed_us, wiped_us;     /* time of the last change of members, and of the last lost
                                    * disk */
    bool is_slot_cut[WORLD_SLOTS_MAX]; /* its Raft packets are lost */
    bool is_raft_cut[WORLD_NODES_MAX + 1][WORLD_NODES_MAX + 1]; /* the Raft packets between two nodes are lost */
    /* After `quiet days=`: deletes up to these indexes are past every deadline. Meanwhile: so is the periodic check. */
    raft_index old_to[WORLD_SLOTS_MAX];
    bool is_all_checked;
    uint32_t spares;                  /* the last machines, for node_volumes.c */
    struct cluster_identity identity; /* with spares: of the first cluster */
};

/* Whether the slot has no majority, because of `cut slot=`. */
static inline bool world_is_stuck(const struct world *world, slot_id slot)
{
    return world->sim->is_slot_cut[slot];
}

/* ---- node_sim.c ------------------------------------------------------------------------------- */
/* Creates a world from the words of a `cluster` line and starts its founders. */
struct world *sim_new(const struct words *cluster, struct buf *transcript);
void sim_free(struct world *world);
struct machine *world_machine(struct world *world, node_id id); /* NULL: no such node */
/* Starts the node. If its disk fails or is damaged, it stays down and a note is written. */
void sim_start(struct machine *machine);
/* Removes promised entries from the log of a node that is down. Returns false if there are none. */
bool sim_forget_log(struct machine *machine, slot_id slot, raft_index to);
/* ---- node_damage.c ---------------------------------------------------------------------------- */
void machine_mend(struct machine *machine); /* undoes the flipped bit, unless the row was written again */
void machine_free_damage(struct machine *machine);
/* Whether the node can repair its damage from other nodes. Otherwise it needs machine_mend. */
bool machine_can_repair(const struct machine *machine);
/* Whether it still has a flipped row or a bad block. only_known: only a block that a read has met counts. */
bool machine_has_damage(const struct machine *machine, bool only_known);
/* Removes a row from a node that is down, without a wrong checksum. Returns false if its disk
 * failed. */
bool sim_lose_row(struct machine *machine, slot_id slot, struct channel channel, uint64_t seq);
bool machine_is_damaged_in_slot(const struct machine *machine); /* whether a row of its messages, deletes or retries is
                                     * damaged */
void machine_tear_promise(struct machine *machine);             /* unless a slot could lose its majority */
void machine_free_copy(struct machine *machine);
void check_unharmed(struct world *world); /* I32 */
enum step verb_damage(struct world *world, const struct words *words);
bool machine_asks_for_replacement(const struct machine *machine); /* by an alarm that cannot be cleared */
enum step verb_spoil(struct world *world, const struct words *words);
enum step verb_compact(struct world *world, const struct words *words);
enum step verb_lose_row(struct world *world, const struct words *words);
enum step verb_check(struct world *world, const struct words *words);
enum step verb_keep_disk(struct world *world, const struct words *words);
enum step verb_cut_log(struct world *world, const struct words *words);
enum step verb_roll_back(struct world *world, const struct words *words);
/* ---- node_restore.c --------------------------------------------------------------------------- */
void backups_free(struct sim *sim);
enum step verb_backup(struct world *world, const struct words *words);
enum step verb_differential(struct world *world, const struct words *words);
enum step verb_restore(struct world *world, const struct words *words);
/* ---- node_purge.c ----------------------------------------------------------------------------- */
void check_purged(struct machine *machine, slot_id slot); /* I28, I29 */
void check_purge_restarted(struct machine *machine, slot_id slot);
/* Whether the node has purged every delete that it has applied in the slot, and what its marks name. */
bool has_purged_all(struct machine *machine, slot_id slot);
/* node_expect.c: returns how many jobs the machine's own store lists as held; UINT64_MAX if it cannot tell. */
uint64_t count_held_jobs(const struct machine *machine, slot_id slot);
bool has_purged_erasures(struct machine *machine, slot_id slot); /* whether it has purged every erasure */
/* Returns how many deleted or replaced messages of the slot the node's tables have. */
uint64_t count_leftovers(struct machine *machine, slot_id slot);
bool has_late_purge(struct machine *machine, slot_id slot); /* I30 */
/* ---- node_space.c ----------------------------------------------------------------------------- */
enum step verb_disk_space(struct world *world, const struct words *words);
void machine_free_space(struct machine *machine); /* it has enough, and its disk will not fill */
void check_space(struct machine *machine);        /* after a turn: I57, and a planned fill */
/* ---- node_progress.c -------------------------------------------------------------------------- */
/* Waits until nothing is due. All nodes are up, and no fault is left, except for stuck slots and damaged rows. */
enum step wait_done(struct world *world);
/* ---- node_waiters.c --------------------------------------------------------------------------- */
void waiters_turn(struct machine *machine);
enum step wait_woken(struct world *world); /* I64; waits a few seconds for it */
/* ---- node_users.c ----------------------------------------------------------------------------- */
enum step verb_erase_user(struct world *world, const struct words *words);
enum step verb_unblock(struct world *world, const struct words *words);
void note_reached(struct machine *machine); /* for I89, after each turn */
struct command_proof;
void check_proof(struct world *world, slot_id slot, const struct command_proof *proof); /* I89: safety */
bool has_late_proof(struct world *world, slot_id slot);                                 /* I89: progress */
bool has_late_user_job(struct world *world, slot_id slot);                              /* I50 */
enum step wait_expired(struct world *world);                                            /* I40 */
/* ---- node_members.c --------------------------------------------------------------------------- */
/* Whether the newest table has the node as a live member, with its current data directory. */
bool world_is_member(struct world *world, node_id id);
bool world_is_in_slot(const struct raft_config *config, node_id id);
void check_replica_count(struct world *world, const struct members *table);
/* Whether the slot has the replicas of the newest table, or cannot get them because a member
 * lost its disk. */
bool has_late_placement(struct world *world, struct why *why); /* I117, and the progress of I122 and I123 */
bool world_is_settled(struct world *world, slot_id slot, const struct raft_status *leader);
/* Whether another node knows another data directory of this node, or a newer state of the folder. */
bool world_has_lost_disk(struct world *world, node_id id);
/* Whether a member of the slot lost its disk. An operator must replace it before work that needs all members can end. */
bool world_lacks_member(struct world *world, slot_id slot);
/* Whether the slot is moving to a node that lost its disk. It cannot settle before an operator replaces that node. */
bool world_awaits_member(struct world *world, slot_id slot);
/* Whether each slot keeps a quorum without this disk. */
bool world_may_lose_disk(struct world *world, node_id id);
bool world_may_forget(struct world *world, node_id id);
bool world_others_remember(struct world *world, node_id id);
/* whether its members changed within the last ten seconds */
bool world_was_just_changed(const struct world *world);
enum step verb_member(struct world *world, const struct words *words);
enum step verb_wipe(struct world *world, const struct words *words);
enum step expect_member(struct world *world, const struct words *words, bool *ret_known);
void sim_wipe(struct machine *machine); /* it is down, and gets an empty disk */
/* ---- node_volumes.c --------------------------------------------------------------------------- */
bool world_is_spare(const struct world *world, node_id id);
/* Whether the member has lost its volume, and the cluster must replace or remove it without an operator. */
bool world_heals_itself(struct world *world, const struct members *table, const struct members_row *row);
void world_return_needed(struct world *world); /* the disks of `lose force=1` return */
void check_volume(struct machine *machine);    /* after a turn: I46, I83 */
enum step verb_lose(struct world *world, const struct words *words);
enum step verb_return(struct world *world, const struct words *words);
/* ---- node_versions.c --------------------------------------------------------------------------- */
enum { LEVEL_NEWEST = WIRE_FEATURE_LEVEL + 2 }; /* simulated builds have the levels 1 to this */
void versions_init(struct world *world, const struct words *words);
void machine_take_build(struct machine *machine); /* switches to the build for the next start */
/* If the node needs a newer build, sets it for the next start and returns true. */
bool machine_upgrade_old(struct machine *machine);
bool world_may_finalize(struct world *world);
enum step verb_build(struct world *world, const struct words *words);
void check_table(struct world *world);
/* ---- node_time.c ------------------------------------------------------------------------------ */
void check_time(struct machine *machine); /* after each turn */
void check_time_restarted(struct machine *machine);
enum step verb_trust(struct world *world, const struct words *words);
enum step verb_elapse(struct world *world, const struct words *words);
enum step verb_freeze(struct world *world, const struct words *words);
void world_note_hiding(struct world *world);        /* raises hiding_ms and settled_ms */
bool world_deletes_lag(struct world *world);        /* on any node */
uint64_t world_early_ms(const struct world *world); /* how early wrong clocks may have deleted a message (I151) */
/* Corrects all clocks, unless those of a majority of the members are right. in: the nodes that count; NULL: all */
void world_heal_clocks(struct world *world, const bool *in);
/* If lost members keep the clocks from having a majority, asks for the removal of one of them. */
void world_remove_lost_clock(struct world *world);
enum step wait_time(struct world *world);
/* ---- node_hidden.c ---------------------------------------------------------------------------- */
void check_hidden(struct machine *machine, slot_id slot, uint64_t applied); /* I150 */
/* ---- node_checks.c: invariants ---------------------------------------------------------------- */
void check_sent(struct machine *machine, const struct raft_packet *packet);
void check_restarted(struct machine *machine); /* the node was just created */
void check_applied(struct machine *machine);   /* its disk executed an apply */
void check_written(struct machine *machine);   /* its disk wrote a batch */
void check_turned(struct machine *machine);
/* Recomputes digests from rows and compares the whole state of a slot with the witness. */
void check_state(struct machine *machine, slot_id slot);
void check_world(struct world *world); /* after every command */

#endif
