# SPDX-License-Identifier: Apache-2.0
"""Sends frames to node 1 of three while the others are down: as an unknown client, as a node of another
cluster, and as a false node 2 that completes the handshake and then sends damaged frames, or valid frames
with damaged bodies."""
import glob
import os
import struct

from tests.lib import ROOT, Daemon, check, free_port

from .live_lib import Tester, mutate

HELLO, PACKETS, HEARTBEATS, REQUEST, RESPONSE, INSTALL, DIGESTS, PING = 1, 3, 4, 5, 6, 7, 8, 9
CLUSTER = b"fuzzed"
INPUTS_LEAST = 30  # also on a slow machine, so that some are counted as garbage
END_S = 2  # shorter than the 3 s for a handshake and the 5 s for a silent link

# ---- frames --------------------------------------------------------------------------------------
TABLE = []
for _value in range(256):
    for _ in range(8):
        _value = (_value >> 1) ^ (0x82F63B78 if _value & 1 else 0)
    TABLE.append(_value)


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = (crc >> 8) ^ TABLE[(crc ^ byte) & 255]
    return crc ^ 0xFFFFFFFF


def frame(kind, body):
    head = b"LETH" + struct.pack("<BBHI", 1, kind, 0, len(body))
    return head + struct.pack("<I", crc32c(head + body)) + body


def block(data):
    return bytes([len(data)]) + data


def hello(rng, cluster=CLUSTER, node=2, slots=16):
    """Its numbers are varints: each is one byte, as all are below 128."""
    return frame(
        HELLO,
        bytes([1, 1, rng.choice([1, 2]), node, 1, 34, 7])
        + b"0123456789abcdef"
        + bytes([1, slots])
        + bytes(17)
        + block(cluster)
        + block(b"127.0.0.1:9")
        + block(b"")
        + block(b"")
        + block(b"")
        + block(b"")
        + block(b"%d" % node)
        + block(b"1")
        + bytes(4),  # no standing, and no restored part
    )


def bodies():
    """Valid bodies of every kind, from the corpora. Their first byte is only for the fuzzer."""
    ret = []
    for name, choices in (
        ("packet", {0: [PACKETS, HEARTBEATS]}),
        ("call", {0: [REQUEST], 1: [RESPONSE]}),
        ("chunk", {0: [INSTALL], 1: [DIGESTS]}),
    ):
        for path in sorted(glob.glob(os.path.join(ROOT, "tests/fuzz/corpus", name, "*"))):
            with open(path, "rb") as file:
                data = file.read()
            for kind in choices.get(data[0] % 3 if name == "call" else data[0] % 2, []):
                ret.append((kind, data[1:]))
    return ret


def peer_parts(rng, samples):
    """Returns the frames to send on one connection, and whether the node must close it."""
    kind, body = rng.choice(samples)
    sound = frame(kind, body)
    noise = rng.randbytes(rng.randrange(16, 3000))
    return rng.choice(
        [
            lambda: ([noise], not noise.startswith(b"LETH")),
            lambda: ([mutate(rng, hello(rng))], False),
            lambda: ([hello(rng, cluster=b"another")], True),
            lambda: ([sound], True),  # without a handshake
            lambda: ([hello(rng), mutate(rng, sound)], False),
            lambda: ([hello(rng)] + [frame(kind, mutate(rng, body)) for _ in range(rng.randrange(1, 6))], False),
            lambda: ([hello(rng), frame(PING, struct.pack("<Q", 7)), sound[: rng.randrange(len(sound))]], False),
            lambda: ([hello(rng), b"LETH" + struct.pack("<BBHII", 1, kind, 0, 0xFFFFFFFF, 0)], True),
            lambda: ([hello(rng), b"LETH" + struct.pack("<BBHII", 1, kind, 0, len(body), 0) + body], True),
        ]
    )()


def garbage_of(daemon):
    text = daemon.ask("GET", "/metrics").body.decode()
    return sum(
        float(line.split()[-1])
        for line in text.splitlines()
        if "peer_garbage_total" in line and not line.startswith("#")
    )


def run(rng, seconds):
    port = free_port()
    with Daemon(
        "--node-name",
        "1",
        "--cluster-name",
        CLUSTER.decode(),
        "--cluster-slot-count",
        "16",
        "--cluster-listen",
        f"127.0.0.1:{port}",
        "--cluster-members",
        f"1@127.0.0.1:{port},2@127.0.0.1:9,3@127.0.0.1:10",
        probe="/livez",
    ) as daemon:
        tester, samples = Tester(daemon, rng, seconds), bodies()
        welcome, _ = tester.talk(port, [hello(rng)], 60)
        check(welcome and welcome.startswith(b"LETH\x01\x02"), "no reply to a valid HELLO")
        while tester.goes_on() or tester.sent < INPUTS_LEAST:
            parts, must_end = peer_parts(rng, samples)
            for _ in range(3 if must_end else 1):  # the node may pause for END_S, but not each time
                _, is_closed = tester.talk(port, parts, 0.02, until_closed=END_S if must_end else 0)
                if is_closed:
                    break
            check(is_closed or not must_end, f"connection not closed within {END_S} s after", parts)
            tester.look()
        check(garbage_of(daemon) > 0, "no damaged frame was counted")
        return tester
