/* SPDX-License-Identifier: Apache-2.0 */
/* A job forgets only empty channels to which the index of senders still leads. Other channels can be named after the
 * user too. A match can be an accident, so the operator decides about them. */
#include "ctl/deletes/leftovers.h"

#include <inttypes.h>
#include <string.h>

#include "client/url.h"
#include "ctl/common/show.h"

enum { LISTED_MAX = 100 };

struct leftover_search {
    const char *user;     /* NULL if there are several */
    const json_t *users;  /* NULL if there is one */
    const char *only_id;  /* NULL: any */
    json_t *empty, *used; /* each has at most LISTED_MAX channels */
    uint64_t count, empty_count;
};

static bool has_name(const struct leftover_search *search, const char *id)
{
    JTREE_EACH (user, search->users) {
        if (strstr(id, json_string_value(user)) != NULL)
            return true;
    }
    return search->user != NULL && strstr(id, search->user) != NULL;
}

static int add_if_named(const json_t *channel, void *arg)
{
    struct leftover_search *search = arg;
    const char *id = jtree_get_text(channel, "channel_id", "");
    if ((search->only_id != NULL && strcmp(id, search->only_id) != 0) || !has_name(search, id))
        return CTL_OK;

    bool is_empty = jtree_get_u64(channel, "message_count", 1) == 0;
    json_t *list = is_empty ? search->empty : search->used;
    search->count++;
    search->empty_count += is_empty;
    if (json_array_size(list) < LISTED_MAX)
        json_array_append_new(list, JTREE_OBJECT({"channel_type", jtree_u64(jtree_get_u64(channel, "channel_type", 0))},
                                                 {"channel_id", jtree_text(id)}, {"empty", json_boolean(is_empty)}));
    return CTL_OK;
}

json_t *leftovers_find(struct ctl *ctl, const json_t *selector)
{
    struct leftover_search search = {.user = jtree_get_text(selector, "from_uid", NULL),
                                     .users = json_object_get(selector, "from_uids"),
                                     .only_id = jtree_get_text(selector, "channel_id", NULL)};
    if (search.user == NULL && search.users == NULL)
        return NULL;

    struct buf path = BUF_INIT;
    const char *prefix = jtree_get_text(selector, "channel_prefix", search.only_id);
    buf_append_string(&path, "/v1/channels");
    if (json_object_get(selector, "channel_type") != NULL)
        client_url_append_query_u64(&path, "channel_type", jtree_get_u64(selector, "channel_type", 0));
    if (prefix != NULL)
        client_url_append_query(&path, "channel_prefix", prefix);

    json_t *listed = search.empty = json_array();
    search.used = json_array();
    int code = ctl_each_list_item(ctl, buf_string(&path), "channels", UINT64_MAX, add_if_named, &search, NULL);
    for (size_t i = 0; i < json_array_size(search.used) && json_array_size(listed) < LISTED_MAX; i++)
        json_array_append(listed, json_array_get(search.used, i));
    json_decref(search.used);
    buf_done(&path);

    if (code != CTL_OK) {
        ctl_notice("the messages are erased, but the ids of channels may still contain the name: look for it with "
                   "'lethectl channel list', which needs the role 'read'");
        json_decref(listed);
        return json_null();
    }
    return JTREE_OBJECT({"channel_count", jtree_u64(search.count)},
                        {"empty_channel_count", jtree_u64(search.empty_count)}, {"channels", listed});
}

static bool has_own_prefix(const struct ctl *ctl, const json_t *item, const char *member)
{
    return bytes_has_prefix(bytes_of_string(jtree_get_text(item, member, "")), bytes_of_string(ctl->flags.own_prefix));
}

/* `list` is the member of the reply to `path`, and `cure` the command that removes one of its items. */
static void warn_of_settings(struct ctl *ctl, const char *path, const char *list, const char *cure)
{
    json_t *reply = NULL;
    (void)ctl_get_quietly(ctl, path, &reply); /* a token that erases may lack the role for these */
    JTREE_EACH (item, json_object_get(reply, list)) {
        if (has_own_prefix(ctl, item, "channel_prefix") || has_own_prefix(ctl, item, "channel_id"))
            ctl_notice("the own prefix is still stored in one of the %s, '%s': see 'lethectl %s'", list,
                       jtree_get_text(item, "name", "?"), cure);
    }
    json_decref(reply);
}

uint64_t leftovers_count_own(struct ctl *ctl)
{
    if (ctl->flags.own_prefix == NULL)
        return 0;
    warn_of_settings(ctl, "/v1/retention", "rules", "retention remove");
    warn_of_settings(ctl, "/v1/admin/holds", "holds", "hold lift");
    warn_of_settings(ctl, "/v1/consumers", "consumers", "consumer remove");

    struct buf path = BUF_INIT;
    json_t *reply = NULL;
    buf_append_string(&path, "/v1/channels");
    client_url_append_query(&path, "channel_prefix", ctl->flags.own_prefix);
    if (ctl->flags.has_channel_type)
        client_url_append_query_u64(&path, "channel_type", ctl->flags.channel_type);
    (void)ctl_get_quietly(ctl, buf_string(&path), &reply); /* leftovers_find has told of a missing role */

    uint64_t ret = json_array_size(json_object_get(reply, "channels"));
    json_decref(reply);
    buf_done(&path);
    return ret;
}

/* Whoever sends a message chooses the id, so it is quoted for the shell. */
static void show_command(const json_t *channel)
{
    struct buf id = BUF_INIT;
    for (const char *at = jtree_get_text(channel, "channel_id", ""); *at != '\0'; at++)
        buf_append_bytes(&id, *at == '\'' ? bytes_of_string("'\\''") : bytes_of(at, 1));

    ctl_notice("a match can be an accident; this forgets the first channel, and erases all messages that it has:");
    ctl_print_stderr("  lethectl erase --channel-type %" PRIu64 " --channel-id='%s' --forget-channels --file FILE\n",
                     jtree_get_u64(channel, "channel_type", 0), buf_string(&id));
    buf_done(&id);
}

void leftovers_show(const json_t *leftovers)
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
    show_command(json_array_get(channels, 0));
}
