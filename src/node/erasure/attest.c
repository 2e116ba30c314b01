/* SPDX-License-Identifier: Apache-2.0 */
/* Produces this node's part of a certificate of erasure. The node signs what its own replicas have recorded (proof.c),
 * and asks no other node. src/certificate defines the statement. */
#include "base/job_names.h"
#include "certificate/certificate.h"
#include "msg/jobs.h"
#include "node/calls/calls.h"
#include "node/erasure/erasure.h"
#include "node/health/fail.h"
#include "node/state/node_state.h"
#include "node/upkeep/self_check.h"
#include "store/jobs.h"
#include "text/number.h"
#include "wire/level.h"

/* ---- reading what a slot has recorded: any thread --------------------------------------------- */

/* What a statement says about one slot. */
struct recorded {
    struct msg_delete_record record; /* for a delete */
    struct msg_delete_job job;       /* for a job */
    struct msg_proof proof;          /* is_purged is also false if the slot does not know the delete or the job */
};

/* Reads the delete at this log index, and its proof. It is no error if the slot does not know the delete, has
 * removed its record (ERR_COLLECTED), or has records of it that do not fit together (ERR_CONFLICT). The delete then
 * counts as not purged. */
static enum err read_delete(struct node *node, slot_id slot, raft_index index, struct arena *arena,
                            struct recorded *ret)
{
    *ret = (struct recorded){0};
    enum err err = msg_get_delete(node->msg, slot, index, arena, &ret->record, NULL);
    if (err == ERR_NOT_FOUND || err == ERR_COLLECTED || err == ERR_CONFLICT)
        return OK;
    if (err != OK)
        return err;

    return msg_get_proof(node->msg, slot, index, purge_scope_of(ret->record.origin.erases), &ret->proof,
                         /* why */ NULL);
}

/* Reads what the slot has recorded about the job `id`: the job itself, and whether all nodes have purged its deletes
 * (ret->proof). If the job is unknown or not done, *ret is all zeros, which means "not purged". */
static enum err read_job(struct node *node, slot_id slot, struct bytes id, struct arena *arena, struct recorded *ret)
{
    const struct msg_jobs_query query = {.slot = slot, .list = MSG_JOBS_WITH_IDS, .ids = &id, .ids_count = 1};
    struct msg_delete_jobs found;
    *ret = (struct recorded){0};
    enum err err = msg_list_delete_jobs(node->msg, &query, arena, &found, /* why */ NULL);
    if (err != OK)
        return err;
    if (found.count == 0 || found.items[0].state != DELETE_JOB_DONE)
        return OK;

    ret->job = found.items[0];

    return msg_get_proof(node->msg, slot, ret->job.ended_index, purge_scope_of(ret->job.erases), &ret->proof,
                         /* why */ NULL);
}

/* ---- prefetches (disk/reads.h). They ignore errors, because attest repeats the reads ---------- */

/* Prefetches the rows of one delete.
 *
 * A prefetch callback gets the slot of the waiting call, which need not be that of the delete, and one number. So
 * slot_and_index names the delete: its log index * SLOTS_MAX + its slot. */
static void prefetch_delete(struct node *node, slot_id call_slot, uint64_t slot_and_index)
{
    struct arena arena;
    (void)call_slot;
    arena_init(&arena);
    slot_id slot = (slot_id)(slot_and_index % SLOTS_MAX);
    raft_index index = slot_and_index / SLOTS_MAX;
    enum err err = read_delete(node, slot, index, &arena, /* ignored result */ &(struct recorded){0});
    (void)err;
    arena_done(&arena);
}

static bool save_first_log_index(void *log_index, const struct job_entry *entry)
{
    *(uint64_t *)log_index = entry->log_index;
    return false;
}

/* Prefetches the rows of a job in all slots of which this node holds a replica.
 *
 * id_hash is the hash of the job's id. */
static void prefetch_job(struct node *node, slot_id call_slot, uint64_t id_hash)
{
    struct store_value value;
    struct arena arena;
    (void)call_slot;
    store_value_init(&value);
    arena_init(&arena);

    /* The loop first calls this function with disk reads forbidden, and can stop at the first missing row. */
    for (slot_id slot = 0; slot < node->groups_count && !store_would_have_waited(); slot++) {
        struct row_delete_job row = {0};
        uint64_t log_index = 0; /* stays 0, which no row has, if the slot lacks the job */
        if (!atomic_load(&node->groups[slot].holds))
            continue;

        /* read_job needs the job's id, which is in the job's row (row.job). Look up the hash to get the row's key, a
         * log index, and then read the row. */
        enum err err = store_visit_jobs(node->store, /* snapshot */ NULL, slot, jobs_with_id_hash(id_hash),
                                        save_first_log_index, &log_index);
        if (err == OK)
            err = store_get_delete_job(node->store, /* snapshot */ NULL, slot, log_index, &value, &row);
        if (err == OK)
            err = read_job(node, slot, row.job, &arena, /* ignored result */ &(struct recorded){0});
        (void)err;
    }

    arena_done(&arena);
    store_value_done(&value);
}

/* Parses the id of a delete, "<slot>-<log index>". Returns false if id has another form, or its slot does not exist.
 * The results are then unchanged, and the callers take id for that of a job. */
static bool parse_delete_id(const struct node *node, struct bytes id, slot_id *ret_slot, raft_index *ret_index)
{
    uint64_t slot, index;
    const uint64_t max = UINT64_MAX / SLOTS_MAX - 1; /* index * SLOTS_MAX + slot must fit into 64 bits */
    if (!number_parse_pair(id, max, &slot, &index))
        return false;
    if (slot >= node->groups_count || index == 0)
        return false;

    *ret_slot = (slot_id)slot;
    *ret_index = index;
    return true;
}

bool attest_ensure_rows(struct group *group, struct node_call *call, struct bytes id)
{
    slot_id slot;
    raft_index index;
    if (parse_delete_id(group->node, id, &slot, &index))
        return checked_ensure_rows(group, call, prefetch_delete, index * SLOTS_MAX + slot);
    return checked_ensure_rows(group, call, prefetch_job, job_id_hash(id));
}

/* ---- the statement ---------------------------------------------------------------------------- */

uint32_t attest_count_voters(const struct group *group)
{
    /* An operator saves the key of a node when it has joined. If its addition is cancelled, that never happens. */
    const struct peer *self = node_find_peer(group->node, group->node->options.id);
    if (self == NULL || !self->has_joined || !atomic_load(&group->holds) || !replica_is_complete(group))
        return 0;

    /* The saved keys demand a majority of the replicas that a slot has in the end. It may still have fewer. */
    struct raft_status status;
    raft_status(group->raft, &status);
    return MAX((uint32_t)status.config.voters_count, peers_count_wanted_copies(group->node));
}

/* Returns the statement's item for one slot in which the purge is proven. For a single delete, the fields that come
 * from the job are zero. */
static struct certificate_slot describe_slot(const struct group *group, const struct recorded *recorded)
{
    assert(recorded->proof.is_purged);
    assert_in_tests(recorded->proof.is_applied);
    assert(replica_is_complete(group));

    return (struct certificate_slot){.slot = group->slot,
                                     .voters = attest_count_voters(group),
                                     .purged_from = recorded->proof.replicas,
                                     .purged_ms = recorded->proof.purged_ms,
                                     .deletes = recorded->job.deletes,
                                     .messages = recorded->job.messages,
                                     .last_index = recorded->job.last_index,
                                     .end_index = recorded->job.ended_index,
                                     .began_ms = recorded->job.began_ms,
                                     .ended_ms = recorded->job.ended_ms};
}

/* Sets what the statement is about: a delete or a job. Copies it from `recorded` into `arena`. */
static void set_subject(const struct node *node, const struct recorded *recorded, bool is_delete, struct arena *arena,
                        struct certificate_statement *statement)
{
    if (is_delete) {
        struct msg_delete_record *record = arena_alloc(arena, sizeof(*record));
        *record = recorded->record;
        statement->record = record;
        return;
    }

    assert(recorded->job.state == DELETE_JOB_DONE);
    struct certificate_job *job = arena_alloc(arena, sizeof(*job));
    *job = (struct certificate_job){.id = recorded->job.job,
                                    .origin = job_names_shown_origin(&recorded->job.selection, recorded->job.origin),
                                    .selection = recorded->job.selection,
                                    .has_blocked = recorded->job.has_blocked,
                                    .slots_count = node->groups_count};

    /* A certificate must not name the erased user, also if its job is older than level 3. Until then, all nodes must
     * sign the same text as those of 0.2.0. */
    job->selection.has_level_3 = node_level_is_reached(node, WIRE_LEVEL_3);
    selection_withhold(&job->selection);
    statement->job = job;
}

/* Whether this replica can vouch for its rows. An only voter has had no witness, so its rows must have passed a check
 * after the messages were deleted. */
static bool trusts_rows(struct group *group, const struct recorded *recorded, raft_index delete_index)
{
    raft_index last_index = delete_index != 0 ? delete_index : msg_job_index_to_confirm(&recorded->job);
    return self_check_has_passed(group, group_is_only_voter(group) ? last_index : 0);
}

/* Adds to the statement each slot in which the delete or the job `id` is recorded as purged. Considers only the
 * slots for which this node may sign. */
static enum err add_slots(struct node *node, struct bytes id, struct arena *arena,
                          struct certificate_statement *statement, struct why *why)
{
    struct certificate_slot *slots = arena_alloc(arena, node->groups_count * sizeof(*slots));
    statement->slots = slots;

    /* The id of a single delete contains its slot and log index, so only that slot is read. Any other id names a job,
     * and a job runs in all slots. */
    slot_id first_slot = 0;
    raft_index delete_index = 0;
    bool is_delete = parse_delete_id(node, id, &first_slot, &delete_index);
    slot_id end_slot = is_delete ? first_slot + 1 : node->groups_count;

    for (slot_id slot = first_slot; slot < end_slot; slot++) {
        struct group *group = &node->groups[slot];
        struct recorded recorded;
        if (attest_count_voters(group) == 0)
            continue;

        enum err err = is_delete ? read_delete(node, slot, delete_index, arena, &recorded)
                                 : read_job(node, slot, id, arena, &recorded);
        if (err == ERR_CORRUPT)
            damage_found(node, slot);
        else if (err != OK)
            node_fail(node, err, "cannot read the rows for a certificate");
        if (err != OK)
            return why_set(why, err, "cannot read slot %u", slot);

        if (!recorded.proof.is_purged || !trusts_rows(group, &recorded, delete_index))
            continue;

        /* The statement describes the delete or the job only once, as its first slot has recorded it. */
        if (statement->slots_count == 0)
            set_subject(node, &recorded, is_delete, arena, statement);
        slots[statement->slots_count++] = describe_slot(group, &recorded);
    }
    return OK;
}

/* Signs a statement that has at least one slot. It is about either a delete or a job. */
static void sign(const struct node *node, struct certificate_part *part)
{
    const struct certificate_statement *statement = &part->statement;
    bool is_about_delete = statement->record != NULL, is_about_job = statement->job != NULL;
    assert(is_about_delete != is_about_job);
    if (is_about_delete)
        assert(statement->slots_count == 1);

    certificate_sign(node->world.key, statement, part->signature);
}

enum err attest(struct node *node, struct bytes id, struct buf *out, struct why *why)
{
    if (node->world.key == NULL)
        return why_set(why, ERR_NOT_SUPPORTED, "this node has no key");
    struct certificate_part part = {.statement = {.cluster = node->published_identity,
                                                  .node = node->options.id,
                                                  .incarnation = store_identity(node->store)->incarnation,
                                                  .build = LETHE_VERSION,
                                                  .removed = node->removed,
                                                  .removed_count = node->removed_count}};

    struct arena arena;
    arena_init(&arena);
    enum err err = add_slots(node, id, &arena, &part.statement, why);
    if (err == OK) {
        certificate_key_public(node->world.key, part.public_key);
        if (part.statement.slots_count > 0)
            sign(node, &part);
        attested_encode(out, &part);
    }

    arena_done(&arena);
    return err;
}
