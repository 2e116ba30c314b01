/* SPDX-License-Identifier: Apache-2.0 */
/* DELETE: removes messages of one channel. Their seqs are never used again.
 *
 * For each range, the deleted intervals that overlap or touch it are merged with it into one new interval,
 * the fence, and the message rows are removed. A fence stores the running totals of the channel before its
 * start and at its end. They come from the old interval at that edge, or from one message row. The bytes and
 * the digest of the removed messages are a difference of totals: deleting 10,000 messages reads two rows and
 * writes one range tombstone. The totals do not have edits, so each edited message adds a step (edit.c).
 *
 * The command also writes the channel row and one delete record. The channel row stores last_seq, which must
 * not decrease when the newest messages are deleted.
 *
 * All rows are read before the first change is added to the batch, so an error or a write of the open batch
 * never leaves half a delete. Ranges ascend, so only the last fence can touch the next range. Deleting the same
 * range again changes no interval, and adds a record with deleted_count 0.
 *
 * Other slots wait while a command is applied, so one command does a limited number of steps. If that is not
 * enough, it deletes only the first part of its ranges. Its record and its result have that part, and the caller
 * sends another command for the others. */
#include <stdlib.h>
#include <string.h>

#include "msg/apply/expiry.h"

/* All replicas must use the same values. */
enum {
    STEPS_MAX = 10000,  /* about 5 ms */
    STEPS_OF_RANGE = 10 /* one that has messages: two rows are read, and at least two written */
};

struct removal {
    struct row_deleted *fences; /* merged intervals, ascending */
    uint32_t fences_count;
    struct range *gone; /* ranges that have messages */
    uint32_t gone_count;
    uint64_t *dropped_starts; /* of old intervals that a fence replaces */
    struct hash128 *dropped_hashes;
    size_t dropped_count, dropped_capacity;
    struct hash128 dropped_digest; /* of messages in these intervals */
    uint64_t dropped_bytes;
    uint64_t deleted_count, already_deleted, deleted_bytes;
    uint32_t steps;
    struct edits edits;
};

/* The ranges of the command, cut at last_seq. Ranges that touch are joined. */
struct normal {
    struct range *ranges;
    uint32_t count;
};

static enum err normalise(const struct entry *entry, const struct head *head, struct arena *arena, struct normal *ret,
                          bool *ret_beyond, struct why *why)
{
    const struct command_delete *delete_ = &entry->command->delete_;
    bool clamp = (entry->command->flags & COMMAND_CLAMP) != 0;
    ret->ranges = arena_alloc(arena, (delete_->ranges_count + 1) * sizeof(*ret->ranges));
    ret->count = 0;
    *ret_beyond = false;
    uint64_t previous_end = 0;
    for (uint32_t i = 0; i < delete_->ranges_count; i++) {
        struct range range = delete_->ranges[i];
        if (range.start == 0 || range.start > range.end || range.start <= previous_end) {
            return why_set(why, ERR_BAD_FORMAT, "invalid range %" PRIu64 "-%" PRIu64 " in a delete", range.start,
                           range.end);
        }
        previous_end = range.end;
        if (range.end > head->last_seq) {
            *ret_beyond = *ret_beyond || !clamp;
            range.end = head->last_seq;
        }
        if (range.start > range.end)
            continue;
        if (ret->count > 0 && ret->ranges[ret->count - 1].end + 1 == range.start)
            ret->ranges[ret->count - 1].end = range.end;
        else
            ret->ranges[ret->count++] = range;
    }
    return OK;
}

/* The totals at seq, from the message after it. */
static enum err read_totals_after(struct msg *msg, const struct head *head, uint64_t seq, struct totals *ret)
{
    struct row_message next;
    enum err err = store_get_message(msg->store, msg->snapshot, head->slot, head->channel, seq + 1, &msg->value, &next);
    if (err == OK) {
        struct hash128 hash = row_message_hash(head->slot, head->channel, seq + 1, &next);
        ret->bytes = next.totals.bytes - next.body.payload.len + next.edit.excess.bytes;
        ret->digest = hash128_add(hash128_sub(next.totals.digest, hash), next.edit.excess.digest);
    }
    return err;
}

static enum err read_totals(struct msg *msg, const struct head *head, uint64_t seq, struct totals *ret, struct why *why)
{
    if (seq == 0) {
        *ret = (struct totals){0};
        return OK;
    }
    if (seq == head->last_seq) {
        *ret = head->totals;
        return OK;
    }
    struct row_message row;
    enum err err = store_get_message(msg->store, msg->snapshot, head->slot, head->channel, seq, &msg->value, &row);
    if (err == ERR_CORRUPT && read_totals_after(msg, head, seq, ret) == OK) {
        msg->has_passed_damage = true;
        return OK; /* a damaged message can be deleted */
    }
    if (err != OK) {
        /* A seq is in a row or in a deleted interval. If it is in neither, the slot is damaged. */
        return why_set(why, err == ERR_NOT_FOUND ? ERR_CORRUPT : err,
                       "cannot read message %" PRIu64 " of channel %u/'%.*s' in slot %u", seq, head->channel.type,
                       (int)head->channel.id.len, (const char *)head->channel.id.data, head->slot);
    }
    *ret = row.totals;
    return OK;
}

static void drop_interval(struct removal *removal, const struct head *head, const struct row_deleted *old)
{
    if (removal->dropped_count == removal->dropped_capacity) {
        removal->dropped_capacity = removal->dropped_capacity * 2 + 16;
        removal->dropped_starts =
            alloc_resize(removal->dropped_starts, removal->dropped_capacity, sizeof(*removal->dropped_starts));
        removal->dropped_hashes =
            alloc_resize(removal->dropped_hashes, removal->dropped_capacity, sizeof(*removal->dropped_hashes));
    }
    removal->dropped_starts[removal->dropped_count] = old->start;
    removal->dropped_hashes[removal->dropped_count] = row_deleted_hash(head->slot, head->channel, old);
    removal->dropped_count++;
    removal->dropped_digest =
        hash128_add(removal->dropped_digest, hash128_sub(old->at_end.digest, old->before_start.digest));
    removal->dropped_bytes += old->at_end.bytes - old->before_start.bytes;
}

/* Merges the old intervals that overlap or touch *range into *fence. Sets *ret_has_start or *ret_has_end if an
 * old interval has the totals of that edge. Ends *range early if there are too many. */
static void merge_old(const struct head *head, struct range *range, struct intervals *intervals, uint64_t skip_through,
                      struct row_deleted *fence, bool *ret_has_start, bool *ret_has_end, struct removal *removal)
{
    bool found = intervals_reach(intervals, range->start - 1);
    while (found && intervals->at.start <= range->end + 1) {
        const struct row_deleted *old = &intervals->at;
        bool is_merged = old->start <= skip_through; /* with the previous range */
        if (!is_merged && ++removal->steps >= STEPS_MAX && old->end >= range->start && old->end < range->end)
            range->end = fence->end = old->end;
        removal->already_deleted += range_overlap(*range, (struct range){old->start, old->end});
        if (!is_merged) {
            drop_interval(removal, head, old);
            if (old->start <= fence->start) {
                fence->start = old->start;
                fence->before_start = old->before_start;
                *ret_has_start = true;
            }
            if (old->end >= fence->end) {
                fence->end = old->end;
                fence->at_end = old->at_end;
                *ret_has_end = true;
            }
        }
        if (old->end > range->end)
            return; /* the next range may overlap it, too */
        found = intervals_reach(intervals, old->end + 1);
    }
}

/* Whether all seqs of range are deleted already. */
static bool is_deleted(struct intervals *intervals, struct range range)
{
    return intervals_reach(intervals, range.start - 1) && intervals->at.start <= range.start &&
           intervals->at.end >= range.end;
}

/* Ends *ret_range early if it has too many old intervals. */
static enum err merge_range(struct msg *msg, const struct head *head, struct range *ret_range,
                            struct intervals *intervals, struct removal *removal, struct why *why)
{
    struct range range = *ret_range;
    if (is_deleted(intervals, range)) {
        removal->steps++;
        removal->already_deleted += range.end - range.start + 1;
        return OK;
    }
    removal->steps += STEPS_OF_RANGE;
    struct row_deleted *last = removal->fences_count > 0 ? &removal->fences[removal->fences_count - 1] : NULL;
    struct row_deleted fence = {.start = range.start, .end = range.end};
    bool has_start = false, has_end = false, joins = false;
    uint64_t already_before = removal->already_deleted;
    if (last != NULL && last->end + 1 >= range.start) {
        joins = true;
        has_start = true;
        fence.start = last->start;
        fence.before_start = last->before_start;
        if (last->end >= range.end) {
            fence.end = last->end;
            fence.at_end = last->at_end;
            has_end = true;
        }
    }
    enum err err = OK;
    merge_old(head, &range, intervals, last != NULL ? last->end : 0, &fence, &has_start, &has_end, removal);
    if (err == OK && !has_start)
        err = read_totals(msg, head, fence.start - 1, &fence.before_start, why);
    if (err == OK && !has_end)
        err = read_totals(msg, head, fence.end, &fence.at_end, why);
    if (err != OK)
        return err;
    uint64_t already = removal->already_deleted - already_before;
    removal->deleted_count += range.end - range.start + 1 - already;
    removal->fences[joins ? removal->fences_count - 1 : removal->fences_count++] = fence;
    removal->gone[removal->gone_count++] = *ret_range = range;
    return OK;
}

/* Removes the old intervals that the fences replace. */
static void remove_old(struct msg *msg, struct slot *slot, const struct head *head, const struct removal *removal)
{
    size_t at = 0;
    for (uint32_t i = 0; i < removal->fences_count; i++) {
        size_t first = at;
        while (at < removal->dropped_count && removal->dropped_starts[at] <= removal->fences[i].end)
            slot_sub(slot, removal->dropped_hashes[at++]);
        store_remove_deleted(msg->batch, slot->id, head->channel, &removal->dropped_starts[first], at - first);
    }
}

static void put_fences(struct msg *msg, struct slot *slot, struct head *head, struct removal *removal)
{
    struct hash128 gone = {0};
    uint64_t bytes = 0;
    remove_old(msg, slot, head, removal);
    for (uint32_t i = 0; i < removal->fences_count; i++) {
        const struct row_deleted *fence = &removal->fences[i];
        if (!MUTANT(delete_no_fence))
            store_put_deleted(msg->batch, slot->id, head->channel, fence);
        slot_add(slot, row_deleted_hash(slot->id, head->channel, fence));
        gone = hash128_add(gone, hash128_sub(fence->at_end.digest, fence->before_start.digest));
        bytes += fence->at_end.bytes - fence->before_start.bytes;
        if (fence->start == 1)
            head->first_deleted_end = fence->end;
    }
    slot_sub(slot, hash128_sub(gone, removal->dropped_digest));
    removal->deleted_bytes = bytes - removal->dropped_bytes;
    head->row.deleted_bytes += removal->deleted_bytes;
    head->row.deleted_count += removal->deleted_count;
    head->deleted_batch_no = msg->batch_no;
}

void delete_put_record(struct msg *msg, struct slot *slot, const struct row_delete_record *record)
{
    store_put_delete_record(msg->batch, slot->id, record);
    recent_add_delete(msg->recent, slot->id, record->log_index, record->channel);
    slot_add(slot, row_delete_record_hash(slot->id, record));
    slot->state.delete_records++;
    slot->state_changed = true;
}

static void put_record(struct msg *msg, struct slot *slot, const struct head *head, const struct entry *entry,
                       const struct normal *normal, const struct removal *removal)
{
    const struct command_delete *delete_ = &entry->command->delete_;
    struct row_delete_record record = {.log_index = entry->index,
                                       .deleted_at_ms = entry->command->time_ms,
                                       .channel = head->channel,
                                       .ranges = normal->ranges,
                                       .ranges_count = normal->count,
                                       .deleted_count = removal->deleted_count,
                                       .already_deleted = removal->already_deleted,
                                       .origin = delete_->origin};
    delete_put_record(msg, slot, &record);
}

static void set_result(const struct entry *entry, const struct head *head, const struct normal *normal,
                       const struct removal *removal, bool logged, enum err verdict)
{
    if (entry->result == NULL)
        return;
    struct msg_delete_result *ret = &entry->result->deleted;
    ret->err = verdict;
    ret->logged = logged;
    ret->first_seq = head_first_seq(head);
    ret->last_seq = head->last_seq;
    ret->deleted_at_ms = entry->command->time_ms;
    if (!logged)
        return;
    struct range *ranges = arena_alloc(&entry->result->arena, normal->count * sizeof(*normal->ranges));
    memcpy(ranges, normal->ranges, normal->count * sizeof(*ranges));
    ret->ranges = ranges;
    ret->ranges_count = normal->count;
    ret->start_seq = ranges[0].start;
    ret->end_seq = ranges[normal->count - 1].end;
    ret->deleted_count = removal->deleted_count;
    ret->already_deleted = removal->already_deleted;
    ret->deleted_bytes = removal->deleted_bytes;
}

/* Merges the ranges with the deleted intervals of the channel. If that takes too many steps, *ret_count and the
 * last of these ranges become smaller. Only reads. */
static enum err merge_ranges(struct msg *msg, const struct head *head, struct range *ranges, uint32_t *ret_count,
                             struct removal *removal, struct why *why)
{
    struct intervals intervals = {0};
    uint32_t count = *ret_count, done = 0;
    enum err err = edits_find(msg, head, ranges, &count, STEPS_MAX / 2, &removal->edits, why);
    removal->fences = arena_alloc(&msg->arena, count * sizeof(*removal->fences));
    removal->gone = arena_alloc(&msg->arena, count * sizeof(*removal->gone));
    if (head->row.deleted_count > 0) {
        /* The first interval is found at its start. A search from its end would pass the removed rows in it. */
        uint64_t from = ranges[0].start > head->first_deleted_end + 1 ? ranges[0].start - 1 : 1;
        intervals_open(&intervals, msg->store, msg->snapshot, head->slot, head->channel,
                       (struct range){from, ranges[count - 1].end + 1});
    }
    while (err == OK && done < count && removal->steps < STEPS_MAX)
        err = merge_range(msg, head, &ranges[done++], &intervals, removal, why);
    *ret_count = done;
    enum err closed = intervals_close(&intervals);
    return err != OK || closed == OK ? err
                                     : why_set(why, closed, "cannot read the deleted intervals of slot %u", head->slot);
}

static enum err remove_ranges(struct msg *msg, struct slot *slot, struct head *head, const struct entry *entry,
                              struct normal *normal, struct removal *removal, struct why *why)
{
    enum err err = merge_ranges(msg, head, normal->ranges, &normal->count, removal, why);
    if (err != OK)
        return err;
    put_fences(msg, slot, head, removal);
    removal->deleted_bytes += edits_remove(msg, slot, head, &removal->edits, normal->ranges[normal->count - 1].end);
    head->row.delete_version++;
    for (uint32_t i = 0; i < normal->count; i++)
        removal->already_deleted -= skipped_in(head->row.skipped, normal->ranges[i]);
    for (uint32_t i = 0; i < removal->gone_count; i++)
        store_remove_messages(msg->batch, slot->id, head->channel, removal->gone[i].start, removal->gone[i].end);
    head_put_row(msg, slot, head, entry->index);
    put_record(msg, slot, head, entry, normal, removal);
    return OK;
}

/* A limit may have been lifted since a delete was planned, and other deletes may have left fewer messages. If the channel
 * has not shrunk, the delete leaves at least what it was planned to leave. A channel with a new message is not idle. */
static bool is_outdated(const struct slot *slot, const struct head *head, const struct entry *entry)
{
    if ((entry->command->flags & COMMAND_PLANNED) == 0 || MUTANT(planned_anyway))
        return false;
    const struct command_limits *planned = &entry->command->delete_.planned_for;
    struct retention now = limits_in_force(slot, head);
    if (planned->last_seq != 0 && head->last_seq > planned->last_seq && !MUTANT(idle_beats_send))
        return true;
    return head->last_seq - head->row.deleted_count < planned->messages ||
           head->totals.bytes - head->row.deleted_bytes < planned->bytes || now.max_age_ms != planned->max_age_ms ||
           now.max_messages != planned->max_messages || now.max_bytes != planned->max_bytes ||
           now.max_idle_ms != planned->max_idle_ms;
}

enum err delete_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct head *head;
    enum err err = head_get(msg, slot, entry->command->delete_.channel, &head, why);
    if (err != OK)
        return err;
    struct normal normal;
    struct removal removal = {0};
    bool beyond;
    err = normalise(entry, head, &msg->arena, &normal, &beyond, why);
    if (err != OK)
        return err;
    if (beyond || normal.count == 0 || is_outdated(slot, head, entry)) {
        set_result(entry, head, &normal, &removal, false, beyond ? ERR_END_BEYOND_LAST : OK);
        return OK;
    }
    if (head_is_changed(msg, head))
        err = msg_apply_flush(msg, why);
    if (err == OK)
        err = remove_ranges(msg, slot, head, entry, &normal, &removal, why);
    if (err == OK && (entry->command->flags & COMMAND_ERASE) != 0)
        slot_put_index(msg, slot, STORE_SLOT_ERASE, &slot->state.erase, entry->index);
    if (err == OK)
        set_result(entry, head, &normal, &removal, true, OK);
    free(removal.dropped_starts);
    free(removal.dropped_hashes);
    return err;
}

bool msg_has_passed_damage(struct msg *msg)
{
    bool ret = msg->has_passed_damage;
    msg->has_passed_damage = false;
    return ret;
}

enum err delete_check(struct msg *reader, struct slot *slot, const struct command *command, struct why *why)
{
    struct head *head;
    enum err err = head_get(reader, slot, command->delete_.channel, &head, why);
    if (err != OK)
        return err;
    struct entry entry = {.command = command};
    struct normal normal;
    struct removal removal = {0};
    bool beyond;
    err = normalise(&entry, head, &reader->arena, &normal, &beyond, why);
    if (err == OK && !beyond && normal.count > 0)
        err = merge_ranges(reader, head, normal.ranges, &normal.count, &removal, why);
    free(removal.dropped_starts);
    free(removal.dropped_hashes);
    return err;
}

void delete_add_hole(struct msg *msg, struct slot *slot, struct head *head, uint64_t end, bool is_skipped,
                     struct row_deleted *tail)
{
    struct range hole = {head->last_seq + 1, end};
    struct removal removal = {.fences = tail, .fences_count = 1, .deleted_count = end - head->last_seq};
    assert(hole.start <= hole.end);
    if (head->last_seq > 0 && tail->end == head->last_seq)
        drop_interval(&removal, head, tail);
    else
        *tail = (struct row_deleted){.start = hole.start, .before_start = head->totals, .at_end = head->totals};
    tail->end = head->last_seq = end;
    put_fences(msg, slot, head, &removal);
    free(removal.dropped_starts);
    free(removal.dropped_hashes);
    struct bytes old = head->row.skipped;
    if (is_skipped && skipped_count(old) < SKIPPED_RANGES_MAX) {
        head->row.skipped = skipped_add(old, hole);
        free((void *)old.data);
    }
}
