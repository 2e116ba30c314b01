/* SPDX-License-Identifier: Apache-2.0 */
/* Runs one TCP connection between two nodes of the cluster (link.h): connects, sends and receives frames, and detects a
 * dead peer.
 *
 * States: CONNECTING -> GREETING -> OPEN, or ENDING after a refused handshake. Without TLS, inbound links start in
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
 * urgent frames can overtake the rest of the queue. With TLS everything goes through the bufferevent. */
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
#include "sys/account.h"
#include "sys/clock.h"

enum { LINK_MAGIC = 0x4c494e4b, WRITE_ROUNDS_MAX = 16 };
enum { LIBRARY_READ_BYTES = 4096 }; /* libevent 2.1 reads at most this much for one event */
enum { DIRECT_READ_BYTES = 64 * 1024 };

/* Frees the link now. While a callback of the link may be running, use net_link_free instead. */
static void link_destroy(struct net_link *link)
{
    if (!link->is_outgoing && !link->was_opened)
        link->net->pending_count--;

    list_remove(&link->item);
    frame_reader_done(&link->reader);
    evbuffer_free(link->direct_output);
    if (link->bev != NULL)
        bufferevent_free(link->bev);

    link->magic = 0;
    free(link);
}

/* Begins a callback. Until end_callback, closing the link does not free it. */
static void begin_callback(struct net_link *link)
{
    assert(!link->is_in_callback && !link->is_closed);
    link->is_in_callback = true;
}

/* Ends a callback, and frees the link if the callback closed it. Returns true if the link was freed. */
static bool end_callback(struct net_link *link)
{
    link->is_in_callback = false;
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
    if (!link->is_in_callback)
        link_destroy(link);
}

void net_link_close(struct net_link *link, enum net_close cause, const struct why *why)
{
    if (link->is_closed)
        return;

    /* on_closed is a callback too, so mark it as running. If another callback of the link has called this function,
     * that callback still uses the link, and its end_callback frees it. */
    link->is_closed = true;
    bool was_in_callback = link->is_in_callback;
    link->is_in_callback = true;
    link->owner->on_closed(link, cause, why);
    link->is_in_callback = was_in_callback;
    if (!was_in_callback)
        link_destroy(link);
}

static void close_with_reason(struct net_link *link, enum net_close cause, enum err err, const char *text)
{
    struct why why;
    (void)why_set(&why, err, "%s", text);
    net_link_close(link, cause, &why);
}

/* ---- reading -------------------------------------------------------------------------------------- */

/* Answers a PING with a PONG, or takes the round trip time from a PONG. A PING has the time at which it was sent, by
 * the sender's clock, and the PONG returns that time. */
static enum err handle_ping_or_pong(struct net_link *link, const struct frame *frame, struct why *why)
{
    /* Only the side that made the connection sends pings. */
    enum frame_kind expected_kind = link->is_outgoing ? FRAME_PONG : FRAME_PING;
    if (frame->kind != expected_kind)
        return why_set(why, ERR_BAD_FORMAT, "a ping from the accepting side, or a pong from the connecting side");

    uint64_t sent_us = 0;
    enum err err = frame_decode_ping(frame->body, &sent_us, why);
    if (err != OK)
        return err;

    if (link->is_outgoing) {
        uint64_t now_us = clock_mono_us();
        if (link->peer != NULL && sent_us <= now_us)
            COUNT_SET(link->peer->round_trip_us, now_us - sent_us);
        return OK;
    }

    /* Without this limit, a peer could fill this node's memory with pongs. */
    if (net_link_waiting_bytes(link) > NET_ANSWER_MAX_BYTES)
        return why_set(why, ERR_TOO_LARGE, "the peer sends pings but does not read the replies");
    struct buf buf = BUF_INIT;
    frame_encode_ping(&buf, /* is_pong */ true, sent_us);
    net_link_write(link, buf_bytes(&buf));
    buf_done(&buf);
    return OK;
}

/* Handles the complete frames that have arrived: pings and pongs here, all others in the owner's on_frame. Closes
 * the link if one is invalid. */
static void handle_frames(struct net_link *link)
{
    while (!link->is_closed && link->state != NET_LINK_ENDING) {
        struct frame frame;
        bool has_frame = false;
        struct why why = {0};
        enum err err = frame_reader_next(&link->reader, &frame, &has_frame, &why);
        if (err == OK && !has_frame)
            return;

        if (err == OK) {
            bool is_ping_or_pong = frame.kind == FRAME_PING || frame.kind == FRAME_PONG;
            err = is_ping_or_pong ? handle_ping_or_pong(link, &frame, &why) : link->owner->on_frame(link, &frame, &why);
        }
        if (err != OK) {
            COUNT(link->net->garbage, 1);
            net_link_close(link, NET_CLOSE_GARBAGE, &why);
        }
    }
}

/* Records that data has arrived: restarts the timeout for silence, and updates the peer's statistics. */
static void record_received_bytes(struct net_link *link, size_t bytes)
{
    link->heard_ms = clock_mono_ms();
    if (link->peer != NULL) {
        COUNT(link->peer->received_bytes, bytes);
        COUNT_SET(link->peer->heard_ms, link->heard_ms);
    }
}

/* Closes the link after an error of its socket. A reset of an open link means that the other side has closed it. */
static void close_after_socket_error(struct net_link *link, int error)
{
    bool is_gone = link->state == NET_LINK_OPEN && (error == ECONNRESET || error == EPIPE);
    close_with_reason(link, is_gone ? NET_CLOSE_GONE : NET_CLOSE_FAILED, ERR_IO,
                      error != 0 ? strerror(error) : "the connection failed");
}

/* Speeds up large transfers. on_read calls it when the socket probably has more data. libevent would read only 4 KiB
 * for each event, at the cost of three system calls. So without TLS, this function reads the socket itself, and handles
 * the frames. That may close the link, but does not free it before on_read ends. */
static void read_rest_of_socket(struct net_link *link)
{
    /* With TLS, only libevent can decrypt the data. Make the loop poll again, so that libevent reads more before the
     * loop turns to other work. */
    if (link->session != NULL) {
        net_loop_poll_again(link->net->loop);
        return;
    }

    /* The limit keeps this link from starving the others. */
    uint8_t part[DIRECT_READ_BYTES];
    for (size_t total = 0; !link->is_closed && total < NET_READ_BYTES; total += sizeof(part)) {
        ssize_t len = read(bufferevent_getfd(link->bev), part, sizeof(part));
        if (len < 0 && errno != EAGAIN && errno != EINTR) {
            close_after_socket_error(link, errno);
        } else if (len > 0) { /* 0 is the end of the stream, which libevent will report */
            record_received_bytes(link, (size_t)len);
            frame_reader_feed(&link->reader, bytes_of(part, (size_t)len));
            handle_frames(link);
        }

        if (len != sizeof(part)) /* the socket is empty, or has failed */
            return;
    }
}

/* Called by libevent when data has arrived. Passes the data to the frame reader, and handles the frames that it
 * completes. */
static void on_read(struct bufferevent *bev, void *arg)
{
    struct net_link *link;
    CAST_OBJ(link, arg, LINK_MAGIC);
    struct evbuffer *input = bufferevent_get_input(bev);
    begin_callback(link);

    record_received_bytes(link, evbuffer_get_length(input));

    /* If libevent got as much as it reads at a time, the socket probably has more. */
    bool socket_may_have_more = link->state == NET_LINK_OPEN && evbuffer_get_length(input) >= LIBRARY_READ_BYTES;
    if (link->state == NET_LINK_ENDING) /* ignore data after a refusal */
        (void)evbuffer_drain(input, evbuffer_get_length(input));

    /* libevent keeps the data in several pieces of memory. Take one piece at a time. */
    while (!link->is_closed && evbuffer_get_length(input) > 0) {
        struct evbuffer_iovec part;
        (void)evbuffer_peek(input, /* len: all */ -1, /* start_at */ NULL, &part, /* n_vec */ 1);
        assert(part.iov_len > 0);
        frame_reader_feed(&link->reader, bytes_of(part.iov_base, part.iov_len));
        (void)evbuffer_drain(input, part.iov_len);
        handle_frames(link);
    }

    if (socket_may_have_more)
        read_rest_of_socket(link);
    (void)end_callback(link);
}

/* ---- events --------------------------------------------------------------------------------------- */

/* Called by libevent when the output buffer has drained to its low watermark. The owner of an open link can then
 * supply more frames. */
static void on_write(struct bufferevent *bev, void *arg)
{
    (void)bev;
    struct net_link *link;
    CAST_OBJ(link, arg, LINK_MAGIC);
    begin_callback(link);
    if (link->state == NET_LINK_OPEN) {
        link->owner->on_writable(link);
    } else if (link->state == NET_LINK_ENDING) {
        /* This node has refused the handshake. The watermark of an ENDING link is 0, so the refusal is now written
         * completely. End the stream, so that the other side closes the connection after reading it. */
        (void)shutdown(bufferevent_getfd(link->bev), SHUT_WR);
    }
    (void)end_callback(link);
}

/* Checks, after the TLS handshake, that the other side's certificate is for a node of this cluster and is not
 * revoked. Otherwise closes the link and returns false. Returns true without TLS. */
static bool accept_certificate_or_close(struct net_link *link)
{
    struct why why = {0};
    if (link->session == NULL)
        return true;

    /* The name of the node is not known before its HELLO, so any node of this cluster passes here. */
    enum err err = net_tls_check(link->net->tls, link->session, /* name */ NULL, &why);
    if (err == OK && net_tls_is_revoked(link->net->tls, link->session, &why))
        err = ERR_WRONG_IDENTITY; /* the certificate was revoked while the handshake ran */
    if (err == OK)
        return true;

    (void)net_count_refusal(link->net, NET_REFUSAL_CERTIFICATE, err);
    net_link_close(link, NET_CLOSE_REFUSED, &why);
    return false;
}

/* Closes a link after a failed TLS handshake, and counts the failure in the statistics. */
static void close_after_tls_error(struct net_link *link, unsigned long error)
{
    struct why why = {0};
    bool is_rejected_here = net_tls_explain(link->session, error, &why);

    /* The failure counts as a refusal by the peer only if this node has made the connection, and has not rejected the
     * peer's certificate itself. */
    if (is_rejected_here || !link->is_outgoing)
        (void)net_count_refusal(link->net, NET_REFUSAL_CERTIFICATE, ERR_WRONG_IDENTITY);
    else
        COUNT(link->net->refused_by_peers, 1);
    net_link_close(link, NET_CLOSE_REFUSED, &why);
}

/* Empties libevent's list of OpenSSL errors for the link, and returns a TLS error from it. Returns 0 if the failure
 * was not in TLS: the list also has codes of the system and of libevent. */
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
    if (link->is_in_connect_call)
        return; /* net_link_connect has failed at once, and reports that itself */

    /* Take the error of the socket first, because later calls may overwrite errno. */
    int error = EVUTIL_SOCKET_ERROR();
    unsigned long tls_error = take_tls_error(link);

    begin_callback(link);
    if (what & BEV_EVENT_CONNECTED) {
        if (accept_certificate_or_close(link)) {
            link->state = NET_LINK_GREETING;
            (void)bufferevent_enable(bev, EV_READ);
            link->owner->on_connected(link);
        }
    } else if (tls_error != 0 && link->state != NET_LINK_OPEN) {
        close_after_tls_error(link, tls_error); /* counts as a refused handshake */
    } else if (what & BEV_EVENT_EOF) {
        close_with_reason(link, NET_CLOSE_GONE, ERR_CLOSED, err_sentence(ERR_CLOSED));
    } else {
        close_after_socket_error(link, error);
    }
    (void)end_callback(link);
}

/* ---- creating a link ------------------------------------------------------------------------------ */

/* Sets the TCP options of a link: small frames are sent without delay; the kernel holds little unsent data, which
 * urgent frames could not overtake; and the kernel gives up on a peer that does not answer. */
static void set_socket_options(const struct net *net, int fd)
{
    const int on = 1, idle_s = 5, interval_s = 2, probes = 3, unsent = NET_UNSENT_BYTES;
    const unsigned timeout_ms = (unsigned)net->silent_ms;
    /* Failures are ignored: a link works without these options, and its pings detect a dead peer anyway. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent, sizeof(unsent));
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof(idle_s));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_s, sizeof(interval_s));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof(probes));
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
        base, fd, link->session, link->is_outgoing ? BUFFEREVENT_SSL_CONNECTING : BUFFEREVENT_SSL_ACCEPTING,
        BEV_OPT_CLOSE_ON_FREE);
    assert(ret != NULL);
    return ret;
}

/* Creates a link for the socket, and takes ownership of fd. is_outgoing: this node connects, rather than accepts. */
static struct net_link *link_new_take(struct net *net, const struct net_link_owner *owner, int fd, bool is_outgoing)
{
    struct net_link *link = alloc_zero(sizeof(*link));
    link->magic = LINK_MAGIC;
    link->net = net;
    link->owner = owner;
    link->is_outgoing = is_outgoing;
    link->wait_began_ms = link->heard_ms = link->pinged_ms = clock_mono_ms();
    link->direct_output = evbuffer_new();
    frame_reader_init(&link->reader);

    list_append(&net->links, &link->item);
    if (!is_outgoing)
        net->pending_count++;

    set_socket_options(net, fd);
    link->bev = new_bufferevent(link, fd);
    bufferevent_setcb(link->bev, on_read, on_write, on_event, link);

    /* on_write asks for more frames when the output buffer is half empty. Reads stay small until the handshake has
     * succeeded (net_link_open). */
    bufferevent_setwatermark(link->bev, EV_WRITE, NET_AHEAD_BYTES / 2, /* highmark */ 0);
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

    struct net_link *link = link_new_take(net, owner, fd, /* is_outgoing */ true);
    const struct sockaddr *raw = (const struct sockaddr *)&address->raw;
    net_address_format(raw, address->len, link->remote);
    link->state = NET_LINK_CONNECTING;

    /* If the attempt fails at once, libevent may call on_event from within this call, before the owner has the link.
     * The flag makes on_event ignore that failure, which is returned below instead. */
    link->is_in_connect_call = true;
    errno = 0;
    int failed = bufferevent_socket_connect(link->bev, raw, (int)address->len);
    link->is_in_connect_call = false;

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
    struct net_link *link = link_new_take(net, owner, fd, /* is_outgoing */ false);
    net_address_format(remote, remote_len, link->remote);

    /* With TLS (link->session), the TLS handshake must finish before the HELLO can arrive. */
    link->state = link->session == NULL ? NET_LINK_GREETING : NET_LINK_CONNECTING;
    (void)bufferevent_enable(link->bev, EV_READ | EV_WRITE);
    return link;
}

void net_link_open(struct net_link *link)
{
    assert(link->state == NET_LINK_GREETING);
    link->state = NET_LINK_OPEN;

    if (!link->is_outgoing && !link->was_opened)
        link->net->pending_count--;
    link->was_opened = true;

    /* The other side is known, so it may send all kinds of frames, and more bytes at a time. */
    frame_reader_trust(&link->reader);

    /* A newer peer may only deliver its member table, so discard frames that are too large to be one. 0: no limit. */
    link->reader.skip_above_bytes = link->peer->is_newer ? NET_NEWER_MAX_BYTES : 0;
    (void)bufferevent_set_max_single_read(link->bev, NET_READ_BYTES);
}

/* ---- writing -------------------------------------------------------------------------------------- */

/* Empties link->direct_output: writes to the socket what it takes now, and moves the rest to the output buffer. With
 * TLS, everything goes to the output buffer. Returns whether the socket took everything. */
static bool write_direct_output(struct net_link *link)
{
    int fd = bufferevent_getfd(link->bev);
    if (link->session != NULL) {
        (void)bufferevent_write_buffer(link->bev, link->direct_output);
        return false;
    }

    while (evbuffer_get_length(link->direct_output) > 0) {
        if (evbuffer_write(link->direct_output, fd) <= 0) {
            /* The socket is full or has an error: the bufferevent handles both. */
            (void)bufferevent_write_buffer(link->bev, link->direct_output);
            return false;
        }
    }
    return true;
}

/* Moves complete frames from the send queue to `out`, until `out` holds NET_AHEAD_BYTES or more, and counts them as
 * sent. Returns the bytes moved. */
static size_t pump_into(struct net_link *link, struct net_sendq *sendq, struct evbuffer *out)
{
    size_t moved_bytes = net_sendq_move(sendq, out, NET_AHEAD_BYTES);
    link->submitted_bytes += moved_bytes;
    COUNT(link->peer->sent_bytes, moved_bytes);
    return moved_bytes;
}

void net_link_pump(struct net_link *link, struct net_sendq *sendq)
{
    if (link->state != NET_LINK_OPEN || link->is_closed)
        return;

    /* Each round collects some frames in the staging buffer direct_output, and writes them to the socket. */
    struct evbuffer *output = bufferevent_get_output(link->bev);
    for (unsigned round = 0; round < WRITE_ROUNDS_MAX; round++) {
        if (evbuffer_get_length(output) > 0)
            break;
        size_t moved_bytes = pump_into(link, sendq, link->direct_output);
        if (moved_bytes == 0)
            return;
        bool has_taken_all = write_direct_output(link);
        if (!has_taken_all)
            return; /* when libevent has made room, the owner's on_writable calls this function again */
    }

    /* Either older data waits in the output buffer, and new frames must go behind it. Or this link has used up its
     * rounds, and must not starve the others. In both cases fill the output buffer, which libevent writes later. */
    (void)pump_into(link, sendq, output);
}

void net_link_write(struct net_link *link, struct bytes bytes)
{
    if (link->is_closed)
        return;

    link->submitted_bytes += bytes.len;

    /* If the bufferevent has data, the frame must go behind it. */
    if (net_link_waiting_bytes(link) > 0) {
        (void)bufferevent_write(link->bev, bytes.data, bytes.len);
        return;
    }

    int failed = evbuffer_add(link->direct_output, bytes.data, bytes.len);
    assert(failed == 0);
    (void)write_direct_output(link);
}

enum err net_link_check_account(const struct net_link *link, struct why *why)
{
    struct accounts *accounts = link->net->accounts;
    enum account account =
        accounts == NULL ? ACCOUNT_TRUSTED : accounts_find_peer(accounts, bufferevent_getfd(link->bev));
    if (account == ACCOUNT_TRUSTED)
        return OK;
    if (account == ACCOUNT_GONE)
        return why_set(why, ERR_CLOSED, "the other side closed the connection during the handshake");
    return why_set(why, ERR_FORBIDDEN,
                   "without TLS, a node talks only to processes of its own account or root on its machine: run all "
                   "nodes under one account, or set 'cluster.tls'");
}

void net_link_write_last(struct net_link *link, struct bytes bytes)
{
    /* With the watermark 0, on_write runs only when everything is written. It then ends the stream. */
    bufferevent_setwatermark(link->bev, EV_WRITE, 0, 0);
    net_link_write(link, bytes);

    link->state = NET_LINK_ENDING;
    link->wait_began_ms = clock_mono_ms();

    /* If the socket took the whole frame, on_write will not run, so end the stream here. */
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
    (void)ioctl(bufferevent_getfd(link->bev), TIOCOUTQ, &unacknowledged); /* bytes in the kernel's send queue */
    return net_link_waiting_bytes(link) == 0 && unacknowledged == 0;
}

/* ---- time ----------------------------------------------------------------------------------------- */

/* Closes an open link that has been silent for too long, and otherwise sends a ping if one is due. */
static void check_open_link(struct net_link *link, uint64_t now_ms)
{
    /* Normally, received data shows that the peer is alive. But while this node sends a lot, its pings queue up behind
     * the data, and no pong comes back. So there is a second sign of life: the socket is full (bytes are waiting), and
     * yet it has taken more bytes since the last check. The peer must have read some. */
    size_t waiting_bytes = net_link_waiting_bytes(link);
    uint64_t written_bytes = link->submitted_bytes - waiting_bytes; /* all that the socket has taken so far */
    bool has_written_since_last_check = written_bytes > link->written_bytes_at_last_check;
    if (waiting_bytes > 0 && has_written_since_last_check)
        link->heard_ms = now_ms;
    link->written_bytes_at_last_check = written_bytes;

    if (now_ms >= link->heard_ms + link->net->silent_ms) {
        COUNT(link->net->timeouts, 1);
        close_with_reason(link, NET_CLOSE_SILENT, ERR_TIMEOUT, "no data from the peer for too long");
        return;
    }

    if (link->is_outgoing && now_ms >= link->pinged_ms + link->net->ping_ms) {
        link->pinged_ms = now_ms;
        struct buf buf = BUF_INIT;
        frame_encode_ping(&buf, /* is_pong */ false, clock_mono_us());
        net_link_write(link, buf_bytes(&buf));
        buf_done(&buf);
    }
}

bool net_link_close_if_revoked(struct net_link *link)
{
    struct why why = {0};
    if (link->session == NULL || !net_tls_is_revoked(link->net->tls, link->session, &why))
        return false;

    (void)net_count_refusal(link->net, NET_REFUSAL_CERTIFICATE, ERR_WRONG_IDENTITY);
    net_link_close(link, NET_CLOSE_REFUSED, &why);
    return true;
}

void net_link_check(struct net_link *link, uint64_t now_ms, uint64_t pause_ms)
{
    /* Move the start of each timeout forward, so that the time of the suspension does not count. */
    link->heard_ms += pause_ms;
    link->wait_began_ms += pause_ms;

    switch (link->state) {
    case NET_LINK_CONNECTING:
    case NET_LINK_GREETING:
        if (now_ms >= link->wait_began_ms + link->net->handshake_ms) {
            COUNT(link->net->timeouts, 1);
            close_with_reason(link, NET_CLOSE_SILENT, ERR_TIMEOUT, "the handshake took too long");
        }
        return;
    case NET_LINK_OPEN:
        check_open_link(link, now_ms);
        return;
    case NET_LINK_ENDING:
        /* The other side gets NET_GOODBYE_MS to read the refusal and hang up. */
        if (now_ms >= link->wait_began_ms + NET_GOODBYE_MS)
            close_with_reason(link, NET_CLOSE_REFUSED, ERR_CLOSED, "the handshake was refused");
        return;
    }
}
