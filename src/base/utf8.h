/* SPDX-License-Identifier: Apache-2.0 */
/* UTF-8 as defined by RFC 3629: without overlong forms, surrogates and code points above U+10FFFF.
 * Thread: any. */
#ifndef BASE_UTF8_H
#define BASE_UTF8_H

#include "base/buf.h"
#include "base/bytes.h"

bool utf8_is_valid(struct bytes bytes);
/* Returns text without the byte order mark that editors on Windows put before it. */
struct bytes utf8_skip_mark(struct bytes text);
/* Replaces each byte that is not part of a valid character with '?'. */
void utf8_repair(uint8_t *data, size_t len);
/* True if bytes are valid UTF-8 and contain a C0 or C1 control character or DEL. */
bool utf8_has_control(struct bytes bytes);
/* Returns the length of the character at the start of text, which must not be empty, or 1 for an invalid byte.
 * *ret_unsafe says whether the character is unsafe on a terminal. It is the code point for a control character or
 * one that changes the direction of text, U+FFFD for an invalid byte, and otherwise UTF8_SAFE. */
#define UTF8_SAFE UINT32_MAX
size_t utf8_next(struct bytes text, uint32_t *ret_unsafe);
/* Appends text for display on a terminal. Unsafe characters (see utf8_next) other than line ends and tabs become
 * escapes such as \u202e. These are JSON escapes, so a JSON text keeps its meaning. */
void utf8_append_escaped(struct buf *out, struct bytes text);

#endif
