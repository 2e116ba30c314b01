/* SPDX-License-Identifier: Apache-2.0 */
/* Computes the log index that a majority of a Raft group's voters has reached, and the result of a vote. */
#include "raft/quorum.h"

#include "base/check.h"

uint64_t quorum_majority_index(const node_id *voters, uint8_t count, quorum_index_of *index_of, const void *arg)
{
    uint64_t sorted[RAFT_MEMBERS_MAX]; /* descending */
    assert(count <= RAFT_MEMBERS_MAX);
    if (count == 0)
        return UINT64_MAX;

    for (uint8_t i = 0; i < count; i++) {
        uint64_t index = index_of(arg, voters[i]);
        uint8_t at = i;
        for (; at > 0 && sorted[at - 1] < index; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = index;
    }

    /* The elements 0 to count / 2 are a majority, and this one is the lowest of them. For example, of the indexes 9,
     * 7 and 4, a majority has reached 7. */
    return sorted[count / 2];
}

/* Returns the result of a vote among one list of voters. The vote is lost as soon as too few voters are left for a
 * majority. An empty list gives QUORUM_WON, because quorum_vote requires a win in both lists of a configuration, and
 * voters_old is empty unless the voters are changing. */
enum quorum_vote quorum_majority_vote(const node_id *voters, uint8_t count, quorum_ballot_of *ballot_of,
                                      const void *arg)
{
    unsigned yes = 0, no = 0, needed = count / 2u + 1;
    if (count == 0)
        return QUORUM_WON;

    for (uint8_t i = 0; i < count; i++) {
        int ballot = ballot_of(arg, voters[i]);
        yes += ballot > 0;
        no += ballot < 0;
    }

    if (yes >= needed)
        return QUORUM_WON;
    return count - no < needed ? QUORUM_LOST : QUORUM_PENDING;
}

uint64_t quorum_index(const struct raft_config *config, quorum_index_of *index_of, const void *arg)
{
    if (config->voters_count == 0)
        return 0;

    uint64_t current = quorum_majority_index(config->voters, config->voters_count, index_of, arg);
    uint64_t old = quorum_majority_index(config->voters_old, config->voters_old_count, index_of, arg);
    return old < current ? old : current;
}

enum quorum_vote quorum_vote(const struct raft_config *config, quorum_ballot_of *ballot_of, const void *arg)
{
    if (config->voters_count == 0)
        return QUORUM_PENDING;

    enum quorum_vote current = quorum_majority_vote(config->voters, config->voters_count, ballot_of, arg);
    enum quorum_vote old = quorum_majority_vote(config->voters_old, config->voters_old_count, ballot_of, arg);
    if (current == QUORUM_LOST || old == QUORUM_LOST)
        return QUORUM_LOST;
    return current == QUORUM_WON && old == QUORUM_WON ? QUORUM_WON : QUORUM_PENDING;
}
