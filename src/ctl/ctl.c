/* SPDX-License-Identifier: Apache-2.0 */
/* The entry point of lethectl: finds the command, parses its flags and arguments, creates the HTTP client, and runs
 * the command. */
#include "ctl/flags.h"
#include "ctl/help.h"
#include "ctl/common/script.h"

#include "base/alloc.h"
#include "base/utf8.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int set_output_format(struct ctl *ctl, const struct ctl_command *command)
{
    const char *output = ctl->flags.output != NULL ? ctl->flags.output : "table";
    ctl->is_csv = command->supports_csv && strcmp(output, "csv") == 0;
    ctl->is_ndjson = strcmp(output, "ndjson") == 0;
    ctl->is_json = ctl->is_ndjson || strcmp(output, "json") == 0;
    if (!ctl->is_csv && !ctl->is_json && strcmp(output, "table") != 0)
        return ctl_fail(CTL_USAGE, "--output must be table, json%s, not '%s'",
                        command->supports_csv ? ", ndjson or csv" : " or ndjson", output);
    return CTL_OK;
}

/* Returns whether an argument is empty, which usually comes from a shell variable that was not set. Only the TEXT of
 * a message, which is the last argument, may be empty. */
static bool has_empty_argument(const struct ctl *ctl, const struct ctl_command *command)
{
    /* command->arguments is the usage text, such as "TYPE/ID TEXT|-". */
    bool ends_with_text = strstr(command->arguments, "TEXT|-") != NULL;
    size_t may_be_empty_count = ends_with_text ? 1 : 0;
    for (size_t i = 0; i + may_be_empty_count < ctl->words_count; i++)
        if (ctl->words[i][0] == '\0')
            return true;
    return false;
}

/* Checks the parsed arguments, creates the client, and runs the command. */
static int run_command(struct ctl *ctl, const struct ctl_command *command)
{
    struct why why = {0};
    int code = set_output_format(ctl, command);
    if (code != CTL_OK)
        return code;
    if (ctl->words_count < command->words_min || ctl->words_count > command->words_max)
        return ctl_fail(CTL_USAGE, "usage: lethectl %s %s", command->name, command->arguments);
    if (has_empty_argument(ctl, command))
        return ctl_fail(CTL_USAGE, "an argument is empty; usage: lethectl %s %s", command->name, command->arguments);

    const struct ctl_flags *flags = &ctl->flags;
    if (flags->has_wait && flags->is_no_wait)
        return ctl_fail(CTL_USAGE, "give --wait or --no-wait, not both");

    ctl->access = (struct client_access){.token = flags->token,
                                         .ca_file = flags->ca_file,
                                         .is_insecure = flags->is_insecure,
                                         .timeout_ms = flags->timeout_ms};
    enum err err = client_access_init(&ctl->access, &flags->servers, &why);
    if (err != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    ctl->client = client_access_connect(&ctl->access);

    /* Looking up a name needs the client. */
    if (flags->to_node != NULL)
        code = ctl_find_node(ctl, flags->to_node, &ctl->to_node_id);
    return code == CTL_OK ? command->run(ctl) : code;
}

/* Parses the `count` words in `unparsed` as the flags and arguments of the command, and then runs it or shows its
 * help. */
static int parse_and_run(struct ctl *ctl, const struct ctl_flag_table *table, const struct ctl_command *command,
                         int count, char **unparsed)
{
    /* The words may be sent in JSON, which can only carry UTF-8. Refuse invalid bytes instead of replacing them: that
     * would change a name, so `lethectl erase USER` could erase the messages of another user. */
    for (int i = 0; i < count; i++)
        if (!utf8_is_valid(bytes_of_string(unparsed[i])))
            return ctl_fail(CTL_USAGE, "an argument is not in UTF-8");

    struct why why = {0};
    const struct ctl_flag_table accepted = ctl_flags_of(table, command, CTL_COMMON_FLAGS);
    struct flag_words arguments = {.items = ctl->words, .max = CTL_WORDS_MAX};
    if (flags_parse(accepted.rows, accepted.count, count, unparsed, &arguments, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    ctl->words_count = arguments.count;

    return ctl->flags.is_help ? ctl_help_one(table, command) : run_command(ctl, command);
}

static bool is_help_flag(const char *word)
{
    return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0;
}

int ctl_main(int argc, char **argv)
{
    /* These are the defaults of the flags. Parsing overwrites them through the pointers in the table. */
    struct ctl ctl = {
        .flags = {
            .timeout_ms = 30000, .connections = 4, .batch = 500, .min_lag = 1, .wait_ms = 300000, .watch_ms = 2000}};
    struct ctl_flag_table all_flags;
    ctl_flags_fill(&all_flags, &ctl.flags);

    if (argc < 2) {
        ctl_help_all(&all_flags);
        return CTL_USAGE;
    }
    if (is_help_flag(argv[1]))
        return ctl_help_for(&all_flags, argc - 2, argv + 2);
    if (strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "version") == 0)
        return printf("lethectl %s\n", LETHE_VERSION) > 0 ? CTL_OK : CTL_LOCAL_ERROR;

    /* The scripts for shell completion call this hidden command. */
    if (strcmp(argv[1], "__complete") == 0)
        return ctl_complete(&all_flags, argc - 2, argv + 2);

    /* And those of scripts/ops call this one. */
    if (strcmp(argv[1], "__read") == 0)
        return ctl_read_for_script(argc - 2, argv + 2);

    /* The flags that all commands accept may stand before the name of the command. */
    int leading_count = ctl_flags_count_leading(&all_flags, argc - 1, argv + 1);
    int remaining_count = argc - 1 - leading_count;
    char **remaining = argv + 1 + leading_count;
    if (remaining_count == 0 || remaining[0][0] == '-')
        return ctl_fail(CTL_USAGE, "no command given; see: lethectl help");
    if (strcmp(remaining[0], "help") == 0)
        return ctl_help_for(&all_flags, remaining_count - 1, remaining + 1);

    int name_word_count = 0;
    const struct ctl_command *command = ctl_find_command(remaining_count, remaining, &name_word_count);
    if (command == NULL && remaining_count == 2 && is_help_flag(remaining[1])) /* as in `lethectl node --help` */
        return ctl_help_for(&all_flags, 1, remaining);
    if (command == NULL)
        return ctl_unknown_command(remaining_count, remaining);

    /* The command gets all words except its name, including the flags that stood before the name. */
    char **words = alloc_array((size_t)argc, sizeof(*words));
    memcpy(words, argv + 1, (size_t)leading_count * sizeof(*words));
    memcpy(words + leading_count, remaining + name_word_count,
           (size_t)(remaining_count - name_word_count) * sizeof(*words));
    int code = parse_and_run(&ctl, &all_flags, command, leading_count + remaining_count - name_word_count, words);

    free(words);

    client_free(ctl.client);
    json_decref(ctl.user_lines);
    client_access_done(&ctl.access);
    flag_list_done(&ctl.flags.servers);
    flag_list_done(&ctl.flags.data_dirs);
    return code;
}
