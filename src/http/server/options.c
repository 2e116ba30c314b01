/* SPDX-License-Identifier: Apache-2.0 */
/* Defaults and assertions for struct http_options (http.h). */
#include "http/server/options.h"

#include <string.h>

#include "http/request/limits.h"

void http_options_init(struct http_options *options)
{
    *options = (struct http_options)
    {
        .read_threads_max = UINT32_MAX, .header_timeout_ms = 10000, .body_timeout_ms = 30000, .reply_timeout_ms = 30000,
        .idle_timeout_ms = 120000, CONFIG_TABLE(CONFIG_SKIP, CONFIG_INIT, CONFIG_SKIP)
    };
}

bool options_has_tls(const struct http_options *options)
{
    return options->tls_certificate != NULL && options->tls_certificate[0] != '\0';
}

void options_assert(const struct http_options *options)
{
    assert(options->threads >= 1 && options->threads <= HTTP_MAX_THREADS);
    assert(options->max_connections <= HTTP_MAX_CONNECTIONS);
    assert(options->max_body_bytes <= MIN(options->max_inflight_bytes, HTTP_COMMAND_MAX_BYTES));
    assert(options->max_message_bytes <= HTTP_MESSAGE_MAX_BYTES);
    assert(strlen(options->metrics_prefix) <= HTTP_PREFIX_MAX_BYTES);
}
