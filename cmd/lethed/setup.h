/* SPDX-License-Identifier: Apache-2.0 */
/* Converts the configuration to the option structs of the modules. Thread: main. */
#ifndef CMD_LETHED_SETUP_H
#define CMD_LETHED_SETUP_H

#include "config/config.h"
#include "http/http.h"
#include "node/node.h"

/* Applies the level, the format and the levels of single modules to the logger. */
void setup_log(const struct config *config);
/* Fills members, an array of NODE_MEMBERS_MAX elements, from cluster.members. */
void setup_members(const struct config *config, struct node_member *members);
/* Takes 'cluster.name' and 'cluster.slot_count' from the data directory, unless they are configured. This is for a
 * node without 'cluster.members', such as a spare node that is started on a restored backup. Returns false if the
 * node has members, or the directory cannot be read. */
bool setup_adopt_stored_cluster(struct config *config);
/* Converts the configuration to the options for node_start. `members` is the array that setup_members has filled. The
 * result borrows that array and the strings of config. */
struct node_options setup_node(const struct config *config, const struct node_member *members);
/* The returned options borrow the strings of config. */
struct http_options setup_http(const struct config *config);

/* A node starts with an expired TLS certificate, but its peers or its clients then refuse it. */
enum setup_expired { SETUP_ALLOW_EXPIRED, SETUP_REFUSE_EXPIRED };

/* Checks the tokens file and the TLS certificates.
 * Errors: as tokens_load, tls_open and net_tls_open; why names the option and the file */
MUST_USE enum err setup_check_files(const struct config *config, enum setup_expired expired, struct why *why);

#endif
