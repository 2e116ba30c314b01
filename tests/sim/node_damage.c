/* SPDX-License-Identifier: Apache-2.0 */
/* Silent disk faults: bits of a row flip, a row disappears, or an older copy of the disk
 * returns. An intact copy of all committed data always remains: at most two nodes are
 * damaged at a time, while no other node has lost anything. A damaged node may report an error or stop,
 * but never returns a wrong row (I14). A check that reads all rows finds the damage (I31). */
#include <string.h>

#include "base/alloc.h"
#include "cached.h"
#include "node/node.h"
#include "node_expect.h"
#include "node_sim.h"
#include "node_witness.h"
#include "memdisk_internal.h"
#include "store/internal.h"

/* A damaged row. */
struct damage {
    enum store_family family;
    struct buf key, value; /* owned */
    uint64_t bit;
};

/* An older copy of a disk, with the peers that the node knew. */
struct disk_copy {
    struct memdisk *disk; /* owned */
    uint64_t known[WORLD_NODES_MAX + 1], known_boots[WORLD_NODES_MAX + 1], known_starts[WORLD_NODES_MAX + 1];
    uint64_t boots;      /* start counter at the time of the copy */
    bool may_lead_alone; /* it may be the only voter of a slot */
};

static bool family_of_name(const char *name, enum store_family *ret)
{
    for (int i = 0; i < STORE_FAMILIES; i++) {
        *ret = (enum store_family)i;
        if (strcmp(engine_family_names[i], name) == 0)
            return true;
    }
    return false;
}

/* ---- flips ------------------------------------------------------------------------------------------ */
void machine_free_damage(struct machine *machine)
{
    if (machine->history->damage != NULL) {
        buf_done(&machine->history->damage->key);
        buf_done(&machine->history->damage->value);
    }
    free(machine->history->damage);
    machine->history->damage = NULL;
}

/* The n-th readable row, modulo their number, or NULL. */
static struct memtable_node *row_of(const struct memdisk *disk, enum store_family family, uint64_t n)
{
    uint64_t count = memdisk_rows((struct memdisk *)disk, family);
    if (count == 0)
        return NULL;
    n %= count;
    struct memtable_node *node = disk->tables[family].head[0];
    for (; node != NULL; node = node->next[0])
        if (memtable_visible(node, disk->seq) != NULL && n-- == 0)
            return node;
    return NULL;
}

static void flip(struct version *version, uint64_t bit)
{
    version->data[bit / 8] ^= (uint8_t)(1u << bit % 8);
}

/* The row with the flipped bit, or NULL if it was written again or removed since. A crash can undo that, and
 * `also_hidden` finds the row until then. */
static struct version *find_flipped(const struct machine *machine, bool also_hidden)
{
    const struct damage *damage = machine->history->damage;
    if (damage == NULL)
        return NULL;
    struct bytes key = buf_bytes(&damage->key);
    struct memtable_node *node = memtable_find(&machine->disk->tables[damage->family], key);
    struct version *version = node != NULL && bytes_is_equal(memtable_key(node), key) ? node->newest : NULL;
    for (; version != NULL; version = also_hidden ? version->older : NULL)
        if (!version->is_delete && bytes_is_equal(bytes_of(version->data, version->len), buf_bytes(&damage->value)))
            return version;
    return NULL;
}

bool machine_has_damage(const struct machine *machine, bool only_known)
{
    const struct bad_block *bad = &machine->disk->bad;
    return only_known ? bad->is_there && bad->is_known : bad->is_there || find_flipped(machine, false) != NULL;
}

/* Where members change, a slot may have lost its other replicas since. */
bool machine_can_repair(const struct machine *machine)
{
    return !machine->world->options.has_handshakes && machine_is_damaged_in_slot(machine);
}

/* Undoes the flipped bit, as if the disk had been replaced. */
void machine_mend(struct machine *machine)
{
    struct version *version = find_flipped(machine, true);
    if (version != NULL)
        flip(version, machine->history->damage->bit);
    machine_free_damage(machine);
    memdisk_unspoil(machine->disk);
    machine->history->is_damaged = machine->history->has_bad_block = false;
}

bool machine_is_damaged_in_slot(const struct machine *machine)
{
    return machine->history->damage != NULL && machine->history->damage->family >= STORE_MESSAGES;
}

/* Whether all other nodes have everything that they ever had. Where members do not change, one of them may be damaged. */
static bool others_are_sound(struct world *world, node_id id)
{
    uint32_t damaged = 0;
    for (node_id other = 1; other <= world->nodes; other++) {
        const struct machine *machine = &world->machines[other];
        if (other == id)
            continue;
        if (world_has_lost_disk(world, other))
            return false;
        damaged += machine->history->is_damaged;
        for (slot_id slot = 0; slot < world->slots && !machine->history->is_damaged; slot++)
            if (machine->history->slots[slot].amnesia || machine->history->slots[slot].installing)
                return false;
    }
    return damaged <= (world->options.has_handshakes ? 0 : 1);
}

/* The keys of STORE_SLOTS have their kind before the slot. */
static uint32_t bit_of_key(enum store_family family, const struct buf *key)
{
    const uint8_t *slot = key->data + (family == STORE_SLOTS);
    return 1u << (slot[0] << 8 | slot[1]);
}

/* One bit for each slot in which the node has damaged rows now. */
static uint32_t slots_with_bad_rows(const struct machine *machine)
{
    const struct bad_block *bad = &machine->disk->bad;
    if (bad->is_there)
        return 2 * bit_of_key(bad->family, &bad->last) - bit_of_key(bad->family, &bad->first);
    const struct damage *damage = machine->history->damage;
    return find_flipped(machine, false) != NULL && damage->family >= STORE_SLOTS
               ? bit_of_key(damage->family, &damage->key)
               : 0;
}

/* One bit for each slot in which its damaged log lacks what it has promised. */
static uint32_t slots_with_bad_log(const struct machine *machine)
{
    uint32_t ret = 0;
    for (slot_id slot = 0; slot < machine->world->slots && machine->history->is_damaged; slot++)
        ret |= (uint32_t)machine->history->slots[slot].amnesia << slot;
    return ret;
}

/* Whether these slots keep a majority of intact replicas without the node. Otherwise the last intact one may fall behind.
 * It then cannot lead, and no node has an intact copy of the slot. */
static bool keep_majority(const struct machine *machine, uint32_t slots)
{
    const struct world *world = machine->world;
    for (slot_id slot = 0; slot < world->slots; slot++) {
        uint32_t intact = 0;
        for (node_id id = 1; id <= world->nodes; id++) {
            const struct machine *other = &world->machines[id];
            const struct slot_history *at = &other->history->slots[slot];
            intact += other != machine && (slots_with_bad_rows(other) >> slot & 1) == 0 && !at->amnesia &&
                      !at->installing && !at->quarantined;
        }
        if ((slots >> slot & 1) != 0 && intact <= world->nodes / 2)
            return false;
    }
    return true;
}

/* Without its promise file, a node cannot tell what damage in its log has cost. It then distrusts all slots. */
void machine_tear_promise(struct machine *machine)
{
    bool was_damaged = machine->history->was_damaged;
    if (was_damaged && !(keep_majority(machine, UINT32_MAX) && world_may_forget(machine->world, machine->id)))
        return;
    memdisk_tear_promise(machine->disk);
    if (was_damaged)
        machine->world->sim->wiped_us = machine->world->now_us;
    for (slot_id slot = 0; slot < machine->world->slots; slot++)
        machine->history->slots[slot].amnesia |= was_damaged;
}

/* keep_majority for the rows that were just damaged. same=1: one intact replica is enough, because it will not fall behind. */
static bool may_keep_bad_rows(const struct machine *machine, const struct words *words)
{
    return words_number(words, "force", 0) != 0 || words_number(words, "same", 0) != 0 ||
           keep_majority(machine, slots_with_bad_rows(machine));
}

/* Also counts how its damage meets that of another node. */
static void note_damaged(struct machine *machine)
{
    struct world *world = machine->world;
    struct tally *events = &world->sim->events;
    machine->history->is_damaged = machine->history->was_damaged = true;
    uint32_t rows = slots_with_bad_rows(machine), log = slots_with_bad_log(machine);
    for (node_id id = 1; id <= world->nodes; id++) {
        if (id == machine->id)
            continue;
        uint32_t other_rows = slots_with_bad_rows(&world->machines[id]);
        uint32_t other_log = slots_with_bad_log(&world->machines[id]);
        if (rows != 0 && other_rows != 0)
            tally_add(events, rows & other_rows ? "ROWS_ONE_SLOT" : "ROWS_TWO_SLOTS", 1);
        if (log != 0 && other_log != 0)
            tally_add(events, log & other_log ? "LOGS_ONE_SLOT" : "LOGS_TWO_SLOTS", 1);
        if ((rows != 0 && other_log != 0) || (log != 0 && other_rows != 0))
            tally_add(events, "ROW_AND_LOG", 1);
    }
}

static bool may_damage_now(struct world *world, const struct machine *machine)
{
    /* A node that forgot its votes counts as lost until then. A slot that becomes smaller must
     * not have too many of them. */
    if (world->options.has_handshakes && (!world_may_lose_disk(world, machine->id) || world_was_just_changed(world)))
        return false;
    return !world->options.is_on_rocks && machine->disk->has_database && !machine->history->is_damaged &&
           world->nodes > 2 && others_are_sound(world, machine->id);
}

static bool may_damage(struct world *world, const struct machine *machine)
{
    return machine->node == NULL && may_damage_now(world, machine);
}

/* The promise file is synced once per second, so it may lack the newest promises after a power
 * cut. If the log is lost as well, that is a second fault that no node can notice. The witness reads
 * applied entries from the log: it must have seen them, which is not so if the node failed just then. */
static bool may_lose_log(struct machine *machine)
{
    bool ret = true;
    memdisk_fail_read(machine->disk, 0); /* planned for reads of the node, not for this one */
    if (machine_open_store(machine, true, NULL) != OK)
        return false;
    for (slot_id slot = 0; slot < machine->world->slots; slot++) {
        struct promise_row promise;
        const struct told *told = &machine->history->slots[slot].told;
        struct row_applied applied;
        promise_get(store_promise(machine->store), slot, &promise);
        ret &= store_get_applied(machine->store, NULL, slot, &applied) == OK &&
               applied.index <= machine->world->sim->witness->slots[slot].applied;
        ret &= promise.term >= told->term && promise.last_term >= told->acked.term &&
               (promise.last_term > told->acked.term || promise.last_index >= told->acked.index);
    }
    store_close(machine->store);
    machine->store = NULL;
    return ret;
}

static bool has_lost_promise(struct store *store, slot_id slot)
{
    struct promise_row promise;
    struct raftlog_state state = {0};
    uint64_t index, term;
    bool is_suspect;
    promise_get(store_promise(store), slot, &promise);
    return store_get_suspect(store, slot, &is_suspect) != OK || is_suspect ||
           store_log_last(store, slot, &index, &term) != OK || term < promise.last_term ||
           (term == promise.last_term && index < promise.last_index) ||
           (store_get_hard_state(store, slot, &state) != OK && promise.term > 0) || state.term < promise.term ||
           (state.term == promise.term && promise.vote != 0 && state.vote != promise.vote);
}

/* One bit for each slot in which the next start of the node will be in amnesia. Changes nothing on its disk. */
static uint32_t find_lost_slots(struct machine *machine)
{
    struct store_options options;
    struct store *store;
    uint32_t ret = 0;
    machine_store_options(machine, &options);
    options.read_only = true;
    options.create = false;
    if (memdisk_open_store(machine->disk, &options, &store, NULL) != OK)
        return UINT32_MAX;
    for (slot_id slot = 0; slot < machine->world->slots; slot++)
        ret |= (uint32_t)has_lost_promise(store, slot) << slot;
    store_close(store);
    return ret;
}

static bool damage_log(struct machine *machine, uint64_t back, unsigned bit, bool is_forced)
{
    struct world *world = machine->world;
    if (!may_lose_log(machine) || !memdisk_flip_log(machine->disk, back, bit))
        return false;
    uint32_t lost = find_lost_slots(machine);
    if (!is_forced && !keep_majority(machine, lost)) {
        (void)memdisk_flip_log(machine->disk, back, bit);
        return false;
    }
    for (slot_id slot = 0; slot < world->slots; slot++)
        machine->history->slots[slot].amnesia |= lost >> slot & 1;
    world->sim->wiped_us = world->now_us;
    note_damaged(machine);
    return true;
}

/* damage N messages|channels|.. row=K bit=B [same=1] [force=1]: damages a row of N, which is down. damage N log row=K bit=B: a bit
 * of the Raft log, K bytes before its end. force=1: even if it is the only intact copy. */
enum step verb_damage(struct world *world, const struct words *words)
{
    uint64_t id;
    enum store_family family = STORE_DEFAULT;
    bool is_log = words->words_count >= 3 && strcmp(words->word[2], "log") == 0;
    if (words->words_count < 3 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL ||
        (!is_log && !family_of_name(words->word[2], &family)))
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    bool is_forced = words_number(words, "force", 0) != 0 && machine->node == NULL && !world->options.is_on_rocks &&
                     machine->disk->has_database && !machine->history->is_damaged;
    if (!is_forced && !may_damage(world, machine))
        return STEP_NOTHING;
    if (is_log)
        return damage_log(machine, words_number(words, "row", 0), (unsigned)words_number(words, "bit", 0), is_forced)
                   ? STEP_OK
                   : STEP_NOTHING;
    struct memtable_node *node = row_of(machine->disk, family, words_number(words, "row", 0));
    if (node == NULL || node->newest->len == 0)
        return STEP_NOTHING;
    struct damage *damage = alloc_zero(sizeof(*damage));
    damage->family = family;
    damage->bit = words_number(words, "bit", 0) % (node->newest->len * 8ull);
    flip(node->newest, damage->bit);
    buf_append_bytes(&damage->key, memtable_key(node));
    buf_append(&damage->value, node->newest->data, node->newest->len);
    machine->history->damage = damage;
    if (!may_keep_bad_rows(machine, words)) {
        machine_mend(machine);
        return STEP_NOTHING;
    }
    note_damaged(machine);
    return STEP_OK;
}

/* ---- tables ----------------------------------------------------------------------------------------- */
/* spoil N messages|channels|.. row=K rows=M [same=1] [force=1]: a block of N's tables with these rows goes bad, at any time. It
 * stays bad until machine_mend. force=1: also the only good copy. */
enum step verb_spoil(struct world *world, const struct words *words)
{
    uint64_t id;
    enum store_family family;
    if (words->words_count < 3 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL ||
        !family_of_name(words->word[2], &family) || family < STORE_MESSAGES)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    if (words_number(words, "force", 0) == 0 && !may_damage_now(world, machine))
        return STEP_NOTHING;
    if (!memdisk_spoil(machine->disk, family, words_number(words, "row", 0), words_number(words, "rows", 1)))
        return STEP_NOTHING;
    if (!may_keep_bad_rows(machine, words)) {
        memdisk_unspoil(machine->disk);
        return STEP_NOTHING;
    }
    if (machine->node != NULL)
        cached_evict(machine->msg);
    machine->history->has_bad_block = true;
    note_damaged(machine);
    return STEP_OK;
}

/* compact N messages|channels|.. [job=1]: RocksDB compacts a family of N by itself, or an operator requests it. */
enum step verb_compact(struct world *world, const struct words *words)
{
    uint64_t id;
    enum store_family family;
    if (words->words_count < 3 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL ||
        !family_of_name(words->word[2], &family))
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    if (!machine_is_live(machine) || world->options.is_on_rocks)
        return STEP_NOTHING;
    if (words_number(words, "job", 0) == 0) {
        memdisk_compact(machine->disk, family);
        return STEP_OK;
    }
    char job[NODE_JOB_ID_BYTES];
    enum err err = node_start_compaction(machine->node, words->word[2], job, NULL);
    machine_turn(machine);
    return err == OK ? STEP_OK : STEP_NOTHING;
}

bool machine_asks_for_replacement(const struct machine *machine)
{
    struct node_alarm alarms[NODE_ALARM_KINDS];
    for (uint32_t i = machine->node == NULL ? 0 : node_get_alarms(machine->node, alarms); i-- > 0;)
        if (alarms[i].kind == NODE_ALARM_CORRUPT && alarms[i].active)
            return strstr(alarms[i].detail, "replace this node") != NULL;
    return false;
}

bool sim_lose_row(struct machine *machine, slot_id slot, struct channel channel, uint64_t seq)
{
    bool did = machine_lose_row(machine, slot, channel, seq);
    if (did)
        machine->history->is_damaged = machine->history->was_damaged = true;
    return did;
}

/* lose-row N c SEQ: removes the row of a message from N, which is down, without a wrong
 * checksum. Until it is found, N may report a missing row as damage, but does not notice it at
 * the end of a channel. Only for scenarios, not used by the simulator. */
enum step verb_lose_row(struct world *world, const struct words *words)
{
    uint64_t id, seq;
    if (words->words_count < 4 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL ||
        !word_to_number(words->word[3], &seq))
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    if (!may_damage(world, machine))
        return STEP_NOTHING;
    struct channel channel = {2, bytes_of_string(words->word[2])};
    bool did = sim_lose_row(machine, channel_slot(channel, world->slots), channel, seq);
    return did ? STEP_OK : STEP_NOTHING;
}

/* check N: an operator requests a check of all slots at N. */
enum step verb_check(struct world *world, const struct words *words)
{
    uint64_t id;
    char job[NODE_JOB_ID_BYTES];
    struct why why = {0};
    if (words->words_count < 2 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    if (!machine_is_live(machine))
        return STEP_NOTHING;
    enum err err = node_start_check(machine->node, -1, job, &why);
    if (err != OK)
        world_note(world, "node %llu does not check: %s", LLU(id), why.text);
    machine_turn(machine);
    return STEP_OK;
}

/* I32: no check reports a node that was never damaged. */
void check_unharmed(struct world *world)
{
    for (node_id id = 1; id <= world->nodes; id++) {
        struct machine *machine = &world->machines[id];
        struct node_slot view;
        for (slot_id slot = 0; machine_is_live(machine) && slot < world->slots; slot++)
            if (!machine->history->was_damaged && node_get_slot(machine->node, slot, &view) && view.diverged)
                world_fail(world, "I32: node %llu is said to differ in slot %u", LLU(id), slot);
    }
}

/* ---- old copies --------------------------------------------------------------------------------------- */
void machine_free_copy(struct machine *machine)
{
    if (machine->history->copy != NULL)
        memdisk_free(machine->history->copy->disk);
    free(machine->history->copy);
    machine->history->copy = NULL;
}

/* keep-disk N: stores a copy of N's data directory, instead of an earlier one. */
enum step verb_keep_disk(struct world *world, const struct words *words)
{
    uint64_t id;
    if (words->words_count < 2 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    if (world->options.is_on_rocks || !machine->disk->has_database || machine->history->is_damaged ||
        machine->fatal != OK)
        return STEP_NOTHING;
    machine_free_copy(machine);
    machine->history->copy = alloc_zero(sizeof(*machine->history->copy));
    machine->history->copy->disk = memdisk_clone(machine->disk);
    machine->history->copy->boots = machine->boots;
    machine->history->copy->may_lead_alone = machine->history->has_led_alone;
    memcpy(machine->history->copy->known, machine->known, sizeof(machine->known));
    memcpy(machine->history->copy->known_boots, machine->known_boots, sizeof(machine->known_boots));
    memcpy(machine->history->copy->known_starts, machine->known_starts, sizeof(machine->known_starts));
    return STEP_OK;
}

/* Whether all peers have seen a start of the node after the copy, so that each will refuse the
 * copy. */
static bool all_would_know(struct world *world, const struct machine *machine)
{
    for (node_id other = 1; other <= world->nodes; other++) {
        const struct machine *peer = &world->machines[other];
        if (other != machine->id && peer->boots > 0 &&
            (peer->known[machine->id] != machine->incarnation || peer->known_boots[machine->id] != machine->disk_boot))
            return false;
    }
    return machine->history->copy->boots < machine->boots;
}

static void put_back(struct machine *machine)
{
    memdisk_free(machine->disk);
    machine->disk = machine->history->copy->disk;
    machine->history->copy->disk = NULL;
    memcpy(machine->known, machine->history->copy->known, sizeof(machine->known));
    memcpy(machine->known_boots, machine->history->copy->known_boots, sizeof(machine->known_boots));
    memcpy(machine->known_starts, machine->history->copy->known_starts, sizeof(machine->known_starts));
    machine_free_copy(machine);
}

/* Whether each slot has a majority without this node that has lost nothing. */
bool world_others_remember(struct world *world, node_id id)
{
    for (slot_id slot = 0; slot < world->slots; slot++) {
        uint32_t sound = 0;
        for (node_id other = 1; other <= world->nodes; other++)
            sound += other != id && !world->machines[other].history->slots[slot].amnesia &&
                     !world->machines[other].history->is_damaged;
        if (sound <= world->nodes / 2)
            return false;
    }
    return true;
}

/* cut-log N: N, which is down, finds that the end of its Raft log is missing. The
 * database returns to the copy of keep-disk from the same start of the node; the promise file is
 * unchanged. */
enum step verb_cut_log(struct world *world, const struct words *words)
{
    uint64_t id;
    if (words->words_count < 2 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    if (machine->node != NULL || machine->history->copy == NULL || !machine->disk->has_database ||
        machine->history->is_damaged || machine->history->is_rolled_back ||
        machine->history->copy->boots != machine->boots || !world_others_remember(world, id) ||
        !world_may_forget(world, id) || !may_lose_log(machine))
        return STEP_NOTHING;
    memdisk_take_promise(machine->history->copy->disk, machine->disk);
    put_back(machine);
    for (slot_id slot = 0; slot < world->slots; slot++) {
        machine->history->slots[slot].amnesia = true;
        machine->history->slots[slot].durable_applied = 0;
        machine->history->slots[slot].reported = (struct purge_report){0}; /* the copy is from before later purges */
    }
    return STEP_OK;
}

/* roll-back N [force=1]: replaces the disk of N, which is down, by the copy. Its peers must
 * refuse it permanently, so it counts as a lost disk. force=1: even if a slot loses its quorum, or if the copy is
 * the only voter of a slot. Such a copy needs no peer to lead (docs/limits.md). */
enum step verb_roll_back(struct world *world, const struct words *words)
{
    uint64_t id;
    if (words->words_count < 2 || !word_to_number(words->word[1], &id) || world_machine(world, id) == NULL ||
        !world->options.has_handshakes)
        return STEP_UNKNOWN;
    struct machine *machine = world_machine(world, id);
    if (machine->node != NULL || machine->history->copy == NULL || machine->history->is_damaged ||
        !all_would_know(world, machine))
        return STEP_NOTHING;
    if (words_number(words, "force", 0) == 0 &&
        (!world_may_lose_disk(world, id) || world_was_just_changed(world) || machine->history->copy->may_lead_alone))
        return STEP_NOTHING;
    world->sim->wiped_us = world->now_us;
    put_back(machine);
    memset(machine->history->slots, 0, sizeof(machine->history->slots));
    machine->history->is_rolled_back = true;
    for (node_id to = 1; to <= world->nodes; to++)
        world_drop_link(world, id, to);
    return STEP_OK;
}
