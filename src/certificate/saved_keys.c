/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that a certificate of erasure comes from the expected cluster, by comparing its keys with keys that were saved
 * earlier (docs/guides/check-a-certificate.md).
 *
 * Each saved key is a line of text: CLUSTER REPLICAS NODE KEY NAME. REPLICAS is the number of replicas of a slot when
 * the line was saved. The last three are a node's id, public key and name.
 *
 * A *signer* is whoever has the key of a part. Parts whose keys were saved under the same node name count as one
 * signer. */
#include <inttypes.h>
#include <string.h>

#include "base/map.h"
#include "certificate/certificate.h"
#include "certificate/words.h"
#include "text/lines.h"
#include "text/number.h"

struct saved_key {
    uint64_t replicas, node;
    uint8_t key[CERTIFICATE_KEY_BYTES];
    struct bytes name; /* borrowed from the saved text */
};

/* The saved keys of one cluster. */
struct saved_keys {
    struct saved_key *items; /* in an arena */
    uint32_t count, capacity;
    /* The number of replicas of a slot, which decides how many must sign. It is the highest number in any line.
     * Otherwise a forger could date a certificate back to a time when the cluster was smaller. */
    uint64_t replicas;
};

/* ---- reading ------------------------------------------------------------------------------------ */

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t';
}

/* Returns the next word of a line, and moves *line past it. At the end of the line, the word is empty. */
static struct bytes take_word(struct bytes *line)
{
    if (line->len == 0)
        return BYTES_NONE;

    size_t from = 0;
    while (from < line->len && is_blank(line->data[from]))
        from++;
    size_t to = from;
    while (to < line->len && !is_blank(line->data[to]))
        to++;

    struct bytes word = bytes_of(line->data + from, to - from);
    *line = bytes_of(line->data + to, line->len - to);
    return word;
}

/* Parses the rest of a line after CLUSTER: REPLICAS NODE KEY NAME. Returns false unless it has exactly these words. */
static bool parse_line(struct bytes line, struct saved_key *ret)
{
    bool is_valid = number_parse(take_word(&line), WORDS_NUMBER_MAX, &ret->replicas) &&
                    number_parse(take_word(&line), WORDS_NUMBER_MAX, &ret->node) &&
                    certificate_key_parse(take_word(&line), ret->key);
    ret->name = take_word(&line);
    return is_valid && ret->name.len > 0 && take_word(&line).len == 0;
}

static bool has_key(const struct saved_key *saved, const uint8_t key[CERTIFICATE_KEY_BYTES])
{
    return memcmp(saved->key, key, CERTIFICATE_KEY_BYTES) == 0;
}

/* Adds a line to the keys, unless `seen` has its text. A file to which the keys are appended every day has many lines,
 * but few different ones. */
static void add_line(struct saved_keys *keys, const struct saved_key *line, struct bytes text, struct map *seen,
                     struct arena *arena)
{
    if (map_find(seen, text) != NULL)
        return;
    map_put(seen, text, keys);

    if (keys->count == keys->capacity)
        keys->items = arena_grow(arena, keys->items, keys->count, &keys->capacity, sizeof(*line));
    keys->items[keys->count++] = *line;
    keys->replicas = MAX(keys->replicas, line->replicas);
}

/* Returns whether the line begins with the id of the cluster, in any case, and moves *line past that. What follows
 * need not be a blank: a line with a no-break space there is damaged, and must not be skipped. */
static bool take_cluster(struct bytes *line, const char *cluster)
{
    size_t len = strlen(cluster);
    if (line->len < len || len == 0 || strncasecmp((const char *)line->data, cluster, len) != 0)
        return false;
    *line = bytes_of(line->data + len, line->len - len);
    return line->len == 0 || number_hex_digit(line->data[0]) < 0;
}

/* Reads the lines of one cluster from the saved text. The highest REPLICAS in any of them decides how many nodes must
 * sign. So a damaged line is an error: skipping it could lower that number. */
static enum err read_lines(struct bytes text, const char *cluster, struct arena *arena, struct saved_keys *keys,
                           struct why *why)
{
    struct map *seen = map_new();
    enum err err = OK;
    for (size_t number = 1; text.len > 0 && err == OK; number++) {
        struct bytes line = lines_trim(lines_take(&text));
        if (!take_cluster(&line, cluster))
            continue;

        struct saved_key saved;
        const char *invisible = lines_find_invisible(line);
        if (invisible != NULL)
            err = why_set(why, ERR_BAD_FORMAT, "line %zu of the keys is damaged: it has %s", number, invisible);
        else if (!parse_line(line, &saved) || !is_blank(line.data[0]))
            err = why_set(why, ERR_BAD_FORMAT, "line %zu of the keys is damaged", number);
        else
            add_line(keys, &saved, line, seen, arena);
    }
    map_free(seen, NULL);
    return err;
}

enum err certificate_check_key_file(struct bytes text, struct why *why)
{
    /* If the user has appended keys with >> in Windows PowerShell 5, those lines are in UTF-16, and would be skipped. */
    enum err err = lines_check_encoding("the file of keys", text, why);
    if (err != OK)
        return err;
    if (lines_trim(text).len == 0)
        return why_set(why, ERR_NOT_FOUND, "the file of keys is empty; 'lethectl key list' may have failed");

    while (text.len > 0) {
        struct saved_key saved;
        struct bytes line = lines_take(&text);
        const char *invisible = lines_find_invisible(line);
        (void)take_word(&line);
        if (invisible != NULL && err == OK)
            err = why_set(why, ERR_BAD_FORMAT, "the file of keys has no key that can be read: it has %s", invisible);
        if (parse_line(line, &saved))
            return OK;
    }
    if (err != OK)
        return err;
    return why_set(why, ERR_NOT_FOUND,
                   "the file of keys has no key: its lines must be those of 'lethectl key list', without -o json");
}

static enum err read_keys(struct bytes text, const char *cluster, struct arena *arena, struct saved_keys *keys,
                          struct why *why)
{
    enum err err = read_lines(text, cluster, arena, keys, why);
    if (err == OK)
        err = certificate_check_key_file(text, why);
    if (err == OK && keys->count == 0)
        return why_set(why, ERR_NOT_FOUND,
                       "no line of the keys begins with the certificate's cluster, %s. A restore makes a new cluster",
                       cluster);
    return err;
}

/* ---- comparing ---------------------------------------------------------------------------------- */

/* Checks that a line of the saved keys has this node with this key. */
static enum err check_key_is_saved(const struct saved_keys *keys, uint64_t node,
                                   const uint8_t key[CERTIFICATE_KEY_BYTES], struct why *why)
{
    for (uint32_t i = 0; i < keys->count; i++)
        if (keys->items[i].node == node && has_key(&keys->items[i], key))
            return OK;
    return why_set(why, ERR_NOT_FOUND,
                   "the key that signed for node %" PRIu64 " is not saved; if that node is new, add the output of "
                   "'lethectl key list'",
                   node);
}

/* Returns whether the keys of both parts were saved under the same node name. They then count as one signer.
 *
 * A node that is replaced keeps its name, but gets a new id and a new key. Whoever runs that one machine can keep the
 * old key too. If each key counted, that person alone could sign for two of three replicas.
 *
 * One key can be saved under several names, because a node that runs alone gets its name only when the cluster grows.
 * So each line with the key of `a` is compared with each line with the key of `b`. */
static bool is_same_signer(const struct saved_keys *keys, const struct certificate_part *a,
                           const struct certificate_part *b)
{
    for (uint32_t i = 0; i < keys->count; i++) {
        if (!has_key(&keys->items[i], a->public_key))
            continue;
        for (uint32_t k = 0; k < keys->count; k++)
            if (has_key(&keys->items[k], b->public_key) && bytes_is_equal(keys->items[i].name, keys->items[k].name))
                return true;
    }
    return false;
}

/* Returns the set of the parts before parts[at] that have the same signer as it. Bit k stands for parts[k]. */
static uint64_t earlier_parts_of_signer(const struct certificate *certificate, const struct saved_keys *keys,
                                        uint32_t at)
{
    uint64_t parts = 0;
    for (uint32_t k = 0; k < at; k++)
        if (is_same_signer(keys, &certificate->parts[at], &certificate->parts[k]))
            parts |= 1ull << k;
    return parts;
}

/* Counts the different signers of each slot that the certificate mentions, and returns the lowest count. The result
 * shows whether every slot was signed by a majority of its replicas. */
static uint32_t count_fewest_signers(const struct certificate *certificate, const struct saved_keys *keys)
{
    /* stated_by[slot] and same_signer_parts are sets of parts: bit i stands for certificate->parts[i]. */
    static_assert(CERTIFICATE_MEMBERS_MAX <= 64, "a set of parts has one bit for each");
    uint64_t stated_by[SLOTS_MAX] = {0}; /* by slot: the set of parts that have a statement about it */
    uint8_t signers_by_slot[SLOTS_MAX] = {0};

    /* Count the signers of each slot. */
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        uint64_t same_signer_parts = earlier_parts_of_signer(certificate, keys, i);
        const struct certificate_statement *statement = &certificate->parts[i].statement;
        for (uint32_t k = 0; k < statement->slots_count; k++) {
            uint32_t slot = statement->slots[k].slot;
            bool is_new_signer = (stated_by[slot] & same_signer_parts) == 0;
            if (is_new_signer)
                signers_by_slot[slot]++;
            stated_by[slot] |= 1ull << i;
        }
    }

    uint32_t fewest = CERTIFICATE_MEMBERS_MAX;
    for (uint32_t slot = 0; slot < SLOTS_MAX; slot++)
        if (stated_by[slot] != 0)
            fewest = MIN(fewest, signers_by_slot[slot]);
    return fewest;
}

/* Checks that `signers`, the number of signers of a slot, is a majority of keys->replicas, the highest number of
 * replicas in any saved line. */
static enum err check_majority(uint32_t signers, const struct saved_keys *keys, struct why *why)
{
    if (signers > keys->replicas / 2)
        return OK;

    /* Too few have signed. But the certificate may be genuine, and date from when the cluster was smaller: 2 signers
     * are too few for 5 replicas, but were enough for 3. To give the user this hint, find the largest saved number
     * of replicas of which the signers are a majority. It stays 0 if there is none. */
    uint64_t max_replicas = keys->replicas, sufficient_for_replicas = 0;
    for (uint32_t i = 0; i < keys->count; i++)
        if (signers > keys->items[i].replicas / 2)
            sufficient_for_replicas = MAX(sufficient_for_replicas, keys->items[i].replicas);

    if (sufficient_for_replicas == 0)
        return why_set(why, ERR_NOT_FOUND, "the cluster has had %" PRIu64 " replicas, and only %u signed", max_replicas,
                       signers);
    return why_set(why, ERR_NOT_FOUND,
                   "the cluster has had %" PRIu64 " replicas, and only %u signed. That was enough while it had %" PRIu64
                   ": if you got the certificate at that time, use only the lines with REPLICAS %" PRIu64,
                   max_replicas, signers, sufficient_for_replicas, sufficient_for_replicas);
}

enum err certificate_check_keys(const struct certificate *certificate, struct bytes saved, uint64_t *ret_replicas,
                                struct why *why)
{
    struct saved_keys keys = {0};
    struct arena arena;
    arena_init(&arena);

    /* All parts name the same cluster, so take it from the first. */
    enum err err = read_keys(saved, certificate->parts[0].statement.cluster, &arena, &keys, why);

    if (err == OK)
        err = check_key_is_saved(&keys, certificate->issuer, certificate->issuer_key, why);
    for (uint32_t i = 0; i < certificate->parts_count && err == OK; i++) {
        const struct certificate_part *part = &certificate->parts[i];
        err = check_key_is_saved(&keys, part->statement.node, part->public_key, why);
    }

    if (err == OK)
        err = check_majority(count_fewest_signers(certificate, &keys), &keys, why);
    *ret_replicas = keys.replicas;
    arena_done(&arena);
    return err;
}
