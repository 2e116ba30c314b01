/* SPDX-License-Identifier: Apache-2.0 */
/* A simulated world for whole nodes. Several nodes (the real src/node, src/msg and src/raft) run
 * in one thread. Each has a machine with a clock, and a disk that survives the process of the
 * node. Packets are encoded by src/wire and wait in a queue per direction. Nothing happens
 * unless a function below is called, and the same calls give the same run.
 *
 * Unit tests use the world directly. The simulator (tests/sim) adds clients, faults and an
 * observer that checks invariants. Faults without a function are fields of struct machine, which
 * can be set directly. Not thread-safe. */
#ifndef TESTS_LIB_WORLD_H
#define TESTS_LIB_WORLD_H

#include "base/buf.h"
#include "base/list.h"
#include "base/rng.h"
#include "memdisk.h"
#include "node/driver.h"

enum { WORLD_NODES_MAX = 7, WORLD_LINK_MAX = 400 /* parcels in one queue */ };

/* Kinds of parcels: those of Raft packets, and these frames. */
enum { PARCEL_REQUEST = 100, PARCEL_RESPONSE, PARCEL_INSTALL, PARCEL_DIGESTS, PARCEL_CLOCK, PARCEL_NOTIFICATION };

struct parcel {
    struct list link;
    struct buf frame; /* owned; a complete frame */
    node_id from, to;
    uint64_t incarnation, boot, start; /* of the sender, as in struct machine */
    struct cluster_identity identity;
    uint32_t level;
    int kind;
    slot_id slot;    /* of a Raft packet */
    bool is_held;    /* remains in its queue */
    uint64_t due_us; /* time at which world_run delivers it, by the world's clock */
};

struct machine {
    struct world *world;
    node_id id;
    node_id name;         /* a number: its id, or that of the machine whose place it has taken */
    bool is_away;         /* another machine has its name and address, and no other can reach it */
    struct memdisk *disk; /* owned; not used on RocksDB */
    char *dir;            /* owned; NULL: the store is in memory */
    struct store *store;
    struct msg *msg;
    struct node *node; /* NULL: the process is down */
    enum err fatal;    /* why the node stopped by itself; OK: it did not */

    struct node_disk_batch *batch; /* with the disk thread */
    struct node_background_task *background[NODE_BACKGROUND_WORKERS];
    uint64_t batch_due_us; /* when the next part of the batch is complete, by the world's clock */
    uint64_t slow_ms;      /* time that each part takes */
    bool is_disk_stalled, is_background_stalled;
    uint64_t purge_ms;               /* time that a purge takes for each range that it rewrites */
    struct store_snapshot *snapshot; /* owned; of a long reader, such as a backup; NULL: none */
    /* machine_slow_reads. A task of a read thread runs at some time, and is reported at a later one. */
    uint64_t read_ms;
    uint64_t read_due_us[NODE_BACKGROUND_WORKERS];
    bool has_read[NODE_BACKGROUND_WORKERS];
    bool are_reads_stalled;
    uint64_t disk_waits;   /* for tables, in the part of a disk batch that ran last */
    bool is_paused;        /* the process is suspended */
    bool is_asleep;        /* the whole machine is suspended: its monotonic clock stands still */
    bool is_alone;         /* its cluster.members names only itself, from the next start on */
    uint32_t listed_count; /* likewise, it names only the nodes 1 to listed_count; 0: all founders */
    bool is_woken, is_moved;
    bool is_dying; /* the process is ending: its packets are lost */

    uint64_t mono_us;                             /* without options.uptime_ms */
    uint64_t asleep_us;                           /* how long it was asleep in all */
    uint64_t started_us;                          /* when its process started, by the world's clock */
    unsigned rate_percent;                        /* of its monotonic clock */
    int64_t wall_shift_ms;                        /* error of its wall clock */
    uint64_t clock_heard_us[WORLD_NODES_MAX + 1]; /* mono_us + 1 of the last CLOCK frame to this process; 0: none */

    /* Usually no time passes within a turn. To make a turn slow, set these: the monotonic clock then jumps by stall_us
     * at the readings_until_stall-th reading from now. 0 readings: never. */
    uint64_t readings_until_stall, stall_us;

    /* Parcels leave one after the other at this rate; 0: at once. Each byte that is sent or received costs cpu_us. */
    uint64_t uplink_bytes_per_ms, uplink_free_us;
    uint64_t sent_bytes, received_bytes, cpu_us, cpu_us_per_byte;
    uint64_t disk_bytes; /* that the kernel has counted. Only tests add to it */

    uint64_t ballast_bytes; /* 0: there is no ballast file */
    struct buf alarms;      /* owned; the file of alarms */

    /* Handshakes. A peer stores the data directory of this node (known) and the last start of that
     * folder. */
    uint64_t incarnation; /* of its data directory */
    uint64_t boots;       /* starts of this machine's process */
    uint64_t disk_boot;   /* start counter on its disk */
    uint64_t start;       /* number of this start among all starts of the world: its nonce */
    uint64_t known[WORLD_NODES_MAX + 1], known_boots[WORLD_NODES_MAX + 1];
    uint64_t known_starts[WORLD_NODES_MAX + 1];
    uint64_t met_boots[WORLD_NODES_MAX + 1];     /* the peer's process at the other end; 0: no link */
    uint64_t refused_boots[WORLD_NODES_MAX + 1]; /* the peer's process that refused this one */
    uint32_t level;                              /* feature level of its build */

    uint64_t probe; /* number of its query to an address; 0: none */
    node_id probed;
    char zone[8];           /* its option node.zone, from the next start on */
    const char *cluster_id; /* its answer to such a query; borrowed */

    struct history *history; /* the simulator's; NULL in unit tests */
    uint64_t paused_us;      /* background tasks have asked to wait this long */
};

/* Faults of the network while world_run delivers packets. */
struct weather {
    unsigned loss_percent, dup_percent, reorder_percent, delay_ms;
};

struct world_options {
    uint32_t nodes;    /* ids 1..nodes, at most WORLD_NODES_MAX */
    uint32_t founders; /* 1..founders begin the cluster, the others are added to it; 0: all begin it */
    uint64_t seed;
    uint64_t uptime_ms;                /* the machines have been up for this long when the world begins */
    struct node_options node;          /* name, cluster_id and members are set by the world */
    const struct raft_options *limits; /* as in node_boot; borrowed */
    const struct certificate_key *key; /* of all nodes; borrowed; NULL: they sign nothing */
    bool has_handshakes;               /* nodes refuse peers like src/net; otherwise all nodes
                                        * accept each other */
    bool has_probes;                   /* nodes query the address "nodeN:..." before they add node N */
    bool suspects_log;                 /* each start may follow a power cut that cost the newest promises */
    bool is_on_rocks;                  /* stores use RocksDB in temporary folders, so disks neither fail nor lose
                       * data */
};

/* Called after actions of a node. */
struct world_observer {
    void (*started)(struct machine *machine);
    void (*turned)(struct machine *machine);
    void (*disk_ran)(struct machine *machine, enum node_disk_part part);
    void (*sent)(struct machine *machine, const struct raft_packet *packet);
    void (*failed)(struct machine *machine, enum err err, const char *text);
    /* Starts the process again, which ended for that (ERR_REOPEN) */
    void (*again)(struct machine *machine);
};

struct world {
    struct world_options options;
    const struct world_observer *observer; /* borrowed; NULL: a violation ends the process */
    struct buf *transcript;                /* borrowed; NULL: not wanted */
    char error[600];                       /* the first violation; empty: none */
    uint32_t nodes, slots, founders;
    struct node_member members[WORLD_NODES_MAX];
    struct machine machines[WORLD_NODES_MAX + 1]; /* by id */
    struct list links[WORLD_NODES_MAX + 1][WORLD_NODES_MAX + 1];
    uint32_t link_counts[WORLD_NODES_MAX + 1][WORLD_NODES_MAX + 1];
    bool is_cut[WORLD_NODES_MAX + 1][WORLD_NODES_MAX + 1];
    bool is_clogged[WORLD_NODES_MAX + 1][WORLD_NODES_MAX + 1];   /* the sender's buffer is full */
    uint64_t delay_ms[WORLD_NODES_MAX + 1][WORLD_NODES_MAX + 1]; /* that each parcel takes, besides the weather */
    struct weather weather;
    uint64_t slow_installs_ms;                             /* time that each INSTALL frame takes, one after the other */
    bool (*drops)(const struct parcel *parcel, void *arg); /* world_drop_if */
    void *drops_arg;
    uint64_t now_us, starts;
    uint64_t *start_before; /* owned; for each start, the previous one of the same folder; 0:
                             * none */
    struct rng rng;
    struct sim *sim; /* the simulator's; NULL in unit tests */
};

#define LLU(x) ((unsigned long long)(x))

/* What a right wall clock shows. */
static inline uint64_t world_true_ms(const struct world *world)
{
    return 1700000000000ull + world->now_us / 1000;
}

/* ---- world.c: machines ------------------------------------------------------------------------ */
void world_options_init(struct world_options *options, uint32_t nodes, uint64_t seed);
/* All nodes are down at first. */
struct world *world_new(const struct world_options *options);
void world_free(struct world *world);
/* Records a violation. Only the first one is kept. */
void world_fail(struct world *world, const char *format, ...) PRINTF_LIKE(2, 3);
void world_note(struct world *world, const char *format, ...) PRINTF_LIKE(2, 3);

/* Starts the node's process. Errors are those of store_open and node_new; the node is then down. */
enum err world_start(struct world *world, node_id id, struct why *why);
/* Kills the process, if it is running. The first `keep` unsynced batches survive (see
 * memdisk_crash). Open calls end as described for node_free. */
void world_crash(struct world *world, node_id id, int64_t keep);
/* Drains the node, then stops it. */
void world_stop(struct world *world, node_id id);
/* Replaces the disk of a stopped node by an empty one. */
void world_wipe(struct world *world, node_id id);
/* Gives a stopped machine with an empty disk the name and the address of another one. */
void world_rename(struct world *world, node_id id, node_id name);
/* The machine at the address of this name; NULL: there is none. */
struct machine *world_at(struct world *world, node_id name);
/* The peers of this node notice that its process has ended, as by closed connections. */
void world_report_gone(struct world *world, node_id id);
static inline struct node *world_node(struct world *world, node_id id) /* NULL: down */
{
    return world->machines[id].node;
}

bool machine_is_live(const struct machine *machine); /* up, not failed, not paused */
uint64_t machine_now_ms(const struct machine *machine);
void machine_store_options(const struct machine *machine, struct store_options *ret);
/* Opens the store of a stopped node, like its next start. */
enum err machine_open_store(struct machine *machine, bool accept_short_log, struct why *why);
/* Removes the row of a message from a stopped node, without a wrong checksum. Returns false if
 * its disk failed. */
bool machine_lose_row(struct machine *machine, slot_id slot, struct channel channel, uint64_t seq);
void machine_turn(struct machine *machine);
/* Executes one part of the disk thread's batch. Returns false if there is none. is_lost: the
 * process ends before the node learns of it. */
bool machine_disk(struct machine *machine, bool is_lost);
/* The store's cache is empty, and loses a block at every n-th read (memdisk_set_cache). Each task of a read thread takes
 * up to 2 * ms. Only the reads of disk batches and background tasks fill the cache. */
void machine_slow_reads(struct machine *machine, uint64_t ms, uint32_t n);
void machine_delay_read(struct machine *machine, unsigned worker); /* draws read_due_us */
bool machine_background(struct machine *machine); /* executes one background task; false: there is none */

/* ---- world_time.c ------------------------------------------------------------------------------ */
void world_advance(struct world *world, uint64_t us); /* only advances clocks */
/* Delivers packets, runs disks and calls nodes until nothing happens any more. Time does not
 * advance. in: only these nodes, by id; NULL: all. Returns false after a violation. */
bool world_settle(struct world *world, const bool in[WORLD_NODES_MAX + 1]);
/* Lets time pass, with network and disks working. Returns false after a violation. */
bool world_run(struct world *world, uint64_t ms);
/* The same until done(arg) returns true, for at most `ms`. Returns whether it did. */
bool world_run_until(struct world *world, uint64_t ms, bool (*done)(void *arg), void *arg);
/* The node that reports to lead the slot in the highest term; 0: none. */
node_id world_leader(struct world *world, slot_id slot);
/* Runs until the slot has a leader, for at most 20 s. Returns 0 if there is none. */
node_id world_elect(struct world *world, slot_id slot);

/* ---- world_network.c ---------------------------------------------------------------------------- */
extern const struct node_world machine_face;
/* Cuts or restores the link from one node to another. 0 stands for all nodes. */
void world_cut(struct world *world, node_id from, node_id to, bool is_cut);
/* Calls drops(parcel, arg) for each sent parcel, which is lost if that returns true. NULL: none
 * is lost. */
void world_drop_if(struct world *world, bool (*drops)(const struct parcel *parcel, void *arg), void *arg);
/* Delivers up to n parcels of a kind (-1: any), and then calls the receiving nodes. 0 stands for
 * any node. */
unsigned world_deliver(struct world *world, node_id from, node_id to, int kind, unsigned n);
/* The same for one link, without calling the node. is_patient: only parcels that are due. */
unsigned link_deliver(struct world *world, node_id from, node_id to, int kind, unsigned n, bool is_patient);
void world_drop_link(struct world *world, node_id from, node_id to);
void world_drop_calls(struct world *world, node_id to); /* its links broke */
struct parcel *parcel_copy(const struct parcel *parcel);
void parcel_free(struct parcel *parcel);
bool parcel_is_call(const struct parcel *parcel); /* its link neither doubles nor reorders it */
/* The body of an INSTALL, DIGESTS, CLOCK or NOTIFICATION frame. */
struct bytes parcel_body(const struct parcel *parcel);
const char *parcel_name(int kind);
int parcel_kind_of_name(const char *name); /* -1: no such kind */

/* ---- world_links.c: handshakes ------------------------------------------------------------------ */
/* Called before a turn: creates new links and closes broken ones. */
void machine_meet(struct machine *machine);
bool machine_may_send(struct machine *machine, struct machine *to);
/* Both are live, and packets pass between them. */
bool machine_is_near(const struct machine *machine, const struct machine *other);
/* What a handshake of the other one with this one would say. Both are up. */
bool machine_accepts(const struct machine *machine, const struct machine *other);
bool machine_lets_in(struct machine *machine, const struct parcel *parcel);
uint64_t machine_heard_ms(void *arg, node_id peer);
void machine_set_identity(void *arg, const struct cluster_identity *identity);
/* Sets the options for a start: its address, and the members that its operator would configure. */
void machine_options(struct machine *machine, struct node_options *options,
                     struct node_member members[WORLD_NODES_MAX]);
/* The newest member table of any node, or NULL. */
const struct members *world_table(struct world *world);

/* The next of the nodes 1 to `nodes`. Node 1 follows the last. */
static inline node_id node_after(node_id id, uint32_t nodes)
{
    return id % nodes + 1;
}

/* The node of a cluster of three that is neither a nor b. */
static inline node_id third_node(node_id a, node_id b)
{
    return 1 + 2 + 3 - a - b;
}

#endif
