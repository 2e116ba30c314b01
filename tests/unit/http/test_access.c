/* SPDX-License-Identifier: Apache-2.0 */
/* Access rules over a socket: every route of the table with every role. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "client.h"
#include "fake_node.h"
#include "http/request/access.h"
#include "http/http.h"
#include "http/request/route.h"
#include "http/server/server.h"
#include "suites.h"
#include "sys/file.h"
#include "sys/log.h"

#define JSON "Content-Type: application/json\r\n"
#define BEARER(token) "Authorization: Bearer " token "\r\n"

static struct node *node;
static struct http *http;
static struct client client;
static char *dir;
static char path[256];

/* Writes tokens "token-of-NAME-------" with these roles. */
static void write_tokens(const char *const rows[][2], size_t count)
{
    struct buf text = BUF_INIT;
    for (size_t i = 0; i < count; i++) {
        char token[64];
        snprintf(token, sizeof(token), "token-of-%s-------", rows[i][0]);
        ck_assert_int_eq(token_make_line(rows[i][0], rows[i][1], bytes_of_string(token), &text, NULL), OK);
    }
    ck_assert_int_eq(file_write_atomic(path, buf_bytes(&text), 0600, NULL), OK);
    buf_done(&text);
}

static const char *const one_each[][2] = {
    {"read", "read"}, {"write", "write"}, {"delete", "delete"}, {"admin", "admin"}, {"metrics", "metrics"}};

static void start(const char *const rows[][2], size_t count)
{
    struct http_options options;
    struct why why = {0};
    dir = unit_temp_dir();
    snprintf(path, sizeof(path), "%s/tokens", dir);
    write_tokens(rows, count);
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    options.tokens_file = path;
    ck_assert_msg(http_start(&options, node, &http, &why) == OK, "%s", why.text);
    client_open(&client, http_address(http));
}

static void stop(void)
{
    client_close(&client);
    http_stop(http, 1000);
    fake_node_free(node);
    free(dir);
}

static int ask(const char *method, const char *target, const char *headers, const char *body)
{
    return client_ask(&client, method, target, headers, body);
}

static int ask_as(const char *who, const char *method, const char *target, const char *body)
{
    char headers[256];
    snprintf(headers, sizeof(headers), "Authorization: Bearer token-of-%s-------\r\n%s", who, body == NULL ? "" : JSON);
    return ask(method, target, headers, body);
}

/* Writes a target that matches the pattern of the route, and changes nothing if the request is allowed. */
static void target_of(const struct route *route, char *ret_target, size_t size)
{
    size_t len = 0;
    for (const char *at = route->path; *at != '\0'; at++) {
        if (*at != '{') {
            len += (size_t)snprintf(ret_target + len, size - len, "%c", *at);
            continue;
        }
        const char *name = strncmp(at, "{job_id}", 8) == 0      ? "delete-0123456789abcdef"
                           : strncmp(at, "{from_uid}", 10) == 0 ? "%01"
                                                                : "1";
        len += (size_t)snprintf(ret_target + len, size - len, "%s", name);
        at = strchr(at, '}');
    }
}

START_TEST(every_route_checks_roles)
{
    start(one_each, ARRAY_LEN(one_each));
    for (uint32_t i = 0; i < routes_count; i++) {
        const struct route *route = &routes[i];
        char target[128];
        target_of(route, target, sizeof(target));
        bool is_open = (route->access & ACCESS_OPEN) != 0;
        bool needs_two = strcmp(route->name, "backup") == 0;
        /* Some bodies are large. */
        const char *method = strcmp(route->method, "GET") == 0 ? "HEAD" : route->method;
        int status = ask(method, target, NULL, NULL);
        ck_assert_msg((status == 401) == !is_open, "%s %s without a token: %d", route->method, target, status);
        ck_assert_int_eq(client_has(&client, "WWW-Authenticate: Bearer realm=\"lethe\"\r\n"), !is_open);
        for (unsigned role = 0; role < ROLES_COUNT; role++) {
            bool is_enough = is_open || ((route->access & 1u << role) != 0 && !needs_two);
            status = ask_as(one_each[role][0], method, target, NULL);
            ck_assert_msg((status == 403) == !is_enough && status != 401, "%s %s as %s: %d", route->method, target,
                          one_each[role][0], status);
        }
    }
    /* The allowed deletes: of message 1, of the channel's limits, and of a rule in all slots. */
    ck_assert_uint_eq(fake_node_commands(node), 2 + node_slot_count(node));
    stop();
}
END_TEST

START_TEST(a_backup_needs_admin_and_read)
{
    static const char *const rows[][2] = {{"admin", "admin"}, {"limited", "admin,read@2/"}, {"both", "admin,read"}};
    start(rows, ARRAY_LEN(rows));
    ck_assert_int_eq(ask_as("admin", "GET", "/v1/admin/backup?slot=0", NULL), 403);
    ck_assert_int_eq(ask_as("admin", "GET", "/v1/admin/backup?slot=0&since_index=1", NULL), 403);
    ck_assert_int_eq(ask_as("admin", "POST", "/v1/admin/backup:confirm", "{\"cluster_id\":\"0\"}"), 403);
    ck_assert_int_eq(ask_as("limited", "GET", "/v1/admin/backup?slot=0", NULL), 403);
    ck_assert_int_eq(ask_as("both", "GET", "/v1/admin/backup?slot=0", NULL), 503); /* the fake node has no store */
    stop();
}
END_TEST

/* Whoever may delete messages sees the jobs that delete those of a user, and no others. */
START_TEST(jobs_have_their_roles)
{
    static const char *const ids[] = {"delete-0123456789abcdef", "1-7-1", "members-3", "delete-0123"};
    start(one_each, ARRAY_LEN(one_each));
    for (size_t i = 0; i < ARRAY_LEN(ids); i++) {
        char job[64], cancel[80];
        snprintf(job, sizeof(job), "/v1/jobs/%s", ids[i]);
        snprintf(cancel, sizeof(cancel), "%s:cancel", job);
        int status = i == 0 ? 404 : 403;
        ck_assert_int_eq(ask_as("delete", "GET", job, NULL), status);
        ck_assert_int_eq(ask_as("delete", "POST", cancel, "{}"), status);
        ck_assert_int_ne(ask_as("admin", "GET", job, NULL), 403);
        ck_assert_int_ne(ask_as("admin", "POST", cancel, "{}"), 403);
    }
    stop();
}
END_TEST

START_TEST(missing_token_is_explained)
{
    static const char *const headers[] = {
        "Authorization:\r\n",
        "Authorization: Bearer\r\n",
        "Authorization: Bearer \r\n",
        "Authorization: Basic dG9rZW4tb2YtcmVhZC0tLS0tLS0=\r\n",
        "Authorization: token-of-read-------\r\n",
        BEARER("token-of-read------"),
        BEARER("token-of-read--------"),
        BEARER("Token-of-read-------"),
        BEARER("token-of-read-------") BEARER("token-of-read-------"),
        BEARER("token-of-read------- x"),
    };
    start(one_each, ARRAY_LEN(one_each));
    ck_assert_int_eq(ask("GET", "/v1/channels/2/a", NULL, NULL), 401);
    ck_assert(client_has(&client, "\"code\":\"unauthorized\""));
    ck_assert(client_has(&client, "role 'read'; send 'Authorization: Bearer TOKEN'"));
    for (size_t i = 0; i < ARRAY_LEN(headers); i++) {
        ck_assert_msg(ask("GET", "/v1/channels/2/a", headers[i], NULL) == 401, "%s", headers[i]);
        ck_assert(client_has(&client, "error=\"invalid_token\""));
        ck_assert(!client_has(&client, "token-of-read")); /* the token is never repeated */
        client_close(&client);                            /* the server may close it after a colon without a blank */
        client_open(&client, http_address(http));
    }
    ck_assert_int_eq(ask("GET", "/v1/channels/2/a", "authorization:  bearer   token-of-read------- \r\n", NULL), 200);
    client_close(&client); /* as above */
    client_open(&client, http_address(http));
    ck_assert_int_eq(ask("GET", "/nothing", NULL, NULL), 404);
    ck_assert_int_eq(ask("OPTIONS", "/v1/channels/2/a", NULL, NULL), 204);
    stop();
}
END_TEST

/* A client without a valid token cannot make the server read a large body. */
START_TEST(without_token_little_is_read)
{
    char head[256];
    start(one_each, ARRAY_LEN(one_each));
    int len = snprintf(head, sizeof(head),
                       "POST /v1/channels/2/a/messages HTTP/1.1\r\nHost: x\r\n" JSON "Content-Length: %d\r\n\r\n",
                       1024 * 1024);
    client_send(&client, head, (size_t)len);
    ck_assert(client_read(&client, 5000)); /* before any of the body is sent */
    ck_assert_int_eq(client.status, 401);
    ck_assert(client_has(&client, "Connection: close"));
    stop();
}
END_TEST

START_TEST(roles_are_limited_to_channels)
{
    static const char *const rows[][2] = {{"part", "read@2/room-,write@2/room-,delete@2/room-,read@3/"},
                                          {"all", "read,write,delete"}};
    static const struct {
        const char *method, *target, *body;
        bool is_fine;
    } asks[] = {
        {"POST", "/v1/channels/2/room-1/messages", "{\"payload\":\"\"}", true},
        {"GET", "/v1/channels/2/room-1", NULL, true},
        {"GET", "/v1/channels/2/room%2D1", NULL, true},
        {"DELETE", "/v1/channels/2/room-1/retention", NULL, true},
        {"GET", "/v1/channels/3/x/messages", NULL, true},
        {"POST", "/v1/channels/3/x/messages", "{\"payload\":\"\"}", false},
        {"GET", "/v1/channels/2/room", NULL, false},
        {"GET", "/v1/channels/2/Room-1", NULL, false},
        {"GET", "/v1/channels/1/room-1", NULL, false},
        {"GET", "/v1/channels/2/x/messages", NULL, false},
        {"DELETE", "/v1/channels/2/x/retention", NULL, false},
        {"GET", "/v1/channels?channel_prefix=room-", NULL, false},
        {"GET", "/v1/deletes?channel_type=2&channel_id=room-1", NULL, true},
        {"GET", "/v1/deletes?channel_type=2&channel_id=x", NULL, false},
        {"GET", "/v1/cluster", NULL, true},
        {"GET", "/v1/slots", NULL, false},
    };
    start(rows, ARRAY_LEN(rows));
    for (size_t i = 0; i < ARRAY_LEN(asks); i++) {
        int status = ask_as("part", asks[i].method, asks[i].target, asks[i].body);
        ck_assert_msg((status == 403) == !asks[i].is_fine && status != 401, "%s %s: %d", asks[i].method, asks[i].target,
                      status);
        status = ask_as("all", asks[i].method, asks[i].target, asks[i].body);
        ck_assert_msg(status != 403 && status != 401, "%s %s: %d", asks[i].method, asks[i].target, status);
    }
    uint64_t before = fake_node_commands(node);
    ck_assert_int_eq(ask_as("part", "POST", "/v1/messages:batch",
                            "{\"messages\":[{\"channel_type\":2,\"channel_id\":\"room-1\",\"payload\":\"\"},"
                            "{\"channel_type\":2,\"channel_id\":\"other\",\"payload\":\"\"}]}"),
                     200);
    ck_assert(client_has(&client, "\"code\":\"forbidden\""));
    ck_assert_uint_eq(fake_node_commands(node), before + 1);
    stop();
}
END_TEST

START_TEST(operator_begins_with_the_token)
{
    start(one_each, ARRAY_LEN(one_each));
    ck_assert_int_eq(ask_as("write", "POST", "/v1/channels/2/a/messages", "{\"payload\":\"\"}"), 201);
    ck_assert_int_eq(ask_as("delete", "POST", "/v1/channels/2/a/deletes",
                            "{\"start_seq\":1,\"end_seq\":1,\"operator\":\"somebody\"}"),
                     200);
    ck_assert_int_eq(ask_as("read", "GET", "/v1/channels/2/a/deletes", NULL), 200);
    ck_assert_msg(client_has(&client, "\"operator\":\"delete:somebody\""), "%s", client.body);
    stop();
}
END_TEST

START_TEST(tokens_are_reloaded)
{
    static const char *const other[][2] = {{"read", "write"}, {"new", "read"}};
    struct why why = {0};
    start(one_each, ARRAY_LEN(one_each));
    ck_assert_int_eq(ask_as("read", "GET", "/v1/channels/2/a", NULL), 200);
    ck_assert_int_eq(ask_as("new", "GET", "/v1/channels/2/a", NULL), 401);
    write_tokens(other, ARRAY_LEN(other));
    ck_assert_int_eq(ask_as("read", "GET", "/v1/channels/2/a", NULL), 200);
    ck_assert_int_eq(http_reload_tokens(http, &why), OK);
    ck_assert_int_eq(ask_as("read", "GET", "/v1/channels/2/a", NULL), 403);
    ck_assert_int_eq(ask_as("delete", "DELETE", "/v1/channels/2/a/retention", NULL), 401);
    ck_assert_int_eq(ask_as("new", "GET", "/v1/channels/2/a", NULL), 200);
    /* An invalid file changes nothing, and the error names its line. */
    ck_assert_int_eq(file_write_atomic(path, bytes_of_string("new read\n"), 0600, NULL), OK);
    ck_assert_int_eq(http_reload_tokens(http, &why), ERR_BAD_CONFIG);
    ck_assert_msg(strstr(why.text, "tokens:1: ") != NULL, "%s", why.text);
    ck_assert_int_eq(ask_as("new", "GET", "/v1/channels/2/a", NULL), 200);
    ck_assert_int_eq(unlink(path), 0);
    ck_assert_int_eq(http_reload_tokens(http, &why), ERR_NOT_FOUND);
    ck_assert_int_eq(ask_as("new", "GET", "/v1/channels/2/a", NULL), 200);
    ck_assert_int_eq(ask("GET", "/v1/channels/2/a", NULL, NULL), 401);
    stop();
}
END_TEST

START_TEST(invalid_tokens_prevent_the_start)
{
    struct http_options options;
    struct why why = {0};
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    options.tokens_file = "/nowhere/tokens";
    ck_assert_int_eq(http_start(&options, node, &http, &why), ERR_NOT_FOUND);
    ck_assert(strstr(why.text, "/nowhere/tokens") != NULL);
    fake_node_free(node);
}
END_TEST

/* The log line is written when the request has ended. The next reply on the connection comes after
 * that. */
START_TEST(denied_requests_are_logged)
{
    char file[300], text[8192];
    start(one_each, ARRAY_LEN(one_each));
    snprintf(file, sizeof(file), "%s/log", dir);
    FILE *log = fopen(file, "w+e");
    ck_assert_ptr_nonnull(log);
    log_set_fd(fileno(log));
    ck_assert_int_eq(ask_as("admin", "GET", "/v1/jobs", NULL), 200);
    ck_assert_int_eq(ask_as("read", "GET", "/v1/admin/config", NULL), 403);
    ck_assert_int_eq(ask("GET", "/v1/admin/config", NULL, NULL), 401);
    ck_assert_int_eq(ask_as("write", "DELETE", "/v1/channels/2/c/retention", NULL), 403);
    ck_assert_int_eq(ask_as("admin", "POST", "/v1/admin/log:compact", "{}"), 200);
    ck_assert_int_eq(ask("GET", "/livez", NULL, NULL), 200);
    log_set_fd(2);
    rewind(log);
    size_t len = fread(text, 1, sizeof(text) - 1, log);
    text[len] = '\0';
    fclose(log);
    static const char *const wanted[] = {
        "operator=read method=GET path=/v1/admin/config status=403 ",
        "operator=- method=GET path=/v1/admin/config status=401 ",
        "operator=write method=DELETE path=/v1/channels/{channel_type}/{channel_id}/retention status=403 ",
        "operator=admin method=POST path=/v1/admin/log:compact status=200 "};
    for (size_t i = 0; i < ARRAY_LEN(wanted); i++)
        ck_assert_msg(strstr(text, wanted[i]) != NULL, "%s is not in\n%s", wanted[i], text);
    ck_assert_ptr_null(strstr(text, "path=/v1/jobs"));
    ck_assert_ptr_null(strstr(text, "token-of-"));
    stop();
}
END_TEST

/* A tail or a waiting sync ends when its token is revoked, or no longer allows the channel. */
START_TEST(revoked_tokens_end_streams)
{
    static const char *const before[][2] = {
        {"gone", "read"}, {"less", "read"}, {"stays", "read@2/r"}, {"admin", "admin"}};
    static const char *const after[][2] = {{"less", "read@2/other,write"}, {"stays", "read"}, {"admin", "admin"}};
    static const char request[] = "GET /v1/channels/2/room/messages:tail HTTP/1.1\r\nHost: x\r\n"
                                  "Authorization: Bearer token-of-%s-------\r\n\r\n";
    struct client tails[3], poll;
    struct why why;
    char text[300];
    start(before, ARRAY_LEN(before));
    for (size_t i = 0; i < ARRAY_LEN(tails); i++) {
        client_open(&tails[i], http_address(http));
        snprintf(text, sizeof(text), request, before[i][0]);
        client_send(&tails[i], text, strlen(text));
    }
    client_open(&poll, http_address(http));
    client_begin_sync(&poll, "Authorization: Bearer token-of-gone-------\r\n");
    unit_wait_for(http->shared.readers_count == ARRAY_LEN(tails) + 1);
    write_tokens(after, ARRAY_LEN(after));
    ck_assert_int_eq(http_reload_tokens(http, &why), OK);
    ck_assert(client_read(&poll, 15000));
    ck_assert_int_eq(poll.status, 401);
    unit_wait_for(http->shared.readers_count == 1);
    for (size_t i = 0; i < ARRAY_LEN(tails); i++) {
        size_t len = 0;
        ssize_t got;
        while (len < sizeof(text) * 100 &&
               (got = recv(tails[i].fd, tails[i].reply + len, sizeof(tails[i].reply) - len - 1, MSG_DONTWAIT)) > 0)
            len += (size_t)got;
        tails[i].reply[len] = '\0';
        bool has_ended = strstr(tails[i].reply, "\r\n0\r\n\r\n") != NULL; /* the last chunk */
        ck_assert_msg(has_ended == (i != 2), "%s: %s", before[i][0], tails[i].reply);
        client_close(&tails[i]);
    }
    client_close(&poll);
    stop();
}
END_TEST

START_TEST(a_revoked_token_gets_no_further_message)
{
    static const char *const rows[][2] = {{"writer", "write"}, {"gone", "read"}};
    static const char request[] = "GET /v1/channels/2/room/messages:tail HTTP/1.1\r\nHost: x\r\n"
                                  "Authorization: Bearer token-of-gone-------\r\n\r\n";
    struct client tail;
    struct buf seen = BUF_INIT;
    start(rows, 2);
    client_open(&tail, http_address(http));
    client_send(&tail, request, strlen(request));
    client_receive_until(&tail, &seen, "has_leader");

    write_tokens(rows, 1);
    ck_assert_int_eq(http_reload_tokens(http, NULL), OK);
    ck_assert_int_eq(ask_as("writer", "POST", "/v1/channels/2/room/messages", "{\"payload\":\"secret\"}"), 201);

    client_receive_until(&tail, &seen, "\r\n0\r\n\r\n"); /* the end of the stream */
    buf_done(&seen);
    client_close(&tail);
    stop();
}
END_TEST

/* ---- web pages elsewhere --------------------------------------------------------------------- */
#define ROOM "/v1/channels/2/room/messages"

static int ask_with(const char *method, const char *target, const char *headers)
{
    char text[1000];
    const char *body = strcmp(method, "POST") == 0 ? "x" : "";
    int len =
        snprintf(text, sizeof(text), "%s %s HTTP/1.1\r\n%s\r\nContent-Length: %zu\r\n%s\r\n%s", method, target, headers,
                 strlen(body), body[0] == '\0' ? "" : "Content-Type: application/octet-stream\r\n", body);
    client_close(&client);
    client_open(&client, http_address(http));
    client_send(&client, text, (size_t)len);
    client_read(&client, 5000);
    return client.status;
}

static void start_open(const char *origin)
{
    struct http_options options;
    struct why why;
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    options.cors_origins = (struct config_list){(char *[]){(char *)origin}, origin == NULL ? 0 : 1};
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
    client_open(&client, http_address(http));
}

static void stop_open(void)
{
    client_close(&client);
    http_stop(http, 1000);
    fake_node_free(node);
}

/* Without tokens, a name that a stranger could register is refused (DNS rebinding). */
START_TEST(unknown_hosts_are_refused)
{
    static const struct {
        const char *host;
        int status;
    } rows[] = {{"localhost:5001", 200},
                {"127.0.0.1", 200},
                {"10.1.2.3:80", 200},
                {"[::1]:5001", 200},
                {"lethe-1:5001", 200},
                {"", 200},
                {"evil.example.org:5001", 403},
                {"evil.example.org.", 403},
                {"127.0.0.1.evil.org", 403},
                {"app.example.org", 200},
                {"APP.example.org:99", 200},
                {"x.app.example.org", 403},
                {"host.docker.internal:5001", 200},
                {"host.docker.internal.evil.org", 403}};
    start_open("https://app.example.org");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char host[100];
        snprintf(host, sizeof(host), "Host: %s", rows[i].host);
        ck_assert_msg(ask_with("GET", ROOM, host) == rows[i].status, "%s: %d", rows[i].host, client.status);
        ck_assert_int_eq(ask_with("GET", "/readyz", host), 200);
    }
    stop_open();
    start(one_each, ARRAY_LEN(one_each)); /* with tokens, every name is good */
    ck_assert_int_eq(ask_with("GET", ROOM, "Host: evil.example.org\r\n" BEARER("token-of-read-------") "X: 1"), 200);
    stop();
}
END_TEST

/* Without tokens, pages of other origins cannot change anything. */
START_TEST(cross_site_requests_are_refused)
{
#define SITE "Host: localhost:5001\r\n"
    static const struct {
        const char *headers;
        int status;
    } rows[] = {{SITE "X: 1", 201},
                {SITE "Origin: http://localhost:5001", 201},
                {SITE "Origin: http://localhost:3000", 403},
                {SITE "Origin: null", 403},
                {SITE "Sec-Fetch-Site: cross-site", 403},
                {SITE "Sec-Fetch-Site: same-site\r\nOrigin: http://localhost:3000", 403},
                {SITE "Sec-Fetch-Site: same-origin\r\nOrigin: https://proxy.example.org", 201},
                {SITE "Sec-Fetch-Site: none", 201},
                {SITE "Sec-Fetch-Site: cross-site\r\nOrigin: https://app.example.org", 201}};
    start_open("https://app.example.org");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        ck_assert_msg(ask_with("POST", ROOM, rows[i].headers) == rows[i].status, "%s: %d", rows[i].headers,
                      client.status);
        ck_assert_int_eq(ask_with("GET", ROOM, rows[i].headers), 200);
    }
    ck_assert_int_eq(ask("POST", ROOM, "", "{\"payload\":\"\"}"), 415);
    ck_assert_int_eq(ask("POST", ROOM, "Content-Type: application/x-www-form-urlencoded\r\n", "{}"), 415);
    ck_assert(client_has(&client, "send 'Content-Type: application/json'"));
    stop_open();
}
END_TEST

Suite *suite_access(void)
{
    return UNIT_SUITE("access", 20, every_route_checks_roles, a_backup_needs_admin_and_read, jobs_have_their_roles,
                      missing_token_is_explained, without_token_little_is_read, roles_are_limited_to_channels,
                      operator_begins_with_the_token, tokens_are_reloaded, invalid_tokens_prevent_the_start,
                      denied_requests_are_logged, revoked_tokens_end_streams, unknown_hosts_are_refused,
                      cross_site_requests_are_refused, a_revoked_token_gets_no_further_message);
}
