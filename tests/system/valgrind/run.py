# SPDX-License-Identifier: Apache-2.0
"""Runs lethed under valgrind (memcheck) with some writes, deletes and reads, and stops it with SIGTERM.

Fails on any invalid read or write, any branch on bytes that were never set, and any block that is definitely lost."""
import shutil
import sys

from tests.lib import Daemon, MissingTool, Runner, equal

MEMCHECK = (
    "valgrind",
    "--quiet",
    "--error-exitcode=99",
    "--leak-check=full",
    "--show-leak-kinds=definite",
    "--errors-for-leak-kinds=definite",
)
ROOM = "/v1/channels/2/room/messages"


def memcheck():
    if shutil.which("valgrind") is None:
        raise MissingTool("valgrind is not installed")
    with Daemon(wrapper=MEMCHECK, timeout=180) as daemon, daemon.connect(40) as client:
        for number in range(20):
            client.ask("POST", ROOM, {"payload": "hi", "client_msg_no": f"n{number}"}, expect=201)
        equal(client.ask("DELETE", ROOM + "?start_seq=3&end_seq=9").status // 100, 2)
        equal(len(client.ask("GET", ROOM + "?limit=50").json["messages"]), 13)
        client.ask("GET", "/metrics", expect=200)
        equal(daemon.stop(180), 0, daemon.log_text())  # with the whole report


if __name__ == "__main__":
    runner = Runner()
    runner.run("memcheck", memcheck)
    sys.exit(runner.finish())
