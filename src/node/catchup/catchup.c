/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the state for catch-ups, and passes events to sender.c and receiver.c. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/catchup/state.h"

struct catchup *catchup_new(uint32_t slots, void (*on_offer)(struct group *group, node_id peer))
{
    struct catchup *catchup = alloc_zero(sizeof(*catchup));
    catchup->slots = alloc_array(slots, sizeof(struct slot_catchup));
    catchup->on_offer = on_offer;
    list_init(&catchup->sessions);
    list_init(&catchup->replays);
    return catchup;
}

void catchup_free(struct node *node)
{
    struct catchup *catchup = node->catchup;
    sender_free(node);
    for (uint32_t i = 0; i < node->groups_count; i++)
        receiver_free(&catchup->slots[i]);
    free(catchup->slots);
    free(catchup);
}

void catchup_run(struct node *node)
{
    sender_run(node);
}

void catchup_tick(struct node *node)
{
    sender_tick(node);
    receiver_tick(node);
}

void catchup_receive(struct node *node, node_id from, const struct chunk *chunk, struct bytes body)
{
    /* A FETCH is the receiver's request for chunks. All other kinds come from the sender. */
    if (chunk->kind == CHUNK_FETCH)
        sender_handle_fetch(node, from, chunk);
    else
        receiver_handle_chunk(node, from, chunk, body);
}
