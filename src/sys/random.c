/* SPDX-License-Identifier: Apache-2.0 */
/* Random bytes from getentropy(3), with a pool per thread for small requests. */
#include "sys/random.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"

/* The limit of getentropy(3). */
enum { ENTROPY_MAX = 256 };

void random_fill(void *ret, size_t len)
{
    uint8_t *at = ret;
    while (len > 0) {
        size_t part = MIN(len, ENTROPY_MAX);
        int status = getentropy(at, part);
        assert(status == 0 && "the kernel gives no random bytes");
        at += part;
        len -= part;
    }
}

uint64_t random_u64(void)
{
    uint64_t ret;
    random_fill(&ret, sizeof(ret));
    return ret;
}

enum { POOL_BYTES = 4096 };
static _Thread_local struct {
    uint8_t bytes[POOL_BYTES];
    size_t left;
} pool;

void random_salt(void *ret, size_t len)
{
    /* A large request would use up the pool too fast to gain from it. */
    if (len > POOL_BYTES / 4) {
        random_fill(ret, len);
        return;
    }

    if (pool.left < len) {
        random_fill(pool.bytes, sizeof(pool.bytes));
        pool.left = sizeof(pool.bytes);
    }

    uint8_t *from = pool.bytes + sizeof(pool.bytes) - pool.left;
    if (len > 0)
        memcpy(ret, from, len);

    /* Wipe the bytes from the pool. They may become the salt of a message, which must not outlive the message. */
    memset(from, 0, len);
    pool.left -= len;
}
