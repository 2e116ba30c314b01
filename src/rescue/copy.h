/* SPDX-License-Identifier: Apache-2.0 */
/* Copies the state of a slot. Used only inside this module. */
#ifndef RESCUE_COPY_H
#define RESCUE_COPY_H

#include "msg/msg.h"

/* Replaces the slot in `to`. ERR_CORRUPT: the rows do not match the digest of the source. */
MUST_USE enum err copy_slot(struct msg *from, struct msg *to, struct store *to_store, uint32_t slot, struct why *why);

#endif
