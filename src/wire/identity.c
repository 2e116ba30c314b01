/* SPDX-License-Identifier: Apache-2.0 */
/* Compares, formats and encodes the identity of a cluster. */
#include "wire/identity.h"

#include <stdio.h>
#include <string.h>

bool cluster_identity_is_none(const struct cluster_identity *identity)
{
    static const uint8_t none[CLUSTER_IDENTITY_BYTES];
    return memcmp(identity->id, none, sizeof(none)) == 0;
}

bool cluster_identity_is_same(const struct cluster_identity *a, const struct cluster_identity *b)
{
    return !cluster_identity_is_none(a) && memcmp(a->id, b->id, sizeof(a->id)) == 0;
}

enum { HALF_BYTES = CLUSTER_IDENTITY_BYTES / 2 };

struct cluster_identity cluster_identity_after_restore(const struct cluster_identity *old,
                                                       const struct cluster_identity *fresh)
{
    struct cluster_identity ret = *fresh;
    memcpy(ret.id + HALF_BYTES, old->id + HALF_BYTES, HALF_BYTES);
    ret.began_ms = MAX(fresh->began_ms, old->began_ms + 1); /* later than the old cluster, whatever the clocks say */
    return ret;
}

bool cluster_identity_is_relative(const struct cluster_identity *a, const struct cluster_identity *b)
{
    if (cluster_identity_is_none(a) || cluster_identity_is_none(b) || cluster_identity_is_same(a, b))
        return false;
    return memcmp(a->id + HALF_BYTES, b->id + HALF_BYTES, HALF_BYTES) == 0;
}

bool cluster_identity_is_later(const struct cluster_identity *a, const struct cluster_identity *b)
{
    return cluster_identity_is_relative(a, b) && a->began_ms > b->began_ms;
}

uint64_t cluster_identity_history(const struct cluster_identity *identity)
{
    struct reader reader = reader_of(bytes_of(identity->id, sizeof(identity->id)));
    uint64_t ret = reader_le64(&reader);
    if (ret == 0 && !cluster_identity_is_none(identity))
        return 1; /* 0 is reserved for a missing identity */
    return ret;
}

struct date {
    unsigned year, month, day;
};

static unsigned days_of_year(unsigned year)
{
    bool is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    return is_leap ? 366 : 365;
}

/* Returns the number of days of a month. January is month 1. */
static unsigned days_of_month(unsigned year, unsigned month)
{
    static const unsigned days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    bool has_leap_day = month == 2 && days_of_year(year) == 366;
    return days[month - 1] + has_leap_day;
}

/* Converts days since 1970-01-01 to a date, by subtracting whole years and then whole months. */
static struct date date_of(uint64_t days)
{
    unsigned year = 1970, month = 1;
    while (days >= days_of_year(year))
        days -= days_of_year(year++);
    while (days >= days_of_month(year, month))
        days -= days_of_month(year, month++);
    return (struct date){.year = year, .month = month, .day = (unsigned)days + 1};
}

struct cluster_identity_text cluster_identity_text(const struct cluster_identity *identity)
{
    enum { DAY_MS = 86400000, DAYS_MAX = 2932896 /* 9999-12-31 */ };
    struct cluster_identity_text ret;

    size_t shown_bytes = sizeof(identity->id) / 2;
    for (size_t i = 0; i < shown_bytes; i++)
        (void)snprintf(ret.text + 2 * i, 3, "%02x", identity->id[i]);

    /* The % operations change no value. They show the compiler that the text fits. */
    uint64_t days = identity->began_ms / DAY_MS;
    struct date date = date_of(MIN(days, DAYS_MAX));
    (void)snprintf(ret.text + 2 * shown_bytes, sizeof(ret.text) - 2 * shown_bytes, ", since %04u-%02u-%02u",
                   date.year % 10000, date.month % 100, date.day % 100);
    return ret;
}

void cluster_identity_fields(struct codec *codec, struct cluster_identity *identity)
{
    codec_fixed(codec, identity->id, sizeof(identity->id));
    CODEC_NUMBERS(codec, &identity->began_ms);
}

bool cluster_part_has_slot(const struct cluster_part *part, uint32_t slot)
{
    return part->count > 0 && slot % part->count == part->number - 1;
}

bool cluster_part_is_related(const struct cluster_part *part, const struct cluster_identity *identity)
{
    return cluster_identity_is_same(&part->source, identity) || cluster_identity_is_relative(&part->source, identity);
}

void cluster_part_fields(struct codec *codec, struct cluster_part *part)
{
    codec_u32(codec, &part->count, CLUSTER_PARTS_MAX);
    if (part->count == 0)
        return;

    codec_u32(codec, &part->number, part->count);
    CODEC_NUMBERS(codec, &part->fingerprint);
    cluster_identity_fields(codec, &part->source);
    codec_check(codec, part->number > 0 && !cluster_identity_is_none(&part->source));
}

void cluster_identity_encode_row(struct buf *buf, const struct cluster_identity *identity,
                                 const struct members *founders)
{
    struct buf table = BUF_INIT;
    struct codec codec = codec_writer(buf);
    cluster_identity_fields(&codec, (struct cluster_identity *)identity);

    /* The table is stored as a block, a length and bytes. Without members the block is empty. */
    if (founders->rows_count > 0)
        members_encode(&table, founders);
    buf_put_block(buf, buf_bytes(&table));
    buf_done(&table);
}

enum err cluster_identity_decode_row(struct bytes row, struct cluster_identity *ret, struct members *ret_founders,
                                     struct why *why)
{
    struct codec codec = codec_reader(row, /* arena */ NULL);
    struct cluster_identity identity;
    struct members founders = {0};
    struct bytes table;

    cluster_identity_fields(&codec, &identity);
    codec_block(&codec, &table, MEMBERS_MAX_BYTES);
    if (!codec_is_done(&codec) || cluster_identity_is_none(&identity))
        return why_set(why, ERR_BAD_FORMAT, "an invalid identity of the cluster, %zu bytes", row.len);

    if (table.len > 0) {
        enum err err = members_decode(table, &founders, why);
        if (err != OK)
            return err;
    }

    *ret = identity;
    *ret_founders = founders;
    return OK;
}
