/* SPDX-License-Identifier: Apache-2.0 */
/* Tracks operations, such as adding a node. An operation changes the member table, and is done when all slots are
 * settled. It is identified by the revision of the table that began it.
 *
 * The last operation is recorded in the table itself, so it survives restarts and changes of leader. Until the
 * operation ends, the table also keeps the values that were replaced, so that a cancel can restore them. For earlier
 * operations, the table keeps only their state and times. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/members/placement.h"

/* Records in next->operation the old state of each member that the operation changes, so that a cancel can restore that
 * state. A newly added member has no old state. It is recorded with the state 0, which means "was not a member". */
static void record_rows(const struct members *from, struct members *next)
{
    struct members_operation *operation = &next->operation;
    operation->rows = alloc_array(next->rows_count + 1, sizeof(*operation->rows));
    for (uint32_t i = 0; i < next->rows_count; i++) {
        const struct members_row *row = &next->rows[i];
        const struct members_row *old = members_find(from, row->id);
        struct members_was *was = &operation->rows[operation->rows_count];
        if (old == NULL)
            *was = (struct members_was){.id = row->id};
        else if (old->state != row->state)
            *was = (struct members_was){.id = row->id, .state = old->state};
        else /* unchanged */
            continue;
        operation->rows_count++;
    }
}

/* Records in next->operation the old replica set of each slot that the operation moves, so that a cancel can restore
 * it. */
static void record_moves(const struct members *from, struct members *next)
{
    struct members_operation *operation = &next->operation;
    operation->moves = alloc_array(next->replica_sets_count + 1, sizeof(*operation->moves));
    for (uint32_t i = 0; i < next->replica_sets_count && i < from->replica_sets_count; i++)
        if (!placement_is_equal(&from->replica_sets[i], &next->replica_sets[i]))
            operation->moves[operation->moves_count++] =
                (struct members_moved){.slot = i, .from = from->replica_sets[i]};
}

/* Makes room for a new operation: appends the previous one to the history, next->earlier. The previous operation may
 * still be running. It can then no longer be cancelled, and it ends together with the new one. */
static void archive_last_operation(const struct members *from, struct members *next)
{
    assert(next->earlier_count <= MEMBERS_EARLIER_MAX);
    if (from->operation.state == MEMBERS_OPERATION_NONE)
        return;

    /* If the list is full, drop the oldest. */
    if (next->earlier_count == MEMBERS_EARLIER_MAX) {
        next->earlier_count--;
        memmove(&next->earlier[0], &next->earlier[1], next->earlier_count * sizeof(next->earlier[0]));
    }

    /* `rows` and `moves` hold the old values for a cancel. They belong to `from`, and the history does not need
     * them. */
    struct members_operation *kept = &next->earlier[next->earlier_count++];
    *kept = from->operation;
    kept->rows = NULL;
    kept->moves = NULL;
    kept->rows_count = kept->moves_count = 0;
}

void operation_start(const struct members *from, struct members *next, const struct node_member_change *change,
                     uint64_t wall_ms)
{
    assert(next->revision == from->revision + 1); /* the new revision identifies the operation */
    assert(change->what != NODE_MEMBER_CANCEL);

    archive_last_operation(from, next);
    members_operation_clear(&next->operation);

    next->operation = (struct members_operation){.state = MEMBERS_OPERATION_RUNNING,
                                                 .what = (uint8_t)change->what,
                                                 .revision = next->revision,
                                                 .node = change->id,
                                                 .replaced = change->replaces,
                                                 .started_ms = wall_ms};

    /* Record the old values that a cancel must restore. */
    if (from->replica_count != next->replica_count)
        next->operation.replica_count = from->replica_count;
    record_rows(from, next);
    record_moves(from, next);
}

static void free_old_values(struct members_operation *operation)
{
    assert(operation->state != MEMBERS_OPERATION_RUNNING); /* a cancel would need the old values */
    free(operation->rows);
    free(operation->moves);
    operation->rows = NULL;
    operation->moves = NULL;
    operation->rows_count = operation->moves_count = 0;
}

/* Marks the operation as done. Returns false if it was not running. */
static bool end_if_running(struct members_operation *operation, uint64_t wall_ms)
{
    if (operation->state != MEMBERS_OPERATION_RUNNING)
        return false;
    operation->state = MEMBERS_OPERATION_DONE;
    operation->ended_ms = wall_ms;
    free_old_values(operation);
    return true;
}

bool operation_end(struct members *next, uint64_t wall_ms)
{
    bool has_ended = end_if_running(&next->operation, wall_ms);
    for (uint32_t i = 0; i < next->earlier_count; i++)
        has_ended |= end_if_running(&next->earlier[i], wall_ms);
    return has_ended;
}

static bool is_adding(const struct members_operation *operation, node_id id)
{
    return operation->state == MEMBERS_OPERATION_RUNNING && operation->what == NODE_MEMBER_ADD && operation->node == id;
}

bool operation_is_adding(const struct members *table, node_id id)
{
    for (uint32_t i = 0; i < table->earlier_count; i++)
        if (is_adding(&table->earlier[i], id))
            return true;
    return is_adding(&table->operation, id);
}

bool operation_has_joined(const struct members *table, const struct members_row *row)
{
    /* An operation names only one node, although the growth of a single node adds several. */
    const struct members_operation *operation = &table->operation;
    for (uint32_t i = 0; i < operation->rows_count; i++)
        if (operation->rows[i].id == row->id && operation->rows[i].state == 0)
            return false;

    bool is_turned_away = row->state == MEMBERS_LEAVING && operation->state == MEMBERS_OPERATION_CANCELLED;
    return !is_turned_away && !operation_is_adding(table, row->id);
}

/* Marks the operation as cancelled if it is still adding a member with this name, although that member is now leaving
 * and so will never finish joining. Unlike operation_cancel, this restores no old values. */
static void cancel_addition(const struct members *table, struct members_operation *operation, const char *name,
                            uint64_t wall_ms)
{
    const struct members_row *row = members_find(table, operation->node);
    if (operation->what != NODE_MEMBER_ADD || row == NULL)
        return;
    if (row->state != MEMBERS_LEAVING || strcmp(row->name, name) != 0)
        return;

    /* end_if_running sets the end time and frees the old values. Only the state that it sets, DONE, must be
     * corrected. */
    bool was_running = end_if_running(operation, wall_ms);
    if (was_running)
        operation->state = MEMBERS_OPERATION_CANCELLED;
}

void operation_cancel_additions(struct members *next, const char *name, uint64_t wall_ms)
{
    for (uint32_t i = 0; i < next->earlier_count; i++)
        cancel_addition(next, &next->earlier[i], name, wall_ms);
    cancel_addition(next, &next->operation, name, wall_ms);
}

const struct members_operation *operation_find_earlier(const struct members *table, uint64_t revision)
{
    for (uint32_t i = 0; i < table->earlier_count; i++)
        if (table->earlier[i].revision == revision)
            return &table->earlier[i];
    return NULL;
}

/* Checks that `operation` is the one with this revision, and that it is still running. */
static enum err check_running(const struct members_operation *operation, uint64_t revision, struct why *why)
{
    if (operation->state == MEMBERS_OPERATION_NONE || operation->revision != revision) {
        return why_set(why, ERR_NOT_FOUND, "there is no job 'members-%" PRIu64 "': GET /v1/jobs lists the jobs",
                       revision);
    }
    if (operation->state != MEMBERS_OPERATION_RUNNING) {
        return why_set(why, ERR_CONFLICT, "job 'members-%" PRIu64 "' has ended: it is %s", revision,
                       operation->state == MEMBERS_OPERATION_DONE ? "done" : "cancelled");
    }
    return OK;
}

/* Undoes the operation's changes to the members. A node that the operation added is set to leaving, not deleted,
 * because its id must never be reused. */
static void restore_rows(struct members *next)
{
    for (uint32_t i = 0; i < next->operation.rows_count; i++) {
        const struct members_was *was = &next->operation.rows[i];
        struct members_row *row = members_find(next, was->id);

        /* A node that has been removed meanwhile stays removed. */
        if (!members_is_live(row))
            continue;

        bool was_added = was->state == 0;
        row->state = was_added ? MEMBERS_LEAVING : was->state;
    }
}

/* Whether node `id` may hold slots: it is a member, and is neither leaving nor removed. */
static bool may_hold(const struct members *table, node_id id)
{
    const struct members_row *row = members_find(table, id);
    return row != NULL && (row->state == MEMBERS_ACTIVE || row->state == MEMBERS_DRAINING);
}

enum err operation_cancel(struct members *next, uint64_t revision, uint64_t wall_ms, struct why *why)
{
    struct members_operation *operation = &next->operation;
    enum err err = check_running(operation, revision, why);
    if (err != OK)
        return err;

    /* Restore the old values. operation->replica_count is the old count, or 0 if the count was not changed. */
    restore_rows(next);
    if (operation->replica_count != 0)
        next->replica_count = operation->replica_count;
    for (uint32_t i = 0; i < operation->moves_count; i++) {
        const struct members_moved *moved = &operation->moves[i];
        assert(moved->slot < next->replica_sets_count); /* members_decode has checked it */
        next->replica_sets[moved->slot] = moved->from;
    }

    /* No slot may return to a node that is leaving or removed. */
    for (uint32_t i = 0; i < next->replica_sets_count; i++) {
        for (uint8_t k = 0; k < next->replica_sets[i].count; k++) {
            if (!may_hold(next, next->replica_sets[i].ids[k])) {
                return why_set(why, ERR_CONFLICT,
                               "slot %u was on node %u, which has left the cluster meanwhile: wait "
                               "until the change is done, then make another one",
                               i, (unsigned)next->replica_sets[i].ids[k]);
            }
        }
    }

    operation->state = MEMBERS_OPERATION_CANCELLED;
    operation->ended_ms = wall_ms;
    free_old_values(operation);
    return OK;
}
