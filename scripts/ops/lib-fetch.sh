#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# lib-fetch.sh: the command fetch. A part of backup.
# shellcheck disable=SC2034,SC2154  # the parts of backup share their variables

# decrypt KEY: copies standard input up to any damage. It reads all of it, so that a failure of the writer is its own.
# age exits with 1 for bad input and for a wrong key.
decrypt() {
    { echo "$1" | age --decrypt --identity /dev/fd/4 4<&0 <&3 2>/dev/null; } 3<&0 ||
        { [ $? = 1 ] && cat >/dev/null; }
}

# print_backup NAME: prints as much of a backup as can be decrypted. NAME has no .age.
print_backup() {
    if ! is_remote; then
        read_file "$place" "$ops_dir/place" "$1"
    elif [ "${1##*.}" = diff ]; then
        in_pipe read_file "$place" "$ops_dir/place" "$1.age" | decrypt "$private_key"
    else
        secret=$(in_pipe read_file "$place" "$ops_dir/place" "${1%.full}.key.age" | in_pipe decrypt "$private_key")
        [ -n "$secret" ] || return 0
        : >"$ops_dir/has-key"
        in_pipe read_file "$locked_place" "$locked_list" "$1.age" | decrypt "$secret"
    fi
}

# verify FILE: sets verdict to the exit code of lethectl
verify() {
    verdict=0
    lethectl backup verify "$1" -o json >"$ops_dir/verified" || verdict=$?
}

# copy_backup NAME FILE: writes a backup to a new file, and sets verdict
copy_backup() {
    rm -f "$2"
    rm -f "$ops_dir/has-key"
    if ! is_remote && ln -L "$place/$1" "$2" 2>/dev/null; then
        verify "$2"
    else
        verdict=0
        in_pipe print_backup "$1" | in_pipe tee -p "$2" | lethectl backup verify - -o json >"$ops_dir/verified" ||
            verdict=$?
    fi
    pipe_succeeded || die 1 "cannot read $1 from $place into $folder. If the schedule has just replaced it, fetch again"
}

# fetch_file NAME SUFFIX: puts a backup into the folder, adds SUFFIX, and fails if it is unusable. Only bytes that were
# read and written completely can count as damaged. A missing file becomes an empty one, so that the restore notices it.
# An intact copy that the folder has already stays, because it may be the last one.
fetch_file() {
    copy=$folder/$1$2 verdict=1
    [ ! -s "$copy" ] || verify "$copy"
    [ "$verdict" != 1 ] || copy_backup "$1" "$copy"
    [ "$verdict" -le 1 ] || die 1 "cannot verify $1"

    if [ "$verdict" = 1 ]; then
        fault="$1 is damaged"
        ! is_remote || [ -s "$copy" ] || [ -e "$ops_dir/has-key" ] || fault="the key in $identity does not open $1"
        [ -n "$(stored "$1(\\.age)?")" ] || [ "$locked_place" != "$place" ] ||
            fault="$1 is missing${suffix:+ (is it in a BACKUP_LOCKED_PLACE?)}"
        ! is_remote || [ "${1##*.}" = diff ] || [ -n "$(stored "${1%.full}\\.key\\.age")" ] ||
            fault="${1%.full}.key.age is missing"
        echo "$ops_name: $fault, so an older backup is added" >&2
        [ "$highest_intact" -gt "${1%%-*}" ] ||
            echo "$ops_name: no later backup is intact, so an erasure that only $1 knows may be lost." \
                "The restore uses all that is readable, and stops if it lacks something" >&2
        return 1
    fi
    [ "$highest_intact" -gt "${1%%-*}" ] || highest_intact=${1%%-*}
    jq -r --arg name "$1$2" '"\($name): complete up to \(.began_at / 1000 | floor | todate)"' "$ops_dir/verified"
}

# fetch_chain NAMES SUFFIX: fetches from the first name on, until the folder has an intact full backup, and the last
# intact differential one after it. Fails if the names end earlier. Backups with the same number are fetched together,
# because each can have an erasure that the others lack. Damaged files stay, because a restore uses what is intact in
# them, and reports the rest as lost.
fetch_chain() {
    needs_differential=1 needs_full=1 fetched_number=''
    for name in $1; do
        if [ "${name%%-*}" != "$fetched_number" ]; then
            [ "$needs_full" = 1 ] || break
            [ "$needs_differential" = 1 ] || [ "${name##*.}" = manifest ] || continue
        fi
        fetched_number=${name%%-*}
        case $name in
        *.manifest) if fetch_file "${name%.manifest}.full" "$2"; then needs_full=0; else needs_differential=1; fi ;;
        *) ! fetch_file "${name%.age}" "$2" || needs_differential=0 ;;
        esac
    done
    [ "$needs_full" = 0 ]
}

fetch() {
    ! is_remote || echo "$private_key" | age --encrypt --identity /dev/fd/4 4<&0 </dev/null >/dev/null ||
        die 1 "$identity has no private key"
    look
    locked_list=$ops_dir/place
    if [ "$locked_place" != "$place" ]; then
        list "$locked_place"
        locked_list=$ops_dir/files
        [ "$is_missing" = 0 ] || die 1 "$locked_place does not exist"
    fi
    names=$(stored "$backup_pattern" | awk -v before="$before" 'substr($0, 10, 16) < before' | sort -r)
    later_names=$(stored "$backup_pattern" | awk -v before="$before" 'substr($0, 10, 16) >= before' | sort -r)
    echo "$names" | grep -Eqx "$manifest_pattern" ||
        die 1 "$place has no full backup${before_text:+ from before $before_text}"
    [ -z "$before_text" ] || [ ! -e "$folder" ] || die 1 "$folder exists, and may have later backups: name a new folder"
    mkdir -p "$folder" || die 1 "cannot create $folder"
    manifests=$(find "$folder/" -maxdepth 1 -name '*.manifest') || die 1 "cannot list $folder"
    [ -z "$manifests" ] || die 1 "$folder is a place of backups: name another folder"

    # While this file exists, the folder may lack erasures, and 'lethed restore' refuses it.
    { : >"$folder/fetch-unfinished" && sync "$folder"; } || die 1 "cannot write to $folder"

    # The newest backups come first, because the schedule soon replaces them. They need no full one of their own:
    # without it they continue the older backups, which the restore checks.
    highest_intact=0 has_full=1
    fetch_chain "$later_names" .later || true
    fetch_chain "$names" '' || has_full=0
    { sync "$folder"/* "$folder" && rm "$folder/fetch-unfinished"; } || die 1 "cannot write to $folder"

    [ "$has_full" = 1 ] ||
        die 1 "no full backup in $place is intact${identity:+, or $identity is the wrong private key}." \
            "$folder has what could be read"
}
