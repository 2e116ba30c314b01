/* SPDX-License-Identifier: Apache-2.0 */
/* Decides the outcome of a line of an import. For a line that is not new, and in a dry run, it reads what the server
 * has in the channel. Thread: the channel's worker. */
#include "ctl/messages/import.h"

#include "base/hash.h"
#include "client/json.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "sys/clock.h"

struct fingerprint import_fingerprint(const struct jvalue *message, struct arena *arena)
{
    const struct jvalue *payload = client_json_find(message, "payload");
    struct bytes no = client_json_text_of(client_json_find(message, "client_msg_no"));
    uint64_t sender = hash64_of(client_json_text_of(client_json_find(message, "from_uid")), 0);
    struct bytes text = payload == NULL                  ? BYTES_NONE
                        : payload->kind == JVALUE_STRING ? payload->string
                                                         : jvalue_compact(payload->raw, arena);
    return (struct fingerprint){no.len > 0 ? hash64_of_pair(sender, no) | 1 : 0, hash64_of_pair(~sender, text) | 1};
}

/* Sends a GET request, with retries, and frees path. Returns the parsed reply, or NULL if the import has stopped.
 * item supplies the line number for errors. */
static struct jvalue *get(struct import_worker *worker, const struct import_item *item, struct buf *path)
{
    const struct client_request request = {.method = CLIENT_GET, .path = buf_string(path), .may_repeat = true};
    struct jvalue *ret = NULL;
    struct client_reply reply;
    client_reply_init(&reply);
    for (unsigned tries = 1; ret == NULL && !import_is_broken(worker->import); tries++) {
        struct why why = {0};
        int status = client_call(worker->client, &request, &reply, &why) == OK ? reply.status : 0;
        if (status == 200 && client_json_read(buf_bytes(&reply.body), &ret, &why) == OK)
            break;
        buf_clear(&worker->problem);
        if (status == 0 || status == 200)
            buf_append_string(&worker->problem, why.text);
        else
            client_print_problem(status, buf_bytes(&reply.body), &worker->problem);
        if (import_is_transient(status))
            import_pause_or_stop(worker->import, tries, item->line, buf_string(&worker->problem));
        else
            import_stop(worker->import, ctl_fail(CTL_REFUSED, "%s", buf_string(&worker->problem)));
    }
    client_reply_done(&reply);
    buf_done(path);
    return ret;
}

/* Records a message fetched from the server in target->stored. With a client_msg_no, the map goes from
 * fingerprint.name to fingerprint.text. Without one, it goes from fingerprint.text to the number of messages with
 * that sender and payload. */
static void add_stored(const struct ctl_item *one, void *arg)
{
    struct import_target *target = arg;
    if (one->gap != NULL)
        return;
    struct fingerprint it = import_fingerprint(one->json, &target->worker->arena);
    if (it.name != 0)
        map_put_u64(target->stored, it.name, (void *)(uintptr_t)it.text);
    else
        map_put_u64(target->stored, it.text, (void *)((uintptr_t)map_find_u64(target->stored, it.text) + 1));
}

void import_drop_stored(struct import_target *target)
{
    map_free(target->stored, NULL);
    target->stored = NULL;
}

/* Fetches into target->stored the messages that this or a later line could duplicate: those since
 * item->import_position.time_ms, because no such line can have been stored with an earlier time. Returns false if the
 * import has stopped. */
static bool read_stored(struct import_worker *worker, const struct import_item *item)
{
    item->target->stored = map_new();
    for (uint64_t from_seq = 1, more = true; more;) {
        struct buf path = BUF_INIT;
        ctl_channel_path(&item->target->channel, "/messages", &path);
        client_url_append_query_u64(&path, "start_seq", from_seq);
        client_url_append_query_u64(&path, "limit", PAGE_MESSAGES);
        if (item->import_position.time_ms != 0)
            client_url_append_query_u64(&path, "since", item->import_position.time_ms);
        struct jvalue *page = get(worker, item, &path);
        if (page == NULL)
            return false;
        uint64_t next_seq = ctl_each_seq(page, from_seq, add_stored, item->target);
        more = client_json_bool(page, "more", false) && next_seq > from_seq;
        from_seq = next_seq;
        client_json_free(page);
        arena_clear(&worker->arena);
    }
    return true;
}

bool import_read_end(struct import_worker *worker, const struct import_item *item)
{
    struct import_target *target = item->target;
    struct buf path = BUF_INIT;
    ctl_channel_path(&target->channel, "", &path);
    struct jvalue *channel = get(worker, item, &path);
    const struct jvalue *position = client_json_find(channel, "import_position");
    target->end.is_read = channel != NULL;
    target->end.last_seq = client_json_u64(channel, "last_seq", 0);
    target->end.last_ms = client_json_u64(channel, "last_timestamp", 0);
    target->end.import_position =
        (struct import_position){client_json_u64(position, "timestamp", 0), client_json_u64(position, "count", 0)};
    client_json_free(channel);
    return target->end.is_read;
}

void import_settle(struct import_worker *worker, struct import_item *item, enum outcome outcome)
{
    item->is_settled = true;
    import_count(worker->import, item->line, outcome);
}

void import_settle_old(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;
    if (!worker->import->ctl->flags.is_dry_run &&
        import_position_is_after(item->import_position, target->end.import_position)) {
        import_drop_stored(target); /* it may be stale: a request whose reply was lost may have stored this line */
        if (!import_read_end(worker, item))
            return;
    }
    if (target->stored == NULL && !read_stored(worker, item))
        return;
    struct map *stored = target->stored;
    struct fingerprint it = item->fingerprint;
    uintptr_t found = (uintptr_t)map_find_u64(stored, it.name != 0 ? it.name : it.text);
    if (it.name == 0 && found > 1)
        map_put_u64(stored, it.text, (void *)(found - 1));
    else if (it.name == 0)
        map_remove_u64(stored, it.text);
    import_settle(worker, item, found == 0 ? DELETED : it.name == 0 || found == (uintptr_t)it.text ? KNOWN : DIFFERENT);
}

void import_settle_new(struct import_worker *worker, struct import_item *item, bool is_blocked, uint64_t stored_ms)
{
    import_drop_stored(item->target);
    import_settle(worker, item,
                  item->is_hole                                    ? OTHER_STORED
                  : is_blocked                                     ? BLOCKED
                  : item->is_retimed || stored_ms != item->time_ms ? RETIMED
                                                                   : STORED);
}

void import_predict(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;
    const char *problem = NULL;
    if (!target->end.is_read && !import_read_end(worker, item))
        return;
    bool has_seq = item->seqs.start != 0;
    if (has_seq ? item->seqs.end <= target->end.last_seq
                : !import_position_is_after(item->import_position, target->end.import_position)) {
        if (item->is_hole)
            import_settle(worker, item, KNOWN);
        else
            import_settle_old(worker, item);
        return;
    }
    if (item->seqs.start > target->end.last_seq + 1)
        problem = "its seq is not the next one";
    else if (item->time_ms > clock_wall_ms())
        problem = "'timestamp' is in the future";
    else if (has_seq && item->time_ms != 0 && item->time_ms < target->end.last_ms)
        problem = "'timestamp' is before that of the last message of the channel";
    target->end.last_seq = has_seq ? item->seqs.end : target->end.last_seq + 1;
    item->is_settled = true;
    if (problem != NULL)
        import_fail_lines(worker->import, item->line, item->line, CTL_REFUSED, problem);
    else
        import_settle_new(worker, item, item->is_blocked, MAX(item->time_ms, target->end.last_ms));
}
