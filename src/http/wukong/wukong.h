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
/* Converts the channel id that the user `uid` has sent into the id under which Lethe stores the channel. The two differ
 * only for a conversation of two users, which is stored as "uid1@uid2". If uid is empty, id is taken as it is. The
 * result is in arena, or is id. */
struct bytes wukong_channel_id(uint8_t type, struct bytes uid, struct bytes id, struct arena *arena);
/* Sets req->channel and req->slot from the members channel_id and channel_type of a JSON body, and checks the client's
 * access. In a conversation of two users, channel_id names only the other user, so the client's own uid is needed too.
 * uid_member is the JSON key that has this uid, such as "from_uid".
 * Errors: ERR_BAD_PARAMETER, ERR_BAD_CHANNEL, ERR_FORBIDDEN */
MUST_USE enum err wukong_read_body_channel(struct request *req, const struct jvalue *object, const char *uid_member,
                                           struct why *why);
/* Sets req->channel and req->slot from the query parameters channel_id, channel_type and login_uid, and checks the
 * client's access. Errors: as for wukong_read_body_channel */
MUST_USE enum err wukong_read_query_channel(struct request *req, struct why *why);

/* Appends a message of req->channel to the reply, as a JSON object in WuKongIM's format. */
void wukong_write_message(struct request *req, const struct msg_message *message);

#endif
