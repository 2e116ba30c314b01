/* SPDX-License-Identifier: Apache-2.0 */
/* A row of the route table. Thread: any. */
#ifndef HTTP_ROUTE_H
#define HTTP_ROUTE_H

#include "http/request/request.h"

enum body_take {
    TAKES_NONE = 0,
    TAKES_JSON = 1,
    TAKES_NDJSON = 2,
    TAKES_RAW = 4,
    TAKES_OPTIONAL = 8 /* the body may be empty */
};

enum { ROUTE_OFFERS_MAX = 4 };

struct route {
    const char *method; /* GET includes HEAD */
    const char *path;   /* "/v1/channels/{channel_type}/{channel_id}" */
    const char *name;   /* label of its metrics; several routes may share one */
    request_handler *run;
    uint16_t access;                  /* roles (tokens.h), of which one is enough, and flags (access.h); never 0 */
    uint8_t offers[ROUTE_OFFERS_MAX]; /* enum media; the first is the default */
    const char *parameters;           /* names separated by spaces; `pretty` is always allowed */
    /* Members of a JSON body, and of each message in a batch. Any other is refused. NULL
     * on a route of WuKongIM: others are ignored. */
    const char *members, *message_members;
    uint8_t takes;   /* enum body_take */
    bool takes_null; /* a member of the body that is null is absent */
    bool takes_if_match, takes_idempotency_key;
    bool is_always_served;  /* health: also while the server is stopping or overloaded */
    bool needs_queue_space; /* refused before its body is read when the node's queue is full */
    /* Writes the members of an error and returns its status. NULL: the error follows RFC 9457. */
    int (*write_problem)(struct buf *out, enum err err, const struct why *why);
};

/* The table, in routes.c. Only the server reads it. */
extern const struct route routes[];
extern const uint32_t routes_count;

#endif
