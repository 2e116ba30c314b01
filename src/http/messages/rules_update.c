/* SPDX-License-Identifier: Apache-2.0 */
/* Changes the retention rules and legal holds in slot 0, and copies them to all other slots (rules_update.h). */
#include "http/messages/rules_update.h"

#include "http/request/reply.h"
#include "http/request/slot_commands.h"

static void rules_read(struct request *req)
{
    struct rules_update *update = req->state;
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;
    enum err err = request_answer(req, &req->call, 0, &answer, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    update->all = answer.rules.rules;
    update->decide(req);
}

static void read_rules(struct request *req)
{
    request_prepare_read(req, &req->call, 0, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, rules_read);
}

void rules_update_begin(struct request *req)
{
    request_ask(req, MSG_QUERY_RULES)->slot = 0;
    req->is_long = true;
    read_rules(req);
}

void rules_update_copy(struct request *req)
{
    const struct rules_update *update = req->state;
    if (update->all.revision == 0) { /* there never was a rule or a hold */
        update->done(req);
        return;
    }

    struct command *copy = arena_alloc(&req->arena, sizeof(*copy));
    *copy = (struct command){.kind = COMMAND_RULES, .rules = {update->all, .is_copy = true}};
    slot_commands_send(req, copy, 1, update->done);
}

static void proposed(struct request *req)
{
    if (reply_calls_error(req))
        return;
    bool is_set = req->call.result->has_set_rules;
    node_call_free_result(&req->call);
    if (is_set)
        rules_update_copy(req);
    else
        read_rules(req);
}

void rules_update_propose(struct request *req)
{
    struct rules_update *update = req->state;
    update->all.revision++;
    const struct command command = {.kind = COMMAND_RULES, .rules.rules = update->all};

    struct why why = {.err = OK};
    enum err err = slot_commands_reserve(req, &command, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    request_prepare_command(req, &req->call, 0, command_encode(&command));
    request_wait_calls(req, &req->call, 1, proposed);
}
