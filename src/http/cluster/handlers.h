/* SPDX-License-Identifier: Apache-2.0 */
/* Declares the handlers of the cluster, admin and monitoring routes, for the route table (routes.c). */
#ifndef HTTP_CLUSTER_HANDLERS_H
#define HTTP_CLUSTER_HANDLERS_H

#include "http/request/request.h"

enum { CLUSTER_NODE_ID_MAX = UINT16_MAX }; /* the highest node id that a request may name */

/* cluster.c */
request_handler cluster_run, slots_run, slot_run, slot_local_run;
request_handler transfer_leader_run;
/* leaders.c, slot_operations.c */
request_handler leaders_balance_run, compact_log_run;
request_handler full_sync_run, collect_delete_log_run, config_run;
/* nodes.c */
request_handler nodes_add_run, nodes_drain_run, nodes_undrain_run;
request_handler nodes_remove_run, placement_run, placement_plan_run, upgrade_finalize_run;
/* jobs.c, node_jobs.c */
request_handler check_run, compaction_run, job_run, jobs_run, job_cancel_run;
/* delete_jobs.c */
request_handler job_certificate_run, erasure_certificate_run;
/* erasures.c */
request_handler erasures_run;
/* alarms.c */
request_handler alarms_run, alarm_clear_run;
/* Checks whether this node can be stopped without costing a slot its majority, by asking each slot's leader. Runs
 * on_safe if it can, otherwise replies with an error. Uses req->state. In cluster.c. */
void slots_check_stop(struct request *req, request_handler *on_safe);

/* health.c, metrics.c */
request_handler livez_run, readyz_run, version_run, openapi_run, metrics_run;
/* last_backup.c */
request_handler backup_confirm_run;
/* outside.c */
request_handler schedule_start_run, schedule_end_run, old_data_erased_run;
/* status_page.c */
request_handler ui_run, ui_file_run;
/* backup.c */
request_handler backup_run;

#endif
