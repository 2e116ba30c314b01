/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/rng.h"
#include "sys/file.h"

/* Path of `name` in a temporary directory, the same one for all calls of a test. */
static char *dir;
static const char *in_dir(const char *name)
{
    static char paths[8][512];
    static unsigned next;
    if (dir == NULL)
        dir = unit_temp_dir();
    char *ret = paths[next++ % 8];
    snprintf(ret, sizeof(paths[0]), "%s/%s", dir, name);
    return ret;
}

static void done(void)
{
    free(dir);
    dir = NULL;
}

static void write_text(const char *path, const char *text)
{
    ck_assert_int_eq(file_write_atomic(path, bytes_of_string(text), 0600, NULL), OK);
}

static void check_text(const char *path, const char *text)
{
    struct buf buf = BUF_INIT;
    ck_assert_int_eq(file_read(path, 1 << 20, &buf, NULL), OK);
    ck_assert_str_eq(buf_string(&buf), text);
    buf_done(&buf);
}

static void check_count(size_t count)
{
    struct file_names names;
    ck_assert_int_eq(file_list(dir, &names, NULL), OK);
    ck_assert_uint_eq(names.count, count);
    file_names_done(&names);
}

START_TEST(write_and_read)
{
    struct rng rng = rng_of(2);
    const size_t sizes[] = {0, 1, 65535, 65536, 65537, 300000};
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
        uint8_t *data = alloc(sizes[i]);
        for (size_t j = 0; j < sizes[i]; j++)
            data[j] = (uint8_t)rng_next(&rng);
        const char *path = in_dir("data");
        ck_assert_int_eq(file_write_atomic(path, bytes_of(data, sizes[i]), 0640, NULL), OK);
        uint64_t size = 0;
        ck_assert_int_eq(file_size(path, &size, NULL), OK);
        ck_assert_uint_eq(size, sizes[i]);
        struct buf buf = BUF_INIT;
        buf_append_string(&buf, "before");
        ck_assert_int_eq(file_read(path, sizes[i], &buf, NULL), OK);
        ck_assert_uint_eq(buf.len, sizes[i] + 6);
        ck_assert(bytes_is_equal(bytes_of(buf.data + 6, sizes[i]), bytes_of(data, sizes[i])));
        if (sizes[i] > 0) {
            struct why why;
            ck_assert_int_eq(file_read(path, sizes[i] - 1, &buf, &why), ERR_TOO_LARGE);
            ck_assert_uint_eq(buf.len, sizes[i] + 6); /* unchanged */
            ck_assert_ptr_nonnull(strstr(why.text, "larger than"));
        }
        buf_done(&buf);
        free(data);
    }
    check_count(1);
    done();
}
END_TEST

START_TEST(errors_have_codes_and_texts)
{
    struct why why = {OK, ""};
    struct buf buf = BUF_INIT;
    uint64_t size = 77;
    struct file_names names = {NULL, 99};
    ck_assert_int_eq(file_read(in_dir("none"), 10, &buf, &why), ERR_NOT_FOUND);
    ck_assert_ptr_nonnull(strstr(why.text, "cannot open '"));
    ck_assert_ptr_nonnull(strstr(why.text, "No such file"));
    ck_assert_int_eq(file_size(in_dir("none"), &size, &why), ERR_NOT_FOUND);
    ck_assert_uint_eq(size, 77);
    ck_assert_int_eq(file_list(in_dir("none"), &names, &why), ERR_NOT_FOUND);
    ck_assert_uint_eq(names.count, 99);
    ck_assert_int_eq(file_read(dir, 10, &buf, &why), ERR_IO); /* a directory */
    ck_assert_int_eq(file_write_atomic(in_dir("none/x"), BYTES_NONE, 0600, &why), ERR_NOT_FOUND);
    ck_assert_int_eq(file_sync_dir(in_dir("none"), &why), ERR_NOT_FOUND);
    ck_assert_int_eq(file_rename(in_dir("none"), in_dir("x"), &why), ERR_NOT_FOUND);
    char *longest = alloc_zero(5001);
    memset(longest, 'a', 5000);
    ck_assert_int_eq(file_write_atomic(longest, BYTES_NONE, 0600, &why), ERR_IO);
    free(longest);
    buf_done(&buf);
    done();
}
END_TEST

/* The FIFO has no writer, so open(2) alone would wait forever. */
START_TEST(only_regular_files_are_read)
{
    struct why why;
    struct buf buf = BUF_INIT;
    ck_assert_int_eq(mkfifo(in_dir("fifo"), 0600), 0);
    ck_assert_int_eq(file_read(in_dir("fifo"), 10, &buf, &why), ERR_IO);
    ck_assert_ptr_nonnull(strstr(why.text, "fifo' is not a regular file"));
    ck_assert_int_eq(file_check_dir(dir, &why), ERR_IO);
    ck_assert_ptr_nonnull(strstr(why.text, "fifo' is not a regular file"));
    ck_assert_int_eq(unlink(in_dir("fifo")), 0);
    write_text(in_dir("file"), "text");
    ck_assert_int_eq(mkdir(in_dir("inner"), 0700), 0);
    ck_assert_int_eq(file_check_dir(dir, &why), OK);
    buf_done(&buf);
    done();
}
END_TEST

START_TEST(failed_replacement_keeps_the_old_file)
{
    write_text(in_dir("config"), "old");
    struct file_output output;
    ck_assert_int_eq(file_output_open(in_dir("config"), 0600, &output, NULL), OK);
    ck_assert_int_eq(file_output_write(&output, bytes_of_string("ne"), NULL), OK);
    check_text(in_dir("config"), "old");
    file_output_abort(&output);
    check_text(in_dir("config"), "old");
    check_count(1);
    write_text(in_dir("config"), "new");
    check_text(in_dir("config"), "new");
    /* /dev/full is always full. */
    if (access("/dev/full", W_OK) == 0) {
        int fd;
        struct why why;
        ck_assert_int_eq(file_open("/dev/full", O_WRONLY, 0, &fd, NULL), OK);
        ck_assert_int_eq(file_pwrite(fd, bytes_of_string("x"), 0, &why), ERR_DISK_FAILED);
        ck_assert_ptr_nonnull(strstr(why.text, "No space left"));
        close(fd);
        ck_assert_int_eq(file_write_atomic("/dev/full", bytes_of_string("x"), 0600, NULL), ERR_DISK_FULL);
    }
    done();
}
END_TEST

/* Without a free file descriptor, the directory cannot be opened for its sync. */
START_TEST(commit_without_descriptors_keeps_the_old_file)
{
    struct file_output output;
    struct rlimit limit;
    write_text(in_dir("config"), "old");
    ck_assert_int_eq(file_output_open(in_dir("config"), 0600, &output, NULL), OK);
    ck_assert_int_eq(file_output_write(&output, bytes_of_string("new"), NULL), OK);

    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &limit), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, limit.rlim_max}), 0);
    enum err err = file_output_commit(&output, NULL);
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &limit), 0);

    ck_assert_int_eq(err, ERR_IO);
    check_text(in_dir("config"), "old");
    check_count(1);
    done();
}
END_TEST

START_TEST(owner_mode_and_link_are_kept)
{
    struct stat status;
    umask(0);
    ck_assert_int_eq(file_write_atomic(in_dir("secret"), BYTES_NONE, 0600, NULL), OK);
    ck_assert_int_eq(stat(in_dir("secret"), &status), 0);
    ck_assert_uint_eq(status.st_mode & 0777, 0600);
    uid_t user = geteuid() == 0 ? 1234 : geteuid();
    gid_t group = geteuid() == 0 ? 4321 : getegid();
    ck_assert_int_eq(chown(in_dir("secret"), user, group), 0);
    ck_assert_int_eq(chmod(in_dir("secret"), 0640), 0);
    ck_assert_int_eq(symlink("secret", in_dir("link")), 0);
    umask(077);
    write_text(in_dir("link"), "new");
    check_text(in_dir("secret"), "new");
    ck_assert_int_eq(stat(in_dir("secret"), &status), 0);
    ck_assert(status.st_uid == user && status.st_gid == group && (status.st_mode & 0777) == 0640);
    check_count(2);
    done();
}
END_TEST

START_TEST(directories_are_created_listed_and_removed)
{
    ck_assert_int_eq(file_make_dirs(in_dir("a/b//c/"), 0700, NULL), OK);
    ck_assert_int_eq(file_make_dirs(in_dir("a/b/c"), 0700, NULL), OK);
    ck_assert_int_eq(file_make_dirs("/", 0700, NULL), OK);
    ck_assert_int_eq(file_make_dirs(".", 0700, NULL), OK);
    write_text(in_dir("a/zeta"), "z");
    write_text(in_dir("a/alpha"), "a");
    write_text(in_dir("a/b/c/deep"), "d");
    write_text(in_dir("kept"), "kept");
    ck_assert_int_eq(file_make_dirs(in_dir("kept"), 0700, NULL), ERR_IO); /* it is a file */
    ck_assert_int_ne(file_make_dirs(in_dir("kept/x"), 0700, NULL), OK);
    ck_assert_int_eq(symlink("../kept", in_dir("a/link")), 0);
    ck_assert_int_eq(symlink("..", in_dir("a/up")), 0);
    ck_assert_int_eq(symlink("nowhere", in_dir("a/dangling")), 0);
    ck_assert(file_is_there(in_dir("a/dangling")));
    struct file_names names;
    ck_assert_int_eq(file_list(in_dir("a"), &names, NULL), OK);
    const char *const expected[] = {"alpha", "b", "dangling", "link", "up", "zeta"};
    ck_assert_uint_eq(names.count, ARRAY_LEN(expected));
    for (size_t i = 0; i < ARRAY_LEN(expected); i++)
        ck_assert_str_eq(names.items[i], expected[i]);
    file_names_done(&names);
    ck_assert_int_eq(file_remove_tree(in_dir("a"), NULL), OK);
    ck_assert(!file_is_there(in_dir("a")));
    check_text(in_dir("kept"), "kept"); /* symbolic links were not followed */
    ck_assert_int_eq(file_remove_tree(in_dir("a"), NULL), OK);
    ck_assert_int_eq(file_remove_tree(in_dir("kept"), NULL), OK);
    ck_assert(!file_is_there(in_dir("kept")));
    ck_assert_int_eq(file_list(dir, &names, NULL), OK);
    ck_assert_uint_eq(names.count, 0);
    file_names_done(&names);
    done();
}
END_TEST

START_TEST(read_and_write_at_offsets)
{
    int fd;
    ck_assert_int_eq(file_open(in_dir("f"), O_RDWR | O_CREAT, 0600, &fd, NULL), OK);
    ck_assert_int_eq(file_pwrite(fd, bytes_of_string("world"), 6, NULL), OK);
    ck_assert_int_eq(file_pwrite(fd, bytes_of_string("hello "), 0, NULL), OK);
    ck_assert_int_eq(file_pwrite(fd, BYTES_NONE, 999, NULL), OK);
    ck_assert_int_eq(file_sync_data(fd, NULL), OK);
    ck_assert_int_eq(file_sync_dir(dir, NULL), OK);
    char text[32] = "";
    size_t len = 0;
    ck_assert_int_eq(file_pread(fd, text, 11, 0, &len, NULL), OK);
    ck_assert_uint_eq(len, 11);
    ck_assert_str_eq(text, "hello world");
    ck_assert_int_eq(file_pread(fd, text, sizeof(text), 9, &len, NULL), OK);
    ck_assert_uint_eq(len, 2); /* end of the file */
    ck_assert_int_eq(file_pread(fd, text, sizeof(text), 900, &len, NULL), OK);
    ck_assert_uint_eq(len, 0);
    close(fd);
    struct why why;
    len = 5;
    ck_assert_int_eq(file_pread(fd, text, 1, 0, &len, &why), ERR_IO);
    ck_assert_uint_eq(len, 5);
    ck_assert_int_eq(file_pwrite(fd, bytes_of_string("x"), 0, &why), ERR_DISK_FAILED);
    ck_assert_int_eq(file_sync_data(fd, &why), ERR_DISK_FAILED);
    done();
}
END_TEST

START_TEST(disk_space_is_reported_and_reserved)
{
    struct file_disk disk = {0};
    struct stat status;
    ck_assert_int_eq(file_reserve(in_dir("ballast"), 1 << 20, NULL), OK);
    ck_assert_int_eq(stat(in_dir("ballast"), &status), 0);
    ck_assert_int_eq(status.st_size, 1 << 20);
    ck_assert_int_ge(status.st_blocks * 512, 1 << 20); /* not a hole */
    ck_assert_int_eq(file_disk_of(dir, &disk, NULL), OK);
    ck_assert_uint_gt(disk.total_bytes, 0);
    ck_assert_uint_le(disk.free_bytes, disk.total_bytes);
    struct why why;
    ck_assert_int_ne(file_reserve(in_dir("huge"), (uint64_t)1 << 62, &why), OK);
    ck_assert(!file_is_there(in_dir("huge")));
    ck_assert_int_eq(file_disk_of(in_dir("none"), &disk, NULL), ERR_NOT_FOUND);
    done();
}
END_TEST

/* The linker sends calls of statvfs here. */
__typeof__(statvfs) __real_statvfs, __wrap_statvfs;
static const struct statvfs *fake_status; /* NULL: none */

int __wrap_statvfs(const char *path, struct statvfs *ret)
{
    if (fake_status == NULL)
        return __real_statvfs(path, ret);
    *ret = *fake_status;
    return 0;
}

/* Returns the free bytes of a disk with 500 unused ones. */
static uint64_t free_bytes_with(fsfilcnt_t inodes, fsfilcnt_t free_inodes)
{
    struct file_disk disk;
    const struct statvfs status = {
        .f_frsize = 1, .f_blocks = 1000, .f_bavail = 500, .f_files = inodes, .f_favail = free_inodes};
    fake_status = &status;
    ck_assert_int_eq(file_disk_of("/", &disk, NULL), OK);
    fake_status = NULL;
    return disk.free_bytes;
}

START_TEST(a_disk_without_free_inodes_is_full)
{
    ck_assert_uint_eq(free_bytes_with(100, FILE_FREE_INODES), 500);
    ck_assert_uint_eq(free_bytes_with(100, FILE_FREE_INODES - 1), 0);
    ck_assert_uint_eq(free_bytes_with(0, 0), 500); /* a file system without a limit of inodes */
}
END_TEST

Suite *suite_file(void)
{
    return UNIT_SUITE("file", 60, write_and_read, errors_have_codes_and_texts, only_regular_files_are_read,
                      failed_replacement_keeps_the_old_file, commit_without_descriptors_keeps_the_old_file,
                      owner_mode_and_link_are_kept, directories_are_created_listed_and_removed,
                      read_and_write_at_offsets, disk_space_is_reported_and_reserved,
                      a_disk_without_free_inodes_is_full);
}
