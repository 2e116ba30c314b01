/* SPDX-License-Identifier: Apache-2.0 */
/* Divides the processors and the memory of the process among the parts of a node.
 *
 * Caches get a quarter of the memory. The rest serves clients, or is left to the page cache, which holds tables in
 * their compressed form. A write is in memory several times: as a request body, a command, a packet for each peer, a
 * log record, and a batch of rows. So the limit for each of these buffers is a small fraction of the memory. */
#include "config/table.h"

#include <inttypes.h>

enum {
    CONNECTION_BYTES = 32 << 10, /* memory to allow for each HTTP connection */
    /* Memory to allow for each thread. A thread can hold a few large requests or blocks that no other limit counts. */
    THREAD_MEMORY_BYTES = 256 << 20,
    BASE_MEMORY_BYTES = 128 << 20, /* what even the smallest node needs besides its read threads */
    MEMORY_PER_READ_THREAD_BYTES = 64 << 20,
    READ_THREADS_LEAST = 2,
    HTTP_THREADS_MOST = 32,
    STORE_THREADS_LEAST = 2,
    STORE_THREADS_MOST = 8,
    CONNECTIONS_LEAST = 256
};

static uint64_t clamp(uint64_t value, uint64_t least, uint64_t most)
{
    return MAX(least, MIN(value, most));
}

/* Adapts the limits of the HTTP server to the size of the machine, except those that the operator has set. On entry,
 * the others have their fixed defaults from options.h. */
static void fit_http_defaults(struct config *config, uint64_t affordable_threads, uint64_t machine_bytes)
{
    /* The number of threads can only rise above its default. */
    if (config->layers[CONFIG_OPTION_threads] == CONFIG_DEFAULT)
        config->threads = clamp(affordable_threads, /* least */ config->threads, HTTP_THREADS_MOST);

    /* The other two limits can only fall below their defaults. The bodies of requests and replies may take an eighth of
     * the memory, and the connections another eighth. */
    uint64_t eighth_bytes = machine_bytes / 8;
    if (config->layers[CONFIG_OPTION_max_inflight_bytes] == CONFIG_DEFAULT)
        config->max_inflight_bytes = clamp(eighth_bytes, 8 * CONFIG_MIB, /* most */ config->max_inflight_bytes);
    if (config->layers[CONFIG_OPTION_max_connections] == CONFIG_DEFAULT)
        config->max_connections =
            clamp(eighth_bytes / CONNECTION_BYTES, CONNECTIONS_LEAST, /* most */ config->max_connections);
}

void config_fit_machine(struct config *config, struct process_limits limits)
{
    uint64_t machine_bytes = limits.memory_bytes;

    /* The machine affords one thread for every two processors, or fewer if memory is short. The store gets that many
     * threads here, and the HTTP server gets as many in fit_http_defaults. */
    uint64_t affordable_threads = MIN(limits.processors / 2, machine_bytes / THREAD_MEMORY_BYTES);
    config->store_threads = (uint32_t)clamp(affordable_threads, STORE_THREADS_LEAST, STORE_THREADS_MOST);

    /* An iterator of RocksDB holds a block of each sorted run, and a block can be as large as a message. No budget
     * counts that memory, so the number of read threads must limit it. */
    uint64_t spare_bytes = machine_bytes - MIN(machine_bytes, BASE_MEMORY_BYTES);
    config->read_threads_max =
        (uint32_t)clamp(spare_bytes / MEMORY_PER_READ_THREAD_BYTES, READ_THREADS_LEAST, UINT32_MAX);

    config->buffer_bytes = clamp(machine_bytes / 32, 8 * CONFIG_MIB, 64 * CONFIG_MIB);

    /* config->memory_bytes is the memory for caches only. If the operator has left it at 0, use a quarter of the
     * machine's memory. A value above three quarters is obeyed, with a warning. */
    if (config->memory_bytes == 0)
        config->memory_bytes = MAX(machine_bytes / 4, CONFIG_MEMORY_MIN_BYTES);
    else if (config->memory_bytes > machine_bytes / 4 * 3)
        config_table_warn(config,
                          "'storage.memory_bytes' leaves too little of %" PRIu64
                          " MiB, so the system may kill the node: lower it",
                          (uint64_t)(machine_bytes / CONFIG_MIB));

    fit_http_defaults(config, affordable_threads, machine_bytes);
}
