/* SPDX-License-Identifier: Apache-2.0 */
/* Declarations that need the types of libmicrohttpd. They are not in server.h, so that most files need not include
 * that library. Thread: the event loop's */
#ifndef HTTP_LIBRARY_H
#define HTTP_LIBRARY_H

#include <microhttpd.h>

struct exchange;

/* ---- connection.c: callbacks ----------------------------------------------------------------- */
void connection_on_change(void *cls, struct MHD_Connection *handle, void **socket_context,
                          enum MHD_ConnectionNotificationCode what);

/* ---- exchange.c: callbacks ------------------------------------------------------------------- */
void *exchange_on_target(void *cls, const char *target, struct MHD_Connection *handle);
/* Prevents the library from decoding paths and arguments. They are decoded from the raw target. */
size_t exchange_leave_escapes(void *cls, struct MHD_Connection *handle, char *text);
enum MHD_Result exchange_on_request(void *cls, struct MHD_Connection *handle, const char *url, const char *method,
                                    const char *version, const char *data, size_t *data_len, void **request_context);
void exchange_on_end(void *cls, struct MHD_Connection *handle, void **request_context,
                     enum MHD_RequestTerminationCode how);

/* ---- response.c ------------------------------------------------------------------------------ */
/* Gives the finished reply of the request, or its stream, to the library. */
enum MHD_Result response_queue(struct exchange *ex);

#endif
