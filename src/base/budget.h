/* SPDX-License-Identifier: Apache-2.0 */
/* A budget of memory. Arenas and buffers that have one charge it before they allocate, and refund what they free.
 *
 * Allocations cannot fail, so a budget remembers a refusal, as struct reader remembers a failed read. Code that is
 * about to allocate an amount that comes from outside asks first, with budget_reserve, arena_reserve or
 * buf_try_reserve, and skips its work after a refusal. The budget's owner checks `refusal` before it uses any result.
 *
 * All functions accept NULL, which is a budget without a limit. Not thread-safe. */
#ifndef BASE_BUDGET_H
#define BASE_BUDGET_H

#include <stdbool.h>
#include <stdint.h>

#include "base/check.h"
#include "base/why.h"

struct budget {
    uint64_t used_bytes;    /* charged and not refunded */
    uint64_t granted_bytes; /* what may be used without a call of `extend` */
    /* Allows a total above granted_bytes, which it may raise, or returns why not. */
    enum err (*extend)(struct budget *budget, uint64_t total_bytes, struct why *why);
    struct why refusal; /* the first error of `extend`; it stays until the owner clears refusal.err */
};

static inline bool budget_has_refused(const struct budget *budget)
{
    return budget != NULL && budget->refusal.err != OK;
}

/* Returns the refusal, or OK. */
MUST_USE enum err budget_check(const struct budget *budget, struct why *why);
/* Returns whether `bytes` more can be charged. Always false after a refusal. */
bool budget_reserve(struct budget *budget, uint64_t bytes);
/* Counts `bytes` as used, even if they are refused. */
void budget_charge(struct budget *budget, uint64_t bytes);
void budget_refund(struct budget *budget, uint64_t bytes);

#endif
