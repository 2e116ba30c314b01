# SPDX-License-Identifier: Apache-2.0
"""Tests the files in BUILD/release as a user gets them. `make release` builds them, and then runs these tests."""
import hashlib
import os
import pathlib
import re
import sys
import tarfile
import tempfile
import zipfile

from tests.lib import BUILD, ROOT, Runner, check, equal, run
from tests.system.docker.engine import docker

RELEASE = pathlib.Path(BUILD, "release")
MOUNT = ("-v", f"{RELEASE}:/release:ro")
VERSION = pathlib.Path(ROOT, "VERSION").read_text(encoding="utf-8").strip()
ARCHITECTURE = run(["dpkg", "--print-architecture"])[1].strip()
SOURCE = f"lethe-{VERSION}.tar.gz"
IMAGE = f"lethe-{VERSION}-image-{ARCHITECTURE}.tar.gz"
PACKAGE = f"lethe_{VERSION}_{ARCHITECTURE}.deb"
SYMBOLS = f"lethe-dbgsym_{VERSION}_{ARCHITECTURE}.deb"
PROGRAMS = f"lethe-{VERSION}-linux-{ARCHITECTURE}.tar.gz"
ROCKSDB_SCRIPT = pathlib.Path(ROOT, "scripts", "release-rocksdb").read_text(encoding="utf-8")
ROCKSDB = f"rocksdb_{re.findall(r'(?m)^version=(.*)', ROCKSDB_SCRIPT)[0]}.orig.tar.gz"
WHEEL = f"lethe_client-{VERSION}-py3-none-any.whl"
CLIENTS = [
    WHEEL,
    f"lethe_client-{VERSION}.tar.gz",
    f"lethe-client-{VERSION}.tgz",
    f"mod_storage_lethe-{VERSION}.tar.gz",
]


def first_block(page, language):
    text = pathlib.Path(ROOT, page).read_text(encoding="utf-8")
    return re.search(rf"```{language}\n(.*?)```", text, re.S)[1]


def licences_in(path):
    if path.suffix == ".whl":
        with zipfile.ZipFile(path) as archive:
            return {archive.read(name) for name in archive.namelist() if name.endswith("/LICENSE")}
    with tarfile.open(path) as archive:
        return {archive.extractfile(name).read() for name in archive.getnames() if name.endswith("/LICENSE")}


def files_have_checksums():
    files = sorted([SOURCE, ROCKSDB, IMAGE, PACKAGE, SYMBOLS, PROGRAMS, *CLIENTS])
    equal(sorted(os.listdir(RELEASE)), ["SHA256SUMS", *files])
    checked = run(["sha256sum", "-c", "SHA256SUMS"], cwd=RELEASE, LC_ALL="C")[1]
    equal(sorted(checked.splitlines()), [f"{name}: OK" for name in files])


def archives_have_the_licence():
    licence = pathlib.Path(ROOT, "LICENSE").read_bytes()
    for name in (SOURCE, PROGRAMS, *CLIENTS):
        check(licences_in(RELEASE / name) == {licence}, f"{name} has no licence, or another one")


def the_image_loads():
    equal(docker("load", "-q", "-i", RELEASE / IMAGE, seconds=300), f"Loaded image: lethe:{VERSION}")
    text = docker("run", "--rm", f"lethe:{VERSION}", "--version")
    check(text.startswith(f"lethed {VERSION} (RocksDB ") and text.endswith(", profiled release build)"), text)


def all_have_the_lethed_that_is_tested() -> None:
    """`make shipped-check` tests the one in the package."""
    in_image = docker("run", "--rm", "--entrypoint", "sha256sum", f"lethe:{VERSION}", "/usr/bin/lethed").split()[0]
    programs = PROGRAMS.removesuffix(".tar.gz")
    with tempfile.TemporaryDirectory(prefix="lethe-") as folder:
        run(["dpkg-deb", "--extract", RELEASE / PACKAGE, folder])
        run(["tar", "-xzf", RELEASE / PROGRAMS, "-C", folder])
        for top in f"{folder}/usr", f"{folder}/{programs}":
            equal(hashlib.sha256(pathlib.Path(top, "bin/lethed").read_bytes()).hexdigest(), in_image, top)


def the_programs_have_the_notices_of_rocksdb():
    """The image has the package, of whose documents it keeps only this file."""
    in_image = docker("run", "--rm", "--entrypoint", "cat", f"lethe:{VERSION}", "/usr/share/doc/lethe/copyright")
    in_archive = run(["tar", "-xOf", RELEASE / PROGRAMS, "--wildcards", "*/copyright"])[1]
    for text in (in_image, in_archive):
        for notice in ("Facebook, Inc.", "The LevelDB Authors", "Yann Collet", "Redistributions in binary form"):
            check(notice in text, f"no '{notice}' in: {text}")


def the_installed_guides_have_no_dead_links():
    """The archive has the pages of the package. Source code and its READMEs are not installed."""
    with tarfile.open(RELEASE / PROGRAMS) as archive:
        files = {name.partition("/share/doc/lethe/")[2]: name for name in archive.getnames()}
        links = {
            os.path.normpath(os.path.join(os.path.dirname(page), link))
            for page, name in files.items()
            if re.fullmatch(r"README\.md|docs/(guides|reference)/.*\.md", page)
            for link in re.findall(r"\]\(([^):#]+)[)#]", archive.extractfile(name).read().decode())
        }
    check("scripts/ops/README.md" in links, links)
    equal({link for link in links - set(files) if link.endswith(".md") and not re.match("src/|tests/", link)}, set())


def on_a_new_system(suite, script):
    """Returns the output of a script. Its reader answers the questions of apt with yes."""
    script = f"""echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/yes && apt-get -q update\n{script}"""
    return docker("run", "--rm", *MOUNT, f"lethe-base:{suite}", "timeout", "840", "sh", "-ec", script, seconds=900)


def the_programs_work_on(suite):
    """Follows their page, and only then installs what the demo needs."""
    page = pathlib.Path(ROOT, "docs/reference/sizing.md").read_text(encoding="utf-8")
    commands = re.search(r"^    apt-get install .*\n(    .*\n)+", page, re.M)[0]
    script = f"""
cd /srv && cp /release/{PROGRAMS} .
{commands}
lethed --version && lethectl --version
apt-get -q install --no-install-recommends python3 systemd && tar -xzf /release/{SOURCE}
systemd-sysusers && id lethe && systemd-analyze verify --man=no lethed.service
/usr/local/share/lethe/make-certs certs orders db1=db1.example.org
grep /usr/local/share/lethe/make-certs /usr/local/share/doc/lethe/docs/guides/install.md
BIN=/usr/local/bin lethe-{VERSION}/scripts/demo
"""
    text = on_a_new_system(suite, script)
    check("The demo passed." in text and "librocksdb" not in text, text[-3000:])


def the_package_works_on(suite):
    """On a new system, follows the first step of the guide, starts a node, and follows the README of the Python
    client. The reader has sudo."""
    script = f"""
apt-get -q install sudo
mkdir /srv/project && cd /srv/project && cp /release/{PACKAGE} /release/{WHEEL} .
{first_block("docs/guides/install.md", "sh")}
sudo -u lethe lethed --config /etc/lethe/lethe.yaml &
lethectl health --wait=60s
{first_block("api/clients/python/README.md", "sh")}
.venv/bin/python <<'END'
{first_block("api/clients/python/README.md", "python")}
END
"""
    text = on_a_new_system(suite, script)
    check("1 ann hello" in text.splitlines() and "librocksdb" not in text, text[-3000:])


def a_crash_of_the_image_resolves():
    """Resolves its stack with the package and its symbols on a new system, as the guide says."""
    crash = """lethed --data-dir /tmp/data 2>/tmp/log &
lethectl health --wait=60s
kill -SEGV $! && ! wait $! && cat /tmp/log
"""
    log = docker("run", "--rm", "--entrypoint", "sh", f"lethe:{VERSION}", "-ec", crash, seconds=900)
    frames = re.findall(r"file=lethed offset=(\w+) build_id=(\w+)", log)
    check(frames, log[-3000:])

    script = f"""apt-get -q install binutils /release/{PACKAGE} /release/{SYMBOLS}
readelf -n /usr/bin/lethed && addr2line -fip -e /usr/bin/lethed {" ".join(at for at, _ in frames)}
"""
    text = on_a_new_system("trixie", script)
    check(f"Build ID: {frames[0][1]}" in text and re.search(r"\bmain at \S*cmd/lethed/main\.c:\d+", text), text[-3000:])
    check(re.search(r"\bserve_until_stop_signal at \S*main\.c:\d+", text), "an inlined function is missing:", text)


def main():
    runner = Runner()
    for test in (
        files_have_checksums,
        archives_have_the_licence,
        the_image_loads,
        all_have_the_lethed_that_is_tested,
        the_programs_have_the_notices_of_rocksdb,
        the_installed_guides_have_no_dead_links,
        a_crash_of_the_image_resolves,
    ):
        runner.run(test.__name__, test)
    for suite in ("bookworm", "trixie"):
        runner.run(f"the package and the Python client work on a new {suite}", the_package_works_on, suite)
        runner.run(f"the programs play the demo on a new {suite}", the_programs_work_on, suite)
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
