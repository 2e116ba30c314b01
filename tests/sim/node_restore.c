/* SPDX-License-Identifier: Apache-2.0 */
/* Backups at any moment, and restores from them and from the disks of nodes. The result is built in memory and compared
 * with the witness (I42, I130). The simulated cluster is not changed. tests/unit/restore has a more exact model; here the disks
 * are those that real crashes, installs and changes of members leave. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "memdisk_internal.h"
#include "memrestore.h"
#include "msg/marks.h"
#include "node_witness.h"
#include "restore/replica.h"

enum { BACKUPS_MAX = 8, SOURCES_MAX = BACKUPS_MAX + WORLD_NODES_MAX };

struct backups {
    struct backup {
        struct buf bytes; /* owned */
        bool is_differential;
        struct raft_pos slots[WORLD_SLOTS_MAX];
        uint64_t since[WORLD_SLOTS_MAX];
    } items[BACKUPS_MAX];
    uint32_t count;
    uint32_t older_restores;
};

void backups_free(struct sim *sim)
{
    for (uint32_t i = 0; sim->backups != NULL && i < sim->backups->count; i++)
        buf_done(&sim->backups->items[i].bytes);
    free(sim->backups);
}

/* ---- sources ------------------------------------------------------------------------------------ */

/* A copy of the disk of a machine. The original may have planned faults. */
struct copy {
    struct memdisk *disk;
    struct store *store;
    struct cluster_identity cluster;
};

static void copy_close(struct copy *copy)
{
    store_close(copy->store);
    memdisk_free(copy->disk);
}

/* Returns false if the disk has no data of a cluster, or if the simulator has damaged it. */
static bool copy_open(const struct machine *machine, struct copy *ret)
{
    if (machine->world->options.is_on_rocks || !machine->disk->has_database || machine->history->was_damaged)
        return false;
    struct members founders = {0};
    struct store_value value;
    struct bytes row;
    ret->disk = memdisk_clone(machine->disk);
    memdisk_set_free(ret->disk, UINT32_MAX);
    ret->store = memrestore_open(ret->disk, "simulated", machine->id, machine->world->slots);
    store_value_init(&value);
    bool has_cluster = store_get_slot_value(ret->store, NULL, 0, STORE_SLOT_CLUSTER, &value, &row) == OK &&
                       cluster_identity_decode_row(row, &ret->cluster, &founders, NULL) == OK;
    store_value_done(&value);
    members_done(&founders);
    if (!has_cluster)
        copy_close(ret);
    return has_cluster;
}

/* Adds a slot from the rows of a machine. After a linearizable read, the last applied entry was committed in its own term. */
static bool add_slot(struct machine *machine, slot_id slot, struct backup *backup)
{
    struct world *world = machine->world;
    struct copy copy;
    struct row_applied applied;
    if (!copy_open(machine, &copy))
        return false;
    store_last_applied(copy.store, slot, &applied);
    const struct witness_entry *entry =
        applied.index == 0 ? NULL : witness_at(world->sim->witness, slot, applied.index);
    struct backup_head head = {backup->is_differential,     "simulated", copy.cluster, world->slots, .slot = slot,
                               .since = backup->since[slot]};
    struct msg *msg = memrestore_msg(copy.store);
    enum err err =
        entry != NULL && entry->is_applied && entry->committed_by == applied.term && applied.index >= head.since
            ? memrestore_write_slot(msg, &head, false, &backup->bytes)
            : ERR_UNREADY;
    if (err != OK && err != ERR_UNREADY)
        world_fail(world, "I42: node %llu cannot write a backup of slot %u", LLU(machine->id), slot);
    backup->slots[slot] = (struct raft_pos){.term = applied.term, .index = applied.index};
    msg_free(msg);
    copy_close(&copy);
    return err == OK;
}

/* Takes each slot from the node `first`, or from the next node that has it. A differential backup continues the last
 * full one, if there is one. Returns false if no node has a slot. */
static bool make_backup(struct world *world, uint64_t first, bool is_differential, struct backup *ret)
{
    const struct backups *backups = world->sim->backups;
    *ret = (struct backup){.is_differential = is_differential};
    for (uint32_t i = 0; is_differential && i < backups->count; i++)
        for (slot_id slot = 0; !backups->items[i].is_differential && slot < world->slots; slot++)
            ret->since[slot] = backups->items[i].slots[slot].index;
    bool is_whole = true;
    for (slot_id slot = 0; is_whole && slot < world->slots; slot++) {
        is_whole = false;
        for (node_id i = 0; !is_whole && i < world->nodes; i++)
            is_whole = add_slot(&world->machines[(first - 1 + i) % world->nodes + 1], slot, ret);
    }
    if (!is_whole)
        buf_done(&ret->bytes);
    return is_whole;
}

/* backup [N], differential [N] */
static enum step take_backup(struct world *world, const struct words *words, bool is_differential)
{
    uint64_t first = 1;
    if (words->words_count > 1 && (!word_to_number(words->word[1], &first) || world_machine(world, first) == NULL))
        return STEP_UNKNOWN;
    if (world->sim->backups == NULL)
        world->sim->backups = alloc_zero(sizeof(*world->sim->backups));
    struct backups *backups = world->sim->backups;
    struct backup backup;
    if (backups->count == BACKUPS_MAX || !make_backup(world, first, is_differential, &backup))
        return STEP_NOTHING;
    backups->items[backups->count++] = backup;
    return STEP_OK;
}

enum step verb_backup(struct world *world, const struct words *words)
{
    return take_backup(world, words, false);
}

enum step verb_differential(struct world *world, const struct words *words)
{
    return take_backup(world, words, true);
}

/* ---- the result --------------------------------------------------------------------------------- */

/* Log indexes of a slot, in the history that the cluster has committed. */
struct bounds {
    uint64_t decided; /* the result has the messages up to here, and lacks those that were deleted up to here */
    bool is_exact;    /* no entry of a disk has deleted any other */
};

static bool is_committed(struct world *world, slot_id slot, struct raft_pos pos)
{
    const struct witness_entry *entry = witness_at(world->sim->witness, slot, pos.index);
    return entry->is_applied && entry->term == pos.term;
}

/* The disk with the newest log. Of equal ones, that which knows the least to be committed. */
static struct replica newest_replica(const struct restore_source *sources, uint32_t count, slot_id slot)
{
    struct replica ret = {0}, one;
    for (const struct restore_source *source = sources; source < sources + count; source++)
        if (source->store != NULL && replica_survey(source, slot, &one, NULL) == OK && one.source != NULL &&
            (pos_is_newer(one.last, ret.last) ||
             (!pos_is_newer(ret.last, one.last) && one.committed.index < ret.committed.index)))
            ret = one;
    return ret;
}

static struct bounds find_bounds(struct world *world, const struct restore_source *sources, uint32_t count,
                                 slot_id slot)
{
    const struct backups *backups = world->sim->backups;
    struct raft_pos newest = {0};
    for (uint32_t i = 0; backups != NULL && i < backups->count; i++)
        if (pos_is_newer(backups->items[i].slots[slot], newest))
            newest = backups->items[i].slots[slot];
    struct replica replica = newest_replica(sources, count, slot);
    struct bounds ret = {.decided = newest.index, .is_exact = true};
    if (pos_is_newer(replica.last, newest)) {
        ret.is_exact = is_committed(world, slot, replica.last);
        ret.decided = MAX(ret.decided, ret.is_exact ? replica.last.index : replica.committed.index);
    }
    return ret;
}

/* Whether the restore has claimed to know this delete. */
static bool is_claimed(struct world *world, slot_id slot, uint64_t delete_index, uint64_t known_ms)
{
    return delete_index != 0 && !world->sim->has_wrong_stamps &&
           witness_at(world->sim->witness, slot, delete_index)->applied_ms + CLOCK_ERROR_MS < known_ms;
}

static void check_channel(struct world *world, struct msg *msg, slot_id slot, const struct witness_channel *want,
                          struct bounds bounds, uint64_t known_ms)
{
    struct arena arena;
    struct msg_page page;
    uint32_t at = 0;
    arena_init(&arena);
    enum err err =
        msg_get_page(msg, &(struct msg_page_query){want->name, .limit = MSG_PAGE_MAX_MESSAGES}, &arena, &page, NULL);
    assert(err == OK && !page.more);
    for (uint64_t seq = 1; seq <= want->last_seq; seq++) {
        const struct witness_message *message = &want->messages[seq - 1];
        struct witness_text text = witness_text(message, bounds.decided);
        bool is_deleted = message->delete_index != 0 && message->delete_index <= bounds.decided;
        bool is_supplied = message->append_index <= bounds.decided;
        while (at < page.messages_count && page.messages[at].seq < seq)
            at++;
        const struct msg_message *got = at < page.messages_count ? &page.messages[at] : NULL;
        bool is_shown = got != NULL && got->seq == seq && got->message_id == message->id;
        const char *fault = is_shown && is_deleted ? "shows the deleted"
                            : is_shown && is_claimed(world, slot, message->delete_index, known_ms)
                                ? "claims to know the delete of"
                            : is_shown && message_version(&got->body) < text.version     ? "shows a replaced text of"
                            : !is_shown && bounds.is_exact && is_supplied && !is_deleted ? "lacks"
                                                                                         : NULL;
        if (fault != NULL)
            world_fail(world, "I42: a restore %s seq %llu of '%c' in slot %u", fault, LLU(seq), want->name.id.data[0],
                       slot);
        tally_add(&world->sim->events, "RESTORE_DROPS", is_deleted);
    }
    arena_done(&arena);
}

/* The next message has a seq that the old cluster has not used, whether or not a source knows the channel. */
static void check_next_seq(struct world *world, struct store *store, struct msg *msg, slot_id slot,
                           const struct witness_channel *want)
{
    static const struct message_body body;
    const struct command_part part = {.channel = want->name, .messages = &body, .messages_count = 1};
    struct blob *command = command_encode(&(struct command){COMMAND_APPEND, .append = {&part, 1}});
    struct msg_result *result = NULL;
    struct row_applied applied;
    store_last_applied(store, slot, &applied);
    enum err err = msg_apply(msg, slot, applied.index + 1, applied.term, blob_bytes(command), &result, NULL);
    if (err == OK)
        err = msg_apply_flush(msg, NULL);
    assert(err == OK && result->appends[0].err == OK);
    if (result->appends[0].seq <= want->last_seq)
        world_fail(world, "I42: after a restore, '%c' in slot %u uses seq %llu again", want->name.id.data[0], slot,
                   LLU(result->appends[0].seq));
    msg_result_free(result);
    blob_unref(command);
}

/* Returns the time up to which a restore claims to know the deletes of a slot. An outdated slot has a time of its own. */
static uint64_t claimed_ms(const struct memrestore *restore, slot_id slot)
{
    for (uint32_t i = 0; i < restore->report.outdated_count; i++)
        if (restore->report.outdated[i].slot == slot)
            return MAX(restore->planned_ms, restore->report.outdated[i].known_ms);
    return MAX(restore->planned_ms, restore->report.known_ms);
}

static void restore_and_check(struct world *world, const struct restore_source *sources, uint32_t count)
{
    const struct restore_target target = {1, world_true_ms(world), RESTORE_SEQ_MARGIN};
    struct witness *witness = world->sim->witness;
    struct memrestore restore;
    if (memrestore_run(sources, count, &target, &restore) != OK) {
        world_fail(world, "I42: a restore failed: %s", restore.why.text);
        memrestore_done(&restore);
        return;
    }
    bool has_damaged_replica = strstr(buf_string(&restore.warnings), "is not used") != NULL;
    if (restore.report.lost_count > 0 || (restore.report.outdated_count > 0 && !has_damaged_replica))
        world_fail(world, "I42: a restore with all backups reports a loss");
    struct msg *msg = memrestore_msg(restore.store);
    witness_check_restored_rules(witness, msg);
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct bounds bounds = find_bounds(world, sources, count, slot);
        tally_add(&world->sim->events, bounds.is_exact ? "RESTORED" : "RESTORED_TAIL", 1);
        for (uint32_t i = 0; i < witness->slots[slot].channels_count; i++)
            check_channel(world, msg, slot, &witness->slots[slot].channels[i], bounds, claimed_ms(&restore, slot));
        if (bounds.is_exact)
            witness_check_forgotten(witness, restore.store, slot, bounds.decided);
        for (uint32_t i = 0; i < witness->slots[slot].channels_count; i++)
            check_next_seq(world, restore.store, msg, slot, &witness->slots[slot].channels[i]);
    }
    msg_free(msg);
    memrestore_done(&restore);
}

/* ---- an older backup with the later ones (I130) ---------------------------------------------------- */

/* How far the older and the later backups have a slot. */
struct span {
    slot_id slot;
    uint64_t older, newest;
};

static uint64_t end_index_of(const struct witness_slot *slot, size_t job)
{
    for (uint32_t i = 0; i < slot->erasures_count; i++)
        if (slot->erasures[i].channel == NULL && slot->erasures[i].job == job)
            return slot->erasures[i].log_index;
    return UINT64_MAX;
}

/* Whether an erasure that the newest backup knows covers the message, as the older backup has it. */
static bool is_erased(const struct witness_slot *slot, struct span span, struct channel channel,
                      const struct witness_message *message)
{
    bool ret = message->erase_index != 0 && message->erase_index <= span.newest;
    for (const struct witness_text *edit = message->edits; edit != message->edits + message->edits_count; edit++)
        ret |= edit->erases && edit->index > span.older && edit->index <= span.newest;

    if (span.newest < span.older) /* a node that lags has made the later backup; a job that runs goes on by itself */
        return ret;

    /* A hold can keep a message from a job that has ended. */
    bool is_deleted = message->delete_index != 0 && message->delete_index <= span.newest;
    for (size_t i = 0; i < slot->jobs_count; i++) {
        uint64_t end_index = end_index_of(slot, i);
        ret |= slot->jobs[i].erases && slot->jobs[i].fence <= span.newest && end_index > span.older &&
               (is_deleted || end_index > span.newest) && witness_job_covers(&slot->jobs[i], channel, message);
    }
    return ret;
}

/* Marks go by time, so they also cover a message that a hold has kept, or that was stored late with an earlier time. */
static bool is_marked(const struct witness *witness, struct marks_reader *marks, struct channel channel,
                      const struct witness_message *message)
{
    bool is_selected = false;
    for (size_t i = 0; i < witness->slots[0].jobs_count; i++) {
        struct witness_job job = witness->slots[0].jobs[i];
        job.fence = UINT64_MAX;
        is_selected |= job.erases && witness_job_covers(&job, channel, message);
    }
    const struct msg_written written = {
        .channel = channel, .from_uid = message->from_uid, .time_ms = 0, .was_here = true};
    enum msg_erased erased = MSG_NOT_ERASED;
    return is_selected && marks_cover(marks, &written, &erased, NULL) == OK && erased != MSG_NOT_ERASED;
}

static bool page_has(const struct msg_page *page, uint64_t seq)
{
    for (uint32_t i = 0; i < page->messages_count; i++)
        if (page->messages[i].seq == seq)
            return true;
    return false;
}

/* Returns how many messages of the channel are missing although no erasure covers them. */
static uint64_t check_older_channel(struct world *world, struct msg *msg, struct marks_reader *marks, struct span span,
                                    const struct witness_channel *want)
{
    struct witness *witness = world->sim->witness;
    struct arena arena;
    struct msg_page page;
    uint64_t ret = 0;
    arena_init(&arena);
    enum err err =
        msg_get_page(msg, &(struct msg_page_query){want->name, .limit = MSG_PAGE_MAX_MESSAGES}, &arena, &page, NULL);
    assert(err == OK && !page.more);
    for (uint64_t seq = 1, at = 0; seq <= want->last_seq; seq++) {
        const struct witness_message *message = &want->messages[seq - 1];
        struct witness_text text = witness_text(message, span.older);
        bool is_shown = at < page.messages_count && page.messages[at].seq == seq;
        bool was_there =
            message->append_index <= span.older && (message->delete_index == 0 || message->delete_index > span.older);
        bool erased = is_erased(&witness->slots[span.slot], span, want->name, message);
        erased |= text.state == MESSAGE_OPEN && message->question_seq != 0 && !page_has(&page, message->question_seq);
        bool is_deleted = message->delete_index != 0 && message->delete_index <= span.newest;
        bool is_gone = is_deleted || witness_text(message, span.newest).version > text.version;

        const char *fault = NULL;
        if (is_shown && (erased || !was_there))
            fault = erased ? "shows the erased" : "shows the deleted";
        else if (is_shown && !witness_text_fits(text, &page.messages[at].body))
            fault = "shows another text of";
        else if (!is_shown && was_there && !erased && !is_gone)
            fault = "lacks";
        if (fault != NULL)
            world_fail(world, "I130: the restore of an older backup %s seq %llu of '%c' in slot %u", fault, LLU(seq),
                       want->name.id.data[0], span.slot);
        ret += !is_shown && was_there && !erased && !(is_deleted && is_marked(witness, marks, want->name, message));
        at += is_shown;
        tally_add(&world->sim->events, "OLDER_ERASED", was_there && erased);
        tally_add(&world->sim->events, "OLDER_RETURNED", is_shown && is_gone);
    }
    arena_done(&arena);
    return ret;
}

static void check_older(struct world *world, const struct memrestore *restore, const struct span *spans)
{
    const struct msg_left_out *left_out = &restore->report.left_out;
    const struct witness *witness = world->sim->witness;
    struct msg *msg = memrestore_msg(restore->store);
    struct marks_reader marks;
    enum err err = marks_reader_init(&marks, restore->store, NULL, NULL);
    assert(err == OK);

    uint64_t missing = 0;
    bool has_floor_passed = false;
    for (slot_id slot = 0; slot < world->slots; slot++) {
        has_floor_passed |= witness->slots[slot].requested_floor > spans[slot].older;
        for (uint32_t i = 0; i < witness->slots[slot].channels_count; i++)
            missing += check_older_channel(world, msg, &marks, spans[slot], &witness->slots[slot].channels[i]);
    }
    if (missing > left_out->maybe_erased + left_out->unknown || (left_out->unknown > 0 && !has_floor_passed))
        world_fail(world, "I130: the restore of an older backup lacks %llu deleted messages that no erasure covers",
                   LLU(MAX(missing, left_out->unknown)));
    marks_reader_done(&marks);

    for (slot_id slot = 0; slot < world->slots; slot++)
        for (uint32_t i = 0; i < witness->slots[slot].channels_count; i++)
            check_next_seq(world, restore->store, msg, slot, &witness->slots[slot].channels[i]);
    msg_free(msg);
}

/* Restores the first backups, each time one more. The others, and a new differential one, are the later backups. */
static void restore_older(struct world *world)
{
    struct backups *backups = world->sim->backups;
    struct backup newest;
    if (backups == NULL || backups->count == 0 || !make_backup(world, /* first */ 1, true, &newest))
        return;

    struct restore_source sources[BACKUPS_MAX + 1];
    struct span spans[WORLD_SLOTS_MAX] = {0};
    uint32_t last_older = backups->older_restores++ % backups->count;
    for (uint32_t i = 0; i <= backups->count; i++) {
        const struct backup *backup = i < backups->count ? &backups->items[i] : &newest;
        sources[i] = memrestore_file("a backup", buf_bytes(&backup->bytes));
        sources[i].is_later = i > last_older;
        for (slot_id slot = 0; slot < world->slots; slot++) {
            uint64_t *index = sources[i].is_later ? &spans[slot].newest : &spans[slot].older;
            *index = MAX(*index, backup->slots[slot].index);
            spans[slot].slot = slot;
        }
    }

    const struct restore_target target = {1, world_true_ms(world), RESTORE_SEQ_MARGIN};
    struct memrestore restore;
    if (memrestore_run(sources, backups->count + 1, &target, &restore) == OK)
        check_older(world, &restore, spans);
    else
        world_fail(world, "I130: the restore of an older backup failed: %s", restore.why.text);
    memrestore_done(&restore);
    for (uint32_t i = 0; i <= backups->count; i++)
        restore_close_source(&sources[i]);
    buf_done(&newest.bytes);
}

/* restore [N,..]: from all backups so far, and from the disks of these nodes as they are now. Then from an older
 * backup. */
enum step verb_restore(struct world *world, const struct words *words)
{
    const struct backups *backups = world->sim->backups;
    struct restore_source sources[SOURCES_MAX];
    struct copy copies[WORLD_NODES_MAX];
    uint64_t ids[WORLD_NODES_MAX];
    size_t ids_count = 0;
    uint32_t count = 0, copies_count = 0;
    if (words->words_count > 1 && !ids_parse(words->word[1], ids, WORLD_NODES_MAX, &ids_count))
        return STEP_UNKNOWN;
    for (size_t i = 0; i < ids_count; i++)
        if (world_machine(world, ids[i]) == NULL)
            return STEP_UNKNOWN;
    for (size_t i = 0; i < ids_count; i++)
        if (copy_open(world_machine(world, ids[i]), &copies[copies_count]))
            sources[count++] =
                (struct restore_source){.name = "a disk", .store = copies[copies_count++].store, .fd = -1};
    for (uint32_t i = 0; backups != NULL && i < backups->count; i++)
        sources[count++] = memrestore_file("a backup", buf_bytes(&backups->items[i].bytes));
    if (count > 0)
        restore_and_check(world, sources, count);
    for (uint32_t i = 0; i < count; i++)
        restore_close_source(&sources[i]);
    for (uint32_t i = 0; i < copies_count; i++)
        memdisk_free(copies[i].disk);
    restore_older(world);
    return count > 0 ? STEP_OK : STEP_NOTHING;
}
