/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `raft-log compact`, `delete-log collect` and `full-sync`. */
#include "base/map.h"
#include "ctl/common/plain.h"
#include "ctl/common/show.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* Prints a line on stderr for each slot that the reply lists as failed. Returns CTL_REFUSED if there is one. */
static int report_failed_slots(const json_t *root)
{
    const json_t *failed = json_object_get(root, "failed");
    JTREE_EACH (item, failed)
        ctl_fail(CTL_REFUSED, "slot %" PRIu64 " has failed: %s", jtree_get_u64(item, "slot", 0),
                 jtree_get_text(item, "detail", jtree_get_text(item, "code", "?")));
    return json_array_size(failed) > 0 ? CTL_REFUSED : CTL_OK;
}

/* Returns the number of entries that a compaction has removed from the log of one replica. */
static uint64_t count_removed(const json_t *item)
{
    uint64_t before = jtree_get_u64(item, "first_index_before", 0), after = jtree_get_u64(item, "first_index_after", 0);
    return after > before ? after - before : 0;
}

/* Prints the totals of a compaction in one line. `items` has the result of each replica. */
static int show_compacted_totals(const json_t *items)
{
    struct map *compacted_nodes = map_new(); /* the keys are the nodes that have removed entries */
    struct buf skip_reasons = BUF_INIT, out = BUF_INIT;
    uint64_t removed_entries = 0;

    JTREE_EACH (item, items) {
        uint64_t node = jtree_get_u64(item, "node", 0);
        const char *reason = jtree_get_text(item, "skipped_reason", NULL);
        removed_entries += count_removed(item);
        if (count_removed(item) > 0)
            map_put_u64(compacted_nodes, node, compacted_nodes); /* the map is a set: any value but NULL will do */

        /* Tell the user why a node has skipped a log, unless there was simply nothing to remove. */
        if (reason != NULL && strcmp(reason, "nothing_to_do") != 0)
            ctl_append_node_reason(node, reason, &skip_reasons);
    }

    buf_printf(&out, "removed %s from the Raft logs", client_plural(removed_entries, "entry").text);
    if (removed_entries > 0)
        buf_printf(&out, " of %s", client_plural(map_count(compacted_nodes), "node").text);
    if (skip_reasons.len > 0)
        buf_printf(&out, "; skipped logs of %s", buf_string(&skip_reasons));
    buf_append_string(&out, "\n");

    map_free(compacted_nodes, NULL);
    buf_done(&skip_reasons);
    return ctl_write_and_free(&out);
}

/* Prints the reply to `raft-log compact`: the totals, or with --wide or --slot, a row for each replica. */
static int show_compacted(struct ctl *ctl, const json_t *root)
{
    static const char *const headings[] = {">SLOT", ">NODE", ">REMOVED", ">FIRST KEPT", ">APPLIED", "SKIPPED"};
    const json_t *items = json_object_get(root, "items");
    if (!ctl->flags.is_wide && !ctl->flags.has_slot)
        return show_compacted_totals(items);

    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    JTREE_EACH (item, items) {
        ctl_add_u64(table, item, "slot");
        ctl_add_u64(table, item, "node");
        ctl_add_number(table, count_removed(item));
        ctl_add_u64(table, item, "first_index_after");
        ctl_add_u64(table, item, "applied_index");
        client_table_addf(table, "%s", ctl_plain_reason(jtree_get_text(item, "skipped_reason", "-")));
    }

    struct buf out = BUF_INIT;
    client_table_print(table, &out);
    client_table_free(table);
    return ctl_write_and_free(&out);
}

/* Sends a command's POST request, and frees `body`. Prints the reply as JSON if -o asks for that, and otherwise with
 * `show`. A successful reply can still list slots in which the command has failed; these are reported as errors. */
static int post_and_show(struct ctl *ctl, const char *path, json_t *body,
                         int (*show)(struct ctl *ctl, const json_t *root))
{
    json_t *root = NULL;
    int code = ctl_send(ctl, CLIENT_POST, path, body, /* ret_location */ NULL, &root);

    /* If the reply has an array "items", -o ndjson prints one line for each item. */
    const char *list = json_object_get(root, "items") != NULL ? "items" : NULL;

    if (code == CTL_OK)
        code = ctl->is_json ? ctl_write_tree(ctl, root, list) : show(ctl, root);
    if (code == CTL_OK)
        code = report_failed_slots(root);

    json_decref(root);
    return code;
}

/* Checks that exactly one of --slot and --all is given. */
static int check_slot_or_all(const struct ctl *ctl)
{
    if (ctl->flags.has_slot == ctl->flags.is_all)
        return ctl_fail(CTL_USAGE, "give either --slot N or --all");
    return CTL_OK;
}

int ctl_run_raft_log_compact(struct ctl *ctl)
{
    const struct ctl_flags *flags = &ctl->flags;
    int code = check_slot_or_all(ctl);
    if (code == CTL_OK && flags->has_through_index && !flags->has_slot)
        code = ctl_fail(CTL_USAGE, "--through-index needs --slot: each slot has its own log");

    if (code == CTL_OK)
        code = ctl_confirm(ctl,
                           "This deletes Raft log entries that the configured retention would keep. "
                           "A node that is down\nand misses them needs a copy of the data when it returns.",
                           "Delete them?");

    if (code == CTL_OK) {
        json_t *body =
            JTREE_OBJECT({"slot", flags->has_slot ? jtree_u64(flags->slot) : NULL}, {"keep", jtree_u64(flags->keep)},
                         {"through_index", flags->has_through_index ? jtree_u64(flags->through_index) : NULL});
        code = post_and_show(ctl, "/v1/admin/log:compact", body, show_compacted);
    }
    return code;
}

/* Prints the reply to `delete-log collect`: a table that says for each slot how many records were removed, and a
 * line of totals. A slot with nothing to report gets a row only with --wide or --slot. */
static int show_collected(struct ctl *ctl, const json_t *root)
{
    static const char *const headings[] = {">SLOT", ">REMOVED", ">UP TO INDEX", "KEPT FOR NODES"};
    const json_t *items = json_object_get(root, "items");
    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    bool shows_all = ctl->flags.is_wide || ctl->flags.has_slot;
    size_t unchanged_count = 0, held_back_count = 0;

    JTREE_EACH (item, items) {
        /* The record of a delete is kept while some node has not applied that delete. Such a node "holds back" the
         * collection, and is listed in "held_by". */
        const json_t *held_by = json_object_get(item, "held_by");
        bool is_held_back = json_array_size(held_by) > 0;

        /* If the floor has not moved, no record was removed. */
        bool is_unchanged =
            !is_held_back && jtree_get_u64(item, "floor_before", 0) == jtree_get_u64(item, "floor_after", 0);
        held_back_count += is_held_back;
        unchanged_count += is_unchanged;
        if (is_unchanged && !shows_all)
            continue;

        ctl_add_u64(table, item, "slot");
        ctl_add_u64(table, item, "removed_count");
        ctl_add_u64(table, item, "floor_after");
        ctl_add_value(table, held_by);
    }

    struct buf out = BUF_INIT;

    if (shows_all || unchanged_count < json_array_size(items))
        client_table_print(table, &out);
    buf_printf(&out, "%s: %zu unchanged, %zu held back by a node\n", client_plural(json_array_size(items), "slot").text,
               unchanged_count, held_back_count);
    client_table_free(table);
    return ctl_write_and_free(&out);
}

/* --force-floor also removes records that are not old enough, and so needs confirmation. */
int ctl_run_delete_log_collect(struct ctl *ctl)
{
    const struct ctl_flags *flags = &ctl->flags;
    int code = check_slot_or_all(ctl);

    if (code == CTL_OK && flags->forces_floor)
        code = ctl_confirm(ctl,
                           "This deletes records of the delete log regardless of their age. A "
                           "replica that is down and misses\nsome of them needs a full copy when it "
                           "returns.",
                           "Delete them?");

    if (code == CTL_OK) {
        json_t *body = JTREE_OBJECT({"force_floor", json_boolean(flags->forces_floor)},
                                    {"slot", flags->has_slot ? jtree_u64(flags->slot) : NULL});
        code = post_and_show(ctl, "/v1/admin/delete-log:collect", body, show_collected);
    }
    return code;
}

/* The callback of post_and_show for `full-sync`: prints that the node's replica is being replaced by a full install. */
static int show_full_sync(struct ctl *ctl, const json_t *root)
{
    struct buf out = BUF_INIT;
    buf_printf(&out,
               "slot %" PRIu64 ": node %" PRIu64 " receives a full copy; for its progress: lethectl replica list "
               "--slot %" PRIu64 "\n",
               jtree_get_u64(root, "slot", 0), jtree_get_u64(root, "node", 0), jtree_get_u64(root, "slot", 0));
    (void)ctl;
    return ctl_write_and_free(&out);
}

int ctl_run_full_sync(struct ctl *ctl)
{
    uint64_t slot = 0, node = 0;
    char path[80];
    int code = ctl_parse_slot(ctl->words[0], &slot);
    if (code == CTL_OK)
        code = ctl_find_node(ctl, ctl->words[1], &node);
    if (code != CTL_OK)
        return code;

    code = ctl_confirm(ctl,
                       "This deletes the node's replica of the slot and copies the leader's. "
                       "Until it is complete, the node does\nnot serve reads of the slot.",
                       "Replace the replica?");
    if (code != CTL_OK)
        return code;

    snprintf(path, sizeof(path), "/v1/admin/slots/%" PRIu64 ":full-sync", slot);
    return post_and_show(ctl, path, JTREE_OBJECT({"node", jtree_u64(node)}), show_full_sync);
}
