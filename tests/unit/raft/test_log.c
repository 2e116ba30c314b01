/* SPDX-License-Identifier: Apache-2.0 */
/* Positions, terms and sizes of the log. "13:2" is the entry with index 13 and term 2. */
#include <string.h>

#include "base/alloc.h"
#include "base/rng.h"
#include "raft/log.h"
#include "suites.h"

enum { ENTRY_BYTES = 10, NO_TERM = 0, FIRST_TICKET = 1, SECOND_TICKET };

#define POS(index_, term_) ((struct raft_pos){.term = (term_), .index = (index_)})

static struct raft_log empty_log_after(struct raft_pos base)
{
    struct raft_boot boot = {.base = base, .last = base.index, .applied = base.index};
    struct raft_log ret;
    raft_log_init(&ret, &boot);
    return ret;
}

/* Appends one entry for each digit, which is its term. */
static void append_terms(struct raft_log *log, const char *terms)
{
    for (; *terms != '\0'; terms++)
        raft_log_append(log, (raft_term)(*terms - '0'), ENTRY_BYTES);
    raft_log_check(log);
}

/* The base is 10:2. Then come 11:2, 12:2, 13:3, 14:3, 15:3 and 16:7. */
static struct raft_log log_of_three_terms(void)
{
    struct raft_log ret = empty_log_after(POS(10, 2));
    append_terms(&ret, "223337");
    return ret;
}

/* ---- terms ------------------------------------------------------------------------------------ */
START_TEST(an_empty_log_knows_only_the_term_of_its_base)
{
    enum { BASE = 10, TERM = 2 };
    struct raft_log log = empty_log_after(POS(BASE, TERM));

    ck_assert_uint_eq(raft_log_term(&log, BASE - 1), NO_TERM);
    ck_assert_uint_eq(raft_log_term(&log, BASE), TERM);
    ck_assert_uint_eq(raft_log_term(&log, BASE + 1), NO_TERM);
    raft_log_done(&log);
}
END_TEST

START_TEST(each_entry_has_its_term)
{
    const raft_term from_the_base_on[] = {2, 2, 2, 3, 3, 3, 7, NO_TERM};
    struct raft_log log = log_of_three_terms();

    for (size_t i = 0; i < ARRAY_LEN(from_the_base_on); i++)
        ck_assert_uint_eq(raft_log_term(&log, log.base.index + i), from_the_base_on[i]);
    raft_log_done(&log);
}
END_TEST

START_TEST(a_truncation_can_end_inside_a_term)
{
    struct raft_log log = log_of_three_terms();

    raft_log_truncate(&log, /* from */ 15);

    raft_log_check(&log);
    ck_assert_uint_eq(raft_log_last(&log).index, 14);
    ck_assert_uint_eq(raft_log_last(&log).term, 3);
    raft_log_done(&log);
}
END_TEST

START_TEST(a_compaction_keeps_the_term_of_the_new_base)
{
    struct raft_log log = log_of_three_terms();
    raft_log_truncate(&log, /* from */ 15);
    append_terms(&log, "5");

    /* Up to 13:3, inside a term. */
    raft_log_compact(&log, 13);
    raft_log_check(&log);
    ck_assert_uint_eq(log.base.term, 3);
    ck_assert_uint_eq(raft_log_term(&log, 12), NO_TERM);
    ck_assert_uint_eq(raft_log_term(&log, 14), 3);

    /* Up to 15:5, the last entry. */
    raft_log_compact(&log, log.last);
    raft_log_check(&log);
    ck_assert_uint_eq(log.base.term, 5);
    ck_assert_uint_eq(log.trail_count, 0);
    raft_log_done(&log);
}
END_TEST

/* ---- hints ------------------------------------------------------------------------------------ */
START_TEST(a_hint_is_the_last_entry_with_no_higher_index_or_term)
{
    const struct {
        struct raft_pos asked;
        raft_index hint;
    } cases[] = {
        {POS(16, 7), 16}, {POS(14, 3), 14}, {POS(13, 3), 13}, {POS(11, 2), 11}, /* the log has this entry */
        {POS(14, 9), 14}, {POS(10, 5), 10},                                     /* it has a lower term there */
        {POS(16, 6), 15}, {POS(15, 2), 12}, {POS(13, 2), 12},                   /* it has a higher term there */
        {POS(99, 9), 16}, {POS(99, 3), 15},                                     /* it is shorter */
        {POS(16, 1), 10}, {POS(12, 0), 10}, {POS(3, 9), 10},                    /* the search stops at the base */
    };
    struct raft_log log = log_of_three_terms();

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct raft_pos hint = raft_log_find_hint(&log, cases[i].asked.index, cases[i].asked.term);

        ck_assert_uint_eq(hint.index, cases[i].hint);
        ck_assert_uint_eq(hint.term, raft_log_term(&log, hint.index));
    }
    raft_log_done(&log);
}
END_TEST

static bool one_in(struct rng *rng, uint64_t n)
{
    return rng_below(rng, n) == 0;
}

/* Appends entries from `term` on. The term rises in steps of two, so that one log can have the even terms and the other
 * the odd ones. Returns the number of steps. */
static unsigned append_own_tail(struct raft_log *log, raft_term term, struct rng *rng)
{
    enum { TAIL_MAX = 40, ENTRIES_PER_TERM = 6 };
    unsigned steps = 0;
    for (uint64_t i = rng_below(rng, TAIL_MAX); i > 0; i--) {
        steps += one_in(rng, ENTRIES_PER_TERM);
        raft_log_append(log, term + 2 * steps, ENTRY_BYTES);
    }
    return steps;
}

START_TEST(hints_find_the_common_prefix_in_one_round_for_each_term)
{
    enum { PAIRS = 2000, BASE = 5, SHARED_MAX = 20, ENTRIES_PER_TERM = 4 };
    enum { FIRST_TERMS = 3 }; /* the last shared term, and the first one of each tail */
    struct rng rng = rng_of(77);
    for (int pair = 0; pair < PAIRS; pair++) {
        raft_term term = 1;
        struct raft_log leader = empty_log_after(POS(BASE, term)), follower = empty_log_after(POS(BASE, term));
        uint64_t shared = rng_below(&rng, SHARED_MAX);
        for (uint64_t i = 0; i < shared; i++) {
            term += one_in(&rng, ENTRIES_PER_TERM);
            raft_log_append(&leader, term, ENTRY_BYTES);
            raft_log_append(&follower, term, ENTRY_BYTES);
        }
        unsigned terms = FIRST_TERMS + append_own_tail(&leader, term + 2, &rng);
        terms += append_own_tail(&follower, term + 1, &rng);

        /* The leader probes, the follower refuses with a hint, and the leader goes back. */
        raft_index probe = leader.last;
        unsigned rounds = 0;
        for (; raft_log_term(&follower, probe) != raft_log_term(&leader, probe); rounds++) {
            struct raft_pos hint = raft_log_find_hint(&follower, probe, raft_log_term(&leader, probe));
            raft_index next = raft_log_find_hint(&leader, hint.index, hint.term).index;
            ck_assert_uint_lt(next, probe);
            probe = next;
        }

        ck_assert_uint_eq(probe, BASE + shared);
        ck_assert_uint_le(rounds, terms);
        raft_log_done(&leader);
        raft_log_done(&follower);
    }
}
END_TEST

/* ---- durability ------------------------------------------------------------------------------- */
START_TEST(overwritten_entries_do_not_become_durable)
{
    enum { BASE = 10, KEPT, OVERWRITTEN, LAST };
    struct raft_log log = empty_log_after(POS(BASE, 1));
    append_terms(&log, "111");
    raft_log_issue_ticket(&log, FIRST_TICKET, LAST);
    ck_assert_uint_eq(raft_log_ticket_of(&log, OVERWRITTEN), FIRST_TICKET);

    /* A new leader replaces the last two entries while their write is still running. */
    raft_log_truncate(&log, OVERWRITTEN);
    append_terms(&log, "22");
    raft_log_issue_ticket(&log, SECOND_TICKET, LAST);
    ck_assert_uint_eq(raft_log_ticket_of(&log, KEPT), FIRST_TICKET);
    ck_assert_uint_eq(raft_log_ticket_of(&log, LAST), SECOND_TICKET);

    raft_log_persisted(&log, FIRST_TICKET);
    ck_assert_uint_eq(log.durable, KEPT);
    raft_log_persisted(&log, SECOND_TICKET);
    ck_assert_uint_eq(log.durable, LAST);
    raft_log_check(&log);
    raft_log_done(&log);
}
END_TEST

START_TEST(the_replacement_of_a_durable_entry_is_not_durable)
{
    enum { BASE = 10, LAST = BASE + 3 };
    const uint64_t needs_no_write = 0, has_no_ticket_yet = UINT64_MAX;
    struct raft_log log = empty_log_after(POS(BASE, 1));
    append_terms(&log, "122");
    raft_log_issue_ticket(&log, FIRST_TICKET, LAST);
    raft_log_persisted(&log, FIRST_TICKET);

    raft_log_truncate(&log, LAST);
    ck_assert_uint_eq(log.durable, LAST - 1);

    append_terms(&log, "3");
    ck_assert_uint_eq(log.durable, LAST - 1);
    ck_assert_uint_eq(raft_log_ticket_of(&log, LAST - 1), needs_no_write);
    ck_assert_uint_eq(raft_log_ticket_of(&log, LAST), has_no_ticket_yet);
    raft_log_done(&log);
}
END_TEST

/* The model keeps a copy of the log for each write. Each write has its own term, which marks its entries. */
START_TEST(after_random_writes_and_truncations_durable_entries_are_on_the_disk)
{
    enum { LOGS = 300, TICKETS = 60, WRITE_MAX_ENTRIES = 2, INDEXES = TICKETS * WRITE_MAX_ENTRIES + 1 };
    struct rng rng = rng_of(99);
    for (int round = 0; round < LOGS; round++) {
        struct raft_log log = empty_log_after(POS(0, 1));
        raft_term terms[INDEXES] = {0}, on_disk_after[TICKETS + 1][INDEXES] = {{0}};
        uint64_t durable_ticket = 0;

        for (uint64_t ticket = 1; ticket <= TICKETS; ticket++) {
            /* A new leader may remove entries, and then appends its own. */
            raft_term term = ticket + 1;
            if (log.last > 0 && one_in(&rng, 3))
                raft_log_truncate(&log, 1 + rng_below(&rng, log.last));
            for (uint64_t n = 1 + rng_below(&rng, WRITE_MAX_ENTRIES); n > 0; n--) {
                raft_log_append(&log, term, ENTRY_BYTES);
                terms[log.last] = term;
            }
            raft_log_issue_ticket(&log, ticket, log.last);
            memcpy(on_disk_after[ticket], terms, (log.last + 1) * sizeof(*terms));

            /* Some of the running writes may end. */
            if (!one_in(&rng, 2)) {
                durable_ticket += rng_below(&rng, ticket - durable_ticket + 1);
                raft_log_persisted(&log, durable_ticket);
            }

            for (raft_index i = 1; i <= log.durable; i++)
                ck_assert_uint_eq(on_disk_after[durable_ticket][i], terms[i]);
            raft_log_check(&log);
        }

        raft_log_persisted(&log, TICKETS);
        ck_assert_uint_eq(log.durable, log.last);
        raft_log_done(&log);
    }
}
END_TEST

/* ---- sizes ------------------------------------------------------------------------------------ */
enum { SIZED_BASE = 100, SIZED_COUNT = 300 };

static raft_index nth(uint32_t n)
{
    return SIZED_BASE + n;
}

/* The n-th entry has n bytes. */
static struct raft_log log_of_growing_entries(void)
{
    struct raft_log ret = empty_log_after(POS(SIZED_BASE, 1));
    for (uint32_t n = 1; n <= SIZED_COUNT; n++)
        raft_log_append(&ret, /* term */ 1, /* bytes */ n);
    return ret;
}

START_TEST(the_size_of_a_range_excludes_its_first_index)
{
    struct raft_log log = log_of_growing_entries();

    ck_assert_uint_eq(raft_log_bytes(&log, SIZED_BASE, log.last), SIZED_COUNT * (SIZED_COUNT + 1) / 2);
    ck_assert_uint_eq(raft_log_bytes(&log, nth(10), nth(12)), 11 + 12);
    ck_assert_uint_eq(raft_log_bytes(&log, nth(12), nth(12)), 0);
    raft_log_done(&log);
}
END_TEST

START_TEST(a_range_is_cut_to_fit_but_keeps_one_entry)
{
    struct raft_log log = log_of_growing_entries();

    ck_assert_uint_eq(raft_log_fit(&log, nth(1), log.last, /* max_bytes */ 1 + 2 + 3), nth(3));
    ck_assert_uint_eq(raft_log_fit(&log, nth(1), nth(2), /* max_bytes */ 1000), nth(2));

    ck_assert_uint_eq(raft_log_fit(&log, nth(1), log.last, /* max_bytes */ 0), nth(1));
    ck_assert_uint_eq(raft_log_fit(&log, log.last, log.last, /* max_bytes */ 1), log.last);
    raft_log_done(&log);
}
END_TEST

START_TEST(sizes_stay_right_when_entries_are_applied_and_replaced)
{
    enum { APPLIED = 250 };
    struct raft_log log = log_of_growing_entries();

    raft_log_raise_floor(&log, nth(APPLIED));
    ck_assert_uint_eq(raft_log_bytes(&log, nth(APPLIED), nth(APPLIED + 2)), (APPLIED + 1) + (APPLIED + 2));

    raft_log_truncate(&log, nth(APPLIED + 2));
    ck_assert_uint_eq(raft_log_bytes(&log, nth(APPLIED), log.last), APPLIED + 1);

    raft_log_raise_floor(&log, log.last);
    raft_log_check(&log);
    append_terms(&log, "2");
    ck_assert_uint_eq(raft_log_bytes(&log, nth(APPLIED + 1), nth(APPLIED + 2)), ENTRY_BYTES);
    raft_log_done(&log);
}
END_TEST

START_TEST(memory_of_a_burst_is_released)
{
    enum { BURST = 20000 };
    struct raft_log log = empty_log_after(POS(0, 1));
    for (int i = 0; i < BURST; i++)
        raft_log_append(&log, /* term */ 1, /* bytes */ 1);
    ck_assert_uint_ge(log.sums_capacity, BURST);

    raft_log_raise_floor(&log, BURST);
    ck_assert_uint_eq(log.sums_capacity, 0);

    append_terms(&log, "1");
    ck_assert_uint_eq(raft_log_bytes(&log, BURST, BURST + 1), ENTRY_BYTES);
    raft_log_done(&log);
}
END_TEST

/* ---- installs and starts ---------------------------------------------------------------------- */
/* 11:1, 12:2, 13:2 and 14:2 are being written. */
static struct raft_log log_with_a_running_write(void)
{
    struct raft_log ret = empty_log_after(POS(10, 1));
    append_terms(&ret, "1222");
    raft_log_issue_ticket(&ret, FIRST_TICKET, ret.last);
    return ret;
}

static void install(struct raft_log *log, struct raft_pos target)
{
    raft_log_install(log, target);
    raft_log_check(log);
}

START_TEST(an_install_keeps_the_entries_after_a_target_that_the_log_has)
{
    const struct raft_pos target = POS(12, 2);
    struct raft_log log = log_with_a_running_write();
    raft_index last = log.last;

    install(&log, target);

    ck_assert_uint_eq(log.base.index, target.index);
    ck_assert_uint_eq(log.last, last);
    raft_log_done(&log);
}
END_TEST

START_TEST(an_install_removes_a_log_with_another_term_at_the_target)
{
    const struct raft_pos target = POS(13, 5);
    struct raft_log log = log_with_a_running_write();

    install(&log, target);
    ck_assert_uint_eq(log.last, target.index);
    ck_assert_uint_eq(log.durable, 0);

    /* Only the write of the install makes the target durable, not that of the removed entries. */
    raft_log_issue_ticket(&log, SECOND_TICKET, target.index);
    raft_log_persisted(&log, FIRST_TICKET);
    ck_assert_uint_eq(log.durable, 0);
    raft_log_persisted(&log, SECOND_TICKET);
    ck_assert_uint_eq(log.durable, target.index);
    raft_log_done(&log);
}
END_TEST

START_TEST(an_install_beyond_the_log_becomes_its_end)
{
    const struct raft_pos target = POS(50, 6);
    struct raft_log log = log_with_a_running_write();

    install(&log, target);

    ck_assert_uint_eq(raft_log_last(&log).index, target.index);
    ck_assert_uint_eq(raft_log_last(&log).term, target.term);
    raft_log_done(&log);
}
END_TEST

/* The sizes of applied entries are unknown, so these entries cannot stay. */
START_TEST(an_install_below_the_applied_index_removes_the_log)
{
    enum { BASE = 50, TARGET, APPLIED };
    struct raft_log log = empty_log_after(POS(BASE, 6));
    append_terms(&log, "666");
    raft_log_raise_floor(&log, APPLIED);

    install(&log, POS(TARGET, 6));

    ck_assert_uint_eq(log.last, TARGET);
    ck_assert_uint_eq(log.floor, TARGET);
    raft_log_done(&log);
}
END_TEST

START_TEST(a_start_loads_terms_and_sizes)
{
    enum { BASE = 10, APPLIED = 12, LAST = 15, OLD_TERM = 2, NEW_TERM = 4 };
    const struct raft_trail_run runs[] = {{OLD_TERM, .first = BASE + 1}, {NEW_TERM, .first = LAST - 1}};
    const uint32_t sizes[LAST - APPLIED] = {7, 8, 9};
    const struct raft_boot boot = {.base = POS(BASE, OLD_TERM),
                                   .last = LAST,
                                   .trail = runs,
                                   .trail_count = ARRAY_LEN(runs),
                                   .sizes = sizes,
                                   .applied = APPLIED};
    struct raft_log log;

    raft_log_init(&log, &boot);

    raft_log_check(&log);
    ck_assert_uint_eq(log.floor, APPLIED);
    ck_assert_uint_eq(log.durable, LAST);
    ck_assert_uint_eq(raft_log_bytes(&log, APPLIED, LAST), sizes[0] + sizes[1] + sizes[2]);
    ck_assert_uint_eq(raft_log_bytes(&log, APPLIED + 1, APPLIED + 2), sizes[1]);
    ck_assert_uint_eq(raft_log_term(&log, LAST - 2), OLD_TERM);
    ck_assert_uint_eq(raft_log_term(&log, LAST), NEW_TERM);
    raft_log_done(&log);
}
END_TEST

Suite *suite_log(void)
{
    return UNIT_SUITE(
        "log", 20, an_empty_log_knows_only_the_term_of_its_base, each_entry_has_its_term,
        a_truncation_can_end_inside_a_term, a_compaction_keeps_the_term_of_the_new_base,
        a_hint_is_the_last_entry_with_no_higher_index_or_term, hints_find_the_common_prefix_in_one_round_for_each_term,
        overwritten_entries_do_not_become_durable, the_replacement_of_a_durable_entry_is_not_durable,
        after_random_writes_and_truncations_durable_entries_are_on_the_disk,
        the_size_of_a_range_excludes_its_first_index, a_range_is_cut_to_fit_but_keeps_one_entry,
        sizes_stay_right_when_entries_are_applied_and_replaced, memory_of_a_burst_is_released,
        an_install_keeps_the_entries_after_a_target_that_the_log_has,
        an_install_removes_a_log_with_another_term_at_the_target, an_install_beyond_the_log_becomes_its_end,
        an_install_below_the_applied_index_removes_the_log, a_start_loads_terms_and_sizes);
}
