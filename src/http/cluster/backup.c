/* SPDX-License-Identifier: Apache-2.0 */
/* GET /v1/admin/backup streams a full or differential backup (backup/backup.h) from this node's store.
 *
 * Before it sends a slot, the node waits until its store has all acknowledged writes of that slot. Otherwise the backup
 * could contain messages whose delete was already acknowledged. Only one slot is open at a time, because an open slot
 * holds a RocksDB snapshot, which keeps deleted rows from being purged. */
#include <stdlib.h>

#include "base/alloc.h"
#include "http/cluster/handlers.h"
#include "http/request/access.h"
#include "http/request/reply.h"
#include "msg/backup.h"
#include "backup/backup.h"
#include "sys/clock.h"
#include "sys/log.h"

enum stage {
    STAGE_START_READ,   /* the next slot needs its linearizable read */
    STAGE_OPEN_SLOT,    /* the read was started; when it has ended, the slot is opened */
    STAGE_WRITE_HEADER, /* the slot is open, and its header is not sent yet */
    STAGE_WRITE_ROWS,   /* its rows are being sent */
    STAGE_FAILED,       /* the error was sent; next, the connection is broken off */
};

struct stream {
    enum stage stage;
    struct backup_head head;      /* of the current slot */
    uint32_t end_slot;            /* one past the last slot of the backup */
    struct backup_writer *writer; /* owned */
    struct msg_backup *reader;    /* owned; NULL: no slot is open */
};

static void free_stream(struct request *req)
{
    struct stream *stream = req->state;
    msg_backup_close(stream->reader);
    backup_writer_free(stream->writer);
}

/* Starts the linearizable read of the current slot, and runs next when it has ended. next is NULL once the reply is
 * a stream: the server then calls stream_more instead. */
static void start_slot_read(struct request *req, struct stream *stream, request_handler *next)
{
    /* The backup states that it has every write that was acknowledged before known_ms. That holds only if the time is
     * taken before the read begins. */
    stream->head.known_ms = node_trusted_ms(http_node(req->http));
    stream->stage = STAGE_OPEN_SLOT;
    request_prepare_read(req, &req->call, stream->head.slot, NODE_LINEARIZABLE);
    req->call.deadline_ms =
        clock_mono_ms() + HTTP_TUNED(req->http, request_timeout_ms); /* a full timeout for each slot */
    request_wait_calls(req, &req->call, 1, next);
}

/* Opens the current slot after its linearizable read, req->call, has ended. Returns the error of that read, if any. */
static enum err open_slot(struct request *req, struct stream *stream, struct why *why)
{
    if (req->call.err != OK)
        return why_set(why, req->call.err, "%s", req->call.why.text);
    stream->stage = STAGE_WRITE_HEADER;
    return node_open_backup(http_node(req->http), &stream->head, &stream->reader, why);
}

/* Writes the next rows of the open slot to the reply. After the last row, writes the slot's end record, closes the
 * slot, and moves on to the next. */
static enum err write_rows(struct request *req, struct stream *stream, struct why *why)
{
    struct bytes rows;
    bool is_last;
    enum err err = node_read_backup(http_node(req->http), stream->head.slot, stream->reader, &rows, &is_last, why);
    if (err == OK && rows.len > 0)
        backup_write_rows(stream->writer, rows, &req->out);
    if (err != OK || !is_last)
        return err;

    backup_write_end(stream->writer, msg_backup_info(stream->reader)->counts, &req->out);
    msg_backup_close(stream->reader);
    stream->reader = NULL;
    stream->head.slot++;
    stream->stage = STAGE_START_READ;
    return OK;
}

/* Advances the stream by one stage, or by one batch of rows, and writes to req->out. */
static enum stream_next stream_more(struct request *req)
{
    struct stream *stream = req->stream_state;
    struct why why = {.err = OK};
    enum err err = OK;

    if (stream->head.slot == stream->end_slot)
        return STREAM_ENDS;

    /* A backup can take long. Cut it off if the client has meanwhile lost its right to read, or the node shuts down. */
    if (!access_has_role_everywhere(req, ROLE_READ))
        return STREAM_BREAKS;
    if (http_is_stopping(req->http))
        return STREAM_BREAKS;

    /* Each slot passes through the first four stages in this order. */
    switch (stream->stage) {
    case STAGE_START_READ:
        start_slot_read(req, stream, /* next */ NULL);
        return STREAM_WAITS;
    case STAGE_OPEN_SLOT:
        err = open_slot(req, stream, &why);
        break;
    case STAGE_WRITE_HEADER:
        backup_write_begin(stream->writer, &stream->head, &req->out);
        stream->stage = STAGE_WRITE_ROWS;
        break;
    case STAGE_WRITE_ROWS:
        err = write_rows(req, stream, &why);
        break;
    case STAGE_FAILED:
        return STREAM_BREAKS;
    }

    /* The status 200 is already sent, so the error goes into the backup itself, and the next call cuts the
     * connection. */
    if (err != OK) {
        log_every(/* ms */ 100, LOG_LEVEL_WARN, "http", "a backup failed", "slot=%u code=%s why=%s " ORIGIN_FIELDS,
                  stream->head.slot, err_slug(err), LOG_QUOTED(why.text), ORIGIN_ARGS(req->id, req->trace));
        backup_write_failure(stream->writer, why.text, &req->out);
        stream->stage = STAGE_FAILED;
    }
    return req->out.len > 0 ? STREAM_WROTE : STREAM_AGAIN;
}

/* Makes the reply a stream. Runs when the linearizable read of the first slot has ended; no rows have been read yet.
 * Opens that slot before the reply begins, so that an error can still be reported with an HTTP status. */
static void begin_stream(struct request *req)
{
    struct stream *stream = req->state;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = open_slot(req, stream, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    stream->writer = backup_writer_new();
    req->on_end = free_stream;
    request_stream(req, MEDIA_RAW, stream_more, stream);
}

/* Checks that this node has a replica of every slot, which a backup of all slots needs. */
static enum err check_holds_all_slots(struct node *node, struct why *why)
{
    struct node_slot *slot = alloc(sizeof(*slot));
    uint32_t slot_count = node_slot_count(node), held_count = 0;
    for (uint32_t i = 0; i < slot_count; i++)
        held_count += node_get_slot_without_counts(node, i, slot) && slot->holds;
    free(slot);

    if (held_count == slot_count)
        return OK;
    return why_set(why, ERR_CONFLICT,
                   "this node holds %u of %u slots: use 'lethectl backup', or get one 'slot' after the other "
                   "from a node that holds it, and join the replies",
                   held_count, slot_count);
}

/* GET /v1/admin/backup: checks the request, and starts the read of the first slot. The backup has the slot that the
 * parameter `slot` names, or else all slots. `since_index` makes it differential. */
void backup_run(struct request *req)
{
    struct node *node = http_node(req->http);
    struct stream *stream = req->state = arena_zero(&req->arena, sizeof(*stream));
    struct why why = {.err = OK};
    bool has_slot = query_has(&req->query, "slot");
    uint64_t slot = 0; /* the first slot to send; stays 0 without the parameter */
    stream->head.is_differential = query_has(&req->query, "since_index");

    /* The route requires the role admin. A backup reveals messages, so the client's token also needs the role read. */
    enum err err = access_check_role(req, ROLE_READ, &why);
    if (err == OK)
        err = query_number(&req->query, "since_index", 0, INT64_MAX, &stream->head.since, &why);
    if (err == OK && stream->head.is_differential && !has_slot)
        err = why_set(&why, ERR_BAD_PARAMETER, "'since_index' needs 'slot', because each slot has its own log indexes");
    if (err == OK)
        err = query_number(&req->query, "slot", 0, node_slot_count(node) - 1, &slot, &why);
    if (err == OK && !has_slot)
        err = check_holds_all_slots(node, &why);
    if (err == OK)
        err = request_admit_reader(req, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    stream->head.slot = (uint32_t)slot;
    stream->end_slot = has_slot ? stream->head.slot + 1 : node_slot_count(node);
    req->is_long = true;
    start_slot_read(req, stream, begin_stream);
}
