/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: a survey asks every node of the cluster for its own state. Nodes that are not named on the
 * command line are found through /v1/cluster.
 * Thread: main. */
#ifndef CTL_SURVEY_H
#define CTL_SURVEY_H

#include "ctl/common/command.h"

enum { CTL_NODES_MAX = 64 };

struct ctl_node {
    uint64_t id;
    json_t *info;    /* borrowed from the survey's cluster */
    size_t server;   /* index in survey.servers; valid only with has_server */
    bool has_server; /* the node answered at an address in survey.servers */
    bool is_ready;
    int status; /* HTTP status of its reply to the last ctl_survey_collect; 0: no reply */
    char version[32];
    struct buf problem; /* why the node is not ready, or did not answer */
};

struct ctl_replica {
    bool is_known; /* whether match_index, applied_index and lag are known; if not, they are 0 */
    uint64_t slot, node, match_index, applied_index, lag, transfer_bytes, transfer_total, eta_ms;
    const char *role, *state, *checked; /* borrowed from the reply to /v1/slots */
};

struct ctl_survey {
    struct flag_list servers; /* owned; the servers of the command line, then those of the other nodes */
    struct client *client;    /* owned */
    json_t *cluster;          /* owned; the reply to /v1/cluster */
    struct ctl_node nodes[CTL_NODES_MAX];
    size_t nodes_count;
};

/* Surveys the cluster. On CTL_OK the caller frees *ret_survey with ctl_survey_free. A node that does not answer is
 * not an error; its field `problem` gives the reason. */
int ctl_survey_take(struct ctl *ctl, struct ctl_survey **ret_survey);
void ctl_survey_free(struct ctl_survey *survey); /* may be NULL */
/* Sends GET path to all nodes, and merges the arrays that their replies have in the member `name`. Items with the
 * same id appear once. Returns 200 if any node replied with 200, and then the caller frees *ret_root. Otherwise
 * returns the first status received, or 0 if no node answered. */
int ctl_survey_collect(struct ctl_survey *survey, const char *path, const char *name, json_t **ret_root);
/* Surveys the cluster and calls ctl_survey_collect. If the lists of some nodes are missing, prints these nodes and
 * returns an exit code other than CTL_OK; *ret_root may still be set. */
int ctl_survey_list(struct ctl *ctl, const char *path, const char *name, json_t **ret_root);
/* Sends GET path to one node. Returns CTL_OK if a reply arrived, whatever its status. */
int ctl_survey_get(struct ctl_survey *survey, const struct ctl_node *node, const char *path, const char *accept,
                   struct client_reply *reply, struct why *why);

/* ---- replicas.c ------------------------------------------------------------------------------- */

/* Counts the slots that lack a replica or have one that is behind, according to their leaders. `slots` is the reply
 * to /v1/slots. */
uint64_t ctl_count_degraded(const json_t *slots);
/* Calls on_replica for every replica in `slots`, the reply to /v1/slots. For a slot without a leader, it is called
 * once, with the state "leaderless". For a slot whose leader did not answer, it is called only for the leader, with
 * the state "unseen". */
void ctl_each_replica(const json_t *slots, void (*on_replica)(const struct ctl_replica *replica, void *arg), void *arg);
/* True if the replica is in the state "replicate" and lags by at most max_lag entries. */
bool ctl_replica_is_current(const struct ctl_replica *replica, uint64_t max_lag);
json_t *ctl_replica_json(const struct ctl_replica *replica); /* the caller frees the result */
/* Appends the progress of an install to the replica: "45 % of 1.2 GiB (540.0 MiB), 12 s left", or "-" if none runs. */
void ctl_print_transfer(const struct ctl_replica *replica, struct buf *out);

#endif
