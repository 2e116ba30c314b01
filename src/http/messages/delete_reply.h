/* SPDX-License-Identifier: Apache-2.0 */
/* Writes JSON members that several replies about deletes share: ranges of seqs, and the state of the replicas and
 * of the purge. */
#ifndef HTTP_DELETE_REPLY_H
#define HTTP_DELETE_REPLY_H

#include "http/request/request.h"

/* Writes a range of seqs in the form that all replies use: {"start_seq":1,"end_seq":2} */
void delete_reply_write_range(struct buf *buf, struct range range);
/* Writes the JSON member `name`, an array of ranges. */
void delete_reply_write_ranges(struct buf *buf, const char *name, const struct range *ranges, uint32_t count);
/* Writes the members "applied_nodes" and "pending_nodes": the nodes with a replica of the request's slot that
 * are known to have applied log_index, and the others. req->call must be the command that wrote log_index. */
void delete_reply_write_replicas(struct request *req, uint64_t log_index);
/* Writes the member "purged_everywhere", which the status of a delete and of a job also has. is_new: this request has
 * made the delete or begun the job. Its purge comes later, so the value is false. Otherwise it is null: there is
 * nothing to purge, or an earlier request has made the delete, and only the status knows how far it is. */
void delete_reply_write_purged(struct buf *buf, bool is_new);
/* Writes `since_timestamp` and `before_timestamp`, which show how the times of a request were read. A time of 0 or
 * UINT64_MAX is no limit, and is left out. */
void delete_reply_write_times(struct buf *buf, uint64_t since_ms, uint64_t before_ms);

#endif
