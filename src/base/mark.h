/* SPDX-License-Identifier: Apache-2.0 */
/* A *mark* is what an erasure leaves for good, so that no import or restore brings its messages back. It has no name,
 * only a keyed hash of a user and of a condition on channels. msg/marks.h makes and searches marks. Thread: any. */
#ifndef BASE_MARK_H
#define BASE_MARK_H

#include "base/codec.h"

enum {
    MARK_TIMES_MAX = 8,
    MARK_FORMS = 2 * (CHANNEL_ID_MAX_BYTES + 2), /* see form_of in msg/marks.c */
    MARK_KEYS_MAX = 64,
    MARKS_PAGE_MAX = 1000 /* marks in one answer or command */
};

struct mark {
    struct hash128 id; /* if `high` is 0, the mark only stores `low` as a key for the hashes of other marks */
    struct range times[MARK_TIMES_MAX]; /* the timestamps of the erased messages; ascending, with gaps between them */
    uint32_t times_count;
    uint8_t forms[(MARK_FORMS + 7) / 8]; /* a bit for each form of condition that other marks of this user have */
};

struct marks {
    const struct mark *items; /* ascending by id */
    uint32_t count;
};

static inline bool mark_is_key(const struct mark *mark)
{
    return mark->id.high == 0;
}

/* Adds the times and forms of `other`, and returns whether that has changed the mark. If the ranges become too many, the
 * two closest are joined. So a mark never loses a time. */
bool mark_merge(struct mark *mark, const struct mark *other);
/* Writes or reads all but the id. Reading needs a zeroed mark. */
void mark_value_fields(struct codec *codec, struct mark *mark);
/* Writes or reads at most MARKS_PAGE_MAX marks. Exports contain this form, so it must not change. */
void marks_fields(struct codec *codec, struct marks *marks);

#endif
