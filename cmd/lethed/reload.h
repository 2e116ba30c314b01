/* SPDX-License-Identifier: Apache-2.0 */
/* Reloads the configuration on SIGHUP, and tokens and certificates when their files change. Thread: main. */
#ifndef CMD_LETHED_RELOAD_H
#define CMD_LETHED_RELOAD_H

#include "base/arena.h"
#include "config/config.h"
#include "http/http.h"
#include "node/node.h"

/* The reply to GET /v1/admin/config: current values, and those after a restart. No option is secret. */
struct shown {
    struct http_config_value values[CONFIG_OPTIONS_COUNT];
    struct arena texts;
};

/* Files that are valid only together, and are read together. */
enum file_set { FILES_TOKENS, FILES_HTTP_TLS, FILES_CLUSTER_TLS, FILE_SETS };

/* Stamps of a set of files. A stamp changes when one of the files does. */
struct watch {
    uint64_t in_use, seen, reported; /* before they were last read; at the last look; at the last logged failure */
    unsigned changes;                /* looks in a row that have found a new stamp */
};

struct running {
    int argc;
    char **argv;
    struct config *config; /* borrowed: the current one */
    struct node *node;     /* borrowed */
    struct http *http;     /* borrowed */
    struct shown *shown;   /* owned */
    struct watch watches[FILE_SETS];
};

/* next: the configuration after a restart; NULL: the same. The caller owns the result. */
struct shown *shown_new(const struct config *config, const struct config *next);
void shown_free(struct shown *shown);

/* Applies all reloadable options, and logs which other options have changed. If the configuration or a
 * file that it names is invalid, nothing changes, and the error is logged. */
void reload(struct running *running);

/* Call it before the node first reads its tokens and certificates. */
void reload_watch_files(struct running *running);
/* Call it every second. Reads the sets of files that have changed, but not since the previous call. An invalid set
 * changes nothing, is logged once, and is tried again at each call. Meanwhile an alarm is raised. The configuration is not read. */
void reload_changed_files(struct running *running);

#endif
