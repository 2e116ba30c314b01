/* SPDX-License-Identifier: Apache-2.0 */
/* The identity of a cluster: a random number that is chosen when the cluster is created. Every data directory of the
 * cluster stores it, and every HELLO contains it. Nodes with different identities exchange nothing but HELLOs. A
 * restore chooses a new first half, and keeps the second half. So all clusters that descend from one cluster recognize
 * each other. In contrast, 'cluster.name' is a name for people. Thread: any. */
#ifndef WIRE_IDENTITY_H
#define WIRE_IDENTITY_H

#include "base/codec.h"
#include "base/why.h"
#include "wire/members.h"

enum { CLUSTER_IDENTITY_BYTES = 16 };

struct cluster_identity {
    uint8_t id[CLUSTER_IDENTITY_BYTES]; /* all zero: none, the data directory is empty */
    uint64_t began_ms;                  /* since 1970, by the clock of the first node */
};

/* Two clusters are *relatives* if restores have made them from one cluster. When they meet, one of them must stop. The
 * standings of their nodes decide which one (node/members/restored.c). */
struct cluster_standing {
    bool is_stopped; /* the node has stopped for a relative */
    bool is_alone;   /* it is the only member of its cluster */
    bool is_living;  /* it has been serving with a majority of its members for some time */
};

/* The slots that a restore has written into one data directory: part `number` of `count`. A restore in one piece is
 * part 1 of 1. The directory belongs to no cluster until one begins with all parts (node/members/parts.c). */
enum { CLUSTER_PARTS_MAX = MEMBERS_LIVE_MAX };
struct cluster_part {
    uint32_t number, count;         /* 1 <= number <= count <= CLUSTER_PARTS_MAX; both 0: there was no restore */
    uint64_t fingerprint;           /* a hash of what the sources and options give for all slots; equal in all parts */
    struct cluster_identity source; /* the cluster of the sources */
};

bool cluster_identity_is_none(const struct cluster_identity *identity);
/* Returns whether both are the same cluster. Returns false if either has no identity. */
bool cluster_identity_is_same(const struct cluster_identity *a, const struct cluster_identity *b);
/* Returns the identity of a cluster that is restored from `old`. `fresh` has a random number and the current time. */
struct cluster_identity cluster_identity_after_restore(const struct cluster_identity *old,
                                                       const struct cluster_identity *fresh);
/* Returns whether the clusters are relatives: they differ, and descend from one cluster through restores. Returns false
 * if either has no identity. */
bool cluster_identity_is_relative(const struct cluster_identity *a, const struct cluster_identity *b);
/* Returns whether `a` is a relative of `b` that began later. That does not say which of them has the better data. */
bool cluster_identity_is_later(const struct cluster_identity *a, const struct cluster_identity *b);
/* Returns the id of the cluster's history (msg/changes.h), which is the first half of the random number. Returns 0
 * only if there is no identity. */
uint64_t cluster_identity_history(const struct cluster_identity *identity);

/* An identity for display: the first half of the number, and the date, as in "0123456789abcdef, since 2026-01-31". */
struct cluster_identity_text {
    char text[48];
};
struct cluster_identity_text cluster_identity_text(const struct cluster_identity *identity);

/* Encodes or decodes an identity as a part of another format. */
void cluster_identity_fields(struct codec *codec, struct cluster_identity *identity);

/* Returns whether the part has the slot. False if there was no restore. */
bool cluster_part_has_slot(const struct cluster_part *part, uint32_t slot);
/* Returns whether the part was restored from this cluster, or from a relative of it. */
bool cluster_part_is_related(const struct cluster_part *part, const struct cluster_identity *identity);
/* Encodes or decodes a part: in a HELLO, or as the slot value STORE_SLOT_PART. */
void cluster_part_fields(struct codec *codec, struct cluster_part *part);

/* Encodes the slot value STORE_SLOT_CLUSTER. `founders` is the table with which the cluster began. It is empty if this
 * node was added later. */
void cluster_identity_encode_row(struct buf *buf, const struct cluster_identity *identity,
                                 const struct members *founders);
/* Decodes that slot value. *ret_founders gets the members that have founded the cluster, or an empty table if the row
 * does not list them. The caller frees *ret_founders with members_done.
 * Errors: ERR_BAD_FORMAT, ERR_WRONG_FORMAT  damaged or invalid data */
MUST_USE enum err cluster_identity_decode_row(struct bytes row, struct cluster_identity *ret,
                                              struct members *ret_founders, struct why *why);

#endif
