/* SPDX-License-Identifier: Apache-2.0 */
/* Lists of names in one string, separated by single spaces: "limit cursor order". Thread: any. */
#ifndef TEXT_WORDS_H
#define TEXT_WORDS_H

#include "base/bytes.h"

enum { WORDS_MAX_BYTES = 64 }; /* longest name that can be compared */

bool words_has(const char *words, struct bytes word);
/* Returns the name in words that is most like the misspelt name `wrong`, or BYTES_NONE if none is close. The result
 * borrows from words. */
struct bytes words_nearest(const char *words, struct bytes wrong);
/* Returns the number of bytes to insert, remove or change to get b from a (Levenshtein distance). b has at most
 * WORDS_MAX_BYTES. */
size_t words_distance(struct bytes a, struct bytes b);

#endif
