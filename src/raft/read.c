/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the log index that a node must have applied before it serves a linearizable read (thesis 6.4; no leases are
 * used).
 *
 * That index is the leader's commit index. But a leader may have been replaced without knowing it, so it first runs a
 * *round*: it notes its commit index and sends heartbeats with a new number. When a majority has replied with this
 * number or a higher one, the node was still the leader after the reads had arrived, and the reads get the noted index.
 * Only one round runs at a time; later reads share the next one. Reads wait until the leader has committed an entry of
 * its own term, because until then its commit index may be too low (R16).
 *
 * A follower sends a READ request to the leader, with a unique number to match the reply. The follower sends it
 * after the client's read has reached it, and the request carries its term. So the request confirms the leader for
 * this read, as a reply to a heartbeat would. If the two nodes are a majority, as with three voters, the leader
 * answers without a round. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "raft/internal.h"

/* Reports the result of a read: in the next update if this node asked, else in a READ_REPLY to the node that did. */
static void answer_read(struct raft *raft, const struct read_wait *wait, raft_index index, enum err err)
{
    if (wait->from == raft->self) {
        out_read_result(raft, wait->tag, index, err);
        return;
    }

    struct raft_packet *reply = out_packet(raft, RAFT_READ_REPLY, wait->from);
    reply->to_boot = wait->from_boot; /* the reply is not valid after the follower has restarted */
    reply->number = wait->tag;        /* the tag of a follower's read is the number of its request */
    reply->commit = index;
    if (err != OK)
        reply->flags |= RAFT_REFUSED;
}

/* Callback for quorum_index. Returns the number of the last round of heartbeats that the voter has answered. This
 * node counts as having answered every round. */
static uint64_t answered_round_of(const void *arg, node_id voter)
{
    const struct raft *raft = arg;
    if (voter == raft->self)
        return raft->reads.last_number;
    const struct progress *p = member_peer(raft, voter);
    return p == NULL ? 0 : p->answered_read_round;
}

static bool is_round_confirmed(const struct raft *raft)
{
    return quorum_index(member_config(raft), answered_round_of, raft) >= raft->reads.round_number;
}

/* On the leader, starts a round for the reads in `gathering`. Their result will be the current commit index.
 * read_advance answers them once a majority has confirmed the round. */
static void start_round(struct raft *raft)
{
    struct raft_reads *reads = &raft->reads;

    /* Swap the two arrays: the gathered reads start to run, and the empty array gathers the next ones. */
    struct read_wait *empty = reads->running;
    uint32_t capacity = reads->running_capacity;
    reads->running = reads->gathering;
    reads->running_count = reads->gathering_count;
    reads->running_capacity = reads->gathering_capacity;
    reads->gathering = empty;
    reads->gathering_count = 0;
    reads->gathering_capacity = capacity;

    reads->round_number = ++reads->last_number;
    reads->round_index = raft->commit;

    /* Normally the round needs replies, so send the heartbeats now, without waiting for their timer.
     *
     * If the leader is the only voter, it is a majority by itself, and needs no heartbeats. It must still send out its
     * commit index: a read may come from a learner, which cannot serve the read until it knows that the entries up to
     * round_index are committed. */
    bool is_confirmed_already = is_round_confirmed(raft);
    if (is_confirmed_already)
        raft_send_commit(raft);
    else
        replicate_heartbeats(raft);
}

void read_advance(struct raft *raft)
{
    struct raft_reads *reads = &raft->reads;
    if (raft->role != RAFT_LEADER)
        return;

    if (!replicate_has_own_term_commit(raft))
        return;

    /* This loops because a round can be confirmed as soon as it starts, if this node is the only voter. */
    for (;;) {
        if (reads->running_count > 0) {
            if (!is_round_confirmed(raft))
                return;
            for (uint32_t i = 0; i < reads->running_count; i++)
                answer_read(raft, &reads->running[i], reads->round_index, OK);
            reads->running_count = 0;
        }

        if (reads->gathering_count == 0)
            return;
        start_round(raft);
    }
}

/* On the leader, queues a read for the next round, and starts that round if it can. Returns ERR_BUSY if too many
 * reads are queued. */
static enum err queue_read(struct raft *raft, struct read_wait wait)
{
    struct raft_reads *reads = &raft->reads;
    if (reads->gathering_count >= RAFT_READS_MAX)
        return ERR_BUSY;

    reads->gathering =
        alloc_grow(reads->gathering, reads->gathering_count, &reads->gathering_capacity, sizeof(*reads->gathering));
    reads->gathering[reads->gathering_count++] = wait;
    read_advance(raft);
    return OK;
}

/* On a follower, asks the leader for the log index that must be applied before the read `tag` is served. Returns
 * ERR_BUSY if too many reads wait for an answer. */
static enum err forward_read(struct raft *raft, uint64_t tag)
{
    struct raft_reads *reads = &raft->reads;
    if (reads->forwards_count >= RAFT_READS_MAX)
        return ERR_BUSY;

    reads->forwards =
        alloc_grow(reads->forwards, reads->forwards_count, &reads->forwards_capacity, sizeof(*reads->forwards));
    uint64_t number = ++reads->last_number;
    reads->forwards[reads->forwards_count++] = (struct read_forward){number, tag, raft->tick};

    struct raft_packet *packet = out_packet(raft, RAFT_READ, raft->leader);
    packet->number = number;
    return OK;
}

enum err raft_read(struct raft *raft, uint64_t tag)
{
    if (raft->installing || raft->amnesia || raft->suspect || raft->quarantined)
        return ERR_UNREADY;

    if (raft->role == RAFT_LEADER)
        return queue_read(raft, (struct read_wait){raft->self, raft->options.boot, tag});
    if (raft->leader == 0)
        return ERR_NO_LEADER;
    return forward_read(raft, tag);
}

/* Callback for quorum_index. Returns 1 if the voter is the sender or the receiver of the READ request `arg`, else 0.
 * So quorum_index returns 1 only if these two nodes are a majority. */
static uint64_t is_sender_or_receiver(const void *arg, node_id voter)
{
    const struct raft_packet *request = arg;
    return voter == request->from || voter == request->to;
}

/* Whether a READ request alone confirms the leadership, because its sender and this leader are a majority. A sender
 * that has lost entries (`amnesia` or `forgot`) does not count (R19). */
static bool is_confirmed_by(const struct raft *raft, const struct raft_packet *request)
{
    const struct progress *p = member_peer(raft, request->from);
    if (p == NULL || p->boot != request->from_boot)
        return false; /* the sender's current process has not reported yet whether it has lost entries */
    if (p->amnesia || p->forgot)
        return false;
    return quorum_index(member_config(raft), is_sender_or_receiver, request) > 0;
}

/* Handles a follower's READ request. Answers at once if the request itself confirms the leadership, and otherwise
 * after a round. A node that does not lead refuses. */
enum err recv_read(struct raft *raft, const struct raft_packet *packet)
{
    struct read_wait wait = {.from = packet->from, .from_boot = packet->from_boot, .tag = packet->number};
    if (raft->role != RAFT_LEADER) {
        answer_read(raft, &wait, /* index */ 0, ERR_NO_LEADER);
        return OK;
    }

    if (replicate_has_own_term_commit(raft) && is_confirmed_by(raft, packet)) {
        answer_read(raft, &wait, raft->commit, OK);
        /* The follower serves the read only after it has applied the log up to this index. For that, its own commit
         * index must advance, so have the next update send it the leader's. */
        raft->must_send_commit = raft->replicate_wanted = true;
        return OK;
    }

    if (queue_read(raft, wait) != OK)
        answer_read(raft, &wait, /* index */ 0, ERR_NO_LEADER);
    return OK;
}

/* On a follower, passes the leader's answer to the driver, and removes the read from `forwards`. Returns ERR_IGNORED if
 * the read no longer waits. */
enum err recv_read_reply(struct raft *raft, const struct raft_packet *packet)
{
    struct raft_reads *reads = &raft->reads;
    for (uint32_t i = 0; i < reads->forwards_count; i++) {
        if (reads->forwards[i].number != packet->number)
            continue;

        if (packet->flags & RAFT_REFUSED)
            out_read_result(raft, reads->forwards[i].tag, /* index */ 0, ERR_NO_LEADER);
        else
            out_read_result(raft, reads->forwards[i].tag, packet->commit, OK);

        reads->forwards_count--;
        memmove(reads->forwards + i, reads->forwards + i + 1, (reads->forwards_count - i) * sizeof(*reads->forwards));
        return OK;
    }
    return ERR_IGNORED;
}

void read_refuse_all(struct raft *raft)
{
    struct raft_reads *reads = &raft->reads;
    for (uint32_t i = 0; i < reads->running_count; i++)
        answer_read(raft, &reads->running[i], /* index */ 0, ERR_NO_LEADER);
    for (uint32_t i = 0; i < reads->gathering_count; i++)
        answer_read(raft, &reads->gathering[i], /* index */ 0, ERR_NO_LEADER);
    reads->running_count = reads->gathering_count = 0;
}

void read_refuse_forwards(struct raft *raft)
{
    struct raft_reads *reads = &raft->reads;
    for (uint32_t i = 0; i < reads->forwards_count; i++)
        out_read_result(raft, reads->forwards[i].tag, /* index */ 0, ERR_NO_LEADER);
    reads->forwards_count = 0;
}

/* Called on each tick. Fails forwarded reads that are older than an election timeout, because the request or its
 * reply was probably lost. */
void read_tick(struct raft *raft)
{
    struct raft_reads *reads = &raft->reads;
    uint32_t expired_count = 0;
    while (expired_count < reads->forwards_count &&
           raft->tick - reads->forwards[expired_count].tick >= raft->options.election_ticks) {
        out_read_result(raft, reads->forwards[expired_count].tag, /* index */ 0, ERR_NO_LEADER);
        expired_count++;
    }

    if (expired_count == 0)
        return;
    reads->forwards_count -= expired_count;
    memmove(reads->forwards, reads->forwards + expired_count, reads->forwards_count * sizeof(*reads->forwards));
}

void read_free_arrays(struct raft *raft)
{
    free(raft->reads.running);
    free(raft->reads.gathering);
    free(raft->reads.forwards);
}
