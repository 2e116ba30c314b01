/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the listening sockets, formats socket addresses, and raises the limit of open files (listen.h). */
#include "http/server/listen.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/address.h"
#include "http/request/limits.h"
#include "http/request/path.h"
#include "sys/log.h"
#include "sys/process.h"

enum { LISTEN_BACKLOG = 4096 };

/* Makes a new socket listen on this address. Returns false, with errno set, if that fails. */
static bool bind_and_listen(int fd, const struct addrinfo *info)
{
    int one = 1, zero = 0;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one)) != 0)
        return false;

    /* An IPv6 socket also accepts IPv4 clients. */
    if (info->ai_family == AF_INET6 && setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &zero, sizeof(zero)) != 0)
        return false;
    return bind(fd, info->ai_addr, info->ai_addrlen) == 0 && listen(fd, LISTEN_BACKLOG) == 0;
}

/* Returns a socket that listens on this address, or -1 with errno set. */
static int try_listen(const struct addrinfo *info)
{
    int fd = socket(info->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    if (bind_and_listen(fd, info))
        return fd;

    int saved_errno = errno;
    close(fd);
    errno = saved_errno;
    return -1;
}

/* Writes "host:port" with the port that fd is bound to. If port 0 was configured, the system has chosen it. */
static void print_bound_address(char *ret_address, int fd, const char *host)
{
    struct sockaddr_storage address;
    socklen_t len = sizeof(address);
    unsigned port = 0;
    if (getsockname(fd, (struct sockaddr *)&address, &len) == 0) {
        if (address.ss_family == AF_INET6)
            port = ntohs(((struct sockaddr_in6 *)&address)->sin6_port);
        else
            port = ntohs(((struct sockaddr_in *)&address)->sin_port);
    }
    snprintf(ret_address, LISTEN_ADDRESS_SIZE, strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, port);
}

enum err listen_open(const char *option, const char *listen_text, int *ret_fd, char ret_address[LISTEN_ADDRESS_SIZE],
                     struct why *why)
{
    char host[256], port[sizeof("65535")];
    struct host_port address;
    if (address_parse(bytes_of_string(listen_text), ADDRESS_PORT_0, &address, /* why */ NULL) != OK ||
        strlen(listen_text) >= sizeof(host))
        return why_set(why, ERR_BAD_CONFIG, "'%s' is '%.80s', but must be host:port", option, listen_text);
    snprintf(host, sizeof(host), "%.*s", (int)address.host.len, (const char *)address.host.data);
    snprintf(port, sizeof(port), "%u", address.port);

    struct addrinfo hints = {.ai_family = AF_UNSPEC,
                             .ai_socktype = SOCK_STREAM,
                             .ai_flags = AI_PASSIVE | AI_NUMERICSERV},
                    *found = NULL;
    int fault = getaddrinfo(host, port, &hints, &found);
    if (fault != 0)
        return why_set(why, ERR_BAD_CONFIG, "'%s' is '%.80s', which cannot be resolved: %s", option, listen_text,
                       gai_strerror(fault));

    /* A name can have several addresses. Use the first one that works. */
    int fd = -1;
    for (const struct addrinfo *info = found; info != NULL && fd < 0; info = info->ai_next)
        fd = try_listen(info);
    int listen_errno = errno;
    freeaddrinfo(found);

    /* "::" means all interfaces; without IPv6, use those of IPv4 */
    if (fd < 0 && listen_errno == EAFNOSUPPORT && strcmp(host, "::") == 0) {
        char any[sizeof("0.0.0.0:") + sizeof(port)];
        snprintf(any, sizeof(any), "0.0.0.0:%s", port);
        return listen_open(option, any, ret_fd, ret_address, why);
    }
    if (fd < 0)
        return why_set(why, ERR_IO, "cannot listen on '%.80s': %s", listen_text, strerror(listen_errno));

    print_bound_address(ret_address, fd, host);
    *ret_fd = fd;
    return OK;
}

void listen_format_remote(const struct sockaddr *address, char ret_text[LISTEN_REMOTE_SIZE])
{
    char host[INET6_ADDRSTRLEN] = "";
    bool is_v4 = address != NULL && address->sa_family == AF_INET;
    bool is_v6 = address != NULL && address->sa_family == AF_INET6;
    const struct sockaddr_in6 *v6 = (const void *)address;
    const struct sockaddr_in *v4 = (const void *)address;

    if (is_v6 && inet_ntop(AF_INET6, &v6->sin6_addr, host, sizeof(host)) != NULL)
        snprintf(ret_text, LISTEN_REMOTE_SIZE, "[%s]:%u", host, ntohs(v6->sin6_port));
    else if (is_v4 && inet_ntop(AF_INET, &v4->sin_addr, host, sizeof(host)) != NULL)
        snprintf(ret_text, LISTEN_REMOTE_SIZE, "%s:%u", host, ntohs(v4->sin_port));
    else
        snprintf(ret_text, LISTEN_REMOTE_SIZE, "-");
}

uint32_t listen_raise_file_limit(uint32_t max_connections)
{
    /* Each daemon serves up to HTTP_DAEMON_CONNECTIONS connections. It needs FDS_PER_DAEMON descriptors: one for each
     * connection, a few for itself, and some for the lobby. */
    enum {
        DAEMON_OWN_FDS = 3,
        LOBBY_FDS = HTTP_DAEMON_CONNECTIONS / HTTP_LOBBY_DIVISOR,
        FDS_PER_DAEMON = HTTP_DAEMON_CONNECTIONS + DAEMON_OWN_FDS + LOBBY_FDS
    };
    uint64_t needed_fds = (uint64_t)max_connections * FDS_PER_DAEMON / HTTP_DAEMON_CONNECTIONS + HTTP_OTHER_DESCRIPTORS;
    uint64_t limit = process_raise_file_limit();
    if (limit >= needed_fds)
        return max_connections;

    /* The limit is too low, so allow fewer connections. First set descriptors aside for the store and the rest of the
     * process, but at most half of them. */
    uint64_t fds_for_clients = limit - MIN(limit / 2, (uint64_t)HTTP_OTHER_DESCRIPTORS);
    uint32_t allowed =
        (uint32_t)MIN(fds_for_clients * HTTP_DAEMON_CONNECTIONS / FDS_PER_DAEMON, (uint64_t)max_connections);
    log_warn("http", "the limit of open files is too low for 'http.max_connections'",
             "limit=%" PRIu64 " needed=%" PRIu64 " max_connections=%u allowed=%u", limit, needed_fds, max_connections,
             allowed);
    return allowed;
}
