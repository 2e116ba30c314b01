/* SPDX-License-Identifier: Apache-2.0 */
/* The connections and event loops of the load generator. A connection goes CLOSED -> OPENING -> IDLE <-> BUSY. If it
 * breaks, it becomes CLOSED, and connects to the next target after a short pause, so that a run survives the loss of
 * a server. The outcome of its request is then unknown. Deletes, and messages with a client_msg_no, are sent again
 * until they are answered or the run ends.
 *
 * Each request goes to the target that leads its channel (leaders.h). So the connections of a worker share their
 * sockets (struct link): one that changes its target leaves its link to the others, and takes one of theirs.
 *
 * The time from start_us to measure_us is the warm-up. Only requests answered between measure_us and end_us are
 * measured, but the journal records all writes. After end_us no request starts; those in progress may run until
 * their time limit. */
#include "load/load.h"

#include "base/alloc.h"
#include "base/rng.h"
#include "load/leaders.h"
#include "load/reply.h"
#include "load/tls.h"
#include "client/url.h"
#include "sys/clock.h"
#include "sys/thread.h"

#include <arpa/inet.h>
#include <errno.h>
#include <event2/event.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    STALL_US = 60 * 1000000, /* a run with --count ends after this time without a reply */
    READ_BYTES = 64 * 1024,
    TICK_MS = 20,
    PAUSE_US = 50000, /* after a broken connection, or a refusal without Retry-After */
    RETRY_AFTER_MAX_S = 60,
    FLUSH_BYTES = 256 * 1024
};

struct worker {
    struct load *load; /* borrowed */
    struct thread thread;
    struct event_base *base;        /* owned */
    struct event *tick, *schedule;  /* owned */
    struct connection *connections; /* owned */
    size_t connections_count, finished;
    struct connection **idle; /* owned; fixed rate: connections without a request */
    size_t idle_count;
    struct list *unused_links; /* owned; for each target, a list of struct link */
    uint64_t planned, rate;    /* at a fixed rate: requests scheduled so far, and requests per second */
    struct load_counts counts;
    struct buf lines, scratch; /* owned; journal events not yet written, and a buffer for chunked bodies */
    struct buf body, payload;  /* owned; for writing requests */
    struct rng rng;
    uint64_t ended_us;
    bool has_failed_journal;
};

static void start_next(struct connection *connection);
static bool is_over(struct load *load, uint64_t now);
static void on_readable(evutil_socket_t fd, short what, void *arg);
static void send_more(struct connection *connection);
static void on_writable(evutil_socket_t fd, short what, void *arg);

/* ---- set up ------------------------------------------------------------------------------------- */

static enum err resolve(const char *text, struct load_target *target, struct why *why)
{
    struct client_server server;
    char port[8], name[CLIENT_URL_SERVER_MAX_BYTES];
    enum err err = client_url_parse_server(text, &server, why);
    if (err != OK)
        return err;
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found = NULL;
    snprintf(port, sizeof(port), "%u", server.port);
    int code = getaddrinfo(server.host, port, &hints, &found);
    if (code != 0)
        return why_set(why, ERR_IO, "cannot resolve '%s': %s", server.host, gai_strerror(code));
    memcpy(&target->address, found->ai_addr, found->ai_addrlen);
    target->address_len = found->ai_addrlen;
    freeaddrinfo(found);
    client_url_print_server(&server, name);
    snprintf(target->host, sizeof(target->host), "%.279s", strstr(name, "://") + strlen("://"));
    target->is_tls = server.is_tls;
    snprintf(target->name, sizeof(target->name), "%s", server.host);
    return OK;
}

/* Prepares the workload `chat`. For reads and deletes, computes the last seq of each room from --stored. */
static enum err init_chat(struct load *load, struct why *why)
{
    const struct bench_options *options = load->options;
    load->chat = (struct chat){
        .seed = options->seed, .rooms = (uint32_t)load->head->channels, .is_uniform = options->is_uniform};
    load->next_message = options->stored;
    for (uint64_t i = 0; i < options->stored && options->mix.append < 100; i++)
        atomic_fetch_add_explicit(&load->last_seqs[chat_room(&load->chat, i)], 1, memory_order_relaxed);
    enum err err = options->ranges != NULL ? chat_load_ranges(&load->chat, options->ranges, why) : OK;
    return err == OK && options->mix.append > 0 ? chat_load_sentences(&load->chat, options->sentences, why) : err;
}

enum err load_init(struct load *load, const struct bench_options *options, const struct journal_head *head,
                   struct journal *journal, atomic_uint_fast64_t *last_seqs, bool is_preload, struct why *why)
{
    memset(load, 0, sizeof(*load));
    load->options = options;
    load->head = head;
    load->journal = journal;
    load->last_seqs = last_seqs;
    load->is_preload = is_preload;
    load->targets_count = options->targets.count;
    load->targets = alloc_array(load->targets_count, sizeof(*load->targets));
    client_url_append_encoded(&load->encoded_prefix, bytes_of_string(head->prefix));
    for (size_t i = 0; i < load->targets_count; i++) {
        enum err err = resolve(options->targets.items[i], &load->targets[i], why);
        if (err != OK)
            return err;
        if (load->targets[i].is_tls && load->tls == NULL)
            err = tls_new(options->ca_file, options->is_insecure, &load->tls, why);
        if (err != OK)
            return err;
    }
    return options->workload == BENCH_CHAT ? init_chat(load, why) : OK;
}

void load_done(struct load *load)
{
    free(load->targets);
    chat_done(&load->chat);
    buf_done(&load->encoded_prefix);
    tls_free(load->tls);
    memset(load, 0, sizeof(*load));
}

/* ---- connections -------------------------------------------------------------------------------- */

static void free_link(struct link *link)
{
    list_remove(&link->item);
    event_free(link->read_event);
    event_free(link->write_event);
    tls_close(link->session);
    close(link->fd);
    free(link);
}

static void close_connection(struct connection *connection)
{
    if (connection->link != NULL)
        free_link(connection->link);
    connection->link = NULL;
    connection->state = CONNECTION_CLOSED;
    buf_clear(&connection->in);
}

/* After a failure, continues at the client's own target, or at the next one if that has failed. */
static void leave_target(struct connection *connection)
{
    struct load *load = connection->worker->load;
    if (load->leaders != NULL)
        leaders_note_failure(load->leaders, connection->target);

    if (connection->target == connection->home)
        connection->home = (connection->home + 1) % load->targets_count;
    connection->target = connection->home;
    connection->not_before_us = clock_mono_us() + PAUSE_US;
}

static void open_connection(struct connection *connection)
{
    struct worker *worker = connection->worker;
    const struct load_target *target = &worker->load->targets[connection->target];
    int fd = socket(target->address.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return; /* on_tick tries again */

    int one = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    int code = connect(fd, (const struct sockaddr *)&target->address, target->address_len);
    if (code != 0 && errno != EINPROGRESS) {
        close(fd);
        leave_target(connection);
        return;
    }

    struct link *link = alloc_zero(sizeof(*link));
    *link = (struct link){.target = connection->target, .fd = fd, .user = connection};
    list_init(&link->item);
    if (target->is_tls)
        link->session = tls_open(worker->load->tls, fd, target->name);
    link->read_event = event_new(worker->base, fd, EV_READ | EV_PERSIST, on_readable, link);
    link->write_event = event_new(worker->base, fd, EV_WRITE, on_writable, link);
    assert(link->read_event != NULL && link->write_event != NULL && "out of memory");
    event_add(link->read_event, NULL);
    event_add(link->write_event, NULL);

    connection->link = link;
    connection->state = CONNECTION_OPENING;
    connection->started_us = clock_mono_us();
}

/* Exchanges the link of an idle connection for one to connection->target. If there is none to take, the connection
 * becomes CLOSED. */
static void change_link(struct connection *connection)
{
    struct list *unused = connection->worker->unused_links;
    struct link *link = connection->link;
    link->user = NULL;
    event_del(link->write_event);
    list_append(&unused[link->target], &link->item);
    connection->link = NULL;
    close_connection(connection);

    /* Take the link that was used last, because its buffers are still in the caches of both sides. */
    if (list_is_empty(&unused[connection->target]))
        return;
    struct list *item = unused[connection->target].previous;
    list_remove(item);
    connection->link = CONTAINER_OF(item, struct link, item);
    connection->link->user = connection;
    connection->state = CONNECTION_IDLE;
}

static void finish(struct connection *connection)
{
    if (connection->is_finished)
        return;
    connection->is_finished = true;
    close_connection(connection);
    if (++connection->worker->finished == connection->worker->connections_count)
        event_base_loopbreak(connection->worker->base);
}

/* ---- answers ------------------------------------------------------------------------------------ */

static void keep_sample(struct load *load, int status, struct bytes body)
{
    if (status == 0 || atomic_flag_test_and_set(&load->has_sample))
        return; /* there was no reply, or load->sample already holds an unsuccessful reply */
    size_t len = MIN(body.len, 400);
    snprintf(load->sample, sizeof(load->sample), "%d %.*s", status, (int)len, (const char *)body.data);
}

static void flush_lines(struct worker *worker)
{
    if (worker->lines.len > 0 && journal_write(worker->load->journal, &worker->lines) != OK)
        worker->has_failed_journal = true;
}

/* Completes the connection's request: records its outcome in the journal and the counters. status 0: no reply. */
static enum load_outcome settle(struct connection *connection, int status, struct bytes body)
{
    struct worker *worker = connection->worker;
    struct load *load = worker->load;
    uint64_t messages = 0, duplicates = 0, now = clock_mono_us();
    enum load_outcome outcome =
        load_take_answer(load, connection, status, body, &worker->lines, &messages, &duplicates);
    if (load->journal == NULL)
        buf_clear(&worker->lines);
    else if (worker->lines.len > FLUSH_BYTES)
        flush_lines(worker);
    connection->has_request = false;
    bool is_delete = connection->request.kind == LOAD_DELETE;
    bool is_measured = now >= load->measure_us && (load->end_us == 0 || now <= load->end_us);
    uint64_t latency_us = now - connection->planned_us;
    atomic_fetch_add_explicit(&load->progress_requests, 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&load->progress_messages, messages, memory_order_relaxed);
    atomic_fetch_add_explicit(&load->progress_latency_us, latency_us, memory_order_relaxed);
    if (outcome != LOAD_GOOD) {
        atomic_fetch_add_explicit(&load->progress_faults, 1, memory_order_relaxed);
        keep_sample(load, status, body);
    }
    struct load_counts *counts = &worker->counts;
    counts->refused += outcome == LOAD_REFUSED;
    counts->unknown += outcome == LOAD_UNKNOWN;
    counts->failed += outcome == LOAD_FAILED;
    if (is_measured && outcome == LOAD_GOOD) {
        counts->requests++;
        *(is_delete ? &counts->deleted : &counts->messages) += messages;
        counts->duplicates += duplicates;
        histogram_add(&counts->latency, latency_us);
    }
    return outcome;
}

/* Handles a connection that failed or timed out. */
static void break_connection(struct connection *connection)
{
    struct worker *worker = connection->worker;
    bool was_open = connection->state != CONNECTION_OPENING;
    close_connection(connection);
    leave_target(connection);
    if (!connection->has_request)
        return;
    worker->counts.broken++;
    if (connection->request.is_repeatable) {
        connection->request.is_in_doubt = true;
        return; /* the same bytes are sent again */
    }
    if (was_open)
        settle(connection, 0, BYTES_NONE);
}

/* The pause after a refusal: Retry-After plus up to half of it, so that refused clients do not all
 * return at the same time. */
static uint64_t refused_pause_us(struct worker *worker, uint32_t retry_after_s)
{
    if (retry_after_s == 0 || worker->load->options->is_impatient)
        return PAUSE_US;
    uint64_t asked_us = (MIN(retry_after_s, RETRY_AFTER_MAX_S)) * (uint64_t)1000000;
    return asked_us + rng_below(&worker->rng, asked_us / 2);
}

static void take_reply(struct connection *connection, const struct reply *reply)
{
    struct worker *worker = connection->worker;
    uint64_t now = clock_mono_us();
    connection->state = CONNECTION_IDLE;
    if (worker->load->leaders != NULL)
        leaders_note_reply(worker->load->leaders, connection->target, buf_bytes(&connection->channel_id), reply);

    /* If the outcome is unknown and the request is safe to repeat, it is sent again to learn the outcome. */
    bool is_unknown = reply->status == 504 || reply->status == 500;
    bool is_refused = reply->status == 503 || reply->status == 429 || reply->status == 507;
    struct load_request *request = &connection->request;
    request->is_in_doubt |= is_unknown && request->is_repeatable;
    /* A proxy may answer anything for a node that is down. That does not settle an earlier attempt either. */
    is_refused |= request->is_in_doubt && !is_unknown && reply->status >= 300 && reply->node == 0;
    /* Also retry after a refusal if an earlier attempt may have been applied, because the refusal does not settle
     * that. The preload retries every refusal. */
    bool wants_again =
        (is_unknown && request->is_repeatable) || (is_refused && (request->is_in_doubt || worker->load->is_preload));
    if (wants_again && !is_over(worker->load, now)) {
        connection->not_before_us = now + (is_refused ? refused_pause_us(worker, reply->retry_after_s) : PAUSE_US);
    } else {
        int status = is_refused && request->is_in_doubt ? 504 : reply->status;
        enum load_outcome outcome = settle(connection, status, reply->body);
        if (outcome == LOAD_REFUSED)
            connection->not_before_us = now + refused_pause_us(worker, reply->retry_after_s);
        else if (outcome == LOAD_FAILED)
            connection->not_before_us = now + PAUSE_US;
        /* Send a chat append again until it is stored: a later run with --stored assumes that no message is missing.
         * This includes a batch that was refused only in part. */
        connection->has_request = worker->load->options->workload == BENCH_CHAT && request->kind == LOAD_APPEND &&
                                  (outcome == LOAD_REFUSED || outcome == LOAD_UNKNOWN) && !is_over(worker->load, now);
        if (connection->has_request)
            connection->not_before_us = MAX(connection->not_before_us, now + PAUSE_US);
    }
    bool is_last = reply->is_last;
    memmove(connection->in.data, connection->in.data + reply->used, connection->in.len - reply->used);
    connection->in.len -= reply->used;
    if (is_last)
        close_connection(connection);
    start_next(connection);
}

/* Like read(2), into connection->in. With TLS, reads until the session is empty, because data buffered in the
 * session does not make the socket readable. */
static ssize_t read_more(struct connection *connection)
{
    struct buf *in = &connection->in;
    ssize_t len = 0, all = 0;
    buf_reserve(in, READ_BYTES);
    if (connection->link->session == NULL) {
        all = read(connection->link->fd, in->data + in->len, in->capacity - in->len);
        in->len += all > 0 ? (size_t)all : 0;
        return all;
    }
    while ((len = tls_read(connection->link->session, in->data + in->len, in->capacity - in->len)) > 0) {
        in->len += (size_t)len;
        all += len;
        buf_reserve(in, READ_BYTES);
    }
    return all > 0 ? all : len; /* if data came before an EOF or error, the next call reports that */
}

static void on_readable(evutil_socket_t fd, short what, void *arg)
{
    struct link *link = arg;
    struct connection *connection = link->user;
    (void)fd;
    (void)what;
    if (connection == NULL) { /* nothing was asked, so the target has closed the link */
        free_link(link);
        return;
    }

    ssize_t len = read_more(connection);
    if (len < 0 && (errno == EAGAIN || errno == EINTR)) {
        if (connection->link->session != NULL && connection->state == CONNECTION_BUSY)
            send_more(connection); /* continues the handshake */
        return;
    }
    if (len <= 0 || connection->state != CONNECTION_BUSY) {
        break_connection(connection);
        return;
    }
    struct reply reply;
    enum reply_state state = reply_parse(buf_bytes(&connection->in), &connection->worker->scratch, &reply);
    if (state == REPLY_BROKEN)
        break_connection(connection);
    else if (state == REPLY_COMPLETE)
        take_reply(connection, &reply);
}

/* ---- requests ----------------------------------------------------------------------------------- */

static void send_more(struct connection *connection)
{
    while (connection->sent < connection->out.len) {
        const uint8_t *data = connection->out.data + connection->sent;
        size_t left = connection->out.len - connection->sent;
        ssize_t len = connection->link->session != NULL ? tls_write(connection->link->session, data, left)
                                                        : send(connection->link->fd, data, left, MSG_NOSIGNAL);
        if (len < 0 && (errno == EAGAIN || errno == EINTR)) {
            if (connection->link->session == NULL || tls_wants_write(connection->link->session))
                event_add(connection->link->write_event, NULL);
            return;
        }
        if (len < 0) {
            break_connection(connection);
            return;
        }
        connection->sent += (size_t)len;
    }
}

static void send_request(struct connection *connection)
{
    connection->state = CONNECTION_BUSY;
    connection->sent = 0;
    connection->started_us = clock_mono_us();
    send_more(connection);
}

static void on_writable(evutil_socket_t fd, short what, void *arg)
{
    struct connection *connection = ((struct link *)arg)->user;
    (void)what;
    if (connection->state == CONNECTION_BUSY) {
        send_more(connection);
        return;
    }
    int error = 0;
    socklen_t len = sizeof(error);
    if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0 || error != 0) {
        break_connection(connection);
        return;
    }
    connection->state = CONNECTION_IDLE;
    start_next(connection);
}

/* Returns the scheduled time of the worker's next request. */
static uint64_t due_us(const struct worker *worker)
{
    return worker->load->start_us + (uint64_t)((double)worker->planned * 1000000 / (double)worker->rate);
}

/* True if no further request may start. */
static bool is_over(struct load *load, uint64_t now)
{
    return atomic_load_explicit(&load->is_stopping, memory_order_relaxed) || (load->end_us != 0 && now >= load->end_us);
}

/* Counts one more request against --count. Returns false if that many have already started. */
static bool take_turn(struct load *load)
{
    uint64_t count = load->is_preload ? 0 : load->options->count;
    if (count == 0)
        return true;
    return atomic_fetch_add_explicit(&load->taken, 1, memory_order_relaxed) < count;
}

/* Ends the connection; the outcome of a request without a reply is unknown. */
static void wind_up(struct connection *connection)
{
    if (connection->has_request)
        settle(connection, 0, BYTES_NONE);
    finish(connection);
}

/* Skips the scheduled requests that are overdue by more than --patience. */
static void skip_late(struct worker *worker, uint64_t now)
{
    uint64_t patience_us = worker->load->options->patience_ms * 1000;
    while (patience_us != 0 && due_us(worker) + patience_us < now) {
        worker->planned++;
        worker->counts.unsent++;
    }
}

static void begin_request(struct connection *connection, uint64_t now)
{
    struct worker *worker = connection->worker;
    struct load *load = worker->load;
    bool is_planned = worker->rate != 0;
    if (is_planned)
        skip_late(worker, now);
    if (is_planned && due_us(worker) > now) {
        connection->is_aside = true;
        worker->idle[worker->idle_count++] = connection;
        return;
    }
    if (!take_turn(load) || !load_next_request(load, connection)) {
        finish(connection);
        return;
    }
    connection->planned_us = is_planned ? due_us(worker) : now;
    worker->planned++;
    connection->has_request = true;

    if (connection->link->target != connection->target)
        change_link(connection);
    if (connection->state == CONNECTION_CLOSED)
        open_connection(connection);
    else
        send_request(connection);
}

/* Advances a connection that is not busy: connects, sends its next request, waits for the schedule, or finishes. */
static void start_next(struct connection *connection)
{
    uint64_t now = clock_mono_us();
    bool is_under_way = connection->state == CONNECTION_BUSY || connection->state == CONNECTION_OPENING;
    if (connection->is_finished || connection->is_aside || is_under_way)
        return;
    if (is_over(connection->worker->load, now))
        wind_up(connection);
    else if (now < connection->not_before_us)
        return; /* on_tick calls this again */
    else if (connection->state == CONNECTION_CLOSED)
        open_connection(connection);
    else if (connection->has_request)
        send_request(connection); /* repeat the unfinished request */
    else
        begin_request(connection, now);
}

/* Fixed rate: starts all requests that are due on idle connections. */
static void on_schedule(evutil_socket_t fd, short what, void *arg)
{
    struct worker *worker = arg;
    (void)fd;
    (void)what;
    while (worker->idle_count > 0 && due_us(worker) <= clock_mono_us()) {
        struct connection *connection = worker->idle[--worker->idle_count];
        connection->is_aside = false;
        start_next(connection);
    }
    uint64_t now = clock_mono_us(), due = due_us(worker);
    /* If a request is overdue, no connection is idle. The next one that becomes free starts it, so this timer need
     * not fire at once. */
    uint64_t wait = due > now ? due - now : 1000;
    struct timeval delay = {.tv_sec = (time_t)(wait / 1000000), .tv_usec = (suseconds_t)(wait % 1000000)};
    event_add(worker->schedule, &delay);
}

/* Returns whether only a hint has led the connection to its target, and that target has stopped answering. The
 * client's own target gets the whole time limit. */
static bool waits_for_silent_leader(const struct connection *connection)
{
    return connection->target != connection->home &&
           leaders_is_silent(connection->worker->load->leaders, connection->target);
}

/* Runs every TICK_MS: enforces time limits, resumes connections after a pause, and ends them when the run is over. */
static void on_tick(evutil_socket_t fd, short what, void *arg)
{
    struct worker *worker = arg;
    struct load *load = worker->load;
    uint64_t now = clock_mono_us(), timeout_us = load->options->timeout_ms * 1000;
    bool over = is_over(load, now);
    (void)fd;
    (void)what;
    if (over)
        worker->idle_count = 0;
    for (size_t i = 0; i < worker->connections_count; i++) {
        struct connection *connection = &worker->connections[i];
        connection->is_aside = connection->is_aside && !over;
        bool is_late = now > connection->started_us + timeout_us || waits_for_silent_leader(connection);
        if ((connection->state == CONNECTION_BUSY && is_late) ||
            (connection->state == CONNECTION_OPENING && (is_late || over)))
            break_connection(connection);
        start_next(connection);
    }
    if (worker->lines.len > 0)
        flush_lines(worker);
}

/* ---- threads ------------------------------------------------------------------------------------ */

static void run_worker(void *arg)
{
    struct worker *worker = arg;
    struct timeval tick = {.tv_usec = TICK_MS * 1000}, now = {0};
    worker->tick = event_new(worker->base, -1, EV_PERSIST, on_tick, worker);
    worker->schedule = event_new(worker->base, -1, 0, on_schedule, worker);
    event_add(worker->tick, &tick);
    if (worker->rate != 0)
        event_add(worker->schedule, &now);
    for (size_t i = 0; i < worker->connections_count; i++)
        start_next(&worker->connections[i]);
    if (worker->finished < worker->connections_count)
        event_base_dispatch(worker->base);
    if (worker->rate != 0 && worker->load->end_us != 0) {
        uint64_t planned = worker->planned;
        uint64_t wanted = (worker->load->end_us - worker->load->start_us) * worker->rate / 1000000;
        worker->counts.unsent += wanted > planned ? wanted - planned : 0;
    }
    worker->ended_us = clock_mono_us();
    flush_lines(worker);
    event_free(worker->tick);
    event_free(worker->schedule);
}

/* Seeds a worker's random generator from the options. The same command makes the same choices. A different command
 * makes other choices, so that it does not profit from caches that an earlier run has warmed. */
static struct rng rng_of_worker(const struct bench_options *options, size_t index)
{
    const uint64_t parts[] = {
        options->stored,     options->count, options->duration_ms, options->workload, options->mix.page,
        options->mix.delete, index};
    struct rng rng = rng_of(options->seed);
    for (size_t i = 0; i < ARRAY_LEN(parts); i++)
        rng = rng_of(rng_next(&rng) + parts[i]);
    return rng;
}

static void init_worker(struct load *load, size_t index, uint64_t *next_numbers)
{
    struct worker *worker = &load->workers[index];
    const struct bench_options *options = load->options;
    size_t threads = options->threads;
    struct event_config *config = event_config_new();
    worker->load = load;
    worker->rng = rng_of_worker(options, index);
    if (!load->is_preload)
        worker->rate = options->rate / threads + (index < options->rate % threads);
    event_config_set_flag(config, EVENT_BASE_FLAG_NOLOCK | EVENT_BASE_FLAG_EPOLL_USE_CHANGELIST);
    if (worker->rate != 0) /* precise timers cost a system call per loop iteration */
        event_config_set_flag(config, EVENT_BASE_FLAG_PRECISE_TIMER);
    worker->base = event_base_new_with_config(config);
    event_config_free(config);
    assert(worker->base != NULL && "no epoll");
    worker->connections_count = options->clients / threads + (index < options->clients % threads);
    worker->connections = alloc_array(worker->connections_count, sizeof(*worker->connections));
    worker->idle = alloc_array(worker->connections_count, sizeof(struct connection *));
    worker->unused_links = alloc_array(load->targets_count, sizeof(*worker->unused_links));
    for (size_t i = 0; i < load->targets_count; i++)
        list_init(&worker->unused_links[i]);
    for (size_t i = 0; i < worker->connections_count; i++) {
        struct connection *connection = &worker->connections[i];
        connection->worker = worker;
        connection->client = (uint32_t)(index + i * threads);
        connection->target = connection->home = connection->client % load->targets_count;
        connection->rng = &worker->rng;
        connection->body = &worker->body;
        connection->payload = &worker->payload;
        connection->fill_channel = connection->client;
        connection->next_number = next_numbers[connection->client];
    }
}

static void done_worker(struct worker *worker, uint64_t *next_numbers)
{
    for (size_t i = 0; i < worker->connections_count; i++) {
        struct connection *connection = &worker->connections[i];
        next_numbers[connection->client] = connection->next_number;
        close_connection(connection);
        buf_done(&connection->in);
        buf_done(&connection->out);
        buf_done(&connection->channel_id);
    }
    for (size_t i = 0; i < worker->load->targets_count; i++)
        LIST_EACH (item, &worker->unused_links[i])
            free_link(CONTAINER_OF(item, struct link, item));

    free(worker->unused_links);
    free(worker->connections);
    free(worker->idle);
    event_base_free(worker->base);
    buf_done(&worker->lines);
    buf_done(&worker->scratch);
    buf_done(&worker->body);
    buf_done(&worker->payload);
}

static void show_progress(struct load *load, uint64_t shown[4], double seconds, uint64_t elapsed_s)
{
    uint64_t requests = atomic_load(&load->progress_requests);
    uint64_t messages = atomic_load(&load->progress_messages);
    uint64_t faults = atomic_load(&load->progress_faults);
    uint64_t latency_us = atomic_load(&load->progress_latency_us);
    double count = (double)(requests - shown[0]);
    fprintf(stderr, "%4llu s  %9.0f requests/s  %10.0f messages/s  mean %8.2f ms  %llu errors%s\n",
            (unsigned long long)elapsed_s, count / seconds, (double)(messages - shown[1]) / seconds,
            count > 0 ? (double)(latency_us - shown[3]) / count / 1000 : 0, (unsigned long long)(faults - shown[2]),
            load->is_preload ? "  (preload)" : "");
    shown[0] = requests;
    shown[1] = messages;
    shown[2] = faults;
    shown[3] = latency_us;
}

static bool is_running(struct load *load)
{
    for (size_t i = 0; i < load->options->threads; i++) {
        struct worker *worker = &load->workers[i];
        if (worker->thread.is_started && pthread_tryjoin_np(worker->thread.handle, NULL) != 0)
            return true;
        worker->thread.is_started = false;
    }
    return false;
}

/* Waits for the workers, and prints one line per second. */
static void wait_for_workers(struct load *load, const volatile int *is_interrupted)
{
    uint64_t shown[4] = {0}, started = clock_mono_us(), last = started;
    uint64_t answered = 0, answered_us = started;
    while (is_running(load)) {
        usleep(20000);
        uint64_t now = clock_mono_us();
        if (atomic_load(&load->progress_requests) != answered) {
            answered = atomic_load(&load->progress_requests);
            answered_us = now;
        }
        if (*is_interrupted || (load->end_us == 0 && now - answered_us > STALL_US))
            atomic_store(&load->is_stopping, true);
        if (now - last >= 1000000 && !load->options->is_quiet) {
            show_progress(load, shown, (double)(now - last) / 1000000, (now - started) / 1000000);
            last = now;
        }
    }
}

static void sum_up(struct load *load, struct load_counts *into)
{
    memset(into, 0, sizeof(*into));
    for (size_t i = 0; i < load->options->threads; i++) {
        const struct load_counts *from = &load->workers[i].counts;
        into->requests += from->requests;
        into->messages += from->messages;
        into->deleted += from->deleted;
        into->refused += from->refused;
        into->unknown += from->unknown;
        into->failed += from->failed;
        into->broken += from->broken;
        into->duplicates += from->duplicates;
        into->unsent += from->unsent;
        histogram_merge(&into->latency, &from->latency);
    }
}

enum err load_run(struct load *load, uint64_t *next_numbers, const volatile int *is_interrupted,
                  struct load_counts *ret_counts, double *ret_seconds, struct why *why)
{
    const struct bench_options *options = load->options;
    load->workers = alloc_array(options->threads, sizeof(*load->workers));
    enum err err = OK;
    if (load->targets_count > 1 && !options->ignores_hints)
        err = leaders_start(options, &load->leaders);
    load->start_us = clock_mono_us();
    load->measure_us = load->start_us + (load->is_preload ? 0 : options->warmup_ms * 1000);
    bool is_timed = !load->is_preload && options->count == 0 && options->workload != BENCH_DELETE;
    if (is_timed)
        load->end_us = load->measure_us + options->duration_ms * 1000;
    for (size_t i = 0; i < options->threads; i++) {
        init_worker(load, i, next_numbers);
        if (err == OK)
            err = thread_start(&load->workers[i].thread, "load", run_worker, &load->workers[i]);
    }
    if (err != OK)
        atomic_store(&load->is_stopping, true);
    wait_for_workers(load, is_interrupted);
    uint64_t ended = 0;
    for (size_t i = 0; i < options->threads; i++)
        ended = MAX(ended, load->workers[i].ended_us);
    if (load->end_us != 0 && ended > load->end_us)
        ended = load->end_us;
    *ret_seconds = ended > load->measure_us ? (double)(ended - load->measure_us) / 1000000 : 0;
    sum_up(load, ret_counts);
    for (size_t i = 0; i < options->threads; i++) {
        if (load->workers[i].has_failed_journal && err == OK)
            err = ERR_IO;
        done_worker(&load->workers[i], next_numbers);
    }
    free(load->workers);
    load->workers = NULL;
    leaders_stop(load->leaders);
    load->leaders = NULL;
    return err == OK ? OK
                     : why_set(why, err,
                               "a thread could not be started, or the journal "
                               "could not be written");
}
