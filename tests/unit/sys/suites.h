/* SPDX-License-Identifier: Apache-2.0 */
/* The test suites, one per file of src/sys, and a helper. */
#ifndef TESTS_UNIT_SYS_SUITES_H
#define TESTS_UNIT_SYS_SUITES_H

#include "unit.h"

unit_suite suite_account, suite_clock, suite_crash, suite_failpoint, suite_file, suite_log, suite_notify, suite_process,
    suite_queue, suite_random, suite_signal, suite_thread;

/* Runs act in a child process. Returns 1 if it ended with a signal or failed. */
int dies(void (*act)(void));

#endif
