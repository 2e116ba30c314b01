/* SPDX-License-Identifier: Apache-2.0 */
/* Compares each answer with what was applied, as soon as both are known, in either order:
 *
 *   OK                applied once, at the index of the answer, with the result of the model
 *   refused           never applied, neither before nor after the answer (I38)
 *   outcome unknown   applied at most once (I36)
 *   a read            shows the model's state at its index; linearizable: at least everything that was applied
 *                     anywhere when it began (I34); min_index: at least that index (I37);
 *                     local: at least what was acknowledged before its staleness (I48);
 *                     all deletes that earlier answers of the same node included (I51) */
#include "node_clients.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "raftlog/internal.h"
#include "msg/msg.h"
#include "memdisk_internal.h"
#include "node_readers.h"

enum { CHANNEL_TYPE = 2, TIMEOUT_MS = 5000, PAGE_LIMIT = 10000 };

struct clients *clients_new(struct world *world)
{
    struct clients *clients = alloc_zero(sizeof(*clients));
    clients->world = world;
    return clients;
}

void clients_free(struct clients *clients)
{
    for (uint32_t i = 0; i < clients->count; i++) {
        node_call_free_result(&clients->ops[i]->call);
        ranges_done(&clients->ops[i]->visible);
        free(clients->ops[i]);
    }
    free(clients->ops);
    free(clients);
}

static struct channel op_channel(const struct op *op)
{
    return (struct channel){.type = CHANNEL_TYPE, .id = bytes_of_string(op->channel)};
}

struct op *clients_find(struct clients *clients, const char *as)
{
    for (uint32_t i = clients->count; i > 0; i--)
        if (strcmp(clients->ops[i - 1]->as, as) == 0)
            return clients->ops[i - 1];
    return NULL;
}

static struct op *op_new(struct clients *clients, struct machine *machine, const struct words *words, enum op_kind kind)
{
    if (clients->count == clients->capacity) {
        clients->capacity = clients->capacity * 2 + 64;
        clients->ops = alloc_resize(clients->ops, clients->capacity, sizeof(struct op *));
    }
    struct op *op = alloc_zero(sizeof(*op));
    clients->ops[clients->count++] = op;
    op->clients = clients;
    op->number = clients->count;
    op->kind = kind;
    op->node = machine->id;
    ranges_init(&op->visible);
    const char *as = words_option(words, "as");
    snprintf(op->as, sizeof(op->as), "%s", as == NULL ? "" : as);
    if (kind != OP_TRANSFER && kind != OP_MEMBER) {
        snprintf(op->channel, sizeof(op->channel), "%s", words->words_count > 2 ? words->word[2] : "a");
        op->slot = channel_slot(op_channel(op), clients->world->slots);
    }
    return op;
}

/* ---- answers ----------------------------------------------------------------------------------------- */
static void op_fail(struct op *op, const char *what)
{
    world_fail(op->clients->world, "%s (op %llu, %s)", what, LLU(op->number), err_slug(op->err));
}

/* Whether the error means "certainly not applied". */
static bool op_is_refused(const struct op *op)
{
    return op->is_done && op->err != OK && err_kind(op->err) != ERR_KIND_UNKNOWN &&
           err_kind(op->err) != ERR_KIND_BROKEN;
}

static void op_check(struct op *op)
{
    if (op->kind != OP_SEND && op->kind != OP_DELETE && op->kind != OP_EDIT)
        return;
    if (op->applied > 1)
        op_fail(op, "I36: a command was applied twice");
    if (op_is_refused(op) && op->applied > 0)
        op_fail(op, "I38: a command that was refused was applied");
    if (op->is_done && op->err == OK && op->applied != 1)
        op_fail(op, "I35: a command that was answered was never applied");
}

/* Heartbeats are 300 ms apart, and a replaced leader misses their replies after 600 ms. */
enum { STALENESS_ERROR_MS = 1000 };

static void op_check_staleness(struct op *op, uint64_t applied_index)
{
    struct clients *clients = op->clients;
    uint64_t age_us = (op->call.read.staleness_ms + STALENESS_ERROR_MS) * 1000;
    const struct machine *machine = &clients->world->machines[op->node];
    bool has_right_speed = machine->rate_percent == 100 && machine->mono_us >= clients->world->now_us;
    if (op->call.read.consistency == NODE_LINEARIZABLE || age_us > op->began_us || !has_right_speed)
        return;
    for (uint32_t i = 0; i < clients->count; i++) {
        const struct op *write = clients->ops[i];
        if (write->is_done && write->err == OK && write->slot == op->slot && write->at_index > applied_index &&
            write->ended_us < op->began_us - age_us)
            op_fail(op, "I48: a read shows an older state than it says");
    }
}

enum { CURRENT_MS = 5000 }; /* as the documents promise */

static void op_check_missed_deletes(struct op *op, uint64_t applied_index)
{
    struct clients *clients = op->clients;
    const struct machine *machine = &clients->world->machines[op->node];
    bool is_slow = machine->rate_percent < 100 || machine->mono_us + machine->asleep_us < clients->world->now_us;
    for (uint32_t i = 0; i < clients->count; i++) {
        const struct op *write = clients->ops[i];
        bool is_missing = (write->kind == OP_DELETE || write->kind == OP_EDIT) && write->is_done && write->err == OK &&
                          write->slot == op->slot && write->at_index > applied_index;
        if (!is_missing || op->served_by != op->node)
            continue;
        if (write->ended_us < machine->started_us)
            op_fail(op, "I58: a read lacks a delete from before its node started");
        if (!is_slow && write->ended_us + (CURRENT_MS + STALENESS_ERROR_MS) * 1000 < op->began_us)
            op_fail(op, "I58: a read lacks a delete that is older than 5 seconds");
    }
}

/* A node that has lost its disk, or a part of it, has lost what it knew. */
static void op_check_deletes(struct op *op, uint64_t applied_index)
{
    struct clients *clients = op->clients;
    const struct history *history = clients->world->machines[op->served_by].history;
    uint64_t shown = 0;
    if (history->was_damaged || history->is_rolled_back || history->was_wiped)
        return;
    for (uint32_t i = 0; i < clients->count; i++) {
        const struct op *earlier = clients->ops[i];
        uint64_t index = earlier->kind == OP_READ ? earlier->page_index : earlier->at_index;
        if (earlier->is_done && earlier->err == OK && earlier->slot == op->slot &&
            earlier->call.served_by == op->served_by && earlier->ended_us < op->began_us && index > shown)
            shown = index;
    }
    for (uint32_t i = 0; i < clients->count; i++) {
        const struct op *delete_ = clients->ops[i];
        if ((delete_->kind == OP_DELETE || delete_->kind == OP_EDIT) && delete_->slot == op->slot &&
            delete_->at_index > applied_index && delete_->at_index <= shown)
            op_fail(op, "I51: a read lacks a delete that this node had shown before");
    }
}

static void op_show_page(struct op *op)
{
    struct world *world = op->clients->world;
    struct machine *machine = &world->machines[op->node];
    struct arena arena;
    struct msg_answer answer;
    struct why why = {0};
    arena_init(&arena);
    op->served_by = op->call.served_by;
    world_note_hiding(world);
    enum err err = node_answer(machine->node, &op->call, 0, &arena, &answer, &why);
    if (err == ERR_DISK_FAILED && machine->disk->reads_fail) {
        op->err = err; /* the client gets this error, and the node must stop */
        machine->history->must_end = true;
    } else if ((err == ERR_CORRUPT || err == ERR_UNREADY) &&
               (machine->history->is_damaged || world->machines[op->served_by].history->is_damaged)) {
        op->err = err;
    } else if (err == ERR_NEW_DIRECTORY || err == ERR_OLD_DIRECTORY || err == ERR_REMOVED) {
        op->err = err; /* the node learned this after it had answered the call */
    } else if (err != OK) {
        world_fail(world, "I14: node %llu cannot read: %s", LLU(op->node), why.text);
    } else if (op->kind == OP_SYNC) {
        readers_answered(world->sim->readers, op, &answer.changes);
    } else {
        const struct msg_page *page = &answer.page;
        witness_page(world->sim->witness, op->served_by, op->slot, op_channel(op), page, world->sim->hiding_ms);
        if (page->applied_index < op->floor)
            op_fail(op, "I34: a linearizable read shows an old state");
        if (page->applied_index < op->call.read.min_index)
            op_fail(op, "I37: a read shows less than min_index");
        op_check_staleness(op, page->applied_index);
        op_check_deletes(op, page->applied_index);
        op_check_missed_deletes(op, page->applied_index);
        op->page_index = page->applied_index;
        op->last_seq = page->last_seq;
        for (uint32_t i = 0; i < page->messages_count; i++)
            ranges_add(&op->visible, page->messages[i].seq, page->messages[i].seq);
    }
    arena_done(&arena);
}

static void op_show_result(struct op *op)
{
    struct world *world = op->clients->world;
    const struct msg_result *result = op->call.result;
    if (result == NULL) {
        op_fail(op, "I35: an answer without a result");
        return;
    }
    witness_result(world->sim->witness, op->slot, result, op->number);
    if (op->kind == OP_GROW) /* its command does not name it */
        op->at_index = result->log_index;
    if (result->log_index != op->at_index)
        op_fail(op, "I35: an answer names another index than the one where it was applied");
    if (result->appends_count > 0)
        op->first = result->appends[0];
    op->deleted_count = result->deleted.deleted_count;
    op->already_deleted = result->deleted.already_deleted;
    if (op->kind == OP_DELETE)
        op->first.err = result->deleted.err;
    if (op->kind == OP_EDIT || op->kind == OP_GROW)
        op->first = (struct msg_append_result){.err = result->edited.err, .duplicate = result->edited.duplicate};
}

static void op_answered(struct op *op, enum err err)
{
    struct clients *clients = op->clients;
    op->is_open = false;
    op->is_done = true;
    op->err = err;
    op->ended_us = clients->world->now_us;
    clients->answered += err == OK;
    clients->unknown += err == ERR_OUTCOME_UNKNOWN;
    clients->refused += op_is_refused(op);
    if (err == ERR_DISK_FULL || err == ERR_OLD_DIRECTORY || err == ERR_NEW_DIRECTORY)
        tally_add(&clients->world->sim->events, err_slug(err), 1);
    world_note(clients->world, "op %llu answered: %s", LLU(op->number), err_slug(err));
    op_check(op);
    if (err == OK && (op->kind == OP_READ || op->kind == OP_SYNC))
        op_show_page(op);
    else if (err == OK && (op->kind == OP_SEND || op->kind == OP_DELETE || op->kind == OP_EDIT || op->kind == OP_GROW))
        op_show_result(op);
    else if (err == OK && op->marked_job != NULL)
        op_spread_marked_job(op);
    if (op->kind == OP_SYNC && op->err != OK)
        readers_answered(clients->world->sim->readers, op, NULL);
    if (op->kind == OP_READ || op->kind == OP_SYNC)
        node_call_free_result(&op->call);
}

static void on_done(struct node_call *call, void *arg)
{
    struct op *op = arg;
    assert(call == &op->call);
    if (!op->is_open) {
        op_fail(op, "I38: a call was answered twice");
        return;
    }
    struct machine *machine = &op->clients->world->machines[op->node];
    /* A failed node answers calls only when its process ends. */
    if (machine->fatal != OK && call->err == OK)
        op_fail(op, "I10: a node that failed answered");
    op_answered(op, call->err);
}

static enum step op_start(struct op *op, struct machine *machine, const struct words *words)
{
    struct node_call *call = &op->call;
    call->slot = op->slot;
    call->deadline_ms = machine_now_ms(machine) + words_number(words, "timeout", TIMEOUT_MS);
    call->on_done = on_done;
    call->arg = op;
    op->is_open = true;
    op->began_us = op->clients->world->now_us;
    world_note(op->clients->world, "op %llu on %llu", LLU(op->number), LLU(machine->id));
    enum err err = node_call_start(machine->node, call, NULL);
    if (err != OK)
        op_answered(op, err);
    return STEP_OK;
}

/* ---- applied commands ---------------------------------------------------------------------------------- */
static void op_applied(struct clients *clients, uint64_t number, uint64_t index)
{
    if (number == 0 || number > clients->count) {
        world_fail(clients->world, "I5: index %llu holds a command that no client sent", LLU(index));
        return;
    }
    struct op *op = clients->ops[number - 1];
    if (op->at_index != index)
        op->applied++;
    op->at_index = index;
    op_check(op);
}

void clients_applied(struct clients *clients, slot_id slot, uint64_t index, const struct message_body *message)
{
    uint64_t number = 0;
    (void)slot;
    memcpy(&number, message->salt, sizeof(number));
    op_applied(clients, number, index);
}

void clients_applied_delete(struct clients *clients, slot_id slot, uint64_t index, struct bytes request_id)
{
    char text[24];
    (void)slot;
    snprintf(text, sizeof(text), "%.*s", (int)request_id.len, (const char *)request_id.data);
    op_applied(clients, strtoull(text, NULL, 10), index);
}

enum { SEND_MAX = 1000 }; /* messages in one command */

/* ---- commands ------------------------------------------------------------------------------------------- */
/* Replaces the payload by records of the Raft log, from a client that knows everything but the secret: the place that
 * the payload will have on this node, and the next uses of the file. They remove the log of a slot. */
static void forge(struct machine *machine, const struct command *command, struct buf *payload)
{
    enum { START_BYTES = 32, ENTRY_BYTES = RECORD_HEAD_BYTES + 16 };
    struct raftlog_batch batch = {0};
    uint32_t oldest, generation;
    struct blob *entry = command_encode(command);
    struct bytes bytes = blob_bytes(entry);
    const uint8_t *found = memmem(bytes.data, bytes.len, payload->data, payload->len);
    uint64_t offset = memdisk_log_end(machine->disk) + START_BYTES + ENTRY_BYTES + (uint64_t)(found - bytes.data);
    store_get_log_files(machine->store, &oldest, &generation);
    for (size_t at = -offset % 8, i = 0;; i++) { /* the second write says that the first is synced */
        uint64_t file_offset = file_offset_of(generation + (uint32_t)i / 2, offset + at);
        raftlog_batch_clear(&batch);
        raftlog_put_reset(&batch, 0, 1 << 30, 1000);
        record_put_end(&batch);
        (void)record_finish(&batch, file_offset, 0, file_offset, 0);
        if (at + batch.records.len > payload->len)
            break;
        memcpy(payload->data + at, batch.records.data, batch.records.len);
        at += batch.records.len;
    }
    raftlog_batch_done(&batch);
    blob_unref(entry);
}

static enum step op_send(struct op *op, struct machine *machine, const struct words *words)
{
    struct message_body messages[SEND_MAX];
    struct command_original originals[SEND_MAX];
    char payloads[SEND_MAX][80], numbers[SEND_MAX][32];
    const char *expected = words_option(words, "expect_last");
    uint64_t size = words_number(words, "size", 0);
    bool is_forged =
        size > 0 && words_number(words, "forge", 0) != 0 && machine_is_live(machine) && machine->dir == NULL;
    struct buf filler = BUF_INIT;
    for (uint64_t i = 0; i < size; i++)
        buf_put_u8(&filler, (uint8_t)('a' + i % 26));
    for (uint32_t i = 0; i < op->count; i++) {
        messages[i] = (struct message_body){.payload_encoding = is_forged ? PAYLOAD_BASE64 : PAYLOAD_UTF8};
        int len = snprintf(payloads[i], sizeof(payloads[i]), "%s/%u", op->payload, i);
        messages[i].payload = size > 0 ? buf_bytes(&filler) : bytes_of(payloads[i], (size_t)len);
        if (op->no[0] != '\0') {
            len = snprintf(numbers[i], sizeof(numbers[i]), "%s.%u", op->no, i);
            messages[i].client_msg_no = bytes_of(numbers[i], (size_t)len);
            messages[i].from_uid = bytes_of_string("u");
        }
        messages[i].expire_s = (uint32_t)words_number(words, "ttl", 0);
        if (op->from[0] != '\0')
            messages[i].from_uid = bytes_of_string(op->from);
        memcpy(messages[i].salt, &op->number, sizeof(op->number));
        memcpy(messages[i].salt + sizeof(op->number), &i, sizeof(i));
    }
    struct command_part part = {.channel = op_channel(op),
                                .has_expected_last_seq = expected != NULL,
                                .expected_last_seq = words_number(words, "expect_last", 0),
                                .messages = messages,
                                .originals = op_originals(op, messages, originals),
                                .messages_count = op->count};
    struct command command = {.kind = COMMAND_APPEND, .append = {.parts = &part, .parts_count = 1}};
    if (machine_is_live(machine) && node_level_is_reached(machine->node, WIRE_LEVEL_3)) {
        command.flags = COMMAND_DATED;
        command.append.sent_ms = node_trusted_ms(machine->node);
        if (op->lease_s != 0) {
            messages[0].state = MESSAGE_OPEN;
            messages[0].lease_s = (uint32_t)op->lease_s;
            messages[0].question_seq = op->question_seq;
        }
    }
    if (op_meets_mark(op, machine, &command)) {
        op->is_done = true;
        op->err = ERR_ERASED;
        buf_done(&filler);
        return STEP_OK;
    }
    if (is_forged)
        forge(machine, &command, &filler);
    op->call.kind = NODE_CALL_COMMAND;
    op->call.command = command_encode(&command);
    buf_done(&filler);
    return op_start(op, machine, words);
}

enum step clients_send(struct clients *clients, struct machine *machine, const struct words *words)
{
    uint64_t count = words_number(words, "count", 1);
    if (words->words_count < 3 || count == 0 || count > SEND_MAX)
        return STEP_UNKNOWN;
    struct op *op = op_new(clients, machine, words, OP_SEND);
    const char *no = words_option(words, "no");
    op->count = (uint32_t)count;
    const char *from = words_option(words, "from");
    snprintf(op->no, sizeof(op->no), "%s", no == NULL ? "" : no);
    snprintf(op->from, sizeof(op->from), "%s", from == NULL ? "" : from);
    op_plan_import(op, words);
    const struct witness_channel *channel = witness_channel(clients->world->sim->witness, op->slot, op_channel(op));
    uint64_t last_seq = channel == NULL ? 0 : channel->last_seq, back = words_number(words, "answers", 0);
    op->lease_s = words_number(words, "open", 0);
    op->question_seq = back == 0 ? 0 : last_seq + 1 - MIN(back, last_seq);
    /* Payloads are different, except for messages with the same client_msg_no. */
    if (no != NULL)
        snprintf(op->payload, sizeof(op->payload), "%.20s:%.20s", words->words_count > 3 ? words->word[3] : "x", no);
    else
        snprintf(op->payload, sizeof(op->payload), "%.20s#%llu", words->words_count > 3 ? words->word[3] : "x",
                 LLU(op->number));
    return op_send(op, machine, words);
}

/* retry N [of=name] [back=k]: sends the same message again, to node N. */
enum step clients_retry(struct clients *clients, struct machine *machine, const struct words *words)
{
    const char *of = words_option(words, "of");
    uint64_t back = words_number(words, "back", 1);
    const struct op *first = of == NULL ? NULL : clients_find(clients, of);
    for (uint32_t i = clients->count; first == NULL && of == NULL && i > 0; i--)
        if (clients->ops[i - 1]->kind == OP_SEND &&
            (clients->ops[i - 1]->no[0] != '\0' || clients->ops[i - 1]->seq != 0 ||
             clients->ops[i - 1]->import_count != 0) &&
            --back == 0)
            first = clients->ops[i - 1];
    if (first == NULL)
        return of == NULL ? STEP_NOTHING : STEP_UNKNOWN;
    struct op *op = op_new(clients, machine, words, OP_SEND);
    op->count = first->count;
    op->slot = first->slot;
    op->seq = first->seq;
    op->time_ms = first->time_ms;
    op->holes = first->holes;
    op->lease_s = first->lease_s;
    op->question_seq = first->question_seq;
    op->import_count = first->import_count;
    memcpy(op->channel, first->channel, sizeof(op->channel));
    memcpy(op->no, first->no, sizeof(op->no));
    memcpy(op->from, first->from, sizeof(op->from));
    memcpy(op->payload, first->payload, sizeof(op->payload));
    return op_send(op, machine, words);
}

bool ranges_parse(const char *text, struct ranges *ret)
{
    while (*text != '\0') {
        char *end;
        uint64_t start = strtoull(text, &end, 10), last = start;
        if (end == text)
            return false;
        if (*end == '-') {
            text = end + 1;
            last = strtoull(text, &end, 10);
            if (end == text)
                return false;
        }
        if (start == 0 || last < start || (*end != ',' && *end != '\0'))
            return false;
        ranges_add(ret, start, last);
        text = *end == ',' ? end + 1 : end;
    }
    return true;
}

/* "all" and "tail:N" are resolved with the data of the node that receives the request. */
static bool delete_ranges(struct op *op, struct machine *machine, const char *text, struct ranges *ret)
{
    if (strcmp(text, "all") != 0 && strncmp(text, "tail:", 5) != 0)
        return ranges_parse(text, ret);
    struct msg_query query = {.kind = MSG_QUERY_CHANNEL, .channel = op_channel(op)};
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    enum err err = node_ask(machine->node, &query, &arena, &answer, NULL);
    uint64_t tail = text[0] == 'a' ? UINT64_MAX : strtoull(text + 5, NULL, 10);
    uint64_t last = answer.channel.last_seq;
    if (err == OK && last > 0)
        ranges_add(ret, tail >= last ? 1 : last - tail + 1, last);
    arena_done(&arena);
    return true;
}

enum step clients_delete(struct clients *clients, struct machine *machine, const struct words *words)
{
    if (words->words_count < 4)
        return STEP_UNKNOWN;
    struct op *op = op_new(clients, machine, words, OP_DELETE);
    struct ranges ranges;
    char request[24];
    ranges_init(&ranges);
    if (!delete_ranges(op, machine, words->word[3], &ranges)) {
        ranges_done(&ranges);
        return STEP_UNKNOWN;
    }
    enum step step = STEP_NOTHING;
    if (ranges.count > 0) {
        snprintf(request, sizeof(request), "%llu", LLU(op->number));
        uint16_t flags = words_number(words, "clamp", 0) ? COMMAND_CLAMP : 0;
        flags |= words_number(words, "erase", 0) ? COMMAND_ERASE : 0;
        struct command command = {.kind = COMMAND_DELETE,
                                  .flags = flags,
                                  .delete_ = {.channel = op_channel(op),
                                              .ranges = ranges.items,
                                              .ranges_count = (uint32_t)ranges.count,
                                              .origin.operator_name = bytes_of_string("sim"),
                                              .origin.request_id = bytes_of_string(request)}};
        op->call.kind = NODE_CALL_COMMAND;
        op->call.command = command_encode(&command);
        step = op_start(op, machine, words);
    }
    ranges_done(&ranges);
    return step;
}

enum step clients_retain(struct clients *clients, struct machine *machine, const struct words *words)
{
    if (words->words_count < 3)
        return STEP_UNKNOWN;
    struct op *op = op_new(clients, machine, words, OP_RETAIN);
    struct command command = {.kind = COMMAND_SET_RETENTION,
                              .set_retention = {op_channel(op),
                                                {.own = {.max_age_ms = words_number(words, "age", 0),
                                                         .max_messages = words_number(words, "messages", 0)},
                                                 .overrides = words_number(words, "override", 0) != 0},
                                                .spares_override = words_number(words, "spare", 0) != 0}};
    if (words_number(words, "ordered", 0) != 0) { /* it is never late, but stores what level 2 needs to tell that */
        command.flags = COMMAND_ORDERED;
        command.set_retention.read_index = UINT64_MAX;
    }
    op->call.kind = NODE_CALL_COMMAND;
    op->call.command = command_encode(&command);
    return op_start(op, machine, words);
}

/* Sets the seq, the version and the payload of a new edit. False: the text is not valid. */
static bool choose_edit(struct op *op, const struct words *words)
{
    const struct witness_channel *channel = witness_channel(op->clients->world->sim->witness, op->slot, op_channel(op));
    uint64_t last_seq = channel == NULL ? 0 : channel->last_seq;
    bool is_back = strncmp(words->word[3], "back:", 5) == 0;
    if (!word_to_number(words->word[3] + (is_back ? 5 : 0), &op->seq) || op->seq == 0)
        return false;
    op->seq = is_back ? last_seq - MIN(last_seq - (last_seq > 0), op->seq - 1) + (last_seq == 0) : op->seq;
    op->version = op->seq > last_seq ? 1 : witness_text(&channel->messages[op->seq - 1], UINT64_MAX).version;
    op->version = words_number(words, "version", op->version);
    snprintf(op->payload, sizeof(op->payload), "e%llu%.*s", LLU(op->number), (int)(op->number * 7 % 30),
             "..............................");
    return op->version > 0 && op->version < MESSAGE_VERSION_MAX;
}

enum step clients_edit(struct clients *clients, struct machine *machine, const struct words *words)
{
    const struct op *first = NULL;
    uint64_t again = words_number(words, "again", 0), back = again;
    for (uint32_t i = clients->count; back > 0 && i > 0; i--)
        if (clients->ops[i - 1]->kind == OP_EDIT && --back == 0)
            first = clients->ops[i - 1];
    if (again > 0 ? first == NULL : words->words_count < 4)
        return again > 0 ? STEP_NOTHING : STEP_UNKNOWN;
    struct op *op = op_new(clients, machine, words, OP_EDIT);
    if (first != NULL) {
        op->slot = first->slot;
        op->seq = first->seq;
        op->version = first->version;
        memcpy(op->channel, first->channel, sizeof(op->channel));
        memcpy(op->payload, first->payload, sizeof(op->payload));
    } else if (!choose_edit(op, words)) {
        return STEP_UNKNOWN;
    }
    char request[24];
    snprintf(request, sizeof(request), "%llu", LLU(op->number));
    struct command command = {.kind = COMMAND_EDIT,
                              .flags = words_number(words, "erase", 0) ? COMMAND_ERASE : 0,
                              .edit = {op_channel(op), op->seq, op->version, bytes_of_string(op->payload), PAYLOAD_UTF8,
                                       .origin.request_id = bytes_of_string(request)}};
    memcpy(command.edit.salt, &op->number, sizeof(op->number));
    op->call.kind = NODE_CALL_COMMAND;
    op->call.command = command_encode(&command);
    return op_start(op, machine, words);
}

enum step clients_forget(struct clients *clients, struct machine *machine, const struct words *words)
{
    if (words->words_count < 3)
        return STEP_UNKNOWN;
    struct witness *witness = clients->world->sim->witness;
    struct op *op = op_new(clients, machine, words, OP_RETAIN);
    struct bytes users[FORGET_USERS_MAX];
    struct command command = {
        .kind = COMMAND_FORGET,
        .flags = words_number(words, "erase", 0) ? COMMAND_ERASE : 0,
        .forget = {.channel = op_channel(op),
                   .planned_at = witness->slots[op->slot].applied,
                   .users = users,
                   .users_count = witness_users_of(witness_channel(witness, op->slot, op_channel(op)), users)}};
    op->call.kind = NODE_CALL_COMMAND;
    op->call.command = command_encode(&command);
    return op_start(op, machine, words);
}

enum step clients_user(struct clients *clients, struct machine *machine, const struct words *words, slot_id slot,
                       const struct command_delete_job *step)
{
    return clients_command(clients, machine, words, slot,
                           &(struct command){.kind = COMMAND_DELETE_JOB, .delete_job = *step});
}

enum step clients_command(struct clients *clients, struct machine *machine, const struct words *words, slot_id slot,
                          const struct command *command)
{
    return clients_start(clients, machine, words, OP_USER, slot, command);
}

enum step clients_start(struct clients *clients, struct machine *machine, const struct words *words, enum op_kind kind,
                        slot_id slot, const struct command *command)
{
    struct op *op = op_new(clients, machine, words, kind);
    op->slot = slot;
    op->call.kind = NODE_CALL_COMMAND;
    op->call.command = command_encode(command);
    return op_start(op, machine, words);
}

enum step clients_read(struct clients *clients, struct machine *machine, const struct words *words)
{
    static const char *const levels[] = {"linearizable", "leader", "local"};
    const char *level = words_option(words, "level");
    const char *of = words_option(words, "after");
    uint64_t min_index = words_number(words, "min_index", 0);
    int at = 0;
    while (level != NULL && at < 3 && strcmp(levels[at], level) != 0)
        at++;
    if (words->words_count < 3 || at == 3)
        return STEP_UNKNOWN;
    if (of != NULL) { /* after=name: reads its own write */
        const struct op *write = clients_find(clients, of);
        if (write == NULL)
            return STEP_UNKNOWN;
        min_index = write->at_index;
    }
    struct op *op = op_new(clients, machine, words, OP_READ);
    op->call.kind = NODE_CALL_READ;
    op->call.read.consistency = (enum node_consistency)at;
    op->query = (struct msg_query){.kind = MSG_QUERY_PAGE,
                                   .page = {.channel = op_channel(op),
                                            .limit = PAGE_LIMIT,
                                            .lists_damaged = words_number(words, "damaged", 0) != 0}};
    op->call.read.queries = &op->query;
    op->call.read.queries_count = 1;
    op->call.read.min_index = min_index;
    op->call.read.max_staleness_ms = words_number(words, "max_staleness", 0);
    if (words_number(words, "own", 0) > 0) /* own=1: at least the newest acknowledged write */
        for (uint32_t i = 0; i < clients->count; i++) {
            const struct op *write = clients->ops[i];
            if (write->is_done && write->err == OK && write->slot == op->slot &&
                write->at_index > op->call.read.min_index)
                op->call.read.min_index = write->at_index;
        }
    if (op->call.read.consistency == NODE_LINEARIZABLE)
        op->floor = clients->world->sim->witness->slots[op->slot].applied;
    return op_start(op, machine, words);
}

enum step clients_sync(struct clients *clients, struct machine *machine, const struct words *words)
{
    struct op *op = op_new(clients, machine, words, OP_SYNC);
    enum step step = readers_ask(clients->world->sim->readers, op, words);
    op->call.kind = NODE_CALL_READ;
    op->call.read.consistency = words_number(words, "local", 0) != 0 ? NODE_LOCAL : NODE_LINEARIZABLE;
    op->call.read.queries = &op->query;
    op->call.read.queries_count = 1;
    return step == STEP_OK ? op_start(op, machine, words) : step;
}

enum step clients_transfer(struct clients *clients, struct machine *machine, const struct words *words)
{
    struct op *op = op_new(clients, machine, words, OP_TRANSFER);
    uint64_t slot = words_number(words, "slot", 0);
    if (slot >= clients->world->slots)
        return STEP_UNKNOWN;
    op->slot = (slot_id)slot;
    op->call.kind = NODE_CALL_TRANSFER;
    op->call.transfer.to = words_number(words, "to", 0);
    return op_start(op, machine, words);
}

enum step clients_member(struct clients *clients, struct machine *machine, const struct node_member_change *change,
                         const struct words *words)
{
    struct op *op = op_new(clients, machine, words, OP_MEMBER);
    op->finalizes = change->what == NODE_MEMBER_FINALIZE;
    op->call.kind = NODE_CALL_MEMBER;
    op->call.command = node_member_encode(change);
    return op_start(op, machine, words);
}
