/* SPDX-License-Identifier: Apache-2.0 */
/* What slot 0 knows about the copies of messages that Lethe's tools keep outside the cluster: the backups of a
 * schedule, and the old data that a restore has set aside. No purge reaches them, so certificates wait for them.
 * Thread: any. */
#ifndef BASE_OUTSIDE_H
#define BASE_OUTSIDE_H

#include "base/codec.h"

enum { OUTSIDE_KEPT_DAYS_MAX = 36500, OUTSIDE_PLACE_MAX_BYTES = 4096 };

/* In the cluster with the id `cluster`, backups know of all entries of slot i up to the log index indexes[i]. */
struct saved_slots {
    uint64_t cluster;
    const uint64_t *indexes; /* borrowed */
    uint32_t slots_count;    /* at most SLOTS_MAX; slots beyond it have the index 0 */
};

/* Level 3. Stamps tie the backups in a place to the history of this cluster. The cluster issues one after each
 * download, and it is stored with that backup. So a place continues the schedule only if its highest stamp is between
 * `saved` and `issued`. A run that is killed at any step leaves it there. A lower one shows that the place has lost
 * backups, and a higher one that the cluster has lost what a backup has.
 *
 * Stamps rise, and follow the time, so that a cluster that was set back does not issue the same ones again. 0: none. */
struct stamps {
    uint64_t cluster; /* that has issued them. They do not count after a restore */
    uint64_t issued;  /* the last one */
    uint64_t saved;   /* the highest one whose backup has released certificates */
};

/* All zero: there are no such copies. That is the only state below feature level 2. */
struct outside {
    bool has_schedule;
    uint64_t place;      /* a hash of the name of the place where the schedule keeps its backups */
    uint32_t kept_days;  /* for how long the schedule keeps its backups */
    uint64_t changed_ms; /* when the schedule last saved a backup, or else began. Only shown; it decides nothing */
    struct saved_slots saved;
    struct stamps stamps;
    bool has_old_data;
};

enum outside_step {
    OUTSIDE_START_SCHEDULE, /* if there is a schedule in this place, only sets its kept_days */
    OUTSIDE_SAVED,          /* the schedule has saved a backup. Does nothing without a schedule in this place */
    OUTSIDE_END_SCHEDULE,
    OUTSIDE_OLD_DATA_ERASED,
    OUTSIDE_ISSUE_STAMP,   /* level 3: START_SCHEDULE, and a new stamp if the schedule is in this place */
    OUTSIDE_SAVED_STAMPED, /* level 3: SAVED. Does nothing if the stamp is higher than all that were issued */
    OUTSIDE_STEPS
};

struct outside_change {
    enum outside_step step;
    uint32_t kept_days;       /* START_SCHEDULE */
    struct saved_slots saved; /* SAVED; ISSUE_STAMP has only its cluster */
    uint64_t place;           /* both. A backup elsewhere must not count: a restore from the schedule's would lack it */
    uint64_t stamp;           /* SAVED_STAMPED */
};

void outside_fields(struct codec *codec, struct outside *outside);
void outside_change_fields(struct codec *codec, struct outside_change *change);
/* Applies the change of a log entry with this time. The result may borrow from `change` and from arena. */
void outside_apply(struct outside *outside, const struct outside_change *change, uint64_t time_ms, struct arena *arena);

static inline bool outside_is_empty(const struct outside *outside)
{
    return !outside->has_schedule && !outside->has_old_data;
}

/* Returns the stamps of this cluster. They are 0 if it has issued none. */
struct stamps outside_stamps(const struct outside *outside, uint64_t cluster);
/* Returns whether the schedule has saved a backup of this cluster. A restore gives the cluster a new id. */
bool outside_has_backup(const struct outside *outside, uint64_t cluster);
/* Returns the log index up to which the schedule's backups know of a slot's deletes. Without a schedule, there is no
 * backup to wait for, and that is UINT64_MAX. */
uint64_t outside_saved_index(const struct outside *outside, uint64_t cluster, uint32_t slot);
/* Returns the log index up to which neither backups nor old data keep a slot's deletes from being certified. */
uint64_t outside_released_index(const struct outside *outside, uint64_t cluster, uint32_t slot);

#endif
