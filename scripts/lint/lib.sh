# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=sh
# What the checks share.

# need TOOL...: ends the check if a tool is missing. In CI that is a failure, and elsewhere the check is skipped.
need() {
    for tool in "$@"; do
        command -v "$tool" >/dev/null 2>&1 && continue
        if [ "${CI:-}" = true ]; then
            echo "$tool is not installed"
            exit 1
        fi
        echo "SKIP  ${0##*/}: $tool is not installed"
        exit 0
    done
}
