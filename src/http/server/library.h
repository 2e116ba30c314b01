/* SPDX-License-Identifier: Apache-2.0 */
/* Declarations that need the types of libmicrohttpd. They are not in server.h, so that most files need not include
 * that library. Thread: the event loop's */
#ifndef HTTP_LIBRARY_H
#define HTTP_LIBRARY_H

#include <microhttpd.h>

struct exchange;

/* ---- connection.c: callbacks ----------------------------------------------------------------- */
/* Called when the library starts or closes a connection. Creates or frees its struct connection, which is kept in
 * *socket_context. cls is the loop. */
void connection_on_change(void *cls, struct MHD_Connection *handle, void **socket_context,
                          enum MHD_ConnectionNotificationCode what);

/* ---- exchange.c: callbacks ------------------------------------------------------------------- */
/* Called when the request line has arrived, with the undecoded path and query. Begins the request, and returns its
 * exchange, which the later callbacks get in *request_context. cls is the loop. */
void *exchange_on_target(void *cls, const char *target, struct MHD_Connection *handle);
/* The library's callback for decoding percent escapes. It leaves text unchanged, because the server decodes the raw
 * target itself (request/path.h). */
size_t exchange_leave_escapes(void *cls, struct MHD_Connection *handle, char *text);
enum MHD_Result exchange_on_request(void *cls, struct MHD_Connection *handle, const char *url, const char *method,
                                    const char *version, const char *data, size_t *data_len, void **request_context);

/* Called when a request is over, whether its reply was sent or the connection broke. Logs and counts the request,
 * frees its memory, and makes the connection idle. cls is the loop. */
void exchange_on_end(void *cls, struct MHD_Connection *handle, void **request_context,
                     enum MHD_RequestTerminationCode how);

/* ---- response.c ------------------------------------------------------------------------------ */
/* Gives the finished reply of the request, or its stream, to the library. Returns MHD_NO if the library must close the
 * connection. */
enum MHD_Result response_queue(struct exchange *ex);

#endif
