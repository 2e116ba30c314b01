/* SPDX-License-Identifier: Apache-2.0 */
/* Implements survey.h: finds the HTTP address of each node, and asks the nodes one by one. */
#include "ctl/common/survey.h"

#include "base/alloc.h"
#include "client/url.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ASK_TIMEOUT_MS = 3000, CONNECT_TIMEOUT_MS = 1000 };

static bool has_server(const struct flag_list *servers, const char *url)
{
    for (size_t i = 0; i < servers->count; i++)
        if (strcmp(servers->items[i], url) == 0)
            return true;
    return false;
}

/* Adds the HTTP address of a node to survey->servers, unless it is a wildcard address. */
static void add_known(struct ctl_survey *survey, const char *address, bool is_tls)
{
    struct client_server server;
    char url[CLIENT_URL_SERVER_MAX_BYTES];
    if (address[0] == '\0' || client_url_parse_server(address, &server, NULL) != OK ||
        strcmp(server.host, "0.0.0.0") == 0 || strcmp(server.host, "::") == 0)
        return;
    server.is_tls = is_tls;
    client_url_print_server(&server, url);
    if (!has_server(&survey->servers, url) && survey->servers.count < CLIENT_SERVERS_MAX)
        survey->servers.items[survey->servers.count++] = alloc_string(url);
}

static void connect_to_all(struct ctl *ctl, struct ctl_survey *survey)
{
    const struct flag_list *given = &ctl->access.servers;
    bool is_tls = strncmp(given->items[0], "https:", 6) == 0;
    for (size_t i = 0; i < given->count; i++)
        survey->servers.items[survey->servers.count++] = alloc_string(given->items[i]);
    for (size_t i = 0; i < survey->nodes_count; i++)
        add_known(survey, jtree_get_text(survey->nodes[i].info, "http_address", ""), is_tls);
    survey->client = client_access_connect_to(&ctl->access, &survey->servers, CONNECT_TIMEOUT_MS);
}

static struct ctl_node *find_node(struct ctl_survey *survey, uint64_t id)
{
    for (size_t i = 0; i < survey->nodes_count; i++)
        if (survey->nodes[i].id == id)
            return &survey->nodes[i];
    return NULL;
}

static enum err ask(struct ctl_survey *survey, size_t server, const char *path, const char *accept,
                    struct client_reply *reply, struct why *why)
{
    const struct client_request request = {.method = CLIENT_GET,
                                           .path = path,
                                           .accept = accept,
                                           .may_repeat = true,
                                           .only_one_server = true,
                                           .server = server,
                                           .timeout_ms = ASK_TIMEOUT_MS};
    return client_call(survey->client, &request, reply, why);
}

/* Asks each server which node it is, and records why the other nodes were not reached. */
static void find_servers(struct ctl_survey *survey, struct client_reply *reply)
{
    for (size_t i = 0; i < survey->servers.count; i++) {
        json_t *version = NULL;
        struct why why = {0};
        if (ask(survey, i, "/version", NULL, reply, &why) == OK && reply->status == 200 &&
            jtree_parse(buf_bytes(&reply->body), &version, NULL) == OK) {
            struct ctl_node *node = find_node(survey, jtree_get_u64(version, "node", 0));
            if (node != NULL && !node->has_server) {
                node->has_server = true;
                node->server = i;
                snprintf(node->version, sizeof(node->version), "%s", jtree_get_text(version, "version", ""));
            }
        }
        json_decref(version);
    }
    for (size_t i = 0; i < survey->nodes_count; i++) {
        const json_t *info = survey->nodes[i].info;
        const char *address = jtree_get_text(info, "http_address", "");
        const char *refused = jtree_get_text(info, "refused", "");
        if (!survey->nodes[i].has_server)
            buf_printf(&survey->nodes[i].problem, "%s%s",
                       refused[0] != '\0'   ? "no connection to it: "
                       : address[0] != '\0' ? "no answer at "
                                            : "its HTTP address is unknown",
                       refused[0] != '\0' ? refused : address);
    }
}

static void ask_readiness(struct ctl_survey *survey, struct ctl_node *node, struct client_reply *reply)
{
    struct why why = {0};
    if (ask(survey, node->server, "/readyz", "application/json", reply, &why) != OK)
        buf_append_string(&node->problem, why.text);
    else if (reply->status != 200)
        client_print_problem(reply->status, buf_bytes(&reply->body), &node->problem);
    else
        node->is_ready = true;
}

int ctl_survey_take(struct ctl *ctl, struct ctl_survey **ret_survey)
{
    json_t *cluster = NULL;
    int code = ctl_get(ctl, "/v1/cluster", &cluster);
    if (code != CTL_OK)
        return code;
    struct ctl_survey *survey = alloc_zero(sizeof(*survey));
    const json_t *nodes = json_object_get(cluster, "nodes");
    survey->cluster = cluster;
    JTREE_EACH (info, nodes) {
        if (survey->nodes_count < CTL_NODES_MAX)
            survey->nodes[survey->nodes_count++] = (struct ctl_node){.id = jtree_get_u64(info, "id", 0), .info = info};
    }
    struct client_reply reply;
    client_reply_init(&reply);
    connect_to_all(ctl, survey);
    find_servers(survey, &reply);
    for (size_t i = 0; i < survey->nodes_count; i++)
        if (survey->nodes[i].has_server)
            ask_readiness(survey, &survey->nodes[i], &reply);
    client_reply_done(&reply);
    *ret_survey = survey;
    return CTL_OK;
}

void ctl_survey_free(struct ctl_survey *survey)
{
    if (survey == NULL)
        return;
    for (size_t i = 0; i < survey->nodes_count; i++)
        buf_done(&survey->nodes[i].problem);
    json_decref(survey->cluster);
    client_free(survey->client);
    flag_list_done(&survey->servers);
    free(survey);
}

static bool has_id(const json_t *list, const char *id)
{
    JTREE_EACH (item, list) {
        if (strcmp(jtree_get_text(item, "id", ""), id) == 0)
            return true;
    }
    return false;
}

static void add_new_items(const json_t *list, json_t *all)
{
    JTREE_EACH (item, list) {
        if (!has_id(all, jtree_get_text(item, "id", "")))
            json_array_append(all, item);
    }
}

int ctl_survey_collect(struct ctl_survey *survey, const char *path, const char *name, json_t **ret_root)
{
    struct client_reply reply;
    json_t *all = json_array();
    int status = 0;
    client_reply_init(&reply);
    for (size_t i = 0; i < survey->nodes_count; i++) {
        struct ctl_node *node = &survey->nodes[i];
        json_t *root = NULL;
        node->status = 0;
        if (!node->has_server || ask(survey, node->server, path, NULL, &reply, NULL) != OK)
            continue;
        node->status = reply.status;
        if (status == 0 || reply.status == 200)
            status = reply.status;
        if (reply.status == 200 && jtree_parse(buf_bytes(&reply.body), &root, NULL) == OK)
            add_new_items(json_object_get(root, name), all);
        json_decref(root);
    }
    if (status == 200)
        *ret_root = JTREE_OBJECT({name, json_incref(all)});
    client_reply_done(&reply);
    json_decref(all);
    return status;
}

int ctl_survey_list(struct ctl *ctl, const char *path, const char *name, json_t **ret_root)
{
    struct ctl_survey *survey = NULL;
    int code = ctl_survey_take(ctl, &survey);
    if (code != CTL_OK)
        return code;
    int status = ctl_survey_collect(survey, path, name, ret_root);
    if (status != 200)
        code = ctl_fail(ctl_code_of_status(status), "%s: status %d", path, status);
    for (size_t i = 0; i < survey->nodes_count; i++) {
        const struct ctl_node *node = &survey->nodes[i];
        if (!node->has_server)
            code = ctl_fail(CTL_UNREACHABLE, "node %llu: %.*s", (unsigned long long)node->id, (int)node->problem.len,
                            (const char *)node->problem.data);
        else if (status == 200 && node->status == 0)
            code = ctl_fail(CTL_UNREACHABLE, "node %llu: %s: no answer", (unsigned long long)node->id, path);
        else if (status == 200 && node->status != 200)
            code = ctl_fail(ctl_code_of_status(node->status), "node %llu: %s: status %d", (unsigned long long)node->id,
                            path, node->status);
    }
    ctl_survey_free(survey);
    return code;
}

int ctl_survey_get(struct ctl_survey *survey, const struct ctl_node *node, const char *path, const char *accept,
                   struct client_reply *reply, struct why *why)
{
    return ctl_code_of_error(ask(survey, node->server, path, accept, reply, why));
}
