/* SPDX-License-Identifier: Apache-2.0 */
/* PostgreSQL, with the messages of lethe-bench chat. The greeting logs in without a password and runs the file of
 * statements. An operation then binds and executes one of them, with binary parameters and results. */
#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

#include "load/chat.h"
#include "peer.h"
#include "sys/file.h"
#include "text/jwrite.h"

enum { PROTOCOL_3 = 3 << 16, TEXT_OID = 25, COLUMNS = 4, STATEMENTS_MAX_BYTES = 65536 };
enum stage { CONNECTED, LOGGING_IN, PREPARING };

static struct chat chat = {.seed = 1, .rooms = CHAT_ROOMS};
static struct buf statements, body, columns[COLUMNS];
static uint32_t lengths[CHAT_ROOMS]; /* of the rooms */

static void read_files(const struct bench *bench)
{
    struct why why = {0};
    if (bench->statements == NULL)
        fail("postgresql needs statements=FILE");
    if (file_read(bench->statements, STATEMENTS_MAX_BYTES, &statements, &why) != OK ||
        chat_load_sentences(&chat, bench->sentences, &why) != OK)
        fail("%s", why.text);
    buf_put_u8(&statements, 0);
}

static void prepare(const struct bench *bench)
{
    if (statements.len == 0)
        read_files(bench);
    if (bench->long_rooms > CHAT_ROOMS)
        fail("too many long rooms");
    chat.is_uniform = bench->long_rooms > 0;
    chat.rooms = chat.is_uniform ? bench->long_rooms : CHAT_ROOMS;

    struct why why = {0};
    if (bench->ranges[0] != '\0' && chat_load_ranges(&chat, bench->ranges, &why) != OK)
        fail("%s", why.text);
    memset(lengths, 0, sizeof(lengths));
    for (uint64_t i = 0; i < bench->keys; i++)
        lengths[chat_room(&chat, i)]++;
}

/* ---- messages of the protocol ------------------------------------------------------------------- */

/* Big-endian. */
static void put_number(struct buf *out, uint64_t value, unsigned bytes)
{
    while (bytes-- > 0)
        buf_put_u8(out, (uint8_t)(value >> (8 * bytes)));
}

static void put_value(struct buf *out, struct bytes value)
{
    put_number(out, value.len, 4);
    buf_append_bytes(out, value);
}

static void put_name(struct buf *out, const char *prefix, uint32_t number)
{
    char buffer[DIGITS_SIZE];
    const char *digits = digits_of(number, buffer);
    put_number(out, strlen(prefix) + strlen(digits), 4);
    buf_append_string(out, prefix);
    buf_append_string(out, digits);
}

static void put_room(struct buf *out, uint32_t room)
{
    put_name(out, chat.is_uniform ? "long-" : "room-", room);
}

static void put_seq(struct buf *out, uint64_t seq)
{
    put_number(out, sizeof(seq), 4);
    put_number(out, seq, sizeof(seq));
}

/* type 0: the first message, which has none. */
static void send_message(struct evbuffer *out, char type, struct bytes content)
{
    uint32_t len = htonl((uint32_t)content.len + 4);
    if (type != 0)
        evbuffer_add(out, &type, 1);
    evbuffer_add(out, &len, sizeof(len));
    evbuffer_add(out, content.data, content.len);
}

/* Removes complete messages. Returns how many of them were ReadyForQuery. */
static unsigned take(struct peer *peer, struct evbuffer *in)
{
    unsigned ended = 0;
    size_t len = evbuffer_get_length(in), at = 0;
    const char *text = (const char *)evbuffer_pullup(in, -1);
    (void)peer;
    while (len - at >= 5) {
        uint32_t size;
        memcpy(&size, text + at + 1, sizeof(size));
        size = ntohl(size);
        if (len - at - 1 < size)
            break;
        for (const char *field = text + at + 5; text[at] == 'E' && *field != '\0'; field += strlen(field) + 1)
            if (*field == 'M')
                fail("postgresql: %s", field + 1);
        ended += text[at] == 'Z';
        at += 1 + size;
    }
    evbuffer_drain(in, at);
    return ended;
}

static bool greet(struct peer *peer, struct evbuffer *in)
{
    static const char login[] = "user\0bench\0database\0postgres\0";
    struct evbuffer *out = bufferevent_get_output(peer->link);
    if (peer->stage == CONNECTED) {
        buf_clear(&body);
        put_number(&body, PROTOCOL_3, 4);
        buf_append(&body, login, sizeof(login));
        send_message(out, 0, buf_bytes(&body));
        peer->stage = LOGGING_IN;
        return false;
    }
    if (take(peer, in) == 0)
        return false;
    if (peer->stage == PREPARING)
        return true;
    send_message(out, 'Q', buf_bytes(&statements));
    peer->stage = PREPARING;
    return false;
}

/* ---- operations --------------------------------------------------------------------------------- */

static void put_binary_format(void)
{
    put_number(&body, 1, 2); /* one format for all */
    put_number(&body, 1, 2);
}

static void begin_bind(const char *statement, unsigned parameters)
{
    buf_clear(&body);
    buf_put_u8(&body, 0); /* the unnamed portal */
    buf_append(&body, statement, strlen(statement) + 1);
    put_binary_format();
    put_number(&body, parameters, 2);
}

/* Each column is a text, or in a batch an array of texts. */
static void bind_messages(uint64_t first, unsigned count)
{
    const uint32_t array_head[] = {1 /* dimension */, 0 /* no NULL */, TEXT_OID, count, 1 /* first index */};
    for (size_t i = 0; i < COLUMNS; i++) {
        buf_clear(&columns[i]);
        for (size_t k = 0; k < ARRAY_LEN(array_head) && count > 1; k++)
            put_number(&columns[i], array_head[k], 4);
    }
    for (unsigned i = 0; i < count; i++) {
        struct chat_message message = chat_message(&chat, first + i);
        put_room(&columns[0], message.room);
        put_name(&columns[1], "user-", message.user);
        put_value(&columns[2], bytes_of(message.client_msg_no, sizeof(message.client_msg_no)));
        put_value(&columns[3], message.payload);
    }
    begin_bind(count > 1 ? "batch" : "send", COLUMNS);
    for (size_t i = 0; i < COLUMNS; i++) {
        if (count > 1)
            put_number(&body, columns[i].len, 4);
        buf_append_bytes(&body, buf_bytes(&columns[i]));
    }
}

/* Returns the next range of the file. Without one, chooses a room, and in it `span` messages if it is that long. */
static struct chat_range pick_range(struct bench *bench, uint32_t span)
{
    if (bench->ranges[0] != '\0')
        return chat_range(&chat, bench->begun);
    uint32_t room = chat_room(&chat, next_random(bench));
    uint32_t start = 1 + (uint32_t)(next_random(bench) % (lengths[room] > span ? lengths[room] - span + 1 : 1));
    return (struct chat_range){room, start, start + span - 1};
}

static void bind_page(struct chat_range range)
{
    begin_bind("page", 2);
    put_room(&body, range.room);
    put_seq(&body, range.start_seq);
}

static void bind_delete(struct chat_range range)
{
    bool is_single = range.start_seq == range.end_seq;
    begin_bind(is_single ? "remove" : "remove_range", is_single ? 2 : 3);
    put_room(&body, range.room);
    put_seq(&body, range.start_seq);
    if (!is_single)
        put_seq(&body, range.end_seq);
}

static void begin(struct peer *peer, struct evbuffer *out)
{
    static const uint8_t all_rows[5] = {0}; /* of the unnamed portal */
    struct bench *bench = peer->bench;
    switch (bench->op) {
    case OP_PUT:
        bind_messages(bench->first_key + bench->begun * bench->batch, bench->batch);
        break;
    case OP_RECENT:
        begin_bind("recent", 1);
        put_room(&body, chat_room(&chat, next_random(bench)));
        break;
    case OP_PAGE:
        bind_page(pick_range(bench, CHAT_PAGE));
        break;
    case OP_DELETE:
        bind_delete(pick_range(bench, 1));
        break;
    case OP_POINT:
        fail("postgresql: op=point is not supported");
    }
    put_binary_format();
    send_message(out, 'B', buf_bytes(&body));
    send_message(out, 'E', bytes_of(all_rows, sizeof(all_rows)));
    send_message(out, 'S', bytes_of("", 0));
}

const struct system postgresql_system = {"postgresql", greet, begin, take, prepare};
