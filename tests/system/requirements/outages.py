# SPDX-License-Identifier: Apache-2.0
"""Node 3 of three is down while messages are deleted. Each test ends with a read of every node's own replica."""
import concurrent.futures
import contextlib
import re

from tests.lib import PATIENCE, STEADY, TemporaryCluster, check, equal, retry, wait_until

SURVIVORS = [*range(1, 100), *range(201, 1001)]  # the 899 messages that the scenario leaves


@contextlib.contextmanager
def three_nodes(slot_count=1):
    with TemporaryCluster(*STEADY, f"--cluster-slot-count={slot_count}") as cluster:
        cluster.slot_count = slot_count
        yield cluster


def path_of(channel):
    return f"/v1/channels/2/{channel}/messages"


def send(cluster, channel, count):
    """Each message has its seq in its payload, and a client_msg_no, which makes a retry harmless."""
    messages = [{"payload": f"message {seq}", "client_msg_no": str(seq)} for seq in range(1, count + 1)]
    for at in range(0, count, 1000):
        cluster.node(1).insist("POST", path_of(channel) + ":batch", {"messages": messages[at : at + 1000]}, expect=200)


def delete(cluster, channel, start, end):
    cluster.node(1).insist("DELETE", f"{path_of(channel)}?start_seq={start}&end_seq={end}&reason=spam", expect=200)


def read_replica(node, channel):
    messages, after = [], 0
    while True:
        query = f"?consistency=local&limit=1000&after_seq={after}"
        page = node.insist("GET", path_of(channel) + query, expect=200).json
        messages += [(one["message_seq"], one["payload"]) for one in page["messages"]]
        if not page["more"]:
            return messages
        after = messages[-1][0]


def check_replicas(cluster, channels, seqs):
    wanted = [(seq, f"message {seq}") for seq in seqs]
    cluster.settle()
    for node in cluster.nodes:
        for channel in channels:
            equal(read_replica(node, channel), wanted, f"{channel} on node {node.id}")


def stop_node_3(cluster):
    cluster.settle()  # it must have the messages whose delete it will miss
    equal(cluster.node(3).stop(), 0, "the exit code of node 3")


def start_node_3(cluster):
    cluster.node(3).start().wait_ready()


def truncate_raft_logs(cluster):
    """Removes all entries that have been applied so far from the logs of nodes 1 and 2."""

    def indexes(slot, name):
        return [node.insist("GET", f"/v1/slots/{slot}/local", expect=200).json[name] for node in cluster.awake()]

    applied = {slot: max(indexes(slot, "applied_index")) for slot in range(cluster.slot_count)}

    def is_truncated():
        cluster.admin("/v1/admin/log:compact", {})
        return all(min(indexes(slot, "first_index")) > index for slot, index in applied.items())

    wait_until(is_truncated, PATIENCE, "the Raft logs are truncated")


def installs(node):
    """The kinds of snapshots that the node has installed: "delta", "full", both or none."""
    return set(re.findall(r"catch-up done.* mode=(\w+)", node.log_text()))


def wait_for_install(node, kind):
    equal(wait_until(lambda: installs(node), PATIENCE, "a snapshot is installed"), {kind}, "the kind of snapshot")


@contextlib.contextmanager
def missed_delete():
    """The scenario, up to the moment before the Raft log is truncated."""
    with three_nodes() as cluster:
        send(cluster, "room", 1000)
        stop_node_3(cluster)
        delete(cluster, "room", 100, 200)
        yield cluster


def test_retained_raft_log():
    with missed_delete() as cluster:
        start_node_3(cluster)
        check_replicas(cluster, ["room"], SURVIVORS)
        equal(installs(cluster.node(3)), set(), "snapshots, although the log has the delete")


def test_replay_of_the_delete_log():
    with missed_delete() as cluster:
        truncate_raft_logs(cluster)
        start_node_3(cluster)
        check_replicas(cluster, ["room"], SURVIVORS)
        wait_for_install(cluster.node(3), "delta")

        # The record has outlived the Raft log, and has reached the node that never saw the entry.
        cluster.lead(0, cluster.node(3))
        records = cluster.node(3).insist("GET", "/v1/deletes", expect=200).json["deletes"]
        wanted = [("spam", [{"start_seq": 100, "end_seq": 200}])]
        equal([(record["reason"], record["ranges"]) for record in records], wanted, "the delete log")


def test_snapshot():
    """Neither the Raft log nor the delete log has the delete any more."""
    with missed_delete() as cluster:

        def is_collected():
            cluster.admin("/v1/admin/delete-log:collect", {"force_floor": True})
            return not cluster.deletes(cluster.node(1))

        wait_until(is_collected, PATIENCE, "the delete log is empty")
        truncate_raft_logs(cluster)
        start_node_3(cluster)
        check_replicas(cluster, ["room"], SURVIVORS)
        wait_for_install(cluster.node(3), "full")


def test_full_sync():
    with missed_delete() as cluster:
        start_node_3(cluster)
        cluster.settle()
        check(not installs(cluster.node(3)), "node 3 got a snapshot before the request")

        def is_accepted():
            cluster.lead(0, cluster.node(1))  # a leader cannot receive a copy
            return cluster.node(1).ask("POST", "/v1/admin/slots/0:full-sync", {"node": 3}, expect=202)

        retry(is_accepted, PATIENCE, "the full sync begins")
        wait_for_install(cluster.node(3), "full")
        check_replicas(cluster, ["room"], SURVIVORS)


def test_frequent_deletes():
    with three_nodes() as cluster:
        send(cluster, "room", 2000)
        stop_node_3(cluster)
        with concurrent.futures.ThreadPoolExecutor(8) as clients:
            list(clients.map(lambda seq: delete(cluster, "room", seq, seq), range(2, 2001, 2)))
        truncate_raft_logs(cluster)
        start_node_3(cluster)
        check_replicas(cluster, ["room"], range(1, 2001, 2))


def test_large_delete():
    with three_nodes() as cluster:
        send(cluster, "room", 51000)
        stop_node_3(cluster)
        delete(cluster, "room", 501, 50500)
        truncate_raft_logs(cluster)
        start_node_3(cluster)
        check_replicas(cluster, ["room"], [*range(1, 501), *range(50501, 51001)])


def test_many_channels():
    channels = [f"room-{number}" for number in range(100)]
    with three_nodes(slot_count=8) as cluster:
        for channel in channels:
            send(cluster, channel, 30)
        stop_node_3(cluster)
        with concurrent.futures.ThreadPoolExecutor(len(channels)) as clients:
            list(clients.map(lambda channel: delete(cluster, channel, 11, 20), channels))
        truncate_raft_logs(cluster)
        start_node_3(cluster)
        check_replicas(cluster, channels, [*range(1, 11), *range(21, 31)])
