# SPDX-License-Identifier: Apache-2.0
"""A node starts, stops and starts again. No other process can use its data directory."""
import os

from tests.lib.context import expect
from tests.lib.daemon import free_port
from tests.lib.preload import Preload

TITLE = "start, stop, identity of the data directory"
CI_SECONDS = SECONDS = 2


def refused(context, title, words, **settings):
    """Starts a process with other settings on the same directory. It must exit with an error that contains
    one of `words`."""
    node = context.extra_node(title.replace(" ", "-"), settings.pop("node_id", 1), settings)
    node.settings["node"]["data_dir"] = context.clusters[0].nodes[0].data_dir
    node.write_config()
    node.start()
    code = node.wait_end()
    text = node.log_text()
    expect(code not in (0, None) and code > 0, f"{title}: exited with {code}")
    expect(any(word in text for word in words), f"{title}: the log contains none of {words}:\n{node.log_tail()}")


def run(context):
    cluster, node = context.single(slot_count=4, cluster_id="mine")
    client = context.client(cluster)
    channel = (2, "start")
    node.start().wait_ready()
    for _ in range(5):
        expect(client.append(node, channel)["status"] == 201, "a send fails")
    refused(context, "second process", ["another process", "in use", "locked"], cluster={"id": "mine", "slot_count": 4})
    expect(client.append(node, channel)["status"] == 201, "the first process was disturbed")
    expect(node.stop() == 0, "SIGTERM does not end with 0")

    refused(context, "other cluster", ["cluster"], cluster={"id": "other", "slot_count": 4})
    refused(context, "other slot count", ["slot"], cluster={"id": "mine", "slot_count": 8})

    node.start().wait_ready()
    expect(client.append(node, channel)["seqs"] == [7], "seqs do not continue after a restart")
    busy = context.extra_node("busy port", 1, {"cluster": {"slot_count": 4}})
    busy.settings["http"]["listen"] = f"127.0.0.1:{node.port}"
    busy.write_config()
    busy.start()
    expect(busy.wait_end() not in (0, None), "two nodes use the same port")
    expect(str(node.port) in busy.log_text(), "the log does not name the port")
    expect(os.path.isdir(node.data_dir) and free_port() != node.port, "the data directory is gone")

    plain = context.extra_node("no-ipv6", 1, {"cluster": {"slot_count": 4}, "auth": {"allow_insecure": "true"}})
    plain.settings["http"]["listen"] = f"[::]:{plain.port}"
    plain.write_config()
    plain.start(wrapper=(*Preload(plain).wrapper, "PRELOAD_NO_IPV6=1")).wait_ready()
    expect(plain.stop() == 0, "a node without IPv6 does not end with 0")
    context.finish(cluster, stop="term")
