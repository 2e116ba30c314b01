/* SPDX-License-Identifier: Apache-2.0 */
/* The state of erasures. An erasure is a job, the two jobs of a case, or a single delete. Each node, each consumer and
 * each copy outside the cluster (base/outside.h) has reached some log index in each slot, and the erasure is closed
 * when all have passed its own. erasure.c reads that, and erasure_report.c describes it. Thread: the request's. */
#ifndef HTTP_ERASURE_H
#define HTTP_ERASURE_H

#include "certificate/certificate.h"
#include "http/request/request.h"

static_assert(CONSUMERS_MAX <= 64, "a set of consumers is a uint64_t");

enum erasure_state {
    ERASURE_OPEN,
    ERASURE_HELD,
    ERASURE_CANCELLED,
    ERASURE_INCOMPLETE, /* it has a certificate, but has not removed all own channels that it found */
    ERASURE_OUTDATED,   /* it is closed, but has not done what a later request with its salt asks for */
    ERASURE_CLOSED
};

/* Its strings and arrays are in the request's arena. */
struct erasure {
    const char *id;          /* of the delete or the job; in a case, of the user's job */
    struct bytes partner_id; /* in a case, of the other job. It is searched for if empty */
    const char *detail;      /* may be NULL */
    bool is_job, is_applied, is_purged, is_held, is_cancelled, may_delete_more;
    bool is_unsaved;   /* no backup of the schedule knows of all of it */
    bool has_old_data; /* a restore has left some */
    uint64_t began_ms, ended_ms, messages, held_messages;
    uint64_t since_ms, before_ms; /* the period of a job; 0: open at that end */
    struct bytes operator_name, reason, unmatched_users;
    /* For the job or the delete, and for the partner. Bit i: consumer i must confirm it, and has not done so */
    uint64_t concerned_consumers[PROOF_CERTIFICATES_MAX], lagging_consumers[PROOF_CERTIFICATES_MAX];

    /* The own channels that existed when it began, and that it has not removed. The count can lack some. */
    uint64_t left_channels;
    bool may_have_left_more;

    /* What the request that begins it must know */
    bool has_begun;         /* some slot has one of its jobs */
    bool lacks_parts;       /* some slot has answered that it lacks one */
    bool may_have_expired;  /* perhaps because that slot has removed its record */
    bool is_half_cancelled; /* one part is cancelled, while another is still deleting */

    /* What that request has found out */
    const char *obstacle; /* why it could not get the certificate, or check the result; NULL: nothing has failed */
    bool is_outdated;

    /* The slots in which it is not purged, with the log index that their replicas must purge */
    struct unpurged {
        uint32_t slot;
        uint64_t index;
    } *unpurged;
    uint32_t unpurged_count, unpurged_capacity;

    /* The nodes that have not purged it, with what keeps them from it; "": nothing */
    struct late_node {
        node_id node;
        const char *blocked_by;
    } *late;
    uint32_t late_count, late_capacity;
};

/* Erasures that are read together. The caller zeroes it, and sets `items` and `count`. */
struct erasure_set {
    struct erasure *items;
    uint32_t count;             /* at most MSG_JOBS_PAGE_MAX */
    struct consumers consumers; /* valid until request_free_answers */
    struct why consumers_error; /* if they could not be read */
    const char *unknown;        /* why something could not be read; NULL: all could */
    struct erasure_work *work;  /* private to erasure.c */
};

/* The only place that decides it. */
enum erasure_state erasure_state_of(const struct erasure *item);
/* Whether nothing but consumers may be missing. A certificate does not wait for those. */
bool erasure_is_certifiable(const struct erasure *item);
/* Whether something proves that the erasure has been open since it began. A closed one looks open too while a slot cannot
 * be read, and after a restore, a new schedule of backups or a new consumer. */
bool erasure_was_never_closed(struct request *req, const struct erasure_set *set, const struct erasure *item);

/* These three are steps of a request, in this order, and may be repeated. Each runs `next` with the caller's
 * req->state. A failure does not end the request, but sets set->unknown. */
void erasures_read_consumers(struct request *req, struct erasure_set *set, request_handler *next);
/* Fills in all items, which must be jobs, from their `id` and `partner_id`. */
void erasures_read_jobs(struct request *req, struct erasure_set *set, request_handler *next);
/* Asks the replicas of the slots in which an item is not purged, and fills in `late`. */
void erasures_find_late_nodes(struct request *req, struct erasure_set *set, request_handler *next);

/* Fills in *ret from one of the records that `slot` has answered with. If that is closed, *ret has no strings. */
void erasure_describe_delete(struct request *req, const struct erasure_set *set, uint32_t slot,
                             const struct msg_deletes *found, const struct msg_delete_record *record,
                             struct erasure *ret);
/* Sets set->unknown to a copy of `reason`, which may be NULL. Only the first reason is kept. */
void erasures_note_unknown(struct request *req, struct erasure_set *set, const char *reason);

/* ---- erasure_report.c ------------------------------------------------------------------------- */
struct json_t;

/* Whether the erasure waits only for consumers that have stopped confirming. */
bool erasure_is_stalled(struct request *req, const struct erasure_set *set, const struct erasure *item);
/* Returns the object that clients see. The caller frees it. */
struct json_t *erasure_json(struct request *req, const struct erasure_set *set, const struct erasure *item);
/* Appends that object without its closing brace. */
void erasure_write_unclosed(struct request *req, const struct erasure_set *set, const struct erasure *item,
                            struct buf *out);

#endif
