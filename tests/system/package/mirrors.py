# SPDX-License-Identifier: Apache-2.0
"""Tests the scripts that take an address from apt, with each way in which a system can name its mirror."""
import contextlib
import functools
import hashlib
import http.server
import os
import pathlib
import re
import shutil
import sys
import tempfile
import threading
from collections.abc import Iterator
from typing import Any

from tests.lib import ROOT, MissingTool, Runner, check, equal, run, tests_in

SCRIPTS = pathlib.Path(ROOT, "scripts")
SOURCE = "a stand-in for the source"
PACKAGES = "Package: nothing\nVersion: 1\nArchitecture: all\nFilename: pool/nothing.deb\nSize: 1\n\n"


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


class Site:
    """A folder with a server on the loopback. `debian` and `empty` are mirrors, and only the first has a pool."""

    def __init__(self, top: pathlib.Path, url: str) -> None:
        self.top, self.url = top, url
        script = (SCRIPTS / "release-rocksdb").read_text(encoding="utf-8")
        self.archive = f"rocksdb_{re.findall(r'(?m)^version=(.*)', script)[0]}.orig.tar.gz"
        self.write("scripts/release-rocksdb", re.sub(r"(?m)^checksum=.*", f"checksum={sha256(SOURCE)}", script))
        self.write(f"debian/pool/main/r/rocksdb/{self.archive}", SOURCE)
        for name, label in ("debian", "Debian"), ("empty", "Debian"), ("security", "Debian-Security"):
            self.write(f"{name}/dists/stable/main/binary-amd64/Packages", PACKAGES)
            self.write(
                f"{name}/dists/stable/Release",
                f"Origin: Debian\nLabel: {label}\nSuite: stable\nDate: Mon, 01 Jan 2024 00:00:00 UTC\n"
                f"Architectures: amd64\nComponents: main\nSHA256:\n"
                f" {sha256(PACKAGES)} {len(PACKAGES)} main/binary-amd64/Packages\n",
            )
            self.write(f"{name}.list", f"# a comment\n{url}/{name}/\tpriority:1\n")

    def write(self, path: str, text: str) -> None:
        file = self.top / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")
        file.chmod(0o755)

    def ways(self, name: str) -> list[str]:
        return [f"{self.url}/{name}", f"mirror+file:{self.top}/{name}.list", f"mirror+{self.url}/{name}.list"]

    def use(self, *addresses: str) -> None:
        """Makes these the only sources of apt."""
        shutil.rmtree(self.top / "apt", ignore_errors=True)
        for folder in "lists/partial", "apt.conf.d", "preferences.d", "sources.list.d":
            (self.top / "apt" / folder).mkdir(parents=True)
        self.write(
            "apt/sources.list", "".join(f"deb [trusted=yes arch=amd64] {one} stable main\n" for one in addresses)
        )
        self.write(
            "apt/apt.conf",
            f'Dir::Etc "{self.top}/apt"; Dir::State::Lists "{self.top}/apt/lists"; Dir::Cache "{self.top}/apt";\n'
            'APT::Sandbox::User "root"; Acquire::Languages "none"; Acquire::http::Proxy "DIRECT";\n',
        )
        equal(self.run("apt-get", "-qq", "update")[0], 0)

    def run(self, *words: object, **environment: str) -> Any:
        environment = {
            "PATH": f"{self.top}/bin:{os.environ['PATH']}",
            "ROCKSDB_SOURCE": "",
            "MIRROR": "",
            **environment,
        }
        return run(words, 120, True, self.top, APT_CONFIG=f"{self.top}/apt/apt.conf", **environment)

    def get_source(self, **environment: str) -> str:
        """Returns the archive, or the error."""
        shutil.rmtree(self.top / "out", ignore_errors=True)
        code, _, error = self.run("scripts/release-rocksdb", "--source", "out", **environment)
        equal((self.top / "out").exists(), code == 0)
        return str(error) if code else (self.top / "out" / self.archive).read_text(encoding="utf-8")


@contextlib.contextmanager
def new_site() -> Iterator[Site]:
    if not shutil.which("apt-get"):
        raise MissingTool("there is no apt")

    class Quiet(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *_: Any) -> None:
            pass

    with tempfile.TemporaryDirectory(prefix="lethe-") as top:
        with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Quiet, directory=top)) as server:
            threading.Thread(target=server.serve_forever, args=(0.02,)).start()
            try:
                yield Site(pathlib.Path(top), f"http://127.0.0.1:{server.server_port}")
            finally:
                server.shutdown()


def test_the_source_of_rocksdb_comes_from_any_mirror(site: Site) -> None:
    for address in *site.ways("debian"), f"file:{site.top}/debian":
        site.use(f"{site.url}/empty", address)
        equal(site.get_source(), SOURCE, address)


def test_the_source_of_a_release_replaces_the_mirror(site: Site) -> None:
    site.use(f"{site.url}/empty")
    check("among the files of each release" in site.get_source())
    site.write("other.tar.gz", "another source")
    check("another checksum" in site.get_source(ROCKSDB_SOURCE="other.tar.gz"))
    site.write(f"scripts/{site.archive}", SOURCE)
    equal(site.get_source(), SOURCE)


def test_a_new_system_gets_addresses_that_work_without_this_one(site: Site) -> None:
    site.write("bin/id", "#!/bin/sh\necho 0\n")
    site.write("bin/unshare", '#!/bin/sh\nshift\nexec "$@"\n')
    site.write(
        "bin/debootstrap",
        "#!/bin/sh\nmkdir -p root/etc/apt root/usr/sbin root/var/lib/apt/lists\n"
        'echo "deb ${4:-default} $2 main" >root/etc/apt/sources.list\n',
    )
    for main, security in zip(site.ways("debian"), site.ways("security")):
        site.use(main, security)
        equal(site.run(SCRIPTS / "debian-root", "stable", "root"), (0, "", ""))
        sources = (site.top / "root/etc/apt/sources.list").read_text(encoding="utf-8")
        equal(sources, f"deb {site.url}/debian/ stable main\ndeb {site.url}/security/ stable-security main\n", main)


if __name__ == "__main__":
    sys.exit(Runner().run_all(tests_in(globals()), new_site).finish())
