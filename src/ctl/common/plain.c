/* SPDX-License-Identifier: Apache-2.0 */
/* Plain words for the codes of the API (plain.h). */
#include "ctl/common/plain.h"

#include <inttypes.h>
#include <string.h>

struct wording {
    const char *code, *words;
};

/* "It" is the node. */
static const struct wording reasons[] = {
    {"node_down", "it is down"},
    {"no_answer", "it does not answer"},
    {"running", "it is still at work"},
    {"installing", "it is receiving a copy of a slot"},
    {"transfer", "it is sending a copy of a slot to another node"},
    {"replica_behind", "it waits for another node to catch up"},
    /* a purge */
    {"snapshot", "a backup, export or check still reads its old files"},
    {"iterator", "a read still uses its old files"},
    {"compaction", "it is rewriting its tables"},
    {"manifest", "it is rewriting the list of its tables"},
    {"write_ahead_log", "it is replacing its write-ahead log"},
    {"raft_log", "it is rewriting its Raft log"},
    {"disk", "its disk is too full: free some space"},
    {"damaged_table", "it has a damaged table: see its alarms"},
    {"error", "its purge has failed: see its log"},
    {"may_return", "it is being removed, and may return with its data"},
    {"former_replica", "it has given up the slot, but may still have its files"},
    {"no_replica", "it has nothing of the slot yet"},
    /* a check, or the compaction of a log */
    {"amnesia", "it has lost data, and is catching up"},
    {"behind", "it has not caught up"},
    {"busy", "it is still reading its data"},
    {"restarted", "it has restarted meanwhile"},
    {"no_majority", "too few replicas agree"},
    {"nothing_to_do", "there is nothing to remove"},
    /* overdue work */
    {"not_applied", "it has not applied its newest changes"},
    {"no_progress", "the job does not advance"},
    {"no_source", "no other node sends it a copy"},
    {"only_copy", "no other node has a copy"},
    {"rules_missing", "it lacks the newest retention rules"},
    {"moving", "slots are still moving between nodes"},
    {"damaged", "its replica is damaged: see its alarms"},
    {"undecided", "the replicas differ, and no majority agrees"},
    {"unconfirmed", "a consumer has not confirmed a delete"},
};

/* The last two are states that only lethectl has (status/replicas.h). */
static const struct wording replica_states[] = {
    {"probe", "connecting"},        {"replicate", "replicating"}, {"delta", "copying changes"},
    {"full", "copying everything"}, {"leaderless", "no leader"},  {"unseen", "no answer"},
};

/* Returns the words that the table has for this code, or NULL. */
static const char *find_words(const struct wording *table, size_t count, struct bytes code)
{
    for (size_t i = 0; i < count; i++)
        if (bytes_is_equal(code, bytes_of_string(table[i].code)))
            return table[i].words;
    return NULL;
}

const char *ctl_plain_reason(const char *code)
{
    const char *words = find_words(reasons, ARRAY_LEN(reasons), bytes_of_string(code));
    return words != NULL ? words : code;
}

const char *ctl_plain_replica_state(const char *code)
{
    const char *words = find_words(replica_states, ARRAY_LEN(replica_states), bytes_of_string(code));
    return words != NULL ? words : code;
}

void ctl_append_code_with_spaces(const char *code, struct buf *out)
{
    for (; *code != '\0'; code++)
        buf_put_u8(out, *code == '_' ? ' ' : (uint8_t)*code);
}

void ctl_append_with_plain_reasons(const char *text, struct buf *out)
{
    while (*text != '\0') {
        char c = *text++;
        buf_put_u8(out, (uint8_t)c);
        if (c != '(')
            continue;

        size_t len = strcspn(text, "()");
        const char *words = find_words(reasons, ARRAY_LEN(reasons), bytes_of(text, len));
        if (words != NULL && text[len] == ')') {
            buf_append_string(out, words);
            text += len;
        }
    }
}

void ctl_append_node_reason(uint64_t node, const char *code, struct buf *list)
{
    struct buf item = BUF_INIT;
    buf_printf(&item, "node %" PRIu64 " (%s)", node, ctl_plain_reason(code));
    if (strstr(buf_string(list), buf_string(&item)) == NULL)
        buf_printf(list, "%s%s", list->len > 0 ? ", " : "", buf_string(&item));
    buf_done(&item);
}
