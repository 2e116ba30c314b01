/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the list of a channel's open messages, which its row has in `open`. Leases, deletes and
 * readers thus find them without reading a message. Thread: any. */
#ifndef MSG_OPEN_H
#define MSG_OPEN_H

#include "base/arena.h"
#include "base/ranges.h"

/* The ranges in the records of one request: its own, and the open answers that went with them. */
enum { DELETE_CHAIN_RANGES_MAX = 2 * DELETE_RANGES_MAX };

struct open_message {
    uint64_t seq, question_seq;
    uint64_t until_ms;    /* the end of its lease */
    uint64_t grown_index; /* the log index at which its text last grew; 0: never */
};

uint32_t open_count(struct bytes list);
struct open_message open_at(struct bytes list, uint32_t i); /* they ascend by seq */
bool open_find(struct bytes list, uint64_t seq, struct open_message *ret);

/* These three replace *list, which is owned. */
void open_put(struct bytes *list, struct open_message item);
void open_remove(struct bytes *list, uint64_t seq);
/* Removes the messages in these ascending ranges. */
void open_apply_delete(struct bytes *list, const struct range *ranges, uint32_t count);

/* Adds to `seqs` the open messages whose question is in them. Returns the last seq that it has added, or 0. */
uint64_t open_add_answers_to(struct bytes list, struct ranges *seqs);
/* Returns the last open message that a delete of these ascending ranges would leave without its question, or 0. */
uint64_t open_last_answer(struct bytes list, const struct range *ranges, uint32_t count);
/* Adds to the ascending ranges of a delete the open messages whose question is in them, and returns their number.
 * If there are any, *ranges becomes a longer array in arena. */
uint32_t open_add_answers(struct bytes list, struct arena *arena, struct range **ranges, uint32_t *count);

#endif
