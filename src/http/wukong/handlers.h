/* SPDX-License-Identifier: Apache-2.0 */
/* Handlers of WuKongIM's routes, for the route table. */
#ifndef HTTP_WUKONG_HANDLERS_H
#define HTTP_WUKONG_HANDLERS_H

#include "http/request/request.h"

request_handler wukong_send_run, wukong_sync_run, wukong_max_seq_run, wukong_delete_range_run, wukong_health_run;
/* Writes an error as {"msg","status"}. The status is 400 where WuKongIM's clients expect it: for invalid
 * requests and conflicts. Errors of access, and those that allow or forbid a retry, keep their own. */
int wukong_write_problem(struct buf *out, enum err err, const struct why *why);

#endif
