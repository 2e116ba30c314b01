/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: finds the channels whose ids still contain the name of an erased user. Thread: main. */
#ifndef CTL_LEFTOVERS_H
#define CTL_LEFTOVERS_H

#include "ctl/common/command.h"

/* Searches the selector's channels for the names of its users. Returns an object, which the caller frees:
 * `channel_count`, `empty_channel_count`, and `channels` with at most 100 of them, the empty ones first. Returns NULL
 * if the selector names no user. If the channels cannot be listed, prints the reason and returns JSON null. */
json_t *leftovers_find(struct ctl *ctl, const json_t *selector);
/* Returns how many channels below --own-prefix still exist, as far as the token may list them. Also warns of rules,
 * holds and consumers that have this prefix. */
uint64_t leftovers_count_own(struct ctl *ctl);
/* Prints a result of leftovers_find on stderr, if it has channels. */
void leftovers_show(const json_t *leftovers);

#endif
