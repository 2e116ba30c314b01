/* SPDX-License-Identifier: Apache-2.0 */
/* The load with a scripted server: the journal contains every message once, with the right outcome, also
 * if the server refuses requests or closes connections. */
#include "load/load.h"
#include "load/reply.h"
#include "suites.h"
#include "sys/clock.h"
#include "unit_server.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

struct script {
    unsigned requests, hang_up_every, refuse_every;
    int refusal;            /* its status; 0: 503 */
    unsigned retry_after_s; /* of refusals; 0: none */
    unsigned slow_ms;       /* of the stopped clock, before each reply */
    uint64_t seq;
    unsigned messages; /* in the last request */
    char text[65536];
};

static unsigned count_of(const char *text, const char *part)
{
    unsigned ret = 0;
    for (; (text = strstr(text, part)) != NULL; text++)
        ret++;
    return ret;
}

static const char *answer(const char *request, void *arg)
{
    struct script *script = arg;
    struct buf body = BUF_INIT;
    script->requests++;
    unit_clock_add(script->slow_ms);
    if (script->hang_up_every != 0 && script->requests % script->hang_up_every == 0)
        return NULL;
    bool is_refused = script->refuse_every != 0 && script->requests % script->refuse_every == 0;
    script->messages = count_of(request, "\"payload\":");
    if (is_refused) {
        buf_append_string(&body, "{\"code\":\"queue_full\"}");
    } else if (strstr(request, ":batch") != NULL) {
        buf_append_string(&body, "{\"results\":[");
        for (unsigned i = 0; i < script->messages; i++)
            buf_printf(&body, "%s{\"status\":201,\"message_seq\":%llu}", i > 0 ? "," : "",
                       (unsigned long long)++script->seq);
        buf_append_string(&body, "]}");
    } else {
        buf_printf(&body, "{\"message_seq\":%llu}", (unsigned long long)++script->seq);
    }
    char retry_after[32] = "";
    if (is_refused && script->retry_after_s != 0)
        snprintf(retry_after, sizeof(retry_after), "Retry-After: %u\r\n", script->retry_after_s);
    int refusal = script->refusal != 0 ? script->refusal : 503;
    snprintf(script->text, sizeof(script->text), "HTTP/1.1 %d X\r\n%sContent-Length: %zu\r\n\r\n%s",
             is_refused ? refusal : 201, retry_after, body.len, buf_string(&body));
    buf_done(&body);
    return script->text;
}

struct fates {
    unsigned acknowledged, unknown, refused, seen[64][4096];
};

static void on_event(const struct journal_event *event, void *arg)
{
    struct fates *fates = arg;
    ck_assert_uint_lt(event->client, 64);
    ck_assert_uint_lt(event->number, 4096);
    fates->acknowledged += event->kind == 'A';
    fates->unknown += event->kind == 'U';
    fates->refused += event->kind == 'R';
    ck_assert_uint_eq(++fates->seen[event->client][event->number], 1);
}

/* Runs the load, and returns the journal and the counts. */
static struct fates *run(struct script *script, struct bench_options *options, struct load_counts *counts)
{
    static const volatile int never = 0;
    struct journal_head head = {.run = "r1", .prefix = "p-", .size = 64, .channels = 4, .channel_type = 2};
    struct journal *journal = NULL;
    struct load load;
    struct why why = {0};
    double seconds = 0;
    struct unit_server *server = unit_server_start(answer, script);
    atomic_uint_fast64_t last_seqs[4] = {0};
    uint64_t *numbers = calloc(options->clients, sizeof(*numbers));
    options->is_quiet = true;
    options->timeout_ms = UNIT_WAIT_MS;
    options->channels = 4;
    options->size = 64;
    ck_assert_int_eq(flag_list_add(&options->targets, unit_server_url(server), NULL), OK);
    ck_assert_int_eq(journal_create(NULL, &head, &journal, NULL), OK);
    enum err err = load_init(&load, options, &head, journal, last_seqs, false, &why);
    if (err == OK)
        err = load_run(&load, numbers, &never, counts, &seconds, &why);
    ck_assert_msg(err == OK, "%s", why.text);
    load_done(&load);
    unit_server_stop(server);
    struct fates *fates = calloc(1, sizeof(*fates));
    ck_assert_int_eq(journal_close(journal, NULL), OK);
    ck_assert_int_eq(journal_read(NULL, journal, &head, on_event, fates, NULL), OK);
    journal_free(journal);
    flag_list_done(&options->targets);
    free(numbers);
    return fates;
}

START_TEST(test_counted_run)
{
    struct script *script = calloc(1, sizeof(*script));
    struct load_counts *counts = calloc(1, sizeof(*counts));
    struct bench_options options = {.workload = BENCH_SINGLE, .clients = 5, .threads = 2, .count = 500};
    struct fates *fates = run(script, &options, counts);
    ck_assert_uint_eq(fates->acknowledged, 500);
    ck_assert_uint_eq(fates->unknown + fates->refused, 0);
    ck_assert_uint_eq(counts->requests, 500);
    ck_assert_uint_eq(counts->latency.count, 500);
    ck_assert_uint_eq(script->seq, 500);
    free(fates);
    free(counts);
    free(script);
}
END_TEST

START_TEST(test_batches_with_refusals)
{
    struct script *script = calloc(1, sizeof(*script));
    struct load_counts *counts = calloc(1, sizeof(*counts));
    struct bench_options options = {.workload = BENCH_BATCH, .clients = 3, .threads = 1, .count = 30, .batch = 10};
    script->refuse_every = 10;
    struct fates *fates = run(script, &options, counts);
    ck_assert_uint_eq(fates->acknowledged, 270);
    ck_assert_uint_eq(fates->refused, 30);
    ck_assert_uint_eq(counts->refused, 3);
    ck_assert_uint_eq(counts->messages, 270);
    free(fates);
    free(counts);
    free(script);
}
END_TEST

/* The second message gets no reply, then the 403 of a proxy, then no reply again, and then its seq. */
START_TEST(test_a_proxy_settles_no_doubt)
{
    struct script *script = calloc(1, sizeof(*script));
    struct load_counts *counts = calloc(1, sizeof(*counts));
    struct bench_options options = {
        .workload = BENCH_SINGLE, .clients = 1, .threads = 1, .count = 2, .has_numbers = true};
    script->hang_up_every = 2;
    script->refuse_every = 3;
    script->refusal = 403;
    struct fates *fates = run(script, &options, counts);
    ck_assert_uint_eq(script->requests, 5);
    ck_assert_uint_eq(fates->acknowledged, 2);
    ck_assert_uint_eq(fates->refused, 0);
    free(fates);
    free(counts);
    free(script);
}
END_TEST

/* A client that is always refused waits as long as Retry-After says. Without it, or if it is impatient, it waits briefly. */
START_TEST(test_refused_clients_respect_retry_after)
{
    static const struct {
        unsigned retry_after_s;
        bool is_impatient;
        unsigned requests, least_ms;
    } rows[] = {{1, false, 2, 500}, {30, true, 5, 160}, {0, false, 5, 160}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct script *script = calloc(1, sizeof(*script));
        struct load_counts *counts = calloc(1, sizeof(*counts));
        struct bench_options options = {.workload = BENCH_SINGLE,
                                        .clients = 1,
                                        .threads = 1,
                                        .count = rows[i].requests,
                                        .is_impatient = rows[i].is_impatient};
        script->refuse_every = 1;
        script->retry_after_s = rows[i].retry_after_s;
        uint64_t began_ms = clock_mono_ms();
        struct fates *fates = run(script, &options, counts);
        ck_assert_uint_ge(clock_mono_ms() - began_ms, rows[i].least_ms);
        ck_assert_uint_lt(clock_mono_ms() - began_ms, 15000);
        ck_assert_uint_eq(counts->refused, rows[i].requests);
        ck_assert_uint_eq(fates->acknowledged, 0);
        free(fates);
        free(counts);
        free(script);
    }
}
END_TEST

/* 1,000 requests per second for a server that handles 100: --patience limits their delay. */
START_TEST(test_patience_bounds_the_wait)
{
    struct script *script = calloc(1, sizeof(*script));
    struct load_counts *counts = calloc(1, sizeof(*counts));
    struct bench_options options = {
        .workload = BENCH_SINGLE, .clients = 1, .threads = 1, .duration_ms = 1000, .rate = 1000, .patience_ms = 50};
    script->slow_ms = 10;
    unit_clock_stop();
    struct fates *fates = run(script, &options, counts);
    unit_clock_run();
    ck_assert_uint_ge(counts->requests, 10);
    ck_assert_uint_le(counts->requests, 101);
    ck_assert_uint_ge(counts->unsent, 850);
    ck_assert_uint_le(counts->requests + counts->unsent, 1005);
    ck_assert_uint_lt(histogram_percentile(&counts->latency, 50), 200000);
    free(fates);
    free(counts);
    free(script);
}
END_TEST

START_TEST(test_server_that_hangs_up)
{
    struct script *script = calloc(1, sizeof(*script));
    struct load_counts *counts = calloc(1, sizeof(*counts));
    struct bench_options options = {.workload = BENCH_RAW, .clients = 4, .threads = 1, .count = 100};
    script->hang_up_every = 25;
    struct fates *fates = run(script, &options, counts);
    ck_assert_uint_eq(fates->acknowledged, 96);
    ck_assert_uint_eq(fates->unknown, 4);
    ck_assert_uint_eq(counts->broken, 4);
    free(fates);

    /* Numbered messages are sent again until their outcome is known. */
    *script = (struct script){.hang_up_every = 25};
    options =
        (struct bench_options){.workload = BENCH_RAW, .clients = 4, .threads = 1, .count = 100, .has_numbers = true};
    fates = run(script, &options, counts);
    ck_assert_uint_eq(fates->acknowledged, 100);
    ck_assert_uint_eq(fates->unknown, 0);
    free(fates);
    free(counts);
    free(script);
}
END_TEST

START_TEST(test_fixed_rate_keeps_its_schedule)
{
    struct script *script = calloc(1, sizeof(*script));
    struct load_counts *counts = calloc(1, sizeof(*counts));
    struct bench_options options = {
        .workload = BENCH_SINGLE, .clients = 4, .threads = 1, .duration_ms = 500, .rate = 400};
    struct fates *fates = run(script, &options, counts);
    ck_assert_uint_ge(counts->requests + counts->unsent, 190);
    ck_assert_uint_le(counts->requests + counts->unsent, 205);
    ck_assert_uint_eq(fates->acknowledged, script->seq);
    free(fates);
    free(counts);
    free(script);
}
END_TEST

Suite *suite_load(void)
{
    return UNIT_SUITE("load", 30, test_counted_run, test_batches_with_refusals, test_a_proxy_settles_no_doubt,
                      test_refused_clients_respect_retry_after, test_patience_bounds_the_wait,
                      test_server_that_hangs_up, test_fixed_rate_keeps_its_schedule);
}
