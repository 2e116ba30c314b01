/* SPDX-License-Identifier: Apache-2.0 */
/* Reports of the survey and of the new data directory, as text and as JSON. */
#include <inttypes.h>
#include <stdio.h>

#include "base/hash.h"
#include "rescue/rescue.h"
#include "text/jtree.h"

static bool is_voter(const node_id *voters, uint8_t count, node_id id)
{
    for (uint8_t i = 0; i < count; i++)
        if (voters[i] == id)
            return true;
    return false;
}

/* The voters, followed by those that are only in the old configuration. */
static json_t *voters_json(const struct raft_config *config)
{
    json_t *voters = jtree_u64s(config->voters, config->voters_count);
    for (uint8_t i = 0; i < config->voters_old_count; i++)
        if (!is_voter(config->voters, config->voters_count, config->voters_old[i]))
            json_array_append_new(voters, jtree_u64(config->voters_old[i]));
    return voters;
}

static json_t *incarnation_json(uint64_t incarnation)
{
    char text[24];
    snprintf(text, sizeof(text), "%016" PRIx64, incarnation);
    return jtree_text(text);
}

/* ---- survey -------------------------------------------------------------------------------------------- */

void rescue_print_survey(const struct rescue_source *sources, uint32_t count, struct buf *out)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct store_identity *of = &sources[i].identity;
        buf_printf(out, "node %" PRIu64 " of cluster '%s', %s '%s'\n", of->node_id, of->cluster_id,
                   sources[i].is_backup ? "backup" : "folder", sources[i].dir);
    }
    buf_printf(out, "%4s  %5s  %8s  %12s  %12s  %12s  %-32s  %-10s  %s\n", "SLOT", "NODE", "TERM", "LAST", "APPLIED",
               "LAST_DELETE", "DIGEST", "STATE", "MEMBERS");
    bool has_stale = false;
    for (uint32_t slot = 0; slot < sources[0].identity.slot_count; slot++) {
        int best = rescue_best(sources, count, slot);
        char mark = rescue_may_be_stale(sources, count, slot) ? '?' : '*';
        has_stale |= mark == '?';
        for (uint32_t i = 0; i < count; i++) {
            const struct rescue_slot *at = &sources[i].slots[slot];
            char digest[HASH128_HEX_SIZE];
            hash128_hex(at->applied.digest, digest);
            buf_printf(out,
                       "%4u  %4" PRIu64 "%c  %8" PRIu64 "  %12" PRIu64 "  %12" PRIu64 "  %12" PRIu64 "  %s  %-10s  ",
                       slot, sources[i].identity.node_id, best == (int)i ? mark : ' ', at->log_term, at->log_index,
                       at->applied.index, at->last_delete, digest, at->state);
            json_t *voters = voters_json(&at->config);
            for (size_t k = 0; k < json_array_size(voters); k++)
                buf_printf(out, "%s%lld", k == 0 ? "" : ",", json_integer_value(json_array_get(voters, k)));
            json_decref(voters);
            buf_append_string(out, "\n");
        }
    }
    buf_append_string(out, "* the most recent state of the slot, which a recovery would use\n");
    if (has_stale)
        buf_append_string(out, "? the same, but it may be stale, because the slot has moved or was moving\n");
}

static json_t *slot_json(const struct rescue_slot *at, uint32_t slot)
{
    char digest[HASH128_HEX_SIZE];
    hash128_hex(at->applied.digest, digest);
    return JTREE_OBJECT({"slot", jtree_u64(slot)}, {"state", jtree_text(at->state)}, {"term", jtree_u64(at->log_term)},
                        {"last_index", jtree_u64(at->log_index)}, {"hard_term", jtree_u64(at->hard_term)},
                        {"applied_index", jtree_u64(at->applied.index)}, {"applied_term", jtree_u64(at->applied.term)},
                        {"digest", jtree_text(digest)}, {"last_delete", jtree_u64(at->last_delete)},
                        {"members", voters_json(&at->config)});
}

static json_t *source_json(const struct rescue_source *source)
{
    const struct store_identity *of = &source->identity;
    json_t *members = json_array(), *slots = json_array();
    for (uint32_t i = 0; i < source->table.rows_count; i++)
        if (members_is_live(&source->table.rows[i]))
            json_array_append_new(members, jtree_u64(source->table.rows[i].id));
    for (uint32_t slot = 0; slot < of->slot_count; slot++)
        json_array_append_new(slots, slot_json(&source->slots[slot], slot));
    return JTREE_OBJECT({"node", jtree_u64(of->node_id)}, {"dir", jtree_text(source->dir)},
                        {"cluster_id", jtree_text(of->cluster_id)}, {"incarnation", incarnation_json(of->incarnation)},
                        {"backup", json_boolean(source->is_backup)}, {"created_at", jtree_u64(source->created_ms)},
                        {"members", members}, {"slots", slots});
}

void rescue_print_survey_json(const struct rescue_source *sources, uint32_t count, struct buf *out)
{
    json_t *list = json_array(), *nodes = json_array();
    for (uint32_t i = 0; i < count; i++)
        json_array_append_new(list, source_json(&sources[i]));
    for (uint32_t slot = 0; slot < sources[0].identity.slot_count; slot++) {
        int best = rescue_best(sources, count, slot);
        json_array_append_new(nodes, jtree_u64(best < 0 ? 0 : sources[best].identity.node_id));
    }
    jtree_append_take(out, JTREE_OBJECT({"sources", list}, {"best", nodes}));
    buf_append_string(out, "\n");
}

/* ---- report ----------------------------------------------------------------------------------------------- */

/* Shows whether others knew a higher index, so that data may be missing in the new directory. */
static json_t *others_json(const struct rescue_options *options, uint32_t slot)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < options->sources_count; i++) {
        const struct rescue_slot *at = &options->sources[i].slots[slot];
        json_t *json =
            JTREE_OBJECT({"node", jtree_u64(options->sources[i].identity.node_id)}, {"state", jtree_text(at->state)},
                         {"term", jtree_u64(at->log_term)}, {"last_index", jtree_u64(at->log_index)},
                         {"applied_index", jtree_u64(at->applied.index)});
        json_array_append_new(list, json);
    }
    return list;
}

static json_t *slot_report_json(const struct rescue_options *options, const struct rescue_slot_report *slot,
                                uint32_t number)
{
    node_id from = slot->source < 0 ? 0 : options->sources[slot->source].identity.node_id;
    return JTREE_OBJECT({"slot", jtree_u64(number)}, {"from_node", jtree_nonzero(from)},
                        {"applied_index", jtree_u64(slot->applied)}, {"log_entries", jtree_u64(slot->entries)},
                        {"deletes_replayed", jtree_u64(slot->deletes)}, {"channels_raised", jtree_u64(slot->channels)},
                        {"messages_dropped", jtree_u64(slot->dropped)}, {"base_index", jtree_u64(slot->base_index)},
                        {"unknown_deletes_min", jtree_u64(slot->unknown_min)},
                        {"unknown_deletes_max", jtree_known(slot->unknown_max != UINT64_MAX, slot->unknown_max)},
                        {"sources", others_json(options, number)});
}

void rescue_print_report(const struct rescue_options *options, const struct rescue_report *report, struct buf *out)
{
    static const char *const may_be_missing[] = {
        "writes after the last index of each slot that only other nodes had", "deletes after the end of the journal",
        "backups that neither the journal nor a source knows: certificates do not list them",
        "channels that were created later: their next message gets a seq above seq_base"};
    const struct rescue_source *first = rescue_first_member(options->sources, options->sources_count);
    json_t *missing = json_array(), *slots = json_array();
    for (size_t i = 0; i < ARRAY_LEN(may_be_missing); i++)
        json_array_append_new(missing, jtree_text(may_be_missing[i]));
    for (uint32_t i = 0; i < report->slots_count; i++)
        json_array_append_new(slots, slot_report_json(options, &report->slots[i], i));
    json_t *json = JTREE_OBJECT(
        {"cause", jtree_text(options->cause)}, {"reason", jtree_text(options->reason)},
        {"cluster_id", jtree_text(options->sources[0].identity.cluster_id)},
        {"from_identity", jtree_text(cluster_identity_text(&first->cluster).text)},
        {"identity", jtree_text(cluster_identity_text(&options->cluster).text)}, {"node", jtree_u64(options->node_id)},
        {"incarnation", incarnation_json(options->incarnation)}, {"at", jtree_u64(options->now_ms)},
        {"seq_margin", jtree_u64(options->seq_margin)}, {"seq_base", jtree_u64(report->seq_base)},
        {"log_entries", jtree_u64(report->entries)}, {"deletes_replayed", jtree_u64(report->deletes)},
        {"channels_raised", jtree_u64(report->channels)}, {"messages_dropped", jtree_u64(report->dropped)},
        {"journal_records", jtree_u64(report->journal_records)},
        {"journal_last_at", jtree_u64(report->journal_last_ms)},
        {"unknown_deletes_min", jtree_u64(report->unknown_min)},
        {"unknown_deletes_max", jtree_known(report->unknown_max != UINT64_MAX, report->unknown_max)},
        {"old_backups", jtree_u64(report->backups)},
        {"nodes_with_unknown_backups", jtree_u64(report->unknown_catalogs)}, {"may_be_missing", missing},
        {"slots", slots});
    jtree_append_take(out, json);
    buf_append_string(out, "\n");
}
