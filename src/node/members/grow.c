/* SPDX-License-Identifier: Apache-2.0 */
/* Grows a cluster of one node to the nodes in its 'cluster.members', and detects a node that runs apart from its real
 * cluster. Once a second, the single node probes each listed node. If all are blank and list this node too, it adds
 * them in one step, as 'lethectl node add' would.
 *
 * The alarm missing_nodes is raised while slots lack copies because listed nodes are not added.
 *
 * A node that believes it is alone reacts to the nodes that it finds as follows (../README.md, "A cluster of one
 * node"):
 *
 *   - A node of the same cluster that is missing from the table proves that this data directory is old, because only
 *     this node could have added the other node. This node then refuses all requests.
 *   - If a node has data of another cluster, this node cannot know which data is right. It raises the alarm
 *     other_cluster and refuses writes, but serves reads so that its messages can be exported. The alarm ends when
 *     the other data directory is empty, or when an operator clears it.
 *   - A node with the same cluster identity and node id has a copy of this data directory. That counts as another
 *     cluster.
 *   - If a restore has made one cluster from the other, restored.c decides.
 *
 * A refusal outlasts a restart only if a probe has found the other node. An inbound connection counts only for
 * INBOUND_VALID_MS.
 *
 * A node of an unrelated cluster cannot stop a cluster of several nodes. The exception is its first start: the listed
 * nodes may all have lost their disks, while members that were added later still have data (node_peer_inbound).
 *
 * A listed node is *missing* if the member table has never had its name. It is *addable* if it is also blank and lists
 * this node too. A *round* probes each missing node once. A *dispute* is the time in which this node refuses writes
 * because of the alarm other_cluster. */
#include <stdio.h>
#include <string.h>

#include "node/health/alarm.h"
#include "node/members/state.h"
#include "sys/log.h"

enum {
    STARTUP_WAIT_MS = 3000,   /* wait after startup for unknown members, which reconnect every 2 s */
    YOUNG_MS = 10000,         /* how long unknown members are noticed after a blank start; allows for slow DNS */
    INBOUND_VALID_MS = 10000, /* how long an inbound connection counts; allows for a few failed attempts */
    LOG_EVERY_MS = 30000
};

/* Returns the index of the first missing node in options.members, from index `at` on, or members_count if there is
 * none. A removed node is not missing, because only an operator may add it again. */
static uint32_t next_missing(const struct node *node, uint32_t at)
{
    while (at < node->options.members_count &&
           table_knows_name(&node->membership->table, node->options.members[at].name)) {
        at++;
    }
    return at;
}

static bool is_alone(const struct node *node)
{
    return table_count_live(&node->membership->table) == 1 && !members_is_blank(node);
}

uint32_t grow_count_missing(const struct node *node)
{
    uint32_t ret = 0;
    for (uint32_t at = next_missing(node, 0); at < node->options.members_count; at = next_missing(node, at + 1))
        ret++;
    return ret;
}

/* Records and logs why a listed node cannot be added. The alarm missing_nodes shows the text. */
static void report_obstacle(struct node *node, const char *text)
{
    struct growth *growth = &node->membership->growth;
    (void)snprintf(growth->obstacle, sizeof(growth->obstacle), "%.*s", (int)sizeof(growth->obstacle) - 1, text);
    log_every(LOG_EVERY_MS, LOG_LEVEL_WARN, "node", "cannot add all nodes of 'cluster.members' yet", "detail=%s",
              LOG_QUOTED(text));
}

/* Adds all missing nodes with one change of the table. This node is the only member, so it can change the table
 * itself. */
static void add_together(struct node *node)
{
    assert(is_alone(node));
    assert(!atomic_load(&node->is_disputed));
    /* A node whose data may be outdated must not spread it to others. */
    assert(node->membership->growth.unknown_member.id == 0);
    assert(!node->membership->restored.is_stopped);

    struct why why = {0};
    if (change_must_wait(node))
        return; /* retried in a second */

    enum err err = change_add_configured(node, &why);
    if (err != OK) {
        report_obstacle(node, why.text[0] != 0 ? why.text : err_sentence(err));
        return;
    }
    log_info("node", "adding nodes of 'cluster.members'", "listed=%u", node->options.members_count);
}

/* Starts the probe of the listed node with index `at`. grow_handle_probe gets the answer. If the probe cannot be sent,
 * probe_number stays 0. That abandons the round, and grow_each_second starts a new one. */
static void probe_listed_node(struct node *node, uint32_t at)
{
    assert(at < node->options.members_count);
    assert(node->membership->growth.probe_number == 0); /* one probe at a time */
    const struct node_member *member = &node->options.members[at];
    uint64_t number = ++node->membership->probes_count;
    bool is_sent = node->world.probe(node->world.arg, number, member->address);
    node->membership->growth.probed_index = at;
    node->membership->growth.probe_number = is_sent ? number : 0;
}

/* Makes the node refuse writes (node->is_disputed) exactly while the alarm other_cluster is raised, and shows the
 * alarm's text in /readyz. The alarm decides, because an operator may clear it at any time. */
static void match_dispute_to_alarm(struct node *node)
{
    struct node_alarm alarms[NODE_ALARM_KINDS];
    const char *text = NULL;
    uint32_t count = node_get_alarms(node, alarms);
    for (uint32_t i = 0; i < count; i++)
        if (alarms[i].kind == NODE_ALARM_OTHER_CLUSTER)
            text = alarms[i].detail;

    bool is_disputed = text != NULL;
    bool was_disputed = atomic_exchange(&node->is_disputed, is_disputed);
    if (is_disputed != was_disputed)
        members_set_notice(node, is_disputed ? text : "");
}

static void end_dispute(struct node *node)
{
    node->membership->growth.disputed_name[0] = 0;
    enum err err = node_clear_alarm(node, NODE_ALARM_OTHER_CLUSTER, /* why */ NULL);
    assert(err == OK || err == ERR_NOT_FOUND);
    match_dispute_to_alarm(node);
}

/* Makes the node refuse writes, and logs why. The alarm other_cluster must be raised. */
static void refuse_writes(struct node *node)
{
    match_dispute_to_alarm(node);
    log_error("node", "another node has data of its own: this node refuses writes", "detail=%s",
              LOG_QUOTED(node->notice));
}

/* Records node `id`, which has data of this cluster, as an unknown member if the member table lacks it. This node then
 * refuses requests (grow_rejection). is_probed says that a probe has found the node; otherwise the node has connected
 * here. There is room for one record. A probe is better evidence than an inbound connection, which therefore never
 * overwrites what a probe has recorded. */
static void record_if_unknown_member(struct node *node, node_id id, bool is_probed)
{
    struct growth *growth = &node->membership->growth;
    if (members_find(&node->membership->table, id) == NULL) {
        if (is_probed || !growth->unknown_member.is_probed)
            growth->unknown_member = (struct unknown_member){.id = id, .is_probed = is_probed, .met_ms = node->now_ms};
        rejection_update(node);
    }
}

/* Raises the alarm other_cluster for the node `name`. That node has a copy of this data directory (is_copy), or else
 * data of the cluster `theirs`. is_probed is true if this node opened the connection, and false if the other node
 * did. */
static void raise_other_cluster(struct node *node, const char *name, const struct cluster_identity *theirs,
                                bool is_copy, bool is_probed)
{
    const struct cluster_identity *ours = &node->membership->identity;
    struct buf text = BUF_INIT;
    if (is_copy) {
        buf_printf(&text,
                   "node %s and this node have copies of one data directory: keep one; stop the other nodes, "
                   "move their data directories aside, and start them",
                   name);
    } else {
        buf_printf(&text,
                   "node %s has data of the cluster %s, this node of the cluster %s: stop the wrong one, move "
                   "its data directory aside, and start it with the right one or with none",
                   name, cluster_identity_text(theirs).text, cluster_identity_text(ours).text);
    }

    /* Only alarm_raise saves the alarm across restarts. After alarm_hold, grow_tick ends it when the other node stops
     * connecting. */
    if (is_probed)
        alarm_raise(node, NODE_ALARM_OTHER_CLUSTER, "%s", buf_string(&text));
    else
        alarm_hold(node, NODE_ALARM_OTHER_CLUSTER, "%s", buf_string(&text));
    buf_done(&text);
}

/* Called when this node meets the node `id`, which has data of the cluster `theirs`. If this node believes that it is
 * the only member, one of the two may run on the wrong data directory. This node then refuses writes, or all requests
 * if its own data seems to be old. is_probed: as for raise_other_cluster. */
static void handle_node_with_data(struct node *node, node_id id, const char *name,
                                  const struct cluster_identity *theirs, bool is_probed)
{
    const struct cluster_identity *ours = &node->membership->identity;
    struct growth *growth = &node->membership->growth;
    if (!is_alone(node))
        return;

    /* Same cluster, different node id: if the member table lacks that id, this node's data is old.
     * Same cluster, same node id: the data directory was copied. That is handled below, like another cluster. */
    bool is_copy = cluster_identity_is_same(theirs, ours) && id == node->options.id;
    if (cluster_identity_is_same(theirs, ours) && !is_copy) {
        record_if_unknown_member(node, id, is_probed);
        return;
    }

    /* It is unknown which node has the right data, so begin a dispute, or prolong it. Remember the name of a probed
     * node: if a later probe finds that node blank, the dispute ends. */
    if (is_probed)
        (void)snprintf(growth->disputed_name, sizeof(growth->disputed_name), "%s", name);
    growth->other_cluster_met_ms = node->now_ms;

    /* Alert the operator and refuse writes, unless an earlier probe has already done so and saved the alarm. */
    if (alarm_is_saved(node, NODE_ALARM_OTHER_CLUSTER))
        return;
    raise_other_cluster(node, name, theirs, is_copy, is_probed);
    if (!atomic_load(&node->is_disputed))
        refuse_writes(node);
}

void node_peer_inbound(struct node *node, node_id from, const char *name, const struct cluster_identity *identity,
                       struct cluster_standing standing)
{
    ASSERT_THREAD(&node->loop);
    struct membership *membership = node->membership;
    struct growth *growth = &membership->growth;

    /* restored.c decides between a restored cluster and its relatives. But a blank node that waits for other nodes is
     * held back below, like any other. */
    bool awaits_others = members_is_blank(node) && !restored_is_alone(node);
    bool is_relative = cluster_identity_is_relative(&membership->identity, identity) ||
                       (members_is_blank(node) && cluster_part_is_related(&membership->part, identity));
    if (is_relative && !awaits_others) {
        restored_inbound_relative(node, name, standing);

        /* An old node that is alone may list no address at which it would find its successor. So it refuses writes
         * while that one calls. */
        bool may_be_successor = !members_is_blank(node) && !cluster_identity_is_later(&membership->identity, identity);
        if (may_be_successor && !standing.is_stopped)
            handle_node_with_data(node, from, name, identity, /* is_probed */ false);
        return;
    }

    /* Suppose that A, B and C are listed in 'cluster.members', and D was added later. A, B and C lose their disks. They
     * would create a new, empty cluster, although D still has data. They learn of D only when D connects.
     *
     * So a blank node remembers an unknown node that connects, and then creates no cluster (bootstrap.c). D may also
     * connect just after the new cluster was created. So a node that has started blank remembers such a node during its
     * first YOUNG_MS too. dispute_if_inbound_is_foreign then makes this node refuse writes. */
    bool has_just_started_blank = growth->was_blank && node->now_ms - membership->started_ms < YOUNG_MS;
    bool is_or_was_just_blank = members_is_blank(node) || has_just_started_blank;
    if (is_or_was_just_blank && !table_knows_name(&membership->table, name)) {
        (void)snprintf(growth->inbound_name, sizeof(growth->inbound_name), "%s", name);
        growth->inbound_identity = *identity;
    }

    handle_node_with_data(node, from, name, identity, /* is_probed */ false);
}

/* Whether this node was one of several nodes that created the cluster together. */
static bool began_with_others(const struct node *node)
{
    return node->membership->first.rows_count > 1;
}

/* Handles the node with data that connected while this node was blank, or just after (growth->inbound_name), and then
 * forgets it. Called once this node belongs to a cluster.
 *
 * If this node has created its cluster with other blank nodes, and that node belongs to a different one, the blank
 * nodes may be members of that node's cluster that have all lost their disks. So this begins a dispute, unless there is
 * one already. */
static void dispute_if_inbound_is_foreign(struct node *node)
{
    struct growth *growth = &node->membership->growth;
    bool is_of_other_cluster = !cluster_identity_is_same(&growth->inbound_identity, node_identity(node)) &&
                               !cluster_identity_is_relative(&growth->inbound_identity, node_identity(node));
    if (began_with_others(node) && is_of_other_cluster && !atomic_load(&node->is_disputed)) {
        alarm_raise(node, NODE_ALARM_OTHER_CLUSTER,
                    "this cluster began with empty nodes, but node %s has data of the cluster %s, with this node as "
                    "a member: bring the data directories back, or see 'lethed restore'",
                    growth->inbound_name, cluster_identity_text(&growth->inbound_identity).text);
        refuse_writes(node);
    }
    growth->inbound_name[0] = 0;
}

/* Handles `found`, the answer to the probe of the listed node `member`. Returns whether that node can be added. If not,
 * records the obstacle. The answer can also begin or end a dispute, or make this node give way to a relative. */
static bool handle_probe_answer(struct node *node, const struct node_member *member, const struct node_found *found)
{
    if (found->is_answered && cluster_identity_is_relative(&found->identity, node_identity(node))) {
        restored_found_relative(node, member, &found->identity, found->standing);
        (void)snprintf(node->membership->growth.obstacle, NODE_NOTICE_MAX_BYTES,
                       "a restore has put node %s into another cluster", member->name);
        return false;
    }

    struct why why = {0};

    enum err err = probe_check(node, member->name, member->address, found, &why);
    if (err != OK) {
        report_obstacle(node, why.text);

        /* If the expected node has answered but has data, then this node may be the one with the wrong data
         * directory. */
        bool is_listed_node = found->is_answered && strcmp(found->name, member->name) == 0;
        if (is_listed_node && !cluster_identity_is_none(&found->identity))
            handle_node_with_data(node, found->node, member->name, &found->identity, /* is_probed */ true);
        return false;
    }

    /* The node is blank. If it had the data of another cluster before, that dispute is over. */
    if (strcmp(node->membership->growth.disputed_name, member->name) == 0)
        end_dispute(node);

    /* The other node must list this node too. */
    if (!found->accepts) {
        (void)why_set(&why, ERR_CONFLICT, "'cluster.members' of node %s does not name node %s", member->name,
                      node->options.name);
        report_obstacle(node, why.text);
        return false;
    }
    return true;
}

/* Called when each missing node has been probed. Adds them if all are addable, and if this node may do so. */
static void finish_round(struct node *node)
{
    struct growth *growth = &node->membership->growth;
    growth->has_probed_all = true;

    /* A node whose data may be outdated must not copy it to new members. */
    bool may_have_old_directory = growth->unknown_member.id != 0;
    if (may_have_old_directory || node->membership->restored.is_stopped || node->is_failed)
        return;

    /* Only an empty node is addable. If all missing nodes are, none has another cluster's data, and any dispute is
     * over. */
    if (growth->are_all_addable && is_alone(node)) {
        end_dispute(node);
        add_together(node);
    }
}

bool grow_handle_probe(struct node *node, uint64_t number, const struct node_found *found)
{
    struct growth *growth = &node->membership->growth;
    if (growth->probe_number == 0 || growth->probe_number != number)
        return false;

    growth->probe_number = 0;
    growth->are_all_addable &= handle_probe_answer(node, &node->options.members[growth->probed_index], found);
    if (growth->are_all_addable)
        (void)snprintf(growth->zones[growth->probed_index], sizeof(growth->zones[0]), "%s", found->zone);

    /* Probe the next listed node. Only a complete round can add nodes. */
    uint32_t next_index = next_missing(node, growth->probed_index + 1);
    if (next_index < node->options.members_count)
        probe_listed_node(node, next_index);
    else
        finish_round(node);
    return true;
}

/* Starts to probe the nodes that are in 'cluster.members' but have never been members, unless a round of probes is
 * already running. Does nothing unless this node is the only member. Returns whether a probe now waits for its answer. */
static bool start_round(struct node *node)
{
    struct growth *growth = &node->membership->growth;
    uint32_t first_index = next_missing(node, 0);
    bool is_any_missing = first_index < node->options.members_count;
    if (!is_alone(node) || !is_any_missing)
        return false;

    bool is_round_running = growth->probe_number != 0;
    if (!is_round_running) {
        growth->are_all_addable = true;
        probe_listed_node(node, first_index);
    }
    return growth->probe_number != 0;
}

enum err grow_rejection(const struct node *node)
{
    const struct growth *growth = &node->membership->growth;
    if (growth->seems_old_directory)
        return ERR_OLD_DIRECTORY;

    /* An unknown member is only a suspicion until grow_tick has either confirmed it (above) or forgotten the member. */
    bool is_in_doubt = !growth->is_startup_wait_over || growth->unknown_member.id != 0;
    return is_in_doubt ? ERR_STARTING : OK;
}

/* Called at each tick while there is an unknown member, which suggests that this data directory is old.
 *
 * Returns true if the directory must be treated as old. Returns false if the suspicion is gone, or cannot be decided
 * yet. */
static bool detect_old_directory(struct node *node)
{
    struct unknown_member *unknown_member = &node->membership->growth.unknown_member;
    char text[NODE_NOTICE_MAX_BYTES];
    table_refresh(node);

    /* Drop the suspicion in three cases:
     * - The table lists the member by now.
     * - The member has stopped connecting to this node, and no probe has confirmed that it exists.
     * - The cluster has other nodes, which could have added the member. */
    bool is_member = members_find(&node->membership->table, unknown_member->id) != NULL;
    bool has_stopped_connecting =
        !unknown_member->is_probed && node->now_ms - unknown_member->met_ms >= INBOUND_VALID_MS;
    if (is_member || has_stopped_connecting || !is_alone(node)) {
        *unknown_member = (struct unknown_member){0};
        return false;
    }

    /* After a restart, slot 0 must first apply its log up to last_at_start. Decide nothing before that, because the
     * log may contain a newer table that lists the member. */
    const struct group *group = &node->groups[0];
    if (group->applied < group->last_at_start) {
        if (!replica_is_halted(group))
            return false;

        /* The replica is halted, so the wait would never end. Refuse requests, but do not store that result, because
         * the rest of the log may have a table with the member. */
        log_every(LOG_EVERY_MS, LOG_LEVEL_ERROR, "node",
                  "the member table lacks a node of this cluster, and this node refuses all requests; either the data "
                  "directory is an older copy, or a damaged row keeps slot 0 from applying a newer table; keep this "
                  "directory until you know that other nodes have its data",
                  "member=%u", (unsigned)unknown_member->id);
        return true;
    }

    /* The log is applied, and the table still lacks the member. So the data directory is old. Store that only if a
     * probe has found the member. */
    (void)snprintf(text, sizeof(text),
                   "node %u is a member of this cluster, but the data directory of this node "
                   "is from a time before that",
                   (unsigned)unknown_member->id);
    if (unknown_member->is_probed) {
        rejection_set_old_directory(node, text);
    } else {
        log_every(LOG_EVERY_MS, LOG_LEVEL_ERROR, "node",
                  "another node says that the data directory is an older copy, and this node refuses all requests "
                  "while that node is connected; if it is right, start this node with the newest copy, or move "
                  "this one aside so that the node is replaced",
                  "detail=%s", LOG_QUOTED(text));
    }
    return true;
}

/* Whether the table has other nodes, and all of them have accepted a connection with this node. */
static bool is_accepted_by_all(const struct node *node)
{
    for (uint32_t i = 0; i < node->peers_count; i++)
        if (!node_peer_is_up(node, node->peers[i].member.id))
            return false;
    return node->peers_count > 1;
}

/* Ends a dispute whose cause is gone. */
static void end_obsolete_dispute(struct node *node)
{
    /* A dispute that only inbound connections have begun ends when they stop. If a probe has begun it, its alarm is
     * saved on disk, and alarm_end does nothing. */
    if (node->now_ms - node->membership->growth.other_cluster_met_ms >= INBOUND_VALID_MS)
        alarm_end(node, NODE_ALARM_OTHER_CLUSTER);
    match_dispute_to_alarm(node);

    /* The dispute also ends if an operator has chosen this node's data, in one of two ways. The operator has added
     * nodes to what began as a single node (a node never adds any by itself during a dispute). Or the operator has
     * configured no address to listen for peers, so this node is meant to run alone. */
    bool has_grown = !is_alone(node) && !began_with_others(node);
    bool has_no_peer_port = node->options.listen[0] == 0;
    if (atomic_load(&node->is_disputed) && (has_grown || has_no_peer_port))
        end_dispute(node);
}

/* Called at each tick of the wait after startup. Starts the first round, and ends the wait when that round is over and
 * unknown members have had time to connect. The wait ends early if the table has other members and all of them have
 * accepted this node. */
static void advance_startup_wait(struct node *node)
{
    struct growth *growth = &node->membership->growth;
    bool awaits_probe = false;
    if (!growth->has_probed_all)
        awaits_probe = start_round(node);

    bool has_waited_for_inbound = node->now_ms - node->membership->started_ms >= STARTUP_WAIT_MS;
    growth->is_startup_wait_over = (!awaits_probe && has_waited_for_inbound) || is_accepted_by_all(node);
}

void grow_tick(struct node *node)
{
    struct growth *growth = &node->membership->growth;
    end_obsolete_dispute(node);

    /* The cluster of a node that connected around the first start (growth->inbound_name) can be compared only once this
     * node has one too. */
    if (growth->inbound_name[0] != 0 && !members_is_blank(node))
        dispute_if_inbound_is_foreign(node);

    if (growth->unknown_member.id != 0)
        growth->seems_old_directory = detect_old_directory(node);
    else
        growth->seems_old_directory = false;

    if (!growth->is_startup_wait_over)
        advance_startup_wait(node);

    rejection_update(node);
}

/* Raises the alarm missing_nodes if slots have too few copies because nodes in 'cluster.members' have not joined.
 * Otherwise ends the alarm. A node that has stopped serving after a restore adds no nodes, so it ends the alarm too. */
static void report_missing(struct node *node)
{
    const char *obstacle = node->membership->growth.obstacle;

    /* All slots have the same number of copies, so slot 0 stands for all. */
    uint32_t missing_count = grow_count_missing(node), placed_copies = node->groups[0].replica_set.count;
    uint32_t wanted_copies = peers_count_wanted_copies(node);
    if (missing_count == 0 || placed_copies >= wanted_copies || node->membership->restored.is_stopped) {
        alarm_end(node, NODE_ALARM_MISSING_NODES);
        return;
    }

    struct buf names = BUF_INIT;
    for (uint32_t at = next_missing(node, 0); at < node->options.members_count; at = next_missing(node, at + 1))
        buf_printf(&names, "%s%s", names.len == 0 ? "" : ", ", node->options.members[at].name);
    alarm_hold(node, NODE_ALARM_MISSING_NODES,
               "each slot has %u of %u copies, because these nodes have not joined: %.80s; %s", placed_copies,
               wanted_copies, buf_string(&names),
               obstacle[0] != 0 ? obstacle : "start them, or see 'lethectl node add'");
    buf_done(&names);
}

void grow_each_second(struct node *node)
{
    report_missing(node);

    /* A single node postpones its probes while it cannot change the member table (change_must_wait), because it could
     * not add the nodes. If it has stopped for a relative, it probes anyway, to learn whether that relative still runs.
     * A node whose data directory is known to be old will never add nodes, so it starts no round. */
    bool must_wait = is_alone(node) && change_must_wait(node) && !node->membership->restored.is_stopped;
    if (!must_wait && !node->membership->has_old_directory)
        (void)start_round(node);
}
