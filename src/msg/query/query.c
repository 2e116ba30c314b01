/* SPDX-License-Identifier: Apache-2.0 */
/* msg_ask, which passes a struct msg_query to the function for its kind, and msg_visit_changed. */
#include "msg/apply/state.h"
#include "msg/jobs.h"

/* The callback of the caller of msg_visit_changed. */
struct change_listener {
    msg_on_changed *on_changed;
    void *arg;
};

static bool report_change(void *arg, const struct recent_change *change)
{
    const struct change_listener *listener = arg;
    listener->on_changed(listener->arg, change->hash, change->index);
    return true;
}

bool msg_visit_changed(struct msg *msg, uint32_t slot, uint64_t after, uint64_t through, msg_on_changed *on_changed,
                       void *arg)
{
    return recent_visit(msg->recent, slot, after, through, report_change, &(struct change_listener){on_changed, arg});
}

/* Answers the kinds of queries that return a page of messages. */
static enum err ask_for_page(struct msg *msg, const struct msg_query *query, struct arena *arena,
                             struct msg_answer *ret, struct why *why)
{
    enum err err;
    if (query->kind == MSG_QUERY_PAGE)
        err = msg_get_page(msg, &query->page, arena, &ret->page, why);
    else if (query->kind == MSG_QUERY_SEQS)
        err = msg_get_seqs(msg, query, arena, &ret->page, why);
    else
        err = msg_find_client_msg_no(msg, query, arena, &ret->page, why);
    ret->applied_index = ret->page.applied_index;
    return err;
}

/* Calls the function for the query's kind, which fills its own member of *ret. If that member has an applied index,
 * also copies it to ret->applied_index. */
static enum err dispatch_query(struct msg *msg, const struct msg_query *query, struct arena *arena,
                               struct msg_answer *ret, struct why *why)
{
    enum err err;
    switch ((enum msg_query_kind)query->kind) {
    case MSG_QUERY_PAGE:
    case MSG_QUERY_SEQS:
    case MSG_QUERY_CLIENT_MSG_NO:
        return ask_for_page(msg, query, arena, ret, why);
    case MSG_QUERY_MESSAGE:
        return msg_get_message(msg, query->channel, /* seq */ query->number, query->hiding, arena, &ret->message,
                               &ret->delete_index, &ret->applied_index, why);
    case MSG_QUERY_CHANNEL:
        err = msg_get_channel(msg, query->channel, query->hiding, arena, &ret->channel, why);
        if (err == ERR_CORRUPT && query->channels.accepts_damaged)
            err = msg_get_damaged_channel(msg, query->channel, query->hiding, arena, &ret->channel, why);
        ret->applied_index = ret->channel.applied_index;
        return err;
    case MSG_QUERY_CHANNELS:
        return msg_list_channels(msg, &query->channels, arena, &ret->channels, why);
    case MSG_QUERY_DELETES:
        err = msg_list_deletes(msg, &query->deletes, arena, &ret->deletes, why);
        ret->applied_index = ret->deletes.applied_index;
        return err;
    case MSG_QUERY_DELETE:
        err = msg_get_delete(msg, query->slot, /* log_index */ query->number, arena, &ret->record, why);
        if (err != OK)
            return err;
        return msg_get_proof(msg, query->slot, query->number, purge_scope_of(ret->record.origin.erases), &ret->proof,
                             why);
    case MSG_QUERY_PREVIEW:
        return msg_preview_delete(msg, &query->preview, arena, &ret->preview, &ret->applied_index, why);
    case MSG_QUERY_SELECTED:
        err = msg_get_selected(msg, &query->selected, arena, &ret->selected, why);
        ret->applied_index = ret->selected.applied_index;
        return err;
    case MSG_QUERY_DELETE_JOBS:
        err = msg_list_delete_jobs(msg, &query->jobs, arena, &ret->delete_jobs, why);
        ret->applied_index = ret->delete_jobs.applied_index;
        return err;
    case MSG_QUERY_BLOCKS:
        return msg_list_blocks(msg, query->slot, /* after */ query->from_uid, /* limit */ query->number, arena,
                               &ret->blocks, why);
    case MSG_QUERY_CONSUMERS:
        return msg_list_consumers(msg, arena, &ret->consumers, why);
    case MSG_QUERY_ERASED:
    case MSG_QUERY_ERASED_BY_JOB:
        return msg_find_erased(msg, &query->erased, arena, ret, why);
    case MSG_QUERY_MARKS:
        return msg_list_marks(msg, query->first_mark, arena, &ret->marks, why);
    case MSG_QUERY_LAGS:
        err = msg_find_lags(msg, query->slot, &query->lags, arena, &ret->lags, why);
        ret->applied_index = ret->lags.applied_index;
        return err;
    case MSG_QUERY_RULES:
        return msg_get_rules(msg, query->slot, &query->rules, arena, &ret->rules, why);
    case MSG_QUERY_FEED:
        err = msg_get_feed(msg, &query->feed, arena, &ret->feed, why);
        ret->applied_index = ret->feed.applied_index;
        return err;
    case MSG_QUERY_CHANGES:
        err = msg_get_changes(msg, &query->changes, arena, &ret->changes, why);
        ret->applied_index = ret->changes.applied_index;
        return err;
    case MSG_QUERY_PLACES:
        return msg_find_places(msg, query, arena, &ret->places, why);
    case MSG_QUERY_SEARCH:
        return msg_search(msg, query, arena, &ret->search, why);
    case MSG_QUERY_KINDS:
        break;
    }
    return why_set(why, ERR_NOT_SUPPORTED, "unknown kind of query: %u", query->kind);
}

/* Returns the query with its `hiding` in the member for its kind too. */
static struct msg_query with_hiding(struct msg_query query)
{
    if (query.kind == MSG_QUERY_PAGE)
        query.page.hiding = query.hiding;
    else if (query.kind == MSG_QUERY_CHANNELS)
        query.channels.hiding = query.hiding;
    else if (query.kind == MSG_QUERY_PREVIEW)
        query.preview.hiding = query.hiding;
    else if (query.kind == MSG_QUERY_SELECTED)
        query.selected.hiding = query.hiding;
    else if (query.kind == MSG_QUERY_CHANGES)
        query.changes.hiding = query.hiding;
    else if (query.kind == MSG_QUERY_FEED)
        query.feed.hiding = query.hiding;
    return query;
}

enum err msg_ask(struct msg *msg, const struct msg_query *query, struct arena *arena, struct msg_answer *ret,
                 struct why *why)
{
    /* The text of an error goes into the answer too, and the caller's `why` may be NULL. */
    struct why local_why = {.err = OK};
    const struct msg_query whole = with_hiding(*query);
    *ret = (struct msg_answer){.err = OK};
    if (!budget_has_refused(arena->budget))
        ret->err = dispatch_query(msg, &whole, arena, ret, &local_why);
    if (ret->err == OK && budget_has_refused(arena->budget))
        *ret = (struct msg_answer){.err = budget_check(arena->budget, &local_why)}; /* the answer may be incomplete */
    if (ret->err == OK)
        return OK;

    const char *text = local_why.text[0] != '\0' ? local_why.text : err_sentence(ret->err);
    ret->text = arena_copy(arena, bytes_of_string(text));
    return why_set(why, ret->err, "%s", text);
}
