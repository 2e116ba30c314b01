#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# lib-place.sh: the files in a place of backups, which is a folder or a remote of rclone. A part of backup.
# shellcheck disable=SC2034,SC2154  # the parts of backup share their variables

# The id of a backup is NUMBER-TIME-WORD. The numbers give the order (see lib-save.sh), because a clock can jump. The
# random word keeps the files of two machines apart. Files with other names than these are never removed:
#
#   ID.full               a full backup
#   ID.key                with rclone: the key of that backup alone. Removing it destroys even a locked copy
#   ID.manifest           describes that backup, without messages or names. It is written last: only then does ID count
#   ID-since-NUMBER.diff  a differential backup, with the number of its full backup
#   NAME.STAMP.stamp      is empty. It has the stamp of the backup whose name begins with NAME (lib-save.sh)
#
# With rclone, backups and keys are encrypted, and their names end in .age. The name of the file .place-RANDOM is
# the identity of the place, however a machine spells its path.
id_pattern='[0-9]{8}-[0-9]{8}T[0-9]{6}Z-[0-9A-Za-z]+'
file_pattern="$id_pattern(\\.full|\\.key|\\.manifest|-since-[0-9]{8}\\.diff)(\\.age)?(\\.part)?"
file_pattern="$file_pattern|$id_pattern(-since-[0-9]{8})?\\.[0-9]{1,18}\\.stamp"
manifest_pattern='.*\.manifest'
differential_pattern='.*\.diff(\.age)?'
backup_pattern='.*\.(manifest|diff|diff\.age)' # one file for each complete backup

# rclone would otherwise ask to create the bucket before each upload, which needs a right of its own.
export RCLONE_S3_NO_CHECK_BUCKET=true

# remote WORD...: runs rclone, and shows what it says only if it fails. Its flag --quiet would hide some errors too.
remote() {
    { remote_said=$(rclone "$@" 2>&1 >&7); } 7>&1 || {
        set -- $?
        printf '%s\n' "$remote_said" >&2
        return "$1"
    }
}

is_remote() {
    case ${place%%/*} in
    *:*) ;;
    *) return 1 ;;
    esac
}

# list PLACE: writes "NAME/SIZE" for each file to $ops_dir/files. rclone exits with 3 if PLACE does not exist yet.
list() {
    is_missing=0
    if is_remote; then
        rclone lsf --files-only --format ps --separator / "$1" || { [ $? = 3 ] && is_missing=1; }
    else
        find -L "$1/" -mindepth 1 -maxdepth 1 -ignore_readdir_race -type f -printf '%f/%s\n'
    fi >"$ops_dir/files" 2>"$ops_dir/error" || die 1 "cannot list $1: $(cat "$ops_dir/error")"
}

# names_in LIST PATTERN: prints the names that match, the newest last
names_in() {
    sed -En "s@^($2)/[^/]*\$@&@; T; s@/.*@@p" "$1" | sort
}

# Lists the place for `stored`. All decisions of a step come from one list, so that other runs cannot confuse them.
# Sets place_stamp to the highest stamp of a complete backup, or to 0, and newest to the last such backup, if any.
look() {
    list "$place"
    mv "$ops_dir/files" "$ops_dir/place"
    names_in "$ops_dir/place" "$file_pattern" >"$ops_dir/stored"
    newest=$(awk -F . '
        /\.(manifest|diff|diff\.age)$/ { is_complete[$1] = 1; newest = $0 }
        /\.stamp$/ { stamp[$1] = $2 }
        END {
            for (name in stamp)
                if (name in is_complete && stamp[name] + 0 > highest + 0)
                    highest = stamp[name]
            print (highest == "" ? 0 : highest) "/" newest
        }' "$ops_dir/stored") || die 1 "cannot read the list of $place"
    place_stamp=${newest%/*} newest=${newest#*/}
}

# stored PATTERN: prints the names that matched at the last look, the newest last
stored() {
    grep -Ex "$1" "$ops_dir/stored" || [ $? = 1 ]
}

# size_in LIST NAME: prints the size of a file, and nothing if the list lacks it
size_in() {
    awk -F / -v name="$2" '$1 == name { print $2 }' "$1"
}

# read_file PLACE LIST NAME: prints a file, and nothing if the list lacks it. Run it with in_pipe. It fails unless it
# gets as many bytes as the list says: rclone also succeeds if the file has gone meanwhile, or if a HEAD request fails.
read_file() {
    read_size=$(size_in "$2" "$3")
    [ -n "$read_size" ] || return 0
    if is_remote; then set -- remote cat "$1/$3"; else set -- cat "$1/$3"; fi
    { read_count=$(in_pipe "$@" </dev/null | in_pipe tee /dev/fd/5 | wc -c); } 5>&1
    [ "$read_count" = "$read_size" ]
}

# commit NAME: renames NAME.part to NAME, durably. Only the list shows that rclone has done it: if a HEAD request
# fails, rclone takes the file for an empty folder, and succeeds.
commit() {
    if is_remote; then
        remote moveto "$place/$1.part" "$place/$1" && list "$place" && [ -n "$(size_in "$ops_dir/files" "$1")" ]
    else
        sync "$place/$1.part" && mv "$place/$1.part" "$place/$1" && sync "$place"
    fi || die 1 "cannot save $1 in $place"
}

# write_file FILE NAME: copies a small file to the place, where it appears only when it is complete
write_file() {
    if is_remote; then
        remote copyto "$1" "$place/$2.part"
    else
        cp "$1" "$place/$2.part"
    fi || die 1 "cannot save $2 in $place"
    commit "$2"
}

# write_name NAME: makes an empty file, of which only the name counts
write_name() {
    if is_remote; then
        : >"$ops_dir/empty" && remote copyto "$ops_dir/empty" "$place/$1"
    else
        touch "$place/$1" && sync "$place/$1" "$place"
    fi || die 1 "cannot save $1 in $place"
}

# remove_files PLACE NAMES: takes one name in each line. Also succeeds if another run has removed a file
remove_files() {
    if [ -z "$2" ]; then
        return 0
    elif is_remote; then
        echo "$2" | remote delete --files-from-raw - "$1"
    else
        echo "$2" | (cd "$1" && xargs rm -f)
    fi
}

# lock KIND FLAG...: takes the lock for full or diff backups with the flags of flock, until the shell ends. Each kind
# has its own, so that differential backups continue during a slow full one. A remote is locked only on this machine.
lock() {
    lock_file=$place/.$1.lock
    if is_remote; then
        lock_folder=${XDG_STATE_HOME:-$HOME/.local/state}/lethe
        lock_file=$lock_folder/$(echo "$place" | cksum | cut -d ' ' -f 1).$1.lock
        mkdir -p "$lock_folder" || die 1 "cannot create $lock_folder"
    fi
    case $1 in
    full) exec 8>>"$lock_file" && shift && flock "$@" 8 ;;
    diff) exec 9>>"$lock_file" && shift && flock "$@" 9 ;;
    esac
}

# ---- what a remote keeps ----

# kind_of PLACE: prints files (a file system, also behind SFTP), s3, or what rclone calls any other remote. rclone does
# not tell the type. Other services with buckets and commands pass for s3 here, but only S3 answers versioning_of.
kind_of() {
    remote backend features "$1" >"$ops_dir/features" || die 1 "cannot use $1"
    jq -r 'if .Features.IsLocal or (.String | startswith("sftp://")) then "files"
        elif .Features.BucketBased and .Features.Command then "s3" else .String end' "$ops_dir/features"
}

# versioning_of PLACE: prints Enabled, Suspended or Unversioned. For the last, some servers send an empty status. From
# 1.68 on, rclone prints it as JSON.
versioning_of() {
    reported=$(remote backend versioning "$1") || return 1
    reported=${reported#\"} && reported=${reported%\"}
    echo "${reported:-Unversioned}"
}

# Refuses a remote unless it is known to delete what is removed. Others hide a file, or move it to a trash. Sets kind.
check_remote() {
    kind=$(kind_of "$place") || exit 1
    [ "$kind" != files ] || return 0
    [ "$kind" = s3 ] ||
        die 1 "$place ($kind) may keep removed backups, with their deleted messages. Use S3, SFTP or a folder"

    [ "$is_missing" = 0 ] || remote mkdir --s3-no-check-bucket=false "$place" ||
        die 1 "the bucket of $place does not exist"
    versioning=$(versioning_of "$place") ||
        die 1 "cannot tell whether $place keeps removed backups. It must be a remote of the type s3, and the key" \
            "needs the right s3:GetBucketVersioning"
    [ "$versioning" = Unversioned ] ||
        die 1 "$place keeps removed backups, with their deleted messages: its versioning is $versioning." \
            "Use a bucket that has never had versioning or an object lock"

    # Each reply of Google has this header. Its interface for S3 does not show whether soft delete is on.
    [ "${BACKUP_SOFT_DELETE:-}" != off ] || return 0
    headers=$(rclone backend versioning "$place" --dump headers --log-level DEBUG --log-file '' 2>&1) ||
        die 1 "cannot tell which service $place is at"
    ! printf %s "$headers" | grep -qi 'x-guploader-uploadid:' ||
        die 1 "$place may keep removed backups, because Google does that for seven days by default." \
            "Turn off the soft delete of the bucket, and then set BACKUP_SOFT_DELETE=off"
}

# Prints the names of the files of which S3 has parts. No list of files shows these. check_remote must have run.
# It asks for those of the whole bucket, because MinIO lists none for a folder.
unfinished_uploads() {
    root=$(jq -r .Root "$ops_dir/features") || die 1 "cannot read the path of $place"
    if ! remote backend list-multipart-uploads "${place%"/${root#*/}"}" >"$ops_dir/uploads" 2>"$ops_dir/error"; then
        ! grep -qw NoSuchUpload "$ops_dir/error" || return 0 # the code with which some servers say that there is none
        die 1 "cannot list the unfinished uploads of $place, which may have deleted messages." \
            "The key needs the right s3:ListBucketMultipartUploads: $(cat "$ops_dir/error")"
    fi

    jq -r --arg folder "$root/" 'keys[] as $bucket | "\($bucket)/\(.[$bucket][]?.Key)" | ltrimstr($folder)' \
        "$ops_dir/uploads" >"$ops_dir/keys" || die 1 "cannot read the list of uploads"
    grep -Ex "$file_pattern" "$ops_dir/keys" | sort -u
}

# abort_uploads NAMES: MinIO finds an upload only by its whole name, and rclone refuses that if such a file exists. So
# the part before the dot is tried too. The negative age covers any difference between the clocks.
abort_uploads() {
    for upload in $1; do
        remote backend cleanup "$place/$upload" -o max-age=-100000h 2>/dev/null ||
            remote backend cleanup "$place/${upload%%.*}" -o max-age=-100000h || return 1
    done
}

# S3 takes 10,000 parts, and rclone's have 5 MiB. So parts grow with the larger of the last full backup and an
# estimate of the cluster's data, with room to spare.
choose_part_size() {
    (get /metrics 'Accept: text/plain') 2>/dev/null || : >"$ops_reply" # a proxy may hide them
    part_mib=$(awk -v last="$base_bytes" -v nodes="$node_count" '
        $1 == "lethe_rocksdb_live_sst_bytes" { data = $2 * nodes }
        END { printf "%d\n", 2 * (data > last ? data : last) / 10000 / 2^20 + 1 }' "$ops_reply")
    [ "$part_mib" -gt 5 ] || return 0

    # rclone holds all parts in memory that it sends at the same time.
    export RCLONE_S3_CHUNK_SIZE="${RCLONE_S3_CHUNK_SIZE:-${part_mib}M}"
    [ "$part_mib" -le 64 ] || export RCLONE_S3_UPLOAD_CONCURRENCY="${RCLONE_S3_UPLOAD_CONCURRENCY:-1}"
}
