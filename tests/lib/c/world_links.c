/* SPDX-License-Identifier: Apache-2.0 */
/* Handshakes between nodes, as src/net makes them: both sides must belong to the same cluster, or one of them to none
 * yet. They keep the data directory that they met, and refuse another one, an older copy of it, and whomever the
 * member table does not admit. */
#include <stdio.h>
#include <string.h>

#include "net/limits.h"
#include "world.h"

struct greeting {
    node_id id;
    uint64_t incarnation, boot, start;
    uint32_t level;
    struct cluster_identity identity;
};

static struct greeting greeting_of(const struct machine *machine)
{
    return (struct greeting){machine->id,    machine->incarnation, machine->disk_boot,
                             machine->start, machine->level,       *node_identity(machine->node)};
}

/* Whether the data directory of the connecting process lists the start that was stored before (src/net/greet.c). */
static bool continues(const struct world *world, struct greeting peer, uint64_t met_boot, uint64_t met_start)
{
    uint64_t start = peer.start;
    for (uint64_t boot = peer.boot; boot > met_boot && start != 0; boot--)
        start = world->start_before[start];
    return start == 0 || start == met_start;
}

/* The member for which a blank node counts; NULL: none. */
static const struct members_row *find_named(const struct machine *machine, struct greeting peer)
{
    return members_find_named(node_members(machine->node), machine->world->members[peer.id - 1].name, peer.incarnation);
}

static bool is_restored(const struct world *world, node_id id)
{
    const struct node *node = world->machines[id].node;
    return node != NULL && node_part(node)->count > 0;
}

static enum err admit_blank(const struct machine *machine, struct greeting peer, struct why *why)
{
    const struct members_row *row = find_named(machine, peer);
    if (row == NULL)
        return why_set(why, ERR_WRONG_IDENTITY, "no member has its name");
    uint64_t known = row->incarnation != 0 ? row->incarnation : machine->known[row->id];
    if (known != 0 && known != peer.incarnation) {
        if (why != NULL)
            node_explain_blank(machine->node, row->id, is_restored(machine->world, peer.id), why);
        return ERR_NEW_DIRECTORY;
    }
    return row->id == peer.id ? OK : why_set(why, ERR_WRONG_IDENTITY, "another machine has this id");
}

static enum err admit(const struct machine *machine, struct greeting peer, struct why *why)
{
    node_id id = peer.id;
    if (!machine->world->options.has_handshakes)
        return OK;
    const struct cluster_identity *own = node_identity(machine->node);
    if (cluster_identity_is_none(own))
        return node_admits(machine->node, id, peer.incarnation, peer.level, false, why);
    if (!cluster_identity_is_none(&peer.identity) && !cluster_identity_is_same(own, &peer.identity))
        return why_set(why, ERR_WRONG_IDENTITY, "another cluster");
    enum err err = cluster_identity_is_none(&peer.identity) ? admit_blank(machine, peer, why) : OK;
    if (err != OK)
        return err;
    if (machine->known[id] != 0 && machine->known[id] != peer.incarnation)
        return why_set(why, ERR_NEW_DIRECTORY, "another data directory than it was met with");
    if (peer.boot < machine->known_boots[id])
        return why_set(why, ERR_OLD_DIRECTORY, "its data directory was rolled back");
    if (peer.boot == machine->known_boots[id] && peer.start != machine->known_starts[id])
        return why_set(why, ERR_OLD_DIRECTORY, "its data directory was copied");
    if (machine->known_starts[id] != 0 &&
        !continues(machine->world, peer, machine->known_boots[id], machine->known_starts[id]))
        return why_set(why, ERR_OLD_DIRECTORY, "it does not know of the start in which it was met");
    return node_admits(machine->node, id, peer.incarnation, peer.level, cluster_identity_is_same(own, &peer.identity),
                       why);
}

bool machine_may_send(struct machine *machine, struct machine *to)
{
    return to->node == NULL || admit(machine, greeting_of(to), NULL) == OK;
}

/* Only a node of the same cluster can say that this one was removed, or has a wrong data directory. */
static void refuse(const struct machine *machine, struct machine *other, enum err err, const char *text)
{
    const struct cluster_identity *own = node_identity(machine->node), *theirs = node_identity(other->node);
    bool is_ours = !machine->world->options.has_handshakes || cluster_identity_is_same(own, theirs) ||
                   (cluster_identity_is_none(theirs) && !cluster_identity_is_none(own));
    node_peer_refused(other->node, machine->id, is_ours, err, text);
}

bool machine_accepts(const struct machine *machine, const struct machine *other)
{
    return admit(machine, greeting_of(other), NULL) == OK;
}

/* The other node connects, because its member table names this one. */
static void hear_call(struct machine *machine, const struct machine *other)
{
    if (!machine->world->options.has_handshakes || !machine_is_near(machine, other) ||
        cluster_identity_is_none(node_identity(other->node)))
        return;
    const struct members_row *row = members_find(node_members(other->node), machine->id);
    if (row != NULL && members_is_live(row))
        node_peer_inbound(machine->node, other->id, machine->world->members[other->id - 1].name,
                          node_identity(other->node), node_standing(other->node));
}

/* This node connects to the address of a member again and again. The refusal has the identity of the node there. */
static void find_relative(struct machine *machine, const struct machine *other)
{
    if (machine->world->options.has_handshakes && machine_is_near(machine, other) &&
        cluster_identity_is_relative(node_identity(other->node), node_identity(machine->node)))
        node_met_relative(machine->node, other->id, node_identity(other->node), node_standing(other->node));
}

bool machine_lets_in(struct machine *machine, const struct parcel *parcel)
{
    struct machine *from = &machine->world->machines[parcel->from];
    struct why why = {0};
    struct greeting greeting = {parcel->from,  parcel->incarnation, parcel->boot,
                                parcel->start, parcel->level,       parcel->identity};
    enum err err = admit(machine, greeting, &why);
    if (err != OK && machine_is_live(from) && from->incarnation == parcel->incarnation &&
        from->start == parcel->start) /* the process that sent it still runs */
        refuse(machine, from, err, why.text);
    return err == OK;
}

bool machine_is_near(const struct machine *machine, const struct machine *other)
{
    const struct world *world = machine->world;
    return other != machine && machine_is_live(other) && !machine->is_away && !other->is_away &&
           !world->is_cut[machine->id][other->id] && !world->is_cut[other->id][machine->id];
}

static bool is_linked(const struct machine *machine, const struct machine *other)
{
    return machine_is_near(machine, other) && machine_accepts(machine, other) && machine_accepts(other, machine);
}

/* The other side refuses the handshake and gives the reason. */
static void hear_refusal(struct machine *machine, struct machine *other)
{
    struct why why = {0};
    if (!machine_is_near(machine, other) || machine->refused_boots[other->id] == other->boots)
        return;
    enum err err = admit(other, greeting_of(machine), &why);
    if (err != OK) {
        machine->refused_boots[other->id] = other->boots;
        refuse(other, machine, err, why.text);
    }
}

/* This node refuses a blank one, which tries again and again. */
static void refuse_blank(struct machine *machine, const struct machine *other)
{
    if (!machine->world->options.has_probes || !machine_is_near(machine, other) ||
        !cluster_identity_is_none(node_identity(other->node)) ||
        admit(machine, greeting_of(other), NULL) != ERR_NEW_DIRECTORY)
        return;
    node_peer_refused(machine->node, find_named(machine, greeting_of(other))->id, false, ERR_NEW_DIRECTORY,
                      "it is empty");
}

void machine_meet(struct machine *machine)
{
    struct world *world = machine->world;
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *other = &world->machines[id];
        hear_call(machine, other);
        find_relative(machine, other);
        if (!is_linked(machine, other)) {
            machine->met_boots[id] = 0;
            hear_refusal(machine, other);
            refuse_blank(machine, other);
            continue;
        }
        bool is_newer = members_find(node_members(machine->node), id) == NULL;
        if (machine->met_boots[id] == other->boots || is_newer) /* then it is reported with the new table */
            continue;
        machine->met_boots[id] = other->boots;
        machine->refused_boots[id] = 0;
        if (!cluster_identity_is_none(node_identity(machine->node))) {
            machine->known[id] = other->incarnation;
            machine->known_boots[id] = other->disk_boot;
            machine->known_starts[id] = other->start;
        }
        node_peer_up(machine->node, id,
                     &(struct node_peer_hello){.http_address = "",
                                               .version = "simulated",
                                               .zone = other->zone,
                                               .incarnation = other->incarnation,
                                               .is_blank = cluster_identity_is_none(node_identity(other->node)),
                                               .part = *node_part(other->node),
                                               .feature_level = other->level});
    }
}

uint64_t machine_heard_ms(void *arg, node_id peer)
{
    const struct machine *machine = arg;
    const struct machine *other = &machine->world->machines[peer];
    bool is_met = machine->met_boots[peer] == other->boots;
    if (!is_met || !is_linked(machine, other))
        return 0;

    /* An idle link carries only pings, and the timer that sends them may be almost one check late. */
    uint64_t now_ms = machine_now_ms(machine);
    return MAX(now_ms - now_ms % (NET_PING_MS + NET_CHECK_MS * 9 / 10), 1);
}

void machine_set_identity(void *arg, const struct cluster_identity *identity)
{
    struct machine *machine = arg;
    struct world *world = machine->world;
    assert(cluster_identity_is_same(identity, node_identity(machine->node)));
    for (node_id id = 1; id <= world->nodes; id++) { /* all links are made again: what was under way is lost */
        struct machine *other = &world->machines[id];
        if (id == machine->id)
            continue;
        world_drop_link(world, id, machine->id);
        world_drop_link(world, machine->id, id);
        machine->met_boots[id] = other->met_boots[machine->id] = 0;
        machine->refused_boots[id] = other->refused_boots[machine->id] = 0;
        machine->is_moved = other->is_moved = true;
    }
}

/* configured members of a start */
const struct members *world_table(struct world *world)
{
    const struct members *ret = NULL;
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct node *node = world_node(world, id);
        const struct members *table = node == NULL ? NULL : node_members(node);
        if (table != NULL && (ret == NULL || table->revision > ret->revision) &&
            (table->revision > 0 || id <= world->founders))
            ret = table;
    }
    return ret;
}

/* Lists live members, without self. Returns their number. A machine that is away lists all others: no operator adapts its
 * configuration, and if that named no other node, a blank machine would rightly begin a new cluster. */
static uint32_t list_members(struct world *world, node_id self, struct node_member members[WORLD_NODES_MAX])
{
    const struct members *table = world_table(world);
    uint32_t ret = 0;
    for (node_id id = 1; id <= world->nodes; id++) {
        const struct members_row *row = table == NULL ? NULL : members_find(table, id);
        bool is_listed =
            table == NULL || table->revision == 0 ? id <= world->founders : row != NULL && members_is_live(row);
        is_listed |= world->machines[self].is_away;
        bool is_named = world->machines[id].name == world->machines[self].name;
        for (uint32_t i = 0; i < ret; i++) /* of two members with one name, the one at its address */
            is_named |= strcmp(members[i].name, world->members[id - 1].name) == 0;
        if (!is_named && is_listed && (!world->machines[id].is_away || row == NULL || row->state != MEMBERS_LEAVING))
            members[ret++] = world->members[id - 1];
    }
    return ret;
}

void machine_options(struct machine *machine, struct node_options *options, struct node_member members[WORLD_NODES_MAX])
{
    struct world *world = machine->world;
    machine->incarnation = store_identity(machine->store)->incarnation;
    machine->disk_boot = store_identity(machine->store)->boot;
    memset(machine->met_boots, 0, sizeof(machine->met_boots));
    memset(machine->refused_boots, 0, sizeof(machine->refused_boots));
    memcpy(members, world->members, WORLD_NODES_MAX * sizeof(*members));
    options->zone = machine->zone;
    options->members = members;
    options->members_count = world->founders;
    if (machine->id > world->founders) {
        uint32_t count = list_members(world, machine->id, members);
        members[count] = world->members[machine->id - 1];
        members[count].id = machine->name; /* provisional */
        options->members_count = count + 1;
    }
    if (machine->listed_count != 0)
        options->members_count = machine->listed_count;
    if (machine->is_alone) {
        members[0] = world->members[machine->id - 1];
        options->members_count = 1;
    }
    if (world->options.has_handshakes)
        snprintf(options->listen, sizeof(options->listen), "node%llu:1", LLU(machine->name));
}
