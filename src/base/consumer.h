/* SPDX-License-Identifier: Apache-2.0 */
/* Slot 0 stores the name, the filter and the cursor of each consumer, so that the cluster can tell which deletes the
 * consumer has confirmed.
 * Thread: any. */
#ifndef BASE_CONSUMER_H
#define BASE_CONSUMER_H

#include "base/codec.h"
#include "base/outside.h"
#include "base/selection.h"

enum { CONSUMERS_MAX = 64, CONSUMER_NAME_MAX_BYTES = 64, CONSUMER_OWNER_MAX_BYTES = 64 };

/* A consumer as a client's request describes it. Strings are borrowed. */
struct consumer {
    struct bytes name;
    struct bytes owner;              /* name of the token that created the consumer; empty: no token was needed */
    struct type_filter channel_type; /* filter: only channels of this type */
    struct bytes channel_prefix;     /* filter: only channels whose ids have this prefix */
    /* The cursor: in the cluster with the id `cluster`, the consumer has processed slot i up to the log index
     * indexes[i]. */
    uint64_t cluster;
    const uint64_t *indexes;
    uint32_t slots_count; /* length of indexes, at most SLOTS_MAX; slots beyond it have the index 0 */
    /* Level 3. Where its feed continues in each of these slots, which can be earlier because it has passed hidden
     * messages. NULL: at `indexes`. */
    const uint64_t *resume_indexes;
};

/* A consumer as slot 0 stores it. */
struct consumer_state {
    struct consumer stated; /* what requests have stated: name, owner, filter and cursor */
    uint64_t since_index;   /* log index of the consumer's creation, or of its first cursor after a restore */
    uint64_t created_ms;    /* time of the entry at since_index */
    uint64_t updated_ms;
};

/* All consumers of a cluster. */
struct consumers {
    struct consumer_state *items; /* ascending by name */
    uint32_t count;
    /* Storing a cursor adds an entry to the log of slot 0, which the consumer would then have to confirm in turn. To
     * end that cycle, these fields record the latest run of consecutive entries that changed only consumers. For the
     * entries 11 to 13, run_after is 10 and run_last is 13: whoever has confirmed 10 counts as having confirmed 13. */
    uint64_t run_after, run_last;
    /* A certificate needs this together with the consumers, so one value and one read have both. */
    struct outside outside;
};

/* A consumer's filter, and how far it has confirmed one slot. The slot needs these to find the deletes that the
 * consumer has not confirmed. */
struct consumer_progress {
    struct type_filter channel_type;
    struct bytes channel_prefix;
    uint64_t confirmed; /* log index; 0: nothing */
    uint64_t id;        /* consumer_id */
};

/* The result of a request to change a consumer. Every value but the first is a reason why nothing has changed. */
enum consumer_outcome {
    CONSUMER_ACCEPTED,
    CONSUMER_OTHER_OWNER,  /* the consumer belongs to another token */
    CONSUMER_OTHER_FILTER, /* the consumer exists with another filter */
    CONSUMER_OTHER_CURSOR, /* the request's cursor does not continue the stored cursor */
    CONSUMER_TOO_MANY,     /* the cluster, or the owner, has as many consumers as it may */
    CONSUMER_OUTCOMES
};

/* A name has 1 to 64 ASCII letters, digits, '-', '_' and '.', and begins with a letter or a digit.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err consumer_check_name(struct bytes name, struct why *why);
/* Checks the name and the limits of the other fields. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err consumer_check(const struct consumer *consumer, struct why *why);
/* Decoding fails if the consumer is invalid. */
void consumer_fields(struct codec *codec, struct consumer *consumer);
/* Decoding fails if one of the consumers is invalid. */
void consumers_fields(struct codec *codec, struct consumers *consumers);

/* Returns the consumer's filter as a selection, which borrows from the consumer. */
struct selection consumer_filter(const struct consumer *consumer);
/* Checks that the request `stated` has the owner and the filter of `stored`. An empty owner matches every owner. */
MUST_USE enum consumer_outcome consumer_check_same(const struct consumer *stored, const struct consumer *stated);
/* Returns a number that stands for a consumer, and so for its filter, but is not derived from any name. A consumer that
 * is created again, or starts again after a restore, gets another one. The value is stored, and must not change. */
uint64_t consumer_id(const struct consumer_state *state);
/* Lists the consumers that are *foreign* to the selection: they cannot have read any of its messages. For example, a
 * consumer with the prefix "shop-" never sees the channel "room-1". Returns their ids, each as 8 little-endian bytes,
 * allocated in arena.
 *
 * A delete job stores this list, so that it does not wait for these consumers to confirm its deletes. The list cannot
 * be computed later: a job that has ended may drop the channel names from its selection, as they can be personal
 * data. */
struct bytes consumers_list_foreign(const struct consumers *consumers, const struct selection *selection,
                                    struct arena *arena);
/* Returns whether the consumer with this filter and id may have received messages of a selection. A delete or a job
 * waits for the confirmation of such consumers only.
 *
 * That is the case if some channel name matches both the filter and the selection. The channel need not exist: the
 * consumer may have read it before it was forgotten.
 *
 * A finished job may have dropped the channel id or prefix from its selection, which then matches too many consumers.
 * So the consumers that the job has listed in selection->foreign_consumers (consumers_list_foreign) never count. */
bool consumer_is_concerned(struct selection filter, uint64_t id, const struct selection *selection);
/* Returns the log index up to which the consumer has confirmed a slot of the cluster; 0: nothing. A cursor of another
 * cluster confirms nothing. So a restore, which gives the cluster a new id, resets all consumers. */
uint64_t consumer_confirmed(const struct consumer *consumer, uint64_t cluster, uint32_t slot);
/* Returns the log index after which the consumer's feed continues in a slot. */
uint64_t consumer_resume_index(const struct consumer *consumer, uint32_t slot);
/* Returns the consumer's filter and confirmed log index for one slot. The result borrows from state. */
struct consumer_progress consumer_progress_in(const struct consumer_state *state, uint64_t cluster, uint32_t slot);
/* Returns the time since which a delete made at deleted_ms has waited for the consumer's confirmation. That is never
 * before the consumer was created. Returns 0 if deleted_ms is 0, which means that no delete is waiting. */
static inline uint64_t consumer_pending_since(const struct consumer_state *state, uint64_t deleted_ms)
{
    return deleted_ms == 0 ? 0 : MAX(deleted_ms, state->created_ms);
}

#endif
