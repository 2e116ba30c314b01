/* SPDX-License-Identifier: Apache-2.0 */
/* Shows what the server has found after an erasure (leftovers.h). */
#include "ctl/deletes/leftovers.h"

#include <inttypes.h>
#include <string.h>

#include "ctl/common/show.h"

/* Whoever sends a message chooses the id, so it is quoted for the shell. */
static void show_command(const json_t *channel)
{
    struct buf id = BUF_INIT;
    for (const char *at = jtree_get_text(channel, "channel_id", ""); *at != '\0'; at++)
        buf_append_bytes(&id, *at == '\'' ? bytes_of_string("'\\''") : bytes_of(at, 1));

    ctl_notice(
        "a match can be an accident; this forgets the first channel, and erases all messages that it has by then:");
    ctl_print_stderr("  lethectl erase --channel-type %" PRIu64 " --channel-id='%s' --forget-channels --file FILE\n",
                     jtree_get_u64(channel, "channel_type", 0), buf_string(&id));
    buf_done(&id);
}

static void show_named_channels(const json_t *leftovers)
{
    const json_t *channels = json_object_get(leftovers, "channels");
    if (json_array_size(channels) == 0)
        return;

    uint64_t count = jtree_get_u64(leftovers, "channel_count", 0);
    ctl_notice("an erased name is still in the id of %s (%" PRIu64 " empty):", client_plural(count, "channel").text,
               jtree_get_u64(leftovers, "empty_channel_count", 0));
    JTREE_EACH (channel, channels) {
        ctl_print_stderr("  %-12s  %" PRIu64 "/%s\n",
                         jtree_get_bool(channel, "empty", false) ? "empty" : "has messages",
                         jtree_get_u64(channel, "channel_type", 0), jtree_get_text(channel, "channel_id", ""));
    }
    if (count > json_array_size(channels))
        ctl_print_stderr("  and %" PRIu64 " more: see 'lethectl channel list'\n", count - json_array_size(channels));
    if (jtree_get_bool(json_array_get(channels, 0), "empty", false)) /* messages may be those of a new account */
        show_command(json_array_get(channels, 0));
}

static void show_named_setting(const json_t *setting)
{
    const char *kind = jtree_get_text(setting, "kind", "?"), *cure = "consumer remove";
    if (strcmp(kind, "rule") == 0)
        cure = "retention remove";
    else if (strcmp(kind, "hold") == 0)
        cure = "hold lift";
    ctl_notice("the own prefix is still stored in one of the %ss, '%s': see 'lethectl %s'", kind,
               jtree_get_text(setting, "name", "?"), cure);
}

void leftovers_show(const struct ctl *ctl, const json_t *erasure)
{
    const json_t *named = json_object_get(erasure, "named_channels");
    if (json_is_null(named))
        ctl_notice("the messages are erased, but the ids of channels may still contain the name: look for it with "
                   "'lethectl channel list', which needs the role 'read'");
    if (!ctl->is_json)
        show_named_channels(named);
    JTREE_EACH (setting, json_object_get(erasure, "named_settings"))
        show_named_setting(setting);

    uint64_t messages = jtree_get_u64(erasure, "newer_message_count", 0);
    uint64_t channels = jtree_get_u64(erasure, "newer_own_channel_count", 0);
    if (messages > 0 || channels > 0)
        ctl_notice("these came after the erasure began, and remain: %s%s%s; they may be those of a new account",
                   client_plural(messages, "message").text, channels > 0 ? " and " : "",
                   channels > 0 ? client_plural(channels, "own channel").text : "");
    if (!jtree_get_bool(erasure, "blocked", true))
        ctl_notice("the block of the user has been lifted since the erasure began");
}
