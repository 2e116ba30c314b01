# SPDX-License-Identifier: Apache-2.0
"""A node remembers its backups. Certificates list those that can have the messages, also when their volume hangs, is not
mounted, or is no longer storage.backup_dir. Nothing but the work on backups waits for that volume."""
import os

from lib.context import expect, wait_until
from lib.preload import Preload
from lib.rescue import ask, back_up

TITLE = "certificates list the backups of a volume that hangs, is missing or was replaced"
CI_SECONDS = 1
SECONDS = 1


def send(node, channel="a"):
    ask(node, "POST", f"/v1/channels/2/{channel}/messages", {"payload": "x"}, 201)


def erase(node, channel="a"):
    """Erases the channel, and returns the path of the certificate."""
    path = "/v1/deletes/" + ask(node, "DELETE", f"/v1/channels/2/{channel}?erase=1", expect_status=200)[1]["delete_id"]
    wait_until(lambda: ask(node, "GET", path)[1].get("purged_everywhere"), 60, "the purge", pause=0.1)
    return path + "/certificate"


def certified(node, certificate):
    wait_until(lambda: node.get(certificate)[0] == 200, 60, "the certificate", pause=0.1)
    return sorted(one["id"] for one in ask(node, "GET", certificate, expect_status=200)[1]["backups"])


def states(node):
    return {one["id"]: one["state"] for one in ask(node, "GET", "/v1/admin/backups", expect_status=200)[1]["backups"]}


def forgotten_channel(node):
    """A backup has the channel from before the first message of the user, and from before it was created again."""
    send(node, "b")
    back_up(node, "sixth")
    ask(node, "POST", "/v1/channels/2/b/messages", {"payload": "x", "from_uid": "ann"}, 201)
    erase(node, "b")
    job = ask(node, "POST", "/v1/messages:delete", {"from_uid": "ann", "forget_channels": True, "erase": True}, 202)[1]
    listed = certified(node, f"/v1/jobs/{job['id']}/certificate")
    expect("sixth" in listed and "fifth" not in listed, f"only 'sixth' has the channel, but the certificate lists {listed}")
    send(node, "b")
    expect("sixth" in certified(node, erase(node, "b")), "a backup with the erased seqs is not listed")


def run(context):
    _, node = context.single()
    preload = Preload(node)
    node.start().wait_ready()
    send(node)
    first = back_up(node, "first")
    one = erase(node)
    send(node)
    back_up(node, "second")
    two = erase(node)
    expect(certified(node, one) == ["first"], "a backup from after the purge is listed")
    expect(certified(node, two) == ["first", "second"], "a backup from before the purge is not listed")

    node.stop()
    volume = os.path.join(node.directory, "volume")
    node.settings["storage"]["backup_dir"] = volume
    node.write_config()
    node.start().wait_ready()
    expect(certified(node, one) == ["first"], "the backups of the earlier directory are forgotten")
    send(node)
    third = back_up(node, "third")
    three = erase(node)

    node.stop()
    preload.hang_volume(True)
    node.start(wrapper=preload.wrapper).wait_ready()
    ask(node, "POST", "/v1/admin/backups", {"name": "fourth"}, 202)
    ask(node, "DELETE", "/v1/admin/backups/third", expect_status=200)
    send(node)
    expect("third" not in states(node), "a removed backup is in the list")
    expect("third" in certified(node, three) or not os.path.exists(third), "the files of a backup are not listed")
    preload.hang_volume(False)
    wait_until(lambda: "third" not in certified(node, three), 60, "the removed backup is gone", pause=0.1)
    expect(not os.path.exists(third), "the files of a backup are not listed")
    wait_until(lambda: states(node).get("fourth") == "verified", 60, "the backup that waited", pause=0.1)

    four = erase(node)
    os.rename(volume, volume + ".away")
    wait_until(lambda: states(node)["fourth"] == "damaged", 60, "the node misses the volume", pause=0.1)
    expect("fourth" in certified(node, four), "the backups of a volume that is not mounted are forgotten")
    os.rename(volume + ".away", volume)
    wait_until(lambda: states(node)["fourth"] == "verified", 60, "the node finds the volume", pause=0.1)

    os.rename(volume, volume + ".away")
    ask(node, "DELETE", "/v1/admin/backups/fourth", expect_status=200)
    back_up(node, "fifth")
    expect("fourth" in certified(node, four), "a backup on the empty mount point hides those of the volume")

    ask(node, "DELETE", "/v1/admin/backups/first", expect_status=200)
    wait_until(lambda: certified(node, one) == [], 60, "the backup in the earlier directory is gone", pause=0.1)
    expect(not os.path.exists(first), "the files of a backup are not listed")
    forgotten_channel(node)
