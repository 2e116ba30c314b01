/* SPDX-License-Identifier: Apache-2.0 */
/* Writes JSON into a buffer. Commas are added where needed. Each jwrite_member function appends `"name":value` to an
 * object. Strings must be UTF-8, except those passed to jwrite_member_text and jwrite_member_bytes. If the
 * buffer's budget refuses the memory for escapes, the text is incomplete. Thread: any. */
#ifndef TEXT_JWRITE_H
#define TEXT_JWRITE_H

#include <string.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/fields.h"

enum { DIGITS_SIZE = 21 };

/* Writes value as decimal digits with a terminating NUL. Returns the first digit, which is inside
 * buffer. */
const char *digits_of(uint64_t value, char buffer[DIGITS_SIZE]);
/* Writes digits without a NUL and returns the position after them. `to` must have space for DIGITS_SIZE bytes. */
uint8_t *digits_put(uint8_t *to, uint64_t value);
/* Copies a string literal without its NUL to `to`, which must have enough space. Returns the position after it. */
#define LITERAL_PUT(to, literal) ((uint8_t *)memcpy((to), (literal), sizeof(literal) - 1) + sizeof(literal) - 1)

void jwrite_string(struct buf *buf, struct bytes text); /* appends text, escaped and in quotes */
void jwrite_u64(struct buf *buf, uint64_t value);
/* Appends `"name":`, with a comma before it if needed. name must not need escapes. */
void jwrite_key(struct buf *buf, const char *name);
void jwrite_member_string(struct buf *buf, const char *name, struct bytes text);
void jwrite_member_text(struct buf *buf, const char *name, const char *text);
/* Appends `"name":"bytes"` for bytes that may not be valid UTF-8, as in a dump of the store. A byte outside ASCII is
 * written as an escape: 0xe9 becomes \u00e9. */
void jwrite_member_bytes(struct buf *buf, const char *name, struct bytes bytes);
void jwrite_member_u64(struct buf *buf, const char *name, uint64_t value);
void jwrite_member_bool(struct buf *buf, const char *name, bool value);
void jwrite_member_null(struct buf *buf, const char *name);
/* Appends a member with the value, or with null if is_known is false. */
void jwrite_member_u64_if_known(struct buf *buf, const char *name, bool is_known, uint64_t value);
/* Appends a member whose value is a number written as a string: "name":"123". */
void jwrite_member_digits(struct buf *buf, const char *name, uint64_t value);
/* Appends one JSON member for each field of a struct (base/fields.h). All fields must be FIELD_BYTES. */
void jwrite_texts(struct buf *buf, struct fields fields);
/* Appends a comma, unless the buffer is empty or ends with an opening brace or bracket, a colon or
 * a newline. */
void jwrite_comma(struct buf *buf);

/* JSON allows U+0085, U+2028 and U+2029 in a string, but some readers end a line at them. Replaces them by their
 * escapes in the JSON texts that buf has from the offset `start` on. */
void jwrite_escape_line_ends(struct buf *buf, size_t start);
/* The reverse, for a valid JSON text. Returns a shorter copy in arena, or json if it has no such escape or the budget
 * refuses. */
struct bytes jwrite_unescape_line_ends(struct bytes json, struct arena *arena);

#endif
