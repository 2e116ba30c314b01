/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the marks of an erasure (base/mark.h), and finds out whether marks cover a message.
 *
 * An erasure has a mark for each of its users, with its condition on channels and its times. Without users it has one
 * for "anyone", if it names a channel id or a prefix. A hash cannot be searched by prefix, so each user also has a
 * *root*: the head for all channels. Its `forms` say which conditions the user has, such as "a prefix of 5 bytes".
 * So a user who was never erased costs one lookup.
 *
 * A message from elsewhere meets only the marks of persons: of users, and of their own channels. Any other prefix may also have unrelated
 * history, or be that of a trial.
 *
 * A mark ends when its job began in slot 0. The other slots begin later, and have their own clocks. So before a slot
 * deletes a message with a later time, it gives the job an *extension* up to that time (node/jobs/extension.h).
 *
 * A job that is cancelled or held has spared messages. Its marks then become void (node/upkeep/void_marks.c).
 *
 * Only slot 0 has marks. It writes them when a job begins, before any other slot has the job. A backup reads slot 0
 * first, so it has the marks of a job with `has_marks` only if its slot 0 has that job.
 * Thread: each reader is used by one thread at a time. */
#ifndef MSG_MARKS_H
#define MSG_MARKS_H

#include "msg/types.h"
#include "store/marks.h"

struct marks_reader {
    struct store *store;                   /* borrowed */
    const struct store_snapshot *snapshot; /* borrowed; NULL: the newest rows, which must not change meanwhile */
    uint64_t keys[MARK_KEYS_MAX];          /* the cluster's own, and those of imported marks */
    uint32_t keys_count;                   /* 0: there are no marks */
    uint64_t after_index;                  /* marks that were last written up to this log index cover nothing */
    uint64_t heeded_tag;                   /* marks_cover counts the marks with this tag even if void; 0: none */
    uint64_t job_hash;                     /* not 0: only the marks of jobs with this job_id_hash count, even if void */
    struct map *roots;                     /* owned; a cache: key and user -> struct mark, in `arena` */
    struct arena arena;                    /* owned */
};

/* Reads the keys. Call marks_reader_done afterwards, also after an error. Errors: those of store_visit_marks */
MUST_USE enum err marks_reader_init(struct marks_reader *ret, struct store *store,
                                    const struct store_snapshot *snapshot, struct why *why);
void marks_reader_done(struct marks_reader *reader);
/* Finds out whether an erasure covers a message. Errors: those of store_get_mark, but not ERR_NOT_FOUND */
MUST_USE enum err marks_cover(struct marks_reader *reader, const struct msg_written *message, enum msg_erased *ret,
                              struct why *why);

/* Finds out whether the marks with this tag are void. Errors: as marks_cover */
MUST_USE enum err marks_are_void(const struct marks_reader *reader, uint64_t tag, bool *ret);

/* Returns the marks of an erasure, in arena and in any order. */
struct marks marks_of_erasure(const struct row_delete_job *job, uint64_t key, struct arena *arena);

#endif
