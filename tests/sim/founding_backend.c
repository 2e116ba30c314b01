/* SPDX-License-Identifier: Apache-2.0 */
/* How clusters begin (on=founding). Nodes start with empty data directories, with data of a cluster of their own, restored,
 * or after they lost their disks, in any order. All name all nodes in cluster.members, except where a command says
 * that a node is alone, or lists only the nodes up to some id. Checked:
 *
 *   I45  what was acknowledged in a cluster is readable in it, wherever a linearizable read is answered
 *   I46  a node never changes to another cluster, and no cluster begins beside one that has data
 *   I47  at the end one cluster accepts writes: nodes that can be in it are, and no stranger stops it
 *        and a node that starts beside its cluster with an old or empty data directory accepts no message
 *   I105 a node that has a living, established successor of its cluster as a member serves nothing
 *   I106 a node stops only for a cluster that has begun, and a living one only for a cluster of several nodes;
 *        a restored node that is alone stops for good when it meets its old cluster
 *   I120 a restored node serves nothing until its cluster begins, and joins no other cluster
 *   I121 a cluster begins with no part, or with each part of one restore exactly once. It then has all their messages,
 *        and in the end all its replicas
 *
 *     cluster nodes=3 on=founding [slots=2] [seed=7] [replicas=3]
 *     start N [alone=1] [upto=ID]   crash N [lose=unsynced]   wipe N   cut 1,2|3   heal   run MS [delay=ms] [loss=%] [disk=ms]
 *     restore N [from=backup] [part=1 of=1] [margin=10]       (otherwise from its own folder)
 *     send N [count=]     read N                    clear N   (an operator clears its alarm cluster_replaced)
 *     expect empty|member|serves|refuses|replaced|unclearable|missing_nodes|certifies N      expect copies N up=COUNT
 *     expect calm N       (it has no alarm)        expect says N WORD   (in its notice, with _ for a space)
 *     aside N             (its folder is kept, and it gets an empty one)   return N   (and gets the old one back)
 *     backup N            (the folder of a stopped node is kept, for restores on any node)
 *     copy N              (a node that is alone restarts, and its folder is copied)
 *     relapse N [alone=1] [empty=1]   (it runs for a while on that copy, or on an empty folder, beside its cluster)
 *     mistake N [alone=1] [cut=1] [wait=MS]   (likewise on a restored folder, and then all nodes lose power) */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "copies.h"
#include "language.h"
#include "memrestore.h"
#include "msg/msg.h"
#include "msg/types.h"
#include "sys/log.h"
#include "text/number.h"
#include "wire/command.h"
#include "world.h"

enum { SENT_MAX = 400, CHANNELS = 4, CALL_MS = 3000, END_MS = 60000, SINGLES_MAX = 64, RESTORED_MAX = 64 };

struct sent {
    struct cluster_identity cluster;
    unsigned number, channel;
};

/* A data directory that a restore has made. */
struct restored {
    uint64_t incarnation;
    uint32_t part, parts_count;
    uint64_t recipe;            /* the source and the options. Parts of one recipe must fit together */
    uint64_t content;           /* a hash of the same restore in one piece. Parts that differ in it must not */
    unsigned numbers[SENT_MAX]; /* the messages of that restore */
    unsigned numbers_count;
    struct cluster_identity source;
    bool has_met_old_cluster; /* while it was alone, and no operator has chosen it since */
};

/* A cluster that has begun with restored directories. */
struct begun {
    struct cluster_identity cluster;
    uint64_t incarnations[WORLD_NODES_MAX + 1]; /* of its founders, by id; 0: no founder */
    uint32_t founders_count;
};

struct founding {
    struct world *world;
    struct sent sents[SENT_MAX];
    unsigned sents_count, number;
    struct cluster_identity last[WORLD_NODES_MAX + 1]; /* of each node's data directory; none: it was empty */
    bool was_wiped;
    struct restored restored[RESTORED_MAX];
    unsigned restores;
    struct begun begun[RESTORED_MAX];
    unsigned begun_count;
    struct cluster_standing standings[WORLD_NODES_MAX + 1]; /* after each node's last turn */
    struct aside {
        struct memdisk *disk; /* owned; NULL: none */
        struct cluster_identity cluster;
        uint64_t known[WORLD_NODES_MAX + 1], known_boots[WORLD_NODES_MAX + 1], known_starts[WORLD_NODES_MAX + 1];
    } asides[WORLD_NODES_MAX + 1];
    struct copy {
        struct memdisk *disk; /* owned; NULL: none */
        struct cluster_identity cluster;
        uint64_t boot;
    } copies[WORLD_NODES_MAX + 1];
    struct cluster_identity singles[SINGLES_MAX]; /* clusters that had one node */
    unsigned singles_count;
    struct copy backup;
    node_id backup_node;
    unsigned backups;
    struct copies stated_copies;
    bool has_begun, has_grown, has_disputed, has_replaced, has_begun_in_parts, has_refused_parts; /* for the tally */
};

/* ---- nodes -------------------------------------------------------------------------------------- */
static void no_disk(struct machine *machine, enum node_disk_part part)
{
    (void)machine, (void)part;
}
static void no_packet(struct machine *machine, const struct raft_packet *packet)
{
    (void)machine, (void)packet;
}
static void failed(struct machine *machine, enum err err, const char *text)
{
    world_fail(machine->world, "I10: node %llu fails: %s: %s", LLU(machine->id), err_slug(err), text);
}

static struct node *live(struct founding *founding, node_id id)
{
    return id >= 1 && id <= founding->world->nodes ? world_node(founding->world, id) : NULL;
}

static uint32_t count_members(const struct node *node)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < node_members(node)->rows_count; i++)
        ret += members_is_live(&node_members(node)->rows[i]);
    return ret;
}

static bool was_single(const struct founding *founding, const struct cluster_identity *cluster)
{
    for (unsigned i = 0; i < founding->singles_count; i++)
        if (cluster_identity_is_same(&founding->singles[i], cluster))
            return true;
    return false;
}

static bool is_blank(const struct node *node)
{
    return cluster_identity_is_none(node_identity(node));
}

/* ---- restored directories ----------------------------------------------------------------------- */
/* Returns NULL if no restore has made this data directory. */
static struct restored *find_restored(struct founding *founding, uint64_t incarnation)
{
    for (unsigned i = 0; i < founding->restores; i++)
        if (founding->restored[i].incarnation == incarnation)
            return &founding->restored[i];
    return NULL;
}

static const struct begun *find_begun(const struct founding *founding, const struct cluster_identity *cluster)
{
    for (unsigned i = 0; i < founding->begun_count; i++)
        if (cluster_identity_is_same(&founding->begun[i].cluster, cluster))
            return &founding->begun[i];
    return NULL;
}

/* Whether these directories, by node id, have each part of one restore exactly once. By recipe they must begin a
 * cluster. Otherwise they may. */
static bool is_complete(struct founding *founding, const uint64_t *incarnations, bool by_recipe)
{
    const struct restored *first = NULL;
    uint32_t parts = 0;
    for (node_id id = 1; id <= founding->world->nodes; id++) {
        const struct restored *one = find_restored(founding, incarnations[id]);
        if (one == NULL)
            continue;
        first = first == NULL ? one : first;
        bool fits = by_recipe ? one->recipe == first->recipe : one->content == first->content;
        if (!fits || one->parts_count != first->parts_count || (parts & 1u << one->part) != 0)
            return false;
        parts |= 1u << one->part;
    }
    return first != NULL && (uint32_t)__builtin_popcount(parts) == first->parts_count;
}

/* I121, when a blank node has got an identity. The first node that has it has created the cluster. */
static void check_beginning(struct founding *founding, const struct machine *machine)
{
    const struct members *table = node_members(machine->node);
    struct begun begun = {.cluster = *node_identity(machine->node), .founders_count = table->rows_count};
    const struct restored *any = NULL;
    if (table->revision > 0 || find_begun(founding, &begun.cluster) != NULL || founding->begun_count == RESTORED_MAX)
        return;

    for (const struct members_row *row = table->rows; row < table->rows + table->rows_count; row++) {
        begun.incarnations[row->id] = row->incarnation;
        any = any != NULL ? any : find_restored(founding, row->incarnation);
    }
    if (any == NULL)
        return;
    if (!is_complete(founding, begun.incarnations, /* by_recipe */ false))
        world_fail(founding->world, "I121: node %llu begins a cluster with parts that do not fit", LLU(machine->id));
    if (!cluster_identity_is_later(&begun.cluster, &any->source))
        world_fail(founding->world, "I121: a restored cluster is no later relative of its source");

    founding->begun[founding->begun_count++] = begun;
    founding->has_begun_in_parts |= any->parts_count > 1;
    for (unsigned i = 0; i < any->numbers_count && founding->sents_count < SENT_MAX; i++)
        founding->sents[founding->sents_count++] =
            (struct sent){begun.cluster, any->numbers[i], any->numbers[i] % CHANNELS};
}

/* Whether a node of the cluster from which `restored` was made, or of a relative, connects to this machine. Once that
 * has begun its own cluster, only a living one counts. */
static bool is_called_by_old_cluster(struct machine *machine, const struct restored *restored)
{
    for (node_id id = 1; id <= machine->world->nodes; id++) {
        const struct machine *other = &machine->world->machines[id];
        if (!machine_is_near(machine, other) || !members_is_live(members_find(node_members(other->node), machine->id)))
            continue;
        const struct cluster_identity *theirs = node_identity(other->node);
        bool is_old = !cluster_identity_is_same(theirs, node_identity(machine->node)) &&
                      (cluster_identity_is_same(theirs, &restored->source) ||
                       cluster_identity_is_relative(theirs, &restored->source));
        if (is_old && (is_blank(machine->node) || node_standing(other->node).is_living))
            return true;
    }
    return false;
}

/* I106: whether a node with this standing may have stopped for another cluster. */
static bool has_reason_to_stop(struct founding *founding, const struct node *node, struct cluster_standing before)
{
    if (node_part(node)->count > 0 && count_members(node) == 1)
        return true;
    for (const struct begun *begun = founding->begun; begun < founding->begun + founding->begun_count; begun++) {
        bool has_grown = false;
        for (node_id id = 1; id <= founding->world->nodes; id++) {
            const struct node *other = live(founding, id);
            has_grown |= other != NULL && cluster_identity_is_same(node_identity(other), &begun->cluster) &&
                         count_members(other) > 1;
        }
        if (cluster_identity_is_later(&begun->cluster, node_identity(node)) && (has_grown || !before.is_living))
            return true;
    }
    return false;
}

static struct founding *founding_of(const struct machine *machine)
{
    return (struct founding *)machine->world->sim;
}

static void started(struct machine *machine)
{
    founding_of(machine)->standings[machine->id] = node_standing(machine->node);
}

/* I106, I120 and I121, after each turn. */
static void turned(struct machine *machine)
{
    struct founding *founding = founding_of(machine);
    struct restored *restored = find_restored(founding, machine->incarnation);
    struct cluster_standing before = founding->standings[machine->id], now = node_standing(machine->node);
    founding->standings[machine->id] = now;
    check_copies(&founding->stated_copies, machine);
    if (founding->restores == 0)
        return;

    if (now.is_stopped && !before.is_stopped && !has_reason_to_stop(founding, machine->node, before))
        world_fail(machine->world, "I106: node %llu stops without a reason", LLU(machine->id));
    if (!is_blank(machine->node))
        check_beginning(founding, machine);
    if (restored == NULL)
        return;

    bool is_called = now.is_alone && is_called_by_old_cluster(machine, restored);
    if (is_called && machine->batch == NULL) /* otherwise the stop may not be on the disk yet */
        restored->has_met_old_cluster = true;
    if ((is_called || restored->has_met_old_cluster) && !now.is_stopped)
        world_fail(machine->world, "I106: node %llu has met its old cluster, and has not stopped", LLU(machine->id));

    const struct begun *begun = find_begun(founding, node_identity(machine->node));
    if (!is_blank(machine->node) && (begun == NULL || begun->incarnations[machine->id] != machine->incarnation))
        world_fail(machine->world, "I120: node %llu is in a cluster that began without it", LLU(machine->id));
}

static const struct world_observer observer = {
    .started = started, .turned = turned, .disk_ran = no_disk, .sent = no_packet, .failed = failed};

/* ---- starts and disks --------------------------------------------------------------------------- */
/* I46, after each command; and what there is to tell. */
static void check_identities(struct founding *founding)
{
    struct world *world = founding->world;
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct node *node = live(founding, id);
        struct cluster_identity *last = &founding->last[id];
        if (node == NULL)
            continue;
        const struct cluster_identity *now = node_identity(node);
        if (!cluster_identity_is_none(last) && !cluster_identity_is_same(last, now))
            world_fail(world, "I46: node %llu was in the cluster %s, and is in %s", LLU(id),
                       cluster_identity_text(last).text, cluster_identity_text(now).text);
        *last = *now;
        bool is_single = !cluster_identity_is_none(now) && count_members(node) == 1;
        bool is_many = !cluster_identity_is_none(now) && count_members(node) > 1;
        struct node_cluster *cluster = alloc_zero(sizeof(*cluster));
        node_get_cluster(world_node(world, id), cluster);
        founding->has_begun |= is_many && !was_single(founding, now);
        founding->has_grown |= is_many && was_single(founding, now);
        founding->has_disputed |= is_single && cluster->notice[0] != '\0';
        founding->has_refused_parts |= strstr(cluster->notice, "restored part") != NULL;
        founding->has_replaced |= cluster->rejection == ERR_REPLACED;
        if (is_single && !was_single(founding, now) && founding->singles_count < SINGLES_MAX)
            founding->singles[founding->singles_count++] = *now;
        free(cluster);
    }
}

static enum step start_listing(struct founding *founding, node_id id, bool is_alone, uint32_t listed_count)
{
    struct world *world = founding->world;
    struct why why = {0};
    if (id == 0 || id > world->nodes || live(founding, id) != NULL)
        return STEP_NOTHING;
    world->machines[id].is_alone = is_alone;
    world->machines[id].listed_count = listed_count;
    if (world_start(world, id, &why) != OK)
        world_fail(world, "I7: node %llu does not start: %s", LLU(id), why.text);
    return STEP_OK;
}

static enum step start(struct founding *founding, node_id id, bool is_alone)
{
    return start_listing(founding, id, is_alone, /* listed_count: all */ 0);
}

static struct channel channel_of(unsigned at)
{
    static const char *const names[CHANNELS] = {"a", "b", "c", "d"};
    return (struct channel){.type = 2, .id = bytes_of_string(names[at])};
}

/* Sets the content and the messages of *ret from a restore in one piece. */
static void describe_restore(const struct world *world, struct store *store, struct restored *ret)
{
    struct msg *msg = memrestore_msg(store);
    struct arena arena;
    arena_init(&arena);
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct row_applied applied;
        store_last_applied(store, slot, &applied);
        ret->content += applied.digest.low + applied.index;
    }
    for (unsigned at = 0; at < CHANNELS; at++) {
        struct msg_page page;
        enum err err = msg_get_page(msg, &(struct msg_page_query){channel_of(at), .limit = 1000}, &arena, &page, NULL);
        assert(err == OK);
        for (uint32_t i = 0; i < page.messages_count && ret->numbers_count < SENT_MAX; i++) {
            uint64_t number = 0;
            bool is_number = number_parse(page.messages[i].body.payload, UINT32_MAX, &number);
            assert(is_number);
            ret->numbers[ret->numbers_count++] = (unsigned)number;
        }
    }
    arena_done(&arena);
    msg_free(msg);
}

/* I45: the folder of a node that has always been alone has all that the node has acknowledged. */
static void check_has_all(struct founding *founding, const struct restored *restored)
{
    for (const struct sent *sent = founding->sents; sent < founding->sents + founding->sents_count; sent++) {
        bool is_there = !cluster_identity_is_same(&sent->cluster, &restored->source);
        for (unsigned i = 0; i < restored->numbers_count; i++)
            is_there |= restored->numbers[i] == sent->number;
        if (!is_there)
            world_fail(founding->world, "I45: a restore lacks message %u", sent->number);
    }
}

/* Returns the folder that lethed restore makes from that of the node, or from the backup. NULL: it cannot. */
static struct memdisk *make_restored(struct founding *founding, node_id id, bool is_from_backup, uint32_t part,
                                     uint32_t parts_count, uint64_t margin)
{
    struct world *world = founding->world;
    const struct cluster_identity old = is_from_backup ? founding->backup.cluster : founding->last[id];
    if (cluster_identity_is_none(&old) || founding->restores == RESTORED_MAX || part == 0 || part > parts_count ||
        parts_count > world->slots || margin == 0)
        return NULL;

    struct restored *restored = &founding->restored[founding->restores];
    const struct restore_target target = {rng_next(&world->rng), world_true_ms(world), margin};
    *restored = (struct restored){.incarnation = target.incarnation,
                                  .part = part,
                                  .parts_count = parts_count,
                                  .recipe = is_from_backup ? margin << 32 | founding->backups : target.incarnation,
                                  .source = old};
    struct memdisk *copy = memdisk_clone(is_from_backup ? founding->backup.disk : world->machines[id].disk);
    node_id owner = is_from_backup ? founding->backup_node : id;
    struct restore_source source = {
        .name = "a disk", .store = memrestore_open(copy, "simulated", owner, world->slots), .fd = -1};

    struct memrestore whole, result;
    struct memdisk *ret = NULL;
    if (memrestore_run(&source, 1, &target, &whole) == OK) {
        describe_restore(world, whole.store, restored);
        if (!is_from_backup && !node_has_peers(source.store, true))
            check_has_all(founding, restored);
        const struct restore_options options = {&source, 1, .part = part, .parts_count = parts_count};
        if (memrestore_run_with(options, &target, &result) != OK)
            world_fail(world, "I121: a restore fails only in parts: %s", result.why.text);
        store_close(result.store);
        result.store = NULL;
        ret = memdisk_clone(result.disk);
        memrestore_done(&result);
        founding->restores++;
    }
    memrestore_done(&whole);
    restore_close_source(&source);
    memdisk_free(copy);
    return ret;
}

/* Gives a stopped node this disk. */
static void put_disk(struct founding *founding, node_id id, struct memdisk *disk)
{
    struct machine *machine = &founding->world->machines[id];
    world_wipe(founding->world, id);
    buf_clear(&machine->alarms);
    memdisk_free(machine->disk);
    machine->disk = disk;
}

static enum step restore(struct founding *founding, node_id id, const struct words *words)
{
    if (live(founding, id) != NULL)
        return STEP_NOTHING;
    struct memdisk *disk =
        make_restored(founding, id, words_option(words, "from") != NULL, (uint32_t)words_number(words, "part", 1),
                      (uint32_t)words_number(words, "of", 1), words_number(words, "margin", 10));
    if (disk == NULL)
        return STEP_NOTHING;

    put_disk(founding, id, disk);
    founding->last[id] = (struct cluster_identity){0};
    founding->was_wiped = true; /* the old cluster has lost this disk */
    return STEP_OK;
}

static enum step back_up(struct founding *founding, node_id id)
{
    if (live(founding, id) != NULL || cluster_identity_is_none(&founding->last[id]))
        return STEP_NOTHING;
    if (founding->backup.disk != NULL)
        memdisk_free(founding->backup.disk);
    founding->backups++;
    founding->backup =
        (struct copy){.disk = memdisk_clone(founding->world->machines[id].disk), .cluster = founding->last[id]};
    founding->backup_node = id;
    return STEP_OK;
}

static enum step wipe(struct founding *founding, node_id id)
{
    if (live(founding, id) != NULL || (founding->world->machines[id].boots == 0 && founding->restores == 0))
        return STEP_NOTHING;
    world_wipe(founding->world, id);
    buf_clear(&founding->world->machines[id].alarms);
    founding->last[id] = (struct cluster_identity){0};
    founding->was_wiped = true;
    return STEP_OK;
}

static enum step put_aside(struct founding *founding, node_id id)
{
    struct machine *machine = &founding->world->machines[id];
    struct aside *aside = &founding->asides[id];
    if (machine->node != NULL || aside->disk != NULL || machine->boots == 0)
        return STEP_NOTHING;
    aside->disk = machine->disk;
    aside->cluster = founding->last[id];
    memcpy(aside->known, machine->known, sizeof(aside->known));
    memcpy(aside->known_boots, machine->known_boots, sizeof(aside->known_boots));
    memcpy(aside->known_starts, machine->known_starts, sizeof(aside->known_starts));
    machine->disk = memdisk_new();
    return wipe(founding, id);
}

static enum step bring_back(struct founding *founding, node_id id)
{
    struct machine *machine = &founding->world->machines[id];
    struct aside *aside = &founding->asides[id];
    if (machine->node != NULL || aside->disk == NULL)
        return STEP_NOTHING;
    memdisk_free(machine->disk);
    machine->disk = aside->disk;
    founding->last[id] = aside->cluster;
    memcpy(machine->known, aside->known, sizeof(aside->known));
    memcpy(machine->known_boots, aside->known_boots, sizeof(aside->known_boots));
    memcpy(machine->known_starts, aside->known_starts, sizeof(aside->known_starts));
    *aside = (struct aside){0};
    return STEP_OK;
}

/* ---- clients ------------------------------------------------------------------------------------ */
struct op {
    struct node_call call;
    bool is_done;
};

static void on_done(struct node_call *call, void *arg)
{
    (void)call;
    ((struct op *)arg)->is_done = true;
}

static bool op_is_done(void *arg)
{
    return ((const struct op *)arg)->is_done;
}

/* Waits for the end of the call. */
static enum err run_call(struct founding *founding, node_id id, struct op *op)
{
    struct world *world = founding->world;
    if (!machine_is_live(&world->machines[id]))
        return ERR_CLOSED;
    op->call.deadline_ms = machine_now_ms(&world->machines[id]) + CALL_MS;
    op->call.on_done = on_done;
    op->call.arg = op;
    enum err err = node_call_start(world_node(world, id), &op->call, NULL);
    if (err != OK)
        return err;
    if (!world_run_until(world, 2 * CALL_MS, op_is_done, op)) {
        world_fail(world, "I39: a call at node %llu does not end", LLU(id));
        return ERR_TIMEOUT;
    }
    if (op->call.err == OK && is_blank(world_node(world, id)) && node_part(world_node(world, id))->count > 0)
        world_fail(world, "I120: node %llu serves before its cluster has begun", LLU(id));
    return op->call.err;
}

static enum err send(struct founding *founding, node_id id)
{
    struct world *world = founding->world;
    if (!machine_is_live(&world->machines[id]))
        return ERR_CLOSED;
    char text[16];
    unsigned number = ++founding->number, at = number % CHANNELS;
    (void)snprintf(text, sizeof(text), "%u", number);
    struct message_body message = {.payload = bytes_of_string(text), .payload_encoding = PAYLOAD_UTF8};
    struct command_part part = {.channel = channel_of(at), .messages = &message, .messages_count = 1};
    const struct command command = {.kind = COMMAND_APPEND, .append = {.parts = &part, .parts_count = 1}};
    struct op op = {.call = {.kind = NODE_CALL_COMMAND,
                             .slot = channel_slot(part.channel, world->slots),
                             .command = command_encode(&command)}};
    enum err err = run_call(founding, id, &op);
    const struct cluster_identity cluster = *node_identity(world_node(world, id));
    if (err == OK && founding->sents_count < SENT_MAX)
        founding->sents[founding->sents_count++] = (struct sent){cluster, number, at};
    node_call_free_result(&op.call);
    return err;
}

static bool has_message(const struct msg_page *page, unsigned number)
{
    char text[16];
    (void)snprintf(text, sizeof(text), "%u", number);
    for (uint32_t i = 0; i < page->messages_count; i++)
        if (bytes_is_equal(page->messages[i].body.payload, bytes_of_string(text)))
            return true;
    return false;
}

/* I45. Returns ERR_UNREADY if no read was answered. */
static enum err read_all(struct founding *founding, node_id id)
{
    struct world *world = founding->world;
    const struct cluster_identity cluster = *node_identity(world_node(world, id));
    enum err ret = ERR_UNREADY;
    for (slot_id slot = 0; slot < world->slots && is_blank(world_node(world, id)); slot++) {
        struct op op = {.call = {.kind = NODE_CALL_READ, .slot = slot, .read.consistency = NODE_LOCAL}};
        if (node_part(world_node(world, id))->count > 0)
            (void)run_call(founding, id, &op); /* I120 */
    }
    for (unsigned at = 0; at < CHANNELS && world->error[0] == '\0'; at++) {
        struct op op = {.call = {.kind = NODE_CALL_READ,
                                 .slot = channel_slot(channel_of(at), world->slots),
                                 .read.consistency = NODE_LINEARIZABLE}};
        if (run_call(founding, id, &op) != OK)
            continue;
        struct arena arena;
        struct msg_answer answer;
        const struct msg_query query = {.kind = MSG_QUERY_PAGE, .page = {.channel = channel_of(at), .limit = 1000}};
        arena_init(&arena);
        if (node_ask(world_node(world, id), &query, &arena, &answer, NULL) == OK) {
            ret = OK;
            for (unsigned i = 0; i < founding->sents_count; i++) {
                const struct sent *sent = &founding->sents[i];
                if (sent->channel == at && cluster_identity_is_same(&sent->cluster, &cluster) &&
                    !has_message(&answer.page, sent->number))
                    world_fail(world, "I45: node %llu does not have message %u of the cluster %s", LLU(id),
                               sent->number, cluster_identity_text(&cluster).text);
            }
        }
        arena_done(&arena);
    }
    return ret;
}

/* ---- commands ----------------------------------------------------------------------------------- */
static enum step fail(struct founding *founding, const char *text, node_id id)
{
    world_fail(founding->world, "node %llu %s", LLU(id), text);
    return STEP_FAILED;
}

static bool has_alarm(struct node *node, enum node_alarm_kind kind)
{
    struct node_alarm alarms[NODE_ALARM_KINDS];
    for (uint32_t i = 0, count = node_get_alarms(node, alarms); i < count; i++)
        if (alarms[i].kind == kind)
            return true;
    return false;
}

static enum step expect_replaced(struct founding *founding, node_id id)
{
    if (send(founding, id) == OK || read_all(founding, id) == OK) {
        world_fail(founding->world, "I105: node %llu serves beside the successor of its cluster", LLU(id));
        return STEP_FAILED;
    }
    bool says_why = has_alarm(live(founding, id), NODE_ALARM_CLUSTER_REPLACED);
    return says_why ? STEP_OK : fail(founding, "lacks the alarm cluster_replaced", id);
}

static enum step expect_copies(struct founding *founding, node_id id, uint64_t up)
{
    struct world *world = founding->world;
    struct node_copies copies = node_get_copies(live(founding, id));
    struct node_cluster *cluster = alloc(sizeof(*cluster));
    node_get_cluster(live(founding, id), cluster);
    uint32_t under_replicated = cluster->slots_under_replicated;
    uint32_t wanted = MIN(world->nodes, (uint32_t)world->options.node.replica_count);
    free(cluster);
    if (copies.up == up && copies.wanted == wanted && under_replicated == (up < wanted ? world->slots : 0))
        return STEP_OK;
    world_fail(world, "node %llu counts %u of %u copies, and %u under-replicated slots", LLU(id), copies.up,
               copies.wanted, under_replicated);
    return STEP_FAILED;
}

static enum step clear_replaced(struct founding *founding, node_id id)
{
    struct restored *restored = find_restored(founding, founding->world->machines[id].incarnation);
    if (node_clear_alarm(live(founding, id), NODE_ALARM_CLUSTER_REPLACED, NULL) != OK)
        return STEP_NOTHING;
    if (restored != NULL)
        restored->has_met_old_cluster = false;
    (void)world_run(founding->world, 200); /* the node acts on it at its next tick */
    return STEP_OK;
}

static enum step expect_says(struct founding *founding, node_id id, const char *word)
{
    char text[NODE_NOTICE_MAX_BYTES];
    struct node_cluster *cluster = alloc(sizeof(*cluster));
    (void)snprintf(text, sizeof(text), "%s", word);
    for (char *at = strchr(text, '_'); at != NULL; at = strchr(at, '_'))
        *at = ' ';
    node_get_cluster(live(founding, id), cluster);
    enum step ret = strstr(cluster->notice, text) != NULL ? STEP_OK : fail(founding, cluster->notice, id);
    free(cluster);
    return ret;
}

static enum step expect(struct founding *founding, const struct words *words, node_id id)
{
    const char *what = words->word[1];
    struct node *node = live(founding, id);
    if (id == 0 || id > founding->world->nodes)
        return STEP_UNKNOWN;
    if (node == NULL)
        return STEP_NOTHING;
    if (strcmp(what, "says") == 0 && words->words_count > 3)
        return expect_says(founding, id, words->word[3]);
    bool is_empty = cluster_identity_is_none(node_identity(node));
    if (strcmp(what, "empty") == 0)
        return is_empty ? STEP_OK : fail(founding, "is in a cluster", id);
    if (strcmp(what, "member") == 0)
        return !is_empty && count_members(node) == founding->world->nodes
                   ? STEP_OK
                   : fail(founding, "is not in a cluster of all nodes", id);
    if (strcmp(what, "refuses") == 0)
        return send(founding, id) != OK ? STEP_OK : fail(founding, "takes a message", id);
    if (strcmp(what, "serves") == 0)
        return send(founding, id) == OK ? STEP_OK : fail(founding, "takes no message", id);
    if (strcmp(what, "replaced") == 0)
        return expect_replaced(founding, id);
    if (strcmp(what, "unclearable") == 0)
        return clear_replaced(founding, id) != STEP_OK ? STEP_OK
                                                       : fail(founding, "lets an operator clear its alarm", id);
    struct node_alarm alarms[NODE_ALARM_KINDS];
    if (strcmp(what, "calm") == 0)
        return node_get_alarms(node, alarms) == 0 ? STEP_OK : fail(founding, alarms[0].detail, id);
    if (strcmp(what, "certifies") == 0)
        return is_certifiable(&founding->world->machines[id], /* slot */ 0) ? STEP_OK
                                                                            : fail(founding, "lacks signers", id);
    if (strcmp(what, "copies") == 0)
        return expect_copies(founding, id, words_number(words, "up", 0));
    for (enum node_alarm_kind kind = 0; kind < NODE_ALARM_KINDS; kind++)
        if (strcmp(what, node_alarm_slug(kind)) == 0)
            return has_alarm(node, kind) ? STEP_OK : fail(founding, "lacks the alarm", id);
    return STEP_UNKNOWN;
}

static enum step copy(struct founding *founding, node_id id)
{
    struct world *world = founding->world;
    struct machine *machine = &world->machines[id];
    if (machine->node == NULL || founding->copies[id].disk != NULL || cluster_identity_is_none(&founding->last[id]) ||
        node_members(machine->node)->revision > 0 || count_members(machine->node) != 1)
        return STEP_NOTHING;
    world_crash(world, id, MEMDISK_KEEP_ALL);
    founding->copies[id] = (struct copy){memdisk_clone(machine->disk), founding->last[id], machine->disk_boot};
    return start(founding, id, machine->is_alone);
}

/* All other nodes are up in the cluster of this one, and have met it since start `boot`. */
static bool is_surrounded(struct founding *founding, node_id id, uint64_t boot)
{
    struct world *world = founding->world;
    for (node_id other = 1; other <= world->nodes; other++) {
        const struct node *node = live(founding, other);
        if (other != id &&
            (node == NULL || !cluster_identity_is_same(node_identity(node), &founding->last[id]) ||
             members_find(node_members(node), id) == NULL || world->machines[other].known_boots[id] <= boot))
            return false;
    }
    return world->nodes > 1;
}

static void expect_silence(struct founding *founding, node_id id, bool may_read)
{
    for (int i = 0; i < 20 && founding->world->error[0] == '\0'; i++) {
        if (send(founding, id) == OK || (!may_read && read_all(founding, id) == OK))
            world_fail(founding->world, "I47: node %llu serves beside its cluster", LLU(id));
        (void)world_run(founding->world, 300);
    }
}

/* Gives a stopped node the disk that it had `before`. */
static void put_back(struct founding *founding, node_id id, const struct machine *before)
{
    struct machine *machine = &founding->world->machines[id];
    put_disk(founding, id, before->disk);
    buf_done(&machine->alarms);
    machine->alarms = before->alarms;
    memcpy(machine->known, before->known, sizeof(before->known));
    memcpy(machine->known_boots, before->known_boots, sizeof(before->known_boots));
    memcpy(machine->known_starts, before->known_starts, sizeof(before->known_starts));
}

/* The node must not serve: not at first, when nothing has arrived yet, and not after a restart. If its configuration names
 * its peers, it remembers them, and must not serve after a restart without them either. */
static enum step relapse(struct founding *founding, node_id id, bool is_alone, bool is_empty)
{
    struct world *world = founding->world;
    struct machine *machine = &world->machines[id];
    const struct copy *old = &founding->copies[id];
    bool has_copy = old->disk != NULL && cluster_identity_is_same(&old->cluster, &founding->last[id]);
    if (!(is_empty ? is_alone : has_copy) || !is_surrounded(founding, id, is_empty ? 0 : old->boot))
        return STEP_NOTHING;
    world_crash(world, id, MEMDISK_KEEP_ALL);
    const struct machine before = *machine;
    machine->disk = memdisk_new();
    machine->alarms = BUF_INIT;
    world_wipe(world, id);
    if (!is_empty) {
        memdisk_free(machine->disk);
        machine->disk = memdisk_clone(old->disk);
    }
    for (int round = 0; round < 2; round++) {
        world_cut(world, 0, id, true);
        (void)start(founding, id, is_alone);
        if (world->error[0] == '\0' && send(founding, id) == OK)
            world_fail(world, "I47: node %llu serves before it has asked", LLU(id));
        if (round == 0 || is_alone)
            world_cut(world, 0, 0, false);
        expect_silence(founding, id, is_empty);
        world_crash(world, id, MEMDISK_KEEP_ALL);
    }
    world_cut(world, 0, 0, false);
    put_back(founding, id, &before);
    return start(founding, id, false);
}

static void expect_none_stopped(struct founding *founding, node_id but)
{
    for (node_id id = 1; id <= founding->world->nodes; id++)
        if (id != but && node_standing(live(founding, id)).is_stopped)
            world_fail(founding->world, "I106: a restore on node %llu has stopped node %llu", LLU(but), LLU(id));
}

/* A node of a healthy cluster is restored. With is_cut it is out of reach at first. Later all nodes lose power, and the
 * restored one starts wait_ms before the others. It must never stop them, nor serve once it has met them. */
static enum step mistake(struct founding *founding, node_id id, bool is_alone, bool is_cut, uint64_t wait_ms)
{
    enum { LIVING_MS = 15000 };
    struct world *world = founding->world;
    struct machine *machine = &world->machines[id];
    world_cut(world, 0, 0, false);
    if (world->nodes < 3 || live(founding, id) == NULL || !is_surrounded(founding, id, 0))
        return STEP_NOTHING;
    (void)world_run(world, LIVING_MS);
    for (node_id other = 1; other <= world->nodes; other++)
        if (!node_standing(live(founding, other)).is_living || node_get_copies(live(founding, other)).up < 3)
            return STEP_NOTHING;

    world_crash(world, id, MEMDISK_KEEP_ALL);
    struct memdisk *disk = make_restored(founding, id, /* is_from_backup */ false, 1, 1, /* margin */ 10);
    if (disk == NULL)
        return start(founding, id, false);
    const struct machine before = *machine;
    machine->disk = memdisk_new();
    machine->alarms = BUF_INIT;
    put_disk(founding, id, disk);

    world_cut(world, 0, id, is_cut);
    world_cut(world, id, 0, is_cut);
    (void)start(founding, id, is_alone);
    (void)world_run(world, LIVING_MS);
    if (send(founding, id) == OK && !(is_alone && is_cut))
        world_fail(world, "I120: node %llu serves beside its cluster", LLU(id));
    world_cut(world, 0, 0, false);
    (void)world_run(world, 1000);
    expect_none_stopped(founding, id);

    for (node_id other = 1; other <= world->nodes; other++)
        world_crash(world, other, /* keep */ 0);
    (void)start(founding, id, is_alone);
    (void)world_run(world, wait_ms);
    expect_silence(founding, id, /* may_read */ false);
    for (node_id other = 1; other <= world->nodes; other++)
        (void)start(founding, other, false);
    (void)world_run(world, 5000);
    if (world->error[0] == '\0')
        expect_none_stopped(founding, id);

    world_crash(world, id, MEMDISK_KEEP_ALL);
    put_back(founding, id, &before);
    return start(founding, id, false);
}

static enum step cut(struct founding *founding, const char *sides)
{
    char left[32];
    uint64_t a[WORLD_NODES_MAX], b[WORLD_NODES_MAX];
    size_t a_count, b_count;
    const char *bar = strchr(sides, '|');
    if (bar == NULL || (size_t)(bar - sides) >= sizeof(left))
        return STEP_UNKNOWN;
    (void)snprintf(left, sizeof(left), "%.*s", (int)(bar - sides), sides);
    if (!ids_parse(left, a, WORLD_NODES_MAX, &a_count) || !ids_parse(bar + 1, b, WORLD_NODES_MAX, &b_count))
        return STEP_UNKNOWN;
    for (size_t i = 0; i < a_count; i++) {
        for (size_t k = 0; k < b_count; k++) {
            world_cut(founding->world, a[i], b[k], true);
            world_cut(founding->world, b[k], a[i], true);
        }
    }
    return STEP_OK;
}

static void slow_disks(struct world *world, uint64_t ms)
{
    for (node_id id = 1; id <= world->nodes; id++)
        world->machines[id].slow_ms = ms;
}

static enum step run_command(struct founding *founding, const struct words *words)
{
    struct world *world = founding->world;
    const char *verb = words->word[0], *first = words->words_count > 1 ? words->word[1] : "";
    uint64_t id = 0;
    if (strcmp(verb, "expect") == 0)
        return words->words_count > 2 && word_to_number(words->word[2], &id) ? expect(founding, words, id)
                                                                             : STEP_UNKNOWN;
    if (strcmp(verb, "cut") == 0)
        return cut(founding, first);
    if (strcmp(verb, "heal") == 0) {
        world_cut(world, 0, 0, false);
        return STEP_OK;
    }
    if (!word_to_number(first, &id))
        return STEP_UNKNOWN;
    if (strcmp(verb, "run") == 0) {
        world->weather = (struct weather){.loss_percent = (unsigned)words_number(words, "loss", 0),
                                          .delay_ms = (unsigned)words_number(words, "delay", 0)};
        slow_disks(world, words_number(words, "disk", 0));
        (void)world_run(world, id);
        slow_disks(world, 0);
        world->weather = (struct weather){0};
        return STEP_OK;
    }
    if (id == 0 || id > world->nodes)
        return STEP_UNKNOWN;
    if (strcmp(verb, "start") == 0) {
        uint64_t upto = words_number(words, "upto", 0);
        if (upto != 0 && (upto < id || upto > world->nodes))
            return STEP_UNKNOWN;
        return start_listing(founding, id, words_number(words, "alone", 0) != 0, (uint32_t)upto);
    }
    if (strcmp(verb, "mistake") == 0) {
        return mistake(founding, id, words_number(words, "alone", 0) != 0, words_number(words, "cut", 0) != 0,
                       words_number(words, "wait", 0));
    }
    if (strcmp(verb, "restore") == 0)
        return restore(founding, id, words);
    if (strcmp(verb, "backup") == 0)
        return back_up(founding, id);
    if (strcmp(verb, "copy") == 0)
        return copy(founding, id);
    if (strcmp(verb, "relapse") == 0)
        return relapse(founding, id, words_number(words, "alone", 0) != 0, words_number(words, "empty", 0) != 0);
    if (strcmp(verb, "wipe") == 0)
        return wipe(founding, id);
    if (strcmp(verb, "aside") == 0)
        return put_aside(founding, id);
    if (strcmp(verb, "return") == 0)
        return bring_back(founding, id);
    if (live(founding, id) == NULL)
        return STEP_NOTHING;
    if (strcmp(verb, "crash") == 0) {
        world_crash(world, id, words_option(words, "lose") != NULL ? 0 : MEMDISK_KEEP_ALL);
        return STEP_OK;
    }
    if (strcmp(verb, "clear") == 0)
        return clear_replaced(founding, id);
    if (strcmp(verb, "read") == 0)
        return read_all(founding, id) == OK ? STEP_OK : STEP_NOTHING;
    if (strcmp(verb, "send") != 0)
        return STEP_UNKNOWN;
    unsigned done = 0;
    for (uint64_t i = words_number(words, "count", 1); i > 0; i--)
        done += send(founding, id) == OK;
    return done > 0 ? STEP_OK : STEP_NOTHING;
}

static enum step command(void *self, const struct words *words)
{
    struct founding *founding = self;
    enum step step = run_command(founding, words);
    check_identities(founding);
    return founding->world->error[0] != '\0' ? STEP_FAILED : step;
}

/* ---- the end ------------------------------------------------------------------------------------ */
/* What the nodes are when all of them have started for the last time. */
struct outcome {
    struct cluster_identity cluster; /* that should accept writes in the end; none: one that begins now */
    unsigned clusters;               /* how many there are */
    bool has_quorum;                 /* of `cluster` */
    bool all_can_join;
    uint32_t copies; /* that each slot of a restored cluster must get; 0: it is not restored */
};

static bool is_stopped(struct node *node)
{
    return has_alarm(node, NODE_ALARM_CLUSTER_REPLACED);
}

static bool has_quorum(struct founding *founding, const struct cluster_identity *cluster, const struct members *table)
{
    uint32_t intact = 0, rows = 0;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *row = &table->rows[i];
        const struct machine *machine = &founding->world->machines[row->id];
        rows++;
        intact += cluster_identity_is_same(node_identity(machine->node), cluster) && !is_stopped(machine->node) &&
                  (row->incarnation == 0 || row->incarnation == machine->incarnation);
    }
    return table->replica_count < rows ? intact == rows : intact > rows / 2;
}

/* Whether a later relative of this node's cluster serves, and has more than one node. With is_member, one of them must
 * be in this node's table. */
static bool has_successor(struct founding *founding, node_id id, bool is_member)
{
    const struct node *node = live(founding, id);
    for (node_id at = 1; at <= founding->world->nodes; at++) {
        struct node *other = live(founding, at);
        if (cluster_identity_is_later(node_identity(other), node_identity(node)) && count_members(other) > 1 &&
            node_standing(other).is_living && (!is_member || members_is_live(members_find(node_members(node), at))))
            return true;
    }
    return false;
}

/* Whether all founders of a restored cluster still have their folders, and none has stopped or begun another
 * cluster. */
static bool is_intact(struct founding *founding, const struct begun *begun)
{
    for (node_id id = 1; id <= founding->world->nodes; id++) {
        const struct node *node = live(founding, id);
        bool is_there = begun->incarnations[id] == founding->world->machines[id].incarnation &&
                        (is_blank(node) || cluster_identity_is_same(node_identity(node), &begun->cluster));
        if (begun->incarnations[id] != 0 && (!is_there || is_stopped(live(founding, id))))
            return false;
    }
    return true;
}

static struct outcome foresee(struct founding *founding)
{
    struct world *world = founding->world;
    struct outcome ret = {.has_quorum = true, .all_can_join = !founding->was_wiped};
    const struct members *best = NULL;
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct node *node = world_node(world, id);
        const struct cluster_identity *own = node_identity(node);
        bool is_new = !cluster_identity_is_none(own);
        for (node_id before = 1; before < id; before++)
            is_new &= !cluster_identity_is_same(own, node_identity(world_node(world, before)));
        ret.clusters += is_new;
        const struct members *table = node_members(node);
        if (!cluster_identity_is_none(own) && !is_stopped(live(founding, id)) && !has_successor(founding, id, false) &&
            (best == NULL || table->rows_count > best->rows_count ||
             (table->rows_count == best->rows_count && table->revision > best->revision))) {
            best = table;
            ret.cluster = *own;
        }
    }
    if (best != NULL)
        ret.has_quorum = has_quorum(founding, &ret.cluster, best);
    /* While a cluster of one grows, the first node has slots alone: without its disk they are lost. */
    if (founding->was_wiped && was_single(founding, &ret.cluster))
        ret.has_quorum = false;
    /* Several clusters of one node each: none of them can be preferred. */
    if (ret.clusters > 1 && (best == NULL || best->rows_count == 1))
        ret.has_quorum = false;
    ret.all_can_join &=
        ret.clusters <= 1 && (best == NULL || best->rows_count == 1 || best->rows_count == world->nodes);

    /* At first, each restored slot is only on the node that has brought it. */
    const struct begun *begun = find_begun(founding, &ret.cluster);
    if (begun != NULL && begun->founders_count > 1) {
        ret.has_quorum = is_intact(founding, begun);
        ret.all_can_join = begun->founders_count == world->nodes;
        ret.copies = MIN(begun->founders_count, (uint32_t)world->options.node.replica_count);
    }
    return ret;
}

struct goal {
    struct founding *founding;
    const struct outcome *outcome;
};

static bool is_reached(void *arg)
{
    const struct goal *goal = arg;
    struct founding *founding = goal->founding;
    for (node_id id = 1; id <= founding->world->nodes; id++) {
        const struct node *node = world_node(founding->world, id);
        if (cluster_identity_is_none(node_identity(node)) || count_members(node) != founding->world->nodes)
            return false;
    }
    return true;
}

/* I47. */
static void check_end(struct founding *founding, const struct outcome *outcome)
{
    struct world *world = founding->world;
    struct cluster_identity taker = {0};
    unsigned takers = 0;
    node_id taker_id = 0;
    bool were_all_grown = true;
    for (node_id id = 1; id <= world->nodes && world->error[0] == '\0'; id++) {
        if (has_successor(founding, id, true) || is_stopped(live(founding, id))) {
            (void)expect_replaced(founding, id);
            continue;
        }
        (void)read_all(founding, id);
        const struct cluster_identity *own = node_identity(world_node(world, id));
        bool is_expected =
            outcome->has_quorum && (outcome->all_can_join || cluster_identity_is_same(own, &outcome->cluster));
        enum err err = send(founding, id);
        if (err != OK && is_expected)
            world_fail(world, "I47: node %llu takes no message: %s", LLU(id), err_slug(err));
        if (is_expected && node_get_copies(live(founding, id)).up < outcome->copies)
            world_fail(world, "I121: node %llu counts too few copies", LLU(id));
        /* Clusters that have no member in common never meet. */
        bool has_grown_apart = founding->restores > 0 && were_all_grown && count_members(live(founding, id)) > 1 &&
                               members_find(node_members(live(founding, id)), taker_id) == NULL;
        /* Empty nodes that list only each other cannot know of a cluster that is down. */
        bool was_left_out = takers > 0 && !was_single(founding, &taker) &&
                            members_find(node_members(live(founding, taker_id)), id) == NULL;
        if (err == OK && takers > 0 && !cluster_identity_is_same(own, &taker) && !has_grown_apart && !was_left_out)
            world_fail(world, "I47: two clusters take messages, the second at node %llu", LLU(id));
        takers += err == OK;
        were_all_grown &= err != OK || count_members(live(founding, id)) > 1;
        taker = err == OK ? *own : taker;
        taker_id = err == OK ? id : taker_id;
    }
}

/* I121: blank nodes with all parts of one restore begin a cluster. */
static bool must_begin(struct founding *founding)
{
    uint64_t incarnations[WORLD_NODES_MAX + 1] = {0};
    for (node_id id = 1; id <= founding->world->nodes; id++) {
        if (!is_blank(live(founding, id)) || is_stopped(live(founding, id)))
            return false;
        incarnations[id] = founding->world->machines[id].incarnation;
    }
    return is_complete(founding, incarnations, /* by_recipe */ true);
}

/* Lets relatives meet, and does what the nodes then ask of the operator. A restored node that is still blank starts
 * empty, unless it is a founder. A node that has stopped for a cluster that is gone serves again. */
static void follow_advice(struct founding *founding)
{
    enum { MEET_MS = 25000 };
    struct world *world = founding->world;
    (void)world_run(world, MEET_MS);
    check_identities(founding);
    if (must_begin(founding))
        world_fail(world, "I121: no cluster begins, although the nodes have all parts");

    for (node_id id = 1; id <= world->nodes && world->error[0] == '\0'; id++) {
        bool is_awaited = false;
        for (const struct begun *begun = founding->begun; begun < founding->begun + founding->begun_count; begun++)
            is_awaited |= begun->incarnations[id] == world->machines[id].incarnation && is_intact(founding, begun);
        if (is_blank(live(founding, id)) && node_part(live(founding, id))->count > 0 && !is_awaited) {
            world_crash(world, id, MEMDISK_KEEP_ALL);
            (void)wipe(founding, id);
            (void)start(founding, id, false);
        }
    }

    (void)world_run(world, MEET_MS);
    for (node_id id = 1; id <= world->nodes && world->error[0] == '\0'; id++)
        (void)clear_replaced(founding, id);
    (void)world_run(world, MEET_MS);
}

/* Nodes that have all lost their disks begin a new cluster. If a member of the old one then calls, they refuse writes
 * until an operator confirms that its data is gone. While another cluster exists, no operator does. */
static void confirm_loss(struct founding *founding, struct outcome *outcome)
{
    for (node_id id = 1; id <= founding->world->nodes; id++) {
        struct node *node = live(founding, id);
        if (was_single(founding, node_identity(node)) || !has_alarm(node, NODE_ALARM_OTHER_CLUSTER))
            continue;
        if (outcome->clusters > 1)
            outcome->has_quorum &= !cluster_identity_is_same(node_identity(node), &outcome->cluster);
        else if (node_clear_alarm(node, NODE_ALARM_OTHER_CLUSTER, NULL) != OK)
            (void)fail(founding, "does not let an operator clear its alarm", id);
    }
}

static enum step converge(void *self, uint64_t within)
{
    (void)within;
    struct founding *founding = self;
    struct world *world = founding->world;
    world_cut(world, 0, 0, false);
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct machine *machine = &world->machines[id];
        if (machine->node != NULL && (machine->is_alone || machine->listed_count != 0))
            world_crash(world, id, MEMDISK_KEEP_ALL);
        (void)start(founding, id, false);
    }
    if (world->error[0] == '\0' && founding->restores > 0)
        follow_advice(founding);
    struct outcome outcome = {0};
    if (world->error[0] == '\0') {
        outcome = foresee(founding);
        struct goal goal = {founding, &outcome};
        bool is_whole = world_run_until(world, END_MS, is_reached, &goal);
        if (outcome.has_quorum && outcome.all_can_join && !is_whole)
            world_fail(world, "I47: the nodes are not one cluster after %d s", END_MS / 1000);
        if (founding->was_wiped)
            confirm_loss(founding, &outcome);
        (void)world_run(world, 10000);
        check_identities(founding);
    }
    if (world->error[0] == '\0')
        check_end(founding, &outcome);
    return world->error[0] == '\0' ? STEP_OK : STEP_FAILED;
}

/* ---- the back end ------------------------------------------------------------------------------- */
static void *make(const struct words *words, struct buf *transcript)
{
    struct founding *founding = alloc_zero(sizeof(*founding));
    struct world_options options;
    uint64_t nodes = words_number(words, "nodes", 3), slots = words_number(words, "slots", 1);
    if (nodes == 0 || nodes > WORLD_NODES_MAX || slots == 0 || slots > CHANNELS) {
        fprintf(stderr, "cluster: nodes or slots are out of range\n");
        exit(2);
    }
    log_set_fd(-1);
    world_options_init(&options, (uint32_t)nodes, words_number(words, "seed", 1));
    options.has_handshakes = options.has_probes = true;
    options.node.slot_count = (uint32_t)slots;
    options.node.replica_count = (uint32_t)words_number(words, "replicas", RAFT_MEMBERS_MAX);
    founding->world = world_new(&options);
    founding->world->observer = &observer;
    founding->world->sim = (struct sim *)founding; /* for founding_of */
    founding->world->transcript = transcript;
    return founding;
}

static void unmake(void *self)
{
    struct founding *founding = self;
    for (node_id id = 1; id <= founding->world->nodes; id++) {
        if (founding->asides[id].disk != NULL)
            memdisk_free(founding->asides[id].disk);
        if (founding->copies[id].disk != NULL)
            memdisk_free(founding->copies[id].disk);
    }
    if (founding->backup.disk != NULL)
        memdisk_free(founding->backup.disk);
    world_free(founding->world);
    free(founding);
}

static const char *error(void *self)
{
    return ((struct founding *)self)->world->error;
}

static void tell(void *self, struct tally *tally)
{
    const struct founding *founding = self;
    tally_add(tally, "BEGUN", founding->has_begun);
    tally_add(tally, "GROWN", founding->has_grown);
    tally_add(tally, "DISPUTED", founding->has_disputed);
    tally_add(tally, "RESTORED", founding->begun_count > 0);
    tally_add(tally, "IN_PARTS", founding->has_begun_in_parts);
    tally_add(tally, "WRONG_PARTS", founding->has_refused_parts);
    tally_add(tally, "REPLACED", founding->has_replaced);
}

const struct backend backend_founding = {
    .name = "founding",
    .make = make,
    .free = unmake,
    .command = command,
    .error = error,
    .converge = converge,
    .tell = tell,
};
