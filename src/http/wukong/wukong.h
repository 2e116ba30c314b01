/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for the routes that are compatible with WuKongIM: parse its bodies, map its channel ids to Lethe's, and
 * write messages in its format. Thread: the request's. */
#ifndef HTTP_WUKONG_H
#define HTTP_WUKONG_H

#include "text/jvalue.h"
#include "http/request/request.h"

/* The channel types of a conversation of two persons, and of one with an agent. */
enum { WUKONG_PERSON = 1, WUKONG_AGENT = 11 };

/* The default and the largest number of messages in a reply. */
enum { WUKONG_DEFAULT_LIMIT = 100, WUKONG_MAX_LIMIT = 10000 };

/* Checks that an object has only the members in `allowed`, and uses none that Lethe does not imitate.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err wukong_check_members(const struct request *req, const struct jvalue *object, const char *allowed,
                                       struct why *why);
/* Parses the body, which must be a JSON object, to a depth of two levels, and checks its members.
 * Errors: ERR_BAD_JSON, ERR_TOO_LARGE, ERR_BAD_PARAMETER */
MUST_USE enum err wukong_parse(struct request *req, const struct jvalue **ret, struct why *why);
/* Returns the uid under which a message is in a conversation: its sender, or the system's if it has none. */
struct bytes wukong_sender(const struct message_body *message);
/* Sets req->channel and req->slot from the members channel_id and channel_type of a JSON body, and checks the client's
 * access. uid is the user for whom the client acts. In a conversation of two persons, channel_id names the other one;
 * if uid is empty, it is the stored id, "uid1@uid2".
 * Errors: ERR_BAD_PARAMETER, ERR_BAD_CHANNEL, ERR_FORBIDDEN */
MUST_USE enum err wukong_read_body_channel(struct request *req, const struct jvalue *object, struct bytes uid,
                                           struct why *why);
/* Sets req->channel and req->slot from the query parameters channel_id, channel_type and login_uid, and checks the
 * client's access. Errors: as for wukong_read_body_channel */
MUST_USE enum err wukong_read_query_channel(struct request *req, struct why *why);

/* Writes the member client_msg_no. WuKongIM's apps drop a message that has none, so its id then stands in. */
void wukong_write_client_msg_no(struct buf *out, const struct message_body *message, uint64_t message_id);
/* Appends a message of req->channel to the reply, as a JSON object in WuKongIM's format. */
void wukong_write_message(struct request *req, const struct msg_message *message);

#endif
