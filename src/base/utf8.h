/* SPDX-License-Identifier: Apache-2.0 */
/* UTF-8 as defined by RFC 3629: without overlong forms, surrogates and code points above U+10FFFF.
 * Thread: any. */
#ifndef BASE_UTF8_H
#define BASE_UTF8_H

#include "base/buf.h"
#include "base/bytes.h"

bool utf8_is_valid(struct bytes bytes);
/* Returns text without the byte order mark that editors on Windows put before it. */
struct bytes utf8_skip_bom(struct bytes text);
/* Replaces each byte that is not part of a valid character with '?'. */
void utf8_repair(uint8_t *data, size_t len);
/* Returns whether a UTF-8 text has a control character: U+0000 to U+001F, or U+007F to U+009F. Returns false for any
 * text that is not valid UTF-8, so check untrusted bytes with utf8_is_valid too. */
bool utf8_has_control(struct bytes bytes);

/* Returns the length in bytes of the first character of a text that is not empty. If it is not valid UTF-8, that is 1,
 * and *ret_code is U+FFFD. */
size_t utf8_decode(struct bytes text, uint32_t *ret_code);

#define UTF8_SAFE UINT32_MAX /* not a code point; see utf8_next */

/* Examines the first character of a text that is to be shown on a terminal, and returns its length in bytes. The text
 * must not be empty. Sets *ret_unsafe_code to:
 * - UTF8_SAFE, if the character can be printed as it is.
 * - Its code point, if it is unsafe: a control character, or one that changes the direction of text.
 * - U+FFFD, if the text does not begin with valid UTF-8. The length is then 1. */
size_t utf8_next(struct bytes text, uint32_t *ret_unsafe_code);
/* Appends text for display on a terminal. Unsafe characters (see utf8_next) other than line ends and tabs become
 * escapes such as \u202e. These are JSON escapes, so a JSON text keeps its meaning. */
void utf8_append_escaped(struct buf *out, struct bytes text);

#endif
