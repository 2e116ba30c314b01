/* SPDX-License-Identifier: Apache-2.0 */
/* Reads one slot of the later backups, which say what was erased since the other sources, and notes their damage. */
#include "restore/restoring.h"

/* A rows_taker that passes rows to fill->later, and reports progress. */
static enum err add_to_later(void *arg, struct bytes rows, struct why *why)
{
    struct fill *fill = arg;
    enum err err = msg_later_add(fill->later, rows, why);
    return err == OK ? report_progress(fill->restore, why) : err;
}

static void note_attempt(struct later_versions *versions, struct version version, bool has_catalog)
{
    struct version *newest = has_catalog ? &versions->newest : &versions->damaged;
    if (pos_is_newer(version.pos, newest->pos))
        newest->pos = version.pos;
    if (has_catalog)
        newest->known_ms = MAX(newest->known_ms, version.known_ms);
    versions->has_catalog |= has_catalog;
    versions->highest.term = MAX(versions->highest.term, version.pos.term);
    versions->highest.index = MAX(versions->highest.index, version.pos.index);
}

static enum err read_attempt(struct fill *fill, struct file *file, struct later_versions *versions, struct why *why)
{
    struct restore *restore = fill->restore;
    struct slot_attempt attempt = {.version = version_of(file), .feeds_merge = true};
    enum err err = accept_level(restore, &file->state->head, why);
    if (err != OK)
        return err;

    msg_later_begin_source(fill->later, backup_scope_of(&file->state->head));
    err = read_frames(restore, file, &attempt, add_to_later, fill, why);
    if (err != OK)
        return err;

    bool has_counts = attempt.has_end_frame && !attempt.has_damaged_rows, has_catalog = false;
    err = msg_later_end_source(fill->later, has_counts ? &attempt.counts : NULL, &has_catalog, why);
    if (is_damage(err))
        file->damage = *why;
    else if (err != OK)
        return err;

    /* An interrupted download is no damage: the file has another attempt, which is at least as new. Nor does damage
     * in the messages matter. */
    if (!has_catalog && file->state->slots_done != restore->slot)
        warn_of_damaged_slot(restore, file->source, "is damaged", file->damage.text);
    note_attempt(versions, attempt.version, has_catalog);
    return OK;
}

enum err read_later_backups(struct fill *fill, struct later_versions *ret, struct why *why)
{
    struct restore *restore = fill->restore;
    enum err err = OK;
    *ret = (struct later_versions){0};
    msg_later_begin_slot(fill->later);

    for (struct file *file = restore->later_files; file < restore->later_files + restore->later_files_count; file++) {
        /* A reader that is beyond the slot has lost its BEGIN frame. Only the time of another slot tells its age. */
        if (err == OK && file->state->slots_done > restore->slot) {
            warn_of_damaged_slot(restore, file->source, "is damaged", file->damage.text);
            ret->damaged.known_ms = MAX(ret->damaged.known_ms, MAX(file->state->head.known_ms, 1u));
        }
        while (err == OK && file->state->slots_done == restore->slot)
            err = blame_if_source_fault(file->source, read_attempt(fill, file, ret, why), why);
    }
    return err;
}

bool later_may_hide_erasure(const struct later_versions *later, struct version deciding)
{
    bool has_newer_pos =
        pos_is_newer(later->damaged.pos, later->newest.pos) && pos_is_newer(later->damaged.pos, deciding.pos);
    bool has_later_time = later->damaged.known_ms != 0 && later->damaged.known_ms >= later->newest.known_ms &&
                          later->damaged.known_ms >= deciding.known_ms;
    return has_newer_pos || has_later_time;
}
