#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# lib.sh: functions shared by the scripts in this folder. Sourced, never run. Needs curl and awk.
#
# Variables of this file begin with ops_. The help of a script is the comment at its top.
# Exit codes: 0 done, 1 refused or failed, 2 usage, 3 no server reached.

# shellcheck disable=SC2034  # some of these are used by the scripts only
ops_name=$(basename "$0")
ops_servers=${LETHE_SERVER:-127.0.0.1:5001}
ops_timeout=30
ops_took=0
ops_status=0

# An installed script also looks for lethectl in its own installation, because the PATH of cron lacks /usr/local/bin.
case $0 in
/*/share/lethe/ops/*) PATH=$PATH:${0%/share/lethe/ops/*}/bin ;;
esac

ops_dir=$(mktemp -d)
trap 'rm -rf "$ops_dir"' EXIT
trap 'exit 1' HUP INT TERM
ops_reply=$ops_dir/reply
ops_head=$ops_dir/head

# die CODE WORDS...
die() {
    code=$1
    shift
    echo "$ops_name: $*" >&2
    exit "$code"
}

usage_error() {
    die 2 "$*; try --help"
}

# is_number STRING
is_number() {
    case $1 in
    "" | *[!0-9]*) return 1 ;;
    esac
}

# needs_time "$@": checks that a flag is followed by a time, such as 30s, 5m, 2h or 7d. Sets ops_seconds.
needs_time() {
    echo "${2:-}" | grep -Eqx '(0|[1-9][0-9]{0,5})[smhd]' || usage_error "$1 needs a time like 30s, 5m, 2h or 7d"
    case $2 in
    *s) ops_seconds=${2%s} ;;
    *m) ops_seconds=$((${2%m} * 60)) ;;
    *h) ops_seconds=$((${2%h} * 3600)) ;;
    *d) ops_seconds=$((${2%d} * 86400)) ;;
    esac
}

# ops_flag "$@": reads a flag common to all scripts. Sets ops_took to the number of arguments used, 0 if
# the first argument is not a flag.
ops_flag() {
    ops_took=0
    case $1 in
    -h | --help)
        awk 'NR > 2 && !/^#/ { exit } NR > 2 { sub(/^# ?/, ""); print }' "$0"
        exit 0
        ;;
    --server | -s)
        [ $# -ge 2 ] || usage_error "$1 needs HOST:PORT,..."
        ops_servers=$2
        ops_took=2
        ;;
    --timeout)
        needs_time "$@"
        ops_timeout=$ops_seconds
        ops_took=2
        ;;
    -*) usage_error "unknown flag $1" ;;
    esac
}

# server_list: prints one server per line, as host:port or https://host:port
server_list() {
    echo "$ops_servers" | tr ',' '\n' | sed -e 's,^ *http://,,' -e 's,[/ ]*$,,' -e '/^$/d'
}

# The token is passed on standard input, because other users can read command lines.
curl_secrets() {
    if [ -n "${LETHE_TOKEN:-}" ]; then
        printf 'header = "Authorization: Bearer %s"\n' "$LETHE_TOKEN"
    fi
    if [ -n "${LETHE_CACERT:-}" ]; then
        printf 'cacert = "%s"\n' "$LETHE_CACERT"
    fi
}

# get_from SERVER PATH [ACCEPT]: sends one GET request. Sets ops_status, and writes the reply to the files
# reply and head. ops_status is 0 if there was no reply.
get_from() {
    : >"$ops_reply"
    : >"$ops_head"
    case $1 in
    https://*) ops_url=$1$2 ;;
    *) ops_url=http://$1$2 ;;
    esac
    ops_status=$(curl_secrets | curl -sS -K - -m "$ops_timeout" --connect-timeout 3 \
        -H "Accept: ${3:-application/json}" -o "$ops_reply" -D "$ops_head" -w '%{http_code}' "$ops_url" \
        2>"$ops_dir/error") || ops_status=0
}

# get PATH [ACCEPT]: tries the servers in turn until one replies with 2xx; skips those that cannot be
# reached or reply with 503. Exits with the problem on any other reply.
get() {
    ops_refusal=
    for one in $(server_list); do
        get_from "$one" "$@"
        case $ops_status in
        2*) return 0 ;;
        0) ;;
        503) ops_refusal=$(problem) ;;
        *) die 1 "$(problem)" ;;
        esac
    done
    [ -z "$ops_refusal" ] || die 1 "$ops_refusal"
    die 3 "cannot reach any of $ops_servers: $(cat "$ops_dir/error")"
}

# json_objects NAME...: prints one line for each object in the reply that begins with the first NAME: the
# values of all NAMEs. Strings must not contain spaces or escapes; an empty one is printed as "-".
json_objects() {
    awk -v names="$*" '
    BEGIN { RS = "{"; count = split(names, name, " ") }
    index($0, "\"" name[1] "\":") == 1 {
        line = ""
        for (i = 1; i <= count; i++) {
            value = ""
            if (match($0, "\"" name[i] "\":\"?[^,\"}]*")) {
                value = substr($0, RSTART, RLENGTH)
                sub(/^"[^"]*":"?/, "", value)
            }
            line = line (i > 1 ? " " : "") (value == "" ? "-" : value)
        }
        print line
    }' "$ops_reply"
}

# json_string NAME: prints the first string member with this name in the reply, without unescaping it
json_string() {
    awk -v name="$1" '{
        if (match($0, "\"" name "\":[ ]*\"([^\"\\\\]|\\\\.)*\"")) {
            text = substr($0, RSTART, RLENGTH)
            sub(/^"[^"]*":[ ]*"/, "", text)
            print substr(text, 1, length(text) - 1)
            exit
        }
    }' "$ops_reply"
}

# problem: prints the error in the reply on one line
problem() {
    if [ "$ops_status" = 0 ]; then
        echo "no answer"
        return
    fi
    detail=$(json_string detail)
    echo "$ops_status $(json_string code): ${detail:-$(head -c 200 "$ops_reply")}"
}

# ---- which backups a schedule keeps ----
#
# The name of a backup is [CLUSTER/]NUMBER-TIME..., and that of a differential one contains -since-NUMBER, the number of
# its full backup. The numbers give the order, because a clock can jump. Two runs that overlap may have the same number.
ops_backup_pattern='[0-9]{8}-[0-9]{8}T[0-9]{6}Z'

# next_backup: reads the names of the existing backups, and prints NUMBER-TIME for a new one
next_backup() {
    awk -v now="$(date -u +%Y%m%dT%H%M%SZ)" '
    { sub(/.*\//, ""); number = substr($0, 1, 8) + 0 }
    number > highest { highest = number }
    END { printf "%08d-%s\n", highest + 1, now }'
}

# number_of NAME: prints the number of a backup
number_of() {
    set -- "${1##*/}"
    echo "${1%%-*}"
}

# unneeded_backups DAYS: reads the names of all complete backups, the newest last. Prints those that no recovery needs,
# the differential ones first. These are needed, for each cluster by itself:
#
#   - the full backups of the last DAYS days that have one
#   - the newest differential backup, and the first one of each of the last 50 hours that have one. That covers two
#     days, and the hour before a mistake. If differential backups stop, they go when four later days have a full one
#   - the full backups that these differential backups continue
#
# The rule counts backups, and does not read the clock. So only new backups displace old ones: a week of failures costs
# nothing, and a jump of the clock counts as one hour and one day.
unneeded_backups() {
    awk -v days_kept="$1" -v hours_kept=50 -v days_overtaking=4 '
    NF {
        name[++count] = $0
        cluster[count] = substr($0, 1, index($0, "/"))
        rest = substr($0, index($0, "/") + 1)
        number[count] = substr(rest, 1, 8)
        day[count] = substr(rest, 10, 8)
        if (match(rest, /-since-/)) {
            base[count] = substr(rest, RSTART + RLENGTH, 8)
            hour = substr(rest, 10, 11)
            begins_hour[count] = hour != last_hour[cluster[count]]
            last_hour[cluster[count]] = hour
            newest[cluster[count]] = count
        }
    }

    END {
        for (i = count; i > 0; i--) {
            c = cluster[i]
            if (!(i in base)) {
                days[c] += day[i] != last_day[c]
                last_day[c] = day[i]
                is_old[i] = days[c] > days_kept
                continue
            }

            is_recent = hours[c] < hours_kept && days[c] < days_overtaking
            hours[c] += begins_hour[i]
            if (is_recent && (begins_hour[i] || i == newest[c]))
                is_continued[c base[i]] = 1
            else
                print name[i]
        }

        for (i = 1; i <= count; i++)
            if (is_old[i] && !is_continued[cluster[i] number[i]])
                print name[i]
    }'
}
