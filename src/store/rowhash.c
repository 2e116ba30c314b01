/* SPDX-License-Identifier: Apache-2.0 */
/* Hashes of rows, from which the digest of a slot is computed. Replicas compare them, so they are a stable format,
 * independent of how rows are stored. A row is converted to a sequence of little-endian numbers, in which every
 * string is replaced by its length and hash. This sequence has a limited size, needs no allocation, and differs for
 * different rows. Each kind of row is hashed with its own KEY_* constant. The hash of a message includes its salt,
 * so the totals reveal nothing about the text of deleted messages. */
#define OPENSSL_API_COMPAT 10101 /* SHA256_Init allocates nothing and takes no lock, unlike its successor */
#include <openssl/sha.h>

#include "base/buf.h"
#include "base/check.h"
#include "store/rows.h"

#define KEY_SLICE 0x4c65746865536c63ull /* constants of the format: never change */
#define KEY_MESSAGE 0x4c657468654d7367ull
#define KEY_CHANNEL 0x4c6574686543686eull
#define KEY_DELETED 0x4c65746865446c64ull
#define KEY_DELETE_RECORD 0x4c65746865446c52ull
#define KEY_DEDUP 0x4c65746865447570ull
#define KEY_USER_CHANNEL 0x4c65746865557343ull
#define KEY_DELETE_JOB 0x4c65746865557344ull
#define KEY_PROOF 0x4c65746865507266ull

/* The bytes to be hashed for one row. */
struct run {
    size_t len;
    uint8_t data[256 + 2 * FIELDS_MAX * 24]; /* the fixed numbers, plus two lists of fields at 24 bytes each */
};

static void add_number(struct run *run, uint64_t value)
{
    assert(run->len + 8 <= sizeof(run->data));
    for (int i = 0; i < 8; i++)
        run->data[run->len++] = (uint8_t)(value >> (8 * i));
}

static void add_hash(struct run *run, struct hash128 hash)
{
    add_number(run, hash.low);
    add_number(run, hash.high);
}

static void add_slice(struct run *run, struct bytes bytes)
{
    add_number(run, bytes.len);
    add_hash(run, bytes.len == 0 ? (struct hash128){0, 0} : hash128_of(bytes, KEY_SLICE));
}

FIELDS_INLINE void add_fields(struct run *run, struct fields fields)
{
    uint32_t present = fields_present(fields);
    add_number(run, present);
    FIELDS_EACH (i, fields) {
        if ((present >> i & 1) == 0)
            continue;
        if (fields.table[i].type == FIELD_NUMBER)
            add_number(run, fields_number(fields, i));
        else
            add_slice(run, fields_content(fields, i));
    }
}

static void add_totals(struct run *run, const struct totals *totals)
{
    add_number(run, totals->bytes);
    add_hash(run, totals->digest);
}

static void begin(struct run *run, uint32_t slot, struct channel channel)
{
    run->len = 0;
    add_number(run, (uint64_t)slot << 8 | channel.type);
    add_slice(run, channel.id);
}

static struct hash128 end(const struct run *run, uint64_t key)
{
    return hash128_of(bytes_of(run->data, run->len), key);
}

struct hash128 row_message_hash(uint32_t slot, struct channel channel, uint64_t seq, const struct row_message *row)
{
    struct run run;
    begin(&run, slot, channel);
    add_number(&run, seq);
    add_number(&run, row->message_id);
    add_number(&run, row->timestamp_ms);
    add_fields(&run, message_fields(&row->body));
    if (row->edit.log_index != 0)
        add_number(&run, row->edit.log_index);
    return end(&run, KEY_MESSAGE);
}

struct hash128 row_channel_hash(uint32_t slot, struct channel channel, const struct row_channel *row)
{
    struct run run;
    begin(&run, slot, channel);
    add_number(&run, row->log_index);
    add_number(&run, row->created_ms);
    add_number(&run, row->last_seq);
    add_number(&run, row->last_timestamp_ms);
    add_totals(&run, &row->totals_at_last);
    add_number(&run, row->deleted_count);
    add_number(&run, row->deleted_bytes);
    add_number(&run, row->delete_version);
    add_number(&run, row->number);
    add_slice(&run, row->retention);
    add_slice(&run, row->skipped);
    add_number(&run, row->edited_count);
    add_number(&run, row->import_position.time_ms);
    add_number(&run, row->import_position.count);
    add_number(&run, row->first_deleted_end);
    add_number(&run, row->longest_deleted.start);
    add_number(&run, row->longest_deleted.end);
    add_number(&run, row->forgotten.record_index);
    add_number(&run, row->forgotten.generation);
    add_number(&run, row->forgotten.id.low);
    add_number(&run, row->forgotten.id.high);
    return end(&run, KEY_CHANNEL);
}

struct hash128 row_deleted_hash(uint32_t slot, struct channel channel, const struct row_deleted *row)
{
    struct run run;
    begin(&run, slot, channel);
    add_number(&run, row->start);
    add_number(&run, row->end);
    add_totals(&run, &row->before_start);
    add_totals(&run, &row->at_end);
    return end(&run, KEY_DELETED);
}

struct hash128 row_delete_record_hash(uint32_t slot, const struct row_delete_record *row)
{
    struct run run;
    begin(&run, slot, row->channel);
    add_number(&run, row->log_index);
    add_number(&run, row->deleted_at_ms);
    add_number(&run, row->deleted_count);
    add_number(&run, row->already_deleted);
    add_fields(&run, delete_origin_fields(&row->origin));
    add_number(&run, row->ranges_count);
    if (row->channel.id.len == 0) {
        add_number(&run, row->trace.number);
        add_number(&run, row->trace.is_last);
        add_slice(&run, row->trace.token_prefix);
    }
    /* Chains the hashes of the ranges, because their number varies. */
    struct hash128 chain = {0, 0};
    for (uint32_t i = 0; i < row->ranges_count; i++) {
        struct run link;
        link.len = 0;
        add_hash(&link, chain);
        add_number(&link, row->ranges[i].start);
        add_number(&link, row->ranges[i].end);
        chain = end(&link, KEY_DELETE_RECORD);
    }
    add_hash(&run, chain);
    return end(&run, KEY_DELETE_RECORD);
}

/* Uses SHA-256, because XXH3 of a short text can be inverted, and because a sender could craft an XXH3 collision
 * with another sender's id. */
struct hash128 row_dedup_id(struct channel channel, struct bytes from_uid, struct bytes client_msg_no)
{
    struct run run = {0};
    add_number(&run, channel.type);
    add_number(&run, channel.id.len);
    add_number(&run, from_uid.len);
    const struct bytes parts[] = {bytes_of(run.data, run.len), channel.id, from_uid, client_msg_no};
    uint8_t digest[SHA256_DIGEST_LENGTH];
    SHA256_CTX sha;
    SHA256_Init(&sha);
    for (size_t i = 0; i < ARRAY_LEN(parts); i++)
        SHA256_Update(&sha, parts[i].data, parts[i].len);
    SHA256_Final(digest, &sha);
    struct reader reader = reader_of(bytes_of(digest, sizeof(digest)));
    uint64_t high = reader_be64(&reader);
    return (struct hash128){.low = reader_be64(&reader), .high = high};
}

struct hash128 row_dedup_hash(uint32_t slot, uint64_t generation, struct channel channel, struct hash128 id,
                              const struct row_dedup *row)
{
    struct run run;
    begin(&run, slot, channel);
    add_number(&run, generation);
    add_hash(&run, id);
    add_number(&run, row->seq);
    add_number(&run, row->log_index);
    add_number(&run, row->timestamp_ms);
    add_number(&run, row->position);
    return end(&run, KEY_DEDUP);
}

struct hash128 row_user_channel_hash(uint32_t slot, struct channel channel, struct bytes from_uid,
                                     const struct row_user_channel *row)
{
    struct run run;
    begin(&run, slot, channel);
    add_slice(&run, from_uid);
    add_number(&run, row->log_index);
    add_number(&run, row->first_seq);
    return end(&run, KEY_USER_CHANNEL);
}

struct hash128 row_delete_job_hash(uint32_t slot, const struct row_delete_job *row)
{
    struct run run;
    begin(&run, slot, (struct channel){0});
    add_number(&run, row->log_index);
    add_number(&run, row->changed_index);
    add_number(&run, row->ended_index);
    add_slice(&run, row->job);
    add_fields(&run, selection_fields(&row->selection));
    add_fields(&run, delete_origin_fields(&row->origin));
    add_number(&run, (uint64_t)row->state | (uint64_t)row->blocks << 8 | (uint64_t)row->erases << 16 |
                         (uint64_t)row->has_blocked << 24);
    add_number(&run, row->began_ms);
    add_number(&run, row->ended_ms);
    add_number(&run, row->deletes);
    add_number(&run, row->messages);
    add_number(&run, row->last_index);
    add_number(&run, row->changed_ms);
    add_number(&run, row->is_partial);
    add_number(&run, row->held_messages);
    return end(&run, KEY_DELETE_JOB);
}

struct hash128 row_proof_hash(uint32_t slot, const struct row_proof *row)
{
    struct run run;
    begin(&run, slot, (struct channel){0});
    add_number(&run, row->purged);
    add_number(&run, row->log_index);
    add_number(&run, row->time_ms);
    for (uint32_t i = 0; i < row->replicas.count; i++)
        add_number(&run, row->replicas.ids[i]);
    return end(&run, KEY_PROOF);
}
