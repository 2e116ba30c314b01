# SPDX-License-Identifier: Apache-2.0
"""Collects true certificates and keys from the life of a real cluster. It begins with one replica, grows to three,
replaces a node that has lost its volume, and is restored from a backup."""
import os
import pathlib
import shutil
import time

from tests.lib import LETHECTL, LETHED, PATIENCE, Cluster, Node, retry, run
from tests.lib.members import wait_done
from tests.lib.names import name_nodes, wait_id

SLOTS = 3
# Each kind of character that programs escape in different ways.
ODD_TEXT = 'L\u00f6schung "17/b" <&> \\u0041 \u2028 \u65e5\u672c \ufb33 \U0001f600'


class Life:
    """Writes certificates, salts and keys into `folder`. `stolen` has the path of the private key of each node id."""

    def __init__(self, folder, scratch):
        self.folder, self.scratch, self.stolen = pathlib.Path(folder), pathlib.Path(scratch), {}
        self.cluster = Cluster(scratch, 3, SLOTS, settings={"cluster": {"replica_count": 1}})
        self.node = name_nodes(self.cluster, "db1", "db2", "db3")[0]

    def ctl(self, *words):
        """Every command here may be repeated, and is, in case a slot has no leader."""
        words = [LETHECTL, *words, "--server", self.node.address]
        return retry(lambda: run(words, 180, cwd=self.folder), PATIENCE, f"{words[1]} succeeds")[1]

    def send(self, channel, user, count=1):
        for number in range(count):
            body = {"payload": "x", "from_uid": user, "client_msg_no": f"{user}-{number}"}
            self.node.insist("POST", f"/v1/channels/2/{channel}/messages", body)

    def erase(self, name, *flags):
        self.ctl("erase", *flags, "--file", f"{name}.json", "--yes")

    def certify(self, name, method, path, body):
        """Saves the certificate of a delete or an edit."""
        delete_id = self.node.insist(method, f"/v1/channels/2/{path}", body | {"erase": True}, expect=200).json[
            "delete_id"
        ]
        path = f"/v1/deletes/{delete_id}/certificate?wait=20s"
        reply = retry(lambda: self.node.ask("GET", path, expect=200), 3 * PATIENCE, "the delete has a certificate")
        (self.folder / f"{name}.json").write_bytes(reply.body)

    def save_keys(self, name):
        """Saves the keys of this time, and appends them to those of the whole life."""
        keys = self.ctl("key", "list")
        (self.folder / f"keys-{name}.txt").write_text(keys)
        with open(self.folder / "keys.txt", "a") as file:
            file.write(keys)

    def steal_keys(self):
        for node in self.cluster.nodes:
            self.stolen[node.id] = self.scratch / f"key-{node.id}.pem"
            shutil.copy(os.path.join(node.data_dir, "certificate-key.pem"), self.stolen[node.id])

    def begin(self):
        self.cluster.start()
        self.save_keys("before-growth")
        self.send("lobby", "zoe")
        self.erase("before-growth", "zoe")

    def grow(self):
        self.ctl("replica", "set-count", "3", "--yes")
        self.cluster.replica_count = 3
        self.cluster.settle()
        self.save_keys("after-growth")
        self.steal_keys()

    def erase_in_each_way(self):
        for room in range(6):
            self.send(f"room-{room}", "ann", 2)
        for user in ("bob", "\u00c9mile", "carl"):
            self.send("lobby", user, 3)
        self.send("private-dora", "dora")
        self.send("team-1", "eve")

        self.erase("job", "ann", "--operator", "alice", "--reason", ODD_TEXT)
        (self.folder / "two-users.txt").write_text("\u00c9mile\nbob\n", encoding="utf-8")
        self.erase("two-users", "--from-uids", "two-users.txt")
        self.erase("channel", "--channel-type", "2", "--channel-id", "private-dora")
        soon = str(int(time.time() + 3600) * 1000)
        period = ["--since", "2020-01-01T00:00:00Z", "--before", soon]
        self.erase("prefix", "eve", "--channel-type", "2", "--channel-prefix", "team-", *period)
        self.erase("nothing", "Carl")

        self.node.insist("PUT", "/v1/consumers/search", {"channel_type": 2, "channel_prefix": "lobby"}, expect=200)
        self.certify("edit", "PUT", "lobby/messages/8", {"payload": "y", "expected_version": 1})
        self.certify("delete", "POST", "lobby/deletes", {"seqs": [9, 10], "reason": ODD_TEXT})
        self.ctl("consumer", "remove", "search", "--yes")

    def close_cases(self) -> None:
        for user in "hal", "ida":
            self.send(f"own:{user}:1", "agent", 2)
            self.send("lobby", user)
            self.erase(f"case-of-{user}", user, "--own-prefix", f"own:{user}:")
        (self.folder / "keys-of-cases.txt").write_text(self.ctl("key", "list"))

    def replace_a_node(self):
        """db3 keeps its name, and gets the id 4 and another key."""
        lost = self.cluster.nodes[2]
        lost.kill()
        shutil.rmtree(lost.data_dir)
        wait_id(lost.start(), 4)
        wait_done(self.cluster.nodes)
        lost.wait_ready()
        self.save_keys("after-replacement")
        self.steal_keys()

        self.send("lobby", "finn")
        self.node = lost  # it issues the certificate, so that has the new key for certain
        self.erase("after-replacement", "finn")

    def restore(self):
        self.send("lobby", "gus")
        self.ctl("backup", "--file", self.scratch / "backup")
        self.cluster.close()

        self.node = Node(self.scratch / "restored", 1, {"cluster": {"slot_count": SLOTS}})
        self.cluster.nodes = [self.node]
        run([LETHED, "restore", "--from", self.scratch / "backup", "--data-dir", self.node.data_dir, "--yes"], 120)
        self.cluster.start()
        self.save_keys("after-restore")
        self.erase("after-restore", "gus")

    def live(self):
        try:
            erasures = self.erase_in_each_way, self.close_cases
            for step in (self.begin, self.grow, *erasures, self.replace_a_node, self.restore):
                step()
        finally:
            self.cluster.close()
        return self
