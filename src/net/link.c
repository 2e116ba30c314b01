/* SPDX-License-Identifier: Apache-2.0 */
/* One TCP connection between two nodes (link.h).
 *
 * States: CONNECTING -> GREETING -> OPEN, or ENDING after a refused handshake. Without TLS, accepted links start in
 * GREETING. With TLS all links start in CONNECTING, and no frames are read until the other side has shown a
 * certificate of a node of this cluster.
 *
 * The connecting side sends frames; the accepting side sends only the reply to the HELLO and PONGs.
 *
 * The connecting side sends a ping every NET_PING_MS. A link is closed after NET_SILENT_MS without activity, which
 * is received data, or progress in writing a full buffer. Writing into an empty buffer does not count: the kernel
 * accepts data even if the peer is dead. Time during which this process was suspended does not count either.
 *
 * If the bufferevent has nothing buffered, frames are written directly to the socket, which saves a pass through
 * epoll. Data that the socket does not take goes to the bufferevent, at most NET_AHEAD_BYTES plus one frame, so that
 * urgent frames can overtake the rest of the queue. With TLS everything goes through the bufferevent.
 *
 * The owner may close a link in its own callbacks. The link is then freed after the callback has returned (is_busy,
 * is_closed). */
#include "net/link.h"

#include <errno.h>
#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <event2/bufferevent_ssl.h>
#include <event2/event.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/alloc.h"
#include "net/inner.h"
#include "sys/clock.h"

enum { LINK_MAGIC = 0x4c494e4b, WRITE_ROUNDS_MAX = 16 };
enum { LIBRARY_READ_BYTES = 4096 }; /* libevent 2.1 reads at most this much for one event */
enum { DIRECT_READ_BYTES = 64 * 1024 };

static void link_destroy(struct net_link *link)
{
    /* An accepted link counts as pending until its handshake has succeeded. */
    if (!link->is_ours && !link->peer_was_known)
        link->net->pending_count--;

    list_remove(&link->item);
    frame_reader_done(&link->reader);
    evbuffer_free(link->ready);
    if (link->bev != NULL)
        bufferevent_free(link->bev);

    link->magic = 0;
    free(link);
}

/* Begins a callback. Until link_leave, closing the link does not free it. */
static void link_enter(struct net_link *link)
{
    assert(!link->is_busy && !link->is_closed);
    link->is_busy = true;
}

/* Ends a callback, and frees the link if the callback closed it. Returns true if the link was freed. */
static bool link_leave(struct net_link *link)
{
    link->is_busy = false;
    if (!link->is_closed)
        return false;
    link_destroy(link);
    return true;
}

void net_link_free(struct net_link *link)
{
    if (link == NULL || link->is_closed)
        return;
    link->is_closed = true;
    if (!link->is_busy)
        link_destroy(link);
}

void net_link_close(struct net_link *link, enum net_close cause, const struct why *why)
{
    if (link->is_closed)
        return;

    /* The link must outlive on_closed. If a callback is running already, its link_leave frees the link. */
    link->is_closed = true;
    bool was_busy = link->is_busy;
    link->is_busy = true;
    link->owner->on_closed(link, cause, why);
    link->is_busy = was_busy;
    if (!was_busy)
        link_destroy(link);
}

static void link_close_text(struct net_link *link, enum net_close cause, enum err err, const char *text)
{
    struct why why;
    (void)why_set(&why, err, "%s", text);
    net_link_close(link, cause, &why);
}

/* ---- reading -------------------------------------------------------------------------------------- */

/* Handles a PING or PONG. A ping has the sender's clock and the pong returns it, which gives the round trip time. */
static enum err take_ping(struct net_link *link, const struct frame *frame, struct why *why)
{
    if ((frame->kind == FRAME_PONG) != link->is_ours)
        return why_set(why, ERR_BAD_FORMAT, "a ping from the accepting side, or a pong from the connecting side");

    uint64_t number = 0;
    enum err err = frame_decode_ping(frame->body, &number, why);
    if (err != OK)
        return err;

    if (link->is_ours) {
        uint64_t now_us = clock_mono_us();
        if (link->peer != NULL && number <= now_us)
            COUNT_SET(link->peer->round_trip_us, now_us - number);
        return OK;
    }

    /* Without this limit, a peer could fill this node's memory with pongs. */
    if (net_link_waiting_bytes(link) > NET_ANSWER_MAX_BYTES)
        return why_set(why, ERR_TOO_LARGE, "the peer sends pings but does not read the replies");
    struct buf buf = BUF_INIT;
    frame_encode_ping(&buf, true, number);
    net_link_write(link, buf_bytes(&buf));
    buf_done(&buf);
    return OK;
}

/* Handles the complete frames that have arrived. Closes the link if one is invalid. */
static void take_frames(struct net_link *link)
{
    while (!link->is_closed && link->state != NET_LINK_ENDING) {
        struct frame frame;
        bool has_frame = false;
        struct why why = {0};
        enum err err = frame_reader_next(&link->reader, &frame, &has_frame, &why);
        if (err == OK && !has_frame)
            return;

        if (err == OK) {
            bool is_ping = frame.kind == FRAME_PING || frame.kind == FRAME_PONG;
            err = is_ping ? take_ping(link, &frame, &why) : link->owner->on_frame(link, &frame, &why);
        }
        if (err != OK) {
            COUNT(link->net->garbage, 1);
            net_link_close(link, NET_CLOSE_GARBAGE, &why);
        }
    }
}

static void count_received(struct net_link *link, size_t bytes)
{
    link->heard_ms = clock_mono_ms();
    if (link->peer != NULL) {
        COUNT(link->peer->received_bytes, bytes);
        COUNT_SET(link->peer->heard_ms, link->heard_ms);
    }
}

/* Closes the link after an error of its socket. A reset of an open link means that the other side has closed it. */
static void close_failed(struct net_link *link, int error)
{
    bool is_gone = link->state == NET_LINK_OPEN && (error == ECONNRESET || error == EPIPE);
    link_close_text(link, is_gone ? NET_CLOSE_GONE : NET_CLOSE_FAILED, ERR_IO,
                    error != 0 ? strerror(error) : "the connection failed");
}

/* Reads the data that remains after libevent's first 4 KiB. Without TLS it reads the socket directly, because
 * libevent needs three system calls for every 4 KiB. With TLS it asks the loop to poll again. */
static void read_more(struct net_link *link)
{
    if (link->session != NULL) {
        net_loop_poll_again(link->net->loop);
        return;
    }

    /* The limit keeps this link from starving the others. */
    uint8_t part[DIRECT_READ_BYTES];
    for (size_t total = 0; !link->is_closed && total < NET_READ_BYTES; total += sizeof(part)) {
        ssize_t len = read(bufferevent_getfd(link->bev), part, sizeof(part));
        if (len < 0 && errno != EAGAIN && errno != EINTR) {
            close_failed(link, errno);
        } else if (len > 0) { /* 0 is the end of the stream, which libevent will report */
            count_received(link, (size_t)len);
            frame_reader_feed(&link->reader, bytes_of(part, (size_t)len));
            take_frames(link);
        }

        if (len != sizeof(part)) /* the socket is empty, or has failed */
            return;
    }
}

static void on_read(struct bufferevent *bev, void *arg)
{
    struct net_link *link;
    CAST_OBJ(link, arg, LINK_MAGIC);
    struct evbuffer *input = bufferevent_get_input(bev);
    link_enter(link);

    count_received(link, evbuffer_get_length(input));

    /* If libevent has read as much as it ever does, the socket probably has more. */
    bool has_more = link->state == NET_LINK_OPEN && evbuffer_get_length(input) >= LIBRARY_READ_BYTES;
    if (link->state == NET_LINK_ENDING) /* ignore data after a refusal */
        (void)evbuffer_drain(input, evbuffer_get_length(input));

    while (!link->is_closed && evbuffer_get_length(input) > 0) {
        struct evbuffer_iovec part;
        (void)evbuffer_peek(input, -1, NULL, &part, 1);
        assert(part.iov_len > 0);
        frame_reader_feed(&link->reader, bytes_of(part.iov_base, part.iov_len));
        (void)evbuffer_drain(input, part.iov_len);
        take_frames(link);
    }

    if (has_more)
        read_more(link);
    (void)link_leave(link);
}

/* ---- events --------------------------------------------------------------------------------------- */

/* Called by libevent when the output buffer has drained to its low watermark. */
static void on_write(struct bufferevent *bev, void *arg)
{
    (void)bev;
    struct net_link *link;
    CAST_OBJ(link, arg, LINK_MAGIC);
    link_enter(link);
    if (link->state == NET_LINK_OPEN) {
        link->owner->on_writable(link);
    } else if (link->state == NET_LINK_ENDING) {
        /* The other side reads the refusal and the end of the stream, then closes. */
        (void)shutdown(bufferevent_getfd(link->bev), SHUT_WR);
    }
    (void)link_leave(link);
}

/* Checks the TLS certificate of the other side after the TLS handshake. Returns false if the link was closed. */
static bool take_certificate(struct net_link *link)
{
    struct why why = {0};
    if (link->session == NULL)
        return true;

    /* The name of the node is not known before its HELLO, so any node of this cluster passes here. */
    enum err err = net_tls_check(link->net->tls, link->session, NULL, &why);
    if (err == OK && net_tls_is_revoked(link->net->tls, link->session, &why))
        err = ERR_WRONG_IDENTITY; /* revoked during the handshake */
    if (err == OK)
        return true;

    (void)net_greet_refuse(link->net, NET_REFUSAL_CERTIFICATE, err);
    net_link_close(link, NET_CLOSE_REFUSED, &why);
    return false;
}

/* Closes a link after a failed TLS handshake, and counts the refusal. It counts as this node's refusal if this node
 * rejected the certificate or was the accepting side. */
static void close_after_tls_error(struct net_link *link, unsigned long error)
{
    struct why why = {0};
    if (net_tls_explain(link->session, error, &why) || !link->is_ours)
        (void)net_greet_refuse(link->net, NET_REFUSAL_CERTIFICATE, ERR_WRONG_IDENTITY);
    else
        COUNT(link->net->refused_there, 1);
    net_link_close(link, NET_CLOSE_REFUSED, &why);
}

/* Returns the link's TLS error, or 0 if the failure was not in TLS. It skips the non-TLS codes in libevent's error
 * list. */
static unsigned long take_tls_error(struct net_link *link)
{
    unsigned long ret = 0, error;
    if (link->session == NULL)
        return 0;

    while ((error = bufferevent_get_openssl_error(link->bev)) != 0)
        if (net_tls_is_error(error))
            ret = error;
    return ret;
}

/* Called by libevent when the connection is established, has ended, or has failed. */
static void on_event(struct bufferevent *bev, short what, void *arg)
{
    struct net_link *link;
    CAST_OBJ(link, arg, LINK_MAGIC);
    if (link->is_connecting_now)
        return; /* net_link_connect returns this failure to its caller */

    /* Take the error of the socket first, because later calls may overwrite errno. */
    int error = EVUTIL_SOCKET_ERROR();
    unsigned long tls_error = take_tls_error(link);

    link_enter(link);
    if (what & BEV_EVENT_CONNECTED) {
        if (take_certificate(link)) {
            link->state = NET_LINK_GREETING;
            (void)bufferevent_enable(bev, EV_READ);
            link->owner->on_connected(link);
        }
    } else if (tls_error != 0 && link->state != NET_LINK_OPEN) {
        close_after_tls_error(link, tls_error);
    } else if (what & BEV_EVENT_EOF) {
        link_close_text(link, NET_CLOSE_GONE, ERR_CLOSED, err_sentence(ERR_CLOSED));
    } else {
        close_failed(link, error);
    }
    (void)link_leave(link);
}

/* ---- creating a link ------------------------------------------------------------------------------ */

static void set_socket_options(const struct net *net, int fd)
{
    const int on = 1, idle_s = 5, interval_s = 2, count = 3, unsent = NET_UNSENT_BYTES;
    const unsigned timeout_ms = (unsigned)net->silent_ms;
    /* Failures are ignored: a link works without these options, and its pings detect a dead peer anyway. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent, sizeof(unsent));
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof(idle_s));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_s, sizeof(interval_s));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &count, sizeof(count));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof(timeout_ms));
}

/* Creates the link's bufferevent: a plain socket, or a TLS session if TLS is configured. */
static struct bufferevent *new_bufferevent(struct net_link *link, int fd)
{
    struct event_base *base = net_loop_base(link->net->loop);
    if (link->net->tls == NULL)
        return bufferevent_socket_new(base, fd, BEV_OPT_CLOSE_ON_FREE);

    link->session = net_tls_session(link->net->tls);
    struct bufferevent *ret = bufferevent_openssl_socket_new(
        base, fd, link->session, link->is_ours ? BUFFEREVENT_SSL_CONNECTING : BUFFEREVENT_SSL_ACCEPTING,
        BEV_OPT_CLOSE_ON_FREE);
    assert(ret != NULL);
    return ret;
}

/* Creates a link for the socket, and takes ownership of fd. is_ours: this node connects, rather than accepts. */
static struct net_link *link_new_take(struct net *net, const struct net_link_owner *owner, int fd, bool is_ours)
{
    struct net_link *link = alloc_zero(sizeof(*link));
    link->magic = LINK_MAGIC;
    link->net = net;
    link->owner = owner;
    link->is_ours = is_ours;
    link->opened_ms = link->heard_ms = link->pinged_ms = clock_mono_ms();
    link->ready = evbuffer_new();
    frame_reader_init(&link->reader);

    list_append(&net->links, &link->item);
    if (!is_ours)
        net->pending_count++;

    set_socket_options(net, fd);
    link->bev = new_bufferevent(link, fd);
    bufferevent_setcb(link->bev, on_read, on_write, on_event, link);
    bufferevent_setwatermark(link->bev, EV_WRITE, NET_AHEAD_BYTES / 2, 0);
    (void)bufferevent_set_max_single_read(link->bev, NET_PENDING_READ_BYTES);
    (void)bufferevent_set_max_single_write(link->bev, NET_AHEAD_BYTES);
    return link;
}

enum err net_link_connect(struct net *net, const struct net_link_owner *owner, const struct net_address *address,
                          struct net_link **ret_link, struct why *why)
{
    int fd = socket(address->raw.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return why_set(why, ERR_IO, "no socket: %s", strerror(errno));

    struct net_link *link = link_new_take(net, owner, fd, true);
    const struct sockaddr *raw = (const struct sockaddr *)&address->raw;
    net_address_format(raw, address->len, link->remote);
    link->state = NET_LINK_CONNECTING;

    /* libevent may call on_event from within this call, before the caller has the link. */
    link->is_connecting_now = true;
    errno = 0;
    int failed = bufferevent_socket_connect(link->bev, raw, (int)address->len);
    link->is_connecting_now = false;

    if (failed != 0) {
        (void)why_set(why, ERR_IO, "cannot connect: %s", strerror(errno));
        link_destroy(link);
        return ERR_IO;
    }

    *ret_link = link;
    return OK;
}

struct net_link *net_link_accept_take(struct net *net, const struct net_link_owner *owner, int fd,
                                      const struct sockaddr *remote, socklen_t remote_len)
{
    struct net_link *link = link_new_take(net, owner, fd, false);
    net_address_format(remote, remote_len, link->remote);
    link->state = link->session == NULL ? NET_LINK_GREETING : NET_LINK_CONNECTING;
    (void)bufferevent_enable(link->bev, EV_READ | EV_WRITE);
    return link;
}

void net_link_open(struct net_link *link)
{
    assert(link->state == NET_LINK_GREETING);
    link->state = NET_LINK_OPEN;

    if (!link->is_ours && !link->peer_was_known)
        link->net->pending_count--;
    link->peer_was_known = true;

    /* The other side is known, so it may send all kinds of frames, and more bytes at a time. */
    frame_reader_trust(&link->reader);
    /* A new member may send large packets before it sends the member table, so they must not close the link. */
    link->reader.skip_above = link->peer->is_newer ? NET_NEWER_MAX_BYTES : 0;
    (void)bufferevent_set_max_single_read(link->bev, NET_READ_BYTES);
}

/* ---- writing -------------------------------------------------------------------------------------- */

/* Writes link->ready to the socket, and the rest to the bufferevent. Returns whether the socket took everything. */
static bool write_ready(struct net_link *link)
{
    int fd = bufferevent_getfd(link->bev);
    if (link->session != NULL) {
        (void)bufferevent_write_buffer(link->bev, link->ready);
        return false;
    }

    while (evbuffer_get_length(link->ready) > 0) {
        if (evbuffer_write(link->ready, fd) <= 0) {
            /* The socket is full or has an error: the bufferevent handles both. */
            (void)bufferevent_write_buffer(link->bev, link->ready);
            return false;
        }
    }
    return true;
}

/* Moves complete frames from the send queue to `out`, up to NET_AHEAD_BYTES in `out`. Returns the bytes moved. */
static size_t pump_into(struct net_link *link, struct net_sendq *sendq, struct evbuffer *out)
{
    size_t given = net_sendq_move(sendq, out, NET_AHEAD_BYTES);
    link->given_bytes += given;
    COUNT(link->peer->sent_bytes, given);
    return given;
}

void net_link_pump(struct net_link *link, struct net_sendq *sendq)
{
    if (link->state != NET_LINK_OPEN || link->is_closed)
        return;

    /* Write directly to the socket while it takes everything. If the bufferevent has data, new frames must go behind
     * it. */
    struct evbuffer *output = bufferevent_get_output(link->bev);
    for (unsigned round = 0; round < WRITE_ROUNDS_MAX; round++) {
        bool is_direct = evbuffer_get_length(output) == 0;
        size_t given = pump_into(link, sendq, is_direct ? link->ready : output);
        if (given == 0 || !is_direct || !write_ready(link))
            return;
    }

    /* The socket could take more, but leave the rest to the event loop, so that other links are not starved. */
    (void)pump_into(link, sendq, output);
}

void net_link_write(struct net_link *link, struct bytes bytes)
{
    if (link->is_closed)
        return;

    /* If the bufferevent has data, the frame must go behind it. */
    link->given_bytes += bytes.len;
    if (net_link_waiting_bytes(link) > 0) {
        (void)bufferevent_write(link->bev, bytes.data, bytes.len);
        return;
    }

    int failed = evbuffer_add(link->ready, bytes.data, bytes.len);
    assert(failed == 0);
    (void)write_ready(link);
}

void net_link_write_last(struct net_link *link, struct bytes bytes)
{
    /* With the watermark 0, on_write runs only when everything is written. It then ends the stream. */
    bufferevent_setwatermark(link->bev, EV_WRITE, 0, 0);
    net_link_write(link, bytes);

    /* From here on, opened_ms is the start of the NET_GOODBYE_MS. */
    link->state = NET_LINK_ENDING;
    link->opened_ms = clock_mono_ms();
    if (net_link_waiting_bytes(link) == 0)
        (void)shutdown(bufferevent_getfd(link->bev), SHUT_WR);
}

size_t net_link_waiting_bytes(const struct net_link *link)
{
    return evbuffer_get_length(bufferevent_get_output(link->bev));
}

bool net_link_is_drained(const struct net_link *link)
{
    int unacknowledged = 0;
    (void)ioctl(bufferevent_getfd(link->bev), TIOCOUTQ, &unacknowledged);
    return net_link_waiting_bytes(link) == 0 && unacknowledged == 0;
}

/* ---- time ----------------------------------------------------------------------------------------- */

/* Closes an open link that has been silent for too long, and otherwise sends a ping if one is due. */
static void check_open(struct net_link *link, uint64_t now_ms)
{
    /* A long transfer delays the pings and so their replies. Progress in writing a full buffer therefore counts as a
     * sign of life. */
    size_t waiting = net_link_waiting_bytes(link);
    uint64_t written = link->given_bytes - waiting;
    if (waiting > 0 && written > link->written_bytes)
        link->heard_ms = now_ms;
    link->written_bytes = written;

    if (now_ms >= link->heard_ms + link->net->silent_ms) {
        COUNT(link->net->timeouts, 1);
        link_close_text(link, NET_CLOSE_SILENT, ERR_TIMEOUT, "no data from the peer for too long");
        return;
    }

    if (link->is_ours && now_ms >= link->pinged_ms + link->net->ping_ms) {
        link->pinged_ms = now_ms;
        struct buf buf = BUF_INIT;
        frame_encode_ping(&buf, false, clock_mono_us());
        net_link_write(link, buf_bytes(&buf));
        buf_done(&buf);
    }
}

bool net_link_close_revoked(struct net_link *link)
{
    struct why why = {0};
    if (link->session == NULL || !net_tls_is_revoked(link->net->tls, link->session, &why))
        return false;

    (void)net_greet_refuse(link->net, NET_REFUSAL_CERTIFICATE, ERR_WRONG_IDENTITY);
    net_link_close(link, NET_CLOSE_REFUSED, &why);
    return true;
}

void net_link_check(struct net_link *link, uint64_t now_ms, uint64_t pause_ms)
{
    link->heard_ms += pause_ms;
    link->opened_ms += pause_ms;

    switch (link->state) {
    case NET_LINK_CONNECTING:
    case NET_LINK_GREETING:
        if (now_ms >= link->opened_ms + link->net->handshake_ms) {
            COUNT(link->net->timeouts, 1);
            link_close_text(link, NET_CLOSE_SILENT, ERR_TIMEOUT, "the handshake took too long");
        }
        return;
    case NET_LINK_OPEN:
        check_open(link, now_ms);
        return;
    case NET_LINK_ENDING:
        if (now_ms >= link->opened_ms + NET_GOODBYE_MS)
            link_close_text(link, NET_CLOSE_REFUSED, ERR_CLOSED, "the handshake was refused");
        return;
    }
}
