/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the arguments of commands (slots, nodes, channels, ranges), and builds API paths from them. */
#include <inttypes.h>
#include <string.h>

#include "base/name.h"
#include "client/url.h"
#include "ctl/common/command.h"
#include "text/number.h"

/* Parses a number from min to max, or prints an error. `what` names the number in the error. */
static int parse_number(const char *what, const char *text, uint64_t min, uint64_t max, uint64_t *ret)
{
    if (number_parse(bytes_of_string(text), max, ret) && *ret >= min)
        return CTL_OK;
    return ctl_fail(CTL_USAGE, "%s '%s' is not a number from %" PRIu64 " to %" PRIu64, what, text, min, max);
}

int ctl_parse_slot(const char *text, uint64_t *ret_slot)
{
    return parse_number("slot", text, 0, SLOTS_MAX - 1, ret_slot);
}

int ctl_find_node(struct ctl *ctl, const char *text, uint64_t *ret_id)
{
    /* Text that has only digits is an id. Text that is neither an id nor a valid name gets its error from
     * parse_number. */
    if (!name_is_valid(bytes_of_string(text)) || text[strspn(text, "0123456789")] == '\0')
        return parse_number("node", text, 1, UINT16_MAX, ret_id);

    /* A node that is being replaced (state "leaving") and its successor can have the same name. If the request fails,
     * root is NULL and the loop finds nothing. */
    json_t *root = NULL;
    int code = ctl_get(ctl, "/v1/admin/placement", &root);
    *ret_id = 0; /* not found yet; ids begin at 1 */
    JTREE_EACH (node, json_object_get(root, "nodes")) {
        bool is_leaving = strcmp(jtree_get_text(node, "state", ""), "leaving") == 0;
        bool has_name = strcmp(jtree_get_text(node, "name", ""), text) == 0;
        if (has_name && (*ret_id == 0 || !is_leaving))
            *ret_id = jtree_get_u64(node, "id", 0);
    }
    json_decref(root);

    if (code == CTL_OK && *ret_id == 0)
        return ctl_fail(CTL_USAGE, "no node has the name '%s': see 'lethectl node list'", text);
    return code;
}

enum err ctl_parse_channel(const char *text, struct ctl_channel *ret_channel, struct why *why)
{
    size_t len = strcspn(text, "/");
    uint64_t type = 0;
    if (text[len] != '/' || !number_parse(bytes_of(text, len), UINT8_MAX, &type))
        return why_set(why, ERR_BAD_CHANNEL, "'%.80s' is not TYPE/ID, as in 2/room-1, with a TYPE from 0 to 255", text);

    const struct ctl_channel channel = {(uint8_t)type, text + len + 1};
    enum err err = channel_check((struct channel){channel.type, bytes_of_string(channel.id)}, why);
    if (err == OK)
        *ret_channel = channel;
    return err;
}

enum err ctl_parse_range(const char *text, uint64_t *ret_start, uint64_t *ret_end, struct why *why)
{
    size_t len = strcspn(text, "-");

    const char *end_text = text[len] == '-' ? text + len + 1 : text;
    if (!number_parse(bytes_of(text, len), INT64_MAX, ret_start) ||
        !number_parse(bytes_of_string(end_text), INT64_MAX, ret_end))
        return why_set(why, ERR_BAD_RANGE, "'%.60s' is not a seq or a range, as in 7 or 100-200", text);

    if (*ret_start == 0 || *ret_start > *ret_end)
        return why_set(why, ERR_BAD_RANGE, "'%.60s' must run upwards from at least 1", text);
    return OK;
}

void ctl_channel_path(const struct ctl_channel *channel, const char *suffix, struct buf *path)
{
    buf_printf(path, "/v1/channels/%u/", channel->type);
    client_url_append_encoded(path, bytes_of_string(channel->id));
    buf_append_string(path, suffix);
}

int ctl_check_own_id(const struct ctl_flags *flags)
{
    if (flags->client_msg_no == NULL && (flags->from_uid != NULL || flags->sent_before != NULL))
        return ctl_fail(CTL_USAGE, "--from-uid and --sent-before need --client-msg-no here");
    return CTL_OK;
}

void ctl_message_path(const struct ctl_flags *flags, const struct ctl_channel *channel, uint64_t seq, struct buf *path)
{
    ctl_channel_path(channel, "/messages", path);
    if (flags->client_msg_no == NULL) {
        buf_printf(path, "/%" PRIu64, seq);
        return;
    }

    buf_append_string(path, ":find");
    client_url_append_query(path, "client_msg_no", flags->client_msg_no);
    if (flags->from_uid != NULL)
        client_url_append_query(path, "from_uid", flags->from_uid);
    if (flags->sent_before != NULL)
        client_url_append_query(path, "sent_before", flags->sent_before);
}

bool ctl_is_yes(const char *line)
{
    static const char *const words[] = {"y", "yes"};
    size_t start = strspn(line, " \t");
    size_t len = strcspn(line + start, " \t\r\n");

    for (size_t i = 0; i < ARRAY_LEN(words); i++)
        if (strlen(words[i]) == len && strncasecmp(line + start, words[i], len) == 0)
            return true;
    return false;
}
