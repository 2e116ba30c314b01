/* SPDX-License-Identifier: Apache-2.0 */
/* Reports to other threads how far each slot has applied, and that calls have ended.
 * Private to the module. Thread: loop. */
#ifndef NODE_NEWS_H
#define NODE_NEWS_H

struct node;
struct group;

void news_new(struct node *node);
void news_free(struct node *node);
void news_applied(struct group *group); /* reads of the store show group->applied now */
void news_call_ended(struct node *node);

#endif
