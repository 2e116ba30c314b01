/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes ranges of a request's channel. A long delete is split into several commands, with pauses between them, so
 * that other requests can run. Each command deletes one part, of at most HTTP_DELETED_AT_ONCE ranges. The slot may stop
 * before the end of these ranges (src/msg/apply/delete.c); the next command then has the rest. */
#ifndef HTTP_DELETE_PARTS_H
#define HTTP_DELETE_PARTS_H

#include "http/request/request.h"

struct delete_parts {
    /* set by the caller; all in the request's arena */
    const struct range *ranges; /* ascending; at least one */
    uint32_t ranges_count;
    uint16_t flags;              /* enum command_flag */
    struct delete_origin origin; /* delete_parts_send adds the request id and the name of the caller's token */
    /* The ranges were not compared with the channel's last seq, and fit into one command. If one ends above that seq,
     * nothing is deleted, and the result has ERR_END_BEYOND_LAST. */
    bool is_unchecked;
    /* Not 0: the ranges may end above this seq, which was the channel's last when it was read. The first command finds
     * the real end, so that no send comes between the two. No later command, and no reply, names a higher seq. */
    uint64_t read_last_seq;

    /* delete_parts_send sets all the following fields. */
    struct range *remaining; /* the ranges that are not known to be deleted yet */
    uint32_t remaining_count;
    uint64_t *log_indexes; /* the log index of each part that has written a record to the delete log */
    uint32_t log_indexes_count, log_indexes_capacity;
    uint64_t deleted_count, already_deleted;
    uint64_t deleted_at_ms;   /* of the last record */
    uint64_t sent_ms;         /* when the last command was sent */
    request_handler *on_done; /* the caller's next handler */
};

/* Returns whether preparing the delete may need many reads from the store. That is so if it names more than
 * HTTP_DELETED_AT_ONCE seqs, or does not name its seqs at all, as in a delete by time. The caller then sets
 * req->is_long, so that the next handlers run on a thread that may wait for the disk. */
bool delete_parts_is_long(const struct msg_delete_request *request);
/* Sends the commands, and runs next when all ranges are deleted or a command has failed. req->call is then the call
 * of the last command. If all commands succeeded, its result has the ranges and counts of the whole delete. */
void delete_parts_send(struct request *req, struct delete_parts *parts, request_handler *next);
/* Begins the error reply to a delete that the legal hold `hold` (held.h) has refused, like reply_problem_begin. The
 * reply says how many messages earlier parts have deleted. */
void delete_parts_held_begin(struct request *req, const struct delete_parts *parts, struct bytes hold);

#endif
