/* SPDX-License-Identifier: Apache-2.0 */
/* Sends one command to every slot, in rounds. Thread: the request's. */
#ifndef HTTP_SLOT_COMMANDS_H
#define HTTP_SLOT_COMMANDS_H

#include "http/request/request.h"
#include "wire/command.h"

/* Sends the command to the slots from first_slot on, and runs `next` when all have applied it. The slots before
 * first_slot count as done. If a slot fails, replies with a problem that asks the client to repeat the request, so the
 * command must be idempotent. `command` is in the request's arena. `next` sees the caller's req->state. */
void slot_commands_send(struct request *req, const struct command *command, uint32_t first_slot, request_handler *next);
/* Reserves the memory that slot_commands_send will need. Some requests write to slot 0 themselves, and only then send
 * the command to the other slots. They call this first, so that a lack of memory refuses them before they have changed
 * anything. Errors: as request_reserve */
MUST_USE enum err slot_commands_reserve(struct request *req, const struct command *command, struct why *why);
/* Takes a call that has ended. If its slot has refused to begin a delete job because too many are running, frees the
 * result and sets call->err to ERR_BUSY. Returns call->err. */
MUST_USE enum err slot_commands_fail_if_busy(struct node_call *call);

#endif
