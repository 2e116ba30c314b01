/* SPDX-License-Identifier: Apache-2.0 */
/* The slots of a restore can come from different times, but all must get the same rules. */
#include "rescue/rules.h"

#include "msg/msg.h"
#include "wire/command.h"

static void take(const struct retention_rules *rules, struct arena *arena, struct retention_rules *newest)
{
    if (rules->revision <= newest->revision)
        return;
    struct buf encoded = BUF_INIT;
    retention_rules_encode(rules, &encoded);
    bool is_valid = retention_rules_decode(buf_bytes(&encoded), arena, newest);
    assert(is_valid);
    buf_done(&encoded);
}

/* Damage is left out here: the restore reports it if it needs these rows or entries. */
static enum err read_slot(const struct rescue_source *source, uint32_t slot, bool reads_log, struct arena *arena,
                          struct retention_rules *newest, struct why *why)
{
    struct arena scratch;
    struct store_value value;
    struct msg_rules found;
    arena_init(&scratch);
    store_value_init(&value);
    enum err err = reads_log ? OK : msg_get_rules(source->msg, slot, NULL, &scratch, &found, why);
    if (err == OK && !reads_log)
        take(&found.rules, arena, newest);
    uint64_t end = reads_log ? store_log_end(source->store, slot) : 0;
    for (uint64_t i = source->slots[slot].applied.index + 1; err != ERR_DISK_FAILED && i <= end; i++) {
        struct raftlog_entry entry;
        struct command command;
        err = store_get_entry(source->store, slot, i, &value, &entry);
        if (err == OK && entry.kind == RAFT_ENTRY_DATA && command_kind_of(entry.payload) == COMMAND_RULES &&
            command_decode(entry.payload, &scratch, &command, NULL) == OK)
            take(&command.rules.rules, arena, newest);
        arena_clear(&scratch);
    }
    store_value_done(&value);
    arena_done(&scratch);
    return err != ERR_DISK_FAILED ? OK : why_set(why, err, "cannot read slot %u in '%s'", slot, source->dir);
}

enum err rules_find_newest(const struct rescue_options *options, const struct journal *journal, struct arena *arena,
                           struct retention_rules *ret, struct why *why)
{
    enum err err = OK;
    *ret = MUTANT(restore_no_rules) ? (struct retention_rules){0} : journal->rules;
    /* The logs come last: a change in them may have lost against another one of the same revision. */
    for (int reads_log = 0; reads_log <= 1; reads_log++)
        for (uint32_t i = 0; i < options->sources_count; i++)
            for (uint32_t slot = 0; err == OK && slot < options->sources[0].identity.slot_count; slot++)
                err = read_slot(&options->sources[i], slot, reads_log, arena, ret, why);
    ret->revision += ret->revision != 0;
    for (uint32_t i = 0; i < ret->count; i++)
        if (ret->items[i].limits.max_idle_ms != 0)
            ret->restored_ms = MAX(ret->restored_ms, options->now_ms);
    return err;
}
