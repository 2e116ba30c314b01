/* SPDX-License-Identifier: Apache-2.0 */
/* Sends one command to every slot, a group of slots at a time. Thread: the request's. */
#ifndef HTTP_SLOT_COMMANDS_H
#define HTTP_SLOT_COMMANDS_H

#include "http/request/request.h"
#include "wire/command.h"

/* Runs next when all slots have applied the command. If one has not, replies with a problem that says so: the client
 * can repeat the request, so the command must be harmless where it was applied. command is in the request's arena, and
 * req->state belongs to this function until next runs. */
void slot_commands_send(struct request *req, const struct command *command, request_handler *next);

/* Makes the command of a slot. Returns false if the slot gets none. */
typedef bool slot_command_maker(struct request *req, uint32_t slot, struct command *ret);
/* Like slot_commands_send, with a command for each slot. Both functions see the req->state of the caller. */
void slot_commands_send_each(struct request *req, slot_command_maker *make, request_handler *next);

#endif
