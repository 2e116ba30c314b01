/* SPDX-License-Identifier: Apache-2.0 */
/* Validates, encodes, adds and removes legal holds, and finds the one that covers a channel. */
#include "base/hold.h"

#include "base/consumer.h"
#include "base/utf8.h"

static_assert((int)HOLD_NAME_MAX_BYTES == (int)CONSUMER_NAME_MAX_BYTES, "one check serves both");

enum err hold_check_name(struct bytes name, struct why *why)
{
    /* The names of holds and of consumers have the same form. Only the text of the error differs. */
    if (consumer_check_name(name, NULL) == OK)
        return OK;
    return why_set(why, ERR_BAD_PARAMETER,
                   "the name of a hold must have 1 to %d letters, digits, '-', '_' and '.', and begin with a letter "
                   "or a digit",
                   HOLD_NAME_MAX_BYTES);
}

struct selection hold_filter(const struct hold *hold)
{
    return (struct selection){
        .channel_type = hold->channel_type, .channel_prefix = hold->channel_prefix, .channel_id = hold->channel_id};
}

static bool is_valid_text(struct bytes text)
{
    return text.len <= DELETE_TEXT_MAX_BYTES && utf8_is_valid(text);
}

enum err hold_check(const struct hold *hold, struct why *why)
{
    struct selection filter = hold_filter(hold);
    if (hold->reason.len == 0)
        return why_set(why, ERR_BAD_PARAMETER, "a hold needs a 'reason'");
    if (!is_valid_text(hold->reason) || !is_valid_text(hold->operator_name))
        return why_set(why, ERR_BAD_PARAMETER, "'reason' and 'operator' must be UTF-8 of at most %d bytes",
                       DELETE_TEXT_MAX_BYTES);
    if (!utf8_is_valid(hold->channel_prefix) || !utf8_is_valid(hold->channel_id))
        return why_set(why, ERR_BAD_PARAMETER, "'channel_prefix' and 'channel_id' must be UTF-8");

    enum err err = hold_check_name(hold->name, why);
    return err == OK ? selection_check(&filter, why) : err;
}

enum err holds_check(const struct holds *holds, struct why *why)
{
    if (holds->count > HOLDS_MAX)
        return why_set(why, ERR_BAD_PARAMETER, "too many holds");

    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < holds->count; i++) {
        err = hold_check(&holds->items[i], why);
        if (err == OK && i > 0 && bytes_compare(holds->items[i - 1].name, holds->items[i].name) >= 0)
            err = why_set(why, ERR_BAD_PARAMETER, "the holds are not in the order of their names");
    }
    return err;
}

static void hold_fields(struct codec *codec, struct hold *hold)
{
    codec_block(codec, &hold->name, HOLD_NAME_MAX_BYTES);
    codec_u32(codec, &hold->channel_type.encoded, TYPE_FILTER_ENCODED_MAX);
    codec_block(codec, &hold->channel_prefix, CHANNEL_ID_MAX_BYTES);
    codec_block(codec, &hold->channel_id, CHANNEL_ID_MAX_BYTES);
    codec_block(codec, &hold->reason, DELETE_TEXT_MAX_BYTES);
    codec_block(codec, &hold->operator_name, DELETE_TEXT_MAX_BYTES);
    CODEC_NUMBERS(codec, &hold->set_ms, &hold->revision);
}

void holds_fields(struct codec *codec, struct holds *holds)
{
    CODEC_ARRAY(codec, holds->items, holds->count, HOLDS_MAX, hold_fields);
}

uint32_t holds_find(const struct holds *holds, struct bytes name, bool *ret_exists)
{
    uint32_t at = 0;
    while (at < holds->count && bytes_compare(holds->items[at].name, name) < 0)
        at++;
    *ret_exists = at < holds->count && bytes_is_equal(holds->items[at].name, name);
    return at;
}

struct holds holds_with(const struct holds *holds, const struct hold *added, struct arena *arena)
{
    bool exists;
    uint32_t at = holds_find(holds, added->name, &exists);
    assert(!exists);
    assert(holds->count < HOLDS_MAX);

    struct hold *items = arena_alloc(arena, (holds->count + 1) * sizeof(*items));
    for (uint32_t i = 0; i < holds->count; i++)
        items[i < at ? i : i + 1] = holds->items[i];
    items[at] = *added;
    return (struct holds){items, holds->count + 1};
}

struct holds holds_without(const struct holds *holds, uint32_t at, struct arena *arena)
{
    assert(at < holds->count);
    struct hold *items = arena_alloc(arena, holds->count * sizeof(*items));
    for (uint32_t i = 0; i + 1 < holds->count; i++)
        items[i] = holds->items[i < at ? i : i + 1];
    return (struct holds){items, holds->count - 1};
}

const struct hold *holds_covering(const struct holds *holds, struct channel channel)
{
    for (uint32_t i = 0; i < holds->count; i++) {
        struct selection filter = hold_filter(&holds->items[i]);
        if (selection_has_channel(&filter, channel))
            return &holds->items[i];
    }
    return NULL;
}
