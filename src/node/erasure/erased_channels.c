/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the channels that a slot's erasures cover, so that an urgent pass can skip all other channels.
 *
 * If anything is missing or cannot be read, the channels count as unknown.
 * Thread: any. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "node/erasure/purge_state.h"
#include "store/jobs.h"

struct channel_search {
    struct store *store;
    const struct purge_part *part;
    uint32_t max, weight; /* weight: the sum of purge_range_weight of the channels found */
    struct erased_channels *found;
    struct map *unresolved_numbers; /* owned; the channels that jobs list by their numbers, and that have no name yet */
    struct store_value value;       /* for the row of a job */
    bool is_ok;                     /* false: the search has failed, and the channels count as unknown */
};

/* ---- the set of channels ---------------------------------------------------------------------- */

/* Returns the channel's key in the map `names`: its type, followed by its id. The key is built in `key_buffer`. */
static struct bytes key_of(struct channel channel, uint8_t key_buffer[static 1 + CHANNEL_ID_MAX_BYTES])
{
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);
    key_buffer[0] = channel.type;
    for (size_t i = 0; i < channel.id.len; i++)
        key_buffer[1 + i] = channel.id.data[i];
    return bytes_of(key_buffer, 1 + channel.id.len);
}

bool erased_channels_has(const struct erased_channels *channels, struct channel channel)
{
    uint8_t key_buffer[1 + CHANNEL_ID_MAX_BYTES];
    return map_find(channels->names, key_of(channel, key_buffer)) != NULL;
}

/* Adds the channel, unless it was found before. The search fails if there are more than search->max. */
static void add_channel(struct channel_search *search, struct channel channel)
{
    struct erased_channels *found = search->found;
    uint8_t key_buffer[1 + CHANNEL_ID_MAX_BYTES];

    /* The map is used as a set. Its values only have to be other than NULL. */
    if (map_put(found->names, key_of(channel, key_buffer), found) != NULL)
        return;

    found->items = alloc_grow(found->items, found->count, &found->capacity, sizeof(*found->items));
    found->items[found->count++] = (struct channel){channel.type, arena_copy(&found->arena, channel.id)};
    search->weight += purge_range_weight(channel);
    search->is_ok &= search->weight <= search->max;
}

void erased_channels_done(struct erased_channels *channels)
{
    free(channels->items);
    map_free(channels->names, NULL);
    arena_done(&channels->arena);
}

/* ---- deletes and edits ------------------------------------------------------------------------ */

/* Adds the channels of the single deletes and edits that are erasures, and that the part has to purge. Their delete
 * records name them. */
static void add_channels_of_records(struct channel_search *search)
{
    const struct purge_part *part = search->part;
    struct store_iter *iter = store_iter_delete_log(search->store, NULL, part->slot, /* channel */ NULL,
                                                    part->before.erasures_through + 1, part->target);
    while (search->is_ok && store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (record->origin.erases)
            add_channel(search, record->channel);
    }
    search->is_ok &= store_iter_done(iter) == OK;
}

/* ---- jobs ------------------------------------------------------------------------------------- */

/* Notes the channel numbers in `list` (each an le64), so that resolve_channel_numbers looks up their names. */
static void queue_channel_numbers(struct channel_search *search, struct bytes list)
{
    for (struct reader numbers = reader_of(list); reader_left(&numbers) > 0;)
        map_put_u64(search->unresolved_numbers, reader_le64(&numbers), search);
}

/* Adds all channels of the slot that match the channel type and the prefix of a job's selection. */
static void add_selected(struct channel_search *search, const struct selection *selection)
{
    struct store_iter *iter =
        store_iter_channels(search->store, NULL, search->part->slot, type_filter_get(selection->channel_type),
                            selection->channel_prefix, (struct channel){0});
    while (search->is_ok && store_iter_next(iter))
        add_channel(search, store_iter_channel(iter));
    search->is_ok &= store_iter_done(iter) == OK;
}

/* Adds the channels that an ended job covers.
 *
 * Names can be personal data. So when a job ends, the users, the channel id and the prefix are withheld from
 * its selection. The job's row then lists the channels by their numbers instead. */
static void add_channels_of_job(struct channel_search *search, const struct row_delete_job *job)
{
    if ((job->selection.withheld & (SELECTION_CHANNEL_ID | SELECTION_CHANNEL_PREFIX)) != 0 || job_has_users(job)) {
        search->is_ok &= job->lists_channels;
        queue_channel_numbers(search, job->channel_numbers);
    } else {
        /* The selection still says which channels are meant. */
        add_selected(search, &job->selection);
    }
}

/* Adds a job's channels to the search if this pass must include them. */
static bool visit_job(void *arg, const struct job_entry *entry)
{
    struct channel_search *search = arg;
    const struct purge_part *part = search->part;
    struct row_delete_job job;
    enum err err =
        store_get_delete_job(search->store, /* snapshot */ NULL, part->slot, entry->log_index, &search->value, &job);
    search->is_ok &= err == OK;
    if (!search->is_ok)
        return false;

    /* The job must have ended within the log indexes that are being purged. */
    bool has_ended_in_part = job.ended_index > part->before.erasures_through && job.ended_index <= part->target;
    if (has_ended_in_part && job_concerns_erasures(&job))
        add_channels_of_job(search, &job);
    return search->is_ok;
}

/* Adds the channels in search->unresolved_numbers. No index leads from a number to a name, so this scans the slot's
 * channels. The search fails if a number is not found. */
static void resolve_channel_numbers(struct channel_search *search)
{
    if (map_count(search->unresolved_numbers) == 0)
        return;

    const int all_types = -1;
    struct store_iter *iter =
        store_iter_channels(search->store, NULL, search->part->slot, all_types, BYTES_NONE, (struct channel){0});
    while (search->is_ok && map_count(search->unresolved_numbers) > 0 && store_iter_next(iter))
        if (map_remove_u64(search->unresolved_numbers, store_iter_channel_row(iter)->number) != NULL)
            add_channel(search, store_iter_channel(iter));
    search->is_ok &= store_iter_done(iter) == OK && map_count(search->unresolved_numbers) == 0;
}

/* Adds the channels of the delete jobs that have ended since the slot's erasures were last purged. */
static void add_channels_of_jobs(struct channel_search *search)
{
    const struct purge_part *part = search->part;
    enum err err = store_visit_jobs(search->store, NULL, part->slot, jobs_changed_after(part->before.erasures_through),
                                    visit_job, search);
    search->is_ok &= err == OK;
    resolve_channel_numbers(search);
}

/* ---- whether the search can have missed a channel --------------------------------------------- */

bool erased_channels_are_complete(struct msg *msg, const struct purge_part *part)
{
    struct msg_slot_state state;
    if (msg_get_slot_state(msg, part->slot, &state, NULL) != OK)
        return false;

    /* The search needs all records of erasures and all rows of jobs above before.erasures_through. But those up to the
     * requested floor (upkeep/delete_log_collection.c) may have been removed. */
    if (state.requested_floor > part->before.erasures_through)
        return false;

    /* The search cannot find a forgotten channel, which has neither a name nor user rows. Its deleted messages may
     * still be in the files, unless all deletes are purged up to the log index at which a channel was last
     * forgotten. */
    return state.forgotten <= part->before.deletes_through;
}

bool erased_channels_find(struct store *store, const struct purge_part *part, uint32_t max, struct erased_channels *ret)
{
    *ret = (struct erased_channels){.names = map_new()};
    arena_init(&ret->arena);

    struct channel_search search = {
        .store = store, .part = part, .max = max, .found = ret, .unresolved_numbers = map_new(), .is_ok = true};
    store_value_init(&search.value);
    add_channels_of_records(&search);
    add_channels_of_jobs(&search);
    store_value_done(&search.value);
    map_free(search.unresolved_numbers, NULL);

    return search.is_ok;
}
