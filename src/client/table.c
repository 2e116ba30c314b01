/* SPDX-License-Identifier: Apache-2.0 */
/* Implements table.h: text tables, and counts and sizes formatted for people. */
#include "client/table.h"

#include "base/alloc.h"
#include "base/utf8.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { COLUMNS_MAX = 32 };

struct client_table {
    size_t columns;
    bool is_right_aligned[COLUMNS_MAX];
    char **cells; /* owned; row by row, headings first */
    size_t cells_count;
};

/* A range of Unicode code points, including both ends. */
struct span {
    uint32_t first, last;
};

/* The code points whose width on a terminal is not one column: zero_width has combining and invisible characters,
 * and double_width has East Asian characters and emoji. Adjacent Unicode ranges are merged. */
static const struct span zero_width[] = {{0x300, 0x36f},   {0x483, 0x489},   {0x591, 0x5bd},    {0x610, 0x61a},
                                         {0x64b, 0x65f},   {0x900, 0x902},   {0x93c, 0x93c},    {0xe31, 0xe31},
                                         {0xe34, 0xe3a},   {0x1ab0, 0x1aff}, {0x1dc0, 0x1dff},  {0x200b, 0x200f},
                                         {0x202a, 0x202e}, {0x2060, 0x2064}, {0x20d0, 0x20ff},  {0xfe00, 0xfe0f},
                                         {0xfe20, 0xfe2f}, {0xfeff, 0xfeff}, {0xe0100, 0xe01ef}};
static const struct span double_width[] = {
    {0x1100, 0x115f},   {0x231a, 0x231b},   {0x2e80, 0x303e},   {0x3041, 0x4dbf},   {0x4e00, 0xa4cf},
    {0xa960, 0xa97c},   {0xac00, 0xd7a3},   {0xf900, 0xfaff},   {0xfe30, 0xfe6f},   {0xff00, 0xff60},
    {0xffe0, 0xffe6},   {0x17000, 0x18cff}, {0x1b000, 0x1b2ff}, {0x1f300, 0x1f64f}, {0x1f680, 0x1f6ff},
    {0x1f900, 0x1faff}, {0x20000, 0x3fffd}};

static bool is_in_spans(const struct span *spans, size_t count, uint32_t code)
{
    for (size_t i = 0; i < count; i++)
        if (code >= spans[i].first && code <= spans[i].last)
            return true;
    return false;
}

/* Returns how many bytes follow the first byte of a character in UTF-8. */
static unsigned continuation_bytes(uint8_t first)
{
    if (first >= 0xf0)
        return 3;
    if (first >= 0xe0)
        return 2;
    return first >= 0xc0 ? 1 : 0;
}

/* Returns how many columns of a terminal the Unicode code point takes. */
static size_t width_of_character(uint32_t code)
{
    if (is_in_spans(zero_width, ARRAY_LEN(zero_width), code))
        return 0;
    return is_in_spans(double_width, ARRAY_LEN(double_width), code) ? 2 : 1;
}

/* Returns how many columns UTF-8 text takes on a terminal, so that cells can be aligned. An invalid byte counts as
 * one. */
static size_t width_of(const char *text)
{
    size_t width = 0;
    while (*text != '\0') {
        /* Decode one character of UTF-8. */
        uint8_t first_byte = (uint8_t)*text++;
        unsigned bytes_left = continuation_bytes(first_byte);
        uint32_t code = bytes_left == 0 ? first_byte : first_byte & (0x3fu >> bytes_left);
        for (; bytes_left > 0 && ((uint8_t)*text & 0xc0) == 0x80; bytes_left--)
            code = code << 6 | ((uint8_t)*text++ & 0x3fu);
        width += width_of_character(code);
    }
    return width;
}

void client_append_printable(struct bytes text, struct buf *out)
{
    for (size_t i = 0, len; i < text.len; i += len) {
        uint32_t unsafe_code;
        len = utf8_next(bytes_of(text.data + i, text.len - i), &unsafe_code);
        if (unsafe_code == UTF8_SAFE)
            buf_append(out, text.data + i, len);
        else
            buf_put_u8(out, '?');
    }
}

void client_table_add(struct client_table *table, struct bytes text)
{
    struct buf cell = BUF_INIT;
    client_append_printable(text, &cell);
    table->cells = alloc_resize(table->cells, table->cells_count + 1, sizeof(*table->cells));
    table->cells[table->cells_count++] = alloc_string_len((const char *)cell.data, cell.len);
    buf_done(&cell);
}

void client_table_addf(struct client_table *table, const char *format, ...)
{
    char text[512];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    client_table_add(table, bytes_of_string(text));
}

struct client_table *client_table_new(const char *const *headings, size_t count)
{
    assert(count > 0 && count <= COLUMNS_MAX);

    struct client_table *table = alloc_zero(sizeof(*table));
    table->columns = count;
    for (size_t i = 0; i < count; i++) {
        bool has_marker = headings[i][0] == '>';
        table->is_right_aligned[i] = has_marker;
        client_table_add(table, bytes_of_string(has_marker ? headings[i] + 1 : headings[i]));
    }
    return table;
}

void client_table_free(struct client_table *table)
{
    if (table == NULL)
        return;
    for (size_t i = 0; i < table->cells_count; i++)
        free(table->cells[i]);
    free(table->cells);
    free(table);
}

void client_table_print(const struct client_table *table, struct buf *out)
{
    size_t widths[COLUMNS_MAX] = {0};
    assert(table->cells_count % table->columns == 0);

    for (size_t i = 0; i < table->cells_count; i++) {
        size_t width = width_of(table->cells[i]);
        if (width > widths[i % table->columns])
            widths[i % table->columns] = width;
    }

    /* The last column gets no padding on its right, so that lines do not end in spaces. */
    for (size_t i = 0; i < table->cells_count; i++) {
        size_t column = i % table->columns;
        bool is_last = column + 1 == table->columns;
        int padding = (int)(widths[column] - width_of(table->cells[i]));
        if (table->is_right_aligned[column])
            buf_printf(out, "%*s%s", padding, "", table->cells[i]);
        else
            buf_printf(out, "%s%*s", table->cells[i], is_last ? 0 : padding, "");
        buf_append_string(out, is_last ? "\n" : "  ");
    }
}

const char *client_count_text(uint64_t count, char ret_text[CLIENT_COUNT_SIZE])
{
    char digits[24];
    int len = snprintf(digits, sizeof(digits), "%" PRIu64, count);

    char *to = ret_text;
    for (int i = 0; i < len; i++) {
        if (i > 0 && (len - i) % 3 == 0)
            *to++ = ',';
        *to++ = digits[i];
    }
    *to = '\0';
    return ret_text;
}

struct client_plural client_plural(uint64_t count, const char *noun)
{
    struct client_plural ret;
    char digits[CLIENT_COUNT_SIZE];
    int len = (int)strlen(noun);
    const char *ending = count == 1 ? "" : "s";

    /* "entry" becomes "entries", but a noun in -ay, -ey, -oy or -uy keeps its y: "keys". */
    bool has_consonant_y = len >= 2 && noun[len - 1] == 'y' && strchr("aeou", noun[len - 2]) == NULL;
    if (count != 1 && has_consonant_y) {
        len--;
        ending = "ies";
    }

    snprintf(ret.text, sizeof(ret.text), "%s %.*s%s", client_count_text(count, digits), len, noun, ending);
    return ret;
}

const char *client_size_text(uint64_t bytes, char ret_text[CLIENT_COUNT_SIZE])
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB"};
    double value = (double)bytes;
    size_t unit = 0;
    while (value >= 1024 && unit + 1 < ARRAY_LEN(units)) {
        value /= 1024;
        unit++;
    }

    snprintf(ret_text, CLIENT_COUNT_SIZE, unit == 0 ? "%.0f %s" : "%.1f %s", value, units[unit]);
    return ret_text;
}
