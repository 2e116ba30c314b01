/* SPDX-License-Identifier: Apache-2.0 */
/* The identity of a cluster: a random number that is made once, when the history of the cluster begins. All data
 * directories of the cluster have it, and every HELLO contains it. Nodes with different identities exchange nothing else.
 * Restored and recovered data gets a new one. The name in 'cluster.id' is for people. Thread: any. */
#ifndef WIRE_IDENTITY_H
#define WIRE_IDENTITY_H

#include "base/codec.h"
#include "base/why.h"
#include "wire/members.h"

enum { CLUSTER_IDENTITY_BYTES = 16 };

struct cluster_identity {
    uint8_t id[CLUSTER_IDENTITY_BYTES]; /* all zero: none, the data directory is empty */
    uint64_t began_ms;                  /* since 1970, by the clock of the first node; only shown to people */
};

bool cluster_identity_is_none(const struct cluster_identity *identity);
/* Compares the random numbers. Two empty data directories are not the same cluster. */
bool cluster_identity_is_same(const struct cluster_identity *a, const struct cluster_identity *b);
/* The number of the cluster's history (msg/changes.h): the first half of the random number. 0 only if it is none. */
uint64_t cluster_identity_history(const struct cluster_identity *identity);

/* The first half of the number, and the date: "0123456789abcdef, since 2026-01-31" */
struct cluster_identity_text {
    char text[48];
};
struct cluster_identity_text cluster_identity_text(const struct cluster_identity *identity);

/* Writes or reads it inside another format. */
void cluster_identity_fields(struct codec *codec, struct cluster_identity *identity);

/* What a data directory stores about its cluster (STORE_SLOT_CLUSTER). first is the member table with which several
 * empty nodes started the cluster; without rows: the cluster began with other data, or this node was added later. */
void cluster_identity_encode_row(struct buf *buf, const struct cluster_identity *identity, const struct members *first);
/* The caller frees *ret_first with members_done.
 * Errors: ERR_BAD_FORMAT, ERR_WRONG_FORMAT  damaged or invalid data */
MUST_USE enum err cluster_identity_decode_row(struct bytes row, struct cluster_identity *ret, struct members *ret_first,
                                              struct why *why);

#endif
