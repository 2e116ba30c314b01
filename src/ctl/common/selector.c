/* SPDX-License-Identifier: Apache-2.0 */
/* Builds a selector from flags. `erase`, `certificate verify` and the `messages ...` commands use it. */
#include "ctl/common/users.h"

/* Returns text as a JSON string. Returns NULL for NULL, so that JTREE_OBJECT leaves out the member. */
static json_t *text_if_given(const char *text)
{
    return text == NULL ? NULL : jtree_text(text);
}

int ctl_build_selector(struct ctl *ctl, json_t **ret_selector)
{
    const struct ctl_flags *flags = &ctl->flags;
    if (flags->from_uid != NULL && flags->users_file != NULL)
        return ctl_fail(CTL_USAGE, "give --from-uid or --from-uids, not both");

    /* `users` is one name (--from-uid), an array of names (--from-uids FILE), or NULL. */
    json_t *users = text_if_given(flags->from_uid);
    int code = flags->users_file == NULL ? CTL_OK : ctl_read_users(ctl, &users);
    if (code != CTL_OK)
        return code;

    *ret_selector = JTREE_OBJECT(
        {flags->users_file != NULL ? "from_uids" : "from_uid", users},
        {"channel_type", flags->has_channel_type ? jtree_u64(flags->channel_type) : NULL},
        {"channel_id", text_if_given(flags->channel_id)}, {"channel_prefix", text_if_given(flags->channel_prefix)},
        {"since", text_if_given(flags->since)}, {"before", text_if_given(flags->before)},
        {"all", flags->is_all ? json_true() : NULL}, {"own_prefix", text_if_given(flags->own_prefix)},
        {"force_prefix", flags->forces_prefix ? json_true() : NULL});
    return CTL_OK;
}
