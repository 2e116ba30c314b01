/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the rows of applied entries durable. At first the rows are only in memory, where a crash loses them. So
 * their entries stay in the Raft log until the rows are in a table (SST file) of RocksDB, and are applied again after a
 * crash.
 *
 * A flush writes the rows of all slots to a table, on a background thread. It begins when there are enough rows for
 * a table, when flush_want was called, or after NODE_FLUSH_MS. More frequent flushes would cost more disk writes,
 * because RocksDB merges each small table into a large one. If the table might not fit on the disk, the rows stay in
 * memory. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/disk/background.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/upkeep/state.h"
#include "sys/failpoint.h"
#include "sys/log.h"

struct flush {
    struct node_background_job job;
    bool is_wanted, is_busy;
    uint64_t since_ms; /* since when there have been unflushed rows */
    uint64_t retry_ms; /* earliest next attempt after the disk was full */
    enum err err;      /* the background thread sets err and why */
    struct why why;
};

struct flush *flush_new(uint64_t now_ms)
{
    struct flush *flush = alloc_zero(sizeof(*flush));
    flush->since_ms = now_ms;
    return flush;
}

void flush_free(struct flush *flush)
{
    assert(!flush->is_busy);
    free(flush);
}

void flush_want(struct node *node)
{
    node->upkeep->flush->is_wanted = true;
}

static void flush_run(struct node_background_job *job)
{
    struct flush *flush = CONTAINER_OF(job, struct flush, job);
    FAILPOINT("flush.begin");
    flush->err = store_flush(job->node->store, &flush->why);
    FAILPOINT("flush.end");
}

static void group_durable(struct group *group)
{
    struct slot_upkeep *upkeep = upkeep_of(group);
    assert(upkeep->flushing <= group->applied);
    if (upkeep->flushing > group->durable_applied) {
        group->durable_applied = upkeep->flushing;
        group_dirty(group);
        group_touch(group);
    }
    upkeep->flushing = 0;
    if (group->durable_applied == group->applied)
        list_remove(&group->undurable);
    raft_log_continue(group);
}

static void flush_done(struct node_background_job *job)
{
    struct flush *flush = CONTAINER_OF(job, struct flush, job);
    struct list *undurable = &job->node->undurable;
    assert(flush->is_busy);
    flush->is_busy = false;
    if (flush->err == ERR_DISK_FULL) {
        log_every(60000, LOG_LEVEL_WARN, "node", "cannot write the rows in memory to a table, trying again",
                  "detail=%s", LOG_QUOTED(flush->why.text));
        flush->is_wanted = true;
        flush->retry_ms = job->node->now_ms + NODE_SECOND_MS;
        return;
    }
    if (flush->err != OK) {
        node_fail(job->node, flush->err, flush->why.text);
        return;
    }
    for (struct list *item = undurable->next; item != undurable;) {
        struct group *group = CONTAINER_OF(item, struct group, undurable);
        item = item->next;
        group_durable(group);
    }
}

static void flush_forget(struct node_background_job *job)
{
    CONTAINER_OF(job, struct flush, job)->is_busy = false;
}

void flush_tick(struct node *node)
{
    struct flush *flush = node->upkeep->flush;
    if (list_is_empty(&node->undurable)) {
        flush->since_ms = node->now_ms;
        flush->is_wanted = false;
        return;
    }
    bool is_due =
        flush->is_wanted || store_is_flush_due(node->store) || node->now_ms - flush->since_ms >= NODE_FLUSH_MS;
    if (flush->is_busy || !is_due || node->now_ms < flush->retry_ms)
        return;
    for (struct list *item = node->undurable.next; item != &node->undurable; item = item->next) {
        struct group *group = CONTAINER_OF(item, struct group, undurable);
        upkeep_of(group)->flushing = group->applied;
    }
    flush->is_wanted = false;
    flush->is_busy = true;
    flush->since_ms = node->now_ms;
    flush->job = (struct node_background_job){
        .lane = NODE_BACKGROUND_FLUSH, .run = flush_run, .done = flush_done, .forget = flush_forget};
    background_submit(node, &flush->job);
}
