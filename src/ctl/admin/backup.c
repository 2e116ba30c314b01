/* SPDX-License-Identifier: Apache-2.0 */
/* The command `backup` downloads a backup of the cluster, and `backup record` tells the cluster that a backup was
 * saved. backup/backup.h describes the format of a backup.
 *
 * A backup is fetched one slot at a time, from any node that holds the slot. Only whole frames with a correct
 * checksum are written, and the format allows a slot to start over: its new frames replace the incomplete ones. So
 * after a broken stream the download continues in the same output, even in a pipe.
 *
 * The given servers (those of the command line or the environment) are asked first, and then the addresses that the
 * nodes announce. */
#include "base/alloc.h"
#include "client/url.h"
#include "ctl/admin/backup_file.h"
#include "ctl/common/show.h"
#include "sys/clock.h"
#include "sys/file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    BROKEN_DOWNLOADS_MAX = 5, /* how often the download of one slot may break off */
    RETRY_PAUSE_MS = 250,
    CONNECT_TIMEOUT_MS = 1000,
    PROGRESS_DELAY_MS = 1000 /* progress is shown only after this time */
};

/* The state of one run of `backup`. */
struct download {
    struct ctl *ctl;
    struct client *client; /* owned; has the given servers, and then the announced ones */
    size_t node_count;
    const json_t *base_manifest;      /* borrowed; from --base. NULL: this is a full backup */
    json_t *log_indexes;              /* owned; the log index of each finished slot */
    const char *identity;             /* identity of the cluster; borrowed */
    struct file_output output;        /* used only with --file */
    struct backup_reader *reader;     /* owned; validates each frame before it is written */
    const struct backup_state *state; /* what the reader has accepted; it updates this with each frame */
    struct client_line progress;
    uint64_t began_ms;
    uint32_t slot_count;
    uint32_t failure_counts[CLIENT_SERVERS_MAX]; /* by server; the one with the fewest is asked first */
    struct why last_error;                       /* why the last request for the current slot has failed */
    int fatal_code;                              /* if not CTL_OK, a fatal error was printed, and the download ends */
};

/* Returns whether a backup with this head was made by the cluster whose id in /v1/cluster is `identity`. Only the
 * start is compared, because cluster_identity_text adds a date after the id. */
static bool is_of_cluster(const struct backup_head *head, const char *identity)
{
    return identity[0] != '\0' && strncmp(cluster_identity_text(&head->cluster).text, identity, strlen(identity)) == 0;
}

/* Shows how many slots and bytes have arrived. A backup that ends within PROGRESS_DELAY_MS shows nothing. */
static void show_progress(struct download *download)
{
    const struct backup_state *state = download->state;
    char size[CLIENT_COUNT_SIZE];
    struct buf text = BUF_INIT;
    if (clock_mono_ms() - download->began_ms < PROGRESS_DELAY_MS)
        return;

    client_print_bar((double)state->slots_done / download->slot_count, &text);
    buf_printf(&text, " %u of %s, %s", state->slots_done, client_plural(download->slot_count, "slot").text,
               client_size_text(state->bytes, size));
    client_line_set(&download->progress, "backup", buf_string(&text));
    buf_done(&text);
}

/* Writes an encoded frame to --file, or to stdout if there is none. */
static int write_frame(struct download *download, struct bytes frame)
{
    struct why why = {0};
    if (download->ctl->flags.file == NULL)
        return ctl_write(frame);
    return file_output_write(&download->output, frame, &why) == OK ? CTL_OK : ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
}

/* Called by the HTTP client for each piece of a slot's download. The reader collects the pieces into frames, and
 * each complete frame is written to the output. Returns true to get more data. Returns false to end the transfer,
 * after a damaged frame (download->last_error) or a fatal error (download->fatal_code). */
static bool on_data(struct bytes data, void *arg)
{
    struct download *download = arg;
    struct backup_frame frame;
    backup_feed(download->reader, data);

    while (download->fatal_code == CTL_OK && backup_next(download->reader, &frame, &download->last_error) == OK) {
        if (frame.kind == BACKUP_NO_FRAME) /* the next frame is not complete yet */
            return true;

        /* Slots can come from different servers, so check for each slot that it is from the right cluster. */
        if (frame.kind == BACKUP_BEGIN && !is_of_cluster(&download->state->head, download->identity))
            download->fatal_code = ctl_fail(CTL_REFUSED, "the servers belong to different clusters");
        else
            download->fatal_code = write_frame(download, frame.encoded);

        if (frame.kind == BACKUP_END) /* the slot is complete: keep its log index for the manifest */
            json_array_append_new(download->log_indexes, jtree_u64(download->state->head.index));
        show_progress(download);
    }
    return false;
}

/* Records a server's error reply in download->last_error. A status below 500 blames the request, so asking another
 * server would not help: it ends the whole download. */
static void handle_error_reply(struct download *download, const struct client_reply *reply)
{
    struct buf problem = BUF_INIT;
    client_print_problem(reply->status, buf_bytes(&reply->body), &problem);
    why_set(&download->last_error, ERR_IO, "%s", buf_string(&problem));
    why_wrap(&download->last_error, "%s", reply->server);
    buf_done(&problem);

    if (reply->status < 500)
        download->fatal_code = ctl_fail(CTL_REFUSED, "%s", download->last_error.text);
}

/* Asks one server for the current slot, which is the first that is not complete. on_data writes what arrives.
 * Returns whether the slot is complete afterwards; if not, download->last_error says why. *ret_is_error_reply is set to
 * whether the server has replied with an error. */
static bool fetch_slot_from(struct download *download, size_t server, bool *ret_is_error_reply)
{
    uint32_t slot = download->state->slots_done;
    char path[96];
    int len = snprintf(path, sizeof(path), "/v1/admin/backup?slot=%u", slot);
    if (download->base_manifest != NULL)
        snprintf(path + len, sizeof(path) - (size_t)len, "&since_index=%" PRIu64,
                 manifest_log_index(download->base_manifest, slot));

    const struct client_request request = {.method = CLIENT_GET,
                                           .path = path,
                                           .accept = "application/octet-stream",
                                           .may_repeat = true,
                                           .only_one_server = true,
                                           .server = server,
                                           .timeout_ms = CLIENT_NO_LIMIT,
                                           .on_data = on_data,
                                           .arg = download};

    struct client_reply reply;
    client_reply_init(&reply);

    /* Set a default reason for failure, for a reply that is valid HTTP but ends before the slot does. client_call
     * and on_data overwrite it if they meet an error. It is ignored if the slot arrives completely. */
    why_set(&download->last_error, ERR_IO, "the reply is incomplete");
    enum err err = client_call(download->client, &request, &reply, &download->last_error);

    bool is_slot_complete = download->state->slots_done > slot; /* the reader counts the slot at its END frame */
    bool is_error_reply = err == OK && reply.status >= 300;
    if (is_error_reply)
        handle_error_reply(download, &reply);
    else if (err == OK) /* prefix last_error with the server's URL; an error of client_call already has it */
        why_wrap(&download->last_error, "%s", reply.server);

    /* Count a failed connection or a broken stream, so that other servers are asked first from now on. An error reply
     * does not count: it costs no time, and may only mean that the node does not hold this slot. */
    if (!is_slot_complete && !is_error_reply)
        download->failure_counts[server]++;

    /* A broken stream can leave half a frame in the reader. Drop it before the next request. */
    backup_discard_input(download->reader);
    client_reply_done(&reply);
    *ret_is_error_reply = is_error_reply;
    return is_slot_complete;
}

/* Asks one server for the current slot, and returns whether the slot is complete afterwards. A server that the user has
 * given may be a proxy, which passes each request to another node. Its error reply may only mean that this node does
 * not hold the slot, so it is asked again: at most 2 * node_count times in all, and not after deadline_ms or a fatal
 * error. An announced server is asked only once, and so is one whose connection fails. */
static bool fetch_with_retries(struct download *download, size_t server, uint64_t deadline_ms)
{
    /* The given servers come first in the client's list. */
    bool is_given_server = server < download->ctl->access.servers.count, is_error_reply = false;
    size_t tries_left = is_given_server ? 2 * download->node_count : 1;
    while (!fetch_slot_from(download, server, &is_error_reply)) {
        if (!is_error_reply || tries_left <= 1)
            return false;
        if (download->fatal_code != CTL_OK || clock_mono_ms() >= deadline_ms)
            return false;
        tries_left--;
    }
    return true;
}

/* Returns the index of the server with the fewest failures among those not asked yet, or the number of servers if all
 * were asked. The search begins at another server for each slot, so that equally good servers share the load. */
static size_t next_server(const struct download *download, const bool *was_asked)
{
    size_t server_count = client_servers_count(download->client), best = server_count;
    for (size_t i = 0; i < server_count; i++) {
        size_t server = (download->state->slots_done + i) % server_count;
        if (was_asked[server])
            continue;
        if (best == server_count || download->failure_counts[server] < download->failure_counts[best])
            best = server;
    }
    return best;
}

/* Downloads the next slot. Not every node holds it, and some may be down, so the servers are asked in rounds, each
 * once per round, until one has sent the whole slot. Gives up at the end of a round if no data has arrived for
 * --timeout, or if BROKEN_DOWNLOADS_MAX downloads have broken off. */
static int fetch_next_slot(struct download *download)
{
    enum { FAILURES_OF_SICK = 2 };
    uint32_t slot = download->state->slots_done, broken_downloads = 0;
    size_t server_count = client_servers_count(download->client);
    uint64_t deadline_ms = clock_mono_ms() + download->ctl->flags.timeout_ms;
    struct buf round_errors = BUF_INIT; /* for the error message: why each server of this round has failed */
    bool is_slot_complete = false, was_asked[CLIENT_SERVERS_MAX] = {false};

    while (!is_slot_complete && download->fatal_code == CTL_OK) {
        size_t server = next_server(download, was_asked);
        uint64_t bytes_before = download->state->bytes;

        /* A degraded or frozen server goes behind all that have not failed, also behind the announced ones. */
        bool is_preferred = server < server_count && download->failure_counts[server] < FAILURES_OF_SICK;
        if (is_preferred && !client_is_server_well(download->client, server)) {
            download->failure_counts[server] = FAILURES_OF_SICK;
            continue;
        }

        /* Ask the next server of this round. If none is left, begin a new round after a pause, or give up. */
        if (server < server_count) {
            was_asked[server] = true;
            is_slot_complete = fetch_with_retries(download, server, deadline_ms);
            buf_printf(&round_errors, "\n  %s", download->last_error.text); /* printed only if we give up */
        } else if (clock_mono_ms() < deadline_ms && broken_downloads < BROKEN_DOWNLOADS_MAX) {
            memset(was_asked, 0, sizeof(was_asked));
            buf_clear(&round_errors);
            ctl_sleep_ms(RETRY_PAUSE_MS);
        } else {
            client_line_end(&download->progress);
            download->fatal_code =
                ctl_fail(CTL_UNREACHABLE, "no node has sent slot %u:%s", slot, buf_string(&round_errors));
        }

        /* A server has sent a part of the slot, and then stopped. --timeout limits only the time without data, so it
         * starts again. Count these cases, or a stream that always breaks would be retried for ever. */
        bool has_broken_off = !is_slot_complete && download->state->bytes > bytes_before;
        if (has_broken_off) {
            broken_downloads++;
            deadline_ms = clock_mono_ms() + download->ctl->flags.timeout_ms;
        }
    }
    buf_done(&round_errors);
    return download->fatal_code;
}

static bool is_regular_file(const char *path)
{
    struct stat status;
    return path != NULL && stat(path, &status) == 0 && S_ISREG(status.st_mode);
}

/* Finds out whether the file at `path` is a backup, so that the caller does not overwrite one by mistake. If it is,
 * sets *ret to its head. Otherwise, and if path is NULL, *ret is all zero: callers test for slot_count == 0. */
static int read_existing_head(const char *path, struct backup_head *ret)
{
    *ret = (struct backup_head){0};
    if (!is_regular_file(path))
        return CTL_OK;

    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return ctl_fail(CTL_LOCAL_ERROR, "cannot read '%s': %s", path, strerror(errno));

    struct backup_reader *reader = backup_reader_new();
    struct backup_frame begin_frame;
    if (backup_read(reader, fd, &begin_frame, /* why */ NULL) == OK)
        *ret = backup_reader_state(reader)->head;
    backup_reader_free(reader);
    close(fd);
    return CTL_OK;
}

/* Checks that the new backup may overwrite the file at `path`. An old backup may be overwritten only by one that can
 * take its place in a restore: one of the same cluster and the same kind (full or differential). Any other file may
 * be overwritten.
 * Sets *ret_old_backup_ms to the time of the old backup, or to 0 if there is none. */
static int check_may_replace(const struct download *download, const char *path, uint64_t *ret_old_backup_ms)
{
    struct backup_head head;
    int code = read_existing_head(path, &head);
    *ret_old_backup_ms = head.known_ms;
    if (code != CTL_OK || head.slot_count == 0) /* 0: there is no backup at path */
        return code;

    bool is_of_this_cluster = is_of_cluster(&head, download->identity);
    if (is_of_this_cluster && head.is_differential == (download->base_manifest != NULL))
        return CTL_OK;
    return ctl_fail(CTL_REFUSED, "'%s' is a %s backup of %s cluster, and a restore may need it: name another file",
                    path, backup_kind(&head), is_of_this_cluster ? "this" : "another");
}

/* Checks again, after the download, that the file at `path` may be overwritten, because another `lethectl backup` may
 * have written it meanwhile. Fails if check_may_replace does, or if the other run's backup is newer than ours.
 * old_backup_ms is the time of the backup that was at path before the download, or 0 if there was none. */
static int check_no_newer_backup(const struct download *download, const char *path, uint64_t old_backup_ms)
{
    uint64_t present_backup_ms;
    int code = check_may_replace(download, path, &present_backup_ms);
    if (code != CTL_OK)
        return code;

    /* If the time in the file is unchanged, it is still the file from before this run. That one is older, and may be
     * replaced, even if a wrong clock has dated it in the future. */
    bool is_from_other_run = present_backup_ms != old_backup_ms;
    if (is_from_other_run && present_backup_ms > download->state->began_ms)
        return ctl_fail(CTL_REFUSED, "another run has written a newer backup to '%s' meanwhile, and that one stays",
                        path);
    return CTL_OK;
}

/* Fails if path, the value of --manifest, is that of a backup, which the manifest would overwrite. path may be NULL. */
static int check_manifest_replaces_no_backup(const char *path)
{
    struct backup_head head;
    int code = read_existing_head(path, &head);
    if (code == CTL_OK && head.slot_count > 0) /* 0: there is no backup at path */
        return ctl_fail(CTL_REFUSED, "'%s' is a %s backup, and a restore may need it: give --manifest another file",
                        path, backup_kind(&head));
    return code;
}

static int fetch_all(struct download *download)
{
    int code = CTL_OK;
    client_line_start(&download->progress, download->ctl->flags.is_quiet);
    while (code == CTL_OK && !backup_is_complete(download->reader))
        code = fetch_next_slot(download);
    client_line_end(&download->progress);
    return code;
}

/* Downloads the backup into a file. The old file at path stays until the new one is complete. */
static int fetch_to_file(struct download *download, const char *path)
{
    struct why why = {0};
    uint64_t old_backup_ms;
    int code = check_may_replace(download, path, &old_backup_ms);
    if (code != CTL_OK)
        return code;
    if (file_output_open(path, 0600, &download->output, &why) != OK)
        return ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);

    code = fetch_all(download);

    if (code == CTL_OK)
        code = check_no_newer_backup(download, path, old_backup_ms);
    if (code == CTL_OK && file_output_commit(&download->output, &why) != OK)
        code = ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
    file_output_abort(&download->output); /* does nothing after a commit */
    return code;
}

/* Downloads the backup to --file or stdout. Then writes its manifest if --manifest is given, and prints a summary. The
 * manifest is written only when the backup is complete, because a later differential backup relies on it. */
static int fetch_and_write(struct download *download)
{
    const struct ctl_flags *flags = &download->ctl->flags;
    int code = flags->file == NULL ? fetch_all(download) : fetch_to_file(download, flags->file);
    if (code != CTL_OK)
        return code;

    json_t *manifest = manifest_new(download->state, download->log_indexes);

    /* Do not let the manifest overwrite the backup that was just written. --file and --manifest can be two spellings of
     * one path, such as "b" and "./b". */
    code = check_manifest_replaces_no_backup(flags->manifest);
    if (code == CTL_OK && flags->manifest != NULL)
        code = manifest_write(manifest, flags->manifest);

    /* The summary is printed to stdout, so omit it if the backup or the manifest may have gone there. Only a regular
     * file rules that out: the path could be /dev/stdout. */
    bool is_stdout_unused =
        is_regular_file(flags->file) && (flags->manifest == NULL || is_regular_file(flags->manifest));
    if (code == CTL_OK && is_stdout_unused && !flags->is_quiet)
        code = manifest_show(download->ctl, manifest);
    json_decref(manifest);
    return code;
}

/* Adds a copy of url, unless the list has it or is full. */
static void add_server(struct flag_list *servers, const char *url)
{
    for (size_t i = 0; i < servers->count; i++)
        if (strcmp(servers->items[i], url) == 0)
            return;
    if (servers->count < CLIENT_SERVERS_MAX)
        servers->items[servers->count++] = alloc_string(url);
}

/* Creates download->client, which can reach the given servers and the address that each node announces. `nodes` is
 * the list of nodes from /v1/cluster. */
static void create_client(struct download *download, const json_t *nodes)
{
    const struct client_access *access = &download->ctl->access;
    struct flag_list servers = {.count = 0};
    for (size_t i = 0; i < access->servers.count; i++)
        servers.items[servers.count++] = alloc_string(access->servers.items[i]);

    size_t given_count = servers.count;
    JTREE_EACH (node, nodes) {
        struct client_server server;
        char url[CLIENT_URL_SERVER_MAX_BYTES];
        const char *address = jtree_get_text(node, "http_address", "");
        if (address[0] == '\0' || client_url_parse_server(address, &server, /* why */ NULL) != OK)
            continue;
        if (strcmp(server.host, "0.0.0.0") == 0 || strcmp(server.host, "::") == 0) /* a wildcard names no host */
            continue;

        /* Nodes announce HOST:PORT without a scheme. Use that of the first given server; there is always one. */
        server.is_tls = strncmp(servers.items[0], "https:", strlen("https:")) == 0;
        client_url_print_server(&server, url);
        add_server(&servers, url);
    }

    /* The given servers are to be asked first. next_server prefers the servers with the fewest failures, so pretend
     * that each announced address has failed once. */
    for (size_t i = given_count; i < servers.count; i++)
        download->failure_counts[i] = 1;

    download->node_count = json_array_size(nodes);
    download->client = client_access_connect_to(access, &servers, download->identity, CONNECT_TIMEOUT_MS);
    flag_list_done(&servers);
}

/* Tells the cluster that a backup of it is saved, so that it can report the age of its last backup. schedule_indexes
 * are the backup's log indexes if it is one of the schedule, and otherwise NULL. If the request fails, prints the
 * reason and returns failure_code. A caller for which that is only a warning passes CTL_OK. */
static int record_backup(struct client *client, const char *identity, bool is_full, uint64_t ended_ms,
                         json_t *schedule_indexes, const struct ctl_flags *flags, int failure_code)
{
    struct buf body = BUF_INIT;
    jtree_append_take(&body, JTREE_OBJECT({"cluster_id", jtree_text(identity)}, {"full", json_boolean(is_full)},
                                          {"ended_at", jtree_u64(ended_ms)},
                                          {"schedule_indexes", json_incref(schedule_indexes)},
                                          {"place", flags->place != NULL ? jtree_text(flags->place) : NULL},
                                          {"stamp", flags->stamp != 0 ? jtree_u64(flags->stamp) : NULL}));
    const struct client_request request = {.method = CLIENT_POST,
                                           .path = "/v1/admin/backup:confirm",
                                           .body = buf_bytes(&body),
                                           .content_type = "application/json",
                                           .may_repeat = true};

    struct client_reply reply;
    struct why why = {0};
    struct buf problem = BUF_INIT;
    int code = CTL_OK;
    client_reply_init(&reply);

    if (client_call(client, &request, &reply, &why) != OK)
        buf_append_string(&problem, why.text);
    else if (reply.status >= 300)
        client_print_problem(reply.status, buf_bytes(&reply.body), &problem);
    if (problem.len > 0)
        code = ctl_fail(failure_code, "the backup is complete, but the cluster has not recorded it: %s",
                        buf_string(&problem));

    client_reply_done(&reply);
    buf_done(&problem);
    buf_done(&body);
    return code;
}

/* Tells the cluster of the backup if it was written to a regular file. Only then is it known to be saved: whatever
 * reads a pipe can still fail. The backup is good even if the cluster does not hear of it, so that is no error. */
static void record_if_in_regular_file(const struct download *download)
{
    const struct ctl_flags *flags = &download->ctl->flags;
    if (is_regular_file(flags->file))
        record_backup(download->client, download->identity, /* is_full */ download->base_manifest == NULL,
                      download->state->head.known_ms, /* schedule_indexes */ NULL, flags,
                      /* failure_code */ CTL_OK);
    else if (!flags->is_quiet)
        ctl_notice("when this backup is saved, tell the cluster with 'lethectl backup record'");
}

/* Checks the flags of `backup`. Without --file, the backup goes to stdout, which --manifest calls "-". */
static int check_flags(const struct ctl_flags *flags)
{
    if (flags->file == NULL && isatty(STDOUT_FILENO) == 1)
        return ctl_fail(CTL_USAGE, "a backup is binary: use --file, or redirect the output");
    if (flags->manifest != NULL && flags->base != NULL)
        return ctl_fail(CTL_USAGE, "only a full backup has a manifest: give --manifest or --base, not both");

    const char *file = flags->file == NULL ? "-" : flags->file;
    if (flags->manifest != NULL && strcmp(flags->manifest, file) == 0)
        return ctl_fail(CTL_USAGE, "the backup and its manifest need different files");
    return check_manifest_replaces_no_backup(flags->manifest);
}

/* Makes the backup. `base` is the manifest of --base, or NULL, and `cluster` is the reply to /v1/cluster. */
static int run_download(struct ctl *ctl, const json_t *base, const json_t *cluster)
{
    struct download download = {.ctl = ctl, .base_manifest = base, .began_ms = clock_mono_ms()};
    download.identity = jtree_get_text(cluster, "cluster_id", "");
    /* At least 1, because the progress bar divides by it. */
    download.slot_count = (uint32_t)MAX(jtree_get_u64(cluster, "slot_count", 1), 1);

    if (base != NULL && strcmp(jtree_get_text(base, "cluster_id", ""), download.identity) != 0)
        return ctl_fail(CTL_REFUSED, "'%s' is from another cluster, or from before a restore: make a new full backup",
                        ctl->flags.base);

    create_client(&download, json_object_get(cluster, "nodes"));
    download.log_indexes = json_array();
    download.reader = backup_reader_new();
    download.state = backup_reader_state(download.reader);

    int code = fetch_and_write(&download);
    if (code == CTL_OK)
        record_if_in_regular_file(&download);

    backup_reader_free(download.reader);
    json_decref(download.log_indexes);
    client_free(download.client);
    return code;
}

int ctl_run_backup(struct ctl *ctl)
{
    json_t *base = NULL, *cluster = NULL;
    int code = check_flags(&ctl->flags);

    if (code == CTL_OK && ctl->flags.base != NULL)
        code = manifest_read_full(ctl->flags.base, &base);
    if (code == CTL_OK)
        code = ctl_get(ctl, "/v1/cluster", &cluster);
    if (code == CTL_OK)
        code = run_download(ctl, base, cluster);

    json_decref(base);
    json_decref(cluster);
    return code;
}

/* Runs `backup record FILE`, which tells the cluster that a backup is saved. `backup` cannot know that when it writes
 * to a pipe. FILE is the backup or its manifest. */
int ctl_run_backup_record(struct ctl *ctl)
{
    json_t *manifest = NULL;
    int code = manifest_read(ctl->words[0], &manifest);
    if (code == CTL_OK) {
        /* An older manifest has only began_at. */
        uint64_t ended_ms = jtree_get_u64(manifest, "ended_at", jtree_get_u64(manifest, "began_at", 0));
        json_t *indexes = ctl->flags.is_of_schedule ? json_object_get(manifest, "log_indexes") : NULL;
        code = record_backup(ctl->client, jtree_get_text(manifest, "cluster_id", ""), manifest_is_full(manifest),
                             ended_ms, indexes, &ctl->flags, /* failure_code */ CTL_REFUSED);
    }
    json_decref(manifest);
    return code;
}
