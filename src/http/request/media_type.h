/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the media type of a reply and recognises that of a body. Thread: any. */
#ifndef HTTP_MEDIA_TYPE_H
#define HTTP_MEDIA_TYPE_H

#include "http/request/request.h"

/* Returns the media type in `offers` that the Accept header prefers; in a tie, the earlier one (RFC 9110, 12.5.1).
 * accept may be NULL, which accepts anything. Returns MEDIA_NONE if no offer is acceptable. offers ends at count or at
 * the first MEDIA_NONE; its items are values of enum media. */
enum media media_type_choose(const char *accept, const uint8_t *offers, uint32_t count);
/* Sets *ret to the form of a body with this Content-Type. Returns false if content_type is NULL, if no route accepts
 * the type, and for JSON in a charset other than UTF-8. The default types of clients, such as text/plain for fetch(),
 * are refused on purpose: browsers let any web page send such a body to any server, without a CORS check. */
bool media_type_of_body(const char *content_type, enum body_form *ret);

#endif
