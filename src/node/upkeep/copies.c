/* SPDX-License-Identifier: Apache-2.0 */
/* Remembers how far the copies outside the cluster have come: the backups and the old data of a restore. An
 * erasure is open until both have passed it, and must stay for query_proven_keep_ms after that.
 *
 * Consumers do not count. The certificate does not wait for them, and one tenant's dead consumer must not keep the
 * delete log of all.
 *
 * No slot stores when an erasure was closed. So each node keeps *samples* of slot 0's record from that period, and
 * one from before it. An erasure stays while it is open in any sample. A node that has just started has no sample from
 * before the period. It then keeps the erasures that are long overdue, because those may have been open until now. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/upkeep/self_check.h"
#include "node/upkeep/state.h"

/* The period has STEPS parts, and only the last sample of each is kept. */
enum { STEPS = 7, SAMPLES_MAX = STEPS + 3, LONG_OVERDUE_MS = 3600 * 1000 };

struct copies_sample {
    uint64_t time_ms;
    struct arena arena;
    struct consumers consumers; /* in the arena; only `outside` is used */
    bool lacks_signers;         /* some slot could get no certificate */
};

struct copies {
    struct copies_sample *samples[SAMPLES_MAX]; /* owned; the oldest first */
    uint32_t count;
};

static void remove_sample(struct copies *copies, uint32_t at)
{
    arena_done(&copies->samples[at]->arena);
    free(copies->samples[at]);
    for (copies->count--; at < copies->count; at++)
        copies->samples[at] = copies->samples[at + 1];
}

/* Whether this node's replica shows that the slot can get no certificate now: it has too few voters, or only a damaged
 * one. */
static bool lacks_signers(const struct group *group)
{
    if (!atomic_load(&group->holds) || !replica_is_complete(group))
        return false;
    struct raft_status status;
    raft_status(group->raft, &status);
    return 2 * (uint32_t)status.config.voters_count <= peers_count_wanted_copies(group->node) ||
           (group_is_only_voter(group) && self_check_knows_of_damage(group));
}

void copies_add_sample(struct node *node, struct bytes encoded)
{
    struct copies *copies = node->upkeep->copies;
    struct copies_sample *sample = alloc_zero(sizeof(*sample));
    sample->time_ms = node_time_ms(node);
    arena_init(&sample->arena);
    struct codec codec = codec_reader(arena_copy(&sample->arena, encoded), &sample->arena);
    consumers_fields(&codec, &sample->consumers);
    assert(codec_is_done(&codec));
    for (uint32_t i = 0; i < node->groups_count; i++)
        sample->lacks_signers |= lacks_signers(&node->groups[i]);

    for (uint32_t i = 0; i < copies->count; i++) /* the clock may have been set back */
        copies->samples[i]->time_ms = MIN(copies->samples[i]->time_ms, sample->time_ms);
    while (copies->count > 1 && copies->samples[1]->time_ms < query_recent_proofs(node).first_ms)
        remove_sample(copies, 0);

    uint64_t step_ms = query_proven_keep_ms(node) / STEPS + 1;
    if (copies->count == SAMPLES_MAX ||
        (copies->count > 0 && copies->samples[copies->count - 1]->time_ms / step_ms == sample->time_ms / step_ms))
        remove_sample(copies, copies->count - 1);
    copies->samples[copies->count++] = sample;
}

struct copies_progress copies_get_progress(const struct node *node, slot_id slot)
{
    const struct copies *copies = node->upkeep->copies;
    struct copies_progress ret = {.released_index = copies->count == 0 ? 0 : UINT64_MAX};

    for (uint32_t at = copies->count; at-- > 0;) {
        const struct copies_sample *sample = copies->samples[at];
        uint64_t released_index = outside_released_index(&sample->consumers.outside, node_history(node), slot);
        ret.released_index = sample->lacks_signers ? 0 : MIN(ret.released_index, released_index);
    }

    bool has_copies = ret.released_index != UINT64_MAX;
    if (has_copies && copies->count > 0 && copies->samples[0]->time_ms >= query_recent_proofs(node).first_ms) {
        /* By the cluster time: node_ago_ms lags after a long stop, and would find nothing overdue. */
        uint64_t now_ms = node_time_ms(node);
        ret.doubtful_before_ms = now_ms - MIN(now_ms, node->options.delete_log_retention_ms + LONG_OVERDUE_MS);
    }
    return ret;
}

struct copies *copies_new(void)
{
    return alloc_zero(sizeof(struct copies));
}

void copies_free(struct copies *copies)
{
    while (copies->count > 0)
        remove_sample(copies, copies->count - 1);
    free(copies);
}
