/* SPDX-License-Identifier: Apache-2.0 */
/* Wrappers of the system calls for files and directories. They translate errno to enum err and a text in `why`.
 *
 * The new content of a struct file_output goes into a temporary file in the same directory, which is synced (fsync) and
 * then renamed. */
#include "sys/file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/alloc.h"

static enum err err_of_errno(int error_number)
{
    switch (error_number) {
    case ENOENT:
    case ENOTDIR:
        return ERR_NOT_FOUND;
    case ENOSPC:
    case EDQUOT:
        return ERR_DISK_FULL;
    case EIO:
        return ERR_DISK_FAILED;
    default:
        return ERR_IO;
    }
}

/* Sets `why` to a text such as "cannot open 'x': Is a directory", and returns the error code for the errno. */
static enum err fail(struct why *why, int error_number, const char *doing, const char *path)
{
    /* A service or a container runs as another user than the person who has made its files. */
    if (error_number == EACCES)
        return why_set(why, err_of_errno(error_number), "cannot %s '%s' as user %u: %s", doing, path,
                       (unsigned)geteuid(), strerror(error_number));
    return why_set(why, err_of_errno(error_number), "cannot %s '%s': %s", doing, path, strerror(error_number));
}

static enum err refuse_special_file(struct why *why, const char *path)
{
    return why_set(why, ERR_IO, "'%s' is not a regular file", path);
}

enum err file_open(const char *path, int flags, mode_t mode, int *ret_fd, struct why *why)
{
    int fd;
    struct stat status;
    do /* without O_NONBLOCK, opening a FIFO would wait for its other end */
        fd = open(path, flags | O_CLOEXEC | O_NONBLOCK, mode);
    while (fd < 0 && errno == EINTR);
    if (fd < 0)
        return fail(why, errno, "open", path);

    /* A read from a FIFO or a device could block or never end, so only regular files are opened for reading. */
    bool opens_file_for_reading = (flags & O_ACCMODE) != O_WRONLY && (flags & O_DIRECTORY) == 0;
    if (opens_file_for_reading && (fstat(fd, &status) != 0 || !S_ISREG(status.st_mode))) {
        close(fd);
        return refuse_special_file(why, path);
    }

    *ret_fd = fd;
    return OK;
}

enum err file_check_writable(const char *path, struct why *why)
{
    return access(path, W_OK) == 0 ? OK : fail(why, errno, "write to", path);
}

enum err file_check_dir(const char *path, struct why *why)
{
    struct file_names names = {NULL, 0};
    enum err err = file_list(path, &names, why);

    for (size_t i = 0; err == OK && i < names.count; i++) {
        struct stat status;
        struct buf entry_path = BUF_INIT;
        buf_printf(&entry_path, "%s/%s", path, names.items[i]);
        if (stat(buf_string(&entry_path), &status) == 0 && !S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode))
            err = refuse_special_file(why, buf_string(&entry_path));
        buf_done(&entry_path);
    }

    file_names_done(&names);
    return err;
}

/* Appends the rest of the file to buf. Does not use the size that stat(2) reports, which is 0 for files in /proc. */
static enum err read_to_end(int fd, const char *path, size_t max_bytes, struct buf *buf, struct why *why)
{
    enum { PART_BYTES = 65536 };
    size_t total = 0;
    for (;;) {
        /* Ask for one byte more than max_bytes, to find out whether the file is too large. */
        size_t allowed = max_bytes - total;
        size_t part = allowed < PART_BYTES ? allowed + 1 : PART_BYTES;
        buf_reserve(buf, part);
        ssize_t got = read(fd, buf->data + buf->len, part);
        if (got < 0 && errno == EINTR)
            continue;
        if (got < 0)
            return fail(why, errno, "read", path);
        if (got == 0)
            return OK;

        buf->len += (size_t)got;
        total += (size_t)got;
        if (total > max_bytes)
            return why_set(why, ERR_TOO_LARGE, "'%s' is larger than %zu bytes", path, max_bytes);
    }
}

enum err file_read(const char *path, size_t max_bytes, struct buf *buf, struct why *why)
{
    int fd;
    enum err err = file_open(path, O_RDONLY, /* mode */ 0, &fd, why);
    if (err != OK)
        return err;

    size_t old_len = buf->len;
    err = read_to_end(fd, path, max_bytes, buf, why);
    if (err != OK)
        buf->len = old_len;

    close(fd);
    return err;
}

/* Writes all bytes at offset. Returns 0 or an errno. */
static int write_all(int fd, struct bytes bytes, uint64_t offset)
{
    while (bytes.len > 0) {
        ssize_t written = pwrite(fd, bytes.data, bytes.len, (off_t)offset);
        if (written < 0 && errno == EINTR)
            continue;
        if (written <= 0)
            return written < 0 ? errno : EIO;
        bytes = bytes_of(bytes.data + written, bytes.len - (size_t)written);
        offset += (uint64_t)written;
    }
    return 0;
}

/* Returns the directory part of path. The caller frees it. */
static char *parent_of(const char *path)
{
    size_t len = strlen(path);

    /* Remove the trailing slashes, then the last name, and then the slashes before it. The root keeps its slash. */
    while (len > 1 && path[len - 1] == '/')
        len--;
    while (len > 0 && path[len - 1] != '/')
        len--;
    while (len > 1 && path[len - 1] == '/')
        len--;
    return len == 0 ? alloc_string(".") : alloc_string_len(path, len);
}

/* Syncs the open directory fd. path is only for error texts. */
static enum err sync_open_dir(int fd, const char *path, struct why *why)
{
    return fsync(fd) == 0 ? OK : why_set(why, ERR_DISK_FAILED, "cannot sync '%s': %s", path, strerror(errno));
}

/* Syncs the directory that contains path, so that the creation of path survives a crash. */
static enum err sync_parent(const char *path, struct why *why)
{
    char *parent = parent_of(path);
    enum err err = file_sync_dir(parent, why);
    free(parent);
    return err;
}

/* ---- replacing a file ------------------------------------------------------------------------ */

#define ACL_ATTRIBUTE "system.posix_acl_access"

/* Gives the temporary file the ACL of the file that it will replace. Returns 0, or -1 with errno set. */
static int copy_acl(const struct file_output *output)
{
    char acl[4096];
    ssize_t len = getxattr(output->path, ACL_ATTRIBUTE, acl, sizeof(acl));
    if (len >= 0)
        return fsetxattr(output->fd, ACL_ATTRIBUTE, acl, (size_t)len, 0);
    if (errno != ENODATA)
        return -1;

    /* The old file has no ACL, but the new one may have inherited one from the directory. */
    return fremovexattr(output->fd, ACL_ATTRIBUTE);
}

/* Gives the temporary file the owner, group, ACL and mode of the file that it will replace. */
static enum err copy_permissions(const struct file_output *output, const struct stat *old, struct why *why)
{
    struct stat current;
    bool has_same_owner =
        fstat(output->fd, &current) == 0 && current.st_uid == old->st_uid && current.st_gid == old->st_gid;
    if (!has_same_owner && fchown(output->fd, old->st_uid, old->st_gid) != 0)
        return fail(why, errno, "keep the owner and group of", output->path);

    /* It is no error if neither file has an ACL (ENODATA), or if the file system has no ACLs (ENOTSUP). */
    if (copy_acl(output) != 0 && errno != ENODATA && errno != ENOTSUP)
        return fail(why, errno, "keep the mode of", output->path);

    if (fchmod(output->fd, old->st_mode & 07777) != 0)
        return fail(why, errno, "keep the mode of", output->path);
    return OK;
}

/* Creates the temporary file for the new content, and sets output->fd, which must be -1 on entry.
 *
 * If possible, the file is unnamed (O_TMPFILE), so that it disappears if the process is killed. When it is complete,
 * sync_and_rename gives it the name output->temporary, and needs /proc/self/fd to do so. */
static enum err open_temporary(struct file_output *output, mode_t mode, struct why *why)
{
    struct buf name = BUF_INIT;
    buf_printf(&name, "%s.%ld.tmp", output->path, (long)getpid());
    output->temporary = alloc_string(buf_string(&name));
    buf_done(&name);
    (void)unlink(output->temporary); /* an earlier process with the same pid may have left this file */

    char *parent = parent_of(output->path);
    if (access("/proc/self/fd", X_OK) == 0)
        output->fd = open(parent, O_WRONLY | O_TMPFILE | O_CLOEXEC, mode);
    free(parent);

    /* Without /proc, or if the file system has no O_TMPFILE, the file has its temporary name from the start. */
    if (output->fd < 0) {
        output->fd = open(output->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
        output->has_temporary_name = output->fd >= 0;
    }
    return output->fd >= 0 ? OK : fail(why, errno, "write", output->path);
}

enum err file_output_open(const char *path, mode_t mode, struct file_output *ret, struct why *why)
{
    struct stat old;
    char resolved[PATH_MAX];
    *ret = (struct file_output){.fd = -1};

    bool exists = stat(path, &old) == 0;
    if (!exists && errno != ENOENT)
        return fail(why, errno, "write", path);

    /* A device or a pipe cannot be replaced, so it is written directly. */
    if (exists && !S_ISREG(old.st_mode)) {
        ret->fd = open(path, O_WRONLY | O_CLOEXEC);
        return ret->fd >= 0 ? OK : fail(why, errno, "write", path);
    }

    /* If path is a symbolic link, replace its target and keep the link. */
    if (exists && realpath(path, resolved) == NULL)
        return fail(why, errno, "write", path);
    ret->path = alloc_string(exists ? resolved : path);

    /* The old file may be secret, so its replacement is private (0600) until the permissions are copied. */
    enum err err = open_temporary(ret, exists ? 0600 : mode, why);
    if (err == OK && exists)
        err = copy_permissions(ret, &old, why);
    if (err != OK)
        file_output_abort(ret);
    return err;
}

/* Called after each write. Makes the kernel write the file to the disk whenever it has grown by STEP_BYTES. Otherwise
 * the kernel would collect gigabytes and write them at once, which would delay every other fsync on that disk. */
static enum err start_writeback(struct file_output *output, struct why *why)
{
    enum { STEP_BYTES = 256 * 1024 };
    bool is_device_or_pipe = output->path == NULL;
    uint64_t new_bytes = output->written_bytes - output->writeback_bytes;
    if (is_device_or_pipe || new_bytes < STEP_BYTES)
        return OK;

    /* Round down to a multiple of STEP_BYTES, so that a half-filled page is not written twice. sync_file_range waits
     * for the writes that its previous call started, and starts the new ones. On a system without it (ENOSYS), the
     * final fsync writes everything. */
    output->writeback_bytes = output->written_bytes - output->written_bytes % STEP_BYTES;
    int result = sync_file_range(output->fd, 0, (off_t)output->writeback_bytes,
                                 SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE);
    if (result != 0 && errno != ENOSYS)
        return fail(why, errno, "write", output->path);
    return OK;
}

enum err file_output_write(struct file_output *output, struct bytes bytes, struct why *why)
{
    output->written_bytes += bytes.len;
    while (bytes.len > 0) {
        ssize_t written = write(output->fd, bytes.data, bytes.len);
        if (written < 0 && errno == EINTR)
            continue;
        if (written <= 0) {
            const char *name = output->path != NULL ? output->path : "the output";
            return fail(why, written < 0 ? errno : EIO, "write", name);
        }
        bytes = bytes_of(bytes.data + written, bytes.len - (size_t)written);
    }
    return start_writeback(output, why);
}

/* Syncs the finished temporary file, and renames it to output->path. */
static enum err sync_and_rename(struct file_output *output, struct why *why)
{
    char proc_path[32];
    (void)snprintf(proc_path, sizeof(proc_path), "/proc/self/fd/%d", output->fd);

    /* Sync before the rename, so that a crash cannot leave an incomplete file under the final name. */
    if (fsync(output->fd) != 0)
        return why_set(why, ERR_DISK_FAILED, "cannot sync '%s': %s", output->path, strerror(errno));

    /* linkat gives an unnamed file a name, but cannot replace an existing file. So link it under a temporary name
     * first, and then rename it. */
    if (!output->has_temporary_name && linkat(AT_FDCWD, proc_path, AT_FDCWD, output->temporary, AT_SYMLINK_FOLLOW) != 0)
        return fail(why, errno, "write", output->path);
    enum err err = file_rename(output->temporary, output->path, why);
    output->has_temporary_name = err != OK; /* after a failure, file_output_abort removes the temporary name */
    return err;
}

/* Renames the finished temporary file to output->path, and syncs the directory so that the rename survives a power cut.
 * The directory is opened first: if that fails, the old file is still unchanged. */
static enum err put_in_place(struct file_output *output, struct why *why)
{
    int parent_fd = -1;
    char *parent = parent_of(output->path);
    enum err err = file_open(parent, O_RDONLY | O_DIRECTORY, /* mode */ 0, &parent_fd, why);
    if (err == OK)
        err = sync_and_rename(output, why);
    if (err == OK)
        err = sync_open_dir(parent_fd, parent, why);

    if (parent_fd >= 0)
        close(parent_fd);
    free(parent);
    return err;
}

enum err file_output_commit(struct file_output *output, struct why *why)
{
    enum err err = output->path != NULL ? put_in_place(output, why) : OK;
    file_output_abort(output); /* after a success, this only closes and frees */
    return err;
}

void file_output_abort(struct file_output *output)
{
    if (output->has_temporary_name)
        unlink(output->temporary);
    if (output->fd >= 0)
        close(output->fd);
    free(output->path);
    free(output->temporary);
    *output = (struct file_output){.fd = -1};
}

enum err file_write_atomic(const char *path, struct bytes bytes, mode_t mode, struct why *why)
{
    struct file_output output;
    enum err err = file_output_open(path, mode, &output, why);
    if (err == OK)
        err = file_output_write(&output, bytes, why);
    if (err == OK)
        return file_output_commit(&output, why);
    file_output_abort(&output);
    return err;
}

/* ---- other functions ------------------------------------------------------------------------- */

bool file_is_there(const char *path)
{
    struct stat status;
    return lstat(path, &status) == 0;
}

bool file_is_open_to_others(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && (status.st_mode & S_IRWXO) != 0;
}

enum err file_size(const char *path, uint64_t *ret_bytes, struct why *why)
{
    struct stat status;
    if (stat(path, &status) != 0)
        return fail(why, errno, "get the size of", path);
    *ret_bytes = (uint64_t)status.st_size;
    return OK;
}

enum err file_make_dirs(const char *path, mode_t mode, struct why *why)
{
    struct stat status;
    if (stat(path, &status) == 0)
        return S_ISDIR(status.st_mode) ? OK : fail(why, EEXIST, "create the directory", path);
    if (errno != ENOENT)
        return fail(why, errno, "create the directory", path);

    char *parent = parent_of(path);
    enum err err = OK;
    /* Create the parents first. "/" and "." are their own parents, which ends the recursion. */
    if (strcmp(parent, path) != 0)
        err = file_make_dirs(parent, mode, why);

    /* EEXIST is no error: another process may have created the directory meanwhile. */
    if (err == OK && mkdir(path, mode) != 0 && errno != EEXIST)
        err = fail(why, errno, "create the directory", path);

    /* A new directory survives a power cut only once its parent is synced. */
    if (err == OK)
        err = file_sync_dir(parent, why);
    free(parent);
    return err;
}

enum err file_sync_dir(const char *path, struct why *why)
{
    int fd;
    enum err err = file_open(path, O_RDONLY | O_DIRECTORY, /* mode */ 0, &fd, why);
    if (err != OK)
        return err;
    err = sync_open_dir(fd, path, why);
    close(fd);
    return err;
}

enum err file_rename(const char *from, const char *to, struct why *why)
{
    return rename(from, to) == 0 ? OK : fail(why, errno, "rename to", to);
}

static enum err empty_dir_and_close(int fd, const char *path, struct why *why);

/* Removes the entry `name` of the directory dir_fd, with all its content. path is only for error texts. */
static enum err remove_entry(int dir_fd, const char *name, const char *path, struct why *why)
{
    if (unlinkat(dir_fd, name, 0) == 0 || errno == ENOENT)
        return OK;
    /* Continue only if the unlink has failed because the entry is a directory. Linux reports that as EISDIR, and POSIX
     * as EPERM. */
    if (errno != EISDIR && errno != EPERM)
        return fail(why, errno, "remove", path);

    /* Empty the directory first. O_NOFOLLOW keeps this from following a symbolic link that has replaced it
     * meanwhile. */
    int fd = openat(dir_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return fail(why, errno, "remove", path);
    enum err err = empty_dir_and_close(fd, path, why);
    if (err == OK && unlinkat(dir_fd, name, AT_REMOVEDIR) != 0)
        err = fail(why, errno, "remove", path);
    return err;
}

/* Removes all entries of the directory fd, and closes fd. path is only for error texts. */
static enum err empty_dir_and_close(int fd, const char *path, struct why *why)
{
    DIR *dir = fdopendir(fd);
    if (dir == NULL) {
        int error_number = errno;
        close(fd);
        return fail(why, error_number, "list", path);
    }

    enum err err = OK;
    while (err == OK) {
        /* readdir returns NULL both at the end and on failure. Only errno tells them apart. */
        errno = 0;
        const struct dirent *entry = readdir(dir);
        if (entry == NULL) {
            if (errno != 0)
                err = fail(why, errno, "list", path);
            break;
        }
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
            continue;

        struct buf entry_path = BUF_INIT;
        buf_printf(&entry_path, "%s/%s", path, entry->d_name);
        err = remove_entry(dirfd(dir), entry->d_name, buf_string(&entry_path), why);
        buf_done(&entry_path);
    }

    closedir(dir);
    return err;
}

enum err file_remove_tree(const char *path, struct why *why)
{
    return remove_entry(AT_FDCWD, path, path, why);
}

enum err file_pread(int fd, void *ret_data, size_t len, uint64_t offset, size_t *ret_len, struct why *why)
{
    uint8_t *data = ret_data;
    size_t read_len = 0;
    while (read_len < len) {
        ssize_t got = pread(fd, data + read_len, len - read_len, (off_t)(offset + read_len));
        if (got < 0 && errno == EINTR)
            continue;
        if (got < 0)
            return why_set(why, err_of_errno(errno), "cannot read at offset %" PRIu64 ": %s", offset + read_len,
                           strerror(errno));
        if (got == 0)
            break;
        read_len += (size_t)got;
    }

    *ret_len = read_len;
    return OK;
}

enum err file_pwrite(int fd, struct bytes bytes, uint64_t offset, struct why *why)
{
    int error_number = write_all(fd, bytes, offset);
    if (error_number == 0)
        return OK;
    return why_set(why, ERR_DISK_FAILED, "cannot write %zu bytes at offset %" PRIu64 ": %s", bytes.len, offset,
                   strerror(error_number));
}

enum err file_sync_data(int fd, struct why *why)
{
    if (fdatasync(fd) == 0)
        return OK;
    return why_set(why, ERR_DISK_FAILED, "cannot sync to the disk: %s", strerror(errno));
}

enum err file_extend(int fd, uint64_t bytes, struct why *why)
{
    /* Remember the size, to restore it after a failure. posix_fallocate returns its error instead of setting errno. */
    struct stat before;
    int error_number = fstat(fd, &before) != 0 ? errno : posix_fallocate(fd, 0, (off_t)bytes);
    if (error_number == 0)
        return OK;

    /* On a full disk, a part of the space may have been allocated. Give it back. */
    if (err_of_errno(error_number) == ERR_DISK_FULL && ftruncate(fd, before.st_size) != 0)
        error_number = errno;
    enum err err = error_number == ENOSPC || error_number == EDQUOT ? ERR_DISK_FULL : ERR_IO;
    return why_set(why, err, "cannot allocate %" PRIu64 " bytes: %s", bytes, strerror(error_number));
}

enum err file_allocate_ahead(const char *path, uint64_t bytes, uint64_t *ret_end, struct why *why)
{
    int fd;
    enum err err = file_open(path, O_WRONLY, /* mode */ 0, &fd, why);
    if (err != OK)
        return err;

    struct stat status;
    if (fstat(fd, &status) == 0 && fallocate(fd, FALLOC_FL_KEEP_SIZE, status.st_size, (off_t)bytes) == 0)
        *ret_end = (uint64_t)status.st_size + bytes;
    else
        err = fail(why, errno, "allocate space in", path);
    (void)close(fd);
    return err;
}

enum err file_reserve(const char *path, uint64_t bytes, struct why *why)
{
    int fd;
    enum err err = file_open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW, 0600, &fd, why);
    if (err != OK)
        return err;

    /* posix_fallocate refuses a length of 0. */
    int error_number = bytes == 0 ? 0 : posix_fallocate(fd, 0, (off_t)bytes);
    if (error_number != 0)
        err = fail(why, error_number, "reserve space in", path);
    else
        err = file_sync_data(fd, why);
    close(fd);

    if (err == OK)
        return sync_parent(path, why);
    unlink(path); /* give back the space that was allocated */
    return err;
}

enum err file_disk_of(const char *path, struct file_disk *ret_disk, struct why *why)
{
    struct statvfs status;
    if (statvfs(path, &status) != 0)
        return fail(why, errno, "get the disk space of", path);
    ret_disk->total_bytes = (uint64_t)status.f_blocks * status.f_frsize;
    ret_disk->lacks_inodes = status.f_files > 0 && status.f_favail < FILE_FREE_INODES; /* 0: there is no limit */
    ret_disk->free_bytes = ret_disk->lacks_inodes ? 0 : (uint64_t)status.f_bavail * status.f_frsize;
    return OK;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

enum err file_list(const char *path, struct file_names *ret_names, struct why *why)
{
    DIR *dir = opendir(path);
    if (dir == NULL)
        return fail(why, errno, "list", path);

    struct file_names names = {NULL, 0};
    uint32_t capacity = 0;
    enum err err = OK;
    for (;;) {
        /* readdir returns NULL both at the end and on failure. Only errno tells them apart. */
        errno = 0;
        const struct dirent *entry = readdir(dir);
        if (entry == NULL) {
            if (errno != 0)
                err = fail(why, errno, "list", path);
            break;
        }
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
            continue;
        names.items = alloc_grow(names.items, names.count, &capacity, sizeof(char *));
        names.items[names.count++] = alloc_string(entry->d_name);
    }
    closedir(dir);

    if (err != OK) {
        file_names_done(&names);
        return err;
    }

    if (names.count > 1)
        qsort(names.items, names.count, sizeof(char *), compare_names);
    *ret_names = names;
    return OK;
}

void file_names_done(struct file_names *names)
{
    for (size_t i = 0; i < names->count; i++)
        free(names->items[i]);
    free(names->items);
    *names = (struct file_names){NULL, 0};
}
