/* SPDX-License-Identifier: Apache-2.0 */
/* The lethe-bench program: load over HTTP, measurements, and verification of the stored messages.
 * Thread: main; it starts threads of its own. */
#ifndef LOAD_BENCH_H
#define LOAD_BENCH_H

enum bench_exit {
    BENCH_OK = 0,
    BENCH_FAILED = 1,     /* requests failed, or verification found errors */
    BENCH_USAGE = 2,      /* wrong command line; nothing was sent */
    BENCH_UNREACHABLE = 3 /* no target could be reached */
};

/* Runs the command line and returns the process's exit code. */
int bench_main(int argc, char **argv);

#endif
