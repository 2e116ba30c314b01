/* SPDX-License-Identifier: Apache-2.0 */
/* --leaders: finds the channels whose slots each target leads. A client that uses only those channels needs no node to
 * forward its requests. Leaders are read once; after a change, requests are forwarded as usual. */
#include <stdio.h>

#include "base/alloc.h"
#include "base/channel.h"
#include "load/load.h"
#include "client/client.h"
#include "text/jtree.h"

/* Gets a JSON document. The caller frees *ret. */
static enum err get_json(struct client *client, const char *path, json_t **ret, struct why *why)
{
    const struct client_request request = {
        .method = CLIENT_GET, .path = path, .accept = "application/json", .may_repeat = true};
    struct client_reply reply;
    client_reply_init(&reply);
    enum err err = client_call(client, &request, &reply, why);
    if (err == OK && reply.status != 200)
        err = why_set(why, ERR_IO, "--leaders: GET %s returned status %d", path, reply.status);
    if (err == OK)
        err = jtree_parse(buf_bytes(&reply.body), ret, why);
    client_reply_done(&reply);
    return err;
}

static enum err read_node(struct client *client, uint64_t *ret_id, uint32_t *ret_slot_count, struct why *why)
{
    json_t *cluster = NULL;
    enum err err = get_json(client, "/v1/cluster", &cluster, why);
    if (err != OK)
        return err;
    uint64_t count = jtree_get_u64(json_object_get(cluster, "slots"), "total", 0);
    *ret_id = 0;
    JTREE_EACH (node, json_object_get(cluster, "nodes")) {
        if (jtree_get_bool(node, "self", false))
            *ret_id = jtree_get_u64(node, "id", 0);
    }
    json_decref(cluster);
    if (*ret_id == 0 || count == 0 || count > SLOTS_MAX)
        return why_set(why, ERR_BAD_FORMAT, "--leaders: GET /v1/cluster has no valid node id or number of slots");
    *ret_slot_count = (uint32_t)count;
    return OK;
}

static enum err read_leads(struct client *client, bool ret_leads[SLOTS_MAX], uint32_t *ret_slot_count, struct why *why)
{
    uint64_t id = 0;
    enum err err = read_node(client, &id, ret_slot_count, why);
    for (uint32_t i = 0; err == OK && i < *ret_slot_count; i++) {
        char path[32];
        json_t *slot = NULL;
        snprintf(path, sizeof(path), "/v1/slots/%u", i);
        err = get_json(client, path, &slot, why);
        ret_leads[i] = jtree_get_u64(slot, "leader", 0) == id;
        json_decref(slot);
    }
    return err;
}

enum err load_find_led_channels(struct load *load, size_t index, struct why *why)
{
    struct load_target *target = &load->targets[index];
    bool leads[SLOTS_MAX];
    uint32_t slot_count = 0;
    struct client *client = bench_client_new(load->options, index, 1, 5000);
    enum err err = read_leads(client, leads, &slot_count, why);
    client_free(client);
    if (err != OK)
        return err;
    struct buf id = BUF_INIT;
    target->channels = alloc_array(load->head->channels, sizeof(*target->channels));
    for (uint32_t i = 0; i < load->head->channels; i++) {
        buf_clear(&id);
        buf_printf(&id, "%s%u", load->head->prefix, i);
        if (leads[channel_slot((struct channel){.id = buf_bytes(&id)}, slot_count)])
            target->channels[target->channels_count++] = i;
    }
    buf_done(&id);
    if (target->channels_count == 0)
        return why_set(why, ERR_NOT_FOUND,
                       "--leaders: %.100s leads none of the channels; use more --channels, or wait "
                       "until it leads slots",
                       target->host);
    return OK;
}
