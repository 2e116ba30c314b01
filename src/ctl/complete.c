/* SPDX-License-Identifier: Apache-2.0 */
/* Shell completion. `lethectl __complete WORD...` prints the possible completions of the last word, one per line,
 * followed by a tab and a description if there is one. The scripts in conf/completion call it for bash, zsh and
 * fish. */
#include "ctl/help.h"

#include <stdio.h>
#include <string.h>

/* Appends the command words that begin with `typed`: first words if group is empty, otherwise the words that can
 * follow `group`. */
static void offer_commands(const char *group, const char *typed, struct buf *out)
{
    char wanted[80];
    snprintf(wanted, sizeof(wanted), "%s%s%s", group, group[0] != '\0' ? " " : "", typed);
    size_t start = strlen(group) + (group[0] != '\0');

    const char *previous = "";
    for (size_t i = 0; i < ctl_commands_count; i++) {
        const char *name = ctl_commands[i].name;
        if (strncmp(name, wanted, strlen(wanted)) != 0)
            continue;
        size_t end = start + strcspn(name + start, " ");

        /* A name that ends with this word is offered with its help. A first word that several commands share is
         * offered once. */
        if (name[end] == '\0')
            buf_printf(out, "%s\t%s\n", name + start, ctl_commands[i].help);
        else if (strncmp(name, previous, end + 1) != 0)
            buf_printf(out, "%.*s\n", (int)end, name);
        previous = name;
    }
}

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
    int taken = 0, last = count - 1;
    if (last < 0)
        return CTL_USAGE;

    int first = ctl_flags_count_leading(table, last, words); /* where the name of the command begins */
    if (first < last && strcmp(words[first], "help") == 0)
        first++;

    const struct ctl_command *command = ctl_find_command(last - first, words + first, &taken);
    const struct ctl_flag_table flags = command != NULL ? ctl_flags_of(table, command, CTL_COMMON_FLAGS)
                                                        : ctl_flags_select(table, CTL_COMMON_FLAGS, "");

    const struct flag *before = last > 0 ? flags_find(flags.rows, flags.count, bytes_of_string(words[last - 1])) : NULL;
    /* If the last word is the value of a flag, only the values of --output can be offered. */
    bool is_value = before != NULL && before->kind != FLAG_SWITCH && before->kind != FLAG_OPTIONAL_TIME;
    if (is_value) {
        if (strcmp(before->name, "output") == 0)
            buf_printf(&out, "table\njson\nndjson\n%s", command != NULL && command->has_csv ? "csv\n" : "");
    } else if (words[last][0] == '-') {
        offer_flags(&flags, words[last], &out);
    } else if (last - first <= 1) {
        offer_commands(last > first ? words[first] : "", words[last], &out);
    }
    return ctl_write_take(&out);
}
