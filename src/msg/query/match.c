/* SPDX-License-Identifier: Apache-2.0 */
/* Finds words in a message (match.h).
 *
 * A JSON payload was validated and made compact when it was sent. So its strings are found without a parser, and a
 * string is a key if a colon follows. Other bytes give a meaningless result, but do no harm. */
#include "msg/query/match.h"

#include <string.h>

#include "base/json_text.h"
#include "msg/query/fold.h"

enum { BETWEEN_STRINGS = 0xff }; /* is not in UTF-8, so no word spans two strings */

void matcher_init(struct matcher *matcher, const struct msg_search_query *query)
{
    assert(query->words_count <= MSG_SEARCH_WORDS_MAX);
    *matcher =
        (struct matcher){.words_count = query->words_count, .member = query->member, .from_uid = query->from_uid};
    for (uint32_t i = 0; i < query->words_count; i++) {
        fold_append(&matcher->words, query->words[i]);
        matcher->word_ends[i] = matcher->words.len;
    }
}

void matcher_done(struct matcher *matcher)
{
    buf_done(&matcher->words);
    buf_done(&matcher->text);
    buf_done(&matcher->unescaped);
}

static void fold_json_strings(struct matcher *matcher, struct bytes json)
{
    bool is_wanted = matcher->member.len == 0;
    int64_t depth = 0;
    for (size_t i = 0; i < json.len; i++) {
        uint8_t c = json.data[i];
        depth += (c == '{' || c == '[') - (c == '}' || c == ']');
        if (c != '"')
            continue;

        const uint8_t *start = json.data + i + 1, *quote = json_text_find_quote(start, json.data + json.len);
        i = (size_t)(quote - json.data);
        bool is_key = i + 1 < json.len && quote[1] == ':';
        if (is_key && depth == 1 && matcher->member.len > 0) {
            is_wanted = bytes_is_equal(json_text_unescape(start, quote, &matcher->unescaped), matcher->member);
        } else if (!is_key && is_wanted) {
            fold_append(&matcher->text, json_text_unescape(start, quote, &matcher->unescaped));
            buf_put_u8(&matcher->text, BETWEEN_STRINGS);
        }
    }
}

/* memmem needs long to prepare, so it gets only texts in which two bytes of the word are found at the right distance.
 * The first byte would say little, because it is the same for a whole script. */
static bool has_word(struct buf *text, struct bytes word)
{
    typedef uint8_t block __attribute__((vector_size(16)));
    if (text->len < word.len)
        return false;

    buf_reserve(text, sizeof(block));
    memset(text->data + text->len, BETWEEN_STRINGS, sizeof(block));
    size_t early = word.len > 2 ? 1 : 0, last = word.len - 1;
    for (size_t at = 0; at + last < text->len; at += sizeof(block)) {
        block one, other;
        uint64_t halves[2];
        memcpy(&one, text->data + at + early, sizeof(one));
        memcpy(&other, text->data + at + last, sizeof(other));
        one = (block)((one == word.data[early]) & (other == word.data[last]));
        memcpy(halves, &one, sizeof(halves));
        if ((halves[0] | halves[1]) != 0)
            return memmem(text->data + at, text->len - at, word.data, word.len) != NULL;
    }
    return false;
}

bool matcher_matches(struct matcher *matcher, const struct message_body *body)
{
    if (matcher->from_uid.len > 0 && !bytes_is_equal(body->from_uid, matcher->from_uid))
        return false;

    buf_clear(&matcher->text);
    if (body->payload_encoding == PAYLOAD_JSON)
        fold_json_strings(matcher, body->payload);
    else if (body->payload_encoding == PAYLOAD_UTF8 && matcher->member.len == 0)
        fold_append(&matcher->text, body->payload);

    size_t start = 0;
    for (uint32_t i = 0; i < matcher->words_count; start = matcher->word_ends[i++])
        if (!has_word(&matcher->text, bytes_of(matcher->words.data + start, matcher->word_ends[i] - start)))
            return false;
    return true;
}
