/* SPDX-License-Identifier: Apache-2.0 */
/* lethectl __complete WORD...: what the last word can become, one candidate per line, each followed
 * by a tab and its description. The scripts in conf/completion call it for bash, zsh and fish. */
#include "ctl/help.h"

#include <stdio.h>
#include <string.h>

/* Offers the first words of commands, or, after `group`, the second ones. */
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
        if (name[end] == '\0')
            buf_printf(out, "%s\t%s\n", name + start, ctl_commands[i].help);
        else if (strncmp(name, previous, end + 1) != 0)
            buf_printf(out, "%.*s\n", (int)end, name);
        previous = name;
    }
}

static void offer_flags(const struct ctl_flag_table *table, const struct ctl_command *command, const char *typed,
                        struct buf *out)
{
    const struct ctl_flag_table taken = ctl_flags_select(table, command->flags, CTL_COMMON_FLAGS);
    for (size_t i = 0; i < taken.count; i++) {
        char flag[64];
        snprintf(flag, sizeof(flag), "--%s", taken.rows[i].name);
        if (strncmp(flag, typed, strlen(typed)) == 0)
            buf_printf(out, "%s\t%s\n", flag, taken.rows[i].help);
    }
}

int ctl_complete(const struct ctl_flag_table *table, int count, char **words)
{
    struct buf out = BUF_INIT;
    int taken = 0, last = count - 1;
    if (last < 0)
        return CTL_USAGE;
    const struct ctl_command *command = ctl_find_command(last, words, &taken);
    if (last > 0 && (strcmp(words[last - 1], "-o") == 0 || strcmp(words[last - 1], "--output") == 0))
        buf_printf(&out, "table\njson\nndjson\n%s", command != NULL && command->has_csv ? "csv\n" : "");
    else if (command != NULL && words[last][0] == '-')
        offer_flags(table, command, words[last], &out);
    else if (last <= 1)
        offer_commands(last == 1 ? words[0] : "", words[last], &out);
    return ctl_write_take(&out);
}
