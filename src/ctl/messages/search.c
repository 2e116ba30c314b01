/* SPDX-License-Identifier: Apache-2.0 */
/* The command `search`: shows the messages that have all given words, the newest first. */
#include <inttypes.h>

#include "client/json.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "sys/clock.h"
#include "text/jwrite.h"

enum { DEFAULT_HITS = 20, PAGE_MAX_HITS = 1000, HITS_MAX = 10000 };

/* The hits so far, both as a table and as the items of a JSON list. */
struct hits {
    struct client_table *table;
    struct buf json;
    uint64_t count;
    bool has_more;
};

static void add_hit(const struct ctl *ctl, const struct jvalue *hit, struct hits *hits)
{
    struct buf payload = BUF_INIT;
    char time[CLOCK_TEXT_SIZE];
    clock_format(client_json_u64(hit, "timestamp", 0), time);
    ctl_append_payload(hit, ctl->flags.is_wide, &payload);

    client_table_addf(hits->table, "%" PRIu64 "/%s", client_json_u64(hit, "channel_type", 0),
                      client_json_text(hit, "channel_id", ""));
    client_table_addf(hits->table, "%" PRIu64, client_json_u64(hit, "message_seq", 0));
    client_table_addf(hits->table, "%s", time);
    client_table_addf(hits->table, "%s", client_json_text(hit, "from_uid", ""));
    client_table_add(hits->table, buf_bytes(&payload));
    buf_done(&payload);

    jwrite_comma(&hits->json);
    buf_append_bytes(&hits->json, hit->raw);
    hits->count++;
}

/* Sends `search`, adds the hits of the reply, and puts the next cursor into `search`. */
static int get_page(struct ctl *ctl, json_t *search, struct hits *hits)
{
    struct buf path = BUF_INIT, body = BUF_INIT;
    buf_append_string(&path, "/v1/messages:search");
    if (ctl->flags.consistency != NULL)
        client_url_append_query(&path, "consistency", ctl->flags.consistency);
    jtree_append(&body, search);

    struct client_reply reply;
    struct jvalue *page = NULL;
    struct why why = {0};
    const struct client_request request = {.method = CLIENT_POST,
                                           .path = buf_string(&path),
                                           .content_type = "application/json",
                                           .body = buf_bytes(&body),
                                           .may_repeat = true};
    client_reply_init(&reply);
    int code = ctl_call_patiently(ctl, &request, &reply);
    if (code == CTL_OK && client_json_read(buf_bytes(&reply.body), &page, &why) != OK)
        code = ctl_fail(CTL_REFUSED, "%s: the reply is %s", reply.server, why.text);
    if (code == CTL_OK && client_json_find(page, "more") == NULL)
        code = ctl_fail(CTL_REFUSED, "%s: the reply is not that of a search", reply.server);

    if (code == CTL_OK) {
        JSON_EACH (hit, client_json_find(page, "messages"))
            add_hit(ctl, hit, hits);
        hits->has_more = client_json_bool(page, "more", false);
        json_object_set_new(search, "cursor", jtree_text(client_json_text(page, "next_cursor", "")));
    }
    client_json_free(page);
    client_reply_done(&reply);
    buf_done(&path);
    buf_done(&body);
    return code;
}

static int write_hits(struct ctl *ctl, struct hits *hits)
{
    struct buf out = BUF_INIT;
    if (ctl->is_json) {
        struct buf json = BUF_INIT;
        buf_printf(&json, "{\"messages\":[%s],\"more\":%s}", buf_string(&hits->json),
                   hits->has_more ? "true" : "false");
        ctl_append_json(ctl, buf_bytes(&json), "messages", &out);
        buf_done(&json);
    } else {
        if (hits->count > 0)
            client_table_print(hits->table, &out);
        buf_printf(&out, "%s found%s\n", client_plural(hits->count, "message").text,
                   hits->has_more ? "; to search older ones too, raise --limit" : "");
    }
    return ctl_write_and_free(&out);
}

int ctl_run_search(struct ctl *ctl)
{
    static const char *const headings[] = {"CHANNEL", ">SEQ", "TIME", "FROM", "PAYLOAD"};
    const struct ctl_flags *flags = &ctl->flags;
    uint64_t limit = flags->has_limit ? flags->limit : DEFAULT_HITS;
    if (limit > HITS_MAX)
        return ctl_fail(CTL_USAGE, "--limit of search is at most %d", HITS_MAX);
    if (flags->channel_prefix == NULL && (flags->channel_id == NULL || !flags->has_channel_type))
        return ctl_fail(CTL_USAGE, "say where to search: give --channel-prefix, or --channel-type and --channel-id");

    json_t *search;
    int code = ctl_build_selector(ctl, &search);
    if (code != CTL_OK)
        return code;
    json_t *words = json_array();
    for (size_t i = 0; i < ctl->words_count; i++)
        json_array_append_new(words, jtree_text(ctl->words[i]));
    json_object_set_new(search, "words", words);
    if (flags->payload_member != NULL)
        json_object_set_new(search, "payload_member", jtree_text(flags->payload_member));

    struct hits hits = {.table = client_table_new(headings, ARRAY_LEN(headings)), .has_more = true};
    while (code == CTL_OK && hits.has_more && hits.count < limit) {
        json_object_set_new(search, "limit", jtree_u64(MIN(limit - hits.count, PAGE_MAX_HITS)));
        code = get_page(ctl, search, &hits);
    }
    if (code == CTL_OK)
        code = write_hits(ctl, &hits);

    client_table_free(hits.table);
    buf_done(&hits.json);
    json_decref(search);
    return code;
}
