/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: takes texts apart. */
#ifndef CERTIFICATE_WORDS_H
#define CERTIFICATE_WORDS_H

#include <string.h>

#include "base/bytes.h"

/* The largest number inside a text, such as a log index among the slots of a member: it has 19 digits. */
#define WORDS_NUMBER_MAX 9999999999999999999ull

/* Returns the part of *text before the first separator, or all of it if there is none. Moves *text past both. */
static inline struct bytes words_take(struct bytes *text, char separator)
{
    if (text->len == 0)
        return BYTES_NONE;

    const uint8_t *found = memchr(text->data, separator, text->len);
    struct bytes taken = bytes_of(text->data, found == NULL ? text->len : (size_t)(found - text->data));

    size_t used = taken.len + (found != NULL);
    *text = bytes_of(text->data + used, text->len - used);
    return taken;
}

/* Returns the number of parts between the separators, including empty ones. It is at least 1. */
static inline size_t words_count(struct bytes text, char separator)
{
    size_t count = 1;
    for (size_t i = 0; i < text.len; i++)
        count += text.data[i] == (uint8_t)separator;
    return count;
}

/* Whether text has a zero byte, as every text in UTF-16 has. */
static inline bool words_have_nul(struct bytes text)
{
    return text.len > 0 && memchr(text.data, '\0', text.len) != NULL;
}

#endif
