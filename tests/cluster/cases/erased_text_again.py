# SPDX-License-Identifier: Apache-2.0
"""A user is erased and blocked, and all nodes are restarted. Then the erased texts arrive again: in an overlapping
import, in a copy of the old channel, and in sends that also fail for another reason. No file of any node has them
afterwards.
"""
import json
import os
import secrets
import subprocess
import time

from tests.lib.context import PATIENCE, expect
from tests.lib.programs import LETHECTL

TITLE = "erased texts that arrive again reach no file"
CI_SECONDS = 5
SECONDS = 5
ROOM = "/v1/channels/2/room/messages"


def line(number, user, text):
    return (
        json.dumps(
            {
                "channel_type": 2,
                "channel_id": "room",
                "from_uid": user,
                "payload": text,
                "timestamp": 1700000000000 + number,
            }
        )
        + "\n"
    )


def run(context):
    cluster = context.cluster(3).start()
    node = cluster.node(2)

    def lethectl(*words, data="", exit_code=0):
        done = subprocess.run(
            [LETHECTL, *words, "-s", cluster.servers()],
            input=data,
            cwd=os.path.dirname(node.data_dir),
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
        )
        expect(done.returncode == exit_code, f"lethectl {words[0]}: {done.stdout} {done.stderr}")
        return done.stdout

    def nodes_with(text):
        return [
            one.id
            for one in cluster.nodes
            if subprocess.run(["grep", "-rqaF", text, one.data_dir], check=False).returncode == 0
        ]

    blocked, erased, news = (secrets.token_hex(24) for _ in range(3))
    lines = line(1, "ann", blocked) + line(2, "eve", erased) + line(3, "bob", "stays")
    lethectl("import", data=lines)
    copy = lethectl("export", "--all")
    lethectl("erase", "ann", "--block", "--yes", "--file", "ann.json")
    lethectl("erase", "eve", "--yes", "--file", "eve.json")
    for one in cluster.nodes:
        one.kill()
    cluster.start()

    lethectl("import", data=lines + line(4, "ann", blocked) + line(5, "bob", news))
    lethectl("import", data=copy)
    lethectl("import", data=line(int(time.time() * 1000) - 1700000000000, "ann", blocked), exit_code=1)
    message = {"from_uid": "ann", "payload": blocked}
    node.insist("POST", ROOM, message, expect=403)
    node.insist("POST", ROOM, message | {"expected_last_seq": 99}, expect=412)
    results = node.insist("POST", ROOM + ":batch", {"messages": [message, {"payload": "stays too"}]}).json
    expect("user_blocked" in json.dumps(results), results)
    cluster.settle()

    expect(len(nodes_with(news)) == 3, "the search does not find a new message")
    expect(not nodes_with(blocked), f"the blocked user's text is on the nodes {nodes_with(blocked)}")
    expect(not nodes_with(erased), f"the erased text is on the nodes {nodes_with(erased)}")
    payloads = [one["payload"] for one in node.insist("GET", ROOM + "?start_seq=1", expect=200).json["messages"]]
    expect(payloads == ["stays", news, "stays too"], payloads)
