/* SPDX-License-Identifier: Apache-2.0 */
/* Purges deleted messages: removes their bytes from the files of this node.
 *
 * No read returns a message after its delete, but its bytes stay in tables of RocksDB and in the Raft log. A purge
 * covers many deletes in one pass:
 *
 *   TABLES  RocksDB rewrites the tables that have the deleted keys (purge_keys.c, store_purge).
 *   LOG     All slots remove the applied entries from their Raft logs. Members that are up get some time to receive
 *           them; a member that is down needs a delta later.
 *   FILES   The log begins new files and deletes the old ones.
 *   SAVE    Each slot's new position is stored: deletes up to this log index are purged here.
 *
 * A pass begins when the oldest delete has half of the age of erase_deadline_ms, when a delete asked for it, and
 * when the disk is nearly full. It is postponed if the new tables do not fit on the disk.
 * This node makes the statement only about its own files, after it has looked at them.
 * When a replica is removed from this node, its rows are still in the files, and later deletes are not known here. So
 * a removed replica is purged like a delete.
 *
 * Some bytes belong to no delete: payloads that were logged and never stored, expired records of retries, and rows that
 * an install has replaced. Whoever leaves them writes a mark (store_put_mark), which is purged like a delete.
 *
 * Any payload that was not stored may be a deleted text, so a node does not call a delete purged while its log has one: it
 * purges first. The leader can keep known retries out of the log meanwhile, but not other refused requests: a condition
 * can fail because of an entry that is not applied yet. So that these cannot prevent a certificate, those that come
 * after the request are excused until NODE_EXCUSE_MS after that purge.
 *
 * What is due follows from the store alone: the delete log, the jobs, the marks, and the position of the last purge. Events only say
 * which slots to read first. Each slot is also read in turn, whatever has happened.
 *
 * A job that deletes a user's messages is purged once more when it has ended, in all slots: the user may have deleted
 * other messages shortly before, and their slots may have nothing else to purge. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "node/calls/calls.h"
#include "node/engine/background.h"
#include "node/engine/cluster_time.h"
#include "node/engine/disk.h"
#include "node/engine/engine.h"
#include "node/engine/limits.h"
#include "node/engine/overdue.h"
#include "node/engine/reads.h"
#include "node/engine/space.h"
#include "node/erasure/erasure.h"
#include "node/upkeep/upkeep.h"
#include "sys/failpoint.h"
#include "sys/log.h"

enum step { STEP_NONE, STEP_TABLES, STEP_LOG, STEP_FILES, STEP_SAVE };

/* Deletes that are not purged. */
struct unpurged {
    uint64_t deletes, messages, bytes;
};

/* The jobs of a slot that have ended after the log index `purged`. */
struct ended_jobs {
    slot_id slot;
    raft_index purged;
    uint64_t first_ms; /* when the first one ended; 0: there is none */
    bool is_urgent;
    enum err err;
};

struct purge_slot {
    raft_index purged; /* deletes up to this index are purged */
    struct purge_times times;
    atomic_uint resets; /* how often `purged` has gone back to 0 */
    struct ended_jobs ended;
    uint64_t since_ms; /* time of the first delete that is not purged; 0: there is none */
    uint64_t known_ms; /* this process has known of it since then (monotonic time); 0: not yet */
    /* During an install the deletes cannot be read or purged. Owed since the first one, else since the install began */
    struct owed install;
    struct unpurged taken, left; /* those of this pass, and the others */
    raft_index target;           /* purged after this pass */
    raft_index log_to;           /* the Raft log is removed up to this entry */
    /* Deletes up to old_end were applied before this process counted them. Their records are read up to `counted`. */
    raft_index counted, old_end;
    raft_index mark_read_at;   /* the applied index when the last mark was read */
    raft_index old_mark;       /* the last mark that this process found at its start; earlier ones may be old */
    raft_index wanted;         /* a request waits for the purge of this mark */
    raft_index refused_to;     /* a request waits for the purge of the refused payloads up to this entry */
    uint64_t excuses_until_ms; /* until then, later ones delay no request (monotonic time) */
    bool has_read_mark;
    bool is_loaded, is_counting;
    bool has_old;                     /* some of these deletes are not purged: the size of their messages is unknown */
    struct reads_gate gate, old_gate; /* for read_deletes and add_marks; for count_old */
    bool is_changed;                  /* since_ms and is_urgent have to be read again */
    bool are_jobs_changed;            /* and so has `ended` */
    bool is_dropped;                  /* rows of a removed replica are not purged, */
    uint64_t dropped_ms;              /* and this process has known it since then (monotonic time) */
    bool is_urgent;                   /* a delete asked for an immediate purge */
    bool is_undated;                  /* the oldest delete has no record, or a time in the future: it may be old */
    bool is_taken;                    /* a part of this pass */
};

struct purge {
    struct purge_slot *slots; /* owned */
    uint8_t step;             /* enum step */
    const char *blocked_by;   /* static string: what this pass waits for; NULL: nothing */
    const char *postponed_by; /* static string: why the last pass could not rewrite the tables, or NULL */
    uint64_t resume_ms;       /* no pass begins earlier */
    uint32_t next;            /* slot that is read next without an event */
    uint64_t looked_ms, began_ms, step_ms, retry_ms;
    uint64_t clean_ms;   /* when the files were clean */
    uint32_t newest_log; /* the files up to this one are to be deleted */
    struct disk_task task;
    bool is_saving;

    struct node_background_job jobs_reader;
    struct ended_jobs *ended; /* owned; room for all slots */
    uint32_t ended_count;     /* unless it is 0, the background thread owns `ended` */

    struct node_background_job job;
    bool is_busy; /* the background thread owns the fields below */
    struct store_purge files;
    struct purge_part *parts; /* owned; room for all slots */
    uint32_t parts_count;
    const char *kept_by;
    enum err err;
    struct why why;
};

static struct purge_slot *slot_of(const struct group *group)
{
    return &group->node->purge->slots[group->slot];
}

/* ---- positions ------------------------------------------------------------------------------- */

/* The position, and when it and earlier ones were reached. Position 0 is that of a removed replica. */
static void put_position(const struct group *group, raft_index purged)
{
    struct buf buf = BUF_INIT;
    buf_put_le64(&buf, purged);
    struct codec codec = codec_writer(&buf);
    purge_times_codec(&codec, &slot_of(group)->times);
    store_put_slot_value(disk_batch(group->node), group->slot, STORE_SLOT_PURGED, buf_bytes(&buf));
    buf_done(&buf);
}

static enum err load_position(struct group *group, struct purge_slot *slot)
{
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    enum err err = store_get_slot_value(group->node->store, NULL, group->slot, STORE_SLOT_PURGED, &value, &bytes);
    if (err == OK) {
        struct reader reader = reader_of(bytes);
        slot->purged = reader_le64(&reader);
        struct codec codec = codec_reader(reader_bytes(&reader, reader_left(&reader)), NULL);
        purge_times_codec(&codec, &slot->times);
        slot->is_dropped = slot->purged == 0;
        slot->dropped_ms = group->node->now_ms;
        err = codec_is_done(&codec) ? OK : ERR_CORRUPT;
    } else if (err == ERR_NOT_FOUND) {
        err = OK;
    }
    store_value_done(&value);
    slot->is_loaded = err == OK;
    return err;
}

/* The replica has no rows, or some of them. They are counted when it has all. */
static void count_none(struct purge_slot *slot)
{
    slot->taken = slot->left = (struct unpurged){0};
    slot->counted = slot->old_end = 0;
    slot->has_old = slot->is_counting = false;
}

void purge_dropped(struct group *group)
{
    struct purge_slot *slot = slot_of(group);
    if (MUTANT(purge_members_only))
        return;
    slot->purged = slot->times.count = 0;
    atomic_fetch_add(&slot->resets, 1);
    slot->wanted = slot->refused_to = slot->old_mark = 0;
    slot->excuses_until_ms = 0;
    slot->dropped_ms = group->node->now_ms;
    slot->is_loaded = slot->is_dropped = true;
    slot->is_taken = false;
    count_none(slot);
    put_position(group, 0);
}

static void put_mark(struct group *group, enum store_slot_key kind, raft_index index)
{
    store_put_mark(disk_batch(group->node), group->slot, kind, (struct row_mark){index, node_time_ms(group->node)});
}

/* Any of them may be a retry. */
void purge_discarded(struct group *group, raft_index from)
{
    slot_of(group)->refused_to = MIN(slot_of(group)->refused_to, from);
    if (!MUTANT(discarded_stays))
        put_mark(group, STORE_SLOT_RETRIED, from);
}

void purge_replaced(struct group *group, raft_index index, bool is_full)
{
    struct purge_slot *slot = slot_of(group);
    if (group->last.index > group->applied)
        purge_discarded(group, MAX(index, group->applied + 1));
    if (group->applied > 0) /* a delta has the records of its deletes, but it also drops dedup rows */
        put_mark(group, is_full ? STORE_SLOT_REPLACED : STORE_SLOT_EXPIRED, MAX(index, group->applied));
    bool is_loaded = slot->is_loaded || load_position(group, slot) == OK;
    bool is_older = slot->purged > index || (slot->is_taken && slot->target > index);
    if ((!is_loaded || is_older) && !MUTANT(purge_survives_install))
        purge_dropped(group);
    /* The install can bring deletes, and end before the next look. If it takes long, other slots do not wait. */
    slot->is_changed |= !MUTANT(purge_needs_event);
    slot->are_jobs_changed |= !MUTANT(purge_needs_event);
    slot->is_taken &= group->node->purge->is_saving;
    count_none(slot);
}

static void add(struct unpurged *sum, const struct unpurged *part)
{
    sum->deletes += part->deletes;
    sum->messages += part->messages;
    sum->bytes += part->bytes;
}

void purge_deleted(struct group *group, const struct msg_delete_result *deleted)
{
    struct purge_slot *slot = slot_of(group);
    slot->is_changed = true;
    if (slot->is_counting) {
        add(&slot->left, &(struct unpurged){1, deleted->deleted_count, deleted->deleted_bytes});
        slot->since_ms = slot->since_ms == 0 ? deleted->deleted_at_ms : slot->since_ms;
    }
}

void purge_look(struct group *group)
{
    slot_of(group)->is_changed = slot_of(group)->are_jobs_changed = true;
}

unsigned purge_count_resets(const struct group *group)
{
    return atomic_load(&slot_of(group)->resets);
}

void purge_load(struct group *group)
{
    if (!slot_of(group)->is_loaded)
        (void)load_position(group, slot_of(group)); /* the next look reports an error */
}

bool purge_has_removed_rows(const struct group *group)
{
    bool has_entries = replica_is_removed(group) && group->last.index > group->base.index; /* after a crash */
    return !slot_of(group)->is_loaded || slot_of(group)->is_dropped || has_entries;
}

/* What keeps this node from purging the slot (static string); NULL: nothing. */
static const char *blocker_of(const struct group *group)
{
    const struct purge *purge = group->node->purge;
    const struct purge_slot *slot = slot_of(group);
    if (slot->since_ms == 0 && !slot->is_dropped)
        return NULL;
    return purge->postponed_by != NULL ? purge->postponed_by : purge->blocked_by;
}

raft_index purge_get(const struct group *group, const char **ret_blocked_by)
{
    const struct purge_slot *slot = slot_of(group);
    *ret_blocked_by = blocker_of(group);
    return slot->purged;
}

struct purge_time purge_get_time(const struct group *group, raft_index index)
{
    return purge_times_find(&slot_of(group)->times, index);
}

static void offer_overdue(const struct group *group, struct node_metrics *ret)
{
    const struct node *node = group->node;
    const struct purge_slot *slot = slot_of(group);
    uint64_t deadline_ms = node->options.erase_deadline_ms;
    const char *blocked_by = blocker_of(group);
    if (slot->since_ms != 0) {
        overdue_offer(ret, NODE_WORK_PURGE, (int32_t)group->slot,
                      MAX((int64_t)(node_ago_ms(node, deadline_ms) - slot->since_ms),
                          slot->known_ms == 0 ? 0 : (int64_t)(node->now_ms - slot->known_ms - deadline_ms)),
                      blocked_by);
    }
    if (slot->install.blocked_by != NULL) { /* monotonic time: without a majority, nothing grows old by cluster time */
        overdue_offer(ret, NODE_WORK_PURGE, (int32_t)group->slot,
                      (int64_t)(node->now_ms - deadline_ms) - slot->install.since_ms, slot->install.blocked_by);
    }
    if (slot->is_dropped) {
        uint64_t due_ms = slot->dropped_ms + NODE_PURGE_DROPPED_MS + deadline_ms;
        overdue_offer(ret, NODE_WORK_PURGE, (int32_t)group->slot, (int64_t)(node->now_ms - due_ms), blocked_by);
    }
}

void purge_get_metrics(const struct node *node, struct node_metrics *ret)
{
    const struct purge *purge = node->purge;
    struct unpurged sum = {0};
    bool is_loaded = true, is_counted = true, has_old = false;
    ret->unpurged_since_s = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct purge_slot *slot = &purge->slots[i];
        uint64_t since_s = slot->since_ms / 1000;
        add(&sum, &slot->taken);
        add(&sum, &slot->left);
        is_loaded &= slot->is_loaded;
        is_counted &= slot->is_loaded && slot->counted >= slot->old_end;
        has_old |= slot->has_old;
        offer_overdue(&node->groups[i], ret);
        if (since_s != 0 && (ret->unpurged_since_s == 0 || since_s < ret->unpurged_since_s))
            ret->unpurged_since_s = since_s;
    }
    if (!is_loaded && ret->unpurged_since_s == 0)
        ret->unpurged_since_s = NODE_UNKNOWN;
    ret->unpurged_deletes = is_counted ? sum.deletes : NODE_UNKNOWN;
    ret->unpurged_messages = is_counted ? sum.messages : NODE_UNKNOWN;
    ret->unpurged_bytes = is_counted && !has_old ? sum.bytes : NODE_UNKNOWN;
}

/* ---- what is to be purged -------------------------------------------------------------------- */

static void jobs_run(struct node_background_job *job)
{
    struct purge *purge = job->node->purge;
    for (struct ended_jobs *ended = purge->ended; ended < purge->ended + purge->ended_count; ended++) {
        struct store_iter *iter = store_iter_user_deletions(job->node->store, NULL, ended->slot);
        while (store_iter_next(iter)) {
            const struct row_user_deletion *row = store_iter_user_deletion(iter);
            if (row->state == USER_DELETION_RUNNING || row->changed_index <= ended->purged)
                continue;
            ended->is_urgent |= row->erases;
            ended->first_ms = ended->first_ms == 0 ? row->ended_ms : MIN(row->ended_ms, ended->first_ms);
        }
        ended->err = store_iter_done(iter);
    }
}

static void jobs_done(struct node_background_job *job)
{
    struct node *node = job->node;
    struct purge *purge = node->purge;
    for (const struct ended_jobs *ended = purge->ended; ended < purge->ended + purge->ended_count; ended++) {
        struct purge_slot *slot = &purge->slots[ended->slot];
        if (ended->err != OK && ended->err != ERR_CORRUPT) {
            node_fail(node, ended->err, "cannot read which jobs are purged");
            break;
        }
        if (ended->purged != slot->purged || !replica_is_complete(&node->groups[ended->slot])) {
            slot->are_jobs_changed = true;
            continue;
        }
        if (ended->err == ERR_CORRUPT) {
            slot->are_jobs_changed = true;
            damage_found(node, ended->slot);
        }
        if (ended->first_ms != slot->ended.first_ms || ended->is_urgent != slot->ended.is_urgent) {
            slot->is_changed = true;
            purge->looked_ms = 0;
        }
        slot->ended = *ended;
    }
    purge->ended_count = 0;
}

static void jobs_forget(struct node_background_job *job)
{
    job->node->purge->ended_count = 0;
}

/* Each slot has a row for every job of the last weeks, and for every blocked user: too many for the loop. */
static void read_jobs(struct node *node)
{
    struct purge *purge = node->purge;
    if (purge->ended_count > 0)
        return;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct purge_slot *slot = &purge->slots[i];
        if (slot->are_jobs_changed && slot->is_loaded && replica_is_complete(&node->groups[i])) {
            slot->are_jobs_changed = false;
            purge->ended[purge->ended_count++] = (struct ended_jobs){.slot = i, .purged = slot->purged};
        }
    }
    if (purge->ended_count > 0)
        background_submit(node, &purge->jobs_reader);
}

/* No install repairs a mark. So a damaged one is replaced by one that covers the whole log. */
static enum err get_mark(struct group *group, enum store_slot_key kind, struct row_mark *ret)
{
    enum err err = store_get_mark(group->node->store, group->slot, kind, ret);
    if (err == ERR_CORRUPT)
        put_mark(group, kind, MAX(group->last.index, group->applied));
    return err;
}

/* *ret is zero if the mark is purged. A mark can be ahead of the applied entries: it counts as far as a pass can go. */
static enum err read_mark(struct group *group, enum store_slot_key kind, struct row_mark *ret)
{
    enum err err = get_mark(group, kind, ret);
    ret->log_index = MIN(ret->log_index, group->applied);
    if (ret->log_index <= slot_of(group)->purged)
        *ret = (struct row_mark){0};
    return err;
}

/* Only the last mark is stored, so the time of the first one is that of the first look. */
static enum err add_marks(struct group *group, struct purge_slot *slot, uint64_t known_since_ms)
{
    struct row_mark mark;
    enum err err = read_mark(group, STORE_SLOT_REMAINS, &mark);
    if (err != OK)
        return err;
    slot->old_mark = slot->has_read_mark ? slot->old_mark : mark.log_index;
    slot->has_read_mark = true;
    slot->mark_read_at = group->applied;
    bool is_asked = MIN(slot->refused_to, group->applied) > slot->purged;
    if (mark.log_index == 0 && !is_asked)
        return OK;
    mark.time_ms = mark.log_index == 0 ? node_time_ms(group->node) : mark.time_ms;
    uint64_t since_ms = known_since_ms != 0 ? known_since_ms : MAX(mark.time_ms, 1);
    slot->since_ms = slot->since_ms == 0 ? since_ms : MIN(slot->since_ms, since_ms);
    slot->is_undated |= slot->old_mark > slot->purged;
    slot->is_urgent |= is_asked || slot->wanted > slot->purged;
    return OK;
}

/* What the entries up to `last` that are in the files, and not applied, may leave. Those for which there is no time count
 * as retries. All searches of a turn share that time. */
static enum msg_unstored foresee_unapplied(struct node *node, slot_id slot, raft_index applied, raft_index last)
{
    struct store_value value;
    uint64_t end = MUTANT(attest_despite_unapplied) ? 0 : MIN(store_log_end(node->store, slot), last), bytes = 0;
    enum msg_unstored ret = MSG_UNSTORED_NONE;
    struct map *earlier = map_new();
    uint64_t end_ms = (thread_is(&node->loop) ? node->now_ms : node_now_us(node) / 1000) + NODE_READ_LATE_MS;
    store_value_init(&value);
    for (raft_index i = applied + 1; ret != MSG_UNSTORED_RETRY && i <= end; i++) {
        struct raftlog_entry entry;
        if (bytes > NODE_UNAPPLIED_MAX_BYTES || node_now_us(node) / 1000 > end_ms ||
            store_get_entry(node->store, slot, i, &value, &entry) != OK) {
            ret = MSG_UNSTORED_RETRY;
        } else if (entry.kind == RAFT_ENTRY_DATA) {
            enum msg_unstored one = msg_foresee_unstored(node->msg, slot, entry.payload, earlier);
            bytes += entry.payload.len;
            ret = MAX(ret, one);
        }
    }
    map_free(earlier, NULL);
    store_value_done(&value);
    return ret;
}

struct purge_asked *purge_ask(struct node *node, slot_id first, uint32_t count)
{
    struct purge_asked *ret = alloc_array(count, sizeof(*ret));
    for (uint32_t i = 0; i < count; i++)
        ret[i] = (struct purge_asked){store_log_end(node->store, first + i), node->purge->slots[first + i].purged};
    return ret;
}

/* The log index of the mark; 0: it is purged. A mark can be ahead of the applied entries: it counts as far as the log goes. */
static enum err find_unpurged(struct group *group, enum store_slot_key kind, raft_index *ret)
{
    struct row_mark mark = {0};
    enum err err = get_mark(group, kind, &mark);
    if (err == ERR_CORRUPT)
        damage_found(group->node, group->slot);
    else if (err != OK)
        node_fail(group->node, err, "cannot read what is to be purged");
    *ret = MIN(mark.log_index, MAX(group->last.index, group->applied)) > slot_of(group)->purged ? mark.log_index : 0;
    return err;
}

enum purge_unstored purge_find_unstored(struct group *group, raft_index last)
{
    struct purge_slot *slot = slot_of(group);
    raft_index retried, refused;
    if (slot->purged == 0 || MUTANT(attest_despite_retry))
        return PURGE_CLEAN;
    if (find_unpurged(group, STORE_SLOT_RETRIED, &retried) != OK ||
        find_unpurged(group, STORE_SLOT_REFUSED, &refused) != OK)
        return PURGE_RETRY;
    if (retried != 0) {
        slot->wanted = MAX(MIN(retried, group->applied), slot->wanted);
        slot->is_changed = true;
        route_screen_retries(group);
        return PURGE_RETRY;
    }
    bool was_forbidden = store_forbid_waiting(true);
    enum msg_unstored unapplied = foresee_unapplied(group->node, group->slot, group->applied, last);
    bool is_known = !store_would_have_waited();
    store_forbid_waiting(was_forbidden);
    if (!is_known || unapplied == MSG_UNSTORED_RETRY)
        return PURGE_RETRY;
    if ((refused == 0 && unapplied == MSG_UNSTORED_NONE) || MUTANT(attest_despite_refused))
        return PURGE_CLEAN;
    return group->node->now_ms < slot->excuses_until_ms ? PURGE_EXCUSED : PURGE_REFUSED;
}

static void excuse(struct node *node, struct purge_slot *slot)
{
    slot->excuses_until_ms = MUTANT(refused_starves) ? 0 : node->now_ms + NODE_EXCUSE_MS;
}

void purge_want_refused(struct group *group)
{
    struct purge_slot *slot = slot_of(group);
    slot->is_changed = true;
    if (slot->refused_to > slot->purged) /* a point that moves might never be reached */
        return;
    slot->refused_to = MAX(group->last.index, group->applied);
    if (slot->refused_to <= slot->purged)
        excuse(group->node, slot);
}

void purge_end_excuse(struct group *group)
{
    if (!MUTANT(excuse_outlasts_refusals))
        slot_of(group)->excuses_until_ms = 0;
}

void purge_read_for_status(struct node *node, slot_id slot, uint64_t delete_index)
{
    struct row_applied applied;
    struct arena arena;
    store_last_applied(node->store, slot, &applied);
    (void)foresee_unapplied(node, slot, applied.index, UINT64_MAX);
    enum err err = store_get_mark(node->store, slot, STORE_SLOT_RETRIED, &(struct row_mark){0});
    if (err == OK)
        err = store_get_mark(node->store, slot, STORE_SLOT_REFUSED, &(struct row_mark){0});
    arena_init(&arena);
    if (err == OK && delete_index != 0)
        err = msg_get_delete(node->msg, slot, delete_index, &arena, &(struct msg_delete_record){0}, NULL);
    if (err == OK && delete_index != 0)
        err = msg_list_consumers(node->msg, slot, false, &arena, &(struct msg_consumers){0}, NULL);
    arena_done(&arena);
    (void)err;
}

/* Finds the oldest delete that is not purged. */
static enum err read_deletes(struct group *group, struct purge_slot *slot, struct why *why)
{
    struct msg_slot_state state;
    struct msg_deletes_sum first = {0};
    enum err err = msg_get_slot_state(group->node->msg, group->slot, &state, why);
    if (err == OK)
        err = msg_sum_deletes(group->node->msg, group->slot, slot->purged, UINT64_MAX, 1, &first, why);
    uint64_t ended_ms = slot->ended.first_ms;
    if (err == OK) {
        bool is_new = slot->since_ms == 0; /* the time of deletes without a record is unknown */
        slot->since_ms = first.count > 0               ? first.oldest_ms
                         : state.floor <= slot->purged ? 0
                         : is_new                      ? node_time_ms(group->node)
                                                       : slot->since_ms;
        slot->since_ms =
            ended_ms != 0 && (slot->since_ms == 0 || ended_ms < slot->since_ms) ? ended_ms : slot->since_ms;
        slot->is_urgent = state.erase > slot->purged || slot->ended.is_urgent;
        slot->is_undated =
            state.floor > slot->purged || slot->since_ms > node_time_ms(group->node) + NODE_PURGE_DROPPED_MS;
    }
    return err;
}

static void read_old_ahead(struct node *node, slot_id slot, uint64_t counted)
{
    enum err err =
        msg_sum_deletes(node->msg, slot, counted, UINT64_MAX, NODE_PURGE_COUNT_MAX, &(struct msg_deletes_sum){0}, NULL);
    (void)err;
}

/* Counts the deletes that were applied before this process counted them. Reads at most *max records, and continues
 * with the next call. */
static enum err count_old(struct group *group, struct purge_slot *slot, uint64_t *max, struct why *why)
{
    struct msg_deletes_sum sum = {0};
    if (!slot->is_counting) {
        slot->is_counting = true;
        slot->counted = slot->purged;
        slot->old_end = group->applied;
    }
    if (slot->counted >= slot->old_end || *max == 0 ||
        !reads_pass(&slot->old_gate, group, read_old_ahead, slot->counted))
        return OK;
    enum err err = msg_sum_deletes(group->node->msg, group->slot, slot->counted, slot->old_end, *max, &sum, why);
    if (err == OK) {
        add(&slot->left, &(struct unpurged){sum.count, sum.messages, 0});
        slot->has_old |= sum.messages > 0;
        slot->counted = sum.count == *max ? sum.last_index : slot->old_end;
        *max -= sum.count;
    }
    return err;
}

/* Reads what read_deletes and add_marks read. They meet its errors again. */
static void read_ahead(struct node *node, slot_id slot, uint64_t purged)
{
    enum err err = msg_get_slot_state(node->msg, slot, &(struct msg_slot_state){0}, NULL);
    if (err == OK)
        err = msg_sum_deletes(node->msg, slot, purged, UINT64_MAX, 1, &(struct msg_deletes_sum){0}, NULL);
    if (err == OK)
        err = store_get_mark(node->store, slot, STORE_SLOT_REMAINS, &(struct row_mark){0});
    (void)err;
}

static void read_mark_ahead(struct node *node, slot_id slot, uint64_t arg)
{
    (void)arg;
    enum err err = store_get_mark(node->store, slot, STORE_SLOT_REMAINS, &(struct row_mark){0});
    (void)err;
}

static void look(struct group *group, uint64_t *max_records)
{
    struct purge_slot *slot = slot_of(group);
    struct why why = {0};
    enum err err = slot->is_loaded ? OK : load_position(group, slot);
    if (err == ERR_CORRUPT) /* no other replica has this position: the whole slot is purged again */
        purge_dropped(group);
    if (err == OK && !replica_is_complete(group)) { /* it has no rows, or some of them */
        uint64_t time_ms = node_time_ms(group->node);
        uint64_t age_ms = slot->since_ms != 0 && slot->since_ms < time_ms ? time_ms - slot->since_ms : 0;
        owed_set(&slot->install, group->node->now_ms - age_ms, replica_is_removed(group) ? NULL : "installing");
        slot->since_ms = 0;
        slot->is_urgent = false;
        slot->is_changed = slot->are_jobs_changed = true;
        slot->ended = (struct ended_jobs){0};
        count_none(slot);
    } else if (err == OK) {
        slot->install.blocked_by = NULL;
        uint64_t since_ms = slot->since_ms;
        bool reads_marks = slot->is_changed || (since_ms == 0 && slot->mark_read_at != group->applied);
        if (reads_marks &&
            !reads_pass(&slot->gate, group, slot->is_changed ? read_ahead : read_mark_ahead, slot->purged))
            return;
        if (slot->is_changed) {
            slot->is_changed = false;
            err = read_deletes(group, slot, &why);
        }
        if (err == OK && reads_marks)
            err = add_marks(group, slot, since_ms);
        if (err == OK)
            err = count_old(group, slot, max_records, &why);
    }
    if (slot->since_ms == 0 || slot->known_ms == 0)
        slot->known_ms = slot->since_ms == 0 ? 0 : group->node->now_ms;
    if (err == ERR_CORRUPT) {
        slot->is_changed = true;
        damage_found(group->node, group->slot);
    } else if (err != OK) {
        node_fail(group->node, err, "cannot read which deletes are purged");
    }
}

/* A removed replica waits only for others that are removed soon after: GET /v1/deletes/{id} does not name this node. So do
 * deletes of unknown age. */
static bool is_due(const struct node *node, const struct purge_slot *slot)
{
    uint64_t age_ms = node->options.erase_deadline_ms / 2;
    if (slot->is_dropped && node->now_ms - slot->dropped_ms >= NODE_PURGE_DROPPED_MS)
        return true;
    if (slot->since_ms == 0)
        return false;
    uint64_t known_for_ms = node->now_ms - slot->known_ms; /* no wall clock can stop this */
    return slot->is_urgent || space_is_low(node) || slot->since_ms < node_ago_ms(node, age_ms) ||
           known_for_ms >= age_ms || (slot->is_undated && known_for_ms >= NODE_PURGE_DROPPED_MS);
}

/* The log of the slot cannot be shortened before its install has ended. And until the disk thread has removed the rows of a
 * replica, the new tables would have them too. */
static bool must_wait(const struct group *group)
{
    return (group->state == REPLICA_INSTALLING && group->applied > group->base.index) ||
           (group->state == REPLICA_REMOVING && !MUTANT(purge_before_removal));
}

/* A pass for urgent deletes has only their slots, so that it is short, unless other deletes are due as well. Returns
 * false if nothing is due. */
static bool take_slots(struct node *node)
{
    struct purge *purge = node->purge;
    bool has_urgent = false, has_old = false;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct purge_slot *slot = &purge->slots[i];
        bool is_ready = is_due(node, slot) && !must_wait(&node->groups[i]);
        has_urgent |= is_ready && slot->is_urgent;
        has_old |= is_ready && !slot->is_urgent;
    }
    bool takes_all = has_old && !(has_urgent && MUTANT(purge_urgent_only));
    purge->parts_count = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct purge_slot *slot = &purge->slots[i];
        /* An install can write messages after the tables were purged. */
        slot->target = !replica_is_complete(&node->groups[i]) ? 0 : node->groups[i].applied;
        bool is_pending = (slot->since_ms != 0 || slot->is_dropped) && !must_wait(&node->groups[i]);
        slot->is_taken = is_pending && (slot->is_urgent || takes_all);
        if (slot->is_taken) {
            slot->taken = slot->left;
            slot->left = (struct unpurged){0};
            purge->parts[purge->parts_count++] = (struct purge_part){i, slot->purged, slot->target, slot->is_dropped};
        }
    }
    return has_urgent || has_old;
}

/* ---- a pass ---------------------------------------------------------------------------------- */

static void begin_step(struct node *node, enum step step)
{
    struct purge *purge = node->purge;
    purge->step = (uint8_t)step;
    purge->step_ms = node->now_ms;
    purge->retry_ms = 0;
    purge->blocked_by = NULL;
}

static void end_pass(struct node *node)
{
    struct purge *purge = node->purge;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct purge_slot *slot = &purge->slots[i];
        add(&slot->left, &slot->taken); /* nothing if they are purged */
        slot->taken = (struct unpurged){0};
        slot->is_taken = false;
    }
    store_purge_done(&purge->files);
    begin_step(node, STEP_NONE);
}

/* Ends a pass that cannot continue. The next one has what is due then. */
static void postpone(struct node *node, const char *cause, uint64_t pause_ms)
{
    struct purge *purge = node->purge;
    if (purge->postponed_by != cause || pause_ms == NODE_PURGE_PAUSE_MS)
        log_warn("node", "the purge of deleted messages is postponed", "blocked_by=%s", cause);
    end_pass(node);
    purge->postponed_by = cause;
    purge->resume_ms = node->now_ms + pause_ms;
}

static void begin_log_step(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++)
        node->purge->slots[i].log_to = node->groups[i].applied;
    begin_step(node, STEP_LOG);
}

static void files_run(struct node_background_job *job)
{
    struct purge *purge = job->node->purge;
    bool has_keys = purge->files.ranges_count > 0;
    for (uint32_t i = 0; i < purge->parts_count && !has_keys; i++)
        purge_add_keys(job->node->store, job->node->msg, &purge->parts[i], NODE_PURGE_RANGES_MAX / purge->parts_count,
                       &purge->files);
    purge->err = store_purge(job->node->store, &purge->files, &purge->kept_by, &purge->why);
}

static void files_done(struct node_background_job *job)
{
    struct node *node = job->node;
    struct purge *purge = node->purge;
    assert(purge->is_busy);
    purge->is_busy = false;
    if (purge->err == ERR_CORRUPT) { /* it is repaired first */
        postpone(node, "damaged_table", 0);
    } else if (purge->err == ERR_DISK_FULL) { /* attempts take a tenth of the time at most */
        uint64_t took_ms = node->now_ms - purge->step_ms;
        postpone(node, "disk", 10 * (MIN(took_ms, NODE_PURGE_PAUSE_MS)));
    } else if (purge->err != OK) { /* store_poll reports errors of the database */
        log_warn("node", "cannot purge deleted messages, trying again later", "detail=%s", LOG_QUOTED(purge->why.text));
        postpone(node, "error", NODE_PURGE_PAUSE_MS);
    } else if (purge->kept_by != NULL && !MUTANT(purge_blind)) {
        purge->postponed_by = NULL;
        purge->blocked_by = purge->kept_by;
        purge->retry_ms = node->now_ms + NODE_PURGE_RETRY_MS;
    } else {
        purge->postponed_by = NULL;
        begin_log_step(node);
    }
}

static void files_forget(struct node_background_job *job)
{
    job->node->purge->is_busy = false;
}

/* Returns whether the logs are short enough. The entries of slots that are not taken may stay. Without them, fewer
 * entries have to be written again. */
static bool shorten_logs(struct node *node)
{
    struct purge *purge = node->purge;
    bool is_patient = node->now_ms - purge->step_ms < NODE_PURGE_WAIT_MS;
    const char *blocked_by = NULL;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const char *why = raft_log_shorten(&node->groups[i], purge->slots[i].log_to, is_patient);
        if (why != NULL && (is_patient || purge->slots[i].is_taken))
            blocked_by = why;
    }
    purge->blocked_by = blocked_by;
    return blocked_by == NULL;
}

static void replace_log_files(struct node *node)
{
    struct purge *purge = node->purge;
    uint32_t oldest, newest;
    store_get_log_files(node->store, &oldest, &newest);
    if (purge->blocked_by == NULL) {
        purge->newest_log = newest;
        purge->blocked_by = "raft_log";
        disk_renew_log(node);
    } else if (oldest > purge->newest_log || MUTANT(purge_keeps_log)) {
        begin_step(node, STEP_SAVE);
        purge->clean_ms = node_time_ms(node);
    } else if (node->now_ms - purge->step_ms > NODE_PURGE_WAIT_MS) {
        purge->step_ms = node->now_ms; /* the disk was full, or there is more to write again */
        disk_renew_log(node);
    }
}

static enum err save_run(struct disk_task *task, struct store_batch *batch, struct why *why)
{
    (void)task, (void)batch, (void)why; /* save_positions has filled the batch */
    return OK;
}

static void save_done(struct disk_task *task)
{
    struct purge *purge = CONTAINER_OF(task, struct purge, task);
    struct node *node = purge->job.node;
    uint32_t slots = 0;
    FAILPOINT("purge.saved");
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct purge_slot *slot = &purge->slots[i];
        if (slot->is_taken) {
            if (slot->purged < slot->refused_to && slot->refused_to <= slot->target)
                excuse(node, slot);
            slot->purged = slot->target;
            slot->is_dropped = slot->is_urgent = false;
            slot->since_ms = slot->known_ms = 0;
            slot->taken = (struct unpurged){0};
            slot->counted = slot->old_end; /* at most `target` */
            slot->has_old = false;
            slot->ended = (struct ended_jobs){0};
            slot->is_changed = slot->are_jobs_changed = true; /* there may be later ones */
            slots++;
        }
    }
    purge->is_saving = false;
    STAT_ADD(node, purges_total, 1);
    log_info("node", "deleted messages purged from all files", "slots=%" PRIu32 " ms=%" PRIu64, slots,
             node->now_ms - purge->began_ms);
    end_pass(node);
}

static void save_forget(struct disk_task *task)
{
    CONTAINER_OF(task, struct purge, task)->is_saving = false;
}

static void save_positions(struct node *node)
{
    struct purge *purge = node->purge;
    FAILPOINT("purge.save");
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct purge_slot *slot = &purge->slots[i];
        if (slot->is_taken)
            purge_times_add(&slot->times, slot->target, purge->clean_ms);
        if (slot->is_taken && slot->target == 0) /* all rows of a removed replica are purged */
            store_put_slot_value(disk_batch(node), i, STORE_SLOT_PURGED, BYTES_NONE);
        else if (slot->is_taken)
            put_position(&node->groups[i], slot->target);
    }
    purge->is_saving = true;
    disk_add_task(node, NODE_DISK_WRITE, &purge->task);
    disk_want_sync(node);
}

static void continue_pass(struct node *node)
{
    struct purge *purge = node->purge;
    switch ((enum step)purge->step) {
    case STEP_NONE:
        break;
    case STEP_TABLES:
        purge->step_ms = node->now_ms;
        purge->is_busy = true;
        background_submit(node, &purge->job);
        break;
    case STEP_LOG:
        if (shorten_logs(node))
            begin_step(node, STEP_FILES);
        break;
    case STEP_FILES:
        replace_log_files(node);
        break;
    case STEP_SAVE:
        save_positions(node);
        break;
    }
}

void purge_tick(struct node *node)
{
    struct purge *purge = node->purge;
    if (node->is_failed || node->was_drained || purge->is_busy || purge->is_saving || node->now_ms < purge->retry_ms)
        return;
    if (purge->step != STEP_NONE) {
        continue_pass(node);
        return;
    }
    if (node->now_ms < purge->looked_ms + NODE_SECOND_MS)
        return;
    purge->looked_ms = node->now_ms;
    for (uint32_t i = 0; i <= node->groups_count / NODE_COMPACT_GROUPS; i++) {
        if (!MUTANT(purge_needs_event))
            purge_look(&node->groups[purge->next]);
        purge->next = (purge->next + 1) % node->groups_count;
    }
    uint64_t max_records = NODE_PURGE_COUNT_MAX;
    for (uint32_t i = 0; i < node->groups_count && !node->is_failed; i++)
        look(&node->groups[i], &max_records);
    if (!node->is_failed)
        read_jobs(node);
    if (node->is_failed || node->now_ms < purge->resume_ms)
        return;
    if (take_slots(node)) {
        purge->job.node = node;
        purge->began_ms = node->now_ms;
        begin_step(node, STEP_TABLES);
    } else {
        purge->postponed_by = NULL;
    }
}

struct purge *purge_new(uint32_t slots)
{
    struct purge *purge = alloc_zero(sizeof(*purge));
    purge->slots = alloc_array(slots, sizeof(*purge->slots));
    purge->parts = alloc_array(slots, sizeof(*purge->parts));
    for (uint32_t i = 0; i < slots; i++)
        purge->slots[i].is_changed = purge->slots[i].are_jobs_changed = true;
    purge->ended = alloc_array(slots, sizeof(*purge->ended));
    purge->jobs_reader = (struct node_background_job){
        .lane = NODE_BACKGROUND_COMPACTION, .run = jobs_run, .done = jobs_done, .forget = jobs_forget};
    purge->job = (struct node_background_job){
        .lane = NODE_BACKGROUND_COMPACTION, .run = files_run, .done = files_done, .forget = files_forget};
    purge->task = (struct disk_task){.run = save_run, .done = save_done, .forget = save_forget};
    return purge;
}

void purge_free(struct purge *purge)
{
    store_purge_done(&purge->files);
    free(purge->parts);
    free(purge->ended);
    free(purge->slots);
    free(purge);
}
