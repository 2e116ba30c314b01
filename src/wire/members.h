/* SPDX-License-Identifier: Apache-2.0 */
/* The member table: the nodes of a cluster, and the nodes that should hold each slot. It is replicated as a slot value
 * of slot 0 (COMMAND_MEMBERS), and sent to all other nodes. src/node changes each slot's Raft configuration until it
 * matches the table. members_fields in members.c has the format.
 * Thread: any. */
#ifndef WIRE_MEMBERS_H
#define WIRE_MEMBERS_H

#include "base/buf.h"
#include "base/name.h"
#include "base/why.h"
#include "raft/types.h"

enum {
    MEMBERS_VERSION = 1,
    MEMBERS_ROWS_MAX = 1024, /* including removed nodes, whose rows stay permanently */
    MEMBERS_LIVE_MAX = 64,
    MEMBERS_ADDRESS_MAX_BYTES = 255,
    MEMBERS_ZONE_MAX_BYTES = 64,
    MEMBERS_EARLIER_MAX = 8,
    MEMBERS_MAX_BYTES = 512 * 1024
};

enum members_state {
    MEMBERS_ACTIVE = 1,
    MEMBERS_DRAINING = 2, /* leads no slots, and hands over each replica that another node can hold */
    MEMBERS_LEAVING = 3,  /* as DRAINING; becomes REMOVED when it holds no slots, and is purged or down */
    MEMBERS_REMOVED = 4   /* its id cannot be used again */
};

struct members_row {
    node_id id;
    /* Empty for a single node without a name. A node can have the same name as the nodes that it replaced. */
    char name[NAME_SIZE];
    uint8_t state;                                    /* enum members_state */
    uint64_t incarnation;                             /* id of the node's data directory; 0: it never connected */
    uint32_t feature_level;                           /* of the node's build, when it last connected */
    char address[MEMBERS_ADDRESS_MAX_BYTES + 1];      /* host:port of its peer listener */
    char http_address[MEMBERS_ADDRESS_MAX_BYTES + 1]; /* "": unknown */
    char zone[MEMBERS_ZONE_MAX_BYTES + 1];            /* "": none */
};

/* The *replica set* of a slot: the nodes that should be its voters, in ascending order. */
struct members_replica_set {
    uint8_t count;
    node_id ids[RAFT_MEMBERS_MAX];
};

enum members_operation_state {
    MEMBERS_OPERATION_NONE,
    MEMBERS_OPERATION_RUNNING,
    MEMBERS_OPERATION_DONE,
    MEMBERS_OPERATION_CANCELLED
};

/* A membership change that an operator started. While it runs, this struct holds the previous state of everything
 * that it changed, so that any leader of slot 0 can report its progress and cancel it. */
struct members_operation {
    uint8_t state;     /* enum members_operation_state */
    uint8_t what;      /* the kind of change: enum node_member_what */
    uint64_t revision; /* of the member table that the operation created */
    node_id node, replaced;
    uint64_t started_ms, ended_ms; /* since 1970; ended_ms 0: running */
    uint8_t replica_count;         /* the previous replica count; 0: the operation has not changed it */
    struct members_was {
        node_id id;
        uint8_t state; /* 0: the operation added this node */
    } *rows;           /* owned, ascending by id: previous state of the changed rows */
    uint32_t rows_count;
    struct members_moved {
        uint32_t slot;
        struct members_replica_set from;
    } *moves; /* owned, ascending by slot: previous placements of the moved slots */
    uint32_t moves_count;
};

struct members {
    uint64_t revision; /* not encoded; stored beside the table */
    uint8_t replica_count;
    /* The feature level that the cluster uses. A node whose build has a lower level is refused. It never decreases. */
    uint32_t feature_level;
    struct members_row *rows; /* owned, ascending by id */
    uint32_t rows_count;
    struct members_replica_set *replica_sets; /* owned, by slot */
    uint32_t replica_sets_count;
    struct members_operation operation;
    /* The operations before `operation`, oldest first. Their `rows` and `moves` are empty. */
    struct members_operation earlier[MEMBERS_EARLIER_MAX];
    uint32_t earlier_count;
};

void members_done(struct members *members); /* members may be zeroed */
/* Makes a deep copy, which the caller frees with members_done. */
void members_copy(const struct members *from, struct members *ret);
struct members_row *members_find(const struct members *members, node_id id); /* NULL if unknown */
/* Returns the live member with this name, or NULL. Two members can share a name while one replaces the other. Then the
 * one with the given incarnation wins. If neither has it, or incarnation is 0, the one that is not leaving wins. */
struct members_row *members_find_named(const struct members *members, const char *name, uint64_t incarnation);
/* Adds a row, zeroed except for the id, which must be new. The rows stay sorted by id, and may move in memory. */
struct members_row *members_insert(struct members *members, node_id id);
/* Returns whether slots may be moving between nodes, because an operation is running or the last one was cancelled. */
bool members_may_move(const struct members *table);
bool members_is_live(const struct members_row *row);               /* not NULL and not removed */
void members_operation_clear(struct members_operation *operation); /* sets it to MEMBERS_OPERATION_NONE */
bool members_has(const struct members_replica_set *replica_set, node_id id);

/* Appends the encoded table to buf. Asserts the limits above. */
void members_encode(struct buf *buf, const struct members *members);
/* Decodes and validates a table that members_encode has written. The caller frees *ret with members_done.
 * Errors: ERR_BAD_FORMAT    damaged or invalid data
 *         ERR_WRONG_FORMAT  unknown version */
MUST_USE enum err members_decode(struct bytes bytes, struct members *ret, struct why *why);

#endif
