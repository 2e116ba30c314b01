/* SPDX-License-Identifier: Apache-2.0 */
/* The files of a log, numbered from 1. lethed uses those of a directory (log_dir_new). Tests pass files in memory.
 * Thread: any; one writer at a time. A file may be read while it is written. */
#ifndef RAFTLOG_FILES_H
#define RAFTLOG_FILES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/why.h"

struct log_file; /* an open file, defined by each implementation */

struct log_files {
    const struct log_files_ops *ops;
    bool read_only;                   /* set by raftlog_open */
    uint32_t first_bytes, most_bytes; /* size of the first file, and of later ones. Multiples of 4096 */
    uint32_t block_bytes;             /* of the file system; at most 4096 */
};

struct log_files_ops {
    /* Appends the numbers of all files to ret, uint32_t each, in any order. */
    enum err (*list)(struct log_files *files, struct buf *ret, struct why *why);
    /* creates: the file must not exist yet. ret_bytes: its size. The caller closes *ret. */
    enum err (*open)(struct log_files *files, uint32_t number, bool creates, struct log_file **ret, uint64_t *ret_bytes,
                     struct why *why);
    void (*close)(struct log_file *file);
    /* Durable: a power cut must not bring back what a purge has removed. */
    enum err (*remove)(struct log_files *files, uint32_t number, struct why *why);
    /* Errors: ERR_CORRUPT  the file has fewer bytes */
    enum err (*read)(struct log_file *file, void *ret_data, size_t len, uint64_t offset, struct why *why);
    /* With sync, everything that was written to the file before is durable too. bytes may be empty then.
     * Errors: as store_write */
    enum err (*write)(struct log_file *file, struct bytes bytes, uint64_t offset, bool sync, struct why *why);
    /* Makes the file this long, with zeros. A sync takes longer if the file grows. */
    enum err (*extend)(struct log_file *file, uint64_t bytes, struct why *why);
    /* Whether the other files of the node still have some space after the log has taken so many more bytes. */
    bool (*has_room)(struct log_files *files, uint64_t bytes);
    /* Returns a random number that no client can learn or guess. */
    uint64_t (*new_secret)(struct log_files *files);
    void (*free)(struct log_files *files);
};

/* The files of this directory, which is created with the first one. */
struct log_files *log_dir_new(const char *dir);

#endif
