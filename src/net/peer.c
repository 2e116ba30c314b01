/* SPDX-License-Identifier: Apache-2.0 */
/* Manages the connections with one other node. A peer has two outlets, which are outgoing connections that reconnect
 * when they break: MAIN is always connected, and INSTALL only while there are install frames to send. It also has
 * the connections that the peer made to this node. States of an outlet:
 *
 *     BACKOFF -> RESOLVING (the host name) -> CONNECTING (tries each address) -> OPEN -> BACKOFF
 *
 * The back-off delay is random and doubles up to NET_BACKOFF_MAX_MS. The delay is reset when a connection has been open
 * for NET_STEADY_MS. A HELLO from the peer cuts a running delay short. An INSTALL outlet with nothing to send is OFF.
 * The host name is resolved each time, because a restarted container may have another address. If the lookup fails, the
 * previous addresses are tried. If no address answers, the source IP of the peer's incoming connection is tried. When a
 * connection breaks, its send queue is cleared.
 *
 * A peer is up while the MAIN connections in both directions are open, provided that this node's member table has the
 * peer (see is_newer). peer_refresh may call the owner's callbacks, which may remove the peer, so call it last. */
#include <event2/buffer.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/rng.h"
#include "net/inner.h"
#include "sys/clock.h"
#include "sys/log.h"

/* Failures are logged only once the back-off has reached this length, because the peer may still be starting. */
enum { WARN_FROM_MS = 400 };

static void outlet_start(struct net_outlet *outlet);
static void outlet_try(struct net_outlet *outlet);
/* Calls on_peer_up or on_peer_down if the state of the peer has changed. */
static void peer_refresh(struct net_peer *peer, bool is_gone);
/* Stores what the peer reported in its HELLO. */
static void peer_learn(struct net_peer *peer, const struct hello *hello, uint16_t version);

static node_id id_of(const struct net_outlet *outlet)
{
    return outlet->peer->id;
}

static const char *lane_name(enum hello_lane lane)
{
    return lane == HELLO_LANE_INSTALL ? "install" : "main";
}

/* ---- outlets: back-off ---------------------------------------------------------------------------- */

/* Returns whether the outlet should be connected. The main one always should, the other only with frames to send. */
static bool outlet_is_needed(const struct net_outlet *outlet)
{
    return outlet->lane == HELLO_LANE_MAIN ||
           net_sendq_bytes(&outlet->sendq, NET_BULK) + net_sendq_bytes(&outlet->sendq, NET_URGENT) > 0;
}

/* Discards the send queue, and schedules the next attempt to connect. detail: why this attempt has failed, for the
 * log; NULL: do not log. */
static void outlet_back_off(struct net_outlet *outlet, const char *detail)
{
    struct net *net = outlet->peer->net;
    uint64_t now_ms = clock_mono_ms();
    net_sendq_clear(&outlet->sendq);
    outlet->state = NET_OUTLET_BACKOFF;

    bool is_lasting = outlet->backoff_ms >= WARN_FROM_MS;

    /* The delay is random, so that nodes do not retry in step. */
    struct rng rng = rng_of(net->random);
    uint64_t after_ms = rng_between(&rng, outlet->backoff_ms / 2, outlet->backoff_ms);
    net->random = rng.state;
    outlet->backoff_ms *= 2;
    if (outlet->backoff_ms > NET_BACKOFF_MAX_MS)
        outlet->backoff_ms = NET_BACKOFF_MAX_MS;
    net_timer_set(&outlet->timer, after_ms);

    if (detail != NULL && is_lasting && now_ms >= outlet->next_warning_ms) {
        outlet->next_warning_ms = now_ms + NET_WARN_MS;
        log_warn("net", "cannot reach a peer, retrying", "peer=%" PRIu64 " address=%s lane=%s detail=%s", id_of(outlet),
                 LOG_QUOTED(outlet->peer->address), lane_name(outlet->lane), LOG_QUOTED(detail));
    }
}

static void on_backoff_over(void *arg)
{
    struct net_outlet *outlet = arg;
    if (outlet->state != NET_OUTLET_BACKOFF)
        return;
    if (outlet_is_needed(outlet))
        outlet_start(outlet);
    else
        outlet->state = NET_OUTLET_OFF;
}

void net_outlet_hurry(struct net_outlet *outlet)
{
    if (outlet->state == NET_OUTLET_BACKOFF && !outlet->is_refused)
        net_timer_set(&outlet->timer, 0);
    else if (outlet->state == NET_OUTLET_OFF)
        outlet_start(outlet);
}

/* ---- outlets: connecting -------------------------------------------------------------------------- */

/* Adds the source IP of the peer's incoming connection to the addresses to try, and returns whether it did. After a
 * container restarts, DNS may return its old address for a while. The peer can still reach the other nodes, so without
 * this fallback it could become a leader that this node cannot reach. A blank peer is excluded: it is trusted only if
 * it answers at its configured address. */
static bool outlet_add_caller(struct net_outlet *outlet)
{
    const struct net_peer *peer = outlet->peer;
    const struct net_link *in = peer->in[HELLO_LANE_MAIN - 1];
    struct net_addresses *list = &outlet->addresses;
    struct net_address caller;

    if (in == NULL || peer->info.is_blank || list->count == NET_ADDRESSES_MAX)
        return false;
    if (!net_address_of_caller(in->remote, peer->address, &caller))
        return false;

    for (unsigned i = 0; i < list->count; i++)
        if (list->items[i].len == caller.len && memcmp(&list->items[i].raw, &caller.raw, caller.len) == 0)
            return false;
    list->items[list->count++] = caller;
    return true;
}

/* Returns whether there is an address to try after the current one. May add one (outlet_add_caller). */
static bool outlet_has_next(struct net_outlet *outlet)
{
    return outlet->address_at + 1 < outlet->addresses.count || outlet_add_caller(outlet);
}

/* Continues outlet_start after the lookup of the host name. found is NULL if the lookup has failed. */
static void on_addresses(const struct net_addresses *found, const struct why *why, void *arg)
{
    struct net_outlet *outlet = arg;
    outlet->lookup = NULL;

    if (found != NULL) {
        outlet->peer->known = *found;
    } else if (outlet->peer->known.count == 0) {
        outlet->addresses.count = 0;
        if (outlet_add_caller(outlet))
            outlet_try(outlet);
        else
            outlet_back_off(outlet, why->text);
        return;
    } else {
        log_every(NET_WARN_MS, LOG_LEVEL_WARN, "net", "cannot resolve the name of a peer, trying its last addresses",
                  "peer=%" PRIu64 " detail=%s", id_of(outlet), LOG_QUOTED(why->text));
    }

    outlet->addresses = outlet->peer->known;
    outlet->address_at = 0;
    outlet_try(outlet);
}

/* Begins an attempt to connect: resolves the peer's address, and then tries the results. */
static void outlet_start(struct net_outlet *outlet)
{
    struct net_peer *peer = outlet->peer;
    enum err err = OK;
    struct why why = {0};
    outlet->is_refused = false;
    outlet->address_at = 0;
    outlet->state = NET_OUTLET_RESOLVING;

    /* For a host name, on_addresses continues after the lookup. */
    outlet->lookup =
        net_address_resolve(peer->net->loop, peer->address, on_addresses, outlet, &outlet->addresses, &err, &why);
    if (outlet->lookup != NULL)
        return;
    if (err != OK) {
        outlet_back_off(outlet, why.text);
        return;
    }
    outlet_try(outlet);
}

static void on_connected(struct net_link *link)
{
    struct net_outlet *outlet = link->outlet;
    struct hello hello;
    net_greet_fill(link->net, outlet->peer, outlet->lane, &hello);
    struct buf buf = BUF_INIT;
    hello_encode(&buf, &hello);
    net_link_write(link, buf_bytes(&buf));
    buf_done(&buf);
}

/* Refuses the reply to this node's HELLO, and sends the reason to the peer. */
static void outlet_refuse(struct net_outlet *outlet, enum err err, const struct why *why)
{
    struct net_link *link = outlet->link;
    log_every(1000, LOG_LEVEL_ERROR, "net", "refusing a peer that this node connected to",
              "peer=%" PRIu64 " address=%s error=%s detail=%s", id_of(outlet), link->remote, err_slug(err),
              LOG_QUOTED(why->text));

    outlet->is_refused = true;
    outlet->backoff_ms = NET_BACKOFF_MAX_MS;
    net_report_refused(link->net, outlet->peer->id, false, err, why->text);

    struct hello_reply reply = {.err = err, .text = bytes_of_string(why->text)};
    net_greet_fill(link->net, outlet->peer, outlet->lane, &reply.hello);
    struct buf buf = BUF_INIT;
    hello_encode_reply(&buf, &reply);
    net_link_write_last(link, buf_bytes(&buf));
    buf_done(&buf);
}

/* Handles the other side's refusal of this node's HELLO, and closes the link. */
static void outlet_refused(struct net_outlet *outlet, const struct hello_reply *reply)
{
    struct net_link *link = outlet->link;
    struct why why;
    (void)why_set(&why, reply->err, "%.*s", (int)reply->text.len, (const char *)reply->text.data);
    COUNT(link->net->refused_there, 1);
    log_every(1000, LOG_LEVEL_ERROR, "net", "a peer refuses this node",
              "peer=%" PRIu64 " address=%s error=%s detail=%s", id_of(outlet), link->remote, err_slug(reply->err),
              LOG_QUOTED(why.text));

    /* Give up if the peer itself has refused, or if no address is left. A node with another name may just have
     * inherited the peer's old address. */
    outlet->is_refused = strcmp(reply->hello.name, outlet->peer->name) == 0 || !outlet_has_next(outlet);
    outlet->backoff_ms = NET_BACKOFF_MAX_MS;

    /* is_ours: the refusal comes from this node's cluster. Only such a refusal may declare this node removed. A blank
     * node has no cluster identity, so it compares only the name of the cluster. */
    const struct cluster_identity *own = &link->net->identity, *theirs = &reply->hello.identity;
    bool has_same_name = bytes_is_equal(reply->hello.cluster_id, bytes_of_string(link->net->cluster_id));
    bool is_only_self_blank = cluster_identity_is_none(own) && !cluster_identity_is_none(theirs);
    bool is_ours = has_same_name && (cluster_identity_is_same(own, theirs) || is_only_self_blank);
    net_report_refused(link->net, outlet->peer->id, is_ours, reply->err, why.text);

    const struct net_events *events = &link->net->events;
    if (events->on_relative != NULL && net_greet_is_relative(link, &reply->hello))
        events->on_relative(outlet->peer->id, theirs, reply->hello.standing, events->arg);
    net_link_close(link, NET_CLOSE_REFUSED, &why);
}

/* Opens the outlet after a successful handshake. */
static void outlet_open(struct net_outlet *outlet, const struct hello_reply *reply)
{
    struct net_peer *peer = outlet->peer;
    peer_learn(peer, &reply->hello, reply->version);
    outlet->boot = reply->hello.boot;
    net_link_open(outlet->link); /* reply is invalid from here on */

    outlet->state = NET_OUTLET_OPEN;
    outlet->opened_ms = outlet->used_ms = clock_mono_ms();
    outlet->next_warning_ms = 0;
    COUNT(peer->connects, 1);
    log_info("net", "connected to a peer", "peer=%" PRIu64 " address=%s lane=%s", id_of(outlet), outlet->link->remote,
             lane_name(outlet->lane));

    /* An install outlet has queued frames while it was connecting. */
    net_sendq_seal(&outlet->sendq);
    net_link_pump(outlet->link, &outlet->sendq);
    peer_refresh(peer, false);
}

/* Handles the reply to this node's HELLO, which is the only frame besides pongs that the accepting side may send. */
static enum err on_outlet_frame(struct net_link *link, const struct frame *frame, struct why *why)
{
    struct net_outlet *outlet = link->outlet;
    if (link->state != NET_LINK_GREETING || frame->kind != FRAME_HELLO_REPLY)
        return why_set(why, ERR_BAD_FORMAT, "an unexpected frame of kind %u from the accepting side", frame->kind);

    struct hello_reply reply;
    enum err err = hello_decode_reply(frame->body, &reply, why);
    if (err != OK)
        return err;

    if (reply.err != OK) {
        outlet_refused(outlet, &reply);
        return OK;
    }
    if (reply.version != hello_common_version(&reply.hello)) {
        return why_set(why, ERR_BAD_FORMAT, "the peer chose protocol version %u, which is not the highest common one",
                       reply.version);
    }

    /* The peer has accepted this node. Check the peer by the same rules. */
    struct net_peer *peer = NULL;
    struct why own = {0};
    err = net_greet_check(link, &reply.hello, outlet->peer, &peer, &own);
    if (err != OK) {
        outlet_refuse(outlet, err, &own);
        return OK;
    }

    outlet_open(outlet, &reply);
    return OK;
}

static void on_outlet_writable(struct net_link *link)
{
    net_link_pump(link, &link->outlet->sendq);
}

static void on_outlet_closed(struct net_link *link, enum net_close cause, const struct why *why)
{
    struct net_outlet *outlet = link->outlet;
    struct net_peer *peer = outlet->peer;
    outlet->link = NULL;
    if (cause == NET_CLOSE_GARBAGE)
        COUNT(peer->garbage, 1);

    /* An open link has broken. The delay is reset only if the link has lasted, so that a peer that keeps closing it
     * is not flooded. */
    if (outlet->state == NET_OUTLET_OPEN) {
        log_warn("net", "lost the link to a peer", "peer=%" PRIu64 " address=%s lane=%s detail=%s", id_of(outlet),
                 link->remote, lane_name(outlet->lane), LOG_QUOTED(why->text));
        if (clock_mono_ms() >= outlet->opened_ms + NET_STEADY_MS)
            outlet->backoff_ms = NET_BACKOFF_MIN_MS;
        outlet_back_off(outlet, NULL);
        peer_refresh(peer, cause == NET_CLOSE_GONE);
        return;
    }

    /* The link never opened. Try the next address, or wait. A refusal is in the log already. */
    if (!outlet->is_refused && outlet_has_next(outlet)) {
        outlet->address_at++;
        outlet_try(outlet);
        return;
    }
    outlet_back_off(outlet, outlet->is_refused ? NULL : why->text);
}

static const struct net_link_owner outlet_owner = {
    .on_connected = on_connected,
    .on_frame = on_outlet_frame,
    .on_writable = on_outlet_writable,
    .on_closed = on_outlet_closed,
};

/* Connects to the current address, or to the next one for which that can begin. Backs off if none is left. */
static void outlet_try(struct net_outlet *outlet)
{
    struct net *net = outlet->peer->net;
    struct why why = {0};
    outlet->state = NET_OUTLET_CONNECTING;
    for (; outlet->address_at < outlet->addresses.count || outlet_add_caller(outlet); outlet->address_at++) {
        const struct net_address *address = &outlet->addresses.items[outlet->address_at];
        if (net_link_connect(net, &outlet_owner, address, &outlet->link, &why) == OK) {
            outlet->link->outlet = outlet;
            outlet->link->peer = outlet->peer;
            outlet->link->lane = outlet->lane;
            return;
        }
    }

    outlet_back_off(outlet, why.text);
}

/* Drops the connection and starts again at once, without waiting for an error. Used when the peer has restarted or
 * moved. */
static void outlet_restart(struct net_outlet *outlet)
{
    net_address_cancel(outlet->lookup);
    outlet->lookup = NULL;
    net_link_free(outlet->link);
    outlet->link = NULL;
    net_timer_clear(&outlet->timer);
    net_sendq_clear(&outlet->sendq);

    outlet->state = NET_OUTLET_OFF;
    outlet->backoff_ms = NET_BACKOFF_MIN_MS;
    if (outlet->lane == HELLO_LANE_MAIN)
        outlet_start(outlet);
}

static void outlet_init(struct net_outlet *outlet, struct net_peer *peer, enum hello_lane lane)
{
    *outlet = (struct net_outlet){.peer = peer, .lane = lane, .backoff_ms = NET_BACKOFF_MIN_MS};
    size_t bulk_max = lane == HELLO_LANE_MAIN ? peer->net->bulk_max_bytes : NET_INSTALL_MAX_BYTES;
    net_sendq_init(&outlet->sendq, NET_URGENT_MAX_BYTES, peer->is_newer ? NET_NEWER_MAX_BYTES : bulk_max);
    net_timer_init(&outlet->timer, peer->net->loop, on_backoff_over, outlet);
}

static void outlet_done(struct net_outlet *outlet)
{
    net_timer_done(&outlet->timer);
    net_address_cancel(outlet->lookup);
    net_link_free(outlet->link);
    net_sendq_done(&outlet->sendq);
}

/* ---- peers ---------------------------------------------------------------------------------------- */

/* Takes the start counter and its nonce from the member. */
static void take_boot(struct net_peer *peer, const struct net_member *member)
{
    COUNT_SET(peer->boot, member->boot);
    peer->has_nonce = member->has_nonce;
    memcpy(peer->nonce, member->nonce, sizeof(peer->nonce));
}

struct net_peer *net_peer_new(struct net *net, const struct net_member *member, bool is_newer)
{
    struct net_peer *peer = alloc_zero(sizeof(*peer));
    peer->is_newer = is_newer;
    peer->net = net;
    peer->id = member->id;
    peer->info.id = member->id;
    memcpy(peer->name, member->name, NAME_SIZE);
    peer->is_leaving = member->is_leaving;
    (void)snprintf(peer->address, sizeof(peer->address), "%s", member->address);

    COUNT_SET(peer->incarnation, member->incarnation);
    take_boot(peer, member);

    for (int i = 0; i < NET_OUTLETS; i++)
        outlet_init(&peer->outlets[i], peer, (enum hello_lane)(i + 1));
    return peer;
}

void net_peer_free(struct net_peer *peer)
{
    for (unsigned i = 0; i < NET_OUTLETS; i++) {
        outlet_done(&peer->outlets[i]);
        net_link_free(peer->in[i]);
    }
    free(peer);
}

void net_peer_update(struct net_peer *peer, const struct net_member *member)
{
    uint64_t known = COUNT_OF(peer->incarnation);
    peer->is_leaving = member->is_leaving;

    /* Take over what the member table knows about the peer's data directory. */
    if (member->incarnation != 0 && member->incarnation != known) {
        if (known != 0) /* the stored start counter and the open connections belong to the old data directory */
            net_peer_reset(peer);
        COUNT_SET(peer->incarnation, member->incarnation);
    }
    if (member->boot > COUNT_OF(peer->boot))
        take_boot(peer, member);

    if (strcmp(peer->address, member->address) == 0)
        return;

    mutex_lock(&peer->net->lock);
    (void)snprintf(peer->address, sizeof(peer->address), "%s", member->address);
    peer->known.count = 0;
    mutex_unlock(&peer->net->lock);
    for (unsigned i = 0; i < NET_OUTLETS; i++)
        outlet_restart(&peer->outlets[i]);
    peer_refresh(peer, false);
}

void net_peer_start(struct net_peer *peer)
{
    struct net_outlet *outlet = net_peer_outlet(peer, HELLO_LANE_MAIN);
    outlet->state = NET_OUTLET_BACKOFF;
    net_timer_set(&outlet->timer, 0);
}

void net_peer_reset(struct net_peer *peer)
{
    COUNT_SET(peer->incarnation, 0);
    COUNT_SET(peer->boot, 0);
    peer->has_nonce = false;

    for (unsigned i = 0; i < NET_OUTLETS; i++) {
        net_link_free(peer->in[i]);
        peer->in[i] = NULL;
        outlet_restart(&peer->outlets[i]);
    }

    peer_refresh(peer, false);
}

struct net_outlet *net_peer_outlet(struct net_peer *peer, uint8_t lane)
{
    assert(lane >= HELLO_LANE_MAIN && lane < HELLO_LANES);
    return &peer->outlets[lane - 1];
}

static void peer_refresh(struct net_peer *peer, bool is_gone)
{
    struct net *net = peer->net;
    bool can_send = net_peer_outlet(peer, HELLO_LANE_MAIN)->state == NET_OUTLET_OPEN;
    bool can_receive = peer->in[HELLO_LANE_MAIN - 1] != NULL;
    atomic_store(&peer->status_can_send, can_send);
    atomic_store(&peer->status_can_receive, can_receive);

    bool is_up = can_send && can_receive && !peer->is_newer;
    if (is_up == peer->is_up)
        return;

    peer->is_up = is_up;
    atomic_store(&peer->status_up, is_up);
    if (is_up) {
        struct net_peer_info info = peer->info;
        net->events.on_peer_up(&info, net->events.arg);
    } else {
        net->events.on_peer_down(peer->id, is_gone, net->events.arg);
    }
}

/* Copies a string from a HELLO. A string that does not fit becomes empty. */
static void learn_text(char *to, size_t size, struct bytes from)
{
    size_t len = from.len < size ? from.len : 0;
    if (len > 0)
        memcpy(to, from.data, len);
    to[len] = '\0';
}

static void peer_learn(struct net_peer *peer, const struct hello *hello, uint16_t version)
{
    struct net *net = peer->net;
    COUNT_SET(peer->incarnation, hello->incarnation);
    COUNT_SET(peer->boot, hello->boot);
    memcpy(peer->nonce, hello->nonce, sizeof(peer->nonce));
    peer->has_nonce = true;

    mutex_lock(&net->lock);
    peer->info.incarnation = hello->incarnation;
    peer->info.boot = hello->boot;
    peer->info.feature_level = hello->feature_level;
    peer->info.version = version;
    peer->info.is_blank = cluster_identity_is_none(&hello->identity);
    learn_text(peer->info.peer_address, sizeof(peer->info.peer_address), hello->peer_address);
    learn_text(peer->info.http_address, sizeof(peer->info.http_address), hello->http_address);
    learn_text(peer->info.software, sizeof(peer->info.software), hello->software);
    learn_text(peer->info.zone, sizeof(peer->info.zone), hello->zone);
    mutex_unlock(&net->lock);
}

/* ---- connections from the peer -------------------------------------------------------------------- */

void net_peer_take_in(struct net_peer *peer, struct net_link *link, const struct hello *hello, uint16_t version)
{
    bool is_restarted = COUNT_OF(peer->boot) != hello->boot;

    /* A new link replaces the old one, which the peer has given up. */
    enum hello_lane lane = hello->lane;
    struct net_link *before = peer->in[lane - 1];
    peer->in[lane - 1] = NULL;
    net_link_free(before);
    peer_learn(peer, hello, version);

    struct hello_reply reply = {.err = OK, .version = version};
    net_greet_fill(peer->net, peer, lane, &reply.hello);
    struct buf buf = BUF_INIT;
    hello_encode_reply(&buf, &reply);
    net_link_write(link, buf_bytes(&buf));
    buf_done(&buf);

    link->peer = peer;
    link->lane = lane;
    net_link_open(link); /* hello is invalid from here on */

    /* A link to an earlier process of the peer is dead, even if no error has shown that yet. And since the peer is
     * evidently running, the main outlet need not wait for its back-off. */
    for (unsigned i = 0; i < NET_OUTLETS; i++) {
        struct net_outlet *outlet = &peer->outlets[i];
        if (outlet->state == NET_OUTLET_OPEN && outlet->boot != COUNT_OF(peer->boot))
            outlet_restart(outlet);
    }
    net_outlet_hurry(net_peer_outlet(peer, HELLO_LANE_MAIN));

    /* in[] is still NULL for this lane. So if the peer was up, the owner sees it go down, and then come up again. */
    if (lane == HELLO_LANE_MAIN)
        peer_refresh(peer, is_restarted);
    peer->in[lane - 1] = link;
    peer_refresh(peer, false);
}

void net_peer_lose_in(struct net_peer *peer, struct net_link *link, enum net_close cause, const struct why *why)
{
    assert(peer->in[link->lane - 1] == link);
    peer->in[link->lane - 1] = NULL;
    if (cause == NET_CLOSE_GARBAGE)
        COUNT(peer->garbage, 1);

    /* The peer closes an idle install link itself, so that is not logged. */
    uint64_t suppressed = 0;
    bool is_idle_end = link->lane == HELLO_LANE_INSTALL && cause == NET_CLOSE_GONE;
    /* Warn at most once per second; log the other losses at debug level. */
    enum log_level level = log_gate_pass(&peer->lost_gate, 1000, &suppressed) ? LOG_LEVEL_WARN : LOG_LEVEL_DEBUG;
    if (!is_idle_end && log_is_on(level, "net")) {
        log_write(level, "net", suppressed, "lost the link from a peer",
                  " peer=%" PRIu64 " address=%s lane=%s detail=%s", peer->id, link->remote, lane_name(link->lane),
                  LOG_QUOTED(why->text));
    }

    peer_refresh(peer, cause == NET_CLOSE_GONE);
}

/* Decodes a frame of Raft packets, and passes them to the owner. */
static enum err receive_packets(struct net_peer *peer, struct net_link *link, const struct frame *frame,
                                struct why *why)
{
    struct net *net = peer->net;
    struct packet_in in;
    enum err err = packet_in_decode(frame->body, &in, why);
    if (err != OK)
        return err;

    /* A peer may send only its own packets, and only to this node. Check all before the first one is delivered. */
    for (uint32_t i = 0; i < in.packets_count && err == OK; i++) {
        if (in.packets[i].from != peer->id || in.packets[i].to != net->self) {
            err = why_set(why, ERR_BAD_FORMAT, "a packet from node %" PRIu64 " to %" PRIu64, in.packets[i].from,
                          in.packets[i].to);
        }
    }

    if (err != OK && cluster_identity_is_none(&net->identity)) {
        err = OK; /* this node does not know the ids yet, and has no use for packets */
    } else if (err == OK) {
        COUNT(peer->received_packets, in.packets_count);
        /* A callback may remove the peer: then the link is closed, and peer is invalid. */
        for (uint32_t i = 0; i < in.packets_count && !link->is_closed; i++)
            net->events.on_packet(&in.packets[i], net->events.arg);
    }

    packet_in_done(&in);
    return err;
}

enum err net_peer_receive(struct net_peer *peer, struct net_link *link, const struct frame *frame, struct why *why)
{
    if (peer->is_newer && frame->kind != FRAME_REQUEST) /* only a request can bring the member table */
        return OK;

    switch (frame->kind) {
    case FRAME_PACKETS:
    case FRAME_HEARTBEATS:
        return receive_packets(peer, link, frame, why);
    case FRAME_REQUEST:
    case FRAME_RESPONSE:
    case FRAME_INSTALL:
    case FRAME_DIGESTS:
    case FRAME_CLOCK:
    case FRAME_NOTIFICATION:
        return peer->net->events.on_frame(peer->id, frame->kind, frame->body, why, peer->net->events.arg);
    default:
        return why_set(why, ERR_BAD_FORMAT, "a frame of kind %u after the handshake", frame->kind);
    }
}
