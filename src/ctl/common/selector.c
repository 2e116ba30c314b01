/* SPDX-License-Identifier: Apache-2.0 */
/* Builds a selector, the JSON conditions that choose messages in many channels, from flags. `erase`, `certificate
 * verify` and the `messages ...` commands use it. */
#include "base/selection.h"
#include "ctl/common/command.h"
#include "sys/file.h"

/* Reads user names, one per line, into a JSON array. An empty file gives an empty array, which the server refuses. */
static int read_users(const char *path, json_t **ret_users)
{
    struct buf text = BUF_INIT;
    struct why why = {0};
    int code = CTL_OK;
    if (file_read(path, SELECTION_USERS_MAX_BYTES + 1, &text, &why) != OK)
        code = ctl_fail(CTL_LOCAL, "%s", why.text);
    else
        *ret_users = json_array();
    for (struct bytes lines = buf_bytes(&text), name; code == CTL_OK && selection_next_user(&lines, &name);)
        json_array_append_new(*ret_users, jtree_bytes(name));
    buf_done(&text);
    return code;
}

static json_t *if_given(const char *text)
{
    return text == NULL ? NULL : jtree_text(text);
}

int ctl_selector(const struct ctl *ctl, json_t **ret_selector)
{
    const struct ctl_flags *flags = &ctl->flags;
    if (flags->from_uid != NULL && flags->users_file != NULL)
        return ctl_fail(CTL_USAGE, "give --from-uid or --from-uids, not both");
    json_t *users = if_given(flags->from_uid);
    int code = flags->users_file == NULL ? CTL_OK : read_users(flags->users_file, &users);
    if (code != CTL_OK)
        return code;
    *ret_selector =
        JTREE_OBJECT({flags->users_file != NULL ? "from_uids" : "from_uid", users},
                     {"channel_type", flags->has_channel_type ? jtree_u64(flags->channel_type) : NULL},
                     {"channel_id", if_given(flags->channel_id)}, {"channel_prefix", if_given(flags->channel_prefix)},
                     {"before", if_given(flags->before)}, {"all", flags->is_all ? json_true() : NULL});
    return CTL_OK;
}
