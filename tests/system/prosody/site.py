# SPDX-License-Identifier: Apache-2.0
"""Three nodes with TLS and tokens, and servers that use them as docs/guides/prosody.md says."""
import contextlib
import itertools
import pathlib
import re
import shutil
import tempfile

from tests.lib import LETHECTL, LETHED, PATIENCE, run, search, wait_until
from tests.system.proxy.run import guide, install

from .server import Prosody, installation

NUMBERS = itertools.count(1)


class Site:
    """The cluster, and a folder for servers."""

    def __init__(self, folder):
        self.folder, self.cluster, self.ca_file = folder, install(folder), folder / "certs/ca.crt"
        roles = re.search(r"roles `(.*?)`", guide("prosody.md"))[1]
        self.token = run([LETHED, "token", "--file", folder / "certs/tokens", "--name", "prosody", "--roles", roles])[1]
        for node in self.cluster.nodes:
            shutil.copy(folder / "certs/tokens", node.directory)
            node.settings["storage"]["ballast_bytes"] = "4MiB"  # files_with reads it
            node.write_config()

    def options(self, prosody):
        """Those of the guide, with channels that no other server uses."""
        options = re.search(r"```lua\n(.*?)```", guide("prosody.md"), re.S)[1]
        for node in self.cluster.nodes:
            options = options.replace(f"db{node.id}.example.org:5001", node.address)
        return f'{options}lethe_channels = "7/xmpp/{prosody.folder.name}/"\n'

    def prosody(self, more_options="", uses_lethe=True):
        """A server with the accounts ann, bob and cy. It is not started yet."""
        prosody = Prosody(self.folder / f"server-{next(NUMBERS)}")
        prosody.add_accounts("ann", "bob", "cy")
        shutil.copy(self.ca_file, prosody.folder / "lethe-ca.crt")
        (prosody.folder / "lethe.token").write_text(self.token)
        prosody.configure((self.options(prosody) if uses_lethe else "") + more_options)
        return prosody

    def ctl(self, *words):
        node = self.cluster.awake()[0]
        return run(
            [LETHECTL, *words],
            LETHE_SERVER=f"https://{node.address}",
            LETHE_TOKEN=node.token,
            LETHE_CACERT=str(self.ca_file),
        )[1]

    @staticmethod
    def channel_path(prosody, name):
        """name: HOST/OWNER/STORE"""
        return "/v1/channels/7/" + f"xmpp/{prosody.folder.name}/{name}".replace("/", "%2F")

    def channel(self, prosody, name):
        return self.cluster.awake()[0].insist("GET", self.channel_path(prosody, name), expect=200).json

    @contextlib.contextmanager
    def hold(self, prosody, name):
        """A legal hold on an archive during a block."""
        node, path = self.cluster.node(1), f"/v1/admin/holds/{prosody.folder.name}"
        node.insist(
            "PUT",
            path,
            {"channel_type": 7, "channel_prefix": f"xmpp/{prosody.folder.name}/{name}", "reason": "test"},
            expect=200,
        )
        yield
        node.insist("DELETE", path + "?reason=test")

    def files_with(self, text, prosody):
        """The files of Prosody's data folder and of the nodes that have the text."""

        def read():
            return [
                search.read_files(folder) for folder in (prosody.data, *(node.data_dir for node in self.cluster.nodes))
            ]

        folders = wait_until(read, PATIENCE, "no file is removed while it is read", ignore=FileNotFoundError)
        return [path for files in folders for path in search.find(files, {text: [text.encode()]}).get(text, [])]


@contextlib.contextmanager
def new_site():
    installation()
    with tempfile.TemporaryDirectory(prefix="lethe-prosody-") as folder:
        site = Site(pathlib.Path(folder))
        with contextlib.closing(site.cluster):
            site.cluster.start()
            yield site
