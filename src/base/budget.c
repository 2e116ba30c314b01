/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the memory of arenas and buffers against what their owner grants. */
#include "base/budget.h"

enum err budget_check(const struct budget *budget, struct why *why)
{
    return budget_has_refused(budget) ? why_set(why, budget->refusal.err, "%s", budget->refusal.text) : OK;
}

bool budget_reserve(struct budget *budget, uint64_t bytes)
{
    if (budget == NULL)
        return true;
    uint64_t total_bytes = budget->used_bytes + bytes;
    if (total_bytes > budget->granted_bytes && !budget_has_refused(budget))
        budget->refusal.err = budget->extend(budget, total_bytes, &budget->refusal);
    return !budget_has_refused(budget);
}

void budget_charge(struct budget *budget, uint64_t bytes)
{
    if (budget == NULL)
        return;
    budget_reserve(budget, bytes);
    budget->used_bytes += bytes;
}

void budget_refund(struct budget *budget, uint64_t bytes)
{
    if (budget == NULL)
        return;
    assert(bytes <= budget->used_bytes);
    budget->used_bytes -= bytes;
}
