# SPDX-License-Identifier: Apache-2.0
"""The Raft log of a stopped node is damaged. The node starts with all acknowledged data, or refuses
to start with a message that says what to do."""
import json
import os
import shutil
import time

from tests.lib import faults
from tests.lib.context import expect

TITLE = "damaged or missing Raft log or promise file: the node starts with all data or refuses"
CI_SECONDS = 10
SECONDS = 240
TAIL_BYTES = 900  # about the last three commands
CHANNEL, MIDDLE = (2, "log"), (2, "middle")
LOGS = "log/*.log"


def used_logs(data_dir):
    """The log files without the empty one that a busy node preallocates."""
    return [path for path in faults.files_of(data_dir, LOGS) if faults.content_bytes(path) > 0]


def fill(context, cluster, node):
    """Fills several log files. The entries of MIDDLE are only in an older one, and its messages are already in
    tables. The newest file ends with small records, whose rows are lost, so the node needs them."""
    client = context.client(cluster)
    node.start().wait_ready()

    def send(channel, count):
        for _ in range(count):
            client.must_append(node, channel)

    def press(logs):
        while len(used_logs(node.data_dir)) < logs:
            status, _, _ = node.get(
                "/v1/channels/2/bulk/messages",
                method="POST",
                body="A" * 600000,
                headers={"Content-Type": "application/octet-stream"},
            )
            expect(status == 201, f"a large send returned {status}")

    send(CHANNEL, 40)
    press(2)
    send(MIDDLE, 9)
    client.delete(node, MIDDLE, {"start_seq": 2, "end_seq": 3}, "middle")
    press(4)
    cluster.wait_saved(node)
    client.delete(node, CHANNEL, {"start_seq": 5, "end_seq": 9}, "before")
    send(CHANNEL, 6)
    client.close()
    held = {channel: read_channel(node, channel) for channel in (CHANNEL, MIDDLE)}
    faults.kill_and_lose_rows(node)
    return held


def read_channel(node, channel):
    """The messages of a channel that the node shows."""
    status, _, body = node.get(f"/v1/channels/{channel[0]}/{channel[1]}/messages?start_seq=1&limit=1000")
    if status != 200:
        return f"{status} {body[:200]}"
    reply = json.loads(body)
    return {
        "seqs": [m["message_seq"] for m in reply["messages"]],
        "last_seq": reply["last_seq"],
        "deleted": [[d["start_seq"], d["end_seq"]] for d in reply["deleted"]],
    }


def damages(context, data_dir, copy, seconds):
    """Generates (title, function): first the fixed cases, then random ones without end."""
    sizes = {path.replace(copy, data_dir): faults.content_bytes(path) for path in used_logs(copy)}
    *older_logs, newest = sizes
    size = sizes[newest]
    expect(size > TAIL_BYTES, f"the newest log has {size} bytes")
    yield "the promise file is missing", lambda: os.unlink(os.path.join(data_dir, "promise"))
    for older in older_logs:
        whole = sizes[older]
        yield f"older {older[-10:]} cut to half", lambda o=older, w=whole: faults.cut(o, w // 2)
        yield f"older {older[-10:]} cut by a byte", lambda o=older, w=whole: faults.cut(o, w - 1)
        yield f"older {older[-10:]} is missing", lambda o=older: os.unlink(o)
    yield "newest is missing", lambda: os.unlink(newest)
    yield "newest is empty", lambda: faults.cut(newest, 0)
    cuts = list(range(max(0, size - TAIL_BYTES), size))
    context.random.shuffle(cuts)
    for at in cuts if seconds > 60 else cuts[:400]:
        yield f"newest of {size} cut at {at}", lambda a=at: faults.cut(newest, a)
        at = context.random.randrange(size)
        bit = context.random.randrange(8)
        yield f"newest of {size} flipped at {at}", lambda a=at, b=bit: faults.flip(newest, a, b)
        older = context.random.choice(older_logs)
        at = context.random.randrange(sizes[older])
        yield f"{older[-10:]} flipped at {at}", lambda o=older, a=at: faults.flip(o, a)


def starts_whole_or_refuses(node, title, held):
    """Returns 'whole' or 'refused'."""
    node.start()
    try:
        node.wait_ready()
    except Exception:
        expect(not node.is_running(), f"{title}: neither ready nor stopped")
        code, text = node.process.returncode, node.log_text(starts=1)
        expect(code > 0, f"{title}: killed by signal {-code}\n{node.log_tail(15)}")
        line = next((each for each in text.splitlines() if " error " in each), "")
        expect(
            "detail=" in line and len(line.split("detail=")[1]) > 30, f"{title}: refused without advice: {line or text}"
        )
        return "refused"
    for channel, acknowledged in held.items():
        found = read_channel(node, channel)
        expect(found == acknowledged, f"{title}: started with {found} in {channel}, acknowledged were {acknowledged}")
    return "whole"


def run(context):
    cluster, node = context.single(
        slot_count=2, settings={"storage": {"memory_bytes": "8MiB", "soft_free_bytes": "1MiB"}}
    )
    held = fill(context, cluster, node)
    expect([len(held[channel]["seqs"]) for channel in (CHANNEL, MIDDLE)] == [41, 7], f"wrong setup: {held}")
    copy = node.data_dir + "-copy"
    shutil.copytree(node.data_dir, copy)
    counts, end = {"whole": 0, "refused": 0}, time.monotonic() + context.seconds
    expect(starts_whole_or_refuses(node, "no damage", held) == "whole", "refused without damage")
    node.kill()
    for title, damage in damages(context, node.data_dir, copy, context.seconds):
        faults.put_back(copy, node.data_dir)
        damage()
        counts[starts_whole_or_refuses(node, title, held)] += 1
        node.kill()
        if time.monotonic() > end:
            break
    context.note(f"{counts['refused']} refused with a message, {counts['whole']} started with all data")
