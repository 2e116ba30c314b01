/* SPDX-License-Identifier: Apache-2.0 */
/* Updates the node's histograms, and the counters of appended and deleted messages. stats.c reads them for /metrics. */
#include "node/state/node_state.h"
#include "wire/command.h"

void stat_observe(struct stat_histogram *histogram, uint64_t us)
{
    unsigned bucket = 0;
    while (bucket < NODE_HISTOGRAM_BUCKETS - 1 && us > (16ull << bucket))
        bucket++;

    atomic_fetch_add_explicit(&histogram->buckets[bucket], 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&histogram->count, 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&histogram->sum_us, us, memory_order_relaxed);
}

void node_count_traffic(struct node *node, uint64_t sent_bytes, uint64_t received_bytes)
{
    if (sent_bytes > 0)
        STAT_ADD(node, client_sent_bytes, sent_bytes);
    if (received_bytes > 0)
        STAT_ADD(node, client_received_bytes, received_bytes);
}

struct stats_usage stats_get_usage(struct node *node)
{
    struct node_link_stats links;
    node->world.link_stats(node->world.arg, &links);
    struct stats_usage ret = {.sent_bytes = links.sent_bytes + atomic_load(&node->stats.client_sent_bytes),
                              .received_bytes = links.received_bytes + atomic_load(&node->stats.client_received_bytes)};
    node->world.get_usage(node->world.arg, &ret.cpu_us, &ret.disk_bytes);
    return ret;
}

void stats_appends(struct node *node, const struct msg_result *result)
{
    for (uint32_t i = 0; i < result->appends_count; i++) {
        const struct msg_append_result *append = &result->appends[i];
        if (append->err != OK)
            continue;
        if (append->duplicate)
            STAT_ADD(node, duplicates_total, 1);
        else
            STAT_ADD(node, appended_messages_total, 1);
    }
}

void stats_deletes(struct node *node, const struct msg_result *result)
{
    /* Count only commands that have left a record in the delete log (`logged`). An edit has such a record too, but
     * does not count as a delete. */
    const struct msg_delete_result *deleted = &result->deleted;
    if (!deleted->logged || result->kind == COMMAND_EDIT || result->kind == COMMAND_CLOSE)
        return;

    /* A delete counts as a range if it covers more than one message, including those that were already deleted. */
    bool is_range = deleted->deleted_count + deleted->already_deleted > 1;
    STAT_ADD(node, deletes_total, 1);
    STAT_ADD(node, range_deletes_total, is_range);
    STAT_ADD(node, deleted_messages_total, deleted->deleted_count);
}
