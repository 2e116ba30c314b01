# SPDX-License-Identifier: Apache-2.0
"""A node starts, stops and starts again. No other process can use its data directory. It does not start with a
RocksDB that cannot purge."""
import os

from tests.lib import happens
from tests.lib.context import PATIENCE, expect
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


def refuses_rocksdb_without_counters(node):
    """With such a library, the search of a purge would find nothing, and the node would sign false certificates."""
    node.start(wrapper=(*Preload(node).wrapper, "PRELOAD_NO_COUNTERS=1"))
    happens(lambda: not node.is_running() or node.is_ready(), PATIENCE)
    expect(not node.is_running() and node.wait_end() > 0, "a node starts with a RocksDB that has no counters")
    expect("this RocksDB cannot erase safely" in node.log_text(1), f"the log has no reason:\n{node.log_tail()}")
    expect("purge-test" not in os.listdir(node.data_dir), "the scratch database has stayed")


def run(context):
    cluster, node = context.single(slot_count=4, cluster_name="mine")
    client = context.client(cluster)
    channel = (2, "start")
    node.start().wait_ready()
    for _ in range(5):
        expect(client.append(node, channel)["status"] == 201, "a send fails")
    refused(
        context, "second process", ["another process", "in use", "locked"], cluster={"name": "mine", "slot_count": 4}
    )
    expect(client.append(node, channel)["status"] == 201, "the first process was disturbed")
    expect(node.stop() == 0, "SIGTERM does not end with 0")

    refused(context, "other cluster", ["cluster"], cluster={"name": "other", "slot_count": 4})
    refused(context, "other slot count", ["slot"], cluster={"name": "mine", "slot_count": 8})
    refuses_rocksdb_without_counters(node)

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
