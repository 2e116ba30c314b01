/* SPDX-License-Identifier: Apache-2.0 */
/* Signals as events: all threads block them, and main reads them from a descriptor. SIGTERM and SIGINT mean
 * stop, SIGHUP means reload. SIGPIPE is ignored. Thread: main. */
#ifndef SYS_SIGNAL_H
#define SYS_SIGNAL_H

#include "base/check.h"
#include "base/why.h"

enum signal_event { SIGNAL_NONE, SIGNAL_STOP, SIGNAL_RELOAD };

struct signal_source {
    int fd; /* owned; readable if there is an event, for poll(2) */
};

/* Blocks SIGTERM, SIGINT and SIGHUP, and opens the descriptor that receives them. Call it before any other thread
 * starts: threads inherit the blocked signals. Also makes the process ignore SIGPIPE.
 * Errors: ERR_IO  signalfd(2) failed */
MUST_USE enum err signal_open(struct signal_source *ret_source, struct why *why);
/* Waits for the next event. Returns SIGNAL_NONE after timeout_ms (-1: no timeout). */
enum signal_event signal_wait(struct signal_source *source, int timeout_ms);
/* Closes the descriptor. The signals stay blocked. */
void signal_close(struct signal_source *source);

#endif
