/* SPDX-License-Identifier: Apache-2.0 */
/* Shows the progress of a command line tool on stderr (progress.h). */
#include "client/progress.h"

#include "client/table.h"
#include "sys/clock.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { REDRAW_MS = 100, LINE_MS = 5000, BAR_WIDTH = 30 };

void client_line_start(struct client_line *line, bool is_quiet)
{
    *line = (struct client_line){.is_terminal = isatty(STDERR_FILENO) == 1, .is_quiet = is_quiet};
}

/* Returns the least time between two updates. It is longer without a terminal, where each update adds a line. */
static uint64_t interval_ms(const struct client_line *line)
{
    return line->is_terminal ? REDRAW_MS : LINE_MS;
}

void client_line_set(struct client_line *line, const char *state, const char *text)
{
    uint64_t now_ms = clock_mono_ms();

    /* line->state may hold a truncated copy, so compare only as much as fits into it. */
    bool is_new_state = !line->is_drawn || strncmp(line->state, state, sizeof(line->state) - 1) != 0;
    if (line->is_quiet || (!is_new_state && now_ms - line->drawn_ms < interval_ms(line)))
        return;

    /* Replace control characters, so that the text cannot send commands to the terminal. Our own command,
     * "\r\033[K", erases the previous text and returns to the start of the line. */
    struct buf plain = BUF_INIT;
    client_append_printable(bytes_of_string(text), &plain);
    fprintf(stderr, line->is_terminal ? "\r\033[K%s" : "%s\n", buf_string(&plain));
    buf_done(&plain);
    fflush(stderr);

    line->drawn_ms = now_ms;
    line->is_drawn = true;
    snprintf(line->state, sizeof(line->state), "%s", state);
}

void client_line_end(struct client_line *line)
{
    if (line->is_drawn && line->is_terminal)
        fputc('\n', stderr);
}

void client_print_bar(double progress, struct buf *out)
{
    double fraction = MAX(progress, 0);
    fraction = MIN(fraction, 1);

    buf_append_string(out, "[");
    for (int i = 0; i < BAR_WIDTH; i++)
        buf_append_string(out, i < (int)(fraction * BAR_WIDTH) ? "#" : ".");
    buf_printf(out, "] %d %%", (int)(fraction * 100));
}

void client_progress_start(struct client_progress *progress, const char *label, const char *unit, uint64_t total,
                           bool is_quiet)
{
    *progress = (struct client_progress){.label = label, .unit = unit, .total = total, .started_ms = clock_mono_ms()};
    client_line_start(&progress->line, is_quiet);
}

void client_progress_print(const struct client_progress *progress, uint64_t done, uint64_t elapsed_ms, struct buf *out)
{
    char count[CLIENT_COUNT_SIZE], rate_text[CLIENT_COUNT_SIZE];
    uint64_t total = progress->total;
    uint64_t units_per_s = elapsed_ms > 0 ? (uint64_t)((double)done * 1000 / (double)elapsed_ms) : 0;

    buf_printf(out, "%s ", progress->label);
    if (total > 0 && progress->line.is_terminal)
        client_print_bar((double)done / (double)total, out);
    else if (total > 0)
        buf_printf(out, "%d %%", (int)((double)done / (double)total * 100));

    buf_printf(out, "%s%s %s, %s/s", total > 0 ? ", " : "", client_count_text(done, count), progress->unit,
               client_count_text(units_per_s, rate_text));
    if (total > done && units_per_s > 0)
        buf_printf(out, ", %" PRIu64 " s left", (total - done) / units_per_s + 1); /* + 1: never "0 s left" */
}

static void draw(struct client_progress *progress, uint64_t done, const char *state)
{
    struct buf text = BUF_INIT;
    client_progress_print(progress, done, clock_mono_ms() - progress->started_ms, &text);
    client_line_set(&progress->line, state, buf_string(&text));
    buf_done(&text);
}

void client_progress_set(struct client_progress *progress, uint64_t done)
{
    /* Work that ends within the first interval shows only its final line. */
    if (clock_mono_ms() - progress->started_ms >= interval_ms(&progress->line))
        draw(progress, done, /* state */ "");
}

void client_progress_end(struct client_progress *progress, uint64_t done)
{
    draw(progress, done, /* state */ "done"); /* a new state, so the line is always drawn */
    client_line_end(&progress->line);
}
