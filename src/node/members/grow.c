/* SPDX-License-Identifier: Apache-2.0 */
/* Grows a cluster of one node to the nodes in its 'cluster.members', and detects a node that runs apart from its
 * real cluster. Once a second, the single node *probes* each listed node: it connects only to ask who is there. If all
 * are blank and list this node too, it adds them in one step, as 'lethectl node add' would.
 *
 * A restored node does not wait for all of them: some may be broken, and the operator has chosen its data. It adds
 * those that are there, and continues to probe until it has added the last one. Every node has the alarm missing_nodes
 * while slots lack copies because listed nodes are not added.
 *
 * A node that believes it is alone may have an old or empty data directory, while its real cluster runs elsewhere.
 * So after a start it serves nothing until it has probed the listed nodes, and unknown members have had time to
 * connect to it. It reacts to the nodes that it finds as follows:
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
 * A refusal outlasts a restart only if a probe has found the other node, because the operator has chosen that address.
 * Anyone can *call*, that is connect and claim to be such a node. So a call counts only for CALL_MS. A real member
 * calls for as long as it runs.
 *
 * A node of an unrelated cluster cannot stop a cluster of several nodes. The exception is its first
 * start: the listed nodes may all have lost their disks, while members that were added later still have data. Those
 * members connect within seconds. A blank node to which such a member has connected begins no cluster (bootstrap.c).
 * If the cluster has already begun, the node raises other_cluster. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/members/state.h"
#include "sys/log.h"

enum {
    LISTEN_MS = 3000, /* wait after startup for unknown members, which reconnect every 2 s */
    YOUNG_MS = 10000, /* how long unknown members are noticed after a blank start; allows for slow DNS */
    CALL_MS = 10000,  /* how long a call counts; allows for a few failed attempts to connect */
    ADD_MS = 10000,   /* time limit of the call that adds a node */
    LOG_EVERY_MS = 30000
};

/* Returns the first index from `at` on in options.members whose name the cluster has never had, or members_count if
 * there is none. Removed nodes are skipped, because only an operator may add them again. */
static uint32_t next_missing(const struct node *node, uint32_t at)
{
    while (at < node->options.members_count &&
           table_knows_name(&node->membership->table, node->options.members[at].name)) {
        at++;
    }
    return at;
}

/* Whether this node is the only member of a cluster. */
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
static void note_obstacle(struct node *node, const char *text)
{
    struct growth *growth = &node->membership->growth;
    (void)snprintf(growth->obstacle, sizeof(growth->obstacle), "%.*s", (int)sizeof(growth->obstacle) - 1, text);
    log_every(LOG_EVERY_MS, LOG_LEVEL_WARN, "node", "cannot add all nodes of 'cluster.members' yet", "detail=%s",
              LOG_QUOTED(text));
}

/* Adds all nodes that can be added with one change of the table. This node is the only member, so it leads slot 0. */
static void add_together(struct node *node)
{
    assert(is_alone(node));
    assert(!atomic_load(&node->is_disputed));
    struct why why = {0};
    if (change_must_wait(node))
        return; /* retried in a second */

    enum err err = change_add_configured(node, node->membership->growth.is_addable, &why);
    if (err != OK) {
        note_obstacle(node, why.text[0] != 0 ? why.text : err_sentence(err));
        return;
    }
    log_info("node", "adding nodes of 'cluster.members'", "listed=%u", node->options.members_count);
}

static void on_added(struct node_call *call, void *arg)
{
    struct node *node = arg;
    assert(node->membership->growth.is_adding);
    node->membership->growth.is_adding = false;
    if (call->err != OK)
        note_obstacle(node, call->why.text);
    node_call_free_result(call);
    free(call);
}

/* Asks the leader of slot 0, which may be another node by now, to add the node. */
static void add_one(struct node *node, const struct node_member *member)
{
    assert(!node->membership->growth.is_adding);
    struct node_member_change change = {.what = NODE_MEMBER_ADD};
    memcpy(change.name, member->name, sizeof(change.name));
    memcpy(change.address, member->address, sizeof(change.address));

    struct node_call *call = alloc(sizeof(*call));
    *call = (struct node_call){.kind = NODE_CALL_MEMBER,
                               .command = node_member_encode(&change),
                               .deadline_ms = node->now_ms + ADD_MS,
                               .on_done = on_added,
                               .arg = node};

    node->membership->growth.is_adding = true;
    if (node_submit(node, call, NULL) != OK) { /* this node is stopping, or serves nothing */
        node->membership->growth.is_adding = false;
        free(call);
    }
}

/* Adds the nodes that the last round of probes has found empty. */
static void add_found(struct node *node)
{
    const struct growth *growth = &node->membership->growth;
    assert(growth->relative.id == 0); /* this data directory might be an old one */
    assert(!node->membership->restored.is_replaced);

    uint32_t at = next_missing(node, 0);
    while (at < node->options.members_count && !growth->is_addable[at])
        at = next_missing(node, at + 1);
    if (at == node->options.members_count)
        return;

    if (is_alone(node))
        add_together(node);
    else if (growth->is_restored && !growth->is_adding)
        add_one(node, &node->options.members[at]);
}

/* Starts the probe of the listed node with index `at`. grow_found gets the answer. */
static void ask(struct node *node, uint32_t at)
{
    assert(at < node->options.members_count);
    assert(node->membership->growth.number == 0); /* one probe at a time */
    const struct node_member *member = &node->options.members[at];
    uint64_t number = ++node->membership->probes;
    bool is_asked = node->world.probe(node->world.arg, number, member->address);
    node->membership->growth.at = at;
    node->membership->growth.number = is_asked ? number : 0;
}

/* Makes the node refuse writes exactly while the alarm other_cluster is raised. An operator may clear the alarm at
 * any time. */
static void follow_alarm(struct node *node)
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
        members_notice(node, is_disputed ? text : "");
}

/* Clears the alarm other_cluster, so that the node accepts writes again. */
static void end_dispute(struct node *node)
{
    node->membership->growth.stranger[0] = 0;
    enum err err = node_clear_alarm(node, NODE_ALARM_OTHER_CLUSTER, NULL);
    assert(err == OK || err == ERR_NOT_FOUND);
    follow_alarm(node);
}

/* Makes the node refuse writes, and logs why. The alarm other_cluster must be raised. */
static void refuse_writes(struct node *node)
{
    follow_alarm(node);
    log_error("node", "another node has data of its own: this node refuses writes", "detail=%s",
              LOG_QUOTED(node->notice));
}

/* Notes a node with data of this cluster, if the member table lacks it. A call does not replace what a probe has
 * found. */
static void note_relative(struct node *node, node_id id, bool is_probed)
{
    struct growth *growth = &node->membership->growth;
    if (members_find(&node->membership->table, id) == NULL) {
        if (is_probed || !growth->relative.is_probed)
            growth->relative = (struct relative){id, is_probed, node->now_ms};
        rejection_update(node);
    }
}

/* Handles another node that has data, and was probed or has called while this node is the only member. The comment at
 * the top of the file lists the cases. */
static void dispute(struct node *node, node_id id, const char *name, const struct cluster_identity *theirs,
                    bool is_probed)
{
    const struct cluster_identity *own = &node->membership->identity;
    struct growth *growth = &node->membership->growth;
    if (!is_alone(node))
        return;

    bool is_copy = cluster_identity_is_same(theirs, own) && id == node->options.id;
    if (cluster_identity_is_same(theirs, own) && !is_copy) {
        note_relative(node, id, is_probed);
        return;
    }

    /* This cluster is a later relative of the other one: a restore has made it. restored.c decides that case. */
    if (cluster_identity_is_later(own, theirs))
        return;

    if (is_probed)
        (void)snprintf(growth->stranger, sizeof(growth->stranger), "%s", name);
    growth->disputed_ms = node->now_ms;
    if (alarm_is_saved(node, NODE_ALARM_OTHER_CLUSTER))
        return;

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
                   name, cluster_identity_text(theirs).text, cluster_identity_text(own).text);
    }

    /* Only what a probe has found outlasts a restart. grow_tick ends the alarm of a call. */
    if (is_probed)
        alarm_raise(node, NODE_ALARM_OTHER_CLUSTER, "%s", buf_string(&text));
    else
        alarm_hold(node, NODE_ALARM_OTHER_CLUSTER, "%s", buf_string(&text));
    buf_done(&text);
    if (!atomic_load(&node->is_disputed))
        refuse_writes(node);
}

void node_called(struct node *node, node_id from, const char *name, const struct cluster_identity *identity)
{
    ASSERT_THREAD(&node->loop);
    struct membership *membership = node->membership;
    struct growth *growth = &membership->growth;

    /* An unknown caller may be a member of a cluster whose listed nodes have all lost their disks. */
    bool is_young = growth->was_blank && node->now_ms - membership->started_ms < YOUNG_MS;
    bool is_new = members_is_blank(node) || is_young;
    if (is_new && !table_knows_name(&membership->table, name)) {
        (void)snprintf(growth->caller, sizeof(growth->caller), "%s", name);
        growth->caller_identity = *identity;
    }

    dispute(node, from, name, identity, false);
    if (cluster_identity_is_relative(&membership->identity, identity))
        restored_called_by_relative(node, name);
}

static bool began_with_others(const struct node *node)
{
    return node->membership->first.rows_count > 1;
}

/* Raises other_cluster if this node has begun a new cluster with others, although the node that connected earlier
 * (growth->caller) belongs to a different one. Called once this node is no longer blank. */
static void check_caller(struct node *node)
{
    struct growth *growth = &node->membership->growth;
    bool is_stranger = !cluster_identity_is_same(&growth->caller_identity, node_identity(node));
    if (began_with_others(node) && is_stranger && !atomic_load(&node->is_disputed)) {
        alarm_raise(node, NODE_ALARM_OTHER_CLUSTER,
                    "this cluster began with empty nodes, but node %s has data of the cluster %s, with this node as "
                    "a member: bring the data directories back, or see 'lethed restore'",
                    growth->caller, cluster_identity_text(&growth->caller_identity).text);
        refuse_writes(node);
    }
    growth->caller[0] = 0;
}

/* Handles the answer to the probe of a listed node. Returns whether that node can be added. */
static bool check_probed(struct node *node, const struct node_member *member, const struct node_found *found)
{
    struct why why = {0};
    enum err err = probe_check(node, member->name, member->address, found, &why);

    /* A restore has made one of the two clusters from the other. */
    if (found->is_answered && cluster_identity_is_relative(&found->identity, node_identity(node))) {
        restored_found_relative(node, member, &found->identity, found->standing);
        (void)snprintf(node->membership->growth.obstacle, NODE_NOTICE_MAX_BYTES,
                       "a restore has put node %s into another cluster", member->name);
        return false;
    }

    /* The listed node is not blank. */
    bool is_listed_node = found->is_answered && strcmp(found->name, member->name) == 0;
    if (is_listed_node && !cluster_identity_is_none(&found->identity)) {
        note_obstacle(node, why.text);
        dispute(node, found->node, member->name, &found->identity, true);
        return false;
    }

    if (err != OK) {
        note_obstacle(node, why.text);
        return false;
    }

    /* The node is blank. If it had the data of another cluster before, that dispute is over. */
    if (strcmp(node->membership->growth.stranger, member->name) == 0)
        end_dispute(node);

    if (!found->accepts) {
        (void)why_set(&why, ERR_CONFLICT, "'cluster.members' of node %s does not name node %s", member->name,
                      node->options.name);
        note_obstacle(node, why.text);
        return false;
    }
    return true;
}

bool grow_found(struct node *node, uint64_t number, const struct node_found *found)
{
    struct growth *growth = &node->membership->growth;
    if (growth->number == 0 || growth->number != number)
        return false;

    growth->number = 0;
    growth->is_addable[growth->at] = check_probed(node, &node->options.members[growth->at], found);
    growth->is_ready &= growth->is_addable[growth->at];

    /* Probe the next listed node. Only a complete round can add nodes. */
    uint32_t next = next_missing(node, growth->at + 1);
    if (next < node->options.members_count) {
        ask(node, next);
        return true;
    }

    growth->has_asked = true;

    /* Add no node if this data directory may be an old one, or if this node has stopped. */
    if (growth->relative.id != 0 || node->membership->restored.is_replaced || node->is_failed)
        return true;
    if (node->membership->restored.is_unused && !growth->may_serve)
        return true; /* a node that joins would let this one stop the old cluster, which may still call */

    if (growth->is_ready && is_alone(node))
        end_dispute(node);
    bool may_add_some = growth->is_restored && !atomic_load(&node->is_disputed);
    if (growth->is_ready || may_add_some)
        add_found(node);
    return true;
}

/* Starts a round of probes unless one is running. Returns whether a probe is pending. */
static bool ask_all(struct node *node)
{
    struct growth *growth = &node->membership->growth;
    uint32_t first = next_missing(node, 0);
    bool may_grow = is_alone(node) || growth->is_restored;
    if (!may_grow || first == node->options.members_count)
        return false;
    if (growth->number == 0) {
        growth->is_ready = true;
        ask(node, first);
    }
    return growth->number != 0;
}

enum err grow_rejection(const struct node *node)
{
    const struct growth *growth = &node->membership->growth;
    if (growth->is_outdated)
        return ERR_OLD_DIRECTORY;
    bool is_in_doubt = !growth->may_serve || growth->relative.id != 0;
    return is_in_doubt ? ERR_STARTING : OK;
}

/* Returns whether the data directory is outdated, because growth->relative, a node with data of this cluster, is still
 * missing from the member table. Waits until slot 0's log is applied, because the log may contain a newer table. */
static bool check_relative(struct node *node)
{
    struct relative *relative = &node->membership->growth.relative;
    char text[NODE_NOTICE_MAX_BYTES];
    table_refresh(node);

    bool is_member = members_find(&node->membership->table, relative->id) != NULL;
    bool has_stopped_calling = !relative->is_probed && node->now_ms - relative->met_ms >= CALL_MS;
    if (is_member || has_stopped_calling || !is_alone(node)) {
        *relative = (struct relative){0};
        return false;
    }

    if (node->groups[0].applied < node->groups[0].last_at_start)
        return false;

    (void)snprintf(text, sizeof(text),
                   "node %u is a member of this cluster, but the data directory of this node "
                   "is from a time before that",
                   (unsigned)relative->id);
    if (relative->is_probed) {
        rejection_set_outdated(node, text);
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
static bool is_accepted(const struct node *node)
{
    for (uint32_t i = 0; i < node->peers_count; i++)
        if (!node_peer_is_up(node, node->peers[i].member.id))
            return false;
    return !is_alone(node);
}

void grow_tick(struct node *node)
{
    struct growth *growth = &node->membership->growth;

    /* An alarm that only a call has raised ends when the calls stop. alarm_end keeps the alarm of a probe. */
    if (node->now_ms - growth->disputed_ms >= CALL_MS)
        alarm_end(node, NODE_ALARM_OTHER_CLUSTER);
    follow_alarm(node);

    bool has_grown = !is_alone(node) && !began_with_others(node);
    bool runs_alone = node->options.listen[0] == 0;
    if (atomic_load(&node->is_disputed) && (has_grown || runs_alone))
        end_dispute(node); /* an operator has added nodes, or has configured this node to run alone */

    if (growth->caller[0] != 0 && !members_is_blank(node))
        check_caller(node);

    if (growth->relative.id != 0)
        growth->is_outdated = check_relative(node);
    else
        growth->is_outdated = false;

    /* The wait after startup ends when the listed nodes were probed and unknown members have had time to call, or as
     * soon as all other members have accepted this node. */
    if (!growth->may_serve) {
        bool has_asked = growth->has_asked;
        if (!has_asked)
            has_asked = !ask_all(node); /* without a pending probe, there is no answer to wait for */
        bool has_listened = node->now_ms - node->membership->started_ms >= LISTEN_MS;
        growth->may_serve = (has_asked && has_listened) || is_accepted(node);
    }

    rejection_update(node);
}

/* Ends the growth after a restore. From then on, only an operator adds nodes. */
static void end_restore(struct node *node)
{
    struct growth *growth = &node->membership->growth;
    if (!growth->is_restored || is_alone(node) || grow_count_missing(node) > 0)
        return;

    growth->is_restored = false;
    store_put_slot_value(disk_batch(node), 0, STORE_SLOT_PREDECESSOR, BYTES_NONE);
    disk_want_sync(node);
}

/* Holds the alarm missing_nodes while slots lack copies because listed nodes are not added. */
static void report_missing(struct node *node)
{
    const char *obstacle = node->membership->growth.obstacle;
    uint32_t missing = grow_count_missing(node), placed = node->groups[0].place.count;
    uint32_t wanted = peers_count_wanted_copies(node);
    if (missing == 0 || placed >= wanted || node->membership->restored.is_replaced) {
        alarm_end(node, NODE_ALARM_MISSING_NODES);
        return;
    }

    struct buf names = BUF_INIT;
    for (uint32_t at = next_missing(node, 0); at < node->options.members_count; at = next_missing(node, at + 1))
        buf_printf(&names, "%s%s", names.len == 0 ? "" : ", ", node->options.members[at].name);
    alarm_hold(node, NODE_ALARM_MISSING_NODES,
               "each slot has %u of %u copies, because these nodes have not joined: %.80s; %s", placed, wanted,
               buf_string(&names), obstacle[0] != 0 ? obstacle : "start them, or see 'lethectl node add'");
    buf_done(&names);
}

void grow_second(struct node *node)
{
    end_restore(node);
    report_missing(node);

    /* A single node postpones its probes until it could add the nodes. A node that has stopped for a relative probes
     * anyway, to learn whether that relative still runs. */
    bool must_wait = is_alone(node) && change_must_wait(node) && !node->membership->restored.is_replaced;
    if (!must_wait && !node->membership->has_old_directory)
        (void)ask_all(node);
}
