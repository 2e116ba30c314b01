/* SPDX-License-Identifier: Apache-2.0 */
/* The route table: every path that the server serves, with its handler, the roles that it needs, and the parameters
 * and body members that it accepts. api/openapi.yaml describes the same routes; a unit test compares the two. */
#include "http/request/route.h"

#include "http/cluster/handlers.h"
#include "http/messages/handlers.h"
#include "http/request/access.h"
#include "http/request/stats.h"
#include "http/wukong/handlers.h"

/* clang-format off */
/* Abbreviations for the table. First a path, and lists of parameters or members that several routes share. */
#define CHANNEL "/v1/channels/{channel_type}/{channel_id}"
#define DELETE_ORIGIN "reason operator" /* read by delete_origin_given */
#define DELETE_OPTIONS DELETE_ORIGIN " dry_run erase"
#define READ_PARAMETERS                                                                            \
    "start_seq end_seq after_seq before_seq limit order cursor seqs client_msg_no from_uid since "   \
    "until consistency max_staleness min_index"
#define OWN_ID "client_msg_no from_uid sent_before max_scanned"
#define MESSAGE_MEMBERS "payload payload_encoding from_uid client_msg_no expected_last_seq timestamp ttl state question_seq"
#define BATCH_MEMBERS MESSAGE_MEMBERS " message_seq import_position version edited_at expires_at " \
                      "topic setting header adjust_timestamp deleted_range skipped_range expired_before " \
                      "original_channel_type original_channel_id recovered"
#define SELECTOR "from_uid from_uids channel_type channel_id channel_prefix since before all own_prefix own_channel_type force_prefix"
/* Media types of replies, and a body that is JSON or empty. */
#define LISTED {MEDIA_JSON, MEDIA_CSV}
#define JSON {MEDIA_JSON}
#define MAYBE_JSON (TAKES_JSON | TAKES_OPTIONAL)
/* The label `operation` of the route's metrics. */
#define SENDS .operation = STATS_SEND
#define READS .operation = STATS_READ
#define DELETES .operation = STATS_DELETE
/* A route for clients of WuKongIM. Its errors have the format of that server. */
#define WUKONG .write_problem = wukong_write_problem
/* Who may use a route: roles, of which one is enough, and ACCESS_ flags (request/access.h). */
#define SEES_STATE (ROLE_READ | ROLE_ADMIN | ACCESS_NO_CHANNEL)
#define SEES_SLOT (ROLE_READ | ROLE_ADMIN) /* no limited tokens: its digest and counts cover all channels */
#define SEES_JOB (ROLE_ADMIN | ROLE_DELETE | ACCESS_IN_BODY) /* limited tokens see only their own jobs */
#define SEES_CONSUMER (ROLE_READ | ROLE_DELETE | ROLE_ADMIN | ACCESS_IN_BODY)
#define SEES_RULE (ROLE_READ | ROLE_DELETE | ROLE_ADMIN | ACCESS_IN_BODY)
#define PUBLIC (ACCESS_OPEN | ACCESS_ANY_HOST)

/* The first matching path wins, so a path that ends in fixed text must come before one with a {placeholder} there.
 *
 * A proxy may repeat a DELETE or a PUT, so a delete that depends on the moment must be a POST. A '#' or '?' in an id
 * cuts a URL short, so a path that ends in {channel_id} must change nothing. */
const struct route routes[] = {
    {"GET", "/livez", "livez", livez_run, PUBLIC, .offers = {MEDIA_TEXT, MEDIA_JSON}, .is_always_served = true},
    {"GET", "/readyz", "readyz", readyz_run, PUBLIC, .offers = {MEDIA_TEXT, MEDIA_JSON},
     .parameters = "verbose exclude maintenance", .is_always_served = true},
    {"GET", "/metrics", "metrics", metrics_run, ROLE_METRICS | ROLE_ADMIN | ACCESS_NO_CHANNEL,
     .offers = {MEDIA_METRICS}},
    {"GET", "/version", "version", version_run, ACCESS_OPEN, .offers = JSON},
    {"GET", "/openapi.json", "openapi", openapi_run, PUBLIC, .offers = JSON},
    {"GET", "/", "ui", ui_run, PUBLIC, .offers = {MEDIA_HTML}},
    {"GET", "/ui/", "ui", ui_run, PUBLIC, .offers = {MEDIA_HTML}},
    {"GET", "/ui", "ui", ui_run, PUBLIC, .offers = {MEDIA_HTML}},
    {"GET", "/ui/{file}", "ui", ui_file_run, PUBLIC, .offers = {MEDIA_SCRIPT, MEDIA_CSS, MEDIA_SVG}},

    {"POST", CHANNEL "/messages", "send", send_run, ROLE_WRITE, .offers = JSON, SENDS,
     .parameters = "from_uid client_msg_no expected_last_seq timestamp ttl", .takes = TAKES_JSON | TAKES_RAW,
     .members = MESSAGE_MEMBERS " lease", .takes_if_match = true, .takes_idempotency_key = true, .needs_queue_space = true,
     .takes_null = true},
    {"GET", CHANNEL "/messages", "read", messages_run, ROLE_READ, .offers = JSON, READS,
     .parameters = READ_PARAMETERS, .may_begin_export = true},
    {"DELETE", CHANNEL "/messages", "delete_range", delete_range_run, ROLE_DELETE, .offers = JSON, DELETES,
     .parameters = "start_seq end_seq " DELETE_OPTIONS, .takes_if_match = true},
    {"POST", CHANNEL "/messages:batch", "send_batch", batch_channel_run, ROLE_WRITE, SENDS,
     .offers = {MEDIA_JSON, MEDIA_NDJSON}, .parameters = "atomic dry_run", .takes = TAKES_JSON | TAKES_NDJSON,
     .members = "messages", .message_members = BATCH_MEMBERS, .takes_if_match = true, .takes_null = true},
    {"GET", CHANNEL "/messages:tail", "tail", tail_run, ROLE_READ,
     .offers = {MEDIA_EVENTS, MEDIA_NDJSON}, .parameters = "position after_seq consistency max_staleness min_index"},
    {"GET", "/v1/changes", "changes", feed_run, ROLE_READ | ACCESS_IN_BODY, .offers = {MEDIA_NDJSON, MEDIA_EVENTS},
     .parameters = "channel_type channel_prefix slots from cursor"},
    {"GET", CHANNEL "/messages:export", "export", export_run, ROLE_READ, .offers = {MEDIA_NDJSON}, .exports = true,
     .parameters = "start_seq end_seq consistency max_staleness min_index"},
    {"GET", CHANNEL "/messages:find", "find", message_find_run, ROLE_READ, READS,
     .offers = {MEDIA_JSON, MEDIA_RAW}, .parameters = OWN_ID " consistency max_staleness min_index"},
    {"POST", CHANNEL "/messages:edit", "edit", edit_by_id_run, ROLE_DELETE, .offers = JSON,
     .parameters = OWN_ID " expected_version erase " DELETE_ORIGIN, .takes = TAKES_JSON | TAKES_RAW,
     .members = "payload payload_encoding expected_version erase " DELETE_ORIGIN, .takes_if_match = true,
     .needs_queue_space = true},
    {"GET", CHANNEL "/messages:answer", "find_answer", answer_find_run, ROLE_READ, .offers = JSON, READS,
     .parameters = "question_seq from_uid client_msg_no"},
    {"POST", CHANNEL "/messages:answer", "begin_answer", answer_begin_run, ROLE_WRITE, .offers = JSON, .takes = TAKES_JSON,
     .members = "payload payload_encoding from_uid client_msg_no timestamp state question_seq lease resume",
     .needs_queue_space = true},
    {"POST", CHANNEL "/messages/{message_seq}:append", "append", append_run, ROLE_WRITE, .offers = JSON,
     .takes = TAKES_JSON, .members = "offset text", .needs_queue_space = true},
    {"POST", CHANNEL "/messages/{message_seq}:close", "close", close_run, ROLE_WRITE, .offers = JSON,
     .takes = TAKES_JSON, .members = "state offset text payload payload_encoding", .needs_queue_space = true},
    {"GET", CHANNEL "/messages/{message_seq}", "read_one", message_run, ROLE_READ, READS,
     .offers = {MEDIA_JSON, MEDIA_RAW}, .parameters = "consistency max_staleness min_index"},
    {"PUT", CHANNEL "/messages/{message_seq}", "edit", edit_run, ROLE_DELETE, .offers = JSON,
     .parameters = "expected_version erase " DELETE_ORIGIN, .takes = TAKES_JSON | TAKES_RAW,
     .members = "payload payload_encoding expected_version erase " DELETE_ORIGIN, .takes_if_match = true,
     .needs_queue_space = true},
    {"DELETE", CHANNEL "/messages/{message_seq}", "delete_one", delete_one_run, ROLE_DELETE, .offers = JSON, DELETES,
     .parameters = DELETE_OPTIONS},
    {"POST", CHANNEL "/deletes", "delete", delete_run, ROLE_DELETE, .offers = JSON, DELETES,
     .takes = TAKES_JSON,
     .members = "start_seq end_seq ranges seqs keep since before clamp " OWN_ID " " DELETE_OPTIONS,
     .takes_if_match = true},
    {"GET", CHANNEL "/deletes", "channel_deletes", channel_deletes_run, ROLE_READ | ROLE_DELETE,
     .offers = LISTED,
     .parameters = "since_index since until operator reason include_automatic limit cursor consistency"},
    {"PUT", CHANNEL "/retention", "set_retention", retention_put_run, ROLE_DELETE, .offers = JSON,
     .takes = TAKES_JSON, .members = "max_age max_messages max_bytes override_rules dry_run", .takes_null = true},
    {"GET", CHANNEL "/retention", "retention", retention_get_run, ROLE_READ | ROLE_DELETE,
     .offers = JSON, .parameters = "consistency max_staleness min_index"},
    {"DELETE", CHANNEL "/retention", "end_retention", retention_delete_run, ROLE_DELETE, .offers = JSON,
     .parameters = "dry_run"},
    {"GET", CHANNEL, "channel", channel_run, ROLE_READ, .offers = JSON, READS,
     .parameters = "consistency max_staleness min_index"},
    {"GET", "/v1/channels", "channels", channels_run, ROLE_READ | ACCESS_IN_BODY,
     .offers = JSON, .may_begin_export = true,
     .parameters =
         "channel_type channel_prefix order include_empty include_first_message slot limit cursor consistency"},
    {"POST", "/v1/channels:sync", "sync", sync_run, ROLE_READ | ACCESS_IN_BODY, .offers = JSON, READS,
     .parameters = "wait", .takes = TAKES_JSON, .members = "channels newest"},
    {"POST", "/v1/messages:batch", "batch", batch_run, ROLE_WRITE | ACCESS_IN_BODY, SENDS,
     .offers = {MEDIA_JSON, MEDIA_NDJSON}, .parameters = "dry_run", .takes = TAKES_JSON | TAKES_NDJSON,
     .members = "messages", .message_members = "channel_type channel_id " BATCH_MEMBERS, .takes_null = true},
    {"GET", "/v1/deletes/{delete_id}/certificate", "delete_certificate", delete_certificate_run,
     ROLE_READ | ROLE_DELETE | ACCESS_IN_BODY, .offers = JSON, .parameters = "wait"},
    {"GET", "/v1/deletes/{delete_id}", "delete_status", delete_status_run, ROLE_READ | ROLE_DELETE | ACCESS_IN_BODY,
     .offers = JSON, .parameters = "wait_for wait"},
    {"GET", "/v1/deletes", "deletes", deletes_run, ROLE_READ | ACCESS_IN_BODY, .offers = LISTED,
     .parameters = "slot since_index channel_type channel_id channel_prefix operator reason include_automatic "
                   "erase since until limit cursor consistency"},

    {"POST", "/v1/messages:search", "search", search_run, ROLE_READ | ACCESS_IN_BODY, .offers = JSON,
     .parameters = "consistency", .takes = TAKES_JSON,
     .members = "words channel_type channel_id channel_prefix channels from_uid payload_member since before limit "
                "max_scanned cursor"},
    {"POST", "/v1/messages:count", "count_selected", selector_count_run, ROLE_READ | ROLE_DELETE | ACCESS_IN_BODY,
     .offers = JSON, .takes = TAKES_JSON, .members = SELECTOR},
    {"POST", "/v1/messages:export", "export_selected", selector_export_run, ROLE_READ | ACCESS_IN_BODY,
     .offers = {MEDIA_NDJSON}, .parameters = "cursor", .takes = TAKES_JSON, .members = SELECTOR, .exports = true},
    {"POST", "/v1/messages:delete", "delete_selected", selector_delete_run, ROLE_DELETE | ACCESS_IN_BODY,
     .offers = JSON,
     .takes = TAKES_JSON, .members = SELECTOR " forget_channels block dry_run erase salt " DELETE_ORIGIN},
    {"DELETE", "/v1/blocks/{from_uid}", "unblock_user", user_unblock_run, ROLE_DELETE, .offers = JSON},
    {"GET", "/v1/blocks", "blocks", blocks_run, ROLE_READ | ROLE_DELETE, .offers = JSON, .parameters = "limit cursor"},
    {"GET", "/v1/marks", "marks", marks_run, ROLE_READ | ROLE_DELETE, .offers = JSON, .parameters = "cursor"},
    {"POST", "/v1/marks", "add_marks", marks_add_run, ROLE_DELETE, .offers = JSON, .takes = TAKES_JSON,
     .members = "marks dry_run"},

    {"PUT", "/v1/retention/{rule}", "set_rule", rule_put_run, ROLE_DELETE | ACCESS_IN_BODY, .offers = JSON,
     .takes = TAKES_JSON, .members = "channel_type channel_prefix all max_age max_messages max_bytes max_idle dry_run"},
    {"DELETE", "/v1/retention/{rule}", "remove_rule", rule_delete_run, ROLE_DELETE | ACCESS_IN_BODY, .offers = JSON},
    {"GET", "/v1/retention", "rules", rules_run, SEES_RULE, .offers = JSON},

    {"PUT", "/v1/admin/holds/{hold}", "set_hold", hold_put_run, ROLE_ADMIN, .offers = JSON, .takes = TAKES_JSON,
     .members = "channel_type channel_id channel_prefix all reason dry_run"},
    {"DELETE", "/v1/admin/holds/{hold}", "lift_hold", hold_delete_run, ROLE_ADMIN, .offers = JSON,
     .parameters = "reason dry_run"},
    {"GET", "/v1/admin/holds", "holds", holds_run, ROLE_ADMIN, .offers = JSON},

    {"PUT", "/v1/consumers/{name}", "set_consumer", consumer_put_run, ROLE_READ | ACCESS_IN_BODY, .offers = JSON,
     .takes = TAKES_JSON, .members = "channel_type channel_prefix cursor"},
    {"GET", "/v1/consumers/{name}", "consumer", consumer_get_run, SEES_CONSUMER, .offers = JSON},
    {"DELETE", "/v1/consumers/{name}", "remove_consumer", consumer_delete_run, ROLE_READ | ROLE_ADMIN | ACCESS_IN_BODY,
     .offers = JSON},
    {"GET", "/v1/consumers", "consumers", consumers_run, SEES_CONSUMER, .offers = JSON},

    {"GET", "/v1/cluster", "cluster", cluster_run, SEES_STATE, .offers = JSON, .parameters = "reports"},
    {"GET", "/v1/slots", "slots", slots_run, SEES_SLOT, .offers = JSON},
    {"GET", "/v1/slots/{slot}", "slot", slot_run, SEES_SLOT, .offers = JSON},
    {"GET", "/v1/slots/{slot}/local", "slot_local", slot_local_run, SEES_SLOT, .offers = JSON},
    {"POST", "/v1/admin/slots/{slot}:transfer-leader", "transfer_leader", transfer_leader_run, ROLE_ADMIN,
     .offers = JSON, .takes = MAYBE_JSON, .members = "to"},

    {"POST", "/v1/admin/leaders:balance", "balance_leaders", leaders_balance_run, ROLE_ADMIN, .offers = JSON,
     .takes = MAYBE_JSON, .members = "dry_run"},
    {"POST", "/v1/admin/log:compact", "compact_log", compact_log_run, ROLE_ADMIN, .offers = JSON,
     .takes = MAYBE_JSON, .members = "slot through_index keep"},
    {"POST", "/v1/admin/slots/{slot}:full-sync", "full_sync", full_sync_run, ROLE_ADMIN, .offers = JSON,
     .takes = TAKES_JSON, .members = "node"},
    {"POST", "/v1/admin/delete-log:collect", "collect_delete_log", collect_delete_log_run, ROLE_ADMIN, .offers = JSON,
     .takes = MAYBE_JSON, .members = "force_floor slot"},
    /* tokens that are limited to some channels are refused: an alarm concerns all channels */
    {"GET", "/v1/alarms", "alarms", alarms_run, ROLE_READ | ROLE_ADMIN, .offers = JSON},
    {"POST", "/v1/alarms/{alarm_id}:clear", "clear_alarm", alarm_clear_run, ROLE_ADMIN, .offers = JSON,
     .takes = MAYBE_JSON},
    {"GET", "/v1/admin/config", "config", config_run, ROLE_ADMIN, .offers = JSON},

    {"POST", "/v1/admin/nodes", "add_node", nodes_add_run, ROLE_ADMIN, .offers = JSON, .takes = TAKES_JSON,
     .members = "name address replaces dry_run"},
    {"POST", "/v1/admin/nodes/{node_id}:drain", "drain_node", nodes_drain_run, ROLE_ADMIN, .offers = JSON,
     .takes = MAYBE_JSON, .members = "dry_run"},
    {"POST", "/v1/admin/nodes/{node_id}:undrain", "undrain_node", nodes_undrain_run, ROLE_ADMIN, .offers = JSON,
     .takes = MAYBE_JSON, .members = "dry_run"},
    {"DELETE", "/v1/admin/nodes/{node_id}", "remove_node", nodes_remove_run, ROLE_ADMIN, .offers = JSON,
     .parameters = "dry_run"},
    {"GET", "/v1/admin/placement", "placement", placement_run, ROLE_ADMIN, .offers = JSON},
    {"POST", "/v1/admin/placement", "plan_placement", placement_plan_run, ROLE_ADMIN, .offers = JSON,
     .takes = MAYBE_JSON, .members = "replica_count dry_run"},

    {"POST", "/v1/admin/upgrade:finalize", "finalize_upgrade", upgrade_finalize_run, ROLE_ADMIN, .offers = JSON,
     .takes = MAYBE_JSON, .members = "dry_run"},
    {"POST", "/v1/admin/checks", "check", check_run, ROLE_ADMIN, .offers = JSON, .takes = MAYBE_JSON,
     .members = "slot"},
    {"POST", "/v1/jobs/{job_id}:cancel", "cancel_job", job_cancel_run, SEES_JOB, .offers = JSON,
     .takes = MAYBE_JSON},
    {"POST", "/v1/erasures", "erase", erase_run, ROLE_DELETE | ACCESS_IN_BODY, .offers = JSON,
     .parameters = "wait resume", .takes = TAKES_JSON,
     .members = SELECTOR " forget_channels block erase salt " DELETE_ORIGIN},
    {"GET", "/v1/erasures/{job_id}/certificate", "erasure_certificate", erasure_certificate_run, SEES_JOB,
     .offers = JSON, .parameters = "wait"},
    {"GET", "/v1/erasures", "erasures", erasures_run, SEES_JOB, .offers = JSON, .parameters = "limit cursor"},
    {"GET", "/v1/jobs", "jobs", jobs_run, SEES_JOB, .offers = JSON, .parameters = "state limit cursor"},
    {"GET", "/v1/jobs/{job_id}/certificate", "job_certificate", job_certificate_run, SEES_JOB,
     .offers = JSON, .parameters = "wait"},
    {"GET", "/v1/jobs/{job_id}", "job", job_run, SEES_JOB, .offers = JSON, .parameters = "wait_for wait"},
    {"POST", "/v1/admin/compactions", "compact", compaction_run, ROLE_ADMIN, .offers = JSON, .takes = MAYBE_JSON,
     .members = "family node"},
    {"GET", "/v1/admin/backup", "backup", backup_run, ROLE_ADMIN, .offers = {MEDIA_RAW},
     .parameters = "since_index slot", .exports = true},
    {"POST", "/v1/admin/backup:confirm", "confirm_backup", backup_confirm_run, ROLE_ADMIN, .offers = JSON,
     .takes = TAKES_JSON, .members = "cluster_id full ended_at schedule_indexes place stamp"},
    {"POST", "/v1/admin/backup:start-schedule", "start_schedule", schedule_start_run, ROLE_ADMIN, .offers = JSON,
     .takes = TAKES_JSON, .members = "cluster_id kept_days place stamp new_stamp"},
    {"POST", "/v1/admin/backup:end-schedule", "end_schedule", schedule_end_run, ROLE_ADMIN, .offers = JSON,
     .takes = TAKES_JSON, .members = "cluster_id"},
    {"POST", "/v1/admin/old-data:confirm-erased", "confirm_old_data", old_data_erased_run, ROLE_ADMIN, .offers = JSON,
     .takes = TAKES_JSON, .members = "cluster_id"},

    {"POST", "/message/send", "wukong_send", wukong_send_run, ROLE_WRITE | ACCESS_IN_BODY, .offers = JSON, SENDS,
     .takes = TAKES_JSON, .takes_null = true, .needs_queue_space = true, WUKONG,
     .members = "channel_id channel_type from_uid client_msg_no payload header setting topic expire "
                WUKONG_UNSUPPORTED_IN_SEND},
    {"POST", "/channel/messagesync", "wukong_sync", wukong_sync_run, ROLE_READ | ACCESS_IN_BODY, .offers = JSON, READS,
     .takes = TAKES_JSON, .takes_null = true, WUKONG,
     .members = "login_uid channel_id channel_type start_message_seq end_message_seq limit pull_mode "
                WUKONG_STREAMS_IN_SYNC},
    {"GET", "/channel/max_message_seq", "wukong_max_seq", wukong_max_seq_run, ROLE_READ | ACCESS_IN_BODY, READS,
     .offers = JSON, .parameters = "channel_id channel_type login_uid", WUKONG},
    {"GET", "/health", "wukong_health", wukong_health_run, PUBLIC, .offers = JSON, .is_always_served = true, WUKONG},
    {"POST", "/messages/deleteRange", "wukong_delete", wukong_delete_range_run, ROLE_DELETE | ACCESS_IN_BODY, DELETES,
     .offers = JSON, .takes = TAKES_JSON,
     .members = "login_uid channel_id channel_type start_msg_seq end_msg_seq start_message_seq end_message_seq",
     WUKONG},
};
/* clang-format on */

static_assert(ARRAY_LEN(routes) < STATS_ROUTES_MAX, "raise STATS_ROUTES_MAX: each route needs counters");
const uint32_t routes_count = ARRAY_LEN(routes);
