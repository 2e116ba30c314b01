/* SPDX-License-Identifier: Apache-2.0 */
/* What the leader knows about one peer. */
#include "raft/progress.h"
#include "suites.h"

enum { PEER = 2, RECORD_ID = 7, WINDOW_PACKETS = 4, WINDOW_BYTES = 100, PACKET_BYTES = 20 };
enum { LAST = 10 }; /* of the leader's log, when the record is created */

static const struct raft_options options = {.inflight_max_packets = WINDOW_PACKETS, .inflight_max_bytes = WINDOW_BYTES};

/* A new peer. The leader probes it after the entry `last`. */
static struct progress probed_after(raft_index last)
{
    struct progress ret;
    progress_init(&ret, PEER, RECORD_ID, last, /* tick */ 0);
    return ret;
}

/* A peer that has acknowledged LAST, and gets entries without a pause. */
static struct progress streaming(void)
{
    struct progress ret = probed_after(LAST);
    ck_assert(progress_ack(&ret, LAST));
    progress_replicate(&ret);
    return ret;
}

static void send_next(struct progress *p, uint32_t count, uint64_t bytes)
{
    progress_sent(p, p->next, p->next + count - 1, bytes);
    progress_check(p, &options);
}

struct refusal {
    raft_index after, hint, leaders_base; /* after: the entry that the refused APPEND was to follow */
};

/* Returns whether the leader heeds the refusal. */
static bool refuse(struct progress *p, struct refusal refusal)
{
    return progress_handle_refusal(p, refusal.after, refusal.hint, refusal.leaders_base);
}

static void check_and_free(struct progress *p)
{
    progress_check(p, &options);
    progress_done(p);
}

/* ---- the window ------------------------------------------------------------------------------- */
START_TEST(the_window_fills_with_packets_and_empties_with_acknowledgements)
{
    enum { PACKET_ENTRIES = 2, INSIDE_SECOND_PACKET = LAST + PACKET_ENTRIES + 1 };
    struct progress p = streaming();

    for (int i = 0; i < WINDOW_PACKETS; i++) {
        ck_assert(!progress_window_full(&p, &options));
        send_next(&p, PACKET_ENTRIES, PACKET_BYTES);
    }
    ck_assert(progress_window_full(&p, &options));
    ck_assert_uint_eq(p.next, LAST + WINDOW_PACKETS * PACKET_ENTRIES + 1);

    /* Only a packet that is acknowledged completely makes room. */
    ck_assert(progress_ack(&p, INSIDE_SECOND_PACKET));
    ck_assert_uint_eq(p.inflight_count, WINDOW_PACKETS - 1);
    ck_assert_uint_eq(p.inflight_bytes, (WINDOW_PACKETS - 1) * PACKET_BYTES);
    send_next(&p, /* count */ 1, WINDOW_BYTES - p.inflight_bytes);
    ck_assert(progress_window_full(&p, &options));

    ck_assert(progress_ack(&p, p.next - 1));
    ck_assert_uint_eq(p.inflight_count, 0);
    ck_assert_uint_eq(p.inflight_bytes, 0);
    check_and_free(&p);
}
END_TEST

START_TEST(the_window_is_full_at_exactly_its_bytes)
{
    struct progress p = streaming();

    send_next(&p, /* count */ 1, WINDOW_BYTES - 1);
    ck_assert(!progress_window_full(&p, &options));

    send_next(&p, /* count */ 1, /* bytes */ 1);
    ck_assert(progress_window_full(&p, &options));
    check_and_free(&p);
}
END_TEST

START_TEST(a_single_entry_may_exceed_the_window)
{
    struct progress p = streaming();

    send_next(&p, /* count */ 1, 10 * WINDOW_BYTES);

    ck_assert(progress_window_full(&p, &options));
    check_and_free(&p);
}
END_TEST

START_TEST(an_outdated_acknowledgement_changes_nothing)
{
    struct progress p = streaming();

    ck_assert(!progress_ack(&p, LAST - 1));

    ck_assert_uint_eq(p.match, LAST);
    check_and_free(&p);
}
END_TEST

/* ---- refusals --------------------------------------------------------------------------------- */
START_TEST(only_the_refusal_of_the_last_probe_counts)
{
    enum { HINT = 4 };
    struct progress p = probed_after(LAST);

    ck_assert(!refuse(&p, (struct refusal){.after = LAST - 1, .hint = HINT - 1}));
    ck_assert_uint_eq(p.next, LAST + 1);

    ck_assert(refuse(&p, (struct refusal){.after = LAST, .hint = HINT}));
    ck_assert_uint_eq(p.next, HINT + 1);
    check_and_free(&p);
}
END_TEST

START_TEST(a_probe_does_not_go_back_before_acknowledged_entries)
{
    struct progress p = probed_after(LAST);
    ck_assert(progress_ack(&p, LAST));

    ck_assert(refuse(&p, (struct refusal){.after = LAST, .hint = 1}));

    ck_assert_uint_eq(p.next, LAST + 1);
    check_and_free(&p);
}
END_TEST

START_TEST(a_probe_does_not_go_back_before_the_first_entry)
{
    struct progress p = probed_after(0);

    ck_assert(refuse(&p, (struct refusal){.after = 0, .hint = 0}));

    ck_assert_uint_eq(p.next, 1);
    check_and_free(&p);
}
END_TEST

START_TEST(a_refusal_of_acknowledged_entries_does_not_stop_the_stream)
{
    enum { SENT = 5 };
    struct progress p = streaming();
    send_next(&p, SENT, PACKET_BYTES);
    ck_assert(progress_ack(&p, LAST + SENT));

    ck_assert(!refuse(&p, (struct refusal){.after = LAST + SENT - 2, .hint = 2}));

    ck_assert_int_eq(p.state, RAFT_REPLICATE);
    check_and_free(&p);
}
END_TEST

START_TEST(a_refusal_in_the_stream_probes_after_the_acknowledged_entries)
{
    enum { SENT = 3 };
    struct progress p = streaming();
    send_next(&p, SENT, PACKET_BYTES);

    ck_assert(refuse(&p, (struct refusal){.after = LAST + SENT, .hint = LAST + SENT - 1}));

    ck_assert_int_eq(p.state, RAFT_PROBE);
    ck_assert_uint_eq(p.next, LAST + 1);
    ck_assert_uint_eq(p.inflight_count, 0);
    check_and_free(&p);
}
END_TEST

START_TEST(a_refusal_in_the_stream_probes_after_the_hint_if_the_log_is_compacted)
{
    enum { SENT = 5, HINT = LAST + SENT - 1 };
    struct progress p = streaming();
    send_next(&p, SENT, PACKET_BYTES);

    ck_assert(refuse(&p, (struct refusal){.after = LAST + SENT, .hint = HINT, .leaders_base = LAST + 2}));

    ck_assert_uint_eq(p.next, HINT + 1);
    check_and_free(&p);
}
END_TEST

/* ---- what the driver has really sent ---------------------------------------------------------- */
enum { PLANNED = 10, FILLED = 5, FILLED_BYTES = 12, FILLED_LAST = LAST + FILLED };

/* Two APPENDs were planned, but the first one got fewer entries. So the second one follows a gap. */
static struct progress after_a_short_append(void)
{
    struct progress ret = streaming();
    send_next(&ret, PLANNED, PACKET_BYTES);
    send_next(&ret, PLANNED, PACKET_BYTES);
    progress_filled(&ret, FILLED_LAST, FILLED, FILLED_BYTES);
    return ret;
}

START_TEST(sending_continues_after_an_append_with_fewer_entries_than_planned)
{
    struct progress p = after_a_short_append();

    ck_assert_uint_eq(p.next, FILLED_LAST + 1);
    ck_assert_uint_eq(p.inflight_count, 1);
    ck_assert_uint_eq(p.inflight_bytes, FILLED_BYTES);
    check_and_free(&p);
}
END_TEST

START_TEST(a_repeated_or_unrelated_report_changes_nothing)
{
    enum { NEVER_SENT = LAST + 3 * PLANNED };
    struct progress p = after_a_short_append();

    progress_filled(&p, FILLED_LAST, FILLED, FILLED_BYTES);
    ck_assert_uint_eq(p.next, FILLED_LAST + 1);

    progress_filled(&p, NEVER_SENT, FILLED, FILLED_BYTES);
    ck_assert_uint_eq(p.next, FILLED_LAST + 1);
    check_and_free(&p);
}
END_TEST

START_TEST(an_append_whose_entries_could_not_be_read_is_taken_back)
{
    struct progress p = after_a_short_append();
    send_next(&p, PLANNED, PACKET_BYTES);
    p.awaits_append_size = true;

    progress_filled(&p, FILLED_LAST, /* count */ 0, /* bytes */ 0);

    ck_assert(!p.awaits_append_size);
    ck_assert_uint_eq(p.next, FILLED_LAST + 1);
    ck_assert_uint_eq(p.inflight_count, 1);
    check_and_free(&p);
}
END_TEST

/* ---- catch-up rounds -------------------------------------------------------------------------- */
START_TEST(a_round_ends_with_the_entries_that_existed_at_its_start)
{
    enum { FIRST_GOAL = 100, SECOND_GOAL = 150, FIRST_TICKS = 20, SECOND_TICKS = 3 };
    const uint32_t not_measured = UINT32_MAX;
    struct progress p = probed_after(FIRST_GOAL);
    ck_assert_uint_eq(p.round_ticks, not_measured);

    /* The leader's log grows meanwhile. */
    progress_ack(&p, FIRST_GOAL / 2);
    progress_time_catch_up(&p, SECOND_GOAL, FIRST_TICKS / 2);
    ck_assert_uint_eq(p.round_ticks, not_measured);

    progress_ack(&p, FIRST_GOAL);
    progress_time_catch_up(&p, SECOND_GOAL, FIRST_TICKS);
    ck_assert_uint_eq(p.round_ticks, FIRST_TICKS);

    progress_ack(&p, SECOND_GOAL);
    progress_time_catch_up(&p, SECOND_GOAL + 1, FIRST_TICKS + SECOND_TICKS);
    ck_assert_uint_eq(p.round_ticks, SECOND_TICKS);
    progress_done(&p);
}
END_TEST

Suite *suite_progress(void)
{
    return UNIT_SUITE(
        "progress", 5, the_window_fills_with_packets_and_empties_with_acknowledgements,
        the_window_is_full_at_exactly_its_bytes, a_single_entry_may_exceed_the_window,
        an_outdated_acknowledgement_changes_nothing, only_the_refusal_of_the_last_probe_counts,
        a_probe_does_not_go_back_before_acknowledged_entries, a_probe_does_not_go_back_before_the_first_entry,
        a_refusal_of_acknowledged_entries_does_not_stop_the_stream,
        a_refusal_in_the_stream_probes_after_the_acknowledged_entries,
        a_refusal_in_the_stream_probes_after_the_hint_if_the_log_is_compacted,
        sending_continues_after_an_append_with_fewer_entries_than_planned,
        a_repeated_or_unrelated_report_changes_nothing, an_append_whose_entries_could_not_be_read_is_taken_back,
        a_round_ends_with_the_entries_that_existed_at_its_start);
}
