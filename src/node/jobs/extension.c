/* SPDX-License-Identifier: Apache-2.0 */
/* Implements extension.h. */
#include "node/jobs/extension.h"

#include "msg/jobs.h"
#include "node/state/node_state.h"
#include "wire/command.h"

/* A message that is dated further ahead stems from a wrong clock. To cover its time would refuse what the user writes
 * after the erasure. */
enum { CALL_MS = 2000, AHEAD_MAX_MS = 60000 };

static void call_done(struct node_call *call, void *arg)
{
    struct extension *extension = arg;
    struct group *group = extension->group;
    bool is_stored = call->err == OK;
    node_call_free_result(call);
    extension->group = NULL;
    extension->on_done(group, extension, is_stored);
}

void extension_send(struct extension *extension, struct group *group, const struct msg_delete_job *job,
                    uint64_t last_ms, extension_done *on_done)
{
    assert(!extension_is_open(extension));
    struct node *node = group->node;
    uint64_t now_ms = MAX(node_time_ms(node), job->began_ms);
    const struct mark mark = msg_extend_marks(job, last_ms > now_ms + AHEAD_MAX_MS ? now_ms : last_ms);
    const struct command command = {.kind = COMMAND_MARKS, .flags = COMMAND_EXTENDS, .marks = {&mark, 1}};

    *extension = (struct extension){.group = group,
                                    .begin_index = job->log_index,
                                    .last_ms = last_ms,
                                    .on_done = on_done,
                                    .call = {.kind = NODE_CALL_COMMAND,
                                             .slot = 0,
                                             .command = command_encode(&command),
                                             .deadline_ms = node->now_ms + CALL_MS,
                                             .on_done = call_done,
                                             .arg = extension}};
    if (node_submit(node, &extension->call, /* why */ NULL) != OK) {
        extension->group = NULL;
        on_done(group, extension, /* is_stored */ false);
    }
}
