/* SPDX-License-Identifier: Apache-2.0 */
/* The consumers of a slot, and since when each one has a delete to confirm. */
#include "msg/apply/consumers.h"

/* Records that are read for one consumer. If none of them concerns it, the last one counts: it is far behind. */
enum { SEEN_MAX = 64 };

static enum err find_pending(struct msg *msg, const struct store_snapshot *snapshot, uint32_t slot, uint64_t floor,
                             struct msg_consumer *item)
{
    const struct consumer_state *state = &item->state;
    uint64_t confirmed = state->stated.index;
    if (confirmed == 0 || confirmed < floor) { /* the event 'lost' is due, or the records were collected */
        item->pending_since_ms = MAX(state->updated_ms, 1);
        return OK;
    }
    struct store_iter *iter = store_iter_delete_log(msg->store, snapshot, slot, NULL, confirmed + 1, UINT64_MAX);
    for (uint32_t seen = 1; item->pending_since_ms == 0 && store_iter_next(iter); seen++) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (seen == SEEN_MAX || consumer_reads_channel(&state->stated, record->channel))
            item->pending_since_ms = MAX(MAX(record->deleted_at_ms, state->created_ms), 1);
    }
    return store_iter_done(iter);
}

static enum err find_lags(struct msg *msg, const struct store_snapshot *snapshot, uint32_t slot,
                          struct msg_consumer *items, uint32_t count, struct why *why)
{
    struct slot_state state;
    enum err err = slot_read_state(msg->store, snapshot, slot, &state, why);
    if (err != OK)
        return err;
    for (uint32_t i = 0; err == OK && i < count; i++)
        err = find_pending(msg, snapshot, slot, state.floor, &items[i]);
    return err == OK ? OK : why_set(why, err, "cannot read the delete log of slot %u", slot);
}

static enum err list(struct msg *msg, const struct store_snapshot *snapshot, uint32_t slot, bool finds_lags,
                     struct arena *arena, struct msg_consumers *ret, struct why *why)
{
    struct row_applied applied;
    struct consumers consumers;
    enum err err = store_get_applied(msg->store, snapshot, slot, &applied);
    if (err != OK)
        return why_set(why, err, "cannot read the applied index of slot %u", slot);
    err = consumers_read(msg->store, snapshot, slot, arena, &consumers, why);
    if (err != OK)
        return err;
    struct msg_consumer *items = arena_zero(arena, consumers.count * sizeof(*items));
    for (uint32_t i = 0; i < consumers.count; i++)
        items[i].state = consumers.items[i];
    *ret = (struct msg_consumers){.items = items, .count = consumers.count, .applied_index = applied.index};
    return finds_lags && consumers.count > 0 ? find_lags(msg, snapshot, slot, items, consumers.count, why) : OK;
}

enum err msg_list_consumers(struct msg *msg, uint32_t slot, bool finds_lags, struct arena *arena,
                            struct msg_consumers *ret, struct why *why)
{
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    enum err err = list(msg, snapshot, slot, finds_lags, arena, ret, why);
    store_snapshot_free(msg->store, snapshot);
    return err;
}
