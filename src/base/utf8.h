/* SPDX-License-Identifier: Apache-2.0 */
/* UTF-8 as defined by RFC 3629: without overlong forms, surrogates and code points above U+10FFFF.
 * Thread: any. */
#ifndef BASE_UTF8_H
#define BASE_UTF8_H

#include "base/bytes.h"

bool utf8_is_valid(struct bytes bytes);
/* Replaces each byte that is not part of a valid character with '?'. */
void utf8_repair(uint8_t *data, size_t len);
/* True if bytes are valid UTF-8 and contain a C0 or C1 control character or DEL. */
bool utf8_has_control(struct bytes bytes);

#endif
