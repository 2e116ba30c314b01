/* SPDX-License-Identifier: Apache-2.0 */
/* Writes stored messages as JSON, with the payload in the encoding in which it was sent (utf8, json or base64).
 * Thread: any. */
#ifndef HTTP_PAYLOAD_H
#define HTTP_PAYLOAD_H

#include "base/buf.h"
#include "msg/types.h"

/* Sets *ret to the enum payload_encoding with this name. Returns false if there is none. */
bool payload_encoding_parse(struct bytes name, uint8_t *ret);
/* Whether a request that has this payload repeats that of the message. */
bool payload_is_same(const struct message_body *message, uint8_t encoding, struct bytes payload);
/* Writes a message as a JSON object. */
void payload_write_message(struct buf *buf, const struct msg_message *message);
/* Writes `"name":[message,...]` into the JSON object that is open in buf. */
void payload_write_messages(struct buf *buf, const char *name, const struct msg_message *messages, uint32_t count);
/* Parses the name of an enum message_state, and writes one as the member `state`. */
bool payload_state_parse(struct bytes name, uint8_t *ret);
void payload_write_state(struct buf *buf, uint8_t state);

#endif
