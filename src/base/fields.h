/* SPDX-License-Identifier: Apache-2.0 */
/* A table (an array of struct field) describes the members of a struct. The struct's binary form, its limits, its
 * copy and its hash (store/rowhash.c) are all derived from the table, so they cannot disagree. message.h has an
 * example.
 *
 * The binary form is a varint with one bit for each field that is not empty or zero, and then those fields. So
 * adding a field at the end of a table changes neither the bytes nor the hash of existing records. Thread: any. */
#ifndef BASE_FIELDS_H
#define BASE_FIELDS_H

#include <inttypes.h>
#include <string.h>

#include "base/codec.h"

enum { FIELDS_MAX = 32 }; /* the most fields that a table can have */

enum field_type {
    FIELD_BYTES,  /* struct bytes of at most max bytes */
    FIELD_NUMBER, /* uint8_t, bool, uint32_t or uint64_t of at most max */
    FIELD_ARRAY   /* uint8_t[]; max is not used */
};

struct field {
    const char *name; /* in JSON and in errors */
    enum field_type type;
    size_t offset, size;
    uint64_t max;
};
/* The offset and the size of a member, for the initializer of a struct field. */
#define FIELD_AT(record, member) offsetof(struct record, member), sizeof(((struct record *)0)->member)

/* A struct (the record), and the table that describes its members. Both are borrowed. */
struct fields {
    const struct field *table;
    uint32_t count;
    void *record;
};

/* These functions run for every message, so they must be fast. Inlined with a constant table and unrolled, they
 * compile to the same code as functions written by hand for the struct. */
#define FIELDS_INLINE static inline __attribute__((always_inline))
#define FIELDS_EACH(i, fields) _Pragma("GCC unroll 32") for (uint32_t i = 0; i < (fields).count; i++)

/* Returns the address of field i in the record. */
FIELDS_INLINE void *fields_member(struct fields fields, uint32_t i)
{
    return (uint8_t *)fields.record + fields.table[i].offset;
}

/* Field i, which must be of the type FIELD_BYTES. */
FIELDS_INLINE struct bytes *fields_bytes(struct fields fields, uint32_t i)
{
    assert(fields.table[i].type == FIELD_BYTES);
    return fields_member(fields, i);
}

/* The content of field i, which must not be a number. */
FIELDS_INLINE struct bytes fields_content(struct fields fields, uint32_t i)
{
    if (fields.table[i].type == FIELD_ARRAY)
        return bytes_of(fields_member(fields, i), fields.table[i].size);
    return *fields_bytes(fields, i);
}

/* Returns a number for field i that is 0 only if the field is empty: the value of a FIELD_NUMBER, the length of a
 * FIELD_BYTES, or 1 for a FIELD_ARRAY with a byte other than zero. */
FIELDS_INLINE uint64_t fields_number(struct fields fields, uint32_t i)
{
    const uint8_t *at = fields_member(fields, i);
    size_t size = fields.table[i].size;
    if (fields.table[i].type == FIELD_BYTES)
        return fields_bytes(fields, i)->len;

    /* An array is all zeros if its first byte is 0, and each byte equals the next one. */
    if (fields.table[i].type == FIELD_ARRAY)
        return at[0] != 0 || memcmp(at, at + 1, size - 1) != 0;

    if (size == 1)
        return *at;
    if (size == 4)
        return *(const uint32_t *)at;
    assert(size == 8);
    return *(const uint64_t *)at;
}

/* Bit i is set if field i is not empty or zero. */
FIELDS_INLINE uint32_t fields_present(struct fields fields)
{
    uint32_t ret = 0;
    assert(fields.count <= FIELDS_MAX);
    FIELDS_EACH (i, fields)
        ret |= (uint32_t)(fields_number(fields, i) != 0) << i;
    return ret;
}

/* The total length of the fields of the type FIELD_BYTES. */
FIELDS_INLINE size_t fields_len(struct fields fields)
{
    size_t ret = 0;
    FIELDS_EACH (i, fields)
        ret += fields.table[i].type == FIELD_BYTES ? fields_bytes(fields, i)->len : 0;
    return ret;
}

/* Checks each field against its limit. Errors: ERR_BAD_PARAMETER. */
MUST_USE FIELDS_INLINE enum err fields_check(struct fields fields, struct why *why)
{
    FIELDS_EACH (i, fields) {
        const struct field *field = &fields.table[i];
        uint64_t number = fields_number(fields, i), max = field->max;
        if (field->type != FIELD_ARRAY && number > max)
            return why_set(why, ERR_BAD_PARAMETER, "'%s' of %" PRIu64 " %s than %" PRIu64, field->name, number,
                           field->type == FIELD_BYTES ? "bytes is longer" : "is larger", max);
    }
    return OK;
}

/* Writes or reads the record, as base/codec.h describes. Reading requires a zeroed record, and checks the limits. */
FIELDS_INLINE void fields_codec(struct codec *codec, struct fields fields)
{
    uint32_t present = codec_is_reading(codec) ? 0 : fields_present(fields);
    /* The bits of the present fields come first. The limit refuses a bit for which the table has no field. */
    codec_u32(codec, &present, (uint32_t)((1ull << fields.count) - 1));

    FIELDS_EACH (i, fields) {
        const struct field *field = &fields.table[i];
        if ((present >> i & 1) == 0)
            continue;

        if (field->type == FIELD_BYTES)
            codec_block(codec, fields_member(fields, i), field->max);
        else if (field->type == FIELD_ARRAY)
            codec_fixed(codec, fields_member(fields, i), field->size);
        else if (field->size == 1)
            codec_u8(codec, fields_member(fields, i), (uint8_t)field->max);
        else if (field->size == 4)
            codec_u32(codec, fields_member(fields, i), (uint32_t)field->max);
        else
            codec_u64(codec, fields_member(fields, i), field->max);
        codec_check(codec, fields_number(fields, i) != 0); /* a present field is not empty, so the encoding is unique */
    }
}

/* Copies the record's byte strings into one allocation of arena, and points the record to the copies. */
FIELDS_INLINE void fields_keep(struct arena *arena, struct fields fields)
{
    uint8_t *at = arena_alloc(arena, fields_len(fields));
    FIELDS_EACH (i, fields) {
        if (fields.table[i].type != FIELD_BYTES)
            continue;
        struct bytes *bytes = fields_bytes(fields, i);
        if (bytes->len != 0)
            memcpy(at, bytes->data, bytes->len);
        bytes->data = at;
        at += bytes->len;
    }
}

#endif
