/* SPDX-License-Identifier: Apache-2.0 */
/* Formats the ETags of channels and messages, and checks If-Match against them (etag.h). */
#include "http/messages/etag.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wire/level.h"

/* Formats the ETag of a channel, in hex: "<last_seq>-<delete_version>". A held channel gets the suffix "-h", so that
 * a cache notices when the hold is lifted. If-Match ignores the suffix. */
static void format_channel_etag(char *ret_text, size_t size, uint64_t last_seq, uint64_t delete_version, bool is_held)
{
    int len = snprintf(ret_text, size, "\"%" PRIx64 "-%" PRIx64 "%s\"", last_seq, delete_version, is_held ? "-h" : "");
    assert(len > 0 && (size_t)len < size);
}

void etag_set_channel(struct request *req, const struct msg_channel *channel)
{
    format_channel_etag(req->etag, sizeof(req->etag), channel->last_seq, channel->delete_version,
                        channel->hold.len > 0);
}

void etag_set_sent(struct request *req, const struct etag *if_match, const struct msg_append_result *result)
{
    /* The ETag must not cover deletes that the client has not seen, or its next If-Match would pass in spite of them.
     * Suppose that a send succeeds at delete version 3, someone deletes a message, and the client retries the send.
     * result then has version 4, but the client knows only 3. So prefer the version in its If-Match. */
    format_channel_etag(req->etag, sizeof(req->etag), result->seq,
                        if_match->kind == ETAG_EXACT ? if_match->delete_version : result->delete_version,
                        /* is_held */ false);
}

uint64_t etag_add_growth(uint64_t hash, const struct msg_message *message)
{
    if (message->body.state == MESSAGE_COMPLETE || message->body.edits != 0)
        return hash;
    const uint64_t growth[] = {message->seq, message->body.state, message->body.payload.len};
    return hash64_of(bytes_of(growth, sizeof(growth)), hash);
}

/* Formats the ETag of a message: its id or, after an edit, a hash of the id, the number of edits and the time of the
 * last one. The number alone would not do: restoring a backup can take an edit back, and a different edit then gets the
 * same number. is_raw: the ETag is for the bare payload, not for JSON, and gets the suffix "r". */
static void format_message_etag(char *ret_text, size_t size, const struct msg_message *message, bool is_raw)
{
    uint64_t number = message->message_id;
    if (message->body.edits != 0) {
        const uint64_t edit[] = {message->body.edits, message->body.edited_ms};
        number = hash64_of(bytes_of(edit, sizeof(edit)), message->message_id);
    }
    number = etag_add_growth(number, message);
    snprintf(ret_text, size, "\"%" PRIu64 "%s\"", number, is_raw ? "r" : "");
}

void etag_set_message(struct request *req, const struct msg_message *message, bool is_raw)
{
    format_message_etag(req->etag, sizeof(req->etag), message, is_raw);
}

bool etag_matches_message(const struct request *req, const struct msg_message *message)
{
    /* This parser accepts a missing header and "*", which both match any message, and the ETag of a channel
     * (ETAG_EXACT). It fails for the ETag of a message, which is handled further down. */
    struct etag if_match;
    if (etag_parse_if_match(req, &if_match, /* why */ NULL) == OK) {
        if (if_match.kind != ETAG_EXACT)
            return true;

        /* A client that has just sent message 7 gets the channel's ETag, with 7 as the last seq. It may use that ETag
         * for message 7, as long as nobody has edited the message. */
        return if_match.last_seq == message->seq && message->body.edits == 0;
    }

    /* Otherwise If-Match must be the message's own ETag: that of its JSON form, or that of its raw payload. */
    char of_json[sizeof(req->etag)], of_raw[sizeof(req->etag)];
    format_message_etag(of_json, sizeof(of_json), message, /* is_raw */ false);
    format_message_etag(of_raw, sizeof(of_raw), message, /* is_raw */ true);
    return strcmp(req->headers.if_match, of_json) == 0 || strcmp(req->headers.if_match, of_raw) == 0;
}

enum err etag_add_condition(const struct etag *etag, struct command_part *part, struct why *why)
{
    part->expects_message = etag->kind == ETAG_ANY;
    if (etag->kind != ETAG_EXACT)
        return OK;

    if (part->has_expected_last_seq && part->expected_last_seq != etag->last_seq)
        return why_set(why, ERR_BAD_PARAMETER,
                       "'expected_last_seq' is %" PRIu64 ", but 'If-Match' is the ETag for %" PRIu64,
                       part->expected_last_seq, etag->last_seq);

    part->has_expected_last_seq = part->has_expected_delete_version = true;
    part->expected_last_seq = etag->last_seq;
    part->expected_delete_version = etag->delete_version;
    return OK;
}

uint16_t etag_append_flags(const struct request *req, const struct etag *etag)
{
    return etag->kind != ETAG_NONE && node_level_is_reached(http_node(req->http), WIRE_LEVEL_2) ? COMMAND_YIELDS : 0;
}

enum err etag_parse_if_match(const struct request *req, struct etag *ret, struct why *why)
{
    const char *text = req->headers.if_match;
    char tag[sizeof(req->etag)], *end;
    *ret = (struct etag){.kind = ETAG_NONE};
    if (text == NULL)
        return OK;
    if (strcmp(text, "*") == 0) {
        ret->kind = ETAG_ANY;
        return OK;
    }

    /* To validate the text, format an ETag from the parsed values: the two must be equal. */
    if (text[0] == '"') {
        ret->last_seq = strtoull(text + 1, &end, 16);
        ret->delete_version = *end == '-' ? strtoull(end + 1, &end, 16) : 0;
        bool is_held = *end == '-'; /* only for this validation: If-Match ignores the suffix */
        format_channel_etag(tag, sizeof(tag), ret->last_seq, ret->delete_version, is_held);
        if (strcmp(tag, text) == 0)
            ret->kind = ETAG_EXACT;
    }
    if (ret->kind != ETAG_EXACT)
        return why_set(why, ERR_BAD_PARAMETER,
                       "'If-Match' must be the ETag of the channel, from "
                       "/v1/channels/{type}/{id} or from a send, or *");
    return OK;
}

enum err etag_check(const struct etag *etag, const struct msg_channel *channel, struct why *why)
{
    if (etag->kind == ETAG_ANY && channel->message_count == 0)
        return why_set(why, ERR_CHANNEL_EMPTY, "%s", err_sentence(ERR_CHANNEL_EMPTY));
    bool is_changed = channel->last_seq != etag->last_seq || channel->delete_version != etag->delete_version;
    if (etag->kind == ETAG_EXACT && is_changed)
        return etag_mismatch(channel->last_seq, why);
    return OK;
}

enum err etag_mismatch(uint64_t last_seq, struct why *why)
{
    return why_set(why, ERR_SEQ_MISMATCH,
                   "'If-Match' does not match: the channel has changed, its last seq is %" PRIu64, last_seq);
}
