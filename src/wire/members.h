/* SPDX-License-Identifier: Apache-2.0 */
/* The member table: the nodes of a cluster, and the nodes that should hold each slot. It is replicated as a value of
 * slot 0 (COMMAND_MEMBERS), and sent to all other nodes. The members of a slot at a given moment are those of its Raft
 * configuration; src/node changes them until they match the table. members_fields in members.c has the format. Thread: any. */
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
    MEMBERS_DRAINING = 2, /* leads no slots, and holds none that other nodes can hold */
    MEMBERS_LEAVING = 3,  /* as DRAINING; becomes REMOVED when it holds no slots */
    MEMBERS_REMOVED = 4   /* its id cannot be used again */
};

struct members_row {
    node_id id;
    char name
        [NAME_SIZE]; /* "": a node that is alone and has none. A node and those that it replaced can have one name */
    uint8_t state;   /* enum members_state */
    bool learner;    /* a learner of every slot, until it is promoted */
    uint64_t incarnation;                             /* of its data directory; 0: unknown, it never connected */
    uint32_t feature_level;                           /* of its build, when it connected last */
    char address[MEMBERS_ADDRESS_MAX_BYTES + 1];      /* host:port of its peer listener */
    char http_address[MEMBERS_ADDRESS_MAX_BYTES + 1]; /* "": unknown */
    char zone[MEMBERS_ZONE_MAX_BYTES + 1];            /* "": none */
};

/* The nodes that should be voters of a slot, ascending. */
struct members_place {
    uint8_t count;
    node_id ids[RAFT_MEMBERS_MAX];
};

enum members_operation_state {
    MEMBERS_OPERATION_NONE,
    MEMBERS_OPERATION_RUNNING,
    MEMBERS_OPERATION_DONE,
    MEMBERS_OPERATION_CANCELLED
};

/* An operation on the members that an operator started. While it runs, it has the previous state of everything that it
 * changed, so that any leader of slot 0 can report its progress and cancel it. */
struct members_operation {
    uint8_t state;     /* enum members_operation_state */
    uint8_t what;      /* enum node_member_what */
    uint64_t revision; /* of the table that it created */
    node_id node, replaced;
    uint64_t started_ms, ended_ms; /* since 1970; ended_ms 0: running */
    struct members_was {
        node_id id;
        uint8_t state; /* 0: it is new */
        bool learner;
    } *rows; /* owned, ascending by id: previous state of the changed rows */
    uint32_t rows_count;
    struct members_moved {
        uint32_t slot;
        struct members_place from;
    } *moves; /* owned, ascending by slot: previous places of the moved slots */
    uint32_t moves_count;
};

struct members {
    uint64_t revision; /* not encoded; stored beside the table */
    uint8_t replica_count;
    /* The feature level in force. Builds with a lower level are refused. It never decreases. */
    uint32_t feature_level;
    struct members_row *rows; /* owned, ascending by id */
    uint32_t rows_count;
    struct members_place *places; /* owned, by slot */
    uint32_t places_count;
    struct members_operation operation;
    /* Operations before it, oldest first, without rows and moves. */
    struct members_operation earlier[MEMBERS_EARLIER_MAX];
    uint32_t earlier_count;
};

void members_done(struct members *members); /* members may be zeroed */
void members_copy(const struct members *from, struct members *ret);
struct members_row *members_find(const struct members *members, node_id id); /* NULL if unknown */
/* The live member for which a node counts that has this name and data directory, but no id yet: the one with that data
 * directory, else the one that is not leaving. NULL: no live member has the name. */
struct members_row *members_find_named(const struct members *members, const char *name, uint64_t incarnation);
/* Adds a row, zeroed except for the id, which must be new. */
struct members_row *members_insert(struct members *members, node_id id);
/* Whether slots may be moving: for the last operation, for an earlier one, or back after a cancel. */
bool members_may_move(const struct members *table);
bool members_is_live(const struct members_row *row);               /* not NULL and not removed */
void members_operation_clear(struct members_operation *operation); /* sets it to MEMBERS_OPERATION_NONE */
bool members_has(const struct members_place *place, node_id id);

/* Asserts the limits above. */
void members_encode(struct buf *buf, const struct members *members);
/* The caller frees *ret with members_done.
 * Errors: ERR_BAD_FORMAT    damaged or invalid data
 *         ERR_WRONG_FORMAT  unknown version */
MUST_USE enum err members_decode(struct bytes bytes, struct members *ret, struct why *why);

#endif
