/* SPDX-License-Identifier: Apache-2.0 */
/* Describes an erasure for programs and for people (erasure.h). The texts have no names of users or channels. */
#include <inttypes.h>
#include <string.h>

#include "http/cluster/erasure.h"
#include "http/request/access.h"
#include "http/request/confirmations.h"
#include "sys/clock.h"
#include "text/jtree.h"

/* A consumer has stopped if it has confirmed nothing for SILENT_MS. One with nothing to do is silent too, so it gets
 * GRACE_MS from the end of the erasure. */
enum { SILENT_MS = 3 * 60 * 1000, GRACE_MS = 30 * 1000 };

static const char *const state_names[] = {[ERASURE_OPEN] = "open",           [ERASURE_HELD] = "held",
                                          [ERASURE_CANCELLED] = "cancelled", [ERASURE_INCOMPLETE] = "incomplete",
                                          [ERASURE_OUTDATED] = "outdated",   [ERASURE_CLOSED] = "closed"};

static uint64_t lagging_consumers(const struct erasure *item)
{
    return item->lagging_consumers[0] | item->lagging_consumers[1];
}

bool erasure_is_stalled(struct request *req, const struct erasure_set *set, const struct erasure *item)
{
    uint64_t now_ms = node_time_ms(http_node(req->http));
    bool ret =
        erasure_state_of(item) == ERASURE_OPEN && erasure_is_certifiable(item) && now_ms >= item->ended_ms + GRACE_MS;
    for (uint32_t i = 0; i < set->consumers.count; i++)
        ret &= (lagging_consumers(item) >> i & 1) == 0 || now_ms >= set->consumers.items[i].updated_ms + SILENT_MS;
    return ret;
}

static json_t *copy_json(const char *copy, const char *detail)
{
    return JTREE_OBJECT({"copy", jtree_text(copy)}, {"detail", jtree_text(detail)});
}

static json_t *waits_for_json(struct request *req, const struct erasure_set *set, const struct erasure *item)
{
    json_t *ret = json_array();
    if (item->is_cancelled)
        return ret;

    for (uint32_t i = 0; i < item->late_count; i++) {
        json_t *blocked_by = json_array();
        if (item->late[i].blocked_by[0] != '\0')
            json_array_append_new(blocked_by, jtree_text(item->late[i].blocked_by));
        json_array_append_new(ret, JTREE_OBJECT({"node", jtree_u64(item->late[i].node)}, {"blocked_by", blocked_by}));
    }

    for (uint32_t i = 0; i < set->consumers.count; i++) {
        const struct consumer *consumer = &set->consumers.items[i].stated;
        struct selection filter = consumer_filter(consumer);
        if ((lagging_consumers(item) >> i & 1) != 0 && access_check_selection(req, &filter, /* why */ NULL) == OK)
            json_array_append_new(ret, JTREE_OBJECT({"consumer", jtree_bytes(consumer->name)}));
    }

    /* A backup is of no use to a job that is still deleting, and the schedule makes one for each item that asks. */
    if (item->is_unsaved && !item->may_delete_more)
        json_array_append_new(ret, copy_json("backup", CONFIRMATIONS_AWAITS_BACKUP));
    if (item->has_old_data)
        json_array_append_new(ret, copy_json("old_data", CONFIRMATIONS_AWAITS_OLD_DATA));
    return ret;
}

/* Begins the next clause of a summary. */
static struct buf *clause(struct buf *out)
{
    buf_append_string(out, out->len > 0 ? "; " : "");
    return out;
}

static void append_late_nodes(const struct erasure *item, struct buf *out)
{
    bool is_any_down = false;
    for (uint32_t i = 0; i < item->late_count; i++) {
        const char *reason = item->late[i].blocked_by;
        buf_append_string(i == 0 ? clause(out) : out, i == 0 ? "it waits for " : ", ");
        buf_printf(out, "node %u (%s)", (unsigned)item->late[i].node, reason[0] != '\0' ? reason : "not purged yet");
        is_any_down |= strcmp(reason, "node_down") == 0;
    }
    if (is_any_down)
        buf_append_string(clause(out), "start the node that is down, or see 'lethectl node remove' if it is lost");
    if (item->late_count == 0 && !item->is_purged && item->detail == NULL)
        buf_append_string(clause(out), "the purge is not recorded yet");
}

/* Appends when the schedule last worked, from which the operator can tell whether it is dead. */
static void append_last_backup(struct request *req, const struct outside *outside, struct buf *out)
{
    char time[CLOCK_TEXT_SIZE];
    clock_format(outside->changed_ms, time);
    if (outside_has_backup(outside, node_history(http_node(req->http))))
        buf_printf(clause(out), "the schedule last saved at %s", time);
    else
        buf_append_string(clause(out), "the schedule has saved no backup yet");
}

static void append_waits(struct request *req, const struct erasure_set *set, const struct erasure *item,
                         const json_t *waits_for, struct buf *out)
{
    if (item->detail != NULL)
        buf_append_string(out, item->detail);
    if (item->obstacle != NULL)
        buf_append_string(clause(out), item->obstacle);
    append_late_nodes(item, out);
    if (item->may_delete_more) /* the others cannot have it yet */
        return;

    int named_consumers = 0;
    JTREE_EACH (one, waits_for) {
        const char *consumer = jtree_get_text(one, "consumer", NULL), *copy = jtree_get_text(one, "copy", NULL);
        named_consumers += consumer != NULL;
        if (consumer != NULL)
            buf_printf(
                clause(out),
                "consumer %s has not confirmed: let it run, or see 'lethectl consumer remove' if its copy is gone",
                consumer);
        if (copy != NULL)
            buf_printf(clause(out), "the certificate waits for %s", jtree_get_text(one, "detail", ""));
        if (copy != NULL && strcmp(copy, "backup") == 0)
            append_last_backup(req, &set->consumers.outside, out);
    }
    if (named_consumers < __builtin_popcountll(lagging_consumers(item)))
        buf_append_string(clause(out),
                          "a consumer that this token does not see has not confirmed: ask an administrator");
}

/* Returns one line that says what has happened, or what is missing, and what the reader can do. */
static json_t *summary_json(struct request *req, const struct erasure_set *set, const struct erasure *item,
                            const json_t *waits_for)
{
    struct buf text = BUF_INIT;
    const char *plural = item->messages == 1 ? "" : "s";
    switch (erasure_state_of(item)) {
    case ERASURE_OPEN:
        append_waits(req, set, item, waits_for, &text);
        break;
    case ERASURE_HELD:
        buf_printf(&text, "%" PRIu64 " message%s deleted, but %s", item->messages, plural, item->detail);
        break;
    case ERASURE_CANCELLED:
        buf_printf(&text, "it was cancelled after %" PRIu64 " message%s, so others may remain", item->messages, plural);
        break;
    case ERASURE_INCOMPLETE:
        buf_append_string(&text, "an own channel is still there, because someone wrote to it during the erasure: stop "
                                 "that writer, and begin a new erasure");
        break;
    case ERASURE_OUTDATED:
        buf_append_string(&text, "this request has changed nothing, because its salt is that of an earlier erasure, "
                                 "which is closed; since then, there are new messages, or the block was lifted");
        break;
    case ERASURE_CLOSED:
        buf_printf(&text, "%" PRIu64 " message%s erased from all nodes", item->messages, plural);
        break;
    }
    json_t *ret = jtree_bytes(buf_bytes(&text));
    buf_done(&text);
    return ret;
}

json_t *erasure_json(struct request *req, const struct erasure_set *set, const struct erasure *item)
{
    bool is_confirmed = lagging_consumers(item) == 0 && !item->may_delete_more && set->consumers_error.err == OK;
    json_t *waits_for = waits_for_json(req, set, item);
    return JTREE_OBJECT(
        {"id", jtree_text(item->id)}, {"kind", jtree_text(item->is_job ? "job" : "delete")},
        {"state", jtree_text(state_names[erasure_state_of(item)])},
        {"summary", summary_json(req, set, item, waits_for)}, {"started_at", jtree_u64(item->began_ms)},
        {"operator", jtree_bytes(item->operator_name)}, {"reason", jtree_bytes(item->reason)},
        {"message_count", jtree_u64(item->messages)}, {"held_message_count", jtree_u64(item->held_messages)},
        {"applied_everywhere", json_boolean(item->is_applied)}, {"purged_everywhere", json_boolean(item->is_purged)},
        {"confirmed_everywhere", json_boolean(is_confirmed)}, {"waits_for", waits_for},
        {"stalled", json_boolean(erasure_is_stalled(req, set, item))}, {"held", item->is_held ? json_true() : NULL},
        {"since_timestamp", item->since_ms != 0 ? jtree_u64(item->since_ms) : NULL},
        {"before_timestamp", item->before_ms != 0 ? jtree_u64(item->before_ms) : NULL},
        {"detail", item->detail != NULL ? jtree_text(item->detail) : NULL});
}

void erasure_write_unclosed(struct request *req, const struct erasure_set *set, const struct erasure *item,
                            struct buf *out)
{
    jtree_append_take(out, erasure_json(req, set, item));
    out->len--;
}
