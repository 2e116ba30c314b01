/* SPDX-License-Identifier: Apache-2.0 */
#include "fake_changes.h"

#include "fake_node.h"

static _Atomic uint64_t watched;

void node_watch_read_thread(struct node *node, uint32_t number)
{
    (void)node;
    atomic_fetch_or(&watched, (uint64_t)1 << number);
}

uint64_t fake_node_watched(void)
{
    return atomic_load(&watched);
}

static atomic_bool stalls;
static struct node_call *_Atomic stalled;

void fake_node_stall_command(void)
{
    atomic_store(&stalled, NULL);
    atomic_store(&stalls, true);
}

struct node_call *fake_node_stalled(void)
{
    return atomic_load(&stalled);
}

void fake_node_end_call(struct node_call *call)
{
    if (call->kind == NODE_CALL_COMMAND && atomic_exchange(&stalls, false))
        atomic_store(&stalled, call);
    else
        call->on_done(call, call->arg);
}

uint64_t node_history(const struct node *node)
{
    (void)node;
    return 7;
}

static enum err get_page(fake_ask *ask, struct node *node, struct msg_page_query page, struct arena *arena,
                         struct msg_page *ret, struct why *why)
{
    struct msg_answer answer = {.err = OK};
    enum err err = ask(node, &(struct msg_query){.kind = MSG_QUERY_PAGE, .page = page}, arena, &answer, why);
    *ret = answer.page;
    return err;
}

/* One history. After records were collected, the reader drops the deleted ranges of the whole channel. */
static enum err get_change(fake_ask *ask, struct node *node, const struct msg_changes_query *query,
                           const struct msg_reader *reader, struct arena *arena, struct msg_change *ret,
                           struct why *why)
{
    struct msg_position at = reader->position;
    struct msg_page page, all;
    *ret = (struct msg_change){.err = at.history != 0 && at.history != node_history(node) ? ERR_UNKNOWN_HISTORY : OK};
    if (ret->err != OK)
        return OK;
    struct msg_page_query window = {
        .channel = reader->channel, .from_seq = at.seq + 1, .limit = query->limit, .max_bytes = query->max_bytes};
    enum err err = get_page(ask, node, window, arena, &page, why);
    if (err != OK)
        return err;
    if (at.history == 0)
        at = (struct msg_position){node_history(node), .index = page.applied_index};
    ret->start = ret->next = at;
    ret->is_behind = at.index > page.applied_index;
    const struct msg_deletes_query since = {
        .slot = query->slot, .channel = &reader->channel, .since_index = at.index, .limit = MSG_LIST_MAX};
    struct msg_answer answer = {.err = OK};
    err = ask(node, &(struct msg_query){.kind = MSG_QUERY_DELETES, .deletes = since}, arena, &answer, why);
    struct msg_deletes deletes = answer.deletes;
    if (err != OK || ret->is_behind)
        return err;
    all = page;
    if (deletes.floor > at.index)
        err = get_page(ask, node, (struct msg_page_query){.channel = reader->channel, .limit = MSG_LIST_MAX}, arena,
                       &all, why);
    while (deletes.count > 0 && deletes.records[deletes.count - 1].log_index > page.applied_index)
        deletes.count--;
    struct ranges recorded, deleted;
    ranges_init(&recorded);
    ranges_init(&deleted);
    for (uint32_t i = 0; i < deletes.count; i++)
        for (uint32_t k = 0; k < deletes.records[i].ranges_count; k++)
            ranges_add(query->wants_records ? &recorded : &deleted, deletes.records[i].ranges[k].start,
                       deletes.records[i].ranges[k].end);
    for (uint32_t i = 0; i < all.deleted_count; i++)
        for (uint64_t seq = all.deleted[i].start; seq <= all.deleted[i].end; seq++)
            if (!ranges_has(&recorded, seq))
                ranges_add(&deleted, seq, seq);
    ret->deleted = (const void *)arena_copy(arena, bytes_of(deleted.items, deleted.count * sizeof(struct range))).data;
    ret->deleted_count = (uint32_t)deleted.count;
    ranges_done(&recorded);
    ranges_done(&deleted);
    ret->records = deletes.records;
    ret->records_count = query->wants_records ? deletes.count : 0;
    ret->messages = page.messages;
    ret->messages_count = page.messages_count;
    ret->more = page.more;
    ret->first_seq = page.first_seq;
    ret->last_seq = page.last_seq;
    ret->next.index = page.applied_index;
    ret->next.seq = page.more ? page.next_seq - 1 : MAX(page.last_seq, at.seq);
    ret->is_changed = reader->position.history == 0 || ret->deleted_count + deletes.count + page.messages_count > 0;
    return err;
}

enum err fake_changes(fake_ask *ask, struct node *node, const struct msg_changes_query *query, struct arena *arena,
                      struct msg_changes *ret, struct why *why)
{
    struct msg_change *items = arena_alloc(arena, query->readers_count * sizeof(*items));
    enum err err = OK;
    ret->items = items;
    ret->count = query->readers_count;
    for (uint32_t i = 0; err == OK && i < query->readers_count; i++)
        err = get_change(ask, node, query, &query->readers[i], arena, &items[i], why);
    return err;
}

bool node_get_slot_without_counts(struct node *node, uint32_t slot, struct node_slot *ret)
{
    return node_try_get_slot(node, slot, ret);
}
