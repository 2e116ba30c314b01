/* SPDX-License-Identifier: Apache-2.0 */
/* Writes and reads the frames of a backup file. */
#include "backup/backup.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <zstd.h>

#include "base/alloc.h"

#define MAGIC "LSNP"
#define FRAME_MARK MAGIC "\1" /* the *mark*: MAGIC and the version, with which every frame begins */

enum {
    VERSION = 1,
    MAGIC_BYTES = 4,
    MARK_BYTES = MAGIC_BYTES + 1,
    LENGTH_BYTES = 4,
    HEADER_BYTES = MAGIC_BYTES + 1 + 1 + LENGTH_BYTES, /* magic, version, kind, length of the body */
    CHECKSUM_BYTES = 8,
    /* The largest compressed rows, with one byte of escape_marks for each mark that fits into them. */
    BODY_MAX_BYTES = ZSTD_COMPRESSBOUND(BACKUP_ROWS_MAX_BYTES) / MARK_BYTES * (MARK_BYTES + 1) + MARK_BYTES,
    BEGIN_MAX_BYTES = 512, /* of a whole BEGIN frame */
    COMPRESSION_LEVEL = 1,
    READ_BYTES = 128 * 1024
};
#define TIME_MAX_MS UINT64_C(253402300799999) /* the end of the year 9999 */

static void head_fields(struct codec *codec, struct backup_head *head)
{
    codec_bool(codec, &head->is_differential);
    codec_string(codec, head->cluster_id, sizeof(head->cluster_id));
    cluster_identity_fields(codec, &head->cluster);
    codec_u32(codec, &head->slot_count, SLOTS_MAX);
    codec_u32(codec, &head->slot, SLOTS_MAX);
    codec_u32(codec, &head->feature_level, UINT32_MAX);
    codec_u64(codec, &head->index, BACKUP_INDEX_MAX);
    codec_u64(codec, &head->term, INT64_MAX);

    /* A differential backup has the changes between the log indexes `since` and `index`. In a full backup, `since` must
     * be 0. */
    codec_u64(codec, &head->since, head->is_differential ? head->index : 0);

    codec_u64(codec, &head->known_ms, TIME_MAX_MS);
    codec_check(codec, head->slot < head->slot_count && head->cluster_id[0] != '\0');
}

static void counts_fields(struct codec *codec, struct backup_counts *counts)
{
    CODEC_NUMBERS(codec, &counts->messages, &counts->channels, &counts->hash);
}

enum err backup_check_level(const struct backup_head *head, uint32_t feature_level, struct why *why)
{
    if (head->feature_level <= feature_level)
        return OK;
    return why_set(why, ERR_WRONG_FORMAT, "the data has feature level %u, and this build has %u: use a newer build",
                   head->feature_level, feature_level);
}

enum { NO_MARK = 0 };

/* Finds the first FRAME_MARK at or after the offset `from`. Returns the offset of the byte after it, or NO_MARK. */
static size_t end_of_next_mark(struct bytes bytes, size_t from)
{
    if (from >= bytes.len)
        return NO_MARK;
    const uint8_t *found = memmem(bytes.data + from, bytes.len - from, FRAME_MARK, MARK_BYTES);
    return found == NULL ? NO_MARK : (size_t)(found - bytes.data) + MARK_BYTES;
}

/* Computes the checksum of a frame. ROWS and END frames are chained to the previous frame; other kinds start a new
 * chain. */
static uint64_t checksum_of(enum backup_frame_kind kind, struct bytes frame, uint64_t previous)
{
    bool is_chained = kind == BACKUP_ROWS || kind == BACKUP_END;
    return hash64_of(frame, is_chained ? previous : 0);
}

/* ---- writing ------------------------------------------------------------------------------------ */

struct backup_writer {
    ZSTD_CCtx *zstd;   /* owned */
    uint64_t checksum; /* of the last frame */
};

struct backup_writer *backup_writer_new(void)
{
    struct backup_writer *writer = alloc_zero(sizeof(*writer));
    writer->zstd = ZSTD_createCCtx();
    assert(writer->zstd != NULL && "out of memory");
    return writer;
}

void backup_writer_free(struct backup_writer *writer)
{
    if (writer != NULL)
        (void)ZSTD_freeCCtx(writer->zstd);
    free(writer);
}

/* Appends a header whose length is still 0; end_frame sets it. Returns the offset in `out` at which the frame
 * starts. */
static size_t begin_frame(enum backup_frame_kind kind, struct buf *out)
{
    size_t start = out->len;
    buf_append(out, MAGIC, MAGIC_BYTES);
    buf_put_u8(out, VERSION);
    buf_put_u8(out, (uint8_t)kind);
    buf_put_le32(out, 0);
    return start;
}

/* Finishes the frame that begins at `start`: sets its length, and appends its checksum. */
static void end_frame(struct backup_writer *writer, enum backup_frame_kind kind, size_t start, struct buf *out)
{
    buf_set_le32(out, start + HEADER_BYTES - LENGTH_BYTES, (uint32_t)(out->len - start - HEADER_BYTES));
    writer->checksum = checksum_of(kind, bytes_of(out->data + start, out->len - start), writer->checksum);
    buf_put_le64(out, writer->checksum);
}

void backup_write_begin(struct backup_writer *writer, const struct backup_head *head, struct buf *out)
{
    size_t start = begin_frame(BACKUP_BEGIN, out);
    struct codec codec = codec_writer(out);
    head_fields(&codec, (struct backup_head *)head);
    end_frame(writer, BACKUP_BEGIN, start, out);
}

/* Puts a zero byte after each FRAME_MARK in the body that begins at `start`.
 *
 * In a real header, the mark is followed by the frame's kind, which is never zero. See "Damage" in README.md. */
static void escape_marks(struct buf *out, size_t start)
{
    struct buf rest = BUF_INIT;
    size_t first_mark_end = end_of_next_mark(buf_bytes(out), start), copied_bytes = 0;
    if (first_mark_end == NO_MARK)
        return;

    /* The body grows, so move aside what follows the first mark, and copy it back with the zeros. */
    buf_append(&rest, out->data + first_mark_end, out->len - first_mark_end);
    out->len = first_mark_end;
    buf_put_u8(out, 0);

    for (size_t end; (end = end_of_next_mark(buf_bytes(&rest), copied_bytes)) != NO_MARK; copied_bytes = end) {
        buf_append(out, rest.data + copied_bytes, end - copied_bytes);
        buf_put_u8(out, 0);
    }
    if (copied_bytes < rest.len)
        buf_append(out, rest.data + copied_bytes, rest.len - copied_bytes);
    buf_done(&rest);
}

void backup_write_rows(struct backup_writer *writer, struct bytes rows, struct buf *out)
{
    assert(rows.len <= BACKUP_ROWS_MAX_BYTES);

    /* Compress directly into `out`, and give back the space that was not needed. */
    size_t start = begin_frame(BACKUP_ROWS, out);
    size_t bound = ZSTD_compressBound(rows.len);
    size_t len = ZSTD_compressCCtx(writer->zstd, buf_extend(out, bound), bound, rows.data, rows.len, COMPRESSION_LEVEL);
    assert(!ZSTD_isError(len) && "out of memory");
    out->len -= bound - len;

    escape_marks(out, start + HEADER_BYTES);
    end_frame(writer, BACKUP_ROWS, start, out);
}

void backup_write_end(struct backup_writer *writer, struct backup_counts counts, struct buf *out)
{
    size_t start = begin_frame(BACKUP_END, out);
    struct codec codec = codec_writer(out);
    counts_fields(&codec, &counts);
    end_frame(writer, BACKUP_END, start, out);
}

void backup_write_failure(struct backup_writer *writer, const char *text, struct buf *out)
{
    size_t start = begin_frame(BACKUP_FAILURE, out);
    buf_append_string(out, text);
    end_frame(writer, BACKUP_FAILURE, start, out);
}

/* ---- reading ------------------------------------------------------------------------------------ */

struct backup_reader {
    struct backup_state state;
    bool is_in_slot;           /* a BEGIN frame has no END yet */
    bool may_skip_slots;       /* backup_skip_damage is looking for a BEGIN frame */
    uint64_t checksum;         /* of the last frame */
    struct buf input;          /* owned */
    size_t input_offset;       /* the input before this offset is accepted or skipped */
    struct buf unescaped_body; /* owned; the body of a ROWS frame without the bytes of escape_marks */
    struct buf rows;           /* owned; the result of backup_rows */
    ZSTD_DCtx *zstd;           /* owned */
};

struct backup_reader *backup_reader_new(void)
{
    struct backup_reader *reader = alloc_zero(sizeof(*reader));
    reader->zstd = ZSTD_createDCtx();
    assert(reader->zstd != NULL && "out of memory");
    return reader;
}

void backup_reader_free(struct backup_reader *reader)
{
    if (reader == NULL)
        return;
    (void)ZSTD_freeDCtx(reader->zstd);
    buf_done(&reader->input);
    buf_done(&reader->unescaped_body);
    buf_done(&reader->rows);
    free(reader);
}

const struct backup_state *backup_reader_state(const struct backup_reader *reader)
{
    return &reader->state;
}

bool backup_is_complete(const struct backup_reader *reader)
{
    return reader->state.slots_done > 0 && reader->state.slots_done == reader->state.head.slot_count;
}

/* Makes space for len more bytes at the end of reader->input, and returns a pointer to it. First drops the input
 * that was already returned as frames. */
static uint8_t *extend_input(struct backup_reader *reader, size_t len)
{
    assert(reader->input_offset <= reader->input.len);
    struct buf *input = &reader->input;

    if (reader->input_offset > 0) {
        input->len -= reader->input_offset;
        memmove(input->data, input->data + reader->input_offset, input->len);
        reader->input_offset = 0;
    }

    return buf_extend(input, len);
}

void backup_feed(struct backup_reader *reader, struct bytes bytes)
{
    if (bytes.len > 0)
        memcpy(extend_input(reader, bytes.len), bytes.data, bytes.len);
}

void backup_discard_input(struct backup_reader *reader)
{
    reader->input.len = reader->input_offset;
}

/* Returns err, with a text that says where the backup is damaged. */
static enum err damage_error(const struct backup_reader *reader, enum err err, const char *what, struct why *why)
{
    return why_set(why, err, "the backup is damaged at byte %" PRIu64 ", in slot %u: %s", reader->state.bytes,
                   reader->state.slots_done, what);
}

/* Returns whether two heads agree in the cluster and in the kind of backup, as all slots of a file must. */
static bool is_same_backup(const struct backup_head *a, const struct backup_head *b)
{
    return a->is_differential == b->is_differential && a->slot_count == b->slot_count &&
           cluster_identity_is_same(&a->cluster, &b->cluster);
}

/* Handles a BEGIN frame: checks that it is for the expected slot and the same cluster, and makes its slot the current
 * one. A slot that has no END frame yet may begin again; that happens if its download was interrupted. */
static enum err accept_begin(struct backup_reader *reader, struct bytes body, struct why *why)
{
    struct backup_state *state = &reader->state;
    struct backup_head head = {0};
    struct codec codec = codec_reader(body, /* arena */ NULL);
    bool is_first = state->head.slot_count == 0; /* no BEGIN frame was accepted before */

    head_fields(&codec, &head);
    if (!codec_is_done(&codec))
        return damage_error(reader, ERR_BAD_FORMAT, "the head of the slot is invalid", why);

    /* Slots come in order from 0, so after 3 finished slots this must be slot 3. The exception is a reader that is
     * skipping a damaged part of the file. Whole slots may be lost there, so it accepts any later slot too. */
    bool is_in_order = reader->may_skip_slots ? head.slot >= state->slots_done : head.slot == state->slots_done;
    if (!is_in_order)
        return why_set(why, ERR_BAD_FORMAT, "the backup has slot %u where slot %u must be", head.slot,
                       state->slots_done);

    if (!is_first && !is_same_backup(&head, &state->head))
        return damage_error(reader, ERR_BAD_FORMAT, "the slot is from another cluster or another kind of backup", why);

    state->head = head;
    state->slots_done = head.slot; /* skipped slots count as done */

    /* The slots were copied one by one, each at its time known_ms. So the backup began at the earliest one. */
    state->began_ms = is_first ? head.known_ms : MIN(state->began_ms, head.known_ms);
    reader->is_in_slot = true;
    return OK;
}

/* Handles an END frame: decodes the slot's totals into *ret, adds them to the reader's state, and finishes the slot. */
static enum err accept_end(struct backup_reader *reader, struct bytes body, struct backup_counts *ret, struct why *why)
{
    struct codec codec = codec_reader(body, /* arena */ NULL);
    counts_fields(&codec, ret);
    if (!codec_is_done(&codec))
        return damage_error(reader, ERR_BAD_FORMAT, "the end of the slot is invalid", why);

    assert(reader->state.slots_done == reader->state.head.slot); /* accept_begin has made them equal */
    reader->state.messages += ret->messages;
    reader->state.channels += ret->channels;
    reader->state.slots_done++;
    reader->is_in_slot = false;
    return OK;
}

/* Checks that a frame may come at this point, and updates the reader's state. A FAILURE frame becomes an error. */
static enum err accept_frame(struct backup_reader *reader, uint8_t kind, struct bytes body,
                             struct backup_counts *ret_counts, struct why *why)
{
    if (kind == BACKUP_BEGIN)
        return accept_begin(reader, body, why);
    if (kind == BACKUP_FAILURE)
        return why_set(why, ERR_CORRUPT, "the node could not send slot %u: %.*s", reader->state.slots_done,
                       (int)body.len, (const char *)body.data);

    bool continues_slot = kind == BACKUP_ROWS || kind == BACKUP_END;
    if (!reader->is_in_slot || !continues_slot)
        return damage_error(reader, ERR_BAD_FORMAT, "a frame is out of place", why);
    return kind == BACKUP_END ? accept_end(reader, body, ret_counts, why) : OK;
}

static struct bytes body_of(struct bytes frame)
{
    return bytes_of(frame.data + HEADER_BYTES, frame.len - HEADER_BYTES - CHECKSUM_BYTES);
}

enum err backup_next(struct backup_reader *reader, struct backup_frame *ret, struct why *why)
{
    size_t left_bytes = reader->input.len - reader->input_offset;
    *ret = (struct backup_frame){.kind = BACKUP_NO_FRAME};
    if (left_bytes == 0)
        return OK;

    const uint8_t *start = reader->input.data + reader->input_offset;
    if (backup_is_complete(reader))
        return why_set(why, ERR_BAD_FORMAT, "the backup ends at byte %" PRIu64 ", but more bytes follow",
                       reader->state.bytes);

    /* Check MAGIC first, or as much of it as has arrived. */
    bool has_magic = memcmp(start, MAGIC, MIN(left_bytes, (size_t)MAGIC_BYTES)) == 0;
    if (!has_magic && reader->state.bytes == 0)
        return why_set(why, ERR_BAD_FORMAT, "this is not a backup");
    if (!has_magic)
        return damage_error(reader, ERR_CORRUPT, "no frame begins here", why);

    /* Take the frame apart. in.failed means that the input ends inside the frame. That is no error: the result stays
     * BACKUP_NO_FRAME, and the caller supplies more bytes. */
    struct reader in = reader_of(bytes_of(start, left_bytes));
    (void)reader_bytes(&in, MAGIC_BYTES);
    uint8_t version = reader_u8(&in), kind = reader_u8(&in);
    uint32_t body_len = reader_le32(&in);
    if (!in.failed && body_len > BODY_MAX_BYTES)
        return damage_error(reader, ERR_CORRUPT, "a frame is too long", why);
    struct bytes body = reader_bytes(&in, body_len);
    uint64_t checksum = reader_le64(&in);
    if (in.failed)
        return OK;

    /* Verify the checksum before the version, so that a damaged version byte is not taken for a newer format. */
    if (checksum != checksum_of(kind, bytes_of(start, HEADER_BYTES + body.len), reader->checksum))
        return damage_error(reader, ERR_CORRUPT, "a frame has a wrong checksum", why);
    if (version != VERSION)
        return why_set(why, ERR_WRONG_FORMAT, "the backup has format %u, and this build reads format %d", version,
                       VERSION);

    /* Only an END frame fills `counts`. */
    struct backup_counts counts = {0};
    enum err err = accept_frame(reader, kind, body, &counts, why);
    if (err != OK)
        return err;

    *ret = (struct backup_frame){kind, bytes_of(start, HEADER_BYTES + body.len + CHECKSUM_BYTES), counts};
    reader->checksum = checksum;
    reader->input_offset += ret->encoded.len;
    reader->state.bytes += ret->encoded.len;
    return OK;
}

/* Returns the error for a file that ends before its last slot does. */
static enum err truncation_error(const struct backup_reader *reader, struct why *why)
{
    const struct backup_state *state = &reader->state;
    uint64_t bytes = state->bytes + reader->input.len - reader->input_offset;
    if (bytes == 0)
        return why_set(why, ERR_CORRUPT, "the file is empty");
    return why_set(why, ERR_CORRUPT, "the backup is cut or damaged: it ends after %" PRIu64 " bytes, in slot %u", bytes,
                   state->slots_done);
}

/* Appends the next bytes of the file to reader->input. *ret_is_end: the file has no more. */
static enum err read_input(struct backup_reader *reader, int fd, bool *ret_is_end, struct why *why)
{
    ssize_t len = read(fd, extend_input(reader, READ_BYTES), READ_BYTES);
    reader->input.len -= READ_BYTES - (size_t)MAX(len, 0); /* gives back the space that was not filled */
    *ret_is_end = len == 0;
    return len >= 0 ? OK : why_set(why, ERR_IO, "cannot read: %s", strerror(errno));
}

enum err backup_read(struct backup_reader *reader, int fd, struct backup_frame *ret, struct why *why)
{
    bool is_end = false;
    for (;;) {
        enum err err = backup_next(reader, ret, why);
        if (err != OK || ret->kind != BACKUP_NO_FRAME)
            return err;

        /* The input has no whole frame yet. */
        if (is_end)
            return backup_is_complete(reader) ? OK : truncation_error(reader, why);
        err = read_input(reader, fd, &is_end, why);
        if (err != OK)
            return err;
    }
}

/* Accepts a valid BEGIN frame, if the input continues with one, and returns whether it did. backup_skip_damage calls
 * it at each byte. */
static bool accept_if_begin(struct backup_reader *reader)
{
    struct reader in =
        reader_of(bytes_of(reader->input.data + reader->input_offset, reader->input.len - reader->input_offset));
    struct backup_frame frame;
    bool has_mark = bytes_is_equal(reader_bytes(&in, MARK_BYTES), bytes_of_string(FRAME_MARK));
    if (!has_mark)
        return false;
    uint8_t kind = reader_u8(&in);
    uint32_t body_len = reader_le32(&in);
    if (kind != BACKUP_BEGIN || body_len > BEGIN_MAX_BYTES)
        return false;

    /* The header looks right, so let backup_next check the whole frame. */
    reader->may_skip_slots = true;
    enum err err = backup_next(reader, &frame, /* why */ NULL);
    reader->may_skip_slots = false;
    return err == OK && frame.kind == BACKUP_BEGIN;
}

enum err backup_skip_damage(struct backup_reader *reader, int fd, struct why *why)
{
    /* Try each byte as the start of a BEGIN frame. Reading can resume there, because the checksum of a BEGIN frame does
     * not depend on earlier frames. state.bytes, the offset in the file, advances in step. */
    bool is_end = false;
    for (;; reader->input_offset++, reader->state.bytes++) {
        /* Buffer enough bytes for a whole BEGIN frame, unless the file ends first. */
        while (!is_end && reader->input.len - reader->input_offset < BEGIN_MAX_BYTES) {
            enum err err = read_input(reader, fd, &is_end, why);
            if (err != OK)
                return err;
        }

        if (reader->input_offset == reader->input.len)
            break;
        if (accept_if_begin(reader))
            return OK;
    }

    /* The file has ended, so the remaining slots are lost. Count them as done, so that the reader expects no more. */
    reader->state.slots_done = reader->state.head.slot_count;
    return OK;
}

/* Returns the body of a ROWS frame without the zero byte that the writer has put after each FRAME_MARK
 * (escape_marks). The result is `body` itself if it has no mark, and otherwise in reader->unescaped_body. */
static struct bytes unescape_marks(struct backup_reader *reader, struct bytes body)
{
    size_t copied_bytes = 0;
    buf_clear(&reader->unescaped_body);

    /* Copy up to the end of each mark, and leave out the zero byte that follows it. */
    for (size_t end; (end = end_of_next_mark(body, copied_bytes)) != NO_MARK; copied_bytes = end + 1)
        buf_append(&reader->unescaped_body, body.data + copied_bytes, end - copied_bytes);
    if (copied_bytes == 0) /* there was no mark */
        return body;
    if (copied_bytes < body.len)
        buf_append(&reader->unescaped_body, body.data + copied_bytes, body.len - copied_bytes);
    return buf_bytes(&reader->unescaped_body);
}

enum err backup_rows(struct backup_reader *reader, const struct backup_frame *frame, struct bytes *ret, struct why *why)
{
    assert(frame->kind == BACKUP_ROWS);
    struct bytes body = unescape_marks(reader, body_of(frame->encoded));

    /* Zstandard reports an error as a huge size, so the limit refuses that too. */
    unsigned long long len = ZSTD_getFrameContentSize(body.data, body.len);
    buf_clear(&reader->rows);
    bool is_decompressed = false;
    if (len <= BACKUP_ROWS_MAX_BYTES) {
        uint8_t *rows = buf_extend(&reader->rows, len);
        is_decompressed = ZSTD_decompressDCtx(reader->zstd, rows, len, body.data, body.len) == len;
    }
    if (!is_decompressed)
        return damage_error(reader, ERR_CORRUPT, "rows cannot be decompressed", why);

    *ret = buf_bytes(&reader->rows);
    return OK;
}
