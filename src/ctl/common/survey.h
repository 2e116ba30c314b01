/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: the state of the cluster, and of each node as it reports it itself. Nodes that are
 * not on the command line are found through /v1/cluster. Thread: main. */
#ifndef CTL_SURVEY_H
#define CTL_SURVEY_H

#include "ctl/common/command.h"

enum { CTL_NODES_MAX = 64 };

struct ctl_node {
    uint64_t id;
    json_t *info;    /* borrowed from the survey's cluster */
    size_t server;   /* index of its server; only with has_server */
    bool has_server; /* it was reached */
    bool is_ready;
    int status; /* of its reply to the last ctl_survey_collect; 0: none */
    char version[32];
    struct buf problem; /* why it is not ready */
};

struct ctl_replica {
    bool is_known; /* match_index, applied_index and lag are; otherwise they are 0 */
    uint64_t slot, node, match_index, applied_index, lag, transfer_bytes, transfer_total, eta_ms;
    const char *role, *state, *checked; /* borrowed from the slots */
};

struct ctl_survey {
    struct flag_list servers; /* owned: those of the command line first */
    struct client *client;    /* owned */
    json_t *cluster;          /* owned */
    struct ctl_node nodes[CTL_NODES_MAX];
    size_t nodes_count;
};

/* On CTL_OK the caller frees *ret_survey with ctl_survey_free. A node that does not answer is not an
 * error: its problem says why. */
int ctl_survey_take(struct ctl *ctl, struct ctl_survey **ret_survey);
void ctl_survey_free(struct ctl_survey *survey); /* NULL is fine */
/* Merges the replies of all nodes to GET path: their lists `name`, without items of the same id. Returns
 * 200, and the caller frees *ret_root; otherwise the status of the first node, or 0 if none answered. */
int ctl_survey_collect(struct ctl_survey *survey, const char *path, const char *name, json_t **ret_root);
/* The same with a survey of its own. Prints which nodes are missing, and returns CTL_UNREACHABLE then;
 * *ret_root may still be set. */
int ctl_survey_list(struct ctl *ctl, const char *path, const char *name, json_t **ret_root);
/* GET path from this node. CTL_OK for any status. */
int ctl_survey_get(struct ctl_survey *survey, const struct ctl_node *node, const char *path, const char *accept,
                   struct client_reply *reply, struct why *why);

/* ---- replicas.c ------------------------------------------------------------------------------- */

/* Returns how many slots lack a replica or have one that is behind, as their leaders know. slots: the reply to
 * /v1/slots. A node knows this only of slots that it leads. */
uint64_t ctl_count_degraded(const json_t *slots);
/* Calls on_replica for every replica in slots, the reply to /v1/slots. A slot without a leader has one row, in
 * state "leaderless". A slot whose leader did not answer has only the leader, in state "unseen". */
void ctl_each_replica(const json_t *slots, void (*on_replica)(const struct ctl_replica *replica, void *arg), void *arg);
/* True if it replicates and lags by at most max_lag entries. */
bool ctl_replica_is_current(const struct ctl_replica *replica, uint64_t max_lag);
json_t *ctl_replica_json(const struct ctl_replica *replica); /* the caller's */
/* Appends "45 % of 1.2 GiB (540.0 MiB), 12 s left", or "-" without a transfer. */
void ctl_print_transfer(const struct ctl_replica *replica, struct buf *out);

#endif
