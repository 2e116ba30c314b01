/* SPDX-License-Identifier: Apache-2.0 */
/* Parses a command line according to a table of flags, and formats the help text from the same table. */
#include "text/flags.h"

#include "base/alloc.h"
#include "text/number.h"
#include "text/times.h"
#include "text/units.h"
#include "text/words.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { HELP_FLAG_COLUMNS = 29, HELP_COLUMNS = 100 };

enum err flag_list_add(struct flag_list *list, const char *text, struct why *why)
{
    while (*text != '\0') {
        size_t len = strcspn(text, ",");
        if (len > 0) { /* empty items are skipped */
            if (list->count == FLAG_LIST_MAX)
                return why_set(why, ERR_BAD_PARAMETER, "more than %d items", FLAG_LIST_MAX);
            list->items[list->count++] = alloc_string_len(text, len);
        }

        text += len;
        if (*text == ',')
            text++;
    }
    return OK;
}

void flag_list_done(struct flag_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        free(list->items[i]);
    list->count = 0;
}

/* Parses the value of a FLAG_NUMBER or FLAG_SIZE, checks its limits, and stores it in the flag's target. */
static enum err set_number(const struct flag *flag, const char *text, struct why *why)
{
    uint64_t value = 0;
    uint64_t max = flag->max != 0 ? flag->max : INT64_MAX;
    if (flag->kind == FLAG_SIZE && !number_parse_size(bytes_of_string(text), INT64_MAX, &value))
        return why_set(why, ERR_BAD_PARAMETER, "--%s must be a size like 8MiB or a number of bytes, not '%.60s'%s",
                       flag->name, text, units_explain_size(bytes_of_string(text)));
    if (flag->kind == FLAG_NUMBER && !number_parse(bytes_of_string(text), INT64_MAX, &value))
        return why_set(why, ERR_BAD_PARAMETER, "--%s must be a whole number, not '%.60s'", flag->name, text);
    if (value < flag->min || value > max)
        return why_set(why, ERR_BAD_PARAMETER, "--%s must be from %" PRIu64 " to %" PRIu64, flag->name, flag->min, max);

    *(uint64_t *)flag->target = value;
    return OK;
}

/* Parses a duration, checks its limits, and stores it in the flag's target as milliseconds. A max of 0 sets no
 * limit. */
static enum err set_duration(const struct flag *flag, const char *text, struct why *why)
{
    uint64_t ms = 0;
    if (!times_parse_duration(bytes_of_string(text), UINT64_MAX, &ms))
        return why_set(why, ERR_BAD_PARAMETER, "--%s must be a time like 250ms, 10s or 5m, not '%.60s'%s", flag->name,
                       text, units_explain_duration(bytes_of_string(text)));
    if (flag->max != 0 && (ms < flag->min || ms > flag->max))
        return why_set(why, ERR_BAD_PARAMETER, "--%s must be from %" PRIu64 " ms to %" PRIu64 " ms", flag->name,
                       flag->min, flag->max);
    if (ms < flag->min)
        return why_set(why, ERR_BAD_PARAMETER, "--%s must be at least %" PRIu64 " ms", flag->name, flag->min);

    *(uint64_t *)flag->target = ms;
    return OK;
}

static bool is_duration(const char *text)
{
    uint64_t ms = 0;
    return times_parse_duration(bytes_of_string(text), UINT64_MAX, &ms);
}

static enum err set_switch(const struct flag *flag, const char *text, struct why *why)
{
    bool is_true = strcasecmp(text, "true") == 0;
    if (!is_true && strcasecmp(text, "false") != 0)
        return why_set(why, ERR_BAD_PARAMETER, "--%s must be true or false, not '%.60s'", flag->name, text);
    *(bool *)flag->target = is_true;
    return OK;
}

/* Parses text according to the flag's kind, and stores it in the flag's target. text is NULL only if the value of a
 * FLAG_OPTIONAL_TIME was left out; the target then stays as it is. */
static enum err set_value(const struct flag *flag, const char *text, struct why *why)
{
    enum err err = OK;
    switch (flag->kind) {
    case FLAG_SWITCH:
        err = set_switch(flag, text, why);
        break;
    case FLAG_TEXT:
        *(const char **)flag->target = text;
        break;
    case FLAG_NUMBER:
    case FLAG_SIZE:
        err = set_number(flag, text, why);
        break;
    case FLAG_TIME:
        err = set_duration(flag, text, why);
        break;
    case FLAG_OPTIONAL_TIME:
        err = text != NULL ? set_duration(flag, text, why) : OK;
        break;
    case FLAG_LIST:
        err = flag_list_add(flag->target, text, why);
        break;
    }
    return err;
}

/* Returns whether `written` equals `name`. The user may have typed '_' for '-'. */
static bool is_spelling_of_name(const char *name, struct bytes written)
{
    size_t at = 0;
    while (at < written.len && name[at] == (written.data[at] == '_' ? '-' : written.data[at]))
        at++;
    return at == written.len && name[at] == '\0';
}

const struct flag *flags_find(const struct flag *flags, size_t count, struct bytes word)
{
    bool is_long = word.len > 2 && word.data[0] == '-' && word.data[1] == '-';
    bool is_short = word.len == 2 && word.data[0] == '-';

    for (size_t i = 0; i < count; i++) {
        if (is_long && is_spelling_of_name(flags[i].name, bytes_of(word.data + 2, word.len - 2)))
            return &flags[i];
        if (is_short && word.data[1] == (uint8_t)flags[i].letter)
            return &flags[i];
    }
    return NULL;
}

/* Returns whether name ends with a dash and `part`, as "http-listen" does with "listen". */
static bool has_suffix_after_dash(const char *name, struct bytes part)
{
    size_t len = strlen(name);
    if (len <= part.len)
        return false;
    const char *ending = name + len - part.len;
    return ending[-1] == '-' && is_spelling_of_name(ending, part);
}

/* Reports an unknown flag. Suggests a flag whose name ends with the given one (--http-listen for --listen), or else
 * one with a similar name. */
static enum err refuse_unknown_flag(const struct flag *flags, size_t count, const char *word, struct why *why)
{
    const char *after_dashes = word + strspn(word, "-");
    struct bytes unknown_name = bytes_of(after_dashes, strcspn(after_dashes, "=")), suggestion = BYTES_NONE;
    struct buf names = BUF_INIT;

    /* Look for a name with the right ending. Meanwhile, list the names for the search by similarity below. */
    for (size_t i = 0; i < count && suggestion.len == 0; i++) {
        const char *name = flags[i].name;
        if (has_suffix_after_dash(name, unknown_name))
            suggestion = bytes_of_string(name);
        buf_printf(&names, "%s ", name);
    }
    if (suggestion.len == 0)
        suggestion = words_nearest(buf_string(&names), unknown_name);

    int shown_len = (int)strcspn(word, "="); /* leave the value out of the error: it may be a secret */
    if (suggestion.len == 0)
        why_set(why, ERR_BAD_PARAMETER, "unknown flag '%.*s'; see --help", shown_len, word);
    else
        why_set(why, ERR_BAD_PARAMETER, "unknown flag '%.*s'; did you mean '--%.*s'?", shown_len, word,
                (int)suggestion.len, (const char *)suggestion.data);

    buf_done(&names);
    return ERR_BAD_PARAMETER;
}

/* Returns whether a flag's value is empty. A list that has only commas is empty too. */
static bool is_empty_value(const struct flag *flag, const char *value)
{
    size_t commas = flag->kind == FLAG_LIST ? strspn(value, ",") : 0;
    return value[commas] == '\0';
}

/* Returns whether a flag may be given more than once. For other flags, a second value would silently replace the
 * first, although whoever writes `--from-uid ann --from-uid bob` means both. */
static bool may_repeat(const struct flag *flag)
{
    return flag->kind == FLAG_SWITCH || flag->kind == FLAG_LIST || flag->set != NULL || flag->last_wins;
}

/* Finds the value of a flag that was written without '='. Usually the value is the next word, as in `--output json`.
 * next_word is that word, or NULL at the end of the command line. *ret_uses_next_word tells the caller whether the word
 * has been used up. *ret_value is NULL if an optional value was left out. */
static enum err find_value(const struct flag *flag, const char *next_word, const char **ret_value,
                           bool *ret_uses_next_word, struct why *why)
{
    *ret_value = NULL;
    *ret_uses_next_word = false;

    if (flag->kind == FLAG_SWITCH) {
        *ret_value = "true";
        return OK;
    }

    if (flag->kind == FLAG_OPTIONAL_TIME) {
        /* An optional value can only be given with '=', so this flag has none. But a user who writes `--wait 10s`
         * probably means `--wait=10s`. Refuse that, or the command would take "10s" for its argument, such as the name
         * of a user to erase. */
        if (next_word != NULL && is_duration(next_word))
            return why_set(why, ERR_BAD_PARAMETER, "write --%s=%.60s, or put the argument before --%s", flag->name,
                           next_word, flag->name);
        return OK;
    }

    if (next_word == NULL)
        return why_set(why, ERR_BAD_PARAMETER, "--%s needs a value", flag->name);
    *ret_value = next_word;
    *ret_uses_next_word = true;
    return OK;
}

/* Stores the value of a flag, or passes it to the flag's callback, and records that the flag was given. value is
 * NULL if an optional value was left out. */
static enum err apply_value(const struct flag *flag, const char *value, struct why *why)
{
    if (value != NULL && is_empty_value(flag, value) && flag->set == NULL)
        return why_set(why, ERR_BAD_PARAMETER, "--%s is empty: give it a value, or leave it out", flag->name);

    enum err err = flag->set != NULL ? flag->set(flag, value, why) : set_value(flag, value, why);
    if (err == OK && flag->is_given != NULL)
        *flag->is_given = true;
    return err;
}

/* Parses the command line for flags_parse. Applies each flag, and collects the other words in `arguments`, which is
 * NULL if the command takes none. is_seen[i] records that flags[i] was given, to detect a repeated flag. */
static enum err parse_words(const struct flag *flags, size_t count, bool *is_seen, int argc, char *const *argv,
                            struct flag_words *arguments, struct why *why)
{
    bool flags_have_ended = false;
    for (int i = 0; i < argc; i++) {
        const char *word = argv[i];
        if (!flags_have_ended && strcmp(word, "--") == 0) {
            flags_have_ended = true;
            continue;
        }

        bool is_flag = !flags_have_ended && word[0] == '-' && word[1] != '\0'; /* "-" alone is an argument */
        if (!is_flag) {
            if (arguments == NULL || arguments->count == arguments->max)
                return why_set(why, ERR_BAD_PARAMETER, "unexpected argument '%.60s'; see --help", word);
            arguments->items[arguments->count++] = word;
            continue;
        }

        size_t name_len = strcspn(word, "=");
        const struct flag *flag = flags_find(flags, count, bytes_of(word, name_len));
        if (flag == NULL)
            return refuse_unknown_flag(flags, count, word, why);
        if (is_seen[flag - flags] && !may_repeat(flag))
            return why_set(why, ERR_BAD_PARAMETER, "--%s is given twice, but takes only one value", flag->name);
        is_seen[flag - flags] = true;

        const char *value;
        bool uses_next_word = false;
        enum err err = OK;
        if (word[name_len] == '=')
            value = word + name_len + 1;
        else
            err = find_value(flag, i + 1 < argc ? argv[i + 1] : NULL, &value, &uses_next_word, why);
        if (err == OK)
            err = apply_value(flag, value, why);
        if (err != OK)
            return err;

        if (uses_next_word)
            i++;
    }
    return OK;
}

enum err flags_parse(const struct flag *flags, size_t count, int argc, char *const *argv, struct flag_words *words,
                     struct why *why)
{
    bool *is_seen = alloc_array(MAX(count, 1), sizeof(*is_seen));
    enum err err = parse_words(flags, count, is_seen, argc, argv, words, why);
    free(is_seen);
    return err;
}

void flags_help(const struct flag *flags, size_t count, struct buf *out)
{
    for (const struct flag *flag = flags; flag < flags + count; flag++) {
        size_t start = out->len;
        if (flag->letter != 0)
            buf_printf(out, "  -%c, --%s", flag->letter, flag->name);
        else
            buf_printf(out, "  --%s", flag->name);
        if (flag->kind != FLAG_SWITCH)
            buf_printf(out, flag->kind == FLAG_OPTIONAL_TIME ? "[=%s]" : " %s", flag->value);

        /* If the flag is too wide for the first column, its description begins on the next line. */
        size_t column = out->len - start;
        if (column > HELP_FLAG_COLUMNS) {
            buf_put_u8(out, '\n');
            column = 0;
        }
        /* Pad the first column, and separate it from the description by two spaces. The script that makes man pages
         * from the help (scripts/tools/help-to-man) depends on these spaces. */
        buf_printf(out, "%*s  %s\n", (int)(HELP_FLAG_COLUMNS - column), "", flag->help);
    }
}

/* Appends one line of a help text to out, wrapped at HELP_COLUMNS. line[len] must be the line's newline. */
static void wrap_line(const char *line, size_t len, struct buf *out)
{
    /* A line may have two columns, as in "  --wait    waits for the end". Wrapped text must stay in the second column,
     * so set `indent` to where that begins: after the last two adjacent spaces in the left half of the page. */
    size_t indent = 0, column = 0;
    for (size_t i = 2; i < len && i < HELP_COLUMNS / 2; i++)
        if (line[i - 2] == ' ' && line[i - 1] == ' ')
            indent = i;

    /* Copy word by word, each word together with the space before it. So the search for the word's end begins at
     * at + 1. If the word does not fit, a line break replaces that space. */
    size_t at = 0;
    while (at < len) {
        size_t word_len = 1 + strcspn(line + at + 1, " \n");
        if (column + word_len > HELP_COLUMNS && line[at] == ' ') {
            buf_printf(out, "\n%*s", (int)indent, "");
            column = indent;
            at++;
            word_len--;
        }

        buf_append(out, line + at, word_len);
        at += word_len;
        column += word_len;
    }
    buf_put_u8(out, '\n');
}

void flags_wrap_help(struct buf *text)
{
    struct buf out = BUF_INIT;
    for (const char *line = buf_string(text), *end; (end = strchr(line, '\n')) != NULL; line = end + 1)
        wrap_line(line, (size_t)(end - line), &out);
    buf_done(text);
    *text = out;
}
