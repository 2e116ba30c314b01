/* SPDX-License-Identifier: Apache-2.0 */
/* Queries about one channel, the channels of a slot, and a slot as a whole. */
#include "msg/query/view.h"

/* Fills *ret from a view whose bounds are loaded. */
static enum err describe(const struct view *view, struct arena *arena, struct msg_channel *ret, struct why *why)
{
    struct holds holds;
    enum err err = view_read_holds(view, arena, &holds, why);
    if (err == OK)
        view_channel(view, &holds, arena, ret);
    return err;
}

enum err msg_get_channel(struct msg *msg, struct channel channel, struct arena *arena, struct msg_channel *ret,
                         struct why *why)
{
    struct view view;
    enum err err = view_open(msg, channel, &view, why);
    if (err != OK)
        return err;

    err = describe(&view, arena, ret, why);
    view_close(&view);
    return err;
}

enum err msg_get_damaged_channel(struct msg *msg, struct channel channel, struct arena *arena, struct msg_channel *ret,
                                 struct why *why)
{
    struct view view;
    enum err err = view_open_row(msg, channel, &view, why);
    if (err != OK)
        return err;

    err = view_load_readable(&view, why);
    if (err == OK)
        err = describe(&view, arena, ret, why);
    view_close(&view);
    return err;
}

static uint32_t list_limit(uint32_t limit)
{
    return limit == 0 || limit > MSG_LIST_MAX ? MSG_LIST_MAX : limit;
}

static enum err collect_channels(struct view *view, const struct msg_channels_query *query, struct arena *arena,
                                 struct msg_channels *ret, struct why *why)
{
    uint32_t limit = list_limit(query->limit), count = 0, capacity = 0;
    struct msg_channel *channels = NULL;
    uint64_t bytes = 0;
    bool more = false;
    struct holds holds;
    enum err err = view_read_holds(view, arena, &holds, why);

    struct store_iter *iter =
        store_iter_channels(view->store, view->snapshot, view->slot, query->type, query->prefix, query->after);
    while (err == OK && store_iter_next(iter)) {
        if (count == limit || bytes > MSG_LIST_MAX_BYTES) {
            more = true;
            break;
        }

        if (count == capacity)
            channels = arena_grow(arena, channels, count, &capacity, sizeof(*channels));
        err = view_load_row(view, store_iter_channel(iter), store_iter_channel_row(iter), why);
        if (err == ERR_CORRUPT && query->takes_damaged)
            err = view_load_readable(view, why);
        if (err == OK) {
            view_channel(view, &holds, arena, &channels[count]);
            bytes += sizeof(*channels) + channels[count].channel.id.len;
            count++;
        }
    }

    enum err done = store_iter_done(iter);
    if (err != OK)
        return err;
    if (done != OK)
        return why_set(why, done, "cannot list the channels of slot %u", view->slot);

    *ret = (struct msg_channels){.channels = channels, .count = count, .more = more};
    return OK;
}

enum err msg_list_channels(struct msg *msg, const struct msg_channels_query *query, struct arena *arena,
                           struct msg_channels *ret, struct why *why)
{
    struct view view = {.store = msg->store, .snapshot = store_snapshot_new(msg->store), .slot = query->slot};
    store_value_init(&view.value);
    store_value_init(&view.scratch);

    enum err err = store_get_applied(view.store, view.snapshot, view.slot, &view.applied);
    if (err != OK)
        why_set(why, err, "cannot read the applied index of slot %u", view.slot);
    else
        err = collect_channels(&view, query, arena, ret, why);

    view_close(&view);
    return err;
}

enum err msg_get_slot_state(struct msg *msg, uint32_t slot, struct msg_slot_state *ret, struct why *why)
{
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    struct row_applied applied;
    struct slot_state row;
    enum err err = store_get_applied(msg->store, snapshot, slot, &applied);
    if (err != OK)
        why_set(why, err, "cannot read the applied index of slot %u", slot);
    else
        err = slot_read_state(msg->store, snapshot, slot, &row, why);
    store_snapshot_free(msg->store, snapshot);
    if (err != OK)
        return err;

    uint64_t dedup_rows = 0;
    for (uint32_t i = 0; i < row.generations_count; i++)
        dedup_rows += row.generations[i].rows;

    *ret = (struct msg_slot_state){
        .slot = slot,
        .applied_index = applied.index,
        .applied_term = applied.term,
        .digest = applied.digest,
        .floor = row.floor.index,
        .requested_floor = row.floor.requested,
        .above_floor_count = row.delete_records - row.floor.kept_count,
        .erase = row.erase,
        .proven = row.proven,
        .seq_base = row.seq_base,
        .forgotten = row.forgotten,
        .delete_log_count = row.delete_records,
        .channels_count = row.channels,
        .dedup_rows = dedup_rows,
        .dedup_generations = row.has_generations_row ? row.generations_count : 0,
        .dedup_started_ms = row.generations[row.generations_count - 1].started_ms,
    };
    return OK;
}
