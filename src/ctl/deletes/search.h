/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: searches all files of a directory for the bytes of random payloads. Thread: main. */
#ifndef CTL_SEARCH_H
#define CTL_SEARCH_H

#include "base/buf.h"
#include "base/why.h"

struct ctl_search;

struct ctl_found {
    uint64_t files, bytes;  /* how much was searched */
    size_t match_count;     /* number of payloads of which a piece of 8 bytes was found */
    struct buf first_match; /* "FILE at byte N", or empty; the caller frees it */
};

/* Creates a search for `count` payloads of `len` random bytes each, stored one after another. len must be a multiple
 * of 8. The payloads are copied. */
struct ctl_search *ctl_search_new(const uint8_t *payloads, size_t count, size_t len);
void ctl_search_free(struct ctl_search *search);
/* Searches all files below `dir` for the payloads, and puts the result into *ret. Follows symbolic links, and skips
 * files that are removed meanwhile. The caller frees ret->first_match.
 *
 * Errors: ERR_IO, ERR_NOT_FOUND  something cannot be read */
MUST_USE enum err ctl_search_run(struct ctl_search *search, const char *dir, struct ctl_found *ret, struct why *why);

#endif
