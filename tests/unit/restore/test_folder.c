/* SPDX-License-Identifier: Apache-2.0 */
/* Restores from a folder with what a schedule and an operator leave in it. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "past.h"
#include "sys/file.h"

enum { LARGE_BYTES = 500000 }; /* of a payload; more than a reader takes in at once */

static struct past *past;
static char *folder;
static struct source full; /* the last full backup */
static struct restore_sources sources;
static struct buf left_out; /* the warnings of restore_add_sources */
static struct memrestore result;
static struct rng rng;

static void on_warning(const char *text, void *arg)
{
    buf_printf(arg, "%s\n", text);
}

static void begin(void)
{
    past = past_new(NULL, (struct cluster_identity){{1}, .began_ms = 1000});
    folder = unit_temp_dir();
    full = (struct source){0};
    result = (struct memrestore){0};
    sources = (struct restore_sources){.on_warning = on_warning, .arg = &left_out};
    rng = rng_of(1);
}

static void end(void)
{
    memrestore_done(&result);
    source_done(&full);
    buf_done(&left_out);
    past_free(past);
    free(folder);
}

static const char *path_of(const char *name)
{
    char *ret = arena_alloc(&past->arena, PATH_MAX);
    snprintf(ret, PATH_MAX, "%s/%s", folder, name);
    return ret;
}

static void put_file(const char *name, struct bytes bytes)
{
    FILE *file = fopen(path_of(name), "we");
    ck_assert(file != NULL && (bytes.len == 0 || fwrite(bytes.data, bytes.len, 1, file) == 1) && fclose(file) == 0);
}

static uint64_t size_of(const char *name)
{
    uint64_t ret = 0;
    ck_assert_ok(file_size(path_of(name), &ret, why));
    return ret;
}

/* Sends a payload that cannot be compressed to each slot. */
static void send_everywhere(size_t len)
{
    uint8_t *payload = arena_alloc(&past->arena, len);
    for (size_t i = 0; i < len; i++)
        payload[i] = (uint8_t)rng_next(&rng);

    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        const struct message_body body = {.payload = bytes_of(payload, len)};
        const struct command_part part = {past_channel(past, "room", slot), .messages = &body, .messages_count = 1};
        ck_assert_int_eq(past_apply(past, slot, (struct command){COMMAND_APPEND, .append = {&part, 1}}).appends[0].err,
                         OK);
    }
}

/* Writes a full or a differential backup, as the name says. */
static void back_up(const char *name)
{
    bool is_full = strstr(name, ".full") != NULL;
    struct source backup = past_backup(past, is_full ? NULL : &full);
    put_file(name, buf_bytes(&backup.bytes));

    source_done(is_full ? &full : &backup);
    if (is_full)
        full = backup;
}

static enum err restore(void)
{
    const struct restore_target target = {1, past->time_ms, MARGIN};
    enum err err = restore_add_sources(&sources, folder, &result.why);
    if (err == OK)
        err = memrestore_run(sources.items, sources.count, &target, &result);
    restore_sources_done(&sources);
    return err;
}

static void expect_complete(uint64_t messages_in_each_slot)
{
    ck_assert_msg(restore() == OK, "%s", result.why.text);
    ck_assert(!restore_has_losses(&result.report));
    ck_assert_uint_eq(result.report.messages, messages_in_each_slot * SLOTS);
}

static bool has_text(struct buf *text, const char *part)
{
    return strstr(buf_string(text), part) != NULL;
}

START_TEST(a_folder_may_have_a_month_of_backups_and_other_files)
{
    enum { BACKUPS = 90 };
    char name[16];
    begin();
    for (int i = 0; i < BACKUPS; i++) {
        send_everywhere(10);
        snprintf(name, sizeof(name), "%02d.%s", i, i % 3 == 0 ? "full" : "diff");
        back_up(name);
    }
    put_file("87.manifest", bytes_of_string("{}"));
    put_file(".90.full.part", bytes_of_string("LSNP"));
    put_file("newest.diff.7.tmp", bytes_of_string("LSNP"));

    /* All backups stay open, and the shell may allow fewer files than that. */
    struct rlimit limit;
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &limit), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){BACKUPS / 2, limit.rlim_max}), 0);

    ck_assert_ok(restore_add_sources(&sources, folder, why));
    ck_assert_uint_eq(sources.count, BACKUPS);
    restore_sources_done(&sources);
    ck_assert(has_text(&left_out, "7.tmp' is left out") && !has_text(&left_out, "manifest") &&
              !has_text(&left_out, ".part"));
    expect_complete(BACKUPS);
    end();
}
END_TEST

START_TEST(unusable_old_files_of_a_folder_get_warnings)
{
    begin();
    put_file("0.full", BYTES_NONE);
    put_file("1.diff", bytes_of_string("something else"));
    ck_assert_int_eq(mkfifo(path_of("2.diff"), 0600), 0);
    send_everywhere(LARGE_BYTES);
    back_up("3.full");
    ck_assert_int_eq(truncate(path_of("3.full"), LARGE_BYTES * 3 / 2), 0);
    send_everywhere(10);
    back_up("4.full");
    back_up("newest.diff");

    expect_complete(2);
    ck_assert(has_text(&left_out, "0.full' is left out: the file is empty"));
    ck_assert(has_text(&left_out, "1.diff' is left out") && has_text(&left_out, "2.diff' is left out"));
    ck_assert(has_text(&result.warnings, "3.full': slot 1 is damaged"));
    end();
}
END_TEST

START_TEST(an_unusable_newest_file_of_a_folder_is_an_error)
{
    static const char *const names[] = {"3.full", "newest.diff"};
    begin();
    ck_assert_int_eq(restore(), ERR_NOT_FOUND);
    back_up("1.full");
    back_up("2.diff");
    back_up("4.diff");

    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        put_file(names[i], BYTES_NONE);
        ck_assert_int_eq(restore(), ERR_CORRUPT);
        ck_assert_ptr_nonnull(strstr(result.why.text, names[i]));
        ck_assert_int_eq(unlink(path_of(names[i])), 0);
    }
    end();
}
END_TEST

START_TEST(a_cut_newest_file_of_a_folder_is_a_loss)
{
    begin();
    back_up("1.full");
    send_everywhere(1000);
    back_up("2.diff");
    send_everywhere(1000);
    back_up("newest.diff");
    ck_assert_int_eq(truncate(path_of("newest.diff"), (off_t)size_of("newest.diff") / 2), 0);

    ck_assert(restore() == OK && restore_has_losses(&result.report));
    end();
}
END_TEST

/* The newest file has the catalog of its last slot, but not the large message. */
START_TEST(an_older_file_of_a_folder_supplies_what_a_damaged_one_lacks)
{
    begin();
    back_up("1.full");
    send_everywhere(LARGE_BYTES);
    send_everywhere(LARGE_BYTES);
    back_up("2.diff");
    back_up("3.diff");
    ck_assert_int_eq(truncate(path_of("3.diff"), (off_t)size_of("3.diff") - LARGE_BYTES / 2), 0);

    expect_complete(2);
    ck_assert(has_text(&result.warnings, "3.diff': slot 2 is damaged"));
    end();
}
END_TEST

START_TEST(a_folder_with_two_clusters_is_refused)
{
    begin();
    back_up("1.full");
    back_up("2.diff");
    past->cluster.id[0] = 2;
    back_up("3.full");
    back_up("4.diff");

    ck_assert_int_eq(restore(), ERR_WRONG_IDENTITY);
    struct buf files = BUF_INIT;
    buf_printf(&files, ":\n  %s\n  %s\nthese sources", path_of("4.diff"), path_of("3.full"));
    ck_assert(has_text(&result.warnings, buf_string(&files)));
    buf_clear(&files);
    buf_printf(&files, ":\n  %s\n  %s\n", path_of("2.diff"), path_of("1.full"));
    ck_assert(has_text(&result.warnings, buf_string(&files)));
    buf_done(&files);
    end();
}
END_TEST

/* Leaves the folder as 'backup fetch --before' does, after an erasure of the message in slot 0. */
static void fetch_before_an_erasure(void)
{
    begin();
    send_everywhere(10);
    back_up("1.full");
    const struct command_delete all = {past_channel(past, "room", 0), &(struct range){1, 1}, .ranges_count = 1};
    ck_assert(past_apply(past, 0, (struct command){COMMAND_DELETE, COMMAND_ERASE, .delete_ = all}).deleted.logged);
    back_up("2.diff.later");
}

START_TEST(later_backups_count_however_the_files_are_named)
{
    static const char *const names[][2] = {{""}, {"1.full"}, {"1.full", "2.diff.later"}, {"2.diff.later", "1.full"}};
    fetch_before_an_erasure();
    for (size_t i = 0; i < 2 * ARRAY_LEN(names); i++) {
        sources.with_erased = i % 2 == 1;
        for (size_t k = 0; k < 2 && names[i / 2][k] != NULL; k++)
            ck_assert_ok(restore_add_sources(&sources, path_of(names[i / 2][k]), why));
        ck_assert_uint_eq(sources.count, sources.with_erased ? 1 : 2);

        const struct restore_target target = {1, past->time_ms, MARGIN};
        memrestore_done(&result);
        ck_assert_int_eq(memrestore_run(sources.items, sources.count, &target, &result), OK);
        ck_assert_uint_eq(result.report.messages, sources.with_erased ? SLOTS : SLOTS - 1);
        restore_sources_done(&sources);
    }
    ck_assert_uint_eq(left_out.len, 0);
    end();
}
END_TEST

START_TEST(a_folder_that_may_lack_later_erasures_is_refused)
{
    static const char *const names[] = {"3.diff.later", "fetch-unfinished"};
    fetch_before_an_erasure();
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        put_file(names[i], BYTES_NONE);
        ck_assert_int_ne(restore(), OK);
        ck_assert_ptr_nonnull(strstr(result.why.text, "fetch again"));
        ck_assert_int_eq(unlink(path_of(names[i])), 0);
    }
    end();
}
END_TEST

Suite *suite_folder(void)
{
    return UNIT_SUITE(
        "folder", 60, a_folder_may_have_a_month_of_backups_and_other_files, unusable_old_files_of_a_folder_get_warnings,
        an_unusable_newest_file_of_a_folder_is_an_error, a_cut_newest_file_of_a_folder_is_a_loss,
        an_older_file_of_a_folder_supplies_what_a_damaged_one_lacks, a_folder_with_two_clusters_is_refused,
        later_backups_count_however_the_files_are_named, a_folder_that_may_lack_later_erasures_is_refused);
}
