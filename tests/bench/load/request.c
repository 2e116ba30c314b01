/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the requests of each workload, and evaluates the replies. This is the hot path: it uses no
 * printf, and allocates only while buffers grow. */
#include "base/rng.h"
#include "load/leaders.h"
#include "load/load.h"
#include "load/reply.h"
#include "sys/clock.h"
#include "text/base64.h"
#include "text/jwrite.h"

#include <string.h>

enum { PRELOAD_BATCH = 500, PRELOAD_BATCH_BYTES = 2 * 1024 * 1024, MESSAGE_OVERHEAD = 160 };

/* ---- small writers ------------------------------------------------------------------------------ */

#define PUT(buf, literal) buf_append((buf), (literal), sizeof(literal) - 1)

/* Writes the path of a channel, and directs the request to the channel's leader. */
static void put_channel(struct load *load, struct connection *connection, uint32_t channel)
{
    struct buf *out = &connection->out;
    PUT(out, "/v1/channels/");
    jwrite_u64(out, load->head->channel_type);
    PUT(out, "/");
    buf_append_bytes(out, buf_bytes(&load->encoded_prefix));
    jwrite_u64(out, channel);

    if (load->leaders != NULL) {
        buf_append_string(&connection->channel_id, load->head->prefix);
        jwrite_u64(&connection->channel_id, channel);
        connection->target = leaders_choose(load->leaders, buf_bytes(&connection->channel_id), connection->home);
    }
}

/* Writes what follows the path: the HTTP version, headers and body. If the content type is NULL, there is no body. */
static void put_rest(struct load *load, struct connection *connection, const char *type, const struct buf *body)
{
    struct buf *out = &connection->out;
    PUT(out, " HTTP/1.1\r\nHost: ");
    buf_append_string(out, load->targets[connection->target].host);
    if (load->options->token != NULL) {
        PUT(out, "\r\nAuthorization: Bearer ");
        buf_append_string(out, load->options->token);
    }
    if (type != NULL) {
        PUT(out, "\r\nContent-Type: ");
        buf_append_string(out, type);
        PUT(out, "\r\nContent-Length: ");
        jwrite_u64(out, body->len);
    }
    PUT(out, "\r\n\r\n");
    if (type != NULL)
        buf_append_bytes(out, buf_bytes(body));
}

static struct buf *empty_body(struct connection *connection)
{
    buf_clear(connection->body);
    return connection->body;
}

static void put_number_name(struct load *load, struct buf *out, uint32_t client, uint64_t number)
{
    buf_append_string(out, load->head->run);
    PUT(out, "-");
    jwrite_u64(out, client);
    PUT(out, "-");
    jwrite_u64(out, number);
}

/* Appends the members of a message, and the end of its object. */
static void put_members(struct load *load, struct connection *connection, uint64_t number, struct buf *out)
{
    PUT(out, "\"payload\":\"");
    if (load->options->is_base64) {
        struct buf *plain = connection->payload;
        buf_clear(plain);
        journal_payload(load->head->run, connection->client, number, load->options->size, plain);
        base64_append(out, buf_bytes(plain));
        PUT(out, "\",\"payload_encoding\":\"base64\"");
    } else {
        journal_payload(load->head->run, connection->client, number, load->options->size, out);
        PUT(out, "\"");
    }
    PUT(out, ",\"from_uid\":\"client-");
    jwrite_u64(out, connection->client);
    PUT(out, "\"");
    if (load->options->has_numbers) {
        PUT(out, ",\"client_msg_no\":\"");
        put_number_name(load, out, connection->client, number);
        PUT(out, "\"");
    }
    PUT(out, "}");
}

static void put_message(struct load *load, struct connection *connection, uint64_t number, struct buf *out)
{
    PUT(out, "{");
    put_members(load, connection, number, out);
}

/* ---- requests ----------------------------------------------------------------------------------- */

static uint32_t pick_channel(struct load *load, const struct connection *connection)
{
    struct rng *rng = connection->rng;
    if (load->options->workload == BENCH_CHAT)
        return chat_room(&load->chat, rng_next(rng));
    return (uint32_t)rng_below(rng, load->head->channels);
}

static void begin_append(struct load *load, struct connection *connection, uint32_t channel, uint32_t messages)
{
    connection->request = (struct load_request){.kind = LOAD_APPEND,
                                                .channel = channel,
                                                .messages = messages,
                                                .first_number = connection->next_number,
                                                .is_repeatable = load->options->has_numbers};
    connection->next_number += messages;
    buf_clear(&connection->out);
    PUT(&connection->out, "POST ");
    put_channel(load, connection, channel);
}

static void append_single(struct load *load, struct connection *connection, uint32_t channel)
{
    struct buf *body = empty_body(connection);
    begin_append(load, connection, channel, 1);
    PUT(&connection->out, "/messages");
    put_message(load, connection, connection->request.first_number, body);
    put_rest(load, connection, "application/json", body);
}

static void append_raw(struct load *load, struct connection *connection, uint32_t channel)
{
    struct buf *out = &connection->out, *body = empty_body(connection);
    begin_append(load, connection, channel, 1);
    uint64_t number = connection->request.first_number;
    PUT(out, "/messages");
    if (load->options->has_numbers) {
        PUT(out, "?client_msg_no=");
        put_number_name(load, out, connection->client, number);
    }
    journal_payload(load->head->run, connection->client, number, load->options->size, body);
    put_rest(load, connection, "application/octet-stream", body);
}

static void append_many(struct load *load, struct connection *connection, uint32_t channel, uint32_t messages,
                        bool is_ndjson)
{
    struct buf *body = empty_body(connection);
    begin_append(load, connection, channel, messages);
    PUT(&connection->out, "/messages:batch");
    if (!is_ndjson)
        PUT(body, "{\"messages\":[");
    for (uint32_t i = 0; i < messages; i++) {
        if (i > 0 && !is_ndjson)
            PUT(body, ",");
        put_message(load, connection, connection->request.first_number + i, body);
        if (is_ndjson)
            PUT(body, "\n");
    }
    if (!is_ndjson)
        PUT(body, "]}");
    put_rest(load, connection, is_ndjson ? "application/x-ndjson" : "application/json", body);
}

/* Appends the members that name a channel, and a comma. */
static void put_channel_members(struct load *load, struct buf *out, uint32_t channel)
{
    PUT(out, "\"channel_type\":");
    jwrite_u64(out, load->head->channel_type);
    PUT(out, ",\"channel_id\":\"");
    buf_append_string(out, load->head->prefix);
    jwrite_u64(out, channel);
    PUT(out, "\",");
}

static void put_chat_message(struct load *load, uint64_t number, bool names_room, struct buf *out)
{
    struct chat_message message = chat_message(&load->chat, number);
    PUT(out, "{");
    if (names_room)
        put_channel_members(load, out, message.room);
    if (load->options->first_timestamp_ms != 0) {
        PUT(out, "\"timestamp\":");
        jwrite_u64(out, load->options->first_timestamp_ms + number);
        PUT(out, ",");
    }
    PUT(out, "\"from_uid\":\"user-");
    jwrite_u64(out, message.user);
    PUT(out, "\",\"client_msg_no\":\"");
    buf_append(out, message.client_msg_no, sizeof(message.client_msg_no));
    PUT(out, "\",\"payload\":");
    buf_append_bytes(out, message.payload);
    PUT(out, "}");
}

/* Writes a request with the next messages of the chat: a single message to its room, or a batch for many rooms. */
static void append_chat(struct load *load, struct connection *connection)
{
    struct buf *out = &connection->out, *body = empty_body(connection);
    uint32_t count = (uint32_t)load->options->batch;
    uint64_t first = atomic_fetch_add_explicit(&load->next_message, count, memory_order_relaxed);
    connection->request =
        (struct load_request){.kind = LOAD_APPEND, .messages = count, .first_number = first, .is_repeatable = true};
    buf_clear(out);
    if (count == 1) {
        PUT(out, "POST ");
        put_channel(load, connection, chat_room(&load->chat, first));
        PUT(out, "/messages");
        put_chat_message(load, first, false, body);
    } else {
        PUT(out, "POST /v1/messages:batch");
        PUT(body, "{\"messages\":[");
        for (uint32_t i = 0; i < count; i++) {
            jwrite_comma(body);
            put_chat_message(load, first + i, true, body);
        }
        PUT(body, "]}");
    }
    put_rest(load, connection, "application/json", body);
}

static void put_consistency(struct load *load, struct buf *out, char separator)
{
    if (load->options->consistency == NULL)
        return;
    buf_put_u8(out, (uint8_t)separator);
    PUT(out, "consistency=");
    buf_append_string(out, load->options->consistency);
}

static void begin_read(struct load *load, struct connection *connection, enum load_request_kind kind, uint32_t channel)
{
    connection->request = (struct load_request){.kind = kind, .channel = channel};
    buf_clear(&connection->out);
    PUT(&connection->out, "GET ");
    put_channel(load, connection, channel);
    PUT(&connection->out, "/messages");
}

static uint64_t last_seq_of(struct load *load, uint32_t channel)
{
    return atomic_load_explicit(&load->last_seqs[channel], memory_order_relaxed);
}

static struct chat_range next_listed_range(struct load *load)
{
    return chat_range(&load->chat, atomic_fetch_add_explicit(&load->next_range, 1, memory_order_relaxed));
}

/* Chooses the channel of a page, and the seq at which it begins. */
static uint32_t pick_page(struct load *load, struct connection *connection, uint64_t *ret_start_seq)
{
    if (load->options->ranges != NULL) {
        struct chat_range range = next_listed_range(load);
        *ret_start_seq = range.start_seq;
        return range.room;
    }
    uint32_t channel = pick_channel(load, connection);
    uint64_t last = last_seq_of(load, channel), limit = load->options->page_limit;
    *ret_start_seq = 1 + rng_below(connection->rng, last > limit ? last - limit + 1 : 1);
    return channel;
}

static void read_page(struct load *load, struct connection *connection)
{
    struct buf *out = &connection->out;
    uint64_t start_seq;
    begin_read(load, connection, LOAD_PAGE, pick_page(load, connection, &start_seq));
    PUT(out, "?start_seq=");
    jwrite_u64(out, start_seq);
    PUT(out, "&limit=");
    jwrite_u64(out, load->options->page_limit);
    put_consistency(load, out, '&');
    put_rest(load, connection, NULL, NULL);
}

static void read_recent(struct load *load, struct connection *connection)
{
    struct buf *out = &connection->out;
    begin_read(load, connection, LOAD_PAGE, pick_channel(load, connection));
    PUT(out, "?order=desc&limit=");
    jwrite_u64(out, load->options->page_limit);
    put_consistency(load, out, '&');
    put_rest(load, connection, NULL, NULL);
}

static void read_point(struct load *load, struct connection *connection)
{
    struct buf *out = &connection->out;
    begin_read(load, connection, LOAD_POINT, pick_channel(load, connection));
    uint64_t last = last_seq_of(load, connection->request.channel);
    PUT(out, "/");
    jwrite_u64(out, 1 + rng_below(connection->rng, last == 0 ? 1 : last));
    put_consistency(load, out, '?');
    put_rest(load, connection, NULL, NULL);
}

static void put_delete(struct load *load, struct connection *connection, uint32_t channel, uint64_t start_seq,
                       uint64_t end_seq)
{
    struct buf *out = &connection->out;
    connection->request = (struct load_request){
        .kind = LOAD_DELETE, .channel = channel, .start_seq = start_seq, .end_seq = end_seq, .is_repeatable = true};
    buf_clear(out);
    PUT(out, "DELETE ");
    put_channel(load, connection, channel);
    PUT(out, "/messages?start_seq=");
    jwrite_u64(out, start_seq);
    PUT(out, "&end_seq=");
    jwrite_u64(out, end_seq);
    put_rest(load, connection, NULL, NULL);
}

/* Writes a request that deletes the next range. Returns false if no complete range is left. */
static bool delete_next(struct load *load, struct connection *connection)
{
    uint64_t index = atomic_fetch_add(&load->next_range, 1);
    uint64_t size = load->options->delete_size;
    uint32_t channel = (uint32_t)(index % load->head->channels);
    uint64_t start = index / load->head->channels * size + 1;
    if (start + size - 1 > last_seq_of(load, channel))
        return false;
    put_delete(load, connection, channel, start, start + size - 1);
    return true;
}

/* Deletes the next range of --ranges, or a random range of acknowledged messages. False if the chosen channel has
 * none. */
static bool delete_somewhere(struct load *load, struct connection *connection)
{
    if (load->options->ranges != NULL) {
        struct chat_range range = next_listed_range(load);
        put_delete(load, connection, range.room, range.start_seq, range.end_seq);
        return true;
    }
    uint32_t channel = pick_channel(load, connection);
    uint64_t last = last_seq_of(load, channel);
    if (last == 0)
        return false;
    uint64_t end = 1 + rng_below(connection->rng, last);
    uint64_t size = 1 + rng_below(connection->rng, load->options->delete_size);
    put_delete(load, connection, channel, end >= size ? end - size + 1 : 1, end);
    return true;
}

static void next_mixed(struct load *load, struct connection *connection)
{
    const struct bench_mix *mix = &load->options->mix;
    uint64_t dice = rng_below(connection->rng, 100);
    if (dice < mix->append && load->options->workload == BENCH_CHAT)
        append_chat(load, connection);
    else if (dice < mix->append)
        append_single(load, connection, pick_channel(load, connection));
    else if (dice < mix->append + mix->page)
        read_page(load, connection);
    else if (dice < mix->append + mix->page + mix->point)
        read_point(load, connection);
    else if (dice < mix->append + mix->page + mix->point + mix->recent || !delete_somewhere(load, connection))
        read_recent(load, connection); /* also sent instead of a delete that found nothing to delete */
}

/* Preload: client N fills channels N, N + clients, N + 2 * clients ... */
static bool next_preload(struct load *load, struct connection *connection)
{
    if (connection->fill_done >= load->options->preload) {
        connection->fill_channel += load->options->clients;
        connection->fill_done = 0;
    }
    if (connection->fill_channel >= load->head->channels)
        return false;
    uint64_t most = PRELOAD_BATCH_BYTES / (load->options->size * 4 / 3 + MESSAGE_OVERHEAD) + 1;
    uint64_t count = load->options->preload - connection->fill_done;
    count = MIN(count, PRELOAD_BATCH);
    count = MIN(count, most);
    append_many(load, connection, (uint32_t)connection->fill_channel, (uint32_t)count, true);
    connection->fill_done += count;
    return true;
}

bool load_next_request(struct load *load, struct connection *connection)
{
    const struct bench_options *options = load->options;
    connection->target = connection->home;
    buf_clear(&connection->channel_id);

    if (load->is_preload)
        return next_preload(load, connection);
    switch (options->workload) {
    case BENCH_SINGLE:
        append_single(load, connection, pick_channel(load, connection));
        break;
    case BENCH_RAW:
        append_raw(load, connection, pick_channel(load, connection));
        break;
    case BENCH_BATCH:
    case BENCH_NDJSON:
        append_many(load, connection, pick_channel(load, connection), (uint32_t)options->batch,
                    options->workload == BENCH_NDJSON);
        break;
    case BENCH_PAGE:
        read_page(load, connection);
        break;
    case BENCH_POINT:
        read_point(load, connection);
        break;
    case BENCH_DELETE:
        return delete_next(load, connection);
    case BENCH_MIXED:
    case BENCH_CHAT:
        next_mixed(load, connection);
        break;
    case BENCH_WORKLOADS:
        assert(false);
        break;
    }
    return true;
}

/* ---- answers ------------------------------------------------------------------------------------ */

static enum load_outcome outcome_of_status(int status)
{
    if (status >= 200 && status < 300)
        return LOAD_GOOD;
    if (status == 0 || status == 504 || status == 500)
        return LOAD_UNKNOWN;
    return status == 503 || status == 429 || status == 507 ? LOAD_REFUSED : LOAD_FAILED;
}

static void raise_last_seq(struct load *load, uint32_t channel, uint64_t seq)
{
    uint64_t known = atomic_load_explicit(&load->last_seqs[channel], memory_order_relaxed);
    while (known < seq && !atomic_compare_exchange_weak(&load->last_seqs[channel], &known, seq)) {
    }
}

static void note_message(struct load *load, const struct connection *connection, char kind, uint32_t index,
                         uint64_t seq, struct buf *lines)
{
    const struct load_request *request = &connection->request;
    bool is_chat = load->options->workload == BENCH_CHAT;
    if (kind == 'A')
        raise_last_seq(load, is_chat ? chat_room(&load->chat, request->first_number + index) : request->channel, seq);
    if (load->journal == NULL)
        return;
    const struct journal_event event = {.kind = kind,
                                        .channel = request->channel,
                                        .client = connection->client,
                                        .number = request->first_number + index,
                                        .seq = seq};
    journal_print(lines, &event);
}

/* Returns the kind of journal line for a message: acknowledged, unknown or refused. */
static char letter_of(enum load_outcome outcome)
{
    if (outcome == LOAD_GOOD)
        return 'A';
    return outcome == LOAD_UNKNOWN ? 'U' : 'R';
}

/* Records in the journal that the request's messages from number `from` on were refused, or have an unknown outcome. */
static void note_rest(struct load *load, const struct connection *connection, uint32_t from, enum load_outcome outcome,
                      struct buf *lines)
{
    for (uint32_t i = from; i < connection->request.messages; i++)
        note_message(load, connection, letter_of(outcome), i, 0, lines);
}

static enum load_outcome take_append(struct load *load, struct connection *connection, int status, struct bytes body,
                                     struct buf *lines, uint64_t *ret_messages, uint64_t *ret_duplicates)
{
    const struct load_request *request = &connection->request;
    enum load_outcome outcome = outcome_of_status(status);
    enum bench_workload workload = load->options->workload;
    bool is_many = load->is_preload || workload == BENCH_BATCH || workload == BENCH_NDJSON || request->messages > 1;
    if (outcome != LOAD_GOOD) {
        note_rest(load, connection, 0, outcome, lines);
        return outcome;
    }
    size_t at = is_many ? reply_items_start(body) : 0;
    for (uint32_t i = 0; i < request->messages; i++) {
        struct reply_item item;
        if (!reply_next_item(body, &at, &item) || item.is_done) {
            note_rest(load, connection, i, LOAD_UNKNOWN, lines);
            return LOAD_UNKNOWN;
        }
        enum load_outcome here = is_many ? outcome_of_status(item.status) : LOAD_GOOD;
        if (here == LOAD_GOOD && item.seq == 0)
            here = LOAD_UNKNOWN;
        note_message(load, connection, letter_of(here), i, item.seq, lines);
        *ret_messages += here == LOAD_GOOD;
        *ret_duplicates += item.is_duplicate;
        if (here > outcome)
            outcome = here;
    }
    return outcome;
}

static enum load_outcome take_delete(struct load *load, struct connection *connection, int status, struct buf *lines)
{
    const struct load_request *request = &connection->request;
    enum load_outcome outcome = outcome_of_status(status);
    if (load->journal == NULL || outcome == LOAD_REFUSED || outcome == LOAD_FAILED)
        return outcome;
    const struct journal_event event = {.kind = outcome == LOAD_GOOD ? 'D' : 'E',
                                        .channel = request->channel,
                                        .number = request->start_seq,
                                        .seq = request->end_seq};
    journal_print(lines, &event);
    return outcome;
}

enum load_outcome load_take_answer(struct load *load, struct connection *connection, int status, struct bytes body,
                                   struct buf *lines, uint64_t *ret_messages, uint64_t *ret_duplicates)
{
    enum load_outcome outcome = LOAD_GOOD;
    switch (connection->request.kind) {
    case LOAD_APPEND:
        outcome = take_append(load, connection, status, body, lines, ret_messages, ret_duplicates);
        break;
    case LOAD_DELETE:
        outcome = take_delete(load, connection, status, lines);
        *ret_messages += outcome == LOAD_GOOD ? connection->request.end_seq - connection->request.start_seq + 1 : 0;
        break;
    case LOAD_PAGE:
    case LOAD_POINT:
        outcome = outcome_of_status(status);
        /* In a mixed workload, another request may have deleted the message. */
        if (connection->request.kind == LOAD_POINT && (status == 410 || status == 404) &&
            load->options->workload != BENCH_POINT)
            outcome = LOAD_GOOD;
        if (outcome == LOAD_UNKNOWN) /* a read changes nothing, so its outcome is never unknown */
            outcome = status == 500 ? LOAD_FAILED : LOAD_REFUSED;
        break;
    }
    return outcome;
}
