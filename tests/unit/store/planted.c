/* SPDX-License-Identifier: Apache-2.0 */
#include "planted.h"

#include <stdio.h>
#include <string.h>

#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

void plant(struct fixture *f, struct planted *planted, uint32_t slot)
{
    struct rng rng = rng_of(slot);
    char text[64];
    planted->slot = slot;
    for (uint64_t seq = 1; seq <= MESSAGES; seq++) {
        uint8_t *payload = planted->payloads[seq - 1];
        for (int i = 0; i < PAYLOAD_BYTES; i++)
            payload[i] = (uint8_t)rng_next(&rng);
        struct row_message row = message_of(seq, text);
        row.body.payload = bytes_of(payload, PAYLOAD_BYTES);
        store_put_message(f->batch, slot, channel_of(2, "a"), seq, &row);
    }
    fixture_write(f, true);
}

void remove_all(struct fixture *f, uint32_t slot)
{
    /* A few single rows, and a range. */
    store_remove_messages(f->batch, slot, channel_of(2, "a"), 1, 20);
    store_remove_messages(f->batch, slot, channel_of(2, "a"), 21, MESSAGES);
    fixture_write(f, true);
}

int count_some_left(const struct fixture *f, const struct planted *planted, int step)
{
    char path[700];
    struct file_names names;
    bool is_found[MESSAGES] = {false};
    snprintf(path, sizeof(path), "%s/db", f->dir);
    assert_ok(file_list(path, &names, NULL));
    for (size_t i = 0; i < names.count; i++) {
        struct buf file = BUF_INIT;
        snprintf(path, sizeof(path), "%s/db/%s", f->dir, names.items[i]);
        if (file_read(path, 1 << 27, &file, NULL) == OK)
            for (int m = 0; m < MESSAGES; m += step)
                is_found[m] |= memmem(file.data, file.len, planted->payloads[m], PAYLOAD_BYTES) != NULL;
        buf_done(&file);
    }
    file_names_done(&names);
    int count = 0;
    for (int m = 0; m < MESSAGES; m++)
        count += is_found[m];
    return count;
}

int count_left(const struct fixture *f, const struct planted *planted)
{
    return count_some_left(f, planted, 1);
}

void write_noise(struct fixture *f, struct rng *rng, uint32_t kib)
{
    uint64_t payload[128];
    char text[64], name[16];
    for (uint32_t i = 0; i < kib; i++) {
        struct row_message row = message_of(1, text);
        for (size_t k = 0; k < ARRAY_LEN(payload); k++)
            payload[k] = rng_next(rng);
        row.body.payload = bytes_of(payload, sizeof(payload));
        snprintf(name, sizeof(name), "%08x", (unsigned)rng_next(rng));
        store_put_message(f->batch, i % 16, channel_of(2, name), 1, &row);
    }
    assert_ok(store_write(f->store, f->batch, false, &f->why));
}

void set_option(struct fixture *f, const char *name, const char *value)
{
    struct rocks *rocks = rocks_of(f->store->engine);
    mutex_lock(&rocks->space.options_lock);
    ck_assert(rocks_set_options(rocks, ROCKS_DEFAULT, 1, &name, &value));
    mutex_unlock(&rocks->space.options_lock);
}

struct rocks *open_without_compactions(struct fixture *f)
{
    const char *const name = "disable_auto_compactions", *const value = "true";
    fixture_open(f, ON_ROCKS);
    struct rocks *rocks = rocks_of(f->store->engine);
    mutex_lock(&rocks->space.options_lock);
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++)
        ck_assert(rocks_set_options(rocks, cf, 1, &name, &value));
    mutex_unlock(&rocks->space.options_lock);
    return rocks;
}

int count_tables(struct fixture *f, int level)
{
    const rocksdb_livefiles_t *files = rocksdb_livefiles(rocks_of(f->store->engine)->db);
    int count = 0;
    for (int i = 0; i < rocksdb_livefiles_count(files); i++)
        count += rocks_table_is_in(files, i, ROCKS_DEFAULT) && rocksdb_livefiles_level(files, i) == level;
    rocksdb_livefiles_destroy(files);
    return count;
}
