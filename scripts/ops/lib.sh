#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# lib.sh: functions shared by the scripts in this folder. Sourced, never run. Needs lethectl, curl, jq and awk.
#
# Variables of this file begin with ops_. The help of a script is the comment at its top.
# Exit codes: 0 done, 1 refused or failed, 2 usage, 3 no server reached.

# shellcheck disable=SC2034  # some of these are used by the scripts only
ops_name=${0##*/}
ops_servers=${LETHE_SERVER:-127.0.0.1:5001}
ops_timeout=30
ops_took=0
ops_given=
ops_urls=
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

command -v jq >/dev/null || die 1 "the program jq is needed"

# A line break in the token would begin another header.
case ${LETHE_TOKEN:-} in
*[!!-~]*) die 2 "LETHE_TOKEN must be printable ASCII without spaces" ;;
esac

usage_error() {
    die 2 "$*; try --help"
}

# confirm QUESTION: exits unless the user agrees. The caller handles --yes.
confirm() {
    [ -t 0 ] || die 2 "there is no terminal to ask on: use --yes"
    printf '%s [y/N] ' "$*" >&2
    read -r ops_answer || ops_answer=no
    case $ops_answer in
    [yY] | [yY][eE][sS]) ;;
    *) die 1 "not confirmed" ;;
    esac
}

# in_pipe COMMAND...: runs a command of a pipeline, and notes a failure. sh reports only how the last command ended.
in_pipe() {
    "$@" || : >"$ops_dir/pipe-failed"
}

# pipe_succeeded: whether no command of in_pipe has failed since the last call
pipe_succeeded() {
    [ ! -e "$ops_dir/pipe-failed" ] || {
        rm "$ops_dir/pipe-failed"
        return 1
    }
}

# is_number STRING
is_number() {
    case $1 in
    "" | *[!0-9]*) return 1 ;;
    esac
}

# read_as KIND FLAG TEXT: lets lethectl read a time, a duration or servers. Sets ops_value to milliseconds or to URLs.
read_as() {
    ! ops_value=$(lethectl __read "$@" 2>"$ops_dir/error") || return 0
    [ -n "$ops_value" ] || die 1 "the lethectl of this version is needed: $(cat "$ops_dir/error")"
    usage_error "$ops_value"
}

# needs_time "$@": checks that a flag is followed by a duration. Sets ops_seconds.
needs_time() {
    read_as duration "$1" "${2:-}"
    ops_seconds=$(((ops_value + 999) / 1000))
}

# only_once WORD: refuses a flag that was given before, because only one of the two would count
only_once() {
    case $1 in
    -s) set -- --server ;;
    --*) ;;
    *) return 0 ;;
    esac
    case "$ops_given " in *" $1 "*) usage_error "$1 is given twice" ;; esac
    ops_given="$ops_given $1"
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

# read_servers: checks ops_servers, and sets ops_urls to the same list as http://host:port or https://host:port. Either
# all servers have TLS or none, so that no failover can send the token in clear.
read_servers() {
    [ -z "$ops_urls" ] || return 0
    read_as servers --server "$ops_servers"
    ops_urls=$ops_value
}

# server_list: prints one server per line, after read_servers
server_list() {
    echo "$ops_urls" | tr ',' '\n'
}

# get_from URL PATH [HEADER]: sends one GET request. Sets ops_status, and writes the reply to the files
# reply and head. ops_status is 0 if there was no reply.
#
# Only the server may get the token. So curl reads it from standard input, because other users can read command lines,
# and ignores ~/.curlrc and $http_proxy, as lethectl does.
get_from() {
    : >"$ops_reply"
    : >"$ops_head"
    ops_authorization=${LETHE_TOKEN:+Authorization: Bearer $LETHE_TOKEN}
    ops_status=$(printf '%s\n' "Accept: application/json" "${3:-}" "$ops_authorization" |
        curl -q -sS --noproxy '*' -H @- ${LETHE_CACERT:+--cacert "$LETHE_CACERT"} -m "$ops_timeout" \
            --connect-timeout 3 -o "$ops_reply" -D "$ops_head" -w '%{http_code}' "$1$2" 2>"$ops_dir/error") ||
        ops_status=0
}

# get PATH [HEADER]: tries the servers in turn until one replies with 2xx; skips those that cannot be
# reached or reply with 503. Exits with the problem on any other reply.
get() {
    read_servers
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

# problem: prints the error in the reply on one line. A proxy may reply with something other than JSON.
problem() {
    if [ "$ops_status" = 0 ]; then
        echo "no answer"
        return
    fi
    ops_problem=$(jq -er 'select(.code) | "\(.code): \(.detail // tojson[:200])"' "$ops_reply" 2>/dev/null) ||
        ops_problem=$(head -c 200 "$ops_reply")
    echo "$ops_status $ops_problem"
}

# cluster_in FILE: prints the id of the cluster from a manifest, or from a reply to /v1/cluster. Fails if there is none.
cluster_in() {
    jq -er '.cluster_id | select(test("^[0-9a-f]+$"))' "$1" 2>/dev/null
}
