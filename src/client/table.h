/* SPDX-License-Identifier: Apache-2.0 */
/* Text tables. Columns are as wide as their widest cell. Control characters in cells are replaced by '?', so that
 * stored names cannot control the terminal. Not thread-safe. */
#ifndef CLIENT_TABLE_H
#define CLIENT_TABLE_H

#include "base/buf.h"
#include "base/check.h"

struct client_table;

/* Creates a table whose first row is `headings`. A heading that begins with '>' aligns its column to the right. */
struct client_table *client_table_new(const char *const *headings, size_t count);
void client_table_free(struct client_table *table); /* may be NULL */
/* Adds the next cell, row by row. */
void client_table_add(struct client_table *table, struct bytes text);
void client_table_addf(struct client_table *table, const char *format, ...) PRINTF_LIKE(2, 3);
/* Appends the table to `out`, with two spaces between columns. The last row must be complete. */
void client_table_print(const struct client_table *table, struct buf *out);

/* Appends text with '?' for control characters. */
void client_append_printable(struct bytes text, struct buf *out);
#define CLIENT_COUNT_SIZE 32
/* Writes a count with thousands separators, such as "1,234,567", to ret_text. Returns ret_text. */
const char *client_count_text(uint64_t count, char ret_text[CLIENT_COUNT_SIZE]);
/* Wraps a string, so that it can be returned by value. */
struct client_plural {
    char text[2 * CLIENT_COUNT_SIZE];
};
/* Formats a count with its noun, which is given in the singular: "1 entry", "1,500 entries". The text is valid until
 * the end of the calling statement: printf("%s", client_plural(n, "entry").text). */
struct client_plural client_plural(uint64_t count, const char *noun);
/* Writes a size for people to read, such as "1.5 KiB", to ret_text. Returns ret_text. */
const char *client_size_text(uint64_t bytes, char ret_text[CLIENT_COUNT_SIZE]);

#endif
