/* SPDX-License-Identifier: Apache-2.0 */
/* Prints lethectl's help, and suggests corrections for unknown commands.
 *
 * In a command's name of two words, such as "node add", the first is called the noun and the second the verb. */
#include "ctl/help.h"

#include <string.h>

#include "text/words.h"

const struct ctl_exit_row ctl_exit_rows[] = {
    {CTL_OK, "done", "done"},
    {CTL_REFUSED, "refused",
     "a server refused the request, the cluster is not healthy, or a certificate of erasure is invalid"},
    {CTL_USAGE, "usage", "the command line is wrong; nothing was sent"},
    {CTL_UNREACHABLE, "unreachable",
     "no server could be reached, or the output lacks the reply of a node; nothing was changed"},
    {CTL_UNKNOWN, "unknown", "it is unknown whether a write was applied; check before you repeat it"},
    {CTL_LOCAL_ERROR, "local", "a local file could not be read or written"},
    {CTL_NOT_CONFIRMED, "not confirmed",
     "the confirmation was declined, or there was no terminal to ask; nothing was done"},
    {CTL_NOT_YET, "timeout", "the wait timed out; the operation may still complete"},
    {CTL_UNPROVEN, "incomplete", "a check could not compare everything, or a certificate cannot be checked"},
};
const size_t ctl_exit_rows_count = ARRAY_LEN(ctl_exit_rows);

/* Returns the second word of the command's name if its first word is `noun`, otherwise NULL. */
static const char *verb_of(const struct ctl_command *command, const char *noun)
{
    size_t len = strlen(noun);
    if (strncmp(command->name, noun, len) != 0 || command->name[len] != ' ')
        return NULL;
    return command->name + len + 1;
}

/* Appends a line with the name of the command, and its help up to the first semicolon. */
static void append_summary(const struct ctl_command *command, struct buf *out)
{
    buf_printf(out, "  %-19s  %.*s\n", command->name, (int)strcspn(command->help, ";"), command->help);
}

/* Appends the summaries of all commands, under the headings of their groups. */
static void append_groups(struct buf *out)
{
    size_t next_group = 0;
    for (size_t i = 0; i < ctl_commands_count; i++) {
        if (next_group < ctl_groups_count && strcmp(ctl_groups[next_group].first, ctl_commands[i].name) == 0)
            buf_printf(out, "\n%s:\n", ctl_groups[next_group++].title);
        append_summary(&ctl_commands[i], out);
    }
}

/* Wraps the long lines of a help text, writes it to stdout, and frees it. The text must end with a newline. */
static int print_and_free(struct buf *text)
{
    flags_wrap_help(text);
    return ctl_write_and_free(text);
}

/* Appends suggestions for a word that is spelled correctly but begins no command. The word may be a command of the
 * server program lethed ("restore"), a synonym ("read" for "get"), or a verb without its noun ("drain" for "node
 * drain"). `out` must be empty, and stays so if there is no suggestion. */
static void suggest_by_meaning(const char *word, struct buf *out)
{
    /* Pairs of a typed word and its suggestion. */
    static const char *const meanings[][2] = {{"dump", "'lethed dump'"},
                                              {"restore", "'lethed restore'"},
                                              {"token", "'lethed token'"},
                                              {"read", "'get'"},
                                              {"log", "'raft-log' or 'delete-log'"}};
    for (size_t i = 0; i < ARRAY_LEN(meanings); i++)
        if (strcmp(meanings[i][0], word) == 0)
            buf_append_string(out, meanings[i][1]);

    for (size_t i = 0; i < ctl_commands_count; i++) {
        const char *space = strchr(ctl_commands[i].name, ' ');
        if (space != NULL && strcmp(space + 1, word) == 0)
            buf_printf(out, "%s'%s'", out->len > 0 ? " or " : "", ctl_commands[i].name);
    }
}

int ctl_unknown_command(int count, char **words)
{
    /* Collect the first words of all commands, and the verbs that may follow words[0]. Spaces separate the words in
     * these lists. */
    struct buf nouns = BUF_INIT, verbs = BUF_INIT, by_meaning = BUF_INIT;
    for (size_t i = 0; i < ctl_commands_count; i++) {
        const char *name = ctl_commands[i].name, *verb = verb_of(&ctl_commands[i], words[0]);
        buf_printf(&nouns, "%.*s ", (int)strcspn(name, " "), name);
        if (verb != NULL)
            buf_printf(&verbs, "%s%s", verbs.len > 0 ? " " : "", verb);
    }
    buf_append_string(&nouns, "help version"); /* these two are not in ctl_commands */

    /* Look for a mistyped noun ("stauts"), a mistyped verb ("node drian"), and a word that lethectl has another name
     * for ("read" for "get"). Each result is empty if there is no suggestion. */
    struct bytes nearest_noun = words_nearest(buf_string(&nouns), bytes_of_string(words[0]));
    struct bytes nearest_verb = count > 1 ? words_nearest(buf_string(&verbs), bytes_of_string(words[1])) : BYTES_NONE;
    suggest_by_meaning(words[0], &by_meaning);

    /* Give the most specific advice that applies. */
    if (nearest_verb.len > 0)
        ctl_fail(CTL_USAGE, "unknown command '%s %s'; did you mean '%s %.*s'?", words[0], words[1], words[0],
                 (int)nearest_verb.len, (const char *)nearest_verb.data);
    else if (verbs.len > 0)
        ctl_fail(CTL_USAGE, "'%s' must be followed by one of: %s; see: lethectl help %s", words[0], buf_string(&verbs),
                 words[0]);
    else if (by_meaning.len > 0)
        ctl_fail(CTL_USAGE, "unknown command '%s'; did you mean %s?", words[0], buf_string(&by_meaning));
    else if (nearest_noun.len > 0)
        ctl_fail(CTL_USAGE, "unknown command '%s'; did you mean '%.*s'?", words[0], (int)nearest_noun.len,
                 (const char *)nearest_noun.data);
    else
        ctl_fail(CTL_USAGE, "unknown command '%s'; see: lethectl help", words[0]);

    buf_done(&nouns);
    buf_done(&verbs);
    buf_done(&by_meaning);
    return CTL_USAGE;
}

int ctl_help_all(const struct ctl_flag_table *table)
{
    struct buf out = BUF_INIT;
    buf_append_string(&out, "usage: lethectl COMMAND [ARGUMENT ...] [FLAG ...]\n\n"
                            "Operates a Lethe cluster over its HTTP API.\n");
    append_groups(&out);

    buf_append_string(&out, "\nFlags of all commands:\n");
    const struct ctl_flag_table common = ctl_flags_select(table, CTL_COMMON_FLAGS, /* more_names */ "");
    flags_help(common.rows, common.count, &out);

    buf_append_string(&out, "\nA channel is TYPE/ID, for example 2/room-1.\n"
                            "Use 'lethectl help COMMAND' for the arguments and flags of a command,\n"
                            "and 'lethectl help exit-codes' for the exit codes.\n");
    return print_and_free(&out);
}

int ctl_help_one(const struct ctl_flag_table *table, const struct ctl_command *command)
{
    struct buf out = BUF_INIT;
    buf_printf(&out, "usage: lethectl %s%s%s [FLAG ...]\n\n%s\n\n", command->name,
               command->arguments[0] != '\0' ? " " : "", command->arguments, command->help);

    const struct ctl_flag_table accepted = ctl_flags_of(table, command, CTL_COMMON_FLAGS);
    flags_help(accepted.rows, accepted.count, &out);
    return print_and_free(&out);
}

static int help_exit_codes(void)
{
    struct buf out = BUF_INIT;
    for (size_t i = 0; i < ctl_exit_rows_count; i++)
        buf_printf(&out, "%2d  %-14s %s\n", ctl_exit_rows[i].code, ctl_exit_rows[i].name, ctl_exit_rows[i].meaning);
    return print_and_free(&out);
}

int ctl_help_for(const struct ctl_flag_table *table, int count, char **words)
{
    int unused_word_count = 0;
    if (count == 0)
        return ctl_help_all(table);
    if (strcmp(words[0], "exit-codes") == 0)
        return help_exit_codes();
    if (strcmp(words[0], "man") == 0)
        return ctl_help_man(table);

    const struct ctl_command *command = ctl_find_command(count, words, &unused_word_count);
    if (command != NULL)
        return ctl_help_one(table, command);

    /* The word may be the first word of several commands, such as "node". */
    struct buf out = BUF_INIT;
    for (size_t i = 0; i < ctl_commands_count; i++)
        if (verb_of(&ctl_commands[i], words[0]) != NULL)
            append_summary(&ctl_commands[i], &out);
    return out.len > 0 ? print_and_free(&out) : ctl_unknown_command(count, words);
}
