/* SPDX-License-Identifier: Apache-2.0 */
/* The log in a directory: a model of what it must contain, torn writes, damage, and old files. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/crc.h"
#include "base/rng.h"
#include "raftlog/internal.h"
#include "sys/file.h"
#include "unit.h"

Suite *suite_log(void);

enum { SLOTS = 3, MODEL_MAX = 4000, FIRST_BYTES = 4096 };

struct fixture {
    char *dir; /* owned */
    struct raftlog *log;
    struct raftlog_batch batch;
    struct why why;
    uint64_t owner;
};

/* The files are small, so that each test needs several. */
static enum err try_open(struct fixture *f)
{
    struct raftlog_files *files = raftlog_dir_new(f->dir);
    files->first_file_bytes = FIRST_BYTES;
    files->max_file_bytes = 16 * FIRST_BYTES;
    files->block_bytes = 128; /* zones of 2048 bytes */
    return raftlog_open(files, SLOTS, f->owner, true, false, &f->log, &f->why);
}

static void reopen(struct fixture *f)
{
    raftlog_close(f->log);
    enum err err = try_open(f);
    if (err == OK)
        err = raftlog_delete_stray_files(f->log, &f->why);
    ck_assert_msg(err == OK, "%s", f->why.text);
}

static void begin(struct fixture *f)
{
    *f = (struct fixture){.dir = unit_temp_dir()};
    reopen(f);
}

static void end(struct fixture *f)
{
    raftlog_close(f->log);
    raftlog_batch_done(&f->batch);
    free(f->dir);
}

static void put(struct fixture *f, uint32_t slot, uint64_t index, uint64_t term, size_t len)
{
    static uint8_t bytes[1 << 20];
    memset(bytes, (int)(index * 7 + term), len);
    raftlog_put_entry(&f->batch, slot, &(struct raftlog_entry){index, term, 2, bytes_of(bytes, len)});
}

static void write_all(struct fixture *f, bool sync)
{
    enum err err = raftlog_write(f->log, &f->batch, sync, &f->why);
    ck_assert_msg(err == OK, "%s", f->why.text);
}

/* Does what the node does in its next disk batches. */
static void finish_steps(struct fixture *f)
{
    while (raftlog_is_renewing(f->log))
        ck_assert_int_eq(raftlog_continue_renewal(f->log, &f->why), OK);
}

static void assert_bounds(struct fixture *f, uint32_t slot, uint64_t base, uint64_t last)
{
    struct raftlog_bounds bounds;
    raftlog_get_bounds(f->log, slot, &bounds);
    ck_assert_uint_eq(bounds.base, base);
    ck_assert_uint_eq(bounds.last, last);
}

static enum err get(struct fixture *f, uint32_t slot, uint64_t index, uint64_t *ret_term, size_t *ret_len)
{
    struct buf buf = BUF_INIT;
    struct raftlog_entry entry;
    enum err err = raftlog_read(f->log, slot, index, &buf, &entry);
    if (err == OK) {
        for (size_t i = 0; i < entry.payload.len; i++)
            if (entry.payload.data[i] != (uint8_t)(index * 7 + entry.term))
                ck_abort_msg("entry %llu has other bytes", (unsigned long long)index);
        *ret_term = entry.term;
        *ret_len = entry.payload.len;
    }
    buf_done(&buf);
    return err;
}

/* ---- a model ---------------------------------------------------------------------------------- */
struct model {
    uint64_t base, last, term;
    uint64_t terms[MODEL_MAX];
    size_t lens[MODEL_MAX];
};

static void append(struct fixture *f, struct rng *rng, uint32_t slot, struct model *model)
{
    uint64_t count = rng_between(rng, 1, 20);
    if (rng_below(rng, 5) == 0 && model->last > model->base) { /* of a newer leader */
        model->last = rng_between(rng, model->base, model->last);
        model->term++;
    }
    for (uint64_t i = 0; i < count && model->last + 1 < MODEL_MAX; i++) {
        uint64_t index = ++model->last;
        model->terms[index] = model->term;
        model->lens[index] = rng_below(rng, 50) == 0 ? rng_below(rng, 3000) : rng_below(rng, 900);
        put(f, slot, index, model->term, model->lens[index]);
    }
    raftlog_put_state(&f->batch, slot, &(struct raftlog_state){model->term, slot, model->last});
}

static void remove_some(struct fixture *f, struct rng *rng, uint32_t slot, struct model *model)
{
    if (rng_below(rng, 4) == 0) {
        uint64_t from = rng_between(rng, model->base + 1, model->last + 1);
        raftlog_put_cut(&f->batch, slot, from);
        model->last = from - 1;
    } else if (rng_below(rng, 20) == 0) {
        model->base = model->last = model->last + rng_below(rng, 30);
        raftlog_put_reset(&f->batch, slot, model->base, model->term);
    } else if (model->last > model->base) {
        model->base = rng_between(rng, model->base + 1, model->last);
        raftlog_put_base(&f->batch, slot, model->base, model->terms[model->base]);
    }
}

static void compare(struct fixture *f, const struct model *models)
{
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        const struct model *model = &models[slot];
        assert_bounds(f, slot, model->base, model->last);
        for (uint64_t i = model->base + 1; i <= model->last; i++) {
            uint64_t term = 0;
            size_t len = 0;
            if (get(f, slot, i, &term, &len) != OK || term != model->terms[i] || len != model->lens[i])
                ck_abort_msg("slot %u has another entry %llu", slot, (unsigned long long)i);
        }
        struct raftlog_state state;
        raftlog_get_state(f->log, slot, &state);
        ck_assert_uint_le(state.term, model->term);
    }
}

START_TEST(random_writes_are_there_after_each_start)
{
    struct fixture f;
    struct rng rng = rng_of((uint64_t)_i);
    static struct model models[SLOTS];
    memset(models, 0, sizeof(models));
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        models[slot].term = 1;
    begin(&f);
    for (unsigned step = 0; step < 600; step++) {
        uint32_t slot = (uint32_t)rng_below(&rng, SLOTS);
        if (rng_below(&rng, 3) == 0)
            remove_some(&f, &rng, slot, &models[slot]);
        else
            append(&f, &rng, slot, &models[slot]);
        if (rng_below(&rng, 3) != 0)
            write_all(&f, rng_below(&rng, 2) == 0);
        if (rng_below(&rng, 10) == 0)
            ck_assert_int_eq(raftlog_move(f.log, slot, &f.why), OK);
        if (rng_below(&rng, 100) == 0)
            ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);
        if (step % 150 == 149) {
            write_all(&f, true);
            compare(&f, models);
            reopen(&f);
            compare(&f, models);
            ck_assert(!f.log->damaged_to);
        }
    }
    end(&f);
}
END_TEST

/* ---- files ------------------------------------------------------------------------------------ */
static char *path_in(struct fixture *f, uint32_t number)
{
    char path[600];
    snprintf(path, sizeof(path), "%s/%06u.log", f->dir, number);
    return strdup(path);
}

static void overwrite(struct fixture *f, uint32_t number, uint64_t offset, const void *bytes, size_t len)
{
    char *path = path_in(f, number);
    int fd = open(path, O_RDWR);
    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(pwrite(fd, bytes, len, (off_t)offset), (ssize_t)len);
    close(fd);
    free(path);
}

/* Offset of a payload in the first file, which must have it. */
static uint64_t find(struct fixture *f, uint64_t index, uint64_t term, size_t len)
{
    struct buf file = BUF_INIT;
    char *path = path_in(f, 1);
    uint8_t wanted[64];
    ck_assert_uint_le(len, sizeof(wanted));
    memset(wanted, (int)(index * 7 + term), len);
    ck_assert_int_eq(file_read(path, 1 << 24, &file, NULL), OK);
    const uint8_t *found = memmem(file.data, file.len, wanted, len);
    ck_assert_ptr_nonnull(found);
    uint64_t ret = (uint64_t)(found - file.data);
    buf_done(&file);
    free(path);
    return ret;
}

static uint32_t count_files(struct fixture *f)
{
    struct file_names names = {0};
    ck_assert_int_eq(file_list(f->dir, &names, NULL), OK);
    uint32_t ret = (uint32_t)names.count;
    file_names_done(&names);
    return ret;
}

START_TEST(a_torn_write_is_not_there)
{
    struct fixture f;
    begin(&f);
    put(&f, 1, 1, 1, 32);
    write_all(&f, true);
    put(&f, 1, 2, 1, 32);
    put(&f, 1, 3, 1, 32);
    write_all(&f, true);
    overwrite(&f, 1, find(&f, 3, 1, 32), "torn", 4);
    reopen(&f);
    assert_bounds(&f, 1, 0, 1); /* a write is there as a whole or not at all */
    ck_assert(!f.log->damaged_to);
    /* A write of the same length takes its place. What follows it in the file is not part of the log. */
    put(&f, 1, 2, 2, 32);
    write_all(&f, true);
    reopen(&f);
    assert_bounds(&f, 1, 0, 2);
    end(&f);
}
END_TEST

/* The first write is torn, the second is whole. After a start another write of the same length replaces the first
 * one: the second must not return. */
START_TEST(a_lost_write_does_not_return)
{
    struct fixture f;
    begin(&f);
    put(&f, 1, 1, 1, 32);
    write_all(&f, false);
    put(&f, 1, 2, 1, 32);
    write_all(&f, false);
    overwrite(&f, 1, find(&f, 1, 1, 32), "torn", 4);
    reopen(&f);
    assert_bounds(&f, 1, 0, 0);
    put(&f, 1, 1, 5, 32);
    write_all(&f, true);
    reopen(&f);
    assert_bounds(&f, 1, 0, 1);
    end(&f);
}
END_TEST

/* A write is lost but for its last record. Another one of the same length takes its place, and loses its last
 * record. */
START_TEST(records_of_two_writes_are_not_mixed)
{
    struct fixture f;
    struct buf file = BUF_INIT;
    begin(&f);
    char *path = path_in(&f, 1);
    for (uint64_t i = 1; i <= 3; i++)
        put(&f, 1, i, 9, 32);
    write_all(&f, false);
    ck_assert_int_eq(file_read(path, 1 << 24, &file, NULL), OK);
    uint64_t third = find(&f, 3, 9, 32) - RECORD_HEAD_BYTES - 16, second = find(&f, 2, 9, 32);
    overwrite(&f, 1, second, "lost", 4);
    reopen(&f);
    assert_bounds(&f, 1, 0, 0);
    for (uint64_t i = 1; i <= 3; i++)
        put(&f, 1, i, 2, 32);
    write_all(&f, false);
    overwrite(&f, 1, third, file.data + third, RECORD_HEAD_BYTES + 16 + 32);
    reopen(&f);
    assert_bounds(&f, 1, 0, 0);
    free(path);
    buf_done(&file);
    end(&f);
}
END_TEST

START_TEST(damage_before_a_later_write_is_noticed)
{
    struct fixture f;
    struct raftlog_bounds bounds;
    uint64_t term;
    size_t len;
    begin(&f);
    for (uint64_t i = 1; i <= 5; i++) {
        put(&f, 1, i, 1, 32);
        put(&f, 2, i, 1, 40);
        write_all(&f, true);
    }
    overwrite(&f, 1, find(&f, 3, 1, 32), "rot", 3);
    reopen(&f);
    ck_assert(f.log->damaged_to);
    raftlog_get_bounds(f.log, 1, &bounds);
    ck_assert_uint_eq(raftlog_find_lost(f.log, 1, 0), 3);
    ck_assert_int_eq(get(&f, 1, 2, &term, &len), OK);
    ck_assert_int_eq(get(&f, 1, 3, &term, &len), ERR_CORRUPT);
    ck_assert_int_eq(get(&f, 1, 4, &term, &len), OK);
    ck_assert_uint_eq(bounds.last, 5);
    assert_bounds(&f, 2, 0, 5); /* the other slot has lost nothing */
    ck_assert_int_eq(get(&f, 2, 3, &term, &len), OK);
    /* Entries up to the hole are applied: the log begins after them. */
    raftlog_put_base(&f.batch, 1, 4, 1);
    write_all(&f, true);
    reopen(&f);
    raftlog_get_bounds(f.log, 1, &bounds);
    ck_assert_uint_eq(raftlog_find_lost(f.log, 1, 0), 0);
    ck_assert_uint_eq(bounds.base, 4);
    end(&f);
}
END_TEST

/* A client knows the format and the file offset of its payload. The search for later writes reads the payload of a torn
 * write, like those of an earlier use of the file. */
START_TEST(a_payload_is_never_taken_for_records)
{
    struct fixture f;
    struct raftlog_batch forged = {0};
    struct buf payload = BUF_INIT;
    begin(&f);
    put(&f, 1, 1, 1, 32);
    write_all(&f, true);
    uint64_t offset = (uint64_t)f.log->end + 32 + RECORD_HEAD_BYTES + 16;
    buf_append(&payload, "........", -offset % 8);
    for (int i = 0; i < 2; i++) { /* the second write says that the first one is synced */
        uint64_t file_offset = file_offset_of(1, offset + payload.len);
        raftlog_put_reset(&forged, 1, 1000, 9);
        record_put_end(&forged);
        (void)record_finish(&forged, file_offset, 0, file_offset, 0);
        buf_append_bytes(&payload, buf_bytes(&forged.records));
        raftlog_batch_clear(&forged);
    }
    raftlog_put_entry(&f.batch, 2, &(struct raftlog_entry){1, 1, 2, buf_bytes(&payload)});
    write_all(&f, false);
    overwrite(&f, 1, offset - 4, "torn", 4);
    reopen(&f);
    ck_assert(!f.log->damaged_to);
    assert_bounds(&f, 1, 0, 1);
    raftlog_batch_done(&forged);
    buf_done(&payload);
    end(&f);
}
END_TEST

START_TEST(each_use_of_a_file_has_another_secret)
{
    struct fixture f;
    uint64_t secrets[20] = {0};
    begin(&f);
    for (uint64_t i = 1; i <= ARRAY_LEN(secrets); i++) { /* one in each segment */
        put(&f, 1, i, 1, 10 * FIRST_BYTES);
        raftlog_put_base(&f.batch, 1, i, 1);
        write_all(&f, true);
        ck_assert_uint_eq(f.log->segments_count, 1);
        for (uint64_t k = 0; k < i; k++)
            ck_assert_uint_ne(secrets[k], f.log->segments[0].secret);
        secrets[i - 1] = f.log->segments[0].secret;
    }
    ck_assert_uint_ne(f.log->segments[0].reused_from, 0);
    end(&f);
}
END_TEST

START_TEST(a_changed_byte_in_the_header_of_a_file_costs_nothing)
{
    for (uint64_t at = 0; at < SEGMENT_HEAD_BYTES; at += 5) {
        struct fixture f;
        begin(&f);
        put(&f, 1, 1, 1, 32);
        write_all(&f, true);
        overwrite(&f, 1, at, "x", 1);
        reopen(&f);
        assert_bounds(&f, 1, 0, 1);
        end(&f);
    }
}
END_TEST

/* Returns whether writes of this length that enter the second zone of the file overwrite its end. */
static bool writes_ahead(size_t len, uint64_t count)
{
    struct fixture f;
    struct buf file = BUF_INIT;
    begin(&f);
    overwrite(&f, 1, FIRST_BYTES - 1, "x", 1);
    for (uint64_t i = 1; i <= count; i++) {
        put(&f, 1, i, 1, len);
        write_all(&f, true);
    }
    reopen(&f);
    assert_bounds(&f, 1, 0, count);
    ck_assert(!f.log->damaged_to);
    char *path = path_in(&f, 1);
    ck_assert_int_eq(file_read(path, FIRST_BYTES, &file, NULL), OK);
    bool ret = file.data[FIRST_BYTES - 1] == 0;
    free(path);
    buf_done(&file);
    end(&f);
    return ret;
}

START_TEST(zeros_are_written_ahead_of_short_writes_only)
{
    ck_assert(writes_ahead(32, 20));
    ck_assert(!writes_ahead(500, 5));
}
END_TEST

START_TEST(a_damaged_entry_is_not_returned)
{
    struct fixture f;
    uint64_t term;
    size_t len;
    begin(&f);
    put(&f, 1, 1, 1, 32);
    put(&f, 1, 2, 1, 32);
    write_all(&f, true);
    overwrite(&f, 1, find(&f, 2, 1, 32) + 31, "x", 1);
    ck_assert_int_eq(get(&f, 1, 1, &term, &len), OK);
    ck_assert_int_eq(get(&f, 1, 2, &term, &len), ERR_CORRUPT);
    ck_assert_int_eq(get(&f, 1, 3, &term, &len), ERR_NOT_FOUND);
    end(&f);
}
END_TEST

START_TEST(files_without_entries_are_removed)
{
    struct fixture f;
    begin(&f);
    put(&f, 0, 1, 1, 10); /* a quiet slot */
    write_all(&f, true);
    for (uint64_t i = 1; i <= 600; i++) {
        put(&f, 1, i, 1, 780);
        raftlog_put_base(&f.batch, 1, i, 1);
        write_all(&f, true);
    }
    uint64_t bytes = raftlog_bytes(f.log);
    ck_assert_uint_gt(count_files(&f), 4);
    ck_assert_uint_eq(raftlog_last_in_oldest_file(f.log, 0, 1000), 1); /* what keeps them all */
    ck_assert_uint_eq(raftlog_last_in_oldest_file(f.log, 1, 1000), 0);
    ck_assert_uint_eq(raftlog_last_in_oldest_file(f.log, 0, bytes), 0);
    raftlog_put_base(&f.batch, 0, 1, 1);
    write_all(&f, true);
    finish_steps(&f);
    ck_assert_uint_lt(raftlog_bytes(f.log), bytes / 2);
    ck_assert_uint_le(count_files(&f), 2); /* the last one, and one that is used again */
    for (uint64_t i = 601; i <= 900; i++) {
        put(&f, 1, i, 1, 780);
        raftlog_put_base(&f.batch, 1, i - 1, 1);
        write_all(&f, true);
        if (i % 100 == 0)
            reopen(&f);
    }
    ck_assert_uint_le(count_files(&f), 3);
    assert_bounds(&f, 0, 1, 1);
    assert_bounds(&f, 1, 899, 900);
    end(&f);
}
END_TEST

START_TEST(a_missing_file_is_noticed)
{
    struct fixture f;
    struct raftlog_bounds bounds;
    begin(&f);
    put(&f, 0, 1, 1, 10);
    for (uint64_t i = 1; i <= 100; i++) {
        put(&f, 1, i, 1, 390);
        write_all(&f, true);
    }
    raftlog_close(f.log);
    char *path = path_in(&f, 2);
    ck_assert_int_eq(unlink(path), 0);
    free(path);
    ck_assert_int_eq(try_open(&f), OK);
    for (uint32_t slot = 0; slot < 2; slot++) {
        raftlog_get_bounds(f.log, slot, &bounds);
        ck_assert_uint_eq(raftlog_find_lost(f.log, slot, 0), 1);
    }
    ck_assert_uint_eq(bounds.last, 100);
    end(&f);
}
END_TEST

/* A slot that cannot remove its entry has it written again. */
START_TEST(moved_entries_keep_no_old_file)
{
    struct fixture f;
    uint64_t term;
    size_t len;
    begin(&f);
    put(&f, 0, 1, 3, 10);
    put(&f, 0, 2, 3, 10);
    for (uint64_t i = 1; i <= 600; i++) {
        put(&f, 1, i, 1, 780);
        raftlog_put_base(&f.batch, 1, i, 1);
        write_all(&f, true);
    }
    ck_assert_uint_gt(count_files(&f), 4);
    ck_assert_int_eq(raftlog_move(f.log, 0, &f.why), OK);
    finish_steps(&f);
    ck_assert_uint_le(count_files(&f), 2);
    reopen(&f);
    raftlog_put_base(&f.batch, 0, 1, 3);
    write_all(&f, true);
    reopen(&f);
    ck_assert_int_eq(get(&f, 0, 2, &term, &len), OK);
    ck_assert_uint_eq(term, 3);
    assert_bounds(&f, 0, 1, 2);
    end(&f);
}
END_TEST

/* A slot keeps 5 MB of entries, one of them damaged. Another one writes, and then the log is renewed often. */
START_TEST(a_stuck_slot_does_not_make_the_log_grow)
{
    enum { STUCK = 170, BYTES = 30000 };
    struct fixture f;
    uint64_t term;
    size_t len;
    begin(&f);
    put(&f, 0, 1, 3, 32);
    write_all(&f, true);
    overwrite(&f, 1, find(&f, 1, 3, 32), "rot", 3);
    for (uint64_t i = 2; i <= STUCK; i++) {
        put(&f, 0, i, 3, BYTES);
        write_all(&f, true);
    }
    for (uint64_t i = 1; i <= 1000; i++) {
        put(&f, 1, i, 1, BYTES);
        raftlog_put_base(&f.batch, 1, i, 1);
        write_all(&f, true);
        if (raftlog_last_in_oldest_file(f.log, 0, STUCK * BYTES) != 0)
            ck_assert_int_eq(raftlog_move(f.log, 0, &f.why), OK);
    }
    ck_assert_uint_lt(raftlog_bytes(f.log), 3 * STUCK * BYTES);
    uint32_t oldest, newest, before;
    raftlog_get_generations(f.log, &oldest, &before);
    for (int i = 0; i < 30; i++) {
        ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);
        finish_steps(&f);
    }
    raftlog_get_generations(f.log, &oldest, &newest);
    ck_assert_uint_gt(oldest, before);
    ck_assert_uint_lt(raftlog_bytes(f.log), 2 * STUCK * BYTES);
    reopen(&f);
    ck_assert_uint_eq(raftlog_find_lost(f.log, 0, 0), 1);
    for (uint64_t i = 2; i <= STUCK; i++)
        ck_assert_int_eq(get(&f, 0, i, &term, &len), OK);
    end(&f);
}
END_TEST

/* The record that replaces entry 2 is damaged. The old entry 2 must not come before the new entry 3. */
START_TEST(a_replaced_entry_does_not_return_after_damage)
{
    struct fixture f;
    begin(&f);
    put(&f, 1, 1, 1, 32);
    put(&f, 1, 2, 1, 32);
    raftlog_put_state(&f.batch, 1, &(struct raftlog_state){1, 0, 1});
    write_all(&f, true);
    for (uint64_t i = 2; i <= 3; i++) {
        put(&f, 1, i, 2, 32);
        write_all(&f, true);
    }
    overwrite(&f, 1, find(&f, 2, 2, 32), "rot", 3);
    reopen(&f);
    ck_assert_uint_eq(raftlog_find_lost(f.log, 1, 0), 2);
    end(&f);
}
END_TEST

START_TEST(a_renewed_log_has_no_removed_entries)
{
    struct fixture f;
    begin(&f);
    for (uint64_t i = 1; i <= 600; i++) { /* until a file is used again */
        put(&f, 1, i, 1, 780);
        raftlog_put_base(&f.batch, 1, i - 1, 1);
        write_all(&f, true);
    }
    raftlog_put_base(&f.batch, 1, 600, 1);
    write_all(&f, true);
    ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);
    struct file_names names = {0};
    ck_assert_int_eq(file_list(f.dir, &names, NULL), OK);
    ck_assert_uint_eq(names.count, 1);
    for (size_t i = 0; i < names.count; i++) {
        struct buf file = BUF_INIT;
        char path[600];
        snprintf(path, sizeof(path), "%s/%s", f.dir, names.items[i]);
        ck_assert_int_eq(file_read(path, 1 << 26, &file, NULL), OK);
        for (size_t at = 4096; at < file.len; at += 512)
            if (file.data[at] != 0)
                ck_abort_msg("the new file has old data at %zu", at);
        buf_done(&file);
    }
    file_names_done(&names);
    reopen(&f);
    assert_bounds(&f, 1, 600, 600);
    end(&f);
}
END_TEST

static bool has_space;

static bool report_space(struct raftlog_files *files, uint64_t bytes)
{
    (void)files, (void)bytes;
    return has_space;
}

static bool has_file(const struct fixture *f, const char *name)
{
    struct file_names names = {0};
    ck_assert_int_eq(file_list(f->dir, &names, NULL), OK);
    bool ret = false;
    for (size_t i = 0; i < names.count; i++)
        ret |= strcmp(names.items[i], name) == 0;
    file_names_done(&names);
    return ret;
}

START_TEST(a_renewal_leaves_the_reserve_of_the_disk)
{
    struct fixture f = {.dir = unit_temp_dir()};
    struct raftlog_files *files = raftlog_dir_new(f.dir);
    struct raftlog_files_ops ops = *files->ops;
    ops.has_space = report_space;
    files->ops = &ops;
    files->first_file_bytes = files->max_file_bytes = 16 * FIRST_BYTES;
    has_space = true;
    ck_assert_int_eq(raftlog_open(files, SLOTS, f.owner, true, false, &f.log, &f.why), OK);
    for (uint64_t i = 1; i <= 20; i++)
        put(&f, 1, i, 1, 780);
    write_all(&f, true);

    struct file_names names = {0};
    ck_assert_int_eq(file_list(f.dir, &names, NULL), OK);
    ck_assert_uint_eq(names.count, 1);
    const char *first_name = names.items[0];

    /* The new file is too small for the entries, so the old one stays. */
    has_space = false;
    ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);
    ck_assert(has_file(&f, first_name));

    has_space = true;
    ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);
    ck_assert(!has_file(&f, first_name));
    file_names_done(&names);
    end(&f);
}
END_TEST

static const struct raftlog_files_ops *real_ops;
static uint32_t reads;
static size_t read_bytes, readable_bytes;

static enum err counted_read(struct raftlog_file *file, void *ret_data, size_t len, uint64_t offset, struct why *why)
{
    reads++;
    read_bytes += len;
    return len > readable_bytes ? ERR_DISK_FAILED : real_ops->read(file, ret_data, len, offset, why);
}

/* In the second round, no file can be read whole. */
START_TEST(a_renewal_reads_each_file_once)
{
    for (int round = 0; round < 2; round++) {
        struct fixture f;
        begin(&f);
        for (uint64_t i = 1; i <= 200; i++) {
            for (uint32_t slot = 0; slot < SLOTS; slot++)
                put(&f, slot, i, 1, 50);
            write_all(&f, false);
        }
        real_ops = f.log->files->ops;
        struct raftlog_files_ops ops = *real_ops;
        ops.read = counted_read;
        f.log->files->ops = &ops;
        uint32_t files = f.log->segments_count;
        reads = 0;
        readable_bytes = round == 0 ? SIZE_MAX : FIRST_BYTES - 1;
        ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);
        ck_assert_msg(round == 1 || reads <= files + 8, "%u reads of %u files", reads, files);
        reopen(&f);
        for (uint32_t i = 0; i < 200 * SLOTS; i++)
            ck_assert_int_eq(get(&f, i % SLOTS, 1 + i / SLOTS, &(uint64_t){0}, &(size_t){0}), OK);
        end(&f);
    }
}
END_TEST

/* A file of 4 MiB has removed entries of slot 1, and zeros in its second half. Between the removed entries are entries
 * of slot 0: lone ones in the first round, and in the second one groups that reach across the end of a chunk. */
START_TEST(a_renewal_reads_about_what_it_moves)
{
    enum { GROUPS = 10, GAP_BYTES = 200000, ENTRY_BYTES = 1500, GROUP_READ_BYTES = 48 << 10 };
    for (uint64_t group_size = 1; group_size <= 13; group_size += 12) {
        struct fixture f;
        begin(&f);
        f.log->files->max_file_bytes = 4 << 20;
        while (f.log->segments[0].bytes < f.log->files->max_file_bytes) /* each new file is twice as large */
            ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);

        uint64_t kept = 0;
        for (uint64_t group = 1; group <= GROUPS; group++) {
            while (kept < group * group_size)
                put(&f, 0, ++kept, 1, ENTRY_BYTES);
            put(&f, 1, group, 1, GAP_BYTES);
            raftlog_put_base(&f.batch, 1, group, 1);
            write_all(&f, false);
        }

        real_ops = f.log->files->ops;
        struct raftlog_files_ops ops = *real_ops;
        ops.read = counted_read;
        f.log->files->ops = &ops;
        readable_bytes = SIZE_MAX;
        reads = 0;
        read_bytes = 0;
        ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);
        ck_assert_uint_le(read_bytes, GROUPS * (group_size == 1 ? 2 * ENTRY_BYTES : GROUP_READ_BYTES));
        ck_assert_uint_le(reads, GROUPS * 3);

        reopen(&f);
        for (uint64_t i = 1; i <= kept; i++)
            ck_assert_int_eq(get(&f, 0, i, &(uint64_t){0}, &(size_t){0}), OK);
        end(&f);
    }
}
END_TEST

/* Slot 0 keeps an entry or a few in each file, so that little is written. */
START_TEST(a_renewal_of_many_files_has_steps)
{
    struct fixture f;
    uint64_t kept = 0;
    uint32_t oldest, newest, before;
    begin(&f);
    for (uint64_t i = 1; f.log->segments_count < 50; i++) {
        if (i % 4 == 1)
            put(&f, 0, ++kept, 1, 32);
        put(&f, 1, i, 1, 780);
        raftlog_put_base(&f.batch, 1, i, 1);
        write_all(&f, false);
    }
    raftlog_get_generations(f.log, &oldest, &before);
    real_ops = f.log->files->ops;
    struct raftlog_files_ops ops = *real_ops;
    ops.read = counted_read;
    f.log->files->ops = &ops;
    readable_bytes = SIZE_MAX;
    for (int step = 0; step == 0 || raftlog_is_renewing(f.log); step++) {
        reads = 0;
        ck_assert_int_eq((step == 0 ? raftlog_renew : raftlog_continue_renewal)(f.log, &f.why), OK);
        ck_assert_uint_le(reads, 16 + 16); /* the first files are small, and their entries are read singly */
        put(&f, 0, ++kept, 1, 32);
        write_all(&f, true);
    }
    raftlog_get_generations(f.log, &oldest, &newest);
    ck_assert_uint_gt(oldest, before);
    reopen(&f);
    for (uint64_t i = 1; i <= kept; i++)
        ck_assert_int_eq(get(&f, 0, i, &(uint64_t){0}, &(size_t){0}), OK);
    end(&f);
}
END_TEST

/* All writes wait while a file is deleted. */
START_TEST(no_call_deletes_many_files)
{
    for (int renews = 0; renews <= 1; renews++) {
        struct fixture f;
        uint64_t last = 0;
        begin(&f);
        while (f.log->segments_count < 30) {
            put(&f, 0, ++last, 1, 780);
            write_all(&f, false);
        }

        raftlog_put_base(&f.batch, 0, last, 1);
        for (int step = 0; step == 0 || raftlog_is_renewing(f.log); step++) {
            uint64_t before = raftlog_bytes(f.log);
            if (step == 0)
                write_all(&f, true);
            else
                ck_assert_int_eq((step == 1 && renews ? raftlog_renew : raftlog_continue_renewal)(f.log, &f.why), OK);
            ck_assert_uint_lt(before, raftlog_bytes(f.log) + 3ull * f.log->files->max_file_bytes); /* one is reused */
        }
        ck_assert_uint_eq(f.log->segments_count, 1);
        end(&f);
    }
}
END_TEST

/* A new file begins with term and vote of all slots. If a power cut tears this write, the file is not used. */
START_TEST(a_file_whose_first_write_is_torn_is_not_used)
{
    struct fixture f;
    struct raftlog_state state;
    struct raftlog_bounds bounds;
    begin(&f);
    raftlog_put_state(&f.batch, 2, &(struct raftlog_state){7, 3, 1});
    put(&f, 2, 1, 7, 10);
    raftlog_put_base(&f.batch, 2, 1, 7);
    write_all(&f, true);
    put(&f, 1, 1, 1, 3500);
    write_all(&f, true);
    put(&f, 1, 2, 1, 3500); /* in the second file */
    write_all(&f, false);
    overwrite(&f, 2, SEGMENT_HEAD_BYTES + 36, "torn", 4);
    for (int i = 0; i < 3; i++) {
        reopen(&f);
        raftlog_get_state(f.log, 2, &state);
        ck_assert_uint_eq(state.term, 7);
        ck_assert_uint_eq(state.vote, 3);
        assert_bounds(&f, 1, i == 0 ? 0 : (uint64_t)i, i == 0 ? 1 : (uint64_t)i + 1);
        put(&f, 1, (uint64_t)i + 2, 1, 3500);
        raftlog_put_base(&f.batch, 1, (uint64_t)i + 1, 1);
        write_all(&f, true);
    }
    raftlog_get_bounds(f.log, 2, &bounds);
    ck_assert_uint_eq(raftlog_find_lost(f.log, 2, 0), 0);
    end(&f);
}
END_TEST

/* The slot's entries are replaced from the first one on, and the file with the old ones is removed. */
START_TEST(replaced_entries_leave_no_hole)
{
    struct fixture f;
    struct raftlog_bounds bounds;
    begin(&f);
    raftlog_put_reset(&f.batch, 0, 5, 2);
    put(&f, 0, 6, 2, 10);
    write_all(&f, true);
    put(&f, 1, 1, 1, 3500);
    write_all(&f, true);
    put(&f, 1, 2, 1, 3500); /* in the second file */
    put(&f, 0, 6, 3, 10);
    raftlog_put_base(&f.batch, 1, 1, 1);
    write_all(&f, true);
    reopen(&f);
    raftlog_get_bounds(f.log, 0, &bounds);
    ck_assert_uint_eq(raftlog_find_lost(f.log, 0, 0), 0);
    ck_assert_uint_eq(bounds.base, 5);
    ck_assert_uint_eq(bounds.base_term, 2);
    end(&f);
}
END_TEST

static bool has_text(const struct fixture *f, const char *text)
{
    struct file_names names = {0};
    struct buf path = BUF_INIT, content = BUF_INIT;
    bool ret = false;
    ck_assert_int_eq(file_list(f->dir, &names, NULL), OK);
    for (size_t i = 0; i < names.count; i++) {
        buf_clear(&path);
        buf_clear(&content);
        buf_printf(&path, "%s/%s", f->dir, names.items[i]);
        ck_assert_int_eq(file_read(buf_string(&path), 1 << 20, &content, NULL), OK);
        ret |= content.len > 0 && memmem(content.data, content.len, text, strlen(text)) != NULL;
    }
    file_names_done(&names);
    buf_done(&path);
    buf_done(&content);
    return ret;
}

/* A purge ends when the oldest file is later than the one that was the newest at its beginning. */
START_TEST(a_reused_file_is_as_old_as_its_bytes)
{
    struct fixture f;
    uint32_t oldest, newest, marked;
    uint64_t index = 0;
    begin(&f);
    while (index < 300) {
        raftlog_put_entry(&f.batch, 0, &(struct raftlog_entry){++index, 1, 2, bytes_of_string("a secret")});
        put(&f, 0, ++index, 1, 2000);
        raftlog_put_base(&f.batch, 0, index, 1);
        write_all(&f, true);
    }
    raftlog_get_generations(f.log, &oldest, &marked);
    while (index < 400) {
        put(&f, 0, ++index, 1, 2000);
        raftlog_put_base(&f.batch, 0, index, 1);
        write_all(&f, true);
        raftlog_get_generations(f.log, &oldest, &newest);
        ck_assert(oldest <= marked || !has_text(&f, "a secret"));
    }
    ck_assert_uint_gt(newest, marked + 1);
    ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);
    raftlog_get_generations(f.log, &oldest, &newest);
    ck_assert(oldest > marked && !has_text(&f, "a secret"));
    end(&f);
}
END_TEST

START_TEST(a_file_of_a_newer_version_is_refused)
{
    struct fixture f;
    struct buf head = BUF_INIT, path = BUF_INIT;
    begin(&f);
    raftlog_close(f.log);
    f.log = NULL;
    buf_append(&head, "LETHELOG", 8);
    buf_put_le32(&head, RAFTLOG_VERSION + 1);
    buf_put_le32(&head, 2);
    buf_put_le64(&head, 7);
    buf_put_le32(&head, crc32c(buf_bytes(&head)));
    memset(buf_extend(&head, SEGMENT_HEAD_BYTES), 1, SEGMENT_HEAD_BYTES);
    buf_printf(&path, "%s/000002.log", f.dir);
    ck_assert_int_eq(file_write_atomic(buf_string(&path), buf_bytes(&head), 0600, &f.why), OK);
    ck_assert_int_eq(try_open(&f), ERR_WRONG_FORMAT);
    ck_assert(file_is_there(buf_string(&path)));
    buf_done(&head);
    buf_done(&path);
    end(&f);
}
END_TEST

/* An interrupted creation of a data directory leaves an empty log. */
START_TEST(the_log_of_another_owner_is_refused_unless_it_is_empty)
{
    struct fixture f;
    struct raftlog_bounds bounds;
    begin(&f);
    f.owner = 2;
    reopen(&f);
    put(&f, 0, 1, 1, 10);
    ck_assert_int_eq(raftlog_write(f.log, &f.batch, true, &f.why), OK);
    raftlog_close(f.log);
    f.log = NULL;
    f.owner = 3;
    ck_assert_int_eq(try_open(&f), ERR_WRONG_IDENTITY);
    f.owner = 2;
    reopen(&f);
    raftlog_get_bounds(f.log, 0, &bounds);
    ck_assert_uint_eq(bounds.last, 1);
    end(&f);
}
END_TEST

START_TEST(the_index_follows_the_number_of_entries)
{
    enum { KEPT = 3000, STEP = 500, LAST = 4 * KEPT };
    struct fixture f;
    uint64_t term;
    size_t len;
    begin(&f);
    for (uint64_t index = 1; index <= LAST; index++) {
        put(&f, 0, index, 1, 1);
        if (index % STEP != 0)
            continue;
        if (index > KEPT)
            raftlog_put_base(&f.batch, 0, index - KEPT, 1);
        write_all(&f, false);
        ck_assert_uint_le(raftlog_index_bytes(f.log), 10 * (KEPT + STEP));
    }
    raftlog_put_base(&f.batch, 0, LAST - 10, 1);
    write_all(&f, false);
    ck_assert_uint_le(raftlog_index_bytes(f.log), 500);
    for (uint64_t index = LAST - 9; index <= LAST; index++)
        ck_assert_int_eq(get(&f, 0, index, &term, &len), OK);
    end(&f);
}
END_TEST

/* The linker sends calls of fsync here. The log uses it for its directory only. */
int __real_fsync(int fd);
int __wrap_fsync(int fd);
static struct fixture *watched;
static uint32_t durable_files; /* of watched, at the last sync */

int __wrap_fsync(int fd)
{
    if (watched != NULL)
        durable_files = count_files(watched);
    return __real_fsync(fd);
}

START_TEST(the_removal_of_a_file_is_durable)
{
    struct fixture f;
    begin(&f);
    watched = &f;
    for (uint64_t index = 1; index <= 40; index++) {
        put(&f, 0, index, 1, FIRST_BYTES);
        write_all(&f, true);
    }
    uint32_t before = count_files(&f);
    raftlog_put_base(&f.batch, 0, 40, 1);
    write_all(&f, true);
    ck_assert_int_eq(raftlog_renew(f.log, &f.why), OK);
    ck_assert_uint_lt(count_files(&f), before);
    ck_assert_uint_eq(durable_files, count_files(&f));
    watched = NULL;
    end(&f);
}
END_TEST

Suite *suite_log(void)
{
    Suite *suite = UNIT_SUITE(
        "log", 60, a_torn_write_is_not_there, records_of_two_writes_are_not_mixed, a_lost_write_does_not_return,
        damage_before_a_later_write_is_noticed, a_damaged_entry_is_not_returned, files_without_entries_are_removed,
        a_stuck_slot_does_not_make_the_log_grow, a_replaced_entry_does_not_return_after_damage,
        a_missing_file_is_noticed, moved_entries_keep_no_old_file, a_file_whose_first_write_is_torn_is_not_used,
        replaced_entries_leave_no_hole, a_payload_is_never_taken_for_records, each_use_of_a_file_has_another_secret,
        a_changed_byte_in_the_header_of_a_file_costs_nothing, a_renewed_log_has_no_removed_entries,
        zeros_are_written_ahead_of_short_writes_only, a_reused_file_is_as_old_as_its_bytes,
        the_index_follows_the_number_of_entries, a_file_of_a_newer_version_is_refused, a_renewal_reads_each_file_once,
        a_renewal_leaves_the_reserve_of_the_disk, a_renewal_reads_about_what_it_moves,
        a_renewal_of_many_files_has_steps, no_call_deletes_many_files, the_removal_of_a_file_is_durable);
    TCase *tcase = tcase_create("random");
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, the_log_of_another_owner_is_refused_unless_it_is_empty);
    tcase_add_loop_test(tcase, random_writes_are_there_after_each_start, 0, (int)unit_rounds(10));
    suite_add_tcase(suite, tcase);
    return suite;
}
