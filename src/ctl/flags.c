/* SPDX-License-Identifier: Apache-2.0 */
/* Defines the command-line flags of all lethectl commands in one table. Parsing, help, shell completion and the manual
 * page use this table. */
#include "ctl/flags.h"

#include <string.h>

#include "text/words.h"

enum { DAY_MS = 24 * 3600 * 1000 };

/* clang-format off */
const struct ctl_flag_text ctl_flag_texts[] = {
    {"send", "from-uid", "sender of the message"},
    {"send", "client-msg-no", "idempotency key: a message with the same NO and sender is stored once within dedup.window"},
    {"edit", "erase", "start to purge the old payload from the data files now; backups keep it"},
    {"channel list", "channel-type", "only channels of this type"},
    {"channel list", "channel-prefix", "only channels whose id starts with TEXT"},
    {"get", "limit", "show at most N messages (default without a range: 50)"},
    {"search", "limit", "show at most N messages (default: 20)"},
    {"tail", "limit", "first show at most N stored messages (default: 10)"},
    {"changes", "follow", "continue with new changes"},
    {"import", "yes", "import the file's retention settings even if they delete messages at once"},
    {"export", "all", "export all channels, or those of --channel-type and --channel-prefix"},
    {"export", "start-seq", "start at this seq in each channel"},
    {"export", "end-seq", "end at this seq in each channel"},
    {"export", "wait", "wait at most TIME for an open message to end, and then export open ones as they are (default: 2m)"},
    {"delete", "all", "delete all messages of the channel"},
    {"delete-log list", "limit", "show at most N deletes (default: the newest 100; with -o ndjson or csv, all)"},
    {"delete-log list", "since", "start at this time: 2026-01-31 (in UTC), 2026-01-31T09:30Z, milliseconds since 1970, or relative like -1h"},
    {"delete-log list", "reason", "only deletes with this reason"},
    {"delete-log list", "operator", "only deletes of this operator"},
    {"delete-log list", "erase", "only erasures"},
    {"delete-log show", "wait", "wait at most TIME until all replicas have applied the delete (--wait alone: 5m)"},
    {"delete-log collect", "all", "all slots"},
    {"delete-log collect", "wide", "also show the slots that are unchanged"},
    {"erase", "from-uid", "the same as USER"},
    {"erase", "file", "save the certificate in FILE, and its salt in FILE.salt"},
    {"erase", "own-prefix", "also erase the user's own channels, whose ids start with TEXT: their names, and all that anyone wrote there"},
    {"erase", "wait", "stop waiting after TIME (--wait alone: 5m), and say what is open; the erasure continues. Default: no limit"},
    {"erase", "verbose", "also show what an erasure does not reach, and the nodes that have signed"},
    {"erase", "since", "only messages from TIME on: 2026-01-31 (in UTC), 2026-01-31T09:30Z, or milliseconds since 1970"},
    {"erase", "before", "only messages older than TIME: 2026-01-31 (in UTC), 2026-01-31T09:30Z, or milliseconds since 1970"},
    {"retention set", "all", "apply to all channels; needed if there is no other condition"},
    {"hold set", "all", "hold all channels; needed if there is no other condition"},
    {"hold set", "reason", "why the messages must be kept"},
    {"hold lift", "reason", "why the hold may end"},
    {"consumer set", "cursor", "confirm all changes up to this cursor, from 'changes'"},
    {"certificate verify", "from-uid", "check that the erasure was for this user"},
    {"certificate verify", "from-uids", "check that the erasure was for the users in FILE, one in each line"},
    {"certificate verify", "channel-type", "check that the erasure was for channels of this type"},
    {"certificate verify", "since", "check that the erasure was for the messages from TIME on"},
    {"certificate verify", "before", "check that the erasure was for the messages older than TIME"},
    {"certificate verify", "channel-id", "check that the erasure was for channels with this id"},
    {"certificate verify", "channel-prefix", "check that the erasure was for channels with this prefix"},
    {"certificate verify", "own-prefix", "check that the user's own channels were those with this prefix"},
    {"erase-drill", "wait", "wait at most TIME for each step (default: 10m)"},
    {"status", "wide", "show all replicas that lag, not only the worst 10"},
    {"health", "wait", "wait at most TIME until the cluster is healthy, as 'status' judges it (--wait alone: 5m)"},
    {"check", "wide", "also show the slots whose replicas are equal"},
    {"raft-log compact", "all", "all slots"},
    {"raft-log compact", "keep", "keep the newest N applied entries of each log (default: 0)"},
    {"raft-log compact", "wide", "show a row for each replica, not only the totals"},
    {"backup record", "stamp", "the stamp of this backup, from 'backup start-schedule --new-stamp'"},
    {"job list", "limit", "show at most N jobs (default: 100; with --state, all)"},
};
/* clang-format on */
const size_t ctl_flag_texts_count = ARRAY_LEN(ctl_flag_texts);

/* The `set` function of --file: stores its value. "-" becomes NULL, which means standard output. */
static enum err set_file(const struct flag *flag, const char *text, struct why *why)
{
    (void)why;
    *(const char **)flag->target = strcmp(text, "-") == 0 ? NULL : text;
    return OK;
}

void ctl_flags_fill(struct ctl_flag_table *table, struct ctl_flags *flags)
{
    /* The columns are: the name, the short letter or 0, the kind of value, the variable that gets the value, the
     * value's placeholder in the help, and the help text. Options follow: .min and .max limit a number, .is_given
     * records that the flag was used, .last_wins allows it to be repeated, and .set is a parser of its own. */
    /* clang-format off */
    const struct flag rows[] = {
        FLAG("server", 's', LIST, &flags->servers, "HOST:PORT,...", "servers to try in turn; degraded and silent ones come last (default: $LETHE_SERVER, or else 127.0.0.1:5001)"),
        FLAG("token", 0, TEXT, &flags->token, "TOKEN", "access token (default: $LETHE_TOKEN)", .last_wins = true),
        FLAG("cacert", 0, TEXT, &flags->ca_file, "FILE", "CA certificates for HTTPS servers, in PEM format (default: $LETHE_CACERT, or else the system's)", .last_wins = true),
        FLAG("insecure", 0, SWITCH, &flags->is_insecure, NULL, "do not verify the certificates of HTTPS servers"),
        FLAG("timeout", 0, TIME, &flags->timeout_ms, "TIME", "time limit of each request (default: 30s)", .min = 1, .max = DAY_MS, .last_wins = true),
        FLAG("output", 'o', TEXT, &flags->output, "FORMAT", "table, json, ndjson (one line per item), or csv (only for delete-log list)", .last_wins = true),
        FLAG("quiet", 'q', SWITCH, &flags->is_quiet, NULL, "do not show progress"),
        FLAG("help", 'h', SWITCH, &flags->is_help, NULL, "show help for a command"),
        FLAG("limit", 'n', NUMBER, &flags->limit, "N", "show at most N", .min = 1, .max = 1000000000, .is_given = &flags->has_limit),
        FLAG("start-seq", 0, NUMBER, &flags->from_seq, "SEQ", "start at this seq", .min = 1, .is_given = &flags->has_from_seq),
        FLAG("end-seq", 0, NUMBER, &flags->to_seq, "SEQ", "end at this seq", .min = 1, .is_given = &flags->has_to_seq),
        FLAG("after-seq", 0, NUMBER, &flags->after_seq, "SEQ", "show all messages after this seq; without -f, you can limit them with -n", .is_given = &flags->has_after_seq),
        FLAG("consistency", 0, TEXT, &flags->consistency, "LEVEL", "linearizable, or local, which may miss recent changes (default: linearizable)"),
        FLAG("raw", 0, SWITCH, &flags->is_raw, NULL, "write only the payload, as bytes; needs exactly one SEQ"),
        FLAG("wide", 0, SWITCH, &flags->is_wide, NULL, "show whole payloads"),
        FLAG("recent", 0, SWITCH, &flags->is_recent, NULL, "order by the last message, the latest first; needs --channel-prefix"),
        FLAG("no-empty", 0, SWITCH, &flags->omits_empty, NULL, "leave out channels without messages; needs --channel-prefix"),
        FLAG("slot", 0, NUMBER, &flags->slot, "N", "only this slot", .max = 4095, .is_given = &flags->has_slot),
        FLAG("since", 0, TEXT, &flags->since, "TIME", "only messages from TIME on: 2026-01-31 (in UTC), 2026-01-31T09:30Z, milliseconds since 1970, or relative like -1h"),
        FLAG("until", 0, TEXT, &flags->until, "TIME", "end at this time, in the same forms; a date includes its whole day"),
        FLAG("all", 0, SWITCH, &flags->is_all, NULL, "select all messages of the cluster; needed if there is no other condition"),
        FLAG("include-automatic", 0, SWITCH, &flags->includes_automatic, NULL, "also list expiries and edits; --operator and --reason imply it"),
        FLAG("ready", 0, SWITCH, &flags->is_ready, NULL, "check that the servers are ready for requests, not only alive"),
        FLAG("file", 0, TEXT, &flags->file, "FILE", "write to this file (default: standard output)", .set = set_file),
        FLAG("manifest", 0, TEXT, &flags->manifest, "FILE", "also write a small description of the backup to this file, for --base"),
        FLAG("base", 0, TEXT, &flags->base, "FILE", "write a differential backup, with the changes after this full backup; its manifest is enough"),
        FLAG("schedule", 0, SWITCH, &flags->is_of_schedule, NULL, "the backup is one of the schedule, so the deletes that it knows of may get certificates"),
        FLAG("place", 0, TEXT, &flags->place, "NAME", "any name for the place of the schedule's backups; those in other places release no certificate"),
        FLAG("stamp", 0, NUMBER, &flags->stamp, "N", "the highest stamp of a backup in the place; the cluster refuses a place that does not fit its record", .max = INT64_MAX),
        FLAG("new-stamp", 0, SWITCH, &flags->wants_stamp, NULL, "print a stamp, to store with the backup that was just downloaded; nothing if the disks are full"),
        FLAG("from-uid", 0, TEXT, &flags->from_uid, "UID", "only messages of this user"),
        FLAG("client-msg-no", 0, TEXT, &flags->client_msg_no, "NO", "in place of SEQ: the newest message that was sent with this id"),
        FLAG("sent-before", 0, TEXT, &flags->sent_before, "TIME", "search for --client-msg-no only among the messages older than TIME"),
        FLAG("expected-last-seq", 0, NUMBER, &flags->expected_last_seq, "SEQ", "store only if SEQ is the channel's last seq", .is_given = &flags->has_expected_last_seq),
        FLAG("expected-version", 0, NUMBER, &flags->expected_version, "N", "edit only if the message still has version N; each edit raises the version", .min = 1),
        FLAG("encoding", 0, TEXT, &flags->encoding, "FORMAT", "how TEXT is encoded: utf8, json or base64 (default: utf8)"),
        FLAG("ttl", 0, TEXT, &flags->ttl, "TIME", "delete the message after TIME, such as 30s or 24h"),
        FLAG("max-age", 0, TEXT, &flags->max_age, "TIME", "delete messages that are older than TIME, such as 30d"),
        FLAG("max-messages", 0, NUMBER, &flags->max_messages, "N", "keep the newest N messages of a channel", .min = 1),
        FLAG("max-size", 0, SIZE, &flags->max_bytes, "SIZE", "keep the newest messages of a channel whose payloads fit into SIZE, such as 1GiB", .min = 1),
        FLAG("adjust-times", 0, SWITCH, &flags->adjusts_times, NULL, "give a message that is older than the last one of its channel that one's time, instead of refusing it"),
        FLAG("override-rules", 0, SWITCH, &flags->overrides_rules, NULL, "use only these limits, even if a rule has lower ones; without a limit, keep the messages forever", .is_given = &flags->has_override_rules),
        FLAG("max-idle", 0, TEXT, &flags->max_idle, "TIME", "delete all messages of a channel TIME after its last one"),
        FLAG("keep", 0, NUMBER, &flags->keep, "N", "delete all but the newest N messages", .is_given = &flags->has_keep),
        FLAG("before", 0, TEXT, &flags->before, "TIME", "only messages older than TIME: 2026-01-31 (in UTC), 2026-01-31T09:30Z, milliseconds since 1970, or relative like -1h"),
        FLAG("channel-type", 0, NUMBER, &flags->channel_type, "N", "only in channels of this type", .max = 255, .is_given = &flags->has_channel_type),
        FLAG("channel-prefix", 0, TEXT, &flags->channel_prefix, "TEXT", "only in channels whose id starts with TEXT"),
        FLAG("channel-id", 0, TEXT, &flags->channel_id, "ID", "only in channels with exactly this id"),
        FLAG("payload-member", 0, TEXT, &flags->payload_member, "NAME", "look only in this member of JSON payloads"),
        FLAG("from-uids", 0, TEXT, &flags->users_file, "FILE", "only messages of the users in FILE, one in each line, in UTF-8"),
        FLAG("own-prefix", 0, TEXT, &flags->own_prefix, "TEXT", "also all that anyone wrote in the user's own channels, whose ids start with TEXT, such as customers/ann/"),
        FLAG("force-prefix", 0, SWITCH, &flags->forces_prefix, NULL, "accept an --own-prefix that does not have the user's name between '/' or ':'"),
        FLAG("forget-channels", 0, SWITCH, &flags->is_forgetting, NULL, "also remove the channels that are left empty, with their names and limits"),
        FLAG("block", 0, SWITCH, &flags->is_blocking, NULL, "also refuse new messages of the user, until 'user unblock'; needs exactly one user"),
        FLAG("clamp", 0, SWITCH, &flags->is_clamped, NULL, "allow a range to end after the last message"),
        FLAG("erase", 0, SWITCH, &flags->is_erasing, NULL, "start to purge the messages from the data files now, not within erasure.deadline; backups keep them"),
        FLAG("reason", 0, TEXT, &flags->reason, "TEXT", "reason to record in the delete log"),
        FLAG("operator", 0, TEXT, &flags->operator_name, "NAME", "operator to record in the delete log; with a token, it is recorded as TOKEN:NAME"),
        FLAG("dry-run", 0, SWITCH, &flags->is_dry_run, NULL, "show what would be done, without doing it"),
        FLAG("yes", 'y', SWITCH, &flags->is_yes, NULL, "do not ask for confirmation"),
        FLAG("channel", 0, TEXT, &flags->channel, "TYPE/ID", "store all messages in this channel"),
        FLAG("connections", 'c', NUMBER, &flags->connections, "N", "parallel connections (default: 4)", .min = 1, .max = 64),
        FLAG("batch", 0, NUMBER, &flags->batch, "N", "messages per request (default: 500)", .min = 1, .max = 1024),
        FLAG("to", 0, TEXT, &flags->to_node, "NODE", "id or name of the new leader (default: the most up-to-date node)"),
        FLAG("lagging", 0, SWITCH, &flags->is_lagging, NULL, "only replicas that are down, receive a copy, or lag by --min-lag"),
        FLAG("min-lag", 0, NUMBER, &flags->min_lag, "N", "with --lagging: log entries that count as lag (default: 1)", .min = 1),
        FLAG("wait", 0, OPTIONAL_TIME, &flags->wait_ms, "TIME", "stop waiting after TIME (--wait alone: 5m); the job continues. Default: wait until the job ends", .min = 1, .max = DAY_MS, .is_given = &flags->has_wait),
        FLAG("purged", 0, SWITCH, &flags->is_purged, NULL, "show whether the messages are removed from the files of all replicas; with --wait, wait for that"),
        FLAG("confirmed", 0, SWITCH, &flags->is_confirmed, NULL, "show whether all consumers have confirmed the delete; with --wait, wait for that; not with --purged"),
        FLAG("cursor", 0, TEXT, &flags->cursor, "CURSOR", "start at this cursor, from 'changes' or 'consumer show'"),
        FLAG("state", 0, TEXT, &flags->state, "STATE", "only jobs in this state: queued, running, done, held, failed or cancelled; or 'open' for all with work left: unfinished jobs, failed deletes, and deletes that await a purge or a consumer"),
        FLAG("from-start", 0, SWITCH, &flags->is_from_start, NULL, "begin with all stored messages (default: now)"),
        FLAG("slots", 0, TEXT, &flags->slots, "N,START-END,...", "only these slots"),
        FLAG("watch", 0, OPTIONAL_TIME, &flags->watch_ms, "TIME", "repeat at this interval (default: 2s)", .min = 100, .max = DAY_MS, .is_given = &flags->has_watch),
        FLAG("count", 0, NUMBER, &flags->count, "N", "show the status N times", .min = 1, .is_given = &flags->has_count),
        FLAG("follow", 'f', SWITCH, &flags->is_following, NULL, "continue with new messages"),
        FLAG("keys", 0, TEXT, &flags->keys, "FILE", "verify the certificate with the nodes' public keys in FILE, from 'key list'"),
        FLAG("salt", 0, TEXT, &flags->salt, "SALT", "salt of the erasure, needed to check whom it was for (default: from the .salt file beside the certificate)"),
        FLAG("verbose", 0, SWITCH, &flags->is_verbose, NULL, "also show the key and the slots of each node"),
        FLAG("data-dir", 0, LIST, &flags->data_dirs, "DIR,...", "directories to search: the data directories of the nodes"),
        FLAG("no-wait", 0, SWITCH, &flags->is_no_wait, NULL, "start the job, and do not wait for its end"),
        FLAG("through-index", 0, NUMBER, &flags->through_index, "INDEX", "remove only entries up to this log index; needs --slot", .min = 1, .is_given = &flags->has_through_index),
        FLAG("force-floor", 0, SWITCH, &flags->forces_floor, NULL, "also remove recent records and finished jobs. You then get no certificates for these deletes, and a replica that has missed them must copy its whole slot"),
    };
    /* clang-format on */
    static_assert(sizeof(rows) <= sizeof(table->rows), "struct ctl_flag_table is too small");
    memcpy(table->rows, rows, sizeof(rows));
    table->count = ARRAY_LEN(rows);
}

struct ctl_flag_table ctl_flags_select(const struct ctl_flag_table *table, const char *names, const char *more_names)
{
    struct ctl_flag_table ret = {.count = 0};
    const char *const lists[] = {names, more_names};
    for (size_t list = 0; list < ARRAY_LEN(lists); list++) {
        for (size_t i = 0; i < table->count; i++)
            if (words_has(lists[list], bytes_of_string(table->rows[i].name)))
                ret.rows[ret.count++] = table->rows[i];
    }
    return ret;
}

struct ctl_flag_table ctl_flags_of(const struct ctl_flag_table *table, const struct ctl_command *command,
                                   const char *more_names)
{
    struct ctl_flag_table ret = ctl_flags_select(table, command->flags, more_names);

    for (size_t i = 0; i < ctl_flag_texts_count; i++) {
        const struct ctl_flag_text *text = &ctl_flag_texts[i];
        if (strcmp(text->command, command->name) != 0)
            continue;
        for (size_t j = 0; j < ret.count; j++)
            if (strcmp(ret.rows[j].name, text->flag) == 0)
                ret.rows[j].help = text->help;
    }
    return ret;
}

/* Returns whether a word has the form of a flag. "-" and "--" do not. */
static bool is_flag(const char *word)
{
    return word[0] == '-' && word[1] != '\0' && strcmp(word, "--") != 0;
}

int ctl_flags_count_leading(const struct ctl_flag_table *table, int count, char *const *words)
{
    const struct ctl_flag_table common = ctl_flags_select(table, CTL_COMMON_FLAGS, /* more_names */ "");
    int at = 0;
    while (at < count && is_flag(words[at])) {
        /* "--output json" is two words. flags_find returns NULL for "--output=json" and for an unknown flag, so these
         * count as one word. */
        const struct flag *flag = flags_find(common.rows, common.count, bytes_of_string(words[at]));
        bool takes_value = flag != NULL && flag->kind != FLAG_SWITCH;
        at++;
        if (takes_value && at < count)
            at++;
    }
    return at;
}
