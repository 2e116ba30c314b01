/* SPDX-License-Identifier: Apache-2.0 */
/* Searches the slots for one message of each name (unmatched.h). A name leaves the search with its first message, so
 * the cost does not grow with what these users have written. */
#include "http/messages/unmatched.h"

#include <string.h>

#include "base/user_list.h"
#include "http/messages/selection_walk.h"
#include "http/request/slot_scan.h"
#include "sys/clock.h"
#include "text/jwrite.h"

enum { SEARCH_MAX_MS = 5000, ANSWER_MAX_BYTES = 64 * 1024 };

struct name_search {
    struct slot_scan scan;      /* must be the first member */
    struct selection_walk walk; /* its from_uid has the names that are still missing, in `names` */
    uint8_t *names;
    uint64_t until_ms; /* monotonic time */
    bool has_given_up;
    struct selector *selector;
    request_handler *next;
    void *caller_state;
};

static void build_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct name_search *search = (const struct name_search *)scan;
    (void)limit;
    *ret = (struct msg_query){.kind = MSG_QUERY_SELECTED, .slot = slot, .selected = search->walk.query};
    ret->selected.slot = slot;
    if (slot != scan->slot) {
        ret->selected.next = (struct channel){0};
        ret->selected.next_seq = 0;
    }
}

static void remove_name(struct name_search *search, struct bytes found)
{
    struct bytes *missing = &search->walk.query.selection.from_uid;
    if (!selection_has_user(*missing, found))
        return;

    size_t len = 0;
    for (struct bytes rest = *missing, name; selection_next_user(&rest, &name);) {
        if (bytes_is_equal(name, found))
            continue;
        if (len > 0)
            search->names[len++] = SELECTION_SEPARATOR;
        memmove(search->names + len, name.data, name.len);
        len += name.len;
    }
    missing->len = len;
}

static enum err remove_senders(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct name_search *search = (struct name_search *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK) {
        const struct msg_selected *found = &answer.selected;
        for (uint32_t i = 0; i < found->channels_count; i++)
            for (uint64_t k = 0; k < found->channels[i].count; k++)
                remove_name(search, found->channels[i].messages[k].body.from_uid);
        scan->has_more_items = found->more;
        selection_walk_advance(&search->walk, found);
    }
    arena_done(&arena);

    /* A selection without names would match all messages, so the scan must end with the last one. */
    bool has_found_all = search->walk.query.selection.from_uid.len == 0;
    search->has_given_up =
        scan->visits_failed_slots && !has_found_all && (err != OK || clock_mono_ms() >= search->until_ms);
    if (has_found_all || search->has_given_up) {
        scan->items_left = 0;
        scan->has_more_items = true;
        return OK;
    }
    return err;
}

static void end_search(struct request *req)
{
    const struct name_search *search = req->state;
    struct selector *selector = search->selector;
    if (!search->has_given_up)
        selector->unmatched_users =
            user_list_mark_unmatched(selector->selection.from_uid, search->walk.query.selection.from_uid, &req->arena);
    req->state = search->caller_state;
    req->timeout_start_ms = clock_mono_ms();
    search->next(req);
}

void unmatched_find(struct request *req, struct selector *selector, bool may_give_up, request_handler *next)
{
    if (!selector->accounts_for_users) {
        next(req);
        return;
    }

    struct bytes users = selector->selection.from_uid;
    struct name_search *search = arena_alloc(&req->arena, sizeof(*search));
    *search = (struct name_search){
        .scan = {.end_slot = node_slot_count(http_node(req->http)),
                 .consistency = NODE_LINEARIZABLE,
                 .items_left = 1,
                 .build_query = build_query,
                 .visit = remove_senders,
                 .finish = end_search,
                 .visits_failed_slots = may_give_up,
                 .is_unbounded = true},
        .walk.query = {.selection = selector->selection, .wants = MSG_SELECTED_MESSAGES, .max_bytes = ANSWER_MAX_BYTES},
        .names = memcpy(arena_alloc(&req->arena, users.len), users.data, users.len),
        .until_ms = clock_mono_ms() + SEARCH_MAX_MS,
        .selector = selector,
        .next = next,
        .caller_state = req->state};
    search->walk.query.selection.from_uid = bytes_of(search->names, users.len);
    req->state = search;
    slot_scan_start(req);
}

void unmatched_write(const struct selector *selector, struct buf *out)
{
    if (!selector->accounts_for_users)
        return;
    if (selector->unmatched_users.len == 0) {
        jwrite_member_null(out, "unmatched_from_uids");
        return;
    }

    struct bytes users = selector->selection.from_uid, name;
    jwrite_key(out, "unmatched_from_uids");
    buf_put_u8(out, '[');
    for (uint32_t place = 0; selection_next_user(&users, &name); place++) {
        if (user_list_is_unmatched(selector->unmatched_users, place)) {
            jwrite_comma(out);
            jwrite_string(out, name);
        }
    }
    buf_put_u8(out, ']');
}

/* The text has the place of the name in the request, because it can be logged. */
enum err unmatched_check_strays(const struct selector *selector, struct why *why)
{
    struct bytes users = selector->selection.from_uid, name;
    for (uint32_t place = 0; selector->list != NULL && selection_next_user(&users, &name); place++) {
        bool has_matched =
            selector->unmatched_users.len > 0 && !user_list_is_unmatched(selector->unmatched_users, place);
        const char *stray = has_matched ? NULL : user_list_find_stray(name);
        if (stray == NULL)
            continue;

        uint32_t number = 1;
        for (const struct jvalue *item = selector->list->first; !bytes_is_equal(item->string, name); item = item->next)
            number++;
        return why_set(why, ERR_BAD_PARAMETER,
                       "name %u of 'from_uids' %s, and no message of it was found; if it is right, give it as "
                       "'from_uid' in a request of its own",
                       number, stray);
    }
    return OK;
}
