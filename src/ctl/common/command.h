/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: the types of the command table, the context that each command receives, and the functions that
 * commands share. Thread: main. */
#ifndef CTL_COMMAND_H
#define CTL_COMMAND_H

#include "base/buf.h"
#include "base/channel.h"
#include "base/ranges.h"
#include "client/client.h"
#include "client/access.h"
#include "text/flags.h"
#include "ctl/ctl.h"
#include "text/jtree.h"

struct jvalue;

enum { CTL_WORDS_MAX = 1 + DELETE_RANGES_MAX }; /* a channel, and the ranges of one delete */

/* The values of all flags. A command accepts only the flags that its row in ctl_commands lists. */
struct ctl_flags {
    struct flag_list servers;
    const char *token, *output;
    const char *ca_file;
    uint64_t timeout_ms;
    bool is_help, is_insecure, is_quiet, is_yes, is_dry_run, is_all, is_raw, is_wide, is_clamped, is_ready;
    bool is_of_schedule, wants_stamp;
    const char *place;
    uint64_t stamp; /* 0: none */
    bool is_lagging, is_erasing, is_purged, is_no_wait, forces_floor, is_blocking, is_forgetting;
    bool overrides_rules, has_override_rules, adjusts_times;
    uint64_t limit, from_seq, to_seq, after_seq, keep, slot;
    uint64_t expected_last_seq, connections, batch, through_index;
    uint64_t min_lag, wait_ms, watch_ms, count, channel_type;
    bool has_from_seq, has_to_seq, has_after_seq, has_keep;
    bool is_recent, omits_empty, has_slot, has_expected_last_seq, has_limit, has_channel_type;
    bool has_through_index, has_wait, has_watch, has_count, is_following, includes_automatic;
    const char *consistency, *from_uid, *client_msg_no, *sent_before, *encoding;
    const char *reason, *operator_name, *before, *channel;
    const char *file, *manifest, *base; /* file: NULL is standard output */
    const char *since, *until, *channel_prefix, *channel_id, *users_file;
    const char *own_prefix, *payload_member;
    bool forces_prefix;
    const char *keys, *salt;
    bool is_verbose;
    const char *to_node; /* the value of --to: a node's name or id */
    const char *state, *cursor, *slots;
    const char *ttl, *max_age, *max_idle;
    uint64_t max_messages, max_bytes;
    bool is_from_start, is_confirmed;
    uint64_t expected_version; /* 0: not given */
    struct flag_list data_dirs;
};

/* The context of one run of lethectl. Each command receives it. */
struct ctl {
    struct ctl_flags flags;
    struct client_access access;
    struct client *client;            /* owned */
    const char *words[CTL_WORDS_MAX]; /* the arguments: the command line without the command's name and flags */
    size_t words_count;
    uint64_t to_node_id; /* the id of the node that --to names; 0: not given */
    bool is_json;        /* -o json or -o ndjson */
    bool is_ndjson, is_csv;
    json_t *user_lines; /* owned; the line of each name of --from-uids, once ctl_read_users has read them */
    bool begins_export; /* the next ctl_get or ctl_get_messages tells the server so, and clears this */
};

struct ctl_command {
    const char *name;            /* one or two words */
    const char *arguments;       /* for the usage line */
    size_t words_min, words_max; /* how many arguments it accepts */
    const char *flags;           /* names of the accepted flags, with a space before and after each */
    const char *help;            /* lists of commands show only the text before the first semicolon */
    int (*run)(struct ctl *ctl);
    bool supports_csv;
};

extern const struct ctl_command ctl_commands[];
extern const size_t ctl_commands_count;

/* A heading in the help. The group has the rows of ctl_commands from `first` up to the next group. */
struct ctl_group {
    const char *first, *title;
};
extern const struct ctl_group ctl_groups[];
extern const size_t ctl_groups_count;

/* Finds the command that the user has typed at the start of `words`, or returns NULL. A command's name has one word
 * ("backup") or two ("backup verify"). *ret_name_words is set to that number; the arguments follow the name. */
const struct ctl_command *ctl_find_command(int count, char *const *words, int *ret_name_words);

/* Each of these runs the command of the same name, after its flags and the number of its arguments have been
 * checked. The command's row in commands.c gives the meaning of each argument in ctl->words. */
int ctl_run_status(struct ctl *ctl);
int ctl_run_tail(struct ctl *ctl);
int ctl_run_changes(struct ctl *ctl);
int ctl_run_consumer_list(struct ctl *ctl);
int ctl_run_consumer_show(struct ctl *ctl);
int ctl_run_consumer_set(struct ctl *ctl);
int ctl_run_consumer_remove(struct ctl *ctl);
int ctl_run_retention_list(struct ctl *ctl);
int ctl_run_retention_set(struct ctl *ctl);
int ctl_run_retention_show(struct ctl *ctl);
int ctl_run_retention_limit(struct ctl *ctl);
int ctl_run_retention_reset(struct ctl *ctl);
int ctl_run_retention_remove(struct ctl *ctl);
int ctl_run_hold_list(struct ctl *ctl);
int ctl_run_hold_set(struct ctl *ctl);
int ctl_run_hold_lift(struct ctl *ctl);
int ctl_run_node_add(struct ctl *ctl);
int ctl_run_node_replace(struct ctl *ctl);
int ctl_run_node_drain(struct ctl *ctl);
int ctl_run_node_undrain(struct ctl *ctl);
int ctl_run_node_remove(struct ctl *ctl);
int ctl_run_replica_set_count(struct ctl *ctl);
int ctl_run_placement_show(struct ctl *ctl);
int ctl_run_upgrade_finalize(struct ctl *ctl);
int ctl_run_leader_balance(struct ctl *ctl);
int ctl_run_backup(struct ctl *ctl);
int ctl_run_backup_record(struct ctl *ctl);
int ctl_run_backup_verify(struct ctl *ctl);
int ctl_run_backup_start_schedule(struct ctl *ctl);
int ctl_run_backup_end_schedule(struct ctl *ctl);
int ctl_run_old_data_confirm_erased(struct ctl *ctl);
int ctl_run_alarm_list(struct ctl *ctl);
int ctl_run_alarm_clear(struct ctl *ctl);
int ctl_run_health(struct ctl *ctl);
int ctl_run_node_list(struct ctl *ctl);
int ctl_run_slot_list(struct ctl *ctl);
int ctl_run_leader_transfer(struct ctl *ctl);
int ctl_run_send(struct ctl *ctl);
int ctl_run_edit(struct ctl *ctl);
int ctl_run_channel_list(struct ctl *ctl);
int ctl_run_get(struct ctl *ctl);
int ctl_run_search(struct ctl *ctl);
int ctl_run_delete(struct ctl *ctl);
int ctl_run_erasure_list(struct ctl *ctl);
int ctl_run_delete_log_list(struct ctl *ctl);
int ctl_run_delete_log_show(struct ctl *ctl);
int ctl_run_certificate_get(struct ctl *ctl);
int ctl_run_certificate_verify(struct ctl *ctl);
int ctl_run_key_list(struct ctl *ctl);
int ctl_run_erase_drill(struct ctl *ctl);
int ctl_run_import(struct ctl *ctl);
int ctl_run_export(struct ctl *ctl);
int ctl_run_erase(struct ctl *ctl);
int ctl_run_user_unblock(struct ctl *ctl);
int ctl_run_messages_count(struct ctl *ctl);
int ctl_run_messages_export(struct ctl *ctl);
int ctl_run_messages_delete(struct ctl *ctl);
int ctl_run_replica_list(struct ctl *ctl);
int ctl_run_check(struct ctl *ctl);
int ctl_run_raft_log_compact(struct ctl *ctl);
int ctl_run_delete_log_collect(struct ctl *ctl);
int ctl_run_full_sync(struct ctl *ctl);

/* ---- call.c ---------------------------------------------------------------------------------- */

/* Prints on stderr. Terminal control characters are replaced by escape sequences. */
void ctl_print_stderr(const char *format, ...) PRINTF_LIKE(1, 2);
/* Prints exactly one line on stderr: line ends in the text are escaped too. */
void ctl_print_line(const char *format, ...) PRINTF_LIKE(1, 2);
/* Prints "lethectl: ..." as a line on stderr, like ctl_print_line, and returns code. */
int ctl_fail(int code, const char *format, ...) PRINTF_LIKE(2, 3);
/* Prints a line like ctl_fail, for a warning or advice that does not decide the exit code. */
void ctl_notice(const char *format, ...) PRINTF_LIKE(1, 2);
/* Sends a request. Returns CTL_OK for a 2xx status. Otherwise prints the error, and returns its exit code. */
int ctl_call(struct ctl *ctl, const struct client_request *request, struct client_reply *reply);
/* The exit codes for an error of client_call and for the status of a reply. */
int ctl_code_of_error(enum err err);
int ctl_code_of_status(int status);
/* Gets a JSON document, which the caller frees. Prints errors. */
int ctl_get(struct ctl *ctl, const char *path, json_t **ret_json);
/* Like ctl_get, for a document with messages. It is parsed with client/json.h, which keeps the bytes of payloads. */
int ctl_get_messages(struct ctl *ctl, const char *path, struct jvalue **ret_json);
/* Like ctl_get, for a command that asks again and again while it waits. A 503 is retried for five seconds, so that the
 * election of a leader does not end the wait. */
int ctl_poll(struct ctl *ctl, const char *path, json_t **ret_json);
/* Like ctl_call, for a request that may be repeated. For as long as ctl_poll, it repeats it after a 503, after an
 * unknown outcome, and at the next server if a node lacks the route. */
int ctl_call_patiently(struct ctl *ctl, const struct client_request *request, struct client_reply *reply);
/* Like ctl_get, but prints no errors. Returns the HTTP status, or 0 if there was no valid reply. *ret_json is set
 * only with status 200. */
int ctl_get_quietly(struct ctl *ctl, const char *path, json_t **ret_json);
/* Gets a JSON document without printing errors, and waits at most timeout_ms for each server (0: --timeout). Returns
 * the HTTP status, not an exit code, or 0 if there was no valid reply. *ret_json is set only with status 200. */
int ctl_get_quietly_within(struct ctl *ctl, const char *path, uint32_t timeout_ms, json_t **ret_json);
/* Prints a line for each node that a reply lists as `unreachable`, and whose data it therefore lacks. Returns
 * CTL_UNREACHABLE if there is one. */
int ctl_report_unreachable(const json_t *root);
/* Returns why a node is not ready or has sent no report, or NULL if it is ready. `cluster` is the reply to
 * CTL_CLUSTER_REPORTS_PATH, and `node` one of its nodes. The text is borrowed from them. */
const char *ctl_node_problem(const json_t *cluster, const json_t *node);
#define CTL_CLUSTER_REPORTS_PATH "/v1/cluster?reports=true"
/* Sends a request that changes something, with a JSON body (NULL: none). It is not repeated if it may have been
 * applied. Frees the body. On success, sets *ret_json to the JSON of the reply, which the caller frees. The value of
 * the reply's Location header is appended to ret_location, unless that is NULL. Prints errors. */
int ctl_send(struct ctl *ctl, enum client_method method, const char *path, json_t *body, struct buf *ret_location,
             json_t **ret_json);
/* Writes bytes to stdout unchanged, except that control characters are escaped if stdout is a terminal. If the write
 * fails, prints an error and returns CTL_LOCAL_ERROR. */
int ctl_write(struct bytes bytes);
int ctl_write_and_free(struct buf *text); /* like ctl_write, and frees text */
/* Appends a JSON document in the output format that the user has chosen. With `-o json`, it is indented. With `-o
 * ndjson` (one JSON value per line), `list` names an array in the document, such as "jobs", and only its items are
 * appended, one per line. If `list` is NULL, the whole document becomes one line. If `list` is given and the document
 * is not valid JSON, -o ndjson appends nothing. */
void ctl_append_json(const struct ctl *ctl, struct bytes json, const char *list, struct buf *out);
/* Like ctl_append_json, but writes to stdout. */
int ctl_write_json(const struct ctl *ctl, struct bytes json, const char *list);
/* Like ctl_append_json and ctl_write_json, for a jansson tree. */
void ctl_append_tree(const struct ctl *ctl, const json_t *tree, const char *list, struct buf *out);
int ctl_write_tree(const struct ctl *ctl, const json_t *tree, const char *list);
/* Gets `path` page by page, and calls on_item for at most `limit` items of the JSON array named `list`. Stops if
 * on_item returns an error. *ret_has_more_items (may be NULL) is set to whether the list has more items. */
int ctl_each_list_item(struct ctl *ctl, const char *path, const char *list, uint64_t limit,
                       int (*on_item)(const json_t *item, void *arg), void *arg, bool *ret_has_more_items);
/* Gets a list page by page in the format that -o selects (ndjson or csv), and writes each page as it arrives. Stops
 * after --limit items. */
int ctl_write_lines(struct ctl *ctl, const char *path, const char *list);

/* ---- parse.c --------------------------------------------------------------------------------- */

struct ctl_channel {
    uint8_t type;
    const char *id; /* borrowed from the text */
};
/* Parses a slot number. Prints an error and returns CTL_USAGE if text is not valid. */
int ctl_parse_slot(const char *text, uint64_t *ret_slot);
/* Converts a node's id or name to its id. A name is looked up on a server. If several members have the name, one
 * that is not leaving the cluster is preferred. Prints errors. */
int ctl_find_node(struct ctl *ctl, const char *text, uint64_t *ret_id);
/* Parses "2/room-1". The id may contain slashes. */
MUST_USE enum err ctl_parse_channel(const char *text, struct ctl_channel *ret_channel, struct why *why);
/* Parses "7" or "100-200"; both ends are inclusive. */
MUST_USE enum err ctl_parse_range(const char *text, uint64_t *ret_start, uint64_t *ret_end, struct why *why);
/* Appends "/v1/channels/2/room%2F1" and suffix. */
void ctl_channel_path(const struct ctl_channel *channel, const char *suffix, struct buf *path);
/* Returns CTL_USAGE, and prints why, if a command that can name one message by --client-msg-no has only the flags that
 * go with it. */
int ctl_check_own_id(const struct ctl_flags *flags);
/* Appends the path that reads one message: by --client-msg-no if that is given, and otherwise by seq. */
void ctl_message_path(const struct ctl_flags *flags, const struct ctl_channel *channel, uint64_t seq, struct buf *path);
/* Builds a JSON selector from the flags --from-uid, --channel-type and so on. The caller frees it. Validation is
 * left to the server. Prints errors. */
int ctl_build_selector(struct ctl *ctl, json_t **ret_selector);
/* Returns whether the first word of the line is y or yes, in upper or lower case. */
bool ctl_is_yes(const char *line);

#endif
