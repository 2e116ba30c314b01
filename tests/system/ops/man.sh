#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# man.sh: checks that manual pages and completions are valid and contain everything from the programs' help,
# and that all commands read their flags in the same way.
# BUILD is the build folder (default: build). Tests that need a missing program are skipped and reported.
set -eu

build=${BUILD:-build}
PATH=$(cd "$build/bin" && pwd):$PATH
passed=0
failed=0
skipped=0
temp=$(mktemp -d)
trap 'rm -rf "$temp"' EXIT

# verdict NAME: prints the result of a test, from the status and output of the last command
verdict() {
    if [ "$2" -eq 0 ]; then
        echo "ok   $1"
        passed=$((passed + 1))
    else
        echo "FAIL $1"
        cat "$temp/said"
        failed=$((failed + 1))
    fi
}

# run NAME COMMAND...
run() {
    name=$1
    shift
    status=0
    "$@" >"$temp/said" 2>&1 || status=$?
    verdict "$name" "$status"
}

has() {
    command -v "$1" >/dev/null 2>&1 || {
        if [ "${CI:-}" = true ]; then
            echo "FAIL $2: no $1"
            failed=$((failed + 1))
        else
            echo "SKIP $2: no $1"
            skipped=$((skipped + 1))
        fi
        return 1
    }
}

# The pages have no date, so that the same source always gives the same page.
lint_page() {
    mandoc -T lint -W warning "$1" | grep -v 'missing date' && return 1
    return 0
}

# Every flag in the help of the program has an entry in its manual page.
flags_in_page() {
    "$1" --help | sed -n 's/^  \(-[^ ]*\).*/\1/p; s/^  -., \(--[^ ]*\).*/\1/p' | tr -d , | while read -r flag; do
        grep -qF -- "$(printf '%s' "$flag" | sed 's/-/\\-/g')" "$2" || {
            echo "$flag is not in $2"
            exit 1
        }
    done
}

# offers FILE WORD: succeeds if the file has the word on a line, alone or followed by a tab and a description
offers() {
    grep -q "^$2\\($(printf '\t')\\|\$\\)" "$1" || {
        echo "'$2' is not offered:"
        cat "$1"
        return 1
    }
}

# ask_bash WORD...: prints the completions of the last word in bash, one per line
ask_bash() {
    # shellcheck disable=SC2016  # variables of bash
    bash -c 'source "$1"; shift; COMP_LINE="$*"; COMP_POINT=${#COMP_LINE}; _lethectl
             printf "%s\n" "${COMPREPLY[@]}"' bash conf/completion/lethectl "$@" >"$temp/offered"
}

ask_fish() {
    fish -c "source conf/completion/lethectl.fish; complete -C '$1'" >"$temp/offered"
}

# ask_zsh WORD...: prints the completions of the last word in zsh, as name:description
ask_zsh() {
    # shellcheck disable=SC2016  # variables of zsh
    zsh -c 'words=("$@"); CURRENT=$#; _files() { }; _describe() { print -l -- "${(@P)2}"; }
            source conf/completion/_lethectl' zsh "$@" | sed 's/:.*//' >"$temp/offered"
}

check_zsh() {
    ask_zsh lethectl '' && offers "$temp/offered" node &&
        ask_zsh lethectl -s host:5001 '' && offers "$temp/offered" status &&
        ask_zsh lethectl node re && offers "$temp/offered" replace &&
        ask_zsh lethectl node add --dr && offers "$temp/offered" --dry-run &&
        ask_zsh lethectl status '' && ! offers "$temp/offered" --dry-run >/dev/null
}

check_bash() {
    ask_bash lethectl '' && offers "$temp/offered" node && offers "$temp/offered" status &&
        ask_bash lethectl -s host:5001 '' && offers "$temp/offered" status &&
        ask_bash lethectl --server=host:5001 node re && offers "$temp/offered" replace && offers "$temp/offered" remove &&
        ask_bash lethectl node add --dr && offers "$temp/offered" --dry-run &&
        ask_bash lethectl delete-log list --op && offers "$temp/offered" --operator &&
        ask_bash lethectl channel list -o js && [ "$(cat "$temp/offered")" = json ] &&
        ask_bash lethectl node drain --op && ! offers "$temp/offered" --operator >/dev/null
}

check_fish() {
    ask_fish 'lethectl ' && offers "$temp/offered" node &&
        ask_fish 'lethectl -s host:5001 ' && offers "$temp/offered" status &&
        ask_fish 'lethectl node re' && offers "$temp/offered" replace &&
        ask_fish 'lethectl node add --dr' && offers "$temp/offered" --dry-run &&
        ask_fish 'lethectl delete-log list --op' && offers "$temp/offered" --operator
}

# says TEXT COMMAND...: the command exits with 2, and prints the text
says() {
    text=$1
    shift
    code=0
    "$@" 2>"$temp/error" || code=$?
    cat "$temp/error"
    [ "$code" -eq 2 ] && grep -qF -- "$text" "$temp/error"
}

# same_syntax FLAG COMMAND...: both forms of the flag, and the help and errors of all commands
same_syntax() {
    flag=$1
    shift
    "$@" "$flag=1" -h | grep -e "$flag " && "$@" "$flag" 1 --help | grep -e '-h, --help  ' &&
        says "$flag needs a value" "$@" "$flag" && says "did you mean '$flag'?" "$@" "${flag}x=1"
}

# fits COMMAND...: no line of its help has more than 100 columns
fits() {
    "$@" --help >"$temp/help" && ! grep '.\{101\}' "$temp/help"
}

for line in "--node-name lethed" "--seq-margin lethed restore" "--data-dir lethed dump" \
    "--roles lethed token" "--limit lethectl get" "--clients lethe-bench"; do
    # shellcheck disable=SC2086  # several words
    run "${line#* } has the common syntax of flags" same_syntax $line
    # shellcheck disable=SC2086  # several words
    run "the help of ${line#* } fits into 100 columns" fits ${line#* }
done
# The last line of make tells a newcomer what to do next.
make_hints() {
    MAKEFLAGS='' make -s BUILD="$build" PROGRAMS= all | grep 'make run$'
}

run "make ends with a hint at make run" make_hints
run "bash completes" check_bash
if has zsh "completing in zsh"; then
    run "zsh completes" check_zsh
fi
if has fish "completing in fish"; then
    run "fish completes" check_fish
fi
run "lethed.8 has every flag" flags_in_page "$build/bin/lethed" "$build/man/lethed.8"
for page in lethectl.1 lethed.8; do
    if has mandoc "$page"; then
        run "$page is well-formed" lint_page "$build/man/$page"
    fi
done
if [ "$skipped" -gt 0 ]; then
    echo "$passed passed, $failed failed, $skipped skipped"
else
    echo "$passed passed, $failed failed"
fi
[ "$failed" -eq 0 ]
