/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the folder: commands for things that have a name in a list of the API, which are consumers and retention
 * rules. The name is the first word of the command line. Thread: main. */
#ifndef CTL_NAMED_H
#define CTL_NAMED_H

#include "ctl/common/show.h"

struct ctl_named {
    const char *path; /* of the list */
    const char *list; /* its member in the reply */
    const char *const *heads;
    size_t heads_count;
    void (*add_row)(struct client_table *table, const json_t *item);
    void (*print_details)(const json_t *item, struct buf *out); /* below the table of one item; may be NULL */
    const char *if_unknown; /* advice after a change with an unknown outcome; may be NULL */
};

/* Like ctl_send, or ctl_get for CLIENT_GET. */
int ctl_named_call(struct ctl *ctl, const struct ctl_named *kind, enum client_method method, json_t *body,
                   json_t **ret_root);
/* The same, and shows the item of the reply. */
int ctl_named_show(struct ctl *ctl, const struct ctl_named *kind, enum client_method method, json_t *body);
int ctl_named_list(struct ctl *ctl, const struct ctl_named *kind);
/* Asks first, like ctl_confirm. */
int ctl_named_remove(struct ctl *ctl, const struct ctl_named *kind, const char *consequence, const char *question);

#endif
