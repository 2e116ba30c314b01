/* SPDX-License-Identifier: Apache-2.0 */
/* A consumer is a named reader of the feed. Slot 0 stores its name, its filter and its cursor. Thread: any. */
#ifndef BASE_CONSUMER_H
#define BASE_CONSUMER_H

#include "base/codec.h"
#include "base/selection.h"

enum { CONSUMERS_MAX = 64, CONSUMER_NAME_MAX_BYTES = 64, CONSUMER_OWNER_MAX_BYTES = 64 };

/* What a client states about a consumer. Strings are borrowed. */
struct consumer {
    struct bytes name;
    struct bytes owner;          /* the name of the token that created it; empty: none was needed */
    uint32_t channel_types;      /* its filter, as in struct selection */
    struct bytes channel_prefix; /* likewise */
    /* Its cursor: it has applied the entries of each slot of this cluster up to the slot's index. */
    uint64_t cluster;
    const uint64_t *indexes;
    uint32_t slots_count; /* of indexes; at most SLOTS_MAX. A later slot has the index 0 */
};

/* A consumer as slot 0 stores it. */
struct consumer_state {
    struct consumer stated;
    uint64_t since_index; /* of the entry with which it began: its creation, or its first cursor after a restore */
    uint64_t created_ms;  /* the time of that entry */
    uint64_t updated_ms;
};

/* All consumers of a cluster. */
struct consumers {
    struct consumer_state *items; /* ascending by name */
    uint32_t count;
    uint64_t run_after, run_last; /* the entries of slot 0 after run_after, through run_last, changed only consumers */
};

/* What a slot must know of a consumer to find the deletes that it has not confirmed. */
struct consumer_place {
    uint32_t channel_types;
    struct bytes channel_prefix;
    uint64_t confirmed; /* log index; 0: nothing */
};

/* A name has 1 to 64 ASCII letters, digits, '-', '_' and '.', and begins with a letter or a digit.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err consumer_check_name(struct bytes name, struct why *why);
/* Checks the name and the limits of the other fields. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err consumer_check(const struct consumer *consumer, struct why *why);
/* Reading fails unless the result passes consumer_check. */
void consumer_fields(struct codec *codec, struct consumer *consumer);
void consumers_fields(struct codec *codec, struct consumers *consumers);

struct selection consumer_filter(const struct consumer *consumer);
/* Whether `stated` may change `stored`. Errors: ERR_CONFLICT  another filter; ERR_FORBIDDEN  another owner */
MUST_USE enum err consumer_check_same(const struct consumer *stored, const struct consumer *stated);
/* Whether a reader with this filter may have messages of the selection. Conditions that are withheld count as met. */
bool consumer_filter_meets(struct selection filter, const struct selection *selection);
/* Returns the log index up to which the consumer has confirmed a slot of the cluster; 0: nothing. A cursor of another
 * cluster confirms nothing. So a restore, which gives the cluster a new id, resets all consumers. */
uint64_t consumer_confirmed(const struct consumer *consumer, uint64_t cluster, uint32_t slot);
/* The result borrows from consumer. */
struct consumer_place consumer_place_in(const struct consumer *consumer, uint64_t cluster, uint32_t slot);
/* Since when a consumer has had a delete to confirm that was made at deleted_ms; 0 for 0, which means no delete. */
static inline uint64_t consumer_pending_since(const struct consumer_state *state, uint64_t deleted_ms)
{
    return deleted_ms == 0 ? 0 : MAX(deleted_ms, state->created_ms);
}

#endif
