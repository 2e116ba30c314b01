/* SPDX-License-Identifier: Apache-2.0 */
/* `expect` and `converge` of on=node. */
#include "node_expect.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/map.h"
#include "memdisk_internal.h"
#include "msg/jobs.h"
#include "msg/msg.h"
#include "node_clients.h"
#include "node_witness.h"

enum step step_fail(struct world *world, const char *format, ...)
{
    char text[300];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    world_fail(world, "%s", text);
    return STEP_FAILED;
}

static void ranges_text(const struct ranges *ranges, char *ret, size_t size)
{
    size_t len = 0;
    ret[0] = '\0';
    for (size_t i = 0; i < ranges->count && len < size; i++) {
        const struct range *range = &ranges->items[i];
        int n = range->start == range->end
                    ? snprintf(ret + len, size - len, "%s%llu", i ? "," : "", LLU(range->start))
                    : snprintf(ret + len, size - len, "%s%llu-%llu", i ? "," : "", LLU(range->start), LLU(range->end));
        len += (size_t)n;
    }
    if (ranges->count == 0)
        snprintf(ret, size, "none");
}

static enum step expect_ranges(struct world *world, const char *want, const struct ranges *got)
{
    char text[256], wanted[256];
    struct ranges parsed;
    ranges_init(&parsed);
    bool fine = strcmp(want, "none") == 0 || ranges_parse(want, &parsed);
    ranges_text(got, text, sizeof(text));
    ranges_text(&parsed, wanted, sizeof(wanted));
    ranges_done(&parsed);
    if (!fine)
        return STEP_UNKNOWN;
    return strcmp(text, wanted) == 0 ? STEP_OK : step_fail(world, "visible is %s", text);
}

/* expect visible N channel 1-99,201-300: checks N's own store, even if N does not serve it. */
static enum step expect_visible(struct world *world, struct machine *machine, const struct words *words)
{
    struct channel channel = {.type = 2, .id = bytes_of_string(words->word[3])};
    struct msg_page_query query = {.channel = channel, .limit = 10000};
    struct msg_page page;
    struct arena arena;
    struct ranges got;
    arena_init(&arena);
    ranges_init(&got);
    enum err err = msg_get_page(machine->msg, &query, &arena, &page, NULL);
    for (uint32_t i = 0; err == OK && i < page.messages_count; i++)
        ranges_add(&got, page.messages[i].seq, page.messages[i].seq);
    enum step step =
        err == OK ? expect_ranges(world, words->word[4], &got) : step_fail(world, "cannot read: %s", err_slug(err));
    ranges_done(&got);
    arena_done(&arena);
    return step;
}

static enum step expect_last(struct world *world, struct machine *machine, const struct words *words)
{
    struct channel channel = {.type = 2, .id = bytes_of_string(words->word[3])};
    struct msg_channel got = {0};
    struct arena arena;
    uint64_t want;
    arena_init(&arena);
    enum err err = msg_get_channel(machine->msg, channel, (struct hiding){0}, &arena, &got, NULL);
    arena_done(&arena);
    if (err != OK || !word_to_number(words->word[4], &want))
        return STEP_UNKNOWN;
    return got.last_seq == want ? STEP_OK : step_fail(world, "last_seq is %llu", LLU(got.last_seq));
}

static enum step expect_role(struct world *world, struct machine *machine, const struct words *words)
{
    static const char *const names[] = {"follower", "pre-candidate", "candidate", "leader"};
    uint64_t slot = words_number(words, "slot", 0), term = words_number(words, "term", 0);
    struct raft_status status;
    if (words->words_count < 4 || slot >= world->slots)
        return STEP_UNKNOWN;
    node_group_status(machine->node, (slot_id)slot, &status);
    if (strcmp(names[status.role], words->word[3]) != 0 || (term != 0 && status.term != term))
        return step_fail(world, "node %llu is %s of term %llu", LLU(machine->id), names[status.role], LLU(status.term));
    return STEP_OK;
}

static enum step expect_number(struct world *world, const struct words *words, const char *key, uint64_t got)
{
    const char *text = words_option(words, key);
    uint64_t want;
    if (text == NULL)
        return STEP_OK;
    if (!word_to_number(text, &want))
        return STEP_UNKNOWN;
    return got == want ? STEP_OK : step_fail(world, "%s is %llu", key, LLU(got));
}

/* expect answer NAME ok|refused|unknown|open|<slug> [seq=] [duplicate=] [deleted=] [count=]
 * [already=] [last=] [by=] [visible=] */
static enum step expect_answer(struct world *world, const struct words *words)
{
    if (words->words_count < 4)
        return STEP_UNKNOWN;
    const struct op *op = clients_find(world->sim->clients, words->word[2]);
    const char *want = words->word[3];
    if (op == NULL)
        return STEP_UNKNOWN;
    const char *got = !op->is_done ? "open" : err_slug(op->err);
    bool fits = strcmp(want, got) == 0;
    if (op->is_done && op->err == OK && op->kind != OP_READ)
        fits |= strcmp(want, err_slug(op->first.err)) == 0 && strcmp(want, "ok") != 0;
    if (strcmp(want, "refused") == 0)
        fits = op->is_done && err_kind(op->err) == ERR_KIND_REFUSED;
    if (strcmp(want, "unknown") == 0)
        fits = op->is_done && op->err == ERR_OUTCOME_UNKNOWN;
    if (strcmp(want, "ok") == 0)
        fits = op->is_done && op->err == OK && op->first.err == OK;
    if (!fits)
        return step_fail(world, "op %s: %s, %s", op->as, got, err_slug(op->first.err));
    const struct {
        const char *key;
        uint64_t value;
    } numbers[] = {{"seq", op->first.seq},       {"duplicate", op->first.duplicate}, {"deleted", op->first.deleted},
                   {"count", op->deleted_count}, {"already", op->already_deleted},   {"last", op->last_seq},
                   {"by", op->served_by}};
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
        enum step step = expect_number(world, words, numbers[i].key, numbers[i].value);
        if (step != STEP_OK)
            return step;
    }
    const char *visible = words_option(words, "visible");
    return visible == NULL ? STEP_OK : expect_ranges(world, visible, &op->visible);
}

static bool states_equal(struct world *world, struct machine *a, struct machine *b)
{
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct row_applied x, y;
        if (store_get_applied(a->store, NULL, slot, &x) != OK || store_get_applied(b->store, NULL, slot, &y) != OK ||
            x.index != y.index || !hash128_is_equal(x.digest, y.digest))
            return false;
    }
    return true;
}

static enum step expect_state_equal(struct world *world, const struct words *words)
{
    uint64_t ids[WORLD_NODES_MAX];
    size_t count;
    if (words->words_count < 3 || !ids_parse(words->word[2], ids, WORLD_NODES_MAX, &count))
        return STEP_UNKNOWN;
    for (size_t i = 0; i < count; i++) {
        struct machine *machine = world_machine(world, ids[i]);
        if (machine == NULL || machine->node == NULL)
            return STEP_UNKNOWN;
        if (!states_equal(world, world_machine(world, ids[0]), machine))
            return step_fail(world, "states of %llu and %llu differ", LLU(ids[0]), LLU(ids[i]));
    }
    return STEP_OK;
}

static enum step expect_flag(struct world *world, const struct words *words, bool got)
{
    bool want = words->words_count < 4 || strcmp(words->word[3], "no") != 0;
    return got == want ? STEP_OK : step_fail(world, "%s is %s", words->word[1], got ? "yes" : "no");
}

/* expect logged N "text" [no]: whether a file of N's Raft log has the text. */
static enum step expect_logged(struct world *world, const struct machine *machine, const struct words *words)
{
    if (words->words_count < 4 || machine->dir != NULL)
        return STEP_UNKNOWN;
    const char *text = words->word[3];
    bool is_found = false;
    for (uint32_t i = 0; i < machine->disk->logs_count; i++) {
        struct bytes file = buf_bytes(&machine->disk->logs[i]->now);
        is_found |= file.len > 0 && memmem(file.data, file.len, text, strlen(text)) != NULL;
    }
    bool is_not = words->words_count > 4 && strcmp(words->word[4], "no") == 0;
    return is_found != is_not ? STEP_OK : step_fail(world, "the log %s '%s'", is_found ? "has" : "lacks", text);
}

/* expect floor N 0 [no] [slot=]: the floor of the delete log in N's own store. */
static enum step expect_floor(struct world *world, struct machine *machine, const struct words *words)
{
    struct msg_slot_state state;
    uint64_t want;
    slot_id slot = (slot_id)words_number(words, "slot", 0);
    if (words->words_count < 4 || !word_to_number(words->word[3], &want) ||
        msg_get_slot_state(machine->msg, slot, &state, NULL) != OK)
        return STEP_UNKNOWN;
    bool is_not = words->words_count > 4 && strcmp(words->word[4], "no") == 0;
    return (state.floor == want) != is_not ? STEP_OK : step_fail(world, "floor is %llu", LLU(state.floor));
}

/* expect event DELTA [n=2]: the event has occurred since the scenario began; with n, exactly this often. */
static enum step expect_event(struct world *world, const struct words *words)
{
    if (words->words_count < 3)
        return STEP_UNKNOWN;
    uint64_t times = tally_get(&world->sim->events, words->word[2]);
    if (times == 0 && words_option(words, "n") == NULL)
        return step_fail(world, "%s has not occurred", words->word[2]);
    return expect_number(world, words, "n", times);
}

/* expect alarm N clock_wrong: the node has raised this alarm. */
static enum step expect_alarm(struct world *world, const struct machine *machine, const struct words *words)
{
    if (words->words_count < 4)
        return STEP_UNKNOWN;
    struct node_alarm alarms[NODE_ALARM_KINDS];
    uint32_t count = node_get_alarms(machine->node, alarms);
    bool is_raised = false, want = words->words_count < 5 || strcmp(words->word[4], "no") != 0;
    for (uint32_t i = 0; i < count; i++)
        is_raised |= strcmp(node_alarm_slug(alarms[i].kind), words->word[3]) == 0;
    if (is_raised == want)
        return STEP_OK;
    return step_fail(world, "node %llu has %s alarm %s", LLU(machine->id), want ? "no" : "the", words->word[3]);
}

static uint64_t count_read_jobs(const struct machine *machine)
{
    uint64_t count = 0;
    for (unsigned worker = NODE_BACKGROUND_READ; worker < NODE_BACKGROUND_WORKERS; worker++)
        count += machine->background[worker] != NULL;
    return count;
}

static uint64_t count_records(const struct machine *machine, slot_id slot)
{
    struct msg_slot_state state;
    return msg_get_slot_state(machine->msg, slot, &state, NULL) == OK ? state.delete_log_count : UINT64_MAX;
}

static uint64_t count_jobs(const struct machine *machine, slot_id slot, uint8_t list)
{
    struct msg_jobs_query query = {.slot = slot, .list = list};
    struct msg_delete_jobs page = {.more = true, .last = {UINT64_MAX, UINT64_MAX}};
    struct map *ids = map_new();
    struct arena arena;
    enum err err = OK;
    arena_init(&arena);
    while (err == OK && page.more) {
        query.below = page.last;
        err = msg_list_delete_jobs(machine->msg, &query, &arena, &page, NULL);
        for (uint32_t i = 0; err == OK && i < page.count; i++)
            map_put_u64(ids, job_id_hash(page.items[i].job), ids);
    }
    arena_done(&arena);

    uint64_t count = err == OK ? map_count(ids) : UINT64_MAX;
    map_free(ids, NULL);
    return count;
}

uint64_t count_held_jobs(const struct machine *machine, slot_id slot)
{
    return count_jobs(machine, slot, MSG_JOBS_HELD);
}

static enum step expect_of_machine(struct world *world, struct machine *machine, const struct words *words)
{
    const char *what = words->word[1];
    uint64_t slot = words_number(words, "slot", 0), want;
    if (strcmp(what, "down") == 0)
        return expect_flag(world, words, machine->node == NULL);
    if (strcmp(what, "failed") == 0)
        return expect_flag(world, words, machine->fatal != OK);
    if (strcmp(what, "to-replace") == 0)
        return expect_flag(world, words, machine_asks_for_replacement(machine));
    if (machine->node == NULL)
        return step_fail(world, "node %llu is down", LLU(machine->id));
    if (strcmp(what, "role") == 0)
        return expect_role(world, machine, words);
    if (strcmp(what, "visible") == 0 && words->words_count == 5)
        return expect_visible(world, machine, words);
    if (strcmp(what, "last") == 0 && words->words_count == 5)
        return expect_last(world, machine, words);
    if (strcmp(what, "logged") == 0)
        return expect_logged(world, machine, words);
    if (strcmp(what, "sender") == 0)
        return expect_sender(world, machine, words);
    if (strcmp(what, "alarm") == 0)
        return expect_alarm(world, machine, words);
    if (strcmp(what, "degraded") == 0)
        return expect_degraded(world, machine, words);
    if (strcmp(what, "avoided") == 0)
        return expect_flag(world, words, node_is_avoided(machine->node));
    if (strcmp(what, "floor") == 0)
        return expect_floor(world, machine, words);
    struct raft_status status;
    if (!node_group_status(machine->node, (slot_id)slot, &status))
        return STEP_UNKNOWN;
    if (strcmp(what, "erased") == 0)
        return expect_flag(world, words, has_purged_erasures(machine, (slot_id)slot));
    if (strcmp(what, "purged") == 0)
        return expect_flag(world, words, has_purged_all(machine, (slot_id)slot));
    if (strcmp(what, "amnesia") == 0)
        return expect_flag(world, words, status.amnesia);
    if (strcmp(what, "quarantined") == 0)
        return expect_flag(world, words, status.quarantined);
    if (strcmp(what, "transferring") == 0)
        return expect_flag(world, words, status.transferring);
    if (strcmp(what, "installing") == 0)
        return expect_flag(world, words, status.installing);
    if (words->words_count < 4 || !word_to_number(words->word[3], &want))
        return STEP_UNKNOWN;
    struct node_metrics metrics;
    node_get_metrics(machine->node, &metrics);
    const struct {
        const char *name;
        uint64_t value;
    } numbers[] = {{"full-syncs", metrics.full_syncs_total},
                   {"apply-stalls", metrics.apply_stalls_total},
                   {"consumer-lags", metrics.consumer_lag_s > 0},
                   {"read-jobs", count_read_jobs(machine)},
                   {"leftovers", count_leftovers(machine, (slot_id)slot)},
                   {"purges", metrics.purges_total},
                   {"held-jobs", count_held_jobs(machine, (slot_id)slot)},
                   {"jobs", count_jobs(machine, (slot_id)slot, MSG_JOBS_NEWEST)},
                   {"records", count_records(machine, (slot_id)slot)},
                   {"late-delete-log", metrics.overdue[NODE_WORK_DELETE_LOG].ms > 0},
                   {"commit", status.commit},
                   {"applied", status.applied},
                   {"base", status.base.index},
                   {"log-end", status.last.index},
                   {"term", status.term}};
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        if (strcmp(numbers[i].name, what) == 0)
            return numbers[i].value == want ? STEP_OK : step_fail(world, "%s is %llu", what, LLU(numbers[i].value));
    return STEP_UNKNOWN;
}

enum step verb_expect(struct world *world, const struct words *words)
{
    uint64_t id;
    if (words->words_count < 2)
        return STEP_UNKNOWN;
    const char *what = words->word[1];
    if (strcmp(what, "elections") == 0) {
        uint64_t max = words_number(words, "max", 0);
        return world->sim->elections <= max ? STEP_OK : step_fail(world, "%llu elections", LLU(world->sim->elections));
    }
    if (strcmp(what, "event") == 0)
        return expect_event(world, words);
    if (strcmp(what, "state-equal") == 0)
        return expect_state_equal(world, words);
    if (strcmp(what, "answer") == 0)
        return expect_answer(world, words);
    if (strcmp(what, "ready") == 0)
        return expect_ready(world, words);
    bool is_known;
    enum step step = expect_member(world, words, &is_known);
    if (is_known)
        return step;
    if (words->words_count < 3 || !word_to_number(words->word[2], &id) || world_machine(world, id) == NULL)
        return STEP_UNKNOWN;
    return expect_of_machine(world, world_machine(world, id), words);
}
