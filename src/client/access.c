/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the flags and environment variables for access.h, and creates clients. */
#include "client/access.h"

#include "base/alloc.h"
#include "client/url.h"

#include <stdlib.h>
#include <string.h>

#define DEFAULT_SERVER "http://127.0.0.1:5001"
#define BLANKS " \t\r\n"

/* Checks an entry of a list of servers, and adds it to access->servers in the form "http://host:port". Skips a blank
 * one. */
static enum err add_server(struct client_access *access, const char *entry, struct why *why)
{
    entry += strspn(entry, BLANKS);
    size_t len = strlen(entry);
    while (len > 0 && strchr(BLANKS, entry[len - 1]) != NULL)
        len--;
    if (len == 0)
        return OK;

    struct client_server server;
    char *text = alloc_string_len(entry, len);
    enum err err = client_url_parse_server(text, &server, why);
    free(text);
    if (err != OK)
        return err;

    char url[CLIENT_URL_SERVER_MAX_BYTES];
    client_url_print_server(&server, url);
    if (access->servers.count > 0 && strncmp(url, access->servers.items[0], strlen("https")) != 0)
        return why_set(why, ERR_BAD_PARAMETER, "if one server has https://, all must have it");
    return flag_list_add(&access->servers, url, why);
}

/* Returns `flag`, the value of a flag, or if that is NULL the value of the environment variable. Returns NULL if the
 * chosen value is missing or empty. */
static const char *flag_or_env(const char *flag, const char *variable)
{
    const char *text = flag != NULL ? flag : getenv(variable);
    return text != NULL && text[0] != '\0' ? text : NULL;
}

enum err client_access_init(struct client_access *access, const struct flag_list *servers, struct why *why)
{
    /* The variable can name several servers: flag_list_add splits its value at the commas. */
    struct flag_list fallback = {.count = 0};
    const char *env_servers = flag_or_env(/* flag */ NULL, "LETHE_SERVER");
    enum err err = OK;
    if (servers->count == 0)
        err = flag_list_add(&fallback, env_servers != NULL ? env_servers : DEFAULT_SERVER, why);
    const struct flag_list *chosen = servers->count > 0 ? servers : &fallback;
    for (size_t i = 0; i < chosen->count && err == OK; i++)
        err = add_server(access, chosen->items[i], why);
    flag_list_done(&fallback);

    access->token = flag_or_env(access->token, "LETHE_TOKEN");
    access->ca_file = flag_or_env(access->ca_file, "LETHE_CACERT");
    if (err == OK && access->servers.count == 0) /* for example, LETHE_SERVER has only commas */
        err = why_set(why, ERR_BAD_PARAMETER, "no server given");
    if (err == OK && access->token != NULL && !client_is_header_safe(access->token))
        err = why_set(why, ERR_BAD_PARAMETER,
                      "a token must be printable ASCII without spaces; one from a file may have a carriage return or a "
                      "byte order mark");
    return err;
}

void client_access_done(struct client_access *access)
{
    flag_list_done(&access->servers);
}

struct client *client_access_connect(const struct client_access *access)
{
    return client_access_connect_to(access, &access->servers, /* cluster_id */ NULL,
                                    /* connect_timeout_ms: the default */ 0);
}

struct client *client_access_connect_to(const struct client_access *access, const struct flag_list *servers,
                                        const char *cluster_id, uint32_t connect_timeout_ms)
{
    const struct client_options options = {
        .servers = (const char *const *)servers->items,
        .servers_count = servers->count,
        .announced_count = servers->count - access->servers.count,
        .cluster_id = cluster_id,
        .connect_timeout_ms = connect_timeout_ms,
        .timeout_ms = (uint32_t)access->timeout_ms,
        .token = access->token,
        .ca_file = access->ca_file,
        .is_insecure = access->is_insecure,
    };
    return client_new(&options);
}
