/* SPDX-License-Identifier: Apache-2.0 */
/* Implements report.h: formats the results of a run and of its verification. */
#include "load/report.h"

#include "client/table.h"
#include "text/jtree.h"

#include <inttypes.h>
#include <stdio.h>

static const double percents[] = {50, 90, 99, 99.9, 99.99};

void report_run(const struct bench_options *options, const struct load_counts *counts, double seconds, struct buf *out)
{
    const struct histogram *latency = &counts->latency;
    char number[CLIENT_COUNT_SIZE];
    double rate = seconds > 0 ? (double)counts->requests / seconds : 0;
    double messages = seconds > 0 ? (double)counts->messages / seconds : 0;
    bool is_chat = options->workload == BENCH_CHAT;
    buf_printf(out, "%s: %" PRIu64 " clients, %" PRIu64 " %s, %.1f s%s\n", bench_workload_name(options->workload),
               options->clients, is_chat ? options->channels : options->size, is_chat ? "rooms" : "bytes", seconds,
               options->rate != 0 ? ", fixed rate" : "");
    buf_printf(out, "  %12s requests/s", client_count_text((uint64_t)rate, number));
    buf_printf(out, "  (%s", client_count_text(counts->requests, number));
    buf_append_string(out, " in total)\n");
    if (counts->messages != 0) {
        buf_printf(out, "  %12s messages/s", client_count_text((uint64_t)messages, number));
        buf_printf(out, "  (%s", client_count_text(counts->messages, number));
        buf_append_string(out, " in total)\n");
    }
    if (counts->deleted != 0)
        buf_printf(out, "  %12s messages deleted\n", client_count_text(counts->deleted, number));
    buf_printf(out, "  latency ms: mean %.2f  min %.2f", histogram_mean(latency) / 1000, (double)latency->min / 1000);
    for (size_t i = 0; i < ARRAY_LEN(percents); i++)
        buf_printf(out, "  p%g %.2f", percents[i], (double)histogram_percentile(latency, percents[i]) / 1000);
    buf_printf(out, "  max %.2f\n", (double)latency->max / 1000);
    if (counts->refused + counts->unknown + counts->failed + counts->broken + counts->unsent != 0)
        buf_printf(out,
                   "  refused %" PRIu64 ", outcome unknown %" PRIu64 ", failed %" PRIu64 ", broken connections %" PRIu64
                   ", skipped %" PRIu64 "\n",
                   counts->refused, counts->unknown, counts->failed, counts->broken, counts->unsent);
    if (counts->duplicates != 0)
        buf_printf(out, "  %" PRIu64 " already existed (repeated requests)\n", counts->duplicates);
}

static void write_line_take(json_t *json, struct buf *out)
{
    jtree_append_take(out, json);
    buf_append_string(out, "\n");
}

static json_t *verified_json(const struct verify_result *result)
{
    return JTREE_OBJECT(
        {"channels", jtree_u64(result->channels)}, {"acknowledged", jtree_u64(result->acknowledged)},
        {"found", jtree_u64(result->found)}, {"deleted", jtree_u64(result->deleted)},
        {"unknown", jtree_u64(result->unknown)}, {"unknown_stored", jtree_u64(result->unknown_stored)},
        {"foreign", jtree_u64(result->foreign)}, {"faults", jtree_u64(verify_faults(result))},
        {"lost", jtree_u64(result->lost)}, {"stored_twice", jtree_u64(result->stored_twice)},
        {"wrong_payload", jtree_u64(result->wrong_payload)}, {"wrong_place", jtree_u64(result->wrong_place)},
        {"undeleted", jtree_u64(result->undeleted)}, {"refused_stored", jtree_u64(result->refused_stored)},
        {"disordered", jtree_u64(result->disordered)}, {"unexplained_holes", jtree_u64(result->unexplained_holes)},
        {"unrecorded", jtree_u64(result->unrecorded)});
}

void report_verify_json(const struct verify_result *result, struct buf *out)
{
    write_line_take(verified_json(result), out);
}

static json_t *latency_json(const struct histogram *latency)
{
    json_t *json = JTREE_OBJECT({"mean", jtree_real(histogram_mean(latency), 1)}, {"min", jtree_u64(latency->min)});
    for (size_t i = 0; i < ARRAY_LEN(percents); i++) {
        char key[16];
        snprintf(key, sizeof(key), "p%g", percents[i]);
        json_object_set_new(json, key, jtree_u64(histogram_percentile(latency, percents[i])));
    }
    json_object_set_new(json, "max", jtree_u64(latency->max));
    return json;
}

void report_run_json(const struct bench_options *options, const struct load_counts *counts, double seconds,
                     const struct verify_result *verified, struct buf *out)
{
    double rate = seconds > 0 ? (double)counts->requests / seconds : 0;
    double messages = seconds > 0 ? (double)counts->messages / seconds : 0;
    json_t *json = JTREE_OBJECT({"workload", jtree_text(bench_workload_name(options->workload))},
                                {"clients", jtree_u64(options->clients)}, {"threads", jtree_u64(options->threads)},
                                {"size", options->workload != BENCH_CHAT ? jtree_u64(options->size) : NULL},
                                {"channels", jtree_u64(options->channels)}, {"batch", jtree_u64(options->batch)},
                                {"rate", jtree_u64(options->rate)}, {"seconds", jtree_real(seconds, 3)},
                                {"requests", jtree_u64(counts->requests)}, {"requests_per_s", jtree_real(rate, 1)},
                                {"messages", jtree_u64(counts->messages)}, {"messages_per_s", jtree_real(messages, 1)},
                                {"deleted", jtree_u64(counts->deleted)}, {"duplicates", jtree_u64(counts->duplicates)},
                                {"latency_us", latency_json(&counts->latency)}, {"refused", jtree_u64(counts->refused)},
                                {"unknown", jtree_u64(counts->unknown)}, {"failed", jtree_u64(counts->failed)},
                                {"broken", jtree_u64(counts->broken)}, {"unsent", jtree_u64(counts->unsent)},
                                {"verified", verified != NULL ? verified_json(verified) : NULL});
    write_line_take(json, out);
}

void report_verify(const char *label, const struct verify_result *result, struct buf *out)
{
    uint64_t faults = verify_faults(result);
    char number[CLIENT_COUNT_SIZE];
    buf_printf(out, "%s: %s acknowledged messages", label, client_count_text(result->acknowledged, number));
    buf_printf(out, ", %s found", client_count_text(result->found, number));
    buf_printf(out, ", %s deleted", client_count_text(result->deleted, number));
    buf_printf(out, "; %" PRIu64 " of unknown outcome, %" PRIu64 " of them stored", result->unknown,
               result->unknown_stored);
    if (result->foreign != 0)
        buf_printf(out, "; %" PRIu64 " not in this journal", result->foreign);
    if (faults == 0) {
        buf_append_string(out, "; no errors\n");
        return;
    }
    buf_printf(out,
               "\n  %" PRIu64 " ERRORS: lost %" PRIu64 ", stored twice %" PRIu64 ", wrong payload %" PRIu64
               ", wrong seq %" PRIu64 ", deleted but present %" PRIu64,
               faults, result->lost, result->stored_twice, result->wrong_payload, result->wrong_place,
               result->undeleted);
    buf_printf(out,
               ", refused but stored %" PRIu64 ", out of order %" PRIu64 ", unexplained gaps %" PRIu64
               ", never sent %" PRIu64 "\n",
               result->refused_stored, result->disordered, result->unexplained_holes, result->unrecorded);
}
