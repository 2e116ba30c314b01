/* SPDX-License-Identifier: Apache-2.0 */
/* Writes marks (msg/marks.h): those of an erasure, and those of the command MARKS. These are from an export, or void
 * a job's marks.
 *
 * An import asks slot 0 which of its messages are erased, and then sends the others to their slots. An erasure can begin
 * in between. So each slot stores the log index at which slot 0 had the marks of the slot's latest erasure, and refuses
 * an import that has read the marks earlier. */
#include "msg/apply/marks.h"

#include "msg/marks.h"

/* Merges marks with their stored rows, and returns those that change. */
static enum err plan_changes(struct job_lookup lookup, struct marks marks, struct mark_changes *ret, struct why *why)
{
    *ret = (struct mark_changes){.items = arena_zero(lookup.arena, marks.count * sizeof(*ret->items))};
    for (uint32_t i = 0; i < marks.count; i++) {
        struct mark_change *change = &ret->items[ret->count];
        enum err err = store_get_mark(lookup.store, lookup.snapshot, marks.items[i].id, &change->old);
        if (err == ERR_NOT_FOUND)
            change->old = (struct row_mark){.mark = marks.items[i]};
        else if (err != OK)
            return why_set(why, err, "cannot read the marks of erasures");
        change->mark = change->old.mark;
        ret->count += mark_merge(&change->mark, &marks.items[i]) || err == ERR_NOT_FOUND;
    }
    return OK;
}

static enum err read_keys(struct job_lookup lookup, uint64_t *ret_first, uint32_t *ret_count, struct why *why)
{
    struct marks_reader reader;
    enum err err = marks_reader_init(&reader, lookup.store, lookup.snapshot, why);
    *ret_first = reader.keys[0];
    *ret_count = reader.keys_count;
    marks_reader_done(&reader);
    return err;
}

enum err marks_plan_erasure(struct job_lookup lookup, const struct row_delete_job *job, struct mark_changes *ret,
                            struct why *why)
{
    uint64_t key = 0;
    uint32_t keys_count = 0;
    *ret = (struct mark_changes){0};
    if (lookup.slot != 0)
        return OK;

    enum err err = read_keys(lookup, &key, &keys_count, why);
    if (keys_count == 0)
        key = hash64_of_pair(job->began_ms, job->selection.names_hash); /* that hash has a random salt */
    if (err == OK)
        err = plan_changes(lookup, marks_of_erasure(job, key, lookup.arena), ret, why);
    ret->has_new_key = keys_count == 0 && ret->count > 0;
    ret->new_key = key;
    return err;
}

static void put_mark(struct msg *msg, struct slot *slot, const struct row_mark *row)
{
    slot_digest_add(slot, row_mark_hash(row));
    store_put_mark(msg->batch, row);
}

void marks_write(struct msg *msg, struct slot *slot, const struct entry *entry, const struct mark_changes *changes)
{
    if (changes->has_new_key)
        put_mark(msg, slot, &(struct row_mark){entry->index, {.id = {.high = MARK_KEY, .low = changes->new_key}}});
    for (const struct mark_change *one = changes->items; one != NULL && one < changes->items + changes->count; one++) {
        if (one->old.log_index != 0)
            slot_digest_sub(slot, row_mark_hash(&one->old));
        put_mark(msg, slot, &(struct row_mark){entry->index, one->mark});
    }
}

/* Returns a copy of the marks without their times after now_ms, which would refuse messages that are yet to come. */
static struct marks without_future(struct marks marks, uint64_t now_ms, struct arena *arena)
{
    struct mark *copies = arena_alloc(arena, marks.count * sizeof(*copies));
    for (uint32_t i = 0; i < marks.count; i++) {
        struct mark *mark = &copies[i];
        *mark = marks.items[i];
        mark->times.end = MIN(mark->times.end, now_ms);
        mark->times.start = MIN(mark->times.start, mark->times.end);
    }
    return (struct marks){copies, marks.count};
}

/* Plans a MARKS command. *ret_fits: the cluster has room for its keys. */
static enum err plan_command(struct job_lookup lookup, const struct command *command, struct mark_changes *ret,
                             bool *ret_fits, struct why *why)
{
    uint64_t unused_key = 0;
    uint32_t keys_count = 0;
    *ret = (struct mark_changes){0};
    struct marks marks = command->marks;
    if ((command->flags & COMMAND_EXTENDS) == 0)
        marks = without_future(marks, command->time_ms, lookup.arena);

    enum err err = read_keys(lookup, &unused_key, &keys_count, why);
    if (err == OK)
        err = plan_changes(lookup, marks, ret, why);
    for (uint32_t i = 0; i < ret->count; i++)
        keys_count += ret->items[i].mark.id.high == MARK_KEY && ret->items[i].old.log_index == 0;
    *ret_fits = keys_count <= MARK_KEYS_MAX;
    return err;
}

enum err marks_check(struct msg *reader, const struct command *command, struct why *why)
{
    const struct job_lookup lookup = {reader->store, reader->snapshot, 0, &reader->arena};
    return plan_command(lookup, command, &(struct mark_changes){0}, &(bool){false}, why);
}

enum err marks_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct mark_changes changes;
    bool fits = false;
    if (slot->id != 0)
        return OK;

    enum err err = msg_apply_flush(msg, why); /* the rows to read may be in the open batch */
    if (err == OK)
        err = plan_command((struct job_lookup){msg->store, NULL, 0, &msg->arena}, entry->command, &changes, &fits, why);
    if (err != OK)
        return err;

    if (fits)
        marks_write(msg, slot, entry, &changes);
    if (entry->result != NULL) {
        entry->result->deleted.err = fits ? OK : ERR_CONFLICT;
        entry->result->deleted.logged = fits && changes.count > 0;
    }
    return OK;
}

bool marks_were_read_too_early(const struct slot_state *state, const struct command_append *append)
{
    if (append->marks_index >= state->marks_index)
        return false;
    for (const struct command_part *part = append->parts; part < append->parts + append->parts_count; part++)
        for (uint32_t m = 0; part->originals != NULL && m < part->messages_count; m++)
            if (command_original_may_be_erased(&part->originals[m]))
                return true;
    return false;
}
