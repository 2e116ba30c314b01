/* SPDX-License-Identifier: Apache-2.0 */
/* Validates and evaluates selections (selection.h). */
#include "base/selection.h"

#include <stdlib.h>
#include <string.h>

/* Checks the form of from_uid: names of a valid length, in ascending order and without duplicates. */
static enum err check_users(struct bytes users, struct why *why)
{
    struct bytes name, previous = BYTES_NONE;

    /* A separator at the end is followed by an empty name, which the loop below would not see. */
    if (users.len > 0 && users.data[users.len - 1] == SELECTION_SEPARATOR)
        return why_set(why, ERR_BAD_PARAMETER, "'from_uid' has an empty name");

    for (uint32_t count = 1; selection_next_user(&users, &name); count++) {
        bool ascends = bytes_compare(previous, name) < 0; /* false for an empty name too */
        if (count > SELECTION_USERS_MAX || name.len > MESSAGE_FROM_UID_MAX_BYTES || !ascends)
            return why_set(why, ERR_BAD_PARAMETER, "'from_uid' must have at most %d different names of 1 to %d bytes",
                           SELECTION_USERS_MAX, MESSAGE_FROM_UID_MAX_BYTES);
        previous = name;
    }
    return OK;
}

enum err selection_check(const struct selection *selection, struct why *why)
{
    if (selection->withheld != 0)
        return why_set(why, ERR_BAD_PARAMETER, "the selection is that of an ended job, and lacks its names");
    if (selection->channel_id.len > 0 && selection->channel_prefix.len > 0)
        return why_set(why, ERR_BAD_PARAMETER, "'channel_id' and 'channel_prefix' exclude each other");

    /* An access token that is limited to the prefix "shop-" may select the id "shop-1" or the prefix "shop-eu", but not
     * the prefix "sh". Without such a limit, token_prefix is empty, and everything passes. */
    struct bytes id_or_prefix = selection->channel_id.len > 0 ? selection->channel_id : selection->channel_prefix;
    if (!bytes_has_prefix(id_or_prefix, selection->token_prefix))
        return why_set(why, ERR_BAD_PARAMETER, "the selection has channels outside the prefix of its token");

    enum err err = fields_check(selection_fields(selection), why);
    return err == OK ? check_users(selection->from_uid, why) : err;
}

static int compare_names(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

struct bytes selection_join_users(struct bytes *names, uint32_t count, struct arena *arena)
{
    size_t size = 0, len = 0;
    assert(count > 0);
    qsort(names, count, sizeof(*names), compare_names);

    for (uint32_t i = 0; i < count; i++)
        size += names[i].len + 1;

    uint8_t *joined = arena_alloc(arena, size);
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0 && bytes_is_equal(names[i], names[i - 1]))
            continue;
        memcpy(joined + len, names[i].data, names[i].len);
        len += names[i].len;
        joined[len++] = SELECTION_SEPARATOR;
    }

    /* Leave out the separator after the last name. */
    return bytes_of(joined, len - 1);
}

bool selection_next_user(struct bytes *users, struct bytes *ret_name)
{
    if (users->len == 0)
        return false;

    const uint8_t *end = memchr(users->data, SELECTION_SEPARATOR, users->len);
    if (end == NULL) {
        *ret_name = *users;
        *users = BYTES_NONE;
    } else {
        *ret_name = bytes_of(users->data, (size_t)(end - users->data));
        *users = bytes_of(end + 1, users->len - ret_name->len - 1);
    }
    return true;
}

bool selection_has_user(struct bytes users, struct bytes name)
{
    while (users.len > 0) {
        /* The names differ in length, so find the middle one by going back from the middle byte to a name's start. */
        size_t start = users.len / 2;
        while (start > 0 && users.data[start - 1] != SELECTION_SEPARATOR)
            start--;

        /* Split the list in three: the earlier names without their last separator, the middle name, and the later
         * names. */
        struct bytes earlier = bytes_of(users.data, start == 0 ? 0 : start - 1);
        struct bytes later = bytes_of(users.data + start, users.len - start), middle = BYTES_NONE;
        selection_next_user(&later, &middle); /* moves the first name of `later` to `middle` */

        int order = bytes_compare(name, middle);
        if (order == 0)
            return true;
        users = order > 0 ? later : earlier;
    }
    return false;
}

uint32_t selection_count_users(const struct selection *selection)
{
    uint32_t count = 0;
    for (struct bytes users = selection->from_uid, name; selection_next_user(&users, &name);)
        count++;
    return count;
}

bool selection_has_channel(const struct selection *selection, struct channel channel)
{
    return type_filter_matches(selection->channel_type, channel.type) &&
           (selection->channel_id.len == 0 || bytes_is_equal(channel.id, selection->channel_id)) &&
           bytes_has_prefix(channel.id, selection->channel_prefix);
}

/* Clears `name`, a member of the selection. If it was not empty, sets withheld_bit in selection->withheld. */
static void withhold(struct selection *selection, struct bytes *name, uint8_t withheld_bit)
{
    if (name->len > 0)
        selection->withheld |= withheld_bit;
    *name = BYTES_NONE;
}

bool selection_is_in_word(struct bytes id, size_t at)
{
    if (at >= id.len)
        return false;
    uint8_t lower = id.data[at] | 0x20;
    return id.data[at] >= 0x80 || (id.data[at] >= '0' && id.data[at] <= '9') || (lower >= 'a' && lower <= 'z');
}

size_t selection_find_name(struct bytes text, struct bytes name, size_t from)
{
    for (size_t at = from; name.len > 0 && at + name.len <= text.len; at++)
        if (!selection_is_in_word(text, at - 1) && !selection_is_in_word(text, at + name.len) &&
            memcmp(text.data + at, name.data, name.len) == 0)
            return at;
    return SIZE_MAX;
}

bool selection_forgets(const struct selection *selection, struct channel channel, bool has_settings)
{
    if (selection->forget_channels || selection->from_uid.len == 0)
        return true;
    if (has_settings)
        return false;

    bool ret = false;
    for (struct bytes users = selection->from_uid, name; !ret && selection_next_user(&users, &name);)
        ret = selection_find_name(channel.id, name, 0) != SIZE_MAX;
    return ret;
}

void selection_withhold(struct selection *selection)
{
    withhold(selection, &selection->from_uid, SELECTION_FROM_UID);
    withhold(selection, &selection->channel_id, SELECTION_CHANNEL_ID);

    /* Below level 3, only a prefix goes that may be the whole name of a channel which the job or its case forgets. */
    if (selection->has_level_3 || selection->forget_channels || selection->case_id.len > 0)
        withhold(selection, &selection->channel_prefix, SELECTION_CHANNEL_PREFIX);
}

bool selection_loses_channel_names(const struct selection *selection)
{
    struct selection copy = *selection;
    selection_withhold(&copy);
    return (copy.withheld & (SELECTION_CHANNEL_ID | SELECTION_CHANNEL_PREFIX)) != 0;
}
