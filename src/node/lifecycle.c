/* SPDX-License-Identifier: Apache-2.0 */
/* Creates and frees a node, and checks its options. Each subdirectory of src/node has functions that create and free
 * its own state; the order in which they are called matters only where a comment says so. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/disk/background.h"
#include "node/disk/disk.h"
#include "node/disk/reads.h"
#include "node/disk/space.h"
#include "node/health/alarm.h"
#include "node/health/health.h"
#include "node/internal.h"
#include "node/notifications/notifications.h"
#include "node/notifications/subscriptions.h"
#include "node/state/node_state.h"
#include "node/time/cluster_time.h"
#include "node/time/last_backup.h"
#include "wire/level.h"
#include "wire/limits.h"

void node_options_init(struct node_options *options)
{
    *options = (struct node_options)
    {
        .buffer_bytes = 64 * CONFIG_MIB, .store_threads = STORE_THREADS, .read_threads_max = NODE_READ_WORKERS,
        .leave_delay_ms = 10000, .feature_level = wire_feature_level(),
        CONFIG_TABLE(CONFIG_INIT, CONFIG_SKIP, CONFIG_SKIP)
    };
}

/* ---- options --------------------------------------------------------------------------------- */

/* Checks the list of members: its length, that the names are valid and unique, and that this node is in it. An empty
 * list is valid, and means a cluster of one node. */
static enum err check_members(const struct node_options *options, struct why *why)
{
    if (options->members_count > NODE_MEMBERS_MAX) {
        return why_set(why, ERR_BAD_CONFIG, "there are %u members, the limit is %d", options->members_count,
                       NODE_MEMBERS_MAX);
    }

    bool has_self = options->members_count == 0; /* an empty list stands for this node */
    for (uint32_t i = 0; i < options->members_count; i++) {
        const char *name = options->members[i].name;
        has_self |= strcmp(name, options->name) == 0;
        if (!name_is_valid(bytes_of_string(name)))
            return why_set(why, ERR_BAD_CONFIG, "member '%s': a name has " NAME_RULE, name);
        for (uint32_t k = 0; k < i; k++)
            if (strcmp(options->members[k].name, name) == 0)
                return why_set(why, ERR_BAD_CONFIG, "member %s is listed twice", name);
    }
    return has_self ? OK : why_set(why, ERR_BAD_CONFIG, "node '%s' is missing in the members", options->name);
}

static enum err check_options(const struct node_options *options, struct why *why)
{
    if (options->slot_count == 0 || options->slot_count > SLOTS_MAX)
        return why_set(why, ERR_BAD_CONFIG, "%" PRIu64 " slots: must be 1 to 4096", options->slot_count);
    if (options->tick_ms == 0 || options->submit_max_commands == 0 || options->submit_max_bytes == 0)
        return why_set(why, ERR_BAD_CONFIG, "the tick and the limits of the queue must not be 0");
    if (options->replica_count == 0 || options->replica_count > RAFT_MEMBERS_MAX) {
        return why_set(why, ERR_BAD_CONFIG, "%" PRIu64 " replicas of a slot: must be 1 to %d", options->replica_count,
                       RAFT_MEMBERS_MAX);
    }
    return check_members(options, why);
}

static int compare_member_names(const void *a, const void *b)
{
    return name_compare(((const struct node_member *)a)->name, ((const struct node_member *)b)->name);
}

static bool is_id_taken(const struct node_member *members, uint32_t count, node_id id)
{
    for (uint32_t i = 0; i < count; i++)
        if (members[i].id == id)
            return true;
    return false;
}

static node_id lowest_free_id(const struct node_member *members, uint32_t count)
{
    node_id id = 1;
    while (is_id_taken(members, count, id))
        id++;
    return id;
}

/* Sorts the members by name, and gives those without an id the one that they would have in a new cluster. A name
 * that is a number is also the id; the other names get the lowest free ids. */
static void sort_and_number_members(struct node_member *members, uint32_t count)
{
    qsort(members, count, sizeof(*members), compare_member_names);
    for (uint32_t i = 0; i < count; i++) {
        /* Names that are numbers are sorted first, so no later member can claim an id that is chosen here. */
        if (members[i].id == 0)
            members[i].id = name_number(members[i].name);
        if (members[i].id == 0)
            members[i].id = lowest_free_id(members, i);
    }
}

/* Copies the options into the node, which gets its own list of members. Takes the node's id from that list. */
static void copy_options(struct node *node, const struct node_options *options)
{
    /* One more element, so that there is room for this node if the list is empty. */
    struct node_member *members = alloc_array(options->members_count + 1, sizeof(*members));
    node->options = *options;
    node->options.members = members;
    for (uint32_t i = 0; i < options->members_count; i++)
        members[i] = options->members[i];

    node->has_no_member_list = options->members_count == 0;
    if (node->has_no_member_list) { /* a cluster of one: the node itself */
        (void)snprintf(members[0].name, NAME_SIZE, "%s", options->name);
        (void)snprintf(members[0].address, NODE_ADDRESS_MAX_BYTES, "%s", options->listen);
        (void)snprintf(members[0].http_address, NODE_ADDRESS_MAX_BYTES, "%s", options->http_address);
        node->options.members_count = 1;
    }

    /* Give each member an id, and find this node among them. options->name belongs to the caller, so point to the
     * name in the node's own list instead. */
    sort_and_number_members(members, node->options.members_count);
    for (uint32_t i = 0; i < node->options.members_count; i++) {
        if (strcmp(members[i].name, options->name) == 0) {
            node->options.id = members[i].id;
            node->options.name = members[i].name;
        }
    }
}

/* ---- creating and freeing -------------------------------------------------------------------- */

/* Creates node->driver, which has the loop's timers, its statistics, and the settings for starting Raft groups
 * (`boot`). */
static void driver_new(struct node *node, const struct node_boot *boot)
{
    struct driver *driver = alloc_zero(sizeof(*driver));
    node->driver = driver;

    /* `boot` is only borrowed, but the groups can be started again later, as when the node joins a cluster. So copy
     * it, and also the limits that it points to. */
    driver->boot = *boot;
    if (boot->limits != NULL) {
        driver->limits = *boot->limits;
        driver->boot.limits = &driver->limits;
    }

    driver->last_tick_ms = driver->last_each_second_ms = node->now_ms;

    tune_new(node);
    stats_new(node);
}

static void driver_free(struct node *node)
{
    tune_free(node);
    stats_free(node);
    free(node->driver);
}

static void groups_new(struct node *node)
{
    node->groups_count = node->options.slot_count;
    node->groups = alloc_array(node->groups_count, sizeof(struct group));
    for (slot_id i = 0; i < node->groups_count; i++)
        group_init(&node->groups[i], node, i);

    list_init(&node->dirty);
    list_init(&node->stats_stale);
    list_init(&node->commits_due);
}

/* Allocates a node and the state of all its parts. The caller then loads what is stored. */
static struct node *alloc_node(const struct node_options *options, const struct node_world *world, struct store *store,
                               struct msg *msg, const struct node_boot *boot)
{
    struct node *node = alloc_zero(sizeof(*node));
    node->world = *world;
    node->store = store;
    node->msg = msg;
    copy_options(node, options);
    node->now_ms = node_now_us(node) / 1000;
    arena_init(&node->scratch);
    mutex_init(&node->view_lock);

    time_new(node);
    last_backup_new(node);
    groups_new(node);
    driver_new(node, boot);

    alarm_new(node);
    health_new(node);
    notifications_new(node);
    subscriptions_new(node);
    background_new(node);
    reads_new(node);
    disk_new(node);
    space_new(node, boot);
    calls_new(node, node_call_table);

    /* catchup/ calls the given function when an install begins, so that the comparison of replicas (checks/) ignores
     * that peer's rows. */
    node->catchup = catchup_new(node->groups_count, digest_on_install_offered);
    node->checks = checks_new(node->groups_count);
    node->upkeep = upkeep_new(node->groups_count);
    node->purge = purge_new(node->groups_count);
    node->delete_jobs = delete_jobs_new(node->groups_count);
    node->proofs = proofs_new(node->groups_count);
    node->job_table = jobs_new(node->options.id, store_identity(store)->boot);
    node->compaction = compaction_new();
    node->check_jobs = check_jobs_new();
    return node;
}

enum err node_new(const struct node_options *options, const struct node_world *world, struct store *store,
                  struct msg *msg, const struct node_boot *boot, struct node **ret_node, struct why *why)
{
    enum err err = check_options(options, why);
    if (err != OK)
        return err;

    struct node *node = alloc_node(options, world, store, msg, boot);

    /* Load what is stored. The groups come last, because they need the members. */
    err = time_boot(node, why);
    if (err == OK)
        err = last_backup_boot(node, why);
    if (err == OK)
        err = members_boot(node, why);
    if (err == OK)
        err = boot_groups(node, boot, why);
    if (err != OK) {
        node_free(node);
        return err;
    }

    members_start(node);
    stats_publish(node);
    *ret_node = node;
    return OK;
}

void node_free(struct node *node)
{
    if (node == NULL)
        return;

    /* Ending a call can submit a background task, but the workers have stopped. */
    background_stop(node);
    node_end_calls(node);

    /* Drop the unfinished work first, because its callbacks use state that is freed below. */
    background_free(node);
    reads_free(node);
    disk_forget_tasks(node);

    catchup_free(node);
    checks_free(node);
    check_jobs_free(node->check_jobs);
    upkeep_free(node->upkeep);
    purge_free(node->purge);
    delete_jobs_free(node->delete_jobs, node->groups_count);
    proofs_free(node->proofs);
    compaction_free(node->compaction);
    jobs_free(node->job_table);

    for (uint32_t i = 0; i < node->groups_count; i++)
        group_done(&node->groups[i]);
    disk_free(node);
    space_free(node);
    time_free(node);
    calls_free(node);
    subscriptions_free(node);
    notifications_free(node);
    health_free(node);
    alarm_free(node);
    driver_free(node);

    mutex_done(&node->view_lock);
    arena_done(&node->scratch);
    free(node->groups);
    free((void *)(uintptr_t)node->options.members); /* allocated by copy_options; the casts remove const */
    members_free(node);
    last_backup_free(node);
    free(node);
}

/* ---- for worlds and tests -------------------------------------------------------------------- */

bool node_group_status(const struct node *node, slot_id slot, struct raft_status *ret)
{
    if (slot >= node->groups_count)
        return false;
    raft_status(node->groups[slot].raft, ret);
    return true;
}

struct raft *node_group_raft(struct node *node, slot_id slot)
{
    return node_group(node, slot)->raft;
}

void node_group_touch(struct node *node, slot_id slot)
{
    group_mark_dirty(node_group(node, slot));
    group_mark_stats_stale(node_group(node, slot));
}

struct store *node_store(struct node *node)
{
    return node->store;
}

struct msg *node_msg(struct node *node)
{
    return node->msg;
}

bool node_is_idle(const struct node *node)
{
    return background_is_idle(node) && reads_are_idle(node) && disk_is_idle(node);
}

bool node_is_failed(const struct node *node)
{
    return node->is_failed;
}

void node_claim_loop(struct node *node)
{
    thread_claim(&node->loop);
}

void node_release_loop(struct node *node)
{
    thread_release(&node->loop);
}

void *node_world_arg(const struct node *node)
{
    return node->world.arg;
}
