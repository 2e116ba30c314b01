/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the last changes of each slot, in memory. They tell readers where to look in the store,
 * and have no part of a message. They can be ahead of the store by the open batch.
 * Thread: the apply thread adds, any thread reads. */
#ifndef MSG_RECENT_H
#define MSG_RECENT_H

#include "base/channel.h"

struct recent;

/* Messages that follow each other in one entry and one channel, or a delete. */
struct recent_change {
    uint64_t index;         /* of the entry */
    uint64_t hash;          /* channel_hash */
    struct channel channel; /* no id: it was forgotten */
    uint64_t seq;           /* of the first message */
    uint64_t previous;      /* number of the previous change in its chain, plus 1 */
    uint16_t position;      /* of the first message in the entry */
    uint16_t count;         /* of messages; 0: a delete, or the channel was forgotten */
};

/* capacity: changes in all slots together; 0: 131,072 */
struct recent *recent_new(uint32_t slot_count, uint32_t capacity);
void recent_free(struct recent *recent);

/* Removes the changes of the slot. The next entry comes after applied_index. */
void recent_begin(struct recent *recent, uint32_t slot, uint64_t applied_index);
void recent_add_message(struct recent *recent, uint64_t message_id, struct channel channel, uint64_t seq);
void recent_add_delete(struct recent *recent, uint32_t slot, uint64_t index, struct channel channel);
/* Like recent_add_delete, and removes the name from all changes. */
void recent_forget(struct recent *recent, uint32_t slot, uint64_t index, struct channel channel);
void recent_end_entry(struct recent *recent, uint32_t slot, uint64_t index);

/* The change is valid during the call, which holds a lock. Returns whether to continue. */
typedef bool recent_visitor(void *arg, const struct recent_change *change);
/* Visits the changes of the entries in (after, through], in log order. False: they are not all known. */
bool recent_visit(struct recent *recent, uint32_t slot, uint64_t after, uint64_t through, recent_visitor *visit,
                  void *arg);

#endif
