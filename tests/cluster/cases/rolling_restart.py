# SPDX-License-Identifier: Apache-2.0
"""A rolling restart under load. Requests fail only with 503 or a refused connection, and a retry succeeds.
Requests that the stopping node has received get a reply."""
import time

from tests.lib import history as hist
from tests.lib.context import PATIENCE, expect, wait_until

TITLE = "rolling restart under load: retries of refused requests succeed"
CI_SECONDS = 0
SECONDS = 60
BALANCES = True


def retry_all(context, cluster, client):
    """Repeats every send that was refused or lost until it succeeds."""
    fates = {}
    for record in list(context.history.records):
        if record["op"] != "append" or record["args"].get("expected") is not None:
            continue
        results = record.get("results") or [{"status": record["status"]}]
        for i, item in enumerate(record["args"]["items"]):
            key = (tuple(record["channel"]), *item)
            fate = hist.outcome(results[min(i, len(results) - 1)]["status"], record["code"])
            fates[key] = fates.get(key, False) or fate == "done"
    failed = [key for key, is_done in fates.items() if not is_done]
    for channel, sender, number in failed:
        wait_until(
            lambda c=channel, s=sender, n=number: client.append(context.random.choice(cluster.nodes), c, n, s)["status"]
            in (200, 201),
            PATIENCE,
            f"a retry of {number} succeeds",
        )
    return len(failed)


def restart(cluster, node, history):
    """Restarts the node, and waits for the probe of a rolling update."""
    asked = hist.now()
    code = node.stop()
    spent = hist.now() - asked
    expect(code == 0, f"node {node.id} exited with {code}")
    open_then = hist.in_flight(list(history.records), node, asked)
    lost = [r for r in open_then if r["status"] is None]
    expect(
        not lost,
        f"{len(lost)} of {len(open_then)} calls in flight had no reply: told to stop at {asked}, {lost[:1]}",
    )
    node.start().wait_ready(path="/readyz?exclude=leaders")
    return spent


def run(context):
    cluster = context.cluster(3).start()
    client = context.client(cluster)
    load = context.load(cluster, senders=4, deleters=3, retriers=1, rate=300)
    end, rounds, slowest = time.monotonic() + context.seconds, 0, 0.0
    while rounds == 0 or time.monotonic() < end:
        for node in cluster.nodes:
            context.traffic(1)
            slowest = max(slowest, restart(cluster, node, context.history))
        rounds += 1
    load.stop()
    records = context.history.records
    bad = [r for r in records if r["status"] is not None and r["status"] >= 500 and r["status"] != 503]
    expect(not bad, f"{len(bad)} requests failed with another status than 503, for example {bad[:1]}")
    longest = max((r["end"] - r["start"] for r in records), default=0)
    mended = retry_all(context, cluster, client)
    context.note(
        f"{rounds} rounds, slowest stop {slowest:.1f} s, longest call {longest:.1f} s, "
        f"{mended} sends succeeded by a retry"
    )
    context.finish(cluster)
