/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

#include <ftw.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"

enum { TEMP_DIRS_MAX = 256 };
static char *temp_dirs[TEMP_DIRS_MAX];
static size_t temp_dirs_count;
static pid_t temp_dirs_owner;

static int remove_one(const char *path, const struct stat *stat, int type, struct FTW *ftw)
{
    (void)stat;
    (void)type;
    (void)ftw;
    return remove(path);
}

static void remove_temp_dirs(void)
{
    if (temp_dirs_owner != getpid())
        return;
    for (size_t i = 0; i < temp_dirs_count; i++) {
        nftw(temp_dirs[i], remove_one, 16, FTW_DEPTH | FTW_PHYS);
        free(temp_dirs[i]);
    }
    temp_dirs_count = 0;
}

char *unit_temp_dir(void)
{
    const char *root = getenv("TMPDIR");
    char path[512];
    snprintf(path, sizeof(path), "%s/lethe-unit-XXXXXX", root != NULL ? root : "/tmp");
    if (mkdtemp(path) == NULL || temp_dirs_count == TEMP_DIRS_MAX) {
        perror("unit_temp_dir");
        abort();
    }
    /* A forked test removes its own folders when it exits, the parent the others. */
    if (temp_dirs_owner != getpid()) {
        temp_dirs_owner = getpid();
        while (temp_dirs_count > 0)
            free(temp_dirs[--temp_dirs_count]);
        atexit(remove_temp_dirs);
    }
    temp_dirs[temp_dirs_count++] = strdup(path);
    return strdup(path);
}

static char *shared_dir; /* of all tests of this program */

char *unit_certificates(const char *cluster, const char *nodes)
{
    char command[1500];
    char *ret = unit_temp_dir();
    snprintf(command, sizeof(command),
             "made=%s/%s && { [ -e $made ] || { scripts/make-certs $made.new %s %s >/dev/null && "
             "mv $made.new $made; }; } && cp $made/* %s",
             shared_dir, cluster, cluster, nodes, ret);
    ck_assert_int_eq(system(command), 0);
    return ret;
}

/* Check writes the place of each assertion to a pipe, to show it if the test crashes. That took half of the time of
 * tests with loops. The linker replaces the function by this one (--wrap), which reports a place once. */
void __real__mark_point(const char *file, int line);
void __wrap__mark_point(const char *file, int line);
void __wrap__mark_point(const char *file, int line)
{
    static atomic_bool was_seen[4096];
    uintptr_t place = (uintptr_t)file + (unsigned)line;
    if (!atomic_exchange_explicit(&was_seen[place % ARRAY_LEN(was_seen)], true, memory_order_relaxed))
        __real__mark_point(file, line);
}

/* Odd: the clock is stopped, and shows this many ns. Even: it is ahead by this many. Accesses are relaxed, because
 * ThreadSanitizer would take others for synchronization, and miss races. */
static atomic_int_fast64_t clock_state;
enum { SECOND_NS = 1000000000 };

int __real_clock_gettime(clockid_t id, struct timespec *ret);

static int64_t real_ns(void)
{
    struct timespec now;
    if (__real_clock_gettime(CLOCK_MONOTONIC, &now) != 0)
        abort();
    return (int64_t)now.tv_sec * SECOND_NS + now.tv_nsec;
}

static int64_t shown_ns(void)
{
    int64_t state = atomic_load_explicit(&clock_state, memory_order_relaxed);
    return state % 2 != 0 ? state : real_ns() + state;
}

int __wrap_clock_gettime(clockid_t id, struct timespec *ret);
int __wrap_clock_gettime(clockid_t id, struct timespec *ret)
{
    if (id != CLOCK_MONOTONIC)
        return __real_clock_gettime(id, ret);
    int64_t ns = shown_ns();
    *ret = (struct timespec){.tv_sec = ns / SECOND_NS, .tv_nsec = ns % SECOND_NS};
    return 0;
}

void unit_clock_stop(void)
{
    atomic_store_explicit(&clock_state, shown_ns() | 1, memory_order_relaxed);
}

void unit_clock_add(unsigned ms)
{
    atomic_fetch_add_explicit(&clock_state, (int64_t)ms * 1000000, memory_order_relaxed);
}

void unit_clock_run(void)
{
    atomic_store_explicit(&clock_state, (shown_ns() - real_ns() + 1) & ~INT64_C(1), memory_order_relaxed);
}

/* The only test to run; NULL: all. The linker replaces the function that adds a test by the one below. */
static const char *only_test;
void __real__tcase_add_test(TCase *tcase, const TTest *test, int signal, int exit_code, int start, int end);
void __wrap__tcase_add_test(TCase *tcase, const TTest *test, int signal, int exit_code, int start, int end);
void __wrap__tcase_add_test(TCase *tcase, const TTest *test, int signal, int exit_code, int start, int end)
{
    if (only_test == NULL || strcmp(only_test, test->name) == 0)
        __real__tcase_add_test(tcase, test, signal, exit_code, start, end);
}

Suite *unit_suite_with(const char *name, double timeout_s, void (*before)(void), const TTest *const tests[],
                       size_t count)
{
    Suite *ret = suite_create(name);
    TCase *tcase = tcase_create(name);
    tcase_set_timeout(tcase, timeout_s);
    if (before != NULL)
        tcase_add_checked_fixture(tcase, before, NULL);
    for (size_t i = 0; i < count; i++)
        tcase_add_test(tcase, tests[i]);
    suite_add_tcase(ret, tcase);
    return ret;
}

Suite *unit_suite_of(const char *name, double timeout_s, const TTest *const tests[], size_t count)
{
    return unit_suite_with(name, timeout_s, NULL, tests, count);
}

unsigned unit_rounds(unsigned usual)
{
    const char *factor = getenv("ROUNDS");
    double ret = usual * (factor != NULL ? strtod(factor, NULL) : 1);
    return ret < 1 ? 1 : (unsigned)ret;
}

/* suite NULL: all. Returns the number of failures, or -1 if there was no test. */
static int run_suites(unit_suite *const suites[], size_t count, const char *suite)
{
    SRunner *runner = srunner_create(NULL);
    for (size_t i = 0; i < count; i++)
        srunner_add_suite(runner, suites[i]());
    srunner_run(runner, suite, NULL, CK_NORMAL);
    int failed = srunner_ntests_run(runner) == 0 ? -1 : srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed;
}

int __lsan_do_recoverable_leak_check(void) __attribute__((weak)); /* NULL without ASan */

int unit_run(unit_suite *const suites[], size_t count)
{
    shared_dir = unit_temp_dir();
    /* Each test looks for leaks when it exits. This reads 10 MiB of global variables, mostly of ASan itself. Forked
     * tests are faster if their parent has read them before. */
    if (__lsan_do_recoverable_leak_check != NULL)
        __lsan_do_recoverable_leak_check();
    const char *only = getenv("T");
    const char *slash = only != NULL ? strchr(only, '/') : NULL;
    int failed = run_suites(suites, count, slash != NULL ? slash + 1 : NULL);
    if (failed < 0 && slash != NULL) {
        only_test = slash + 1;
        failed = run_suites(suites, count, NULL);
    }
    if (failed < 0)
        fprintf(stderr, "no suite or test has the name '%s'\n", slash != NULL ? slash + 1 : "");
    return failed == 0 ? 0 : 1;
}
