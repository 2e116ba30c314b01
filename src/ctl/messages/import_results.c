/* SPDX-License-Identifier: Apache-2.0 */
/* Counts and reports the outcomes of an import's lines, and stops the import. Thread: any. */
#include "ctl/messages/import.h"

#include "ctl/common/show.h"
#include "sys/clock.h"

#include <stdio.h>

static const char *const notes[OUTCOMES] = {
    [RETIMED] = "stored with another time, because the line has none, or one before the previous message",
    [DIFFERENT] = "left unchanged, although the stored text differs",
    [DELETED] = "not stored: deleted here before, or not later than an earlier import",
    [BLOCKED] = "not stored: the sender is blocked",
};

void import_stop(struct import *import, int code)
{
    mutex_lock(&import->mutex);
    import->is_broken = true;
    if (import->code == CTL_OK)
        import->code = code;
    cond_broadcast(&import->changed);
    mutex_unlock(&import->mutex);
}

bool import_is_broken(struct import *import)
{
    mutex_lock(&import->mutex);
    bool ret = import->is_broken;
    mutex_unlock(&import->mutex);
    return ret;
}

void import_count(struct import *import, uint64_t line, enum outcome outcome)
{
    mutex_lock(&import->mutex);
    import->counts[outcome]++;
    import->counts[STORED] += outcome == RETIMED;
    import->counts[KNOWN] += outcome == DIFFERENT;
    if (import->ctl->flags.is_dry_run && notes[outcome] != NULL)
        fprintf(stderr, "line %llu would be %s\n", (unsigned long long)line, notes[outcome]);
    mutex_unlock(&import->mutex);
}

void import_fail_lines(struct import *import, uint64_t first, uint64_t last, int code, const char *text)
{
    mutex_lock(&import->mutex);
    import->counts[FAILED] += last - first + 1;
    if (import->code == CTL_OK)
        import->code = code;
    if (first == last)
        ctl_print_stderr("line %llu: %s\n", (unsigned long long)first, text);
    else
        ctl_print_stderr("lines %llu to %llu: %s\n", (unsigned long long)first, (unsigned long long)last, text);
    mutex_unlock(&import->mutex);
}

void import_pause_or_stop(struct import *import, unsigned tries, uint64_t line, const char *problem)
{
    if (tries < RETRIES_MAX)
        ctl_sleep_ms(RETRY_MS);
    else
        import_stop(import, ctl_fail(CTL_UNREACHABLE, "line %llu has no result after %d attempts: %s",
                                     (unsigned long long)line, RETRIES_MAX, problem));
}

bool import_is_transient(int status)
{
    return status == 0 || status == 429 || status == 500 || status == 503 || status == 504 || status == 507;
}

int import_report(struct import *import, uint64_t started_ms)
{
    char stored[CLIENT_COUNT_SIZE], rate[CLIENT_COUNT_SIZE];
    const uint64_t *counts = import->counts;
    uint64_t elapsed_ms = clock_mono_ms() - started_ms + 1;
    struct buf out = BUF_INIT;
    if (import->ctl->is_json) {
        jtree_append_take(
            &out,
            JTREE_OBJECT({"stored", jtree_u64(counts[STORED])}, {"holes_and_settings", jtree_u64(counts[OTHER_STORED])},
                         {"duplicates", jtree_u64(counts[KNOWN])}, {"deleted", jtree_u64(counts[DELETED])},
                         {"blocked", jtree_u64(counts[BLOCKED])}, {"failed", jtree_u64(counts[FAILED])},
                         {"other_time", jtree_u64(counts[RETIMED])}, {"other_text", jtree_u64(counts[DIFFERENT])},
                         {"elapsed_ms", jtree_u64(elapsed_ms)}));
    } else {
        buf_printf(&out, "%s %s", import->ctl->flags.is_dry_run ? "dry run: would store" : "stored",
                   client_plural(counts[STORED], "message").text);
        if (counts[OTHER_STORED] > 0)
            buf_printf(&out, " and %s %s", client_count_text(counts[OTHER_STORED], stored),
                       counts[OTHER_STORED] == 1 ? "hole or setting" : "holes and settings");
        buf_printf(&out, " in %.1f s (%s/s), %llu already existed, %llu failed\n", (double)elapsed_ms / 1000,
                   client_count_text(counts[STORED] * 1000 / elapsed_ms, rate), (unsigned long long)counts[KNOWN],
                   (unsigned long long)counts[FAILED]);
    }
    int code = import->ctl->is_json ? ctl_write_json(import->ctl, buf_bytes(&out), NULL) : ctl_write(buf_bytes(&out));
    buf_done(&out);
    for (enum outcome outcome = RETIMED; outcome < OUTCOMES; outcome++)
        if (counts[outcome] > 0)
            fprintf(stderr, "%s %s %s\n", client_plural(counts[outcome], "message").text,
                    import->ctl->flags.is_dry_run ? "would be"
                    : counts[outcome] == 1        ? "was"
                                                  : "were",
                    notes[outcome]);
    if (counts[DELETED] + counts[BLOCKED] > 0)
        code = CTL_REFUSED;
    if (import->is_broken)
        ctl_fail(import->code, "stopped; to continue, repeat the command");
    return import->code != CTL_OK ? import->code : code;
}
