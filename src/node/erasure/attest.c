/* SPDX-License-Identifier: Apache-2.0 */
/* Produces this node's part of a certificate of erasure: a signed statement that the node's files no longer contain
 * the messages of one delete, or of one delete job. src/certificate defines the statement. */
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "certificate/certificate.h"
#include "node/calls/calls.h"
#include "node/engine/engine.h"
#include "node/erasure/erasure.h"
#include "store/jobs.h"

/* Returns the voters and learners of the slot's Raft configuration, including those that are about to be removed. */
static struct certificate_replicas replicas_of(const struct group *group)
{
    struct certificate_replicas replicas = {.count = 0};
    node_id ids[GROUP_NODES_MAX];
    static_assert((int)GROUP_NODES_MAX <= (int)CERTIFICATE_REPLICAS_MAX, "all nodes fit");
    for (uint8_t i = 0, count = group_list_nodes(group, ids); i < count; i++)
        certificate_add_replica(&replicas, ids[i]);
    return replicas;
}

/* Returns a statement with the fields that identify this node and its cluster. */
static struct certificate_statement begin_statement(const struct node *node)
{
    return (struct certificate_statement){.cluster = node->published_identity,
                                          .node = node->options.id,
                                          .incarnation = store_identity(node->store)->incarnation,
                                          .build = LETHE_VERSION,
                                          .removed = node->removed,
                                          .removed_count = node->removed_count};
}

void purge_attest(struct group *group, raft_index delete_index, struct node_admin_item *item)
{
    struct node *node = group->node;
    struct arena arena;
    struct msg_delete_record record;
    if (node->world.key == NULL || item->purged < delete_index)
        return;
    arena_init(&arena);
    struct certificate_statement statement = begin_statement(node);
    enum err err = msg_get_delete(node->msg, group->slot, delete_index, &arena, &record, NULL);
    if (err == OK) {
        const struct certificate_slot slot = {.slot = group->slot, .replicas = replicas_of(group)};
        statement.purged_ms = item->purged_ms;
        statement.record = &record;
        statement.slots = &slot;
        statement.slots_count = 1;
        struct node_attested *attested = &item->attested;
        attested->incarnation = statement.incarnation;
        (void)snprintf(attested->build, sizeof(attested->build), "%s", statement.build);
        certificate_key_public(node->world.key, attested->public_key);
        certificate_sign(node->world.key, &statement, attested->signature);
        attested->is_signed = true;
    }
    arena_done(&arena);
}

void purge_read_for_status(struct node *node, slot_id slot, uint64_t delete_index)
{
    struct arena arena;
    if (delete_index == 0)
        return;
    arena_init(&arena);
    enum err err = store_find_purge_time(node->store, slot, delete_index, &(struct row_purge_marker){0});
    if (err == OK)
        err = msg_get_delete(node->msg, slot, delete_index, &arena, &(struct msg_delete_record){0}, NULL);
    (void)err; /* this only fills the cache; the loop's own read reports the error */
    arena_done(&arena);
}

/* ---- jobs ------------------------------------------------------------------------------------- */

/* The statement about a job, while it is collected from this node's slots. */
struct job_view {
    struct node *node;
    struct arena *arena;
    struct certificate_job job; /* taken from the first slot that has a record of the job */
    struct certificate_slot *slots;
    struct certificate_statement statement;
    uint32_t unknown;     /* number of local slots without a record of the job */
    const char *leftover; /* why rows of removed replicas may still be in the files; NULL: there are none */
};

/* Adds the job's totals in one slot to the statement. The first slot also supplies the description of the job. */
static void add_slot(struct job_view *view, const struct group *group, const struct msg_delete_job *row)
{
    struct certificate_statement *statement = &view->statement;
    if (statement->slots_count == 0) {
        view->job = (struct certificate_job){.id = arena_copy(view->arena, row->job),
                                             .origin = row->origin,
                                             .selection = row->selection,
                                             .has_blocked = row->has_blocked,
                                             .slots_count = view->node->groups_count};
        selection_withhold(&view->job.selection); /* omit the user's name, even if the user is blocked */
        fields_keep(view->arena, delete_origin_fields(&view->job.origin));
        fields_keep(view->arena, selection_fields(&view->job.selection));
    }
    view->slots[statement->slots_count++] = (struct certificate_slot){.slot = group->slot,
                                                                      .replicas = replicas_of(group),
                                                                      .deletes = row->deletes,
                                                                      .messages = row->messages,
                                                                      .last_index = row->last_index,
                                                                      .end_index = row->ended_index,
                                                                      .began_ms = row->began_ms,
                                                                      .ended_ms = row->ended_ms};
}

/* Adds the slot to the statement if the job is done and purged there, and returns NULL. Otherwise returns the reason
 * why this node cannot sign yet. */
static const char *try_add_slot(struct job_view *view, struct group *group, const struct msg_delete_job *row)
{
    if (row->state == DELETE_JOB_RUNNING)
        return "running";
    if (row->state == DELETE_JOB_CANCELLED)
        return "cancelled";
    uint64_t purged_ms = purge_get_time(group, row->ended_index);
    if (purged_ms == 0)
        return purge_blocked_by(group) == NULL ? "not purged yet" : purge_blocked_by(group);
    view->statement.purged_ms = MAX(view->statement.purged_ms, purged_ms);
    add_slot(view, group, row);
    return NULL;
}

static enum err find_job(struct node *node, slot_id slot, struct bytes job, struct arena *arena,
                         struct msg_delete_jobs *ret)
{
    const struct msg_jobs_query query = {.slot = slot, .list = MSG_JOBS_WITH_IDS, .ids = &job, .ids_count = 1};
    return msg_list_delete_jobs(node->msg, &query, arena, ret, NULL);
}

/* Looks up the job in one slot, and adds the slot to the statement. Sets *ret_reason if the slot keeps this node
 * from signing yet. */
static enum err collect_slot(struct job_view *view, struct group *group, struct bytes job, const char **ret_reason)
{
    bool holds = atomic_load(&group->holds);
    if (!holds) {
        view->leftover = view->leftover == NULL ? purge_find_leftover(group) : view->leftover;
        return OK;
    }
    if (!replica_is_complete(group)) {
        *ret_reason = "installing";
        return OK;
    }
    struct msg_delete_jobs found;
    enum err err = find_job(view->node, group->slot, job, view->arena, &found);
    if (err == OK && found.count > 0)
        *ret_reason = try_add_slot(view, group, &found.items[0]);
    view->unknown += err == OK && found.count == 0;
    return err;
}

/* Builds the statement from all slots of this node. Errors: as purge_attest_job, and those of reading the store. */
static enum err collect_slots(struct job_view *view, struct bytes job, struct why *why)
{
    struct node *node = view->node;
    const char *reason = NULL;
    for (uint32_t i = 0; i < node->groups_count && reason == NULL; i++) {
        enum err err = collect_slot(view, &node->groups[i], job, &reason);
        if (err == ERR_CORRUPT)
            damage_found(node, i);
        else if (err != OK)
            node_fail(node, err, "cannot read the delete jobs");
        if (err != OK)
            return why_set(why, err, "cannot read slot %u", i);
    }
    bool is_known = reason != NULL || view->statement.slots_count > 0;
    if (view->unknown > 0 && !is_known)
        return why_set(why, ERR_NOT_FOUND, "there is no such job");
    if (reason == NULL && view->unknown > 0)
        return why_set(why, ERR_CONFLICT, "%u slots do not know the job", view->unknown);
    reason = reason == NULL ? view->leftover : reason;
    return reason == NULL ? OK : why_set(why, ERR_CONFLICT, "%s", reason);
}

/* Signs the statement, and appends its encoding to out. A node without replicas sends no signature. */
static void sign(struct job_view *view, struct buf *out)
{
    struct node *node = view->node;
    struct certificate_statement *statement = &view->statement;
    statement->job = &view->job;
    statement->slots = view->slots;
    struct certificate_part part = {.statement = *statement};
    certificate_key_public(node->world.key, part.public_key);
    if (statement->slots_count > 0)
        certificate_sign(node->world.key, statement, part.signature);
    attested_encode(out, &part);
}

static bool take_log_index(void *log_index, const struct job_entry *entry)
{
    *(uint64_t *)log_index = entry->log_index;
    return false;
}

void purge_read_for_job(struct node *node, slot_id slot, uint64_t id_hash)
{
    struct store_value value;
    struct arena arena;
    store_value_init(&value);
    arena_init(&arena);
    for (slot = 0; slot < node->groups_count && !store_would_have_waited(); slot++) {
        struct row_delete_job row;
        uint64_t log_index = 0;
        if (!atomic_load(&node->groups[slot].holds))
            continue;
        enum err err =
            store_visit_jobs(node->store, NULL, slot, jobs_with_id_hash(id_hash), take_log_index, &log_index);
        if (err == OK)
            err = store_get_delete_job(node->store, NULL, slot, log_index, &value, &row);
        if (err == OK)
            err = find_job(node, slot, row.job, &arena, &(struct msg_delete_jobs){0});
        if (err == OK)
            err = store_find_purge_time(node->store, slot, MAX(row.ended_index, 1), &(struct row_purge_marker){0});
        (void)err; /* purge_attest_job repeats the reads, and reports errors */
    }
    arena_done(&arena);
    store_value_done(&value);
}

enum err purge_attest_job(struct node *node, struct bytes job, struct buf *out, struct why *why)
{
    struct arena arena;
    if (node->world.key == NULL)
        return why_set(why, ERR_NOT_SUPPORTED, "this node has no key");
    arena_init(&arena);
    struct job_view view = {.node = node, .arena = &arena, .statement = begin_statement(node)};
    view.slots = arena_alloc(&arena, node->groups_count * sizeof(*view.slots));
    enum err err = collect_slots(&view, job, why);
    if (err == OK)
        sign(&view, out);
    arena_done(&arena);
    return err;
}
