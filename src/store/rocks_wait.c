/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a thread that must not wait may read files (store_forbid_waiting).
 *
 * RocksDB can only tell whether a block is in its own cache. Most other blocks are often in the cache of the operating
 * system, and reading one costs less than passing the read to another thread. So these threads read files until one of
 * them has slept in a read. Then all of them use only the block cache, for a multiple of the time that was lost. */
#include "store/rocks.h"
#include "sys/clock.h"

enum {
    SLOW_US = 50,           /* a read from the cache of the operating system takes less */
    AVOID_FACTOR = 200,     /* so a thread loses at most 0.5 % of its time */
    AVOID_MAX_US = 10000000 /* also after a very long wait */
};

static _Thread_local struct {
    uint64_t section; /* engine_no_wait_section of the values below */
    uint64_t read_us; /* when the last read ended */
    uint64_t sleeps;  /* thread_sleeps after the last read that took long */
} watch;

bool rocks_avoids_files(struct rocks *rocks)
{
    uint64_t section = engine_no_wait_section();
    if (section == 0)
        return false;
    uint64_t until_us = atomic_load_explicit(&rocks->avoids_files_until_us, memory_order_relaxed);
    if (until_us != 0 && clock_mono_us() < until_us) {
        watch.section = 0;
        return true;
    }
    if (until_us != 0)
        atomic_compare_exchange_strong(&rocks->avoids_files_until_us, &until_us, 0);
    if (watch.section != section) {
        watch.section = section;
        watch.sleeps = thread_sleeps();
        watch.read_us = clock_mono_us();
    }
    return false;
}

void rocks_time_reads(struct rocks *rocks)
{
    if (watch.section == 0 || watch.section != engine_no_wait_section())
        return;
    uint64_t now_us = clock_mono_us(), took_us = now_us - watch.read_us;
    watch.read_us = now_us;
    if (took_us < SLOW_US)
        return;
    uint64_t sleeps = thread_sleeps(); /* it does not count when the thread was only preempted */
    if (sleeps != watch.sleeps)
        atomic_store(&rocks->avoids_files_until_us, now_us + MIN(took_us * AVOID_FACTOR, AVOID_MAX_US));
    watch.sleeps = sleeps;
}
