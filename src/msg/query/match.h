/* SPDX-License-Identifier: Apache-2.0 */
/* Tests whether a message has all words of a search, as substrings of its folded text (fold.h). The text of a JSON
 * payload is its decoded strings, without the keys. A binary payload has none. Thread: a matcher belongs to its caller. */
#ifndef MSG_QUERY_MATCH_H
#define MSG_QUERY_MATCH_H

#include "base/buf.h"
#include "base/message.h"
#include "msg/search.h"

struct matcher {
    struct buf words;                       /* owned; folded, one after the other */
    size_t word_ends[MSG_SEARCH_WORDS_MAX]; /* offsets in `words` */
    uint32_t words_count;
    struct bytes member, from_uid; /* borrowed */
    struct buf text, unescaped;    /* owned; of the current message, and of its current string */
};

void matcher_init(struct matcher *matcher, const struct msg_search_query *query);
void matcher_done(struct matcher *matcher);
bool matcher_matches(struct matcher *matcher, const struct message_body *body);

#endif
