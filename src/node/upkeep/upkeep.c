/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the state of the maintenance tasks, and runs them once a second. Also checks the commands that they want to
 * propose. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/limits.h"
#include "node/upkeep/self_check.h"
#include "node/upkeep/state.h"
#include "wire/command.h"

struct upkeep *upkeep_new(uint32_t slots_count)
{
    struct upkeep *upkeep = alloc_zero(sizeof(*upkeep));
    upkeep->slots = alloc_array(slots_count, sizeof(struct slot_upkeep));
    upkeep->slots_count = slots_count;
    for (uint32_t i = 0; i < slots_count; i++)
        list_init(&upkeep->slots[i].compact_calls);

    upkeep->flush = flush_new();
    upkeep->expiry = expiry_new(slots_count);
    upkeep->rule_copies = rule_copies_new(slots_count);
    upkeep->voidings = void_marks_new(slots_count);
    upkeep->job_poll = job_poll_new(slots_count);
    upkeep->consumer_lag = consumer_lag_new();
    upkeep->copies = copies_new();
    upkeep->self_check = self_check_new(slots_count);
    upkeep->sender_sweep = sender_sweep_new(slots_count);
    return upkeep;
}

void upkeep_free(struct upkeep *upkeep)
{
    for (uint32_t i = 0; i < upkeep->slots_count; i++)
        free(upkeep->slots[i].samples);

    flush_free(upkeep->flush);
    expiry_free(upkeep->expiry, upkeep->slots_count);
    rule_copies_free(upkeep->rule_copies);
    free(upkeep->voidings);
    job_poll_free(upkeep->job_poll);
    consumer_lag_free(upkeep->consumer_lag);
    copies_free(upkeep->copies);
    self_check_free(upkeep->self_check);
    sender_sweep_free(upkeep->sender_sweep);
    free(upkeep->slots);
    free(upkeep);
}

enum err upkeep_check_command(const struct group *group, const struct command *command, struct why *why)
{
    if (!group_is_only_voter(group))
        return OK;

    /* The command was made from stored rows, so an invalid one means that they are damaged. */
    struct why fault = {0};
    if (command_check(command, &fault) != OK)
        return why_set(why, ERR_CORRUPT, "the rows of slot %u give an invalid command: %s", group->slot, fault.text);

    /* Read the rows that the command will need, to find damage now. */
    struct blob *encoded = command_encode(command);
    enum err err = msg_check_needed_rows(group->node->msg, group->slot, blob_bytes(encoded), why);
    blob_unref(encoded);
    return err;
}

enum err upkeep_check_delete(const struct group *group, struct channel channel, const struct range *ranges,
                             uint32_t ranges_count, struct why *why)
{
    struct command command = {.kind = COMMAND_DELETE,
                              .delete_ = {.channel = channel, .ranges = ranges, .ranges_count = ranges_count}};
    return upkeep_check_command(group, &command, why);
}

bool upkeep_leads_any(const struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++)
        if (node->groups[i].role == RAFT_LEADER)
            return true;
    return false;
}

void upkeep_each_second(struct node *node)
{
    struct upkeep *upkeep = node->upkeep;
    uint64_t time_ms = node_time_ms(node);
    uint32_t count = MIN(node->groups_count, NODE_COMPACT_GROUPS);

    /* The Raft logs of all slots share their files. Add up the sizes of their entries, so that log_retention.c can tell
     * how much of the files is wasted. */
    upkeep->entries_bytes = 0;
    for (uint32_t i = 0; i < node->groups_count; i++)
        upkeep->entries_bytes += group_log_bytes(&node->groups[i]);

    /* With many slots, each second handles only the next NODE_COMPACT_GROUPS of them. */
    for (uint32_t i = 0; i < count && !node->is_failed; i++) {
        struct group *group = &node->groups[upkeep->next_slot];
        upkeep->next_slot = (upkeep->next_slot + 1) % node->groups_count;
        group_log_each_second(group, time_ms);
        dedup_generation_each_second(group, time_ms);
        delete_log_each_second(group);
        current_each_second(group, node_trusted_ms(node));
    }

    expiry_each_second(node);
    rule_copies_each_second(node);
    void_marks_each_second(node);
    job_poll_each_second(node);
    consumer_lag_each_second(node);
    sender_sweep_each_second(node);
}

void upkeep_get_overdue(const struct node *node, struct node_metrics *ret)
{
    consumer_lag_offer(node, ret);
    rule_copies_offer(node, ret);
    job_poll_offer(node, ret);

    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct slot_upkeep *slot = &node->upkeep->slots[i];
        overdue_offer_owed(ret, NODE_WORK_RAFT_LOG, (int32_t)i, &slot->raft_log, node->now_ms);
        if (node->groups[i].role == RAFT_LEADER) { /* only the leader proposes this work */
            overdue_offer_owed(ret, NODE_WORK_DELETE_LOG, (int32_t)i, &slot->delete_log, node->now_ms);
            expiry_offer(&node->groups[i], ret);
        }
    }
}
