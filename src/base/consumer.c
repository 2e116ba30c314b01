/* SPDX-License-Identifier: Apache-2.0 */
/* Validates, encodes and compares the records that describe consumers, and finds out which deletes concern a
 * consumer. */
#include "base/consumer.h"

#include "base/hash.h"
#include "base/utf8.h"

static bool is_name_byte(uint8_t c, bool is_first)
{
    bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
    bool is_digit = c >= '0' && c <= '9';
    bool is_punctuation = c == '-' || c == '_' || c == '.';
    return is_letter || is_digit || (is_punctuation && !is_first);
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

static void index_fields(struct codec *codec, uint64_t *index)
{
    CODEC_NUMBERS(codec, index);
}

uint64_t consumer_resume_index(const struct consumer *consumer, uint32_t slot)
{
    if (slot >= consumer->slots_count)
        return 0;
    return (consumer->resume_indexes != NULL ? consumer->resume_indexes : consumer->indexes)[slot];
}

static bool is_held_back(const struct consumer *consumer)
{
    for (uint32_t slot = 0; slot < consumer->slots_count; slot++)
        if (consumer_resume_index(consumer, slot) != consumer->indexes[slot])
            return true;
    return false;
}

static void resume_fields(struct codec *codec, struct consumer *consumer)
{
    uint32_t count = consumer->slots_count;
    CODEC_ARRAY(codec, consumer->resume_indexes, count, SLOTS_MAX, index_fields);
    codec_check(codec, count == consumer->slots_count && is_held_back(consumer));
    for (uint32_t slot = 0; slot < count && !codec->in.failed; slot++)
        codec_check(codec, consumer->resume_indexes[slot] <= consumer->indexes[slot]);
}

void consumer_fields(struct codec *codec, struct consumer *consumer)
{
    codec_block(codec, &consumer->name, CONSUMER_NAME_MAX_BYTES);
    codec_block(codec, &consumer->owner, CONSUMER_OWNER_MAX_BYTES);

    /* The number of the type also says whether resume_indexes follow. */
    enum { HAS_RESUME = TYPE_FILTER_ENCODED_MAX + 1 };
    uint32_t type = 0;
    if (!codec_is_reading(codec))
        type = consumer->channel_type.encoded + (is_held_back(consumer) ? HAS_RESUME : 0);
    codec_u32(codec, &type, HAS_RESUME + TYPE_FILTER_ENCODED_MAX);
    if (codec_is_reading(codec)) {
        consumer->channel_type.encoded = type % HAS_RESUME;
        consumer->resume_indexes = NULL;
    }
    codec_block(codec, &consumer->channel_prefix, CHANNEL_ID_MAX_BYTES);

    CODEC_NUMBERS(codec, &consumer->cluster);
    CODEC_ARRAY(codec, consumer->indexes, consumer->slots_count, SLOTS_MAX, index_fields);
    if (type >= HAS_RESUME)
        resume_fields(codec, consumer);
    codec_check(codec, consumer_check(consumer, /* why */ NULL) == OK);
}

static void state_fields(struct codec *codec, struct consumer_state *state)
{
    consumer_fields(codec, &state->stated);
    CODEC_NUMBERS(codec, &state->since_index, &state->created_ms, &state->updated_ms);
}

void consumers_fields(struct codec *codec, struct consumers *consumers)
{
    /* The form of feature level 1 begins with run_after. A number that is no log index says that `outside` precedes it. */
    const uint64_t outside_follows = UINT64_MAX;
    uint64_t first = 0;
    if (!codec_is_reading(codec))
        first = outside_is_empty(&consumers->outside) ? consumers->run_after : outside_follows;
    CODEC_NUMBERS(codec, &first);

    if (first == outside_follows) {
        outside_fields(codec, &consumers->outside);
        codec_check(codec, !outside_is_empty(&consumers->outside));
        CODEC_NUMBERS(codec, &consumers->run_after);
    } else if (codec_is_reading(codec)) {
        consumers->run_after = first;
        consumers->outside = (struct outside){0};
    }

    CODEC_NUMBERS(codec, &consumers->run_last);
    CODEC_ARRAY(codec, consumers->items, consumers->count, CONSUMERS_MAX, state_fields);

    /* The names must ascend, so that none comes twice. */
    for (uint32_t i = 1; i < consumers->count; i++)
        codec_check(codec, bytes_compare(consumers->items[i - 1].stated.name, consumers->items[i].stated.name) < 0);
}

struct selection consumer_filter(const struct consumer *consumer)
{
    return (struct selection){.channel_type = consumer->channel_type, .channel_prefix = consumer->channel_prefix};
}

enum consumer_outcome consumer_check_same(const struct consumer *stored, const struct consumer *stated)
{
    if (stored->owner.len > 0 && stated->owner.len > 0 && !bytes_is_equal(stored->owner, stated->owner))
        return CONSUMER_OTHER_OWNER;
    bool has_same_filter = type_filter_get(stored->channel_type) == type_filter_get(stated->channel_type) &&
                           bytes_is_equal(stored->channel_prefix, stated->channel_prefix);
    return has_same_filter ? CONSUMER_ACCEPTED : CONSUMER_OTHER_FILTER;
}

uint64_t consumer_id(const struct consumer_state *state)
{
    /* The id is a hash of the cluster id and of the log index at which the consumer began. That pair is unique,
     * because one log entry creates at most one consumer. The cluster id is hashed in little-endian order, so that
     * all machines get the same result. */
    uint8_t cluster[sizeof(uint64_t)];
    for (size_t i = 0; i < sizeof(cluster); i++)
        cluster[i] = (uint8_t)(state->stated.cluster >> 8 * i);
    return hash64_of_pair(state->since_index, bytes_of(cluster, sizeof(cluster)));
}

/* Whether a channel of the selection can have an id that begins with `prefix`. */
static bool prefix_overlaps_selection(struct bytes prefix, const struct selection *selection)
{
    if (selection->channel_id.len > 0)
        return bytes_has_prefix(selection->channel_id, prefix);

    /* All channel ids of the selection begin with `known`: its own prefix, or else the one to which the access token of
     * its request is limited. An id can have both prefixes only if one begins with the other, like "ro" and "room". */
    struct bytes known = selection->channel_prefix.len > 0 ? selection->channel_prefix : selection->token_prefix;
    return bytes_has_prefix(known, prefix) || bytes_has_prefix(prefix, known);
}

struct bytes consumers_list_foreign(const struct consumers *consumers, const struct selection *selection,
                                    struct arena *arena)
{
    static_assert(CONSUMERS_MAX * sizeof(uint64_t) <= FOREIGN_CONSUMERS_MAX_BYTES, "all consumers fit");
    struct buf ids = BUF_INIT;
    for (uint32_t i = 0; i < consumers->count; i++)
        if (!prefix_overlaps_selection(consumers->items[i].stated.channel_prefix, selection))
            buf_put_le64(&ids, consumer_id(&consumers->items[i]));

    struct bytes ret = arena_copy(arena, buf_bytes(&ids));
    buf_done(&ids);
    return ret;
}

/* Returns whether the selection lists the consumer with this id as foreign. The list has 8 bytes for each id. */
static bool is_foreign(uint64_t id, const struct selection *selection)
{
    for (struct reader ids = reader_of(selection->foreign_consumers); reader_left(&ids) >= sizeof(id);)
        if (reader_le64(&ids) == id)
            return true;
    return false;
}

bool consumer_is_concerned(struct selection filter, uint64_t id, const struct selection *selection)
{
    if (type_filter_is_set(filter.channel_type) &&
        !type_filter_matches(selection->channel_type, (uint8_t)type_filter_get(filter.channel_type)))
        return false;
    return prefix_overlaps_selection(filter.channel_prefix, selection) && !is_foreign(id, selection);
}

uint64_t consumer_confirmed(const struct consumer *consumer, uint64_t cluster, uint32_t slot)
{
    bool is_of_cluster = consumer->cluster == cluster;
    return is_of_cluster && slot < consumer->slots_count ? consumer->indexes[slot] : 0;
}

struct consumer_progress consumer_progress_in(const struct consumer_state *state, uint64_t cluster, uint32_t slot)
{
    const struct consumer *consumer = &state->stated;
    return (struct consumer_progress){consumer->channel_type, consumer->channel_prefix,
                                      consumer_confirmed(consumer, cluster, slot), consumer_id(state)};
}
