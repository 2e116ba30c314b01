# SPDX-License-Identifier: Apache-2.0
"""Five nodes under load. A backup goes into a pipe while the node that sends it is killed. Then a person is erased, a
differential is taken, and all nodes are lost. The restored directory has no byte of what was deleted, and all
other messages. It is another cluster: readers start again, seqs and ids are new, and a second node can join."""
import base64
import os
import pathlib
import subprocess

from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.history import slot_of
from tests.lib.members import add, wait_done
from tests.lib.programs import LETHECTL, LETHED, free_port
from tests.lib.request import wait_job
from tests.lib.rescue import back_up_since, joiner, new_node, served, whole_channel
from tests.lib.search import find, read_files

TITLE = "five nodes: backup with a kill, erasure, differential, loss of all, restore"
CI_SECONDS = 4
SECONDS = 40
SLOTS = 6


def path_of(channel):
    return f"/v1/channels/2/{channel}"


def send(node, channel, payload, number, **more):
    return served(node, "POST", path_of(channel) + "/messages", {"payload": payload, "client_msg_no": number, **more})


def back_up_with_kill(context, cluster):
    """Slot 0 is larger than all buffers between its first holder and this process, so the kill breaks its stream."""
    large = next(name for name in (f"large-{i}" for i in range(100)) if slot_of(name, SLOTS) == 0)
    for number in range(24):
        send(cluster.node(1), large, base64.b64encode(context.random.randbytes(600_000)).decode(), str(number))
    victim = cluster.holders(0)[0]
    servers = ",".join(node.address for node in [victim, *cluster.others(victim)])
    with subprocess.Popen(
        [LETHECTL, "backup", "--server", servers], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as ctl:
        backup = ctl.stdout.read(1 << 20)
        victim.kill()
        backup += ctl.stdout.read()
        expect(ctl.wait(PATIENCE) == 0, f"lethectl backup: {ctl.stderr.read()}")
    expect(backup.count(b"LSNP\x01\x01") > SLOTS, "no slot was repeated")
    victim.start().wait_ready()
    return backup


def restore(into, backup, *others):
    done = subprocess.run(
        [LETHED, "restore", "--from", "-", *others, "--data-dir", into, "--yes"],
        input=backup,
        capture_output=True,
        timeout=2 * PATIENCE,
        check=False,
    )
    expect(done.returncode == 0 and b"The restore is complete up to" in done.stdout, f"{done.stdout} {done.stderr}")


def check_channels(node, at_end):
    """at_end: the messages at the time of the differential backup."""
    for channel, (final, final_last) in at_end.items():
        found, last = whole_channel(node, channel)
        expect(found == final, f"{channel}: the messages differ at {sorted(found.items() ^ final.items())[:5]}")
        reply = served(node, "POST", f"/v1/channels/{channel[0]}/{channel[1]}/messages", {"payload": "new"})
        expect(reply["message_seq"] > max(last, final_last), f"{channel}: seq {reply['message_seq']} is used again")
        expect(all(int(reply["message_id"]) > int(id_) for id_, _ in final.values()), f"{channel}: an id is used again")


def lose_all(cluster):
    """The last node cannot know what the others have deleted, so it sends no backup."""
    last = cluster.holders(0)[0]
    for node in cluster.others(last):
        node.kill()
    status = last.get("/v1/admin/backup?slot=0&since_index=1")[0]
    expect(status in (503, 504), f"a node without a majority answers {status}")
    last.kill()


def grow(context, node, channels):
    other = joiner(context, "second", 2, node)
    add(context, type("holder", (), {"nodes": [node]})(), other)
    wait_done([node, other])
    for channel in channels:
        wait_until(
            lambda c=channel: whole_channel(other, c, "local") == whole_channel(node, c),
            PATIENCE,
            f"{channel} is equal on both nodes",
        )


def run(context):
    cluster = context.cluster(5, slot_count=SLOTS).start()
    node = cluster.node(1)
    planted = {
        name: context.random.randbytes(12).hex() for name in ("early", "late", "edited", "text", "user", "room", "kept")
    }
    load = context.load(cluster, senders=2, deleters=4, rate=150)
    for number, name in enumerate(("early", "late", "edited", "kept")):
        send(node, "planted", planted[name], str(number))
    send(node, "planted", planted["text"], "4", from_uid=planted["user"])
    send(node, planted["room"], planted["text"], "5", from_uid=planted["user"])
    served(node, "DELETE", path_of("planted") + "/messages/1")
    context.traffic(context.seconds / 2)
    channels = context.channels() + [(2, "planted")]
    expect(node.get("/v1/admin/backup")[0] == 409, "a node without all slots sends a backup")
    backup = back_up_with_kill(context, cluster)

    context.traffic(context.seconds / 2)
    served(node, "DELETE", path_of("planted") + "/messages/2")
    served(node, "PUT", path_of("planted") + "/messages/3", {"payload": "other", "expected_version": 1})
    send(node, "unknown", planted["late"], "6")
    served(node, "DELETE", path_of("unknown") + "/messages/1")
    job = served(node, "POST", "/v1/messages:delete", {"from_uid": planted["user"], "forget_channels": True})
    expect(wait_job(node, "/v1/jobs/" + job["id"])["state"] == "done", "the job has failed")
    load.stop()
    cluster.settle()
    at_end = {channel: whole_channel(node, channel) for channel in channels}
    position = served(node, "GET", path_of("planted") + "/messages?after_seq=0")["position"]
    full = pathlib.Path(context.directory, "full")
    full.write_bytes(backup)
    differential = back_up_since(context, cluster.nodes, full)
    lose_all(cluster)

    wanted = {name: [text.encode()] for name, text in planted.items()}
    alone, into = os.path.join(context.directory, "full-alone"), os.path.join(context.directory, "restored")
    restore(alone, backup)
    found = set(find(read_files(alone), wanted))
    expect(found == set(planted) - {"early"}, f"the backup has {found}")
    restore(into, backup, differential)
    found = find(read_files(into), wanted)
    expect(set(found) == {"kept"}, f"the restored directory has {found}")

    node = new_node(context, "restored-node", 1, into, f"127.0.0.1:{free_port()}", "test", SLOTS).start().wait_ready()
    check_channels(node, at_end)
    expect(send(node, "unknown", planted["late"], "6")["duplicate"], "a retry stores a deleted message again")
    expect(served(node, "GET", "/v1/jobs/" + job["id"])["state"] == "done", "the job is lost")
    reply = node.insist("GET", path_of("planted") + f"/messages:tail?position={position}")
    expect(reply.json["code"] == "unknown_history", reply)
    grow(context, node, channels)
    context.note(f"{len(channels)} channels, a backup of {len(backup) >> 20} MiB")
