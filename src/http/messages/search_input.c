/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the request of a search, and encodes its cursor (search_input.h). */
#include "http/messages/search_input.h"

#include <stdlib.h>

#include "http/messages/deletes.h"
#include "http/request/access.h"
#include "http/request/cursor.h"
#include "http/request/json_fields.h"
#include "http/request/read_options.h"

enum { DEFAULT_HITS = 20, SCAN_MAX_MESSAGES = 1000000 };

/* The meaning of cursor.numbers. cursor.name is the channel id. */
enum { CURSOR_TIME, CURSOR_CHANNEL_TYPE, CURSOR_MESSAGE_SEQ };

static bool is_blank(struct bytes word)
{
    for (size_t i = 0; i < word.len; i++)
        if (word.data[i] > ' ')
            return false;
    return true;
}

static enum err read_words(struct request *req, const struct jvalue *body, struct msg_search_query *ret,
                           struct why *why)
{
    const struct jvalue *list = jvalue_find(body, "words");
    if (list == NULL || list->kind != JVALUE_ARRAY || list->count == 0 || list->count > MSG_SEARCH_WORDS_MAX)
        return why_set(why, ERR_BAD_PARAMETER, "'words' must be a list of 1 to %d words or phrases",
                       MSG_SEARCH_WORDS_MAX);

    struct bytes *words = arena_alloc(&req->arena, list->count * sizeof(*words));
    ret->words = words;
    for (const struct jvalue *item = list->first; item != NULL; item = item->next) {
        if (item->kind != JVALUE_STRING || is_blank(item->string))
            return why_set(why, ERR_BAD_PARAMETER, "words[%u] must be a string that is not blank", ret->words_count);
        if (item->string.len > MSG_SEARCH_WORD_MAX_BYTES)
            return why_set(why, ERR_BAD_PARAMETER, "words[%u] is longer than %d bytes", ret->words_count,
                           MSG_SEARCH_WORD_MAX_BYTES);
        words[ret->words_count++] = item->string;
    }
    return OK;
}

/* Reads an optional string that is not empty. */
static enum err read_name(const struct jvalue *body, const char *name, size_t max, struct bytes *ret, struct why *why)
{
    enum err err = json_fields_name(body, name, ret, why);
    if (err == OK && ret->len > max)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' is longer than %zu bytes", name, max);
    return err;
}

static enum err read_channel(struct request *req, const struct jvalue *object, struct channel *ret, struct why *why)
{
    struct type_filter type = {0};
    *ret = (struct channel){0};
    enum err err = json_fields_channel_type(object, &type, why);
    if (err == OK)
        err = json_fields_name(object, "channel_id", &ret->id, why);
    if (err != OK)
        return err;
    if (!type_filter_is_set(type) || ret->id.len == 0)
        return why_set(why, ERR_BAD_PARAMETER, "a channel needs a number 'channel_type' and a string 'channel_id'");

    ret->type = (uint8_t)type_filter_get(type);
    err = channel_check(*ret, why);
    return err == OK ? access_check_channel(req, *ret, why) : err;
}

static int compare_by_slot(const void *left, const void *right, void *slot_count)
{
    const struct channel *one = left, *other = right;
    int order = (int)channel_slot(*one, *(uint32_t *)slot_count) - (int)channel_slot(*other, *(uint32_t *)slot_count);
    if (order == 0)
        order = one->type - other->type;
    return order != 0 ? order : bytes_compare(one->id, other->id);
}

static enum err read_channels(struct request *req, const struct jvalue *list, struct msg_places_query *ret,
                              struct why *why)
{
    if (list->kind != JVALUE_ARRAY || list->count == 0 || list->count > MSG_SEARCH_CHANNELS_MAX)
        return why_set(why, ERR_BAD_PARAMETER, "'channels' must be a list of 1 to %d channels",
                       MSG_SEARCH_CHANNELS_MAX);

    struct channel *channels = arena_alloc(&req->arena, list->count * sizeof(*channels));
    uint32_t count = 0, slot_count = node_slot_count(http_node(req->http));
    for (const struct jvalue *item = list->first; item != NULL; item = item->next, count++) {
        enum err err = item->kind == JVALUE_OBJECT ? json_fields_check(req, item, "channel_type channel_id", why)
                                                   : why_set(why, ERR_BAD_PARAMETER, "it must be an object");
        if (err != OK || read_channel(req, item, &channels[count], why) != OK)
            return why_wrap(why, "channels[%u]", count);
    }

    qsort_r(channels, count, sizeof(*channels), compare_by_slot, &slot_count);
    ret->channels = channels;
    for (uint32_t i = 0; i < count; i++)
        if (i == 0 || !channel_is_equal(channels[i], channels[ret->channels_count - 1]))
            channels[ret->channels_count++] = channels[i];
    return OK;
}

static enum err read_scope(struct request *req, const struct jvalue *body, struct msg_places_query *ret,
                           struct why *why)
{
    const struct jvalue *list = jvalue_find(body, "channels");
    bool has_id = jvalue_find(body, "channel_id") != NULL, has_prefix = jvalue_find(body, "channel_prefix") != NULL;
    if ((list != NULL) + has_id + has_prefix != 1 || (list != NULL && jvalue_find(body, "channel_type") != NULL))
        return why_set(why, ERR_BAD_PARAMETER,
                       "say where to search, with exactly one of: 'channel_type' and 'channel_id'; 'channel_prefix', "
                       "which may have a 'channel_type'; 'channels'");
    if (list != NULL)
        return read_channels(req, list, ret, why);
    if (has_id) {
        struct channel *channel = arena_alloc(&req->arena, sizeof(*channel));
        ret->channels = channel;
        ret->channels_count = 1;
        return read_channel(req, body, channel, why);
    }

    enum err err = json_fields_channel_type(body, &ret->type, why);
    if (err == OK)
        err = read_name(body, "channel_prefix", CHANNEL_ID_MAX_BYTES, &ret->prefix, why);
    struct selection selection = {.channel_type = ret->type, .channel_prefix = ret->prefix};
    return err == OK ? access_check_selection(req, &selection, why) : err;
}

/* The words contribute only 8 bits. That catches nearly every cursor of another search, and is too little to tell which
 * words they were. */
static uint64_t scope_of_cursors(const struct search_input *input)
{
    const struct msg_places_query *scope = &input->scope;
    uint64_t words = 0;
    for (uint32_t i = 0; i < input->wanted.words_count; i++)
        words += hash64_of(input->wanted.words[i], /* key */ 0);

    struct selection selection = {
        .channel_type = scope->type, .channel_prefix = scope->prefix, .from_uid = input->wanted.from_uid};
    uint64_t ret = hash64_of(input->wanted.member, cursor_scope_of_selection("search", &selection) + (uint8_t)words);
    for (uint32_t i = 0; i < scope->channels_count; i++)
        ret = hash64_of_pair(ret + scope->channels[i].type, scope->channels[i].id);
    return ret;
}

/* Moves the start of the search to the cursor, if there is one. */
static enum err read_cursor(struct request *req, const struct jvalue *body, struct search_input *input, struct why *why)
{
    struct bytes text = BYTES_NONE;
    struct cursor cursor;
    input->cursor_scope = scope_of_cursors(input);
    enum err err = json_fields_name(body, "cursor", &text, why);
    if (err != OK || text.len == 0)
        return err;
    err = cursor_parse(text, input->cursor_scope, &req->arena, &cursor, why);
    if (err != OK)
        return err;

    struct msg_place next = {.time_ms = cursor.numbers[CURSOR_TIME],
                             .channel = {(uint8_t)cursor.numbers[CURSOR_CHANNEL_TYPE], cursor.name},
                             .seq = cursor.numbers[CURSOR_MESSAGE_SEQ]};
    if (channel_check(next.channel, /* why */ NULL) != OK || (next.time_ms | next.seq) > HTTP_MAX_INTEGER)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");
    if (msg_place_compare(&input->scope.start, &next) < 0)
        input->scope.start = next;
    return OK;
}

void search_input_append_cursor(const struct search_input *input, const struct msg_place *next, struct buf *out)
{
    struct cursor cursor = {.scope = input->cursor_scope, .name = next->channel.id};
    cursor.numbers[CURSOR_TIME] = next->time_ms;
    cursor.numbers[CURSOR_CHANNEL_TYPE] = next->channel.type;
    cursor.numbers[CURSOR_MESSAGE_SEQ] = next->seq;
    cursor_append(out, &cursor);
}

enum err search_input_read(struct request *req, struct search_input *ret, struct why *why)
{
    const struct jvalue *body;
    struct read_options options;
    uint64_t limit = DEFAULT_HITS, before_ms = 0;
    ret->max_scanned = SCAN_MAX_MESSAGES;

    enum err err = read_options_parse(req, &options, why);
    if (err == OK)
        err = json_fields_parse(req, &body, why);
    if (err == OK)
        err = read_words(req, body, &ret->wanted, why);
    if (err == OK)
        err = read_scope(req, body, &ret->scope, why);
    if (err == OK)
        err = read_name(body, "from_uid", MESSAGE_FROM_UID_MAX_BYTES, &ret->wanted.from_uid, why);
    if (err == OK)
        err = read_name(body, "payload_member", MSG_SEARCH_WORD_MAX_BYTES, &ret->wanted.member, why);
    if (err == OK)
        err = deletes_read_times(req, body, &ret->scope.since_ms, &before_ms, why);
    if (err == OK)
        err = json_fields_number(body, "limit", 1, MSG_SEARCH_HITS_MAX, &limit, /* ret_has */ NULL, why);
    if (err == OK)
        err = json_fields_number(body, "max_scanned", 1, SCAN_MAX_MESSAGES, &ret->max_scanned, /* ret_has */ NULL, why);
    if (err != OK)
        return err;

    ret->consistency = options.consistency;
    ret->wanted.limit = (uint32_t)limit;
    ret->wanted.since_ms = ret->scope.since_ms;
    ret->scope.start.time_ms = before_ms == 0 ? HTTP_MAX_INTEGER : MIN(before_ms - 1, HTTP_MAX_INTEGER);
    return read_cursor(req, body, ret, why);
}
