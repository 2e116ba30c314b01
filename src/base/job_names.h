/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the names that a job selects out of its other members, which outlive the job in its certificate and in the
 * delete log. Thread: any. */
#ifndef BASE_JOB_NAMES_H
#define BASE_JOB_NAMES_H

#include "base/delete_origin.h"
#include "base/selection.h"

/* Prepares a job that begins at feature level 3. `request` and own_prefix have the names, which are the same for both
 * jobs of a case. Each name in the operator or the reason becomes "*". But with has_token, the operator begins with the
 * name of a token, which decides who may see the job: that one stays, and is only hidden. */
void job_names_hide(const struct selection *request, struct bytes own_prefix, bool has_token, struct selection *job,
                    struct delete_origin *origin, struct arena *arena);

/* Returns the origin of a job as lists and certificates show it. */
static inline struct delete_origin job_names_shown_origin(const struct selection *job, struct delete_origin origin)
{
    if (job->hides_operator)
        origin.operator_name = bytes_of_string("*");
    return origin;
}

#endif
