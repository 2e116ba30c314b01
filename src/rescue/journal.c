/* SPDX-License-Identifier: Apache-2.0 */
#include "rescue/journal.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/hash.h"
#include "store/catalog_record.h"
#include "store/rows.h"
#include "sys/file.h"
#include "text/base64.h"
#include "text/jvalue.h"
#include "text/number.h"
#include "wire/command.h"

/* A line without 'format' has format 1. Unknown members are ignored, so a later version writes a higher number into each
 * line that this one would misread. */
enum { JOURNAL_FORMAT = 1 };

void journal_init(struct journal *journal)
{
    *journal = (struct journal){0};
    arena_init(&journal->arena);
}

void journal_done(struct journal *journal)
{
    arena_done(&journal->arena);
    free(journal->records);
    free(journal->cut_files);
    *journal = (struct journal){0};
}

/* ---- lines ------------------------------------------------------------------------------------------ */

static enum err bad(struct why *why, const char *what)
{
    return why_set(why, ERR_CORRUPT, "%s", what);
}

static bool read_integer(const struct jvalue *value, uint64_t max, uint64_t *ret)
{
    if (value == NULL || !value->is_integer || value->integer < 0)
        return false;
    *ret = (uint64_t)value->integer;
    return *ret <= max;
}

/* Returns false if the member is missing, not an integer, or out of bounds. */
static bool read_u64(const struct jvalue *object, const char *name, uint64_t max, uint64_t *ret)
{
    return read_integer(jvalue_find(object, name), max, ret);
}

/* Leaves *ret as it is if the member is missing. */
static bool read_optional(const struct jvalue *object, const char *name, uint64_t max, uint64_t *ret)
{
    return jvalue_find(object, name) == NULL || read_u64(object, name, max, ret);
}

static bool read_text(struct journal *journal, const struct jvalue *object, const char *name, size_t max,
                      struct bytes *ret)
{
    const struct jvalue *value = jvalue_find(object, name);
    if (value == NULL || value->kind != JVALUE_STRING || value->string.len > max)
        return false;
    *ret = arena_copy(&journal->arena, value->string);
    return true;
}

static bool read_ranges(struct journal *journal, const struct jvalue *object, struct journal_record *record)
{
    const struct jvalue *array = jvalue_find(object, "ranges");
    if (array == NULL || array->first == NULL || array->count > DELETE_RANGES_MAX)
        return false;
    struct range *range = arena_alloc(&journal->arena, array->count * sizeof(*range));
    uint64_t previous_end = 0;
    record->ranges = range;
    record->ranges_count = array->count;
    for (const struct jvalue *pair = array->first; pair != NULL; pair = pair->next, range++) {
        if (pair->count != 2 || !read_integer(pair->first, INT64_MAX, &range->start) ||
            !read_integer(pair->first->next, INT64_MAX, &range->end) || range->start <= previous_end ||
            range->start > range->end)
            return false;
        previous_end = range->end;
    }
    return true;
}

/* A line without them counts all its seqs as deleted. */
static bool read_counts(const struct jvalue *object, struct journal_record *record)
{
    uint64_t seqs = 0;
    for (uint32_t i = 0; i < record->ranges_count; i++)
        seqs += record->ranges[i].end - record->ranges[i].start + 1;
    record->deleted_count = record->trace.is_last ? 0 : seqs;
    return read_optional(object, "deleted_count", seqs, &record->deleted_count) &&
           read_optional(object, "already_deleted", seqs - record->deleted_count, &record->already_deleted);
}

/* Log indexes of two clusters have nothing to do with each other, even if one was restored from the other. */
static enum err read_cluster(struct journal *journal, const struct jvalue *object, struct why *why)
{
    const struct jvalue *value = jvalue_find(object, "cluster");
    char text[JOURNAL_CLUSTER_SIZE] = "";
    if (value == NULL)
        return OK;
    if (value->kind != JVALUE_STRING || value->string.len != sizeof(text) - 1)
        return bad(why, "'cluster' of a mark is invalid");
    memcpy(text, value->string.data, sizeof(text) - 1);
    if (journal->cluster[0] != '\0' && strcmp(journal->cluster, text) != 0)
        return bad(why, "it is of another cluster than the lines before it");
    memcpy(journal->cluster, text, sizeof(text));
    return OK;
}

static bool read_bool(const struct jvalue *object, const char *name, bool *ret)
{
    const struct jvalue *value = jvalue_find(object, name);
    *ret = value != NULL && value->kind == JVALUE_TRUE;
    return *ret || (value != NULL && value->kind == JVALUE_FALSE);
}

/* Lines of another slot belong to an export that was cut before their mark. */
static struct journal_state *pending_of(struct journal *journal, uint64_t slot)
{
    if (journal->pending.slot != slot)
        journal->pending = (struct journal_state){.slot = (uint32_t)slot};
    return &journal->pending;
}

static enum err read_limits(struct journal *journal, const struct jvalue *object, uint32_t slot_count, struct why *why)
{
    struct msg_limits limits = {0};
    uint64_t slot = 0, type = 0;
    bool is_read = read_u64(object, "slot", slot_count - 1, &slot) &&
                   read_u64(object, "channel_type", UINT8_MAX, &type) &&
                   read_text(journal, object, "channel_id", CHANNEL_ID_MAX_BYTES, &limits.channel.id) &&
                   read_optional(object, "channel_number", INT64_MAX, &limits.number) &&
                   read_u64(object, "max_age_ms", INT64_MAX, &limits.max_age_ms) &&
                   read_u64(object, "max_messages", INT64_MAX, &limits.max_messages) &&
                   read_u64(object, "max_bytes", INT64_MAX, &limits.max_bytes);
    limits.channel.type = (uint8_t)type;
    if (!is_read || channel_check(limits.channel, NULL) != OK || channel_slot(limits.channel, slot_count) != slot)
        return bad(why, "the slot, the channel or a limit of retention is missing or invalid");
    struct journal_state *state = pending_of(journal, slot);
    if (state->limits_count == state->limits_capacity)
        state->limits =
            arena_grow(&journal->arena, state->limits, state->limits_count, &state->limits_capacity, sizeof(limits));
    state->limits[state->limits_count++] = limits;
    return OK;
}

/* As hash128_hex writes it. */
static bool read_hash(const struct jvalue *value, struct hash128 *ret)
{
    if (value->kind != JVALUE_STRING || value->string.len != HASH128_HEX_SIZE - 1)
        return false;
    for (size_t i = 0; i < value->string.len; i++) {
        int digit = number_hex_digit(value->string.data[i]);
        if (digit < 0)
            return false;
        *ret = (struct hash128){.high = ret->high << 4 | ret->low >> 60, .low = ret->low << 4 | (uint64_t)digit};
    }
    return true;
}

static enum err read_retry(struct journal *journal, const struct jvalue *object, uint32_t slot_count, struct why *why)
{
    struct msg_retry retry = {0};
    uint64_t slot = 0, position = 0;
    bool is_read = read_hash(jvalue_find(object, "retry"), &retry.id) &&
                   read_u64(object, "slot", slot_count - 1, &slot) &&
                   read_u64(object, "message_seq", INT64_MAX, &retry.seq) &&
                   read_u64(object, "log_index", (UINT64_C(1) << MESSAGE_ID_INDEX_BITS) - 1, &retry.log_index) &&
                   read_u64(object, "position", ENTRY_MESSAGES_MAX - 1, &position) &&
                   read_u64(object, "timestamp", INT64_MAX, &retry.timestamp_ms);
    if (!is_read || retry.seq == 0 || retry.log_index == 0)
        return bad(why, "a member of a retry is missing or invalid");
    retry.position = (uint32_t)position;
    struct journal_state *state = pending_of(journal, slot);
    if (state->retries_count == JOURNAL_RECORDS_MAX)
        return why_set(why, ERR_CORRUPT, "a slot has more than %d retries", JOURNAL_RECORDS_MAX);
    if (state->retries_count == state->retries_capacity)
        state->retries =
            arena_grow(&journal->arena, state->retries, state->retries_count, &state->retries_capacity, sizeof(retry));
    state->retries[state->retries_count++] = retry;
    return OK;
}

static bool read_base64(struct journal *journal, const struct jvalue *object, const char *name, size_t max,
                        struct bytes *ret)
{
    const struct jvalue *value = jvalue_find(object, name);
    return value != NULL && value->kind == JVALUE_STRING && base64_decode(value->string, &journal->arena, ret) &&
           ret->len <= max;
}

static bool is_catalog(struct bytes encoded, uint32_t slot_count)
{
    struct catalog_record *records;
    uint32_t count;
    bool is_valid = catalog_records_decode(encoded, slot_count, &records, &count);
    catalog_records_free(records, count);
    return is_valid;
}

static enum err read_catalog(struct journal *journal, const struct jvalue *object, uint32_t slot_count, struct why *why)
{
    struct journal_catalog line = {0};
    if (!read_u64(object, "node", UINT16_MAX, &line.node) || line.node == 0)
        return bad(why, "'node' of a list of backups is missing or invalid");
    if (jvalue_find(object, "backups")->kind != JVALUE_NULL &&
        (!read_u64(object, "listed_at", INT64_MAX, &line.listed_ms) || line.listed_ms == 0 ||
         !read_base64(journal, object, "backups", JOURNAL_LINE_MAX_BYTES, &line.encoded) ||
         !is_catalog(line.encoded, slot_count)))
        return bad(
            why, "'listed_at' or 'backups' is invalid, or the journal is from a cluster with another number of slots");
    if (journal->catalogs_count == JOURNAL_CATALOGS_MAX)
        return why_set(why, ERR_CORRUPT, "there are more than %d lists of backups", JOURNAL_CATALOGS_MAX);
    if (journal->catalogs_count == journal->catalogs_capacity)
        journal->catalogs = arena_grow(&journal->arena, journal->catalogs, journal->catalogs_count,
                                       &journal->catalogs_capacity, sizeof(line));
    journal->catalogs[journal->catalogs_count++] = line;
    return OK;
}

/* A condition that this version does not know is refused, because the job would delete more without it. */
static bool read_selection(struct journal *journal, const struct jvalue *object, struct selection *ret)
{
    struct fields fields = selection_fields(ret);
    uint32_t found = 0;
    if (object == NULL || object->kind != JVALUE_OBJECT)
        return false;
    for (uint32_t i = 0; i < fields.count; i++) {
        const struct field *field = &fields.table[i];
        uint64_t number = 0;
        if (field->type == FIELD_BYTES) {
            found += read_text(journal, object, field->name, field->max, fields_bytes(fields, i));
        } else if (read_u64(object, field->name, field->max, &number)) {
            fields_set_number(fields, i, number);
            found++;
        }
    }
    return found == object->count;
}

static bool read_job_state(const struct jvalue *object, uint8_t *ret)
{
    static const char *const states[] = {"running", "done", "cancelled"};
    const struct jvalue *value = jvalue_find(object, "state");
    for (*ret = 0; value != NULL && value->kind == JVALUE_STRING && *ret < ARRAY_LEN(states); ++*ret)
        if (bytes_is_equal(value->string, bytes_of_string(states[*ret])))
            return true;
    return false;
}

/* A running job must be one that a client can begin. */
static bool is_valid_job(const struct msg_user_deletion *job)
{
    const struct command begin = {.kind = COMMAND_USER_DELETION,
                                  .user_deletion = {.step = USER_DELETION_BEGIN,
                                                    .job = job->job,
                                                    .selection = job->selection,
                                                    .origin = job->origin,
                                                    .blocks = job->blocks}};
    if (job->job.len == 0 || job->log_index == 0 || job->changed_index < job->log_index ||
        job->removed_rows.len % REMOVED_ROW_BYTES != 0)
        return false;
    return job->state == USER_DELETION_RUNNING ? job->ended_ms == 0 && command_check(&begin, NULL) == OK
                                               : job->ended_ms != 0;
}

static enum err read_job(struct journal *journal, const struct jvalue *object, uint32_t slot_count, struct why *why)
{
    struct msg_user_deletion job = {0};
    uint64_t slot = 0;
    bool is_read =
        read_u64(object, "slot", slot_count - 1, &slot) && read_u64(object, "log_index", INT64_MAX, &job.log_index) &&
        read_text(journal, object, "job_id", DELETE_TEXT_MAX_BYTES, &job.job) && read_job_state(object, &job.state) &&
        read_bool(object, "block", &job.blocks) && read_bool(object, "erase", &job.erases) &&
        read_selection(journal, jvalue_find(object, "selection"), &job.selection) &&
        read_u64(object, "began_at", INT64_MAX, &job.began_ms) &&
        read_u64(object, "ended_at", INT64_MAX, &job.ended_ms) &&
        read_u64(object, "deletes", INT64_MAX, &job.deletes) &&
        read_u64(object, "messages", INT64_MAX, &job.messages) &&
        read_u64(object, "last_index", INT64_MAX, &job.last_index) &&
        read_u64(object, "changed_index", INT64_MAX, &job.changed_index) &&
        read_optional(object, "first_index", job.changed_index, &job.origin.first_index) &&
        read_optional(object, "channels_in_doubt", INT64_MAX, &job.channels_in_doubt) &&
        read_base64(journal, object, "removed_rows", REMOVED_ROWS_MAX_BYTES, &job.removed_rows);
    struct fields origin = delete_origin_texts(&job.origin);
    for (uint32_t i = 0; is_read && i < origin.count; i++)
        is_read = read_text(journal, object, origin.table[i].name, origin.table[i].max, fields_bytes(origin, i));
    if (!is_read || !is_valid_job(&job))
        return bad(why, "a member of a job is missing or invalid");
    job.slot = (uint32_t)slot;
    struct journal_state *state = pending_of(journal, slot);
    if (state->jobs_count > 0 && state->jobs[state->jobs_count - 1].log_index >= job.log_index)
        return bad(why, "the jobs of a slot must be in the order of 'log_index'");
    for (uint32_t i = 0; i < state->jobs_count; i++)
        if (bytes_is_equal(state->jobs[i].job, job.job))
            return bad(why, "a slot has two jobs with one id");
    if (state->jobs_count == state->jobs_capacity)
        state->jobs = arena_grow(&journal->arena, state->jobs, state->jobs_count, &state->jobs_capacity, sizeof(job));
    state->jobs[state->jobs_count++] = job;
    return OK;
}

/* Gives the pending lines to a mark. Without 'limits_index' it says nothing about limits. */
static enum err take_state(struct journal *journal, const struct jvalue *object, struct journal_record *mark,
                           struct why *why)
{
    struct journal_state *state = arena_alloc(&journal->arena, sizeof(*state));
    *state = *pending_of(journal, mark->slot);
    journal->pending = (struct journal_state){0};
    mark->state = state;
    if (jvalue_find(object, "limits_index") != NULL &&
        (!read_u64(object, "limits_index", INT64_MAX, &state->limits_index) ||
         !read_u64(object, "erase_index", mark->log_index, &state->erase_index)))
        return bad(why, "'limits_index' or 'erase_index' of a mark is invalid");
    if (!read_optional(object, "through_term", INT64_MAX, &state->term))
        return bad(why, "'through_term' of a mark is invalid");
    for (uint32_t i = 0; i < state->jobs_count; i++)
        if (state->jobs[i].changed_index > mark->log_index)
            return bad(why, "a job before this mark has changed after its 'through_index'");
    for (uint32_t i = 0; i < state->retries_count; i++)
        if (state->retries[i].log_index > mark->log_index)
            return bad(why, "a retry before this mark is of a message after its 'through_index'");
    return OK;
}

static enum err read_rules(struct journal *journal, const struct jvalue *object, struct why *why)
{
    struct bytes encoded;
    struct retention_rules rules;
    if (jvalue_find(object, "rules") == NULL)
        return OK;
    if (!read_base64(journal, object, "rules", JOURNAL_LINE_MAX_BYTES, &encoded) ||
        !retention_rules_decode(encoded, &journal->arena, &rules) || rules.revision > INT64_MAX / 2)
        return bad(why, "'rules' of a mark is invalid");
    if (rules.revision > journal->rules.revision)
        journal->rules = rules;
    return OK;
}

static enum err read_mark(const struct jvalue *object, uint32_t slot_count, struct journal_record *ret, struct why *why)
{
    uint64_t slot = 0;
    if (!read_u64(object, "slot", slot_count - 1, &slot) ||
        !read_u64(object, "through_index", INT64_MAX, &ret->log_index) ||
        !read_u64(object, "after_index", ret->log_index, &ret->after_index))
        return bad(why, "'slot', 'after_index' or 'through_index' of a mark is missing or invalid");
    ret->slot = (uint32_t)slot;
    ret->is_mark = true;
    return OK;
}

static bool read_trace(const struct jvalue *object, struct channel_trace *ret)
{
    const struct jvalue *forgets = jvalue_find(object, "forgets");
    uint64_t hash = 0;
    if (!read_u64(object, "channel_number", INT64_MAX, &ret->number) || ret->number == 0 ||
        !read_u64(object, "channel_hash", UINT16_MAX, &hash) || forgets == NULL ||
        (forgets->kind != JVALUE_TRUE && forgets->kind != JVALUE_FALSE))
        return false;
    ret->hash = (uint32_t)hash;
    ret->is_last = forgets->kind == JVALUE_TRUE;
    return true;
}

static enum err read_record(struct journal *journal, const struct jvalue *object, uint32_t slot_count,
                            struct journal_record *ret, struct why *why)
{
    uint64_t slot = 0, type = 0;
    if (jvalue_find(object, "through_index") != NULL) {
        enum err err = read_cluster(journal, object, why);
        if (err == OK)
            err = read_mark(object, slot_count, ret, why);
        if (err == OK)
            err = read_rules(journal, object, why);
        uint64_t skipped_ms = 0;
        if (err == OK && !read_optional(object, "clock_jumps_ms", INT64_MAX, &skipped_ms))
            err = bad(why, "'clock_jumps_ms' of a mark is invalid");
        journal->skipped_ms = MAX(journal->skipped_ms, skipped_ms);
        return err == OK ? take_state(journal, object, ret, why) : err;
    }
    if (!read_u64(object, "slot", UINT32_MAX, &slot) || !read_u64(object, "channel_type", UINT8_MAX, &type) ||
        !read_u64(object, "log_index", INT64_MAX, &ret->log_index) ||
        !read_u64(object, "after_index", INT64_MAX, &ret->after_index) ||
        !read_u64(object, "deleted_at", INT64_MAX, &ret->deleted_at_ms))
        return bad(why, "one of 'slot', 'channel_type', 'log_index', 'after_index', 'deleted_at' is "
                        "missing or invalid");
    if (!read_text(journal, object, "channel_id", CHANNEL_ID_MAX_BYTES, &ret->channel.id))
        return bad(why, "'channel_id' is missing or too long");
    struct fields origin = delete_origin_texts(&ret->origin);
    for (uint32_t i = 0; i < origin.count; i++) {
        const struct field *field = &origin.table[i];
        if (!read_text(journal, object, field->name, field->max, fields_bytes(origin, i)))
            return why_set(why, ERR_CORRUPT, "'%s' is missing or too long", field->name);
    }
    ret->channel.type = (uint8_t)type;
    struct why own;
    bool is_forgotten = ret->channel.id.len == 0 && read_trace(object, &ret->trace);
    if (!is_forgotten && channel_check(ret->channel, &own) != OK)
        return bad(why, own.text);
    if (slot >= slot_count || (!is_forgotten && channel_slot(ret->channel, slot_count) != slot))
        return bad(why, "the channel belongs to another slot: the journal is from a cluster with "
                        "another number of slots");
    if (ret->log_index == 0 || ret->after_index >= ret->log_index)
        return bad(why, "'after_index' must be below 'log_index'");
    if (!read_optional(object, "previous_index", ret->log_index - 1, &ret->origin.previous_index) ||
        !read_optional(object, "first_index", ret->log_index, &ret->origin.first_index))
        return bad(why, "'previous_index' and 'first_index' must be before 'log_index'");
    if (!read_ranges(journal, object, ret))
        return bad(why, "'ranges' must be 1 to 10000 ascending ranges");
    if (!read_optional(object, "replaced_version", MESSAGE_VERSION_MAX, &ret->origin.replaced_version))
        return bad(why, "'replaced_version' is invalid");
    if (!read_counts(object, ret))
        return bad(why, "'deleted_count' and 'already_deleted' must be numbers of seqs in 'ranges'");
    ret->slot = (uint32_t)slot;
    return OK;
}

/* `lethectl journal` ends each line with the XXH3 of all bytes before this member. Lines of the API have none. */
static bool check_line(struct bytes line, const struct jvalue *object)
{
    char end[sizeof(",\"checksum\":\"0123456789abcdef\"}")];
    size_t len = sizeof(end) - 1;
    if (jvalue_find(object, "checksum") == NULL || MUTANT(restore_ignores_checksum))
        return true;
    if (line.len < len)
        return false;
    snprintf(end, sizeof(end), ",\"checksum\":\"%016" PRIx64 "\"}", hash64_of(bytes_of(line.data, line.len - len), 0));
    return memcmp(line.data + line.len - len, end, len) == 0;
}

enum err journal_add_line(struct journal *journal, struct bytes line, uint32_t slot_count, struct why *why)
{
    struct journal_record record = {0};
    const struct jvalue *object = NULL;
    struct arena nodes;
    struct why own = {0};
    uint64_t format = JOURNAL_FORMAT;
    if (journal->count == JOURNAL_RECORDS_MAX)
        return why_set(why, ERR_CORRUPT, "there are more than %d deletes", JOURNAL_RECORDS_MAX);
    arena_init(&nodes);
    enum err err = jvalue_parse(line, 3, &nodes, &object, &own);
    if (err != OK || object->kind != JVALUE_OBJECT)
        err = why_set(why, ERR_CORRUPT, "not a JSON object: %s", own.text);
    else if (!read_optional(object, "format", JOURNAL_FORMAT, &format))
        err = bad(why, "it has a format that this version does not know: use the version that wrote it");
    else if (!check_line(line, object))
        err = bad(why, "the line does not match its checksum: it is damaged. Name another copy of the journal");
    else if (jvalue_find(object, "job_id") != NULL)
        err = read_job(journal, object, slot_count, why);
    else if (jvalue_find(object, "backups") != NULL)
        err = read_catalog(journal, object, slot_count, why);
    else if (jvalue_find(object, "retry") != NULL)
        err = read_retry(journal, object, slot_count, why);
    else if (jvalue_find(object, "max_messages") != NULL)
        err = read_limits(journal, object, slot_count, why);
    else
        err = read_record(journal, object, slot_count, &record, why);
    arena_done(&nodes);
    if (err != OK || (!record.is_mark && record.log_index == 0)) /* a line of the state is no record */
        return err;
    journal->records = alloc_grow(journal->records, journal->count, &journal->capacity, sizeof(*journal->records));
    journal->records[journal->count++] = record;
    return OK;
}

/* ---- files -------------------------------------------------------------------------------------------- */

static enum err read_lines(struct journal *journal, FILE *file, const char *path, uint32_t slot_count, struct why *why)
{
    char *line = alloc_array(JOURNAL_LINE_MAX_BYTES, 1);
    uint64_t number = 0;
    enum err err = OK;
    while (err == OK && fgets(line, JOURNAL_LINE_MAX_BYTES, file) != NULL) {
        size_t len = strlen(line);
        number++;
        if (len == 0 || line[len - 1] != '\n') /* too long, or truncated: an export ends every
                                                * line */
            err = why_set(why, ERR_CORRUPT, "the line is too long or incomplete: the file may be truncated");
        else if (len > 1)
            err = journal_add_line(journal, bytes_of(line, len - 1), slot_count, why);
    }
    free(line);
    if (err != OK) {
        why_wrap(why, "journal '%s', line %" PRIu64, path, number);
        return err;
    }
    return ferror(file) != 0 ? why_set(why, ERR_IO, "cannot read the journal '%s'", path) : OK;
}

/* Looks for the mark of each slot among the records from `from` on, which are those of the file. */
static void find_cuts(struct journal *journal, uint32_t from, const char *path, uint32_t slot_count)
{
    bool *has_mark = alloc_array(slot_count, sizeof(*has_mark));
    if (journal->cut_files == NULL)
        journal->cut_files = alloc_array(slot_count, sizeof(*journal->cut_files));
    for (uint32_t i = from; i < journal->count; i++)
        has_mark[journal->records[i].slot] |= journal->records[i].is_mark;
    for (uint32_t i = 0; i < slot_count; i++)
        if (!has_mark[i])
            journal->cut_files[i] = path;
    free(has_mark);
}

enum err journal_read(struct journal *journal, const char *path, uint32_t slot_count, struct why *why)
{
    int fd;
    uint32_t from = journal->count;
    enum err err = file_open(path, O_RDONLY, 0, &fd, why);
    if (err != OK) {
        why_wrap(why, "journal");
        return err;
    }
    FILE *file = fdopen(fd, "r");
    assert(file != NULL);
    journal->pending = (struct journal_state){0};
    err = read_lines(journal, file, path, slot_count, why);
    (void)fclose(file);
    if (err == OK)
        find_cuts(journal, from, path, slot_count);
    return err;
}

/* ---- order --------------------------------------------------------------------------------------------- */

static int by_place(const void *left, const void *right)
{
    const struct journal_record *a = left, *b = right;
    if (a->slot != b->slot)
        return a->slot < b->slot ? -1 : 1;
    if (a->log_index != b->log_index)
        return a->log_index < b->log_index ? -1 : 1;
    if (a->is_mark != b->is_mark)
        return a->is_mark ? 1 : -1;
    /* The one that covers the larger range first: records in between were removed since. */
    if (a->after_index != b->after_index)
        return a->after_index < b->after_index ? -1 : 1;
    return a->trace.number < b->trace.number ? -1 : a->trace.number > b->trace.number;
}

static bool is_same(const struct journal_record *a, const struct journal_record *b)
{
    if (a->is_mark)
        return true;
    return channel_may_be_equal(a->channel, b->channel) && a->deleted_at_ms == b->deleted_at_ms &&
           a->ranges_count == b->ranges_count &&
           memcmp(a->ranges, b->ranges, a->ranges_count * sizeof(*a->ranges)) == 0;
}

enum err journal_sort(struct journal *journal, struct why *why)
{
    uint32_t kept = 0;
    if (journal->count > 0)
        qsort(journal->records, journal->count, sizeof(*journal->records), by_place);
    for (uint32_t i = 0; i < journal->count; i++) {
        struct journal_record *record = &journal->records[i];
        struct journal_record *last = kept > 0 ? &journal->records[kept - 1] : NULL;
        if (last == NULL || last->slot != record->slot || last->log_index != record->log_index ||
            last->is_mark != record->is_mark) {
            journal->records[kept++] = *record;
            continue;
        }
        if (!is_same(last, record))
            return why_set(why, ERR_CORRUPT,
                           "the journals have two versions of the delete %u-%" PRIu64
                           ": they are from different clusters",
                           record->slot, record->log_index);
        if (record->trace.number != 0) { /* the channel was forgotten between the exports */
            last->channel = record->channel;
            last->trace = record->trace;
        }
        /* If both are valid, the first one covers more. Deletes that were removed from the log
         * later are still known. */
    }
    journal->count = kept;
    return OK;
}

void journal_slot(const struct journal *journal, uint32_t slot, uint32_t *ret_from, uint32_t *ret_to)
{
    uint32_t low = 0, high = journal->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (journal->records[middle].slot < slot)
            low = middle + 1;
        else
            high = middle;
    }
    *ret_from = low;
    while (low < journal->count && journal->records[low].slot == slot)
        low++;
    *ret_to = low;
}
