/* SPDX-License-Identifier: Apache-2.0 */
/* The table of all lethectl commands. Dispatch, help, completion and the manual page use it. */
#include <string.h>

#include "ctl/common/command.h"

#include "ctl/common/jobs.h"

/* clang-format off */
#define SELECTOR " from-uid from-uids channel-type channel-id channel-prefix before all "

const struct ctl_command ctl_commands[] = {
    {"send", "TYPE/ID TEXT|-", 2, 2, " from-uid client-msg-no expected-last-seq encoding ttl ",
     "store a message; if TEXT is -, read it from standard input", ctl_run_send, false},
    {"edit", "TYPE/ID SEQ TEXT|-", 3, 3, " expected-version encoding erase reason operator ",
     "replace the payload of a message, and delete the old one permanently", ctl_run_edit, false},
    {"channels", "", 0, 0, " channel-type channel-prefix recent no-empty slot limit ",
     "list channels by name, or by their last message", ctl_run_channels, false},
    {"get", "TYPE/ID [SEQ|START-END ...]", 1, CTL_WORDS_MAX, " limit consistency raw wide ",
     "show the given messages, or the newest ones, and deleted ranges between them", ctl_run_get, false},
    {"tail", "TYPE/ID", 1, 1, " follow limit after-seq consistency wide ",
     "show the newest messages; with -f, also new ones as they are stored", ctl_run_tail, false},
    {"changes", "", 0, 0, " channel-type channel-prefix slots cursor from-start follow wide ",
     "show the messages, edits and deletes of all channels since --cursor; end with the next cursor, or with -f wait for more",
     ctl_run_changes, false},
    {"import", "[FILE]", 0, 1, " channel connections batch dry-run yes ",
     "store history from a file or standard input, one JSON object per line; adds only what is new", ctl_run_import, false},
    {"export", "[TYPE/ID]", 0, 1, " all file channel-type channel-prefix start-seq end-seq consistency ",
     "write messages, deleted seqs and settings as lines of JSON, which import reads", ctl_run_export, false},
    {"delete", "TYPE/ID [SEQ|START-END ...]", 1, CTL_WORDS_MAX,
     " keep before seqs all clamp erase reason operator dry-run yes ",
     "delete messages permanently; first show them, and ask for confirmation", ctl_run_delete, false},
    {"delete-log list", "[TYPE/ID]", 0, 1, " slot channel-type channel-prefix since until limit operator reason all ",
     "list the newest requested deletes; -o ndjson and -o csv also list older ones", ctl_run_delete_log_list, true},
    {"delete-log show", "DELETE_ID", 1, 1, " purged confirmed wait ", "show the progress of a delete on each node",
     ctl_run_delete_log_show, false},
    {"user show", "USER", 1, 1, " ",
     "count the messages of a user (their from_uid) in all channels", ctl_run_user_show, false},
    {"user export", "USER", 1, 1, " file ",
     "write everything that a user has written, in the format that import reads", ctl_run_user_export, false},
    {"erase", "[USER] --file FILE", 0, 1, SELECTOR "forget-channels block reason operator file keys verbose dry-run wait yes ",
     "erase the messages of a user or a selector, and save the certificate; repeat the command to continue it",
     ctl_run_erase, false},
    {"user unblock", "USER", 1, 1, " ",
     "accept messages of a user again, after --block", ctl_run_user_unblock, false},
    {"messages count", "", 0, 0, SELECTOR, "count the messages that match all given flags", ctl_run_messages_count,
     false},
    {"messages export", "", 0, 0, SELECTOR "file ",
     "write the messages that match all given flags, in the format that import reads", ctl_run_messages_export, false},
    {"messages delete", "", 0, 0, SELECTOR "forget-channels block reason operator dry-run no-wait wait yes ",
     "delete the messages that match all given flags; the job waits for nodes that are down",
     ctl_run_messages_delete, false},
    {"retention list", "", 0, 0, " ", "list the retention rules", ctl_run_retention_list, false},
    {"retention set", "NAME", 1, 1, " channel-type channel-prefix all max-age max-messages max-bytes max-idle dry-run yes ",
     "set the limits of present and future channels; asks if this deletes messages now", ctl_run_retention_set, false},
    {"retention limit", "TYPE/ID", 1, 1, " max-age max-messages max-bytes dry-run yes ",
     "replace the limits of one channel; asks if this deletes messages now", ctl_run_retention_limit, false},
    {"retention remove", "NAME", 1, 1, " yes ", "remove a retention rule", ctl_run_retention_remove, false},
    {"hold list", "", 0, 0, " ", "list the legal holds", ctl_run_hold_list, false},
    {"hold set", "NAME --reason TEXT", 1, 1, " channel-type channel-id channel-prefix all reason dry-run ",
     "refuse all deletes and edits in present and future channels, and stop their expiry", ctl_run_hold_set, false},
    {"hold lift", "NAME --reason TEXT", 1, 1, " reason dry-run yes ",
     "end a legal hold; what has expired meanwhile is deleted", ctl_run_hold_lift, false},
    {"consumer list", "", 0, 0, " ", "list the named readers of the feed, and how long their deletes have waited",
     ctl_run_consumer_list, false},
    {"consumer show", "NAME", 1, 1, " ", "show a consumer and its cursor", ctl_run_consumer_show, false},
    {"consumer set", "NAME", 1, 1, " channel-type channel-prefix cursor ",
     "create a consumer; with --cursor, confirm that it has applied all changes up to there", ctl_run_consumer_set,
     false},
    {"consumer remove", "NAME", 1, 1, " yes ", "remove a consumer; deletes and certificates no longer list it",
     ctl_run_consumer_remove, false},
    {"certificate get", "DELETE_ID|JOB_ID", 1, 1, " ",
     "write the certificate of a delete or a job; all nodes must have purged its messages",
     ctl_run_certificate_get, false},
    {"certificate verify", "FILE", 1, 1, " keys salt from-uid from-uids channel-id channel-prefix verbose ",
     "check a certificate of erasure without a server, and say what it means", ctl_run_certificate_verify, false},
    {"certificate keys", "", 0, 0, " ",
     "list the public keys of all nodes, for --keys; append them to a file after each change",
     ctl_run_certificate_keys, false},
    {"erase-drill", "--data-dir DIR,...", 0, 0, " data-dir wait ",
     "erase random test messages, and search the nodes' files for what is left",
     ctl_run_erase_drill, false},
    {"status", "[TIME]", 0, 1, " watch count wide ",
     "show nodes, slots, lag, alarms and jobs, once or every TIME; exit with 1 if the cluster is not healthy",
     ctl_run_status, false},
    {"health", "", 0, 0, " ready exit-when-healthy ",
     "check that every given server is alive; for container health checks", ctl_run_health, false},
    {"slots", "", 0, 0, " ", "list slots", ctl_run_slots, false},
    {"replicas", "", 0, 0, " slot lagging min-lag ",
     "list the replicas of all slots, with state, lag and transfers", ctl_run_replicas, false},
    {"check", "", 0, 0, " slot no-wait wait wide ",
     "read all stored data of every replica, and check that the replicas are equal", ctl_run_check, false},
    {"log compact", "--slot N|--all", 0, 0, " slot all keep through-index wide yes ",
     "delete applied Raft log entries now", ctl_run_log_compact, false},
    {"log collect", "--slot N|--all", 0, 0, " slot all force-floor wide yes ",
     "delete old records of the delete log now", ctl_run_log_collect, false},
    {"full-sync", "SLOT NODE", 2, 2, " yes ",
     "replace the replica of a slot on NODE with a full copy from the leader", ctl_run_full_sync, false},
    {"leader transfer", "SLOT", 1, 1, " to ", "move the leadership of a slot to another node",
     ctl_run_leader_transfer, false},
    {"leader balance", "", 0, 0, " dry-run ", "spread leaderships evenly over the nodes that are up",
     ctl_run_leader_balance, false},
    {"node list", "", 0, 0, " ", "list nodes", ctl_run_node_list, false},
    {"node placement", "", 0, 0, " ", "show which slots are moving between nodes",
     ctl_run_node_placement, false},
    {"node add", "[NAME@]HOST:PORT", 1, 1, " zone dry-run no-wait wait yes ",
     "add a node to the cluster; PORT is its cluster.listen port", ctl_run_node_add, false},
    {"node replace", "OLD [NAME@]HOST:PORT", 2, 2, " zone dry-run no-wait wait yes ",
     "replace the lost node OLD with a new one", ctl_run_node_replace, false},
    {"node drain", "NODE", 1, 1, " dry-run no-wait wait yes ",
     "move leaderships and replicas to other nodes", ctl_run_node_drain, false},
    {"node undrain", "NODE", 1, 1, " dry-run no-wait wait yes ",
     "allow a drained node to hold leaders and replicas again", ctl_run_node_undrain, false},
    {"node remove", "NODE", 1, 1, " dry-run no-wait wait yes ",
     "remove a node from the cluster permanently", ctl_run_node_remove, false},
    {"replicas set", "N", 1, 1, " dry-run no-wait wait yes ",
     "change the number of replicas of each slot", ctl_run_replicas_set, false},
    {"upgrade finalize", "", 0, 0, " dry-run yes ",
     "enable the features of a new version; nodes of the old version can no longer join",
     ctl_run_upgrade_finalize, false},
    {"backup", "", 0, 0, " file manifest since ",
     "write a full backup to --file or to standard output; with --since, a differential backup with the changes after that one",
     ctl_run_backup, false},
    {"backup verify", "FILE|-", 1, 1, " ", "check every row of a backup and describe it, without a server",
     ctl_run_backup_verify, false},
    {"backup record", "FILE|-", 1, 1, " ",
     "tell the cluster that a backup from standard output is now saved; FILE is that backup or its manifest",
     ctl_run_backup_record, false},
    {"alarm list", "", 0, 0, " ", "list alarms; exit with 1 if there are any", ctl_run_alarm_list, false},
    {"alarm clear", "ALARM", 1, 1, " ", "clear an alarm after its cause is fixed",
     ctl_run_alarm_clear, false},
    {"job list", "", 0, 0, " state limit ", "list the newest 100 jobs, or all in one --state: checks, compactions, changes of nodes and deletes by a selector",
     ctl_run_job_list, false},
    {"job show", "JOB", 1, 1, " ", "show the progress and the results of a job", ctl_run_job_show,
     false},
    {"job cancel", "JOB", 1, 1, " yes ", "cancel a job", ctl_run_job_cancel, false},
    {"job wait", "JOB", 1, 1, " wait ", "wait until a job ends", ctl_run_job_wait, false},
};

const struct ctl_group ctl_groups[] = {
    {"send", "Messages"},
    {"delete", "Deletes and erasure"},
    {"retention list", "Retention and legal holds"},
    {"consumer list", "Consumers"},
    {"certificate get", "Proof of erasure"},
    {"status", "State of the cluster"},
    {"log compact", "Maintenance"},
    {"node list", "Nodes"},
    {"backup", "Backups"},
    {"alarm list", "Alarms and jobs"},
};
/* clang-format on */

const size_t ctl_commands_count = ARRAY_LEN(ctl_commands);
const size_t ctl_groups_count = ARRAY_LEN(ctl_groups);

const struct ctl_command *ctl_find_command(int count, char *const *words, int *ret_taken)
{
    for (size_t i = ctl_commands_count; i-- > 0;) { /* backwards, to find "backup verify" before "backup" */
        const char *name = ctl_commands[i].name;
        size_t len = strcspn(name, " ");
        bool is_first = count > 0 && strlen(words[0]) == len && memcmp(name, words[0], len) == 0;
        bool has_verb = name[len] == ' ';
        if (is_first && (!has_verb || (count > 1 && strcmp(name + len + 1, words[1]) == 0))) {
            *ret_taken = has_verb ? 2 : 1;
            return &ctl_commands[i];
        }
    }
    return NULL;
}
