/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the tar archive (POSIX ustar) of a directory, in parts. Only the owner may read what is extracted.
 * Thread: any; the functions may block on the disk. */
#ifndef SYS_TAR_H
#define SYS_TAR_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/why.h"

enum { TAR_NAME_MAX_BYTES = 99, TAR_PART_BYTES = 256 * 1024 };

/* The archive of a directory. It keeps no file open, so it needs no cleanup, and removed files free their space. */
struct tar_stream {
    uint64_t bytes;          /* of the whole archive */
    bool is_done;            /* all parts were read */
    struct tar_entry *entry; /* private: the next to read; NULL: only the end is left */
    uint64_t offset;         /* private: in that file */
};
/* Lists the directory and all below it, in the order of the names. In the archive it is called `name`. ret uses arena.
 * Errors: ERR_IO  it has something else than files and directories, or a name or a size that the format cannot hold
 *         as sys/file.h */
MUST_USE enum err tar_stream_open(const char *path, const char *name, struct arena *arena, struct tar_stream *ret,
                                  struct why *why);
/* Appends the next part: at most TAR_PART_BYTES of one file, with its header and padding. Not after an error.
 * Errors: ERR_CONFLICT  the file has changed since it was listed
 *         as sys/file.h */
MUST_USE enum err tar_stream_read(struct tar_stream *stream, struct buf *out, struct why *why);

#endif
