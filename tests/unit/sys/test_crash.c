/* SPDX-License-Identifier: Apache-2.0 */
/* Real faults, each in a child process. tests/system/api/test_crash.py resolves the stack of a node. */
#include "suites.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sys/crash.h"
#include "sys/log.h"
#include "sys/thread.h"

enum { HAS_SANITIZER = 77 };

static char report[32 * 1024];
static int *volatile nowhere;

static int count_of(const char *text)
{
    int count = 0;
    for (const char *at = report; (at = strstr(at, text)) != NULL; at++)
        count++;
    return count;
}

/* Runs act in a child, and reads its stderr into `report`. Returns the signal that has ended it, or 0 in a build with a
 * sanitizer, where there is nothing to test. */
static int crash_in(void (*act)(void))
{
    int ends[2], status;
    ck_assert_int_eq(pipe(ends), 0);
    pid_t child = fork();
    ck_assert_int_ge(child, 0);
    if (child == 0) {
        dup2(ends[1], STDERR_FILENO);
        prctl(PR_SET_DUMPABLE, 0L, 0L, 0L, 0L);
        if (!crash_install("test", "1.2.3"))
            _exit(HAS_SANITIZER);
        act();
        _exit(1);
    }

    close(ends[1]);
    size_t len = 0;
    for (ssize_t got; (got = read(ends[0], report + len, sizeof(report) - 1 - len)) > 0;)
        len += (size_t)got;
    report[len] = '\0';
    close(ends[0]);

    ck_assert_int_eq(waitpid(child, &status, 0), child);
    if (WIFEXITED(status) && WEXITSTATUS(status) == HAS_SANITIZER) {
        ck_assert_ptr_nonnull(dlsym(RTLD_DEFAULT, "__sanitizer_set_report_path"));
        return 0;
    }
    ck_assert_msg(WIFSIGNALED(status), "the child has exited: %.2000s", report);
    return WTERMSIG(status);
}

/* Expects one report, which has these words and a stack that reaches this program. */
static void expect_report(void (*act)(void), int expected, const char *words)
{
    int number = crash_in(act);
    if (number == 0)
        return;

    ck_assert_int_eq(number, expected);
    ck_assert_msg(count_of("error crash: the process has crashed signal=") == 1 && count_of(" version=1.2.3") == 1 &&
                      count_of(words) == 1 && count_of(" file=test offset=0x") >= 2,
                  "expected '%s': %.2000s", words, report);
}

static void write_to_null(void)
{
    *nowhere = 1;
}

static void read_past_the_file(void)
{
    const volatile char *mapped = mmap(NULL, 1, PROT_READ, MAP_SHARED, memfd_create("empty", 0), 0);
    (void)*mapped;
}

static void call_into_data(void)
{
    void (*volatile function)(void) = (void (*)(void))(uintptr_t)0x5ec2e7;
    function();
}

static void raise_illegal(void)
{
    raise(SIGILL);
}

static void raise_arithmetic(void)
{
    raise(SIGFPE);
}

START_TEST(each_signal_is_reported_and_ends_the_process)
{
    expect_report(write_to_null, SIGSEGV, "signal=SIGSEGV code=1 thread=");
    expect_report(read_past_the_file, SIGBUS, "signal=SIGBUS code=2 thread=");
    expect_report(raise_illegal, SIGILL, "signal=SIGILL thread=");
    expect_report(raise_arithmetic, SIGFPE, "signal=SIGFPE thread=");

    expect_report(call_into_data, SIGSEGV, "frame=0 file=unknown\n");
    ck_assert_int_eq(count_of("5ec2e7"), 0);
}
END_TEST

static void fail_assertion(void)
{
    crash_on_assertion("ptr != NULL && \"out of memory\"", "src/file.c", 12);
}

static void fail_assertion_in_json(void)
{
    log_set(LOG_LEVEL_ERROR, LOG_FORMAT_JSON);
    fail_assertion();
}

static void throw_exception(void)
{
    void *library = dlopen("libstdc++.so.6", RTLD_NOW);
    void (*throw_error)(const char *text) = dlsym(library, "_ZSt21__throw_runtime_errorPKc");
    throw_error("a secret");
}

START_TEST(an_abort_names_its_cause)
{
    expect_report(fail_assertion, SIGABRT, " at=src/file.c:12 assertion=\"ptr != NULL && \\\"out of memory\\\"\"\n");
    if (crash_in(fail_assertion_in_json) != 0)
        ck_assert_int_eq(count_of("\"assertion\":\"ptr != NULL && \\\"out of memory\\\"\"}\n"), 1);

    ck_assert_ptr_nonnull(dlopen("libstdc++.so.6", RTLD_NOW | RTLD_GLOBAL)); /* as RocksDB would */
    expect_report(throw_exception, SIGABRT, " exception=St13runtime_error\n");
    ck_assert_int_eq(count_of("secret"), 0);
}
END_TEST

static pthread_barrier_t barrier;

/* Runs `run` in several threads, which pass the barrier when all of them have their names. */
static void run_threads(void (*run)(void *arg), unsigned count)
{
    static struct thread threads[4];
    pthread_barrier_init(&barrier, NULL, count + 1);
    for (unsigned i = 0; i < count; i++)
        if (thread_start(&threads[i], "worker", run, NULL) != OK)
            _exit(1);
    pthread_barrier_wait(&barrier);
    thread_join(&threads[0]);
}

static int recurse(const volatile char *outer)
{
    volatile char frame[1024] = {*outer};
    return nowhere != NULL ? 0 : recurse(frame) + frame[0];
}

static void overflow(void *arg)
{
    (void)arg;
    pthread_barrier_wait(&barrier);
    recurse("");
}

static void overflow_in_thread(void)
{
    run_threads(overflow, 1);
}

static void overflow_in_main(void)
{
    setrlimit(RLIMIT_STACK, &(struct rlimit){1 << 20, 1 << 20});
    recurse("");
}

START_TEST(a_stack_overflow_is_reported)
{
    expect_report(overflow_in_thread, SIGSEGV, " thread=worker ");
    expect_report(overflow_in_main, SIGSEGV, " frame=63 ");
}
END_TEST

static void fault(void *arg)
{
    (void)arg;
    pthread_barrier_wait(&barrier);
    write_to_null();
}

static void fault_in_four_threads(void)
{
    run_threads(fault, 4);
}

START_TEST(threads_that_crash_together_write_one_report)
{
    expect_report(fault_in_four_threads, SIGSEGV, " frame=0 ");
}
END_TEST

static void fault_in_log(void)
{
    static const char *volatile wrong = (const char *)8;
    if (log_start_writer() == OK)
        log_error("test", "never written", "text=%s", wrong);
}

/* With several threads, the allocator notices this while it holds its lock. */
static void free_twice(void)
{
    if (log_start_writer() != OK)
        return;
    void *volatile block = malloc(5000), *volatile next = malloc(5000);
    void (*volatile release)(void *) = free;
    release(block);
    release(block);
    release(next);
}

START_TEST(a_crash_in_the_log_or_the_allocator_is_reported)
{
    expect_report(fault_in_log, SIGSEGV, "signal=SIGSEGV");
    expect_report(free_twice, SIGABRT, "signal=SIGABRT");
}
END_TEST

static void abort_with_full_stderr(void)
{
    int ends[2];
    if (pipe2(ends, O_NONBLOCK) != 0)
        return;
    while (write(ends[1], report, 1024) > 0) {
    }
    fcntl(ends[1], F_SETFL, 0);
    dup2(ends[1], STDERR_FILENO);
    fail_assertion();
}

static void abort_with_closed_stderr(void)
{
    int ends[2];
    if (pipe(ends) != 0)
        return;
    close(ends[0]);
    dup2(ends[1], STDERR_FILENO);
    fail_assertion();
}

/* The unwinder follows the saved frame pointer of this function, and faults. */
static __attribute__((noinline)) void abort_with_damaged_stack(void)
{
    *(volatile uintptr_t *)__builtin_frame_address(0) = 8;
    fail_assertion();
}

START_TEST(a_report_that_fails_does_not_change_the_end)
{
    void (*const acts[])(void) = {abort_with_full_stderr, abort_with_closed_stderr, abort_with_damaged_stack};
    const char *emulator = getenv("EMULATOR");
    bool is_emulated = emulator != NULL && emulator[0] != '\0';
    for (size_t i = 0; i < ARRAY_LEN(acts); i++) {
        if (acts[i] == abort_with_full_stderr && is_emulated) {
            printf("SKIP abort_with_full_stderr: QEMU writes its own line to stderr at the end, and would block\n");
            continue;
        }

        int number = crash_in(acts[i]);
        if (number != 0)
            ck_assert_int_eq(number, SIGABRT);
    }
}
END_TEST

Suite *suite_crash(void)
{
    return UNIT_SUITE("crash", 60, each_signal_is_reported_and_ends_the_process, an_abort_names_its_cause,
                      a_stack_overflow_is_reported, threads_that_crash_together_write_one_report,
                      a_crash_in_the_log_or_the_allocator_is_reported, a_report_that_fails_does_not_change_the_end);
}
