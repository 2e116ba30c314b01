/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: TLS for the load generator, over non-blocking sockets. The handshake starts with the first
 * write. Thread: main for tls_new and tls_free; each session belongs to a worker. */
#ifndef LOAD_TLS_H
#define LOAD_TLS_H

#include <stdbool.h>
#include <sys/types.h>

#include "base/buf.h"
#include "base/why.h"

struct tls;
struct tls_session;

/* ca_file: CA certificates, PEM; NULL: the system's. is_insecure: do not verify certificates.
 * Errors: ERR_BAD_PARAMETER  ca_file cannot be read, or has no certificate */
MUST_USE enum err tls_new(const char *ca_file, bool is_insecure, struct tls **ret_tls, struct why *why);
void tls_free(struct tls *tls); /* call it after all sessions are closed; may be NULL */

/* host: name or address expected in the certificate. Borrows fd; the caller owns the session. */
struct tls_session *tls_open(struct tls *tls, int fd, const char *host);
void tls_close(struct tls_session *session); /* may be NULL */
/* Like read(2) and send(2). EAGAIN: retry both when the socket is readable or writable. EPROTO: the
 * certificate was not accepted, or the data is not TLS. */
ssize_t tls_read(struct tls_session *session, void *data, size_t len);
ssize_t tls_write(struct tls_session *session, const void *data, size_t len);
/* True if the last call must wait until the socket is writable. */
bool tls_wants_write(const struct tls_session *session);
/* The first error of a handshake; "" if there was none. */
const char *tls_fault(const struct tls *tls);

#endif
