/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration of lethed. These layers set the options of config/options.h:
 *
 *   file   --config FILE or LETHE_CONFIG; keys as printed by --print-config; unknown keys are errors
 *   env    LETHE_ and the key in capitals, with underscores for dots: LETHE_HTTP_LISTEN. With the suffix
 *          _FILE, the value is read from that file
 *   flags  --http-listen X, --http-listen=X, --set http.listen=X; --data-dir is --node-data-dir
 *
 * Thread: main. */
#ifndef CONFIG_CONFIG_H
#define CONFIG_CONFIG_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/name.h"
#include "base/why.h"
#include "config/options.h"

enum config_option {
#define X(field, ...) CONFIG_OPTION_##field,
    CONFIG_TABLE(X, X, X)
#undef X
        CONFIG_OPTIONS_COUNT
};

enum config_layer { CONFIG_DEFAULT, CONFIG_FILE, CONFIG_ENV, CONFIG_FLAG };

/* One of cluster.members. */
struct config_member {
    char name[NAME_SIZE];
    char *address; /* owned; host:port */
};

struct config {
    CONFIG_TABLE(CONFIG_FIELD, CONFIG_FIELD, CONFIG_FIELD) /* strings and lists are owned */
    enum config_layer layers[CONFIG_OPTIONS_COUNT];
    struct config_member *members; /* owned; cluster.members, parsed and sorted by name */
    size_t members_count;
    /* This field and store_threads are derived from the machine's size (machine.c); see struct node_options. */
    uint64_t buffer_bytes;
    uint32_t read_threads_max; /* for the node, and as many for the HTTP server */
    uint32_t store_threads;
    /* The value of LETHE_TOKEN, if the node needs it: other machines can reach it, and it has no tokens file. Otherwise
     * NULL. Borrowed from the environment. It is no option, because options are shown. */
    const char *only_token;
    struct config_list warnings; /* one sentence each */
    char *file;                  /* owned; path of the configuration file, or NULL */
};

/* The action that the command line asks for. If it asks for several, the one that comes last in this list wins. */
enum config_action {
    CONFIG_RUN,
    CONFIG_CHECK,     /* --check-config */
    CONFIG_PRINT,     /* --print-config */
    CONFIG_ANNOTATED, /* --print-config --annotated */
    CONFIG_HELP,
    CONFIG_VERSION
};

/* Loads and checks the configuration. The caller frees *ret_config with config_done, also after an error.
 * argv[0] is ignored; `environment` ends with NULL. *ret_action is what the flags ask lethed to do, such as to run or
 * to print its help. For --help and --version, the file and the environment are not read.
 * Errors: ERR_BAD_CONFIG  why names the place (file:line:column, variable or flag), the option and
 *                         the limit
 *         ERR_NOT_FOUND, ERR_IO, ERR_TOO_LARGE  the file cannot be read */
MUST_USE enum err config_load(int argc, char *const *argv, char *const *environment, struct config *ret_config,
                              enum config_action *ret_action, struct why *why);
void config_done(struct config *config);

/* Appends the output of --print-config: the value of each option, as YAML. A comment on each line says where the
 * value comes from, and whether changing it needs a reload or a restart, or is impossible ("fixed"). */
void config_print(const struct config *config, struct buf *out);
/* Appends all options with descriptions and defaults, as in conf/lethe.yaml. */
void config_print_annotated(struct buf *out);
/* Appends the text of --help. */
void config_print_help(struct buf *out);

/* These functions describe one option, for /v1/admin/config and for reloads. */
const char *config_key(enum config_option option); /* such as "http.listen" */
/* Appends the option's value as it is written in the YAML file. */
void config_value_text(const struct config *config, enum config_option option, struct buf *out);
const char *config_layer_name(enum config_layer layer);
/* Returns whether the option has the same value in both configurations. The layer that has set it does not matter. */
bool config_is_equal(const struct config *a, const struct config *b, enum config_option option);
bool config_is_reloadable(enum config_option option); /* whether SIGHUP applies a new value, without a restart */

/* Swaps the values and layers of all reloadable options. A reload thus moves the new values into the running
 * configuration, and can undo that with a second call. */
void config_exchange_reloadable(struct config *a, struct config *b);

#endif
