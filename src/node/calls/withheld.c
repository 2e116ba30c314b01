/* SPDX-License-Identifier: Apache-2.0 */
/* A slot that a damaged row has stopped still answers local reads, so that its data can be rescued. Its log can have
 * deletes and edits that were acknowledged, and that it cannot apply again. Their messages are removed from answers.
 * Until the rest of the log has been searched for them, reads of the slot are refused. */
#include <stdatomic.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "node/calls/state.h"
#include "wire/command.h"

/* Each entry is one read, for which the loop waits. After this time it leaves the others to its next turn. */
enum { LOAD_US = 100000 };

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

static void add_entry(struct calls *calls, const struct raftlog_entry *entry, struct arena *arena)
{
    struct command command;
    uint8_t kind = entry->kind == RAFT_ENTRY_DATA ? command_kind_of(entry->payload) : 0;
    if ((kind != COMMAND_DELETE && kind != COMMAND_EDIT) ||
        command_decode(entry->payload, arena, &command, NULL) != OK) /* then it deletes nothing */
        return;
    if (kind == COMMAND_DELETE)
        add_delete(calls, &command.delete_);
    else
        add_delete(calls, &(struct command_delete){command.edit.channel, .ranges_count = 1,
                                                   .ranges = &(struct range){command.edit.seq, command.edit.seq}});
}

void withheld_load(struct group *group)
{
    struct node *node = group->node;
    group->calls->withheld_next = group->applied + 1;
    group->calls->withheld_last = store_log_end(node->store, group->slot);
    atomic_store(&group->calls->is_withholding_all, true);
    node->calls->is_loading_withheld = true;
}

/* Returns false if entries are left. Each call reads at least one. */
static bool load_until(struct group *group, uint64_t end_us)
{
    struct node *node = group->node;
    struct group_calls *calls = group->calls;
    struct store_value value;
    struct arena arena;
    /* In its next states the replica is not read until an install has replaced its rows and its log. */
    raft_index last = group->state == REPLICA_HALTED ? calls->withheld_last : 0;
    enum err err = OK;
    store_value_init(&value);
    arena_init(&arena);
    for (bool is_late = false; err == OK && !is_late && calls->withheld_next <= last;) {
        struct raftlog_entry entry;
        err = store_get_entry(node->store, group->slot, calls->withheld_next, &value, &entry);
        if (err == OK) {
            add_entry(node->calls, &entry, &arena);
            calls->withheld_next++;
        }
        arena_clear(&arena);
        is_late = node_now_us(node) >= end_us;
    }
    arena_done(&arena);
    store_value_done(&value);
    if (err == ERR_NOT_FOUND && calls->withheld_next > store_log_end(node->store, group->slot))
        return true; /* another voter has come, and has replaced the end of the log */
    if (err != OK)
        node_fail(node, err, "cannot read the deletes in the log of a stopped slot");
    return calls->withheld_next > last;
}

void withheld_turn(struct node *node)
{
    if (!node->calls->is_loading_withheld)
        return;
    uint64_t end_us = node_now_us(node) + LOAD_US;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        if (!atomic_load(&group->calls->is_withholding_all))
            continue;
        if (node_now_us(node) >= end_us || !load_until(group, end_us)) {
            node->world.wake(node->world.arg);
            return;
        }
        atomic_store(&group->calls->is_withholding_all, false);
    }
    node->calls->is_loading_withheld = false;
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
    } else if (query->kind == MSG_QUERY_MESSAGE) {
        const struct ranges *ranges = ranges_of(calls, query->channel, false);
        if (ranges != NULL && ranges_has(ranges, answer->message.seq)) {
            *answer = (struct msg_answer){.err = ERR_SEQ_DELETED,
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
