/* SPDX-License-Identifier: Apache-2.0 */
/* Subscriptions and notifications of slots. */
#include "tests/unit/wire/damage.h"
#include "tests/unit/wire/probe.h"
#include "tests/unit/wire/values.h"
#include "unit.h"

START_TEST(notification_has_fixed_bytes_and_survives_damage)
{
    static const uint8_t golden[] = {0, 2, 17, 5, 9, 1, 2, 0xac, 2, 6, 3, 9, 18, 0, 7, 0, 0};
    const struct wire_change changes[] = {{300, 6}, {3, 9}};
    const struct wire_slot_notification slots[] = {{17, 5, 9, true, changes, 2}, {.slot = 18, .through = 7}};
    struct buf buf = BUF_INIT;
    notification_encode(&buf, &(struct wire_notification){.slots = slots, .slots_count = 2});
    ck_assert(bytes_is_equal(buf_bytes(&buf), bytes_of(golden, sizeof(golden))));
    ck_assert(probe_notification(buf_bytes(&buf)));
    damage_all(buf_bytes(&buf), probe_notification);
    for (size_t len = 0; len < buf.len; len++)
        ck_assert(!probe_notification(bytes_of(buf.data, len)));
    buf_done(&buf);
}
END_TEST

static bool is_valid(raft_index after, raft_index through, const struct wire_change *changes, uint32_t count)
{
    struct buf buf = BUF_INIT;
    struct wire_slot_notification slot = {0, after, through, true, changes, count};
    notification_encode(&buf, &(struct wire_notification){.slots = &slot, .slots_count = 1});
    bool ret = probe_notification(buf_bytes(&buf));
    buf_done(&buf);
    return ret;
}

START_TEST(changes_must_be_few_in_order_and_within_the_entries)
{
    struct wire_change changes[NOTIFICATION_CHANGES_MAX + 1];
    for (uint32_t i = 0; i < ARRAY_LEN(changes); i++)
        changes[i] = (struct wire_change){1, 10 + i};
    ck_assert(is_valid(9, 1000, changes, NOTIFICATION_CHANGES_MAX));
    ck_assert(!is_valid(9, 1000, changes, NOTIFICATION_CHANGES_MAX + 1));
    ck_assert(!is_valid(10, 1000, changes, 1));
    ck_assert(!is_valid(9, 10, changes, 2));
    ck_assert(!is_valid(9, 8, changes, 0));
    changes[0].index = 12;
    ck_assert(!is_valid(9, 1000, changes, 2));
}
END_TEST

Suite *suite_notification(void);
Suite *suite_notification(void)
{
    return UNIT_SUITE("notification", 60, notification_has_fixed_bytes_and_survives_damage,
                      changes_must_be_few_in_order_and_within_the_entries);
}
