/* SPDX-License-Identifier: Apache-2.0 */
/* Handlers of the routes that are compatible with WuKongIM, an instant messaging server, so that its clients can use
 * Lethe unchanged. For the route table (routes.c). */
#ifndef HTTP_WUKONG_HANDLERS_H
#define HTTP_WUKONG_HANDLERS_H

#include "http/request/request.h"

request_handler wukong_send_run, wukong_sync_run, wukong_max_seq_run, wukong_delete_range_run, wukong_health_run;
/* Writes the members "msg" and "status" of an error, and returns the status. Invalid requests and conflicts get 400,
 * as WuKongIM's clients expect. 401, 403, 405, 406 and server errors keep their usual status. */
int wukong_write_problem(struct buf *out, enum err err, const struct why *why);

#endif
