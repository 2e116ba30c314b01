/* SPDX-License-Identifier: Apache-2.0 */
/* Archives of directories. */
#include "suites.h"
#include "sys/file.h"
#include "sys/tar.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { LARGE_BYTES = 2 * TAR_PART_BYTES + 1 };

static void write_large(uint8_t fill)
{
    static uint8_t content[LARGE_BYTES];
    memset(content, fill, sizeof(content));
    ck_assert_int_eq(file_write_atomic("d/a", bytes_of(content, sizeof(content)), 0600, NULL), OK);
}

/* Makes d/a, which is large, the empty directory d/b and the empty file d/c, in a new working directory. */
static void make_files(void)
{
    char *dir = unit_temp_dir();
    ck_assert_int_eq(chdir(dir), 0);
    free(dir);
    ck_assert_int_eq(file_make_dirs("d/b", 0700, NULL), OK);
    ck_assert_int_eq(file_write_atomic("d/c", BYTES_NONE, 0600, NULL), OK);
    write_large('x');
}

static enum err read_rest(struct tar_stream *stream, struct buf *out)
{
    enum err err = OK;
    while (err == OK && !stream->is_done) {
        size_t before = out->len;
        err = tar_stream_read(stream, out, NULL);
        ck_assert_uint_le(out->len - before, TAR_PART_BYTES + 1024);
    }
    return err;
}

START_TEST(test_directory)
{
    struct arena arena;
    struct tar_stream stream;
    struct buf out = BUF_INIT;
    arena_init(&arena);
    make_files();
    ck_assert_int_eq(tar_stream_open("d", "top", &arena, &stream, NULL), OK);
    ck_assert_int_eq(read_rest(&stream, &out), OK);
    const char *text = (const char *)out.data, *after = text + 1024 + LARGE_BYTES + 511;
    ck_assert_uint_eq(out.len, stream.bytes);
    ck_assert_uint_eq(out.len, 4 * 512 + LARGE_BYTES + 511 + 1024);
    ck_assert_str_eq(text, "top");
    ck_assert_int_eq(memcmp(text + 257, "ustar\00000", 8), 0);
    unsigned sum = 0;
    for (size_t i = 0; i < 512; i++)
        sum += i >= 148 && i < 156 ? ' ' : out.data[i];
    ck_assert_uint_eq(strtoul(text + 148, NULL, 8), sum);
    ck_assert_str_eq(text + 512, "top/a");
    ck_assert_uint_eq(strspn(text + 1024, "x"), LARGE_BYTES);
    ck_assert_str_eq(after, "top/b");
    ck_assert_int_eq(after[156], '5');
    ck_assert_str_eq(after + 512, "top/c");

    char name[TAR_NAME_MAX_BYTES] = "";
    memset(name, 'n', sizeof(name) - 1);
    ck_assert_int_eq(tar_stream_open("d", name, &arena, &stream, NULL), ERR_IO);
    ck_assert_int_eq(tar_stream_open("none", "top", &arena, &stream, NULL), ERR_NOT_FOUND);
    ck_assert_int_eq(mkfifo("d/fifo", 0600), 0);
    ck_assert_int_eq(tar_stream_open("d", "top", &arena, &stream, NULL), ERR_IO);
    buf_done(&out);
    arena_done(&arena);
}
END_TEST

/* In the middle of the file, it is replaced by another of the same size, or removed. */
START_TEST(test_changed_file)
{
    struct arena arena;
    struct tar_stream stream;
    struct buf out = BUF_INIT;
    arena_init(&arena);
    make_files();
    for (int removes = 0; removes <= 1; removes++) {
        ck_assert_int_eq(tar_stream_open("d", "top", &arena, &stream, NULL), OK);
        for (int i = 0; i < 2; i++)
            ck_assert_int_eq(tar_stream_read(&stream, &out, NULL), OK);
        if (removes)
            ck_assert_int_eq(unlink("d/a"), 0);
        else
            write_large('y');
        ck_assert_int_eq(read_rest(&stream, &out), removes ? ERR_NOT_FOUND : ERR_CONFLICT);
    }
    buf_done(&out);
    arena_done(&arena);
}
END_TEST

Suite *suite_tar(void)
{
    return UNIT_SUITE("tar", 20, test_directory, test_changed_file);
}
