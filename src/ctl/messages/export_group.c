/* SPDX-License-Identifier: Apache-2.0 */
/* Reads small channels through POST /v1/channels:sync (export_group.h). */
#include "ctl/messages/export_group.h"

#include <string.h>

#include "text/jwrite.h"

enum {
    CHANNELS_MAX = 1000,
    /* A sync gives each slot an equal share of 1 MiB, but at least 16 KiB. It leaves out what does not fit. */
    SMALL_BYTES = 8 * 1024,
    GROUP_BYTES = 512 * 1024,
    MESSAGE_BYTES = 200 /* without its payload */
};

static uint64_t bytes_of_listed(const json_t *listed)
{
    return jtree_get_u64(listed, "bytes", 0) + MESSAGE_BYTES * jtree_get_u64(listed, "message_count", 0);
}

/* A sync does not tell skipped seqs from deleted ones. */
static bool is_small(const json_t *listed)
{
    return bytes_of_listed(listed) <= SMALL_BYTES && json_array_size(json_object_get(listed, "skipped")) == 0;
}

bool export_group_add(struct export_group *group, const json_t *listed)
{
    if (group->listed == NULL)
        group->listed = json_array();
    json_array_append(group->listed, (json_t *)(uintptr_t)listed);
    group->bytes += is_small(listed) ? bytes_of_listed(listed) : 0;
    return group->bytes >= GROUP_BYTES || json_array_size(group->listed) >= CHANNELS_MAX;
}

/* Leaves *ret_reply NULL if the group has no small channel. */
static int read_small(struct ctl *ctl, const struct export_group *group, struct jvalue **ret_reply)
{
    struct buf body = BUF_INIT;
    size_t count = 0;
    buf_append_string(&body, "{\"channels\":[");
    JTREE_EACH (listed, group->listed) {
        if (!is_small(listed))
            continue;
        buf_append_string(&body, count++ == 0 ? "{" : ",{");
        jwrite_member_u64(&body, "channel_type", jtree_get_u64(listed, "channel_type", 0));
        jwrite_member_text(&body, "channel_id", jtree_get_text(listed, "channel_id", ""));
        buf_append_string(&body, "}");
    }
    buf_append_string(&body, "]}");

    struct client_reply reply;
    struct why why = {0};
    const struct client_request request = {.method = CLIENT_POST,
                                           .path = "/v1/channels:sync",
                                           .content_type = "application/json",
                                           .body = buf_bytes(&body),
                                           .may_repeat = true};
    client_reply_init(&reply);
    int code = count == 0 ? CTL_OK : ctl_call(ctl, &request, &reply);
    if (code == CTL_OK && count > 0 && client_json_read(buf_bytes(&reply.body), ret_reply, &why) != OK)
        code = ctl_fail(CTL_REFUSED, "%s: the reply is %s", reply.server, why.text);

    client_reply_done(&reply);
    buf_done(&body);
    return code;
}

static bool is_same_channel(const json_t *listed, const struct jvalue *synced)
{
    return synced != NULL && client_json_u64(synced, "channel_type", 0) == jtree_get_u64(listed, "channel_type", 0) &&
           strcmp(client_json_text(synced, "channel_id", ""), jtree_get_text(listed, "channel_id", "")) == 0;
}

/* While the last seq stays, a channel can only lose messages. So with as many as were listed, none is missing for
 * another reason than a delete, such as damage or the size of the reply. An item with an error has no last seq.
 * Only pages count the expired messages that they leave out. */
static bool is_whole(const json_t *listed, const struct jvalue *synced)
{
    return !client_json_bool(synced, "may_repeat", false) &&
           client_json_u64(synced, "last_seq", UINT64_MAX) == jtree_get_u64(listed, "last_seq", 0) &&
           client_json_count(client_json_find(synced, "messages")) ==
               jtree_get_u64(listed, "message_count", UINT64_MAX);
}

int export_group_visit(struct ctl *ctl, struct export_group *group, export_group_visitor *visit, void *arg)
{
    struct jvalue *reply = NULL;
    int code = read_small(ctl, group, &reply);

    /* The reply has the order of the request, but can leave channels out. */
    const struct jvalue *next = client_json_first(client_json_find(reply, "channels"));
    JTREE_EACH (listed, group->listed) {
        if (code != CTL_OK)
            break;
        const struct jvalue *synced = is_same_channel(listed, next) ? next : NULL;
        next = synced != NULL ? next->next : next;
        code = visit(listed, is_whole(listed, synced) ? synced : NULL, arg);
    }

    client_json_free(reply);
    export_group_done(group);
    return code;
}

void export_group_done(struct export_group *group)
{
    json_decref(group->listed);
    *group = (struct export_group){0};
}
