/* SPDX-License-Identifier: Apache-2.0 */
/* Private to head.c and heads_shared.c. */
#ifndef MSG_HEADS_H
#define MSG_HEADS_H

#include "msg/apply/state.h"

/* Returns a head of a channel that does not exist, outside the cache. */
struct head *head_new(uint32_t slot, struct channel channel);
/* Fills a new head from its channel row, of whose byte strings it keeps copies. */
void head_set_row(struct head *head, const struct row_channel *row);
void head_set_last_message(struct head *head, struct found_message last);
uint32_t head_size(const struct head *head); /* without its newest messages */
void head_free(void *head);

/* Returns the cached head, which from then on only this thread may evict, or NULL. Thread: that of `msg` */
struct head *heads_adopt(struct msg *msg, uint32_t slot, struct channel channel);
/* Adds a head that the thread of `msg` has loaded. */
void heads_insert(struct msg *msg, struct head *head);
/* Takes such a head out of the map, and frees its newest messages. */
void heads_remove(struct msg *msg, struct head *head);
/* Removes the heads of a slot that only readers have used, and accepts none until heads_open_slot. */
void heads_close_slot(struct msg *msg, uint32_t slot);

#endif
