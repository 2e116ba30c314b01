/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: the table of all flags, and which flags a command accepts. Thread: main. */
#ifndef CTL_FLAGS_H
#define CTL_FLAGS_H

#include "ctl/common/command.h"

struct ctl_flag_table {
    struct flag rows[96];
    size_t count;
};

/* The help of a flag for one command, where the general text in the table does not fit. */
struct ctl_flag_text {
    const char *command, *flag, *help;
};
extern const struct ctl_flag_text ctl_flag_texts[];
extern const size_t ctl_flag_texts_count;

/* Fills the table of all flags. Its rows point to the members of *flags, which must outlive the table. */
void ctl_flags_fill(struct ctl_flag_table *table, struct ctl_flags *flags);

/* The flags that all commands accept. */
#define CTL_COMMON_FLAGS "server token cacert insecure timeout output quiet help"

/* Returns a table with only some of the flags in `table`: first those in `names`, and then those in more_names. Both
 * are lists of flag names separated by spaces, such as "limit wide". */
struct ctl_flag_table ctl_flags_select(const struct ctl_flag_table *table, const char *names, const char *more_names);
/* Returns the flags that a command accepts, for parsing or for help. `table` has the flags of all commands. more_names
 * lists flags to add after the command's own: CTL_COMMON_FLAGS, or "" for none. */
struct ctl_flag_table ctl_flags_of(const struct ctl_flag_table *table, const struct ctl_command *command,
                                   const char *more_names);
/* Returns how many of the `count` words stand before the name of the command. These are common flags and their values:
 * for "-q --output json node list", the result is 3. `table` has the flags of all commands. */
int ctl_flags_count_leading(const struct ctl_flag_table *table, int count, char *const *words);

#endif
