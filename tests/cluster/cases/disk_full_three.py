# SPDX-License-Identifier: Apache-2.0
"""The disks of a follower, of a leader, and of all nodes are filled, then space is freed. While a majority
has space, sends work, if necessary under another leader. When all disks are nearly full, sends get 507.
Reads and deletes always work, and sends work again without help."""
import time

from tests.lib import faults
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.history import slot_of

TITLE = "full disks of a follower, of a leader and of all nodes"
CI_SECONDS = 0
SECONDS = 40
MIB = 1 << 20
CHANNEL = (2, "full-three")
SETTINGS = {
    "storage": {"memory_bytes": "8MiB", "soft_free_bytes": "24MiB", "hard_free_bytes": "4MiB", "ballast_bytes": "16MiB"}
}


def one_round(context, cluster, client, disks, which):
    leader = cluster.leader(slot_of(CHANNEL[1], cluster.slot_count))
    others = cluster.others(leader)
    low = {"follower": others[:1], "leader": [leader], "all": cluster.nodes}[which]
    before = {n: n.log_text().count("nearly full") for n in low}

    def is_noticed():
        for node in low:  # again and again, because a purge frees space
            disks[node.id].fill(16 * MIB)
        return all(n.log_text().count("nearly full") > before[n] for n in low)

    wait_until(is_noticed, PATIENCE, "the nodes notice it")
    if which == "all":
        wait_until(lambda: client.append(low[0], CHANNEL)["status"] == 507, PATIENCE, "507 everywhere")
    else:
        for node in cluster.nodes:
            wait_until(
                lambda n=node: client.append(n, CHANNEL)["status"] == 201,
                PATIENCE,
                f"node {node.id} accepts sends, because others have space ({which})",
            )
    for node in cluster.nodes:
        read = client.read(node, CHANNEL, limit=50)
        expect(read["status"] == 200, f"reads give {read['status']} at node {node.id} ({which})")
    last = read["last_seq"]
    wait_until(
        lambda: client.delete(
            low[0], CHANNEL, {"seqs": [max(1, last)]}, f"full/{which}/{len(context.history.records)}"
        )["status"]
        == 200,
        PATIENCE,
        f"deletes work on a full disk ({which})",
    )
    for node in low:
        disks[node.id].empty()
    wait_until(
        lambda: all(n.log_text().count("has free space again") == n.log_text().count("nearly full") for n in low),
        PATIENCE,
        "the nodes notice the free space",
    )
    for node in cluster.nodes:
        wait_until(
            lambda n=node: client.append(n, CHANNEL)["status"] == 201,
            PATIENCE,
            f"node {node.id} accepts sends after space was freed ({which})",
        )


def run(context):
    cluster = context.cluster(3, settings=SETTINGS)
    disks = {n.id: faults.SmallDisk(context, n.data_dir, 96) for n in cluster.nodes}
    cluster.start()
    client = context.client(cluster)
    wait_until(lambda: client.append(cluster.node(1), CHANNEL)["status"] == 201, PATIENCE, "the first send succeeds")
    context.load(cluster, senders=2, deleters=3, rate=120)
    end, rounds = time.monotonic() + context.seconds, 0
    while rounds < 3 or time.monotonic() < end:
        one_round(context, cluster, client, disks, ("follower", "leader", "all")[rounds % 3])
        rounds += 1
    context.note(f"{rounds} times")
    context.finish(cluster)
