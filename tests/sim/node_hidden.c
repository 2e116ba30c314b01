/* SPDX-License-Identifier: Apache-2.0 */
/* Messages that have expired, but are not deleted yet. Every kind of read leaves out exactly those (I150). */
#include "msg/feed.h"
#include "msg/msg.h"
#include "msg/retention.h"
#include "node_witness.h"

void witness_note_limits(struct witness_slot *slot)
{
    for (struct witness_channel *channel = slot->channels; channel < slot->channels + slot->channels_count; channel++) {
        const struct command_limits limits = witness_limits(slot, channel);
        channel->shortest_ms =
            witness_lowest(channel->shortest_ms, witness_lowest(limits.max_age_ms, limits.max_idle_ms));
    }
}

static bool is_over(uint64_t timestamp_ms, uint64_t age_ms, uint64_t now_ms)
{
    return age_ms != 0 && timestamp_ms + age_ms < now_ms;
}

bool witness_may_have_expired(const struct witness_channel *channel, uint64_t seq, uint64_t now_ms)
{
    const struct witness_message *message = &channel->messages[seq - 1];
    return witness_text(message, UINT64_MAX).state == MESSAGE_ABANDONED ||
           is_over(message->timestamp_ms, witness_lowest(message->ttl_ms, channel->shortest_ms), now_ms);
}

static bool is_idle_at(const struct witness_channel *channel, uint64_t idle_ms, uint64_t now_ms)
{
    uint64_t since_ms = channel->last_timestamp_ms != 0 ? channel->last_timestamp_ms : channel->created_ms;
    return is_over(since_ms, idle_ms, now_ms) && is_over(channel->created_ms, MIN(idle_ms, MSG_IMPORT_MS), now_ms);
}

void witness_end_idleness(const struct witness_slot *slot, struct witness_channel *channel, uint64_t index,
                          uint64_t timestamp_ms)
{
    uint64_t idle_ms = witness_limits(slot, channel).max_idle_ms;
    if (!is_idle_at(channel, idle_ms, timestamp_ms) || witness_is_held(slot, channel->name))
        return;
    bool has_messages = false;
    for (uint64_t i = 0; i < channel->last_seq; i++)
        has_messages |= channel->messages[i].delete_index == 0;
    if (!has_messages)
        return;
    channel->gap_seq = channel->last_seq;
    channel->gap_since_ms =
        MAX(channel->last_timestamp_ms, channel->created_ms + MIN(idle_ms, MSG_IMPORT_MS) - idle_ms);
    channel->gap_until_ms = timestamp_ms;
    channel->row_index = index;
}

void witness_drop_gaps(struct witness *witness, slot_id slot, uint64_t index, const struct command *command)
{
    const struct command_drop_ttls *drop = &command->drop_ttls;
    for (const struct command_ttl *row = drop->rows; row < drop->rows + drop->count; row++) {
        struct witness_channel *channel = witness_channel(witness, slot, row->channel);
        if (row->seq != 0 || channel == NULL || channel->gap_seq == 0 || channel->gap_until_ms != row->expires_ms)
            continue;
        channel->gap_seq = 0;
        channel->row_index = index;
        tally_add(&witness->world->sim->events, "GAP_DROPPED", 1);
    }
}

bool witness_is_before_gap(const struct witness_channel *channel, uint64_t seq, uint64_t idle_ms, uint64_t now_ms)
{
    return seq <= channel->gap_seq && is_over(channel->gap_since_ms, idle_ms, MIN(now_ms, channel->gap_until_ms));
}

/* The seqs that a read of the newest state shows at now_ms. */
static void find_shown(const struct witness_slot *slot, const struct witness_channel *channel, uint64_t now_ms,
                       struct ranges *ret, uint64_t *ret_hidden)
{
    const struct command_limits limits = witness_limits(slot, channel);
    bool is_idle = is_idle_at(channel, limits.max_idle_ms, now_ms);
    for (uint64_t seq = 1; seq <= channel->last_seq; seq++) {
        const struct witness_message *message = &channel->messages[seq - 1];
        if (message->delete_index != 0)
            continue;
        bool has_expired = is_idle || witness_state(message) == MESSAGE_ABANDONED ||
                           witness_is_before_gap(channel, seq, limits.max_idle_ms, now_ms) ||
                           is_over(message->timestamp_ms, witness_lowest(message->ttl_ms, limits.max_age_ms), now_ms);
        if (has_expired && !witness_is_held(slot, channel->name))
            ++*ret_hidden;
        else
            ranges_add(ret, seq, seq);
    }
}

struct probe {
    struct machine *machine;
    const struct witness_channel *channel;
    struct hiding hiding;
    struct arena arena;
    struct ranges shown;
    uint64_t shown_count;
};

static struct msg_answer ask(struct probe *probe, struct msg_query query)
{
    struct msg_answer ret;
    query.channel = probe->channel->name;
    query.hiding = probe->hiding;
    enum err err = msg_ask(probe->machine->msg, &query, &probe->arena, &ret, NULL);
    if (err != OK && query.kind != MSG_QUERY_MESSAGE)
        world_fail(probe->machine->world, "I14: a query of kind %u fails: %s", query.kind, err_slug(err));
    return ret;
}

static void expect_count(const struct probe *probe, const char *what, uint64_t got, uint64_t wanted)
{
    struct bytes id = probe->channel->name.id;
    if (got != wanted)
        world_fail(probe->machine->world, "I150: node %llu, channel %.*s: %s is %llu instead of %llu",
                   LLU(probe->machine->id), (int)id.len, (const char *)id.data, what, LLU(got), LLU(wanted));
}

static void expect_shown(const struct probe *probe, const char *what, const struct msg_message *messages,
                         uint64_t count)
{
    uint64_t shown = 0;
    for (uint64_t i = 0; i < count; i++)
        shown += ranges_has(&probe->shown, messages[i].seq);
    expect_count(probe, what, count, shown);
}

static void check_pages(struct probe *probe, uint64_t hidden_count)
{
    enum { FEW = 3 };
    struct msg_query query = {.kind = MSG_QUERY_PAGE,
                              .page = {.channel = probe->channel->name, .limit = MSG_PAGE_MAX_MESSAGES}};
    struct msg_page page = ask(probe, query).page;
    expect_shown(probe, "the length of a page", page.messages, page.messages_count);
    if (page.more)
        return;
    expect_count(probe, "the length of a page", page.messages_count, probe->shown_count);
    expect_count(probe, "the number of hidden messages", page.hidden_count, hidden_count);

    query.page.limit = FEW;
    query.page.newest = true;
    page = ask(probe, query).page;
    expect_shown(probe, "the length of the newest page", page.messages, page.messages_count);
    expect_count(probe, "the length of the newest page", page.messages_count, MIN(FEW, probe->shown_count));

    uint64_t seqs[] = {1, probe->channel->last_seq / 2 + 1, probe->channel->last_seq};
    page = ask(probe, (struct msg_query){.kind = MSG_QUERY_SEQS, .seqs = seqs, .seqs_count = ARRAY_LEN(seqs)}).page;
    expect_shown(probe, "the number of messages by seq", page.messages, page.messages_count);
    for (size_t i = 0; i < ARRAY_LEN(seqs); i++)
        expect_count(probe, "whether a message is found",
                     ask(probe, (struct msg_query){.kind = MSG_QUERY_MESSAGE, .number = seqs[i]}).err == OK,
                     ranges_has(&probe->shown, seqs[i]));
}

static void check_counts(struct probe *probe, slot_id slot)
{
    enum { NEWEST = 2 };
    struct channel name = probe->channel->name;
    expect_count(probe, "message_count",
                 ask(probe, (struct msg_query){.kind = MSG_QUERY_CHANNEL}).channel.message_count, probe->shown_count);

    struct msg_query query = {.kind = MSG_QUERY_CHANGES,
                              .changes = {slot, 1, &(struct msg_reader){.channel = name}, 1, NEWEST, .newest = true}};
    struct msg_changes changes = ask(probe, query).changes;
    if (changes.count == 1 && !changes.items[0].more) {
        expect_shown(probe, "the length of a sync", changes.items[0].messages, changes.items[0].messages_count);
        expect_count(probe, "the length of a sync", changes.items[0].messages_count, MIN(NEWEST, probe->shown_count));
        expect_count(probe, "the unread count", changes.items[0].unread, probe->shown_count);
    }

    query = (struct msg_query){.kind = MSG_QUERY_SELECTED,
                               .selected = {slot, {.channel_id = name.id}, .hides_expired = true}};
    struct msg_selected selected = ask(probe, query).selected;
    if (!selected.more)
        expect_count(probe, "a count", selected.channels_count == 0 ? 0 : selected.channels[0].count,
                     probe->shown_count);
}

/* Reads the feed from its start, and from the latest entries, which are still in memory. */
static void check_feed(struct probe *probe, slot_id slot, uint64_t from_index)
{
    struct msg_query query = {.kind = MSG_QUERY_FEED,
                              .feed = {slot,
                                       1,
                                       {CHANNEL_TYPE_ANY, probe->channel->name.id},
                                       {from_index},
                                       FEED_ITEMS_MAX,
                                       MSG_PAGE_MAX_BYTES,
                                       .may_scan = true}};
    for (bool more = true; more;) {
        struct feed_batch batch = ask(probe, query).feed;
        for (const struct feed_event *event = batch.events; event < batch.events + batch.count; event++)
            if (event->message != NULL && channel_is_equal(event->channel, probe->channel->name))
                expect_shown(probe, "the number of messages in an event", event->message, 1);
        query.feed.progress = batch.next;
        more = batch.more;
    }
}

void check_hidden(struct machine *machine, slot_id slot, uint64_t applied)
{
    const struct witness_slot *model = &machine->world->sim->witness->slots[slot];
    for (uint32_t i = 0; i < model->channels_count && applied == model->applied;
         i++) { /* it has only the newest rules */
        struct probe probe = {machine, &model->channels[i], .hiding = node_hiding(machine->node)};
        uint64_t hidden_count = 0;
        ranges_init(&probe.shown);
        arena_init(&probe.arena);
        find_shown(model, probe.channel, probe.hiding.now_ms, &probe.shown, &hidden_count);
        for (size_t k = 0; k < probe.shown.count; k++)
            probe.shown_count += probe.shown.items[k].end - probe.shown.items[k].start + 1;

        check_counts(&probe, slot); /* also without hidden messages, so that the heads remember their times */
        if (hidden_count > 0) {
            tally_add(&machine->world->sim->events, "HIDDEN", 1);
            check_pages(&probe, hidden_count);
            check_feed(&probe, slot, 0);
            check_feed(&probe, slot, applied - MIN(applied, 3));
        }
        arena_done(&probe.arena);
        ranges_done(&probe.shown);
    }
}
