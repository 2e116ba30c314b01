/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the disk batches, one at a time, either on a dedicated disk thread or on the thread of the loop. Each finished
 * part of a batch is reported to the loop.
 *
 * Normally the disk thread runs a batch while the loop prepares the next batch. On a machine with few processors the
 * loop runs short batches itself, which is faster because no thread has to be woken. The option
 * storage.disk_batches overrides this choice.
 *
 * The loop cannot answer other nodes during a sync. So after slow batches, the disk thread runs all batches for a
 * while. If the loop's thread hangs in a batch, the disk thread runs the loop in its place until that batch is done. So
 * timeouts and the detection of a slow disk work whichever thread hangs. */
#include <string.h>

#include "node/real/real.h"
#include "sys/clock.h"
#include "sys/process.h"

enum {
    FEW_PROCESSORS = 4,
    SHORT_US = 3000,        /* the loop runs batches only while their parts take less than this on average */
    EXCESS_MAX_US = 250000, /* limit for excess_us, the sum of the times by which parts have exceeded SHORT_US */
    SLOW_FOR_MS = 10000,    /* when excess_us passes EXCESS_MAX_US, the disk thread runs all batches for this long */
    STALLED_US = 500000,    /* a part that takes longer than this has stalled */
    /* After a stall, the disk thread runs all batches for this long instead of SLOW_FOR_MS. More stalls are likely, and
     * each one on the loop's thread stops the loop until the disk thread takes over. */
    STALLED_FOR_MS = 300000,
    CHECK_MS = 500, /* interval at which the disk thread checks whether the loop hangs */
};

/* Called by the idle disk thread. If the loop's own thread hangs in a disk batch, runs the loop in its place until that
 * thread is back (take_loop_back). Call it under disk->lock, which it releases while it runs the loop. */
static void take_loop_if_hanging(struct real_disk *disk)
{
    struct real *real = disk->arg;

    uint64_t since_ms = atomic_load(&disk->loop_part_since_ms);
    bool is_loop_hanging = since_ms != 0 && clock_mono_ms() - since_ms >= STALLED_US / 1000;
    if (!is_loop_hanging)
        return;

    /* The loop's thread may finish its part at this very moment. Both threads then try to reset loop_part_since_ms, and
     * only the one that succeeds runs the loop. */
    if (!atomic_compare_exchange_strong(&disk->loop_part_since_ms, &since_ms, 0))
        return;

    mutex_unlock(&disk->lock);

    /* The disk is slow, so keep batches off the loop for a while. Then become the thread that may use the node, and run
     * the loop until its own thread wants it back. */
    disk->avoid_loop_until_ms = clock_mono_ms() + STALLED_FOR_MS;
    node_claim_loop(real->node);
    net_loop_stand_in(real->loop, &disk->is_loop_wanted_back);

    /* Let the loop's own thread continue; it waits in take_loop_back. */
    mutex_lock(&disk->lock);
    disk->has_left_loop = true;
    cond_signal(&disk->changed);
}

/* Waits for the next batch, and meanwhile checks whether the loop hangs. Returns NULL when the thread must end. */
static struct node_disk_batch *wait_for_batch(struct real_disk *disk)
{
    mutex_lock(&disk->lock);
    while (disk->batch == NULL && !disk->is_stopped) {
        cond_wait_for(&disk->changed, &disk->lock, CHECK_MS);
        take_loop_if_hanging(disk);
    }

    struct node_disk_batch *batch = disk->batch;
    disk->batch = NULL;
    mutex_unlock(&disk->lock);
    return batch;
}

/* Reports the part that has just finished, then runs and reports the remaining parts of the batch. has_more_parts: the
 * result of node_disk_run for the finished part. */
static void finish_batch(struct real_disk *disk, struct node_disk_batch *batch, bool has_more_parts)
{
    for (;;) {
        atomic_fetch_add(&disk->parts_done, 1);
        disk->on_part(disk->arg);
        if (!has_more_parts)
            return;
        has_more_parts = node_disk_run(batch);
    }
}

static void disk_thread_main(void *arg)
{
    struct real_disk *disk = arg;
    for (struct node_disk_batch *batch = wait_for_batch(disk); batch != NULL; batch = wait_for_batch(disk))
        finish_batch(disk, batch, node_disk_run(batch));
}

/* Returns the loop to its own thread. That thread calls this function after a disk batch that took so long that the
 * disk thread has begun to run the loop in its place (take_loop_if_hanging). */
static void take_loop_back(struct real_disk *disk)
{
    struct real *real = disk->arg;

    atomic_store(&disk->is_loop_wanted_back, true);
    net_loop_wake(real->loop);

    mutex_lock(&disk->lock);
    while (!disk->has_left_loop)
        cond_wait_for(&disk->changed, &disk->lock, CHECK_MS);
    disk->has_left_loop = false;
    mutex_unlock(&disk->lock);

    atomic_store(&disk->is_loop_wanted_back, false);
    net_loop_resume(real->loop);
    node_claim_loop(real->node);
}

/* Returns whether the loop should run short batches itself. With "auto", the number of processors decides. */
static bool prefers_loop(const char *disk_batches)
{
    if (strcmp(disk_batches, "auto") == 0)
        return process_get_limits(/* root */ "").processors <= FEW_PROCESSORS;
    return strcmp(disk_batches, "loop") == 0;
}

enum err real_disk_start(struct real_disk *disk, const char *disk_batches, void (*on_part)(void *arg), void *arg)
{
    mutex_init(&disk->lock);
    cond_init(&disk->changed);
    disk->on_part = on_part;
    disk->arg = arg;
    disk->prefers_loop = prefers_loop(disk_batches);
    return thread_start(&disk->thread, "lethe-disk", disk_thread_main, disk);
}

static bool should_run_on_loop(const struct real_disk *disk, const struct node_disk_batch *batch)
{
    return disk->prefers_loop && node_disk_is_short(batch) && clock_mono_ms() >= disk->avoid_loop_until_ms;
}

void real_disk_submit(struct real_disk *disk, struct node_disk_batch *batch)
{
    if (should_run_on_loop(disk, batch)) {
        disk->loop_batch = batch;
        return;
    }

    mutex_lock(&disk->lock);
    assert(disk->batch == NULL);
    disk->batch = batch;
    mutex_unlock(&disk->lock);
    cond_signal(&disk->changed);
}

/* One slightly slow part should not move the batches to the disk thread, but many should, and so should a very slow
 * one. So for each kind of part, excess_us sums up the time above SHORT_US (3 ms): a part of 10 ms adds 7 ms, and a
 * part of 1 ms takes 2 ms off. The batches move when the sum exceeds EXCESS_MAX_US. They stay away longer if the part
 * has stalled. */
void real_disk_record_duration(struct real_disk *disk, enum node_disk_part part, uint64_t took_us, uint64_t now_ms)
{
    uint64_t *excess_us = &disk->excess_us[part];
    uint64_t sum_us = *excess_us + took_us;
    *excess_us = sum_us > SHORT_US ? sum_us - SHORT_US : 0;
    if (*excess_us <= EXCESS_MAX_US)
        return;

    *excess_us = 0;
    uint64_t until_ms = now_ms + (took_us > STALLED_US ? STALLED_FOR_MS : SLOW_FOR_MS);
    if (until_ms > disk->avoid_loop_until_ms)
        disk->avoid_loop_until_ms = until_ms;
}

bool real_disk_run_on_loop(struct real_disk *disk, struct node *node)
{
    struct real *real = disk->arg;
    struct node_disk_batch *batch = disk->loop_batch;
    if (batch == NULL)
        return false;
    disk->loop_batch = NULL;

    bool has_more_parts = true;
    while (has_more_parts) {
        enum node_disk_part part = node_disk_next(batch);

        /* Every part except APPLY may block in a sync. Clients whose answers are ready should not wait for that, so
         * wake them first. */
        if (part != NODE_DISK_APPLY)
            node_notify_listener(node);

        /* While this thread runs the part, the loop stands still. If the disk thread takes it over meanwhile
         * (take_loop_if_hanging), this thread must leave the state of the loop alone. */
        uint64_t began_us = clock_mono_us();
        atomic_store(&disk->loop_part_since_ms, began_us / 1000);
        has_more_parts = node_disk_run(batch);
        bool is_taken_over = atomic_exchange(&disk->loop_part_since_ms, 0) == 0;
        if (is_taken_over) {
            /* The threads have swapped roles. Run the remaining parts as the disk thread would, and then swap back. */
            finish_batch(disk, batch, has_more_parts);
            take_loop_back(disk);
            return true;
        }

        uint64_t now_us = clock_mono_us();
        real_disk_record_duration(disk, part, now_us - began_us, now_us / 1000);
        if (node_disk_done(node, batch))
            real->disk_batch = NULL; /* that was the last part, so no batch is in progress */
        if (has_more_parts)
            links_flush(real); /* send replies to other nodes now, because the next part may sync */
    }
    return true;
}

unsigned real_disk_take_done(struct real_disk *disk)
{
    return atomic_exchange(&disk->parts_done, 0);
}

void real_disk_stop(struct real_disk *disk)
{
    if (!disk->thread.is_started)
        return;

    mutex_lock(&disk->lock);
    disk->is_stopped = true;
    mutex_unlock(&disk->lock);
    cond_signal(&disk->changed);

    thread_join(&disk->thread);
    mutex_done(&disk->lock);
    cond_done(&disk->changed);
}
