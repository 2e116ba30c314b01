#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# lib-save.sh: the command save. A part of backup.
# shellcheck disable=SC2034,SC2154  # the parts of backup share their variables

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
    echo $(($(date -u -d "$(echo "$1" | cut -c 10-17) $(echo "$1" | cut -c 19-22)" +%s) / 60))
}

hour_of() {
    echo $(($(minute_of "$1") / 60))
}

# A backup is due when the last one is five minutes old or ahead, or when an erasure may be waiting for one.
is_backup_due() {
    age_minutes=$(($(date -u +%s) / 60 - $(minute_of "$(stored "$backup_pattern" | tail -n 1)")))
    [ "${age_minutes#-}" -lt 5 ] || return 0
    [ "$has_schedule" = 1 ] || return 1
    ! { timeout 20 lethectl erasure list -o json --server "$ops_servers" >"$ops_dir/erasures" 2>/dev/null &&
        jq -e 'all(.erasures[].waits_for[]; .copy != "backup")' "$ops_dir/erasures" >/dev/null; }
}

# Sets identities to those of the place. It has two if two machines have begun at the same time.
read_identities() {
    identities=$(names_in "$ops_dir/place" '\.place-[0-9a-f]{32}')
    [ -z "$identities" ] || return 0
    ! is_remote || check_remote
    identities=.place-$(od -An -N16 -tx1 /dev/urandom | tr -d ' ')
    echo "This file tells a cluster of Lethe that its backups are here." >"$ops_dir/identity"
    write_file "$ops_dir/identity" "$identities"
}

# Makes certificates wait for backups, so that none is given for an erasure that the next backup is too early for.
# Sets has_schedule to 0, and is_elsewhere to 1, if the cluster has its schedule in another place.
start_schedule() {
    has_schedule=1 is_elsewhere=0
    for place_name in $identities; do
        ! lethectl backup start-schedule "$days" --place "$place_name" --server "$ops_servers" \
            --timeout "${ops_timeout}s" 2>"$ops_dir/error" || return 0
        grep -q 'in another place' "$ops_dir/error" ||
            die 1 "cannot tell the cluster of the schedule: $(cat "$ops_dir/error")"
    done
    has_schedule=0 is_elsewhere=1
}

# The new full backup can lack erasures that the former place has released meanwhile, so a differential one follows.
move_schedule() {
    lethectl backup end-schedule --yes --server "$ops_servers" --timeout "${ops_timeout}s" ||
        die 1 "cannot move the schedule to $place: repeat the command"
    start_schedule
    [ "$has_schedule" = 1 ] || die 1 "a run in another place has taken the schedule: stop it, and repeat the command"
    look
    read_base
    save_differential || die 1 "the schedule has moved to $place, which may lack the last erasures: run 'backup save'"
    echo "$ops_name: the schedule has moved to $place. Remove the backups in its former place:" \
        "they keep deleted messages, and a restore from them would undo later erasures" >&2
}

# A full backup is due when the last one is a day old, or a day ahead because a clock was wrong. Only the first run of
# an hour makes it, so that one that keeps failing does not keep the cluster busy.
is_full_due() {
    this_hour=$(($(date -u +%s) / 3600))
    age_hours=$((this_hour - $(hour_of "$base")))
    [ "${age_hours#-}" -ge 24 ] && [ "$(hour_of "$(stored "$backup_pattern" | tail -n 1)")" != "$this_hour" ]
}

# check_cluster ID: fails unless the newest full backup is of that cluster. Otherwise the backups of a cluster that has
# started empty would displace those that can restore the lost one.
check_cluster() {
    [ "$1" = "$saved_cluster" ] ||
        die 1 "$place has backups of the cluster $saved_cluster, but the servers are of $1." \
            "If data was lost, restore it. If you have restored it, finish the steps of the guide restore.md"
}

# Sets saved_cluster and base_bytes, and leaves the manifest in $ops_dir/base, for the newest full backup that has a
# readable one.
read_base() {
    for base in $(stored "$manifest_pattern" | sort -r); do
        in_pipe read_file "$place" "$ops_dir/place" "$base" | in_pipe cat >"$ops_dir/base"
        pipe_succeeded || die 1 "cannot read $base in $place"
        facts=$(jq -r 'select(.cluster_id | test("^[0-9a-f]+$")) | "\(.cluster_id) \(.bytes)"' "$ops_dir/base" \
            2>/dev/null) || facts=''
        saved_cluster=${facts% *} base_bytes=${facts#* }
        [ -z "$facts" ] || return 0
        echo "$ops_name: $base in $place is damaged" >&2
    done
    die 1 "cannot tell which cluster the backups in $place are of: move them elsewhere"
}

# download PLACE NAME RECIPIENT FLAG...: writes a backup to a file, and verifies it, which shows the progress on a
# terminal. Leaves its manifest in $ops_reply. A backup for a remote is never on a disk without encryption.
download() {
    to=$1 file=$2 recipient=$3
    shift 3
    set -- lethectl backup "$@" --server "$ops_servers" --timeout "${ops_timeout}s" --quiet
    { in_pipe "$@" | in_pipe tee /dev/fd/3 | in_pipe lethectl backup verify - -o json >"$ops_reply"; } 3>&1 |
        if is_remote; then
            in_pipe age --recipient "$recipient" | in_pipe rclone --quiet rcat "$to/$file"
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
    [ "$has_schedule" = 0 ] || ! is_newest "$saved" || set -- "$@" --schedule --place "$place_name"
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
    if ! lock diff --nonblock; then
        [ "$mode" = if-due ] || die 1 "the previous differential backup to $place is still running"
        exit 0
    fi
    look
    is_remote || remove_files "$place" "$(stored '.*\.diff\.part')" # of a killed run
    name=$(new_id)-since-${base%%-*}.diff$suffix
    discard_at_exit "$place" "$name.part"
    download "$place" "$name.part" "$public_key" --base "$ops_dir/base"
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
    [ "$is_elsewhere" = 0 ] || question="Move the schedule here from another place? $question"
    [ "$is_confirmed" = 1 ] || [ "$old_count$is_elsewhere" = 00 ] ||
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
    id=$(new_id) old_uploads=''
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
    elif [ -n "$base" ]; then
        check_cluster "$(cluster_in "$ops_reply")"
    fi

    if is_remote; then
        write_file "$ops_dir/key" "$id.key.age"
    else
        commit "$id.full"
    fi
    unfinished=''
    write_file "$ops_reply" "$id.manifest"
    older=$(stored '.*')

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

# If one kind of backup fails, the other is still made.
save_scheduled() {
    is_due=0 status=0
    ! is_full_due || is_due=1
    save_differential || status=1
    [ "$is_due" = 0 ] || save_full || status=1
    return "$status"
}

save() {
    look
    base='' base_bytes=0 kind='' has_schedule=0 is_elsewhere=0
    [ "$mode" = replace ] || [ -z "$(stored "$manifest_pattern")" ] || read_base
    get /v1/cluster
    jq -r '"\(.cluster_id // "none") \(.feature_level // 0) \(.nodes | length)"' "$ops_reply" >"$ops_dir/facts" ||
        die 1 "the servers are no cluster"
    read -r cluster level node_count <"$ops_dir/facts"
    [ -z "$base" ] || check_cluster "$cluster"
    read_identities
    [ "$level" -le 1 ] || start_schedule # version 0.1.0 has no schedules

    [ "$mode" != if-due ] || [ -z "$base" ] || is_backup_due || return 0
    [ "$is_elsewhere" = 0 ] || [ "$mode" = replace ] ||
        echo "$ops_name: certificates wait for the backups in another place, and not for those in $place." \
            "To move the schedule here, run 'backup save --replace'" >&2
    ! is_remote || choose_part_size

    if is_scheduled && [ -n "$base" ]; then
        save_scheduled
    else
        save_full
        [ "$is_elsewhere" = 0 ] || [ "$mode" != replace ] || move_schedule
    fi
}
