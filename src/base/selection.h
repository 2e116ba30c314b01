/* SPDX-License-Identifier: Apache-2.0 */
/* The messages that a job deletes, or that a query counts or exports: those that meet all conditions that are set.
 * Thread: any. */
#ifndef BASE_SELECTION_H
#define BASE_SELECTION_H

#include "base/message.h"

enum {
    SELECTION_USERS_MAX = 1000,
    SELECTION_USERS_MAX_BYTES = 64 * 1024, /* of their names together */
    SELECTION_HASH_DIGITS = 64,
    SELECTION_SEPARATOR = '\n' /* no name of a user has a control character */
};

/* Conditions that are names. */
enum { SELECTION_FROM_UID = 1, SELECTION_CHANNEL_ID = 2, SELECTION_CHANNEL_PREFIX = 4, SELECTION_NAMES = 7 };

struct selection {
    struct bytes from_uid;  /* only messages of these users: their names, ascending, with separators between them */
    uint64_t before_ms;     /* only messages from before this time; 0: all */
    uint32_t channel_types; /* only channels of this type, plus 1; 0: all */
    struct bytes channel_prefix; /* only channels whose ids begin so */
    struct bytes channel_id;     /* only channels with this id; not together with channel_prefix */
    bool forget_channels;        /* a job also removes the channels and their names */
    uint8_t withheld;            /* conditions that selection_withhold has removed. With one, it must not select */
    struct bytes names_hash;     /* of a job: from certificate_hash_names. It stays when the names are withheld */
};

static inline struct fields selection_fields(const struct selection *selection)
{
    static const struct field table[] = {
        {"from_uid", FIELD_BYTES, FIELD_AT(selection, from_uid), SELECTION_USERS_MAX_BYTES},
        {"before", FIELD_NUMBER, FIELD_AT(selection, before_ms), UINT64_MAX},
        {"channel_types", FIELD_NUMBER, FIELD_AT(selection, channel_types), UINT8_MAX + 1},
        {"channel_prefix", FIELD_BYTES, FIELD_AT(selection, channel_prefix), CHANNEL_ID_MAX_BYTES},
        {"channel_id", FIELD_BYTES, FIELD_AT(selection, channel_id), CHANNEL_ID_MAX_BYTES},
        {"forget_channels", FIELD_NUMBER, FIELD_AT(selection, forget_channels), 1},
        {"withheld", FIELD_NUMBER, FIELD_AT(selection, withheld), SELECTION_NAMES},
        {"names_hash", FIELD_BYTES, FIELD_AT(selection, names_hash), SELECTION_HASH_DIGITS},
    };
    return (struct fields){table, ARRAY_LEN(table), (void *)selection};
}

/* Checks the limits, the form of from_uid, and that nothing is withheld. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err selection_check(const struct selection *selection, struct why *why);
/* Makes a from_uid of at least one name, in arena. Sorts names, and leaves out repeated ones. */
struct bytes selection_join_users(struct bytes *names, uint32_t count, struct arena *arena);
/* Takes the first name from *users, which begins as a copy of from_uid. Returns false if there is none. */
bool selection_next_user(struct bytes *users, struct bytes *ret_name);
uint32_t selection_count_users(const struct selection *selection);
bool selection_has_channel(const struct selection *selection, struct channel channel);
/* Selects one channel. Without an id, which a forgotten one lacks, it selects all of the type. */
static inline struct selection selection_of_channel(struct channel channel)
{
    return (struct selection){.channel_types = channel.type + 1u, .channel_id = channel.id};
}
/* Removes what an ended job must not keep: the users, the id of the channel, and the prefix of forgotten channels. */
void selection_withhold(struct selection *selection);

#endif
