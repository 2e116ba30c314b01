/* SPDX-License-Identifier: Apache-2.0 */
/* Accounts for each name in a list of users. A total cannot show that one name was misspelt, and so that this person's
 * messages stay. Thread: any. */
#ifndef BASE_USER_LIST_H
#define BASE_USER_LIST_H

#include "base/selection.h"

/* Returns whether selection.unmatched_users has the name with this place in selection.from_uid, counted from 0. */
static inline bool user_list_is_unmatched(struct bytes unmatched, uint32_t place)
{
    return place / 8 < unmatched.len && (unmatched.data[place / 8] >> place % 8 & 1) != 0;
}
uint32_t user_list_count_unmatched(struct bytes unmatched);
/* Returns unmatched_users for the names of `users` that are also in `missing`. Both are like selection.from_uid. */
struct bytes user_list_mark_unmatched(struct bytes users, struct bytes missing, struct arena *arena);

/* Returns what a name has that a spreadsheet or a web page has probably added, such as "has an invisible character", or
 * NULL. The name is valid UTF-8. Lethe accepts such senders, so this is no rule for the names of messages. */
const char *user_list_find_stray(struct bytes name);

#endif
