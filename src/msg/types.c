/* SPDX-License-Identifier: Apache-2.0 */
/* Allocates and frees the result of a command (struct msg_result). */
#include "msg/types.h"

#include <stdlib.h>

#include "base/alloc.h"

struct msg_result *msg_result_new(uint8_t kind)
{
    struct msg_result *result = alloc_zero(sizeof(*result));
    result->kind = kind;
    arena_init(&result->arena);
    return result;
}

void msg_result_free(struct msg_result *result)
{
    if (result == NULL)
        return;
    arena_done(&result->arena);
    free(result);
}
