/* SPDX-License-Identifier: Apache-2.0 */
/* The input is a list of operations on two replicas: a leader, and a follower that applies the
 * same entries, is down, crashes, and catches up by the log, a delta or a full copy. The model
 * in tests/unit/msg checks every reply and, at the end, all rows. Both replicas must be equal.
 * Numbers are taken modulo their limits, so every input is valid. */
#include "tests/fuzz/fuzz.h"
#include "tests/unit/msg/transfer.h"

#include <stdio.h>
#include <string.h>

#include "base/alloc.h"

enum { OPERATIONS_MAX = 600, GENERATIONS_MAX = 60 };

struct entry {
    uint64_t index;
    struct blob *blob;
};

struct log {
    struct entry *items;
    size_t count, capacity;
};

struct run {
    struct reader in;
    struct pair pair;
    struct arena arena;
    uint64_t time_ms;
    struct log logs[RIG_SLOTS];
    bool is_away[RIG_SLOTS];
    int unfinished[RIG_SLOTS]; /* enum msg_install_kind; 0: none */
    bool is_open;              /* transfer */
    struct transfer transfer;
};

static uint32_t below(struct run *run, uint32_t limit)
{
    return limit == 0 ? 0 : reader_u8(&run->in) % limit;
}

static const struct model_channel *any_channel(struct run *run)
{
    return &run->pair.model.channels[below(run, MODEL_CHANNELS)];
}

/* ---- entries ------------------------------------------------------------------------------------- */
static void replay(struct rig *rig, uint32_t slot, const struct log *log)
{
    for (size_t i = 0; i < log->count; i++) {
        const struct entry *entry = &log->items[i];
        if (entry->index > rig->index[slot]) {
            ck_assert_uint_eq(entry->index, rig->index[slot] + 1);
            ck_assert_ok(msg_apply(rig->msg, slot, entry->index, 1, blob_bytes(entry->blob), NULL, why));
            rig->index[slot] = entry->index;
        }
    }
}

static void apply(struct run *run, uint32_t slot, struct command *command)
{
    uint8_t late = reader_u8(&run->in);
    struct log *log = &run->logs[slot];
    struct rig *leader = &run->pair.leader;
    struct msg_result *result = NULL;
    run->time_ms += late % 64;
    command->time_ms = late >= 250 ? run->time_ms - 500 : run->time_ms; /* the clock is slow */
    if (log->count == log->capacity) {
        log->capacity = log->capacity * 2 + 64;
        log->items = alloc_resize(log->items, log->capacity, sizeof(*log->items));
    }
    struct entry *entry = &log->items[log->count++];
    *entry = (struct entry){++leader->index[slot], command_encode(command)};
    ck_assert_ok(msg_apply(leader->msg, slot, entry->index, 1, blob_bytes(entry->blob), &result, why));
    ck_assert_ptr_nonnull(result);
    model_apply(&run->pair.model, slot, entry->index, command, result);
    msg_result_free(result);
    if (!run->is_away[slot])
        replay(&run->pair.follower, slot, log);
}

static struct bytes name_of(struct run *run, const char *format, uint32_t number)
{
    char text[32];
    snprintf(text, sizeof(text), format, number);
    return arena_copy(&run->arena, bytes_of_string(text));
}

static struct message_body take_message(struct run *run)
{
    uint8_t head = reader_u8(&run->in);
    uint32_t number = head % 24; /* few numbers: retries are common, some with another payload */
    struct message_body message = {.from_uid = name_of(run, "u%u", head / 24 % 3)};
    if (number != 0) {
        message.client_msg_no = name_of(run, "n%u", number);
        message.payload = name_of(run, "payload of %u", number + (head >= 216));
    } else {
        size_t len = below(run, 48);
        len = len > reader_left(&run->in) ? reader_left(&run->in) : len;
        message.payload = arena_copy(&run->arena, reader_bytes(&run->in, len));
    }
    message.payload_encoding = head >= 144 ? PAYLOAD_UTF8 : PAYLOAD_BASE64;
    memset(message.salt, head, sizeof(message.salt));
    return message;
}

static void take_part(struct run *run, const struct model_channel *channel, struct command_part *ret)
{
    uint8_t head = reader_u8(&run->in);
    uint32_t count = 1 + head % 8;
    struct message_body *messages = arena_alloc(&run->arena, count * sizeof(*messages));
    for (uint32_t i = 0; i < count; i++)
        messages[i] = take_message(run);
    *ret = (struct command_part){.channel = channel_of(channel->name),
                                 .has_expected_last_seq = head >= 192,
                                 .messages = messages,
                                 .messages_count = count};
    if (ret->has_expected_last_seq)
        ret->expected_last_seq = channel->last_seq + (head >= 224);
}

static void do_append(struct run *run)
{
    uint8_t head = reader_u8(&run->in);
    const struct model_channel *channel = any_channel(run);
    bool is_atomic = head % 4 == 0;
    uint32_t count = is_atomic ? 1 : 1 + head / 4 % 3;
    struct command_part *parts = arena_alloc(&run->arena, count * sizeof(*parts));
    for (uint32_t i = 0; i < count; i++) {
        const struct model_channel *other = i == 0 ? channel : any_channel(run);
        take_part(run, other->slot == channel->slot ? other : channel, &parts[i]);
    }
    struct command command = {
        .kind = COMMAND_APPEND, .flags = is_atomic ? COMMAND_ATOMIC : 0, .append = {parts, count}};
    apply(run, channel->slot, &command);
}

/* Adds many messages at once, so that a short input can make a long channel. */
static void do_fill(struct run *run)
{
    const struct model_channel *channel = any_channel(run);
    uint32_t count = 1 + below(run, 40);
    struct message_body *messages = arena_alloc(&run->arena, count * sizeof(*messages));
    for (uint32_t i = 0; i < count; i++)
        messages[i] = (struct message_body){.payload = bytes_of_string("filling")};
    struct command_part part = {.channel = channel_of(channel->name), .messages = messages, .messages_count = count};
    struct command command = {.kind = COMMAND_APPEND, .append = {&part, 1}};
    apply(run, channel->slot, &command);
}

/* ---- deletes ------------------------------------------------------------------------------------- */
/* A range relative to the beginning or the end. It may reach beyond the last seq. */
static struct range take_range(struct run *run, uint64_t last_seq)
{
    uint8_t start = reader_u8(&run->in), len = reader_u8(&run->in);
    struct range range = {1 + (uint64_t)start % 128, 0};
    if (start >= 128) {
        uint64_t back = start - 128u;
        range.start = last_seq > back ? last_seq - back : 1;
    }
    if (len >= 250)
        range.end = last_seq > range.start ? last_seq : range.start;
    else
        range.end = range.start + len % 100 * (len >= 200 ? 7u : 1u);
    return range;
}

static void delete_ranges(struct run *run, const struct model_channel *channel, const struct range *ranges,
                          size_t count, bool clamp)
{
    struct command command = {.kind = COMMAND_DELETE,
                              .flags = clamp ? COMMAND_CLAMP : 0,
                              .delete_ = {.channel = channel_of(channel->name),
                                          .ranges = ranges,
                                          .ranges_count = (uint32_t)count,
                                          .origin.operator_name = bytes_of_string("op"),
                                          .origin.request_id = bytes_of_string("q")}};
    apply(run, channel->slot, &command);
}

static void do_delete(struct run *run)
{
    uint8_t head = reader_u8(&run->in);
    const struct model_channel *channel = any_channel(run);
    struct ranges ranges;
    ranges_init(&ranges);
    for (uint32_t i = 0; i <= head / 2u % 8; i++) {
        struct range range = take_range(run, channel->last_seq);
        ranges_add(&ranges, range.start, range.end);
    }
    delete_ranges(run, channel, ranges.items, ranges.count, head % 2 == 0);
    ranges_done(&ranges);
}

/* Whether the delete covers this message. newer: number of visible messages after it. */
static bool form_takes(const struct msg_delete_request *request, const struct model_message *message, uint64_t newer)
{
    switch (request->form) {
    case MSG_DELETE_KEEP:
        return newer >= request->keep;
    case MSG_DELETE_BY_TIME:
        return message->timestamp_ms >= request->since_ms && message->timestamp_ms < request->before_ms;
    case MSG_DELETE_RANGES:
    default:
        return false;
    }
}

static void judge_preview(const struct model_channel *channel, const struct msg_delete_request *request,
                          const struct msg_delete_result *got)
{
    uint64_t newer = 0, expected = 0;
    ck_assert_uint_eq(got->last_seq, channel->last_seq);
    for (uint64_t seq = channel->last_seq; seq >= 1; seq--) {
        const struct model_message *message = &channel->messages[seq - 1];
        bool is_inside = false;
        for (uint32_t i = 0; i < got->ranges_count; i++)
            is_inside |= seq >= got->ranges[i].start && seq <= got->ranges[i].end;
        if (!message->deleted) {
            ck_assert_int_eq(is_inside, form_takes(request, message, newer));
            expected += is_inside;
            newer++;
        }
    }
    ck_assert_uint_eq(got->deleted_count, expected);
}

/* Deletes that the leader resolves into ranges: keep, times, all. */
static void do_delete_form(struct run *run)
{
    static const enum msg_delete_form forms[] = {MSG_DELETE_KEEP, MSG_DELETE_BY_TIME};
    const struct model_channel *channel = any_channel(run);
    uint8_t head = reader_u8(&run->in);
    uint64_t number = reader_u8(&run->in);
    uint64_t last = channel->last_seq;
    struct msg_delete_request request = {.channel = channel_of(channel->name),
                                         .form = forms[head % ARRAY_LEN(forms)],
                                         .clamp = head >= 128,
                                         .keep = number};
    request.before_ms = last == 0 ? number : channel->messages[number % last].timestamp_ms + head / 4 % 2;
    if (last != 0 && head / 8 % 2 != 0)
        request.since_ms = channel->messages[number / 2 % last].timestamp_ms + head / 16 % 2;
    struct rig *leader = &run->pair.leader;
    struct msg_delete_result got;
    rig_flush(leader);
    ck_assert_ok(msg_preview_delete(leader->msg, &request, &run->arena, &got, NULL, why));
    ck_assert_int_eq(got.err, OK);
    judge_preview(channel, &request, &got);
    if (got.ranges_count > 0)
        delete_ranges(run, channel, got.ranges, got.ranges_count, false);
}

/* ---- other operations ----------------------------------------------------------------------------- */
static void do_small(struct run *run)
{
    const struct model_channel *channel = any_channel(run);
    const struct model_slot *slot = &run->pair.model.slots[channel->slot];
    struct command command = {.kind = COMMAND_CHECK};
    uint32_t what = below(run, 4);
    uint8_t number = reader_u8(&run->in);
    if (what == 0 && slot->generations_count < GENERATIONS_MAX) {
        command.kind = COMMAND_DEDUP_GENERATION;
        command.dedup_generation.window_ms = number * 16u;
    } else if (what == 1) {
        command.kind = COMMAND_RAISE_FLOOR;
        command.raise_floor.floor =
            slot->records_count == 0 ? slot->floor + number % 3 : slot->records[number % slot->records_count].log_index;
    } else if (what == 2) {
        command.kind = COMMAND_SET_RETENTION;
        command.set_retention = (struct command_set_retention){
            .channel = channel_of(channel->name),
            .limits = {{number % 2 * 1000, number / 2 % 2 * 7, number / 4 % 2 * 999}, number / 8 % 2 != 0}};
    } else {
        command.check.id = number;
    }
    apply(run, channel->slot, &command);
}

static void do_read(struct run *run)
{
    uint8_t head = reader_u8(&run->in);
    const struct model_channel *channel = any_channel(run);
    struct msg_page_query query = {.channel = channel_of(channel->name),
                                   .limit = 1 + below(run, 40),
                                   .descending = head % 2 == 0,
                                   .newest = head / 2 % 4 == 0,
                                   .from_seq = reader_u8(&run->in),
                                   .to_seq = reader_u8(&run->in)};
    if (head >= 128 && channel->last_seq > 0) {
        uint64_t since = below(run, 255) % channel->last_seq;
        uint64_t until = below(run, 255) % channel->last_seq;
        query.since_ms = head / 8 % 4 == 0 ? 0 : channel->messages[since].timestamp_ms;
        query.until_ms = head / 32 % 4 == 0 ? 0 : channel->messages[until].timestamp_ms;
    }
    rig_flush(&run->pair.leader);
    rig_clear(&run->pair.leader);
    model_compare_page(channel, &run->pair.leader, &query);
}

/* ---- restarts ------------------------------------------------------------------------------------- */
static int64_t take_kept(struct run *run, struct rig *rig)
{
    return (int64_t)below(run, memdisk_unsynced_batches(rig->disk) % 255 + 1);
}

/* Restarts the leader, after a power cut or with everything that was written, and applies the rest from its log. Not
 * during a catch-up, because its sender reads a snapshot of the open store. */
static void do_leader_restart(struct run *run)
{
    struct rig *leader = &run->pair.leader;
    uint8_t how = reader_u8(&run->in);
    if (run->is_open)
        return;
    if (how % 2 == 0)
        rig_crash(leader, take_kept(run, leader));
    else
        rig_reopen(leader);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
        if (how >= 128)
            rig_check(leader, slot);
        replay(leader, slot, &run->logs[slot]);
    }
}

static void do_follower_crash(struct run *run)
{
    struct rig *follower = &run->pair.follower;
    int64_t keep = take_kept(run, follower);
    if (run->is_open)
        transfer_crash(&run->transfer, keep);
    else
        rig_crash(follower, keep);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
        if (!run->is_away[slot])
            replay(follower, slot, &run->logs[slot]);
}

static void do_write(struct run *run)
{
    uint8_t how = reader_u8(&run->in);
    struct rig *rig = how % 2 == 0 ? &run->pair.leader : &run->pair.follower;
    if (how / 2 % 2 == 0)
        rig_flush(rig);
    else
        rig_sync(rig);
}

/* ---- absence and return of the follower ----------------------------------------------------------- */
/* The follower catches up by the log, unless a copy is unfinished. */
static void come_back(struct run *run, uint32_t slot)
{
    if (run->unfinished[slot] == 0 && !(run->is_open && run->transfer.slot == slot)) {
        run->is_away[slot] = false;
        replay(&run->pair.follower, slot, &run->logs[slot]);
    }
}

static void do_away(struct run *run)
{
    uint32_t slot = below(run, RIG_SLOTS);
    if (run->is_away[slot])
        come_back(run, slot);
    else
        run->is_away[slot] = true;
}

/* The delete records are gone, so the sender refuses a delta. */
static void refuse_delta(struct run *run, uint32_t slot, uint64_t base)
{
    struct msg_install_sender *sender;
    struct why told = {0};
    rig_flush(&run->pair.leader);
    ck_assert_int_eq(msg_install_sender_open(run->pair.leader.msg, slot, &sender, &told), OK);
    ck_assert_int_eq(msg_install_sender_start(sender, MSG_INSTALL_DELTA, base, &told), ERR_CONFLICT);
    msg_install_sender_close(sender);
}

static void begin(struct run *run, uint32_t slot, bool full, uint8_t back, uint32_t max_rows)
{
    uint64_t floor = run->pair.model.slots[slot].floor, base = 0;
    enum msg_install_kind kind = MSG_INSTALL_FULL;
    rig_flush(&run->pair.follower);
    if (!full && run->unfinished[slot] != MSG_INSTALL_FULL) {
        uint64_t applied = run->pair.follower.index[slot];
        if (floor > applied) {
            refuse_delta(run, slot, applied);
        } else {
            kind = MSG_INSTALL_DELTA;
            base = applied - back % (applied - floor + 1);
        }
    }
    run->is_away[slot] = true;
    transfer_begin(&run->transfer, &run->pair, slot, kind, base, max_rows);
    run->unfinished[slot] = kind;
    run->is_open = true;
}

static void do_begin(struct run *run)
{
    uint8_t head = reader_u8(&run->in), back = reader_u8(&run->in);
    if (!run->is_open)
        begin(run, head % RIG_SLOTS, head / 2 % 4 == 0, back, 1 + head / 8u);
}

/* Sends the next chunk: once, twice, after a later one, or after a damaged copy. */
static void do_step(struct run *run)
{
    struct transfer *transfer = &run->transfer;
    uint8_t how = reader_u8(&run->in), bit = reader_u8(&run->in);
    if (!run->is_open || transfer->done)
        return;
    struct chunk chunk;
    struct why told = {0};
    transfer_make(transfer, &chunk);
    if (how % 4 == 1) {
        struct chunk_rows early = chunk.rows;
        early.number++;
        ck_assert_int_eq(msg_sink_rows(transfer->sink, &early, &told), ERR_IGNORED);
    }
    if (how % 4 == 2 && chunk.rows.rows.len > 0) {
        uint8_t *copy = alloc_copy(chunk.rows.rows.data, chunk.rows.rows.len);
        struct chunk_rows damaged = chunk.rows;
        damaged.rows.data = copy;
        copy[(size_t)how * bit % damaged.rows.len] ^= (uint8_t)(1u << bit % 8);
        ck_assert_int_ne(msg_sink_rows(transfer->sink, &damaged, &told), OK);
        free(copy);
    }
    ck_assert_ok(msg_sink_rows(transfer->sink, &chunk.rows, why));
    if (how % 4 == 3)
        ck_assert_ok(msg_sink_rows(transfer->sink, &chunk.rows, why));
}

static void finish(struct run *run, bool compare)
{
    uint32_t slot = run->transfer.slot;
    transfer_run(&run->transfer);
    transfer_finish(&run->transfer);
    run->is_open = false;
    run->unfinished[slot] = 0;
    come_back(run, slot);
    if (compare)
        pair_compare(&run->pair, slot);
}

static void do_end(struct run *run)
{
    uint32_t how = below(run, 3);
    if (!run->is_open)
        return;
    if (how < 2) {
        finish(run, how == 0);
        return;
    }
    transfer_drop(&run->transfer);
    run->is_open = false;
}

/* ---- main ------------------------------------------------------------------------------------------ */
static void (*const operations[])(struct run *run) = {
    do_append,         do_fill,           do_delete, do_delete_form, do_small, do_read, do_write,
    do_leader_restart, do_follower_crash, do_away,   do_begin,       do_step,  do_end,
};

static void settle(struct run *run)
{
    struct rng rng = rng_of(run->time_ms);
    if (run->is_open)
        finish(run, false);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
        if (run->unfinished[slot] != 0) {
            begin(run, slot, false, 0, 8);
            finish(run, false);
        }
        come_back(run, slot);
        pair_compare(&run->pair, slot);
        model_compare_slot(&run->pair.model, &run->pair.leader, slot);
    }
    for (uint32_t channel = 0; channel < MODEL_CHANNELS; channel++)
        model_compare_channel(&run->pair.model, &run->pair.leader, channel, &rng);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct run run = {.in = reader_of(bytes_of(data, size)), .time_ms = 100000};
    pair_open(&run.pair, 1, false);
    arena_init(&run.arena);
    for (int i = 0; i < OPERATIONS_MAX && reader_left(&run.in) > 0; i++) {
        arena_clear(&run.arena);
        operations[below(&run, sizeof(operations) / sizeof(operations[0]))](&run);
    }
    settle(&run);
    pair_close(&run.pair);
    arena_done(&run.arena);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
        for (size_t i = 0; i < run.logs[slot].count; i++)
            blob_unref(run.logs[slot].items[i].blob);
        free(run.logs[slot].items);
    }
    return 0;
}
