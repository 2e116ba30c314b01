/* SPDX-License-Identifier: Apache-2.0 */
/* The text of an error, in a buffer of the caller. Functions that open, load, parse or validate take a
 * `struct why *` as last parameter. It may be NULL, and does not change on success.
 * Texts are lower case without a full stop. They say what is wrong first, then what to do; names stand in
 * single quotes. A text can reach the log, where no erasure follows it. So only src/http and the tools may name a
 * channel or a user in one, and only for a fault of the request. Thread: any. */
#ifndef BASE_WHY_H
#define BASE_WHY_H

#include "base/check.h"
#include "base/err.h"

struct why {
    enum err err;
    char text[256];
};

/* Stores err and the formatted text in why, unless why is NULL. Returns err. */
enum err why_set(struct why *why, enum err err, const char *format, ...) PRINTF_LIKE(3, 4);
/* Prepends context and ": " to the text. Returns why->err, or ERR_INTERNAL if why is NULL. A caller whose why can be
 * NULL must therefore return its own error code, not this result. */
enum err why_wrap(struct why *why, const char *format, ...) PRINTF_LIKE(2, 3);

#endif
