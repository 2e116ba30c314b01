/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: help texts, made from the tables of commands, flags and exit codes.
 * Thread: main. */
#ifndef CTL_HELP_H
#define CTL_HELP_H

#include "ctl/flags.h"

struct ctl_exit_row {
    int code;
    const char *name, *meaning;
};
extern const struct ctl_exit_row ctl_exit_rows[];
extern const size_t ctl_exit_rows_count;

/* Prints the general help: all commands, and the flags that they all accept. */
int ctl_help_all(const struct ctl_flag_table *table);
/* Prints the usage line, the description and the flags of one command. */
int ctl_help_one(const struct ctl_flag_table *table, const struct ctl_command *command);
/* Prints the manual page, and returns an exit code. `table` has all flags of lethectl. Defined in man.c. */
int ctl_help_man(const struct ctl_flag_table *table);
/* Prints the possible completions of the last of `words`, which are what the user has typed after "lethectl". `table`
 * has the flags of all commands. Returns an exit code. Defined in complete.c. */
int ctl_complete(const struct ctl_flag_table *table, int count, char **words);
/* Implements `lethectl help [WORD ...]`. The words name a command, the first word of several commands, or a topic
 * ("exit-codes" or "man"). Without words, prints the general help. Other words are reported as an unknown command. */
int ctl_help_for(const struct ctl_flag_table *table, int count, char **words);
/* Reports that the words are not a command, and suggests a similar one. count must be at least 1. Returns CTL_USAGE. */
int ctl_unknown_command(int count, char **words);

#endif
