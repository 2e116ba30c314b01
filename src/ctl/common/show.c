/* SPDX-License-Identifier: Apache-2.0 */
/* Implements show.h: table cells, values as text, and the confirmation prompt. */
#include "ctl/common/show.h"

#include "sys/clock.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

int ctl_write_table_take(struct client_table *table)
{
    struct buf out = BUF_INIT;
    client_table_print(table, &out);
    client_table_free(table);
    return ctl_write_and_free(&out);
}

void ctl_add_number(struct client_table *table, uint64_t value)
{
    client_table_addf(table, "%" PRIu64, value);
}

void ctl_add_if_known(struct client_table *table, bool is_known, uint64_t value)
{
    if (is_known)
        ctl_add_number(table, value);
    else
        client_table_addf(table, "-");
}

void ctl_add_node(struct client_table *table, uint64_t node)
{
    ctl_add_if_known(table, node != 0, node);
}

void ctl_add_u64(struct client_table *table, const json_t *object, const char *key)
{
    ctl_add_if_known(table, json_is_integer(json_object_get(object, key)), jtree_get_u64(object, key, 0));
}

void ctl_add_text(struct client_table *table, const json_t *object, const char *key)
{
    const char *text = jtree_get_text(object, key, "-");
    client_table_addf(table, "%s", text[0] != '\0' ? text : "-");
}

int ctl_write_list(const json_t *list, const struct ctl_column *columns, size_t columns_count)
{
    enum { COLUMNS_MAX = 16 };
    const char *headings[COLUMNS_MAX];
    assert(columns_count <= COLUMNS_MAX);
    for (size_t i = 0; i < columns_count; i++)
        headings[i] = columns[i].heading;

    struct client_table *table = client_table_new(headings, columns_count);
    JTREE_EACH (item, list) {
        for (size_t i = 0; i < columns_count; i++)
            if (columns[i].heading[0] == '>') /* right-aligned, and so a number */
                ctl_add_u64(table, item, columns[i].key);
            else
                ctl_add_value(table, json_object_get(item, columns[i].key));
    }
    return ctl_write_table_take(table);
}

void ctl_append_value(const json_t *value, struct buf *out)
{
    size_t start = out->len;
    if (json_is_array(value)) {
        JTREE_EACH (item, value) {
            buf_append_string(out, out->len > start ? ", " : "");
            ctl_append_value(item, out);
        }
    } else if (json_is_string(value)) {
        buf_append(out, json_string_value(value), json_string_length(value));
    } else if (value != NULL && !json_is_null(value)) {
        jtree_append(out, value);
    }

    if (out->len == start)
        buf_append_string(out, "-");
}

void ctl_add_value(struct client_table *table, const json_t *value)
{
    struct buf text = BUF_INIT;
    ctl_append_value(value, &text);
    client_table_add(table, buf_bytes(&text));
    buf_done(&text);
}

void ctl_append_range(uint64_t start, uint64_t end, struct buf *out)
{
    buf_printf(out, "%" PRIu64, start);
    if (end != start)
        buf_printf(out, "-%" PRIu64, end);
}

void ctl_append_time(uint64_t wall_ms, struct buf *out)
{
    char text[CLOCK_TEXT_SIZE] = "-";
    if (wall_ms != 0)
        clock_format(wall_ms, text);
    buf_append_string(out, text);
}

void ctl_append_duration(uint64_t ms, struct buf *out)
{
    uint64_t seconds = ms / 1000;
    if (ms < 1000)
        buf_printf(out, "%" PRIu64 " ms", ms);
    else if (seconds < 60)
        buf_printf(out, "%" PRIu64 " s", seconds);
    else if (seconds < 3600)
        buf_printf(out, "%" PRIu64 " m %" PRIu64 " s", seconds / 60, seconds % 60);
    else
        buf_printf(out, "%" PRIu64 " h %" PRIu64 " m", seconds / 3600, seconds / 60 % 60);
}

int ctl_confirm(struct ctl *ctl, const char *consequence, const char *question)
{
    char line[64];
    if (ctl->flags.is_yes)
        return CTL_OK;

    ctl_print_stderr("%s\n", consequence);
    if (isatty(STDIN_FILENO) != 1)
        return ctl_fail(CTL_NOT_CONFIRMED, "standard input is not a terminal: use --yes to confirm");

    ctl_print_stderr("%s [y/N] ", question);
    fflush(stderr);
    if (fgets(line, sizeof(line), stdin) == NULL || !ctl_is_yes(line))
        return ctl_fail(CTL_NOT_CONFIRMED, "nothing was done");
    return CTL_OK;
}

void ctl_sleep_ms(uint64_t ms)
{
    struct timespec rest = {(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};
    while (nanosleep(&rest, &rest) != 0 && errno == EINTR)
        continue;
}

void ctl_append_consumers(const json_t *object, struct buf *out)
{
    JTREE_EACH (consumer, json_object_get(object, "consumers")) {
        buf_append_string(out, "consumer ");
        client_append_printable(bytes_of_string(jtree_get_text(consumer, "name", "?")), out);
        buf_append_string(out, ": ");
        client_append_printable(bytes_of_string(jtree_get_text(consumer, "state", "?")), out);
        buf_put_u8(out, '\n');
    }
}
