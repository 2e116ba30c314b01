/* SPDX-License-Identifier: Apache-2.0 */
/* Shared main of the unit test programs (one program per module), and small helpers.
 * Environment: T=FILE runs only that suite; CK_FORK=no runs all tests in one process, for a
 * debugger. */
#ifndef TESTS_LIB_UNIT_H
#define TESTS_LIB_UNIT_H

#include <check.h>
#include <stddef.h>
#include <unistd.h>

typedef Suite *unit_suite(void);

/* Runs the suites and prints a summary. Returns 0 if all tests passed. */
int unit_run(unit_suite *const suites[], size_t count);

/* How many random runs a test makes: usual times the environment variable ROUNDS, and at least 1. `make test`
 * runs fewer with sanitizers, `make soak` more. */
unsigned unit_rounds(unsigned usual);

#define UNIT_MAIN(...)                                                                                                 \
    int main(void)                                                                                                     \
    {                                                                                                                  \
        unit_suite *const suites[] = {__VA_ARGS__};                                                                    \
        return unit_run(suites, sizeof(suites) / sizeof(suites[0]));                                                   \
    }

/* A suite with one test case that contains these tests. timeout_s: limit for each test. */
Suite *unit_suite_of(const char *name, double timeout_s, const TTest *const tests[], size_t count);
#define UNIT_SUITE(name, timeout_s, ...)                                                                               \
    unit_suite_of(name, timeout_s, (const TTest *const[]){__VA_ARGS__},                                                \
                  sizeof((const TTest *const[]){__VA_ARGS__}) / sizeof(const TTest *))

/* The same, with a function that runs before each test. */
Suite *unit_suite_with(const char *name, double timeout_s, void (*before)(void), const TTest *const tests[],
                       size_t count);

/* Creates a folder in $TMPDIR (or /tmp) that is removed when the test program exits. Free the
 * path. */
char *unit_temp_dir(void);

/* The same, with certificates of these nodes ("1 2 3"), made by scripts/make-certs. All tests of a program get copies of
 * the same ones, because making them takes longer than most tests. */
char *unit_certificates(const char *cluster, const char *nodes);

/* The limit for what must happen. On a busy machine any thread can pause for seconds. */
enum { UNIT_WAIT_MS = 30000 };

/* Waits until another thread has made the condition true. Fails the test if that does not happen. */
#define unit_wait_for(condition)                                                                                       \
    for (int unit_naps_ = 0; !(condition); usleep(1000))                                                               \
    ck_assert_msg(++unit_naps_ < UNIT_WAIT_MS, "timeout, expected: %s", #condition)

/* Stops the monotonic clock of sys/clock.h, so that no deadline passes because the machine is slow. Call it before
 * other threads start. Sleeps and the timers of libraries still take real time. */
void unit_clock_stop(void);
void unit_clock_add(unsigned ms); /* to the stopped clock */
void unit_clock_run(void);        /* from the time that it shows */

#endif
