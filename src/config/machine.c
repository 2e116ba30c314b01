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
    HTTP_THREADS_MOST = 32,
    STORE_THREADS_LEAST = 2,
    STORE_THREADS_MOST = 8,
    CONNECTIONS_LEAST = 256
};

static uint64_t clamp(uint64_t value, uint64_t least, uint64_t most)
{
    return MAX(least, MIN(value, most));
}

void config_fit_machine(struct config *config, struct process_limits limits)
{
    uint64_t memory = limits.memory_bytes;

    /* The HTTP server and the store each get a thread for every second processor, if the memory allows that. */
    uint64_t threads = MIN(limits.processors / 2, memory / THREAD_MEMORY_BYTES);

    config->store_threads = (uint32_t)clamp(threads, STORE_THREADS_LEAST, STORE_THREADS_MOST);
    config->buffer_bytes = clamp(memory / 32, 8 * CONFIG_MIB, 64 * CONFIG_MIB);

    /* memory_bytes is the memory for caches, and 0 means that this function chooses it. */
    if (config->memory_bytes == 0)
        config->memory_bytes = MAX(memory / 4, CONFIG_MEMORY_MIN_BYTES);
    else if (config->memory_bytes > memory / 4 * 3)
        config_table_warn(config,
                          "'storage.memory_bytes' leaves too little of %" PRIu64
                          " MiB, so the system may kill the node: lower it",
                          (uint64_t)(memory / CONFIG_MIB));

    /* Adjust only the options that still have their default from the table of options. That default is the least
     * number of threads, and the highest value of the two limits. Each limit is fitted to an eighth of the memory. */
    if (config->sources[CONFIG_OPTION_threads] == CONFIG_DEFAULT)
        config->threads = clamp(threads, config->threads, HTTP_THREADS_MOST);
    if (config->sources[CONFIG_OPTION_max_inflight_bytes] == CONFIG_DEFAULT)
        config->max_inflight_bytes = clamp(memory / 8, 8 * CONFIG_MIB, config->max_inflight_bytes);
    if (config->sources[CONFIG_OPTION_max_connections] == CONFIG_DEFAULT)
        config->max_connections = clamp(memory / 8 / CONNECTION_BYTES, CONNECTIONS_LEAST, config->max_connections);
}
