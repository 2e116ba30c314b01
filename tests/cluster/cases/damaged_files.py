# SPDX-License-Identifier: Apache-2.0
"""Files of one node are damaged at random: bits flipped, files cut, old blocks restored. The node refuses to
start, stops, is repaired, asks to be replaced, or the damage was harmless. It never replies wrongly, and the other
nodes are not affected. Each round starts with the original data directories and is checked separately."""
import glob
import os
import shutil
import time

from tests.lib import checkers, faults, happens
from tests.lib.context import elapse, expect, wait_until
from tests.lib.daemon import Failure
from tests.lib.dump import Refused, dump
from tests.lib.members import ask

TITLE = "flipped bits, cut files and old blocks in any file of one node"
CI_SECONDS = 0
SECONDS = 150
BLOCK = 4096
ROUND_S = 5
ASKS_FOR_REPLACEMENT = "a table of the database is damaged: replace this node"
EXIT_CANNOT_START, EXIT_FATAL = 1, 70


def flip_some(random, path, _old):
    for _ in range(2):
        faults.flip(path, random.randrange(os.path.getsize(path)), random.randrange(8))
    return "flipped"


def cut_some(random, path, _old):
    size = os.path.getsize(path)
    lost = min(size, random.choice([1, 7, 100, 4096, size // 2 + 1]))
    faults.cut(path, size - lost)
    return f"cut by {lost}"


def put_block_back(random, path, old):
    """Restores a block from the older copy of the directory, if the file existed then."""
    before = os.path.join(old, os.path.relpath(path, os.path.dirname(old) + "/data"))
    if not os.path.exists(before) or os.path.getsize(before) < BLOCK:
        return flip_some(random, path, old)
    at = random.randrange(os.path.getsize(before) // BLOCK) * BLOCK
    with open(before, "rb") as source, open(path, "r+b") as target:
        source.seek(at)
        target.seek(at)
        target.write(source.read(BLOCK))
    return f"old block at {at}"


def damage(context, node, old):
    """Damages one to three files and returns what was done to each."""
    names = [
        path
        for path in glob.glob(node.data_dir + "/**", recursive=True)
        if os.path.isfile(path)
        and os.path.getsize(path) > 0
        and os.path.basename(path) not in ("LOG", "LOCK")
        and ".old" not in path
    ]
    done = []
    for path in context.random.sample(names, context.random.choice([1, 1, 2, 3])):
        how = context.random.choice([flip_some, cut_some, put_block_back])
        done.append(f"{os.path.basename(path)} {how(context.random, path, old)}")
    return ", ".join(done)


def start_damaged(node, title):
    """Returns 'ran' or 'refused'. A node that is still starting may be receiving a copy."""
    node.start()
    happens(lambda: not node.is_running() or node.is_ready(), 8)
    if node.is_running():
        return "ran"
    ended_well(node, title)
    return "refused"


def ended_well(node, title):
    code = node.process.returncode
    expect(code in (EXIT_CANNOT_START, EXIT_FATAL), f"{title}: exited with {code}\n{node.log_tail(15)}")


def check_all_replicas(node):
    """A check reads every stored row of every replica and repairs damaged ones."""
    _, job = ask(node, "POST", "/v1/admin/checks", {}, 202)

    def ended():
        state = ask(node, "GET", "/v1/jobs/" + job["id"])[1]["state"]
        return state not in ("queued", "running")

    wait_until(ended, 90, "the check has ended", pause=0.2)


def quarantined_slots(cluster, node):
    states = {slot: (cluster.slot(node, slot) or {}).get("replica_state") for slot in range(cluster.slot_count)}
    return {slot for slot, state in states.items() if state == "quarantined"}


def settle_beside(cluster, third):
    """Waits until the running nodes are equal, and removes the others from cluster.nodes.

    One thing may remain. A copy does not repair a damaged table (docs/decisions.md), so a node that has asked for its
    replacement can keep replicas in quarantine. All other replicas, also its own, must still be normal and equal."""
    cluster.nodes = [node for node in cluster.nodes if node.is_running()]
    if happens(lambda: cluster.unsettled() is None, 90, pause=0.15):
        return

    has_asked = third in cluster.nodes and ASKS_FOR_REPLACEMENT in third.log_text(1)
    given_up = quarantined_slots(cluster, third) if has_asked else set()
    expect(given_up, f"the replicas are not normal and equal: {cluster.unsettled()}")
    cluster.settle(slots=set(range(cluster.slot_count)) - given_up)

    third.stop()
    cluster.nodes.remove(third)
    cluster.settle(90)


def dump_unless_damaged(node):
    """Returns None if `lethed dump` refuses the files. A crash of the dump is a fault."""
    try:
        return dump(node)
    except Refused:
        return None


def judge(context, cluster, third):
    """Checks this round: running nodes are up to date and reply as the model does. The damaged node may
    refuse to reply."""
    for load in context.loads:
        load.stop()
    context.loads.clear()
    everyone = cluster.nodes
    settle_beside(cluster, third)
    context.read_all(cluster)

    is_there = third in cluster.nodes
    cluster.nodes = [node for node in cluster.nodes if node is not third]
    if is_there:
        third.stop()
    dumps = context.stop_and_dump(cluster)
    cluster.nodes = everyone
    third_dump = dump_unless_damaged(third) if is_there else None
    if third_dump:
        dumps.append(third_dump)

    refused = [r for r in context.history.records if r["op"] == "read" and r["status"] == 500]
    expect(all(r["node"] == third.id for r in refused), f"an undamaged node returned 500: {refused[:1]}")
    context.forgive_read_errors()
    context.refuse(checkers.check(context.history.records, dumps))
    return len(refused), third_dump is not None


def one_round(context, cluster, copies, old):
    """Restores all directories, damages the third one, and runs a load. Returns (result, number of reads
    with an error)."""
    third = cluster.node(3)
    for node in cluster.nodes:
        faults.put_back(copies[node.id], node.data_dir)
    title = damage(context, third, old)
    for node in cluster.nodes[:2]:
        node.start()
    fate = start_damaged(third, title)
    for node in cluster.nodes[:2]:
        node.wait_ready()
    context.load(cluster, senders=1, deleters=3, rate=120)
    elapse(ROUND_S)
    check_all_replicas(cluster.node(1))
    if fate == "ran" and not third.is_running():
        ended_well(third, title)
        fate = "stopped"
    try:
        said, is_whole = judge(context, cluster, third)
    except Failure as problem:
        raise Failure(f"{title}: {problem}") from problem
    return fate + ("" if is_whole or fate != "ran" else ", damaged"), said


def run(context):
    cluster = context.cluster(3, settings={"storage": {"memory_bytes": "8MiB", "soft_free_bytes": "1MiB"}}).start()
    third = cluster.node(3)
    load = context.load(cluster, senders=3, deleters=2, rate=300)
    context.traffic(4)
    third.kill()
    old = third.data_dir + "-old"
    shutil.copytree(third.data_dir, old)
    third.start().wait_ready()
    context.traffic(4)
    load.stop()
    context.loads.clear()
    cluster.settle()
    copies = {node.id: node.data_dir + "-sound" for node in cluster.nodes}
    for node in cluster.nodes:
        node.stop()
        shutil.copytree(node.data_dir, copies[node.id])
    base = list(context.history.records)
    fates, told, end = {}, 0, time.monotonic() + context.seconds
    while time.monotonic() < end:
        fate, said = one_round(context, cluster, copies, old)
        fates[fate], told = fates.get(fate, 0) + 1, told + said
        context.history.records = list(base)  # remove the records of this round
    context.note(", ".join(f"{n} {fate}" for fate, n in sorted(fates.items())) + f"; {told} reads returned the error")
