# SPDX-License-Identifier: Apache-2.0
"""Backups, and new clusters from old data directories."""
import datetime
import os
import re

from .checks import PATIENCE, retry
from .client import channel_path
from .context import expect
from .programs import LETHECTL, LETHED, free_port, run


def served(node, method, path, body=None, status=None):
    """Repeats a request while an election or a pause prevents it, and returns the document of the reply. It must do no
    harm if it is applied twice."""
    reply = node.insist(method, path, body, expect=status)
    expect(status or reply.status < 300, reply)
    return reply.json


def lethed(*words, code=None, text=None):
    """Runs a subcommand and returns (exit code, output). code, text: the expected exit code and a text
    that the output must contain."""
    got, out, err = run([LETHED, *words], 120, may_fail=True)
    expect(code in (None, got), f"lethed {words}: {got}: {out}{err}")
    expect(text is None or text in out + err, f"lethed {words}: no '{text}' in: {out}{err}")
    return got, out + err


def back_up(context, nodes, name="backup", *flags):
    """Writes a backup through any of the nodes, and returns its path."""
    path = os.path.join(context.directory, name)
    words = [LETHECTL, "backup", "--file", path, *flags, "--server", ",".join(node.address for node in nodes)]
    retry(lambda: run(words, 120), PATIENCE, "a backup is written")  # each slot needs a leader
    return path


def back_up_since(context, nodes, full, name="differential"):
    return back_up(context, nodes, name, "--base", full)


def restore(context, name, sources, slot_count, *flags, address=None):
    """Returns the node of a new cluster, which is not started. It knows deletes up to `known_until`, in seconds since
    1970."""
    into = os.path.join(context.directory, name + "-data")
    _, text = lethed("restore", "--from", *sources, "--data-dir", into, "--yes", *flags, code=0)
    node = new_node(context, name, 1, into, address or f"127.0.0.1:{free_port()}", "test", slot_count)
    node.known_until = datetime.datetime.fromisoformat(
        re.search(r"The restore .* up to (\S+)\.\s", text)[1]
    ).timestamp()
    return node


def whole_channel(node, channel, consistency="linearizable"):
    """Returns {seq: (message id, payload)} of all readable messages, and the last seq."""
    found, start = {}, 1
    while True:
        page = served(
            node, "GET", f"{channel_path(channel)}/messages?start_seq={start}&limit=1000&consistency={consistency}"
        )
        for one in page["messages"]:
            found[one["message_seq"]] = (one["message_id"], one["payload"])
        if not page["more"]:
            return found, page["last_seq"]
        start = max([one["message_seq"] for one in page["messages"]] + [one["end_seq"] for one in page["deleted"]]) + 1


def new_node(context, name, node_id, data_dir, address, cluster_name, slot_count):
    """Creates a node for a data directory that was made from others. It is the only member; others reach it
    at address."""
    node = context.extra_node(
        name,
        node_id,
        {
            "cluster": {
                "name": cluster_name,
                "slot_count": slot_count,
                "listen": address,
                "members": [f"{node_id}@{address}"],
            }
        },
    )
    node.settings["node"]["data_dir"] = node.data_dir = data_dir
    node.write_config()
    return node


def joiner(context, name, node_id, first):
    """Creates a node with an empty folder that can join the cluster of `first`."""
    port = free_port()
    own = dict(first.settings["cluster"])
    own.update(
        listen=f"127.0.0.1:{port}", members=first.settings["cluster"]["members"] + [f"{node_id}@127.0.0.1:{port}"]
    )
    node = context.extra_node(name, node_id, {"cluster": own})
    node.peer_address = f"127.0.0.1:{port}"
    return node
