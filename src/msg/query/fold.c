/* SPDX-License-Identifier: Apache-2.0 */
/* Folds text (fold.h). utf8proc defines the result, but is too slow for each character of a scan. So a table has its
 * result for the characters that stand alone, and it sees only the other *clusters*: a character with its marks.
 * The most frequent characters need not even the table. */
#include "msg/query/fold.h"

#include <pthread.h>
#include <string.h>
#include <utf8proc.h>

#include "base/utf8.h"

enum {
    /* Sorting the marks of a cluster takes quadratic time. No language has more (Unicode's "stream-safe" text). */
    CLUSTER_MAX_CHARACTERS = 32,
    CLUSTER_MAX_CODES = 8 * CLUSTER_MAX_CHARACTERS, /* when it is folded and decomposed */
    BLOCK_BYTES = 16,
    TABLE_CODES = 0x10000,
    DOTLESS_I = 0x131,
    DOT_ABOVE = 0x307
};

/* The folded form of each character that joins no other, and folds to one character. */
static struct folded {
    uint8_t bytes[3];
    uint8_t len; /* 0: the character is not of this kind */
} table[TABLE_CODES];

/* Whether normalization can combine the character with the one before it, or move it. */
static bool joins_previous(uint32_t code)
{
    utf8proc_category_t category = utf8proc_category((int32_t)code);
    bool is_hangul_vowel_or_final = code >= 0x1160 && code <= 0x11ff;
    return category == UTF8PROC_CATEGORY_MN || category == UTF8PROC_CATEGORY_MC || is_hangul_vowel_or_final;
}

/* Returns the number of folded characters, or a negative number if the cluster is not valid UTF-8. */
static utf8proc_ssize_t fold_cluster(struct bytes cluster, int32_t ret[CLUSTER_MAX_CODES])
{
    const utf8proc_option_t to_nfc = UTF8PROC_STABLE | UTF8PROC_COMPOSE;
    utf8proc_ssize_t count = utf8proc_decompose(cluster.data, (utf8proc_ssize_t)cluster.len, ret, CLUSTER_MAX_CODES,
                                                to_nfc | UTF8PROC_CASEFOLD);
    if (count < 0 || count > CLUSTER_MAX_CODES)
        return -1;

    utf8proc_ssize_t kept = 0;
    for (utf8proc_ssize_t i = 0; i < count; i++)
        if (ret[i] != DOT_ABOVE || kept == 0 || ret[kept - 1] != 'i')
            ret[kept++] = ret[i] == DOTLESS_I ? 'i' : ret[i];
    return utf8proc_normalize_utf32(ret, kept, to_nfc);
}

static void fill_table(void)
{
    for (int32_t code = 0; code < TABLE_CODES; code++) {
        uint8_t encoded[4];
        int32_t folded[CLUSTER_MAX_CODES];
        struct bytes character = bytes_of(encoded, (size_t)utf8proc_encode_char(code, encoded));
        if (!joins_previous((uint32_t)code) && fold_cluster(character, folded) == 1 && folded[0] < TABLE_CODES)
            table[code].len = (uint8_t)utf8proc_encode_char(folded[0], table[code].bytes);
    }
}

typedef uint8_t block __attribute__((vector_size(BLOCK_BYTES)));
static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "fold_block counts trailing zeros");

/* Folds the next BLOCK_BYTES at once, as far as they are ASCII, or characters that their first bytes show to be folded
 * already: small Cyrillic letters (U+0430 to U+045F), Chinese (U+4000 to U+9FFF) and most of Korean (U+B000 to U+CFFF).
 * Returns how many bytes that are. It can stop inside such a character, and begin there. */
static size_t fold_block(const uint8_t *at, size_t left, uint8_t *to)
{
    uint8_t padded[BLOCK_BYTES + 1] = {0};
    if (left < sizeof(padded))
        at = memcpy(padded, at, left);

    block bytes, next;
    memcpy(&bytes, at, sizeof(bytes));
    memcpy(&next, at + 1, sizeof(next));
    block folded = bytes | ((block)(bytes - 'A' <= 'Z' - 'A') & 0x20);
    memcpy(to, &folded, sizeof(folded));

    block is_cyrillic = (block)(((bytes == 0xd0) & (next >= 0xb0)) | ((bytes == 0xd1) & (next < 0xa0)));
    block is_asian = (block)((bytes - 0xe4 <= 0xe9 - 0xe4) | (bytes - 0xeb <= 0xec - 0xeb));
    block is_other = (block)(bytes >= 0xc0) & ~(is_cyrillic | is_asian);
    uint64_t halves[2];
    memcpy(halves, &is_other, sizeof(halves));
    if (halves[0] != 0)
        return (size_t)__builtin_ctzll(halves[0]) / 8;
    return halves[1] != 0 ? 8 + (size_t)__builtin_ctzll(halves[1]) / 8 : MIN(left, BLOCK_BYTES);
}

static bool is_continuation(uint8_t byte)
{
    return (byte & 0xc0) == 0x80;
}

/* Returns the entry of the table for the character at `at`, which is not ASCII, and sets *ret_len to its length. */
static struct folded look_up(const uint8_t *at, const uint8_t *end, size_t *ret_len)
{
    uint32_t code = 0;
    *ret_len = at[0] < 0xe0 ? 2 : 3;
    if (at[0] < 0xc2 || at[0] >= 0xf0 || (size_t)(end - at) < *ret_len || !is_continuation(at[1]))
        return (struct folded){0};
    if (*ret_len == 2)
        return table[(at[0] & 0x1f) << 6 | (at[1] & 0x3f)];
    if (is_continuation(at[2]))
        code = (uint32_t)((at[0] & 0x0f) << 12 | (at[1] & 0x3f) << 6 | (at[2] & 0x3f));
    return code < 0x800 ? (struct folded){0} : table[code];
}

/* Appends the characters from `at` on that stand alone. Returns the first other one, or `end`. */
static const uint8_t *append_alone(struct buf *out, const uint8_t *at, const uint8_t *end)
{
    buf_reserve(out, 3 * (size_t)(end - at) / 2 + BLOCK_BYTES); /* two bytes can become three */
    uint8_t *to = out->data + out->len;
    for (bool is_alone = true; is_alone && at < end;) {
        size_t len = fold_block(at, (size_t)(end - at), to);
        at += len;
        to += len;
        if (len == BLOCK_BYTES)
            continue;

        /* Use the table up to the end of the word, or up to the next Chinese character. */
        while (at < end && *at >= 0xc0 && (*at < 0xe4 || *at > 0xe9)) {
            struct folded folded = look_up(at, end, &len);
            is_alone = folded.len > 0;
            if (!is_alone)
                break;
            memcpy(to, &folded, sizeof(folded));
            to += folded.len;
            at += len;
        }
    }
    out->len = (size_t)(to - out->data);
    return at;
}

/* Appends the cluster that begins at `start`, and returns its end. */
static const uint8_t *append_cluster(struct buf *out, const uint8_t *start, const uint8_t *end)
{
    const uint8_t *at = start;
    for (int i = 0; i < CLUSTER_MAX_CHARACTERS && at < end; i++) {
        uint32_t code;
        size_t len = utf8_decode(bytes_of(at, (size_t)(end - at)), &code);
        if (i > 0 && !joins_previous(code))
            break;
        at += len;
    }

    int32_t folded[CLUSTER_MAX_CODES];
    struct bytes cluster = bytes_of(start, (size_t)(at - start));
    utf8proc_ssize_t count = fold_cluster(cluster, folded);
    if (count < 0)
        buf_append_bytes(out, cluster);
    for (utf8proc_ssize_t i = 0; i < count; i++) {
        buf_reserve(out, 4);
        out->len += (size_t)utf8proc_encode_char(folded[i], out->data + out->len);
    }
    return at;
}

/* Returns where the last character of a text that is not empty begins. */
static const uint8_t *last_character(const uint8_t *start, const uint8_t *end)
{
    const uint8_t *at = end - 1;
    while (at > start && is_continuation(*at))
        at--;
    return at;
}

void fold_append(struct buf *out, struct bytes text)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    if (text.len == 0)
        return;
    pthread_once(&once, fill_table);

    const uint8_t *end = text.data + text.len;
    for (const uint8_t *start = text.data; start < end;) {
        size_t start_len = out->len;
        const uint8_t *at = append_alone(out, start, end);
        if (at == end)
            return;

        /* A mark belongs to the character before it, so take that one back. */
        uint32_t code;
        (void)utf8_decode(bytes_of(at, (size_t)(end - at)), &code);
        if (at > start && joins_previous(code)) {
            at = last_character(start, at);
            out->len = (size_t)(last_character(out->data + start_len, out->data + out->len) - out->data);
        }
        start = append_cluster(out, at, end);
    }
}
