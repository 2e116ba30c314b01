/* SPDX-License-Identifier: Apache-2.0 */
/* Reads text files as editors, shells and web pages leave them. Thread: any. */
#ifndef TEXT_LINES_H
#define TEXT_LINES_H

#include "base/bytes.h"
#include "base/why.h"

/* Returns the first line of *text, and moves *text past its end, which is LF, CR LF or CR. The line has neither that
 * end nor a byte order mark, which any line of joined files can have. */
struct bytes lines_take(struct bytes *text);

/* Returns text without a byte order mark, and without spaces, tabs and line ends at both ends. */
struct bytes lines_trim(struct bytes text);

/* Refuses a text with a zero byte, as every text in UTF-16 has. `name` is the subject of the error.
 * Errors: ERR_BAD_FORMAT */
MUST_USE enum err lines_check_encoding(const char *name, struct bytes text, struct why *why);

/* Returns the name of the first character that looks like a space or like nothing, such as "a no-break space
 * (U+00A0)", or NULL if there is none. Spaces, tabs and line ends do not count. */
const char *lines_find_invisible(struct bytes text);

#endif
