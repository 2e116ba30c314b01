/* SPDX-License-Identifier: Apache-2.0 */
/* TLS between nodes. Both sides need a certificate from the cluster's own certificate authority, with one URI among
 * its subject alternative names:
 *
 *     lethe://<cluster id>/<node id>
 *
 * Host names in certificates are ignored. Private to the module. Thread: any, except open and close. */
#ifndef NET_TLS_H
#define NET_TLS_H

#include "net/net.h"

struct ssl_st;
struct net_tls;

/* Reads the files, and checks that the certificate is valid and belongs to this node.
 * Errors: ERR_BAD_CONFIG         a file is invalid
 *         ERR_NOT_FOUND, ERR_IO  a file cannot be read */
MUST_USE enum err net_tls_open(const struct net_tls_files *files, const char *cluster_id, node_id self,
                               struct net_tls **ret_tls, struct why *why);
void net_tls_close(struct net_tls *tls); /* after all sessions were freed; tls may be NULL */
/* Reads the files again, for new sessions. An error changes nothing. */
MUST_USE enum err net_tls_reload(struct net_tls *tls, struct why *why);
uint64_t net_tls_expiry_s(struct net_tls *tls); /* of this node's certificate, since 1970 */

/* Creates a session, which the caller frees. */
struct ssl_st *net_tls_session(struct net_tls *tls);
/* Returns the node id in the certificate of the other side, after the handshake.
 * Errors: ERR_WRONG_IDENTITY  it is not the certificate of a node of this cluster */
MUST_USE enum err net_tls_identify(struct net_tls *tls, struct ssl_st *session, node_id *ret_node, struct why *why);
/* Whether the certificate of the other side was revoked since the handshake. Other faults, such as expiry, do not
 * affect open sessions. */
bool net_tls_is_revoked(struct net_tls *tls, struct ssl_st *session, struct why *why);
/* Whether code is a TLS error, not one of the system or libevent. */
bool net_tls_is_error(unsigned long code);
/* Sets why to the reason of a failed handshake. Returns true if this side rejected the other's certificate. */
bool net_tls_explain(struct ssl_st *session, unsigned long error, struct why *why);

#endif
