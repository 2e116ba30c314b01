/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: an in-memory list of the latest changes of each slot. Readers use it to find which rows to
 * read. It has channel names and seqs, but no message contents. It includes the changes of the open batch, so it can be
 * ahead of the store. Thread: the disk thread adds, any thread reads. */
#ifndef MSG_RECENT_H
#define MSG_RECENT_H

#include "base/channel.h"

struct recent;

/* A run of consecutive messages of one channel in one entry, a delete, or the growth of a message. */
struct recent_change {
    uint64_t index;         /* of the entry */
    uint64_t hash;          /* channel_hash */
    struct channel channel; /* empty id: the channel was forgotten */
    uint64_t seq;           /* of the first message */
    uint64_t previous; /* the previous change in the same bucket of the hash table, as its number plus 1; 0: none */
    uint16_t position; /* of the first message in the entry */
    uint16_t count;    /* of messages; 0: a delete, or the channel was forgotten, or `seq` has grown */
    bool closes;       /* that growth has closed the message */
};

/* Creates an empty ring for each slot. `capacity` is the number of changes to keep in all slots together. */
struct recent *recent_new(uint32_t slot_count, uint32_t capacity);
void recent_free(struct recent *recent);

/* Removes all changes of the slot, and starts recording with the entry after applied_index. */
void recent_reset(struct recent *recent, uint32_t slot, uint64_t applied_index);
/* Records a new message. Its slot and log index are part of message_id. */
void recent_add_message(struct recent *recent, uint64_t message_id, struct channel channel, uint64_t seq);
void recent_add_delete(struct recent *recent, uint32_t slot, uint64_t index, struct channel channel);
void recent_add_growth(struct recent *recent, uint32_t slot, uint64_t index, struct channel channel, uint64_t seq,
                       bool closes);
/* Call it when the log entry at `index` forgets a channel, whose name must then leave the memory. Records that change,
 * and erases the name from all recorded changes of the channel. */
void recent_forget(struct recent *recent, uint32_t slot, uint64_t index, struct channel channel);
/* Records that all changes of the entries up to `index` were added. Call it after each entry. */
void recent_end_entry(struct recent *recent, uint32_t slot, uint64_t index);

/* Runs with a lock held; `change` is valid only during the call. Returns whether to continue. */
typedef bool recent_visitor(void *arg, const struct recent_change *change);
/* Calls `visit` for each change of the entries in (after_index, through_index], in log order, until `visit` returns
 * false. If the ring does not cover that whole range, visits nothing and returns false. */
bool recent_visit(struct recent *recent, uint32_t slot, uint64_t after_index, uint64_t through_index,
                  recent_visitor *visit, void *arg);

#endif
