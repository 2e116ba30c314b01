/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out which node listens at an address, before that node is a member. A probe connects to each address of the
 * host until one replies to its HELLO. The other side usually refuses the handshake, because it does not know this
 * node, but its reply still identifies it. The connection is then closed. With TLS the other side must show a valid
 * certificate. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "net/inner.h"
#include "wire/level.h"
#include "wire/limits.h"

_Static_assert((int)NET_CLUSTER_ID_MAX_BYTES == (int)WIRE_CLUSTER_ID_MAX_BYTES, "as in a HELLO");

struct net_probe {
    struct list item; /* in net->probes */
    struct net *net;
    uint64_t number;
    struct net_lookup *lookup; /* running lookup of the host name */
    struct net_addresses addresses;
    unsigned address_index;
    struct net_link *link; /* owned; NULL: none */
    struct net_timer timer;
    net_on_probed *on_done;
    void *arg;
    bool is_answered;
    struct net_answer answer;
    struct why why; /* why the last address failed */
};

static void probe_free(struct net_probe *probe)
{
    list_remove(&probe->item);
    net_address_cancel(probe->lookup);
    net_link_free(probe->link);
    net_timer_done(&probe->timer);
    free(probe);
}

/* Reports the result and frees the probe. It runs from a timer, so that a link is never freed in its own callbacks. */
static void report_and_free(void *arg)
{
    struct net_probe *probe = arg;
    probe->on_done(probe->number, probe->is_answered ? &probe->answer : NULL, &probe->why, probe->arg);
    probe_free(probe);
}

/* Ends the probe: the timer calls report_and_free after the current callback has returned to the loop. */
static void end_soon(struct net_probe *probe)
{
    net_timer_set(&probe->timer, 0);
}

static void copy_truncated(char *to, size_t size, struct bytes from)
{
    size_t len = from.len < size ? from.len : size - 1;
    if (len > 0)
        memcpy(to, from.data, len);
    to[len] = '\0';
}

/* Called when the probe's link is connected. Sends this node's HELLO. */
static void on_connected(struct net_link *link)
{
    struct hello hello;
    struct buf buf = BUF_INIT;

    /* The HELLO names no receiver. A node that finds itself named would conclude that it is a member of this node's
     * cluster (on_contacted in net.h). */
    net_fill_hello(link->net, /* to */ NULL, HELLO_LANE_MAIN, &hello);
    hello_encode(&buf, &hello);
    net_link_write(link, buf_bytes(&buf));
    buf_done(&buf);
}

/* Handles the reply to the probe's HELLO: copies what the node says about itself to probe->answer, and ends the
 * probe. After an error the link is closed, and on_closed tries the next address. */
static enum err on_frame(struct net_link *link, const struct frame *frame, struct why *why)
{
    struct net_probe *probe = link->arg;
    struct hello_reply reply;

    if (frame->kind != FRAME_HELLO_REPLY)
        return why_set(why, ERR_BAD_FORMAT, "the reply is not from a Lethe node");
    enum err err = net_link_check_account(link, why);
    if (err == OK)
        err = hello_decode_reply(frame->body, &reply, why);
    if (err != OK)
        return err;

    /* With TLS, the reply counts only if the node has the certificate for the name that it claims. */
    const struct hello *hello = &reply.hello;
    if (link->session != NULL) {
        err = net_tls_check(link->net->tls, link->session, hello->name, why);
        if (err != OK)
            return err;
    }

    bool speaks = hello_common_version(hello) != 0 && hello->feature_level >= WIRE_LEVEL_2;
    probe->answer = (struct net_answer){.node = hello->node,
                                        .incarnation = hello->incarnation,
                                        .feature_level = hello->feature_level,
                                        .slot_count = hello->slot_count,
                                        .identity = hello->identity,
                                        .standing = hello->standing,
                                        .part = hello->part,
                                        .refusal = reply.err,
                                        .speaks = speaks};
    memcpy(probe->answer.name, hello->name, NAME_SIZE);
    copy_truncated(probe->answer.cluster_id, sizeof(probe->answer.cluster_id), hello->cluster_id);
    copy_truncated(probe->answer.zone, sizeof(probe->answer.zone), hello->zone);

    probe->is_answered = true;
    end_soon(probe);
    return OK;
}

/* There is nothing to do, because a probe sends only its HELLO. */
static void on_writable(struct net_link *link)
{
    (void)link;
}

static void probe_try_addresses(struct net_probe *probe);

/* Called when the probe's link has closed or failed to connect. Tries the next address, unless a node has answered. */
static void on_closed(struct net_link *link, enum net_close cause, const struct why *why)
{
    struct net_probe *probe = link->arg;
    (void)cause;
    probe->link = NULL;
    if (!probe->is_answered) {
        probe->why = *why;
        probe->address_index++;
        probe_try_addresses(probe);
    }
}

static const struct net_link_owner probe_owner = {
    .on_connected = on_connected,
    .on_frame = on_frame,
    .on_writable = on_writable,
    .on_closed = on_closed,
};

/* Starts to connect to the address at address_index. If that fails at once, goes on to the next address. Ends the probe
 * if none is left. A later failure arrives in on_closed. */
static void probe_try_addresses(struct net_probe *probe)
{
    for (; probe->address_index < probe->addresses.count; probe->address_index++) {
        const struct net_address *address = &probe->addresses.items[probe->address_index];
        if (net_link_connect(probe->net, &probe_owner, address, &probe->link, &probe->why) == OK) {
            probe->link->arg = probe;
            return;
        }
    }
    end_soon(probe);
}

/* Continues net_probe after the lookup of the host name. found is NULL if the lookup has failed. */
static void on_addresses(const struct net_addresses *found, const struct why *why, void *arg)
{
    struct net_probe *probe = arg;
    probe->lookup = NULL;
    if (found == NULL) {
        probe->why = *why;
        end_soon(probe);
        return;
    }
    probe->addresses = *found;
    probe_try_addresses(probe);
}

void net_probe(struct net *net, const char *address, uint64_t number, net_on_probed *on_done, void *arg)
{
    struct net_probe *probe = alloc_zero(sizeof(*probe));
    enum err err = OK;
    probe->net = net;
    probe->number = number;
    probe->on_done = on_done;
    probe->arg = arg;
    list_append(&net->probes, &probe->item);

    /* end_soon starts this timer, so that on_done is never called before net_probe has returned. */
    net_timer_init(&probe->timer, net->loop, report_and_free, probe);

    probe->lookup = net_address_resolve(net->loop, address, on_addresses, probe, &probe->addresses, &err, &probe->why);
    if (probe->lookup != NULL)
        return;
    if (err != OK)
        end_soon(probe);
    else
        probe_try_addresses(probe);
}

void net_probes_cancel(struct net *net)
{
    for (struct list *item = list_first(&net->probes); item != NULL; item = list_first(&net->probes))
        probe_free(CONTAINER_OF(item, struct net_probe, item));
}
