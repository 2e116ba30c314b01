/* SPDX-License-Identifier: Apache-2.0 */
/* A reader with a copy follows one slot through random histories: with restarts, collected delete logs and forgotten
 * channels. It also goes back to older cursors. After each step, its copy must be what its cursor says. */
#include "rig.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "msg/remote.h"
#include "unit.h"

Suite *suite_feed(void);

enum { CHANNELS = 6, MATCHING = 5, OPERATIONS = 150, ITEMS_MAX = 8 * OPERATIONS, HISTORY = 1 };

struct item {
    uint32_t channel;
    uint64_t seq, id;
    uint64_t number;        /* in the copy */
    uint64_t deleted_index; /* in the slot; 0: not deleted */
};

struct items {
    struct item at[ITEMS_MAX];
    uint32_t count;
};

struct scene {
    struct rig rig;
    struct rng rng;
    char names[CHANNELS][16];
    struct items stored, copy;
    struct feed_filter filter;
    struct arena arena;
    struct feed_cursor cursor;
    struct feed_progress progress;
    struct buf saved; /* an older cursor */
};

static bool chance(struct scene *scene, uint64_t one_in)
{
    return rng_below(&scene->rng, one_in) == 0;
}

/* ---- the slot ----------------------------------------------------------------------------------- */

static struct msg_result *apply(struct scene *scene, struct command command)
{
    command.time_ms = scene->rig.time_ms;
    return rig_apply(&scene->rig, 0, &command);
}

static void send_some(struct scene *scene)
{
    const struct message_body bodies[] = {message_of("a", ""), message_of("b", ""), message_of("c", "")};
    struct command_part parts[2];
    uint32_t channels[2] = {(uint32_t)rng_below(&scene->rng, CHANNELS)}, count = chance(scene, 3) ? 2 : 1, done = 0;
    channels[1] = (channels[0] + 1) % CHANNELS;
    for (uint32_t i = 0; i < count; i++)
        parts[i] = (struct command_part){.channel = channel_of(scene->names[channels[i]]),
                                         .messages = bodies,
                                         .messages_count = (uint32_t)rng_between(&scene->rng, 1, 3)};
    struct msg_result *result = apply(scene, (struct command){.kind = COMMAND_APPEND, .append = {parts, count}});
    for (uint32_t i = 0; i < count; i++)
        for (uint32_t k = 0; k < parts[i].messages_count; k++, done++)
            scene->stored.at[scene->stored.count++] =
                (struct item){channels[i], result->appends[done].seq, .id = result->appends[done].message_id};
    msg_result_free(result);
}

static void delete_range(struct scene *scene, uint32_t channel, struct range range)
{
    struct command command = {.kind = COMMAND_DELETE,
                              .delete_ = {channel_of(scene->names[channel]), &range, .ranges_count = 1}};
    struct msg_result *result = apply(scene, command);
    for (struct item *item = scene->stored.at; item < scene->stored.at + scene->stored.count; item++)
        if (item->channel == channel && item->seq >= range.start && item->seq <= range.end &&
            item->deleted_index == 0 && result->deleted.logged)
            item->deleted_index = result->log_index;
    msg_result_free(result);
}

static void delete_some(struct scene *scene)
{
    uint32_t channel = (uint32_t)rng_below(&scene->rng, CHANNELS);
    struct msg_channel found;
    rig_flush(&scene->rig);
    ck_assert_ok(msg_get_channel(scene->rig.msg, channel_of(scene->names[channel]), (struct hiding){0},
                                 &scene->rig.arena, &found, why));
    if (found.first_seq == 0)
        return;
    uint64_t seq = rng_between(&scene->rng, found.first_seq, found.last_seq);
    delete_range(scene, channel, chance(scene, 2) ? (struct range){seq, seq} : (struct range){1, found.last_seq});
}

/* Some commands only take the name from the delete records, and leave the channel. */
static void forget_one(struct scene *scene)
{
    struct msg_forgets plan;
    rig_flush(&scene->rig);
    ck_assert_ok(msg_plan_forgets(scene->rig.msg, &(struct msg_forgets_query){.below_index = UINT64_MAX},
                                  &scene->rig.arena, &plan, why));
    if (plan.count == 0)
        return;
    struct command command = {.kind = COMMAND_FORGET, .forget = plan.commands[rng_below(&scene->rng, plan.count)]};
    command.forget.has_more_users = chance(scene, 3);
    msg_result_free(apply(scene, command));
}

static void change_slot(struct scene *scene)
{
    uint64_t dice = rng_below(&scene->rng, 100);
    if (dice < 55) {
        send_some(scene);
    } else if (dice < 80) {
        delete_some(scene);
    } else if (dice < 93) {
        forget_one(scene);
    } else if (dice < 97) {
        struct command command = {.kind = COMMAND_RAISE_FLOOR, .raise_floor.floor = scene->rig.index[0]};
        msg_result_free(apply(scene, command));
    } else {
        rig_flush(&scene->rig);
        rig_reopen(&scene->rig);
    }
}

static void open_rig(struct scene *scene)
{
    scene->rig = (struct rig){.recent_changes = (uint32_t)rng_between(&scene->rng, 4, 40) * RIG_SLOTS};
    rig_open_memory(&scene->rig);
}

/* ---- the reader --------------------------------------------------------------------------------- */

static const struct item *find(const struct items *items, uint32_t channel, uint64_t seq)
{
    for (uint32_t i = 0; i < items->count; i++)
        if (items->at[i].channel == channel && items->at[i].seq == seq)
            return &items->at[i];
    return NULL;
}

static bool is_dropped(const struct item *item, const struct feed_event *event, uint32_t channel)
{
    if (event->kind == FEED_MESSAGE)
        return item->channel == channel && item->seq == event->message->seq;
    uint64_t value = event->kind == FEED_FORGET ? item->number : item->seq;
    for (uint32_t i = 0; i < event->ranges_count; i++)
        if (value >= event->ranges[i].start && value <= event->ranges[i].end)
            return event->kind == FEED_FORGET || item->channel == channel;
    return false;
}

static void check_message(const struct scene *scene, uint32_t channel, const struct msg_message *message,
                          uint64_t applied_index)
{
    const struct item *stored = find(&scene->stored, channel, message->seq);
    ck_assert_msg(channel < MATCHING && stored != NULL && stored->id == message->message_id, "a wrong message");
    ck_assert_msg(stored->deleted_index == 0 || stored->deleted_index > applied_index, "a deleted message was sent");
    for (const struct item *item = scene->stored.at; item < stored; item++)
        if (item->channel == channel && item->deleted_index == 0 && find(&scene->copy, channel, item->seq) == NULL)
            ck_abort_msg("a message came before an earlier one");
}

static void take_event(struct scene *scene, const struct feed_event *event, uint64_t applied_index)
{
    struct items *copy = &scene->copy;
    uint32_t channel = 0, kept = 0;
    while (channel < CHANNELS && !channel_is_equal(event->channel, channel_of(scene->names[channel])))
        channel++;
    for (uint32_t i = 0; i < copy->count; i++)
        if (!is_dropped(&copy->at[i], event, channel))
            copy->at[kept++] = copy->at[i];
    copy->count = kept;
    if (event->kind != FEED_MESSAGE)
        return;
    check_message(scene, channel, event->message, applied_index);
    copy->at[copy->count++] = (struct item){channel, event->message->seq, event->message->message_id, event->number, 0};
}

/* Whether the reader was sent the changes of the slot up to this log index. */
static bool feed_cursor_covers(const struct feed_cursor *cursor, uint32_t slot, uint64_t log_index)
{
    return slot < cursor->slot_count && cursor->slots[slot].is_included && cursor->slots[slot].index >= log_index;
}

static void check_copy(const struct scene *scene)
{
    for (const struct item *item = scene->copy.at; item < scene->copy.at + scene->copy.count; item++) {
        const struct item *stored = find(&scene->stored, item->channel, item->seq);
        if (stored == NULL || stored->id != item->id)
            ck_abort_msg("the copy has a message that was never stored");
        if (stored->deleted_index != 0 && feed_cursor_covers(&scene->cursor, 0, stored->deleted_index))
            ck_abort_msg("the copy has a message whose delete the cursor covers");
    }
    for (const struct item *item = scene->stored.at; item < scene->stored.at + scene->stored.count; item++)
        if (item->channel < MATCHING && item->deleted_index == 0 &&
            feed_cursor_covers(&scene->cursor, 0, message_id_log_index(item->id)) &&
            find(&scene->copy, item->channel, item->seq) == NULL)
            ck_abort_msg("the copy lacks a message that the cursor covers");
}

/* Asks as another node would. */
static struct feed_batch ask(struct scene *scene, struct msg_query query)
{
    struct buf buf = BUF_INIT;
    const struct msg_query *decoded;
    struct msg_answer answer;
    uint32_t count;
    msg_encode_queries(&buf, &query, 1);
    ck_assert_ok(msg_decode_queries(buf_bytes(&buf), &scene->arena, &decoded, &count, why));
    query = *decoded;
    query.feed.history = HISTORY;
    ck_assert_ok(msg_ask(scene->rig.msg, &query, &scene->arena, &answer, why));
    buf_clear(&buf);
    msg_encode_answer(&buf, MSG_QUERY_FEED, &answer);
    struct bytes encoded = arena_copy(&scene->arena, buf_bytes(&buf));
    ck_assert_ok(msg_decode_answer(encoded, MSG_QUERY_FEED, &scene->arena, &answer, why));
    buf_done(&buf);
    return answer.feed;
}

static bool take_step(struct scene *scene)
{
    if (!chance(scene, 4)) /* otherwise the recent changes are ahead of the store */
        rig_flush(&scene->rig);
    struct feed_query query = {.filter = scene->filter,
                               .progress = scene->progress,
                               .max_items = (uint32_t)rng_between(&scene->rng, 1, 4),
                               .max_bytes = rng_between(&scene->rng, 1, 700),
                               .may_scan = !chance(scene, 5)};
    struct feed_batch step = ask(scene, (struct msg_query){.kind = MSG_QUERY_FEED, .feed = query});
    for (uint32_t i = 0; i < step.count; i++)
        take_event(scene, &step.events[i], step.applied_index);
    scene->progress = step.next;
    feed_cursor_set(&scene->cursor, 0, &step.next);
    check_copy(scene);
    return step.more;
}

static void save_cursor(struct scene *scene)
{
    buf_clear(&scene->saved);
    feed_cursor_encode(&scene->saved, &scene->cursor);
    ck_assert_ptr_null(memmem(scene->saved.data, scene->saved.len, "room-", 5));
}

static void connect_again(struct scene *scene)
{
    ck_assert_ok(feed_cursor_decode(buf_bytes(&scene->saved), RIG_SLOTS, &scene->arena, &scene->cursor, why));
    scene->progress = feed_cursor_get(&scene->cursor, 0);
}

static void open_scene(struct scene *scene, uint64_t seed)
{
    scene->rng = rng_of(seed);
    scene->filter = (struct feed_filter){chance(scene, 2) ? -1 : channel_of("a").type, bytes_of_string("room-")};
    arena_init(&scene->arena);
    buf_init(&scene->saved);
    for (uint32_t i = 0, n = 0; i < CHANNELS; n++) {
        (void)snprintf(scene->names[i], sizeof(scene->names[i]), i < MATCHING ? "room-%u" : "other-%u", n % 1000);
        i += rig_slot(channel_of(scene->names[i])) == 0;
    }
    open_rig(scene);
    scene->cursor = feed_cursor_new(HISTORY, scene->filter, RIG_SLOTS, &scene->arena);
    scene->cursor.slots[0].is_included = true;
    save_cursor(scene);
}

static void close_scene(struct scene *scene)
{
    rig_close(&scene->rig);
    arena_done(&scene->arena);
    buf_done(&scene->saved);
    free(scene);
}

static void run_scene(uint64_t seed)
{
    struct scene *scene = alloc_zero(sizeof(*scene));
    open_scene(scene, seed);
    uint64_t pace = 0;
    for (uint32_t i = 0; i < OPERATIONS; i++) {
        change_slot(scene);
        if (chance(scene, 10)) /* away, slow or keeping up */
            pace = rng_below(&scene->rng, 4) * rng_below(&scene->rng, 6);
        for (uint64_t k = 0; k < pace && take_step(scene);)
            k++;
        if (chance(scene, 8))
            save_cursor(scene);
        if (chance(scene, 15))
            connect_again(scene);
    }
    for (uint32_t steps = 0; take_step(scene) || scene->progress.index < scene->rig.index[0]; steps++)
        ck_assert_msg(steps < 10 * ITEMS_MAX, "the reader does not reach the end");
    close_scene(scene);
}

START_TEST(a_copy_is_what_its_cursor_says)
{
    for (uint64_t seed = 1; seed <= unit_rounds(60); seed++)
        run_scene(seed);
}
END_TEST

/* ---- cursors ------------------------------------------------------------------------------------ */

START_TEST(cursors_have_any_slots_and_notice_damage)
{
    struct arena arena;
    struct buf buf = BUF_INIT;
    struct rng rng = rng_of(1);
    struct feed_cursor got;
    arena_init(&arena);
    struct feed_cursor cursor = feed_cursor_new(7, (struct feed_filter){.type = -1}, SLOTS_MAX, &arena);
    for (uint32_t i = 1; i < SLOTS_MAX - 2; i++)
        if (i % 100 != 0)
            cursor.slots[i] = (struct feed_slot){.index = rng_next(&rng) >> 24, .is_included = true};
    feed_cursor_set(&cursor, 5, &(struct feed_progress){.index = 9});
    feed_cursor_encode(&buf, &cursor);
    ck_assert_ok(feed_cursor_decode(buf_bytes(&buf), SLOTS_MAX, &arena, &got, why));
    for (uint32_t i = 0; i < SLOTS_MAX; i++) {
        uint64_t index = cursor.slots[i].index;
        bool is_included = cursor.slots[i].is_included;
        ck_assert(feed_cursor_covers(&got, i, index) == is_included && !feed_cursor_covers(&got, i, index + 1));
    }
    ck_assert_int_eq(feed_cursor_decode(buf_bytes(&buf), 64, &arena, &got, NULL), ERR_BAD_PARAMETER);
    ck_assert_int_eq(feed_cursor_decode(bytes_of(buf.data, buf.len - 1), SLOTS_MAX, &arena, &got, NULL),
                     ERR_BAD_PARAMETER);
    buf.data[buf.len / 2] ^= 8;
    ck_assert_int_eq(feed_cursor_decode(buf_bytes(&buf), SLOTS_MAX, &arena, &got, NULL), ERR_BAD_PARAMETER);
    buf_done(&buf);
    arena_done(&arena);
}
END_TEST

START_TEST(cursors_tell_filters_apart)
{
    enum { TYPES = 17, LETTERS = 64, COUNT = TYPES * LETTERS * LETTERS };
    static uint64_t hashes[COUNT];
    struct arena arena;
    struct buf buf = BUF_INIT;
    arena_init(&arena);
    for (uint32_t i = 0; i < COUNT; i++) {
        const uint8_t prefix[] = {(uint8_t)('0' + i % LETTERS), (uint8_t)('0' + i / LETTERS % LETTERS)};
        const struct feed_filter filter = {(int)(i / LETTERS / LETTERS) - 1, bytes_of(prefix, sizeof(prefix))};
        struct feed_cursor cursor = feed_cursor_new(7, filter, 1, &arena), got;
        buf_clear(&buf);
        feed_cursor_encode(&buf, &cursor);
        hashes[i] = feed_cursor_decode(buf_bytes(&buf), 1, &arena, &got, NULL) == OK ? got.filter : 0;
    }
    qsort(hashes, COUNT, sizeof(*hashes), compare_u64s);
    uint32_t equal = 0;
    for (uint32_t i = 1; i < COUNT; i++)
        equal += hashes[i] == hashes[i - 1];
    ck_assert_uint_eq(equal, 0);
    buf_done(&buf);
    arena_done(&arena);
}
END_TEST

Suite *suite_feed(void)
{
    return UNIT_SUITE("feed", 120, a_copy_is_what_its_cursor_says, cursors_have_any_slots_and_notice_damage,
                      cursors_tell_filters_apart);
}
