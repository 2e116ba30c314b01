/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: results as text and as JSON. */
#ifndef LOAD_REPORT_H
#define LOAD_REPORT_H

#include "load/load.h"
#include "load/verify.h"

void report_run(const struct bench_options *options, const struct load_counts *counts, double seconds, struct buf *out);
void report_run_json(const struct bench_options *options, const struct load_counts *counts, double seconds,
                     const struct verify_result *verified, struct buf *out);
void report_verify(const char *label, const struct verify_result *result, struct buf *out);
void report_verify_json(const struct verify_result *result, struct buf *out);

/* The results of the ordinary load while greedy clients of one kind were running. */
struct report_greedy {
    const char *text;
    uint64_t requests, unsuccessful, ended; /* ended: greedy requests that the servers ended */
    uint64_t p50_us, p99_us;
};

/* Appends a row for each kind of greedy client. quiet_us is the p99 latency without greedy clients. */
void report_greedy(const struct report_greedy *rows, size_t count, uint64_t quiet_us, bool is_json, struct buf *out);

#endif
