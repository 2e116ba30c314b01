/* SPDX-License-Identifier: Apache-2.0 */
/* A slot that a damaged row has stopped still answers local reads, so that its data can be rescued. Its log can have
 * deletes and edits that were acknowledged, and that it cannot apply again. Their messages are removed from answers. */
#include <stdatomic.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "node/calls/state.h"
#include "wire/command.h"

/* The ranges of the channel, or NULL. The caller holds the lock. */
static struct ranges *ranges_of(struct calls *calls, struct channel channel, bool creates)
{
    struct buf key = BUF_INIT;
    buf_put_u8(&key, channel.type);
    buf_append_bytes(&key, channel.id);
    struct ranges *ranges = map_find(calls->withheld, buf_bytes(&key));
    if (ranges == NULL && creates) {
        ranges = alloc(sizeof(*ranges));
        ranges_init(ranges);
        (void)map_put(calls->withheld, buf_bytes(&key), ranges);
    }
    buf_done(&key);
    return ranges;
}

static void add_delete(struct calls *calls, const struct command_delete *delete_)
{
    mutex_lock(&calls->withheld_lock);
    struct ranges *ranges = ranges_of(calls, delete_->channel, true);
    for (uint32_t i = 0; i < delete_->ranges_count; i++)
        ranges_add(ranges, delete_->ranges[i].start, delete_->ranges[i].end);
    atomic_store(&calls->has_withheld, true);
    mutex_unlock(&calls->withheld_lock);
}

void withheld_load(struct group *group)
{
    struct node *node = group->node;
    struct store_value value;
    struct arena arena;
    uint64_t end = store_log_end(node->store, group->slot);
    enum err err = OK;
    store_value_init(&value);
    arena_init(&arena);
    for (uint64_t i = group->applied + 1; err == OK && i <= end; i++) {
        struct raftlog_entry entry;
        struct command command;
        err = store_get_entry(node->store, group->slot, i, &value, &entry);
        uint8_t kind = err == OK && entry.kind == RAFT_ENTRY_DATA ? command_kind_of(entry.payload) : 0;
        arena_clear(&arena);
        if ((kind != COMMAND_DELETE && kind != COMMAND_EDIT) ||
            command_decode(entry.payload, &arena, &command, NULL) != OK) /* then it deletes nothing */
            continue;
        if (kind == COMMAND_DELETE)
            add_delete(node->calls, &command.delete_);
        else
            add_delete(node->calls,
                       &(struct command_delete){command.edit.channel, .ranges_count = 1,
                                                .ranges = &(struct range){command.edit.seq, command.edit.seq}});
    }
    arena_done(&arena);
    store_value_done(&value);
    if (err != OK)
        node_fail(node, err, "cannot read the deletes in the log of a stopped slot");
}

/* Returns the messages that are not withheld, and adds the seqs of the others to `removed`. */
static const struct msg_message *filter(const struct ranges *ranges, const struct msg_message *messages,
                                        uint64_t *count, struct ranges *removed, struct arena *arena)
{
    struct msg_message *kept = arena_alloc(arena, *count * sizeof(*kept));
    uint64_t all = *count;
    *count = 0;
    for (uint64_t i = 0; i < all; i++)
        if (ranges != NULL && ranges_has(ranges, messages[i].seq))
            ranges_add(removed, messages[i].seq, messages[i].seq);
        else
            kept[(*count)++] = messages[i];
    return kept;
}

static void filter_page(const struct ranges *ranges, struct msg_page *page, struct ranges *removed, struct arena *arena)
{
    uint64_t count = page->messages_count;
    page->messages = filter(ranges, page->messages, &count, removed, arena);
    page->messages_count = (uint32_t)count;
    for (uint32_t i = 0; i < page->deleted_count; i++)
        ranges_add(removed, page->deleted[i].start, page->deleted[i].end);
    struct range *deleted = arena_alloc(arena, removed->count * sizeof(*deleted));
    for (size_t i = 0; i < removed->count; i++)
        deleted[i] = removed->items[i];
    page->deleted = deleted;
    page->deleted_count = (uint32_t)removed->count;
}

static void filter_user(struct calls *calls, struct msg_user *user, struct ranges *removed, struct arena *arena)
{
    struct msg_user_channel *kept = arena_alloc(arena, user->channels_count * sizeof(*kept));
    uint32_t count = 0;
    for (uint32_t i = 0; i < user->channels_count; i++) {
        struct msg_user_channel channel = user->channels[i];
        if (channel.messages != NULL) {
            channel.messages =
                filter(ranges_of(calls, channel.channel, false), channel.messages, &channel.count, removed, arena);
        }
        if (channel.count > 0)
            kept[count++] = channel;
    }
    user->channels = kept;
    user->channels_count = count;
}

/* The reader gets the delete when it is applied. */
static void filter_changes(struct calls *calls, const struct msg_changes_query *query, struct msg_changes *changes,
                           struct ranges *removed, struct arena *arena)
{
    struct msg_change *kept = arena_alloc(arena, changes->count * sizeof(*kept));
    for (uint32_t i = 0; i < changes->count; i++) {
        uint64_t count = changes->items[i].messages_count;
        kept[i] = changes->items[i];
        kept[i].messages =
            filter(ranges_of(calls, query->readers[i].channel, false), kept[i].messages, &count, removed, arena);
        kept[i].messages_count = (uint32_t)count;
        count = kept[i].edited_count;
        kept[i].edited =
            filter(ranges_of(calls, query->readers[i].channel, false), kept[i].edited, &count, removed, arena);
        kept[i].edited_count = (uint32_t)count;
    }
    changes->items = kept;
}

void withheld_filter(struct node *node, const struct msg_query *query, struct arena *arena, struct msg_answer *answer)
{
    struct calls *calls = node->calls;
    struct ranges removed;
    if (!atomic_load(&calls->has_withheld) || answer->err != OK)
        return;
    ranges_init(&removed);
    mutex_lock(&calls->withheld_lock);
    if (query->kind == MSG_QUERY_PAGE) {
        filter_page(ranges_of(calls, query->page.channel, false), &answer->page, &removed, arena);
    } else if (query->kind == MSG_QUERY_SEQS || query->kind == MSG_QUERY_CLIENT_MSG_NO) {
        filter_page(ranges_of(calls, query->channel, false), &answer->page, &removed, arena);
    } else if (query->kind == MSG_QUERY_CHANGES) {
        filter_changes(calls, &query->changes, &answer->changes, &removed, arena);
    } else if (query->kind == MSG_QUERY_USER) {
        filter_user(calls, &answer->user, &removed, arena);
    } else if (query->kind == MSG_QUERY_MESSAGE || query->kind == MSG_QUERY_MESSAGE_ID) {
        const struct ranges *ranges = ranges_of(calls, query->channel, false);
        if (ranges != NULL && ranges_has(ranges, answer->message.seq)) {
            *answer = (struct msg_answer){.err = query->kind == MSG_QUERY_MESSAGE ? ERR_SEQ_DELETED : ERR_NOT_FOUND,
                                          .text = bytes_of_string("the message was deleted"),
                                          .applied_index = answer->applied_index};
        }
    }
    mutex_unlock(&calls->withheld_lock);
    ranges_done(&removed);
}

static void free_ranges(void *ranges)
{
    ranges_done(ranges);
    free(ranges);
}

void withheld_free(struct calls *calls)
{
    map_free(calls->withheld, free_ranges);
    mutex_done(&calls->withheld_lock);
}
