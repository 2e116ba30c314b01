/* SPDX-License-Identifier: Apache-2.0 */
/* Checks these rules, which hold after every run, whatever failed during it:
 *
 *   - an acknowledged message exists once, with its seq and payload, unless a delete that was
 *     acknowledged or of unknown outcome covers it;
 *   - a message covered by an acknowledged delete does not exist;
 *   - a refused message does not exist; one of unknown outcome exists at most once;
 *   - the acknowledged messages of a client in a channel have ascending seqs, in the order in which they
 *     were sent;
 *   - every seq from 1 to the last is a message, or is reported as deleted. */
#include "load/verify.h"

#include "base/alloc.h"
#include "base/ranges.h"
#include "client/client.h"
#include "client/json.h"
#include "client/progress.h"
#include "client/url.h"
#include "sys/clock.h"
#include "text/base64.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { PAGE_MESSAGES = 1000, PRINTED_MAX = 20, CATCH_UP_MS = 60000, AGAIN_MS = 300 };

struct note {
    uint64_t seq, number;
    uint32_t client;
    char kind; /* 'A' acknowledged, 'U' outcome unknown, 'R' refused */
    bool is_found;
};

/* The events that the run's journal (journal.h) has for one channel. Each note is the outcome of one message. */
struct book {
    struct note *notes; /* owned; sorted by client and number */
    uint32_t count, capacity;
    struct note **by_seq; /* owned; the acknowledged notes, sorted by seq */
    size_t by_seq_count;
    struct ranges deleted, maybe_deleted;
};

struct verify {
    const struct bench_options *options; /* borrowed */
    struct journal_head head;
    struct book *books; /* owned; one for each channel */
    struct client *client;
    struct verify_result *result; /* borrowed */
    bool strict, is_quiet;
    const char *consistency; /* NULL: the default */
    size_t target;
    bool is_one_target;
    unsigned printed;
    struct buf payload, path;
    struct arena decoded; /* memory for the decoded payload of the current message */
};

/* ---- the journal --------------------------------------------------------------------------------- */

static void on_event(const struct journal_event *event, void *arg)
{
    struct verify *verify = arg;
    if (verify->books == NULL) /* allocate at the first event, when head.channels is known */
        verify->books = alloc_array(verify->head.channels, sizeof(*verify->books));
    struct book *book = &verify->books[event->channel];
    if (event->kind == 'D' || event->kind == 'E') {
        ranges_add(event->kind == 'D' ? &book->deleted : &book->maybe_deleted, event->number, event->seq);
        return;
    }
    book->notes = alloc_grow(book->notes, book->count, &book->capacity, sizeof(*book->notes));
    book->notes[book->count++] =
        (struct note){.seq = event->seq, .number = event->number, .client = event->client, .kind = event->kind};
}

static int by_name(const void *a, const void *b)
{
    const struct note *left = a, *right = b;
    if (left->client != right->client)
        return left->client < right->client ? -1 : 1;
    return left->number < right->number ? -1 : left->number > right->number;
}

static int by_seq(const void *a, const void *b)
{
    const struct note *left = *(struct note *const *)a, *right = *(struct note *const *)b;
    return left->seq < right->seq ? -1 : left->seq > right->seq;
}

static void sort_book(struct book *book)
{
    if (book->count == 0)
        return;
    qsort(book->notes, book->count, sizeof(*book->notes), by_name);
    book->by_seq = alloc_array(book->count, sizeof(struct note *));
    for (size_t i = 0; i < book->count; i++)
        if (book->notes[i].kind == 'A')
            book->by_seq[book->by_seq_count++] = &book->notes[i];
    qsort(book->by_seq, book->by_seq_count, sizeof(struct note *), by_seq);
}

static struct note *find_name(struct book *book, uint32_t client, uint64_t number)
{
    const struct note key = {.client = client, .number = number};
    if (book->count == 0)
        return NULL;
    return bsearch(&key, book->notes, book->count, sizeof(*book->notes), by_name);
}

static struct note *find_seq(struct book *book, uint64_t seq)
{
    const struct note key = {.seq = seq};
    const struct note *key_at = &key;
    if (book->by_seq_count == 0)
        return NULL;
    struct note **found = bsearch(&key_at, book->by_seq, book->by_seq_count, sizeof(struct note *), by_seq);
    return found != NULL ? *found : NULL;
}

static void done_books(struct verify *verify)
{
    for (uint64_t i = 0; verify->books != NULL && i < verify->head.channels; i++) {
        free(verify->books[i].notes);
        free(verify->books[i].by_seq);
        ranges_done(&verify->books[i].deleted);
        ranges_done(&verify->books[i].maybe_deleted);
    }
    free(verify->books);
    verify->books = NULL;
}

/* ---- faults -------------------------------------------------------------------------------------- */

static void print_error(struct verify *verify, uint32_t channel, uint64_t seq, const char *what)
{
    if (verify->is_quiet || verify->printed++ >= PRINTED_MAX)
        return;
    fprintf(stderr, "ERROR channel %" PRIu64 "/%s%u seq %" PRIu64 ": %s\n", verify->head.channel_type,
            verify->head.prefix, channel, seq, what);
}

static void count_fault(struct verify *verify, uint64_t *counter, uint32_t channel, uint64_t seq, const char *what)
{
    (*counter)++;
    print_error(verify, channel, seq, what);
}

/* ---- one channel --------------------------------------------------------------------------------- */

static struct bytes payload_of(struct verify *verify, const struct jvalue *message)
{
    struct bytes text = client_json_text_of(client_json_find(message, "payload"));
    struct bytes decoded = BYTES_NONE;
    if (strcmp(client_json_text(message, "payload_encoding", "utf8"), "base64") != 0)
        return text;
    arena_clear(&verify->decoded);
    (void)base64_decode(text, &verify->decoded, &decoded);
    return decoded;
}

static void check_note(struct verify *verify, uint32_t channel, struct book *book, uint64_t seq, struct note *note)
{
    struct verify_result *result = verify->result;
    if (note == NULL)
        if (verify->strict)
            count_fault(verify, &result->unrecorded, channel, seq, "stored, but never sent");
        else
            result->foreign++;
    else if (note->kind == 'R')
        count_fault(verify, &result->refused_stored, channel, seq, "was refused, but is stored");
    else if (note->is_found)
        count_fault(verify, &result->stored_twice, channel, seq, "is stored twice");
    else if (note->kind == 'A' && note->seq != seq)
        count_fault(verify, &result->wrong_place, channel, seq, "was acknowledged with another seq");
    else if (note->kind == 'U')
        result->unknown_stored++;
    else
        result->found++;
    struct note *owner = find_seq(book, seq);
    if (owner != NULL && owner != note)
        count_fault(verify, &result->wrong_place, channel, seq, "has another message than the acknowledged one");
    if (note != NULL)
        note->is_found = true;
}

static void check_message(struct verify *verify, uint32_t channel, const struct jvalue *message, struct ranges *seen)
{
    struct book *book = &verify->books[channel];
    struct bytes payload = payload_of(verify, message);
    uint64_t seq = client_json_u64(message, "message_seq", 0), number = 0;
    uint32_t client = 0;
    if (ranges_has(seen, seq))
        count_fault(verify, &verify->result->stored_twice, channel, seq, "appears twice");
    ranges_add(seen, seq, seq);
    if (!journal_parse_payload(verify->head.run, payload, &client, &number)) {
        if (find_seq(book, seq) != NULL)
            count_fault(verify, &verify->result->wrong_payload, channel, seq, "has another payload");
        else
            verify->result->foreign++;
        return;
    }
    buf_clear(&verify->payload);
    journal_payload(verify->head.run, client, number, verify->head.size, &verify->payload);
    if (!bytes_is_equal(payload, buf_bytes(&verify->payload)))
        count_fault(verify, &verify->result->wrong_payload, channel, seq, "has a changed payload");
    if (ranges_has(&book->deleted, seq))
        count_fault(verify, &verify->result->undeleted, channel, seq, "was deleted, but exists");
    check_note(verify, channel, book, seq, find_name(book, client, number));
}

static enum err read_page(struct verify *verify, uint32_t channel, uint64_t from_seq, struct client_reply *reply,
                          struct jvalue **ret_root, struct why *why)
{
    char id[160];
    struct buf *path = &verify->path;
    buf_clear(path);
    snprintf(id, sizeof(id), "%s%u", verify->head.prefix, channel);
    buf_printf(path, "/v1/channels/%" PRIu64 "/", verify->head.channel_type);
    client_url_append_encoded(path, bytes_of_string(id));
    buf_append_string(path, "/messages");
    client_url_append_query_u64(path, "start_seq", from_seq);
    client_url_append_query_u64(path, "limit", PAGE_MESSAGES);
    if (verify->consistency != NULL)
        client_url_append_query(path, "consistency", verify->consistency);
    const struct client_request request = {.method = CLIENT_GET,
                                           .path = buf_string(path),
                                           .may_repeat = true,
                                           .only_one_server = verify->is_one_target,
                                           .server = verify->target};
    uint64_t until = clock_mono_ms() + CATCH_UP_MS;
    for (;;) {
        enum err err = client_call(verify->client, &request, reply, why);
        if (err != OK)
            return err;
        if (reply->status == 200)
            return client_json_read(buf_bytes(&reply->body), ret_root, why);
        if (reply->status != 503 || clock_mono_ms() > until)
            return why_set(why, ERR_IO, "%s replied %d: %.*s", reply->server, reply->status,
                           (int)(MIN(reply->body.len, 150)), (const char *)reply->body.data);
        usleep(AGAIN_MS * 1000); /* 503: the server is starting, or the slot has no leader */
    }
}

static void check_missing(struct verify *verify, uint32_t channel)
{
    struct book *book = &verify->books[channel];
    struct verify_result *result = verify->result;
    for (size_t i = 0; i < book->count; i++) {
        const struct note *note = &book->notes[i];
        result->unknown += note->kind == 'U';
        if (note->kind != 'A')
            continue;
        result->acknowledged++;
        if (i > 0 && note[-1].kind == 'A' && note[-1].client == note->client && note[-1].seq >= note->seq)
            count_fault(verify, &result->disordered, channel, note->seq,
                        "is before an earlier message of the same client");
        if (note->is_found)
            continue;
        if (ranges_has(&book->deleted, note->seq) || ranges_has(&book->maybe_deleted, note->seq))
            result->deleted++;
        else
            count_fault(verify, &result->lost, channel, note->seq, "was acknowledged, but is LOST");
    }
    for (size_t i = 1; i < book->by_seq_count; i++)
        if (book->by_seq[i]->seq == book->by_seq[i - 1]->seq)
            count_fault(verify, &result->wrong_place, channel, book->by_seq[i]->seq, "was given to two messages");
}

/* Returns the first seq up to last_seq that is not in `known` (the messages read, and the ranges reported as
 * deleted), or 0. Ignores gaps of at least RESTORE_MARGIN seqs: a restore skips that many by default, and the server
 * does not report skipped seqs as deleted. An acknowledged message in such a gap is still reported as lost. */
static uint64_t find_hole(const struct ranges *known, uint64_t last_seq)
{
    enum { RESTORE_MARGIN = 1000000 };
    uint64_t next = 1;
    for (size_t i = 0; i <= known->count; i++) {
        uint64_t start = i < known->count ? known->items[i].start : last_seq + 1;
        if (start < next || (start > next && start - next < RESTORE_MARGIN))
            return next;
        next = i < known->count ? known->items[i].end + 1 : next;
    }
    return 0;
}

static enum err check_channel(struct verify *verify, uint32_t channel, struct why *why)
{
    struct client_reply reply;
    struct ranges seen, all;
    uint64_t from_seq = 1, last_seq = 0;
    bool more = true;
    enum err err = OK;
    client_reply_init(&reply);
    ranges_init(&seen);
    ranges_init(&all);
    for (size_t i = 0; i < verify->books[channel].count; i++)
        verify->books[channel].notes[i].is_found = false;
    while (err == OK && more) {
        struct jvalue *root = NULL;
        err = read_page(verify, channel, from_seq, &reply, &root, why);
        const struct jvalue *messages = client_json_find(root, "messages");
        const struct jvalue *deleted = client_json_find(root, "deleted");
        JSON_EACH (message, messages) {
            check_message(verify, channel, message, &seen);
            from_seq = client_json_u64(message, "message_seq", 0) + 1;
        }
        JSON_EACH (range, deleted) {
            uint64_t start = client_json_u64(range, "start_seq", 0);
            uint64_t end = client_json_u64(range, "end_seq", 0);
            if (start != 0 && start <= end)
                ranges_add(&all, start, end);
        }
        last_seq = client_json_u64(root, "last_seq", 0);
        more = client_json_bool(root, "more", false) && client_json_count(messages) > 0;
        client_json_free(root);
    }
    for (size_t i = 0; i < seen.count; i++)
        ranges_add(&all, seen.items[i].start, seen.items[i].end);
    uint64_t hole = find_hole(&all, last_seq);
    if (err == OK && hole != 0)
        count_fault(verify, &verify->result->unexplained_holes, channel, hole,
                    "is missing, and not reported as deleted");
    if (err == OK)
        check_missing(verify, channel);
    ranges_done(&seen);
    ranges_done(&all);
    client_reply_done(&reply);
    return err;
}

/* Checks a channel on one replica. The replica may lag, so the check is repeated until it finds no errors, at most
 * for CATCH_UP_MS. */
static enum err check_local(struct verify *verify, uint32_t channel, struct why *why)
{
    uint64_t until = clock_mono_ms() + CATCH_UP_MS;
    for (;;) {
        struct verify_result before = *verify->result;
        bool is_last = clock_mono_ms() > until;
        verify->is_quiet = !is_last;
        enum err err = check_channel(verify, channel, why);
        verify->is_quiet = false;
        if (err != OK || is_last || verify_faults(verify->result) == verify_faults(&before))
            return err;
        *verify->result = before;
        usleep(AGAIN_MS * 1000);
    }
}

uint64_t verify_faults(const struct verify_result *result)
{
    return result->lost + result->stored_twice + result->wrong_payload + result->wrong_place + result->undeleted +
           result->refused_stored + result->disordered + result->unexplained_holes + result->unrecorded;
}

static enum err check_all(struct verify *verify, const char *label, struct why *why)
{
    struct client_progress progress;
    client_progress_start(&progress, label, "channels", verify->head.channels, verify->options->is_quiet);
    enum err err = OK;
    for (uint32_t i = 0; i < verify->head.channels && err == OK; i++) {
        err = verify->is_one_target ? check_local(verify, i, why) : check_channel(verify, i, why);
        verify->result->channels++;
        client_progress_set(&progress, i + 1);
    }
    if (err == OK && progress.line.is_drawn)
        client_progress_end(&progress, verify->head.channels);
    if (verify->printed > PRINTED_MAX)
        fprintf(stderr, "%u more errors are counted, but not shown\n", verify->printed - PRINTED_MAX);
    return err;
}

enum err verify_run(const struct bench_options *options, const char *path, struct journal *journal, bool strict,
                    bool is_local, struct verify_result *ret_result, struct why *why)
{
    struct verify verify = {.options = options, .result = ret_result, .strict = strict};
    memset(ret_result, 0, sizeof(*ret_result));
    arena_init(&verify.decoded);
    enum err err = journal_read(path, journal, &verify.head, on_event, &verify, why);
    if (err == OK && verify.books == NULL)
        verify.books = alloc_array(verify.head.channels, sizeof(*verify.books));
    for (uint64_t i = 0; i < verify.head.channels && err == OK; i++)
        sort_book(&verify.books[i]);
    verify.client = bench_client_new(options, 0, options->targets.count, 30000);
    if (err == OK && !is_local)
        err = check_all(&verify, "verify", why);
    for (size_t i = 0; i < options->targets.count && err == OK && is_local; i++) {
        verify.is_one_target = true;
        verify.target = i;
        verify.consistency = "local";
        err = check_all(&verify, options->targets.items[i], why);
    }
    client_free(verify.client);
    done_books(&verify);
    buf_done(&verify.payload);
    arena_done(&verify.decoded);
    buf_done(&verify.path);
    return err;
}
