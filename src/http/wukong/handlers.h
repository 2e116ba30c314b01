/* SPDX-License-Identifier: Apache-2.0 */
/* Handlers of the five routes that imitate version 2 of the chat server WuKongIM. For the route table (routes.c).
 * docs/requirements.md lists the differences. */
#ifndef HTTP_WUKONG_HANDLERS_H
#define HTTP_WUKONG_HANDLERS_H

#include "http/request/request.h"

/* Members of WuKongIM that Lethe does not imitate. Its clients send them also if they are unused, so they may be null,
 * 0, "" or []. */
#define WUKONG_UNSUPPORTED_IN_SEND "subscribers tag_key stream_no is_stream"
#define WUKONG_UNSUPPORTED_IN_HEADER "no_persist sync_once"
/* These ask for the content of streams too. Lethe stores no stream, so the reply is right whatever their values. */
#define WUKONG_STREAMS_IN_SYNC "stream_v2 include_event_meta event_summary_mode"

request_handler wukong_send_run, wukong_sync_run, wukong_max_seq_run, wukong_delete_range_run, wukong_health_run;
/* Writes the members "msg" and "status" of an error, and returns the status. Invalid requests and conflicts get 400,
 * as WuKongIM's clients expect. 401, 403, 405, 406 and server errors keep their usual status. */
int wukong_write_problem(struct buf *out, enum err err, const struct why *why);

#endif
