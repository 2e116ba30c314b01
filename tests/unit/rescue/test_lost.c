/* SPDX-License-Identifier: Apache-2.0 */
/* Recovery of a cluster that has lost its majority: the survey, the lost nodes that must be named, and clusters that need no recovery. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "old.h"
#include "sys/file.h"

struct group {
    char *base; /* owned */
    char dirs[3][600];
    struct rescue_source *sources; /* owned */
    uint32_t count;
};

/* Creates `count` nodes. Node n has n entries, and all except the last one are applied. */
static void group_open(struct group *g, uint32_t count)
{
    *g = (struct group){.base = unit_temp_dir(), .count = count};
    const char *dirs[3];
    for (uint32_t i = 0; i < count; i++) {
        struct old old;
        snprintf(g->dirs[i], sizeof(g->dirs[i]), "%s/%u", g->base, i + 1);
        dirs[i] = g->dirs[i];
        old_open(&old, g->base, i + 1);
        old.is_unused = true;
        for (uint32_t n = 0; n <= i; n++)
            old_append(&old, "a", "x", n < i);
        old_close(&old);
    }
    ck_assert_ok(rescue_open(dirs, count, &g->sources, why));
}

static void group_done(struct group *g)
{
    rescue_close(g->sources, g->count);
    free(g->base);
}

START_TEST(survey_tells_who_knows_most)
{
    struct group g;
    struct buf out = BUF_INIT;
    group_open(&g, 3);
    uint32_t slot = old_slot("a");
    ck_assert_int_eq(rescue_best(g.sources, 3, slot), 2);
    ck_assert_int_eq(rescue_best(g.sources, 2, slot), 1);
    ck_assert_uint_eq(g.sources[2].slots[slot].log_index, 3);
    ck_assert_uint_eq(g.sources[2].slots[slot].applied.index, 2);
    ck_assert_uint_eq(g.sources[2].slots[slot].log_term, 3);
    ck_assert_str_eq(g.sources[2].slots[slot].state, "ok");
    ck_assert_str_eq(g.sources[2].slots[1 - slot].state, "empty");
    ck_assert_int_eq(rescue_best(g.sources, 3, 1 - slot), -1);
    rescue_print_survey(g.sources, 3, &out);
    ck_assert_ptr_nonnull(strstr(buf_string(&out), "node 3 of cluster 'old'"));
    ck_assert_ptr_nonnull(strstr(buf_string(&out), "3*"));
    buf_clear(&out);
    g.sources[0].dir[0] = '\xe9'; /* a path need not be UTF-8, but JSON must */
    rescue_print_survey_json(g.sources, 3, &out);
    ck_assert_ptr_nonnull(strstr(buf_string(&out), "{\"node\":1,\"dir\":\"?"));
    char part[200];
    snprintf(part, sizeof(part),
             "{\"slot\":%u,\"state\":\"ok\",\"term\":3,\"last_index\":3,\"hard_term\":3,"
             "\"applied_index\":2,",
             slot);
    ck_assert_ptr_nonnull(strstr(buf_string(&out), part));
    ck_assert_ptr_nonnull(strstr(buf_string(&out), slot == 0 ? "\"best\":[3,0]" : "\"best\":[0,3]"));
    buf_done(&out);
    group_done(&g);
}
END_TEST

/* Gives the first source a table. */
static struct members *place_on(struct group *g, uint32_t slot, struct members_place place)
{
    struct members *table = &g->sources[0].table;
    members_done(table);
    *table = (struct members){.revision = 5, .replica_count = 3, .places_count = OLD_SLOTS};
    table->places = alloc_array(OLD_SLOTS, sizeof(*table->places));
    table->places[slot] = place;
    return table;
}

/* Node 3 knows most, but the table places the slot on node 4. */
START_TEST(the_table_tells_whether_rows_may_be_stale)
{
    struct group g;
    group_open(&g, 3);
    uint32_t slot = old_slot("a");
    ck_assert(!rescue_may_be_stale(g.sources, 3, slot));
    struct members *table = place_on(&g, slot, (struct members_place){.count = 1, .ids = {4}});
    for (int state = MEMBERS_OPERATION_NONE; state <= MEMBERS_OPERATION_CANCELLED; state++) {
        table->operation.state = (uint8_t)state;
        ck_assert(rescue_may_be_stale(g.sources, 3, slot));
        ck_assert_int_eq(rescue_best(g.sources, 3, slot), 2);
    }
    struct members_row *row = members_insert(table, 2);
    row->learner = true;
    row->state = MEMBERS_ACTIVE;
    ck_assert(!rescue_may_be_stale(g.sources, 3, slot));
    row->state = MEMBERS_DRAINING;
    ck_assert(rescue_may_be_stale(g.sources, 3, slot));
    table->places[slot].ids[0] = 1; /* it may not have moved back yet: node 1 is a source, but knows less */
    ck_assert(!rescue_may_be_stale(g.sources, 3, slot));
    ck_assert_int_eq(rescue_best(g.sources, 3, slot), 2);
    group_done(&g);
}
END_TEST

START_TEST(rows_of_a_new_replica_may_be_stale)
{
    struct group g;
    group_open(&g, 1);
    uint32_t slot = old_slot("a");
    struct raft_config *config = &g.sources[0].slots[slot].config;
    struct members *table = place_on(&g, slot, (struct members_place){.count = 3, .ids = {1, 3, 5}});
    ck_assert(!rescue_may_be_stale(g.sources, 1, slot)); /* node 5 replaces node 2 */
    table->operation.moves = alloc_zero(sizeof(*table->operation.moves));
    table->operation.moves[table->operation.moves_count++] = (struct members_moved){slot, {3, {2, 3, 5}}};
    ck_assert(rescue_may_be_stale(g.sources, 1, slot)); /* node 1 has missed that the slot had left it */
    *config = (struct raft_config){0};
    ck_assert(rescue_may_be_stale(g.sources, 1, slot)); /* it has only the beginning of the log */
    *config = (struct raft_config){.voters_count = 3, .voters = {2, 3, 5}, .learners_count = 1, .learners = {1}};
    ck_assert(rescue_may_be_stale(g.sources, 1, slot)); /* it may be a learner from before the slot left it */
    *config = (struct raft_config){.voters_count = 3, .voters = {1, 3, 5}};
    ck_assert(!rescue_may_be_stale(g.sources, 1, slot));
    table->operation.moves_count = 0; /* the slot has left node 1, and that move is cancelled */
    *config =
        (struct raft_config){.voters_count = 3, .voters = {2, 3, 5}, .voters_old_count = 3, .voters_old = {1, 3, 5}};
    ck_assert(rescue_may_be_stale(g.sources, 1, slot));
    group_done(&g);
}
END_TEST

START_TEST(stale_rows_must_be_accepted)
{
    struct group g;
    group_open(&g, 2);
    uint32_t slot = old_slot("a"); /* the other slot is missing */
    place_on(&g, slot, (struct members_place){.count = 1, .ids = {4}});
    for (int i = 0; i < 8; i++) {
        char into[600];
        snprintf(into, sizeof(into), "%s/new%d", g.base, i);
        const struct rescue_options options = {.sources = g.sources,
                                               .sources_count = 2,
                                               .data_dir = into,
                                               .node_id = 1,
                                               .address = "new:1",
                                               .http_address = "",
                                               .needs_journal = i & 1,
                                               .accept_resurrection = i & 2,
                                               .accept_missing_slots = i & 4,
                                               .seq_margin = 1000,
                                               .now_ms = 99000,
                                               .incarnation = 5,
                                               .cluster.id = {5},
                                               .cause = "recovery",
                                               .reason = ""};
        struct rescue_report report = {0};
        enum err err = rescue_build(&options, &report, &(struct why){0});
        bool uses_rows = options.needs_journal ? options.accept_missing_slots : options.accept_resurrection;
        bool lacks_journal = options.needs_journal && !options.accept_resurrection;
        ck_assert_int_eq(err, !options.accept_missing_slots ? ERR_UNREADY : lacks_journal ? ERR_CONFLICT : OK);
        ck_assert_uint_eq(report.slots_missing, uses_rows ? 1 : 2);
        ck_assert_uint_eq(report.slots_stale, !uses_rows);
        if (err == OK) {
            ck_assert_uint_eq(report.slots_with_loss, uses_rows);
            ck_assert_uint_eq(report.unknown_max, uses_rows ? UINT64_MAX : 0);
        }
        if (err == OK && uses_rows)
            ck_assert_str_eq(seqs_in(into, "a"), "1,2/1002");
        rescue_report_done(&report);
    }
    group_done(&g);
}
END_TEST

static void assert_lost(struct group *g, const char *names, enum err expected, const char *word)
{
    node_id lost[4];
    uint32_t count = 0;
    struct why why = {0};
    for (; *names != '\0'; names++)
        lost[count++] = (node_id)(*names - '0');
    enum err err = rescue_check_lost(g->sources, g->count, lost, count, &why);
    ck_assert_msg(err == expected, "%s: %s", err_slug(err), why.text);
    ck_assert_msg(strstr(why.text, word) != NULL, "'%s' is not in: %s", word, why.text);
}

START_TEST(all_lost_nodes_are_named)
{
    struct group g;
    group_open(&g, 1); /* one of three members */
    assert_lost(&g, "2", ERR_BAD_PARAMETER, "node 3 is a member");
    assert_lost(&g, "23", OK, "");
    assert_lost(&g, "234", ERR_BAD_PARAMETER, "node 4");
    assert_lost(&g, "123", ERR_BAD_PARAMETER, "node 1");
    group_done(&g);
    group_open(&g, 2); /* two of three members are a majority */
    assert_lost(&g, "3", ERR_CONFLICT, "start them");
    group_done(&g);
}
END_TEST

/* Node 2 has the longer log, so it does not vote for node 1. */
START_TEST(a_majority_needs_a_replica_that_can_lead)
{
    struct group g;
    group_open(&g, 2);
    uint32_t slot = old_slot("a");
    ck_assert(rescue_is_newer(&g.sources[1].slots[slot], &g.sources[0].slots[slot]));
    g.sources[0].slots[slot].state = "incomplete";
    assert_lost(&g, "3", ERR_CONFLICT, "start them");
    g.sources[0].slots[slot].state = "ok";
    g.sources[1].slots[slot].state = "incomplete";
    assert_lost(&g, "3", OK, "");
    group_done(&g);
}
END_TEST

/* In the slot of "a", node 1 keeps its configuration. In the other one, the voters change from 1, 2, 3 to 1, 4, 5. */
START_TEST(a_joint_configuration_needs_both_majorities)
{
    struct group g = {.base = unit_temp_dir(), .count = 3};
    const char *dirs[] = {g.dirs[0], g.dirs[1], g.dirs[2]};
    const node_id ids[] = {1, 4, 5};
    const struct raft_config joint = {
        .voters_count = 3, .voters = {1, 4, 5}, .voters_old_count = 3, .voters_old = {1, 2, 3}};
    for (uint32_t i = 0; i < 3; i++) {
        struct old old;
        snprintf(g.dirs[i], sizeof(g.dirs[i]), "%s/%u", g.base, (unsigned)ids[i]);
        old_open(&old, g.base, ids[i]);
        for (uint32_t slot = 0; slot < OLD_SLOTS; slot++)
            old_config(&old, slot, &joint);
        old_close(&old);
    }
    ck_assert_ok(rescue_open(dirs, 3, &g.sources, why));
    assert_lost(&g, "2", ERR_BAD_PARAMETER, "node 3 is a member");
    assert_lost(&g, "23", OK, ""); /* 1 of 3 old voters: the sources cannot elect a leader */
    group_done(&g);
}
END_TEST

/* The last configuration of the slot has node 3, which was removed later. */
START_TEST(a_slot_that_moved_away_names_no_members)
{
    struct group g = {.base = unit_temp_dir(), .count = 2};
    const char *dirs[] = {g.dirs[0], g.dirs[1]};
    const struct raft_config later = {.voters_count = 3, .voters = {2, 4, 5}};
    for (uint32_t i = 0; i < 2; i++) {
        struct old old;
        snprintf(g.dirs[i], sizeof(g.dirs[i]), "%s/%u", g.base, i + 1);
        old_open(&old, g.base, i + 1);
        old_append(&old, "a", "x", true);
        for (uint32_t slot = 0; slot < OLD_SLOTS; slot++)
            if (i == 0)
                old_move_away(&old, slot);
            else
                old_config(&old, slot, &later);
        old_close(&old);
    }
    ck_assert_ok(rescue_open(dirs, 2, &g.sources, why));
    ck_assert_str_eq(g.sources[0].slots[0].state, "moved");
    assert_lost(&g, "45", OK, "");
    group_done(&g);
}
END_TEST

START_TEST(sources_fit_together)
{
    char *base = unit_temp_dir(), path[600], other[600];
    struct old old;
    struct rescue_source *sources = NULL;
    snprintf(path, sizeof(path), "%s/1", base);
    snprintf(other, sizeof(other), "%s/nothing", base);
    old_open(&old, base, 1);
    old_close(&old);
    const char *same[] = {path, path}, *absent[] = {path, other};
    ck_assert_int_eq(rescue_open(same, 2, &sources, NULL), ERR_BAD_PARAMETER);
    ck_assert_int_eq(rescue_open(absent, 2, &sources, NULL), ERR_NOT_FOUND);
    ck_assert_int_eq(rescue_open(absent, 0, &sources, NULL), ERR_BAD_PARAMETER);
    old_open_of(&old, base, 2, 9); /* the same name, and another history */
    old_close(&old);
    snprintf(other, sizeof(other), "%s/2", base);
    struct why two = {0};
    ck_assert_int_eq(rescue_open(absent, 2, &sources, &two), ERR_BAD_PARAMETER);
    ck_assert_ptr_nonnull(strstr(two.text, "two clusters with the same name"));
    free(base);
}
END_TEST

/* Node 1 was removed while it was down, which only node 2 knows. Its data lacks all later deletes, even if its log is longer. */
START_TEST(a_removed_node_is_no_source)
{
    struct group g = {.base = unit_temp_dir(), .count = 2};
    struct old old;
    const char *dirs[] = {g.dirs[0], g.dirs[1]};
    for (uint32_t i = 0; i < 2; i++) {
        snprintf(g.dirs[i], sizeof(g.dirs[i]), "%s/%u", g.base, i + 1);
        old_open(&old, g.base, i + 1);
        for (uint32_t n = 0; n < 3 - i; n++)
            old_append(&old, "a", "x", true);
        if (i == 1)
            old_table_without(&old, 1);
        old_close(&old);
    }
    ck_assert_ok(rescue_open(dirs, 2, &g.sources, why));
    uint32_t slot = old_slot("a");
    ck_assert(g.sources[0].is_removed);
    ck_assert(!g.sources[1].is_removed);
    ck_assert_str_eq(g.sources[0].slots[slot].state, "removed");
    ck_assert_int_eq(rescue_best(g.sources, 2, slot), 1);
    assert_lost(&g, "3", ERR_BAD_PARAMETER, "node 1, which was removed from the cluster");
    group_done(&g);
}
END_TEST

/* Restores the backup "one" with a journal that reaches up to this index. */
static enum err restore_backup(const char *base, const char *name, uint64_t through, uint32_t *ret_slots_with_loss)
{
    char dir[600], into[600], journal[600];
    const char *dirs[] = {dir}, *journals[] = {journal};
    struct buf lines = BUF_INIT;
    struct rescue_source *source = NULL;
    struct rescue_report report = {0};
    snprintf(dir, sizeof(dir), "%s/one", base);
    snprintf(into, sizeof(into), "%s/%s", base, name);
    snprintf(journal, sizeof(journal), "%s/journal", base);
    for (uint32_t i = 0; i < OLD_SLOTS; i++)
        line_mark(&lines, i, 0, through);
    write_file(journal, &lines);
    ck_assert_ok(rescue_open(dirs, 1, &source, why));
    const struct rescue_options options = {.sources = source,
                                           .sources_count = 1,
                                           .data_dir = into,
                                           .node_id = 7,
                                           .address = "",
                                           .http_address = "",
                                           .journals = journals,
                                           .journals_count = 1,
                                           .needs_journal = true,
                                           .accept_missing_slots = true,
                                           .seq_margin = 1000,
                                           .now_ms = 99000,
                                           .incarnation = 555,
                                           .cluster = {.id = {5}, .began_ms = 99000}};
    enum err err = rescue_build(&options, &report, &(struct why){0});
    *ret_slots_with_loss = report.slots_with_loss;
    rescue_report_done(&report);
    rescue_close(source, 1);
    buf_done(&lines);
    return err;
}

START_TEST(a_backup_without_its_log_may_lack_deletes)
{
    char *base = unit_temp_dir(), log[600];
    struct old old;
    struct backup_manifest manifest;
    uint32_t slots_with_loss;
    old_open(&old, base, 1);
    old_append(&old, "a", "x", true);
    ck_assert_ok(msg_apply_flush(old.msg, why));
    uint64_t last = old_delete(&old, "a", 1, 1, false);
    ck_assert_ok(backup_make(old.store, base, "one", 500, &manifest, why));
    backup_manifest_done(&manifest);
    old_close(&old);
    ck_assert_int_eq(restore_backup(base, "whole", last - 1, &slots_with_loss), OK);
    ck_assert_uint_eq(slots_with_loss, 0);

    snprintf(log, sizeof(log), "%s/one/log", base);
    ck_assert_ok(file_remove_tree(log, why));
    ck_assert_int_eq(restore_backup(base, "refused", last - 1, &slots_with_loss), ERR_CONFLICT);
    ck_assert_int_eq(restore_backup(base, "covered", last, &slots_with_loss), OK);
    ck_assert_uint_eq(slots_with_loss, 1);
    free(base);
}
END_TEST

/* The clocks were corrected while one of the two nodes was down. */
START_TEST(the_time_is_that_of_the_node_with_the_most_steps)
{
    enum { RIGHT_MS = 50000, WRONG_MS = 7250000 };
    char *base = unit_temp_dir(), paths[3][600];
    const char *dirs[] = {paths[0], paths[1]};
    for (int i = 0; i < 2; i++) {
        struct old old;
        struct buf time = BUF_INIT;
        const uint64_t fields[] = {i == 0 ? RIGHT_MS : WRONG_MS, 0, 0, i == 0, 0, 0};
        for (size_t k = 0; k < sizeof(fields) / sizeof(fields[0]); k++)
            buf_put_le64(&time, fields[k]);
        snprintf(paths[i], sizeof(paths[i]), "%s/%d", base, i + 1);
        old_open(&old, base, (node_id)i + 1);
        struct store_batch *batch = store_batch_new(old.store);
        store_put_slot_value(batch, 0, STORE_SLOT_TIME, buf_bytes(&time));
        ck_assert_ok(store_write(old.store, batch, true, why));
        store_batch_free(batch);
        buf_done(&time);
        old_close(&old);
    }
    snprintf(paths[2], sizeof(paths[2]), "%s/new", base);
    struct rescue_options options = {.sources_count = 2,
                                     .data_dir = paths[2],
                                     .node_id = 7,
                                     .address = "",
                                     .http_address = "",
                                     .accept_resurrection = true,
                                     .seq_margin = 1000,
                                     .now_ms = 99000,
                                     .incarnation = 555,
                                     .cluster = {.id = {5}, .began_ms = 99000}};
    struct rescue_source *sources = NULL, *built = NULL;
    struct rescue_report report = {0};
    ck_assert_ok(rescue_open(dirs, 2, &sources, why));
    options.sources = sources;
    ck_assert_ok(rescue_build(&options, &report, why));
    ck_assert_ok(rescue_open(&options.data_dir, 1, &built, why));
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    ck_assert_ok(store_get_slot_value(built->store, NULL, 0, STORE_SLOT_TIME, &value, &bytes));
    struct reader reader = reader_of(bytes);
    ck_assert_uint_eq(reader_le64(&reader), RIGHT_MS);
    store_value_done(&value);
    rescue_report_done(&report);
    rescue_close(built, 1);
    rescue_close(sources, 2);
    free(base);
}
END_TEST

Suite *suite_lost(void)
{
    return UNIT_SUITE("lost", 30, survey_tells_who_knows_most, the_table_tells_whether_rows_may_be_stale,
                      rows_of_a_new_replica_may_be_stale, stale_rows_must_be_accepted, all_lost_nodes_are_named,
                      a_joint_configuration_needs_both_majorities, a_slot_that_moved_away_names_no_members,
                      sources_fit_together, a_removed_node_is_no_source, a_majority_needs_a_replica_that_can_lead,
                      a_backup_without_its_log_may_lack_deletes, the_time_is_that_of_the_node_with_the_most_steps);
}
