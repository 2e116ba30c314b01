/* SPDX-License-Identifier: Apache-2.0 */
/* Looks at channels: finds what their limits and the ttls of their messages delete now, and when to look again. A look
 * reads a few rows: counts and bytes come from running totals, an age from a binary search, ttls from their index. The
 * dry run of a rule makes the same plan, and counts its messages. */
#include "msg/retention.h"

#include <stdlib.h>

#include "msg/apply/expiry.h"
#include "msg/query/view.h"
#include "store/ttl.h"

enum {
    SCAN_ROWS = 2048,       /* one call scans at most this many channels, */
    SCAN_CHANNELS = 256,    /* and this many that have limits or ttls */
    TTLS_OF_CHANNEL = 1000, /* rows that one look deletes or drops */
    TTLS_RESERVED = 8,      /* for each channel of a query, so that those with a backlog do not take all */
    WHOLE_RANGES = 500,     /* a delete of at most this many ranges without holes is applied completely, */
    WHOLE_SEQS = 4000       /* and so is one of a range of this length (apply/delete.c) */
};

/* ---- limits ------------------------------------------------------------------------------------ */
struct plan {
    struct view *view; /* with its bounds */
    uint64_t now_ms;
    struct retention limits;
    uint64_t restored_ms;
    bool spares_imports;

    uint64_t through_seq; /* delete messages up to this seq; 0: none */
    const char *reason;
    struct command_limits planned_for;
    uint64_t due_ms; /* of what is not due yet */
};

static uint64_t count_of(const struct view *view)
{
    return view->last_seq - view->row.deleted_count;
}

static uint64_t bytes_in(const struct view *view)
{
    return view->totals.bytes - view->row.deleted_bytes;
}

/* Whether what has this timestamp is older than age_ms, and has had its grace. If not, lowers *due_ms to that time. */
static bool is_ripe(uint64_t now_ms, uint64_t timestamp_ms, uint64_t age_ms, uint64_t *due_ms)
{
    uint64_t ripe_ms = retention_ripe_ms(timestamp_ms, age_ms);
    if (ripe_ms > now_ms)
        *due_ms = MIN(*due_ms, ripe_ms);
    return ripe_ms <= now_ms;
}

/* Other deletes can make a channel small enough, but they change no age. */
static void want(struct plan *plan, uint64_t through, const char *reason, bool is_by_size)
{
    if (through <= plan->through_seq)
        return;
    plan->through_seq = through;
    plan->reason = reason;
    plan->planned_for.messages = is_by_size ? count_of(plan->view) : 0;
    plan->planned_for.bytes = is_by_size ? bytes_in(plan->view) : 0;
}

static enum err by_count(struct plan *plan, struct why *why)
{
    uint64_t kept;
    if (!retention_is_exceeded(count_of(plan->view), plan->limits.max_messages))
        return OK;
    enum err err = view_find_newest(plan->view, plan->limits.max_messages, &kept, why);
    if (err == OK)
        want(plan, kept - 1, "max_messages", true);
    return err;
}

static enum err by_age(struct plan *plan, struct why *why)
{
    struct view *view = plan->view;
    uint64_t age_ms = plan->limits.max_age_ms, end = 0;
    if (age_ms == 0)
        return OK;
    /* Most of the time the oldest message is young. If it is damaged, the search may do without it. */
    struct row_message first;
    enum err read = store_get_message(view->store, view->snapshot, view->slot, view->channel, view->first_seq,
                                      &view->scrap, &first);
    if (read == OK && !is_ripe(plan->now_ms, first.timestamp_ms, age_ms, &plan->due_ms))
        return OK;
    enum err err = OK;
    if (read == OK || read == ERR_CORRUPT)
        err = view_last_before(view, view->first_seq, view->last_seq, plan->now_ms - MIN(age_ms, plan->now_ms), &end,
                               why);
    if (err == OK && end == 0) /* the first message cannot be read, or the search has not found it */
        err = view_fault(view, read == OK ? ERR_CORRUPT : read, "a message", view->first_seq, why);
    want(plan, end, "max_age", false);
    return err;
}

/* Finds the lowest seq in [from, to] with at least `bytes` bytes in [from, seq]. No message of [from, to] is
 * deleted. base is the running total before from. */
static enum err find_in_run(struct view *view, uint64_t from, uint64_t to, uint64_t base, uint64_t bytes,
                            uint64_t *ret_seq, struct why *why)
{
    while (from < to) {
        uint64_t middle = from + (to - from) / 2;
        struct row_message row;
        enum err err =
            store_get_message(view->store, view->snapshot, view->slot, view->channel, middle, &view->scrap, &row);
        if (err != OK)
            return view_fault(view, err, "a message", middle, why);
        if (row.totals.bytes - base >= bytes)
            to = middle;
        else
            from = middle + 1;
    }
    *ret_seq = from;
    return OK;
}

/* The deleted intervals and the edited messages of a channel, in order. The totals do not tell their bytes. */
struct breaks {
    struct store_iter *intervals, *edits; /* owned */
    bool has_interval, has_edit;
    uint32_t edits_count;           /* so far */
    struct range seqs;              /* of the current one */
    uint64_t before, at_end, bytes; /* the totals around it, and what it has now */
};

/* ERR_NOT_FOUND: there is no other. */
static enum err next_break(struct view *view, struct breaks *at)
{
    if (at->has_interval && (!at->has_edit || store_iter_seq(at->intervals) < store_iter_seq(at->edits))) {
        const struct row_deleted *interval = store_iter_deleted_row(at->intervals);
        at->seqs = (struct range){interval->start, interval->end};
        at->before = interval->before_start.bytes;
        at->at_end = interval->at_end.bytes;
        at->bytes = 0;
        at->has_interval = store_iter_next(at->intervals);
        return OK;
    }
    if (!at->has_edit)
        return ERR_NOT_FOUND;
    struct row_message row;
    uint64_t seq = store_iter_seq(at->edits);
    enum err err = store_get_message(view->store, view->snapshot, view->slot, view->channel, seq, &view->scrap, &row);
    if (err != OK)
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    at->seqs = (struct range){seq, seq};
    at->bytes = row.body.payload.len;
    at->at_end = row.totals.bytes;
    at->before = at->at_end - at->bytes + row.edit.excess.bytes;
    at->edits_count++;
    at->has_edit = store_iter_next(at->edits);
    return OK;
}

/* Finds the lowest seq such that the visible messages through it have at least `excess` bytes; 0: none. It stops earlier
 * if these have many edits, and then sets *due_ms to 0. */
static enum err find_bytes(struct view *view, uint64_t excess, uint64_t *ret_seq, uint64_t *due_ms, struct why *why)
{
    enum { EDITS_MAX = 2000 };
    uint64_t from = 1, base = 0, to = view->last_seq, total = view->totals.bytes;
    struct breaks at = {.intervals =
                            store_iter_deleted(view->store, view->snapshot, view->slot, view->channel, 1, to, false)};
    if (view->row.edited_count > 0)
        at.edits = store_iter_edits(view->store, view->snapshot, view->slot, view->channel, 1, to);
    at.has_interval = store_iter_next(at.intervals);
    at.has_edit = at.edits != NULL && store_iter_next(at.edits);
    enum err err = OK;
    *ret_seq = 0;
    while (*ret_seq == 0 && (err = next_break(view, &at)) == OK) {
        uint64_t run = at.seqs.start > from ? at.before - base : 0;
        if (run >= excess) {
            to = at.seqs.start - 1;
            total = at.before;
            break;
        }
        if (run + at.bytes >= excess || at.edits_count == EDITS_MAX)
            *ret_seq = at.seqs.end;
        if (*ret_seq != 0 && run + at.bytes < excess)
            *due_ms = 0;
        excess -= run + at.bytes;
        from = at.seqs.end + 1;
        base = at.at_end;
    }
    enum err of_intervals = store_iter_done(at.intervals), of_edits = store_iter_done(at.edits);
    if (err == OK || err == ERR_NOT_FOUND)
        err = of_intervals != OK ? of_intervals : of_edits;
    if (err != OK) {
        *ret_seq = 0;
        return view_fault(view, err, "deleted intervals and edits", from, why);
    }
    if (*ret_seq != 0 || from > to || total - base < excess)
        return OK; /* msg_recompute reports inconsistent counts */
    return find_in_run(view, from, to, base, excess, ret_seq, why);
}

static enum err by_bytes(struct plan *plan, struct why *why)
{
    uint64_t bytes = bytes_in(plan->view), end = 0;
    if (!retention_is_exceeded(bytes, plan->limits.max_bytes))
        return OK;
    enum err err = find_bytes(plan->view, bytes - plan->limits.max_bytes, &end, &plan->due_ms, why);
    want(plan, end, "max_bytes", true);
    return err;
}

/* A restore can have lost the last messages of a channel. A sender can choose a timestamp, so a message after the restore
 * does not say when those were sent. */
static uint64_t idle_since_ms(const struct plan *plan)
{
    const struct view *view = plan->view;
    uint64_t since_ms = view->last_timestamp_ms != 0 ? view->last_timestamp_ms : view->row.created_ms;
    return MUTANT(restored_is_idle) ? since_ms : MAX(since_ms, plan->restored_ms);
}

static enum err make_plan(struct plan *plan, struct why *why)
{
    const struct retention *limits = &plan->limits;
    const struct view *view = plan->view;
    plan->due_ms = MSG_NEVER;
    plan->planned_for = (struct command_limits){.max_age_ms = limits->max_age_ms,
                                                .max_messages = limits->max_messages,
                                                .max_bytes = limits->max_bytes,
                                                .max_idle_ms = limits->max_idle_ms};
    if (view->first_seq == 0)
        return OK;
    uint64_t idle_ms = limits->max_idle_ms;
    if (idle_ms != 0 && is_ripe(plan->now_ms, idle_since_ms(plan), idle_ms, &plan->due_ms) &&
        (!plan->spares_imports ||
         is_ripe(plan->now_ms, view->row.created_ms, MIN(idle_ms, MSG_IMPORT_MS), &plan->due_ms))) {
        want(plan, view->last_seq, "max_idle", false);
        plan->planned_for.last_seq = view->last_seq;
        return OK;
    }
    enum err err = by_age(plan, why);
    if (err == OK)
        err = by_count(plan, why);
    return err == OK ? by_bytes(plan, why) : err;
}

/* ---- looks ------------------------------------------------------------------------------------- */
struct looks {
    const struct msg_expired_query *query;
    struct view view;
    struct arena *arena;
    struct msg_expired *ret;
    struct command_ttl *drops; /* in arena */
    uint32_t capacity, drops_capacity;
    uint32_t ttls, ttls_max; /* rows that all looks have deleted or dropped; the limit for the present look */
};

static struct command *add_command(struct looks *looks, struct msg_expired_channel *item, struct command command)
{
    enum { COMMANDS_MAX = 2 }; /* for the limits, and for the ttls */
    if (item->commands == NULL)
        item->commands = arena_alloc(looks->arena, COMMANDS_MAX * sizeof(command));
    assert(item->commands_count < COMMANDS_MAX);
    item->commands[item->commands_count] = command;
    return &item->commands[item->commands_count++];
}

static struct delete_origin origin_for(const char *reason)
{
    return (struct delete_origin){.operator_name = bytes_of_string(DELETE_OPERATOR_RETENTION),
                                  .reason = bytes_of_string(reason)};
}

static struct command *add_delete(struct looks *looks, struct msg_expired_channel *item, const struct range *ranges,
                                  size_t count, const char *reason)
{
    const void *kept = arena_copy(looks->arena, bytes_of(ranges, count * sizeof(*ranges))).data;
    return add_command(looks, item,
                       (struct command){.kind = COMMAND_DELETE,
                                        .delete_ = {.channel = item->due.channel,
                                                    .ranges = kept,
                                                    .ranges_count = (uint32_t)count,
                                                    .origin = origin_for(reason)}});
}

static enum err look_at_limits(struct looks *looks, struct msg_expired_channel *item, struct retention limits,
                               struct why *why)
{
    struct view *view = &looks->view;
    struct plan plan = {.view = view,
                        .now_ms = looks->query->now_ms,
                        .limits = limits,
                        .restored_ms = looks->ret->rules.restored_ms,
                        .spares_imports = !MUTANT(import_is_idle)};
    enum err err = view_load_bounds(view, why);
    if (err == OK)
        err = make_plan(&plan, why);
    if (err != OK)
        return err;
    item->due.due_ms = plan.due_ms;
    if (view->first_seq != 0 && plan.through_seq >= view->first_seq) {
        struct command *command =
            add_delete(looks, item, &(struct range){view->first_seq, plan.through_seq}, 1, plan.reason);
        command->flags = COMMAND_PLANNED;
        command->delete_.planned_for = plan.planned_for;
        if (plan.through_seq - view->first_seq >= WHOLE_SEQS && !MUTANT(expiry_takes_part_for_all))
            item->due.due_ms = 0;
    }
    return OK;
}

struct ttl_walk {
    struct looks *looks;
    struct msg_due *due;
    struct range deleted; /* the interval that was found last */
    struct ranges seqs;   /* of messages that are due */
    bool is_ripe;         /* one of them has had its grace */
    uint32_t taken;
    enum err err;
    struct why *why;
};

static void drop_ttl(struct ttl_walk *walk, const struct row_ttl *row)
{
    struct looks *looks = walk->looks;
    struct command_drop_ttls *drops = &looks->ret->drops;
    if (drops->count == looks->drops_capacity)
        looks->drops =
            arena_grow(looks->arena, looks->drops, drops->count, &looks->drops_capacity, sizeof(*looks->drops));
    looks->drops[drops->count++] = (struct command_ttl){walk->due->channel, row->expires_ms, row->seq};
    drops->rows = looks->drops;
}

static bool take_ttl(void *arg, const struct row_ttl *row)
{
    struct ttl_walk *walk = arg;
    struct looks *looks = walk->looks;
    struct msg_due *due = walk->due;
    uint64_t now_ms = looks->query->now_ms;
    uint64_t ttl_ms = row->ttl_s * UINT64_C(1000), timestamp_ms = row->expires_ms - ttl_ms;
    due->ttl_from_ms = MIN(due->ttl_from_ms, row->expires_ms);
    if (row->expires_ms >= now_ms) { /* and so are all later ones */
        due->due_ms = MIN(due->due_ms, row->expires_ms + retention_grace_ms(ttl_ms) + 1);
        return false;
    }
    if (walk->taken == TTLS_OF_CHANNEL || looks->ttls >= looks->ttls_max) {
        walk->is_ripe = true;
        due->due_ms = MIN(due->due_ms, row->expires_ms);
        return false;
    }
    walk->taken++;
    looks->ttls++;
    bool is_deleted = !looks->view.exists || (row->seq >= walk->deleted.start && row->seq <= walk->deleted.end);
    if (!is_deleted)
        walk->err = view_find_interval(&looks->view, row->seq, &is_deleted, &walk->deleted, walk->why);
    if (is_deleted) {
        drop_ttl(walk, row);
    } else if (walk->err == OK) {
        ranges_add(&walk->seqs, row->seq, row->seq);
        walk->is_ripe |= is_ripe(now_ms, timestamp_ms, ttl_ms, &due->due_ms);
    }
    return walk->err == OK;
}

/* Nothing can lengthen a ttl, so its delete has no condition. The rows are dropped by the next look, when it is certain
 * that their messages are gone. */
static enum err look_at_ttls(struct looks *looks, struct msg_expired_channel *item, struct why *why)
{
    const struct view *view = &looks->view;
    struct ttl_walk walk = {.looks = looks, .due = &item->due, .why = why};
    uint64_t from_ms = item->due.ttl_from_ms;
    item->due.ttl_from_ms = MSG_NEVER;
    ranges_init(&walk.seqs);
    enum err err = store_visit_ttls(view->store, view->snapshot, view->slot, &view->channel, from_ms, take_ttl, &walk);
    err = err == OK ? walk.err : view_fault(view, err, "the index of ttls", 0, why);
    if (err != OK)
        item->due.ttl_from_ms = from_ms;
    if (walk.is_ripe && walk.seqs.count > 0)
        add_delete(looks, item, walk.seqs.items, walk.seqs.count, "ttl");
    if (walk.is_ripe && walk.seqs.count > WHOLE_RANGES)
        item->due.due_ms = MIN(item->due.due_ms, item->due.ttl_from_ms);
    ranges_done(&walk.seqs);
    return err;
}

static enum err note_damage(struct msg_expired_channel *item, enum err err)
{
    item->is_damaged |= err == ERR_CORRUPT;
    return err == ERR_CORRUPT && !MUTANT(expiry_stops_at_damage) ? OK : err;
}

/* The view has the row of the channel. Damage in one part does not stop the other one. */
static enum err look(struct looks *looks, struct msg_expired_channel *item, struct why *why)
{
    const struct view *view = &looks->view;
    struct retention limits = retention_of(&looks->ret->rules, view->channel, own_limits(&view->row));
    enum err err = OK;
    if (view->exists && !retention_is_none(&limits))
        err = note_damage(item, look_at_limits(looks, item, limits, why));
    if (err == OK)
        err = note_damage(item, look_at_ttls(looks, item, why));
    if (item->commands_count > 0 && item->due.due_ms > looks->query->now_ms)
        item->due.due_ms = looks->query->now_ms + MSG_AGAIN_MS;
    return err;
}

static struct msg_expired_channel *add_item(struct looks *looks, struct channel channel, uint64_t ttl_from_ms)
{
    struct msg_expired *ret = looks->ret;
    if (ret->count == looks->capacity)
        ret->channels = arena_grow(looks->arena, ret->channels, ret->count, &looks->capacity, sizeof(*ret->channels));
    channel.id = arena_copy(looks->arena, channel.id);
    ret->channels[ret->count] = (struct msg_expired_channel){.due = {channel, MSG_NEVER, ttl_from_ms}};
    return &ret->channels[ret->count++];
}

static enum err scan(struct looks *looks, struct why *why)
{
    struct view *view = &looks->view;
    struct msg_expired *ret = looks->ret;
    struct store_iter *iter =
        store_iter_channels(view->store, view->snapshot, view->slot, -1, BYTES_NONE, looks->query->after);
    store_iter_skip_damaged(iter);
    enum err err = OK;
    for (uint32_t rows = 1; err == OK && store_iter_next(iter); rows++) {
        struct msg_expired_channel *item = add_item(looks, store_iter_channel(iter), 0);
        view->channel = item->due.channel;
        view->exists = true;
        view->row = *store_iter_channel_row(iter);
        err = look(looks, item, why);
        ret->count -= item->due.due_ms == MSG_NEVER && !item->is_damaged;
        if (rows == SCAN_ROWS || ret->count - looks->query->count == SCAN_CHANNELS) {
            ret->next = view->channel;
            break;
        }
    }
    enum err done = store_iter_done(iter);
    ret->has_damage = done == ERR_CORRUPT;
    return err != OK || done == OK || ret->has_damage
               ? err
               : why_set(why, done, "cannot list the channels of slot %u", view->slot);
}

enum err msg_find_expired(struct msg *msg, const struct msg_expired_query *query, struct arena *arena,
                          struct msg_expired *ret, struct why *why)
{
    struct looks looks = {.query = query, .arena = arena, .ret = ret, .ttls_max = DROP_TTLS_MAX};
    struct view *view = &looks.view;
    *ret = (struct msg_expired){.count = 0};
    enum err err = view_open_slot(msg, query->slot, view, why);
    if (err != OK)
        return err;
    err = rules_read(view->store, view->snapshot, view->slot, arena, &ret->rules, why);
    for (uint32_t i = 0; err == OK && i < query->count; i++) {
        struct msg_expired_channel *item = add_item(&looks, query->channels[i].channel, query->channels[i].ttl_from_ms);
        looks.ttls_max = DROP_TTLS_MAX - MIN((query->count - 1 - i) * TTLS_RESERVED, DROP_TTLS_MAX / 2);
        err = view_move(view, item->due.channel, why);
        err = err == OK ? look(&looks, item, why) : note_damage(item, err);
    }
    if (err == OK && query->scans)
        err = scan(&looks, why);
    view_close(view);
    return err;
}

/* ---- rules, and their dry run ------------------------------------------------------------------ */
/* It also counts the channels that were just imported: they would go without another question. */
static enum err count_channel(struct view *view, const struct msg_rules_query *query, struct msg_rules *ret,
                              struct why *why)
{
    struct plan plan = {
        .view = view, .now_ms = query->now_ms, .limits = query->rule.limits, .restored_ms = ret->rules.restored_ms};
    enum err err = make_plan(&plan, why);
    if (err != OK || view->first_seq == 0 || plan.through_seq < view->first_seq)
        return err;
    struct range range = {view->first_seq, plan.through_seq};
    struct store_iter *iter =
        store_iter_deleted(view->store, view->snapshot, view->slot, view->channel, range.start, range.end, false);
    ret->channels++;
    ret->messages += range.end - range.start + 1;
    while (store_iter_next(iter))
        ret->messages -= range_overlap(
            range, (struct range){store_iter_deleted_row(iter)->start, store_iter_deleted_row(iter)->end});
    err = store_iter_done(iter);
    return err == OK ? OK : view_fault(view, err, "deleted intervals", range.start, why);
}

static enum err count_channels(struct view *view, const struct msg_rules_query *query, struct arena *arena,
                               struct msg_rules *ret, struct why *why)
{
    struct store_iter *iter =
        store_iter_channels(view->store, view->snapshot, view->slot, (int)query->rule.channel_types - 1,
                            query->rule.channel_prefix, query->after);
    enum err err = OK;
    for (uint32_t rows = 1; err == OK && ret->next.id.len == 0 && store_iter_next(iter); rows++) {
        struct channel channel = store_iter_channel(iter);
        if (query->is_one_channel && channel.id.len > query->rule.channel_prefix.len)
            break; /* that channel comes before all others with the prefix */
        err = view_load_row(view, channel, store_iter_channel_row(iter), why);
        if (err == OK)
            err = count_channel(view, query, ret, why);
        if (rows == SCAN_CHANNELS)
            ret->next = (struct channel){channel.type, arena_copy(arena, channel.id)};
    }
    enum err done = store_iter_done(iter);
    return err != OK || done == OK ? err : why_set(why, done, "cannot list the channels of slot %u", view->slot);
}

enum err msg_get_rules(struct msg *msg, uint32_t slot, const struct msg_rules_query *query, struct arena *arena,
                       struct msg_rules *ret, struct why *why)
{
    struct view view;
    *ret = (struct msg_rules){.messages = 0};
    enum err err = view_open_slot(msg, slot, &view, why);
    if (err != OK)
        return err;
    err = rules_read(view.store, view.snapshot, slot, arena, &ret->rules, why);
    if (err == OK && query != NULL && query->counts)
        err = count_channels(&view, query, arena, ret, why);
    view_close(&view);
    return err;
}
