/* SPDX-License-Identifier: Apache-2.0 */
/* Membership changes (thesis 4). raft->configs has the configuration in effect at the log's base, and then one for each
 * CONFIG entry in the log, because a new leader may overwrite the end of the log.
 *
 * A change of one voter takes one entry. A larger change takes two entries: first a joint configuration (4.3), and
 * after its commit the target. Whichever node leads at that time proposes the second entry. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "raft/internal.h"

const struct raft_config *member_config(const struct raft *raft)
{
    return &raft->configs[raft->configs_count - 1].config;
}

struct raft_pos member_config_pos(const struct raft *raft)
{
    return raft->configs[raft->configs_count - 1].pos;
}

static bool contains(const node_id *ids, uint8_t count, node_id id)
{
    for (uint8_t i = 0; i < count; i++)
        if (ids[i] == id)
            return true;
    return false;
}

bool member_is_voter(const struct raft_config *config, node_id id)
{
    return contains(config->voters, config->voters_count, id) ||
           contains(config->voters_old, config->voters_old_count, id);
}

bool member_is_learner(const struct raft_config *config, node_id id)
{
    return contains(config->learners, config->learners_count, id);
}

bool member_is_member(const struct raft_config *config, node_id id)
{
    return member_is_voter(config, id) || member_is_learner(config, id);
}

bool member_is_joint(const struct raft_config *config)
{
    return config->voters_old_count > 0;
}

/* Whether ids is a valid list of members: not too long, strictly ascending, and without 0. */
static bool is_valid_list(const node_id *ids, uint8_t count)
{
    if (count > RAFT_MEMBERS_MAX)
        return false;
    for (uint8_t i = 0; i < count; i++)
        if (ids[i] == 0 || (i > 0 && ids[i] <= ids[i - 1]))
            return false;
    return true;
}

static bool is_disjoint(const node_id *a, uint8_t a_count, const node_id *b, uint8_t b_count)
{
    for (uint8_t i = 0; i < a_count; i++)
        if (contains(b, b_count, a[i]))
            return false;
    return true;
}

/* Whether the lists are well formed, there is a voter, and no node is both voter and learner. */
bool member_is_valid(const struct raft_config *c)
{
    if (!is_valid_list(c->voters, c->voters_count) || !is_valid_list(c->voters_old, c->voters_old_count))
        return false;
    if (!is_valid_list(c->learners, c->learners_count) || !is_valid_list(c->learners_next, c->learners_next_count))
        return false;

    /* learners_next joins the learners later, so together they must fit into one list. */
    if (c->voters_count == 0 || c->learners_count + c->learners_next_count > RAFT_MEMBERS_MAX)
        return false;

    if (!is_disjoint(c->learners, c->learners_count, c->voters, c->voters_count) ||
        !is_disjoint(c->learners, c->learners_count, c->voters_old, c->voters_old_count) ||
        !is_disjoint(c->learners_next, c->learners_next_count, c->voters, c->voters_count))
        return false;

    /* Only an old voter can be waiting to become a learner. */
    for (uint8_t i = 0; i < c->learners_next_count; i++)
        if (!contains(c->voters_old, c->voters_old_count, c->learners_next[i]))
            return false;
    return true;
}

static void insert_sorted(node_id *ids, uint8_t *count, node_id id)
{
    uint8_t at = *count;
    assert(*count < RAFT_MEMBERS_MAX);
    for (; at > 0 && ids[at - 1] > id; at--)
        ids[at] = ids[at - 1];
    ids[at] = id;
    (*count)++;
}

/* Returns the number of nodes that are voters in only one of the two configurations. */
static unsigned count_changed_voters(const struct raft_config *a, const struct raft_config *b)
{
    unsigned ret = 0;
    for (uint8_t i = 0; i < a->voters_count; i++)
        ret += !contains(b->voters, b->voters_count, a->voters[i]);
    for (uint8_t i = 0; i < b->voters_count; i++)
        ret += !contains(a->voters, a->voters_count, b->voters[i]);
    return ret;
}

/* Copies only the voters and the learners, so that *to is not joint. Unused elements are 0, so that equal
 * configurations have equal bytes. */
static void copy_voters_and_learners(struct raft_config *to, const struct raft_config *from)
{
    memset(to, 0, sizeof(*to));
    for (uint8_t i = 0; i < from->voters_count; i++)
        insert_sorted(to->voters, &to->voters_count, from->voters[i]);
    for (uint8_t i = 0; i < from->learners_count; i++)
        insert_sorted(to->learners, &to->learners_count, from->learners[i]);
}

void member_enter_config(const struct raft_config *from, const struct raft_config *target,
                         struct raft_config *ret_config)
{
    struct raft_config next;
    copy_voters_and_learners(&next, target);

    /* If more than one voter changes, the old and the new majorities may not overlap (thesis 4.3). */
    if (count_changed_voters(from, target) > 1) {
        memcpy(next.voters_old, from->voters, sizeof(next.voters_old));
        next.voters_old_count = from->voters_count;

        /* Split the target's learners into two lists. One that is a voter now keeps its vote while the configuration
         * is joint, and so waits in learners_next. */
        memset(next.learners, 0, sizeof(next.learners));
        next.learners_count = 0;
        for (uint8_t i = 0; i < target->learners_count; i++) {
            node_id id = target->learners[i];
            if (contains(from->voters, from->voters_count, id))
                insert_sorted(next.learners_next, &next.learners_next_count, id);
            else
                insert_sorted(next.learners, &next.learners_count, id);
        }
    }
    *ret_config = next;
}

void member_leave_joint(const struct raft_config *joint, struct raft_config *ret_config)
{
    struct raft_config next;
    copy_voters_and_learners(&next, joint);
    for (uint8_t i = 0; i < joint->learners_next_count; i++)
        insert_sorted(next.learners, &next.learners_count, joint->learners_next[i]);
    *ret_config = next;
}

/* ---- the history -------------------------------------------------------------------------------- */
void member_push_config(struct raft *raft, struct raft_pos pos, const struct raft_config *config)
{
    if (raft->configs_count == raft->configs_capacity) {
        raft->configs_capacity = raft->configs_capacity == 0 ? 2 : raft->configs_capacity * 2;
        raft->configs = alloc_resize(raft->configs, raft->configs_capacity, sizeof(*raft->configs));
    }

    raft->configs[raft->configs_count++] = (struct raft_config_at){pos, *config};
    raft->config_changed = true;
    if (raft->role == RAFT_LEADER)
        member_rebuild_peers(raft);
}

void member_truncate(struct raft *raft, raft_index from)
{
    uint32_t old_count = raft->configs_count;
    while (raft->configs_count > 1 && raft->configs[raft->configs_count - 1].pos.index >= from)
        raft->configs_count--;
    if (old_count != raft->configs_count)
        raft->config_changed = true;
}

/* Called when the entries up to `to` are removed from the log. Drops their configurations, except the last of them,
 * which is still in effect at `to`. */
void member_compact(struct raft *raft, raft_index to)
{
    uint32_t removed_count = 0;
    while (removed_count + 1 < raft->configs_count && raft->configs[removed_count + 1].pos.index <= to)
        removed_count++;
    if (removed_count == 0)
        return;
    raft->configs_count -= removed_count;
    memmove(raft->configs, raft->configs + removed_count, raft->configs_count * sizeof(*raft->configs));
}

/* After an install, replaces the configurations up to the install's target with the one that the install carries.
 * Call it after raft_log_install, which decides whether the log keeps its entries above the target. */
void member_install(struct raft *raft, const struct raft_install *install)
{
    uint32_t later_count = 0; /* the configurations above the target, which are at the end of the array */
    while (later_count < raft->configs_count &&
           raft->configs[raft->configs_count - 1 - later_count].pos.index > install->target.index)
        later_count++;

    /* A configuration is kept only as long as its entry is. If raft_log_install has left no entries above the target,
     * keep none of the later configurations. */
    if (raft->log.last == install->target.index)
        later_count = 0;

    /* The install's configuration comes first, then the later ones. */
    struct raft_config_at *kept = alloc_array(later_count + 1u, sizeof(*kept));
    memcpy(kept + 1, raft->configs + raft->configs_count - later_count, later_count * sizeof(*kept));
    kept[0] = (struct raft_config_at){install->config_pos, install->config};

    free(raft->configs);
    raft->configs = kept;
    raft->configs_count = raft->configs_capacity = later_count + 1;
    raft->config_changed = true;
}

/* ---- progress records ------------------------------------------------------------------------------ */
struct progress *member_peer(const struct raft *raft, node_id id)
{
    for (uint32_t i = 0; i < raft->peers_count; i++)
        if (raft->peers[i].peer == id)
            return &raft->peers[i];
    return NULL;
}

/* For member_rebuild_peers: appends the progress record of member `id` to the new array `records`. Moves the
 * existing record there, or creates one. Skips this node, and a member that is in the array already. */
static void add_peer_record(struct raft *raft, struct progress *records, uint32_t *count, node_id id)
{
    if (id == raft->self)
        return;
    for (uint32_t i = 0; i < *count; i++)
        if (records[i].peer == id)
            return;

    struct progress *to = &records[(*count)++];
    struct progress *p = member_peer(raft, id);
    if (p != NULL) {
        *to = *p;
        p->inflights = NULL; /* to->inflights owns this memory now */
    } else {
        progress_init(to, id, /* record_id */ member_config_pos(raft).index, raft->log.last, raft->tick);
    }
    to->learner = !member_is_voter(member_config(raft), id);
}

/* Gives each other member of the current configuration a progress record, and frees the records of removed peers. Peers
 * that stay keep their state. */
void member_rebuild_peers(struct raft *raft)
{
    const struct raft_config *config = member_config(raft);
    uint32_t count = 0;

    /* The array has room for all 4 lists of a configuration. learners_next needs no loop, because its nodes are also in
     * voters_old. */
    struct progress *records = alloc_array(4 * RAFT_MEMBERS_MAX, sizeof(*records));
    for (uint8_t i = 0; i < config->voters_count; i++)
        add_peer_record(raft, records, &count, config->voters[i]);
    for (uint8_t i = 0; i < config->voters_old_count; i++)
        add_peer_record(raft, records, &count, config->voters_old[i]);
    for (uint8_t i = 0; i < config->learners_count; i++)
        add_peer_record(raft, records, &count, config->learners[i]);

    /* Free the old records. */
    for (uint32_t i = 0; i < raft->peers_count; i++)
        progress_done(&raft->peers[i]);
    free(raft->peers);

    /* Shrink the new array to fit. Keep at least one element, because raft->peers must not be NULL on a leader. */
    raft->peers = alloc_resize(records, MAX(count, 1), sizeof(*records));
    raft->peers_count = count;
    raft->replicate_wanted = true; /* a new peer needs entries */

    /* A node that is no longer a voter cannot take over the leadership. */
    if (raft->transfer_to != 0 && !member_is_voter(config, raft->transfer_to))
        transfer_cancel(raft);
}

/* ---- changes ------------------------------------------------------------------------------------------ */
static void propose_config(struct raft *raft, const struct raft_config *config)
{
    /* The entry only points to its configuration, and is written to disk after this call has returned. So store a
     * copy in the outbox, where the entry waits for that write. */
    struct outbox *out = &raft->out[raft->filling];
    out->own_config = *config;
    struct raft_entry entry = {.kind = RAFT_ENTRY_CONFIG, .config = &out->own_config};
    replicate_append(raft, &entry, 1);
}

/* Whether a membership change is in progress: the current configuration is uncommitted or joint. */
static bool is_change_pending(const struct raft *raft)
{
    return member_config_pos(raft).index > raft->commit || member_is_joint(member_config(raft));
}

/* Only one change runs at a time. Until this leader has committed an entry of its term, a change that an earlier leader
 * began may still take effect (R15). */
bool member_can_change(const struct raft *raft)
{
    return !is_change_pending(raft) && replicate_has_own_term_commit(raft);
}

static bool has_same_members(const struct raft_config *a, const struct raft_config *b)
{
    return count_changed_voters(a, b) == 0 && a->learners_count == b->learners_count &&
           memcmp(a->learners, b->learners, a->learners_count * sizeof(node_id)) == 0;
}

enum err raft_change_config(struct raft *raft, const struct raft_config *target)
{
    if (raft->role != RAFT_LEADER)
        return ERR_NOT_LEADER;
    if (!member_is_valid(target) || member_is_joint(target) || target->learners_next_count > 0)
        return ERR_BAD_PARAMETER;
    if (raft->transfer_to != 0)
        return ERR_TRANSFERRING;
    if (!member_can_change(raft))
        return ERR_CONFIG_PENDING;
    if (has_same_members(member_config(raft), target))
        return ERR_IGNORED;

    struct raft_config next;
    member_enter_config(member_config(raft), target, &next);
    propose_config(raft, &next);
    return OK;
}

/* Whether some voter is not known to be quarantined, and so could lead instead of this node. */
static bool has_undamaged_voter(const struct raft *raft)
{
    const struct raft_config *config = member_config(raft);
    for (uint8_t i = 0; i < config->voters_count; i++) {
        const struct progress *p = member_peer(raft, config->voters[i]);
        if (p == NULL || !p->damaged)
            return true;
    }
    return false;
}

void member_after_commit(struct raft *raft)
{
    const struct raft_config *config = member_config(raft);
    if (raft->role != RAFT_LEADER || member_config_pos(raft).index > raft->commit)
        return;

    if (member_is_joint(config)) {
        if (!replicate_has_own_term_commit(raft))
            return; /* a leader changes the configuration only after it has committed an entry of its term */
        struct raft_config next;
        member_leave_joint(config, &next);
        propose_config(raft, &next);
        return;
    }
    /* The change may have taken this leader's vote away. It then hands the leadership to a voter, unless it has begun
     * to do so (`leaving`). If all voters are quarantined, none of them can take over, so this node continues to
     * lead. */
    if (!member_is_voter(config, raft->self) && !raft->leaving && has_undamaged_voter(raft))
        transfer_leave(raft);
}
