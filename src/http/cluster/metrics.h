/* SPDX-License-Identifier: Apache-2.0 */
/* Shared by the files that write GET /metrics, in the Prometheus text format (0.0.4). metrics.c has the handler. */
#ifndef HTTP_METRICS_H
#define HTTP_METRICS_H

#include "http/request/request.h"

/* Writes the HELP and TYPE lines of a metric. The caller appends its series. */
void metrics_head(struct buf *buf, const char *prefix, const char *name, const char *type, const char *help);
/* Writes the HELP and TYPE lines and the value of a metric without labels. */
void metrics_write(struct buf *buf, const char *prefix, const char *name, const char *type, const char *help,
                   uint64_t value);

/* metrics_requests.c: writes the counts, errors and latencies of HTTP requests to req->out. */
void metrics_write_requests(struct request *req, const char *prefix);

/* alarms.c */
struct node_metrics;
/* Writes how late each kind of background work is. */
void metrics_write_overdue(struct buf *out, const char *prefix, const struct node_metrics *metrics);
/* Writes to req->out, for each kind of alarm, whether this node has raised it. `prefix` begins the metric's name. */
void metrics_write_alarms(struct request *req, const char *prefix);

/* Returns whether the alarm slow_disk is raised. Metrics and views of slots then omit values that are not in memory,
 * instead of waiting for the disk. */
bool metrics_is_disk_slow(struct request *req);

/* metrics_slots.c: writes the metrics of slots and their replicas. Returns false if that needs a read from the disk;
 * the caller then runs it again on a disk-read thread, with req->is_long set. */
bool metrics_write_slots(struct request *req, const char *prefix);

#endif
