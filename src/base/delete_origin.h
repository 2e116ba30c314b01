/* SPDX-License-Identifier: Apache-2.0 */
/* The origin of a delete: who asked for it, and why. It passes unchanged from the request to the delete record, and
 * from there to replies and certificates. A job passes it on to its deletes. Thread: any. */
#ifndef BASE_DELETE_ORIGIN_H
#define BASE_DELETE_ORIGIN_H

#include "base/fields.h"

enum { DELETE_TEXT_MAX_BYTES = 256 }; /* also of the id of a job */

/* The texts are in UTF-8. */
struct delete_origin {
    struct bytes request_id; /* or the id of the job that deleted; in the job itself: empty */
    struct bytes operator_name, reason;
    uint64_t
        previous_index; /* a request that became several deletes: log index of the one before; 0: this is the first */
    /* Not 0: an edit has deleted only the text of one message, which had this version */
    uint64_t replaced_version;
};

#define DELETE_OPERATOR_RETENTION "retention"

/* A client can name any operator, but its requests have an id. */
static inline bool delete_is_by_retention(const struct delete_origin *origin)
{
    return origin->request_id.len == 0 &&
           bytes_is_equal(origin->operator_name, bytes_of_string(DELETE_OPERATOR_RETENTION));
}

static inline bool delete_is_edit(const struct delete_origin *origin)
{
    return origin->replaced_version != 0;
}

static inline struct fields delete_origin_fields(const struct delete_origin *origin)
{
    static const struct field table[] = {
        {"request_id", FIELD_BYTES, FIELD_AT(delete_origin, request_id), DELETE_TEXT_MAX_BYTES},
        {"operator", FIELD_BYTES, FIELD_AT(delete_origin, operator_name), DELETE_TEXT_MAX_BYTES},
        {"reason", FIELD_BYTES, FIELD_AT(delete_origin, reason), DELETE_TEXT_MAX_BYTES},
        {"previous_index", FIELD_NUMBER, FIELD_AT(delete_origin, previous_index), UINT64_MAX},
        {"replaced_version", FIELD_NUMBER, FIELD_AT(delete_origin, replaced_version), UINT64_MAX},
    };
    return (struct fields){table, ARRAY_LEN(table), (void *)origin};
}

/* The fields that are texts: all but the last two. */
static inline struct fields delete_origin_texts(const struct delete_origin *origin)
{
    struct fields all = delete_origin_fields(origin);
    return (struct fields){all.table, all.count - 2, all.record};
}

/* The fields that a client gives: all texts but the first. */
static inline struct fields delete_origin_given(const struct delete_origin *origin)
{
    struct fields texts = delete_origin_texts(origin);
    return (struct fields){texts.table + 1, texts.count - 1, texts.record};
}

#endif
