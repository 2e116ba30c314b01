/* SPDX-License-Identifier: Apache-2.0 */
/* The routes for probes and tools: /livez, /readyz with its list of checks, /version and /openapi.json.
 *
 * /readyz?maintenance=1 also asks whether this node is safe to stop: it must be able to start again, which the main
 * thread finds out (the restart check), and no slot may need it for its majority. */
#include <stdio.h>

#include "certificate/certificate.h"
#include "http/cluster/handlers.h"
#include "text/jtree.h"
#include "http/request/access.h"
#include "http/request/reply.h"
#include "node/report.h"
#include "sys/clock.h"
#include "openapi_json.h" /* made from api/openapi.yaml */

/* GET /livez: always succeeds, and so shows only that the process answers requests. */
void livez_run(struct request *req)
{
    if (req->accepts == MEDIA_JSON)
        buf_append_string(&req->out, "{\"status\":\"ok\"}");
    else
        buf_append_string(&req->out, "ok\n");
    reply_send(req, 200, req->accepts);
}

/* ---- readyz --------------------------------------------------------------------------------------- */
static const char *const check_names[NODE_READY_CHECKS] = {"store",    "cluster",  "leaders",
                                                           "replicas", "degraded", "stopping"};

struct ready_check {
    bool is_excluded;
    struct node_ready_result result;
};

/* Returns the number of the check with this name, or NODE_READY_CHECKS if there is none. */
static size_t find_check(struct bytes name)
{
    size_t i = 0;
    while (i < NODE_READY_CHECKS && !bytes_is_equal(name, bytes_of_string(check_names[i])))
        i++;
    return i;
}

/* Parses the query parameter `exclude`, a comma-separated list of names, and marks these checks as excluded. */
static enum err parse_excluded(struct request *req, struct ready_check *checks, struct why *why)
{
    struct bytes text;
    if (!query_find(&req->query, "exclude", &text))
        return OK;

    for (size_t start = 0; start <= text.len;) {
        size_t end = start;
        while (end < text.len && text.data[end] != ',')
            end++;

        size_t i = find_check(bytes_of(text.data + start, end - start));
        if (i == NODE_READY_CHECKS)
            return why_set(why, ERR_BAD_PARAMETER,
                           "'exclude' must be a list of 'store', 'cluster', 'leaders', 'replicas', 'degraded' "
                           "and 'stopping'");

        checks[i].is_excluded = true;
        start = end + 1;
    }
    return OK;
}

/* Sets the result of each check. If the HTTP server has begun to stop, it first sets cluster->draining, so that the
 * check "stopping" fails even though the node itself still runs. */
static void fill_checks(struct request *req, struct node_cluster *cluster, struct ready_check *checks)
{
    struct node_ready_result results[NODE_READY_CHECKS];
    cluster->draining |= http_is_stopping(req->http);
    node_check_ready(cluster, results);
    for (size_t i = 0; i < NODE_READY_CHECKS; i++)
        checks[i].result = results[i];
}

/* Warnings are problems that do not keep the node from serving requests. */
static json_t *warnings_json(const struct node_cluster *cluster)
{
    char texts[4][NODE_NOTICE_MAX_BYTES] = {"", "", "", ""}; /* one for each warning; "": it does not apply */

    if (cluster->slots_read_only > 0)
        snprintf(texts[0], sizeof(texts[0]),
                 "writes are refused in %u of %u slots because of damaged data, the first is slot %u: see "
                 "/v1/alarms",
                 cluster->slots_read_only, cluster->slots_total, cluster->first_read_only);
    if (cluster->slots_full > 0)
        snprintf(texts[1], sizeof(texts[1]),
                 "appends are refused in %u of %u slots because the disk is nearly full: see /v1/alarms",
                 cluster->slots_full, cluster->slots_total);
    if (cluster->slots_under_replicated > 0)
        snprintf(texts[2], sizeof(texts[2]), "a replica is missing, down or behind in %u of %u slots",
                 cluster->slots_under_replicated, cluster->slots_total);
    if (cluster->slots_uncopyable > 0)
        snprintf(texts[3], sizeof(texts[3]),
                 "%u of %u slots cannot be copied to other nodes, because rows of their only copy "
                 "are damaged; the first is slot %u: see /v1/alarms",
                 cluster->slots_uncopyable, cluster->slots_total, cluster->first_uncopyable);

    json_t *warnings = json_array();
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        if (texts[i][0] != '\0')
            json_array_append_new(warnings, jtree_text(texts[i]));
    return warnings;
}

/* Returns the first check that has failed and is not excluded, or NULL if the node is ready. */
static const struct ready_check *first_failed(const struct ready_check *checks)
{
    for (size_t i = 0; i < NODE_READY_CHECKS; i++)
        if (checks[i].result.err != OK && !checks[i].is_excluded)
            return &checks[i];
    return NULL;
}

static json_t *checks_json(const struct ready_check *checks)
{
    json_t *list = json_array();
    for (size_t i = 0; i < NODE_READY_CHECKS; i++) {
        bool is_ok = checks[i].result.err == OK;
        json_array_append_new(list, JTREE_OBJECT({"name", jtree_text(check_names[i])}, {"ok", json_boolean(is_ok)},
                                                 {"excluded", json_boolean(checks[i].is_excluded)},
                                                 {"detail", is_ok ? NULL : jtree_text(checks[i].result.text)}));
    }
    return list;
}

static const char *describe_check(const struct ready_check *check)
{
    if (check->is_excluded)
        return "excluded: ok";
    return check->result.err == OK ? "ok" : check->result.text;
}

/* Appends one line for each check, such as "[+]store ok". A check that has failed has "-" and its reason. */
static void write_checks_text(struct buf *out, const struct ready_check *checks)
{
    for (size_t i = 0; i < NODE_READY_CHECKS; i++)
        buf_printf(out, "[%s]%s %s\n", checks[i].result.err == OK ? "+" : "-", check_names[i],
                   describe_check(&checks[i]));
}

/* Replies that the node is ready, with its warnings. JSON always has the checks; text has them only if is_verbose. */
static void reply_ready(struct request *req, const struct node_cluster *cluster, const struct ready_check *checks,
                        bool is_verbose)
{
    json_t *warnings = warnings_json(cluster);
    if (req->accepts == MEDIA_JSON) {
        reply_json_take(
            req, 200,
            JTREE_OBJECT({"status", jtree_text("ready")}, {"checks", checks_json(checks)}, {"warnings", warnings}));
        return;
    }

    if (is_verbose)
        write_checks_text(&req->out, checks);
    buf_append_string(&req->out, is_verbose ? "readyz check passed\n" : "ok\n");

    /* Without `verbose`, the warnings are shown only if data is damaged or a disk is nearly full. */
    bool is_serious = cluster->slots_read_only > 0 || cluster->slots_full > 0 || cluster->slots_uncopyable > 0;
    if (is_verbose || is_serious)
        JTREE_EACH (warning, warnings)
            buf_printf(&req->out, "warning: %s\n", json_string_value(warning));

    json_decref(warnings);
    reply_send(req, 200, req->accepts);
}

/* Replies with the error of the check that has failed, and with the results of all checks. */
static void reply_unready(struct request *req, const struct ready_check *failed, const struct ready_check *checks)
{
    struct why why;
    why_set(&why, failed->result.err, "%s", failed->result.text);
    reply_problem_begin(req, failed->result.err, &why);
    buf_append_string(&req->out, ",\"checks\":");
    jtree_append_take(&req->out, checks_json(checks));
    reply_problem_end(req);
}

static void readyz_when_safe(struct request *req);

/* ---- readyz?maintenance=1 ------------------------------------------------------------------------- */
enum { RESTART_POLL_MS = 50, RESTART_WAIT_MS = 10000 };

struct restart_wait {
    uint64_t number; /* this request's number in struct restart_check */
    uint64_t end_ms; /* when the request gives up */
};

/* Replies that this node could not start again. The route needs no token, but the reason names files and can quote
 * them. So only an admin gets the reason. */
static void reply_cannot_restart(struct request *req, const struct why *reason)
{
    bool is_admin =
        req->http->access->has_tokens ? (access_token_roles(req) & ROLE_ADMIN) != 0 : access_is_open_to(req);
    struct why why;
    why_set(&why, ERR_CONFLICT, "this node could not start again: %s", is_admin ? reason->text : "see its log");
    reply_problem(req, ERR_CONFLICT, &why);
}

/* Waits for the restart check that begin_stop_check has asked the main thread for. If this node could start again, the
 * request goes on to find out whether a slot needs the node. Otherwise it gets an error. */
static void await_restart_check(struct request *req)
{
    const struct restart_wait *wait = req->state;
    struct restart_check *check = &req->http->restart_check;
    /* Until the main thread has served this request's number, check->result is that of an older check. */
    mutex_lock(&check->lock);
    bool has_ended = check->ended >= wait->number;
    struct why why = check->result;
    mutex_unlock(&check->lock);

    uint64_t now_ms = clock_mono_ms();
    if (has_ended && why.err == OK) {
        /* Ask whether each slot keeps its majority without this node. This comes last, because that can change at any
         * moment. */
        slots_check_stop(req, readyz_when_safe);
    } else if (has_ended) {
        reply_cannot_restart(req, &why);
    } else if (now_ms < wait->end_ms && !http_is_stopping(req->http)) {
        request_wait_until(req, now_ms + RESTART_POLL_MS, await_restart_check);
    } else {
        why_set(&why, ERR_BUSY, "it is not known whether this node could start again");
        reply_problem(req, ERR_BUSY, &why);
    }
}

static void begin_stop_check(struct request *req)
{
    struct restart_wait *wait = req->state = arena_alloc(&req->arena, sizeof(*wait));
    wait->end_ms = clock_mono_ms() + RESTART_WAIT_MS;

    /* Take a number for a restart check. The main thread sees that `asked` has grown, and runs the check. */
    struct restart_check *check = &req->http->restart_check;
    mutex_lock(&check->lock);
    wait->number = ++check->asked;
    mutex_unlock(&check->lock);
    await_restart_check(req);
}

/* ---- the reply of readyz -------------------------------------------------------------------------- */

/* Answers GET /readyz: the node is ready if all checks pass that the client has not excluded.
 *
 * With ?maintenance=1, the first call only starts begin_stop_check. If the node is safe to stop, this function is
 * called again with has_passed_stop_check true, and replies. */
static void readyz_answer(struct request *req, bool has_passed_stop_check)
{
    struct why why = {.err = OK};
    struct ready_check checks[NODE_READY_CHECKS] = {{.is_excluded = false}};
    bool is_verbose = false, is_for_maintenance = false;
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));

    enum err err = query_bool(&req->query, "verbose", &is_verbose, &why);
    if (err == OK)
        err = query_bool(&req->query, "maintenance", &is_for_maintenance, &why);
    if (err == OK)
        err = parse_excluded(req, checks, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    node_get_cluster(http_node(req->http), cluster);
    fill_checks(req, cluster, checks);
    /* That this node is behind the leaders or degraded is no reason to keep it running. */
    checks[NODE_READY_REPLICAS].is_excluded |= is_for_maintenance;
    checks[NODE_READY_DEGRADED].is_excluded |= is_for_maintenance;

    const struct ready_check *failed = first_failed(checks);
    if (failed != NULL)
        reply_unready(req, failed, checks);
    else if (is_for_maintenance && !has_passed_stop_check)
        begin_stop_check(req);
    else
        reply_ready(req, cluster, checks, is_verbose);
}

/* Runs when the node was found safe to stop. Evaluates the checks again, and replies. */
static void readyz_when_safe(struct request *req)
{
    readyz_answer(req, /* has_passed_stop_check */ true);
}

void readyz_run(struct request *req)
{
    readyz_answer(req, /* has_passed_stop_check */ false);
}

/* ---- version and openapi.json ---------------------------------------------------------------- */

/* GET /version. certificate_key is the public key that verifies this node's part of a certificate of erasure. */
void version_run(struct request *req)
{
    uint8_t key[CERTIFICATE_KEY_BYTES];
    char key_text[CERTIFICATE_KEY_TEXT_SIZE];
    struct node *node = http_node(req->http);
    certificate_key_public(node_key(node), key);
    certificate_key_format(key, key_text);

    reply_json_take(req, 200,
                    JTREE_OBJECT({"name", jtree_text("lethe")}, {"version", jtree_text(LETHE_VERSION)},
                                 {"api", jtree_text("v1")}, {"feature_level", jtree_u64(node_feature_level(node))},
                                 {"node", jtree_u64(node_self(node))}, {"certificate_key", jtree_text(key_text)}));
}

void openapi_run(struct request *req)
{
    reply_static(req, MEDIA_JSON, bytes_of(openapi_json, sizeof(openapi_json)));
}
