/* SPDX-License-Identifier: Apache-2.0 */
/* Reloads the configuration, the tokens and the TLS certificates while the daemon runs. A reload validates all of them
 * before it applies any. */
#include "reload.h"

#include "base/alloc.h"
#include "base/hash.h"
#include "setup.h"
#include "sys/log.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static const char *option_text(const struct config *config, enum config_option option, struct arena *texts)
{
    struct buf value = BUF_INIT;
    config_value_text(config, option, &value);
    const char *ret = arena_string(texts, buf_bytes(&value));
    buf_done(&value);
    return ret;
}

struct config_view *config_view_new(const struct config *config, const struct config *next)
{
    struct config_view *config_view = alloc_zero(sizeof(*config_view));
    arena_init(&config_view->texts);

    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++) {
        enum config_option option = (enum config_option)i;
        bool needs_restart = next != NULL && !config_is_reloadable(option) && !config_is_equal(config, next, option);
        config_view->values[i] = (struct http_config_value){
            .key = config_key(option),
            .value = option_text(config, option, &config_view->texts),
            .source = config_layer_name(config->layers[i]),
            .is_reloadable = config_is_reloadable(option),
            .after_restart = needs_restart ? option_text(next, option, &config_view->texts) : NULL};
    }
    return config_view;
}

void config_view_free(struct config_view *config_view)
{
    arena_done(&config_view->texts);
    free(config_view);
}

/* ---- logging ------------------------------------------------------------------------------------- */

/* Tells the operator what a reload has done. `after` is the configuration that is now in use.
 * - A reloadable option is logged as changed if it differs from its old value, which is in `before`.
 * - Any other option takes effect only at a restart. It gets a warning if it differs from the value that the reload
 *   has just read, which is in `configured`. */
static void log_changes(const struct config *before, const struct config *after, const struct config *configured)
{
    unsigned changed_count = 0, not_reloadable_count = 0;
    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++) {
        enum config_option option = (enum config_option)i;
        struct buf value = BUF_INIT;
        if (config_is_reloadable(option) && !config_is_equal(before, after, option)) {
            config_value_text(after, option, &value);
            log_info("lethed", "option changed", "option=%s value=%s", config_key(option),
                     LOG_QUOTED(buf_string(&value)));
            changed_count++;
        } else if (!config_is_reloadable(option) && !config_is_equal(after, configured, option)) {
            log_warn("lethed", "option not changed: it cannot be reloaded", "option=%s", config_key(option));
            not_reloadable_count++;
        }
        buf_done(&value);
    }

    for (size_t i = 0; i < configured->warnings.count; i++)
        log_warn("config", "suspicious configuration", "detail=%s", LOG_QUOTED(configured->warnings.items[i]));
    log_info("lethed", "configuration reloaded", "changed=%u not_reloadable=%u", changed_count, not_reloadable_count);
}

/* ---- tokens and TLS certificates ------------------------------------------------------------------ */

/* Mixes a file's inode, size and change time into stamp. stat follows symbolic links, so the stamp also changes if a
 * link on the path to the file is replaced. */
static uint64_t add_stamp(uint64_t stamp, const char *path)
{
    struct stat status;
    if (stat(path, &status) != 0) /* the file is missing, or the option is not set */
        status = (struct stat){0};
    const uint64_t fields[] = {status.st_ino, (uint64_t)status.st_size, (uint64_t)status.st_ctim.tv_sec,
                               (uint64_t)status.st_ctim.tv_nsec};
    return hash64_of_pair(stamp, bytes_of(fields, sizeof(fields)));
}

/* Returns the stamp of a set, as its files are on disk now. */
static uint64_t stamp_of(const struct config *config, enum file_set set)
{
    enum { PATHS_MAX = 4 }; /* one more item, NULL, ends each list; an option that is not set is "" */
    const char *const paths[FILE_SETS][PATHS_MAX + 1] = {
        [FILES_TOKENS] = {config->tokens_file},
        [FILES_HTTP_TLS] = {config->tls_certificate, config->tls_key},
        [FILES_CLUSTER_TLS] = {config->cluster_tls_authority, config->cluster_tls_certificate, config->cluster_tls_key,
                               config->cluster_tls_revoked}};

    uint64_t stamp = 0;
    for (const char *const *path = paths[set]; *path != NULL; path++)
        stamp = add_stamp(stamp, *path);
    return stamp;
}

/* Makes the module that uses a set of files read it again. After an error, the old content stays in use. */
static enum err load_set(struct running *running, enum file_set set, struct why *why)
{
    if (set == FILES_TOKENS)
        return http_reload_tokens(running->http, why);
    if (set == FILES_HTTP_TLS)
        return http_reload_certificate(running->http, why);
    return node_reload(running->node, why);
}

/* Loads a set of files, and records its stamp as the one in use. The stamp is taken first, so that the next poll
 * notices a change that happens during the load. */
static enum err load_and_stamp_set(struct running *running, enum file_set set, struct why *why)
{
    uint64_t stamp = stamp_of(running->config, set);
    enum err err = load_set(running, set, why);
    if (err == OK)
        running->watches[set] =
            (struct file_watch){.loaded_stamp = stamp, .polled_stamp = stamp, .logged_failure_stamp = stamp};
    return err;
}

void reload_record_file_stamps(struct running *running)
{
    for (enum file_set set = 0; set < FILE_SETS; set++) {
        uint64_t stamp = stamp_of(running->config, set);
        running->watches[set] =
            (struct file_watch){.loaded_stamp = stamp, .polled_stamp = stamp, .logged_failure_stamp = stamp};
    }
}

/* Polls one set of files, and loads it once it has changed and then stayed the same for one poll. Returns an error if
 * the operator must be told that outdated files are in use: the caller shows an alarm until a poll returns OK. */
static enum err poll_set(struct running *running, enum file_set set, struct why *why)
{
    enum { CHANGES_IN_A_ROW_MAX = 5 };
    struct file_watch *watch = &running->watches[set];
    uint64_t stamp = stamp_of(running->config, set);
    watch->changes_in_a_row = stamp == watch->polled_stamp ? 0 : watch->changes_in_a_row + 1;
    watch->polled_stamp = stamp;

    if (stamp == watch->loaded_stamp)
        return OK;
    /* Load the files only if they are unchanged since the last poll: a half-written token file may look valid. */
    if (watch->changes_in_a_row == 0)
        return load_and_stamp_set(running, set, why);

    /* The files are still changing, so wait for the next poll. Return an error meanwhile in only two cases:
     * - The last attempt to load the files has failed. Returning OK would end the alarm about that failure.
     * - The files have changed at many polls in a row, so they may never be loaded.
     *
     * logged_failure_stamp is the stamp of the files that last failed. A successful load resets it to loaded_stamp. */
    bool has_failed_since_load = watch->logged_failure_stamp != watch->loaded_stamp;
    if (has_failed_since_load || watch->changes_in_a_row > CHANGES_IN_A_ROW_MAX)
        return why_set(why, ERR_BUSY, "the files are still changing");
    return OK;
}

void reload_changed_files(struct running *running)
{
    static const char *const option_names[FILE_SETS] = {"auth.tokens_file", "http.tls", "cluster.tls"};
    struct buf alarm_text = BUF_INIT;
    for (enum file_set set = 0; set < FILE_SETS; set++) {
        struct file_watch *watch = &running->watches[set];
        struct why why = {0};
        if (poll_set(running, set, &why) == OK)
            continue;

        buf_printf(&alarm_text, "%sthe old files of '%s' stay in use until you correct the new ones: %s",
                   alarm_text.len > 0 ? "; " : "", option_names[set], why.text);

        /* Invalid files fail again at every poll. Log each version only once, when it has stopped changing. poll_set
         * has just updated `watch`, so polled_stamp identifies the version that is on disk now. */
        bool is_still_changing = watch->changes_in_a_row > 0;
        bool is_logged_already = watch->polled_stamp == watch->logged_failure_stamp;
        if (is_still_changing || is_logged_already)
            continue;
        watch->logged_failure_stamp = watch->polled_stamp;
        log_error("lethed", "cannot use the changed files, the old ones stay in use", "option=%s detail=%s",
                  option_names[set], LOG_QUOTED(why.text));
    }

    node_set_stale_credentials(running->node, alarm_text.len > 0 ? buf_string(&alarm_text) : NULL);
    buf_done(&alarm_text);
}

/* ---- applying ------------------------------------------------------------------------------------- */

/* Loads all sets of files. A set is in use as soon as it is loaded, so all are validated first, to avoid a partial
 * reload. */
static enum err load_all_sets(struct running *running, struct why *why)
{
    enum err err = setup_check_files(running->config, SETUP_ALLOW_EXPIRED, why);
    if (err == OK)
        err = load_and_stamp_set(running, FILES_CLUSTER_TLS, why);
    if (err == OK)
        err = load_and_stamp_set(running, FILES_TOKENS, why);
    if (err == OK)
        err = load_and_stamp_set(running, FILES_HTTP_TLS, why);
    return err;
}

/* Applies running->config to the node and the HTTP server: first the files, then the options. */
static enum err apply_config(struct running *running, struct why *why)
{
    struct http_options http = setup_http(running->config);
    struct node_options node = setup_node(running->config, /* members: not reloadable */ NULL);
    enum err err = load_all_sets(running, why);
    if (err != OK)
        return err;

    http_tune(running->http, &http);
    return node_tune(running->node, &node, why);
}

/* Updates what GET /v1/admin/config shows. configured: the configuration that a restart would apply. The HTTP server
 * borrows the old view until it has the new one. */
static void update_config_view(struct running *running, const struct config *configured)
{
    struct config_view *before = running->config_view;
    running->config_view = config_view_new(running->config, configured);
    http_set_shown_config(running->http, running->config_view->values, CONFIG_OPTIONS_COUNT);
    config_view_free(before);
}

/* Puts the reloadable options of `loaded` into use. They are swapped with those of running->config, so `loaded` has
 * their old values afterwards. After an error, they are swapped back. */
static enum err swap_in_and_apply(struct running *running, struct config *loaded, struct why *why)
{
    config_exchange_reloadable(running->config, loaded);
    enum err err = apply_config(running, why);
    if (err != OK)
        config_exchange_reloadable(running->config, loaded);
    return err;
}

void reload(struct running *running)
{
    struct config loaded;
    enum config_action unused_action = CONFIG_RUN;
    struct why why = {0};
    enum err err = config_load(running->argc, running->argv, environ, &loaded, &unused_action, &why);
    if (err == OK)
        err = swap_in_and_apply(running, &loaded, &why);
    if (err != OK) {
        log_error("lethed", "cannot reload the configuration, nothing changed", "detail=%s", LOG_QUOTED(why.text));
        config_done(&loaded);
        return;
    }

    setup_log(running->config);

    /* `loaded` is passed twice, because swap_in_and_apply has left a mix of old and new values in it:
     * - A reloadable option, such as the log level, was swapped with running->config. `loaded` has the old value.
     * - An option that needs a restart, such as the data directory, was not swapped. `loaded` has the new value. */
    log_changes(/* before */ &loaded, /* after */ running->config, /* configured */ &loaded);
    update_config_view(running, &loaded);
    config_done(&loaded);
}
