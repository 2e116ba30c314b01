/* SPDX-License-Identifier: Apache-2.0 */
/* The servers of a tool, and how to access them. What no flag gives is taken from LETHE_SERVER, LETHE_TOKEN and
 * LETHE_CACERT. Thread: main. */
#ifndef CLIENT_ACCESS_H
#define CLIENT_ACCESS_H

#include "client/client.h"
#include "text/flags.h"

struct client_access {
    struct flag_list servers; /* owned; as "http://host:port" */
    const char *token;        /* borrowed from a flag or the environment; NULL: none */
    const char *ca_file;      /* CA certificates, PEM; likewise; NULL: the system's */
    bool is_insecure;         /* do not verify the certificates of servers */
    uint64_t timeout_ms;      /* of each request */
};

/* Adds the servers (empty: LETHE_SERVER, or loopback), and what is missing. The caller has set the other fields from
 * flags. Free it with client_access_done, also after an error. Errors: ERR_BAD_PARAMETER. */
MUST_USE enum err client_access_init(struct client_access *access, const struct flag_list *servers, struct why *why);
void client_access_done(struct client_access *access);
struct client *client_access_connect(const struct client_access *access);
/* Connects to other servers with the same token and limits. connect_timeout_ms 0: the default. */
struct client *client_access_connect_to(const struct client_access *access, const struct flag_list *servers,
                                        uint32_t connect_timeout_ms);

#endif
