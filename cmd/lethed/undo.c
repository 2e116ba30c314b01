/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the options --undo and --undo-from, and prints the result of an undo. */
#include "undo.h"

#include "base/alloc.h"
#include "text/jvalue.h"
#include "text/number.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- the ids --------------------------------------------------------------------------------------- */

/* Returns whether the text could be the id of a job: one word of printable ASCII without commas. */
static bool may_be_job_id(struct bytes id)
{
    for (size_t i = 0; i < id.len; i++)
        if (id.data[i] <= ' ' || id.data[i] > '~' || id.data[i] == ',')
            return false;
    return id.len > 0 && id.len <= DELETE_TEXT_MAX_BYTES;
}

enum err undo_ids_add(struct undo_ids *ids, struct bytes id, struct why *why)
{
    /* An id such as 3-17 names a delete. Anything else must name a job. */
    uint64_t slot, log_index;
    if (number_parse_pair(id, /* max */ UINT64_MAX, &slot, &log_index) && slot <= UINT32_MAX) {
        ids->deletes = alloc_grow(ids->deletes, ids->deletes_count, &ids->deletes_capacity, sizeof(*ids->deletes));
        ids->deletes[ids->deletes_count++] = (struct msg_delete_id){(uint32_t)slot, log_index};
        return OK;
    }

    if (!may_be_job_id(id))
        return why_set(why, ERR_BAD_PARAMETER,
                       "expected one id of a delete, such as 3-17, or of a job, such as delete-0123456789abcdef");
    ids->jobs = alloc_grow(ids->jobs, ids->jobs_count, &ids->jobs_capacity, sizeof(*ids->jobs));
    ids->jobs[ids->jobs_count++] = bytes_of(alloc_copy(id.data, id.len), id.len);
    return OK;
}

/* Adds the id from a record of the delete log in JSON. That log also lists erasures and edits, which cannot be undone.
 * They are refused here, because the restore itself may notice them only after hours. */
static enum err add_record(struct undo_ids *ids, const struct jvalue *record, struct why *why)
{
    const struct jvalue *id = jvalue_find(record, "delete_id"), *erase = jvalue_find(record, "erase");
    if (id == NULL || id->kind != JVALUE_STRING)
        return why_set(why, ERR_BAD_PARAMETER, "expected a record of 'lethectl delete-log list -o ndjson'");
    if (erase != NULL && erase->kind == JVALUE_TRUE)
        return why_set(why, ERR_BAD_PARAMETER, "this is an erasure, which cannot be undone: remove the line");
    if (jvalue_find(record, "replaced_version") != NULL)
        return why_set(why, ERR_BAD_PARAMETER, "this is an edit, which cannot be undone: remove the line");
    return undo_ids_add(ids, id->string, why);
}

/* Adds the id on a line that is not empty. The line is either the id itself or a delete record in JSON. */
static enum err add_line(struct undo_ids *ids, struct bytes line, struct why *why)
{
    if (line.data[0] != '{')
        return undo_ids_add(ids, line, why);

    struct arena arena;
    const struct jvalue *record;
    arena_init(&arena);
    enum err err = jvalue_parse(line, /* node_depth */ 1, &arena, &record, /* why */ NULL);
    if (err == OK)
        err = add_record(ids, record, why);
    else
        err = why_set(why, ERR_BAD_PARAMETER, "expected a whole record on each line, as '-o ndjson' writes them");
    arena_done(&arena);
    return err;
}

enum err undo_ids_add_file(struct undo_ids *ids, const char *path, struct why *why)
{
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return why_set(why, ERR_BAD_PARAMETER, "cannot open '%s': %s", path, strerror(errno));

    char *line = NULL;
    size_t capacity = 0;
    uint64_t line_number = 0, id_count = 0;
    enum err err = OK;
    for (ssize_t len; err == OK && (len = getline(&line, &capacity, file)) >= 0;) {
        while (len > 0 && (line[len - 1] == '\n' || line[len - 1] == '\r' || line[len - 1] == ' '))
            len--;
        line_number++;
        if (len == 0)
            continue;

        id_count++;
        err = add_line(ids, bytes_of(line, (size_t)len), why);
    }

    if (err != OK)
        why_wrap(why, "line %" PRIu64 " of '%s'", line_number, path);
    else if (ferror(file))
        err = why_set(why, ERR_BAD_PARAMETER, "cannot read '%s': %s", path, strerror(errno));
    else if (id_count == 0) /* an empty file must not turn the undo into a plain restore */
        err = why_set(why, ERR_BAD_PARAMETER, "'%s' has no id to undo", path);
    free(line);
    (void)fclose(file);
    return err;
}

bool undo_ids_is_empty(const struct undo_ids *ids)
{
    return ids->deletes_count == 0 && ids->jobs_count == 0;
}

struct msg_undo undo_ids_get(const struct undo_ids *ids)
{
    return (struct msg_undo){ids->deletes, ids->deletes_count, ids->jobs, ids->jobs_count};
}

void undo_ids_done(struct undo_ids *ids)
{
    for (uint32_t i = 0; i < ids->jobs_count; i++)
        free((void *)ids->jobs[i].data);
    free(ids->jobs);
    free(ids->deletes);
    *ids = (struct undo_ids){0};
}

/* ---- the result ------------------------------------------------------------------------------------ */

static const char *plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

/* Prints a text that comes from a backup or a data directory, and replaces its control characters with '?'. */
static void print_sanitized(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++)
        putchar(text.data[i] < ' ' || text.data[i] == 0x7f ? '?' : text.data[i]);
}

/* Prints a channel as TYPE/ID. A forgotten one has no id. */
static void print_channel(struct channel channel)
{
    if (channel.id.len == 0) {
        printf("a forgotten channel");
        return;
    }
    printf("%u/", channel.type);
    print_sanitized(channel.id);
}

/* Prints why the undo has left a group of messages deleted. In the output, "asked for by X" means that X has requested
 * the deletion of these messages. */
static void print_reason(const struct msg_kept *kept)
{
    switch (kept->reason) {
    case MSG_KEPT_BY_DELETE:
        /* A second delete covers the same messages, and is not being undone. */
        printf("also asked for by the %s %u-%" PRIu64, kept->is_erasure ? "erasure" : "delete", kept->delete_id.slot,
               kept->delete_id.log_index);
        break;
    case MSG_KEPT_BY_JOB:
        printf("also asked for by the %s ", kept->is_erasure ? "erasure" : "job");
        print_sanitized(kept->job);
        break;
    case MSG_KEPT_IN_DOUBT:
        /* When a job ends, it drops the names of its users and channels, because they can be personal data. The
         * restore then cannot always tell whether the job covers these messages. */
        printf("possibly asked for by a later job that has removed its names, such as the %s ",
               kept->is_erasure ? "erasure" : "job");
        print_sanitized(kept->job);
        break;
    case MSG_KEPT_EDITED:
        /* The messages were backed up, then edited, then deleted. The backups have only the text from before the edit,
         * and restoring that text would revert the edit. */
        printf("edited after the last backup from before the delete");
        break;
    case MSG_KEPT_NAME_USED:
        /* The messages of a forgotten channel can return only into a new channel with the same name. But that name was
         * used again: a later request to delete or forget it may be meant for the old messages too, or imported
         * messages conflict with their numbers or times. */
        printf("the channel was forgotten, and its name was then deleted, forgotten or imported into");
        break;
    case MSG_KEPT_SHORT_LOG:
        /* Records are missing, so the restore cannot rule out that a second delete covers these messages. */
        printf("the delete log does not reach back to a backup from before the delete");
        break;
    case MSG_KEPT_NO_SOURCE:
        printf("in no backup from before the delete");
        break;
    }
}

/* Lists the messages that stay deleted, by channel and reason. */
static void print_kept(const struct restore_report *report)
{
    bool suggests_more_undos = false;
    if (report->kept_count > 0)
        printf("These stay deleted:\n");
    for (const struct msg_kept *kept = report->kept; kept != report->kept + report->kept_count; kept++) {
        printf("  ");
        print_channel(kept->channel);
        printf(": %" PRIu64 " message%s: ", kept->count, plural(kept->count));
        print_reason(kept);
        printf("\n");

        /* The user can undo another delete or job as well, but never an erasure. */
        bool is_kept_by_request = kept->reason == MSG_KEPT_BY_DELETE || kept->reason == MSG_KEPT_BY_JOB;
        if (is_kept_by_request && !kept->is_erasure)
            suggests_more_undos = true;
    }

    if (suggests_more_undos)
        printf("If such a delete or job was a part of the mistake, for example a retry, add it with --undo.\n");
}

/* Lists the channels in which the undo has brought back messages that exceed a limit on age, number or size
 * (retention). The node will delete these again, unless a legal hold forbids it. */
static void print_expiring(const struct restore_report *report)
{
    bool has_heading = false;
    for (uint32_t i = 0; i < report->returned_to_count; i++) {
        if (!report->returned_to[i].expires)
            continue;
        if (!has_heading)
            printf("When the node starts, retention deletes some of them again in these channels. To prevent that,\n"
                   "restore with --hold, and correct the rule or limit before you lift the hold:\n");
        has_heading = true;

        printf("  ");
        print_channel(report->returned_to[i].channel);
        printf("\n");
    }
}

void undo_print(const struct restore_report *report)
{
    printf("The undo brings back %" PRIu64 " of %" PRIu64 " deleted message%s.\n", report->returned, report->undone,
           plural(report->undone));
    if (report->undone == 0)
        printf("What you have named has deleted no message. A retry gets an id of its own: look for the first attempt\n"
               "with 'lethectl delete-log list', and name both.\n");
    print_expiring(report);
    print_kept(report);
}
