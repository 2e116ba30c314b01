/* SPDX-License-Identifier: Apache-2.0 */
/* Validates the server's configuration after all options have been read: checks the syntax of addresses and lists, and
 * that the options fit together. It also parses cluster.members, and derives this node's name and addresses from it.
 *
 * An option that is not set is the empty string. */
#include "config/table.h"

#include "base/address.h"
#include "base/alloc.h"
#include "text/number.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Checks that address is "host:port" or "[v6]:port". */
static enum err check_form(const char *address, struct why *why)
{
    struct host_port unused;
    struct why reason;
    if (address_parse(bytes_of_string(address), ADDRESS_PORT_0, &unused, &reason) != OK)
        return why_set(why, ERR_BAD_CONFIG, "%s", reason.text);
    return OK;
}

/* Returns whether the host of "host:port" can be reached only from this machine: 127.x.x.x, ::1 or localhost.
 * Returns false for an invalid address. */
static bool is_loopback(const char *address)
{
    struct host_port parts = address_of(address);
    struct bytes host = parts.host;

    /* A name such as 127.example.com is not a loopback address. Nor is one in brackets, which may be any text. */
    bool is_ipv4 = address_is_numeric(parts) && parts.written_host.len == host.len;
    if (is_ipv4 && host.len > strlen("127.") && bytes_has_prefix(host, bytes_of_string("127.")))
        return true;
    return bytes_is_equal(host, bytes_of_string("::1")) || bytes_is_equal(host, bytes_of_string("localhost"));
}

/* Checks that `address`, the value of `option`, is host:port. The error names the option. */
static enum err check_address(enum config_option option, const char *address, bool may_be_empty, struct why *why)
{
    if (may_be_empty && address[0] == '\0')
        return OK;
    enum err err = check_form(address, why);
    if (err != OK)
        why_wrap(why, "option '%s'", config_key(option));
    return err;
}

/* Checks the form of each option that is one address. Only 'http.listen' must be set. */
static enum err check_addresses(const struct config *config, struct why *why)
{
    enum err err = check_address(CONFIG_OPTION_listen, config->listen, /* may_be_empty */ false, why);
    if (err == OK)
        err = check_address(CONFIG_OPTION_admin_listen, config->admin_listen, /* may_be_empty */ true, why);
    if (err == OK)
        err = check_address(CONFIG_OPTION_http_advertise, config->http_advertise, /* may_be_empty */ true, why);
    if (err == OK)
        err = check_address(CONFIG_OPTION_cluster_listen, config->cluster_listen, /* may_be_empty */ true, why);
    if (err == OK)
        err = check_address(CONFIG_OPTION_cluster_advertise, config->cluster_advertise, /* may_be_empty */ true, why);
    return err;
}

/* Parses an item of cluster.members: "NAME@HOST:PORT" or "HOST:PORT". NAME defaults to HOST up to its first dot. The
 * caller frees ret_member->address. */
static enum err parse_member(const char *text, struct config_member *ret_member, struct why *why)
{
    const char *address = NULL;
    struct why split_why = {0};
    if (name_split_member(text, ret_member->name, &address, &split_why) != OK)
        return why_set(why, ERR_BAD_CONFIG, "member %s", split_why.text);
    enum err err = check_form(address, why);
    if (err != OK) {
        why_wrap(why, "member '%s'", text);
        return err;
    }
    ret_member->address = alloc_string(address);
    return OK;
}

/* Sets the text option *field to `host` with the port of `address`: "db1" and "0.0.0.0:5001" give "db1:5001". */
static void set_host_and_port(const char **field, struct bytes host, const char *address)
{
    struct buf text = BUF_INIT;
    buf_append(&text, host.data, host.len);
    buf_printf(&text, ":%u", address_of(address).port);
    config_table_set_string(field, buf_string(&text));
    buf_done(&text);
}

/* Sets the address on which this node listens for other nodes, and the HTTP address that it advertises, unless they
 * are configured. member_address is this node's address in cluster.members. */
static void derive_addresses(struct config *config, const char *member_address)
{
    struct bytes host = address_of(member_address).written_host;
    struct bytes all_interfaces = bytes_of_string("[::]"); /* includes IPv4 */
    bool is_ip_address = address_is_numeric(address_of(member_address));

    /* If the host is an IP address or localhost, listen on exactly that. Any other name may resolve to an address that
     * other nodes cannot reach: Debian's /etc/hosts maps the machine's own name to loopback. So listen on all
     * interfaces then. In both cases, the port is that of member_address. */
    if (config->cluster_listen[0] == '\0')
        set_host_and_port(&config->cluster_listen, is_ip_address || is_loopback(member_address) ? host : all_interfaces,
                          member_address);

    /* config->listen is the HTTP address. A wildcard such as 0.0.0.0:5001 does not tell clients where to connect, so
     * advertise the member's host with the HTTP port. */
    bool listens_on_all = starts_with(config->listen, "0.0.0.0:") || starts_with(config->listen, "[::]:");
    if (config->http_advertise[0] == '\0' && listens_on_all)
        set_host_and_port(&config->http_advertise, host, config->listen);
}

static int compare_member_names(const void *a, const void *b)
{
    return name_compare(((const struct config_member *)a)->name, ((const struct config_member *)b)->name);
}

/* Finds out which of the members is this node; all nodes can have the same list. It is the member called
 * 'node.name'. If that option is not set, it is the member named like this host ("db1" for db1.example.com), or the
 * only member of a list of one.
 * The node then takes its name from that member, and also the defaults of its own addresses. */
static enum err adopt_own_member(struct config *config, struct why *why)
{
    char host[256] = "";
    bool is_name_set = config->name[0] != '\0';
    if (gethostname(host, sizeof(host) - 1) != 0)
        host[0] = '\0';
    host[strcspn(host, ".")] = '\0';

    const char *own_name = is_name_set ? config->name : host;
    bool is_only_member = !is_name_set && config->members_count == 1;
    for (size_t i = 0; i < config->members_count; i++) {
        const struct config_member *member = &config->members[i];
        if (is_only_member || strcmp(member->name, own_name) == 0) {
            config_table_set_string(&config->name, member->name);
            derive_addresses(config, member->address);
            return OK;
        }
    }

    if (is_name_set)
        return why_set(why, ERR_BAD_CONFIG, "'node.name' is '%s', but 'cluster.members' has no such member",
                       config->name);
    return why_set(why, ERR_BAD_CONFIG,
                   "'cluster.members' has no member with the name of this host, '%.63s': set 'node.name'", host);
}

/* Parses the strings of the option 'cluster.members' (config->cluster_members) into config->members, sorted by name.
 * Then finds this node among them. Also checks the syntax of 'node.name', by which the node is found. */
static enum err parse_members(struct config *config, struct why *why)
{
    size_t count = config->cluster_members.count;
    if (config->name[0] != '\0' && !name_is_valid(bytes_of_string(config->name)))
        return why_set(why, ERR_BAD_CONFIG, "'node.name' must have " NAME_RULE ", not '%s'", config->name);
    if (count == 0) /* this node runs alone */
        return OK;

    config->members = alloc_array(count, sizeof(*config->members));
    for (size_t i = 0; i < count; i++) {
        struct config_member *member = &config->members[i];
        enum err err = parse_member(config->cluster_members.items[i], member, why);
        if (err != OK)
            return err;
        config->members_count++; /* now, so that config_done frees the address even after an error below */

        for (size_t j = 0; j < i; j++) {
            if (strcmp(config->members[j].name, member->name) == 0)
                return why_set(why, ERR_BAD_CONFIG, "two members have the name '%s'", member->name);
            if (strcmp(config->members[j].address, member->address) == 0)
                return why_set(why, ERR_BAD_CONFIG, "two members have the address '%s'", member->address);
        }
    }

    qsort(config->members, count, sizeof(*config->members), compare_member_names);
    return adopt_own_member(config, why);
}

/* Refuses a listening address that other machines can reach without authentication, unless 'auth.allow_insecure' is
 * set. `address` is the value of `option`. The error tells the operator to set option_to_advise. */
static enum err check_authenticated(const struct config *config, enum config_option option, const char *address,
                                    bool has_credentials, const char *option_to_advise, struct why *why)
{
    if (has_credentials || config->auth_allow_insecure || is_loopback(address))
        return OK;
    return why_set(why, ERR_BAD_CONFIG,
                   "'%s' is %s, which is reachable from other machines without authentication: set "
                   "%s, use a loopback address, or, in a trusted network, set "
                   "'auth.allow_insecure: true'",
                   config_key(option), address, option_to_advise);
}

/* The modules that log messages. */
static const char *const modules[] = {"access", "audit", "config", "http", "lethed", "net", "node", "sys"};
static const char *const levels[] = {"error", "warn", "info", "debug"};

/* Returns whether the first len bytes of text equal one of the words. */
static bool is_among(const char *text, size_t len, const char *const *words, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (strlen(words[i]) == len && memcmp(words[i], text, len) == 0)
            return true;
    return false;
}

/* Returns whether an item of log.modules has the form MODULE=LEVEL. */
static bool is_module_level(const char *item)
{
    const char *equals = strchr(item, '=');
    if (equals == NULL)
        return false;
    return is_among(item, (size_t)(equals - item), modules, ARRAY_LEN(modules)) &&
           is_among(equals + 1, strlen(equals + 1), levels, ARRAY_LEN(levels));
}

/* Checks that each item of 'log.modules' sets the log level of a known module, as in "net=debug". */
static enum err check_log_modules(const struct config_list *list, struct why *why)
{
    for (size_t i = 0; i < list->count; i++) {
        const char *item = list->items[i];
        if (!is_module_level(item))
            return why_set(why, ERR_BAD_CONFIG,
                           "'log.modules' has '%s', but needs MODULE=LEVEL. Modules: access, "
                           "audit, config, http, "
                           "lethed, net, node, sys. Levels: error, warn, info, debug",
                           item);
    }
    return OK;
}

/* Returns the length of the host name, or of the IPv6 address in brackets, with which text begins; 0 if there is
 * none. */
static size_t host_len_of(const char *text)
{
    if (text[0] != '[')
        return strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-._");

    size_t ipv6_len = strspn(text + 1, "0123456789abcdef:.");
    if (ipv6_len == 0 || text[1 + ipv6_len] != ']')
        return 0;
    return ipv6_len + 2;
}

/* Returns whether text is an origin as browsers send it: scheme://host, and :port unless that is the default port. */
static bool is_origin(const char *text)
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyz";
    static const char scheme_characters[] = "abcdefghijklmnopqrstuvwxyz0123456789+-.";

    size_t scheme_len = strspn(text, scheme_characters);
    if (strchr(letters, text[0]) == NULL || !starts_with(text + scheme_len, "://"))
        return false;

    const char *host = text + scheme_len + strlen("://");
    size_t host_len = host_len_of(host);
    if (host_len == 0)
        return false;

    const char *port_suffix = host + host_len;
    if (port_suffix[0] == '\0')
        return true;

    /* Browsers omit the default port, so a configured origin that has it would never match. */
    if (starts_with(text, "https:") && strcmp(port_suffix, ":443") == 0)
        return false;
    if (starts_with(text, "http:") && strcmp(port_suffix, ":80") == 0)
        return false;
    return port_suffix[0] == ':' && port_suffix[1] != '0' && address_of(host).port != 0 &&
           address_of(host).written_host.len == host_len;
}

/* Checks 'http.cors_origins': either "*" alone, or a list of origins. */
static enum err check_origins(const struct config_list *list, struct why *why)
{
    for (size_t i = 0; i < list->count; i++) {
        const char *item = list->items[i];
        bool is_any = strcmp(item, "*") == 0;
        if (is_any && list->count > 1)
            return why_set(why, ERR_BAD_CONFIG, "'http.cors_origins' has '*', which allows all, and further origins");
        if (!is_any && !is_origin(item))
            return why_set(why, ERR_BAD_CONFIG,
                           "'http.cors_origins' has '%.200s', but needs '*' or scheme://host[:port], in "
                           "lower case, without a path, and without the default port",
                           item);
    }
    return OK;
}

/* Checks that the prefix is valid at the start of a Prometheus metric name. */
static enum err check_metrics_prefix(const char *prefix, struct why *why)
{
    const char *non_digits = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_:";
    bool is_valid = prefix[0] != '\0' && strchr(non_digits, prefix[0]) != NULL;
    for (const char *at = prefix; is_valid && *at != '\0'; at++)
        is_valid = strchr(non_digits, *at) != NULL || (*at >= '0' && *at <= '9');
    if (is_valid)
        return OK;

    return why_set(why, ERR_BAD_CONFIG,
                   "'metrics.prefix' must have only letters, digits, '_' and ':', and not start with a "
                   "digit, not '%s'",
                   prefix);
}

/* Checks that TLS is configured completely or not at all, both for HTTP clients and between the nodes. */
static enum err check_tls_options(const struct config *config, struct why *why)
{
    bool has_http_certificate = config->tls_certificate[0] != '\0', has_http_key = config->tls_key[0] != '\0';
    if (has_http_certificate != has_http_key)
        return why_set(why, ERR_BAD_CONFIG, "'http.tls.certificate' and 'http.tls.key' must be set together");

    bool has_authority = config->cluster_tls_authority[0] != '\0';
    bool has_certificate = config->cluster_tls_certificate[0] != '\0';
    bool has_key = config->cluster_tls_key[0] != '\0';
    if (has_authority && has_certificate && has_key)
        return OK;
    if (has_authority || has_certificate || has_key)
        return why_set(why, ERR_BAD_CONFIG,
                       "'cluster.tls.authority', 'cluster.tls.certificate' and 'cluster.tls.key' must "
                       "be set together");

    /* TLS between nodes is off, so a list of revoked certificates would have no effect. */
    if (config->cluster_tls_revoked[0] != '\0')
        return why_set(why, ERR_BAD_CONFIG,
                       "'cluster.tls.revoked' needs 'cluster.tls.authority', 'cluster.tls.certificate' and "
                       "'cluster.tls.key'");
    return OK;
}

/* Returns whether clients on other machines can reach the node. */
static bool is_exposed(const struct config *config)
{
    return !is_loopback(config->listen) || (config->admin_listen[0] != '\0' && !is_loopback(config->admin_listen));
}

enum err config_rules_check(struct config *config, struct why *why)
{
    enum err err = check_addresses(config, why);
    if (err == OK)
        err = parse_members(config, why);
    if (err == OK)
        err = check_metrics_prefix(config->metrics_prefix, why);
    if (err == OK)
        err = check_log_modules(&config->log_modules, why);
    if (err == OK)
        err = check_origins(&config->cors_origins, why);

    /* Each listening address that other machines can reach needs authentication: tokens for HTTP, and TLS between
     * nodes. */
    bool has_tokens = config->tokens_file[0] != '\0';
    if (has_tokens || !is_exposed(config))
        config->only_token = NULL; /* the variable is then meant for lethectl */
    has_tokens = has_tokens || config->only_token != NULL;
    const char *tokens = "'auth.tokens_file' or the variable LETHE_TOKEN";
    bool has_cluster_tls = config->cluster_tls_certificate[0] != '\0';
    if (err == OK)
        err = check_authenticated(config, CONFIG_OPTION_listen, config->listen, has_tokens, tokens, why);
    if (err == OK && config->admin_listen[0] != '\0')
        err = check_authenticated(config, CONFIG_OPTION_admin_listen, config->admin_listen, has_tokens, tokens, why);
    if (err == OK && config->members_count > 0 && !config->cluster_allow_insecure) /* a single node has no peers */
        err = check_authenticated(config, CONFIG_OPTION_cluster_listen, config->cluster_listen, has_cluster_tls,
                                  "'cluster.tls'", why);

    if (err == OK)
        err = check_tls_options(config, why);

    if (err == OK && config->memory_bytes != 0 && config->memory_bytes < CONFIG_MEMORY_MIN_BYTES)
        err = why_set(why, ERR_BAD_CONFIG,
                      "'storage.memory_bytes' is %" PRIu64
                      " bytes, but must be at least 8MiB, or 0 for a quarter of the memory",
                      config->memory_bytes);

    if (has_tokens && config->tls_certificate[0] == '\0' && is_exposed(config))
        config_table_warn(config, "tokens are sent unencrypted: set 'http.tls', or use a proxy with TLS in front "
                                  "of this node");

    if (err == OK && config->max_message_bytes > config->max_body_bytes)
        err = why_set(why, ERR_BAD_CONFIG,
                      "'http.max_message_bytes' (%" PRIu64 ") must not exceed 'http.max_body_bytes' (%" PRIu64 ")",
                      config->max_message_bytes, config->max_body_bytes);
    return err;
}
