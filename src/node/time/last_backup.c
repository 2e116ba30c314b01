/* SPDX-License-Identifier: Apache-2.0 */
/* Remembers when the cluster was last backed up, so that an operator can notice if backups stop. There are two times:
 * the end of the last backup of any kind, and the end of the last full backup. Only the client knows that it has saved
 * a whole backup, so it tells one of the nodes. Each node stores the latest times that it knows, and sends them to all
 * other nodes (cluster_time.c).
 *
 * The times do not go through Raft, so they spread even while most nodes are down. If a time is lost, the backup only
 * seems older. A restore does not copy the times: the new cluster needs a backup of its own. The store keeps them among
 * the slot values of slot 0, although they belong to the whole node.
 *
 * A time in the future comes from a wrong clock. It counts as none, so that it cannot hide that backups have
 * stopped.
 *
 * A time passes through the fields of struct backup_time: a client's thread sets reported_ms, the loop moves it to
 * known_ms, the disk thread writes storing_ms, and then stored_ms shows it to all threads. */
#include "node/time/last_backup.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "node/disk/disk.h"
#include "node/state/node_state.h"
#include "node/time/cluster_time.h"

enum { FUTURE_MS = 60000 }; /* more than the cluster times of two nodes differ */

/* The end of the last backup of one kind. All times are cluster times; 0: none. */
struct backup_time {
    atomic_uint_fast64_t reported_ms; /* from a client, and not taken by the loop yet. Thread: any */
    atomic_uint_fast64_t stored_ms;   /* is on the disk. Thread: any */
    uint64_t known_ms;                /* the latest one, stored or not */
    uint64_t storing_ms;              /* what the task writes */
};

struct last_backup {
    struct node *node;
    struct backup_time times[NODE_BACKUP_KINDS];
    bool is_storing; /* `task` is in use */
    struct disk_task task;
};

static uint64_t zero_if_future(const struct node *node, uint64_t time_ms)
{
    return time_ms > node_time_ms(node) + FUTURE_MS ? 0 : time_ms;
}

uint64_t node_last_backup_ms(const struct node *node, enum node_backup_kind kind)
{
    return zero_if_future(node, atomic_load(&node->last_backup->times[kind].stored_ms));
}

/* Sets reported_ms, unless another client has just reported a later backup. */
static void report_time(struct backup_time *time, uint64_t ended_ms)
{
    uint_fast64_t other_ms = atomic_load(&time->reported_ms);
    while (other_ms < ended_ms && !atomic_compare_exchange_weak(&time->reported_ms, &other_ms, ended_ms))
        continue;
}

uint64_t node_record_backup(struct node *node, enum node_backup_kind kind, uint64_t ended_ms)
{
    uint64_t now_ms = node_time_ms(node);
    ended_ms = MIN(ended_ms, now_ms);
    report_time(&node->last_backup->times[NODE_BACKUP_ANY], ended_ms);
    if (kind == NODE_BACKUP_FULL)
        report_time(&node->last_backup->times[NODE_BACKUP_FULL], ended_ms);
    node->world.wake(node->world.arg);
    return ended_ms;
}

void last_backup_hear(struct node *node, enum node_backup_kind kind, uint64_t ended_ms)
{
    struct backup_time *time = &node->last_backup->times[kind];
    bool is_in_cluster = atomic_load(&node->history) != 0;
    if (is_in_cluster && zero_if_future(node, ended_ms) > zero_if_future(node, time->known_ms))
        time->known_ms = ended_ms;
}

/* Adds the times to the disk thread's next write, as one row. Thread: disk */
static enum err write_times(struct disk_task *task, struct store_batch *batch, struct why *why)
{
    (void)why;
    const struct last_backup *backup = CONTAINER_OF(task, struct last_backup, task);
    struct buf value = BUF_INIT;
    for (enum node_backup_kind kind = 0; kind < NODE_BACKUP_KINDS; kind++)
        buf_put_le64(&value, backup->times[kind].storing_ms);
    store_put_slot_value(batch, /* slot */ 0, STORE_SLOT_LAST_BACKUP, buf_bytes(&value));
    buf_done(&value);
    return OK;
}

/* Called on the loop when the row of write_times is durable. Only now do other threads see the new times. */
static void on_times_written(struct disk_task *task)
{
    struct last_backup *backup = CONTAINER_OF(task, struct last_backup, task);
    for (enum node_backup_kind kind = 0; kind < NODE_BACKUP_KINDS; kind++)
        atomic_store(&backup->times[kind].stored_ms, backup->times[kind].storing_ms);

    backup->is_storing = false;

    /* The other members learn the new times with the next CLOCK frame. */
    time_exchange_soon(backup->node);
}

static void on_write_abandoned(struct disk_task *task)
{
    CONTAINER_OF(task, struct last_backup, task)->is_storing = false;
}

void last_backup_turn(struct node *node)
{
    struct last_backup *backup = node->last_backup;

    /* Move the times that clients have reported (reported_ms) to known_ms, unless a later backup is known. Most turns
     * have none, so a cheap load comes before the exchange. */
    bool has_changed = false;
    for (enum node_backup_kind kind = 0; kind < NODE_BACKUP_KINDS; kind++) {
        struct backup_time *time = &backup->times[kind];
        if (atomic_load_explicit(&time->reported_ms, memory_order_relaxed) != 0)
            last_backup_hear(node, kind, atomic_exchange(&time->reported_ms, 0));
        has_changed |= time->known_ms != atomic_load(&time->stored_ms);
    }

    if (backup->is_storing || !has_changed)
        return;

    /* The disk thread writes a copy of the times, because known_ms may change during the write. */
    for (enum node_backup_kind kind = 0; kind < NODE_BACKUP_KINDS; kind++)
        backup->times[kind].storing_ms = backup->times[kind].known_ms;
    backup->is_storing = true;
    backup->task = (struct disk_task){.run = write_times, .done = on_times_written, .forget = on_write_abandoned};
    disk_add_task(node, NODE_DISK_WRITE, &backup->task);
    disk_want_sync(node);
}

void last_backup_new(struct node *node)
{
    node->last_backup = alloc_zero(sizeof(*node->last_backup));
    node->last_backup->node = node;
}

void last_backup_free(struct node *node)
{
    free(node->last_backup);
}

enum err last_backup_boot(struct node *node, struct why *why)
{
    struct last_backup *backup = node->last_backup;
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    enum err err =
        store_get_slot_value(node->store, /* snapshot */ NULL, /* slot */ 0, STORE_SLOT_LAST_BACKUP, &value, &bytes);

    if (err == OK) {
        struct reader reader = reader_of(bytes);
        for (struct backup_time *time = backup->times; time < backup->times + NODE_BACKUP_KINDS; time++) {
            time->known_ms = reader_le64(&reader);
            atomic_store(&time->stored_ms, time->known_ms);
        }
    }
    store_value_done(&value);
    /* A damaged row is no reason not to start: the other nodes or the next backup replace it. */
    if (err == OK || err == ERR_NOT_FOUND || err == ERR_CORRUPT)
        return OK;
    return why_set(why, err, "cannot read the time of the last backup: %s", err_sentence(err));
}
