/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a list of users, and reports on its names by their lines (users.h). docs/examples/verify_certificate.py must
 * read a list in the same way. */
#include "ctl/common/users.h"

#include "base/message.h"
#include "base/user_list.h"
#include "base/utf8.h"
#include "ctl/common/show.h"
#include "sys/file.h"
#include "text/lines.h"

enum { USERS_FILE_MAX_BYTES = 2 * SELECTION_USERS_MAX_BYTES }; /* leaves room for line ends */

/* Returns why a line cannot be a name, or NULL. */
static const char *find_mistake(struct bytes name)
{
    if (!utf8_is_valid(name))
        return "is not in UTF-8";
    for (size_t i = 0; i < name.len; i++)
        if (name.data[i] < ' ')
            return name.data[i] == '\t' ? "has a tab" : "has a control character, or is not in UTF-8";
    if (name.len > MESSAGE_FROM_UID_MAX_BYTES)
        return "has over 255 bytes; each name needs a line of its own";
    return NULL;
}

static int read_lines(const char *path, json_t *lines)
{
    struct buf file = BUF_INIT;
    struct why why = {0};
    int code = CTL_OK;
    if (file_read(path, USERS_FILE_MAX_BYTES, &file, &why) != OK)
        code = ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);

    struct bytes text = buf_bytes(&file);
    for (size_t number = 1; code == CTL_OK && text.len > 0; number++) {
        struct bytes name = lines_trim(lines_take(&text));
        if (name.len == 0)
            continue;
        const char *mistake = find_mistake(name);
        if (mistake != NULL)
            code = ctl_fail(CTL_USAGE, "%s: line %zu %s", path, number, mistake);
        else if (json_object_getn(lines, (const char *)name.data, name.len) == NULL)
            json_object_setn_new(lines, (const char *)name.data, name.len, jtree_u64(number));
    }
    buf_done(&file);
    return code == CTL_OK && json_object_size(lines) == 0 ? ctl_fail(CTL_USAGE, "%s names no user", path) : code;
}

int ctl_read_users(struct ctl *ctl, json_t **ret_users)
{
    if (ctl->user_lines == NULL) {
        ctl->user_lines = json_object();
        int code = read_lines(ctl->flags.users_file, ctl->user_lines);
        if (code != CTL_OK)
            return code;
    }

    const char *name;
    const json_t *line;
    *ret_users = json_array();
    json_object_foreach (ctl->user_lines, name, line)
        json_array_append_new(*ret_users, jtree_text(name));
    return CTL_OK;
}

int ctl_check_stray_users(const struct ctl *ctl)
{
    const char *name;
    const json_t *line;
    int code = CTL_OK;
    json_object_foreach (ctl->user_lines, name, line) {
        const char *stray = user_list_find_stray(bytes_of_string(name));
        if (stray != NULL)
            code = ctl_fail(CTL_USAGE, "%s: line %lld %s", ctl->flags.users_file, json_integer_value(line), stray);
    }
    if (code != CTL_OK)
        ctl_notice("if a sender is really spelt so, give that name with --from-uid");
    return code;
}

void ctl_append_unmatched(const struct ctl *ctl, struct bytes name, struct buf *out)
{
    const json_t *line = json_object_getn(ctl->user_lines, (const char *)name.data, name.len);
    buf_append_string(out, "NOTHING MATCHED: ");
    if (line != NULL)
        buf_printf(out, "line %lld: ", json_integer_value(line));
    buf_append_string(out, "found no message of ");
    client_append_printable(name, out);
    buf_append_string(out, ". Names must match exactly, also in case and accents.\n");
}

void ctl_report_unmatched(const struct ctl *ctl, const json_t *reply)
{
    const json_t *names = json_object_get(reply, "unmatched_from_uids");
    if (!json_is_array(names) && json_object_size(ctl->user_lines) > 1)
        ctl_notice("the server has not said whether each name has matched a message");

    struct buf text = BUF_INIT;
    JTREE_EACH (name, names) {
        buf_clear(&text);
        ctl_append_unmatched(ctl, bytes_of(json_string_value(name), json_string_length(name)), &text);
        ctl_print_stderr("%s", buf_string(&text));
    }
    buf_done(&text);
}
