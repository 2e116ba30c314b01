/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the parts of replies that tell of a legal hold (held.h). */
#include "http/request/held.h"

#include "http/request/access.h"
#include "http/request/reply.h"
#include "text/jwrite.h"

static bool may_see_holds(const struct request *req)
{
    return access_has_role_everywhere(req, ROLE_ADMIN);
}

void held_write_name(const struct request *req, struct buf *out, struct bytes hold)
{
    if (may_see_holds(req))
        jwrite_member_string(out, "hold", hold);
}

void held_problem_begin(struct request *req, struct bytes hold, const char *outcome)
{
    struct why why;
    if (may_see_holds(req))
        why_set(&why, ERR_HELD, "the legal hold '%.*s' covers this channel: %s", (int)hold.len, (const char *)hold.data,
                outcome);
    else
        why_set(&why, ERR_HELD, "a legal hold covers this channel: %s", outcome);
    reply_problem_begin(req, ERR_HELD, &why);
    held_write_name(req, &req->out, hold);
}

void held_problem(struct request *req, struct bytes hold, const char *outcome)
{
    held_problem_begin(req, hold, outcome);
    reply_problem_end(req);
}
