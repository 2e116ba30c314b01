/* SPDX-License-Identifier: Apache-2.0 */
/* backup download and journal: what a restore needs, for another machine. Both write to standard output, or to a file
 * that gets its name only when it is complete. */
#include "base/hash.h"
#include "client/url.h"
#include "ctl/common/survey.h"
#include "sys/file.h"

#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct output {
    const char *path; /* NULL: standard output */
    struct buf part;  /* name of the file until it is complete */
    int fd;
    uint64_t bytes;
    int code; /* of the last write */
};

/* output_close must follow. */
static int output_open(struct output *output, const char *path)
{
    *output = (struct output){.path = path, .fd = -1};
    if (path == NULL)
        return CTL_OK;
    buf_printf(&output->part, "%s.part-XXXXXX", path);
    (void)buf_string(&output->part);
    output->fd = mkstemp((char *)output->part.data);
    return output->fd >= 0 ? CTL_OK : ctl_fail(CTL_LOCAL, "cannot write '%s': %s", path, strerror(errno));
}

/* Returns false, and sets output->code, if it fails. */
static bool output_write(struct bytes data, void *arg)
{
    struct output *output = arg;
    struct why why = {0};
    if (output->path == NULL)
        output->code = ctl_write(data);
    else if (file_pwrite(output->fd, data, output->bytes, &why) != OK)
        output->code = ctl_fail(CTL_LOCAL, "'%s': %s", output->path, why.text);
    output->bytes += data.len;
    return output->code == CTL_OK;
}

/* Keeps the file only if code is CTL_OK. Returns code, or the error of a write. */
static int output_close(struct output *output, int code)
{
    struct why why = {0};
    if (output->fd >= 0) {
        char *part = (char *)output->part.data;
        if (code == CTL_OK && (file_sync_data(output->fd, &why) != OK || file_rename(part, output->path, &why) != OK))
            code = ctl_fail(CTL_LOCAL, "'%s': %s", output->path, why.text);
        if (code != CTL_OK)
            unlink(part);
        else if (file_sync_dir(dirname(part), &why) != OK)
            code = ctl_fail(CTL_LOCAL, "%s", why.text);
        close(output->fd);
    }
    buf_done(&output->part);
    return code;
}

/* ---- backup download ------------------------------------------------------------------------------ */

/* The server states the length of the archive, so a reply that ends early is an error of the call. */
static int download(struct ctl *ctl, struct client_request request)
{
    struct output output;
    struct client_reply reply;
    struct buf path = BUF_INIT;
    buf_append_string(&path, "/v1/admin/backups/");
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    buf_append_string(&path, ":download");
    request.path = buf_string(&path);
    request.arg = &output;
    client_reply_init(&reply);
    int code = output_open(&output, ctl->flags.file);
    if (code == CTL_OK)
        code = ctl_call(ctl, &request, &reply);
    if (code == CTL_OK)
        code = output.code;
    if (code != CTL_OK && output.bytes > 0)
        ctl_fail(code, "the download is incomplete: it ended after %llu bytes", (unsigned long long)output.bytes);
    client_reply_done(&reply);
    buf_done(&path);
    return output_close(&output, code);
}

static int download_from_node(const struct ctl *ctl, const struct ctl_survey *survey, struct client_request request)
{
    struct ctl at_node = *ctl;
    at_node.client = survey->client;
    for (size_t i = 0; i < survey->nodes_count; i++) {
        const struct ctl_node *node = &survey->nodes[i];
        if (node->id != ctl->node)
            continue;
        if (!node->has_server)
            return ctl_fail(CTL_UNREACHABLE, "cannot reach node %llu: add its address to --server",
                            (unsigned long long)node->id);
        request.only_one_server = true;
        request.server = node->server;
        return download(&at_node, request);
    }
    return ctl_fail(CTL_REFUSED, "there is no node %llu", (unsigned long long)ctl->node);
}

int ctl_run_backup_download(struct ctl *ctl)
{
    const struct client_request request = {.method = CLIENT_POST,
                                           .accept = "application/x-tar",
                                           .may_repeat = true,
                                           .timeout_ms = CLIENT_NO_LIMIT,
                                           .on_data = output_write};
    struct ctl_survey *survey = NULL;
    if (ctl->flags.file == NULL && isatty(STDOUT_FILENO) == 1)
        return ctl_fail(CTL_USAGE, "a terminal would damage the archive: use --file, or redirect the output");
    if (ctl->node == 0)
        return download(ctl, request);
    int code = ctl_survey_take(ctl, &survey);
    if (code == CTL_OK)
        code = download_from_node(ctl, survey, request);
    ctl_survey_free(survey);
    return code;
}

/* ---- journal -------------------------------------------------------------------------------------- */

/* Only marks are read. All lines are written as the server has sent them, with a checksum. */
struct journal {
    char cluster[64]; /* that the first mark names; "": no mark yet */
    uint64_t lines, marks;
};

static void read_line(struct journal *journal, struct bytes line)
{
    static const char member[] = "\"through_index\":";
    json_t *mark = NULL;
    journal->lines++;
    if (memmem(line.data, line.len, member, strlen(member)) == NULL)
        return;
    journal->marks++;
    if (journal->cluster[0] == '\0' && jtree_parse(line, &mark, NULL) == OK)
        snprintf(journal->cluster, sizeof(journal->cluster), "%s", jtree_get_text(mark, "cluster", ""));
    json_decref(mark);
}

/* Adds the last member that check_line in src/rescue/journal.c expects. */
static void append_line(struct buf *out, struct bytes line)
{
    bool is_object = line.len > 2 && line.data[line.len - 1] == '}';
    struct bytes start = bytes_of(line.data, line.len - is_object);
    buf_append(out, start.data, start.len);
    if (is_object)
        buf_printf(out, ",\"checksum\":\"%016llx\"}", (unsigned long long)hash64_of(start, 0));
    buf_append_string(out, "\n");
}

static int write_page(struct output *output, struct journal *journal, struct bytes page)
{
    struct buf lines = BUF_INIT;
    for (size_t at = 0; at < page.len;) {
        const uint8_t *end = memchr(page.data + at, '\n', page.len - at);
        size_t len = end != NULL ? (size_t)(end - page.data) - at : page.len - at;
        read_line(journal, bytes_of(page.data + at, len));
        append_line(&lines, bytes_of(page.data + at, len));
        at += len + 1;
    }
    int code = lines.len == 0 || output_write(buf_bytes(&lines), output) ? CTL_OK : output->code;
    buf_done(&lines);
    return code;
}

static int write_journal(struct ctl *ctl, struct output *output, struct journal *journal)
{
    struct client_reply reply;
    struct buf path = BUF_INIT;
    int code;
    client_reply_init(&reply);
    do {
        buf_clear(&path);
        buf_append_string(&path, "/v1/deletes?marks=1&limit=10000");
        if (reply.next.len > 0)
            client_url_append_query(&path, "cursor", buf_string(&reply.next));
        const struct client_request request = {
            .method = CLIENT_GET, .path = buf_string(&path), .accept = "application/x-ndjson", .may_repeat = true};
        code = ctl_call(ctl, &request, &reply);
        if (code == CTL_OK)
            code = write_page(output, journal, buf_bytes(&reply.body));
    } while (code == CTL_OK && reply.next.len > 0);
    if (code == CTL_OK && journal->cluster[0] == '\0')
        code = ctl_fail(CTL_REFUSED, "%s: the reply is not a journal", reply.server);
    client_reply_done(&reply);
    buf_done(&path);
    return code;
}

/* A file may be replaced only by a journal of the same cluster. */
static int check_replaced(const char *path, const char *cluster)
{
    struct journal old = {.lines = 0};
    char *line = NULL;
    size_t size = 0;
    ssize_t len;
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return errno == ENOENT ? CTL_OK : ctl_fail(CTL_LOCAL, "cannot read '%s': %s", path, strerror(errno));
    while (old.cluster[0] == '\0' && (len = getline(&line, &size, file)) > 0)
        read_line(&old, bytes_of(line, (size_t)len));
    int code = ferror(file) == 0 ? CTL_OK : ctl_fail(CTL_LOCAL, "cannot read '%s': %s", path, strerror(errno));
    free(line);
    fclose(file);
    if (code != CTL_OK || old.lines == 0 || strcmp(old.cluster, cluster) == 0)
        return code;
    return ctl_fail(CTL_REFUSED,
                    "'%s' is of another cluster (%s) than the servers (%s), and restores of its backups need it: "
                    "name another file",
                    path, old.cluster[0] != '\0' ? old.cluster : "unknown", cluster);
}

int ctl_run_journal(struct ctl *ctl)
{
    struct journal journal = {.lines = 0};
    struct output output;
    const char *path = ctl->flags.file;
    int code = output_open(&output, path);
    if (code == CTL_OK)
        code = write_journal(ctl, &output, &journal);
    if (code == CTL_OK && path != NULL)
        code = check_replaced(path, journal.cluster);
    code = output_close(&output, code);
    if (code != CTL_OK || path == NULL || ctl->flags.is_quiet)
        return code;
    struct buf text = BUF_INIT;
    buf_printf(&text, "%llu records of %llu slots\n", (unsigned long long)(journal.lines - journal.marks),
               (unsigned long long)journal.marks);
    code = ctl_write(buf_bytes(&text));
    buf_done(&text);
    return code;
}
