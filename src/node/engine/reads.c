/* SPDX-License-Identifier: Apache-2.0 */
/* A look at a command has rounds of two steps:
 *
 *   1. The loop makes the lookups of the command without waiting (msg_look_ahead). Their results stay in the caches of
 *      the state machine. The disk thread owns these caches while it applies or installs; the step is due until then.
 *   2. Read threads repeat the lookups that would have waited (msg_read_missing). This fills the store's cache.
 *
 * It ends when step 1 finds everything, after an error, or after NODE_LOOK_ROUNDS: the cache may be too small. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/engine/background.h"
#include "node/engine/disk.h"
#include "node/engine/engine.h"
#include "node/engine/limits.h"
#include "node/engine/reads.h"

struct look {
    struct group *group;
    struct list link;     /* in reads.looks of its slot, until it ends */
    struct list due;      /* in reads.due */
    struct blob *command; /* owned; NULL: an entry without one */
    raft_index index;     /* of its entry; 0: it is not in the log */
    reads_function *read; /* in place of a command; it has one round */
    uint64_t arg;
    struct msg_missing missing;
    struct list jobs; /* struct read_job: with the read threads, or waiting for one */
    uint32_t rounds;
    bool is_held;    /* by the caller of reads_check */
    bool is_awaited; /* by the parked entries of the group */
    struct why why;  /* of the first error */
};

struct read_job {
    struct node_background_job job;
    struct look *look;
    struct list link; /* in look->jobs */
    uint32_t share, shares;
    enum err err;
    struct why why;
};

struct reads {
    struct list *looks; /* owned array, by slot */
    uint32_t looks_count;
    struct list due;
    uint64_t slow_until_ms; /* a lookup would have waited not long before */
};

/* ---- a look ---------------------------------------------------------------------------------- */

static struct look *look_new(struct group *group, raft_index index, struct blob *command)
{
    struct reads *reads = group->node->reads;
    struct look *look = alloc_zero(sizeof(*look));
    look->group = group;
    look->index = index;
    look->command = command == NULL ? NULL : blob_ref(command);
    list_init(&look->due);
    list_init(&look->jobs);
    list_append(&reads->looks[group->slot], &look->link);
    reads->looks_count++;
    return look;
}

static void look_free(struct look *look)
{
    blob_unref(look->command);
    free(look->missing.messages);
    free(look);
}

static void look_end(struct look *look)
{
    assert(list_is_empty(&look->jobs));
    list_remove(&look->due);
    list_remove(&look->link);
    look->group->node->reads->looks_count--;
    if (look->is_awaited)
        disk_resume(look->group);
    if (!look->is_held)
        look_free(look);
}

enum err look_result(const struct look *look, struct why *why)
{
    *why = look->why;
    return list_is_empty(&look->link) ? look->why.err : ERR_WOULD_WAIT;
}

static void read_job_free(struct read_job *read)
{
    list_remove(&read->link);
    free(read);
}

/* Admission no longer counts the command. If its reads stayed in the queue, refused commands would fill the memory. */
void look_release(struct look *look)
{
    if (look == NULL)
        return;
    look->is_held = false;
    if (list_is_empty(&look->link)) {
        look_free(look);
        return;
    }
    LIST_EACH (item, &look->jobs) {
        struct read_job *read = CONTAINER_OF(item, struct read_job, link);
        if (!MUTANT(refused_is_read) && background_cancel(&read->job))
            read_job_free(read);
    }
    if (list_is_empty(&look->jobs))
        look_end(look);
}

static struct bytes command_bytes(const struct blob *command)
{
    return command == NULL ? BYTES_NONE : blob_bytes(command);
}

/* A malformed command is not an error here: it is found when it is applied. */
static enum err note_error(struct node *node, enum err err)
{
    if (err == ERR_DISK_FAILED)
        atomic_store(&node->read_failed, true); /* the next turn ends the node */
    return err == ERR_DISK_FAILED || err == ERR_CORRUPT ? err : OK;
}

/* ---- step 2 ---------------------------------------------------------------------------------- */

static void job_run(struct node_background_job *job)
{
    struct read_job *read = CONTAINER_OF(job, struct read_job, job);
    const struct look *look = read->look;
    if (look->read != NULL) {
        look->read(job->node, look->group->slot, look->arg);
        return;
    }
    read->err = msg_read_missing(job->node->msg, look->group->slot, command_bytes(look->command), &look->missing,
                                 read->share, read->shares, &read->why);
}

static void job_forget(struct node_background_job *job)
{
    read_job_free(CONTAINER_OF(job, struct read_job, job));
}

static void job_done(struct node_background_job *job)
{
    struct read_job *read = CONTAINER_OF(job, struct read_job, job);
    struct look *look = read->look;
    if (note_error(job->node, read->err) != OK && look->why.err == OK && !MUTANT(read_thread_hides_damage))
        (void)why_set(&look->why, read->err, "%s", read->why.text);
    read_job_free(read);
    if (!list_is_empty(&look->jobs))
        return;
    if (look->why.err != OK || look->read != NULL || ++look->rounds == NODE_LOOK_ROUNDS)
        look_end(look);
    else
        list_append(&look->group->node->reads->due, &look->due);
}

static void look_read(struct look *look)
{
    struct node *node = look->group->node;
    uint32_t shares = MAX(MIN(look->missing.count, (uint32_t)NODE_LOOK_SHARES), 1u);
    node->reads->slow_until_ms = node->now_ms + NODE_READS_SLOW_MS;
    STAT_ADD(node, reads_ahead_total, MAX(look->missing.count, 1u));
    for (uint32_t i = 0; i < shares; i++) {
        struct read_job *read = alloc(sizeof(*read));
        *read = (struct read_job){
            .job = {.lane = NODE_BACKGROUND_READ, .run = job_run, .done = job_done, .forget = job_forget},
            .look = look,
            .share = i,
            .shares = shares};
        list_append(&look->jobs, &read->link);
        background_submit(node, &read->job);
    }
}

/* ---- step 1 ---------------------------------------------------------------------------------- */

/* Errors: ERR_WOULD_WAIT, and as reads_check */
static enum err look_up(struct group *group, const struct blob *command, struct msg_missing *missing, struct why *why)
{
    struct node *node = group->node;
    assert(!disk_uses_msg(node));
    if (node->is_failed)
        return OK;
    /* The caches would keep rows that an install is about to change. */
    if ((!replica_is_complete(group) || replica_is_halted(group)) && !MUTANT(looks_during_install))
        return OK;
    enum err err = msg_look_ahead(node->msg, group->slot, command_bytes(command), missing, why);
    return err == ERR_WOULD_WAIT ? err : note_error(node, err);
}

static void look_go_on(struct look *look)
{
    struct why why = {0};
    bool is_needed = look->is_held || look->index > look->group->applied;
    enum err err = is_needed ? look_up(look->group, look->command, &look->missing, &why) : OK;
    if (err == ERR_WOULD_WAIT) {
        look_read(look);
        return;
    }
    if (err != OK)
        (void)why_set(&look->why, err, "%s", why.text);
    look_end(look);
}

void reads_turn(struct node *node)
{
    struct list *due = &node->reads->due;
    for (struct list *item = list_first(due); item != NULL && !disk_uses_msg(node); item = list_first(due)) {
        list_remove(item);
        look_go_on(CONTAINER_OF(item, struct look, due));
    }
}

/* ---- who looks ------------------------------------------------------------------------------- */

struct look *reads_check(struct group *group, struct blob *command, enum err *ret_err, struct why *why)
{
    struct msg_missing missing = {0};
    bool is_due = disk_uses_msg(group->node);
    *ret_err = is_due ? ERR_WOULD_WAIT : look_up(group, command, &missing, why);
    if (*ret_err != ERR_WOULD_WAIT) {
        free(missing.messages);
        return NULL;
    }
    struct look *look = look_new(group, 0, command);
    look->is_held = true;
    look->missing = missing;
    if (is_due)
        list_append(&group->node->reads->due, &look->due);
    else
        look_read(look);
    return look;
}

static bool is_in_memory(struct group *group, reads_function *read, uint64_t arg)
{
    store_forbid_waiting(true);
    read(group->node, group->slot, arg);
    bool would_wait = store_would_have_waited();
    store_forbid_waiting(false);
    return !would_wait;
}

struct look *reads_fetch(struct group *group, reads_function *read, uint64_t arg)
{
    if (is_in_memory(group, read, arg))
        return NULL;
    struct look *look = look_new(group, 0, NULL);
    look->is_held = true;
    look->read = read;
    look->arg = arg;
    look_read(look);
    return look;
}

static struct look *look_soon(struct group *group, raft_index index, struct blob *command)
{
    struct look *look = look_new(group, index, command);
    list_append(&group->node->reads->due, &look->due);
    return look;
}

void reads_expect(struct group *group, raft_index index, struct blob *command)
{
    struct node *node = group->node;
    bool is_slow = node->now_ms < node->reads->slow_until_ms || disk_is_parked(group);
    if (is_slow && !group_is_only_voter(group) && node->reads->looks_count < NODE_LOOKS_MAX)
        (void)look_soon(group, index, command);
}

static struct look *look_at_entry(struct group *group, const struct disk_entry *entry)
{
    struct blob *command = entry->kind == RAFT_ENTRY_DATA ? entry->payload : NULL;
    LIST_EACH (item, &group->node->reads->looks[group->slot]) {
        struct look *look = CONTAINER_OF(item, struct look, link);
        if (look->index == entry->index && look->command == command)
            return look;
    }
    return look_soon(group, entry->index, command);
}

void reads_for_parked(struct group *group)
{
    struct disk_apply *parked = disk_parked(group);
    group->node->reads->slow_until_ms = group->node->now_ms + NODE_READS_SLOW_MS;
    look_at_entry(group, &parked->entries[0])->is_awaited = true;
    for (uint32_t i = 1; i < MIN(parked->entries_count, (uint32_t)NODE_LOOK_ENTRIES); i++) {
        struct disk_entry *entry = &parked->entries[i];
        if (entry->kind == RAFT_ENTRY_DATA && !entry->was_looked_at && !MUTANT(reads_one_by_one)) {
            entry->was_looked_at = true;
            (void)look_at_entry(group, entry);
        }
    }
}

/* ---- periodic work --------------------------------------------------------------------------- */

static void gate_run(struct node_background_job *job)
{
    const struct reads_gate *gate = CONTAINER_OF(job, struct reads_gate, job);
    gate->read(job->node, gate->slot, gate->arg);
}

static void gate_done(struct node_background_job *job)
{
    struct reads_gate *gate = CONTAINER_OF(job, struct reads_gate, job);
    gate->is_reading = false;
    gate->rounds++;
}

bool reads_pass(struct reads_gate *gate, struct group *group, reads_function *read, uint64_t arg)
{
    if (gate->is_reading)
        return false;
    /* The rows may have left the cache again, or the work needs other ones now. */
    uint32_t rounds_max = MUTANT(upkeep_waits) ? 0 : MUTANT(upkeep_trusts_read) ? 1 : NODE_LOOK_ROUNDS;
    if (gate->rounds >= rounds_max || is_in_memory(group, read, arg)) {
        gate->rounds = 0;
        return true;
    }
    *gate = (struct reads_gate){
        .job = {.lane = NODE_BACKGROUND_READ, .run = gate_run, .done = gate_done, .forget = gate_done},
        .slot = group->slot,
        .arg = arg,
        .read = read,
        .rounds = gate->rounds,
        .is_reading = true};
    background_submit(group->node, &gate->job);
    return false;
}

/* ---- made and freed -------------------------------------------------------------------------- */

bool reads_are_idle(const struct node *node)
{
    return node->reads->looks_count == 0;
}

void reads_new(struct node *node)
{
    struct reads *reads = node->reads = alloc_zero(sizeof(*reads));
    reads->looks = alloc_array(node->groups_count, sizeof(*reads->looks));
    for (uint32_t i = 0; i < node->groups_count; i++)
        list_init(&reads->looks[i]);
    list_init(&reads->due);
}

void reads_free(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++)
        LIST_EACH (item, &node->reads->looks[i])
            look_free(CONTAINER_OF(item, struct look, link));
    free(node->reads->looks);
    free(node->reads);
}
