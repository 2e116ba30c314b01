/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `node list`, `slot list` and `leader transfer`. */
#include "ctl/common/show.h"

#include <inttypes.h>

/* Gets `path`, and shows the member `list` of the reply as a table with these columns, or as JSON. */
static int show_list(struct ctl *ctl, const char *path, const char *list, const struct ctl_column *columns,
                     size_t count)
{
    json_t *root = NULL;
    int code = ctl_get(ctl, path, &root);
    if (code == CTL_OK)
        code = ctl->is_json ? ctl_write_tree(ctl, root, list)
                            : ctl_write_list(json_object_get(root, list), columns, count);
    json_decref(root);
    return code;
}

int ctl_run_node_list(struct ctl *ctl)
{
    static const struct ctl_column columns[] = {{"NODE", "id"},
                                                {"NAME", "name"},
                                                {"STATE", "state"},
                                                {"HTTP", "http_address"},
                                                {"PEERS", "address"},
                                                {">SLOTS", "slot_count"},
                                                {">LEADERS", "leader_count"},
                                                {"VERSION", "version"},
                                                {">LAST CONTACT MS", "last_contact_ms"}};
    return show_list(ctl, "/v1/cluster", "nodes", columns, ARRAY_LEN(columns));
}

int ctl_run_slot_list(struct ctl *ctl)
{
    static const struct ctl_column columns[] = {{">SLOT", "slot"},
                                                {">LEADER", "leader"},
                                                {">TERM", "term"},
                                                {">COMMIT", "commit_index"},
                                                {">APPLIED", "applied_index"},
                                                {">LOG", "log_count"},
                                                {">DELETES", "delete_log_count"},
                                                {"DIGEST", "digest"}};
    return show_list(ctl, "/v1/slots", "slots", columns, ARRAY_LEN(columns));
}

int ctl_run_leader_transfer(struct ctl *ctl)
{
    uint64_t slot = 0;
    if (ctl_parse_slot(ctl->words[0], &slot) != CTL_OK)
        return CTL_USAGE;

    struct buf path = BUF_INIT, out = BUF_INIT;
    json_t *root = NULL;
    buf_printf(&path, "/v1/admin/slots/%" PRIu64 ":transfer-leader", slot);

    /* Without --to, to_node_id is 0, and the server chooses the new leader. */
    json_t *body = JTREE_OBJECT({"to", ctl->to_node_id != 0 ? jtree_u64(ctl->to_node_id) : NULL});
    int code = ctl_send(ctl, CLIENT_POST, buf_string(&path), body, /* ret_location */ NULL, &root);

    if (code == CTL_OK && ctl->is_json) {
        code = ctl_write_tree(ctl, root, /* list */ NULL);
    } else if (code == CTL_OK) {
        /* The transfer has succeeded, but the node that answered may not know the new leader yet (0). Then name the
         * node from --to, if there is one. */
        uint64_t leader = jtree_get_u64(root, "leader", 0);
        leader = leader == 0 ? ctl->to_node_id : leader;
        buf_printf(&out, "slot %" PRIu64 ": ", slot);
        if (leader != 0)
            buf_printf(&out, "node %" PRIu64 " leads\n", leader);
        else
            buf_append_string(&out, "another node leads\n");
        code = ctl_write(buf_bytes(&out));
    }

    json_decref(root);
    buf_done(&path);
    buf_done(&out);
    return code;
}
