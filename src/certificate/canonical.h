/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: the canonical form of JSON (RFC 8785), in which everything is signed. It depends only on
 * the value, so a signature survives any program that parses a document and writes it again.
 *
 * Only the values that certificates have are supported: names are ASCII, and numbers are whole and between 0 and
 * CANONICAL_NUMBER_MAX. That leaves out the two hard parts of the RFC, the order of UTF-16 and the digits of a
 * double. */
#ifndef CERTIFICATE_CANONICAL_H
#define CERTIFICATE_CANONICAL_H

#include "text/jvalue.h"

/* Up to 2^53 - 1, a program that keeps numbers as doubles does not round them (RFC 7493, section 2.2). */
#define CANONICAL_NUMBER_MAX 9007199254740991ull

/* Parses text, and checks that it has only supported values. The nodes are in arena, and borrow from text.
 * Errors: ERR_BAD_FORMAT */
MUST_USE enum err canonical_parse(struct bytes text, struct arena *arena, const struct jvalue **ret, struct why *why);
/* Sets *ret to the number. Returns false if value is NULL, or is not a supported number. The spelling does not
 * matter: 100, 100.0 and 1e2 are equal. */
bool canonical_get_number(const struct jvalue *value, uint64_t *ret);
/* Appends the canonical form of a node that canonical_parse has made. If it is an object, the members in `omitted` are
 * left out. That list ends with NULL, and may be NULL. */
void canonical_append(const struct jvalue *value, const char *const *omitted, struct buf *out);

#endif
