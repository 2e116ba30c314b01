/* SPDX-License-Identifier: Apache-2.0 */
/* Implements `lethectl backup verify`, which checks the rows of a backup as a restore would (msg/backup.h). Also
 * creates, prints, writes and reads the manifests that describe backups. */
#include "ctl/admin/backup_file.h"

#include "client/progress.h"
#include "ctl/common/show.h"
#include "msg/backup.h"
#include "sys/file.h"
#include "text/lines.h"
#include "wire/level.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

enum { MANIFEST_MAX_BYTES = 1 << 20 };

const char *backup_kind(const struct backup_head *head)
{
    return head->is_differential ? "differential" : "full";
}

json_t *manifest_new(const struct backup_state *state, json_t *indexes)
{
    const struct backup_head *head = &state->head;

    /* The text has the random id of the cluster, a comma, and a date. The manifest's "cluster_id" is only that id, as
     * in /v1/cluster. head->cluster_id is something else: the name of the cluster. */
    struct cluster_identity_text identity = cluster_identity_text(&head->cluster);
    identity.text[strcspn(identity.text, ",")] = '\0';
    uint64_t ended_ms = head->known_ms; /* when the last slot was read; a backup has no later time */
    return JTREE_OBJECT({"kind", jtree_text(backup_kind(head))}, {"cluster_name", jtree_text(head->cluster_id)},
                        {"cluster_id", jtree_text(identity.text)}, {"slot_count", jtree_u64(head->slot_count)},
                        {"began_at", jtree_u64(state->began_ms)}, {"ended_at", jtree_u64(ended_ms)},
                        {"message_count", jtree_u64(state->messages)}, {"channel_count", jtree_u64(state->channels)},
                        {"bytes", jtree_u64(state->bytes)}, {"log_indexes", json_incref(indexes)});
}

bool manifest_is_full(const json_t *manifest)
{
    return strcmp(jtree_get_text(manifest, "kind", ""), "full") == 0;
}

int manifest_show(const struct ctl *ctl, const json_t *manifest)
{
    char size[CLIENT_COUNT_SIZE];
    struct buf out = BUF_INIT;
    if (ctl->is_json)
        return ctl_write_tree(ctl, manifest, /* list */ NULL);

    buf_printf(&out, "%s backup of cluster '", jtree_get_text(manifest, "kind", ""));
    client_append_printable(bytes_of_string(jtree_get_text(manifest, "cluster_name", "")), &out);
    buf_printf(&out, "' (%s)\n%s up to ", jtree_get_text(manifest, "cluster_id", ""),
               manifest_is_full(manifest) ? "complete" : "together with its full backup, complete");

    /* The backup is "complete up to" the time when it began: it has every write that was acknowledged by then. */
    ctl_append_time(jtree_get_u64(manifest, "began_at", 0), &out);
    buf_printf(&out, "\n%s, %s, %s, %s\n", client_plural(jtree_get_u64(manifest, "slot_count", 0), "slot").text,
               client_plural(jtree_get_u64(manifest, "channel_count", 0), "channel").text,
               client_plural(jtree_get_u64(manifest, "message_count", 0), "message").text,
               client_size_text(jtree_get_u64(manifest, "bytes", 0), size));
    return ctl_write_and_free(&out);
}

int manifest_write(const json_t *manifest, const char *path)
{
    struct buf text = BUF_INIT;
    struct why why = {0};
    jtree_append(&text, manifest);
    buf_put_u8(&text, '\n');

    if (strcmp(path, "-") == 0)
        return ctl_write_and_free(&text);
    enum err err = file_write_atomic(path, buf_bytes(&text), 0600, &why);
    buf_done(&text);
    return err == OK ? CTL_OK : ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
}

uint64_t manifest_log_index(const json_t *manifest, uint32_t slot)
{
    return (uint64_t)json_integer_value(json_array_get(json_object_get(manifest, "log_indexes"), slot));
}

/* ---- reading a backup ------------------------------------------------------------------------------ */

/* Checks the content of one frame, for `backup verify`. It is called for all frames in order. *row_checker validates
 * and counts the rows of the current slot. It is NULL before the first frame, and the caller frees it after the
 * last. */
static enum err check_frame(struct backup_reader *reader, const struct backup_frame *frame,
                            struct msg_catalog **row_checker, struct why *why)
{
    const struct backup_head *head = &backup_reader_state(reader)->head;
    struct bytes rows;

    /* A slot ends. The counts in its END frame must match the rows that were seen. */
    if (frame->kind == BACKUP_END)
        return msg_catalog_end(*row_checker, frame->counts, why);

    /* A slot begins. Give it a new checker, and make sure that its format is not too new for this build. */
    if (frame->kind == BACKUP_BEGIN) {
        msg_catalog_free(*row_checker);
        *row_checker = msg_catalog_new(backup_scope_of(head));
        return backup_check_level(head, wire_feature_level(), why);
    }

    enum err err = backup_rows(reader, frame, &rows, why);
    return err == OK ? msg_catalog_add(*row_checker, rows, why) : err;
}

/* Reads a whole backup from path, or from standard input for "-", and sets *ret to its manifest. Without
 * checks_rows, it checks only the order and the checksums of the frames. */
static int read_backup(const char *path, bool checks_rows, bool shows_progress, json_t **ret)
{
    /* Standard input is duplicated, so that the close at the end needs no special case. */
    int fd = strcmp(path, "-") == 0 ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return ctl_fail(CTL_LOCAL_ERROR, "cannot read '%s': %s", path, strerror(errno));

    struct backup_reader *reader = backup_reader_new();
    const struct backup_state *state = backup_reader_state(reader);
    struct msg_catalog *row_checker = NULL;
    struct backup_frame frame;
    struct why why = {0};
    json_t *indexes = json_array();
    enum err err = OK;
    struct client_progress progress;
    client_progress_start(&progress, "backup", "bytes", /* total */ 0, /* is_quiet */ !shows_progress);

    while (err == OK) {
        client_progress_set(&progress, state->bytes);
        err = backup_read(reader, fd, &frame, &why);
        if (err != OK || frame.kind == BACKUP_NO_FRAME) /* an error, or the end of the file */
            break;

        if (checks_rows)
            err = check_frame(reader, &frame, &row_checker, &why);
        if (frame.kind == BACKUP_END) /* a slot is complete: keep its log index for the manifest */
            json_array_append_new(indexes, jtree_u64(state->head.index));
    }
    client_line_end(&progress.line);
    if (err == OK)
        *ret = manifest_new(state, indexes);

    json_decref(indexes);
    msg_catalog_free(row_checker);
    backup_reader_free(reader);
    close(fd);
    return err == OK ? CTL_OK : ctl_fail(CTL_REFUSED, "'%s': %s", path, why.text);
}

/* Returns whether a manifest has a kind, a cluster id of hex digits, and a log index for each slot. */
static bool is_valid_manifest(const json_t *manifest)
{
    if (!manifest_is_full(manifest) && strcmp(jtree_get_text(manifest, "kind", ""), "differential") != 0)
        return false;

    const char *identity = jtree_get_text(manifest, "cluster_id", "");
    if (identity[0] == '\0' || identity[strspn(identity, "0123456789abcdef")] != '\0')
        return false;

    const json_t *indexes = json_object_get(manifest, "log_indexes");
    JTREE_EACH (index, indexes)
        if (!json_is_integer(index) || json_integer_value(index) < 0)
            return false;
    return json_array_size(indexes) > 0 && json_array_size(indexes) == jtree_get_u64(manifest, "slot_count", 0);
}

int manifest_read(const char *path, json_t **ret)
{
    /* A manifest is small, and has a brace first, or a byte order mark of UTF-16. Any other file is read as a backup. */
    struct buf text = BUF_INIT;
    struct why why = {0};
    bool is_small = file_read(path, MANIFEST_MAX_BYTES, &text, /* why */ NULL) == OK;
    struct bytes json = is_small ? lines_trim(buf_bytes(&text)) : BYTES_NONE;
    bool is_text = json.len > 0 && (json.data[0] == '{' || json.data[0] >= 0xfe);

    int code = CTL_OK;
    if (!is_text)
        code = read_backup(path, /* checks_rows */ false, /* shows_progress */ false, ret);
    else if (lines_check_encoding("it", json, &why) != OK || jtree_parse(json, ret, &why) != OK)
        code = ctl_fail(CTL_REFUSED, "'%s' is not the manifest of a backup: %s", path, why.text);
    else if (!is_valid_manifest(*ret))
        code = ctl_fail(CTL_REFUSED,
                        "'%s' is not the manifest of a backup: its 'kind', 'cluster_id', 'slot_count' or 'log_indexes' "
                        "is missing or changed",
                        path);
    buf_done(&text);
    return code;
}

int manifest_read_full(const char *path, json_t **ret)
{
    int code = manifest_read(path, ret);
    if (code == CTL_OK && !manifest_is_full(*ret))
        return ctl_fail(CTL_REFUSED, "'%s' is differential: --base needs a full backup or its manifest", path);
    return code;
}

int ctl_run_backup_verify(struct ctl *ctl)
{
    json_t *manifest = NULL;
    bool shows_progress = !ctl->flags.is_quiet && isatty(STDERR_FILENO) == 1;
    int code = read_backup(ctl->words[0], /* checks_rows */ true, shows_progress, &manifest);
    if (code == CTL_OK)
        code = manifest_show(ctl, manifest);
    json_decref(manifest);
    return code;
}
