/* SPDX-License-Identifier: Apache-2.0 */
/* Writes a report to the log when the process crashes: the signal, the thread, the version, and the stack as offsets in
 * the program and its libraries. The report has no data: no registers, no memory, and no address that has faulted.
 * The process then ends by the same signal. docs/guides/monitor.md shows a report. */
#ifndef SYS_CRASH_H
#define SYS_CRASH_H

#include <stdbool.h>

/* The process ends after this time even if its report is not complete, for example because stderr blocks. */
enum { CRASH_REPORT_S = 5 };

/* Installs the handler that reports a crash: SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGTRAP or SIGABRT. `program` and
 * `version` appear in the report; they must have static storage, and no spaces. Call it once, before other threads
 * start. Returns false, and does nothing, if the program has a sanitizer, which writes its own reports. */
bool crash_install(const char *program, const char *version);

/* Gives the calling thread a second stack, on which it can report an overflow of the first. The thread must pass the
 * result to crash_leave_thread before it ends. Returns NULL if crashes are not reported. Thread: any */
void *crash_enter_thread(void);
void crash_leave_thread(void *stack);

/* Aborts because an assertion has failed, and names it in the report. The strings have static storage. Thread: any */
_Noreturn void crash_on_assertion(const char *condition, const char *file, unsigned line);

#endif
