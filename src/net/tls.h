/* SPDX-License-Identifier: Apache-2.0 */
/* TLS between nodes. README.md describes the certificates. Private to the module. Thread: any, except open and
 * close. */
#ifndef NET_TLS_H
#define NET_TLS_H

#include "net/net.h"

struct ssl_st;
struct net_tls;

/* Loads the TLS files, and checks that the certificate is valid and belongs to this node. As an exception, an expired
 * certificate is accepted with a logged error, because the node can still serve clients.
 * Errors: ERR_BAD_CONFIG         a file is invalid
 *         ERR_NOT_FOUND, ERR_IO  a file cannot be read */
MUST_USE enum err net_tls_open(const struct net_tls_files *files, const char *cluster_id, const char *node_name,
                               struct net_tls **ret_tls, struct why *why);
void net_tls_close(struct net_tls *tls); /* after all sessions were freed; tls may be NULL */
/* Reads the certificate, key and CA files again, and uses them for new connections. After an error, the old ones stay
 * in use. It is an error to replace a valid certificate with an expired one. Any thread may call it, but only one at a
 * time. */
MUST_USE enum err net_tls_reload(struct net_tls *tls, struct why *why);
uint64_t net_tls_expiry_s(struct net_tls *tls); /* when this node's certificate expires, as Unix time */
bool net_tls_has_expired(struct net_tls *tls);  /* this node's certificate, or that of its authority */

/* Creates the OpenSSL state (SSL *) for one connection, with the certificates that are loaded now. The caller frees
 * it. */
struct ssl_st *net_tls_session(struct net_tls *tls);
/* Checks, after the TLS handshake, that the other side's certificate is for the node `name`. If name is NULL, any
 * node of this cluster is accepted. Errors: ERR_WRONG_IDENTITY */
MUST_USE enum err net_tls_check(struct net_tls *tls, struct ssl_st *session, const char *name, struct why *why);
/* Returns whether the certificate that the other side showed in the handshake is in the revocation lists that are
 * loaded now, and if so sets `why`. Other faults, such as expiry, do not affect open sessions. */
bool net_tls_is_revoked(struct net_tls *tls, struct ssl_st *session, struct why *why);
/* Returns whether a code from bufferevent_get_openssl_error is a TLS error. The codes that libevent adds name no
 * OpenSSL library, and errors of the system are marked as such. */
bool net_tls_is_error(unsigned long code);
/* Sets why to the reason of a failed handshake. Returns true if this side rejected the other's certificate. */
bool net_tls_explain(struct ssl_st *session, unsigned long error, struct why *why);

#endif
