/* SPDX-License-Identifier: Apache-2.0 */
/* Builds a node's report (report.h): whether it is ready to serve, its alarms, its jobs and its public key.
 * jobs/job_codec.c encodes the report. */
#include "node/report.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "certificate/certificate.h"

static_assert(sizeof(((struct node_report *)0)->public_key) == CERTIFICATE_KEY_BYTES, "a report has a whole key");

void node_check_ready(const struct node_cluster *cluster, struct node_ready_result ret[NODE_READY_CHECKS])
{
    memset(ret, 0, NODE_READY_CHECKS * sizeof(*ret));

    if (cluster->draining) {
        ret[NODE_READY_STOPPING].err = ERR_STOPPING;
        snprintf(ret[NODE_READY_STOPPING].text, sizeof(ret->text), "the server is stopping");
    }

    /* Can this node work as a member of the cluster? A notice alone also makes the node unready, for example while the
     * nodes' clocks disagree. If both are set, show the error's standard text, except for ERR_NEW_DIRECTORY, where the
     * notice has more detail. */
    if (cluster->rejection != OK) {
        bool prefers_notice = cluster->rejection == ERR_NEW_DIRECTORY && cluster->notice[0] != '\0';
        ret[NODE_READY_CLUSTER].err = cluster->rejection;
        snprintf(ret[NODE_READY_CLUSTER].text, sizeof(ret->text), "%s",
                 prefers_notice ? cluster->notice : err_sentence(cluster->rejection));
    } else if (cluster->notice[0] != '\0') {
        ret[NODE_READY_CLUSTER].err = ERR_UNREADY;
        snprintf(ret[NODE_READY_CLUSTER].text, sizeof(ret->text), "%s", cluster->notice);
    }

    /* Can the store be used? */
    if (cluster->slots_total == 0) {
        ret[NODE_READY_STORE].err = ERR_STARTING;
        snprintf(ret[NODE_READY_STORE].text, sizeof(ret->text), "the store is not open yet");
    } else if (cluster->is_stalled) {
        ret[NODE_READY_STORE].err = ERR_UNREADY;
        snprintf(ret[NODE_READY_STORE].text, sizeof(ret->text), "the disk does not respond");
    } else if (cluster->slots_halted == cluster->slots_total) { /* if any slot works, the node can serve */
        ret[NODE_READY_STORE].err = ERR_UNREADY;
        snprintf(ret[NODE_READY_STORE].text, sizeof(ret->text), "damaged rows have halted all slots: see /v1/alarms");
    } else if (cluster->slots_replaying > 0) {
        ret[NODE_READY_STORE].err = ERR_STARTING;
        snprintf(ret[NODE_READY_STORE].text, sizeof(ret->text), "the log is still being applied in %u of %u slots",
                 cluster->slots_replaying, cluster->slots_total);
    }

    if (cluster->avoided[0] != '\0') {
        ret[NODE_READY_DEGRADED].err = ERR_UNREADY;
        snprintf(ret[NODE_READY_DEGRADED].text, sizeof(ret->text), "%s", cluster->avoided);
    }

    /* Does this node know a leader for every slot, and are its own replicas up to date? */
    if (cluster->readiness.slots_unled > 0) {
        ret[NODE_READY_LEADERS].err = ERR_NO_LEADER;
        snprintf(ret[NODE_READY_LEADERS].text, sizeof(ret->text),
                 "there is no leader in %u of %u slots; nodes that are down: %s", cluster->readiness.slots_unled,
                 cluster->slots_total, cluster->down);
    }

    if (cluster->readiness.slots_behind > 0) {
        ret[NODE_READY_REPLICAS].err = ERR_UNREADY;
        snprintf(ret[NODE_READY_REPLICAS].text, sizeof(ret->text),
                 "this node is not known to be up to date in %u of %u slots, the first is slot %u; nodes that are "
                 "down: %s",
                 cluster->readiness.slots_behind, cluster->slots_total, cluster->readiness.first_behind, cluster->down);
    } else if (cluster->readiness.is_joining) {
        ret[NODE_READY_REPLICAS].err = ERR_UNREADY;
        snprintf(ret[NODE_READY_REPLICAS].text, sizeof(ret->text), "this node is still being added to the cluster");
    }
}

/* Returns the first condition of readiness that this node does not meet, or OK. */
static struct node_ready_result first_unmet_condition(struct node *node)
{
    struct node_ready_result results[NODE_READY_CHECKS];
    struct node_cluster *cluster = alloc(sizeof(*cluster));
    node_get_cluster(node, cluster);
    node_check_ready(cluster, results);
    free(cluster);

    for (size_t i = 0; i < NODE_READY_CHECKS; i++)
        if (results[i].err != OK)
            return results[i];
    return (struct node_ready_result){.err = OK};
}

void node_get_report(struct node *node, struct arena *arena, struct node_report *ret)
{
    *ret = (struct node_report){.readiness = first_unmet_condition(node)};
    if (node_key(node) != NULL) /* a simulated node may have none */
        certificate_key_public(node_key(node), ret->public_key);

    ret->alarms = arena_alloc(arena, NODE_ALARM_KINDS * sizeof(*ret->alarms));
    ret->alarms_count = node_get_alarms(node, ret->alarms);
    ret->jobs_count = node_list_jobs(node, arena, &ret->jobs);
    node_get_overdue(node, ret->overdue);
}
