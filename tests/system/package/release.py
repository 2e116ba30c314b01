# SPDX-License-Identifier: Apache-2.0
"""Tests the files in BUILD/release as a user gets them. `make release` builds them, and then runs these tests."""
import os
import pathlib
import re
import sys
import tarfile
import zipfile

from tests.lib import BUILD, ROOT, Runner, check, equal, run
from tests.system.docker.engine import docker

RELEASE = pathlib.Path(BUILD, "release")
VERSION = pathlib.Path(ROOT, "VERSION").read_text(encoding="utf-8").strip()
ARCHITECTURE = run(["dpkg", "--print-architecture"])[1].strip()
SOURCE = f"lethe-{VERSION}.tar.gz"
IMAGE = f"lethe-{VERSION}-image-{ARCHITECTURE}.tar.gz"
PACKAGES = {
    "bookworm": f"lethe_{VERSION}+deb12_{ARCHITECTURE}.deb",
    "trixie": f"lethe_{VERSION}+deb13_{ARCHITECTURE}.deb",
}
SYMBOLS = {suite: name.replace("lethe_", "lethe-dbgsym_") for suite, name in PACKAGES.items()}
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
    files = sorted([SOURCE, IMAGE, *PACKAGES.values(), *SYMBOLS.values(), *CLIENTS])
    equal(sorted(os.listdir(RELEASE)), ["SHA256SUMS", *files])
    checked = run(["sha256sum", "-c", "SHA256SUMS"], cwd=RELEASE, LC_ALL="C")[1]
    equal(sorted(checked.splitlines()), [f"{name}: OK" for name in files])


def archives_have_the_licence():
    licence = pathlib.Path(ROOT, "LICENSE").read_bytes()
    for name in (SOURCE, *CLIENTS):
        check(licences_in(RELEASE / name) == {licence}, f"{name} has no licence, or another one")


def the_next_debian_upgrades_the_package():
    old, new = (run(["dpkg-deb", "--field", RELEASE / name, "Version"])[1].strip() for name in PACKAGES.values())
    run(["dpkg", "--compare-versions", old, "lt", new])


def the_image_loads():
    equal(docker("load", "-q", "-i", RELEASE / IMAGE, seconds=300), f"Loaded image: lethe:{VERSION}")
    equal(docker("run", "--rm", f"lethe:{VERSION}", "--version"), f"lethed {VERSION}")


def works_on(suite):
    """On a new system, follows the first step of the guide, starts a node, and follows the README of the Python
    client. The reader has sudo, and answers the questions of apt with yes."""
    script = f"""
echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/yes
apt-get -q update && apt-get -q install sudo
mkdir /srv/project && cd /srv/project && cp /release/{PACKAGES[suite]} /release/{WHEEL} .
{first_block("docs/guides/install.md", "sh")}
sudo -u lethe lethed --config /etc/lethe/lethe.yaml &
lethectl health --wait=60s
{first_block("api/clients/python/README.md", "sh")}
.venv/bin/python <<'END'
{first_block("api/clients/python/README.md", "python")}
END
"""
    mount = f"{RELEASE}:/release:ro"
    text = docker("run", "--rm", "-v", mount, f"lethe-base:{suite}", "timeout", "840", "sh", "-ec", script, seconds=900)
    check("1 ann hello" in text.splitlines(), text[-3000:])


def a_crash_resolves(image, suite):
    """Crashes the lethed of an image, or else of the package. Resolves its stack on a new system, as the guide says."""
    mount = ("-v", f"{RELEASE}:/release:ro")
    install = f"""apt-get -q update
apt-get -qy install binutils /release/{PACKAGES[suite]} /release/{SYMBOLS[suite]}
"""
    crash = """lethed --data-dir /tmp/data 2>/tmp/log &
lethectl health --wait=60s
kill -SEGV $! && ! wait $! && cat /tmp/log
"""
    base = f"lethe-base:{suite}"
    script = crash if image else install + crash
    log = docker("run", "--rm", *mount, "--entrypoint", "sh", image or base, "-ec", script, seconds=900)
    frames = re.findall(r"file=lethed offset=(\w+) build_id=(\w+)", log)
    check(frames, log[-3000:])

    resolve = "readelf -n /usr/bin/lethed && addr2line -fip -e /usr/bin/lethed " + " ".join(at for at, _ in frames)
    text = docker("run", "--rm", *mount, base, "sh", "-ec", install + resolve, seconds=900)
    check(f"Build ID: {frames[0][1]}" in text and re.search(r"\bmain at \S*cmd/lethed/main\.c:\d+", text), text[-3000:])


def main():
    runner = Runner()
    for test in (
        files_have_checksums,
        archives_have_the_licence,
        the_next_debian_upgrades_the_package,
        the_image_loads,
    ):
        runner.run(test.__name__, test)
    for suite, package in PACKAGES.items():
        runner.run(f"{package} and the Python client work on a new system", works_on, suite)
        runner.run(f"a crash of {package} resolves", a_crash_resolves, None, suite)
    runner.run("a crash of the image resolves", a_crash_resolves, f"lethe:{VERSION}", "trixie")
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
