/* SPDX-License-Identifier: Apache-2.0 */
/* The file search with which `lethectl erase-drill` checks that erased messages have left a node's files.
 *
 * Payloads are cut into pieces of 8 bytes, and every offset of every file is compared with these pieces. So a payload
 * is found even if a file contains only a part of it. A random piece matches by chance once in 2^64 offsets.
 *
 * A filter speeds this up: a bit set in which the hash of each piece selects one bit. If the bit for the 8 bytes at
 * an offset is not set, they are no piece. */
#include "ctl/deletes/search.h"

#include "base/alloc.h"
#include "sys/file.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { PIECE_BYTES = 8, BLOCK_BYTES = 1 << 20, FILTER_HASH_BITS = 20 };

struct piece {
    uint64_t bytes;
    size_t payload_index;
};

struct ctl_search {
    struct piece *pieces; /* owned; ascending by bytes */
    size_t piece_count, payload_count;
    uint8_t *filter; /* owned; a bit set of the pieces' hashes, which avoids most binary searches */
    bool *is_found;  /* owned; one flag per payload */
    uint8_t *block;  /* owned; read buffer of BLOCK_BYTES */
};

static uint64_t load_piece(const uint8_t *at)
{
    uint64_t bytes;
    memcpy(&bytes, at, PIECE_BYTES);
    return bytes;
}

/* Returns the number of a piece's bit in the filter. This is Fibonacci hashing: the top bits of the product with
 * 2^64 divided by the golden ratio. */
static uint32_t filter_bit_of(uint64_t bytes)
{
    return (uint32_t)(bytes * 0x9e3779b97f4a7c15ull >> (64 - FILTER_HASH_BITS));
}

static int compare_pieces(const void *a, const void *b)
{
    const struct piece *one = a, *two = b;
    return one->bytes < two->bytes ? -1 : one->bytes > two->bytes;
}

struct ctl_search *ctl_search_new(const uint8_t *payloads, size_t count, size_t len)
{
    assert(len % PIECE_BYTES == 0);
    struct ctl_search *search = alloc_zero(sizeof(*search));
    search->payload_count = count;
    search->piece_count = count * len / PIECE_BYTES;
    search->pieces = alloc_array(search->piece_count, sizeof(*search->pieces));
    search->filter = alloc_zero((1 << FILTER_HASH_BITS) / 8);
    search->is_found = alloc_array(count, sizeof(*search->is_found));
    search->block = alloc(BLOCK_BYTES);

    for (size_t i = 0; i < search->piece_count; i++) {
        uint64_t bytes = load_piece(payloads + i * PIECE_BYTES);
        search->pieces[i] = (struct piece){.bytes = bytes, .payload_index = i * PIECE_BYTES / len};

        uint32_t bit = filter_bit_of(bytes);
        search->filter[bit / 8] |= (uint8_t)(1 << (bit % 8));
    }
    qsort(search->pieces, search->piece_count, sizeof(*search->pieces), compare_pieces);
    return search;
}

void ctl_search_free(struct ctl_search *search)
{
    free(search->pieces);
    free(search->filter);
    free(search->is_found);
    free(search->block);
    free(search);
}

/* Compares every offset of the first len bytes of search->block with the pieces, and adds the matches to *ret. These
 * bytes were read from `path` at `offset`. */
static void search_block(struct ctl_search *search, const char *path, uint64_t offset, size_t len,
                         struct ctl_found *ret)
{
    for (size_t i = 0; i + PIECE_BYTES <= len; i++) {
        struct piece candidate = {.bytes = load_piece(search->block + i)};
        uint32_t bit = filter_bit_of(candidate.bytes);
        bool may_match = (search->filter[bit / 8] >> (bit % 8)) & 1;
        if (!may_match)
            continue;

        const struct piece *piece =
            bsearch(&candidate, search->pieces, search->piece_count, sizeof(*search->pieces), compare_pieces);
        if (piece == NULL)
            continue;

        if (ret->first_match.len == 0)
            buf_printf(&ret->first_match, "%s at byte %" PRIu64, path, offset + i);
        if (!search->is_found[piece->payload_index])
            ret->match_count++;
        search->is_found[piece->payload_index] = true;
    }
}

/* Searches one file block by block, and adds the matches and its size to *ret. */
static enum err search_file(struct ctl_search *search, const char *path, struct ctl_found *ret, struct why *why)
{
    int fd;
    size_t len = 0;
    uint64_t offset = 0;
    enum err err = file_open(path, O_RDONLY, /* mode */ 0, &fd, why);
    if (err != OK)
        return err == ERR_NOT_FOUND ? OK : err; /* a running node may have removed the file since it was listed */

    /* A read repeats the last 7 bytes of the one before, so that a piece on their boundary is found. */
    enum { STEP_BYTES = BLOCK_BYTES - (PIECE_BYTES - 1) };
    do {
        err = file_pread(fd, search->block, BLOCK_BYTES, offset, &len, why);
        if (err == OK)
            search_block(search, path, offset, len, ret);
        ret->bytes += len == BLOCK_BYTES ? STEP_BYTES : len; /* counts the repeated bytes only once */
        offset += STEP_BYTES;
    } while (err == OK && len == BLOCK_BYTES);

    ret->files++;
    close(fd);
    return err;
}

enum err ctl_search_run(struct ctl_search *search, const char *dir, struct ctl_found *ret, struct why *why)
{
    char *const roots[] = {(char *)dir, NULL};
    FTS *tree = fts_open(roots, FTS_LOGICAL | FTS_NOCHDIR, NULL);
    enum err err = OK;
    *ret = (struct ctl_found){.first_match = BUF_INIT};
    memset(search->is_found, 0, search->payload_count);

    for (const FTSENT *entry = NULL; err == OK && (entry = fts_read(tree)) != NULL;) {
        /* A running node may remove a file after it was listed, which is no error. But `dir` itself (level 0) must
         * exist. */
        bool is_gone = entry->fts_errno == ENOENT && entry->fts_level > 0;
        bool is_unreadable = entry->fts_info == FTS_DNR || entry->fts_info == FTS_ERR || entry->fts_info == FTS_NS;
        if (entry->fts_info == FTS_F)
            err = search_file(search, entry->fts_path, ret, why);
        else if (is_unreadable && !is_gone)
            err = why_set(why, ERR_IO, "cannot read '%s': %s", entry->fts_path, strerror(entry->fts_errno));
    }

    fts_close(tree);
    return err;
}
