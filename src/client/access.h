/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the servers that a command line tool connects to, and its credentials. Values that are not given as flags
 * come from LETHE_SERVER, LETHE_TOKEN and LETHE_CACERT.
 * Thread: main. */
#ifndef CLIENT_ACCESS_H
#define CLIENT_ACCESS_H

#include "client/client.h"
#include "text/flags.h"

struct client_access {
    struct flag_list servers; /* owned; as "http://host:port" */
    const char *token;        /* borrowed from a flag or the environment; NULL: none */
    const char *ca_file;      /* path of CA certificates (PEM); borrowed like token; NULL: use the system's */
    bool is_insecure;         /* do not verify the certificates of servers */
    uint64_t timeout_ms;      /* time limit of each request */
};

/* Decides which servers and credentials a tool uses. The caller first stores the values of its flags in *access,
 * except for the servers, which it passes in `servers`. This function fills in access->servers, and takes from the
 * environment what the flags have not given. The default server is on this machine. Either all servers have TLS
 * or none, so that no failover can send the token in clear.
 * Call client_access_done afterwards, also after an error. Errors: ERR_BAD_PARAMETER. */
MUST_USE enum err client_access_init(struct client_access *access, const struct flag_list *servers, struct why *why);
void client_access_done(struct client_access *access);
/* Creates a client for access->servers. The caller frees it with client_free. */
struct client *client_access_connect(const struct client_access *access);
/* Creates a client for `servers`, which has those of access, and then addresses that the nodes of the cluster
 * cluster_id have announced. The caller frees it. connect_timeout_ms 0 means the default. */
struct client *client_access_connect_to(const struct client_access *access, const struct flag_list *servers,
                                        const char *cluster_id, uint32_t connect_timeout_ms);

#endif
