/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP client of the command line tools (client.h). Each client has one libcurl handle, which keeps the
 * connections to all servers open. */
#include "client/client.h"

#include "base/alloc.h"
#include "sys/clock.h"
#include "text/jtree.h"

#include <curl/curl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    CONNECT_TIMEOUT_MS = 3000,
    TIMEOUT_MS = 30000,
    PROBE_TIMEOUT_MS = 1000,
    HEALTH_KNOWN_MS = 5000,     /* how long a reply or a probe tells how a server is */
    SILENCE_MAX_S = 45,         /* a stream fails after this time without data; servers send an event every 15 s */
    GATEWAY_RETRIES = 2,        /* how often a request is repeated after a 502, if that is harmless */
    SHOWN_BODY_MAX_BYTES = 200, /* of an error reply that is not JSON */
    BODY_MAX_BYTES = 256 * 1024 * 1024
};

/* How a server is. Servers are tried in this order. */
enum health { HEALTH_WELL, HEALTH_DEGRADED, HEALTH_SILENT, HEALTH_COUNT };

struct known_health {
    enum health health;
    uint64_t until_ms; /* after this time, the server must be probed again */
};

struct client {
    CURL *curl;                        /* owned */
    char *servers[CLIENT_SERVERS_MAX]; /* owned */
    struct known_health known[CLIENT_SERVERS_MAX];
    bool may_be_stranger[CLIENT_SERVERS_MAX]; /* it is announced, and no node of the cluster has answered there yet */
    char *cluster_id;                         /* owned; NULL if no server is announced */
    size_t servers_count;
    size_t preferred_server; /* index of the server to try first; normally the one that answered last */
    uint32_t timeout_ms;
    char *token; /* owned; NULL: none */
    char error[CURL_ERROR_SIZE];
};

/* The state of sending one request to one server. */
struct server_attempt {
    const struct client_request *request; /* borrowed */
    struct client_reply *reply;           /* borrowed */
    CURL *curl;                           /* borrowed */
    unsigned sends_count;                 /* how many copies of the request may have reached the server */
    bool is_to_stranger;                  /* send the id of the cluster, and not the token */
    bool is_too_large;                    /* the body of the reply exceeds BODY_MAX_BYTES */
    bool is_degraded;                     /* the reply says that its node is degraded */
    bool has_streamed;                    /* a part of the reply was passed to on_data */
};

struct client *client_new(const struct client_options *options)
{
    assert(options->servers_count > 0 && options->servers_count <= CLIENT_SERVERS_MAX);

    struct client *client = alloc_zero(sizeof(*client));
    client->curl = curl_easy_init();
    assert(client->curl != NULL && "out of memory");
    for (size_t i = 0; i < options->servers_count; i++)
        client->servers[client->servers_count++] = alloc_string(options->servers[i]);
    for (size_t i = options->servers_count - options->announced_count; i < options->servers_count; i++)
        client->may_be_stranger[i] = true;
    client->cluster_id = options->announced_count > 0 ? alloc_string(options->cluster_id) : NULL;
    client->token = options->token != NULL ? alloc_string(options->token) : NULL;

    long connect_ms = options->connect_timeout_ms != 0 ? (long)options->connect_timeout_ms : CONNECT_TIMEOUT_MS;
    client->timeout_ms = options->timeout_ms != 0 ? options->timeout_ms : TIMEOUT_MS;

    curl_easy_setopt(client->curl, CURLOPT_CONNECTTIMEOUT_MS, connect_ms);
    curl_easy_setopt(client->curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(client->curl, CURLOPT_PATH_AS_IS, 1L); /* keep "." and ".." in a path: they can be names */
    curl_easy_setopt(client->curl, CURLOPT_TCP_NODELAY, 1L);
    curl_easy_setopt(client->curl, CURLOPT_PROTOCOLS_STR, "http,https");
    curl_easy_setopt(client->curl, CURLOPT_NOPROXY, "*"); /* ignore $http_proxy and similar variables */
    curl_easy_setopt(client->curl, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);

    if (options->ca_file != NULL) { /* trust only this file, not the system's CA certificates */
        curl_easy_setopt(client->curl, CURLOPT_CAINFO, options->ca_file);
        curl_easy_setopt(client->curl, CURLOPT_CAPATH, NULL);
    }
    curl_easy_setopt(client->curl, CURLOPT_SSL_VERIFYPEER, options->is_insecure ? 0L : 1L);
    curl_easy_setopt(client->curl, CURLOPT_SSL_VERIFYHOST, options->is_insecure ? 0L : 2L); /* 2: check the name */

    curl_easy_setopt(client->curl, CURLOPT_ERRORBUFFER, client->error);
    curl_easy_setopt(client->curl, CURLOPT_USERAGENT, "lethectl/" LETHE_VERSION);
    return client;
}

void client_free(struct client *client)
{
    if (client == NULL)
        return;

    curl_easy_cleanup(client->curl);
    for (size_t i = 0; i < client->servers_count; i++)
        free(client->servers[i]);
    free(client->cluster_id);
    free(client->token);
    free(client);
}

bool client_is_header_safe(const char *text)
{
    while (*text > ' ' && *text < 0x7f)
        text++;
    return *text == '\0';
}

void client_skip_server(struct client *client)
{
    client->preferred_server = (client->preferred_server + 1) % client->servers_count;
}

size_t client_servers_count(const struct client *client)
{
    return client->servers_count;
}

const char *client_server(const struct client *client, size_t index)
{
    assert(index < client->servers_count);
    return client->servers[index];
}

void client_reply_init(struct client_reply *reply)
{
    memset(reply, 0, sizeof(*reply));
}

void client_reply_done(struct client_reply *reply)
{
    buf_done(&reply->body);
    buf_done(&reply->next);
    buf_done(&reply->faults);
    client_reply_init(reply);
}

/* Clears the reply for the next attempt, but keeps reply->faults, the errors of the servers tried so far. */
static void reply_clear_except_faults(struct client_reply *reply)
{
    struct client_reply old = *reply;
    *reply = (struct client_reply){.body = old.body, .next = old.next, .faults = old.faults};
    buf_clear(&reply->body);
    buf_clear(&reply->next);
}

void client_print_problem(int status, struct bytes body, struct buf *out)
{
    json_t *problem = NULL;
    buf_printf(out, "%d", status);

    /* The server's errors are JSON objects. Any other body, such as a proxy's error page, is shown as it is. */
    if (jtree_parse(body, &problem, /* why */ NULL) == OK) {
        buf_printf(out, " %s: %s", jtree_get_text(problem, "code", "?"), jtree_get_text(problem, "detail", ""));
        const char *id = jtree_get_text(problem, "request_id", NULL);
        if (id != NULL)
            buf_printf(out, " (request %s)", id);
    } else if (body.len > 0) {
        buf_append_string(out, ": ");
        buf_append(out, body.data, MIN(body.len, SHOWN_BODY_MAX_BYTES));
    }
    json_decref(problem);
}

/* ---- libcurl's callbacks --------------------------------------------------------------------- */

/* Called by libcurl for each piece of the reply's body. Passes the piece to on_data, or appends it to reply->body.
 * Returning 0 makes libcurl end the transfer. */
static size_t on_body(char *data, size_t size, size_t count, void *arg)
{
    struct server_attempt *attempt = arg;
    const struct client_request *request = attempt->request;
    size_t len = size * count;

    /* Stream the body if the caller has asked for that, and the reply is a success. The body of an error is collected,
     * so that it can be shown. */
    if (request->on_data != NULL) {
        long status = 0;
        curl_easy_getinfo(attempt->curl, CURLINFO_RESPONSE_CODE, &status);
        if (status >= 200 && status < 300) {
            attempt->has_streamed = true;
            attempt->reply->status = (int)status;
            bool wants_more = request->on_data(bytes_of(data, len), request->arg);
            attempt->reply->is_stopped_by_caller = !wants_more;
            return wants_more ? len : 0;
        }
    }

    if (attempt->reply->body.len + len > BODY_MAX_BYTES) {
        attempt->is_too_large = true;
        return 0;
    }
    buf_append(&attempt->reply->body, data, len);
    return len;
}

/* Called by libcurl just before it sends the request. Counts that, because from now on the server may apply the
 * request. If a reused connection turns out to be dead, libcurl connects again by itself, and calls this a second
 * time. The server might then apply a write twice, so abort unless repeating is harmless. */
static int on_before_send(void *arg, char *remote_ip, char *local_ip, int remote_port, int local_port)
{
    struct server_attempt *attempt = arg;
    (void)remote_ip;
    (void)local_ip;
    (void)remote_port;
    (void)local_port;

    bool is_harmless = attempt->request->may_repeat || attempt->request->method == CLIENT_GET;
    if (attempt->sends_count > 0 && !is_harmless)
        return CURL_PREREQFUNC_ABORT;
    attempt->sends_count++;
    return CURL_PREREQFUNC_OK;
}

/* ---- one try --------------------------------------------------------------------------------- */

/* Adds a header line. With an empty value, it tells libcurl to leave out a header that it would send by itself. */
static void add_header(struct curl_slist **list, const char *name, const char *value)
{
    struct buf line = BUF_INIT;
    buf_printf(&line, "%s:%s%s", name, value[0] != '\0' ? " " : "", value);
    struct curl_slist *extended = curl_slist_append(*list, buf_string(&line));
    assert(extended != NULL && "out of memory");
    *list = extended;
    buf_done(&line);
}

/* Sets the method and the body of the request in the libcurl handle. */
static void set_method(CURL *curl, const struct client_request *request)
{
    static const char *const names[] = {"GET", "POST", "PUT", "DELETE"};

    /* The handle keeps the options of the previous request, so first reset it to a request without a body. */
    curl_easy_setopt(curl, CURLOPT_HTTPGET, 1L);
    if (request->method == CLIENT_POST || request->content_type != NULL) {
        const char *body = request->body.len > 0 ? (const char *)request->body.data : ""; /* NULL would read stdin */
        curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.len);
        curl_easy_setopt(curl, CURLOPT_POSTFIELDS, body);
    }

    curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, names[request->method]);
}

/* Finds the first header with this name in the reply that the handle has received last. */
static bool find_header(CURL *curl, const char *name, struct curl_header **ret_header)
{
    return curl_easy_header(curl, name, /* index */ 0, CURLH_HEADER, /* the last request */ -1, ret_header) ==
           CURLHE_OK;
}

/* Returns the header lines of a request. The caller frees them with curl_slist_free_all. */
static struct curl_slist *build_headers(const struct client *client, const struct server_attempt *attempt)
{
    const struct client_request *request = attempt->request;
    struct curl_slist *headers = NULL;

    add_header(&headers, "Accept", request->accept != NULL ? request->accept : "application/json");
    add_header(&headers, "Expect", ""); /* send a large body without waiting for "100 Continue" */
    if (request->last_event_id != NULL)
        add_header(&headers, "Last-Event-ID", request->last_event_id);
    if (request->begins_export)
        add_header(&headers, "Lethe-Export", "begin");
    if (request->content_type != NULL)
        add_header(&headers, "Content-Type", request->content_type);
    else if (request->method == CLIENT_POST) /* libcurl would otherwise declare the empty body an HTML form */
        add_header(&headers, "Content-Type", "application/json");
    if (attempt->is_to_stranger) {
        add_header(&headers, "Lethe-Cluster", client->cluster_id); /* a node of another cluster refuses it */
    } else if (client->token != NULL) {
        struct buf value = BUF_INIT;
        buf_printf(&value, "Bearer %s", client->token);
        add_header(&headers, "Authorization", buf_string(&value));
        buf_done(&value);
    }
    return headers;
}

/* Sends the request to one server, waits for the reply, and stores it in attempt->reply. Returns CURLE_OK for a
 * complete reply with any HTTP status. After a failure, client->error has the details, if there are any. */
static CURLcode send_request(struct client *client, const char *server, struct server_attempt *attempt)
{
    CURL *curl = client->curl;
    const struct client_request *request = attempt->request;
    struct curl_slist *headers = build_headers(client, attempt);
    struct buf url = BUF_INIT;
    buf_printf(&url, "%s%s", server, request->path);

    client->error[0] = '\0';
    curl_easy_setopt(curl, CURLOPT_URL, buf_string(&url));
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_body);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, attempt);
    curl_easy_setopt(curl, CURLOPT_PREREQFUNCTION, on_before_send);
    curl_easy_setopt(curl, CURLOPT_PREREQDATA, attempt);

    /* A request without a time limit fails only if less than one byte per second arrives for SILENCE_MAX_S. */
    uint32_t timeout_ms = request->timeout_ms != 0 ? request->timeout_ms : client->timeout_ms;
    curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, timeout_ms == CLIENT_NO_LIMIT ? 0L : (long)timeout_ms);
    curl_easy_setopt(curl, CURLOPT_LOW_SPEED_LIMIT, timeout_ms == CLIENT_NO_LIMIT ? 1L : 0L);
    curl_easy_setopt(curl, CURLOPT_LOW_SPEED_TIME, (long)SILENCE_MAX_S);

    set_method(curl, request);
    CURLcode code = curl_easy_perform(curl);
    if (code == CURLE_ABORTED_BY_CALLBACK) /* on_before_send has stopped libcurl from resending */
        (void)snprintf(client->error, sizeof(client->error), "the connection was closed without a reply");

    /* Store the status, or 0 if no complete reply has arrived. A streamed reply is the exception: it keeps the 2xx
     * status that on_body has stored, even if the stream has ended early. */
    struct curl_header *header = NULL;
    long status = 0;
    if (code == CURLE_OK) {
        curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);

        /* Either header tells the caller where to continue: at another path, or at the next page of a list. */
        if (find_header(curl, "Location", &header) || find_header(curl, "Lethe-Next-Cursor", &header))
            buf_append_string(&attempt->reply->next, header->value);
        attempt->is_degraded = find_header(curl, "Lethe-Degraded", &header);
    }
    if (!attempt->has_streamed)
        attempt->reply->status = (int)status;
    attempt->reply->server = server;

    /* The handle outlives this call, so it must not keep a pointer to the freed headers. */
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, NULL);
    curl_slist_free_all(headers);
    buf_done(&url);
    return code;
}

/* Asks a server whether it is a node of the cluster, within the time limit of `request`. Any other answer counts as a
 * failure to connect. */
static CURLcode rule_out_stranger(struct client *client, size_t index, const struct client_request *request)
{
    const struct client_request probe = {.method = CLIENT_GET, .path = "/livez", .timeout_ms = request->timeout_ms};
    struct client_reply reply;
    struct curl_header *header = NULL;
    client_reply_init(&reply);
    struct server_attempt attempt = {.request = &probe, .reply = &reply, .curl = client->curl, .is_to_stranger = true};

    CURLcode code = send_request(client, client->servers[index], &attempt);
    if (code == CURLE_OK && (reply.status != 200 || !find_header(client->curl, "Lethe-Node", &header))) {
        (void)snprintf(client->error, sizeof(client->error), "no node of this cluster answers there");
        code = CURLE_COULDNT_CONNECT;
    }
    client->may_be_stranger[index] = code != CURLE_OK;
    client_reply_done(&reply);
    return code;
}

/* Like send_request, for the server with this index, unless that is a stranger. */
static CURLcode try_server(struct client *client, size_t index, struct server_attempt *attempt)
{
    CURLcode code = client->may_be_stranger[index] ? rule_out_stranger(client, index, attempt->request) : CURLE_OK;
    attempt->reply->server = client->servers[index];
    return code == CURLE_OK ? send_request(client, client->servers[index], attempt) : code;
}

/* Like try_server, but handles the status 502. Only a proxy sends that, when the node behind it has not answered. If
 * the request may be repeated, it is sent again, and the proxy can choose another node. A 502 that remains is reported
 * as no reply, because the node may have applied the request. */
static CURLcode try_server_retrying_502(struct client *client, size_t index, struct server_attempt *attempt)
{
    for (int retries = attempt->request->may_repeat ? GATEWAY_RETRIES : 0; retries >= 0; retries--) {
        reply_clear_except_faults(attempt->reply);
        CURLcode code = try_server(client, index, attempt);
        if (code != CURLE_OK || attempt->reply->status != 502)
            return code;
    }

    reply_clear_except_faults(attempt->reply);
    attempt->reply->server = client->servers[index];
    (void)snprintf(client->error, sizeof(client->error), "502: the proxy got no reply from its node");
    return CURLE_GOT_NOTHING;
}

/* ---- the choice of a server ------------------------------------------------------------------ */

static void note_health(struct client *client, size_t index, CURLcode code, const struct server_attempt *attempt)
{
    /* A server that refuses connections keeps its turn: to try it costs no time, and gives the user its error. */
    enum health health = attempt->is_degraded ? HEALTH_DEGRADED : HEALTH_WELL;
    client->known[index].health = code == CURLE_OPERATION_TIMEDOUT ? HEALTH_SILENT : health;
    client->known[index].until_ms = clock_mono_ms() + HEALTH_KNOWN_MS;
}

/* Probes the server, unless it was asked just now. A frozen server accepts a request and may apply it much later, so
 * it has to be found out before it gets one that cannot be repeated. */
static enum health health_of(struct client *client, size_t index)
{
    if (client->servers_count == 1)
        return HEALTH_WELL;
    if (clock_mono_ms() < client->known[index].until_ms)
        return client->known[index].health;

    const struct client_request probe = {
        .method = CLIENT_GET, .path = "/livez", .timeout_ms = MIN(client->timeout_ms, (uint32_t)PROBE_TIMEOUT_MS)};
    struct client_reply reply;
    client_reply_init(&reply);
    struct server_attempt attempt = {.request = &probe, .reply = &reply, .curl = client->curl};
    note_health(client, index, try_server(client, index, &attempt), &attempt);
    client_reply_done(&reply);
    return client->known[index].health;
}

bool client_is_server_well(struct client *client, size_t index)
{
    assert(index < client->servers_count);
    return health_of(client, index) == HEALTH_WELL;
}

/* Returns the healthiest server that has not been tried, and marks it. Of equal ones it takes the first from the
 * preferred server on. One must be left. */
static size_t take_next_server(struct client *client, bool *was_tried)
{
    size_t best = 0;
    enum health best_health = HEALTH_COUNT;
    for (size_t i = 0; i < client->servers_count && best_health != HEALTH_WELL; i++) {
        size_t index = (client->preferred_server + i) % client->servers_count;
        enum health health = was_tried[index] ? HEALTH_COUNT : health_of(client, index);
        if (health < best_health) {
            best = index;
            best_health = health;
        }
    }
    was_tried[best] = true;
    return best;
}

/* ---- one call -------------------------------------------------------------------------------- */

/* Records why an attempt got no complete reply: adds libcurl's message to reply->faults, and sets `why`. Returns
 * err. */
static enum err record_fault(struct client *client, struct client_reply *reply, enum err err, CURLcode code,
                             struct why *why)
{
    const char *text = client->error[0] != '\0' ? client->error : curl_easy_strerror(code);
    /* A node without TLS just closes the connection, for which the TLS library has only a cryptic text. */
    const char *hint = code == CURLE_SSL_CONNECT_ERROR ? "TLS failed (if the port has none, use http://): " : "";
    buf_printf(&reply->faults, "%s: %s%s\n", reply->server, hint, text);
    return why_set(why, err, "%s: %s%s", reply->server, hint, text);
}

/* Adds a 503 reply to the list of faults. Copies the first such reply to *first_503, which client_call returns if no
 * other server answers. */
static void record_503(struct client_reply *reply, struct client_reply *first_503)
{
    buf_printf(&reply->faults, "%s: ", reply->server);
    client_print_problem(reply->status, buf_bytes(&reply->body), &reply->faults);
    buf_append_string(&reply->faults, "\n");

    if (first_503->server != NULL) /* an earlier 503 is already saved */
        return;
    first_503->server = reply->server;
    buf_append_bytes(&first_503->body, buf_bytes(&reply->body));
}

/* Returns whether an error is that of a node. Any other comes from a proxy. */
static bool is_error_of_node(const struct client_reply *reply)
{
    json_t *problem = NULL;
    bool ret =
        jtree_parse(buf_bytes(&reply->body), &problem, NULL) == OK && jtree_get_text(problem, "code", NULL) != NULL;
    json_decref(problem);
    return ret;
}

/* Returns whether the reply to a write fails to say what became of it. A proxy can fail after it has passed the write
 * on. And the refusal of a retry says nothing about an earlier copy, unless a node finds the request malformed. */
static bool leaves_write_in_doubt(const struct client_reply *reply, bool is_retry)
{
    if (reply->status < 300)
        return false;
    if (!is_error_of_node(reply))
        return is_retry || reply->status >= 500;
    return is_retry && reply->status != 400 && reply->status != 413 && reply->status != 415;
}

/* Returns libcurl's code for a missing reply. Keeps the reason for the error in client->error, for the user to see. */
static CURLcode treat_as_lost_reply(struct client *client, const struct client_reply *reply, bool is_retry)
{
    struct buf problem = BUF_INIT;
    client_print_problem(reply->status, buf_bytes(&reply->body), &problem);
    (void)snprintf(client->error, sizeof(client->error), "%s %s",
                   is_retry ? "a reply was lost, and the retry got" : "a proxy has replied", buf_string(&problem));
    buf_done(&problem);
    return CURLE_GOT_NOTHING;
}

/* Tries the servers in turn until one answers with a status other than 503. The first 503 reply is saved in *first_503,
 * so that client_call can return it if no server does better.
 *
 * The errors are those of client_call. */
static enum err try_servers(struct client *client, const struct client_request *request, struct client_reply *reply,
                            struct client_reply *first_503, struct why *why)
{
    size_t servers_to_try = request->only_one_server ? 1 : client->servers_count;
    bool was_tried[CLIENT_SERVERS_MAX] = {false};
    enum err err_if_sent = request->method == CLIENT_GET ? ERR_TIMEOUT : ERR_OUTCOME_UNKNOWN;
    struct why error_to_return = {.err = ERR_IO};
    assert(!request->only_one_server || request->server < client->servers_count);

    for (size_t i = 0; i < servers_to_try; i++) {
        size_t index = request->only_one_server ? request->server : take_next_server(client, was_tried);
        struct server_attempt attempt = {.request = request, .reply = reply, .curl = client->curl};
        struct why attempt_error = {0};
        CURLcode code = try_server_retrying_502(client, index, &attempt);
        note_health(client, index, code, &attempt);

        bool is_retry = attempt.sends_count > 1 || error_to_return.err == ERR_OUTCOME_UNKNOWN;
        if (code == CURLE_OK && request->method != CLIENT_GET && leaves_write_in_doubt(reply, is_retry))
            code = treat_as_lost_reply(client, reply, is_retry);

        /* The normal case: a complete reply other than 503. A stream that the caller has stopped on purpose is an
         * answer too, although libcurl reports an error for it. */
        bool is_answered = (code == CURLE_OK && reply->status != 503) || reply->is_stopped_by_caller;
        if (is_answered || attempt.has_streamed)
            client->preferred_server = index; /* the next request begins at this server */
        if (is_answered)
            return OK;

        /* A streamed reply has broken off. Do not try the next server: on_data would get the beginning twice. Drop
         * the saved 503, if any, so that client_call reports the broken stream. */
        if (attempt.has_streamed) {
            client_reply_done(first_503);
            return record_fault(client, reply, ERR_TIMEOUT, code, why);
        }
        if (attempt.is_too_large)
            return why_set(why, ERR_TOO_LARGE, "%s: the reply is larger than %d bytes", reply->server, BODY_MAX_BYTES);

        /* This server has replied 503. It has not applied the request, so try the next one. */
        if (code == CURLE_OK) {
            record_503(reply, first_503);
            continue;
        }

        /* This server has not replied. Keep the error of the first such server, with one exception: if that error is
         * ERR_IO ("never sent") and this attempt has sent the request, ERR_IO is no longer true. */
        record_fault(client, reply, attempt.sends_count > 0 ? err_if_sent : ERR_IO, code, &attempt_error);
        bool is_first_error = error_to_return.text[0] == '\0';
        if (is_first_error || (error_to_return.err == ERR_IO && attempt.sends_count > 0))
            error_to_return = attempt_error;

        /* The server may have applied the request, so the next one gets it only if the caller allows that. */
        if (attempt.sends_count > 0 && !request->may_repeat)
            break;
    }

    /* If all servers have replied 503, this is ERR_IO without a text, and client_call returns *first_503 instead. */
    return why_set(why, error_to_return.err, "%s", error_to_return.text);
}

enum err client_call(struct client *client, const struct client_request *request, struct client_reply *reply,
                     struct why *why)
{
    struct client_reply first_503 = {0};
    struct why call_why = {0};
    buf_clear(&reply->faults);
    enum err err = try_servers(client, request, reply, &first_503, &call_why);

    /* If no server has succeeded, return the first 503 instead of the error, because its body gives a reason.
     *
     * But a 503 promises the caller that nothing was changed. So it may replace only the errors for which that is true:
     * ERR_IO (no server has accepted the request) and ERR_TIMEOUT (a GET got no reply). */
    bool has_saved_503 = first_503.server != NULL;
    bool returns_503 = has_saved_503 && (err == ERR_IO || err == ERR_TIMEOUT);
    if (returns_503) {
        reply_clear_except_faults(reply);
        reply->status = 503;
        reply->server = first_503.server;
        buf_append_bytes(&reply->body, buf_bytes(&first_503.body));
    }

    client_reply_done(&first_503);
    if (err == OK || returns_503)
        return OK;
    return why_set(why, err, "%s", call_why.text);
}
