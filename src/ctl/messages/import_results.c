/* SPDX-License-Identifier: Apache-2.0 */
/* Counts what became of each line of an import, reports failures and totals to the user, and stops an import that
 * cannot continue. Thread: any. */
#include "ctl/messages/import.h"

#include "ctl/common/show.h"
#include "sys/clock.h"

#include <inttypes.h>
#include <stdio.h>

/* What the user is told about the outcomes that need an explanation. */
static const char *const notes[OUTCOMES] = {
    [RETIMED] = "stored with another time, because the line has none, or one before the previous message",
    [PAYLOAD_DIFFERS] = "left unchanged, although the stored text differs",
    [DELETED] = "not stored: deleted here before, or not later than an earlier import",
    [BLOCKED] = "not stored: the sender is blocked",
    [ERASED] = "left out: covered by an erasure",
};

void import_stop(struct import *import, int code)
{
    mutex_lock(&import->mutex);
    import->has_stopped = true;
    if (import->exit_code == CTL_OK)
        import->exit_code = code;
    cond_broadcast(&import->changed);
    mutex_unlock(&import->mutex);
}

bool import_has_stopped(struct import *import)
{
    mutex_lock(&import->mutex);
    bool ret = import->has_stopped;
    mutex_unlock(&import->mutex);
    return ret;
}

void import_count_outcome(struct import *import, uint64_t line, enum outcome outcome)
{
    mutex_lock(&import->mutex);
    import->counts[outcome]++;

    /* These two outcomes are special cases of others, and count as both. */
    if (outcome == RETIMED)
        import->counts[STORED]++;
    if (outcome == PAYLOAD_DIFFERS)
        import->counts[DUPLICATE]++;

    if (import_is_dry_run(import) && notes[outcome] != NULL)
        fprintf(stderr, "line %" PRIu64 " would be %s\n", line, notes[outcome]);
    mutex_unlock(&import->mutex);
}

void import_fail_lines(struct import *import, uint64_t first, uint64_t last, int code, const char *text)
{
    mutex_lock(&import->mutex);
    import->counts[FAILED] += last - first + 1;
    if (import->exit_code == CTL_OK)
        import->exit_code = code;

    if (first == last)
        ctl_print_line("line %" PRIu64 ": %s", first, text);
    else
        ctl_print_line("lines %" PRIu64 " to %" PRIu64 ": %s", first, last, text);
    mutex_unlock(&import->mutex);
}

void import_pause_or_stop(struct import *import, unsigned tries, uint64_t line, const char *problem)
{
    if (tries < RETRIES_MAX)
        ctl_sleep_ms(RETRY_MS);
    else
        import_stop(import, ctl_fail(CTL_UNREACHABLE, "line %" PRIu64 " has no result after %d attempts: %s", line,
                                     RETRIES_MAX, problem));
}

bool import_is_transient_status(int status)
{
    /* No reply, too many requests, an internal error, unavailable, a timeout, or a full disk. */
    return status == 0 || status == 429 || status == 500 || status == 503 || status == 504 || status == 507;
}

/* Writes the number of lines with each outcome to stdout, as JSON. Returns an exit code. */
static int write_totals_json(const struct import *import, uint64_t elapsed_ms)
{
    const uint64_t *counts = import->counts;
    struct buf out = BUF_INIT;
    jtree_append_take(
        &out, JTREE_OBJECT({"stored", jtree_u64(counts[STORED])},
                           {"holes_and_settings", jtree_u64(counts[HOLE_OR_SETTING_STORED])},
                           {"duplicates", jtree_u64(counts[DUPLICATE])},
                           {"deleted", jtree_u64(counts[DELETED] + counts[ERASED])},
                           {"blocked", jtree_u64(counts[BLOCKED])}, {"erased", jtree_u64(counts[ERASED])},
                           {"failed", jtree_u64(counts[FAILED])}, {"other_time", jtree_u64(counts[RETIMED])},
                           {"other_text", jtree_u64(counts[PAYLOAD_DIFFERS])}, {"elapsed_ms", jtree_u64(elapsed_ms)}));

    int code = ctl_write_json(import->ctl, buf_bytes(&out), /* list */ NULL);
    buf_done(&out);
    return code;
}

/* Writes the line that sums up the import to stdout. elapsed_ms must not be 0. Returns an exit code. */
static int write_totals_text(const struct import *import, uint64_t elapsed_ms)
{
    char others[CLIENT_COUNT_SIZE], rate[CLIENT_COUNT_SIZE];
    const uint64_t *counts = import->counts;
    struct buf out = BUF_INIT;

    buf_printf(&out, "%s %s", import_is_dry_run(import) ? "dry run: would store" : "stored",
               client_plural(counts[STORED], "message").text);
    if (counts[HOLE_OR_SETTING_STORED] > 0)
        buf_printf(&out, " and %s %s", client_count_text(counts[HOLE_OR_SETTING_STORED], others),
                   counts[HOLE_OR_SETTING_STORED] == 1 ? "hole or setting" : "holes and settings");

    buf_printf(&out, " in %.1f s (%s/s), %" PRIu64 " already existed, %" PRIu64 " failed\n", (double)elapsed_ms / 1000,
               client_count_text(counts[STORED] * 1000 / elapsed_ms, rate), counts[DUPLICATE], counts[FAILED]);
    return ctl_write_and_free(&out);
}

/* Tells the user how many messages were not stored exactly as the input has them, and why. */
static void print_notes(const struct import *import)
{
    for (enum outcome outcome = RETIMED; outcome < OUTCOMES; outcome++) {
        uint64_t count = import->counts[outcome];
        if (count == 0)
            continue;

        const char *verb = count == 1 ? "was" : "were";
        if (import_is_dry_run(import))
            verb = "would be";
        fprintf(stderr, "%s %s %s\n", client_plural(count, "message").text, verb, notes[outcome]);
    }
}

/* Prints a line for each channel that has stopped. Returns whether one of them has stopped at a failed line of its
 * own, as opposed to a stray line. */
static bool print_stopped_channels(const struct import *import)
{
    bool has_own_failure = false;
    for (const struct import_target *target = import->first_target; target != NULL; target = target->next) {
        if (target->failed_line != 0)
            ctl_print_line("channel %u/%s has stopped at line %" PRIu64 "", target->channel.type, target->id,
                           target->failed_line);
        else if (target->is_stopped_by_stray)
            ctl_print_line("channel %u/%s has stopped, because line %" PRIu64 " may belong to it", target->channel.type,
                           target->id, target->stray_line);
        has_own_failure = has_own_failure || target->failed_line != 0;
    }
    return has_own_failure;
}

/* Says what to do about the lines that have failed. */
static void print_advice(const struct import *import)
{
    bool has_channel_with_failed_line = print_stopped_channels(import);
    if (has_channel_with_failed_line)
        fputs("to continue a channel, correct or remove the line at which it has stopped, and import again\n", stderr);

    /* Now the failed lines whose channel is unknown. Later lines of the same channel may have been sent. */
    for (uint32_t i = 0; i < import->strays.count; i++) {
        uint64_t line = import->strays.lines[i];
        const char *advice = "can still be added: correct or remove it";

        /* A repeated import must not store a message twice. If a line has no seq, the server recognizes it by its
         * position, such as "the first message of this channel with this timestamp". Correcting a failed line above it
         * could turn "first" into "second", and the message would be stored again. So a failed line may stay in its
         * place only if no line below it was sent without a seq. */
        if (line < import->last_sent_line_without_seq)
            advice = "can no longer be added in its place: remove it, or correct it and move it to the end of the file";
        fprintf(stderr, "line %" PRIu64 " %s, and import again\n", line, advice);
    }
}

int import_report(struct import *import, uint64_t started_ms)
{
    /* The + 1 prevents a division by 0. */
    uint64_t elapsed_ms = clock_mono_ms() - started_ms + 1;
    int write_code =
        import->ctl->is_json ? write_totals_json(import, elapsed_ms) : write_totals_text(import, elapsed_ms);
    print_notes(import);
    if (!import_is_dry_run(import))
        print_advice(import);

    if (import->has_stopped)
        ctl_notice("stopped; to continue, %srepeat the command",
                   import->exit_code == CTL_LOCAL_ERROR ? "remove the cause and " : "");
    if (import->exit_code != CTL_OK)
        return import->exit_code;

    /* Exit with an error also if the server has left out messages, because they were deleted there earlier, or because
     * their sender is blocked. Such lines do not count as failed, and so have not set import->exit_code. */
    if (import->counts[DELETED] > 0 || import->counts[BLOCKED] > 0)
        return CTL_REFUSED;
    return write_code;
}
