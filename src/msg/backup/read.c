/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the rows of a slot for a backup, one kind of rows (a section) after the other. The RocksDB snapshot (struct
 * msg_install_sender) and the filling of chunks are shared with installs.
 *
 * A channel's row has the seq and time of its last message, but is not rewritten for each new message. So the backup
 * gets a copy of the row with the current values. All other rows are sent as they are stored. The hashes of the rows of
 * a full backup must add up to the slot's digest.
 *
 * A differential backup has what has changed after the log index `since`; in a full backup, `since` is 0. It has all
 * channels, deleted ranges, edits and users, so it never depends on an older backup to know which messages and names
 * are gone. It leaves out only rows that an older backup may supply: see includes_record, includes_dedup_row and
 * select_jobs. It also leaves out the proofs of purges, for which a restore has no use. */
#include <stdlib.h>

#include "msg/apply/jobs.h"
#include "msg/install/installing.h"
#include "msg/backup/rows.h"

/* The most rows that one call looks at, so that it ends soon even if it leaves out all of them. */
enum { ROWS_SCANNED_MAX = 100000 };
/* Stepping over this many messages costs about as much as a search for the last one of a channel. */
enum { STEPS_PER_SEARCH = 48 };

enum section {
    SECTION_VALUES,
    SECTION_CHANNELS,
    SECTION_DELETED,
    SECTION_RECORDS,
    SECTION_EDITS,
    SECTION_DEDUP,
    SECTION_JOBS, /* only in a differential backup. In a full one, SECTION_USERS has them */
    SECTION_USERS,
    SECTION_MESSAGES,
    SECTIONS
};

/* For a differential backup: a channel that has deleted, edited or new messages. */
struct changed_channel {
    struct changed_channel *next; /* in the order of the keys */
    struct channel name;
    struct ranges deleted, edited;
    struct range appended;      /* the seqs of the messages that were stored after `since`; start 0: none */
    struct ranges seqs_to_send; /* those, and the seqs of the messages that were edited after `since` */
};

struct msg_backup {
    struct msg_install_sender *sender; /* owned */
    uint64_t since;
    struct msg_backup_info info;
    enum section section;
    struct chunk_writer writer; /* its cursor is the position in the section */
    struct chunk_out chunk;     /* owned */
    struct buf decode_buffer;   /* owned; memory for a decoded delete record */
    struct hash128 digest;      /* for a full backup: of the stored rows so far */

    /* An iterator at the next channel's first message (walk_to_last_message). Owned. It is open only during a call,
     * and may be NULL. */
    struct store_raw *message_iter;
    struct buf last_key, last_value; /* owned; the last message that it has passed */

    /* For a differential backup: */
    struct arena arena;  /* owned; the changed channels */
    struct map *by_name; /* owned; name_key_of -> struct changed_channel */
    struct changed_channel *changed_channels, **changed_tail;
    struct changed_channel *sending_channel; /* the channel whose messages come next */
    size_t sending_range;                    /* the item of its seqs_to_send; the cursor has the last seq sent */
    /* The numbers of the channels whose delete records may have lost their name after `since`. Owned; the values
     * mean nothing. */
    struct map *maybe_forgotten;
    struct ranges job_indexes; /* owned; the log indexes of the jobs to send. The cursor has the last one sent */
};

struct hash128 row_hash(const struct store_row *row)
{
    switch (row->family) {
    case STORE_SLOTS:
        return msg_slot_value_hash(row->slot, (enum store_slot_key)row->number, row->small);
    case STORE_MESSAGES:
        return row_message_hash(row->slot, row->channel, row->number, &row->message);
    case STORE_CHANNELS:
        return row_channel_hash(row->slot, row->channel, &row->channel_row);
    case STORE_DELETED:
        return row_deleted_hash(row->slot, row->channel, &row->deleted);
    case STORE_DELETE_LOG:
        return row_delete_record_hash(row->slot, &row->record);
    case STORE_DEDUP:
        return row_dedup_hash(row->slot, row->number, row->channel, row->dedup_id, &row->dedup);
    case STORE_USERS:
        return users_family_row_hash(row);
    case STORE_DEFAULT:
    case STORE_INDEXES:
    case STORE_FAMILIES:
        break;
    }
    assert(!"store_row_decode returns no other family");
    return (struct hash128){0};
}

/* ---- which records and jobs a differential backup has ------------------------------------------------ */

bool backup_leaves_out_jobs(uint64_t since, struct floor floor)
{
    return floor.requested <= since;
}

bool backup_has_job(uint64_t since, const struct row_delete_job *job)
{
    /* A job that runs, or may not have reached all slots, is included even if it has not changed. */
    return job->state == DELETE_JOB_RUNNING || job->is_partial || job->changed_index > since;
}

static bool collect_job_index(void *jobs, const struct job_entry *entry)
{
    ranges_add(jobs, entry->log_index, entry->log_index);
    return true;
}

/* Fills backup->job_indexes with the log indexes of the jobs that a differential backup includes (backup_has_job). */
static enum err select_jobs(struct msg_backup *backup, struct why *why)
{
    struct msg_install_sender *sender = backup->sender;

    uint64_t since = backup_leaves_out_jobs(backup->since, sender->state.floor) ? backup->since : 0;
    const struct job_range lists[] = {jobs_changed_after(since), jobs_all_of(JOB_INDEX_RUNNING),
                                      jobs_all_of(JOB_INDEX_PARTIAL)};

    enum err err = OK;
    for (size_t i = 0; err == OK && i < ARRAY_LEN(lists); i++)
        err = store_visit_jobs(sender->store, sender->snapshot, sender->slot, lists[i], collect_job_index,
                               &backup->job_indexes);
    return err == OK ? OK : sender_fault(sender, err, "delete jobs", why);
}

static void note_maybe_forgotten(struct msg_backup *backup, uint64_t channel_number)
{
    map_put_u64(backup->maybe_forgotten, channel_number, backup); /* the map is a set: any value but NULL will do */
}

/* For a differential backup: adds the numbers of the channels that were forgotten after `since` to
 * backup->maybe_forgotten. includes_record needs them. */
static enum err collect_forgotten_channels(struct msg_backup *backup, struct why *why)
{
    struct msg_install_sender *sender = backup->sender;

    if (sender->state.last_forget_index <= backup->since)
        return OK;

    struct store_iter *iter = store_iter_delete_log(sender->store, sender->snapshot, sender->slot, /* channel */ NULL,
                                                    backup->since + 1, sender->state.last_forget_index);
    while (store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (record->trace.is_last) /* this record has removed the channel itself */
            note_maybe_forgotten(backup, record->trace.number);
    }
    enum err err = store_iter_done(iter);
    return err == OK ? OK : sender_fault(sender, err, "delete log", why);
}

/* Whether a differential backup has this delete record. Normally it has only the records after `since`. But forgetting
 * a channel removes its name from old records too. The backup must have those, because their copies in an older backup
 * still have the name. */
static bool includes_record(const struct msg_backup *backup, const struct row_delete_record *record)
{
    return record->log_index > backup->since ||
           (record->channel.id.len == 0 && map_find_u64(backup->maybe_forgotten, record->trace.number) != NULL);
}

/* Adds the next delete jobs to the chunk of a differential backup, until the chunk is full. */
static enum err add_jobs(struct msg_backup *backup, struct why *why)
{
    struct msg_install_sender *sender = backup->sender;
    struct chunk_writer *writer = &backup->writer;
    const struct ranges *jobs = &backup->job_indexes;
    for (;;) {
        /* writer->at.number is the log index of the last job sent. Find the next higher index in the ranges. */
        size_t i = ranges_first_ending_from(jobs, writer->at.number + 1);
        if (i == jobs->count)
            break;

        uint64_t log_index = MAX(jobs->items[i].start, writer->at.number + 1);
        struct store_row row = {STORE_USERS, sender->slot, .number = log_index, .kind = STORE_USERS_JOB};
        enum err err = store_get_delete_job(sender->store, sender->snapshot, sender->slot, log_index, &sender->value,
                                            &row.delete_job);
        if (err != OK)
            return sender_fault(sender, err == ERR_NOT_FOUND ? ERR_CORRUPT : err, "delete jobs", why);

        if (!sender_add_row(writer, &row))
            break;
        writer->at.number = log_index;
    }
    return OK;
}

/* Moves the cursor to the first row of the index of users, for a differential backup, which has sent its jobs in
 * SECTION_JOBS. In the family STORE_USERS, the proofs of purges and the jobs come before that index, so the cursor gets
 * the highest key that a job can have. */
static void skip_to_user_rows(struct msg_backup *backup)
{
    const struct store_row last_job = {STORE_USERS, backup->sender->slot, .number = UINT64_MAX, .kind = STORE_USERS_JOB,
                                       .delete_job.log_index = UINT64_MAX};
    struct buf key = BUF_INIT, value = BUF_INIT;
    store_row_encode(&last_job, &key, &value);
    cursor_set_key(&backup->writer.at, buf_bytes(&key));
    buf_done(&key);
    buf_done(&value);
}

/* ---- opening and closing ----------------------------------------------------------------------------- */

/* Checks that a backup since this log index can be made from the slot. Errors: as msg_backup_open */
static enum err check_source(struct msg_install_sender *sender, uint32_t slot, uint64_t since, struct why *why)
{
    /* While an install runs, the rows of the slot are incomplete. */
    struct bytes marker;
    enum err err =
        store_get_slot_value(sender->store, sender->snapshot, slot, STORE_SLOT_INSTALLING, &sender->value, &marker);
    if (err == OK)
        return why_set(why, ERR_UNREADY, "the replica of slot %u is being replaced", slot);
    if (err != ERR_NOT_FOUND)
        return sender_fault(sender, err, "values", why);

    if (since > sender->applied.index)
        return why_set(why, ERR_CONFLICT, "'since' is above the last log index of slot %u, which is %" PRIu64, slot,
                       sender->applied.index);
    return OK;
}

enum err msg_backup_open(struct msg *msg, uint32_t slot, uint64_t since, struct msg_backup **ret, struct why *why)
{
    struct msg_install_sender *sender;
    enum err err = msg_install_sender_open(msg, slot, &sender, why);
    if (err != OK)
        return err;

    err = check_source(sender, slot, since, why);
    if (err != OK) {
        msg_install_sender_close(sender);
        return err;
    }

    struct msg_backup *backup = alloc_zero(sizeof(*backup));
    backup->sender = sender;
    backup->since = since;
    backup->info.applied = (struct raft_pos){.term = sender->applied.term, .index = sender->applied.index};
    backup->writer.sender = sender;
    backup->writer.chunk = &backup->chunk;
    backup->writer.max_rows = WIRE_CHUNK_ROWS_MAX;
    backup->writer.max_bytes = WIRE_CHUNK_SOFT_BYTES;

    arena_init(&backup->arena);
    backup->by_name = map_new();
    backup->changed_tail = &backup->changed_channels;
    backup->maybe_forgotten = map_new();

    /* A differential backup must know in advance which jobs and which old delete records it includes. */
    if (since != 0)
        err = select_jobs(backup, why);
    if (since != 0 && err == OK)
        err = collect_forgotten_channels(backup, why);
    if (err != OK) {
        msg_backup_close(backup);
        return err;
    }
    *ret = backup;
    return OK;
}

void msg_backup_close(struct msg_backup *backup)
{
    if (backup == NULL)
        return;
    for (struct changed_channel *channel = backup->changed_channels; channel != NULL; channel = channel->next) {
        ranges_done(&channel->deleted);
        ranges_done(&channel->edited);
        ranges_done(&channel->seqs_to_send);
    }
    msg_install_sender_close(backup->sender);
    chunk_out_done(&backup->chunk);
    buf_done(&backup->decode_buffer);
    buf_done(&backup->last_key);
    buf_done(&backup->last_value);
    arena_done(&backup->arena);
    map_free(backup->by_name, NULL);
    map_free(backup->maybe_forgotten, NULL);
    ranges_done(&backup->job_indexes);
    free(backup);
}

const struct msg_backup_info *msg_backup_info(const struct msg_backup *backup)
{
    return &backup->info;
}

/* ---- channels -------------------------------------------------------------------------------------- */

static struct changed_channel *find_changed(const struct msg_backup *backup, struct channel name)
{
    struct name_key key_buffer;
    return map_find(backup->by_name, name_key_of(name, &key_buffer));
}

/* For a differential backup: appends a channel to backup->changed_channels if a later section needs the channel. The
 * section of messages needs the channels with messages newer than `since`. The section of dedup rows needs the channels
 * with deletes or edits, however old.
 *
 * rows.row is the channel's row, with its current last_seq. last_index is the log index at which the row or the
 * channel's last message was written, whichever is later. */
static enum err list_channel_if_changed(struct msg_backup *backup, struct channel_rows rows, uint64_t last_index,
                                        struct why *why)
{
    struct name_key key_buffer;
    uint64_t first_new_seq = 0, unused_seq;
    enum err err = OK;

    /* Find the first message that was stored after `since`. first_new_seq stays 0 if there is none. */
    if (last_index > backup->since)
        err = sender_find_first_new(backup->sender, rows, backup->since, rows.row->last_seq, &first_new_seq,
                                    &unused_seq, why);
    if (err != OK)
        return err;

    bool has_new_messages = first_new_seq != 0;
    if (!has_new_messages && rows.row->deleted_count == 0 && rows.row->edited_count == 0)
        return OK;

    /* Forgetting a channel can take several commands. So this channel may still exist while some of its old delete
     * records have already lost its name. */
    if (rows.row->deleted_count > 0)
        note_maybe_forgotten(backup, rows.row->number);

    struct changed_channel *channel = arena_alloc(&backup->arena, sizeof(*channel));
    *channel = (struct changed_channel){.name = {rows.channel.type, arena_copy(&backup->arena, rows.channel.id)},
                                        .appended = {first_new_seq, rows.row->last_seq}};
    *backup->changed_tail = channel;
    backup->changed_tail = &channel->next;
    map_put(backup->by_name, name_key_of(rows.channel, &key_buffer), channel);
    return OK;
}

/* Closes the iterator of walk_to_last_message, if it is open, and returns its error. */
static enum err close_message_iter(struct msg_backup *backup)
{
    enum err err = store_raw_done(backup->message_iter);
    backup->message_iter = NULL;
    return err;
}

/* Finds the last message of the channel in `rows` by stepping through its messages, which for a short channel is faster
 * than a seek. Copies the message to backup->last_key and last_value; last_key is empty if the walk meets no message.
 * Returns false after an error, or if it gives up after STEPS_PER_SEARCH messages. The caller then falls back to
 * rows_find_newest.
 *
 * The caller needs the message only if it is newer than the channel row, so the walk may skip the older ones.
 *
 * The calls come in the order of the channels' keys, which is also the order of the messages. So when
 * backup->message_iter reaches a message of a later channel, it stays open there, and the next call needs no seek. */
static bool walk_to_last_message(struct msg_backup *backup, struct channel_rows rows)
{
    bool has_row = true; /* an iterator that is still open is at a row */

    /* The channel row already reflects the messages up to its last_seq, so a new iterator starts after them. last_key
     * is borrowed as the buffer for the start key. */
    if (backup->message_iter == NULL) {
        store_message_key(rows.slot, rows.channel, rows.row->last_seq, &backup->last_key);
        const struct store_raw_range range = {STORE_MESSAGES, rows.slot, .after = buf_bytes(&backup->last_key)};
        backup->message_iter = store_raw_open(rows.store, rows.snapshot, &range);
        has_row = store_raw_next(backup->message_iter);
    }

    buf_clear(&backup->last_key);
    for (uint32_t steps = 0; has_row && steps < STEPS_PER_SEARCH; steps++) {
        struct channel channel;
        uint64_t seq;
        if (!store_message_key_parse(store_raw_key(backup->message_iter), &channel, &seq))
            break;
        if (!channel_is_equal(channel, rows.channel))
            return true;

        buf_clear(&backup->last_key);
        buf_clear(&backup->last_value);
        buf_append_bytes(&backup->last_key, store_raw_key(backup->message_iter));
        buf_append_bytes(&backup->last_value, store_raw_value(backup->message_iter));
        has_row = store_raw_next(backup->message_iter);
    }

    /* The loop has ended without reaching another channel. That is a success only if the slot has no more messages. */
    return close_message_iter(backup) == OK && !has_row;
}

/* Finds the last message of a channel, if it was stored after the channel row was last written. Otherwise returns
 * ERR_NOT_FOUND. Call it for the channels in the order of their keys, because they share one iterator. */
static enum err find_last_message_after_row(struct msg_backup *backup, struct channel_rows rows,
                                            struct found_message *ret)
{
    struct store_row last;

    if (!walk_to_last_message(backup, rows))
        return rows_find_newest(rows, &backup->sender->value, ret);

    if (backup->last_key.len == 0)
        return ERR_NOT_FOUND;

    enum err err = store_row_decode(STORE_MESSAGES, buf_bytes(&backup->last_key), buf_bytes(&backup->last_value),
                                    /* extra */ NULL, &last);
    if (err != OK)
        return err;
    *ret = (struct found_message){last.number, last.message.message_id, last.message.timestamp_ms, last.message.totals};
    return last.number > rows.row->last_seq ? OK : ERR_NOT_FOUND;
}

/* Adds a channel row to the chunk, with the seq, the time and the totals of the channel's last message. A differential
 * backup also remembers whether the channel has changed. If the row does not fit, returns OK with writer.is_full
 * set. */
static enum err add_channel(struct msg_backup *backup, const struct store_row *stored, struct why *why)
{
    struct msg_install_sender *sender = backup->sender;
    struct store_row row = *stored;
    const struct channel_rows rows = {sender->store, sender->snapshot, sender->slot, row.channel, &row.channel_row};

    /* ERR_NOT_FOUND means that no message is newer than the row, which is then up to date. */
    struct found_message last;
    uint64_t last_index = row.channel_row.log_index;
    enum err err = find_last_message_after_row(backup, rows, &last);
    if (err != OK && err != ERR_NOT_FOUND)
        return sender_fault(sender, err, "messages", why);
    if (err == OK) {
        row.channel_row.last_seq = last.seq;
        row.channel_row.last_timestamp_ms = last.timestamp_ms;
        row.channel_row.totals_at_last = last.totals;
        last_index = message_id_log_index(last.message_id);
    }

    if (!sender_add_row(&backup->writer, &row))
        return OK; /* the chunk is full, so the next one begins with this channel */
    if (backup->since != 0)
        return list_channel_if_changed(backup, rows, last_index, why);

    /* The hashes of a full backup must add up to the slot's digest, which contains hash(stored). But when the chunk is
     * complete, count_and_hash_chunk adds the hash of what was sent, hash(row). So add hash(stored) - hash(row)
     * here. */
    backup->digest = hash128_add(backup->digest, hash128_sub(row_hash(stored), row_hash(&row)));
    return OK;
}

/* ---- the rows of a differential backup --------------------------------------------------------------- */

/* Whether a differential backup includes this dedup row. Normally it has only the rows after `since`, and an older
 * backup supplies the others together with their messages. Two kinds of old rows are included too:
 * - That of a deleted or edited message. Even if the older backup is lost, a retry must not store the old text again.
 * - That of a forgotten channel, because an older backup may have it only under the channel's name. */
static bool includes_dedup_row(const struct msg_backup *backup, const struct store_row *row)
{
    if (row->dedup.log_index > backup->since || channel_is_equal(row->channel, CHANNEL_FORGOTTEN))
        return true;
    const struct changed_channel *channel = find_changed(backup, row->channel);
    return channel != NULL &&
           (ranges_has(&channel->deleted, row->dedup.seq) || ranges_has(&channel->edited, row->dedup.seq));
}

/* For a differential backup: records the seqs of a deleted range or an edit in its changed_channel. Later sections send
 * the dedup rows of these seqs, and the messages that were edited after `since`. A row that does not fit into the chunk
 * comes here again with the next chunk, which leaves the sets unchanged. */
static void remember_delete_or_edit(struct msg_backup *backup, const struct backup_row *row)
{
    struct changed_channel *channel = find_changed(backup, row->decoded.channel);
    uint64_t seq = row->decoded.number;
    /* Each channel with deletes or edits has a changed_channel. Only the deleted range that remains of a forgotten
     * channel belongs to none. */
    if (channel == NULL)
        return;

    if (!row->is_edit) {
        /* The row is a deleted range that starts at seq. MAX keeps the range valid even if the stored end is not. */
        ranges_add(&channel->deleted, seq, MAX(seq, row->decoded.deleted.end));
        return;
    }

    ranges_add(&channel->edited, seq, seq);
    if (row->decoded.message.edit.log_index > backup->since)
        ranges_add(&channel->seqs_to_send, seq, seq);
}

/* For a differential backup: adds a channel's messages in `seqs` to the chunk, until it is full. Continues after the
 * seq in the cursor. */
static enum err add_message_range(struct msg_backup *backup, struct channel channel, struct range seqs, struct why *why)
{
    struct msg_install_sender *sender = backup->sender;
    struct chunk_writer *writer = &backup->writer;
    struct store_iter *iter =
        store_iter_messages(sender->store, sender->snapshot, sender->slot, channel,
                            MAX(seqs.start, writer->at.number + 1), seqs.end, /* descending */ false);
    while (store_iter_next(iter)) {
        const struct store_row row = {.family = STORE_MESSAGES,
                                      .slot = sender->slot,
                                      .channel = channel,
                                      .number = store_iter_number(iter),
                                      .message = *store_iter_message(iter)};
        assert_in_tests(MAX(message_id_log_index(row.message.message_id), row.message.edit.log_index) > backup->since);
        if (!sender_add_row(writer, &row))
            break;
        writer->at.number = row.number;
    }

    enum err err = store_iter_done(iter);
    return err == OK ? OK : sender_fault(sender, err, "messages", why);
}

/* Adds the new and the edited messages of a differential backup to the chunk, until it is full. `sending_channel` and
 * `sending_range` say where the next chunk continues. */
static enum err add_changed_messages(struct msg_backup *backup, struct why *why)
{
    assert(backup->since != 0);
    for (; backup->sending_channel != NULL; backup->sending_channel = backup->sending_channel->next) {
        struct changed_channel *channel = backup->sending_channel;
        /* seqs_to_send has the seqs of the edited messages. Add those of the new ones. If the channel spans several
         * chunks, this is repeated, which does not change the set. */
        if (channel->appended.start != 0)
            ranges_add(&channel->seqs_to_send, channel->appended.start, channel->appended.end);
        for (; backup->sending_range < channel->seqs_to_send.count; backup->sending_range++) {
            enum err err =
                add_message_range(backup, channel->name, channel->seqs_to_send.items[backup->sending_range], why);
            if (err != OK || backup->writer.is_full)
                return err;
        }

        backup->sending_range = 0;
        backup->writer.at.number = 0; /* the cursor's seq: the next channel is read from its start */
    }
    return OK;
}

/* ---- sections -------------------------------------------------------------------------------------- */

/* Adds a stored row of the current section to the chunk, unless a differential backup leaves it out. If the row does
 * not fit, returns OK with writer.is_full set. Not used for SECTION_VALUES, SECTION_JOBS and SECTION_MESSAGES. */
static enum err add_row(struct msg_backup *backup, struct chunk_row raw, struct why *why)
{
    enum section section = backup->section;
    struct backup_row row;
    bool is_included = true;

    /* Most rows are copied without decoding. A channel row is decoded, because add_channel must update it with the
     * channel's last message. A differential backup also decodes delete records and dedup rows, to decide which to
     * leave out. For that decision about dedup rows, it first notes which messages are deleted or edited. */
    bool is_needed_for_differential = backup->since != 0 && section != SECTION_USERS;
    if (section == SECTION_CHANNELS || is_needed_for_differential) {
        row.raw = raw;
        enum err err = backup_row_decode(&row, backup->sender->slot, &backup->decode_buffer, why);
        if (err != OK)
            return err;
        if (section == SECTION_CHANNELS)
            return add_channel(backup, &row.decoded, why);
        if (section == SECTION_RECORDS)
            is_included = includes_record(backup, &row.decoded.record);
        else if (section == SECTION_DEDUP)
            is_included = includes_dedup_row(backup, &row.decoded);
        else /* SECTION_DELETED or SECTION_EDITS */
            remember_delete_or_edit(backup, &row);
    }

    assert(is_included || backup->since != 0); /* a full backup has all rows */
    if (is_included)
        (void)sender_add(&backup->writer, (enum store_family)raw.family, raw.key, raw.value); /* may set is_full */
    return OK;
}

/* Adds the next rows of a family to the chunk, until it is full. Continues after the key in the cursor. */
static enum err add_family(struct msg_backup *backup, enum store_family family, struct why *why)
{
    struct msg_install_sender *sender = backup->sender;
    struct chunk_writer *writer = &backup->writer;
    const struct store_raw_range range = {family, sender->slot, .after = bytes_of(writer->at.key, writer->at.key_len)};
    struct store_raw *raw = store_raw_open(sender->store, sender->snapshot, &range);

    enum err err = OK;
    for (uint32_t rows_read = 1; !writer->is_full && store_raw_next(raw); rows_read++) {
        err = add_row(backup, (struct chunk_row){(uint8_t)family, store_raw_key(raw), store_raw_value(raw)}, why);
        if (err != OK || writer->is_full)
            break;

        /* The cursor moves only past rows that are done, so a row that did not fit comes first in the next chunk. */
        cursor_set_key(&writer->at, store_raw_key(raw));
        writer->is_full = rows_read == ROWS_SCANNED_MAX; /* ends this chunk early, to limit the time of a call */
    }

    /* For a channel row, add_row looks up the last message, and may leave backup->message_iter open for the next
     * channel. No iterator may stay open between chunks. Closing it cannot fail: if it had met an error,
     * walk_to_last_message would have closed it already. */
    (void)close_message_iter(backup);
    enum err iter_err = store_raw_done(raw);
    if (err == OK && iter_err != OK)
        return sender_fault(sender, iter_err, "rows", why);
    return err;
}

/* Adds rows of the current section, until it ends or the chunk is full. */
static enum err add_section(struct msg_backup *backup, struct why *why)
{
    static const enum store_family families[SECTIONS] = {
        [SECTION_CHANNELS] = STORE_CHANNELS, [SECTION_DELETED] = STORE_DELETED, [SECTION_RECORDS] = STORE_DELETE_LOG,
        [SECTION_EDITS] = STORE_INDEXES,     [SECTION_DEDUP] = STORE_DEDUP,     [SECTION_USERS] = STORE_USERS};

    if (backup->section == SECTION_VALUES)
        return sender_add_values(&backup->writer, why);
    if (backup->section == SECTION_JOBS)
        return add_jobs(backup, why);
    if (backup->section != SECTION_MESSAGES)
        return add_family(backup, families[backup->section], why);
    return backup->since == 0 ? sender_add_messages(&backup->writer, why) : add_changed_messages(backup, why);
}

/* Adds the rows of the chunk to the counts, and for a full backup to the digest. */
static enum err count_and_hash_chunk(struct msg_backup *backup, struct why *why)
{
    struct reader reader = reader_of(buf_bytes(&backup->chunk.rows));
    struct backup_row row;
    while (chunk_row_next(&reader, &row.raw)) {
        backup_row_count(&row.raw, &backup->info.counts);
        if (backup->since != 0)
            continue;

        enum err err = backup_row_decode(&row, backup->sender->slot, &backup->decode_buffer, why);
        if (err != OK)
            return err;
        if (!row.is_edit) /* the index of edited messages is no part of the digest */
            backup->digest = hash128_add(backup->digest, row_hash(&row.decoded));
    }
    return OK;
}

enum err msg_backup_next(struct msg_backup *backup, struct bytes *ret_rows, bool *ret_is_last, struct why *why)
{
    struct chunk_writer *writer = &backup->writer;

    /* Empty the chunk of the previous call. The cursor stays where that chunk has ended. */
    buf_clear(&backup->chunk.rows);
    backup->chunk.head.rows.count = 0;
    writer->is_full = false;

    while (backup->section < SECTIONS) {
        enum err err = add_section(backup, why);
        if (err != OK)
            return err;
        if (writer->is_full)
            break;

        /* The section is complete. Move the cursor to the start of the next one. */
        backup->section++;
        backup->sending_channel = backup->changed_channels; /* only SECTION_MESSAGES uses this */
        writer->at.number = 0;
        writer->at.key_len = 0;

        if (backup->section == SECTION_USERS && backup->since != 0)
            skip_to_user_rows(backup);
    }
    assert(backup->message_iter == NULL); /* no iterator stays open between two calls */

    enum err err = count_and_hash_chunk(backup, why);
    if (err != OK)
        return err;

    *ret_rows = buf_bytes(&backup->chunk.rows);
    *ret_is_last = backup->section == SECTIONS;

    /* A damaged replica must not produce a backup that looks valid. */
    bool ends_full_backup = *ret_is_last && backup->since == 0;
    if (ends_full_backup && !hash128_is_equal(backup->digest, backup->sender->applied.digest))
        return why_set(why, ERR_CORRUPT, "the rows of slot %u do not match its digest", backup->sender->slot);
    return OK;
}
