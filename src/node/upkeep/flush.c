/* SPDX-License-Identifier: Apache-2.0 */
/* Flushes the memtables on a background thread, when they have enough rows for a table. That keeps RocksDB's
 * write-ahead log short.
 *
 * RocksDB would flush by itself a little later. But it would flush only one column family, which frees no file of
 * the write-ahead log. And it would not check that the table fits on the disk: after a failed flush, all writes
 * wait, also those of deletes. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/disk/background.h"
#include "node/health/fail.h"
#include "node/limits.h"
#include "node/upkeep/state.h"
#include "sys/failpoint.h"
#include "sys/log.h"

enum { FULL_LOG_MS = 60000 }; /* interval of the log line about a disk that is too full for a flush */

struct flush {
    struct node_background_task task;
    bool is_busy;
    uint64_t retry_ms; /* the time of the next attempt, after the disk was full; 0: none */
    enum err err;      /* the background thread sets err and why */
    struct why why;
};

struct flush *flush_new(void)
{
    return alloc_zero(sizeof(struct flush));
}

void flush_free(struct flush *flush)
{
    assert(!flush->is_busy);
    free(flush);
}

/* Does the flush. Thread: background */
static void flush_run(struct node_background_task *task)
{
    struct flush *flush = CONTAINER_OF(task, struct flush, task);
    FAILPOINT("flush.begin");
    flush->err = store_flush(task->node->store, &flush->why);
    FAILPOINT("flush.end");
}

static void flush_done(struct node_background_task *task)
{
    struct flush *flush = CONTAINER_OF(task, struct flush, task);
    assert(flush->is_busy);
    flush->is_busy = false;

    if (flush->err == ERR_DISK_FULL) {
        log_every(FULL_LOG_MS, LOG_LEVEL_WARN, "node", "cannot write the rows in memory to a table, trying again",
                  "detail=%s", LOG_QUOTED(flush->why.text));
        flush->retry_ms = task->node->now_ms + NODE_SECOND_MS;
    } else if (flush->err != OK) {
        node_fail(task->node, flush->err, flush->why.text);
    }
}

static void flush_forget(struct node_background_task *task)
{
    CONTAINER_OF(task, struct flush, task)->is_busy = false;
}

void flush_tick(struct node *node)
{
    struct flush *flush = node->upkeep->flush;

    bool is_due = flush->retry_ms != 0 ? node->now_ms >= flush->retry_ms : store_is_flush_due(node->store);
    if (flush->is_busy || !is_due)
        return;

    flush->is_busy = true;
    flush->retry_ms = 0;
    flush->task = (struct node_background_task){
        .worker = NODE_BACKGROUND_FLUSH, .run = flush_run, .done = flush_done, .forget = flush_forget};
    background_submit(node, &flush->task);
}
