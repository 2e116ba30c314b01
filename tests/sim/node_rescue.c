/* SPDX-License-Identifier: Apache-2.0 */
/* Backups at any moment, restores and recoveries. The result is built in memory by src/rescue and compared with the
 * model; the simulated cluster is not changed. Each slot of the result must have what the log of its source says,
 * without the messages that the journal says were deleted (I42). */
#include <string.h>

#include "base/alloc.h"
#include "memdisk_internal.h"
#include "msg/msg.h"
#include "node_readers.h"
#include "node_sim.h"
#include "node_witness.h"
#include "rescue/journal.h"
#include "rescue/rescue.h"
#include "store/backup.h"
#include "text/base64.h"
#include "text/jwrite.h"

enum { SEQ_MARGIN = 1000000 };

struct rescue_run {
    struct world *world;
    struct memdisk *disks[WORLD_NODES_MAX]; /* owned */
    struct store *stores[WORLD_NODES_MAX];
    uint32_t count;
    struct rescue_source *sources; /* owned */
    struct journal journal;        /* owned */
    bool has_journal;
    uint64_t floor[WORLD_SLOTS_MAX], through[WORLD_SLOTS_MAX]; /* what the journal covers: (floor, through] */
    struct store *result;
    struct msg *msg; /* owned: on result */
};

void machine_free_backup(struct machine *machine)
{
    memdisk_free(machine->history->backup);
    machine->history->backup = NULL;
}

/* backup N: copies the store of N at any moment. Replaces an earlier backup. */
enum step verb_backup(struct world *world, const struct words *words)
{
    uint64_t id;
    if (words->words_count < 2 || !number_parse(words->word[1], &id) || world_machine(world, id) == NULL)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    if (world->options.is_on_rocks || !machine->disk->has_database || machine->history->was_damaged ||
        machine->fatal != OK)
        return STEP_NOTHING;
    machine_free_backup(machine);
    machine->history->backup = memdisk_clone(machine->disk);
    return STEP_OK;
}

/* ---- sources ------------------------------------------------------------------------------------ */

static struct store *open_disk(struct memdisk *disk, struct world *world, node_id id)
{
    struct store_options options;
    struct store *store = NULL;
    store_options_init(&options);
    options.create = true;
    options.cluster_id = "simulated";
    options.node_id = id;
    options.slot_count = world->slots;
    options.new_incarnation = 1;
    options.accept_short_log = true;
    memdisk_set_free(disk, UINT32_MAX); /* a copy is on another machine */
    enum err err = memdisk_open_store(disk, &options, &store, NULL);
    assert(err == OK);
    return store;
}

/* Takes ownership of the disk. */
static void add_source(struct rescue_run *run, struct memdisk *disk, node_id id)
{
    run->disks[run->count] = disk;
    run->stores[run->count++] = open_disk(disk, run->world, id);
}

/* ---- journals ----------------------------------------------------------------------------------- */

/* The delete logs of all slots at one moment, in the format of GET /v1/deletes?marks=1. */
struct one_journal {
    struct buf lines; /* owned */
    struct covered {
        uint64_t floor, through; /* it has all deletes in (floor, through]; through 0: none */
    } slots[WORLD_SLOTS_MAX];
};

enum { JOURNALS_MAX = 8 };
struct journals {
    struct one_journal items[JOURNALS_MAX];
    uint32_t count;
};

void journals_free(struct sim *sim)
{
    for (uint32_t i = 0; sim->journals != NULL && i < sim->journals->count; i++)
        buf_done(&sim->journals->items[i].lines);
    free(sim->journals);
}

static void put_job(struct buf *lines, const struct msg_user_deletion *job)
{
    static const char *const states[] = {"running", "done", "cancelled"};
    buf_printf(lines,
               "{\"job_id\":\"%.*s\",\"slot\":%u,\"log_index\":%llu,\"state\":\"%s\",\"began_at\":%llu,"
               "\"ended_at\":%llu,\"deletes\":%llu,\"messages\":%llu,\"last_index\":%llu",
               (int)job->job.len, job->job.data, job->slot, LLU(job->log_index), states[job->state], LLU(job->began_ms),
               LLU(job->ended_ms), LLU(job->deletes), LLU(job->messages), LLU(job->last_index));
    jwrite_member_u64(lines, "changed_index", job->changed_index);
    buf_append_string(lines, ",\"removed_rows\":\"");
    base64_append(lines, job->removed_rows);
    buf_put_u8(lines, '"');
    jwrite_member_bool(lines, "block", job->blocks);
    jwrite_member_bool(lines, "erase", job->erases);
    jwrite_texts(lines, delete_origin_texts(&job->origin));
    jwrite_key(lines, "selection");
    jwrite_fields(lines, selection_fields(&job->selection));
    buf_append_string(lines, "}\n");
}

static void put_deletes(struct buf *lines, slot_id slot, const struct msg_deletes *found)
{
    for (uint32_t i = 0; i < found->count; i++) {
        const struct msg_delete_record *record = &found->records[i];
        buf_printf(lines,
                   "{\"slot\":%u,\"channel_type\":%u,\"channel_id\":\"%.*s\",\"log_index\":%llu,"
                   "\"after_index\":%llu,\"deleted_at\":%llu,\"operator\":\"%.*s\",\"reason\":\"\","
                   "\"request_id\":\"\",\"ranges\":[",
                   slot, record->channel.type, (int)record->channel.id.len,
                   record->channel.id.len == 0 ? "" : (const char *)record->channel.id.data, LLU(record->log_index),
                   LLU(record->after_index), LLU(record->deleted_at_ms), (int)record->origin.operator_name.len,
                   record->origin.operator_name.data);
        for (uint32_t k = 0; k < record->ranges_count; k++)
            buf_printf(lines, "%s[%llu,%llu]", k > 0 ? "," : "", LLU(record->ranges[k].start),
                       LLU(record->ranges[k].end));
        buf_printf(lines, "],\"deleted_count\":%llu,\"already_deleted\":%llu", LLU(record->deleted_count),
                   LLU(record->already_deleted));
        jwrite_member_u64(lines, "replaced_version", record->origin.replaced_version);
        buf_printf(lines, ",\"channel_number\":%llu,\"channel_hash\":%u,\"forgets\":%s}\n", LLU(record->trace.number),
                   record->trace.hash, record->trace.is_last ? "true" : "false");
    }
    for (uint32_t i = 0; i < found->retries_count; i++) {
        const struct msg_retry *retry = &found->retries[i];
        char id[HASH128_HEX_SIZE];
        hash128_hex(retry->id, id);
        buf_printf(lines,
                   "{\"retry\":\"%s\",\"slot\":%u,\"message_seq\":%llu,\"log_index\":%llu,\"position\":%u,"
                   "\"timestamp\":%llu}\n",
                   id, slot, LLU(retry->seq), LLU(retry->log_index), retry->position, LLU(retry->timestamp_ms));
    }
    for (uint32_t i = 0; i < found->jobs_count; i++)
        put_job(lines, &found->jobs[i]);
    buf_printf(lines, "{\"slot\":%u,\"after_index\":%llu,\"through_index\":%llu,\"through_term\":%llu", slot,
               LLU(found->last_index), LLU(found->applied_index), LLU(found->applied_term));
    if (slot == 0 && found->rules.revision != 0) {
        struct buf rules = BUF_INIT;
        retention_rules_encode(&found->rules, &rules);
        buf_append_string(lines, ",\"rules\":\"");
        base64_append(lines, buf_bytes(&rules));
        buf_put_u8(lines, '"');
        buf_done(&rules);
    }
    buf_append_string(lines, "}\n");
}

/* The replica of the slot that has applied most entries, of those that serve reads. */
static struct machine *best_replica(struct world *world, slot_id slot)
{
    struct machine *best = NULL;
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        const struct slot_history *at = &machine->history->slots[slot];
        if (machine_is_live(machine) && !machine->history->was_damaged && !at->installing && !at->quarantined &&
            !at->amnesia && at->applied > 0 && (best == NULL || at->applied > best->history->slots[slot].applied))
            best = machine;
    }
    return best;
}

/* journal: saves the delete logs of all slots, in addition to earlier ones. */
enum step verb_journal(struct world *world, const struct words *words)
{
    (void)words;
    if (world->sim->journals == NULL)
        world->sim->journals = alloc_zero(sizeof(*world->sim->journals));
    struct journals *journals = world->sim->journals;
    if (world->options.is_on_rocks || journals->count == JOURNALS_MAX)
        return STEP_NOTHING;
    struct one_journal *journal = &journals->items[journals->count++];
    journal->lines = BUF_INIT;
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct machine *best = best_replica(world, slot);
        if (best == NULL)
            continue;
        struct memdisk *disk = memdisk_clone(best->disk); /* the original may have planned faults */
        struct store *store = open_disk(disk, world, best->id);
        struct backup_slot state;
        if (backup_read_slot(store, slot, &state, NULL) != OK || state.state != BACKUP_SLOT_WHOLE) {
            store_close(store); /* an install was interrupted by a crash: its reads are refused */
            memdisk_free(disk);
            continue;
        }
        struct msg *msg = msg_new(&(struct msg_options){.store = store, .slot_count = world->slots});
        struct arena arena;
        struct msg_deletes found;
        arena_init(&arena);
        enum err err =
            msg_list_deletes(msg, &(struct msg_deletes_query){.slot = slot, .is_journal = true}, &arena, &found, NULL);
        assert(err == OK && !found.more);
        put_deletes(&journal->lines, slot, &found);
        journal->slots[slot] = (struct covered){found.floor, found.applied_index};
        arena_done(&arena);
        msg_free(msg);
        store_close(store);
        memdisk_free(disk);
    }
    return STEP_OK;
}

/* Adds all journals, the newest first. */
static void read_journals(struct rescue_run *run)
{
    const struct journals *journals = run->world->sim->journals;
    struct why why = {0};
    for (uint32_t i = journals->count; i > 0; i--) {
        struct bytes lines = buf_bytes(&journals->items[i - 1].lines);
        while (lines.len > 0) {
            size_t len = (size_t)((const uint8_t *)memchr(lines.data, '\n', lines.len) - lines.data);
            if (journal_add_line(&run->journal, bytes_of(lines.data, len), run->world->slots, &why) != OK)
                world_fail(run->world, "I42: an invalid line of a journal: %s: %.*s", why.text, (int)len, lines.data);
            lines = bytes_of(lines.data + len + 1, lines.len - len - 1);
        }
    }
    if (journal_sort(&run->journal, &why) != OK)
        world_fail(run->world, "I42: journals do not fit together: %s", why.text);
}

/* Returns the index up to which the journals have every delete after `from`. *ret_end is the
 * index at which they end. */
static uint64_t covered_from(const struct rescue_run *run, slot_id slot, uint64_t from, uint64_t *ret_end)
{
    const struct journals *journals = run->has_journal ? run->world->sim->journals : NULL;
    uint64_t through = from;
    *ret_end = 0;
    for (uint32_t round = 0; journals != NULL && round < journals->count; round++) {
        for (uint32_t i = 0; i < journals->count; i++) {
            const struct covered *covered = &journals->items[i].slots[slot];
            if (covered->floor <= through && covered->through > through)
                through = covered->through;
            if (covered->through > *ret_end)
                *ret_end = covered->through;
        }
    }
    return through;
}

/* ---- expected contents -------------------------------------------------------------------------- */

/* The last entry in the source's log that the cluster has applied as well. Later ones may have
 * been replaced. */
static uint64_t common_index(struct rescue_run *run, slot_id slot, const struct rescue_source *source, uint64_t applied)
{
    struct witness *witness = run->world->sim->witness;
    const struct rescue_slot *at = &source->slots[slot];
    uint64_t common = applied;
    struct store_iter *iter = store_iter_entries(source->store, slot, common + 1, at->log_index);
    while (store_iter_next(iter)) {
        const struct raftlog_entry *row = store_iter_entry(iter);
        const struct witness_entry *entry = witness_at(witness, slot, row->index);
        if (!entry->is_applied || entry->term != row->term)
            break;
        common = row->index;
    }
    enum err err = store_iter_done(iter);
    assert(err == OK);
    return common;
}

static void check_channel(struct rescue_run *run, slot_id slot, const struct witness_channel *want, uint64_t common,
                          uint64_t deleted_through, bool is_exact)
{
    struct world *world = run->world;
    uint32_t shown = 0;
    uint64_t visible = 0, known = 0;
    struct arena arena;
    struct msg_page page;
    struct msg_channel figures;
    arena_init(&arena);
    const struct msg_page_query query = {.channel = want->name, .limit = MSG_PAGE_MAX_MESSAGES};
    enum err err = msg_get_page(run->msg, &query, &arena, &page, NULL);
    assert(err == OK && !page.more);
    err = msg_get_channel(run->msg, want->name, &arena, &figures, NULL);
    assert(err == OK);
    for (uint64_t seq = 1; seq <= want->last_seq; seq++) {
        const struct witness_message *message = &want->messages[seq - 1];
        bool is_known = message->append_index <= common;
        struct witness_text text = witness_text(message, common);
        bool lacks_text = witness_text(message, deleted_through).version > text.version;
        bool is_deleted = lacks_text || (message->delete_index != 0 && message->delete_index <= deleted_through);
        if (message->is_hole) /* no journal has it */
            is_deleted = is_known || (message->covered_index != 0 && message->covered_index <= deleted_through);
        while (shown < page.messages_count && page.messages[shown].seq < seq)
            shown++;
        bool is_shown = shown < page.messages_count && page.messages[shown].seq == seq &&
                        page.messages[shown].message_id == message->id;
        known += is_known || is_deleted;
        visible += is_known && !is_deleted;
        tally_add(&world->sim->events, "RESTORE_DELETES_EDITED", lacks_text && is_known);
        if (is_shown && (lacks_text || message_version(&page.messages[shown].body) < text.version ||
                         (is_exact && !witness_text_fits(text, &page.messages[shown].body))))
            world_fail(world, "I72: a restore shows a replaced text of seq %llu of '%c' in slot %u", LLU(seq),
                       want->name.id.data[0], slot);
        if (is_shown && is_deleted)
            world_fail(world, "I42: a restore shows seq %llu of '%c' in slot %u, deleted by %llu", LLU(seq),
                       want->name.id.data[0], slot, LLU(message->delete_index));
        if (is_exact && is_known && !is_deleted && !is_shown)
            world_fail(world, "I42: a restore lacks seq %llu of '%c' in slot %u", LLU(seq), want->name.id.data[0],
                       slot);
    }
    /* Also by an entry that only the recovery has applied. check_next_seq has its seqs. */
    bool was_forgotten = want->forget_index != 0 || (page.last_seq == 0 && visible == 0);
    if (known > 0 && !was_forgotten && page.last_seq < want->last_seq)
        world_fail(world, "I42: after a restore, '%c' in slot %u has last_seq %llu, not %llu", want->name.id.data[0],
                   slot, LLU(page.last_seq), LLU(want->last_seq));
    if (is_exact && (figures.message_count != visible || (!was_forgotten && figures.deleted_count != known - visible)))
        world_fail(world,
                   "I42: after a restore, '%c' in slot %u has %llu messages and %llu deleted ones, "
                   "not %llu and %llu",
                   want->name.id.data[0], slot, LLU(figures.message_count), LLU(figures.deleted_count), LLU(visible),
                   LLU(known - visible));
    arena_done(&arena);
}

/* The next message has a seq that the old cluster has not used, whether or not a source knows the channel. */
static void check_next_seq(struct rescue_run *run, slot_id slot, const struct witness_channel *want, uint64_t index)
{
    const struct message_body message = {.payload = bytes_of_string("next")};
    const struct command_part part = {.channel = want->name, .messages = &message, .messages_count = 1};
    struct blob *command = command_encode(&(struct command){.kind = COMMAND_APPEND, .append = {&part, 1}});
    struct msg_result *result = NULL;
    enum err err = msg_apply(run->msg, slot, index, 1, blob_bytes(command), &result, NULL);
    assert(err == OK && result->appends[0].err == OK);
    if (result->appends[0].seq <= want->last_seq)
        world_fail(run->world, "I42: after a restore, '%c' in slot %u uses seq %llu again", want->name.id.data[0], slot,
                   LLU(result->appends[0].seq));
    msg_result_free(result);
    blob_unref(command);
}

static const struct covered *newest_journal(const struct rescue_run *run, slot_id slot)
{
    const struct journals *journals = run->world->sim->journals;
    const struct covered *ret = &journals->items[0].slots[slot];
    for (uint32_t i = 1; i < journals->count; i++)
        ret = journals->items[i].slots[slot].through >= ret->through ? &journals->items[i].slots[slot] : ret;
    return ret;
}

/* A retry of a message that the newest journal has as deleted or edited stores nothing, even if the source never had it. */
static void check_retries(struct rescue_run *run, slot_id slot, uint64_t index)
{
    const struct covered *newest = newest_journal(run, slot);
    const struct witness_slot *at = &run->world->sim->witness->slots[slot];
    for (const struct witness_dedup *row = at->dedup; row < at->dedup + at->dedup_count; row++) {
        const struct witness_message *first = &row->channel->messages[row->seq - 1];
        struct witness_text text = witness_text(first, newest->through);
        bool is_edited = text.version > 1 && text.index > newest->floor;
        if (!is_edited &&
            (first->delete_index <= newest->floor || first->delete_index > newest->through || first->has_expired))
            continue;
        const struct message_body message = {
            .payload = row->payload, .from_uid = row->from_uid, .client_msg_no = row->client_msg_no};
        const struct command_part part = {.channel = row->channel->name, .messages = &message, .messages_count = 1};
        struct blob *command = command_encode(&(struct command){.kind = COMMAND_APPEND, .append = {&part, 1}});
        struct msg_result *result = NULL;
        enum err err = msg_apply(run->msg, slot, index++, 1, blob_bytes(command), &result, NULL);
        assert(err == OK);
        if (result->appends[0].err == OK && !result->appends[0].duplicate)
            world_fail(run->world, "I42: after a restore, a retry stores seq %llu of '%c' in slot %u again",
                       LLU(row->seq), part.channel.id.data[0], slot);
        msg_result_free(result);
        blob_unref(command);
    }
}

/* If a journal is newer than the source, the jobs block those whom they blocked in the newest journal. */
static void check_blocks(struct rescue_run *run, slot_id slot, const struct rescue_source *source)
{
    uint32_t from = 0, to = 0;
    journal_slot(&run->journal, slot, &from, &to);
    const struct journal_record *mark = from < to ? &run->journal.records[to - 1] : NULL;
    if (mark == NULL || mark->log_index <= source->slots[slot].log_index)
        return;
    struct arena arena;
    arena_init(&arena);
    for (uint32_t i = 0; i < mark->state->jobs_count; i++) {
        const struct msg_user_deletion *want = &mark->state->jobs[i];
        struct msg_user_deletions found;
        enum err err = msg_list_user_deletions(run->msg, slot, want->job, &arena, &found, NULL);
        assert(err == OK);
        if (found.count != 1 || found.items[0].blocks != want->blocks)
            world_fail(run->world, "I42: a restore lacks the job %.*s in slot %u, or its block differs",
                       (int)want->job.len, want->job.data, slot);
    }
    arena_done(&arena);
}

static void check_result(struct rescue_run *run, const struct rescue_report *report)
{
    struct witness *witness = run->world->sim->witness;
    run->msg = msg_new(&(struct msg_options){.store = run->result, .slot_count = run->world->slots});
    witness_check_restored_rules(witness, run->msg, run->journal.rules.revision);
    for (slot_id slot = 0; slot < run->world->slots; slot++) {
        if (report->slots[slot].source < 0)
            continue;
        const struct rescue_source *source = &run->sources[report->slots[slot].log_source];
        uint64_t applied = run->sources[report->slots[slot].source].slots[slot].applied.index;
        uint64_t shared = common_index(run, slot, source, applied), common = MIN(shared, report->slots[slot].log_end);
        /* An entry may have been applied by a write that failed and is on the disk all the same. */
        bool is_exact =
            common == source->slots[slot].log_index && (common == 0 || witness_at(witness, slot, common)->is_applied);
        uint64_t end, through = covered_from(run, slot, applied, &end);
        if (common < shared && !run->has_journal)
            world_fail(run->world, "I42: a recovery leaves out the entries after %llu in slot %u", LLU(common), slot);
        check_blocks(run, slot, source);
        witness_check_restored_consumers(witness, run->msg, slot, is_exact ? common : 0);
        tally_add(&run->world->sim->events, is_exact ? "RESTORED" : "RESTORED_TAIL", 1);
        for (uint32_t i = 0; i < witness->slots[slot].channels_count; i++)
            check_channel(run, slot, &witness->slots[slot].channels[i], common, common > through ? common : through,
                          is_exact);
        if (is_exact)
            witness_check_forgotten(witness, run->result, slot, MAX(common, through));
    }
    for (slot_id slot = 0; slot < run->world->slots; slot++)
        for (uint32_t i = 0; i < witness->slots[slot].channels_count; i++)
            check_next_seq(run, slot, &witness->slots[slot].channels[i], report->slots[slot].base_index + 1 + i);
    for (slot_id slot = 0; slot < run->world->slots && run->has_journal; slot++)
        check_retries(run, slot, report->slots[slot].base_index + 1 + WITNESS_CHANNELS_MAX);
    msg_free(run->msg);
}

/* A refusal is right if the journals end before a source does, or have a gap after its end. */
static void check_refused(struct rescue_run *run, const struct why *why)
{
    for (slot_id slot = 0; slot < run->world->slots; slot++) {
        int best = rescue_best(run->sources, run->count, slot);
        if (best < 0)
            continue;
        uint64_t applied = run->sources[best].slots[slot].applied.index, end;
        uint64_t through = covered_from(run, slot, applied, &end);
        if (end == 0 || end < applied || through < end)
            return;
    }
    if (run->journal.count > 0)
        world_fail(run->world, "I42: a restore is refused, although the journals are complete: %s", why->text);
}

/* ---- readers ------------------------------------------------------------------------------------ */

static void move_readers(struct readers *readers, struct store *store, struct world *world,
                         const struct rescue_options *options)
{
    struct msg *msg = msg_new(&(struct msg_options){.store = store, .slot_count = world->slots});
    tally_add(&world->sim->events, "READER_RESTORED",
              readers_move(readers, msg, cluster_identity_history(&options->cluster)));
    msg_free(msg);
}

/* Readers of the cluster sync with the result. The result is restored once more. Then they sync with that, and so do
 * readers that have missed the first restore. */
static void check_readers(struct rescue_run *run, struct memdisk *disk, struct rescue_options options)
{
    struct world *world = run->world;
    struct readers *early = readers_copy(world->sim->readers), *late = readers_copy(world->sim->readers);
    struct memdisk *backup = memdisk_clone(disk), *second = memdisk_new();
    struct store *source = open_disk(backup, world, 1), *result = open_disk(second, world, 1);
    struct rescue_source *sources;
    struct rescue_report report = {0};
    struct journal none;
    struct why why = {0};
    move_readers(early, run->result, world, &options);
    journal_init(&none);
    enum err err = rescue_open_stores(&source, 1, &sources, &why);
    assert(err == OK);
    options.sources = sources;
    options.sources_count = 1;
    options.needs_journal = false;
    options.cluster.id[0]++;
    if (rescue_fill(&options, &none, result, &report, &why) != OK) {
        world_fail(world, "I42: a second restore failed: %s", why.text);
    } else {
        move_readers(early, result, world, &options);
        move_readers(late, result, world, &options);
    }
    rescue_report_done(&report);
    rescue_close(sources, 1);
    journal_done(&none);
    store_close(result);
    memdisk_free(backup);
    memdisk_free(second);
    readers_free(early);
    readers_free(late);
}

static bool knows_cluster(const struct rescue_run *run)
{
    bool ret = false;
    for (uint32_t i = 0; i < run->count; i++)
        ret |= !cluster_identity_is_none(&run->sources[i].cluster);
    return ret;
}

static void build(struct rescue_run *run)
{
    struct why why = {0};
    struct rescue_report report = {0};
    struct memdisk *disk = memdisk_new();
    const struct rescue_options options = {.sources = run->sources,
                                           .sources_count = run->count,
                                           .node_id = 1,
                                           .cluster.id = {2},
                                           .address = "restored:1",
                                           .http_address = "",
                                           .needs_journal = run->has_journal,
                                           .accept_resurrection = !run->has_journal,
                                           .accept_missing_slots = true,
                                           .seq_margin = SEQ_MARGIN,
                                           .now_ms = 1,
                                           .cause = "restore",
                                           .reason = ""};
    run->result = open_disk(disk, run->world, 1);
    enum err err = rescue_fill(&options, &run->journal, run->result, &report, &why);
    if (err == OK && knows_cluster(run))
        check_readers(run, disk, options);
    if (err == OK)
        check_result(run, &report);
    else if (err == ERR_CONFLICT && run->has_journal)
        check_refused(run, &why);
    else
        world_fail(run->world, "I42: a restore failed: %s: %s", err_slug(err), why.text);
    rescue_report_done(&report);
    store_close(run->result);
    memdisk_free(disk);
}

static enum step run_rescue(struct rescue_run *run)
{
    struct why why = {0};
    if (run->count == 0)
        return STEP_NOTHING;
    journal_init(&run->journal);
    if (run->has_journal)
        read_journals(run);
    enum err err = rescue_open_stores(run->stores, run->count, &run->sources, &why);
    if (err != OK)
        world_fail(run->world, "I42: backups cannot be read: %s", why.text);
    else if (rescue_refuse_removed(run->sources, run->count, NULL) == OK)
        build(run);
    if (err == OK)
        rescue_close(run->sources, run->count);
    for (uint32_t i = 0; i < run->count; i++)
        memdisk_free(run->disks[i]);
    journal_done(&run->journal);
    return STEP_OK;
}

/* restore: uses all backups and all journals. */
enum step verb_restore(struct world *world, const struct words *words)
{
    struct rescue_run run = {.world = world, .has_journal = true};
    (void)words;
    if (world->sim->journals == NULL)
        return STEP_NOTHING;
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct history *history = world->machines[id].history;
        if (history->backup != NULL)
            add_source(&run, memdisk_clone(history->backup), id);
    }
    return run_rescue(&run);
}

/* recover N,..: uses the current disks of these nodes, without a journal. */
enum step verb_recover(struct world *world, const struct words *words)
{
    struct rescue_run run = {.world = world};
    uint64_t ids[WORLD_NODES_MAX];
    size_t count;
    if (words->words_count < 2 || !ids_parse(words->word[1], ids, WORLD_NODES_MAX, &count))
        return STEP_UNKNOWN;
    for (size_t i = 0; i < count; i++) {
        struct machine *machine = world_machine(world, ids[i]);
        if (machine == NULL)
            return STEP_UNKNOWN;
        if (!world->options.is_on_rocks && machine->disk->has_database && !machine->history->was_damaged)
            add_source(&run, memdisk_clone(machine->disk), machine->id);
    }
    return run_rescue(&run);
}
