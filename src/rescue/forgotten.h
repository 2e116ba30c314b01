/* SPDX-License-Identifier: Apache-2.0 */
/* Lines of the journal whose channel was forgotten. They have a trace in place of the name (base/channel.h), and this
 * finds the name in the restored slot. Thread: one at a time. */
#ifndef RESCUE_FORGOTTEN_H
#define RESCUE_FORGOTTEN_H

#include "msg/msg.h"
#include "rescue/journal.h"

struct forgotten;

/* Reads the channels of the slot, if its journal has such lines. msg works on store. Its entries after `applied` may not
 * have been committed. Call it before the first line is repeated.
 * The caller frees *ret, also after an error. Errors: as the reads and writes of the store */
MUST_USE enum err forgotten_open(struct msg *msg, struct store *store, const struct journal *journal, uint32_t slot,
                                 uint64_t applied, struct forgotten **ret, struct why *why);
void forgotten_free(struct forgotten *forgotten); /* NULL is allowed */
/* Returns the channel of a line: its own, or the one with its trace. No id: the slot never had it. */
struct channel forgotten_channel_of(const struct forgotten *forgotten, const struct journal_record *record);
/* Does the rest for a line, as a part of the entry (index, term). If forgotten_channel_of has returned a channel, the
 * caller has applied the delete as this entry. */
MUST_USE enum err forgotten_repeat(struct forgotten *forgotten, const struct journal_record *record, uint64_t index,
                                   uint64_t term, struct why *why);
/* Whether a line that was repeated has forgotten the channel that had this number in the old cluster. */
bool forgotten_has_ended(const struct forgotten *forgotten, struct channel channel, uint64_t number);
/* Forgets the channel as a part of the last entry. Does nothing if it has messages. */
MUST_USE enum err forgotten_forget(struct forgotten *forgotten, struct channel channel, uint64_t term, struct why *why);

#endif
