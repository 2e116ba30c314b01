/* SPDX-License-Identifier: Apache-2.0 */
/* The search of erase-drill. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ctl/deletes/search.h"
#include "suites.h"
#include "sys/file.h"
#include "sys/random.h"

enum { PAYLOADS = 3, PAYLOAD_BYTES = 64, PART_BYTES = 1 << 20 };

static uint8_t payloads[PAYLOADS][PAYLOAD_BYTES];

/* No byte is zero. Otherwise the zeros around a piece of a payload could make it longer. */
static void fill_payloads(void)
{
    random_fill(payloads, sizeof(payloads));
    for (size_t i = 0; i < PAYLOADS; i++)
        for (size_t at = 0; at < PAYLOAD_BYTES; at++)
            payloads[i][at] |= 1;
}

/* Writes zeros to a file, with the bytes of a payload at this offset. */
static void write_file(const char *folder, const char *name, size_t offset, struct bytes bytes)
{
    char path[4096];
    struct buf content = BUF_INIT;
    snprintf(path, sizeof(path), "%s/%s", folder, name);
    memset(buf_extend(&content, offset + 2000), 0, offset + 2000);
    memcpy(content.data + offset, bytes.data, bytes.len);
    ck_assert_int_eq(file_write_atomic(path, buf_bytes(&content), 0600, NULL), OK);
    buf_done(&content);
}

/* Returns the number of payloads found. */
static size_t search(const char *folder, char ret_place[4096])
{
    struct ctl_search *search = ctl_search_new(payloads[0], PAYLOADS, PAYLOAD_BYTES);
    struct ctl_found found;
    ck_assert_int_eq(ctl_search_run(search, folder, &found, NULL), OK);
    snprintf(ret_place, 4096, "%s", buf_string(&found.first_match));
    buf_done(&found.first_match);
    ctl_search_free(search);
    return found.match_count;
}

START_TEST(eight_bytes_are_found_anywhere)
{
    static const size_t offsets[] = {
        0, 1, PART_BYTES - 9, PART_BYTES - 8, PART_BYTES - 7, PART_BYTES - 1, PART_BYTES, 2 * PART_BYTES - 11};
    char *folder = unit_temp_dir(), place[4096], expected[4096];
    fill_payloads();
    write_file(folder, "zeros", 0, BYTES_NONE);
    ck_assert_uint_eq(search(folder, place), 0);
    for (size_t i = 0; i < ARRAY_LEN(offsets); i++) {
        write_file(folder, "file", offsets[i], bytes_of(payloads[i % PAYLOADS] + 8 * i, 8));
        ck_assert_uint_eq(search(folder, place), 1);
        snprintf(expected, sizeof(expected), "%s/file at byte %zu", folder, offsets[i]);
        ck_assert_str_eq(place, expected);
    }
    write_file(folder, "file", 77, bytes_of(payloads[1] + 1, 7)); /* too few */
    ck_assert_uint_eq(search(folder, place), 0);
    free(folder);
}
END_TEST

START_TEST(all_folders_are_searched)
{
    char *folder = unit_temp_dir(), *other = unit_temp_dir(), path[4096], place[4096];
    fill_payloads();
    snprintf(path, sizeof(path), "%s/a/b", folder);
    ck_assert_int_eq(file_make_dirs(path, 0700, NULL), OK);
    write_file(folder, "a/b/file", 5, bytes_of(payloads[0], PAYLOAD_BYTES));
    write_file(other, "file", 5, bytes_of(payloads[2], PAYLOAD_BYTES));
    snprintf(path, sizeof(path), "%s/link", folder);
    ck_assert_int_eq(symlink(other, path), 0);
    ck_assert_uint_eq(search(folder, place), 2);
    struct ctl_search *search = ctl_search_new(payloads[0], PAYLOADS, PAYLOAD_BYTES);
    struct ctl_found found;
    snprintf(path, sizeof(path), "%s/missing", folder);
    ck_assert_int_eq(ctl_search_run(search, path, &found, NULL), ERR_IO);
    ctl_search_free(search);
    free(folder);
    free(other);
}
END_TEST

Suite *suite_search(void)
{
    return UNIT_SUITE("search", 30, eight_bytes_are_found_anywhere, all_folders_are_searched);
}
