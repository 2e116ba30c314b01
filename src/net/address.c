/* SPDX-License-Identifier: Apache-2.0 */
/* Formats addresses, and resolves host names without blocking the loop.
 *
 * getaddrinfo(3) cannot be cancelled, and may take half a minute if no name server answers. So each lookup runs in a
 * detached thread, which posts the result to the loop (net_post). The code that started the lookup and the thread
 * each hold a reference to it. net_address_cancel sets `loop` to NULL under the lock, and the thread posts its
 * result under the same lock, so it never posts to a loop that was freed. Each outgoing connection has at most one
 * lookup at a time. */
#include "net/address.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/address.h"
#include "base/alloc.h"
#include "net/loop.h"
#include "sys/thread.h"

enum { MAPPED_IPV4_OFFSET = 12 }; /* where the IPv4 address is in an IPv6 address of the form ::ffff:a.b.c.d */

struct net_lookup {
    struct mutex lock;
    unsigned refs;         /* under lock */
    struct net_loop *loop; /* borrowed; under lock; NULL: cancelled */
    net_on_addresses *on_done;
    void *arg; /* borrowed */
    char text[NET_ADDRESS_MAX_BYTES];
    /* the result */
    enum err err;
    struct net_addresses found;
    struct why why;
};

void net_address_format(const struct sockaddr *raw, socklen_t len, char ret_text[NET_ADDRESS_TEXT_SIZE])
{
    char host[INET6_ADDRSTRLEN] = "?";
    char port[8] = "?";
    const struct sockaddr_in6 *v6 = (const void *)raw;
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    if (raw->sa_family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr)) { /* show it as plain IPv4 */
        v4.sin_port = v6->sin6_port;
        memcpy(&v4.sin_addr, v6->sin6_addr.s6_addr + MAPPED_IPV4_OFFSET, sizeof(v4.sin_addr));
        raw = (const struct sockaddr *)&v4;
        len = sizeof(v4);
    }

    (void)getnameinfo(raw, len, host, sizeof(host), port, sizeof(port), NI_NUMERICHOST | NI_NUMERICSERV);
    const char *format = raw->sa_family == AF_INET6 ? "[%s]:%s" : "%s:%s";
    (void)snprintf(ret_text, NET_ADDRESS_TEXT_SIZE, format, host, port);
}

/* Resolves "host:port" with getaddrinfo(3) and these flags. Blocks, unless flags has AI_NUMERICHOST. */
static enum err look_up(const char *text, int flags, struct net_addresses *ret, struct why *why)
{
    size_t len = strlen(text);
    if (len >= NET_ADDRESS_MAX_BYTES)
        return why_set(why, ERR_BAD_PARAMETER, "an address of %zu bytes is longer than %d", len,
                       NET_ADDRESS_MAX_BYTES - 1);

    /* An empty host means all interfaces, which makes sense only for an address to listen on (AI_PASSIVE). */
    struct host_port address;
    unsigned allowed = ADDRESS_PORT_0 | (flags & AI_PASSIVE ? ADDRESS_NO_HOST : 0u);
    enum err err = address_parse(bytes_of(text, len), allowed, &address, why);
    if (err != OK)
        return err;

    char host[NET_ADDRESS_MAX_BYTES], port[sizeof("65535")];
    (void)snprintf(host, sizeof(host), "%.*s", (int)address.host.len, (const char *)address.host.data);
    (void)snprintf(port, sizeof(port), "%u", address.port);

    struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    hints.ai_flags = flags | AI_NUMERICSERV;
    struct addrinfo *list = NULL;
    int failed = getaddrinfo(host[0] == '\0' ? NULL : host, port, &hints, &list);
    if (failed != 0)
        return why_set(why, ERR_BAD_PARAMETER, "cannot resolve host '%s': %s", host, gai_strerror(failed));

    *ret = (struct net_addresses){0};
    for (struct addrinfo *at = list; at != NULL && ret->count < NET_ADDRESSES_MAX; at = at->ai_next) {
        struct net_address *item = &ret->items[ret->count++];
        memcpy(&item->raw, at->ai_addr, at->ai_addrlen);
        item->len = at->ai_addrlen;
    }
    freeaddrinfo(list);
    return OK;
}

enum err net_address_of_listener(const char *text, struct net_address *ret, struct why *why)
{
    struct net_addresses found;
    enum err err = look_up(text, AI_PASSIVE, &found, why);
    if (err != OK)
        return err;
    *ret = found.items[0];
    return OK;
}

bool net_address_of_inbound(const char *remote, const char *configured, struct net_address *ret)
{
    struct net_addresses found;
    char text[NET_ADDRESS_MAX_BYTES];
    unsigned port = address_of(configured).port;
    bool is_numeric = look_up(configured, AI_NUMERICHOST, &found, NULL) == OK;
    if (port == 0 || is_numeric)
        return false;

    (void)snprintf(text, sizeof(text), "%.*s:%u", (int)address_of(remote).written_host.len, remote, port);
    if (look_up(text, AI_NUMERICHOST, &found, NULL) != OK)
        return false;
    *ret = found.items[0];
    return true;
}

static void lookup_unref(struct net_lookup *lookup)
{
    mutex_lock(&lookup->lock);
    bool is_last = --lookup->refs == 0;
    mutex_unlock(&lookup->lock);
    if (is_last) {
        mutex_done(&lookup->lock);
        free(lookup);
    }
}

/* Passes the result of a lookup to on_done, unless the lookup was cancelled meanwhile. Thread: loop */
static void deliver_result(void *arg)
{
    struct net_lookup *lookup = arg;
    net_on_addresses *on_done = lookup->on_done;
    bool is_cancelled = lookup->loop == NULL; /* needs no lock, because only this thread cancels */
    if (!is_cancelled) {
        if (lookup->err == OK)
            on_done(&lookup->found, NULL, lookup->arg);
        else
            on_done(NULL, &lookup->why, lookup->arg);
        /* Release the reference of the code that started the lookup. For a cancelled lookup, net_address_cancel has
         * done that. */
        lookup_unref(lookup);
    }
    lookup_unref(lookup); /* the thread's reference */
}

/* The thread of a lookup: resolves the name, and posts the result to the loop. */
static void *lookup_thread(void *arg)
{
    struct net_lookup *lookup = arg;
    struct net_addresses found;
    struct why why = {0};
    enum err err = look_up(lookup->text, AI_ADDRCONFIG, &found, &why);
    if (err != OK) /* AI_ADDRCONFIG finds nothing in a container that has only a loopback address */
        err = look_up(lookup->text, 0, &found, &why);

    mutex_lock(&lookup->lock);
    lookup->err = err;
    lookup->why = why;
    if (err == OK)
        lookup->found = found;
    bool is_wanted = lookup->loop != NULL;
    if (is_wanted)
        net_post(lookup->loop, deliver_result, lookup); /* deliver_result releases this thread's reference */
    mutex_unlock(&lookup->lock);

    if (!is_wanted)
        lookup_unref(lookup);
    return NULL;
}

struct net_lookup *net_address_resolve(struct net_loop *loop, const char *text, net_on_addresses *on_done, void *arg,
                                       struct net_addresses *ret, enum err *ret_err, struct why *why)
{
    *ret_err = look_up(text, AI_NUMERICHOST, ret, why);
    if (*ret_err == OK)
        return NULL;

    /* look_up has failed either because the host is a name, or because the text is malformed. In the second case,
     * return with the error that look_up has set. */
    struct host_port unused;
    if (strlen(text) >= NET_ADDRESS_MAX_BYTES ||
        address_parse(bytes_of_string(text), ADDRESS_PORT_0, &unused, /* why */ NULL) != OK)
        return NULL;

    struct net_lookup *lookup = alloc_zero(sizeof(*lookup));
    mutex_init(&lookup->lock);
    lookup->refs = 2; /* the caller's and the thread's */
    lookup->loop = loop;
    lookup->on_done = on_done;
    lookup->arg = arg;
    memcpy(lookup->text, text, strlen(text) + 1);

    pthread_t thread;
    int failed = pthread_create(&thread, NULL, lookup_thread, lookup);
    if (failed != 0) {
        mutex_done(&lookup->lock);
        free(lookup);
        *ret_err = why_set(why, ERR_IO, "cannot create a thread for a lookup: %s", strerror(failed));
        return NULL;
    }
    (void)pthread_detach(thread);
    return lookup;
}

void net_address_cancel(struct net_lookup *lookup)
{
    if (lookup == NULL)
        return;
    mutex_lock(&lookup->lock);
    lookup->loop = NULL;
    mutex_unlock(&lookup->lock);
    lookup_unref(lookup);
}
