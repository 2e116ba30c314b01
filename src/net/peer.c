/* SPDX-License-Identifier: Apache-2.0 */
/* Manages the connections with one peer.
 *
 * A peer has an outlet for each lane: MAIN is always connected, and INSTALL only while there are frames to send.
 * peer->inbound has the links that the peer made to this node. States of an outlet:
 *
 *     BACKOFF -> RESOLVING (the host name) -> CONNECTING (tries each address) -> OPEN -> BACKOFF
 *
 * The back-off delay is random and doubles up to NET_BACKOFF_MAX_MS. The delay is reset when a connection has been open
 * for NET_STEADY_MS. A HELLO from the peer cuts a running delay short. An INSTALL outlet with nothing to send is OFF.
 * The host name is resolved each time, because a restarted container may have another address. If the lookup fails, the
 * previous addresses are tried. If no address answers, the remote IP of the peer's inbound link is tried. When a
 * connection breaks, its send queue is cleared.
 *
 * A peer is up while the MAIN links in both directions are open, unless it is a newer peer. on_peer_up and on_peer_down
 * must not remove the peer (see net_set_members). */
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
static void outlet_try_addresses(struct net_outlet *outlet);
static void update_up_state(struct net_peer *peer, bool is_gone);
static void record_hello(struct net_peer *peer, const struct hello *hello, uint16_t version);

static node_id peer_id_of(const struct net_outlet *outlet)
{
    return outlet->peer->id;
}

static const char *lane_name(enum hello_lane lane)
{
    return lane == HELLO_LANE_INSTALL ? "install" : "main";
}

/* ---- outlets: back-off ---------------------------------------------------------------------------- */

/* Returns whether the outlet should be connected: the MAIN outlet always, the INSTALL outlet only while it has
 * frames to send. */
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

    bool has_failed_repeatedly = outlet->backoff_ms >= WARN_FROM_MS;

    /* The delay is random, so that nodes do not retry in step. */
    struct rng rng = rng_of(net->rng_state);
    uint64_t after_ms = rng_between(&rng, outlet->backoff_ms / 2, outlet->backoff_ms);
    net->rng_state = rng.state;
    outlet->backoff_ms *= 2;
    if (outlet->backoff_ms > NET_BACKOFF_MAX_MS)
        outlet->backoff_ms = NET_BACKOFF_MAX_MS;
    net_timer_set(&outlet->timer, after_ms);

    if (detail != NULL && has_failed_repeatedly && now_ms >= outlet->next_warning_ms) {
        outlet->next_warning_ms = now_ms + NET_WARN_MS;
        log_warn("net", "cannot reach a peer, retrying", "peer=%" PRIu64 " address=%s lane=%s detail=%s",
                 peer_id_of(outlet), LOG_QUOTED(outlet->peer->address), lane_name(outlet->lane), LOG_QUOTED(detail));
    }
}

/* Called by the outlet's timer when the back-off delay has passed. Connects again, unless the outlet is not needed. */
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

void net_outlet_connect_now(struct net_outlet *outlet)
{
    if (outlet->state == NET_OUTLET_BACKOFF && !outlet->is_refused)
        net_timer_set(&outlet->timer, 0);
    else if (outlet->state == NET_OUTLET_OFF)
        outlet_start(outlet);
}

/* ---- outlets: connecting -------------------------------------------------------------------------- */

/* Adds the remote IP of the peer's inbound link to the addresses to try, and returns whether it did.
 *
 * After the peer's container restarts, DNS may return its old address for a while. The peer can still connect to this
 * node, and so shows its new address. A blank peer gets no such fallback: it is trusted only if it answers at its
 * configured address. */
static bool outlet_add_inbound_address(struct net_outlet *outlet)
{
    const struct net_peer *peer = outlet->peer;
    const struct net_link *in = peer->inbound[index_of_lane(HELLO_LANE_MAIN)];
    struct net_addresses *list = &outlet->addresses;
    struct net_address address;

    if (in == NULL || peer->info.is_blank || list->count == NET_ADDRESSES_MAX)
        return false;
    if (!net_address_of_inbound(in->remote, peer->address, &address))
        return false;

    /* Do not try an address twice. */
    for (unsigned i = 0; i < list->count; i++)
        if (list->items[i].len == address.len && memcmp(&list->items[i].raw, &address.raw, address.len) == 0)
            return false;
    list->items[list->count++] = address;
    return true;
}

/* Returns whether there is an address to try after the current one. If the list has none, tries to append the address
 * that the peer connects from. Does not advance address_index. */
static bool outlet_ensure_next_address(struct net_outlet *outlet)
{
    return outlet->address_index + 1 < outlet->addresses.count || outlet_add_inbound_address(outlet);
}

/* Called when the lookup of the peer's host name has ended. Chooses the addresses to try, and begins to connect. If the
 * lookup has failed, `found` is NULL and `why` has the reason. */
static void on_addresses(const struct net_addresses *found, const struct why *why, void *arg)
{
    struct net_outlet *outlet = arg;
    outlet->lookup = NULL;

    /* After a failed lookup, the addresses of the last successful one (peer->last_resolved) are used. If there are
     * none, the last resort is the IP address from which the peer has connected to this node, if it has. */
    if (found == NULL && outlet->peer->last_resolved.count == 0) {
        outlet->addresses.count = 0; /* outlet_start has already set address_index to 0 */
        if (outlet_add_inbound_address(outlet))
            outlet_try_addresses(outlet);
        else
            outlet_back_off(outlet, why->text);
        return;
    }

    if (found != NULL) {
        outlet->peer->last_resolved = *found;
    } else {
        log_every(NET_WARN_MS, LOG_LEVEL_WARN, "net", "cannot resolve the name of a peer, trying its last addresses",
                  "peer=%" PRIu64 " detail=%s", peer_id_of(outlet), LOG_QUOTED(why->text));
    }

    outlet->addresses = outlet->peer->last_resolved;
    outlet->address_index = 0;
    outlet_try_addresses(outlet);
}

/* Begins an attempt to connect: resolves the peer's address, and then tries the results. */
static void outlet_start(struct net_outlet *outlet)
{
    struct net_peer *peer = outlet->peer;
    enum err err = OK;
    struct why why = {0};
    outlet->is_refused = false;
    outlet->address_index = 0;
    outlet->state = NET_OUTLET_RESOLVING;

    outlet->lookup =
        net_address_resolve(peer->net->loop, peer->address, on_addresses, outlet, &outlet->addresses, &err, &why);
    if (outlet->lookup != NULL)
        return;
    if (err != OK) {
        outlet_back_off(outlet, why.text);
        return;
    }
    outlet_try_addresses(outlet);
}

/* Begins the handshake when the outlet's link is connected: sends this node's HELLO. */
static void on_outlet_connected(struct net_link *link)
{
    struct net_outlet *outlet = link->outlet;
    struct hello hello;
    net_fill_hello(link->net, outlet->peer, outlet->lane, &hello);
    struct buf buf = BUF_INIT;
    hello_encode(&buf, &hello);
    net_link_write(link, buf_bytes(&buf));
    buf_done(&buf);
}

/* Refuses a peer whose reply to this node's HELLO has failed the checks. Logs and reports the reason, sends it to
 * the peer, and ends the link. The next attempt waits for the longest back-off. */
static void outlet_send_refusal(struct net_outlet *outlet, enum err err, const struct why *why)
{
    struct net_link *link = outlet->link;
    log_every(NET_LOG_EVERY_MS, LOG_LEVEL_ERROR, "net", "refusing a peer that this node connected to",
              "peer=%" PRIu64 " address=%s error=%s detail=%s", peer_id_of(outlet), link->remote, err_slug(err),
              LOG_QUOTED(why->text));

    outlet->is_refused = true;
    outlet->backoff_ms = NET_BACKOFF_MAX_MS;
    net_report_refused(link->net, outlet->peer->id, /* is_by_peer */ false, err, why->text);

    struct hello_reply reply = {.err = err, .text = bytes_of_string(why->text)};
    net_fill_hello(link->net, outlet->peer, outlet->lane, &reply.hello);
    struct buf buf = BUF_INIT;
    hello_encode_reply(&buf, &reply);
    net_link_write_last(link, buf_bytes(&buf));
    buf_done(&buf);
}

/* Returns whether the sender of the HELLO belongs to this node's cluster. A cluster has a configured name and a random
 * identity. A blank node knows only the name, so it takes any cluster of that name for its own. */
static bool is_from_own_cluster(const struct net *net, const struct hello *hello)
{
    const struct cluster_identity *own = &net->identity, *theirs = &hello->identity;
    bool has_same_name = bytes_is_equal(hello->cluster_id, bytes_of_string(net->cluster_id));
    bool is_only_self_blank = cluster_identity_is_none(own) && !cluster_identity_is_none(theirs);
    return has_same_name && (cluster_identity_is_same(own, theirs) || is_only_self_blank);
}

/* This node has connected to a peer's address, and the node there has refused its HELLO. Logs the reason, tells
 * src/node, and closes the link. on_outlet_closed then arranges the next attempt. */
static void outlet_handle_refusal(struct net_outlet *outlet, const struct hello_reply *reply)
{
    struct net_link *link = outlet->link;
    struct why why;
    (void)why_set(&why, reply->err, "%.*s", (int)reply->text.len, (const char *)reply->text.data);
    COUNT(link->net->refused_by_peers, 1);
    log_every(NET_LOG_EVERY_MS, LOG_LEVEL_ERROR, "net", "a peer refuses this node",
              "peer=%" PRIu64 " address=%s error=%s detail=%s", peer_id_of(outlet), link->remote, err_slug(reply->err),
              LOG_QUOTED(why.text));

    /* If a node with another name has answered, the address may be outdated, so on_outlet_closed should try the peer's
     * next address. If the peer itself has refused, or no address is left, is_refused makes on_outlet_closed back off
     * instead. Use the longest delay, because a quick retry would only be refused again. */
    bool has_expected_name = strcmp(reply->hello.name, outlet->peer->name) == 0;
    outlet->is_refused = has_expected_name || !outlet_ensure_next_address(outlet);
    outlet->backoff_ms = NET_BACKOFF_MAX_MS;

    /* src/node acts on a refusal that is reported with is_by_peer, even on "you were removed from the cluster". A node
     * of another cluster must not have that power, so its refusal is reported without the flag. */
    bool is_by_peer = is_from_own_cluster(link->net, &reply->hello);
    net_report_refused(link->net, outlet->peer->id, is_by_peer, reply->err, why.text);

    const struct net_events *events = &link->net->events;
    if (events->on_relative != NULL && net_greet_is_relative(link, &reply->hello))
        events->on_relative(outlet->peer->id, &reply->hello.identity, reply->hello.standing, events->arg);
    net_link_close(link, NET_CLOSE_REFUSED, &why);
}

/* Opens the outlet after a successful handshake. */
static void outlet_open(struct net_outlet *outlet, const struct hello_reply *reply)
{
    struct net_peer *peer = outlet->peer;
    record_hello(peer, &reply->hello, reply->version);
    outlet->peer_boot_at_open = reply->hello.boot;
    net_link_open(outlet->link);

    outlet->state = NET_OUTLET_OPEN;
    outlet->opened_ms = outlet->used_ms = clock_mono_ms();
    outlet->next_warning_ms = 0; /* a warning about an earlier outage must not suppress the next one */
    COUNT(peer->connects, 1);
    log_info("net", "connected to a peer", "peer=%" PRIu64 " address=%s lane=%s", peer_id_of(outlet),
             outlet->link->remote, lane_name(outlet->lane));

    /* Send the frames that were queued while connecting. Only an INSTALL outlet can have any. */
    net_sendq_seal(&outlet->sendq);
    net_link_pump(outlet->link, &outlet->sendq);
    update_up_state(peer, /* is_gone */ false);
}

/* Handles a frame on an outgoing link. The only valid frame here is the reply to this node's HELLO. If both nodes
 * accept each other, the outlet opens. Returns an error only for an invalid frame. If one node refuses the other, the
 * result is OK, because outlet_handle_refusal or outlet_send_refusal takes care of ending the link. */
static enum err on_outlet_frame(struct net_link *link, const struct frame *frame, struct why *why)
{
    struct net_outlet *outlet = link->outlet;
    if (link->state != NET_LINK_GREETING || frame->kind != FRAME_HELLO_REPLY)
        return why_set(why, ERR_BAD_FORMAT, "an unexpected frame of kind %u from the accepting side", frame->kind);

    /* Another account can listen at the port of a peer that is down. Even its refusal must have no effect. */
    enum err err = net_link_check_account(link, why);
    if (err != OK) {
        net_link_close(link, err == ERR_CLOSED ? NET_CLOSE_GONE : NET_CLOSE_REFUSED, why);
        return OK;
    }

    struct hello_reply reply;
    err = hello_decode_reply(frame->body, &reply, why);
    if (err != OK)
        return err;

    if (reply.err != OK) {
        outlet_handle_refusal(outlet, &reply);
        return OK;
    }
    if (reply.version != hello_common_version(&reply.hello)) {
        return why_set(why, ERR_BAD_FORMAT, "the peer chose protocol version %u, which is not the highest common one",
                       reply.version);
    }

    /* The peer has accepted this node. Check the peer by the same rules. */
    struct net_peer *unused_sender = NULL;
    struct why refusal = {0};
    err = net_greet_check(link, &reply.hello, /* expected */ outlet->peer, &unused_sender, &refusal);
    if (err != OK) {
        outlet_send_refusal(outlet, err, &refusal);
        return OK;
    }

    outlet_open(outlet, &reply);
    return OK;
}

static void on_outlet_writable(struct net_link *link)
{
    net_link_pump(link, &link->outlet->sendq);
}

/* Called when the outlet's link has closed or failed to connect. Goes on to the next address, or schedules a new
 * attempt. */
static void on_outlet_closed(struct net_link *link, enum net_close cause, const struct why *why)
{
    struct net_outlet *outlet = link->outlet;
    struct net_peer *peer = outlet->peer;
    outlet->link = NULL;
    if (cause == NET_CLOSE_GARBAGE)
        COUNT(peer->garbage, 1);

    /* An open link has broken, so reconnect after a delay. Go back to the shortest delay only if the link was open for
     * NET_STEADY_MS. Otherwise a peer that keeps closing links would be flooded with new ones. */
    if (outlet->state == NET_OUTLET_OPEN) {
        log_warn("net", "lost the link to a peer", "peer=%" PRIu64 " address=%s lane=%s detail=%s", peer_id_of(outlet),
                 link->remote, lane_name(outlet->lane), LOG_QUOTED(why->text));
        if (clock_mono_ms() >= outlet->opened_ms + NET_STEADY_MS)
            outlet->backoff_ms = NET_BACKOFF_MIN_MS;
        outlet_back_off(outlet, /* detail */ NULL);
        update_up_state(peer, /* is_gone */ cause == NET_CLOSE_GONE);
        return;
    }

    /* The link never opened. Try the peer's next address, unless the handshake was refused. */
    if (!outlet->is_refused && outlet_ensure_next_address(outlet)) {
        outlet->address_index++;
        outlet_try_addresses(outlet);
        return;
    }

    /* Start over after a delay. A refusal has been logged already, so it needs no text. */
    outlet_back_off(outlet, outlet->is_refused ? NULL : why->text);
}

static const struct net_link_owner outlet_callbacks = {
    .on_connected = on_outlet_connected,
    .on_frame = on_outlet_frame,
    .on_writable = on_outlet_writable,
    .on_closed = on_outlet_closed,
};

/* Starts to connect to the peer, trying outlet->addresses from address_index on. Returns as soon as one attempt is
 * under way; if that fails later, on_outlet_closed continues. If all fail at once, backs off. */
static void outlet_try_addresses(struct net_outlet *outlet)
{
    struct net *net = outlet->peer->net;
    struct why why = {0};
    outlet->state = NET_OUTLET_CONNECTING;

    for (; outlet->address_index < outlet->addresses.count || outlet_add_inbound_address(outlet);
         outlet->address_index++) {
        const struct net_address *address = &outlet->addresses.items[outlet->address_index];
        if (net_link_connect(net, &outlet_callbacks, address, &outlet->link, &why) == OK) {
            outlet->link->outlet = outlet;
            outlet->link->peer = outlet->peer;
            outlet->link->lane = outlet->lane;
            return;
        }
    }

    outlet_back_off(outlet, why.text);
}

/* Closes the outlet's link, or cancels its attempt to connect, and discards its send queue. A MAIN outlet reconnects at
 * once, and an INSTALL outlet when it next has frames to send. Used when the link is obsolete, for example because the
 * peer has restarted or moved. The caller must then call update_up_state. */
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

    /* A newer peer is not a member yet, so it gets only a small bulk queue. */
    size_t bulk_max = lane == HELLO_LANE_MAIN ? peer->net->bulk_max_bytes : NET_INSTALL_MAX_BYTES;
    net_sendq_init(&outlet->sendq, NET_URGENT_MAX_BYTES, peer->is_newer ? NET_NEWER_MAX_BYTES : bulk_max);
    net_timer_init(&outlet->timer, peer->net->loop, on_backoff_over, outlet);
}

/* Closes the outlet's link without callbacks, and frees what the outlet owns. */
static void outlet_done(struct net_outlet *outlet)
{
    net_timer_done(&outlet->timer);
    net_address_cancel(outlet->lookup);
    net_link_free(outlet->link);
    net_sendq_done(&outlet->sendq);
}

/* ---- peers ---------------------------------------------------------------------------------------- */

/* Sets the peer's last known start to the one that the member table has: the start counter and the nonce of that
 * start. */
static void copy_boot_and_nonce(struct net_peer *peer, const struct net_member *member)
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
    copy_boot_and_nonce(peer, member);

    for (int i = 0; i < NET_OUTLETS; i++)
        outlet_init(&peer->outlets[i], peer, (enum hello_lane)(HELLO_LANE_MAIN + i));
    return peer;
}

void net_peer_free(struct net_peer *peer)
{
    for (unsigned i = 0; i < NET_OUTLETS; i++) {
        outlet_done(&peer->outlets[i]);
        net_link_free(peer->inbound[i]);
    }
    free(peer);
}

void net_peer_update(struct net_peer *peer, const struct net_member *member)
{
    uint64_t known_incarnation = COUNT_GET(peer->incarnation);
    peer->is_leaving = member->is_leaving;

    /* The table decides which data directory (incarnation) the peer must have. 0 means unknown. */
    if (member->incarnation != 0 && member->incarnation != known_incarnation) {
        /* This node has known the peer with another directory. Forget its start counter, and close its links. */
        if (known_incarnation != 0)
            net_peer_reset(peer);
        COUNT_SET(peer->incarnation, member->incarnation);
    }

    /* A handshake may already have shown a later start of the peer than the table has. Never go back. */
    if (member->boot > COUNT_GET(peer->boot))
        copy_boot_and_nonce(peer, member);

    if (strcmp(peer->address, member->address) == 0)
        return;

    /* The peer has moved. Discard the results of lookups of its old address, and connect to the new one. */
    mutex_lock(&peer->net->lock);
    (void)snprintf(peer->address, sizeof(peer->address), "%s", member->address);
    peer->last_resolved.count = 0;
    mutex_unlock(&peer->net->lock);
    for (unsigned i = 0; i < NET_OUTLETS; i++)
        outlet_restart(&peer->outlets[i]);
    update_up_state(peer, /* is_gone */ false);
}

void net_peer_start(struct net_peer *peer)
{
    /* A back-off of 0 ms makes the loop begin the first attempt (on_backoff_over). */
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
        net_link_free(peer->inbound[i]);
        peer->inbound[i] = NULL;
        outlet_restart(&peer->outlets[i]);
    }

    update_up_state(peer, /* is_gone */ false);
}

struct net_outlet *net_peer_outlet(struct net_peer *peer, enum hello_lane lane)
{
    assert(lane >= HELLO_LANE_MAIN && lane < HELLO_LANES);
    return &peer->outlets[index_of_lane(lane)];
}

/* Works out from the MAIN links whether the peer is up, publishes that for net_get_status, and calls on_peer_up or
 * on_peer_down if it has changed. is_gone is for on_peer_down: the peer's process has probably ended. */
static void update_up_state(struct net_peer *peer, bool is_gone)
{
    struct net *net = peer->net;
    bool can_send = net_peer_outlet(peer, HELLO_LANE_MAIN)->state == NET_OUTLET_OPEN;
    bool can_receive = peer->inbound[index_of_lane(HELLO_LANE_MAIN)] != NULL;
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
static void copy_text_or_clear(char *to, size_t size, struct bytes from)
{
    size_t len = from.len < size ? from.len : 0;
    if (len > 0)
        memcpy(to, from.data, len);
    to[len] = '\0';
}

/* Records in memory what the peer has said about itself in an accepted HELLO, and the protocol version in use. */
static void record_hello(struct net_peer *peer, const struct hello *hello, uint16_t version)
{
    struct net *net = peer->net;
    /* Later handshakes are checked against these values, to detect a replaced or outdated data directory. */
    COUNT_SET(peer->incarnation, hello->incarnation);
    COUNT_SET(peer->boot, hello->boot);
    memcpy(peer->nonce, hello->nonce, sizeof(peer->nonce));
    peer->has_nonce = true;

    /* Other threads read peer->info too, hence the lock. */
    mutex_lock(&net->lock);
    peer->info.incarnation = hello->incarnation;
    peer->info.boot = hello->boot;
    peer->info.feature_level = hello->feature_level;
    peer->info.version = version;
    peer->info.is_blank = cluster_identity_is_none(&hello->identity);
    peer->info.part = hello->part;
    copy_text_or_clear(peer->info.peer_address, sizeof(peer->info.peer_address), hello->peer_address);
    copy_text_or_clear(peer->info.http_address, sizeof(peer->info.http_address), hello->http_address);
    copy_text_or_clear(peer->info.software, sizeof(peer->info.software), hello->software);
    copy_text_or_clear(peer->info.zone, sizeof(peer->info.zone), hello->zone);
    mutex_unlock(&net->lock);
}

/* ---- connections from the peer -------------------------------------------------------------------- */

void net_peer_attach_inbound(struct net_peer *peer, struct net_link *link, const struct hello *hello, uint16_t version)
{
    /* A changed start counter means that the peer's previous process is gone. Compare now, because record_hello
     * overwrites peer->boot. */
    bool is_restarted = COUNT_GET(peer->boot) != hello->boot;

    /* A new link replaces the old one, which the peer has given up. */
    enum hello_lane lane = hello->lane;
    struct net_link *old_link = peer->inbound[index_of_lane(lane)];
    peer->inbound[index_of_lane(lane)] = NULL;
    net_link_free(old_link);
    record_hello(peer, hello, version);

    struct hello_reply reply = {.err = OK, .version = version};
    net_fill_hello(peer->net, peer, lane, &reply.hello);
    struct buf buf = BUF_INIT;
    hello_encode_reply(&buf, &reply);
    net_link_write(link, buf_bytes(&buf));
    buf_done(&buf);

    link->peer = peer;
    link->lane = lane;
    net_link_open(link);

    /* Now check this node's own links to the peer. One that was opened before the peer's latest start is dead, even if
     * no error has shown it yet. */
    for (unsigned i = 0; i < NET_OUTLETS; i++) {
        struct net_outlet *outlet = &peer->outlets[i];
        if (outlet->state == NET_OUTLET_OPEN && outlet->peer_boot_at_open != COUNT_GET(peer->boot))
            outlet_restart(outlet);
    }

    /* The peer is evidently running. If this node is waiting to reconnect to it, stop waiting. */
    net_outlet_connect_now(net_peer_outlet(peer, HELLO_LANE_MAIN));

    /* Frames may have been lost with an old MAIN link. src/node learns of that by seeing the peer go down and come up.
     * So update the state twice: first without the new link, which reports "down" if the peer was up, then with it. */
    if (lane == HELLO_LANE_MAIN)
        update_up_state(peer, /* is_gone */ is_restarted);
    peer->inbound[index_of_lane(lane)] = link;
    update_up_state(peer, /* is_gone */ false);
}

void net_peer_detach_inbound(struct net_peer *peer, struct net_link *link, enum net_close cause, const struct why *why)
{
    assert(peer->inbound[index_of_lane(link->lane)] == link);
    peer->inbound[index_of_lane(link->lane)] = NULL;
    if (cause == NET_CLOSE_GARBAGE)
        COUNT(peer->garbage, 1);

    /* The peer closes an idle install link itself, so that is not logged. */
    bool is_idle_end = link->lane == HELLO_LANE_INSTALL && cause == NET_CLOSE_GONE;

    uint64_t skipped_warnings = 0;
    enum log_level level = log_gate_pass(&peer->lost_link_log_gate, NET_LOG_EVERY_MS, &skipped_warnings)
                               ? LOG_LEVEL_WARN
                               : LOG_LEVEL_DEBUG;
    if (!is_idle_end && log_is_on(level, "net")) {
        log_write(level, "net", skipped_warnings, "lost the link from a peer",
                  " peer=%" PRIu64 " address=%s lane=%s detail=%s", peer->id, link->remote, lane_name(link->lane),
                  LOG_QUOTED(why->text));
    }

    update_up_state(peer, /* is_gone */ cause == NET_CLOSE_GONE);
}

/* Checks that all packets name the peer as their sender, and this node as their receiver. */
static enum err check_packet_ids(const struct net_peer *peer, const struct packet_in *in, struct why *why)
{
    for (uint32_t i = 0; i < in->packets_count; i++) {
        const struct raft_packet *packet = &in->packets[i];
        if (packet->from != peer->id || packet->to != peer->net->self)
            return why_set(why, ERR_BAD_FORMAT, "a packet from node %" PRIu64 " to %" PRIu64, packet->from, packet->to);
    }
    return OK;
}

/* Decodes a frame of Raft packets, and passes them to on_packet. Passes on none of them if one has a wrong sender or
 * receiver. An error makes the caller close the link. */
static enum err receive_packets(struct net_peer *peer, struct net_link *link, const struct frame *frame,
                                struct why *why)
{
    struct net *net = peer->net;
    struct packet_in in;
    enum err err = packet_in_decode(frame->body, &in, why);
    if (err != OK)
        return err;

    err = check_packet_ids(peer, &in, why);
    if (err == OK) {
        COUNT(peer->received_packets, in.packets_count);
        /* A callback may remove the peer: then the link is closed, and peer is invalid. */
        for (uint32_t i = 0; i < in.packets_count && !link->is_closed; i++)
            net->events.on_packet(&in.packets[i], net->events.arg);
    } else if (cluster_identity_is_none(&net->identity)) {
        /* A packet names the wrong sender or receiver. But this node is blank, and uses provisional ids until it gets
         * the cluster's member table, so the packet may be right. Drop the packets, and keep the link. */
        err = OK;
    }

    packet_in_done(&in);
    return err;
}

enum err net_peer_receive(struct net_peer *peer, struct net_link *link, const struct frame *frame, struct why *why)
{
    /* A newer peer is admitted only to bring its member table, which comes in a request. Ignore its other frames. */
    if (peer->is_newer && frame->kind != FRAME_REQUEST)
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
