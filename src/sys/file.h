/* SPDX-License-Identifier: Apache-2.0 */
/* Files and directories. All functions may block on the disk. Thread: any.
 * Common errors: ERR_NOT_FOUND    no such file or directory
 *                ERR_DISK_FULL    no space left; nothing was changed
 *                ERR_DISK_FAILED  a write or sync failed; it is unknown what the disk holds
 *                ERR_IO           any other error; why has the text of the system */
#ifndef SYS_FILE_H
#define SYS_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/why.h"

/* Appends the content of the file to buf. On failure buf does not change.
 * Errors: ERR_TOO_LARGE  the file has more than max_bytes */
MUST_USE enum err file_read(const char *path, size_t max_bytes, struct buf *buf, struct why *why);

/* A file that is being created or replaced atomically. Its path has the old content, also after a crash, until
 * file_output_commit has put the complete new content there. A replaced file keeps its owner, group, mode and ACL.
 * If the path is a symbolic link, the link's target is replaced. A device or a pipe, such as /dev/stdout, is written
 * directly. */
struct file_output {
    int fd;                                  /* for the new content; -1: closed */
    char *path;                              /* owned; NULL for a device or a pipe, which is written directly */
    char *temporary;                         /* owned; the name of the new content until it is complete */
    bool has_temporary_name;                 /* the file `temporary` exists; otherwise fd is an unnamed file */
    uint64_t written_bytes, writeback_bytes; /* of the content: all, and those that are on their way to the disk */
};
/* Begins to create or replace the file at path. The content goes to a temporary file until it is complete. A new file
 * gets `mode`, less the umask. A replaced file keeps its owner and permissions; if this process may not set that owner,
 * the call fails. After a failure, *ret needs no cleanup. */
MUST_USE enum err file_output_open(const char *path, mode_t mode, struct file_output *ret, struct why *why);
MUST_USE enum err file_output_write(struct file_output *output, struct bytes bytes, struct why *why); /* appends */
/* Syncs the content, puts it in place, and closes output. After ERR_DISK_FAILED the path may have the old or the new
 * content; after other errors it has the old one. */
MUST_USE enum err file_output_commit(struct file_output *output, struct why *why);
/* Discards the new content, and closes output. Does nothing if it is closed. */
void file_output_abort(struct file_output *output);
/* Opens, writes and commits a file_output. Only one thread at a time may write the same path. */
MUST_USE enum err file_write_atomic(const char *path, struct bytes bytes, mode_t mode, struct why *why);

bool file_is_there(const char *path);          /* also true for a dangling symbolic link */
bool file_is_open_to_others(const char *path); /* whether other users have any access to it */
MUST_USE enum err file_size(const char *path, uint64_t *ret_bytes, struct why *why);
/* Creates the directory and its parents, and syncs them. Succeeds if it exists. */
MUST_USE enum err file_make_dirs(const char *path, mode_t mode, struct why *why);
/* Makes files created, renamed and removed in the directory durable. */
MUST_USE enum err file_sync_dir(const char *path, struct why *why);
MUST_USE enum err file_rename(const char *from, const char *to, struct why *why); /* without sync */
/* Removes a file, or a directory with its content. Does not follow symbolic links. Succeeds if path does not
 * exist. */
MUST_USE enum err file_remove_tree(const char *path, struct why *why);

/* Like open(2), with O_CLOEXEC and O_NONBLOCK. For reading, opens only a regular file, or with O_DIRECTORY a directory.
 * The caller closes *ret_fd. */
MUST_USE enum err file_open(const char *path, int flags, mode_t mode, int *ret_fd, struct why *why);
/* Reads len bytes, or fewer at the end of the file; *ret_len is the number read. */
MUST_USE enum err file_pread(int fd, void *ret_data, size_t len, uint64_t offset, size_t *ret_len, struct why *why);
/* Writes all bytes at offset. Errors: ERR_DISK_FAILED; some of the bytes may be written. */
MUST_USE enum err file_pwrite(int fd, struct bytes bytes, uint64_t offset, struct why *why);
/* fdatasync(2). Errors: ERR_DISK_FAILED  do not retry: the kernel drops data that it could not write */
MUST_USE enum err file_sync_data(int fd, struct why *why);
/* Makes the file at least this long, with all blocks allocated. The new bytes are zeros. `bytes` must be above 0. */
MUST_USE enum err file_extend(int fd, uint64_t bytes, struct why *why);
/* Allocates `bytes` behind the end of the file without changing its size, so that appending them needs no free space.
 * Sets *ret_end to the size up to which the file can then grow.
 * Errors: ERR_NOT_FOUND, ERR_DISK_FULL; ERR_IO if the file system cannot do this */
MUST_USE enum err file_allocate_ahead(const char *path, uint64_t bytes, uint64_t *ret_end, struct why *why);
/* Creates a file of this size with all its blocks allocated, and syncs it. An existing file is overwritten. */
MUST_USE enum err file_reserve(const char *path, uint64_t bytes, struct why *why);

enum { FILE_FREE_INODES = 32 };

struct file_disk {
    uint64_t total_bytes, free_bytes; /* free: available without privileges, for new files */
    bool lacks_inodes;                /* fewer than FILE_FREE_INODES are free, so free_bytes is 0 */
};
/* Returns the size and the free space of the file system that contains path. */
MUST_USE enum err file_disk_of(const char *path, struct file_disk *ret_disk, struct why *why);

/* Fails if this process may not write to the file or directory. Errors: ERR_NOT_FOUND, ERR_IO. */
MUST_USE enum err file_check_writable(const char *path, struct why *why);
/* Fails if the directory contains a FIFO, a socket or a device, because RocksDB could block forever in opening one.
 * Errors: ERR_IO. */
MUST_USE enum err file_check_dir(const char *path, struct why *why);

struct file_names {
    char **items; /* owned, sorted by strcmp, without "." and ".." */
    size_t count;
};
/* Lists the names in a directory, sorted. After a success, the caller frees them with file_names_done. */
MUST_USE enum err file_list(const char *path, struct file_names *ret_names, struct why *why);
void file_names_done(struct file_names *names);

#endif
