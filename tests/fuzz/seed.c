/* SPDX-License-Identifier: Apache-2.0 */
/* Writes seeds for the fuzzers of binary formats: `seed tests/fuzz/corpus` creates some valid
 * inputs in the folder of each. The files are always the same. */
#include "http/request/cursor.h"
#include "msg/install/installing.h"
#include "msg/remote.h"
#include "node/calls/admin_codec.h"
#include "node/calls/state.h"
#include "wire/marker.h"
#include "node/jobs/jobs.h"
#include "node/members/placement.h"
#include "store/internal.h"
#include "store/record.h"
#include "tests/unit/node/helpers.h"
#include "tests/unit/wire/values.h"
#include "wire/config.h"
#include "wire/frame.h"

#include "base/blob.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

enum { SEEDS = 12, SEED_MAX_BYTES = 600 };

typedef void seed_maker(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf);

/* Appends the body of the only frame in `frame` and empties it. */
static void put_body(struct buf *buf, struct buf *frame)
{
    buf_append(buf, frame->data + FRAME_HEADER_BYTES, frame->len - FRAME_HEADER_BYTES);
    buf_done(frame);
}

static void make_command(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct command command;
    do {
        gen_command(rng, arena, &command);
    } while (command.kind != 1 + number % COMMAND_KIND_LAST);
    struct blob *blob = command_encode(&command);
    buf_append_bytes(buf, blob_bytes(blob));
    blob_unref(blob);
}

static void put_packets(struct rng *rng, struct arena *arena, uint32_t number, struct buf *frame)
{
    struct raft_packet packet;
    struct packet_out out;
    do {
        gen_packet(rng, arena, &packet);
        if (packet.kind == 1 + number % (RAFT_PACKET_KINDS - 1))
            break;
        values_done_packet(&packet);
    } while (true);
    packet_out_begin(&out, frame, FRAME_PACKETS);
    if (!packet_out_add(&out, &packet))
        abort();
    packet_out_end(&out);
    values_done_packet(&packet);
}

static void make_packet(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct raft_config config;
    struct buf frame = BUF_INIT;
    buf_put_u8(buf, number % 4 == 3);
    if (number % 4 == 3) {
        gen_config(rng, &config);
        wire_config_encode(buf, &config);
    } else {
        put_packets(rng, arena, number, &frame);
        put_body(buf, &frame);
    }
}

static void put_chunk(struct rng *rng, struct arena *arena, uint32_t number, struct buf *frame)
{
    struct chunk chunk;
    struct chunk_out out;
    if (number % 3 != 0) {
        gen_chunk(rng, arena, &chunk);
        chunk_encode(frame, &chunk);
        return;
    }
    chunk_out_init(&out, 17, rng_next(rng), 9, number);
    for (uint32_t i = 0; i < number; i++) {
        struct chunk_row row = {(uint8_t)i, gen_bytes(rng, arena, 0, 9), gen_bytes(rng, arena, 0, 20)};
        if (!chunk_out_add(&out, &row))
            abort();
    }
    chunk_out_end(&out, gen_bytes(rng, arena, 0, 9), frame);
    chunk_out_done(&out);
}

static void make_chunk(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct wire_digest digests[3];
    struct buf frame = BUF_INIT;
    if (number % 8 == 7) {
        struct wire_slot_notification slot = {0, number, number + 1, true, &(struct wire_change){1, number + 1}, 1};
        buf_put_u8(buf, 3);
        notification_encode(buf, &(struct wire_notification){.slots = &slot, .slots_count = 1});
        return;
    }
    buf_put_u8(buf, number % 4 == 1);
    if (number % 4 == 1) {
        for (int i = 0; i < 3; i++)
            gen_digest(rng, &digests[i]);
        digest_encode(&frame, digests, number % 3 + 1);
    } else {
        put_chunk(rng, arena, number, &frame);
    }
    put_body(buf, &frame);
}

static void put_hello(struct rng *rng, struct arena *arena, uint32_t number, struct buf *frame)
{
    struct hello hello;
    struct hello_reply reply;
    if (number % 2 == 0) {
        gen_hello(rng, arena, &hello);
        hello_encode(frame, &hello);
    } else {
        gen_hello_reply(rng, arena, &reply);
        hello_encode_reply(frame, &reply);
    }
}

static void make_hello(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct buf frame = BUF_INIT;
    buf_put_u8(buf, number % 2);
    put_hello(rng, arena, number, &frame);
    put_body(buf, &frame);
}

static void put_call(struct rng *rng, struct arena *arena, uint32_t number, struct buf *frame)
{
    struct call_request request;
    struct call_response response;
    size_t begin = frame_begin(frame, number % 2 == 0 ? FRAME_REQUEST : FRAME_RESPONSE);
    if (number % 2 == 0) {
        gen_request(rng, arena, &request);
        call_encode_request(frame, &request);
    } else {
        gen_response(rng, arena, &response);
        call_encode_response(frame, &response);
    }
    frame_end(frame, begin);
}

static void make_call(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct buf frame = BUF_INIT;
    buf_put_u8(buf, number % 2);
    put_call(rng, arena, number, &frame);
    put_body(buf, &frame);
}

static struct msg_query query_of(struct rng *rng, struct arena *arena, uint8_t kind)
{
    struct channel channel = {.type = 2, .id = bytes_of_string("room")};
    struct bytes *name = arena_alloc(arena, sizeof(*name));
    *name = gen_text(rng, arena, 1, 9);
    struct msg_query query = {
        .kind = kind, .channel = channel, .number = gen_number(rng), .names = name, .names_count = 1};
    if (kind == MSG_QUERY_PAGE)
        query.page = (struct msg_page_query){.channel = channel, .limit = 9, .from_seq = 3};
    if (kind == MSG_QUERY_DELETES)
        query.deletes = (struct msg_deletes_query){.since_index = gen_number(rng), .limit = 5};
    if (kind == MSG_QUERY_CHANNELS)
        query.channels = (struct msg_channels_query){.type = -1, .after = channel, .limit = 5};
    if (kind == MSG_QUERY_FEED)
        query.feed =
            (struct feed_query){.progress = {.scan.phase = FEED_CHANNELS, .scan_channel = channel}, .max_bytes = 5};
    if (kind == MSG_QUERY_PREVIEW)
        query.preview = (struct msg_delete_request){.channel = channel, .keep = gen_number(rng)};
    if (kind == MSG_QUERY_SEARCH) {
        static const struct msg_place place = {5, {2, {(const uint8_t *)"room", 4}}, 9, MSG_SEARCH_CHUNK_MIN};
        query.search = (struct msg_search_query){&place, 1, name, 1, .limit = 5, .chunk_max = 5};
    }
    return query;
}

static void make_remote(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    static const struct range ranges[] = {{1, 4}, {9, 9}};
    struct msg_message messages[2] = {{.seq = 5, .body.payload = gen_bytes(rng, arena, 0, 20)},
                                      {.seq = 6, .body.client_msg_no = gen_text(rng, arena, 1, 9)}};
    struct msg_delete_record record = {.log_index = 7, .ranges = ranges, .ranges_count = 2};
    struct msg_channel channel = {.last_seq = gen_number(rng)};
    uint8_t kind = (uint8_t)(number % (MSG_QUERY_KINDS + 1));
    buf_put_u8(buf, kind);
    if (kind == MSG_QUERY_KINDS) {
        struct msg_append_result append = {.err = ERR_SEQ_MISMATCH, .seq = gen_number(rng)};
        msg_encode_result(buf, &(struct msg_result){.kind = COMMAND_APPEND,
                                                    .appends = &append,
                                                    .appends_count = 1,
                                                    .deleted = {.ranges = ranges, .ranges_count = 2}});
        return;
    }
    if (kind == 0) {
        struct msg_query queries[MSG_QUERY_KINDS - 1];
        for (uint8_t i = 1; i < MSG_QUERY_KINDS; i++)
            queries[i - 1] = query_of(rng, arena, i);
        msg_encode_queries(buf, queries, MSG_QUERY_KINDS - 1);
        return;
    }
    struct msg_answer answer = {
        .err = number > MSG_QUERY_KINDS ? ERR_SEQ_DELETED : OK,
        .applied_index = gen_number(rng),
        .page = {.messages = messages, .messages_count = 2, .deleted = ranges, .deleted_count = 2},
        .message = messages[1],
        .channel = channel,
        .channels = {.channels = &channel, .count = 1, .more = true},
        .deletes = {.records = &record, .count = 1},
        .record = record,
        .preview = {.ranges = ranges, .ranges_count = 2}};
    msg_encode_answer(buf, kind, &answer);
}

/* Two frames, to test the transition. */
static void make_frame(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    buf_put_u8(buf, (uint8_t)number);
    switch (number % 5) {
    case 0:
        put_hello(rng, arena, number / 5, buf);
        break;
    case 1:
        put_packets(rng, arena, number, buf);
        break;
    case 2:
        put_chunk(rng, arena, number, buf);
        break;
    case 3:
        put_call(rng, arena, number / 5, buf);
        break;
    default:
        frame_encode_ping(buf, number > 5, number);
    }
    frame_encode_ping(buf, number % 2 == 0, rng_next(rng));
}

/* Appends the value of a record without its checksum, which the fuzzer adds. */
static void put_value(struct buf *buf, uint32_t kind, struct buf *value)
{
    buf_put_u8(buf, (uint8_t)kind);
    buf_append(buf, value->data, value->len - RECORD_CRC_BYTES);
    buf_done(value);
}

static void encode_small_row(struct buf *value, uint32_t kind, struct rng *rng, struct bytes key)
{
    struct totals totals = {rng_below(rng, 9999), {rng_next(rng), rng_next(rng)}};
    switch (kind) {
    case 0:
        record_identity_encode(
            value, key,
            &(struct store_identity){
                .format = STORE_FORMAT, .cluster_id = "c", .node_id = 3, .incarnation = 9, .slot_count = 64});
        break;
    case 1:
        record_boot_encode(
            value, key,
            &(struct store_identity){.boot = rng_next(rng), .starts = {"first", "second"}, .starts_count = 2});
        break;
    case 2:
        record_peer_encode(value, key, &(struct row_peer){1, 300, "0123456789abcde"});
        break;
    case 3:
        record_applied_encode(value, key, &(struct row_applied){300, 7, {5, 6}});
        break;
    case 4:
        record_config_encode(value, key, 3, bytes_of_string("config"));
        break;
    default:
        record_deleted_encode(value, key, &(struct row_deleted){7, 300, totals, totals});
    }
}

static void encode_row(struct buf *value, uint32_t kind, struct rng *rng, struct bytes key)
{
    struct bytes text = bytes_of_string("text");
    struct totals totals = {rng_below(rng, 9999), {rng_next(rng), rng_next(rng)}};
    static const struct range ranges[] = {{3, 9}, {12, 12}, {400, 70000}};
    switch (kind) {
    case 5:
        record_message_encode(value, key, 3,
                              &(struct row_message){message_id_of(3, 70, 2),
                                                    1234567,
                                                    {text,
                                                     text,
                                                     text,
                                                     text,
                                                     "0123456789abcde",
                                                     PAYLOAD_UTF8,
                                                     {1, 0, 1},
                                                     3,
                                                     60,
                                                     1,
                                                     5,
                                                     4,
                                                     MESSAGE_OPEN,
                                                     30,
                                                     2},
                                                    totals,
                                                    {8, totals, true, 1}});
        break;
    case 6:
        record_channel_encode(value, key,
                              &(struct row_channel){7,
                                                    1,
                                                    300,
                                                    2,
                                                    totals,
                                                    4,
                                                    400,
                                                    1,
                                                    2,
                                                    text,
                                                    BYTES_NONE,
                                                    9,
                                                    {250, 3},
                                                    4,
                                                    {1, 4},
                                                    {5, 6, {7, 8}},
                                                    text,
                                                    6,
                                                    {2, 100, 200}});
        break;
    case 8:
        record_delete_record_encode(
            value, key,
            &(struct row_delete_record){
                7, 9, {2, text}, ranges, 3, 40, 2, .origin = {text, text, text, 5, .replaced_version = 1}});
        break;
    case 9:
        record_dedup_encode(value, key, &(struct row_dedup){5, 6, 7, 1});
        break;
    case 10:
        record_user_channel_encode(value, key, &(struct row_user_channel){.log_index = 7, .first_seq = 3});
        break;
    case 11:
        record_delete_job_encode(value, key,
                                 &(struct row_delete_job){.changed_index = 9, .job = text, .selection.from_uid = text});
        break;
    default:
        encode_small_row(value, kind, rng, key);
    }
}

/* Twelve kinds, in the order of fuzz_record.c. The key matters only for the checksum. */
static void make_record(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct buf value = BUF_INIT;
    (void)arena;
    encode_row(&value, number, rng, bytes_of_string("key"));
    put_value(buf, number, &value);
}

static void make_cursor(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct cursor cursor = {.scope = number, .name = gen_bytes(rng, arena, 0, 9)};
    buf_put_u8(buf, (uint8_t)number);
    for (int i = 0; i < CURSOR_NUMBERS; i++)
        cursor.numbers[i] = rng_next(rng) >> rng_below(rng, 64);
    if (number % 3 == 0) { /* the text; the first byte is its scope */
        cursor_append(buf, &cursor);
        return;
    }
    if (number % 3 == 1)
        buf_put_u8(buf, 1); /* the version */
    buf_put_le64(buf, cursor.scope);
    for (int i = 0; i < CURSOR_NUMBERS; i++)
        buf_put_varint(buf, cursor.numbers[i]);
    if (number % 3 == 1)
        buf_put_block(buf, cursor.name);
    else
        buf_append_bytes(buf, cursor.name);
}

static void make_members(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct members members;
    (void)arena;
    gen_members(rng, &members);
    members.earlier_count = number % 3;
    for (uint32_t i = 0; i < members.earlier_count; i++)
        members.earlier[i] = (struct members_operation){
            .state = MEMBERS_OPERATION_DONE, .what = 1, .revision = 10 + i, .started_ms = 300};
    members_encode(buf, &members);
    members_done(&members);
}

static void put_job(uint32_t number, struct buf *buf)
{
    struct node_job_item items[] = {
        {.slot = 3, .result = "ok", .family = "dedup", .before_bytes = 700, .after_bytes = 70},
        {.slot = 3, .node = 2, .result = "unchecked", .reason = "no answer", .family = "dedup"}};
    jobs_encode(buf, &(struct node_job){.id = "2-17-5",
                                        .kind = (uint8_t)(number / 3 % NODE_JOB_KINDS),
                                        .state = (uint8_t)(number / 2 % NODE_JOB_STATES),
                                        .slot = number % 2 == 0 ? -1 : 3,
                                        .progress = 100000 * number,
                                        .created_ms = 1000,
                                        .text = "no room",
                                        .items = items,
                                        .items_count = number % 3});
}

static void put_placement(struct rng *rng, struct buf *buf)
{
    struct members from, to;
    gen_members(rng, &from);
    members_copy(&from, &to);
    for (uint32_t i = 0; i < to.replica_sets_count; i += 2)
        to.replica_sets[i].count = 1;
    struct blob *blob = placement_encode(
        &from, &to, &(struct placement_progress){.slots = to.replica_sets_count, .settled = 1, .moves_settled = 1});
    buf_append_bytes(buf, blob_bytes(blob));
    blob_unref(blob);
    members_done(&from);
    members_done(&to);
}

static void make_answer(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct node_member_change change = {.what = (enum node_member_what)(number / 4),
                                        .id = 4,
                                        .replaces = number,
                                        .name = "host4",
                                        .address = "host4:11110"};
    (void)arena;
    buf_put_u8(buf, (uint8_t)(number % 4));
    if (number % 4 == 0) {
        put_job(number, buf);
    } else if (number % 4 == 1) {
        put_placement(rng, buf);
    } else {
        struct blob *blob = node_member_encode(&change);
        buf_append_bytes(buf, blob_bytes(blob));
        blob_unref(blob);
    }
}

/* One for each step of a full copy and of a delta. */
static void put_cursor(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    static struct install_cursor cursor;
    struct buf bytes = BUF_INIT;
    uint8_t step = (uint8_t)(1 + number % STEP_DONE);
    bool is_delta = step == STEP_RECORDS || step == STEP_CHANGES || number == STEP_DONE;
    cursor = (struct install_cursor){.kind = is_delta ? MSG_INSTALL_DELTA : MSG_INSTALL_FULL,
                                     .step = step,
                                     .target = 900,
                                     .number = rng_below(rng, 9)};
    if (step == STEP_CHANGES) {
        cursor.part = (uint8_t)(1 + rng_below(rng, PART_END));
        cursor_set_channel(&cursor, (struct channel){2, bytes_of_string("b")});
    } else if (!is_delta && step != STEP_VALUES) {
        cursor_set_key(&cursor, gen_bytes(rng, arena, 0, 20));
    }
    cursor_encode(&cursor, &bytes);
    buf_append_bytes(buf, buf_bytes(&bytes));
    buf_done(&bytes);
}

static void make_install(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct marker marker = {.install = {.session = rng_next(rng),
                                        .kind = number % 4 == 0 ? RAFT_DELTA : RAFT_FULL,
                                        .target = {3, 900},
                                        .config_pos = {2, 40}},
                            .term = 3,
                            .from = 2};
    buf_put_u8(buf, (uint8_t)(number % 2));
    if (number % 2 == 1) {
        put_cursor(rng, arena, number, buf);
        return;
    }
    gen_config(rng, &marker.install.config);
    marker_encode(buf, &marker);
}

static void make_fetch(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    uint8_t step = (uint8_t)(1 + number % STEP_DONE);
    bool is_delta = step == STEP_RECORDS || step == STEP_CHANGES || number == STEP_DONE;
    buf_put_u8(buf, (uint8_t)(number % 2 + (is_delta ? 0 : 2) + number * 4));
    put_cursor(rng, arena, number, buf);
}

/* In the format of fuzz_peer.c. */
static void put_said(struct buf *buf, uint8_t frame, struct buf *body)
{
    uint8_t len = body->len < 255 ? (uint8_t)body->len : 255;
    buf_put_u8(buf, frame - FRAME_REQUEST);
    if (frame == FRAME_REQUEST) {
        buf_put_u8(buf, body->data[0] - 1);
        buf_put_u8(buf, len - 1);
        buf_append(buf, body->data + 1, len - 1u);
    } else {
        buf_put_u8(buf, len);
        buf_append(buf, body->data, len);
    }
    buf_done(body);
}

/* The kind of the request, then its body. */
static void put_asked(struct buf *body, const struct node_call *call)
{
    buf_put_u8(body, CALL_COMMAND);
    if (call->kind == NODE_CALL_READ) {
        body->data[0] = CALL_QUERY;
        query_encode_request(body, call, /* has_level_3 */ true);
    } else if (call->kind == NODE_CALL_COMMAND) {
        buf_append_bytes(body, blob_bytes(call->command));
    } else {
        body->data[0] = CALL_ADMIN;
        admin_encode_request(body, call);
    }
    blob_unref(call->command);
}

static struct blob *asked_of(enum node_call_kind kind, uint32_t number)
{
    struct node_member_change change = {.what = NODE_MEMBER_DRAIN, .id = 2};
    if (kind == NODE_CALL_COMMAND)
        return test_append("c", "said", NULL);
    if (kind == NODE_CALL_MEMBER)
        return node_member_encode(&change);
    if (kind == NODE_CALL_QUESTION)
        return node_question_encode((enum node_question)(number % NODE_QUESTIONS), BYTES_NONE);
    if (kind == NODE_CALL_ANNOUNCE) /* revision, leaders, no table */
        return blob_copy(bytes_of("\1\0\0\0\0\0\0\0\0\0", 10));
    return NULL;
}

/* One command of each kind, one call of each, then a frame of a catch-up or of digests. */
static void make_peer(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    struct buf body = BUF_INIT, frame = BUF_INIT;
    struct msg_query query = query_of(rng, arena, MSG_QUERY_PAGE);
    buf_put_u8(buf, number % 2 == 1 && number > 6);
    do {
        buf_clear(&body);
        buf_put_u8(&body, CALL_COMMAND);
        make_command(rng, arena, number, &body);
    } while (body.len > 200);
    put_said(buf, FRAME_REQUEST, &body);
    for (uint32_t i = number; i < NODE_CALL_KINDS; i += SEEDS) {
        struct node_call call = test_admin((enum node_call_kind)i, 0, 2, false);
        call.priv.is_part = number % 4 == 0;
        if (call.kind == NODE_CALL_READ) {
            call.read.queries = &query;
            call.read.queries_count = 1;
        } else if (call.kind == NODE_CALL_GONE) {
            call.gone.node = 2;
        }
        call.command = asked_of(call.kind, number);
        put_asked(&body, &call);
        put_said(buf, FRAME_REQUEST, &body);
    }
    struct wire_digest digest = {.slot = 0, .index = 2};
    struct chunk chunk;
    gen_chunk(rng, arena, &chunk);
    chunk.slot = 0;
    if (number % 3 == 0)
        digest_encode(&frame, &digest, 1);
    else
        chunk_encode(&frame, &chunk);
    put_body(&body, &frame);
    put_said(buf, number % 3 == 0 ? FRAME_DIGESTS : FRAME_INSTALL, &body);
}

/* Every input is valid. The longer ones contain all operations. */
static void make_operations(struct rng *rng, struct arena *arena, uint32_t number, struct buf *buf)
{
    buf_append_bytes(buf, gen_bytes(rng, arena, 16 + number * 24, 16 + number * 48));
}

static const struct {
    const char *name;
    seed_maker *make;
} makers[] = {
    {"command", make_command}, {"packet", make_packet},         {"chunk", make_chunk},     {"hello", make_hello},
    {"call", make_call},       {"frame", make_frame},           {"record", make_record},   {"cursor", make_cursor},
    {"remote", make_remote},   {"operations", make_operations}, {"members", make_members}, {"answer", make_answer},
    {"install", make_install}, {"fetch", make_fetch},           {"peer", make_peer},       {"backup", make_operations},
};

static void make_folder(const char *path)
{
    if (mkdir(path, 0777) != 0 && errno != EEXIST) {
        perror(path);
        exit(1);
    }
}

static void write_file(const char *path, struct bytes bytes)
{
    FILE *file = fopen(path, "wb");
    if (file == NULL || fwrite(bytes.data, 1, bytes.len, file) != bytes.len || fclose(file) != 0) {
        perror(path);
        exit(1);
    }
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "usage: seed CORPUS_DIRECTORY\n");
        return 2;
    }
    make_folder(argv[1]);
    for (size_t i = 0; i < sizeof(makers) / sizeof(makers[0]); i++) {
        struct rng rng = rng_of(1);
        char path[4096];
        snprintf(path, sizeof(path), "%s/%s", argv[1], makers[i].name);
        make_folder(path);
        for (uint32_t number = 0; number < SEEDS; number++) {
            struct arena arena;
            struct buf buf = BUF_INIT;
            arena_init(&arena);
            do {
                buf_clear(&buf);
                makers[i].make(&rng, &arena, number, &buf);
            } while (buf.len > SEED_MAX_BYTES);
            snprintf(path, sizeof(path), "%s/%s/%02u", argv[1], makers[i].name, number);
            write_file(path, buf_bytes(&buf));
            buf_done(&buf);
            arena_done(&arena);
        }
    }
    return 0;
}
