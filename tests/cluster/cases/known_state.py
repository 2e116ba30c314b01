# SPDX-License-Identifier: Apache-2.0
"""Four nodes, three replicas of each slot. Every node answers requests for every slot, but only the leader
of a slot knows the state of its replicas. No reply claims more than the node knows."""
import json
import re

from tests.lib.checks import retry
from tests.lib.client import answered
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.daemon import free_port
from tests.lib.rescue import served

TITLE = "replies state only what the node knows"
CI_SECONDS = 0
SECONDS = 30
CHANNELS = [(2, f"known-{i}") for i in range(8)]


def check_applied_index(cluster, client, slots):
    """Lethe-Applied-Index of a write, as min_index at another node, shows the write."""
    reads = 0
    for round_ in range(4):
        for channel in CHANNELS:
            for node in cluster.nodes:
                sent = client.must_append(node, channel)
                seq = sent["seqs"][0]
                if round_ == 3 and seq > 1:
                    sent = client.must_delete(node, channel, {"seqs": [seq]})
                reader = next(n for n in slots[sent["slot"]] if n is not node)
                read = answered(
                    client.read, reader, channel, start_seq=seq, consistency="local", min_index=sent["applied_index"]
                )
                shown = [message[0] for message in read["messages"]]
                expect(
                    shown == ([] if sent["op"] == "delete" else [seq]),
                    f"node {node.id} answers with index {sent['applied_index']}, and the read at node "
                    f"{reader.id} with that min_index shows {shown}, not the {sent['op']} of {seq}",
                )
                reads += 1
    return reads


def newest_term(cluster, slot):
    return max(ask(node, f"/v1/slots/{slot}/local")["term"] for node in cluster.awake())


def check_replicas(cluster, client, slots):
    """The reply to a delete names the replicas that are known to have applied it, and all others."""
    down, missed = cluster.nodes[3], None
    down.kill()
    for channel in CHANNELS:
        for node in cluster.others(down):
            sent = client.must_append(node, channel)
            term = newest_term(cluster, sent["slot"])
            gone = client.must_delete(node, channel, {"seqs": sent["seqs"]})
            holders = sorted(n.id for n in slots[gone["slot"]])
            applied, pending = gone["applied_nodes"], gone["pending_nodes"]
            expect(
                sorted(applied + pending) == holders,
                f"node {node.id} says applied by {applied}, pending at {pending}, the slot has replicas on {holders}",
            )
            expect(
                applied and down.id not in applied,
                f"node {node.id} says applied by {applied}, pending at {pending}, but node {down.id} is down",
            )
            for other in cluster.others(down):
                state = ask(other, "/v1/deletes/" + gone["delete_id"])
                known = [replica["node"] for replica in state["replicas"] if replica["state"] != "pending"]
                # A new leader does not know the state of a node that pauses.
                expect(
                    set(applied) <= set(known) or newest_term(cluster, sent["slot"]) > term,
                    f"node {node.id} says that {applied} have applied a delete, "
                    f"and then node {other.id} says {state['replicas']}",
                )
            missed = gone if down.id in holders else missed
    return missed, down


def ask(node, path, body=None):
    return served(node, "GET" if body is None else "POST", path, body)


def check_new_leader(cluster, gone, down):
    """A new leader, which has never heard from a node that is down, does not know the state of that node."""
    slot = gone["slot"]
    leader = cluster.leader(slot)
    follower = next(n for n in cluster.holders(slot) if n not in (leader, down))
    moved = cluster.transfer(slot, follower, among=[leader])

    def knows_the_others(node):
        state = ask(node, "/v1/deletes/" + gone["delete_id"])
        states = {replica["node"]: (replica["state"], *replica["blocked_by"]) for replica in state["replicas"]}
        expect(
            states.pop(down.id) == ("unknown", "node_down") and not state["applied_everywhere"],
            f"node {node.id} says {state} after {moved}",
        )
        view = ask(node, f"/v1/slots/{slot}")
        if view["view"] != "leader":
            return False
        lag = {replica["node"]: replica["lag_count"] for replica in view["replicas"]}
        expect(lag[down.id] is None, f"lag of the replicas: {lag}")
        return set(states.values()) == {("applied",)} and lag[leader.id] is not None

    for node in cluster.others(down):
        wait_until(lambda at=node: knows_the_others(at), PATIENCE, f"node {node.id} reports the replicas that are up")


def compact_log(node, slot):
    items = ask(node, "/v1/admin/log:compact", {"slot": slot})["items"]
    expect(all(item["first_index_after"] for item in items), f"a replica has not answered: {items}")
    return items


def check_effects(cluster, client):
    """The effect of an admin request is visible to the client that made it, at each node with a replica."""
    for i, node in enumerate(cluster.nodes * 2):
        slot = client.must_append(node, CHANNELS[i % len(CHANNELS)])["slot"]
        leader = cluster.leader(slot)
        to = next(n for n in cluster.holders(slot) if n is not leader)
        cluster.transfer(slot, to, among=[node])
        known = ask(node, f"/v1/slots/{slot}/local")["leader"]
        if node in cluster.holders(slot):  # others hear of leaders once a second
            expect(
                known == to.id or cluster.leader(slot) is not to,
                f"node {node.id} moved the leader to {to.id}, and then says {known}",
            )
        items = retry(lambda at=node, number=slot: compact_log(at, number), PATIENCE, "all replicas compact their logs")
        after = {item["node"]: item["first_index_after"] for item in items}
        for holder in cluster.holders(slot):
            first = ask(holder, f"/v1/slots/{slot}/local")["first_index"]
            expect(first == after[holder.id], f"node {holder.id}: first index {first} after {items}")
    holders = cluster.holders(0)
    node = next(n for n in cluster.nodes if n not in holders)  # it hears of changes last
    ask(node, f"/v1/admin/nodes/{holders[0].id}:drain", {})
    state = {n["id"]: n["state"] for n in ask(node, "/v1/cluster")["nodes"]}[holders[0].id]
    expect(state == "draining", f"node {node.id} has drained a node, and then says it is {state}")
    wait_until(lambda: ask(node, "/v1/admin/placement")["done"], PATIENCE, "the drained node is empty")


def check_restart(cluster):
    """All nodes restart with other HTTP ports. Until a node has met another one, it says so."""
    first = cluster.holders(0)[0]
    for node in cluster.nodes:
        node.stop()
        node.port = free_port()
        node.settings["http"]["listen"] = f"127.0.0.1:{node.port}"
        node.write_config()
    first.start().wait_ready(path="/livez")
    contacts = {n["id"]: n["last_contact_ms"] for n in ask(first, "/v1/cluster")["nodes"]}
    others = cluster.others(first)
    expect(
        contacts == {first.id: 0, **{node.id: None for node in others}}, f"contacts of a node that is alone: {contacts}"
    )
    wait_until(lambda: "lost their majority" in first.log_text(starts=1), PATIENCE, "the outage is logged")
    line = next(line for line in first.log_text(starts=1).splitlines() if "lost their majority" in line)
    expect(
        all(re.search(rf"down=.*\b{node.id}\b", line) for node in others), f"the log does not name the nodes: {line}"
    )
    detail = json.loads(first.get("/readyz")[2])["detail"]
    expect(
        ", ".join(str(node.id) for node in others) in detail, f"/readyz does not name the nodes that are down: {detail}"
    )
    status = first.get("/v1/channels/2/room/messages:tail?after_seq=0")[0]
    expect(status == 503, f"a tail began with status {status} at a node that cannot know what is newest")
    cluster.start(others)
    first.wait_ready()
    wait_until(lambda: "majority again" in first.log_text(starts=1), PATIENCE, "the end of the outage is logged")
    told = first.log_text(starts=1).count("lost their majority")
    expect(told == 1, f"the outage is logged {told} times")
    right = {node.id: f"127.0.0.1:{node.port}" for node in cluster.nodes}
    for node in cluster.nodes:  # a node is ready before it has met all others
        wait_until(
            lambda at=node: {n["id"]: n["http_address"] for n in ask(at, "/v1/cluster")["nodes"]} == right,
            PATIENCE,
            f"node {node.id} shows the addresses {right}",
        )


def run(context):
    cluster = context.cluster(4, settings={"cluster": {"replica_count": 3, "balance": "false"}}).start()
    cluster.settle()
    client = context.client(cluster)
    slots = {slot: cluster.holders(slot) for slot in range(cluster.slot_count)}
    context.note(f"{check_applied_index(cluster, client, slots)} reads with min_index")
    gone, down = check_replicas(cluster, client, slots)
    check_new_leader(cluster, gone, down)
    down.start().wait_ready()
    cluster.settle()
    check_effects(cluster, client)
    cluster.settle()
    check_restart(cluster)
    context.finish(cluster)
