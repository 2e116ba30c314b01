/* SPDX-License-Identifier: Apache-2.0 */
/* Shows progress on stderr. On a terminal, one line is redrawn. Otherwise a new line is printed every few seconds,
 * and whenever the argument `state` of client_line_set changes. Thread: each object must be used by one thread only. */
#ifndef CLIENT_PROGRESS_H
#define CLIENT_PROGRESS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"

/* A line of progress with any text. */
struct client_line {
    bool is_terminal, is_quiet, is_drawn;
    uint64_t drawn_ms;
    char state[48];
};

/* Initializes the line, and draws nothing yet. With is_quiet it is never drawn. */
void client_line_start(struct client_line *line, bool is_quiet);
/* Shows `text` as the current progress. It may be called often: an update that comes too soon after the last one is
 * dropped. `state` names the phase of the work, such as "waiting", and is not printed. The first update of a new
 * phase is never dropped. */
void client_line_set(struct client_line *line, const char *state, const char *text);
/* Ends the line on a terminal, so that further output begins on a new one. */
void client_line_end(struct client_line *line);
/* Appends a bar such as "[######........] 45 %". progress is from 0 to 1. */
void client_print_bar(double progress, struct buf *out);

/* A progress line that shows a count and a rate, and also the remaining time if the total is known. */
struct client_progress {
    struct client_line line;
    const char *label, *unit; /* borrowed */
    uint64_t total;           /* 0: unknown */
    uint64_t started_ms;
};

/* Starts the clock, and draws nothing yet. `label` begins the line, and `unit` names what is counted. total 0:
 * unknown. */
void client_progress_start(struct client_progress *progress, const char *label, const char *unit, uint64_t total,
                           bool is_quiet);
/* Reports that `done` units are finished. Draws at most every few seconds, or ten times per second on a terminal. */
void client_progress_set(struct client_progress *progress, uint64_t done);
/* Draws the final state and ends the line. */
void client_progress_end(struct client_progress *progress, uint64_t done);
/* Appends the text of a progress line, such as "import 50 %, 1,000 messages, 100/s, 11 s left". A terminal also gets
 * a bar. If the total is unknown (0), the percentage and the time left are omitted. Public for the tests. */
void client_progress_print(const struct client_progress *progress, uint64_t done, uint64_t elapsed_ms, struct buf *out);

#endif
