/* SPDX-License-Identifier: Apache-2.0 */
/* The account at the other end of a connection. Only root can give a socket to another account. */
#include "suites.h"

#include <netdb.h>
#include <poll.h>
#include <sched.h>
#include <stdbool.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "sys/account.h"

struct pair {
    int listener, client, server;
};

/* The address that listens, and the one to which the client connects. */
static const char *const hosts[][2] = {{"127.0.0.1", "127.0.0.1"},
                                       {"127.0.0.2", "127.0.0.2"},
                                       {"127.0.0.1", "::ffff:127.0.0.1"},
                                       {"::ffff:127.0.0.1", "127.0.0.1"},
                                       {"::1", "::1"}};

/* Returns a socket on which `use` has succeeded with this address, or -1. */
static int open_socket(const char *host, const char *port, __typeof__(connect) *use)
{
    struct addrinfo *found = NULL;
    ck_assert_int_eq(getaddrinfo(host, port, &(struct addrinfo){.ai_flags = AI_NUMERICHOST}, &found), 0);
    int fd = socket(found->ai_family, SOCK_STREAM, 0);
    if (fd >= 0 && use(fd, found->ai_addr, found->ai_addrlen) != 0) {
        close(fd);
        fd = -1;
    }
    freeaddrinfo(found);
    return fd;
}

/* Returns false if the machine lacks IPv6. */
static bool connect_pair(size_t row, struct pair *ret)
{
    struct sockaddr_storage address;
    socklen_t len = sizeof(address);
    char port[8];
    *ret = (struct pair){.listener = open_socket(hosts[row][0], "0", bind), .client = -1};
    if (ret->listener >= 0) {
        ck_assert_int_eq(listen(ret->listener, 1), 0);
        ck_assert_int_eq(getsockname(ret->listener, (struct sockaddr *)&address, &len), 0);
        ck_assert_int_eq(getnameinfo((struct sockaddr *)&address, len, NULL, 0, port, sizeof(port), NI_NUMERICSERV), 0);
        ret->client = open_socket(hosts[row][1], port, connect);
    }
    if (ret->client < 0) {
        ck_assert_uint_ge(row, 2);
        return false;
    }
    ret->server = accept(ret->listener, NULL, NULL);
    ck_assert_int_ge(ret->server, 0);
    return true;
}

static void wait_for_end(int fd)
{
    ck_assert_int_eq(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 60000), 1);
}

static void check_open_and_closed(struct accounts *accounts, struct pair pair)
{
    ck_assert_int_eq(accounts_find_peer(accounts, pair.server), ACCOUNT_TRUSTED);
    ck_assert_int_eq(accounts_find_peer(accounts, pair.client), ACCOUNT_TRUSTED);
    ck_assert_int_eq(accounts_find_peer(accounts, pair.listener), ACCOUNT_GONE);

    /* The owner of a client that has only ended its half is still known. */
    ck_assert_int_eq(shutdown(pair.client, SHUT_WR), 0);
    wait_for_end(pair.server);
    ck_assert_int_eq(accounts_find_peer(accounts, pair.server), ACCOUNT_TRUSTED);

    if (fchown(pair.client, geteuid() + 1, (gid_t)-1) == 0) {
        ck_assert_int_eq(accounts_find_peer(accounts, pair.server), ACCOUNT_OTHER);
        ck_assert_int_eq(accounts_find_peer(accounts, pair.client), ACCOUNT_TRUSTED);
    }

    /* The kernel keeps the closed socket for a while, and reports root as its owner. */
    close(pair.client);
    ck_assert_int_eq(accounts_find_peer(accounts, pair.server), ACCOUNT_GONE);
}

static void check_reset(struct accounts *accounts, struct pair pair)
{
    const struct linger at_once = {.l_onoff = 1};
    ck_assert_int_eq(setsockopt(pair.server, SOL_SOCKET, SO_LINGER, &at_once, sizeof(at_once)), 0);
    close(pair.server);
    wait_for_end(pair.client);
    ck_assert_int_eq(accounts_find_peer(accounts, pair.client), ACCOUNT_GONE); /* not that of the listener */
}

static void check_all_hosts(struct accounts *accounts)
{
    struct pair pair;
    for (size_t row = 0; row < ARRAY_LEN(hosts); row++) {
        if (connect_pair(row, &pair))
            check_open_and_closed(accounts, pair);
        if (connect_pair(row, &pair))
            check_reset(accounts, pair);
    }
    accounts_free(accounts);
}

START_TEST(only_an_open_socket_has_an_account)
{
    check_all_hosts(accounts_new());
}
END_TEST

START_TEST(accounts_are_found_without_sock_diag)
{
    /* With no descriptor left, the socket for sock_diag cannot be opened. */
    struct rlimit limit;
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &limit), 0);
    int lowered = setrlimit(RLIMIT_NOFILE, &(struct rlimit){.rlim_cur = 0, .rlim_max = limit.rlim_max});
    struct accounts *accounts = accounts_new();
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &limit) | lowered, 0);
    check_all_hosts(accounts);
}
END_TEST

/* In a new user namespace no account has an id, so all look like the own one. Some systems allow no such namespace. */
static void trust_in_namespace(void)
{
    struct pair pair;
    if (!connect_pair(0, &pair) || unshare(CLONE_NEWUSER) != 0)
        return;
    _exit(accounts_find_peer(accounts_new(), pair.server) != ACCOUNT_UNKNOWN);
}

START_TEST(accounts_without_an_id_are_unknown)
{
    ck_assert(!dies(trust_in_namespace));
}
END_TEST

Suite *suite_account(void)
{
    return UNIT_SUITE("account", 120, only_an_open_socket_has_an_account, accounts_are_found_without_sock_diag,
                      accounts_without_an_id_are_unknown);
}
