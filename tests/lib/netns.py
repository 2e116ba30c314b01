# SPDX-License-Identifier: Apache-2.0
"""Network faults made by the kernel. Each node runs in its own network namespace. A bridge in another
namespace connects them, and nft rules in a node's namespace drop or reject packets that arrive there.
The network of the machine is not changed. Needs root.

The namespaces have no names. They exist as long as this process holds them open or a node runs in them,
so parallel runs do not conflict, and nothing remains when a run is killed.
"""
import contextlib
import ctypes
import os
import shutil
import subprocess

from .checks import MissingTool
from .daemon import Failure, Skip

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
OWN = "/proc/thread-self/ns/net"
HOME = os.open(OWN, os.O_RDONLY)  # the network in which this program was started
TOOLS = ("ip", "tc", "ss", "nft")
PREFIX = "10.77.0."

# nft statements for packets that arrive
DROP = "drop"
# the sender gets a reset, as if the connection did not exist
RESET = "meta l4proto tcp reject with tcp reset"
NO_RESETS = "tcp flags & rst == rst drop"  # a sender is never informed that the connection no longer exists


def loss(share):
    """Drops this share of the packets."""
    return f"numgen random mod 1000 < {round(share * 1000)} drop"


def call(function, *args):
    if function(*args) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{function.__name__}: {os.strerror(number)}")


class Namespace:
    """In a `with` block, sockets and processes of the calling thread are created in this network. They
    stay in it afterwards."""

    def __init__(self):
        call(LIBC.unshare, CLONE_NEWNET)
        try:
            self.handle = os.open(OWN, os.O_RDONLY)
        finally:
            call(LIBC.setns, HOME, CLONE_NEWNET)
        self.path = f"/proc/{os.getpid()}/fd/{self.handle}"

    def __enter__(self):
        call(LIBC.setns, self.handle, CLONE_NEWNET)

    def __exit__(self, *_):
        call(LIBC.setns, HOME, CLONE_NEWNET)

    @contextlib.contextmanager
    def as_home(self):
        """Like a `with` block, but the blocks of other networks inside it, on any thread, return to this one."""
        global HOME
        HOME, first = self.handle, HOME
        try:
            call(LIBC.setns, HOME, CLONE_NEWNET)
            yield
        finally:
            HOME = first
            call(LIBC.setns, HOME, CLONE_NEWNET)

    def run(self, command, text=None):
        """Runs a command and returns its output."""
        with self:
            done = subprocess.run(command.split(), input=text, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Failure(f"{command}: {done.stderr.strip()}")
        return done.stdout

    def close(self):
        os.close(self.handle)


class Network:
    """Moves the nodes of a cluster into namespaces; call it before their first start. Node.network is the
    network in which clients find the node on 127.0.0.1. Other nodes find it at PREFIX and its id."""

    def __init__(self, context, cluster):
        if os.geteuid() != 0:
            raise Skip("network namespaces need root")
        for tool in TOOLS:
            if shutil.which(tool) is None:
                raise MissingTool(f"no {tool}")
        self.ports = cluster.founder_ports
        self.rules = {}  # (from, to) -> nft statement
        try:
            self.switch = self.made(context)
            self.spaces = {i: self.made(context) for i in self.ports}
            self.switch.run("ip link add bridge up type bridge")
            self.switch.run("nft add table inet faults")
        except (OSError, Failure) as problem:
            raise Skip(f"cannot create a network: {problem}") from problem
        members = [f"{i}@{PREFIX}{i}:{port}" for i, port in self.ports.items()]
        for node in cluster.nodes:
            self.join(node.id)
            node.network = self.spaces[node.id]
            node.settings["cluster"].update(listen=f"{PREFIX}{node.id}:{self.ports[node.id]}", members=members)
            node.settings["auth"] = {"allow_insecure": "true"}
            node.write_config()

    @staticmethod
    def made(context):
        space = Namespace()
        context.undo.append(space.close)
        return space

    def join(self, i):
        """Connects node i to the bridge. By default the kernel sends up to 64 KiB as one packet; here
        packets have the size of real ones, so that losing one loses no more than that."""
        space = self.spaces[i]
        self.switch.run(
            f"ip link add node{i} gso_max_segs 1 type veth peer name eth0 gso_max_segs 1 netns {space.path}"
        )
        self.switch.run(f"ip link set node{i} master bridge up")
        space.run("ip link set lo up")
        space.run(f"ip address add {PREFIX}{i}/24 dev eth0")
        space.run("ip link set eth0 up")

    # ---- packets ---------------------------------------------------------------------------------
    def fault(self, a, b, what=None):
        """Sets the nft statement for packets from a to b. Without one, packets arrive normally."""
        self.rules[a, b] = what
        rules = "".join(
            f"ip saddr {PREFIX}{source} {rule}\n" for (source, to), rule in self.rules.items() if to == b and rule
        )
        self.spaces[b].run(
            "nft -f -",
            "table inet faults\ndelete table inet faults\ntable inet faults {\n"
            "chain arriving {\ntype filter hook input priority 0\n" + rules + "}\n}\n",
        )

    def split(self, left, right, what=DROP):
        """Applies a fault to all links between two groups of node ids, in both directions."""
        for a in left:
            for b in right:
                self.fault(a, b, what)
                self.fault(b, a, what)

    def calls_of(self, a, b, what=DROP):
        """Applies a fault only to connections that a opens to b, like a firewall that accepts connections
        in one direction. Nodes send on the connections that they opened, so b's messages arrive and b
        receives none."""
        self.fault(a, b, f"tcp dport {self.ports[b]} {what}")

    def heal(self):
        """Removes all packet faults."""
        for a, b in [link for link, rule in self.rules.items() if rule]:
            self.fault(a, b)
        for i in self.spaces:
            self.limit(i)

    # ---- cables ----------------------------------------------------------------------------------
    def limit(self, i, rate=None):
        """Limits node i to a rate ("1mbit") in each direction. Packets that would wait longer than 0.3 s
        are lost."""
        for space, name in ((self.spaces[i], "eth0"), (self.switch, f"node{i}")):
            if rate:
                space.run(f"tc qdisc replace dev {name} root tbf rate {rate} burst 8kb latency 300ms")
            elif "tbf" in space.run(f"tc qdisc show dev {name}"):
                space.run(f"tc qdisc delete dev {name} root")

    def unplug(self, i):
        self.spaces[i].run("ip link set eth0 down")

    def plug(self, i):
        self.spaces[i].run("ip link set eth0 up")

    # ---- connections -----------------------------------------------------------------------------
    def connections(self, i):
        """Connections to other nodes that the kernel of node i considers open: {(local end, remote end)}."""
        lines = self.spaces[i].run(f"ss -H -t -n state established dst {PREFIX}0/24").splitlines()
        return {tuple(line.split()[2:4]) for line in lines}

    def half_open(self, i):
        """Those connections that do not exist at the other end."""
        known = {(there, here) for other in self.spaces if other != i for here, there in self.connections(other)}
        return self.connections(i) - known

    def forget(self, i):
        """Closes all connections of node i. The node is informed; the other ends are only if its cable is
        connected."""
        if not self.spaces[i].run(f"ss -K -H -t -n state connected dst {PREFIX}0/24"):
            raise Skip("the kernel cannot close connections of other processes")
