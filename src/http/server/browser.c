/* SPDX-License-Identifier: Apache-2.0 */
/* Protects against cross-site requests, by the rules of browser.h. */
#include "http/server/browser.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/address.h"
#include "base/alloc.h"
#include "http/request/route.h"
#include "http/server/server.h"

enum { HOST_NAME_SIZE = 256 };

/* Copies the host name of "name:port", without the port, a path or a trailing dot. Returns false for an IP address,
 * and for a name that is too long. */
static bool copy_host_name(const char *authority, char ret_name[HOST_NAME_SIZE])
{
    struct in_addr address;
    /* A text that is no address counts as a name, so that it does not pass for an IP address. */
    struct host_port parts = {.host = bytes_of(authority, strcspn(authority, "/"))};
    enum err err = address_parse(parts.host, ADDRESS_PORT_0 | ADDRESS_NO_PORT, &parts, /* why */ NULL);
    size_t len = parts.host.len;
    if ((err == OK && parts.written_host.len > len) || len >= HOST_NAME_SIZE) /* an IPv6 address is in brackets */
        return false;

    if (len > 0 && authority[len - 1] == '.')
        len--;
    memcpy(ret_name, authority, len);
    ret_name[len] = '\0';
    return inet_pton(AF_INET, ret_name, &address) != 1;
}

/* Returns whether authority, "host:port", has this host name. */
static bool has_host_name(const char *authority, const char *name)
{
    char other[HOST_NAME_SIZE];
    return copy_host_name(authority, other) && strcasecmp(other, name) == 0;
}

/* Returns whether name is the host in the HTTP address or the cluster address of any node of the cluster. */
static bool is_host_of_a_node(const struct http *http, const char *name)
{
    struct node_cluster *cluster = alloc(sizeof(*cluster));
    bool ret = false;
    node_get_cluster(http->shared.node, cluster);
    for (uint32_t i = 0; i < cluster->peers_count && !ret; i++)
        ret = has_host_name(cluster->peers[i].http_address, name) || has_host_name(cluster->peers[i].address, name);
    free(cluster);
    return ret;
}

/* Returns whether name is the host of an allowed origin (`http.cors_origins`). The origin "*" allows every name. */
static bool is_host_of_allowed_origin(const struct cors *cors, const char *name)
{
    for (uint32_t i = 0; i < cors->count; i++) {
        const char *authority = strstr(cors->origins[i], "://");
        if (cors->is_any || (authority != NULL && has_host_name(authority + strlen("://"), name)))
            return true;
    }
    return false;
}

/* Returns whether a Host header is safe from DNS rebinding: an IP address, a configured name, or a name that an
 * attacker cannot register: one without a dot (`localhost`, a container), or Docker's name for its host. */
static bool is_known_host(const struct http *http, const char *host)
{
    char name[HOST_NAME_SIZE];
    if (host == NULL || host[0] == '\0') /* not a browser: browsers always send Host */
        return true;
    if (strlen(host) >= HOST_NAME_SIZE)
        return false;

    if (!copy_host_name(host, name)) /* an IP address */
        return true;
    if (strchr(name, '.') == NULL || strcasecmp(name, "host.docker.internal") == 0)
        return true;
    return has_host_name(http->address, name) || has_host_name(http->admin_address, name) ||
           is_host_of_allowed_origin(&http->cors, name) || is_host_of_a_node(http, name);
}

/* Returns false if a browser has sent the request for a page of another origin. Sec-Fetch-Site says so directly.
 * Without that header, Origin must match Host. */
static bool is_same_origin(const struct request_headers *headers)
{
    if (headers->fetch_site != NULL)
        return strcmp(headers->fetch_site, "same-origin") == 0 ||
               strcmp(headers->fetch_site, "none") == 0; /* none: the user entered the address */

    if (headers->origin == NULL)
        return true; /* not a browser */
    const char *authority = strstr(headers->origin, "://");
    return authority != NULL && headers->host != NULL && strcasecmp(authority + strlen("://"), headers->host) == 0;
}

enum err browser_check(const struct http *http, const struct request *req, struct why *why)
{
    const struct request_headers *headers = &req->headers;

    /* OPTIONS requests (which have no route), health checks and static files (ACCESS_ANY_HOST) are harmless. */
    if (http->access.has_tokens || req->route == NULL || (req->route->access & ACCESS_ANY_HOST) != 0)
        return OK;

    if (!is_known_host(http, headers->host))
        return why_set(why, ERR_FORBIDDEN,
                       "the host name '%.100s' is unknown; use an IP address, or add the name to "
                       "'http.cors_origins', as in http://%.100s",
                       headers->host, headers->host);

    /* A GET changes nothing. Any other request from a page must have this node's origin, or a configured one. */
    if (strcmp(req->route->method, "GET") == 0 || is_same_origin(headers) || cors_allows(&http->cors, req))
        return OK;
    return why_set(why, ERR_FORBIDDEN,
                   "web pages of the origin '%.100s' may not send this; 'http.cors_origins' can allow it",
                   headers->origin == NULL ? "" : headers->origin);
}
