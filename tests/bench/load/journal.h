/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: the journal of a benchmark run (not related to `lethectl journal`). It records the
 * outcome of every write as a line of text, for `verify`, which may run in a later process.
 * The first line describes the run, the others are events:
 *
 *   A channel client number seq    message acknowledged with this seq
 *   U channel client number        message of unknown outcome
 *   R channel client number        message refused, not applied
 *   D channel start end            delete acknowledged, both ends inclusive
 *   E channel start end            delete of unknown outcome
 *
 * A message is identified by its client and that client's counter, which its payload contains. */
#ifndef LOAD_JOURNAL_H
#define LOAD_JOURNAL_H

#include "base/buf.h"
#include "base/why.h"

struct journal;

struct journal_head {
    char run[16];     /* the run's id */
    char prefix[104]; /* prefix of the channel ids */
    uint64_t size, channels, channel_type;
};

struct journal_event {
    char kind; /* 'A', 'U', 'R', 'D' or 'E'; see above */
    uint32_t channel, client;
    uint64_t number, seq; /* for 'D' and 'E', the first and the last deleted seq */
};

/* Creates a journal at path, or in a temporary file if path is NULL. Free it with journal_free. */
MUST_USE enum err journal_create(const char *path, const struct journal_head *head, struct journal **ret_journal,
                                 struct why *why);
/* journal_print appends an event to lines; journal_write appends lines to the file and clears them.
 * Thread: any. */
void journal_print(struct buf *lines, const struct journal_event *event);
MUST_USE enum err journal_write(struct journal *journal, struct buf *lines);
/* Flushes the file, so that it can be read. */
MUST_USE enum err journal_close(struct journal *journal, struct why *why);
void journal_free(struct journal *journal);

/* Reads from path, or from journal if path is NULL. ERR_BAD_FORMAT names the line. */
MUST_USE enum err journal_read(const char *path, struct journal *journal, struct journal_head *head,
                               void (*on_event)(const struct journal_event *event, void *arg), void *arg,
                               struct why *why);

/* Appends the payload of a message: run, client and number, then letters computed from them; size bytes
 * of ASCII. */
void journal_payload(const char *run, uint32_t client, uint64_t number, size_t size, struct buf *out);
/* Extracts client and number. False if it is not a payload of this run. */
bool journal_parse_payload(const char *run, struct bytes payload, uint32_t *ret_client, uint64_t *ret_number);

#endif
