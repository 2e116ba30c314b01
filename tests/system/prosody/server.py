# SPDX-License-Identifier: Apache-2.0
"""Runs Debian's Prosody in a folder, for the tests and the benchmark. The package can be installed or only unpacked."""
import contextlib
import os
import pathlib
import re
import shutil
import socket

from tests.lib import PATIENCE, ROOT, MissingTool, background, check, free_port, run, wait_until

HOST, ROOMS = "localhost", "rooms.localhost"
ROUTINE = r"\tdebug\t|\tinfo\t(Client |Authenticated )"  # lines of the log that explain no failure
CONFIG = """
run_as_root = true
data_path = "{folder}/data"
certificates = "{folder}"
admin_socket = "{folder}/admin.socket"
plugin_paths = {{ "{root}/api/clients/prosody", "{root}/tests/system/prosody" }}
log = {{ debug = "{folder}/log" }}
interfaces = {{ "127.0.0.1" }}
c2s_ports = {{ {port} }}
c2s_require_encryption = false
allow_unencrypted_plain_auth = true
authentication = "internal_plain"
modules_enabled = {{ "saslauth", "roster", "disco", "ping", "mam", "carbons", "smacks", "admin_shell", "control" }}
modules_disabled = {{ "s2s" }}
{options}
VirtualHost "{host}"
Component "{rooms}" "muc"
    modules_enabled = {{ "muc_mam", "muc_moderation" }}
    muc_room_locking = false
    muc_room_default_persistent = true
"""


def installation():
    """The folder that has usr/bin/prosody. Skips the test if a package is missing."""
    program = shutil.which("prosody")
    if not program or not shutil.which("lua5.4"):
        raise MissingTool("no prosody")
    top = pathlib.Path(program).resolve().parents[2]
    if not (top / "usr/lib/prosody/modules/mod_muc_moderation").exists():
        raise MissingTool("no prosody-modules")
    for library in ("lxp", "lfs", "ssl", "cjson", "dbd.sqlite3"):
        if run(["lua5.4", "-l", library, "-e", ""], may_fail=True)[0] != 0:
            raise MissingTool(f"no Lua library {library}")
    return top


class Prosody:
    """options: the lines of the configuration that come before the hosts. It runs during a `with` block."""

    def __init__(self, folder, options=""):
        self.folder, self.port, self.stack = pathlib.Path(folder), free_port(), contextlib.ExitStack()
        self.data = self.folder / "data"
        self.data.mkdir(parents=True)
        top = installation()
        self.version = (top / "usr/lib/prosody/prosody.version").read_text().strip()
        for name in ("prosody", "prosodyctl"):  # the paths of the package are written in these scripts
            script = (top / "usr/bin" / name).read_text()
            (self.folder / name).write_text(script.replace("'/usr/lib/prosody", f"'{top}/usr/lib/prosody"))
        self.configure(options)

    def configure(self, options):
        (self.folder / "prosody.cfg.lua").write_text(
            CONFIG.format(folder=self.folder, root=ROOT, port=self.port, options=options, host=HOST, rooms=ROOMS)
        )

    def command(self, name):
        return ["lua5.4", self.folder / name, "--config", self.folder / "prosody.cfg.lua"]

    def ctl(self, *words, timeout=120, may_fail=False):
        """Runs prosodyctl, and returns its output."""
        return run([*self.command("prosodyctl"), *words], timeout, may_fail, cwd=self.folder)[1]

    def add_accounts(self, *names):
        """Their password is "secret"."""
        (self.data / HOST / "accounts").mkdir(parents=True, exist_ok=True)
        for name in names:
            (self.data / HOST / "accounts" / f"{name}.dat").write_text('return { password = "secret" }')

    def log(self):
        return (self.folder / "log").read_text(errors="replace") if os.path.exists(self.folder / "log") else ""

    def files_with(self, text):
        """The files of the data folder that have the text."""
        return [path for path in self.data.rglob("*") if path.is_file() and text.encode() in path.read_bytes()]

    def __enter__(self):
        def is_listening():
            check(process.poll() is None, f"Prosody has exited:\n{(self.folder / 'output').read_text()[-2000:]}")
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.port)) != 0:
                    return False

                # The port opens before the socket of prosodyctl. Only a server that has started closes a connection.
                probe.settimeout(PATIENCE)
                probe.shutdown(socket.SHUT_WR)
                probe.recv(1)
                return True

        with contextlib.ExitStack() as stack:
            process = stack.enter_context(background([*self.command("prosody"), "-F"], self.folder / "output"))
            wait_until(is_listening, PATIENCE, "Prosody listens", pause=0.02)
            self.pid, self.stack = process.pid, stack.pop_all()
        return self

    def __exit__(self, _kind, fault, _trace):
        self.stack.close()
        if fault is not None:
            lines = [line for line in self.log().splitlines() if not re.search(ROUTINE, line)]
            fault.add_note("\n".join(["--- log of Prosody", *lines[-25:]]))
        else:
            check("stack traceback" not in self.log(), self.log().partition("stack traceback")[0][-1000:])
