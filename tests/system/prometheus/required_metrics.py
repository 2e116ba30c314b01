# SPDX-License-Identifier: Apache-2.0
"""Shows on three nodes that each of the eleven required metrics moves as its name says. run.py runs these tests."""
import contextlib
import tempfile

from tests.lib import check, equal, retry
from tests.lib.cluster import Cluster
from tests.lib.context import PATIENCE

ROOM = "/v1/channels/2/room/messages"
PAYLOAD_BYTES = 1000
LAG_THRESHOLD = 5


@contextlib.contextmanager
def one_slot():
    """Three nodes with one slot, so that each metric has one series."""
    settings = {"cluster": {"replica_lag_threshold": LAG_THRESHOLD}}
    with tempfile.TemporaryDirectory(prefix="lethe-metrics-") as folder:
        with contextlib.closing(Cluster(folder, 3, slot_count=1, settings=settings, defaults={})) as cluster:
            cluster.start().settle()
            yield cluster


def send(cluster, seqs):
    """Stores one message for each of these seqs. A request that has to be repeated stores no second one."""
    for seq in seqs:
        message = {"payload": "x" * PAYLOAD_BYTES, "client_msg_no": str(seq)}
        equal(cluster.node(1).insist("POST", ROOM, message).json["message_seq"], seq, "the seq")


def delete(cluster, start_seq, end_seq):
    cluster.node(1).insist("DELETE", f"{ROOM}?start_seq={start_seq}&end_seq={end_seq}", expect=200)


def compact(cluster, keep):
    """Shortens the Raft log of the running nodes."""

    def is_short():
        cluster.admin("/v1/admin/log:compact", {"slot": 0, "keep": keep})
        return all(cluster.metric(node, "raft_log_count") == keep for node in cluster.awake())

    retry(is_short, PATIENCE, f"the logs have {keep} entries")


def wait_for(cluster, nodes, **expected):
    """Waits until the metrics of each node have these values."""

    def has_values():
        for node in nodes:
            equal({name: cluster.metric(node, name) for name in expected}, expected, f"node {node.id}")
        return True

    retry(has_values, PATIENCE, str(expected))


def wait_for_log(cluster, messages):
    """Waits until the gauges of each node describe an applied log that has this number of messages."""

    def is_described():
        for node in cluster.nodes:
            names = ("first_index", "last_index", "applied_index", "count", "size_bytes")
            first, last, applied, count, size = (cluster.metric(node, "raft_log_" + name) for name in names)
            slot = cluster.slot(node, 0)
            equal((first, last, applied), (slot["first_index"], slot["last_index"], last), "the indexes")
            equal(count, last - first + 1, "the number of entries")
            check(count >= messages, f"{count} entries")

            # The size is an estimate. It includes headers, and the small entries that the nodes add themselves.
            least, most = 0.5 * messages * PAYLOAD_BYTES, 1.3 * messages * PAYLOAD_BYTES + 100 * count
            check(least <= size <= most, f"node {node.id} reports {size} bytes for {count} entries")
        return True

    retry(is_described, PATIENCE, f"the gauges show a log of {messages} messages")


def wait_for_lagging(cluster, count):
    def lagging():
        return sum(cluster.metric(node, "replica_lag_count") for node in cluster.awake())

    retry(lambda: lagging() == count, PATIENCE, f"{count} replicas lag")


def restart(node):
    node.stop()
    node.start().wait_ready()


def test_required_metrics_of_the_raft_log():
    with one_slot() as cluster:
        send(cluster, range(1, 201))
        wait_for_log(cluster, messages=200)

        compact(cluster, keep=100)
        wait_for_log(cluster, messages=100)

        restart(cluster.node(3))
        wait_for_log(cluster, messages=100)

        compact(cluster, keep=0)
        wait_for_log(cluster, messages=0)

        # A start estimates the size from 16 entries. This log has fewer.
        send(cluster, range(201, 209))
        wait_for_log(cluster, messages=8)
        restart(cluster.node(3))
        wait_for_log(cluster, messages=8)


def test_required_metrics_of_deletes():
    with one_slot() as cluster:
        nodes = cluster.nodes
        send(cluster, range(1, 21))
        wait_for(cluster, nodes, message_delete_total=0, message_delete_range_total=0, message_delete_records_count=0)

        delete(cluster, 1, 1)
        wait_for(cluster, nodes, message_delete_total=1, message_delete_range_total=0, message_delete_records_count=1)

        delete(cluster, 5, 15)
        wait_for(cluster, nodes, message_delete_total=2, message_delete_range_total=1, message_delete_records_count=2)

        # The records outlive the Raft log and the process. The counters begin again with the process.
        compact(cluster, keep=0)
        restart(nodes[2])
        wait_for(cluster, nodes[2:], message_delete_total=0, message_delete_records_count=2)

        cluster.admin("/v1/admin/delete-log:collect", {"slot": 0, "force_floor": True})
        wait_for(cluster, nodes, message_delete_records_count=0)
        wait_for(cluster, nodes[:2], message_delete_total=2, message_delete_range_total=1)


def test_required_metrics_of_replicas():
    with one_slot() as cluster:
        third = cluster.node(3)

        @contextlib.contextmanager
        def third_misses(seqs):
            cluster.settle()
            third.stop()
            send(cluster, seqs)
            delete(cluster, seqs[0], seqs[1])
            wait_for_lagging(cluster, 1)
            yield
            third.start().wait_ready()
            cluster.settle()
            wait_for_lagging(cluster, 0)

        send(cluster, range(1, 301))  # enough that a delta is smaller than a full copy
        wait_for_lagging(cluster, 0)

        # The Raft log still has what the node has missed.
        with third_misses(range(301, 311)):
            pass
        wait_for(cluster, [third], replica_recovery_total=0, replica_full_sync_total=0, message_delete_records_count=1)

        # Only the delete log has it, so the node gets a delta.
        with third_misses(range(311, 321)):
            compact(cluster, keep=0)
        wait_for(cluster, [third], replica_recovery_total=1, replica_full_sync_total=0, message_delete_records_count=2)

        # Neither log has it, so the node gets a full copy.
        with third_misses(range(321, 331)):
            cluster.admin("/v1/admin/delete-log:collect", {"slot": 0, "force_floor": True})
            compact(cluster, keep=0)
        wait_for(cluster, [third], replica_recovery_total=1, replica_full_sync_total=1, message_delete_records_count=0)
        wait_for_log(cluster, messages=0)
