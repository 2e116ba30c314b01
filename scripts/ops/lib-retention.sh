#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# lib-retention.sh: which backups are kept, and the removal of the others. A part of backup.
# shellcheck disable=SC2034,SC2154  # the parts of backup share their variables

# unneeded_backups DAYS: reads the names of all complete backups, the newest last. Prints those that no recovery needs.
# These are needed:
#
#   - the full backups of the last DAYS days that have one
#   - the newest differential backup, and the first one of each of the last 50 hours that have one. So a wrong delete
#     of the last two days has a backup from the hour before it. If differential backups stop, they go when four later
#     days have a full one
#   - the full backups that these differential backups continue
#   - all that have the highest number, because only together they know all erasures (lib-save.sh)
#
# The rule counts backups, and does not read the clock. So only new backups displace old ones: a week of failures costs
# nothing, and a jump of the clock counts as one hour and one day.
unneeded_backups() {
    awk -v days_kept="$1" -v hours_kept=50 -v days_overtaking=4 '
    NF {
        name[++count] = $0
        day[count] = substr($0, 10, 8)
        if (match($0, /-since-/)) {
            base[count] = substr($0, RSTART + RLENGTH, 8)
            hour = substr($0, 10, 11)
            begins_hour[count] = hour != last_hour
            last_hour = hour
            newest = count
        }
    }

    END {
        highest = substr(name[count], 1, 8)
        for (i = count; i > 0; i--) {
            if (!(i in base)) {
                days += day[i] != last_day
                last_day = day[i]
                is_old[i] = days > days_kept && substr(name[i], 1, 8) != highest
                continue
            }

            is_recent = hours < hours_kept && days < days_overtaking
            hours += begins_hour[i]
            if ((is_recent && (begins_hour[i] || i == newest)) || substr(name[i], 1, 8) == highest)
                is_continued[base[i]] = 1
            else
                print name[i]
        }

        for (i = 1; i <= count; i++)
            if (is_old[i] && !is_continued[substr(name[i], 1, 8)])
                print name[i]
    }'
}

# numbered_below NAME: copies the names on standard input that have a lower number than NAME
numbered_below() {
    awk -v limit="${1%%-*}" 'NF && substr($0, 1, 8) + 0 < limit + 0'
}

# remove_backups NAMES: removes files of the place. Manifests go last, so that the next run finishes a removal.
remove_backups() {
    { remove_files "$place" "$(echo "$1" | grep -Evx "$manifest_pattern")" &&
        remove_files "$place" "$(echo "$1" | grep -Ex "$manifest_pattern")"; } ||
        die 1 "cannot remove old backups from $place: they keep deleted messages"
}

# Removes the unneeded backups of the last look, and all files from before the oldest, which interrupted runs have left.
remove_unneeded() {
    stored "$backup_pattern" | unneeded_backups "$days" | sed 's/\..*/./' >"$ops_dir/unneeded"
    oldest=$(stored "$manifest_pattern" | grep -Fv -f "$ops_dir/unneeded" | head -n 1)
    stored '.*' | numbered_below "$oldest" >>"$ops_dir/unneeded"
    remove_backups "$(stored '.*' | grep -F -f "$ops_dir/unneeded")"
}

# Removes the copies from the locked place whose keys are gone. They cannot be read, so it is no failure if they stay.
remove_locked_copies() {
    look
    oldest=$(stored "$manifest_pattern" | head -n 1)
    list "$locked_place"
    copies=$(names_in "$ops_dir/files" "$file_pattern" | numbered_below "$oldest")
    [ -n "$copies" ] || return 0
    stay="$ops_name: unreadable copies stay in $locked_place"
    if ! remove_files "$locked_place" "$copies" 2>"$ops_dir/error"; then
        echo "$stay for now: $(tail -n 1 "$ops_dir/error")" >&2
    elif [ "$(kind_of "$locked_place")" != s3 ]; then
        return 0
    elif [ "$(versioning_of "$locked_place" 2>/dev/null)" != Unversioned ]; then
        echo "$stay as old versions, until a lifecycle rule with NoncurrentVersionExpiration removes them" >&2
    fi
}
