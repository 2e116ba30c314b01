/* SPDX-License-Identifier: Apache-2.0 */
/* Moves the wall clock and the boot clock of a program into which it is preloaded. The test controls both through the
 * file PRELOAD_CLOCK, which it maps too, so a change reaches all programs at once. Without that variable the clocks
 * are the real ones.
 *
 * The monotonic clock never moves, because programs take their timeouts from it. So if both offsets rise together,
 * a program sees what it would see after its machine was suspended.
 *
 * preload.c and hosts.c include this file, so that each of these libraries compiles from one file.
 *
 * Thread: any. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

enum { SECOND_NS = 1000000000 };

/* The layout of the file. */
struct offsets {
    int64_t wall_ns; /* added to the wall clock */
    int64_t both_ns; /* added to the wall clock and to the boot clock; one number, so that they move at once */
};

/* For calls before the constructor has run. The allocator makes some, so dlsym cannot be used yet. */
static int ask_kernel(clockid_t clock, struct timespec *ret)
{
    return (int)syscall(SYS_clock_gettime, clock, ret);
}

static const struct offsets no_offsets;
static const struct offsets *offsets = &no_offsets;
static int (*read_real_clock)(clockid_t, struct timespec *) = ask_kernel;

__attribute__((constructor)) static void map_offsets(void)
{
    read_real_clock = (__typeof__(read_real_clock))dlsym(RTLD_NEXT, "clock_gettime");

    const char *path = getenv("PRELOAD_CLOCK");
    int file = path == NULL ? -1 : (int)syscall(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC, 0);
    if (file < 0)
        return;
    void *mapped = mmap(NULL, sizeof(*offsets), PROT_READ, MAP_SHARED, file, 0);
    (void)close(file);
    if (mapped != MAP_FAILED)
        offsets = mapped;
}

static int64_t offset_of(clockid_t clock)
{
    int64_t both_ns = __atomic_load_n(&offsets->both_ns, __ATOMIC_RELAXED);
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)
        return both_ns + __atomic_load_n(&offsets->wall_ns, __ATOMIC_RELAXED);
    return clock == CLOCK_BOOTTIME ? both_ns : 0;
}

int clock_gettime(clockid_t clock, struct timespec *ret)
{
    if (read_real_clock(clock, ret) != 0)
        return -1;

    int64_t now_ns = (int64_t)ret->tv_sec * SECOND_NS + ret->tv_nsec + offset_of(clock);
    ret->tv_sec = now_ns / SECOND_NS;
    ret->tv_nsec = now_ns % SECOND_NS;
    return 0;
}

int gettimeofday(struct timeval *restrict ret, void *restrict zone)
{
    (void)zone;
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    ret->tv_sec = now.tv_sec;
    ret->tv_usec = now.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *ret)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    if (ret != NULL)
        *ret = now.tv_sec;
    return now.tv_sec;
}
