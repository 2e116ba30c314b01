# SPDX-License-Identifier: Apache-2.0
"""On a full disk, sends are refused with 507, while reads and deletes work. Sends work again when space is
free. If not a single byte is free, the ballast file is removed, so that deletes still work, also after a
start. It is created again later. A write that meets a full disk may stop the node, but acknowledged data
is never lost."""
import os

from tests.lib import faults
from tests.lib.context import PATIENCE, elapse, expect, seconds_until, stays, wait_until

TITLE = "a single node with a full disk"
CI_SECONDS = 8
SECONDS = 60
MIB = 1 << 20
STORAGE = {"memory_bytes": "8MiB", "soft_free_bytes": "24MiB", "hard_free_bytes": "8MiB", "ballast_bytes": "24MiB"}


def below_the_soft_mark(context, cluster, client, node, disk, channels):
    disk.fill(16 * MIB)
    spent = seconds_until(
        lambda: client.append(node, (2, "full"))["status"] == 507,
        PATIENCE,
        "sends get 507 when free space is below the soft limit",
    )
    before = client.read(node, (2, channels[0][1]), limit=20)
    expect(before["status"] == 200, f"reads give {before['status']} on a full disk")
    gone = client.delete(node, channels[0], {"keep": 1}, "while full")
    expect(gone["status"] == 200, f"deletes give {gone['status']} {gone['code']} on a full disk")
    elapse(min(5, context.seconds / 4))
    disk.empty()
    wait_until(lambda: client.append(node, (2, "full"))["status"] == 201, PATIENCE, "sends work after space was freed")
    context.note(f"507 after {spent:.1f} s")


def without_a_byte(context, client, node, disk, channels):
    ballast = os.path.join(node.data_dir, "ballast")
    expect(os.path.getsize(ballast) == 24 * MIB, "the ballast file does not have 24 MiB")
    node.pause()  # or it could remove the ballast meanwhile, and the test would fill that space too
    disk.fill(0)
    node.resume()
    wait_until(lambda: not os.path.exists(ballast), PATIENCE, "the ballast is removed")
    stays(node.is_running, min(5, context.seconds / 4), "the node runs")
    wait_until(lambda: client.append(node, (2, "full"))["status"] == 507, PATIENCE, "sends get 507 without free space")
    gone = client.delete(node, channels[1], {"keep": 1}, "without free space")
    expect(gone["status"] == 200, f"deletes give {gone['status']} {gone['code']} without free space")
    alarms = node.alarms()
    expect(any(a["kind"] == "nospace" and "ballast" in a["detail"] for a in alarms), f"alarms: {alarms}")


def comes_back(client, node, disk):
    disk.empty()
    wait_until(lambda: client.append(node, (2, "full"))["status"] == 201, PATIENCE, "sends work after space was freed")
    ballast = os.path.join(node.data_dir, "ballast")
    wait_until(
        lambda: os.path.exists(ballast) and os.path.getsize(ballast) == 24 * MIB,
        PATIENCE,
        "the ballast is created again",
    )
    expect(node.alarms() == [], "the alarm was not cleared")


def starts_on_a_full_disk(client, node, disk, channels):
    node.stop()
    disk.fill(0)
    node.start().wait_ready()
    expect("the ballast file was removed" in node.log_text(), "the log does not say that the ballast was removed")
    gone = client.delete(node, channels[2], {"keep": 1}, "started without free space")
    expect(gone["status"] == 200, f"deletes give {gone['status']} {gone['code']} after a start without free space")
    comes_back(client, node, disk)


def run(context):
    cluster, node = context.single(settings={"storage": STORAGE})
    disk = faults.SmallDisk(context, node.data_dir, 120)
    node.start().wait_ready()
    client = context.client(cluster)
    load = context.load(cluster, senders=2, deleters=3, rate=200)
    context.traffic(1)
    channels = load.shared.channels
    below_the_soft_mark(context, cluster, client, node, disk, channels)
    without_a_byte(context, client, node, disk, channels)
    comes_back(client, node, disk)
    starts_on_a_full_disk(client, node, disk, channels)
    context.finish(cluster)
