/* SPDX-License-Identifier: Apache-2.0 */
/* lethed dump: prints the store of a stopped node as JSON lines, without changing it.
 *
 *   {"identity":{...}}                      cluster, node and format
 *   {"row":"message"|"channel"|"deleted"|"delete"|"dedup"|"user_channel"|"delete_job", "slot":n, ...}   with --rows
 *   {"slot":n,"applied_index":..,"digest":"..","recomputed":"..","fits":true,...}   per slot in use
 *   {"slots":n,"fits":true}                 the last line
 *
 * After a power cut, the last rows can be missing until the node has started again: it then applies
 * them from the Raft log. The dump prints a notice in that case. Replicas with the same applied index print the same
 * rows and digests, which tests compare. Exits with 1 if a stored digest differs from the one recomputed from the
 * rows.
 *
 * A slot "fits" if its rows are consistent and match the stored digest.
 *
 * The put_ functions append a comma and a field to the JSON object in `line`. The functions that print rows stop at a
 * failed read, and store_iter_done then returns that error. */
#include "base/utf8.h"
#include "base/hash.h"
#include "lethed.h"
#include "msg/msg.h"
#include "store/jobs.h"
#include "store/store.h"
#include "text/jwrite.h"
#include "wire/identity.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

struct dump {
    struct store *store; /* owned */
    struct msg *msg;     /* owned */
    struct buf line;
    uint64_t slots_used, unapplied_entries; /* the entries are those of the Raft logs */
    bool is_inconsistent;
};

/* ---- writing ----------------------------------------------------------------------------------- */

/* Writes dump->line to standard output, and clears it. Escapes the characters that are unsafe on a terminal. The
 * newline is not one of them. */
static enum err write_line(struct dump *dump, struct why *why)
{
    buf_append_string(&dump->line, "\n");
    struct buf safe = BUF_INIT;
    utf8_append_escaped(&safe, buf_bytes(&dump->line));
    bool is_written = fwrite(safe.data, 1, safe.len, stdout) == safe.len;

    buf_done(&safe);
    buf_clear(&dump->line);
    return is_written ? OK : why_set(why, ERR_IO, "cannot write to standard output");
}

static void put_u64(struct buf *line, const char *key, uint64_t value)
{
    buf_printf(line, ",\"%s\":%" PRIu64, key, value);
}

/* Appends each member of the struct that `fields` describes, as a number or as a string. */
static void put_fields(struct buf *line, struct fields fields)
{
    for (uint32_t i = 0; i < fields.count; i++)
        if (fields.table[i].type == FIELD_NUMBER)
            put_u64(line, fields.table[i].name, fields_number(fields, i));
        else
            jwrite_member_bytes(line, fields.table[i].name, fields_content(fields, i));
}

static void put_hash(struct buf *line, const char *key, struct hash128 hash)
{
    char text[HASH128_HEX_SIZE];
    hash128_hex(hash, text);
    buf_printf(line, ",\"%s\":\"%s\"", key, text);
}

static void put_totals(struct buf *line, const char *bytes_key, const char *digest_key, const struct totals *totals)
{
    put_u64(line, bytes_key, totals->bytes);
    put_hash(line, digest_key, totals->digest);
}

/* Opens the JSON object of a row, with its kind and its slot. */
static void begin_row(struct buf *line, const char *kind, uint32_t slot)
{
    buf_printf(line, "{\"row\":\"%s\",\"slot\":%u", kind, slot);
}

static void put_channel(struct buf *line, struct channel channel)
{
    put_u64(line, "channel_type", channel.type);
    jwrite_member_bytes(line, "channel_id", channel.id);
}

/* ---- rows: one function per kind, for a slot ----------------------------------------------------- */

static enum err dump_messages(struct dump *dump, uint32_t slot, struct why *why)
{
    struct store_iter *iter = store_iter_slot_messages(dump->store, /* snapshot */ NULL, slot);
    struct buf *line = &dump->line;
    enum err err = OK;

    while (err == OK && store_iter_next(iter)) {
        const struct row_message *row = store_iter_message(iter);
        begin_row(line, "message", slot);
        put_channel(line, store_iter_channel(iter));
        put_u64(line, "seq", store_iter_number(iter));

        /* The id is a string, because many JSON parsers round large numbers. */
        buf_printf(line, ",\"message_id\":\"%" PRIu64 "\"", row->message_id);
        put_u64(line, "timestamp", row->timestamp_ms);
        put_fields(line, message_fields(&row->body));
        put_totals(line, "total_bytes", "total_digest", &row->totals);

        /* edit.log_index is 0 unless the message was edited. An edit does not change the totals above. Instead, the row
         * stores the "excess": the size and hash of the edited content minus those of the original. */
        if (row->edit.log_index != 0) {
            put_u64(line, "edit_index", row->edit.log_index);
            put_totals(line, "excess_bytes", "excess_digest", &row->edit.excess);
        }
        buf_append_string(line, "}");
        err = write_line(dump, why);
    }

    enum err iter_err = store_iter_done(iter);
    return err != OK ? err : iter_err;
}

static enum err dump_channels(struct dump *dump, uint32_t slot, struct why *why)
{
    const struct channel from_start = {0, BYTES_NONE};
    struct store_iter *iter = store_iter_channels(dump->store, /* snapshot */ NULL, slot, CHANNEL_TYPE_ANY,
                                                  /* prefix */ BYTES_NONE, from_start);
    struct buf *line = &dump->line;
    enum err err = OK;

    while (err == OK && store_iter_next(iter)) {
        const struct row_channel *row = store_iter_channel_row(iter);
        begin_row(line, "channel", slot);
        put_channel(line, store_iter_channel(iter));
        put_u64(line, "log_index", row->log_index); /* of the last write of this row */
        put_u64(line, "created", row->created_ms);
        put_u64(line, "last_seq", row->last_seq);
        put_u64(line, "last_timestamp", row->last_timestamp_ms);
        put_totals(line, "total_bytes", "total_digest", &row->totals_at_last);
        put_u64(line, "deleted_count", row->deleted_count);
        put_u64(line, "deleted_bytes", row->deleted_bytes);
        put_u64(line, "edited_count", row->edited_count);
        put_u64(line, "delete_version", row->delete_version);
        jwrite_member_bytes(line, "retention", row->retention);
        if (fields_present(row_channel_later_fields(row)) != 0)
            put_fields(line, row_channel_later_fields(row));
        buf_append_string(line, "}");
        err = write_line(dump, why);
    }

    enum err iter_err = store_iter_done(iter);
    return err != OK ? err : iter_err;
}

/* Prints one line for each range of deleted seqs in the slot, with the totals at its two edges. */
static enum err dump_deleted_ranges(struct dump *dump, uint32_t slot, struct why *why)
{
    struct store_iter *iter = store_iter_slot_deleted(dump->store, /* snapshot */ NULL, slot);
    struct buf *line = &dump->line;
    enum err err = OK;

    while (err == OK && store_iter_next(iter)) {
        const struct row_deleted *row = store_iter_deleted_row(iter);
        begin_row(line, "deleted", slot);
        put_channel(line, store_iter_channel(iter));
        put_u64(line, "start", row->start);
        put_u64(line, "end", row->end);
        put_totals(line, "bytes_before", "digest_before", &row->before_start);
        put_totals(line, "bytes_at_end", "digest_at_end", &row->at_end);
        buf_append_string(line, "}");
        err = write_line(dump, why);
    }

    enum err iter_err = store_iter_done(iter);
    return err != OK ? err : iter_err;
}

static enum err dump_delete_log(struct dump *dump, uint32_t slot, struct why *why)
{
    struct store_iter *iter = store_iter_delete_log(dump->store, /* snapshot */ NULL, slot, /* channel */ NULL,
                                                    /* from */ 0, /* to */ UINT64_MAX);
    struct buf *line = &dump->line;
    enum err err = OK;

    while (err == OK && store_iter_next(iter)) {
        const struct row_delete_record *row = store_iter_delete_record(iter);
        begin_row(line, "delete", slot);
        put_channel(line, row->channel);
        put_u64(line, "log_index", row->log_index);
        put_u64(line, "deleted_at", row->deleted_at_ms);
        buf_append_string(line, ",\"ranges\":[");
        for (uint32_t i = 0; i < row->ranges_count; i++)
            buf_printf(line, "%s[%" PRIu64 ",%" PRIu64 "]", i > 0 ? "," : "", row->ranges[i].start, row->ranges[i].end);
        buf_append_string(line, "]");
        put_u64(line, "deleted_count", row->deleted_count);
        put_u64(line, "already_deleted", row->already_deleted); /* seqs that an earlier delete had removed */
        put_fields(line, delete_origin_fields(&row->origin));
        buf_append_string(line, "}");
        err = write_line(dump, why);
    }

    enum err iter_err = store_iter_done(iter);
    return err != OK ? err : iter_err;
}

static enum err dump_dedup(struct dump *dump, uint32_t slot, struct why *why)
{
    struct store_iter *iter = store_iter_dedup(dump->store, /* snapshot */ NULL, slot);
    struct buf *line = &dump->line;
    enum err err = OK;

    while (err == OK && store_iter_next(iter)) {
        uint64_t generation = 0;
        struct hash128 id; /* a hash of the sender and of the number that the client gave the message */
        const struct row_dedup *row = store_iter_dedup_row(iter, &generation, &id);

        begin_row(line, "dedup", slot);
        put_channel(line, store_iter_channel(iter));
        put_u64(line, "generation", generation);
        put_hash(line, "id", id);
        put_u64(line, "seq", row->seq);
        put_u64(line, "log_index", row->log_index);
        put_u64(line, "position", row->position); /* of the message within its log entry */
        put_u64(line, "timestamp", row->timestamp_ms);
        buf_append_string(line, "}");
        err = write_line(dump, why);
    }

    enum err iter_err = store_iter_done(iter);
    return err != OK ? err : iter_err;
}

static enum err dump_user_channels(struct dump *dump, uint32_t slot, struct why *why)
{
    struct store_iter *iter = store_iter_user_channels(
        dump->store, /* snapshot */ NULL, slot, /* all users */ BYTES_NONE, /* from the start */ (struct channel){0});
    struct buf *line = &dump->line;
    enum err err = OK;

    while (err == OK && store_iter_next(iter)) {
        struct bytes from_uid = BYTES_NONE;
        const struct row_user_channel *row = store_iter_user_channel_row(iter, &from_uid);

        begin_row(line, "user_channel", slot);
        put_channel(line, store_iter_channel(iter));
        jwrite_member_bytes(line, "from_uid", from_uid);
        put_u64(line, "log_index", row->log_index);
        put_u64(line, "first_seq", row->first_seq);

        if (row->is_idle)
            put_u64(line, "idle_index", row->idle_index);
        buf_append_string(line, "}");
        err = write_line(dump, why);
    }

    enum err iter_err = store_iter_done(iter);
    return err != OK ? err : iter_err;
}

static enum err dump_delete_jobs(struct dump *dump, uint32_t slot, struct why *why)
{
    static const char *const states[DELETE_JOB_STATES] = {"running", "done", "cancelled", "held"};
    struct store_iter *iter = store_iter_delete_jobs(dump->store, /* snapshot */ NULL, slot);
    struct buf *line = &dump->line;
    enum err err = OK;

    while (err == OK && store_iter_next(iter)) {
        const struct row_delete_job *row = store_iter_delete_job(iter);
        begin_row(line, "delete_job", slot);
        put_u64(line, "log_index", row->log_index);
        jwrite_member_bytes(line, "job", row->job);
        jwrite_member_bytes(line, "state", bytes_of_string(states[row->state]));
        jwrite_member_bytes(line, "from_uid", row->selection.from_uid);
        put_u64(line, "blocks", row->blocks);     /* 1 if the job makes the slot refuse new messages of its user */
        put_u64(line, "deletes", row->deletes);   /* how many deletes the job has made */
        put_u64(line, "messages", row->messages); /* how many messages they have removed */
        buf_append_string(line, "}");
        err = write_line(dump, why);
    }

    enum err iter_err = store_iter_done(iter);
    return err != OK ? err : iter_err;
}

static enum err dump_rows(struct dump *dump, uint32_t slot, struct why *why)
{
    static enum err (*const dump_functions[])(struct dump *, uint32_t, struct why *) = {
        dump_channels, dump_messages,      dump_deleted_ranges, dump_delete_log,
        dump_dedup,    dump_user_channels, dump_delete_jobs};
    for (size_t i = 0; i < ARRAY_LEN(dump_functions); i++) {
        enum err err = dump_functions[i](dump, slot, why);
        if (err != OK)
            return why_set(why, err, "the rows of slot %u cannot be read: %s", slot, err_sentence(err));
    }
    return OK;
}

/* ---- slots ------------------------------------------------------------------------------------- */

/* Prints the summary of a slot, after its rows if with_rows is set. Prints nothing for a slot that was never used. */
static enum err dump_slot(struct dump *dump, uint32_t slot, bool with_rows, struct why *why)
{
    struct msg_slot_state state;
    enum err err = msg_get_slot_state(dump->msg, slot, &state, why);
    if (err != OK)
        return err;

    /* The slot's Raft log has the entries after base_index, up to last_index. Its rows reflect the entries up to the
     * applied index. */
    uint64_t base_index = 0, base_term = 0, last_index = 0;
    err = store_log_bounds(dump->store, slot, &base_index, &base_term, &last_index);
    if (err != OK)
        return err;
    bool was_never_used = state.applied_index == 0 && last_index == 0;
    if (was_never_used)
        return OK;

    struct msg_check check;

    if (with_rows)
        err = dump_rows(dump, slot, why);
    if (err == OK) /* read all rows, to count them and to compute their digest anew */
        err = msg_recompute(dump->msg, slot, &check, why);
    if (err != OK)
        return err;

    bool fits = hash128_is_equal(check.stored, check.recomputed) && check.is_consistent;

    /* Update the results of the whole dump. They decide its last line, its notice and its exit code. */
    dump->slots_used++;
    if (last_index > check.applied_index)
        dump->unapplied_entries += last_index - check.applied_index;
    dump->is_inconsistent = dump->is_inconsistent || !fits;

    struct buf *line = &dump->line;
    buf_printf(line, "{\"slot\":%u", slot);
    put_u64(line, "applied_index", check.applied_index);
    put_u64(line, "applied_term", state.applied_term);
    put_hash(line, "digest", check.stored);
    put_hash(line, "recomputed", check.recomputed);
    buf_printf(line, ",\"fits\":%s", fits ? "true" : "false");
    put_u64(line, "messages", check.messages);
    put_u64(line, "channels", check.channels);
    put_u64(line, "deleted_ranges", check.deleted_ranges);
    put_u64(line, "delete_records", check.delete_records);
    put_u64(line, "dedup_rows", check.dedup_rows);
    put_u64(line, "floor", state.floor);
    put_u64(line, "log_base", base_index);
    put_u64(line, "log_last", last_index);
    buf_append_string(line, "}");
    return write_line(dump, why);
}

/* Appends the cluster that the node is in, or "none". Appends nothing if that is unreadable. */
static void put_cluster(struct dump *dump)
{
    struct store_value value;
    struct cluster_identity cluster;
    struct members founders = {0};
    struct bytes row;
    store_value_init(&value);

    enum err err = store_get_slot_value(dump->store, /* snapshot */ NULL, 0, STORE_SLOT_CLUSTER, &value, &row);
    if (err == ERR_NOT_FOUND)
        jwrite_member_text(&dump->line, "cluster", "none");
    else if (err == OK && cluster_identity_decode_row(row, &cluster, &founders, /* why */ NULL) == OK)
        jwrite_member_text(&dump->line, "cluster", cluster_identity_text(&cluster).text);

    members_done(&founders);
    store_value_done(&value);
}

/* The line is flushed, so that a script that needs only this one does not wait for the digests. */
static enum err dump_identity(struct dump *dump, struct why *why)
{
    const struct store_identity *identity = store_identity(dump->store);
    struct buf *line = &dump->line;
    buf_printf(line, "{\"identity\":{\"format\":%u", identity->format);
    jwrite_member_bytes(line, "cluster_name", bytes_of_string(identity->cluster_id));
    put_cluster(dump);
    put_u64(line, "node_id", identity->node_id);
    buf_printf(line, ",\"incarnation\":\"%016" PRIx64 "\"", identity->incarnation);
    put_u64(line, "boot", identity->boot);
    put_u64(line, "slot_count", identity->slot_count);
    buf_append_string(line, "}}");

    enum err err = write_line(dump, why);
    return err == OK && fflush(stdout) != 0 ? why_set(why, ERR_IO, "cannot write to standard output") : err;
}

/* Opens the store in dir, and prints all lines. The caller frees the members of dump, also after an error. */
static enum err dump_all(struct dump *dump, const char *dir, bool with_rows, struct why *why)
{
    struct store_options options;
    store_options_init(&options);
    options.dir = dir;
    options.read_only = true;
    options.cluster_id = NULL; /* accept the store of any cluster and node */
    options.node_id = 0;
    options.slot_count = 0;
    enum err err = store_open(&options, &dump->store, why);
    if (err != OK)
        return err;

    uint32_t slot_count = store_identity(dump->store)->slot_count;
    const struct msg_options msg_options = {.store = dump->store, .slot_count = slot_count};
    dump->msg = msg_new(&msg_options);

    err = dump_identity(dump, why);
    for (uint32_t slot = 0; slot < slot_count && err == OK; slot++)
        err = dump_slot(dump, slot, with_rows, why);
    if (err != OK)
        return err;

    buf_printf(&dump->line, "{\"slots\":%" PRIu64 ",\"fits\":%s}", dump->slots_used,
               dump->is_inconsistent ? "false" : "true");
    return write_line(dump, why);
}

int lethed_dump(int argc, char **argv)
{
    const char *dir = NULL;
    bool with_rows = false;
    const struct flag flags[] = {
        FLAG("data-dir", /* letter */ 0, TEXT, &dir, "DIR", "data directory of the node"),
        FLAG("rows", /* letter */ 0, SWITCH, &with_rows, NULL, "print all rows, not only the digests")};
    const struct subcommand command = {"usage: lethed dump --data-dir DIR [--rows]\n\n"
                                       "Prints the store of a stopped node as JSON lines.\n",
                                       flags, ARRAY_LEN(flags), .words = NULL /* accepts only flags */};

    int code = LETHED_OK;
    if (!subcommand_parse(&command, argc, argv, &code))
        return code;
    if (dir == NULL)
        return subcommand_refuse(argv[0], "--data-dir is required; see --help");

    struct dump dump = {.line = BUF_INIT};
    struct why why = {0};
    enum err err = dump_all(&dump, dir, with_rows, &why);
    if (err == OK && fflush(stdout) != 0)
        err = why_set(&why, ERR_IO, "cannot write to standard output");

    if (err != OK)
        fprintf(stderr, "lethed dump: %s\n", why.text[0] != '\0' ? why.text : err_sentence(err));
    else if (dump.unapplied_entries > 0)
        fprintf(stderr,
                "lethed dump: %" PRIu64 " entries of the Raft log are not applied yet, and missing "
                "here: start and stop the node first\n",
                dump.unapplied_entries);

    msg_free(dump.msg);
    store_close(dump.store);
    buf_done(&dump.line);

    return err == OK && !dump.is_inconsistent ? LETHED_OK : LETHED_FAILED;
}
