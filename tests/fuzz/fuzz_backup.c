/* SPDX-License-Identifier: Apache-2.0 */
/* The input is first read as a backup. Then each five bytes of it change or remove a row of a valid full or
 * differential backup. All checksums are correct. If the END frames are those of the unchanged rows, a restore must accept
 * what the check of `backup verify` accepts. Otherwise they fit the changed rows, and it may refuse them. Its result must
 * accept commands. */
#include "tests/fuzz/fuzz.h"

#include <stdlib.h>
#include <string.h>

#include "memrestore.h"
#include "msg/backup/rows.h"
#include "store/record.h"
#include "wire/chunk.h"
#include "wire/command.h"

enum { CHANGE_BYTES = 5, CHANGES_MAX = 4 };

static const struct channel room = {2, {(const uint8_t *)"room", 4}}, gone = {2, {(const uint8_t *)"gone", 4}};

/* Returns false if the command needs a row that is invalid. */
static bool apply(struct store *store, struct msg *msg, struct command command)
{
    struct row_applied applied;
    struct blob *encoded = command_encode(&command);
    store_last_applied(store, 0, &applied);
    enum err err = msg_apply(msg, 0, applied.index + 1, applied.term + 1, blob_bytes(encoded), NULL, NULL);
    blob_unref(encoded);
    return err == OK && msg_apply_flush(msg, NULL) == OK;
}

/* Leaves rows of every kind. Each round uses other seqs. */
static bool play(struct store *store, struct msg *msg, uint8_t round)
{
    const uint8_t numbers[] = {'a', round, 'b', round, 'c', round, 'd', round};
    const struct bytes ann = bytes_of_string("ann"), job = bytes_of(numbers, 2);
    struct message_body bodies[4];
    for (size_t i = 0; i < ARRAY_LEN(bodies); i++)
        bodies[i] = (struct message_body){ann, ann, bytes_of(numbers + 2 * i, 2), .expire_s = i % 2};
    const struct command_part parts[] = {{room, .messages = bodies, .messages_count = 4},
                                         {gone, .messages = bodies, .messages_count = 1}};
    const struct retention_rule rule = {ann, .limits.max_idle_ms = 1000};
    const struct command commands[] = {
        {COMMAND_APPEND, .append = {parts, 2}},
        {COMMAND_DELETE, COMMAND_CLAMP, .delete_ = {room, &(struct range){round + 1u, round + 1u}, 1}},
        {COMMAND_EDIT, .edit = {room, round + 3u, 1, .payload = job}},
        {COMMAND_DELETE, COMMAND_CLAMP, .delete_ = {gone, &(struct range){1, INT64_MAX}, 1}},
        {COMMAND_FORGET, .forget = {gone, UINT32_MAX, &ann, 1}},
        {COMMAND_SET_RETENTION, .set_retention = {room, .limits.own.max_bytes = 1000}},
        {COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_BEGIN, job, .selection.from_uid = ann}},
        {COMMAND_RULES, .rules = {{round, .items = &rule, .count = 1}, .is_copy = true}},
        {COMMAND_DEDUP_GENERATION, .dedup_generation.window_ms = 1000},
        {COMMAND_RAISE_FLOOR, .raise_floor.floor = round + 1u}};
    bool ret = true;
    for (size_t i = 0; ret && i < ARRAY_LEN(commands); i++)
        ret = apply(store, msg, commands[i]);
    return ret;
}

/* change: the file, the row, the part of the row, the offset in that part, and the new byte. */
static bool change_row(const uint8_t *change, struct buf *key, struct buf *value)
{
    struct buf *part = change[2] % 4 == 0 ? key : value;
    if (change[2] % 16 == 1)
        return false;
    if (change[2] % 16 < 4)
        memset(buf_extend(part, change[3]), change[4], change[3]);
    else if (part->len > 0)
        part->data[change[3] % part->len] = change[4];
    return true;
}

static void add_changed(struct bytes rows, bool is_differential, struct bytes changes, struct chunk_out *out)
{
    struct reader reader = reader_of(rows);
    struct buf key = BUF_INIT, value = BUF_INIT;
    struct chunk_row row;
    for (unsigned number = 0; chunk_row_next(&reader, &row); number++) {
        bool is_kept = true;
        buf_clear(&key);
        buf_clear(&value);
        buf_append_bytes(&key, row.key);
        buf_append(&value, row.value.data, row.value.len - RECORD_CRC_BYTES);
        for (size_t at = 0; at + CHANGE_BYTES <= changes.len && at < CHANGES_MAX * CHANGE_BYTES; at += CHANGE_BYTES)
            if (changes.data[at] % 2 == is_differential && changes.data[at + 1] % 32 == number)
                is_kept &= change_row(changes.data + at, &key, &value);
        record_seal(&value, (enum store_family)row.family, buf_bytes(&key));
        if (is_kept && !chunk_out_add(out, &(struct chunk_row){row.family, buf_bytes(&key), buf_bytes(&value)}))
            abort();
    }
    buf_done(&key);
    buf_done(&value);
}

static struct backup_counts counts_of(struct bytes rows)
{
    struct backup_counts counts = {0};
    struct reader reader = reader_of(rows);
    for (struct chunk_row row; chunk_row_next(&reader, &row);)
        backup_row_count(&row, &counts);
    return counts;
}

/* head: that of the full backup, or zero to make one. Clears *is_verified if the rows do not pass their check. */
static struct restore_source changed_backup(struct msg *msg, struct backup_head *head, struct bytes changes,
                                            bool forges_end, bool *is_verified)
{
    struct backup_writer *writer = backup_writer_new();
    struct msg_backup *backup;
    struct chunk_out chunk = {0};
    struct buf file = BUF_INIT;
    struct bytes rows;
    bool is_last;
    uint64_t since = head->index;
    if (msg_backup_open(msg, 0, since, &backup, NULL) != OK || msg_backup_next(backup, &rows, &is_last, NULL) != OK ||
        !is_last)
        abort();
    struct raft_pos pos = msg_backup_info(backup)->applied;
    *head = (struct backup_head){since != 0, "fuzz", {{1}, 1}, 1, .index = pos.index, .term = pos.term, .since = since};
    add_changed(rows, head->is_differential, changes, &chunk);
    struct backup_counts counts = counts_of(forges_end ? buf_bytes(&chunk.rows) : rows);
    backup_write_begin(writer, head, &file);
    backup_write_rows(writer, buf_bytes(&chunk.rows), &file);
    backup_write_end(writer, counts, &file);
    struct msg_catalog *catalog = msg_catalog_new(backup_scope_of(head));
    if (msg_catalog_add(catalog, buf_bytes(&chunk.rows), NULL) != OK || msg_catalog_end(catalog, counts, NULL) != OK)
        *is_verified = false;
    msg_catalog_free(catalog);
    struct restore_source ret = memrestore_file("backup", buf_bytes(&file));
    msg_backup_close(backup);
    backup_writer_free(writer);
    chunk_out_done(&chunk);
    buf_done(&file);
    return ret;
}

static void read_frames(struct bytes input)
{
    struct backup_reader *reader = backup_reader_new();
    struct backup_frame frame;
    backup_feed(reader, bytes_of_string("LSNP"));
    backup_feed(reader, input);
    while (backup_next(reader, &frame, NULL) == OK && frame.kind != BACKUP_NO_FRAME)
        continue;
    backup_reader_free(reader);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, size);
    struct memdisk *disk = memdisk_new();
    struct store *store = memrestore_open(disk, "fuzz", 1, 1);
    struct msg *msg = memrestore_msg(store);
    struct restore_source sources[2];
    struct memrestore restore;
    struct backup_head head = {0};
    bool forges_end = size % CHANGE_BYTES != 0, is_verified = true;
    read_frames(input);
    for (uint8_t i = 0; i < ARRAY_LEN(sources); i++) {
        if (!play(store, msg, i + 1))
            abort();
        sources[i] = changed_backup(msg, &head, input, forges_end, &is_verified);
    }
    msg_free(msg);
    uint32_t count = size % 2 == 0 ? 2 : 1;
    enum err err = memrestore_run(sources, count, &(struct restore_target){1, 2, 100}, &restore);
    if (is_verified && !forges_end && (err != OK || restore_has_losses(&restore.report)))
        abort();
    if (err == OK) {
        msg = memrestore_msg(restore.store);
        if (!play(restore.store, msg, 3))
            abort();
        msg_free(msg);
    } else if (size < CHANGE_BYTES) {
        abort();
    }
    memrestore_done(&restore);
    for (size_t i = 0; i < ARRAY_LEN(sources); i++)
        restore_close_source(&sources[i]);
    store_close(store);
    memdisk_free(disk);
    return 0;
}
