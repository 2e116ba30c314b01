/* SPDX-License-Identifier: Apache-2.0 */
/* The cursor of a paged list (`next_cursor` in replies). It says where the next page starts, and which list it belongs
 * to. Cursors are opaque to clients and have a version and a CRC. scope is a hash of the route and its fixed
 * parameters, so that a cursor of another channel is refused. Thread: any. */
#ifndef HTTP_CURSOR_H
#define HTTP_CURSOR_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/channel.h"
#include "base/selection.h"
#include "base/why.h"

enum { CURSOR_NUMBERS = 6 };

struct cursor {
    uint64_t scope;
    uint64_t numbers[CURSOR_NUMBERS]; /* defined by the list */
    struct bytes name;                /* defined by the list */
};

/* Returns the scope of a list: a hash of its name, its channel (which may be empty) and any other fixed parameters. */
uint64_t cursor_scope(const char *list, struct channel channel, struct bytes parameters);
/* The scope of a list of the selected users and channels. It omits the times: one such as "-30d" has another value
 * in each request. */
uint64_t cursor_scope_of_selection(const char *list, const struct selection *selection);
/* Appends the encoded cursor. It needs no escapes in JSON or in a query. */
void cursor_append(struct buf *buf, const struct cursor *cursor);
/* Decodes the cursor that a client has sent to get the next page. scope is that of the list that the client asks for.
 * ret->name is in arena.
 * Errors: ERR_BAD_PARAMETER  damaged, from another version, or made for another list */
MUST_USE enum err cursor_parse(struct bytes text, uint64_t scope, struct arena *arena, struct cursor *ret,
                               struct why *why);

#endif
