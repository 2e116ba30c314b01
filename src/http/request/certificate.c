/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the signatures for a certificate of erasure (certificate.h). Every node is asked to sign. Some may fail,
 * as long as the signers are a majority of the voters that each slot should have. */
#include "http/request/certificate.h"

#include <stdlib.h>
#include <string.h>

#include "certificate/certificate.h"
#include "http/request/reply.h"
#include "sys/clock.h"

enum {
    ANSWER_TIMEOUT_MS = 1500, /* a node that does not answer within this time does not sign */
    RETRY_PAUSE_MS = 20,      /* before the second attempt */
    RETRY_FOR_MS = 4000       /* gives replicas time to learn that the purge is complete */
};

/* The state of a request that collects signatures (req->state). */
struct issuing {
    struct certificate_subject subjects[PROOF_CERTIFICATES_MAX];
    uint32_t count;
    const struct certificate_subject *subject; /* the one that the nodes are asked about */
    struct bytes first_document;               /* of a case; in the arena */
    certificate_issued *next;
    void *caller_state;
    struct node_cluster cluster;
    struct node_call *calls; /* in the arena; one for each of cluster.peers */
    bool is_any_silent;      /* in the last attempt, a node that is not leaving has not answered */
    uint64_t pause_ms;       /* before the next attempt */
    uint64_t retry_until_ms; /* monotonic time after which the nodes are not asked again */
};

/* Decodes one node's answer into *ret, and returns whether it is a signed statement that can go into the
 * certificate. */
static bool decode_valid_statement(struct request *req, const struct node_call *call, struct arena *arena,
                                   struct certificate_part *ret)
{
    const struct issuing *issuing = req->state;
    if (call->err != OK || !node_attested_decode(blob_bytes(call->answer), arena, ret))
        return false;

    /* The signature also covers the delete record and the list of nodes that were removed from the cluster. Both are
     * taken from this node, not from the answer. If the signer saw them differently, for example because one node lags
     * behind, certificate_is_signed fails below. */
    struct certificate_statement *statement = &ret->statement;
    statement->record = issuing->subject->record;
    statement->removed = issuing->cluster.removed;
    statement->removed_count = issuing->cluster.removed_count;

    /* A well-formed statement covers at least one slot, and has exactly one subject: a delete job or a single
     * delete. */
    bool is_about_job = statement->job != NULL;
    bool is_about_delete = issuing->subject->record != NULL;
    bool has_one_subject = is_about_job != is_about_delete;
    return statement->slots_count > 0 && has_one_subject && certificate_is_signed(ret);
}

static int compare_parts(const void *a, const void *b)
{
    const struct certificate_part *one = a, *two = b;
    return (one->statement.node > two->statement.node) - (one->statement.node < two->statement.node);
}

/* Writes the certificate to req->out, from the answers of the nodes in req->calls, and verifies it. Frees these
 * answers. Fails if too few nodes have signed. */
static enum err write_certificate(struct request *req, struct arena *arena, struct why *why)
{
    struct issuing *issuing = req->state;
    struct node *node = http_node(req->http);
    struct certificate_part *parts = arena_zero(arena, req->calls_count * sizeof(*parts));
    struct certificate certificate = {.parts = parts, .issuer = node_self(node)};

    /* Keep only the valid statements. The next one overwrites a statement that is not valid. */
    bool has_joined = false;
    issuing->is_any_silent = false;
    for (uint32_t i = 0; i < req->calls_count; i++) {
        const struct node_peer *peer = &issuing->cluster.peers[i];
        has_joined |= peer->self && peer->has_joined;
        issuing->is_any_silent |= req->calls[i].err != OK && !peer->leaving;
        if (decode_valid_statement(req, &req->calls[i], arena, &parts[certificate.parts_count]))
            certificate.parts_count++;
        node_call_free_result(&req->calls[i]);
    }
    if (!has_joined) /* so no one has saved its key */
        return why_set(why, ERR_BAD_FORMAT, "the node that was asked has not joined yet");
    if (certificate.parts_count == 0)
        return why_set(why, ERR_BAD_FORMAT, "no node has signed");
    qsort(parts, certificate.parts_count, sizeof(*parts), compare_parts);

    /* The certificate also says how many consumers have confirmed that they processed the deletes, and how many have
     * not. */
    certificate.consumers_confirmed = issuing->subject->consumers_confirmed;
    certificate.consumers_pending = issuing->subject->consumers_pending;

    buf_clear(&req->out); /* may hold the certificate of an attempt that failed verification */
    enum err err = certificate_write(&certificate, node_key(node), &req->out, why);
    if (err != OK)
        return err;

    /* The verification also checks that enough nodes have signed. */
    return certificate_verify(buf_bytes(&req->out), arena, /* ret */ &(struct certificate){0}, why);
}

static void ask_nodes(struct request *req);

static void return_to_caller(struct request *req, const struct why *failure)
{
    const struct issuing *issuing = req->state;
    req->state = issuing->caller_state;
    issuing->next(req, failure);
}

/* Runs when req->out has the certificate of a subject. Goes on with the next one, or joins the two. */
static void on_subject_certified(struct request *req)
{
    struct issuing *issuing = req->state;
    if (issuing->count == 1) {
        return_to_caller(req, /* failure */ NULL);
        return;
    }

    struct bytes document = arena_copy(&req->arena, buf_bytes(&req->out));
    buf_clear(&req->out);
    if (issuing->subject == &issuing->subjects[PROOF_OWN_CHANNELS]) {
        certificate_write_case(issuing->first_document, document, &req->out);
        return_to_caller(req, /* failure */ NULL);
        return;
    }
    issuing->first_document = document;
    issuing->subject++;
    ask_nodes(req);
}

/* Runs when all nodes have answered or timed out. If the certificate cannot be made yet, asks all nodes again, and
 * gives up after RETRY_FOR_MS. */
static void finish_or_ask_again(struct request *req)
{
    struct issuing *issuing = req->state;
    struct why cause = {.err = OK}, why;
    struct arena arena = request_new_arena(req);
    enum err err = write_certificate(req, &arena, &cause);
    arena_done(&arena);

    uint64_t now_ms = clock_mono_ms();
    if (err == OK) {
        on_subject_certified(req);
    } else if (now_ms < issuing->retry_until_ms && !http_is_stopping(req->http)) {
        issuing->pause_ms = MAX(issuing->pause_ms * 5 / 4, (uint64_t)RETRY_PAUSE_MS);
        request_wait_until(req, now_ms + issuing->pause_ms, ask_nodes);
    } else {
        /* Clients wait after a 409, as they do for the purge. */
        if (issuing->is_any_silent)
            why_set(&why, ERR_BUSY, "too few replicas can sign now: %s", cause.text);
        else
            why_set(&why, ERR_CONFLICT,
                    "the messages are purged, but the certificate waits until all nodes have joined and have "
                    "their replicas, intact and checked (see 'lethectl status'): %s",
                    cause.text);
        buf_clear(&req->out); /* drops the invalid certificate */
        return_to_caller(req, &why);
    }
}

/* Asks every node, including this one, for its signed statement. */
static void ask_nodes(struct request *req)
{
    struct issuing *issuing = req->state;
    req->timeout_start_ms = clock_mono_ms(); /* each attempt gets its own time limit */

    for (uint32_t i = 0; i < issuing->cluster.peers_count; i++) {
        struct node_call *call = &issuing->calls[i];
        request_prepare_call(req, call, NODE_CALL_QUESTION, /* slot */ 0);
        call->question.node = issuing->cluster.peers[i].id;
        call->command = node_question_encode(NODE_QUESTION_ATTEST, issuing->subject->id);
        call->deadline_ms = req->timeout_start_ms + ANSWER_TIMEOUT_MS;
    }
    request_wait_calls(req, issuing->calls, issuing->cluster.peers_count, finish_or_ask_again);
}

void certificate_issue(struct request *req, const struct certificate_subject *subjects, uint32_t count,
                       certificate_issued *next)
{
    struct issuing *issuing = arena_zero(&req->arena, sizeof(*issuing));
    assert(count >= 1 && count <= ARRAY_LEN(issuing->subjects));
    issuing->subject = memcpy(issuing->subjects, subjects, count * sizeof(*subjects));
    issuing->count = count;
    issuing->next = next;
    issuing->caller_state = req->state;
    issuing->retry_until_ms = clock_mono_ms() + RETRY_FOR_MS;
    node_get_cluster(http_node(req->http), &issuing->cluster);

    issuing->calls = arena_alloc(&req->arena, issuing->cluster.peers_count * sizeof(*issuing->calls));
    req->state = issuing;
    ask_nodes(req);
}

static void reply_issued(struct request *req, const struct why *failure)
{
    if (failure == NULL)
        reply_send(req, 200, MEDIA_JSON);
    else
        reply_problem(req, failure->err, failure);
}

void certificate_reply(struct request *req, struct certificate_subject *subjects, uint32_t count,
                       const struct confirmations *confirmations)
{
    if (!confirmations_allow_certificate(confirmations)) {
        struct why why;
        why_set(&why, ERR_CONFLICT, "the messages are purged, but the certificate waits for %s",
                confirmations->has_old_data ? CONFIRMATIONS_AWAITS_OLD_DATA : CONFIRMATIONS_AWAITS_BACKUP);
        reply_problem(req, why.err, &why);
        return;
    }

    for (struct certificate_subject *subject = subjects; subject < subjects + count; subject++) {
        for (uint32_t i = 0; i < confirmations->count; i++) {
            const struct confirmation *item = &confirmations->items[i];
            subject->consumers_pending += item->pending >> subject->part & 1;
            subject->consumers_confirmed += (item->concerned & ~item->pending) >> subject->part & 1;
        }
    }
    certificate_issue(req, subjects, count, reply_issued);
}
