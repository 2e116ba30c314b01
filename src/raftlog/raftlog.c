/* SPDX-License-Identifier: Apache-2.0 */
/* Writes, reads, and the index of the log: where the entries of each slot are. A batch goes to the end of the last
 * segment. If it does not fit, the segment is sealed, and a new one begins with the bounds and states of all slots.
 * So a segment can be removed as soon as no slot has an entry in it. */
#include "raftlog/raftlog.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "raftlog/internal.h"
#include "sys/failpoint.h"

enum {
    MOVED_MAX_BYTES = 4 << 20,
    PAGE_BYTES = 4096,
    SHORT_WRITE_BLOCKS = 2,
    ZONE_BLOCKS = 16,
    SPARE_FILES = 4,
    SEAL_BYTES = 56,
    READ_BYTES = 1024,
    PLACES_MIN = 16
};

/* ---- the index ------------------------------------------------------------------------------ */
static uint64_t last_of(const struct slot_log *slot)
{
    return slot->base + slot->count;
}

static void drop_all(struct slot_log *slot, uint64_t base, uint64_t term)
{
    slot->first = slot->count = 0;
    slot->base = base;
    slot->base_term = term;
    slot->has_hole = false;
}

/* Entries before base are lost, or the segments that had them were removed. A later RECORD_BASE shows that. */
static void begin_after_hole(struct slot_log *slot, uint64_t base)
{
    bool is_known = base == slot->known_base;
    drop_all(slot, base, is_known ? slot->known_term : 0);
    slot->has_hole = !is_known;
}

static void note_base(struct slot_log *slot, uint64_t index, uint64_t term)
{
    slot->known_base = index;
    slot->known_term = term;
}

static void apply_base(struct slot_log *slot, uint64_t index, uint64_t term)
{
    note_base(slot, index, term);
    if (index < slot->base)
        return; /* a record that is older than the hole */
    uint64_t dropped = index - slot->base;
    if (dropped >= slot->count) {
        drop_all(slot, index, term);
        return;
    }
    slot->first += (uint32_t)dropped;
    slot->count -= (uint32_t)dropped;
    slot->base = index;
    slot->base_term = term;
    slot->has_hole = false;
}

static void apply_cut(struct slot_log *slot, uint64_t from)
{
    slot->cuts += from <= last_of(slot);
    if (from <= slot->base) /* of a hole: the segments with the entries before it were removed */
        begin_after_hole(slot, from - 1);
    else if (from <= last_of(slot))
        slot->count = (uint32_t)(from - slot->base - 1);
}

static void make_room(struct slot_log *slot)
{
    if (slot->first + slot->count < slot->capacity)
        return;
    if (slot->first > slot->count) {
        memcpy(slot->places, slot->places + slot->first, slot->count * sizeof(*slot->places));
        slot->first = 0;
        return;
    }
    slot->capacity = slot->capacity == 0 ? PLACES_MIN : slot->capacity * 2;
    slot->places = alloc_resize(slot->places, slot->capacity, sizeof(*slot->places));
}

static void apply_entry(struct slot_log *slot, uint64_t index, uint64_t place)
{
    apply_cut(slot, index);
    if (index != last_of(slot) + 1)
        begin_after_hole(slot, index - 1);
    make_room(slot);
    slot->places[slot->first + slot->count++] = place;
}

static void apply_bounds(struct slot_log *slot, uint64_t base, uint64_t term, uint64_t last)
{
    note_base(slot, base, term);
    if (last_of(slot) < last && last == base)
        drop_all(slot, base, term);
    else if (last_of(slot) < last)
        begin_after_hole(slot, last);
    else if (base > slot->base)
        apply_base(slot, base, term);
    apply_cut(slot, last + 1);
}

static void apply_record(struct raftlog *log, const struct record *record, uint64_t place)
{
    if (record->slot >= log->slot_count)
        return;
    struct slot_log *slot = &log->slots[record->slot];
    struct reader reader = reader_of(record->body);
    uint64_t a = reader_le64(&reader), b = reader_le64(&reader);
    switch ((enum record_kind)record->kind) {
    case RECORD_ENTRY:
        apply_entry(slot, a, place);
        break;
    case RECORD_STATE:
        slot->state = (struct raftlog_state){a, b, reader_le64(&reader)};
        slot->has_state = true;
        break;
    case RECORD_CUT:
        apply_cut(slot, a);
        break;
    case RECORD_BASE:
        apply_base(slot, a, b);
        break;
    case RECORD_RESET:
        note_base(slot, a, b);
        slot->cuts++;
        drop_all(slot, a, b);
        break;
    case RECORD_BOUNDS:
        apply_bounds(slot, a, b, reader_le64(&reader));
        break;
    case RECORD_START:
    case RECORD_SEAL:
    case RECORD_END:
    case RECORD_KINDS:
        break;
    }
}

void raftlog_apply(struct raftlog *log, struct bytes records, uint64_t place)
{
    for (size_t at = 0; at < records.len;) {
        const uint8_t *head = records.data + at;
        struct record record = {.kind = head[8],
                                .slot = (uint16_t)(head[10] | head[11] << 8),
                                .size = record_size(head)};
        record.body = bytes_of(head + RECORD_HEAD_BYTES, record.size - (uint32_t)RECORD_HEAD_BYTES);
        apply_record(log, &record, place + at);
        at += record.size;
    }
}

/* ---- segments ------------------------------------------------------------------------------- */
void raftlog_add_segment(struct raftlog *log, const struct segment *segment)
{
    log->segments = alloc_grow(log->segments, log->segments_count, &log->segments_capacity,
                               sizeof(*log->segments));
    log->segments[log->segments_count++] = *segment;
}

static struct segment *last_segment(const struct raftlog *log)
{
    return log->segments_count == 0 ? NULL : &log->segments[log->segments_count - 1];
}

static struct segment *segment_of(const struct raftlog *log, uint64_t place)
{
    uint32_t generation = (uint32_t)(place >> 32);
    return &log->segments[generation - log->segments[0].generation];
}

/* Makes the spare segment at least this large. */
static enum err extend_spare(struct raftlog *log, uint64_t bytes, struct why *why)
{
    struct segment *spare = &log->spare;
    enum err err = OK;
    if (spare->file == NULL) {
        err = log->files->ops->open(log->files, log->next_number, true, &spare->file, &spare->bytes,
                                    why);
        if (err != OK)
            return err;
        spare->number = log->next_number++;
    }
    if (spare->bytes < bytes)
        err = log->files->ops->extend(spare->file, bytes, why);
    if (err == OK && spare->bytes < bytes)
        spare->bytes = bytes;
    return err;
}

static uint64_t next_bytes(const struct raftlog *log)
{
    const struct segment *last = last_segment(log);
    uint64_t bytes = last == NULL ? log->files->first_bytes : last->bytes * 2;
    return bytes < log->files->most_bytes ? bytes : log->files->most_bytes;
}

static void put_slots(struct raftlog *log, struct raftlog_batch *batch)
{
    for (uint32_t i = 0; i < log->slot_count; i++) {
        const struct slot_log *slot = &log->slots[i];
        if (slot->has_state)
            raftlog_put_state(batch, i, &slot->state);
        if (last_of(slot) > 0)
            record_put_bounds(batch, i,
                              &(struct raftlog_bounds){.base = slot->base,
                                                       .base_term = slot->base_term,
                                                       .last = last_of(slot)});
    }
}

static enum err seal(struct raftlog *log, struct why *why)
{
    struct segment *last = last_segment(log);
    if (last == NULL)
        return OK;
    if (log->is_sealed) /* by the process before, which may have ended before the sync */
        return log->files->ops->write(last->file, BYTES_NONE, log->end, true, why);
    struct raftlog_batch batch = {0};
    record_put_seal(&batch);
    record_put_end(&batch);
    (void)record_finish(&batch, place_of(last->generation, log->end), log->durable, log->chain);
    enum err err =
        log->files->ops->write(last->file, buf_bytes(&batch.records), log->end, true, why);
    raftlog_batch_done(&batch);
    return err;
}

/* Seals the last segment, and begins the next one, with room for `more` bytes. */
static enum err begin_segment(struct raftlog *log, size_t more, struct why *why)
{
    struct segment *last = last_segment(log);
    struct buf start = BUF_INIT;
    uint32_t generation = last == NULL ? 1 : last->generation + 1;
    raftlog_batch_clear(&log->own);
    put_slots(log, &log->own);
    if (log->own.count == 0) /* every segment begins with a write */
        record_put_bounds(&log->own, 0, &(struct raftlog_bounds){0});
    record_put_end(&log->own);
    uint64_t bytes = next_bytes(log);
    uint64_t needed = SEGMENT_HEAD_BYTES + log->own.records.len + more + SEAL_BYTES;
    while (bytes < needed)
        bytes *= 2;
    enum err err = extend_spare(log, bytes, why);
    if (err == ERR_DISK_FULL) /* a short one will do */
        err = extend_spare(log, (needed + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES, why);
    if (err == OK)
        err = seal(log, why);
    FAILPOINT("raftlog.sealed");
    if (err == OK) {
        log->durable = place_of(generation, 0);
        log->chain =
            record_finish(&log->own, place_of(generation, SEGMENT_HEAD_BYTES), log->durable, 0);
        record_put_segment(&start, generation);
        buf_append_bytes(&start, buf_bytes(&log->own.records));
        err = log->files->ops->write(log->spare.file, buf_bytes(&start), 0, false, why);
    }
    if (err == OK) {
        log->end = (uint32_t)start.len;
        log->is_sealed = false;
        log->spare.generation = generation;
        mutex_lock(&log->lock);
        raftlog_add_segment(log, &log->spare);
        mutex_unlock(&log->lock);
        log->spare = (struct segment){0};
    }
    buf_done(&start);
    return err;
}

/* ---- removal -------------------------------------------------------------------------------- */
/* The generation of the oldest segment in which a slot has an entry. */
static uint32_t oldest_needed(const struct raftlog *log)
{
    uint32_t ret = last_segment(log)->generation;
    for (uint32_t i = 0; i < log->slot_count; i++) {
        const struct slot_log *slot = &log->slots[i];
        uint32_t generation = slot->count == 0 ? ret : (uint32_t)(slot->places[slot->first] >> 32);
        ret = generation < ret ? generation : ret;
    }
    return ret;
}

/* Takes the first segment out of the list if nothing needs it. */
static bool take_unneeded(struct raftlog *log, struct segment *ret)
{
    mutex_lock(&log->lock);
    bool is_unneeded =
        log->segments[0].generation < oldest_needed(log) && log->segments[0].readers == 0;
    if (is_unneeded) {
        *ret = log->segments[0];
        log->segments_count--;
        memmove(log->segments, log->segments + 1, log->segments_count * sizeof(*log->segments));
    }
    mutex_unlock(&log->lock);
    return is_unneeded;
}

static enum err drop_spare(struct raftlog *log, struct why *why)
{
    struct segment spare = log->spare;
    if (spare.file == NULL)
        return OK;
    log->spare = (struct segment){0};
    log->files->ops->close(spare.file);
    return log->files->ops->remove(log->files, spare.number, why);
}

/* What allows the removal is durable. One segment is used again. */
static enum err remove_unneeded(struct raftlog *log, struct why *why)
{
    static const uint8_t unused[SEGMENT_HEAD_BYTES];
    struct segment old;
    enum err err = OK;
    while (err == OK && take_unneeded(log, &old)) {
        if (log->spare.file == NULL && old.bytes == log->files->most_bytes &&
            !log->keeps_no_spare) {
            log->spare = old; /* without its header it is not taken for a part of the log */
            log->spare.is_reused = true;
            err = log->files->ops->write(old.file, bytes_of(unused, sizeof(unused)), 0, true, why);
            continue;
        }
        log->files->ops->close(old.file);
        err = log->files->ops->remove(log->files, old.number, why);
    }
    log->keeps_no_spare &= log->segments_count > 1;
    return err;
}

/* ---- writes --------------------------------------------------------------------------------- */
static bool fits(const struct raftlog *log, size_t bytes)
{
    const struct segment *last = last_segment(log);
    return last != NULL && !log->is_sealed && log->end + bytes + SEAL_BYTES <= last->bytes;
}

/* The first write to a block also changes the metadata of the file, and the sync must write that, too. So a short write
 * that enters a zone fills the rest of the zone with zeros: the next syncs then write only data. Long writes need few
 * syncs per zone, and would only write each byte twice.
 *
 * Each block is a write of its own. After a larger write, Linux can cache the zone as one large page, and some file
 * systems then write all of it with each sync. */
static enum err write_zeros_ahead(struct raftlog *log, size_t bytes, struct why *why)
{
    static const uint8_t zeros[PAGE_BYTES];
    const struct segment *last = last_segment(log);
    uint64_t block = log->files->block_bytes, zone = ZONE_BLOCKS * block, end = log->end + bytes;
    if (last->is_reused || bytes > SHORT_WRITE_BLOCKS * block || end / zone == log->end / zone)
        return OK;
    assert(block <= sizeof(zeros));
    enum err err = OK;
    for (uint64_t at = (end / block + 1) * block;
         err == OK && at % zone != 0 && at + block <= last->bytes; at += block)
        err = log->files->ops->write(last->file, bytes_of(zeros, block), at, false, why);
    return err;
}

static enum err write_locked(struct raftlog *log, struct raftlog_batch *batch, bool sync,
                             struct why *why)
{
    if (batch->count > 0)
        record_put_end(batch);
    size_t bytes = batch->records.len;
    enum err err = OK;
    if (!fits(log, bytes))
        err = begin_segment(log, bytes, why);
    if (err == OK)
        err = write_zeros_ahead(log, bytes, why);
    if (err != OK)
        return err;
    struct segment *last = last_segment(log);
    uint64_t place = place_of(last->generation, log->end);
    if (sync && bytes == 0 && place == log->durable)
        return OK;
    uint32_t chain =
        bytes == 0 ? log->chain : record_finish(batch, place, log->durable, log->chain);
    FAILPOINT("raftlog.write");
    err = log->files->ops->write(last->file, buf_bytes(&batch->records), log->end, sync, why);
    if (err != OK)
        return err;
    log->chain = chain;
    log->end += (uint32_t)bytes;
    mutex_lock(&log->lock);
    raftlog_apply(log, buf_bytes(&batch->records), place);
    mutex_unlock(&log->lock);
    if (sync)
        log->durable = place + bytes;
    if (sync || MUTANT(files_go_early))
        err = remove_unneeded(log, why);
    return err;
}

enum err raftlog_write(struct raftlog *log, struct raftlog_batch *batch, bool sync, struct why *why)
{
    assert(!log->read_only);
    mutex_lock(&log->write_lock);
    enum err err = write_locked(log, batch, sync, why);
    mutex_unlock(&log->write_lock);
    raftlog_batch_clear(batch);
    return err;
}

void raftlog_pretend(struct raftlog *log, struct raftlog_batch *batch)
{
    if (batch->count > 0) {
        record_put_end(batch);
        raftlog_apply(log, buf_bytes(&batch->records), 0);
    }
    raftlog_batch_clear(batch);
}

/* ---- entries that keep old files ------------------------------------------------------------ */
static enum err put_again(struct raftlog *log, uint32_t number, struct raftlog_batch *batch)
{
    const struct slot_log *slot = &log->slots[number];
    struct buf buf = BUF_INIT;
    struct raftlog_entry entry;
    uint64_t first = slot->base + 1, last = last_of(slot);
    enum err err = OK;
    for (uint64_t i = first; err == OK && i <= last && batch->records.len <= MOVED_MAX_BYTES; i++) {
        err = raftlog_read(log, number, i, &buf, &entry);
        if (err == OK)
            raftlog_put_entry(batch, number, &entry);
    }
    buf_done(&buf);
    return err;
}

/* Writes all entries of the slot again. The first one replaces all, so they must be one write. */
static enum err move_locked(struct raftlog *log, uint32_t number, struct why *why)
{
    struct slot_log *slot = &log->slots[number];
    struct raftlog_batch batch = {0};
    if (slot->count == 0 || (slot->is_unmovable && slot->unmovable_base == slot->base))
        return OK;
    enum err err = put_again(log, number, &batch);
    slot->is_unmovable = err == ERR_CORRUPT || batch.records.len > MOVED_MAX_BYTES;
    slot->unmovable_base = slot->base;
    if (slot->is_unmovable)
        err = OK; /* a damaged entry does no harm if it is applied */
    else if (err == OK)
        err = write_locked(log, &batch, false, why);
    else
        (void)why_set(why, err, "cannot read the Raft log of slot %u", number);
    raftlog_batch_done(&batch);
    return err;
}

enum err raftlog_move(struct raftlog *log, uint32_t number, struct why *why)
{
    mutex_lock(&log->write_lock);
    enum err err = move_locked(log, number, why);
    if (err == OK)
        err = write_locked(log, &(struct raftlog_batch){0}, true, why);
    mutex_unlock(&log->write_lock);
    return err;
}

static enum err renew_locked(struct raftlog *log, struct why *why)
{
    log->keeps_no_spare = true; /* until the old files are gone */
    enum err err = drop_spare(log, why);
    if (err == OK)
        err = begin_segment(log, 0, why);
    if (err == ERR_DISK_FULL)
        return OK;
    for (uint32_t i = 0; err == OK && i < log->slot_count; i++)
        err = move_locked(log, i, why);
    return err == OK ? write_locked(log, &(struct raftlog_batch){0}, true, why) : err;
}

enum err raftlog_renew(struct raftlog *log, struct why *why)
{
    mutex_lock(&log->write_lock);
    enum err err = renew_locked(log, why);
    mutex_unlock(&log->write_lock);
    return err;
}

/* ---- reads ---------------------------------------------------------------------------------- */
void raftlog_get_bounds(struct raftlog *log, uint32_t number, struct raftlog_bounds *ret)
{
    assert(number < log->slot_count);
    mutex_lock(&log->lock);
    const struct slot_log *slot = &log->slots[number];
    *ret = (struct raftlog_bounds){.base = slot->base,
                                   .base_term = slot->base_term,
                                   .last = last_of(slot),
                                   .has_state = slot->has_state,
                                   .has_hole = slot->has_hole,
                                   .cuts = slot->cuts};
    mutex_unlock(&log->lock);
}

void raftlog_get_state(struct raftlog *log, uint32_t number, struct raftlog_state *ret)
{
    assert(number < log->slot_count);
    mutex_lock(&log->lock);
    *ret = log->slots[number].state;
    mutex_unlock(&log->lock);
}

/* The first read takes a short record whole. */
static enum err read_record(struct raftlog *log, struct log_file *file, uint64_t bytes_left,
                            uint64_t offset, struct buf *buf, struct why *why)
{
    size_t first = bytes_left < READ_BYTES ? (size_t)bytes_left : READ_BYTES;
    buf_clear(buf);
    enum err err = log->files->ops->read(file, buf_extend(buf, first), first, offset, why);
    if (err != OK)
        return err;
    uint32_t size = record_size(buf->data);
    if (size > bytes_left)
        return ERR_CORRUPT;
    if (size <= first)
        return OK;
    return log->files->ops->read(file, buf_extend(buf, size - first), size - first, offset + first,
                                 why);
}

enum err raftlog_read(struct raftlog *log, uint32_t number, uint64_t index, struct buf *buf,
                      struct raftlog_entry *ret)
{
    assert(number < log->slot_count);
    mutex_lock(&log->lock);
    const struct slot_log *slot = &log->slots[number];
    if (index <= slot->base || index > last_of(slot)) {
        mutex_unlock(&log->lock);
        return ERR_NOT_FOUND;
    }
    uint64_t place = slot->places[slot->first + (index - slot->base - 1)];
    struct segment *segment = segment_of(log, place);
    struct log_file *file = segment->file;
    uint64_t offset = place & UINT32_MAX, left = segment->bytes - offset;
    segment->readers++;
    mutex_unlock(&log->lock);

    struct record record;
    enum err err = read_record(log, file, left, offset, buf, NULL);
    mutex_lock(&log->lock);
    segment_of(log, place)->readers--; /* the list may have moved */
    mutex_unlock(&log->lock);
    if (err != OK)
        return err;
    if (!record_parse(buf_bytes(buf), place, &record) || record.kind != RECORD_ENTRY ||
        record.slot != number)
        return ERR_CORRUPT;
    struct reader reader = reader_of(record.body);
    ret->index = reader_le64(&reader);
    ret->term = reader_le64(&reader);
    ret->kind = record.entry_kind;
    ret->payload = reader_bytes(&reader, reader_left(&reader));
    return ret->index == index ? OK : ERR_CORRUPT;
}

/* ---- size ----------------------------------------------------------------------------------- */
uint64_t raftlog_bytes(struct raftlog *log)
{
    uint64_t ret = 0;
    mutex_lock(&log->lock);
    for (uint32_t i = 0; i < log->segments_count; i++)
        ret += log->segments[i].bytes;
    mutex_unlock(&log->lock);
    return ret;
}

void raftlog_get_files(struct raftlog *log, uint32_t *ret_oldest, uint32_t *ret_newest)
{
    mutex_lock(&log->lock);
    bool is_empty = log->segments_count == 0;
    *ret_oldest = is_empty ? 0 : log->segments[0].generation;
    *ret_newest = is_empty ? 0 : last_segment(log)->generation;
    mutex_unlock(&log->lock);
}

uint64_t raftlog_oldest(struct raftlog *log, uint32_t number, uint64_t entries_bytes)
{
    if (raftlog_bytes(log) <= 2 * entries_bytes + (uint64_t)SPARE_FILES * log->files->most_bytes)
        return 0;
    mutex_lock(&log->lock);
    const struct slot_log *slot = &log->slots[number];
    uint32_t low = 0, high = log->segments_count < 2 ? 0 : slot->count;
    while (low < high) { /* places ascend, but for entries that were replaced */
        uint32_t middle = low + (high - low) / 2;
        if (slot->places[slot->first + middle] >> 32 == log->segments[0].generation)
            low = middle + 1;
        else
            high = middle;
    }
    uint64_t ret = low == 0 ? 0 : slot->base + low;
    mutex_unlock(&log->lock);
    return ret;
}

/* ---- open and close ------------------------------------------------------------------------- */
enum err raftlog_open(struct log_files *files, uint32_t slot_count, bool creates, bool read_only,
                      struct raftlog **ret, struct why *why)
{
    struct raftlog *log = alloc_zero(sizeof(*log));
    mutex_init(&log->write_lock);
    mutex_init(&log->lock);
    log->files = files;
    log->slot_count = slot_count;
    log->read_only = files->read_only = read_only;
    log->slots = alloc_array(slot_count, sizeof(*log->slots));
    log->next_number = 1;
    enum err err = raftlog_load(log, why);
    if (err == OK && log->segments_count == 0 && !creates)
        err = ERR_NOT_FOUND;
    if (err == OK && log->segments_count == 0) {
        err = begin_segment(log, 0, why);
        if (err == OK)
            err = raftlog_write(log, &(struct raftlog_batch){0}, true, why);
    }
    if (err != OK) {
        raftlog_close(log);
        return err;
    }
    *ret = log;
    return OK;
}

void raftlog_close(struct raftlog *log)
{
    if (log == NULL)
        return;
    for (uint32_t i = 0; i < log->segments_count; i++)
        log->files->ops->close(log->segments[i].file);
    if (log->spare.file != NULL)
        log->files->ops->close(log->spare.file);
    for (uint32_t i = 0; i < log->slot_count; i++)
        free(log->slots[i].places);
    log->files->ops->free(log->files);
    raftlog_batch_done(&log->own);
    buf_done(&log->strays);
    mutex_done(&log->write_lock);
    mutex_done(&log->lock);
    free(log->segments);
    free(log->slots);
    free(log);
}

enum err raftlog_sweep(struct raftlog *log, struct why *why)
{
    enum err err = OK;
    for (size_t at = 0; err == OK && at < log->strays.len; at += sizeof(uint32_t)) {
        uint32_t number;
        memcpy(&number, log->strays.data + at, sizeof(number));
        err = log->files->ops->remove(log->files, number, why);
    }
    buf_clear(&log->strays);
    return err;
}

bool raftlog_is_damaged(const struct raftlog *log)
{
    return log->is_damaged;
}
