/* SPDX-License-Identifier: Apache-2.0 */
/* top: shows the request rates of each node, from two samples of its metrics. Both are taken for each picture, so
 * that an interval never contains the requests of this program, except one for the metrics. */
#include "base/alloc.h"
#include "ctl/status/screen.h"
#include "ctl/common/show.h"
#include "ctl/common/survey.h"
#include "sys/clock.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Metric names without metrics.prefix. {5xx} sums only the samples with such a status code. */
enum metric {
    REQUESTS,
    ERRORS,
    APPENDED,
    READS,
    DELETED,
    RECEIVED,
    SENT,
    FSYNC_SUM,
    FSYNC_COUNT,
    COMMIT_SUM,
    COMMIT_COUNT,
    LAGGING,
    DISK_FREE,
    CONNECTIONS,
    METRICS
};
static const char *const names[METRICS] = {
    [REQUESTS] = "http_requests_total",      [ERRORS] = "http_requests_total{5xx}",
    [APPENDED] = "messages_appended_total",  [READS] = "reads_total",
    [DELETED] = "messages_deleted_total",    [RECEIVED] = "http_received_bytes_total",
    [SENT] = "http_sent_bytes_total",        [FSYNC_SUM] = "fsync_seconds_sum",
    [FSYNC_COUNT] = "fsync_seconds_count",   [COMMIT_SUM] = "commit_seconds_sum",
    [COMMIT_COUNT] = "commit_seconds_count", [LAGGING] = "replica_lag_count",
    [DISK_FREE] = "disk_free_bytes",         [CONNECTIONS] = "http_connections",
};

struct sample {
    bool is_there;
    uint64_t at_ms;
    double values[METRICS];
};

struct top {
    struct sample before[CTL_NODES_MAX], now[CTL_NODES_MAX];
};

/* Adds the value of a line, "prefix_name{labels} value", to its metrics. */
static void take_line(const char *line, size_t len, size_t prefix_len, struct sample *sample)
{
    size_t name_len = strcspn(line, "{ ");
    if (len == 0 || line[0] == '#' || name_len >= len || name_len <= prefix_len)
        return;
    size_t value_at = len;
    while (value_at > 0 && line[value_at - 1] != ' ')
        value_at--;
    double value = strtod(line + value_at, NULL);
    const char *name = line + prefix_len;
    size_t own_len = name_len - prefix_len;
    for (size_t i = 0; i < METRICS; i++) {
        size_t wanted = strcspn(names[i], "{");
        if (wanted != own_len || memcmp(names[i], name, own_len) != 0)
            continue;
        bool is_5xx = names[i][wanted] == '{';
        const char *code = memmem(line, len, "code=\"5", 7);
        if (!is_5xx || code != NULL)
            sample->values[i] += value;
    }
}

/* Nodes may differ in metrics.prefix: finds it in front of a known name. */
static size_t find_prefix(const char *text)
{
    static const char known[] = "http_connections_total";
    for (const char *at = text; (at = strstr(at, known)) != NULL; at++) {
        const char *start = at;
        while (start > text && start[-1] != '\n' && start[-1] != ' ')
            start--;
        if (start[0] != '#' && at[strlen(known)] == ' ')
            return (size_t)(at - start);
    }
    return 0;
}

static void take_metrics(const char *text, struct sample *sample)
{
    size_t prefix_len = find_prefix(text);
    memset(sample->values, 0, sizeof(sample->values));
    while (*text != '\0') {
        size_t len = strcspn(text, "\n");
        take_line(text, len, prefix_len, sample);
        text += len + (text[len] == '\n');
    }
    sample->is_there = true;
    sample->at_ms = clock_mono_ms();
}

static void take_samples(struct ctl_survey *survey, struct sample *samples)
{
    struct client_reply reply;
    client_reply_init(&reply);
    for (size_t i = 0; i < survey->nodes_count; i++) {
        struct why why = {0};
        samples[i].is_there = false;
        if (survey->nodes[i].has_server &&
            ctl_survey_get(survey, &survey->nodes[i], "/metrics", "text/plain", &reply, &why) == CTL_OK &&
            reply.status == 200)
            take_metrics(buf_string(&reply.body), &samples[i]);
    }
    client_reply_done(&reply);
}

static double rate_of(const struct sample *before, const struct sample *now, enum metric metric)
{
    double seconds = (double)(now->at_ms - before->at_ms) / 1000;
    double grown = now->values[metric] - before->values[metric];
    return seconds > 0 && grown > 0 ? grown / seconds : 0; /* counters restart at 0 */
}

/* Returns the mean of a duration in milliseconds; NAN if nothing was measured. */
static double mean_of(const struct sample *before, const struct sample *now, enum metric sum)
{
    double count = now->values[sum + 1] - before->values[sum + 1];
    double seconds = now->values[sum] - before->values[sum];
    return count > 0 && seconds >= 0 ? seconds / count * 1000 : NAN;
}

static void add_mean(struct client_table *table, const struct sample *before, const struct sample *now, enum metric sum)
{
    double mean = mean_of(before, now, sum);
    client_table_addf(table, isnan(mean) ? "-" : "%.2f", mean);
}

static void add_rate(struct client_table *table, double rate)
{
    client_table_addf(table, rate < 100 ? "%.1f" : "%.0f", rate);
}

static void add_size(struct client_table *table, double bytes)
{
    char text[CLIENT_COUNT_SIZE];
    client_table_addf(table, "%s", client_size_text((uint64_t)bytes, text));
}

static void add_node(struct client_table *table, const struct ctl_node *node, const struct sample *before,
                     const struct sample *now)
{
    static const enum metric rates[] = {REQUESTS, ERRORS, APPENDED, READS, DELETED};
    bool is_known = before->is_there && now->is_there;
    ctl_add_number(table, node->id);
    ctl_add_u64(table, node->info, "leaders");
    for (size_t i = 0; i < ARRAY_LEN(rates); i++)
        if (is_known)
            add_rate(table, rate_of(before, now, rates[i]));
        else
            client_table_addf(table, "-");
    for (int i = 0; !is_known && i < 7; i++)
        client_table_addf(table, "-");
    if (!is_known)
        return;
    add_size(table, rate_of(before, now, RECEIVED));
    add_size(table, rate_of(before, now, SENT));
    add_mean(table, before, now, FSYNC_SUM);
    add_mean(table, before, now, COMMIT_SUM);
    client_table_addf(table, "%.0f", now->values[LAGGING]);
    client_table_addf(table, "%.0f", now->values[CONNECTIONS]);
    add_size(table, now->values[DISK_FREE]);
}

static void print_json(const struct ctl *ctl, const struct ctl_survey *survey, const struct top *top, struct buf *out)
{
    json_t *nodes = json_array(), *root = JTREE_OBJECT({"nodes", nodes});
    for (size_t i = 0; i < survey->nodes_count; i++) {
        const struct sample *before = &top->before[i], *now = &top->now[i];
        if (!before->is_there || !now->is_there)
            continue;
        json_t *json = JTREE_OBJECT({"node", jtree_u64(survey->nodes[i].id)},
                                    {"requests_per_s", jtree_real(rate_of(before, now, REQUESTS), 1)},
                                    {"errors_per_s", jtree_real(rate_of(before, now, ERRORS), 1)},
                                    {"appended_per_s", jtree_real(rate_of(before, now, APPENDED), 1)},
                                    {"reads_per_s", jtree_real(rate_of(before, now, READS), 1)},
                                    {"deleted_per_s", jtree_real(rate_of(before, now, DELETED), 1)},
                                    {"lagging_replicas", jtree_u64((uint64_t)now->values[LAGGING])},
                                    {"fsync_mean_ms", jtree_real(mean_of(before, now, FSYNC_SUM), 2)},
                                    {"commit_mean_ms", jtree_real(mean_of(before, now, COMMIT_SUM), 2)});
        json_array_append_new(nodes, json);
    }
    ctl_append_tree(ctl, root, "nodes", out);
    json_decref(root);
}

static int draw(struct ctl *ctl, void *arg, struct buf *out)
{
    static const char *const heads[] = {">NODE",      ">LEADS",   ">REQ/S", ">5XX/S",    ">SENDS/S",
                                        ">READS/S",   ">DEL/S",   ">IN/S",  ">OUT/S",    ">FSYNC MS",
                                        ">COMMIT MS", ">LAGGING", ">CONNS", ">DISK FREE"};
    struct top *top = arg;
    struct ctl_survey *survey = NULL;
    int code = ctl_survey_take(ctl, &survey);
    if (code != CTL_OK)
        return code;
    take_samples(survey, top->before);
    ctl_sleep_ms(ctl->flags.watch_ms);
    take_samples(survey, top->now);
    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    for (size_t i = 0; i < survey->nodes_count; i++)
        add_node(table, &survey->nodes[i], &top->before[i], &top->now[i]);
    if (ctl->is_json)
        print_json(ctl, survey, top, out);
    else
        client_table_print(table, out);
    client_table_free(table);
    ctl_survey_free(survey);
    return CTL_OK;
}

int ctl_run_top(struct ctl *ctl)
{
    struct top *top = alloc_zero(sizeof(*top));
    int code = ctl_screen_words(ctl);
    ctl->flags.has_watch = true;
    if (!ctl->flags.has_count && isatty(STDOUT_FILENO) != 1) {
        ctl->flags.has_count = true;
        ctl->flags.count = 1;
    }
    if (code == CTL_OK)
        code = ctl_screen_run(ctl, draw, top);
    free(top);
    return code;
}
