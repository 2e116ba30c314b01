/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the channels that the erasures of a slot cover, so that their purge can skip all other channels.
 *
 * - A delete or an edit with `erase` covers its channel. Its record names it.
 * - A job by user covers the channels in which its users had written, even if it has found no message there.
 * - Any other job covers the channels that it selects.
 *
 * All of this is read from replicated rows, so it holds after a restart and after a delta too. If anything is
 * missing or cannot be read, the channels count as unknown, and the caller purges all deletes of the slot. Thread:
 * any. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "node/erasure/purge_state.h"
#include "store/jobs.h"

struct channel_search {
    struct store *store;
    const struct purge_part *part;
    uint32_t max;
    struct erased_channels *found;
    struct map *numbers;      /* owned; the channels that jobs list by their numbers, and that have no name yet */
    struct store_value value; /* for the row of a job */
    bool is_known;            /* false ends the search */
};

/* ---- the set of channels ---------------------------------------------------------------------- */

/* Returns the channel's key in the map `names`: its type, followed by its id. The key is built in `space`. */
static struct bytes name_of(struct channel channel, uint8_t space[static 1 + CHANNEL_ID_MAX_BYTES])
{
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);
    space[0] = channel.type;
    for (size_t i = 0; i < channel.id.len; i++)
        space[1 + i] = channel.id.data[i];
    return bytes_of(space, 1 + channel.id.len);
}

bool erased_channels_has(const struct erased_channels *channels, struct channel channel)
{
    uint8_t space[1 + CHANNEL_ID_MAX_BYTES];
    return map_find(channels->names, name_of(channel, space)) != NULL;
}

/* Adds the channel, unless it was found before. The search fails if there are more than search->max. */
static void add_channel(struct channel_search *search, struct channel channel)
{
    struct erased_channels *found = search->found;
    uint8_t space[1 + CHANNEL_ID_MAX_BYTES];
    if (map_put(found->names, name_of(channel, space), found) != NULL)
        return;

    found->items = alloc_grow(found->items, found->count, &found->capacity, sizeof(*found->items));
    found->items[found->count++] = (struct channel){channel.type, arena_copy(&found->arena, channel.id)};
    search->is_known &= found->count <= search->max;
}

void erased_channels_done(struct erased_channels *channels)
{
    free(channels->items);
    map_free(channels->names, NULL);
    arena_done(&channels->arena);
}

/* ---- deletes and edits ------------------------------------------------------------------------ */

/* Adds the channels that the delete log names for the erasures of the part. */
static void add_recorded(struct channel_search *search)
{
    const struct purge_part *part = search->part;
    struct store_iter *iter =
        store_iter_delete_log(search->store, NULL, part->slot, NULL, part->before.erased + 1, part->target);
    while (search->is_known && store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (record->origin.erases)
            add_channel(search, record->channel);
    }
    search->is_known &= store_iter_done(iter) == OK;
}

/* ---- jobs ------------------------------------------------------------------------------------- */

/* Notes the channel numbers in `list` (each an le64), for add_numbered. */
static void add_numbers(struct channel_search *search, struct bytes list)
{
    for (struct reader numbers = reader_of(list); reader_left(&numbers) > 0;)
        map_put_u64(search->numbers, reader_le64(&numbers), search);
}

/* Adds the channels of a selection that still has its names. */
static void add_selected(struct channel_search *search, const struct selection *selection)
{
    struct store_iter *iter =
        store_iter_channels(search->store, NULL, search->part->slot, type_filter_get(selection->channel_type),
                            selection->channel_prefix, (struct channel){0});
    while (search->is_known && store_iter_next(iter))
        add_channel(search, store_iter_channel(iter));
    search->is_known &= store_iter_done(iter) == OK;
}

/* Adds the channels that an ended job covers. If the job has lost the names in its selection, its row lists the
 * channels by their numbers instead. */
static void add_channels_of_job(struct channel_search *search, const struct row_delete_job *job)
{
    if (job_has_users(job)) {
        search->is_known &= job->lists_user_channels;
        add_numbers(search, job->user_channels);
    } else if ((job->selection.withheld & (SELECTION_CHANNEL_ID | SELECTION_CHANNEL_PREFIX)) != 0) {
        search->is_known &= job->channels != JOB_CHANNELS_UNKNOWN;
        add_numbers(search, job->channel_numbers);
    } else {
        add_selected(search, &job->selection);
    }
}

/* A visitor for store_visit_jobs: adds the job's channels if the part must purge them. Returns whether to continue. */
static bool visit_job(void *arg, const struct job_entry *entry)
{
    struct channel_search *search = arg;
    const struct purge_part *part = search->part;
    struct row_delete_job job;
    enum err err = store_get_delete_job(search->store, NULL, part->slot, entry->log_index, &search->value, &job);
    search->is_known &= err == OK;
    if (!search->is_known)
        return false;

    bool has_ended_in_part = job.ended_index > part->before.erased && job.ended_index <= part->target;
    if (has_ended_in_part && job_concerns_erasures(&job))
        add_channels_of_job(search, &job);
    return search->is_known;
}

/* Adds the channels in search->numbers. No index leads from a number to a name, so this scans the slot's channels.
 * The search fails if a number is not found. */
static void add_numbered(struct channel_search *search)
{
    if (map_count(search->numbers) == 0)
        return;

    const int all_types = -1;
    struct store_iter *iter =
        store_iter_channels(search->store, NULL, search->part->slot, all_types, BYTES_NONE, (struct channel){0});
    while (search->is_known && map_count(search->numbers) > 0 && store_iter_next(iter))
        if (map_remove_u64(search->numbers, store_iter_channel_row(iter)->number) != NULL)
            add_channel(search, store_iter_channel(iter));
    search->is_known &= store_iter_done(iter) == OK && map_count(search->numbers) == 0;
}

static void add_jobs(struct channel_search *search)
{
    const struct purge_part *part = search->part;
    enum err err =
        store_visit_jobs(search->store, NULL, part->slot, jobs_changed_after(part->before.erased), visit_job, search);
    search->is_known &= err == OK;
    add_numbered(search);
}

/* ---- what hides channels ---------------------------------------------------------------------- */

bool erased_channels_are_complete(struct msg *msg, const struct purge_part *part)
{
    struct msg_slot_state state;
    if (msg_get_slot_state(msg, part->slot, &state, NULL) != OK)
        return false;

    /* The records of erasures and the rows of jobs are removed up to this floor. */
    if (state.requested_floor > part->before.erased)
        return false;

    /* A forgotten channel has neither a name nor rows of users. It may have had messages of an erased person. */
    return state.forgotten <= part->before.index;
}

bool erased_channels_find(struct store *store, const struct purge_part *part, uint32_t max, struct erased_channels *ret)
{
    *ret = (struct erased_channels){.names = map_new()};
    arena_init(&ret->arena);

    struct channel_search search = {store, part, max, ret, .numbers = map_new(), .is_known = true};
    store_value_init(&search.value);
    add_recorded(&search);
    add_jobs(&search);
    store_value_done(&search.value);
    map_free(search.numbers, NULL);

    return search.is_known;
}
