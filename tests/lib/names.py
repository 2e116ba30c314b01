# SPDX-License-Identifier: Apache-2.0
"""Nodes whose names are not their ids."""
from .checks import NO_REPLY, PATIENCE, wait_until


def name_nodes(cluster, *names):
    """Before the first start. Each node lists the members in another order. Returns the nodes."""
    members = [f"{name}@{node.settings['cluster']['listen']}" for name, node in zip(names, cluster.nodes)]
    for at, (name, node) in enumerate(zip(names, cluster.nodes)):
        node.settings["node"]["name"] = name
        node.settings["cluster"]["members"] = members[at:] + members[:at]
        node.write_config()
    return cluster.nodes


def wait_id(node, node_id):
    wait_until(
        lambda: node.ask("GET", "/livez").headers["Lethe-Node"] == str(node_id),
        PATIENCE,
        f"node {node.id} has the id {node_id}",
        ignore=NO_REPLY,
    )
    node.id = node_id
