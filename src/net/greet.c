/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether to accept a new connection between two nodes. Both sides check each other's HELLO by the same rules,
 * the accepting side first. The reason for a refusal is sent to the other side, so both logs have it.
 *
 * README.md lists the refusals. To recognize an old data directory even after this node restarts, on_peer_learn stores
 * the values of a HELLO durably before a connection opens in either direction. */
#include <inttypes.h>
#include <string.h>

#include "net/inner.h"
#include "wire/level.h"
#include "wire/limits.h"

enum { SHOWN_ADDRESS_MAX_BYTES = 80, SHOWN_CLUSTER_ID_MAX_BYTES = 64 }; /* a refusal quotes no more than this */

void net_fill_hello(const struct net *net, const struct net_peer *to, enum hello_lane lane, struct hello *ret)
{
    *ret = (struct hello){
        .version_min = WIRE_VERSION_MIN,
        .version_max = WIRE_VERSION_MAX,
        .lane = lane,
        .node = net->self,
        .to = to == NULL ? 0 : to->id,
        .incarnation = net->incarnation,
        .boot = net->boot,
        .feature_level = net->feature_level,
        .slot_count = net->slot_count,
        .identity = net->identity,
        .part = net->part,
        .cluster_id = bytes_of_string(net->cluster_id),
        .peer_address = bytes_of_string(net->peer_address),
        .http_address = bytes_of_string(net->http_address),
        .software = bytes_of_string(net->software),
        .zone = bytes_of_string(net->zone),
        .starts = bytes_of(net->starts, net->starts_len),
    };

    memcpy(ret->nonce, net->nonce, sizeof(ret->nonce));
    memcpy(ret->name, net->name, NAME_SIZE);

    if (net->events.get_standing != NULL)
        ret->standing = net->events.get_standing(net->events.arg);
    if (to != NULL)
        memcpy(ret->to_name, to->name, NAME_SIZE);
}

enum err net_count_refusal(struct net *net, enum net_refusal refusal, enum err err)
{
    COUNT(net->refused_here[refusal], 1);
    return err;
}

/* Returns the peer with this name, or NULL. While a member is being replaced, the old and the new node may have the
 * same name. `incarnation` then tells them apart. If it is 0 or matches neither, the peer that stays in the cluster is
 * returned. */
static struct net_peer *find_peer_by_name(const struct net *net, const char *name, uint64_t incarnation)
{
    struct net_peer *ret = NULL;
    for (uint32_t i = 0; i < net->peers_count; i++) {
        struct net_peer *peer = net->peers[i];
        if (strcmp(peer->name, name) != 0)
            continue;
        if (incarnation != 0 && COUNT_GET(peer->incarnation) == incarnation)
            return peer;
        if (ret == NULL || !peer->is_leaving)
            ret = peer;
    }
    return ret;
}

/* Returns the configured address of the node with this name, which may be this node. Returns "" if it is unknown. */
static const char *address_of(const struct net *net, const char *name)
{
    if (strcmp(name, net->name) == 0)
        return net->peer_address;
    const struct net_peer *peer = find_peer_by_name(net, name, /* incarnation */ 0);
    return peer == NULL ? "" : peer->address;
}

/* Sets `why` for the case that the node found_name is at `address`, where the node expected_name should be.
 * The advice depends on the probable cause:
 *   - found_name has no cluster yet (may_be_replacement), and no separate address is known for it: it is meant to
 *     replace expected_name.
 *   - The member table gives both the same address: found_name has already replaced expected_name.
 *   - Otherwise, a configuration or DNS is wrong. */
static void explain_address_conflict(const struct net *net, const char *found_name, const char *expected_name,
                                     node_id expected_id, struct bytes address, bool may_be_replacement,
                                     struct why *why)
{
    const char *found_address = address_of(net, found_name), *expected_address = address_of(net, expected_name);
    bool is_shared = found_address[0] != 0 && strcmp(found_address, expected_address) == 0;
    bool has_separate_address = found_address[0] != 0 && expected_address[0] != 0 && !is_shared;

    if (may_be_replacement && !has_separate_address) {
        (void)why_set(
            why, ERR_WRONG_IDENTITY,
            "node %s is at the address of node %s: to replace node %s, run 'lethectl node replace %u %s@%.*s'",
            found_name, expected_name, expected_name, (unsigned)expected_id, found_name,
            (int)(MIN(address.len, SHOWN_ADDRESS_MAX_BYTES)), (const char *)address.data);
    } else if (is_shared) {
        (void)why_set(why, ERR_WRONG_IDENTITY, "node %s now has the address of node %s", found_name, expected_name);
    } else {
        (void)why_set(why, ERR_WRONG_IDENTITY,
                      "node %s is at the address of node %s: correct 'cluster.members', or wait for DNS", found_name,
                      expected_name);
    }
}

/* Refuses a HELLO unless both nodes have a protocol version in common, the same cluster name and the same number of
 * slots, and each side has reached the node that it wanted to reach. */
static enum err check_compatible(struct net *net, const struct hello *hello, const struct net_peer *expected,
                                 struct why *why)
{
    const char *sender = hello->name, *self = net->name;

    if (hello_common_version(hello) == 0) {
        (void)why_set(why, ERR_WRONG_FORMAT,
                      "node %s has protocol versions %u to %u, node %s has %d to %d: upgrade one version at a time",
                      sender, hello->version_min, hello->version_max, self, WIRE_VERSION_MIN, WIRE_VERSION_MAX);
        return net_count_refusal(net, NET_REFUSAL_VERSION, ERR_WRONG_FORMAT);
    }

    /* This also holds while the cluster is at level 1, because the calls between nodes have the forms of level 2. */
    if (hello->feature_level < WIRE_LEVEL_2) {
        (void)why_set(why, ERR_WRONG_FORMAT,
                      "node %s has version 0.1, which is too old for node %s: upgrade all nodes to 0.2.0 first", sender,
                      self);
        return net_count_refusal(net, NET_REFUSAL_VERSION, ERR_WRONG_FORMAT);
    }

    if (!bytes_is_equal(hello->cluster_id, bytes_of_string(net->cluster_id))) {
        (void)why_set(why, ERR_WRONG_IDENTITY,
                      "node %s belongs to cluster '%.*s', node %s to '%s': check 'cluster.name' "
                      "and the addresses in 'cluster.members'",
                      sender, (int)(MIN(hello->cluster_id.len, SHOWN_CLUSTER_ID_MAX_BYTES)),
                      (const char *)hello->cluster_id.data, self, net->cluster_id);
        return net_count_refusal(net, NET_REFUSAL_CLUSTER, ERR_WRONG_IDENTITY);
    }

    /* A sender with this node's own name is always refused. Each process has its own random nonce, which tells whether
     * this node has reached itself. */
    if (strcmp(sender, self) == 0) {
        bool is_own_process = memcmp(hello->nonce, net->nonce, sizeof(net->nonce)) == 0;
        (void)why_set(why, ERR_WRONG_IDENTITY,
                      is_own_process ? "node %s connected to itself: check the addresses in 'cluster.members'"
                                     : "two processes have the name %s: stop one, or give it its own 'node.name'",
                      self);
        return net_count_refusal(net, NET_REFUSAL_SELF, ERR_WRONG_IDENTITY);
    }

    /* If this node made the connection, the node that answers must be the one that it wanted to reach. */
    bool is_self_blank = cluster_identity_is_none(&net->identity);
    bool is_peer_blank = cluster_identity_is_none(&hello->identity);
    if (expected != NULL && strcmp(sender, expected->name) != 0) {
        bool may_be_replacement = is_peer_blank && !is_self_blank; /* an empty node answers in place of a member */
        explain_address_conflict(net, sender, expected->name, expected->id, hello->peer_address, may_be_replacement,
                                 why);
        return net_count_refusal(net, NET_REFUSAL_WRONG_NODE, ERR_WRONG_IDENTITY);
    }

    /* Likewise, if the sender names the node that it wanted to reach, that must be this node. */
    if (hello->to_name[0] != 0 && strcmp(hello->to_name, self) != 0) {
        bool may_be_replacement = is_self_blank && !is_peer_blank;
        explain_address_conflict(net, self, hello->to_name, hello->to, bytes_of_string(net->peer_address),
                                 may_be_replacement, why);
        return net_count_refusal(net, NET_REFUSAL_WRONG_NODE, ERR_WRONG_IDENTITY);
    }

    if (hello->slot_count != net->slot_count) {
        (void)why_set(why, ERR_WRONG_IDENTITY,
                      "node %s has %u slots, node %s has %u: 'cluster.slot_count' must be the "
                      "same on all nodes, and cannot change",
                      sender, hello->slot_count, self, net->slot_count);
        return net_count_refusal(net, NET_REFUSAL_SLOT_COUNT, ERR_WRONG_IDENTITY);
    }
    return OK;
}

bool net_greet_is_relative(const struct net_link *link, const struct hello *hello)
{
    const struct net *net = link->net;
    bool is_authentic = net->tls == NULL || net_tls_check(net->tls, link->session, hello->name, NULL) == OK;
    return is_authentic && bytes_is_equal(hello->cluster_id, bytes_of_string(net->cluster_id)) &&
           cluster_identity_is_relative(&hello->identity, &net->identity);
}

/* Refuses a peer that has data of another cluster. An empty data directory belongs to no cluster, so it passes. */
static enum err check_cluster_identity(struct net *net, const struct hello *hello, struct why *why)
{
    const struct cluster_identity *own = &net->identity, *theirs = &hello->identity;
    if (cluster_identity_is_none(own) || cluster_identity_is_none(theirs) || cluster_identity_is_same(own, theirs))
        return OK;

    /* A restore from a backup gives a cluster a new identity. So the two nodes may once have been in the same cluster.
     * The text then names first the node that was restored last. Unlike the text below, it does not advise moving a
     * directory aside, because either node may have the better data. */
    if (cluster_identity_is_relative(own, theirs)) {
        bool is_peer_later = cluster_identity_is_later(theirs, own);
        (void)why_set(why, ERR_WRONG_IDENTITY, "a restore has put node %s into another cluster than node %s",
                      is_peer_later ? hello->name : net->name, is_peer_later ? net->name : hello->name);
        return net_count_refusal(net, NET_REFUSAL_CLUSTER, ERR_WRONG_IDENTITY);
    }

    (void)why_set(why, ERR_WRONG_IDENTITY,
                  "node %s has data of the cluster %s, node %s of the cluster %s: stop the wrong one, move its data "
                  "directory aside, and start it",
                  hello->name, cluster_identity_text(theirs).text, net->name, cluster_identity_text(own).text);
    return net_count_refusal(net, NET_REFUSAL_CLUSTER, ERR_WRONG_IDENTITY);
}

/* Returns whether the peer remembers its start number seen_boot, the last one that this node saw. If not, it runs on an
 * old copy of its data directory. For example, this node saw start 7. A copy from start 5 is started three times, and
 * reports start 8. That counter looks right, but the copy's start 7 had another nonce.
 *
 * Also returns true if there is nothing to compare: no nonce is known, the peer has not restarted, or the HELLO's list
 * of recent starts does not reach back that far. */
static bool remembers_last_seen_start(const struct net_peer *peer, uint64_t seen_boot, const struct hello *hello)
{
    if (!peer->has_nonce || hello->boot <= seen_boot)
        return true;

    uint64_t starts_since = hello->boot - seen_boot;
    if (starts_since > hello->starts.len / HELLO_START_BYTES)
        return true;

    /* hello->starts has the first HELLO_START_BYTES of the nonce of each earlier start, newest first. In a HELLO of
     * start 8, item 0 is for start 7. */
    const uint8_t *start = hello->starts.data + (starts_since - 1) * HELLO_START_BYTES;
    return memcmp(start, peer->nonce, HELLO_START_BYTES) == 0;
}

#define DIRECTORY_ADVICE "start it with the newest one, or move this one aside so that the node is replaced"

/* Checks that the peer has the data directory that this node knows, and not an old copy of it. */
static enum err check_data_directory(struct net *net, const struct net_peer *peer, const struct hello *hello,
                                     struct why *why)
{
    const char *sender = hello->name;
    /* What the peer has reported in its last accepted HELLO. */
    uint64_t seen_incarnation = COUNT_GET(peer->incarnation), seen_boot = COUNT_GET(peer->boot);

    /* The directory has another random id, so it was emptied or exchanged. seen_incarnation is 0 if this node knows no
     * directory of the peer yet. */
    if (seen_incarnation != 0 && hello->incarnation != seen_incarnation) {
        (void)why_set(why, ERR_NEW_DIRECTORY,
                      "node %s has a new data directory (%016" PRIx64 ", was %016" PRIx64 "): " DIRECTORY_ADVICE,
                      sender, hello->incarnation, seen_incarnation);

        /* If the sender is in the member table (!is_newer) and now is blank, its directory was emptied or restored.
         * Report that to on_blank, which may replace the advice in `why`. The sender is refused in any case. */
        if (cluster_identity_is_none(&hello->identity) && !peer->is_newer && net->events.on_blank != NULL)
            net->events.on_blank(peer->id, /* is_restored */ hello->part.count > 0, why, net->events.arg);
        return net_count_refusal(net, NET_REFUSAL_INCARNATION, ERR_NEW_DIRECTORY);
    }

    /* The start counter is stored in the directory and only grows, so a lower one comes from an old copy. */
    if (hello->boot < seen_boot) {
        (void)why_set(why, ERR_OLD_DIRECTORY,
                      "node %s is at start %" PRIu64 ", but was at %" PRIu64
                      ": its data directory is an old copy; " DIRECTORY_ADVICE,
                      sender, hello->boot, seen_boot);
        return net_count_refusal(net, NET_REFUSAL_ROLLED_BACK, ERR_OLD_DIRECTORY);
    }

    /* Each start chooses one nonce. Two nonces for the same start mean that two copies were started. */
    if (hello->boot == seen_boot && peer->has_nonce && memcmp(hello->nonce, peer->nonce, sizeof(peer->nonce)) != 0) {
        (void)why_set(why, ERR_OLD_DIRECTORY,
                      "two processes have the name %s and are at start %" PRIu64
                      ": one data directory is a copy; stop that node",
                      sender, seen_boot);
        return net_count_refusal(net, NET_REFUSAL_COPIED, ERR_OLD_DIRECTORY);
    }

    if (!remembers_last_seen_start(peer, seen_boot, hello)) {
        (void)why_set(why, ERR_OLD_DIRECTORY,
                      "node %s does not know its own start %" PRIu64
                      ": its data directory is an old copy; " DIRECTORY_ADVICE,
                      sender, seen_boot);
        return net_count_refusal(net, NET_REFUSAL_ROLLED_BACK, ERR_OLD_DIRECTORY);
    }
    return OK;
}

/* Returns whether the HELLO has the incarnation, start counter and nonce that this node knows already. */
static bool is_known_start(const struct net_peer *peer, const struct hello *hello)
{
    return COUNT_GET(peer->incarnation) == hello->incarnation && COUNT_GET(peer->boot) == hello->boot &&
           peer->has_nonce && memcmp(peer->nonce, hello->nonce, sizeof(peer->nonce)) == 0;
}

/* Saves the peer's incarnation, start counter and nonce on disk, through the callback on_peer_learn.
 * check_data_directory compares later HELLOs with them, so the handshake is refused if they cannot be saved. Does
 * nothing if they are saved already, or if the peer is not in the member table (is_newer). */
static enum err save_peer_start(struct net *net, const struct net_peer *peer, const struct hello *hello,
                                struct why *why)
{
    if (net->events.on_peer_learn == NULL || peer->is_newer || is_known_start(peer, hello))
        return OK;

    struct net_identity identity = {
        .id = peer->id, .incarnation = hello->incarnation, .boot = hello->boot, .feature_level = hello->feature_level};
    _Static_assert(sizeof(identity.nonce) == sizeof(hello->nonce), "the nonces have the same size");
    memcpy(identity.nonce, hello->nonce, sizeof(identity.nonce));

    struct why store_why = {0};
    enum err err = net->events.on_peer_learn(&identity, &store_why, net->events.arg);
    if (err == OK)
        return OK;
    (void)why_set(why, err, "node %" PRIu64 " cannot store the identity of node %" PRIu64 ": %s", net->self, peer->id,
                  store_why.text);
    return net_count_refusal(net, NET_REFUSAL_UNSAVED, err);
}

/* With TLS, checks that the certificate belongs to the node named in the HELLO. Otherwise a node could send a false
 * start counter in another node's name, and that node would then be refused permanently. */
static enum err check_certificate(struct net_link *link, const struct hello *hello, struct why *why)
{
    struct net *net = link->net;
    if (net->tls == NULL || net_tls_check(net->tls, link->session, hello->name, why) == OK)
        return OK;
    return net_count_refusal(net, NET_REFUSAL_CERTIFICATE, ERR_WRONG_IDENTITY);
}

static const struct net_peer *find_peer_by_address(const struct net *net, struct bytes address)
{
    for (uint32_t i = 0; i < net->peers_count; i++)
        if (bytes_is_equal(bytes_of_string(net->peers[i]->address), address))
            return net->peers[i];
    return NULL;
}

/* Refuses a handshake because the node called `name` has the id `id`, while one side expected the id `expected_id`. */
static enum err refuse_id(struct net *net, const char *name, node_id id, node_id expected_id, struct why *why)
{
    (void)why_set(why, ERR_WRONG_IDENTITY,
                  "node %s has the id %u, not %u: one of its data directories has replaced the other", name,
                  (unsigned)id, (unsigned)expected_id);
    return net_count_refusal(net, NET_REFUSAL_WRONG_NODE, ERR_WRONG_IDENTITY);
}

/* Checks the node ids in a HELLO: the sender must not be a removed member, its id must fit its name, and it must
 * know this node's id. Ids are meaningful only if neither node is blank. `peer` is the peer with the sender's id, or
 * NULL. */
static enum err check_ids(struct net *net, const struct hello *hello, const struct net_peer *peer, struct why *why)
{
    if (peer == NULL && net_is_removed(net, hello->node)) {
        (void)why_set(why, ERR_REMOVED,
                      "node %u was removed from the cluster: to use this machine again, move its data directory aside, "
                      "start it, and add it unless a member has its name",
                      (unsigned)hello->node);
        return net_count_refusal(net, NET_REFUSAL_REMOVED, ERR_REMOVED);
    }

    /* A node takes its id from its data directory, and its name from its configuration. So if the sender's id belongs
     * to another name, the sender was started on another node's directory. If this node does not know the id,
     * name_of_id stays the sender's name, and the check passes. */
    const char *name_of_id = hello->name;
    if (hello->node == net->self)
        name_of_id = net->name;
    else if (peer != NULL)
        name_of_id = peer->name;
    if (strcmp(name_of_id, hello->name) != 0) {
        (void)why_set(why, ERR_WRONG_IDENTITY, "node %s has the data directory of node %s", hello->name, name_of_id);
        return net_count_refusal(net, NET_REFUSAL_WRONG_NODE, ERR_WRONG_IDENTITY);
    }

    /* hello->to is the id that the sender believes this node to have. It is 0 if the sender only asks who is here. */
    if (hello->to != 0 && hello->to != net->self)
        return refuse_id(net, net->name, net->self, hello->to, why);
    return OK;
}

/* Handles a HELLO whose sender is not in this node's member table. The table may be outdated: the sender may have
 * joined while this node was down. So a sender that belongs to this cluster is admitted, and can then deliver the
 * current table. *ret_peer is set to its new peer. All other senders are refused. */
static enum err admit_non_member(struct net *net, const struct hello *hello, struct net_peer **ret_peer,
                                 struct why *why)
{
    bool is_self_blank = cluster_identity_is_none(&net->identity);
    bool is_peer_blank = cluster_identity_is_none(&hello->identity);

    /* If a sender without a cluster has the address of a member, the operator probably wants to replace that member.
     * Refuse it with a text that names the command for this. */
    const struct net_peer *replaced = find_peer_by_address(net, hello->peer_address);
    if (is_peer_blank && !is_self_blank && replaced != NULL) {
        explain_address_conflict(net, hello->name, replaced->name, replaced->id, hello->peer_address,
                                 /* may_be_replacement */ true, why);
        return net_count_refusal(net, NET_REFUSAL_NO_MEMBER, ERR_WRONG_IDENTITY);
    }

    /* If both nodes have a cluster, it is the same one: check_cluster_identity has run before. net_add_newer_peer can
     * still return NULL, for example if too many such senders are connected. */
    bool is_of_this_cluster = !is_self_blank && !is_peer_blank;
    *ret_peer = NULL;
    if (is_of_this_cluster)
        *ret_peer = net_add_newer_peer(net, hello);
    if (*ret_peer != NULL)
        return OK;

    /* A blank node has no cluster to which the sender could be added. It knows only its configuration. */
    if (is_self_blank) {
        (void)why_set(why, ERR_WRONG_IDENTITY,
                      "'cluster.members' of node %s does not list node %s: list the present members there, and restart "
                      "that node",
                      net->name, hello->name);
    } else {
        (void)why_set(why, ERR_WRONG_IDENTITY,
                      "node %s is not a member yet: a single node adds the nodes that it lists; otherwise run "
                      "'lethectl node add', or 'lethectl node replace' if it succeeds another node",
                      hello->name);
    }
    return net_count_refusal(net, NET_REFUSAL_NO_MEMBER, ERR_WRONG_IDENTITY);
}

/* Calls on_contacted if a node of some cluster has connected and regards this node as a member. is_compatible:
 * check_compatible has passed. */
static void report_inbound(struct net *net, const struct hello *hello, bool is_compatible)
{
    bool is_probe = hello->to == 0; /* it only asks which node listens here */
    if (is_probe || cluster_identity_is_none(&hello->identity) || net->events.on_contacted == NULL)
        return;

    /* A restore may rename the nodes. A node of the old cluster then knows this node by the wrong name, and is not
     * compatible. Report such a node too. */
    if (is_compatible || cluster_part_is_related(&net->part, &hello->identity))
        net->events.on_contacted(hello->node, hello->name, &hello->identity, hello->standing, net->events.arg);
}

enum err net_greet_check(struct net_link *link, const struct hello *hello, const struct net_peer *expected,
                         struct net_peer **ret_peer, struct why *why)
{
    struct net *net = link->net;

    /* Find the sender among the known peers, normally by its id. But a blank node does not know the real ids yet. So if
     * either side is blank, go by the name. */
    bool is_self_blank = cluster_identity_is_none(&net->identity);
    bool is_peer_blank = cluster_identity_is_none(&hello->identity);
    bool has_ids = !is_self_blank && !is_peer_blank;
    struct net_peer *peer =
        has_ids ? net_find_peer(net, hello->node) : find_peer_by_name(net, hello->name, hello->incarnation);
    *ret_peer = peer;

    enum err err = check_certificate(link, hello, why);
    if (err != OK)
        return err;

    /* Call report_inbound even if the check has failed, for the sake of relatives. */
    err = check_compatible(net, hello, expected, why);
    if (expected == NULL)
        report_inbound(net, hello, /* is_compatible */ err == OK);
    if (err != OK)
        return err;

    err = check_cluster_identity(net, hello, why);
    if (err == OK && has_ids)
        err = check_ids(net, hello, peer, why);
    if (err != OK)
        return err;

    /* If this node made the connection, the sender has the expected name (check_compatible). It may still be the wrong
     * peer: a member and its replacement can share a name, and differ only in their ids. */
    if (expected != NULL && peer != expected) {
        node_id sender_id = peer != NULL ? peer->id : hello->node;
        return refuse_id(net, hello->name, sender_id, expected->id, why);
    }

    if (peer == NULL) {
        err = admit_non_member(net, hello, ret_peer, why);
        if (err != OK)
            return err;
        peer = *ret_peer;
    }

    if (is_self_blank && hello->feature_level < net->restored_level) {
        (void)why_set(
            why, ERR_WRONG_FORMAT,
            "node %s supports feature level %u, and the restored data has level %u: start it with a newer build",
            hello->name, hello->feature_level, net->restored_level);
        return net_count_refusal(net, NET_REFUSAL_VERSION, ERR_WRONG_FORMAT);
    }

    /* Last, make sure that the sender has not lost data since this node saw it, and remember its current start for the
     * next handshake. This protects votes and log entries. A blank node has no part in either, so it skips this. */
    if (is_self_blank)
        return OK;
    err = check_data_directory(net, peer, hello, why);
    return err == OK ? save_peer_start(net, peer, hello, why) : err;
}
