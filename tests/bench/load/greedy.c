/* SPDX-License-Identifier: Apache-2.0 */
/* Implements greedy.h. One thread polls the connections of all greedy clients. Each connection sends the same
 * request, or only a part of it. The server closes the connection after the reply, and the client connects again. */
#include "load/greedy.h"

#include "base/alloc.h"
#include "client/client.h"
#include "client/url.h"
#include "sys/clock.h"
#include "sys/thread.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    LARGE_MESSAGES = 48, /* messages of LARGE_BYTES each */
    LARGE_BYTES = 1000000,
    SMALL_MESSAGES = 20000,
    SMALL_BATCH = 1000,
    BODY_LISTS = 2400000,
    TICK_MS = 100, /* slow clients read once per tick */
    SLOW_BYTES = 4096,
    READ_BYTES = 256 * 1024,
    NICE = 19 /* low priority, so that greedy clients do not take CPU time from the load generator */
};

enum reading { READS_NOTHING, READS_SLOWLY, READS_ALL };

static const struct {
    const char *text;
    uint32_t clients;
    enum reading reading;
} kinds[GREEDY_KINDS] = {
    [GREEDY_IDLE] = {"500 idle connections", 500, READS_NOTHING},
    [GREEDY_UNSENT] = {"100 bodies of 8 MiB that never come", 100, READS_NOTHING},
    [GREEDY_SLOW] = {"100 slow readers of large pages", 100, READS_SLOWLY},
    [GREEDY_EXPORTS] = {"200 exports without a reader", 200, READS_NOTHING},
    [GREEDY_SEQS] = {"16 readers of 1,000 seqs at once", 16, READS_ALL},
    [GREEDY_DELETES] = {"4 times deleting 10,000 single seqs", 4, READS_ALL},
    [GREEDY_BODIES] = {"4 senders of 7 MiB of JSON", 4, READS_ALL},
};

struct greedy_client {
    int fd; /* owned; -1: closed */
    size_t target, sent;
    uint64_t open_ms; /* earliest time to connect again */
};

struct greedy {
    const struct load *load; /* borrowed */
    enum greedy_kind kind;
    struct buf *requests; /* owned; one request for each target */
    struct greedy_client *clients;
    struct pollfd *polls;
    uint8_t *data; /* read buffer, whose content is ignored */
    struct thread thread;
    atomic_bool must_end;
    uint64_t ended;
};

const char *greedy_text(enum greedy_kind kind)
{
    return kinds[kind].text;
}

/* ---- preparation --------------------------------------------------------------------------------- */

static void put_path(struct buf *out, const struct journal_head *head, const char *which)
{
    buf_printf(out, "/v1/channels/%llu/", (unsigned long long)head->channel_type);
    client_url_append_encoded(out, bytes_of_string(head->prefix));
    buf_printf(out, "greedy-%s", which);
}

static enum err store(struct client *client, const struct journal_head *head, const char *which, struct buf *body,
                      bool is_batch, struct why *why)
{
    struct buf path = BUF_INIT;
    struct client_reply reply;
    client_reply_init(&reply);
    put_path(&path, head, which);
    buf_append_string(&path, is_batch ? "/messages:batch" : "/messages");
    const struct client_request request = {.method = CLIENT_POST,
                                           .path = buf_string(&path),
                                           .content_type =
                                               is_batch ? "application/x-ndjson" : "application/octet-stream",
                                           .body = buf_bytes(body),
                                           .may_repeat = true};
    enum err err = client_call(client, &request, &reply, why);
    if (err == OK && reply.status >= 300)
        err = why_set(why, ERR_IO, "storing messages failed: %d %.200s", reply.status, buf_string(&reply.body));
    client_reply_done(&reply);
    buf_done(&path);
    return err;
}

enum err greedy_prepare(const struct bench_options *options, const struct journal_head *head, struct why *why)
{
    const struct client_options how = {.servers = (const char *const *)options->targets.items,
                                       .servers_count = options->targets.count,
                                       .token = options->token};
    struct client *client = client_new(&how);
    struct buf body = BUF_INIT;
    enum err err = OK;
    memset(buf_extend(&body, LARGE_BYTES), 'x', LARGE_BYTES);
    for (int i = 0; err == OK && i < LARGE_MESSAGES; i++)
        err = store(client, head, "large", &body, false, why);
    buf_clear(&body);
    for (int i = 0; i < SMALL_BATCH; i++)
        buf_append_string(&body, "{\"payload\":\"\"}\n");
    for (int i = 0; err == OK && i < SMALL_MESSAGES; i += SMALL_BATCH)
        err = store(client, head, "small", &body, true, why);
    buf_done(&body);
    client_free(client);
    return err;
}

/* ---- requests ------------------------------------------------------------------------------------ */

static void put_seqs(struct buf *out, uint32_t first, uint32_t count, uint32_t step)
{
    for (uint32_t i = 0; i < count; i++)
        buf_printf(out, "%s%u", i == 0 ? "" : ",", first + i * step);
}

static const char *path_end_of(enum greedy_kind kind)
{
    if (kind == GREEDY_DELETES)
        return "/deletes";
    return kind == GREEDY_EXPORTS ? "/messages:export" : "/messages";
}

static void put_request(const struct load *load, enum greedy_kind kind, const char *host, struct buf *out)
{
    struct buf body = BUF_INIT;
    if (kind == GREEDY_IDLE)
        return;
    bool is_post = kind == GREEDY_UNSENT || kind == GREEDY_DELETES || kind == GREEDY_BODIES;
    buf_append_string(out, is_post ? "POST " : "GET ");
    put_path(out, load->head, kind == GREEDY_DELETES ? "small" : "large");
    buf_append_string(out, path_end_of(kind));
    if (kind == GREEDY_SLOW)
        buf_append_string(out, "?start_seq=1&limit=10000");
    if (kind == GREEDY_SEQS) {
        buf_append_string(out, "?seqs=");
        put_seqs(out, 1, 1000, 1);
    }
    buf_printf(out, " HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n", host);
    if (load->options->token != NULL)
        buf_printf(out, "Authorization: Bearer %s\r\n", load->options->token);
    if (kind == GREEDY_DELETES) {
        buf_append_string(&body, "{\"seqs\":[");
        put_seqs(&body, 1, SMALL_MESSAGES / 2, 2);
        buf_append_string(&body, "]}");
    }
    if (kind == GREEDY_BODIES) {
        buf_append_string(&body, "{\"unknown\":[");
        for (int i = 0; i < BODY_LISTS; i++)
            buf_append_string(&body, "[],");
        buf_append_string(&body, "0]}");
    }
    if (is_post)
        buf_printf(out, "Content-Type: application/json\r\nContent-Length: %zu\r\n",
                   kind == GREEDY_UNSENT ? (size_t)8 << 20 : body.len);
    buf_append_string(out, "\r\n");
    buf_append_bytes(out, buf_bytes(&body));
    buf_done(&body);
}

/* ---- connections --------------------------------------------------------------------------------- */

static void end_connection(struct greedy *greedy, struct greedy_client *client, uint64_t open_ms)
{
    (void)close(client->fd);
    client->fd = -1;
    client->open_ms = open_ms;
    greedy->ended++;
}

static void connect_again(struct greedy *greedy, struct greedy_client *client, uint64_t now_ms)
{
    const struct load_target *target = &greedy->load->targets[client->target];
    client->sent = 0;
    client->fd = socket(target->address.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (client->fd >= 0 && connect(client->fd, (const struct sockaddr *)&target->address, target->address_len) != 0 &&
        errno != EINPROGRESS)
        end_connection(greedy, client, now_ms + TICK_MS);
}

/* Sends or reads once, as the poll events allow. Returns false if the connection has ended. */
static bool serve(struct greedy *greedy, struct greedy_client *client, short events)
{
    const struct buf *request = &greedy->requests[client->target];
    ssize_t len = 1;
    if ((events & POLLOUT) != 0) {
        len = send(client->fd, request->data + client->sent, request->len - client->sent, MSG_NOSIGNAL);
        client->sent += len > 0 ? (size_t)len : 0;
    } else if ((events & POLLIN) != 0) {
        len = read(client->fd, greedy->data, READ_BYTES);
    } else if ((events & (POLLERR | POLLHUP)) != 0) {
        len = 0;
    }
    return len > 0 || (len < 0 && (errno == EAGAIN || errno == EINTR));
}

/* Reconnects closed connections, and sets the poll events of each connection. */
static void prepare_polls(struct greedy *greedy, uint64_t now_ms)
{
    for (uint32_t i = 0; i < kinds[greedy->kind].clients; i++) {
        struct greedy_client *client = &greedy->clients[i];
        if (client->fd < 0 && now_ms >= client->open_ms)
            connect_again(greedy, client, now_ms);
        bool has_more = client->sent < greedy->requests[client->target].len;
        bool reads = kinds[greedy->kind].reading == READS_ALL;
        greedy->polls[i] =
            (struct pollfd){.fd = client->fd, .events = (short)((has_more ? POLLOUT : 0) | (reads ? POLLIN : 0))};
    }
}

static void read_slowly(struct greedy *greedy, uint64_t now_ms)
{
    for (uint32_t i = 0; i < kinds[greedy->kind].clients; i++) {
        struct greedy_client *client = &greedy->clients[i];
        if (client->fd >= 0 && read(client->fd, greedy->data, SLOW_BYTES) == 0)
            end_connection(greedy, client, now_ms);
    }
}

static void run(void *arg)
{
    struct greedy *greedy = arg;
    uint64_t tick_ms = 0;
    (void)setpriority(PRIO_PROCESS, 0, NICE); /* on Linux, this applies to the calling thread only */
    while (!atomic_load(&greedy->must_end)) {
        uint64_t now_ms = clock_mono_ms();
        prepare_polls(greedy, now_ms);
        (void)poll(greedy->polls, kinds[greedy->kind].clients, TICK_MS);
        now_ms = clock_mono_ms();
        for (uint32_t i = 0; i < kinds[greedy->kind].clients; i++)
            if (greedy->clients[i].fd >= 0 && !serve(greedy, &greedy->clients[i], greedy->polls[i].revents))
                end_connection(greedy, &greedy->clients[i], now_ms);
        if (kinds[greedy->kind].reading == READS_SLOWLY && now_ms >= tick_ms) {
            tick_ms = now_ms + TICK_MS;
            read_slowly(greedy, now_ms);
        }
    }
}

static void greedy_free(struct greedy *greedy)
{
    for (uint32_t i = 0; i < kinds[greedy->kind].clients; i++)
        if (greedy->clients[i].fd >= 0)
            (void)close(greedy->clients[i].fd);
    for (size_t i = 0; i < greedy->load->targets_count; i++)
        buf_done(&greedy->requests[i]);
    free(greedy->requests);
    free(greedy->clients);
    free(greedy->polls);
    free(greedy->data);
    free(greedy);
}

enum err greedy_start(const struct load *load, enum greedy_kind kind, struct greedy **ret, struct why *why)
{
    assert(load->tls == NULL);
    struct greedy *greedy = alloc_zero(sizeof(*greedy));
    greedy->load = load;
    greedy->kind = kind;
    greedy->requests = alloc_array(load->targets_count, sizeof(*greedy->requests));
    greedy->clients = alloc_array(kinds[kind].clients, sizeof(*greedy->clients));
    greedy->polls = alloc_array(kinds[kind].clients, sizeof(*greedy->polls));
    greedy->data = alloc(READ_BYTES);
    for (size_t i = 0; i < load->targets_count; i++)
        put_request(load, kind, load->targets[i].host, &greedy->requests[i]);
    for (uint32_t i = 0; i < kinds[kind].clients; i++)
        greedy->clients[i] = (struct greedy_client){.fd = -1, .target = i % load->targets_count};
    if (thread_start(&greedy->thread, "greedy", run, greedy) != OK) {
        greedy_free(greedy);
        return why_set(why, ERR_IO, "a thread could not be started");
    }
    *ret = greedy;
    return OK;
}

uint64_t greedy_stop(struct greedy *greedy)
{
    if (greedy == NULL)
        return 0;
    atomic_store(&greedy->must_end, true);
    thread_join(&greedy->thread);
    uint64_t ended = greedy->ended;
    greedy_free(greedy);
    return ended;
}
