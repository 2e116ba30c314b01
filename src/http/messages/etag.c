/* SPDX-License-Identifier: Apache-2.0 */
#include "http/messages/etag.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void format(char *ret_text, size_t size, uint64_t last_seq, uint64_t delete_version)
{
    int len =
        snprintf(ret_text, size, "\"%llx-%llx\"", (unsigned long long)last_seq, (unsigned long long)delete_version);
    assert(len > 0 && (size_t)len < size);
}

void etag_set_channel(struct request *req, const struct msg_channel *channel)
{
    format(req->etag, sizeof(req->etag), channel->last_seq, channel->delete_version);
}

enum err etag_read(const struct request *req, struct etag *ret, struct why *why)
{
    const char *text = req->headers.if_match;
    char tag[sizeof(req->etag)], *end;
    *ret = (struct etag){.kind = ETAG_NONE};
    if (text == NULL)
        return OK;
    if (strcmp(text, "*") == 0) {
        ret->kind = ETAG_ANY;
        return OK;
    }
    if (text[0] == '"') {
        ret->last_seq = strtoull(text + 1, &end, 16);
        ret->delete_version = *end == '-' ? strtoull(end + 1, NULL, 16) : 0;
        format(tag, sizeof(tag), ret->last_seq, ret->delete_version);
        if (strcmp(tag, text) == 0) /* the numbers were all there is */
            ret->kind = ETAG_EXACT;
    }
    return ret->kind == ETAG_EXACT ? OK
                                   : why_set(why, ERR_BAD_PARAMETER,
                                             "'If-Match' must be the ETag of the channel, from "
                                             "/v1/channels/{type}/{id}, or *");
}

enum err etag_check(const struct etag *etag, const struct msg_channel *channel, struct why *why)
{
    if (etag->kind == ETAG_ANY && channel->last_seq == 0)
        return why_set(why, ERR_SEQ_MISMATCH, "'If-Match' does not match: the channel has never had a message");
    bool is_changed = channel->last_seq != etag->last_seq || channel->delete_version != etag->delete_version;
    return etag->kind == ETAG_EXACT && is_changed ? etag_mismatch(channel->last_seq, why) : OK;
}

enum err etag_mismatch(uint64_t last_seq, struct why *why)
{
    return why_set(why, ERR_SEQ_MISMATCH, "'If-Match' does not match: the channel has changed, its last seq is %llu",
                   (unsigned long long)last_seq);
}
