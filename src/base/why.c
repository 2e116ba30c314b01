/* SPDX-License-Identifier: Apache-2.0 */
/* Formats the texts of errors into a struct why. A text that is too long is cut. */
#include "base/why.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum err why_set(struct why *why, enum err err, const char *format, ...)
{
    if (why == NULL)
        return err;

    va_list args;
    va_start(args, format);
    why->err = err;
    vsnprintf(why->text, sizeof(why->text), format, args);
    va_end(args);
    return err;
}

enum err why_wrap(struct why *why, const char *format, ...)
{
    if (why == NULL)
        return ERR_INTERNAL;

    /* The context overwrites the text, so copy that first. */
    char old_text[sizeof(why->text)];
    memcpy(old_text, why->text, sizeof(old_text));

    va_list args;
    va_start(args, format);
    int context_len = vsnprintf(why->text, sizeof(why->text), format, args);
    va_end(args);

    /* Append ": " and as much of the old text as fits. The three bytes are those two characters and the NUL. */
    if (context_len >= 0 && (size_t)context_len + 3 < sizeof(why->text)) {
        size_t space = sizeof(why->text) - (size_t)context_len - 3;
        memcpy(why->text + context_len, ": ", 2);
        memcpy(why->text + context_len + 2, old_text, space);
        why->text[sizeof(why->text) - 1] = '\0';
    }
    return why->err;
}
