/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes a node's signed statement (attest.c), which is sent to the node that assembles the certificate of
 * erasure. */
#include "base/codec.h"
#include "certificate/certificate.h"
#include "node/erasure/erasure.h"

/* A certificate_part in the form that the codec needs: its strings are byte ranges, and its job and slots are
 * writable. */
struct attested {
    struct bytes cluster, build;
    struct certificate_job job; /* all zeros for a delete */
    struct certificate_slot *slots;
    uint32_t slots_count;
    struct certificate_part part;
};

static void slot_fields(struct codec *codec, struct certificate_slot *slot)
{
    codec_u32(codec, &slot->slot, SLOTS_MAX - 1);
    codec_u32(codec, &slot->voters, NODE_SET_MAX);
    node_set_codec(codec, &slot->purged_from);
    CODEC_NUMBERS(codec, &slot->deletes, &slot->messages, &slot->last_index, &slot->end_index, &slot->began_ms,
                  &slot->ended_ms, &slot->purged_ms);
}

static void attested_fields(struct codec *codec, struct attested *attested)
{
    struct certificate_job *job = &attested->job;
    struct certificate_statement *statement = &attested->part.statement;
    codec_block(codec, &attested->cluster, UINT8_MAX);
    codec_block(codec, &attested->build, UINT8_MAX);
    codec_block(codec, &job->id, DELETE_TEXT_MAX_BYTES);
    fields_codec(codec, delete_origin_fields(&job->origin));
    fields_codec(codec, selection_fields(&job->selection));
    codec_u32(codec, &job->slots_count, SLOTS_MAX); /* all slots of the cluster */
    CODEC_NUMBERS(codec, &statement->node, &statement->incarnation);
    codec_bool(codec, &job->has_blocked);
    codec_fixed(codec, attested->part.public_key, sizeof(attested->part.public_key));
    codec_fixed(codec, attested->part.signature, sizeof(attested->part.signature));
    CODEC_ARRAY(codec, attested->slots, attested->slots_count, SLOTS_MAX, slot_fields); /* the attested slots */
}

/* The fields `record` and `removed` of the statement are not sent (node_attested_decode). */
void attested_encode(struct buf *buf, const struct certificate_part *part)
{
    const struct certificate_statement *statement = &part->statement;

    /* A statement about a delete has no job, and is sent with an empty one. A writing codec does not change the slots,
     * so the cast is safe. */
    struct attested attested = {.cluster = bytes_of_string(statement->cluster),
                                .build = bytes_of_string(statement->build),
                                .job = statement->job == NULL ? (struct certificate_job){.slots_count = 0}
                                                              : *statement->job,
                                .slots = (struct certificate_slot *)statement->slots,
                                .slots_count = statement->slots_count,
                                .part = *part};

    struct codec codec = codec_writer(buf);
    attested_fields(&codec, &attested);
}

bool node_attested_decode(struct bytes answer, struct arena *arena, struct certificate_part *ret)
{
    /* The result points into the bytes that are decoded, so they are copied to the arena first. */
    struct codec codec = codec_reader(arena_copy(arena, answer), arena);
    struct attested *attested = arena_zero(arena, sizeof(*attested));
    attested_fields(&codec, attested);
    if (!codec_is_done(&codec))
        return false;

    *ret = attested->part;
    ret->statement.cluster = arena_string(arena, attested->cluster);
    ret->statement.build = arena_string(arena, attested->build);
    ret->statement.job = attested->job.id.len == 0 ? NULL : &attested->job; /* NULL: about a single delete */
    ret->statement.slots = attested->slots;
    ret->statement.slots_count = attested->slots_count;
    return true;
}
