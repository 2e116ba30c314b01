/* SPDX-License-Identifier: Apache-2.0 */
/* Makes a read wait until this node's replica is as up to date as the client demands. This wait is a READ call. The
 * call reads nothing itself: after it ends, the caller reads the store on its own thread.
 *
 * A linearizable read asks the Raft core for a read index (rule R16 in src/raft/README.md). All reads of a group in one
 * turn share that index, and one round of heartbeats confirms it. The read then waits until this node has applied both
 * the read index and min_index.
 *
 * A replica is *current* if this process knows that it had applied all committed entries a short time ago. A local read
 * of a current replica waits only for min_index. On any other replica it is carried out like a linearizable read,
 * because that replica may have missed a delete. */
#include "node/calls/state.h"
#include "node/disk/space.h"

/* How long a replica stays current without news from a leader: the longer of these two. An election takes less. */
enum { CURRENT_MS = 5000, CURRENT_TICKS = 50 };

void read_publish_current(struct node *node)
{
    uint64_t tick_ms = node->options.tick_ms;
    uint64_t limit_ms = MAX(CURRENT_MS, CURRENT_TICKS * tick_ms);

    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        struct raft_status status;
        raft_status(group->raft, &status);

        if (status.stale_ticks >= limit_ms / tick_ms)
            continue;

        /* For example, with a limit of 5 s, a replica that was up to date 2 s ago stays current for 3 s more. */
        uint64_t remaining_ms = limit_ms - status.stale_ticks * tick_ms;

        /* A replica also grows stale while the machine is suspended, but now_ms stands still then. So current_until_ms
         * uses the time since boot, which includes suspensions. */
        uint64_t boot_now_ms = node->now_ms + node->suspended_ms;
        atomic_store(&group->current_until_ms, boot_now_ms + remaining_ms);
    }
}

bool node_is_current(struct node *node, uint32_t slot)
{
    return node->world.boot_ms(node->world.arg) < atomic_load(&node_group(node, slot)->current_until_ms);
}

static bool may_serve(const struct group *group, const struct node_call *call)
{
    return replica_may(group, call->read.queries_count == 1 ? query_needed_right(call->read.queries) : REPLICA_READ);
}

/* Ends the read successfully, or sends it to another member if the replica has become unreadable while it waited. */
static void finish_or_forward(struct group *group, struct node_call *call)
{
    if (!may_serve(group, call))
        query_forward_or_refuse(group, call);
    else
        waiter_finish(group->node, call, OK, NULL);
}

/* Returns whether the read need not wait any longer: its log index is applied. */
static bool is_satisfied(const struct group *group, const struct node_call *call)
{
    return call->priv.index <= group->applied;
}

/* Makes the read wait until call->priv.index is applied. Ends it at once if that index is applied already. */
static void wait_until_call_index_applied(struct group *group, struct node_call *call)
{
    assert(call->kind == NODE_CALL_READ);

    if (!may_serve(group, call) || is_satisfied(group, call)) {
        finish_or_forward(group, call);
        return;
    }

    waiter_set_stage(group->node, call, WAITER_APPLYING);
    waiter_insert_sorted(&group->calls->reads_waiting, call);
}

/* For a read that does not ask for a read index: reports to the caller how far the rows may be out of date. */
static void report_staleness(const struct group *group, struct node_call *call)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    call->read.staleness_ms =
        status.stale_ticks == UINT64_MAX ? NODE_UNKNOWN : status.stale_ticks * group->node->options.tick_ms;
}

/* Makes the read wait for a read index. read_request_indexes requests it later in this turn. */
static void wait_for_read_index(struct group *group, struct node_call *call)
{
    call->read.staleness_ms = 0;
    list_append(&group->calls->reads_new, &call->priv.link);

    if (list_is_empty(&group->calls->new_reads_link))
        list_append(&group->node->calls->groups_with_new_reads, &group->calls->new_reads_link);
}

static void read_local(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);

    /* The read is not forwarded, because NODE_LOCAL demands an answer from this node. */
    if (status.amnesia || status.installing || status.quarantined) {
        query_forward_or_refuse(group, call);
        return;
    }

    report_staleness(group, call);
    if (call->read.max_staleness_ms != 0 && call->read.staleness_ms > call->read.max_staleness_ms) {
        waiter_finish(node, call, ERR_TOO_STALE, "this node's replica may be older than 'max_staleness'");
        return;
    }

    if (!node_is_current(node, group->slot)) {
        wait_for_read_index(group, call);
        return;
    }

    call->priv.index = call->read.min_index;
    wait_until_call_index_applied(group, call);
}

/* Returns whether this node leads, and was confirmed as the leader a short time ago. It must also have applied an entry
 * of its own term, and so everything that earlier leaders acknowledged. */
static bool is_current_leader(const struct group *group)
{
    if (group->role != RAFT_LEADER || !node_is_current(group->node, group->slot))
        return false;
    return raft_term_at(group->raft, group->applied) == raft_current_term(group->raft);
}

/* Returns whether to forward the read although the replica is readable: a follower leaves reads to the leader if it has
 * a damaged SST file, or no space for the entries that the read would wait for. It keeps those that have no queries to
 * send, or that another node has already forwarded here. */
static bool should_leave_to_leader(const struct group *group, const struct node_call *call)
{
    bool is_unfit = group->node->has_damaged_table || space_refuses_replication(group->node);
    return is_unfit && group->role != RAFT_LEADER && call->read.queries_count > 0 && !call->priv.is_remote;
}

void read_start(struct group *group, struct node_call *call)
{
    assert(call->kind == NODE_CALL_READ);
    struct node *node = group->node;

    /* Count each read once, although a read that had to wait for a leader comes here again. */
    bool has_waited = call->priv.leader_wait_until_ms != 0;
    if (!has_waited)
        STAT_ADD(node, reads_total, 1);

    if (replica_is_absent(group) && !may_serve(group, call)) {
        query_forward_or_refuse(group, call);
    } else if (group->state == REPLICA_HALTED) {
        waiter_finish(node, call, ERR_UNREADY, SLOT_HALTED);
    } else if (call->read.consistency == NODE_LOCAL) {
        read_local(group, call);
    } else if (!may_serve(group, call) || should_leave_to_leader(group, call)) {
        query_forward_or_refuse(group, call);
    } else if (call->read.consistency == NODE_LEADER && is_current_leader(group)) {
        /* The client accepts what a recently confirmed leader has applied, so no read index is needed. */
        report_staleness(group, call);
        call->priv.index = call->read.min_index;
        wait_until_call_index_applied(group, call);
    } else {
        /* Linearizable read. A read with consistency `leader` on a follower or a new leader also comes here: the
         * result is stronger than requested, and the read need not be forwarded. */
        wait_for_read_index(group, call);
    }
}

/* Handles a read for which the Raft core has refused a read index with err. The read leaves its list, and waits for a
 * leader, goes to another member, or fails. */
static void read_index_refused(struct group *group, struct node_call *call, enum err err)
{
    if (err == ERR_NO_LEADER || err == ERR_NOT_LEADER) {
        list_remove(&call->priv.link);
        if (!leaderless_wait_if_leader_expected(group, call))
            waiter_finish(group->node, call, ERR_NO_LEADER, NULL);
    } else if (err == ERR_UNREADY) { /* the replica here is not readable */
        query_forward_or_refuse(group, call);
    } else {
        waiter_finish(group->node, call, err, NULL);
    }
}

/* Asks the Raft core for one read index for all new reads of the group. */
static void request_read_index(struct group *group)
{
    struct node *node = group->node;
    uint64_t tag = ++node->calls->last_read_tag;
    enum err err = raft_read(group->raft, tag);

    while (!list_is_empty(&group->calls->reads_new)) {
        struct list *item = list_first(&group->calls->reads_new);
        struct node_call *call = CALL_OF(item);
        if (err != OK) {
            read_index_refused(group, call, err); /* removes the call from reads_new */
            continue;
        }

        call->priv.id = tag;
        waiter_set_stage(group->node, call, WAITER_ASKED);
        list_remove(item);
        list_append(&group->calls->reads_asked, item);
    }

    group_mark_dirty(group);
}

void read_request_indexes(struct node *node)
{
    for (struct list *item = list_first(&node->calls->groups_with_new_reads); item != NULL;
         item = list_first(&node->calls->groups_with_new_reads)) {
        list_remove(item);
        request_read_index(CONTAINER_OF(item, struct group_calls, new_reads_link)->group);
    }
}

void read_index_arrived(struct group *group, const struct raft_read_done *done)
{
    /* Every waiting read has the tag of its request in priv.id, and reads_asked is sorted by it. Skip the reads of
     * earlier requests. */
    struct list *item = group->calls->reads_asked.next;
    while (item != &group->calls->reads_asked && CALL_OF(item)->priv.id < done->tag)
        item = item->next;

    while (item != &group->calls->reads_asked && CALL_OF(item)->priv.id == done->tag) {
        /* Advance first, because the call leaves the list. */
        struct node_call *call = CALL_OF(item);
        item = item->next;
        list_remove(&call->priv.link);

        /* No leader has confirmed a read index. Try again with the next leader, if the read may still wait. */
        if (done->err != OK) {
            if (!leaderless_wait_to_retry(group, call))
                waiter_finish(group->node, call, ERR_NO_LEADER, NULL);
            continue;
        }

        /* A local read cannot be left to the leader, and the entries that it would wait for are refused. */
        if (call->read.consistency == NODE_LOCAL && done->index > group->last.index &&
            space_refuses_replication(group->node)) {
            waiter_finish(group->node, call, ERR_UNREADY, "this node's replica is behind, because its disk is full");
            continue;
        }

        call->priv.index = MAX(done->index, call->read.min_index);
        wait_until_call_index_applied(group, call);
    }
}

void read_on_applied(struct group *group)
{
    /* The list is sorted by log index, and finish_or_forward removes the call from it. */
    struct list *waiting = &group->calls->reads_waiting;
    while (!list_is_empty(waiting)) {
        struct node_call *call = CALL_OF(list_first(waiting));
        if (!is_satisfied(group, call))
            return;
        finish_or_forward(group, call);
    }
}

void read_redirect_all(struct group *group)
{
    struct list *reads[] = {&group->calls->reads_new, &group->calls->reads_asked, &group->calls->reads_waiting};
    for (size_t i = 0; i < ARRAY_LEN(reads); i++)
        while (!list_is_empty(reads[i]))
            query_forward_or_refuse(group, CALL_OF(list_first(reads[i]))); /* removes the call from the list */
}
