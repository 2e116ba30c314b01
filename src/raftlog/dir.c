/* SPDX-License-Identifier: Apache-2.0 */
/* Implements the file operations of the Raft log with a directory. The files are named 000001.log, 000002.log and so
 * on. Each dir_* function is the member of struct raftlog_files_ops with that name; files.h says what it must do. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/alloc.h"
#include "raftlog/files.h"
#include "sys/file.h"
#include "sys/random.h"

/* The size of the log's first file, the size to which later files grow, and the assumed block size of the disk. */
enum { FIRST_FILE_BYTES = 1 << 20, MAX_FILE_BYTES = 16 << 20, BLOCK_BYTES = 4096 };
/* Disk space that the log leaves free, because the node cannot start unless RocksDB can write its own log and
 * options files. */
enum { RESERVE_BYTES = 3 << 20 };

struct raftlog_dir {
    struct raftlog_files files;
    char *path; /* owned */
};

struct raftlog_file {
    int fd;
};

/* Returns the path of the file with this number. The caller frees it. */
static char *path_of(const struct raftlog_files *files, uint32_t number)
{
    struct buf buf = BUF_INIT;
    buf_printf(&buf, "%s/%06u.log", CONTAINER_OF(files, const struct raftlog_dir, files)->path, number);
    char *path = alloc_string(buf_string(&buf));
    buf_done(&buf);
    return path;
}

static enum err dir_list(struct raftlog_files *files, struct buf *ret, struct why *why)
{
    struct file_names names = {0}; /* stays empty if file_list fails */
    enum err err = file_list(CONTAINER_OF(files, struct raftlog_dir, files)->path, &names, why);

    /* Take only names of the form NUMBER.log. %n stores the length matched, and is reached only if ".log" matches. */
    for (size_t i = 0; i < names.count; i++) {
        uint32_t number = 0;
        int matched_len = 0;
        bool has_number = sscanf(names.items[i], "%9u.log%n", &number, &matched_len) == 1;
        if (has_number && matched_len > 0 && names.items[i][matched_len] == '\0')
            buf_append(ret, &number, sizeof(number));
    }

    file_names_done(&names);

    /* A missing directory is an empty log. */
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Creates a file, and the directory if it is missing. Syncs the directory, so that the new name is durable. */
static enum err create_file(struct raftlog_files *files, const char *path, int *ret_fd, struct why *why)
{
    const char *dir = CONTAINER_OF(files, struct raftlog_dir, files)->path;
    enum err err = file_make_dirs(dir, 0700, why);
    if (err == OK)
        err = file_open(path, O_RDWR | O_CREAT | O_TRUNC, 0600, ret_fd, why);
    return err == OK ? file_sync_dir(dir, why) : err;
}

static enum err dir_open(struct raftlog_files *files, uint32_t number, bool creates, struct raftlog_file **ret,
                         uint64_t *ret_bytes, struct why *why)
{
    char *path = path_of(files, number);
    int fd = -1;
    int flags = files->read_only ? O_RDONLY : O_RDWR;
    enum err err = creates ? create_file(files, path, &fd, why) : file_open(path, flags, /* mode */ 0, &fd, why);
    *ret_bytes = 0;
    if (err == OK && !creates)
        err = file_size(path, ret_bytes, why);

    if (err == OK) {
        *ret = alloc(sizeof(**ret));
        (*ret)->fd = fd;
    } else if (fd >= 0) {
        (void)close(fd);
    }

    free(path);
    return err;
}

static void dir_close(struct raftlog_file *file)
{
    (void)close(file->fd);
    free(file);
}

/* Deletes a file, and syncs the directory so that a power cut cannot bring the file back. */
static enum err dir_remove(struct raftlog_files *files, uint32_t number, struct why *why)
{
    char *path = path_of(files, number);
    enum err err = file_remove_tree(path, why);
    free(path);
    if (err == ERR_DISK_FULL) /* that code would tell the caller of raftlog_write that nothing is written */
        return ERR_DISK_FAILED;
    return err == OK ? file_sync_dir(CONTAINER_OF(files, struct raftlog_dir, files)->path, why) : err;
}

static enum err dir_read(struct raftlog_file *file, void *ret_data, size_t len, uint64_t offset, struct why *why)
{
    size_t got = 0;
    enum err err = file_pread(file->fd, ret_data, len, offset, &got, why);
    if (err == OK && got < len)
        return why_set(why, ERR_CORRUPT, "a file of the log is truncated");
    return err;
}

static enum err dir_write(struct raftlog_file *file, struct bytes bytes, uint64_t offset, bool sync, struct why *why)
{
    enum err err = OK;
    if (bytes.len > 0)
        err = file_pwrite(file->fd, bytes, offset, why);
    if (err == OK && sync)
        err = file_sync_data(file->fd, why);
    return err;
}

static enum err dir_extend(struct raftlog_file *file, uint64_t bytes, struct why *why)
{
    return file_extend(file->fd, bytes, why);
}

/* Whether RESERVE_BYTES would stay free after `bytes` more are used. True if the free space is unknown. */
static bool dir_has_space(struct raftlog_files *files, uint64_t bytes)
{
    struct file_disk disk;
    enum err err = file_disk_of(CONTAINER_OF(files, struct raftlog_dir, files)->path, &disk, NULL);
    if (err != OK || disk.total_bytes == 0)
        return true;
    return disk.free_bytes >= bytes + RESERVE_BYTES;
}

/* This is in struct raftlog_files_ops so that tests can supply their own numbers. */
static uint64_t dir_new_secret(struct raftlog_files *files)
{
    (void)files;
    return random_u64();
}

static void dir_free(struct raftlog_files *files)
{
    struct raftlog_dir *dir = CONTAINER_OF(files, struct raftlog_dir, files);
    free(dir->path);
    free(dir);
}

static const struct raftlog_files_ops dir_ops = {
    .list = dir_list,
    .open = dir_open,
    .close = dir_close,
    .remove = dir_remove,
    .read = dir_read,
    .write = dir_write,
    .extend = dir_extend,
    .has_space = dir_has_space,
    .new_secret = dir_new_secret,
    .free = dir_free,
};

struct raftlog_files *raftlog_dir_new(const char *dir)
{
    struct raftlog_dir *ret = alloc_zero(sizeof(*ret));
    ret->files = (struct raftlog_files){.ops = &dir_ops,
                                        .first_file_bytes = FIRST_FILE_BYTES,
                                        .max_file_bytes = MAX_FILE_BYTES,
                                        .block_bytes = BLOCK_BYTES};
    ret->path = alloc_string(dir);
    return &ret->files;
}
