/* SPDX-License-Identifier: Apache-2.0 */
/* Row formats: exact bytes, order of keys, and damaged rows. */
#include <stdio.h>

#include "base/rng.h"
#include "fixture.h"
#include "store/internal.h"

static void assert_key(const struct store_key *key, struct bytes expected)
{
    assert_bytes(key_bytes(key), expected);
}

START_TEST(keys_are_as_documented)
{
    struct store_key key;
    struct channel channel = channel_of(2, "ab");
    key_applied(&key, 258);
    assert_key(&key, TEXT("\x03\x01\x02"));
    key_slot_value(&key, 258, 3);
    assert_key(&key, TEXT("\x02\x01\x02\x03"));
    key_config(&key, 258, 7);
    assert_key(&key, TEXT("\x01\x01\x02\0\0\0\0\0\0\0\x07"));
    key_channel(&key, 258, channel);
    assert_key(&key, TEXT("\x01\x02\x02"
                          "ab\0"));
    key_channel_seq(&key, 258, channel, 9);
    assert_key(&key, TEXT("\x01\x02\x02"
                          "ab\0\0\0\0\0\0\0\0\x09"));
    key_delete_record(&key, 258, 9);
    assert_key(&key, TEXT("\x01\x02\x01\0\0\0\0\0\0\0\x09"));
    key_delete_index(&key, 258, channel, 9);
    assert_key(&key, TEXT("\x01\x02\x02\x02"
                          "ab\0\0\0\0\0\0\0\0\x09"));
    key_dedup(&key, 258, 9, channel, (struct hash128){.low = 2, .high = 1});
    assert_key(&key, TEXT("\x01\x02\0\0\0\0\0\0\0\x09\x02"
                          "ab\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02"));
    key_identity(&key);
    assert_key(&key, TEXT("identity"));
    key_boot(&key);
    assert_key(&key, TEXT("boot"));
    key_peer(&key, 258);
    assert_key(&key, TEXT("peer\x01\x02"));
}
END_TEST

START_TEST(keys_sort_like_the_values_they_contain)
{
    /* Ascending ids: some are prefixes of others, some have high bytes. Numbers cross byte
     * boundaries. */
    const char *ids[] = {"a", "a!", "aa", "ab", "b", "\xc3\xa9"};
    const uint64_t seqs[] = {0, 1, 255, 256, ((uint64_t)1 << 40), UINT64_MAX};
    struct store_key before = {0}, key;
    for (uint32_t slot = 0; slot < 4096; slot += 1365)
        for (int type = 0; type < 256; type += 51)
            for (size_t id = 0; id < ARRAY_LEN(ids); id++)
                for (size_t seq = 0; seq < ARRAY_LEN(seqs); seq++) {
                    key_channel_seq(&key, slot, channel_of((uint8_t)type, ids[id]), seqs[seq]);
                    ck_assert_int_lt(bytes_compare(key_bytes(&before), key_bytes(&key)), 0);
                    before = key;
                }
    key = (struct store_key){3, {1, 2, 0xff}};
    key_end_of_prefix(&key);
    assert_key(&key, TEXT("\x01\x03"));
}
END_TEST

START_TEST(values_are_as_documented)
{
    struct buf value = BUF_INIT;
    struct bytes key = TEXT("k");
    record_config_encode(&value, key, 1, TEXT("cfg"));
    assert_bytes(bytes_of(value.data, value.len - 4), TEXT("\x01\x01"
                                                           "cfg"));
    struct row_message message = {.message_id = message_id_of(258, 1, 3),
                                  .timestamp_ms = 2,
                                  .body.from_uid = TEXT("u"),
                                  .body.payload = TEXT("pp"),
                                  .body.payload_encoding = PAYLOAD_UTF8,
                                  .body.setting = 7,
                                  .body.salt = "0123456789abcde",
                                  .totals = {5, {6, 7}}};
    record_message_encode(&value, TEXT("\x01\x02"), 258, &message);
    assert_bytes(bytes_of(value.data, value.len - 4), TEXT("\x01\x83\x10\x02"
                                                           "\x05\x06\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0"
                                                           "\x9b\x01"
                                                           "0123456789abcde\0"
                                                           "\x01u\x01\x02pp\x07"));
    struct row_peer peer = {.incarnation = 2, .boot = 300, .nonce = "0123456789abcde"};
    record_peer_encode(&value, TEXT("peer\0\x03"), &peer);
    assert_bytes(bytes_of(value.data, value.len - 4), TEXT("\x01\x02\xac\x02"
                                                           "0123456789abcde\0"));
    struct store_identity identity = {.boot = 300, .starts_count = 1};
    memcpy(identity.starts[0], "0123456789abcde", STORE_NONCE_BYTES);
    record_boot_encode(&value, TEXT("boot"), &identity);
    assert_bytes(bytes_of(value.data, value.len - 4), TEXT("\x01\xac\x02"
                                                           "0123456789abcde\0"));
    /* The checksum is the CRC32C of the number of the family, the key and the value
     * before it. */
    record_boot_encode(&value, TEXT("boot"), &(struct store_identity){.boot = 1});
    assert_bytes(buf_bytes(&value), TEXT("\x01\x01\x8d\x74\xf9\x10"));
    buf_done(&value);
}
END_TEST

/* Damages every bit of a row, then uses it with another key, then in another family. */
static void assert_no_damage_passes(struct buf *value, struct bytes key, enum store_family family)
{
    struct reader reader;
    assert_ok(record_open(family, key, buf_bytes(value), &reader));
    for (size_t bit = 0; bit < value->len * 8; bit++) {
        value->data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        assert_err(record_open(family, key, buf_bytes(value), &reader), ERR_CORRUPT);
        value->data[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    for (size_t len = 0; len < value->len; len++)
        assert_err(record_open(family, key, bytes_of(value->data, len), &reader), ERR_CORRUPT);
    assert_err(record_open(family, TEXT("another"), buf_bytes(value), &reader), ERR_CORRUPT);
    assert_err(record_open(family == 0 ? 1 : 0, key, buf_bytes(value), &reader), ERR_CORRUPT);
}

START_TEST(every_flipped_bit_is_found)
{
    struct buf value = BUF_INIT;
    struct store_key key;
    char text[64];
    struct row_message message = message_of(5, text);
    key_channel_seq(&key, 3, channel_of(2, "c"), 5);
    record_message_encode(&value, key_bytes(&key), 3, &message);
    assert_no_damage_passes(&value, key_bytes(&key), STORE_MESSAGES);
    struct row_deleted deleted = deleted_of(1, 9);
    record_deleted_encode(&value, key_bytes(&key), &deleted);
    assert_no_damage_passes(&value, key_bytes(&key), STORE_DELETED);
    struct row_applied applied = {1, 2, {3, 4}};
    record_applied_encode(&value, key_bytes(&key), &applied);
    assert_no_damage_passes(&value, key_bytes(&key), STORE_SLOTS);
    struct row_peer peer = {.incarnation = 2, .boot = 300, .nonce = "0123456789abcde"};
    record_peer_encode(&value, key_bytes(&key), &peer);
    assert_no_damage_passes(&value, key_bytes(&key), STORE_DEFAULT);
    buf_done(&value);
}
END_TEST

START_TEST(an_unknown_version_is_not_reported_as_damage)
{
    struct buf value = BUF_INIT;
    struct reader reader;
    buf_put_u8(&value, RECORD_VERSION + 1);
    buf_append_string(&value, "later fields");
    record_seal(&value, STORE_SLOTS, TEXT("k"));
    assert_err(record_open(STORE_SLOTS, TEXT("k"), buf_bytes(&value), &reader), ERR_WRONG_FORMAT);
    buf_done(&value);
}
END_TEST

static void seal_numbers(struct buf *value, enum store_family family, struct bytes key, struct bytes before,
                         uint64_t number, struct bytes behind)
{
    buf_clear(value);
    buf_append_bytes(value, before);
    buf_put_varint(value, number);
    buf_append_bytes(value, behind);
    record_seal(value, family, key);
}

/* Correct checksum, but invalid values. They are refused, not shortened. */
START_TEST(numbers_out_of_range_are_damage)
{
    struct buf value = BUF_INIT, ranges = BUF_INIT;
    struct store_key key;
    struct row_message message = {.message_id = message_id_of(3, 1, 0), .body.expire_s = 1}, got;
    struct row_dedup dedup = {.position = 1}, found;
    struct row_delete_record record;
    uint8_t head[64];
    key_channel_seq(&key, 3, channel_of(2, "c"), 5);
    struct bytes k = key_bytes(&key);

    record_message_encode(&value, k, 3, &message); /* without payload, expire_s is the last field */
    struct bytes before = {head, value.len - RECORD_CRC_BYTES - 1};
    memcpy(head, value.data, before.len);
    seal_numbers(&value, STORE_MESSAGES, k, before, UINT32_MAX, BYTES_NONE);
    assert_ok(record_message_decode(k, buf_bytes(&value), &got));
    ck_assert_uint_eq(got.body.expire_s, UINT32_MAX);
    seal_numbers(&value, STORE_MESSAGES, k, before, (uint64_t)UINT32_MAX + 1, BYTES_NONE);
    assert_err(record_message_decode(k, buf_bytes(&value), &got), ERR_CORRUPT);

    record_dedup_encode(&value, k, &dedup); /* version, three zeros, position */
    seal_numbers(&value, STORE_DEDUP, k, TEXT("\x01\0\0\0"), UINT32_MAX, BYTES_NONE);
    assert_ok(record_dedup_decode(k, buf_bytes(&value), &found));
    seal_numbers(&value, STORE_DEDUP, k, TEXT("\x01\0\0\0"), (uint64_t)UINT32_MAX + 2, BYTES_NONE);
    assert_err(record_dedup_decode(k, buf_bytes(&value), &found), ERR_CORRUPT);

    key_delete_record(&key, 3, 5);
    k = key_bytes(&key);
    struct bytes fields = TEXT("\x01\0\x02\x01"
                               "c\0\0\0\x01\x05");
    seal_numbers(&value, STORE_DELETE_LOG, k, fields, UINT64_MAX - 5, BYTES_NONE);
    assert_ok(record_delete_record_decode(k, buf_bytes(&value), &ranges, &record));
    ck_assert(record.ranges[0].start == 5 && record.ranges[0].end == UINT64_MAX);
    seal_numbers(&value, STORE_DELETE_LOG, k, fields, UINT64_MAX - 4, BYTES_NONE);
    assert_err(record_delete_record_decode(k, buf_bytes(&value), &ranges, &record), ERR_CORRUPT);
    buf_done(&value);
    buf_done(&ranges);
}
END_TEST

/* Correct checksum, but truncated or random fields. No decoder may read beyond the end
 * (sanitizers check this) or accept an incomplete row. */
START_TEST(invalid_fields_with_a_right_checksum_are_damage)
{
    struct rng rng = rng_of(1);
    struct buf value = BUF_INIT, ranges = BUF_INIT;
    struct store_key key, record_key;
    key_channel_seq(&key, 3, channel_of(2, "c"), 5);
    key_delete_record(&record_key, 3, 5);
    uint32_t refused = 0;
    for (int i = 0; i < 20000; i++) {
        const enum store_family families[] = {STORE_MESSAGES, STORE_CHANNELS, STORE_DELETED, STORE_DELETE_LOG,
                                              STORE_DEDUP,    STORE_USERS,    STORE_SLOTS,   STORE_DEFAULT};
        enum store_family family = families[i % 8];
        struct bytes k = key_bytes(family == STORE_DELETE_LOG ? &record_key : &key);
        buf_clear(&value);
        buf_put_u8(&value, RECORD_VERSION);
        for (uint64_t len = rng_below(&rng, 80); len > 0; len--)
            buf_put_u8(&value, (uint8_t)(rng_below(&rng, 3) == 0 ? rng_next(&rng) : 1));
        record_seal(&value, family, k);
        union {
            struct row_message message;
            struct row_channel channel;
            struct row_deleted deleted;
            struct row_delete_record record;
            struct row_dedup dedup;
            struct row_user_channel user_channel;
            struct row_delete_job delete_job;
            struct row_applied applied;
            struct store_identity identity;
            struct row_peer peer;
        } row;
        struct bytes v = buf_bytes(&value);
        enum err errs[] = {record_message_decode(k, v, &row.message),
                           record_channel_decode(k, v, &row.channel),
                           record_deleted_decode(k, v, &row.deleted),
                           record_delete_record_decode(k, v, &ranges, &row.record),
                           record_dedup_decode(k, v, &row.dedup),
                           record_user_channel_decode(k, v, &row.user_channel),
                           record_delete_job_decode(k, v, &row.delete_job),
                           record_applied_decode(k, v, &row.applied),
                           record_identity_decode(k, v, &row.identity),
                           record_boot_decode(k, v, &row.identity),
                           record_peer_decode(k, v, &row.peer)};
        for (size_t j = 0; j < ARRAY_LEN(errs); j++) {
            ck_assert(errs[j] == OK || errs[j] == ERR_CORRUPT || errs[j] == ERR_WRONG_FORMAT);
            refused += errs[j] == ERR_CORRUPT;
        }
    }
    ck_assert_uint_gt(refused, 20000);
    buf_done(&value);
    buf_done(&ranges);
}
END_TEST

START_TEST(row_hashes_cover_every_field)
{
    struct channel channel = channel_of(2, "c");
    char text[64];
    struct row_message row = message_of(5, text), other;
    struct hash128 hash = row_message_hash(3, channel, 5, &row);
    /* This constant is part of the format, because replicas with other versions compare it. */
    char hex[HASH128_HEX_SIZE];
    hash128_hex(hash, hex);
    ck_assert_str_eq(hex, "14069e54ed096bb707f768ee71e953e6");
#define DIFFERS(change)                                                                                                \
    do {                                                                                                               \
        other = row;                                                                                                   \
        change;                                                                                                        \
        ck_assert(!hash128_is_equal(hash, row_message_hash(3, channel, 5, &other)));                                   \
    } while (0)
    DIFFERS(other.message_id++);
    DIFFERS(other.timestamp_ms++);
    DIFFERS(other.body.from_uid = TEXT("u2"));
    DIFFERS(other.body.client_msg_no = other.body.from_uid; other.body.from_uid = BYTES_NONE);
    DIFFERS(other.body.payload.len--);
    DIFFERS(other.body.payload_encoding++);
    DIFFERS(other.body.header[0]++);
    DIFFERS(other.body.header[2]++);
    DIFFERS(other.body.setting++);
    DIFFERS(other.body.expire_s++);
    DIFFERS(other.body.topic = TEXT("t"));
    DIFFERS(other.body.salt[15]++);
#undef DIFFERS
    other = row;
    other.totals.bytes++; /* totals contain hashes and are not hashed themselves */
    ck_assert(hash128_is_equal(hash, row_message_hash(3, channel, 5, &other)));
    ck_assert(!hash128_is_equal(hash, row_message_hash(4, channel, 5, &row)));
    ck_assert(!hash128_is_equal(hash, row_message_hash(3, channel, 6, &row)));
    ck_assert(!hash128_is_equal(hash, row_message_hash(3, channel_of(3, "c"), 5, &row)));
    ck_assert(!hash128_is_equal(hash, row_message_hash(3, channel_of(2, "d"), 5, &row)));

    struct range ranges[] = {{1, 2}, {5, 9}};
    struct row_delete_record record = {.log_index = 1, .channel = channel, .ranges = ranges};
    record.ranges_count = 2;
    hash = row_delete_record_hash(3, &record);
    ranges[1].end++;
    ck_assert(!hash128_is_equal(hash, row_delete_record_hash(3, &record)));
    ranges[1].end--;
    ck_assert(hash128_is_equal(hash, row_delete_record_hash(3, &record)));
    record.ranges_count = 1;
    ck_assert(!hash128_is_equal(hash, row_delete_record_hash(3, &record)));

    struct row_channel settings = {.log_index = 4};
    hash = row_channel_hash(3, channel, &settings);
    settings.retention = TEXT("r");
    ck_assert(!hash128_is_equal(hash, row_channel_hash(3, channel, &settings)));
    struct row_deleted deleted = deleted_of(4, 6);
    hash = row_deleted_hash(3, channel, &deleted);
    deleted.at_end.digest.high++;
    ck_assert(!hash128_is_equal(hash, row_deleted_hash(3, channel, &deleted)));
    struct row_dedup dedup = {.seq = 1};
    hash = row_dedup_hash(3, 1, channel, row_dedup_id(channel, TEXT("a"), TEXT("bc")), &dedup);
    ck_assert(
        !hash128_is_equal(hash, row_dedup_hash(3, 1, channel, row_dedup_id(channel, TEXT("ab"), TEXT("c")), &dedup)));
    ck_assert(
        !hash128_is_equal(hash, row_dedup_hash(3, 2, channel, row_dedup_id(channel, TEXT("a"), TEXT("bc")), &dedup)));
    struct row_user_channel user = {.first_seq = 1};
    hash = row_user_channel_hash(3, channel, TEXT("a"), &user);
    ck_assert(!hash128_is_equal(hash, row_user_channel_hash(3, channel, TEXT("b"), &user)));
    user.first_seq = 2;
    ck_assert(!hash128_is_equal(hash, row_user_channel_hash(3, channel, TEXT("a"), &user)));
    struct row_delete_job deletion = {.job = TEXT("j")};
    hash = row_delete_job_hash(3, &deletion);
    deletion.blocks = true;
    ck_assert(!hash128_is_equal(hash, row_delete_job_hash(3, &deletion)));
}
END_TEST

/* Damaged rows are reported by get and by iterators, with both engines. */
START_TEST(a_damaged_row_is_reported)
{
    struct fixture f;
    struct store_value value;
    struct row_message row;
    struct store_key key;
    struct channel channel = channel_of(2, "c");
    uint64_t seq;
    fixture_open(&f, _i);
    store_value_init(&value);
    put_messages(&f, 1, channel, 1, 5);
    fixture_write(&f, true);

    key_channel_seq(&key, 1, channel, 3);
    struct buf raw = BUF_INIT;
    char text[64];
    struct row_message sound = message_of(3, text);
    record_message_encode(&raw, key_bytes(&key), 1, &sound);
    raw.data[raw.len - 6] ^= 1; /* a byte of the payload: only the checksum shows it */
    fixture_put_raw(&f, STORE_MESSAGES, key_bytes(&key), buf_bytes(&raw));
    assert_err(store_get_message(f.store, NULL, 1, channel, 3, &value, &row), ERR_CORRUPT);
    assert_ok(store_get_message(f.store, NULL, 1, channel, 2, &value, &row));
    assert_err(store_find_message_at_or_before(f.store, NULL, 1, channel, 3, &value, &seq, &row), ERR_CORRUPT);
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 1, channel, 0, 9, false)), "1,2 corrupt");
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 1, channel, 0, 9, true)), "5,4 corrupt");

    /* An intact row under a wrong key. */
    raw.data[raw.len - 6] ^= 1;
    key_channel_seq(&key, 1, channel, 4);
    fixture_put_raw(&f, STORE_MESSAGES, key_bytes(&key), buf_bytes(&raw));
    assert_err(store_get_message(f.store, NULL, 1, channel, 4, &value, &row), ERR_CORRUPT);
    buf_done(&raw);
    store_value_done(&value);
    fixture_done(&f);
}
END_TEST

/* A missing row that the index of the delete log refers to is damage. */
START_TEST(a_delete_log_index_without_its_record_is_damage)
{
    enum { SLOT = 1 };
    struct fixture f;
    struct store_key key;
    struct channel channel = channel_of(2, "c");
    const struct range range = {1, 2};
    struct row_delete_record row = {.log_index = 5, .channel = channel, .ranges = &range, .ranges_count = 1};
    fixture_open(&f, _i);
    store_put_delete_record(f.batch, SLOT, &row);
    fixture_write(&f, /* sync */ true);

    /* The record is removed behind the store's back, so the channel's index still has it. */
    struct engine *engine = f.store->engine;
    struct engine_batch *batch = engine->ops->batch_new(engine);
    key_delete_record(&key, SLOT, row.log_index);
    engine->ops->batch_delete(engine, batch, STORE_DELETE_LOG, key_bytes(&key));
    assert_ok(engine->ops->write(engine, batch, /* sync */ true, NULL));
    engine->ops->batch_free(batch);

    ck_assert_str_eq(seqs_of(store_iter_delete_log(f.store, NULL, SLOT, &channel, 0, UINT64_MAX)), " corrupt");
    fixture_done(&f);
}
END_TEST

Suite *suite_record(void)
{
    Suite *suite = BOTH_SUITE("record", a_damaged_row_is_reported, a_delete_log_index_without_its_record_is_damage);
    TCase *pure = tcase_create("record, pure");
    tcase_set_timeout(pure, 60);
    tcase_add_test(pure, keys_are_as_documented);
    tcase_add_test(pure, keys_sort_like_the_values_they_contain);
    tcase_add_test(pure, values_are_as_documented);
    tcase_add_test(pure, every_flipped_bit_is_found);
    tcase_add_test(pure, an_unknown_version_is_not_reported_as_damage);
    tcase_add_test(pure, numbers_out_of_range_are_damage);
    tcase_add_test(pure, invalid_fields_with_a_right_checksum_are_damage);
    tcase_add_test(pure, row_hashes_cover_every_field);
    suite_add_tcase(suite, pure);
    return suite;
}
