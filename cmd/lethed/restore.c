/* SPDX-License-Identifier: Apache-2.0 */
/* lethed restore: the command line of src/restore. It shows up to which time the sources contain deletes and
 * messages, and asks for confirmation before it writes. */
#include "lethed.h"
#include "node/node.h"
#include "restore/restore.h"
#include "sys/clock.h"
#include "sys/random.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

enum { PROGRESS_MS = 5000 };

struct arguments {
    const char *paths[RESTORE_SOURCES_MAX];
    uint32_t paths_count;
    bool reads_input; /* a source is standard input */
    const char *data_dir;
    uint64_t node_id, seq_margin;
    bool accepts_missing, is_yes;
};

static volatile sig_atomic_t is_interrupted;

/* Adds a source. --from is not a FLAG_LIST, because that splits at commas, which a path may contain. */
static enum err add_path(const struct flag *flag, const char *text, struct why *why)
{
    struct arguments *arguments = flag->target;
    bool is_input = strcmp(text, "-") == 0;
    if (arguments->paths_count == RESTORE_SOURCES_MAX)
        return why_set(why, ERR_BAD_PARAMETER, "--from can be given at most %d times", RESTORE_SOURCES_MAX);
    if (is_input && arguments->reads_input)
        return why_set(why, ERR_BAD_PARAMETER, "only one source can be standard input: use a FIFO for the other");
    arguments->reads_input |= is_input;
    arguments->paths[arguments->paths_count++] = text;
    return OK;
}

/* Parses the command line. The result and *ret_code are those of subcommand_parse. Arguments that are not flags are
 * sources too, so that a shell pattern such as backups/x-* can follow --from. */
static bool parse(int argc, char **argv, struct arguments *to, int *ret_code)
{
    /* clang-format off */
    const struct flag flags[] = {
        FLAG("from", 0, TEXT, to, "SOURCE", "a backup, a journal, the data directory of a stopped node, or - for standard input", .set = add_path),
        FLAG("data-dir", 0, TEXT, &to->data_dir, "NEW", "data directory to create, or an empty one to fill"),
        FLAG("yes", 'y', SWITCH, &to->is_yes, NULL, "do not ask for confirmation"),
        FLAG("accept-missing-slots", 0, SWITCH, &to->accepts_missing, NULL, "leave slots empty if no source has their messages"),
        FLAG("seq-margin", 0, NUMBER, &to->seq_margin, "N", "skip N seqs in each channel, so that no lost seq is used again (default: 1000000)", .min = 1, .max = INT64_MAX / 4),
        FLAG("node-id", 0, NUMBER, &to->node_id, "N", "id of the new node (default: 1)", .min = 1, .max = UINT16_MAX),
    };
    /* clang-format on */
    const char *items[RESTORE_SOURCES_MAX];
    struct flag_words words = {.items = items, .max = ARRAY_LEN(items)};
    const struct subcommand command = {
        "usage: lethed restore --from SOURCE... --data-dir NEW [FLAG ...]\n\n"
        "Creates the data directory of a new cluster of one node. For each slot, the newest source decides what\n"
        "exists, and the newest source with messages supplies them.\n",
        flags, ARRAY_LEN(flags), &words};
    struct why why = {0};
    *to = (struct arguments){.node_id = 1, .seq_margin = RESTORE_SEQ_MARGIN};
    if (!subcommand_parse(&command, argc, argv, ret_code))
        return false;
    enum err err = to->paths_count > 0 && to->data_dir != NULL && to->data_dir[0] != '\0'
                       ? OK
                       : why_set(&why, ERR_BAD_PARAMETER, "--from and --data-dir are required; see --help");
    for (size_t i = 0; err == OK && i < words.count; i++)
        err = add_path(&flags[0], items[i], &why);
    if (err != OK)
        *ret_code = subcommand_refuse(argv[0], why.text);
    return err == OK;
}

static void on_signal(int number)
{
    (void)number;
    is_interrupted = 1;
}

/* Catches termination signals, so that the restore can remove its files before the process ends. SA_RESTART is not
 * set, so a signal also interrupts a read from a pipe. */
static void catch_signals(void)
{
    const struct sigaction action = {.sa_handler = on_signal};
    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGTERM, &action, NULL);
    if (signal(SIGHUP, SIG_IGN) != SIG_IGN) /* keep SIGHUP ignored under nohup */
        (void)sigaction(SIGHUP, &action, NULL);
    (void)signal(SIGPIPE, SIG_IGN);
}

static bool on_progress(enum restore_phase phase, uint32_t slot, uint32_t slot_count, void *arg)
{
    static const char *const verbs[] = {
        [RESTORE_SURVEYING] = "verifying", [RESTORE_WRITING] = "writing", [RESTORE_CHECKING] = "checking"};
    uint64_t *shown_ms = arg, now_ms = clock_mono_ms();
    if (now_ms - *shown_ms >= PROGRESS_MS) {
        fprintf(stderr, "%s slot %u of %u\n", verbs[phase], slot + 1, slot_count);
        *shown_ms = now_ms;
    }
    return !is_interrupted;
}

static void on_warning(const char *text, void *arg)
{
    (void)arg;
    fprintf(stderr, "lethed restore: warning: %s\n", text);
}

static void print_times(struct restore_times known)
{
    char deletes[CLOCK_TEXT_SIZE], messages[CLOCK_TEXT_SIZE];
    clock_format(known.deletes_ms, deletes);
    clock_format(known.messages_ms, messages);
    printf("Deletes are known up to %s. Later deletes may be undone.\n"
           "Messages are known up to %s. Later messages may be lost.\n",
           deletes, messages);
}

static void print_plan(const struct restore_plan *plan)
{
    char now[CLOCK_TEXT_SIZE];
    clock_format(clock_wall_ms(), now);
    print_times(plan->known);
    printf("This machine's time is %s. What has expired by then is deleted when the node starts.\n", now);
    if (plan->missing_count > 0)
        printf("%u of %u slots stay without messages.\n", plan->missing_count, plan->slot_count);
    (void)fflush(stdout);
}

/* Asks for confirmation. If standard input is a source, the answer is read from /dev/tty. */
static enum err confirm(const struct arguments *arguments, struct why *why)
{
    char line[16] = "";
    FILE *terminal = arguments->reads_input ? fopen("/dev/tty", "re") : isatty(STDIN_FILENO) == 1 ? stdin : NULL;
    if (terminal == NULL)
        return why_set(why, ERR_BAD_PARAMETER, "there is no terminal to ask on: use --yes to restore");
    fprintf(stderr, "Restore into '%s'? [y/N] ", arguments->data_dir);
    bool has_line = fgets(line, sizeof(line), terminal) != NULL;
    if (terminal != stdin)
        (void)fclose(terminal);
    bool is_yes = has_line && (strcasecmp(line, "y\n") == 0 || strcasecmp(line, "yes\n") == 0);
    return is_yes ? OK : why_set(why, ERR_INTERRUPTED, "not confirmed");
}

static void print_report(const struct arguments *arguments, const struct restore_target *target,
                         const struct restore_report *report)
{
    printf("Restored %" PRIu64 " message%s in %" PRIu64 " channel%s into '%s'.\n", report->counts.messages,
           report->counts.messages == 1 ? "" : "s", report->counts.channels, report->counts.channels == 1 ? "" : "s",
           arguments->data_dir);
    if (report->counts.dropped > 0)
        printf("Left out %" PRIu64 " message%s that the journal knows as deleted or edited.\n", report->counts.dropped,
               report->counts.dropped == 1 ? "" : "s");
    if (report->spread.jobs_cancelled > 0)
        printf("%u jobs had not reached all slots of the sources, and are now cancelled: see 'lethectl job list', and "
               "repeat them.\n",
               report->spread.jobs_cancelled);
    printf("The new cluster has the identity %s. Each channel skips at least %" PRIu64 " seqs.\n"
           "Next, start one node with this data directory, and the others with empty ones. Then erase the data\n"
           "directories of all old nodes: no certificate covers them.\n",
           cluster_identity_text(&target->cluster).text, report->spread.seq_base);
}

/* Whether deletes_ms or messages_ms of `a` is more than a second before the same field of `b`. The tolerance is
 * needed because the slots of a snapshot come from several nodes. */
static bool is_earlier(struct restore_times a, struct restore_times b)
{
    enum { SKEW_MS = 1000 };
    return a.deletes_ms + SKEW_MS < b.deletes_ms || a.messages_ms + SKEW_MS < b.messages_ms;
}

static enum err run(const struct arguments *arguments, struct restore *restore, struct why *why)
{
    const struct restore_plan *plan = restore_plan(restore);
    if (plan->missing_count > 0 && !arguments->accepts_missing)
        return why_set(
            why, ERR_UNREADY,
            "no source has the messages of %u of %u slots, such as slot %u: add a backup or the directory of "
            "another node, or use --accept-missing-slots",
            plan->missing_count, plan->slot_count, plan->first_missing);
    print_plan(plan);
    enum err err = arguments->is_yes ? OK : confirm(arguments, why);
    if (err != OK)
        return err;
    struct restore_report report;
    struct restore_target target = {
        arguments->node_id, random_u64(), {.began_ms = clock_wall_ms()}, arguments->seq_margin};
    random_fill(target.cluster.id, sizeof(target.cluster.id));
    catch_signals();
    err = restore_into(restore, arguments->data_dir, &target, &report, why);
    if (err == OK && is_earlier(report.known, plan->known)) {
        printf("Warning: a snapshot has slots that are older than its first one. These times are right:\n");
        print_times(report.known);
    }
    if (err == OK)
        print_report(arguments, &target, &report);
    return err;
}

int lethed_restore(int argc, char **argv)
{
    struct arguments arguments;
    struct restore_source sources[RESTORE_SOURCES_MAX];
    struct restore *restore = NULL;
    struct node_options own;
    struct why why = {0};
    int code = LETHED_OK;
    uint64_t shown_ms = clock_mono_ms();
    if (!parse(argc, argv, &arguments, &code))
        return code;
    node_options_init(&own);
    struct restore_options options = {sources, 0, own.feature_level, on_progress, on_warning, &shown_ms};
    enum err err = restore_check_dir(arguments.data_dir, &why);
    for (; err == OK && options.sources_count < arguments.paths_count; options.sources_count++)
        err = restore_open_source(arguments.paths[options.sources_count], &sources[options.sources_count], &why);
    if (err == OK)
        err = restore_begin(&options, &restore, &why);
    if (err == OK)
        err = run(&arguments, restore, &why);
    restore_free(restore);
    for (uint32_t i = 0; i < options.sources_count; i++)
        restore_close_source(&sources[i]);
    if (err == OK)
        return LETHED_OK;
    fprintf(stderr, "lethed restore: %s\nlethed restore: nothing was restored\n", why.text);
    return err == ERR_BAD_PARAMETER ? LETHED_BAD_CONFIG : LETHED_CANNOT_START;
}
