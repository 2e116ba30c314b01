/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: searches all files of a directory for the bytes of random payloads. Thread: main. */
#ifndef CTL_SEARCH_H
#define CTL_SEARCH_H

#include "base/buf.h"
#include "base/why.h"

struct ctl_search;

struct ctl_found {
    uint64_t files, bytes; /* searched */
    size_t payloads;       /* of which at least 8 bytes were found */
    struct buf place;      /* the first one: "FILE at byte N"; the caller frees it */
};

/* payloads: count times len random bytes; len must be a multiple of 8. */
struct ctl_search *ctl_search_new(const uint8_t *payloads, size_t count, size_t len);
void ctl_search_free(struct ctl_search *search);
/* Reads all files below the directory, also through symbolic links. Files that are removed meanwhile are skipped.
 * Errors: ERR_IO, ERR_NOT_FOUND  something cannot be read */
MUST_USE enum err ctl_search_run(struct ctl_search *search, const char *dir, struct ctl_found *ret, struct why *why);

#endif
