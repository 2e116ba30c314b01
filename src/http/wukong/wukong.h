/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for the routes that are compatible with WuKongIM: parse its bodies, map its channel ids to Lethe's, and
 * write messages in its format. Thread: the request's. */
#ifndef HTTP_WUKONG_H
#define HTTP_WUKONG_H

#include "text/jvalue.h"
#include "http/request/request.h"

/* The channel type of a conversation of two persons, and the default and largest number of messages in a reply. */
enum { WUKONG_PERSON = 1, WUKONG_DEFAULT_LIMIT = 100, WUKONG_MAX_LIMIT = 10000 };

/* The indexes of WuKongIM's flags in message_body.header. */
enum { WUKONG_NO_PERSIST, WUKONG_RED_DOT, WUKONG_SYNC_ONCE };

/* Parses the body, which must be a JSON object, to a depth of two levels. If the route lists its members, refuses
 * all others. Errors: ERR_BAD_JSON, ERR_TOO_LARGE, ERR_BAD_PARAMETER */
MUST_USE enum err wukong_parse(struct request *req, const struct jvalue **ret, struct why *why);
/* Returns the id under which a channel is stored. For a conversation of two persons it is
 * "uid1@uid2", with the uid that has the larger CRC-32 first, so that both get the same id.
 * Otherwise, or if uid is empty, it is id itself. The result is in arena or borrowed. */
struct bytes wukong_channel_id(uint8_t type, struct bytes uid, struct bytes id, struct arena *arena);
/* Sets req->channel and req->slot from the members channel_id, channel_type and the one named by uid_name, and
 * checks the caller's access. Errors: ERR_BAD_PARAMETER, ERR_BAD_CHANNEL, ERR_FORBIDDEN */
MUST_USE enum err wukong_channel(struct request *req, const struct jvalue *object, const char *uid_name,
                                 struct why *why);
/* Like wukong_channel, from the query parameters channel_id, channel_type and login_uid. */
MUST_USE enum err wukong_channel_of_query(struct request *req, struct why *why);

/* Appends a message of req->channel to the reply, as a JSON object in WuKongIM's format. */
void wukong_write_message(struct request *req, const struct msg_message *message);

#endif
