/* SPDX-License-Identifier: Apache-2.0 */
/* Help, manual page and completion contain every command and flag, and the tables are consistent. */
#include "client/table.h"
#include "ctl/help.h"
#include "probe.h"
#include "text/words.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct ctl_flags flags;
static struct ctl_flag_table table;

static void start(void)
{
    ctl_flags_fill(&table, &flags);
}

static bool all_take(const char *name)
{
    return words_has(CTL_COMMON_FLAGS, bytes_of_string(name));
}

static bool takes_own(const char *name, const struct ctl_command *command)
{
    return words_has(command->flags, bytes_of_string(name));
}

static bool takes(const char *name, const struct ctl_command *command)
{
    return all_take(name) || takes_own(name, command);
}

static const struct flag *find_flag(const char *name, size_t len)
{
    for (size_t i = 0; i < table.count; i++)
        if (strlen(table.rows[i].name) == len && memcmp(table.rows[i].name, name, len) == 0)
            return &table.rows[i];
    return NULL;
}

/* Every flag of a command is in the table, every flag of the table is used, and no command has two flags
 * with the same letter. */
START_TEST(test_flags_and_commands_fit)
{
    bool is_used[96] = {false};
    start();
    for (size_t i = 0; i < ctl_commands_count; i++) {
        const struct ctl_command *command = &ctl_commands[i];
        ck_assert_msg(command->flags[0] == ' ' && command->flags[strlen(command->flags) - 1] == ' ', "%s",
                      command->name);
        for (const char *at = command->flags + 1; *at != '\0';) {
            size_t len = strcspn(at, " ");
            const struct flag *flag = find_flag(at, len);
            ck_assert_msg(flag != NULL, "%s: %.*s", command->name, (int)len, at);
            is_used[flag - table.rows] = true;
            at += len + 1;
        }
        char letters[96] = "";
        for (size_t j = 0; j < table.count; j++) {
            const struct flag *flag = &table.rows[j];
            if (flag->letter == 0 || !takes(flag->name, command))
                continue;
            ck_assert_msg(strchr(letters, flag->letter) == NULL, "%s: two flags -%c", command->name, flag->letter);
            letters[strlen(letters)] = flag->letter;
        }
    }
    for (size_t i = 0; i < table.count; i++)
        ck_assert_msg(is_used[i] || all_take(table.rows[i].name), "no command uses %s", table.rows[i].name);
}
END_TEST

START_TEST(test_a_letter_has_one_meaning)
{
    start();
    for (size_t i = 0; i < table.count; i++)
        for (size_t j = 0; j < i; j++)
            ck_assert_msg(table.rows[i].letter == 0 || table.rows[i].letter != table.rows[j].letter, "--%s and --%s",
                          table.rows[i].name, table.rows[j].name);
}
END_TEST

/* A text for a command or a flag that was renamed would silently give way to the general one. */
START_TEST(test_own_texts_are_shown)
{
    static struct probe probe;
    for (size_t i = 0; i < ctl_flag_texts_count; i++) {
        const struct ctl_flag_text *text = &ctl_flag_texts[i];
        char name[40], line[256];
        snprintf(name, sizeof(name), "%s", text->command);
        char *verb = strchr(name, ' ');
        if (verb != NULL)
            *verb++ = '\0';

        ck_assert_int_eq(verb != NULL ? PROBE(&probe, "__complete", name, verb, "-")
                                      : PROBE(&probe, "__complete", name, "-"),
                         CTL_OK);
        snprintf(line, sizeof(line), "--%s\t%s\n", text->flag, text->help);
        ck_assert_msg(probe_said(&probe, line), "%s: %s", text->command, line);
    }

    ck_assert_int_eq(PROBE(&probe, "help", "send"), CTL_OK);
    ck_assert(probe_said(&probe, "  sender of the message\n"));
    ck_assert_int_eq(PROBE(&probe, "help", "man"), CTL_OK);
    ck_assert(probe_said(&probe, "\nsender of the message\n"));
}
END_TEST

static void assert_fits(const char *text)
{
    for (const char *end; (end = strchr(text, '\n')) != NULL; text = end + 1)
        ck_assert_msg(end - text <= 100, "too wide: %.*s", (int)(end - text), text);
}

START_TEST(test_help_has_all)
{
    static struct probe probe;
    start();
    ck_assert_int_eq(PROBE(&probe, "help"), CTL_OK);
    for (size_t i = 0; i < ctl_commands_count; i++)
        ck_assert_msg(probe_said(&probe, ctl_commands[i].name), "%s", ctl_commands[i].name);
    for (size_t i = 0; i < ctl_groups_count; i++) {
        char start[80];
        snprintf(start, sizeof(start), "\n\n%s:\n  %s  ", ctl_groups[i].title, ctl_groups[i].first);
        ck_assert_msg(probe_said(&probe, start), "%s", start);
    }
    ck_assert_str_eq(ctl_groups[0].first, ctl_commands[0].name);
    assert_fits(probe.out);
    ck_assert_int_eq(PROBE(&probe, "help", "exit-codes"), CTL_OK);
    assert_fits(probe.out);
    for (int code = CTL_OK; code <= CTL_UNPROVEN; code++) {
        char line[32];
        snprintf(line, sizeof(line), "%2d  ", code);
        ck_assert_msg(probe_said(&probe, line), "%d", code);
    }
    for (size_t i = 0; i < ctl_commands_count; i++) {
        char name[40];
        snprintf(name, sizeof(name), "%s", ctl_commands[i].name);
        char *verb = strchr(name, ' ');
        if (verb != NULL)
            *verb++ = '\0';
        ck_assert_int_eq(PROBE(&probe, "help", name, verb), CTL_OK);
        assert_fits(probe.out);
        for (size_t j = 0; j < table.count; j++) {
            char flag[64];
            snprintf(flag, sizeof(flag), "--%s", table.rows[j].name);
            bool is_taken = takes(table.rows[j].name, &ctl_commands[i]);
            ck_assert_msg(!is_taken || probe_said(&probe, flag), "%s: %s", name, flag);
        }
    }
}
END_TEST

/* Returns the section of a command in the manual page. */
static const char *section_of(const char *page, const char *name, char *ret, size_t size)
{
    char head[80], escaped[64] = "";
    for (const char *at = name; *at != '\0'; at++)
        snprintf(escaped + strlen(escaped), sizeof(escaped) - strlen(escaped), "%s%c", *at == '-' ? "\\" : "", *at);
    snprintf(head, sizeof(head), ".SS \"lethectl %s", escaped);
    for (const char *at = page; (at = strstr(at, head)) != NULL; at++) {
        if (at[strlen(head)] != ' ' && at[strlen(head)] != '"')
            continue;
        const char *end = strstr(at + 1, "\n.S");
        snprintf(ret, size, "%.*s", end != NULL ? (int)(end - at) : (int)strlen(at), at);
        return ret;
    }
    return "";
}

START_TEST(test_manual_has_all)
{
    static struct probe probe;
    static char section[8192];
    start();
    ck_assert_int_eq(PROBE(&probe, "help", "man"), CTL_OK);
    ck_assert_uint_lt(strlen(probe.out), sizeof(probe.out) - 1); /* was not truncated */
    for (size_t i = 0; i < ctl_commands_count; i++) {
        const char *text = section_of(probe.out, ctl_commands[i].name, section, sizeof(section));
        ck_assert_msg(text[0] != '\0', "no section of %s", ctl_commands[i].name);
        for (size_t j = 0; j < table.count; j++) {
            char flag[80] = "\\fB\\-\\-";
            for (const char *at = table.rows[j].name; *at != '\0'; at++)
                snprintf(flag + strlen(flag), sizeof(flag) - strlen(flag), "%s%c", *at == '-' ? "\\" : "", *at);
            snprintf(flag + strlen(flag), sizeof(flag) - strlen(flag), "\\fR");
            bool is_own = takes_own(table.rows[j].name, &ctl_commands[i]);
            bool is_common = all_take(table.rows[j].name);
            ck_assert_msg(!is_own || strstr(text, flag) != NULL, "%s: %s", ctl_commands[i].name, flag);
            ck_assert_msg(!is_common || probe_said(&probe, flag), "%s", flag);
        }
    }
    for (int code = CTL_OK; code <= CTL_UNPROVEN; code++) {
        char line[32];
        snprintf(line, sizeof(line), ".B %d\n", code);
        ck_assert_msg(probe_said(&probe, line), "%d", code);
    }
}
END_TEST

START_TEST(test_completions_have_all)
{
    static struct probe probe;
    start();
    for (size_t i = 0; i < ctl_commands_count; i++) {
        char name[40], line[80];
        snprintf(name, sizeof(name), "%s", ctl_commands[i].name);
        char *verb = strchr(name, ' ');
        if (verb != NULL)
            *verb++ = '\0';
        ck_assert_int_eq(PROBE(&probe, "__complete", name), CTL_OK);
        ck_assert_msg(strncmp(probe.out, name, strlen(name)) == 0, "%s: %s", name, probe.out);
        if (verb != NULL) {
            snprintf(line, sizeof(line), "%s\t", verb);
            ck_assert_int_eq(PROBE(&probe, "__complete", name, ""), CTL_OK);
            ck_assert_msg(probe_said(&probe, line), "%s %s: %s", name, verb, probe.out);
        }
        ck_assert_int_eq(verb != NULL ? PROBE(&probe, "__complete", name, verb, "-")
                                      : PROBE(&probe, "__complete", name, "-"),
                         CTL_OK);
        for (size_t j = 0; j < table.count; j++) {
            snprintf(line, sizeof(line), "--%s\t", table.rows[j].name);
            bool is_taken = takes(table.rows[j].name, &ctl_commands[i]);
            ck_assert_msg(probe_said(&probe, line) == is_taken, "%s: %s", name, line);
        }
    }
    ck_assert_int_eq(PROBE(&probe, "__complete", "raf"), CTL_OK);
    ck_assert_str_eq(probe.out, "raft-log\n");
    ck_assert_int_eq(PROBE(&probe, "__complete", "node", "re"), CTL_OK);
    ck_assert(probe_said(&probe, "replace\t") && probe_said(&probe, "remove\t") && !probe_said(&probe, "add\t"));
    ck_assert_int_eq(PROBE(&probe, "__complete", "delete-log", "list", "-o", ""), CTL_OK);
    ck_assert_str_eq(probe.out, "table\njson\nndjson\ncsv\n");
}
END_TEST

START_TEST(test_completion_after_flags)
{
    static struct probe probe;
    ck_assert_int_eq(PROBE(&probe, "__complete", "-s", "host:5001", "-q", "--timeout=1s", "raf"), CTL_OK);
    ck_assert_str_eq(probe.out, "raft-log\n");
    ck_assert_int_eq(PROBE(&probe, "__complete", "-s", "host", "help", "node", "dr"), CTL_OK);
    ck_assert(probe_said(&probe, "drain\t"));
    ck_assert_int_eq(PROBE(&probe, "__complete", "-s", "host", "node", "add", "--dr"), CTL_OK);
    ck_assert(probe_said(&probe, "--dry-run\t"));
    ck_assert_int_eq(PROBE(&probe, "__complete", "--ser"), CTL_OK);
    ck_assert(probe_said(&probe, "--server\t"));
    ck_assert_int_eq(PROBE(&probe, "__complete", "-s", ""), CTL_OK); /* a host, not a command */
    ck_assert_str_eq(probe.out, "");
}
END_TEST

START_TEST(test_suggestions)
{
    static struct probe probe;
    static const char *const rows[][3] = {
        {"staus", NULL, "unknown command 'staus'; did you mean 'status'?\n"},
        {"help", "staus", "unknown command 'staus'; did you mean 'status'?\n"},
        {"nodes", "list", "unknown command 'nodes'; did you mean 'node'?\n"},
        {"node", "drian", "unknown command 'node drian'; did you mean 'node drain'?\n"},
        {"alarm", "frobnicate", "'alarm' must be followed by one of: list clear"},
        {"read", NULL, "unknown command 'read'; did you mean 'get'?\n"},
        {"verify", NULL, "did you mean 'certificate verify' or 'backup verify'?\n"},
        {"log", "compact", "did you mean 'raft-log' or 'delete-log'?\n"},
        {"restore", NULL, "did you mean 'lethed restore'?\n"},
        {"token", "--help", "did you mean 'lethed token'?\n"},
        {"frobnicate", NULL, "unknown command 'frobnicate'; see: lethectl help\n"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        ck_assert_int_eq(PROBE(&probe, rows[i][0], rows[i][1]), CTL_USAGE);
        ck_assert_msg(probe_told(&probe, rows[i][2]), "%s", probe.err);
    }
}
END_TEST

START_TEST(test_plurals)
{
    ck_assert_str_eq(client_plural(0, "message").text, "0 messages");
    ck_assert_str_eq(client_plural(1, "entry").text, "1 entry");
    ck_assert_str_eq(client_plural(1001, "entry").text, "1,001 entries");
    ck_assert_str_eq(client_plural(2, "key").text, "2 keys");
}
END_TEST

Suite *suite_tables(void)
{
    return UNIT_SUITE("tables", 60, test_flags_and_commands_fit, test_a_letter_has_one_meaning,
                      test_own_texts_are_shown, test_help_has_all, test_manual_has_all, test_completions_have_all,
                      test_completion_after_flags, test_suggestions, test_plurals);
}
