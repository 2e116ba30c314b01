/* SPDX-License-Identifier: Apache-2.0 */
/* Messages are deleted only in the channel that has the number of the trace. An earlier journal can have lines with
 * the name of a channel that began after the backup; they create it, empty and with another number. The short hash is
 * enough to find such a channel, because forgetting the wrong one loses no message.
 *
 * The short hash must also do for a channel that the end of the source's log has created. If that entry was never
 * committed, the channel had another number in the old cluster. */
#include "rescue/forgotten.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "wire/command.h"

enum { CREATED_BY_JOURNAL, CREATED_BY_LOG }; /* no channel has these numbers */

struct forgotten {
    struct msg *msg; /* borrowed */
    uint32_t slot;
    struct arena arena;
    struct map *channels; /* owned; number and short hash -> struct channel in arena. NULL: no line needs it */
};

static void add(struct forgotten *forgotten, uint64_t number, struct channel channel)
{
    const uint64_t key[] = {number, channel_short_hash(channel)};
    struct channel *copy = arena_alloc(&forgotten->arena, sizeof(*copy));
    *copy = (struct channel){channel.type, arena_copy(&forgotten->arena, channel.id)};
    map_put(forgotten->channels, bytes_of(key, sizeof(key)), copy);
}

static struct channel find(const struct forgotten *forgotten, uint64_t number, uint32_t hash)
{
    const uint64_t key[] = {number, hash};
    const struct channel *found = map_find(forgotten->channels, bytes_of(key, sizeof(key)));
    return found == NULL || MUTANT(restore_without_traces) ? (struct channel){0} : *found;
}

static bool has_traces(const struct journal *journal, uint32_t slot)
{
    uint32_t from = 0, to = 0;
    journal_slot(journal, slot, &from, &to);
    while (from < to && journal->records[from].trace.number == 0)
        from++;
    return from < to;
}

enum err forgotten_open(struct msg *msg, struct store *store, const struct journal *journal, uint32_t slot,
                        uint64_t applied, struct forgotten **ret, struct why *why)
{
    struct forgotten *forgotten = *ret = alloc_zero(sizeof(*forgotten));
    forgotten->msg = msg;
    forgotten->slot = slot;
    arena_init(&forgotten->arena);
    if (!has_traces(journal, slot))
        return OK;
    forgotten->channels = map_new();
    enum err err = msg_apply_flush(msg, why);
    if (err != OK)
        return err;
    struct store_iter *iter = store_iter_channels(store, NULL, slot, -1, BYTES_NONE, (struct channel){0});
    while (store_iter_next(iter)) {
        uint64_t number = store_iter_channel_row(iter)->number;
        add(forgotten, number, store_iter_channel(iter));
        if (message_id_log_index(number) > applied && !MUTANT(restore_trusts_tail_numbers))
            add(forgotten, CREATED_BY_LOG, store_iter_channel(iter));
    }
    err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot list the channels of slot %u", slot);
}

void forgotten_free(struct forgotten *forgotten)
{
    if (forgotten == NULL)
        return;
    map_free(forgotten->channels, NULL);
    arena_done(&forgotten->arena);
    free(forgotten);
}

struct channel forgotten_channel_of(const struct forgotten *forgotten, const struct journal_record *record)
{
    if (record->channel.id.len > 0)
        return record->channel;
    struct channel found = find(forgotten, record->trace.number, record->trace.hash);
    return found.id.len > 0 ? found : find(forgotten, CREATED_BY_LOG, record->trace.hash);
}

enum err forgotten_forget(const struct forgotten *forgotten, struct channel channel, uint64_t term, struct why *why)
{
    const struct msg_forgets_query query = {.slot = forgotten->slot,
                                            .selection = {.channel_types = channel.type + 1u, .channel_id = channel.id},
                                            .below_index = UINT64_MAX};
    struct arena arena;
    arena_init(&arena);
    enum err err = msg_apply_flush(forgotten->msg, why);
    for (bool has_more = true; err == OK && has_more; arena_clear(&arena)) {
        struct msg_forgets plan;
        err = msg_plan_forgets(forgotten->msg, &query, &arena, &plan, why);
        if (err != OK || plan.count == 0)
            break;
        err = msg_replay_forget(forgotten->msg, forgotten->slot, term, &plan.commands[0], why);
        has_more = plan.commands[0].has_more_users;
    }
    arena_done(&arena);
    return err;
}

enum err forgotten_repeat(struct forgotten *forgotten, const struct journal_record *record, uint64_t index,
                          uint64_t term, struct why *why)
{
    if (record->channel.id.len > 0) {
        if (forgotten->channels != NULL)
            add(forgotten, CREATED_BY_JOURNAL, record->channel);
        return OK;
    }
    enum err err = OK;
    struct channel channel = forgotten_channel_of(forgotten, record);
    if (channel.id.len == 0) {
        struct row_delete_record row = {.log_index = index,
                                        .deleted_at_ms = record->deleted_at_ms,
                                        .channel = record->channel,
                                        .ranges = record->ranges,
                                        .ranges_count = record->ranges_count,
                                        .origin = record->origin,
                                        .trace = record->trace};
        for (uint32_t i = 0; i < row.ranges_count && !row.trace.is_last; i++)
            row.deleted_count += row.ranges[i].end - row.ranges[i].start + 1;
        err = msg_replay_trace(forgotten->msg, forgotten->slot, term, &row, why);
        channel = find(forgotten, CREATED_BY_JOURNAL, record->trace.hash);
    }
    return err == OK && record->trace.is_last && channel.id.len > 0 ? forgotten_forget(forgotten, channel, term, why)
                                                                    : err;
}
