/* SPDX-License-Identifier: Apache-2.0 */
/* Handles a batch: an HTTP request in which a client sends many messages to be stored. The messages of one slot form a
 * "group", which goes to that slot as one APPEND command. A command has one "part" per channel, in the order of the
 * request. A message with expected_last_seq starts a new part, because the condition applies to a whole part.
 *
 * A message with invalid contents fails alone, unless the batch is atomic: then all messages are stored, or none. If
 * the JSON itself is invalid, the whole request is refused and nothing is sent. Everything is therefore parsed
 * before the first command is sent. A dry run ends there. */
#include <inttypes.h>
#include <string.h>

#include "base/hash.h"
#include "http/messages/erased.h"
#include "http/messages/etag.h"
#include "http/messages/handlers.h"
#include "http/messages/message_input.h"
#include "text/jwrite.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"

enum {
    PART_TABLE_SIZE = 4 * HTTP_BATCH_MAX_MESSAGES,
    NO_INDEX = UINT16_MAX, /* a free bucket in part_table or groups_by_slot; both are filled with the byte 0xff */
    BATCH_FIRST_CAPACITY = 32,
    ESTIMATE_MARGIN_BYTES = 4096, /* added to the estimated size of a command's parts */
    RESULT_USUAL_BYTES = 192,     /* these two estimate the size of a reply */
    TOTALS_USUAL_BYTES = 64
};

/* Messages of one channel that share a struct command_part. */
struct part {
    struct channel channel;
    uint32_t group_index;                   /* index in batch_request.groups */
    struct message_input *conditional_item; /* the message with expected_last_seq, or NULL */
    bool is_closed;                         /* the channel's next message must start a new part */
    uint32_t messages_count, filled_count;  /* filled_count: how many of them are in `messages` so far */
    struct message_body *messages;
    struct command_original *originals; /* imported timestamps and seqs, one for each message; NULL: none */
    uint32_t first_index;               /* index of its first message in its command */
};

/* The messages of one slot. They are sent in one command. */
struct slot_group {
    uint32_t slot, parts_count, messages_count;
    uint64_t bytes;               /* estimated size of the command's parts */
    const struct node_call *call; /* borrowed */
};

struct batch_request {
    struct erased_check erased; /* must be the first member */
    bool messages_name_channel, is_atomic, is_dry_run;
    struct etag if_match; /* allowed only for an atomic batch, which has a single part */
    struct message_input *items;
    uint32_t items_count, items_capacity;
    struct part *parts;
    uint32_t parts_count;
    struct slot_group *groups;
    uint32_t groups_count;
    uint16_t part_table[PART_TABLE_SIZE]; /* hash table: the index in `parts` of each channel's newest part */
};

/* ---- parsing --------------------------------------------------------------------------------- */
static enum err too_many_messages(struct why *why)
{
    return why_set(why, ERR_TOO_LARGE, "the batch must have at most %d messages", HTTP_BATCH_MAX_MESSAGES);
}

static void resize_items(struct request *req, struct batch_request *batch, uint32_t capacity)
{
    struct message_input *items = arena_alloc(&req->arena, capacity * sizeof(*items));
    if (batch->items_count > 0)
        memcpy(items, batch->items, batch->items_count * sizeof(*items));
    batch->items = items;
    batch->items_capacity = capacity;
}

/* Returns an empty batch. part_table is large, and stays uninitialised until group_items fills it. */
static struct batch_request *batch_new(struct request *req, bool messages_name_channel, uint32_t capacity)
{
    struct batch_request *batch = arena_alloc(&req->arena, sizeof(*batch));
    memset(batch, 0, offsetof(struct batch_request, part_table));
    batch->messages_name_channel = messages_name_channel;
    resize_items(req, batch, capacity);
    return batch;
}

/* Returns the item for one more message. Pointers to earlier items may become invalid. */
static struct message_input *batch_add(struct request *req, struct batch_request *batch)
{
    if (batch->items_count == batch->items_capacity)
        resize_items(req, batch, 2 * batch->items_capacity);
    return &batch->items[batch->items_count++];
}

/* Parses a body of the form {"messages":[...]}. An invalid message is not an error here: its item records the error. */
static enum err read_json_batch(struct request *req, bool messages_name_channel, struct batch_request **ret_batch,
                                struct why *why)
{
    const struct jvalue *body;
    enum err err = json_fields_parse(req, &body, why);
    if (err != OK)
        return err;

    const struct jvalue *messages = jvalue_find(body, "messages");
    if (messages == NULL || messages->kind != JVALUE_ARRAY)
        return why_set(why, ERR_BAD_JSON, "the body must be an object with an array 'messages'");
    if (messages->count > HTTP_BATCH_MAX_MESSAGES)
        return too_many_messages(why);

    struct batch_request *batch = batch_new(req, messages_name_channel, messages->count);
    *ret_batch = batch;
    for (const struct jvalue *value = messages->first; value != NULL; value = value->next)
        (void)message_input_read_json(req, value, messages_name_channel, batch_add(req, batch));
    return OK;
}

static bool is_blank(struct bytes line)
{
    for (size_t i = 0; i < line.len; i++)
        if (line.data[i] != ' ' && line.data[i] != '\t' && line.data[i] != '\r')
            return false;
    return true;
}

/* Removes the next line that is not blank from *lines, and stores it in *ret_line. Increments *line_number for every
 * line, blank or not. Returns false at the end. */
static bool batch_take_line(struct bytes *lines, struct bytes *ret_line, uint32_t *line_number)
{
    while (lines->len > 0) {
        const uint8_t *end = memchr(lines->data, '\n', lines->len);
        *ret_line = bytes_of(lines->data, end == NULL ? lines->len : (size_t)(end - lines->data));
        size_t taken = end == NULL ? lines->len : ret_line->len + 1;
        *lines = bytes_of(lines->data + taken, lines->len - taken);
        ++*line_number;
        if (!is_blank(*ret_line))
            return true;
    }
    return false;
}

/* Parses a body with one JSON message on each line. A line that is not JSON fails the whole request. If a line is JSON
 * but not a valid message, the error is only recorded in that message's item. */
static enum err read_ndjson_batch(struct request *req, bool messages_name_channel, struct batch_request **ret_batch,
                                  struct why *why)
{
    uint32_t line_number = 0;
    struct bytes rest = req->body, line;
    struct batch_request *batch = batch_new(req, messages_name_channel, BATCH_FIRST_CAPACITY);
    *ret_batch = batch;

    while (batch_take_line(&rest, &line, &line_number)) {
        const struct jvalue *value;
        if (batch->items_count == HTTP_BATCH_MAX_MESSAGES)
            return too_many_messages(why);

        if (jvalue_parse(line, /* node_depth */ 1, &req->arena, &value, why) != OK)
            return why_wrap(why, "input line %u", line_number);
        (void)message_input_read_json(req, value, messages_name_channel, batch_add(req, batch));
    }
    return OK;
}

/* ---- grouping -------------------------------------------------------------------------------- */
/* Returns the index in the hash table part_table that has the channel's newest part, or the free index where its
 * first part goes. */
static uint32_t find_table_index(const struct batch_request *batch, struct channel channel)
{
    uint32_t table_index = (uint32_t)hash64_of(channel.id, channel.type) % PART_TABLE_SIZE;
    while (batch->part_table[table_index] != NO_INDEX &&
           !channel_is_equal(batch->parts[batch->part_table[table_index]].channel, channel))
        table_index = (table_index + 1) % PART_TABLE_SIZE;
    return table_index;
}

/* Whether the item goes to its slot. An erased message does so only as a hole. */
static bool is_sent(const struct message_input *item)
{
    return item->err == OK && (item->erased == MSG_NOT_ERASED || item->original.is_erased);
}

/* Returns the index of the slot's group, and adds the group if the slot has none yet. */
static uint32_t find_or_add_group(struct batch_request *batch, uint16_t *groups_by_slot, uint32_t slot)
{
    if (groups_by_slot[slot] == NO_INDEX) {
        groups_by_slot[slot] = (uint16_t)batch->groups_count;
        batch->groups[batch->groups_count++] = (struct slot_group){.slot = slot};
    }
    return groups_by_slot[slot];
}

/* Finds or creates the part for a message, sets item->part, and adds the message to the counts of the part and of
 * its slot's group. groups_by_slot maps a slot to the index of its group. */
static void assign_part(struct batch_request *batch, struct message_input *item, uint16_t *groups_by_slot)
{
    uint32_t table_index = find_table_index(batch, item->channel);
    uint16_t part_index = batch->part_table[table_index];

    /* Normally the message joins the newest part of its channel, `part_index`. But an unmet expected_last_seq fails a
     * whole part. So a message with that condition gets a part of its own, which is closed to later messages.
     *
     * An atomic batch is not split: only its first message may have the condition, and all messages must fail
     * together. */
    bool stands_alone = item->has_expected_last_seq && !batch->is_atomic;
    bool starts_new_part = part_index == NO_INDEX || batch->parts[part_index].is_closed || stands_alone;
    if (starts_new_part) {
        part_index = (uint16_t)batch->parts_count++;
        batch->part_table[table_index] = part_index;
        uint32_t group = find_or_add_group(batch, groups_by_slot, item->slot);
        batch->parts[part_index] = (struct part){.channel = item->channel, .group_index = group};
        batch->groups[group].parts_count++;
        if (item->has_expected_last_seq) {
            batch->parts[part_index].conditional_item = item;
            batch->parts[part_index].is_closed = stands_alone;
        }
    }

    struct slot_group *group = &batch->groups[batch->parts[part_index].group_index];
    item->part = part_index;
    batch->parts[part_index].messages_count++;
    group->messages_count++;

    /* Estimate the size of the command, for check_command_sizes_or_reply. */
    group->bytes += fields_len(message_fields(&item->message)) + HTTP_MESSAGE_OVERHEAD_BYTES;
    if (starts_new_part)
        group->bytes += item->channel.id.len + HTTP_MESSAGE_OVERHEAD_BYTES;
}

/* Builds batch->parts and batch->groups from the valid messages. Sets item->index to the index of each message in its
 * slot's command, which is also the index of its result. */
static void group_items(struct request *req, struct batch_request *batch)
{
    uint32_t slots_count = node_slot_count(http_node(req->http));
    uint16_t *groups_by_slot = arena_alloc(&req->arena, slots_count * sizeof(*groups_by_slot));
    memset(groups_by_slot, 0xff, slots_count * sizeof(*groups_by_slot)); /* every element becomes NO_INDEX */
    memset(batch->part_table, 0xff, sizeof(batch->part_table));
    batch->parts = arena_alloc(&req->arena, batch->items_count * sizeof(*batch->parts));
    batch->groups = arena_alloc(&req->arena, batch->items_count * sizeof(*batch->groups));

    /* Find the part of each message. After that, the size of each part is known. */
    for (uint32_t i = 0; i < batch->items_count; i++)
        if (is_sent(&batch->items[i]))
            assign_part(batch, &batch->items[i], groups_by_slot);

    /* A command has the messages of its first part, then those of its second part, and so on. Compute where each part
     * begins. placed_counts has, for each group, the number of messages in its parts so far. */
    uint32_t *placed_counts = arena_zero(&req->arena, batch->groups_count * sizeof(*placed_counts));
    for (uint32_t i = 0; i < batch->parts_count; i++) {
        struct part *part = &batch->parts[i];
        part->messages = arena_alloc(&req->arena, part->messages_count * sizeof(*part->messages));
        part->first_index = placed_counts[part->group_index];
        placed_counts[part->group_index] += part->messages_count;
    }

    /* Copy each message into its part, and note where its result will be. */
    for (uint32_t i = 0; i < batch->items_count; i++) {
        struct message_input *item = &batch->items[i];
        if (!is_sent(item))
            continue;
        struct part *part = &batch->parts[item->part];
        item->index = part->first_index + part->filled_count;

        /* Few messages have an original, so part->originals, which is parallel to part->messages, is allocated only
         * when needed. */
        if (message_input_has_original(item) && part->originals == NULL)
            part->originals = arena_zero(&req->arena, part->messages_count * sizeof(*part->originals));
        if (part->originals != NULL)
            part->originals[part->filled_count] = item->original;
        part->messages[part->filled_count++] = item->message;
    }
}

/* Writes the parts of a group to parts, an array of group->parts_count items. */
static void fill_command_parts(const struct batch_request *batch, const struct slot_group *group,
                               struct command_part *parts)
{
    for (uint32_t i = 0; i < batch->parts_count; i++) {
        const struct part *part = &batch->parts[i];
        if (&batch->groups[part->group_index] != group)
            continue;
        *parts++ = (struct command_part){
            .channel = part->channel,
            .has_expected_last_seq = part->conditional_item != NULL,
            .expected_last_seq = part->conditional_item == NULL ? 0 : part->conditional_item->expected_last_seq,
            .messages = part->messages,
            .originals = part->originals,
            .messages_count = part->messages_count};
    }
}

/* Returns the APPEND command for the messages of one slot. */
static struct blob *encode_group(struct request *req, const struct batch_request *batch, const struct slot_group *group)
{
    struct command_part *parts = arena_alloc(&req->arena, group->parts_count * sizeof(*parts));
    fill_command_parts(batch, group, parts);

    /* If-Match, if there is one, goes into the first part. */
    enum err err = etag_add_condition(&batch->if_match, parts, /* why */ NULL);
    assert(err == OK); /* read_if_match_header has checked the condition */

    struct command command = {.kind = COMMAND_APPEND,
                              .flags = batch->is_atomic ? COMMAND_ATOMIC | etag_append_flags(req, &batch->if_match) : 0,
                              .append = {.parts = parts, .parts_count = group->parts_count}};
    erased_check_stamp(&batch->erased, &command);
    request_date_append(req, &command);
    return command_encode(&command);
}

/* ---- replies --------------------------------------------------------------------------------- */
/* Returns OK or the error of one message. The caller sets *ret_result to NULL first.
 *
 * If the message's slot has applied the command, *ret_result gets the slot's result for the message, and *ret_why gets
 * NULL, even if the slot has refused the message. Otherwise *ret_result stays NULL, and *ret_why gets the text of the
 * error, if there is one. */
static enum err outcome_of(const struct batch_request *batch, const struct message_input *item,
                           const struct msg_append_result **ret_result, const struct why **ret_why)
{
    /* The message was never sent. */
    if (!is_sent(item) || batch->is_dry_run) {
        *ret_why = item->why;
        return item->err;
    }

    /* The message was sent. If its command has failed as a whole, the message has that error. */
    const struct slot_group *group = &batch->groups[batch->parts[item->part].group_index];
    const struct node_call *call = group->call;
    if (call->err != OK) {
        *ret_why = &call->why;
        return call->err;
    }

    /* The command was applied, and has a result for each message. */
    uint32_t at = item->index;
    assert(at < call->result->appends_count);
    *ret_result = &call->result->appends[at];
    *ret_why = NULL;
    return (*ret_result)->err;
}

/* Appends to the reply a JSON object with the outcome of the message at `index`. Returns whether the message
 * succeeded. */
static bool batch_write_result(struct request *req, const struct batch_request *batch, uint32_t index)
{
    const struct message_input *item = &batch->items[index];
    const struct msg_append_result *result = NULL;
    const struct why *why = NULL;
    struct why explained;
    enum err err = outcome_of(batch, item, &result, &why);
    /* A refusal in `result` is only an error code, so create the text for the client here. */
    if (err != OK && result != NULL) {
        message_input_explain(item, result, /* in_batch */ true, &explained);
        why = &explained;
    }

    buf_put_u8(&req->out, '{');
    if (err == OK && item->erased != MSG_NOT_ERASED) {
        const struct msg_append_result left_out = {
            .seq = result == NULL ? 0 : result->seq, .timestamp_ms = item->original.timestamp_ms, .deleted = true};
        jwrite_member_u64(&req->out, "status", 200);
        message_input_write_result(&req->out, item, batch->messages_name_channel, &left_out);
        jwrite_member_bool(&req->out, "is_erased", true);
    } else if (err == OK && result == NULL) { /* a dry run */
        jwrite_member_u64(&req->out, "status", 200);
        jwrite_member_u64(&req->out, "message_seq", 0);
    } else if (err == OK) {
        jwrite_member_u64(&req->out, "status", result->duplicate ? 200 : 201);
        message_input_write_result(&req->out, item, batch->messages_name_channel, result);
    } else {
        reply_note_item_error(req, err);
        reply_problem_members(&req->out, err, why);
        if (item->message.client_msg_no.len > 0)
            jwrite_member_string(&req->out, "client_msg_no", item->message.client_msg_no);
        if (err == ERR_SEQ_MISMATCH && result != NULL)
            jwrite_member_u64(&req->out, "last_seq", result->last_seq);
    }

    buf_put_u8(&req->out, '}');
    return err == OK;
}

/* Returns whether the reply is NDJSON. A client that accepts any media type gets the form that it has sent. */
static bool wants_ndjson(const struct request *req)
{
    if (req->accepts == MEDIA_NDJSON)
        return true;
    bool accepts_any = req->headers.accept == NULL || strcmp(req->headers.accept, "*/*") == 0;
    return req->body_form == BODY_IS_NDJSON && accepts_any;
}

/* Replies with the result of each message, and with the totals. */
static void reply_results(struct request *req, const struct batch_request *batch)
{
    bool is_ndjson = wants_ndjson(req);

    uint32_t ok_count = 0;
    buf_reserve(&req->out, batch->items_count * RESULT_USUAL_BYTES + TOTALS_USUAL_BYTES);
    if (!is_ndjson)
        buf_append_string(&req->out, "{\"results\":[");
    for (uint32_t i = 0; i < batch->items_count; i++) {
        if (!is_ndjson && i > 0)
            buf_put_u8(&req->out, ',');
        if (batch_write_result(req, batch, i))
            ok_count++;
        if (is_ndjson)
            buf_put_u8(&req->out, '\n');
    }

    buf_append_string(&req->out, is_ndjson ? "{\"done\":true" : "]");
    jwrite_member_u64(&req->out, "ok_count", ok_count);
    jwrite_member_u64(&req->out, "failed_count", batch->items_count - ok_count);
    buf_append_string(&req->out, is_ndjson ? "}\n" : "}");
    reply_send(req, 200, is_ndjson ? MEDIA_NDJSON : MEDIA_JSON);
}

/* Refuses the whole batch because of its message number `index`. */
static void refuse_whole(struct request *req, enum err err, const struct why *why, uint32_t index)
{
    reply_problem_begin(req, err, why);
    jwrite_member_u64(&req->out, "index", index);
    reply_problem_end(req);
}

/* Replies with an error for a whole atomic batch, because the slot has refused the message at `index`. `result` is the
 * slot's result for that message. */
static void refuse_by_result(struct request *req, const struct msg_append_result *result, uint32_t index)
{
    struct why why;
    const struct batch_request *batch = req->state;
    message_input_explain(&batch->items[index], result, /* in_batch */ true, &why);

    /* The text in `why` speaks of expected_last_seq, so replace it if the client has used If-Match. */
    if (result->err == ERR_SEQ_MISMATCH && batch->if_match.kind == ETAG_EXACT)
        etag_mismatch(result->last_seq, &why);

    reply_problem_begin(req, result->err, &why);
    jwrite_member_u64(&req->out, "index", index);
    if (result->err == ERR_SEQ_MISMATCH)
        jwrite_member_u64(&req->out, "last_seq", result->last_seq);
    reply_problem_end(req);
}

/* If a message of an atomic batch failed, replies with the first error other than ERR_BATCH_FAILED (which only says
 * that another message failed), and returns true. */
static bool refuse_if_any_failed(struct request *req, const struct batch_request *batch)
{
    for (uint32_t i = 0; i < batch->items_count; i++) {
        const struct msg_append_result *result = NULL;
        const struct why *why = NULL;
        enum err err = outcome_of(batch, &batch->items[i], &result, &why);
        if (err != OK && err != ERR_BATCH_FAILED) {
            if (result != NULL) /* the slot has applied the command, and refused this message */
                refuse_by_result(req, result, i);
            else
                refuse_whole(req, err, why, i);
            return true;
        }
    }
    return false;
}

/* If the commands of all slots have failed, replies with one of their errors and returns true. Clients and proxies
 * handle an error status better than a 200 in which every message has failed. */
static bool refuse_if_all_calls_failed(struct request *req)
{
    const struct node_call *reported_call = NULL;
    for (uint32_t i = 0; i < req->calls_count; i++) {
        if (req->calls[i].err == OK)
            return false;

        /* Prefer an error that leaves the outcome unknown: the client must learn that messages may have been stored. */
        if (reported_call == NULL || err_kind(req->calls[i].err) == ERR_KIND_UNKNOWN)
            reported_call = &req->calls[i];
    }

    if (reported_call == NULL)
        return false;
    reply_call_error(req, reported_call);
    return true;
}

/* Sets the channel's ETag after an atomic batch, which has a single call. It uses the result with the highest seq.
 * That need not be the last result, because a message that is a retry keeps its earlier seq. */
static void set_etag(struct request *req, const struct batch_request *batch)
{
    const struct msg_result *result = req->calls[0].result;
    const struct msg_append_result *highest = result->appends;
    for (uint32_t i = 1; i < result->appends_count; i++)
        if (result->appends[i].seq > highest->seq)
            highest = &result->appends[i];
    etag_set_sent(req, &batch->if_match, highest);
}

/* Replies when the commands of all slots have ended. */
static void reply_after_commands(struct request *req)
{
    struct batch_request *batch = req->state;

    /* The header Lethe-Applied-Index is a position in one slot's log, so a batch for several slots does not get it. */
    if (req->calls_count == 1)
        reply_set_applied_header(req, req->calls[0].applied_index);

    bool is_refused = refuse_if_all_calls_failed(req);
    if (!is_refused && batch->is_atomic)
        is_refused = refuse_if_any_failed(req, batch);
    if (!is_refused) {
        if (batch->is_atomic) /* the ETag is for the client's next If-Match, which only atomic batches support */
            set_etag(req, batch);
        reply_results(req, batch);
    }

    for (uint32_t i = 0; i < req->calls_count; i++)
        msg_result_free(req->calls[i].result);
}

/* ---- sending --------------------------------------------------------------------------------- */
/* Returns whether the batch may be sent as an atomic one. If not, it has replied with the error. */
static bool check_atomic_or_reply(struct request *req, const struct batch_request *batch)
{
    for (uint32_t i = 0; i < batch->items_count; i++) {
        const struct message_input *item = &batch->items[i];
        if (item->err != OK) {
            refuse_whole(req, item->err, item->why, i);
            return false;
        }

        /* An atomic batch does not support imported messages. Also, all its messages go to one channel in one step, and
         * the channel's last seq is checked only once, before that step. So only the first message may have
         * expected_last_seq. */
        bool is_import = command_original_is_import(&item->original);
        bool has_late_condition = i > 0 && item->has_expected_last_seq;
        if (is_import || has_late_condition) {
            struct why why;
            why_set(&why, ERR_BAD_PARAMETER, "in an atomic batch, %s",
                    is_import
                        ? "no message may have 'message_seq', 'import_position', 'deleted_range' or 'skipped_range'"
                        : "only the first message may have 'expected_last_seq'");
            refuse_whole(req, ERR_BAD_PARAMETER, &why, i);
            return false;
        }
    }
    return true;
}

/* Keeps an import from skipping an invalid message: fails all later messages that have an import position but no seq. A
 * slot takes such a message as already imported if the channel has reached its position.
 *
 * Suppose that the message at position 5 is invalid, and the one at 6 were stored. The channel's import position would
 * then be 6. When the client sends a corrected 5, it would count as already imported, and be lost.
 *
 * This applies across all channels of the batch, because the channel of an invalid message may be unknown. */
static void fail_imports_after_invalid(struct request *req, struct batch_request *batch)
{
    struct why *why = NULL; /* the error that the later messages share; NULL: no message was invalid so far */
    for (struct message_input *item = batch->items; item < batch->items + batch->items_count; item++) {
        bool has_only_position = item->original.import_position.count != 0 && item->original.seq == 0;
        if (item->err != OK && why == NULL) {
            why = arena_alloc(&req->arena, sizeof(*why));
            why_set(why, ERR_BATCH_FAILED,
                    "it has an 'import_position', and an earlier message of the batch is invalid");
        } else if (item->err == OK && why != NULL && has_only_position) {
            item->err = why->err;
            item->why = why;
        }
    }
}

/* Checks the timestamps in a dry run, and fails each message that is in the future, or older than the batch's previous
 * message in the same channel. A dry run reads no channel, so it cannot compare with stored messages. For the same
 * reason it skips imported messages, whose rules depend on what is stored. */
static void fail_bad_timestamps(struct request *req, struct batch_request *batch)
{
    uint64_t now_ms = node_time_ms(http_node(req->http));

    /* The last accepted timestamp of each channel. group_items has given each channel its own index in the hash table
     * batch->part_table, and this array uses the same indexes. */
    uint64_t *last_ms_by_channel = arena_zero(&req->arena, PART_TABLE_SIZE * sizeof(*last_ms_by_channel));
    for (struct message_input *item = batch->items; item < batch->items + batch->items_count; item++) {
        if (item->err != OK || command_original_is_import(&item->original))
            continue;

        uint64_t *last_ms = &last_ms_by_channel[find_table_index(batch, item->channel)];
        uint64_t time_ms = item->original.timestamp_ms != 0 ? item->original.timestamp_ms : now_ms;
        if (time_ms >= *last_ms && time_ms <= now_ms) {
            *last_ms = time_ms;
            continue;
        }

        /* To get the same error text as a real run, build the result that the slot would return. Its timestamp_ms is
         * the earliest or the latest time that is allowed. */
        struct msg_append_result result = {.err = ERR_TIMESTAMP_TOO_EARLY, .timestamp_ms = *last_ms};
        if (time_ms > now_ms)
            result = (struct msg_append_result){.err = ERR_TIMESTAMP_IN_FUTURE, .timestamp_ms = now_ms};
        item->err = result.err;
        item->why = arena_alloc(&req->arena, sizeof(*item->why));
        message_input_explain(item, &result, /* in_batch */ true, item->why);
    }
}

/* Parses the header If-Match into batch->if_match. The header makes the whole request depend on the state of one
 * channel, so it is allowed only for an atomic batch that is not empty. */
static enum err read_if_match_header(struct request *req, struct batch_request *batch, bool is_atomic, struct why *why)
{
    enum err err = etag_parse_if_match(req, &batch->if_match, why);
    if (err != OK || batch->if_match.kind == ETAG_NONE)
        return err;
    if (!is_atomic)
        return why_set(why, ERR_BAD_PARAMETER, "a batch with 'If-Match' needs 'atomic=1' in the query");
    if (batch->items_count == 0)
        return why_set(why, ERR_BAD_PARAMETER, "a batch with 'If-Match' needs a message");

    /* Try the condition on a dummy part, to see whether it contradicts the first message's expected_last_seq. */
    struct command_part first = {.has_expected_last_seq = batch->items[0].has_expected_last_seq,
                                 .expected_last_seq = batch->items[0].expected_last_seq};
    return etag_add_condition(&batch->if_match, &first, why);
}

/* Returns whether each slot's command fits into a log entry. If not, it has replied with the error. */
static bool check_command_sizes_or_reply(struct request *req, const struct batch_request *batch)
{
    for (uint32_t i = 0; i < batch->groups_count; i++) {
        uint64_t bytes = batch->groups[i].bytes + ESTIMATE_MARGIN_BYTES;
        if (bytes <= HTTP_COMMAND_MAX_BYTES)
            continue;
        struct why why;
        why_set(&why, ERR_TOO_LARGE,
                "the messages of slot %u need %" PRIu64 " bytes in the log, but at most %d are allowed",
                batch->groups[i].slot, bytes, HTTP_COMMAND_MAX_BYTES);
        reply_problem(req, ERR_TOO_LARGE, &why);
        return false;
    }
    return true;
}

/* Copies a string to the arena if it is borrowed from the body. */
static void copy_out_of_body(struct request *req, struct bytes *text)
{
    bool is_in_body = (uintptr_t)text->data - (uintptr_t)req->body.data < req->body.len;
    if (is_in_body && arena_reserve(&req->arena, text->len))
        *text = arena_copy(&req->arena, *text);
}

/* Frees a long body to make room for the commands. Otherwise a payload with escapes would be in memory three times: in
 * the body, decoded, and in its command. */
static void free_long_body(struct request *req, struct batch_request *batch)
{
    if (req->body.len <= HTTP_SMALL_REQUEST_BYTES)
        return;
    for (struct message_input *item = batch->items; item < batch->items + batch->items_count; item++) {
        copy_out_of_body(req, &item->channel.id);
        struct fields fields = message_fields(&item->message);
        for (uint32_t i = 0; i < fields.count; i++)
            if (fields.table[i].type == FIELD_BYTES)
                copy_out_of_body(req, fields_bytes(fields, i));
    }
    request_free_body(req);
}

static void send_commands(struct request *req, struct batch_request *batch)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < batch->groups_count; i++)
        bytes += batch->groups[i].bytes;
    if (request_reserve(req, bytes, /* why */ NULL) != OK)
        return; /* the server replies */

    struct node_call *calls = arena_alloc(&req->arena, batch->groups_count * sizeof(*calls));
    for (uint32_t i = 0; i < batch->groups_count; i++) {
        struct slot_group *group = &batch->groups[i];
        request_prepare_command(req, &calls[i], group->slot, encode_group(req, batch, group));
        group->call = &calls[i];
    }

    request_wait_calls(req, calls, batch->groups_count, reply_after_commands);
}

/* Groups the messages by slot, and sends a command to each slot. A dry run replies after the checks. */
static void group_and_send(struct request *req)
{
    struct batch_request *batch = req->state;
    if (batch->is_atomic && !check_atomic_or_reply(req, batch))
        return;
    erased_check_make_holes(&batch->erased);
    group_items(req, batch);

    /* In a real run the slots check the timestamps. A dry run sends them nothing, so it checks here. */
    if (batch->is_dry_run) {
        fail_bad_timestamps(req, batch);
        if (batch->is_atomic && refuse_if_any_failed(req, batch))
            return;
    }

    if (!check_command_sizes_or_reply(req, batch))
        return;
    if (batch->is_dry_run || batch->groups_count == 0)
        reply_results(req, batch); /* without groups, the batch has no message to send */
    else
        send_commands(req, batch);
}

/* Handles a request with a batch: parses and checks all messages, and finds the erased ones. Unless messages_name_channel, all go to the channel in the path. */
static void start_batch(struct request *req, bool messages_name_channel)
{
    struct why why = {.err = OK};
    struct batch_request *batch = NULL;
    bool is_atomic = false, is_dry_run = false;
    enum err err = query_bool(&req->query, "atomic", &is_atomic, &why);
    if (err == OK)
        err = query_bool(&req->query, "dry_run", &is_dry_run, &why);
    if (err == OK)
        err = req->body_form == BODY_IS_NDJSON ? read_ndjson_batch(req, messages_name_channel, &batch, &why)
                                               : read_json_batch(req, messages_name_channel, &batch, &why);
    if (err == OK)
        err = read_if_match_header(req, batch, is_atomic, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    free_long_body(req, batch);
    if (request_lacks_memory(req))
        return;

    req->state = batch;
    batch->is_atomic = is_atomic;
    batch->is_dry_run = is_dry_run;

    /* A dry run stores nothing, so it cannot skip a message. */
    if (!is_dry_run)
        fail_imports_after_invalid(req, batch);
    batch->erased = (struct erased_check){.items = batch->items, .count = batch->items_count, .next = group_and_send};
    erased_check_start(req, &batch->erased);
}

/* Handles POST .../messages:batch, for the channel in the path. */
void batch_channel_run(struct request *req)
{
    start_batch(req, /* messages_name_channel */ false);
}

/* Handles POST /v1/messages:batch, in which each message names its channel. */
void batch_run(struct request *req)
{
    start_batch(req, /* messages_name_channel */ true);
}
