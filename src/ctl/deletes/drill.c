/* SPDX-License-Identifier: Apache-2.0 */
/* The command `erase-drill`, an end-to-end test of erasure on a running cluster. It sends random values, checks that
 * a search of the data directories finds them, erases them, and checks that the search no longer does.
 *
 * The values are:
 * - payloads that are deleted with each form of delete request,
 * - a payload that is refused,
 * - a payload of a blocked user, which no node stores,
 * - the names of a user and a channel, and a client_msg_no.
 *
 * CTL_REFUSED also means that the cluster has failed the drill. */
#include "base/alloc.h"
#include "base/hash.h"
#include "client/url.h"
#include "ctl/deletes/search.h"
#include "ctl/common/show.h"
#include "sys/clock.h"
#include "sys/random.h"
#include "text/base64.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MESSAGES_PER_FORM = 10, /* messages removed by each form of delete request (see delete_with_form) */
    DELETE_FORMS = 8,
    MESSAGES = DELETE_FORMS * MESSAGES_PER_FORM,
    /* Messages in the first batch. The first six forms of delete remove them; the sixth selects by time (`before`). */
    OLD_MESSAGES = 60,
    /* Indexes into drill.values. The payloads of the stored messages come first, at 0 to MESSAGES - 1. */
    CONFLICTING_PAYLOAD = MESSAGES, /* refused, because its message reuses a client_msg_no */
    BLOCKED_PAYLOAD,                /* the payload of the blocked user */
    EDITED_PAYLOAD,                 /* version 2 of the first message */
    PAYLOAD_COUNT,
    USER_NAME = PAYLOAD_COUNT,
    CHANNEL_NAME,
    CLIENT_MSG_NO,
    VALUE_COUNT,
    PAYLOAD_BYTES = 256, /* size of each value; a name is repeated to fill this size */
    NAME_BYTES = 32,
    HASHES_BYTES = 96, /* size of all encoded hashes of one payload */
    FIND_TIMEOUT_MS = 10000,
    PAUSE_MS = 100,
    LONG_POLL_MS = 9000
};

struct drill {
    struct ctl *ctl;
    char channel_id[64], blocked_user[64];
    uint8_t (*values)[PAYLOAD_BYTES]; /* owned; VALUE_COUNT of them */
    struct ctl_channel channel;
    uint64_t second_batch_ms;  /* timestamp of the first message of the second batch */
    struct buf last_delete_id; /* id of the latest delete or edit */
    json_t *json;              /* the report that is printed with -o json */
    struct ctl_search *value_search, *hash_search;
};

/* Sends a write to the path of the drill's channel followed by suffix. body is JSON text, or NULL. The caller frees
 * *ret_json. */
static int send_to_channel(const struct drill *drill, enum client_method method, const char *suffix, const char *body,
                           json_t **ret_json)
{
    struct buf path = BUF_INIT;
    ctl_channel_path(&drill->channel, suffix, &path);
    json_t *tree = body == NULL ? NULL : json_loads(body, 0, NULL); /* ctl_send frees it */
    assert(body == NULL || tree != NULL);                           /* the drill writes all bodies itself */
    int code = ctl_send(drill->ctl, method, buf_string(&path), tree, /* ret_location */ NULL, ret_json);
    buf_done(&path);
    return code;
}

/* Turns random bytes into a printable name of NAME_BYTES characters. The name is repeated to fill `value`, because
 * the search needs values of equal size. */
static void make_name(uint8_t value[PAYLOAD_BYTES])
{
    struct buf name = BUF_INIT;
    base64url_append(&name, bytes_of(value, NAME_BYTES));
    for (size_t i = 0; i < PAYLOAD_BYTES; i++)
        value[i] = name.data[i % NAME_BYTES];
    buf_done(&name);
}

/* Appends the byte patterns by which a search can find `number` in a node's files. A node stores numbers in three
 * encodings: little-endian, big-endian, and LEB128. Each pattern has 8 bytes, the unit that the search compares. */
static void append_encodings(struct buf *out, uint64_t number)
{
    buf_put_le64(out, number);
    buf_put_le64(out, __builtin_bswap64(number));

    /* `number` is a hash, and so almost always needs 9 or 10 bytes in LEB128. These are the first 8, which all have the
     * continuation bit. */
    for (int i = 0; i < 8; i++)
        buf_put_u8(out, (uint8_t)(number >> 7 * i | 0x80));
}

/* Creates a search for the hashes of the payloads. Nodes hash payloads, for example to recognize a repeated send.
 * Erasure must remove the hashes too, because a hash would let someone confirm a guess of the erased payload. */
static struct ctl_search *new_hash_search(const struct drill *drill)
{
    /* The hash keys that nodes use: MSG_KEY_REQUEST in msg/apply/state.h, and SEED_STRING in store/rowhash.c. */
    static const uint64_t keys[] = {0x4c53564c4c544802ull, 0x4c65746865536c63ull};
    struct buf all = BUF_INIT;

    /* For each payload, collect HASHES_BYTES bytes: its hash with each key, in each encoding in which a node may store
     * a number. The search counts the payload as found if a file has any one of these encoded numbers. */
    for (size_t i = 0; i < PAYLOAD_COUNT; i++) {
        for (size_t k = 0; k < ARRAY_LEN(keys); k++) {
            struct hash128 hash = hash128_of(bytes_of(drill->values[i], PAYLOAD_BYTES), keys[k]);
            append_encodings(&all, hash.low);
            append_encodings(&all, hash.high);
        }
    }
    assert(all.len == PAYLOAD_COUNT * HASHES_BYTES);

    struct ctl_search *search = ctl_search_new(all.data, PAYLOAD_COUNT, HASHES_BYTES);
    buf_done(&all);
    return search;
}

/* Appends the JSON of the message whose payload is drill->values[value_index].
 *
 * Two messages share a client_msg_no: the first one, and the one with CONFLICTING_PAYLOAD. The server refuses the
 * latter, but only after writing it to the Raft log. This tests that refused payloads are erased too. */
static void append_message(const struct drill *drill, size_t value_index, struct buf *body)
{
    const char *user = value_index == BLOCKED_PAYLOAD ? drill->blocked_user : (const char *)drill->values[USER_NAME];
    buf_printf(body, "{\"from_uid\":\"%.*s\",", NAME_BYTES, user);
    if (value_index == 0 || value_index == CONFLICTING_PAYLOAD)
        buf_printf(body, "\"client_msg_no\":\"%.*s\",", NAME_BYTES, (const char *)drill->values[CLIENT_MSG_NO]);
    buf_append_string(body, "\"payload\":\"");
    base64_append(body, bytes_of(drill->values[value_index], PAYLOAD_BYTES));
    buf_append_string(body, "\",\"payload_encoding\":\"base64\"}");
}

/* Sends one batch: `count` messages, whose payloads begin at drill->values[first], and one more message from the
 * blocked user, which the server must refuse. Fails unless the server accepts exactly expected_accepted messages.
 * *ret_ms gets the timestamp that the server has given to the first message. */
static int send_batch(const struct drill *drill, size_t first, size_t count, size_t expected_accepted, uint64_t *ret_ms)
{
    struct buf body = BUF_INIT;
    json_t *reply = NULL;

    buf_append_string(&body, "{\"messages\":[");
    for (size_t i = first; i < first + count; i++) {
        append_message(drill, i, &body);
        buf_put_u8(&body, ',');
    }
    append_message(drill, BLOCKED_PAYLOAD, &body);
    buf_append_string(&body, "]}");

    int code = send_to_channel(drill, CLIENT_POST, "/messages:batch", buf_string(&body), &reply);
    uint64_t accepted = jtree_get_u64(reply, "ok_count", 0);
    *ret_ms = jtree_get_u64(json_array_get(json_object_get(reply, "results"), 0), "timestamp", 0);

    if (code == CTL_OK && accepted != expected_accepted)
        code = ctl_fail(CTL_REFUSED, "the server accepted %s instead of %zu", client_plural(accepted, "message").text,
                        expected_accepted);

    json_decref(reply);
    buf_done(&body);
    return code;
}

/* ---- searching ---------------------------------------------------------------------------------- */

static int search_dir(struct ctl_search *search, const char *dir, struct ctl_found *ret)
{
    struct why why = {.text = ""};
    return ctl_search_run(search, dir, ret, &why) == OK ? CTL_OK : ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
}

static json_t *found_json(const char *dir, const struct ctl_found *found)
{
    return JTREE_OBJECT({"data_dir", jtree_text(dir)}, {"values", jtree_u64(found->match_count)},
                        {"files", jtree_u64(found->files)}, {"bytes", jtree_u64(found->bytes)},
                        {"first_in", found->match_count > 0 ? jtree_bytes(buf_bytes(&found->first_match)) : NULL});
}

static void append_found(const char *dir, const struct ctl_found *found, struct buf *out)
{
    char size[CLIENT_COUNT_SIZE];
    buf_printf(out, "%s: %zu of %d values found in %s (%s)", dir, found->match_count, VALUE_COUNT,
               client_plural(found->files, "file").text, client_size_text(found->bytes, size));
    if (found->match_count > 0)
        buf_printf(out, ", the first in %s", buf_string((struct buf *)&found->first_match));
    buf_append_string(out, "\n");
}

/* Searches a directory for hashes of payloads, and adds the result to out and to json. Sets *verdict to CTL_REFUSED if
 * a hash is found. */
static int search_hashes(const struct drill *drill, const char *dir, struct buf *out, json_t *json, int *verdict)
{
    struct ctl_found found = {.first_match = BUF_INIT};
    int code = search_dir(drill->hash_search, dir, &found);

    if (code == CTL_OK) {
        buf_printf(out, "%s: hashes of %zu of %d payloads found%s%s\n", dir, found.match_count, PAYLOAD_COUNT,
                   found.match_count > 0 ? ", the first in " : "", buf_string(&found.first_match));
        json_object_set_new(json, "hashes", jtree_u64(found.match_count));
    }

    if (found.match_count > 0)
        *verdict = CTL_REFUSED;
    buf_done(&found.first_match);
    return code;
}

/* Returns whether a search has found what it should. Before the deletes, a node has all values except BLOCKED_PAYLOAD,
 * which is refused before it reaches the Raft log. After the deletes, the node has no value. */
static bool is_expected(const struct ctl_found *found, bool is_after_deletes)
{
    return is_after_deletes ? found->match_count == 0 : found->match_count >= VALUE_COUNT - 1;
}

/* Searches one directory for the values, repeatedly until it has them (before the deletes) or has none (after them).
 * Gives up at until_ms, which is not an error: the caller judges *ret. */
static int search_until_expected(const struct drill *drill, const char *dir, bool is_after_deletes, uint64_t until_ms,
                                 struct ctl_found *ret)
{
    for (;;) {
        int code = search_dir(drill->value_search, dir, ret);
        if (code != CTL_OK)
            return code;
        if (is_expected(ret, is_after_deletes) || clock_mono_ms() >= until_ms)
            return CTL_OK;

        buf_done(&ret->first_match);
        ctl_sleep_ms(PAUSE_MS);
    }
}

/* Searches each data directory for the drill's values, and reports the result as text or in drill->json. The drill
 * calls this twice. Before the deletes, the values must be found; a node may lag, so the search is repeated for up to
 * FIND_TIMEOUT_MS. After the deletes, a single search must find no value and no hash of a payload.
 *
 * Returns CTL_REFUSED if a directory fails the test. */
static int check_data_dirs(struct drill *drill, bool is_after_deletes)
{
    const struct flag_list *dirs = &drill->ctl->flags.data_dirs;
    uint64_t until_ms = clock_mono_ms() + (is_after_deletes ? 0 : FIND_TIMEOUT_MS);
    struct buf out = BUF_INIT;
    int code = CTL_OK;    /* whether the search itself works */
    int verdict = CTL_OK; /* whether it finds what it should */
    json_t *list = json_array();
    json_object_set_new(drill->json, is_after_deletes ? "after" : "before", list);

    for (size_t i = 0; i < dirs->count && code == CTL_OK; i++) {
        struct ctl_found found = {.first_match = BUF_INIT};
        code = search_until_expected(drill, dirs->items[i], is_after_deletes, until_ms, &found);

        if (code == CTL_OK) {
            append_found(dirs->items[i], &found, &out);
            json_array_append_new(list, found_json(dirs->items[i], &found));
        }
        if (code == CTL_OK && is_after_deletes)
            code = search_hashes(drill, dirs->items[i], &out, json_array_get(list, i), &verdict);
        if (!is_expected(&found, is_after_deletes))
            verdict = CTL_REFUSED;
        buf_done(&found.first_match);
    }

    int write_code = drill->ctl->is_json ? CTL_OK : ctl_write(buf_bytes(&out));
    buf_done(&out);
    if (code != CTL_OK)
        return code;
    return write_code != CTL_OK ? write_code : verdict;
}

/* ---- deleting ----------------------------------------------------------------------------------- */

/* The API has several forms of delete request, and the drill tests each on 10 of its 80 messages. This function sends
 * the request forms[form], checks that it has deleted 10 messages, and saves its id in drill->last_delete_id.
 *
 * The caller must use the forms in order, because the last three name no seqs and delete from what is left. "before"
 * deletes the messages older than seq 61 (51 to 60), "keep" all but the newest 10 (61 to 70), and "keep":0
 * the rest (71 to 80). */
static int delete_with_form(struct drill *drill, unsigned form)
{
    static const struct {
        enum client_method method;
        const char *suffix, *body;
    } forms[DELETE_FORMS] = {
        {CLIENT_POST, "/deletes", "{\"erase\":true,\"ranges\":[{\"start_seq\":1,\"end_seq\":10}]}"},
        {CLIENT_DELETE, "/messages?erase=true&start_seq=11&end_seq=20", NULL},
        {CLIENT_POST, "/deletes", "{\"erase\":true,\"start_seq\":21,\"end_seq\":30}"},
        {CLIENT_POST, "/deletes",
         "{\"erase\":true,\"ranges\":[{\"start_seq\":31,\"end_seq\":35},{\"start_seq\":36,\"end_seq\":40}]}"},
        {CLIENT_POST, "/deletes", "{\"erase\":true,\"seqs\":[41,42,43,44,45,46,47,48,49,50]}"},
        {CLIENT_POST, "/deletes", "{\"erase\":true,\"before\":%" PRIu64 "}"},
        {CLIENT_POST, "/deletes", "{\"erase\":true,\"keep\":10}"},
        {CLIENT_POST, "/deletes", "{\"erase\":true,\"keep\":0}"}};

    char body[128] = "";
    json_t *reply = NULL;
    bool has_body = forms[form].body != NULL;

    /* The body is a format for snprintf. Only the form with `before` uses the argument: the time at which the drill
     * sent its second batch of messages, seqs 61 to 80. */
    if (has_body)
        snprintf(body, sizeof(body), forms[form].body, drill->second_batch_ms);

    int code = send_to_channel(drill, forms[form].method, forms[form].suffix, has_body ? body : NULL, &reply);
    uint64_t count = jtree_get_u64(reply, "deleted_count", 0);
    if (code == CTL_OK && count != MESSAGES_PER_FORM)
        code = ctl_fail(CTL_REFUSED, "%s %s %s deleted %s instead of %d", has_body ? "POST" : "DELETE",
                        forms[form].suffix, body, client_plural(count, "message").text, MESSAGES_PER_FORM);

    buf_clear(&drill->last_delete_id);
    buf_append_string(&drill->last_delete_id, jtree_get_text(reply, "delete_id", ""));
    json_decref(reply);
    return code;
}

/* Waits until all replicas have purged the last of the drill's 8 deletes, and so also the earlier ones. Reports how
 * long that took. Returns CTL_NOT_YET if --wait runs out first. */
static int wait_until_purged(struct drill *drill)
{
    uint64_t began_ms = clock_mono_ms(), until_ms = began_ms + drill->ctl->flags.wait_ms;
    struct buf path = BUF_INIT, text = BUF_INIT;
    bool is_purged = false;
    int code = CTL_OK;

    /* The server delays each reply until the delete is purged, or for LONG_POLL_MS. */
    buf_printf(&path, "/v1/deletes/%s?wait_for=purged&wait=%dms", buf_string(&drill->last_delete_id), LONG_POLL_MS);
    while (code == CTL_OK && !is_purged && clock_mono_ms() < until_ms) {
        json_t *state = NULL;
        code = ctl_get(drill->ctl, buf_string(&path), &state);
        is_purged = jtree_get_bool(state, "purged_everywhere", false);

        /* Keep the states of the replicas for the error message. */
        const json_t *replicas = json_object_get(state, "replicas");
        buf_clear(&text);
        if (replicas != NULL)
            jtree_append(&text, replicas);
        json_decref(state);
    }

    if (code == CTL_OK && !is_purged)
        code = ctl_fail(CTL_NOT_YET, "delete %s is not purged yet: %s", buf_string(&drill->last_delete_id),
                        buf_string(&text));

    uint64_t took_ms = clock_mono_ms() - began_ms;
    buf_clear(&text);
    buf_append_string(&text, "deleted in 8 ways, and purged on all replicas after ");
    ctl_append_duration(took_ms, &text);
    buf_append_string(&text, "\n");
    if (code == CTL_OK)
        json_object_set_new(drill->json, "purged_after_ms", jtree_u64(took_ms));
    if (code == CTL_OK && !drill->ctl->is_json)
        code = ctl_write(buf_bytes(&text));

    buf_done(&path);
    buf_done(&text);
    return code;
}

/* ---- the user ------------------------------------------------------------------------------------ */

/* Polls until the server issues the certificate of a job or a delete, which shows that the purge is complete. The
 * certificate itself is discarded. kind is "job" or "delete". Returns CTL_NOT_YET if --wait runs out first. */
static int wait_for_certificate(const struct drill *drill, const char *kind, const char *id)
{
    uint64_t until_ms = clock_mono_ms() + drill->ctl->flags.wait_ms;
    struct buf path = BUF_INIT;
    json_t *certificate = NULL;
    buf_printf(&path, "/v1/%ss/%s/certificate", kind, id);

    while (ctl_get_quietly(drill->ctl, buf_string(&path), &certificate) != 200 && clock_mono_ms() < until_ms)
        ctl_sleep_ms(PAUSE_MS);
    int code = CTL_OK;
    if (certificate == NULL)
        code =
            ctl_fail(CTL_NOT_YET, "%s %s has no certificate yet: 'lethectl certificate get %s' says why", kind, id, id);

    json_decref(certificate);
    buf_done(&path);
    return code;
}

/* Blocks or unblocks drill->blocked_user. The API has no request that only blocks. So this asks to delete the user's
 * messages, of which there are none, with the option "block". */
static int set_block(const struct drill *drill, bool is_blocked)
{
    struct buf path = BUF_INIT;
    json_t *reply = NULL;
    int code;

    if (is_blocked) {
        json_t *body = JTREE_OBJECT({"from_uid", jtree_text(drill->blocked_user)}, {"block", json_true()});
        code = ctl_send(drill->ctl, CLIENT_POST, "/v1/messages:delete", body, /* ret_location */ NULL, &reply);
    } else {
        buf_printf(&path, "/v1/blocks/%s", drill->blocked_user);
        code = ctl_send(drill->ctl, CLIENT_DELETE, buf_string(&path), /* body */ NULL, /* ret_location */ NULL, &reply);
    }

    json_decref(reply);
    buf_done(&path);
    return code;
}

/* The step of the drill that tests the erasure of names. Starts a job that erases the drill's user and channel, and
 * waits for the job's certificate. */
static int erase_user(const struct drill *drill)
{
    json_t *reply = NULL;

    /* First resend the first message, as a client that retries would. This puts new copies of its payload and of the
     * names into the Raft logs, which the job must also remove. The server accepts the message as a duplicate. */
    uint64_t unused_ms;
    int code = send_batch(drill, /* first */ 0, /* count */ 1, /* expected_accepted */ 1, &unused_ms);
    if (code != CTL_OK)
        return code;

    /* "forget_channels" also removes the empty channel, with its name. */
    json_t *body = JTREE_OBJECT({"from_uid", jtree_bytes(bytes_of(drill->values[USER_NAME], NAME_BYTES))},
                                {"forget_channels", json_true()}, {"erase", json_true()});
    code = ctl_send(drill->ctl, CLIENT_POST, "/v1/messages:delete", body, /* ret_location */ NULL, &reply);
    if (code == CTL_OK)
        code = wait_for_certificate(drill, "job", jtree_get_text(reply, "id", ""));

    if (code == CTL_OK && !drill->ctl->is_json)
        code = ctl_write(
            bytes_of_string("repeated a message, erased the sender and the channel, and got a certificate\n"));

    json_decref(reply);
    return code;
}

/* ---- editing ------------------------------------------------------------------------------------ */

/* Replaces the payload of the first message. With `erases`, the nodes purge the earlier versions at once. The server
 * records an edit as a delete of the old payload; the id of that delete is saved in drill->last_delete_id. */
static int edit_first_message(struct drill *drill, unsigned current_version, bool erases, struct bytes payload)
{
    struct buf body = BUF_INIT;
    json_t *reply = NULL;

    buf_printf(&body, "{\"expected_version\":%u,\"payload_encoding\":\"base64\",\"payload\":\"", current_version);
    base64_append(&body, payload);
    buf_append_string(&body, erases ? "\",\"erase\":true}" : "\"}");
    int code = send_to_channel(drill, CLIENT_PUT, "/messages/1", buf_string(&body), &reply);

    buf_clear(&drill->last_delete_id);
    buf_append_string(&drill->last_delete_id, jtree_get_text(reply, "delete_id", ""));
    json_decref(reply);
    buf_done(&body);
    return code;
}

/* Fails if a data directory has one of these payloads. `what` names such a payload in the error. */
static int expect_gone(const struct drill *drill, const uint8_t *payloads, size_t count, const char *what)
{
    const struct flag_list *dirs = &drill->ctl->flags.data_dirs;
    struct ctl_search *search = ctl_search_new(payloads, count, PAYLOAD_BYTES);
    int code = CTL_OK;

    for (size_t i = 0; i < dirs->count && code == CTL_OK; i++) {
        struct ctl_found found = {.first_match = BUF_INIT};
        code = search_dir(search, dirs->items[i], &found);
        if (code == CTL_OK && found.match_count > 0)
            code = ctl_fail(CTL_REFUSED, "%s is in %s", what, buf_string(&found.first_match));
        buf_done(&found.first_match);
    }

    ctl_search_free(search);
    return code;
}

/* Fails if a data directory still has version 1 or 2 of the first message. */
static int expect_versions_gone(const struct drill *drill)
{
    uint8_t versions[2][PAYLOAD_BYTES];
    memcpy(versions[0], drill->values[0], PAYLOAD_BYTES);
    memcpy(versions[1], drill->values[EDITED_PAYLOAD], PAYLOAD_BYTES);
    return expect_gone(drill, (const uint8_t *)versions, ARRAY_LEN(versions),
                       "an earlier version of an edited message");
}

/* The step of the drill that tests whether an edit can erase old payloads. The first message was edited once before, so
 * it is at version 2. This step edits it again, and checks that versions 1 and 2 are gone from all files. */
static int erase_versions(struct drill *drill)
{
    /* First resend the original message, as a client that retries would. This puts a new copy of version 1 into the
     * Raft logs, which must disappear too. */
    uint64_t unused_ms;
    int code = send_batch(drill, /* first */ 0, /* count */ 1, /* expected_accepted */ 1, &unused_ms);
    /* Once the delete has a certificate, the old versions must be gone. */
    if (code == CTL_OK)
        code = edit_first_message(drill, /* current_version */ 2, /* erases */ true, bytes_of_string("edited"));
    if (code == CTL_OK)
        code = wait_for_certificate(drill, "delete", buf_string(&drill->last_delete_id));
    if (code == CTL_OK)
        code = expect_versions_gone(drill);

    if (code == CTL_OK)
        json_object_set_new(drill->json, "earlier_versions", jtree_u64(0)); /* the number that were found */
    if (code == CTL_OK && !drill->ctl->is_json)
        code = ctl_write(bytes_of_string("edited a message twice, repeated its send, and found no earlier version\n"));
    return code;
}

/* Runs the drill: sends the messages, finds them on disk, erases them, and checks that they are gone. The caller has
 * blocked drill->blocked_user. */
static int run_steps(struct drill *drill)
{
    /* One of the deletes will select messages by time. So send an old batch and a new batch, with a pause between. */
    enum { NEW_MESSAGES = MESSAGES - OLD_MESSAGES };
    uint64_t unused_ms = 0;
    int code =
        send_batch(drill, /* first */ 0, /* count */ OLD_MESSAGES, /* expected_accepted */ OLD_MESSAGES, &unused_ms);
    ctl_sleep_ms(PAUSE_MS);

    /* The + 1 adds values[CONFLICTING_PAYLOAD], which follows the regular payloads. */
    if (code == CTL_OK)
        code = send_batch(drill, /* first */ OLD_MESSAGES, /* count */ NEW_MESSAGES + 1,
                          /* expected_accepted */ NEW_MESSAGES, &drill->second_batch_ms);

    /* Give the first message a second version. Version 1 stays on disk for now, so that the search below finds both. */
    if (code == CTL_OK)
        code = edit_first_message(drill, /* current_version */ 1, /* erases */ false,
                                  bytes_of(drill->values[EDITED_PAYLOAD], PAYLOAD_BYTES));
    if (code != CTL_OK)
        return code;

    /* A search that finds nothing after the deletes proves something only if it finds the values before them. */
    if (check_data_dirs(drill, /* is_after_deletes */ false) != CTL_OK)
        return ctl_fail(CTL_UNPROVEN,
                        "the messages were not found before the delete: name data "
                        "directories of nodes with channel %d/%s",
                        drill->channel.type, drill->channel_id);

    /* Erase both versions of the first message. Then erase all messages, a few with each form of delete request. */
    code = erase_versions(drill);
    for (unsigned form = 0; form < DELETE_FORMS && code == CTL_OK; form++)
        code = delete_with_form(drill, form);
    if (code == CTL_OK)
        code = wait_until_purged(drill);

    /* Check the deletes now. erase_user purges the whole slot that has the channel, and so would also remove any
     * payload that the deletes have wrongly left behind. */
    if (code == CTL_OK)
        code = expect_gone(drill, (const uint8_t *)drill->values, MESSAGES, "an erased message");
    if (code == CTL_OK)
        code = erase_user(drill);
    return code == CTL_OK ? check_data_dirs(drill, /* is_after_deletes */ true) : code;
}

/* `erase-drill`: prepares the values and a blocked user, runs the steps of the drill, and cleans up. */
int ctl_run_erase_drill(struct ctl *ctl)
{
    if (ctl->flags.data_dirs.count == 0)
        return ctl_fail(CTL_USAGE, "name the data directory of a node: --data-dir");

    /* A certificate may wait for a schedule that makes a backup only every five minutes. */
    if (!ctl->flags.has_wait)
        ctl->flags.wait_ms *= 2;

    /* All values are random bytes. Three of them serve as names, and so are made printable. */
    struct drill drill = {.ctl = ctl, .last_delete_id = BUF_INIT, .json = json_object()};
    drill.values = alloc(VALUE_COUNT * PAYLOAD_BYTES);
    random_fill(drill.values, VALUE_COUNT * PAYLOAD_BYTES);
    make_name(drill.values[USER_NAME]);
    make_name(drill.values[CLIENT_MSG_NO]);
    make_name(drill.values[CHANNEL_NAME]);
    snprintf(drill.channel_id, sizeof(drill.channel_id), "erase-drill-%.*s", NAME_BYTES,
             (const char *)drill.values[CHANNEL_NAME]);
    drill.channel = (struct ctl_channel){.type = 1, .id = drill.channel_id}; /* any type would do */

    drill.value_search = ctl_search_new((const uint8_t *)drill.values, VALUE_COUNT, PAYLOAD_BYTES);
    drill.hash_search = new_hash_search(&drill);

    /* Block a second, made-up user, to test that the payload of a blocked user leaves no trace. This user's name is not
     * among the values to search for, because the block itself stores it. */
    uint64_t number;
    random_fill(&number, sizeof(number));
    snprintf(drill.blocked_user, sizeof(drill.blocked_user), "erase-drill-%016" PRIx64, number);
    int code = set_block(&drill, /* is_blocked */ true);
    if (code == CTL_OK) {
        code = run_steps(&drill);

        /* The block is removed even if the drill has failed. */
        int unblock_code = set_block(&drill, /* is_blocked */ false);
        code = code == CTL_OK ? unblock_code : code;
    }

    int write_code = ctl->is_json ? ctl_write_tree(ctl, drill.json, /* list */ NULL) : CTL_OK;
    code = code == CTL_OK ? write_code : code;

    ctl_search_free(drill.value_search);
    ctl_search_free(drill.hash_search);
    buf_done(&drill.last_delete_id);
    json_decref(drill.json);
    free(drill.values);
    return code;
}
