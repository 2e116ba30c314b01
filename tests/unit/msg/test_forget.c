/* SPDX-License-Identifier: Apache-2.0 */
/* FORGET with more rows than one command changes, and with sends between its commands. The simulator has the rest. */
#include "transfer.h"

#include <stdio.h>
#include <string.h>

#include "store/forgotten.h"
#include "unit.h"

Suite *suite_forget(void);

static const char name[] = "ann@bob";

static struct msg_forgets plan(struct rig *rig)
{
    struct msg_forgets ret;
    struct msg_forgets_query query = {.slot = rig_slot(channel_of(name)), .below_index = UINT64_MAX};
    rig_flush(rig);
    ck_assert_ok(msg_plan_forgets(rig->msg, &query, &rig->arena, &ret, why));
    return ret;
}

/* Returns whether the channel is gone. */
static bool apply(struct rig *rig, const struct command_forget *forget)
{
    struct command command = {.kind = COMMAND_FORGET, .forget = *forget};
    uint32_t slot = rig_slot(forget->channel);
    struct blob *encoded = command_encode(&command);
    ck_assert_ok(msg_check_needed_rows(rig->msg, slot, blob_bytes(encoded), why));
    blob_unref(encoded);
    struct msg_result *result = rig_apply(rig, slot, &command);
    bool ret = result->deleted.logged;
    msg_result_free(result);
    (void)rig_check(rig, slot);
    return ret;
}

static struct msg_append_result send_as(struct rig *rig, uint32_t user)
{
    char from_uid[16];
    (void)snprintf(from_uid, sizeof(from_uid), "user-%u", user);
    return rig_append(rig, name, message_from("text", from_uid, "no"));
}

static void fill_and_delete(struct rig *rig, uint32_t users)
{
    rig_open_memory(rig);
    for (uint32_t i = 1; i <= users; i++)
        ck_assert_uint_eq(send_as(rig, i).seq, i);
    ck_assert_uint_eq(plan(rig).count, 0);
    ck_assert_uint_eq(rig_delete(rig, name, 1, users).deleted_count, users);
}

static bool has_name(struct rig *rig)
{
    bool ret = false;
    for (enum store_family family = STORE_MESSAGES; family < STORE_FAMILIES; family++) {
        struct store_raw_range range = {.family = family, .slot = rig_slot(channel_of(name))};
        struct store_raw *raw = store_raw_open(rig->store, NULL, &range);
        while (store_raw_next(raw)) {
            struct bytes key = store_raw_key(raw), value = store_raw_value(raw);
            ret |= memmem(key.data, key.len, name, strlen(name)) != NULL ||
                   memmem(value.data, value.len, name, strlen(name)) != NULL;
        }
        ck_assert_int_eq(store_raw_done(raw), OK);
    }
    return ret;
}

START_TEST(a_large_channel_is_forgotten_in_steps)
{
    enum { USERS = 2100 };
    struct rig rig = {0};
    uint32_t commands = 1;
    fill_and_delete(&rig, USERS);
    for (; !apply(&rig, plan(&rig).commands); commands++)
        ck_assert(has_name(&rig) && send_as(&rig, 1).deleted && commands < 10);
    ck_assert_uint_eq(commands, 4); /* one for 2,000 records and retries, three for the users */
    ck_assert(!has_name(&rig));
    rig_reopen(&rig);
    struct msg_append_result retry = send_as(&rig, USERS);
    ck_assert(retry.err == OK && retry.duplicate && retry.deleted && retry.seq == USERS);
    ck_assert_uint_eq(plan(&rig).count, 0);
    ck_assert_uint_eq(send_as(&rig, USERS + 1).seq, USERS + 1);
    ck_assert_uint_eq(rig_append(&rig, "other", message_from("text", "user-1", "no")).seq, 1);
    (void)rig_check(&rig, rig_slot(channel_of(name)));
    rig_close(&rig);
}
END_TEST

START_TEST(a_send_after_the_plan_keeps_the_channel)
{
    struct rig rig = {0};
    fill_and_delete(&rig, 2);
    struct msg_forgets old = plan(&rig);
    ck_assert_uint_eq(send_as(&rig, 3).seq, 3);
    ck_assert(!apply(&rig, old.commands));
    ck_assert_uint_eq(rig_delete(&rig, name, 3, 3).deleted_count, 1);
    ck_assert(!apply(&rig, old.commands)); /* it does not list the third user */
    ck_assert(apply(&rig, plan(&rig).commands));
    ck_assert(!has_name(&rig));
    rig_close(&rig);
}
END_TEST

START_TEST(no_delta_reaches_back_before_a_forget)
{
    struct rig rig = {0};
    uint32_t slot = rig_slot(channel_of(name));
    fill_and_delete(&rig, 2);
    ck_assert(apply(&rig, plan(&rig).commands));
    struct msg_install_sender *sender;
    ck_assert_ok(msg_install_sender_open(rig.msg, slot, &sender, why));
    ck_assert_int_eq(msg_install_sender_start(sender, MSG_INSTALL_DELTA, rig.index[slot] - 1, NULL), ERR_CONFLICT);
    ck_assert_ok(msg_install_sender_start(sender, MSG_INSTALL_DELTA, rig.index[slot], why));
    msg_install_sender_close(sender);
    rig_close(&rig);
}
END_TEST

/* Returns the last seq of the forgotten channel, unless all its seqs are sealed. */
static uint64_t unsealed_seq(struct rig *rig)
{
    struct msg_delete_result preview;
    const struct msg_delete_request request = {.channel = channel_of(name), .form = MSG_DELETE_KEEP, .keep = 0};
    rig_flush(rig);
    ck_assert_ok(msg_preview_delete(rig->msg, &request, &rig->arena, &preview, NULL, why));
    return preview.demand.last_seq;
}

START_TEST(a_later_delete_seals_the_name_once)
{
    struct rig rig = {0};
    uint32_t slot = rig_slot(channel_of(name));
    fill_and_delete(&rig, 2);
    ck_assert(apply(&rig, plan(&rig).commands));
    ck_assert_uint_eq(unsealed_seq(&rig), 2);

    /* Both deletes are in one batch. A replica that misses the first needs a full copy. */
    ck_assert_int_eq(rig_delete(&rig, name, 2, 2).err, ERR_END_BEYOND_LAST);
    uint64_t sealed_index = rig.index[slot];
    ck_assert_int_eq(rig_delete(&rig, name, 1, 2).err, ERR_END_BEYOND_LAST);
    ck_assert(unsealed_seq(&rig) == 0 && !has_name(&rig));
    (void)rig_check(&rig, slot);

    struct msg_install_sender *sender;
    ck_assert_ok(msg_install_sender_open(rig.msg, slot, &sender, why));
    ck_assert_int_eq(msg_install_sender_start(sender, MSG_INSTALL_DELTA, sealed_index - 1, NULL), ERR_CONFLICT);
    ck_assert_ok(msg_install_sender_start(sender, MSG_INSTALL_DELTA, sealed_index, why));
    msg_install_sender_close(sender);

    /* The next channel with this name is another one. An erasure seals it at once. */
    for (uint32_t user = 3; user <= 4; user++) {
        ck_assert_uint_eq(send_as(&rig, user).seq, user);
        ck_assert_uint_eq(rig_delete(&rig, name, user, user).deleted_count, 1);
        struct command_forget forget = *plan(&rig).commands;
        forget.origin.erases = user == 4;
        ck_assert(apply(&rig, &forget));
        ck_assert_uint_eq(unsealed_seq(&rig), forget.origin.erases ? 0 : user);
    }
    rig_close(&rig);
}
END_TEST

/* Each plan reads the rows of all users, so their number must not grow with that of the channels. */
START_TEST(one_plan_has_many_channels)
{
    enum { CHANNELS = 1200 };
    struct rig rig = {0};
    rig_open_memory(&rig);
    for (uint32_t i = 0, count = 0; count < CHANNELS; i++) {
        char other[16];
        (void)snprintf(other, sizeof(other), "room-%u", i);
        if (rig_slot(channel_of(other)) != rig_slot(channel_of(name)))
            continue;
        (void)rig_append(&rig, other, message_from("text", "ann", ""));
        count += (uint32_t)rig_delete(&rig, other, 1, 1).deleted_count;
    }
    struct msg_forgets all = plan(&rig);
    ck_assert(all.count == CHANNELS && !all.more);
    rig_close(&rig);
}
END_TEST

static uint64_t last_seq_under(struct rig *rig, uint64_t name_key)
{
    struct pseudonym space;
    struct channel pseudonym = pseudonym_of(channel_of(name), name_key, &space);
    struct forgotten ret;
    ck_assert_int_eq(channel_check(pseudonym, NULL), ERR_BAD_CHANNEL);
    ck_assert_int_eq(store_get_forgotten(rig->store, NULL, rig_slot(channel_of(name)), pseudonym, &ret), OK);
    return ret.last_seq;
}

START_TEST(a_name_has_one_row_under_the_first_key_of_its_slot)
{
    struct rig rig = {0};
    fill_and_delete(&rig, 1);
    for (uint32_t seq = 1; seq <= 2; seq++) {
        struct command_forget forget = plan(&rig).commands[0];
        forget.name_key = seq;
        ck_assert(apply(&rig, &forget));
        ck_assert_uint_eq(last_seq_under(&rig, 1), seq);
        ck_assert_uint_eq(last_seq_under(&rig, 2), 0);
        ck_assert_uint_eq(send_as(&rig, seq + 1).seq, seq + 1);
        (void)rig_delete(&rig, name, seq + 1, seq + 1);
    }
    rig_close(&rig);
}
END_TEST

/* Writes the next name of slot 0 that begins with prefix. *number counts the names that were tried. */
static const char *next_name(const char *prefix, uint32_t *number, char ret[32])
{
    do
        (void)snprintf(ret, 32, "%s-%u", prefix, (*number)++);
    while (rig_slot(channel_of(ret)) != 0);
    return ret;
}

/* Imports one message, and returns its seq; 0: it is refused. */
static uint64_t import(struct rig *rig, const char *channel)
{
    const struct message_body message = message_from("text", "", "");
    const struct command_original original = {.timestamp_ms = 1, .import_position = {1, 1}};
    const struct command_part part = {
        .channel = channel_of(channel), .messages = &message, .messages_count = 1, .originals = &original};
    struct msg_append_result result = rig_append_part(rig, &part);
    return result.err == OK ? result.seq : 0;
}

/* With so many names, a hash of 16 bits would have about 60 collisions. */
START_TEST(forgotten_names_change_nothing_for_other_names)
{
    enum { NAMES = 2000 };
    struct rig rig = {0};
    char id[32];
    rig_open_rocks(&rig);
    for (uint32_t i = 0, number = 0; i < NAMES; i++) {
        ck_assert_uint_eq(import(&rig, next_name("old", &number, id)), 1);
        (void)rig_delete(&rig, id, 1, 1);
        const struct command forget = {.kind = COMMAND_FORGET, .forget = {channel_of(id), .planned_at = rig.index[0]}};
        msg_result_free(rig_apply(&rig, 0, &forget));
        rig_clear(&rig);
    }
    rig_flush(&rig);
    rig_reopen(&rig);
    for (uint32_t i = 0, old = 0, new = 0; i < NAMES; i++) {
        ck_assert_uint_eq(import(&rig, next_name("new", &new, id)), 1);
        ck_assert_uint_eq(import(&rig, next_name("old", &old, id)), 0);
        ck_assert_uint_eq(rig_append(&rig, id, message_of("text", NULL)).seq, 2);
        rig_clear(&rig);
    }
    (void)rig_check(&rig, 0);
    rig_close(&rig);
}
END_TEST

static bool requests_purge(struct rig *rig, const struct command *command, enum store_slot_key kind)
{
    struct row_purge_marker marker;
    uint32_t slot = rig_slot(channel_of(name));
    msg_result_free(rig_apply(rig, slot, command));
    rig_flush(rig);
    ck_assert_int_eq(store_get_purge_marker(rig->store, slot, kind, &marker), OK);
    return marker.log_index == rig->index[slot];
}

START_TEST(a_late_command_does_not_leave_the_name_in_the_files)
{
    struct rig rig = {0};
    struct channel channel = channel_of(name);
    const struct command_delete delete_ = {.channel = channel, .ranges = &(struct range){1, 3}, .ranges_count = 1};
    const struct command late[] = {
        {.kind = COMMAND_DELETE, .delete_ = delete_},
        {.kind = COMMAND_DELETE, .flags = COMMAND_CLAMP, .delete_ = delete_},
        {.kind = COMMAND_SET_RETENTION, .set_retention.channel = channel},
        {.kind = COMMAND_FORGET, .forget = {.channel = channel, .planned_at = 1}},
        {.kind = COMMAND_DROP_TTLS, .drop_ttls = {&(struct command_ttl){channel, 1000, 1}, 1}},
    };
    fill_and_delete(&rig, 2);
    rig_flush(&rig);
    for (size_t i = 0; i < ARRAY_LEN(late); i++) {
        rig_reopen(&rig); /* empties the cache of heads */
        ck_assert(!requests_purge(&rig, &late[i], STORE_SLOT_REMAINS));
    }
    ck_assert(apply(&rig, plan(&rig).commands));
    for (size_t i = 0; i < ARRAY_LEN(late); i++)
        ck_assert(requests_purge(&rig, &late[i],
                                 late[i].kind == COMMAND_DROP_TTLS ? STORE_SLOT_REPLACED : STORE_SLOT_REMAINS));
    rig_close(&rig);
}
END_TEST

Suite *suite_forget(void)
{
    return UNIT_SUITE("forget", 120, a_large_channel_is_forgotten_in_steps, a_send_after_the_plan_keeps_the_channel,
                      no_delta_reaches_back_before_a_forget, a_later_delete_seals_the_name_once,
                      one_plan_has_many_channels, a_name_has_one_row_under_the_first_key_of_its_slot,
                      forgotten_names_change_nothing_for_other_names,
                      a_late_command_does_not_leave_the_name_in_the_files);
}
