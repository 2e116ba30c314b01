/* SPDX-License-Identifier: Apache-2.0 */
/* The handshake between two nodes. The connecting node sends a HELLO, and the accepting node replies with its own
 * HELLO or refuses. Later versions of the protocol may only append fields, which older versions skip. src/net checks
 * the values. Thread: any. */
#ifndef WIRE_HELLO_H
#define WIRE_HELLO_H

#include "base/buf.h"
#include "base/name.h"
#include "base/why.h"
#include "raft/types.h"
#include "wire/identity.h"

enum { HELLO_NONCE_BYTES = 16, HELLO_START_BYTES = 8, HELLO_STARTS_MAX = 63 };

enum hello_lane {
    HELLO_LANE_MAIN = 1,    /* packets, calls and digests */
    HELLO_LANE_INSTALL = 2, /* installs have their own connection, so they do not delay heartbeats */
    HELLO_LANES             /* one more than the last */
};

struct hello {
    uint16_t version_min, version_max; /* lowest and highest protocol version of the sender */
    uint8_t lane;                      /* enum hello_lane */
    /* Ids of the sender (`node`) and of the expected receiver (`to`; 0: unknown). If the sender's data directory
     * belongs to no cluster yet, both ids are provisional. */
    node_id node, to;
    char name[NAME_SIZE], to_name[NAME_SIZE]; /* their names; to_name may be empty */
    uint64_t incarnation;                     /* random number of the data directory */
    uint64_t boot;                            /* start counter */
    uint8_t nonce[HELLO_NONCE_BYTES];         /* random number of this start */
    uint32_t feature_level;                   /* of the build (level.h) */
    uint32_t slot_count;
    struct cluster_identity identity;        /* none: the sender belongs to no cluster yet */
    struct bytes cluster_id;                 /* borrowed; 1-128 bytes, printable UTF-8 */
    struct bytes peer_address, http_address; /* borrowed; may be empty; printable UTF-8 */
    struct bytes software, zone;             /* borrowed: version of the build, zone of the node; may be empty */
    /* Borrowed: the sender's earlier starts, newest first. Each is given by the first HELLO_START_BYTES of its
     * nonce. */
    struct bytes starts;
    struct cluster_standing standing;
    struct cluster_part part; /* what a restore has written into the sender's data directory */
};

struct hello_reply {
    enum err err;       /* OK: accepted; otherwise refused, and the connection is closed */
    struct bytes text;  /* reason of a refusal; borrowed */
    uint16_t version;   /* highest common version; 0 if refused */
    struct hello hello; /* of the replying node */
};

/* Appends a HELLO frame to buf. Asserts that `hello` is valid. */
void hello_encode(struct buf *buf, const struct hello *hello);
/* Appends a HELLO_REPLY frame to buf. The reason for a refusal (reply->text) is truncated if it is too long. Asserts
 * that the other fields are valid. */
void hello_encode_reply(struct buf *buf, const struct hello_reply *reply);
/* These functions decode the body of a HELLO or HELLO_REPLY frame. *ret points into body.
 * Errors: ERR_BAD_FORMAT  invalid data: close the connection */
MUST_USE enum err hello_decode(struct bytes body, struct hello *ret, struct why *why);
MUST_USE enum err hello_decode_reply(struct bytes body, struct hello_reply *ret, struct why *why);
/* Returns the highest protocol version that this build and the peer have in common, or 0 if there is none. */
uint16_t hello_common_version(const struct hello *peer);

#endif
