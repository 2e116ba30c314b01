/* SPDX-License-Identifier: Apache-2.0 */
/* The command `replica list`: lists every replica of every slot, as known to its leader. */
#include <inttypes.h>
#include <string.h>

#include "ctl/common/plain.h"
#include "ctl/common/show.h"
#include "ctl/status/replicas.h"

/* The output of `replica list`, while it is collected. */
struct replica_output {
    const struct ctl_flags *flags;
    struct client_table *table;
    json_t *json; /* the list, with -o json */
    size_t count;
};

/* Converts the JSON of a replica and of its slot, from the reply to /v1/slots. If replica is NULL, only the slot is
 * set, and the rest is unknown. */
static struct ctl_replica replica_of(const json_t *slot, const json_t *replica)
{
    const json_t *transfer = json_object_get(replica, "transfer");
    return (struct ctl_replica){
        .slot = jtree_get_u64(slot, "slot", 0),
        .node = jtree_get_u64(replica, "node", 0),
        .is_known = jtree_get_u64(replica, "match_index", UINT64_MAX) != UINT64_MAX,
        .is_lag_known = jtree_get_u64(replica, "lag_count", UINT64_MAX) != UINT64_MAX,
        .match_index = jtree_get_u64(replica, "match_index", 0),
        .applied_index = jtree_get_u64(replica, "applied_index", 0),
        .lag = jtree_get_u64(replica, "lag_count", 0),
        .role = jtree_get_text(replica, "role", "-"),
        .state = jtree_get_text(replica, "state", "-"),
        .consistency_check_result = jtree_get_text(replica, "checked", "-"),
        .transfer_bytes = jtree_get_u64(transfer, "bytes", 0),
        .transfer_total_bytes = jtree_get_u64(transfer, "total_bytes", 0),
        .eta_ms = jtree_get_u64(transfer, "eta_ms", 0),
    };
}

void ctl_each_replica(const json_t *slots, void (*on_replica)(const struct ctl_replica *replica, void *arg), void *arg)
{
    JTREE_EACH (slot, json_object_get(slots, "slots")) {
        uint64_t leader = jtree_get_u64(slot, "leader", 0);
        const json_t *replicas = json_object_get(slot, "replicas");

        /* Only the leader knows the state of the replicas. The server sets "view" to "leader" if it has the leader's
         * answer. Without that answer, or without a leader (0), one placeholder row stands for the whole slot. */
        if (leader == 0 || strcmp(jtree_get_text(slot, "view", ""), "leader") != 0) {
            struct ctl_replica row = replica_of(slot, /* replica */ NULL);
            row.node = leader;
            row.role = leader == 0 ? "-" : "leader";
            row.state = leader == 0 ? "leaderless" : "unseen";
            on_replica(&row, arg);
            continue;
        }

        JTREE_EACH (replica, replicas) {
            struct ctl_replica row = replica_of(slot, replica);
            on_replica(&row, arg);
        }
    }
}

bool ctl_replica_is_current(const struct ctl_replica *replica, uint64_t max_lag)
{
    return replica->lag <= max_lag && strcmp(replica->state, "replicate") == 0;
}

json_t *ctl_replica_json(const struct ctl_replica *replica)
{
    json_t *transfer = NULL;
    if (replica->transfer_total_bytes > 0)
        transfer = JTREE_OBJECT({"bytes", jtree_u64(replica->transfer_bytes)},
                                {"total_bytes", jtree_u64(replica->transfer_total_bytes)},
                                {"eta_ms", jtree_u64(replica->eta_ms)});
    return JTREE_OBJECT({"slot", jtree_u64(replica->slot)}, {"node", jtree_u64(replica->node)},
                        {"role", jtree_text(replica->role)}, {"state", jtree_text(replica->state)},
                        {"match_index", jtree_u64_if_known(replica->is_known, replica->match_index)},
                        {"applied_index", jtree_u64_if_known(replica->is_known, replica->applied_index)},
                        {"lag_count", jtree_u64_if_known(replica->is_lag_known, replica->lag)},
                        {"checked", jtree_text(replica->consistency_check_result)}, {"transfer", transfer});
}

void ctl_append_transfer(const struct ctl_replica *replica, struct buf *out)
{
    if (replica->transfer_total_bytes == 0) {
        buf_append_string(out, "-");
        return;
    }

    char done[CLIENT_COUNT_SIZE], total[CLIENT_COUNT_SIZE];
    buf_printf(out, "%d %% of %s", (int)((double)replica->transfer_bytes * 100 / (double)replica->transfer_total_bytes),
               client_size_text(replica->transfer_total_bytes, total));
    buf_printf(out, " (%s)", client_size_text(replica->transfer_bytes, done));

    if (replica->eta_ms > 0) {
        buf_append_string(out, ", ");
        ctl_append_duration(replica->eta_ms, out);
        buf_append_string(out, " left");
    }
}

/* The callback of `replica list`: adds a replica to the table or the JSON, unless --lagging or --slot excludes it. */
static void add_replica_row(const struct ctl_replica *replica, void *arg)
{
    struct replica_output *output = arg;
    const struct ctl_flags *flags = output->flags;

    /* --lagging hides the replicas that are current: those that replicate normally, with a lag below --min-lag. */
    bool is_current = ctl_replica_is_current(replica, /* max_lag */ flags->min_lag - 1);
    if (flags->is_lagging && is_current)
        return;
    if (flags->has_slot && replica->slot != flags->slot)
        return;

    if (output->json != NULL) {
        json_array_append_new(output->json, ctl_replica_json(replica));
    } else {
        struct buf transfer = BUF_INIT;
        ctl_add_number(output->table, replica->slot);
        ctl_add_node(output->table, replica->node);
        client_table_addf(output->table, "%s", replica->role);
        client_table_addf(output->table, "%s", ctl_plain_replica_state(replica->state));
        ctl_add_if_known(output->table, replica->is_known, replica->match_index); /* its last stored entry */
        ctl_add_if_known(output->table, replica->is_known, replica->applied_index);
        ctl_add_if_known(output->table, replica->is_lag_known, replica->lag);
        client_table_addf(output->table, "%s", replica->consistency_check_result);
        ctl_append_transfer(replica, &transfer);
        client_table_add(output->table, buf_bytes(&transfer));
        buf_done(&transfer);
    }
    output->count++;
}

int ctl_run_replica_list(struct ctl *ctl)
{
    static const char *const headings[] = {">SLOT",    ">NODE", "ROLE",    "STATE",   ">STORED",
                                           ">APPLIED", ">LAG",  "CHECKED", "TRANSFER"};
    if (ctl->flags.min_lag > 1 && !ctl->flags.is_lagging)
        return ctl_fail(CTL_USAGE, "--min-lag needs --lagging");

    json_t *slots = NULL;
    int code = ctl_get(ctl, "/v1/slots", &slots);
    uint64_t slot_count = json_array_size(json_object_get(slots, "slots"));
    if (code == CTL_OK && ctl->flags.has_slot && ctl->flags.slot >= slot_count)
        code = ctl_fail(CTL_REFUSED, "there is no slot %" PRIu64 ": the cluster has slots 0 to %" PRIu64,
                        ctl->flags.slot, slot_count - 1);
    if (code != CTL_OK) {
        json_decref(slots);
        return code;
    }

    struct buf out = BUF_INIT;
    struct replica_output output = {.flags = &ctl->flags,
                                    .table = client_table_new(headings, ARRAY_LEN(headings)),
                                    .json = ctl->is_json ? json_array() : NULL};

    /* Freeing root frees output.json. */
    json_t *root = JTREE_OBJECT({"replicas", output.json});
    ctl_each_replica(slots, add_replica_row, &output);

    if (ctl->is_json)
        ctl_append_tree(ctl, root, /* list */ "replicas", &out);
    else if (output.count == 0 && ctl->flags.is_lagging)
        buf_append_string(&out, "no replica is lagging\n");
    else
        client_table_print(output.table, &out);
    code = ctl_write(buf_bytes(&out));

    client_table_free(output.table);
    json_decref(root);
    buf_done(&out);
    json_decref(slots);
    return code;
}
