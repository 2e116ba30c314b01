/* SPDX-License-Identifier: Apache-2.0 */
/* Implements job_names.h. */
#include "base/job_names.h"

#include <string.h>

/* Replaces the name wherever it is a whole part of the text, from the offset `from` on. The text never gets longer. */
static struct bytes without_name(struct bytes text, struct bytes name, size_t from, struct arena *arena)
{
    for (size_t at = from; (at = selection_find_name(text, name, at)) != SIZE_MAX; at++) {
        size_t rest_len = text.len - at - name.len;
        uint8_t *shorter = arena_alloc(arena, at + 1 + rest_len);
        memcpy(shorter, text.data, at);
        shorter[at] = '*';
        memcpy(shorter + at + 1, text.data + at + name.len, rest_len);
        text = bytes_of(shorter, at + 1 + rest_len);
    }
    return text;
}

/* Returns the name in a prefix: "acme/ann" for "acme/ann/". */
static struct bytes without_separators(struct bytes prefix)
{
    while (prefix.len > 0 && !selection_is_in_word(prefix, prefix.len - 1))
        prefix.len--;
    return prefix;
}

static void hide_in_texts(struct bytes name, struct bytes token, struct delete_origin *origin, struct arena *arena)
{
    origin->operator_name = without_name(origin->operator_name, name, token.len, arena);
    origin->reason = without_name(origin->reason, name, 0, arena);
}

void job_names_hide(const struct selection *request, struct bytes own_prefix, bool has_token, struct selection *job,
                    struct delete_origin *origin, struct arena *arena)
{
    const struct bytes token = has_token ? delete_token_name(origin) : BYTES_NONE;
    job->has_level_3 = true;

    /* The channels come first, because their names can contain that of a user. A prefix that is no more than that of
     * the token is the name of a tenant, not of a person. */
    const struct bytes channels[] = {
        request->channel_id, own_prefix.len > job->token_prefix.len ? without_separators(own_prefix) : BYTES_NONE,
        request->channel_prefix.len > job->token_prefix.len ? without_separators(request->channel_prefix) : BYTES_NONE};
    for (size_t i = 0; i < ARRAY_LEN(channels); i++) {
        hide_in_texts(channels[i], token, origin, arena);
        job->hides_operator |= selection_find_name(token, channels[i], 0) != SIZE_MAX;
    }

    for (struct bytes users = request->from_uid, name; selection_next_user(&users, &name);) {
        hide_in_texts(name, token, origin, arena);
        job->hides_operator |= selection_find_name(token, name, 0) != SIZE_MAX;
        if (selection_find_name(job->token_prefix, name, 0) != SIZE_MAX)
            job->token_prefix = BYTES_NONE;
    }
}
