/* SPDX-License-Identifier: Apache-2.0 */
/* The network, and the other functions of each node's struct node_world. A sent packet becomes a
 * parcel, encoded by src/wire, in the queue of its direction. It is decoded when it is
 * delivered. Raft packets may be lost, duplicated, reordered and delayed. Calls between nodes
 * are neither duplicated nor reordered; they are lost when the link breaks. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "wire/call.h"
#include "wire/chunk.h"
#include "wire/frame.h"
#include "wire/packet.h"
#include "world.h"

/* ---- kinds ------------------------------------------------------------------------------------ */
static const char *const packet_names[RAFT_PACKET_KINDS] = {
    [RAFT_PREVOTE] = "PREVOTE",
    [RAFT_PREVOTE_REPLY] = "PREVOTE_REPLY",
    [RAFT_VOTE] = "VOTE",
    [RAFT_VOTE_REPLY] = "VOTE_REPLY",
    [RAFT_APPEND] = "APPEND",
    [RAFT_APPEND_REPLY] = "APPEND_REPLY",
    [RAFT_HEARTBEAT] = "HEARTBEAT",
    [RAFT_HEARTBEAT_REPLY] = "HEARTBEAT_REPLY",
    [RAFT_INSTALL] = "INSTALL",
    [RAFT_INSTALL_REPLY] = "INSTALL_REPLY",
    [RAFT_TAKE_OVER] = "TAKE_OVER",
    [RAFT_READ] = "READ",
    [RAFT_READ_REPLY] = "READ_REPLY",
};

/* In the order of PARCEL_*. */
static const char *const frame_names[] = {"REQUEST", "RESPONSE", "CHUNK", "DIGESTS", "CLOCK", "NOTIFICATION"};

const char *parcel_name(int kind)
{
    return kind >= PARCEL_REQUEST ? frame_names[kind - PARCEL_REQUEST] : packet_names[kind];
}

int parcel_kind_of_name(const char *name)
{
    for (int i = 1; i < RAFT_PACKET_KINDS; i++)
        if (strcmp(packet_names[i], name) == 0)
            return i;
    for (int i = 0; i < (int)ARRAY_LEN(frame_names); i++)
        if (strcmp(frame_names[i], name) == 0)
            return PARCEL_REQUEST + i;
    return -1;
}

bool parcel_is_call(const struct parcel *parcel)
{
    return parcel->kind == PARCEL_REQUEST || parcel->kind == PARCEL_RESPONSE;
}

struct bytes parcel_body(const struct parcel *parcel)
{
    assert(parcel->kind >= PARCEL_INSTALL);
    return bytes_of(parcel->frame.data + FRAME_HEADER_BYTES, parcel->frame.len - FRAME_HEADER_BYTES);
}

/* ---- queues ----------------------------------------------------------------------------------- */
void parcel_free(struct parcel *parcel)
{
    buf_done(&parcel->frame);
    free(parcel);
}

struct parcel *parcel_copy(const struct parcel *parcel)
{
    struct parcel *copy = alloc_zero(sizeof(*copy));
    *copy = *parcel;
    copy->frame = (struct buf)BUF_INIT;
    buf_append_bytes(&copy->frame, buf_bytes(&parcel->frame));
    list_init(&copy->link);
    return copy;
}

static void link_add(struct world *world, struct parcel *parcel)
{
    struct list *queue = &world->links[parcel->from][parcel->to];
    uint32_t *count = &world->link_counts[parcel->from][parcel->to];
    if (*count == WORLD_LINK_MAX) { /* like a buffer that overflows */
        parcel_free(parcel);
        return;
    }
    (*count)++;
    if (!parcel_is_call(parcel) && !list_is_empty(queue) &&
        rng_below(&world->rng, 100) < world->weather.reorder_percent)
        list_append(queue->previous, &parcel->link); /* before the last one */
    else
        list_append(queue, &parcel->link);
}

/* The last INSTALL frame on this link that has not arrived yet, or NULL. */
static const struct parcel *last_slow_install(const struct world *world, node_id from, node_id to)
{
    const struct list *queue = &world->links[from][to];
    for (const struct list *item = queue->previous; item != queue; item = item->previous) {
        const struct parcel *parcel = CONTAINER_OF(item, struct parcel, link);
        if (parcel->kind == PARCEL_INSTALL && parcel->due_us > world->now_us)
            return parcel;
    }
    return NULL;
}

static uint64_t due_us(struct world *world, const struct parcel *parcel)
{
    const struct weather *weather = &world->weather;
    struct machine *sender = &world->machines[parcel->from];
    uint64_t ret = world->now_us;
    if (sender->uplink_bytes_per_ms != 0) {
        ret = MAX(ret, sender->uplink_free_us) + parcel->frame.len * 1000 / sender->uplink_bytes_per_ms;
        sender->uplink_free_us = ret;
    }
    ret += world->delay_ms[parcel->from][parcel->to] * 1000;
    if (weather->delay_ms > 0)
        ret += rng_below(&world->rng, weather->delay_ms) * 1000;
    if (world->slow_installs_ms > 0 && parcel->kind == PARCEL_INSTALL && parcel_body(parcel).data[0] == CHUNK_ROWS) {
        const struct parcel *last = last_slow_install(world, parcel->from, parcel->to);
        ret = (last != NULL ? last->due_us : ret) + world->slow_installs_ms * 1000;
    }
    return ret;
}

static void post(struct world *world, struct parcel *parcel)
{
    const struct weather *weather = &world->weather;
    if ((weather->loss_percent > 0 && rng_below(&world->rng, 100) < weather->loss_percent) ||
        (world->drops != NULL && world->drops(parcel, world->drops_arg))) {
        parcel_free(parcel);
        return;
    }
    struct machine *sender = &world->machines[parcel->from];
    sender->sent_bytes += parcel->frame.len;
    sender->cpu_us += parcel->frame.len * sender->cpu_us_per_byte;
    parcel->due_us = due_us(world, parcel);
    if (!parcel_is_call(parcel) && weather->dup_percent > 0 && rng_below(&world->rng, 100) < weather->dup_percent)
        link_add(world, parcel_copy(parcel));
    link_add(world, parcel);
}

void world_drop_link(struct world *world, node_id from, node_id to)
{
    struct list *queue = &world->links[from][to];
    while (!list_is_empty(queue)) {
        struct parcel *parcel = CONTAINER_OF(queue->next, struct parcel, link);
        list_remove(&parcel->link);
        parcel_free(parcel);
    }
    world->link_counts[from][to] = 0;
}

void world_drop_calls(struct world *world, node_id to)
{
    for (node_id from = 1; from <= world->nodes; from++) {
        struct list *queue = &world->links[from][to], *item = queue->next;
        while (item != queue) {
            struct parcel *parcel = CONTAINER_OF(item, struct parcel, link);
            item = item->next;
            if (!parcel_is_call(parcel))
                continue;
            list_remove(&parcel->link);
            parcel_free(parcel);
            world->link_counts[from][to]--;
        }
    }
}

void world_cut(struct world *world, node_id from, node_id to, bool is_cut)
{
    for (node_id a = 1; a <= world->nodes; a++) {
        for (node_id b = 1; b <= world->nodes; b++) {
            if ((from != 0 && a != from) || (to != 0 && b != to))
                continue;
            world->is_cut[a][b] = is_cut;
            if (is_cut)
                world_drop_link(world, a, b);
        }
    }
}

void world_drop_if(struct world *world, bool (*drops)(const struct parcel *parcel, void *arg), void *arg)
{
    world->drops = drops;
    world->drops_arg = arg;
}

/* ---- struct node_world ------------------------------------------------------------------------ */
static uint64_t face_mono_us(void *arg)
{
    struct machine *machine = arg;
    if (machine->readings_until_stall > 0 && --machine->readings_until_stall == 0)
        machine->mono_us += machine->stall_us;
    return machine->world->options.uptime_ms * 1000 + machine->mono_us;
}

static uint64_t face_boot_ms(void *arg)
{
    const struct machine *machine = arg;
    return (face_mono_us(arg) + machine->asleep_us) / 1000;
}

static uint64_t face_wall_ms(void *arg)
{
    const struct machine *machine = arg;
    return (uint64_t)((int64_t)world_true_ms(machine->world) + machine->wall_shift_ms);
}

static void face_get_usage(void *arg, uint64_t *ret_cpu_us, uint64_t *ret_disk_bytes)
{
    const struct machine *machine = arg;
    *ret_cpu_us = machine->cpu_us;
    *ret_disk_bytes = machine->disk_bytes;
}

static uint64_t face_random_u64(void *arg)
{
    return rng_next(&((struct machine *)arg)->world->rng);
}

static void face_wake(void *arg)
{
    ((struct machine *)arg)->is_woken = true;
}

static void face_disk_submit(void *arg, struct node_disk_batch *batch)
{
    struct machine *machine = arg;
    assert(machine->batch == NULL);
    if (machine->fatal != OK)
        world_fail(machine->world, "I10: node %llu writes after it failed", LLU(machine->id));
    machine->batch = batch;
    machine->batch_due_us = machine->world->now_us + machine->slow_ms * 1000;
}

static void face_background_submit(void *arg, struct node_background_task *task)
{
    struct machine *machine = arg;
    struct node_background_task **at = &machine->background[node_background_worker(task)];
    assert(*at == NULL);
    *at = task;
    machine->has_read[node_background_worker(task)] = false;
    machine_delay_read(machine, node_background_worker(task));
}

static bool is_open(struct machine *machine, node_id to)
{
    struct world *world = machine->world;
    assert(to >= 1 && to <= world->nodes && to != machine->id);
    if (machine->is_dying)
        return false;
    if (machine->fatal != OK)
        world_fail(world, "I10: node %llu sends after it failed", LLU(machine->id));
    if (machine->is_away || world->machines[to].is_away || !machine_may_send(machine, &world->machines[to]))
        return false;
    return !world->is_cut[machine->id][to] && world_node(world, to) != NULL;
}

static struct parcel *new_parcel(struct machine *machine, node_id to, int kind)
{
    struct parcel *parcel = alloc_zero(sizeof(*parcel));
    list_init(&parcel->link);
    parcel->from = machine->id;
    parcel->to = to;
    parcel->kind = kind;
    parcel->incarnation = machine->incarnation;
    parcel->boot = machine->disk_boot;
    parcel->start = machine->start;
    parcel->identity = *node_identity(machine->node);
    parcel->level = machine->level;
    return parcel;
}

static bool face_send(void *arg, node_id to, enum node_priority priority, const struct raft_packet *packet)
{
    (void)priority;
    struct machine *machine = arg;
    struct world *world = machine->world;
    assert(packet->from == machine->id && packet->to == to);
    if (world->is_clogged[machine->id][to])
        return false;
    bool is_lost = !is_open(machine, to);
    if (world->observer != NULL)
        world->observer->sent(machine, packet);
    if (is_lost)
        return true; /* the sender does not notice */
    struct parcel *parcel = new_parcel(machine, to, packet->kind);
    parcel->slot = packet->slot;
    struct packet_out out;
    packet_out_begin(&out, &parcel->frame, FRAME_PACKETS);
    bool fits = packet_out_add(&out, packet);
    assert(fits);
    packet_out_end(&out);
    post(world, parcel);
    return true;
}

static bool face_send_request(void *arg, node_id to, const struct call_request *request)
{
    struct machine *machine = arg;
    if (machine->world->is_clogged[machine->id][to] || !is_open(machine, to))
        return false; /* a cut link is soon noticed */
    struct parcel *parcel = new_parcel(machine, to, PARCEL_REQUEST);
    size_t begin = frame_begin(&parcel->frame, FRAME_REQUEST);
    call_encode_request(&parcel->frame, request);
    frame_end(&parcel->frame, begin);
    post(machine->world, parcel);
    return true;
}

static bool face_send_response(void *arg, node_id to, const struct call_response *response)
{
    struct machine *machine = arg;
    if (machine->world->is_clogged[machine->id][to] || !is_open(machine, to))
        return false;
    struct parcel *parcel = new_parcel(machine, to, PARCEL_RESPONSE);
    size_t begin = frame_begin(&parcel->frame, FRAME_RESPONSE);
    call_encode_response(&parcel->frame, response);
    frame_end(&parcel->frame, begin);
    post(machine->world, parcel);
    return true;
}

static bool face_send_frame(void *arg, node_id to, uint8_t kind, struct bytes body)
{
    struct machine *machine = arg;
    if (machine->world->is_clogged[machine->id][to])
        return false;
    if (!is_open(machine, to))
        return true;
    int as = kind == FRAME_INSTALL        ? PARCEL_INSTALL
             : kind == FRAME_CLOCK        ? PARCEL_CLOCK
             : kind == FRAME_NOTIFICATION ? PARCEL_NOTIFICATION
                                          : PARCEL_DIGESTS;
    struct parcel *parcel = new_parcel(machine, to, as);
    frame_encode(&parcel->frame, kind, body);
    post(machine->world, parcel);
    return true;
}

static bool face_is_congested(void *arg, node_id to)
{
    struct machine *machine = arg;
    return machine->world->is_clogged[machine->id][to];
}

static bool face_is_sending(void *arg, node_id to)
{
    const struct machine *machine = arg;
    return last_slow_install(machine->world, machine->id, to) != NULL;
}

static void face_flush(void *arg)
{
    (void)arg;
}

/* Time does not advance during a task, so nodes have no limit on reads per second here. */
static bool face_pause_us(void *arg, uint64_t us)
{
    struct machine *machine = arg;
    machine->paused_us += us;
    return false;
}

/* The data directory in the table counts, also if this node has met another one (src/node/real/links.c). */
static void face_set_members(void *arg, const struct members *table)
{
    struct machine *machine = arg;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        uint64_t known = machine->known[row->id];
        if (row->incarnation != 0 && known != 0 && known != row->incarnation) {
            machine->known[row->id] = row->incarnation;
            machine->known_boots[row->id] = machine->known_starts[row->id] = 0;
        }
    }
}

static void face_link_figures(void *arg, struct node_link_stats *ret)
{
    const struct machine *machine = arg;
    *ret = (struct node_link_stats){.sent_bytes = machine->sent_bytes, .received_bytes = machine->received_bytes};
}

static bool face_probe(void *arg, uint64_t number, const char *address)
{
    struct machine *machine = arg;
    unsigned id = 0;
    if (!machine->world->options.has_probes || machine->probe != 0)
        return false;
    machine->probed = sscanf(address, "node%u:", &id) == 1 ? id : 0;
    machine->probe = number;
    return true;
}

static enum err face_save_alarms(void *arg, struct bytes text, struct why *why)
{
    struct machine *machine = arg;
    if (memdisk_free_bytes(machine->disk) == 0)
        return why_set(why, ERR_DISK_FULL, "no space for the alarms");
    buf_clear(&machine->alarms);
    buf_append_bytes(&machine->alarms, text);
    return OK;
}

static bool face_wait_for_space(void *arg)
{
    (void)arg;
    return false; /* a simulated batch cannot sleep */
}

static enum err face_set_ballast(void *arg, uint64_t bytes, struct why *why)
{
    struct machine *machine = arg;
    uint64_t free_bytes = memdisk_free_bytes(machine->disk) + machine->ballast_bytes;
    if (bytes > free_bytes)
        return why_set(why, ERR_DISK_FULL, "no room");
    memdisk_set_free(machine->disk, free_bytes - bytes);
    machine->ballast_bytes = bytes;
    return OK;
}

static void face_fatal(void *arg, enum err err, const char *text)
{
    struct machine *machine = arg;
    world_note(machine->world, "node %llu fails: %s", LLU(machine->id), text);
    if (machine->world->observer != NULL)
        machine->world->observer->failed(machine, err, text);
    machine->fatal = err;
}

const struct node_world machine_face = {
    .mono_us = face_mono_us,
    .boot_ms = face_boot_ms,
    .wall_ms = face_wall_ms,
    .get_usage = face_get_usage,
    .random_u64 = face_random_u64,
    .wake = face_wake,
    .disk_submit = face_disk_submit,
    .background_submit = face_background_submit,
    .send = face_send,
    .send_request = face_send_request,
    .send_response = face_send_response,
    .send_frame = face_send_frame,
    .is_sending = face_is_sending,
    .is_congested = face_is_congested,
    .flush = face_flush,
    .pause_us = face_pause_us,
    .set_members = face_set_members,
    .link_stats = face_link_figures,
    .heard_ms = machine_heard_ms,
    .set_identity = machine_set_identity,
    .probe = face_probe,
    .save_alarms = face_save_alarms,
    .set_ballast = face_set_ballast,
    .wait_for_space = face_wait_for_space,
    .fatal = face_fatal,
};

/* ---- delivering ------------------------------------------------------------------------------- */
static void note_packet(struct world *world, const struct raft_packet *packet)
{
    bool has_pos = packet->kind == RAFT_VOTE || packet->kind == RAFT_PREVOTE || packet->kind == RAFT_APPEND ||
                   packet->kind == RAFT_APPEND_REPLY;
    char pos[64] = "";
    if (has_pos)
        snprintf(pos, sizeof(pos), " %llu:%llu+%u", LLU(packet->pos.index), LLU(packet->pos.term),
                 packet->entries_count);
    world_note(world, "%llu->%llu %s/%u term=%llu%s%s%s", LLU(packet->from), LLU(packet->to), parcel_name(packet->kind),
               packet->slot, LLU(packet->term), pos, packet->flags & RAFT_REFUSED ? " refused" : "",
               packet->flags & RAFT_AMNESIA ? " amnesia" : "");
}

static void give_frame(struct machine *machine, node_id from, const struct frame *frame)
{
    struct world *world = machine->world;
    struct call_request request;
    struct call_response response;
    struct packet_in in;
    struct why why = {0};
    enum err err;
    if (frame->kind == FRAME_REQUEST) {
        err = call_decode_request(frame->body, &request, NULL);
        assert(err == OK);
        node_receive_request(machine->node, from, &request);
    } else if (frame->kind == FRAME_RESPONSE) {
        err = call_decode_response(frame->body, &response, NULL);
        assert(err == OK);
        node_receive_response(machine->node, from, &response);
    } else if (frame->kind != FRAME_PACKETS && frame->kind != FRAME_HEARTBEATS) {
        if (frame->kind == FRAME_CLOCK && from <= WORLD_NODES_MAX)
            machine->clock_heard_us[from] = machine->mono_us + 1;
        if (node_receive_frame(machine->node, from, frame->kind, frame->body, &why) != OK)
            world_fail(world, "I25: node %llu does not understand a frame of node %llu: %s", LLU(machine->id),
                       LLU(from), why.text);
    } else {
        err = packet_in_decode(frame->body, &in, NULL);
        assert(err == OK);
        for (uint32_t i = 0; i < in.packets_count; i++) {
            note_packet(world, &in.packets[i]);
            node_receive(machine->node, &in.packets[i]);
        }
        packet_in_done(&in);
    }
}

/* Takes the parcel out of its queue and delivers it. A stopped node does not receive it. */
static void give(struct world *world, struct parcel *parcel)
{
    struct machine *machine = &world->machines[parcel->to];
    list_remove(&parcel->link);
    world->link_counts[parcel->from][parcel->to]--;
    if (machine->node != NULL && machine->fatal == OK && machine_lets_in(machine, parcel)) {
        struct frame frame;
        bool has = false;
        struct frame_reader reader;
        frame_reader_init(&reader);
        frame_reader_trust(&reader);
        frame_reader_feed(&reader, buf_bytes(&parcel->frame));
        enum err err = frame_reader_next(&reader, &frame, &has, NULL);
        assert(err == OK);
        assert(has);
        if (parcel->kind >= PARCEL_REQUEST)
            world_note(world, "%llu->%llu %s", LLU(parcel->from), LLU(parcel->to), parcel_name(parcel->kind));
        machine->received_bytes += parcel->frame.len;
        machine->cpu_us += parcel->frame.len * machine->cpu_us_per_byte;
        give_frame(machine, parcel->from, &frame);
        frame_reader_done(&reader);
        machine->is_moved = true;
    }
    parcel_free(parcel);
}

unsigned link_deliver(struct world *world, node_id from, node_id to, int kind, unsigned n, bool is_patient)
{
    struct list *queue = &world->links[from][to], *item = queue->next;
    unsigned done = 0;
    while (item != queue && done < n) {
        struct parcel *parcel = CONTAINER_OF(item, struct parcel, link);
        item = item->next;
        if (parcel->is_held || (kind >= 0 && parcel->kind != kind) || (is_patient && parcel->due_us > world->now_us))
            continue;
        give(world, parcel);
        done++;
    }
    return done;
}

unsigned world_deliver(struct world *world, node_id from, node_id to, int kind, unsigned n)
{
    unsigned done = 0;
    for (node_id t = 1; t <= world->nodes; t++) {
        struct machine *machine = &world->machines[t];
        unsigned before = done;
        for (node_id f = 1; f <= world->nodes; f++)
            if ((to == 0 || t == to) && (from == 0 || f == from) && !machine->is_paused)
                done += link_deliver(world, f, t, kind, n - done, false);
        if (done > before && machine_is_live(machine))
            machine_turn(machine);
    }
    return done;
}
