/* SPDX-License-Identifier: Apache-2.0 */
/* Replaces damaged blocks of tables. A block is its contents, a byte for the compression, and a
 * checksum (XXH3) of both. RocksDB reads contents of zeros as a block without rows, because
 * there is no restart point. So a damaged block can be replaced in place, without changing the
 * table's index and the manifest. If a crash interrupts this, the next read finds the block damaged again.
 *
 * RocksDB documents the format of a block, but not that it accepts an empty one. So tables are changed only with the
 * versions in tested_versions. */
#include "store/rocks_damage.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/hash.h"
#include "store/internal.h"
#include "sys/failpoint.h"
#include "sys/file.h"

enum {
    TRAILER_BYTES = 5,            /* u8 compression, le32 checksum */
    BLOCK_MAX_BYTES = 256u << 20, /* a row is never split */
    LIST_MAX_BYTES = 100 * DAMAGED_BLOCKS_MAX,
    OPTIONS_MAX_BYTES = 1 << 20
};

/* Add a version if `make unit T=store/damage` and `make cluster ONLY=damaged_table` pass with it. */
static const char *const tested_versions[] = {"rocksdb_version=7.8.", "rocksdb_version=9.10."};

void rocks_damage_init(struct rocks_damage *damage, const char *dir, const char *database)
{
    mutex_init(&damage->lock);
    damage->database = alloc_string(database);
    damage->list = store_path_in(dir, "damage");
}

void rocks_damage_done(struct rocks_damage *damage)
{
    mutex_done(&damage->lock);
    free(damage->database);
    free(damage->list);
}

static void table_path(const struct rocks_damage *damage, uint64_t table, struct buf *ret)
{
    buf_printf(ret, "%s/%06llu.sst", damage->database, (unsigned long long)table);
}

/* The C API does not tell the version of the library. But each open writes it to a new file OPTIONS-<number>. If that
 * file cannot be read, the version is unknown, and so untested. */
void rocks_damage_check_version(struct rocks_damage *damage)
{
    struct file_names names;
    struct buf path = BUF_INIT, text = BUF_INIT;
    unsigned long long newest = 0, number;
    damage->is_untested = true;
    if (file_list(damage->database, &names, NULL) != OK)
        return;
    for (size_t i = 0; i < names.count; i++) {
        char more; /* a temporary file has a suffix */
        if (sscanf(names.items[i], "OPTIONS-%llu%c", &number, &more) == 1 && number > newest)
            newest = number;
    }
    file_names_done(&names);
    buf_printf(&path, "%s/OPTIONS-%06llu", damage->database, newest);
    if (file_read(buf_string(&path), OPTIONS_MAX_BYTES, &text, NULL) == OK)
        for (size_t i = 0; i < ARRAY_LEN(tested_versions); i++)
            damage->is_untested &= strstr(buf_string(&text), tested_versions[i]) == NULL;
    buf_done(&path);
    buf_done(&text);
}

/* ---- the list --------------------------------------------------------------------------------- */
static enum err save(const struct rocks_damage *damage, struct why *why)
{
    struct buf text = BUF_INIT;
    if (damage->is_read_only)
        return OK;
    for (unsigned i = 0; i < damage->count; i++) {
        const struct damaged_block *block = &damage->blocks[i];
        buf_printf(&text, "%llu %llu %llu %u %u\n", (unsigned long long)block->table, (unsigned long long)block->offset,
                   (unsigned long long)block->size, block->met_slot, block->is_cut);
    }
    enum err err = damage->count > 0 ? file_write_atomic(damage->list, buf_bytes(&text), 0600, why)
                                     : file_remove_tree(damage->list, why);
    buf_done(&text);
    return err;
}

/* Forgets cut blocks whose tables are gone. */
static void forget_old(struct rocks_damage *damage)
{
    unsigned kept = 0;
    bool has_cut = false;
    for (unsigned i = 0; i < damage->count; i++) {
        struct buf path = BUF_INIT;
        table_path(damage, damage->blocks[i].table, &path);
        if (!damage->blocks[i].is_cut || file_is_there(buf_string(&path))) {
            has_cut |= damage->blocks[i].is_cut;
            damage->blocks[kept++] = damage->blocks[i];
        }
        buf_done(&path);
    }
    atomic_store(&damage->count, kept);
    atomic_store(&damage->has_cut, has_cut);
}

enum err rocks_damage_load(struct rocks_damage *damage, struct why *why)
{
    struct buf text = BUF_INIT;
    enum err err = file_read(damage->list, LIST_MAX_BYTES, &text, why);
    const char *line = err == OK ? buf_string(&text) : "";
    unsigned count = 0;
    while (count < DAMAGED_BLOCKS_MAX) {
        unsigned long long table, offset, size;
        uint32_t slot, is_cut;
        int len = 0;
        if (sscanf(line, "%llu %llu %llu %u %u\n%n", &table, &offset, &size, &slot, &is_cut, &len) < 5)
            break; /* an unreadable rest: who reads the block next finds it again */
        damage->blocks[count++] = (struct damaged_block){table, offset, size, slot, is_cut != 0};
        line += len;
    }
    atomic_store(&damage->count, count);
    forget_old(damage);
    buf_done(&text);
    return err == ERR_NOT_FOUND ? OK : err;
}

/* ---- finding blocks --------------------------------------------------------------------------- */
/* "Corruption: block checksum mismatch: ... in DATABASE/000123.sst offset 8177 size 4085" */
static bool parse(const struct rocks_damage *damage, const char *error, struct damaged_block *ret)
{
    const char *path = strstr(error, damage->database);
    unsigned long long table, offset, size;
    if (path == NULL || strncmp(error, "Corruption: block checksum mismatch", 35) != 0 ||
        sscanf(path + strlen(damage->database), "/%llu.sst offset %llu size %llu", &table, &offset, &size) < 3)
        return false;
    *ret = (struct damaged_block){.table = table, .offset = offset, .size = size};
    return true;
}

static struct damaged_block *find_listed(struct rocks_damage *damage, uint64_t table, uint64_t offset)
{
    for (unsigned i = 0; i < damage->count; i++)
        if (damage->blocks[i].table == table && damage->blocks[i].offset == offset)
            return &damage->blocks[i];
    return NULL;
}

enum rocks_noted rocks_damage_note(struct rocks_damage *damage, const char *error, uint32_t met_slot)
{
    struct damaged_block block;
    if (!parse(damage, error, &block))
        return ROCKS_NO_BLOCK;
    block.met_slot = met_slot;
    enum rocks_noted ret = ROCKS_NEW;
    mutex_lock(&damage->lock);
    if (damage->count == DAMAGED_BLOCKS_MAX)
        forget_old(damage);
    struct damaged_block *known = find_listed(damage, block.table, block.offset);
    if (known != NULL && !known->is_cut) {
        ret = ROCKS_KNOWN;
    } else if (known != NULL) {
        known->is_cut = false; /* a crash interrupted that, or it was read before */
    } else if (damage->count == DAMAGED_BLOCKS_MAX) {
        ret = ROCKS_NO_BLOCK; /* it is found again after others were removed */
    } else {
        damage->blocks[damage->count] = block;
        atomic_fetch_add(&damage->count, 1);
    }
    if (ret == ROCKS_NEW && save(damage, NULL) != OK)
        ret = ROCKS_NOT_SAVED;
    mutex_unlock(&damage->lock);
    return ret;
}

bool rocks_damage_get(struct rocks_damage *damage, struct store_damage *ret)
{
    if (atomic_load(&damage->count) == 0)
        return false;
    bool is_there = false;
    mutex_lock(&damage->lock);
    for (unsigned i = 0; i < damage->count && !is_there; i++) {
        const struct damaged_block *block = &damage->blocks[i];
        if (block->is_cut)
            continue;
        *ret = (struct store_damage){.table = block->table,
                                     .offset = block->offset,
                                     .met_slot = block->met_slot,
                                     .is_untested = damage->is_untested};
        is_there = true;
    }
    mutex_unlock(&damage->lock);
    return is_there;
}

/* ---- removing blocks -------------------------------------------------------------------------- */
/* Like RocksDB: the last byte is added to the hash of the others. */
static uint32_t checksum_of(const uint8_t *content, size_t size)
{
    const uint32_t factor = 0x6b9083d9;
    return (uint32_t)hash64_of(bytes_of(content, size), 0) ^ content[size] * factor;
}

static enum err write_empty(int fd, uint64_t offset, size_t size, struct why *why)
{
    uint8_t *content = alloc_zero(size + 1); /* the last byte is the compression: none */
    struct buf bytes = BUF_INIT;
    buf_append(&bytes, content, size + 1);
    buf_put_le32(&bytes, checksum_of(content, size));
    free(content);
    FAILPOINT("store.cut");
    enum err err = file_pwrite(fd, buf_bytes(&bytes), offset, why);
    buf_done(&bytes);
    return err == OK ? file_sync_data(fd, why) : err;
}

/* Reads the block again, because the error may have been temporary, or from before an earlier cut. *ret_must_cut:
 * it is damaged, or has no restart point already. */
static enum err look_again(int fd, uint64_t offset, size_t size, bool *ret_must_cut, struct why *why)
{
    size_t got = 0;
    uint8_t *bytes = alloc(size + TRAILER_BYTES);
    enum err err = file_pread(fd, bytes, size + TRAILER_BYTES, offset, &got, why);
    *ret_must_cut = false;
    if (err == OK && size >= 4 && got == size + TRAILER_BYTES) {
        struct reader trailer = reader_of(bytes_of(bytes + size + 1, TRAILER_BYTES - 1));
        struct reader restarts = reader_of(bytes_of(bytes + size - 4, 4));
        bool is_empty = bytes[size] == 0 && reader_le32(&restarts) == 0;
        *ret_must_cut = is_empty || reader_le32(&trailer) != checksum_of(bytes, size);
    }
    free(bytes);
    return err;
}

static enum err replace_in_table(struct rocks_damage *damage, struct damaged_block *block, struct why *why)
{
    struct buf path = BUF_INIT;
    int fd = -1;
    table_path(damage, block->table, &path);
    enum err err = file_open(buf_string(&path), O_RDWR, 0, &fd, why);
    buf_done(&path);
    if (err == ERR_NOT_FOUND) /* the table was removed, and the block with it */
        return OK;
    if (err == OK && block->size <= BLOCK_MAX_BYTES)
        err = look_again(fd, block->offset, block->size, &block->is_cut, why);
    if (err == OK && block->is_cut) {
        atomic_store(&damage->has_cut, true); /* before anyone can read the empty block */
        err = save(damage, why);
    }
    if (err == OK && block->is_cut)
        err = write_empty(fd, block->offset, block->size, why);
    if (fd >= 0)
        (void)close(fd);
    return err;
}

enum err rocks_damage_cut(struct rocks_damage *damage, const struct store_damage *block, struct why *why)
{
    enum err err = OK;
    mutex_lock(&damage->lock);
    struct damaged_block *at = find_listed(damage, block->table, block->offset);
    if (at != NULL && !at->is_cut) {
        err = replace_in_table(damage, at, why);
        if (err == OK && !at->is_cut) { /* the table is gone, or the block is intact */
            *at = damage->blocks[damage->count - 1];
            atomic_fetch_sub(&damage->count, 1);
            err = save(damage, why);
        }
    }
    mutex_unlock(&damage->lock);
    return err;
}
