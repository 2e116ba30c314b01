#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# lib-save.sh: the command save. A part of backup.
# shellcheck disable=SC2034,SC2154  # the parts of backup share their variables

# A run continues only the chain that the cluster has recorded. The cluster decides that (src/base/outside.h), from the
# identity of the place and the highest stamp of its backups. Each backup takes these steps:
#
#   1. It gets a stamp, is downloaded, and gets another one. A cluster that was set back meanwhile refuses the second.
#   2. The second stamp is stored, and then the backup.
#   3. The cluster records the backup with that stamp. Only this releases certificates.
#
# Until the upgrade to feature level 3 is finalized, backups have no stamps, and only the identity counts.
#
# No lock keeps two machines from one remote, and a full backup runs beside differential ones. Two rules order them:
#
#   1. Before its download, a backup takes the number after the highest of all complete backups.
#   2. It releases certificates only if, once it is complete, no other one has that number or a higher one.
#
# So whatever gets a higher number has begun after that download, and has its erasures too. The backups with the highest
# number therefore know all erasures that have a certificate. fetch takes all of them, and none of them is removed.

# Prints the id of a new backup.
new_id() {
    number=$(stored "$backup_pattern" | awk '{ highest = substr($0, 1, 8) + 0 } END { printf "%08d", highest + 1 }')
    echo "$number-$(date -u +%Y%m%dT%H%M%SZ)-$(echo "${ops_dir##*.}" | cut -c 1-4)"
}

# is_newest NAME: whether the last look has shown that backup, and only lower numbers beside it
is_newest() {
    [ "$(stored "$backup_pattern" | awk -v own="${1%%-*}" 'substr($0, 1, 8) + 0 >= own + 0')" = "$1" ]
}

# minute_of NAME: prints the minute in which a backup began, counted from 1970
minute_of() {
    began=${1#*-} && began=${began%%[0-9][0-9]Z-*}
    echo $(($(date -u -d "${began%T*} ${began#*T}" +%s) / 60))
}

hour_of() {
    echo $(($(minute_of "$1") / 60))
}

# A backup is due when the last one is five minutes old or ahead, or when an erasure may be waiting for one.
is_backup_due() {
    age_minutes=$(($(date -u +%s) / 60 - $(minute_of "$newest")))
    [ "${age_minutes#-}" -lt 5 ] || return 0
    [ "$has_schedule" = 1 ] || return 1
    ! { timeout 20 lethectl erasure list -o json --server "$ops_servers" >"$ops_dir/erasures" 2>/dev/null &&
        jq -e 'all(.erasures[].waits_for[]; .copy != "backup")' "$ops_dir/erasures" >/dev/null; }
}

# Sets identities to those of the last look. A place has two if two machines have begun at the same time.
read_identities() {
    identities=$(names_in "$ops_dir/place" '\.place-[0-9a-f]{32}')
}

write_identity() {
    new_identity=.place-$(od -An -N16 -tx1 /dev/urandom | tr -d ' ')
    write_name "$new_identity"
}

# ask_cluster STAMP FLAG...: tells the cluster of a place with the identities and that stamp. If it has no schedule, it
# starts one, so that no certificate is given for an erasure that the next backup is too early for. Sets place_name and
# answer. If the place does not fit, it fails, and sets refusal.
ask_cluster() {
    asked_stamp=$1 refusal='the place has lost its hidden file .place-ID'
    shift
    for place_name in $identities; do
        asked=0
        answer=$(lethectl backup start-schedule "$days" --place "$place_name" --stamp "$asked_stamp" "$@" -o json \
            --server "$ops_servers" --timeout "${ops_timeout}s" 2>"$ops_dir/error") || asked=$?
        [ "$asked" != 0 ] || return 0
        refusal=$(printf %s "$answer" | jq -r 'select(.code == "conflict") | .detail' 2>/dev/null) || refusal=''
        [ "$asked" != 3 ] || die 3 "cannot reach any of $ops_servers: $(cat "$ops_dir/error")"
        [ -n "$refusal" ] || die 1 "cannot tell the cluster of the schedule: $(cat "$ops_dir/error")"
    done
    return 1
}

# fits STAMP FLAG...: asks about the place of the last look, with STAMP if that is higher than its own. Another run can
# save a backup between the look and the question, so a refusal counts only if the place has stayed the same.
fits() {
    own_stamp=$1 refused=''
    shift
    read_identities
    until [ "$refused" = "$place_stamp $identities" ]; do
        ! ask_cluster "$((own_stamp > place_stamp ? own_stamp : place_stamp))" "$@" || return 0
        refused="$place_stamp $identities"
        look
        read_identities
    done
    return 1
}

refuse() {
    die 1 "no backup is saved in $place: $refusal. Remove nothing, and see 'If the place does not fit' in the guide" \
        "back-up.md"
}

# An empty folder may be the mount point of a missing disk, so an unattended run makes a first backup only in a bucket.
may_begin() {
    [ "$mode" = if-due ] || return 0
    is_remote || return 1
    place_kind=$(kind_of "$place") || exit 1
    [ "$place_kind" != files ]
}

# Like fits, for a place that may have no identity yet. That is written first, so that the cluster never waits for a
# place that does not exist. It stays only if the cluster takes it.
begins_or_fits() {
    read_identities
    new_identity='' fitting=0
    if [ -z "$identities" ]; then
        refusal='it has no backups. Its disk is not mounted, or the schedule is in another place, or the first backup'
        refusal="$refusal is still to be made, without --if-due"
        [ -n "$newest" ] || may_begin || return 1
        refusal='certificates wait for the backups in another place, or this one has lost its hidden file .place-ID'
        [ "$mode$has_recorded_schedule" != if-duetrue ] || return 1
        [ "$place_stamp" = 0 ] || { refusal='the place has lost its hidden file .place-ID' && return 1; }
        ! is_remote || check_remote
        write_identity
        look
    fi
    [ "$level" -ge 2 ] || return 0 # version 0.1.0 has no schedules

    fits 0 || fitting=1
    [ "$fitting$place_name" = "0$new_identity" ] || remove_files "$place" "$new_identity" ||
        die 1 "cannot remove $new_identity from $place"
    return "$fitting"
}

# Sets stamp to a new one. While the disks of the nodes are full, there is none: it is then the highest so far, and
# is_stamped is 0.
take_stamp() {
    is_stamped=0
    [ "$has_schedule" = 1 ] && [ "$level" -ge 3 ] || return 0
    fits "$stamp" --new-stamp || refuse
    stamp=$(printf %s "$answer" | jq -r ".stamp // $asked_stamp")
    is_number "$stamp" || die 1 "the cluster has sent no stamp"
    [ "$stamp" = "$asked_stamp" ] || is_stamped=1
}

# store_stamp NAME: stamps a backup that is downloaded, but not yet complete
store_stamp() {
    look
    take_stamp
    [ "$stamp" = 0 ] || write_name "${1%%.*}.$stamp.stamp"
}

# Makes a place that did not fit that of the schedule. With a new identity, no copy of its former files fits. The new
# full backup can lack erasures that another place has released meanwhile, so a differential one follows.
move_schedule() {
    read_identities
    write_identity
    remove_files "$place" "$identities" || die 1 "cannot remove the former identity of $place: repeat the command"
    lethectl backup end-schedule --yes --server "$ops_servers" --timeout "${ops_timeout}s" ||
        die 1 "cannot move the schedule to $place: repeat the command"
    look
    fits 0 || die 1 "a run in another place has taken the schedule: stop it, and repeat the command"
    has_schedule=1
    read_base
    save_differential || die 1 "the schedule has moved to $place, which may lack the last erasures: run 'backup save'"
    [ "$had_schedule" = false ] ||
        echo "$ops_name: the schedule has moved to $place. If it was in another place, remove the backups there:" \
            "they keep deleted messages, and a restore from them would undo later erasures" >&2
}

# A full backup is due when the last one is a day old, or a day ahead because a clock was wrong. Only the first run of
# an hour makes it, so that one that keeps failing does not keep the cluster busy.
is_full_due() {
    this_hour=$(($(date -u +%s) / 3600))
    age_hours=$((this_hour - $(hour_of "$base")))
    [ "${age_hours#-}" -ge 24 ] && [ "$(hour_of "$newest")" != "$this_hour" ]
}

# check_cluster ID: fails unless the newest full backup is of that cluster. Otherwise the backups of a cluster that has
# started empty would displace those that can restore the lost one.
check_cluster() {
    [ "$1" = "$saved_cluster" ] ||
        die 1 "$place has backups of the cluster $saved_cluster, but the servers are of $1." \
            "If data was lost, restore it. If you have restored it, finish the steps of the guide restore.md"
}

# Sets base, saved_cluster and base_bytes, and leaves the manifest in $ops_dir/base, for the newest full backup that has
# a readable one. If the other files of each such backup are gone, base is empty.
read_base() {
    saved_cluster=''
    for base in $(stored "$manifest_pattern" | sort -r); do
        in_pipe read_file "$place" "$ops_dir/place" "$base" | in_pipe cat >"$ops_dir/base"
        pipe_succeeded || die 1 "cannot read $base in $place"
        facts=$(jq -r 'select(.cluster_id | test("^[0-9a-f]+$")) | "\(.cluster_id) \(.bytes)"' "$ops_dir/base" \
            2>/dev/null) || facts=''
        if [ -z "$facts" ]; then
            echo "$ops_name: $base in $place is damaged" >&2
            continue
        fi
        saved_cluster=${saved_cluster:-${facts% *}} base_bytes=${facts#* }
        [ "${facts% *}" != "$saved_cluster" ] || ! has_full "${base%.manifest}" || return 0
    done
    base=''
    [ -n "$saved_cluster" ] || [ "$place_stamp" != 0 ] ||
        die 1 "cannot tell which cluster the backups in $place are of: move them elsewhere"
}

# has_full ID: whether the last look has shown the files that this full backup has in the place
has_full() {
    if ! is_remote; then
        [ -n "$(stored "$1\\.full")" ]
    else
        [ -n "$(stored "$1\\.key\\.age")" ] &&
            { [ "$locked_place" != "$place" ] || [ -n "$(stored "$1\\.full\\.age")" ]; }
    fi || {
        echo "$ops_name: a file of the full backup $1 is missing in $place" >&2
        return 1
    }
}

# download PLACE NAME RECIPIENT FLAG...: writes a backup to a file, and verifies it, which shows the progress on a
# terminal. Leaves its manifest in $ops_reply. A backup for a remote is never on a disk without encryption.
download() {
    to=$1 file=$2 recipient=$3
    shift 3
    set -- lethectl backup "$@" --server "$ops_servers" --timeout "${ops_timeout}s" --quiet
    { in_pipe "$@" | in_pipe tee /dev/fd/3 | in_pipe lethectl backup verify - -o json >"$ops_reply"; } 3>&1 |
        if is_remote; then
            in_pipe age --recipient "$recipient" | in_pipe remote rcat "$to/$file"
        else
            in_pipe dd of="$to/$file" bs=64K status=none
        fi
    pipe_succeeded || die 1 "the backup has failed"
}

# record NAME: tells the cluster that the download is saved. If rule 2 allows it, that releases the certificates of the
# erasures that it has.
record() {
    saved=$1
    set -- "$ops_reply" --server "$ops_servers" --timeout "${ops_timeout}s"
    if [ "$has_schedule" = 1 ] && [ "$level" -ge 3 ] &&
        { [ "$is_stamped" = 0 ] || [ "$place_stamp" -lt "$stamp" ]; }; then
        lethectl backup record "$@" || return 1
        echo "$ops_name: $saved has no stamp, so certificates still wait. Are the disks of the nodes full?" >&2
        return 1
    fi
    [ "$has_schedule" = 0 ] || ! is_newest "$saved" || set -- "$@" --schedule --place "$place_name" --stamp "$stamp"
    lethectl backup record "$@"
}

# discard_at_exit PLACE NAME: the unfinished file of this subshell goes if the subshell ends early
discard_at_exit() {
    unfinished_place=$1 unfinished=$2
    trap 'remove_files "$unfinished_place" "$unfinished"' EXIT
    trap 'exit 1' HUP INT TERM
}

# Exits with 4 if the backup is saved, but has released nothing because of another one.
try_differential() (
    if [ "$mode" = replace ]; then
        lock diff || die 1 "cannot lock $place"
    elif ! lock diff --nonblock; then
        [ "$mode" = if-due ] || die 1 "the previous differential backup to $place is still running"
        exit 0
    fi
    look
    stamp=0
    take_stamp
    is_remote || remove_files "$place" "$(stored '.*\.diff\.part')" # of a killed run
    name=$(new_id)-since-${base%%-*}.diff$suffix
    discard_at_exit "$place" "$name.part"
    download "$place" "$name.part" "$public_key" --base "$ops_dir/base"
    store_stamp "$name"
    commit "$name"
    unfinished=''

    look
    status=0
    [ "$has_schedule" = 0 ] || is_newest "$name" || status=4
    record "$name" || status=1
    remove_unneeded
    exit "$status"
)

# Two machines can meet again and again, so the tries are limited. The next run of the schedule goes on.
save_differential() {
    for _ in 1 2 3; do
        outcome=0
        try_differential || outcome=$?
        [ "$outcome" = 4 ] || return "$outcome"
    done
    echo "$ops_name: other runs keep saving to $place at the same time, so certificates may still wait" >&2
    return 1
}

confirm_replacing() {
    old_count=$(stored "$backup_pattern" | wc -l)
    question="Remove all $old_count older backups from $place for good?"
    [ -z "$misfit" ] || question="The place does not fit: $misfit. Move the schedule here? $question"
    [ "$is_confirmed" = 1 ] || [ "$old_count$misfit" = 0 ] ||
        confirm "The new backup has $(jq .message_count "$ops_reply") messages. $question"
}

# Removes the uploads that were unfinished before the full backup began. A run that still sends one fails.
remove_old_uploads() {
    [ -n "$old_uploads" ] || return 0
    abort_uploads "$old_uploads" || true # rclone does not report each failure, so the next list decides
    uploads=$(unfinished_uploads) || exit 1
    ! echo "$uploads" | grep -Fqx "$old_uploads" ||
        die 1 "cannot remove unfinished uploads from $place: they keep deleted messages." \
            "The key needs the right s3:AbortMultipartUpload"
}

is_scheduled() {
    [ "$mode" = scheduled ] || [ "$mode" = if-due ]
}

save_full() (
    if ! lock full --nonblock; then
        is_scheduled || die 1 "the previous full backup to $place is still running"
        exit 0
    fi

    # Only backups from before this one may be replaced. A later one can have an erasure that this one lacks.
    [ "$mode" != replace ] || lock diff || die 1 "cannot lock $place"
    look
    stamp=0
    take_stamp
    id=$(new_id) older=$(stored '.*') old_uploads=''
    if is_remote; then
        [ -n "$kind" ] || check_remote
        [ "$kind" != s3 ] || old_uploads=$(unfinished_uploads) || exit 1
        { secret=$(age-keygen 2>/dev/null) && own_public_key=$(echo "$secret" | age-keygen -y) &&
            echo "$secret" | age --recipient "$public_key" >"$ops_dir/key"; } || die 1 "cannot make a key"
        discard_at_exit "$locked_place" "$id.full.age"
        download "$locked_place" "$id.full.age" "$own_public_key"
    else
        remove_files "$place" "$(stored '.*\.full\.part')" # of a killed run
        discard_at_exit "$place" "$id.full.part"
        download "$place" "$id.full.part" ''
    fi

    if [ "$mode" = replace ]; then
        confirm_replacing
    elif [ -n "$saved_cluster" ]; then
        check_cluster "$(cluster_in "$ops_reply")"
    fi

    store_stamp "$id"
    if is_remote; then
        write_file "$ops_dir/key" "$id.key.age"
    else
        commit "$id.full"
    fi
    unfinished=''
    write_file "$ops_reply" "$id.manifest"

    look
    status=0
    record "$id.manifest" || status=1
    if [ "$mode" = replace ]; then
        remove_backups "$older"
    else
        remove_unneeded
    fi
    remove_old_uploads
    [ "$locked_place" = "$place" ] || remove_locked_copies
    exit "$status"
)

# A timer of systemd and a job of Kubernetes start no run while one is at work. So this does, until its input ends.
save_meanwhile() {
    while timeout --foreground 60 cat; [ $? = 124 ]; do
        "$0" save --if-due --server "$ops_servers" --timeout "${ops_timeout}s" </dev/null || : >"$ops_dir/failed"
    done
}

# If one kind of backup fails, the other is still made.
save_scheduled() {
    is_due=0 status=0
    ! is_full_due || is_due=1
    save_differential || status=1
    if [ "$is_due" = 1 ] && [ "$mode" = if-due ]; then
        { save_full || : >"$ops_dir/failed"; } | save_meanwhile
        [ ! -e "$ops_dir/failed" ] || status=1
    elif [ "$is_due" = 1 ]; then
        save_full || status=1
    fi
    return "$status"
}

save() {
    look
    base='' base_bytes=0 saved_cluster='' kind='' place_name='' misfit='' has_schedule=1

    # Most runs end here. A stamp that fits also shows that the backups are of this cluster.
    if [ "$mode" = if-due ] && [ "$place_stamp" != 0 ] && ! is_backup_due && (fits 0) 2>/dev/null; then
        return 0
    fi

    [ "$mode" = replace ] || [ -z "$(stored "$manifest_pattern")" ] || read_base
    get /v1/cluster
    jq -r '"\(.cluster_id // "none") \(.feature_level // 0) \(.nodes | length) \(.backup_schedule != null)"' \
        "$ops_reply" >"$ops_dir/facts" || die 1 "the servers are no cluster"
    read -r cluster level node_count has_recorded_schedule <"$ops_dir/facts"
    [ -z "$saved_cluster" ] || check_cluster "$cluster"

    # Nodes of 0.2.0 do not know what a stamp is.
    refusal='it has backups from after the upgrade was finalized, so the cluster was set back to an older state'
    if { [ "$level" -lt 3 ] && [ "$place_stamp" != 0 ]; } || ! begins_or_fits; then
        [ "$mode" = replace ] || refuse
        misfit=$refusal has_schedule=0 had_schedule=true
        [ "$place_stamp" = 0 ] || had_schedule=$has_recorded_schedule
    fi
    [ "$level" -ge 2 ] || has_schedule=0

    [ "$mode" != if-due ] || [ -z "$base" ] || is_backup_due || return 0
    ! is_remote || choose_part_size

    if is_scheduled && [ -n "$base" ]; then
        save_scheduled
    else
        save_full
        [ -z "$misfit" ] || [ "$level" -lt 2 ] || move_schedule
    fi
}
