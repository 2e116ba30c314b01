/* SPDX-License-Identifier: Apache-2.0 */
/* Answers queries (node_ask) and opens backups from this node's own store. After each read, checks that the local data
 * could be trusted. If not, the client gets an error instead of the result.
 * Thread: any. */
#include <string.h>

#include "msg/backup.h"
#include "node/calls/state.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "backup/backup.h"

enum replica_right query_needed_right(const struct msg_query *query)
{
    bool is_of_job = query->kind == MSG_QUERY_SELECTED && query->selected.below_index != 0;
    return is_of_job ? REPLICA_WITNESS : REPLICA_READ;
}

/* Returns the error text that says why this node's replica may not be read, or NULL if it may. */
static const char *unready_reason(const struct group *group, enum replica_right right)
{
    if (replica_may(group, right))
        return NULL;
    if (group->state == REPLICA_HALTED)
        return SLOT_HALTED;
    return replica_is_absent(group) ? READ_NO_REPLICA : READ_UNREADY_TEXT;
}

/* Call this after a read of the store that has returned `err`. Returns the error that the client should get. Even a
 * successful read becomes an error if the replica cannot be trusted. Also reports damaged rows and disk failures to the
 * loop.
 *
 * An install may begin during the read. Checking afterwards catches that, because an install marks the replica as
 * unreadable before it changes any row. */
static enum err outcome_for_client(struct node *node, uint32_t slot, enum replica_right right, enum err err,
                                   struct why *why)
{
    if (err == ERR_DISK_FAILED)
        atomic_store(&node->read_failed, true);
    if (err == ERR_CORRUPT)
        damage_found(node, slot);

    /* A slot that does not exist has no replica to check, and no other error may hide a failed disk. */
    if (slot >= node->groups_count || err == ERR_DISK_FAILED)
        return err;

    /* A node that the cluster does not accept, such as a removed one, serves nothing. */
    const struct group *group = &node->groups[slot];
    enum err rejection = node_rejection(node);
    if (rejection != OK)
        return why_set(why, rejection, "%s", err_sentence(rejection));

    /* ERR_UNREADY tells the client to ask another node. Return it if this replica is not readable, or if the read has
     * met a damaged row of which another node has a copy. */
    const char *reason = unready_reason(group, right);
    if (err == ERR_CORRUPT && !group_has_only_copy(group))
        reason = READ_DAMAGED_TEXT;
    return reason == NULL ? err : why_set(why, ERR_UNREADY, "%s", reason);
}

static uint32_t slot_of(const struct node *node, struct channel channel)
{
    return channel_slot(channel, node->groups_count);
}

static uint32_t query_slot(const struct node *node, const struct msg_query *query)
{
    switch ((enum msg_query_kind)query->kind) {
    case MSG_QUERY_PAGE:
        return slot_of(node, query->page.channel);
    case MSG_QUERY_CHANNELS:
        return query->channels.slot;
    case MSG_QUERY_DELETES:
        return query->deletes.slot;
    case MSG_QUERY_DELETE_JOBS:
        return query->jobs.slot;
    case MSG_QUERY_DELETE:
    case MSG_QUERY_BLOCKS:
    case MSG_QUERY_LAGS:
    case MSG_QUERY_RULES:
    case MSG_QUERY_PLACES:
    case MSG_QUERY_SEARCH:
        return query->slot;
    case MSG_QUERY_CONSUMERS:
    case MSG_QUERY_ERASED:
    case MSG_QUERY_ERASED_BY_JOB:
    case MSG_QUERY_MARKS:
        return 0; /* slot 0 stores all consumers and marks */
    case MSG_QUERY_FEED:
        return query->feed.slot;
    case MSG_QUERY_CHANGES:
        return query->changes.slot;
    case MSG_QUERY_SELECTED:
        return query->selected.slot;
    case MSG_QUERY_PREVIEW:
        return slot_of(node, query->preview.channel);
    case MSG_QUERY_MESSAGE:
    case MSG_QUERY_SEQS:
    case MSG_QUERY_CLIENT_MSG_NO:
    case MSG_QUERY_CHANNEL:
    case MSG_QUERY_KINDS:
        break;
    }
    return slot_of(node, query->channel);
}

bool query_is_of_slot(const struct node *node, const struct msg_query *query, uint32_t slot)
{
    return slot < node->groups_count && query_slot(node, query) == slot;
}

uint64_t query_proven_keep_ms(const struct node *node)
{
    return MIN(TUNED(node, delete_log_retention_ms), (uint64_t)NODE_PROVEN_KEEP_MS);
}

struct msg_period query_recent_proofs(const struct node *node)
{
    /* A delete job is kept for keep_ms after its proof, so that the client can fetch a certificate of the erasure. */
    uint64_t keep_ms = query_proven_keep_ms(node);
    uint64_t cutoff_ms = node_ago_ms(node, keep_ms);
    if (cutoff_ms == 0) /* the time is not confirmed, so any proof may be recent */
        return (struct msg_period){0, UINT64_MAX};

    /* The period begins just after the cutoff. It ends in the future, because an earlier leader whose clock was ahead
     * may have dated a proof. But it does end, or a proof with a date that is years ahead would keep its job for
     * years. */
    return (struct msg_period){cutoff_ms + 1, node_time_ms(node) + keep_ms};
}

uint64_t node_history(const struct node *node)
{
    return atomic_load(&node->history);
}

/* Returns a copy of the query, with the inputs filled in that only the answering node can supply: whether to tolerate
 * damaged rows, the history, and values that depend on the current time. */
static struct msg_query with_local_inputs(struct node *node, const struct msg_query *query, uint32_t slot)
{
    struct msg_query local_query = *query;
    local_query.hiding = node_hiding(node);

    /* A read normally fails at a damaged row, so that the client asks another node. If this node has the only copy, it
     * is better to return the rows that are intact. For channels, accepts_damaged allows that. For messages,
     * lists_damaged does, but the query must have asked for it (hence the &=). */
    bool has_only_copy = slot < node->groups_count && group_has_only_copy(&node->groups[slot]);
    if (query->kind == MSG_QUERY_PAGE)
        local_query.page.lists_damaged &= has_only_copy;
    else if (query->kind == MSG_QUERY_CHANNEL || query->kind == MSG_QUERY_CHANNELS)
        local_query.channels.accepts_damaged = has_only_copy;
    else if (query->kind == MSG_QUERY_CHANGES)
        local_query.changes.history = node_history(node); /* to reject a client's position from before a restore */
    else if (query->kind == MSG_QUERY_FEED)
        local_query.feed.history = node_history(node);
    else if (query->kind == MSG_QUERY_RULES)
        local_query.rules.now_ms = node_time_ms(node);
    else if (query->kind == MSG_QUERY_DELETE_JOBS)
        local_query.jobs.recent = query_recent_proofs(node);
    return local_query;
}

enum err node_ask(struct node *node, const struct msg_query *query, struct arena *arena, struct msg_answer *ret,
                  struct why *why)
{
    uint32_t slot = query_slot(node, query);

    struct msg_query local_query = with_local_inputs(node, query, slot);
    enum err err = msg_ask(node->msg, &local_query, arena, ret, why);

    /* This happens only if the caller has forbidden disk reads on this thread, as node_try_ask does. The query has
     * needed a row that is not in memory, so its answer is unreliable. */
    if (store_would_have_waited()) {
        *ret = (struct msg_answer){.err = ERR_WOULD_WAIT};
        return why_set(why, ERR_WOULD_WAIT, "%s", err_sentence(ERR_WOULD_WAIT));
    }

    /* A page of messages or jobs can succeed although it has met damaged rows. Report them, so that the slot is
     * checked. */
    if (err == OK && query->kind == MSG_QUERY_PAGE && ret->page.damaged_count > 0)
        damage_found(node, slot);
    if (err == OK && query->kind == MSG_QUERY_DELETE_JOBS && ret->delete_jobs.has_damaged)
        damage_found(node, slot);

    struct why client_why = {.err = OK};
    enum err client_err = outcome_for_client(node, slot, query_needed_right(query), err, &client_why);
    if (client_err != err) {
        *ret = (struct msg_answer){.err = client_err, .text = arena_copy(arena, bytes_of_string(client_why.text))};
        return why_set(why, client_err, "%s", client_why.text);
    }
    return err;
}

enum err node_try_ask(struct node *node, const struct msg_query *query, struct arena *arena, struct msg_answer *ret,
                      struct why *why)
{
    bool was_forbidden = store_forbid_waiting(true);
    enum err err = node_ask(node, query, arena, ret, why);
    store_forbid_waiting(was_forbidden);
    return err;
}

enum err node_open_backup(struct node *node, struct backup_head *head, struct msg_backup **ret, struct why *why)
{
    struct msg_backup *backup = NULL;
    enum err err = msg_backup_open(node->msg, head->slot, head->since, &backup, why);
    err = outcome_for_client(node, head->slot, REPLICA_READ, err, why);
    if (err != OK) {
        msg_backup_close(backup);
        return err;
    }

    memcpy(head->cluster_id, store_identity(node->store)->cluster_id, sizeof(head->cluster_id));
    head->slot_count = node->groups_count;
    head->index = msg_backup_info(backup)->applied.index;
    head->term = msg_backup_info(backup)->applied.term;

    mutex_lock(&node->view_lock);
    head->cluster = node->published_cluster;
    head->feature_level = node->published_level;
    mutex_unlock(&node->view_lock);

    *ret = backup;
    return OK;
}

/* The rows of the backup come from a RocksDB snapshot. So after a successful read, it does not matter what has
 * happened to the replica since the backup was opened. */
enum err node_read_backup(struct node *node, uint32_t slot, struct msg_backup *backup, struct bytes *ret_rows,
                          bool *ret_is_last, struct why *why)
{
    enum err err = msg_backup_next(backup, ret_rows, ret_is_last, why);
    return err == OK ? OK : outcome_for_client(node, slot, REPLICA_READ, err, why);
}
