/* SPDX-License-Identifier: Apache-2.0 */
/* Accepts TCP connections from other nodes, and checks who has connected.
 *
 * Anyone can connect, so a connection gets few resources until it has identified itself: NET_HANDSHAKE_MS of time, and
 * memory for one HELLO. At most NET_PENDING_MAX such connections are open. At this limit the oldest is closed,
 * preferably one that is not from a peer's address, so that idle connections cannot keep a peer out. */
#include <errno.h>
#include <event2/listener.h>
#include <inttypes.h>
#include <string.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/address.h"
#include "net/inner.h"
#include "sys/log.h"

/* Completes the reply with this node's HELLO, sends it, and ends the link. The link will carry no traffic, so the HELLO
 * names no receiver, and always has the lane MAIN. */
static void reply_and_close(struct net_link *link, struct hello_reply reply)
{
    net_fill_hello(link->net, /* to */ NULL, HELLO_LANE_MAIN, &reply.hello);
    struct buf buf = BUF_INIT;
    hello_encode_reply(&buf, &reply);
    net_link_write_last(link, buf_bytes(&buf));
    buf_done(&buf);
}

/* Logs why a handshake is refused, sends that reason to the other side, and ends the link. */
static void refuse_link(struct net_link *link, enum err err, const struct why *why)
{
    log_every(NET_LOG_EVERY_MS, LOG_LEVEL_ERROR, "net", "refusing a connection", "address=%s error=%s detail=%s",
              link->remote, err_slug(err), LOG_QUOTED(why->text));
    reply_and_close(link, (struct hello_reply){.err = err, .text = bytes_of_string(why->text)});
}

/* Handles the first frame of an inbound link, which must be a HELLO. Normally the link then becomes the sender's
 * inbound link. A probe or a refused sender only gets a reply.
 *
 * An error makes the caller close the link at once, and is returned only for a malformed frame. A refusal returns OK,
 * because the link must stay open until the reply is sent. */
static enum err handle_hello(struct net_link *link, const struct frame *frame, struct why *why)
{
    if (frame->kind != FRAME_HELLO)
        return why_set(why, ERR_BAD_FORMAT, "a frame of kind %u before the handshake", frame->kind);
    struct hello hello;
    enum err err = hello_decode(frame->body, &hello, why);
    if (err != OK)
        return err;

    struct net_peer *peer = NULL;
    struct why refusal = {0};
    err = net_link_check_account(link, &refusal);
    if (err == ERR_CLOSED) {
        net_link_close(link, NET_CLOSE_GONE, &refusal);
        return OK;
    }
    if (err == OK)
        err = net_greet_check(link, &hello, /* expected peer: any */ NULL, &peer, &refusal);
    if (err != OK) {
        if (peer != NULL) /* the refused sender is a known node */
            net_report_refused(link->net, peer->id, /* is_by_peer */ false, err, refusal.text);
        refuse_link(link, err, &refusal);
    } else if (hello.to == 0) { /* a HELLO without a receiver is a probe, which needs only the reply */
        reply_and_close(link, (struct hello_reply){.err = OK, .version = hello_common_version(&hello)});
    } else {
        net_peer_attach_inbound(peer, link, &hello, hello_common_version(&hello));
    }
    return OK;
}

/* Handles a handshake that fails at its last step. A peer has connected, and this node has accepted it and replied with
 * its own HELLO. The peer checks that in turn, and sends a reply (`frame`) only if it refuses. Logs the peer's reason
 * and closes the link. Returns an error only if the frame is not a valid refusal. */
static enum err handle_refusal(struct net_link *link, const struct frame *frame, struct why *why)
{
    struct hello_reply reply;
    enum err err = hello_decode_reply(frame->body, &reply, why);
    if (err != OK)
        return err;
    if (reply.err == OK)
        return why_set(why, ERR_BAD_FORMAT, "an unexpected reply to a handshake");

    struct why theirs;
    (void)why_set(&theirs, reply.err, "%.*s", (int)reply.text.len, (const char *)reply.text.data);
    COUNT(link->net->refused_by_peers, 1);
    log_every(NET_LOG_EVERY_MS, LOG_LEVEL_ERROR, "net", "a peer that connected refuses this node",
              "peer=%" PRIu64 " address=%s error=%s detail=%s", reply.hello.node, link->remote, err_slug(reply.err),
              LOG_QUOTED(theirs.text));
    net_link_close(link, NET_CLOSE_REFUSED, &theirs);
    return OK;
}

/* Receives the frames of an inbound link. The first is the peer's HELLO. A HELLO_REPLY after it means that the peer
 * refuses this node's answer. Everything else is normal traffic. */
static enum err on_inbound_frame(struct net_link *link, const struct frame *frame, struct why *why)
{
    if (link->state == NET_LINK_GREETING)
        return handle_hello(link, frame, why);
    if (frame->kind == FRAME_HELLO_REPLY)
        return handle_refusal(link, frame, why);
    return net_peer_receive(link->peer, link, frame, why);
}

/* There is nothing to do, because the connecting side sends the first frame. */
static void on_inbound_connected(struct net_link *link)
{
    (void)link;
}

/* There is nothing to do, because an inbound link has no send queue: this node sends on the links that it has made
 * itself. */
static void on_inbound_writable(struct net_link *link)
{
    (void)link;
}

/* Called when an inbound link has closed. Detaches it from its peer. For a link that had no peer yet, logs only
 * invalid data and a failed TLS handshake; refuse_link has logged a refused HELLO. */
static void on_inbound_closed(struct net_link *link, enum net_close cause, const struct why *why)
{
    if (link->peer != NULL) {
        net_peer_detach_inbound(link->peer, link, cause, why);
    } else if (cause == NET_CLOSE_GARBAGE) {
        log_every(NET_LOG_EVERY_MS, LOG_LEVEL_WARN, "net", "closing a connection that sent invalid data",
                  "address=%s detail=%s", link->remote, LOG_QUOTED(why->text));
    } else if (cause == NET_CLOSE_REFUSED && why->err == ERR_WRONG_IDENTITY && link->state == NET_LINK_CONNECTING) {
        /* An inbound link is CONNECTING only during its TLS handshake. */
        log_every(NET_LOG_EVERY_MS, LOG_LEVEL_ERROR, "net", "refusing a connection without a valid certificate",
                  "address=%s detail=%s", link->remote, LOG_QUOTED(why->text));
    }
}

static const struct net_link_owner inbound_owner = {
    .on_connected = on_inbound_connected,
    .on_frame = on_inbound_frame,
    .on_writable = on_inbound_writable,
    .on_closed = on_inbound_closed,
};

/* Returns whether the link comes from the host of this address. The ports may differ. */
static bool is_from_host(const struct net_link *link, const struct net_address *address)
{
    char text[NET_ADDRESS_TEXT_SIZE];
    net_address_format((const struct sockaddr *)&address->raw, address->len, text);
    return bytes_is_equal(address_of(text).host, address_of(link->remote).host);
}

/* Returns whether the link comes from the IP address of a cluster member. Before the HELLO, that is the only hint at
 * who has connected. */
static bool is_from_peer(const struct net_link *link)
{
    const struct net *net = link->net;
    for (uint32_t i = 0; i < net->peers_count; i++) {
        if (net->peers[i]->is_newer)
            continue;

        /* The outlet has the peer's resolved addresses. */
        const struct net_addresses *known = &net_peer_outlet(net->peers[i], HELLO_LANE_MAIN)->addresses;
        for (unsigned k = 0; k < known->count; k++)
            if (is_from_host(link, &known->items[k]))
                return true;
    }
    return false;
}

/* Makes room for a new connection by closing a pending one. Chooses the oldest that does not come from the host of a
 * cluster member. If all come from such hosts, chooses the oldest of all. */
static void close_oldest_pending(struct net *net)
{
    /* The list of links is in the order of their creation. */
    struct net_link *oldest = NULL;
    for (struct list *item = net->links.next; item != &net->links; item = item->next) {
        struct net_link *link = CONTAINER_OF(item, struct net_link, item);
        if (link->is_outgoing || link->was_opened) /* not pending */
            continue;

        bool is_unknown_host = !is_from_peer(link);
        if (is_unknown_host) {
            oldest = link;
            break;
        }
        if (oldest == NULL)
            oldest = link;
    }

    assert(oldest != NULL); /* the caller has found NET_PENDING_MAX pending links */
    log_every(NET_LOG_EVERY_MS, LOG_LEVEL_WARN, "net", "too many connections without a handshake, closing one",
              "address=%s connections=%u", oldest->remote, net->pending_count);
    net_link_free(oldest);
}

/* Called by libevent for each new connection. Makes it a pending link, which the list net->links owns. */
static void on_accept(struct evconnlistener *listener, evutil_socket_t fd, struct sockaddr *remote, int remote_len,
                      void *arg)
{
    (void)listener;
    struct net *net = arg;
    COUNT(net->accepted, 1);
    if (net->pending_count >= NET_PENDING_MAX) {
        COUNT(net->pending_evicted, 1);
        close_oldest_pending(net);
    }
    (void)net_link_accept_take(net, &inbound_owner, fd, remote, (socklen_t)remote_len);
}

/* Called by libevent when accept(2) has failed. Stops accepting for a moment: the usual cause is a lack of file
 * descriptors, so the call would fail again at once. */
static void on_accept_error(struct evconnlistener *listener, void *arg)
{
    struct net *net = arg;
    int error = EVUTIL_SOCKET_ERROR();
    log_every(NET_LOG_EVERY_MS, LOG_LEVEL_ERROR, "net", "cannot accept connections, pausing", "detail=%s",
              LOG_QUOTED(strerror(error)));
    (void)evconnlistener_disable(listener);
    net_timer_set(&net->accept_timer, NET_ACCEPT_PAUSE_MS);
}

static void on_accept_pause_over(void *arg)
{
    struct net *net = arg;
    (void)evconnlistener_enable(net->listener);
}

/* Returns the port of an IPv4 or IPv6 address, in network byte order. */
static in_port_t port_of(const struct sockaddr_storage *address)
{
    if (address->ss_family == AF_INET6)
        return ((const struct sockaddr_in6 *)address)->sin6_port;
    return ((const struct sockaddr_in *)address)->sin_port;
}

/* Sets net->port to the port that the socket is bound to. With port 0 in the address, the system has chosen it. */
static enum err read_port(struct net *net, int fd, struct why *why)
{
    struct sockaddr_storage bound = {0};
    socklen_t len = sizeof(bound);
    if (getsockname(fd, (struct sockaddr *)&bound, &len) != 0)
        return why_set(why, ERR_IO, "getsockname: %s", strerror(errno));
    net->port = ntohs(port_of(&bound));
    return OK;
}

/* Returns a socket that is bound to the port of `any` on all interfaces, for both IPv6 and IPv4. Returns -1 on
 * failure, for example if there is no IPv6. */
static int bind_dual_stack(const struct net_address *any)
{
    struct sockaddr_in6 address = {.sin6_family = AF_INET6};
    int off = 0, on = 1;
    address.sin6_port = port_of(&any->raw);

    int fd = socket(AF_INET6, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;

    /* Accepted connections inherit SO_KEEPALIVE. */
    if (setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof(off)) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on)) != 0 ||
        bind(fd, (const struct sockaddr *)&address, sizeof(address)) != 0) {
        close(fd);
        return -1;
    }
    return fd;
}

enum err net_listen_start(struct net *net, const char *listen, struct why *why)
{
    struct net_address address;
    /* Treat "[::]" as an empty host, which means all interfaces and also works on a machine without IPv6. */
    const char *text = strncmp(listen, "[::]:", strlen("[::]:")) == 0 ? listen + strlen("[::]") : listen;
    enum err err = net_address_of_listener(text, &address, why);
    if (err != OK)
        return err;

    /* For an empty host, try one socket for both IPv6 and IPv4. If there is a host, or that attempt fails, fd is -1,
     * and libevent creates and binds the socket. */
    unsigned flags = LEV_OPT_CLOSE_ON_FREE | LEV_OPT_CLOSE_ON_EXEC | LEV_OPT_REUSEABLE;
    struct event_base *base = net_loop_base(net->loop);
    int fd = text[0] == ':' ? bind_dual_stack(&address) : -1;
    errno = 0; /* so that the message below cannot show an error of bind_dual_stack */
    if (fd >= 0) {
        net->listener = evconnlistener_new(base, on_accept, net, flags, NET_BACKLOG, fd);
        if (net->listener == NULL)
            close(fd);
    } else {
        net->listener = evconnlistener_new_bind(base, on_accept, net, flags, NET_BACKLOG,
                                                (const struct sockaddr *)&address.raw, (int)address.len);
    }
    if (net->listener == NULL)
        return why_set(why, ERR_IO, "cannot listen on '%s': %s", listen, strerror(errno));

    evconnlistener_set_error_cb(net->listener, on_accept_error);
    net_timer_init(&net->accept_timer, net->loop, on_accept_pause_over, net);
    return read_port(net, evconnlistener_get_fd(net->listener), why);
}

void net_listen_stop(struct net *net)
{
    net_timer_done(&net->accept_timer);
    if (net->listener != NULL) {
        evconnlistener_free(net->listener);
        net->listener = NULL;
    }
}
