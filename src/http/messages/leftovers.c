/* SPDX-License-Identifier: Apache-2.0 */
/* Searches for what is left after an erasure (leftovers.h). A job forgets only empty channels to which the index of
 * senders still leads. Other channels can be named after the user too. A match can be an accident, so the operator
 * decides about them. */
#include "http/messages/leftovers.h"

#include <string.h>

#include "http/request/access.h"
#include "sys/clock.h"
#include "text/jwrite.h"

static bool wants_named_channels(const struct selector *selector)
{
    return selector->selection.from_uid.len > 0 &&
           (selector->selection.forget_channels || selector->own_prefix.len > 0);
}

/* ---- channels --------------------------------------------------------------------------------- */

static void build_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct leftovers *found = (const struct leftovers *)scan;
    const struct selection *searched = &found->searched;
    *ret = (struct msg_query){
        .kind = MSG_QUERY_CHANNELS,
        .slot = slot,
        .channels = {.slot = slot,
                     .type = type_filter_get(searched->channel_type),
                     .prefix = searched->channel_id.len > 0 ? searched->channel_id : searched->channel_prefix,
                     .after = slot == scan->slot ? found->after : (struct channel){0},
                     .limit = limit,
                     .accepts_damaged = true}};
}

static bool has_a_name(struct bytes id, struct bytes users)
{
    for (struct bytes name; selection_next_user(&users, &name);)
        if (memmem(id.data, id.len, name.data, name.len) != NULL)
            return true;
    return false;
}

static void add_channel(struct request *req, struct leftovers *found, const struct msg_channel *item)
{
    const struct selection own = selector_own_channels(found->selector);
    if (own.channel_prefix.len > 0 && selection_has_channel(&own, item->channel)) {
        found->own_channels += !found->seeks_names;
        found->early_own_channels += !found->seeks_names && item->created_ms <= found->ended_ms;
    } else if (selection_has_channel(&found->searched, item->channel) &&
               has_a_name(item->channel.id, found->searched.from_uid)) {
        /* Not message_count, which leaves out hidden messages. Those can return. */
        struct named_channels *list = item->first_seq == 0 ? &found->empty : &found->used;
        if (list->count < LEFTOVERS_LISTED_MAX)
            list->listed[list->count] = (struct channel){item->channel.type, arena_copy(&req->arena, item->channel.id)};
        list->count++;
    }
}

static void add_page(struct request *req, struct leftovers *found, const struct msg_channels *page)
{
    for (uint32_t i = 0; i < page->count; i++)
        add_channel(req, found, &page->channels[i]);

    found->scan.has_more_items = page->more && page->count > 0;
    found->after = (struct channel){0};
    if (found->scan.has_more_items) {
        struct channel last = page->channels[page->count - 1].channel;
        memcpy(found->after_id, last.id.data, last.id.len);
        found->after = (struct channel){last.type, bytes_of(found->after_id, last.id.len)};
    }
}

static enum err add_channels(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct leftovers *found = (struct leftovers *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK) {
        add_page(req, found, &answer.channels);
    } else {
        if (!found->seeks_names) /* those are only a hint */
            why_set(&found->failure, err, "%s", why->text);
        scan->items_left = 0;
        scan->has_more_items = true;
    }
    arena_done(&arena);
    return OK;
}

static void scan_channels(struct request *req, struct selection searched, request_handler *finish)
{
    struct leftovers *found = req->state;
    found->searched = searched;
    req->timeout_start_ms = clock_mono_ms();
    slot_scan_restart(req, &found->scan,
                      (struct slot_scan){.end_slot = node_slot_count(http_node(req->http)),
                                         .consistency = NODE_LINEARIZABLE,
                                         .items_left = UINT64_MAX,
                                         .build_query = build_query,
                                         .visit = add_channels,
                                         .finish = finish,
                                         .visits_failed_slots = true,
                                         .is_unbounded = true});
}

/* ---- the steps -------------------------------------------------------------------------------- */

static void return_to_caller(struct request *req)
{
    struct leftovers *found = req->state;
    found->has_named = found->seeks_names && !found->scan.has_more_items;
    req->state = found->caller_state;
    found->next(req);
}

static void find_named_channels(struct request *req)
{
    struct leftovers *found = req->state;
    const struct selection *selection = &found->selector->selection;
    found->seeks_names = found->failure.err == OK && wants_named_channels(found->selector) &&
                         access_has_role_for(req, ROLE_READ, selection);
    if (found->seeks_names)
        scan_channels(req, *selection, return_to_caller);
    else
        return_to_caller(req);
}

static void on_rules_read(struct request *req)
{
    struct leftovers *found = req->state;
    struct msg_answer answer;
    struct why why = req->call.why;
    enum err err = req->call.err != OK ? req->call.err : request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err != OK) {
        why_set(&found->failure, err, "%s", why.text);
        return_to_caller(req);
        return;
    }
    found->rules = answer.rules.rules;
    scan_channels(req, selector_own_channels(found->selector), find_named_channels);
}

void leftovers_find(struct request *req, const struct selector *selector, const struct consumers *consumers,
                    uint64_t ended_ms, struct leftovers *ret, request_handler *next)
{
    static const struct msg_query query = {.kind = MSG_QUERY_RULES};
    *ret = (struct leftovers){.scan = ret->scan,
                              .selector = selector,
                              .consumers = consumers,
                              .ended_ms = ended_ms,
                              .next = next,
                              .caller_state = req->state};
    req->state = ret;
    if (selector->own_prefix.len == 0) {
        find_named_channels(req);
        return;
    }

    req->timeout_start_ms = clock_mono_ms();
    req->is_long = true;
    request_prepare_read(req, &req->call, /* slot */ 0, NODE_LINEARIZABLE);
    req->call.read.queries = &query;
    req->call.read.queries_count = 1;
    request_wait_calls(req, &req->call, 1, on_rules_read);
}

/* ---- the reply -------------------------------------------------------------------------------- */

static void write_listed(const struct named_channels *list, uint64_t limit, bool is_empty, struct buf *out)
{
    for (uint32_t i = 0; i < MIN(list->count, limit); i++) {
        jwrite_comma(out);
        buf_put_u8(out, '{');
        jwrite_member_u64(out, "channel_type", list->listed[i].type);
        jwrite_member_string(out, "channel_id", list->listed[i].id);
        jwrite_member_bool(out, "empty", is_empty);
        buf_put_u8(out, '}');
    }
}

static void write_named_channels(const struct leftovers *found, struct buf *out)
{
    uint64_t listed_empty = MIN(found->empty.count, (uint64_t)LEFTOVERS_LISTED_MAX);
    jwrite_key(out, "named_channels");
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "channel_count", found->empty.count + found->used.count);
    jwrite_member_u64(out, "empty_channel_count", found->empty.count);
    jwrite_key(out, "channels");
    buf_put_u8(out, '[');
    write_listed(&found->empty, listed_empty, /* is_empty */ true, out);
    write_listed(&found->used, LEFTOVERS_LISTED_MAX - listed_empty, /* is_empty */ false, out);
    buf_append_string(out, "]}");
}

/* Lists a setting if its filter has the own prefix, and the caller has one of the roles that may list it. */
static void write_setting(struct request *req, struct bytes own_prefix, const char *kind, struct bytes name,
                          struct selection filter, unsigned roles, struct buf *out)
{
    bool has_prefix =
        bytes_has_prefix(filter.channel_prefix, own_prefix) || bytes_has_prefix(filter.channel_id, own_prefix);
    if (!has_prefix || !access_has_role_for(req, roles, &filter))
        return;
    jwrite_comma(out);
    buf_put_u8(out, '{');
    jwrite_member_text(out, "kind", kind);
    jwrite_member_string(out, "name", name);
    buf_put_u8(out, '}');
}

static void write_named_settings(struct request *req, const struct leftovers *found, struct buf *out)
{
    const unsigned roles = ROLE_READ | ROLE_DELETE | ROLE_ADMIN;
    struct bytes prefix = found->selector->own_prefix;
    jwrite_key(out, "named_settings");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < found->rules.count; i++) {
        const struct retention_rule *rule = &found->rules.items[i];
        write_setting(req, prefix, "rule", rule->name, retention_filter(rule), roles, out);
    }
    for (uint32_t i = 0; i < found->rules.holds.count; i++) {
        const struct hold *hold = &found->rules.holds.items[i];
        const struct selection filter = {.channel_prefix = hold->channel_prefix, .channel_id = hold->channel_id};
        write_setting(req, prefix, "hold", hold->name, filter, ROLE_ADMIN, out);
    }
    for (uint32_t i = 0; i < found->consumers->count; i++) {
        const struct consumer *consumer = &found->consumers->items[i].stated;
        write_setting(req, prefix, "consumer", consumer->name, consumer_filter(consumer), roles, out);
    }
    buf_put_u8(out, ']');
}

void leftovers_write(struct request *req, const struct leftovers *found, struct buf *out)
{
    if (found->has_named)
        write_named_channels(found, out);
    else if (wants_named_channels(found->selector))
        jwrite_member_null(out, "named_channels");
    if (found->selector->own_prefix.len > 0)
        write_named_settings(req, found, out);
}
