/* SPDX-License-Identifier: Apache-2.0 */
/* Creates a new data directory from sources, slot by slot. Within a slot, changes are applied in
 * the order of log indexes:
 *
 *   ..A      the state of the source, copied
 *   A+1..L   entries of its log, or of a newer one (choose_log), at their own indexes
 *   ..J      deletes of the journal that are still missing, at their own indexes, so their ids do not change
 *   H+2^28.. (H: highest known index) deletes of the journal whose index has another entry in the log, which was
 *            never committed; jobs and limits of the journal; entries after a lost one; retries of the journal;
 *            then an index for each channel whose last seq is raised, and one for the seq base
 *   base     the last index. The new log is empty and begins after it
 *
 * The files are built in the folder STORE_UNFINISHED of the data directory, which may be the root of a volume. No store
 * opens while that folder exists. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/arena.h"
#include "base/map.h"
#include "msg/msg.h"
#include "msg/retention.h"
#include "rescue/copy.h"
#include "rescue/forgotten.h"
#include "rescue/inherit.h"
#include "rescue/journal.h"
#include "rescue/rescue.h"
#include "rescue/rules.h"
#include "sys/file.h"
#include "wire/command.h"
#include "wire/config.h"
#include "wire/members.h"

#define INDEX_MAX ((UINT64_C(1) << 40) - 1) /* limited by the space in message ids */

struct build {
    const struct rescue_options *options;
    struct rescue_report *report;
    const struct journal *journal;
    struct store *store;          /* the new one */
    struct msg *msg;              /* owned */
    uint64_t old_seq_base;        /* new channels of the old cluster began above this seq */
    struct retention_rules rules; /* for all slots */
    /* The current slot: */
    struct forgotten *forgotten; /* owned */
    uint32_t slot;
    const struct journal_record *mark; /* the newest one of the journal; NULL: none */
    uint64_t term, index;              /* of the last applied entry; the term is higher than all known ones */
};

/* ---- entries after a lost one ---------------------------------------------------------------------- */

/* Whether the copied state has this entry, or the restore applies it from the chosen log. */
static bool is_in_chosen(const struct build *build, const struct raftlog_entry *entry)
{
    const struct rescue_slot_report *slot = &build->report->slots[build->slot];
    if (slot->source < 0)
        return false;
    const struct rescue_source *chosen = &build->options->sources[slot->log_source];
    if (entry->index <= slot->applied || entry->index > slot->log_end)
        return entry->index <= slot->applied;
    struct store_value value;
    struct raftlog_entry own;
    store_value_init(&value);
    /* apply_log reports an entry that cannot be read */
    bool ret = store_get_entry(chosen->store, build->slot, entry->index, &value, &own) == OK && own.term == entry->term;
    store_value_done(&value);
    return ret;
}

/* Terms do not decrease along a log, so such an entry was never committed. */
static bool was_replaced(const struct build *build, const struct raftlog_entry *entry)
{
    return build->mark != NULL && entry->index >= build->mark->log_index && entry->term < build->mark->state->term &&
           !MUTANT(restore_ignores_terms);
}

typedef enum err on_intact(struct build *build, uint64_t index, const struct command *command, void *arg,
                           struct why *why);

/* Whether a recovery could not use the log of this source, although it is newer than the chosen one. */
static bool is_ahead(const struct build *build, const struct rescue_source *source)
{
    int chosen = build->report->slots[build->slot].log_source;
    return !build->options->needs_journal && chosen >= 0 &&
           rescue_is_newer(&source->slots[build->slot], &build->options->sources[chosen].slots[build->slot]);
}

/* Visits the commands that the log of a source has after a lost entry or after log_end, and that are not applied from
 * the chosen log. */
static enum err visit_intact(struct build *build, const struct rescue_source *source, on_intact *visit, void *arg,
                             struct why *why)
{
    const struct rescue_slot_report *slot = &build->report->slots[build->slot];
    const struct rescue_slot *own = &source->slots[build->slot];
    bool is_chosen = source - build->options->sources == slot->log_source;
    uint64_t after = is_chosen ? slot->log_end : is_ahead(build, source) ? own->log_base : own->log_index;
    uint64_t end = store_log_end(source->store, build->slot);
    struct store_value value;
    struct arena arena;
    enum err err = OK;
    store_value_init(&value);
    arena_init(&arena);
    for (uint64_t i = after + 1; err == OK && i <= end; i++) {
        struct raftlog_entry entry;
        struct command command;
        enum err found = store_get_entry(source->store, build->slot, i, &value, &entry);
        if (found != OK && found != ERR_CORRUPT) /* find_lost counts the lost ones */
            err = why_set(why, found, "the log of slot %u in '%s' cannot be read", build->slot, source->dir);
        if (found != OK || entry.kind != RAFT_ENTRY_DATA || is_in_chosen(build, &entry) || was_replaced(build, &entry))
            continue;
        arena_clear(&arena);
        err = command_decode(entry.payload, &arena, &command, why);
        if (err == OK)
            err = visit(build, i, &command, arg, why);
    }
    arena_done(&arena);
    store_value_done(&value);
    return err;
}

static enum err count_messages(struct build *build, uint64_t index, const struct command *command, void *arg,
                               struct why *why)
{
    uint64_t *count = arg;
    (void)build;
    (void)index;
    (void)why;
    for (uint32_t i = 0; command->kind == COMMAND_APPEND && i < command->append.parts_count; i++)
        *count += command->append.parts[i].messages_count;
    return OK;
}

/* Whether the journal has a delete or a change of a job after this index. */
static bool deletes_after(const struct build *build, uint64_t index)
{
    uint32_t from = 0, to = 0;
    bool ret = false;
    journal_slot(build->journal, build->slot, &from, &to);
    for (uint32_t i = from; i < to; i++) {
        const struct journal_record *record = &build->journal->records[i];
        ret |= !record->is_mark && record->log_index > index;
        for (uint32_t k = 0; record->is_mark && k < record->state->jobs_count; k++)
            ret |= record->state->jobs[k].changed_index > index;
    }
    return ret;
}

/* The last entries in the log of a source may never have been committed. Then the deletes and jobs of the old cluster
 * would miss the messages and the names that these entries store. So the log ends before them. */
static void find_log_end(struct build *build)
{
    struct rescue_slot_report *report = &build->report->slots[build->slot];
    if (report->source < 0)
        return;
    const struct rescue_source *source = &build->options->sources[report->log_source];
    const struct rescue_slot *slot = &source->slots[build->slot];
    report->log_end = slot->log_index;
    struct raftlog_state hard = {0};
    enum err err = store_get_hard_state(source->store, build->slot, &hard);
    uint64_t committed = MAX(report->applied, MAX(slot->applied.index, err == OK ? hard.commit : 0));
    if (deletes_after(build, committed) && !MUTANT(restore_trusts_sends))
        report->log_end = MIN(committed, slot->log_index);
}

/* Several sources can have the same entries, so the one with most messages counts. */
static enum err count_dropped(struct build *build, struct why *why)
{
    struct rescue_slot_report *slot = &build->report->slots[build->slot];
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < build->options->sources_count; i++) {
        uint64_t count = 0;
        err = visit_intact(build, &build->options->sources[i], count_messages, &count, why);
        slot->dropped = MAX(slot->dropped, count);
    }
    build->report->dropped += slot->dropped;
    return err;
}

/* ---- missing deletes ------------------------------------------------------------------------------- */

static void add_unknown(struct rescue_slot_report *slot, uint64_t min, uint64_t max)
{
    slot->unknown_min += min;
    slot->unknown_max = slot->unknown_max > UINT64_MAX - max ? UINT64_MAX : slot->unknown_max + max;
}

/* A file of the journal that ends too early for this slot; NULL: none. */
static const char *cut_file(const struct build *build, uint32_t slot)
{
    const char **files = build->journal->cut_files;
    return files == NULL || MUTANT(restore_cut_journal) ? NULL : files[slot];
}

static void find_gaps(struct build *build, uint32_t number)
{
    const struct rescue_options *options = build->options;
    struct rescue_slot_report *slot = &build->report->slots[number];
    uint32_t from = 0, to = 0;
    if (slot->source < 0)
        return; /* it has no messages that a delete is missing for */
    journal_slot(build->journal, number, &from, &to);
    uint64_t source_end = options->sources[slot->source].slots[number].applied.index;
    uint64_t known = source_end;
    for (uint32_t i = from; i < to; i++) {
        const struct journal_record *record = &build->journal->records[i];
        if (record->log_index <= known)
            continue;
        if (record->after_index > known)
            add_unknown(slot, 1, record->after_index - known);
        known = record->log_index;
    }
    /* If the journal ends before the source, it does not contain later deletes. */
    uint64_t journal_end = from == to ? 0 : build->journal->records[to - 1].log_index;
    slot->is_short = build->journal->count > 0 && options->needs_journal && (from == to || journal_end < source_end);
    /* An old copy may have run alone. Then it has other entries at the indexes of the journal's deletes. */
    if (slot->is_short || cut_file(build, number) != NULL || options->sources[slot->source].is_outdated)
        add_unknown(slot, 0, UINT64_MAX);
}

/* How many entries up to (term, index) the chosen log lacks, of those after the index `after`. */
static uint64_t count_beyond(const struct build *build, uint32_t number, uint64_t after, uint64_t term, uint64_t index)
{
    const struct rescue_slot_report *slot = &build->report->slots[number];
    const struct rescue_slot *chosen = &build->options->sources[slot->log_source].slots[number];
    uint64_t known = MAX(after, term > chosen->log_term ? slot->applied : chosen->log_index);
    return term >= chosen->log_term && index > known ? index - known : 0;
}

/* The same for the entries that a backup has lost since its manifest was written. */
static uint64_t count_listed(const struct build *build, const struct rescue_source *source, uint32_t number,
                             uint64_t after)
{
    const struct backup_slot *listed = source->listed == NULL ? NULL : &source->listed[number];
    if (listed == NULL || listed->log_index <= source->slots[number].log_index || MUTANT(restore_ignores_manifest))
        return 0;
    return count_beyond(build, number, after, listed->log_term, listed->log_index);
}

/* The same for all sources. In a recovery: one has promised entries that are lost, or its log is newer than the chosen one. */
static uint64_t count_lost(const struct build *build, uint32_t number, uint64_t after)
{
    uint64_t lost = 0;
    for (uint32_t i = 0; i < build->options->sources_count; i++) {
        const struct rescue_source *source = &build->options->sources[i];
        const struct rescue_slot *own = &source->slots[number];
        struct promise_row promise = {0};
        if (build->options->needs_journal) {
            lost = MAX(lost, count_listed(build, source, number, after));
            continue;
        }
        if (own->has_lost_log && !source->is_backup && store_promise(source->store) != NULL)
            promise_get(store_promise(source->store), number, &promise);
        uint64_t promised = count_beyond(build, number, after, promise.last_term, promise.last_index);
        uint64_t logged =
            MUTANT(recover_ignores_newer_log) ? 0 : count_beyond(build, number, after, own->log_term, own->log_index);
        lost = MAX(lost, MAX(promised, logged));
    }
    return lost;
}

/* Whether the chosen log may lack entries of which no source has a trace: the rows may be stale, the log is suspect, or
 * suspect voters are a majority, which can have committed entries without it. So can the old voters if a joint configuration
 * was not committed. */
static enum err find_doubt(const struct build *build, uint32_t number, bool *ret, struct why *why)
{
    const struct rescue_options *options = build->options;
    const struct rescue_slot_report *slot = &build->report->slots[number];
    const struct raft_config *config = &options->sources[slot->log_source].slots[number].config;
    uint32_t suspects = 0, old_suspects = 0;
    *ret = slot->may_be_stale;
    for (int i = 0; i < (int)options->sources_count; i++) {
        const struct rescue_source *source = &options->sources[i];
        bool is_suspect = false;
        enum err err = store_get_suspect(source->store, number, &is_suspect);
        if (err != OK)
            return why_set(why, err, "cannot read slot %u in '%s'", number, source->dir);
        *ret |= source->is_outdated || (is_suspect && (i == slot->source || i == slot->log_source));
        suspects += is_suspect && wire_ids_have(config->voters, config->voters_count, source->identity.node_id);
        old_suspects +=
            is_suspect && wire_ids_have(config->voters_old, config->voters_old_count, source->identity.node_id);
    }
    bool is_majority = suspects > config->voters_count / 2u || old_suspects > config->voters_old_count / 2u;
    *ret |= is_majority && !MUTANT(recover_ignores_suspects);
    return OK;
}

/* Lost entries may be deletes, unless the journal reaches as far. */
static enum err find_lost(struct build *build, uint32_t number, bool *has_lost, struct why *why)
{
    struct rescue_slot_report *slot = &build->report->slots[number];
    uint32_t from = 0, to = 0;
    bool has_doubt = false;
    if (slot->source < 0)
        return OK;
    enum err err = build->options->needs_journal ? OK : find_doubt(build, number, &has_doubt, why);
    if (err != OK)
        return err;
    journal_slot(build->journal, number, &from, &to);
    uint64_t journal_end = from == to ? 0 : build->journal->records[to - 1].log_index;
    uint64_t unknown = has_doubt ? UINT64_MAX : count_lost(build, number, journal_end);
    add_unknown(slot, 0, unknown);
    *has_lost |= unknown > 0;
    build->report->slots_with_loss += has_doubt || slot->may_be_stale || count_lost(build, number, 0) > 0;
    return OK;
}

/* Appends to a list of slots, which is cut after 20. count: number of slots before this one. */
static void list_slot(struct buf *out, uint32_t count, uint32_t slot)
{
    if (count < 20)
        buf_printf(out, "%s%u", count == 0 ? "" : ", ", slot);
    else if (count == 20)
        buf_append_string(out, ", ...");
}

static enum err refuse_cut_journal(const struct build *build, struct why *why)
{
    const char *file = NULL;
    struct buf slots = BUF_INIT;
    uint32_t count = 0;
    for (uint32_t i = 0; i < build->report->slots_count; i++) {
        const char *cut = build->report->slots[i].source < 0 ? NULL : cut_file(build, i);
        file = file == NULL ? cut : file;
        if (cut != NULL && cut == file)
            list_slot(&slots, count++, i);
    }
    enum err err = OK;
    if (count > 0)
        err = why_set(why, ERR_CONFLICT,
                      "the journal '%s' is incomplete: the end of slots %s is missing (%u of %u). "
                      "Messages that were deleted would return. Name a complete journal instead, or "
                      "use --accept-resurrection",
                      file, buf_string(&slots), count, build->report->slots_count);
    buf_done(&slots);
    return err;
}

static enum err judge_gaps(struct build *build, bool has_lost, struct why *why)
{
    struct rescue_report *report = build->report;
    const struct rescue_options *options = build->options;
    uint32_t first = 0;
    for (uint32_t i = report->slots_count; i > 0; i--) {
        const struct rescue_slot_report *slot = &report->slots[i - 1];
        if (slot->unknown_max == 0)
            continue;
        first = i - 1;
        report->slots_with_gaps++;
        report->unknown_min += slot->unknown_min;
        report->unknown_max =
            report->unknown_max > UINT64_MAX - slot->unknown_max ? UINT64_MAX : report->unknown_max + slot->unknown_max;
    }
    if (!options->accept_resurrection) {
        enum err err = refuse_cut_journal(build, why);
        if (err != OK)
            return err;
    }
    if (build->journal->count == 0 && options->needs_journal) {
        report->unknown_max = UINT64_MAX;
        return options->accept_resurrection
                   ? OK
                   : why_set(why, ERR_CONFLICT,
                             "no journal of deletes is given, so messages that were deleted after "
                             "the backup would return. Name it with --journal, or use "
                             "--accept-resurrection");
    }
    if (report->slots_with_gaps == 0 || options->accept_resurrection)
        return OK;
    if (options->sources[0].is_outdated) /* it is the only source */
        return why_set(why, ERR_CONFLICT,
                       "'%s' is an old copy, and may lack deletes that a journal cannot add. Their messages would "
                       "return. Name newer data, or use --accept-resurrection",
                       options->sources[0].dir);
    if (has_lost)
        return why_set(why, ERR_CONFLICT,
                       "the Raft log has lost entries, and %u slots may lack deletes, first slot %u. Their "
                       "messages would return, and %" PRIu64 " intact messages after the lost entries would be "
                       "dropped. Name another %s journal, or use --accept-resurrection",
                       report->slots_with_gaps, first, report->dropped,
                       options->needs_journal ? "backup or a later" : "data directory or a");
    if (report->unknown_max == UINT64_MAX)
        return why_set(why, ERR_CONFLICT,
                       "the journal ends before the backup in %u slots, first in slot %u. At least "
                       "%" PRIu64 " deletes are missing, and their messages would return. Add a later "
                       "journal, or use --accept-resurrection",
                       report->slots_with_gaps, first, report->unknown_min);
    return why_set(why, ERR_CONFLICT,
                   "the journal has gaps in %u slots, first in slot %u. %" PRIu64 " to %" PRIu64
                   " deletes are missing, and their messages would return. Add the missing journal, or "
                   "use --accept-resurrection",
                   report->slots_with_gaps, first, report->unknown_min, report->unknown_max);
}

/* ---- one slot ---------------------------------------------------------------------------------------- */

static enum err apply_log(struct build *build, const struct rescue_source *source, struct why *why)
{
    struct rescue_slot_report *report = &build->report->slots[build->slot];
    uint64_t next = report->applied + 1;
    struct store_iter *iter = store_iter_entries(source->store, build->slot, next, report->log_end);
    enum err err = OK;
    while (err == OK && store_iter_next(iter) && !MUTANT(restore_no_tail)) {
        const struct raftlog_entry *row = store_iter_entry(iter);
        if (row->index != next++) {
            err = why_set(why, ERR_CORRUPT, "the log of slot %u in '%s' lacks entry %" PRIu64, build->slot, source->dir,
                          next - 1);
            break;
        }
        err = row->kind == RAFT_ENTRY_DATA
                  ? msg_apply(build->msg, build->slot, row->index, row->term, row->payload, NULL, why)
                  : msg_apply_nothing(build->msg, build->slot, row->index, row->term, why);
        build->index = row->index;
        report->entries++;
    }
    enum err done = store_iter_done(iter);
    if (err == OK && done != OK)
        err = why_set(why, done, "the log of slot %u in '%s' cannot be read", build->slot, source->dir);
    return err;
}

/* The last seq that the source knew. Later seqs may have been used as well. */
static enum err read_known_seq(const struct build *build, struct channel channel, uint64_t *ret, struct why *why)
{
    int source = build->report->slots[build->slot].source;
    *ret = 0;
    if (source < 0)
        return OK;
    struct arena arena;
    struct msg_channel found = {0};
    arena_init(&arena);
    enum err err = msg_get_channel(build->options->sources[source].msg, channel, &arena, &found, why);
    *ret = found.last_seq;
    arena_done(&arena);
    return err;
}

/* Both apply at build->index. */
static enum err apply_command(struct build *build, const struct command *command, struct why *why)
{
    struct blob *blob = command_encode(command);
    enum err err = msg_apply(build->msg, build->slot, build->index, build->term, blob_bytes(blob), NULL, why);
    blob_unref(blob);
    return err;
}

static enum err put_rules(struct build *build, const struct retention_rules *rules, struct why *why)
{
    const struct command command = {
        .kind = COMMAND_RULES, .time_ms = build->options->now_ms, .rules = {*rules, .is_copy = true}};
    if (rules->revision == 0)
        return OK;
    build->index++;
    return apply_command(build, &command, why);
}

/* The parts of a request have one certificate, unless the previous part is missing or has got another index. */
static enum err check_previous(struct build *build, struct command_delete *delete_, struct why *why)
{
    struct delete_origin *origin = &delete_->origin;
    enum err err = origin->previous_index == 0 ? OK : msg_apply_flush(build->msg, why);
    if (err != OK || origin->previous_index == 0)
        return err;
    struct store_value value;
    struct row_delete_record row;
    store_value_init(&value);
    err = store_get_delete_record(build->store, NULL, build->slot, origin->previous_index, &value, &row);
    if (err != OK || !bytes_is_equal(row.origin.request_id, origin->request_id) ||
        !channel_is_equal(row.channel, delete_->channel))
        origin->previous_index = 0;
    store_value_done(&value);
    return err == OK || err == ERR_NOT_FOUND ? OK : why_set(why, err, "cannot read a delete of slot %u", build->slot);
}

static enum err replay_delete(struct build *build, struct command command, struct msg_replayed_delete replayed,
                              struct why *why)
{
    enum err err = read_known_seq(build, command.delete_.channel, &replayed.known_seq, why);
    if (err == OK)
        err = check_previous(build, &command.delete_, why);
    return err != OK ? err
                     : msg_replay_delete(build->msg, build->slot, build->index, build->term, &command, &replayed, why);
}

/* The journal has no text, so an edit becomes a delete of its message. */
static enum err delete_in(struct build *build, struct channel channel, const struct journal_record *record,
                          struct why *why)
{
    bool erases = build->mark != NULL && record->log_index <= build->mark->state->erase_index;
    struct command command = {.kind = COMMAND_DELETE,
                              .flags = erases ? COMMAND_ERASE : 0,
                              .time_ms = record->deleted_at_ms,
                              .delete_ = {.channel = channel,
                                          .ranges = record->ranges,
                                          .ranges_count = record->ranges_count,
                                          .origin = record->origin}};
    bool is_edit = delete_is_edit(&record->origin);
    command.delete_.origin.replaced_version = 0;
    enum err err = command_check(&command, why);
    if (err != OK || MUTANT(restore_no_journal) || (is_edit && MUTANT(restore_skips_edits)))
        return err;
    struct rescue_slot_report *report = &build->report->slots[build->slot];
    report->deletes++;
    if (is_edit && report->first_edit == 0)
        report->first_edit = record->log_index;
    const struct msg_replayed_delete replayed = {
        .has_counts = !is_edit, .deleted_count = record->deleted_count, .already_deleted = record->already_deleted};
    return replay_delete(build, command, replayed, why);
}

static enum err apply_delete(struct build *build, const struct journal_record *record, struct why *why)
{
    struct channel channel = forgotten_channel_of(build->forgotten, record);
    enum err err = channel.id.len == 0 ? OK : delete_in(build, channel, record, why);
    return err == OK ? forgotten_repeat(build->forgotten, record, build->index, build->term, why) : err;
}

/* Applies deletes that the copied state lacks. */
static enum err apply_journal(struct build *build, struct why *why)
{
    uint32_t from = 0, to = 0;
    enum err err = OK;
    journal_slot(build->journal, build->slot, &from, &to);
    for (uint32_t i = from; err == OK && i < to; i++) {
        const struct journal_record *record = &build->journal->records[i];
        if (!record->is_mark && record->log_index > build->index) {
            build->index = record->log_index;
            err = apply_delete(build, record, why);
        }
    }
    return err;
}

/* Sets whether the new store has this delete under its own index. */
static enum err has_delete(struct build *build, const struct journal_record *record, bool *ret, struct why *why)
{
    struct store_value value;
    struct row_delete_record row;
    store_value_init(&value);
    enum err err = store_get_delete_record(build->store, NULL, build->slot, record->log_index, &value, &row);
    *ret = err == OK && channel_may_be_equal(row.channel, record->channel) &&
           row.origin.replaced_version == record->origin.replaced_version &&
           row.deleted_at_ms == record->deleted_at_ms && row.ranges_count == record->ranges_count &&
           memcmp(row.ranges, record->ranges, row.ranges_count * sizeof(*row.ranges)) == 0;
    store_value_done(&value);
    return err == OK || err == ERR_NOT_FOUND ? OK : why_set(why, err, "cannot read a delete of slot %u", build->slot);
}

/* After the applied index, the entry of the log and the delete of the journal may come from
 * different leaders. The delete in the journal was committed. */
static enum err apply_replaced(struct build *build, uint64_t applied, uint64_t log_end, struct why *why)
{
    uint32_t from = 0, to = 0;
    journal_slot(build->journal, build->slot, &from, &to);
    enum err err = msg_apply_flush(build->msg, why);
    for (uint32_t i = from; err == OK && i < to; i++) {
        const struct journal_record *record = &build->journal->records[i];
        bool is_there = false;
        if (record->is_mark || record->log_index <= applied || record->log_index > log_end)
            continue;
        err = has_delete(build, record, &is_there, why);
        if (err == OK && !is_there) {
            build->index++;
            err = apply_delete(build, record, why);
        }
    }
    return err;
}

static bool is_in_journal(const struct build *build, uint64_t index)
{
    uint32_t from = 0, to = 0;
    journal_slot(build->journal, build->slot, &from, &to);
    for (uint32_t i = from; i < to && build->journal->records[i].log_index <= index; i++)
        if (build->journal->records[i].log_index == index && !build->journal->records[i].is_mark)
            return true;
    return false;
}

static enum err has_channel(struct build *build, struct channel channel, bool *ret, struct why *why)
{
    struct arena arena;
    struct msg_channel found = {0};
    arena_init(&arena);
    enum err err = msg_apply_flush(build->msg, why);
    if (err == OK)
        err = msg_get_channel(build->msg, channel, &arena, &found, why);
    *ret = found.last_seq > 0 || found.created_ms > 0;
    arena_done(&arena);
    return err;
}

/* Whether the edit took effect depends on the lost entry. So its message is deleted, unless it has a later version. */
static enum err delete_edited(struct build *build, const struct command *command, struct why *why)
{
    const struct command_edit *edit = &command->edit;
    struct store_value value;
    struct row_message row;
    enum err err = msg_apply_flush(build->msg, why);
    if (err != OK)
        return err;
    store_value_init(&value);
    err = store_get_message(build->store, NULL, build->slot, edit->channel, edit->seq, &value, &row);
    store_value_done(&value);
    if (err != OK && err != ERR_NOT_FOUND)
        return why_set(why, err, "cannot read a message of slot %u", build->slot);
    if (err == ERR_NOT_FOUND || message_version(&row.body) > edit->expected_version)
        return OK;
    const struct range seq = {edit->seq, edit->seq};
    struct command delete_ = {.kind = COMMAND_DELETE,
                              .flags = command->flags,
                              .time_ms = command->time_ms,
                              .delete_ = {edit->channel, &seq, 1, .origin = edit->origin}};
    delete_.delete_.origin.previous_index = delete_.delete_.origin.first_index = 0;
    build->report->slots[build->slot].entries++;
    build->index++;
    return apply_command(build, &delete_, why);
}

static struct bytes channel_key(struct channel channel, uint8_t space[static 1 + CHANNEL_ID_MAX_BYTES])
{
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);
    space[0] = channel.type;
    memcpy(space + 1, channel.id.data, channel.id.len);
    return bytes_of(space, 1 + channel.id.len);
}

/* sends: channel -> the time of its last intact send, owned. */
static void note_sends(struct map *sends, const struct command *command)
{
    uint8_t key[1 + CHANNEL_ID_MAX_BYTES];
    for (uint32_t i = 0; i < command->append.parts_count; i++)
        free(map_put(sends, channel_key(command->append.parts[i].channel, key),
                     alloc_copy(&command->time_ms, sizeof(command->time_ms))));
}

/* Whether max_idle has planned this command, and a send came before it. A send that the plan had seen would have spared the
 * channel until later. */
static bool was_cancelled(const struct map *sends, const struct command *command, bool had_no_effect)
{
    bool is_forget = command->kind == COMMAND_FORGET;
    bool is_idle = (command->flags & COMMAND_PLANNED) != 0 &&
                   (is_forget || (command->kind == COMMAND_DELETE && command->delete_.planned_for.last_seq != 0));
    if (!is_idle || MUTANT(recover_repeats_cancelled))
        return false;
    uint8_t key[1 + CHANNEL_ID_MAX_BYTES];
    const uint64_t *sent_ms =
        map_find(sends, channel_key(is_forget ? command->forget.channel : command->delete_.channel, key));
    uint64_t idle_ms = is_forget ? command->forget.max_idle_ms : command->delete_.planned_for.max_idle_ms;
    return had_no_effect || (sent_ms != NULL && *sent_ms + MIN(idle_ms, MSG_IMPORT_MS) > command->time_ms);
}

/* Repeats an intact command under a new index. A send cannot be repeated: its seqs depend on the lost entry. The end of a
 * job is left out, because the lost entry may be one of its deletes; the job then runs again. Changes of retention are
 * repeated, so that a delete that was planned for other limits deletes nothing, as in the old cluster. */
static enum err apply_intact(struct build *build, uint64_t index, const struct command *command, void *arg,
                             struct why *why)
{
    struct map *sends = arg;
    if (is_in_journal(build, index))
        return OK; /* a second delete would create its channel again, if that was forgotten */
    bool is_before_mark = build->mark != NULL && index <= build->mark->log_index;
    bool had_no_effect = is_before_mark && build->report->slots[build->slot].unknown_max == 0;
    if (command->kind == COMMAND_APPEND)
        note_sends(sends, command);
    if (was_cancelled(sends, command, had_no_effect))
        return OK;
    if (command->kind == COMMAND_FORGET && !MUTANT(recover_no_forget))
        return forgotten_forget(build->forgotten, command->forget.channel, build->term, why);
    if (command->kind == COMMAND_EDIT)
        return had_no_effect ? OK : delete_edited(build, command, why);
    if (command->kind == COMMAND_RULES)
        return put_rules(build, &command->rules.rules, why);
    bool is_job = command->kind == COMMAND_USER_DELETION && command->user_deletion.step != USER_DELETION_END;
    if (!is_job && command->kind != COMMAND_DELETE && command->kind != COMMAND_SET_RETENTION)
        return OK;
    if (is_before_mark && command->kind != COMMAND_DELETE)
        return OK; /* the journal has a later state */
    if (had_no_effect) {
        /* The journal has every delete that took effect, so this one must not create a channel: it may be forgotten. */
        bool is_there = false;
        enum err err = has_channel(build, command->delete_.channel, &is_there, why);
        if (err != OK || !is_there)
            return err;
    }
    build->report->slots[build->slot].entries++;
    build->index++;
    if (command->kind != COMMAND_DELETE)
        return apply_command(build, command, why);
    struct command again = *command; /* without the sends, the channel is smaller than the delete was planned for */
    again.delete_.planned_for.messages = again.delete_.planned_for.bytes = 0;
    return replay_delete(build, again, (struct msg_replayed_delete){.has_counts = false}, why);
}

/* ---- jobs and limits of the journal -------------------------------------------------------------------- */

static const struct journal_record *newest_mark(const struct build *build)
{
    uint32_t from = 0, to = 0;
    journal_slot(build->journal, build->slot, &from, &to);
    while (to > from && !build->journal->records[to - 1].is_mark)
        to--;
    return to > from ? &build->journal->records[to - 1] : NULL;
}

/* The newest state of a job counts. Earlier marks can have jobs that the old cluster has removed since. */
static enum err apply_jobs(struct build *build, uint64_t log_end, struct why *why)
{
    struct rescue_slot_report *report = &build->report->slots[build->slot];
    uint32_t from = 0, to = 0;
    enum err err = OK;
    journal_slot(build->journal, build->slot, &from, &to);
    for (uint32_t i = to; err == OK && i > from && !MUTANT(restore_no_jobs); i--) {
        const struct journal_record *mark = &build->journal->records[i - 1];
        if (!mark->is_mark || mark->state->jobs_count == 0 || mark->log_index <= report->applied)
            continue;
        const struct msg_replayed_jobs jobs = {.items = mark->state->jobs,
                                               .count = mark->state->jobs_count,
                                               .through_index = mark->log_index,
                                               .applied = report->applied,
                                               .log_end = log_end,
                                               .lacks_deletes = report->unknown_min > 0};
        err = msg_replay_jobs(build->msg, build->slot, &build->index, build->term, &jobs, why);
    }
    return err;
}

/* Earlier marks have only more rows that have expired. */
static enum err apply_retries(struct build *build, struct why *why)
{
    const struct journal_state *state = build->mark == NULL ? NULL : build->mark->state;
    if (state == NULL || state->retries_count == 0 || MUTANT(restore_no_retries))
        return OK;
    return msg_replay_retries(build->msg, build->slot, ++build->index, build->term, state->retries,
                              state->retries_count, why);
}

static enum err set_limits(struct build *build, const struct msg_limits *limits, struct why *why)
{
    const struct command command = {
        .kind = COMMAND_SET_RETENTION,
        .time_ms = build->options->now_ms,
        .set_retention = {limits->channel, limits->max_age_ms, limits->max_messages, limits->max_bytes}};
    enum err err = command_check(&command, why);
    build->index++;
    return err == OK ? apply_command(build, &command, why) : err;
}

/* The newest mark has all channels with limits, so the others lose theirs. A channel that the log of the source has
 * changed after the mark stays as it is. A channel can have been forgotten between its line and the mark. */
static enum err apply_limits(struct build *build, uint64_t log_end, struct why *why)
{
    const struct journal_state *state = build->mark == NULL ? NULL : build->mark->state;
    if (state == NULL || state->limits_index <= build->report->slots[build->slot].applied || MUTANT(restore_no_limits))
        return OK;
    uint8_t key[1 + CHANNEL_ID_MAX_BYTES];
    enum err err = msg_apply_flush(build->msg, why);
    struct map *wanted = map_new();
    for (uint32_t i = 0; i < state->limits_count; i++)
        if (!forgotten_has_ended(build->forgotten, state->limits[i].channel, state->limits[i].number))
            map_put(wanted, channel_key(state->limits[i].channel, key), &state->limits[i]);
    struct store_snapshot *snapshot = store_snapshot_new(build->store);
    struct store_iter *iter =
        store_iter_channels(build->store, snapshot, build->slot, -1, BYTES_NONE, (struct channel){0});
    while (err == OK && store_iter_next(iter)) {
        const struct row_channel *row = store_iter_channel_row(iter);
        const struct msg_limits none = {.channel = store_iter_channel(iter)};
        if (row->log_index > state->limits_index && row->log_index <= log_end)
            (void)map_remove(wanted, channel_key(none.channel, key));
        else if (row->retention.len > 0 && map_find(wanted, channel_key(none.channel, key)) == NULL)
            err = set_limits(build, &none, why);
    }
    enum err done = store_iter_done(iter);
    store_snapshot_free(build->store, snapshot);
    if (err == OK && done != OK)
        err = why_set(why, done, "cannot list the channels of slot %u", build->slot);
    for (uint32_t i = 0; err == OK && i < state->limits_count; i++)
        if (map_find(wanted, channel_key(state->limits[i].channel, key)) != NULL)
            err = set_limits(build, &state->limits[i], why);
    map_free(wanted, NULL);
    return err;
}

/* ---- seqs that may have been assigned ------------------------------------------------------------------ */

static enum err raise_channel(struct build *build, struct channel channel, uint64_t through, struct why *why)
{
    build->report->slots[build->slot].channels++;
    return msg_skip_seqs(build->msg, build->slot, ++build->index, build->term, channel, through, build->options->now_ms,
                         why);
}

struct channels {
    struct arena arena;
    struct channel_last {
        struct channel channel;
        uint64_t last_seq;
    } *items; /* owned */
    uint32_t count, capacity;
};

static void add_channel(struct channels *list, struct channel channel)
{
    list->items = alloc_grow(list->items, list->count, &list->capacity, sizeof(*list->items));
    list->items[list->count++] = (struct channel_last){.channel = {channel.type, arena_copy(&list->arena, channel.id)}};
}

static enum err list_channels(struct build *build, struct channels *list, struct why *why)
{
    struct store_iter *iter = store_iter_channels(build->store, NULL, build->slot, -1, BYTES_NONE, (struct channel){0});
    while (store_iter_next(iter))
        add_channel(list, store_iter_channel(iter));
    enum err err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot list the channels of slot %u", build->slot);
}

static enum err read_last(struct build *build, struct channel_last *item, struct arena *arena, struct why *why)
{
    struct msg_channel found = {0};
    uint64_t base = 0; /* if it was created or forgotten after the source, it began above this seq */
    enum err err = msg_get_channel(build->msg, item->channel, arena, &found, why);
    if (err == OK)
        err = msg_get_seq_base(build->msg, build->slot, item->channel, build->old_seq_base, &base, why);
    item->last_seq = MAX(found.last_seq, base);
    arena_clear(arena);
    return err;
}

/* The sources do not know the channels that began after them. All slots have the same base, so those with a source
 * stand for the others. */
static enum err find_seq_base(struct build *build, struct why *why)
{
    for (uint32_t i = 0; i < build->report->slots_count; i++) {
        int source = rescue_best(build->options->sources, build->options->sources_count, i); /* also if stale */
        struct msg_slot_state state;
        if (source < 0)
            continue;
        enum err err = msg_get_slot_state(build->options->sources[source].msg, i, &state, why);
        if (err != OK)
            return err;
        if (state.seq_base > build->old_seq_base)
            build->old_seq_base = state.seq_base;
    }
    build->report->seq_base = build->old_seq_base + build->options->seq_margin;
    return OK;
}

static enum err raise_all(struct build *build, struct why *why)
{
    struct channels list = {.count = 0};
    struct arena arena;
    arena_init(&arena);
    arena_init(&list.arena);
    enum err err = msg_apply_flush(build->msg, why);
    if (err == OK)
        err = list_channels(build, &list, why);
    for (uint32_t i = 0; err == OK && i < list.count; i++)
        err = read_last(build, &list.items[i], &arena, why);
    for (uint32_t i = 0; err == OK && i < list.count && !MUTANT(restore_reuses_seqs); i++)
        err = raise_channel(build, list.items[i].channel, list.items[i].last_seq + build->options->seq_margin, why);
    if (err == OK && !MUTANT(restore_begins_at_1))
        err = msg_raise_seq_base(build->msg, build->slot, ++build->index, build->term, build->report->seq_base, why);
    arena_done(&list.arena);
    arena_done(&arena);
    free(list.items);
    return err;
}

/* ---- earlier histories ------------------------------------------------------------------------------------- */

/* Lets readers of the old cluster continue (msg/changes.h). Entries after the applied index of the source may not have
 * been committed, so they are not shared. A slot without a source shares nothing with any earlier history. */
static enum err put_ancestors(struct build *build, struct why *why)
{
    const struct rescue_options *options = build->options;
    const struct rescue_slot_report *slots = build->report->slots;
    struct msg_ancestors all = {.count = 0};
    uint32_t model = build->slot;
    uint64_t history = 0;
    for (uint32_t i = 0; history == 0 && i < options->sources_count; i++)
        history = cluster_identity_history(&options->sources[i].cluster);
    for (uint32_t i = 0; slots[model].source < 0 && i < build->report->slots_count; i++)
        model = i;
    enum err err =
        slots[model].source < 0 ? OK : msg_get_ancestors(options->sources[slots[model].source].msg, model, &all, why);
    if (err != OK || history == 0)
        return err;
    if (all.count == MSG_HISTORIES_MAX)
        memmove(all.items, all.items + 1, --all.count * sizeof(*all.items));
    all.count = MUTANT(restore_one_ancestor) ? 0 : all.count;
    uint64_t known = slots[build->slot].applied;
    if (build->mark != NULL && slots[build->slot].unknown_max == 0)
        known = MAX(known, build->mark->log_index);
    all.items[all.count++] = (struct msg_ancestor){history, UINT64_MAX, known, build->index + 1};
    for (uint32_t i = 0; i < all.count; i++)
        all.items[i].shared_index = MIN(all.items[i].shared_index, slots[build->slot].applied);
    return msg_set_ancestors(build->msg, build->slot, ++build->index, build->term, &all, why);
}

/* ---- beginning of the log ---------------------------------------------------------------------------------- */

/* The highest index known for the slot, and the next term. */
static uint64_t highest(struct build *build)
{
    const struct rescue_options *options = build->options;
    uint64_t index = 0, term = 0;
    uint32_t from = 0, to = 0;
    for (uint32_t i = 0; i < options->sources_count; i++) {
        const struct rescue_slot *slot = &options->sources[i].slots[build->slot];
        index = MAX(slot->log_index, index);
        term = MAX(slot->hard_term, term);
    }
    journal_slot(build->journal, build->slot, &from, &to);
    if (from < to && build->journal->records[to - 1].log_index > index)
        index = build->journal->records[to - 1].log_index;
    build->term = term + 1;
    return index;
}

/* Stores the member table of the new cluster: this node alone, with all slots. Only if the
 * source has a table; otherwise the configuration names the members. */
static enum err put_table(struct build *build, struct why *why)
{
    const struct rescue_options *options = build->options;
    struct store_value value;
    struct bytes bytes = BYTES_NONE;
    store_value_init(&value);
    enum err err = store_get_slot_value(build->store, NULL, 0, STORE_SLOT_MEMBERS, &value, &bytes);
    struct reader reader = reader_of(bytes);
    uint64_t revision = err == OK && bytes.len > 8 ? reader_le64(&reader) : 0;
    struct members old = {0}, table = {0};
    if (revision > 0)
        err = members_decode(bytes_of(bytes.data + 8, bytes.len - 8), &old, why);
    store_value_done(&value);
    if (revision == 0 || err != OK)
        return err == ERR_NOT_FOUND ? OK : err;
    table.replica_count = old.replica_count;
    table.feature_level = old.feature_level; /* needed by the entries of the log */
    struct members_row *row = members_insert(&table, options->node_id);
    row->state = MEMBERS_ACTIVE;
    row->incarnation = store_identity(build->store)->incarnation;
    (void)snprintf(row->address, sizeof(row->address), "%s", options->address);
    (void)snprintf(row->http_address, sizeof(row->http_address), "%s", options->http_address);
    table.places_count = store_identity(build->store)->slot_count;
    table.places = alloc_array(table.places_count, sizeof(*table.places));
    for (uint32_t i = 0; i < table.places_count; i++)
        table.places[i] = (struct members_place){.count = 1, .ids = {options->node_id}};
    struct buf buf = BUF_INIT;
    members_encode(&buf, &table);
    const struct command command = {.kind = COMMAND_MEMBERS,
                                    .time_ms = options->now_ms,
                                    .members = {.expected_revision = revision, .table = buf_bytes(&buf)}};
    build->index++;
    err = apply_command(build, &command, why);
    buf_done(&buf);
    members_done(&old);
    members_done(&table);
    return err;
}

/* Stores the latest time of the sources. The first start compares its clock with it, because with a wrong clock
 * retention could delete the restored messages. A long time since then does not count towards ages, so the time is raised
 * to the last delete of the journal, if this machine's clock agrees that it has passed. Jumps of the clocks since the
 * source was written are no time that has passed. */
static enum err put_time(const struct build *build, struct store_batch *batch, struct why *why)
{
    enum { RAISE_TIME_MIN_MS = 3600000 };
    uint64_t last_ms = 0, last_steps = 0, passed_ms = MIN(build->report->journal_last_ms, build->options->now_ms);
    for (uint32_t i = 0; i < build->options->sources_count; i++) {
        struct store_value value;
        struct bytes bytes;
        store_value_init(&value);
        enum err err = store_get_slot_value(build->options->sources[i].store, NULL, 0, STORE_SLOT_TIME, &value, &bytes);
        struct reader reader = reader_of(err == OK ? bytes : BYTES_NONE);
        uint64_t time_ms = reader_le64(&reader);
        enum { BOOT_MS, BOOT_ID, STEPS, STEP_MS, SKIPPED_MS, FIELDS }; /* node/engine/cluster_time.c */
        uint64_t fields[FIELDS];
        for (int field = 0; field < FIELDS; field++)
            fields[field] = reader_le64(&reader);
        /* A node that has missed a step back has the later time, and the wrong one. */
        if (err == OK && (fields[STEPS] == last_steps ? time_ms > last_ms : fields[STEPS] > last_steps)) {
            last_ms = time_ms;
            last_steps = fields[STEPS];
            fields[BOOT_ID] = 0; /* of no start of a machine */
            uint64_t jumped_ms = build->journal->skipped_ms - MIN(build->journal->skipped_ms, fields[SKIPPED_MS]);
            uint64_t raised_ms = passed_ms - (MUTANT(restore_counts_jumps) ? 0 : MIN(passed_ms, jumped_ms));
            struct buf raised = BUF_INIT;
            buf_put_le64(&raised, raised_ms);
            for (int field = 0; field < FIELDS; field++)
                buf_put_le64(&raised, fields[field]);
            bool is_raised = raised_ms > time_ms + RAISE_TIME_MIN_MS && !reader.failed;
            store_put_slot_value(batch, 0, STORE_SLOT_TIME, is_raised ? buf_bytes(&raised) : bytes);
            buf_done(&raised);
        }
        store_value_done(&value);
        if (err != OK && err != ERR_NOT_FOUND)
            return why_set(why, err, "cannot read the time at which '%s' was used last",
                           build->options->sources[i].dir);
    }
    return OK;
}

/* Writes an empty log that begins after everything that was applied. */
static enum err put_log(struct build *build, struct why *why)
{
    uint64_t base = ++build->index;
    enum err err = msg_apply_nothing(build->msg, build->slot, base, build->term, why);
    if (err == OK)
        err = msg_apply_flush(build->msg, why);
    if (err != OK)
        return err;
    struct raft_config config = {.voters_count = 1, .voters = {build->options->node_id}};
    struct buf encoded = BUF_INIT;
    struct store_batch *batch = store_batch_new(build->store);
    wire_config_encode(&encoded, &config);
    store_reset_log(batch, build->slot, base, build->term);
    store_put_hard_state(batch, build->slot, &(struct raftlog_state){build->term, 0, base});
    store_put_config(batch, build->slot, base, build->term, buf_bytes(&encoded));
    store_put_slot_value(batch, build->slot, STORE_SLOT_RESTORED, bytes_of_string("1"));
    if (build->slot == 0)
        err = put_time(build, batch, why);
    if (err == OK)
        err = store_write(build->store, batch, true, why);
    store_batch_free(batch);
    buf_done(&encoded);
    build->report->slots[build->slot].base_index = base;
    return err;
}

static enum err build_slot(struct build *build, struct why *why)
{
    struct rescue_slot_report *report = &build->report->slots[build->slot];
    const struct rescue_source *source = report->source < 0 ? NULL : &build->options->sources[report->source];
    uint64_t known = highest(build);
    enum err err = OK;
    build->index = report->applied;
    build->mark = newest_mark(build);
    if (build->index > 0)
        err = copy_slot(source->msg, build->msg, build->store, build->slot, why);
    if (err == OK && source != NULL)
        err = apply_log(build, &build->options->sources[report->log_source], why);
    uint64_t log_end = build->index;
    if (err == OK)
        err = forgotten_open(build->msg, build->store, build->journal, build->slot, report->applied, &build->forgotten,
                             why);
    if (err == OK)
        err = apply_journal(build, why);
    if (err != OK)
        return err;
    if (known + RESCUE_BASE_GAP > INDEX_MAX - RESCUE_BASE_GAP)
        return why_set(why, ERR_CONFLICT, "slot %u has no log indexes left: a message id has 40 bits for them",
                       build->slot);
    build->index = known + RESCUE_BASE_GAP;
    err = apply_replaced(build, report->applied, log_end, why);
    if (err == OK)
        err = apply_jobs(build, log_end, why);
    if (err == OK)
        err = apply_limits(build, log_end, why);
    for (uint32_t i = 0; err == OK && i < build->options->sources_count; i++) {
        struct map *sends = map_new();
        err = visit_intact(build, &build->options->sources[i], apply_intact, sends, why);
        map_free(sends, free);
    }
    if (err == OK)
        err = put_rules(build, &build->rules, why);
    if (err == OK && !MUTANT(restore_keeps_confirmed))
        err = msg_restore_consumers(build->msg, build->slot, ++build->index, build->term, why);
    if (err == OK)
        err = apply_retries(build, why);
    if (err == OK)
        err = raise_all(build, why);
    if (err == OK)
        err = put_ancestors(build, why);
    if (err == OK && build->slot == 0)
        err = put_table(build, why);
    return err == OK ? put_log(build, why) : err;
}

/* Reads the new slot again and compares it with its digest. */
static enum err check_slot(struct build *build, struct why *why)
{
    struct msg_check found;
    enum err err = msg_recompute(build->msg, build->slot, &found, why);
    if (err == OK && !hash128_is_equal(found.stored, found.recomputed))
        err = why_set(why, ERR_CORRUPT, "the rows of slot %u do not match its digest", build->slot);
    if (err == OK && !found.is_consistent)
        err = why_set(why, ERR_CORRUPT, "%s", found.inconsistency);
    return err;
}

/* ---- all slots ----------------------------------------------------------------------------------------------- */

/* Refuses a result without the data of some slots, unless the operator accepts that. A slot that
 * is in use has at least the first entry of its leader, so an empty slot is missing too. */
static enum err check_missing(const struct build *build, struct why *why)
{
    const struct rescue_options *options = build->options;
    struct buf slots = BUF_INIT;
    struct rescue_report *report = build->report;
    for (uint32_t i = 0; i < report->slots_count; i++) {
        if (report->slots[i].source >= 0)
            continue;
        list_slot(&slots, report->slots_missing++, i);
        report->slots_stale += report->slots[i].may_be_stale;
    }
    enum err err = OK;
    if (report->slots_missing > 0 && !options->accept_missing_slots && !MUTANT(restore_no_source))
        err = why_set(why, ERR_UNREADY,
                      "no source has all data of slots %s (%u of %u): their messages would be "
                      "missing. Name the %s of more nodes, or use --accept-missing-slots",
                      buf_string(&slots), report->slots_missing, report->slots_count,
                      options->sources[0].is_backup ? "backups" : "data directories");
    buf_done(&slots);
    return err;
}

/* Whether the log of the source has this position, and so the entries after it. */
static bool continues(const struct rescue_source *source, uint32_t number, const struct row_applied *applied)
{
    const struct rescue_slot *slot = &source->slots[number];
    if (applied->index <= slot->log_base || applied->index > slot->log_index)
        return applied->index == slot->log_base && applied->term == slot->log_base_term;
    struct store_value value;
    struct raftlog_entry entry;
    store_value_init(&value);
    /* find_lost counts the entries of a log that is not used */
    bool ret =
        store_get_entry(source->store, number, applied->index, &value, &entry) == OK && entry.term == applied->term;
    store_value_done(&value);
    return ret;
}

/* A replica that is quarantined or in an install has no state to copy, but it can have acknowledged later entries than
 * all others. */
static void choose_log(const struct rescue_options *options, uint32_t number, struct rescue_slot_report *slot)
{
    const struct row_applied *applied = &options->sources[slot->source].slots[number].applied;
    slot->applied = applied->index;
    for (uint32_t i = 0; i < options->sources_count && !options->needs_journal && !MUTANT(recover_needs_state); i++) {
        const struct rescue_source *source = &options->sources[i];
        if (rescue_is_newer(&source->slots[number], &options->sources[slot->log_source].slots[number]) &&
            continues(source, number, applied))
            slot->log_source = (int)i;
    }
}

static enum err choose_sources(struct build *build, struct why *why)
{
    const struct rescue_options *options = build->options;
    /* In a restore, the journal adds the deletes that stale rows lack. */
    bool accepts_stale = options->needs_journal ? options->accept_missing_slots : options->accept_resurrection;
    for (uint32_t i = 0; i < build->report->slots_count; i++) {
        struct rescue_slot_report *slot = &build->report->slots[i];
        int best = rescue_best(options->sources, options->sources_count, i);
        slot->may_be_stale = rescue_may_be_stale(options->sources, options->sources_count, i);
        slot->source = slot->log_source = slot->may_be_stale && !accepts_stale ? -1 : best;
        if (slot->source >= 0)
            choose_log(options, i, slot);
    }
    return check_missing(build, why);
}

static void count_journal(struct build *build)
{
    for (uint32_t i = 0; i < build->journal->count; i++) {
        const struct journal_record *record = &build->journal->records[i];
        build->report->journal_records += record->is_mark ? 0 : 1;
        if (record->deleted_at_ms > build->report->journal_last_ms)
            build->report->journal_last_ms = record->deleted_at_ms;
    }
}

/* History begins again: the nodes of the old cluster must not take this one for theirs, and must not stop it. */
static enum err put_identity(struct build *build, struct why *why)
{
    const struct members none = {0};
    struct buf row = BUF_INIT;
    struct store_batch *batch = store_batch_new(build->store);
    cluster_identity_encode_row(&row, &build->options->cluster, &none);
    store_put_slot_value(batch, 0, STORE_SLOT_CLUSTER, buf_bytes(&row));
    for (uint32_t i = 0; i < build->options->sources_count; i++) { /* an empty data directory has no identity */
        const struct cluster_identity *old = &build->options->sources[i].cluster;
        buf_clear(&row);
        cluster_identity_encode_row(&row, old, &none);
        if (!cluster_identity_is_none(old))
            store_put_slot_value(batch, 0, STORE_SLOT_PREDECESSOR, buf_bytes(&row));
    }
    enum err err = store_write(build->store, batch, true, why);
    store_batch_free(batch);
    buf_done(&row);
    return err;
}

static enum err build_all(struct build *build, struct why *why)
{
    const struct msg_options msg = {.store = build->store, .slot_count = build->report->slots_count};
    build->msg = msg_new(&msg);
    struct arena arena;
    arena_init(&arena);
    enum err err = rules_find_newest(build->options, build->journal, &arena, &build->rules, why);
    if (err == OK)
        err = put_identity(build, why);
    for (uint32_t i = 0; err == OK && i < build->report->slots_count; i++) {
        build->slot = i;
        err = build_slot(build, why);
        forgotten_free(build->forgotten);
        build->forgotten = NULL;
        if (err == OK)
            err = check_slot(build, why);
        if (err == OK) {
            build->report->deletes += build->report->slots[i].deletes;
            build->report->entries += build->report->slots[i].entries;
            build->report->channels += build->report->slots[i].channels;
        }
    }
    arena_done(&arena);
    msg_free(build->msg);
    return err;
}

void rescue_report_done(struct rescue_report *report)
{
    free(report->slots);
    *report = (struct rescue_report){0};
}

enum err rescue_fill(const struct rescue_options *options, const struct journal *journal, struct store *store,
                     struct rescue_report *ret_report, struct why *why)
{
    struct rescue_report report = {.slots_count = options->sources[0].identity.slot_count};
    struct build build = {.options = options, .report = &report, .journal = journal, .store = store};
    report.slots = alloc_array(report.slots_count, sizeof(*report.slots));
    count_journal(&build);
    enum err err = choose_sources(&build, why);
    for (uint32_t i = 0; err == OK && i < report.slots_count; i++)
        find_gaps(&build, i);
    bool has_lost = false;
    for (uint32_t i = 0; err == OK && i < report.slots_count; i++)
        err = find_lost(&build, i, &has_lost, why);
    for (build.slot = 0; err == OK && build.slot < report.slots_count; build.slot++)
        find_log_end(&build);
    for (build.slot = 0; err == OK && build.slot < report.slots_count; build.slot++)
        err = count_dropped(&build, why);
    if (err == OK)
        err = judge_gaps(&build, has_lost, why);
    if (err == OK)
        err = find_seq_base(&build, why);
    if (err == OK)
        err = build_all(&build, why);
    if (err == OK)
        err = inherit_backups(options, journal, store, &report, why);
    if (err == OK || err == ERR_CONFLICT || err == ERR_UNREADY)
        *ret_report = report;
    else
        rescue_report_done(&report);
    return err;
}

/* ---- the new data directory ------------------------------------------------------------------ */

static enum err read_journals(const struct rescue_options *options, struct journal *journal, struct why *why)
{
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < options->journals_count; i++)
        err = journal_read(journal, options->journals[i], options->sources[0].identity.slot_count, why);
    const struct rescue_source *first = rescue_first_member(options->sources, options->sources_count);
    const struct cluster_identity *cluster = &first->cluster;
    struct cluster_identity_text text = cluster_identity_text(cluster);
    bool is_other = journal->cluster[0] != '\0' && !cluster_identity_is_none(cluster) &&
                    strncmp(text.text, journal->cluster, strlen(journal->cluster)) != 0;
    if (err == OK && is_other && !MUTANT(restore_any_journal))
        err = why_set(why, ERR_BAD_PARAMETER,
                      "the journal is of the cluster %s, but '%s' of the cluster %s: a restore or a "
                      "recovery lies between them. Name a journal and backups of one cluster",
                      journal->cluster, first->dir, text.text);
    return err == OK ? journal_sort(journal, why) : err;
}

/* The root of a new volume has lost+found. */
static enum err check_empty(const char *dir, struct why *why)
{
    struct file_names names = {0};
    enum err err = file_list(dir, &names, why);
    if (err == ERR_NOT_FOUND)
        return OK;
    for (size_t i = 0; err == OK && i < names.count; i++)
        if (strcmp(names.items[i], "lost+found") != 0)
            err =
                why_set(why, ERR_BAD_PARAMETER,
                        "'%s' is not empty, it contains '%s': empty it, or name a new directory", dir, names.items[i]);
    file_names_done(&names);
    return err;
}

/* The member table contains the address of each node. Those of the old nodes cannot be used. */
static enum err check_address(const struct rescue_options *options, struct why *why)
{
    bool has_table = rescue_newest_table(options->sources, options->sources_count) != NULL;
    if (has_table && options->address[0] == '\0')
        return why_set(why, ERR_BAD_PARAMETER,
                       "--address HOST:PORT is needed: the address in 'cluster.members' at which "
                       "other nodes will connect to this one");
    if (strlen(options->address) > MEMBERS_ADDRESS_MAX_BYTES ||
        strlen(options->http_address) > MEMBERS_ADDRESS_MAX_BYTES)
        return why_set(why, ERR_BAD_PARAMETER, "an address is longer than %d bytes", MEMBERS_ADDRESS_MAX_BYTES);
    return OK;
}

static enum err check_options(const struct rescue_options *options, struct why *why)
{
    enum err err = rescue_refuse_removed(options->sources, options->sources_count, why);
    if (err != OK)
        return err;
    for (uint32_t i = 0; i < options->sources_count && options->needs_journal; i++)
        if (!options->sources[i].is_backup && store_promise(options->sources[i].store) == NULL)
            return why_set(why, ERR_CORRUPT, "'%s' is not a complete backup: it has no manifest",
                           options->sources[i].dir);
    if (options->node_id == 0 || options->node_id > UINT16_MAX)
        return why_set(why, ERR_BAD_PARAMETER, "the node id must be 1 to 65535");
    if (options->seq_margin == 0 || options->seq_margin > INT64_MAX / 4)
        return why_set(why, ERR_BAD_PARAMETER, "--seq-margin must be at least 1 and below 2^61");
    err = check_address(options, why);
    return err == OK ? check_empty(options->data_dir, why) : err;
}

/* The files still have the rows that were copied and then deleted. */
static enum err purge(struct store *store, struct why *why)
{
    struct store_purge files = {0};
    for (uint32_t slot = 0; slot < store_identity(store)->slot_count; slot++)
        store_purge_add_slot(&files, slot);
    const char *kept_by = NULL;
    enum err err = MUTANT(restore_no_purge) ? OK : store_purge(store, &files, &kept_by, why);
    while (err == OK && kept_by != NULL) { /* RocksDB removes old files in the background */
        (void)usleep(10 * 1000);
        err = store_purge(store, &files, &kept_by, why);
    }
    store_purge_done(&files);
    return err;
}

static enum err fill_dir(const struct rescue_options *options, const struct journal *journal, const char *dir,
                         struct rescue_report *ret_report, struct why *why)
{
    struct store_options new;
    struct store *store = NULL;
    store_options_init(&new);
    new.dir = dir;
    new.create = true;
    new.cluster_id = options->sources[0].identity.cluster_id;
    new.node_id = options->node_id;
    new.slot_count = options->sources[0].identity.slot_count;
    new.new_incarnation = options->incarnation;
    enum err err = store_open(&new, &store, why);
    if (err == OK)
        err = rescue_fill(options, journal, store, ret_report, why);
    if (err == OK)
        err = store_flush(store, why);
    if (err == OK)
        err = purge(store, why);
    store_close(store);
    return err;
}

/* Moves everything from part to dir. It is durable there before part is removed. */
static enum err move_up(const char *part, const char *dir, struct why *why)
{
    struct file_names names = {0};
    enum err err = file_list(part, &names, why);
    for (size_t i = 0; err == OK && i < names.count; i++) {
        struct buf from = BUF_INIT, to = BUF_INIT;
        buf_printf(&from, "%s/%s", part, names.items[i]);
        buf_printf(&to, "%s/%s", dir, names.items[i]);
        err = file_rename(buf_string(&from), buf_string(&to), why);
        buf_done(&from);
        buf_done(&to);
    }
    file_names_done(&names);
    if (err == OK)
        err = file_sync_dir(dir, why);
    if (err == OK)
        err = file_remove_tree(part, why);
    return err == OK ? file_sync_dir(dir, why) : err;
}

/* Removes what a failed build has made. A directory that was there stays. */
static void remove_part(const char *part, const char *dir, bool was_there, struct why *why)
{
    if (file_remove_tree(part, NULL) != OK || (!was_there && rmdir(dir) != 0))
        why_wrap(why, "'%s' must be emptied", dir);
}

static enum err make(const struct rescue_options *options, const struct journal *journal,
                     struct rescue_report *ret_report, struct why *why)
{
    const char *dir = options->data_dir;
    bool was_there = file_is_there(dir);
    struct buf path = BUF_INIT;
    buf_printf(&path, "%s/%s", dir, STORE_UNFINISHED);
    const char *part = buf_string(&path);
    enum err err = file_make_dirs(part, 0700, why);
    if (err == OK) {
        err = fill_dir(options, journal, part, ret_report, why);
        if (err != OK && err != ERR_LOCKED) /* then it is the work of another process */
            remove_part(part, dir, was_there, why);
    }
    if (err == OK) {
        err = move_up(part, dir, why);
        if (err != OK)
            why_wrap(why, "'%s' must be emptied", dir);
    }
    buf_done(&path);
    return err;
}

enum err rescue_build(const struct rescue_options *options, struct rescue_report *ret_report, struct why *why)
{
    struct journal journal;
    assert(options->sources_count > 0);
    enum err err = check_options(options, why);
    if (err != OK)
        return err;
    journal_init(&journal);
    err = read_journals(options, &journal, why);
    if (err == OK)
        err = make(options, &journal, ret_report, why);
    journal_done(&journal);
    return err;
}
