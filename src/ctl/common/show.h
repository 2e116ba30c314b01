/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: table cells, values as text, and confirmation. Thread: main. */
#ifndef CTL_SHOW_H
#define CTL_SHOW_H

#include "client/progress.h"
#include "client/table.h"
#include "ctl/common/command.h"

/* Writes the table to stdout and frees it. */
int ctl_write_table_take(struct client_table *table);
/* The next two add the value of `key` in a JSON object as the next cell of the table, or "-" if it is absent. */
void ctl_add_u64(struct client_table *table, const json_t *object, const char *key);
void ctl_add_text(struct client_table *table, const json_t *object, const char *key);

void ctl_add_number(struct client_table *table, uint64_t value);
void ctl_add_if_known(struct client_table *table, bool is_known, uint64_t value); /* unknown: "-" */
void ctl_add_node(struct client_table *table, uint64_t node);                     /* "-" for 0 */
/* A column: its heading (a leading ">" aligns the column right), and the JSON key of its values. */
struct ctl_column {
    const char *heading, *key;
};
/* Writes a table to stdout, with one row per object of the JSON array `list`. A column whose heading begins with ">"
 * must hold numbers, and is aligned right. Returns an exit code. */
int ctl_write_list(const json_t *list, const struct ctl_column *columns, size_t columns_count);
/* The next two format any JSON value: a string without its quotes, an array as its items with commas between them, and
 * other values as JSON. NULL, a JSON null, an empty string and an empty array are shown as "-". */
void ctl_add_value(struct client_table *table, const json_t *value);
void ctl_append_value(const json_t *value, struct buf *out);

void ctl_append_range(uint64_t start, uint64_t end, struct buf *out); /* "7", "100-200" */
void ctl_append_time(uint64_t wall_ms, struct buf *out);              /* "-" for 0 */
void ctl_append_duration(uint64_t ms, struct buf *out);               /* "350 ms", "12 s", "3 m 20 s" */
/* Appends a line with the name and the state of each item of object["consumers"]. `object` is the JSON of a delete or a
 * job. */
void ctl_append_consumers(const json_t *object, struct buf *out);

/* ---- get.c ----------------------------------------------------------------------------------- */

/* One item of a page of messages: a message, or a *gap*, which is a range of seqs without messages. */
struct ctl_item {
    uint64_t start, end;
    const char *gap;           /* "deleted", "damaged" or "skipped"; NULL: a message */
    const struct jvalue *json; /* the item in the page; NULL for a "skipped" gap */
};
/* Calls on_item for the messages of a page and the gaps between them, in the order of their seqs. `page` is a reply to
 * GET .../messages. next_seq is the first seq expected, so that a gap at the start is noticed, or 0 if unknown. Returns
 * the seq after the last item. */
uint64_t ctl_each_seq(const struct jvalue *page, uint64_t next_seq,
                      void (*on_item)(const struct ctl_item *item, void *arg), void *arg);
/* Appends a message's payload for display, shortened unless is_wide, its state, and "(edited)" if it was edited. The caller must
 * replace control characters such as line breaks before it prints the text. */
void ctl_append_payload(const struct jvalue *message, bool is_wide, struct buf *out);

/* Prints the consequence and asks the question, unless --yes is given. Returns CTL_OK or CTL_NOT_CONFIRMED. */
int ctl_confirm(struct ctl *ctl, const char *consequence, const char *question);

void ctl_sleep_ms(uint64_t ms);

#endif
