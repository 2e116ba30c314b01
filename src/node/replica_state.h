/* SPDX-License-Identifier: Apache-2.0 */
/* The states of a node's replica of one slot. README.md has the transitions. Part of node.h. */
#ifndef NODE_REPLICA_STATE_H
#define NODE_REPLICA_STATE_H

/* The slug is `replica_state` in the API. */
#define REPLICA_STATE_TABLE(X) /* symbol, slug */                                                                      \
    X(NORMAL, "normal")                                                                                                \
    X(HALTED, "halted")           /* an entry needs a damaged row: nothing is applied */                               \
    X(QUARANTINED, "quarantined") /* the rows are wrong, and wait for a full copy */                                   \
    X(DAMAGED, "quarantined")     /* halted and quarantined */                                                         \
    X(INTERRUPTED, "installing")  /* a restart has interrupted an install */                                           \
    X(INSTALLING, "installing")   /* an install replaces the rows */                                                   \
    X(FINISHING, "installing")    /* the last rows of an install are being written */                                  \
    X(REMOVING, "leaving")        /* the slot has moved, and the rows are being removed */                             \
    X(REMOVED, "left")

enum replica_state {
#define X(symbol, slug) REPLICA_##symbol,
    REPLICA_STATE_TABLE(X)
#undef X
        REPLICA_STATES
};

/* Returns a static string. state: less than REPLICA_STATES */
static inline const char *replica_state_slug(enum replica_state state)
{
    static const char *const slugs[REPLICA_STATES] = {
#define X(symbol, slug) slug,
        REPLICA_STATE_TABLE(X)
#undef X
    };
    return slugs[state];
}

#endif
