/* SPDX-License-Identifier: Apache-2.0 */
/* The queries of marks (msg/marks.h): which messages are erased, a page of marks, and the jobs whose marks are void. */
#include "msg/marks.h"

#include "msg/apply/jobs.h"
#include "msg/jobs.h"

enum err msg_find_erased(struct msg *msg, const struct msg_erased_query *query, struct arena *arena,
                         struct msg_answer *ret, struct why *why)
{
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    uint8_t *verdicts = arena_zero(arena, query->count);
    struct row_applied applied = {0};
    struct marks_reader reader;

    enum err err = marks_reader_init(&reader, msg->store, snapshot, why);
    reader.job_hash = query->job_hash;
    if (err == OK && reader.keys_count > 0)
        (void)(store_load_mark_filter(msg->store) == OK); /* without the filter, the lookups read the rows */
    if (err == OK && (err = store_get_applied(msg->store, snapshot, /* slot */ 0, &applied)) != OK)
        why_set(why, err, "cannot read the applied index of slot 0");
    for (uint32_t i = 0; err == OK && reader.keys_count > 0 && i < query->count; i++) {
        enum msg_erased verdict = MSG_NOT_ERASED;
        err = marks_cover(&reader, &query->messages[i], &verdict, why);
        verdicts[i] = (uint8_t)verdict;
    }
    marks_reader_done(&reader);
    store_snapshot_free(msg->store, snapshot);

    ret->applied_index = applied.index;
    ret->erased = bytes_of(verdicts, query->count);
    return err;
}

struct marks_page {
    struct mark *items;
    uint32_t count;
    const struct marks_reader *reader;
    enum err err;
};

/* Void marks do not travel. An import could otherwise void the marks of the cluster that takes it. */
static bool add_unless_void(void *arg, const struct row_mark *row)
{
    struct marks_page *page = arg;
    bool is_void = row->mark.id.high == MARK_VOID;
    if (row->mark.id.high >= MARK_FIRST_HASH && row->mark.id.low != 0)
        page->err = marks_are_void(page->reader, row->mark.id.low, &is_void);
    if (!is_void)
        page->items[page->count++] = row->mark;
    return page->err == OK && page->count < MARKS_PAGE_MAX;
}

enum err msg_list_marks(struct msg *msg, struct hash128 first, struct arena *arena, struct marks *ret, struct why *why)
{
    const struct marks_reader reader = {.store = msg->store};
    struct marks_page page = {.items = arena_alloc(arena, MARKS_PAGE_MAX * sizeof(*page.items)), .reader = &reader};
    enum err err = store_visit_marks(msg->store, /* snapshot */ NULL, first, add_unless_void, &page);
    err = err == OK ? page.err : err;
    *ret = (struct marks){page.items, page.count};
    return err == OK ? OK : why_set(why, err, "cannot read the marks of erasures");
}

/* One entry changes at most WORK_FLOOR_JOBS jobs, and they must be in one page. */
enum { VOIDS_MAX = MARKS_PAGE_MAX - WORK_FLOOR_JOBS };

struct voids {
    struct ranges tags;
    uint32_t count;
    uint64_t last_index;
};

static bool add_void(void *arg, const struct job_entry *entry)
{
    struct voids *voids = arg;
    if (voids->count == MARKS_PAGE_MAX || (voids->count >= VOIDS_MAX && entry->number != voids->last_index))
        return false;
    uint64_t tag = mark_tag_of(entry->id_hash, entry->began_ms);
    ranges_add(&voids->tags, tag, tag); /* sorts them. Tags are odd, so no two are joined */
    voids->count++;
    voids->last_index = entry->number;
    return true;
}

enum err msg_list_voids(struct msg *msg, uint32_t slot, uint64_t *after, struct arena *arena, struct marks *ret)
{
    struct voids voids = {.last_index = *after};
    const struct job_range range = {JOB_INDEX_VOID, JOB_RANGE_AFTER, .number = *after};
    enum err err = store_visit_jobs(msg->store, /* snapshot */ NULL, slot, range, add_void, &voids);

    struct mark *marks = arena_zero(arena, voids.tags.count * sizeof(*marks));
    for (size_t i = 0; i < voids.tags.count; i++)
        marks[i].id = (struct hash128){.high = MARK_VOID, .low = voids.tags.items[i].start};
    *ret = (struct marks){marks, (uint32_t)voids.tags.count};
    *after = voids.last_index;
    ranges_done(&voids.tags);
    return err;
}

struct mark msg_extend_marks(const struct msg_delete_job *job, uint64_t last_ms)
{
    assert(job->began_ms <= last_ms);
    return (struct mark){.id = {.high = MARK_EXTENSION, .low = mark_tag_of(job_id_hash(job->job), job->began_ms)},
                         .times = {job->began_ms, last_ms}};
}

enum err msg_find_latest_time(struct msg *msg, uint32_t slot, const struct msg_selected *found, uint64_t *ret_ms,
                              struct why *why)
{
    *ret_ms = 0;
    for (const struct msg_selected_channel *one = found->channels; one < found->channels + found->channels_count;
         one++) {
        /* The timestamps of a channel never decrease. */
        struct store_iter *iter = store_iter_messages(msg->store, /* snapshot */ NULL, slot, one->channel, 1,
                                                      one->ranges[one->ranges_count - 1].end, /* descending */ true);
        if (store_iter_next(iter))
            *ret_ms = MAX(*ret_ms, store_iter_message(iter)->timestamp_ms);

        enum err err = store_iter_done(iter);
        if (err == ERR_CORRUPT)
            *ret_ms = UINT64_MAX;
        else if (err != OK)
            return why_set(why, err, "cannot read a message of slot %u", slot);
    }
    return OK;
}
