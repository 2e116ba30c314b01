/* SPDX-License-Identifier: Apache-2.0 */
/* What tests/system/api/test_search.py cannot reach: every character, invalid payloads, and a replica that lags. */
#include <stdlib.h>
#include <string.h>
#include <utf8proc.h>

#include "msg/query/fold.h"
#include "msg/query/match.h"
#include "rig.h"
#include "unit.h"

Suite *suite_search(void);

static void expect_as_library(struct bytes text, struct buf *folded)
{
    uint8_t *wanted;
    utf8proc_ssize_t len = utf8proc_map(text.data, (utf8proc_ssize_t)text.len, &wanted,
                                        UTF8PROC_STABLE | UTF8PROC_COMPOSE | UTF8PROC_CASEFOLD);
    buf_clear(folded);
    fold_append(folded, text);
    if (len < 0 || !bytes_is_equal(buf_bytes(folded), bytes_of(wanted, (size_t)len)))
        ck_abort_msg("'%.*s' is folded to '%s'", (int)text.len, text.data, buf_string(folded));
    free(wanted);
}

START_TEST(each_character_is_folded_as_by_the_library)
{
    static const char *const before[] = {"", "E", "\u0418", "\u4e2d", "\uac00", "\u304b"};
    struct buf text = BUF_INIT, folded = BUF_INIT;
    for (int32_t code = 1; code < 0x11000; code++) {
        bool is_turkish = code == 0x130 || code == 0x131;
        if (is_turkish || !utf8proc_codepoint_valid(code))
            continue;

        /* It lies at each position of a block, and across its end. */
        uint8_t encoded[4];
        buf_clear(&text);
        buf_append(&text, "Sixteen letters:", (size_t)code % 17);
        buf_append_string(&text, before[(size_t)code % ARRAY_LEN(before)]);
        buf_append(&text, encoded, (size_t)utf8proc_encode_char(code, encoded));
        expect_as_library(buf_bytes(&text), &folded);
        buf_append_string(&text, "\u0301 and the Rest of it");
        expect_as_library(buf_bytes(&text), &folded);
    }
    buf_done(&text);
    buf_done(&folded);
}
END_TEST

START_TEST(a_word_is_found_after_any_bytes)
{
    static const char junk[] = "\"\\u:{}d8A\x80\xcc\x81\xd0\xe4\xc8\xba\xf0\xff";
    const struct bytes word = bytes_of_string("WORD");
    struct matcher matcher;
    struct rng rng = rng_of(1);
    matcher_init(&matcher, &(struct msg_search_query){.words = &word, .words_count = 1});

    for (int round = 0; round < 20000; round++) {
        size_t len = rng_below(&rng, 40);
        uint8_t *payload = malloc(len + word.len); /* of the exact size, for sanitizers */
        for (size_t i = 0; i < len + word.len; i++)
            payload[i] = (uint8_t)junk[rng_below(&rng, sizeof(junk) - 1)];
        struct message_body body = {.payload = bytes_of(payload, len + word.len), .payload_encoding = PAYLOAD_JSON};
        bool has_matched_junk = matcher_matches(&matcher, &body);

        memcpy(payload + len, "word", word.len);
        body.payload_encoding = PAYLOAD_UTF8;
        if (has_matched_junk || !matcher_matches(&matcher, &body))
            ck_abort_msg("round %d", round);
        free(payload);
    }
    matcher_done(&matcher);
}
END_TEST

/* With consistency=local, or after a change of leaders, the places can come from a replica that is further ahead. */
START_TEST(a_place_beyond_the_end_is_no_damage)
{
    struct rig rig = {0};
    struct message_body message = message_of("word", NULL);
    message.payload_encoding = PAYLOAD_UTF8;
    rig_open_rocks(&rig);
    for (int i = 0; i < 3; i++)
        rig_append(&rig, "room", message);
    rig_flush(&rig);

    for (int is_cached = 1; is_cached >= 0; is_cached--) {
        const struct msg_place place = {rig.time_ms + 1000, channel_of("room"), 40, MSG_SEARCH_CHUNK_MIN};
        const struct msg_query query = {.slot = rig_slot(place.channel),
                                        .search = {&place, 1, &message.payload, 1, .limit = 9, .chunk_max = 99}};
        struct msg_search found;
        ck_assert_ok(msg_search(rig.msg, &query, &rig.arena, &found, why));
        ck_assert_uint_eq(found.hits_count, 3);
        ck_assert_uint_eq(found.places[0].seq, 0);
        rig_reopen(&rig);
    }
    rig_close(&rig);
}
END_TEST

Suite *suite_search(void)
{
    return UNIT_SUITE("search", 60, each_character_is_folded_as_by_the_library, a_word_is_found_after_any_bytes,
                      a_place_beyond_the_end_is_no_damage);
}
