/* SPDX-License-Identifier: Apache-2.0 */
/* Implements the hidden command `lethectl __read`. */
#include "ctl/common/script.h"

#include "ctl/common/command.h"
#include "sys/clock.h"
#include "text/times.h"

#include <inttypes.h>
#include <string.h>

static enum err read_servers(const char *text, struct buf *out, struct why *why)
{
    struct flag_list given = {.count = 0};
    struct client_access access = {0};
    enum err err = flag_list_add(&given, text, why);
    if (err == OK && given.count == 0) /* client_access_init would take the default */
        err = why_set(why, ERR_BAD_PARAMETER, "no server given");
    if (err == OK)
        err = client_access_init(&access, &given, why);

    for (size_t i = 0; err == OK && i < access.servers.count; i++)
        buf_printf(out, "%s%s", i > 0 ? "," : "", access.servers.items[i]);
    client_access_done(&access);
    flag_list_done(&given);
    return err;
}

static enum err read_value(const char *kind, const char *flag, const char *text, struct buf *out, struct why *why)
{
    uint64_t ms = 0;
    enum err err = OK;
    if (strcmp(kind, "servers") == 0)
        return read_servers(text, out, why);

    if (strcmp(kind, "time") == 0)
        err = times_read(flag, bytes_of_string(text), clock_wall_ms(), TIMES_DAY_START, &ms, why);
    else if (strcmp(kind, "duration") != 0)
        err = why_set(why, ERR_BAD_PARAMETER, "KIND must be time, duration or servers");
    else if (!times_parse_duration(bytes_of_string(text), INT64_MAX / 2, &ms))
        err = why_set(why, ERR_BAD_PARAMETER, "%s needs a time like 30s, 5m, 2h or 7d", flag);

    if (err == OK)
        buf_printf(out, "%" PRIu64, ms);
    return err;
}

int ctl_read_for_script(int count, char **words)
{
    if (count != 3)
        return ctl_fail(CTL_USAGE, "usage: lethectl __read KIND FLAG TEXT");

    struct buf out = BUF_INIT;
    struct why why = {0};
    enum err err = read_value(words[0], words[1], words[2], &out, &why);
    buf_printf(&out, "%s\n", err == OK ? "" : why.text);
    int code = ctl_write_and_free(&out);
    return err == OK ? code : CTL_USAGE;
}
