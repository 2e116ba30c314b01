/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: clients that take as much of a server as they can, in one way each. They run
 * beside an ordinary load, which measures what the others lose. */
#ifndef BENCH_GREEDY_H
#define BENCH_GREEDY_H

#include "bench/load.h"

enum greedy_kind {
    GREEDY_IDLE,    /* connections without a request */
    GREEDY_UNSENT,  /* requests that announce 8 MiB and send nothing */
    GREEDY_SLOW,    /* large pages, read at 40 kB/s */
    GREEDY_EXPORTS, /* exports that are not read */
    GREEDY_SEQS,    /* reads of 1,000 large messages by seq */
    GREEDY_DELETES, /* deletes of 10,000 single seqs */
    GREEDY_BODIES,  /* JSON bodies of 7 MiB, which are refused */
    GREEDY_KINDS
};

struct greedy;

/* What the clients do, for reports. */
const char *greedy_text(enum greedy_kind kind);
/* Stores the messages that the clients read and delete. Errors: ERR_IO */
MUST_USE enum err greedy_prepare(const struct bench_options *options, const struct journal_head *head, struct why *why);
/* Starts the clients in a thread of their own. load is borrowed until greedy_stop.
 * Errors: ERR_IO, ERR_NOT_SUPPORTED  a target uses TLS */
MUST_USE enum err greedy_start(const struct load *load, enum greedy_kind kind, struct greedy **ret, struct why *why);
/* Closes all connections. Returns how many the servers have ended, after a reply or without one. */
uint64_t greedy_stop(struct greedy *greedy); /* NULL is allowed: 0 */

#endif
