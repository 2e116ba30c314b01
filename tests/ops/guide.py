# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of 'Back up', 'Restore' and 'The majority is lost' in docs/operations.md with three nodes, as root and
as the user of the service. run.py runs these tests."""
import contextlib
import os
import pathlib
import re
import shutil
import tempfile

from ..cluster.lib import LETHECTL, LETHED, PATIENCE, ROOT, Cluster, Skip, check, equal, run

SERVICE = 65534  # stands for the user lethe
AS_SERVICE = ("setpriv", f"--reuid={SERVICE}", f"--regid={SERVICE}", "--clear-groups", "--pdeathsig=keep")
MESSAGES = "/v1/channels/2/room/messages"


def commands(heading):
    """The blocks of commands in this section of the guide."""
    text = pathlib.Path(ROOT, "docs", "operations.md").read_text(encoding="utf-8")
    return re.findall(r"(?m)(?:^    \w.*\n)+", text.partition(f"\n## {heading}\n")[2].partition("\n## ")[0])


class Machines:
    """Nodes that run as the user of the service. As with the package, only root can write beside a data directory."""

    def __init__(self, folder, operator):
        self.folder, self.operator = folder, operator
        self.cluster = Cluster(folder)
        for program in (LETHED, LETHECTL):  # the build folder may be private
            shutil.copy(program, folder)
        os.chown(folder, SERVICE, SERVICE)
        for node in self.cluster.nodes:
            node.program = os.path.join(folder, "lethed")
            os.mkdir(node.data_dir, 0o750)
            os.chown(node.data_dir, SERVICE, SERVICE)

    def start(self):
        for node in self.cluster.nodes:
            node.start(AS_SERVICE)
        for node in self.cluster.nodes:
            node.wait_ready()

    def sh(self, node, script):
        """Runs commands of the guide on the machine of this node."""
        for text, instead in (("/var/lib/lethe", node.data_dir), ("/var/tmp/lethe-old", f"{self.folder}/old{node.id}"),
                              ("lethed restore", "lethed restore --yes")):
            script = script.replace(text, instead)
        run([*self.operator, "sh", "-ec", script], PATIENCE, False, self.folder, LETHE_SERVER=self.cluster.servers(),
            PATH=f"{self.folder}:{os.environ['PATH']}")

    def rebuild(self, heading, left):
        """Follows this section. Only the nodes `left` still have data; the first of them restores."""
        move, restore, erase = commands(heading)
        for node in self.cluster.nodes:
            equal(node.stop(), 0)
        for node in self.cluster.nodes:
            self.sh(node, move if node in left else "rm -r /var/lib/lethe/*")
        self.sh(left[0], restore)
        self.start()
        for node in left:
            self.sh(node, erase)

    def payloads(self):
        return [one["payload"] for one in self.cluster.node(3).insist("GET", MESSAGES, expect=200).json["messages"]]


@contextlib.contextmanager
def machines(operator):
    if os.geteuid() != 0:
        raise Skip("another user needs root")
    with tempfile.TemporaryDirectory(prefix="lethe-guide-") as folder:
        one = Machines(folder, operator)
        try:
            yield one
        except Exception as fault:
            fault.add_note(one.cluster.tails(8))
            raise
        finally:
            one.cluster.close()


def follow(operator):
    def send(text):
        node.insist("POST", MESSAGES, {"payload": text, "client_msg_no": text})

    with machines(operator) as one:
        node, (back_up,) = one.cluster.node(2), commands("Back up")
        journal = next(line for line in back_up.splitlines() if "lethectl journal" in line)
        one.start()
        send("stays")
        send("deleted")
        one.sh(node, back_up)
        node.insist("POST", "/v1/channels/2/room/deletes", {"seqs": [2]}, expect=200)
        send("lost")
        one.sh(node, journal)
        one.rebuild("Restore", [node, *one.cluster.others(node)])
        equal(one.payloads(), ["stays"])

        old = pathlib.Path(one.folder, "lethe.journal").read_bytes()
        one.sh(node, "! " + journal)
        check(pathlib.Path(one.folder, "lethe.journal").read_bytes() == old, "the journal of the old cluster is replaced")
        one.sh(node, "rm lethe.journal\n" + journal)
        send("after the journal")
        one.cluster.settle()
        one.rebuild("The majority is lost", [node])
        equal(one.payloads(), ["stays", "after the journal"])


def test_as_root():
    follow(())


def test_as_the_service():
    follow(AS_SERVICE)
