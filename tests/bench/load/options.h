/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: the command line. */
#ifndef LOAD_OPTIONS_H
#define LOAD_OPTIONS_H

#include "base/buf.h"
#include "text/flags.h"

enum bench_workload {
    BENCH_SINGLE,
    BENCH_BATCH,
    BENCH_NDJSON,
    BENCH_RAW,
    BENCH_PAGE,
    BENCH_POINT,
    BENCH_DELETE,
    BENCH_MIXED,
    BENCH_CHAT,
    BENCH_WORKLOADS
};

/* The percentage of each kind of request in the workloads `mixed` and `chat`. */
struct bench_mix {
    uint32_t append, page, recent, point, delete;
};

struct bench_options {
    enum bench_workload workload;
    struct flag_list targets; /* owned; URLs */
    uint64_t clients, threads;
    uint64_t duration_ms, count; /* if count is 0, the run ends after duration_ms */
    uint64_t warmup_ms;
    uint64_t rate;        /* requests per second of all clients; 0: unlimited */
    uint64_t patience_ms; /* at a fixed rate, skip requests that are overdue by more than this; 0: never */
    bool is_impatient;    /* ignore Retry-After */
    uint64_t channels, channel_type;
    bool ignores_hints; /* each client stays with its target, whichever node leads a channel */
    uint64_t size, batch, page_limit, delete_size, preload;
    bool is_base64, has_numbers; /* has_numbers: send a client_msg_no */
    const char *consistency;     /* NULL: the server's default */
    const char *prefix;          /* prefix of channel ids; NULL: derived from the id of the run */
    const char *journal;         /* NULL: none */
    const char *token;
    const char *ca_file; /* CA certificates, PEM; NULL: the system's */
    bool is_insecure;    /* do not verify certificates */
    struct bench_mix mix;
    uint64_t timeout_ms; /* time limit of each request */
    bool is_json, is_quiet, is_verify, is_verify_local;
    uint64_t seed;         /* seed of the chat's messages, and of all random choices */
    uint64_t stored;       /* chat: messages that earlier runs have sent */
    const char *sentences; /* chat: file of message texts; NULL: use the installed changelogs */
    const char *ranges;    /* chat: file of the ranges for deletes and pages; NULL: they are chosen at random */
    /* chat: the timestamp of message 0; each further message is 1 ms later. 0: the time of arrival */
    uint64_t first_timestamp_ms;
    bool is_uniform; /* chat: all rooms get the same number of messages */
};

enum bench_command { BENCH_RUN, BENCH_VERIFY, BENCH_HELP, BENCH_VERSION };

MUST_USE enum err bench_options_parse(struct bench_options *options, int argc, char *const *argv,
                                      enum bench_command *ret_command, struct why *why);
void bench_options_done(struct bench_options *options);
/* Creates a client for `count` targets, starting at index `first`. The caller frees it. */
struct client *bench_client_new(const struct bench_options *options, size_t first, size_t count, uint32_t timeout_ms);
void bench_options_help(struct buf *out);
const char *bench_workload_name(enum bench_workload workload);
/* True for workloads that only store messages. */
bool bench_is_append(enum bench_workload workload);
MUST_USE enum err bench_mix_parse(const char *text, struct bench_mix *ret_mix, struct why *why);

#endif
