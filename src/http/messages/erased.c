/* SPDX-License-Identifier: Apache-2.0 */
/* Implements erased.h. */
#include "http/messages/erased.h"

#include "http/request/reply.h"
#include "wire/level.h"

static_assert(2 * HTTP_BATCH_MAX_MESSAGES <= ENTRY_MESSAGES_MAX, "one query has room for a batch");

/* Returns for how many channels the item is looked up: none, its own, or also its original one. */
static uint32_t lookups_of(const struct message_input *item)
{
    if (item->err != OK || !message_input_has_original(item))
        return 0;
    return item->original_channel.id.len > 0 ? 2 : 1;
}

/* Returns 0 if that is unknown. An import position with the time 0 is before the first line that has a time of its own. */
static uint64_t written_ms(const struct command_original *original)
{
    const struct import_position position = original->import_position;
    return original->seq == 0 && position.count != 0 && position.time_ms == 0 ? 0 : original->timestamp_ms;
}

static void on_marks_read(struct request *req)
{
    struct erased_check *check = req->state;
    struct why why = {.err = OK};
    struct msg_answer answer;
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* at */ 0, &answer, &why);
    if (err == OK && answer.erased.len != check->query.erased.count)
        err = why_set(&why, ERR_UNREADY, "slot 0 has not said which messages are erased");
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    const uint8_t *verdict = answer.erased.data;
    for (struct message_input *item = check->items; item < check->items + check->count; item++) {
        for (uint32_t i = 0; i < lookups_of(item); i++, verdict++)
            item->erased = MAX(item->erased, *verdict);
        if (item->erased != MSG_NOT_ERASED && !command_original_is_import(&item->original)) {
            item->err = ERR_ERASED;
            item->why = NULL;
        }
    }
    check->marks_index = answer.applied_index;
    request_free_answers(req);
    check->next(req);
}

void erased_check_start(struct request *req, struct erased_check *check)
{
    uint32_t count = 0;
    assert(req->state == check);
    check->marks_index = 0;
    for (uint32_t i = 0; i < check->count; i++)
        count += lookups_of(&check->items[i]);
    if (count == 0 || !node_level_is_reached(http_node(req->http), WIRE_LEVEL_2)) {
        check->next(req);
        return;
    }

    struct msg_written *messages = arena_alloc(&req->arena, count * sizeof(*messages));
    check->query = (struct msg_query){.kind = MSG_QUERY_ERASED, .erased = {messages, .count = count}};
    for (const struct message_input *item = check->items; item < check->items + check->count; item++)
        for (uint32_t i = 0; i < lookups_of(item); i++)
            *messages++ = (struct msg_written){i == 0 ? item->channel : item->original_channel, item->message.from_uid,
                                               written_ms(&item->original), item->is_recovered};

    request_prepare_read(req, &req->call, /* slot */ 0, NODE_LINEARIZABLE);
    req->call.read.queries = &check->query;
    req->call.read.queries_count = 1;
    request_wait_calls(req, &req->call, 1, on_marks_read);
}

static bool is_hole(const struct message_input *item)
{
    return item->original.end_seq != 0;
}

/* Whether the channel's name must stay out of the Raft log: it is that of an erased person, and no message needs it. */
static bool has_erased_name(const struct erased_check *check, struct channel channel)
{
    bool ret = false;
    for (const struct message_input *item = check->items; item < check->items + check->count; item++) {
        const struct selection sender = {.from_uid = item->message.from_uid};
        if (item->err != OK || !channel_is_equal(item->channel, channel))
            continue;
        if (item->erased == MSG_NOT_ERASED && !is_hole(item))
            return false;
        ret = ret || item->erased == MSG_ERASED_CHANNEL ||
              (item->erased == MSG_ERASED_SENDER && !is_hole(item) &&
               selection_forgets(&sender, channel, /* has_settings */ false));
    }
    return ret;
}

void erased_check_make_holes(const struct erased_check *check)
{
    bool has_erased = false;
    for (uint32_t i = 0; i < check->count; i++)
        has_erased |= check->items[i].erased != MSG_NOT_ERASED;

    for (struct message_input *item = check->items; has_erased && item < check->items + check->count; item++) {
        if (item->err != OK || item->original.seq == 0 || (item->erased == MSG_NOT_ERASED && !is_hole(item)))
            continue;

        if (has_erased_name(check, item->channel)) {
            item->erased = MSG_ERASED_CHANNEL;
        } else if (is_hole(item)) {
            item->erased = MSG_NOT_ERASED;
        } else {
            item->message = (struct message_body){0};
            item->original.end_seq = item->original.seq;
            item->original.is_erased = true;
        }
    }
}

void erased_check_stamp(const struct erased_check *check, struct command *append)
{
    if (check->marks_index != 0)
        append->flags |= COMMAND_MARKED;
    append->append.marks_index = check->marks_index;
}
