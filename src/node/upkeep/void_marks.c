/* SPDX-License-Identifier: Apache-2.0 */
/* Voids the marks of erasures that were cancelled, or that a legal hold has stopped (msg/marks.h). Their marks would
 * keep the messages that they have spared out of copies. Such a job can never get a certificate.
 *
 * Only slot 0 has the marks, but the job can end like that in any slot. So each leader tells slot 0 of these jobs in its
 * slot, until slot 0 has applied that. A new leader tells it again, which changes nothing. */
#include <stdlib.h>

#include "base/alloc.h"
#include "msg/jobs.h"
#include "node/calls/calls.h"
#include "node/health/fail.h"
#include "node/upkeep/state.h"
#include "wire/command.h"

enum { CALL_MS = 2000 };

struct voiding {
    raft_term term;        /* of the next two */
    raft_index told_index; /* slot 0 knows of the jobs that have last changed up to this log index */
    raft_index read_index; /* what the slot had applied when it had no further job to tell of */
    struct reads_gate gate;

    struct node_call call;
    raft_index telling_index; /* what told_index becomes after the call; 0: no call is open */
};

static void prefetch_jobs(struct node *node, slot_id slot, uint64_t after)
{
    struct arena arena;
    arena_init(&arena);
    enum err err = msg_list_voids(node->msg, slot, &after, &arena, &(struct marks){0});
    (void)err; /* tell_slot_0 repeats the read, and reports the error */
    arena_done(&arena);
}

static void on_done(struct node_call *call, void *arg)
{
    struct voiding *voiding = arg;
    if (call->err == OK)
        voiding->told_index = voiding->telling_index;
    voiding->telling_index = 0;
    node_call_free_result(call);
}

static void tell_slot_0(struct group *group, struct voiding *voiding)
{
    struct node *node = group->node;
    struct command command = {.kind = COMMAND_MARKS};
    uint64_t last_index = voiding->told_index;
    enum err err = msg_list_voids(node->msg, group->slot, &last_index, &node->scratch, &command.marks);
    if (err == ERR_CORRUPT) {
        damage_found(node, group->slot);
    } else if (err != OK) {
        node_fail(node, err, "cannot read the delete jobs of a slot");
    } else if (command.marks.count == 0) {
        voiding->read_index = group->applied;
    } else {
        voiding->telling_index = last_index;
        voiding->call = (struct node_call){.kind = NODE_CALL_COMMAND,
                                           .slot = 0,
                                           .command = command_encode(&command),
                                           .deadline_ms = node->now_ms + CALL_MS,
                                           .on_done = on_done,
                                           .arg = voiding};
        if (node_submit(node, &voiding->call, /* why */ NULL) != OK)
            voiding->telling_index = 0;
    }
}

void void_marks_each_second(struct node *node)
{
    for (struct group *group = node->groups; group < node->groups + node->groups_count; group++) {
        struct voiding *voiding = &node->upkeep->voidings[group->slot];
        if (group->role != RAFT_LEADER || voiding->telling_index != 0 || !replica_may(group, REPLICA_READ))
            continue;
        if (voiding->term != group->term)
            *voiding = (struct voiding){.term = group->term, .gate = voiding->gate};
        if (voiding->read_index != group->applied &&
            reads_are_ready(&voiding->gate, group, prefetch_jobs, voiding->told_index))
            tell_slot_0(group, voiding);
    }
}

struct voiding *void_marks_new(uint32_t slots)
{
    return alloc_array(slots, sizeof(struct voiding));
}
