/* SPDX-License-Identifier: Apache-2.0 */
/* The command `health`: checks that servers are alive or ready, or waits until the cluster is healthy.
 *
 * A server is one of the addresses that lethectl was given. It is alive if it answers, and ready if it can serve
 * requests. Whether the cluster is healthy is decided by the server. */
#include "ctl/common/show.h"
#include "sys/clock.h"

enum { POLL_MS = 200, ASK_TIMEOUT_MS = 5000 };

/* Asks the server with the index `server` whether it is alive, or with asks_ready, whether it is ready. Appends "ok" or
 * the problem, preceded by the server's URL if shows_url is set. `reply` is only a buffer, which the caller can reuse.
 * Returns the exit code. */
static int ask_health(struct ctl *ctl, size_t server, bool asks_ready, bool shows_url, struct client_reply *reply,
                      struct buf *out)
{
    struct why why = {0};
    const struct client_request request = {.method = CLIENT_GET,
                                           .path = asks_ready ? "/readyz" : "/livez",
                                           .accept = "text/plain",
                                           .may_repeat = true,
                                           .only_one_server = true,
                                           .server = server};
    enum err err = client_call(ctl->client, &request, reply, &why);
    int code = err == OK ? ctl_code_of_status(reply->status) : ctl_code_of_error(err);

    if (err == OK && shows_url)
        buf_printf(out, "%s: ", client_server(ctl->client, server));
    if (err != OK)
        buf_append_string(out, why.text); /* the text already names the server */
    else if (code == CTL_OK)
        buf_append_string(out, "ok");
    else
        client_print_problem(reply->status, buf_bytes(&reply->body), out);
    return code;
}

/* Asks each server once whether it is alive (with --ready: whether it is ready), and prints the answers. The first
 * failure decides the exit code. */
static int ask_all(struct ctl *ctl)
{
    struct client_reply reply;
    struct buf text_output = BUF_INIT, answer = BUF_INIT;
    json_t *servers = json_array(), *json_output = JTREE_OBJECT({"servers", servers});
    int code = CTL_OK;
    client_reply_init(&reply);

    for (size_t i = 0; i < client_servers_count(ctl->client); i++) {
        buf_clear(&answer);
        int server_code = ask_health(ctl, i, ctl->flags.is_ready, /* shows_url */ !ctl->is_json, &reply, &answer);
        code = code == CTL_OK ? server_code : code;

        /* Both forms of the output are built, and one is printed below. A value of NULL omits its JSON member. */
        json_array_append_new(servers,
                              JTREE_OBJECT({"server", jtree_text(client_server(ctl->client, i))},
                                           {"ok", json_boolean(server_code == CTL_OK)},
                                           {"detail", server_code == CTL_OK ? NULL : jtree_bytes(buf_bytes(&answer))}));
        buf_printf(&text_output, "%s\n", buf_string(&answer));
    }

    int write_code =
        ctl->is_json ? ctl_write_tree(ctl, json_output, /* list */ "servers") : ctl_write(buf_bytes(&text_output));
    json_decref(json_output);
    client_reply_done(&reply);
    buf_done(&text_output);
    buf_done(&answer);
    return code == CTL_OK ? write_code : code;
}

/* Returns whether every given server is ready. Writes the answer of the last one that was asked to *why. */
static bool are_servers_ready(struct ctl *ctl, struct buf *why)
{
    struct client_reply reply;
    bool is_ready = true;
    client_reply_init(&reply);
    for (size_t i = 0; is_ready && i < client_servers_count(ctl->client); i++) {
        buf_clear(why);
        is_ready = ask_health(ctl, i, /* asks_ready */ true, /* shows_url */ true, &reply, why) == CTL_OK;
    }
    client_reply_done(&reply);
    return is_ready;
}

/* Asks for the state of the cluster. Returns the reply, which the caller frees, or NULL. Writes a text to *problem, for
 * the case that the reply lacks that state. */
static json_t *get_cluster(struct ctl *ctl, struct buf *problem)
{
    const struct client_request request = {.method = CLIENT_GET, .path = CTL_CLUSTER_REPORTS_PATH, .may_repeat = true};
    struct client_reply reply;
    struct why why = {0};
    json_t *cluster = NULL;
    client_reply_init(&reply);

    if (client_call(ctl->client, &request, &reply, &why) != OK)
        buf_append_string(problem, why.text);
    else if (jtree_parse(buf_bytes(&reply.body), &cluster, NULL) != OK)
        buf_printf(problem, "status %d", reply.status);
    else /* without the id of the request, which would make each poll print a line */
        buf_printf(problem, "status %d: %s", reply.status, jtree_get_text(cluster, "detail", "no reason is given"));

    client_reply_done(&reply);
    return cluster;
}

/* Returns whether all given servers are ready, and the cluster is healthy. Writes the cluster's summary, or the problem
 * of a server, to *summary. */
static bool check_health(struct ctl *ctl, struct buf *summary)
{
    struct buf problem = BUF_INIT;
    json_t *cluster = get_cluster(ctl, &problem);
    const json_t *health = json_object_get(cluster, "health");
    bool is_healthy = jtree_get_bool(health, "healthy", false);

    /* A server may be in no cluster, or in another one, so each is asked too. Its problem is also the better text if
     * none has told the state of the cluster. */
    bool has_unready_server = (is_healthy || health == NULL) && !are_servers_ready(ctl, summary);
    if (!has_unready_server) {
        buf_clear(summary);
        if (health == NULL)
            buf_printf(summary, "the state of the cluster is unknown: %s.", buf_string(&problem));
        else
            client_append_printable(bytes_of_string(jtree_get_text(health, "summary", "")), summary);
    }

    json_decref(cluster);
    buf_done(&problem);
    return is_healthy && !has_unready_server;
}

/* Polls until the cluster is healthy, or the time given with --wait is over, and prints the result. Meanwhile a
 * progress line shows what is still wrong. */
static int wait_until_healthy(struct ctl *ctl)
{
    struct client_line progress;
    struct buf summary = BUF_INIT;
    uint64_t deadline_ms = clock_mono_ms() + ctl->flags.wait_ms;
    client_line_start(&progress, ctl->flags.is_quiet);

    bool is_healthy = check_health(ctl, &summary);
    while (!is_healthy && clock_mono_ms() + POLL_MS < deadline_ms) {
        /* The progress line is updated at once only if its `state` changes. Every new summary should appear at once, so
         * it is passed as the state too. */
        client_line_set(&progress, /* state */ buf_string(&summary), /* text */ buf_string(&summary));
        ctl_sleep_ms(POLL_MS);
        is_healthy = check_health(ctl, &summary);
    }
    client_line_end(&progress);

    const char *json = is_healthy ? "{\"healthy\":true}" : "{\"healthy\":false}";
    struct buf line = BUF_INIT;
    buf_printf(&line, "%s\n", buf_string(&summary));

    int code = CTL_OK;
    if (ctl->is_json)
        code = ctl_write_json(ctl, bytes_of_string(json), /* list */ NULL);
    else if (is_healthy)
        code = ctl_write(buf_bytes(&line));
    if (code == CTL_OK && !is_healthy)
        code = ctl_fail(CTL_NOT_YET, "timed out, not healthy: %s 'lethectl status' shows the details",
                        buf_string(&summary));

    buf_done(&line);
    buf_done(&summary);
    return code;
}

int ctl_run_health(struct ctl *ctl)
{
    if (!ctl->flags.has_wait)
        return ask_all(ctl);

    /* A server that hangs must not use up the time of --wait. So replace the HTTP client with one that has a short time
     * limit for each request. */
    client_free(ctl->client);
    struct client_access limited = ctl->access;
    if (limited.timeout_ms > ASK_TIMEOUT_MS)
        limited.timeout_ms = ASK_TIMEOUT_MS;
    ctl->client = client_access_connect(&limited);
    return wait_until_healthy(ctl);
}
