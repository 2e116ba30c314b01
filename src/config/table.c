/* SPDX-License-Identifier: Apache-2.0 */
/* Parses, checks and prints the values of the server's configuration options, which options.h lists. */
#include "config/table.h"

#include "base/alloc.h"
#include "base/utf8.h"
#include "text/number.h"
#include "text/times.h"
#include "text/units.h"
#include "text/words.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEY_MAX_BYTES = 128, SHOWN_MAX_BYTES = 60, ITEM_MAX_BYTES = 255 };
enum { SIMILAR_DISTANCE = 2 }; /* keys within this edit distance always count as similar */

const struct config_row config_table_rows[CONFIG_OPTIONS_COUNT] = {
/* clang-format off */
#define X(field, key, type, default_, min, max, unit, change, help) \
    {key, CONFIG_IS_##type, (min), (max), unit, CONFIG_CHANGE_##change, help, offsetof(struct config, field)},
    CONFIG_TABLE(X, X, X)
#undef X
    /* clang-format on */
};

/* Returns the address of the option's value in `config`. Its C type depends on the type of the option. */
static void *field_of(struct config *config, enum config_option option)
{
    return (char *)config + config_table_rows[option].offset;
}

/* ---- keys ------------------------------------------------------------------------------------ */

enum config_option config_table_find(const char *key)
{
    int option = 0;
    while (option < CONFIG_OPTIONS_COUNT && strcmp(config_table_rows[option].key, key) != 0)
        option++;
    return (enum config_option)option;
}

/* Returns the edit distance between a mistyped key and a real key. If the words after their last dots are equal, as in
 * "server.listen" and "http.listen", the user has only got the section wrong. The result is then capped at
 * SIMILAR_DISTANCE, so that the real key is close enough to be suggested. */
static size_t key_distance(const char *mistyped, const char *key)
{
    const char *key_last_dot = strrchr(key, '.');
    const char *mistyped_last_word = strrchr(mistyped, '.');
    mistyped_last_word = mistyped_last_word != NULL ? mistyped_last_word + 1 : mistyped;

    size_t distance = words_distance(bytes_of_string(mistyped), bytes_of_string(key));
    if (key_last_dot != NULL && strcmp(key_last_dot + 1, mistyped_last_word) == 0 && distance > SIMILAR_DISTANCE)
        return SIMILAR_DISTANCE;
    return distance;
}

/* Returns the real key that is most similar to a mistyped one, so that the error message can suggest it. Returns
 * NULL if none is similar. */
static const char *nearest_key(const char *key)
{
    if (strlen(key) > KEY_MAX_BYTES)
        return NULL; /* far longer than any real key */

    /* best_distance begins as the largest distance that is still worth a suggestion, which is higher for a long key.
     * The first candidate may equal it; a later one must be closer. */
    const char *ret = NULL;
    size_t best_distance = MAX(strlen(key) / 3, SIMILAR_DISTANCE);
    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++) {
        size_t distance = key_distance(key, config_table_rows[i].key);
        if (distance < best_distance || (distance == best_distance && ret == NULL)) {
            best_distance = distance;
            ret = config_table_rows[i].key;
        }
    }
    return ret;
}

enum err config_table_unknown(const char *key, struct why *why)
{
    const char *nearest = nearest_key(key);
    if (nearest == NULL)
        return why_set(why, ERR_BAD_CONFIG, "unknown option '%.*s'", KEY_MAX_BYTES, key);
    return why_set(why, ERR_BAD_CONFIG, "unknown option '%s'; did you mean '%s'?", key, nearest);
}

/* ---- parsing --------------------------------------------------------------------------------- */

/* clang-format off */
const struct config_type_row config_table_types[] = {
    [CONFIG_IS_TEXT] = {"TEXT", "a string", {{0}}},
    [CONFIG_IS_CHOICE] = {"WORD", "one of", {{0}}},
    [CONFIG_IS_BOOL] = {NULL, "true or false", {{0}}},
    [CONFIG_IS_LIST] = {"ITEM,...", "a list", {{0}}},
    [CONFIG_IS_NUMBER] = {"N", "a whole number", {{"", 1}}},
    [CONFIG_IS_SIZE] = {"SIZE", "a size like 8MiB or a number of bytes",
        {{"B", 1}, {"", 1}, {"KiB", CONFIG_KIB}, {"MiB", CONFIG_MIB}, {"GiB", CONFIG_GIB}, {"TiB", 1024 * CONFIG_GIB}}},
    [CONFIG_IS_TIME] = {"TIME", "a time like 250ms, 10s, 5m, 2h or 7d",
        {{"ms", 1}, {"s", 1000}, {"m", 60000}, {"h", CONFIG_HOUR_MS}, {"d", CONFIG_DAY_MS}}},
    [CONFIG_IS_DAYS] = {"DAYS", "a number of days like 30 or 30d", {{"", CONFIG_DAY_MS}, {"d", CONFIG_DAY_MS}}},
};
/* clang-format on */

/* Parses a number of days, "30" or "30d", into milliseconds. */
static bool parse_days(struct bytes text, uint64_t *ret_ms)
{
    uint64_t days;
    if (!number_parse(text, UINT64_MAX, &days))
        return times_parse_duration(text, UINT64_MAX, ret_ms) && *ret_ms % CONFIG_DAY_MS == 0;
    return !__builtin_mul_overflow(days, CONFIG_DAY_MS, ret_ms);
}

/* Parses a value of a numeric type into the unit in which it is stored, such as bytes or milliseconds. */
static bool parse_with_unit(enum config_type type, struct bytes text, uint64_t *ret_value)
{
    if (type == CONFIG_IS_SIZE)
        return number_parse_size(text, UINT64_MAX, ret_value);
    if (type == CONFIG_IS_TIME)
        return times_parse_duration(text, UINT64_MAX, ret_value);
    return type == CONFIG_IS_DAYS ? parse_days(text, ret_value) : number_parse(text, UINT64_MAX, ret_value);
}

static const char *explain_refusal(enum config_type type, struct bytes text)
{
    if (type == CONFIG_IS_SIZE)
        return units_explain_size(text);
    return type == CONFIG_IS_NUMBER ? "" : units_explain_duration(text);
}

/* Prints a number in the largest unit that expresses it exactly: a size of 2048 as "2KiB", a time of 1500 as
 * "1500ms". Zero is printed in the smallest unit. */
static void print_with_unit(enum config_type type, uint64_t value, struct buf *out)
{
    const struct config_unit *best = config_table_types[type].units;
    for (const struct config_unit *unit = best; unit->name != NULL; unit++) {
        bool is_exact = value != 0 && value % unit->factor == 0; /* 0 would otherwise be printed as "0TiB" */

        /* Two units of size have the factor 1: "B", and after it "". Let the later one replace the earlier, so that 100
         * bytes are printed as "100" and not as "100B". */
        bool is_base_unit = unit->factor == 1;
        if (is_base_unit || (is_exact && unit->factor > best->factor))
            best = unit;
    }
    buf_printf(out, "%" PRIu64 "%s", value / best->factor, best->name);
}

void config_table_print_range(const struct config_row *row, struct buf *out)
{
    print_with_unit(row->type, row->min, out);
    buf_append_string(out, " to ");
    print_with_unit(row->type, row->max, out);
}

/* Parses the text of a number, size or time, checks it against the option's limits, and sets the option. */
static enum err set_number(struct config *config, enum config_option option, const char *text, struct why *why)
{
    const struct config_row *row = &config_table_rows[option];
    uint64_t value = 0;
    if (!parse_with_unit(row->type, bytes_of_string(text), &value))
        return why_set(why, ERR_BAD_CONFIG, "'%s' must be %s, not '%.*s'%s", row->key,
                       config_table_types[row->type].form, SHOWN_MAX_BYTES, text,
                       explain_refusal(row->type, bytes_of_string(text)));

    if (value < row->min || value > row->max) {
        struct buf range = BUF_INIT;
        config_table_print_range(row, &range);
        why_set(why, ERR_BAD_CONFIG, "'%s' must be from %s, not %.*s", row->key, buf_string(&range), SHOWN_MAX_BYTES,
                text);
        buf_done(&range);
        return ERR_BAD_CONFIG;
    }

    *(uint64_t *)field_of(config, option) = value;
    return OK;
}

static enum err set_bool(struct config *config, enum config_option option, const char *text, struct why *why)
{
    bool value = strcasecmp(text, "true") == 0;
    if (!value && strcasecmp(text, "false") != 0)
        return why_set(why, ERR_BAD_CONFIG, "'%s' must be true or false, not '%.*s'", config_table_rows[option].key,
                       SHOWN_MAX_BYTES, text);
    *(bool *)field_of(config, option) = value;
    return OK;
}

/* Checks the value of a TEXT option: it must be printable UTF-8, with a length within the row's limits. */
static enum err check_text(const struct config_row *row, const char *text, struct why *why)
{
    size_t len = strlen(text);
    struct bytes bytes = bytes_of(text, len);
    if (!utf8_is_valid(bytes) || utf8_has_control(bytes))
        return why_set(why, ERR_BAD_CONFIG, "'%s' must be UTF-8 without control characters", row->key);
    if (len < row->min || len > row->max)
        return why_set(why, ERR_BAD_CONFIG, "'%s' must have %" PRIu64 " to %" PRIu64 " bytes, not %zu", row->key,
                       row->min, row->max, len);
    return OK;
}

/* Returns the word of `choices`, which has the form "a|b|c", that `text` is in any case. It is empty if there is none. */
static struct bytes find_choice(const char *choices, const char *text)
{
    const char *word = choices;
    for (;;) {
        size_t len = strcspn(word, "|");
        if (len == strlen(text) && strncasecmp(word, text, len) == 0)
            return bytes_of(word, len);
        if (word[len] == '\0')
            return BYTES_NONE;
        word += len + 1;
    }
}

void config_table_set_string(const char **field, const char *text)
{
    free((void *)(uintptr_t)*field); /* the config owns the string; the casts drop its const */
    *field = alloc_string(text);
}

static enum err set_text(struct config *config, enum config_option option, const char *text, struct why *why)
{
    enum err err = check_text(&config_table_rows[option], text, why);
    if (err == OK)
        config_table_set_string(field_of(config, option), text);
    return err;
}

/* row->unit has the allowed words. */
static enum err set_choice(struct config *config, enum config_option option, const char *text, struct why *why)
{
    const struct config_row *row = &config_table_rows[option];
    struct bytes choice = find_choice(row->unit, text);
    if (choice.len == 0)
        return why_set(why, ERR_BAD_CONFIG, "'%s' must be one of %s, not '%.*s'", row->key, row->unit, SHOWN_MAX_BYTES,
                       text);

    char *word = alloc_string_len((const char *)choice.data, choice.len);
    config_table_set_string(field_of(config, option), word);
    free(word);
    return OK;
}

/* Splits at commas. Spaces around items and empty items are ignored. */
static struct config_list split_list(const char *text)
{
    struct config_list ret = {NULL, 0};
    while (*text != '\0') {
        size_t len = strcspn(text, ",");

        size_t start = 0, end = len;
        while (start < end && text[start] == ' ')
            start++;
        while (end > start && text[end - 1] == ' ')
            end--;
        if (end > start)
            config_list_add(&ret, text + start, end - start);

        text += len;
        if (*text == ',')
            text++;
    }
    return ret;
}

enum err config_table_set_list_take(struct config *config, enum config_option option, struct config_list items,
                                    enum config_layer layer, struct why *why)
{
    const struct config_row *row = &config_table_rows[option];
    enum err err = OK;
    assert(row->type == CONFIG_IS_LIST);

    if (items.count > row->max)
        err = why_set(why, ERR_BAD_CONFIG, "'%s' may have at most %" PRIu64 " items, not %zu", row->key, row->max,
                      items.count);
    for (size_t i = 0; i < items.count && err == OK; i++) {
        struct bytes item = bytes_of_string(items.items[i]);
        if (!utf8_is_valid(item) || utf8_has_control(item) || item.len > ITEM_MAX_BYTES)
            err = why_set(why, ERR_BAD_CONFIG,
                          "item %zu of '%s' must be UTF-8 of at most 255 bytes without control "
                          "characters",
                          i + 1, row->key);
    }

    if (err != OK) {
        config_list_done(&items);
        return err;
    }

    struct config_list *field = field_of(config, option);
    config_list_done(field);
    *field = items;
    config->layers[option] = layer;
    return OK;
}

enum err config_table_set(struct config *config, enum config_option option, const char *text, enum config_layer layer,
                          struct why *why)
{
    enum err err = OK;
    switch (config_table_rows[option].type) {
    case CONFIG_IS_TEXT:
        err = set_text(config, option, text, why);
        break;
    case CONFIG_IS_CHOICE:
        err = set_choice(config, option, text, why);
        break;
    case CONFIG_IS_NUMBER:
    case CONFIG_IS_SIZE:
    case CONFIG_IS_TIME:
    case CONFIG_IS_DAYS:
        err = set_number(config, option, text, why);
        break;
    case CONFIG_IS_BOOL:
        err = set_bool(config, option, text, why);
        break;
    case CONFIG_IS_LIST: /* this call records the layer itself */
        return config_table_set_list_take(config, option, split_list(text), layer, why);
    }

    if (err == OK)
        config->layers[option] = layer;
    return err;
}

/* Returns whether the field of the option is a string that struct config owns. */
static bool is_string(int option)
{
    enum config_type type = config_table_rows[option].type;
    return type == CONFIG_IS_TEXT || type == CONFIG_IS_CHOICE;
}

void config_table_set_defaults(struct config *config)
{
    *config = (struct config)
    {
        CONFIG_TABLE(CONFIG_INIT, CONFIG_INIT, CONFIG_INIT)
    };

    /* The defaults are literals. Copy them, so that every string of a config can be freed. */
    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++) {
        if (is_string(i)) {
            const char **field = field_of(config, (enum config_option)i);
            *field = alloc_string(*field);
        }
    }
}

void config_table_done(struct config *config)
{
    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++) {
        void *field = field_of(config, (enum config_option)i);
        if (is_string(i))
            free((void *)(uintptr_t)*(const char **)field); /* the casts drop the const of the string */
        else if (config_table_rows[i].type == CONFIG_IS_LIST)
            config_list_done(field);
    }
}

/* ---- printing -------------------------------------------------------------------------------- */

/* Prints text as a YAML string in double quotes. */
static void print_quoted(const char *text, struct buf *out)
{
    buf_append_string(out, "\"");
    for (; *text != '\0'; text++) {
        if (*text == '"' || *text == '\\')
            buf_append_string(out, "\\");
        buf_append(out, text, 1);
    }
    buf_append_string(out, "\"");
}

void config_value_text(const struct config *config, enum config_option option, struct buf *out)
{
    const struct config_row *row = &config_table_rows[option];
    const void *field = (const char *)config + row->offset;
    const struct config_list *list = field; /* used only for a LIST */
    switch (row->type) {
    case CONFIG_IS_TEXT:
        print_quoted(*(const char *const *)field, out);
        break;
    case CONFIG_IS_CHOICE:
        buf_append_string(out, *(const char *const *)field);
        break;
    case CONFIG_IS_NUMBER:
    case CONFIG_IS_SIZE:
    case CONFIG_IS_TIME:
    case CONFIG_IS_DAYS:
        print_with_unit(row->type, *(const uint64_t *)field, out);
        break;
    case CONFIG_IS_BOOL:
        buf_append_string(out, *(const bool *)field ? "true" : "false");
        break;
    case CONFIG_IS_LIST:
        buf_append_string(out, "[");
        for (size_t i = 0; i < list->count; i++) {
            buf_append_string(out, i > 0 ? ", " : "");
            print_quoted(list->items[i], out);
        }
        buf_append_string(out, "]");
        break;
    }
}

const char *config_key(enum config_option option)
{
    return config_table_rows[option].key;
}

bool config_is_reloadable(enum config_option option)
{
    return config_table_rows[option].change == CONFIG_CHANGE_RELOAD;
}

bool config_is_equal(const struct config *a, const struct config *b, enum config_option option)
{
    /* Compare the values as text, which works for every type. */
    struct buf texts[2] = {BUF_INIT, BUF_INIT};
    config_value_text(a, option, &texts[0]);
    config_value_text(b, option, &texts[1]);
    bool ret = bytes_is_equal(buf_bytes(&texts[0]), buf_bytes(&texts[1]));

    buf_done(&texts[0]);
    buf_done(&texts[1]);
    return ret;
}

void config_exchange_reloadable(struct config *a, struct config *b)
{
    const struct config old_a = *a;
/* The fields have different types, so the swap is a macro that is expanded for each option. */
#define X(field, ...)                                                                                                  \
    if (config_is_reloadable(CONFIG_OPTION_##field)) {                                                                 \
        a->field = b->field;                                                                                           \
        b->field = old_a.field;                                                                                        \
        a->layers[CONFIG_OPTION_##field] = b->layers[CONFIG_OPTION_##field];                                           \
        b->layers[CONFIG_OPTION_##field] = old_a.layers[CONFIG_OPTION_##field];                                        \
    }
    CONFIG_TABLE(X, X, X)
#undef X
}

/* ---- lists ----------------------------------------------------------------------------------- */

void config_list_add(struct config_list *list, const char *item, size_t len)
{
    list->items = alloc_resize(list->items, list->count + 1, sizeof(*list->items));
    list->items[list->count++] = alloc_string_len(item, len);
}

void config_list_done(struct config_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        free(list->items[i]);
    free(list->items);
    *list = (struct config_list){NULL, 0};
}

void config_table_warn(struct config *config, const char *format, ...)
{
    char text[256];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    config_list_add(&config->warnings, text, strlen(text));
}
