/* SPDX-License-Identifier: Apache-2.0 */
/* Sends one command to every slot, a batch of slots at a time. Thread: the request's. */
#ifndef HTTP_SLOT_COMMANDS_H
#define HTTP_SLOT_COMMANDS_H

#include "http/request/request.h"
#include "wire/command.h"

/* Sends the command to all slots, and runs next when all have applied it. If a slot fails, replies with a problem
 * that asks the client to repeat the request, so the command must be idempotent. command is in the request's arena.
 * Overwrites req->state. */
void slot_commands_send(struct request *req, const struct command *command, request_handler *next);

/* Sets *ret to the command for this slot. Returns false to skip the slot. */
typedef bool slot_command_maker(struct request *req, uint32_t slot, struct command *ret);
/* Like slot_commands_send, with a different command for each slot. make and next see the caller's req->state. */
void slot_commands_send_each(struct request *req, slot_command_maker *make, request_handler *next);
/* Makes a finished call fail with ERR_BUSY if its slot has refused to begin a job. Returns call->err. */
MUST_USE enum err slot_commands_check_busy(struct node_call *call);

#endif
