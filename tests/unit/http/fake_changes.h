/* SPDX-License-Identifier: Apache-2.0 */
/* MSG_QUERY_CHANGES of the fake node, made from its pages and its delete log. Thread: any. */
#ifndef TESTS_UNIT_HTTP_FAKE_CHANGES_H
#define TESTS_UNIT_HTTP_FAKE_CHANGES_H

#include "node/node.h"

typedef enum err fake_ask(struct node *node, const struct msg_query *query, struct arena *arena, struct msg_answer *ret,
                          struct why *why);
/* Sets the items of *ret. */
enum err fake_changes(fake_ask *ask, struct node *node, const struct msg_changes_query *query, struct arena *arena,
                      struct msg_changes *ret, struct why *why);

#endif
