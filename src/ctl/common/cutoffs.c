/* SPDX-License-Identifier: Apache-2.0 */
/* Implements cutoffs.h. */
#include "ctl/common/cutoffs.h"

#include "ctl/common/show.h"
#include "sys/clock.h"
#include "text/times.h"

/* `given` is the value of the flag. */
static void append_cutoff(const char *word, const char *given, uint64_t read_ms, struct buf *out)
{
    uint64_t ago_ms;
    buf_printf(out, " %s ", word);
    if (read_ms != 0)
        ctl_append_time(read_ms, out);
    else /* a node of version 0.1 does not say */
        client_append_printable(bytes_of_string(given), out);

    if (given[0] == '-' && times_parse_duration(bytes_of_string(given + 1), UINT64_MAX, &ago_ms)) {
        buf_append_string(out, " (");
        times_append_duration(ago_ms, out);
        buf_append_string(out, " ago)");
    }
}

void ctl_append_cutoffs(const struct ctl_flags *flags, uint64_t since_ms, uint64_t before_ms, struct buf *out)
{
    if (flags->since != NULL)
        append_cutoff("since", flags->since, since_ms, out);
    if (flags->before != NULL)
        append_cutoff(flags->since != NULL ? "and before" : "before", flags->before, before_ms, out);
}

void ctl_append_ages(const json_t *limits, const char *separator, struct buf *out)
{
    static const struct {
        const char *member, *before_age, *before_date;
    } ages[] = {{"max_age", "Messages expire after ", ": at present, those from before "},
                {"max_idle", "A channel is emptied after ", " without a message: at present, if it has none since "}};

    uint64_t now_ms = clock_wall_ms(), age_ms;
    for (size_t i = 0; i < ARRAY_LEN(ages); i++) {
        if (!times_parse_duration(bytes_of_string(jtree_get_text(limits, ages[i].member, "")), UINT64_MAX, &age_ms))
            continue;
        buf_printf(out, "%s%s", separator, ages[i].before_age);
        times_append_duration(age_ms, out);
        buf_append_string(out, ages[i].before_date);
        ctl_append_time(age_ms < now_ms ? now_ms - age_ms : 1, out);
        buf_put_u8(out, '.');
    }
}
