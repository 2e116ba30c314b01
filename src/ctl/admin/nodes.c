/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that change the cluster: `node ...`, `replica set-count`, `upgrade` and `leader balance`. For a change
 * of nodes, the command first shows the server's plan (a dry run). After confirmation, it requests the change and
 * shows the progress of its job. */
#include "base/name.h"
#include "client/url.h"
#include "ctl/common/jobs.h"
#include "ctl/common/show.h"
#include "text/number.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { SHOWN_MOVES = 12, ADDRESS_MAX_BYTES = 255, REPLICAS_MAX = 7 };

/* A request that changes the cluster's nodes, with the warning and the question that are shown before it is sent. */
struct change {
    enum client_method method;
    struct buf path;
    json_t *body; /* owned; NULL with DELETE */
    const char *harm, *question;
};

/* Returns whether text ends with a host that is not empty, a colon, and a port from 1 to 65535. */
static bool has_host_and_port(const char *text)
{
    const char *colon = strrchr(text, ':');
    if (colon == NULL || colon == text || colon[-1] == '@')
        return false;

    uint64_t port = 0;
    return number_parse(bytes_of_string(colon + 1), UINT16_MAX, &port) && port != 0;
}

/* Parses "[NAME@]HOST:PORT". */
static int parse_member(const char *text, char ret_name[NAME_SIZE], const char **ret_address)
{
    struct why why = {0};
    if (!has_host_and_port(text) || strlen(text) > ADDRESS_MAX_BYTES)
        return ctl_fail(CTL_USAGE, "'%s' is not [NAME@]HOST:PORT, as in host4:11110, with the port of cluster.listen",
                        text);

    return name_split_member(text, ret_name, ret_address, &why) == OK ? CTL_OK : ctl_fail(CTL_USAGE, "%s", why.text);
}

/* ---- the placement ------------------------------------------------------------------------------- */

/* Appends a table of the first SHOWN_MOVES slots that move. */
static void add_moves(const json_t *moves, struct buf *out)
{
    static const char *const heads[] = {">SLOT", "FROM NODES", "TO NODES"};
    size_t count = json_array_size(moves);
    if (count == 0)
        return;

    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    size_t shown = 0;
    JTREE_EACH (move, moves) {
        if (shown++ == SHOWN_MOVES)
            break;
        ctl_add_u64(table, move, "slot");
        ctl_add_value(table, json_object_get(move, "from_nodes"));
        ctl_add_value(table, json_object_get(move, "to_nodes"));
    }

    client_table_print(table, out);
    client_table_free(table);
    if (count > SHOWN_MOVES)
        buf_printf(out, "and %zu more, see -o json\n", count - SHOWN_MOVES);
}

/* Appends how many of the nodes that are up may fail without an outage, and whether more replicas would raise that
 * number. */
static void add_losses(const json_t *placement, struct buf *out)
{
    uint64_t slots = jtree_get_u64(placement, "slot_count", 0), held = 0, nodes = 0;

    /* The replicas that all nodes hold together, divided by the slots, give the replicas of each slot. */
    JTREE_EACH (node, json_object_get(placement, "nodes")) {
        uint64_t its_slots =
            jtree_get_u64(node, "new_slot_count", 0); /* none, if it was down when the replicas changed */
        held += its_slots;
        if (its_slots > 0 && strcmp(jtree_get_text(node, "state", ""), "active") == 0)
            nodes++;
    }
    if (slots == 0 || held < slots)
        return;

    uint64_t replicas = held / slots, majority = replicas / 2 + 1;
    uint64_t up = jtree_get_u64(placement, "up_replica_count", 0);
    buf_printf(out, "with %s of each slot, ", client_plural(replicas, "replica").text);
    if (up < majority) {
        buf_printf(out, "of which some slots have only %" PRIu64 " up, these slots have no majority\n", up);
        return;
    }

    uint64_t losses = up - majority;
    uint64_t next = 2 * (losses + 1) + 1; /* the number of replicas that survives one more loss */
    if (up < replicas)
        buf_printf(out, "of which some slots have only %" PRIu64 " up, ", up);
    buf_printf(out, "the cluster survives the loss of %s",
               losses == 0 ? "no node" : client_plural(losses, "node").text);
    if (up == replicas && next <= MIN(nodes, REPLICAS_MAX))
        buf_printf(out, "; to survive %" PRIu64 ", run 'lethectl replica set-count %" PRIu64 "'", losses + 1, next);
    buf_append_string(out, "\n");
}

static void print_placement(const json_t *root, struct buf *out)
{
    static const char *const heads[] = {">NODE", "NAME", "STATE", "ZONE", ">SLOTS BEFORE", ">AFTER"};
    const json_t *nodes = json_object_get(root, "nodes");
    size_t moves = json_array_size(json_object_get(root, "moves"));
    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));

    JTREE_EACH (node, nodes) {
        ctl_add_u64(table, node, "id");
        ctl_add_text(table, node, "name");
        ctl_add_text(table, node, "state");
        ctl_add_text(table, node, "zone");
        ctl_add_u64(table, node, "old_slot_count");
        ctl_add_u64(table, node, "new_slot_count");
    }
    client_table_print(table, out);
    client_table_free(table);

    if (moves > 0)
        buf_printf(out, "%s to move\n", client_plural(moves, "slot").text);
    else
        buf_append_string(out, "no slots to move\n");
    add_moves(json_object_get(root, "moves"), out);
    add_losses(root, out);
}

static int show_placement(struct ctl *ctl, const json_t *root)
{
    if (ctl->is_json)
        return ctl_write_tree(ctl, root, NULL);
    struct buf out = BUF_INIT;
    print_placement(root, &out);
    return ctl_write_take(&out);
}

int ctl_run_placement_show(struct ctl *ctl)
{
    json_t *root = NULL;
    int code = ctl_get(ctl, "/v1/admin/placement", &root);
    if (code == CTL_OK)
        code = show_placement(ctl, root);
    json_decref(root);
    return code;
}

/* ---- changes ------------------------------------------------------------------------------------- */

/* Sends the change, or its dry run. *ret_job gets the path of the job that carries it out, such as
 * "/v1/jobs/members-12", or is empty if there is nothing to wait for. */
static int send_change(struct ctl *ctl, struct change *change, bool is_dry_run, struct buf *ret_job, json_t **ret_root)
{
    struct buf path = BUF_INIT;
    buf_clear(ret_job);
    buf_append_bytes(&path, buf_bytes(&change->path));

    if (change->body != NULL)
        json_object_set_new(change->body, "dry_run", json_boolean(is_dry_run));
    else if (is_dry_run)
        client_url_append_query(&path, "dry_run", "true");

    int code = ctl_send(ctl, change->method, buf_string(&path), json_incref(change->body), ret_job, ret_root);
    buf_done(&path);
    return code;
}

/* Waits for the job of the change, if one is running, and shows what it did. `plan` is the server's reply to the
 * request for the change. */
static int follow_change(struct ctl *ctl, struct buf *job_path, const json_t *plan)
{
    json_t *job = NULL;
    struct buf out = BUF_INIT;
    size_t moves = json_array_size(json_object_get(plan, "moves"));
    int code = CTL_OK;

    if (job_path->len > 0)
        code = ctl_job_follow(ctl, buf_string(job_path), &job);

    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_tree(ctl, job != NULL ? job : plan, NULL);
    } else if (code == CTL_OK) {
        uint64_t started_ms = jtree_get_u64(job, "started_at", 0);
        buf_printf(&out, "done: %s moved", client_plural(moves, "slot").text);
        if (jtree_get_u64(job, "ended_at", 0) >= started_ms && started_ms != 0) {
            buf_append_string(&out, " in ");
            ctl_print_duration(jtree_get_u64(job, "ended_at", 0) - started_ms, &out);
        }
        buf_append_string(&out, "\n");
        code = ctl_write(buf_bytes(&out));

        buf_clear(&out);
        add_losses(plan, &out);
        ctl_print_stderr("%s", buf_string(&out));
    }

    json_decref(job);
    buf_done(&out);
    return code;
}

/* Sends the dry run of the change, and shows its plan. Without --dry-run, also asks for confirmation. */
static int preview(struct ctl *ctl, struct change *change)
{
    json_t *plan = NULL;
    struct buf job = BUF_INIT;
    int code = send_change(ctl, change, true, &job, &plan);
    buf_done(&job);

    if (code == CTL_OK && ctl->flags.is_dry_run) {
        code = show_placement(ctl, plan);
    } else if (code == CTL_OK) {
        struct buf text = BUF_INIT;
        print_placement(plan, &text);
        ctl_print_stderr("%s", buf_string(&text));
        buf_done(&text);
        code = ctl_confirm(ctl, change->harm, change->question);
    }

    json_decref(plan);
    return code;
}

/* Shows the plan and asks for confirmation (unless --yes is given), sends the change and follows its job. Frees
 * change->path and change->body. */
static int run_change(struct ctl *ctl, struct change *change)
{
    json_t *root = NULL;
    struct buf job = BUF_INIT;
    int code = CTL_OK;
    if (ctl->flags.is_dry_run || !ctl->flags.is_yes)
        code = preview(ctl, change);

    if (code == CTL_OK && !ctl->flags.is_dry_run) {
        code = send_change(ctl, change, false, &job, &root);
        if (code == CTL_OK)
            code = ctl->flags.is_no_wait ? show_placement(ctl, root) : follow_change(ctl, &job, root);
    }

    json_decref(root);
    buf_done(&job);
    buf_done(&change->path);
    json_decref(change->body);
    return code;
}

/* Adds the node `member`, which is "[NAME@]HOST:PORT". `replaces` is the id of the node that it replaces, or 0. */
static int add_node(struct ctl *ctl, uint64_t replaces, const char *member)
{
    char name[NAME_SIZE];
    const char *address = NULL;
    int code = parse_member(member, name, &address);
    if (code != CTL_OK)
        return code;

    struct change change = {
        .method = CLIENT_POST,
        .path = BUF_INIT,
        .harm = replaces != 0 ? "The old node is removed permanently: its id and its data cannot be used again."
                              : "The new node receives copies of its share of the slots.",
        .question = replaces != 0 ? "Replace the node?" : "Add the node?"};
    buf_append_string(&change.path, "/v1/admin/nodes");
    change.body = JTREE_OBJECT({"name", jtree_text(name)}, {"address", jtree_text(address)},
                               {"zone", ctl->flags.zone != NULL ? jtree_text(ctl->flags.zone) : NULL},
                               {"replaces", replaces != 0 ? jtree_u64(replaces) : NULL});
    return run_change(ctl, &change);
}

int ctl_run_node_add(struct ctl *ctl)
{
    return add_node(ctl, 0, ctl->words[0]);
}

/* Prints what is left to do after a node has been removed. */
static void remind_of_disk(const struct ctl *ctl)
{
    if (!ctl->flags.is_dry_run)
        ctl_print_stderr("The disk of the removed node still has messages, and later deletes do not reach them.\n"
                         "When the change is done, stop the node and erase its data directory.\n");
}

int ctl_run_node_replace(struct ctl *ctl)
{
    uint64_t old = 0;
    int code = ctl_find_node(ctl, ctl->words[0], &old);
    if (code == CTL_OK)
        code = add_node(ctl, old, ctl->words[1]);
    if (code == CTL_OK)
        remind_of_disk(ctl);
    return code;
}

/* Changes the node that the first argument names. verb is the action in the API's path, or NULL to remove the node. */
static int change_node(struct ctl *ctl, const char *verb, const char *harm, const char *question)
{
    uint64_t id = 0;
    int code = ctl_find_node(ctl, ctl->words[0], &id);
    if (code != CTL_OK)
        return code;

    struct change change = {.method = CLIENT_DELETE, .path = BUF_INIT, .harm = harm, .question = question};
    buf_printf(&change.path, "/v1/admin/nodes/%" PRIu64, id);
    if (verb != NULL) {
        change.method = CLIENT_POST;
        change.body = json_object();
        buf_printf(&change.path, ":%s", verb);
    }
    return run_change(ctl, &change);
}

int ctl_run_node_drain(struct ctl *ctl)
{
    return change_node(ctl, "drain",
                       "Leaders and replicas move away from the node, as far as other nodes can hold "
                       "them.",
                       "Drain the node?");
}

int ctl_run_node_undrain(struct ctl *ctl)
{
    return change_node(ctl, "undrain", "The node receives copies of its share of the slots.", "Undrain the node?");
}

int ctl_run_node_remove(struct ctl *ctl)
{
    int code = change_node(ctl, NULL, "The node is removed permanently: its id and its data cannot be used again.",
                           "Remove the node?");
    if (code == CTL_OK)
        remind_of_disk(ctl);
    return code;
}

int ctl_run_replica_set_count(struct ctl *ctl)
{
    uint64_t count = 0;
    if (!number_parse(bytes_of_string(ctl->words[0]), REPLICAS_MAX, &count) || count == 0)
        return ctl_fail(CTL_USAGE, "'%s' is not a number of replicas from 1 to %d", ctl->words[0], REPLICAS_MAX);

    struct change change = {.method = CLIENT_POST,
                            .path = BUF_INIT,
                            .body = JTREE_OBJECT({"replica_count", jtree_u64(count)}),
                            .harm = "Nodes receive copies of slots, or remove theirs.",
                            .question = "Change the number of replicas?"};
    buf_append_string(&change.path, "/v1/admin/placement");
    int code = run_change(ctl, &change);

    if (code == CTL_OK && !ctl->flags.is_dry_run)
        ctl_print_stderr(
            "Set cluster.replica_count to %" PRIu64 " on all nodes, because a restore uses it.\n"
            "Keep a copy of your file of keys for earlier certificates. With more replicas than before, append "
            "'lethectl key list' to the file. With fewer, begin a new one.\n",
            count);
    return code;
}

/* ---- upgrades --------------------------------------------------------------------------------------- */

/* Sends the request, or its dry run. The reply replaces *ret_root. */
static int finalize_upgrade(struct ctl *ctl, bool is_dry_run, json_t **ret_root)
{
    json_decref(*ret_root);
    *ret_root = NULL;
    json_t *body = JTREE_OBJECT({"dry_run", json_boolean(is_dry_run)});
    return ctl_send(ctl, CLIENT_POST, "/v1/admin/upgrade:finalize", body, NULL, ret_root);
}

int ctl_run_upgrade_finalize(struct ctl *ctl)
{
    json_t *root = NULL;
    struct buf out = BUF_INIT;

    /* The dry run comes first, so that the user is not asked to confirm an upgrade that the server refuses. */
    int code = finalize_upgrade(ctl, true, &root);
    if (code == CTL_OK && !ctl->flags.is_dry_run) {
        code = ctl_confirm(ctl,
                           "You cannot return to the previous version after this: nodes that run it "
                           "can no longer join.",
                           "Finalize the upgrade?");
        if (code == CTL_OK)
            code = finalize_upgrade(ctl, false, &root);
    }

    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_tree(ctl, root, NULL);
    } else if (code == CTL_OK) {
        buf_printf(&out, "feature level %" PRIu64 " %s enabled\n", jtree_get_u64(root, "feature_level", 0),
                   ctl->flags.is_dry_run ? "would be" : "is");
        code = ctl_write(buf_bytes(&out));
    }

    json_decref(root);
    buf_done(&out);
    return code;
}

/* ---- leader balance ------------------------------------------------------------------------------- */

static int show_balance(struct ctl *ctl, const json_t *root)
{
    static const char *const heads[] = {">SLOT", ">FROM", ">TO", "RESULT"};
    const json_t *moves = json_object_get(root, "moves");
    bool is_plan = jtree_get_bool(root, "dry_run", false);
    size_t failed = 0;
    if (ctl->is_json)
        return ctl_write_tree(ctl, root, NULL);

    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    JTREE_EACH (move, moves) {
        bool is_done = jtree_get_bool(move, "done", true);
        const char *result = is_done ? "done" : jtree_get_text(move, "detail", "failed");
        failed += !is_done;
        ctl_add_u64(table, move, "slot");
        ctl_add_u64(table, move, "from");
        ctl_add_u64(table, move, "to");
        client_table_addf(table, "%s", is_plan ? "planned" : result);
    }

    struct buf out = BUF_INIT;
    if (json_array_size(moves) > 0)
        client_table_print(table, &out);
    else
        buf_append_string(&out, "leaderships are balanced: nothing to move\n");
    int code = ctl_write(buf_bytes(&out));
    client_table_free(table);
    buf_done(&out);

    if (code == CTL_OK && failed > 0)
        return ctl_fail(CTL_REFUSED, "%s failed", client_plural(failed, "move").text);
    return code;
}

int ctl_run_leader_balance(struct ctl *ctl)
{
    json_t *root = NULL;
    json_t *body = JTREE_OBJECT({"dry_run", json_boolean(ctl->flags.is_dry_run)});
    int code = ctl_send(ctl, CLIENT_POST, "/v1/admin/leaders:balance", body, NULL, &root);
    if (code == CTL_OK)
        code = show_balance(ctl, root);
    json_decref(root);
    return code;
}
