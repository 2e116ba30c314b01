/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for struct http_options (http.h), used when the server starts or reloads. Thread: any. */
#ifndef HTTP_OPTIONS_H
#define HTTP_OPTIONS_H

#include "http/http.h"

/* Asserts the limits that the server relies on. src/config refuses other values. */
void options_assert(const struct http_options *options);

/* Returns whether a TLS certificate is configured. */
bool options_has_tls(const struct http_options *options);

#endif
