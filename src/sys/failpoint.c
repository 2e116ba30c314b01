/* SPDX-License-Identifier: Apache-2.0 */
/* Implements failpoint.h. The file is empty in other builds. Each FAILPOINT puts a pointer into the section
 * lethe_failpoints, so the linker collects the list of all.
 *
 * failpoint_start parses LETHE_FAIL into `selected`, which is read-only afterwards. */
#include "sys/failpoint.h"

#ifdef LETHE_FAILPOINTS

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"

enum { ACTIONS_MAX = 16, EXIT_BAD_CONFIG = 78, DEFAULT_SLEEP_MS = 5000 };
enum failpoint_action { FAIL_ABORT, FAIL_SLEEP, FAIL_ERROR };

struct selected_action {
    char name[48];
    enum failpoint_action action;
    unsigned nth, sleep_ms;
};

static struct selected_action selected[ACTIONS_MAX];
static size_t selected_count;

/* The linker defines these bounds of the section. */
extern struct failpoint *const __start_lethe_failpoints[] __attribute__((weak));
extern struct failpoint *const __stop_lethe_failpoints[] __attribute__((weak));

static struct failpoint *failpoint_find(const char *name)
{
    for (struct failpoint *const *at = __start_lethe_failpoints; at < __stop_lethe_failpoints; at++)
        if (strcmp((*at)->name, name) == 0)
            return *at;
    return NULL;
}

/* Prints the names of all failpoints, each with "error" if it supports that action, and exits. */
static void list_and_exit(void)
{
    for (struct failpoint *const *at = __start_lethe_failpoints; at < __stop_lethe_failpoints; at++)
        printf("%s%s\n", (*at)->name, (*at)->can_fail ? " error" : "");
    exit(fflush(stdout) == 0 ? 0 : EXIT_BAD_CONFIG);
}

/* Reports what is wrong with the item `text` of LETHE_FAIL, and exits. */
static _Noreturn void exit_with_bad_item(const char *text, const char *what)
{
    (void)fprintf(stderr, "LETHE_FAIL: '%s': %s; LETHE_FAIL=list prints all failpoints\n", text, what);
    _exit(EXIT_BAD_CONFIG);
}

/* Parses a number from 1 to 10,000,000. Returns false if text is anything else. */
static bool parse_positive_number(const char *text, unsigned *ret)
{
    char *end;
    unsigned long value = strtoul(text, &end, 10);
    *ret = (unsigned)value;
    return end != text && *end == '\0' && value >= 1 && value <= 10000000;
}

/* Parses the action `word` into item. text is the whole item of LETHE_FAIL, for error messages. */
static void parse_action(const char *text, const char *word, struct selected_action *item)
{
    item->sleep_ms = DEFAULT_SLEEP_MS;
    if (strcmp(word, "abort") == 0) {
        item->action = FAIL_ABORT;
    } else if (strcmp(word, "error") == 0) {
        item->action = FAIL_ERROR;
    } else if (strncmp(word, "sleep", strlen("sleep")) == 0) {
        item->action = FAIL_SLEEP;
        const char *rest = word + strlen("sleep");
        if (rest[0] == '\0')
            return;
        if (rest[0] != '=' || !parse_positive_number(rest + 1, &item->sleep_ms))
            exit_with_bad_item(text, "sleep=ms takes 1 to 10000000");
    } else {
        exit_with_bad_item(text, "the action must be abort, sleep or error");
    }
}

/* Parses one item of LETHE_FAIL, name:action[:n], and adds it to `selected`. */
static void select_item(const char *text)
{
    char copy[128];
    char *rest = copy;
    if (selected_count == ACTIONS_MAX || strlen(text) >= sizeof(copy))
        exit_with_bad_item(text, "too many or too long");
    memcpy(copy, text, strlen(text) + 1);

    struct selected_action *item = &selected[selected_count];
    const char *name = strsep(&rest, ":"), *action = strsep(&rest, ":");
    item->nth = 1;
    if (action == NULL || (rest != NULL && !parse_positive_number(rest, &item->nth)))
        exit_with_bad_item(text, "must have the form name:action[:n]");
    parse_action(text, action, item);

    const struct failpoint *point = failpoint_find(name);
    if (point == NULL)
        exit_with_bad_item(text, "no such failpoint");
    if (item->action == FAIL_ERROR && !point->can_fail)
        exit_with_bad_item(text, "this failpoint cannot fail");

    (void)snprintf(item->name, sizeof(item->name), "%s", name);
    selected_count++;
}

void failpoint_start(void)
{
    const char *value = getenv("LETHE_FAIL");
    selected_count = 0;
    if (value == NULL || value[0] == '\0')
        return;
    if (strcmp(value, "list") == 0)
        list_and_exit();

    char *copy = strdup(value), *rest = copy;
    for (const char *text = strsep(&rest, ","); text != NULL; text = strsep(&rest, ","))
        select_item(text);
    free(copy);

    /* Remove the variable, or the parser of the configuration would warn of it as an unknown LETHE_ setting. */
    (void)unsetenv("LETHE_FAIL");
}

/* Tells the test, with a line on stderr, that a failpoint is about to act. */
static void failpoint_report(const struct selected_action *item, const char *action)
{
    char line[128];
    int len = snprintf(line, sizeof(line), "failpoint name=%s action=%s\n", item->name, action);
    if (write(STDERR_FILENO, line, (size_t)len) != len)
        abort(); /* without that line, a test could not tell why the process fails */
}

/* Carries out the action of a failpoint that has been reached pass_count times, which is at least item->nth. Returns
 * whether the caller must fail. */
static bool failpoint_act(const struct selected_action *item, unsigned pass_count)
{
    /* An error lasts from the n-th time on. The other actions happen only once. */
    if (item->action == FAIL_ERROR) {
        if (pass_count == item->nth)
            failpoint_report(item, "error");
        return true;
    }

    if (pass_count != item->nth)
        return false;
    if (item->action == FAIL_ABORT) {
        failpoint_report(item, "abort");
        (void)raise(SIGKILL); /* like a crash: no handlers run, no core is dumped, and no output is flushed */
    }

    failpoint_report(item, "sleep");
    struct timespec wait = {item->sleep_ms / 1000, (long)(item->sleep_ms % 1000) * 1000000};
    (void)nanosleep(&wait, NULL);
    return false;
}

bool failpoint_pass(struct failpoint *point)
{
    unsigned pass_count = atomic_fetch_add(&point->passed, 1) + 1;
    for (size_t i = 0; i < selected_count; i++)
        if (pass_count >= selected[i].nth && strcmp(selected[i].name, point->name) == 0)
            return failpoint_act(&selected[i], pass_count);
    return false;
}

#endif
