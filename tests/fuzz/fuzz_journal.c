/* SPDX-License-Identifier: Apache-2.0 */
/* A journal of deletes, as `lethed restore` reads it. The first byte chooses the number of
 * slots, the rest is the file. It is refused with an error that names file and line, or each
 * line is a record within its bounds. Written in reverse order, the file gives the same result. */
#include "tests/fuzz/fuzz.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "text/jwrite.h"
#include "rescue/journal.h"

static void demand(bool holds)
{
    if (!holds)
        abort();
}

static enum err read_file(struct journal *journal, struct bytes text, uint32_t slots)
{
    char path[64];
    struct why why = {.err = OK};
    int fd = memfd_create("journal", 0);
    demand(fd >= 0 && write(fd, text.data, text.len) == (ssize_t)text.len);
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    enum err err = journal_read(journal, path, slots, &why);
    demand(err == OK || (err == ERR_CORRUPT && why.err == err && strstr(why.text, path) != NULL &&
                         strstr(why.text, ", line ") != NULL));
    close(fd);
    return err;
}

/* Lines that are not blank. */
static uint32_t count_lines(struct bytes text)
{
    uint32_t ret = 0;
    for (size_t i = 0; i < text.len; i++)
        ret += text.data[i] == '\n' && i > 0 && text.data[i - 1] != '\n';
    return ret;
}

static void demand_bounds(const struct journal_record *record, uint32_t slots)
{
    demand(record->slot < slots);
    if (record->is_mark) {
        demand(record->after_index <= record->log_index && record->ranges_count == 0);
        return;
    }
    demand(record->after_index < record->log_index && record->ranges_count > 0);
    if (record->channel.id.len == 0) {
        demand(record->trace.number != 0);
    } else {
        demand(channel_check(record->channel, NULL) == OK);
        demand(channel_slot(record->channel, slots) == record->slot);
    }
    for (uint32_t i = 0; i < record->ranges_count; i++) {
        const struct range *range = &record->ranges[i];
        demand(range->start > (i == 0 ? 0 : range[-1].end) && range->end >= range->start);
    }
}

/* Appends the line that a node exports for this record. */
static void put_line(struct buf *buf, const struct journal_record *record)
{
    buf_put_u8(buf, '{');
    jwrite_member_u64(buf, "slot", record->slot);
    jwrite_member_u64(buf, "after_index", record->after_index);
    jwrite_member_u64(buf, record->is_mark ? "through_index" : "log_index", record->log_index);
    if (!record->is_mark) {
        jwrite_member_u64(buf, "channel_type", record->channel.type);
        jwrite_member_string(buf, "channel_id", record->channel.id);
        jwrite_member_u64(buf, "channel_number", record->trace.number);
        jwrite_member_u64(buf, "channel_hash", record->trace.hash);
        jwrite_member_bool(buf, "forgets", record->trace.is_last);
        jwrite_member_u64(buf, "deleted_at", record->deleted_at_ms);
        jwrite_member_string(buf, "operator", record->origin.operator_name);
        jwrite_member_string(buf, "reason", record->origin.reason);
        jwrite_member_string(buf, "request_id", record->origin.request_id);
        jwrite_key(buf, "ranges");
        for (uint32_t i = 0; i < record->ranges_count; i++)
            buf_printf(buf, "%s[%llu,%llu]", i == 0 ? "[" : ",", (unsigned long long)record->ranges[i].start,
                       (unsigned long long)record->ranges[i].end);
        buf_put_u8(buf, ']');
    }
    buf_append_string(buf, "}\n");
}

/* Compares everything except strings. If a delete has two lines, the strings of either may be
 * used. */
static void same(const struct journal_record *a, const struct journal_record *b)
{
    demand(a->slot == b->slot && a->is_mark == b->is_mark && a->log_index == b->log_index);
    demand(a->after_index == b->after_index && a->deleted_at_ms == b->deleted_at_ms);
    demand(a->ranges_count == b->ranges_count);
    demand(a->is_mark || channel_is_equal(a->channel, b->channel));
    for (uint32_t i = 0; i < a->ranges_count; i++)
        demand(a->ranges[i].start == b->ranges[i].start && a->ranges[i].end == b->ranges[i].end);
}

/* The records of each slot must be contiguous and in ascending order. */
static void demand_order(const struct journal *journal, uint32_t slots)
{
    uint32_t from = 0, to = 0, before = 0;
    for (uint32_t slot = 0; slot < slots; slot++) {
        journal_slot(journal, slot, &from, &to);
        demand(from == before && to >= from);
        for (uint32_t i = from; i < to; i++) {
            const struct journal_record *record = &journal->records[i];
            demand(record->slot == slot);
            demand(i == from || record->log_index >= record[-1].log_index);
        }
        before = to;
    }
    demand(before == journal->count);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct journal journal, again;
    struct buf text = BUF_INIT;
    if (size == 0)
        return 0;
    uint32_t slots = 1 + data[0] % 3;
    struct bytes file = bytes_of(data + 1, size - 1);
    journal_init(&journal);
    journal_init(&again);
    if (read_file(&journal, file, slots) == OK) {
        demand(journal.count <= count_lines(file)); /* jobs and limits are no records */
        for (uint32_t i = journal.count; i > 0; i--) {
            demand_bounds(&journal.records[i - 1], slots);
            put_line(&text, &journal.records[i - 1]);
        }
        demand(read_file(&again, buf_bytes(&text), slots) == OK && again.count == journal.count);
        enum err err = journal_sort(&journal, NULL);
        demand(err == OK || err == ERR_CORRUPT);
        demand(journal_sort(&again, NULL) == err);
        if (err == OK) {
            demand(journal.count == again.count);
            for (uint32_t i = 0; i < journal.count; i++)
                same(&journal.records[i], &again.records[i]);
            demand_order(&journal, slots);
        }
    }
    journal_done(&journal);
    journal_done(&again);
    buf_done(&text);
    return 0;
}
