# SPDX-License-Identifier: Apache-2.0
"""Ten thousand deletes of single messages in one channel. Reads stay fast and RocksDB does not collect too
many range tombstones."""
import time

from tests.lib.context import expect

TITLE = "reads stay fast after 10,000 small deletes in a channel"
CI_SECONDS = 0
SECONDS = 60
CHANNEL = (2, "small")
PLAIN = (2, "plain")  # without deletes
MESSAGES = 20000
DELETES = 10000
READ_P99_S = 0.010
SLACK = 5  # allowance for this client
BUSY = 3  # on a busy machine, the limit is this many times what reads of PLAIN take
WIDE, WIDE_SIZE = 1500, 120
TOMBSTONES = 1100  # range tombstones in memory; a memtable is written to a table at about 1,000


def wide_deletes(cluster, node, client):
    """Deletes enough messages at once to create a range tombstone each. Returns the highest number in
    memory."""
    most = 0
    for _ in range(WIDE * WIDE_SIZE // 1000):
        expect(client.batch(node, (2, "wide"), 1000, True)["status"] in (200, 201), "a batch fails")
    for i in range(WIDE):
        form = {"start_seq": i * WIDE_SIZE + 1, "end_seq": i * WIDE_SIZE + WIDE_SIZE - 1}
        expect(client.delete(node, (2, "wide"), form, f"wide/{i}")["status"] == 200, f"delete {i} fails")
        if i % 20 == 0:
            most = max(most, cluster.metric(node, "rocksdb_range_tombstones"))
    return most


def run(context):
    cluster, node = context.single()
    node.start().wait_ready()
    client = context.client(cluster)
    expect(client.batch(node, PLAIN, 100, True)["status"] in (200, 201), "a batch fails")
    for _ in range(MESSAGES // 500):
        expect(client.batch(node, CHANNEL, 500, True)["status"] in (200, 201), "a batch fails")
    times, plain_times, most = [], [], 0
    for i in range(DELETES):
        seq = 2 * i + 1
        gone = client.delete(node, CHANNEL, {"seqs": [seq]}, f"small/{i}")
        expect(gone["status"] == 200, f"delete {i} returned {gone['status']}")
        if i % 100 == 0:
            most = max(most, cluster.metric(node, "rocksdb_range_tombstones"))
        if i % 10 == 0:
            begun = time.monotonic()
            read = client.read(node, CHANNEL, max(1, seq - 200), None, 100)
            times.append(time.monotonic() - begun)
            expect(read["status"] == 200, f"a read returned {read['status']}")
            plain = client.read(node, PLAIN, 1, None, 100)
            plain_times.append(plain["end"] - plain["start"])
    most = max(most, wide_deletes(cluster, node, client))
    expect(50 < most < TOMBSTONES, f"at most {most:.0f} range tombstones in memory")
    times.sort()
    p99, plain_p99 = (sorted(values)[int(len(values) * 0.99)] for values in (times, plain_times))
    context.note(
        f"p50 of reads {times[len(times) // 2] * 1000:.1f} ms, p99 "
        f"{p99 * 1000:.1f} ms ({plain_p99 * 1000:.1f} ms without deletes), "
        f"at most {most:.0f} range tombstones"
    )
    expect(p99 < max(READ_P99_S * SLACK, BUSY * plain_p99), f"reads become slow: {context.notes[-1]}")
    context.finish(cluster)
