/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the JSON members that several replies about deletes share (delete_reply.h). */
#include "http/messages/delete_reply.h"

#include "text/jwrite.h"

void delete_reply_write_range(struct buf *buf, struct range range)
{
    buf_put_u8(buf, '{');
    jwrite_member_u64(buf, "start_seq", range.start);
    jwrite_member_u64(buf, "end_seq", range.end);
    buf_put_u8(buf, '}');
}

void delete_reply_write_ranges(struct buf *buf, const char *name, const struct range *ranges, uint32_t count)
{
    jwrite_key(buf, name);
    buf_put_u8(buf, '[');
    for (uint32_t i = 0; i < count && !budget_has_refused(buf->budget); i++) {
        jwrite_comma(buf);
        delete_reply_write_range(buf, ranges[i]);
    }
    buf_put_u8(buf, ']');
}

void delete_reply_write_times(struct buf *buf, uint64_t since_ms, uint64_t before_ms)
{
    if (since_ms != 0)
        jwrite_member_u64(buf, "since_timestamp", since_ms);
    if (before_ms != 0 && before_ms != UINT64_MAX)
        jwrite_member_u64(buf, "before_timestamp", before_ms);
}

/* Returns whether a node is known to have applied log_index. Only the leader hears from the other replicas. Any
 * other node knows only about itself and about the node that ran the command. */
static bool has_applied(const struct request *req, const struct node_slot *slot, node_id node, uint64_t log_index)
{
    if (node == req->call.served_by) /* it ran the command */
        return true;
    if (node == node_self(http_node(req->http)))
        return slot->holds && slot->digest_index >= log_index;

    for (uint32_t i = 0; i < slot->replicas_count; i++)
        if (slot->replicas[i].node == node)
            return slot->replicas[i].applied_index >= log_index;
    return false;
}

/* Writes the slot's voters and learners that are known to have applied log_index or, if `applied` is false, the
 * others. */
static void write_nodes(struct request *req, const struct node_slot *slot, uint64_t log_index, bool applied)
{
    struct buf *out = &req->out;
    jwrite_key(out, applied ? "applied_nodes" : "pending_nodes");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < slot->voters_count + slot->learners_count; i++) {
        node_id node = i < slot->voters_count ? slot->voters[i] : slot->learners[i - slot->voters_count];
        if (has_applied(req, slot, node, log_index) != applied)
            continue;
        jwrite_comma(out);
        jwrite_u64(out, node);
    }
    buf_put_u8(out, ']');
}

void delete_reply_write_replicas(struct request *req, uint64_t log_index)
{
    struct node_slot *slot = arena_zero(&req->arena, sizeof(*slot));
    bool has_slot = node_get_slot_without_counts(http_node(req->http), req->slot, slot);
    assert(has_slot);
    (void)has_slot;

    write_nodes(req, slot, log_index, /* applied */ true);
    write_nodes(req, slot, log_index, /* applied */ false);
}

void delete_reply_write_purged(struct buf *buf, bool is_new)
{
    if (is_new)
        jwrite_member_bool(buf, "purged_everywhere", false);
    else
        jwrite_member_null(buf, "purged_everywhere");
}
