/* SPDX-License-Identifier: Apache-2.0 */
/* Lets a restore use the data directory of a stopped node as if it were a backup. For one slot at a time, this file
 * finds out how recent the data is, and reads its rows.
 *
 * The rows on disk can be older than the Raft log, and the directory must not change. So the rows are copied to
 * a scratch store, and the log is applied there. */
#include "restore/replica.h"

#include "msg/install.h"
#include "wire/marker.h"

/* ---- what the replica has -------------------------------------------------------------------------- */

/* Sets *ret to whether the slot has the slot value `key`. `value` provides the memory for the read. */
static enum err has_slot_value(struct store *store, uint32_t slot, enum store_slot_key key, struct store_value *value,
                               bool *ret)
{
    struct bytes bytes;
    enum err err = store_get_slot_value(store, /* snapshot */ NULL, slot, key, value, &bytes);
    *ret = err == OK;
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Reads the install marker, which a removed replica has too. *ret stays as it is if there is none. */
static enum err read_marker(struct store *store, uint32_t slot, struct store_value *value, struct marker *ret)
{
    struct bytes bytes;
    enum err err = store_get_slot_value(store, /* snapshot */ NULL, slot, STORE_SLOT_INSTALLING, value, &bytes);
    if (err == OK)
        return marker_decode(bytes, ret, NULL);
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Reads the Raft log after replica->last up to the index `end`, and advances replica->last. It also advances
 * replica->committed, up to the index `commit`. Stops at the first missing or unreadable entry. */
static enum err advance_through_log(struct store *store, struct replica *replica, uint64_t end, uint64_t commit)
{
    struct store_iter *iter = store_iter_entries(store, replica->slot, replica->last.index + 1, end);
    while (store_iter_next(iter) && store_iter_entry(iter)->index == replica->last.index + 1) {
        replica->last = (struct raft_pos){.term = store_iter_entry(iter)->term, .index = replica->last.index + 1};
        if (replica->last.index <= commit)
            replica->committed = replica->last;
    }

    /* A damaged entry is no error: the log just ends before it. */
    enum err err = store_iter_done(iter);
    return err == ERR_CORRUPT ? OK : err;
}

enum replica_condition {
    REPLICA_ABSENT,     /* the node has none, or has removed it */
    REPLICA_WHOLE,      /* it is usable, even if the end of its log is lost */
    REPLICA_LACKS_ROWS, /* its rows end before its log begins, so only the rows are usable */
    REPLICA_INSTALLING, /* an install has begun to change its rows, and did not finish */
};

/* Returns whether the node had entries after replica->last: in the stored log, or according to its promise file. */
static bool has_lost_entries(struct store *store, const struct replica *replica)
{
    if (replica->last.index < store_log_end(store, replica->slot))
        return true;
    return store_promise(store) != NULL && store_check_promise(store, replica->slot, NULL) != OK;
}

/* Finds out how recent a replica is, so that the restore can choose the newest one. Fills in the log positions,
 * known_ms and has_lost_log of *replica. If the replica is empty or was removed, *ret_condition keeps the caller's
 * default, REPLICA_ABSENT. `value` provides the memory for reads. */
static enum err read_positions(struct store *store, struct replica *replica, struct store_value *value,
                               enum replica_condition *ret_condition)
{
    uint32_t slot = replica->slot;
    struct row_applied applied;
    struct row_current up_to_date; /* the node's last note that the replica was up to date */
    struct raftlog_state raft_state = {0};
    uint64_t base, base_term, end; /* the log has the entries base + 1 to end */
    struct marker marker = {0};

    enum err err = store_get_hard_state(store, slot, &raft_state);
    if (err == OK || err == ERR_NOT_FOUND) /* without a stored Raft state, raft_state.commit stays 0 */
        err = store_get_applied(store, /* snapshot */ NULL, slot, &applied);
    if (err == OK)
        err = store_get_current(store, slot, &up_to_date);
    if (err == OK)
        err = store_log_bounds(store, slot, &base, &base_term, &end);
    if (err == OK)
        err = read_marker(store, slot, value, &marker);
    if (err != OK || marker_is_removed(&marker))
        return err;

    /* Normally the log continues where the rows end, so read it from after the last applied entry. But a disk that has
     * lost recent rows can leave a gap: say, the rows reflect the entries up to 10, and the log begins at 21. Such a
     * log cannot be applied. Read it from its beginning anyway, to learn how far the slot had come. */
    bool lacks_rows = applied.index < base;
    replica->applied = (struct raft_pos){.term = applied.term, .index = applied.index};
    replica->last = lacks_rows ? (struct raft_pos){.term = base_term, .index = base} : replica->applied;
    replica->committed = replica->last;

    /* Advance replica->last and replica->committed through the readable entries. Both raft_state.commit and
     * up_to_date.log_index are committed indexes, and either can be the higher one. */
    uint64_t commit_index = MAX(raft_state.commit, up_to_date.log_index);
    if (end > replica->last.index)
        err = advance_through_log(store, replica, end, commit_index);

    /* If the node stopped during an install, the rows are unusable. But the install marker names the log position that
     * the install would have reached. Record that as the last entry, so that the restore notices if the backup or
     * replica that it uses instead is older. */
    if (marker.install.kind != RAFT_INSTALL_NONE) {
        if (pos_is_newer(marker.install.target, replica->last))
            replica->last = marker.install.target;
        *ret_condition = REPLICA_INSTALLING;
        return err;
    }

    /* Set known_ms, the time up to which the replica has all acknowledged writes.
     *
     * Every write that was acknowledged before up_to_date.time_ms has an index up to up_to_date.log_index. So the
     * replica has all these writes if it is usable up to that index. If it lacks rows, its log cannot be applied and
     * does not count. */
    raft_index usable_to = lacks_rows ? applied.index : replica->last.index;
    if (usable_to >= up_to_date.log_index)
        replica->known_ms = up_to_date.time_ms;
    replica->has_lost_log = has_lost_entries(store, replica);

    bool has_any_entry = replica->last.index > 0; /* applied, or in the log */
    if (has_any_entry)
        *ret_condition = lacks_rows ? REPLICA_LACKS_ROWS : REPLICA_WHOLE;
    return err;
}

enum err replica_survey(const struct restore_source *source, uint32_t slot, struct replica *ret, struct why *why)
{
    struct store_value value;
    enum replica_condition condition = REPLICA_ABSENT;
    bool is_quarantined = false;
    *ret = (struct replica){.slot = slot};
    store_value_init(&value);

    enum err err = read_positions(source->store, ret, &value, &condition);
    bool is_usable = condition == REPLICA_WHOLE || condition == REPLICA_LACKS_ROWS;
    if (err == OK && is_usable)
        err = has_slot_value(source->store, slot, STORE_SLOT_QUARANTINE, &value, &is_quarantined);
    store_value_done(&value);
    if (err != OK) {
        /* The log position is unknown, so the replica may have been the newest source. Give it the highest position, so
         * that the restore reports the slot as outdated, whichever source it uses instead. */
        ret->last = (struct raft_pos){.term = UINT64_MAX, .index = UINT64_MAX};
        return why_set(why, err, "cannot read the state of slot %u: %s", slot, err_sentence(err));
    }

    if (condition == REPLICA_INSTALLING)
        return why_set(why, ERR_CORRUPT, "its node has stopped in the middle of a catch-up");
    if (is_quarantined)
        return why_set(why, ERR_CORRUPT, "its node has found wrong rows, and has quarantined it");

    /* Use the old rows without the log, and tell the caller where the log ended. */
    if (condition == REPLICA_LACKS_ROWS) {
        ret->unusable_end = ret->last;
        ret->last = ret->committed = ret->applied;
    }

    assert(ret->applied.index <= ret->committed.index);
    assert(ret->committed.index <= ret->last.index);

    /* A replica without any usable entry has no data, and counts as absent. */
    ret->source = is_usable && ret->last.index > 0 ? source : NULL;
    return OK;
}

/* ---- its rows -------------------------------------------------------------------------------------- */

/* Returns a new state machine over the rows of `store`. The caller frees it. */
static struct msg *new_state_machine(struct store *store)
{
    return msg_new(&(struct msg_options){.store = store, .slot_count = store_identity(store)->slot_count});
}

/* Calls `take` with all rows of the slot, in the format of a full backup, and sets *ret_counts to their totals. msg has
 * applied the log up to `through`. */
static enum err pass_rows(struct msg *msg, uint32_t slot, uint64_t through, rows_taker *take, void *arg,
                          struct backup_counts *ret_counts, struct why *why)
{
    struct msg_backup *backup = NULL;
    enum err err = msg_backup_open(msg, slot, /* since */ 0, &backup, why);
    assert_in_tests(err != OK || msg_backup_info(backup)->applied.index == through);

    for (bool is_last = false; err == OK && !is_last;) {
        struct bytes rows;
        err = msg_backup_next(backup, &rows, &is_last, why);
        if (err == OK)
            err = take(arg, rows, why);
    }

    if (err == OK)
        *ret_counts = msg_backup_info(backup)->counts;
    msg_backup_close(backup);
    return err;
}

/* Copies all rows of a slot to the sink, in the chunks that a full install sends between nodes. Sets *ret_end to the
 * digest and the counts that msg_sink_finish needs. */
static enum err copy_chunks(struct msg_install_sender *reader, struct msg_sink *sink, struct chunk_end *ret_end,
                            struct why *why)
{
    struct buf next_cursor = BUF_INIT; /* the position after the chunk that was just read */
    struct msg_sink_info info;
    enum err err = OK;
    msg_sink_info(sink, &info);

    /* The sink says where to continue: info.cursor is the position after the last row that it has stored. */
    for (bool is_last = false; err == OK && !is_last;) {
        struct chunk_out chunk = {0};
        err = msg_install_sender_next(reader, info.cursor, /* max_rows: default */ 0, /* max_bytes: default */ 0,
                                      &chunk, &next_cursor, &is_last, why);
        const struct chunk_rows rows = {.number = info.next_number,
                                        .cursor = buf_bytes(&next_cursor),
                                        .count = chunk.head.rows.count,
                                        .rows = buf_bytes(&chunk.rows)};
        if (err == OK)
            err = msg_sink_rows(sink, &rows, why);
        chunk_out_done(&chunk);
        msg_sink_info(sink, &info);
    }

    buf_done(&next_cursor);
    ret_end->number = info.next_number; /* chunks are numbered from 0, so this is their count */
    return err == OK ? msg_install_sender_end(reader, info.cursor, ret_end, why) : err;
}

/* Copies the replica's rows into the scratch store, where the log can then be applied to them. It uses the code of a
 * full install. `from` is the state machine of the data directory, and `to` that of the scratch store. */
static enum err copy_rows(const struct replica *replica, struct msg *from, struct msg *to, struct store *scratch,
                          struct why *why)
{
    /* The sink stores `marker` as the install marker, and requires that it is not empty. Any text will do, because the
     * scratch store is thrown away. */
    const struct msg_sink_options options = {.slot = replica->slot,
                                             .kind = MSG_INSTALL_FULL,
                                             .target = replica->applied,
                                             .marker = bytes_of_string("restore")};
    struct store_batch *batch = store_batch_new(scratch);
    struct msg_install_sender *reader = NULL;
    struct msg_sink *sink = NULL;
    struct chunk_end end = {0};

    /* msg_sink_begin and msg_sink_finish only put their changes into `batch`, so a store_write follows each of them.
     * copy_chunks writes the rows itself. */
    enum err err = msg_install_sender_open(from, replica->slot, &reader, why);
    if (err == OK)
        err = msg_install_sender_start(reader, MSG_INSTALL_FULL, /* base */ 0, why);
    if (err == OK)
        err = msg_sink_begin(to, &options, batch, &sink, why);
    if (err == OK)
        err = store_write(scratch, batch, /* sync */ false, why);

    if (err == OK)
        err = copy_chunks(reader, sink, &end, why);
    if (err == OK)
        err = msg_sink_finish(sink, &end, batch, why);
    if (err == OK)
        err = store_write(scratch, batch, /* sync */ false, why);

    msg_sink_free(sink);
    msg_install_sender_close(reader);
    store_batch_free(batch);
    return err;
}

/* Applies the replica's Raft log entries after its applied position, up to index `through`, to the state machine
 * msg. */
static enum err apply_log(const struct replica *replica, uint64_t through, struct msg *msg, struct why *why)
{
    uint32_t slot = replica->slot;
    struct store_iter *iter = store_iter_entries(replica->source->store, slot, replica->applied.index + 1, through);
    enum err err = OK;
    while (err == OK && store_iter_next(iter)) {
        const struct raftlog_entry *entry = store_iter_entry(iter);
        if (entry->kind == RAFT_ENTRY_DATA)
            err = msg_apply(msg, slot, entry->index, entry->term, entry->payload, /* ret_result */ NULL, why);
        else /* an entry of Raft itself only advances the applied position */
            err = msg_apply_nothing(msg, slot, entry->index, entry->term, why);
    }

    enum err iter_err = store_iter_done(iter);
    if (err == OK && iter_err != OK)
        return why_set(why, iter_err, "cannot read the log of slot %u: %s", slot, err_sentence(iter_err));
    return err == OK ? msg_apply_flush(msg, why) : err;
}

/* Copies the replica's rows to the scratch store, applies the Raft log there up to `through`, and calls `take` with
 * the resulting rows. source_msg: the state machine of the data directory. */
static enum err apply_and_pass_rows(const struct replica *replica, struct msg *source_msg, uint64_t through,
                                    struct store *scratch, rows_taker *take, void *arg,
                                    struct backup_counts *ret_counts, struct why *why)
{
    struct msg *msg = new_state_machine(scratch);

    /* If nothing was applied yet, there are no rows to copy. */
    enum err err = replica->applied.index == 0 ? OK : copy_rows(replica, source_msg, msg, scratch, why);
    if (err == OK)
        err = apply_log(replica, through, msg, why);
    if (err == OK)
        err = pass_rows(msg, replica->slot, through, take, arg, ret_counts, why);
    msg_free(msg);
    return err;
}

enum err replica_read(const struct replica *replica, uint64_t through, const struct restore_stores *scratch,
                      rows_taker *take, void *arg, struct backup_counts *ret_counts, struct why *why)
{
    assert(through >= replica->applied.index);
    assert(through <= replica->last.index);

    struct msg *source_msg = new_state_machine(replica->source->store);
    enum err err;

    if (through == replica->applied.index) {
        err = pass_rows(source_msg, replica->slot, through, take, arg, ret_counts, why);
    } else {
        struct store *store = NULL;
        err = scratch->open(scratch->arg, &store, why);
        if (err == OK) {
            err = apply_and_pass_rows(replica, source_msg, through, store, take, arg, ret_counts, why);

            /* An error in closing must not replace an earlier error or its text. */
            enum err close_err = scratch->close(scratch->arg, store, err == OK ? why : NULL);
            err = err == OK ? close_err : err;
        }
    }

    msg_free(source_msg);
    return err;
}
