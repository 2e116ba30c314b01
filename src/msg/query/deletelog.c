/* SPDX-License-Identifier: Apache-2.0 */
/* Answers queries about the delete log. */
#include "msg/jobs.h"
#include "msg/open.h"
#include "msg/query/view.h"

enum { RECORDS_READ_MAX = 2000 }; /* limit on the records that one query reads */

void delete_record_copy(struct arena *arena, uint32_t slot, const struct row_delete_record *row,
                        struct msg_delete_record *ret)
{
    struct bytes ranges = bytes_of(row->ranges, row->ranges_count * sizeof(*row->ranges));
    *ret = (struct msg_delete_record){
        .slot = slot,
        .log_index = row->log_index,
        .deleted_at_ms = row->deleted_at_ms,
        .channel = {row->channel.type, arena_copy(arena, row->channel.id)},
        .ranges = (const void *)arena_copy(arena, ranges).data,
        .ranges_count = row->ranges_count,
        .deleted_count = row->deleted_count,
        .already_deleted = row->already_deleted,
        .origin = row->origin,
        .trace = row->trace,
    };

    /* The strings in `trace` and `origin` still point into the row, so copy them too. */
    ret->trace.token_prefix = arena_copy(arena, row->trace.token_prefix);
    ret->trace.foreign_consumers = arena_copy(arena, row->trace.foreign_consumers);
    fields_keep(arena, delete_origin_fields(&ret->origin));
}

/* Whether a record passes the query's filters. A filter that is 0 or empty is not set. */
static bool matches_query(const struct msg_deletes_query *query, const struct row_delete_record *row)
{
    if (!type_filter_matches(query->channel_type, row->channel.type) ||
        !bytes_has_prefix(row->channel.id, query->channel_prefix))
        return false;
    if (query->only_requested && !delete_is_requested(&row->origin))
        return false;
    if (query->only_erasures && !row->origin.erases)
        return false;
    if (query->since_ms != 0 && row->deleted_at_ms < query->since_ms)
        return false;
    if (query->until_ms != 0 && row->deleted_at_ms > query->until_ms)
        return false;
    if (query->operator_name.len != 0 && !delete_is_by(&row->origin, query->operator_name))
        return false;
    return query->reason.len == 0 || bytes_is_equal(row->origin.reason, query->reason);
}

/* Fills *ret with one page of the records after query->since_index that match the query. If it stops before the end of
 * the log, it sets ret->more, and ret->next_index is the since_index for the next page. The caller sets ret->floor and
 * ret->applied_index. */
static enum err collect_records(struct msg *msg, const struct store_snapshot *snapshot, const struct slot_state *state,
                                const struct msg_deletes_query *query, struct arena *arena, struct msg_deletes *ret,
                                struct why *why)
{
    uint32_t limit = query->limit == 0 || query->limit > MSG_LIST_MAX ? MSG_LIST_MAX : query->limit;
    uint32_t count = 0, capacity = 0, records_read = 0;
    struct msg_delete_record *records = NULL;
    uint64_t bytes = 0;
    bool more = false;

    uint64_t last_seen_index = 0;

    /* A search for open erasures reads only from the first that can be open to the last, and so usually nothing. */
    uint64_t after_index = floor_skip_removed(state->floor, query->since_index), through_index = UINT64_MAX;
    if (query->only_open) {
        after_index = MAX(after_index, MIN(query->confirmed_index, state->proven.erased));
        through_index = state->erase_index;
    }

    struct store_iter *iter = NULL;
    if (after_index < through_index)
        iter = store_iter_delete_log(msg->store, snapshot, query->slot, query->channel, after_index + 1, through_index);
    while (iter != NULL && store_iter_next(iter)) {
        const struct row_delete_record *row = store_iter_delete_record(iter);
        bool is_match = matches_query(query, row);

        /* Stop if the page is full. Also stop after RECORDS_READ_MAX records, matching or not, so that a narrow filter
         * cannot make one query read the whole log. */
        bool is_full = bytes > MSG_LIST_MAX_BYTES || (is_match && count == limit);
        more = is_full || records_read == RECORDS_READ_MAX;
        if (more)
            break;
        records_read++;

        if (is_match) {
            if (count == capacity)
                records = arena_grow(arena, records, count, &capacity, sizeof(*records));
            delete_record_copy(arena, query->slot, row, &records[count++]);
            bytes += sizeof(*records) + row->ranges_count * sizeof(struct range);
        }
        last_seen_index = row->log_index;
    }

    enum err err = store_iter_done(iter);
    if (err != OK)
        return why_set(why, err, "cannot read the delete log of slot %u", query->slot);

    ret->records = records;
    ret->count = count;
    ret->more = more;
    ret->next_index = more ? last_seen_index : 0;
    return OK;
}

enum err msg_list_deletes(struct msg *msg, const struct msg_deletes_query *query, struct arena *arena,
                          struct msg_deletes *ret, struct why *why)
{
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    struct row_applied applied;
    struct slot_state state;
    struct msg_deletes found = {0};

    enum err err = store_get_applied(msg->store, snapshot, query->slot, &applied);
    if (err != OK)
        why_set(why, err, "cannot read the applied index of slot %u", query->slot);
    else
        err = slot_read_state(msg->store, snapshot, query->slot, &state, why);
    if (err == OK)
        err = collect_records(msg, snapshot, &state, query, arena, &found, why);
    store_snapshot_free(msg->store, snapshot);

    if (err == OK) {
        found.floor = query->only_requested ? state.floor.requested : state.floor.index;
        found.applied_index = applied.index;
        found.applied_everywhere = state.proven.applied;
        found.erased_everywhere = state.proven.erased;
        *ret = found;
    }
    return err;
}

enum err msg_sum_deletes(struct msg *msg, uint32_t slot, uint64_t since_index, uint64_t through_index, uint64_t max,
                         struct msg_deletes_sum *ret, struct why *why)
{
    struct floor floor;
    enum err err = slot_read_floor(msg->store, /* snapshot */ NULL, slot, &floor, why);
    if (err != OK)
        return err;

    struct msg_deletes_sum sum = {0};
    uint64_t after_index = floor_skip_removed(floor, since_index);
    struct store_iter *iter = NULL;
    if (after_index < through_index)
        iter = store_iter_delete_log(msg->store, /* snapshot */ NULL, slot, /* channel */ NULL, after_index + 1,
                                     through_index);
    while (sum.count < max && iter != NULL && store_iter_next(iter)) {
        const struct row_delete_record *row = store_iter_delete_record(iter);
        if (sum.count == 0)
            sum.oldest_ms = row->deleted_at_ms;
        sum.last_index = row->log_index;
        sum.messages += row->deleted_count;
        sum.count++;
    }

    err = store_iter_done(iter);
    if (err != OK)
        return why_set(why, err, "cannot read the delete log of slot %u", slot);
    *ret = sum;
    return OK;
}

/* Reads the record at log_index into arena. If there is none, returns ERR_COLLECTED or ERR_NOT_FOUND. */
static enum err get_record(struct msg *msg, const struct store_snapshot *snapshot, uint32_t slot, uint64_t log_index,
                           struct arena *arena, struct msg_delete_record *ret, struct why *why)
{
    struct store_value value;
    store_value_init(&value);
    struct row_delete_record row;

    enum err err = store_get_delete_record(msg->store, snapshot, slot, log_index, &value, &row);
    if (err == OK) {
        delete_record_copy(arena, slot, &row, ret);
    } else if (err == ERR_NOT_FOUND) {
        /* Tell the caller why it is missing. At or below the floor, the record may have been removed as too old. Above
         * the floor, it has never existed. */
        struct slot_state state;
        err = slot_read_state(msg->store, snapshot, slot, &state, why);
        if (err == OK && log_index <= state.floor.index)
            err = why_set(why, ERR_COLLECTED, "the delete log no longer has the record %u-%" PRIu64, slot, log_index);
        else if (err == OK)
            err = why_set(why, ERR_NOT_FOUND, "no delete has the id %u-%" PRIu64, slot, log_index);
    } else {
        why_set(why, err, "cannot read the delete record %u-%" PRIu64, slot, log_index);
    }

    store_value_done(&value);
    return err;
}

/* A request with many ranges is applied as several deletes, each with its own record. *record is the last of them; this
 * adds the ranges and counts of the earlier ones to it. */
static enum err add_earlier_parts(struct msg *msg, const struct store_snapshot *snapshot, struct arena *arena,
                                  struct msg_delete_record *record, struct why *why)
{
    struct ranges ranges;
    struct msg_delete_record part = *record;
    enum err err = OK;
    ranges_init(&ranges);

    /* Each part has the log index of the part before it in previous_index; the first has 0. Follow these links back,
     * and merge the ranges of all parts. Too many ranges end the loop early, and are reported below. */
    for (;;) {
        for (uint32_t i = 0; i < part.ranges_count; i++)
            ranges_add(&ranges, part.ranges[i].start, part.ranges[i].end);
        uint64_t later_index = part.log_index;
        if (part.origin.previous_index == 0 || ranges.count > DELETE_CHAIN_RANGES_MAX)
            break;

        err = get_record(msg, snapshot, record->slot, part.origin.previous_index, arena, &part, why);
        /* Reject a link to another channel. Also reject one that does not lead to a lower log index, because it could
         * make this loop endless. */
        if (err == OK && (part.log_index >= later_index || !channel_is_equal(part.channel, record->channel)))
            err = why_set(why, ERR_CONFLICT, "delete %u-%" PRIu64 " refers to an invalid earlier delete", record->slot,
                          later_index);
        if (err != OK)
            break;

        record->deleted_count += part.deleted_count;
        record->already_deleted += part.already_deleted;
    }

    if (err == OK && ranges.count > DELETE_CHAIN_RANGES_MAX)
        err = why_set(why, ERR_CONFLICT, "a delete has more ranges than a request can have");

    record->ranges = (const void *)arena_copy(arena, bytes_of(ranges.items, ranges.count * sizeof(*ranges.items))).data;
    record->ranges_count = (uint32_t)ranges.count;
    ranges_done(&ranges);
    return err;
}

enum err msg_get_delete(struct msg *msg, uint32_t slot, uint64_t log_index, struct arena *arena,
                        struct msg_delete_record *ret, struct why *why)
{
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    struct msg_delete_record record = {.slot = slot};
    enum err err = get_record(msg, snapshot, slot, log_index, arena, &record, why);
    if (err == OK && record.origin.previous_index != 0)
        err = add_earlier_parts(msg, snapshot, arena, &record, why);
    if (err == OK)
        *ret = record;
    store_snapshot_free(msg->store, snapshot);
    return err;
}

bool msg_has_whole_delete_log(struct msg *msg, uint32_t slot)
{
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    struct store_iter *iter = store_iter_delete_log(msg->store, snapshot, slot, /* channel */ NULL, 0, UINT64_MAX);
    uint64_t count = 0;
    while (store_iter_next(iter))
        count++;

    struct slot_state state;
    bool ret = store_iter_done(iter) == OK && slot_read_state(msg->store, snapshot, slot, &state, NULL) == OK &&
               count == state.delete_records;
    store_snapshot_free(msg->store, snapshot);
    return ret;
}
