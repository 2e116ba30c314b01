#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# cluster.sh: runs a cluster on this machine, for trying things and for scripts.
#
#     cluster.sh up [N]          start N nodes (default: 3) and wait until all are ready
#     cluster.sh down            stop all nodes, and keep their data
#     cluster.sh status          show the nodes and the slots
#     cluster.sh kill N          kill node N (SIGKILL)
#     cluster.sh stop N          stop node N (SIGTERM)
#     cluster.sh start N         start node N again
#     cluster.sh pause|resume N  send SIGSTOP or SIGCONT
#     cluster.sh logs N [-f]     show the log of node N
#     cluster.sh wipe            stop all nodes, and delete their data
#
# Node N uses 127.0.0.1 with port HTTP_PORT+N-1 (default: 5001...) for clients, and PEER_PORT+N-1 (default:
# 11110...) for other nodes. CLUSTER_DIR (default: build/cluster) contains a data directory, a log and a pid
# file per node. LETHED (default: build/bin/lethed) is the program; FLAGS are passed to each node.
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
dir=${CLUSTER_DIR:-$root/build/cluster}
lethed=${LETHED:-$root/build/bin/lethed}
http_port=${HTTP_PORT:-5001}
peer_port=${PEER_PORT:-11110}

die() {
    echo "cluster.sh: $*" >&2
    exit 1
}

command -v curl >/dev/null || die "curl is missing: run scripts/install-deps build"

usage() {
    sed -n '3,/^[^#]/s/^# \{0,1\}//p' "$0" >&2
    exit 2
}

http_of() {
    echo "127.0.0.1:$((http_port + $1 - 1))"
}

count() {
    cat "$dir/count" 2>/dev/null || echo 3
}

is_node() {
    case ${1:-} in
    "" | *[!0-9]*) usage ;;
    esac
    if [ "$1" -lt 1 ] || [ "$1" -gt "$(count)" ]; then
        die "there is no node $1: the cluster has $(count)"
    fi
}

# pid_of N: prints the pid if the node is running. Another process may have the pid of a node that has ended.
pid_of() {
    pid=$(cat "$dir/$1.pid" 2>/dev/null) || return 1
    case $(tr '\0' ' ' 2>/dev/null <"/proc/$pid/cmdline") in
    *" --data-dir $dir/$1 "*) echo "$pid" ;;
    *) return 1 ;;
    esac
}

# has_threads PID: fails if the process has ended, also if it stays a zombie, as in a container without an init.
has_threads() {
    grep -qs '^State:.[^ZX]' "/proc/$1"/task/*/status
}

members() {
    n=1
    text=
    while [ "$n" -le "$(count)" ]; do
        text="$text${text:+,}$n@127.0.0.1:$((peer_port + n - 1))"
        n=$((n + 1))
    done
    echo "$text"
}

# check_ports N: fails if another process listens on a port of node N
check_ports() {
    if pid_of "$1" >/dev/null; then
        return
    fi
    for port in $((http_port + $1 - 1)) $((peer_port + $1 - 1)); do
        code=0
        curl -s --noproxy '*' -m 1 -o /dev/null "http://127.0.0.1:$port/" || code=$?
        # 7: the connection was refused
        [ "$code" = 7 ] || die "port $port of node $1 is in use: stop the other process, or set HTTP_PORT and PEER_PORT"
    done
}

started=
start() {
    if pid_of "$1" >/dev/null; then
        return
    fi
    started="$started $1"
    [ -x "$lethed" ] || die "$lethed does not exist: run make, or set LETHED"
    # shellcheck disable=SC2086  # FLAGS is several words
    "$lethed" --node-name "$1" --data-dir "$dir/$1" \
        --cluster-members "$(members)" --cluster-listen "127.0.0.1:$((peer_port + $1 - 1))" \
        --http-listen "$(http_of "$1")" ${FLAGS:-} >>"$dir/$1.log" 2>&1 </dev/null &
    echo $! >"$dir/$1.pid"
    while ! pid_of "$1" >/dev/null && kill -0 $! 2>/dev/null; do
        sleep 0.02 # until the shell has become lethed
    done
}

check_started() {
    for node in $started; do
        if ! pid_of "$node" >/dev/null; then
            tail -n 5 "$dir/$node.log" >&2
            die "node $node exited: see $dir/$node.log"
        fi
    done
}

# wait_ready N: waits at most 30 s; fails if a started node exits
wait_ready() {
    tries=0
    until curl -fs --noproxy '*' -m 2 -o /dev/null "http://$(http_of "$1")/readyz"; do
        tries=$((tries + 1))
        check_started
        [ "$tries" -lt 150 ] || die "node $1 is not ready after 30 s: see $dir/$1.log"
        sleep 0.2
    done
}

each() {
    n=1
    while [ "$n" -le "$(count)" ]; do
        "$1" "$n"
        n=$((n + 1))
    done
}

stop() {
    pid=$(pid_of "$1") || return 0
    kill -CONT "$pid" 2>/dev/null || :
    kill -TERM "$pid"
    tries=0
    while has_threads "$pid"; do
        tries=$((tries + 1))
        [ "$tries" -lt 150 ] || kill -KILL "$pid" 2>/dev/null || :
        sleep 0.1
    done
    rm -f "$dir/$1.pid"
}

say_node() {
    if pid=$(pid_of "$1"); then
        ready=$(curl -s --noproxy '*' -m 5 "http://$(http_of "$1")/readyz" || echo "no answer")
    else
        pid=- ready="not running"
    fi
    printf 'node %s  pid %-7s http %-16s %s\n' "$1" "$pid" "$(http_of "$1")" "$ready"
}

signal() {
    pid=$(pid_of "$2") || die "node $2 is not running"
    kill "-$1" "$pid"
}

verb=${1:-}
[ -n "$verb" ] || usage
shift
mkdir -p "$dir"
dir=$(cd "$dir" && pwd -P) # pid_of compares it
case $verb in
up)
    case ${1:-3} in
    *[!0-9]* | 0) usage ;;
    esac
    # wipe removes what the count names, so it must cover all nodes of this script, and no other files.
    if [ ! -e "$dir/count" ]; then
        for n in $(seq "${1:-3}"); do
            for name in "$n" "$n.log" "$n.pid"; do
                [ ! -e "$dir/$name" ] || die "$dir/$name was not made by this script: set CLUSTER_DIR to a new folder"
            done
        done
    elif [ "$(count)" != "${1:-$(count)}" ]; then
        die "the cluster has $(count) nodes: run 'cluster.sh wipe' first"
    fi
    [ -e "$dir/count" ] || echo "${1:-3}" >"$dir/count"
    each check_ports
    each start
    if ! (each wait_ready && check_started); then
        for node in $started; do
            stop "$node"
        done
        exit 1
    fi
    each say_node
    ;;
down) each stop ;;
status)
    each say_node
    n=1
    while [ "$n" -le "$(count)" ]; do
        if pid_of "$n" >/dev/null; then
            "$(dirname "$lethed")/lethectl" --server "$(http_of "$n")" node list || :
            break
        fi
        n=$((n + 1))
    done
    ;;
kill)
    is_node "${1:-}"
    signal KILL "$1"
    while has_threads "$pid"; do
        sleep 0.02 # until its ports and its data directory are free
    done
    rm -f "$dir/$1.pid"
    ;;
stop)
    is_node "${1:-}"
    stop "$1"
    ;;
start)
    is_node "${1:-}"
    [ -e "$dir/count" ] || die "there is no cluster in $dir: run 'cluster.sh up'"
    check_ports "$1"
    start "$1"
    wait_ready "$1"
    say_node "$1"
    ;;
pause)
    is_node "${1:-}"
    signal STOP "$1"
    ;;
resume)
    is_node "${1:-}"
    signal CONT "$1"
    ;;
logs)
    is_node "${1:-}"
    if [ "${2:-}" = -f ]; then
        exec tail -n 100 -f "$dir/$1.log"
    fi
    cat "$dir/$1.log"
    ;;
wipe)
    [ -e "$dir/count" ] || exit 0 # this script has made nothing here
    each stop
    n=1
    while [ "$n" -le "$(count)" ]; do
        rm -rf "${dir:?}/$n" "$dir/$n.log" "$dir/$n.pid"
        n=$((n + 1))
    done
    rm "$dir/count"
    ;;
*) usage ;;
esac
