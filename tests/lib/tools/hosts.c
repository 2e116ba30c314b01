/* SPDX-License-Identifier: Apache-2.0 */
/* Lets a program into which it is preloaded reach db1.example.org to db9.example.org, the machines of the guides. It
 * needs no privileges, because the servers really listen on free ports of 127.0.0.1. It includes clock.c too.
 *
 * The name dbN.example.org resolves to 127.77.0.N. A connection to port P of that address goes to the port that the
 * variable PRELOAD_ROUTE_N_P names, and is refused if there is no such variable. Each process can have its own routes,
 * so a test can lead the link between two nodes through a proxy.
 *
 * Thread: any. */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "clock.c"

enum { NETWORK = 127 << 24 | 77 << 16, HOST_MASK = 0xff };

int getaddrinfo(const char *restrict host, const char *restrict service, const struct addrinfo *restrict hints,
                struct addrinfo **restrict ret)
{
    __typeof__(&getaddrinfo) really = (__typeof__(&getaddrinfo))dlsym(RTLD_NEXT, "getaddrinfo");
    char digit[2];
    int end = 0;
    bool is_ours = host != NULL && sscanf(host, "db%1[1-9].example.org%n", digit, &end) == 1 && host[end] == '\0';
    if (!is_ours || (hints != NULL && (hints->ai_flags & AI_NUMERICHOST) != 0))
        return really(host, service, hints, ret);

    /* AI_ADDRCONFIG would find no address on a machine that has only the loopback interface. */
    struct addrinfo wanted = hints != NULL ? *hints : (struct addrinfo){0};
    wanted.ai_flags &= ~AI_ADDRCONFIG;
    char address[INET_ADDRSTRLEN];
    snprintf(address, sizeof(address), "127.77.0.%s", digit);
    return really(address, service, &wanted, ret);
}

int connect(int socket, const struct sockaddr *address, socklen_t size)
{
    struct sockaddr_in target = {0};
    if (address != NULL && size >= sizeof(target) && address->sa_family == AF_INET)
        memcpy(&target, address, sizeof(target));
    uint32_t host = ntohl(target.sin_addr.s_addr);
    if ((host & ~(uint32_t)HOST_MASK) != NETWORK)
        return (int)syscall(SYS_connect, socket, address, size);

    char name[64];
    snprintf(name, sizeof(name), "PRELOAD_ROUTE_%u_%u", host & HOST_MASK, ntohs(target.sin_port));
    const char *port = getenv(name);
    if (port == NULL) {
        errno = ECONNREFUSED;
        return -1;
    }

    target.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    target.sin_port = htons((uint16_t)strtoul(port, NULL, 10));
    return (int)syscall(SYS_connect, socket, &target, sizeof(target));
}
