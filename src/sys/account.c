/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the socket at the other end of a connection with sock_diag(7), which takes a few microseconds. Emulators such
 * as qemu-user, and some sandboxes and kernels, lack that interface. There the socket is searched in /proc/net, which
 * takes longer the more sockets the machine has. */
#include "sys/account.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/alloc.h"

struct accounts {
    int diag_fd; /* owned; -1: there is no sock_diag */
    uint32_t last_request;
    uid_t own;
    uid_t starter;        /* who has started this process as root with sudo; otherwise root */
    bool is_own_distinct; /* see is_distinct */
};

/* One end of a connection. */
struct end {
    struct in6_addr address; /* an IPv4 address is mapped, as in ::ffff:127.0.0.1 */
    in_port_t port;          /* in network byte order */
};

/* A socket that the kernel has found. */
struct found {
    uid_t owner;
    bool is_open; /* a process has it. Otherwise `owner` means nothing, and is often 0, as for root */
};

/* Returns the number at this position in the first line of a file, or `otherwise` if the file cannot be read. */
static unsigned long read_number(const char *path, int position, unsigned long otherwise)
{
    char line[128];
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return otherwise;
    char *at = fgets(line, sizeof(line), file);
    (void)fclose(file);

    unsigned long ret = otherwise;
    for (int i = 0; at != NULL && i <= position; i++)
        ret = strtoul(at, &at, 10);
    return ret;
}

/* Whether the kernel reports this id for only one account. In a user namespace, it reports the overflow id for all
 * accounts that have no id there. */
static bool is_distinct(uid_t id)
{
    enum { USUAL_OVERFLOW_ID = 65534 };
    bool have_all_ids = read_number("/proc/self/uid_map", /* the count */ 2, 0) == UINT32_MAX;
    return have_all_ids || id != read_number("/proc/sys/kernel/overflowuid", 0, USUAL_OVERFLOW_ID);
}

/* Returns the account that has become root with sudo, or 0. Whoever can set SUDO_UID for a process of root controls that
 * process anyway. */
static uid_t find_starter(void)
{
    const char *text = getenv("SUDO_UID");
    if (geteuid() != 0 || text == NULL)
        return 0;
    char *end = NULL;
    unsigned long id = strtoul(text, &end, 10);
    return *end == '\0' && id < UINT32_MAX && is_distinct((uid_t)id) ? (uid_t)id : 0;
}

struct accounts *accounts_new(void)
{
    struct accounts *accounts = alloc_zero(sizeof(*accounts));
    accounts->diag_fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    accounts->own = geteuid();
    accounts->starter = find_starter();
    accounts->is_own_distinct = is_distinct(accounts->own);
    return accounts;
}

void accounts_free(struct accounts *accounts)
{
    if (accounts != NULL && accounts->diag_fd >= 0)
        close(accounts->diag_fd);
    free(accounts);
}

/* Reads the local or the remote end of fd. Returns false if the connection was reset, or is not one of TCP/IP. */
static bool read_end(int fd, bool is_remote, struct end *ret)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } name = {.v6 = {0}};
    socklen_t len = sizeof(name);
    if ((is_remote ? getpeername(fd, &name.any, &len) : getsockname(fd, &name.any, &len)) != 0)
        return false;

    if (name.any.sa_family == AF_INET6) {
        *ret = (struct end){name.v6.sin6_addr, name.v6.sin6_port};
        return true;
    }
    *ret = (struct end){.address.s6_addr32 = {0, 0, htonl(0xffff), name.v4.sin_addr.s_addr}, .port = name.v4.sin_port};
    return name.any.sa_family == AF_INET;
}

/* Asks sock_diag for the socket at `from` that is connected to `to`. */
static bool find_by_diag(struct accounts *accounts, const struct end *from, const struct end *to, struct found *ret)
{
    struct {
        struct nlmsghdr header;
        struct inet_diag_req_v2 body;
    } request = {
        .header = {.nlmsg_len = sizeof(request),
                   .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                   .nlmsg_flags = NLM_F_REQUEST,
                   .nlmsg_seq = ++accounts->last_request},
        /* The kernel also finds an IPv4 socket by its mapped addresses. */
        .body = {.sdiag_family = AF_INET6,
                 .sdiag_protocol = IPPROTO_TCP,
                 .id = {.idiag_sport = from->port,
                        .idiag_dport = to->port,
                        .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}},
    };
    memcpy(request.body.id.idiag_src, &from->address, sizeof(from->address));
    memcpy(request.body.id.idiag_dst, &to->address, sizeof(to->address));
    if (accounts->diag_fd < 0 || send(accounts->diag_fd, &request, sizeof(request), 0) < 0)
        return false;

    /* The kernel has queued its reply by now. The attributes that follow the body are cut off. */
    struct {
        struct nlmsghdr header;
        struct inet_diag_msg body;
    } reply = {0};
    ssize_t len;
    do
        len = recv(accounts->diag_fd, &reply, sizeof(reply), 0);
    while (len > 0 && reply.header.nlmsg_seq != request.header.nlmsg_seq);

    /* If there is no such connection, the kernel answers with a socket that listens at `from`. That has no dport. */
    if (len != sizeof(reply) || reply.header.nlmsg_type != SOCK_DIAG_BY_FAMILY || reply.body.id.idiag_dport != to->port)
        return false;
    *ret = (struct found){.owner = reply.body.idiag_uid, .is_open = reply.body.idiag_inode != 0};
    return true;
}

enum { END_TEXT_SIZE = 40 };

/* Formats an end as /proc/net/tcp6 does. An IPv4 address in /proc/net/tcp lacks the first three words. */
static void format_end(const struct end *end, char ret_text[END_TEXT_SIZE])
{
    const uint32_t *words = end->address.s6_addr32;
    (void)snprintf(ret_text, END_TEXT_SIZE, "%08X%08X%08X%08X:%04X", words[0], words[1], words[2], words[3],
                   ntohs(end->port));
}

static bool find_in_table(const char *path, const char *from, const char *to, struct found *ret)
{
    FILE *table = fopen(path, "re");
    if (table == NULL)
        return false;

    bool is_found = false;
    char line[256], local[END_TEXT_SIZE], remote[END_TEXT_SIZE], owner[16], inode[24];
    while (!is_found && fgets(line, sizeof(line), table) != NULL) {
        int count = sscanf(line, "%*s %39s %39s %*s %*s %*s %*s %15s %*s %23s", local, remote, owner, inode);
        is_found = count == 4 && strcmp(local, from) == 0 && strcmp(remote, to) == 0;
    }
    (void)fclose(table);

    if (is_found)
        *ret = (struct found){.owner = (uid_t)strtoul(owner, NULL, 10), .is_open = strcmp(inode, "0") != 0};
    return is_found;
}

/* Like find_by_diag. A connection of IPv4 can be in either table, because a socket of IPv6 can make one too. */
static bool find_in_proc(const struct end *from, const struct end *to, struct found *ret)
{
    enum { MAPPING_DIGITS = 24 };
    char from_text[END_TEXT_SIZE], to_text[END_TEXT_SIZE];
    format_end(from, from_text);
    format_end(to, to_text);
    if (IN6_IS_ADDR_V4MAPPED(&from->address) &&
        find_in_table("/proc/net/tcp", from_text + MAPPING_DIGITS, to_text + MAPPING_DIGITS, ret))
        return true;
    return find_in_table("/proc/net/tcp6", from_text, to_text, ret);
}

enum account accounts_find_peer(struct accounts *accounts, int fd)
{
    struct end local, remote;
    struct found found = {0};
    if (!read_end(fd, /* is_remote */ false, &local) || !read_end(fd, /* is_remote */ true, &remote))
        return ACCOUNT_GONE;
    bool is_found = find_by_diag(accounts, &remote, &local, &found) || find_in_proc(&remote, &local, &found);

    /* If the connection was reset meanwhile, the socket that was found can be a later one with the same ports. */
    if (!read_end(fd, /* is_remote */ true, &remote))
        return ACCOUNT_GONE;
    if (!is_found)
        return ACCOUNT_UNKNOWN;
    if (!found.is_open)
        return ACCOUNT_GONE;
    if (found.owner == accounts->own)
        return accounts->is_own_distinct ? ACCOUNT_TRUSTED : ACCOUNT_UNKNOWN;
    return found.owner == 0 || found.owner == accounts->starter ? ACCOUNT_TRUSTED : ACCOUNT_OTHER;
}
