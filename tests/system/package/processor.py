# SPDX-License-Identifier: Apache-2.0
"""Runs lethed on the oldest processor of its architecture, which qemu-user emulates, and on this one in turn."""
import platform
import sys

from tests.lib import PATIENCE, Daemon, Runner, equal, wait_job
from tests.lib.daemon import SLOW_ALARMS

# The first has nothing newer than SSE3, and so no instruction for CRC32C.
OLDEST = {"x86_64": "Opteron_G1", "aarch64": "cortex-a53"}
MESSAGES = "/v1/channels/2/room/messages"


def each_reads_what_the_other_has_written() -> None:
    """From tables, and from the logs that a crash has left."""
    old = (f"qemu-{platform.machine()}", "-cpu", OLDEST[platform.machine()])
    sent: list[str] = []
    with Daemon("--cluster-slot-count=2", "--storage-ballast-bytes=4MiB", wrapper=old, timeout=5 * PATIENCE) as node:
        for wrapper in (), old, ():
            for place in "table", "log":
                texts = [f"Zürich {len(sent) + number} " * (1 + number) for number in range(100)]
                node.insist("POST", f"{MESSAGES}:batch", {"messages": [{"payload": one} for one in texts]}, expect=200)
                sent += texts
                if place == "table":
                    job = node.ask("POST", "/v1/admin/compactions", {}, expect=202).json
                    equal(wait_job(node, f"/v1/jobs/{job['id']}")["state"], "done")
            search = {"channel_type": 2, "channel_id": "room", "words": ["ZÜRICH 199 "]}
            hits = node.insist("POST", "/v1/messages:search", search, expect=200).json["messages"]
            equal([one["payload"] for one in hits], [sent[199]])

            node.kill()
            node.start(wrapper).wait_ready(node.timeout, node.probe)
            page = node.insist("GET", f"{MESSAGES}?limit=1000", expect=200).json["messages"]
            equal([one["payload"] for one in page], sent)
            equal([alarm for alarm in node.alarms() if alarm["kind"] not in SLOW_ALARMS], [])


def main() -> int:
    runner = Runner()
    runner.run("the oldest processor and this one read each other's data", each_reads_what_the_other_has_written)
    return int(runner.finish())


if __name__ == "__main__":
    sys.exit(main())
