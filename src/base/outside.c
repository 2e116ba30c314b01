/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and changes the record of the copies outside the cluster, and finds out which deletes wait for them. */
#include "base/outside.h"

static void index_field(struct codec *codec, uint64_t *index)
{
    CODEC_NUMBERS(codec, index);
}

static void coverage_fields(struct codec *codec, struct saved_slots *coverage)
{
    CODEC_NUMBERS(codec, &coverage->cluster);
    CODEC_ARRAY(codec, coverage->indexes, coverage->slots_count, SLOTS_MAX, index_field);
}

void outside_fields(struct codec *codec, struct outside *outside)
{
    enum { NO_SCHEDULE, SCHEDULE, STAMPED_SCHEDULE, FORMS };
    uint8_t form = NO_SCHEDULE;
    if (!codec_is_reading(codec) && outside->has_schedule)
        form = outside->stamps.issued != 0 ? STAMPED_SCHEDULE : SCHEDULE;
    CODEC_ENUM(codec, form, FORMS);
    if (codec_is_reading(codec)) {
        outside->has_schedule = form != NO_SCHEDULE;
        outside->stamps = (struct stamps){0};
    }
    if (form == STAMPED_SCHEDULE) {
        CODEC_NUMBERS(codec, &outside->stamps.cluster, &outside->stamps.issued, &outside->stamps.saved);
        codec_check(codec, outside->stamps.issued != 0);
    }

    codec_u32(codec, &outside->kept_days, OUTSIDE_KEPT_DAYS_MAX);
    CODEC_NUMBERS(codec, &outside->place, &outside->changed_ms);
    coverage_fields(codec, &outside->saved);
    codec_bool(codec, &outside->has_old_data);
}

void outside_change_fields(struct codec *codec, struct outside_change *change)
{
    CODEC_ENUM(codec, change->step, OUTSIDE_STEPS);
    codec_u32(codec, &change->kept_days, OUTSIDE_KEPT_DAYS_MAX);
    coverage_fields(codec, &change->saved);
    CODEC_NUMBERS(codec, &change->place);
    if (change->step == OUTSIDE_SAVED_STAMPED)
        CODEC_NUMBERS(codec, &change->stamp);
    else if (codec_is_reading(codec))
        change->stamp = 0;
}

/* The log indexes of another cluster mean nothing in this one. */
static uint64_t covered_index(const struct saved_slots *coverage, uint64_t cluster, uint32_t slot)
{
    return coverage->cluster == cluster && slot < coverage->slots_count ? coverage->indexes[slot] : 0;
}

/* Never lowers an index: a slow full backup can end after a newer differential one, and a restore uses both. */
static struct saved_slots add_backup(const struct saved_slots *earlier, struct saved_slots backup, struct arena *arena)
{
    uint64_t *indexes = arena_alloc(arena, backup.slots_count * sizeof(*indexes));
    for (uint32_t slot = 0; slot < backup.slots_count; slot++)
        indexes[slot] = MAX(backup.indexes[slot], covered_index(earlier, backup.cluster, slot));
    backup.indexes = indexes;
    return backup;
}

struct stamps outside_stamps(const struct outside *outside, uint64_t cluster)
{
    return outside->stamps.cluster == cluster ? outside->stamps : (struct stamps){.cluster = cluster};
}

void outside_apply(struct outside *outside, const struct outside_change *change, uint64_t time_ms, struct arena *arena)
{
    switch (change->step) {
    case OUTSIDE_START_SCHEDULE:
    case OUTSIDE_ISSUE_STAMP:
        if (!outside->has_schedule) {
            outside->has_schedule = true;
            outside->place = change->place;
            outside->changed_ms = time_ms;
        }
        if (outside->place != change->place)
            break;
        outside->kept_days = change->kept_days;
        if (change->step == OUTSIDE_ISSUE_STAMP) {
            outside->stamps = outside_stamps(outside, change->saved.cluster);
            outside->stamps.issued = MAX(outside->stamps.issued + 1, time_ms);
        }
        break;
    case OUTSIDE_SAVED:
    case OUTSIDE_SAVED_STAMPED:
        if (outside->has_schedule && outside->place == change->place && change->stamp <= outside->stamps.issued) {
            outside->stamps.saved = MAX(outside->stamps.saved, change->stamp);
            outside->saved = add_backup(&outside->saved, change->saved, arena);
            outside->changed_ms = time_ms;
        }
        break;
    case OUTSIDE_END_SCHEDULE:
        *outside = (struct outside){.has_old_data = outside->has_old_data};
        break;
    case OUTSIDE_OLD_DATA_ERASED:
        outside->has_old_data = false;
        break;
    case OUTSIDE_STEPS:
        assert(!"a change without a step");
    }
}

bool outside_has_backup(const struct outside *outside, uint64_t cluster)
{
    return outside->saved.slots_count > 0 && outside->saved.cluster == cluster;
}

uint64_t outside_saved_index(const struct outside *outside, uint64_t cluster, uint32_t slot)
{
    return outside->has_schedule ? covered_index(&outside->saved, cluster, slot) : UINT64_MAX;
}

uint64_t outside_released_index(const struct outside *outside, uint64_t cluster, uint32_t slot)
{
    return outside->has_old_data ? 0 : outside_saved_index(outside, cluster, slot);
}
