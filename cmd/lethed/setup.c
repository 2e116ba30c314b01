/* SPDX-License-Identifier: Apache-2.0 */
/* Converts the configuration. An option that is not set is an empty string. */
#include "setup.h"

#include "base/alloc.h"
#include "http/http.h"
#include "http/server/tls.h"
#include "http/request/tokens.h"
#include "net/tls.h"
#include "store/store.h"
#include "sys/clock.h"
#include "sys/log.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void setup_log(const struct config *config)
{
    enum log_level level = LOG_LEVEL_INFO;
    enum log_format format = LOG_FORMAT_TEXT;
    bool is_known = log_level_parse(config->log_level, &level);
    is_known = log_format_parse(config->log_format, &format) && is_known;
    assert(is_known); /* config_load has validated the values */
    log_set(level, format);

    /* Each item of log_modules has the form MODULE=LEVEL; config_load has validated that. */
    log_reset_modules();
    for (size_t i = 0; i < config->log_modules.count; i++) {
        char module[32] = "";
        const char *item = config->log_modules.items[i];
        const char *equals_sign = strchr(item, '=');
        assert(equals_sign != NULL && (size_t)(equals_sign - item) < sizeof(module));
        memcpy(module, item, (size_t)(equals_sign - item));
        is_known = log_level_parse(equals_sign + 1, &level);
        assert(is_known);
        log_set_module(module, level);
    }
}

/* Returns the HTTP address that this node announces: the advertised one if it is set, and otherwise the one it
 * listens on. */
static const char *http_address_of(const struct config *config)
{
    return config->http_advertise[0] != '\0' ? config->http_advertise : config->listen;
}

void setup_members(const struct config *config, struct node_member *members)
{
    for (size_t i = 0; i < config->members_count; i++) {
        const struct config_member *from = &config->members[i];
        bool is_self = strcmp(from->name, config->name) == 0;
        bool uses_advertised_address = is_self && config->cluster_advertise[0] != '\0';

        /* 'cluster.members' gives each node's name and address. This node knows more about itself: 'cluster.advertise'
         * replaces its address if that option is set, and it has its own HTTP address. */
        memcpy(members[i].name, from->name, sizeof(members[i].name));
        snprintf(members[i].address, sizeof(members[i].address), "%s",
                 uses_advertised_address ? config->cluster_advertise : from->address);
        snprintf(members[i].http_address, sizeof(members[i].http_address), "%s",
                 is_self ? http_address_of(config) : "");
    }
}

bool setup_adopt_stored_cluster(struct config *config)
{
    if (config->members_count > 0)
        return false;

    struct store_options options;
    struct store *store = NULL;
    store_options_init(&options);
    options.dir = config->data_dir;
    options.read_only = true;
    if (store_open(&options, &store, NULL) != OK)
        return false;

    /* Replace only the values that the operator has not set. cluster_id is the option 'cluster.name'. */
    const struct store_identity *identity = store_identity(store);
    if (config->layers[CONFIG_OPTION_cluster_id] == CONFIG_DEFAULT) {
        free((char *)config->cluster_id);
        config->cluster_id = alloc_string(identity->cluster_id);
    }
    if (config->layers[CONFIG_OPTION_slot_count] == CONFIG_DEFAULT)
        config->slot_count = identity->slot_count;
    store_close(store);
    return true;
}

/* CONFIG_TABLE(NODE, HTTP, MAIN) calls one of its three arguments for each option, depending on the module that uses
 * it. COPY copies that option from `config` to the field of the same name in `options`. */
#define COPY(field, ...) options.field = config->field;

struct node_options setup_node(const struct config *config, const struct node_member *members)
{
    struct node_options options;
    node_options_init(&options);

    CONFIG_TABLE(COPY, CONFIG_SKIP, CONFIG_SKIP)

    /* Set the fields that the macro does not cover. A node that runs alone does not listen for other nodes. */
    options.buffer_bytes = config->buffer_bytes;
    options.read_threads_max = config->read_threads_max;
    options.store_threads = config->store_threads;
    options.trusts_network = config->auth_allow_insecure || config->cluster_allow_insecure;
    options.members = members;
    options.members_count = (uint32_t)config->members_count;
    snprintf(options.listen, sizeof(options.listen), "%s", config->members_count > 0 ? config->cluster_listen : "");
    snprintf(options.http_address, sizeof(options.http_address), "%s", http_address_of(config));

    /* With less free disk space than the soft limit, the node refuses new messages from clients. With less than the
     * hard limit, it also refuses those that other nodes replicate to it. The first must happen well before the second,
     * so the hard limit is at most half of the soft one. */
    if (options.disk_hard_free_bytes > options.disk_soft_free_bytes / 2)
        options.disk_hard_free_bytes = options.disk_soft_free_bytes / 2;
    return options;
}

struct http_options setup_http(const struct config *config)
{
    struct http_options options;
    http_options_init(&options);
    CONFIG_TABLE(CONFIG_SKIP, COPY, CONFIG_SKIP)
    options.only_token = config->only_token;
    options.trusts_network = config->auth_allow_insecure;
    options.read_threads_max = config->read_threads_max;
    return options;
}

static enum err check_tokens(const struct config *config, struct why *why)
{
    struct tokens *tokens = NULL;
    bool has_file = config->only_token == NULL;
    enum err err =
        has_file ? tokens_load(config->tokens_file, &tokens, why) : tokens_of_secret(config->only_token, &tokens, why);
    tokens_free(tokens);
    if (err != OK)
        why_wrap(why, "%s", has_file ? "'auth.tokens_file'" : "LETHE_TOKEN");
    return err;
}

static enum err check_cluster_tls(const struct config *config, enum setup_expired expired, struct why *why)
{
    const struct net_tls_files files = {config->cluster_tls_authority, config->cluster_tls_certificate,
                                        config->cluster_tls_key, config->cluster_tls_revoked};
    struct net_tls *tls = NULL;
    enum err err = net_tls_open(&files, config->cluster_id, config->name, &tls, why);
    if (err == OK && expired == SETUP_REFUSE_EXPIRED && net_tls_has_expired(tls))
        err = why_set(why, ERR_BAD_CONFIG, "%s or its authority has expired", files.certificate);
    net_tls_close(tls);
    if (err != OK)
        why_wrap(why, "'cluster.tls'");
    return err;
}

static enum err check_http_tls(const struct config *config, enum setup_expired expired, struct why *why)
{
    struct tls *tls = NULL;
    enum err err = tls_open(config->tls_certificate, config->tls_key, &tls, why);
    if (err == OK && expired == SETUP_REFUSE_EXPIRED && tls_expiry_s(tls) < clock_wall_ms() / 1000)
        err = why_set(why, ERR_BAD_CONFIG, "%s has expired", config->tls_certificate);
    tls_close(tls);
    if (err != OK)
        why_wrap(why, "'http.tls'");
    return err;
}

enum err setup_check_files(const struct config *config, enum setup_expired expired, struct why *why)
{
    enum err err = OK;
    if (config->tokens_file[0] != '\0' || config->only_token != NULL)
        err = check_tokens(config, why);
    if (err == OK && config->members_count > 0 && config->cluster_tls_certificate[0] != '\0')
        err = check_cluster_tls(config, expired, why);
    if (err == OK && config->tls_certificate[0] != '\0')
        err = check_http_tls(config, expired, why);
    return err;
}
