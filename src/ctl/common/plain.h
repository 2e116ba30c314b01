/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: plain words for the codes of the API. They are for tables and messages; JSON keeps the codes.
 * A code that this version does not know is shown as it is. Thread: any. */
#ifndef CTL_PLAIN_H
#define CTL_PLAIN_H

#include "base/buf.h"

/* Returns why a node has not done something, such as "it is down" for "node_down". The codes are those of
 * `blocked_by`, `skipped_reason` and `reason` in the API. */
const char *ctl_plain_reason(const char *code);
/* Returns what a replica is doing, such as "copying everything" for the state "full". */
const char *ctl_plain_replica_state(const char *code);
/* Appends a code with spaces in place of its underscores: "drain_node" becomes "drain node". */
void ctl_append_code_with_spaces(const char *code, struct buf *out);
/* Appends a server's text, and translates each known reason code that stands in parentheses: "node 3 (node_down)"
 * becomes "node 3 (it is down)". */
void ctl_append_with_plain_reasons(const char *text, struct buf *out);
/* Adds "node 3 (it is down)" to a list with commas, unless the list has this item. */
void ctl_append_node_reason(uint64_t node, const char *code, struct buf *list);

#endif
