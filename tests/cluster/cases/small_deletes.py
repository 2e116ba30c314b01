# SPDX-License-Identifier: Apache-2.0
"""Ten thousand deletes of single messages in one channel. Reads go on, and RocksDB does not collect too
many range tombstones. The test delete_costs measures the reads."""

from tests.lib.context import expect

TITLE = "10,000 small deletes in a channel, and 1,500 wide ones"
CI_SECONDS = 0
SECONDS = 60
CHANNEL = (2, "small")
MESSAGES = 20000
DELETES = 10000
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
    for _ in range(MESSAGES // 500):
        expect(client.batch(node, CHANNEL, 500, True)["status"] in (200, 201), "a batch fails")
    most = 0
    for i in range(DELETES):
        seq = 2 * i + 1
        gone = client.delete(node, CHANNEL, {"seqs": [seq]}, f"small/{i}")
        expect(gone["status"] == 200, f"delete {i} returned {gone['status']}")
        if i % 100 == 0:
            most = max(most, cluster.metric(node, "rocksdb_range_tombstones"))
        if i % 10 == 0:
            read = client.read(node, CHANNEL, max(1, seq - 200), None, 100)
            expect(read["status"] == 200, f"a read returned {read['status']}")
    most = max(most, wide_deletes(cluster, node, client))
    expect(50 < most < TOMBSTONES, f"at most {most:.0f} range tombstones in memory")
    context.note(f"at most {most:.0f} range tombstones")
    context.finish(cluster)
