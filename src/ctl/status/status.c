/* SPDX-License-Identifier: Apache-2.0 */
/* The command `status`: shows the state of the whole cluster, once or repeatedly. */
#include "base/alloc.h"
#include "ctl/common/jobs.h"
#include "ctl/common/plain.h"
#include "ctl/common/show.h"
#include "ctl/status/replicas.h"
#include "sys/clock.h"

#include <inttypes.h>
#include <stdio.h>

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define CLEAR_SCREEN "\033[H\033[2J\033[3J"

/* LIST_TIMEOUT_MS limits the requests for alarms and jobs. Without a majority, a node cannot list all jobs, and
 * would wait long. The state is then shown without them. */
enum { LAGGING_ROWS = 10, JOB_LINES = 5, LIST_TIMEOUT_MS = 3000 };
enum { SCHEDULE_DEAD_MS = 15 * 60 * 1000 }; /* as in the alert LetheBackupScheduleDead */

/* Counts over all replicas. */
struct replica_totals {
    struct ctl_replica *lagging; /* owned; the replicas that are not up to date, the worst first */
    size_t replicas, up_to_date, lagging_count, leaderless_slots, unseen_slots;
    uint64_t max_lag;
};

struct overview {
    struct ctl *ctl;
    json_t *cluster, *slots;        /* owned: the replies to CTL_CLUSTER_REPORTS_PATH and /v1/slots */
    json_t *nodes, *health;         /* borrowed from cluster */
    json_t *alarms, *jobs;          /* owned: the replies to /v1/alarms and /v1/jobs; NULL: unknown */
    int alarms_status, jobs_status; /* the HTTP status of these two replies; 0: no valid reply */
    struct replica_totals totals;
};

/* The callback of ctl_each_replica: adds a replica to the struct replica_totals at arg. */
static void add_to_totals(const struct ctl_replica *replica, void *arg)
{
    struct replica_totals *totals = arg;
    bool is_leaderless = strcmp(replica->state, "leaderless") == 0, is_unseen = strcmp(replica->state, "unseen") == 0;
    totals->replicas++;
    totals->leaderless_slots += is_leaderless;
    totals->unseen_slots += is_unseen;
    totals->max_lag = MAX(totals->max_lag, replica->lag);

    if (ctl_replica_is_current(replica, /* max_lag */ 0)) {
        totals->up_to_date++;
        return;
    }

    totals->lagging = alloc_resize(totals->lagging, totals->lagging_count + 1, sizeof(*replica));
    totals->lagging[totals->lagging_count++] = *replica;
}

/* Orders replicas that receive an install first, and then by lag, the largest first. */
static int compare_worst_first(const void *a, const void *b)
{
    const struct ctl_replica *one = a, *two = b;
    bool one_receives_copy = one->transfer_total_bytes > 0, two_receives_copy = two->transfer_total_bytes > 0;
    if (one_receives_copy != two_receives_copy)
        return one_receives_copy ? -1 : 1;
    return one->lag > two->lag ? -1 : one->lag < two->lag;
}

/* Collects the state of the cluster. The caller must call overview_done, also after an error. */
static int overview_fetch(struct ctl *ctl, struct overview *overview)
{
    *overview = (struct overview){.ctl = ctl};
    int code = ctl_get(ctl, CTL_CLUSTER_REPORTS_PATH, &overview->cluster);
    if (code == CTL_OK)
        code = ctl_get(ctl, "/v1/slots", &overview->slots);
    if (code != CTL_OK)
        return code;

    ctl_each_replica(overview->slots, add_to_totals, &overview->totals);
    if (overview->totals.lagging_count > 0)
        qsort(overview->totals.lagging, overview->totals.lagging_count, sizeof(*overview->totals.lagging),
              compare_worst_first);

    overview->nodes = json_object_get(overview->cluster, "nodes");
    overview->health = json_object_get(overview->cluster, "health");

    /* The status is useful even without the alarms and jobs. If these requests fail, the output says "unknown". */
    overview->alarms_status = ctl_get_quietly_within(ctl, "/v1/alarms", LIST_TIMEOUT_MS, &overview->alarms);
    overview->jobs_status = ctl_get_quietly_within(ctl, "/v1/jobs?state=running", LIST_TIMEOUT_MS, &overview->jobs);
    return CTL_OK;
}

static void overview_done(struct overview *overview)
{
    json_decref(overview->cluster);
    json_decref(overview->slots);
    json_decref(overview->alarms);
    json_decref(overview->jobs);
    free(overview->totals.lagging);
}

static bool is_healthy(const struct overview *overview)
{
    return jtree_get_bool(overview->health, "healthy", false);
}

static const char *summary_of(const struct overview *overview)
{
    return jtree_get_text(overview->health, "summary", "The server has not said whether the cluster is healthy.");
}

/* ---- as text ------------------------------------------------------------------------------------ */

/* Appends the line "logs": the number and size of the log entries, the number of records of past deletes, and the
 * number of channels. Each is the sum over all slots in `root`, the reply to /v1/slots. */
static void append_log_sums(const json_t *root, struct buf *out)
{
    uint64_t entries = 0, bytes = 0, deletes = 0, channels = 0;
    char size[CLIENT_COUNT_SIZE];
    JTREE_EACH (slot, json_object_get(root, "slots")) {
        entries += jtree_get_u64(slot, "log_count", 0);
        bytes += jtree_get_u64(slot, "log_bytes", 0);
        deletes += jtree_get_u64(slot, "delete_log_count", 0);
        channels += jtree_get_u64(slot, "channel_count", 0);
    }

    buf_printf(out, "logs      %s in %s; %s; %s\n", client_plural(entries, "entry").text, client_size_text(bytes, size),
               client_plural(deletes, "delete record").text, client_plural(channels, "channel").text);
}

/* Appends the line "replicas": how many are up in the slot that has the fewest, and how many a slot should have. */
static void append_replicas_line(const json_t *cluster, struct buf *out)
{
    const json_t *copies = json_object_get(cluster, "copies");
    uint64_t up = jtree_get_u64(copies, "up_count", 0), wanted = jtree_get_u64(copies, "wanted_count", 0);
    buf_printf(out, "replicas  %" PRIu64 " of %" PRIu64 " up in %s\n", up, wanted,
               up < wanted ? "the weakest slot" : "every slot");
}

static void append_backup_age(const json_t *backup, struct buf *out)
{
    char time[CLOCK_TEXT_SIZE];
    clock_format(jtree_get_u64(backup, "ended_at", 0), time);
    ctl_append_duration(jtree_get_u64(backup, "age_ms", 0), out);
    buf_printf(out, " ago, at %s\n", time);
}

/* Appends the lines "backup": the ages of the last backup of any kind, and of the last full one. */
static void append_backup(const json_t *cluster, struct buf *out)
{
    const json_t *last = json_object_get(cluster, "last_backup"),
                 *last_full = json_object_get(cluster, "last_full_backup");
    if (!json_is_object(last)) {
        buf_append_string(out, "backup    never: run 'lethectl backup'\n");
        return;
    }

    buf_append_string(out, "backup    ");
    append_backup_age(last, out);

    buf_append_string(out, "          last full backup ");
    if (json_is_object(last_full))
        append_backup_age(last_full, out);
    else
        buf_append_string(out, "never: run 'lethectl backup' without --base\n");
}

/* Appends a line "erasures" for each copy outside the cluster that keeps certificates back for more than a moment. */
static void append_certificate_waits(const json_t *cluster, struct buf *out)
{
    uint64_t idle_ms = jtree_get_u64(json_object_get(cluster, "backup_schedule"), "idle_ms", 0);
    if (idle_ms > SCHEDULE_DEAD_MS) {
        buf_append_string(out, "erasures  get no certificate: the schedule has saved no backup for ");
        ctl_append_duration(idle_ms, out);
        buf_append_string(out, "\n          run or repair 'backup save', or else run 'lethectl backup end-schedule'\n");
    }
    if (jtree_get_bool(cluster, "old_data_remains", false))
        buf_append_string(
            out,
            "erasures  get no certificate: the old data of a restore remains\n"
            "          run 'restore --erase-old', or erase it by hand and run 'lethectl old-data confirm-erased'\n");
}

/* Counts the nodes whose version has features that the cluster does not use yet. */
static size_t count_nodes_awaiting_finalize(const struct overview *overview)
{
    uint64_t enabled_level = jtree_get_u64(overview->cluster, "feature_level", 0);
    if (enabled_level == 0) /* the cluster has not stored a level yet */
        return 0;

    size_t count = 0;
    JTREE_EACH (node, overview->nodes)
        count += jtree_get_u64(node, "feature_level", 0) > enabled_level;
    return count;
}

/* Appends the line "upgrade" if nodes run a new version whose features `upgrade finalize` has not enabled yet. */
static void append_upgrade(const struct overview *overview, struct buf *out)
{
    size_t upgraded = count_nodes_awaiting_finalize(overview), nodes = json_array_size(overview->nodes);
    if (upgraded == 0)
        return;

    if (upgraded < nodes)
        buf_printf(out, "upgrade   not finalized: the new version runs on %zu of %zu nodes\n", upgraded, nodes);
    else
        buf_append_string(out,
                          "upgrade   not finalized: to enable the new features, run 'lethectl upgrade finalize'\n");
}

/* Appends what an empty list in `reply` means. That is "none" only if the list is complete. */
static void append_none(const json_t *reply, struct buf *out)
{
    const char *unknown = jtree_get_text(reply, "unknown", NULL);
    if (unknown != NULL) {
        buf_append_string(out, "unknown: ");
        client_append_printable(bytes_of_string(unknown), out);
    } else {
        bool lacks_nodes = json_array_size(json_object_get(reply, "unreachable")) > 0;
        buf_append_string(out, lacks_nodes ? "none on the nodes that answer" : "none");
    }
}

/* Appends the section "alarms" or "jobs", as `name` says: a line for each item, or "none". `reply` is the server's
 * reply, which has the items in an array called `name`, and `status` is its HTTP status. If `state` is not NULL, only
 * items in this state are shown. */
static void append_alarms_or_jobs(const char *name, int status, const json_t *reply, const char *state, struct buf *out)
{
    const json_t *list = json_object_get(reply, name);
    bool is_section_empty = true;
    buf_printf(out, "%-9s ", name);
    if (status != 200) {
        buf_printf(out, "unknown: status %d\n", status);
        return;
    }

    size_t jobs_count = 0;
    if (state != NULL && json_array_size(list) > JOB_LINES) {
        buf_printf(out, "only the first %d are shown; see 'lethectl job list --state running'", JOB_LINES);
        is_section_empty = false;
    }

    JTREE_EACH (item, list) {
        if (state != NULL && (strcmp(jtree_get_text(item, "state", ""), state) != 0 || ++jobs_count > JOB_LINES))
            continue;

        buf_append_string(out, is_section_empty ? "" : "\n          ");
        ctl_append_code_with_spaces(jtree_get_text(item, "kind", ""), out);
        buf_printf(out, " %s", jtree_get_text(item, "id", ""));

        /* Show the node that the item concerns. It is in "node", or in "member" for a job that adds, drains or removes
         * a node. */
        uint64_t node = jtree_get_u64(item, "node", jtree_get_u64(item, "member", 0));
        if (node != 0) /* a job of the whole cluster has no node */
            buf_printf(out, ", node %" PRIu64, node);
        if (ctl_job_percent(item) > 0) /* the progress; an alarm has none */
            buf_printf(out, ", %d %%", ctl_job_percent(item));

        const char *detail = jtree_get_text(item, "detail", "");
        buf_append_string(out, detail[0] != '\0' ? ": " : "");
        ctl_append_with_plain_reasons(detail, out);
        is_section_empty = false;
    }

    if (is_section_empty)
        append_none(reply, out);
    buf_append_string(out, "\n");
}

/* Appends the lines "overdue": one for each piece of background work that is late on a node. The server lists these in
 * its reply to /v1/alarms. */
static void append_overdue(const struct overview *overview, struct buf *out)
{
    const json_t *list = json_object_get(overview->alarms, "overdue");
    const char *label = "overdue   ";
    if (overview->alarms_status != 200) {
        buf_printf(out, "%sunknown: status %d\n", label, overview->alarms_status);
    } else if (json_array_size(list) == 0) {
        buf_append_string(out, label);
        append_none(overview->alarms, out);
        buf_append_string(out, "\n");
    }

    JTREE_EACH (item, list) {
        uint64_t slot = jtree_get_u64(item, "slot", /* if the work has no slot */ UINT64_MAX);
        buf_printf(out, "%s%s, node %" PRIu64, label, jtree_get_text(item, "work", ""), jtree_get_u64(item, "node", 0));
        if (slot != UINT64_MAX)
            buf_printf(out, ", slot %" PRIu64, slot);
        buf_append_string(out, ": ");
        ctl_append_duration(jtree_get_u64(item, "overdue_ms", 0), out);

        /* "blocked_by" has codes for what delays the work. Show the first one in plain words, and also as the code,
         * which the user can look up in docs/reference/alerts.md. */
        const char *reason = json_string_value(json_array_get(json_object_get(item, "blocked_by"), 0));
        if (reason == NULL)
            reason = "";
        buf_printf(out, " late; %s (blocked by %s)\n", ctl_plain_reason(reason), reason);
        label = "          "; /* further lines are only indented */
    }
}

/* Adds a cell with the total lag of a node's replicas. Only leaders know the lag, so it is unknown if any slot has
 * no leader that answered. */
static void add_lag_cell(struct client_table *table, const struct replica_totals *totals, uint64_t node)
{
    bool is_known = totals->leaderless_slots + totals->unseen_slots == 0;
    uint64_t lag = 0;
    for (size_t i = 0; i < totals->lagging_count; i++) {
        if (totals->lagging[i].node == node) {
            lag += totals->lagging[i].lag;
            is_known = is_known && totals->lagging[i].is_lag_known;
        }
    }
    ctl_add_if_known(table, is_known, lag);
}

/* Appends the table of nodes, and then a line with the problem of each node that is not ready. */
static void append_nodes(const struct overview *overview, struct buf *out)
{
    static const char *const headings[] = {">NODE",    "NAME", "READY",   "STATE", ">SLOTS",
                                           ">LEADERS", ">LAG", "VERSION", "HTTP",  ">CONTACT"};
    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));

    JTREE_EACH (node, overview->nodes) {
        uint64_t id = jtree_get_u64(node, "id", 0);
        const char *problem = ctl_node_problem(overview->cluster, node);
        struct buf contact = BUF_INIT;
        uint64_t since_contact_ms = jtree_get_u64(node, "last_contact_ms", /* if null */ UINT64_MAX);
        if (since_contact_ms == UINT64_MAX)
            buf_append_string(&contact, "never");
        else
            ctl_append_duration(since_contact_ms, &contact);

        ctl_add_number(table, id);
        ctl_add_text(table, node, "name");
        client_table_addf(table, "%s", problem == NULL ? "yes" : "NO");
        ctl_add_text(table, node, "state");
        ctl_add_u64(table, node, "slot_count");
        ctl_add_u64(table, node, "leader_count");
        add_lag_cell(table, &overview->totals, id);
        ctl_add_text(table, node, "version");
        ctl_add_text(table, node, "http_address");
        client_table_add(table, buf_bytes(&contact));
        buf_done(&contact);
    }
    client_table_print(table, out);
    client_table_free(table);

    JTREE_EACH (node, overview->nodes) {
        uint64_t id = jtree_get_u64(node, "id", 0);
        const char *problem = ctl_node_problem(overview->cluster, node);
        if (problem != NULL) {
            buf_printf(out, "node %" PRIu64 ": ", id);
            client_append_printable(bytes_of_string(problem), out);
            buf_append_string(out, "\n");
        }
    }
}

/* Returns whether the replica lags only for a reason that the summary gives: its node is down, or its slot has no
 * leader that answers. */
static bool is_told_elsewhere(const struct overview *overview, const struct ctl_replica *replica)
{
    JTREE_EACH (item, json_object_get(overview->cluster, "unreachable"))
        if (jtree_get_u64(item, "node", 0) == replica->node)
            return true;
    return strcmp(replica->state, "leaderless") == 0 || strcmp(replica->state, "unseen") == 0;
}

/* Appends a table of the replicas that are not up to date, if there are any. They are already sorted, the worst first.
 * Without --wide, the table has only the first rows. TRANSFER is the progress of an install. */
static void append_lagging(const struct overview *overview, struct buf *out)
{
    static const char *const headings[] = {">SLOT", ">NODE", "ROLE", "STATE", ">LAG", "TRANSFER"};
    const struct replica_totals *totals = &overview->totals;
    size_t max_rows = overview->ctl->flags.is_wide ? SIZE_MAX : LAGGING_ROWS;
    size_t count = 0;

    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    for (size_t i = 0; i < totals->lagging_count; i++) {
        const struct ctl_replica *replica = &totals->lagging[i];
        if (is_told_elsewhere(overview, replica) || ++count > max_rows)
            continue;

        struct buf transfer = BUF_INIT;
        ctl_append_transfer(replica, &transfer);
        ctl_add_number(table, replica->slot);
        ctl_add_node(table, replica->node);
        client_table_addf(table, "%s", replica->role);
        client_table_addf(table, "%s", ctl_plain_replica_state(replica->state));
        ctl_add_if_known(table, replica->is_lag_known, replica->lag);
        client_table_add(table, buf_bytes(&transfer));
        buf_done(&transfer);
    }

    if (count > max_rows)
        buf_printf(out, "\nthe worst %zu of %zu replicas that lag; --wide shows all", max_rows, count);
    if (count > 0) {
        buf_append_string(out, "\n");
        client_table_print(table, out);
    }
    client_table_free(table);
}

/* Appends the text output of `status`: the summary, a line for each other fact, and the tables of nodes and of lagging replicas. */
static void append_overview(const struct overview *overview, struct buf *out)
{
    char time[CLOCK_TEXT_SIZE];
    clock_format(clock_wall_ms(), time);

    client_append_printable(bytes_of_string(summary_of(overview)), out);
    buf_printf(out, "\n\ncluster   %s, version %s, at %s\n", jtree_get_text(overview->cluster, "cluster_name", "-"),
               jtree_get_text(overview->cluster, "version", "-"), time);
    buf_printf(out, "slots     %" PRIu64 "\n", jtree_get_u64(overview->cluster, "slot_count", 0));
    append_replicas_line(overview->cluster, out);
    append_backup(overview->cluster, out);
    append_certificate_waits(overview->cluster, out);
    append_log_sums(overview->slots, out);
    append_alarms_or_jobs("alarms", overview->alarms_status, overview->alarms, /* state */ NULL, out);
    append_alarms_or_jobs("jobs", overview->jobs_status, overview->jobs, "running", out);
    append_overdue(overview, out);
    append_upgrade(overview, out);

    buf_append_string(out, "\n");
    append_nodes(overview, out);
    append_lagging(overview, out);
}

/* ---- as JSON ------------------------------------------------------------------------------------ */

/* Returns a new reference to a member of a reply, or JSON null if there was no reply (root is NULL). If the reply
 * lacks the member, returns NULL, so that JTREE_OBJECT leaves it out. */
static json_t *member_or_null(const json_t *root, const char *name)
{
    return root != NULL ? json_incref(json_object_get(root, name)) : json_null();
}

/* Returns the output of `status -o json`, which the caller frees. */
static json_t *overview_json(const struct overview *overview)
{
    const struct replica_totals *totals = &overview->totals;

    /* The replicas of a leaderless or unseen slot are unknown. totals->replicas includes one placeholder for each such
     * slot. The output does not count these, and gives no maximum lag if there are any. */
    size_t placeholders = totals->leaderless_slots + totals->unseen_slots;
    json_t *nodes = json_array(), *lagging = json_array();

    /* "known_as" passes on the server's whole description of the node. */
    JTREE_EACH (node, overview->nodes) {
        uint64_t id = jtree_get_u64(node, "id", 0);
        const char *problem = ctl_node_problem(overview->cluster, node);
        json_array_append_new(nodes, JTREE_OBJECT({"id", jtree_u64(id)}, {"ready", json_boolean(problem == NULL)},
                                                  {"problem", jtree_text(problem != NULL ? problem : "")},
                                                  {"known_as", json_incref(node)}));
    }

    for (size_t i = 0; i < totals->lagging_count; i++)
        json_array_append_new(lagging, ctl_replica_json(&totals->lagging[i]));

    json_t *slots = JTREE_OBJECT({"total", jtree_u64(jtree_get_u64(overview->cluster, "slot_count", 0))},
                                 {"with_leader", jtree_u64(jtree_get_u64(overview->cluster, "led_slot_count", 0))});
    json_t *replicas = JTREE_OBJECT({"total", jtree_u64(totals->replicas - placeholders)},
                                    {"up_to_date", jtree_u64(totals->up_to_date)},
                                    {"max_lag", jtree_u64_if_known(placeholders == 0, totals->max_lag)});

    return JTREE_OBJECT({"serving", json_boolean(jtree_get_bool(overview->health, "serving", false))},
                        {"healthy", json_boolean(is_healthy(overview))}, {"summary", jtree_text(summary_of(overview))},
                        {"cluster_name", jtree_text(jtree_get_text(overview->cluster, "cluster_name", ""))},
                        {"slots", slots}, {"replicas", replicas}, {"nodes", nodes}, {"lagging", lagging},
                        {"copies", member_or_null(overview->cluster, "copies")},
                        {"last_backup", member_or_null(overview->cluster, "last_backup")},
                        {"last_full_backup", member_or_null(overview->cluster, "last_full_backup")},
                        {"backup_schedule", member_or_null(overview->cluster, "backup_schedule")},
                        {"old_data_remains", member_or_null(overview->cluster, "old_data_remains")},
                        {"alarms", member_or_null(overview->alarms, "alarms")},
                        {"upgrade_finalized", json_boolean(count_nodes_awaiting_finalize(overview) == 0)},
                        {"overdue", member_or_null(overview->alarms, "overdue")},
                        {"jobs", member_or_null(overview->jobs, "jobs")});
}

/* Collects the state once, and appends it as text or JSON. Returns CTL_REFUSED if the cluster is not healthy. */
static int fetch_and_append_status(struct ctl *ctl, struct buf *out)
{
    struct overview overview;
    int code = overview_fetch(ctl, &overview);
    if (code == CTL_OK && ctl->is_json) {
        json_t *json = overview_json(&overview);
        ctl_append_tree(ctl, json, /* list */ NULL, out);
        json_decref(json);
    } else if (code == CTL_OK) {
        append_overview(&overview, out);
    }

    if (code == CTL_OK && !is_healthy(&overview))
        code = CTL_REFUSED;
    overview_done(&overview);
    return code;
}

/* Shows the state once, or repeatedly with --watch or --count. Returns the exit code of the last refresh. */
int ctl_run_status(struct ctl *ctl)
{
    int code = CTL_OK;
    bool is_text_on_terminal = isatty(STDOUT_FILENO) == 1 && !ctl->is_json;
    uint64_t default_count = ctl->flags.has_watch ? UINT64_MAX : 1;
    uint64_t refreshes_left = ctl->flags.has_count ? ctl->flags.count : default_count;

    for (bool is_first = true; refreshes_left > 0; is_first = false) {
        uint64_t begun_ms = clock_mono_ms();
        struct buf out = BUF_INIT;
        if (is_text_on_terminal && ctl->flags.has_watch)
            fputs(CLEAR_SCREEN, stdout); /* ctl_write flushes stdout below, and reports a failure */
        else if (!is_first && !ctl->is_json)
            buf_append_string(&out, "\n");

        code = fetch_and_append_status(ctl, &out);
        int write_code = ctl_write_and_free(&out);
        if (write_code != CTL_OK)
            return write_code;

        refreshes_left--;
        uint64_t took_ms = clock_mono_ms() - begun_ms;
        if (refreshes_left > 0 && took_ms < ctl->flags.watch_ms)
            ctl_sleep_ms(ctl->flags.watch_ms - took_ms);
    }
    return code;
}
