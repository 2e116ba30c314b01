# SPDX-License-Identifier: Apache-2.0
"""A client syncs through a node that holds only one of two slots. A delete at the other node ends its wait. While that
node is down, only its channels fail. After a restore, its positions are refused, and it starts again."""
import concurrent.futures
import zlib

from tests.lib.checks import retry
from tests.lib.context import expect
from tests.lib.rescue import back_up, back_up_since, restore, whole_channel

TITLE = "a copy follows deletes through any node, and starts again after a restore"
CI_SECONDS = 1
SECONDS = 1
SLOTS = 2
NAMES = ["a", "d", "late"]


def slot_of(name):
    return zlib.crc32(name.encode()) % SLOTS


class Copy:
    def __init__(self):
        self.positions, self.messages = {}, {name: {} for name in NAMES}

    def sync(self, node, query=""):
        """Returns the status of each channel in the reply."""
        items = [{"channel_type": 2, "channel_id": name, **self.positions.get(name, {})} for name in NAMES]
        reply = node.ask("POST", "/v1/channels:sync" + query, {"channels": items}, expect=200, timeout=60).json
        expect(not reply["more"], f"a small reply has more: {reply}")
        for one in (one for one in reply["channels"] if one["status"] == 200):
            name = one["channel_id"]
            kept = {
                seq: message
                for seq, message in self.messages[name].items()
                if not any(span["start_seq"] <= seq <= span["end_seq"] for span in one["deleted"])
            }
            self.messages[name] = kept | {
                new["message_seq"]: (new["message_id"], new["payload"]) for new in one["messages"]
            }
            self.positions[name] = {"position": one["position"]}
        for one in (one for one in reply["channels"] if one.get("code") == "unknown_history"):
            self.messages[one["channel_id"]], self.positions[one["channel_id"]] = {}, {}
        return {one["channel_id"]: one["status"] for one in reply["channels"]}

    def follow(self, node, query=""):
        """Syncs until no channel fails, and then compares."""
        retry(lambda: set(self.sync(node, query).values()) <= {200}, 60, "a sync of all channels")
        for name in NAMES:
            found = retry(lambda at=name: [whole_channel(node, (2, at))[0]], 60, f"{name} is read")[0]
            expect(self.messages[name] == found, f"the copy of {name} has {self.messages[name]}, not {found}")


def change(node, method, path, body=None):
    retry(lambda: node.ask(method, path, body, timeout=20).status < 300, 60, f"{method} {path}")


def send(node, name, number):
    change(node, "POST", f"/v1/channels/2/{name}/messages", {"payload": "x", "client_msg_no": str(number)})


def delete(node, name, seq):
    change(node, "DELETE", f"/v1/channels/2/{name}/messages?start_seq={seq}&end_seq={seq}")


def run(context):
    cluster = context.cluster(2, slot_count=SLOTS, settings={"cluster": {"replica_count": 1}}).start()
    copy = Copy()
    for number in range(4):
        for name in NAMES[:2]:
            send(cluster.nodes[0], name, number)
    near, far = cluster.holders(slot_of("a"))[0], cluster.holders(slot_of("d"))[0]
    expect(near is not far, "one node holds both channels")
    copy.follow(near)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(retry, lambda: copy.sync(near, "?wait=40s").get("d") == 200, 60, "the delete arrives")
        backup = back_up(context, cluster.nodes)
        delete(far, "d", 1)
        waiting.result()
    copy.follow(near)

    for name in NAMES:  # the full backup lacks these, and knows nothing of one channel
        send(near, name, 4)
    copy.follow(far)
    delete(near, "a", 2)
    copy.follow(near)
    before = {name: list(held) for name, held in copy.messages.items()}
    differential = back_up_since(context, cluster.nodes, backup)
    far.stop()
    wanted = {name: 503 for name in NAMES if slot_of(name) == slot_of("d")}
    retry(
        lambda: {name: status for name, status in Copy().sync(near).items() if status != 200} == wanted,
        60,
        "only the channels of the stopped node fail",
    )
    near.stop()

    node = restore(context, "restored", [backup, differential], SLOTS).start().wait_ready()
    expect(copy.sync(node) == dict.fromkeys(NAMES, 410), "a position from before the restore is accepted")
    copy.follow(node)
    expect({name: list(held) for name, held in copy.messages.items()} == before, f"after the restore: {copy.messages}")
    send(node, "late", 5)
    copy.follow(node)
    node.stop()
