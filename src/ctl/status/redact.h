/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: removes secrets from text. Thread: any. */
#ifndef CTL_REDACT_H
#define CTL_REDACT_H

#include <stdbool.h>

#include "base/buf.h"

#define CTL_REMOVED "[removed]"

/* Appends text with CTL_REMOVED in place of: every occurrence of `known` (NULL: none), credentials
 * after "Bearer " or "Basic ", private keys in PEM format, and values of names that end in token,
 * secret, password, passphrase or private_key ("x=v", "x: v", "\"x\":\"v\"",
 * {"key":"x","value":"v"}). */
void ctl_redact(struct bytes text, const char *known, struct buf *out);

#endif
