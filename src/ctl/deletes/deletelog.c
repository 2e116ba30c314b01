/* SPDX-License-Identifier: Apache-2.0 */
/* `delete-log list` lists the newest deletes, and `delete-log show` shows the state of one delete on each replica. */
#include "base/alloc.h"
#include "client/url.h"
#include "ctl/common/plain.h"
#include "ctl/common/show.h"
#include "sys/clock.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SHOWN_DEFAULT = 100, SHOWN_MAX = 1000000, LONG_POLL_MAX_MS = 9000 };

/* ---- the list ----------------------------------------------------------------------------------- */

struct listed_delete {
    uint64_t at_ms;
    char *json; /* owned; the record as JSON text, which takes much less memory than a tree */
};

/* The newest records that have been read so far. At most `limit` of them will be shown. */
struct newest {
    struct listed_delete *records; /* owned; has space for 2 * limit records */
    size_t count, limit;
    bool has_dropped_older;
};

static int compare_records(const void *a, const void *b)
{
    const struct listed_delete *one = a, *two = b;
    if (one->at_ms != two->at_ms)
        return one->at_ms > two->at_ms ? -1 : 1;
    return strcmp(one->json, two->json);
}

/* Sorts the records, and frees all but the newest `limit`. */
static void sort_and_drop_old(struct newest *newest)
{
    qsort(newest->records, newest->count, sizeof(*newest->records), compare_records);
    while (newest->count > newest->limit) {
        free(newest->records[--newest->count].json);
        newest->has_dropped_older = true;
    }
}

/* The callback of list_newest for each record of the delete log: keeps a copy in the struct newest at arg. */
static int add_record(const json_t *record, void *arg)
{
    struct newest *newest = arg;
    struct buf json = BUF_INIT;
    jtree_append(&json, record);
    newest->records[newest->count++] =
        (struct listed_delete){jtree_get_u64(record, "deleted_at", 0), alloc_string(buf_string(&json))};
    buf_done(&json);

    if (newest->count == 2 * newest->limit)
        sort_and_drop_old(newest);
    return CTL_OK;
}

static void add_row(struct client_table *table, const json_t *record)
{
    struct buf time = BUF_INIT, ranges = BUF_INIT;
    ctl_append_time(jtree_get_u64(record, "deleted_at", 0), &time);
    JTREE_EACH (range, json_object_get(record, "ranges")) {
        buf_append_string(&ranges, ranges.len > 0 ? " " : "");
        ctl_append_range(jtree_get_u64(range, "start_seq", 0), jtree_get_u64(range, "end_seq", 0), &ranges);
    }

    client_table_add(table, buf_bytes(&time));
    ctl_add_text(table, record, "operator");
    client_table_addf(table, "%" PRIu64 "/%s", jtree_get_u64(record, "channel_type", 0),
                      jtree_get_text(record, "channel_id", "?"));
    client_table_add(table, buf_bytes(&ranges));

    /* The record of an edit has the version that was replaced, in place of a number of messages. */
    if (json_object_get(record, "replaced_version") != NULL)
        client_table_addf(table, "version %" PRIu64, jtree_get_u64(record, "replaced_version", 0));
    else
        ctl_add_u64(table, record, "deleted_count");
    ctl_add_text(table, record, "reason");
    ctl_add_text(table, record, "delete_id");
    ctl_add_text(table, record, "request_id");

    buf_done(&time);
    buf_done(&ranges);
}

/* Prints the result of `delete-log list`, as a table or as JSON. newest->records begins with the newest record. It is
 * printed backwards, so that the output is in the order of time. */
static int show_newest(struct ctl *ctl, const struct newest *newest)
{
    static const char *const headings[] = {"TIME",     "OPERATOR", "CHANNEL", "SEQS",
                                           ">DELETED", "REASON",   "DELETE",  "REQUEST"};
    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    struct buf json = BUF_INIT, out = BUF_INIT;

    /* Both the table and the JSON are built; one of them is printed. */
    buf_append_string(&json, "{\"deletes\":[");
    for (size_t i = newest->count; i-- > 0;) {
        json_t *record = NULL;
        enum err err = jtree_parse(bytes_of_string(newest->records[i].json), &record, NULL);
        if (err == OK) /* fails only if the server has listed something other than an object */
            add_row(table, record);
        json_decref(record);
        buf_printf(&json, "%s%s", newest->records[i].json, i > 0 ? "," : "");
    }
    buf_printf(&json, "],\"more\":%s}", newest->has_dropped_older ? "true" : "false");

    if (ctl->is_json)
        ctl_append_json(ctl, buf_bytes(&json), /* list */ NULL, &out);
    else
        client_table_print(table, &out);
    int code = ctl_write(buf_bytes(&out));
    if (newest->has_dropped_older)
        ctl_notice("older deletes are not shown: raise --limit (%zu), or use -o ndjson", newest->limit);

    client_table_free(table);
    buf_done(&json);
    buf_done(&out);
    return code;
}

/* Reads all records of the list at path, and prints the newest ones: --limit of them, or SHOWN_DEFAULT. */
static int list_newest(struct ctl *ctl, const char *path)
{
    uint64_t limit = ctl->flags.has_limit ? ctl->flags.limit : SHOWN_DEFAULT; /* at least 1 */
    if (limit > SHOWN_MAX)
        return ctl_fail(CTL_USAGE, "--limit is at most %d; use -o ndjson for more", SHOWN_MAX);

    /* The log can be long, so add_record drops old records while it collects. Room for twice the limit lets it do that
     * in batches, instead of sorting after each record. */
    struct newest newest = {.limit = (size_t)limit,
                            .records = alloc_zero(2 * (size_t)limit * sizeof(struct listed_delete))};
    int code = ctl_each_list_item(ctl, path, "deletes", /* limit */ UINT64_MAX, add_record, &newest,
                                  /* ret_has_more_items */ NULL);
    sort_and_drop_old(&newest);
    if (code == CTL_OK)
        code = show_newest(ctl, &newest);

    for (size_t i = 0; i < newest.count; i++)
        free(newest.records[i].json);
    free(newest.records);
    return code;
}

/* Lists the records that the flags select. If channel is not NULL, lists only those of that channel. */
static int list_deletes(struct ctl *ctl, const struct ctl_channel *channel)
{
    const struct ctl_flags *flags = &ctl->flags;
    const char *const filters[][2] = {{"operator", flags->operator_name},
                                      {"reason", flags->reason},
                                      {"erase", flags->is_erasing ? "true" : NULL},
                                      {"include_automatic", flags->includes_automatic ? "true" : NULL},
                                      {"channel_prefix", flags->channel_prefix},
                                      {"since", flags->since},
                                      {"until", flags->until}};

    struct buf path = BUF_INIT;
    if (channel != NULL)
        ctl_channel_path(channel, "/deletes", &path);
    else
        buf_append_string(&path, "/v1/deletes");
    if (flags->has_channel_type)
        client_url_append_query_u64(&path, "channel_type", flags->channel_type);
    if (flags->has_slot)
        client_url_append_query_u64(&path, "slot", flags->slot);
    for (size_t i = 0; i < ARRAY_LEN(filters); i++)
        if (filters[i][1] != NULL)
            client_url_append_query(&path, filters[i][0], filters[i][1]);

    /* NDJSON and CSV are written as they arrive, in the server's order. The other formats show the newest records,
     * sorted by time. */
    int code = ctl->is_ndjson || ctl->is_csv ? ctl_write_lines(ctl, buf_string(&path), /* list */ "deletes")
                                             : list_newest(ctl, buf_string(&path));
    buf_done(&path);
    return code;
}

int ctl_run_delete_log_list(struct ctl *ctl)
{
    struct ctl_channel channel;
    struct why why = {0};
    if (ctl->words_count == 0)
        return list_deletes(ctl, /* channel */ NULL);

    if (ctl_parse_channel(ctl->words[0], &channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    if (ctl->flags.has_slot)
        return ctl_fail(CTL_USAGE, "--slot cannot be combined with a channel");
    return list_deletes(ctl, &channel);
}

/* ---- one delete --------------------------------------------------------------------------------- */

/* Returns how many replicas have applied the delete, or with --purged, have purged its messages from their files. */
static size_t count_replicas_in_state(const struct ctl *ctl, const json_t *replicas)
{
    size_t count = 0;
    JTREE_EACH (replica, replicas) {
        const char *state = jtree_get_text(replica, "state", "");
        bool is_purged = strcmp(state, "purged") == 0;
        bool is_applied = is_purged || strcmp(state, "applied") == 0;
        if (ctl->flags.is_purged)
            count += is_purged;
        else
            count += is_applied;
    }
    return count;
}

/* Returns the state that the flags ask about, as the API names it. */
static const char *awaited_state(const struct ctl *ctl)
{
    if (ctl->flags.is_confirmed)
        return "confirmed";
    return ctl->flags.is_purged ? "purged" : "applied";
}

/* Returns whether the delete has the awaited state everywhere. `reply` comes from GET /v1/deletes/ID, which has
 * members such as "purged_everywhere". */
static bool has_reached_state(const struct ctl *ctl, const json_t *reply)
{
    char key[32];
    snprintf(key, sizeof(key), "%s_everywhere", awaited_state(ctl));
    return jtree_get_bool(reply, key, false);
}

/* Formats the progress of a delete, such as "applied on 2 of 3 replicas", and returns `text`. */
static const char *format_progress(const struct ctl *ctl, const json_t *reply, char *text, size_t size)
{
    const json_t *replicas = json_object_get(reply, "replicas");
    size_t done = count_replicas_in_state(ctl, replicas), count = json_array_size(replicas);
    const char *verb = awaited_state(ctl);
    if (ctl->flags.is_confirmed)
        snprintf(text, size, "%sconfirmed by all consumers", has_reached_state(ctl, reply) ? "" : "not yet ");
    else if (has_reached_state(ctl, reply))
        snprintf(text, size, "%s on all replicas", verb);
    else
        snprintf(text, size, "%s on %zu of %s", verb, done, client_plural(count, "replica").text);
    return text;
}

/* Prints the progress of a delete, a table of its replicas, and its consumers. `reply` comes from GET
 * /v1/deletes/ID. */
static int show_one_delete(const struct ctl *ctl, const json_t *reply)
{
    static const char *const headings[] = {">NODE", "STATE", "NOT PURGED BECAUSE"};
    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    JTREE_EACH (replica, json_object_get(reply, "replicas")) {
        ctl_add_u64(table, replica, "node");
        ctl_add_text(table, replica, "state");
        const char *first_reason = json_string_value(json_array_get(json_object_get(replica, "blocked_by"), 0));
        client_table_addf(table, "%s", first_reason != NULL ? ctl_plain_reason(first_reason) : "-");
    }

    struct buf out = BUF_INIT;
    char text[80];
    buf_printf(&out, "delete %s: %s\n", jtree_get_text(reply, "delete_id", "?"),
               format_progress(ctl, reply, text, sizeof(text)));
    client_table_print(table, &out);
    ctl_append_consumers(reply, &out);

    int code = ctl_write(buf_bytes(&out));
    client_table_free(table);
    buf_done(&out);
    return code;
}

/* Appends the query of a long poll: the server delays its reply until the delete has the awaited state, but at most
 * until the deadline until_ms, and for no longer than LONG_POLL_MAX_MS. */
static void append_wait(const struct ctl *ctl, uint64_t until_ms, struct buf *path)
{
    uint64_t now_ms = clock_mono_ms();
    uint64_t left_ms = until_ms > now_ms ? until_ms - now_ms : 0;
    uint64_t wait_ms = MIN(left_ms + 1, LONG_POLL_MAX_MS); /* + 1: never ask for a wait of 0 */
    buf_printf(path, "?wait_for=%s&wait=%" PRIu64 "ms", awaited_state(ctl), wait_ms);
}

/* Fetches the state of the delete whose id is the command's argument. Without --wait, sends one request. With --wait,
 * repeats the request and shows a progress line, until the delete is applied everywhere (or purged or confirmed, as the
 * flags say) or the time is up. A timeout also returns CTL_OK.
 *
 * *ret_reply must be NULL at first. It gets the last reply, which the caller frees. */
static int poll_delete(struct ctl *ctl, json_t **ret_reply)
{
    struct client_line progress;
    uint64_t until_ms = clock_mono_ms() + ctl->flags.wait_ms;
    int code = CTL_OK;
    client_line_start(&progress, /* is_quiet */ ctl->flags.is_quiet || !ctl->flags.has_wait);

    bool is_first_request = true, is_last_request = !ctl->flags.has_wait;
    for (;;) {
        /* Most requests are long polls: the server delays its reply while the state is not reached. Two ask for an
         * immediate reply: the first, so that the user sees the state at once, and the last, as no time is left. */
        bool lets_server_wait = !is_first_request && !is_last_request;
        struct buf path = BUF_INIT;
        buf_append_string(&path, "/v1/deletes/");
        client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
        if (lets_server_wait)
            append_wait(ctl, until_ms, &path);

        json_decref(*ret_reply);
        *ret_reply = NULL;
        code = ctl_get(ctl, buf_string(&path), ret_reply);
        buf_done(&path);
        if (code != CTL_OK || is_last_request || has_reached_state(ctl, *ret_reply))
            break;

        /* The progress line shows `text`. It skips frequent updates, except when `state` has changed. */
        char text[160], state[80];
        (void)format_progress(ctl, *ret_reply, state, sizeof(state));
        snprintf(text, sizeof(text), "delete %.60s: %s", ctl->words[0], state);
        client_line_set(&progress, state, text);

        is_first_request = false;
        is_last_request = clock_mono_ms() >= until_ms;
    }

    client_line_end(&progress);
    return code;
}

/* `delete-log show ID`: prints how far a delete has come. With --wait, first waits until the delete is applied
 * everywhere (or purged, with --purged; or confirmed, with --confirmed), and returns CTL_NOT_YET if time runs out. */
int ctl_run_delete_log_show(struct ctl *ctl)
{
    json_t *reply = NULL;
    if (ctl->flags.is_purged && ctl->flags.is_confirmed)
        return ctl_fail(CTL_USAGE, "give --purged or --confirmed, not both");

    int code = poll_delete(ctl, &reply);
    if (code == CTL_OK)
        code = ctl->is_json ? ctl_write_tree(ctl, reply, /* list */ NULL) : show_one_delete(ctl, reply);

    bool is_reached = has_reached_state(ctl, reply);
    json_decref(reply);
    if (code == CTL_OK && ctl->flags.has_wait && !is_reached)
        return CTL_NOT_YET;
    return code;
}
