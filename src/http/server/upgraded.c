/* SPDX-License-Identifier: Apache-2.0 */
/* A stream repeats these steps: read what has arrived; run the handler with the complete lines; wait for its calls;
 * write the answers. It reads nothing meanwhile. So the client's data stays in the kernel, and a stream holds one
 * read, at most one longer line, and their answers. A client that does not read its answers is not read either.
 *
 * The socket is watched for edges: a step is tried first, and only waits if the socket is not ready.
 *
 * Without TLS, the library hands over the socket after its reply 101, with what it has read too much. With TLS it would
 * forward all bytes itself, through a buffer of 8 bytes (0.9.75: the reply's head has taken the connection's memory).
 * Such a connection is suspended instead, and used here with its TLS session. */
#include "http/server/upgraded.h"

#include <errno.h>
#include <gnutls/gnutls.h>
#include <microhttpd.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/epoll.h>

#include "http/request/limits.h"
#include "http/server/inflight.h"
#include "http/server/server.h"
#include "sys/log.h"

enum {
    READ_BYTES = 64 * 1024,
    LINGER_MS = 1000 /* how long the client has to read the last line, if it still sends */
};

/* No command is too large: one long line, and what arrived with its end, of which each byte may need a few. */
static_assert(HTTP_MESSAGE_MAX_BYTES + 8 * READ_BYTES < HTTP_COMMAND_MAX_BYTES, "lines fit into a command");

static void end_connection(struct connection *connection)
{
    connection->upgraded.stage = UPGRADED_NONE;
    connection_set_deadline(&connection->exchange, 0);
    daemon_mark(connection->daemon);
    if (connection->upgraded.handle != NULL) {
        MHD_upgrade_action(connection->upgraded.handle, MHD_UPGRADE_ACTION_CLOSE);
        return;
    }
    shutdown(connection->fd, SHUT_RDWR);
    MHD_resume_connection(connection->handle);
}

void upgraded_start(struct connection *connection, struct MHD_UpgradeResponseHandle *handle,
                    struct gnutls_session_int *session, struct bytes extra)
{
    struct exchange *ex = &connection->exchange;
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET, .data.ptr = connection};
    int one = 1;
    connection->upgraded = (struct upgraded){
        .stage = UPGRADED_OPEN, .has_own = true, .handle = handle, .session = session, .own = ex->req.arena};
    connection->loop->upgraded_count++;
    arena_init(&ex->req.arena);
    buf_clear(&ex->body_buf);
    buf_append_bytes(&ex->body_buf, extra);
    /* The library has switched this off. */
    (void)setsockopt(connection->fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    connection_set_deadline(ex, ex->req.http->options.idle_timeout_ms);
    if (epoll_ctl(connection->loop->poll_fd, EPOLL_CTL_ADD, connection->fd, &event) != 0) {
        log_every(1000, LOG_LEVEL_WARN, "http", "cannot watch a connection", "detail=%s", strerror(errno));
        end_connection(connection);
    }
}

void upgraded_done(struct connection *connection)
{
    struct exchange *ex = &connection->exchange;
    if (!connection->upgraded.has_own)
        return;
    connection->loop->upgraded_count--;
    arena_done(&ex->req.arena);
    ex->req.arena = connection->upgraded.own;
    connection->upgraded = (struct upgraded){.stage = UPGRADED_NONE};
}

/* ---- socket ---------------------------------------------------------------------------------- */
/* Returns the result of a TLS function as recv and send do. */
static ssize_t tls_result(ssize_t len)
{
    if (len < 0)
        errno = gnutls_error_is_fatal((int)len) == 0 ? EAGAIN : EIO;
    return len < 0 ? -1 : len;
}

static ssize_t read_socket(struct connection *connection, void *to, size_t max)
{
    gnutls_session_t session = connection->upgraded.session;
    return session == NULL ? recv(connection->fd, to, max, MSG_DONTWAIT)
                           : tls_result(gnutls_record_recv(session, to, max));
}

static ssize_t write_socket(struct connection *connection, const void *data, size_t len)
{
    gnutls_session_t session = connection->upgraded.session;
    return session == NULL ? send(connection->fd, data, len, MSG_NOSIGNAL | MSG_DONTWAIT)
                           : tls_result(gnutls_record_send(session, data, len));
}

/* ---- output ---------------------------------------------------------------------------------- */
/* Returns whether the client has taken all answers. */
static bool write_answers(struct connection *connection)
{
    struct exchange *ex = &connection->exchange;
    while (ex->streamed < ex->req.out.len) {
        ssize_t len = write_socket(connection, ex->req.out.data + ex->streamed, ex->req.out.len - ex->streamed);
        if (len < 0 && errno != EAGAIN)
            end_connection(connection);
        if (len < 0)
            return false;
        response_count_sent(ex, (size_t)len);
    }
    return true;
}

/* Drops what the client sends. If unread data were left, the kernel would drop the last line instead. */
static void drop_input(struct connection *connection)
{
    char trash[4096];
    ssize_t len;
    do
        len = read_socket(connection, trash, sizeof(trash));
    while (len > 0 && !request_is_late(&connection->exchange.req));
    if (len >= 0 || errno != EAGAIN)
        end_connection(connection);
}

static void linger(struct connection *connection)
{
    if (connection->upgraded.session != NULL)
        (void)gnutls_bye(connection->upgraded.session, GNUTLS_SHUT_WR);
    shutdown(connection->fd, SHUT_WR);
    connection->upgraded.stage = UPGRADED_LINGERS;
    connection_set_deadline(&connection->exchange, LINGER_MS);
    drop_input(connection);
}

/* ---- input ----------------------------------------------------------------------------------- */
/* Forgets the lines that were answered. */
static void forget_lines(struct connection *connection)
{
    struct upgraded *upgraded = &connection->upgraded;
    struct exchange *ex = &connection->exchange;
    struct buf *in = &ex->body_buf;
    buf_clear(&ex->req.out);
    ex->streamed = 0;
    if (upgraded->taken == 0)
        return;
    in->len -= upgraded->taken;
    memmove(in->data, in->data + upgraded->taken, in->len);
    upgraded->taken = upgraded->searched = 0;
    if (ex->req.arena.used > HTTP_KEPT_BYTES)
        arena_done(&ex->req.arena);
    else
        arena_clear(&ex->req.arena);
}

/* Releases the memory after the beginning of a line. Otherwise streams that wait within a line could take all memory that
 * they need to read the rest. */
static void shrink_input(struct exchange *ex)
{
    struct buf in = BUF_INIT;
    if (ex->body_buf.capacity <= ex->body_buf.len + HTTP_KEPT_BYTES)
        return;
    buf_append_bytes(&in, buf_bytes(&ex->body_buf));
    buf_done(&ex->body_buf);
    ex->body_buf = in;
}

/* Between messages, a stream needs little memory, and may be quiet for longer than within a line. */
static void become_quiet(struct exchange *ex)
{
    if (ex->req.out.capacity > HTTP_KEPT_BYTES)
        buf_done(&ex->req.out);
    if (ex->body_buf.len > 0) {
        shrink_input(ex);
        return;
    }
    buf_done(&ex->body_buf);
    connection_set_deadline(ex, ex->req.http->options.idle_timeout_ms);
}

/* Returns whether something has arrived, or the end. */
static bool read_input(struct connection *connection)
{
    struct exchange *ex = &connection->exchange;
    struct buf *in = &ex->body_buf;
    buf_reserve(in, READ_BYTES);
    ssize_t len = read_socket(connection, in->data + in->len, READ_BYTES);
    bool is_empty = len < 0 && errno == EAGAIN;
    if (is_empty) {
        become_quiet(ex);
    } else if (len <= 0) {
        connection->upgraded.has_ended = true;
    } else {
        in->len += (size_t)len;
        stats_add(&connection->loop->stats->received_bytes, (uint64_t)len);
        connection_extend_deadline(ex, (uint64_t)len, ex->req.http->options.body_timeout_ms);
    }
    inflight_set(ex, exchange_memory(ex));
    return !is_empty;
}

/* Returns the complete lines that can be sent together. *ret_is_too_long: there are none, because the first one is
 * longer than the limit. */
static struct bytes find_lines(struct connection *connection, bool *ret_is_too_long)
{
    struct upgraded *upgraded = &connection->upgraded;
    const struct buf *in = &connection->exchange.body_buf;
    uint64_t max = HTTP_TUNED(connection->exchange.req.http, max_body_bytes);
    size_t len = 0;
    for (int i = 0; i < HTTP_BATCH_MAX_MESSAGES && len < in->len; i++) {
        size_t from = MAX(upgraded->searched, len);
        const uint8_t *found = memchr(in->data + from, '\n', in->len - from);
        size_t end = found == NULL ? in->len : (size_t)(found - in->data);
        *ret_is_too_long = len == 0 && end > max;
        if (end - len > max)
            break;
        if (found == NULL && !upgraded->has_ended) {
            upgraded->searched = in->len;
            break;
        }
        len = found == NULL ? end : end + 1;
    }
    return bytes_of(in->data, len);
}

/* ---- turns ----------------------------------------------------------------------------------- */
/* The token may have been revoked. A new check copies the grants, which must outlive the lines. */
static enum err check_access(struct connection *connection, struct why *why)
{
    struct exchange *ex = &connection->exchange;
    if (!access_is_outdated(&ex->req))
        return OK;
    struct arena lines = ex->req.arena;
    ex->req.arena = connection->upgraded.own;
    enum err err = access_check_again(&ex->req, why);
    connection->upgraded.own = ex->req.arena;
    ex->req.arena = lines;
    return err;
}

/* Sets ex->req.early if the server must end the stream. */
static enum err check(struct connection *connection, bool is_too_long)
{
    struct exchange *ex = &connection->exchange;
    ex->req.early = check_access(connection, &ex->req.early_why);
    if (ex->req.early == OK && http_is_stopping(ex->req.http))
        ex->req.early = why_set(&ex->req.early_why, ERR_DRAINING, "the server is stopping");
    if (ex->req.early == OK && is_too_long)
        ex->req.early =
            why_set(&ex->req.early_why, ERR_TOO_LARGE, "the line is too long: 'http.max_body_bytes' is %llu",
                    (unsigned long long)HTTP_TUNED(ex->req.http, max_body_bytes));
    return ex->req.early;
}

/* Gives the lines to the handler. Returns whether it has answered them. */
static bool run_handler(struct connection *connection, struct bytes lines)
{
    struct exchange *ex = &connection->exchange;
    ex->req.body = lines;
    connection->upgraded.taken = lines.len;
    connection->upgraded.is_last = lines.len == 0;
    ex->req.timed_from_ms = connection->loop->now_ms;
    ex->waits = false;
    connection_set_deadline(ex, 0);
    ex->on_lines(&ex->req);
    inflight_set(ex, exchange_memory(ex));
    if (!ex->waits) {
        connection_set_deadline(ex, ex->req.http->options.reply_timeout_ms);
        return true;
    }
    connection->upgraded.stage = UPGRADED_BUSY;
    ex->req.together = connection->loop->streams;
    connection->loop->streams = &ex->req;
    return false;
}

static void pause_until(struct connection *connection, uint64_t wake_ms)
{
    connection->upgraded.stage = UPGRADED_BUSY;
    connection->exchange.wake_ms = wake_ms;
    list_append(&connection->loop->sleepers, &connection->exchange.wake_link);
}

/* Returns whether the stream may read more. Lines that were read are always sent, or streams could wait for each other's
 * memory. One that waits within a line has a deadline. */
static bool has_memory(struct connection *connection)
{
    struct exchange *ex = &connection->exchange;
    struct why why;
    uint64_t wanted = ex->body_buf.len + READ_BYTES, max = HTTP_TUNED(ex->req.http, max_body_bytes);
    if (inflight_take(ex, MIN(wanted, max), &why) == OK)
        return true;
    if (ex->body_buf.len == 0)
        connection_set_deadline(ex, 0);
    shrink_input(ex);
    inflight_set(ex, exchange_memory(ex));
    pause_until(connection, connection->loop->now_ms + HTTP_MEMORY_PAUSE_MS);
    return false;
}

/* Continues until the stream must wait. */
static void go_on(struct connection *connection)
{
    struct upgraded *upgraded = &connection->upgraded;
    upgraded->stage = UPGRADED_OPEN;
    while (write_answers(connection)) {
        if (upgraded->is_last) {
            linger(connection);
            return;
        }
        forget_lines(connection);
        if (request_is_late(&connection->exchange.req)) {
            pause_until(connection, 1); /* in the next turn */
            return;
        }
        bool is_too_long = false;
        struct bytes lines = find_lines(connection, &is_too_long);
        if (check(connection, is_too_long) != OK)
            lines = BYTES_NONE;
        else if (lines.len == 0 && !upgraded->has_ended) {
            if (!has_memory(connection) || !read_input(connection))
                return;
            continue;
        }
        if (!run_handler(connection, lines))
            return;
    }
}

void upgraded_on_ready(struct connection *connection)
{
    if (connection->upgraded.stage == UPGRADED_OPEN)
        go_on(connection);
    else if (connection->upgraded.stage == UPGRADED_LINGERS)
        drop_input(connection);
}

void upgraded_resume(struct connection *connection)
{
    struct exchange *ex = &connection->exchange;
    if (ex->waits) { /* for calls */
        ex->waits = false;
        ex->next(&ex->req);
        inflight_set(ex, exchange_memory(ex));
        connection_set_deadline(ex, ex->req.http->options.reply_timeout_ms);
    }
    go_on(connection);
}

void upgraded_check(struct connection *connection)
{
    struct upgraded *upgraded = &connection->upgraded;
    struct exchange *ex = &connection->exchange;
    bool is_late = connection->deadline_ms != 0 && connection->loop->now_ms >= connection->deadline_ms;
    bool is_quiet = upgraded->stage == UPGRADED_OPEN && ex->req.out.len == 0 && ex->body_buf.len == 0;
    if (upgraded->stage != UPGRADED_BUSY && atomic_load(&loop_of(ex)->http->must_end))
        is_late = true; /* no time is left for the client */
    if (is_late && !is_quiet) {
        list_remove(&ex->wake_link); /* if it waits for memory */
        stats_add(&connection->loop->stats->timeouts, upgraded->stage != UPGRADED_LINGERS);
        end_connection(connection);
        return;
    }
    if (upgraded->stage != UPGRADED_OPEN)
        return;
    upgraded->has_ended |= is_late;
    if (upgraded->has_ended || http_is_stopping(ex->req.http) || access_is_outdated(&ex->req))
        go_on(connection);
}
