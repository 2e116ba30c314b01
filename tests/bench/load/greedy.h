/* SPDX-License-Identifier: Apache-2.0 */
/* Greedy clients (private to tests/bench/load). Each kind tries to exhaust one resource of a server. An ordinary load runs
 * at the same time; its latency shows how much they harm other clients. */
#ifndef LOAD_GREEDY_H
#define LOAD_GREEDY_H

#include "load/load.h"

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

/* Returns a description of what the clients of this kind do, for reports. */
const char *greedy_text(enum greedy_kind kind);
/* Stores the messages that the clients read and delete. Errors: ERR_IO */
MUST_USE enum err greedy_prepare(const struct bench_options *options, const struct journal_head *head, struct why *why);
/* Starts the clients in a thread of their own. load is borrowed until greedy_stop.
 * No target may use TLS. Errors: ERR_IO */
MUST_USE enum err greedy_start(const struct load *load, enum greedy_kind kind, struct greedy **ret, struct why *why);
/* Stops the clients, and frees greedy. Returns the number of connections that the servers ended, with or without a
 * reply. */
uint64_t greedy_stop(struct greedy *greedy); /* returns 0 for NULL */

#endif
