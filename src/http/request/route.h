/* SPDX-License-Identifier: Apache-2.0 */
/* Describes one route: its method and path, its handler, who may call it, and what it accepts. The server checks a
 * request against this before the handler runs. Thread: any. */
#ifndef HTTP_ROUTE_H
#define HTTP_ROUTE_H

#include "http/request/request.h"
#include "http/request/stats.h"

enum body_take {
    TAKES_NONE = 0,
    TAKES_JSON = 1,
    TAKES_NDJSON = 2,
    TAKES_RAW = 4,
    TAKES_OPTIONAL = 8 /* the body may be empty */
};

enum { ROUTE_OFFERS_MAX = 4 };

/* Ends the error of a DELETE that names no seqs. */
#define ROUTE_CLEAR_HINT "; to delete all messages of a channel, POST {\"keep\":0} to its .../deletes"

struct route {
    const char *method; /* GET includes HEAD */
    const char *path;   /* "/v1/channels/{channel_type}/{channel_id}" */
    const char *name;   /* label of its metrics; several routes may share one */
    request_handler *run;
    uint16_t access;                  /* roles (tokens.h), of which one is enough, and flags (access.h); never 0 */
    uint8_t offers[ROUTE_OFFERS_MAX]; /* enum media; the first is the default */
    const char *parameters;           /* names separated by spaces; `pretty` is always allowed */
    /* Allowed members of a JSON body, and of each message in a batch, separated by spaces. Others are refused. */
    const char *members, *message_members;
    enum stats_operation operation; /* the same for all routes with one name */
    enum body_take takes;
    bool takes_null; /* null members of the body count as absent, except for booleans */
    bool takes_if_match, takes_idempotency_key;
    bool exports;          /* hands out messages in bulk, so each request is in the audit log */
    bool may_begin_export; /* a request with the header Lethe-Export is in the audit log */
    bool is_always_served; /* a health check: served even while the server stops or is overloaded */
    /* if the node's queue of commands is full, the request is refused before its body is read */
    bool needs_queue_space;
    /* Writes the members of an error and returns its status. NULL: the error follows RFC 9457. */
    int (*write_problem)(struct buf *out, enum err err, const struct why *why);
};

/* The table, in routes.c. Only the server reads it. */
extern const struct route routes[];
extern const uint32_t routes_count;

#endif
