/* SPDX-License-Identifier: Apache-2.0 */
/* The in-memory index of delete jobs (job_index.h). Each slot has a map by job id, a map by blocked user, the
 * numbers of jobs of each operator, and a list of the jobs that RAISE_FLOOR must examine. One mutex protects all slots. */
#include "msg/job_index.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/list.h"
#include "base/map.h"

#define NEVER UINT64_MAX

struct job {
    struct list link;       /* in slot_jobs.due, unless the job has ended and still blocks its user */
    struct job *next_block; /* the next older job that blocks the same user */
    uint64_t log_index;
    uint64_t due_floor; /* the lowest floor for which JOBS_DUE selects the job */
    uint64_t ended_ms;  /* the time of the entry at due_floor, if that entry ended the job; otherwise NEVER */
};

struct slot_jobs {
    struct map *by_id;       /* owned, including the jobs; NULL: no job yet */
    struct map *by_user;     /* owned; the newest job that blocks each user; NULL if by_id is NULL */
    struct map *by_operator; /* owned, including its struct job_counts; NULL if by_id is NULL */
    struct list due;
    bool is_complete;
};

struct job_index {
    pthread_mutex_t lock;
    atomic_bool has_blocks;
    uint32_t slot_count;
    struct slot_jobs slots[];
};

static struct slot_jobs *lock(struct job_index *index, uint32_t slot)
{
    assert(slot < index->slot_count);
    int error = pthread_mutex_lock(&index->lock);
    assert(error == 0);
    return &index->slots[slot];
}

static void unlock(struct job_index *index)
{
    int error = pthread_mutex_unlock(&index->lock);
    assert(error == 0);
}

static uint64_t due_floor_of(const struct row_delete_job *row)
{
    return row->state == DELETE_JOB_RUNNING ? 0 : row->blocks ? NEVER : row->changed_index;
}

bool job_filter_has(struct job_filter filter, const struct row_delete_job *row)
{
    switch (filter.kind) {
    case JOBS_WITH_ID:
        return bytes_is_equal(row->job, filter.name);
    case JOBS_BLOCKING:
        return row->blocks && bytes_is_equal(row->selection.from_uid, filter.name);
    case JOBS_DUE:
        return due_floor_of(row) != NEVER && due_floor_of(row) <= filter.floor;
    case JOBS_ALL:
        break;
    }
    return true;
}

struct job_index *job_index_new(uint32_t slot_count)
{
    struct job_index *index = alloc_zero(sizeof(*index) + slot_count * sizeof(*index->slots));
    int error = pthread_mutex_init(&index->lock, NULL);
    assert(error == 0);
    index->slot_count = slot_count;
    for (uint32_t i = 0; i < slot_count; i++)
        list_init(&index->slots[i].due);
    return index;
}

void job_index_free(struct job_index *index)
{
    for (uint32_t i = 0; i < index->slot_count; i++)
        job_index_clear(index, i);
    (void)pthread_mutex_destroy(&index->lock);
    free(index);
}

void job_index_clear(struct job_index *index, uint32_t slot)
{
    struct slot_jobs *jobs = lock(index, slot);
    map_free(jobs->by_id, free);
    map_free(jobs->by_user, NULL);
    map_free(jobs->by_operator, free);
    *jobs = (struct slot_jobs){0};
    list_init(&jobs->due);
    unlock(index);
}

void job_index_complete(struct job_index *index, uint32_t slot)
{
    lock(index, slot)->is_complete = true;
    unlock(index);
}

static void *find(const struct map *map, struct bytes key)
{
    return map == NULL ? NULL : map_find(map, key);
}

static void end_block(struct slot_jobs *jobs, struct bytes from_uid, const struct job *job)
{
    struct job *first = map_remove(jobs->by_user, from_uid), **at = &first;
    while (*at != job)
        at = &(*at)->next_block;
    *at = job->next_block;
    if (first != NULL)
        map_put(jobs->by_user, from_uid, first);
}

/* Adds a row to the counts of its operator (change 1), or subtracts it (change -1). */
static void count_row(struct slot_jobs *jobs, const struct row_delete_job *row, int change)
{
    struct bytes name = row->origin.operator_name;
    if (name.len == 0)
        return;
    struct job_counts *counts = map_find(jobs->by_operator, name);
    if (counts == NULL) {
        counts = alloc_zero(sizeof(*counts));
        map_put(jobs->by_operator, name, counts);
    }
    counts->kept += change;
    counts->running += row->state == DELETE_JOB_RUNNING ? change : 0;
    if (counts->kept == 0)
        free(map_remove(jobs->by_operator, name));
}

void job_index_put(struct job_index *index, uint32_t slot, const struct row_delete_job *old,
                   const struct row_delete_job *row)
{
    struct slot_jobs *jobs = lock(index, slot);
    if (jobs->by_id == NULL) {
        jobs->by_id = map_new();
        jobs->by_user = map_new();
        jobs->by_operator = map_new();
    }
    count_row(jobs, row, 1);
    if (old != NULL)
        count_row(jobs, old, -1);
    struct job *job = map_find(jobs->by_id, row->job);
    if (job == NULL) {
        job = alloc_zero(sizeof(*job));
        job->log_index = row->log_index;
        list_init(&job->link);
        map_put(jobs->by_id, row->job, job);
        if (row->blocks) {
            job->next_block = map_put(jobs->by_user, row->selection.from_uid, job);
            atomic_store(&index->has_blocks, true);
        }
    } else if (old != NULL && old->blocks && !row->blocks && job->log_index == row->log_index) {
        end_block(jobs, old->selection.from_uid, job);
    }
    if (job->log_index == row->log_index) { /* rows from another node or a backup may repeat an id: the first wins */
        job->due_floor = due_floor_of(row);
        job->ended_ms = row->changed_index == row->ended_index ? row->ended_ms : NEVER;
        list_remove(&job->link);
        if (job->due_floor != NEVER)
            list_append(&jobs->due, &job->link);
    }
    unlock(index);
}

void job_index_remove(struct job_index *index, uint32_t slot, const struct row_delete_job *row)
{
    struct slot_jobs *jobs = lock(index, slot);
    struct job *job = map_remove(jobs->by_id, row->job);
    count_row(jobs, row, -1);
    if (job != NULL)
        list_remove(&job->link);
    free(job);
    unlock(index);
}

uint64_t job_index_find(struct job_index *index, uint32_t slot, struct bytes id)
{
    const struct job *job = find(lock(index, slot)->by_id, id);
    uint64_t ret = job == NULL ? 0 : job->log_index;
    unlock(index);
    return ret;
}

struct job_counts job_index_count(struct job_index *index, uint32_t slot, struct bytes operator_name)
{
    const struct job_counts *counts = find(lock(index, slot)->by_operator, operator_name);
    struct job_counts ret = counts == NULL ? (struct job_counts){0} : *counts;
    unlock(index);
    return ret;
}

uint64_t job_index_last_end(struct job_index *index, uint32_t slot, uint64_t before_ms, uint64_t max_index)
{
    uint64_t ret = 0;
    const struct slot_jobs *jobs = lock(index, slot);
    LIST_EACH (item, &jobs->due) {
        const struct job *job = CONTAINER_OF(item, struct job, link);
        if (job->ended_ms < before_ms && job->due_floor <= max_index)
            ret = MAX(ret, job->due_floor);
    }
    unlock(index);
    return ret;
}

bool job_index_has_blocks(const struct job_index *index)
{
    return atomic_load(&index->has_blocks);
}

bool job_index_blocks(struct job_index *index, uint32_t slot, struct bytes from_uid)
{
    if (!job_index_has_blocks(index))
        return false;
    bool ret = find(lock(index, slot)->by_user, from_uid) != NULL;
    unlock(index);
    return ret;
}

struct selected {
    struct arena *arena;
    uint64_t *indexes;
    uint32_t count, capacity;
};

static void add(struct selected *selected, const struct job *job)
{
    if (selected->count == selected->capacity)
        selected->indexes =
            arena_grow(selected->arena, selected->indexes, selected->count, &selected->capacity, sizeof(uint64_t));
    selected->indexes[selected->count++] = job->log_index;
}

static int ascending(const void *a, const void *b)
{
    uint64_t one = *(const uint64_t *)a, other = *(const uint64_t *)b;
    return one < other ? -1 : one > other;
}

uint64_t *job_index_select(struct job_index *index, uint32_t slot, struct job_filter filter, struct arena *arena,
                           uint32_t *ret_count)
{
    struct selected selected = {arena, arena_alloc(arena, sizeof(uint64_t)), 0, 1};
    const struct slot_jobs *jobs = lock(index, slot);
    bool is_known = jobs->is_complete && filter.kind != JOBS_ALL;
    if (is_known && filter.kind == JOBS_DUE) {
        LIST_EACH (item, &jobs->due)
            if (CONTAINER_OF(item, struct job, link)->due_floor <= filter.floor)
                add(&selected, CONTAINER_OF(item, struct job, link));
    } else if (is_known) {
        const struct job *job = find(filter.kind == JOBS_WITH_ID ? jobs->by_id : jobs->by_user, filter.name);
        for (; job != NULL; job = filter.kind == JOBS_WITH_ID ? NULL : job->next_block)
            add(&selected, job);
    }
    unlock(index);
    qsort(selected.indexes, selected.count, sizeof(uint64_t), ascending);
    *ret_count = selected.count;
    return is_known ? selected.indexes : NULL;
}
