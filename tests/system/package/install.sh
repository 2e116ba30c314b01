#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# install.sh: tests `make install` and `make uninstall` in an empty folder: all files are installed and work, a
# changed configuration is kept, and nothing else remains. BUILD is the build folder (default: build).
set -eu

build=${BUILD:-build}
passed=0
failed=0
skipped=0
temp=$(mktemp -d)
root=$temp/root
trap 'rm -rf "$temp"' EXIT

# run NAME COMMAND...
run() {
    name=$1
    shift
    if "$@" >"$temp/said" 2>&1; then
        echo "ok   $name"
        passed=$((passed + 1))
    else
        echo "FAIL $name"
        cat "$temp/said"
        failed=$((failed + 1))
    fi
}

# make_it TARGET PREFIX [SETTING]
make_it() {
    ${MAKE:-make} --no-print-directory "$1" BUILD="$build" DESTDIR="$root" PREFIX="$2" ${3:+"$3"}
}

files() {
    (cd "$root" && find . ! -type d | sort)
}

has_all() {
    for file in bin/lethed bin/lethectl share/man/man1/lethectl.1 \
        share/man/man8/lethed.8 share/bash-completion/completions/lethectl share/zsh/site-functions/_lethectl \
        share/fish/vendor_completions.d/lethectl.fish share/lethe/lethe.yaml share/lethe/lethe.rules.yml \
        share/lethe/prometheus.yml share/lethe/lethe.json share/lethe/ops/rolling-restart share/lethe/ops/lib.sh \
        share/lethe/ops/backup share/lethe/ops/restore share/lethe/ops/merge-exports \
        share/lethe/ops/lib-place.sh share/lethe/ops/lib-retention.sh share/lethe/ops/lib-save.sh \
        share/lethe/ops/lib-fetch.sh \
        share/lethe/convert-export share/lethe/make-certs share/lethe/move-rooms \
        share/lethe/mover/commands.py share/lethe/lethe/client.py \
        share/doc/lethe/README.md share/doc/lethe/docs/guides/install.md share/doc/lethe/api/openapi.yaml \
        share/doc/lethe/LICENSE lib/systemd/system/lethed.service lib/sysusers.d/lethe.conf \
        lib/systemd/system/lethe-backup@.service lib/systemd/system/lethe-backup@.timer; do
        [ -s "$root/opt/lethe/$file" ] || { echo "no $file" && return 1; }
    done
    [ -s "$root/opt/lethe/etc/lethe/lethe.yaml" ]
}

stays_below_prefix() {
    [ "$(cd "$root" && echo * opt/*)" = "opt opt/lethe" ]
}

# uses_etc PREFIX [SETTING]
uses_etc() {
    rm -rf "$root" && make_it install "$@" && [ -s "$root/etc/lethe/lethe.yaml" ] && [ ! -e "$root$1/etc" ] &&
        grep -qx "ExecStart=$1/bin/lethed --config /etc/lethe/lethe.yaml" "$root$1/lib/systemd/system/lethed.service"
}

# Installed files must not contain paths of the build folder.
names_no_build() {
    ! grep -rlF -e "$(pwd)" -e "$temp" "$root" --include=*.service --include=*.yaml --include=*.sh --include=*.1
}

programs_run() {
    "$root/opt/lethe/bin/lethed" --version && "$root/opt/lethe/bin/lethectl" --version &&
        [ "$(cd "$root/opt/lethe/bin" && echo *)" = "lethectl lethed" ]
}

# The installed configuration sets only the data directory. All other values are the defaults of the program, so that
# an upgrade changes them.
configuration_is_valid() {
    installed=$root/opt/lethe/etc/lethe/lethe.yaml
    "$root/opt/lethe/bin/lethed" --config "$installed" --check-config &&
        "$root/opt/lethe/bin/lethed" --config "$installed" --print-config >"$temp/values" &&
        grep -q 'data_dir: "/var/lib/lethe".* # file, ' "$temp/values" && [ "$(grep -c '# file, ' "$temp/values")" -eq 1 ]
}

unit_names_prefix() {
    grep -q '^ExecStart=/opt/lethe/bin/lethed --config /opt/lethe/etc/lethe/lethe.yaml$' \
        "$root/opt/lethe/lib/systemd/system/lethed.service" &&
        ! grep -q /usr/local "$root/opt/lethe/lib/systemd/system/lethed.service"
}

# systemd-analyze needs the programs at their final paths.
unit_verifies() {
    sed -e "s|/opt/lethe/|$root/opt/lethe/|" "$root/opt/lethe/lib/systemd/system/lethed.service" >"$temp/lethed.service"
    systemd-analyze verify --man=no "$temp/lethed.service" >"$temp/verified" 2>&1 || { cat "$temp/verified" && return 1; }
    ! grep lethed "$temp/verified"
}

# The runbook of an alert is the section of an installed page.
alerts_name_the_runbook() {
    pages=$(sed -n 's|.*runbook_url: file://\([^#]*\)#.*|\1|p' "$root/opt/lethe/share/lethe/lethe.rules.yml" | sort -u)
    [ "$pages" = /opt/lethe/share/doc/lethe/docs/reference/alerts.md ] && [ -s "$root$pages" ]
}

ops_run() {
    for script in "$root"/opt/lethe/share/lethe/ops/[!l]*; do
        "$script" --help | grep -q "^Exit codes" || { echo "$script" && return 1; }
    done
}

# Each path below share that an installed page names is a file or folder of this installation.
pages_name_installed_files() {
    paths=$(grep -rhoE --include='*.md' '/[a-z/]+/share/(doc/)?lethe[a-z./_-]*[a-z]' "$root/opt/lethe" | sort -u)
    for path in $paths; do
        case $path in
        /usr/local/*) ;; # the page that describes the default prefix
        *) [ -e "$root$path" ] || { echo "no $path" && return 1; } ;;
        esac
    done
    echo "$paths" | grep -qx /opt/lethe/share/lethe/ops/backup
}

# The PATH of cron has neither /usr/local/bin nor the bin of another prefix. lethectl refuses the empty backup.
backup_finds_lethectl() {
    mkdir "$temp/place" && : >"$temp/place/00000001-20300101T000000Z-a.manifest" &&
        env -i PATH=/usr/bin:/bin BACKUP_PLACE="$temp/place" "$root/opt/lethe/share/lethe/ops/backup" fetch \
            "$temp/fetched" 2>&1 | tee /dev/stderr | grep -q '^lethectl: '
}

# lintian refuses a script whose interpreter the package does not name.
interpreters_are_declared() {
    ! grep -rlq '^#!.*python3' "$root/opt/lethe/share/lethe" ||
        grep -Eq '^(Depends|Recommends|Suggests):.*python3' conf/debian/control
}

# Creates the files of the installation guide with the installed programs, and checks its configuration.
guide_has_no_warning() (
    PATH=$root/opt/lethe/bin:$root/opt/lethe/share/lethe:$PATH
    mkdir "$temp/guide" && cd "$temp/guide" &&
        sed -n '/make-certs certs/,/^END/p' "$root/opt/lethe/share/doc/lethe/docs/guides/install.md" |
        sed 's|/opt/lethe/share/lethe/||; s|/opt/lethe/etc/lethe/node|certs/node-db1|g; s|/opt/lethe/etc/lethe|certs|g' | sh -e &&
        [ "$(lethed --config lethe.yaml --node-name db1 --check-config 2>&1 | tee /dev/stderr)" = "the configuration is valid" ]
)

# Only root can give files to another owner.
tools_keep_owner_and_mode() (
    cd "$temp/guide" && "$root/opt/lethe/share/lethe/make-certs" --revoke certs db3 && chmod 640 certs/* &&
        { [ "$(id -u)" -ne 0 ] || chown 1234:4321 certs/*; } && before=$(stat -c '%n %u %g %a' certs/*) &&
        "$root/opt/lethe/share/lethe/make-certs" --revoke certs db2 &&
        "$root/opt/lethe/share/lethe/make-certs" certs orders db1 &&
        "$root/opt/lethe/bin/lethed" token --file certs/tokens --name app --roles read &&
        [ "$(stat -c '%n %u %g %a' certs/*)" = "$before" ] && [ "$(grep -c . certs/revoked.txt)" -eq 2 ] &&
        echo old >exported && ! "$root/opt/lethe/bin/lethectl" -s 127.0.0.1:1 --timeout 1s export --all --file exported &&
        [ "$(cat exported*)" = old ]
)

keeps_a_changed_configuration() {
    echo "# mine" >>"$root/opt/lethe/etc/lethe/lethe.yaml" && make_it install /opt/lethe && grep -q '^# mine' "$root/opt/lethe/etc/lethe/lethe.yaml"
}

leaves_what_is_mine() {
    make_it uninstall /opt/lethe && [ "$(files)" = "./opt/lethe/etc/lethe/lethe.yaml" ]
}

leaves_nothing() {
    rm -rf "$root" && make_it install /usr/local && make_it uninstall /usr/local && [ -z "$(files)" ] &&
        [ ! -e "$root/usr/local/share/lethe" ] && [ ! -e "$root/etc/lethe" ]
}

# plan_with_rocksdb VERSION [SETTING]: a dry run of a new build, while pkg-config reports this version of RocksDB.
plan_with_rocksdb() {
    mkdir -p "$temp/pkgconfig"
    printf 'Name: rocksdb\nDescription: a test\nVersion: %s\nLibs: -lrocksdb\n' "$1" >"$temp/pkgconfig/rocksdb.pc"
    shift
    MAKEFLAGS='' PKG_CONFIG_PATH=$temp/pkgconfig make --dry-run BUILD="$temp/build" "$temp/build/src/store/rocks.o" "$@" 2>&1
}

# The command that tests/system/docker/demo.py runs, and that each refusal must name.
docker_demo=$(sed -n 's/^DOCKER_DEMO = "\(.*\)".*/    \1/p' tests/system/docker/demo.py)
[ -n "$docker_demo" ]

refuses_untested_rocksdb() {
    for version in 6.11 7.7 7.10 8.9 8.11 9.1 9.4 9.12 10.10; do
        said=$(plan_with_rocksdb "$version.1") && echo "$version is accepted" && return 1
        echo "$said" | grep "has RocksDB $version, but" || return 1
    done
    range=$(echo "$said" | sed -n 's/.*Lethe needs \(.*\)\.$/\1/p')
    grep "needs RocksDB $range;" docs/reference/sizing.md || return 1
    for version in 7.8.3 9.10.0 9.11.2; do
        plan_with_rocksdb $version || return 1
    done
    plan_with_rocksdb 10.10.1 TESTED_ROCKSDB=10.10
}

# fake PROGRAM SCRIPT: adds a program to the system of is_refused.
fake() {
    rm -f "$temp/system/$1"
    printf '#!/bin/sh\n%s\n' "$2" >"$temp/system/$1" && chmod +x "$temp/system/$1"
}

# A system with only the basic tools.
new_system() {
    rm -rf "$temp/system" && mkdir "$temp/system" &&
        for program in make sh uname cat cut sed sort head tail tr grep find xargs mktemp rm sleep env nproc; do
            ln -s "$(command -v $program)" "$temp/system" || return 1
        done
}

# is_refused REASON: both commands of the README give this reason and the command for Docker, and install nothing.
is_refused() {
    for goal in demo test; do
        rm -f "$temp/updated"
        env -i PATH="$temp/system" make BUILD="$temp/build" $goal >"$temp/refusal" 2>&1 && return 1
        cat "$temp/refusal"
        grep -q "$1" "$temp/refusal" && grep -qxF "$docker_demo" "$temp/refusal" &&
            [ ! -e "$temp/installed" ] || return 1
    done
}

# The make of macOS must stop in the first lines of the Makefile. The later ones would call cat.
refuses_macos() {
    new_system && rm "$temp/system/cat" && fake uname 'echo Darwin' && is_refused 'only on Linux, and this is Darwin' &&
        ! grep 'cat:' "$temp/refusal"
}

refuses_without_apt() {
    new_system && is_refused 'has no apt; install .* rocksdb'
}

# refuses_apt CANDIDATE REASON: as on a new system, apt knows its packages only after an update.
refuses_apt() {
    new_system && fake id 'echo 0' && fake dpkg-query 'exit 1' &&
        fake apt-get "case \$* in *update) : >$temp/updated ;; *) : >$temp/installed ;; esac" &&
        fake apt-cache "[ ! -e $temp/updated ] || printf '  Installed: (none)\\n  Candidate: $1\\n'" && is_refused "$2"
}

# with_profile ARGUMENT...: make in an empty build folder.
with_profile() {
    MAKEFLAGS='' make BUILD="$temp/profile" "$@" 2>&1
}

refuses_an_old_profiled_daemon() {
    daemon=$temp/profile/profiled/lethed
    with_profile PROFILED=1 DESTDIR="$temp/profile" install-programs | grep "run 'make profiled'" &&
        install -D /dev/null "$daemon" && with_profile PROFILED=1 "$daemon" && touch -d 2000-01-01 "$daemon" &&
        with_profile PROFILED=1 DESTDIR="$temp/profile" install-programs | grep "run 'make profiled'" &&
        [ ! -e "$temp/profile/usr" ]
}

# Trains one file. Without optimization, its functions have other branches.
refuses_wrong_counts() {
    object=$temp/profile/src/base/crc.o
    set -- CC=gcc WERROR=0 CCACHE_DISABLE=1 --always-make "$object"
    with_profile PROFILE_STAGE=use "$@" | grep 'Werror=missing-profile' && with_profile PROFILE_STAGE=generate "$@" &&
        echo 'int main(void) { return 0; }' | gcc -fprofile-generate -o "$temp/train" "$object" -x c - -lz &&
        "$temp/train" && with_profile PROFILE_STAGE=use "$@" &&
        with_profile PROFILE_STAGE=use DEBUG=1 "$@" | grep 'Werror=coverage-mismatch'
}

run "a profiled lethed that is missing or old is not installed" refuses_an_old_profiled_daemon
run "counts that are missing or do not fit fail the build" refuses_wrong_counts
run "the build refuses a RocksDB that is not tested" refuses_untested_rocksdb
run "macOS is refused" refuses_macos
run "a system without apt and the libraries is refused" refuses_without_apt
run "an old RocksDB is refused before anything is installed" refuses_apt 6.11.4-3 'has RocksDB 6.11, but'
run "so is that of Ubuntu 24.04, with a way out" refuses_apt 8.9.1-2 'Use the package, the programs or the image'
run "so is a new one" refuses_apt 1:10.4.2-1 'has RocksDB 10.4, but'
run "so is a system without RocksDB" refuses_apt '(none)' 'apt has no package librocksdb-dev'
run "make install" make_it install /opt/lethe
run "all files are installed" has_all
run "nothing is installed outside the prefix" stays_below_prefix
run "no file contains a path of the build folder" names_no_build
run "the installed programs run" programs_run
run "the installed configuration is valid" configuration_is_valid
run "the unit has the right paths" unit_names_prefix
run "the alerts name the installed runbook" alerts_name_the_runbook
run "the pages name the installed files" pages_name_installed_files
run "the scripts for operators run" ops_run
run "the backup script finds lethectl with the PATH of cron" backup_finds_lethectl
run "the package names the interpreters of its scripts" interpreters_are_declared
run "the guide's configuration for three nodes has no warning" guide_has_no_warning
run "tools keep the owner and mode of a file, and its content after a failure" tools_keep_owner_and_mode
if [ "${CI:-}" = true ] || command -v systemd-analyze >/dev/null 2>&1; then
    run "systemd accepts the unit" unit_verifies
else
    echo "SKIP systemd-analyze verify: no systemd-analyze"
    skipped=$((skipped + 1))
fi
if [ "${CI:-}" = true ] || /usr/bin/python3 -c 'import httpx, psycopg' 2>/dev/null; then
    run "move-rooms finds its code" "$root/opt/lethe/share/lethe/move-rooms" --help
else
    echo "SKIP move-rooms: no psycopg or httpx"
    skipped=$((skipped + 1))
fi
run "a changed configuration is kept" keeps_a_changed_configuration
run "uninstall keeps a changed configuration" leaves_what_is_mine
run "uninstall removes everything else" leaves_nothing
run "the default prefix has its configuration in /etc" uses_etc /usr/local
run "so has that of the package" uses_etc /usr
run "so has another one with SYSCONFDIR" uses_etc /opt/lethe SYSCONFDIR=/etc
if [ "$skipped" -gt 0 ]; then
    echo "$passed passed, $failed failed, $skipped skipped"
else
    echo "$passed passed, $failed failed"
fi
[ "$failed" -eq 0 ]
