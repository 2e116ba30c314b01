/* SPDX-License-Identifier: Apache-2.0 */
/* A blocking HTTP client for tests. It can also send invalid bytes. */
#ifndef TESTS_HTTP_CLIENT_H
#define TESTS_HTTP_CLIENT_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

struct buf;
struct http_options;

struct client {
    int fd;
    struct gnutls_session_int *tls; /* NULL: plain */
    char reply[262144];             /* the last reply, head and body, with a terminating NUL */
    int status;                     /* 0: the connection was closed without a reply */
    const char *body;               /* in reply */
};

/* Creates certificates. All servers and clients then use TLS. Call this before the first test. */
void client_use_tls(void);
/* Sets the certificate options of a server if TLS is in use. */
void client_set_options(struct http_options *options);
const char *client_certificates(void); /* folder of the certificates; NULL: plain */

void client_open(struct client *client, const char *address);                          /* "127.0.0.1:port" */
void client_open_from(struct client *client, const char *address, const char *source); /* "127.0.0.2" */
void client_connect(struct client *client, const char *address);                       /* without a TLS handshake */
void client_close(struct client *client);
void client_send(struct client *client, const void *data, size_t len);
/* Returns the number of bytes received within timeout_ms, or 0 or less if there were none or the
 * connection ended. */
ssize_t client_receive(struct client *client, void *data, size_t size, int timeout_ms);
/* Reads a stream into `seen` until it has the text. Fails the test if the stream has the word "secret". */
void client_receive_until(struct client *stream, struct buf *seen, const char *text);
/* Reads one reply within timeout_ms. Returns false, with status 0, if there was none. */
bool client_read(struct client *client, int timeout_ms);
/* Sends a request and returns the status of its reply. body may be NULL. headers: "Name:
 * value\r\n..." */
int client_ask(struct client *client, const char *method, const char *target, const char *headers, const char *body);
bool client_has(const struct client *client,
                const char *text); /* Returns whether text is in the reply, head or body. */
/* Writes the body of a sync that knows all of the channel 2/room. headers: for the read of its page, or NULL. */
void client_sync_body(struct client *client, const char *headers, char *ret, size_t size);
/* Sends such a sync, which waits for 30 seconds. Does not read the reply. */
void client_begin_sync(struct client *client, const char *headers);

#endif
