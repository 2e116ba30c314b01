/* SPDX-License-Identifier: Apache-2.0 */
/* Failpoints: places in the code where a test build (`make FAILPOINTS=1`) can crash, wait or fail. Other
 * builds contain no trace of them (scripts/lint/check-failpoints). The environment variable LETHE_FAIL selects
 * what happens:
 *
 *   LETHE_FAIL=name:action[:n][,...]    when execution reaches the failpoint for the n-th time (default 1)
 *     abort        kill the process with SIGKILL
 *     sleep[=ms]   wait once, 5000 ms by default
 *     error        fail as with a broken disk, this time and every later time
 *   LETHE_FAIL=list                     print the names of all failpoints, and "error" if they can fail
 *
 * Before it acts, a failpoint writes a line "failpoint name=... action=..." to stderr.
 * Thread: any; failpoint_start: main, before it starts other threads. */
#ifndef SYS_FAILPOINT_H
#define SYS_FAILPOINT_H

#include <stdbool.h>

#ifdef LETHE_FAILPOINTS

#include <stdatomic.h>

struct failpoint {
    const char *name;
    bool can_fail;
    atomic_uint passed; /* how often execution has reached it */
};

/* Activates the failpoints that the environment variable LETHE_FAIL selects. Exits with status 78 if it is invalid.
 * With LETHE_FAIL=list, prints all failpoints and exits. */
void failpoint_start(void);
/* Carries out the failpoint's action, if one is due. Returns whether the caller must fail. */
bool failpoint_pass(struct failpoint *point);

/* Defines the failpoint here_, and enters it into the list that the linker collects. */
#define FAILPOINT_DEFINE(text, fallible)                                                                               \
    static struct failpoint here_ = {.name = (text), .can_fail = (fallible)};                                          \
    static struct failpoint *const listed_ __attribute__((section("lethe_failpoints"), used)) = &here_
#define FAILPOINT(text)                                                                                                \
    do {                                                                                                               \
        FAILPOINT_DEFINE(text, false);                                                                                 \
        (void)failpoint_pass(&here_);                                                                                  \
    } while (0)
#define FAILPOINT_FAILS(text)                                                                                          \
    ({                                                                                                                 \
        FAILPOINT_DEFINE(text, true);                                                                                  \
        failpoint_pass(&here_);                                                                                        \
    })

#else

#define failpoint_start() ((void)0)
#define FAILPOINT(text) ((void)0)     /* a statement */
#define FAILPOINT_FAILS(text) (false) /* an expression: whether to fail */

#endif
#endif
