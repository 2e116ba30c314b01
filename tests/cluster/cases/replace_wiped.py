# SPDX-License-Identifier: Apache-2.0
"""The data directory of a node is lost, and the node starts again under its name. The others refuse it, also
after they were restarted. With 'cluster.auto_replace' off, the error says how to replace it. One request does so."""
import shutil

from tests.lib.context import PATIENCE, expect, stays, wait_until
from tests.lib.members import add, ask, make_joiner, placement, wait_done

TITLE = "a node with an empty directory is refused, and replaced by a new one"
CI_SECONDS = 6
SECONDS = 20


def run(context):
    cluster = context.cluster(3, settings={"cluster": {"auto_replace": "false"}}).start()
    load = context.load(cluster, senders=2, deleters=3, rate=150)
    context.traffic(context.seconds / 3)
    wait_until(lambda: (placement(cluster.node(1)) or {}).get("revision"), PATIENCE, "the member table is stored")
    third = cluster.node(3)
    third.kill()
    load.nodes = cluster.nodes[:2]
    shutil.rmtree(third.data_dir)
    # restart the others, so that they know the node only from their stored state
    for other in cluster.nodes[:2]:
        other.stop()
        other.start().wait_ready()
    third.start()
    wait_until(lambda: "has lost its data" in third.log_text(1), PATIENCE, "the empty node is refused")
    stays(lambda: not third.is_ready(), context.seconds / 3, "the empty node is not ready")
    expect("replace" in third.log_text(1), "its log does not say how to replace it")
    refused = wait_until(
        lambda: ask(cluster.node(1), "GET", "/v1/cluster")[1]["nodes"][2].get("refused"),
        PATIENCE,
        "node 1 has refused it, too",
    )
    expect("replace" in refused, f"/v1/cluster does not say why: '{refused}'")
    joiner = make_joiner(context, cluster, 4)
    cluster.nodes.remove(third)
    add(context, cluster, joiner, replaces=3)
    spent = wait_done(cluster.nodes)
    context.note(f"replaced in {spent:.1f} s")
    third.kill()
    load.nodes = list(cluster.nodes)
    context.traffic(1)
    context.finish(cluster)
