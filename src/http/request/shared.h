/* SPDX-License-Identifier: Apache-2.0 */
/* What all requests share. The server owns it and fills it in. Thread: any; only the atomic fields, the options and
 * restart_check change while the server runs. */
#ifndef HTTP_SHARED_H
#define HTTP_SHARED_H

#include "http/http.h"
#include "http/request/stats.h"
#include "sys/thread.h"

enum { LISTENER_MAIN, LISTENER_ADMIN, LISTENERS };

/* Requests ask the main thread whether this node could start again (http_begin_restart_check). Each request takes
 * the next number, and accepts only the result of a check that began after that. One check serves all requests that
 * wait, so a flood of them causes no more work. */
struct restart_check {
    struct mutex lock;
    uint64_t asked;        /* the number of the last request */
    uint64_t begun, ended; /* the last request that the latest check serves; `ended` is set when that check ends */
    struct why result;
};

struct http_shared {
    struct node *node; /* borrowed */
    /* Of its strings, only the listen addresses and the metrics prefix may be used. The others were only borrowed for
     * http_start. */
    struct http_options options;
    struct mutex config_lock; /* protects options.config and its strings */
    struct restart_check restart_check;
    struct access *access;
    bool has_tls;
    atomic_uint_fast64_t certificate_expiry_s; /* Unix time; 0: no TLS */
    atomic_bool is_stopping;
    struct http_stats *stats;                     /* one for each of options.threads */
    struct stats_labels labels[STATS_ROUTES_MAX]; /* of each entry of http_stats.routes; zero: not in use */
    /* `http.max_connections`, or less if the process lacks descriptors */
    atomic_uint connection_limit;
    atomic_uint readers_count; /* long polls and streams */
    atomic_uint connections_count;
    atomic_uint_fast64_t inflight_bytes, refused_connections;
    /* The memory of operators' requests, which inflight_bytes includes, and of anonymous ones, which it does not */
    atomic_uint_fast64_t operator_bytes, anonymous_bytes;
};

/* Reads an option that can change while the server runs (marked RELOAD in config/options.h). */
#define HTTP_TUNED(http, field) __atomic_load_n(&(http)->options.field, __ATOMIC_RELAXED)

static inline struct node *http_node(const struct http_shared *http)
{
    return http->node;
}

static inline bool http_is_stopping(struct http_shared *http)
{
    return atomic_load_explicit(&http->is_stopping, memory_order_relaxed);
}

#endif
