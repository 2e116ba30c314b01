/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the users whose new messages are refused, in memory, because every send looks for its
 * sender here. A user takes about 100 bytes, the name, and one bit for each slot.
 *
 * It covers the slots that slot_open has loaded, as of the last applied entry. So it can be ahead of a snapshot, but
 * only by committed entries. Thread: the disk thread changes it, any thread reads. */
#ifndef MSG_BLOCKS_H
#define MSG_BLOCKS_H

#include "base/bytes.h"

struct blocks;

struct blocks *blocks_new(uint32_t slot_count);
void blocks_free(struct blocks *blocks);

/* Blocks or unblocks the user from_uid in one slot. Does nothing if the user is already in that state. */
void blocks_set(struct blocks *blocks, uint32_t slot, struct bytes from_uid, bool is_blocked);
void blocks_clear(struct blocks *blocks, uint32_t slot); /* unblocks all users in the slot */
bool blocks_has(struct blocks *blocks, uint32_t slot, struct bytes from_uid);
bool blocks_is_empty(const struct blocks *blocks); /* whether no slot blocks anyone; takes no lock */

#endif
