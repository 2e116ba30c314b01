/* SPDX-License-Identifier: Apache-2.0 */
/* Legal holds. Holds are stored and replicated with the retention rules (retention.h). Thread: any. */
#ifndef BASE_HOLD_H
#define BASE_HOLD_H

#include "base/codec.h"
#include "base/delete_origin.h"
#include "base/selection.h"

/* Each change writes all holds to the log of every slot, so there must be few. */
enum { HOLDS_MAX = 256, HOLD_NAME_MAX_BYTES = 64 };

/* A hold covers all present and future channels that match its filter. Strings are borrowed. */
struct hold {
    struct bytes name;
    struct type_filter channel_type;         /* the filter, with the next two; as in struct selection */
    struct bytes channel_prefix, channel_id; /* at most one of them is not empty */
    struct bytes reason, operator_name;      /* UTF-8, at most DELETE_TEXT_MAX_BYTES; the reason is not empty */
    uint64_t set_ms;
    uint64_t revision; /* of the rules that first had this hold. A slot with an earlier revision lacks it */
};

struct holds {
    const struct hold *items; /* ascending by name */
    uint32_t count;           /* at most HOLDS_MAX */
};

/* Checks that a name has the form that consumer_check_name describes. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err hold_check_name(struct bytes name, struct why *why);
/* Checks the name, the filter, the reason and the operator of a hold. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err hold_check(const struct hold *hold, struct why *why);
/* Checks that a list has at most HOLDS_MAX holds, all valid, with unique names in ascending order.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err holds_check(const struct holds *holds, struct why *why);
/* Writes or reads holds (base/codec.h). After reading, the caller must call holds_check. */
void holds_fields(struct codec *codec, struct holds *holds);

/* Returns the index that a hold of this name has, or would get. */
uint32_t holds_find(const struct holds *holds, struct bytes name, bool *ret_exists);
/* Returns a copy of the list with one more hold, at the position of its name. The name must be new, and the list
 * must have fewer than HOLDS_MAX holds. The new array is in arena, and its strings are borrowed. */
struct holds holds_with(const struct holds *holds, const struct hold *added, struct arena *arena);
/* Returns a copy of the list without the hold at index `at`. The new array is in arena, and its strings are
 * borrowed. */
struct holds holds_without(const struct holds *holds, uint32_t at, struct arena *arena);

/* Returns the hold's filter as a selection, which borrows from the hold. */
struct selection hold_filter(const struct hold *hold);
/* Returns the first hold that covers the channel, or NULL. */
const struct hold *holds_covering(const struct holds *holds, struct channel channel);

#endif
