/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the media type of a reply and recognises that of a body. Thread: any. */
#ifndef HTTP_MEDIA_TYPE_H
#define HTTP_MEDIA_TYPE_H

#include "http/request/request.h"

/* Returns the offer that the Accept header prefers, and the earlier one if two are equal (RFC 9110,
 * 12.5.1). accept may be NULL, which accepts anything. Returns MEDIA_NONE if no offer is
 * acceptable. offers ends at count or at the first MEDIA_NONE. */
enum media media_type_choose(const char *accept, const uint8_t *offers, uint32_t count);
/* Sets *ret to the form of a body with this Content-Type, which may be NULL. Returns false for no type, for one that no
 * route accepts, and for JSON in a charset other than UTF-8. No type that a client sets by default is accepted: fetch()
 * sends JSON as text/plain, and browsers let any web page send such a body. */
bool media_type_of_body(const char *content_type, enum body_form *ret);

#endif
