/* SPDX-License-Identifier: Apache-2.0 */
/* The requests with which a node forwards a call to another node, and the responses. src/node and src/msg define the
 * bodies. Errors are encoded by name (their "slug"), because names stay the same between versions.
 * Thread: any. */
#ifndef WIRE_CALL_H
#define WIRE_CALL_H

#include "base/buf.h"
#include "base/why.h"
#include "base/timing.h"
#include "raft/types.h"

/* A node answers a kind that it does not know with ERR_NOT_SUPPORTED. */
enum call_kind {
    CALL_COMMAND = 1, /* body: a command (wire/command.h); result: its result (msg/remote.h) */
    CALL_QUERY,       /* queries, for a node whose own replica cannot answer them */
    CALL_ADMIN,       /* an operation on a slot, a job or the members of the cluster */
    CALL_KINDS        /* one more than the last */
};

struct call_request {
    uint64_t id;          /* chosen by the caller, unique among its open calls */
    uint8_t kind;         /* enum call_kind; never 0 */
    uint8_t hops;         /* number of times the request was forwarded; at most WIRE_HOPS_MAX */
    slot_id slot;         /* 0 if the kind needs none */
    uint32_t deadline_ms; /* time left until the caller stops waiting */
    uint64_t sent_ms;     /* the sender's wall clock; 0: none. Needs feature level 2 */
    struct bytes body;    /* borrowed */
    /* For the receiver's log (base/origin.h); borrowed, empty if unknown. */
    struct bytes request_id, trace_id;
};

struct call_response {
    uint64_t id;    /* of the request */
    enum err err;   /* OK if the call succeeded */
    node_id leader; /* the node to call instead; 0: unknown */
    /* Set if err is OK: the node that executed the call, and that node's applied index of the slot. */
    node_id served_by;
    raft_index applied_index;
    struct bytes text;               /* describes the error; at most WIRE_WHY_MAX_BYTES; borrowed */
    struct bytes result;             /* borrowed */
    uint64_t spent_us[TIMING_STEPS]; /* where the call's time has gone on that node */
};

/* Appends the body of a REQUEST frame to buf. Asserts that the fields are within their limits. */
void call_encode_request(struct buf *buf, const struct call_request *request);
/* Appends the body of a RESPONSE frame to buf. An error message (response->text) that is too long is truncated. Asserts
 * that the other fields are within their limits. */
void call_encode_response(struct buf *buf, const struct call_response *response);
/* Returns the maximum size of a request's body or a response's result. */
size_t call_max_body_bytes(void);

/* These functions decode the body of a frame. *ret points into body, and does not change on failure. An unknown
 * error name becomes ERR_OUTCOME_UNKNOWN, because the call may have taken effect.
 * Errors: ERR_BAD_FORMAT  the caller must close the connection */
MUST_USE enum err call_decode_request(struct bytes body, struct call_request *ret, struct why *why);
MUST_USE enum err call_decode_response(struct bytes body, struct call_response *ret, struct why *why);

#endif
