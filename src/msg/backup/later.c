/* SPDX-License-Identifier: Apache-2.0 */
/* Reads from the later backups of a slot what was erased: the delete records of erasures, the jobs and the marks. It
 * also keeps the catalog of the newest one. The sources can come in any order. filter.c draws the conclusions.
 *
 * Only slot 0 has marks, and all slots need them. They can be many, so they go into a store. */
#include "msg/backup/later.h"

#include <stdlib.h>
#include <string.h>

#include "msg/apply/jobs.h"
#include "store/forgotten.h"

enum { MARKS_BATCH_BYTES = 1 << 20 };

struct bytes user_key_of(struct channel channel, struct bytes from_uid, struct user_key *space)
{
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES && from_uid.len <= MESSAGE_FROM_UID_MAX_BYTES);
    space->data[0] = channel.type;
    memcpy(space->data + 1, channel.id.data, channel.id.len);
    space->data[1 + channel.id.len] = '\0'; /* no id has a control character */
    if (from_uid.len > 0)
        memcpy(space->data + 2 + channel.id.len, from_uid.data, from_uid.len);
    return bytes_of(space->data, 2 + channel.id.len + from_uid.len);
}

/* ---- delete records and forgotten names -------------------------------------------------------------- */

struct edit_key {
    uint64_t channel_number, seq;
};

static struct bytes edit_key_of(const struct edit_key *key)
{
    return bytes_of(key, sizeof(*key));
}

uint64_t later_erasing_edit_index(const struct later_slot *slot, uint64_t channel_number, uint64_t seq)
{
    const uint64_t *index = map_find(slot->erasing_edits, edit_key_of(&(struct edit_key){channel_number, seq}));
    return index == NULL ? 0 : *index;
}

static struct channel_history *history_of(struct later_slot *slot, uint64_t number, uint8_t type)
{
    struct channel_history *history = map_find_u64(slot->histories_by_number, number);
    if (history == NULL) {
        history = arena_alloc(&slot->arena, sizeof(*history));
        *history = (struct channel_history){.next = slot->histories, .number = number, .type = type};
        slot->histories = history;
        map_put_u64(slot->histories_by_number, number, history);
    }
    return history;
}

static enum err note_record(struct later_slot *slot, const struct row_delete_record *record, struct why *why)
{
    if (!record->origin.erases && !record->trace.is_last)
        return OK;

    /* A record loses its name before its channel goes. So a name means the channel that has it in this source. */
    const struct listed_channel *named = catalog_find(slot->current->catalog, record->channel);
    if (record->ranges_count == 0 || (record->channel.id.len > 0 && named == NULL))
        return why_set(why, ERR_CORRUPT, "a delete record of slot %u has no channel",
                       slot->current->catalog->scope.slot);
    struct channel_history *history =
        history_of(slot, named != NULL ? named->row.number : record->trace.number, record->channel.type);

    if (record->trace.is_last) {
        history->forget_index = record->log_index;
        history->forgotten_at_seq = record->ranges[0].end;
    }
    if (delete_is_edit(&record->origin)) {
        const struct edit_key key = {history->number, record->ranges[0].start};
        uint64_t *index = arena_alloc(&slot->arena, sizeof(*index));
        *index = MAX(record->log_index, later_erasing_edit_index(slot, key.channel_number, key.seq));
        map_put(slot->erasing_edits, edit_key_of(&key), index);
    } else if (record->origin.erases) {
        ranges_add_all(&history->erased, record->ranges, record->ranges_count);
    }
    return OK;
}

void later_raise_forgotten(struct later_slot *slot, struct channel pseudonym, uint64_t last_seq)
{
    struct forgotten_name *name = map_find(slot->forgotten_by_id, pseudonym.id);
    if (name == NULL) {
        name = arena_alloc(&slot->arena, sizeof(*name));
        *name = (struct forgotten_name){slot->forgotten, {pseudonym.type, arena_copy(&slot->arena, pseudonym.id)}, 0};
        slot->forgotten = name;
        map_put(slot->forgotten_by_id, pseudonym.id, name);
    }
    name->last_seq = MAX(name->last_seq, last_seq);
}

/* ---- jobs -------------------------------------------------------------------------------------------- */

void later_learn_names(struct later_slot *slot, struct later_job *job, const struct selection *selection)
{
    if (job->selection.withheld == 0 || selection->withheld != 0)
        return;
    job->selection = *selection;
    fields_keep(&slot->arena, selection_fields(&job->selection));
}

/* Adds a job of a source whose catalog is whole. */
static void add_job(struct msg_later *later, const struct backup_scope *scope, const struct row_delete_job *row)
{
    struct later_slot *slot = &later->slot;
    struct later_job *job = map_find_u64(slot->jobs_by_index, row->log_index);
    bool is_new = job == NULL;
    if (is_new) {
        job = arena_zero(&slot->arena, sizeof(*job));
        job->next = slot->jobs;
        slot->jobs = job;
        map_put_u64(slot->jobs_by_index, row->log_index, job);
    }
    if (is_new || row->changed_index > job->row.changed_index) {
        job->row = *row;
        job_copy_strings(&slot->arena, &job->row);
    }
    if (is_new)
        job->selection = job->row.selection;
    later_learn_names(slot, job, &row->selection);
    job->source_index = MAX(job->source_index, scope->index);

    if (scope->slot == 0 && row->has_marks)
        map_put(later->marked_jobs, row->job, later);
}

/* ---- marks ------------------------------------------------------------------------------------------- */

static enum err write_marks(struct msg_later *later, struct why *why)
{
    return store_batch_bytes(later->batch) == 0 ? OK : store_write(later->marks, later->batch, /* sync */ false, why);
}

/* A mark only grows, so its newest version has all that the others have. */
static enum err add_mark(struct msg_later *later, const struct row_mark *row, struct why *why)
{
    struct row_mark stored;
    enum err err = store_get_mark(later->marks, /* snapshot */ NULL, row->mark.id, &stored);
    if (err != OK && err != ERR_NOT_FOUND)
        return why_set(why, ERR_DISK_FAILED, "cannot read the marks of erasures: %s", err_sentence(err));
    if (err == ERR_NOT_FOUND || stored.log_index < row->log_index)
        store_put_mark(later->batch, row);
    return store_batch_bytes(later->batch) >= MARKS_BATCH_BYTES ? write_marks(later, why) : OK;
}

struct marks_copy {
    struct msg_later *later;
    enum err err;
    struct why *why;
};

static bool copy_mark(void *arg, const struct row_mark *row)
{
    struct marks_copy *copy = arg;
    copy->err = add_mark(copy->later, row, copy->why);
    return copy->err == OK;
}

enum err msg_later_take_marks(struct msg_later *later, struct store *store, struct why *why)
{
    struct store_iter *iter = store_iter_delete_jobs(store, /* snapshot */ NULL, /* slot */ 0);
    while (store_iter_next(iter))
        if (store_iter_delete_job(iter)->has_marks)
            map_put(later->marked_jobs, store_iter_delete_job(iter)->job, later);
    enum err err = store_iter_done(iter);

    struct marks_copy copy = {.later = later, .why = why};
    if (err == OK)
        err = store_visit_marks(store, /* snapshot */ NULL, (struct hash128){0}, copy_mark, &copy);
    if (err != OK)
        return why_set(why, ERR_DISK_FAILED, "cannot read the restored erasures of slot 0: %s", err_sentence(err));
    return copy.err == OK ? write_marks(later, why) : copy.err;
}

/* ---- sources ----------------------------------------------------------------------------------------- */

static bool is_newest_so_far(const struct later_slot *slot)
{
    return slot->newest == NULL || slot->current->catalog->scope.index > slot->newest->catalog->scope.index;
}

static enum err note_users_row(struct msg_later *later, const struct store_row *row, struct why *why)
{
    struct later_source *source = later->slot.current;
    struct arena *arena = &source->catalog->arena;
    if (row->kind == STORE_USERS_MARK)
        return add_mark(later, &row->mark, why);

    if (row->kind == STORE_USERS_JOB) {
        struct later_job *job = arena_alloc(arena, sizeof(*job));
        *job = (struct later_job){.next = source->jobs, .row = row->delete_job};
        job_copy_strings(arena, &job->row);
        source->jobs = job;
    } else if (row->kind == STORE_USERS_CHANNEL && is_newest_so_far(&later->slot)) {
        struct user_key space;
        uint64_t *log_index = arena_alloc(arena, sizeof(*log_index));
        *log_index = row->user_channel.log_index;
        map_put(source->user_rows, user_key_of(row->channel, row->from_uid, &space), log_index);
    }
    return OK;
}

static enum err note_row(void *arg, const struct backup_row *backup_row, struct why *why)
{
    struct msg_later *later = arg;
    struct later_source *source = later->slot.current;
    const struct store_row *row = &backup_row->decoded;
    if (row->family == STORE_DELETE_LOG)
        return note_record(&later->slot, &row->record, why);
    if (row->family == STORE_USERS)
        return note_users_row(later, row, why);
    if (row->family == STORE_DELETED && channel_is_pseudonym(row->channel))
        later_raise_forgotten(&later->slot, row->channel, MIN(row->deleted.end, MSG_SEQ_MAX));

    if (row->family == STORE_SLOTS && row->slot_key == STORE_SLOT_FLOOR && !floor_decode(row->small, &source->floor))
        return why_set(why, ERR_CORRUPT, "malformed floor of slot %u", row->slot);
    if (row->family == STORE_SLOTS && row->slot_key == STORE_SLOT_NAME_KEY) {
        struct reader reader = reader_of(row->small);
        source->name_key = reader_le64(&reader);
        source->has_name_key = true;
    }
    return OK;
}

static void free_source(struct later_source *source)
{
    if (source == NULL)
        return;
    map_free(source->user_rows, /* free_value */ NULL);
    msg_catalog_free(source->catalog);
    free(source);
}

void msg_later_begin_source(struct msg_later *later, struct backup_scope scope)
{
    assert(later->slot.current == NULL);
    later->slot.current = alloc_zero(sizeof(*later->slot.current));
    later->slot.current->catalog = msg_catalog_new(scope);
    later->slot.current->user_rows = map_new();
}

enum err msg_later_add(struct msg_later *later, struct bytes rows, struct why *why)
{
    return catalog_visit(later->slot.current->catalog, rows, note_row, later, why);
}

/* Adds what only a whole catalog shows, and returns the source that is no longer needed, or NULL. */
static struct later_source *accept_source(struct msg_later *later, struct later_source *source)
{
    struct later_slot *slot = &later->slot;
    const struct backup_scope *scope = &source->catalog->scope;
    for (const struct later_job *job = source->jobs; job != NULL; job = job->next)
        add_job(later, scope, &job->row);
    if (scope->since < scope->index)
        ranges_add(&slot->covered, scope->since + 1, scope->index);
    if (scope->since == 0 || !backup_leaves_out_jobs(scope->since, source->floor))
        slot->all_jobs_index = MAX(slot->all_jobs_index, scope->index);

    if (!is_newest_so_far(slot))
        return source;
    struct later_source *replaced = slot->newest;
    slot->newest = source;
    return replaced;
}

enum err msg_later_end_source(struct msg_later *later, const struct backup_counts *counts, bool *ret_has_catalog,
                              struct why *why)
{
    struct later_source *source = later->slot.current;
    enum err err = counts == NULL ? OK : msg_catalog_end(source->catalog, *counts, why);
    *ret_has_catalog = counts == NULL ? source->catalog->is_complete : err == OK;
    free_source(*ret_has_catalog ? accept_source(later, source) : source);
    later->slot.current = NULL;

    enum err write_err = write_marks(later, why);
    return write_err != OK ? write_err : err;
}

/* ---- slots ------------------------------------------------------------------------------------------- */

static void slot_done(struct later_slot *slot)
{
    free_source(slot->current);
    free_source(slot->newest);
    ranges_done(&slot->covered);
    for (struct channel_history *history = slot->histories; history != NULL; history = history->next)
        ranges_done(&history->erased);
    map_free(slot->histories_by_number, /* free_value */ NULL);
    map_free(slot->erasing_edits, /* free_value */ NULL);
    map_free(slot->jobs_by_index, /* free_value */ NULL);
    map_free(slot->forgotten_by_id, /* free_value */ NULL);
    arena_done(&slot->arena);
}

void msg_later_begin_slot(struct msg_later *later)
{
    slot_done(&later->slot);
    later->slot = (struct later_slot){.histories_by_number = map_new(),
                                      .erasing_edits = map_new(),
                                      .jobs_by_index = map_new(),
                                      .forgotten_by_id = map_new()};
    arena_init(&later->slot.arena);
}

struct msg_later *msg_later_new(struct store *scratch)
{
    struct msg_later *later = alloc_zero(sizeof(*later));
    later->marks = scratch;
    later->batch = store_batch_new(scratch);
    later->marked_jobs = map_new();
    return later;
}

void msg_later_free(struct msg_later *later)
{
    if (later == NULL)
        return;
    slot_done(&later->slot);
    map_free(later->marked_jobs, /* free_value */ NULL);
    store_batch_free(later->batch);
    free(later);
}
