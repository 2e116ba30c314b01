# SPDX-License-Identifier: Apache-2.0
"""cluster.members has host names. A cluster forms if the names have only IPv6 addresses. When its lookups fail, a node
connects to the addresses that it knew. The nodes have a network of their own, and each has its own /etc/hosts."""
import os

from tests.lib import PATIENCE, Skip, netns, wait_until

TITLE = "members with host names: IPv6 only, and without a name service"
CI_SECONDS = 5
SECONDS = 5
MOUNTS = 'mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/nsswitch" /etc/nsswitch.conf && exec "$@"'


def write(node, name, text):
    with open(os.path.join(node.directory, name), "w", encoding="utf-8") as file:
        file.write(text + "\n")


def start(node):
    node.start(wrapper=("unshare", "-m", "sh", "-c", MOUNTS, node.directory))


def run(context):
    try:
        network = netns.Namespace()
        context.undo.append(network.close)
        network.run("ip link set lo up")
    except OSError as error:
        raise Skip(f"cannot create a network: {error}") from None
    if "::1" not in network.run("ip address show lo"):
        raise Skip("no IPv6")
    cluster = context.cluster(3, settings={"auth": {"allow_insecure": "true"}})
    for node in cluster.nodes:
        node.network = network
        del node.settings["cluster"]["listen"]
        node.settings["cluster"]["members"] = [f"{i}@pod-{i}.peers:{port}" for i, port in cluster.founder_ports.items()]
        node.write_config()
        write(node, "nsswitch", "hosts: files")
        write(node, "hosts", "::1 pod-1.peers pod-2.peers pod-3.peers")
        start(node)
    first, second, third = (node.wait_ready() for node in cluster.nodes)
    write(first, "hosts", "")
    second.stop()
    third.stop()
    start(third)
    wait_until(
        lambda: first.ask("POST", "/v1/channels/2/room/messages", {"payload": ""}).status == 201,
        PATIENCE,
        "node 1 stores a message together with node 3",
    )
