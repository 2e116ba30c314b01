# SPDX-License-Identifier: Apache-2.0
"""Adds nodes to a running cluster and removes them."""
import copy
import os

from .checks import NO_REPLY, PATIENCE, Failure
from .context import expect, seconds_until, wait_until
from .daemon import Node, free_port


def ask(node, method, path, body=None, expect_status=None):
    """Sends an admin request and returns (status, document)."""
    reply = node.ask(method, path, body, expect=expect_status, timeout=node.probe_timeout())
    return reply.status, reply.json


def refuse(node, method, path, body, statuses, words):
    """Checks that an admin request gets one of the statuses, and a detail with all of the words."""

    def final_reply():
        """A request gets 503 if writing the previous change takes longer than a second."""
        reply = ask(node, method, path, body)
        return reply if reply[1].get("code") != "config_pending" or reply[0] != 503 else None

    status, document = wait_until(final_reply, PATIENCE, f"a reply to {method} {path}")
    text = document.get("detail", "")
    expect(
        status in statuses and all(word in text for word in words),
        f"{method} {path} {body}: {status} {document}, not {statuses} with {words}",
    )


def make_joiner(context, cluster, node_id):
    """Creates a node with an empty folder that can join the cluster. It is neither started nor in
    cluster.nodes. Its configuration lists the founders and the nodes that have joined, because an empty node accepts
    only listed nodes, and all founders may have left."""
    port = cluster.spare_ports.get(node_id) or free_port()
    proxy = cluster.proxy
    founders = [
        f"{i}@127.0.0.1:{proxy.ports[node_id, i] if proxy else founder}" for i, founder in cluster.founder_ports.items()
    ]
    joined = [
        f"{node.id}@{node.peer_address}" for node in cluster.nodes if node.id not in (*cluster.founder_ports, node_id)
    ]
    own = copy.deepcopy(
        {key: value for key, value in cluster.settings.items() if key not in ("node", "http", "storage")}
    )
    own["cluster"].update(listen=f"127.0.0.1:{port}", members=[*founders, *joined, f"{node_id}@127.0.0.1:{port}"])
    folder = f"c{context.clusters.index(cluster)}-joiner{node_id}"
    node = Node(os.path.join(context.directory, folder), node_id, own, cluster.defaults)
    node.peer_address = f"127.0.0.1:{proxy.ports[0, node_id] if proxy else port}"
    return node


def add(context, cluster, node, **more):
    """Starts a node and adds it through another node that is ready. A node that was just added may not be
    ready yet."""
    body = {"name": str(node.id), "address": node.peer_address, **more}
    others = wait_until(
        lambda: [other for other in cluster.nodes if other.is_ready()], PATIENCE, "a node is ready to add another"
    )
    node.start()
    may_be_made = False

    # the cluster connects to the new node, so its listener must exist; 503: a write is in progress, try again
    def is_taken():
        nonlocal may_be_made
        status, plan = ask(context.random.choice(others), "POST", "/v1/admin/nodes", body)
        if status == 202 or may_be_made and any(words in plan["detail"] for words in (*MADE_ALREADY, "in progress")):
            return plan
        expect(status in (503, 504) or "no node answers" in plan["detail"], f"{status} {plan}")
        may_be_made |= status == 504
        return None

    plan = wait_until(is_taken, PATIENCE, f"node {node.id} is added", pause=0.2)
    cluster.nodes.append(node)
    return plan


def placement(node):
    try:
        status, document = ask(node, "GET", "/v1/admin/placement")
    except (*NO_REPLY, ValueError):
        return None
    return document if status == 200 else None


def wait_placement(nodes):
    """Returns the placement from the first node that answers. After a restart or an election, none may for a while."""
    return wait_until(lambda: next(filter(None, map(placement, nodes)), None), PATIENCE, "a node returns the placement")


def is_done(node):
    document = placement(node)
    return document is not None and document["done"] and all(item["state"] != "leaving" for item in document["nodes"])


def wait_done(nodes, timeout=90):
    """Waits until the membership change has ended, as reported by the first of `nodes` that replies."""
    return seconds_until(
        lambda: any(is_done(node) for node in nodes if node.is_running()),
        timeout,
        f"the membership change has ended; placement: {[placement(n) for n in nodes[:1]]}",
        pause=0.3,
    )


def remove(cluster, node, by):
    may_be_made = False

    def is_taken():
        nonlocal may_be_made
        status, document = ask(by, "DELETE", f"/v1/admin/nodes/{node.id}")
        if status == 202 or may_be_made and any(words in document["detail"] for words in MADE_ALREADY):
            return True
        expect(status in (503, 504) or "in progress" in document["detail"], f"{status} {document}")
        may_be_made |= status == 504
        return False

    wait_until(is_taken, PATIENCE, f"node {node.id} can be removed", pause=0.5)
    cluster.nodes.remove(node)


# Errors for a request that was already executed, when the first reply was lost.
MADE_ALREADY = ("is a member already", "is leaving already", "there is no node", "draining")


def insist(context, cluster, method, path, body=None, timeout=PATIENCE):
    """Repeats an admin request at other nodes while it is refused because another change is in progress or
    a node cannot be reached. Returns the reply."""
    answers = []

    def is_taken():
        node = context.random.choice([n for n in cluster.nodes if n.is_running()])
        try:
            answers.append(ask(node, method, path, body))
        except (*NO_REPLY, ValueError) as problem:
            answers.append((None, {"detail": repr(problem)}))
        status, document = answers[-1]
        is_made = any(words in document.get("detail", "") for words in MADE_ALREADY)
        expect(status in (None, 202, 409, 503, 504) or is_made, f"{method} {path}: {status} {document}")
        return status == 202 or is_made

    try:
        wait_until(is_taken, timeout, f"{method} {path} is accepted", pause=0.4)
    except Failure as fault:
        fault.add_note(f"last reply: {answers[-1]}")
        raise
    return answers[-1][1]


def wait_shares(cluster, replicas, timeout=PATIENCE):
    """Checks that each node has its share of the slots, and waits until the leaders are balanced: no leader leads
    two slots more than another replica of its slot."""
    document = wait_placement(cluster.nodes)
    slots = [item["new_slot_count"] for item in document["nodes"]]
    expect(
        len(slots) == len(cluster.nodes)
        and max(slots) - min(slots) <= 1
        and sum(slots) == replicas * cluster.slot_count,
        f"slots of the nodes: {slots}",
    )

    def is_even():
        states = [cluster.slot(cluster.nodes[0], slot, local=False) for slot in range(cluster.slot_count)]
        leaders = [state and state["leader"] for state in states]
        return set(leaders) <= {node.id for node in cluster.nodes} and all(
            leaders.count(leader) - leaders.count(node.id) <= 1
            for slot, leader in enumerate(leaders)
            for node in cluster.holders(slot)
        )

    return seconds_until(is_even, timeout, "leaders are balanced", pause=0.5)
