/* SPDX-License-Identifier: Apache-2.0 */
/* The encoded form is the number of records, and each as record_fields describes it. */
#include "store/catalog_record.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/codec.h"

void catalog_record_init(struct catalog_record *record, const char *dir, uint32_t slot_count)
{
    *record = (struct catalog_record){.dir = alloc_string(dir),
                                      .purged = alloc_array(slot_count, sizeof(*record->purged)),
                                      .lacks_from = alloc_array(slot_count, sizeof(*record->lacks_from))};
}

void catalog_record_done(struct catalog_record *record)
{
    free(record->dir);
    free(record->purged);
    free(record->lacks_from);
}

void catalog_record_add_download(struct catalog_record *record, uint64_t expire_ms)
{
    uint64_t before_ms = record->is_downloaded ? record->download_expire_ms : expire_ms;
    record->download_expire_ms = before_ms == 0 || expire_ms == 0 ? 0 : MAX(before_ms, expire_ms);
    record->is_downloaded = true;
}

void catalog_records_free(struct catalog_record *records, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        catalog_record_done(&records[i]);
    free(records);
}

static void record_fields(struct codec *codec, struct catalog_record *record, uint32_t slot_count)
{
    struct bytes dir = bytes_of_string(record->dir);
    codec_string(codec, record->id, sizeof(record->id));
    codec_check(codec, backup_check_id(bytes_of_string(record->id), NULL) == OK);
    codec_block(codec, &dir, UINT16_MAX);
    if (codec_is_reading(codec)) {
        free(record->dir);
        record->dir = alloc_string(arena_string(codec->arena, dir));
    }
    codec_u8(codec, &record->state, CATALOG_INHERITED);
    codec_u64(codec, &record->old_node, UINT16_MAX);
    codec_check(codec,
                record->state == CATALOG_GONE || (record->state == CATALOG_INHERITED) == (record->old_node != 0));
    codec_u64(codec, &record->created_ms, INT64_MAX);
    codec_u64(codec, &record->download_expire_ms, INT64_MAX);
    CODEC_NUMBERS(codec, &record->verified_ms, &record->bytes, &record->removed_ms);
    codec_string(codec, record->damage, sizeof(record->damage));
    codec_bool(codec, &record->is_missing);
    codec_bool(codec, &record->is_unreadable);
    codec_bool(codec, &record->is_downloaded);
    for (uint32_t i = 0; i < slot_count; i++)
        CODEC_NUMBERS(codec, &record->purged[i], &record->lacks_from[i]);
}

void catalog_records_encode(const struct catalog_record *records, uint32_t count, uint32_t slot_count, struct buf *out)
{
    struct codec codec = codec_writer(out);
    if (count > 0)
        codec_count(&codec, &count, UINT32_MAX);
    for (uint32_t i = 0; i < count; i++)
        record_fields(&codec, (struct catalog_record *)&records[i], slot_count);
}

bool catalog_records_decode(struct bytes bytes, uint32_t slot_count, struct catalog_record **ret, uint32_t *ret_count)
{
    struct catalog_record *records = NULL;
    uint32_t wanted = 0, count = 0, capacity = 0;
    struct arena arena;
    arena_init(&arena);
    struct codec codec = codec_reader(bytes, &arena);
    if (bytes.len > 0)
        codec_count(&codec, &wanted, UINT32_MAX);
    for (; count < wanted && !codec.in.failed; count++) {
        records = alloc_grow(records, count, &capacity, sizeof(*records));
        catalog_record_init(&records[count], "", slot_count);
        record_fields(&codec, &records[count], slot_count);
    }
    arena_done(&arena);
    bool is_valid = codec_is_done(&codec);
    if (!is_valid)
        catalog_records_free(records, count);
    *ret = is_valid ? records : NULL;
    *ret_count = is_valid ? count : 0;
    return is_valid;
}
