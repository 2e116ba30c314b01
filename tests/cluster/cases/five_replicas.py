# SPDX-License-Identifier: Apache-2.0
"""Five nodes go from three replicas of each slot to five and back, under load. With three replicas, the loss of two
nodes stops some slots, and the other nodes stay ready. With five, all slots serve. A delete counts as purged only when
the nodes that gave up its slot have purged it too. Nothing that was acknowledged is lost."""
import time

from tests.lib import LETHECTL
from tests.lib import run as run_program
from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.members import wait_done
from tests.lib.rescue import served
from tests.lib.rows import channel_of

TITLE = "3 -> 5 -> 3 replicas on five nodes under load, and the loss of two nodes"
CI_SECONDS = 0
SECONDS = 1
SLOTS = 4
ELECTION_S = 7  # for this long, a slot without a leader makes no node unready


def set_replicas(cluster, count, losses):
    _, out, err = run_program(
        [LETHECTL, "replica", "set-count", count, "--yes"], 3 * PATIENCE, LETHE_SERVER=cluster.servers()
    )
    expect(f"survives the loss of {losses}" in out + err, out + err)
    return wait_done(cluster.nodes)


def placement_text(node):
    return run_program([LETHECTL, "placement", "show", "--server", node.address], may_fail=True)[1]


def send(client, node, slot):
    wait_until(
        lambda: client.append(node, channel_of(slot, SLOTS, "five"))["status"] == 201,
        PATIENCE,
        f"node {node.id} serves slot {slot}",
        pause=0.2,
    )


def wait_ready(nodes):
    for node in nodes:
        node.wait_ready(path="/readyz")


def lose(cluster, load, victims):
    load.nodes = [node for node in cluster.nodes if node not in victims]
    for node in victims:
        node.kill()
    return load.nodes


def bring_back(cluster, load, victims):
    cluster.start(victims)
    wait_ready(cluster.nodes)
    load.nodes = list(cluster.nodes)


def wait_purged(cluster, client, slot):
    """Deletes a message just after the slot has left two nodes, which keep their rows for some seconds."""
    node = cluster.nodes[0]
    delete = client.delete(node, channel_of(slot, SLOTS, "five"), {"ranges": [(1, 2)], "erase": True}, "five")
    expect(delete["status"] == 200, delete)
    wait_until(
        lambda: served(node, "GET", f"/v1/deletes/{delete['delete_id']}")["purged_everywhere"],
        3 * PATIENCE,
        "the delete is purged",
        pause=0.2,
    )
    states = [cluster.slot(other, slot)["replica_state"] for other in cluster.nodes]
    expect(states.count("left") == 2, f"the delete counts as purged, but the replicas are {states}")
    certificate = served(node, "GET", f"/v1/deletes/{delete['delete_id']}/certificate?wait=30s")
    expect(len(certificate["members"]) == 3, certificate)


def run(context):
    cluster = context.cluster(5, slot_count=SLOTS).start()
    load = context.load(cluster, senders=2, deleters=2, retriers=1, rate=50)
    client = context.client(cluster)
    wait_ready(cluster.nodes)

    victims = cluster.holders(0)[:2]
    others = lose(cluster, load, victims)
    elapse(ELECTION_S)
    wait_ready(others)
    bring_back(cluster, load, victims)

    begun = time.monotonic()
    set_replicas(cluster, 5, "2 nodes")
    context.note(f"3 -> 5 replicas of {SLOTS} slots in {time.monotonic() - begun:.1f} s")
    victims = context.random.sample(cluster.nodes, 2)
    for node in lose(cluster, load, victims):
        for slot in range(SLOTS):
            send(client, node, slot)
    wait_until(
        lambda: "only 3 up, the cluster survives the loss of no node" in placement_text(load.nodes[0]),
        PATIENCE,
        "the placement counts the replicas that are up",
        pause=0.2,
    )
    bring_back(cluster, load, victims)

    begun = time.monotonic()
    set_replicas(cluster, 3, "1 node")
    context.note(f"5 -> 3 replicas in {time.monotonic() - begun:.1f} s")
    load.stop()
    wait_purged(cluster, client, 0)
    wait_until(lambda: all(len(cluster.holders(slot)) == 3 for slot in range(SLOTS)), PATIENCE, "three replicas remain")
    context.finish(cluster)
