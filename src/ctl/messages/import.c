/* SPDX-License-Identifier: Apache-2.0 */
/* The command `import`: stores messages from a file of JSON lines, over several connections.
 * docs/reference/import.md describes the lines.
 *
 * A message without a seq gets an import position: the highest timestamp so far in its channel's input, and the number
 * of messages since that timestamp first appeared. The server keeps the highest import position of each channel, and
 * stores only messages above it (msg/apply/original.c). So every request can be repeated, and so can the whole import.
 *
 * It follows that once a line is stored, an earlier line of its channel that has failed can never be stored. So
 * after a line has failed, no more lines of its channel are sent. If the channel of the failed line is unknown, the
 * import goes on, except for the lines whose import positions a correction of that line could shift. A second import
 * would store those again (track_stray_line in import_input.c has an example).
 *
 * In a dry run, the server only checks the form of the lines, and the workers predict the results. */
#include "ctl/messages/import.h"

#include "base/alloc.h"
#include "client/url.h"
#include "ctl/messages/settings.h"
#include "sys/clock.h"
#include "sys/file.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Starts `count` workers. If a thread cannot be started, stops the import. That worker is still counted, so that
 * end_workers frees it. */
static void start_workers(struct import *import, size_t count)
{
    while (import->workers_count < count) {
        struct import_worker *worker = &import->workers[import->workers_count++];
        worker->import = import;
        worker->client = client_access_connect(&import->ctl->access);

        worker->filling = alloc_zero(sizeof(struct import_batch));
        worker->spare = alloc_zero(sizeof(struct import_batch));
        worker->max_items_per_request = BATCH_MAX_MESSAGES;
        client_reply_init(&worker->reply);
        arena_init(&worker->arena);

        if (thread_start(&worker->thread, "import", import_run_worker, worker) != OK) {
            import_stop(import, ctl_fail(CTL_LOCAL_ERROR, "cannot start a thread"));
            break;
        }
    }
}

static void free_settings(struct deferred_settings *list)
{
    for (size_t i = 0; i < list->count; i++)
        json_decref(list->items[i].json);
    free(list->items);
}

static void free_target(void *target)
{
    import_free_fingerprints(target);
    free(target);
}

/* Tells the workers that the input has ended, waits until they have finished, and frees them. */
static void end_workers(struct import *import)
{
    mutex_lock(&import->mutex);
    import->has_input_ended = true;
    cond_broadcast(&import->changed);
    mutex_unlock(&import->mutex);

    for (struct import_worker *worker = import->workers; worker < import->workers + import->workers_count; worker++) {
        thread_join(&worker->thread);

        /* A worker has two batches, which move between these three pointers. */
        struct import_batch *batches[] = {worker->filling, worker->handed_over, worker->spare};
        for (size_t i = 0; i < ARRAY_LEN(batches); i++) {
            if (batches[i] == NULL)
                continue;
            buf_done(&batches[i]->text);
            free(batches[i]);
        }

        free_settings(&worker->retention_limits);
        client_free(worker->client);
        client_reply_done(&worker->reply);
        arena_done(&worker->arena);
        buf_done(&worker->body);
        buf_done(&worker->problem);
    }
}

/* Opens the file of the command line, or standard input, and starts the progress line. */
static int open_input(struct ctl *ctl, struct import *import)
{
    const char *name = ctl->words_count == 1 ? ctl->words[0] : "-";
    uint64_t size = 0;
    import->in = stdin;
    if (strcmp(name, "-") != 0) {
        import->in = fopen(name, "re");
        if (import->in == NULL || file_size(name, &size, NULL) != OK)
            return ctl_fail(CTL_LOCAL_ERROR, "cannot read '%s': %s", name, strerror(errno));
    }

    /* The size of standard input is unknown, so its progress is counted in lines. */
    client_progress_start(&import->progress, "import", size != 0 ? "bytes" : "lines", size, ctl->flags.is_quiet);
    return CTL_OK;
}

/* Runs an import whose input is open: stores the messages, applies the settings, and prints the totals. */
static int run_import(struct import *import)
{
    uint64_t started_ms = clock_mono_ms();
    import->targets = map_new();
    arena_init(&import->arena);
    mutex_init(&import->mutex);
    cond_init(&import->changed);

    /* A dry run needs the blocked users to predict whose messages the server would not store. */
    if (import_is_dry_run(import))
        import->blocked_users = ctl_get_blocked_users(import->ctl);

    /* With --channel there is only one channel, and so only one worker could have lines. */
    start_workers(import, import->fixed_channel != NULL ? 1 : import->ctl->flags.connections);
    import_read_all(import);
    end_workers(import);

    /* Each worker has set the limits of its own channels. The marks, retention rules and blocked users come last. */
    import_add_marks(import);
    import_apply_settings(import, import->ctl->client, &import->cluster_settings,
                          /* has_failed_lines */ import->counts[FAILED] > 0);

    client_progress_end(&import->progress, progress_of(import));
    int code = import_report(import, started_ms);

    cond_done(&import->changed);
    mutex_done(&import->mutex);
    arena_done(&import->arena);
    map_free(import->targets, free_target);
    map_free(import->blocked_users, NULL);
    free_settings(&import->cluster_settings);
    free_settings(&import->marks);
    json_decref(import->expiry.rules);
    json_decref(import->expiry.holds);
    free(import->strays.lines);
    buf_done(&import->text);
    buf_done(&import->raw);
    return code;
}

/* Runs `import [FILE]`. With --channel, all lines go to that channel. Otherwise each line names its own. */
int ctl_run_import(struct ctl *ctl)
{
    struct buf path = BUF_INIT;
    struct why why = {0};
    struct ctl_channel channel;
    bool has_channel_flag = ctl->flags.channel != NULL;
    if (has_channel_flag && ctl_parse_channel(ctl->flags.channel, &channel, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);

    if (has_channel_flag)
        ctl_channel_path(&channel, "/messages:batch", &path);
    else
        buf_append_string(&path, "/v1/messages:batch");
    if (ctl->flags.is_dry_run)
        client_url_append_query(&path, "dry_run", "true");

    struct import *import = alloc_zero(sizeof(*import));
    import->ctl = ctl;
    import->path = buf_string(&path);
    import->fixed_channel = has_channel_flag ? &channel : NULL;

    int code = open_input(ctl, import);
    if (code == CTL_OK)
        code = run_import(import);

    if (import->in != NULL && import->in != stdin)
        fclose(import->in);
    buf_done(&path);
    free(import);
    return code;
}
