/* SPDX-License-Identifier: Apache-2.0 */
/* Strict base64 (RFC 4648): it is padded, has no white space, and its unused bits must be zero, so that each payload
 * has exactly one encoding. Thread: any. */
#ifndef TEXT_BASE64_H
#define TEXT_BASE64_H

#include "base/arena.h"
#include "base/buf.h"

static inline size_t base64_encoded_len(size_t len)
{
    return (len + 2) / 3 * 4;
}

/* Encodes bytes as standard base64. Writes base64_encoded_len(bytes.len) characters to ret_text, and no NUL. */
void base64_encode(struct bytes bytes, uint8_t *ret_text);
/* Appends the encoded bytes to buf. */
void base64_append(struct buf *buf, struct bytes bytes);
/* Decodes text into arena. Returns false, and leaves *ret unset, if text is not strict base64. */
bool base64_decode(struct bytes text, struct arena *arena, struct bytes *ret);

/* Like base64_append, but for text that must be safe in a URL: it has '-' and '_' in place of '+' and
 * '/', and no padding (RFC 4648, section 5). */
void base64url_append(struct buf *buf, struct bytes bytes);
/* Like base64_decode, but for the text that base64url_append writes. */
bool base64url_decode(struct bytes text, struct arena *arena, struct bytes *ret);

#endif
