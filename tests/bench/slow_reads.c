/* SPDX-License-Identifier: Apache-2.0 */
/* A library for LD_PRELOAD that adds 1 ms to each pread, about what a network disk takes. With it a small store behaves
 * like one that is larger than the page cache. Thread: any. */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

ssize_t pread64(int fd, void *to, size_t len, off64_t offset)
{
    const struct timespec delay = {.tv_nsec = 1000000};
    (void)nanosleep(&delay, NULL);
    return syscall(SYS_pread64, fd, to, len, offset);
}

ssize_t pread(int fd, void *to, size_t len, off_t offset)
{
    return pread64(fd, to, len, offset);
}
