/* SPDX-License-Identifier: Apache-2.0 */
/* Searches lists of names, and suggests a name for a misspelt one by edit distance. */
#include "text/words.h"

#include <string.h>

#include "base/check.h"

/* Returns the first name of *words, and moves *words behind it. */
static struct bytes next_word(const char **words)
{
    size_t len = strcspn(*words, " ");
    struct bytes ret = bytes_of(*words, len);
    *words += len + ((*words)[len] == ' ');
    return ret;
}

bool words_has(const char *words, struct bytes word)
{
    while (*words != '\0')
        if (bytes_is_equal(next_word(&words), word))
            return true;
    return false;
}

size_t words_distance(struct bytes a, struct bytes b)
{
    assert(b.len <= WORDS_MAX_BYTES);

    /* The Wagner-Fischer algorithm fills a table whose cell (i, j) is the distance between the first i bytes of a and
     * the first j bytes of b. A cell follows from three neighbors: left, above, and above left. So one row is enough,
     * which is overwritten from left to right. */
    size_t row[WORDS_MAX_BYTES + 1];
    for (size_t j = 0; j <= b.len; j++)
        row[j] = j;

    for (size_t i = 0; i < a.len; i++) {
        size_t diagonal = row[0]; /* the neighbor above left, saved before it is overwritten */
        row[0] = i + 1;
        for (size_t j = 0; j < b.len; j++) {
            size_t by_changing = diagonal + (a.data[i] != b.data[j]);
            size_t by_inserting = row[j] + 1;
            size_t by_removing = row[j + 1] + 1;

            diagonal = row[j + 1];
            row[j + 1] = MIN(by_changing, MIN(by_inserting, by_removing));
        }
    }
    return row[b.len];
}

struct bytes words_nearest(const char *words, struct bytes wrong)
{
    struct bytes ret = BYTES_NONE;
    if (wrong.len > WORDS_MAX_BYTES)
        return ret;

    /* Accept at most two edits, or a third of the length for a long name. Of equally near names, the first wins. */
    size_t edits_max = MAX(wrong.len / 3, (size_t)2);
    size_t best_distance = SIZE_MAX;
    while (*words != '\0') {
        struct bytes word = next_word(&words);
        size_t distance = words_distance(wrong, word);

        /* Two edits turn "xy" into "id", but these are not alike. So the edits must be fewer than the name's bytes. */
        bool is_close = distance <= edits_max && distance < word.len;
        if (is_close && distance < best_distance) {
            best_distance = distance;
            ret = word;
        }
    }
    return ret;
}
