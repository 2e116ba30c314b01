/* SPDX-License-Identifier: Apache-2.0 */
/* Forwarded calls and results of commands. */
#include "tests/unit/wire/damage.h"
#include "tests/unit/wire/probe.h"
#include "tests/unit/wire/values.h"
#include "unit.h"
#include "wire/limits.h"

#include "base/alloc.h"

START_TEST(round_trip_requests)
{
    struct rng rng = rng_of(41);
    struct arena arena;
    struct buf buf = BUF_INIT;
    arena_init(&arena);
    for (int i = 0; i < 10000; i++) {
        struct call_request request, again;
        gen_request(&rng, &arena, &request);
        request.sent_ms = i % 2 == 0 ? gen_number(&rng) : 0;
        buf_clear(&buf);
        call_encode_request(&buf, &request);
        ck_assert_int_eq(call_decode_request(buf_bytes(&buf), &again, NULL), OK);
        ck_assert(same_request(&request, &again));
        if (i < 100)
            damage_all(buf_bytes(&buf), probe_request);
        arena_clear(&arena);
    }
    buf_done(&buf);
    arena_done(&arena);
}
END_TEST

START_TEST(round_trip_responses)
{
    struct rng rng = rng_of(42);
    struct arena arena;
    struct buf buf = BUF_INIT;
    arena_init(&arena);
    for (int i = 0; i < 10000; i++) {
        struct call_response response, again;
        gen_response(&rng, &arena, &response);
        buf_clear(&buf);
        call_encode_response(&buf, &response);
        ck_assert_int_eq(call_decode_response(buf_bytes(&buf), &again, NULL), OK);
        ck_assert(same_response(&response, &again));
        if (i < 100)
            damage_all(buf_bytes(&buf), probe_response);
        arena_clear(&arena);
    }
    buf_done(&buf);
    arena_done(&arena);
}
END_TEST

START_TEST(truncated_calls_are_refused)
{
    struct rng rng = rng_of(44);
    struct arena arena;
    struct buf buf = BUF_INIT;
    struct call_request request;
    struct call_response response;
    arena_init(&arena);
    for (int i = 0; i < 200; i++) {
        buf_clear(&buf);
        gen_request(&rng, &arena, &request);
        call_encode_request(&buf, &request);
        for (size_t len = 0; len < buf.len; len++)
            ck_assert(!probe_request(bytes_of(buf.data, len)));
        buf_clear(&buf);
        gen_response(&rng, &arena, &response);
        call_encode_response(&buf, &response);
        for (size_t len = 0; len < buf.len; len++)
            ck_assert(!probe_response(bytes_of(buf.data, len)));
    }
    buf_done(&buf);
    arena_done(&arena);
}
END_TEST

static enum err err_of_slug(const char *slug)
{
    struct buf buf = BUF_INIT;
    struct call_response response;
    buf_put_varint(&buf, 1);
    buf_put_block(&buf, bytes_of_string(slug));
    buf_put_varint(&buf, 0);
    buf_put_varint(&buf, 1);
    buf_put_varint(&buf, 0);
    buf_put_varint(&buf, 0);
    buf_put_varint(&buf, 0);
    for (int step = 0; step < TIMING_STEPS; step++)
        buf_put_varint(&buf, 0);
    ck_assert_int_eq(call_decode_response(buf_bytes(&buf), &response, NULL), OK);
    buf_done(&buf);
    return response.err;
}

START_TEST(errors_are_encoded_as_slugs)
{
    for (int i = 1; i < ERR_COUNT; i++)
        ck_assert_int_eq(err_of_slug(err_slug((enum err)i)), i);
    ck_assert_int_eq(err_of_slug(""), OK);
    ck_assert_int_eq(err_of_slug("not_invented_yet"), ERR_OUTCOME_UNKNOWN);
    ck_assert_int_eq(err_of_slug("ok"), ERR_OUTCOME_UNKNOWN);
    ck_assert_int_eq(err_of_slug("internal"), ERR_INTERNAL);
}
END_TEST

START_TEST(long_texts_are_cut)
{
    char text[WIRE_WHY_MAX_BYTES + 50];
    struct call_response response = {.id = 1, .err = ERR_BUSY}, again;
    struct buf buf = BUF_INIT;
    memset(text, 'x', sizeof(text));
    response.text = bytes_of(text, sizeof(text));
    call_encode_response(&buf, &response);
    ck_assert_int_eq(call_decode_response(buf_bytes(&buf), &again, NULL), OK);
    ck_assert_uint_eq(again.text.len, WIRE_WHY_MAX_BYTES);
    buf_done(&buf);
}
END_TEST

Suite *suite_call(void);
Suite *suite_call(void)
{
    return UNIT_SUITE("call", 120, round_trip_requests, round_trip_responses, truncated_calls_are_refused,
                      errors_are_encoded_as_slugs, long_texts_are_cut);
}
