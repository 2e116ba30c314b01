/* SPDX-License-Identifier: Apache-2.0 */
/* Shell completion. `lethectl __complete WORD...` prints the possible completions of the last word, one per line,
 * followed by a tab and a description if there is one. The scripts in conf/completion call it for bash, zsh and
 * fish. */
#include "ctl/help.h"

#include <stdio.h>
#include <string.h>

/* Completes one word of a command's name, and appends a line for each candidate. `typed` is what the user has typed of
 * the word so far. A name has one or two words, such as "status" or "node add". If the user is typing the second word,
 * first_word is the word before it; otherwise first_word is empty. */
static void offer_commands(const char *first_word, const char *typed, struct buf *out)
{
    /* For "node" and "dr", the name must begin with "node dr", and the word to complete starts after "node ". */
    char name_prefix[80];
    snprintf(name_prefix, sizeof(name_prefix), "%s%s%s", first_word, first_word[0] != '\0' ? " " : "", typed);
    size_t word_start = first_word[0] != '\0' ? strlen(first_word) + strlen(" ") : 0;

    const char *previous_match = "";
    for (size_t i = 0; i < ctl_commands_count; i++) {
        const char *name = ctl_commands[i].name;
        if (strncmp(name, name_prefix, strlen(name_prefix)) != 0)
            continue;
        size_t word_end = word_start + strcspn(name + word_start, " ");

        bool is_last_word = name[word_end] == '\0';
        if (is_last_word) {
            buf_printf(out, "%s\t%s\n", name + word_start, ctl_commands[i].help);
        } else {
            /* This is the first of two words. Offer "node" only once for "node add" and "node drain". Only the previous
             * match is compared, because commands with the same first word are usually neighbors in the table. */
            bool is_already_offered = strncmp(name, previous_match, word_end + strlen(" ")) == 0;
            if (!is_already_offered)
                buf_printf(out, "%.*s\n", (int)word_end, name);
        }
        previous_match = name;
    }
}

/* Appends the flags that begin with `typed`, each with its help. */
static void offer_flags(const struct ctl_flag_table *flags, const char *typed, struct buf *out)
{
    for (size_t i = 0; i < flags->count; i++) {
        char flag[64];
        snprintf(flag, sizeof(flag), "--%s", flags->rows[i].name);
        if (strncmp(flag, typed, strlen(typed)) == 0)
            buf_printf(out, "%s\t%s\n", flag, flags->rows[i].help);
    }
}

/* Returns the flag whose value is words[at], or NULL if that word is not a value. An optional value is never a word of
 * its own: it is written as in --wait=10s. */
static const struct flag *find_flag_of_value(const struct ctl_flag_table *flags, char **words, int at)
{
    if (at == 0)
        return NULL;
    const struct flag *flag = flags_find(flags->rows, flags->count, bytes_of_string(words[at - 1]));
    if (flag == NULL || flag->kind == FLAG_SWITCH || flag->kind == FLAG_OPTIONAL_TIME)
        return NULL;
    return flag;
}

int ctl_complete(const struct ctl_flag_table *table, int count, char **words)
{
    struct buf out = BUF_INIT;
    int unused_word_count = 0;
    int typed_at = count - 1; /* the index of the word to complete, and so the number of words before it */
    if (typed_at < 0)
        return CTL_USAGE;

    /* Find where the name of the command begins. Flags and "help" can precede it, as in `lethectl -q help node add`. */
    int name_at = ctl_flags_count_leading(table, typed_at, words);
    if (name_at < typed_at && strcmp(words[name_at], "help") == 0)
        name_at++;

    /* Find the flags that are allowed here: the common ones, and the command's own if its name is typed. */
    const struct ctl_command *command = ctl_find_command(typed_at - name_at, words + name_at, &unused_word_count);
    const struct ctl_flag_table flags = command != NULL
                                            ? ctl_flags_of(table, command, CTL_COMMON_FLAGS)
                                            : ctl_flags_select(table, CTL_COMMON_FLAGS, /* more_names */ "");

    /* The last word can be the value of a flag, a flag, or the first or second word of a command's name. */
    const struct flag *flag_awaiting_value = find_flag_of_value(&flags, words, typed_at);
    if (flag_awaiting_value != NULL) {
        /* Values are offered only for --output. */
        if (strcmp(flag_awaiting_value->name, "output") == 0)
            buf_printf(&out, "table\njson\nndjson\n%s", command != NULL && command->supports_csv ? "csv\n" : "");
    } else if (words[typed_at][0] == '-') {
        offer_flags(&flags, words[typed_at], &out);
    } else if (typed_at == name_at) {
        offer_commands(/* first_word */ "", words[typed_at], &out);
    } else if (typed_at == name_at + 1) {
        offer_commands(words[name_at], words[typed_at], &out);
    }
    return ctl_write_and_free(&out);
}
