/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the files of the Raft log when it is opened, and builds the index. To apply a record is to update the index
 * from it.
 *
 * README.md, "Start", says how the end of the log is told from damage. After damage, log->damaged_to says where it
 * ends. The caller finds out which entries are missing, with raftlog_find_lost and its own record of what the node has
 * acknowledged. */
#include <stdlib.h>
#include <string.h>

#include "raftlog/internal.h"

enum { ALIGN = 8 }; /* records begin at multiples of this */

/* The state of reading one segment. */
struct load {
    struct raftlog *log;
    uint32_t generation;
    uint64_t secret;
    struct bytes bytes; /* of the segment */
    size_t at;          /* offset of the next record to read */
    /* checksum of the previous record, which the next write must repeat */
    uint32_t chain;
    bool is_chain_unknown; /* the previous record was damaged, so `chain` is unknown */
};

/* Parses the record at offset `at` of the segment. Returns false if there is no valid record. */
static bool parse_at(const struct load *load, size_t at, struct record *ret)
{
    if (at >= load->bytes.len)
        return false;
    struct bytes rest = bytes_of(load->bytes.data + at, load->bytes.len - at);
    return record_parse(rest, file_offset_of(load->generation, at), load->secret, ret);
}

/* Returns the file offset up to which the log was synced when the write with this START record began. */
static uint64_t synced_file_offset_of(const struct record *start)
{
    struct reader reader = reader_of(start->body);
    return reader_le64(&reader);
}

static uint32_t chain_of(const struct record *start)
{
    struct reader reader = reader_of(start->body);
    (void)reader_le64(&reader); /* skip the file offset up to which the log was synced */
    return reader_le32(&reader);
}

static uint32_t write_checksum_of(const struct record *end)
{
    struct reader reader = reader_of(end->body);
    return reader_le32(&reader);
}

/* Verifies the write at load->at, applies it to the index, and advances load->at past it. Sets *ret_is_seal to whether
 * the write seals the segment. Returns false, and changes nothing, if there is no complete and valid write. */
static bool apply_next_write(struct load *load, bool *ret_is_seal)
{
    struct record record;
    size_t end = load->at;
    uint32_t checksum = 0;
    bool is_seal = false;

    /* If the chain differs, these bytes are left over from a write that was lost in a crash. The comparison is
     * impossible if the record before is damaged (is_chain_unknown). */
    if (!parse_at(load, end, &record) || record.kind != RECORD_START)
        return false;
    if (!load->is_chain_unknown && chain_of(&record) != load->chain)
        return false;

    /* Apply nothing until the whole write has been verified, because it is atomic. */
    while (record.kind != RECORD_END) {
        checksum = record_extend_write_crc(checksum, record.crc);
        end += record.size;
        if (!parse_at(load, end, &record))
            return false;
        is_seal |= record.kind == RECORD_SEAL;
    }
    if (write_checksum_of(&record) != checksum)
        return false; /* some records are left over from an earlier, lost write at this file offset */

    end += record.size;
    raftlog_apply(load->log, bytes_of(load->bytes.data + load->at, end - load->at),
                  file_offset_of(load->generation, load->at));
    load->at = end;
    load->chain = record.crc;
    load->is_chain_unknown = false;
    *ret_is_seal = is_seal;
    return true;
}

/* Called when the newest segment has no valid write at the offset load->at. Searches the rest of the segment for later
 * writes, whose START records say how far the log had been synced. Returns the highest synced offset, and at least
 * load->at. A result above load->at means that synced data is damaged: a torn last write cannot explain it. */
static size_t find_synced_offset(const struct load *load)
{
    size_t ret = load->at;
    struct record record;
    for (size_t at = load->at; at < load->bytes.len; at += ALIGN) {
        if (!parse_at(load, at, &record) || record.kind != RECORD_START)
            continue;

        /* Only a file offset in this segment counts, and a write cannot know of a sync beyond its own start. */
        uint64_t synced_file_offset = synced_file_offset_of(&record);
        uint32_t generation = (uint32_t)(synced_file_offset >> 32);
        size_t offset = (uint32_t)synced_file_offset;
        if (generation == load->generation && offset <= at)
            ret = MAX(ret, offset);
    }
    return ret;
}

/* Rescues what is readable in a damaged part of the segment, from load->at up to the offset `to`. Applies each valid
 * record, even if other records of its write are destroyed. Sets log->damaged_to to the end of the last unreadable
 * bytes. Returns whether it has found the segment's SEAL record. */
static bool salvage(struct load *load, size_t to)
{
    struct record record = {0};
    load->log->damaged_to = file_offset_of(load->generation, load->at);

    /* The record before the next write may be destroyed, so that write's chain cannot be checked. */
    load->is_chain_unknown = true;

    while (load->at < to) {
        if (!parse_at(load, load->at, &record)) {
            /* Try the next offset at which a record can begin. */
            load->at += ALIGN;
            load->log->damaged_to = file_offset_of(load->generation, load->at);
            continue;
        }

        raftlog_apply(load->log, bytes_of(load->bytes.data + load->at, record.size),
                      file_offset_of(load->generation, load->at));
        load->at += record.size;
        load->chain = record.crc;
        if (record.kind == RECORD_SEAL)
            return true;
    }
    return false;
}

/* Applies all writes of a segment. is_last says that it is the newest one. Returns whether the segment is sealed. */
static bool load_records(struct load *load, bool is_last)
{
    bool is_sealed = false;
    while (!is_sealed) {
        if (apply_next_write(load, &is_sealed))
            continue;

        /* There is no valid write at load->at. Normally the log simply ends here. But if the segment had been synced
         * beyond this offset, it is damaged. An older segment was synced completely. For the newest, later writes tell
         * how far it was synced. */
        size_t synced_offset = is_last ? find_synced_offset(load) : load->bytes.len;
        if (synced_offset <= load->at)
            return false;

        /* Rescue the valid records of the synced part. Only in the newest segment can more writes follow that part. */
        is_sealed = salvage(load, synced_offset);
        if (!is_last)
            return is_sealed;
    }
    return true;
}

/* Reads log->segments[position] into buf, and applies its records. Sets the log's end to the end of this segment, so
 * the segments must be loaded oldest first. */
static enum err load_segment(struct raftlog *log, uint32_t position, struct buf *buf, struct why *why)
{
    const struct segment *segment = &log->segments[position];
    bool is_last = position + 1 == log->segments_count;
    size_t len = (size_t)segment->bytes;

    buf_clear(buf);
    enum err err = log->files->ops->read(segment->file, buf_extend(buf, len), len, 0, why);
    if (err != OK)
        return err;

    struct load load = {.log = log,
                        .generation = segment->generation,
                        .secret = segment->secret,
                        .bytes = buf_bytes(buf),
                        .at = SEGMENT_HEAD_BYTES};
    log->is_sealed = load_records(&load, is_last);
    log->end = (uint32_t)load.at;
    log->chain = load.chain;

    /* Count the log as durable only up to the start of this segment. Earlier segments were synced before this segment
     * began. But if the previous process was killed, the writes just read may be only in the page cache. */
    log->durable = file_offset_of(segment->generation, 0);
    return OK;
}

/* ---- files ---------------------------------------------------------------------------------- */
static int by_generation(const void *left, const void *right)
{
    const struct segment *a = left, *b = right;
    return (a->generation > b->generation) - (a->generation < b->generation);
}

/* Closes a file that is not part of the log, and lists it for raftlog_delete_stray_files. */
static void set_aside_file(struct raftlog *log, const struct segment *segment)
{
    log->files->ops->close(segment->file);
    buf_append(&log->strays, &segment->number, sizeof(segment->number));
}

/* Opens the file with this number, and adds it to log->segments. If its header is damaged, lists the file for deletion
 * instead, and sets *has_damaged_header. Sets log->has_other_owner if the file comes from another data directory. */
static enum err open_segment(struct raftlog *log, uint32_t number, bool *has_damaged_header, struct why *why)
{
    uint8_t head[SEGMENT_HEAD_BYTES] = {0}; /* stays zero if the file is too short; it then counts as not in use */
    struct segment segment = {.number = number};
    enum err err = log->files->ops->open(log->files, number, /* creates */ false, &segment.file, &segment.bytes, why);
    if (err == OK && segment.bytes >= sizeof(head))
        err = log->files->ops->read(segment.file, head, sizeof(head), 0, why);

    /* Refuse the file of a newer version here. Below, its header would count as damaged, and it would be deleted. */
    uint32_t version = record_get_version(head);
    if (err == OK && version > RAFTLOG_VERSION)
        err = why_set(why, ERR_WRONG_FORMAT,
                      "the Raft log has format %u, this version knows %d: run the version that wrote it", version,
                      RAFTLOG_VERSION);
    if (err != OK) {
        if (segment.file != NULL)
            log->files->ops->close(segment.file);
        return err;
    }

    bool is_damaged;
    segment.generation = record_get_generation(head, &segment.secret, &is_damaged);
    if (is_damaged) {
        *has_damaged_header = true;
        set_aside_file(log, &segment);
        return OK;
    }

    /* Detect a file from another data directory. The generation is 0 in a file that is not in use, and the owner is 0
     * if its field is damaged. Neither case proves anything. */
    uint32_t owner = record_get_owner(head);
    log->has_other_owner |= segment.generation != 0 && owner != 0 && owner != log->owner;
    raftlog_add_segment(log, &segment);
    return OK;
}

/* Takes the first `count` segments out of the list, and sets their files aside. These are not part of the log: for
 * example a file that waits for reuse, or files whose removal was interrupted. */
static void set_aside_first_segments(struct raftlog *log, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        set_aside_file(log, &log->segments[i]);
    log->segments_count -= count;
    memmove(log->segments, log->segments + count, log->segments_count * sizeof(*log->segments));
}

/* Opens all files of the log, in any order. Sets log->next_file_number above their numbers, and sets
 * *ret_has_damaged_header if a file has a damaged header. */
static enum err open_segments(struct raftlog *log, bool *ret_has_damaged_header, struct why *why)
{
    struct buf numbers = BUF_INIT;
    enum err err = log->files->ops->list(log->files, &numbers, why);
    for (size_t at = 0; err == OK && at < numbers.len; at += sizeof(uint32_t)) {
        uint32_t number;
        memcpy(&number, numbers.data + at, sizeof(number));
        err = open_segment(log, number, ret_has_damaged_header, why);
        if (number >= log->next_file_number)
            log->next_file_number = number + 1;
    }
    buf_done(&numbers);
    return err;
}

/* Discards the last segment if not even its first write, with the states and bounds of all slots, is complete. Such a
 * segment was never used. Call it after the segments are loaded: log->end is then the offset after the last segment's
 * last complete write. */
static void discard_unused_last_segment(struct raftlog *log)
{
    if (log->segments_count == 0 || log->end > SEGMENT_HEAD_BYTES)
        return;
    set_aside_file(log, &log->segments[--log->segments_count]);
    log->is_sealed = log->segments_count > 0; /* a segment is sealed before the next one begins */
}

/* Handles a log that belongs to another data directory. An empty log is discarded, because an interrupted creation
 * of a data directory leaves one. Any other log is an error. */
static enum err discard_or_refuse_foreign_log(struct raftlog *log, struct why *why)
{
    for (const struct slot_log *slot = log->slots; slot < log->slots + log->slot_count; slot++)
        if (slot->has_state || slot->base + slot->count > 0)
            return why_set(why, ERR_WRONG_IDENTITY,
                           "'log' has files of another data directory: put back the 'log' directory of this one");

    set_aside_first_segments(log, log->segments_count);
    log->is_sealed = false; /* there is no last segment now */
    return OK;
}

/* Sorts the segments by generation, and keeps only the newest one and those that precede it without a gap. For
 * example, of the generations 0, 3, 5 and 6 it keeps 5 and 6. Generation 0 marks a file that is not in use. There
 * must be at least one segment. */
static void keep_consecutive_segments(struct raftlog *log)
{
    qsort(log->segments, log->segments_count, sizeof(*log->segments), by_generation);

    uint32_t first = log->segments_count - 1;
    while (first > 0 && log->segments[first - 1].generation != 0 &&
           log->segments[first - 1].generation + 1 == log->segments[first].generation)
        first--;
    if (log->segments[first].generation == 0) /* no file is in use */
        first++;
    set_aside_first_segments(log, first);
}

/* Loads the newest segment and the older ones with consecutive generations. Other files are not part of the log. */
enum err raftlog_load(struct raftlog *log, struct why *why)
{
    bool has_damaged_header = false;
    enum err err = open_segments(log, &has_damaged_header, why);
    log->damaged_to = has_damaged_header ? UINT64_MAX : 0;
    if (err != OK || log->segments_count == 0)
        return err;

    keep_consecutive_segments(log);

    /* If a file's header is damaged, it is unknown where in the log that file belongs. Assume for now that it came
     * before all readable segments, so that the damage ends (damaged_to) where they begin. load_segment raises
     * damaged_to if it finds more damage. */
    if (has_damaged_header && log->segments_count > 0)
        log->damaged_to = file_offset_of(log->segments[0].generation, 0);

    struct buf buf = BUF_INIT; /* reused for all segments, because fresh memory is slow to fill */
    for (uint32_t i = 0; err == OK && i < log->segments_count; i++)
        err = load_segment(log, i, &buf, why);
    buf_done(&buf);

    if (err == OK)
        discard_unused_last_segment(log);

    /* Check the assumption about the damaged file. A segment is sealed just before the next one begins. So if the last
     * readable segment is sealed, the damaged file may have followed it, and the end of the damage is unknown. */
    if (has_damaged_header && log->is_sealed)
        log->damaged_to = UINT64_MAX;

    if (err == OK && log->has_other_owner)
        err = discard_or_refuse_foreign_log(log, why);
    return err;
}
