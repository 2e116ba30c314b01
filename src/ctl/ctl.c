/* SPDX-License-Identifier: Apache-2.0 */
#include "ctl/flags.h"
#include "ctl/help.h"

#include "base/alloc.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int set_output(struct ctl *ctl, const struct ctl_command *command)
{
    const char *output = ctl->flags.output != NULL ? ctl->flags.output : "table";
    ctl->is_csv = command->has_csv && strcmp(output, "csv") == 0;
    ctl->is_ndjson = strcmp(output, "ndjson") == 0;
    ctl->is_json = ctl->is_ndjson || strcmp(output, "json") == 0;
    if (!ctl->is_csv && !ctl->is_json && strcmp(output, "table") != 0)
        return ctl_fail(CTL_USAGE, "--output must be table, json%s, not '%s'",
                        command->has_csv ? ", ndjson or csv" : " or ndjson", output);
    return CTL_OK;
}

static int run_command(struct ctl *ctl, const struct ctl_command *command)
{
    struct why why = {0};
    int code = set_output(ctl, command);
    if (code != CTL_OK)
        return code;
    if (ctl->words_count < command->words_min || ctl->words_count > command->words_max)
        return ctl_fail(CTL_USAGE, "usage: lethectl %s %s", command->name, command->arguments);
    const struct ctl_flags *flags = &ctl->flags;
    ctl->access = (struct client_access){.token = flags->token,
                                         .ca_file = flags->ca_file,
                                         .is_insecure = flags->is_insecure,
                                         .timeout_ms = flags->timeout_ms};
    enum err err = client_access_init(&ctl->access, &flags->servers, &why);
    if (err != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    ctl->client = client_access_connect(&ctl->access);
    if (flags->node != NULL)
        code = ctl_find_node(ctl, flags->node, &ctl->node);
    return code == CTL_OK ? command->run(ctl) : code;
}

/* Reports an unknown command, or the commands of a group. */
static int no_command(int count, char **words)
{
    if (count == 0 || words[0][0] == '-')
        return ctl_fail(CTL_USAGE, "no command given; see: lethectl help");
    struct buf verbs = BUF_INIT;
    ctl_list_verbs(words[0], &verbs);
    int code = CTL_USAGE;
    if (verbs.len > 0)
        ctl_fail(code, "'%s' must be followed by one of: %s; see: lethectl help %s", words[0], buf_string(&verbs),
                 words[0]);
    else
        ctl_fail(code, "unknown command '%s%s%s'; see: lethectl help", words[0], count > 1 ? " " : "",
                 count > 1 ? words[1] : "");
    buf_done(&verbs);
    return code;
}

/* Counts the words before the command: flags of all commands may precede it. */
static int count_leading(const struct ctl_flag_table *table, int argc, char **argv)
{
    const struct ctl_flag_table common = ctl_flags_select(table, CTL_COMMON_FLAGS, "");
    int at = 1;
    while (at < argc && argv[at][0] == '-' && argv[at][1] != '\0' && strcmp(argv[at], "--") != 0) {
        const struct flag *flag = flags_find(common.rows, common.count, bytes_of_string(argv[at]));
        at += flag != NULL && flag->kind != FLAG_SWITCH && at + 1 < argc ? 2 : 1;
    }
    return at - 1;
}

static int run_words(struct ctl *ctl, const struct ctl_flag_table *table, const struct ctl_command *command, int count,
                     char **words)
{
    struct why why = {0};
    const struct ctl_flag_table taken = ctl_flags_select(table, command->flags, CTL_COMMON_FLAGS);
    struct flag_words found = {.items = ctl->words, .max = CTL_WORDS_MAX};
    if (flags_parse(taken.rows, taken.count, count, words, &found, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    ctl->words_count = found.count;
    return ctl->flags.is_help ? ctl_help_one(table, command) : run_command(ctl, command);
}

int ctl_main(int argc, char **argv)
{
    struct ctl ctl = {
        .flags = {
            .timeout_ms = 30000, .connections = 4, .batch = 500, .min_lag = 1, .wait_ms = 300000, .watch_ms = 2000}};
    struct ctl_flag_table table;
    ctl_flags_fill(&table, &ctl.flags);
    if (argc < 2) {
        ctl_help_all(&table);
        return CTL_USAGE;
    }
    const char *name = argv[1];
    if (strcmp(name, "help") == 0 || strcmp(name, "--help") == 0 || strcmp(name, "-h") == 0)
        return ctl_help_for(&table, argc - 2, argv + 2);
    if (strcmp(name, "--version") == 0 || strcmp(name, "version") == 0)
        return printf("lethectl %s\n", LETHE_VERSION) > 0 ? CTL_OK : CTL_LOCAL;
    if (strcmp(name, "__complete") == 0)
        return ctl_complete(&table, argc - 2, argv + 2);
    int leading = count_leading(&table, argc, argv), taken = 0;
    int rest = argc - 1 - leading;
    const struct ctl_command *command = ctl_find_command(rest, argv + 1 + leading, &taken);
    if (command == NULL && rest == 2 && (strcmp(argv[argc - 1], "--help") == 0 || strcmp(argv[argc - 1], "-h") == 0))
        return ctl_help_for(&table, 1, argv + 1 + leading); /* of a group */
    if (command == NULL)
        return no_command(rest, argv + 1 + leading);
    /* Moves flags from before the command to after it. */
    char **words = alloc_array((size_t)argc, sizeof(*words));
    memcpy(words, argv + 1, (size_t)leading * sizeof(*words));
    memcpy(words + leading, argv + 1 + leading + taken, (size_t)(rest - taken) * sizeof(*words));
    int code = run_words(&ctl, &table, command, leading + rest - taken, words);
    free(words);
    client_free(ctl.client);
    client_access_done(&ctl.access);
    flag_list_done(&ctl.flags.servers);
    flag_list_done(&ctl.flags.data_dirs);
    return code;
}
