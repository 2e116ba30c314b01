/* SPDX-License-Identifier: Apache-2.0 */
/* Writes and reads the Raft logs of all slots, and keeps track of where each entry is. */
#include "raftlog/raftlog.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "raftlog/internal.h"
#include "sys/failpoint.h"

enum {
    RENEWED_FILES_MAX = 16, /* see renew_step */
    GAP_MAX = 1 << 20,      /* more entries than a segment can have */
    CUTS_MASK = INT32_MAX,  /* the count of a slot's cuts has 31 bits */
    PAGE_BYTES = 4096,      /* the size of a segment is a multiple of this */
    SHORT_WRITE_BLOCKS = 2, /* for this and ZONE_BLOCKS, see write_zeros_ahead */
    ZONE_BLOCKS = 16,
    WASTED_FILES_MAX = 4,     /* the number of segments that the log may waste before entries are moved */
    SEAL_BYTES = 80,          /* the size of the write that seals a segment */
    FIRST_READ_BYTES = 1024,  /* the size of the first read of a record */
    CHUNK_BYTES = 16384,      /* a move reads a segment in units of this size; see read_chunks */
    BATCHES_PER_SEGMENT = 16, /* a move writes a batch when it has this share of a full segment */
    FILE_OFFSETS_MIN = 16     /* the least free space, in elements, that resize_file_offsets leaves */
};

/* ---- the index ------------------------------------------------------------------------------ */
static uint64_t last_index_of(const struct slot_log *slot)
{
    return slot->base + slot->count;
}

/* Returns the element of the index that holds the file offset of an entry. The entry must be in the slot's log. */
static uint64_t *file_offset_at(const struct slot_log *slot, uint64_t index)
{
    return &slot->file_offsets[slot->first + (index - slot->base - 1)];
}

static uint32_t generation_of(uint64_t file_offset)
{
    return (uint32_t)(file_offset >> 32);
}

static uint64_t offset_in_segment(uint64_t file_offset)
{
    return file_offset & UINT32_MAX;
}

/* Returns the segment that contains a file offset. The pointer is valid until log->segments changes. */
static struct segment *segment_of(const struct raftlog *log, uint64_t file_offset)
{
    return &log->segments[generation_of(file_offset) - log->segments[0].generation];
}

/* Sets the file offset of an entry, at its element `at` of the index; 0 means none. Updates the entry counts of the old
 * and the new segment, which show when a segment can be removed. */
static void set_file_offset(struct raftlog *log, uint64_t *at, uint64_t file_offset)
{
    if (*at != 0)
        segment_of(log, *at)->entries--;
    if (file_offset != 0)
        segment_of(log, file_offset)->entries++;
    *at = file_offset;
}

/* Gives an existing entry a new file offset, after a move; or the file offset 0, if it is lost. Normally a later entry
 * has a higher file offset, and searches rely on that above the index unordered_to. So that index is raised to this
 * entry. */
static void replace_file_offset(struct raftlog *log, struct slot_log *slot, uint64_t index, uint64_t file_offset)
{
    set_file_offset(log, file_offset_at(slot, index), file_offset);
    slot->unordered_to = MAX(index, slot->unordered_to);
}

/* Moves the used elements of a slot's array of file offsets to its front, and resizes it to their number plus an
 * eighth. Doubling would waste too much memory, because a busy node has millions of entries. */
static void resize_file_offsets(struct slot_log *slot)
{
    if (slot->first > 0)
        memmove(slot->file_offsets, slot->file_offsets + slot->first, slot->count * sizeof(*slot->file_offsets));
    slot->first = 0;
    slot->capacity = slot->count + slot->count / 8 + FILE_OFFSETS_MIN;
    slot->file_offsets = alloc_resize(slot->file_offsets, slot->capacity, sizeof(*slot->file_offsets));
}

/* Adds an entry at the end of the slot's index. File offset 0 adds a lost entry. */
static void append_file_offset(struct raftlog *log, struct slot_log *slot, uint64_t file_offset)
{
    if (slot->first + slot->count == slot->capacity)
        resize_file_offsets(slot);

    uint64_t *at = &slot->file_offsets[slot->first + slot->count++];
    *at = 0; /* the new element has no old file offset for set_file_offset to release */
    set_file_offset(log, at, file_offset);

    /* Searches assume that the file offsets ascend above the entry unordered_to. File offset 0 breaks that order. */
    if (file_offset == 0)
        slot->unordered_to = last_index_of(slot);
}

/* Removes the entries after `last` from the slot's index. */
static void drop_after(struct raftlog *log, struct slot_log *slot, uint64_t last)
{
    for (; slot->count > 0 && last_index_of(slot) > last; slot->count--)
        set_file_offset(log, file_offset_at(slot, last_index_of(slot)), 0);
    slot->unordered_to = MIN(slot->unordered_to, last);
}

/* Empties the slot's index, and sets a new base. */
static void drop_all(struct raftlog *log, struct slot_log *slot, uint64_t base, uint64_t term)
{
    drop_after(log, slot, 0);
    slot->first = 0;
    slot->base = base;
    slot->base_term = term;
}

/* Truncates or extends a slot's index so that it ends at the entry `last`. For example, if it ends at 5 and `last` is
 * 8, the entries 6 to 8 are added as lost. Such a gap is normal while the log is loaded: the segment that had these
 * entries was deleted, and a later record will either supply their copies or remove them.
 *
 * gap_max is the most entries that may be added in this way. */
static void set_last_index(struct raftlog *log, struct slot_log *slot, uint64_t last, uint64_t gap_max)
{
    /* If `last` is below the base or too far ahead, damage has destroyed a record that changed the base. The real base
     * is then unknown (term 0). Put it at last - 1, so that the loop below adds `last` as a lost entry, which shows
     * that something is missing. */
    uint64_t gap = last > last_index_of(slot) ? last - last_index_of(slot) : 0;
    if (last < slot->base || gap > gap_max)
        drop_all(log, slot, /* base */ last == 0 ? 0 : last - 1, /* term */ 0);

    drop_after(log, slot, last);
    while (last_index_of(slot) < last)
        append_file_offset(log, slot, 0);
}

/* Removes the entries up to and including `index` from the slot's log in memory, so that `index` becomes the base. Does
 * nothing if the base is higher already. */
static void apply_base(struct raftlog *log, struct slot_log *slot, uint64_t index, uint64_t term)
{
    if (index < slot->base)
        return;

    if (index >= last_index_of(slot))
        drop_all(log, slot, index, term);

    /* If entries remain, drop those up to `index` one by one, so that set_file_offset lowers the entry count of each
     * one's segment. */
    while (slot->base < index) {
        set_file_offset(log, &slot->file_offsets[slot->first], 0);
        slot->base++;
        slot->first++;
        slot->count--;
    }
    slot->base_term = term;

    /* Give back the memory if more than half of the array is unused. */
    if (slot->capacity / 2 > slot->count + FILE_OFFSETS_MIN)
        resize_file_offsets(slot);
}

/* Keeps entries from coming back if damage has destroyed the record of the cut that removed them. Called for each
 * record of the slot, with the `cuts` field of its header.
 *
 * That field says how many cuts were written before the record. slot->cuts says how many have been seen. If they
 * differ, a cut is missing. It can have removed any entry that was not committed, so all those are dropped. */
static void detect_missing_cut(struct raftlog *log, struct slot_log *slot, uint32_t cuts)
{
    uint32_t earlier_cuts = cuts >> 1;
    bool is_cut = cuts & 1;
    if (earlier_cuts != slot->cuts)
        drop_after(log, slot, slot->state.commit);
    slot->cuts = (earlier_cuts + is_cut) & CUTS_MASK;
}

/* Returns the slot of the record that begins at `head`. Returns NULL if this kind of record has no slot, or if the
 * slot's number is out of range. */
static struct slot_log *slot_of(const struct raftlog *log, const uint8_t *head)
{
    enum record_kind kind = head[RECORD_KIND_AT];
    if (kind == RECORD_START || kind == RECORD_SEAL || kind == RECORD_END)
        return NULL;

    uint32_t slot_number = (uint32_t)(head[RECORD_SLOT_AT] | head[RECORD_SLOT_AT + 1] << 8);
    return slot_number < log->slot_count ? &log->slots[slot_number] : NULL;
}

/* Updates the slot's state in memory from one record, which has just been written or is being loaded at the start.
 * `head` points to the record. */
static void apply_record(struct raftlog *log, struct slot_log *slot, const uint8_t *head, uint64_t file_offset)
{
    struct reader reader = reader_of(bytes_of(head + RECORD_CUTS_AT, record_size(head) - (uint32_t)RECORD_CUTS_AT));
    detect_missing_cut(log, slot, reader_le32(&reader));

    /* The bodies have these 64-bit numbers:
     * - ENTRY, MOVED, BASE, RESET: index, term.
     * - BOUNDS: index and term of the base, last index.
     * - CUT: index. The read of `term` then fails harmlessly.
     * - STATE: term, vote, commit index. This case ignores `index` and `term`, and reads from `body` instead. */
    struct reader body = reader;
    uint64_t index = reader_le64(&reader), term = reader_le64(&reader);

    /* A gap larger than the last argument of set_last_index is treated as damage. */
    switch ((enum record_kind)head[RECORD_KIND_AT]) {
    case RECORD_ENTRY:
        set_last_index(log, slot, index - 1, GAP_MAX);
        append_file_offset(log, slot, file_offset);
        break;
    case RECORD_MOVED:
        /* While the log is loaded, this copy can be the first record of the entry, because the segment with the
         * original was deleted. Then extend the slot's index to include it. */
        if (index > last_index_of(slot))
            set_last_index(log, slot, index, GAP_MAX);
        if (index > slot->base)
            replace_file_offset(log, slot, index, file_offset);
        break;
    case RECORD_STATE:
        slot->state.term = reader_le64(&body);
        slot->state.vote = reader_le64(&body);
        slot->state.commit = reader_le64(&body);
        slot->has_state = true;
        break;
    case RECORD_CUT:
        if (index <= last_index_of(slot))
            set_last_index(log, slot, index - 1, /* gap_max */ 0);
        break;
    case RECORD_BASE:
        apply_base(log, slot, index, term);
        break;
    case RECORD_RESET:
        drop_all(log, slot, index, term);
        break;
    case RECORD_BOUNDS:
        /* This record overrides the base that was loaded before. apply_base cannot lower a base, but drop_all can. */
        if (index < slot->base)
            drop_all(log, slot, index, term);
        apply_base(log, slot, index, term);
        /* The last index is the third number of the body. The gap can be the slot's whole log. */
        set_last_index(log, slot, reader_le64(&reader), /* gap_max */ INT32_MAX);
        break;
    case RECORD_START:
    case RECORD_SEAL:
    case RECORD_END:
    case RECORD_KINDS:
        break;
    }
}

void raftlog_apply(struct raftlog *log, struct bytes records, uint64_t file_offset)
{
    for (size_t at = 0; at < records.len; at += record_size(records.data + at)) {
        struct slot_log *slot = slot_of(log, records.data + at);
        if (slot != NULL)
            apply_record(log, slot, records.data + at, file_offset + at);
    }
}

/* Fills in the `cuts` field in the header of each record, before a batch is written. detect_missing_cut reads it. */
static void fill_cut_counts(struct raftlog *log, struct buf *records)
{
    /* A slot's real count and last index change only after the write. So first make working copies of them, batch_cuts
     * and batch_last, for each slot in the batch. Records such as START and END have no slot. */
    for (size_t at = 0; at < records->len; at += record_size(records->data + at)) {
        struct slot_log *slot = slot_of(log, records->data + at);
        if (slot != NULL) {
            slot->batch_cuts = slot->cuts;
            slot->batch_last = last_index_of(slot);
        }
    }

    /* Then fill in each field, and update the copies. The body of each kind of cut begins with an index. */
    for (size_t at = 0; at < records->len; at += record_size(records->data + at)) {
        const uint8_t *head = records->data + at;
        struct slot_log *slot = slot_of(log, head);
        if (slot == NULL)
            continue;

        struct reader body = reader_of(bytes_of(head + RECORD_HEAD_BYTES, sizeof(uint64_t)));
        uint64_t index = reader_le64(&body);
        enum record_kind kind = head[RECORD_KIND_AT];
        bool replaces = kind == RECORD_ENTRY && index <= slot->batch_last;
        bool is_cut = kind == RECORD_CUT || kind == RECORD_RESET || replaces;

        buf_set_le32(records, at + RECORD_CUTS_AT, slot->batch_cuts << 1 | is_cut);
        slot->batch_cuts += is_cut;
        if (kind == RECORD_CUT)
            slot->batch_last = index - 1;
        else if (kind == RECORD_ENTRY || kind == RECORD_RESET)
            slot->batch_last = index;
    }
}

/* ---- segments ------------------------------------------------------------------------------- */
void raftlog_add_segment(struct raftlog *log, const struct segment *segment)
{
    log->segments = alloc_grow(log->segments, log->segments_count, &log->segments_capacity, sizeof(*log->segments));
    log->segments[log->segments_count++] = *segment;
}

static struct segment *last_segment(const struct raftlog *log)
{
    return log->segments_count == 0 ? NULL : &log->segments[log->segments_count - 1];
}

/* Makes the spare file, which becomes the next segment, at least this large. Creates the file if there is none. */
static enum err extend_spare(struct raftlog *log, uint64_t bytes, struct why *why)
{
    struct segment *spare = &log->spare;
    enum err err = OK;
    if (spare->file == NULL) {
        err = log->files->ops->open(log->files, log->next_file_number, /* creates */ true, &spare->file, &spare->bytes,
                                    why);
        if (err != OK)
            return err;
        spare->number = log->next_file_number++;
    }

    if (spare->bytes >= bytes)
        return OK;
    err = log->files->ops->extend(spare->file, bytes, why);
    if (err == OK)
        spare->bytes = bytes;
    return err;
}

/* Returns the normal size of the next segment: twice the last one, up to max_file_bytes. */
static uint64_t next_segment_bytes(const struct raftlog *log)
{
    const struct segment *last = last_segment(log);
    uint64_t bytes = last == NULL ? log->files->first_file_bytes : last->bytes * 2;
    return MIN(bytes, log->files->max_file_bytes);
}

/* Adds the state (term, vote, commit index) and the bounds (base, last index) of every slot in use to the batch. A
 * segment begins with them, so that they survive the removal of older segments. */
static void put_slot_summaries(struct raftlog *log, struct raftlog_batch *batch)
{
    for (uint32_t i = 0; i < log->slot_count; i++) {
        const struct slot_log *slot = &log->slots[i];
        if (slot->has_state)
            raftlog_put_state(batch, i, &slot->state);
        if (last_index_of(slot) > 0)
            record_put_bounds(batch, i,
                              &(struct raftlog_bounds){
                                  .base = slot->base, .base_term = slot->base_term, .last = last_index_of(slot)});
    }
}

/* Marks the last segment as complete in its file, and syncs it. The caller then begins the next segment. */
static enum err seal_last_segment(struct raftlog *log, struct why *why)
{
    struct segment *last = last_segment(log);
    if (last == NULL)
        return OK;

    /* If the seal was written before a restart, it may not have been synced. A write of no bytes only syncs the
     * file. */
    if (log->is_sealed)
        return log->files->ops->write(last->file, BYTES_NONE, log->end, /* sync */ true, why);

    /* Append a batch with just the seal. */
    struct raftlog_batch batch = {0};
    record_put_seal(&batch);
    record_put_end(&batch);
    (void)record_finish(&batch, file_offset_of(last->generation, log->end), last->secret, log->durable, log->chain);
    enum err err = log->files->ops->write(last->file, buf_bytes(&batch.records), log->end, /* sync */ true, why);
    raftlog_batch_done(&batch);
    return err;
}

/* Whether the spare file can grow to segment_bytes, and still leave a reserve on the disk for the node's other
 * files. */
static bool can_extend_spare(const struct raftlog *log, uint64_t segment_bytes)
{
    return segment_bytes <= log->spare.bytes ||
           log->files->ops->has_space(log->files, segment_bytes - log->spare.bytes);
}

/* Prepares the next segment, with space for a write of write_bytes: allocates the spare file, and builds
 * log->first_write, the state of all slots with which the segment begins. After ERR_DISK_FULL the log is unchanged. */
static enum err prepare_segment(struct raftlog *log, size_t write_bytes, struct why *why)
{
    raftlog_batch_clear(&log->first_write);
    put_slot_summaries(log, &log->first_write);
    if (log->first_write.count == 0) /* no slot is in use, but the first write needs a record */
        record_put_bounds(&log->first_write, /* slot */ 0, &(struct raftlog_bounds){0});
    record_put_end(&log->first_write);
    fill_cut_counts(log, &log->first_write.records);

    /* Choose the size of the file. Begin with the normal size, and double it until it is at least needed_bytes. Then,
     * while the disk lacks the space, halve it, as long as the half is large enough and is a whole number of pages. */
    uint64_t bytes = next_segment_bytes(log);
    uint64_t needed_bytes = SEGMENT_HEAD_BYTES + log->first_write.records.len + write_bytes + SEAL_BYTES;
    while (bytes < needed_bytes)
        bytes *= 2;
    while (bytes / 2 >= needed_bytes && bytes / 2 % PAGE_BYTES == 0 && !can_extend_spare(log, bytes))
        bytes /= 2;

    enum err err = can_extend_spare(log, bytes) ? extend_spare(log, bytes, why) : ERR_DISK_FULL;

    /* can_extend_spare leaves a reserve of disk space for the node's other files. Rather than fail the write, try again
     * without regard to that reserve, and take only as many pages as are needed. */
    if (err == ERR_DISK_FULL)
        err = extend_spare(log, (needed_bytes + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES, why);
    return err;
}

/* Seals the last segment, and begins the next one, with space for a write of write_bytes. */
static enum err begin_segment(struct raftlog *log, size_t write_bytes, struct why *why)
{
    struct segment *last = last_segment(log);
    struct buf file_start = BUF_INIT;
    uint32_t generation = last == NULL ? 1 : last->generation + 1;

    /* Allocate the new file before the seal, so that a full disk leaves the log unchanged. */
    enum err err = prepare_segment(log, write_bytes, why);
    if (err == OK)
        err = seal_last_segment(log, why);
    FAILPOINT("raftlog.sealed");

    /* Write the segment's header and its first batch. The next synced write will make both durable. */
    if (err == OK) {
        uint64_t secret = log->files->ops->new_secret(log->files);
        log->spare.secret = secret;
        log->durable = file_offset_of(generation, 0); /* the seal has synced everything before this segment */
        log->chain =
            record_finish(&log->first_write, file_offset_of(generation, SEGMENT_HEAD_BYTES), secret, log->durable,
                          /* chain */ 0);
        record_put_segment_header(&file_start, generation, secret, log->owner);
        buf_append_bytes(&file_start, buf_bytes(&log->first_write.records));
        err = log->files->ops->write(log->spare.file, buf_bytes(&file_start), /* offset */ 0, /* sync */ false, why);
    }

    /* The spare file becomes the last segment. */
    if (err == OK) {
        log->end = (uint32_t)file_start.len;
        log->is_sealed = false;
        log->spare.generation = generation;
        mutex_lock(&log->lock);
        raftlog_add_segment(log, &log->spare);
        log->spare_reused_from = 0; /* there is no spare now */
        mutex_unlock(&log->lock);
        log->spare = (struct segment){0};
    }

    buf_done(&file_start);
    return err;
}

/* ---- removal -------------------------------------------------------------------------------- */
/* Whether to keep an unneeded segment as the spare file: there is no spare, the segment has the full size, and no
 * renewal (raftlog_renew) requires its deletion. */
static bool is_reusable(const struct raftlog *log, const struct segment *segment)
{
    return log->spare.file == NULL && segment->bytes == log->files->max_file_bytes &&
           segment->generation > log->renew_through;
}

/* Takes the oldest segment out of the list, into *ret, if it has no entries and no readers, and is not the only one.
 * Returns whether it did. The caller must then delete the file, or make it the spare if is_reusable says so. */
static bool pop_unneeded_segment(struct raftlog *log, struct segment *ret)
{
    mutex_lock(&log->lock);
    bool is_unneeded = log->segments_count > 1 && log->segments[0].entries == 0 && log->segments[0].readers == 0;
    if (is_unneeded) {
        *ret = log->segments[0];

        /* A reused file keeps its old entries until they are overwritten, so remember the generation in which the file
         * was first used. */
        if (ret->reused_from == 0)
            ret->reused_from = ret->generation;

        /* The caller makes a reusable file the spare, but only after the lock is released. Set spare_reused_from now,
         * so that raftlog_get_generations on another thread does not miss the file in between. */
        if (is_reusable(log, ret))
            log->spare_reused_from = ret->reused_from;

        log->segments_count--;
        memmove(log->segments, log->segments + 1, log->segments_count * sizeof(*log->segments));
    }
    mutex_unlock(&log->lock);
    return is_unneeded;
}

/* Deletes the spare file, if there is one. */
static enum err drop_spare(struct raftlog *log, struct why *why)
{
    struct segment spare = log->spare;
    if (spare.file == NULL)
        return OK;

    log->spare = (struct segment){0};
    log->files->ops->close(spare.file);
    enum err err = log->files->ops->remove(log->files, spare.number, why);

    mutex_lock(&log->lock);
    log->spare_reused_from = 0;
    mutex_unlock(&log->lock);
    return err;
}

/* Takes write_lock for work that may delete files. */
static void lock_for_writing(struct raftlog *log)
{
    mutex_lock(&log->write_lock);
    log->deleted_bytes = 0;
}

/* Whether the holder of write_lock may delete another file. That takes time in proportion to the file's size, and all
 * writes wait meanwhile. */
static bool may_delete_more(const struct raftlog *log)
{
    return log->deleted_bytes < log->files->max_file_bytes;
}

/* Removes the oldest segments while they have no entries, as far as may_delete_more allows. Deletes their files,
 * except one that can serve as the spare. The records that removed or moved their entries must be durable. */
static enum err remove_unneeded_segments(struct raftlog *log, struct why *why)
{
    static const uint8_t zero_header[SEGMENT_HEAD_BYTES];
    struct segment old;
    enum err err = OK;
    while (err == OK && may_delete_more(log) && pop_unneeded_segment(log, &old)) {
        if (is_reusable(log, &old)) {
            log->spare = old; /* its header gets zeroed, so that raftlog_load ignores the file */
            err = log->files->ops->write(old.file, bytes_of(zero_header, sizeof(zero_header)), /* offset */ 0,
                                         /* sync */ true, why);
            continue;
        }
        log->deleted_bytes += old.bytes;
        log->files->ops->close(old.file);
        err = log->files->ops->remove(log->files, old.number, why);
    }
    log->is_removal_paused = !may_delete_more(log) && log->segments_count > 1 && log->segments[0].entries == 0;
    return err;
}

/* ---- writes --------------------------------------------------------------------------------- */
/* Whether a write of this size fits into the last segment, and leaves space for the seal. */
static bool fits_in_last_segment(const struct raftlog *log, size_t bytes)
{
    const struct segment *last = last_segment(log);
    return last != NULL && !log->is_sealed && log->end + bytes + SEAL_BYTES <= last->bytes;
}

/* Before a short write of `bytes` at the log's end that enters a new zone (ZONE_BLOCKS blocks), fills the rest of the
 * zone with zeros (README.md, "Writes"). Long writes skip this: they need few syncs per zone, and would write each byte
 * twice.
 *
 * Each block is written separately. After a larger write, Linux can cache the zone as one large page, and some file
 * systems then write all of it with each sync. */
static enum err write_zeros_ahead(struct raftlog *log, size_t bytes, struct why *why)
{
    static const uint8_t zeros[PAGE_BYTES];
    const struct segment *last = last_segment(log);
    uint64_t block_bytes = log->files->block_bytes, zone_bytes = ZONE_BLOCKS * block_bytes,
             write_end = log->end + bytes;
    bool is_short = bytes <= SHORT_WRITE_BLOCKS * block_bytes;
    bool enters_zone = write_end / zone_bytes != log->end / zone_bytes;
    if (!is_short || !enters_zone)
        return OK;
    if (last->reused_from != 0)
        return OK; /* the file is reused, so its blocks have been written before */

    assert(block_bytes <= sizeof(zeros));

    /* Write the blocks from the one after the coming write up to the end of the zone, or of the file. */
    enum err err = OK;
    uint64_t next_block = (write_end / block_bytes + 1) * block_bytes;
    for (uint64_t at = next_block; err == OK && at % zone_bytes != 0 && at + block_bytes <= last->bytes;
         at += block_bytes)
        err = log->files->ops->write(last->file, bytes_of(zeros, block_bytes), at, /* sync */ false, why);
    return err;
}

/* Writes a batch at the end of the log, in a new segment if necessary, and updates the index. An empty batch serves to
 * sync the earlier writes. After a sync, removes the segments that are no longer needed. The caller holds write_lock,
 * and clears the batch afterwards. */
static enum err write_locked(struct raftlog *log, struct raftlog_batch *batch, bool sync, struct why *why)
{
    if (batch->count > 0)
        record_put_end(batch);
    size_t bytes = batch->records.len;

    enum err err = OK;
    if (!fits_in_last_segment(log, bytes))
        err = begin_segment(log, bytes, why);
    if (err == OK)
        err = write_zeros_ahead(log, bytes, why);
    if (err != OK)
        return err;

    struct segment *last = last_segment(log);
    uint64_t file_offset = file_offset_of(last->generation, log->end);
    if (sync && bytes == 0 && file_offset == log->durable)
        return OK; /* there is nothing to write, and nothing to sync */

    fill_cut_counts(log, &batch->records);

    uint32_t chain = log->chain;
    if (bytes > 0)
        chain = record_finish(batch, file_offset, last->secret, log->durable, log->chain);
    FAILPOINT("raftlog.write");
    err = log->files->ops->write(last->file, buf_bytes(&batch->records), log->end, sync, why);
    if (err != OK)
        return err;

    /* Change the index only after the write, so that a reader finds the records in the file. */
    log->chain = chain;
    log->end += (uint32_t)bytes;
    mutex_lock(&log->lock);
    raftlog_apply(log, buf_bytes(&batch->records), file_offset);
    mutex_unlock(&log->lock);

    /* A segment may be removed only when the records that have emptied it are durable. */
    if (!sync)
        return OK;
    log->durable = file_offset + bytes;
    return remove_unneeded_segments(log, why);
}

enum err raftlog_write(struct raftlog *log, struct raftlog_batch *batch, bool sync, struct why *why)
{
    assert(!log->read_only);
    lock_for_writing(log);
    size_t len = batch->records.len;
    uint32_t count = batch->count;
    enum err err = write_locked(log, batch, sync, why);
    if (err == ERR_DISK_FULL) { /* prepare_segment has failed: take back the END record */
        batch->records.len = len;
        batch->count = count;
    } else {
        log->move_budget_bytes += (int64_t)len;
        raftlog_batch_clear(batch);
    }
    mutex_unlock(&log->write_lock);
    return err;
}

void raftlog_apply_in_memory(struct raftlog *log, struct raftlog_batch *batch)
{
    if (batch->count > 0) {
        record_put_end(batch);
        fill_cut_counts(log, &batch->records);
        raftlog_apply(log, buf_bytes(&batch->records), /* file_offset: none, as nothing is written */ 0);
    }
    raftlog_batch_clear(batch);
}

/* ---- entries that keep old files ------------------------------------------------------------ */
/* Whether an entry of the slot's log is stored in the oldest segment. A lost entry is not. */
static bool is_in_oldest(const struct raftlog *log, const struct slot_log *slot, uint64_t index)
{
    return generation_of(*file_offset_at(slot, index)) == log->segments[0].generation;
}

/* Returns the index of the slot's last entry in the oldest segment, or 0 if it has none there. */
static uint64_t last_in_oldest(const struct raftlog *log, const struct slot_log *slot)
{
    /* Entries are written in order, so those in the oldest segment normally come first. Only moved or lost entries
     * break that order, and there are none above slot->unordered_to. So use a binary search above it. */
    uint64_t low = MAX(slot->unordered_to, slot->base);
    for (uint64_t high = last_index_of(slot); low < high;) {
        uint64_t middle = high - (high - low) / 2;
        if (is_in_oldest(log, slot, middle))
            low = middle;
        else
            high = middle - 1;
    }

    /* If the search has found an entry, `low` is that entry. Otherwise test the entries from unordered_to down. */
    while (low > slot->base && !is_in_oldest(log, slot, low))
        low--;
    return low > slot->base ? low : 0;
}

/* A part of a segment, CHUNK_BYTES long. A run is a sequence of adjacent chunks in each of which an entry of the move
 * begins. */
struct segment_chunk {
    uint32_t entries_count; /* entries of the move that begin in this chunk */
    struct bytes data;      /* from the start of this chunk to the end of its run; empty if the run was not read */
};

/* The state of a move. */
struct move {
    struct raftlog_batch batch;
    struct buf read_buf;          /* for an entry that is read by itself */
    struct segment_chunk *chunks; /* owned; all chunks of the oldest segment */
    struct buf runs;              /* the data of the chunks */
    uint64_t written_bytes;
    bool is_disk_full; /* the disk has no space for more copies */
};

/* Parses the record at the start of bytes, which was read from `file_offset`. secret is that of its segment. Returns
 * ERR_CORRUPT unless the record is valid, and is the entry `index` of this slot. ret->payload points into bytes. */
static enum err parse_entry(struct bytes bytes, uint64_t file_offset, uint64_t secret, uint32_t slot_number,
                            uint64_t index, struct raftlog_entry *ret)
{
    struct record record;
    if (!record_parse(bytes, file_offset, secret, &record))
        return ERR_CORRUPT;
    bool is_entry = record.kind == RECORD_ENTRY || record.kind == RECORD_MOVED;
    if (!is_entry || record.slot != slot_number)
        return ERR_CORRUPT;

    struct reader reader = reader_of(record.body);
    ret->index = reader_le64(&reader);
    ret->term = reader_le64(&reader);
    ret->kind = record.entry_kind;
    ret->payload = reader_bytes(&reader, reader_left(&reader));
    return ret->index == index ? OK : ERR_CORRUPT;
}

/* Finds the parts of the oldest segment that a move must read to copy this slot's entries. `chunks` has one counter for
 * every CHUNK_BYTES of the file, and is shared by all slots of the move. Each entry is counted in the chunk in which it
 * begins. Returns the number of chunks that have got their first entry; the caller sizes its read buffer from that. */
static size_t count_in_chunks(const struct raftlog *log, const struct slot_log *slot, struct segment_chunk *chunks)
{
    size_t new_chunks_count = 0;
    uint64_t last = last_in_oldest(log, slot);
    for (uint64_t i = slot->base + 1; i <= last; i++) {
        if (!is_in_oldest(log, slot, i))
            continue;
        struct segment_chunk *chunk = &chunks[offset_in_segment(*file_offset_at(slot, i)) / CHUNK_BYTES];
        if (chunk->entries_count == 0)
            new_chunks_count++;
        chunk->entries_count++;
    }
    return new_chunks_count;
}

/* Reads a part of the oldest segment into `data` with one disk read, so that a move need not read each entry
 * separately. Reads chunks[from] to chunks[to - 1], and points each of them at its bytes in `data`. Returns the number
 * of bytes read.
 *
 * Returns 0 if the read fails. The move then falls back to one read for each entry that it needs, which may avoid the
 * bad part of the disk. */
static size_t read_run(struct raftlog *log, struct segment_chunk *chunks, size_t from, size_t to, uint8_t *data)
{
    const struct segment *oldest = &log->segments[0];
    size_t offset = from * CHUNK_BYTES;
    size_t len = (size_t)MIN(to * CHUNK_BYTES, oldest->bytes) - offset;
    if (log->files->ops->read(oldest->file, data, len, offset, /* why */ NULL) != OK)
        return 0;

    /* An entry can continue in the next chunk. So each chunk's data extends to the end of what was read. */
    for (size_t at = 0; at < len; at += CHUNK_BYTES)
        chunks[from + at / CHUNK_BYTES].data = bytes_of(data + at, len - at);
    return len;
}

/* A move is about to copy the entries of the slots [first_slot, end_slot) out of the oldest segment. This function
 * reads those entries ahead into the buffer move->runs. move->chunks says where each part of the file is in that
 * buffer.
 *
 * A move blocks all writes, so it must be quick. A read for each entry is slow if there are many, and a read of the
 * whole file is wasteful if there are few. So the segment is divided into chunks of CHUNK_BYTES, and adjacent chunks
 * with entries (a run) are read together. For example, if entries begin in the chunks 2, 3, 7 and 8, there are two
 * reads. */
static void read_chunks(struct raftlog *log, uint32_t first_slot, uint32_t end_slot, struct move *move)
{
    const struct segment *oldest = &log->segments[0];
    size_t chunks_count = (size_t)((oldest->bytes + CHUNK_BYTES - 1) / CHUNK_BYTES), used_chunks_count = 0;
    free(move->chunks); /* `move` may have been used for an earlier segment */
    struct segment_chunk *chunks = move->chunks = alloc_array(chunks_count, sizeof(*chunks));
    for (uint32_t i = first_slot; i < end_slot; i++)
        used_chunks_count += count_in_chunks(log, &log->slots[i], chunks);
    if (used_chunks_count == 0)
        return;

    buf_clear(&move->runs);
    uint8_t *data = buf_extend(&move->runs, used_chunks_count * CHUNK_BYTES);

    /* Each pass handles the run of the chunks in [from, to), which can be empty. The chunk `to` has no entries, so the
     * next pass begins after it. */
    for (size_t from = 0, to; from < chunks_count; from = to + 1) {
        uint64_t entries_count = 0;
        for (to = from; to < chunks_count && chunks[to].entries_count > 0; to++)
            entries_count += chunks[to].entries_count;

        /* Do not load a whole chunk for a single entry. The move will read that entry directly from the file. */
        if (entries_count > 1)
            data += read_run(log, chunks, from, to, data);
    }
}

/* Reads an entry of the oldest segment for a move: from the data that read_chunks has loaded, if that has the whole
 * record, and otherwise from the file. */
static enum err read_in_oldest(struct raftlog *log, uint32_t slot_number, uint64_t index, struct move *move,
                               struct raftlog_entry *ret)
{
    uint64_t file_offset = *file_offset_at(&log->slots[slot_number], index);
    struct bytes data = move->chunks[offset_in_segment(file_offset) / CHUNK_BYTES].data;
    size_t at = offset_in_segment(file_offset) % CHUNK_BYTES;

    bool has_header = data.len >= at + RECORD_HEAD_BYTES;
    bool has_record = has_header && data.len - at >= record_size(data.data + at);
    if (!has_record)
        return raftlog_read(log, slot_number, index, &move->read_buf, ret);
    return parse_entry(bytes_of(data.data + at, data.len - at), file_offset, log->segments[0].secret, slot_number,
                       index, ret);
}

/* Allocates the file of the next segment in advance, with room for `bytes` of moved entries. If the disk is full, sets
 * move->is_disk_full and returns OK, because a move can be left for later.
 *
 * prepare_segment alone would use even the disk space that is reserved for the node's other files. Moved entries must
 * not, so check the space first. The empty segment that begins a renewal (bytes is 0) may use the reserve, because it
 * allows older segments to be deleted. */
static enum err reserve_segment(struct raftlog *log, struct move *move, size_t bytes, struct why *why)
{
    enum err err = ERR_DISK_FULL;
    if (bytes == 0 || can_extend_spare(log, bytes))
        err = prepare_segment(log, bytes, why);
    move->is_disk_full = err == ERR_DISK_FULL;
    return move->is_disk_full ? OK : err;
}

enum err raftlog_preallocate(struct raftlog *log, uint64_t bytes, uint64_t *ret_bytes, struct why *why)
{
    struct move move = {0}; /* only to learn from reserve_segment whether the disk is full */
    enum err err = OK;
    mutex_lock(&log->write_lock);
    if (!fits_in_last_segment(log, bytes) && log->spare.bytes <= bytes)
        err = reserve_segment(log, &move, bytes, why);

    *ret_bytes = bytes;
    if (move.is_disk_full) {
        *ret_bytes = fits_in_last_segment(log, 0) ? last_segment(log)->bytes - log->end - SEAL_BYTES : 0;
        if (can_extend_spare(log, bytes))
            err = why_set(why, ERR_DISK_FULL, "cannot allocate the next file of the Raft log");
    }
    mutex_unlock(&log->write_lock);
    return err;
}

/* For a move: writes the copies of entries that have been collected in move->batch, without a sync, and empties the
 * batch. If they need a new segment and the disk has no space, move->is_disk_full is set, and the entries stay in their
 * old segment. */
static enum err write_moved(struct raftlog *log, struct move *move, struct why *why)
{
    /* If the batch needs a new segment, allocate it here, because write_locked would report a full disk as an error.
     * The batch still lacks its END record. SEAL_BYTES only serves as an upper bound for the size of that record. */
    size_t bytes = move->batch.records.len + SEAL_BYTES;
    enum err err = OK;
    if (move->batch.count > 0 && !fits_in_last_segment(log, bytes))
        err = reserve_segment(log, move, bytes, why);

    if (err == OK && !move->is_disk_full && move->batch.count > 0) {
        err = write_locked(log, &move->batch, /* sync */ false, why);
        move->written_bytes += move->batch.records.len;
    }
    raftlog_batch_clear(&move->batch);
    return err;
}

/* Writes copies of the entries that a slot has in the oldest segment. Marks a damaged entry as lost instead, and stops
 * early if the disk is full. The last copies may remain in move->batch, for the caller to write. */
static enum err move_slot(struct raftlog *log, uint32_t slot_number, struct move *move, struct why *why)
{
    struct slot_log *slot = &log->slots[slot_number];
    struct raftlog_entry entry;
    uint64_t last = last_in_oldest(log, slot);
    enum err err = OK;

    for (uint64_t i = slot->base + 1; err == OK && !move->is_disk_full && i <= last; i++) {
        if (!is_in_oldest(log, slot, i))
            continue;

        err = read_in_oldest(log, slot_number, i, move, &entry);
        if (err == OK) {
            record_put_moved(&move->batch, slot_number, &entry);
        } else if (err == ERR_CORRUPT) { /* record the entry as lost, as the next start would */
            mutex_lock(&log->lock);
            replace_file_offset(log, slot, i, 0);
            mutex_unlock(&log->lock);
        } else {
            return why_set(why, err, "cannot read the Raft log of slot %u", slot_number);
        }

        err = OK; /* a lost entry does not stop the move */

        /* Write small batches, so that little space stays unused at the end of a segment. */
        if (move->batch.records.len >= log->files->max_file_bytes / BATCHES_PER_SEGMENT)
            err = write_moved(log, move, why);
    }
    return err;
}

/* Moves the entries of the slots in [first_slot, end_slot) out of the oldest segment. Deletes that segment if it
 * has no other entries. */
static enum err move_oldest(struct raftlog *log, uint32_t first_slot, uint32_t end_slot, struct move *move,
                            struct why *why)
{
    enum err err = OK;

    read_chunks(log, first_slot, end_slot, move);

    for (uint32_t i = first_slot; err == OK && i < end_slot; i++)
        err = move_slot(log, i, move, why);
    if (err == OK)
        err = write_moved(log, move, why);
    if (err != OK)
        return err;

    /* The old segment may be deleted only after the copies are synced. To sync, write an empty batch. But if the last
     * segment is full, even an empty write begins a new segment, and the disk may have no space for it. In that case
     * leave the sync and the deletion to a later write. */
    bool is_last_segment_full = !fits_in_last_segment(log, /* bytes */ 0);
    if (is_last_segment_full)
        return OK;
    err = write_locked(log, &move->batch, /* sync */ true, why); /* write_moved has emptied the batch */

    /* write_locked removes empty segments only if it had something to sync. This call covers the other case, in which
     * the move has written no copies. */
    return err == OK ? remove_unneeded_segments(log, why) : err;
}

static void move_done(struct move *move)
{
    raftlog_batch_done(&move->batch);
    buf_done(&move->read_buf);
    buf_done(&move->runs);
    free(move->chunks);
}

enum err raftlog_move(struct raftlog *log, uint32_t slot_number, struct why *why)
{
    struct move move = {0};
    enum err err = OK;

    /* Each ordinary write adds its size to the budget, and each move subtracts its own. So an idle log does not copy
     * the same entries again and again. */
    lock_for_writing(log);
    if (log->segments_count > 1 && log->move_budget_bytes > 0)
        err = move_oldest(log, slot_number, slot_number + 1, &move, why);
    log->move_budget_bytes -= (int64_t)move.written_bytes;
    mutex_unlock(&log->write_lock);

    move_done(&move);
    return err;
}

/* Does one step of a renewal: moves the entries out of the oldest segments, and deletes their files. The renewal is
 * complete when all segments up to the generation log->renew_through are gone. There are two limits:
 * - One step handles at most RENEWED_FILES_MAX files, and only one of the full size, because it blocks all writes. It
 *   then sets log->is_renewal_paused, and raftlog_continue_renewal does the next step.
 * - The whole renewal gives up once its steps have copied max_bytes in total, or if the disk is full. The remaining old
 *   segments are left for the next renewal. */
static enum err renew_step(struct raftlog *log, struct why *why)
{
    struct move move = {.written_bytes = log->renewed_bytes}; /* continue the count of the earlier steps */
    uint64_t max_bytes = (uint64_t)RENEWED_FILES_MAX * log->files->max_file_bytes;
    uint32_t emptied_generation = 0, files_count = 0;
    enum err err = OK;

    log->is_renewal_paused = false;
    while (err == OK && !move.is_disk_full && move.written_bytes < max_bytes) {
        uint32_t oldest_generation = log->segments[0].generation;
        if (oldest_generation > log->renew_through)
            break; /* all old segments are gone */
        if (oldest_generation == emptied_generation)
            break; /* just emptied, but not deleted yet (it may have readers); a later synced write deletes it */
        if (files_count == RENEWED_FILES_MAX || !may_delete_more(log)) {
            log->is_renewal_paused = true;
            break;
        }

        files_count++;
        emptied_generation = oldest_generation;
        err = move_oldest(log, 0, log->slot_count, &move, why);
    }

    log->renewed_bytes = move.written_bytes;
    move_done(&move);
    return err;
}

/* Starts a renewal. Begins a new segment, and lets renew_step move the remaining entries there. If the disk is full,
 * the old files stay until a later renewal, and the result is still OK. The caller holds write_lock. */
static enum err renew_locked(struct raftlog *log, struct why *why)
{
    struct move move = {0}; /* only to learn from reserve_segment whether the disk is full */
    log->renew_through = last_segment(log)->generation;
    log->renewed_bytes = 0;
    log->is_renewal_paused = false;

    /* The spare may be the file of an old segment, with removed entries in it, so replace it with a new file.
     * begin_segment could allocate the new file too, but would report a full disk as an error. */
    enum err err = drop_spare(log, why);
    if (err == OK)
        err = reserve_segment(log, &move, /* bytes */ 0, why);
    if (err != OK || move.is_disk_full)
        return err;

    err = begin_segment(log, /* write_bytes */ 0, why);
    return err == OK ? renew_step(log, why) : err;
}

enum err raftlog_continue_renewal(struct raftlog *log, struct why *why)
{
    lock_for_writing(log);
    enum err err = OK;
    if (log->is_renewal_paused)
        err = renew_step(log, why);
    else if (log->is_removal_paused && log->durable == file_offset_of(last_segment(log)->generation, log->end))
        err = remove_unneeded_segments(log, why); /* with unsynced records, the next synced write does it */
    mutex_unlock(&log->write_lock);
    return err;
}

bool raftlog_is_renewing(struct raftlog *log)
{
    mutex_lock(&log->write_lock);
    bool ret = log->is_renewal_paused || log->is_removal_paused;
    mutex_unlock(&log->write_lock);
    return ret;
}

enum err raftlog_renew(struct raftlog *log, struct why *why)
{
    lock_for_writing(log);
    enum err err = renew_locked(log, why);
    mutex_unlock(&log->write_lock);
    return err;
}

/* ---- reads ---------------------------------------------------------------------------------- */
void raftlog_get_bounds(struct raftlog *log, uint32_t slot_number, struct raftlog_bounds *ret)
{
    assert(slot_number < log->slot_count);
    mutex_lock(&log->lock);
    const struct slot_log *slot = &log->slots[slot_number];
    *ret = (struct raftlog_bounds){
        .base = slot->base, .base_term = slot->base_term, .last = last_index_of(slot), .has_state = slot->has_state};
    mutex_unlock(&log->lock);
}

void raftlog_get_state(struct raftlog *log, uint32_t slot_number, struct raftlog_state *ret)
{
    assert(slot_number < log->slot_count);
    mutex_lock(&log->lock);
    *ret = log->slots[slot_number].state;
    mutex_unlock(&log->lock);
}

uint64_t raftlog_find_lost(struct raftlog *log, uint32_t slot_number, uint64_t after)
{
    assert(slot_number < log->slot_count);
    mutex_lock(&log->lock);
    const struct slot_log *slot = &log->slots[slot_number];
    uint64_t index = MAX(after, slot->base) + 1;

    /* A lost entry has the file offset 0. All entries above slot->unordered_to are known to exist, so stop there. */
    while (index <= slot->unordered_to && *file_offset_at(slot, index) != 0)
        index++;
    uint64_t ret = index <= slot->unordered_to ? index : 0;
    mutex_unlock(&log->lock);
    return ret;
}

/* Reads the record at offset into buf, without verifying it. bytes_left is the size of the file from there on. A
 * record of up to FIRST_READ_BYTES needs one read, a longer one two. */
static enum err read_record(struct raftlog *log, struct raftlog_file *file, uint64_t bytes_left, uint64_t offset,
                            struct buf *buf, struct why *why)
{
    size_t first_read_bytes = (size_t)MIN(bytes_left, FIRST_READ_BYTES);
    buf_clear(buf);
    enum err err = log->files->ops->read(file, buf_extend(buf, first_read_bytes), first_read_bytes, offset, why);
    if (err != OK)
        return err;

    uint32_t size = record_size(buf->data);
    if (size > bytes_left)
        return ERR_CORRUPT;
    if (size <= first_read_bytes)
        return OK;
    return log->files->ops->read(file, buf_extend(buf, size - first_read_bytes), size - first_read_bytes,
                                 offset + first_read_bytes, why);
}

enum err raftlog_read(struct raftlog *log, uint32_t slot_number, uint64_t index, struct buf *buf,
                      struct raftlog_entry *ret)
{
    assert(slot_number < log->slot_count);

    mutex_lock(&log->lock);
    const struct slot_log *slot = &log->slots[slot_number];
    bool is_in_log = index > slot->base && index <= last_index_of(slot);
    uint64_t file_offset = is_in_log ? *file_offset_at(slot, index) : 0;
    if (file_offset == 0) {
        mutex_unlock(&log->lock);
        return is_in_log ? ERR_CORRUPT : ERR_NOT_FOUND; /* an entry of the log without a file offset is lost */
    }

    /* Read without the lock. `readers` keeps the segment from being removed meanwhile. */
    struct segment *segment = segment_of(log, file_offset);
    struct raftlog_file *file = segment->file;
    uint64_t offset = offset_in_segment(file_offset), bytes_left = segment->bytes - offset, secret = segment->secret;
    segment->readers++;
    mutex_unlock(&log->lock);

    enum err err = read_record(log, file, bytes_left, offset, buf, /* why */ NULL);
    mutex_lock(&log->lock);
    segment_of(log, file_offset)->readers--; /* log->segments may have changed, so `segment` is stale */
    mutex_unlock(&log->lock);

    return err == OK ? parse_entry(buf_bytes(buf), file_offset, secret, slot_number, index, ret) : err;
}

/* ---- size ----------------------------------------------------------------------------------- */
uint64_t raftlog_index_bytes(struct raftlog *log)
{
    uint64_t bytes = 0;
    mutex_lock(&log->lock);
    for (uint32_t i = 0; i < log->slot_count; i++)
        bytes += log->slots[i].capacity * sizeof(*log->slots[i].file_offsets);
    mutex_unlock(&log->lock);
    return bytes;
}

uint64_t raftlog_bytes(struct raftlog *log)
{
    uint64_t ret = 0;
    mutex_lock(&log->lock);
    for (uint32_t i = 0; i < log->segments_count; i++)
        ret += log->segments[i].bytes;
    mutex_unlock(&log->lock);
    return ret;
}

void raftlog_get_generations(struct raftlog *log, uint32_t *ret_oldest, uint32_t *ret_newest)
{
    mutex_lock(&log->lock);
    bool is_empty = log->segments_count == 0;
    *ret_oldest = is_empty ? 0 : log->segments[0].generation;
    *ret_newest = is_empty ? 0 : last_segment(log)->generation;

    /* A reused file is as old as its first generation (reused_from; 0 if it is not reused). The last round of the loop
     * is for the spare file. */
    for (uint32_t i = 0; i <= log->segments_count; i++) {
        uint32_t reused_from = i < log->segments_count ? log->segments[i].reused_from : log->spare_reused_from;
        if (reused_from != 0)
            *ret_oldest = MIN(*ret_oldest, reused_from);
    }
    mutex_unlock(&log->lock);
}

uint64_t raftlog_last_in_oldest_file(struct raftlog *log, uint32_t slot_number, uint64_t entries_bytes)
{
    /* A move gains little unless the files have more than twice the size of the entries, plus a few segments. */
    if (raftlog_bytes(log) <= 2 * entries_bytes + (uint64_t)WASTED_FILES_MAX * log->files->max_file_bytes)
        return 0;

    mutex_lock(&log->lock);
    uint64_t ret = log->segments_count < 2 ? 0 : last_in_oldest(log, &log->slots[slot_number]);
    mutex_unlock(&log->lock);
    return ret;
}

/* ---- open and close ------------------------------------------------------------------------- */
enum err raftlog_open(struct raftlog_files *files, uint32_t slot_count, uint64_t owner, bool creates, bool read_only,
                      struct raftlog **ret, struct why *why)
{
    struct raftlog *log = alloc_zero(sizeof(*log));
    mutex_init(&log->write_lock);
    mutex_init(&log->lock);
    log->files = files;
    log->slot_count = slot_count;

    /* Fold the owner into the 32 bits that a segment header has for it. Avoid 0, which means unknown there. */
    log->owner = MAX((uint32_t)(owner ^ owner >> 32), 1u);
    log->read_only = files->read_only = read_only;
    log->slots = alloc_array(slot_count, sizeof(*log->slots));
    log->next_file_number = 1;

    enum err err = raftlog_load(log, why);

    /* Start with a budget for moves that is enough to copy the whole log once. */
    log->move_budget_bytes = (int64_t)raftlog_bytes(log);

    if (err == OK && log->segments_count == 0 && !creates)
        err = ERR_NOT_FOUND;

    /* Create a new log. The empty write syncs its first segment. */
    if (err == OK && log->segments_count == 0) {
        err = begin_segment(log, /* write_bytes */ 0, why);
        if (err == OK)
            err = raftlog_write(log, &(struct raftlog_batch){0}, /* sync */ true, why);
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
        free(log->slots[i].file_offsets);
    log->files->ops->free(log->files);
    raftlog_batch_done(&log->first_write);
    buf_done(&log->strays);
    mutex_done(&log->write_lock);
    mutex_done(&log->lock);
    free(log->segments);
    free(log->slots);
    free(log);
}

enum err raftlog_delete_stray_files(struct raftlog *log, struct why *why)
{
    enum err err = OK;

    for (size_t at = 0; err == OK && at < log->strays.len; at += sizeof(uint32_t)) {
        uint32_t file_number;
        memcpy(&file_number, log->strays.data + at, sizeof(file_number));
        err = log->files->ops->remove(log->files, file_number, why);
    }
    buf_clear(&log->strays);
    return err;
}

void raftlog_get_file_offsets(struct raftlog *log, struct raftlog_file_offsets *ret)
{
    mutex_lock(&log->write_lock);
    uint32_t generation = last_segment(log)->generation;

    /* After a seal, the next write goes to the next generation. */
    *ret = (struct raftlog_file_offsets){.synced = log->durable,
                                         .end = log->is_sealed ? file_offset_of(generation + 1, 0)
                                                               : file_offset_of(generation, log->end),
                                         .damaged_to = log->damaged_to};
    mutex_unlock(&log->write_lock);
}
