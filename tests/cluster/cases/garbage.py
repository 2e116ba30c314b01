# SPDX-License-Identifier: Apache-2.0
"""Bits are flipped in the streams between nodes, and unknown clients connect to the peer port. Damaged
frames close their link and are counted. Nothing wrong is applied."""
import os
import socket

from tests.lib.context import PATIENCE, elapse, wait_until

TITLE = "flipped bits between nodes, and invalid data on the peer port"
CI_SECONDS = 0
SECONDS = 90


def garbage(cluster):
    return sum(cluster.metric(node, "peer_garbage_total") for node in cluster.nodes)


def talk_garbage(context, cluster):
    """Sends noise, a huge length, half a frame, or nothing to every peer port."""
    held = []
    for node in cluster.nodes:
        port = int(node.settings["cluster"]["listen"].split(":")[1])
        for data in (
            os.urandom(4096),
            b"LETH\x01\x03\x00\x00\xff\xff\xff\xff" + bytes(64),
            b"GET / HTTP/1.1\r\n\r\n",
            b"LETH\x01",
            b"",
        ):
            stranger = socket.create_connection(("127.0.0.1", port), timeout=2)
            stranger.sendall(data)
            held.append(stranger)
    context.undo.append(lambda: [stranger.close() for stranger in held])


def flip_bits(context, cluster):
    """Damages three links for two seconds."""
    for link in context.random.sample(list(cluster.proxy.ports), 3):
        cluster.proxy.fault(*link, flip=context.random.choice([3000, 20000, 100000]))
    elapse(2)
    cluster.proxy.heal()
    elapse(0.5)


def run(context):
    cluster = context.cluster(3, proxied=True).start()
    client = context.client(cluster)
    context.load(cluster, senders=2, deleters=3, rate=250)
    context.traffic(1)
    before = garbage(cluster)
    for _ in context.repeat(lambda: garbage(cluster) > before, "a link is dropped for damage"):
        flip_bits(context, cluster)
    dropped = garbage(cluster) - before
    # One counter covers both kinds of invalid data, so the strangers come second.
    talk_garbage(context, cluster)
    wait_until(lambda: garbage(cluster) > before + dropped, PATIENCE, "the data of a stranger is counted")
    flip_bits(context, cluster)  # the links must reconnect while the strangers hold their connections
    for node in cluster.nodes:
        wait_until(
            lambda n=node: client.append(n, (2, "after"))["status"] == 201,
            PATIENCE,
            f"node {node.id} accepts sends after the faults have ended",
        )
    context.note(f"{dropped:.0f} links dropped for damage")
    context.finish(cluster)
