/* SPDX-License-Identifier: Apache-2.0 */
#include "http/request/confirmations.h"

#include <string.h>

#include "http/request/access.h"
#include "sys/clock.h"
#include "text/jtree.h"
#include "text/times.h"

enum { DEFAULT_WAIT_MS = 30000 };

/* NULL: there is no room. Slots have different consumers only while some are created or removed. */
static struct confirmation *item_of(struct confirmations *sum, struct bytes name)
{
    for (uint32_t i = 0; i < sum->count; i++)
        if (bytes_is_equal(bytes_of_string(sum->items[i].name), name))
            return &sum->items[i];
    if (sum->count == CONSUMERS_MAX)
        return NULL;
    assert(name.len <= CONSUMER_NAME_MAX_BYTES);
    memcpy(sum->items[sum->count].name, name.data, name.len);
    return &sum->items[sum->count++];
}

void confirmations_add(struct request *req, struct confirmations *sum, const struct msg_consumers *consumers,
                       const struct selection *selection, uint64_t index)
{
    for (uint32_t i = 0; i < consumers->count; i++) {
        const struct consumer_state *state = &consumers->items[i].state;
        struct selection filter = consumer_filter(&state->stated);
        bool is_concerned = consumer_is_concerned(state, selection, index);
        bool is_pending = is_concerned && state->stated.index < index;
        bool is_visible = access_check_selection(req, &filter, NULL) == OK;
        struct confirmation *item = is_visible ? item_of(sum, state->stated.name) : NULL;
        sum->has_pending |= is_pending;
        if (item != NULL) {
            item->slots += !is_pending;
            item->is_concerned |= is_concerned;
        }
    }
    sum->slots++;
    for (uint32_t i = 0; i < sum->count; i++) /* also if a slot does not have it */
        sum->has_pending |= sum->items[i].is_concerned && sum->items[i].slots < sum->slots;
}

void confirmations_doubt(struct confirmations *sum)
{
    sum->has_pending = true;
    sum->slots++;
}

json_t *confirmations_json(const struct confirmations *sum)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < sum->count; i++) {
        const struct confirmation *item = &sum->items[i];
        if (!item->is_concerned)
            continue;
        json_array_append_new(list,
                              JTREE_OBJECT({"name", jtree_text(item->name)},
                                           {"state", jtree_text(item->slots < sum->slots ? "pending" : "confirmed")}));
    }
    return JTREE_OBJECT({"consumers", list}, {"confirmed_everywhere", json_boolean(!sum->has_pending)});
}

void confirmations_write(struct buf *out, const struct confirmations *sum)
{
    struct buf object = BUF_INIT;
    jtree_append_take(&object, confirmations_json(sum));
    buf_put_u8(out, ',');
    buf_append(out, object.data + 1, object.len - 2); /* without its braces */
    buf_done(&object);
}

enum err confirmations_read_timeout(const struct request *req, uint64_t *ret_until_ms, struct why *why)
{
    struct bytes text;
    uint64_t timeout_ms = DEFAULT_WAIT_MS;
    if (query_find(&req->query, "timeout", &text)) {
        if (!query_has(&req->query, "wait"))
            return why_set(why, ERR_BAD_PARAMETER, "'timeout' is only allowed with 'wait'");
        if (!times_parse_duration(text, HTTP_MAX_WAIT_MS, &timeout_ms))
            return why_set(why, ERR_BAD_PARAMETER, "'timeout' must be a duration like 30s, at most %ds",
                           HTTP_MAX_WAIT_MS / 1000);
    }
    *ret_until_ms = clock_mono_ms() + timeout_ms;
    return OK;
}
