/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the directory: the list, show, set and remove commands that consumers, retention rules and holds
 * share. All are API resources at PATH/NAME, and NAME is the first argument of the command.
 * Thread: main. */
#ifndef CTL_NAMED_H
#define CTL_NAMED_H

#include "ctl/common/show.h"

/* Describes one kind of named resource: consumers, retention rules or holds. */
struct ctl_named_kind {
    const char *path;     /* API path of the list, such as "/v1/consumers" */
    const char *list_key; /* name of the array in the reply to GET path */
    const char *const *headings;
    size_t headings_count;
    void (*add_row)(struct client_table *table, const json_t *item);
    /* appends more lines when one item is shown; may be NULL */
    void (*append_details)(const json_t *item, struct buf *out);
    const char *unknown_outcome_advice; /* may be NULL */
};

/* Sends a request for the item that the command names, such as /v1/consumers/NAME. `body` is freed; it must be NULL for
 * a GET. The caller frees *ret_root, the JSON of the reply. Prints errors. If it is unknown whether a change was
 * applied, also prints the advice in kind->unknown_outcome_advice. */
int ctl_named_call(struct ctl *ctl, const struct ctl_named_kind *kind, enum client_method method, json_t *body,
                   json_t **ret_root);
/* Like ctl_named_call, and prints the item that the server returns. */
int ctl_named_call_and_show(struct ctl *ctl, const struct ctl_named_kind *kind, enum client_method method,
                            json_t *body);
int ctl_named_list(struct ctl *ctl, const struct ctl_named_kind *kind);
/* Asks for confirmation with ctl_confirm, and deletes the item. */
int ctl_named_remove(struct ctl *ctl, const struct ctl_named_kind *kind, const char *consequence, const char *question);

#endif
