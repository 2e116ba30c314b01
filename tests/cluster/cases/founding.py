# SPDX-License-Identifier: Apache-2.0
"""The first starts of nodes. A node that ran alone becomes a cluster of three by its configuration. Nodes with data of
their own do not join each other. Nodes that are killed during the first start continue, and an old data directory
does not disturb the other nodes."""
import json
import os

from tests.lib.context import PATIENCE, elapse, expect, seconds_until, wait_until
from tests.lib.daemon import free_port
from tests.lib.members import wait_done

TITLE = "one, two or three nodes with data begin a cluster"
CI_SECONDS = SECONDS = 5
CHANNELS = [(2, f"c{i}") for i in range(8)]


class Group:
    """Three nodes with fixed addresses. Each can start alone, or with all three in cluster.members."""

    def __init__(self, context, name):
        self.ports = {i: free_port() for i in (1, 2, 3)}
        self.nodes = {i: context.extra_node(f"{name}{i}", i, {"cluster": {"slot_count": 4}}) for i in self.ports}

    def start(self, ids, is_alone=False):
        for i in ids:
            cluster = {"slot_count": 4}
            if not is_alone:
                cluster.update(
                    listen=f"127.0.0.1:{self.ports[i]}",
                    members=[f"{j}@127.0.0.1:{port}" for j, port in self.ports.items()],
                )
            self.nodes[i].settings["cluster"] = cluster
            self.nodes[i].write_config()
            self.nodes[i].start()
        return [self.nodes[i] for i in ids]

    def stop(self, ids=(1, 2, 3)):
        for i in ids:
            self.nodes[i].stop()


def send(node, channel, text):
    body = json.dumps({"payload": text})
    return node.get(
        f"/v1/channels/{channel[0]}/{channel[1]}/messages",
        method="POST",
        body=body,
        headers={"Content-Type": "application/json"},
    )[0]


def accepts(node, text):
    """Whether it stores a message, perhaps after leaders have moved."""
    return seconds_until(lambda: send(node, CHANNELS[0], text) == 201, PATIENCE, f"node {node.id} accepts a message")


def payloads(node, channel):
    """Repeats the read for a while: leaders move after a cluster has begun or grown."""

    def answer():
        reply = node.ask("GET", f"/v1/channels/{channel[0]}/{channel[1]}/messages?limit=1000")
        return reply.status != 503 and reply

    page = wait_until(answer, PATIENCE, f"node {node.id} serves a read of {channel}", pause=0.1).expect(200).json
    return [message["payload"] for message in page["messages"]]


def reason(node):
    """Why it is not ready."""
    try:
        return node.get("/readyz?verbose")[2].decode()
    except OSError:  # it is starting
        return ""


def one_node_grows(context):
    """The two empty nodes start first. They begin no cluster without the node that has the messages."""
    group = Group(context, "grows")
    (one,) = group.start([1], is_alone=True)
    one.wait_ready()
    for channel in CHANNELS:
        expect(send(one, channel, "old") == 201, "a send to the single node fails")
    one.stop()
    empty = group.start([2, 3])
    for node in empty:
        wait_until(
            lambda one=node: "waits for node 1" in reason(one), PATIENCE, f"node {node.id} names the missing node"
        )
        expect(node.get("/readyz")[0] == 503, f"node {node.id} is ready")
    group.start([1])
    for node in group.nodes.values():
        node.wait_ready()
        for channel in CHANNELS:
            expect(payloads(node, channel) == ["old"], f"node {node.id} lacks messages of {channel}")
    wait_done(list(group.nodes.values()))
    one.kill()
    wait_until(lambda: send(empty[0], CHANNELS[0], "new") == 201, PATIENCE, "two nodes continue without the first")
    expect("new" in payloads(empty[1], CHANNELS[0]), "a message is missing")
    group.stop((2, 3))


def lone_nodes_stay_apart(context):
    group = Group(context, "lone")
    for node in group.start([1, 2, 3], is_alone=True):
        node.wait_ready()
        expect(send(node, CHANNELS[0], f"of {node.id}") == 201, "a send to a single node fails")
    group.stop()
    for node in group.start([1, 2, 3]):
        wait_until(
            lambda one=node: "has data of the cluster" in reason(one), PATIENCE, f"node {node.id} names the other"
        )
    for node in group.nodes.values():
        expect(node.get("/readyz")[0] == 503, f"node {node.id} is ready")
        expect(send(node, CHANNELS[0], "refused") == 503, f"node {node.id} accepts a message")
        expect(payloads(node, CHANNELS[0]) == [f"of {node.id}"], f"node {node.id} has other messages")
    group.stop()


def an_old_directory_harms_nobody(context):
    """Node 3 is killed during the first start and continues. Later it returns with the directory of an earlier
    cluster."""
    group = Group(context, "old")
    three = group.nodes[3]
    for node in group.start([1, 2, 3]):
        node.wait_ready()
    group.stop()
    kept = {i: node.data_dir + ".kept" for i, node in group.nodes.items()}
    for i, node in group.nodes.items():
        os.rename(node.data_dir, kept[i])
    group.start([1, 2, 3])
    elapse(context.random.uniform(0.1, 1.0))
    three.kill()
    group.start([3])
    for node in group.nodes.values():
        node.wait_ready()
    accepts(three, "x")
    group.stop()
    os.rename(three.data_dir, three.data_dir + ".new")
    os.rename(kept[3], three.data_dir)
    group.start([3])
    three.wait_ready(path="/livez")
    elapse(1)
    for node in group.start([1, 2]):
        node.wait_ready()
        accepts(node, "y")
    expect(three.get("/readyz")[0] == 503, "a node of an earlier cluster is ready")
    group.stop()


def run(context):
    one_node_grows(context)
    lone_nodes_stay_apart(context)
    an_old_directory_harms_nobody(context)
