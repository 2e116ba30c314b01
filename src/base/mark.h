/* SPDX-License-Identifier: Apache-2.0 */
/* A *mark* is what an erasure leaves behind, so that no import or restore brings its messages back. It has no name,
 * only a keyed hash of a user and of a condition on channels. msg/marks.h makes and searches marks. Thread: any. */
#ifndef BASE_MARK_H
#define BASE_MARK_H

#include "base/codec.h"

enum {
    MARK_FORMS = 2 * (CHANNEL_ID_MAX_BYTES + 2), /* see form_of in msg/marks.c */
    MARK_KEYS_MAX = 64,
    MARKS_PAGE_MAX = 1000 /* marks in one answer or command */
};

/* Values of id.high that are no hash. */
enum {
    MARK_KEY,  /* id.low is a key for the hashes of other marks */
    MARK_VOID, /* id.low is the tag of a job that was cancelled or held. Its marks cover nothing */
    MARK_FIRST_HASH
};
/* Level 3: id.low is the tag of a job, whose marks also cover the times of this one. */
#define MARK_EXTENSION UINT64_MAX

struct mark {
    /* `high` is the hash. `low` is the tag of the job, or 0 for the *head*, which says that the hash has marks. */
    struct hash128 id;
    struct range times;                  /* of the erased messages */
    uint8_t forms[(MARK_FORMS + 7) / 8]; /* in a root: a bit for each form of condition that its user has */
};

struct marks {
    const struct mark *items; /* ascending by id */
    uint32_t count;
};

/* Returns the tag of a job, which is never 0. The time is a part of it, because a later job can have the same id. */
uint64_t mark_tag_of(uint64_t job_id_hash, uint64_t began_ms);
/* Adds the times and forms of `other`, which has the same id, and returns whether that has changed the mark. */
bool mark_merge(struct mark *mark, const struct mark *other);
/* Writes or reads all but the id. Reading needs a zeroed mark. */
void mark_value_fields(struct codec *codec, struct mark *mark);
/* Writes or reads at most MARKS_PAGE_MAX marks. Exports contain this form, so it must not change. */
void marks_fields(struct codec *codec, struct marks *marks);

#endif
