/* SPDX-License-Identifier: Apache-2.0 */
/* Creates data directories from old ones: their contents and identity, and data that must not return. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "old.h"
#include "store/backup.h"
#include "store/catalog_record.h"
#include "sys/file.h"
#include "text/base64.h"
#include "wire/config.h"
#include "wire/identity.h"
#include "wire/members.h"

/* "a" and "b" belong to different slots. */
#define A "a"
static const char *name_b(void)
{
    static char name[16];
    for (int i = 0; i < 100; i++) {
        snprintf(name, sizeof(name), "b%d", i);
        if (old_slot(name) != old_slot(A))
            return name;
    }
    abort();
}

/* Another channel in the slot of A. */
static const char *name_c(void)
{
    static char name[] = "c0";
    while (old_slot(name) != old_slot(A))
        name[1]++;
    return name;
}

struct case_of {
    char *base; /* owned */
    char dirs[3][600];
    char into[600], journal[600], older[600]; /* older: "" if there is none */
    struct old old;
    struct buf lines;
    bool accept, accept_missing_slots, has_journal, is_recovery;
    const char *address;
    uint32_t sources;
    struct rescue_report report;
    struct why why;
};

static void case_init(struct case_of *c)
{
    *c = (struct case_of){.base = unit_temp_dir(), .lines = BUF_INIT, .has_journal = true, .address = ""};
    snprintf(c->into, sizeof(c->into), "%s/new", c->base);
    snprintf(c->journal, sizeof(c->journal), "%s/journal", c->base);
    for (int i = 0; i < 3; i++)
        snprintf(c->dirs[i], sizeof(c->dirs[i]), "%s/%d", c->base, i + 1);
    old_open(&c->old, c->base, 1);
    c->sources = 1;
}

static void case_done(struct case_of *c)
{
    rescue_report_done(&c->report);
    buf_done(&c->lines);
    free(c->base);
}

static enum err build(struct case_of *c)
{
    const char *dirs[] = {c->dirs[0], c->dirs[1], c->dirs[2]};
    const char *journals[] = {c->journal, c->older};
    struct rescue_source *sources = NULL;
    struct rescue_options options = {.data_dir = c->into,
                                     .node_id = 7,
                                     .address = c->address,
                                     .http_address = "",
                                     .journals = journals,
                                     .journals_count = !c->has_journal       ? 0
                                                       : c->older[0] == '\0' ? 1
                                                                             : 2,
                                     .needs_journal = !c->is_recovery,
                                     .accept_resurrection = c->accept,
                                     .accept_missing_slots = c->accept_missing_slots,
                                     .seq_margin = 1000,
                                     .now_ms = 99000,
                                     .incarnation = 555,
                                     .cluster = {.id = {5, 5, 5}, .began_ms = 99000},
                                     .cause = "restore",
                                     .reason = ""};
    if (c->has_journal && c->lines.len > 0)
        write_file(c->journal, &c->lines);
    ck_assert_ok(rescue_open(dirs, c->sources, &sources, why));
    options.sources = sources;
    options.sources_count = c->sources;
    rescue_report_done(&c->report);
    c->why = (struct why){0};
    enum err err = rescue_build(&options, &c->report, &c->why);
    rescue_close(sources, c->sources);
    return err;
}

static void assert_built(struct case_of *c)
{
    enum err err = build(c);
    ck_assert_msg(err == OK, "%s: %s", err_slug(err), c->why.text);
}

/* Adds marks: both slots are complete up to this index. */
static void mark_all(struct case_of *c, uint64_t through)
{
    for (uint32_t i = 0; i < OLD_SLOTS; i++)
        line_mark(&c->lines, i, 0, through);
}

/* contents */

/* The identity of the cluster begins with that byte. */
static void assert_cluster(struct store *store, uint8_t first)
{
    struct store_value value;
    struct bytes row;
    struct cluster_identity found;
    struct members members;
    store_value_init(&value);
    ck_assert_ok(store_get_slot_value(store, NULL, 0, STORE_SLOT_CLUSTER, &value, &row));
    ck_assert_ok(cluster_identity_decode_row(row, &found, &members, why));
    ck_assert_uint_eq(found.id[0], first);
    ck_assert_uint_eq(members.rows_count, 0);
    store_value_done(&value);
}

START_TEST(state_comes_back_under_another_identity)
{
    struct case_of c;
    case_init(&c);
    for (int i = 0; i < 5; i++)
        old_append(&c.old, A, "x", true);
    old_delete(&c.old, A, 2, 3, true);
    old_append(&c.old, name_b(), "y", true);
    old_close(&c.old);
    mark_all(&c, 20);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "1,4,5/1005");
    ck_assert_str_eq(seqs_in(c.into, name_b()), "1/1001");
    struct store_options options;
    struct store *store = NULL;
    store_options_init(&options);
    options.dir = c.into;
    options.cluster_id = "old";
    options.node_id = 1;
    options.slot_count = OLD_SLOTS;
    ck_assert_ok(store_open(&options, &store, why)); /* the log matches the promise file */
    ck_assert_uint_eq(store_identity(store)->node_id, 7);
    ck_assert_uint_eq(store_identity(store)->incarnation, 555);
    assert_cluster(store, 5);
    for (uint32_t slot = 0; slot < OLD_SLOTS; slot++) {
        uint64_t base, term, last;
        struct row_applied applied;
        struct raftlog_state hard;
        ck_assert_ok(store_log_bounds(store, slot, &base, &term, &last));
        ck_assert_ok(store_get_applied(store, NULL, slot, &applied));
        ck_assert_ok(store_get_hard_state(store, slot, &hard));
        ck_assert_uint_gt(base, 20 + RESCUE_BASE_GAP);
        ck_assert_uint_eq(last, base);
        ck_assert_uint_eq(applied.index, base);
        ck_assert_uint_eq(term, 4); /* one more than the highest known term */
        ck_assert_uint_eq(hard.term, 4);
        ck_assert_uint_eq(c.report.slots[slot].base_index, base);
        struct store_iter *iter = store_iter_configs(store, slot);
        ck_assert(store_iter_next(iter));
        struct raft_config config;
        ck_assert_ok(wire_config_decode(store_iter_config(iter, &term), &config, why));
        ck_assert_uint_eq(config.voters_count, 1);
        ck_assert_uint_eq(config.voters[0], 7);
        ck_assert(!store_iter_next(iter));
        ck_assert_ok(store_iter_done(iter));
    }
    store_close(store);
    case_done(&c);
}
END_TEST

START_TEST(seqs_that_were_given_out_do_not_return)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    /* The journal has seqs that the source does not have, and a channel that only the journal knows. */
    line_delete(&c.lines, A, 40, 0, 30, 40, 5000);
    line_delete(&c.lines, "only-there", 41, old_slot("only-there") == old_slot(A) ? 40 : 0, 1, 9, 5000);
    mark_all(&c, 50);
    for (uint32_t i = 0; i < OLD_SLOTS; i++)
        line_mark(&c.lines, i, 41, 60);
    enum err err = build(&c);
    ck_assert_msg(err == OK, "%s", c.why.text);
    ck_assert_str_eq(seqs_in(c.into, A), "1/1040");
    ck_assert_str_eq(seqs_in(c.into, "only-there"), "/1009");
    struct store_options options;
    struct store *store = NULL;
    store_options_init(&options);
    options.dir = c.into;
    options.read_only = true;
    ck_assert_ok(store_open(&options, &store, why));
    struct store_iter *iter = store_iter_delete_log(store, NULL, old_slot(A), NULL, RESCUE_BASE_GAP, UINT64_MAX);
    ck_assert(!store_iter_next(iter)); /* skipped seqs are not deleted messages */
    ck_assert_ok(store_iter_done(iter));
    store_close(store);
    case_done(&c);
}
END_TEST

/* Applies a message in a directory that was built, as its node would. */
static void append_in(const char *dir, const char *channel)
{
    struct store_options options;
    struct old node = {.time_ms = 100000};
    store_options_init(&options);
    options.dir = dir;
    options.cluster_id = "old";
    options.node_id = 7;
    options.slot_count = OLD_SLOTS;
    ck_assert_ok(store_open(&options, &node.store, why));
    node.msg = msg_new(&(struct msg_options){.store = node.store, .slot_count = OLD_SLOTS});
    uint32_t slot = old_slot(channel);
    uint64_t base;
    ck_assert_ok(store_log_bounds(node.store, slot, &base, &node.term, &node.last[slot]));
    old_append(&node, channel, "new", true);
    ck_assert_ok(msg_apply_flush(node.msg, why));
    ck_assert_ok(store_flush(node.store, why));
    msg_free(node.msg);
    store_close(node.store);
}

/* Also after a second restore, and in a channel of which the journal has only skipped seqs. */
START_TEST(unknown_channels_begin_above_used_seqs)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    mark_all(&c, 20);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, "new"), "/0");
    append_in(c.into, "new");
    ck_assert_str_eq(seqs_in(c.into, "new"), "1001/1001");
    strcpy(c.dirs[0], c.into);
    strcat(c.into, "-again");
    c.accept = true;
    line_delete(&c.lines, "in-journal", 2 * RESCUE_BASE_GAP, 0, 2, 2, 5000);
    assert_built(&c);
    append_in(c.into, "newer");
    ck_assert_str_eq(seqs_in(c.into, "new"), "1001/2001");
    ck_assert_str_eq(seqs_in(c.into, "newer"), "2001/2001");
    ck_assert_str_eq(seqs_in(c.into, "in-journal"), "/2000");
    case_done(&c);
}
END_TEST

/* ---- deletes ------------------------------------------------------------------------------------------ */

START_TEST(journal_is_replayed_before_the_first_read)
{
    struct case_of c;
    case_init(&c);
    for (int i = 0; i < 5; i++)
        old_append(&c.old, A, "x", true);
    old_delete(&c.old, A, 1, 1, true);
    old_close(&c.old);
    line_delete(&c.lines, A, 6, 0, 1, 1, 1060); /* the backup has this delete */
    line_delete(&c.lines, A, 9, 6, 2, 3, 5000);
    line_delete(&c.lines, A, 12, 9, 5, 8, 6000);
    line_mark(&c.lines, old_slot(A), 12, 30);
    line_mark(&c.lines, 1 - old_slot(A), 0, 30);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "4/1008");
    ck_assert_uint_eq(c.report.deletes, 2);
    ck_assert_uint_eq(c.report.unknown_max, 0);
    case_done(&c);
}
END_TEST

static void assert_seq(struct msg *msg, const char *channel, uint64_t seq, enum err expected, uint64_t delete_index)
{
    struct arena arena;
    struct msg_message message;
    uint64_t found = 0;
    arena_init(&arena);
    ck_assert_int_eq(msg_get_message(msg, channel_of(channel), seq, &arena, &message, &found, NULL, NULL), expected);
    ck_assert_uint_eq(found, delete_index);
    arena_done(&arena);
}

/* Checks the delete log of a channel: "log index:deleted/already deleted" for each record, and the channel's number of
 * deleted messages. */
static void assert_deletes(struct msg *msg, const char *channel, const char *expected)
{
    const struct channel name = channel_of(channel);
    const struct msg_deletes_query query = {.slot = old_slot(channel), .channel = &name, .limit = 10};
    struct msg_deletes found;
    struct msg_channel figures;
    struct arena arena;
    struct buf text = BUF_INIT;
    arena_init(&arena);
    ck_assert_ok(msg_list_deletes(msg, &query, &arena, &found, why));
    ck_assert_ok(msg_get_channel(msg, name, &arena, &figures, why));
    for (uint32_t i = 0; i < found.count; i++)
        buf_printf(&text, "%" PRIu64 ":%" PRIu64 "/%" PRIu64 " ", found.records[i].log_index,
                   found.records[i].deleted_count, found.records[i].already_deleted);
    buf_printf(&text, "= %" PRIu64, figures.deleted_count);
    ck_assert_str_eq(buf_string(&text), expected);
    buf_done(&text);
    arena_done(&arena);
}

/* Adds members to the last line. */
static void add_members(struct buf *lines, const char *members)
{
    lines->len -= strlen("}\n");
    buf_printf(lines, ",%s}\n", members);
}

/* Most seqs of these channels never had a message: they began above those of a forgotten one. */
START_TEST(deletes_keep_their_counts)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    line_delete(&c.lines, A, 40, 0, 1, 1005, 5000);
    add_members(&c.lines, "\"deleted_count\":2,\"already_deleted\":3");
    buf_printf(&c.lines,
               "{\"slot\":%u,\"channel_type\":2,\"channel_id\":\"\",\"channel_number\":77,\"channel_hash\":1,"
               "\"forgets\":false,\"ranges\":[[1,1005]],\"deleted_count\":1,\"already_deleted\":4,\"deleted_at\":5010,"
               "\"log_index\":41,\"after_index\":40,\"operator\":\"\",\"reason\":\"\",\"request_id\":\"\"}\n",
               old_slot(A));
    for (uint32_t i = 0; i < OLD_SLOTS; i++)
        line_mark(&c.lines, i, i == old_slot(A) ? 41 : 0, 60);
    assert_built(&c);
    struct store_options options;
    struct store *store = NULL;
    struct msg_delete_record found;
    struct arena arena;
    arena_init(&arena);
    store_options_init(&options);
    options.dir = c.into;
    options.read_only = true;
    ck_assert_ok(store_open(&options, &store, why));
    struct msg *msg = msg_new(&(struct msg_options){.store = store, .slot_count = OLD_SLOTS});
    for (uint64_t i = 0; i < 2; i++) {
        ck_assert_ok(msg_get_delete(msg, old_slot(A), 40 + i, &arena, &found, why));
        ck_assert_uint_eq(found.deleted_count, 2 - i);
        ck_assert_uint_eq(found.already_deleted, 3 + i);
    }
    arena_done(&arena);
    msg_free(msg);
    store_close(store);
    case_done(&c);
}
END_TEST

START_TEST(deletes_of_messages_that_the_backup_lacks_are_kept)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    uint64_t other = old_slot("only-there") == old_slot(A) ? 43 : 0;
    line_delete(&c.lines, A, 40, 0, 30, 40, 5000);
    line_delete(&c.lines, A, 41, 40, 60, 60, 5010);
    line_delete(&c.lines, A, 43, 41, 1, 35, 5020);
    add_members(&c.lines, "\"deleted_count\":29,\"already_deleted\":6");
    line_delete(&c.lines, "only-there", 44, other, 1, 9, 5030);
    for (uint32_t i = 0; i < OLD_SLOTS; i++)
        line_mark(&c.lines, i, i == old_slot("only-there") ? 44 : 43, 60);
    assert_built(&c);
    ck_assert_uint_eq(c.report.deletes, 4);
    ck_assert_str_eq(seqs_in(c.into, A), "/1060"); /* checks digest and counts, too */
    struct store_options options;
    struct store *store = NULL;
    store_options_init(&options);
    options.dir = c.into;
    options.read_only = true;
    ck_assert_ok(store_open(&options, &store, why));
    struct msg *msg = msg_new(&(struct msg_options){.store = store, .slot_count = OLD_SLOTS});
    assert_deletes(msg, A, "40:11/0 41:1/0 43:29/6 = 41");
    assert_deletes(msg, "only-there", "44:9/0 = 9");
    assert_seq(msg, "only-there", 1, ERR_SEQ_DELETED, 44);
    assert_seq(msg, A, 40, ERR_SEQ_DELETED, 40);
    assert_seq(msg, A, 20, ERR_SEQ_DELETED, 43);
    assert_seq(msg, A, 50, ERR_SEQ_NOT_FOUND, 0); /* no delete names it */
    assert_seq(msg, A, 61, ERR_SEQ_NOT_FOUND, 0);
    msg_free(msg);
    store_close(store);
    case_done(&c);
}
END_TEST

/* The entry in the log of the source has the same index as a delete of the journal. It was never committed. */
START_TEST(delete_of_another_leader_is_not_lost)
{
    struct case_of c;
    case_init(&c);
    for (int i = 0; i < 5; i++)
        old_append(&c.old, A, "x", true);
    old_append(&c.old, A, "never committed", false); /* index 6 */
    old_delete(&c.old, A, 5, 5, false);              /* index 7: the same delete as in the journal */
    uint64_t time_ms = c.old.time_ms;
    old_close(&c.old);
    line_delete(&c.lines, A, 6, 0, 2, 3, 5000);
    line_delete(&c.lines, A, 7, 6, 5, 5, time_ms);
    line_mark(&c.lines, old_slot(A), 7, 30);
    line_mark(&c.lines, 1 - old_slot(A), 0, 30);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "1,4,6/1006");
    ck_assert_uint_eq(c.report.deletes, 1);
    ck_assert_uint_eq(c.report.entries, 2);
    case_done(&c);
}
END_TEST

static void fill_for_gaps(struct case_of *c)
{
    case_init(c);
    for (int i = 0; i < 5; i++)
        old_append(&c->old, A, "x", true);
    old_append(&c->old, name_b(), "y", true);
    old_close(&c->old);
}

static void assert_refused(struct case_of *c, const char *word)
{
    ck_assert_int_eq(build(c), ERR_CONFLICT);
    ck_assert_msg(strstr(c->why.text, word) != NULL, "'%s' is not in: %s", word, c->why.text);
    ck_assert(!file_is_there(c->into));
}

START_TEST(gaps_are_refused)
{
    struct case_of c;
    fill_for_gaps(&c);
    c.has_journal = false;
    assert_refused(&c, "no journal");
    c.has_journal = true;
    line_delete(&c.lines, A, 20, 12, 2, 3, 5000); /* a delete at index 12 is missing */
    mark_all(&c, 30);
    c.lines.len = 0;
    line_delete(&c.lines, A, 20, 12, 2, 3, 5000);
    line_mark(&c.lines, old_slot(A), 20, 30);
    line_mark(&c.lines, 1 - old_slot(A), 0, 30);
    assert_refused(&c, "1 to 7 deletes are missing");
    ck_assert_uint_eq(c.report.slots_with_gaps, 1);
    ck_assert_uint_eq(c.report.unknown_min, 1);
    ck_assert_uint_eq(c.report.unknown_max, 7); /* the source ends at index 5 */
    /* The journal ends before the backup. */
    mark_all(&c, 1);
    assert_refused(&c, "ends before the backup");
    c.accept = true;
    mark_all(&c, 1);
    assert_built(&c);
    ck_assert_uint_eq(c.report.unknown_max, UINT64_MAX);
    ck_assert_str_eq(seqs_in(c.into, A), "1,2,3,4,5/1005");
    case_done(&c);
}
END_TEST

/* The file was cut at the end of a line. Another journal does not help: it may be older. */
START_TEST(cut_journals_are_refused)
{
    struct case_of c;
    char text[64];
    fill_for_gaps(&c);
    snprintf(text, sizeof(text), "the end of slots %u is missing (1 of 2)", old_slot(A));
    line_mark(&c.lines, 1 - old_slot(A), 0, 30);
    assert_refused(&c, text); /* without any line of the slot */
    ck_assert_uint_eq(c.report.unknown_max, UINT64_MAX);
    line_mark(&c.lines, 1 - old_slot(A), 0, 30);
    line_delete(&c.lines, A, 9, 0, 2, 3, 5000);
    assert_refused(&c, text); /* with a delete, but without its mark */
    snprintf(c.older, sizeof(c.older), "%s/older", c.base);
    mark_all(&c, 8);
    write_file(c.older, &c.lines);
    line_mark(&c.lines, 1 - old_slot(A), 0, 30);
    assert_refused(&c, text);
    c.accept = true;
    line_mark(&c.lines, 1 - old_slot(A), 0, 30);
    line_delete(&c.lines, A, 9, 0, 2, 3, 5000);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "1,4,5/1005");
    ck_assert_uint_eq(c.report.slots[old_slot(A)].unknown_max, UINT64_MAX);
    ck_assert_uint_eq(c.report.slots[1 - old_slot(A)].unknown_max, 0);
    case_done(&c);
}
END_TEST

/* ---- refusals ------------------------------------------------------------------------------------------- */

START_TEST(wrong_words_change_nothing)
{
    struct case_of c;
    fill_for_gaps(&c);
    mark_all(&c, 30);
    char file[700];
    snprintf(file, sizeof(file), "%s/something", c.into);
    ck_assert_ok(file_make_dirs(c.into, 0700, why));
    assert_built(&c); /* an empty directory is allowed */
    ck_assert_int_eq(build(&c), ERR_BAD_PARAMETER);
    ck_assert_ptr_nonnull(strstr(c.why.text, "not empty"));
    ck_assert_str_eq(seqs_in(c.into, A), "1,2,3,4,5/1005");
    case_done(&c);
}
END_TEST

START_TEST(foreign_files_are_not_removed)
{
    struct case_of c;
    fill_for_gaps(&c);
    mark_all(&c, 30);
    char part[700], file[800];
    snprintf(part, sizeof(part), "%s/" STORE_UNFINISHED, c.into);
    snprintf(file, sizeof(file), "%s/photos", part);
    ck_assert_ok(file_make_dirs(part, 0700, why));
    ck_assert_ok(file_write_atomic(file, bytes_of_string("x"), 0600, why));
    ck_assert_int_eq(build(&c), ERR_BAD_PARAMETER);
    ck_assert_msg(strstr(c.why.text, "is not empty, it contains 'unfinished'") != NULL, "%s", c.why.text);
    ck_assert(file_is_there(file));
    case_done(&c);
}
END_TEST

/* The root of a volume has lost+found, and can be neither renamed nor removed. */
START_TEST(a_volume_is_filled_in_place)
{
    struct case_of c;
    fill_for_gaps(&c);
    char found[700];
    struct stat before, after;
    snprintf(found, sizeof(found), "%s/lost+found", c.into);
    ck_assert_ok(file_make_dirs(found, 0700, why));
    ck_assert_int_eq(stat(c.into, &before), 0);
    c.has_journal = false;
    ck_assert_int_eq(build(&c), ERR_CONFLICT);
    c.accept = true;
    assert_built(&c);
    ck_assert_int_eq(stat(c.into, &after), 0);
    ck_assert_uint_eq(after.st_ino, before.st_ino);
    ck_assert(file_is_there(found));
    ck_assert_str_eq(seqs_in(c.into, A), "1,2,3,4,5/1005");
    case_done(&c);
}
END_TEST

/* Otherwise a node would found an empty cluster there. */
START_TEST(an_interrupted_restore_cannot_be_opened)
{
    char *dir = unit_temp_dir(), part[700];
    snprintf(part, sizeof(part), "%s/" STORE_UNFINISHED, dir);
    ck_assert_ok(file_make_dirs(part, 0700, why));
    struct store_options options;
    struct store *store = NULL;
    struct why why = {0};
    store_options_init(&options);
    options.dir = dir;
    options.create = true;
    options.cluster_id = "old";
    options.node_id = 7;
    options.slot_count = OLD_SLOTS;
    ck_assert_int_eq(store_open(&options, &store, &why), ERR_BAD_CONFIG);
    ck_assert_ptr_nonnull(strstr(why.text, "has not ended"));
    free(dir);
}
END_TEST

START_TEST(directories_may_be_named_in_any_way)
{
    static const char *const ends[] = {"/", "//", "/.", "/../link"};
    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        struct case_of c;
        fill_for_gaps(&c);
        mark_all(&c, 30);
        char link[700];
        snprintf(link, sizeof(link), "%s/link", c.base);
        ck_assert_int_eq(symlink(c.into, link), 0);
        if (i > 0) /* the first one does not exist yet */
            ck_assert_ok(file_make_dirs(c.into, 0700, why));
        strcat(c.into, ends[i]);
        assert_built(&c);
        ck_assert_str_eq(seqs_in(c.into, A), "1,2,3,4,5/1005");
        case_done(&c);
    }
}
END_TEST

START_TEST(damaged_journal_changes_nothing)
{
    struct case_of c;
    fill_for_gaps(&c);
    mark_all(&c, 30);
    buf_append_string(&c.lines, "{\"slot\":0}\n");
    ck_assert_int_eq(build(&c), ERR_CORRUPT);
    ck_assert_ptr_nonnull(strstr(c.why.text, "line 3"));
    ck_assert(!file_is_there(c.into));
    case_done(&c);
}
END_TEST

START_TEST(half_a_slot_is_no_source)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    struct store_batch *batch = store_batch_new(c.old.store);
    store_put_slot_value(batch, old_slot(A), STORE_SLOT_SINK, bytes_of_string("in progress"));
    ck_assert_ok(store_write(c.old.store, batch, true, why));
    store_batch_free(batch);
    old_close(&c.old);
    mark_all(&c, 30);
    ck_assert_int_eq(build(&c), ERR_UNREADY);
    ck_assert_ptr_nonnull(strstr(c.why.text, "no source has all data"));
    /* Another source has a complete copy. */
    old_open(&c.old, c.base, 2);
    old_append(&c.old, A, "x", true);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    c.sources = 2;
    mark_all(&c, 30);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "1,2/1002");
    ck_assert_int_eq(c.report.slots[old_slot(A)].source, 1);
    case_done(&c);
}
END_TEST

START_TEST(a_slot_that_moved_away_comes_from_another_node)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_append(&c.old, name_b(), "y", true);
    old_move_away(&c.old, old_slot(A));
    old_close(&c.old);
    mark_all(&c, 30);
    ck_assert_int_eq(build(&c), ERR_UNREADY);
    ck_assert_msg(strstr(c.why.text, "(1 of 2)") != NULL, "%s", c.why.text);
    old_open(&c.old, c.base, 2);
    old_append(&c.old, A, "x", true);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    c.sources = 2;
    mark_all(&c, 30);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "1,2/1002");
    ck_assert_str_eq(seqs_in(c.into, name_b()), "1/1001");
    case_done(&c);
}
END_TEST

START_TEST(slots_without_a_source_are_refused)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    c.old.is_unused = true;
    old_close(&c.old);
    mark_all(&c, 30);
    char text[64];
    snprintf(text, sizeof(text), "no source has all data of slots %u (1 of 2)", 1 - old_slot(A));
    ck_assert_int_eq(build(&c), ERR_UNREADY);
    ck_assert_msg(strstr(c.why.text, text) != NULL, "%s", c.why.text);
    c.accept_missing_slots = true;
    line_mark(&c.lines, old_slot(A), 0, 30);
    line_mark(&c.lines, 1 - old_slot(A), 20, 30); /* older deletes of the missing slot are unknown */
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "1/1001");
    case_done(&c);
}
END_TEST

/* Both clusters may come from one backup. Their log indexes mean different deletes all the same. */
START_TEST(a_journal_of_another_cluster_is_refused)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    mark_all(&c, 30);
    buf_append_string(&c.lines, "{\"cluster\":\"fedcba9876543210\",\"slot\":0,\"after_index\":0,"
                                "\"through_index\":30}\n");
    ck_assert_int_eq(build(&c), ERR_BAD_PARAMETER);
    ck_assert_msg(strstr(c.why.text, "the journal is of the cluster fedcba9876543210") != NULL, "%s", c.why.text);
    case_done(&c);
}
END_TEST

START_TEST(an_empty_directory_hides_no_other_cluster)
{
    struct case_of c;
    case_init(&c);
    old_close(&c.old);
    ck_assert_ok(file_remove_tree(c.dirs[0], why));
    for (uint8_t i = 0; i < 3; i++) {
        old_open_of(&c.old, c.base, i + 1, i);
        c.old.is_unused = i == 0;
        old_close(&c.old);
    }
    buf_append_string(&c.lines, "{\"cluster\":\"fedcba9876543210\",\"slot\":0,\"after_index\":0,"
                                "\"through_index\":30}\n");
    mark_all(&c, 30);
    c.sources = 2;
    ck_assert_int_eq(build(&c), ERR_BAD_PARAMETER);
    ck_assert_ptr_nonnull(strstr(c.why.text, "the journal is of the cluster"));
    const char *dirs[] = {c.dirs[0], c.dirs[1], c.dirs[2]};
    struct rescue_source *sources = NULL;
    ck_assert_int_eq(rescue_open(dirs, 3, &sources, &c.why), ERR_BAD_PARAMETER);
    ck_assert_ptr_nonnull(strstr(c.why.text, "two clusters"));
    case_done(&c);
}
END_TEST

START_TEST(table_names_the_new_node_alone)
{
    struct case_of c;
    case_init(&c);
    old_table(&c.old);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    mark_all(&c, 30);
    ck_assert_int_eq(build(&c), ERR_BAD_PARAMETER);
    ck_assert_ptr_nonnull(strstr(c.why.text, "--address"));
    c.address = "new:7";
    assert_built(&c);
    struct store_options options;
    struct store *store = NULL;
    struct store_value value;
    struct bytes bytes;
    struct members table = {0};
    store_options_init(&options);
    options.dir = c.into;
    options.read_only = true;
    ck_assert_ok(store_open(&options, &store, why));
    store_value_init(&value);
    ck_assert_ok(store_get_slot_value(store, NULL, 0, STORE_SLOT_MEMBERS, &value, &bytes));
    ck_assert_ok(members_decode(bytes_of(bytes.data + 8, bytes.len - 8), &table, why));
    ck_assert_uint_eq(table.rows_count, 1);
    ck_assert_uint_eq(table.rows[0].id, 7);
    ck_assert_uint_eq(table.rows[0].incarnation, 555);
    ck_assert_str_eq(table.rows[0].address, "new:7");
    ck_assert_uint_eq(table.places_count, OLD_SLOTS);
    for (uint32_t i = 0; i < OLD_SLOTS; i++) {
        ck_assert_uint_eq(table.places[i].count, 1);
        ck_assert_uint_eq(table.places[i].ids[0], 7);
    }
    ck_assert_int_eq(store_get_slot_value(store, NULL, 0, STORE_SLOT_KNOWN_MEMBERS, &value, &bytes), ERR_NOT_FOUND);
    members_done(&table);
    store_value_done(&value);
    store_close(store);
    (void)seqs_in(c.into, A); /* and the digest matches */
    case_done(&c);
}
END_TEST

/* Else a first start with a wrong clock could delete by age what was restored. */
START_TEST(the_last_time_is_kept)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    struct store_batch *batch = store_batch_new(c.old.store);
    store_put_slot_value(batch, 0, STORE_SLOT_TIME, bytes_of("\1\2\3\4\5\6\7\10\2\2\3\4\5\6\7\10", 17));
    ck_assert_ok(store_write(c.old.store, batch, true, why));
    store_batch_free(batch);
    old_close(&c.old);
    mark_all(&c, 30);
    assert_built(&c);
    struct store_options options;
    struct store *store = NULL;
    struct store_value value;
    struct bytes bytes;
    store_options_init(&options);
    options.dir = c.into;
    options.read_only = true;
    ck_assert_ok(store_open(&options, &store, why));
    store_value_init(&value);
    ck_assert_ok(store_get_slot_value(store, NULL, 0, STORE_SLOT_TIME, &value, &bytes));
    ck_assert(bytes_is_equal(bytes, bytes_of("\1\2\3\4\5\6\7\10\2\2\3\4\5\6\7\10", 17)));
    store_value_done(&value);
    store_close(store);
    case_done(&c);
}
END_TEST

/* The same from a backup and from a data directory. */
START_TEST(backup_is_a_source)
{
    struct case_of c;
    char dir[700];
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_append(&c.old, name_b(), "y", true);
    ck_assert_ok(msg_apply_flush(c.old.msg, why));
    struct backup_manifest manifest;
    snprintf(dir, sizeof(dir), "%s/backups", c.base);
    ck_assert_ok(backup_make(c.old.store, dir, "one", 500, &manifest, why));
    backup_manifest_done(&manifest);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    snprintf(c.dirs[0], sizeof(c.dirs[0]), "%s/backups/one", c.base);
    mark_all(&c, 30);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "1/1001");
    case_done(&c);
}
END_TEST

static void line_job(struct case_of *c, const char *state, uint64_t ended_ms, const char *selection)
{
    buf_printf(&c->lines,
               "{\"job_id\":\"job\",\"slot\":%u,\"log_index\":5,\"state\":\"%s\",\"block\":true,\"erase\":true,"
               "\"selection\":%s,\"operator\":\"\",\"reason\":\"\",\"request_id\":\"\",\"began_at\":1,"
               "\"ended_at\":%" PRIu64 ",\"deletes\":0,\"messages\":0,\"last_index\":0,"
               "\"changed_index\":%d,\"removed_rows\":\"\"}\n",
               old_slot(A), state, selection, ended_ms, ended_ms == 0 ? 5 : 8);
}

/* Builds a new directory, and returns the state of its only job, which blocks. */
static uint8_t built_job_state(struct case_of *c)
{
    const char *into = c->into;
    struct rescue_source *result = NULL;
    struct msg_user_deletions jobs;
    struct arena arena;
    arena_init(&arena);
    assert_built(c);
    ck_assert_ok(rescue_open(&into, 1, &result, why));
    ck_assert_ok(msg_list_user_deletions(result->msg, old_slot(A), BYTES_NONE, &arena, &jobs, why));
    ck_assert(jobs.count == 1 && jobs.items[0].blocks);
    uint8_t state = jobs.items[0].state;
    arena_done(&arena);
    rescue_close(result, 1);
    ck_assert_ok(file_remove_tree(into, why));
    return state;
}

/* Changes one bit of text in the Raft log of the first source. */
static void damage_log(struct case_of *c, const char *text)
{
    char path[900];
    struct file_names names = {0};
    struct buf data = BUF_INIT;
    snprintf(path, sizeof(path), "%s/log", c->dirs[0]);
    ck_assert_ok(file_list(path, &names, why));
    for (size_t i = 0; i < names.count; i++) {
        snprintf(path, sizeof(path), "%s/log/%s", c->dirs[0], names.items[i]);
        buf_clear(&data);
        ck_assert_ok(file_read(path, SIZE_MAX / 2, &data, why));
        uint8_t *at = data.len == 0 ? NULL : memmem(data.data, data.len, text, strlen(text));
        if (at != NULL) {
            *at ^= 1;
            write_file(path, &data);
        }
    }
    buf_done(&data);
    file_names_done(&names);
}

static void set_limit(struct old *old, uint64_t max_messages, bool is_applied)
{
    struct command command = {.kind = COMMAND_SET_RETENTION,
                              .set_retention = {.channel = channel_of(A), .max_messages = max_messages}};
    old_enter(old, old_slot(A), &command, is_applied);
}

START_TEST(an_intact_expiry_is_repeated_without_the_sends_before_it)
{
    struct case_of c;
    const struct range range = {1, 2};
    struct command planned = {.kind = COMMAND_DELETE,
                              .flags = COMMAND_PLANNED,
                              .delete_ = {.channel = channel_of(A),
                                          .ranges = &range,
                                          .ranges_count = 1,
                                          .planned_for = {.messages = 4, .max_messages = 2}}};
    case_init(&c);
    for (int i = 0; i < 3; i++)
        old_append(&c.old, A, "x", true);
    set_limit(&c.old, 2, true);
    old_append(&c.old, A, "LOST", false);
    old_enter(&c.old, old_slot(A), &planned, false);
    old_close(&c.old);
    damage_log(&c, "LOST");
    mark_all(&c, 20);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "3/1003");
    case_done(&c);
}
END_TEST

/* The recovery drops the send. An early one was seen by the plan, and a late one has cancelled it. */
START_TEST(what_a_send_has_cancelled_is_not_repeated)
{
    enum { IDLE_MS = 5000, EARLY = 0, LATE, LATE_AND_LOST, VARIANTS };
    for (int variant = 0; variant < VARIANTS; variant++) {
        struct case_of c;
        const struct range range = {1, variant == EARLY ? 3 : 2};
        const struct retention_rule rule = {.name = bytes_of_string("idle"), .limits.max_idle_ms = IDLE_MS};
        struct command limit = {.kind = COMMAND_RULES,
                                .rules = {.rules = {.revision = 1, .items = &rule, .count = 1}, .is_copy = true}};
        struct command idle = {.kind = COMMAND_DELETE,
                               .flags = COMMAND_PLANNED,
                               .delete_ = {.channel = channel_of(A),
                                           .ranges = &range,
                                           .ranges_count = 1,
                                           .planned_for = {.max_idle_ms = IDLE_MS, .last_seq = range.end}}};
        case_init(&c);
        old_append(&c.old, A, "x", true);
        old_append(&c.old, A, "x", true);
        old_enter(&c.old, old_slot(A), &limit, true);
        c.old.time_ms += IDLE_MS;
        old_append(&c.old, variant == LATE_AND_LOST ? A : name_c(), "LOST", false);
        if (variant != LATE_AND_LOST)
            old_append(&c.old, A, "x", false);
        c.old.time_ms += variant == EARLY ? IDLE_MS : 0;
        old_enter(&c.old, old_slot(A), &idle, false);
        old_close(&c.old);
        damage_log(&c, "LOST");
        c.is_recovery = c.accept = true;
        c.has_journal = variant == LATE_AND_LOST;
        mark_all(&c, 20);
        assert_built(&c);
        ck_assert_str_eq(seqs_in(c.into, A), variant == EARLY ? "/1003" : "1,2/1002");
        case_done(&c);
    }
}
END_TEST

START_TEST(intact_entries_after_a_lost_one_are_repeated_or_counted)
{
    struct case_of c;
    const struct range range = {1, 2};
    struct command planned = {.kind = COMMAND_DELETE,
                              .flags = COMMAND_PLANNED,
                              .delete_ = {.channel = channel_of(A),
                                          .ranges = &range,
                                          .ranges_count = 1,
                                          .planned_for = {.messages = 3, .max_messages = 1}}};
    struct command block = {.kind = COMMAND_USER_DELETION,
                            .user_deletion = {.step = USER_DELETION_BEGIN,
                                              .job = bytes_of_string("job"),
                                              .selection.from_uid = bytes_of_string("ann"),
                                              .blocks = true}};
    case_init(&c);
    for (int i = 0; i < 3; i++)
        old_append(&c.old, A, "x", true);
    set_limit(&c.old, 1, true);
    old_append(&c.old, A, "LOST", false);
    set_limit(&c.old, 0, false);
    old_enter(&c.old, old_slot(A), &planned, false);
    old_enter(&c.old, old_slot(A), &block, false);
    old_append(&c.old, A, "x", false);
    old_close(&c.old);
    damage_log(&c, "LOST");
    c.has_journal = false;
    c.accept = true;
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "1,2,3/1003");
    ck_assert_uint_eq(c.report.slots[old_slot(A)].dropped, 1);
    ck_assert_ok(file_remove_tree(c.into, why));
    ck_assert_uint_eq(built_job_state(&c), USER_DELETION_RUNNING);
    case_done(&c);
}
END_TEST

/* Node 1 is behind. Node 2 is quarantined. Its log begins before the state of node 1, at it, or after it. */
START_TEST(the_log_of_an_incomplete_replica_is_not_ignored)
{
    for (uint64_t base = 1; base <= 3; base++) {
        struct case_of c;
        case_init(&c);
        for (node_id id = 1; id <= 2; id++) {
            old_append(&c.old, A, "x", true);
            old_append(&c.old, A, "x", true);
            if (id == 1) {
                old_close(&c.old);
                old_open(&c.old, c.base, 2);
            }
        }
        old_append(&c.old, A, "x", true);
        old_delete(&c.old, A, 1, 1, true);
        old_append(&c.old, A, "x", false);
        struct store_batch *batch = store_batch_new(c.old.store);
        store_put_slot_value(batch, old_slot(A), STORE_SLOT_QUARANTINE, bytes_of_string("1"));
        store_compact_prefix(batch, old_slot(A), base, c.old.term);
        ck_assert_ok(store_write(c.old.store, batch, true, why));
        store_batch_free(batch);
        old_close(&c.old);
        c.sources = 2;
        c.is_recovery = true;
        c.has_journal = false;
        if (base == 3) {
            ck_assert_int_eq(build(&c), ERR_CONFLICT);
            c.accept = true;
        }
        assert_built(&c);
        ck_assert_uint_eq(c.report.slots_with_loss, base == 3);
        ck_assert_str_eq(seqs_in(c.into, A), base == 3 ? "2/1002" : "2,3,4/1004");
        ck_assert_uint_eq(c.report.dropped, base == 3);
        case_done(&c);
    }
}
END_TEST

START_TEST(an_old_copy_is_the_last_resort)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", true);
    struct store_batch *batch = store_batch_new(c.old.store);
    store_put_slot_value(batch, 0, STORE_SLOT_TOMBSTONE, bytes_of_string("outdated"));
    ck_assert_ok(store_write(c.old.store, batch, true, why));
    store_batch_free(batch);
    old_close(&c.old);
    old_open(&c.old, c.base, 2);
    old_close(&c.old);
    mark_all(&c, 30);
    ck_assert_int_eq(build(&c), ERR_CONFLICT);
    ck_assert_ptr_nonnull(strstr(c.why.text, "old copy"));
    c.is_recovery = true;
    c.has_journal = false;
    ck_assert_int_eq(build(&c), ERR_CONFLICT);
    c.accept = true;
    c.sources = 2;
    ck_assert_int_eq(build(&c), ERR_BAD_PARAMETER);
    ck_assert_ptr_nonnull(strstr(c.why.text, "old copy"));
    c.sources = 1;
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "1/1001");
    case_done(&c);
}
END_TEST

/* Node 2 has met a start of node 1. */
START_TEST(another_node_shows_that_a_copy_is_old)
{
    enum { SAME, LATER_START, OTHER_START, ALONE, CASES };
    for (int which = SAME; which < CASES; which++) {
        struct case_of c;
        case_init(&c);
        const struct store_identity *one = store_identity(c.old.store);
        struct row_peer met = {.incarnation = one->incarnation, .boot = one->boot + (which == LATER_START)};
        memcpy(met.nonce, one->starts[0], sizeof(met.nonce));
        met.nonce[0] ^= which == OTHER_START;
        for (uint32_t i = 0; which == ALONE && i < OLD_SLOTS; i++)
            old_config(&c.old, i, &(struct raft_config){.voters_count = 1, .voters = {1}});
        old_close(&c.old);
        old_open(&c.old, c.base, 2);
        struct store_batch *batch = store_batch_new(c.old.store);
        store_put_peer(batch, 1, &met);
        ck_assert_ok(store_write(c.old.store, batch, true, why));
        store_batch_free(batch);
        old_close(&c.old);
        c.sources = 2;
        c.is_recovery = true;
        c.has_journal = false;
        ck_assert_int_eq(build(&c), which == SAME ? OK : ERR_BAD_PARAMETER);
        ck_assert(which == SAME || strstr(c.why.text, "old copy") != NULL);
        case_done(&c);
    }
}
END_TEST

/* The database of node 1 has lost a delete that its log no longer has. Node 2 lacks it too, or has it. */
START_TEST(rows_that_end_before_the_log_are_incomplete)
{
    for (int has_delete = 0; has_delete <= 1; has_delete++) {
        struct case_of c;
        case_init(&c);
        old_append(&c.old, A, "x", true);
        uint64_t index = old_delete(&c.old, A, 1, 1, false);
        struct store_batch *batch = store_batch_new(c.old.store);
        store_compact_prefix(batch, old_slot(A), index, c.old.term);
        ck_assert_ok(store_write(c.old.store, batch, true, why));
        store_batch_free(batch);
        old_close(&c.old);
        old_open(&c.old, c.base, 2);
        old_append(&c.old, A, "x", true);
        if (has_delete)
            old_delete(&c.old, A, 1, 1, true);
        old_close(&c.old);
        c.is_recovery = true;
        c.has_journal = false;
        ck_assert_int_eq(build(&c), ERR_UNREADY);
        c.sources = 2;
        ck_assert_int_eq(build(&c), has_delete ? OK : ERR_CONFLICT);
        if (has_delete)
            ck_assert_str_eq(seqs_in(c.into, A), "/1001");
        if (!has_delete) { /* a journal has the delete, but could not have a message */
            line_delete(&c.lines, A, index, 0, 1, 1, 5000);
            for (uint32_t i = 0; i < OLD_SLOTS; i++)
                line_mark(&c.lines, i, i == old_slot(A) ? index : 0, index);
            c.has_journal = true;
            assert_built(&c);
        }
        ck_assert_uint_eq(c.report.slots_with_loss, !has_delete);
        case_done(&c);
    }
}
END_TEST

/* The log of node 1 is intact, and no other one is newer. Its joint configuration may never have been committed. */
START_TEST(a_suspect_majority_may_have_had_deletes)
{
    const struct raft_config joint = {
        .voters_count = 3, .voters = {1, 2, 4}, .voters_old_count = 3, .voters_old = {1, 2, 3}};
    for (unsigned i = 0; i < 4; i++) {
        node_id last = 2 + i % 2;
        struct case_of c;
        case_init(&c);
        if (i >= 2)
            old_config(&c.old, 0, &joint);
        old_close(&c.old);
        for (node_id id = 2; id <= last; id++) {
            old_open(&c.old, c.base, id);
            struct store_batch *batch = store_batch_new(c.old.store);
            store_put_slot_value(batch, 0, STORE_SLOT_SUSPECT, bytes_of_string("1"));
            ck_assert_ok(store_write(c.old.store, batch, true, why));
            store_batch_free(batch);
            old_close(&c.old);
        }
        c.sources = (uint32_t)last;
        c.is_recovery = true;
        c.has_journal = false;
        ck_assert_int_eq(build(&c), last == 2 ? OK : ERR_CONFLICT);
        case_done(&c);
    }
}
END_TEST

START_TEST(a_job_is_done_only_with_all_its_deletes)
{
    struct case_of c;
    const char *ann = "{\"from_uid\":\"ann\"}";
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    line_mark(&c.lines, 1 - old_slot(A), 0, 30);
    line_job(&c, "running", 0, ann);
    line_mark(&c.lines, old_slot(A), 0, 10);
    ck_assert_uint_eq(built_job_state(&c), USER_DELETION_RUNNING);

    for (uint64_t missing = 0; missing <= 6; missing += 6) { /* the index of a delete that the journal lacks */
        c.accept = missing > 0;
        line_job(&c, "done", 2, ann);
        line_mark(&c.lines, old_slot(A), missing, 20);
        line_job(&c, "running", 0, ann); /* of an earlier export */
        line_mark(&c.lines, old_slot(A), 0, 5);
        line_mark(&c.lines, 1 - old_slot(A), 0, 30);
        ck_assert_uint_eq(built_job_state(&c), missing == 0 ? USER_DELETION_DONE : USER_DELETION_CANCELLED);
    }

    const char *invalid[] = {"{\"from_uid\":\"ann\",\"unknown\":1}", "{\"from_uid\":7}", "{}", "null"};
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        line_job(&c, "running", 0, invalid[i]);
        mark_all(&c, 20);
        ck_assert_int_eq(build(&c), ERR_CORRUPT);
    }
    case_done(&c);
}
END_TEST

/* The old cluster has given a retry of the send another seq, or a job has found no such message. */
START_TEST(an_uncommitted_send_escapes_no_delete)
{
    enum { NOTHING, DELETE, JOB, KINDS };
    for (int variant = 0; variant < 2 * KINDS; variant++) {
        int later = variant % KINDS;
        struct case_of c;
        case_init(&c);
        c.is_recovery = variant >= KINDS;
        old_append(&c.old, A, "x", false);
        old_append(&c.old, A, "never committed", false);
        struct store_batch *batch = store_batch_new(c.old.store);
        store_put_hard_state(batch, old_slot(A), &(struct raftlog_state){.term = c.old.term, .commit = 1});
        ck_assert_ok(store_write(c.old.store, batch, true, why));
        store_batch_free(batch);
        old_close(&c.old);
        if (later == DELETE)
            line_delete(&c.lines, A, 9, 0, 3, 3, 5000);
        if (later == JOB)
            line_job(&c, "done", 2, "{\"from_uid\":\"ann\"}");
        line_mark(&c.lines, old_slot(A), later == DELETE ? 9 : 0, 30);
        line_mark(&c.lines, 1 - old_slot(A), 0, 30);
        assert_built(&c);
        ck_assert_str_eq(seqs_in(c.into, A), later == NOTHING ? "1,2/1002" : later == DELETE ? "1/1003" : "1/1001");
        ck_assert_uint_eq(c.report.dropped, later != NOTHING);
        case_done(&c);
    }
}
END_TEST

START_TEST(an_intact_forget_is_repeated)
{
    struct case_of c;
    struct command forget = {.kind = COMMAND_FORGET, .forget = {.channel = channel_of(A), .planned_at = 3}};
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_append(&c.old, A, "LOST", false);
    old_delete(&c.old, A, 1, 2, false);
    old_enter(&c.old, old_slot(A), &forget, false);
    old_close(&c.old);
    damage_log(&c, "LOST");
    c.has_journal = false;
    c.accept = true;
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "/0");
    case_done(&c);
}
END_TEST

/* The old cluster has created the channel with a later entry than the log of the source. */
START_TEST(a_channel_of_an_uncommitted_entry_is_forgotten)
{
    struct case_of c;
    case_init(&c);
    old_append(&c.old, A, "x", false);
    old_close(&c.old);
    buf_printf(&c.lines,
               "{\"channel_type\":2,\"channel_id\":\"\",\"ranges\":[[1,1]],\"deleted_at\":5000,\"slot\":%u,"
               "\"log_index\":9,\"after_index\":0,\"operator\":\"\",\"reason\":\"\",\"request_id\":\"\","
               "\"channel_number\":%" PRIu64 ",\"channel_hash\":%u,\"forgets\":true}\n",
               old_slot(A), message_id_of(0, 5, 0), channel_short_hash(channel_of(A)));
    line_mark(&c.lines, old_slot(A), 9, 30);
    line_mark(&c.lines, 1 - old_slot(A), 0, 30);
    assert_built(&c);
    ck_assert_str_eq(seqs_in(c.into, A), "/0");
    case_done(&c);
}
END_TEST

/* The old cluster has forgotten the channel. The log of the source names it again, in entries of a deposed leader. */
START_TEST(an_uncommitted_entry_revives_no_name)
{
    enum { LIMIT, DELETE_AFTER_SEND, REPLACED_DELETE, KINDS };
    for (int kind = 0; kind < KINDS; kind++) {
        struct case_of c;
        case_init(&c);
        old_append(&c.old, A, "x", true);
        if (kind == DELETE_AFTER_SEND) {
            old_append(&c.old, A, "never committed", false);
            old_delete(&c.old, A, 1, 1, false);
        } else {
            struct command limit = {.kind = COMMAND_SET_RETENTION,
                                    .set_retention = {.channel = channel_of(name_c()), .max_messages = 5}};
            old_enter(&c.old, old_slot(A), &limit, false);
        }
        struct store_batch *batch = store_batch_new(c.old.store);
        store_put_hard_state(batch, old_slot(A), &(struct raftlog_state){.term = c.old.term, .commit = 1});
        ck_assert_ok(store_write(c.old.store, batch, true, why));
        store_batch_free(batch);
        old_close(&c.old);
        if (kind == REPLACED_DELETE)
            line_delete(&c.lines, A, 2, 0, 1, 1, 4000);
        buf_printf(&c.lines,
                   "{\"channel_type\":2,\"channel_id\":\"\",\"ranges\":[[1,1]],\"deleted_at\":5000,\"slot\":%u,"
                   "\"log_index\":9,\"after_index\":%d,\"operator\":\"\",\"reason\":\"\",\"request_id\":\"\","
                   "\"channel_number\":%" PRIu64 ",\"channel_hash\":%u,\"forgets\":true}\n",
                   old_slot(A), kind == REPLACED_DELETE ? 2 : 0, message_id_of(0, 1, 0),
                   channel_short_hash(channel_of(A)));
        line_mark(&c.lines, old_slot(A), 9, 30);
        line_mark(&c.lines, 1 - old_slot(A), 0, 30);
        assert_built(&c);
        ck_assert_str_eq(seqs_in(c.into, A), "/0");
        ck_assert_uint_eq(c.report.channels, 0);
        case_done(&c);
    }
}
END_TEST

static void line_forget(struct case_of *c, const char *channel, uint64_t index, uint64_t after, uint64_t created)
{
    buf_printf(&c->lines,
               "{\"channel_type\":2,\"channel_id\":\"\",\"ranges\":[[1,1]],\"deleted_at\":5000,\"slot\":%u,"
               "\"log_index\":%" PRIu64 ",\"after_index\":%" PRIu64 ",\"operator\":\"\",\"reason\":\"\","
               "\"request_id\":\"\",\"channel_number\":%" PRIu64 ",\"channel_hash\":%u,\"forgets\":true}\n",
               old_slot(channel), index, after, message_id_of(0, created, 0), channel_short_hash(channel_of(channel)));
}

static void line_limit(struct case_of *c, const char *channel, uint64_t created)
{
    buf_printf(&c->lines,
               "{\"slot\":%u,\"channel_type\":2,\"channel_id\":\"%s\",\"channel_number\":%" PRIu64
               ",\"max_age_ms\":0,\"max_messages\":5,\"max_bytes\":0}\n",
               old_slot(channel), channel, message_id_of(0, created, 0));
}

/* The marks of both slots. That of A has its limits from index 5 on. */
static void end_journal(struct case_of *c, uint64_t after, uint64_t through, uint64_t term)
{
    buf_printf(&c->lines,
               "{\"slot\":%u,\"after_index\":%" PRIu64 ",\"through_index\":%" PRIu64 ",\"through_term\":%" PRIu64
               ",\"erase_index\":0,\"limits_index\":5}\n",
               old_slot(A), after, through, term);
    line_mark(&c->lines, 1 - old_slot(A), 0, 30);
}

/* The log of a deposed leader is longer than that of the cluster. A leader of the journal's term may have acknowledged. */
START_TEST(an_entry_of_an_old_term_revives_no_name)
{
    for (uint64_t later = 0; later <= 1; later++) {
        struct case_of c;
        case_init(&c);
        old_append(&c.old, A, "x", true);
        for (int i = 0; i < 8; i++)
            set_limit(&c.old, 5, false);
        uint64_t term = c.old.term;
        struct store_batch *batch = store_batch_new(c.old.store);
        store_put_hard_state(batch, old_slot(A), &(struct raftlog_state){.term = term, .commit = 1});
        ck_assert_ok(store_write(c.old.store, batch, true, why));
        store_batch_free(batch);
        old_close(&c.old);
        line_forget(&c, A, 4, 0, 1);
        end_journal(&c, 4, 5, term + later);
        assert_built(&c);
        ck_assert_uint_eq(c.report.channels, !later);
        case_done(&c);
    }
}
END_TEST

/* Two channels in the slot of A with the same short hash. */
static void find_twins(char names[2][16])
{
    static int seen[UINT16_MAX + 1];
    memset(seen, 0, sizeof(seen));
    for (int i = 1;; i++) {
        snprintf(names[0], sizeof(names[0]), "t%d", i);
        int *other = &seen[channel_short_hash(channel_of(names[0]))];
        if (old_slot(names[0]) != old_slot(A))
            continue;
        if (*other != 0) {
            snprintf(names[1], sizeof(names[1]), "t%d", *other);
            return;
        }
        *other = i;
    }
}

/* The first pages of the journal have their names. */
START_TEST(a_channel_that_is_forgotten_during_the_export_stays_so)
{
    struct case_of c;
    char twins[2][16];
    find_twins(twins);
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    line_delete(&c.lines, twins[0], 4, 0, 1, 1, 4000);
    line_delete(&c.lines, twins[1], 5, 4, 1, 1, 4000);
    line_limit(&c, A, 1);
    line_limit(&c, twins[0], 2);
    line_forget(&c, twins[0], 6, 5, 2);
    line_forget(&c, twins[1], 7, 6, 3);
    line_forget(&c, A, 8, 7, 1);
    end_journal(&c, 8, 9, 0);
    assert_built(&c);
    ck_assert_uint_eq(c.report.channels, 0);
    case_done(&c);
}
END_TEST

/* Plans for a job that began at index 4. Returns "channels to forget/channels in doubt". */
static const char *plan_in(const char *dir, const char *job, const char *from_uid)
{
    static char text[32];
    const struct msg_forgets_query query = {.slot = old_slot(A),
                                            .selection.from_uid = bytes_of_string(from_uid),
                                            .below_index = 4,
                                            .job = bytes_of_string(job)};
    struct rescue_source *result = NULL;
    struct msg_forgets plan;
    struct arena arena;
    arena_init(&arena);
    ck_assert_ok(rescue_open(&dir, 1, &result, why));
    ck_assert_ok(msg_plan_forgets(result->msg, &query, &arena, &plan, why));
    snprintf(text, sizeof(text), "%u/%" PRIu64, plan.count, plan.channels_in_doubt);
    arena_done(&arena);
    rescue_close(result, 1);
    return text;
}

/* The journal creates two channels without their users: one by a delete of the job, and one by a limit. */
START_TEST(a_job_accounts_for_restored_channels)
{
    struct case_of c;
    char twins[2][16];
    find_twins(twins);
    case_init(&c);
    old_append(&c.old, A, "x", true);
    old_close(&c.old);
    buf_printf(&c.lines,
               "{\"channel_type\":2,\"channel_id\":\"%s\",\"ranges\":[[1,1]],\"deleted_at\":5000,\"slot\":%u,"
               "\"log_index\":5,\"after_index\":0,\"operator\":\"\",\"reason\":\"\",\"request_id\":\"job\"}\n",
               twins[0], old_slot(A));
    line_limit(&c, twins[1], 3);
    end_journal(&c, 5, 9, 0);
    assert_built(&c);
    ck_assert_str_eq(plan_in(c.into, "job", ""), "2/0");
    ck_assert_str_eq(plan_in(c.into, "job", "ann"), "1/1");
    ck_assert_str_eq(plan_in(c.into, "other", "ann"), "0/2");
    append_in(c.into, twins[1]);
    ck_assert_str_eq(plan_in(c.into, "other", "ann"), "0/1");
    case_done(&c);
}
END_TEST

/* A backup that ends after the source can have messages of which the new cluster knows nothing. */
START_TEST(only_earlier_backups_keep_their_ends)
{
    struct case_of c;
    struct catalog_record made[3], *records;
    case_init(&c);
    uint64_t applied = old_append(&c.old, A, "x", true);
    old_close(&c.old);
    for (uint32_t i = 0; i < ARRAY_LEN(made); i++) {
        catalog_record_init(&made[i], "", OLD_SLOTS);
        strcpy(made[i].id, "backup");
        made[i].created_ms = 1000 + i;
        made[i].lacks_from[old_slot(A)] = applied + 1 + i;
    }
    /* The catalog of 2000 replaces that of 1500. One with a time in the future replaces none. */
    static const int times[] = {1500, 100000, 2000}, counts[] = {3, 1, 2};
    for (uint32_t i = 0; i < ARRAY_LEN(times); i++) {
        struct buf encoded = BUF_INIT;
        made[0].is_downloaded = true;
        made[0].download_expire_ms = 10 + i; /* the longest counts */
        catalog_records_encode(made, (uint32_t)counts[i], OLD_SLOTS, &encoded);
        buf_printf(&c.lines, "{\"node\":2,\"listed_at\":%d,\"backups\":\"", times[i]);
        base64_append(&c.lines, buf_bytes(&encoded));
        buf_append_string(&c.lines, "\"}\n");
        buf_done(&encoded);
    }
    mark_all(&c, 30);
    assert_built(&c);
    const char *into = c.into;
    struct rescue_source *result = NULL;
    struct store_value value;
    struct bytes stored;
    uint32_t count;
    store_value_init(&value);
    ck_assert_ok(rescue_open(&into, 1, &result, why));
    ck_assert_ok(store_get_slot_value(result->store, NULL, 0, STORE_SLOT_BACKUPS, &value, &stored));
    ck_assert(catalog_records_decode(stored, OLD_SLOTS, &records, &count) && count == 2);
    ck_assert_uint_eq(records[0].lacks_from[old_slot(A)], applied + 1);
    ck_assert_uint_eq(records[1].lacks_from[old_slot(A)], 0);
    ck_assert_uint_eq(records[0].download_expire_ms, 12);
    catalog_records_free(records, count);
    for (uint32_t i = 0; i < ARRAY_LEN(made); i++)
        catalog_record_done(&made[i]);
    store_value_done(&value);
    rescue_close(result, 1);
    case_done(&c);
}
END_TEST

Suite *suite_build(void)
{
    return UNIT_SUITE("build", 60, state_comes_back_under_another_identity, seqs_that_were_given_out_do_not_return,
                      journal_is_replayed_before_the_first_read, deletes_of_messages_that_the_backup_lacks_are_kept,
                      deletes_keep_their_counts, delete_of_another_leader_is_not_lost, gaps_are_refused,
                      cut_journals_are_refused, foreign_files_are_not_removed, directories_may_be_named_in_any_way,
                      wrong_words_change_nothing, damaged_journal_changes_nothing, half_a_slot_is_no_source,
                      a_slot_that_moved_away_comes_from_another_node, slots_without_a_source_are_refused,
                      a_journal_of_another_cluster_is_refused, table_names_the_new_node_alone, the_last_time_is_kept,
                      backup_is_a_source, unknown_channels_begin_above_used_seqs, a_volume_is_filled_in_place,
                      an_interrupted_restore_cannot_be_opened, an_intact_expiry_is_repeated_without_the_sends_before_it,
                      intact_entries_after_a_lost_one_are_repeated_or_counted, a_job_is_done_only_with_all_its_deletes,
                      an_intact_forget_is_repeated, a_channel_of_an_uncommitted_entry_is_forgotten,
                      an_uncommitted_send_escapes_no_delete, an_uncommitted_entry_revives_no_name,
                      an_entry_of_an_old_term_revives_no_name, a_channel_that_is_forgotten_during_the_export_stays_so,
                      a_job_accounts_for_restored_channels, only_earlier_backups_keep_their_ends,
                      the_log_of_an_incomplete_replica_is_not_ignored, what_a_send_has_cancelled_is_not_repeated,
                      an_old_copy_is_the_last_resort, another_node_shows_that_a_copy_is_old,
                      rows_that_end_before_the_log_are_incomplete, an_empty_directory_hides_no_other_cluster,
                      a_suspect_majority_may_have_had_deletes);
}
