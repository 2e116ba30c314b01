/* SPDX-License-Identifier: Apache-2.0 */
/* Repairs tables of the store that have a damaged block. As long as the block is there, each read near it fails,
 * also of rows that an install has written since. So:
 *
 *   1. Find the slots whose rows cannot be read because of the block.
 *   2. Each of them gets a full install (damage.c), if other replicas have the rows.
 *   3. When all of them have removed their old rows, the block is not needed, and is cut out of its table.
 *
 * Until then, the database is not compacted. A node that has the only copy of a slot keeps the block, and with
 * it all rows that can be read.
 *
 * The store remembers each block that a reader, a check or a compaction has met, also over a restart. The node asks it
 * every second. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/checks/state.h"
#include "node/engine/alarm.h"
#include "node/engine/background.h"
#include "sys/log.h"

struct repair {
    struct node_background_job job;
    bool is_busy; /* the background thread owns the fields below */
    struct store_damage damage;
    bool has_damage;   /* damage is the block that is being repaired */
    const char *alarm; /* why the block cannot be repaired, and what to do; or NULL */
    bool *slots;       /* owned; by slot: it needed the block when that was found */
    uint32_t cut;      /* blocks in this run */
    enum err err;
    struct why why;
};

struct repair *repair_new(uint32_t slots)
{
    struct repair *repair = alloc_zero(sizeof(*repair));
    repair->slots = alloc_array(slots, sizeof(*repair->slots));
    return repair;
}

void repair_free(struct repair *repair)
{
    assert(!repair->is_busy);
    free(repair->slots);
    free(repair);
}

/* ---- background thread ----------------------------------------------------------------------- */

static bool needs_block(const struct repair *repair, struct store *store, uint32_t slot)
{
    return repair->slots[slot] && !store_is_replaced_since(store, &repair->damage, slot);
}

static bool is_needed(const struct repair *repair, const struct node *node)
{
    if (MUTANT(damage_cut_early))
        return false;
    for (uint32_t i = 0; i < node->groups_count; i++)
        if (needs_block(repair, node->store, i))
            return true;
    return false;
}

/* Finds the slots that need the first damaged block, unless that was done before. */
static void find_slots(struct repair *repair, struct node *node)
{
    struct store_damage found;
    bool is_repairable, is_found = store_find_damage(node->store, &found, &is_repairable);
    bool has_damage = is_found && is_repairable;
    bool is_known = repair->has_damage && has_damage && found.table == repair->damage.table &&
                    found.offset == repair->damage.offset;
    repair->has_damage = has_damage;
    repair->alarm = NULL;
    if (is_found && !is_repairable) {
        repair->alarm = found.is_untested ? "the database has a damaged table, and its repair has not been tested "
                                            "with this version of RocksDB: replace this node"
                                          : "the database has a damaged table that cannot be repaired: replace "
                                            "this node";
    }
    if (!has_damage || is_known)
        return;
    repair->damage = found;
    memset(repair->slots, 0, node->groups_count * sizeof(*repair->slots));
    repair->err = store_damaged_slots(node->store, &found, repair->slots);
}

static void repair_run(struct node_background_job *job)
{
    struct repair *repair = CONTAINER_OF(job, struct repair, job);
    struct node *node = job->node;
    repair->err = OK;
    repair->cut = 0;
    find_slots(repair, node);
    while (repair->err == OK && repair->has_damage && !is_needed(repair, node)) {
        repair->err = store_cut_damage(node->store, &repair->damage, &repair->why);
        if (repair->err == ERR_DISK_FULL) { /* again in a second */
            repair->err = OK;
            return;
        }
        repair->has_damage = false;
        repair->cut++;
        if (repair->err == OK)
            find_slots(repair, node);
    }
}

/* ---- loop ------------------------------------------------------------------------------------ */

static void repair_done(struct node_background_job *job)
{
    struct repair *repair = CONTAINER_OF(job, struct repair, job);
    struct node *node = job->node;
    struct checks *checks = node->checks;
    assert(repair->is_busy);
    repair->is_busy = false;
    if (repair->err != OK) {
        node_fail(node, repair->err, repair->why.text);
        return;
    }
    if (repair->alarm != NULL)
        alarm_raise(node, NODE_ALARM_CORRUPT, "%s", repair->alarm);
    if (repair->cut > 0)
        log_info("node", "removed damaged blocks from a table", "blocks=%u", repair->cut);
    checks->has_damage = repair->has_damage;
    checks->is_unrepairable = repair->alarm != NULL;
    checks->damage = repair->damage;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        bool needs = repair->has_damage && needs_block(repair, node->store, i);
        if (needs && !checks->slots[i].needs_block) {
            log_warn("node", "rows of a slot cannot be read: a table is damaged", "slot=%u table=%" PRIu64, i,
                     repair->damage.table);
        }
        checks->slots[i].needs_block = needs;
        if (repair->cut > 0) /* what readers met was probably that; else they meet it again */
            atomic_store(&node->groups[i].is_damaged, false);
    }
    damage_look(node);
}

static void repair_forget(struct node_background_job *job)
{
    CONTAINER_OF(job, struct repair, job)->is_busy = false;
}

void repair_start(struct node *node)
{
    struct repair *repair = node->checks->repair;
    if (repair->is_busy)
        return;
    repair->is_busy = true;
    repair->job = (struct node_background_job){
        .lane = NODE_BACKGROUND_COMPACTION, .run = repair_run, .done = repair_done, .forget = repair_forget};
    background_submit(node, &repair->job);
}
