/* SPDX-License-Identifier: Apache-2.0 */
/* What the fake node says about the placement, the copies and the backups of its cluster. It never changes. */
#include "fake_node.h"

#include "base/buf.h"

/* Four slots, two of them settled, one node and one move. The fields are those of placement_fields
 * (src/node/members/placement_codec.c). */
struct blob *fake_placement(void)
{
    struct buf buf = BUF_INIT;
    buf_put_varint(&buf, 3);               /* revision */
    buf_put_u8(&buf, 3);                   /* replicas */
    buf_put_u8(&buf, 3);                   /* of them up */
    const uint64_t sizes[] = {4, 4, 2, 1}; /* feature level, slots, settled, nodes */
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++)
        buf_put_varint(&buf, sizes[i]);
    buf_put_varint(&buf, 7);
    buf_put_block(&buf, bytes_of_string("seven"));
    buf_put_u8(&buf, NODE_PLACED_DRAINING);
    buf_put_block(&buf, bytes_of_string("rack-1"));
    buf_put_varint(&buf, 4);
    buf_put_varint(&buf, 3);
    buf_put_u8(&buf, NODE_OPERATION_RUNNING);
    buf_put_u8(&buf, NODE_MEMBER_DRAIN);
    const uint64_t order[] = {3, 7, 0, 1000, 0, 4, 1};
    for (size_t i = 0; i < ARRAY_LEN(order); i++)
        buf_put_varint(&buf, order[i]);
    buf_put_varint(&buf, 0); /* earlier operations */
    buf_put_varint(&buf, 1); /* moves */
    buf_put_varint(&buf, 2);
    for (uint64_t id = 7; id <= 8; id++) { /* from, to */
        buf_put_u8(&buf, 1);
        buf_put_varint(&buf, id);
    }
    struct blob *ret = blob_copy(buf_bytes(&buf));
    buf_done(&buf);
    return ret;
}

struct node_copies node_get_copies(struct node *node)
{
    (void)node;
    return (struct node_copies){.wanted = 1, .up = 1};
}

/* The fake node knows of no backup. tests/unit/node and tests/system/api test the real functions. */
uint64_t node_record_backup(struct node *node, enum node_backup_kind kind, uint64_t ended_ms)
{
    (void)ended_ms;
    (void)kind;
    (void)node;
    return 0;
}

uint64_t node_last_backup_ms(const struct node *node, enum node_backup_kind kind)
{
    (void)kind;
    (void)node;
    return 0;
}
