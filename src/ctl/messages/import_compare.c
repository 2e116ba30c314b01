/* SPDX-License-Identifier: Apache-2.0 */
/* Decides the outcome of a line of an import. For a line that is not new, and in a dry run, it reads what the server
 * has in the channel. Thread: the channel's worker. */
#include "ctl/messages/import.h"

#include "base/hash.h"
#include "client/json.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "sys/clock.h"

/* Returns the payload in a form that does not depend on the spaces in its JSON. */
static struct bytes payload_text(const struct jvalue *message, struct arena *arena)
{
    const struct jvalue *payload = client_json_find(message, "payload");
    if (payload == NULL)
        return BYTES_NONE;
    if (payload->kind == JVALUE_STRING)
        return payload->string;
    return jvalue_compact(payload->raw, arena);
}

struct fingerprint import_fingerprint(const struct jvalue *message, struct arena *arena)
{
    struct bytes client_msg_no = client_json_text_of(client_json_find(message, "client_msg_no"));
    uint64_t sender = hash64_of(client_json_text_of(client_json_find(message, "from_uid")), 0);

    /* The lowest bit is set, because 0 means none. */
    struct fingerprint ret = {.text = hash64_of_pair(~sender, payload_text(message, arena)) | 1};
    if (client_msg_no.len > 0)
        ret.name = hash64_of_pair(sender, client_msg_no) | 1;
    return ret;
}

/* Fails a line whose channel cannot be read, unless it has failed already. worker->problem has the reason. */
static void fail_unread(struct import_worker *worker, struct import_item *item)
{
    if (!item->is_settled)
        import_fail_lines(worker->import, item->line, item->line, CTL_REFUSED, buf_string(&worker->problem));
    item->is_settled = true;
    item->target->failed_line = item->line;
}

/* Sends a GET request, with retries, and frees path. Returns the parsed reply, or NULL if the import has stopped.
 * If the server refuses the request, item fails and stops its channel, and the result is NULL too. */
static struct jvalue *get(struct import_worker *worker, struct import_item *item, struct buf *path)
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

        if (!import_is_transient(status)) {
            fail_unread(worker, item);
            break;
        }
        import_pause_or_stop(worker->import, tries, item->line, buf_string(&worker->problem));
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
 * import has stopped, or the line has failed. */
static bool read_stored(struct import_worker *worker, struct import_item *item)
{
    item->target->stored = map_new();
    uint64_t from_seq = 1;
    for (bool more = true; more;) {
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

bool import_read_end(struct import_worker *worker, struct import_item *item)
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

/* Looks for a line's message among the stored ones (add_stored). A stored message without a client_msg_no matches
 * only one line. */
static enum outcome match_stored(struct map *stored, struct fingerprint line)
{
    if (line.name != 0) {
        uintptr_t stored_text = (uintptr_t)map_find_u64(stored, line.name);
        if (stored_text == 0)
            return DELETED;
        return stored_text == (uintptr_t)line.text ? KNOWN : DIFFERENT;
    }

    uintptr_t unmatched = (uintptr_t)map_find_u64(stored, line.text);
    if (unmatched == 0)
        return DELETED;
    if (unmatched == 1)
        map_remove_u64(stored, line.text);
    else
        map_put_u64(stored, line.text, (void *)(unmatched - 1));
    return KNOWN;
}

void import_settle_old(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;
    bool is_beyond_known_end = import_position_is_after(item->import_position, target->end.import_position);
    if (is_beyond_known_end && !import_is_dry_run(worker->import)) {
        import_drop_stored(target); /* it may be stale: a request whose reply was lost may have stored this line */
        if (!import_read_end(worker, item))
            return;
    }

    if (target->stored == NULL && !read_stored(worker, item))
        return;
    import_settle(worker, item, match_stored(target->stored, item->fingerprint));
}

/* Returns the outcome of a line that was new to the server. The parameters are those of import_settle_new. */
static enum outcome outcome_of_new(const struct import_item *item, bool is_blocked, uint64_t stored_ms)
{
    if (item->is_hole)
        return OTHER_STORED;
    if (is_blocked)
        return BLOCKED;
    if (item->is_retimed || stored_ms != item->time_ms)
        return RETIMED;
    return STORED;
}

void import_settle_new(struct import_worker *worker, struct import_item *item, bool is_blocked, uint64_t stored_ms)
{
    import_drop_stored(item->target);
    import_settle(worker, item, outcome_of_new(item, is_blocked, stored_ms));
}

/* Whether the line comes after the end of its channel on the server. */
static bool is_new(const struct import_item *item)
{
    const struct import_target *target = item->target;
    if (import_has_seq(item))
        return item->seqs.end > target->end.last_seq;
    return import_position_is_after(item->import_position, target->end.import_position);
}

/* Returns why the server would refuse a new line, or NULL. */
static const char *predict_refusal(const struct import_item *item)
{
    const struct import_target *target = item->target;
    if (item->seqs.start > target->end.last_seq + 1)
        return "its seq is not the next one";
    if (item->time_ms > clock_wall_ms())
        return "'timestamp' is in the future";
    bool goes_back_in_time = item->time_ms != 0 && item->time_ms < target->end.last_ms;
    if (goes_back_in_time && import_has_seq(item))
        return "'timestamp' is before that of the last message of the channel";
    return NULL;
}

/* In a dry run, predicts the outcome of a new line. The end of the channel advances even if the line would be
 * refused, so that the later lines are judged as if it had been corrected. */
static void predict_new(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;
    const char *refusal = predict_refusal(item);
    target->end.last_seq = import_has_seq(item) ? item->seqs.end : target->end.last_seq + 1;

    if (refusal != NULL) {
        item->is_settled = true;
        import_fail_lines(worker->import, item->line, item->line, CTL_REFUSED, refusal);
        return;
    }
    import_settle_new(worker, item, item->is_blocked, MAX(item->time_ms, target->end.last_ms));
}

void import_predict(struct import_worker *worker, struct import_item *item)
{
    if (!item->target->end.is_read && !import_read_end(worker, item))
        return;

    if (is_new(item))
        predict_new(worker, item);
    else if (item->is_hole)
        import_settle(worker, item, KNOWN);
    else
        import_settle_old(worker, item);
}
