/* SPDX-License-Identifier: Apache-2.0 */
/* The compaction job, with which an operator has RocksDB rewrite all its SST files, or those of one family. A
 * compaction does not ensure that the bytes of deleted messages leave the disk; only a purge does (erasure/purge.c).
 *
 * The job compacts one family after another on a background thread, because a family can take minutes. */
#include <stdlib.h>
#include <string.h>

#include "node/jobs/compaction.h"
#include "node/jobs/jobs.h"

#include "base/alloc.h"
#include "node/disk/background.h"
#include "node/state/node_state.h"
#include "sys/log.h"

struct compaction {
    atomic_bool may_be_queued; /* the loop must look in the job table for a queued compaction. Thread: any */

    bool is_running;
    char job_id[NODE_JOB_ID_BYTES];
    /* enum store_family: the job covers [first_family, end_family), and has reached current_family */
    int first_family, current_family, end_family;

    bool is_in_background; /* the background thread owns the fields below */
    struct node_background_task work;
    uint64_t before_bytes[STORE_FAMILIES], after_bytes;
    bool is_stopped_by_shutdown;
    enum err err;
    struct why why;
};

struct compaction *compaction_new(void)
{
    return alloc_zero(sizeof(struct compaction));
}

void compaction_free(struct compaction *compaction)
{
    assert(compaction == NULL || !compaction->is_in_background);
    free(compaction);
}

/* Compacts the current family, and then measures its size. Thread: background */
static void compact_family_run(struct node_background_task *work)
{
    struct compaction *compaction = work->node->compaction;
    struct store *store = work->node->store;
    enum store_family family = (enum store_family)compaction->current_family;
    compaction->err = OK;

    /* Measure all "before" sizes at the start of the job, because compacting one family can change the sizes of the
     * others. The sizes count only files, so first flush the rows that are still in memory. */
    if (compaction->current_family == compaction->first_family) {
        compaction->err = store_flush(store, &compaction->why);
        for (int i = 0; i < STORE_FAMILIES; i++)
            compaction->before_bytes[i] = store_family_bytes(store, (enum store_family)i);
    }

    if (compaction->err == OK) {
        compaction->err = store_compact(store, family, &compaction->is_stopped_by_shutdown, &compaction->why);
        compaction->after_bytes = store_family_bytes(store, family);
    }
}

/* Ends the compaction job in this state. `text` says why it has failed, or is NULL. */
static void end_job(struct node *node, enum node_job_state state, const char *text)
{
    struct compaction *compaction = node->compaction;
    compaction->is_running = false;
    jobs_end(node->job_table, compaction->job_id, state, text, node_time_ms(node));
    log_info("node", "compaction ended", "job=%s families=%d state=%s", compaction->job_id,
             compaction->current_family - compaction->first_family, node_job_state_slug(state));
}

/* Starts to compact the current family, or ends the job if it is cancelled or complete. */
static void continue_job(struct node *node)
{
    struct compaction *compaction = node->compaction;
    if (jobs_is_cancelled(node->job_table, compaction->job_id)) {
        end_job(node, NODE_JOB_CANCELLED, NULL);
    } else if (compaction->current_family == compaction->end_family) {
        end_job(node, NODE_JOB_DONE, NULL);
    } else {
        compaction->is_in_background = true;
        background_submit(node, &compaction->work);
    }
}

static void compact_family_done(struct node_background_task *work)
{
    struct node *node = work->node;
    struct compaction *compaction = node->compaction;
    assert(compaction->is_running && compaction->is_in_background);
    compaction->is_in_background = false;

    if (compaction->err != OK) {
        end_job(node, NODE_JOB_FAILED, compaction->why.text);
        return;
    }
    if (compaction->is_stopped_by_shutdown) {
        end_job(node, NODE_JOB_FAILED, "the node stops");
        return;
    }

    struct node_job_item item = {.result = "ok",
                                 .family = store_family_name((enum store_family)compaction->current_family),
                                 .before_bytes = compaction->before_bytes[compaction->current_family],
                                 .after_bytes = compaction->after_bytes};
    jobs_add_item(node->job_table, compaction->job_id, &item);

    compaction->current_family++;
    jobs_set_progress(node->job_table, compaction->job_id,
                      (uint64_t)(compaction->current_family - compaction->first_family));
    continue_job(node);
}

static void compact_family_abandoned(struct node_background_task *work)
{
    work->node->compaction->is_in_background = false;
}

void compaction_turn(struct node *node)
{
    struct compaction *compaction = node->compaction;
    if (compaction->is_running)
        return;
    if (!atomic_exchange(&compaction->may_be_queued, false))
        return;

    /* Get the id and the target of the job that node_start_compaction has queued, unless it was cancelled since. */
    int64_t target;
    if (!jobs_begin(node->job_table, NODE_JOB_COMPACTION, node_time_ms(node), compaction->job_id, &target))
        return;

    int family = (int)target;
    bool is_all = family == STORE_FAMILIES;
    compaction->is_running = true;
    compaction->first_family = compaction->current_family = is_all ? 0 : family;
    compaction->end_family = is_all ? STORE_FAMILIES : family + 1;
    compaction->work = (struct node_background_task){.worker = NODE_BACKGROUND_COMPACTION,
                                                     .run = compact_family_run,
                                                     .done = compact_family_done,
                                                     .forget = compact_family_abandoned};

    log_info("node", "compaction started", "job=%s family=%s", compaction->job_id,
             is_all ? "all" : store_family_name((enum store_family)family));
    continue_job(node);
}

/* ---- node.h: any thread ---------------------------------------------------------------------- */

/* Sets *ret to the family with this name, or to STORE_FAMILIES (all) if name is NULL. The error lists the valid
 * names. */
static enum err find_family(const char *name, int *ret, struct why *why)
{
    struct buf names = BUF_INIT;
    *ret = name == NULL ? STORE_FAMILIES : -1;
    for (int i = 0; i < STORE_FAMILIES; i++) {
        const char *known = store_family_name((enum store_family)i);
        buf_printf(&names, "%s%s", i > 0 ? ", " : "", known);
        if (name != NULL && strcmp(known, name) == 0)
            *ret = i;
    }

    enum err err = OK;
    if (*ret < 0)
        err = why_set(why, ERR_BAD_PARAMETER, "there is no family '%.40s': %s", name, buf_string(&names));
    buf_done(&names);
    return err;
}

enum err node_start_compaction(struct node *node, const char *family, char *ret_id, struct why *why)
{
    int target;
    enum err err = find_family(family, &target, why);
    if (err != OK)
        return err;
    if (atomic_load_explicit(&node->draining, memory_order_relaxed))
        return why_set(why, ERR_STOPPING, "%s", err_sentence(ERR_STOPPING));

    uint64_t families_count = target == STORE_FAMILIES ? STORE_FAMILIES : 1;
    err = jobs_add(node->job_table, NODE_JOB_COMPACTION, target, families_count, node_time_ms(node), ret_id, why);
    if (err == OK) {
        atomic_store(&node->compaction->may_be_queued, true);
        node->world.wake(node->world.arg);
    }
    return err;
}
