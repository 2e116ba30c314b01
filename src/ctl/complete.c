/* SPDX-License-Identifier: Apache-2.0 */
/* Shell completion. `lethectl __complete WORD...` prints the possible completions of the last word, one per line,
 * followed by a tab and a description if there is one. The scripts in conf/completion call it for bash, zsh and
 * fish. */
#include "ctl/help.h"

#include <stdio.h>
#include <string.h>

/* Appends the words of command names that begin with `typed`. A name has one or two words, such as "status" or "node
 * add". If first_word is empty, offers first words; otherwise offers the second words that can follow it. */
static void offer_commands(const char *first_word, const char *typed, struct buf *out)
{
    char name_prefix[80];
    snprintf(name_prefix, sizeof(name_prefix), "%s%s%s", first_word, first_word[0] != '\0' ? " " : "", typed);
    size_t word_start = strlen(first_word) + (first_word[0] != '\0');

    const char *previous = "";
    for (size_t i = 0; i < ctl_commands_count; i++) {
        const char *name = ctl_commands[i].name;
        if (strncmp(name, name_prefix, strlen(name_prefix)) != 0)
            continue;
        size_t word_end = word_start + strcspn(name + word_start, " ");

        /* A name that ends with this word is offered with its help. Of "node add" and "node drain", only "node" is
         * offered, and not again if the previous match began with it too. */
        if (name[word_end] == '\0')
            buf_printf(out, "%s\t%s\n", name + word_start, ctl_commands[i].help);
        else if (strncmp(name, previous, word_end + 1) != 0)
            buf_printf(out, "%.*s\n", (int)word_end, name);
        previous = name;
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

int ctl_complete(const struct ctl_flag_table *table, int count, char **words)
{
    struct buf out = BUF_INIT;
    int name_words = 0;
    int typed_at = count - 1; /* the index of the word to complete, and so the number of words before it */
    if (typed_at < 0)
        return CTL_USAGE;

    /* Find where the name of the command begins: after the leading flags, and after "help". */
    int name_at = ctl_flags_count_leading(table, typed_at, words);
    if (name_at < typed_at && strcmp(words[name_at], "help") == 0)
        name_at++;

    const struct ctl_command *command = ctl_find_command(typed_at - name_at, words + name_at, &name_words);
    const struct ctl_flag_table flags = command != NULL
                                            ? ctl_flags_of(table, command, CTL_COMMON_FLAGS)
                                            : ctl_flags_select(table, CTL_COMMON_FLAGS, /* more_names */ "");

    const struct flag *previous_flag =
        typed_at > 0 ? flags_find(flags.rows, flags.count, bytes_of_string(words[typed_at - 1])) : NULL;
    /* If the last word is the value of a flag, only the values of --output can be offered. */
    bool is_value =
        previous_flag != NULL && previous_flag->kind != FLAG_SWITCH && previous_flag->kind != FLAG_OPTIONAL_TIME;
    if (is_value) {
        if (strcmp(previous_flag->name, "output") == 0)
            buf_printf(&out, "table\njson\nndjson\n%s", command != NULL && command->has_csv ? "csv\n" : "");
    } else if (words[typed_at][0] == '-') {
        offer_flags(&flags, words[typed_at], &out);
    } else if (typed_at - name_at <= 1) { /* the first or second word of a name */
        offer_commands(typed_at > name_at ? words[name_at] : "", words[typed_at], &out);
    }
    return ctl_write_take(&out);
}
