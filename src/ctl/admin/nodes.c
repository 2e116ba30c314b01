/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that change the cluster: `node ...`, `replica set-count`, `upgrade` and `leader balance`. */
#include "base/address.h"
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
    const char *warning, *question;
};

/* Parses "[NAME@]HOST:PORT", the name and the address of a new node. Prints an error if it is not valid. */
static int parse_name_and_address(const char *text, char ret_name[NAME_SIZE], const char **ret_address)
{
    struct why why = {0};
    struct host_port unused;
    const char *at_sign = strchr(text, '@');
    if (address_parse(bytes_of_string(at_sign != NULL ? at_sign + 1 : text), /* allowed */ 0, &unused, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s. Give [NAME@]HOST:PORT, as in host4:11110, with the port of cluster.listen",
                        why.text);
    if (strlen(text) > ADDRESS_MAX_BYTES)
        return ctl_fail(CTL_USAGE, "[NAME@]HOST:PORT has at most %d bytes", ADDRESS_MAX_BYTES);

    return name_split_member(text, ret_name, ret_address, &why) == OK ? CTL_OK : ctl_fail(CTL_USAGE, "%s", why.text);
}

/* ---- the placement ------------------------------------------------------------------------------- */

/* Appends a table of the first SHOWN_MOVES slots that move to other nodes, and says how many more there are. */
static void append_moves(const json_t *moves, struct buf *out)
{
    static const char *const headings[] = {">SLOT", "FROM NODES", "TO NODES"};
    size_t count = json_array_size(moves);
    if (count == 0)
        return;

    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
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

/* Returns how many replicas each slot has after the moves of a placement, or 0 if it has no slots. For example, 4 nodes
 * that each hold 48 of 64 slots give 4 * 48 / 64 = 3. */
static uint64_t count_replicas_per_slot(const json_t *placement)
{
    uint64_t slot_count = jtree_get_u64(placement, "slot_count", 0), all_replicas = 0;
    JTREE_EACH (node, json_object_get(placement, "nodes"))
        all_replicas += jtree_get_u64(node, "new_slot_count", 0);
    return slot_count == 0 ? 0 : all_replicas / slot_count;
}

/* Counts the nodes that are active and hold slots after the moves of a placement. An active node has no slots if it
 * was down when the number of replicas changed. */
static uint64_t count_nodes_in_use(const json_t *placement)
{
    uint64_t count = 0;
    JTREE_EACH (node, json_object_get(placement, "nodes"))
        if (jtree_get_u64(node, "new_slot_count", 0) > 0 && strcmp(jtree_get_text(node, "state", ""), "active") == 0)
            count++;
    return count;
}

/* Appends a sentence on how many nodes may fail, such as "with 3 replicas of each slot, the cluster survives the
 * loss of 1 node". Also advises more replicas if the cluster has enough nodes for them. */
static void append_fault_tolerance(const json_t *placement, struct buf *out)
{
    uint64_t replicas = count_replicas_per_slot(placement), majority = replicas / 2 + 1;
    if (replicas == 0) /* the server's reply lists no slots */
        return;

    /* Some nodes may be down already. "up_replica_count" is the lowest number of working replicas that any slot has.
     * That slot would be the first to lose its majority. */
    uint64_t fewest_up = jtree_get_u64(placement, "up_replica_count", 0);
    buf_printf(out, "with %s of each slot, ", client_plural(replicas, "replica").text);
    if (fewest_up < majority) {
        buf_printf(out, "of which some slots have only %" PRIu64 " up, these slots %s\n", fewest_up,
                   jtree_get_bool(placement, "done", true) ? "have no majority" : "survive the loss of no node");
        return;
    }

    uint64_t tolerated_losses = fewest_up - majority;
    if (fewest_up < replicas)
        buf_printf(out, "of which some slots have only %" PRIu64 " up, ", fewest_up);
    buf_printf(out, "the cluster survives the loss of %s",
               tolerated_losses == 0 ? "no node" : client_plural(tolerated_losses, "node").text);

    /* Surviving n losses takes 2n + 1 replicas. Suggest the number that survives one more loss than now, if all
     * replicas are up, and each could have a node of its own. */
    uint64_t suggested_replicas = 2 * (tolerated_losses + 1) + 1;
    if (fewest_up == replicas && suggested_replicas <= MIN(count_nodes_in_use(placement), REPLICAS_MAX))
        buf_printf(out, "; to survive %" PRIu64 ", run 'lethectl replica set-count %" PRIu64 "'", tolerated_losses + 1,
                   suggested_replicas);
    buf_append_string(out, "\n");
}

/* Appends a placement or a plan: the number of slots of each node, the moves, and how many nodes may fail. */
static void append_placement(const json_t *placement, struct buf *out)
{
    static const char *const headings[] = {">NODE", "NAME", "STATE", "ZONE", ">SLOTS BEFORE", ">AFTER"};
    const json_t *nodes = json_object_get(placement, "nodes");
    size_t move_count = json_array_size(json_object_get(placement, "moves"));
    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));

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

    /* Only a plan lists its moves. Those of a running change are only counted. */
    uint64_t slots = jtree_get_u64(placement, "slot_count", 0);
    uint64_t unsettled_count = slots - jtree_get_u64(placement, "settled_slot_count", slots);
    if (move_count > 0 || unsettled_count > 0)
        buf_printf(out, "%s to move\n", client_plural(move_count > 0 ? move_count : unsettled_count, "slot").text);
    else
        buf_append_string(out, "no slots to move\n");
    append_moves(json_object_get(placement, "moves"), out);
    append_fault_tolerance(placement, out);
}

static int show_placement(struct ctl *ctl, const json_t *root)
{
    if (ctl->is_json)
        return ctl_write_tree(ctl, root, /* list */ NULL);
    struct buf out = BUF_INIT;
    append_placement(root, &out);
    return ctl_write_and_free(&out);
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

/* Sends the change, or its dry run. *ret_job_path gets the path of the job that carries it out, such as
 * "/v1/jobs/members-12", or is empty if there is nothing to wait for. *ret_plan gets the server's reply. */
static int send_change(struct ctl *ctl, struct change *change, bool is_dry_run, struct buf *ret_job_path,
                       json_t **ret_plan)
{
    struct buf path = BUF_INIT;
    buf_clear(ret_job_path);
    buf_append_bytes(&path, buf_bytes(&change->path));

    /* A DELETE has no body, so its dry run is requested in the query. */
    if (change->body != NULL)
        json_object_set_new(change->body, "dry_run", json_boolean(is_dry_run));
    else if (is_dry_run)
        client_url_append_query(&path, "dry_run", "true");

    /* ctl_send drops a reference to the body, which the real request still needs after the dry run. */
    int code = ctl_send(ctl, change->method, buf_string(&path), json_incref(change->body), ret_job_path, ret_plan);
    buf_done(&path);
    return code;
}

/* Waits until the server has carried out a change that it has accepted, and prints the result. `plan` is the reply
 * with which it has accepted the change. job_path is the URL path of the job, or empty if there is nothing to wait
 * for. */
static int follow_change(struct ctl *ctl, struct buf *job_path, const json_t *plan)
{
    json_t *job = NULL;
    struct buf out = BUF_INIT;
    size_t move_count = json_array_size(json_object_get(plan, "moves"));
    int code = CTL_OK;

    if (job_path->len > 0)
        code = ctl_job_follow(ctl, buf_string(job_path), &job);

    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_tree(ctl, job != NULL ? job : plan, /* list */ NULL);
    } else if (code == CTL_OK) {
        /* Omit the duration if it would be negative, or if a time is unknown (0), as it is without a job. */
        uint64_t started_ms = jtree_get_u64(job, "started_at", 0);
        buf_printf(&out, "done: %s moved", client_plural(move_count, "slot").text);
        if (jtree_get_u64(job, "ended_at", 0) >= started_ms && started_ms != 0) {
            buf_append_string(&out, " in ");
            ctl_append_duration(jtree_get_u64(job, "ended_at", 0) - started_ms, &out);
        }
        buf_append_string(&out, "\n");
        code = ctl_write(buf_bytes(&out));

        /* How many nodes may now fail is advice and not the result, so it goes to stderr. */
        buf_clear(&out);
        append_fault_tolerance(plan, &out);
        ctl_print_stderr("%s", buf_string(&out));
    }

    json_decref(job);
    buf_done(&out);
    return code;
}

/* Sends the dry run of the change, and shows its plan. Without --dry-run, also asks for confirmation. */
static int preview_and_confirm(struct ctl *ctl, struct change *change)
{
    json_t *plan = NULL;
    struct buf unused_job_path = BUF_INIT;
    int code = send_change(ctl, change, /* is_dry_run */ true, &unused_job_path, &plan);
    buf_done(&unused_job_path);

    /* With --dry-run, the plan is the command's output, and goes to stdout. Otherwise it only explains the question,
     * and goes to stderr. */
    if (code == CTL_OK && ctl->flags.is_dry_run) {
        code = show_placement(ctl, plan);
    } else if (code == CTL_OK) {
        struct buf text = BUF_INIT;
        append_placement(plan, &text);
        ctl_print_stderr("%s", buf_string(&text));
        buf_done(&text);
        code = ctl_confirm(ctl, change->warning, change->question);
    }

    json_decref(plan);
    return code;
}

/* Carries out a change of the cluster in three steps: shows the plan and asks for confirmation, requests the change,
 * and waits for its job. --yes skips the first step, and --no-wait the last. --dry-run only shows the plan. Frees
 * change->path and change->body. */
static int run_and_free_change(struct ctl *ctl, struct change *change)
{
    json_t *plan = NULL;
    struct buf job_path = BUF_INIT;
    int code = CTL_OK;
    if (ctl->flags.is_dry_run || !ctl->flags.is_yes)
        code = preview_and_confirm(ctl, change);

    if (code == CTL_OK && !ctl->flags.is_dry_run) {
        code = send_change(ctl, change, /* is_dry_run */ false, &job_path, &plan);
        if (code == CTL_OK)
            code = ctl->flags.is_no_wait ? show_placement(ctl, plan) : follow_change(ctl, &job_path, plan);
    }

    json_decref(plan);
    buf_done(&job_path);
    buf_done(&change->path);
    json_decref(change->body);
    return code;
}

/* Adds the node `member`, which is "[NAME@]HOST:PORT". `replaced_id` is the id of the node that it replaces, or 0. */
static int add_node(struct ctl *ctl, uint64_t replaced_id, const char *member)
{
    char name[NAME_SIZE];
    const char *address = NULL;
    int code = parse_name_and_address(member, name, &address);
    if (code != CTL_OK)
        return code;

    struct change change = {
        .method = CLIENT_POST,
        .path = BUF_INIT,
        .warning = replaced_id != 0 ? "The old node is removed permanently: its id and its data cannot be used again."
                                    : "The new node receives copies of its share of the slots.",
        .question = replaced_id != 0 ? "Replace the node?" : "Add the node?"};
    buf_append_string(&change.path, "/v1/admin/nodes");
    change.body = JTREE_OBJECT({"name", jtree_text(name)}, {"address", jtree_text(address)},
                               {"replaces", replaced_id != 0 ? jtree_u64(replaced_id) : NULL});
    return run_and_free_change(ctl, &change);
}

int ctl_run_node_add(struct ctl *ctl)
{
    return add_node(ctl, /* replaced_id */ 0, ctl->words[0]);
}

/* The job does not say whether the node has purged its files, so this promises nothing. */
static void remind_to_erase_disk(const struct ctl *ctl)
{
    if (ctl->flags.is_dry_run)
        return;
    ctl_print_stderr(
        "The disk of the removed node may still have messages, which later deletes do not reach, unless its\n"
        "log says 'this removed node has purged all messages'. A node cannot purge while it is down, or while\n"
        "its disk is full or broken.\n"
        "When the change is done, stop the node and erase its data directory.\n");
}

/* Runs `node replace OLD [NAME@]HOST:PORT`. One request adds the new node and removes the old one. */
int ctl_run_node_replace(struct ctl *ctl)
{
    uint64_t old = 0;
    int code = ctl_find_node(ctl, ctl->words[0], &old);
    if (code != CTL_OK)
        return code;

    code = add_node(ctl, old, ctl->words[1]);
    if (code == CTL_OK)
        remind_to_erase_disk(ctl);
    return code;
}

/* Runs `node drain`, `node undrain` or `node remove` for the node that ctl->words[0] names. `verb` is "drain" or
 * "undrain", or NULL to remove the node. `warning` and `question` are shown when the user is asked to confirm. */
static int change_node(struct ctl *ctl, const char *verb, const char *warning, const char *question)
{
    uint64_t id = 0;
    int code = ctl_find_node(ctl, ctl->words[0], &id);
    if (code != CTL_OK)
        return code;

    struct change change = {.method = CLIENT_DELETE, .path = BUF_INIT, .warning = warning, .question = question};
    buf_printf(&change.path, "/v1/admin/nodes/%" PRIu64, id);
    if (verb != NULL) {
        change.method = CLIENT_POST;
        change.body = json_object();
        buf_printf(&change.path, ":%s", verb);
    }
    code = run_and_free_change(ctl, &change);
    if (code == CTL_OK && verb == NULL)
        remind_to_erase_disk(ctl);
    return code;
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
    return change_node(ctl, /* verb */ NULL,
                       "The node is removed permanently: its id and its data cannot be used again.",
                       "Remove the node?");
}

int ctl_run_replica_set_count(struct ctl *ctl)
{
    uint64_t count = 0;
    if (!number_parse(bytes_of_string(ctl->words[0]), REPLICAS_MAX, &count) || count == 0)
        return ctl_fail(CTL_USAGE, "'%s' is not a number of replicas from 1 to %d", ctl->words[0], REPLICAS_MAX);

    struct change change = {.method = CLIENT_POST,
                            .path = BUF_INIT,
                            .body = JTREE_OBJECT({"replica_count", jtree_u64(count)}),
                            .warning = "Nodes receive copies of slots, or remove theirs.",
                            .question = "Change the number of replicas?"};
    buf_append_string(&change.path, "/v1/admin/placement");
    int code = run_and_free_change(ctl, &change);

    /* Remind the operator of two files that still have the old number of replicas. One is the configuration. The other
     * is the saved output of `key list`, which `certificate verify` reads. The number in that file says how many nodes
     * must have signed. After a decrease from 5 to 3, the old file would require too many signatures, but it is still
     * needed for earlier certificates. */
    if (code == CTL_OK && !ctl->flags.is_dry_run)
        ctl_print_stderr(
            "Set cluster.replica_count to %" PRIu64 " on all nodes, because a restore uses it.\n"
            "Keep a copy of your file of keys for earlier certificates. With more replicas than before, append "
            "'lethectl key list' to the file. With fewer, begin a new one.\n",
            count);
    return code;
}

/* ---- upgrades --------------------------------------------------------------------------------------- */

/* Asks the cluster to enable the features of the version that its nodes run, or in a dry run only to check that it
 * can. Frees *ret_root, which may be NULL, and replaces it with the reply. */
static int finalize_upgrade(struct ctl *ctl, bool is_dry_run, json_t **ret_root)
{
    json_decref(*ret_root);
    *ret_root = NULL;
    json_t *body = JTREE_OBJECT({"dry_run", json_boolean(is_dry_run)});
    return ctl_send(ctl, CLIENT_POST, "/v1/admin/upgrade:finalize", body, /* ret_location */ NULL, ret_root);
}

int ctl_run_upgrade_finalize(struct ctl *ctl)
{
    json_t *root = NULL;
    struct buf out = BUF_INIT;

    /* The dry run comes first, so that the user is not asked to confirm an upgrade that the server refuses. */
    int code = finalize_upgrade(ctl, /* is_dry_run */ true, &root);
    if (code == CTL_OK && !ctl->flags.is_dry_run) {
        code = ctl_confirm(ctl,
                           "You cannot return to the previous version after this: nodes that run it "
                           "can no longer join.",
                           "Finalize the upgrade?");
        if (code == CTL_OK)
            code = finalize_upgrade(ctl, /* is_dry_run */ false, &root); /* frees the first reply */
    }

    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_tree(ctl, root, /* list */ NULL);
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

/* Prints the reply to `leader balance` as a table. Each row is a slot whose leadership moves from one node to another.
 * Its result is "planned" in a dry run, and otherwise "done" or the reason for the failure. */
static int print_balance_table(const json_t *root)
{
    static const char *const headings[] = {">SLOT", ">FROM", ">TO", "RESULT"};
    const json_t *moves = json_object_get(root, "moves");
    bool is_dry_run = jtree_get_bool(root, "dry_run", false);

    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    JTREE_EACH (move, moves) {
        bool is_done = jtree_get_bool(move, "done", true); /* absent in a dry run */
        const char *result = is_done ? "done" : jtree_get_text(move, "detail", "failed");
        ctl_add_u64(table, move, "slot");
        ctl_add_u64(table, move, "from");
        ctl_add_u64(table, move, "to");
        client_table_addf(table, "%s", is_dry_run ? "planned" : result);
    }

    struct buf out = BUF_INIT;
    if (json_array_size(moves) > 0)
        client_table_print(table, &out);
    else
        buf_append_string(&out, "leaderships are balanced: nothing to move\n");
    int code = ctl_write(buf_bytes(&out));
    client_table_free(table);
    buf_done(&out);
    return code;
}

/* Prints the server's reply as JSON or as a table. Returns CTL_REFUSED if a move has failed. */
static int show_balance(struct ctl *ctl, const json_t *root)
{
    size_t failed_count = 0;
    JTREE_EACH (move, json_object_get(root, "moves"))
        failed_count += !jtree_get_bool(move, "done", true); /* absent in a dry run */

    int code = ctl->is_json ? ctl_write_tree(ctl, root, /* list */ NULL) : print_balance_table(root);
    if (code == CTL_OK && failed_count > 0)
        return ctl_fail(CTL_REFUSED, "%s failed", client_plural(failed_count, "move").text);
    return code;
}

int ctl_run_leader_balance(struct ctl *ctl)
{
    json_t *root = NULL;
    json_t *body = JTREE_OBJECT({"dry_run", json_boolean(ctl->flags.is_dry_run)});
    int code = ctl_send(ctl, CLIENT_POST, "/v1/admin/leaders:balance", body, /* ret_location */ NULL, &root);
    if (code == CTL_OK)
        code = show_balance(ctl, root);
    json_decref(root);
    return code;
}
