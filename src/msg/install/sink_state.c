/* SPDX-License-Identifier: Apache-2.0 */
/* Begins to receive an install, and stores how far it has come, so that it can continue after a restart.
 *
 * The first batch of an install writes two slot values: the install marker (STORE_SLOT_INSTALLING) and the progress
 * (STORE_SLOT_SINK). */
#include <stdlib.h>
#include <string.h>

#include "msg/install/installing.h"

#include "base/codec.h"
#include "wire/limits.h"

/* ---- the stored progress ----------------------------------------------------------------------- */
/* Writes or reads the progress of a sink. */
static void sink_fields(struct codec *codec, struct msg_sink *sink)
{
    struct slot_state *state = &sink->tally.state;
    struct bytes cursor = buf_bytes(&sink->cursor);
    uint8_t kind = (uint8_t)sink->kind;

    /* Which install this is, and how many chunks, rows and bytes it has written. */
    codec_u8(codec, &kind, /* max */ MSG_INSTALL_FULL);
    codec_check(codec, kind != 0); /* the kinds start at 1 */
    codec_bool(codec, &sink->has_changed_rows);
    CODEC_NUMBERS(codec, &sink->base, &sink->target.index, &sink->target.term, &sink->next_chunk_number, &sink->rows,
                  &sink->bytes);
    for (int i = 0; i < STORE_FAMILIES; i++)
        CODEC_NUMBERS(codec, &sink->counts[i]);

    codec_hash(codec, &sink->tally.digest);
    CODEC_NUMBERS(codec, &state->floor.index, &state->floor.requested, &state->channels, &state->delete_records);
    codec_bool(codec, &state->has_generations_row);
    codec_count(codec, &state->generations_count, MSG_GENERATIONS_MAX);
    codec_check(codec, state->generations_count > 0);
    for (uint32_t i = 0; i < state->generations_count; i++) {
        struct generation *generation = &state->generations[i];
        CODEC_NUMBERS(codec, &generation->id, &generation->started_ms, &generation->rows);
        codec_hash(codec, &generation->digest);
    }

    codec_block(codec, &cursor, WIRE_CURSOR_MAX_BYTES);
    if (codec_is_reading(codec)) {
        sink->kind = (enum msg_install_kind)kind;
        buf_clear(&sink->cursor);
        buf_append_bytes(&sink->cursor, cursor);
    }
}

void sink_put_progress(const struct msg_sink *sink, struct store_batch *batch)
{
    /* sink_fields would refuse to read any other state back. */
    assert(sink->kind == MSG_INSTALL_DELTA || sink->kind == MSG_INSTALL_FULL);
    assert(sink->tally.state.generations_count >= 1);

    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);
    sink_fields(&codec, (struct msg_sink *)sink); /* writing does not change it */
    store_put_slot_value(batch, sink->slot, STORE_SLOT_SINK, buf_bytes(&buf));
    buf_done(&buf);
}

static struct msg_sink *sink_new(struct msg *msg, uint32_t slot)
{
    assert(slot < msg->slot_count);
    struct msg_sink *sink = alloc_zero(sizeof(*sink));
    sink->msg = msg;
    sink->store = msg->store;
    sink->slot = slot;
    sink->batch = store_batch_new(msg->store);
    store_value_init(&sink->value);
    return sink;
}

void msg_sink_free(struct msg_sink *sink)
{
    if (sink == NULL)
        return;
    sink_unload_channel(sink);
    store_batch_free(sink->batch);
    store_value_done(&sink->value);
    buf_done(&sink->cursor);
    buf_done(&sink->decode_memory);
    free(sink);
}

/* Loads the progress of an unfinished install. ERR_NOT_FOUND: there is none. */
static enum err load_progress(struct msg_sink *sink, struct why *why)
{
    struct bytes value;
    enum err err =
        store_get_slot_value(sink->store, /* snapshot */ NULL, sink->slot, STORE_SLOT_SINK, &sink->value, &value);
    if (err == ERR_NOT_FOUND)
        return why_set(why, err, "slot %u has no unfinished install", sink->slot);

    if (err == OK) {
        struct codec codec = codec_reader(value, /* arena */ NULL);
        sink_fields(&codec, sink);
        err = codec_is_done(&codec) ? OK : ERR_CORRUPT;
    }
    if (err != OK)
        return sink_fault(sink, err, /* cannot read */ "unfinished state", why);

    sink->saved_tally = sink->tally;
    return OK;
}

enum err msg_sink_resume(struct msg *msg, uint32_t slot, struct msg_sink **ret, struct why *why)
{
    struct msg_sink *sink = sink_new(msg, slot);
    enum err err = load_progress(sink, why);
    if (err != OK) {
        msg_sink_free(sink);
        return err;
    }
    *ret = sink;
    return OK;
}

void msg_sink_info(const struct msg_sink *sink, struct msg_sink_info *ret)
{
    *ret = (struct msg_sink_info){.kind = sink->kind,
                                  .base = sink->base,
                                  .target = sink->target,
                                  .next_number = sink->next_chunk_number,
                                  .cursor = buf_bytes(&sink->cursor),
                                  .rows = sink->rows,
                                  .bytes = sink->bytes};
}

/* ---- begin ----------------------------------------------------------------------------------------- */
/* Checks that a delta can be merged into this replica, and loads the tally from which it starts. Errors:
 * ERR_CONFLICT if it cannot. */
static enum err begin_delta(struct msg_sink *sink, const struct msg_sink_options *options, struct why *why)
{
    struct row_applied applied;
    enum err err = store_get_applied(sink->store, /* snapshot */ NULL, sink->slot, &applied);
    if (err != OK)
        return sink_fault(sink, err, "applied index", why);
    if (options->base > applied.index || applied.index > options->target.index) {
        return why_set(why, ERR_CONFLICT,
                       "a delta of slot %u from %" PRIu64 " to %" PRIu64 ", but the applied index is %" PRIu64,
                       sink->slot, options->base, options->target.index, applied.index);
    }

    /* An earlier install may have been interrupted. If so, load_progress loads that install's kind, target and tally
     * into `sink`, and returns OK. The new delta (`options`) then continues from that tally, unless the earlier install
     * was:
     * - a full install, which has removed the rows on which a delta builds;
     * - a delta with a later target that has written rows. They may be too new, and cannot be taken back. */
    err = load_progress(sink, why);
    if (err == OK && sink->kind == MSG_INSTALL_FULL)
        return why_set(why, ERR_CONFLICT, "slot %u has an unfinished full install", sink->slot);
    if (err == OK && sink->has_changed_rows && sink->target.index > options->target.index)
        return why_set(why, ERR_CONFLICT, "slot %u has rows of a delta up to %" PRIu64, sink->slot, sink->target.index);

    /* No install is unfinished, so start from the applied state. */
    if (err == ERR_NOT_FOUND) {
        sink->tally.digest = applied.digest;
        err = slot_read_state(sink->store, /* snapshot */ NULL, sink->slot, &sink->tally.state, why);
    }
    return err;
}

/* Adds the removal of the whole slot to batch, and resets its applied index to 0, so that a full install starts from
 * nothing. */
static void begin_full(struct msg_sink *sink, struct store_batch *batch)
{
    static const struct row_applied nothing_applied;
    /* An empty slot has one dedup generation. The sender's list replaces it when it arrives. */
    sink->tally.state.generations_count = 1;
    sink->has_changed_rows = true;
    store_remove_slot_state(batch, sink->slot);
    store_put_applied(batch, sink->slot, &nothing_applied);
}

enum err msg_sink_begin(struct msg *msg, const struct msg_sink_options *options, struct store_batch *batch,
                        struct msg_sink **ret, struct why *why)
{
    assert(options->marker.len != 0);

    /* The sink changes rows without updating the caches of the code that applies log entries. */
    enum err err = msg_apply_flush(msg, why);
    if (err != OK)
        return err;
    slot_uncache(msg, options->slot);

    struct msg_sink *sink = sink_new(msg, options->slot);
    if (options->kind == MSG_INSTALL_DELTA) {
        err = begin_delta(sink, options, why);
    } else {
        assert(options->kind == MSG_INSTALL_FULL);
        assert(options->base == 0);
        begin_full(sink, batch);
    }
    if (err != OK) {
        msg_sink_free(sink);
        return err;
    }

    /* This install starts at its first chunk, even if begin_delta has loaded the progress of an unfinished one. Only
     * the tally and has_changed_rows are taken over, because they describe the rows that are in the store. */
    sink->kind = options->kind;
    sink->base = options->base;
    sink->target = options->target;
    sink->next_chunk_number = sink->rows = sink->bytes = 0;
    memset(sink->counts, 0, sizeof(sink->counts));
    buf_clear(&sink->cursor);
    sink->saved_tally = sink->tally;

    store_put_slot_value(batch, sink->slot, STORE_SLOT_INSTALLING, options->marker);
    sink_put_progress(sink, batch);
    *ret = sink;
    return OK;
}

enum err msg_drop(struct msg *msg, uint32_t slot, struct bytes marker, struct store_batch *batch, struct why *why)
{
    static const struct row_applied nothing_applied;
    assert(marker.len != 0);

    /* The slot's rows are about to be removed, so their cached copies must go too. Flush first, because slot_uncache
     * requires that the slot has no unwritten changes. */
    enum err err = msg_apply_flush(msg, why);
    if (err != OK)
        return err;
    slot_uncache(msg, slot);

    store_remove_slot_state(batch, slot);
    store_put_applied(batch, slot, &nothing_applied);
    store_put_slot_value(batch, slot, STORE_SLOT_SINK, BYTES_NONE); /* removes the progress of any install */
    store_put_slot_value(batch, slot, STORE_SLOT_INSTALLING, marker);
    return OK;
}
