/* SPDX-License-Identifier: Apache-2.0 */
#include "samples.h"

#include <stdio.h>
#include <stdlib.h>

#include "unit.h"

/* printf '%s\n' 00112233445566778899aabbccddeeff from_uid=ann channel_prefix=room- | sha256sum */
#define NAMES_HASH "ce4d44d0ded31e91d1fe079ef4912c9a82794a9d1c81d3edce181a978cde6f22"

void sample_init(struct sample *sample)
{
    *sample = (struct sample){
        .folder = unit_temp_dir(),
        .ranges = {{1, 100}, {205, 205}},
        .slots = {{{.slot = 12, .voters = 3, .purged_ms = 1750000060000, .purged_from = {3, {1, 2, 3}}}}},
        .removed = {9}};
    sample->record = (struct msg_delete_record){.slot = 12,
                                                .log_index = 345,
                                                .deleted_at_ms = 1750000000123,
                                                .channel = {2, bytes_of_string("room-1")},
                                                .ranges = sample->ranges,
                                                .ranges_count = 2,
                                                .deleted_count = 100,
                                                .already_deleted = 1,
                                                .origin.operator_name = bytes_of_string("anna"),
                                                .origin.reason = bytes_of_string("GDPR request 17"),
                                                .origin.request_id = bytes_of_string("r-1")};
    for (uint64_t i = 0; i < SAMPLE_MEMBERS; i++) {
        char path[4096];
        snprintf(path, sizeof(path), "%s/key-%d", sample->folder, (int)i);
        ck_assert_int_eq(certificate_key_open(path, &sample->keys[i], NULL), OK);
        sample->parts[i].statement = (struct certificate_statement){.cluster = "0123456789abcdef",
                                                                    .node = i + 1,
                                                                    .incarnation = 0xfedcba9876543210u + i,
                                                                    .build = "0.1.0",
                                                                    .record = &sample->record,
                                                                    .slots = sample->slots[0],
                                                                    .slots_count = 1,
                                                                    .removed = sample->removed,
                                                                    .removed_count = 1};
    }
    sample->certificate = (struct certificate){.parts = sample->parts, .parts_count = SAMPLE_MEMBERS, .issuer = 1};
}

void sample_be_job(struct sample *sample)
{
    static const struct certificate_slot slots[] = {
        {0, 2, 1750000060000, {2, {1, 2}}, 3, 2500, 345, 346, 1750000000100, 1750000003000, {0}},
        {1, 2, 1750000060002, {2, {1, 3}}, 0, 0, 0, 6, 1750000000098, 1750000003001, {0}},
        {2, 2, 1750000060001, {2, {2, 3}}, 1, 14, 889, 890, 1750000000099, 1750000003002, {0}}};
    static const int held[SAMPLE_MEMBERS][SAMPLE_SLOTS] = {{0, 1}, {0, 2}, {1, 2}};
    sample->job = (struct certificate_job){.id = bytes_of_string("delete-0123456789abcdef"),
                                           .origin.operator_name = sample->record.origin.operator_name,
                                           .origin.reason = sample->record.origin.reason,
                                           .selection.withheld = SELECTION_FROM_UID,
                                           .selection.names_hash = bytes_of_string(NAMES_HASH),
                                           .selection.channel_type.encoded = 1,
                                           .selection.forget_channels = true,
                                           .selection.channel_prefix = bytes_of_string("room-"),
                                           .slots_count = ARRAY_LEN(slots)};
    for (uint32_t i = 0; i < SAMPLE_MEMBERS; i++) {
        struct certificate_statement *statement = &sample->parts[i].statement;
        for (uint32_t k = 0; k < SAMPLE_SLOTS; k++)
            sample->slots[i][k] = slots[held[i][k]];
        statement->record = NULL;
        statement->job = &sample->job;
        statement->slots = sample->slots[i];
        statement->slots_count = SAMPLE_SLOTS;
    }
}

void sample_done(struct sample *sample)
{
    for (int i = 0; i < SAMPLE_MEMBERS; i++)
        certificate_key_free(sample->keys[i]);
    free(sample->folder);
}

void sample_sign(struct sample *sample)
{
    for (int i = 0; i < SAMPLE_MEMBERS; i++) {
        struct certificate_part *part = &sample->parts[i];
        certificate_key_public(sample->keys[i], part->public_key);
        certificate_sign(sample->keys[i], &part->statement, part->signature);
    }
}

void sample_issue(const struct sample *sample, int issuer, struct buf *out)
{
    buf_clear(out);
    ck_assert_int_eq(certificate_write(&sample->certificate, sample->keys[issuer], out, NULL), OK);
}

void sample_write(struct sample *sample, struct buf *out)
{
    sample_sign(sample);
    sample_issue(sample, 0, out);
}
