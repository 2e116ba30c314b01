/* SPDX-License-Identifier: Apache-2.0 */
/* Three readers use the query as a sync, a tail and the scan of a feed do. The fourth follows the real feed:
 *
 *   phone   wants only the newest messages, and an unread count
 *   tail    wants records, and can stop after any event
 *   feed    keeps only a log index between two complete syncs, and may stop at an index
 *   worker  takes a few steps at the same node whenever `feed` asks, with one cursor for each slot
 *
 * A reader is offline whenever no command names it. Its copy is compared with the witness. */
#include "node_readers.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "msg/feed.h"
#include "node_clients.h"

enum reader_kind { PHONE, TAIL, FEED, WORKER, READERS };
enum { CHANNELS = 5, CHANNEL_TYPE = 2, NEWEST = 3, ROUNDS_MAX = 10000 };

static const char *const kinds[] = {"phone", "tail", "feed", "worker"};

struct held {
    uint64_t seq, hash;
    uint64_t message_id, version;
    uint64_t step; /* rises with each edit, and with each step of growth */
    bool is_open;
    uint64_t channel_number; /* only the worker needs it */
};

struct messages {
    struct held *items; /* owned */
    uint32_t count, capacity;
};

struct copy {
    struct msg_reader reader;
    struct messages held;
    struct ranges unwanted; /* gaps */
    uint64_t seen_index;    /* the highest applied index of an answer */
};

/* The query of one reader for one slot. */
struct asked {
    bool is_open;
    uint64_t events; /* the reader applies only so many */
    struct msg_reader readers[CHANNELS];
    struct copy *copies[CHANNELS];
};

struct worker {
    uint8_t cursor[FEED_CURSOR_MAX_BYTES]; /* encoded */
    size_t cursor_len;                     /* 0: it has not begun */
};

struct readers {
    struct world *world;
    struct copy copies[READERS][CHANNELS];
    struct asked asked[READERS][WORLD_SLOTS_MAX];
    struct worker workers[WORLD_SLOTS_MAX];
    bool is_settled; /* the last syncs run, and no node's deletes lag */
};

/* An entry that was never committed can have the message id of another one, so the payload counts too. */
static struct held held_of(uint64_t seq, uint64_t message_id, struct witness_text text)
{
    bool is_open = text.state == MESSAGE_OPEN;
    uint64_t step = is_open ? text.payload.len : text.version << 32;
    return (struct held){seq,        hash64_of(text.payload, message_id + step + text.state),
                         message_id, text.version,
                         step,       .is_open = is_open};
}

static struct held held_of_message(const struct msg_message *message)
{
    const struct message_body *body = &message->body;
    return held_of(
        message->seq, message->message_id,
        (struct witness_text){.version = message_version(body), .payload = body->payload, .state = body->state});
}

static void messages_add(struct messages *messages, struct held held)
{
    messages->items = alloc_grow(messages->items, messages->count, &messages->capacity, sizeof(held));
    messages->items[messages->count++] = held;
}

static void messages_drop(struct messages *messages, const struct range *ranges, uint32_t count)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < messages->count; i++) {
        bool is_in = false;
        for (uint32_t k = 0; k < count; k++)
            is_in |= ranges[k].start <= messages->items[i].seq && messages->items[i].seq <= ranges[k].end;
        if (!is_in)
            messages->items[kept++] = messages->items[i];
    }
    messages->count = kept;
}

static bool messages_has(const struct messages *messages, struct held held)
{
    for (uint32_t i = 0; i < messages->count; i++)
        if (messages->items[i].seq == held.seq && messages->items[i].hash == held.hash)
            return true;
    return false;
}

/* Any version of this message; NULL: none. */
static struct held *messages_find(const struct messages *messages, struct held held)
{
    for (uint32_t i = 0; i < messages->count; i++)
        if (messages->items[i].seq == held.seq && messages->items[i].message_id == held.message_id)
            return &messages->items[i];
    return NULL;
}

static uint64_t messages_above(const struct messages *messages, uint64_t seq)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < messages->count; i++)
        count += messages->items[i].seq > seq;
    return count;
}

struct readers *readers_new(struct world *world)
{
    struct readers *readers = alloc_zero(sizeof(*readers));
    readers->world = world;
    for (int kind = 0; kind < READERS; kind++)
        for (int i = 0; i < CHANNELS; i++)
            readers->copies[kind][i].reader.channel = (struct channel){CHANNEL_TYPE, bytes_of(&"abcde"[i], 1)};
    return readers;
}

void readers_free(struct readers *readers)
{
    for (int kind = 0; kind < READERS; kind++) {
        for (int i = 0; i < CHANNELS; i++) {
            free(readers->copies[kind][i].held.items);
            ranges_done(&readers->copies[kind][i].unwanted);
        }
    }
    free(readers);
}

/* ---- what is true ------------------------------------------------------------------------------------ */

/* What the witness knows of a message that a reader has or should have; NULL: the cluster never had it. */
static const struct witness_message *witnessed(const struct readers *readers, struct channel name, struct held held)
{
    struct world *world = readers->world;
    const struct witness_channel *channel =
        witness_channel(world->sim->witness, channel_slot(name, world->slots), name);
    if (channel == NULL || held.seq > channel->last_seq)
        return NULL;
    const struct witness_message *message = &channel->messages[held.seq - 1];
    for (uint32_t i = 0; i <= message->edits_count; i++)
        if (held_of(held.seq, message->id, i == 0 ? witness_text(message, 0) : message->edits[i - 1]).hash == held.hash)
            return message;
    return NULL;
}

/* The messages that were stored up to one index, and not deleted up to another, as they were there. The caller frees ret.items. */
static struct messages visible(const struct readers *readers, struct channel name, uint64_t stored, uint64_t deleted)
{
    struct world *world = readers->world;
    const struct witness_channel *channel =
        witness_channel(world->sim->witness, channel_slot(name, world->slots), name);
    struct messages ret = {0};
    for (uint64_t seq = 1; channel != NULL && seq <= channel->last_seq; seq++) {
        const struct witness_message *message = &channel->messages[seq - 1];
        struct witness_text text = witness_text(message, deleted);
        if (message->append_index <= stored && (message->delete_index == 0 || message->delete_index > deleted))
            messages_add(&ret, held_of(seq, message->id, text));
    }
    return ret;
}

/* Whether a reader may lack a message because it was hidden. In the end that is so only if it was about to be deleted. */
static bool may_be_hidden(const struct readers *readers, struct channel name, uint64_t seq)
{
    struct sim *sim = readers->world->sim;
    const struct witness_channel *channel =
        witness_channel(sim->witness, channel_slot(name, readers->world->slots), name);
    return witness_may_have_expired(channel, seq, readers->is_settled ? sim->settled_ms : sim->hiding_ms);
}

/* ---- one answer -------------------------------------------------------------------------------------- */

struct answered {
    struct readers *readers;
    enum reader_kind kind;
    const struct msg_changes_query *query;
    uint64_t applied_index, through_index;
    bool may_withhold; /* a damaged node hides messages whose deletes it cannot apply */
    struct copy *copy;
    const struct msg_change *change;
};

static void fail(const struct answered *it, const char *what, uint64_t number)
{
    world_fail(it->readers->world, "%s %llu (the %s, channel '%c', index %llu)", what, LLU(number), kinds[it->kind],
               it->copy->reader.channel.id.data[0], LLU(it->applied_index));
}

static void check_counts(const struct answered *it)
{
    const struct msg_change *change = it->change;
    struct messages all = visible(it->readers, it->copy->reader.channel, it->applied_index, it->applied_index);
    uint64_t read_seq = it->copy->reader.read_seq, unread = messages_above(&all, read_seq), hidden = 0,
             hidden_unread = 0;
    for (uint32_t i = 0; i < all.count; i++) {
        bool is_hidden = may_be_hidden(it->readers, it->copy->reader.channel, all.items[i].seq);
        hidden += is_hidden && all.items[i].seq > change->gap.end;
        hidden_unread += is_hidden && all.items[i].seq > read_seq;
    }
    if (change->unread > unread || change->unread + hidden_unread < unread)
        fail(it, "I63: a wrong unread count:", change->unread);
    uint64_t newest = messages_above(&all, change->gap.end);
    if (change->gap.start != 0 && (newest < it->query->limit || newest > it->query->limit + hidden))
        fail(it, "I63: a gap does not leave the newest messages: it ends at seq", change->gap.end);
    for (uint32_t i = 0; i < change->messages_count + change->edited_count; i++) {
        struct held sent = held_of_message(i < change->messages_count ? &change->messages[i]
                                                                      : &change->edited[i - change->messages_count]);
        const struct witness_message *known = witnessed(it->readers, it->copy->reader.channel, sent);
        if (!messages_has(&all, sent))
            fail(it, "I61: a reader gets a message that is not visible: seq", sent.seq);
        if (known != NULL && known->delete_index != 0 && known->delete_index <= it->copy->reader.position.index)
            fail(it, "I61: a reader gets a message after its delete: seq", sent.seq);
    }
    free(all.items);
}

static void check_copy(const struct answered *it)
{
    const struct copy *copy = it->copy;
    struct channel name = copy->reader.channel;
    struct messages allowed = visible(it->readers, name, UINT64_MAX, it->through_index);
    struct messages needed = visible(it->readers, name, it->through_index, it->applied_index);
    for (uint32_t i = 0; i < copy->held.count; i++) {
        struct held held = copy->held.items[i];
        const struct held *now = messages_find(&allowed, held);
        bool is_last = now != NULL && messages_has(&needed, *now); /* otherwise its last change is still to come */
        /* The feed sends no growth, and of a hidden message only the delete. */
        if (is_last && it->kind == WORKER && held.is_open && now->version == 1)
            is_last = !now->is_open && !may_be_hidden(it->readers, name, held.seq);
        if (is_last && held.step < now->step)
            fail(it, "I73: after a complete sync, a reader has a replaced text of seq", held.seq);
        else if (now == NULL || (held.step == now->step && held.hash != now->hash))
            fail(it, "I61: after a complete sync, a reader has the deleted seq", held.seq);
    }
    for (uint32_t i = 0; i < needed.count; i++) {
        const struct witness_message *known = witnessed(it->readers, name, needed.items[i]);
        bool was_deleted = known != NULL && known->delete_index != 0;
        if (messages_find(&copy->held, needed.items[i]) == NULL && !ranges_has(&copy->unwanted, needed.items[i].seq) &&
            !was_deleted && !may_be_hidden(it->readers, name, needed.items[i].seq))
            fail(it, "I62: after a complete sync, a reader lacks seq", needed.items[i].seq);
    }
    free(allowed.items);
    free(needed.items);
}

/* The position of a feed can be older than what it has. It relies on linearizable reads instead. */
static void check_order(const struct answered *it, struct held sent)
{
    const struct held *old = messages_find(&it->copy->held, sent);
    bool is_ordered = it->kind == PHONE || it->kind == TAIL || it->applied_index >= it->copy->seen_index;
    if (old != NULL && old->step > sent.step && is_ordered)
        fail(it, "I73: a reader gets an older version than it has of seq", sent.seq);
    it->copy->seen_index = MAX(it->copy->seen_index, it->applied_index);
}

static void replace(const struct answered *it, const struct msg_message *message)
{
    struct held sent = held_of_message(message), *old = messages_find(&it->copy->held, sent);
    check_order(it, sent);
    tally_add(&it->readers->world->sim->events, it->kind == WORKER ? "WORKER_EDITED" : "READER_EDITED", old != NULL);
    tally_add(&it->readers->world->sim->events, it->kind == WORKER ? "WORKER_CLOSED" : "READER_GROWN",
              old != NULL && old->is_open);
    if (old != NULL) {
        sent.channel_number = old->channel_number;
        *old = sent;
    }
}

/* Applies at most so many events. Returns whether that was all. */
static bool apply(const struct answered *it, uint64_t events)
{
    const struct msg_change *change = it->change;
    struct copy *copy = it->copy;
    for (uint32_t i = 0; i < change->edited_count; i++) {
        replace(it, &change->edited[i]);
        copy->reader.position = msg_change_during(change, copy->reader.position);
        if (events-- == 0)
            return false;
    }
    messages_drop(&copy->held, change->deleted, change->deleted_count);
    copy->reader.position = change->start;
    copy->reader.is_by_index = false;
    for (uint32_t i = 0; i < change->records_count; i++) {
        if (events-- == 0)
            return false;
        messages_drop(&copy->held, change->records[i].ranges, change->records[i].ranges_count);
        copy->reader.position.index = change->records[i].log_index;
    }
    for (uint32_t i = 0; i < change->messages_count; i++) {
        struct held held = held_of_message(&change->messages[i]);
        if (events-- == 0)
            return false;
        check_order(it, held);
        messages_drop(&copy->held, &(struct range){held.seq, held.seq}, 1);
        messages_add(&copy->held, held);
        copy->reader.position = msg_change_after(change, held.seq);
    }
    if (change->gap.start != 0)
        ranges_add(&copy->unwanted, change->gap.start, change->gap.end);
    copy->reader.position = change->next;
    return true;
}

static void count_events(const struct answered *it)
{
    struct tally *events = &it->readers->world->sim->events;
    tally_add(events, "READER_BEHIND", it->change->is_behind);
    tally_add(events, "READER_PASSED_HIDDEN", it->change->next.hidden.start != 0);
    tally_add(events, "READER_GAP", it->change->gap.start != 0);
    tally_add(events, "READER_SCAN", it->change->next.scan_seq != 0);
    tally_add(events, "READER_EMPTIED", it->change->deleted_count > 0 && it->change->last_seq == 0);
}

static void take(const struct answered *it, uint64_t events)
{
    const struct msg_change *change = it->change;
    struct msg_reader *reader = &it->copy->reader;
    count_events(it);
    if (change->err != OK)
        fail(it, "I62: a position is refused: history", reader->position.history);
    if (change->err != OK || change->is_behind)
        return;
    if (change->more && !reader->is_by_index && memcmp(&reader->position, &change->next, sizeof(change->next)) == 0)
        fail(it, "I62: a sync does not move on from seq", change->next.seq);
    if (change->is_changed)
        check_counts(it);
    if (it->may_withhold && change->next.seq > change->start.seq)
        ranges_add(&it->copy->unwanted, change->start.seq + 1, change->next.seq);
    /* A sync leaves out channels that have not changed, so their positions grow old. */
    if ((change->is_changed || it->kind != PHONE) && !apply(it, events))
        return;
    if (change->more)
        return;
    check_copy(it);
    if (it->kind == FEED && change->next.index == it->through_index && change->next.hidden.start == 0) {
        reader->position = (struct msg_position){change->next.history, .index = it->through_index};
        reader->is_by_index = true;
    }
}

/* Returns whether the sync is complete. */
static bool take_all(struct readers *readers, enum reader_kind kind, const struct msg_changes_query *query,
                     const struct msg_changes *changes, bool may_withhold)
{
    const struct asked *asked = &readers->asked[kind][query->slot];
    struct answered it = {readers,      kind, query, changes->applied_index, changes->applied_index,
                          may_withhold, NULL, NULL};
    bool is_complete = changes->count == query->readers_count;
    if (query->through_index != 0)
        it.through_index = MIN(query->through_index, changes->applied_index);
    for (uint32_t i = 0; i < changes->count; i++) {
        it.copy = asked->copies[i];
        it.change = &changes->items[i];
        take(&it, asked->events);
        is_complete &= !it.change->more && it.change->err == OK;
    }
    return is_complete;
}

/* ---- the feed ---------------------------------------------------------------------------------------- */

static bool is_dropped(const struct feed_event *event, struct held held)
{
    bool ret = false;
    for (uint32_t i = 0; event->kind == FEED_FORGET && i < event->ranges_count; i++)
        ret |= event->ranges[i].start <= held.channel_number && held.channel_number <= event->ranges[i].end;
    return ret;
}

static void apply_event(const struct answered *it, const struct feed_event *event)
{
    struct messages *held = &it->copy->held;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < held->count; i++)
        if (!is_dropped(event, held->items[i]))
            held->items[kept++] = held->items[i];
    held->count = kept;
    if (!channel_is_equal(event->channel, it->copy->reader.channel))
        return;
    if (event->kind == FEED_DELETE) {
        messages_drop(held, event->ranges, event->ranges_count);
        return;
    }
    struct held sent = held_of_message(event->message);
    struct messages all = visible(it->readers, event->channel, it->applied_index, it->applied_index);
    if (!messages_has(&all, sent))
        fail(it, "I61: a reader gets a message that is not visible: seq", sent.seq);
    sent.channel_number = event->number;
    if (event->kind == FEED_EDIT || messages_find(held, sent) != NULL)
        replace(it, event->message);
    else
        messages_add(held, sent);
    it->copy->seen_index = MAX(it->copy->seen_index, it->applied_index);
    free(all.items);
}

/* A consumer confirms the edits up to the index of its cursor. */
static void check_confirmed(const struct answered *it, uint64_t index)
{
    for (uint32_t i = 0; i < it->copy->held.count; i++) {
        struct held held = it->copy->held.items[i];
        const struct witness_message *known = witnessed(it->readers, it->copy->reader.channel, held);
        if (known != NULL && witness_text(known, index).version > held.version)
            fail(it, "I73: a cursor has passed an edit, but its reader has the replaced text of seq", held.seq);
    }
}

static void take_step(struct readers *readers, slot_id slot, const struct feed_batch *step)
{
    struct answered it = {readers, WORKER, .applied_index = step->applied_index, .through_index = step->applied_index};
    tally_add(&readers->world->sim->events, "WORKER_SCAN", step->next.scan.phase != FEED_NO_SCAN);
    for (int i = 0; i < CHANNELS; i++) {
        it.copy = &readers->copies[WORKER][i];
        if (channel_slot(it.copy->reader.channel, readers->world->slots) != slot)
            continue;
        for (uint32_t k = 0; k < step->count; k++)
            apply_event(&it, &step->events[k]);
        check_confirmed(&it, step->next.index);
        if (!step->more)
            check_copy(&it);
    }
}

/* Asks any node that has applied everything. */
static bool ask(struct readers *readers, slot_id slot, const struct msg_query *query, struct arena *arena,
                struct msg_answer *ret)
{
    struct world *world = readers->world;
    for (node_id id = 1; id <= world->nodes; id++)
        if (machine_is_live(&world->machines[id]) &&
            node_ask(world->machines[id].node, query, arena, ret, NULL) == OK &&
            ret->applied_index >= world->sim->witness->slots[slot].applied)
            return true;
    return false;
}

/* One connection: it begins with nothing but the cursor. Each second step is as small as it can be. node NULL: as `ask`.
 * Returns whether the worker has caught up. */
static bool follow_feed(struct readers *readers, slot_id slot, struct node *node, uint32_t steps)
{
    struct worker *worker = &readers->workers[slot];
    const struct feed_filter filter = {.type = CHANNEL_TYPE};
    world_note_hiding(readers->world);
    struct arena arena;
    arena_init(&arena);
    struct feed_cursor cursor =
        feed_cursor_new(node == NULL ? 0 : node_history(node), filter, readers->world->slots, &arena);
    enum err err = worker->cursor_len == 0 ? OK
                                           : feed_cursor_decode(bytes_of(worker->cursor, worker->cursor_len),
                                                                cursor.slot_count, &arena, &cursor, NULL);
    assert(err == OK);
    struct msg_query query = {.kind = MSG_QUERY_FEED,
                              .feed = {slot, 0, filter, feed_cursor_get(&cursor, slot), .may_scan = true}};
    bool more = true;
    for (uint32_t i = 0; more && i < steps && cursor.cluster != 0; i++) {
        struct msg_answer answer;
        query.feed.max_items = i % 2 == 0 ? 1 : FEED_ITEMS_MAX;
        query.feed.max_bytes = i % 2 == 0 ? 1 : MSG_PAGE_MAX_BYTES;
        if (node == NULL ? !ask(readers, slot, &query, &arena, &answer)
                         : node_ask(node, &query, &arena, &answer, NULL) != OK)
            break; /* such as a replica that is behind the cursor */
        take_step(readers, slot, &answer.feed);
        more = answer.feed.more;
        query.feed.progress = answer.feed.next;
        feed_cursor_set(&cursor, slot, &answer.feed.next);
        feed_cursor_note_hidden(&cursor, slot, answer.feed.hidden_index);
        struct buf encoded = BUF_INIT;
        feed_cursor_encode(&encoded, &cursor);
        memcpy(worker->cursor, encoded.data, worker->cursor_len = encoded.len);
        buf_done(&encoded);
    }
    arena_done(&arena);
    return !more;
}

/* ---- asking ------------------------------------------------------------------------------------------ */

static struct msg_changes_query make_query(struct readers *readers, enum reader_kind kind, slot_id slot,
                                           uint64_t read_seq)
{
    struct asked *asked = &readers->asked[kind][slot];
    struct msg_changes_query ret = {.slot = slot,
                                    .readers = asked->readers,
                                    .limit = kind == PHONE ? NEWEST : 20,
                                    .newest = kind == PHONE,
                                    .wants_records = kind != PHONE};
    asked->events = UINT64_MAX;
    for (int i = 0; i < CHANNELS; i++) {
        struct copy *copy = &readers->copies[kind][i];
        if (channel_slot(copy->reader.channel, readers->world->slots) != slot)
            continue;
        copy->reader.read_seq = read_seq;
        asked->copies[ret.readers_count] = copy;
        asked->readers[ret.readers_count++] = copy->reader;
    }
    return ret;
}

enum step readers_ask(struct readers *readers, struct op *op, const struct words *words)
{
    int kind = 0;
    while (words->words_count > 3 && kind < WORKER && strcmp(kinds[kind], words->word[3]) != 0)
        kind++;
    if (words->words_count < 4 || kind == WORKER)
        return STEP_UNKNOWN;
    readers->world->machines[op->node].history->has_waiters = true;
    struct asked *asked = &readers->asked[kind][op->slot];
    if (asked->is_open)
        return STEP_NOTHING;
    struct msg_changes_query query =
        make_query(readers, (enum reader_kind)kind, op->slot, words_number(words, "read", 0));
    if (query.readers_count == 0)
        return STEP_NOTHING;
    uint64_t applied = readers->world->sim->witness->slots[op->slot].applied, back = words_number(words, "back", 0);
    query.max_bytes = words_number(words, "bytes", 0);
    query.through_index = kind == FEED && back > 0 && back < applied ? applied - back : 0;
    asked->events = kind == TAIL ? words_number(words, "events", UINT64_MAX) : UINT64_MAX;
    const struct machine *machine = &readers->world->machines[op->node];
    uint64_t steps = words_number(words, "steps", query.max_bytes == 0 ? ROUNDS_MAX : 1 + applied % 5);
    if (kind == FEED && machine_is_live(machine) && !machine->history->was_damaged)
        (void)follow_feed(readers, op->slot, machine->node, (uint32_t)steps);
    asked->is_open = true;
    op->reader = kind;
    op->query = (struct msg_query){.kind = MSG_QUERY_CHANGES, .changes = query};
    return STEP_OK;
}

void readers_answered(struct readers *readers, const struct op *op, const struct msg_changes *changes)
{
    struct world *world = readers->world;
    readers->asked[op->reader][op->slot].is_open = false;
    if (changes == NULL)
        return;
    for (uint32_t i = 0; i < changes->count; i++)
        if (changes->items[i].is_behind && op->call.read.consistency == NODE_LINEARIZABLE)
            world_fail(world, "I34: a linearizable read is behind the position of the %s", kinds[op->reader]);
    tally_add(&world->sim->events, "READER_REMOTE", op->served_by != op->node);
    (void)take_all(readers, (enum reader_kind)op->reader, &op->query.changes, changes,
                   world->machines[op->served_by].history->was_damaged);
}

/* Each second answer is as small as it can be. */
static void sync_slot(struct readers *readers, enum reader_kind kind, slot_id slot)
{
    struct world *world = readers->world;
    struct arena arena;
    bool is_complete = false;
    arena_init(&arena);
    for (uint32_t round = 0; !is_complete && world->error[0] == '\0'; round++, arena_clear(&arena)) {
        struct msg_changes_query query = make_query(readers, kind, slot, round);
        struct msg_answer answer;
        query.max_bytes = round % 2 == 0 ? 1 : 0;
        if (query.readers_count == 0)
            break;
        if (round == ROUNDS_MAX ||
            !ask(readers, slot, &(struct msg_query){.kind = MSG_QUERY_CHANGES, .changes = query}, &arena, &answer))
            world_fail(world, "I62: the %s cannot complete a sync of slot %u", kinds[kind], slot);
        else
            is_complete = take_all(readers, kind, &query, &answer.changes, false);
    }
    arena_done(&arena);
}

static bool has_synced(const struct readers *readers, enum reader_kind kind)
{
    bool ret = false;
    for (int i = 0; i < CHANNELS; i++)
        ret |= readers->copies[kind][i].reader.position.history != 0;
    return ret;
}

void readers_finish(struct readers *readers)
{
    world_note_hiding(readers->world);
    readers->is_settled = !world_deletes_lag(readers->world);
    for (slot_id slot = 0; slot < readers->world->slots; slot++)
        if (readers->workers[slot].cursor_len > 0 && !follow_feed(readers, slot, NULL, ROUNDS_MAX))
            world_fail(readers->world, "I62: the worker cannot catch up in slot %u", slot);
    for (int kind = 0; kind < WORKER; kind++)
        for (slot_id slot = 0; slot < readers->world->slots && has_synced(readers, (enum reader_kind)kind); slot++)
            sync_slot(readers, (enum reader_kind)kind, slot);
    readers->is_settled = false;
}
