/* SPDX-License-Identifier: Apache-2.0 */
/* The two queries of marks (msg/marks.h): which messages are erased, and a page of all marks. */
#include "msg/marks.h"

#include "msg/apply/state.h"

enum err msg_find_erased(struct msg *msg, const struct msg_erased_query *query, struct arena *arena,
                         struct msg_answer *ret, struct why *why)
{
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    uint8_t *verdicts = arena_zero(arena, query->count);
    struct row_applied applied = {0};
    struct marks_reader reader;

    enum err err = marks_reader_init(&reader, msg->store, snapshot, why);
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
};

static bool add_to_page(void *arg, const struct row_mark *row)
{
    struct marks_page *page = arg;
    page->items[page->count++] = row->mark;
    return page->count < MARKS_PAGE_MAX;
}

enum err msg_list_marks(struct msg *msg, struct hash128 first, struct arena *arena, struct marks *ret, struct why *why)
{
    struct marks_page page = {.items = arena_alloc(arena, MARKS_PAGE_MAX * sizeof(*page.items))};
    enum err err = store_visit_marks(msg->store, /* snapshot */ NULL, first, add_to_page, &page);
    *ret = (struct marks){page.items, page.count};
    return err == OK ? OK : why_set(why, err, "cannot read the marks of erasures");
}
