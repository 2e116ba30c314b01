# SPDX-License-Identifier: Apache-2.0
"""For `make chat`: runs the chat with a node of its own, and with a team that has already begun to talk."""
import signal
import subprocess
import sys
import time

from channels import MESSAGES, REACTIONS, THREAD
from gateway import begin_thread
from server import argument_parser, open_team, serve
from team import new_id

from lethe import Client, Unavailable

PASSWORD = "lethe"
USERS = ["Ann", "Bob", "Chen", "Dara"]
# The members of each room, with the owner first, and its messages as (sender, text, reactions).
ROOMS = {
    "General": (
        USERS,
        [
            *((USERS[day % 4], f"Stand-up note {day}: nothing blocks me today.", {}) for day in range(1, 121)),
            ("Dara", "Lunch is at the noodle place today.", {"Bob": "👍"}),
        ],
    ),
    "Design": (
        ["Chen", "Ann", "Dara"],
        [
            ("Dara", "I have tried the dark theme on my phone.", {}),
            ("Chen", "The new icons are ready for a look.", {}),
        ],
    ),
    "Launch": (
        ["Ann", "Bob", "Chen"],
        [
            ("Ann", "Good morning! Are we still on for Thursday?", {}),
            ("Bob", "Yes. The migration ran last night, and all checks have passed.", {"Ann": "🎉", "Chen": "🎉"}),
            ("Bob", "Only the announcement is left.", {}),
            ("Chen", "I will have a draft by noon. Who wants to read it?", {"Ann": "👀", "Bob": "👍"}),
        ],
    ),
}
# The replies to some messages, by room and seq.
THREADS = {"Launch": {4: [("Ann", "I do. Please keep it short."), ("Chen", "Three sentences, I promise.")]}}


def add_team(lethe, team):
    users = {name: team.add_user(name, PASSWORD) for name in USERS}
    for name, (members, messages) in ROOMS.items():
        room = new_id("room")
        team.save_room(room, name, users[members[0]], [users[member] for member in members])
        batch = [{"from_uid": users[sender], "payload": {"text": text}} for sender, text, _ in messages]
        for sent, (_, _, reactions) in zip(lethe.batch(f"{MESSAGES}/{room}", batch), messages):
            for sender, emoji in reactions.items():
                lethe.send(f"{REACTIONS}/{room}.{sent['message_seq']}", {"emoji": emoji}, from_uid=users[sender])
        for seq, replies in THREADS.get(name, {}).items():
            notice = begin_thread(lethe, room, seq)
            for sender, text in replies:
                lethe.send(f"{THREAD}/{room}.{seq}", {"text": text, "notice": notice}, from_uid=users[sender])


def wait_for(node, address, log):
    with Client(address, retry_for=0) as lethe:
        while node.poll() is None:
            time.sleep(0.2)
            try:
                return lethe.request("GET", "/readyz")
            except Unavailable:
                continue
    sys.exit(f"the node has stopped: see {log}")


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--lethed", default="build/bin/lethed")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    team, log = open_team(arguments.data), arguments.data / "node.log"
    address = f"127.0.0.1:{arguments.port + 1}"
    flags = ["--data-dir", arguments.data / "node", "--http-listen", address, "--cluster-slot-count=4"]
    with open(log, "ab") as output, subprocess.Popen([arguments.lethed, *flags], stderr=output) as node:
        try:
            wait_for(node, address, log)
            lethe = Client(address, timeout=5, retry_for=5)
            if not team.names():
                add_team(lethe, team)
            print(f"For lethectl: export LETHE_SERVER=http://{address}")
            print(f"Sign in with the password '{PASSWORD}' as one of these users:")
            for user, name in team.names().items():
                print(f"    {name:6} (from_uid {user})")
            serve(lethe, team, arguments)
        finally:
            node.terminate()


if __name__ == "__main__":
    main()
