/* SPDX-License-Identifier: Apache-2.0 */
/* Folds text (fold.h). utf8proc defines the result, but is too slow for each character of a scan. So a table has its
 * result for the characters that stand alone, and it sees only the other *clusters*: a character with its marks. */
#include "msg/query/fold.h"

#include <pthread.h>
#include <string.h>
#include <utf8proc.h>

#include "base/utf8.h"

enum {
    /* Sorting the marks of a cluster takes quadratic time. No language has more (Unicode's "stream-safe" text). */
    CLUSTER_MAX_CHARACTERS = 32,
    CLUSTER_MAX_CODES = 8 * CLUSTER_MAX_CHARACTERS, /* when it is folded and decomposed */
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

/* Folds eight characters at once, if all are ASCII. */
static bool fold_ascii(const uint8_t *at, uint8_t *to)
{
    const uint64_t ones = 0x0101010101010101, high_bits = 0x80 * ones;
    uint64_t eight;
    memcpy(&eight, at, sizeof(eight));
    if ((eight & high_bits) != 0)
        return false;

    uint64_t capitals = (eight + (0x80 - 'A') * ones) & ~(eight + (0x7f - 'Z') * ones) & high_bits;
    eight |= capitals >> 2;
    memcpy(to, &eight, sizeof(eight));
    return true;
}

static bool is_continuation(uint8_t byte)
{
    return (byte & 0xc0) == 0x80;
}

/* Appends the characters from `at` on that the table has. Returns the first other one, or `end`. */
static const uint8_t *append_by_table(struct buf *out, const uint8_t *at, const uint8_t *end)
{
    buf_reserve(out, 3 * (size_t)(end - at) / 2 + sizeof(*table)); /* two bytes can become three */
    uint8_t *to = out->data + out->len;
    while (at < end) {
        uint32_t code = at[0], len = 1;
        if (code < 0x80) {
            if (end - at >= 8 && fold_ascii(at, to)) {
                at += 8;
                to += 8;
                continue;
            }
        } else if (code >= 0xc2 && code < 0xe0 && end - at >= 2 && is_continuation(at[1])) {
            code = (code & 0x1f) << 6 | (at[1] & 0x3f);
            len = 2;
        } else if ((code & 0xf0) == 0xe0 && end - at >= 3 && is_continuation(at[1]) && is_continuation(at[2])) {
            code = (code & 0x0f) << 12 | (uint32_t)(at[1] & 0x3f) << 6 | (at[2] & 0x3f);
            len = 3;
            if (code < 0x800)
                break;
        } else {
            break;
        }

        struct folded folded = table[code];
        if (folded.len == 0)
            break;
        memcpy(to, &folded, sizeof(folded));
        to += folded.len;
        at += len;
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

void fold_append(struct buf *out, struct bytes text)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    if (text.len == 0)
        return;
    pthread_once(&once, fill_table);

    const uint8_t *end = text.data + text.len;
    for (const uint8_t *start = text.data; start < end;) {
        const uint8_t *at = append_by_table(out, start, end);
        if (at == end)
            return;

        /* A mark belongs to the character before it, so take that one back. */
        uint32_t code;
        (void)utf8_decode(bytes_of(at, (size_t)(end - at)), &code);
        if (at > start && joins_previous(code)) {
            while (is_continuation(*--at))
                continue;
            while (is_continuation(out->data[--out->len]))
                continue;
        }
        start = append_cluster(out, at, end);
    }
}
