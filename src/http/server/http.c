/* SPDX-License-Identifier: Apache-2.0 */
/* Starts and stops the HTTP server, and changes its options. The event loops are in loop.c. */
#include "http/http.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/alloc.h"
#include "http/server/options.h"
#include "http/server/server.h"
#include "sys/clock.h"

/* The node calls this on its own thread, after it has applied log entries or ended calls. Wakes the event loops that
 * have work now. A loop has work if one of its readers waits for a change that `notifications` reports, or if its
 * mailbox has a request whose calls have ended. */
static void on_notification(void *arg, const struct node_notification *notifications, uint32_t count)
{
    struct http *http = arg;
    for (uint32_t i = 0; i < http->loops_count; i++) {
        struct loop *loop = &http->loops[i];
        bool has_readers_to_resume = count > 0 && watch_notify(&loop->watch, notifications, count);
        if (has_readers_to_resume)
            mailbox_wake(&loop->mailbox);
        else
            mailbox_wake_if_needed(&loop->mailbox); /* wakes the loop only if its mailbox has items */
    }
}

const char *http_admin_address(const struct http *http)
{
    return http->admin_address;
}

const char *http_address(const struct http *http)
{
    return http->address;
}

/* Wakes all event loops, so that they see a changed flag or limit. */
static void wake_all(struct http *http)
{
    for (uint32_t i = 0; i < http->loops_count; i++)
        if (http->loops[i].thread.is_started)
            mailbox_wake(&http->loops[i].mailbox);
}

/* Joins all threads and frees the server. It also works for a server that http_start has set up only in part. */
static void stop_and_free(struct http *http)
{
    /* Stop the threads first, because they use everything below. */
    node_set_listener(http->shared.node, NULL, NULL);
    atomic_store(&http->must_end, true);
    wake_all(http);
    for (uint32_t i = 0; i < http->loops_count; i++)
        thread_join(&http->loops[i].thread);
    worker_stop(&http->cpu_workers);
    worker_stop(&http->read_threads);

    /* Clear is_full first: otherwise, closing the connections of loops[1] below could wake loops[0], which is already
     * closed by then. */
    for (int i = 0; i < LISTENERS; i++)
        atomic_store(&http->listeners[i].is_full, false);
    for (uint32_t i = 0; i < http->loops_count; i++)
        loop_close(&http->loops[i]);
    for (int i = 0; i < LISTENERS; i++)
        if (http->listeners[i].fd >= 0)
            close(http->listeners[i].fd);

    free(http->loops);
    free(http->shared.stats);
    access_done(&http->access);
    accounts_free(http->accounts);
    cors_done(&http->cors);
    tls_close(http->tls);
    address_limits_done(&http->address_limits);
    mutex_done(&http->shared.config_lock);
    mutex_done(&http->shared.restart_check.lock);
    http->magic = 0;
    free(http);
}

/* Fills stats_of_route, which gives each route the index of its counters in the metrics, and sets the labels of these
 * counters. The metrics are by route name, so routes with the same name all use the index of the first of them. The
 * last index is for requests that match no route. */
static void assign_route_counters(struct http *http)
{
    for (uint32_t i = 0; i < routes_count; i++) {
        uint8_t first = 0;
        while (strcmp(routes[first].name, routes[i].name) != 0)
            first++;
        http->stats_of_route[i] = first;
        http->shared.labels[first] = (struct stats_labels){routes[first].name, routes[first].operation};
    }
    http->shared.labels[STATS_ROUTES_MAX - 1] = (struct stats_labels){"none", STATS_OTHER};
}

/* Allocates and initializes the server, but opens no socket and starts no thread. */
static struct http *new_http(const struct http_options *options, struct node *node)
{
    struct http *http = alloc_zero(sizeof(*http));
    http->magic = HTTP_MAGIC;

    /* The copied options still point to the caller's strings, which may be freed while the server runs. So this
     * function redirects each such pointer to a buffer in `http`, or clears it. The buffers `address` and
     * `admin_address` are filled later, by http_start. */
    http->shared.options = *options;
    memcpy(http->prefix, options->metrics_prefix, strlen(options->metrics_prefix) + 1);
    http->shared.options.metrics_prefix = http->prefix;
    http->shared.options.listen = http->address;

    http->shared.node = node;
    http->shared.access = &http->access;
    http->shared.has_tls = options_has_tls(options);
    http->shared.stats = alloc_zero(options->threads * sizeof(*http->shared.stats));
    assign_route_counters(http);

    http->listeners[LISTENER_MAIN].fd = http->listeners[LISTENER_ADMIN].fd = -1;
    http->shared.options.admin_listen = http->admin_address;
    address_limits_init(&http->address_limits);
    mutex_init(&http->shared.config_lock);
    mutex_init(&http->shared.restart_check.lock);
    http_set_shown_config(http, options->config, options->config_count);

    worker_init(&http->cpu_workers, suspend_run_on_worker, /* runnable_max */ options->threads);
    worker_init(&http->read_threads, suspend_run_on_read_thread, /* runnable_max */ options->threads);

    cors_init(&http->cors, (const char *const *)options->cors_origins.items, options->cors_origins.count);
    http->shared.options.cors_origins = (struct config_list){0};
    /* http_start passes these paths to access_init and tls_open, which keep their own copies. */
    http->shared.options.tokens_file = NULL;
    http->shared.options.only_token = NULL;
    http->shared.options.tls_certificate = http->shared.options.tls_key = NULL;
    return http;
}

enum err http_start(const struct http_options *options, struct node *node, struct http **ret_http, struct why *why)
{
    options_assert(options);
    bool has_key = options->tls_key != NULL && options->tls_key[0] != '\0';
    if (options_has_tls(options) != has_key)
        return why_set(why, ERR_BAD_CONFIG, "'http.tls.certificate' and 'http.tls.key' must be set together");

    struct http *http = new_http(options, node);
    atomic_store(&http->shared.connection_limit, listen_raise_file_limit(options->max_connections));
    enum err err = access_init(&http->access, options->tokens_file, options->only_token, why);
    if (!http->access.has_tokens && !options->trusts_network)
        http->accounts = accounts_new();
    if (err == OK && http->shared.has_tls)
        err = tls_open(options->tls_certificate, options->tls_key, &http->tls, why);
    if (http->tls != NULL)
        http->shared.certificate_expiry_s = tls_expiry_s(http->tls);

    if (err == OK)
        err = listen_open("http.listen", options->listen, &http->listeners[LISTENER_MAIN].fd, http->address, why);
    if (err == OK && options->admin_listen != NULL && options->admin_listen[0] != '\0')
        err = listen_open("http.admin_listen", options->admin_listen, &http->listeners[LISTENER_ADMIN].fd,
                          http->admin_address, why);

    if (err == OK)
        http->loops = alloc_zero(options->threads * sizeof(*http->loops));
    for (uint32_t i = 0; err == OK && i < options->threads; i++) {
        http->loops_count++; /* first, so that a loop that fails to open is cleaned up too */
        err = loop_open(http, &http->loops[i], why);
    }

    /* Start the threads. The loops start last, because they need these threads and the node's notifications. */
    if (err == OK)
        node_set_listener(node, on_notification, http);
    if (err == OK)
        err = worker_start(&http->cpu_workers, /* thread name */ "work", (options->threads + 1) / 2);
    if (err == OK)
        err =
            worker_start(&http->read_threads, /* thread name */ "page",
                         MIN(MIN(options->threads * HTTP_READ_THREADS, options->read_threads_max), WORKER_THREADS_MAX));
    for (uint32_t i = 0; err == OK && i < options->threads; i++) {
        char name[THREAD_NAME_SIZE];
        snprintf(name, sizeof(name), "http-%u", i);
        err = thread_start(&http->loops[i].thread, name, loop_run, &http->loops[i]);
    }

    if (err != OK) {
        stop_and_free(http);
        return err;
    }
    *ret_http = http;
    return OK;
}

enum err http_reload_tokens(struct http *http, struct why *why)
{
    return access_reload(&http->access, why);
}

enum err http_reload_certificate(struct http *http, struct why *why)
{
    if (http->tls == NULL)
        return OK;
    enum err err = tls_reload(http->tls, why);
    http->shared.certificate_expiry_s = tls_expiry_s(http->tls);
    return err;
}

void http_tune(struct http *http, const struct http_options *options)
{
    options_assert(options);
    atomic_store(&http->shared.connection_limit, listen_raise_file_limit(options->max_connections));

    /* CONFIG_TUNE uses the variables `from` and `to` by name. */
    struct http_options *to = &http->shared.options;
    const struct http_options *from = options;
    CONFIG_TABLE(CONFIG_SKIP, CONFIG_TUNE, CONFIG_SKIP)
    wake_all(http); /* a higher limit may let the acceptor resume */
}

void http_set_shown_config(struct http *http, const struct http_config_value *values, uint32_t count)
{
    mutex_lock(&http->shared.config_lock);
    http->shared.options.config = values;
    http->shared.options.config_count = count;
    mutex_unlock(&http->shared.config_lock);
}

bool http_begin_restart_check(struct http *http)
{
    struct restart_check *check = &http->shared.restart_check;
    mutex_lock(&check->lock);

    /* The requests are numbered. If `asked` is 7 and `ended` is 4, requests 5 to 7 wait, and the check that begins now
     * answers them. `begun` remembers the 7, so that a request that arrives during the check waits for the next one. */
    check->begun = check->asked;
    bool is_wanted = check->begun > check->ended;
    mutex_unlock(&check->lock);
    return is_wanted;
}

void http_end_restart_check(struct http *http, const struct why *result)
{
    struct restart_check *check = &http->shared.restart_check;
    mutex_lock(&check->lock);
    check->ended = check->begun;
    check->result = *result;
    mutex_unlock(&check->lock);
}

static uint32_t count_open_requests(struct http *http)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < http->loops_count; i++)
        ret += atomic_load_explicit(&http->loops[i].requests, memory_order_relaxed);
    return ret;
}

static void pause_ms(unsigned ms)
{
    struct timespec time = {.tv_sec = 0, .tv_nsec = (long)ms * 1000000};
    nanosleep(&time, NULL);
}

/* This can take longer than timeout_ms, which limits only the wait for clients. stop_and_free joins the event loops,
 * and a loop ends only after the node has ended all its calls. Each call has a deadline of its own. */
void http_stop(struct http *http, uint32_t timeout_ms)
{
    if (http == NULL)
        return;

    http->stop_deadline_ms = clock_mono_ms() + timeout_ms;
    atomic_store(&http->shared.is_stopping, true);
    wake_all(http);

    /* The first loop may still accept clients until it has closed the listeners, so wait for that too. */
    while ((!atomic_load(&http->has_closed_listeners) || count_open_requests(http) > 0) &&
           clock_mono_ms() < http->stop_deadline_ms)
        pause_ms(5);

    stop_and_free(http);
}
