/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `log compact`, `log collect` and `full-sync`, which maintain the Raft logs, the delete log and
 * replicas. */
#include "ctl/common/show.h"

#include <stdio.h>
#include <string.h>

/* Prints failures on stderr, one per line, and returns the exit code. */
static int print_failed(const json_t *root)
{
    const json_t *failed = json_object_get(root, "failed");
    JTREE_EACH (item, failed) {
        struct buf text = BUF_INIT;
        ctl_print_value(item, &text);
        ctl_fail(CTL_REFUSED, "failed: %s", buf_string(&text));
        buf_done(&text);
    }
    return json_array_size(failed) > 0 ? CTL_REFUSED : CTL_OK;
}

/* Prints the totals of a log compaction in one line. */
static int show_compacted_totals(const json_t *items)
{
    uint64_t entries = 0, compacted = 0, skipped = 0;
    JTREE_EACH (item, items) {
        const char *reason = jtree_get_text(item, "skipped_reason", NULL);
        if (reason == NULL) {
            entries += jtree_get_u64(item, "first_index_after", 0) - jtree_get_u64(item, "first_index_before", 0);
            compacted++;
        } else if (strcmp(reason, "nothing_to_do") != 0) {
            skipped++;
        }
    }
    struct buf out = BUF_INIT;
    buf_printf(&out, "truncated the logs of %s by %s", client_plural(compacted, "replica").text,
               client_plural(entries, "entry").text);
    if (skipped > 0)
        buf_printf(&out, "; skipped %s (see --wide)", client_plural(skipped, "replica").text);
    buf_printf(&out, "\n");
    return ctl_write_take(&out);
}

static int show_compacted(struct ctl *ctl, const json_t *root)
{
    static const char *const heads[] = {">SLOT", ">NODE", ">FIRST BEFORE", ">AFTER", ">APPLIED", "SKIPPED"};
    const json_t *items = json_object_get(root, "items");
    if (!ctl->flags.is_wide && !ctl->flags.has_slot)
        return show_compacted_totals(items);
    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    JTREE_EACH (item, items) {
        ctl_add_u64(table, item, "slot");
        ctl_add_u64(table, item, "node");
        ctl_add_u64(table, item, "first_index_before");
        ctl_add_u64(table, item, "first_index_after");
        ctl_add_u64(table, item, "applied_index");
        ctl_add_text(table, item, "skipped_reason");
    }
    struct buf out = BUF_INIT;
    client_table_print(table, &out);
    client_table_free(table);
    return ctl_write_take(&out);
}

/* Posts and frees body, and shows the reply, as JSON or with show. */
static int post_and_show(struct ctl *ctl, const char *path, json_t *body,
                         int (*show)(struct ctl *ctl, const json_t *root))
{
    json_t *root = NULL;
    int code = ctl_send(ctl, CLIENT_POST, path, body, NULL, &root);
    const char *list = json_object_get(root, "items") != NULL ? "items" : NULL;
    if (code == CTL_OK)
        code = ctl->is_json ? ctl_write_tree(ctl, root, list) : show(ctl, root);
    if (code == CTL_OK)
        code = print_failed(root);
    json_decref(root);
    return code;
}

static int check_scope(const struct ctl *ctl)
{
    if (ctl->flags.has_slot == ctl->flags.is_all)
        return ctl_fail(CTL_USAGE, "give either --slot N or --all");
    return CTL_OK;
}

int ctl_run_log_compact(struct ctl *ctl)
{
    const struct ctl_flags *flags = &ctl->flags;
    int code = check_scope(ctl);
    if (code == CTL_OK && flags->has_through_index && !flags->has_slot)
        code = ctl_fail(CTL_USAGE, "--through-index needs --slot: each slot has its own log");
    if (code == CTL_OK)
        code = ctl_confirm(ctl,
                           "This deletes Raft log entries that the configured retention would keep. "
                           "A replica that is down\nand misses them needs a delta or a full copy "
                           "when it returns.",
                           "Delete them?");
    if (code == CTL_OK) {
        json_t *body =
            JTREE_OBJECT({"slot", flags->has_slot ? jtree_u64(flags->slot) : NULL}, {"keep", jtree_u64(flags->keep)},
                         {"through_index", flags->has_through_index ? jtree_u64(flags->through_index) : NULL});
        code = post_and_show(ctl, "/v1/admin/log:compact", body, show_compacted);
    }
    return code;
}

static int show_collected(struct ctl *ctl, const json_t *root)
{
    static const char *const heads[] = {">SLOT", ">FLOOR BEFORE", ">AFTER", ">REMOVED", "HELD BY"};
    const json_t *items = json_object_get(root, "items");
    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    size_t idle = 0, held = 0;
    JTREE_EACH (item, items) {
        const json_t *held_by = json_object_get(item, "held_by");
        bool is_idle = jtree_get_u64(item, "floor_before", 0) == jtree_get_u64(item, "floor_after", 0);
        held += json_array_size(held_by) > 0;
        if (is_idle && json_array_size(held_by) == 0 && !ctl->flags.is_wide && !ctl->flags.has_slot) {
            idle++;
            continue;
        }
        ctl_add_u64(table, item, "slot");
        ctl_add_u64(table, item, "floor_before");
        ctl_add_u64(table, item, "floor_after");
        ctl_add_u64(table, item, "removed");
        ctl_add_value(table, held_by);
    }
    struct buf out = BUF_INIT;
    if (idle < json_array_size(items))
        client_table_print(table, &out);
    buf_printf(&out, "%s: %zu unchanged, %zu held back by a node\n", client_plural(json_array_size(items), "slot").text,
               idle, held);
    client_table_free(table);
    return ctl_write_take(&out);
}

int ctl_run_log_collect(struct ctl *ctl)
{
    const struct ctl_flags *flags = &ctl->flags;
    int code = check_scope(ctl);
    if (code == CTL_OK && flags->is_forced)
        code = ctl_confirm(ctl,
                           "This deletes records of the delete log regardless of their age. A "
                           "replica that is down and misses\nsome of them needs a full copy when it "
                           "returns.",
                           "Delete them?");
    if (code == CTL_OK) {
        json_t *body = JTREE_OBJECT({"force_floor", json_boolean(flags->is_forced)},
                                    {"slot", flags->has_slot ? jtree_u64(flags->slot) : NULL});
        code = post_and_show(ctl, "/v1/admin/delete-log:collect", body, show_collected);
    }
    return code;
}

static int show_full_sync(struct ctl *ctl, const json_t *root)
{
    struct buf out = BUF_INIT;
    buf_printf(&out,
               "slot %llu: node %llu receives a full copy; for its progress: lethectl replicas "
               "--slot %llu\n",
               (unsigned long long)jtree_get_u64(root, "slot", 0), (unsigned long long)jtree_get_u64(root, "node", 0),
               (unsigned long long)jtree_get_u64(root, "slot", 0));
    (void)ctl;
    return ctl_write_take(&out);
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
    snprintf(path, sizeof(path), "/v1/admin/slots/%llu:full-sync", (unsigned long long)slot);
    return post_and_show(ctl, path, JTREE_OBJECT({"node", jtree_u64(node)}), show_full_sync);
}
