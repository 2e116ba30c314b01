/* SPDX-License-Identifier: Apache-2.0 */
/* The server's TLS certificate chain and key, from two PEM files. They can be replaced while connections are open. The
 * handshake is done by the library (libmicrohttpd with GnuTLS). Thread: main for open, reload and close; the loop's own
 * for tls_use_in_thread. */
#ifndef HTTP_TLS_H
#define HTTP_TLS_H

#include <gnutls/abstract.h>
#include <gnutls/gnutls.h>
#include <stdint.h>

#include "base/why.h"

/* TLS 1.2 and 1.3. */
#define TLS_PRIORITIES "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:%SERVER_PRECEDENCE"

struct tls;

/* Loads the server's certificate chain and private key from the PEM files at these paths. The caller owns *ret_tls.
 * Errors: ERR_BAD_CONFIG  a file has no certificate or key, or they do not belong together
 *         ERR_NOT_FOUND, ERR_IO, ERR_TOO_LARGE  a file cannot be read */
MUST_USE enum err tls_open(const char *certificate_path, const char *key_path, struct tls **ret_tls, struct why *why);
/* Frees tls. Call it after the HTTP server's event loops have ended. tls may be NULL. */
void tls_close(struct tls *tls);
/* Reads the certificate file and the key file again, so that a renewed certificate needs no restart. New handshakes use
 * it. After an error, the old certificate stays in use. Replacing a valid certificate by an expired one is an error. */
MUST_USE enum err tls_reload(struct tls *tls, struct why *why);
/* Returns when the certificate expires, in seconds since 1970. Thread: any */
uint64_t tls_expiry_s(struct tls *tls);

/* Uses tls for the handshakes of the current thread. tls must outlive the thread. */
void tls_use_in_thread(struct tls *tls);
/* GnuTLS calls this in each handshake to get the server's certificate chain and private key. Gives it the pair that was
 * loaded last, and returns 0 for success. */
int tls_on_handshake(gnutls_session_t session, const gnutls_datum_t *authorities, int authorities_count,
                     const gnutls_pk_algorithm_t *algorithms, int algorithms_count, gnutls_pcert_st **ret_chain,
                     unsigned *ret_chain_len, gnutls_privkey_t *ret_key);

#endif
