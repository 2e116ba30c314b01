/* SPDX-License-Identifier: Apache-2.0 */
/* A selection (in the API: a selector) describes the messages that a delete job removes, or that a query counts or
 * exports. A message is selected if it meets all conditions that are set. Thread: any. */
#ifndef BASE_SELECTION_H
#define BASE_SELECTION_H

#include "base/message.h"

enum {
    SELECTION_USERS_MAX = 1000,
    SELECTION_USERS_MAX_BYTES = 64 * 1024, /* total length of the users' names */
    SELECTION_HASH_DIGITS = 64,
    SELECTION_CASE_DIGITS = 32,
    SELECTION_UNMATCHED_MAX_BYTES = SELECTION_USERS_MAX / 8,
    SELECTION_SEPARATOR = '\n' /* separates names in from_uid; a name cannot contain a control character */
};

/* The bits of selection.withheld, one for each condition that contains a name. */
enum { SELECTION_FROM_UID = 1, SELECTION_CHANNEL_ID = 2, SELECTION_CHANNEL_PREFIX = 4, SELECTION_NAMES = 7 };

/* Matches the channels of one type, or of all types. A zeroed filter matches all. Use the functions below. */
struct type_filter {
    uint32_t encoded; /* as all formats store the filter: 0 for all types, else the type plus 1 */
};
enum { CHANNEL_TYPE_ANY = -1, TYPE_FILTER_ENCODED_MAX = UINT8_MAX + 1 };

/* Returns the filter for a type from 0 to 255, or for CHANNEL_TYPE_ANY. */
static inline struct type_filter type_filter_of(int type)
{
    return (struct type_filter){(uint32_t)(type + 1)};
}
/* Returns the type, or CHANNEL_TYPE_ANY. */
static inline int type_filter_get(struct type_filter filter)
{
    return (int)filter.encoded - 1;
}
static inline bool type_filter_is_set(struct type_filter filter)
{
    return type_filter_get(filter) != CHANNEL_TYPE_ANY;
}
static inline bool type_filter_matches(struct type_filter filter, uint8_t type)
{
    return !type_filter_is_set(filter) || type_filter_get(filter) == type;
}

struct selection {
    struct bytes from_uid; /* only messages of these users: their names, ascending, with separators between them */
    uint64_t since_ms;     /* only messages from this time on; 0: all */
    uint64_t before_ms;    /* only messages from before this time; 0: all */
    struct type_filter channel_type; /* only channels of this type */
    struct bytes channel_prefix;     /* only channels whose ids have this prefix */
    struct bytes channel_id;         /* only channels with this id; not together with channel_prefix */
    bool forget_channels;            /* a job also removes the channels and their names */
    /* The conditions that selection_withhold has removed, as SELECTION_* bits. If any bit is set, the selection
     * would match too much, and must not be used to select messages. */
    uint8_t withheld;
    /* for a job: a salted hash of the names (certificate_hash_names); selection_withhold keeps it */
    struct bytes names_hash;
    /* For a job of a limited token: the token's prefix, with which every selected channel id begins. selection_withhold
     * keeps it, so that an ended job does not wait for the consumers of other prefixes. */
    struct bytes token_prefix;
    /* For a job whose channel id or prefix selection_withhold will remove: the ids of the consumers that this id or
     * prefix excluded when the job began (consumers_list_foreign). selection_withhold keeps them. */
    struct bytes foreign_consumers;
    /* A *case* erases a person with two jobs: one for the user's messages, and one for all messages in the user's own
     * channels. Both have the same case_id, a salted hash of their request. It needs feature level 2. */
    struct bytes case_id;
    /* For a job: a bit for each name that had no selected message just before it began (user_list.h). Empty: that is
     * not known. It needs feature level 2. */
    struct bytes unmatched_users;
    /* The job began at feature level 3. It then withholds its prefix in any case, forgets no shared channel because
     * of its name (selection_spares_shared), and extends its marks over late messages (msg/marks.h). */
    bool has_level_3;
    bool hides_operator; /* level 3: the name of the job's token has one of the job's names, and must not be shown */
};

/* Returns the table of the selection's members (fields.h). Their order is part of the stored format. */
static inline struct fields selection_fields(const struct selection *selection)
{
    static const struct field table[] = {
        {"from_uid", FIELD_BYTES, FIELD_AT(selection, from_uid), SELECTION_USERS_MAX_BYTES},
        {"before", FIELD_NUMBER, FIELD_AT(selection, before_ms), UINT64_MAX},
        {"channel_types", FIELD_NUMBER, FIELD_AT(selection, channel_type.encoded), TYPE_FILTER_ENCODED_MAX},
        {"channel_prefix", FIELD_BYTES, FIELD_AT(selection, channel_prefix), CHANNEL_ID_MAX_BYTES},
        {"channel_id", FIELD_BYTES, FIELD_AT(selection, channel_id), CHANNEL_ID_MAX_BYTES},
        {"forget_channels", FIELD_NUMBER, FIELD_AT(selection, forget_channels), 1},
        {"withheld", FIELD_NUMBER, FIELD_AT(selection, withheld), SELECTION_NAMES},
        {"names_hash", FIELD_BYTES, FIELD_AT(selection, names_hash), SELECTION_HASH_DIGITS},
        {"token_prefix", FIELD_BYTES, FIELD_AT(selection, token_prefix), CHANNEL_ID_MAX_BYTES},
        {"foreign_consumers", FIELD_BYTES, FIELD_AT(selection, foreign_consumers), FOREIGN_CONSUMERS_MAX_BYTES},
        {"since", FIELD_NUMBER, FIELD_AT(selection, since_ms), UINT64_MAX},
        {"case_id", FIELD_BYTES, FIELD_AT(selection, case_id), SELECTION_CASE_DIGITS},
        {"unmatched_users", FIELD_BYTES, FIELD_AT(selection, unmatched_users), SELECTION_UNMATCHED_MAX_BYTES},
        {"has_level_3", FIELD_NUMBER, FIELD_AT(selection, has_level_3), 1},
        {"hides_operator", FIELD_NUMBER, FIELD_AT(selection, hides_operator), 1},
    };
    return (struct fields){table, ARRAY_LEN(table), (void *)selection};
}

/* Returns whether the selection leaves out messages because of their time. It then never covers a whole user. */
static inline bool selection_has_times(const struct selection *selection)
{
    return selection->since_ms != 0 || selection->before_ms != 0;
}

/* Whether an erasure with this selection has marks (mark.h). One that names neither users nor channels keeps its
 * conditions in its job. */
static inline bool selection_leaves_marks(const struct selection *selection)
{
    return selection->from_uid.len > 0 || selection->channel_id.len > 0 || selection->channel_prefix.len > 0;
}

/* Checks the limits, the form of from_uid and token_prefix, and that nothing is withheld.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err selection_check(const struct selection *selection, struct why *why);
/* Builds a from_uid value in arena from one or more names. Sorts the array `names`, and leaves out duplicates. */
struct bytes selection_join_users(struct bytes *names, uint32_t count, struct arena *arena);
/* Iterates over the names in from_uid: removes the first name from *users, which starts as a copy of from_uid.
 * Returns false if no name is left. */
bool selection_next_user(struct bytes *users, struct bytes *ret_name);
/* Returns whether a from_uid value has this name. It is a binary search. */
bool selection_has_user(struct bytes users, struct bytes name);
uint32_t selection_count_users(const struct selection *selection);
/* Returns whether the channel meets the selection's conditions on type, id and prefix. */
bool selection_has_channel(const struct selection *selection, struct channel channel);
/* Whether the id has a letter or a digit at this offset, which may be outside it. All that is not ASCII counts as one. */
bool selection_is_in_word(struct bytes id, size_t at);
/* Returns the first offset from `from` on at which the text has the name as a whole part, or SIZE_MAX. "ann" is one in
 * "acme/ann/7" and in "dm-ann", but not in "anna". */
size_t selection_find_name(struct bytes text, struct bytes name, size_t from);
/* Returns whether a job that forgets channels at all forgets this one, if it is selected and empty. With users
 * but no forget_channels, that is a channel whose id has the name of a selected user as a whole part. The match can be an
 * accident, so a channel stays if it has_settings, which are limits of its own or a legal hold: they protect what
 * others write there later. */
bool selection_forgets(const struct selection *selection, struct channel channel, bool has_settings);
/* Whether a channel stays in spite of selection_forgets if the index of users has a user for it who is not selected.
 * No name can tell the channel "room-7" of the user 7 from the seventh room, but its writers can. */
static inline bool selection_spares_shared(const struct selection *selection)
{
    return selection->has_level_3 && selection->from_uid.len > 0 && !selection->forget_channels;
}
static inline struct selection selection_of_channel(struct channel channel)
{
    return (struct selection){.channel_type = type_filter_of(channel.type), .channel_id = channel.id};
}
/* Returns a selection for the channel of a delete record. If that channel is forgotten, its id is empty, and `trace`
 * has what is still known about it. The selection then has all channels that it may have been, so pass it only to
 * consumer_is_concerned. */
static inline struct selection selection_of_record(struct channel channel, struct channel_trace trace)
{
    struct selection ret = selection_of_channel(channel);
    ret.token_prefix = trace.token_prefix;
    ret.foreign_consumers = trace.foreign_consumers;
    return ret;
}
/* Removes the names that a finished job must not keep, because they can be personal data: the users, the channel id,
 * and the channel prefix. Records them in `withheld`. */
void selection_withhold(struct selection *selection);
/* Returns whether selection_withhold removes, or has removed, the channel id or the prefix. */
bool selection_loses_channel_names(const struct selection *selection);

#endif
