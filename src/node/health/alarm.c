/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps this node's alarms, at most one of each kind. An alarm is *raised* while its count is above 0, and *active*
 * while its cause exists.
 *
 * Normally an alarm ends with its cause. But a disk or memory fault must stay visible after the node has repaired its
 * data. Such kinds are *kept* (is_kept). After an event of a kept kind, the alarm is saved to disk (is_saved). It stays
 * raised, even across restarts, until an operator clears it.
 *
 * Kept alarms are saved as text: the line "lethe-alarms 1", then one line per alarm with kind, first time, last
 * time, count and detail. The disk thread writes the text within a second of a change, and at once when an operator
 * clears an alarm (node_requests.c). A failing node also writes it at once. A write that lacks space is repeated. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/utf8.h"
#include "node/health/alarm.h"
#include "node/state/node_state.h"
#include "sys/log.h"

static const struct {
    const char *slug;
    bool is_kept;
} kinds[NODE_ALARM_KINDS] = {
#define X(symbol, slug, is_kept) {slug, is_kept},
    NODE_ALARM_TABLE(X)
#undef X
};

#define ALARM_FIRST_LINE "lethe-alarms 1\n"

const char *node_alarm_slug(enum node_alarm_kind kind)
{
    assert(kind < NODE_ALARM_KINDS);
    return kinds[kind].slug;
}

bool alarm_is_kept(enum node_alarm_kind kind)
{
    assert(kind < NODE_ALARM_KINDS);
    return kinds[kind].is_kept;
}

struct alarms {
    struct mutex lock;
    struct node_alarm list[NODE_ALARM_KINDS]; /* under lock; count 0: not raised */
    bool is_saved[NODE_ALARM_KINDS];          /* under lock: the alarm is raised, and survives a restart */
    bool needs_saving;                        /* under lock: the alarms must be saved again */
};

void alarm_new(struct node *node)
{
    node->alarms = alloc_zero(sizeof(*node->alarms));
    mutex_init(&node->alarms->lock);
    for (int kind = 0; kind < NODE_ALARM_KINDS; kind++)
        node->alarms->list[kind].kind = (uint8_t)kind;
}

void alarm_free(struct node *node)
{
    mutex_done(&node->alarms->lock);
    free(node->alarms);
}

/* Formats the alarm's detail as one line of valid UTF-8, whatever the arguments contain. */
static void set_detail(struct node_alarm *alarm, const char *format, va_list args)
{
    int len = vsnprintf(alarm->detail, sizeof(alarm->detail), format, args);
    assert(len >= 0);
    for (char *at = alarm->detail; *at != '\0'; at++)
        if ((unsigned char)*at < 0x20 || *at == 0x7f)
            *at = ' ';
    utf8_repair((uint8_t *)alarm->detail, strlen(alarm->detail)); /* truncation may have split a character */
}

/* Raises the alarm, and sets its detail. An event (is_event) is counted each time, and a condition only when it
 * begins. */
static void raise_event_or_condition(struct node *node, enum node_alarm_kind kind, bool is_event, const char *format,
                                     va_list args)
{
    uint64_t now_ms = node_time_ms(node);
    struct node_alarm *alarm = &node->alarms->list[kind];
    mutex_lock(&node->alarms->lock);

    bool is_new = alarm->count == 0;
    if (is_new)
        alarm->since_ms = now_ms;
    if (is_new || is_event)
        alarm->count++;
    alarm->last_ms = now_ms;
    alarm->active = true;
    set_detail(alarm, format, args);

    /* Once an alarm is saved, each change of it must be saved too. */
    if (is_event && kinds[kind].is_kept)
        node->alarms->is_saved[kind] = true;
    if (node->alarms->is_saved[kind])
        node->alarms->needs_saving = true;

    mutex_unlock(&node->alarms->lock);
}

void alarm_raise(struct node *node, enum node_alarm_kind kind, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    raise_event_or_condition(node, kind, /* is_event */ true, format, args);
    va_end(args);
}

void alarm_hold(struct node *node, enum node_alarm_kind kind, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    raise_event_or_condition(node, kind, /* is_event */ false, format, args);
    va_end(args);
}

bool alarm_is_raised(struct node *node, enum node_alarm_kind kind)
{
    mutex_lock(&node->alarms->lock);
    bool ret = node->alarms->list[kind].count > 0;
    mutex_unlock(&node->alarms->lock);
    return ret;
}

bool alarm_is_saved(struct node *node, enum node_alarm_kind kind)
{
    mutex_lock(&node->alarms->lock);
    bool ret = node->alarms->is_saved[kind];
    mutex_unlock(&node->alarms->lock);
    return ret;
}

static void alarm_reset(struct node_alarm *alarm)
{
    *alarm = (struct node_alarm){.kind = alarm->kind};
}

void alarm_end(struct node *node, enum node_alarm_kind kind)
{
    mutex_lock(&node->alarms->lock);
    if (!node->alarms->is_saved[kind])
        alarm_reset(&node->alarms->list[kind]);
    mutex_unlock(&node->alarms->lock);
}

void node_set_stale_credentials(struct node *node, const char *detail)
{
    if (detail == NULL)
        alarm_end(node, NODE_ALARM_STALE_CREDENTIALS);
    else
        alarm_hold(node, NODE_ALARM_STALE_CREDENTIALS, "%s", detail);
}

/* Adds to the alarm `diverged` the slots whose replicas differ now. The alarm is active if there are any. */
static void add_diverged_slots(const struct node *node, struct node_alarm *alarm)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct group *group = &node->groups[i];
        bool is_undecided = atomic_load(&group->is_undecided) && group->role == RAFT_LEADER;
        if (!is_undecided && !atomic_load(&group->is_diverged))
            continue;

        if (alarm->slots_count < NODE_ALARM_SLOTS_MAX) {
            alarm->slots[alarm->slots_count] = i;
            alarm->slots_count++;
        }
        alarm->active = true;
    }
}

uint32_t node_get_alarms(struct node *node, struct node_alarm ret[NODE_ALARM_KINDS])
{
    uint32_t count = 0;
    for (int kind = 0; kind < NODE_ALARM_KINDS; kind++) {
        mutex_lock(&node->alarms->lock);
        struct node_alarm alarm = node->alarms->list[kind];
        mutex_unlock(&node->alarms->lock);

        if (alarm.count == 0)
            continue;

        /* A kept alarm reports a past event, and so is normally not active. Three kinds are active while their cause
         * lasts. */
        if (kinds[kind].is_kept)
            alarm.active = false;
        if (kind == NODE_ALARM_DIVERGED)
            add_diverged_slots(node, &alarm);
        if (kind == NODE_ALARM_CLUSTER_REPLACED)
            alarm.active = atomic_load(&node->is_rival_serving);
        if (kind == NODE_ALARM_CORRUPT && atomic_load(&node->has_damaged_table)) {
            alarm.active = true;
            (void)snprintf(alarm.detail, sizeof(alarm.detail), ALARM_DAMAGED_TABLE);
        }

        ret[count] = alarm;
        count++;
    }
    return count;
}

enum err node_clear_alarm(struct node *node, enum node_alarm_kind kind, struct why *why)
{
    struct node_alarm all[NODE_ALARM_KINDS];
    uint32_t count = node_get_alarms(node, all);
    const struct node_alarm *found = NULL;
    for (uint32_t i = 0; i < count; i++)
        if (all[i].kind == kind)
            found = &all[i];

    if (found == NULL)
        return why_set(why, ERR_NOT_FOUND, "the alarm '%s' is not raised", kinds[kind].slug);

    /* Only two alarms can be cleared while they are active. The operator then vouches for the time, or for the node. */
    if (found->active && kind != NODE_ALARM_CLOCK_JUMPED && kind != NODE_ALARM_DEGRADED) {
        return why_set(why, ERR_CONFLICT, "the cause of the alarm '%s' still exists: %s", kinds[kind].slug,
                       found->detail);
    }

    mutex_lock(&node->alarms->lock);
    alarm_reset(&node->alarms->list[kind]);
    node->alarms->is_saved[kind] = false;
    node->alarms->needs_saving = true;
    mutex_unlock(&node->alarms->lock);

    log_info("node", "alarm cleared", "alarm=%s", kinds[kind].slug);
    return OK;
}

/* ---- saving and loading ---------------------------------------------------------------------- */

enum err alarm_save(struct node *node, struct why *why)
{
    struct buf text = BUF_INIT;

    /* Format the text under the lock, but write it without: any thread may raise an alarm, and must not wait for the
     * disk. */
    mutex_lock(&node->alarms->lock);
    node->alarms->needs_saving = false;
    buf_append_string(&text, ALARM_FIRST_LINE);
    for (int kind = 0; kind < NODE_ALARM_KINDS; kind++) {
        const struct node_alarm *alarm = &node->alarms->list[kind];
        if (node->alarms->is_saved[kind]) {
            buf_printf(&text, "%s %" PRIu64 " %" PRIu64 " %" PRIu64 " %s\n", kinds[kind].slug, alarm->since_ms,
                       alarm->last_ms, alarm->count, alarm->detail);
        }
    }
    mutex_unlock(&node->alarms->lock);

    enum err err = node->world.save_alarms(node->world.arg, buf_bytes(&text), why);
    buf_done(&text);

    if (err == ERR_DISK_FULL) {
        mutex_lock(&node->alarms->lock);
        node->alarms->needs_saving = true;
        mutex_unlock(&node->alarms->lock);
    }
    return err;
}

void alarm_save_if_changed(struct node *node)
{
    mutex_lock(&node->alarms->lock);
    bool needs_saving = node->alarms->needs_saving;
    mutex_unlock(&node->alarms->lock);

    struct why why = {0};
    if (needs_saving && alarm_save(node, &why) != OK)
        log_every(10000, LOG_LEVEL_WARN, "node", "cannot save the alarms, a restart will forget them", "detail=%s",
                  LOG_QUOTED(why.text));
}

/* Restores the alarm from one line of the saved text: "KIND FIRST LAST COUNT DETAIL". Returns false if the line is
 * malformed. */
static bool restore_line(struct node *node, const char *line)
{
    char slug[32];
    uint64_t since_ms, last_ms, count;
    int detail_at = 0; /* set by %n: the offset of the detail in the line */
    int fields =
        sscanf(line, "%31s %" SCNu64 " %" SCNu64 " %" SCNu64 " %n", slug, &since_ms, &last_ms, &count, &detail_at);
    if (fields != 4 || detail_at == 0 || count == 0)
        return false;

    for (int kind = 0; kind < NODE_ALARM_KINDS; kind++) {
        struct node_alarm *alarm = &node->alarms->list[kind];
        if (strcmp(kinds[kind].slug, slug) == 0 && kinds[kind].is_kept) {
            alarm->since_ms = since_ms;
            alarm->last_ms = last_ms;
            alarm->count = count;
            node->alarms->is_saved[kind] = true;
            (void)snprintf(alarm->detail, sizeof(alarm->detail), "%s", line + detail_at);
            return true;
        }
    }
    return false;
}

enum err node_recall_alarms(struct node *node, struct bytes text, struct why *why)
{
    char line[NODE_ALARM_DETAIL_BYTES + 128]; /* 128 is enough for the kind and the three numbers */
    size_t first_line_len = strlen(ALARM_FIRST_LINE);
    if (text.len < first_line_len || memcmp(text.data, ALARM_FIRST_LINE, first_line_len) != 0)
        return why_set(why, ERR_BAD_FORMAT, "the saved alarms have an unknown format");

    for (size_t at = first_line_len; at < text.len;) {
        const uint8_t *end = memchr(text.data + at, '\n', text.len - at);
        size_t len = end == NULL ? text.len - at : (size_t)(end - (text.data + at));
        if (len >= sizeof(line))
            return why_set(why, ERR_BAD_FORMAT, "a saved alarm is too long: %zu bytes", len);

        memcpy(line, text.data + at, len);
        line[len] = '\0';
        if (!restore_line(node, line))
            return why_set(why, ERR_BAD_FORMAT, "a saved alarm is malformed: '%.60s'", line);
        at += len + 1;
    }
    return OK;
}
