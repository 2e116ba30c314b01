/* SPDX-License-Identifier: Apache-2.0 */
/* The interface through which the Raft log uses its files, which are numbered from 1. lethed implements it with a
 * directory (raftlog_dir_new), and tests with files in memory. Thread: any; one writer at a time. A file may be read
 * while it is written. */
#ifndef RAFTLOG_FILES_H
#define RAFTLOG_FILES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/why.h"

struct raftlog_file; /* an open file, defined by each implementation */

struct raftlog_files {
    const struct raftlog_files_ops *ops;
    bool read_only; /* set by raftlog_open */
    /* The size of the first file. Each later file is twice as large, up to max_file_bytes. Multiples of 4096. */
    uint32_t first_file_bytes, max_file_bytes;
    uint32_t block_bytes; /* block size of the file system; at most 4096 */
};

struct raftlog_files_ops {
    /* Appends the numbers of all files to ret, uint32_t each, in any order. */
    enum err (*list)(struct raftlog_files *files, struct buf *ret, struct why *why);
    /* Opens a file, or with `creates` makes a new one, which must not exist yet. *ret_bytes is its size. The caller
     * closes *ret. */
    enum err (*open)(struct raftlog_files *files, uint32_t number, bool creates, struct raftlog_file **ret,
                     uint64_t *ret_bytes, struct why *why);
    void (*close)(struct raftlog_file *file);
    /* Deletes a file durably, so that a power cut cannot bring back purged data. */
    enum err (*remove)(struct raftlog_files *files, uint32_t number, struct why *why);
    /* Reads exactly len bytes. Errors: ERR_CORRUPT if the file is shorter. */
    enum err (*read)(struct raftlog_file *file, void *ret_data, size_t len, uint64_t offset, struct why *why);
    /* Writes bytes at offset. With sync, this write and all earlier writes to the file are durable on return; bytes
     * may then be empty. Errors: as store_write. */
    enum err (*write)(struct raftlog_file *file, struct bytes bytes, uint64_t offset, bool sync, struct why *why);
    /* Extends the file with zeros to this size. The log allocates space in advance, because a sync is slower if the
     * file grows. */
    enum err (*extend)(struct raftlog_file *file, uint64_t bytes, struct why *why);
    /* Whether the log can take `bytes` more of the disk and still leave a reserve for the node's other files. */
    bool (*has_space)(struct raftlog_files *files, uint64_t bytes);
    /* Returns a random number that no client can learn or guess. */
    uint64_t (*new_secret)(struct raftlog_files *files);
    void (*free)(struct raftlog_files *files);
};

/* Returns the implementation for a directory. The directory is created with the first file. Free it with ops->free. */
struct raftlog_files *raftlog_dir_new(const char *dir);

#endif
