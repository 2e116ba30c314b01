/* SPDX-License-Identifier: Apache-2.0 */
/* Builds a selector from flags. `erase`, `certificate verify` and the `messages ...` commands use it. */
#include "base/selection.h"
#include "base/utf8.h"
#include "ctl/common/command.h"
#include "sys/file.h"

enum { USERS_FILE_MAX_BYTES = 2 * SELECTION_USERS_MAX_BYTES }; /* leaves room for line ends */

/* Returns a line without what editors on Windows add: a byte order mark before it, and a carriage return after it. */
static struct bytes strip_bom_and_cr(struct bytes line)
{
    line = utf8_skip_bom(line);
    if (line.len > 0 && line.data[line.len - 1] == '\r')
        line.len--;
    return line;
}

/* Returns why a line of the --from-uids file cannot be a user name, or NULL if it can. This catches mistakes that an
 * editor does not show. A name with such a mistake matches no message, so the user's messages would silently stay. */
static const char *find_mistake(struct bytes name)
{
    if (name.len == 0)
        return "is empty";
    if (!utf8_is_valid(name))
        return "is not in UTF-8";
    for (size_t i = 0; i < name.len; i++)
        if (name.data[i] < ' ')
            return "has a control character";
    if (name.data[0] == ' ' || name.data[name.len - 1] == ' ')
        return "begins or ends with a space";
    return NULL;
}

/* Reads the file of --from-uids, which has one user name per line, into a JSON array. Prints errors, and returns an
 * exit code. */
static int read_users(const char *path, json_t **ret_users)
{
    struct buf text = BUF_INIT;
    struct why why = {0};
    int code = CTL_OK;
    if (file_read(path, USERS_FILE_MAX_BYTES, &text, &why) != OK)
        code = ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
    else if (text.len == 0)
        code = ctl_fail(CTL_USAGE, "%s names no user", path);

    /* Each earlier line has added one user, so the size of the array also gives the line number. */
    json_t *users = json_array();
    for (struct bytes lines = buf_bytes(&text), line; code == CTL_OK && selection_next_user(&lines, &line);) {
        const char *mistake = find_mistake(strip_bom_and_cr(line));
        if (mistake != NULL)
            code = ctl_fail(CTL_USAGE, "%s: line %zu %s", path, json_array_size(users) + 1, mistake);
        else
            json_array_append_new(users, jtree_bytes(strip_bom_and_cr(line)));
    }
    buf_done(&text);

    if (code == CTL_OK)
        *ret_users = users;
    else
        json_decref(users);
    return code;
}

/* Returns text as a JSON string. Returns NULL for NULL, so that JTREE_OBJECT leaves out the member. */
static json_t *text_if_given(const char *text)
{
    return text == NULL ? NULL : jtree_text(text);
}

int ctl_build_selector(const struct ctl *ctl, json_t **ret_selector)
{
    const struct ctl_flags *flags = &ctl->flags;
    if (flags->from_uid != NULL && flags->users_file != NULL)
        return ctl_fail(CTL_USAGE, "give --from-uid or --from-uids, not both");

    /* `users` is one name (--from-uid), an array of names (--from-uids FILE), or NULL. */
    json_t *users = text_if_given(flags->from_uid);
    int code = flags->users_file == NULL ? CTL_OK : read_users(flags->users_file, &users);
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
