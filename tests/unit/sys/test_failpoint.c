/* SPDX-License-Identifier: Apache-2.0 */
/* Failpoints. */
#include "suites.h"

/* Other builds have none, so these tests bring their own. */
#undef LETHE_FAILPOINTS
#define LETHE_FAILPOINTS 1
#include "sys/failpoint.c"

#include <sys/wait.h>

static int passes(void)
{
    int failed = 0;
    for (int i = 0; i < 5; i++) {
        FAILPOINT("test.plain");
        failed = failed * 2 + FAILPOINT_FAILS("test.fallible");
    }
    return failed;
}

/* Runs passes() in a child process with this LETHE_FAIL. Returns its wait status; output: output it printed. */
static int status_of(const char *value, char *output, size_t size)
{
    int pipes[2];
    ck_assert_int_eq(pipe(pipes), 0);
    pid_t child = fork();
    ck_assert_int_ge(child, 0);
    if (child == 0) {
        dup2(pipes[1], STDOUT_FILENO);
        dup2(pipes[1], STDERR_FILENO);
        setenv("LETHE_FAIL", value, 1);
        failpoint_start();
        _exit(passes());
    }
    close(pipes[1]);
    size_t len = 0;
    ssize_t got;
    while ((got = read(pipes[0], output + len, size - 1 - len)) > 0)
        len += (size_t)got;
    output[len] = '\0';
    close(pipes[0]);
    int status = 0;
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    return status;
}

static void exits_with(const char *value, int code, const char *text)
{
    char output[4096];
    int status = status_of(value, output, sizeof(output));
    ck_assert_msg(WIFEXITED(status) && WEXITSTATUS(status) == code, "%s: status %x: %s", value, status, output);
    ck_assert_msg(strstr(output, text) != NULL, "%s: printed '%s', not '%s'", value, output, text);
}

START_TEST(nothing_happens_without_lethe_fail)
{
    unsetenv("LETHE_FAIL");
    failpoint_start();
    ck_assert_int_eq(passes(), 0);
}
END_TEST

START_TEST(error_from_the_nth_time_on)
{
    exits_with("test.fallible:error", 31, "failpoint name=test.fallible action=error");
    exits_with("test.fallible:error:3", 7, "action=error");
    exits_with("test.fallible:error:6", 0, "");
}
END_TEST

START_TEST(abort_kills_the_process)
{
    char output[4096];
    int status = status_of("test.plain:abort:5", output, sizeof(output));
    ck_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
    ck_assert_str_eq(output, "failpoint name=test.plain action=abort\n");
}
END_TEST

START_TEST(sleep_waits_once)
{
    exits_with("test.plain:sleep=20:2,test.fallible:error:5", 1, "action=sleep");
}
END_TEST

START_TEST(invalid_actions_are_refused)
{
    static const char *const values[] = {
        "test.plain",         "test.plain:",        "test.plain:burn",  "test.plain:error",
        "test.none:abort",    "test.plain:abort:0", ":abort",           "test.plain:abort:x",
        "test.plain:sleep=0", "test.plain:sleep=x", "test.plain:sleepy"};
    for (size_t i = 0; i < ARRAY_LEN(values); i++)
        exits_with(values[i], 78, "LETHE_FAIL=list prints all failpoints");
}
END_TEST

START_TEST(list_prints_all_names)
{
    exits_with("list", 0, "test.fallible error\n");
    exits_with("list", 0, "test.plain\n");
}
END_TEST

Suite *suite_failpoint(void)
{
    return UNIT_SUITE("failpoint", 30, nothing_happens_without_lethe_fail, error_from_the_nth_time_on,
                      abort_kills_the_process, sleep_waits_once, invalid_actions_are_refused, list_prints_all_names);
}
