/* SPDX-License-Identifier: Apache-2.0 */
#include "base/consumer.h"

#include "base/utf8.h"

static_assert(1 + CONSUMERS_MAX * (CONSUMER_NAME_MAX_BYTES + 1) <= SELECTION_CONSUMERS_MAX_BYTES,
              "a note has all names");

static bool is_name_byte(uint8_t c, bool is_first)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           (!is_first && (c == '-' || c == '_' || c == '.'));
}

enum err consumer_check_name(struct bytes name, struct why *why)
{
    bool is_valid = name.len > 0 && name.len <= CONSUMER_NAME_MAX_BYTES;
    for (size_t i = 0; is_valid && i < name.len; i++)
        is_valid = is_name_byte(name.data[i], i == 0);
    if (is_valid)
        return OK;
    return why_set(why, ERR_BAD_PARAMETER,
                   "the name of a consumer must have 1 to %d letters, digits, '-', '_' and '.', and begin with a "
                   "letter or a digit",
                   CONSUMER_NAME_MAX_BYTES);
}

enum err consumer_check(const struct consumer *consumer, struct why *why)
{
    struct selection filter = consumer_filter(consumer);
    if (consumer->owner.len > CONSUMER_OWNER_MAX_BYTES || !utf8_is_valid(consumer->owner))
        return why_set(why, ERR_BAD_PARAMETER, "the owner of a consumer is not the name of a token");
    if (!utf8_is_valid(consumer->channel_prefix))
        return why_set(why, ERR_BAD_PARAMETER, "'channel_prefix' must be UTF-8");
    enum err err = consumer_check_name(consumer->name, why);
    return err == OK ? selection_check(&filter, why) : err;
}

void consumer_fields(struct codec *codec, struct consumer *consumer)
{
    codec_block(codec, &consumer->name, CONSUMER_NAME_MAX_BYTES);
    codec_block(codec, &consumer->owner, CONSUMER_OWNER_MAX_BYTES);
    codec_u32(codec, &consumer->channel_types, UINT8_MAX + 1);
    codec_block(codec, &consumer->channel_prefix, CHANNEL_ID_MAX_BYTES);
    CODEC_NUMBERS(codec, &consumer->index);
    codec_check(codec, consumer_check(consumer, NULL) == OK);
}

void consumer_state_fields(struct codec *codec, struct consumer_state *state)
{
    consumer_fields(codec, &state->stated);
    CODEC_NUMBERS(codec, &state->since_index, &state->created_ms, &state->updated_ms);
}

struct selection consumer_filter(const struct consumer *consumer)
{
    return (struct selection){.channel_types = consumer->channel_types, .channel_prefix = consumer->channel_prefix};
}

enum err consumer_check_same(const struct consumer *stored, const struct consumer *stated)
{
    if (stored->owner.len > 0 && stated->owner.len > 0 && !bytes_is_equal(stored->owner, stated->owner) &&
        !MUTANT(consumer_any_owner))
        return ERR_FORBIDDEN;
    bool has_same_filter = stored->channel_types == stated->channel_types &&
                           bytes_is_equal(stored->channel_prefix, stated->channel_prefix);
    return has_same_filter || MUTANT(consumer_any_filter) ? OK : ERR_CONFLICT;
}

static bool reads_selection(const struct consumer *consumer, const struct selection *selection)
{
    struct bytes prefix = consumer->channel_prefix;
    if (consumer->channel_types != 0 && selection->channel_types != 0 &&
        consumer->channel_types != selection->channel_types)
        return false;
    if (selection->channel_id.len > 0)
        return bytes_has_prefix(selection->channel_id, prefix);
    return bytes_has_prefix(selection->channel_prefix, prefix) || bytes_has_prefix(prefix, selection->channel_prefix);
}

bool consumer_reads_channel(const struct consumer *consumer, struct channel channel)
{
    struct selection selection = selection_of_channel(channel);
    return reads_selection(consumer, &selection);
}

static bool is_noted(struct bytes note, struct bytes name)
{
    for (size_t start = 0, end = 0; end < note.len; end++) {
        if (note.data[end] != ' ')
            continue;
        if (bytes_is_equal(bytes_of(note.data + start, end - start), name))
            return true;
        start = end + 1;
    }
    return false;
}

bool consumer_is_concerned(const struct consumer_state *state, const struct selection *selection, uint64_t index)
{
    const struct consumer *consumer = &state->stated;
    if (!reads_selection(consumer, selection))
        return false;
    if (selection->consumers.len == 0 || consumer->channel_prefix.len == 0 ||
        is_noted(selection->consumers, consumer->name))
        return true;
    return state->since_index >= index && state->stated.index < index && !MUTANT(later_consumer_has_no_copy);
}

void consumers_note_readers(const struct consumer_state *items, uint32_t count, struct selection *selection,
                            struct arena *arena)
{
    struct buf note = BUF_INIT;
    buf_put_u8(&note, ' ');
    for (uint32_t i = 0; i < count; i++) {
        const struct consumer *consumer = &items[i].stated;
        if (consumer->channel_prefix.len > 0 && reads_selection(consumer, selection)) {
            buf_append_bytes(&note, consumer->name);
            buf_put_u8(&note, ' ');
        }
    }
    selection->consumers = arena_copy(arena, buf_bytes(&note));
    buf_done(&note);
}
