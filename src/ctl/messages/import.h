/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the command `import`: the state that its files share. import.c says how an import works, and ../README.md
 * has its terms. */
#ifndef CTL_IMPORT_H
#define CTL_IMPORT_H

#include "base/map.h"
#include "base/message.h"
#include "client/json.h"
#include "client/progress.h"
#include "ctl/common/command.h"
#include "sys/thread.h"

#include <stdio.h>

#define IMPORT_ADJUST_HINT "; --adjust-times would give it that time"

enum {
    BATCH_MAX_BYTES = 4 * 1024 * 1024,
    BATCH_MAX_MESSAGES = 1024,
    LINE_MAX_BYTES = 8 * 1024 * 1024,
    WAITING_MAX_BYTES = 64 * 1024 * 1024,
    PAGE_MESSAGES = 1000,
    WORKERS_MAX = 64,
    RETRIES_MAX = 60,
    RETRY_MS = 200,
    FLUSH_EVERY_LINES = 65536 /* partly filled batches are sent after this many input lines */
};

/* Hashes that identify a message regardless of its seq and time. */
struct fingerprint {
    uint64_t id_hash;      /* hash of sender and client_msg_no; 0 without a client_msg_no */
    uint64_t content_hash; /* hash of sender and payload */
};

/* An input line with a message or a hole. */
struct import_item {
    uint64_t line; /* its number in the input, from 1 */
    struct import_target *target;
    struct range text; /* offsets in the batch; the end is exclusive */
    struct range seqs; /* inclusive; both are 0 if the line has no seq */
    struct import_position import_position;
    struct fingerprint fingerprint;
    uint64_t time_ms; /* 0: none */
    bool is_hole;
    bool may_be_retimed, is_retimed; /* whether the line may get another time than its own, and has got one here */
    bool keeps_own_time;             /* it is retimed, but sent with its own time, which the server raises */
    bool is_sender_blocked;          /* set only in a dry run */
    bool is_settled;                 /* the line's outcome has been counted */
};

/* A line that is kept back until a line of its channel has a later timestamp: see must_wait in import_input.c. */
struct waiting_line {
    struct waiting_line *next;
    struct import_item item;
    size_t len;
    char text[]; /* the JSON object, without its closing brace */
};

/* The limits by which messages expire as they arrive. UINT64_MAX: none. */
struct import_limits {
    uint64_t age_ms, messages, bytes;
};

/* A channel of the input. */
struct import_target {
    struct ctl_channel channel;
    struct import_worker *worker;

    /* Used only by the main thread: */
    struct import_target *next;
    uint64_t last_seq; /* the last seq so far, assuming that the channel was empty before the import */
    struct import_position import_position;
    uint64_t last_line;                                /* the number of its last line with a message or a hole */
    struct waiting_line *first_waiting, *last_waiting; /* owned */
    bool has_flushed;                                  /* flush_waiting has run for this channel */
    uint64_t first_ms;                                 /* its first timestamp; 0: none yet */
    /* The number of the stray line because of which the channel's lines wait, or were given up. 0: none. */
    uint64_t stray_line;
    uint64_t stray_max_ms;    /* the latest time that such a line can have in this channel; 0: not known yet */
    bool is_stopped_by_stray; /* the lines after stray_line could not wait longer; no more are sent */
    struct {
        struct import_limits limits, override; /* those in force; those of the input, if has_override */
        bool has_override, is_confirmed, is_held;
        uint64_t message_count, payload_bytes; /* of its lines so far */
    } expiry;

    /* Used only by the worker's thread: */
    uint64_t failed_line;     /* the failed line that has stopped the channel; 0: none */
    bool has_kept_line;       /* the server has accepted a line that is not erased */
    bool has_filled_seqs;     /* a hole for erased_seqs was sent after the current request */
    struct range erased_seqs; /* of the last erased lines, if the server has made no hole for them; start 0: none */
    /* Owned; of the server's messages, to compare lines with (add_stored_fingerprint). NULL: not fetched. */
    struct map *stored_fingerprints;
    /* The end of the channel on the server: its last seq, last timestamp and import position. It is fetched before
     * stored_fingerprints, so that these cover all messages up to this end. A dry run advances last_seq as if it had
     * stored the lines. */
    struct {
        bool is_fetched;
        uint64_t last_seq, last_ms;
        struct import_position import_position;
    } server_end;
    char id[];
};

/* Lines that the main thread hands to a worker together. `text` has their JSON, as it will be sent. */
struct import_batch {
    struct buf text;
    struct import_item items[BATCH_MAX_MESSAGES];
    size_t count;
};

/* A line with a setting, kept until the messages are stored. */
struct deferred_setting {
    uint64_t line;                /* its number in the input, from 1 */
    struct import_target *target; /* NULL: the setting is for the whole cluster */
    json_t *json;                 /* owned */
};

struct deferred_settings {
    struct deferred_setting *items;
    uint32_t count, capacity;
};

/* The outcome of a line:
 * - STORED: a new message.
 * - HOLE_OR_SETTING_STORED: a new line that is not a message.
 * - DUPLICATE: the server already had the line.
 * - RETIMED to ERASED: the array `notes` in import_results.c explains them.
 * A RETIMED line is also counted as STORED, and a PAYLOAD_DIFFERS line as DUPLICATE. */
enum outcome {
    STORED,
    HOLE_OR_SETTING_STORED,
    DUPLICATE,
    FAILED,
    RETIMED,
    PAYLOAD_DIFFERS,
    DELETED,
    BLOCKED,
    ERASED,
    OUTCOMES
};

/* A thread with its own connection. It has two batches: the main thread fills one, while the worker sends the other. */
struct import_worker {
    struct import *import; /* borrowed */
    struct thread thread;
    struct client *client;        /* owned */
    struct import_batch *filling; /* owned; the batch that the main thread is filling */
    /* The other batch, owned and under import->mutex. It is in handed_over until it is sent, and then in spare. */
    struct import_batch *handed_over, *spare;
    /* The lines with retention limits for this worker's channels. The main thread fills the list; the worker applies
     * it after import->has_input_ended is set. */
    struct deferred_settings retention_limits;

    /* Used only by the worker's thread: */
    struct import_item *sent[BATCH_MAX_MESSAGES]; /* the items of the current request */
    size_t sent_count, max_items_per_request;
    struct buf body;    /* of the current request */
    struct buf problem; /* the text of the latest error, for the user */
    struct client_reply reply;
    struct arena arena;
};

struct import {
    struct ctl *ctl;  /* borrowed */
    const char *path; /* the URL path to which batches are sent */
    struct import_worker workers[WORKERS_MAX];
    size_t workers_count;
    struct client_progress progress;

    /* Used only by the main thread: */
    FILE *in;
    uint64_t line, bytes;                             /* read so far */
    uint64_t blank_lines_ahead;                       /* read with the previous line, and not counted yet */
    bool has_read_text;                               /* a line that is not blank */
    struct buf raw;                                   /* the current line */
    struct map *targets;                              /* owned; type and id -> struct import_target */
    struct import_target *first_target, *last_target; /* all targets, in the order of the input */
    const struct ctl_channel *fixed_channel;          /* the channel given by --channel, or NULL */
    struct map *blocked_users;                        /* owned; in a dry run, the blocked users */
    size_t waiting_bytes;                             /* the memory of the waiting lines of all targets */
    struct deferred_settings marks;                   /* of erasures; not sent yet */
    struct deferred_settings cluster_settings;        /* retention rules and blocked users */
    struct {
        uint64_t *lines; /* owned; the failed lines whose channel is unknown */
        uint32_t count, capacity;
    } strays;
    struct {
        json_t *rules, *holds; /* owned, or NULL: the reply with the cluster's rules; the holds of the input */
        uint64_t asked_count;  /* the channels whose limits were fetched */
        bool has_told_of_limits, has_told_of_ttl;
    } expiry;
    uint64_t last_sent_line_without_seq; /* a line counts as sent once it is in a batch */
    /* Consecutive lines that were not sent because line unsent_stray_line has failed, and that are not reported
     * yet. If start is 0, there are none. */
    struct range unsent;
    uint64_t unsent_stray_line;
    struct buf text; /* a buffer for the JSON of the current line, as it will be sent */
    struct arena arena;

    /* The mutex protects the members below it. */
    struct mutex mutex;
    struct cond changed;
    bool has_input_ended, has_stopped;
    int exit_code; /* of the first failure */
    uint64_t counts[OUTCOMES];
};

static inline bool import_has_seq(const struct import_item *item)
{
    return item->seqs.start != 0;
}

static inline bool import_is_dry_run(const struct import *import)
{
    return import->ctl->flags.is_dry_run;
}

/* Returns how much was read: bytes if the size of the input is known, and otherwise lines. */
static inline uint64_t progress_of(const struct import *import)
{
    return import->progress.total != 0 ? import->bytes : import->line;
}

/* ---- import_lines.c ------------------------------------------------------------------------ */

/* Reads the next line, and counts it. *ret_text is without the white space around it, and valid until the next call. Of
 * a line that is too long, it is only the start. Returns false at the end of the input, or after it has stopped the
 * import. */
bool import_next_line(struct import *import, struct bytes *ret_text, bool *ret_is_too_long);

/* ---- import_results.c ---------------------------------------------------------------------- */

/* Stops all threads of the import. code becomes the exit code, unless an earlier failure has set one. */
void import_stop(struct import *import, int code);
bool import_has_stopped(struct import *import);
/* Counts the outcome of the line with this number. A dry run also prints the note of that outcome, if it has one. */
void import_count_outcome(struct import *import, uint64_t line, enum outcome outcome);
/* Counts the lines from first to last as failed, and prints the reason. */
void import_fail_lines(struct import *import, uint64_t first, uint64_t last, int code, const char *text);
/* Sleeps before a retry. After RETRIES_MAX attempts, stops the import instead, and prints `problem` as the last
 * error of this line. */
void import_pause_or_stop(struct import *import, unsigned tries, uint64_t line, const char *problem);
/* Whether a request that failed with this HTTP status should be retried. Status 0 means that there was no reply. */
bool import_is_transient_status(int status);
/* Prints the totals after the workers have ended. Returns the exit code. */
int import_report(struct import *import, uint64_t started_ms);

/* ---- import_compare.c ---------------------------------------------------------------------- */

/* Computes the fingerprint of an input line, or of a message fetched from the server. */
struct fingerprint import_fingerprint(const struct jvalue *message, struct arena *arena);
void import_free_fingerprints(struct import_target *target);
/* Asks the server where item's channel ends, and stores the answer in item->target->server_end. Returns false if the
 * import has stopped, or if the server has refused the request; `item` is then already reported as failed. */
bool import_fetch_server_end(struct import_worker *worker, struct import_item *item);
/* Counts the outcome of a line, which is then not sent again. */
void import_settle(struct import_worker *worker, struct import_item *item, enum outcome outcome);
/* Settles a line that the server has skipped as imported before, or in a dry run would skip. To do so, it looks for the
 * line among the channel's stored messages. The outcome is DUPLICATE or PAYLOAD_DIFFERS if one matches, and otherwise
 * DELETED. If the messages cannot be fetched, the line fails or the import stops. */
void import_settle_skipped(struct import_worker *worker, struct import_item *item);
/* Decides the outcome of a line that was new to the server. stored_ms: the time that its message has there. */
void import_settle_new(struct import_worker *worker, struct import_item *item, bool is_sender_blocked,
                       uint64_t stored_ms);
/* In a dry run, predicts and counts the outcome of a line whose form the server has accepted. */
void import_predict(struct import_worker *worker, struct import_item *item);
/* In a dry run, notes that an erased line would use up its seq. Returns false as import_fetch_server_end does. */
bool import_predict_erased(struct import_worker *worker, struct import_item *item);

/* ---- import_expiry.c ----------------------------------------------------------------------- */

/* Takes note of a line with a legal hold (target is NULL), or with limits that override the rules. */
void import_note_protection(struct import *import, struct import_target *target, const json_t *line);
/* Call it before a line is sent. Tells the user of the first one that would expire at once, and asks on a terminal.
 * Returns false if that has stopped the import. */
bool import_check_expiry(struct import *import, const struct jvalue *line, const struct import_item *item);

/* ---- import_worker.c ----------------------------------------------------------------------- */

/* Sends the settings in `list` (retention limits, retention rules or blocked users) to the server, with retries, and
 * counts the outcome of each. Call it after the messages are stored. It returns early if the import stops.
 *
 * The user will import failed lines again, and a setting could then delete or refuse their messages. So a setting is
 * not applied if the caller passes has_failed_lines, or if a line of the setting's own channel has failed. The setting
 * then counts as failed too, unless the server already has it. Returns false if a setting has failed. */
bool import_apply_settings(struct import *import, struct client *client, const struct deferred_settings *list,
                           bool has_failed_lines);
/* Sends the marks that were read so far. They must cover the lines that follow them. But an export has them at its end,
 * so that they leave its own messages alone: its erasures may still have been running. Returns false if the import has
 * stopped. Thread: main. */
bool import_add_marks(struct import *import);
void import_run_worker(void *arg); /* the function of a worker's thread; arg is its struct import_worker */

/* ---- import_input.c ------------------------------------------------------------------------ */

/* Reads the input until it ends or the import stops, and hands all its lines to the workers. */
void import_read_all(struct import *import);

#endif
