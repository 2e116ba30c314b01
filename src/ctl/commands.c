/* SPDX-License-Identifier: Apache-2.0 */
/* The table of all lethectl commands. Dispatch, help, completion and the manual page use it. */
#include <string.h>

#include "ctl/common/command.h"

#include "ctl/common/jobs.h"

/* clang-format off */
#define SELECTOR " from-uid from-uids channel-type channel-id channel-prefix since before all "
#define OWN_CHANNELS "own-prefix force-prefix "
#define OWN_ID " client-msg-no from-uid sent-before"

const struct ctl_command ctl_commands[] = {
    {"send", "TYPE/ID TEXT|-", 2, 2, " from-uid client-msg-no expected-last-seq encoding ttl ",
     "store a message; if TEXT is -, read it from standard input", ctl_run_send, false},
    {"edit", "TYPE/ID [SEQ] TEXT|-", 2, 3, OWN_ID " expected-version encoding erase reason operator ",
     "replace the payload of a message; the old payload is purged within erasure.deadline", ctl_run_edit, false},
    {"channel list", "", 0, 0, " channel-type channel-prefix recent no-empty slot limit ",
     "list channels, sorted by name", ctl_run_channel_list, false},
    {"get", "TYPE/ID [SEQ|START-END ...]", 1, CTL_WORDS_MAX, OWN_ID " limit consistency raw wide ",
     "show the given messages, or the newest ones, and deleted ranges between them", ctl_run_get, false},
    {"search", "WORD ...", 1, CTL_WORDS_MAX,
     " channel-type channel-id channel-prefix from-uid payload-member since before limit consistency wide ",
     "show the messages that have all given words or phrases, the newest first", ctl_run_search, false},
    {"tail", "TYPE/ID", 1, 1, " follow limit after-seq consistency wide ",
     "show the newest messages; with -f, also new ones as they are stored", ctl_run_tail, false},
    {"changes", "", 0, 0, " channel-type channel-prefix slots cursor from-start follow wide ",
     "show the messages, edits and deletes of all channels; at the end, print the cursor from which to continue",
     ctl_run_changes, false},
    {"import", "[FILE]", 0, 1, " channel connections batch adjust-times dry-run yes ",
     "import messages from a file or standard input, one JSON object per line; skip those imported before", ctl_run_import, false},
    {"export", "[TYPE/ID]", 0, 1, " all file channel-type channel-prefix start-seq end-seq consistency wait ",
     "write messages, deleted seqs and settings as lines of JSON, which import reads", ctl_run_export, false},
    {"delete", "TYPE/ID [SEQ|START-END ...]", 1, CTL_WORDS_MAX,
     OWN_ID " keep since before all clamp erase reason operator dry-run yes ",
     "delete messages permanently, after a confirmation; choose them by their seqs, or with --client-msg-no, --keep, --since, --before or --all", ctl_run_delete, false},
    {"delete-log list", "[TYPE/ID]", 0, 1, " slot channel-type channel-prefix since until limit operator reason erase include-automatic ",
     "list the deletes that clients have requested", ctl_run_delete_log_list, true},
    {"delete-log show", "DELETE_ID", 1, 1, " purged confirmed wait ", "show the progress of a delete on each node",
     ctl_run_delete_log_show, false},
    {"delete-log collect", "--slot N|--all", 0, 0, " slot all force-floor wide yes ",
     "remove records older than delete_log.retention_days now, without waiting for the automatic cleanup", ctl_run_delete_log_collect, false},
    {"erase", "[USER] --file FILE", 0, 1, SELECTOR OWN_CHANNELS "forget-channels block reason operator file keys verbose dry-run wait yes ",
     "erase the messages of a user, or those that match the flags, and save the certificate; it waits for nodes, backups and consumers. If it is interrupted, run it again",
     ctl_run_erase, false},
    {"erasure list", "", 0, 0, " ", "list the erasures that are not yet purged and confirmed everywhere, with what each waits for",
     ctl_run_erasure_list, false},
    {"user unblock", "USER", 1, 1, " ",
     "accept messages of a user again, after --block", ctl_run_user_unblock, false},
    {"messages count", "", 0, 0, SELECTOR OWN_CHANNELS, "count the messages that match all given flags", ctl_run_messages_count,
     false},
    {"messages export", "", 0, 0, SELECTOR OWN_CHANNELS "file ",
     "write the messages that match all given flags as lines of JSON; for a file to import, use 'export'", ctl_run_messages_export, false},
    {"messages delete", "", 0, 0, SELECTOR "forget-channels block reason operator dry-run no-wait wait yes ",
     "delete the messages that match all given flags; the job waits for nodes that are down",
     ctl_run_messages_delete, false},
    {"retention list", "", 0, 0, " ", "list the retention rules", ctl_run_retention_list, false},
    {"retention set", "NAME", 1, 1, " channel-type channel-prefix all max-age max-messages max-size max-idle dry-run yes ",
     "set a retention rule for present and future channels; asks for confirmation if this deletes messages now", ctl_run_retention_set, false},
    {"retention show", "TYPE/ID", 1, 1, " ", "show the limits in force for one channel, and where each comes from", ctl_run_retention_show, false},
    {"retention limit", "TYPE/ID", 1, 1, " max-age max-messages max-size override-rules dry-run yes ",
     "set retention limits for one channel, in place of its earlier ones. Asks for confirmation if this deletes messages now", ctl_run_retention_limit, false},
    {"retention reset", "TYPE/ID", 1, 1, " dry-run yes ",
     "remove the limits of one channel, so that only the rules apply. Asks for confirmation if this deletes messages now", ctl_run_retention_reset, false},
    {"retention remove", "NAME", 1, 1, " yes ", "remove a retention rule", ctl_run_retention_remove, false},
    {"hold list", "", 0, 0, " ", "list the legal holds", ctl_run_hold_list, false},
    {"hold set", "NAME --reason TEXT", 1, 1, " channel-type channel-id channel-prefix all reason dry-run ",
     "stop all deletes, edits and expiry in the matching channels, including future ones", ctl_run_hold_set, false},
    {"hold lift", "NAME --reason TEXT", 1, 1, " reason dry-run yes ",
     "end a legal hold; what has expired meanwhile is deleted", ctl_run_hold_lift, false},
    {"consumer list", "", 0, 0, " ", "list the consumers, and how long deletes have waited for their confirmation",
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
    {"certificate verify", "FILE", 1, 1, " keys salt from-uid from-uids channel-type channel-id channel-prefix own-prefix since before verbose ",
     "check a certificate of erasure without a server, and say what it means", ctl_run_certificate_verify, false},
    {"key list", "", 0, 0, " ",
     "list the public keys with which the nodes sign certificates of erasure; append them to your file of keys whenever the nodes change",
     ctl_run_key_list, false},
    {"erase-drill", "--data-dir DIR,...", 0, 0, " data-dir wait ",
     "erase random test messages, and search the nodes' files for what is left",
     ctl_run_erase_drill, false},
    {"status", "", 0, 0, " watch count wide ",
     "say whether the cluster serves, and show its nodes, alarms and jobs; exit with 1 if it is not healthy",
     ctl_run_status, false},
    {"health", "", 0, 0, " ready wait ",
     "check that every given server is alive, or wait until the cluster is healthy", ctl_run_health, false},
    {"slot list", "", 0, 0, " ", "list the slots, with their leaders and the sizes of their logs", ctl_run_slot_list, false},
    {"replica list", "", 0, 0, " slot lagging min-lag ",
     "list the replicas of all slots, with state, lag and transfers", ctl_run_replica_list, false},
    {"check", "", 0, 0, " slot no-wait wait wide ",
     "read all stored data of every replica, and check that the replicas are equal", ctl_run_check, false},
    {"raft-log compact", "--slot N|--all", 0, 0, " slot all keep through-index wide yes ",
     "remove applied entries from the Raft logs now; deleted messages stay in the data files until a purge", ctl_run_raft_log_compact, false},
    {"full-sync", "SLOT NODE", 2, 2, " yes ",
     "replace the replica of a slot on NODE with a full copy from the leader", ctl_run_full_sync, false},
    {"leader transfer", "SLOT", 1, 1, " to ", "move the leadership of a slot to another node",
     ctl_run_leader_transfer, false},
    {"leader balance", "", 0, 0, " dry-run ", "spread leaderships evenly over the nodes that are up",
     ctl_run_leader_balance, false},
    {"node list", "", 0, 0, " ", "list nodes", ctl_run_node_list, false},
    {"placement show", "", 0, 0, " ", "show how many slots each node holds, and which slots are moving",
     ctl_run_placement_show, false},
    {"node add", "[NAME@]HOST:PORT", 1, 1, " dry-run no-wait wait yes ",
     "add a node to the cluster; PORT is its cluster.listen port", ctl_run_node_add, false},
    {"node replace", "OLD [NAME@]HOST:PORT", 2, 2, " dry-run no-wait wait yes ",
     "replace the lost node OLD with a new one", ctl_run_node_replace, false},
    {"node drain", "NODE", 1, 1, " dry-run no-wait wait yes ",
     "move leaderships and replicas to other nodes", ctl_run_node_drain, false},
    {"node undrain", "NODE", 1, 1, " dry-run no-wait wait yes ",
     "allow a drained node to hold leaders and replicas again", ctl_run_node_undrain, false},
    {"node remove", "NODE", 1, 1, " dry-run no-wait wait yes ",
     "remove a node from the cluster permanently; if it runs, it gets 45 seconds to purge its messages", ctl_run_node_remove, false},
    {"replica set-count", "N", 1, 1, " dry-run no-wait wait yes ",
     "change the number of replicas of each slot", ctl_run_replica_set_count, false},
    {"upgrade finalize", "", 0, 0, " dry-run yes ",
     "enable the features of a new version; nodes of the old version can no longer join",
     ctl_run_upgrade_finalize, false},
    {"backup", "", 0, 0, " file manifest base ",
     "write a full or differential backup to --file or standard output; to check it, use 'backup verify', and to restore it, 'lethed restore'",
     ctl_run_backup, false},
    {"backup verify", "FILE|-", 1, 1, " ", "check every row of a backup and describe it, without a server",
     ctl_run_backup_verify, false},
    {"backup record", "FILE|-", 1, 1, " schedule place stamp ",
     "tell the cluster that a backup made without --file is now safely stored; FILE is that backup or its manifest",
     ctl_run_backup_record, false},
    {"backup start-schedule", "DAYS", 1, 1, " place stamp new-stamp ",
     "let certificates wait for the backups of a schedule, which keeps them for DAYS days; the script 'backup save' does this",
     ctl_run_backup_start_schedule, false},
    {"backup end-schedule", "", 0, 0, " yes ", "let certificates no longer wait for backups",
     ctl_run_backup_end_schedule, false},
    {"old-data confirm-erased", "", 0, 0, " yes ",
     "tell the cluster that the data that a restore has set aside is gone; certificates wait for that",
     ctl_run_old_data_confirm_erased, false},
    {"alarm list", "", 0, 0, " ", "list alarms; exit with 1 if there are any", ctl_run_alarm_list, false},
    {"alarm clear", "ALARM", 1, 1, " ", "clear an alarm after its cause is fixed",
     ctl_run_alarm_clear, false},
    {"job list", "", 0, 0, " state limit ", "list the newest jobs; these are checks, compactions, changes of nodes and deletes by a selector",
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
    {"raft-log compact", "Maintenance"},
    {"node list", "Nodes"},
    {"backup", "Backups"},
    {"alarm list", "Alarms and jobs"},
};
/* clang-format on */

const size_t ctl_commands_count = ARRAY_LEN(ctl_commands);
const size_t ctl_groups_count = ARRAY_LEN(ctl_groups);

const struct ctl_command *ctl_find_command(int count, char *const *words, int *ret_name_words)
{
    /* The words "backup verify" also match the command "backup". The longer name is later in the table, so search
     * backwards. */
    for (size_t i = ctl_commands_count; i-- > 0;) {
        const char *name = ctl_commands[i].name;
        size_t first_word_len = strcspn(name, " ");
        bool first_word_matches =
            count > 0 && strlen(words[0]) == first_word_len && memcmp(name, words[0], first_word_len) == 0;
        if (!first_word_matches)
            continue;

        bool name_has_two_words = name[first_word_len] == ' ';
        if (name_has_two_words && (count < 2 || strcmp(name + first_word_len + 1, words[1]) != 0))
            continue;

        *ret_name_words = name_has_two_words ? 2 : 1;
        return &ctl_commands[i];
    }
    return NULL;
}
