# SPDX-License-Identifier: Apache-2.0
"""Two of three nodes lose their data directories. They begin no cluster, and say what they wait for. After `lethed
restore` on the third one they join it, with the configuration that they had."""
import shutil
import subprocess

from tests.lib import LETHECTL, NO_REPLY
from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.members import wait_done
from tests.lib.names import name_nodes
from tests.lib.rescue import lethed, served

TITLE = "two nodes that lost their volumes wait for an operator"
CI_SECONDS = 1
SECONDS = 1
REASON = "has no majority without it"


def run(context):
    cluster = context.cluster(3, settings={"cluster": {"balance": "false"}})
    *lost, kept = name_nodes(cluster, "a", "b", "c")
    cluster.start()
    path = "/v1/channels/2/room/messages"
    for number in "12":
        served(kept, "POST", path, {"payload": number, "client_msg_no": number, "from_uid": "u"})
    served(kept, "DELETE", f"{path}?start_seq=1&end_seq=1")
    for slot in range(cluster.slot_count):  # so the last announced leaders are all up
        cluster.lead(slot, kept)
    cluster.settle()
    elapse(2)  # the leaders are announced once a second
    for node in lost:
        node.kill()
        shutil.rmtree(node.data_dir)
    for node in lost:
        node.start()
    for node in lost:
        wait_until(
            lambda node=node: REASON in node.ask("GET", "/readyz").json["detail"],
            PATIENCE,
            "/readyz says why the node waits",
            ignore=NO_REPLY,
        )
        expect(node.get("/livez")[0] == 200, "a node that waits is not alive")
        wait_until(lambda node=node: REASON in node.log_text(1), PATIENCE, "the log says why the node waits")
    wait_until(
        lambda: REASON
        in subprocess.run([LETHECTL, "-s", kept.address, "status"], capture_output=True, text=True, check=False).stdout,
        PATIENCE,
        "lethectl says why",
    )

    kept.stop()
    old = kept.data_dir + "-old"
    shutil.move(kept.data_dir, old)
    lethed("restore", "--from", old, "--data-dir", kept.data_dir, "--yes", code=0)
    kept.start()
    for node in cluster.nodes:
        node.wait_ready()
    wait_done(cluster.nodes)
    for node in cluster.nodes:
        payloads = [message["payload"] for message in served(node, "GET", path + "?after_seq=0")["messages"]]
        expect(payloads == ["2"], f"node {node.id} has {payloads}")

    kept.stop()
    kept.settings["node"]["name"] = "a"
    kept.write_config()
    expect(
        kept.start().wait_end() == 1 and "belongs to node 'c'" in kept.log_text(1),
        "a node starts with the data of another",
    )
