/* SPDX-License-Identifier: Apache-2.0 */
/* The entry points of the network between the nodes of a cluster (net.h). peer.c manages the connections to each
 * node. */
#include "net/net.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/utf8.h"
#include "net/inner.h"
#include "sys/account.h"
#include "sys/clock.h"
#include "sys/random.h"
#include "wire/level.h"
#include "wire/limits.h"
#include "wire/members.h"

_Static_assert(NET_NEWER_MAX_BYTES >= MEMBERS_MAX_BYTES + 32 * 1024, "a member table, and the leaders of all slots");

void net_options_init(struct net_options *options)
{
    *options = (struct net_options){
        .cluster_id = "",
        .feature_level = WIRE_FEATURE_LEVEL,
        .listen = "",
        .peer_address = "",
        .http_address = "",
        .software = "",
        .zone = "",
    };
}

struct net_peer *net_find_peer(const struct net *net, node_id id)
{
    for (uint32_t i = 0; i < net->peers_count; i++)
        if (net->peers[i]->id == id)
            return net->peers[i];
    return NULL;
}

/* ---- start and stop ------------------------------------------------------------------------------- */

/* Checks the timeouts of all links. After the TLS files were reloaded, also closes links with a revoked certificate. */
static void check_links(struct net *net)
{
    uint64_t now_ms = clock_mono_ms();
    uint64_t elapsed_ms = now_ms - net->checked_ms;
    /* This function should run every NET_CHECK_MS. If it is far overdue, this process was suspended, and its peers only
     * seem silent: their data is still unread. So the delay, pause_ms, does not count towards any timeout. */
    uint64_t pause_ms = elapsed_ms > 3 * NET_CHECK_MS ? elapsed_ms - NET_CHECK_MS : 0;
    net->checked_ms = now_ms;

    bool has_reloaded = atomic_exchange(&net->has_reloaded, false);
    LIST_EACH (item, &net->links) {
        struct net_link *link = CONTAINER_OF(item, struct net_link, item);
        if (has_reloaded && net_link_close_if_revoked(link))
            continue;
        net_link_check(link, now_ms, pause_ms);
    }
}

/* Returns the bytes that wait to be sent, in the outlet's queue and in its link's buffer. Returns 0 without a link. */
static size_t outlet_waiting_bytes(const struct net_outlet *outlet)
{
    if (outlet->link == NULL)
        return 0;
    return net_sendq_bytes(&outlet->sendq, NET_URGENT) + net_sendq_bytes(&outlet->sendq, NET_BULK) +
           net_link_waiting_bytes(outlet->link);
}

/* Closes the peer's INSTALL link if it has been idle for NET_INSTALL_IDLE_MS. The next frame for it reconnects. */
static void close_idle_install_link(struct net_peer *peer, uint64_t now_ms)
{
    struct net_outlet *outlet = net_peer_outlet(peer, HELLO_LANE_INSTALL);
    bool is_idle = outlet_waiting_bytes(outlet) == 0 && now_ms >= outlet->used_ms + NET_INSTALL_IDLE_MS;
    if (outlet->state == NET_OUTLET_OPEN && is_idle) {
        net_link_free(outlet->link);
        outlet->link = NULL;
        outlet->state = NET_OUTLET_OFF;
    }
}

static void drop_peer(struct net *net, uint32_t at);

/* Reports the newer peers that are still connected to on_contacted, and drops the others. */
static void check_newer_peers(struct net *net)
{
    /* Go backwards, because dropping a peer moves those after it. */
    for (uint32_t at = net->peers_count; at-- > 0;) {
        struct net_peer *peer = net->peers[at];
        if (!peer->is_newer)
            continue;

        /* While a newer peer is connected, keep reminding the user of this module that the table may be outdated.
         * The peer belongs to this cluster, so its cluster identity is this node's. */
        bool is_connected = peer->inbound[index_of_lane(HELLO_LANE_MAIN)] != NULL;
        if (is_connected && net->events.on_contacted != NULL)
            net->events.on_contacted(peer->id, peer->name, &net->identity, (struct cluster_standing){0},
                                     net->events.arg);

        /* Do not drop the peer while a thread resolves its host name. That thread cannot be stopped, so a node that
         * reconnects again and again could otherwise pile up any number of threads. */
        bool is_resolving = net_peer_outlet(peer, HELLO_LANE_MAIN)->lookup != NULL;
        if (!is_connected && !is_resolving)
            drop_peer(net, at);
    }
}

/* Runs every NET_CHECK_MS: handles timeouts and pings, closes what is no longer needed, and updates each peer's
 * count of waiting bytes. */
static void on_check_timer(void *arg)
{
    struct net *net = arg;
    check_links(net); /* sets net->checked_ms to the current time */
    check_newer_peers(net);

    for (uint32_t i = 0; i < net->peers_count; i++) {
        struct net_peer *peer = net->peers[i];
        close_idle_install_link(peer, net->checked_ms);

        size_t waiting_bytes = 0;
        for (unsigned k = 0; k < NET_OUTLETS; k++)
            waiting_bytes += outlet_waiting_bytes(&peer->outlets[k]);
        COUNT_SET(peer->waiting_bytes, waiting_bytes);
    }

    net_timer_set(&net->check_timer, NET_CHECK_MS);
}

static bool is_printable(struct bytes text)
{
    return utf8_is_valid(text) && !utf8_has_control(text);
}

/* Checks the options of net_start. The texts come from the configuration, so a bad one returns an error. A bad value in
 * the other options is a bug of the caller, and fails an assertion. */
static enum err check_options(const struct net_options *options, struct why *why)
{
    assert(options->self > 0 && options->self <= WIRE_NODE_ID_MAX);
    assert(name_is_valid(bytes_of_string(options->name)));
    assert(options->slot_count > 0 && options->boot > 0);
    assert(options->events.on_packet != NULL && options->events.on_frame != NULL);
    assert(options->events.on_peer_up != NULL && options->events.on_peer_down != NULL);

    struct bytes cluster_id = bytes_of_string(options->cluster_id);
    if (cluster_id.len == 0 || cluster_id.len > WIRE_CLUSTER_ID_MAX_BYTES || !is_printable(cluster_id)) {
        return why_set(why, ERR_BAD_PARAMETER, "'cluster.name' must have 1 to %d printable bytes",
                       WIRE_CLUSTER_ID_MAX_BYTES);
    }

    const char *const texts[] = {options->peer_address, options->http_address, options->software, options->zone};
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct bytes text = bytes_of_string(texts[i]);
        if (text.len >= NET_ADDRESS_MAX_BYTES || !is_printable(text)) {
            return why_set(why, ERR_BAD_PARAMETER,
                           "addresses, version and zone must be printable and at most 255 bytes");
        }
    }
    return OK;
}

/* Copies the nonces for this node's HELLOs. net->nonce gets the nonce of this start, and net->starts the first bytes of
 * each earlier one, newest first. */
static void copy_start_nonces(struct net *net, const struct net_options *options)
{
    /* If the caller has no nonce, choose one here. */
    if (options->starts_count == 0) {
        random_fill(net->nonce, sizeof(net->nonce));
        return;
    }

    memcpy(net->nonce, options->starts, sizeof(net->nonce));
    for (uint32_t i = 1; i < options->starts_count && i <= HELLO_STARTS_MAX; i++) {
        memcpy(net->starts + net->starts_len, options->starts + (size_t)i * NET_NONCE_BYTES, HELLO_START_BYTES);
        net->starts_len += HELLO_START_BYTES;
    }
}

/* Allocates the state of the module from the options, with defaults for the limits that are 0. Opens no socket. */
static struct net *net_new(const struct net_options *options)
{
    struct net *net = alloc_zero(sizeof(*net));
    net->loop = options->loop;
    net->self = options->self;
    (void)snprintf(net->name, sizeof(net->name), "%s", options->name);
    net->incarnation = options->incarnation;
    net->boot = options->boot;
    copy_start_nonces(net, options);

    net->feature_level = options->feature_level;
    net->restored_level = options->restored_level;
    net->slot_count = options->slot_count;
    net->cluster_id = alloc_string(options->cluster_id);
    net->identity = options->identity;
    net->part = options->part;
    net->peer_address = alloc_string(options->peer_address);
    net->http_address = alloc_string(options->http_address);
    net->software = alloc_string(options->software);
    net->zone = alloc_string(options->zone);
    net->events = options->events;

    net->bulk_max_bytes = options->bulk_max_bytes != 0 ? options->bulk_max_bytes : NET_BULK_MAX_BYTES;
    net->handshake_ms = options->handshake_ms != 0 ? options->handshake_ms : NET_HANDSHAKE_MS;
    net->ping_ms = options->ping_ms != 0 ? options->ping_ms : NET_PING_MS;
    net->silent_ms = options->silent_ms != 0 ? options->silent_ms : NET_SILENT_MS;

    list_init(&net->links);
    list_init(&net->probes);
    net->rng_state = random_u64();
    net->checked_ms = clock_mono_ms();
    mutex_init(&net->lock);
    return net;
}

enum err net_start(const struct net_options *options, struct net **ret_net, struct why *why)
{
    assert(net_loop_is_here(options->loop));
    enum err err = check_options(options, why);
    if (err != OK)
        return err;

    struct net *net = net_new(options);
    net_timer_init(&net->check_timer, net->loop, on_check_timer, net);
    if (options->tls != NULL)
        err = net_tls_open(options->tls, net->cluster_id, net->name, &net->tls, why);
    else if (!options->trusts_network)
        net->accounts = accounts_new();
    if (err == OK)
        err = net_listen_start(net, options->listen, why);
    if (err != OK) {
        net_stop(net);
        return err;
    }

    net_timer_set(&net->check_timer, NET_CHECK_MS);
    net_set_members(net, options->members, options->members_count);
    *ret_net = net;
    return OK;
}

void net_stop(struct net *net)
{
    if (net == NULL)
        return;
    assert(net_loop_is_here(net->loop));

    net_listen_stop(net);
    net_timer_done(&net->check_timer);
    net_probes_cancel(net);
    for (uint32_t i = 0; i < net->peers_count; i++)
        net_peer_free(net->peers[i]);
    while (!list_is_empty(&net->links)) /* the remaining links have no peer */
        net_link_free(CONTAINER_OF(list_first(&net->links), struct net_link, item));

    net_tls_close(net->tls);
    accounts_free(net->accounts);
    mutex_done(&net->lock);
    free(net->cluster_id);
    free(net->peer_address);
    free(net->http_address);
    free(net->software);
    free(net->zone);
    free(net->removed);
    free(net);
}

enum err net_reload(struct net *net, struct why *why)
{
    enum err err = net->tls == NULL ? OK : net_tls_reload(net->tls, why);
    if (err == OK)
        atomic_store(&net->has_reloaded, true); /* on_check_timer then closes links with revoked certificates */
    return err;
}

uint16_t net_port(const struct net *net)
{
    return net->port;
}

/* ---- members -------------------------------------------------------------------------------------- */

static const struct net_member *find_member(const struct net_member *members, uint32_t count, node_id id)
{
    for (uint32_t i = 0; i < count; i++)
        if (members[i].id == id)
            return &members[i];
    return NULL;
}

/* Removes the peer at this index from net->peers, and returns it. */
static struct net_peer *remove_peer_at(struct net *net, uint32_t at)
{
    struct net_peer *peer = net->peers[at];
    mutex_lock(&net->lock);
    net->peers_count--;
    memmove(&net->peers[at], &net->peers[at + 1], (net->peers_count - at) * sizeof(net->peers[0]));
    mutex_unlock(&net->lock);
    return peer;
}

/* Inserts the peer into net->peers, which is sorted by id. */
static void insert_peer(struct net *net, struct net_peer *peer)
{
    assert(net->peers_count < NET_MEMBERS_MAX);
    uint32_t at = net->peers_count;
    while (at > 0 && net->peers[at - 1]->id > peer->id)
        at--;

    /* Only this thread changes the array, but other threads read it (net_get_status). */
    mutex_lock(&net->lock);
    memmove(&net->peers[at + 1], &net->peers[at], (net->peers_count - at) * sizeof(net->peers[0]));
    net->peers[at] = peer;
    net->peers_count++;
    mutex_unlock(&net->lock);
}

/* Frees the peer at this index of net->peers. If it was up, reports it as down. */
static void drop_peer(struct net *net, uint32_t at)
{
    struct net_peer *peer = remove_peer_at(net, at);
    node_id id = peer->id;
    bool was_up = peer->is_up;
    net_peer_free(peer);
    if (was_up)
        net->events.on_peer_down(id, /* is_gone */ false, net->events.arg);
}

bool net_is_removed(const struct net *net, node_id id)
{
    for (uint32_t i = 0; i < net->removed_count; i++)
        if (net->removed[i].id == id)
            return true;
    return false;
}

void net_report_refused(struct net *net, node_id peer, bool is_by_peer, enum err err, const char *text)
{
    if (net->events.on_peer_refused != NULL)
        net->events.on_peer_refused(peer, is_by_peer, err, text, net->events.arg);
}

/* Rebuilds net->removed, the ids and names of the members that were removed from the cluster. Handshakes are checked
 * against that list. */
static void rebuild_removed_list(struct net *net, const struct net_member *members, uint32_t count)
{
    net->removed = alloc_resize(net->removed, count + 1, sizeof(net->removed[0]));
    net->removed_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (!members[i].is_removed)
            continue;
        struct net_removed *removed = &net->removed[net->removed_count++];
        removed->id = members[i].id;
        memcpy(removed->name, members[i].name, NAME_SIZE);
    }
}

/* Creates a peer for the member, and begins to connect to it. */
static struct net_peer *add_peer(struct net *net, const struct net_member *member, bool is_newer)
{
    struct net_peer *peer = net_peer_new(net, member, is_newer);
    insert_peer(net, peer);
    net_peer_start(peer);
    return peer;
}

/* Returns whether a removed member has this name, and no current peer has it. A TLS certificate proves a name, not
 * an id, so without this check a removed node could rejoin under an invented id. */
static bool is_name_of_removed(const struct net *net, const char *name)
{
    bool ret = false;
    for (uint32_t i = 0; i < net->removed_count; i++)
        if (strcmp(net->removed[i].name, name) == 0)
            ret = true;

    /* A new member may have taken over the name. */
    for (uint32_t i = 0; i < net->peers_count; i++)
        if (strcmp(net->peers[i]->name, name) == 0)
            ret = false;
    return ret;
}

struct net_peer *net_add_newer_peer(struct net *net, const struct hello *hello)
{
    struct net_member member = {.id = hello->node};

    uint32_t newer_count = 0;
    for (uint32_t i = 0; i < net->peers_count; i++)
        newer_count += net->peers[i]->is_newer;
    if (newer_count == NET_NEWER_MAX || net->peers_count == NET_MEMBERS_MAX)
        return NULL;
    if (hello->peer_address.len >= sizeof(member.address) || is_name_of_removed(net, hello->name))
        return NULL;

    /* Make up a table entry from the HELLO. `member` was zeroed, so the address ends with a NUL. */
    memcpy(member.name, hello->name, NAME_SIZE);
    memcpy(member.address, hello->peer_address.data, hello->peer_address.len);
    return add_peer(net, &member, /* is_newer */ true);
}

void net_set_members(struct net *net, const struct net_member *members, uint32_t count)
{
    assert(net_loop_is_here(net->loop));
    rebuild_removed_list(net, members, count);

    /* Update or drop the present peers. Go backwards, because dropping a peer moves those after it. */
    for (uint32_t at = net->peers_count; at > 0; at--) {
        struct net_peer *peer = net->peers[at - 1];
        const struct net_member *member = find_member(members, count, peer->id);
        /* The name must match too. A node without a cluster uses provisional ids, so the new table may give this id to
         * another node. */
        bool is_member = member != NULL && !member->is_removed && strcmp(member->name, peer->name) == 0;

        /* A peer with is_newer has connected while the old table lacked it, so its handshake was not checked against a
         * table entry. Drop it even if it is a member now. The next loop adds it again, which forces a new
         * handshake. */
        if (peer->is_newer || !is_member)
            drop_peer(net, at - 1);
        else
            net_peer_update(peer, member);
    }

    /* Add a peer for each member that has none. */
    for (uint32_t i = 0; i < count; i++) {
        assert(members[i].id > 0 && members[i].id <= WIRE_NODE_ID_MAX);
        /* This node must not connect to itself. If it replaces an old member, the table may still list that member
         * under another id, but with this node's name and address. So compare the names too. */
        bool is_self = members[i].id == net->self || strcmp(members[i].name, net->name) == 0;
        if (members[i].is_removed || is_self || net_find_peer(net, members[i].id) != NULL)
            continue;
        add_peer(net, &members[i], /* is_newer */ false);
    }
}

void net_set_identity(struct net *net, const struct cluster_identity *identity, node_id self)
{
    assert(net_loop_is_here(net->loop));
    net->self = self;
    net->identity = *identity;
    for (uint32_t i = 0; i < net->peers_count; i++)
        net_peer_reset(net->peers[i]);
}

/* ---- sending -------------------------------------------------------------------------------------- */

/* Returns the outlet in which to queue data for the peer. Returns NULL if the peer is unknown. If the outlet takes no
 * data now, counts the data as dropped, and returns NULL too. */
static struct net_outlet *outlet_for_sending(struct net *net, node_id to, enum hello_lane lane)
{
    assert(net_loop_is_here(net->loop));
    struct net_peer *peer = net_find_peer(net, to);
    if (peer == NULL)
        return NULL;

    struct net_outlet *outlet = net_peer_outlet(peer, lane);
    if (outlet->state == NET_OUTLET_OPEN)
        return outlet;

    /* The outlet is not connected. MAIN then takes no data. But INSTALL connects only when there is something to send,
     * so it must queue data meanwhile. It refuses data only in the pause after a failed attempt (BACKOFF). */
    if (lane == HELLO_LANE_INSTALL) {
        if (outlet->state == NET_OUTLET_OFF)
            net_outlet_connect_now(outlet); /* if that fails at once, the state becomes BACKOFF */
        if (outlet->state != NET_OUTLET_BACKOFF)
            return outlet;
    }

    COUNT(peer->dropped, 1);
    return NULL;
}

/* Returns the bytes that have left the send queue but still wait in the link's output buffer. They count towards the
 * limit for bulk data. For urgent data the result is 0, so that bulk data cannot cause heartbeats to be
 * dropped. */
static size_t bulk_bytes_in_link(const struct net_outlet *outlet, enum net_priority priority)
{
    bool counts = priority == NET_BULK && outlet->state == NET_OUTLET_OPEN;
    return counts ? net_link_waiting_bytes(outlet->link) : 0;
}

/* Counts a packet or frame in the peer's statistics: as sent if the send queue took it (is_added), else as dropped.
 * Returns is_added. */
static bool record_sent_or_dropped(struct net_outlet *outlet, bool is_added)
{
    if (is_added)
        COUNT(outlet->peer->sent_packets, 1);
    else
        COUNT(outlet->peer->dropped, 1);
    return is_added;
}

bool net_send_packet(struct net *net, node_id to, enum net_priority priority, const struct raft_packet *packet)
{
    struct net_outlet *outlet = outlet_for_sending(net, to, HELLO_LANE_MAIN);
    if (outlet == NULL)
        return false;
    return record_sent_or_dropped(
        outlet, net_sendq_add_packet(&outlet->sendq, priority, packet, bulk_bytes_in_link(outlet, priority)));
}

bool net_send_frame(struct net *net, node_id to, uint8_t kind, struct bytes body)
{
    assert(kind == FRAME_REQUEST || kind == FRAME_RESPONSE || kind == FRAME_INSTALL || kind == FRAME_DIGESTS ||
           kind == FRAME_CLOCK || kind == FRAME_NOTIFICATION);
    assert(body.len <= frame_max_bytes(kind));

    enum hello_lane lane = kind == FRAME_INSTALL ? HELLO_LANE_INSTALL : HELLO_LANE_MAIN;
    struct net_outlet *outlet = outlet_for_sending(net, to, lane);
    if (outlet == NULL)
        return false;

    /* Choose the priority on that connection: only the frames with which nodes compare their clocks overtake others. */
    enum net_priority priority = kind == FRAME_CLOCK ? NET_URGENT : NET_BULK;
    bool is_added = net_sendq_add_frame(&outlet->sendq, priority, kind, body, bulk_bytes_in_link(outlet, priority));
    return record_sent_or_dropped(outlet, is_added);
}

bool net_is_sending_install(const struct net *net, node_id to)
{
    struct net_peer *peer = net_find_peer(net, to);
    if (peer == NULL)
        return false;
    const struct net_outlet *outlet = net_peer_outlet(peer, HELLO_LANE_INSTALL);
    return net_sendq_bytes(&outlet->sendq, NET_BULK) > 0 ||
           (outlet->state == NET_OUTLET_OPEN && !net_link_is_drained(outlet->link));
}

bool net_is_congested(const struct net *net, node_id to)
{
    struct net_peer *peer = net_find_peer(net, to);
    return peer != NULL &&
           net_sendq_bytes(&net_peer_outlet(peer, HELLO_LANE_MAIN)->sendq, NET_BULK) > net->bulk_max_bytes / 4;
}

/* If the outlet is open, seals the frames in its send queue and passes them to its link. */
static void flush_outlet(struct net_outlet *outlet)
{
    if (outlet->state != NET_OUTLET_OPEN)
        return;

    net_sendq_seal(&outlet->sendq);
    if (!net_sendq_has_sealed(&outlet->sendq))
        return;

    outlet->used_ms = outlet->peer->net->checked_ms; /* the present, to within NET_CHECK_MS */
    net_link_pump(outlet->link, &outlet->sendq);
}

void net_flush(struct net *net)
{
    assert(net_loop_is_here(net->loop));
    for (uint32_t i = 0; i < net->peers_count; i++)
        for (unsigned k = 0; k < NET_OUTLETS; k++)
            flush_outlet(&net->peers[i]->outlets[k]);
}

uint64_t net_heard_ms(const struct net *net, node_id id)
{
    const struct net_peer *peer = net_find_peer(net, id);
    return peer == NULL || !peer->is_up ? 0 : COUNT_GET(peer->heard_ms);
}

bool net_can_send(const struct net *net, node_id to)
{
    struct net_peer *peer = net_find_peer(net, to);
    return peer != NULL && net_peer_outlet(peer, HELLO_LANE_MAIN)->state == NET_OUTLET_OPEN;
}

/* ---- status --------------------------------------------------------------------------------------- */

/* Copies the state and statistics of one peer. Call it under net->lock, which guards the two addresses. */
static void get_peer_status(struct net_peer *peer, struct net_peer_status *ret)
{
    ret->id = peer->id;
    ret->is_up = atomic_load(&peer->status_up);
    ret->can_send = atomic_load(&peer->status_can_send);
    ret->can_receive = atomic_load(&peer->status_can_receive);

    ret->heard_ms = COUNT_GET(peer->heard_ms);
    ret->round_trip_us = COUNT_GET(peer->round_trip_us);
    ret->incarnation = COUNT_GET(peer->incarnation);
    ret->boot = COUNT_GET(peer->boot);
    ret->sent_bytes = COUNT_GET(peer->sent_bytes);
    ret->received_bytes = COUNT_GET(peer->received_bytes);
    ret->sent_packets = COUNT_GET(peer->sent_packets);
    ret->received_packets = COUNT_GET(peer->received_packets);
    ret->dropped = COUNT_GET(peer->dropped);
    ret->waiting_bytes = COUNT_GET(peer->waiting_bytes);
    ret->connects = COUNT_GET(peer->connects);
    ret->garbage = COUNT_GET(peer->garbage);

    memcpy(ret->address, peer->address, sizeof(ret->address));
    memcpy(ret->http_address, peer->info.http_address, sizeof(ret->http_address));
}

void net_get_status(struct net *net, struct net_status *ret)
{
    *ret = (struct net_status){0};

    mutex_lock(&net->lock);
    for (uint32_t i = 0; i < net->peers_count; i++)
        get_peer_status(net->peers[i], &ret->peers[i]);
    ret->peers_count = net->peers_count;
    mutex_unlock(&net->lock);

    ret->accepted = COUNT_GET(net->accepted);
    ret->pending_evicted = COUNT_GET(net->pending_evicted);
    ret->garbage = COUNT_GET(net->garbage);
    ret->timeouts = COUNT_GET(net->timeouts);
    ret->refused_by_peers = COUNT_GET(net->refused_by_peers);
    ret->certificate_expiry_s = net->tls == NULL ? 0 : net_tls_expiry_s(net->tls);
    for (unsigned i = 0; i < NET_REFUSALS; i++)
        ret->refused_here[i] = COUNT_GET(net->refused_here[i]);
}
