/* SPDX-License-Identifier: Apache-2.0 */
/* The routes that list blocked users and unblock a user. A user becomes blocked when a request to delete that user's
 * messages has the option `block` (selected.c).
 *
 * Each slot has its own blocked users, so the list merges the users of all slots. */
#include <stdlib.h>

#include "http/messages/handlers.h"
#include "http/request/reply.h"
#include "http/request/slot_commands.h"
#include "http/request/slot_scan.h"
#include "text/jwrite.h"

/* A page of the users that any slot blocks. */
struct blocked_users {
    struct slot_scan scan; /* must be the first member */
    struct bytes after;    /* the page begins after this name */
    struct bytes *users;   /* in the arena; ascending. Has room for two pages */
    uint32_t count, limit;
    bool has_next_page;
};

static uint64_t blocks_scope(void)
{
    return cursor_scope("blocks", (struct channel){0}, BYTES_NONE);
}

/* Builds the query for a whole page of one slot's blocked users. The scan's limit is ignored, because any slot may have
 * the users that sort first. */
static void ask_blocks(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct blocked_users *page = (const struct blocked_users *)scan;
    (void)limit;
    *ret = (struct msg_query){.kind = MSG_QUERY_BLOCKS, .slot = slot, .from_uid = page->after, .number = page->limit};
}

static int compare_names(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Merges the blocked users that one slot has returned into the page. The page keeps the first page->limit names of all
 * slots so far, sorted and without duplicates. */
static void add_users(struct request *req, struct blocked_users *page, const struct msg_blocks *found)
{
    /* Append the names that the page lacks, and sort again. */
    uint32_t sorted_count = page->count;
    for (uint32_t i = 0; i < MIN(found->count, page->limit); i++)
        if (bsearch(&found->users[i], page->users, sorted_count, sizeof(*page->users), compare_names) == NULL)
            page->users[page->count++] = arena_copy(&req->arena, found->users[i]);
    if (page->count > sorted_count)
        qsort(page->users, page->count, sizeof(*page->users), compare_names);

    /* Another page follows if the slot has more names than it has returned, or if names are cut off here. */
    bool slot_has_more = found->more && page->count > 0; /* an empty page has no name for a cursor */
    if (slot_has_more || page->count > page->limit)
        page->has_next_page = true;
    page->count = MIN(page->count, page->limit);
}

/* Merges the blocked users of scan->slot into the page. */
static enum err merge_slot_blocks(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK)
        add_users(req, (struct blocked_users *)scan, &answer.blocks);
    arena_done(&arena);
    return err;
}

/* Replies with the page when all slots were read. Its cursor has the name of the last user. */
static void reply_blocks(struct request *req)
{
    struct blocked_users *page = req->state;
    struct cursor next = {.scope = blocks_scope()};

    buf_append_string(&req->out, "{\"blocks\":[");
    for (uint32_t i = 0; i < page->count; i++) {
        buf_append_string(&req->out, i == 0 ? "{" : ",{");
        jwrite_member_string(&req->out, "from_uid", page->users[i]);
        buf_put_u8(&req->out, '}');
        next.name = page->users[i];
    }
    buf_put_u8(&req->out, ']');

    page->scan.has_more_items = page->has_next_page; /* the cursor is sent only if this is set */
    slot_scan_reply(req, &page->scan, &next);
}

/* Reads the parameters `limit` and `cursor` of a request for a page of blocked users. The cursor has the name of the
 * last user on the previous page. */
static enum err read_page_parameters(struct request *req, struct blocked_users *page, struct why *why)
{
    struct bytes text;
    struct cursor cursor = {0};
    uint64_t limit = HTTP_LIST_DEFAULT_ITEMS;
    enum err err = query_number(&req->query, "limit", 1, HTTP_LIST_MAX_ITEMS, &limit, why);
    if (err == OK && query_find(&req->query, "cursor", &text))
        err = cursor_parse(text, blocks_scope(), &req->arena, &cursor, why);
    if (err == OK && cursor.name.len > MESSAGE_FROM_UID_MAX_BYTES)
        err = why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");

    page->after = cursor.name;
    page->limit = (uint32_t)MIN(limit, (uint64_t)MSG_BLOCKS_PAGE_MAX); /* the most names a slot returns at once */
    return err;
}

/* Handles GET /v1/blocks: lists one page of the blocked users, sorted by name. */
void blocks_run(struct request *req)
{
    struct why why = {.err = OK};
    struct blocked_users *page = req->state = arena_zero(&req->arena, sizeof(*page));
    enum err err = read_page_parameters(req, page, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* Make room for two pages: add_users first appends a slot's users, and only then drops those that do not fit. */
    page->users = arena_alloc(&req->arena, 2 * page->limit * sizeof(*page->users));

    page->scan = (struct slot_scan){.end_slot = node_slot_count(http_node(req->http)),
                                    .consistency = NODE_LINEARIZABLE,
                                    .items_left = 1,
                                    .build_query = ask_blocks,
                                    .visit = merge_slot_blocks,
                                    .finish = reply_blocks};
    slot_scan_start(req);
}

/* Replies when all slots have removed the block. */
static void reply_unblocked(struct request *req)
{
    buf_put_u8(&req->out, '{');
    jwrite_member_string(&req->out, "from_uid", req->name);
    jwrite_member_bool(&req->out, "blocked", false);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* Handles DELETE /v1/blocks/{from_uid}: tells every slot to remove its block of that user. This starts no job. The
 * command has the kind COMMAND_DELETE_JOB only because delete jobs are what sets blocks. */
void user_unblock_run(struct request *req)
{
    struct command *command = arena_zero(&req->arena, sizeof(*command));
    command->kind = COMMAND_DELETE_JOB;
    command->delete_job.step = DELETE_JOB_UNBLOCK;
    command->delete_job.selection.from_uid = req->name;
    slot_commands_send(req, command, /* first_slot */ 0, reply_unblocked);
}
