/* SPDX-License-Identifier: Apache-2.0 */
/* Progress of a peer. */
#include "raft/progress.h"
#include "suites.h"

static struct raft_options options;

static struct progress begin(raft_index last)
{
    struct progress ret;
    raft_options_init(&options, 1, 1, 1);
    options.inflight_max_packets = 4;
    options.inflight_max_bytes = 100;
    progress_init(&ret, 2, 7, last, 0);
    return ret;
}

START_TEST(window_in_packets_and_bytes)
{
    struct progress p = begin(10);
    ck_assert(progress_ack(&p, 10));
    progress_replicate(&p);
    for (int i = 0; i < 4; i++) {
        ck_assert(!progress_window_full(&p, &options));
        progress_sent(&p, p.next, p.next + 1, 20);
        progress_check(&p, &options);
    }
    ck_assert(progress_window_full(&p, &options)); /* packets */
    ck_assert_uint_eq(p.next, 19);
    ck_assert(progress_ack(&p, 13)); /* the whole first packet, a part of the second one */
    ck_assert_uint_eq(p.inflight_count, 3);
    ck_assert_uint_eq(p.inflight_bytes, 60);
    progress_sent(&p, 19, 19, 40);
    ck_assert(progress_window_full(&p, &options)); /* limit of bytes reached exactly, and limit of packets */
    ck_assert(!progress_ack(&p, 12));              /* outdated: no change */
    ck_assert_uint_eq(p.match, 13);
    ck_assert(progress_ack(&p, 19));
    ck_assert_uint_eq(p.inflight_count, 0);
    ck_assert_uint_eq(p.inflight_bytes, 0);
    progress_sent(&p, 20, 20, 1000); /* a single large entry can always be sent */
    ck_assert(progress_window_full(&p, &options));
    progress_check(&p, &options);
    progress_done(&p);
}
END_TEST

START_TEST(outdated_refusals_are_ignored)
{
    struct progress p = begin(10);                    /* state PROBE, next 11 */
    ck_assert(!progress_handle_refusal(&p, 9, 3, 0)); /* not a reply to the last probe */
    ck_assert_uint_eq(p.next, 11);
    ck_assert(progress_handle_refusal(&p, 10, 4, 0));
    ck_assert_uint_eq(p.next, 5);
    ck_assert(progress_ack(&p, 4));
    ck_assert(progress_handle_refusal(&p, 4, 1, 0)); /* next stays above match */
    ck_assert_uint_eq(p.next, 5);
    progress_replicate(&p);
    progress_sent(&p, 5, 9, 10);
    ck_assert(progress_ack(&p, 9));
    ck_assert(!progress_handle_refusal(&p, 7, 2, 0)); /* below match: outdated */
    ck_assert_int_eq(p.state, RAFT_REPLICATE);
    progress_sent(&p, 10, 12, 10);
    ck_assert(progress_handle_refusal(&p, 12, 11, 0));
    ck_assert_int_eq(p.state, RAFT_PROBE);
    ck_assert_uint_eq(p.next, 10);
    ck_assert_uint_eq(p.inflight_count, 0);
    progress_replicate(&p);
    progress_sent(&p, 10, 14, 10);
    ck_assert(progress_handle_refusal(&p, 14, 13, 11)); /* 10 and 11 are compacted: continue after 13 */
    ck_assert_uint_eq(p.next, 14);
    progress_check(&p, &options);
    progress_done(&p);
}
END_TEST

START_TEST(refusal_at_index_zero)
{
    struct progress p = begin(0);
    ck_assert(progress_handle_refusal(&p, 0, 0, 0));
    ck_assert_uint_eq(p.next, 1);
    progress_check(&p, &options);
    progress_done(&p);
}
END_TEST

START_TEST(a_range_with_fewer_entries_than_planned)
{
    struct progress p = begin(10);
    progress_ack(&p, 10);
    progress_replicate(&p);
    progress_sent(&p, 11, 20, 30);
    progress_sent(&p, 21, 30, 30);
    progress_filled(&p, 15, 5, 12); /* the first APPEND had 11-15, so the second one follows a gap */
    ck_assert_uint_eq(p.next, 16);
    ck_assert_uint_eq(p.inflight_count, 1);
    ck_assert_uint_eq(p.inflight_bytes, 12);
    progress_filled(&p, 15, 5, 12);
    ck_assert_uint_eq(p.next, 16);
    progress_sent(&p, 16, 18, 5);
    p.awaits_append_size = true;
    progress_filled(&p, 15, 0, 0); /* nothing from 16 on could be read */
    ck_assert(!p.awaits_append_size);
    ck_assert_uint_eq(p.next, 16);
    ck_assert_uint_eq(p.inflight_count, 1);
    progress_filled(&p, 40, 3, 9); /* does not belong to an APPEND in flight */
    ck_assert_uint_eq(p.next, 16);
    progress_check(&p, &options);
    progress_done(&p);
}
END_TEST

START_TEST(rounds)
{
    struct progress p = begin(100);
    ck_assert_uint_eq(p.round_ticks, UINT32_MAX);
    progress_ack(&p, 50);
    progress_time_catch_up(&p, 150, 10);
    ck_assert_uint_eq(p.round_ticks, UINT32_MAX);
    progress_ack(&p, 100);
    progress_time_catch_up(&p, 150, 20);
    ck_assert_uint_eq(p.round_ticks, 20);
    progress_ack(&p, 150);
    progress_time_catch_up(&p, 151, 23);
    ck_assert_uint_eq(p.round_ticks, 3);
    progress_done(&p);
}
END_TEST

Suite *suite_progress(void)
{
    return UNIT_SUITE("progress", 5, window_in_packets_and_bytes, outdated_refusals_are_ignored, refusal_at_index_zero,
                      a_range_with_fewer_entries_than_planned, rounds);
}
