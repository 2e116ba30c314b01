/* SPDX-License-Identifier: Apache-2.0 */
/* Connects the node to src/net: passes network events to the node (the on_* callbacks), and implements the functions of
 * struct node_world that send (links_*; world.h describes them). Also stores the incarnation and start counter of each
 * peer. Thread: loop. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/buf.h"
#include "node/real/real.h"
#include "sys/log.h"
#include "wire/call.h"
#include "wire/frame.h"
#include "wire/limits.h"

/* ---- incarnations and start counters of peers ------------------------------------------------ */

_Static_assert((int)PEER_NONCE_BYTES == (int)NET_NONCE_BYTES && (int)STORE_NONCE_BYTES == (int)NET_NONCE_BYTES,
               "the nonce of a start");

/* Called during the handshake of a peer that is new or has restarted. Stores the peer's incarnation and start counter.
 *
 * The peer might later be started from an old copy of its data directory. It would then have forgotten the Raft votes
 * and acknowledgements that it gave. The stored values reveal such a copy. They must survive a crash of this node, so
 * they are synced before any vote or acknowledgement of the peer is accepted.
 *
 * The sync blocks the loop, but only once per start of the peer. */
static enum err on_peer_learn(const struct net_identity *peer, struct why *why, void *arg)
{
    struct real *real = arg;

    /* Check that the peer is a member. src/net has done so with its copy of the member table, but the node may have a
     * newer table. has_identity means that the peer is not blank. */
    enum err err =
        node_admits(real->node, peer->id, peer->incarnation, peer->feature_level, /* has_identity */ true, why);
    if (err != OK)
        return err;

    struct row_peer row = {.incarnation = peer->incarnation, .boot = peer->boot};
    memcpy(row.nonce, peer->nonce, sizeof(row.nonce));
    struct store_batch *batch = store_batch_new(real->store);
    store_put_peer(batch, peer->id, &row);

    /* A failed write stops the node, because it is then unknown whether the row is on the disk. The loop cannot wait
     * for disk space, so without that it only refuses the peer, which will connect again. */
    err = store_write(real->store, batch, /* sync */ true, why);
    store_batch_free(batch);
    if (err != OK && err != ERR_DISK_FULL)
        real_fatal(real, err, why->text);
    return err;
}

/* Loads a peer's stored incarnation, start counter and nonce, if any, into *member. A damaged row is an error: treating
 * the peer as unknown would accept any node with its id. */
static enum err load_stored_peer(struct real *real, struct net_member *member, struct why *why)
{
    struct row_peer row;
    enum err err = store_get_peer(real->store, member->id, &row);
    if (err == ERR_NOT_FOUND)
        return OK;
    if (err != OK) {
        return why_set(
            why, err,
            "cannot read the saved identity of node %u: if the other nodes serve, move the data directory aside "
            "and start again; otherwise use 'lethed restore'",
            (unsigned)member->id);
    }

    member->incarnation = row.incarnation;
    member->boot = row.boot;
    member->has_nonce = true;
    memcpy(member->nonce, row.nonce, sizeof(member->nonce));
    return OK;
}

/* ---- from src/net to the node ---------------------------------------------------------------- */

static void on_packet(const struct raft_packet *packet, void *arg)
{
    struct real *real = arg;
    real_watch_step(&real->watch);
    node_receive(real->node, packet);
}

/* Called for each frame from a peer. Decodes the requests that nodes forward to each other, and their responses. The
 * node decodes all other kinds itself. After an error, src/net closes the link. */
static enum err on_frame(node_id from, uint8_t kind, struct bytes body, struct why *why, void *arg)
{
    struct real *real = arg;
    struct call_request request;
    struct call_response response;
    enum err err;
    real_watch_step(&real->watch);

    if (kind == FRAME_REQUEST) {
        err = call_decode_request(body, &request, why);
        if (err == OK)
            node_receive_request(real->node, from, &request);
    } else if (kind == FRAME_RESPONSE) {
        err = call_decode_response(body, &response, why);
        if (err == OK)
            node_receive_response(real->node, from, &response);
    } else {
        err = node_receive_frame(real->node, from, kind, body, why);
    }
    return err;
}

static void on_peer_up(const struct net_peer_info *info, void *arg)
{
    struct real *real = arg;
    log_debug("node", "peer is up", "peer=%u boot=%" PRIu64, (unsigned)info->id, info->boot);
    node_peer_up(real->node, info->id,
                 &(struct node_peer_hello){.http_address = info->http_address,
                                           .version = info->software,
                                           .zone = info->zone,
                                           .incarnation = info->incarnation,
                                           .is_blank = info->is_blank,
                                           .part = info->part,
                                           .feature_level = info->feature_level});
}

static void on_peer_down(node_id peer, bool is_gone, void *arg)
{
    struct real *real = arg;
    log_debug("node", "peer is down", "peer=%u gone=%d", (unsigned)peer, is_gone);
    node_peer_down(real->node, peer, is_gone);
}

static void on_peer_refused(node_id peer, bool is_by_peer, enum err err, const char *text, void *arg)
{
    struct real *real = arg;
    node_peer_refused(real->node, peer, is_by_peer, err, text);
}

/* Called when a node of a relative of this cluster has answered at the address of the member `peer`. */
static void on_relative(node_id peer, const struct cluster_identity *identity, struct cluster_standing standing,
                        void *arg)
{
    struct real *real = arg;
    node_met_relative(real->node, peer, identity, standing);
}

static struct cluster_standing get_standing(void *arg)
{
    struct real *real = arg;
    return node_standing(real->node);
}

/* Called when a node that belongs to a cluster connects, and regards this node as a member. A blank node thus learns
 * that it must not create a new cluster. */
static void on_contacted(node_id from, const char *name, const struct cluster_identity *identity,
                         struct cluster_standing standing, void *arg)
{
    struct real *real = arg;
    node_peer_inbound(real->node, from, name, identity, standing);
}

static void on_blank(node_id member, bool is_restored, struct why *why, void *arg)
{
    struct real *real = arg;
    node_explain_blank(real->node, member, is_restored, why);
}

/* Called with the result of links_probe, which asks who listens at an address. answer is NULL if no node has
 * answered; why then has the reason. */
static void on_probed(uint64_t number, const struct net_answer *answer, const struct why *why, void *arg)
{
    struct real *real = arg;
    struct node_found found = {.cluster_id = "", .text = why->text};
    if (answer != NULL) {
        found = (struct node_found){.is_answered = true,
                                    .speaks = answer->speaks,
                                    .accepts = answer->refusal == OK,
                                    .node = answer->node,
                                    .incarnation = answer->incarnation,
                                    .feature_level = answer->feature_level,
                                    .slot_count = answer->slot_count,
                                    .identity = answer->identity,
                                    .standing = answer->standing,
                                    .part = answer->part,
                                    .zone = answer->zone,
                                    .cluster_id = answer->cluster_id,
                                    .text = ""};
        memcpy(found.name, answer->name, sizeof(found.name));
    }
    node_found(real->node, number, &found);
}

bool links_probe(void *arg, uint64_t number, const char *address)
{
    struct real *real = arg;
    if (real->net == NULL)
        return false;
    net_probe(real->net, address, number, on_probed, real);
    return true;
}

/* ---- from the node to src/net (real->net is NULL without other nodes) ------------------------ */

bool links_send(void *arg, node_id to, enum node_priority priority, const struct raft_packet *packet)
{
    struct real *real = arg;
    return real->net != NULL &&
           net_send_packet(real->net, to, priority == NODE_PRIORITY_URGENT ? NET_URGENT : NET_BULK, packet);
}

/* The usual size of an encoded request or response, apart from its body. Reserving it saves moving a large body when
 * the buffer grows. */
enum { CALL_HEAD_BYTES = 128 };

bool links_send_request(void *arg, node_id to, const struct call_request *request)
{
    struct buf body = BUF_INIT;
    buf_reserve(&body, CALL_HEAD_BYTES + request->body.len);
    call_encode_request(&body, request);

    bool did_send = links_send_frame(arg, to, FRAME_REQUEST, buf_bytes(&body));
    buf_done(&body);
    return did_send;
}

bool links_send_response(void *arg, node_id to, const struct call_response *response)
{
    struct buf body = BUF_INIT;
    buf_reserve(&body, CALL_HEAD_BYTES + response->result.len);
    call_encode_response(&body, response);

    bool did_send = links_send_frame(arg, to, FRAME_RESPONSE, buf_bytes(&body));
    buf_done(&body);
    return did_send;
}

bool links_send_frame(void *arg, node_id to, uint8_t kind, struct bytes body)
{
    struct real *real = arg;
    return real->net != NULL && net_can_send(real->net, to) && net_send_frame(real->net, to, kind, body);
}

bool links_is_sending(void *arg, node_id to)
{
    struct real *real = arg;
    return real->net != NULL && net_is_sending_install(real->net, to);
}

bool links_is_congested(void *arg, node_id to)
{
    struct real *real = arg;
    return real->net != NULL && net_is_congested(real->net, to);
}

void links_flush(void *arg)
{
    struct real *real = arg;
    if (real->net != NULL)
        net_flush(real->net);
}

uint64_t links_heard_ms(void *arg, node_id peer)
{
    struct real *real = arg;
    return real->net == NULL ? 0 : net_heard_ms(real->net, peer);
}

void links_set_identity(void *arg, const struct cluster_identity *identity)
{
    struct real *real = arg;
    if (real->net != NULL)
        net_set_identity(real->net, identity, node_self(real->node));
}

void links_get_stats(void *arg, struct node_link_stats *ret)
{
    struct real *real = arg;
    *ret = (struct node_link_stats){0};
    if (real->net == NULL)
        return;

    struct net_status status;
    net_get_status(real->net, &status);
    ret->garbage = status.garbage; /* connections closed because of invalid data */
    for (int i = 0; i < NET_REFUSALS; i++)
        ret->refused += status.refused_here[i];
    ret->certificates_refused = status.refused_here[NET_REFUSAL_CERTIFICATE];
    ret->certificate_expiry_s = status.certificate_expiry_s;

    for (uint32_t i = 0; i < status.peers_count; i++) {
        ret->sent_bytes += status.peers[i].sent_bytes;
        ret->received_bytes += status.peers[i].received_bytes;
        ret->queued_bytes += status.peers[i].waiting_bytes;
    }
}

/* ---- the nodes to connect to ----------------------------------------------------------------- */

/* Fills ret with the nodes of the member table, in the form that src/net needs. ret must have room for all of them.
 * Their incarnations come from the table and from this node's store. */
static enum err list_net_members(struct real *real, const struct members *table, struct net_member *ret,
                                 uint32_t *ret_count, struct why *why)
{
    *ret_count = table->rows_count;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        struct net_member *member = &ret[i];
        *member = (struct net_member){
            .id = row->id, .is_removed = !members_is_live(row), .is_leaving = row->state == MEMBERS_LEAVING};
        memcpy(member->name, row->name, sizeof(member->name));
        (void)snprintf(member->address, sizeof(member->address), "%s", node_address_of(real->node, row));

        /* Add what this node has stored about the peer at their last handshake: incarnation, start counter and
         * nonce. */
        if (row->id != node_self(real->node) && !member->is_removed) {
            enum err err = load_stored_peer(real, member, why);
            if (err != OK)
                return err;
        }

        /* If the table names another incarnation (0: it names none), the table is right. Any stored start counter
         * and nonce then belong to another data directory, so drop them. */
        if (row->incarnation != 0 && row->incarnation != member->incarnation) {
            member->incarnation = row->incarnation;
            member->boot = 0;
            member->has_nonce = false;
        }
    }
    return OK;
}

void links_set_members(void *arg, const struct members *table)
{
    struct real *real = arg;
    if (real->net == NULL)
        return;

    struct net_member *members = alloc_array(MEMBERS_ROWS_MAX, sizeof(*members));
    uint32_t count = 0;
    struct why why = {0};
    enum err err = list_net_members(real, table, members, &count, &why);
    if (err == OK)
        net_set_members(real->net, members, count);
    else
        real_fatal(real, err, why.text);
    free(members);
}

/* ---- starting -------------------------------------------------------------------------------- */

enum err links_start(struct real *real, const struct node_options *options, struct why *why)
{
    /* A node that is alone and has no address for peers needs no network. */
    if (options->listen[0] == 0 && options->members_count < 2)
        return OK;
    const struct store_identity *directory = store_identity(real->store);
    struct net_member *members = alloc_array(MEMBERS_ROWS_MAX, sizeof(*members));

    struct net_options net;
    net_options_init(&net);
    net.loop = real->loop;
    net.self = node_self(real->node);
    net.name = options->name;
    net.cluster_id = options->cluster_id;
    net.identity = *node_identity(real->node);
    net.part = *node_part(real->node);
    net.incarnation = directory->incarnation;
    net.boot = directory->boot;
    net.starts = directory->starts[0]; /* the nonces of this node's last starts, as one array of bytes */
    net.starts_count = directory->starts_count;
    net.slot_count = options->slot_count;
    net.listen = options->listen;
    net.trusts_network = options->trusts_network;
    net.peer_address = "";
    net.http_address = options->http_address;
    net.feature_level = options->feature_level;
    net.restored_level = node_members(real->node)->feature_level;
    net.software = LETHE_VERSION;
    net.zone = options->zone;

    /* The send queue for log entries must have room for the largest command, with a margin of 50%. */
    net.bulk_max_bytes = MAX(options->buffer_bytes, (uint64_t)COMMAND_MAX_BYTES * 3 / 2);

    /* The address under which the other nodes reach this one is in its own entry of 'cluster.members'. */
    for (uint32_t i = 0; i < options->members_count; i++)
        if (strcmp(options->members[i].name, options->name) == 0)
            net.peer_address = options->members[i].address;

    net.members = members;
    enum err err = list_net_members(real, node_members(real->node), members, &net.members_count, why);
    if (err != OK) {
        free(members);
        return err;
    }

    const struct net_tls_files tls = {options->cluster_tls_authority, options->cluster_tls_certificate,
                                      options->cluster_tls_key, options->cluster_tls_revoked};
    net.tls = options->cluster_tls_certificate[0] != '\0' ? &tls : NULL;

    net.events = (struct net_events){.on_packet = on_packet,
                                     .on_frame = on_frame,
                                     .on_peer_learn = on_peer_learn,
                                     .on_peer_up = on_peer_up,
                                     .on_peer_down = on_peer_down,
                                     .on_peer_refused = on_peer_refused,
                                     .on_relative = on_relative,
                                     .get_standing = get_standing,
                                     .on_contacted = on_contacted,
                                     .on_blank = on_blank,
                                     .arg = real};

    err = net_start(&net, &real->net, why);
    free(members);
    return err;
}
