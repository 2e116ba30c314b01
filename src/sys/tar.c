/* SPDX-License-Identifier: Apache-2.0 */
/* Each file has a header block and its content, padded to blocks of 512 bytes. Two empty blocks end the
 * archive. Numbers are octal text; the checksum is computed with spaces in its own field. */
#include "sys/tar.h"

#include "base/check.h"
#include "sys/file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { BLOCK = 512, END_BYTES = 2 * BLOCK };
#define NUMBER_MAX 077777777777ull /* of a size or a time: 11 digits */

struct head {
    char name[100], mode[8], uid[8], gid[8], size[12], mtime[12], sum[8], type, link[100];
    char magic[6], version[2], user[32], group[32], dev_major[8], dev_minor[8], prefix[155];
    char filler[12];
};
static_assert(sizeof(struct head) == BLOCK, "a head is one block");

static const uint8_t zeros[END_BYTES];

static size_t padding(uint64_t size)
{
    return (BLOCK - size % BLOCK) % BLOCK;
}

static void add_head(struct buf *archive, const char *name, bool is_dir, uint64_t size, uint64_t time_s)
{
    struct head head;
    unsigned sum = 0;
    assert(strlen(name) <= TAR_NAME_MAX_BYTES && size <= NUMBER_MAX);
    memset(&head, 0, sizeof(head));
    memcpy(head.name, name, strlen(name));
    snprintf(head.mode, sizeof(head.mode), "%07o", is_dir ? 0700u : 0600u);
    snprintf(head.uid, sizeof(head.uid), "%07o", 0u);
    snprintf(head.gid, sizeof(head.gid), "%07o", 0u);
    snprintf(head.size, sizeof(head.size), "%011llo", size & NUMBER_MAX);
    snprintf(head.mtime, sizeof(head.mtime), "%011llo", time_s & NUMBER_MAX);
    head.type = is_dir ? '5' : '0';
    memcpy(head.magic, "ustar", 6);
    memcpy(head.version, "00", 2);
    memset(head.sum, ' ', sizeof(head.sum));
    for (size_t i = 0; i < sizeof(head); i++)
        sum += ((const uint8_t *)&head)[i];
    snprintf(head.sum, sizeof(head.sum), "%06o", sum);
    head.sum[7] = ' ';
    buf_append(archive, &head, sizeof(head));
}

struct tar_entry {
    struct tar_entry *next;
    const char *path, *name;
    struct stat listed;
    uint64_t size; /* 0 for a directory */
};

static const char *join(struct arena *arena, const char *dir, const char *name)
{
    size_t size = strlen(dir) + strlen(name) + 2;
    char *ret = arena_alloc(arena, size);
    snprintf(ret, size, "%s/%s", dir, name);
    return ret;
}

/* Puts path and all below it before the entries of the stream. The limit of the name limits the depth. */
static enum err prepend(struct tar_stream *stream, const char *path, const char *name, struct arena *arena,
                        struct why *why)
{
    struct tar_entry *entry = arena_zero(arena, sizeof(*entry));
    if (stat(path, &entry->listed) != 0)
        return why_set(why, errno == ENOENT ? ERR_NOT_FOUND : ERR_IO, "cannot read '%s': %s", path, strerror(errno));
    bool is_dir = S_ISDIR(entry->listed.st_mode);
    entry->path = path;
    entry->name = name;
    entry->size = is_dir ? 0 : (uint64_t)entry->listed.st_size;
    if ((!is_dir && !S_ISREG(entry->listed.st_mode)) || entry->size > NUMBER_MAX || strlen(name) > TAR_NAME_MAX_BYTES)
        return why_set(why, ERR_IO, "'%s' is not a regular file, has 8 GiB or more, or its name is too long", path);
    struct file_names names = {0};
    enum err err = is_dir ? file_list(path, &names, why) : OK;
    for (size_t i = names.count; err == OK && i-- > 0;)
        err = prepend(stream, join(arena, path, names.items[i]), join(arena, name, names.items[i]), arena, why);
    file_names_done(&names);
    entry->next = stream->entry;
    stream->entry = entry;
    stream->bytes += BLOCK + entry->size + padding(entry->size);
    return err;
}

enum err tar_stream_open(const char *path, const char *name, struct arena *arena, struct tar_stream *ret,
                         struct why *why)
{
    *ret = (struct tar_stream){.bytes = END_BYTES};
    return prepend(ret, arena_string(arena, bytes_of_string(path)), arena_string(arena, bytes_of_string(name)), arena,
                   why);
}

static bool is_unchanged(int fd, const struct stat *listed)
{
    struct stat now;
    return fstat(fd, &now) == 0 && now.st_ino == listed->st_ino && now.st_size == listed->st_size &&
           now.st_mtim.tv_sec == listed->st_mtim.tv_sec && now.st_mtim.tv_nsec == listed->st_mtim.tv_nsec;
}

static enum err append_content(const struct tar_entry *entry, uint64_t offset, size_t len, struct buf *out,
                               struct why *why)
{
    int fd = -1;
    size_t got = 0;
    enum err err = file_open(entry->path, O_RDONLY, 0, &fd, why);
    if (err != OK)
        return err;
    buf_reserve(out, len + BLOCK);
    err = file_pread(fd, out->data + out->len, len, offset, &got, why);
    if (err == OK && (got != len || !is_unchanged(fd, &entry->listed)))
        err = why_set(why, ERR_CONFLICT, "'%s' has changed", entry->path);
    close(fd);
    if (err == OK)
        out->len += len;
    return err;
}

enum err tar_stream_read(struct tar_stream *stream, struct buf *out, struct why *why)
{
    const struct tar_entry *entry = stream->entry;
    assert(!stream->is_done);
    if (entry == NULL) {
        buf_append(out, zeros, END_BYTES);
        stream->is_done = true;
        return OK;
    }
    if (stream->offset == 0)
        add_head(out, entry->name, S_ISDIR(entry->listed.st_mode), entry->size, (uint64_t)entry->listed.st_mtime);
    size_t len = (size_t)MIN(entry->size - stream->offset, TAR_PART_BYTES);
    enum err err = len > 0 ? append_content(entry, stream->offset, len, out, why) : OK;
    stream->offset += len;
    if (err == OK && stream->offset == entry->size) {
        buf_append(out, zeros, padding(entry->size));
        stream->entry = entry->next;
        stream->offset = 0;
    }
    return err;
}
