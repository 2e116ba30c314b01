/* SPDX-License-Identifier: Apache-2.0 */
/* Works on a JSON payload, which was validated and made compact when it was sent, and so needs no parser. Other bytes
 * give a meaningless result, but do no harm. Thread: any. */
#ifndef BASE_JSON_TEXT_H
#define BASE_JSON_TEXT_H

#include "base/buf.h"

/* Returns the closing quote of the string whose content begins at `start`, or `end`. */
const uint8_t *json_text_find_quote(const uint8_t *start, const uint8_t *end);
/* Returns the decoded content of a string, which is in `scratch` if it has an escape. */
struct bytes json_text_unescape(const uint8_t *at, const uint8_t *end, struct buf *scratch);

/* Whether two texts have the same value. The order of members makes no difference, and neither does the spelling of
 * a string or a number, because a program that sends a value again often cannot repeat those.
 * Replicas must agree on the result, so a change of it needs a feature level. */
bool json_text_is_same(struct bytes a, struct bytes b);

#endif
