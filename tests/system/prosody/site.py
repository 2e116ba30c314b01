# SPDX-License-Identifier: Apache-2.0
"""Three nodes with TLS and tokens, and servers that use them as docs/guides/prosody.md says."""
import contextlib
import itertools
import pathlib
import re
import shutil
import tempfile

from tests.lib import LETHECTL, LETHED, PATIENCE, equal, run, search, wait_until
from tests.lib.proxy import Proxy
from tests.system.proxy.run import guide, install

from .client import Client, error_of
from .server import HOST, Prosody, installation

NUMBERS = itertools.count(1)


def control(prosody, action, value):
    """Has mod_control.lua do an action."""
    with contextlib.closing(Client(prosody, "admin")) as admin:
        request = f"<control xmlns='test' action='{action}' value='{value}'/>"
        equal(error_of(admin.ask(f"<iq type='set' id='control' to='{HOST}'>{request}</iq>")), None, action)


def erasure_files(prosody, pattern):
    return sorted((prosody.data / "lethe-erasures" / HOST).glob(pattern))


def waiting_deletes(prosody):
    """The files of the deletes that Lethe has not done yet."""
    return [path for path in prosody.data.glob("*/lethe_floors/*.dat") if "done_at" not in path.read_text()]


def wait_for_certificates(prosody, count):
    wait_until(
        lambda: len(erasure_files(prosody, "*.json")) == count and not erasure_files(prosody, "*.pending"),
        3 * PATIENCE,
        f"Prosody saves {count} certificates",
    )


def wait_for_log(prosody, text):
    wait_until(lambda: text in prosody.log(), PATIENCE, f"Prosody logs '{text}'")


def wait_for_count(site, prosody, name, count):
    wait_until(lambda: site.channel(prosody, name)["message_count"] == count, PATIENCE, f"{name} has {count} messages")


class Network:
    """The way from Prosody to the nodes, for a server that has `option`. Each fault lasts for a block."""

    def __init__(self, nodes):
        self.proxy = Proxy({(0, node.id): node.port for node in nodes})
        addresses = ", ".join(f'"https://127.0.0.1:{port}"' for port in self.proxy.ports.values())
        self.option = f"lethe_servers = {{ {addresses} }}\n"

    @contextlib.contextmanager
    def fault(self, links=None, **rules):
        for link in links or self.proxy.ports:
            self.proxy.fault(*link, **rules)
        try:
            yield
        finally:
            for link in links or self.proxy.ports:
                self.proxy.fault(*link)

    def slow(self):
        return self.fault(delay=0.03)

    def frozen(self, node=None):
        """All that was sent meanwhile arrives afterwards."""
        return self.fault(node and [(0, node.id)], delay=3600)

    def down(self):
        return self.fault(refuse=True)

    def close(self):
        self.proxy.close()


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
        """A server with the accounts admin, ann, bob and cy. It is not started yet."""
        prosody = Prosody(self.folder / f"server-{next(NUMBERS)}")
        prosody.add_accounts("admin", "ann", "bob", "cy")
        shutil.copy(self.ca_file, prosody.folder / "lethe-ca.crt")
        (prosody.folder / "lethe.token").write_text(self.token)
        prosody.configure((self.options(prosody) if uses_lethe else "") + more_options)
        return prosody

    def network(self):
        return contextlib.closing(Network(self.cluster.nodes))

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

    def store(self, prosody, name, messages):
        """Sends messages to an archive without Prosody. Returns the results."""
        path = self.channel_path(prosody, name) + "/messages:batch"
        return self.cluster.awake()[0].insist("POST", path, {"messages": messages}, expect=200).json["results"]

    def message_counts(self, prosody):
        """{HOST/OWNER/STORE: number} for the channels that have messages."""
        prefix = f"xmpp/{prosody.folder.name}/"
        path = f"/v1/channels?channel_type=7&channel_prefix={prefix}&include_empty=false&limit=1000"
        channels = self.cluster.awake()[0].insist("GET", path, expect=200).json["channels"]
        return {channel["channel_id"].removeprefix(prefix): channel["message_count"] for channel in channels}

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
