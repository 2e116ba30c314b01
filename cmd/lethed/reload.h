/* SPDX-License-Identifier: Apache-2.0 */
/* Reloads the configuration on SIGHUP, and tokens and TLS certificates when their files change. Thread: main. */
#ifndef CMD_LETHED_RELOAD_H
#define CMD_LETHED_RELOAD_H

#include "base/arena.h"
#include "config/config.h"
#include "http/http.h"
#include "node/node.h"

/* The configuration as GET /v1/admin/config shows it: the current values, and those that a restart would apply. All
 * options are shown, because none holds a secret. */
struct config_view {
    struct http_config_value values[CONFIG_OPTIONS_COUNT];
    struct arena texts;
};

/* Files that are valid only together, and are read together. */
enum file_set { FILES_TOKENS, FILES_HTTP_TLS, FILES_CLUSTER_TLS, FILE_SETS };

/* Tracks changes of one set of files by its stamp, which is a hash of their inodes, sizes and change times. */
struct file_watch {
    uint64_t loaded_stamp;         /* of the files in use */
    uint64_t polled_stamp;         /* of the files at the last poll */
    uint64_t logged_failure_stamp; /* of the last files that failed; loaded_stamp if none have since the load */
    unsigned changes_in_a_row;     /* consecutive polls that have found a new stamp */
};

/* The parts of a running daemon. argc and argv are kept, because a reload parses the flags again. */
struct running {
    int argc;
    char **argv;
    struct config *config;           /* borrowed; the configuration in use */
    struct node *node;               /* borrowed */
    struct http *http;               /* borrowed */
    struct config_view *config_view; /* owned */
    struct file_watch watches[FILE_SETS];
};

/* Builds the values for GET /v1/admin/config. `next` is the configuration that a restart would apply, or NULL if it
 * is the same. The caller frees the result with config_view_free. */
struct config_view *config_view_new(const struct config *config, const struct config *next);
void config_view_free(struct config_view *config_view);

/* Applies all reloadable options, and logs which other options have changed. If the configuration or a
 * file that it names is invalid, nothing changes, and the error is logged. */
void reload(struct running *running);

/* Records the stamps of the files with tokens and TLS certificates. Call it before the node first reads them. */
void reload_record_file_stamps(struct running *running);
/* Polls the files with tokens and TLS certificates; call it every second. Loads each set of files that has changed
 * and has then stayed the same since the previous call. If a set is invalid, the old one stays in use, the error is
 * logged once, and an alarm is raised until a later call succeeds. The configuration file is not read. */
void reload_changed_files(struct running *running);

#endif
