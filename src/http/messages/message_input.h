/* SPDX-License-Identifier: Apache-2.0 */
/* Parses a message that a client sends, from JSON or from a raw body, and writes its result as JSON. Shared by
 * send.c, batch.c and edit.c. Thread: the request's. */
#ifndef HTTP_MESSAGE_INPUT_H
#define HTTP_MESSAGE_INPUT_H

#include "text/jvalue.h"
#include "http/request/request.h"
#include "wire/command.h"

struct message_input {
    enum err err; /* if not OK, the message is invalid and is not sent; so one message of a batch can fail alone */
    struct why *why;
    struct channel channel;
    struct channel original_channel; /* of an imported message, whose erasures count too; empty id: none */
    struct message_body message;
    struct command_original original;
    bool is_recovered; /* it is from a backup of this cluster */
    uint8_t erased;    /* enum msg_erased; erased.c sets it */
    bool has_expected_last_seq;
    uint64_t expected_last_seq;
    /* part and index are for batches (batch.c): the index of the message's struct part, and the index of the message
     * within its slot's command */
    uint32_t slot, part, index;
};

/* Returns whether the client has given the message a timestamp, a seq or an import position. Its command must then
 * carry item->original. */
static inline bool message_input_has_original(const struct message_input *item)
{
    return item->original.timestamp_ms != 0 || command_original_is_import(&item->original);
}

/* Parses a message from a JSON value, with its channel if with_channel. The error is returned and
 * also stored in item. Strings are borrowed from the body or are in the request's arena. Overwrites the text of
 * the payload there, and clears request_scratch. */
enum err message_input_read_json(struct request *req, const struct jvalue *value, bool with_channel,
                                 struct message_input *item);
/* Parses a message whose payload is the whole body, and whose other fields are in the query. The error is returned
 * and also stored in item. */
enum err message_input_read_raw(struct request *req, struct message_input *item);
/* Like message_input_read_json, but reads only `payload` and `payload_encoding`. */
enum err message_input_read_payload(struct request *req, const struct jvalue *object, struct message_input *item);

/* Explains why a channel has refused to store a message. item is the message as the client sent it, and
 * result has the error. Errors about the timestamp or the seq get a text in *ret_why. For any other error *ret_why is
 * cleared, and the error's standard text applies. in_batch: the message is part of a batch. */
void message_input_explain(const struct message_input *item, const struct msg_append_result *result, bool in_batch,
                           struct why *ret_why);
/* Writes the JSON members that report a stored message into the object that is open in buf. with_channel adds the
 * channel's type and id. */
void message_input_write_result(struct buf *buf, const struct message_input *item, bool with_channel,
                                const struct msg_append_result *result);

#endif
