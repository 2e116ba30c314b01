/* SPDX-License-Identifier: Apache-2.0 */
/* lethed restore and lethed recover: the command lines of src/rescue.
 *
 *   lethed restore --from BACKUP --data-dir NEW --journal deletes.ndjson
 *   lethed recover --survey DIR...
 *   lethed recover --commit --lost 2,3 --data-dir DIR --into NEW
 *
 * A recovery loses all data that only the lost nodes had. So the user must type the id of the cluster, or
 * give --yes-i-know with a --reason, which is written to the report. */
#include "lethed.h"
#include "node/node.h"
#include "rescue/rescue.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "sys/random.h"
#include "text/number.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { JOURNALS_MAX = 1024 };

struct rescue_arguments {
    const char *dir_items[RESCUE_SOURCES_MAX], *journal_items[JOURNALS_MAX];
    struct flag_words dirs, journals;
    const char *into, *address, *http_address, *reason;
    node_id lost[RESCUE_NODES_MAX];
    uint32_t lost_count;
    uint64_t node_id, seq_margin;
    bool accept_resurrection, accept_missing_slots, has_survey, has_commit, is_json, is_sure;
};

/* ---- the command line ---------------------------------------------------------------------------------- */

static void arguments_init(struct rescue_arguments *arguments)
{
    *arguments = (struct rescue_arguments){.dirs = {.items = arguments->dir_items, .max = RESCUE_SOURCES_MAX},
                                           .journals = {.items = arguments->journal_items, .max = JOURNALS_MAX},
                                           .seq_margin = RESCUE_MARGIN,
                                           .address = "",
                                           .http_address = "",
                                           .reason = ""};
}

/* Not a FLAG_LIST, because a path may contain commas. */
static enum err add_path(const struct flag *flag, const char *text, struct why *why)
{
    struct flag_words *paths = flag->target;
    if (paths->count == paths->max)
        return why_set(why, ERR_BAD_PARAMETER, "--%s can be given at most %zu times", flag->name, paths->max);
    paths->items[paths->count++] = text;
    return OK;
}

/* Parses a list of nodes such as "2,3". */
static enum err add_lost(const struct flag *flag, const char *text, struct why *why)
{
    struct rescue_arguments *arguments = flag->target;
    for (const char *at = text; *at != '\0';) {
        uint64_t id = 0;
        size_t len = strcspn(at, ",");
        if (arguments->lost_count == RESCUE_NODES_MAX || !number_parse(bytes_of(at, len), UINT16_MAX, &id) || id == 0)
            return why_set(why, ERR_BAD_PARAMETER, "--lost must be at most %d node ids, like 2,3, not '%.60s'",
                           RESCUE_NODES_MAX, text);
        arguments->lost[arguments->lost_count++] = (node_id)id;
        at += len + (at[len] == ',' ? 1 : 0);
    }
    return OK;
}

/* clang-format off */
#define SHARED_FLAGS(to) \
    FLAG("address", 0, TEXT, &(to)->address, "HOST:PORT", "address at which other nodes reach the new node"), \
    FLAG("http-address", 0, TEXT, &(to)->http_address, "HOST:PORT", "address at which clients reach the new node"), \
    FLAG("journal", 0, TEXT, &(to)->journals, "FILE", "repeat the deletes in FILE, written by lethectl journal", .set = add_path), \
    FLAG("seq-margin", 0, NUMBER, &(to)->seq_margin, "N", "skip N seqs in each channel, so that no lost seq is used again (default: 1000000)"), \
    FLAG("accept-resurrection", 0, SWITCH, &(to)->accept_resurrection, NULL, "continue if the journal lacks deletes: their messages return"), \
    FLAG("accept-missing-slots", 0, SWITCH, &(to)->accept_missing_slots, NULL, "continue if some slots are in none of the given directories")

/* Both as subcommand_parse. */
static bool parse_restore(int argc, char **argv, struct rescue_arguments *to, int *ret_code)
{
    const struct flag flags[] = {
        FLAG("from", 0, TEXT, &to->dirs, "BACKUP", "directory of a backup; can be repeated for other nodes", .set = add_path),
        FLAG("data-dir", 0, TEXT, &to->into, "NEW", "data directory to create, or an empty one to fill"),
        FLAG("node-id", 0, NUMBER, &to->node_id, "N", "id of the new node (default: that of the first backup)", .min = 1, .max = UINT16_MAX),
        SHARED_FLAGS(to),
    };
    const struct subcommand command = {
        "usage: lethed restore --from BACKUP --data-dir NEW --journal FILE [FLAG ...]\n\n"
        "Creates the data directory of a new cluster of one node from backups.\n",
        flags, ARRAY_LEN(flags), NULL};
    arguments_init(to);
    return subcommand_parse(&command, argc, argv, ret_code);
}

static bool parse_recover(int argc, char **argv, struct rescue_arguments *to, int *ret_code)
{
    const struct flag flags[] = {
        FLAG("survey", 0, SWITCH, &to->has_survey, NULL, "show the data of the remaining nodes"),
        FLAG("json", 0, SWITCH, &to->is_json, NULL, "with --survey: print JSON"),
        FLAG("commit", 0, SWITCH, &to->has_commit, NULL, "create the new data directory"),
        FLAG("lost", 0, TEXT, to, "N,...", "ids of the lost nodes", .set = add_lost),
        FLAG("data-dir", 0, TEXT, &to->dirs, "DIR", "data directory of a remaining node; can be repeated", .set = add_path),
        FLAG("into", 0, TEXT, &to->into, "NEW", "data directory to create"),
        FLAG("node-id", 0, NUMBER, &to->node_id, "N", "id of the new node (default: that of the first --data-dir)", .min = 1, .max = UINT16_MAX),
        SHARED_FLAGS(to),
        FLAG("yes-i-know", 0, SWITCH, &to->is_sure, NULL, "do not ask for confirmation; needs --reason"),
        FLAG("reason", 0, TEXT, &to->reason, "TEXT", "reason of the recovery, for its report"),
    };
    const struct subcommand command = {
        "usage: lethed recover --survey [--json] DIR...\n"
        "       lethed recover --commit [--lost N,...] --data-dir DIR --into NEW [FLAG ...]\n\n"
        "After the loss of a majority, or of entries of its logs: creates the data directory of a new cluster of one\n"
        "node from the data of the remaining nodes. Data that only the lost nodes had is lost permanently.\n",
        flags, ARRAY_LEN(flags), &to->dirs};
    arguments_init(to);
    return subcommand_parse(&command, argc, argv, ret_code);
}
/* clang-format on */

/* Returns why the flags of recover do not fit together, or NULL. */
static const char *recover_fault(const struct rescue_arguments *arguments)
{
    if (arguments->has_survey == arguments->has_commit || arguments->dirs.count == 0)
        return "either --survey or --commit is required, and a data directory; see --help";
    if (arguments->has_commit && arguments->into == NULL)
        return "--commit needs --into";
    if (arguments->has_commit && arguments->is_json)
        return "--json needs --survey";
    if (arguments->is_sure && arguments->reason[0] == '\0')
        return "--yes-i-know needs --reason";
    return NULL;
}

/* ---- output ---------------------------------------------------------------------------------------------- */

static int fail(const char *name, enum err err, const struct why *why)
{
    fprintf(stderr, "lethed %s: %s\n", name, why->text[0] != '\0' ? why->text : err_sentence(err));
    return err_kind(err) == ERR_KIND_INPUT ? LETHED_BAD_CONFIG : LETHED_CANNOT_START;
}

static void print_stale(FILE *out, const struct rescue_options *options, const struct rescue_report *report)
{
    if (report->slots_stale > 0)
        fprintf(
            out,
            "  %u of these slots have rows that may be stale, because the slot has moved or was moving: %s uses them\n",
            report->slots_stale, options->needs_journal ? "--accept-missing-slots" : "--accept-resurrection");
}

static void print_report(const struct rescue_options *options, const struct rescue_report *report, const char *path)
{
    const struct store_identity *from = &options->sources[0].identity;
    printf("created '%s': node %" PRIu64 " of cluster '%s', with the new identity %s\n"
           "  applied %" PRIu64 " log entries and %" PRIu64 " deletes of the journal\n"
           "  raised the last seq of %" PRIu64 " channels by at least %" PRIu64 "\n"
           "  other channels begin with seq %" PRIu64 "\n",
           options->data_dir, (uint64_t)options->node_id, from->cluster_id,
           cluster_identity_text(&options->cluster).text, report->entries, report->deletes, report->channels,
           options->seq_margin, report->seq_base + 1);
    if (report->unknown_max > 0 && report->unknown_min == 0)
        printf("  deletes may be missing: their messages can be read again\n");
    else if (report->unknown_max > 0)
        printf("  at least %" PRIu64 " deletes are missing: their messages can be read again\n", report->unknown_min);
    if (report->slots_missing > 0)
        printf("  %u slots are empty: they lack all messages, and the jobs and blocks that no journal has\n",
               report->slots_missing);
    print_stale(stdout, options, report);
    if (report->slots_with_loss > 0)
        printf("  %u slots lack log entries that the old nodes may have acknowledged: messages may be missing\n",
               report->slots_with_loss);
    if (report->backups > 0)
        printf(
            "  certificates will list %u backups of the old cluster until they expire: remove them yourself by then\n",
            report->backups);
    if (report->unknown_catalogs > 0)
        printf("  the backups of %u nodes are not known: certificates will not list them\n", report->unknown_catalogs);
    if (report->dropped > 0)
        printf("  dropped %" PRIu64 " messages whose seqs are unknown: they follow a lost log entry, or may not have "
               "been committed\n",
               report->dropped);
    printf(
        "  report: %s\n"
        "Next, start one node of 'cluster.members' with this data directory, and the others with empty ones.\n"
        "When you have checked the result, erase the data directories of all old nodes: no certificate covers them.\n",
        path);
}

static int build(const char *name, struct rescue_options *options)
{
    struct rescue_report report = {0};
    struct why why = {0};
    struct buf text = BUF_INIT, path = BUF_INIT;
    options->now_ms = clock_wall_ms();
    options->incarnation = random_u64();
    options->cluster.began_ms = options->now_ms;
    random_fill(options->cluster.id, sizeof(options->cluster.id));
    enum err err = rescue_build(options, &report, &why);
    if (err == OK) {
        buf_printf(&path, "%s/%s.json", options->data_dir, options->cause);
        rescue_print_report(options, &report, &text);
        err = file_write_atomic(buf_string(&path), buf_bytes(&text), 0600, &why);
    }
    if (err == OK)
        print_report(options, &report, buf_string(&path));
    int code = err == OK ? LETHED_OK : fail(name, err, &why);
    if (err == ERR_UNREADY)
        print_stale(stderr, options, &report);
    rescue_report_done(&report);
    buf_done(&text);
    buf_done(&path);
    return code;
}

static struct rescue_options options_of(const struct rescue_arguments *arguments, const struct rescue_source *sources)
{
    return (struct rescue_options){.sources = sources,
                                   .sources_count = arguments->dirs.count,
                                   .data_dir = arguments->into,
                                   .node_id =
                                       arguments->node_id != 0 ? arguments->node_id : sources[0].identity.node_id,
                                   .address = arguments->address,
                                   .http_address = arguments->http_address,
                                   .journals = arguments->journals.items,
                                   .journals_count = arguments->journals.count,
                                   .accept_resurrection = arguments->accept_resurrection,
                                   .accept_missing_slots = arguments->accept_missing_slots,
                                   .seq_margin = arguments->seq_margin,
                                   .reason = arguments->reason};
}

/* Data of a higher feature level may have rows that this build would not copy. */
static enum err open_sources(const struct rescue_arguments *arguments, struct rescue_source **ret, struct why *why)
{
    enum err err = rescue_open(arguments->dirs.items, arguments->dirs.count, ret, why);
    if (err != OK)
        return err;
    struct node_options own;
    node_options_init(&own);
    const struct rescue_source *newest = rescue_newest_table(*ret, arguments->dirs.count);
    if (newest == NULL || newest->table.feature_level <= own.feature_level)
        return OK;
    err = why_set(why, ERR_WRONG_FORMAT,
                  "the data has feature level %u, and this build supports level %u: use a newer build",
                  newest->table.feature_level, own.feature_level);
    rescue_close(*ret, arguments->dirs.count);
    return err;
}

/* ---- restore ------------------------------------------------------------------------------------------------ */

int lethed_restore(int argc, char **argv)
{
    struct rescue_arguments arguments;
    struct rescue_source *sources = NULL;
    struct why why = {0};
    int code = LETHED_OK;
    if (!parse_restore(argc, argv, &arguments, &code))
        return code;
    if (arguments.dirs.count == 0 || arguments.into == NULL)
        return subcommand_refuse(argv[0], "--from and --data-dir are required; see --help");
    enum err err = open_sources(&arguments, &sources, &why);
    if (err != OK)
        return fail(argv[0], err, &why);
    struct rescue_options options = options_of(&arguments, sources);
    options.cause = "restore";
    options.needs_journal = true;
    code = build(argv[0], &options);
    rescue_close(sources, arguments.dirs.count);
    return code;
}

/* ---- recover -------------------------------------------------------------------------------------------------- */

static int survey(const struct rescue_arguments *arguments, const struct rescue_source *sources)
{
    struct buf out = BUF_INIT;
    if (arguments->is_json)
        rescue_print_survey_json(sources, arguments->dirs.count, &out);
    else
        rescue_print_survey(sources, arguments->dirs.count, &out);
    return lethed_print(&out);
}

/* Shows the survey, and asks the user to type the id of the cluster. */
static bool is_confirmed(const struct rescue_arguments *arguments, const struct rescue_source *sources)
{
    const char *id = sources[0].identity.cluster_id;
    char line[128] = "";
    if (arguments->is_sure)
        return true;
    if (isatty(STDIN_FILENO) == 0) {
        fputs("lethed recover: standard input is not a terminal: use --yes-i-know and --reason\n", stderr);
        return false;
    }
    (void)survey(arguments, sources);
    fprintf(stderr,
            "Data that only the lost nodes had is lost permanently, and these nodes cannot return.\n"
            "To continue, type the id of the cluster, '%s': ",
            id);
    if (fgets(line, sizeof(line), stdin) == NULL)
        return false;
    line[strcspn(line, "\n")] = '\0';
    if (strcmp(line, id) == 0)
        return true;
    fputs("lethed recover: wrong id, nothing was done\n", stderr);
    return false;
}

static int commit(struct rescue_arguments *arguments, const struct rescue_source *sources)
{
    struct why why = {0};
    enum err err = rescue_check_lost(sources, arguments->dirs.count, arguments->lost, arguments->lost_count, &why);
    if (err != OK)
        return fail("recover", err, &why);
    if (!is_confirmed(arguments, sources))
        return LETHED_CANNOT_START;
    struct rescue_options options = options_of(arguments, sources);
    options.cause = "recovery";
    return build("recover", &options);
}

int lethed_recover(int argc, char **argv)
{
    struct rescue_arguments arguments;
    struct rescue_source *sources = NULL;
    struct why why = {0};
    int code = LETHED_OK;
    if (!parse_recover(argc, argv, &arguments, &code))
        return code;
    const char *fault = recover_fault(&arguments);
    if (fault != NULL)
        return subcommand_refuse(argv[0], fault);
    enum err err = open_sources(&arguments, &sources, &why);
    if (err != OK)
        return fail(argv[0], err, &why);
    code = arguments.has_survey ? survey(&arguments, sources) : commit(&arguments, sources);
    rescue_close(sources, arguments.dirs.count);
    return code;
}
