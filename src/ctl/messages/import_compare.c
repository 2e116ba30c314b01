/* SPDX-License-Identifier: Apache-2.0 */
/* Decides what an import reports for each line, for example that it is a duplicate. If the line is not new, or in a dry
 * run, that requires reading the channel from the server. Thread: the channel's worker. */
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
    uint64_t sender_hash = hash64_of(client_json_text_of(client_json_find(message, "from_uid")), 0);

    /* Both hashes become keys of one map, so they must differ even if the payload equals the client_msg_no. For that,
     * one of them starts from the inverted sender_hash. The `| 1` keeps them from being 0, which means "none". */
    struct fingerprint ret = {.content_hash = hash64_of_pair(~sender_hash, payload_text(message, arena)) | 1};
    if (client_msg_no.len > 0)
        ret.id_hash = hash64_of_pair(sender_hash, client_msg_no) | 1;
    return ret;
}

/* Fails a line, unless it has failed already, and stops its channel, because the channel cannot be read from the
 * server. worker->problem has the reason. */
static void fail_unreadable(struct import_worker *worker, struct import_item *item)
{
    if (!item->is_settled)
        import_fail_lines(worker->import, item->line, item->line, CTL_REFUSED, buf_string(&worker->problem));
    item->is_settled = true;
    item->target->failed_line = item->line;
}

/* Fetches `path`, which the caller needs in order to decide the outcome of `item`. Frees `path`, and returns the parsed
 * reply. A transient error is retried, and too many retries stop the import. After any other error, `item` counts as
 * failed, and no more lines of its channel are sent. Returns NULL if the import has stopped or the item has failed. */
static struct jvalue *get_with_retries(struct import_worker *worker, struct import_item *item, struct buf *path)
{
    const struct client_request request = {.method = CLIENT_GET, .path = buf_string(path), .may_repeat = true};
    struct jvalue *ret = NULL;
    struct client_reply reply;
    client_reply_init(&reply);

    for (unsigned tries = 1; ret == NULL && !import_has_stopped(worker->import); tries++) {
        struct why why = {0};
        int status = client_call(worker->client, &request, &reply, &why) == OK ? reply.status : 0;
        if (status == 200 && client_json_read(buf_bytes(&reply.body), &ret, &why) == OK)
            break;

        /* If no reply came (status 0) or its JSON was invalid (status 200), the reason is in `why`. Otherwise the reply
         * has the server's error. */
        buf_clear(&worker->problem);
        if (status == 0 || status == 200)
            buf_append_string(&worker->problem, why.text);
        else
            client_print_problem(status, buf_bytes(&reply.body), &worker->problem);

        if (!import_is_transient_status(status)) {
            fail_unreadable(worker, item);
            break;
        }
        import_pause_or_stop(worker->import, tries, item->line, buf_string(&worker->problem));
    }

    client_reply_done(&reply);
    buf_done(path);
    return ret;
}

/* Called for each message that fetch_stored_fingerprints reads from the server. Adds the message to the map
 * target->stored_fingerprints, in which the import later looks up whether the server already has an input line. The
 * values of the map are numbers, cast to pointers. */
static void add_stored_fingerprint(const struct ctl_item *page_item, void *arg)
{
    struct import_target *target = arg;
    if (page_item->gap != NULL) /* a hole */
        return;
    struct fingerprint fingerprint = import_fingerprint(page_item->json, &target->worker->arena);
    struct map *stored = target->stored_fingerprints;

    /* With a client_msg_no, map id_hash to content_hash. This reveals a line with the same id but other content. */
    if (fingerprint.id_hash != 0) {
        map_put_u64(stored, fingerprint.id_hash, (void *)(uintptr_t)fingerprint.content_hash);
        return;
    }

    /* Without a client_msg_no, map content_hash to a count, because a sender may have sent the same text twice. */
    uintptr_t equal_count = (uintptr_t)map_find_u64(stored, fingerprint.content_hash);
    map_put_u64(stored, fingerprint.content_hash, (void *)(equal_count + 1));
}

void import_free_fingerprints(struct import_target *target)
{
    map_free(target->stored_fingerprints, NULL);
    target->stored_fingerprints = NULL;
}

/* Fetches the messages of item's channel page by page, and fills target->stored_fingerprints. This item and the later
 * lines of the channel can then be compared with what the server has. Returns false if the import has stopped, or the
 * server has refused a request. */
static bool fetch_stored_fingerprints(struct import_worker *worker, struct import_item *item)
{
    item->target->stored_fingerprints = map_new();
    uint64_t from_seq = 1;
    for (bool has_next_page = true; has_next_page;) {
        struct buf path = BUF_INIT;
        ctl_channel_path(&item->target->channel, "/messages", &path);
        client_url_append_query_u64(&path, "start_seq", from_seq);
        client_url_append_query_u64(&path, "limit", PAGE_MESSAGES);

        /* Skip the messages that are too old to match. If an earlier import has stored this line or a later one, the
         * stored message is no older than the line's import position. */
        if (item->import_position.time_ms != 0)
            client_url_append_query_u64(&path, "since", item->import_position.time_ms);

        struct jvalue *page = get_with_retries(worker, item, &path);
        if (page == NULL)
            return false;

        uint64_t next_seq = ctl_each_seq(page, from_seq, add_stored_fingerprint, item->target);
        has_next_page =
            client_json_bool(page, "more", false) && next_seq > from_seq; /* never ask for the same page twice */
        from_seq = next_seq;
        client_json_free(page);
        arena_clear(&worker->arena); /* add_stored_fingerprint has used it */
    }
    return true;
}

bool import_fetch_server_end(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;
    struct buf path = BUF_INIT;
    ctl_channel_path(&target->channel, "", &path);
    struct jvalue *channel = get_with_retries(worker, item, &path); /* frees path */

    /* If the request has failed, channel is NULL, and all numbers become 0. */
    const struct jvalue *position = client_json_find(channel, "import_position");
    target->server_end.is_fetched = channel != NULL;
    target->server_end.last_seq = client_json_u64(channel, "last_seq", 0);
    target->server_end.last_ms = client_json_u64(channel, "last_timestamp", 0);
    target->server_end.import_position =
        (struct import_position){client_json_u64(position, "timestamp", 0), client_json_u64(position, "count", 0)};
    client_json_free(channel);
    return target->server_end.is_fetched;
}

void import_settle(struct import_worker *worker, struct import_item *item, enum outcome outcome)
{
    item->is_settled = true;
    import_count_outcome(worker->import, item->line, outcome);
}

/* The server skips a line by its import position alone. To tell the user whether the server really has the message,
 * this function looks for the line in `stored`, the fingerprints of the server's messages. Returns:
 * - DUPLICATE if the message is there;
 * - PAYLOAD_DIFFERS if the message with the line's client_msg_no has another payload;
 * - DELETED if nothing matches. The message is then assumed to have been imported, and deleted since.
 * The values of the map are numbers, cast to pointers. */
static enum outcome match_stored(struct map *stored, struct fingerprint line)
{
    if (line.id_hash != 0) {
        uintptr_t stored_content_hash = (uintptr_t)map_find_u64(stored, line.id_hash);
        if (stored_content_hash == 0)
            return DELETED;
        return stored_content_hash == (uintptr_t)line.content_hash ? DUPLICATE : PAYLOAD_DIFFERS;
    }

    /* Each match uses up one of the equal messages: if the input has "ok" three times and the server twice, the third
     * line is DELETED. */
    uintptr_t unmatched_count = (uintptr_t)map_find_u64(stored, line.content_hash);
    if (unmatched_count == 0)
        return DELETED;
    if (unmatched_count == 1)
        map_remove_u64(stored, line.content_hash);
    else
        map_put_u64(stored, line.content_hash, (void *)(unmatched_count - 1));
    return DUPLICATE;
}

void import_settle_skipped(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;

    /* The fingerprints are a cache. They cover the channel up to server_end, which is all zero until it is first
     * fetched. If the server skips a line beyond that end, it has more messages than we know of, for example from a
     * request whose reply was lost. Then fetch both anew. A dry run stores nothing, so its cache stays valid. */
    bool is_beyond_known_end = import_position_is_after(item->import_position, target->server_end.import_position);
    if (is_beyond_known_end && !import_is_dry_run(worker->import)) {
        import_free_fingerprints(target);
        if (!import_fetch_server_end(worker, item))
            return;
    }

    if (target->stored_fingerprints == NULL && !fetch_stored_fingerprints(worker, item))
        return;
    import_settle(worker, item, match_stored(target->stored_fingerprints, item->fingerprint));
}

/* Returns the outcome of a line that was new to the server. The message of a blocked sender was not stored. For any
 * other, stored_ms is the time that it has on the server. */
static enum outcome outcome_of_new(const struct import_item *item, bool is_sender_blocked, uint64_t stored_ms)
{
    if (item->is_hole)
        return HOLE_OR_SETTING_STORED;
    if (is_sender_blocked)
        return BLOCKED;
    if (item->is_retimed || stored_ms != item->time_ms)
        return RETIMED;
    return STORED;
}

void import_settle_new(struct import_worker *worker, struct import_item *item, bool is_sender_blocked,
                       uint64_t stored_ms)
{
    import_free_fingerprints(item->target); /* they lack this message, and are fetched anew if needed */
    import_settle(worker, item, outcome_of_new(item, is_sender_blocked, stored_ms));
}

/* Whether the line comes after the end of its channel on the server. */
static bool is_new(const struct import_item *item)
{
    const struct import_target *target = item->target;
    if (import_has_seq(item))
        return item->seqs.end > target->server_end.last_seq;
    return import_position_is_after(item->import_position, target->server_end.import_position);
}

/* For a dry run: returns why the server would refuse a new line, or NULL. */
static const char *predict_refusal(const struct import_item *item)
{
    const struct import_target *target = item->target;
    if (item->seqs.start > target->server_end.last_seq + 1)
        return "its seq is not the next one";
    if (item->time_ms > clock_wall_ms())
        return "'timestamp' is in the future";

    if (item->time_ms == 0 || item->time_ms >= target->server_end.last_ms)
        return NULL;
    if (import_has_seq(item))
        return "'timestamp' is before that of the last message of the channel";
    if (!item->may_be_retimed)
        return "'timestamp' is before that of the last message of the channel" IMPORT_ADJUST_HINT;
    return NULL;
}

/* In a dry run, counts the outcome that a real import would have for a line that the server does not have yet. */
static void predict_new(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;
    const char *refusal = predict_refusal(item);

    /* Pretend that the line is stored, because the seq of the next line is checked against last_seq. Do so even for a
     * refused line, or all lines after it would be reported as having the wrong seq. */
    target->server_end.last_seq = import_has_seq(item) ? item->seqs.end : target->server_end.last_seq + 1;

    if (refusal != NULL) {
        item->is_settled = true;
        import_fail_lines(worker->import, /* first */ item->line, /* last */ item->line, CTL_REFUSED, refusal);
        return;
    }

    /* The server gives no message a time before that of the channel's last one. */
    uint64_t stored_ms = MAX(item->time_ms, target->server_end.last_ms);
    target->server_end.last_ms = stored_ms;
    import_settle_new(worker, item, item->is_sender_blocked, stored_ms);
}

void import_predict(struct import_worker *worker, struct import_item *item)
{
    if (!item->target->server_end.is_fetched && !import_fetch_server_end(worker, item))
        return;

    if (is_new(item))
        predict_new(worker, item);
    else if (item->is_hole)
        import_settle(worker, item, DUPLICATE); /* a hole has no content to compare */
    else
        import_settle_skipped(worker, item);
}

bool import_predict_erased(struct import_worker *worker, struct import_item *item)
{
    struct import_target *target = item->target;
    if (!target->server_end.is_fetched && !import_fetch_server_end(worker, item))
        return false;
    target->server_end.last_seq = MAX(target->server_end.last_seq, item->seqs.end);
    return true;
}
